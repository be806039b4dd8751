#!/usr/bin/python3
# build: asan
"""Writes that fail, and large ones that change nothing, get the result that
apply would give, but no log entry."""
import collections
import random

import grpc

import claviger
from claviger import Cluster
from claviger.auth import access
from claviger.client import rawgrpc
from claviger.storage import logfiles

TAP = claviger.Tap()
RANDOM = random.Random(claviger.SEED)
CASES = 500
SKIP = ('precheck-skip', 'error:5')
LARGE = b'x' * 2000
NO_LEASE = 'etcdserver: requested lease not found'


def start(size, *args):
    cluster = Cluster(
        size,
        ['--max-leases-per-user=2', *args],
        console=True,
        points=[claviger.HOLD, SKIP],
    )
    cluster.start().enable_auth()
    cluster[0].console().ask(
        "CREATE ROLE app; GRANT ALL ON ALL KEYS TO app; ALTER PREFIX '/full/' LIMIT 1;"
        + ''.join(
            "CREATE USER %s PASSWORD 'pw' IN ROLE app, clav_compact;" % name
            for name in ('ann', 'bob', 'eve')
        )
    )
    return cluster


def entries_of(member, user):
    return len(logfiles.entries('-D', member.data, '--user', user))


def random_put(key):
    lease = RANDOM.choice(
        [{}, {'lease': RANDOM.randint(1, 3)}, {'ignore_lease': True}]
    )
    return dict(
        key=key,
        prev_kv=True,
        **lease,
        **RANDOM.choice(
            [{'value': b'v'}, {'value': LARGE}, {'ignore_value': True}]
        ),
    )


def random_delete(key):
    return dict(
        key=key + RANDOM.choice([b'', LARGE]),
        range_end=RANDOM.choice([b'', key + b'z']),
        prev_kv=True,
    )


def random_txn(keys, revision):
    """Each key is used once in a branch, so that the request is valid."""

    def operation(key, kinds):
        return RANDOM.choice(
            [
                lambda: {'request_put': random_put(key)},
                lambda: {'request_delete_range': random_delete(key)},
                lambda: {
                    'request_range': dict(
                        key=b'a',
                        range_end=b'z',
                        revision=RANDOM.choice(
                            [0, 0, revision + RANDOM.randint(-4, 1)]
                        ),
                    )
                },
                lambda: {'request_txn': random_txn([key], revision)},
            ][:kinds]
        )()

    compare = RANDOM.choice(
        [
            {'target': 'VERSION', 'version': 0},
            {'target': 'VALUE', 'value': LARGE},
        ]
    )
    return dict(
        compare=[
            dict(
                key=keys[0],
                result=RANDOM.choice(['EQUAL', 'NOT_EQUAL']),
                **compare,
            )
        ],
        success=[operation(key, 4 if n else 2) for n, key in enumerate(keys)],
        failure=[operation(key, 4) for key in keys if RANDOM.random() < 0.6],
    )


def random_request(revision):
    keys, lease = RANDOM.sample([b'a', b'b', b'c'], 2), RANDOM.randint(1, 3)
    return RANDOM.choice(
        [('KV/Txn', random_txn(keys, revision))] * 5
        + [
            ('KV/Put', random_put(keys[0])),
            ('KV/DeleteRange', random_delete(keys[0])),
            ('KV/Compact', dict(revision=revision + RANDOM.randint(-6, 2))),
            ('Lease/LeaseGrant', dict(ID=lease, TTL=9000)),
            ('Lease/LeaseRevoke', dict(ID=lease)),
        ]
    )


def test_against_apply(member):
    """Each request that should have no entry is sent again without the check,
    so each case has exactly one."""

    def result():
        try:
            return member.call(method, token=token, **fields)
        except grpc.RpcError as error:
            return error.details()

    token, revision, seen, differences = (
        member.login('ann', 'pw'),
        1,
        collections.Counter(),
        [],
    )
    before = entries_of(member, 'ann')
    for _ in range(CASES):
        method, fields = random_request(revision)
        first = result()
        if not isinstance(first, str) and (
            first.header.revision > revision
            or LARGE.decode() not in str(fields)
        ):
            revision = first.header.revision
            continue
        seen[
            method,
            (
                first
                if isinstance(first, str)
                else getattr(first, 'succeeded', None)
            ),
        ] += 1
        skip = member.points.arm(*SKIP)
        if (second := result()) != first:
            differences.append((method, fields, first, second))
        member.points.disarm(skip)
    TAP.is_empty(
        differences[:1],
        'seed %d: errors and responses without a log entry equal those of apply'
        % claviger.SEED,
    )
    TAP.equal(
        entries_of(member, 'ann') - before,
        CASES,
        'no failed write, and no large write without an effect, has a log entry',
    )
    TAP.ok(
        len(seen) == 14,
        'the random cases cover each outcome of each call',
        seen,
    )


