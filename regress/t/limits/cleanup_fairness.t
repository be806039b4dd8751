#!/usr/bin/python3
"""The server cleans up after one user without delaying another: keys in a Lock
queue, and expired leases.  Apply or the lessor is held meanwhile, so no result
depends on the speed of the machine."""
import os
import re
import signal
import time

import claviger
from claviger import metric, pb, wait_until
from claviger.auth import access

TAP = claviger.Tap()
THROTTLED, PROPOSED = (
    'claviger_proposals_throttled_total',
    'claviger_proposals_total',
)
L = claviger.protos['v3lockpb']
# the point ignores the error, and only reports that a backend has passed
AWAITS_REPLY = ('backend-awaits-reply', 'error:1')
POINTS = claviger.Points(
    [
        ('apply-before-batch', 'hold'),
        ('lessor-before-revoke', 'hold'),
        AWAITS_REPLY,
    ]
)
# LAST_WORDS_MS of backend.c
LAST_WORDS_SECONDS = 5


def start(*args):
    server = claviger.Server(
        args=list(args) + claviger.CHEAP_LOGINS, env=POINTS.env()
    ).start()
    access.set_up_auth(server)
    return [server] + [
        claviger.Client(server, token=claviger.token_of(server, name, name))
        for name in ('root', 'alice')
    ]


def later(client, method, request):
    return client.stub(method).future(request, metadata=client.metadata())


def count(client, prefix, revision=0):
    request = pb.RangeRequest(
        key=prefix,
        range_end=prefix + b'\xff',
        count_only=True,
        revision=revision,
    )
    return client.call('KV/Range', request).count


def put_keys(client, prefix, n, lease=0):
    puts = [
        pb.RequestOp(
            request_put=pb.PutRequest(key=prefix + b'%d' % i, lease=lease)
        )
        for i in range(n)
    ]
    return client.call('KV/Txn', success=puts).header.revision


def wakeups(pid):
    """How often a process has slept, or None if it has exited."""
    try:
        with open('/proc/%d/status' % pid) as file:
            return int(
                re.search(
                    r'^voluntary_ctxt_switches:\s*(\d+)', file.read(), re.M
                )[1]
            )
    except OSError:
        return None


def close_and_outlast_last_words(client):
    """Returns when the backend has noticed that LAST_WORDS_MS have passed since
    the end of its connection."""
    armed = POINTS.arm(*AWAITS_REPLY, client.pid)
    client.close()
    assert wait_until(lambda: not os.path.exists(armed))
    expires_at = time.monotonic() + LAST_WORDS_SECONDS
    wait_until(lambda: time.monotonic() > expires_at)
    before = wakeups(client.pid)
    wait_until(lambda: (now := wakeups(client.pid)) is None or now > before + 2)


def waiters_leave():
    server, root, alice = start('--election-timeout=50000', '--max-txn-ops=300')
    put_keys(alice, b'a-many', 300)

    def waiter(name, n):
        put_keys(root, name + b'/holder', 1)
        others, client = claviger.backends(server), claviger.Client(
            server, token=alice.token
        )
        client.calls = [
            later(
                client,
                'v3lockpb.Lock/Lock',
                L.LockRequest(name=name, lease=alice.grant_lease(9000)),
            )
            for _ in range(n)
        ]
        assert wait_until(lambda: count(root, name) == n + 1)
        (client.pid,) = claviger.backends(server) - others
        return client

    # the removals of these long keys cost more than the overdraft
    modest, greedy = waiter(b'a-lock1', 1), waiter(
        b'a-lock2' + b'x' * 100000, 10
    )
    # its entries for the usage record would be counted as proposals; the write
    # follows any that it has sent
    authenticator = claviger.auxiliary(server, 'authentica')
    os.kill(authenticator, signal.SIGSTOP)
    assert wait_until(lambda: claviger.is_stopped(authenticator))
    put_keys(root, b'barrier', 1)
    hold = POINTS.arm('apply-before-batch', 'hold')
    proposed, throttled = metric(server, PROPOSED), metric(server, THROTTLED)
    expensive = pb.TxnRequest(
        success=[
            pb.RequestOp(request_put=pb.PutRequest(key=b'a')),
            pb.RequestOp(
                request_range=pb.RangeRequest(key=b'a-m', range_end=b'a-n')
            ),
        ]
    )
    alice.calls = [later(alice, 'KV/Txn', expensive) for _ in range(2)]
    TAP.ok(
        wait_until(
            lambda: metric(server, THROTTLED) > throttled
            and metric(server, PROPOSED) > proposed
        ),
        "expensive transactions exhaust the user's budget and are throttled",
    )
    proposed, backends = metric(server, PROPOSED), claviger.backends(server)
    modest.close()
    TAP.ok(
        wait_until(lambda: metric(server, PROPOSED) > proposed),
        "the removal of a lock waiter's key bypasses its user's throttled queue",
    )
    close_and_outlast_last_words(greedy)
    TAP.ok(
        metric(server, PROPOSED) < proposed + 11,
        "removals of waiters' keys are throttled beyond the user's overdraft",
    )
    os.kill(authenticator, signal.SIGCONT)
    os.unlink(hold)
    TAP.ok(
        wait_until(lambda: count(root, b'a-lock') == 2),
        "throttled removals of waiters' keys are applied even after a long wait",
    )
    TAP.ok(
        claviger.are_gone(server, backends - claviger.backends(server)),
        'the backends of disconnected waiters exit once their keys are removed',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def expired_before_roots(nleases, nkeys):
    """How many leases of alice are revoked before one of root, which has the
    latest deadline."""
    server, root, alice = start('--max-txn-ops=%d' % nkeys)
    hold = POINTS.arm('lessor-before-revoke', 'hold')
    for i in range(nleases):
        put_keys(alice, b'a%d/' % i, nkeys, alice.grant_lease(1))
    revision = put_keys(root, b'lock', 1, root.grant_lease(1))
    # the shortest lease has 2 s, and the lessor's next walk is due at most a
    # second after it was held
    expires_at = time.monotonic() + 2
    assert wait_until(
        lambda: 'lessor-before-revoke fires' in server.log_since(0)
    )
    due_at = max(expires_at, time.monotonic() + 1)
    wait_until(lambda: time.monotonic() > due_at)
    os.unlink(hold)
    TAP.ok(
        wait_until(lambda: count(root, b'a') + count(root, b'lock') == 0),
        'all leases expire',
    )
    n = next(
        i
        for i in range(nleases + 1)
        if count(root, b'lock', revision + i + 1) == 0
    )
    server.stop()
    return n


waiters_leave()
before = expired_before_roots(60, 1)
TAP.ok(
    before <= 22, 'expired leases are revoked round robin by owner', str(before)
)
before = expired_before_roots(5, 4096)
TAP.ok(
    before <= 2,
    'an owner has only one large lease revocation in flight at a time',
    str(before),
)
TAP.done()
