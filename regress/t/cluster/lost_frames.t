#!/usr/bin/python3
# check-long: run LONG=1
"""A client is served although a request between members, or its reply, is lost.

A request that nobody repeats fails after request_timeout, which is seven
election timeouts.  With LONG the test also demands that no client waits much
longer than one election timeout.
"""
import concurrent.futures
import time

import claviger
from claviger import Cluster, error_of
from claviger.faults.framerelay import KINDS, FrameRelays
from claviger.server.catchup import forget_log

TAP = claviger.Tap()
POOL = concurrent.futures.ThreadPoolExecutor(8)
ELECTION_SECONDS = 1
# Losing all frames for this time makes sure that neither a heartbeat nor a
# third member stands in for the client's frame.
LOSS_SECONDS = 0.15
# less than the election timeout of start_with_long_timeouts()
DEADLINE_SECONDS = 30
LEASE = 7

CALLS = {
    'a put': lambda member: member.put(
        'key', 'value', timeout=DEADLINE_SECONDS
    ),
    'a read': lambda member: member.get('key', timeout=DEADLINE_SECONDS),
    'a keepalive': lambda member: next(
        member.keep_alive([LEASE], DEADLINE_SECONDS)
    ),
    'TimeToLive': lambda member: member.call(
        'Lease/LeaseTimeToLive', timeout=DEADLINE_SECONDS, ID=LEASE
    ),
}
# The calls at a follower that wait for each kind of frame.
AWAITED = {
    'MESSAGE_FORWARD': ['a put'],
    'MESSAGE_APPEND': ['a put'],
    'MESSAGE_APPEND_RESULT': ['a put'],
    'MESSAGE_COMMIT': ['a put'],
    'MESSAGE_READ_INDEX': ['a read'],
    'MESSAGE_READ_INDEX_RESULT': ['a read'],
    'MESSAGE_READ': ['a keepalive'],
    'MESSAGE_READ_RESULT': ['a keepalive'],
    'PEER_FRAME_LEASE_BATCH': ['a keepalive', 'TimeToLive'],
    'PEER_FRAME_LEASE_REPLY': ['a keepalive', 'TimeToLive'],
}
ELECTION = ['MESSAGE_TIMEOUT_NOW', 'MESSAGE_VOTE', 'MESSAGE_VOTE_RESULT']
SNAPSHOT = 'MESSAGE_SNAPSHOT'
# These reports are sent again and again, or in the case of the hashes, no
# client waits for them.
NOT_AWAITED = [
    'PEER_FRAME_PROGRESS',
    'PEER_FRAME_MATCH',
    'PEER_FRAME_STATUS',
    'PEER_FRAME_PROBE',
    'PEER_FRAME_HASH',
]


def check_wait(what, seconds, timeouts):
    """In check-long, a wait may exceed so many election timeouts by half of
    one."""
    print('# %s: %.2f s' % (what, seconds))
    if claviger.LONG:
        TAP.ok(
            seconds < (timeouts + 0.5) * ELECTION_SECONDS,
            '%s waits for about %d s at most'
            % (what, timeouts * ELECTION_SECONDS),
            seconds,
        )


def timed(work):
    """Returns the gRPC error, and the seconds that the work took."""
    began = time.monotonic()
    return error_of(work), time.monotonic() - began


def test_call(cluster, kind, name):
    follower = cluster.followers()[0]
    with cluster.links.losing(kind, LOSS_SECONDS) as losses:
        outcomes = []
        # a heartbeat can make a MESSAGE_COMMIT needless
        cluster.wait(
            lambda: outcomes.append(timed(lambda: CALLS[name](follower)))
            or losses,
            'a ' + kind,
        )
    TAP.is_empty(
        [error for error, _ in outcomes if error],
        '%s succeeds although a %s is lost' % (name, kind),
    )
    check_wait('%s without its %s' % (name, kind), outcomes[-1][1], 1)


