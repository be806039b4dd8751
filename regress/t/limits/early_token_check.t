#!/usr/bin/python3
# access checks
"""A token is checked when the headers of its request arrive, so that a slow
upload is charged to its user."""
import contextlib
import json
import signal

import hpack

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb, wait_until, write
from claviger.client.httpconn import KEY, HttpConn, close_all, enable_auth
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
    message,
    request_head,
)
from claviger.client.rpc import rpc_of

TAP = claviger.Tap()
GRACE = 1
LOGIN_SLOTS = 2
LARGE = bytes(1400000)


class Http1Upload:
    """Returns when the backend has read the headers of a request.  finish()
    sends the body."""

    name = 'JSON over HTTP/1.1'

    def __init__(self, server, token, rpc=b'put'):
        self.body = json.dumps(KEY).encode()
        self.conn = HttpConn(server)
        self.conn.sock.sendall(
            b'POST /v3/kv/%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: %s\r\nExpect: 100-continue\r\n'
            b'Connection: close\r\nContent-Length: %d\r\n\r\n'
            % (rpc, token.encode(), len(self.body))
        )
        assert self.conn.sock.recv(4096).startswith(b'HTTP/1.1 100 ')
        self.pid = claviger.backend_of(server, self.conn.sock)

    def finish(self):
        """Did the request succeed?"""
        try:
            self.conn.sock.sendall(self.body)
            self.response = self.conn.sock.makefile('rb').read()
        except OSError:
            return False
        return self.response.startswith(b'HTTP/1.1 200 ')


class GrpcUpload:
    name = 'gRPC'
    body = message(pb.PutRequest(key=b'a').SerializeToString())
    success = ('grpc-status', '0')

    def __init__(self, server, token):
        self.wire = Wire(server)
        self.pid = self.wire.pid
        self.wire.send(
            frame(HEADERS, END_HEADERS, 1, self.head(token.encode()))
            + frame(DATA, 0, 1, self.body[:6])
            + frame(PING, 0, 0, bytes(8))
        )
        assert self.wire.sees(
            lambda: any(f[:2] == (PING, ACK) for f in self.wire.frames)
        )

    def head(self, token):
        return request_head(b'/etcdserverpb.KV/Put', field(b'token', token))

    def finish(self):
        self.wire.send(frame(DATA, END_STREAM, 1, self.body[6:]))
        self.wire.sees(
            lambda: any(
                f[2] == 1 and f[1] & END_STREAM for f in self.wire.frames
            )
        )
        decoder = hpack.Decoder()
        return any(
            self.success in decoder.decode(f[3])
            for f in self.wire.frames
            if f[0] == HEADERS
        )


class Http2Upload(GrpcUpload):
    name = 'JSON over HTTP/2'
    body = json.dumps(KEY).encode()
    success = (':status', '200')

    def head(self, token):
        return b''.join(
            field(*pair)
            for pair in (
                (b':method', b'POST'),
                (b':scheme', b'http'),
                (b':path', b'/v3/kv/put'),
                (b':authority', b'localhost'),
                (b'authorization', token),
            )
        )


def limits(slots):
    return [
        '--max-connections=%d' % slots,
        '--reserved-connections=%d' % LOGIN_SLOTS,
        '--handshake-timeout=%ds' % (10 * GRACE),
    ]


def flood(server, n):
    """Each newcomer on a full server evicts the oldest connection that has no
    account."""
    claviger.let_expire(GRACE)
    return [HttpConn(server).get('/version') for _ in range(n)]


def test_one_server():
    server = claviger.Server(limits(6) + claviger.CHEAP_LOGINS).start()
    token = enable_auth(server)
    root = HttpConn(server).log_in('root')
    alice = HttpConn(server).log_in('alice')
    stale = alice.headers['Authorization']
    assert (
        root.post('auth/user/changepw', {'name': 'alice', 'password': 'other'})
        == 200
    )
    close_all(server, [root, alice])

    kinds = GrpcUpload, Http1Upload, Http2Upload
    valid, invalid = (
        [kind(server, text) for kind in kinds] for text in (token, stale)
    )
    newcomers = flood(server, 6 + LOGIN_SLOTS - len(valid))
    for good, bad in zip(valid, invalid):
        TAP.ok(
            claviger.are_gone(server, [bad.pid]),
            '%s: a stalled upload with an invalid token is evicted for newcomers'
            % bad.name,
        )
        TAP.ok(
            good.finish(),
            '%s: a stalled upload with a valid token survives a flood of newcomers'
            % good.name,
        )
    for conn in newcomers:
        conn.http.close()

    client = claviger.Client(server, token=stale)
    TAP.like(
        claviger.text_of(lambda: client.put(b'a', LARGE)),
        'invalid auth token',
        'gRPC: a large first request with a stale token is told that the token is invalid',
    )
    client.close()
    with contextlib.closing(claviger.Client(server)) as client:
        health = client.stub('grpc.health.v1.Health/Watch')(
            rpc_of('grpc.health.v1.Health/Watch').request()
        )
        next(health)
        stale_client = client.with_token(stale)
        TAP.like(
            claviger.text_of(lambda: stale_client.put(b'a', LARGE, timeout=10)),
            'invalid auth token',
            'gRPC: a health watch on the same connection does not hold that answer back',
        )
    conn, large = HttpConn(server), dict(KEY, value=claviger.b64(LARGE))
    conn.headers = {'Authorization': stale}
    TAP.equal(
        (conn.post('kv/put', large), b'invalid auth token' in conn.body),
        (401, True),
        'JSON: a large first request with a stale token is told that the token is invalid',
    )
    conn.headers = {'Authorization': token}
    TAP.equal(
        conn.post('kv/put', large),
        200,
        'a valid token is accepted on a connection that began with a stale one',
    )

    reader = Http1Upload(server, token, b'range')
    server.process.send_signal(signal.SIGTERM)
    assert wait_until(conn.is_readable)
    TAP.ok(
        reader.finish() and len(reader.response) > len(LARGE),
        'a running request is granted memory during a smart shutdown',
    )
    TAP.equal(
        server.process.wait(60 * claviger.SLOW),
        0,
        'the server shuts down cleanly',
    )
    server.process = None


def test_cluster():
    rules = write(
        'hba',
        'local all password\nhost root all password\nhost all all naughty\n',
    )
    cluster = Cluster(
        2,
        limits(4) + ['--hba-file=' + rules],
        console=True,
        points=[claviger.HOLD],
    ).start()
    leader = cluster.leader()
    (member,) = [one for one in cluster if one is not leader]
    leader.console().ask("CREATE ROLE r; GRANT READWRITE ON KEY 'a' TO r")
    cluster.enable_auth()
    member.get('k')
    of_module = GrpcUpload(member, 'naughty-token-of-bob')
    held = member.points.arm(*claviger.HOLD)
    unapplied = GrpcUpload(member, leader.login('root', ROOT_PASSWORD))
    invalid = GrpcUpload(member, 'unknown.1')
    member.points.disarm(held)
    member.get('k')
    newcomers = flood(member, 4 + LOGIN_SLOTS - 3)
    TAP.ok(
        claviger.are_gone(member, [invalid.pid]),
        'in a cluster, an upload with an unknown token is evicted for newcomers',
    )
    TAP.ok(
        unapplied.finish(),
        'an upload whose token the member had yet to apply survives a flood of newcomers',
    )
    TAP.ok(
        of_module.finish(),
        "an upload with a module's token survives a flood of newcomers",
    )
    for conn in newcomers:
        conn.http.close()
    cluster.kill9()


test_one_server()
test_cluster()
TAP.done()
