#!/usr/bin/python3
# check-long: alone
"""The commands of doc/production.md and doc/administration/migration.md, on
five Debian systems with systemd and ssh.

The new cluster takes over from an etcd of three members, which run on the
administrator's system, and hands back to it.

Needs root, apt's mirror, cgroup2, and the packages of `make deb` or the tarball
(deployment/production.py).
"""
import re

from claviger.deployment import document
from claviger.deployment.production import (
    APPLICATIONS,
    CHECK_EXPIRY,
    FROM_TARBALL,
    INIT,
    INSTALL,
    NAMES,
    RENEW,
    RENEW_BILLING,
    SNAPSHOTS,
    START,
    VARIABLES,
    hosts,
)
from claviger.deployment.systems import repack, tap

LOOPS = ''.join(
    re.findall(
        r'(?ms)^(?:PACKAGES|TARBALL|SETUP)=.*?\n|^for .*?done\n',
        INSTALL + START + SNAPSHOTS,
    )
)
INSTALL_PACKAGES = document.blocks('production.md', '1. Install')[1]
ADOPT = (
    ' '
    + document.blocks(
        'administration/migration.md', '1. Set up the new cluster'
    )[0]
)
WAY_IN, WAY_BACK = (
    re.findall(
        r'(?ms)^```sh\n(.*?)^```',
        document.read('administration/migration.md')
        .split('\n## %s\n' % title)[1]
        .split('\n## ')[0],
    )
    for title in ('Moving a running etcd', 'Moving out')
)
COPY_CONFIG, FOLLOW, REHEARSE, SWITCH = WAY_IN
EXPORT_CRL, MAKE_SCRIPT, REHEARSE_BACK, SWITCH_BACK, RESTORE_ETCD = WAY_BACK
TO = re.search(r'(?m)^TO=.*\n', FOLLOW)[0]
# the first etcd lacks the last line of the manual's flags
*TLS_FLAGS, LAST_FLAGS = document.blocks(
    'administration/migration.md', '1. Prepare etcd'
)[0].splitlines()
AT_ETCD = '''cd /deb; export ETCDCTL_ENDPOINTS=https://etcd1:2379,https://etcd2:2379,https://etcd3:2379 ETCDCTL_CACERT=/etc/etcd/ca.crt
    export ETCDCTL_CERT=host.crt ETCDCTL_KEY=host.key\n'''
AS_APP = AT_ETCD + 'export ETCDCTL_USER=app:secret\n'
# sets the variables of the manual's restore
FOR_ETCD = '''CLUSTER=1=https://10.0.0.21:2380,2=https://10.0.0.22:2380,3=https://10.0.0.23:2380
    for NAME in 1 2 3; do PEER_URL=https://10.0.0.2$NAME:2380 DATA_DIR=/deb/$NAME.etcd\n'''
RUN_ETCD = f'''ip address add 10.0.0.2$NAME/32 dev br0
    systemd-run -G -d -u etcd$NAME etcd --name $NAME --data-dir $DATA_DIR {' '.join(TLS_FLAGS)} --max-txn-ops 1024 $MORE \\
        --listen-client-urls https://10.0.0.2$NAME:2379 --advertise-client-urls https://etcd$NAME:2379 \\
        --listen-peer-urls $PEER_URL --initial-advertise-peer-urls $PEER_URL --initial-cluster $CLUSTER
    done\n'''
# sets ACCEPT as the last line of a report says, and prints what opens
TAKE_ACCEPT = '''ACCEPT=$(grep -o -e '--accept [0-9a-f,]*$' report); sed -n 's/^opens [^:]*: //p' report\n'''
REVOKE, REPLACE = document.blocks('production.md', 'Replace a member')
AS_BILLING = 'cd /srv/claviger/admin/clients; ETCDCTL_CERT=billing.crt ETCDCTL_KEY=billing.key etcdctl'