def test_election(cluster, kind):
    """Raft repeats a vote after a random time of up to two election timeouts,
    and then any member can win."""
    leader, (target, other) = cluster.leader(), cluster.followers()
    term = leader.status().raftTerm
    with cluster.links.losing(kind, LOSS_SECONDS) as losses:
        move = POOL.submit(
            timed,
            lambda: leader.call('Maintenance/MoveLeader', targetID=target.id),
        )
        cluster.wait(lambda: losses, 'a ' + kind)
        calls = {
            name: POOL.submit(timed, lambda call=call: call(other))
            for name, call in CALLS.items()
        }
        outcomes = {name: call.result() for name, call in calls.items()}
        move_error, move_seconds = move.result()
    TAP.is_empty(
        [(name, error) for name, (error, _) in outcomes.items() if error],
        'calls succeed although a %s is lost' % kind,
    )
    winner = cluster.leader()
    TAP.ok(
        winner.status().raftTerm > term
        and (move_error is None) == (winner is target),
        'MoveLeader reports who has won the election after a %s is lost' % kind,
        move_error,
    )
    timeouts = 1 if kind == 'MESSAGE_TIMEOUT_NOW' else 2
    check_wait(
        'the slowest call without a ' + kind,
        max(seconds for _, seconds in outcomes.values()),
        timeouts,
    )
    check_wait('MoveLeader without a ' + kind, move_seconds, timeouts)


def test_snapshot(cluster):
    late = cluster.followers()[0]
    late.stop()
    forget_log(cluster.others(late))
    offers = lambda: sum(
        n
        for (kind, _, receiver), n in list(cluster.links.seen.items())
        if (kind, receiver) == (SNAPSHOT, late)
    )
    with cluster.links.losing(SNAPSHOT, LOSS_SECONDS) as losses:
        late.launch()
        cluster.wait(
            lambda: losses and offers() > len(losses),
            'a second offer of a snapshot',
        )
        seconds = time.monotonic() - losses[0]
    TAP.equal(
        late.wait_ready().get('later'),
        b'x',
        'a member catches up although the offer of a snapshot is lost',
    )
    check_wait('a member without its ' + SNAPSHOT, seconds, 1)


def test_transfer_to_loser(cluster):
    """The target gets no votes.  The old leader would wait for longer than the
    call's deadline, and only the third member has a short election timeout."""
    leader, (target, other) = cluster.leader(), cluster.followers()
    other.args += ['--election-timeout=1000', '--heartbeat-interval=100']
    other.restart()
    with cluster.links.holding('MESSAGE_VOTE_RESULT', target):
        error = error_of(
            lambda: leader.call(
                'Maintenance/MoveLeader',
                timeout=DEADLINE_SECONDS,
                targetID=target.id,
            )
        )
    TAP.like(
        str(error),
        'leader transfer took too long',
        'MoveLeader fails as soon as another member has won the election',
    )


def test_new_streams(cluster):
    """After a pause, a follower can have both new streams before the leader has
    its own, and the leader's replies are lost.  The timeouts are so long here
    that the calls fail unless the new stream itself makes the follower repeat
    them."""
    leader, follower, seen = (
        cluster.leader(),
        cluster.followers()[0],
        cluster.links.seen,
    )
    leader.call('Lease/LeaseGrant', TTL=9000, ID=LEASE)
    hellos, requests = ('WIRE_REPLY', follower, leader), [
        (kind, follower, leader)
        for kind in ('MESSAGE_READ_INDEX', 'PEER_FRAME_LEASE_BATCH')
    ]
    before = seen.copy()
    with cluster.links.holding('WIRE_REPLY', leader):
        cluster.links.reset(follower)
        cluster.wait(
            lambda: seen[hellos] > before[hellos],
            'a new connection from the leader',
        )
        calls = {
            name: POOL.submit(error_of, lambda name=name: CALLS[name](follower))
            for name in ('a read', 'a keepalive')
        }
        cluster.wait(
            lambda: all(seen[each] > before[each] for each in requests),
            'the requests of the follower',
        )
        # the leader answers in order, so it has now tried to answer the
        # follower
        for _ in range(3):
            CALLS['a keepalive'](leader)
    for name, call in calls.items():
        TAP.equal(
            call.result(),
            None,
            '%s is repeated as soon as the leader can reply on its new stream'
            % name,
        )


def main():
    TAP.equal(
        {*AWAITED, *ELECTION, SNAPSHOT, *NOT_AWAITED},
        KINDS,
        'the test knows every kind of frame',
    )
    cluster = Cluster(3, links=FrameRelays()).start_with_long_timeouts()
    test_new_streams(cluster)
    test_transfer_to_loser(cluster)
    cluster.kill9()
    cluster = Cluster(
        3, ['--snapshot-catchup-entries=0'], links=FrameRelays()
    ).start()
    cluster.leader().call('Lease/LeaseGrant', TTL=9000, ID=LEASE)
    for kind, names in AWAITED.items():
        for name in names:
            test_call(cluster, kind, name)
    for kind in ELECTION:
        test_election(cluster, kind)
    test_snapshot(cluster)
    TAP.done()


main()
