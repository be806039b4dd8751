#!/usr/bin/python3
# check-long: no asan
"""The raft worker makes no progress: clients get errors, /livez says so, and
the postmaster replaces a worker that is stopped, but not one that waits for its
disk.  (How long each takes, and what a pause of the whole machine does:
t_watchdog.)"""
import os
import select
import signal
import tempfile
import threading

import claviger
from claviger import raft_worker, wait_until

TAP = claviger.Tap()
PROGRESS = 'the raft worker makes no progress'


def livez(server):
    """Status and text."""
    return claviger.page(server, '/livez')


def has_logged(server, text):
    return wait_until(lambda: text in server.log_since(0), 120, 0.05)


def start(**options):
    server = claviger.Server(**options).start()
    client = claviger.Client(server)
    client.put(b'k', b'v')
    return server, client


def stopped(results):
    """Stopped for a moment, then for too long."""
    server, client = start(args=['--worker-stall-timeout=1s'])
    worker = raft_worker(server)
    os.kill(worker, signal.SIGSTOP)
    results['a suspended raft worker is reported in the log'] = has_logged(
        server, 'its process is stopped'
    )
    results['a suspended raft worker is replaced'] = (
        claviger.wait_restart(server, 0, 120) and raft_worker(server) != worker
    )
    client.close()
    client = claviger.Client(server)
    results['the data survives the replacement of a suspended raft worker'] = (
        client.range(b'k').kvs[0].value == b'v'
    )
    results['/livez passes after a suspended raft worker is replaced'] = livez(
        server
    ) == (200, 'ok\n')
    client.close()
    name = 'the server shuts down cleanly after its raft worker was replaced'
    results[name] = server.stop() == 0


def hanging(results):
    """The disk hangs, and answers again."""
    hangs = claviger.path('disk-hangs')
    server, client = start(
        args=['--worker-stall-timeout=1s'],
        env={
            'LD_PRELOAD': os.path.join(
                claviger.BUILDDIR, 'fault', 'diskhang.so'
            ),
            'DISKHANG_WHILE': hangs,
        },
    )
    worker = raft_worker(server)
    with open(hangs, 'w'):
        pass
    error = claviger.error_of(lambda: client.put(b'k', b'new'))
    results['a write times out while the disk hangs'] = (
        error is not None and error[1] == 'etcdserver: request timed out'
    )
    results['a hanging disk is reported in the log'] = has_logged(
        server, 'the disk is not responding'
    )
    status, text = livez(server)
    results['/livez fails while the disk hangs'] = (
        status == 503 and PROGRESS in text
    )
    results['serializable reads succeed while the disk hangs'] = (
        client.range(b'k', serializable=True).kvs[0].value == b'v'
    )
    os.unlink(hangs)
    results['the log reports when the disk responds again'] = has_logged(
        server, 'makes progress again'
    )
    results['/livez passes when the disk responds again'] = livez(server) == (
        200,
        'ok\n',
    )
    results['a raft worker that waits for its disk is not replaced'] = (
        raft_worker(server) == worker
    )
    name = 'a write that timed out is applied when the disk responds again'
    results[name] = client.range(b'k').kvs[0].value == b'new'
    client.close()
    results['the server shuts down cleanly after its disk has hung'] = (
        server.stop() == 0
    )


def hanging_spool(results):
    """The consensus thread of a sole member hangs in a write for the archive."""
    hangs = claviger.path('spool-hangs')
    server, client = start(
        args=['--archive-directory=' + tempfile.mkdtemp(dir=claviger.TMP)],
        env={'CLAVIGER_INJECT': 'spool-before-write?%s=hold' % hangs},
    )
    worker = os.pidfd_open(raft_worker(server))
    with open(hangs, 'w'):
        pass
    claviger.error_of(lambda: client.put(b'k', b'new'))
    name = 'a hanging write to the archive spool is reported in the log'
    results[name] = has_logged(server, 'the disk is not responding')
    client.close()
    server.process.kill()
    name = (
        'a raft worker that hangs in the spool exits when the postmaster dies'
    )
    results[name] = bool(select.select([worker], [], [], 120)[0])
    server.kill9()


def stopped_at_the_end(results):
    """A stop of the server wakes a worker that is stopped."""
    server, client = start()
    client.close()
    worker = raft_worker(server)
    os.kill(worker, signal.SIGSTOP)
    # the postmaster sees a process as stopped when all its threads are
    wait_until(
        lambda: all(
            claviger.is_stopped(int(thread))
            for thread in os.listdir('/proc/%d/task' % worker)
        )
    )
    name = 'the server shuts down cleanly while its raft worker is suspended'
    results[name] = server.stop() == 0


def main():
    results = {}
    scenes = [
        threading.Thread(target=scene, args=(results,))
        for scene in (stopped, hanging, hanging_spool, stopped_at_the_end)
    ]
    for scene in scenes:
        scene.start()
    for scene in scenes:
        scene.join()
    for name, result in sorted(results.items()):
        TAP.ok(result, name)
    TAP.equal(
        len(results), 17, 'all 17 checks of the concurrent scenarios have run'
    )
    TAP.done()


main()
