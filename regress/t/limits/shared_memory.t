#!/usr/bin/python3
"""Shared memory runs out gently: holders of old versions end first, then writes
are refused, and reads and deletes go on.  Large answers take the memory of
their own backend.  The raft worker survives all of it."""
import os
import signal

import grpc

import claviger
from claviger import Cluster, error_of, metric, op_put, pb, wait_until
from claviger.client import console, rawhttp2

TAP = claviger.Tap()
MB = 1 << 20
NO_SPACE = (
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    'etcdserver: mvcc: database space exceeded',
)
TOO_OLD = (
    grpc.StatusCode.UNAVAILABLE,
    'claviger: the request was ended because its snapshot holds memory that the server needs',
)
DROPPED = (
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    'claviger: the request was carried out, but the server has no memory for its response',
)
RETIRED, RESPONSES, FULL = (
    'claviger_store_' + s for s in ('retired_bytes', 'response_bytes', 'full')
)
POINTS = claviger.Points(
    [
        ('apply-before-batch', 'hold'),
        ('store-large-piece', 'error:12'),
        ('store-pinned', 'stop'),
        ('apply-awaits-memory', 'hold'),
        ('ring-completion-taken', 'stop'),
    ]
)
# no time limit ends anything here
ARGS = [
    '--shared-memory-size=32MiB',
    '--read-snapshot-max-bytes=1MiB',
    '--read-snapshot-max-age=3600s',
    '--election-timeout=50000',
    '--client-send-timeout=600s',
]
WIDE = 34100
SMALL, LARGE = dict(key=b's', range_end=b't'), dict(key=b'l', range_end=b'm')


def op_range(**fields):
    return pb.RequestOp(request_range=pb.RangeRequest(**fields))


def txn_later(client, *ops):
    stub = client.stub('KV/Txn')
    return stub.future(pb.TxnRequest(success=ops))


def connect(server):
    """A client, and the process id of its backend."""
    before = claviger.backends(server)
    client = claviger.Client(server)
    client.range(b'k')
    (backend,) = claviger.backends(server) - before
    return client, backend


def without_window(server, path, request, n=1):
    """A connection that asks n times and lets the server send only headers."""
    wire = rawhttp2.Wire(server, settings=rawhttp2.setting(4, 0))
    wire.send(
        b''.join(
            rawhttp2.unary(
                2 * i + 1, b'/etcdserverpb.' + path, request.SerializeToString()
            )
            for i in range(n)
        )
    )
    assert wire.sees(lambda: any(f[0] == rawhttp2.HEADERS for f in wire.frames))
    return wire


def retire_1mb(client):
    """A reader keeps only what its version contains, so replace the 1100 leaves
    of the keys w..."""
    for first in range(0, WIDE, 31 * 100):
        client.call(
            'KV/Txn',
            success=[
                op_put(b'w%05d' % i) for i in range(first, first + 31 * 100, 31)
            ],
        )


def compact(client, physical=True):
    client.call(
        'KV/Compact',
        revision=client.range(b'k').header.revision,
        physical=physical,
    )


