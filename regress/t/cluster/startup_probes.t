#!/usr/bin/python3
"""A member that starts without a quorum passes /livez on its ports for metrics,
and serves nothing else."""
import os
import select
import signal
import socket
import ssl
import urllib.request

import claviger
from claviger import Cluster

TAP = claviger.Tap()
PLAIN, TLS = (
    '%s://127.0.0.1:%d' % (scheme, claviger.free_port())
    for scheme in ('http', 'https')
)
OTHER_PAGES = (
    '/readyz',
    '/readyz/serializable_read',
    '/readyz/linearizable_read',
    '/health',
    '/health?serializable=true',
    '/metrics',
)


def status(url):
    try:
        return urllib.request.urlopen(
            url,
            timeout=20 * claviger.SLOW,
            context=ssl._create_unverified_context(),
        ).status
    except urllib.error.HTTPError as error:
        return error.code


def check_waiting(when):
    """Returns a connection to the client port whose request has no answer yet."""
    cluster.wait(lambda: member.state() == 'waiting', 'a member that waits')
    client = socket.create_connection(('127.0.0.1', member.port), 60)
    client.sendall(b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n')
    TAP.equal(
        [status(url + '/livez') for url in (PLAIN, TLS)],
        [200, 200],
        when + ': /livez passes without a quorum',
    )
    TAP.equal(
        {status(PLAIN + path) for path in OTHER_PAGES},
        {503},
        when
        + ': the other health pages and /metrics return 503 without a quorum',
    )
    TAP.equal(
        select.select([client], [], [], 0)[0],
        [],
        when + ': the client port does not respond without a quorum',
    )
    return client


cluster = Cluster(
    2, ['--election-timeout=500', '--heartbeat-interval=50'], peer_tls=True
)
member, other = cluster
member.args += [
    '--listen-metrics-urls=%s,%s' % (PLAIN, TLS),
    '--cert-file=%s/server.crt' % cluster.certificates,
    '--key-file=%s/server.key' % cluster.certificates,
]
member.launch()
early = check_waiting('first start')
cluster.start()
TAP.equal(
    early.recv(12),
    b'HTTP/1.1 200',
    'a request sent before the quorum formed is answered afterwards',
)
TAP.ok(
    claviger.wait_until(
        lambda: {status(PLAIN + path) for path in OTHER_PAGES} == {200}
    ),
    'all health pages and /metrics return 200 once there is a quorum',
)

other.kill9()
os.kill(claviger.raft_worker(member), signal.SIGKILL)
check_waiting('new raft worker')
TAP.equal(
    cluster.stop(),
    [0],
    'a member that is waiting for a quorum shuts down cleanly',
)
TAP.done()
