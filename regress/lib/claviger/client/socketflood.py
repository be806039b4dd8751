"""Clients that try to fill the kernel's buffers of the server's sockets."""

import contextlib
import socket

import claviger


def request(line, body=b'', token=None):
    header = 'Authorization: %s\r\n' % token if token else ''
    return (
        '%s HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: %d\r\n\r\n'
        % (line, header, len(body))
    ).encode() + body


def connect(port):
    return socket.create_connection(
        ('127.0.0.1', port), 30 * claviger.SLOW, ('127.0.0.9', 0)
    )


def send_until_full(sock):
    sock.setblocking(False)
    with contextlib.suppress(OSError):
        for _ in range(64):
            sock.send(bytes(1 << 20))


def fill_buffers(port, token=None):
    """A connection with unread input and output.  Fast input invites the kernel
    to enlarge the receive buffer."""
    sock = connect(port)
    with contextlib.suppress(OSError):
        sock.sendall(
            request('POST /v3/maintenance/status', b'{}', token)
            + request('GET /version', bytes(250000)) * 16
            + request('GET /metrics') * 100
        )
    send_until_full(sock)
    return sock


def queues(port):
    """{client's port: (bytes of output, bytes of input)} for the sockets of a
    listener, even if no process has them."""
    with open('/proc/net/tcp') as file:
        rows = [line.split() for line in file]
    return {
        int(row[2][-4:], 16): tuple(int(n, 16) for n in row[4].split(':'))
        for row in rows
        if row[1].endswith(':%04X' % port)
    }
