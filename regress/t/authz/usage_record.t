#!/usr/bin/python3
# build: asan
"""The record of use on three members: what it counts, what it survives, its
bounds, who sees it, and EXPLAIN."""
import os
import random
import signal

import claviger
from claviger import Cluster, pb
from claviger.auth import access
from claviger.server import releases
from claviger.storage import logfiles

TAP = claviger.Tap()
SETUP = '''
    CREATE ROLE app; GRANT READWRITE ON PREFIX '/app/' TO app; GRANT READ ON PREFIX '/idle/' TO app;
    CREATE ROLE wide; GRANT READWRITE ON PREFIX '/wide/' TO wide'''
# the rows of root change with each step of the test
RECORD = "SELECT * FROM usage WHERE username <> 'root' ORDER BY username, access, keys"
LOGIN = ('LOGIN', None)
MAX_RANGES = 64


def uses(member, name, **login):
    return {
        tuple(row)
        for row in member.ask(
            "SELECT access, keys FROM usage WHERE username = '%s'" % name,
            **login,
        )
    }


def expect(cluster, name, wanted, what):
    """Wait until each member has exactly these uses of the user."""
    claviger.wait_until(
        lambda: all(uses(member, name) == wanted for member in cluster),
        step=0.05,
    )
    TAP.equal(
        [uses(member, name) for member in cluster],
        [wanted] * len(cluster),
        what,
    )


def entries_about(member, name):
    """The indexes of the usage entries that mention a user.  clav_logdump does
    not decode their reports."""

    def record(entry):
        with open(
            logfiles.segment_path(member.data, int(entry['segment'], 16)), 'rb'
        ) as file:
            return os.pread(
                file.fileno(), entry['record_bytes'], entry['offset']
            )

    member.cluster.wait_applied()
    return [
        entry['index']
        for entry in logfiles.entries(member.data, '--kind=usage', '--offsets')
        if name in record(entry)
    ]


def test_what_counts(cluster, m1, m2, m3):
    ann = m1.add_user('ann', 'app')
    m1.put('/app/a', 'v', token=ann)
    m2.get('/app/b', token=ann)
    access.outcome(lambda: m2.get('/refused', token=ann))
    watch = access.open_watch(m3, ann, '/app/w')
    expect(
        cluster,
        'ann',
        {
            LOGIN,
            ('WRITE', "KEY '/app/a'"),
            ('READ', "KEY '/app/b'"),
            ('READ', "KEY '/app/w'"),
        },
        "each member's usage table lists the requests at all members, except denied ones",
    )
    TAP.equal(
        m2.ask(
            '''SELECT keys, used_access, last_used BETWEEN known_since AND now(), known_since IS NOT NULL
                        FROM effective_permissions WHERE username = 'ann' ORDER BY keys'''
        ),
        [
            ["PREFIX '/app/'", 'READWRITE', 't', 't'],
            ["PREFIX '/idle/'", None, None, 't'],
        ],
        'effective_permissions distinguishes a used permission from an unused one',
    )
    m1.console().ask("CREATE USER idle PASSWORD 'idle'")
    TAP.equal(
        m3.ask(
            '''SELECT name, last_login <= last_used, last_used >= known_since, known_since IS NOT NULL
                        FROM users WHERE name <> 'root' ORDER BY name'''
        ),
        [['ann', 't', 't', 't'], ['idle', None, None, 't']],
        'the table users shows the last login and the last use',
    )
    TAP.equal(
        m1.console().error('DISCARD USAGE FOR USER anne'),
        '42704',
        'DISCARD USAGE refuses a mistyped name',
    )
    m1.console().ask('DISCARD USAGE FOR USER ann')
    expect(
        cluster,
        'ann',
        {('READ', "KEY '/app/w'")},
        'after DISCARD USAGE a running watch is reported again',
    )
    watch.close()

    lease = m1.call('Lease/LeaseGrant', TTL=3600).ID
    revision = m1.put('/app/leased', 'v', lease=lease).header.revision
    for name, role, request, wanted in (
        (
            'keeper',
            'app',
            lambda token: access.renew(m2, token, lease),
            {('ANY USER', None), ('WRITE', "KEY '/app/leased'")},
        ),
        (
            'compactor',
            'clav_compact',
            lambda token: m3.call('KV/Compact', token=token, revision=revision),
            {('clav_compact', None)},
        ),
        ('backup', 'clav_snapshot', m2.snapshot, {('clav_snapshot', None)}),
        (
            'reviewer',
            'root',
            lambda token: m3.call('Auth/UserList', token=token),
            {('clav_auditor', None)},
        ),
        (
            'admin',
            'root',
            lambda token: m3.call('Auth/RoleAdd', token=token, name='added'),
            {('root', None)},
        ),
    ):
        request(m1.add_user(name, role))
        expect(
            cluster,
            name,
            wanted | {LOGIN},
            'the usage record shows the permission that the request of "%s" needed'
            % name,
        )
    for name, statement in ('planner', 'DUMP PERMISSIONS'), (
        'lister',
        'SELECT name FROM users',
    ):
        m1.add_user(name)
        m2.console(name, name).ask(statement)
        expect(
            cluster,
            name,
            {LOGIN, ('clav_console', None), ('clav_auditor', None)},
            statement + ' is recorded as a use of clav_auditor',
        )
    m1.console().ask(
        "CREATE USER reader PASSWORD 'reader' IN ROLE app, clav_console"
    )
    m2.console('reader', 'reader').ask(
        "SELECT value FROM keys WHERE key = '/app/a'"
    )
    m3.console('reader', 'reader').ask(
        "SELECT count(*) FROM keys WHERE key >= '/b'"
    )
    expect(
        cluster,
        'reader',
        {
            LOGIN,
            ('clav_console', None),
            ('READ', "KEY '/app/a'"),
            ('READ', "PREFIX '/idle/'"),
        },
        'a console query is recorded as a use of the keys that it may read',
    )


