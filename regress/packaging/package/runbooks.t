#!/usr/bin/python3
"""Causes each incident of doc/runbooks.md in the cluster of doc/production.md,
and runs the commands of its runbook.

Needs root, apt's mirror, cgroup2, and the packages of `make deb`.
"""
import re

from claviger.deployment import document
from claviger.deployment.production import (
    APPLICATIONS,
    INIT,
    RENEW,
    SNAPSHOTS,
    START,
    hosts,
)
from claviger.deployment.systems import tap

# with this archive_timeout, the deletion is certain to be missing from the
# archive
OPTIONS = ' --passwords -- --quota-backend-bytes=16MiB --archive-timeout=1h\n'
AS_BILLING = 'ETCDCTL_CERT=/srv/claviger/admin/clients/billing.crt ETCDCTL_KEY=/srv/claviger/admin/clients/billing.key etcdctl'
# on a busy machine, hashing a password can outlast etcdctl's default of 2 s
AS_SHOP = 'env -u ETCDCTL_CERT -u ETCDCTL_KEY etcdctl --dial-timeout 30s --command-timeout 30s --user shop --password'
LOGIN = '''curl -s --cacert $ETCDCTL_CACERT https://kv2:2379/v3/auth/authenticate -d '{"name":"shop","password":"%s"}' |
    sed 's/.*"token":"\\([^"]*\\).*/\\1/' '''
PUT_WITH_TOKEN = '''for host in $HOSTS; do
    curl -s --cacert $ETCDCTL_CACERT https://$host:2379/v3/kv/put -H "Authorization: %s" -d '{"key":"L2JpbGxpbmcvdA=="}'; done'''
NO_SPACE = 'database space exceeded'
unused = set(
    re.findall(
        r'(?m)^#+ (.*)\n(?:(?!#).*\n)*?    ', document.read('runbooks.md')
    )
)
# needs an identity provider; t/authn/offboarding.t runs it
unused.remove('Offboard a person')
# t/docs/people.t runs it
unused.remove('Temporary and emergency access (break glass)')
unused.remove('Leaked leases')  # t/docs/leaked_leases.t runs it
unused -= {'A noisy client', 'A full prefix'}  # t/limits/traffic.t runs them


def blocks(heading):
    unused.discard(heading)
    return document.blocks('runbooks.md', heading)


PREPARE = 'cd /root\n' + blocks('Before you begin')[0]


def must(script):
    return admin.must(PREPARE + script).strip()


def check(name, script, pattern=''):
    admin.check(name, 'set -o pipefail\n' + PREPARE + script, pattern)


def soon(name, script):
    admin.soon(name, PREPARE + script)


def check_cluster(name):
    soon(
        name,
        'etcdctl endpoint health; for host in $HOSTS; do '
        f'ETCDCTL_ENDPOINTS=https://$host:2379 {AS_BILLING} get /billing/rate | grep -x 1.5; done',
    )


def test_who_read():
    ask, who_could, older = blocks('Who read or changed a prefix')
    since = must('sleep 1; date -Is')
    must(f'{AS_BILLING} put /billing/rate 1.5; sleep 1')
    check(
        'clav_audit names the writer, and knows that reads are not audited',
        ask.replace('2027-01-01', since).rstrip() + ' || :',
        r'(?s)billing .*reads: unknown.*were not audited.*changes: \d+ user',
    )
    check('the runbook shows who could have read', who_could, 'billing')
    check('the audit has the changes of permissions', older, 'Auth/UserAdd')


def test_password():
    replace, investigate, as_administrator = blocks('A leaked password')
    must(
        f'''sql "CREATE USER shop PASSWORD 'leaked' IN ROLE billing"; {AS_SHOP} leaked put /billing/by-attacker x'''
    )
    token = must(LOGIN % 'leaked')
    check(
        'a token of the leaked password works',
        PUT_WITH_TOKEN % token,
        '("revision".*){3}',
    )
    check(
        'the new password works',
        f'{replace}{AS_SHOP} "$PASSWORD" put /billing/by-shop x',
        'OK',
    )
    check(
        'the leaked one does not',
        f'! {AS_SHOP} leaked get /billing/rate',
        'authentication failed',
    )
    check(
        'nor does its token',
        PUT_WITH_TOKEN % token,
        '(invalid auth token.*){3}',
    )
    check(
        'the logins, changes and permissions are shown',
        investigate,
        r'"address":"10.0.0.10".*by-attacker.*READWRITE +\| PREFIX ./billing/',
    )
    check(
        'so are the changes to users',
        as_administrator,
        'CREATE USER shop.*kv3:2380',
    )


def test_token():
    revoke, investigate = blocks('A leaked token')
    must('''sql "ALTER USER shop PASSWORD 'secret'"''')
    leaked, other = must(LOGIN % 'secret'), must(LOGIN % 'secret')
    check(
        'the leaked token works', PUT_WITH_TOKEN % leaked, '("revision".*){3}'
    )
    check(
        'until it is revoked',
        f'TOKEN={leaked}\n{revoke}' + PUT_WITH_TOKEN % leaked,
        '(invalid auth token.*){3}',
    )
    check(
        'another token still works', PUT_WITH_TOKEN % other, '("revision".*){3}'
    )
    check(
        'the audit has its login and its writes',
        investigate,
        '(?=.*"name":"shop").*KV/Put',
    )


