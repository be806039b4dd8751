#!/usr/bin/python3
"""GRANT ... UNTIL on three members: the end of a role under failovers, wrong
clocks, restarts and restores.

The grants last an hour and the test moves the clocks, so that a slow machine
cannot miss an end.
"""
import concurrent.futures
import time

import claviger
from claviger import Cluster, pb, protos
from claviger.auth import access
from claviger.auth.access import (
    DENIED,
    NO_LEADER,
    outcome,
    reads,
    set_clocks,
    told,
    writes,
)

TAP = claviger.Tap()
LOCKS = protos['v3lockpb']
LATER = 7200
SETUP = '''
    CREATE ROLE temporary; GRANT READWRITE ON PREFIX 'k' TO temporary;
    CREATE ROLE steady; GRANT READ ON KEY 's' TO steady; CREATE USER ann PASSWORD 'ann' IN ROLE steady'''


def grant(cluster, role='temporary'):
    """Set the clocks right and grant the role for an hour.  Returns a token of
    ann."""
    set_clocks(cluster, 0)
    cluster[0].console().ask("GRANT %s TO ann UNTIL '1 hour'" % role)
    cluster.wait_applied()
    return cluster[1].login('ann', 'ann')


def end_of(member):
    return member.ask(
        "SELECT extract(epoch FROM valid_until) FROM memberships WHERE role = 'temporary'"
    )[0][0]


def roles(member):
    return list(member.call('Auth/UserGet', name='ann').roles)


def is_revoked(members):
    return claviger.wait_until(
        lambda: all(
            outcome(lambda: roles(member)) is None
            and roles(member) == ['steady']
            for member in members
        ),
        step=0.05,
    )


def lock(member, token):
    request = LOCKS.LockRequest(
        name=b'k-lock',
        lease=member.call('Lease/LeaseGrant', token=token, TTL=3600).ID,
    )
    claviger.Client(member, token=token).call('v3lockpb.Lock/Lock', request)


def test_statements(cluster, m1, m2, m3):
    ann = grant(cluster)
    end = end_of(m1)
    TAP.equal(
        (roles(m2), writes(cluster, ann)),
        (['steady', 'temporary'], [None] * 3),
        'a role granted with UNTIL permits writes and appears in UserGet',
    )
    m2.call('Auth/UserGrantRole', user='ann', role='temporary')
    session = m3.console()
    session.ask('GRANT temporary TO ann')
    TAP.equal(
        [end_of(member) for member in cluster],
        [end] * 3,
        'UserGrantRole and a plain GRANT do not make a temporary role permanent',
    )
    TAP.like(
        str(session.notices),
        'still expires at',
        'a plain GRANT warns that a temporary role still expires',
    )
    watch = access.open_watch(m2, ann)
    session.ask("GRANT temporary TO ann UNTIL 'infinity'")
    set_clocks(cluster, LATER)
    m1.put('k', 'permanent', token=ann)
    TAP.equal(
        (end_of(m1), told(watch)),
        (None, 'permanent'),
        "UNTIL 'infinity' makes a role permanent, and its watch continues",
    )
    TAP.equal(
        [
            session.error("GRANT temporary TO ann UNTIL '%s'" % text)
            for text in ('2001-01-01', 'soon', '17:00', '8', '2099-02-31')
        ],
        ['22008'] + ['22007'] * 4,
        'UNTIL rejects a time that is past, ambiguous or invalid',
    )
    TAP.like(
        m1.ask("GRANT root TO root UNTIL '1 hour'"),
        '^22023: .* must keep the role root',
        'the role root cannot be granted to the user root with UNTIL',
    )


def test_end(cluster, m1, m2, m3):
    ann = grant(cluster)
    watches = [access.open_watch(member, ann) for member in cluster]
    steady = access.open_watch(m3, ann, 's')
    lock(m1, cluster.token)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiters = [
            pool.submit(outcome, lambda member=member: lock(member, ann))
            for member in cluster
        ]
        cluster.wait(
            lambda: m1.range(b'k-lock/', range_end=b'k-lock0').count == 4,
            'the waiters',
        )
        m1.console().ask("GRANT temporary TO ann UNTIL '2 seconds'")
        TAP.equal(
            [told(watch) for watch in watches],
            [DENIED] * 3,
            'watches are cancelled at every member when the role expires',
        )
        TAP.equal(
            [waiter.result() for waiter in waiters],
            [DENIED] * 3,
            'waiting Lock calls are denied when the role expires',
        )
    TAP.equal(
        reads(cluster, ann) + writes(cluster, ann),
        [DENIED] * 6,
        'reads and writes are denied after the role expires',
    )
    TAP.ok(
        is_revoked(cluster),
        'an expired role is removed from the user at every member',
    )
    m1.put('s', 'steady')
    TAP.equal(
        told(steady),
        'steady',
        'a watch that another role permits continues after the expiry',
    )

    ann = grant(cluster, 'root')
    before = [
        outcome(lambda: member.call('Auth/UserList', token=ann))
        for member in cluster
    ]
    set_clocks(cluster, LATER)
    TAP.equal(
        before
        + [
            outcome(
                lambda: member.call(
                    'Auth/UserGrantRole', token=ann, user='ann', role='root'
                )
            )
            for member in cluster
        ],
        [None] * 3 + [DENIED] * 3,
        'a temporary grant of the role root expires',
    )
    is_revoked(cluster)