def start_etcd(admin):
    """With mutual TLS, passwords, and a script that kills it and moves its
    addresses."""
    admin.must(
        AT_ETCD
        + '''
        key='-config /dev/null -x509 -days 1000 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -noenc'
        mkdir /etc/etcd
        openssl req $key -keyout etcd-ca.key -out /etc/etcd/ca.crt -subj /CN=etcd-ca -addext basicConstraints=critical,CA:TRUE
        for name in etcd host etcd-root; do
            openssl req $key -keyout $name.key -out $name.crt -subj /CN=${name#etcd-} -CA /etc/etcd/ca.crt -CAkey etcd-ca.key \\
                -addext subjectAltName=DNS:etcd1,DNS:etcd2,DNS:etcd3
        done
        mv etcd.crt /etc/etcd/server.crt; mv etcd.key /etc/etcd/server.key
        openssl req $key -keyout peer-ca.key -out /etc/etcd/peer-ca.crt -subj /CN=peer-ca -addext basicConstraints=critical,CA:TRUE
        openssl req $key -keyout /etc/etcd/peer.key -out /etc/etcd/peer.crt -subj /CN=peer -CA /etc/etcd/peer-ca.crt -CAkey peer-ca.key \\
            -addext subjectAltName=IP:10.0.0.10,IP:10.0.0.21,IP:10.0.0.22,IP:10.0.0.23
        '''
        + FOR_ETCD
        + RUN_ETCD
        + '''
        etcdctl user add root:secret --command-timeout=60s --dial-timeout=60s
        etcdctl user add app:secret; etcdctl role add app; etcdctl user grant-role app app
        etcdctl role grant-permission app readwrite --prefix /imported/
        etcdctl auth enable
        echo root:secret >root.login
        echo 'systemctl kill -s KILL etcd1 etcd2 etcd3
            for n in 1 2 3; do ip address del 10.0.0.2$n/32 dev br0; ssh kv$n ip address replace 10.0.0.2$n/32 dev eth0; done' >take-over
        chmod +x take-over'''
    )


def start_application(admin):
    """It keeps its addresses, certificate and password, while it writes,
    watches and renews a lease."""
    admin.must(
        AS_APP
        + '''
        lease=$(etcdctl lease grant 60 | cut -d' ' -f2)
        etcdctl put /imported/leased x --lease $lease
        etcdctl lease keep-alive $lease >renewals 2>&1 &
        etcdctl watch --prefix /imported/n --rev 1 >events 2>&1 &
        for ((n = 0; ; n++)); do
            [ ! -e enough ] || { mv acknowledged all-acknowledged; break; }
            if etcdctl put /imported/n$n x; then echo /imported/n$n >>acknowledged; fi
        done >writes 2>&1 &'''
    )
    admin.soon(
        'the application renews its lease at etcd',
        'grep -a "keepalived with TTL(60)" /deb/renewals',
    )


def check_application(admin, where):
    admin.must('cd /deb; wc -l <acknowledged >before; : >renewals')
    admin.soon(
        'the application writes to ' + where,
        'cd /deb; [ $(wc -l <acknowledged) -gt $(($(cat before) + 1)) ]',
    )
    admin.soon(
        'it renews its lease', 'grep -a "keepalived with TTL(60)" /deb/renewals'
    )
    admin.check(
        'it has its permissions, and no more',
        AS_APP + 'etcdctl get /imported/leased; etcdctl get /other || true',
        'leased\nx.*permission denied',
    )
    admin.check(
        'its password does not work without a certificate',
        AS_APP
        + 'unset ETCDCTL_CERT ETCDCTL_KEY; ! etcdctl get /imported/leased',
    )
    admin.check(
        'it can send a large transaction',
        AS_APP
        + "{ echo; seq -f 'put /imported/batch%g x' 500; echo; echo; } | etcdctl txn --interactive=false",
        'SUCCESS',
    )


def take_over(admin):
    admin.check(
        'the copy does not start while something opens',
        f'''cd /deb; {VARIABLES}
        {{ {FOLLOW} }} >report 2>&1
        ! wait $!
        {TAKE_ACCEPT}''',
        r'\Areading /metrics from other hosts without a certificate is now allowed\n\Z',
    )
    admin.check(
        'the commands for the way in succeed',
        f'''cd /deb; {VARIABLES}{TAKE_ACCEPT}
        {{ {FOLLOW} }} >follower 2>&1
        timeout 120 sh -c 'until grep "following at revision" follower && [ -s acknowledged ]; do sleep 0.3; done'
        {REHEARSE}{SWITCH}
        wait $!''',
        'all checks passed.*writes paused for',
    )
    check_application(admin, 'Claviger')


