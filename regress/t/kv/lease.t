#!/usr/bin/python3
# build: tsan
"""Leases: granting, what hangs on them, expiry, keepalives, restarts, and who
may do what while a stream is open."""
import os
import queue
import signal
import time

import grpc

import claviger
from claviger import authpb, error_of, pb, wait_until

TAP = claviger.Tap()
S = grpc.StatusCode
NOT_FOUND = (S.NOT_FOUND, 'etcdserver: requested lease not found')


def grant(client, ttl, lease=0):
    return client.call('Lease/LeaseGrant', TTL=ttl, ID=lease)


def time_to_live(client, lease, keys=False):
    return client.call('Lease/LeaseTimeToLive', ID=lease, keys=keys)


def leases(client):
    return [s.ID for s in client.call('Lease/LeaseLeases').leases]


def keep_alive(client, lease):
    return client.stream('Lease/LeaseKeepAlive', ID=lease)[0].TTL


def put(client, key, lease=0, **more):
    return client.put(key, b'v', lease=lease, **more)


def grant_with_keys(client, ttl, *keys):
    """Grant a short lease and attach keys, again if the machine was too slow
    for that.  Returns the lease, a time before its grant, and the revision of
    the keys."""
    while True:
        began = time.monotonic()
        lease = grant(client, ttl).ID
        puts = [
            pb.RequestOp(request_put=pb.PutRequest(key=key, lease=lease))
            for key in keys
        ]
        try:
            return (
                lease,
                began,
                client.call('KV/Txn', success=puts).header.revision,
            )
        except grpc.RpcError as error:
            if error.code() != S.NOT_FOUND or time.monotonic() - began < ttl:
                raise


class KeepAlives:
    """A stream that stays open."""

    def __init__(self, client):
        self.asks = queue.Queue()
        metadata = client.metadata()
        stub = client.stub('Lease/LeaseKeepAlive')
        self.answers = stub(
            iter(self.asks.get, None),
            metadata=metadata,
            timeout=60 * claviger.SLOW,
        )

    def ask(self, lease):
        self.asks.put(pb.LeaseKeepAliveRequest(ID=lease))
        return next(self.answers)

    def close(self):
        self.asks.put(None)


def test_grant(c):
    g = grant(c, 100)
    TAP.ok(
        0 < g.ID < 2**63 and g.TTL == 100 and g.error == '',
        'LeaseGrant returns a positive ID and the requested TTL',
    )
    TAP.ok(
        g.header.revision == 1
        and g.header.member_id != 0
        and g.header.raft_term != 0,
        'the response header of LeaseGrant is filled in',
    )
    TAP.equal(grant(c, 0).TTL, 2, 'a TTL of 0 is raised to the minimum')
    TAP.equal(grant(c, -5).TTL, 2, 'a negative TTL is raised to the minimum')
    TAP.equal(
        grant(c, 9000000000).TTL, 9000000000, 'the maximum TTL is granted'
    )
    TAP.equal(
        error_of(lambda: grant(c, 9000000001)),
        (S.OUT_OF_RANGE, 'etcdserver: too large lease TTL'),
        'a TTL above the maximum is rejected',
    )
    TAP.equal(
        grant(c, 50, lease=-7).ID, -7, 'a client may choose a negative lease ID'
    )
    TAP.equal(
        error_of(lambda: grant(c, 50, lease=-7)),
        (S.FAILED_PRECONDITION, 'etcdserver: lease already exists'),
        'a lease ID that is in use is rejected',
    )
    TAP.equal(
        error_of(lambda: c.revoke_lease(12345)),
        NOT_FOUND,
        'revoking an unknown lease fails with NOT_FOUND',
    )
    t = time_to_live(c, 12345, keys=True)
    TAP.equal(
        (t.ID, t.TTL, t.grantedTTL, list(t.keys)),
        (12345, -1, 0, []),
        'LeaseTimeToLive reports TTL -1 for an unknown lease',
    )
    TAP.equal(
        keep_alive(c, 12345),
        0,
        'a keepalive for an unknown lease returns TTL 0',
    )
    order = [grant(c, ttl).ID for ttl in (500, 300, 400)]
    TAP.equal(
        [x for x in leases(c) if x in order],
        [order[1], order[2], order[0]],
        'leases are listed in the order of their remaining time',
    )
    # the shortest leases may expire first
    assert {error_of(lambda: c.revoke_lease(lease)) for lease in leases(c)} <= {
        None,
        NOT_FOUND,
    }
    TAP.equal(
        leases(c), [], 'the list of leases is empty after all are revoked'
    )


