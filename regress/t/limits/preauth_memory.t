#!/usr/bin/python3
"""A client without an identity gets little memory, but honest clients may begin
with large requests."""

import claviger
from claviger import pb
from claviger.client.httpconn import enable_auth
from claviger.client.rawhttp2 import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PING,
    Wire,
    field,
    frame,
    request_head,
    setting,
)

TAP = claviger.Tap()
MB = 1024 * 1024


def burst(server, token, n, size):
    """So many puts at one time are the first requests of a connection."""
    client = claviger.Client(server)
    put = client.stub('KV/Put')
    request = pb.PutRequest(key=b'a', value=bytes(size))
    calls = [
        put.future(
            request,
            timeout=120 * claviger.SLOW,
            metadata=[('token', token)] if token else [],
        )
        for _ in range(n)
    ]
    TAP.equal(
        {claviger.error_of(call.result) for call in calls},
        {None},
        '%d concurrent puts of %d bytes succeed as first requests, %s a token'
        % (n, size, 'with' if token else 'without'),
    )
    client.close()


def attack(server, name, pieces, settings=b''):
    """Of 2 MB, the idle process takes up to 0.4."""
    wire = Wire(server, settings=settings)
    wire.sees(lambda: wire.frames)
    wire.memory()
    before = wire.peak
    for piece in pieces:
        wire.send(piece)
    wire.send(frame(PING, 0, 0, bytes(8)))
    is_read = wire.sees(lambda: any(f[:2] == (PING, ACK) for f in wire.frames))
    wire.memory()
    TAP.ok(
        is_read,
        '%s: the backend reads all frames of an unauthenticated client' % name,
        wire.goaway(),
    )
    if TAP.requires(
        not claviger.SANITIZER, 'memory cannot be measured under a sanitizer'
    ):
        TAP.ok(
            wire.peak - before < 1.6 * MB,
            "%s: the backend's memory stays bounded (grows by %.1f MB)"
            % (name, (wire.peak - before) / MB),
        )
    wire.close()


def unfinished(n, length, nframes, path=b'/etcdserverpb.KV/Put'):
    for stream in range(1, 2 * n, 2):
        yield frame(HEADERS, END_HEADERS, stream, request_head(path))
        yield frame(DATA, 0, stream, b'\0' + length.to_bytes(4, 'big')) + frame(
            DATA, 0, stream, bytes(16000)
        ) * nframes


server = claviger.Server(claviger.CHEAP_LOGINS).start()
for has_auth in (False, True):
    token = enable_auth(server) if has_auth else None
    burst(server, token, 4, 1500000)
    burst(server, token, 120, 50000)
attack(server, 'unfinished small messages', unfinished(200, 65000, 4))
attack(server, 'unfinished large messages', unfinished(200, 2000000, 4))
attack(
    server,
    'unfinished messages of streams',
    unfinished(200, 2000000, 4, b'/etcdserverpb.Watch/Watch'),
)
page = (
    field(b':method', b'GET')
    + field(b':scheme', b'http')
    + field(b':path', b'/metrics')
    + field(b':authority', b'localhost')
)
attack(
    server,
    'unread pages',
    [
        frame(HEADERS, END_HEADERS | END_STREAM, i, page)
        for i in range(1, 800, 2)
    ],
    setting(4, 0),
)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
