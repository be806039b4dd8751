#!/usr/bin/python3
"""Reads that have passed their read barrier together wait for their client.

A single member needs no barrier, so the test has two.  It counts the responses
that begin before a short one, so nothing depends on the clock."""
import json
import os
import signal
import struct

import claviger
from claviger import pb
from claviger.client import rawhttp2

TAP = claviger.Tap()
MB = 1 << 20
WIDE = 1 << 30
ALL = dict(key=b'l', range_end=b'm')


def grpc_range(head=None, **fields):
    return lambda stream: rawhttp2.unary(
        stream,
        b'/etcdserverpb.KV/Range',
        pb.RangeRequest(**fields).SerializeToString(),
        head,
    )


def grpc_txn(stream):
    gets = [dict(request_range=dict(key=b'l%d' % i)) for i in range(5)]
    return rawhttp2.unary(
        stream,
        b'/etcdserverpb.KV/Txn',
        pb.TxnRequest(success=gets).SerializeToString(),
    )


def json_range(stream):
    head = (
        rawhttp2.field(b':method', b'POST')
        + rawhttp2.field(b':scheme', b'http')
        + rawhttp2.field(b':path', b'/v3/kv/range')
        + rawhttp2.field(b':authority', b'127.0.0.1')
    )
    body = json.dumps(
        {name: claviger.b64(key) for name, key in ALL.items()}
    ).encode()
    return rawhttp2.frame(
        rawhttp2.HEADERS, rawhttp2.END_HEADERS, stream, head
    ) + rawhttp2.frame(rawhttp2.DATA, rawhttp2.END_STREAM, stream, body)


def begun(wire):
    """The numbers of the requests whose responses have begun."""
    return [
        f[2] // 2
        for f in wire.frames
        if f[0] == rawhttp2.HEADERS and not f[1] & rawhttp2.END_STREAM
    ]


def burst(server, requests):
    """Send all at once, and wait for the head of the last response.  The window
    of the connection stays small."""
    wire = rawhttp2.Wire(server, settings=rawhttp2.setting(4, WIDE))
    wire.send(
        b''.join(request(2 * i + 1) for i, request in enumerate(requests))
    )
    wire.sees(lambda: len(requests) - 1 in begun(wire))
    return wire


def read_all(wire, n):
    """Open the window, and wait for the ends of n calls."""
    wire.send(rawhttp2.frame(rawhttp2.WINDOW, 0, 0, struct.pack('>I', WIDE)))
    assert wire.sees(
        lambda: sum(
            f[0] == rawhttp2.HEADERS and f[1] & rawhttp2.END_STREAM
            for f in wire.frames
        )
        == n
    )


def withdrawn_while_waiting(server):
    """The client decides how long its reads wait, and an HBA rule rejects it
    meanwhile."""
    server.cluster.enable_auth()
    token = server.login('root', claviger.ROOT_PASSWORD)
    head = rawhttp2.request_head(extra=rawhttp2.field(b'token', token.encode()))
    wire = burst(
        server, [grpc_range(head, **ALL)] * 16 + [grpc_range(head, key=b'l0')]
    )
    served = begun(wire)
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write('host all all reject\n')
    server.process.send_signal(signal.SIGHUP)
    assert claviger.wait_until(
        lambda: claviger.error_of(lambda: server.range(b'k', token=token))
    )
    read_all(wire, 17)
    TAP.ok(
        len(served) < 17 and begun(wire) == served,
        'reads that were waiting get no data after the token is withdrawn',
        begun(wire),
    )
    wire.close()


def main():
    # on a busy machine, encoding the responses takes longer than the usual
    # timeout of a request
    members = claviger.Cluster(2).start_with_long_timeouts()
    server = members.leader()
    for i in range(5):
        server.put(b'l%d' % i, b'v' * MB)
    short = grpc_range(keys_only=True, **ALL)

    for name, request, n, fit in (
        ('ranges', grpc_range(**ALL), 16, 13),
        ('transactions', grpc_txn, 16, 13),
        ('reads of one large value', grpc_range(key=b'l0'), 135, 129),
        ('ranges as JSON', json_range, 23, 20),
    ):
        wire = burst(server, [request] * n + [short])
        TAP.ok(
            n in begun(wire) and len(begun(wire)) <= fit + 1,
            name
            + ' beyond the buffer limit wait, and a short range overtakes them',
            begun(wire),
        )
        wire.close()

    wire = burst(server, [grpc_range(**ALL)] * 16 + [grpc_range(key=b'l0')])
    TAP.equal(
        begun(wire),
        list(range(13)) + [16],
        'a read of one large value overtakes waiting ranges',
    )
    read_all(wire, 17)
    TAP.equal(
        sum(len(f[3]) for f in wire.frames if f[0] == rawhttp2.DATA) // MB,
        16 * 5 + 1,
        'all waiting reads are answered once the client reads',
    )
    wire.close()
    withdrawn_while_waiting(server)
    members.stop()
    TAP.done()


main()
