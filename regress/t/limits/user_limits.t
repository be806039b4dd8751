#!/usr/bin/python3
# access checks
"""Leases and bytes have an owner: the limits, and that every copy of the state
has them."""
import os
import re
import types
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb
from claviger.client import console
from claviger.server import catchup, reporters

TAP = claviger.Tap()
LEASE_LIMIT = 'claviger: the user has too many leases'
BYTE_LIMIT = claviger.BYTE_LIMIT
NO_SPACE = 'etcdserver: mvcc: database space exceeded'
DENIED = 'etcdserver: permission denied'
VERSION_BYTES = 60
QUOTA = 4096000


class User:
    """Its requests return the text of their error, or None."""

    def __init__(self, member, name):
        self.member = member
        self.token = member.login(
            name, ROOT_PASSWORD if name == 'root' else name
        )

    def call(self, method, **fields):
        error = claviger.error_of(
            lambda: self.member.call(method, token=self.token, **fields)
        )
        return error and error[1]

    def grant(self, lease=0):
        return self.call('Lease/LeaseGrant', ID=lease, TTL=9000)

    def put(self, key, counted_bytes=1000, **more):
        return self.call(
            'KV/Put',
            key=key,
            value=bytes(counted_bytes - VERSION_BYTES - len(key)),
            **more,
        )


def with_console(member):
    member.console_port = claviger.free_port()
    member.args.append(
        '--listen-console=postgresql://127.0.0.1:%d' % member.console_port
    )
    member.metrics = types.SimpleNamespace(
        url='http://127.0.0.1:%d' % claviger.free_port()
    )
    member.args.append('--listen-metrics-urls=' + member.metrics.url)
    return member


def sql(member):
    return console.Client(member, password=ROOT_PASSWORD)


def make_cluster(setting):
    cluster = Cluster(
        1,
        [
            setting,
            '--snapshot-catchup-entries=0',
            '--read-snapshot-max-age=600s',
        ],
    )
    with_console(cluster[0])
    cluster.start().enable_auth()
    root = sql(cluster[0])
    root.ask('CREATE ROLE app, free; GRANT ALL ON ALL KEYS TO app, free')
    for name, role in (('ann', 'app'), ('bob', 'free'), ('eve', 'free')):
        root.ask(
            "CREATE USER %s PASSWORD '%s' IN ROLE %s, clav_console"
            % (name, name, role)
        )
    return cluster


def at_once(n, call):
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(lambda _: call(), range(n)))


def used(member):
    return {
        prefix: int(n)
        for prefix, n in sql(member).ask(
            'SELECT prefix, used_bytes FROM prefix_limits'
        )
    }


def compact(member):
    member.call(
        'KV/Compact',
        revision=member.call('KV/Range', key=b'x').header.revision,
        physical=True,
    )


def test_leases(member):
    ann, eve, root = (User(member, name) for name in ('ann', 'eve', 'root'))
    answers = at_once(20, ann.grant)
    TAP.equal(
        (answers.count(None), answers.count(LEASE_LIMIT)),
        (3, 17),
        'concurrent lease grants stop exactly at max_leases_per_user',
    )
    TAP.equal(
        [eve.grant(i) for i in (1, 2, 3, 4)],
        [None] * 3 + [LEASE_LIMIT],
        'max_leases_per_user counts each user separately',
    )
    TAP.equal(
        at_once(4, root.grant),
        [None] * 4,
        'max_leases_per_user does not apply to root',
    )
    root.call('Lease/LeaseRevoke', ID=3)
    TAP.equal(eve.grant(4), None, 'a revoke makes room for another lease')
    eve.put(b'leased', lease=2)
    sql(member).ask("DROP USER eve; CREATE USER eve PASSWORD 'eve'")
    TAP.equal(
        sql(member).ask('SELECT id, keys, owner FROM leases WHERE id < 10'),
        [['2', '1', None]],
        'only those leases of a deleted user that have keys remain, without an owner',
    )
    TAP.equal(
        at_once(3, User(member, 'eve').grant),
        [None] * 3,
        'the leases of a deleted user do not count for a new user of that name',
    )