def test_certificate():
    revoke, issue, investigate = blocks('A leaked certificate')
    as_attacker = 'ETCDCTL_CERT=billing.crt ETCDCTL_KEY=billing.key etcdctl get /billing/rate'
    check(
        'the leaked certificate works',
        'cp /srv/claviger/admin/clients/billing.* .; ' + as_attacker,
        'rate\n1.5',
    )
    check(
        'the certificate is replaced, and the audit has its use',
        revoke + issue + investigate,
        '"user":"billing"[^\n]*KV/Put',
    )
    check('the leaked certificate is refused', '! ' + as_attacker)
    check_cluster('the new one works')


def test_root_credential():
    set_password, rescue = blocks('A lost root credential')
    must('rm $ETCDCTL_KEY')
    check(
        'root gets a new password',
        set_password
        + AS_SHOP.replace('shop', 'root')
        + ' "$PASSWORD" user list',
        'billing',
    )
    check('and a new certificate', RENEW + 'etcdctl user list', 'billing')
    must('sql "ALTER USER root NOLOGIN FORCE"')
    check('a disabled root is refused', '! etcdctl user list')
    check('the commands for a disabled root succeed', rescue)
    soon('root can log in again', 'etcdctl user list; sql "SELECT 1"')


def test_compromised_ca():
    of_members, of_clients = blocks('A compromised host or CA')
    verify = 'for host in $HOSTS; do ssh $host openssl verify -CAfile /etc/claviger/tls/%s <%s || true; done'
    must(
        'cp /srv/claviger/kv3/tls/peer.crt /srv/claviger/admin/clients/billing.* .'
    )
    check(
        "the members trust a member's certificate",
        verify % ('peer-ca.crt', 'peer.crt'),
        '(stdin: OK.*){3}',
    )
    check(
        'until their CA is replaced',
        of_members + verify % ('peer-ca.crt', 'peer.crt'),
        '(verification failed.*){3}',
    )
    check_cluster('the cluster still works')
    function = of_members.replace('change_ca --peer', '')
    check(
        'a forced change stops at a host that does not get its files',
        function
        + 'ssh() { [ $1 != kv2 ] && command ssh "$@"; }; ! change_ca --force',
        r'could not update kv2\n\Z',
    )
    check(
        "a client's certificate is refused after the clients' CA is replaced",
        function
        + of_clients
        + '! ETCDCTL_CERT=billing.crt ETCDCTL_KEY=billing.key etcdctl get /billing/rate',
    )
    check_cluster('its new certificate works')


def test_disagreement():
    """The members agree here; regress/t/cluster causes the alarm."""
    soon(
        'the comparisons of the members are shown',
        blocks('Members that disagree')[0].rstrip() + ' | grep equal',
    )


def test_deleted_prefix():
    find, preview, undo = blocks('A deleted prefix')
    fetch, restore = blocks('If the history has been compacted')
    must(f'{AS_BILLING} del --prefix /billing/')
    revision = re.search(r'(\d+) \|.*\| billing ', must(find))[1]
    check(
        'the deletion is previewed and undone',
        f'REVISION={revision}\n{preview}{undo}',
        r'total +\| 4 created, 0 updated.*\n/billing/rate\n',
    )
    check_cluster('the keys are back')

    must('etcdctl del --prefix /bill')
    revision = re.search(r'(\d+) \|.*\| root ', must(find))[1]
    must(
        f'etcdctl put /other x; etcdctl compaction --physical {int(revision) + 1}'
    )
    check(
        'the audit has its revision', fetch, f'"revision":{revision},.*\\.snap'
    )
    check(
        'the keys are recovered',
        f'REVISION={revision} SNAPSHOT=$(ls backups/*.snap)\n{restore}',
    )
    check_cluster('with values that are newer than the snapshot')


def test_quota():
    investigate, compact = blocks('A full quota')
    fill = "for n in $(seq 40); do printf '%%0500000d' 0 | %s put /billing/large; done; false"
    check(
        'a user and then root fill the quota',
        f'({fill % AS_BILLING}) || ({fill % "etcdctl"}) || etcdctl alarm list',
        'alarm:NOSPACE',
    )
    check('the writer is found', investigate, r'16777216.*-\n billing ')
    check(
        'writes resume after the compaction',
        f'{compact}{AS_BILLING} put /billing/large x',
        'OK',
    )