def test_keys(c):
    a, b = grant(c, 100).ID, grant(c, 100).ID
    for key in (b'k1', b'k2', b'k3'):
        put(c, key, a)
    TAP.equal(
        sorted(time_to_live(c, a, True).keys),
        [b'k1', b'k2', b'k3'],
        'keys put with a lease are attached to it',
    )
    TAP.equal(
        list(time_to_live(c, a).keys),
        [],
        'LeaseTimeToLive lists the keys only on request',
    )
    put(c, b'k1', b)
    put(c, b'k2')
    put(c, b'k3', ignore_lease=True)
    TAP.equal(
        (
            sorted(time_to_live(c, a, True).keys),
            sorted(time_to_live(c, b, True).keys),
        ),
        ([b'k3'], [b'k1']),
        'a put moves a key to another lease, detaches it, or keeps it with ignore_lease',
    )
    c.delete(b'k3')
    put(c, b'k3')
    TAP.equal(
        list(time_to_live(c, a, True).keys),
        [],
        'a delete detaches the key from its lease',
    )
    TAP.equal(
        error_of(lambda: put(c, b'k4', 99)),
        NOT_FOUND,
        'a put with an unknown lease fails with NOT_FOUND',
    )
    op = lambda key, lease: pb.RequestOp(
        request_put=pb.PutRequest(key=key, value=b'v', lease=lease)
    )
    c.call('KV/Txn', success=[op(b't1', a), op(b't2', a), op(b't3', b)])
    TAP.equal(
        sorted(time_to_live(c, a, True).keys),
        [b't1', b't2'],
        'the puts of a transaction attach their keys to leases',
    )
    TAP.equal(
        c.range(b't1').kvs[0].lease, a, 'Range returns the lease of a key'
    )
    before = c.range(b'k', range_end=b'z')
    answer = c.revoke_lease(a)
    after = c.range(b'k', range_end=b'z')
    TAP.equal(
        answer.header.revision,
        before.header.revision + 1,
        'a revoke deletes all keys of the lease in one revision',
    )
    TAP.equal(
        [kv.key for kv in after.kvs],
        [b'k1', b'k2', b'k3', b't3'],
        'a revoke deletes the keys of that lease and no others',
    )
    TAP.equal(
        c.revoke_lease(grant(c, 100).ID).header.revision,
        after.header.revision,
        'revoking a lease without keys creates no revision',
    )
    c.revoke_lease(b)


def outlive_later_lease(c, stream):
    """Keep a lease of 4 s alive until a later one of 5 s has expired.  Returns
    the TTLs in the responses, the number of its keys, and the TTLs for an
    unknown lease and for itself; None if a keepalive was too late."""
    lease, sent, _ = grant_with_keys(c, 4, b'f')
    grant_with_keys(c, 5, b'g')
    ttls, pauses = [], []

    def renew():
        nonlocal sent
        previous, sent = sent, time.monotonic()
        ttls.append(stream.ask(lease).TTL)
        pauses.append(time.monotonic() - previous)
        return ttls[-1]

    assert wait_until(
        lambda: renew() == 0 or c.range(b'g').count == 0, step=0.2
    )
    result = set(ttls), c.range(b'f').count, stream.ask(777).TTL, renew()
    return result if max(pauses) < 4 else None