def test_bounds(cluster, m1, m2, m3):
    token = m1.add_user('flood', 'wide')
    rng = random.Random(1)
    tails = [b'%d/%d' % (rng.randrange(500), n) for n in range(3000)] + [
        rng.randbytes(n) for n in range(1, 400)
    ]
    keys = [
        b'/wide/' + tail
        for tail in tails
        + [b"'; DROP USER root; --\n", b'\xff' * 5000, b'/' * 5000]
    ]
    for n in range(0, len(keys), 100):
        reads = [
            pb.RequestOp(request_range=pb.RangeRequest(key=key))
            for key in keys[n : n + 100]
        ]
        cluster[n % 3].call('KV/Txn', token=token, success=reads)
    for member in cluster:
        member.put('/wide/' + member.name, 'v', token=token)
    cluster.wait(
        lambda: sum(access == 'WRITE' for access, _ in uses(m1, 'flood')) == 3,
        'the last reports',
    )
    read = [keys for access, keys in uses(m1, 'flood') if access == 'READ']
    TAP.ok(
        0 < len(read) <= MAX_RANGES and max(map(len, read)) < 1200,
        'the usage record merges thousands of keys into a few short rows',
        read,
    )
    TAP.equal(
        {
            row[0]
            for row in m2.ask(
                "EXPLAIN REVOKE READ ON PREFIX '/wide/' FROM wide"
            )
        },
        {'breaks'},
        "each merged usage range lies within the user's permission",
    )

    before = entries_about(m1, b'flood')
    for member in cluster:
        # a new backend reports each key again
        claviger.Client(member, token=token).range(keys[0])
    m1.ask('SUGGEST ROLE FOR USER flood')  # waits for the reports
    after = entries_about(m1, b'flood')
    TAP.ok(
        before and after == before,
        'a repeated read costs no log entry',
        (before, after),
    )


def test_privacy(cluster, m1, m2, m3):
    reader = dict(user='reader', password='reader')
    TAP.equal(
        m3.ask('SELECT DISTINCT username FROM usage', **reader),
        [['reader']],
        'an ordinary user sees only their own rows in usage',
    )
    TAP.equal(
        m3.ask(
            "SELECT count(*) FROM effective_permissions WHERE username <> 'reader'",
            **reader,
        ),
        [['0']],
        'an ordinary user sees only their own rows in effective_permissions',
    )
    for statement in (
        'EXPLAIN REVOKE app FROM ann',
        'EXPLAIN GRANT wide TO reader',
        'EXPLAIN DROP ROLE missing',
        'EXPLAIN AUTH ENABLE',
        'SUGGEST ROLE FOR USER ann',
        'DISCARD USAGE FOR USER reader',
    ):
        TAP.like(
            str(m2.ask(statement, **reader)),
            '^42501',
            statement + ' is denied to an ordinary user',
        )
    m1.console().ask('REVOKE app FROM reader')
    TAP.equal(
        [
            {keys for _, keys in uses(m2, 'reader', **login)}
            for login in (reader, {})
        ],
        [{None}, {None, "KEY '/app/a'", "PREFIX '/idle/'"}],
        'usage hides keys from a user who may no longer read them',
    )


