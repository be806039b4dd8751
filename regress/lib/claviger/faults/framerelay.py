"""Relays that understand the frames between members, and lose or delay those of
one kind.

They need a cluster without TLS between its members.  A kind has its name from
the server's headers, such as PEER_FRAME_LEASE_BATCH, WIRE_REPLY, or for a raft
message MESSAGE_FORWARD.
"""

import collections
import contextlib
import os
import re
import socket
import struct
import time

import claviger
from claviger.faults.relay import Relays, shut_down

HEAD = struct.Struct('<IB')


def _names(header, prefix):
    """The constants of an enum, by their numbers."""
    with open(os.path.join(claviger.TOP, 'src', header)) as file:
        return {
            int(number): name
            for name, number in re.findall(
                r'\b(%s\w+) =\s+(\d+)' % prefix, file.read()
            )
        }


FRAMES = _names('include/raftworker/transport/peer.h', 'PEER_FRAME_')
MESSAGES = _names('include/raft/engine.h', 'MESSAGE_')
TRANSPORT_FRAMES = _names('backend/raftworker/transport/wire.h', 'WIRE_')
# all that a member can say on a stream
KINDS = {*FRAMES.values(), *MESSAGES.values()} - {'PEER_FRAME_RAFT'}


def _kind_of(number, body):
    return (
        MESSAGES[body[1]]
        if FRAMES.get(number) == 'PEER_FRAME_RAFT'
        else FRAMES.get(number) or TRANSPORT_FRAMES[number]
    )


class FrameRelays(Relays):
    def __init__(self):
        super().__init__()
        # (kind, sender, receiver): the frames that have reached a relay
        self.seen = collections.Counter()
        self._held = None  # (kind, receiver)
        self._loss = None

    @contextlib.contextmanager
    def losing(self, kind, seconds):
        """Lose the next frame of a kind, and those of that kind that follow on
        any link within this time.  The streams stay open, so no member is told.
        Yields a list of the times of the losses, from time.monotonic()."""
        times = []
        self._loss = kind, seconds, times
        try:
            yield times
        finally:
            self._loss = None

    @contextlib.contextmanager
    def holding(self, kind, receiver):
        """The frames of a kind reach this member only afterward."""
        self._held = kind, receiver
        try:
            yield
        finally:
            with self._changed:
                self._held = None
                self._changed.notify_all()

    def _is_lost(self, kind):
        lost_kind, seconds, times = self._loss or (None, 0, [])
        if kind != lost_kind or times and time.monotonic() > times[0] + seconds:
            return False
        times.append(time.monotonic())
        return True

    def _carry(self, source, sink, link):
        with (
            contextlib.suppress(OSError, struct.error),
            source.makefile('rb') as frames,
        ):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                head = frames.read(HEAD.size)
                length, number = HEAD.unpack(head)
                body = frames.read(length)
                if len(body) < length:
                    break
                kind = _kind_of(number, body)
                with self._changed:
                    self.seen[kind, *link] += 1
                    self._changed.wait_for(
                        lambda: link not in self._cuts
                        and self._held != (kind, link[1])
                    )
                    if self._is_lost(kind):
                        continue
                sink.sendall(head + body)
        shut_down(source, sink)
