#!/usr/bin/python3
"""Every report of the size, and the alarm NOSPACE, show a full store exactly
while its users are refused."""
import os
import re

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb, text_of
from claviger.client import console
from claviger.server import reporters

TAP = claviger.Tap()
NO_SPACE = 'etcdserver: mvcc: database space exceeded'
COPIES_TOO_MUCH = 'claviger: the transaction copies too much data with ignore_value for the room in the store; split it up'
QUOTA = 1000000
KEYS = dict(key=b'/', range_end=b'0')
COPY, COPY_BYTES = [
    pb.RequestOp(request_put=dict(key=b'/big', ignore_value=True))
], 300000


def start(size, *args):
    """cluster.app is the token of a user without the role root."""
    cluster = Cluster(size, args)
    cluster.start().enable_auth()
    cluster[0].call('Auth/RoleAdd', name='app')
    cluster[0].call(
        'Auth/RoleGrantPermission', name='app', perm=dict(permType=2, **KEYS)
    )
    cluster.app = cluster[0].add_user('app', 'app')
    return cluster


def alarms(member):
    return sorted(
        (each.memberID, each.alarm)
        for each in member.call('Maintenance/Alarm').alarms
    )


def fill(member, token, value_bytes, per_txn):
    """Put new keys until that is refused.  Returns the highest ratio at which a
    put was still accepted."""
    ratio = 0
    for first in range(0, 10**6, per_txn):
        status = member.status()
        puts = [
            pb.RequestOp(
                request_put=dict(
                    key=b'/services/some-namespace/%016d' % n,
                    value=bytes(value_bytes),
                )
            )
            for n in range(first, first + per_txn)
        ]
        if error := text_of(
            lambda: member.call('KV/Txn', token=token, success=puts)
        ):
            assert error == NO_SPACE, error
            return ratio
        ratio = status.dbSizeInUse / status.dbSizeQuota


def reports(member):
    """The distinct results of (used, capacity, number of alarms) in Status, the
    console and the metrics."""
    status = member.status()
    session = console.Client(
        member,
        'root',
        ROOT_PASSWORD,
        path=os.path.join(member.data, '.s.PGSQL.2378'),
    )
    (row,) = session.ask(
        'SELECT bytes, capacity_bytes, (SELECT count(*) FROM alarms) FROM storage'
    )
    session.close()
    has_alarm = re.search(
        '(?m)"NOSPACE"} 1$', claviger.page(member, '/metrics')[1]
    )
    return {
        (
            status.dbSizeInUse,
            status.dbSizeQuota,
            sum('alarm:NOSPACE' in text for text in status.errors),
        ),
        tuple(map(int, row)),
        (
            claviger.metric(member, 'etcd_mvcc_db_total_size_in_use_in_bytes'),
            claviger.metric(member, 'etcd_server_quota_backend_bytes'),
            len(alarms(member)) if has_alarm else 0,
        ),
    }


def empty(cluster):
    """What a maintenance job for etcd does about NOSPACE, after the keys were
    deleted."""
    cluster[0].call('KV/DeleteRange', **KEYS)
    revision = cluster[0].put('root', '').header.revision
    return [
        cluster.etcdctl(*command.split()).returncode
        for command in ('compaction %d' % revision, 'defrag', 'alarm disarm')
    ]


def test_quota():
    cluster = start(3, '--quota-backend-bytes=%d' % QUOTA)
    follower = cluster.followers()[0]
    TAP.equal(
        (
            text_of(
                lambda: follower.put('/k', 'v' * 1030000, token=cluster.app)
            ),
            alarms(follower),
        ),
        (NO_SPACE, []),
        'a request that is larger than the store is refused without an alarm',
    )
    TAP.ok(
        0.98 < fill(follower, cluster.app, 0, 100) < 1,
        'a user can fill the whole quota with small keys, and no more',
    )
    TAP.ok(
        (follower.id, pb.NOSPACE) in alarms(follower),
        'a client that was just refused finds NOSPACE',
    )
    everywhere = sorted((member.id, pb.NOSPACE) for member in cluster)
    TAP.ok(
        claviger.wait_until(
            lambda: all(alarms(member) == everywhere for member in cluster)
        ),
        'each member lists NOSPACE for all members',
    )
    TAP.equal(
        set.union(*map(reports, cluster)),
        {(follower.status().dbSize, QUOTA, 3)},
        'Status, the console and the metrics of all members agree on a full store',
    )
    TAP.equal(
        {
            text_of(lambda: member.put('/', '', token=cluster.app))
            for member in cluster
        },
        {NO_SPACE},
        'all members refuse the smallest put of a user during the alarm',
    )
    TAP.equal(
        (cluster.etcdctl('alarm', 'disarm').returncode, alarms(follower)),
        (0, everywhere),
        'disarming succeeds, and changes nothing while the store is full',
    )
    TAP.equal(
        {
            claviger.page(member, path)[0]
            for member in cluster
            for path in ('/livez', '/readyz', '/health')
        },
        {200},
        'a user who fills the store fails no probe',
    )

    follower.restart()
    TAP.like(
        lambda: reporters.status(follower),
        ', nearly full, ',
        'a member with a full store restarts',
    )
    TAP.equal(
        [
            cluster.etcdctl(*command, members=[follower]).returncode
            for command in (
                ['get', 'health'],
                ['endpoint', 'status'],
                ['snapshot', 'save', os.path.join(follower.dir, 'full.db')],
            )
        ],
        [0] * 3,
        "the manual's checks and a backup succeed on a full store",
    )
    cluster.app = follower.login('app', 'app')
    follower.call('KV/DeleteRange', token=cluster.app, **KEYS)
    TAP.equal(
        {text_of(lambda: member.put('root', 'v' * 5000)) for member in cluster},
        {None},
        'root can write after a user has filled the store and deleted everything',
    )
    TAP.equal(
        empty(cluster), [0] * 3, 'a job can compact, defragment and disarm'
    )
    TAP.ok(
        claviger.wait_until(lambda: not any(map(alarms, cluster))),
        'the alarm ends on all members when there is room',
    )
    TAP.equal(
        text_of(lambda: follower.put('/k', 'v', token=cluster.app)),
        None,
        'the user can write when there is room',
    )

    TAP.ok(
        1.03 < fill(follower, None, 5000, 1) < 1.05,
        'root can write 5 % more than the quota',
    )
    TAP.equal(
        (alarms(follower), claviger.page(follower, '/health')[0]),
        ([(follower.id, pb.NOSPACE)], 503),
        'beyond its reserve, root raises the stored alarm, which is then the only one',
    )
    TAP.equal(cluster.stop(), [0] * 3, 'the members stop cleanly')