def fill_large(client):
    for i in range(16):
        client.put(b'l%02d' % i, os.urandom(MB // 4))


def test_holders(server, client):
    narrow = grpc.insecure_channel(
        server.endpoint,
        [('grpc.http2.bdp_probe', 0), ('grpc.http2.lookahead_bytes', 1024)],
    )
    snapshot = narrow.unary_stream('/etcdserverpb.Maintenance/Snapshot')(b'')
    next(snapshot)
    wire = without_window(server, b'KV/RangeStream', pb.RangeRequest(**LARGE))
    cursor = console.Client(server)
    cursor.ask(
        'BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys; FETCH 5 FROM c'
    )
    client.put(b'k', b'v')
    TAP.equal(
        len(cursor.ask('FETCH 5 FROM c')),
        5,
        'a cursor that holds little memory survives a write',
    )
    retire_1mb(client)
    TAP.ok(
        wait_until(lambda: metric(server, RETIRED) < MB / 2),
        'old versions beyond read_snapshot_max_bytes are freed',
    )
    TAP.equal(
        error_of(lambda: list(snapshot)),
        TOO_OLD,
        'a Snapshot stream fails with a clear error when its version is reclaimed',
    )
    TAP.equal(
        cursor.error('FETCH 5 FROM c'),
        '72000',
        'a console cursor fails with SQLSTATE 72000 when its version is reclaimed',
    )
    wire.send(
        rawhttp2.frame(rawhttp2.SETTINGS, 0, 0, rawhttp2.setting(4, 65535))
    )
    TAP.ok(
        wire.is_served(3),
        'the connection of a RangeStream survives when its version is reclaimed',
    )
    TAP.ok(
        'killing' not in server.log_since(0),
        'no process is killed to reclaim old versions',
    )
    for each in (narrow, wire, cursor):
        each.close()


def test_large_answers(server, client):
    want = list(client.range(**LARGE).kvs)
    nested = pb.RequestOp(
        request_txn=pb.TxnRequest(
            success=[op_range(**LARGE), op_put(b'l00', prev_kv=True)]
        )
    )
    other, backend = connect(server)
    POINTS.arm('ring-completion-taken', 'stop', backend)
    answer = txn_later(
        other,
        op_range(key=b'l03'),
        nested,
        op_range(**SMALL),
        pb.RequestOp(
            request_delete_range=pb.DeleteRangeRequest(
                key=b'l08', range_end=b'm', prev_kv=True
            )
        ),
    )
    wait_until(lambda: claviger.is_stopped(backend))
    TAP.ok(
        wait_until(lambda: 0 < metric(server, RESPONSES) < MB / 4),
        'a transaction response of 6 MB takes little shared memory',
    )
    fill_large(client)
    compact(client, physical=False)
    fill_large(client)
    os.kill(backend, signal.SIGCONT)
    one, inner, small, deleted = answer.result().responses
    ranged, changed = inner.response_txn.responses
    TAP.ok(
        [
            list(one.response_range.kvs),
            list(ranged.response_range.kvs),
            changed.response_put.prev_kv,
            len(small.response_range.kvs),
            list(deleted.response_delete_range.prev_kvs),
        ]
        == [want[3:4], want, want[0], 3000, want[8:]],
        'a pending response is correct after its values were replaced and compacted',
    )
    other.close()
    compact(client)

    huge = pb.TxnRequest(success=[op_put(b'hit')] + [op_range(**LARGE)] * 15)
    wire = without_window(server, b'KV/Txn', huge, 300)
    TAP.ok(
        wait_until(
            lambda: client.range(b'hit').kvs[0].version == 300
            and metric(server, RESPONSES) == 0,
            90,
            0.1,
        ),
        '300 transactions with unread responses of 60 MB are all applied',
    )
    TAP.ok(
        0 < wire.memory() < 200 * MB * claviger.SLOW,
        'a backend builds only the first of many large unread responses',
        wire.peak,
    )
    retire_1mb(client)
    TAP.ok(
        wire.sees(
            lambda: sum(
                f[0] == rawhttp2.HEADERS and f[1] & rawhttp2.END_STREAM
                for f in wire.frames
            )
            == 298
        ),
        'unbuilt responses are dropped when they hold too many old versions',
    )
    wire.close()

    wire = without_window(
        server,
        b'KV/Txn',
        pb.TxnRequest(success=[op_put(b'hit'), op_range(**LARGE)]),
        17,
    )
    wait_until(lambda: client.range(b'hit').kvs[0].version == 317)
    wire.sees(lambda: sum(f[0] == rawhttp2.HEADERS for f in wire.frames) == 16)
    wire.send(rawhttp2.frame(rawhttp2.RST, 0, 1, b'\0\0\0\x08'))
    TAP.ok(
        wire.sees(
            lambda: any(
                f[:3] == (rawhttp2.HEADERS, rawhttp2.END_HEADERS, 33)
                for f in wire.frames
            )
        ),
        'a waiting response is built when its connection has room again',
    )
    wire.close()


def test_stopped_backends(server, client):
    holder = without_window(server, b'KV/RangeStream', pb.RangeRequest(**LARGE))
    pinner, taker, harmless = (rawhttp2.Wire(server) for _ in range(3))
    for wire in (pinner, taker, harmless):
        wire.is_served(1)
    POINTS.arm('store-pinned', 'stop', pinner.pid)
    pinner.send(rawhttp2.unary(3, b'/etcdserverpb.KV/Range', b'\x0a\x01k'))
    wait_until(lambda: claviger.is_stopped(pinner.pid))

    # small keys are copied into the answer: 1 MB each
    hold = POINTS.arm('apply-before-batch', 'hold')
    request = pb.TxnRequest(
        success=[op_put(b'unread')] + [op_range(**SMALL)] * 20
    ).SerializeToString()
    taker.send(
        b''.join(
            rawhttp2.unary(3 + 2 * i, b'/etcdserverpb.KV/Txn', request)
            for i in range(12)
        )
    )
    taker.is_served(101)
    for wire in (holder, taker, harmless):
        os.kill(wire.pid, signal.SIGSTOP)
    os.unlink(hold)
    wait_until(
        lambda: sum(kv.version for kv in client.range(b'unread').kvs) == 12
        or not taker.alive()
    )
    retire_1mb(client)
    TAP.ok(
        metric(server, RESPONSES) < 6 * MB,
        'the unread responses of a stopped backend are dropped beyond their share of memory',
    )
    TAP.equal(
        error_of(
            txn_later(
                client, op_put(b'k'), op_range(**SMALL), op_range(**SMALL)
            ).result
        ),
        None,
        'other clients still get their responses beside a stopped backend',
    )
    TAP.ok(
        claviger.are_gone(server, {holder.pid, pinner.pid, taker.pid}),
        'stopped backends that hold a version, a pin or responses are killed',
    )
    TAP.ok(
        wait_until(
            lambda: metric(server, RETIRED) + metric(server, RESPONSES) < MB / 2
        ),
        'the shared memory of the killed backends is freed',
    )
    os.kill(harmless.pid, signal.SIGCONT)
    TAP.ok(
        harmless.is_served(3),
        'a stopped backend that holds no shared memory is not killed',
    )
    for wire in (holder, pinner, taker, harmless):
        wire.close()


def test_system_refuses(server, client):
    POINTS.arm('store-large-piece', 'error:12')
    TAP.equal(
        (
            error_of(
                txn_later(client, op_put(b'done'), op_range(**SMALL)).result
            ),
            client.range(b'done').count,
        ),
        (DROPPED, 1),
        'a transaction takes effect even if there is no memory for its response',
    )
    hold = POINTS.arm('apply-awaits-memory', 'hold')
    POINTS.arm('store-large-piece', 'error:12')
    waiting = txn_later(
        client, op_put(b'half'), op_put(b'waits', b'v' * 100000)
    )
    TAP.ok(
        wait_until(lambda: metric(server, FULL) == 1),
        'apply waits when there is no memory for a value',
    )
    TAP.equal(
        (client.range(b'half').count, error_of(lambda: client.put(b'k', b'v'))),
        (0, NO_SPACE),
        'while apply waits for memory, reads succeed and writes are refused',
    )
    os.unlink(hold)
    TAP.equal(
        (error_of(waiting.result), client.range(b'waits').count),
        (None, 1),
        'the waiting entry is applied once memory is available',
    )
    wait_until(lambda: metric(server, FULL) == 0)


def test_full(server, client):
    errors = [
        error_of(lambda: client.put(b'f%02d' % i, b'v' * MB)) for i in range(24)
    ]
    TAP.equal(
        (errors[0], errors[-1]), (None, NO_SPACE), 'a full store refuses puts'
    )
    TAP.equal(
        error_of(lambda: client.call('Lease/LeaseGrant', TTL=60)),
        NO_SPACE,
        'a full store refuses lease grants',
    )
    log = server.log_since(0)
    TAP.ok(
        'fills the memory (limit: memory_limit' in log
        and 'limit: quota' not in log,
        'the log names memory_limit, not the quota, as the cause of a full store',
        log,
    )
    wire = without_window(server, b'KV/RangeStream', pb.RangeRequest(**LARGE))
    TAP.equal(len(client.range(**LARGE).kvs), 16, 'a full store serves reads')
    TAP.equal(
        len(client.delete(b'f', range_end=b'g', prev_kv=True).prev_kvs),
        errors.count(None),
        'a full store accepts deletes',
    )
    TAP.equal(
        error_of(lambda: compact(client)),
        None,
        'a stalled RangeStream cannot block the compaction of a full store',
    )
    TAP.ok(
        wait_until(lambda: error_of(lambda: client.put(b'k', b'v')) is None),
        'writes are accepted again after the compaction, without disarming an alarm',
    )
    wire.close()


def test_small_member():
    cluster = Cluster(
        2, args=['--heartbeat-interval=50', '--election-timeout=500']
    )
    large, small = cluster[0], cluster[1]
    small.args.append('--shared-memory-size=6MiB')
    cluster.start()
    for i in range(8):
        wait_until(
            lambda: error_of(lambda: large.put('k%d' % i, b'v' * MB)) is None
        )
    for when in ('', ', also after a crash'):
        if when:
            small.kill9()
            small.start()
        cluster.wait_applied()
        TAP.equal(
            (
                small.call('Maintenance/HashKV').hash,
                error_of(lambda: small.put('k', 'v')),
            ),
            (large.call('Maintenance/HashKV').hash, NO_SPACE),
            'a member beyond its memory limit applies all entries but refuses new puts'
            + when,
        )
    cluster.kill9()


def oom_score(pid):
    with open('/proc/%d/oom_score_adj' % pid) as file:
        return int(file.read())


def main():
    server = claviger.Server(
        [*claviger.CHEAP_LOGINS, *ARGS], env=POINTS.env(), console=True
    ).start()
    client, backend = connect(server)
    worker = claviger.raft_worker(server)
    TAP.equal(
        {oom_score(backend), oom_score(worker)},
        {oom_score(os.getpid())},
        'backends and the raft worker keep the OOM score that the server was started with',
    )
    for first in range(0, 3000, 100):
        client.call(
            'KV/Txn',
            success=[op_put(b's%04d' % i) for i in range(first, first + 100)],
        )
    # before another key, so that the leaves are split in the middle
    client.put(b'x', b'')
    for first in range(0, WIDE, 100):
        client.call(
            'KV/Txn',
            success=[op_put(b'w%05d' % i) for i in range(first, first + 100)],
        )
    fill_large(client)
    for test in (
        test_holders,
        test_large_answers,
        test_stopped_backends,
        test_system_refuses,
        test_full,
    ):
        test(server, client)
    TAP.equal(
        claviger.raft_worker(server),
        worker,
        'the raft worker survives all memory shortages',
    )
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    test_small_member()
    TAP.done()


main()
