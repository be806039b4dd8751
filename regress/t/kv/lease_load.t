#!/usr/bin/python3
# check-long: only
# check-long: alone
"""Many leases that end at one time, and floods of keepalives: others go on, and
memory does not grow.

SCALE multiplies the 10000 leases that expire at the same time."""
import contextlib
import os
import signal
import subprocess
import threading
import time

import grpc

import claviger
from claviger import pb, wait_until
from claviger.harness import privileges

TAP = claviger.Tap()
LEASES = claviger.scaled(10000)
RATE = 1000


def count(client):
    return len(client.call('Lease/LeaseLeases').leases)


def keys(client):
    return client.range(b'm/', range_end=b'm0', count_only=True).count


def in_flight(client, method, requests, window=200):
    """All of these, many at one time."""
    stub = client.stub(method)
    waiting = []
    for request in requests:
        waiting.append(stub.future(request, timeout=30 * claviger.SLOW))
        if len(waiting) >= window:
            waiting.pop(0).result()
    for future in waiting:
        future.result()


def memory_kb(server):
    """Memory of their own, of the raft worker and the backends."""
    total = 0
    for pid in claviger.children(server):
        try:
            with open('/proc/%d/smaps_rollup' % pid) as file:
                total += sum(
                    int(line.split()[1])
                    for line in file
                    if line.startswith(('Private_Dirty:', 'Private_Clean:'))
                )
        except OSError:
            pass
    return total


@contextlib.contextmanager
def puts_at(server):
    """A Writer none of whose puts may fail."""
    with claviger.Writer(
        server,
        key=b'putter',
        value=b'v',
        client=claviger.Client,
        stop_on_error=True,
    ) as writer:
        yield writer
    assert not writer.errors, writer.errors


