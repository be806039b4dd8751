#!/usr/bin/python3
"""The commands of doc/production.md and doc/migration.md, on five Debian systems with systemd and ssh.

The new cluster takes over from an etcd of three members, which run on the administrator's system.

Needs root, apt's mirror, cgroup2, and the packages of `make deb` or the tarball (lib/production.py).
"""
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', 'lib'))
import document
from production import APPLICATIONS, FROM_TARBALL, INIT, INSTALL, NAMES, SNAPSHOTS, START, VARIABLES, hosts
from systems import tap

LOOPS = ''.join(re.findall(r'(?ms)^(?:PACKAGES|TARBALL|SETUP)=.*?\n|^for .*?done\n', INSTALL + START + SNAPSHOTS))
ADOPT = ' --ca-cert etcd-ca.crt --ca-key etcd-ca.key --hosts etcd1,etcd2,etcd3 --passwords\n'
FOLLOW, REHEARSE, SWITCH = re.findall(r'(?ms)^```sh\n(.*?)^```', document.read('migration.md').split('\n## ')[1])
AT_ETCD = 'cd /deb; export ETCDCTL_ENDPOINTS=https://etcd1:2379,https://etcd2:2379,https://etcd3:2379 ETCDCTL_CACERT=etcd-ca.crt\n'
AS_APP = AT_ETCD + 'export ETCDCTL_USER=app:secret\n'
REPLACE, REVOKE = document.blocks('production.md', 'Replace a member')
AS_BILLING = 'cd /srv/claviger/admin/clients; ETCDCTL_CERT=billing.crt ETCDCTL_KEY=billing.key etcdctl'


def start_etcd(admin):
    """With TLS, passwords, and a script that kills it and moves its addresses."""
    admin.must(AT_ETCD + '''
        key='-config /dev/null -x509 -days 1000 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -noenc'
        openssl req $key -keyout etcd-ca.key -out etcd-ca.crt -subj /CN=etcd-ca -addext basicConstraints=critical,CA:TRUE
        openssl req $key -keyout etcd.key -out etcd.crt -subj /CN=etcd -CA etcd-ca.crt -CAkey etcd-ca.key \
            -addext subjectAltName=DNS:etcd1,DNS:etcd2,DNS:etcd3
        for n in 1 2 3; do
            ip address add 10.0.0.2$n/32 dev br0
            systemd-run -d -u etcd$n etcd --name $n --cert-file etcd.crt --key-file etcd.key \
                --listen-client-urls https://10.0.0.2$n:2379 --advertise-client-urls https://etcd$n:2379 \
                --listen-peer-urls http://10.0.0.2$n:2380 --initial-advertise-peer-urls http://10.0.0.2$n:2380 \
                --initial-cluster 1=http://10.0.0.21:2380,2=http://10.0.0.22:2380,3=http://10.0.0.23:2380
        done
        etcdctl user add root:secret --command-timeout=60s --dial-timeout=60s
        etcdctl user add app:secret; etcdctl role add app; etcdctl user grant-role app app
        etcdctl role grant-permission app readwrite --prefix /imported/
        etcdctl auth enable
        echo root:secret >root.login
        echo 'systemctl kill -s KILL etcd1 etcd2 etcd3
            for n in 1 2 3; do ip address del 10.0.0.2$n/32 dev br0; ssh kv$n ip address replace 10.0.0.2$n/32 dev eth0; done' >take-over
        chmod +x take-over''')


def take_over(admin):
    """An application keeps its addresses, CA and password, while it writes, watches and renews a lease."""
    admin.must(AS_APP + '''
        lease=$(etcdctl lease grant 30 | cut -d' ' -f2)
        etcdctl put /imported/leased x --lease $lease
        etcdctl lease keep-alive $lease >renewals 2>&1 &
        etcdctl watch --prefix /imported/n --rev 1 >events 2>&1 &
        for ((n = 0; ; n++)); do
            [ ! -e enough ] || { mv acknowledged all-acknowledged; break; }
            if etcdctl put /imported/n$n x; then echo /imported/n$n >>acknowledged; fi
        done >writes 2>&1 &''')
    admin.check('the commands of migration.md succeed', f'''cd /deb; {VARIABLES}
        {{ {FOLLOW} }} >follower 2>&1
        timeout 120 sh -c 'until grep "following at revision" follower && [ -s acknowledged ]; do sleep 0.3; done'
        {REHEARSE}{SWITCH}
        wait $!
        wc -l <acknowledged >before; : >renewals''', 'all checks passed.*writes paused for')
    admin.soon('the application writes again', 'cd /deb; [ $(wc -l <acknowledged) -gt $(($(cat before) + 1)) ]')
    admin.soon('it renews its lease', 'grep -a "keepalived with TTL(30)" /deb/renewals')
    admin.soon('it has stopped writing', 'cd /deb; touch enough; [ -e all-acknowledged ]')
    admin.check('no acknowledged write is lost', AS_APP + '''
        etcdctl get --prefix /imported/n --keys-only --sort-by=MODIFY | grep . >stored
        ! grep -vxFf stored all-acknowledged''')
    admin.soon('its watch has seen each write once', 'cd /deb; grep ^/imported/ events | diff - stored')
    admin.check('it has its permissions, and no more', AS_APP + 'etcdctl get /imported/leased; etcdctl get /other || true',
                'leased\nx.*permission denied')


def check_package_upgrade(system):
    system.check('an upgrade does not stop a server whose data format is too old to start again', '''
        systemctl start claviger; pid=$(systemctl show -p MainPID claviger)
        sed -i '1s/.*/format 5/' /var/lib/claviger/claviger.version
        dpkg -i /deb/claviger_*.deb
        [ $pid = $(systemctl show -p MainPID claviger) ]''', 'FINALIZE UPGRADE with release 1.1')


