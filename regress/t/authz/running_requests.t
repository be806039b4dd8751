#!/usr/bin/python3
"""Watches, locks and writes lose their access while they run.  Each case leaves
only one check that can notice it."""
import concurrent.futures
import itertools
import os
import signal

import grpc

import claviger
from claviger import Stream
from claviger.client import console

TAP = claviger.Tap()
L = claviger.protos['v3lockpb']
POOL = concurrent.futures.ThreadPoolExecutor()
STOP = ('ring-completion-taken', 'stop')
PINNED = ('store-pinned', 'stop')
POINTS = claviger.Points([STOP, PINNED])
DENIED = 'etcdserver: permission denied'


def backend_of(user):
    return int(
        root.value("SELECT pid FROM sessions WHERE username = '%s'" % user)
    )


def new_user(name):
    """A client of a new user with the role app."""
    root.ask("CREATE USER %s PASSWORD 'p' IN ROLE app" % name)
    client = claviger.Client(server)
    return client.with_token(
        client.call('Auth/Authenticate', name=name, password='p').token
    )


def watch_of(client):
    watch = Stream(client)
    assert not watch.create(key=b'app/k').canceled
    return watch


def next_of(watch):
    """The next response of a watch, or the error that ends its stream, as text."""
    claviger.wait_until(
        lambda: watch.is_over.is_set() or not watch.answers.empty()
    )
    return str(watch.get(0) or watch.ended(0))


def lock(client, name, lease):
    """The text of the error, or None."""
    error = claviger.error_of(
        lambda: client.call(
            'v3lockpb.Lock/Lock', name=name, lease=lease, timeout=30
        )
    )
    return error and error[1]


def test_gap():
    watch = watch_of(new_user('gap'))
    backend = backend_of('gap')
    os.kill(backend, signal.SIGSTOP)
    assert claviger.wait_until(lambda: claviger.is_stopped(backend))
    root.ask("REVOKE app FROM gap; PUT 'app/k' 'secret'; GRANT app TO gap")
    os.kill(backend, signal.SIGCONT)
    TAP.like(
        next_of(watch),
        DENIED,
        'a watch is cancelled even if its role is granted again before the backend runs',
    )


def test_held_lock():
    client = new_user('locker')
    first, second = (
        client.call('Lease/LeaseGrant', TTL=9000).ID for _ in range(2)
    )
    TAP.equal(
        lock(client, b'app/lock', first),
        None,
        'a user with permission acquires a free lock',
    )
    ranges = claviger.metric(server, 'claviger_watch_ranges')
    waiter = POOL.submit(lock, client, b'app/lock', second)
    assert claviger.wait_until(
        lambda: claviger.metric(server, 'claviger_watch_ranges') >= ranges + 2
    )
    root.ask('REVOKE app FROM locker')
    TAP.equal(
        waiter.result(),
        DENIED,
        'a waiter that loses its role is refused while the lock is still held',
    )


def test_free_lock():
    client = new_user('late')
    lease = client.call('Lease/LeaseGrant', TTL=9000).ID
    backend = backend_of('late')
    POINTS.arm(*STOP, backend)
    waiter = POOL.submit(lock, client, b'app/free', lease)
    assert claviger.wait_until(lambda: claviger.is_stopped(backend))
    root.ask('REVOKE app FROM late')
    os.kill(backend, signal.SIGCONT)
    TAP.equal(
        waiter.result(),
        DENIED,
        "Lock is denied if the role is revoked just after the lock's key was stored",
    )


def test_predicted_write():
    """The backend itself answers a large Txn that changes nothing.  Revoke the
    role at each of its reads of the store in turn."""
    client, other = new_user('writer'), new_user('other')
    client.put(b'app/k')
    backend = backend_of('writer')

    def swap():
        """It reads no value, because the encryption of values is a second
        check."""
        try:
            response = client.call(
                'KV/Txn',
                compare=[dict(key=b'app/k', target='VERSION', version=0)],
                success=[
                    dict(request_put=dict(key=b'app/k', value=b'v' * 2000))
                ],
                failure=[
                    dict(request_range=dict(key=b'app/secret', count_only=True))
                ],
            )
        except grpc.RpcError as error:
            return error.details()
        return response.responses[0].response_range.count

    def swap_revoked_at(npins):
        root.ask('GRANT app TO writer')
        other.delete(b'app/secret')
        armed = POINTS.arm(*PINNED, backend)
        result = POOL.submit(swap)
        for i in range(npins):
            if i > 0:
                POINTS.arm(*PINNED, backend)
                os.kill(backend, signal.SIGCONT)
            assert claviger.wait_until(
                lambda: not os.path.exists(armed)
                and claviger.is_stopped(backend)
            )
        root.ask("REVOKE app FROM writer; PUT 'app/secret' 'v'")
        os.kill(backend, signal.SIGCONT)
        return result.result()

    results = map(swap_revoked_at, itertools.count(1))
    TAP.equal(
        [next(results), next(result for result in results if result != DENIED)],
        [DENIED, 0],
        'a Txn without an effect never sees a key that was created after its role was revoked',
    )


server = claviger.Server(
    claviger.CHEAP_LOGINS, env=POINTS.env(), console=True
).start()
early = watch_of(claviger.Client(server, token='never.1'))
console.set_up(server)
root = console.Client(server)
root.ask(
    "CREATE ROLE app; GRANT ALL ON PREFIX 'app/' TO app; PUT 'app/k' 'secret'"
)
TAP.like(
    next_of(early),
    'invalid auth token',
    'a token that was ignored while authentication was off is checked when it is enabled',
)
assert claviger.wait_until(
    lambda: claviger.metric(server, 'claviger_watch_ranges') == 0
)
test_held_lock()
test_free_lock()
test_gap()
test_predicted_write()
TAP.equal(server.stop(), 0, 'the server stops cleanly')
TAP.done()
