#!/usr/bin/python3
# build: asan
"""The audit says what each change of keys has done, even if its client never
learns that."""
import itertools
import json
import os
import random
import signal
import time

import claviger
from claviger import audit_events, pb, wait_until
from claviger.auth import access
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, catch_up
from claviger.client.rawhttp2 import RST, frame

TAP = claviger.Tap()
FILE = claviger.path('events')
HOLD = claviger.path('hold')
RANDOM = random.Random(1)
NUMBERS = itertools.count()
EFFECT = (
    'outcome',
    'succeeded',
    'revision',
    'omitted',
    'operations',
    'attempted',
)


def results():
    """The events of results since the last call.  With audit_required they
    precede the response to a later read."""
    client.range(b'k')
    sql.ask('SELECT 1')
    return [
        event
        for event in map(json.loads, trail.readlines())
        if 'outcome' in event
    ]


def effect():
    """What the one write since the last call has done."""
    first, *more = results()
    for event in more:
        assert event['continued']
        first['operations'] += event['operations']
    return {name: first[name] for name in EFFECT if name in first}


def put(key):
    return {'request_put': {'key': key, 'value': b'SECRET'}}


def delete(key, end=b''):
    return {'request_delete_range': {'key': key, 'range_end': end}}


def random_txn(depth):
    def operation():
        n = RANDOM.randrange(8)
        if depth < 3 and RANDOM.random() < 0.4:
            return {'request_txn': random_txn(depth + 1)}
        return RANDOM.choice(
            [
                put(b'p%d' % next(NUMBERS)),
                delete(b'd%d' % n),
                delete(b'd%d' % n, b'd%d' % (n + 2)),
                {'request_range': {'key': b'd', 'range_end': b'\0'}},
            ]
        )

    return {
        'compare': [{'key': b'absent', 'version': RANDOM.randrange(2)}],
        **{
            branch: [operation() for _ in range(RANDOM.randrange(4))]
            for branch in ('success', 'failure')
        },
    }


def executed(request, response, depth=0):
    """The oracle: the operations according to the client's response."""
    for asked, done in zip(
        request.success if response.succeeded else request.failure,
        response.responses,
    ):
        (field, asked), (_, done) = asked.ListFields() + done.ListFields()
        item = {
            'op': field.name.split('_')[1],
            **({'depth': depth} if depth else {}),
        }
        item.update(
            {
                name: getattr(asked, name).decode()
                for name in ('key', 'range_end')
                if getattr(asked, name, b'')
            }
        )
        item.update(
            {
                name: getattr(done, name)
                for name in ('deleted', 'succeeded')
                if hasattr(done, name)
            }
        )
        yield item
        if item['op'] == 'txn':
            yield from executed(asked, done, depth + 1)


def test_random_transactions():
    wrong = []
    for _ in range(100):
        before = client.call(
            'KV/Txn', success=[put(b'd%d' % n) for n in range(0, 9, 2)]
        ).header.revision
        results()
        txn = random_txn(0)
        txn['failure'].append(delete(b'absent'))
        response = client.call('KV/Txn', **txn)
        want = {'outcome': 'applied', 'succeeded': response.succeeded}
        if operations := list(executed(pb.TxnRequest(**txn), response)):
            want['operations'] = operations
        if response.header.revision > before:
            want['revision'] = response.header.revision
        if (got := effect()) != want:
            wrong.append('%r\n%r' % (got, want))
    TAP.is_empty(
        wrong,
        'the audit events of random transactions agree with their responses',
    )


def test_each_kind():
    def check(rpc, *operations):
        revision = client.range(b'k').header.revision
        TAP.equal(
            [
                (
                    each['user'],
                    each['rpc'],
                    each['revision'],
                    each['operations'],
                )
                for each in results()
            ],
            [('root', rpc, revision, list(operations))],
            'the audit event of %s reports its effect: %.50s'
            % (rpc, operations[0]),
        )

    client.call('Lease/LeaseGrant', ID=255, TTL=3600)
    client.put(b'\xff\xff\xff', b'SECRET', lease=255)
    check('KV/Put', {'op': 'put', 'key_base64': '////'})
    connection = Connection(server.port)
    Call(
        connection, 'v3lockpb.Lock/Lock', token, name=b'lock', lease=255
    ).next()
    Call(connection, 'KV/Range', token, key=b'k').next()
    TAP.equal(
        effect()['operations'][0],
        {'op': 'put', 'key': 'lock/ff'},
        'the audit event of Lock names the key that it created',
    )
    client.call('Lease/LeaseRevoke', ID=255)
    check(
        'Lease/LeaseRevoke',
        {
            'op': 'revoke',
            'lease': 'ff',
            'deleted': 2,
            'first_key': 'lock/ff',
            'last_key_base64': '////',
        },
    )
    sql.ask("PUT '%s' 'SECRET'" % ('k' * 600))
    check('KV/Put', {'op': 'put', 'key': 'k' * 512, 'key_is_cut': True})
    sql.ask("DELETE PREFIX 'k'")
    check(
        'KV/DeleteRange',
        {'op': 'delete', 'key': 'k', 'range_end': 'l', 'deleted': 1},
    )
    client.delete(b'k')
    TAP.equal(
        effect(),
        {
            'outcome': 'applied',
            'operations': [{'op': 'delete', 'key': 'k', 'deleted': 0}],
        },
        'the audit event of a delete that matches nothing has no revision',
    )
    claviger.error_of(lambda: client.put(b'k', lease=1))
    TAP.equal(
        effect(),
        {'outcome': 'failed', 'attempted': [{'op': 'put', 'key': 'k'}]},
        'a write that fails at apply is audited with the outcome "failed"',
    )