def check_tarball_upgrade(system):
    system.must('cp -a /opt/claviger-* /root/next; cp -a /root/next /opt/claviger-next')
    system.check('install-service refuses directories that the units hide or that others can change', '''
        /root/next/install-service && exit 1
        for change in 'chown claviger' 'chmod o+w'; do
            for file in /opt /opt/claviger-next/lib/claviger/libraries; do
                $change $file; /opt/claviger-next/install-service && exit 1
                chown root $file; chmod o-w $file
            done
        done
        ! grep -r next/bin /usr/local/lib/systemd''', r'in /opt or /usr/local.*(must belong to root.*){4}')
    system.check('an upgrade keeps the settings, and takes effect at the next restart', '''
        pid=$(systemctl show -p MainPID claviger); before=$(cat /etc/default/claviger /etc/claviger/snapshot.env)
        /opt/claviger-next/install-service
        [ $pid = $(systemctl show -p MainPID claviger) ]
        [ "$before" = "$(cat /etc/default/claviger /etc/claviger/snapshot.env)" ]
        rm -r /opt/claviger-[0-9]*; systemctl restart claviger; systemctl start claviger-snapshot
        readlink /proc/$(systemctl show --value -p MainPID claviger)/exe /usr/local/bin/etcdctl
        test -f /usr/local/share/man/man1/clav_ctl.1''',
                 '/opt/claviger-next/bin/claviger\n/opt/claviger-next/bin/etcdctl')
    system.check("the manual's commands remove the installation, and keep the data",
                 document.blocks('install.md', 'Upgrading or removing the tarball')[-1] +
                 '[ -z "$(find /opt /usr/local/bin /usr/local/{lib/systemd/system,share/man/man1} -mindepth 1)" ]; ls /var/lib/claviger/claviger.version')


with hosts() as systems:
    admin = systems[0]
    start_etcd(admin)
    admin.check('the cluster starts', f'set -x -o pipefail; cd /deb\n{VARIABLES.split("export")[0]}{INIT.rstrip()}{ADOPT}{START}')
    take_over(admin)
    admin.check('the remaining steps succeed', f'set -x -o pipefail; cd /deb\n{VARIABLES}{SNAPSHOTS}{APPLICATIONS}')
    admin.check('the application has its prefix, and no more', f'''{VARIABLES}
        {AS_BILLING} put /billing/rate 1
        {AS_BILLING} put /other 1 || true''', 'OK.*permission denied')
    for name, system in zip(NAMES[1:4], systems[1:]):
        system.check(name + ' has a snapshot, and no key of a CA', '''
            ls /var/backups/claviger/*.snap
            ! find /var/lib/claviger /etc/claviger -name '*ca.key' -o -name recovery.key | grep .''')
        system.check('its volumes have no private key and no plaintext', '''
            ! grep -r -e 'PRIVATE KEY' -e /billing/ -e /imported/ /var/lib/claviger /var/backups/claviger''')
        system.must('systemctl restart claviger')
    admin.check('the audit has the refusal', 'for host in kv1 kv2 kv3; do ssh $host cat /var/log/claviger/audit; done',
                '"user":"billing"[^\n]*"denied"')
    systems[1].check('and the snapshot', 'cat /var/log/claviger/audit', '"user":"backup"[^\n]*Maintenance/Snapshot')
    systems[1].check('the archive is written', 'ls /var/backups/claviger/archive/*.archive')
    systems[1].must('systemctl stop claviger')
    admin.check('after a restart of each, two members serve', f'{VARIABLES}{AS_BILLING} get /billing/rate', 'rate\n1')
    admin.check('the commands of a restore succeed', VARIABLES + '''
        ETCDCTL_ENDPOINTS=https://kv2:2379 etcdctl snapshot save restore.snap
        SNAPSHOT=restore.snap
        ''' + ''.join(document.blocks('production.md', 'Restore')), 'the data is encrypted')
    admin.soon('the restored cluster has the key', f'{VARIABLES}{AS_BILLING} get /billing/rate | grep rate')
    admin.soon('all members are back', VARIABLES + 'etcdctl endpoint health')

    systems[3].must('systemctl stop claviger; rm -r /var/lib/claviger/*; systemctl start --no-block claviger')
    systems[3].soon('a member without its data is refused', 'journalctl -u claviger | grep "already been bootstrapped"')
    admin.check('it is added again', VARIABLES + REPLACE.split('\n', 1)[1].replace('kv4', 'kv3'))
    admin.soon('and rejoins by itself', VARIABLES + 'etcdctl endpoint health')
    systems[3].must('systemctl stop claviger')
    admin.check('the commands of a replacement succeed', f'set -x -o pipefail; cd /deb\n{VARIABLES}{REPLACE}HOSTS=kv4\n{LOOPS}')
    admin.check('the new member has the key', f'{VARIABLES}ETCDCTL_ENDPOINTS=https://kv4:2379; {AS_BILLING} get /billing/rate', 'rate\n1')
    backup = 'ETCDCTL_ENDPOINTS=https://kv4:2379 ETCDCTL_CERT=/srv/claviger/kv3/tls/backup.crt ETCDCTL_KEY=/srv/claviger/kv3/tls/backup.key etcdctl member list'
    systems[1].must('systemctl start claviger')
    admin.check("the old host's certificate works until it is revoked", f'{VARIABLES}{backup}\n{REVOKE}! {backup}')

    (check_tarball_upgrade if FROM_TARBALL else check_package_upgrade)(systems[1])
tap.done()