def test_without_quorum(cluster, *members):
    cluster[0].console().ask("GRANT clav_console TO ann; PUT 'k2' 'v'")
    ann = grant(cluster)
    alone = cluster.followers()[0]
    end = float(end_of(alone))
    watch = access.open_watch(alone, ann)
    session = alone.console('ann', 'ann')
    session.ask(
        'BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys; FETCH 1 FROM c'
    )
    cluster.isolate(alone)
    TAP.equal(
        reads([alone], ann, serializable=True),
        [None],
        'an isolated member serves reads before the role expires',
    )
    set_clocks([alone], int(end - time.time()) - 1)
    # the backend looks at the moved clock
    watch.send(progress_request=pb.WatchProgressRequest())
    TAP.equal(
        told(watch),
        DENIED,
        'an isolated member cancels a watch when the role expires by its own clock',
    )
    TAP.equal(
        reads([alone], ann, serializable=True),
        [NO_LEADER],
        'an isolated member responds "no leader" to reads after the role expires',
    )
    TAP.equal(
        session.error('FETCH 1 FROM c'),
        '40001',
        'an isolated member fails a cursor after the role expires',
    )
    cluster.heal()
    cluster.leader().console().ask('REVOKE clav_console FROM ann')


def test_wrong_clocks(cluster, *members):
    """cluster/wrong_clock.t has the cases in which the role must stay."""
    ann = grant(cluster)
    leader, (fast, slow) = cluster.leader(), cluster.followers()
    slow.set_clock(-LATER)
    watch = access.open_watch(slow, ann)
    set_clocks([leader, fast], LATER)
    TAP.equal(
        (told(watch), writes([slow], ann)),
        (DENIED, [DENIED]),
        "the clocks of the majority expire a role at a member whose clock is slow",
    )
    is_revoked(cluster)
    set_clocks(cluster, 0)
    TAP.equal(
        writes(cluster, ann),
        [DENIED] * 3,
        'setting the clocks back does not restore an expired role',
    )


def test_failover(cluster, *members):
    ann = grant(cluster)
    leader, others = cluster.leader(), cluster.followers()
    watches = [access.open_watch(member, ann) for member in others]
    leader.kill9()
    set_clocks(others, LATER)
    TAP.ok(
        is_revoked(others),
        'a new leader revokes a role that expired during the failover',
    )
    TAP.equal(
        [told(watch) for watch in watches],
        [DENIED] * 2,
        'watches are cancelled when a role expires during a failover',
    )
    TAP.equal(
        writes([leader.start()], others[0].login('ann', 'ann')),
        [DENIED],
        'the old leader denies the expired role after it rejoins',
    )


def test_restart_and_restore(cluster, m1, m2, m3):
    grant(cluster)
    snapshot = m1.save(cluster.token)
    cluster.stop()
    set_clocks(cluster, LATER)
    cluster.start()
    TAP.equal(
        reads(cluster, m2.login('ann', 'ann')),
        [DENIED] * 3,
        'members that start after the expiry deny the role',
    )
    cluster.stop()

    for seconds, wanted, when in (0, None, 'before'), (LATER, DENIED, 'after'):
        member = Cluster(1, console=True)[0].restore(snapshot)
        member.set_clock(seconds)
        member.start()
        TAP.equal(
            reads([member], member.login('ann', 'ann')),
            [wanted],
            'a snapshot restored %s the expiry applies UNTIL from the first request'
            % when,
        )
        member.stop()

    output = claviger.tool('clav_dump', '--for-etcd', snapshot)[1]
    TAP.like(
        output,
        'user "?ann"? loses role "?temporary"?',
        'clav_dump --for-etcd warns that a temporary role will be lost',
    )
    with open(snapshot, 'rb') as file:
        content = file.read()
    # etcd's message User has a field 3 for each role
    TAP.equal(
        [
            b'\x1a%c%s' % (len(role), role) in content
            for role in (b'steady', b'temporary')
        ],
        [True, False],
        'the part of a snapshot that etcd reads omits a temporary role',
    )


def main():
    cluster = Cluster(3, console=True, links=True)
    set_clocks(cluster, 0)
    cluster.start().enable_auth()
    cluster[0].console().ask(SETUP)
    for test in (
        test_statements,
        test_end,
        test_without_quorum,
        test_wrong_clocks,
        test_failover,
        test_restart_and_restore,
    ):
        test(cluster, *cluster)
    TAP.done()


main()