def test_bytes(member):
    ann, bob, root = User(member, 'ann'), User(member, 'bob'), sql(member)
    ann.put(b'/a/old')
    root.ask(
        "ALTER PREFIX '/a/' LIMIT '10kB'; ALTER PREFIX '/a/b/' LIMIT 1000;"
        "ALTER PREFIX '/a/a' LIMIT 0"
    )
    TAP.equal(
        [ann.put(b'/a/b/', 1001), ann.put(b'/a/b/')],
        [BYTE_LIMIT, None],
        "a prefix's limit on bytes is enforced exactly",
    )
    TAP.equal(
        used(member),
        {'/a/': 2000, '/a/a': 0, '/a/b/': 1000},
        'used_bytes includes keys older than the limit and keys under nested prefixes',
    )
    TAP.equal(
        at_once(20, lambda: ann.put(b'/a/k', 990)).count(None),
        8,
        "overwrites count toward a prefix's limit, even concurrent ones",
    )
    TAP.equal(
        ann.call('KV/Put', key=b'/a/k', ignore_value=True),
        BYTE_LIMIT,
        "a put with ignore_value counts toward a prefix's limit",
    )
    puts = [
        pb.RequestOp(request_put=pb.PutRequest(key=key))
        for key in (b'/a/1', b'/a/2')
    ]
    nested = pb.RequestOp(request_txn=pb.TxnRequest(success=puts[1:]))
    TAP.equal(
        (ann.call('KV/Txn', success=[puts[0], nested]), member.get('/a/1')),
        (BYTE_LIMIT, None),
        "a transaction that exceeds a prefix's limit is refused as a whole",
    )
    TAP.equal(
        bob.put(b'/a/k'),
        BYTE_LIMIT,
        "a prefix's limit applies to users with any role",
    )
    TAP.equal(
        [
            ann.put(b'/a'),
            User(member, 'root').put(b'/a/k'),
            ann.call('KV/DeleteRange', key=b'/a/old'),
        ],
        [None] * 3,
        "a prefix's limit does not affect other prefixes, root or deletes",
    )
    compact(member)
    TAP.equal(
        (used(member)['/a/'], ann.put(b'/a/k')),
        (2000, None),
        "a compaction makes room under a prefix's limit",
    )
    ann.call('KV/DeleteRange', key=b'/a/k')

    remove = "ALTER PREFIX '/a/a' LIMIT NONE"
    TAP.equal(
        [
            console.Client(member, 'ann').error(remove),
            root.error(remove),
            root.error(remove),
            ann.put(b'/a/a'),
        ],
        ['42501', None, '42704', None],
        "only an administrator can remove a prefix's limit",
    )
    root.ask("ALTER PREFIX '' LIMIT '1GB'")
    before = used(member)['']
    bob.put(b'z')
    TAP.equal(
        used(member)[''] - before,
        1000,
        'a limit on the empty prefix counts all keys',
    )
    root.ask("ALTER PREFIX '' LIMIT NONE")


def check_state(member, when):
    ann = User(member, 'ann')
    owners = dict(
        sql(member).ask('SELECT owner, count(*) FROM leases GROUP BY owner')
    )
    TAP.equal(
        (owners, used(member), ann.grant(), ann.put(b'/a/b/')),
        (
            {None: '1', 'ann': '3', 'eve': '3', 'root': '4'},
            {'/a/': 4000, '/a/b/': 1000},
            LEASE_LIMIT,
            BYTE_LIMIT,
        ),
        'lease owners and prefix limits are correct ' + when,
    )


def test_copies(cluster):
    first = cluster[0]
    check_state(first, 'before any restart')
    first.kill9()
    cluster.start()
    check_state(first, 'after a crash')
    catchup.forget_log([first])
    check_state(first.restart(), 'when loaded from the tables')

    path = os.path.join(first.dir, 'snapshot')
    cluster.etcdctl('snapshot', 'save', path)
    dump = claviger.tool('clav_dump', path)[1]
    TAP.ok(
        '"owner":"ann"' in dump and '"prefix":"/a/b/","max_bytes":1000' in dump,
        'clav_dump shows lease owners and prefix limits',
    )
    restored = with_console(Cluster(1, cluster.args)[0])
    claviger.tool('clav_restore', path, '--data-dir', restored.data)
    check_state(restored.start(), 'after a restore')
    restored.stop()

    second = with_console(cluster.add()).start()
    check_state(second, 'at a member that has fetched a snapshot')
    second.args[0] = '--max-leases-per-user=4'
    second.restart()
    cluster.leader()
    TAP.equal(
        (User(second, 'ann').grant(), bool(catchup.are_equal(cluster))),
        (None, True),
        'all members apply the lease limit of the member that received the request',
    )


