#!/usr/bin/python3
# access checks
# build: asan
"""The services Lock and Election: clients that wait, give up, go away, lose
their lease or their right; observers."""
import threading
import time

import grpc

import claviger
from claviger import authpb, error_of, protos, wait_until
from claviger.client import jsonclient, rawhttp2
from claviger.client.rpc import contenders as get
from claviger.client.rpc import leader_of

L, C = protos['v3lockpb'], protos['v3electionpb']
TAP = claviger.Tap()
S = grpc.StatusCode
DENIED = (S.PERMISSION_DENIED, 'etcdserver: permission denied')


def lock(c, name, lease=0, **more):
    return c.call('v3lockpb.Lock/Lock', name=name, lease=lease, **more)


def unlock(c, key):
    return c.call('v3lockpb.Lock/Unlock', key=key)


def campaign(c, name, value, lease=0, **more):
    return c.call(
        'v3electionpb.Election/Campaign',
        name=name,
        value=value,
        lease=lease,
        **more,
    ).leader


def proclaim(c, leader, value):
    return c.call('v3electionpb.Election/Proclaim', leader=leader, value=value)


def resign(c, leader):
    return c.call('v3electionpb.Election/Resign', leader=leader)


def gets_in_line(c, prefix, n, name):
    """What follows needs n clients."""
    return TAP.ok(wait_until(lambda: len(get(c, prefix)) == n, 20), name)


def watched_ranges(server):
    return claviger.metric(server, 'claviger_watch_ranges')


class Call:
    """A call that waits, on a connection of its own."""

    def __init__(self, server, method, request, token=None):
        self.client = claviger.Client(server, token=token)
        stub = self.client.stub(method)
        self.future = stub.future(
            request,
            timeout=60 * claviger.SLOW,
            metadata=self.client.metadata(),
        )

    def waits(self):
        return not self.future.done()

    def result(self):
        try:
            return self.future.result(30 * claviger.SLOW)
        except grpc.FutureTimeoutError:
            return 'still waits'
        except grpc.RpcError as error:
            return (error.code(), error.details())


def are_waiting(server, calls, observers=0):
    """A waiter watches two keys: its own and the one before it.  A request on
    its connection then shows that no response is on its way."""
    are_watching = wait_until(
        lambda: watched_ranges(server) == 2 * len(calls) + observers
    )
    for call in calls:
        get(call.client, b'barrier')
    return are_watching and all(call.waits() for call in calls)


