#!/usr/bin/python3
"""The commands of doc/production.md, on five Debian systems with systemd and ssh.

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
NAMES = 'admin', 'kv1', 'kv2', 'kv3', 'kv4'
STEPS = re.findall(r'(?m)^### (\d\. .*)', document.read('production.md'))
VARIABLES = ''.join(re.findall(r'(?m)^    ((?:HOSTS=|export ).*\n)', document.read('production.md')))
SETUP = ''.join(block for step in STEPS for block in document.blocks('production.md', step))
LOOPS = ''.join(re.findall(r'(?ms)^PACKAGES=.*?\n|^for .*?done\n', SETUP))
REPLACE = document.blocks('production.md', 'Replace a member')[0]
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
        printf '127.0.0.1 localhost\\n10.0.0.11 kv1\\n10.0.0.12 kv2\\n10.0.0.13 kv3\\n10.0.0.14 kv4\\n' >etc/hosts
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
    admin.soon('the hosts are up', 'for host in kv1 kv2 kv3 kv4; do ssh $host systemctl is-active multi-user.target; done')
    tap.equal(len(STEPS), 5, 'the chapter has its steps')
    admin.check('all commands succeed', 'set -x -o pipefail; cd /deb\n' + SETUP)
    admin.check('the application has its prefix, and no more', f'''{VARIABLES}
        {AS_BILLING} put /billing/rate 1
        {AS_BILLING} put /other 1 || true''', 'OK.*permission denied')
    for name, system in zip(NAMES[1:4], systems[1:]):
        system.check(name + ' has a snapshot, and no key of a CA', '''
            ls /var/backups/claviger/*.snap
            ! find /var/lib/claviger /etc/claviger -name '*ca.key' -o -name recovery.key | grep .''')
        system.check('its volumes have no private key and no plaintext', '''
            ! grep -r -e 'PRIVATE KEY' -e /billing/ /var/lib/claviger /var/backups/claviger''')
        system.must('systemctl restart claviger')
    admin.check('the audit has the refusal', 'for host in kv1 kv2 kv3; do ssh $host cat /var/log/claviger/audit; done',
                '"user":"billing"[^\n]*"denied"')
    systems[1].check('and the snapshot', 'cat /var/log/claviger/audit', '"user":"backup"[^\n]*Maintenance/Snapshot')
    systems[1].check('the archive is written', 'ls /var/backups/claviger/archive/*.archive')
    systems[1].must('systemctl stop claviger')
    admin.check('after a restart of each, two members serve', f'{VARIABLES}{AS_BILLING} get /billing/rate', 'rate\n1')
    admin.check('the commands of a restore succeed', VARIABLES + '''
        ETCDCTL_ENDPOINTS=https://kv2:2379 etcdctl snapshot save restore.snap
        for host in $HOSTS; do ssh $host 'cat >/var/backups/claviger/restore.snap' <restore.snap; done
        ''' + document.blocks('production.md', 'Restore')[0], 'the data is encrypted')
    admin.soon('the restored cluster has the key', f'{VARIABLES}{AS_BILLING} get /billing/rate | grep rate')
    admin.soon('all members are back', VARIABLES + 'etcdctl endpoint health')

    systems[3].must('systemctl stop claviger; rm -r /var/lib/claviger/*; systemctl start --no-block claviger')
    systems[3].soon('a member without its data is refused', 'journalctl -u claviger | grep "already been bootstrapped"')
    admin.check('it is added again', VARIABLES + REPLACE.split('\n', 1)[1].replace('kv4', 'kv3'))
    admin.soon('and rejoins by itself', VARIABLES + 'etcdctl endpoint health')
    systems[3].must('systemctl stop claviger')
    admin.check('the commands of a replacement succeed', f'set -x -o pipefail; cd /deb\n{VARIABLES}{REPLACE}HOSTS=kv4\n{LOOPS}')
    admin.check('the new member has the key', f'{VARIABLES}ETCDCTL_ENDPOINTS=https://kv4:2379; {AS_BILLING} get /billing/rate', 'rate\n1')

    # a running server with a settings file in its data directory stands for one of release 1.0
    systems[1].check('an upgrade does not stop a server that could not start again', '''
        systemctl start claviger; pid=$(systemctl show -p MainPID claviger)
        grep -v ^data_dir /etc/claviger/claviger.conf >/var/lib/claviger/claviger.conf; rm /etc/claviger/claviger.conf
        dpkg -i /deb/claviger_*.deb
        [ $pid = $(systemctl show -p MainPID claviger) ]''', 'still runs the old release')
    systems[1].check('the steps of upgrade.md start it', document.blocks('upgrade.md', 'Encrypted members of release 1.0')[0])
tap.done()
