#!/usr/bin/python3
# access checks
"""clav_follow switch-back: its fence, its failures, and the list of what etcd
loses.

regress/packaging/package/production.t runs the commands of the manual on the
cluster of production.md.
"""
import os
import re

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb
from claviger import tool as run_tool
from claviger.client import console
from claviger.deployment import document, migration
from claviger.deployment.clavfollow import (
    FENCED,
    Tool,
    accepts_writes,
    writer_at,
)

TAP = claviger.Tap()
LOGIN = migration.new_path(b'root:' + ROOT_PASSWORD.encode())
CONFIG = migration.new_path(b'--listen-client-urls=http://127.0.0.1:2379\n')
FENCE = 2**64 - 1


def start(size, *args, **options):
    cluster = Cluster(size, ['--password-encryption=bcrypt', *args], **options)
    cluster.start()
    cluster.enable_auth()
    return cluster


def ask(cluster, text):
    member = cluster.leader()
    return console.Client(
        member,
        'root',
        ROOT_PASSWORD,
        path=os.path.join(member.data, '.s.PGSQL.2378'),
    ).ask(text)


class WayBack:
    def __init__(self, cluster, *options):
        self.cluster, self.output, self.options = (
            cluster,
            migration.new_path(),
            list(options),
        )
        self.rehearsal = self.tool('--dry-run')
        self.options += self.rehearsal.accept()

    def tool(self, *more, stop='true', **options):
        return Tool(
            [
                'switch-back',
                '--to',
                ','.join(member.url for member in self.cluster),
                '--to-login',
                LOGIN,
                '--etcd-config',
                CONFIG,
                '--output',
                self.output,
                '--stop-command',
                stop,
                '--timeout=600',
                *self.options,
                *more,
            ],
            **options,
        )

    def fails(self, tool, text, name):
        tool.expect(TAP, 1, text, name)
        left = [
            each
            for each in (self.output, self.output + '.unfinished')
            if os.path.exists(each)
        ]
        TAP.ok(
            accepts_writes(self.cluster, FENCED) and not left,
            name + '; Claviger accepts writes, and no file is left',
        )

    def disarm(self):
        self.cluster.leader().call(
            'Maintenance/Alarm',
            action='DEACTIVATE',
            memberID=FENCE,
            alarm=pb.CORRUPT,
        )


def test_failures(back):
    cluster = back.cluster
    back.fails(
        back.rehearsal,
        'would grant access',
        "the way back needs --accept for etcd's default of cors",
    )
    back.fails(
        back.tool('--output', '/absent/etcd.db'),
        'cannot write',
        'an unusable --output is found before the fence',
    )
    back.fails(
        back.tool(
            '--etcd-config', migration.new_path(b'--quota-backend-bytes=1000')
        ),
        'higher quota',
        "a snapshot that exceeds etcd's quota is refused",
    )
    back.fails(
        back.tool(stop='false'),
        'fence was lifted',
        'the fence is lifted if the stop command fails',
    )
    back.fails(
        back.tool(inject='follow-back-fenced=kill'),
        'fence was lifted',
        'the fence is lifted after a crash',
    )
    tool = back.tool(stop='echo stopping; sleep 600').until('stopping\n')
    tool.terminate()
    back.fails(tool, 'interrupted', 'SIGTERM interrupts the command')

    tool = back.tool(holds=['follow-back-fenced']).until('follow-back-fenced')
    for method, fields in {
        'KV/Put': dict(key=b'k'),
        'Lease/LeaseGrant': dict(TTL=60),
        'Auth/RoleAdd': dict(name='late'),
        'Auth/UserChangePassword': dict(name='root', password='other'),
    }.items():
        TAP.like(
            claviger.text_of(lambda: cluster[1].call(method, **fields)),
            FENCED,
            'the fence refuses ' + method,
        )
    TAP.ok(
        cluster[1].login('root', ROOT_PASSWORD)
        and cluster[1].get('absent') is None,
        'it allows logins and reads',
    )
    back.disarm()
    back.fails(
        tool.release('follow-back-fenced'),
        'was disarmed',
        'the command fails if the fence is lifted before the snapshot',
    )
    tool = back.tool(stop='echo stopping; sleep 600').until('stopping\n')
    back.disarm()
    back.fails(
        tool,
        'was disarmed',
        'the command fails if the fence is lifted while the stop command runs',
    )

    back.tool(holds=['follow-back-fenced']).until('follow-back-fenced').kill9()
    back.tool(stop='false').expect(
        TAP,
        1,
        'already fenced',
        'a repeated command finds the fence of a killed one',
    )
    TAP.ok(
        not accepts_writes(cluster, FENCED),
        'it does not lift that fence, behind which etcd might be running',
    )
    back.disarm()


def test_cluster():
    key = migration.new_path(os.urandom(32).hex().encode())
    os.chmod(key, 0o600)
    cluster = start(3, env=dict(CLAVIGER_ENCRYPTION_KEY_FILE=key))
    back = WayBack(cluster, '--encryption-key-file', key)
    with writer_at(cluster) as writer:
        test_failures(back)
        token = cluster[0].login('root', ROOT_PASSWORD)
        assert writer.wait(1)
        tool = back.tool(
            stop='kill -9 -%d -%d'
            % (cluster[0].process.pid, cluster[1].process.pid)
        )
        tool.expect(
            TAP, 0, 'restore etcd from it', 'the command succeeds under load'
        )
    TAP.equal(
        re.findall('Claviger is still running at "(.*)"', tool.text()),
        [cluster[2].url],
        'it warns about a member that was not stopped',
    )
    back.tool().expect(TAP, 1, 'already exists', 'it does not replace its file')
    root = migration.connect(
        migration.start_etcd(back.output), 'root', ROOT_PASSWORD
    )
    TAP.equal(
        set(writer.acknowledged)
        - {
            (kv.key, kv.mod_revision)
            for kv in root.call('KV/Range', **migration.ALL).kvs
        },
        set(),
        'etcd has every acknowledged write at its revision',
    )
    TAP.equal(
        list(root.call('Maintenance/Alarm').alarms), [], 'etcd has no alarm'
    )
    root.token = token
    TAP.like(
        claviger.text_of(lambda: root.range(b'k', timeout=20)),
        'invalid auth token',
        "etcd rejects Claviger's token instead of waiting for its index, so the client logs in again",
    )
    cluster.kill9()
    cluster.start()
    TAP.ok(
        not accepts_writes(cluster, FENCED),
        'Claviger is still fenced after a restart',
    )
    cluster.kill9()


