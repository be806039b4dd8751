#!/usr/bin/python3
"""The commands of doc/production.md, on four Debian systems with systemd and ssh.

Needs root, apt's mirror, cgroup2, and the packages of `make deb`.
"""
import contextlib
import os
import re
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', 'lib'))
import document
from claviger import TOP
from systems import booted, host, tap

WORK = tempfile.mkdtemp()
NAMES = 'admin', 'kv1', 'kv2', 'kv3'
STEPS = re.findall(r'(?m)^### (\d\. .*)', document.read('production.md'))
VARIABLES = ''.join(re.findall(r'(?m)^    ((?:HOSTS=|export ).*\n)', document.read('production.md')))
AS_BILLING = 'cd /srv/claviger/admin/clients; ETCDCTL_CERT=billing.crt ETCDCTL_KEY=billing.key etcdctl'


def make_systems():
    """The systems cannot reach apt's mirror, so they have the packages' dependencies already."""
    host.must(f'''. src/tools/packages.sh
        bootstrap_debian {WORK}/admin --include=systemd,dbus,openssh-server,openssl \
            --customize-hook='copy-in dist/deb /' \
            --customize-hook='chroot "$1" sh -c "apt-get install -qy /deb/claviger_*.deb /deb/claviger-[tc]*[sb]_*.deb &&
                dpkg --purge claviger claviger-tools claviger-contrib"'
        cd {WORK}/admin
        mkdir -p root/.ssh
        chroot . ssh-keygen -q -N '' -t ed25519 -f /root/.ssh/id_ed25519
        cp root/.ssh/id_ed25519.pub root/.ssh/authorized_keys
        printf 'StrictHostKeyChecking no\\nLogLevel error\\n' >root/.ssh/config
        printf '127.0.0.1 localhost\\n10.0.0.11 kv1\\n10.0.0.12 kv2\\n10.0.0.13 kv3\\n' >etc/hosts
        for name in {' '.join(NAMES[1:])}; do cp -a . ../$name; done''')


def connect(pids):
    """The administrator's system has the bridge."""
    admin = f'nsenter -n -t {pids[0]} ip'
    host.must(f'{admin} link add br0 up type bridge; {admin} address add 10.0.0.10/24 dev br0')
    for n, pid in enumerate(pids[1:], 1):
        host.must(f'''{admin} link add kv{n} up master br0 type veth peer name eth0 netns {pid}
            nsenter -n -t {pid} sh -c 'ip address add 10.0.0.1{n}/24 dev eth0 && ip link set eth0 up' ''')


os.chdir(TOP)
make_systems()
with contextlib.ExitStack() as stack:
    systems, pids, _ = zip(*(stack.enter_context(booted(f'{WORK}/{name}', 'systemd', '/lib/systemd/systemd')) for name in NAMES))
    admin = systems[0]
    connect(pids)
    admin.soon('the hosts are up', 'for host in kv1 kv2 kv3; do ssh $host systemctl is-active multi-user.target; done')
    tap.equal(len(STEPS), 7, 'the chapter has its steps')
    admin.check('all commands succeed', 'set -x -o pipefail; cd /deb\n' +
                ''.join(block for step in STEPS for block in document.blocks('production.md', step)))
    admin.check('the application has its prefix, and no more', f'''{VARIABLES}
        {AS_BILLING} put /billing/rate 1
        {AS_BILLING} put /other 1 || true''', 'OK.*permission denied')
    for name, system in zip(NAMES[1:], systems[1:]):
        system.check(name + ' has a snapshot, and no key of a CA', '''
            ls /var/backups/claviger/*.snap
            ! find /var/lib/claviger /etc/claviger -name '*ca.key' | grep .''')
        system.must('systemctl restart claviger')
    admin.check('the audit has the refusal', 'for host in kv1 kv2 kv3; do ssh $host cat /var/log/claviger/audit; done',
                '"user":"billing"[^\n]*"denied"')
    systems[1].must('systemctl stop claviger')
    admin.check('after a restart of each, two members serve', f'{VARIABLES}{AS_BILLING} get /billing/rate', 'rate\n1')
tap.done()
