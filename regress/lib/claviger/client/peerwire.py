"""The framing and the hello of the protocol between members
(src/backend/raftworker/transport/wire.c)."""

import socket
import ssl
import struct

import claviger

FORMAT = 9
HELLO_RESULTS = [
    'accepted',
    'other format',
    'other cluster',
    'wrong member',
    'removed',
    'alone',
    'wrong address',
    'busy',
    'wrong certificate',
]


def connect(member, source='127.0.0.1'):
    return socket.create_connection(
        ('127.0.0.1', member.peer_port), 60 * claviger.SLOW, (source, 0)
    )


def frame(kind, body):
    """A message of this type, as it is sent."""
    return struct.pack('<IB', len(body), kind) + body


def receive(sock):
    """The body of the next message."""
    return sock.recv(
        struct.unpack('<IB', sock.recv(5, socket.MSG_WAITALL))[0],
        socket.MSG_WAITALL,
    )


def greet(sock, formats=(FORMAT, FORMAT), more=b'', cluster=0, sender=0, to=0):
    """Begin a call, or with `to` a stream; without ids as a member that joins
    does.  Returns the result, or None if the connection ends."""
    body = (
        b'CLVP'
        + struct.pack('<HHBQQQB', *formats, to == 0, cluster, sender, to, 0)
        + more
    )
    try:
        sock.sendall(frame(128, body))
        answer = sock.recv(100)
    except (ssl.SSLError, ConnectionError):
        return None
    return HELLO_RESULTS[answer[9]] if answer[5:9] == b'CLVP' else None
