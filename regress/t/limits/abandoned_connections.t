#!/usr/bin/python3
"""A connection whose client has left gets no backend, and frees its place in
the queue.  A client that has only finished sending is served."""
import contextlib
import os
import signal
import socket
import struct

import claviger
from claviger import wait_until
from claviger.auth import certs
from claviger.client import console

TAP = claviger.Tap()
REQUEST = (
    b'GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n'
)
AUTHORITY = certs.Authority()
HELLO = certs.client_hello()
BALANCER, HEADER = '127.0.0.2', b'PROXY TCP4 192.0.2.7 192.0.2.8 4711 2379\r\n'
TLS, PLAIN, BOTH, METRICS, TLS_METRICS, TLS_CONSOLE = (
    claviger.free_port() for _ in range(6)
)


def start():
    """One handshake at a time, and no timer ends while the test runs."""
    certificate, key = AUTHORITY.issue('server')
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--max-handshakes=1',
            '--handshake-timeout=600000',
            '--read-snapshot-max-age=60s',
        ],
        console=True,
    )
    server.args += [
        '--listen-console=postgresql://127.0.0.1:%d,unix://%s,postgresqls://127.0.0.1:%d'
        % (server.console_port, server.socket_path, TLS_CONSOLE),
        '--cert-file=' + certificate,
        '--key-file=' + key,
        '--listen-client-urls='
        + ','.join(
            [server.url]
            + [
                '%s://127.0.0.1:%d' % pair
                for pair in (
                    ('https', TLS),
                    ('http', PLAIN),
                    ('http', BOTH),
                    ('https', BOTH),
                )
            ]
        ),
        '--listen-metrics-urls=http://127.0.0.1:%d,https://127.0.0.1:%d'
        % (METRICS, TLS_METRICS),
        '--load-balancers=' + BALANCER,
        '--proxy-protocol-ports=%d,%d' % (TLS, PLAIN),
    ]
    return server.start()


@contextlib.contextmanager
def before_accept():
    """The postmaster finds all that happens in this block at once."""
    SERVER.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, SERVER.process.pid, os.WSTOPPED)
    yield
    SERVER.process.send_signal(signal.SIGCONT)


def send(port, data):
    """A new connection that has sent the data.  It comes from the balancer if
    the data begins with a PROXY header."""
    source = BALANCER if data.startswith(HEADER) else '127.0.0.1'
    sock = socket.create_connection(
        ('127.0.0.1', port), 60 * claviger.SLOW, (source, 0)
    )
    sock.sendall(data)
    return sock


def reply(sock):
    """All that the server sends before it closes the connection."""
    data = b''
    with sock, contextlib.suppress(ConnectionResetError):
        while more := sock.recv(65536):
            data += more
    return data


def reply_after_half_close(port, data):
    with before_accept():
        sock = send(port, data)
        sock.shutdown(socket.SHUT_WR)
    return reply(sock)


def reset(sock):
    sock.setsockopt(
        socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0)
    )
    sock.close()


def queue_reaches(n):
    line = b'\nclaviger_queued_connections{listener="client"} %d\n' % n
    return wait_until(
        lambda: line
        in reply(send(METRICS, REQUEST.replace(b'/version', b'/metrics'))),
        10,
        0.1,
    )


def test_left_before_accept():
    for where, port, header in (
        ('a TLS port', TLS, b''),
        ('a TLS port with a PROXY header', TLS, HEADER),
        ('a metrics port with TLS', TLS_METRICS, b''),
    ):
        TAP.equal(
            reply_after_half_close(port, header + HELLO)[:8],
            b'',
            'on %s, no handshake begins for a client that cannot finish it'
            % where,
        )


def test_left_in_queue():
    for what, port, data, leave in (
        ('a closed TLS connection', TLS, HELLO, socket.socket.close),
        (
            'a closed TLS connection of a load balancer',
            TLS,
            HEADER + HELLO,
            socket.socket.close,
        ),
        ('a plain connection that is reset', PLAIN, REQUEST, reset),
    ):
        stalled, _ = claviger.connect(SERVER)
        staying, leaving = send(PLAIN, REQUEST), send(port, data)
        staying.shutdown(socket.SHUT_WR)
        assert queue_reaches(2)
        leave(leaving)
        TAP.ok(queue_reaches(1), what + ' leaves the queue before its turn')
        stalled.close()
        TAP.equal(
            reply(staying)[:12],
            b'HTTP/1.1 200',
            'a half-closed request that waited before %s is served' % what,
        )
        assert queue_reaches(0)


def test_half_close():
    for where, port, header in (
        ('a plain port', PLAIN, b''),
        ('a port for both TLS and plain text', BOTH, b''),
        ('a port with a PROXY header', PLAIN, HEADER),
        ('the metrics port', METRICS, b''),
    ):
        TAP.equal(
            reply_after_half_close(
                port, header + REQUEST.replace(b'/version', b'/livez')
            )[:12],
            b'HTTP/1.1 200',
            'on %s, a client that half-closes after its request is served'
            % where,
        )


def test_cancel_request():
    client = console.Client(SERVER, path=SERVER.socket_path)
    for where, connect in (
        ('the console port', lambda: console.connect(SERVER)),
        ('a console port that requires TLS', lambda: send(TLS_CONSOLE, b'')),
        (
            "the console's Unix socket",
            lambda: console.connect(SERVER, SERVER.socket_path),
        ),
    ):
        client.send(
            'WITH RECURSIVE t(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM t) SELECT count(*) FROM t'
        )
        # the description of the rows shows that the statement has begun
        client.socket.recv(1, socket.MSG_PEEK)
        with before_accept(), connect() as sock:
            sock.sendall(client.cancel_request)
        try:
            message = client.rows()
        except console.Refused as refused:
            message = str(refused)
        TAP.equal(
            message,
            '57014: canceling statement due to user request',
            'on %s, a CancelRequest takes effect although its connection is closed at once'
            % where,
        )


SERVER = start()
test_left_before_accept()
test_left_in_queue()
test_half_close()
test_cancel_request()
TAP.equal(SERVER.stop(), 0, 'the server shuts down cleanly')
TAP.done()