def test_lock(server, c):
    waiting = lambda name, lease: Call(
        server, 'v3lockpb.Lock/Lock', L.LockRequest(name=name, lease=lease)
    )
    a, b, d = c.grant_lease(), c.grant_lease(), c.grant_lease()
    held = lock(c, b'l', a)
    TAP.equal(
        held.key,
        b'l/%x' % a,
        'the key of a lock consists of its name and the lease ID',
    )
    TAP.ok(
        held.header.revision > 0 and held.header.member_id != 0,
        'the response header of Lock is filled in',
    )
    kv = get(c, b'l/')[0]
    TAP.equal(
        (kv.key, kv.value, kv.lease),
        (held.key, b'', a),
        'the key of a lock is stored with its lease and an empty value',
    )
    TAP.equal(
        lock(c, b'l', a).key,
        held.key,
        'Lock succeeds again with the lease that holds the lock',
    )
    second = waiting(b'l', b)
    gets_in_line(c, b'l/', 2, 'a second client joins the queue of a lock')
    third = waiting(b'l', d)
    gets_in_line(c, b'l/', 3, 'a third client joins the queue of a lock')
    TAP.ok(
        are_waiting(server, [second, third]),
        'both clients wait while the lock is held',
    )
    unlock(c, held.key)
    TAP.equal(
        second.result().key,
        b'l/%x' % b,
        'the first waiter gets the lock after Unlock',
    )
    TAP.ok(
        are_waiting(server, [third]),
        'the second waiter keeps waiting after the first gets the lock',
    )
    third.future.cancel()
    TAP.ok(
        wait_until(lambda: [kv.lease for kv in get(c, b'l/')] == [b]),
        'a cancelled Lock call leaves the queue',
    )
    third = waiting(b'l', d)
    gets_in_line(
        c, b'l/', 2, 'a client joins the queue again after a cancellation'
    )
    third.client.close()
    TAP.ok(
        wait_until(lambda: [kv.lease for kv in get(c, b'l/')] == [b]),
        'a Lock call leaves the queue when its connection closes',
    )
    # the text is the client's or the server's, whoever looks at the clock first
    TAP.equal(
        error_of(lambda: lock(c, b'l', d, timeout=0.5))[0],
        S.DEADLINE_EXCEEDED,
        'a waiting Lock call fails at its deadline',
    )
    TAP.ok(
        wait_until(lambda: [kv.lease for kv in get(c, b'l/')] == [b]),
        'a Lock call leaves the queue when its deadline passes',
    )

    third = waiting(b'l', d)
    gets_in_line(c, b'l/', 2, 'a client joins the queue again after a timeout')
    c.revoke_lease(b)
    TAP.equal(
        third.result().key,
        b'l/%x' % d,
        "revoking the holder's lease passes the lock to the waiter",
    )
    second = waiting(b'l', a)
    gets_in_line(c, b'l/', 2, 'a former holder joins the queue again')
    c.revoke_lease(a)
    TAP.equal(
        second.result(),
        (S.UNKNOWN, 'mutex: session is expired'),
        'a waiting Lock call fails when its lease is revoked',
    )
    own = Call(server, 'v3lockpb.Lock/Lock', L.LockRequest(name=b'l'))
    gets_in_line(c, b'l/', 2, 'a Lock call without a lease joins the queue')
    unlock(c, b'l/%x' % d)
    key = own.result().key
    kv = get(c, b'l/')[0]
    ttl = c.call('Lease/LeaseTimeToLive', ID=kv.lease)
    TAP.equal(
        (key, ttl.grantedTTL),
        (b'l/%x' % kv.lease, 60),
        'a Lock call without a lease gets a new lease of 60 s',
    )
    unlock(c, key)
    TAP.equal(
        unlock(c, key).header.revision,
        unlock(c, key).header.revision,
        'Unlock of a missing key creates no revision',
    )
    TAP.equal(
        error_of(lambda: unlock(c, b'')),
        (S.INVALID_ARGUMENT, 'etcdserver: key is not provided'),
        'Unlock without a key is rejected',
    )
    TAP.equal(
        error_of(lambda: lock(c, b'l', 4711)),
        (S.NOT_FOUND, 'etcdserver: requested lease not found'),
        'Lock with an unknown lease fails with NOT_FOUND',
    )

    c.call('Lease/LeaseGrant', TTL=100, ID=-26)
    TAP.equal(
        lock(c, b'n', -26).key,
        b'n/-1a',
        'the key of a lock shows a negative lease ID with its sign',
    )
    c.revoke_lease(-26)

    # many at once: never two, and all get it
    inside, most, done = [], [], []

    def compete():
        client = claviger.Client(server)
        for _ in range(5):
            key = lock(client, b'many', client.grant_lease(), timeout=60).key
            inside.append(key)
            most.append(len(inside))
            time.sleep(0.002)
            inside.remove(key)
            unlock(client, key)
            done.append(key)

    threads = [threading.Thread(target=compete) for _ in range(8)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    TAP.equal(
        (len(done), max(most), len(get(c, b'many/'))),
        (40, 1, 0),
        'eight competing clients each get the lock five times, one at a time',
    )


def test_election(server, c):
    a, b = c.grant_lease(), c.grant_lease()
    TAP.equal(
        error_of(lambda: leader_of(c, b'e')),
        (S.UNKNOWN, 'election: no leader'),
        'Leader fails for an election without candidates',
    )
    TAP.ok(
        wait_until(lambda: watched_ranges(server) == 0, 20),
        'no watch remains after all Lock calls have ended',
    )
    seen = []
    stub = claviger.Client(server).stub('v3electionpb.Election/Observe')
    stream = stub(C.LeaderRequest(name=b'e'), timeout=60 * claviger.SLOW)

    def observe():
        try:
            for answer in stream:
                seen.append(
                    (
                        answer.kv.value,
                        answer.header.revision >= answer.kv.mod_revision,
                    )
                )
        except grpc.RpcError:
            pass

    thread = threading.Thread(target=observe)
    thread.start()
    TAP.ok(
        wait_until(lambda: watched_ranges(server) == 1, 20),
        'an Observe call starts watching the election',
    )
    first = campaign(c, b'e', b'one', a)
    kv = leader_of(c, b'e')
    TAP.equal(
        (first.name, first.key, first.rev, first.lease),
        (b'e', b'e/%x' % a, kv.create_revision, a),
        'the first candidate becomes the leader',
    )
    TAP.equal(kv.value, b'one', 'Leader returns the value of the campaign')
    again = campaign(c, b'e', b'uno', a)
    TAP.equal(
        (again.rev, leader_of(c, b'e').value),
        (first.rev, b'uno'),
        'a repeated Campaign of the leader updates its value',
    )
    proclaim(c, first, b'eins')
    TAP.equal(
        (leader_of(c, b'e').value, leader_of(c, b'e').lease),
        (b'eins', a),
        "Proclaim updates the leader's value and keeps its lease",
    )
    second = Call(
        server,
        'v3electionpb.Election/Campaign',
        C.CampaignRequest(name=b'e', value=b'two', lease=b),
    )
    gets_in_line(c, b'e/', 2, 'a second candidate joins the election')
    TAP.ok(
        are_waiting(server, [second], observers=1),
        'the second candidate waits while there is a leader',
    )
    third = Call(
        server,
        'v3electionpb.Election/Campaign',
        C.CampaignRequest(name=b'e', value=b'three'),
    )
    gets_in_line(c, b'e/', 3, 'a third candidate joins the election')
    resign(c, first)
    led = second.result()
    TAP.equal(
        (led.leader.key, leader_of(c, b'e').value),
        (b'e/%x' % b, b'two'),
        'the second candidate is elected when the leader resigns',
    )
    TAP.equal(
        error_of(lambda: proclaim(c, first, b'x')),
        (S.UNKNOWN, 'election: not leader'),
        'Proclaim fails after the leader has resigned',
    )
    before = leader_of(c, b'e').mod_revision
    resign(c, first)
    TAP.equal(
        leader_of(c, b'e').mod_revision,
        before,
        'a repeated Resign does not affect the new leader',
    )
    for call in (lambda: proclaim(c, None, b'x'), lambda: resign(c, None)):
        TAP.equal(
            error_of(call),
            (S.UNKNOWN, '"leader" field must be provided'),
            'Proclaim and Resign require the field leader',
        )
    c.revoke_lease(b)
    TAP.ok(
        not isinstance(third.result(), tuple),
        "the next Campaign call succeeds when the leader's lease is revoked",
    )
    TAP.equal(
        leader_of(c, b'e').value,
        b'three',
        "Leader returns the next candidate after the leader's lease is revoked",
    )
    resign(c, third.result().leader)
    last = campaign(c, b'e', b'four')
    wait_until(lambda: len(seen) == 6, 20)
    stream.cancel()
    thread.join()
    TAP.equal(
        seen,
        [
            (v, True)
            for v in (b'one', b'uno', b'eins', b'two', b'three', b'four')
        ],
        'an observer sees every leader and every proclaimed value',
    )
    late = stub(C.LeaderRequest(name=b'e'), timeout=60 * claviger.SLOW)
    TAP.equal(
        next(late).kv.value,
        b'four',
        'a new observer immediately sees the current leader',
    )
    late.cancel()
    resign(c, last)


def test_auth(server, c):
    T = authpb.Permission
    for name in ('root', 'user'):
        c.call('Auth/UserAdd', name=name, password=name)
        c.call('Auth/RoleAdd', name=name)
        c.call('Auth/UserGrantRole', user=name, role=name)
    c.call(
        'Auth/RoleGrantPermission',
        name='user',
        perm=T(permType=T.READWRITE, key=b'mine/', range_end=b'mine0'),
    )
    c.call(
        'Auth/RoleGrantPermission',
        name='user',
        perm=T(permType=T.WRITE, key=b'blind/', range_end=b'blind0'),
    )
    c.call('Auth/AuthEnable')

    def log_in(name):
        return (
            claviger.Client(server)
            .call('Auth/Authenticate', name=name, password=name)
            .token
        )

    token = log_in('user')
    root, user = claviger.Client(server, token=log_in('root')), claviger.Client(
        server, token=token
    )
    nobody = claviger.Client(server)
    empty = (S.INVALID_ARGUMENT, 'etcdserver: user name is empty')
    TAP.ok(
        lock(user, b'mine').key.startswith(b'mine/'),
        'a user may lock a name with READWRITE permission on its prefix',
    )
    leases = lambda: {s.ID for s in root.call('Lease/LeaseLeases').leases}
    before = leases()
    for what, name in (
        ('a name without any permission', b'theirs'),
        ('a name with only WRITE permission', b'blind'),
    ):
        TAP.equal(
            error_of(lambda: lock(user, name)),
            DENIED,
            'Lock is denied for ' + what,
        )
        TAP.equal(
            error_of(lambda: campaign(user, name, b'v')),
            DENIED,
            'Campaign is denied without READWRITE permission',
        )
        TAP.equal(
            error_of(lambda: leader_of(user, name)),
            DENIED,
            'Leader is denied without READ permission',
        )
    TAP.equal(
        leases() - before, set(), 'a denied Lock or Campaign creates no lease'
    )
    TAP.equal(
        error_of(lambda: lock(nobody, b'mine')),
        empty,
        'Lock without a token is rejected',
    )
    TAP.equal(
        error_of(lambda: unlock(nobody, get(root, b'mine/')[0].key)),
        empty,
        'Unlock without a token is rejected',
    )
    lock(root, b'theirs')
    waiting = Call(
        server,
        'v3lockpb.Lock/Lock',
        L.LockRequest(name=b'theirs'),
        token=root.token,
    )
    gets_in_line(root, b'theirs/', 2, 'root joins the queue of a held lock')
    for waiting.client.token, answer in ((token, DENIED), (None, empty)):
        TAP.equal(
            error_of(lambda: lock(waiting.client, b'theirs')),
            answer,
            'a call on the same connection has the permissions of its own token',
        )
    waiting.future.cancel()
    waiting = Call(
        server, 'v3lockpb.Lock/Lock', L.LockRequest(name=b'mine'), token=token
    )
    gets_in_line(
        root, b'mine/', 2, 'a user joins the queue of a permitted lock'
    )
    stub = user.stub('v3electionpb.Election/Observe')
    stream = stub(
        C.LeaderRequest(name=b'mine'),
        timeout=60 * claviger.SLOW,
        metadata=[('token', token)],
    )
    next(stream)
    root.call('Auth/UserRevokeRole', name='user', role='user')
    unlock(root, get(root, b'mine/')[0].key)
    TAP.equal(
        waiting.result(),
        DENIED,
        'a user who loses the permission while waiting does not get the lock',
    )
    TAP.equal(
        error_of(lambda: next(stream)),
        DENIED,
        'an Observe stream is terminated when its user loses the permission',
    )
    root.call('Auth/AuthDisable')


def test_token_ends():
    """Who observes or waits does so beyond the idle time of the token."""
    ttl = int(3 * claviger.SLOW)
    server = claviger.Server(args=['--auth-token-ttl', str(ttl)]).start()
    c = claviger.Client(server)
    c.call('Auth/UserAdd', name='root', password='root')
    c.call('Auth/UserGrantRole', user='root', role='root')
    leader = campaign(c, b'e', b'1', c.grant_lease())
    held, lease = lock(c, b'l', c.grant_lease()).key, c.grant_lease()
    c.call('Auth/AuthEnable')

    def log_in():
        return (
            claviger.Client(server)
            .call('Auth/Authenticate', name='root', password='root')
            .token
        )

    c.token = log_in()
    stub = c.stub('v3electionpb.Election/Observe')
    stream = stub(
        C.LeaderRequest(name=b'e'),
        timeout=60 * claviger.SLOW,
        metadata=c.metadata(),
    )
    waiting = Call(
        server,
        'v3lockpb.Lock/Lock',
        L.LockRequest(name=b'l', lease=lease),
        token=c.token,
    )
    gets_in_line(
        c,
        b'l/',
        2,
        'a client joins the queue of a lock with a short-lived token',
    )
    TAP.equal(
        next(stream).kv.value,
        b'1',
        'a client observes an election with a short-lived token',
    )

    def use_when_expired():
        """Polling would renew the token.  The server learns of the last use up
        to an eighth of the TTL later, or later still on a slow machine: then
        this use renews the token, and the caller tries again."""
        expires_at = time.monotonic() + ttl * 9 / 8 + 0.5
        wait_until(lambda: time.monotonic() > expires_at)
        return error_of(lambda: get(c, b'l/'))

    TAP.equal(
        wait_until(use_when_expired),
        (S.UNAUTHENTICATED, 'etcdserver: invalid auth token'),
        'the token expires although its Lock and Observe calls are open',
    )
    c.token = log_in()
    proclaim(c, leader, b'2')
    TAP.equal(
        next(stream).kv.value,
        b'2',
        'an observer still receives updates after its token has expired',
    )
    c.token = log_in()
    unlock(c, held)
    TAP.ok(
        not isinstance(waiting.result(), tuple),
        'a waiter still gets the lock after its token has expired',
        str(waiting.result()),
    )
    stream.cancel()
    c.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def test_middle_leaves(server, c):
    """The last of three clients waits for the second, and then anew for the
    first."""
    held = lock(c, b'middle', c.grant_lease()).key
    leases, calls = [c.grant_lease(), c.grant_lease()], []
    for lease in leases:
        calls.append(
            Call(
                server,
                'v3lockpb.Lock/Lock',
                L.LockRequest(name=b'middle', lease=lease),
            )
        )
        gets_in_line(
            c,
            b'middle/',
            len(calls) + 1,
            'a client joins a queue whose middle waiter will leave',
        )
    wait_until(lambda: watched_ranges(server) == 4)
    c.revoke_lease(leases[0])
    wait_until(lambda: watched_ranges(server) <= 2)
    unlock(c, held)
    TAP.equal(
        [isinstance(call.result(), tuple) for call in calls],
        [True, False],
        'the last waiter gets the lock after the one before it loses its lease',
    )


def test_waits_first():
    """Who waits is no connection that has nothing to ask, though it has not got
    anything yet."""
    server = claviger.Server(args=['--first-request-timeout', '1s']).start()
    c = claviger.Client(server)
    lock(c, b'first', c.grant_lease())
    waiting = [
        Call(server, 'v3lockpb.Lock/Lock', L.LockRequest(name=b'first')),
        Call(
            server,
            'v3electionpb.Election/Campaign',
            C.CampaignRequest(name=b'first', value=b'v'),
        ),
    ]
    http = jsonclient.JsonClient(server)
    seen = []
    thread = threading.Thread(
        target=lambda: seen.append(
            http.call('v3lockpb.Lock/Lock', name=b'first')
        )
    )
    thread.start()
    observer = claviger.Client(server)
    stub = observer.stub('v3electionpb.Election/Observe')
    told = stub(C.LeaderRequest(name=b'nobody'), timeout=60 * claviger.SLOW)
    TAP.ok(
        wait_until(
            lambda: len(get(c, b'first/')) == 4
            and watched_ranges(server) == 3 * 2 + 1
        ),
        'Lock, Campaign and Observe wait as the first requests of their connections',
    )
    # the timeout of this connection expires after theirs
    assert rawhttp2.Wire(server).ends(60)
    TAP.equal(
        len(get(c, b'first/')),
        4,
        'waiting calls stay in the queue beyond first_request_timeout',
    )
    c.call('v3electionpb.Election/Campaign', name=b'nobody', value=b'somebody')
    TAP.equal(
        next(told).kv.value,
        b'somebody',
        'an observer receives a leader after first_request_timeout has passed',
    )
    for i in range(3):
        unlock(c, get(c, b'first/')[0].key)
        wait_until(
            lambda: sum(not call.waits() for call in waiting) + len(seen) > i
        )
    TAP.ok(
        all(not isinstance(call.result(), tuple) for call in waiting),
        'gRPC Lock and Campaign calls succeed after waiting beyond first_request_timeout',
        str([call.result() for call in waiting]),
    )
    thread.join(20 * claviger.SLOW)
    TAP.ok(
        seen and seen[0].key.startswith(b'first/'),
        'an HTTP Lock call succeeds after waiting beyond first_request_timeout',
    )
    told.cancel()
    for client in (observer, c, http):
        client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def main():
    server = claviger.Server().start()
    c = claviger.Client(server)
    test_lock(server, c)
    test_middle_leaves(server, c)
    test_election(server, c)
    test_auth(server, c)
    test_token_ends()
    test_waits_first()
    blocked = c.grant_lease()
    lock(c, b'end', blocked)
    waiting = Call(
        server,
        'v3lockpb.Lock/Lock',
        L.LockRequest(name=b'end', lease=c.grant_lease()),
    )
    gets_in_line(
        c, b'end/', 2, 'a client joins the queue of a lock before the shutdown'
    )
    c.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.equal(
        waiting.result(),
        (S.UNAVAILABLE, 'etcdserver: server stopped'),
        'a shutdown ends a waiting Lock call with an error instead of waiting for it',
    )
    server.start()
    TAP.equal(
        [kv.lease for kv in get(claviger.Client(server), b'end/')],
        [blocked],
        'a held lock survives a restart, but a position in the queue does not',
    )
    server.stop()
    TAP.done()


main()