def test_expiry(c):
    stays = grant(c, 600).ID
    put(c, b'e5', stays)
    lease, start, before = grant_with_keys(
        c, 4, *(b'e%d' % n for n in range(5))
    )
    TAP.ok(
        wait_until(lambda: c.range(b'e', range_end=b'f').count < 6, 20),
        'the keys of a lease are deleted when it expires',
    )
    took = time.monotonic() - start
    TAP.ok(
        took >= 4,
        'a lease does not expire before its TTL has passed (%.2f s)' % took,
    )
    after = c.range(b'e', range_end=b'f')
    TAP.equal(
        (after.header.revision, [kv.key for kv in after.kvs]),
        (before + 1, [b'e5']),
        'an expiry deletes only the keys of that lease, all in one revision',
    )
    TAP.equal(
        keep_alive(c, lease),
        0,
        'a keepalive for an expired lease returns TTL 0',
    )
    TAP.equal(
        time_to_live(c, lease).TTL,
        -1,
        'LeaseTimeToLive reports TTL -1 for an expired lease',
    )

    stream = KeepAlives(c)
    ttls, nkeys, unknown, afterwards = wait_until(
        lambda: outlive_later_lease(c, stream), 60
    )
    TAP.equal(
        (ttls, nkeys), ({4}, 1), 'a lease that is kept alive outlives its TTL'
    )
    TAP.equal(
        unknown,
        0,
        'a keepalive for an unknown lease returns TTL 0 on an open stream',
    )
    TAP.equal(
        afterwards, 4, 'a keepalive stream continues after an unknown lease'
    )
    stream.close()
    TAP.ok(
        wait_until(lambda: c.range(b'f').count == 0, 20),
        'a lease expires once its keepalives stop',
    )
    c.revoke_lease(stays)


def left_at_least(ttl, since):
    """Of a lease that began then: whole seconds, and no more gone than have
    passed."""
    return ttl - (time.time() - since) - 1


def test_restart(server, c):
    granted = time.time()
    lease = grant(c, 600).ID
    put(c, b'r', lease)
    for _ in range(5):
        short, began, _ = grant_with_keys(c, 9, b's')
        assert wait_until(lambda: time_to_live(c, short).TTL <= 6)
        restarted = time.time()
        server.stop()
        # otherwise the short lease may have expired
        is_in_time = time.monotonic() - began < 9
        server.start()
        c = claviger.Client(server)
        if is_in_time:
            break
    t = time_to_live(c, lease, True)
    TAP.ok(
        left_at_least(600, granted) <= t.TTL <= 598 and t.grantedTTL == 600,
        'a clean restart preserves the remaining time of a lease (%d)' % t.TTL,
    )
    TAP.equal(
        list(t.keys),
        [b'r'],
        'a key is still attached to its lease after a restart',
    )
    left = time_to_live(c, short).TTL
    TAP.ok(
        left >= left_at_least(9, restarted),
        'a short lease gets its full TTL again after a restart',
        str(left),
    )
    kept = time.time()
    TAP.equal(
        keep_alive(c, lease),
        600,
        'a keepalive after a restart returns the full TTL',
    )
    left = time_to_live(c, lease).TTL
    TAP.ok(
        left >= left_at_least(600, kept),
        'a keepalive resets the remaining time immediately',
        str(left),
    )
    server.kill9()
    server.start()
    c = claviger.Client(server)
    t = time_to_live(c, lease, True)
    TAP.ok(
        left_at_least(600, kept) <= t.TTL <= 600,
        'a checkpoint from before a keepalive does not shorten the lease after a crash (%d)'
        % t.TTL,
    )
    TAP.equal(
        (t.grantedTTL, list(t.keys)),
        (600, [b'r']),
        'a lease keeps its granted TTL and its key after a crash',
    )
    TAP.ok(
        wait_until(lambda: c.range(b's').count == 0, 30),
        'a short lease expires after the restarts',
    )

    # checkpoints are taken each second by this server
    assert wait_until(lambda: time_to_live(c, lease).TTL <= 595)
    index = lambda: c.call('Maintenance/Status').raftIndex
    begin = index()
    TAP.ok(
        wait_until(lambda: index() >= begin + 2, 20),
        'the remaining time of an idle lease is checkpointed in the log',
    )
    server.kill9()
    server.start()
    c = claviger.Client(server)
    t = time_to_live(c, lease, True)
    TAP.ok(
        left_at_least(600, kept) <= t.TTL <= 598,
        'after a crash, an idle lease has the remaining time of its last checkpoint (%d)'
        % t.TTL,
    )
    c.revoke_lease(lease)
    server.kill9()
    server.start()
    c = claviger.Client(server)
    TAP.equal(
        (leases(c), c.range(b'r').count), ([], 0), 'a revoke survives a crash'
    )
    return c


