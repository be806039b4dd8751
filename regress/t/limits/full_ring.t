#!/usr/bin/python3
"""More than the raft worker takes at one time: a connection's requests wait for
room, in order and without an error; while they do, nothing more is read from
it, so that it costs a bounded amount of memory, and others are served."""
import os
import signal

import claviger
from claviger import error_of, pb, private_kb, wait_until

TAP = claviger.Tap()
# beside the ring, which is not its own: the line, what is being read, and what
# gRPC keeps
MEMORY_KB = 48 * 1024 * (4 if claviger.SANITIZER else 1)


def put_later(client, key, value, timeout=120):
    call = client.stub('KV/Put')
    return call.future(
        pb.PutRequest(key=key, value=value), timeout=timeout * claviger.SLOW
    )


def put_at_once(server, name, n, size):
    """Each is done, once, and holds what was put."""
    client = claviger.Client(server)
    before = client.range(b'k').header.revision
    calls = [
        put_later(client, b'%s/%05d' % (name, i), b'%d.' % i * (size // 6))
        for i in range(n)
    ]
    errors = [
        error for error in (error_of(call.result) for call in calls) if error
    ]
    TAP.equal(
        errors[:3],
        [],
        '%d concurrent puts of %d bytes on one connection all succeed'
        % (n, size),
    )
    if errors:
        return
    TAP.equal(
        sorted(call.result().header.revision for call in calls),
        list(range(before + 1, before + n + 1)),
        'each concurrent put gets its own revision',
    )
    bad = []
    for first in range(0, n, 50):
        for kv in client.range(
            b'%s/%05d' % (name, first),
            range_end=b'%s/%05d' % (name, first + 50),
        ).kvs:
            i = int(kv.key[-5:])
            if kv.value != b'%d.' % i * (size // 6) or kv.version != 1:
                bad.append(i)
    TAP.equal(bad, [], 'each concurrent put stores its value exactly once')


def is_settled(pid):
    """Has the backend read all that it will read?  (Asked again and again.)"""
    now = private_kb(pid)
    is_same = is_settled.last == (pid, now)
    is_settled.last, is_settled.times = (
        pid,
        now,
    ), (is_settled.times + 1 if is_same else 0)
    return is_settled.times > 20


is_settled.last, is_settled.times = None, 0


def worker_stands(server, n, size):
    """It is stopped, and goes on."""
    other = claviger.Client(server)
    other.range(b'k')
    before = claviger.backends(server)
    client = claviger.Client(server)
    client.range(b'k')
    (backend,) = claviger.backends(server) - before
    worker = claviger.raft_worker(server)
    os.kill(worker, signal.SIGSTOP)
    calls = [
        put_later(client, b'stands/%05d' % i, b'x' * size) for i in range(n)
    ]
    TAP.ok(
        wait_until(lambda: is_settled(backend), step=0.02)
        and private_kb(backend) < MEMORY_KB,
        'a backend stays small while %d MB of puts wait for a stopped raft worker'
        % (n * size // 1000000),
        private_kb(backend),
    )
    print('# memory %d kB' % private_kb(backend), flush=True)
    TAP.equal(
        (
            error_of(lambda: other.range(b'k', serializable=True)),
            [call for call in calls if call.done()],
        ),
        (None, []),
        'while the raft worker is stopped, serializable reads succeed and no put is refused',
    )
    os.kill(worker, signal.SIGCONT)
    TAP.equal(
        [error for error in (error_of(call.result) for call in calls) if error][
            :3
        ],
        [],
        'all waiting puts succeed when the raft worker resumes',
    )
    TAP.equal(
        other.range(b'stands/', range_end=b'stands0', count_only=True).count,
        n,
        'all waiting puts are stored after the raft worker resumes',
    )


def worker_stands_too_long(server, n, size):
    client = claviger.Client(server)
    client.range(b'k')
    worker = claviger.raft_worker(server)
    os.kill(worker, signal.SIGSTOP)
    calls = [
        put_later(client, b'long/%05d' % i, b'x' * size, 2) for i in range(n)
    ]
    errors = {error_of(call.result) for call in calls}
    # the client's own timer or the server's ends a call
    TAP.equal(
        [
            (code.name, text)
            for code, text in errors
            if code.name != 'DEADLINE_EXCEEDED'
            and text != 'etcdserver: request timed out'
        ],
        [],
        'puts that wait for a stopped raft worker fail at their deadline',
    )
    os.kill(worker, signal.SIGCONT)
    TAP.equal(
        error_of(lambda: put_later(client, b'after', b'x').result()),
        None,
        'a connection is still usable after its puts have timed out',
    )
    # what was read, or on its way, when it went on has been done as well, as in
    # etcd; nothing twice
    TAP.equal(
        [
            kv.key
            for kv in client.range(
                b'long/', range_end=b'long0', keys_only=True
            ).kvs
            if kv.version != 1
        ],
        [],
        'no put that timed out is applied twice',
    )


def main():
    # whoever waits has 5 s and two elections
    server = claviger.Server(
        args=['--max-concurrent-streams=4000', '--election-timeout=20000']
    ).start()
    put_at_once(server, b'big', 16, 700000)
    put_at_once(server, b'middle', 100, 100000)
    # more than may be in the ring at one time
    put_at_once(server, b'small', 3000, 120)
    worker_stands(server, 300, 100000)
    worker_stands_too_long(server, 300, 100000)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