def test_rescue():
    cluster = start(1)
    member = cluster[0]
    member.call(
        'Maintenance/Alarm', action='ACTIVATE', memberID=7, alarm=pb.CORRUPT
    )
    TAP.equal(
        claviger.error_of(lambda: member.call('Auth/RoleAdd', name='r')),
        None,
        'an ordinary CORRUPT alarm allows changes to roles',
    )
    member.call(
        'Maintenance/Alarm', action='ACTIVATE', memberID=FENCE, alarm=pb.CORRUPT
    )
    member.stop()
    document.Shell().run(
        'clav_ctl rescue -D ' + member.data, 'rescued\nrescued\n'
    )
    member.start()
    TAP.ok(
        claviger.wait_until(
            lambda: migration.login(member, 'root', 'rescued'), 60, 0.2
        ),
        'clav_ctl rescue works behind the fence',
    )
    cluster.kill9()


def test_full_store():
    cluster = start(1, '--quota-backend-bytes=200000')
    member = cluster[0]
    member.put('k', 'v' * 201000)
    TAP.equal(
        [each.alarm for each in member.call('Maintenance/Alarm').alarms],
        [pb.NOSPACE],
        'a store that is full for users shows NOSPACE',
    )
    WayBack(cluster).tool(stop='kill -9 -%d' % member.process.pid).expect(
        TAP, 0, 'restore etcd from it', 'the command succeeds on a full store'
    )
    cluster.kill9()


def test_losses():
    """Has an instance of each loss in etcdlosslist.h.  Only an import can bring
    invalid names, as in etcd_files.t."""
    cluster = start(1)
    member = cluster[0]
    member.call('Lease/LeaseGrant', TTL=600)
    ask(
        cluster,
        """CREATE ROLE app; ALTER PREFIX 'a/' LIMIT '1MB'; CREATE USER off PASSWORD 'pw'; ALTER USER off NOLOGIN;
        CREATE USER rotating PASSWORD 'pw' IN ROLE clav_status; ALTER USER rotating PASSWORD 'new' RETAIN CURRENT PASSWORD;
        GRANT app TO rotating UNTIL '1 day'; CREATE USER long PASSWORD '%s';
        CREATE USER "sso:bob" IN ROLE app; ALTER ROLE app RATE LIMIT 100; ALTER USER rotating RATE LIMIT 100;
        REVOKE CERTIFICATE SERIAL '0x4F02' ISSUER 'CN=Our CA' FORCE; AUTH ENABLE PERMISSIVE"""
        % ('x' * 80),
    )
    instances = {
        'REVOCATIONS': 'revoked certificate "4F02" of "CN=Our CA" is valid again',
        'PERMISSIVE': 'permissive mode becomes',
        'LIMITS': '"a/" loses its storage limit',
        'RATE_LIMITS': 'role "app" loses its rate limit',
        'QUALIFIED': 'common name "sso:bob" gets',
        'NOLOGIN': '"off" has NOLOGIN',
        'HASHES': '"long" needs a new password',
        'OLD_PASSWORDS': '"rotating" loses the retained',
        'TEMPORARY_ROLES': 'granted temporarily',
        'PREDEFINED_ROLES': 'permissions of role "clav_status"',
        'TOKENS': 'all tokens',
        'LEASES': 'leases restart',
        'RECORDS': 'usage record',
    }
    with open(
        os.path.join(claviger.TOP, 'src/include/backup/etcdlosslist.h')
    ) as file:
        rows = re.findall(
            r'(?m)^ETCDLOSS\(ETCDLOSS_(\w+), (\w+), \w+, "(.*)"\)', file.read()
        )
    dumped = run_tool(
        'clav_dump',
        '--for-etcd',
        migration.save(member, 'root:' + ROOT_PASSWORD),
    )[1]
    report = WayBack(cluster).rehearsal.text()
    TAP.equal(
        sorted([*instances, 'NAMES']),
        sorted(row[0] for row in rows),
        'this test knows each loss',
    )
    TAP.is_empty(
        [name for name, text in instances.items() if text not in dumped],
        'clav_dump --for-etcd names each loss',
    )
    # a revocation matters only if the member asks for certificates, as in
    # follow_access.t
    TAP.is_empty(
        [
            name
            for name, opens, _ in rows
            if name not in ('REVOCATIONS', 'NAMES')
            and not re.search(
                '(?m)^%s.*%s'
                % (
                    'opens' if opens == 'true' else 'closes',
                    re.escape(instances[name]),
                ),
                report,
            )
        ],
        'so does a dry run, which says whether it opens',
    )
    table = (
        document.read('administration/migration.md')
        .split('### What is lost in etcd\n')[1]
        .split('\n## ')[0]
    )
    TAP.equal(
        re.findall(r'(?m)^\| (.*?) \|', table)[1:],
        [row[2] for row in rows],
        'the manual has a row for each loss',
    )
    cluster.kill9()


test_cluster()
test_rescue()
test_full_store()
test_losses()
TAP.done()
