#!/usr/bin/python3
# check-long: tsan
"""kill -9 at named points while leases are granted, used, renewed, revoked and
end: of everything, of the raft worker, of the lessor.  Afterwards no
acknowledged lease is lost, a key is there if and only if its lease is, what
hangs on a lease is what says so, and everything ends in time."""
import os
import time

import claviger
from claviger import wait_until
from claviger.workload.leasework import (
    SHORT,
    User,
    check,
    revoke_long,
    state_of,
)

TAP = claviger.Tap()
# what dies -> where
POINTS = {
    'all': [
        'apply-entry-done',
        'apply-before-publish',
        'apply-after-publish',
        'persist-before-batch',
        'persist-after-batch',
        'logthread-persisted',
        'consensus-lease-renewed',
    ],
    'worker': [
        'apply-entry-done',
        'apply-before-publish',
        'apply-responded',
        'consensus-proposed',
        'consensus-lease-renewed',
        'consensus-lease-checkpointed',
    ],
    'lessor': [
        'lessor-before-revoke',
        'lessor-proposed',
        'auxiliary-attached',
        'auxiliary-loop',
    ],
}
ROUNDS = [(who, point) for who in POINTS for point in POINTS[who]]
ARGS = [
    '--worker-restart-pause=0',
    '--lease-checkpoint-interval=1000',
    '--checkpoint-interval=200ms',
    '--raft-log-segment-bytes=1048576',
    *claviger.CHEAP_LOGINS,
]


def strike(server, points, who, point):
    armed = points.arm(point, 'kill')
    if point == 'auxiliary-attached':
        os.kill(wait_until(lambda: claviger.auxiliary(server, 'lessor')), 9)
    position = os.path.getsize(server.log)
    fired = wait_until(
        lambda: not os.path.exists(armed), 20 * claviger.SLOW, 0.001
    )
    points.disarm(armed)
    if who == 'all':
        server.kill9()
        server.start()
    elif who == 'worker':
        fired = fired and claviger.wait_restart(server, position)
    else:
        wait_until(lambda: claviger.auxiliary(server, 'lessor') is not None)
    return fired


def main():
    names = sorted({point for _, point in ROUNDS})
    points = claviger.Points([(p, 'kill') for p in names])
    server = claviger.Server(args=ARGS, env=points.env()).start()
    total = renewed = 0
    for n, (who, point) in enumerate(ROUNDS):
        users = [User(server, n * 10 + i) for i in range(3)]
        for user in users:
            user.start()
        # meanwhile the short leases of earlier rounds expire
        nleases = 10 if who != 'lessor' else 50
        wait_until(
            lambda: all(
                len(user.leases) >= nleases or not user.is_alive()
                for user in users
            ),
            60,
        )
        # no earlier than this
        restarted = time.time() if who != 'lessor' else 0
        fired = strike(server, points, who, point)
        died = time.time() if who != 'lessor' else 0
        for user in users:
            user.stopping.set()
        for user in users:
            user.end()
        client = claviger.Client(server)
        leases, keys, seen = state_of(client)
        problems = check(users, restarted, died, leases, keys, seen)
        if not fired:
            problems.append(
                'the point did not fire\n' + open(server.log).read()[-2000:]
            )
        granted = sum(len(u.leases) for u in users)
        total += granted
        renewed += sum(u.renewals for u in users)
        # what is left goes
        revoke_long(client, leases)
        TAP.ok(
            not problems,
            'kill of %s at %s: all %d leases and their keys stay consistent'
            % (who, point, granted),
            '\n'.join(problems[:5]),
        )
        client.close()
    client = claviger.Client(server)
    TAP.ok(
        wait_until(
            lambda: state_of(client)[:2] == ({}, {}),
            (SHORT + 30) * claviger.SLOW,
            0.2,
        ),
        'all leases and their keys eventually expire',
        repr(state_of(client)[:2])[:2000],
    )
    TAP.ok(
        total > 100 and renewed > 10,
        'the load was sufficient: %d leases and %d renewals' % (total, renewed),
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
