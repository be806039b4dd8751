#!/usr/bin/python3
"""Short responses have priority on a connection.  The test counts the bytes
and answers that arrive before a short one, so nothing depends on the clock."""
import os
import signal
import struct

import claviger
from claviger import pb, wait_until
from claviger.client import rawhttp2

TAP = claviger.Tap()
MB = 1 << 20
WIDE = 1 << 30
SHORT = 101  # the stream that has priority


def ranges(n):
    request = pb.RangeRequest(key=b'l', range_end=b'm').SerializeToString()
    return b''.join(
        rawhttp2.unary(2 * i + 1, b'/etcdserverpb.KV/Range', request)
        for i in range(n)
    )


def get(key):
    return rawhttp2.unary(
        SHORT,
        b'/etcdserverpb.KV/Range',
        pb.RangeRequest(key=key).SerializeToString(),
    )


def window(n):
    return rawhttp2.frame(rawhttp2.WINDOW, 0, 0, struct.pack('>I', n))


def connect(server):
    return rawhttp2.Wire(
        server, settings=rawhttp2.setting(4, WIDE), receive_buffer=65536
    )


def begun(wire):
    return [
        f[2]
        for f in wire.frames
        if f[0] == rawhttp2.HEADERS and not f[1] & rawhttp2.END_STREAM
    ]


def has_ended(wire, stream):
    return any(
        f[0] == rawhttp2.HEADERS
        and f[2] == stream
        and f[1] & rawhttp2.END_STREAM
        for f in wire.frames
    )


def bytes_before_end(wire, stream):
    """Of other streams."""
    assert wire.sees(lambda: has_ended(wire, stream))
    last = max(i for i, f in enumerate(wire.frames) if f[2] == stream)
    return sum(
        len(f[3])
        for f in wire.frames[:last]
        if f[0] == rawhttp2.DATA and f[2] != stream
    )


def main():
    server = claviger.Server().start()
    client = claviger.Client(server)
    for i in range(5):
        client.put(b'l%d' % i, b'v' * MB)
    client.put(b'middle', b'v' * 100000)

    wire = connect(server)
    wire.send(ranges(15))
    wire.sees(lambda: len(begun(wire)) == 13)
    wire.send(
        rawhttp2.unary(
            SHORT,
            b'/etcdserverpb.KV/Put',
            pb.PutRequest(key=b'k').SerializeToString(),
        )
    )
    TAP.ok(
        wire.sees(lambda: SHORT in begun(wire)) and len(begun(wire)) == 14,
        'a put overtakes large reads that wait for buffer space',
    )
    wire.send(window(1000))
    TAP.ok(
        wire.sees(lambda: has_ended(wire, SHORT)),
        'the response to a put gets the next flow-control window before large responses',
    )
    wire.close()

    wire = connect(server)
    wire.send(ranges(10) + get(b'k'))
    wire.sees(lambda: len(begun(wire)) == 11)
    TAP.ok(
        begun(wire).index(SHORT) <= 2 and len(begun(wire)) == 11,
        'a short response is built before large ones that were requested earlier',
        begun(wire),
    )
    wire.close()

    for key, name in (
        (b'k', 'a short response'),
        (b'middle', 'a response of 100 kB'),
    ):
        wire = connect(server)
        made = claviger.metric(server, 'etcd_mvcc_range_total')
        wire.send(window(WIDE) + ranges(2), read=False)
        wait_until(
            lambda: claviger.metric(server, 'etcd_mvcc_range_total') == made + 2
        )
        wire.send(get(key), read=False)
        before = bytes_before_end(wire, SHORT)
        TAP.ok(
            before < MB,
            name + ' overtakes large responses on a full socket',
            before,
        )
        wire.close()

    wire = connect(server)
    wire.send(ranges(2))
    wire.sees(lambda: len(begun(wire)) == 2)
    os.kill(wire.pid, signal.SIGTERM)
    wire.send(window(WIDE))
    TAP.ok(
        wire.sees(lambda: has_ended(wire, 1) and has_ended(wire, 3)),
        'large responses are completed even during a shutdown',
    )
    wire.close()
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