def test_padding():
    padding = [
        {
            'request_txn': {
                'success': [
                    op
                    for n in range(20)
                    for op in (put(b'pad%d.%d' % (i, n)), delete(b'absent'))
                ]
            }
        }
        for i in range(40)
    ]
    client.put(b'victim')
    results()
    client.call('KV/Txn', success=padding + [delete(b'victim')])
    got = effect()
    TAP.equal(
        (got['operations'][-1], len(got['operations']), got['omitted']),
        (
            {'op': 'delete', 'key': 'victim', 'deleted': 1},
            800 + 128 + 1,
            840 - 128,
        ),
        'a delete in a heavily padded transaction still appears in the audit',
    )


def test_dropped_response():
    client.put(b'victim')
    results()
    open(HOLD + '.drop', 'w').close()
    error = claviger.error_of(
        lambda: client.call('KV/Txn', success=[delete(b'victim')])
    )
    TAP.like(
        error[1],
        'no memory for its response',
        'a write returns an error when there is no memory for its response',
    )
    TAP.equal(
        effect()['operations'],
        [{'op': 'delete', 'key': 'victim', 'deleted': 1}],
        'the effect of a write is audited even if its response is dropped',
    )


def test_client_leaves():
    worker = claviger.raft_worker(server)
    is_stopped = lambda: any(
        p.pid == worker and p.is_stopped for p in claviger.processes(server)
    )
    for is_taken in True, False:
        connection = Connection(server.port)
        revision = (
            Call(connection, 'KV/Put', token, key=b'victim')
            .next()
            .header.revision
        )
        if is_taken:
            open(HOLD, 'w').close()
        else:
            os.kill(worker, signal.SIGSTOP)
            assert wait_until(is_stopped)
        write = Call(
            connection,
            'KV/Txn',
            token,
            success=[delete(b'victim')],
            failure=[put(b'other')],
        )
        assert wait_until(is_stopped)
        # the write is submitted before a later read is answered
        Call(
            connection,
            'KV/Range',
            token,
            key=b'absent',
            serializable=True,
        ).next()
        connection.send(frame(RST, 0, write.id, bytes(4)))
        catch_up(connection)
        trigger = '%s.end.%d' % (
            HOLD,
            claviger.backend_of(server, connection.socket),
        )
        open(trigger, 'w').close()
        connection.close()
        assert wait_until(lambda: not os.path.exists(trigger))
        os.kill(worker, signal.SIGCONT)
        if is_taken:
            want = {
                'revision': revision + 1,
                'operations': [{'op': 'delete', 'key': 'victim', 'deleted': 1}],
            }
        else:
            want = {
                'outcome': 'unknown',
                'attempted': [
                    {'op': 'delete', 'key': 'victim'},
                    {'op': 'put', 'key': 'other'},
                ],
            }
        TAP.ok(
            audit_events(FILE, user='root', **want),
            'a write is audited after its client cancels and disconnects: %s'
            % want,
        )


def evict_writer(key):
    """The postmaster evicts a backend with SIGINT.  Returns whether the backend
    has waited, and the most that this took."""
    worker = claviger.raft_worker(server)
    connection = Connection(server.port)
    catch_up(connection)
    backend = claviger.backend_of(server, connection.socket)
    open(HOLD, 'w').close()
    Call(connection, 'KV/Txn', None, success=[put(key.encode())])
    assert wait_until(lambda: claviger.is_stopped(worker))
    trigger = '%s.end.%d' % (HOLD, backend)
    open(trigger, 'w').close()
    began = time.monotonic()
    os.kill(backend, signal.SIGINT)
    has_waited = wait_until(lambda: not os.path.exists(trigger))
    os.kill(worker, signal.SIGCONT)
    wait_until(lambda: not os.path.exists('/proc/%d' % backend))
    return has_waited, time.monotonic() - began


def test_eviction():
    sql.ask('AUTH ENABLE PERMISSIVE')
    # an evicted backend waits only 2 s, which a slow machine may miss
    for key in ('evicted %d' % attempt for attempt in range(10)):
        has_waited, seconds = evict_writer(key)
        if not has_waited or seconds < 1.9:
            break
    TAP.ok(has_waited, 'an evicted backend waits for an anonymous write')
    if TAP.requires(
        seconds < 1.9,
        'the machine is too slow for the 2 s that an evicted backend waits',
    ):
        TAP.ok(
            audit_events(
                FILE, outcome='applied', operations=[{'op': 'put', 'key': key}]
            ),
            'an evicted backend audits the result of its anonymous write',
        )


server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--modules=audit_log sync=off file=' + FILE,
        '--audit-required',
        '--module-timeout=10m',
    ],
    env={
        'CLAVIGER_INJECT': 'apply-txn-done?{0}=stop,apply-txn-done?{0}.drop=error:12,'
        'backend-awaits-reply?{0}.end=sleep:1,precheck-skip=error:5'.format(
            HOLD
        )
    },
    console=True,
)
server.start()
access.set_up_auth(server)
token = claviger.token_of(server, 'root', 'root')
client = claviger.Client(server, token=token)
sql = console.Client(server, path=server.socket_path)
trail = open(FILE)
for test in (
    test_random_transactions,
    test_each_kind,
    test_padding,
    test_dropped_response,
    test_client_leaves,
    test_eviction,
):
    test()
TAP.unlike(open(FILE).read(), 'SECRET', 'no audit event contains a value')
TAP.equal(
    claviger.metric(server, 'claviger_audit_lost_total'),
    0,
    'no audit event is lost',
)
TAP.done()