def test_memory():
    cluster = start(1, '--memory-limit=128MiB', '--max-connections=0')
    member = cluster[0]
    for what, value_bytes, per_txn in ('large values', 1000, 50), (
        'small keys',
        0,
        128,
    ):
        ratio = fill(member, cluster.app, value_bytes, per_txn)
        status = member.status()
        TAP.ok(
            0.98 < ratio < 1.01
            and status.dbSizeQuota <= status.dbSize < 64 << 20
            and alarms(member),
            'a small member with the default quota reports a full store when it refuses '
            + what,
            (ratio, status),
        )
        TAP.equal(
            empty(cluster),
            [0] * 3,
            'root can write, and a job can make room, after a user has filled the memory with '
            + what,
        )
        TAP.ok(
            claviger.wait_until(lambda: not alarms(member)),
            'the alarm for the memory ends after the deletion of ' + what,
        )
    member.call('Auth/AuthDisable')
    cluster.token = None
    fill(member, None, 10000, 10)
    TAP.equal(
        (alarms(member), claviger.page(member, '/health')[0]),
        ([(member.id, pb.NOSPACE)], 200),
        'without authentication, a full memory shows NOSPACE without storing it',
    )
    TAP.equal(cluster.stop(), [0], 'the server stops cleanly')


def test_long_keys():
    """The allocator rounds these keys up by an eighth, and their tombstones
    too."""
    cluster = start(1, '--shared-memory-size=32MiB')
    put = lambda n: cluster[0].put(
        (b'/%d' % n).ljust(4025), '', token=cluster.app
    )
    assert any(text_of(lambda: put(n)) for n in range(10000))
    cluster[0].call('KV/DeleteRange', token=cluster.app, **KEYS)
    TAP.ok(
        cluster[0].status().dbSizeInUse < 1.03 * cluster[0].status().dbSizeQuota
        and not text_of(lambda: cluster[0].put('root', 'v')),
        'root can write after a user has filled the memory with long keys and deleted them',
    )
    cluster.stop()