def test_explain(cluster, m1, m2, m3):
    def explain(statement):
        return {
            (row[0], row[1], row[3], row[4])
            for row in m2.ask('EXPLAIN ' + statement)
        }

    before = m1.ask('DUMP PERMISSIONS')
    unused = {
        ('loses', 'ann', 'WRITE', "PREFIX '/app/'"),
        ('loses', 'ann', 'READ', "PREFIX '/idle/'"),
    }
    TAP.equal(
        explain('REVOKE app FROM ann'),
        unused | {('breaks', 'ann', 'READ', "KEY '/app/w'")},
        'EXPLAIN REVOKE distinguishes used permissions from unused ones',
    )
    TAP.equal(
        explain("REVOKE READ ON PREFIX '/idle/' FROM app"),
        {
            ('loses', name, 'READ', "PREFIX '/idle/'")
            for name in ('ann', 'keeper')
        },
        'EXPLAIN REVOKE of an unused permission reports no broken user',
    )
    TAP.equal(
        {row[1] for row in explain('DROP ROLE app') if row[0] == 'breaks'},
        {'ann', 'keeper'},
        'EXPLAIN DROP ROLE names all users who would break',
    )
    TAP.equal(
        explain('DROP USER compactor'),
        {
            ('breaks', 'compactor', 'LOGIN', None),
            ('breaks', 'compactor', 'clav_compact', None),
        },
        'EXPLAIN DROP USER lists the logins and roles that would break',
    )
    TAP.equal(
        explain('GRANT wide TO ann'),
        {
            ('gains', 'ann', access, "PREFIX '/wide/'")
            for access in ('READ', 'WRITE')
        },
        'EXPLAIN GRANT lists the access that the user would gain',
    )
    TAP.equal(
        explain("GRANT app TO ann UNTIL '1 hour'"),
        {('may break', 'ann', 'READ', "KEY '/app/w'")},
        'EXPLAIN GRANT ... UNTIL reports what may break when the role expires',
    )
    TAP.equal(m1.ask('DUMP PERMISSIONS'), before, 'EXPLAIN changes nothing')


def test_survival(cluster, m1, m2, m3):
    token = m1.add_user('late', 'app')
    expect(cluster, 'late', {LOGIN}, 'a login appears in the usage record')
    pid = claviger.auxiliary(m2, 'authentica')
    os.kill(pid, signal.SIGKILL)
    cluster.wait(
        lambda: claviger.auxiliary(m2, 'authentica') not in (None, pid),
        'a new authenticator',
    )
    cluster.wait(
        lambda: access.outcome(lambda: m2.get('/app/late', token=token))
        is None,
        'a read',
    )
    expect(
        cluster,
        'late',
        {LOGIN, ('READ', "KEY '/app/late'")},
        'a restarted authenticator continues the usage record',
    )

    rows = m1.ask(RECORD)
    snapshot = m3.save(cluster.token)
    m1.kill9()
    cluster.stop()
    cluster.start()
    TAP.equal(
        [member.ask(RECORD) for member in cluster],
        [rows] * 3,
        'the usage record survives a stop and a crash at every member',
    )
    new = cluster.add().start()
    TAP.equal(
        new.ask(RECORD),
        rows,
        'a new member receives the usage record in its snapshot',
    )
    checked = "SELECT count(DISTINCT name) FROM corruption_checks WHERE is_latest AND result = 'equal'"
    cluster.wait(
        lambda: new.ask(checked) == [['4']],
        'a corruption check of four members',
    )
    TAP.equal(
        sum(
            claviger.metric(member, 'claviger_corruption_checks_failed_total')
            for member in cluster
        ),
        0,
        'the corruption check finds no difference between the usage records',
    )
    restored = Cluster(1, console=True)[0].restore(snapshot).start()
    TAP.equal(
        restored.ask(RECORD),
        rows,
        'a restored snapshot has the same usage record',
    )
    restored.stop()


def test_forgetting(cluster, m1, m2, m3, m4):
    m1.console().ask("DROP USER flood; CREATE USER flood PASSWORD 'flood'")
    expect(
        cluster,
        'flood',
        set(),
        "DROP USER removes the user's rows from the usage record",
    )
    m2.console().ask('AUTH DISABLE')
    TAP.equal(
        [member.ask('SELECT * FROM usage') for member in cluster],
        [[]] * 4,
        'AUTH DISABLE empties the usage record',
    )
    TAP.equal(
        m3.ask('SELECT DISTINCT known_since FROM users'),
        [[None]],
        'known_since is null for all users after AUTH DISABLE',
    )


def main():
    cluster = Cluster(3, releases.ARGS, console=True).start()
    cluster.enable_auth()
    cluster[0].console().ask(SETUP)
    for test in (
        test_what_counts,
        test_bounds,
        test_privacy,
        test_explain,
        test_survival,
        test_forgetting,
    ):
        test(cluster, *cluster)
    cluster.stop()
    TAP.done()


main()
