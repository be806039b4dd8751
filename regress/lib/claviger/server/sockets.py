"""Ports and TCP connections on the loopback interface."""

import random
import socket
import struct

from claviger.harness.environment import SLOW
from claviger.harness.waiting import wait_until

_ports = []


def _first_ephemeral_port():
    with open('/proc/sys/net/ipv4/ip_local_port_range') as file:
        return int(file.read().split()[0])


def free_port():
    """A loopback port for a server, this process's own until it ends.

    It is none of those that the kernel gives to clients: one of these could be
    anybody's in the moment before the server binds it, or while it restarts.
    An abstract socket serves as the lock against other tests, whichever user
    runs them.
    """
    first, beyond = 10000, _first_ephemeral_port()
    for _ in range(1000):
        port = random.randrange(first, beyond)
        lock = socket.socket(socket.AF_UNIX)
        try:
            lock.bind('\0claviger-port-%d' % port)
            with socket.socket() as s:
                s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                s.bind(('127.0.0.1', port))
        except OSError:
            lock.close()
            continue
        _ports.append(lock)
        return port
    raise RuntimeError('no free port from %d to %d' % (first, beyond - 1))


def open_connection(server, receive_buffer=None):
    connection = socket.socket()
    if receive_buffer:
        connection.setsockopt(
            socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer
        )
    connection.settimeout(30 * SLOW)
    connection.connect(('127.0.0.1', server.port))
    return connection


def _tcp_sockets():
    """(local port, remote port, the kernel's message) of the IPv4 loopback.
    This uses sock_diag(7), because /proc/net/tcp is slow while other tests
    leave thousands of sockets in TIME_WAIT."""
    netlink_sock_diag, by_family, dump_request, done, time_wait = (
        4,
        20,
        0x301,
        3,
        6,
    )
    found = []
    with socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW, netlink_sock_diag
    ) as kernel:
        # nlmsghdr and inet_diag_req_v2
        kernel.send(
            struct.pack(
                '=IHH8xBB2xI48x',
                72,
                by_family,
                dump_request,
                socket.AF_INET,
                socket.IPPROTO_TCP,
                0xFFF & ~(1 << time_wait),
            )
        )
        data = b''
        while True:
            data = data or kernel.recv(1 << 16)
            length, kind = struct.unpack_from('=IH', data)
            if kind == done:
                return found
            if kind != by_family:
                raise RuntimeError(
                    'the kernel does not support sock_diag for TCP'
                )
            # nlmsghdr and inet_diag_msg
            local, remote, address = struct.unpack_from('!20xHHI', data)
            if address == socket.INADDR_LOOPBACK:
                found.append((local, remote, data[:length]))
            data = data[length:]


def connections():
    """(local port, remote port, inode) of the IPv4 loopback."""
    return [
        (local, remote, '%d' % struct.unpack_from('=84xI', message))
        for local, remote, message in _tcp_sockets()
    ]


def sends_keepalives(local=None, remote=None):
    """Wait for a socket with this local or remote port whose next TCP keepalive
    probe is due within 30 s."""

    def is_due(message):
        established, keepalive_timer = 1, 2
        state, timer, expires_ms = struct.unpack_from('=17xBB49xI', message)
        return (state, timer) == (
            established,
            keepalive_timer,
        ) and expires_ms <= 30000

    return wait_until(
        lambda: any(
            is_due(message)
            for own, other, message in _tcp_sockets()
            if own == local or other == remote
        )
    )