def test_foreign_leases(member):
    sql(member).ask(
        "CREATE ROLE narrow, wide; GRANT ALL ON PREFIX '/both/' TO narrow, wide; GRANT ALL ON PREFIX '/tom/' TO wide;"
        "CREATE USER una PASSWORD 'una' IN ROLE narrow, clav_console; CREATE USER tom PASSWORD 'tom' IN ROLE wide, clav_console"
    )
    una, tom = User(member, 'una'), User(member, 'tom')
    listed = lambda user: [
        lease.ID
        for lease in member.call('Lease/LeaseLeases', token=user.token).leases
    ]
    shown = lambda name: console.Client(member, name).ask(
        'SELECT id FROM leases'
    )
    una.grant(1)
    TAP.equal(
        [listed(tom), shown('tom'), listed(una), shown('una')],
        [[], [], [1], [['1']]],
        'only its owner sees an empty lease',
    )
    TAP.equal(
        [tom.put(b'/tom/k', lease=1), tom.put(b'/both/k', lease=1)],
        [DENIED, None],
        'another user may attach to an empty lease only keys that its owner may write',
    )
    una.grant(2)
    una.put(b'/both/a', lease=2)
    put = pb.RequestOp(request_put=pb.PutRequest(key=b'/tom/k', lease=2))
    TAP.equal(
        [
            tom.put(b'/tom/k', lease=2),
            tom.call('KV/Txn', success=[put]),
            tom.put(b'/both/b', lease=2),
        ],
        [DENIED, DENIED, None],
        'another user may attach to a lease with keys only keys that its owner may write',
    )
    TAP.equal(
        [
            shown('tom'),
            una.call('Lease/LeaseRevoke', ID=2),
            User(member, 'root').call('Lease/LeaseRevoke', ID=1),
        ],
        [[], None, None],
        'a lease stays with its owner after another user has attached keys',
    )
    sql(member).ask('DROP USER una, tom')


def test_teams(member):
    root = sql(member)
    file = "MANAGE ROLES LIKE 'a_rw'; CREATE ROLE a_rw; GRANT ALL ON PREFIX '/t/a/' TO a_rw; CREATE USER a_job IN ROLE a_rw;"
    apply = lambda text, scope: root.error(
        'APPLY PERMISSIONS $$%s$$ %s' % (text, scope)
    )
    root.ask(
        "CREATE USER a_job PASSWORD 'a_job' IN ROLE clav_console; PUT '/t/a/k' 'old'"
    )
    revision = member.put('/t/a/k', 'new').header.revision
    root.ask(
        "ALTER PREFIX '/t/' LIMIT 1; ALTER PREFIX '/t/a/' LIMIT '1MB'; ALTER PREFIX '/t/a/x' LIMIT 5; ALTER PREFIX '/t/b/' LIMIT 5"
    )
    limits = root.ask('TABLE prefix_limits')
    for scope in "WITHIN NAME PREFIX 'a_', KEY PREFIX '/t/a/'", '':
        ends = (
            '',
            "ALTER PREFIX '/t/a/' LIMIT NONE",
            "ALTER ROLE a_rw LIMIT '9GB' ON PREFIX '/t/a/'",
        )
        TAP.equal(
            (
                [apply(file + end, scope) for end in ends],
                root.ask('TABLE prefix_limits'),
            ),
            ([None, '42601', '42601'], limits),
            'a permissions file %s a scope can neither drop nor change a limit'
            % ('with' if scope else 'without'),
        )
    job, session = User(member, 'a_job'), console.Client(member, 'a_job')
    TAP.equal(
        session.ask('SELECT prefix FROM prefix_limits'),
        [['/t/'], ['/t/a/'], ['/t/a/x']],
        'users see only the limits on keys that they can write',
    )
    TAP.equal(
        [
            job.put(b'/t/a/k'),
            session.error("PUT '/t/a/k' 'v'"),
            session.error(
                "RESTORE PREFIX '/t/a/' TO REVISION %d" % (revision - 1)
            ),
        ],
        [BYTE_LIMIT, '53400', '53400'],
        'an enclosing limit applies to puts, and to PUT and RESTORE in the console',
    )
    root.ask(
        '; '.join("ALTER PREFIX '%s' LIMIT NONE" % row[0] for row in limits)
    )