def test_other_calls(member):
    token, connection = member.login('bob', 'pw'), rawgrpc.Connection(
        member.port
    )
    before = entries_of(member, 'bob')
    leader = dict(key=b'e/' + LARGE, rev=7)
    for path, fields, want in (
        (
            'etcdserverpb.KV/Put',
            dict(key=b'/full/k', value=LARGE),
            claviger.BYTE_LIMIT,
        ),
        ('v3lockpb.Lock/Lock', dict(name=b'/full/l'), claviger.BYTE_LIMIT),
        (
            'v3electionpb.Election/Campaign',
            dict(name=b'/full/e'),
            claviger.BYTE_LIMIT,
        ),
        ('v3lockpb.Lock/Lock', dict(name=b'l', lease=99), NO_LEASE),
        ('v3lockpb.Lock/Unlock', dict(key=LARGE), None),
        (
            'v3electionpb.Election/Proclaim',
            dict(leader=leader),
            'election: not leader',
        ),
        ('v3electionpb.Election/Resign', dict(leader=leader), None),
    ):
        TAP.equal(
            (
                rawgrpc.error_of_call(
                    rawgrpc.Call(connection, path, token, **fields)
                ),
                entries_of(member, 'bob'),
            ),
            (want, before),
            '%s needs no log entry for the result "%.45s"'
            % (path, want or 'OK'),
        )
    member.call('Lease/LeaseGrant', ID=20, TTL=9000)
    for value in b'first', LARGE:
        key = (
            rawgrpc.Call(
                connection,
                'v3electionpb.Election/Campaign',
                token,
                name=b'e',
                lease=20,
                value=value,
            )
            .next()
            .leader.key
        )
    TAP.ok(
        member.get(key) == LARGE,
        'a repeated campaign with a large value replaces the earlier value',
    )


def test_pipeline(member):
    token, connection = member.login('eve', 'pw'), rawgrpc.Connection(
        member.port
    )
    send = lambda method, **fields: rawgrpc.Call(
        connection, 'etcdserverpb.' + method, token, **fields
    )
    member.console().ask("ALTER PREFIX '/one/' LIMIT 3000")
    send('KV/Put', key=b'first').next()
    held = member.points.arm(*claviger.HOLD)
    calls = [
        send('Lease/LeaseGrant', ID=10, TTL=9000),
        send('KV/Put', key=b'k', lease=10),
        send('KV/Put', key=b'k', lease=11),
    ]
    burst = [send('KV/Put', key=b'/one/k', value=LARGE) for _ in range(3)]
    rawgrpc.catch_up(connection)
    member.points.disarm(held)
    TAP.equal(
        [rawgrpc.error_of_call(call) for call in calls],
        [None, None, NO_LEASE],
        'a put can use a lease whose grant is still in flight on its connection',
    )
    TAP.equal(
        [rawgrpc.error_of_call(call) for call in burst],
        [None] + [claviger.BYTE_LIMIT] * 2,
        'apply enforces a limit on puts that have all passed the check in the backend',
    )


def test_chains(member):
    """In each random chain, a write succeeds only after those before it.  The
    client awaits some results, and not others."""
    connection, errors = rawgrpc.Connection(member.port), set()
    for lease in range(100, 130):
        key, calls = b'chain%d' % lease, []
        steps = [('Lease/LeaseGrant', dict(ID=lease, TTL=9000))]
        for fields in dict(lease=lease), dict(ignore_lease=True):
            put = dict(key=key, value=RANDOM.choice([b'v', LARGE]), **fields)
            steps.append(
                RANDOM.choice(
                    [
                        ('KV/Put', put),
                        (
                            'KV/Txn',
                            dict(
                                compare=[dict(key=b'none')],
                                success=[{'request_put': put}],
                            ),
                        ),
                    ]
                )
            )
        for method, fields in steps:
            calls.append(
                rawgrpc.Call(
                    connection,
                    'etcdserverpb.' + method,
                    member.cluster.token,
                    **fields,
                )
            )
            if RANDOM.random() < 0.4:
                errors.add(rawgrpc.error_of_call(calls.pop(0)))
        errors.update(map(rawgrpc.error_of_call, calls))
    TAP.equal(
        errors,
        {None},
        'no write is refused while an earlier one that it depends on has no result',
    )