def hand_back(admin):
    """Afterward Claviger runs again, beside an etcd that is no longer used."""
    admin.must(
        f'''cd /deb; {VARIABLES}
        clav_ctl issue -C /srv/claviger app
        ssh kv1 clav_ctl revoke -C /etc/claviger /dev/stdin </srv/claviger/admin/clients/app.crt
        rm -r ?.etcd
        {MAKE_SCRIPT}
        echo 'for n in 1 2 3; do ssh kv$n ip address del 10.0.0.2$n/32 dev eth0; done' >>hand-back'''
    )
    admin.check(
        'a dry run says that a revoked certificate would be valid again',
        f'cd /deb; {VARIABLES}{TO}! {{ {REHEARSE_BACK} }} 2>&1',
        'revoked certificates are valid again',
    )
    admin.check(
        'the watch from before the switch is still running',
        'cd /deb; ! grep canceled events',
    )
    admin.check(
        'the commands for the way back succeed without --accept',
        f'''cd /deb; {VARIABLES}{TO}{EXPORT_CRL}
        cp etcd/revoked.crl /etc/etcd; cp /etc/etcd/peer-ca.crt etcd
        printf '%s\\0' {LAST_FLAGS} >>etcd/config
        {REHEARSE_BACK}
        began=$SECONDS
        {SWITCH_BACK}
        etcdutl() {{ etcdctl "$@"; }}
        MORE='{LAST_FLAGS}'
        {FOR_ETCD}{RESTORE_ETCD}{RUN_ETCD}
        echo $((SECONDS - began)) >seconds''',
        'all checks passed.*restore etcd from it',
    )
    print(
        '# from switch-back to the start of etcd: %s s'
        % admin.must('cat /deb/seconds').strip()
    )
    check_application(admin, 'etcd')
    admin.check(
        'etcd admits the certificate of step 5, but not the revoked one',
        AT_ETCD
        + f'''
        ({AS_BILLING} put /billing/back 1)
        ! ({AS_BILLING.replace('billing.', 'app.')} get /imported/leased)''',
        'OK',
    )
    admin.soon(
        'the application has stopped writing',
        'cd /deb; touch enough; [ -e all-acknowledged ]',
    )
    admin.check(
        'no acknowledged write is lost on either way',
        AS_APP
        + '''
        etcdctl get --prefix /imported/n --keys-only --sort-by=MODIFY | grep . >stored
        ! grep -vxFf stored all-acknowledged''',
    )
    # as the manual says, etcd may have ended the watch because of its token
    admin.soon(
        'the watch has caught up or ended',
        'cd /deb; grep -e canceled -e "^$(tail -n 1 stored)$" events',
    )
    admin.must(
        AS_APP
        + '''
        if grep 'canceled.*invalid auth token' events; then
            last=$(etcdctl get "$(grep ^/imported/ events | tail -n 1)" -w fields | sed -n 's/^"ModRevision" : //p')
            etcdctl watch --prefix /imported/n --rev $((last + 1)) >>events 2>&1 &
        fi'''
    )
    admin.soon(
        'the watch has seen each write once',
        'cd /deb; grep ^/imported/ events | diff - stored || { tail -n 5 events; false; }',
    )
    print(
        '# %s acknowledged writes'
        % admin.must('wc -l </deb/all-acknowledged').strip()
    )
    admin.check(
        'Claviger is still fenced after a restart, until the alarm is cleared',
        f'''{VARIABLES}
        systemctl stop etcd1 etcd2 etcd3
        for host in $HOSTS; do ssh $host systemctl enable --now --no-block claviger claviger-snapshot.timer; done
        etcdctl put /k v --command-timeout=60s --dial-timeout=60s || true
        etcdctl alarm disarm; etcdctl put /k v''',
        'corrupt cluster.*OK',
    )


