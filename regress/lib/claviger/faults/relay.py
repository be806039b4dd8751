"""Links between the members of a cluster that a test can cut, without being
root.

Each member advertises the port of a relay, which passes bytes on to its real
peer port.  The relay learns from /proc which member has dialled, so it needs to
understand neither the protocol nor TLS.  A link that is cut holds its bytes
back and delivers them when it is healed, as TCP does after lost packets.
Neither side is told.
"""

import socket
import threading

from claviger.server.processes import sockets_of
from claviger.server.sockets import connections, free_port


def _in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def shut_down(*sockets):
    for each in sockets:
        try:
            each.shutdown(socket.SHUT_RDWR)
        except OSError:  # the other side was first
            pass


class Relays:
    def __init__(self):
        self._members = []
        self._changed = threading.Condition()  # protects the two sets
        self._cuts = set()  # (sender, receiver)
        self._connections = set()  # (dialler, member, socket, socket)

    def attach(self, member):
        """Put a relay in front of the member's peer port, and let the member
        advertise the relay."""
        port = free_port()
        self._members.append(member)
        _in_background(
            self._accept, socket.create_server(('127.0.0.1', port)), member
        )
        member.peer_url = '%s:%d' % (member.peer_url.rsplit(':', 1)[0], port)

    def cut(self, sender, receiver):
        with self._changed:
            self._cuts.add((sender, receiver))

    def heal(self):
        with self._changed:
            self._cuts.clear()
            self._changed.notify_all()

    def reset(self, member):
        """Break the connections from and to a member.  Bytes that are held back
        are lost."""
        with self._changed:
            for dialler, dialled, *sockets in self._connections:
                if member in (dialler, dialled):
                    shut_down(*sockets)

    def connections_to(self, member):
        """The (dialler, socket) of each open connection to a member."""
        with self._changed:
            return {
                (dialler, inward)
                for dialler, dialled, inward, _ in self._connections
                if dialled is member
            }

    def _accept(self, listener, member):
        while True:
            inward, (_, port) = listener.accept()
            _in_background(self._serve, inward, port, member)

    def _dialler(self, from_port, to_port):
        """The member that has this connection, or None."""
        inodes = {
            inode
            for local, remote, inode in connections()
            if (local, remote) == (from_port, to_port)
        }
        for member in self._members:
            if any(inodes & sockets_of(pid) for pid in member.pids()):
                return member
        return None

    def _serve(self, inward, from_port, member):
        with inward, socket.socket() as outward:
            dialler = self._dialler(from_port, inward.getsockname()[1])
            # A connection of an unknown dialler could not be cut.
            if (
                dialler is None
                or outward.connect_ex(('127.0.0.1', member.peer_port)) != 0
            ):
                return
            connection = (dialler, member, inward, outward)
            with self._changed:
                self._connections.add(connection)
            back = threading.Thread(
                target=self._carry,
                args=(outward, inward, (member, dialler)),
                daemon=True,
            )
            back.start()
            self._carry(inward, outward, (dialler, member))
            back.join()
            with self._changed:
                self._connections.remove(connection)

    def _carry(self, source, sink, link):
        try:
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                data = source.recv(1 << 18)
                with self._changed:
                    self._changed.wait_for(lambda: link not in self._cuts)
                if not data:
                    sink.shutdown(socket.SHUT_WR)
                    return
                sink.sendall(data)
        except OSError:
            shut_down(source, sink)