def test_many(server, c):
    # long enough for all of them to be kept alive before the first one ends
    ttl = int((15 + LEASES // 4000) * claviger.SLOW)
    start = time.time()
    in_flight(
        c,
        'Lease/LeaseGrant',
        (pb.LeaseGrantRequest(ID=n + 1, TTL=ttl) for n in range(LEASES)),
    )
    granted = time.time()
    in_flight(
        c,
        'KV/Put',
        (
            pb.PutRequest(key=b'm/%d' % n, value=b'v', lease=n + 1)
            for n in range(0, LEASES, 10)
        ),
    )
    TAP.ok(
        granted - start < ttl,
        '%d leases are granted within their TTL (%.1f s)'
        % (LEASES, granted - start),
    )
    stub = c.stub('Lease/LeaseKeepAlive')
    # all of them end at about one moment
    kept = [
        a.TTL
        for a in stub(
            iter([pb.LeaseKeepAliveRequest(ID=n + 1) for n in range(LEASES)]),
            timeout=60 * claviger.SLOW,
        )
    ]
    now = time.time()
    alive = sum(1 for t in kept if t == ttl)
    TAP.equal(
        len(kept),
        LEASES,
        'one stream answers a keepalive for every lease (%d in %.1f s)'
        % (LEASES, now - granted),
    )
    TAP.ok(
        alive > LEASES * 0.9,
        'over 90 percent of the leases are renewed before they expire (%d)'
        % alive,
    )
    left = [0, 0]

    def begins():
        """Asked at left[0] at the earliest, there were left[1]."""
        left[:] = time.time(), count(c)
        return left[1] <= alive * 0.95

    with puts_at(server) as writer:
        TAP.ok(wait_until(begins, ttl + 30), 'the leases begin to expire')
        first, n = left
        TAP.ok(
            wait_until(lambda: count(c) == 0, LEASES / RATE + 60),
            'all leases expire',
        )
        took = time.time() - first
    TAP.equal(
        (count(c), keys(c)),
        (0, 0),
        'the keys of all expired leases are deleted',
    )
    TAP.ok(
        took > n / RATE * 0.6,
        'no more than %d leases are revoked per second (%d in %.1f s)'
        % (RATE, n, took),
    )
    TAP.ok(
        took < (LEASES / RATE * 2 + 30) * claviger.SLOW,
        'expired leases are revoked at close to the maximum rate',
    )
    # a machine that is busy otherwise delays both
    TAP.ok(
        len(writer.acknowledged) > 20
        and writer.slowest < max(2 * claviger.SLOW, took / 2),
        'puts continue while many leases expire (%d, the slowest took %.3f s)'
        % (len(writer.acknowledged), writer.slowest),
    )


def test_keys_first(server, c):
    """Anybody may be granted leases; nobody's keys outlive theirs because of
    that."""
    lessor = claviger.auxiliary(server, 'lessor')
    os.kill(lessor, signal.SIGSTOP)
    try:
        in_flight(
            c,
            'Lease/LeaseGrant',
            (pb.LeaseGrantRequest(ID=n + 1, TTL=2) for n in range(LEASES)),
        )
        c.call('Lease/LeaseGrant', ID=LEASES + 1, TTL=2)
        c.put(b'm/lock', b'v', lease=LEASES + 1)
        time.sleep(3)
    finally:
        os.kill(lessor, signal.SIGCONT)
    wait_until(lambda: keys(c) == 0, 30)
    left = count(c)
    TAP.ok(
        left > LEASES / 10,
        'an expired lease with a key is revoked before older empty leases (%d left)'
        % left,
    )
    TAP.ok(
        wait_until(lambda: count(c) == 0, LEASES / RATE + 60),
        'the expired leases without keys are revoked too',
    )
    TAP.equal(keys(c), 0, 'no key remains after all leases have expired')


def test_flood(server, c):
    def flood(seconds):
        return subprocess.Popen(
            [
                claviger.program('clav_bench'),
                '-e',
                server.url,
                '-o',
                'keepalive',
                '-c',
                '6',
                '-s',
                '50',
                '-t',
                str(seconds),
                '-q',
            ],
            stdout=subprocess.PIPE,
            text=True,
        )

    privileges.may_inspect(
        TAP, "adding the backends' memory to that of the raft worker"
    )
    flood(0.5).communicate()  # all buffers have been made
    before = memory_kb(server)
    began = time.time()
    load = flood(5)
    time.sleep(1)
    with puts_at(server) as writer:
        peak = 0
        while load.poll() is None:
            peak = max(peak, memory_kb(server))
            time.sleep(0.1)
    took = time.time() - began
    text = load.communicate()[0].split('\n')[0]
    TAP.ok(
        load.returncode == 0, 'a flood of keepalives is answered (%s)' % text
    )
    TAP.ok(
        len(writer.acknowledged) > 20
        and writer.slowest < max(1.5 * claviger.SLOW, took / 2),
        'puts continue during a flood of keepalives (%d, the slowest took %.3f s)'
        % (len(writer.acknowledged), writer.slowest),
    )
    # ASan keeps up to 64 MB of freed memory in each of the six backends
    TAP.ok(
        peak - before < 64 * 1024 * (7 if claviger.SANITIZER else 1),
        'memory stays bounded during a flood of keepalives (%d kB more, backends included)'
        % (peak - before),
    )

    # one that sends and does not read
    lease = c.call('Lease/LeaseGrant', TTL=100).ID
    deaf = claviger.Client(server)
    deaf.put(b'deaf', b'v')
    before = memory_kb(server)
    sent = [0]

    def endless():
        while not done.is_set():
            sent[0] += 1
            yield pb.LeaseKeepAliveRequest(ID=lease)

    done = threading.Event()
    stub = deaf.stub('Lease/LeaseKeepAlive')
    answers = stub(endless(), timeout=60 * claviger.SLOW)
    time.sleep(4)
    after = memory_kb(server)
    with puts_at(server) as writer:
        nobody_waits = wait_until(lambda: len(writer.acknowledged) > 5, 20)
    done.set()
    answers.cancel()
    TAP.ok(
        after - before < 16 * 1024,
        'memory stays bounded if a client reads no keepalive responses (%d sent, %d kB more)'
        % (sent[0], after - before),
    )
    TAP.ok(
        nobody_waits,
        'a client that reads no keepalive responses does not block puts',
    )


def test_quota():
    """Leases are stored, too: who grants without end meets their share of the
    quota, and nobody else does."""
    server = claviger.Server(args=['--quota-backend-bytes', '3200000']).start()
    c = claviger.Client(server)
    error, n = None, 0
    while error is None and n < 5000:
        error = claviger.error_of(
            lambda: c.call('Lease/LeaseGrant', ID=n + 1, TTL=1000)
        )
        n += error is None
    TAP.ok(
        1000 < n < 2000
        and error
        == (grpc.StatusCode.RESOURCE_EXHAUSTED, 'claviger: too many leases'),
        'the quota limits the number of leases (%d)' % n,
        repr(error),
    )
    TAP.equal(
        claviger.error_of(lambda: c.put(b'a', b'v')),
        None,
        'puts succeed when the limit on leases is reached',
    )
    c.call('Lease/LeaseRevoke', ID=1)
    TAP.equal(
        count(c),
        n - 1,
        'LeaseRevoke succeeds when the limit on leases is reached',
    )
    c.call('Lease/LeaseGrant', ID=1, TTL=1000)
    TAP.equal(
        c.stream('Lease/LeaseKeepAlive', ID=2)[0].TTL,
        1000,
        'keepalives succeed when the limit on leases is reached',
    )
    server.stop()


def main():
    test_quota()
    server = claviger.Server().start()
    c = claviger.Client(server)
    test_many(server, c)
    test_keys_first(server, c)
    test_flood(server, c)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
