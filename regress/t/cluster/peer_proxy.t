#!/usr/bin/python3
"""Members reach each other through a TCP proxy that accepts connections while
its member is down."""
import select
import socket
import threading

import claviger
from claviger import Cluster
from claviger.client import peerwire

TAP = claviger.Tap()
ESTABLISHED = 'established TCP streaming connection with remote peer'


class Proxy:
    """While the member is down, a connection is closed; with `holds` it stays
    open and silent for good."""

    def __init__(self, member):
        self.member, self.holds, self.held = member, False, []
        port = claviger.free_port()
        member.peer_url = 'http://127.0.0.1:%d' % port
        threading.Thread(
            target=self.accept,
            args=(socket.create_server(('127.0.0.1', port)),),
            daemon=True,
        ).start()

    def accept(self, listener):
        while True:
            threading.Thread(
                target=self.serve, args=(listener.accept()[0],), daemon=True
            ).start()

    def serve(self, inward):
        try:
            outward = peerwire.connect(self.member)
        except OSError:
            return self.held.append(inward) if self.holds else inward.close()
        with inward, outward:
            try:
                while True:
                    source = select.select([inward, outward], [], [])[0][0]
                    data = source.recv(1 << 16)
                    if not data:
                        return
                    (outward if source is inward else inward).sendall(data)
            except OSError:
                pass

    def hold_one(self):
        self.holds = True
        return self.member.cluster.wait(
            lambda: self.held, 'a connection to the proxy'
        )[0]


def is_open(sock):
    poll = select.poll()
    poll.register(sock, select.POLLRDHUP)
    return not poll.poll(0)


# With this timeout only the member's own connection can end the wait early.  No
# leader is needed.
cluster = Cluster(3, ['--election-timeout=5000'])
m1, m2, m3 = cluster
_, second, third = map(Proxy, cluster)
m1.launch()
m2.launch()
cluster.wait(
    lambda: ESTABLISHED in m1.log_text() and ESTABLISHED in m2.log_text(),
    'connections',
)
m2.kill9()
earlier = third.hold_one()
second.hold_one()
m2.launch()
cluster.wait(lambda: m1.log_text().count(ESTABLISHED) > 1, 'a new connection')
TAP.ok(
    is_open(earlier),
    'a restarted member is reached through a proxy without waiting for a silent attempt to time out',
    m1.log_text(),
)

m2.kill9()
m1.kill9()
third.held.clear()
m1.args.append('--election-timeout=500')
m1.launch()
silent = third.hold_one()
with peerwire.connect(m1) as idle:
    cluster.wait(
        lambda: not is_open(silent) and len(third.held) > 1, 'a second attempt'
    )
    TAP.ok(
        is_open(idle),
        'a connection attempt without any reply is retried before the handshake timeout',
        m1.log_text(),
    )
TAP.done()