def test_disk():
    (investigate,) = blocks('A full disk')
    kv2.run('cat /dev/zero >/var/lib/claviger/foreign')
    kv2.soon(
        'a member with a full volume is set aside',
        'journalctl -u claviger | grep "this member is set aside"',
    )
    check('the other members accept writes', 'etcdctl put /other x', 'OK')
    kv3.run('cat /dev/zero >/var/lib/claviger/foreign')
    soon(
        'a second full volume stops writes',
        f'etcdctl put /other x 2>&1 | grep "{NO_SPACE}"',
    )
    # a member that is short of space may have deleted a segment of its log,
    # which is 3 % of the volume
    check(
        'the volume and the file are found',
        investigate,
        'NOSPACE.*(97|100)%.*/foreign',
    )
    for system in kv2, kv3:
        system.must('rm /var/lib/claviger/foreign')
    soon('all members are healthy again', 'etcdctl endpoint health')
    kv2.soon(
        'the member has room',
        'journalctl -u claviger | grep "has enough free space again"',
    )
    soon('writes resume', f'{AS_BILLING} put /billing/large y')


def test_damaged_file():
    (save,) = blocks('A damaged file')
    kv3.must('cd /var/lib/claviger; mkdir moved; mv tables/key.*.run moved')
    check(
        'a member without its runs gives a snapshot', save + 'test -s saved.db'
    )
    kv3.must(
        'cd /var/lib/claviger; mv moved/* tables; rmdir moved; systemctl restart claviger'
    )
    check_cluster('it restarts when the runs are back')


def test_member_and_quorum():
    investigate, rejoin, health = blocks('A lost member')
    kv3.must('systemctl stop claviger; rm -r /var/lib/claviger/tables')
    soon(
        'the lost member is found',
        investigate.rstrip() + r' | grep -E "kv3 +\| f"',
    )
    check('it is added again', rejoin)
    soon('all members are healthy, and the new one takes a snapshot', health)
    check_cluster('and have the data')

    for system in kv2, kv3:
        system.must('systemctl stop claviger')
    check(
        'the survivor becomes a cluster',
        blocks('A lost quorum')[0] + f'{AS_BILLING} put /billing/alone x',
        'started, kv1, [^\n]*\nOK',
    )
    for name in 'kv2', 'kv3':
        check(
            name + ' is added again',
            re.sub(r'etcdctl member remove .*\n.*\n', '', rejoin).replace(
                'kv3', name
            ),
        )
    check_cluster('the cluster is complete')


def test_master_key():
    (put_back,) = blocks('A lost master key')
    generate, rotate = blocks('If no copy is left')
    start, clean_up = blocks('If a member has already stopped')
    lose = 'rm /srv/claviger/master.key; for host in $HOSTS; do ssh $host rm /etc/claviger/master.key; done\n'
    restart = (
        'for host in $HOSTS; do ssh $host systemctl restart claviger; done\n'
    )
    newest_snapshot = 'clav_dump -C /etc/claviger $(ls /var/backups/claviger/*.snap | tail -1)'

    must(
        'ETCDCTL_ENDPOINTS=https://kv1:2379 etcdctl snapshot save earlier.snap'
    )
    kv2.must('rm /etc/claviger/master.key')
    check(
        'a member starts with the copy of its key',
        put_back + 'ssh kv2 systemctl restart claviger',
    )

    check(
        'running members get a new key, and start with it',
        lose + generate + rotate + restart,
    )
    check_cluster('they have their data')
    kv1.check(
        'and the key opens the new snapshot', newest_snapshot, '/billing/rate'
    )

    must(
        lose + 'for host in $HOSTS; do ssh $host systemctl stop claviger; done'
    )
    check('stopped members start with the recovery key', generate + start)
    check_cluster('they have their data')
    check(
        'they no longer need the recovery key',
        clean_up
        + restart
        + '''
        for host in $HOSTS; do ssh $host '! grep -e "PRIVATE KEY" -e ^encrypt_existing /etc/claviger/{master.key,claviger.conf}'; done''',
    )
    check_cluster('and still have their data')
    kv1.check(
        'the key opens the new snapshot', newest_snapshot, '/billing/rate'
    )

    both_keys, master_key = blocks('If you need an earlier backup')
    restore = ''.join(
        document.blocks(
            'administration/backup.md', 'Restoring the production cluster'
        )
    ).replace('--replace', '--replace --allow-unauthenticated')
    check(
        'a snapshot from before the loss is restored',
        f'etcdctl del /billing/rate; SNAPSHOT=earlier.snap\n{both_keys}{restore}',
    )
    check_cluster('the members have its data')
    check('they start without the recovery key', master_key + restart)
    check_cluster('and still have it')


with hosts() as (admin, kv1, kv2, kv3, _):
    for system in kv2, kv3:
        system.must(
            'mount -t tmpfs -o size=512m,mode=700,uid=$(id -u claviger),gid=$(id -g claviger) data /var/lib/claviger'
        )
    must(
        f'{INIT.rstrip()}{OPTIONS}{START}{SNAPSHOTS}{APPLICATIONS}mv /srv/claviger/recovery.key .; {AS_BILLING} put /billing/rate 1.5'
    )
    test_who_read()
    test_password()
    test_token()
    test_certificate()
    test_root_credential()
    test_compromised_ca()
    test_deleted_prefix()
    test_disagreement()
    test_damaged_file()
    test_quota()
    test_disk()
    test_member_and_quorum()
    test_master_key()
tap.equal(unused, set(), 'the commands of every section were run')
tap.done()
