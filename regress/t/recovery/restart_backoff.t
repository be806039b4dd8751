#!/usr/bin/python3
"""The raft worker ends again and again soon after a start: the pauses before
the next one grow, and begin anew when one has served well.  A server that waits
can be stopped, and a client's connection waits.

"Soon" is twice worker_restart_pause, so that is long here: a starved machine
may take seconds from one death to the next.  (That pauses grow no further:
t_backoff.)
"""
import os
import re
import resource
import signal
import time

import claviger
from claviger import raft_worker, wait_until

TAP = claviger.Tap()


def kill_worker(server):
    """The pause that the postmaster says, when it is ready again."""
    position = os.path.getsize(server.log)
    died = time.time()
    os.kill(raft_worker(server), signal.SIGKILL)
    if not claviger.wait_restart(server, position):
        return None
    took = time.time() - died
    said = re.search(
        r'start over from disk(?: in (\d+) ms)?', server.log_since(position)
    )
    pause = int(said.group(1) or 0)
    return (
        pause
        if took >= pause / 1000
        else 'ready %.3f s after the end, not in %d ms' % (took, pause)
    )


def set_longest(server, text):
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
        file.write('worker_restart_pause = "%s"\n' % text)
    if server.process is not None:
        position = os.path.getsize(server.log)
        os.kill(server.process.pid, signal.SIGHUP)
        wait_until(lambda: 'settings reloaded' in server.log_since(position))


def end_soon():
    """Each write ends the worker, as with a full disk."""
    points = claviger.Points([('log-before-write', 'error:28')])
    server = claviger.Server(
        args=['--worker-restart-pause=30s'], env=points.env()
    ).start()
    pauses = []
    for _ in range(4):
        position = os.path.getsize(server.log)
        points.arm('log-before-write', 'error:28')
        client = claviger.Client(server)
        claviger.error_of(lambda: client.put(b'a', b'b'))
        client.close()
        if not claviger.wait_restart(server, position):
            break
        pauses += [
            int(ms or 0)
            for ms in re.findall(
                r'start over from disk(?: in (\d+) ms)?',
                server.log_since(position),
            )
        ]
    TAP.equal(
        pauses,
        [0, 100, 200, 400],
        'the restart delay doubles when each log write fails',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def no_memory_to_start_over():
    """The postmaster writes this message while it has no shared memory."""
    server = claviger.Server().start()
    resource.prlimit(server.process.pid, resource.RLIMIT_AS, (1 << 30, 1 << 30))
    os.kill(raft_worker(server), signal.SIGKILL)
    status, log = server.process.wait(60 * claviger.SLOW), server.log_since(0)
    TAP.ok(
        status == 1 and 'could not reserve' in log,
        'without room for new shared memory the server ends with an error',
        (status, log),
    )


def main():
    server = claviger.Server()
    os.mkdir(server.data, 0o700)
    set_longest(server, '30s')
    server.start()
    client = claviger.Client(server)
    revision = client.put(b'k', b'v').header.revision
    client.close()
    TAP.equal(
        [kill_worker(server) for _ in range(6)],
        [0, 100, 200, 400, 800, 1600],
        'the restart delay doubles each time the raft worker is killed',
    )

    # the next pause is the longest of this test, which leaves time for the stop
    position = os.path.getsize(server.log)
    os.kill(raft_worker(server), signal.SIGKILL)
    wait_until(lambda: 'start over from disk in' in server.log_since(position))
    TAP.equal(
        server.stop(), 0, 'the server shuts down cleanly during a restart delay'
    )
    TAP.ok(
        'not starting over' in server.log_since(position),
        'a shutdown during a restart delay logs that the server is not starting over',
        server.log_since(position),
    )
    server.start()
    client = claviger.Client(server)
    TAP.equal(
        client.range(b'k').kvs[0].mod_revision,
        revision,
        'acknowledged data survives a shutdown during a restart delay',
    )
    client.close()

    for _ in range(3):
        kill_worker(server)
    position = os.path.getsize(server.log)
    os.kill(raft_worker(server), signal.SIGKILL)
    wait_until(lambda: 'start over from disk in' in server.log_since(position))
    client = claviger.Client(server)
    TAP.equal(
        client.range(b'k').kvs[0].mod_revision,
        revision,
        'a request sent during a restart delay is answered after the restart',
    )
    client.close()

    # a raft worker has served well when it has run for twice
    # worker_restart_pause
    set_longest(server, '100ms')
    served_at = time.monotonic() + 2 * 0.1
    wait_until(lambda: time.monotonic() > served_at)
    TAP.equal(
        kill_worker(server),
        0,
        'the restart delay is reset once a raft worker has run long enough',
    )
    client = claviger.Client(server)
    TAP.equal(
        client.range(b'k').kvs[0].mod_revision,
        revision,
        'acknowledged data survives repeated restarts of the raft worker',
    )
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    end_soon()
    if TAP.requires(
        not claviger.SANITIZER, 'a sanitizer needs unlimited address space'
    ):
        no_memory_to_start_over()
    TAP.done()


main()
