#!/usr/bin/python3
"""Limits spare a long first request, many watch streams and many logins, and
are logged when they act."""
import time

import claviger
from claviger import pb, wait_until
from claviger.auth import access
from claviger.client import rawgrpc
from claviger.client.rawhttp2 import (
    END_HEADERS,
    HEADERS,
    PREFACE,
    RST,
    SETTINGS,
    Wire,
    frame,
    request_head,
    unary,
)

TAP = claviger.Tap()
WATCH = pb.WatchRequest(
    create_request=pb.WatchCreateRequest(key=b'a')
).SerializeToString()


def is_logged(server, setting):
    return wait_until(
        lambda: '(limit: %s, client: 127.0.0.1' % setting in server.log_since(0)
    )


def begin(server, data):
    """A connection whose first bytes already contain the data."""
    wire = Wire(server, preface=False)
    wire.send(PREFACE + frame(SETTINGS) + data)
    return wire


def test_first_request():
    hold = ('persist-before-checkpoint', 'hold')
    points = claviger.Points([hold])
    server = claviger.Server(
        ['--first-request-timeout=1s'], env=points.env()
    ).start()
    held = points.arm(*hold)
    # after a change, Defragment needs a checkpoint
    assert server.etcdctl('put', 'a', 'b')[0] == 0
    defrag = begin(
        server, unary(1, b'/etcdserverpb.Maintenance/Defragment', b'')
    )
    # unknown frames need no window
    upload = begin(server, frame(0xFF, 0, 0, bytes(16000)) * 60)
    for wire in defrag, upload:
        wire.sees(lambda: wire.frames)
    idle = begin(server, b'')
    TAP.ok(
        idle.sees(lambda: idle.goaway() is not None)
        and is_logged(server, 'first_request_timeout'),
        'first_request_timeout ends an idle connection, and is logged',
    )
    idle.ends(60)
    for wire in defrag, upload:
        wire.receive(0)
    TAP.equal(
        [defrag.goaway(), upload.goaway()],
        [None, None],
        'first_request_timeout spares connections that defragment or send many bytes',
    )
    points.disarm(held)
    TAP.ok(
        defrag.sees(lambda: any(f[0] == HEADERS for f in defrag.frames)),
        'a Defragment that outlasts first_request_timeout gets its response',
    )
    server.kill9()


def test_streams():
    server = claviger.Server().start()
    client = claviger.Client(server)
    put = lambda: client.put(b'a')
    put()
    backends = claviger.backends(server)
    # Client.stub() would start a thread for each stream
    watch = client.channel.unary_stream('/etcdserverpb.Watch/Watch')
    streams = [watch(WATCH, 300) for _ in range(5500)]
    # gRPC 1.51 overlooks a raised limit on streams until it begins another call
    read, reads = client.stub('KV/Range'), []
    assert wait_until(
        lambda: claviger.metric(
            server, 'etcd_debugging_mvcc_watch_stream_total'
        )
        == len(streams)
        or reads.append(read.future(pb.RangeRequest(key=b'a')))
    )
    next(streams[-1])
    put()
    TAP.ok(
        pb.WatchResponse.FromString(next(streams[-1])).events,
        'the last of 5500 watch streams sees a put of its connection',
    )
    for stream in streams:
        stream.cancel()
    put()
    TAP.equal(
        claviger.backends(server),
        backends,
        'a connection survives the cancellation of 5500 watch streams',
    )
    TAP.unlike(
        server.log_since(0),
        'limit: fixed',
        'cancelling 5500 watch streams is not logged as a flood',
    )
    client.close()
    server.kill9()


def test_paused_watcher():
    """Both clients stop reading their sockets, the watcher first."""
    server = claviger.Server(['--client-send-timeout=1s']).start()
    watch = rawgrpc.Call(
        rawgrpc.Connection(server.port),
        'Watch/Watch',
        create_request={'key': b'a'},
    )
    watch.next()
    client = claviger.Client(server)
    for _ in range(3):
        client.put(b'a', bytes(1 << 20))
    read = rawgrpc.Call(rawgrpc.Connection(server.port), 'KV/Range', key=b'a')
    TAP.ok(
        is_logged(server, 'client_send_timeout'),
        'client_send_timeout still applies to an unread response',
    )
    read.connection.close()
    TAP.equal(
        rawgrpc.error_of_call(watch),
        None,
        'a watch survives although its client was paused for longer than client_send_timeout',
    )
    client.close()
    server.kill9()


def test_logins():
    """etcd's Go client logs in for each stream that it opens."""
    server = claviger.Server(
        ['--auth-hash-queue=2'] + claviger.CHEAP_LOGINS
    ).start()
    access.set_up_auth(server)
    client = claviger.Client(server)
    login = client.stub('Auth/Authenticate')
    calls = [
        login.future(pb.AuthenticateRequest(name='root', password='root'))
        for _ in range(30)
    ]
    TAP.equal(
        {call.exception() for call in calls},
        {None},
        'the logins of one connection take one place in the queue',
    )
    root = client.with_token(claviger.token_of(server, 'root', 'root'))
    TAP.equal(
        [
            claviger.error_of(lambda: root.put(b'/big', bytes(size))) is None
            for size in (1572828, 1572864)
        ],
        [True, False],
        "a token leaves room for etcd's largest value",
    )
    client.close()
    server.kill9()


def test_fixed_limit():
    server = claviger.Server(['--max-concurrent-streams=8']).start()
    began = time.monotonic()
    for _ in range(5):
        wire = Wire(server)
        wire.is_served(1)
        wire.send(
            b''.join(
                unary(stream, b'/etcdserverpb.Watch/Watch', WATCH)
                for stream in range(3, 19, 2)
            )
        )
        wire.sees(lambda: any(f[2] == 17 for f in wire.frames))
    wire.send(frame(HEADERS, END_HEADERS, 19, request_head()))
    TAP.ok(
        wire.sees(lambda: any(f[0] == RST for f in wire.frames)),
        'a stream beyond an explicit max_concurrent_streams is reset',
    )
    TAP.ok(
        is_logged(server, 'max_concurrent_streams'),
        'the log names max_concurrent_streams as the limit',
    )
    TAP.ok(
        server.log_since(0).count('(limit: ')
        <= 1 + (time.monotonic() - began) / 9,
        'a limit is logged only once in ten seconds for all connections',
    )
    server.kill9()


def test_long_queue():
    """All slots are taken, and each client in the queue keeps its login slot
    for the whole grace period."""
    server = claviger.Server(
        ['--max-connections=1', '--first-request-timeout=0']
    ).start()
    user = Wire(server)
    assert user.is_served(1)
    idle = [begin(server, b'') for _ in range(16)]
    TAP.ok(
        all(wire.sees(lambda: wire.frames) for wire in idle)
        and is_logged(server, 'reserved_connections'),
        'queued clients take over the login slots of idle ones, and the log names reserved_connections',
    )
    TAP.ok(
        idle[0].sees(lambda: idle[0].goaway() is not None),
        'an idle client that loses its login slot receives a GOAWAY',
    )
    TAP.ok(
        user.is_served(3),
        'a queue of idle clients does not displace a client that has a slot',
    )
    server.kill9()


test_first_request()
test_long_queue()
test_streams()
test_paused_watcher()
test_logins()
test_fixed_limit()
TAP.done()
