"""The machines of doc/production.md: the administrator's and four hosts, each
with systemd and ssh.

Needs root, apt's mirror, cgroup2, and the packages of `make deb`.  With
INSTALL_FROM=tarball in the environment, the hosts get the tarball of
`make dist` instead, and none of the packages' dependencies.
"""

import contextlib
import os
import re
import tempfile

from claviger import TOP
from claviger.deployment import document, tarball
from claviger.deployment.systems import booted, host
from claviger.server import etcd
from claviger.storage import loopvolume

WORK = tempfile.mkdtemp()
NAMES = 'admin', 'kv1', 'kv2', 'kv3', 'kv4'
VARIABLES = ''.join(
    re.findall(
        r'(?m)^    ((?:HOSTS=|export ).*\n)', document.read('production.md')
    )
)
FROM_TARBALL = os.environ.get('INSTALL_FROM') == 'tarball'


def steps(chapter):
    """The commands of each numbered step in some release's production.md."""
    install, *others = (
        document.blocks(chapter, heading)
        for heading in re.findall(r'(?m)^### (\d\. .*)', document.read(chapter))
    )
    del install[2 - FROM_TARBALL]
    return [''.join(blocks) for blocks in (install, *others)]


INSTALL, INIT, START, SNAPSHOTS, APPLICATIONS = steps('production.md')
(NEW_MASTER_KEY,) = document.blocks('production.md', 'Replace the master key')
CHECK_EXPIRY, RENEW, RENEW_BILLING = document.blocks(
    'production.md', 'Renew the certificates'
)


def make_systems():
    """The systems cannot reach apt's mirror, so they have the packages'
    dependencies already.  Only the administration machine has Python, which
    clav_audit needs."""
    hooks = (
        f'''--customize-hook='mkdir "$1/deb"' --customize-hook='copy-in {tarball.path('amd64')} /deb' '''
        if FROM_TARBALL
        else '''\
        --customize-hook='copy-in dist/deb /' \
        --customize-hook='chroot "$1" sh -c "apt-get install -qy /deb/claviger_*.deb /deb/claviger-[tc]*[sb]_*.deb &&
            dpkg --purge claviger claviger-tools claviger-contrib"' '''
    )
    host.must(
        f'''. src/tools/packages.sh
        bootstrap_debian {WORK}/admin --include=systemd,dbus,openssh-server,openssl,iproute2,curl,logrotate,python3 {hooks}
        cd {WORK}/admin
        mkdir -p root/.ssh
        chroot . ssh-keygen -q -N '' -t ed25519 -f /root/.ssh/id_ed25519
        cp root/.ssh/id_ed25519.pub root/.ssh/authorized_keys
        printf 'StrictHostKeyChecking no\\nLogLevel error\\n' >root/.ssh/config
        printf '127.0.0.1 localhost\\n10.0.0.11 kv1\\n10.0.0.12 kv2\\n10.0.0.13 kv3\\n10.0.0.14 kv4\\n' >etc/hosts
        for name in {' '.join(NAMES[1:])}; do cp -a . ../$name; rm ../$name/usr/bin/python3*; done
        printf '10.0.0.21 etcd1\\n10.0.0.22 etcd2\\n10.0.0.23 etcd3\\n' >>etc/hosts
        cp {etcd.PROGRAM} usr/bin'''
    )


def connect(pids):
    """The administrator's system has the bridge."""
    admin = f'nsenter -n -t {pids[0]} ip'
    host.must(
        f'{admin} link add br0 up type bridge; {admin} address add 10.0.0.10/24 dev br0'
    )
    for n, pid in enumerate(pids[1:], 1):
        host.must(
            f'''{admin} link add kv{n} up master br0 type veth peer name eth0 netns {pid}
            nsenter -n -t {pid} sh -c 'ip address add 10.0.0.1{n}/24 dev eth0 && ip link set eth0 up' '''
        )


@contextlib.contextmanager
def hosts(memory={}, on_cloud_volumes=(), install=True):
    """A System for each of NAMES, after the chapter's first step has installed
    Claviger from /deb, unless install is false.  memory has a Cgroup for each
    name whose memory is limited.  Each host that on_cloud_volumes names has all
    its files on one such volume."""
    os.chdir(TOP)
    with contextlib.ExitStack() as stack:
        for name in on_cloud_volumes:
            os.mkdir(f'{WORK}/{name}')
            stack.enter_context(
                loopvolume.mounted(f'{WORK}/{name}', is_cloud=True)
            )
        make_systems()
        systems, pids, _ = zip(
            *(
                stack.enter_context(
                    booted(
                        f'{WORK}/{name}',
                        'systemd',
                        '/lib/systemd/systemd',
                        memory.get(name),
                    )
                )
                for name in NAMES
            )
        )
        connect(pids)
        systems[0].soon(
            'the hosts are up',
            'for host in kv1 kv2 kv3 kv4; do ssh $host systemctl is-active multi-user.target; done',
        )
        if install:
            systems[0].check(
                'Claviger is installed',
                'set -x -o pipefail; cd /deb\n' + INSTALL,
            )
        yield systems
