#!/usr/bin/python3
"""The server cleans up after one user without delaying another: keys in a Lock queue, and expired leases.
Apply or the lessor is held meanwhile, so no result depends on the speed of the machine."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'fault'))
import faults
from faults import E, KV, claviger
from claviger import metric, wait_until

TAP = claviger.Tap()
THROTTLED, PROPOSED = 'claviger_proposals_throttled_total', 'claviger_proposals_total'
LEASE = 'etcdserverpb.Lease/'
L = faults.P['v3lockpb']
POINTS = faults.Points([('apply-before-batch', 'hold'), ('lessor-before-revoke', 'hold')])
# LAST_WORDS_MS of backend.c
LAST_WORDS_SECONDS = 5


def start(*args):
    server = claviger.Server(args=list(args) + claviger.CHEAP_LOGINS, env=POINTS.env()).start()
    faults.set_up_auth(server)
    return [server] + [claviger.Client(server, token=faults.token_of(server, name, name)) for name in ('root', 'alice')]


def later(client, method, request):
    return client.channel.unary_unary('/' + method).future(request.SerializeToString(), metadata=[('token', client.token)])


def count(client, prefix, revision=0):
    request = E.RangeRequest(key=prefix, range_end=prefix + b'\xff', count_only=True, revision=revision)
    return client.call(KV + 'Range', request, E.RangeResponse).count


def put_keys(client, prefix, n, lease=0):
    puts = [E.RequestOp(request_put=E.PutRequest(key=prefix + b'%d' % i, lease=lease)) for i in range(n)]
    return client.call(KV + 'Txn', E.TxnRequest(success=puts), E.TxnResponse).header.revision


def grant(client, seconds):
    return client.call(LEASE + 'LeaseGrant', E.LeaseGrantRequest(TTL=seconds), E.LeaseGrantResponse).ID


def waiters_leave():
    server, root, alice = start('--election-timeout=50000', '--max-txn-ops=300')
    put_keys(alice, b'a-many', 300)

    def waiter(name, n):
        put_keys(root, name + b'/holder', 1)
        client = claviger.Client(server, token=alice.token)
        client.calls = [later(client, 'v3lockpb.Lock/Lock', L.LockRequest(name=name, lease=grant(alice, 9000)))
                        for _ in range(n)]
        assert wait_until(lambda: count(root, name) == n + 1)
        return client

    # the removals of these long keys cost more than the overdraft
    modest, greedy = waiter(b'a-lock1', 1), waiter(b'a-lock2' + b'x' * 100000, 10)
    hold = POINTS.arm('apply-before-batch', 'hold')
    proposed, throttled = metric(server, PROPOSED), metric(server, THROTTLED)
    expensive = E.TxnRequest(success=[E.RequestOp(request_put=E.PutRequest(key=b'a')),
                                 E.RequestOp(request_range=E.RangeRequest(key=b'a-m', range_end=b'a-n'))])
    alice.calls = [later(alice, KV + 'Txn', expensive) for _ in range(2)]
    TAP.ok(wait_until(lambda: metric(server, THROTTLED) > throttled and metric(server, PROPOSED) > proposed),
           'the budget of alice is spent')
    # an entry for the record of use may follow; there is only one until it is applied
    time.sleep(1)
    proposed, backends = metric(server, PROPOSED), claviger.backends(server)
    modest.close()
    TAP.ok(wait_until(lambda: metric(server, PROPOSED) > proposed, 10), "the removal of a waiter's key passes the queue of its user")
    greedy.close()
    time.sleep(LAST_WORDS_SECONDS + 0.5)
    TAP.ok(metric(server, PROPOSED) < proposed + 11, 'removals beyond the overdraft wait')
    os.unlink(hold)
    TAP.ok(wait_until(lambda: count(root, b'a-lock') == 2, 10), 'and are not lost, however long they wait')
    TAP.ok(claviger.are_gone(server, backends - claviger.backends(server)), 'then the slots are free')
    TAP.equal(server.stop(), 0, 'stops in order')


def expired_before_roots(nleases, nkeys):
    """How many leases of alice are revoked before one of root, which has the latest deadline."""
    server, root, alice = start('--max-txn-ops=%d' % nkeys)
    hold = POINTS.arm('lessor-before-revoke', 'hold')
    for i in range(nleases):
        put_keys(alice, b'a%d/' % i, nkeys, grant(alice, 1))
    revision = put_keys(root, b'lock', 1, grant(root, 1))
    # the shortest lease has 2 s, and the lessor's next walk is due a second later
    time.sleep(3.1)
    os.unlink(hold)
    TAP.ok(wait_until(lambda: count(root, b'a') + count(root, b'lock') == 0), 'all leases expire')
    n = next(i for i in range(nleases + 1) if count(root, b'lock', revision + i + 1) == 0)
    server.stop()
    return n


waiters_leave()
before = expired_before_roots(60, 1)
TAP.ok(before <= 22, 'the owners of expired leases take turns', str(before))
before = expired_before_roots(5, 4096)
TAP.ok(before <= 2, 'an owner has one large revoke on its way at a time', str(before))
TAP.done()
