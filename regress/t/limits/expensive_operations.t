#!/usr/bin/python3
"""One client's expensive operations do not delay another client: they wait
outside the log, in turns, while cheap ones pass, and those that nobody waits
for any more are dropped before they reach the log.  Apply is held meanwhile, so
nothing depends on the clock."""
import os

import claviger
from claviger import error_of, metric, pb, wait_until
from claviger.auth import access
from claviger.storage import logfiles

TAP = claviger.Tap()
# more than the estimate looks at, so the most is assumed
KEYS, EXPENSIVE = 300, 12
THROTTLED, WITHDRAWN, PROPOSED = (
    'claviger_proposals_%stotal' % s for s in ('throttled_', 'withdrawn_', '')
)
REQUESTS = 'claviger_requests_total'


def later(client, method, request):
    call = client.stub('KV/' + method)
    return call.future(
        request,
        timeout=120 * claviger.SLOW,
        metadata=client.metadata(),
    )


def put_later(client, key):
    return later(client, 'Put', pb.PutRequest(key=key, value=b'v'))


def expensive_later(client, key):
    """A put, and all values of a range that is larger than the estimate looks
    at."""
    return later(
        client,
        'Txn',
        pb.TxnRequest(
            success=[
                pb.RequestOp(request_put=pb.PutRequest(key=key)),
                pb.RequestOp(
                    request_range=pb.RangeRequest(key=b'k', range_end=b'l')
                ),
            ]
        ),
    )


def version(client, key):
    return sum(kv.version for kv in client.range(key).kvs)


def revision(call):
    return call.result().header.revision


def users_take_turns(server, points):
    """alice has many connections, and root has one."""
    access.set_up_auth(server)
    root = claviger.Client(
        server, token=claviger.token_of(server, 'root', 'root')
    )
    root.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=claviger.authpb.Permission(permType=0, key=b'k', range_end=b'l'),
    )
    token = claviger.token_of(server, 'alice', 'alice')
    alices = [claviger.Client(server, token=token) for _ in range(EXPENSIVE)]
    for client in alices:
        client.range(b'a')

    def behind_alice(alices_calls, n_throttled, roots, count_arrivals):
        """How many of alice's operations are applied before one of root, which
        is sent last."""
        hold = points.arm('apply-before-batch', 'hold')
        throttled = metric(server, THROTTLED)
        requests = metric(server, REQUESTS)
        calls = alices_calls()
        wait_until(lambda: metric(server, REQUESTS) >= requests + len(calls))
        TAP.ok(
            wait_until(
                lambda: metric(server, THROTTLED) >= throttled + n_throttled
            ),
            "a user's expensive operations on many connections are throttled",
        )
        seen = count_arrivals()
        last = roots(root, b'turn')
        assert wait_until(lambda: count_arrivals() > seen)
        os.unlink(hold)
        return sum(revision(call) < revision(last) for call in calls)

    n = behind_alice(
        lambda: [expensive_later(client, b'a') for client in alices],
        EXPENSIVE - 1,
        expensive_later,
        lambda: metric(server, THROTTLED),
    )
    TAP.ok(
        n <= 2,
        'more connections give a user no larger share of expensive operations',
        str(n),
    )
    large = pb.PutRequest(key=b'a', value=b'v' * 1400000)
    # PROPOSED would also count the entries for the usage record
    n = behind_alice(
        lambda: [later(client, 'Put', large) for client in alices * 2],
        5,
        put_later,
        lambda: len(logfiles.entries(server.data, '--kind=put', '--user=root')),
    )
    TAP.ok(
        n == 14,
        'large puts are throttled by size over all connections of a user, at 19 MB',
        str(n),
    )