def test_slow_reader(member):
    token, connection = member.login('eve', 'pw'), rawgrpc.Connection(
        member.port
    )
    member.put('big', bytes(1000000))
    before = entries_of(member, 'eve')
    calls = [
        rawgrpc.Call(
            connection,
            'KV/Txn',
            token,
            is_stalled=True,
            success=[
                {'request_delete_range': {'key': LARGE}},
                {'request_range': {'key': b'big'}},
            ],
        )
        for _ in range(20)
    ]
    TAP.equal(
        rawgrpc.error_of_call(
            rawgrpc.Call(connection, 'KV/Put', token, key=b'k', lease=99)
        ),
        NO_LEASE,
        'a refusal does not wait for unread responses',
    )
    TAP.ok(
        not calls[-1].data,
        'the large response of a write without an effect waits until the client reads',
    )
    for call in calls:
        call.resume()
    TAP.equal(
        (
            {
                len(call.next().responses[1].response_range.kvs[0].value)
                for call in calls
            },
            entries_of(member, 'eve'),
        ),
        ({1000000}, before),
        'responses that have waited arrive complete, and without log entries',
    )
    huge = rawgrpc.Call(
        connection,
        'KV/Txn',
        token,
        success=[{'request_txn': {}}]
        + [{'request_range': {'key': b'big'}}] * 60,
        failure=[{'request_range': {'key': LARGE}}],
    )
    TAP.equal(
        (
            'no memory' in str(rawgrpc.error_of_call(huge)),
            entries_of(member, 'eve'),
        ),
        (True, before),
        'a write without an effect has no log entry even if its response does not fit into memory',
    )


def test_lagging(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    token = follower.login('ann', 'pw')
    call = lambda method, **fields: lambda: follower.call(
        method, token=token, **fields
    )
    leader.console().ask("ALTER PREFIX '/old/' LIMIT 1000")
    leader.put('/old/k', LARGE)
    leader.call('Lease/LeaseGrant', ID=2, TTL=9000)
    follower.put('k', '', token=token)
    before = entries_of(follower, 'ann')
    with access.lagging(follower) as ask:
        leader.call('Lease/LeaseGrant', ID=1, TTL=9000)
        leader.call('Lease/LeaseRevoke', ID=2)
        leader.console().ask("ALTER PREFIX '/full/' LIMIT '1MB'")
        leader.put(LARGE, 'v')
        leader.put('swap', LARGE)
        leader.call(
            'KV/Compact', revision=leader.put('/old/k', '').header.revision
        )
        outcomes = ask(
            {
                'new lease': call('KV/Put', key=b'k', lease=1),
                'revoked lease': call('Lease/LeaseGrant', ID=2, TTL=9000),
                'raised limit': call('KV/Put', key=b'/full/k'),
                'compacted': call('KV/Put', key=b'/old/k'),
                'delete': call('KV/DeleteRange', key=LARGE),
                'swap': call(
                    'KV/Txn',
                    compare=[dict(key=b'swap', target='VALUE', value=LARGE)],
                    success=[{'request_put': {'key': b'swap'}}],
                ),
                'lock': lambda: rawgrpc.Call(
                    rawgrpc.Connection(follower.port),
                    'v3lockpb.Lock/Lock',
                    token,
                    name=b'l',
                    lease=1,
                ).next(),
                'missing': call('KV/Put', key=b'k', lease=3),
            }
        )
    TAP.equal(
        outcomes.pop('missing'),
        'requested lease not found',
        'a follower refuses a put on a missing lease',
    )
    TAP.equal(
        (outcomes, leader.get(LARGE), leader.get('swap')),
        (dict.fromkeys(outcomes), None, b''),
        'a lagging member carries out every write that the leader would',
    )
    TAP.equal(
        entries_of(leader, 'ann') - before,
        len(outcomes),
        'a refusal at a follower has no log entry',
    )


single = start(1, '--memory-limit=128MiB')
for test in (
    test_against_apply,
    test_other_calls,
    test_pipeline,
    test_chains,
    test_slow_reader,
):
    test(single[0])
TAP.equal(single.stop(), [0], 'the server stops cleanly')
# a transaction also waits for its event if reads are audited
for args in [], ['--modules=audit_log sync=off file=%s/audit' % claviger.TMP]:
    three = start(3, *args)
    test_lagging(three)
    test_chains(three.followers()[0])
    TAP.equal(three.stop(), [0] * 3, 'the members stop cleanly')
TAP.done()