def test_lessor_dies(server, c):
    lessor = claviger.auxiliary(server, 'lessor')
    TAP.ok(lessor, 'the lessor process is running')
    grant_with_keys(c, 4, b'l')
    os.kill(lessor, signal.SIGKILL)
    TAP.ok(
        wait_until(lambda: c.range(b'l').count == 0, 30),
        'a lease expires even though the lessor was killed',
    )
    TAP.ok(
        wait_until(
            lambda: claviger.auxiliary(server, 'lessor') not in (None, lessor),
            20,
        ),
        'a new process replaces the killed lessor',
    )


def test_auth(server, c):
    T = authpb.Permission
    for name in ('root', 'user'):
        c.call('Auth/UserAdd', name=name, password=name)
        c.call('Auth/RoleAdd', name=name)
        c.call('Auth/UserGrantRole', user=name, role=name)
    c.call(
        'Auth/RoleGrantPermission',
        name='user',
        perm=T(permType=T.READWRITE, key=b'a', range_end=b'b'),
    )
    c.call('Auth/AuthEnable')

    def log_in(name):
        answer = claviger.Client(server).call(
            'Auth/Authenticate', name=name, password=name
        )
        return claviger.Client(server, token=answer.token)

    root, user = log_in('root'), log_in('user')
    denied = (S.PERMISSION_DENIED, 'etcdserver: permission denied')
    lease = grant(user, 100).ID
    put(user, b'a1', lease)
    stream = KeepAlives(user)
    TAP.equal(
        stream.ask(lease).TTL,
        100,
        'a user may renew a lease whose keys the user may write',
    )
    put(root, b'z1', lease)
    TAP.equal(
        error_of(lambda: stream.ask(lease)),
        denied,
        'a keepalive is denied once a forbidden key is attached to the lease',
    )
    TAP.equal(
        error_of(lambda: stream.ask(lease)),
        denied,
        'a denied keepalive terminates its stream',
    )
    root.delete(b'z1')
    stream = KeepAlives(user)
    TAP.equal(
        stream.ask(lease).TTL,
        100,
        'a keepalive is permitted again after the forbidden key is deleted',
    )
    put(user, b'a2', lease)
    TAP.equal(
        stream.ask(lease).TTL,
        100,
        'a keepalive is still permitted after a permitted key is attached',
    )
    root.call('Auth/UserRevokeRole', name='user', role='user')
    TAP.equal(
        error_of(lambda: stream.ask(lease)),
        denied,
        'revoking a role takes effect on an open keepalive stream',
    )
    stream = KeepAlives(user)
    empty = grant(user, 100).ID
    TAP.equal(
        stream.ask(empty).TTL,
        100,
        'a user without permissions may renew a lease without keys',
    )
    root.call('Auth/UserChangePassword', name='user', password='x')
    TAP.equal(
        error_of(lambda: stream.ask(empty)),
        (S.UNAVAILABLE, 'claviger: the token is no longer valid, log in again'),
        'a password change terminates a keepalive stream with the old token',
    )
    stream = KeepAlives(claviger.Client(server))
    TAP.equal(
        error_of(lambda: stream.ask(empty)),
        (S.INVALID_ARGUMENT, 'etcdserver: user name is empty'),
        'a keepalive without a token is rejected',
    )
    stream = KeepAlives(root)
    TAP.equal(stream.ask(lease).TTL, 100, "root may renew another user's lease")
    grant_with_keys(root, 4, b'x1')
    TAP.ok(
        wait_until(lambda: root.range(b'x1').count == 0, 20),
        'leases expire while authentication is enabled',
    )
    root.call('Auth/AuthDisable')


def main():
    server = claviger.Server(
        args=['--lease-checkpoint-interval', '1000']
    ).start()
    c = claviger.Client(server)
    test_grant(c)
    test_keys(c)
    test_expiry(c)
    c = test_restart(server, c)
    test_lessor_dies(server, c)
    test_auth(server, c)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