def main():
    points = claviger.Points([('apply-before-batch', 'hold')])
    # requests wait for longer than any machine needs here
    server = claviger.Server(
        args=['--election-timeout=50000'] + claviger.CHEAP_LOGINS,
        env=points.env(),
    ).start()
    greedy, other, honest = (claviger.Client(server) for _ in range(3))
    for client in (greedy, other, honest):
        client.range(b'k')
    greedy.call(
        'KV/Txn',
        success=[
            pb.RequestOp(request_put=pb.PutRequest(key=b'k%03d' % i))
            for i in range(100)
        ],
    )
    for i in range(100, KEYS):
        greedy.put(b'k%03d' % i, b'v')

    def reaches(name, n):
        return wait_until(lambda: metric(server, name) >= n)

    proposed = metric(server, PROPOSED)
    hold = points.arm('apply-before-batch', 'hold')
    first = expensive_later(greedy, b'hit')
    TAP.ok(
        reaches(PROPOSED, proposed + 1),
        'the first expensive operation is proposed immediately',
    )
    requests = metric(server, REQUESTS)
    calls = [expensive_later(greedy, b'hit') for _ in range(EXPENSIVE)]
    TAP.ok(
        reaches(REQUESTS, requests + EXPENSIVE) and reaches(THROTTLED, 1),
        'further expensive operations are throttled before they reach the log',
    )
    put = put_later(honest, b'cheap')
    TAP.ok(
        reaches(PROPOSED, proposed + 2),
        "another client's cheap put overtakes the throttled operations",
    )

    for call in calls:
        call.cancel()
    TAP.ok(
        reaches(WITHDRAWN, EXPENSIVE),
        'throttled operations are dropped when the client cancels them',
    )
    requests = metric(server, REQUESTS)
    waiting = [expensive_later(greedy, b'mine') for _ in range(EXPENSIVE)]
    TAP.ok(
        reaches(REQUESTS, requests + EXPENSIVE),
        'the server receives a second batch of expensive operations',
    )
    turn = expensive_later(other, b'turn')
    TAP.ok(
        reaches(REQUESTS, requests + EXPENSIVE + 1),
        "the server receives another client's expensive operation",
    )
    TAP.equal(
        metric(server, PROPOSED),
        proposed + 2,
        'no throttled operation is proposed while apply is held',
    )
    os.unlink(hold)

    TAP.equal(
        [error_of(call.result) for call in [first, put, turn] + waiting],
        [None] * (3 + EXPENSIVE),
        'all throttled operations succeed when apply resumes',
    )
    TAP.equal(version(honest, b'hit'), 1, 'no cancelled operation was applied')
    TAP.ok(
        revision(turn) <= sorted(map(revision, waiting))[1],
        "a client's expensive operation does not wait for another client's whole queue",
    )

    # what is in the log makes later ones expensive: a value that grows, read
    # many times at once
    hold = points.arm('apply-before-batch', 'hold')
    proposed = metric(server, PROPOSED)
    throttled = metric(server, THROTTLED)
    grow = later(
        greedy, 'Put', pb.PutRequest(key=b'grows', value=b'v' * 1000000)
    )
    TAP.ok(
        reaches(PROPOSED, proposed + 1),
        'a large put is proposed while apply is held',
    )
    reads = [
        later(
            greedy,
            'Txn',
            pb.TxnRequest(
                success=[pb.RequestOp(request_put=pb.PutRequest(key=b'mine'))]
                + [pb.RequestOp(request_range=pb.RangeRequest(key=b'grows'))]
                * 20
            ),
        )
        for _ in range(2)
    ]
    TAP.ok(
        reaches(THROTTLED, throttled + 1),
        'transactions that read a large, not yet applied value are throttled',
    )
    os.unlink(hold)
    TAP.equal(
        [error_of(call.result) for call in [grow] + reads],
        [None] * 3,
        'the throttled reads of a large value succeed when apply resumes',
    )

    # the client goes away with everything open
    hold = points.arm('apply-before-batch', 'hold')
    proposed = metric(server, PROPOSED)
    before = claviger.backends(server)
    leaving = claviger.Client(server)
    leaving.range(b'k')
    (backend,) = claviger.backends(server) - before
    throttled = metric(server, THROTTLED)
    calls = [expensive_later(leaving, b'left') for _ in range(EXPENSIVE)]
    TAP.ok(
        reaches(THROTTLED, throttled + 1),
        'the operations of a client that will disconnect are throttled',
    )
    leaving.close()
    TAP.ok(
        claviger.are_gone(server, {backend}),
        'the backend of a client with throttled operations exits when it disconnects',
    )
    os.unlink(hold)
    honest.put(b'after', b'v')
    TAP.equal(
        (metric(server, PROPOSED) - proposed, version(honest, b'left')),
        (2, 1),
        'the throttled operations of a disconnected client are not applied',
    )
    for client in (greedy, other, honest):
        client.close()
    users_take_turns(server, points)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