def check_routine_tasks(admin):
    def commands(heading):
        return ''.join(document.blocks('production.md', heading))

    def changes(name, command, script):
        """The script changes what the command prints for each host."""
        admin.check(
            name,
            f'''set -o pipefail; {VARIABLES}
            values() {{ for host in $HOSTS; do {command}; done; }}
            values >before
            {script}
            values | grep -cvxFf before''',
            r'\n3\n\Z|\A3\n\Z',
        )

    admin.check(
        'every member rejects weak passwords after the change of a setting',
        VARIABLES
        + commands('Change a setting')
        + '''
        for host in $HOSTS; do ETCDCTL_ENDPOINTS=https://$host:2379 etcdctl user add weak:weak 2>&1 | grep '^Error'; done''',
        '(at least 12 characters.*){3}',
    )
    changes(
        'all members are restarted',
        'ssh $host systemctl show -p InvocationID claviger',
        commands('Restart the members'),
    )
    admin.must('cp -r /srv/claviger/kv3/tls /root/before-renewal')
    changes(
        'each of them presents a new certificate after the renewal',
        'openssl s_client -connect $host:2379 </dev/null 2>/dev/null | openssl x509 -noout -serial || true',
        CHECK_EXPIRY + RENEW + RENEW_BILLING,
    )
    admin.check(
        'the new certificates of root, the application and the snapshot jobs work',
        f'''{VARIABLES}
        etcdctl user list; for host in $HOSTS; do ssh $host systemctl start claviger-snapshot; done
        {AS_BILLING} get /billing/rate''',
        'rate\n1',
    )
    changes(
        'each of them has a new master key',
        'ssh $host head -n 1 /etc/claviger/master.key',
        commands('Replace the master key'),
    )


def check_package_upgrade(system):
    """The cases that the real upgrade in upgrade.t does not have."""
    admin.must(
        repack(
            '/deb/claviger{,-tools,-contrib}_*.deb',
            '/next',
            "find . -path './etc/*' -type f -exec sed -i '1i# a new comment' {} +",
        )
    )
    settings = system.must(
        'cat /etc/default/claviger /etc/claviger/snapshot.env'
    )
    admin.check(
        'the commands of step 1 upgrade a host, although its configuration files have changed on both sides',
        f'''set -o pipefail; cd /next; HOSTS=kv1\n{INSTALL_PACKAGES}
        ssh kv1 'systemctl is-active claviger && dpkg-query -W claviger' ''',
        r'\+1\n\Z',
    )
    tap.equal(
        system.must('cat /etc/default/claviger /etc/claviger/snapshot.env'),
        settings,
        'the host keeps its settings',
    )

    system.check(
        'an upgrade does not stop a server whose data format is too old to start again',
        '''
        systemctl start claviger; pid=$(systemctl show -p MainPID claviger)
        sed -i '1s/.*/format 7/' /var/lib/claviger/claviger.version
        dpkg --force-confold -i /deb/claviger{,-tools,-contrib}_*.deb
        [ $pid = $(systemctl show -p MainPID claviger) ]''',
        'Save a snapshot while it still runs',
    )


def check_install_service(system):
    system.must(
        'cp -a /opt/claviger-* /root/next; cp -a /root/next /opt/claviger-next'
    )
    system.check(
        'install-service refuses directories that the units hide or that others can change',
        '''
        /root/next/install-service && exit 1
        for change in 'chown claviger' 'chmod o+w'; do
            for file in /opt /opt/claviger-next/lib/claviger/libraries; do
                $change $file; /opt/claviger-next/install-service && exit 1
                chown root $file; chmod o-w $file
            done
        done
        ! grep -r next/bin /usr/local/lib/systemd''',
        r'in /opt or /usr/local.*(must belong to root.*){4}',
    )
    system.check(
        "the manual's commands remove the installation, and keep the data",
        document.blocks('install.md', 'Upgrading or removing the tarball')[-1]
        + '[ -z "$(find /opt /usr/local/bin /usr/local/{lib/systemd/system,share/man/man1} -mindepth 1)" ]; ls /var/lib/claviger/claviger.version',
    )