def test_metrics(member):
    root = sql(member)
    labels = {
        b'': '',
        b'm"\\\n': r'm\"\\\n',
        b'\xff': r'\\xff',
        br'\xff': r'\\x5c786666',
        'é'.encode(): 'é',
    }
    labels |= {
        prefix: r'\\x' + prefix.hex()
        for prefix in (
            n.to_bytes(256, 'big') for n in range(1000 - len(labels))
        )
    }
    alter = lambda prefix, limit: r"ALTER PREFIX '\x%s' LIMIT %s;" % (
        prefix.hex(),
        limit,
    )
    TAP.equal(
        root.error(alter(bytes(257), 7)),
        '22023',
        'the length of a limited prefix is bounded',
    )
    for prefix in labels:
        root.ask(alter(prefix, 7))
    TAP.equal(
        [root.error(alter(b'more', 7)), root.error(alter(b'', 7))],
        ['54000', None],
        'at the maximum number of limits, only existing ones can be set',
    )
    User(member, 'root').put(b'\xff', 123)
    page = claviger.page(member.metrics, '/metrics')[1]
    series = lambda name: dict(
        re.findall(
            r'(?m)^claviger_prefix_%s_bytes\{prefix="(.*)"\} (\d+)$' % name,
            page,
        )
    )
    TAP.ok(
        series('limit') == dict.fromkeys(labels.values(), '7')
        and series('used')[r'\\xff'] == '123',
        'the metrics port shows each limit and its use under a distinct label',
        page[-999:],
    )
    TAP.unlike(
        claviger.page(member, '/metrics')[1],
        'claviger_prefix',
        'the client port does not reveal the limited prefixes',
    )


def test_quota(member):
    bob, eve, root = (User(member, name) for name in ('bob', 'eve', 'root'))
    TAP.equal(
        (at_once(510, eve.grant).count(None), bob.grant()),
        (QUOTA // 8192, None),
        'by default one user cannot take all leases',
    )
    TAP.equal(
        eve.put(b'k', 1400000),
        None,
        'below the quota, a user may write a large value',
    )
    for size in (1400000, 200000, 20000, 2000):
        answers = [None]
        while None in answers:
            answers = [eve.put(b'k', size)]
    TAP.equal(
        (set(answers), eve.call('KV/Put', key=b'k', ignore_value=True)),
        ({NO_SPACE}, NO_SPACE),
        'a user who keeps writing is eventually refused',
    )
    TAP.ok(
        1 <= member.status().dbSize / QUOTA <= 1.025,
        "a user's writes are refused at the quota",
        member.status().dbSize,
    )
    TAP.equal(
        [bob.put(b'b', 5000), root.put(b'r', 100000), bob.grant()],
        [NO_SPACE, None, NO_SPACE],
        'at the quota, all users except root are refused',
    )
    TAP.equal(
        (
            len(member.call('Maintenance/Alarm').alarms),
            'writes from user "eve"' in member.log_text(),
        ),
        (1, True),
        'reaching the quota logs a warning and shows an alarm',
    )
    TAP.like(
        member.log_text(),
        r'reserved for administrators \(limit: quota_backend_bytes',
        'the log says that the rest of the quota is reserved for administrators',
    )
    TAP.like(
        lambda: reporters.status(member),
        ', nearly full, ',
        'a member that refuses the writes of all ordinary users is not shown as ready',
    )
    compact(member)
    TAP.like(
        lambda: reporters.status(member),
        ', ready, ',
        'the member is ready again after a compaction',
    )
    TAP.equal(
        eve.put(b'k', 200000), None, 'users can write again after a compaction'
    )


limited = make_cluster('--max-leases-per-user=3')
test_leases(limited[0])
test_bytes(limited[0])
test_copies(limited)
TAP.equal(limited.stop(), [0, 0], 'the members stop cleanly')
small = make_cluster('--quota-backend-bytes=%d' % QUOTA)
test_foreign_leases(small[0])
test_teams(small[0])
test_quota(small[0])
test_metrics(small[0])
TAP.equal(small.stop(), [0], 'the server stops cleanly')
TAP.done()