def test_long_name():
    """Each put also stores its author's name, which here is most of its size."""
    cluster = start(1, '--quota-backend-bytes=%d' % QUOTA)
    member = cluster[0]
    token = member.add_user('n' * 1000, 'app')
    member.put('/big', bytes(QUOTA // 100 * 97), token=token)
    puts = [pb.RequestOp(request_put=dict(key=b'/%d' % n)) for n in range(128)]
    TAP.equal(
        [
            text_of(
                lambda: member.call('KV/Txn', token=token, success=puts[:n])
            )
            for n in (128, 40)
        ],
        [NO_SPACE, None],
        "a user's name counts toward the room that a transaction needs",
    )
    TAP.equal(
        text_of(lambda: member.put('root', 'v')),
        None,
        'root can write after a user with a long name has filled the store',
    )
    cluster.stop()


def send_at_once(senders, request, n):
    """Each (member, token) sends the transaction n times without waiting.
    Returns the futures."""
    stubs = [
        (
            claviger.Client(member).stub('KV/Txn'),
            [('token', token)],
        )
        for member, token in senders
    ]
    for stub, metadata in stubs:
        stub(pb.TxnRequest(), metadata=metadata)
    return [
        stub.future(request, metadata=metadata)
        for _ in range(n)
        for stub, metadata in stubs
    ]


def fill_to(cluster, ratio):
    """Fill the store with copies of COPY's value."""
    cluster[0].put('/big', bytes(COPY_BYTES), token=cluster.app)
    while (
        status := cluster[0].status()
    ).dbSizeInUse < ratio * status.dbSizeQuota:
        cluster[0].call('KV/Txn', token=cluster.app, success=COPY)
    cluster.wait_applied()


def test_bursts():
    """A short request that copies a long value needs no bandwidth, so many of
    them are under way at once."""
    for limit in ['--memory-limit=128MiB', '--max-connections=0'], [
        '--quota-backend-bytes=33554432'
    ]:
        cluster = start(3, *limit)
        tokens = [cluster.app] + [
            cluster[0].add_user('user%d' % n, 'app') for n in range(4)
        ]
        for ratio, nusers in (0.7, 1), (0.97, 1), (0.7, 5):
            fill_to(cluster, ratio)
            calls = send_at_once(
                [
                    (member, token)
                    for member in cluster
                    for token in tokens[:nusers]
                ],
                pb.TxnRequest(success=COPY),
                50 // nusers,
            )
            errors = {
                each.exception() and each.exception().details()
                for each in calls
            }
            cluster.wait_applied()
            status = cluster[0].status()
            what = (
                'a burst of %d user(s) on all members, from %d %% with %s'
                % (nusers, ratio * 100, limit[0])
            )
            TAP.ok(
                errors == {None, NO_SPACE}
                and 0.99 < status.dbSizeInUse / status.dbSizeQuota < 1.05,
                what + ', fills the store but not the reserve',
                (errors, status),
            )
            TAP.equal(
                {
                    text_of(lambda: member.put('root', 'v'))
                    for member in cluster
                },
                {None},
                'root can write after ' + what,
            )
            empty(cluster)
        cluster.stop()


def test_many_copies():
    """One short transaction for each member, and each would fit by itself."""
    cluster = start(3, '--quota-backend-bytes=67108864')
    copies = [
        pb.RequestOp(request_put=dict(key=b'/%d' % n, ignore_value=True))
        for n in range(100)
    ]
    for copy in copies:
        cluster[0].put(
            copy.request_put.key, bytes(COPY_BYTES), token=cluster.app
        )
    cluster.wait_applied()
    calls = send_at_once(
        [(member, cluster.app) for member in cluster],
        pb.TxnRequest(success=copies),
        1,
    )
    TAP.equal(
        [each.exception() and each.exception().details() for each in calls],
        [COPIES_TOO_MUCH] * 3,
        "a user's transaction may not copy more than its part of the room",
    )
    padding = [
        pb.RequestOp(request_put=dict(key=b'/padding', value=bytes(1400000)))
    ]
    TAP.equal(
        text_of(
            lambda: cluster[0].call(
                'KV/Txn',
                token=cluster.app,
                success=copies[:13],
                failure=padding,
            )
        ),
        COPIES_TOO_MUCH,
        'a large put in the other branch does not let it copy more',
    )
    TAP.equal(
        [
            text_of(
                lambda: cluster[0].call(
                    'KV/Txn', token=token, success=copies[:n]
                )
            )
            for token, n in ((cluster.app, 5), (None, 100))
        ],
        [None, None],
        'a user may copy a few values at once, and root as many as fit',
    )
    cluster.stop()


def test_idle_claims():
    """The branch with the put never runs, but the member cannot know that
    before it applies the transaction."""
    cluster = start(1, '--memory-limit=128MiB', '--max-connections=0')
    other, errors = cluster[0].add_user('other', 'app'), set()
    fill_to(cluster, 0.9)
    calls = send_at_once(
        [(cluster[0], cluster.app)] * 2, pb.TxnRequest(failure=COPY), 300
    )
    while not errors or not calls[-1].done():
        errors.add(
            text_of(lambda: cluster[0].put('/k', 'v' * 1000, token=other))
        )
    TAP.equal(
        errors
        | {each.exception() and each.exception().details() for each in calls},
        {None},
        'writes that are under way get nobody refused while the store has room',
    )
    cluster.stop()


def test_one_member():
    """The third member has a larger quota, so it accepts what the others
    refuse."""
    cluster = Cluster(3, ['--quota-backend-bytes=%d' % QUOTA])
    cluster[2].args = ['--quota-backend-bytes=%d' % (2 * QUOTA)]
    cluster.start().enable_auth()
    cluster[2].put('k', 'v' * QUOTA)
    TAP.ok(
        claviger.wait_until(
            lambda: alarms(cluster[2])
            == sorted((member.id, pb.NOSPACE) for member in cluster[:2])
        ),
        'a member that has room lists the alarms of those that do not',
    )
    cluster[1].stop()
    TAP.ok(
        claviger.wait_until(
            lambda: (cluster[1].id, pb.NOSPACE) not in alarms(cluster[2])
        ),
        'a stopped member has no alarm',
    )
    cluster.stop()


test_quota()
test_memory()
test_long_keys()
test_long_name()
test_bursts()
test_many_copies()
test_idle_claims()
test_one_member()
TAP.done()
