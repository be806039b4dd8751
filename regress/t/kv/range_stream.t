#!/usr/bin/python3
"""KV.RangeStream: parts of one version, the counts in the last message, a
client that stops reading."""

import grpc

import claviger
from claviger import pb
from claviger.client import rawhttp2

TAP = claviger.Tap()


def stream(client, **fields):
    return client.stream('KV/RangeStream', **fields)


def check(client, name, **fields):
    """The parts together are what Range answers."""
    want = client.call('KV/Range', **fields)
    parts = [p.range_response for p in stream(client, **fields)]
    TAP.ok(
        len(parts) >= 1
        and [kv for p in parts for kv in p.kvs] == list(want.kvs),
        '%s: RangeStream returns the same keys as Range' % name,
    )
    TAP.equal(
        (parts[-1].count, parts[-1].more, parts[-1].header.revision),
        (want.count, want.more, want.header.revision),
        '%s: the last chunk has the count, more and revision of Range' % name,
    )
    TAP.ok(
        not any(p.count or p.more or p.HasField('header') for p in parts[:-1]),
        '%s: only the last chunk has a header, count or more' % name,
    )
    # kube-apiserver takes the revision of a page from the message with its last
    # key
    TAP.ok(
        all(p.kvs for p in parts) or len(parts) == 1,
        '%s: no chunk is empty unless it is the only one' % name,
    )
    return parts


def main():
    server = claviger.Server().start()
    client = claviger.Client(server)
    for base in range(0, 3000, 100):
        client.call(
            'KV/Txn',
            success=[
                pb.RequestOp(
                    request_put=pb.PutRequest(
                        key=b'k%05d' % i, value=b'v' * 1000
                    )
                )
                for i in range(base, base + 100)
            ],
        )
    middle = client.delete(b'k00100', range_end=b'k00200').header.revision
    all_keys = dict(key=b'k', range_end=b'l')
    parts = check(client, 'all keys', **all_keys)
    TAP.ok(
        len(parts[0].kvs) == 10 and len(parts[1].kvs) == 20 and len(parts) > 5,
        'RangeStream chunks start small and grow',
    )
    TAP.ok(
        max(p.ByteSize() for p in parts) < 3200000,
        'RangeStream chunks grow only to about the maximum request size',
    )
    check(client, 'older revision', revision=middle - 1, **all_keys)
    check(client, 'limit', limit=17, **all_keys)
    check(client, 'limit at the end of a chunk', limit=10, **all_keys)
    check(client, 'limit above the number of keys', limit=100000, **all_keys)
    check(client, 'limit equal to the number of keys', limit=2900, **all_keys)
    check(client, 'limit of one', limit=1, **all_keys)
    check(
        client,
        'limit and older revision',
        limit=500,
        revision=middle - 1,
        **all_keys,
    )
    for i in (7, 2000, 30, 500):
        client.put(b'k%05d' % i, b'a')
    for target in (
        pb.RangeRequest.MOD,
        pb.RangeRequest.VERSION,
        pb.RangeRequest.VALUE,
    ):
        check(client, 'sort target %d' % target, sort_target=target, **all_keys)
        check(
            client,
            'sort target %d, limit' % target,
            sort_target=target,
            limit=17,
            **all_keys,
        )
    check(
        client,
        'sort target, count only',
        sort_target=pb.RangeRequest.MOD,
        count_only=True,
        **all_keys,
    )
    check(
        client,
        'sort target, missing key',
        sort_target=pb.RangeRequest.MOD,
        key=b'nothing',
    )
    check(client, 'keys only', keys_only=True, serializable=True, **all_keys)
    check(client, 'from a key', key=b'k02990', range_end=b'\0')
    check(client, 'one key', key=b'k00001')
    check(client, 'missing key', key=b'nothing')
    check(client, 'empty range', key=b'l', range_end=b'k')
    TAP.equal(
        len(check(client, 'count only', count_only=True, **all_keys)),
        1,
        'RangeStream with count_only sends a single chunk',
    )
    for name, fields, want in (
        (
            'a descending sort order',
            dict(sort_order=pb.RangeRequest.DESCEND, key=b'k'),
            (
                grpc.StatusCode.UNIMPLEMENTED,
                'RangeStream does not support custom sort orders',
            ),
        ),
        (
            'a sort target with an explicit order',
            dict(
                sort_order=pb.RangeRequest.ASCEND,
                sort_target=pb.RangeRequest.MOD,
                key=b'k',
            ),
            (
                grpc.StatusCode.UNIMPLEMENTED,
                'RangeStream does not support custom sort orders',
            ),
        ),
        (
            'a revision filter',
            dict(min_mod_revision=3, key=b'k'),
            (
                grpc.StatusCode.UNIMPLEMENTED,
                'RangeStream does not support revision filters',
            ),
        ),
        (
            'an empty key',
            dict(),
            (
                grpc.StatusCode.INVALID_ARGUMENT,
                'etcdserver: key is not provided',
            ),
        ),
        (
            'a future revision',
            dict(key=b'k', revision=99999),
            (
                grpc.StatusCode.OUT_OF_RANGE,
                'etcdserver: mvcc: required revision is a future revision',
            ),
        ),
    ):
        TAP.equal(
            claviger.error_of(lambda: stream(client, **fields)),
            want,
            'RangeStream with %s is refused' % name,
        )
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')

    # a client that does not read its parts loses the stream, and the server
    # keeps its memory
    server = claviger.Server(args=['--client-send-timeout=1s']).start()
    client = claviger.Client(server)
    for i in range(40):
        client.put(b'k%05d' % i, b'v' * 1000000)
    wire = rawhttp2.Wire(server)
    message = pb.RangeRequest(**all_keys).SerializeToString()
    wire.send(
        rawhttp2.unary(1, b'/etcdserverpb.KV/RangeStream', message), read=False
    )

    def holds(least, most):
        wire.receive(0.05)
        return least < wire.memory() < most

    # a sanitizer keeps what was freed
    slack = 112000000 if claviger.SANITIZER else 0
    TAP.ok(
        claviger.wait_until(lambda: holds(5000000, 10**9), 20),
        'RangeStream builds a chunk for a client that grants no flow-control window',
    )
    TAP.ok(
        claviger.wait_until(lambda: holds(0, 16000000 + slack), 20),
        'a stalled RangeStream holds little memory',
        str(wire.memory()),
    )
    client.call('KV/Compact', revision=20, physical=True)
    TAP.ok(True, 'a stalled RangeStream does not block a physical compaction')
    wire.close()
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
