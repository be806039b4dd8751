#!/usr/bin/python3
"""The table `log` shows the latest lines of each process, however many the
postmaster had written before the fork."""
import os
import signal

import claviger
from claviger.client.rawgrpc import Call, Connection

TAP = claviger.Tap()
server = claviger.Server(
    claviger.CHEAP_LOGINS + ['--log-min-duration=0'], console=True
).start()


def lines_of(pid, pattern):
    return int(
        server.psql(
            "SELECT count(*) FROM log WHERE pid = %d AND message LIKE '%s'"
            % (pid, pattern),
            '-At',
            host=server.dir,
        )
    )


for nrequests, nlines in (1, 1), (2, 2), (25, 10):
    claviger.reload(server)
    connection = Connection(server.port)
    backend = claviger.backend_of(server, connection.socket)
    for _ in range(nrequests):
        Call(connection, 'KV/Range', key=b'k').next()
    connection.close()
    assert claviger.are_gone(server, [backend])
    TAP.equal(
        lines_of(backend, '%Range%'),
        nlines,
        "%d of a backend's %d lines remain after its end" % (nlines, nrequests),
    )

position = os.path.getsize(server.log)
os.kill(claviger.raft_worker(server), signal.SIGKILL)
claviger.wait_restart(server, position)
claviger.reload(server)
TAP.equal(
    lines_of(server.process.pid, 'settings reloaded%'),
    1,
    "the postmaster's lines are shown after a restart of the raft worker",
)
TAP.done()