with hosts() as systems:
    admin = systems[0]
    start_etcd(admin)
    start_application(admin)
    admin.check(
        'the cluster starts',
        f'set -x -o pipefail; cd /deb\n{COPY_CONFIG}{VARIABLES.split("export")[0]}{INIT.rstrip()}{ADOPT}{START}',
    )
    take_over(admin)
    admin.check(
        'the remaining steps succeed',
        f'set -x -o pipefail; cd /deb\n{VARIABLES}{SNAPSHOTS}{APPLICATIONS}',
    )
    admin.check(
        'the application has its prefix, and no more',
        f'''{VARIABLES}
        {AS_BILLING} put /billing/rate 1
        {AS_BILLING} put /other 1 || true''',
        'OK.*permission denied',
    )
    hand_back(admin)
    check_routine_tasks(admin)
    for name, system in zip(NAMES[1:4], systems[1:]):
        system.check(
            name + ' has a snapshot, and no key of a CA',
            '''
            ls /var/backups/claviger/*.snap
            ! find /var/lib/claviger /etc/claviger -name '*ca.key' -o -name recovery.key | grep .''',
        )
        system.check(
            'its volumes have no private key and no plaintext',
            '''
            ! grep -r -e 'PRIVATE KEY' -e /billing/ -e /imported/ /var/lib/claviger /var/backups/claviger''',
        )
        system.must('systemctl restart claviger')
    admin.check(
        'the audit has the refusal',
        'for host in kv1 kv2 kv3; do ssh $host cat /var/log/claviger/audit; done',
        '"user":"billing"[^\n]*"denied"',
    )
    systems[1].check(
        'and the snapshot',
        'cat /var/log/claviger/audit',
        '"user":"backup"[^\n]*Maintenance/Snapshot',
    )
    systems[1].check(
        'the archive is written', 'ls /var/backups/claviger/archive/*.archive'
    )
    systems[1].must('systemctl stop claviger')
    admin.check(
        'after a restart of each, two members serve',
        f'{VARIABLES}{AS_BILLING} get /billing/rate',
        'rate\n1',
    )
    admin.must(
        f'''{VARIABLES}ssh kv2 systemctl start claviger-snapshot
        {AS_BILLING} put /billing/kept x -w fields | sed -n 's/"Revision" : //p' >/root/revision
        etcdctl del /billing/rate'''
    )
    admin.check(
        'the archive is replayed up to a revision',
        '''
        ssh kv2 systemctl stop claviger; mkdir -m 700 backups; ssh kv2 tar -C /var/backups/claviger -c . | tar -C backups -x
        SNAPSHOT=$(ls backups/*.snap | tail -n 1) REVISION=$(cat /root/revision)
        '''
        + document.blocks('administration/backup.md', 'Recovering a cluster')[
            0
        ],
    )
    admin.check(
        'the commands of a restore succeed',
        VARIABLES
        + '''
        SNAPSHOT=recovered.snap
        '''
        + ''.join(
            document.blocks(
                'administration/backup.md', 'Restoring the production cluster'
            )
        ),
        'the data is encrypted',
    )
    admin.soon(
        'the restored cluster has the keys of that revision',
        f'{VARIABLES}{AS_BILLING} get --prefix /billing/ | grep -c -e kept -e rate | grep 2',
    )
    admin.soon('all members are back', VARIABLES + 'etcdctl endpoint health')

    systems[3].must(
        'systemctl stop claviger; rm -r /var/lib/claviger/*; systemctl start --no-block claviger'
    )
    systems[3].soon(
        'a member without its data is refused',
        'journalctl -u claviger | grep "already been bootstrapped"',
    )
    admin.check(
        'it is added again',
        VARIABLES + REPLACE.split('\n', 1)[1].replace('kv4', 'kv3'),
    )
    admin.soon('and rejoins by itself', VARIABLES + 'etcdctl endpoint health')
    systems[3].must('systemctl stop claviger')
    backup = '''for tls in /srv/claviger/kv3/tls /root/before-renewal; do
        ETCDCTL_ENDPOINTS=https://kv1:2379 ETCDCTL_CERT=$tls/backup.crt ETCDCTL_KEY=$tls/backup.key etcdctl member list &>/dev/null &&
            echo works || echo fails
        done\n'''
    admin.check(
        "the old host's current and previous certificates work until they are revoked",
        VARIABLES + backup + REVOKE + backup,
        r'\Aworks\nworks\n.*fails\nfails\n\Z',
    )
    admin.check(
        'the commands of a replacement succeed',
        f'set -x -o pipefail; cd /deb\n{VARIABLES}{REPLACE}HOSTS=kv4\n{LOOPS}',
    )
    admin.check(
        'the new member has the key',
        f'{VARIABLES}ETCDCTL_ENDPOINTS=https://kv4:2379; {AS_BILLING} get /billing/rate',
        'rate\n1',
    )
    admin.check(
        'it rejects the revoked certificates too',
        VARIABLES + backup.replace('//kv1', '//kv4'),
        r'\Afails\nfails\n\Z',
    )

    (check_install_service if FROM_TARBALL else check_package_upgrade)(
        systems[1]
    )
tap.done()
