#!/usr/bin/python3
"""Clients cannot park memory in the server's sockets, whether these are open or
closed."""
import os
import signal
import socket

import claviger
from claviger import wait_until
from claviger.client import httpconn, socketflood

TAP = claviger.Tap()
# one packet may exceed a buffer
MOST_BYTES = (128 + 64) * 1024


def queued(sock):
    return socketflood.queues(sock.getpeername()[1]).get(
        sock.getsockname()[1], (0, 0)
    )


def is_blocked(sock):
    """Has the peer stopped accepting input?  The fifth byte of tcp_info is
    tcpi_backoff, which counts the attempts in vain."""
    return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)[4] > 0


def test_full_buffers(name, port, token=None):
    def is_full():
        socketflood.send_until_full(sock)
        return queued(sock)[0] > 30000 and is_blocked(sock)

    with socketflood.fill_buffers(port, token) as sock:
        TAP.ok(
            wait_until(is_full) and max(queued(sock)) <= MOST_BYTES,
            'the socket buffers of %s stay small' % name,
            queued(sock),
        )


def unread_response():
    """A connection whose last response is in the server's socket, and its
    backend."""
    sock, pid = claviger.connect(server, 1024, b'G')
    sock.sendall(
        b'ET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n'
    )
    assert wait_until(lambda: queued(sock)[0] > 8192)
    return sock, pid


def test_end(name, signo):
    sock, pid = unread_response()
    port = sock.getsockname()[1]
    os.kill(pid, signo)
    TAP.ok(
        wait_until(lambda: port not in socketflood.queues(server.port)),
        'unread output is discarded when its backend is ' + name,
    )


def test_slow_reader():
    head, _, body = (
        unread_response()[0].makefile('rb').read().partition(b'\r\n\r\n')
    )
    TAP.like(
        head.decode(),
        r'(?i)content-length: %d\b' % len(body),
        'a slow client gets all of its last response, and no reset',
    )


metrics_port = claviger.free_port()
server = claviger.Server(
    args=[
        *claviger.CHEAP_LOGINS,
        '--listen-metrics-urls=http://127.0.0.1:%d' % metrics_port,
    ]
).start()
httpconn.enable_auth(server)
test_full_buffers('an unauthenticated client', server.port)
test_full_buffers(
    'a user',
    server.port,
    httpconn.HttpConn(server).log_in('alice').headers['Authorization'],
)
test_full_buffers('a client of the metrics port', metrics_port)
test_slow_reader()
test_end('evicted', signal.SIGINT)
test_end('killed', signal.SIGKILL)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
