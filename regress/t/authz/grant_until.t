#!/usr/bin/python3
"""GRANT ... UNTIL on three members: the end of a role under failovers, wrong clocks, restarts and restores.

The grants last an hour and the test moves the clocks, so that a slow machine cannot miss an end.
"""
import concurrent.futures
import os
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', '..', 'lib'), os.path.join(HERE, '..', '..', 'fault')]
import claviger
import clusterauth
from cluster import Cluster, pb, protos
from clusterauth import DENIED, NO_LEADER, outcome, reads, told, writes

TAP = claviger.Tap()
LOCKS = protos['v3lockpb']
LATER = 7200
SETUP = '''
    CREATE ROLE temporary; GRANT READWRITE ON PREFIX 'k' TO temporary;
    CREATE ROLE steady; GRANT READ ON KEY 's' TO steady; CREATE USER ann PASSWORD 'ann' IN ROLE steady'''


def set_clocks(members, seconds):
    for member in members:
        member.set_clock(seconds)


def grant(cluster, role='temporary'):
    """Set the clocks right and grant the role for an hour.  Returns a token of ann."""
    set_clocks(cluster, 0)
    cluster[0].console().ask("GRANT %s TO ann UNTIL '1 hour'" % role)
    cluster.wait_applied()
    return cluster[1].login('ann', 'ann')


def end_of(member):
    return member.ask("SELECT extract(epoch FROM valid_until) FROM memberships WHERE role = 'temporary'")[0][0]


def roles(member):
    return list(member.call('Auth/UserGet', name='ann').roles)


def is_revoked(members):
    return claviger.wait_until(lambda: all(outcome(lambda: roles(member)) is None and roles(member) == ['steady']
                                           for member in members), step=0.05)


def lock(member, token):
    request = LOCKS.LockRequest(name=b'k-lock', lease=member.call('Lease/LeaseGrant', token=token, TTL=3600).ID)
    claviger.Client(member, token=token).call('v3lockpb.Lock/Lock', request, LOCKS.LockResponse)


def test_statements(cluster, m1, m2, m3):
    ann = grant(cluster)
    end = end_of(m1)
    TAP.equal((roles(m2), writes(cluster, ann)), (['steady', 'temporary'], [None] * 3), 'the role works, and UserGet shows it')
    m2.call('Auth/UserGrantRole', user='ann', role='temporary')
    session = m3.console()
    session.ask('GRANT temporary TO ann')
    TAP.equal([end_of(member) for member in cluster], [end] * 3, 'UserGrantRole and GRANT do not make it permanent')
    TAP.like(str(session.notices), 'still expires at', 'the console says so')
    watch = m2.watch(ann)
    session.ask("GRANT temporary TO ann UNTIL 'infinity'")
    set_clocks(cluster, LATER)
    m1.put('k', 'permanent', token=ann)
    TAP.equal((end_of(m1), told(watch)), (None, 'permanent'), "UNTIL 'infinity' does, and a watch goes on")
    TAP.equal([session.error("GRANT temporary TO ann UNTIL '%s'" % text)
               for text in ('2001-01-01', 'soon', '17:00', '8', '2099-02-31')],
              ['22008'] + ['22007'] * 4, 'the time must be in the future, and clear')
    TAP.like(m1.ask("GRANT root TO root UNTIL '1 hour'"), '^22023: .* must keep the role root', 'the role of root cannot end')


def test_end(cluster, m1, m2, m3):
    ann = grant(cluster)
    watches = [member.watch(ann) for member in cluster]
    steady = m3.watch(ann, 's')
    lock(m1, cluster.token)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiters = [pool.submit(outcome, lambda member=member: lock(member, ann)) for member in cluster]
        cluster.wait(lambda: m1.call('KV/Range', key=b'k-lock/', range_end=b'k-lock0').count == 4, 'the waiters')
        m1.console().ask("GRANT temporary TO ann UNTIL '2 seconds'")
        TAP.equal([told(watch) for watch in watches], [DENIED] * 3, 'watches end at each member when the time has come')
        TAP.equal([waiter.result() for waiter in waiters], [DENIED] * 3, 'and so do the waiters for a lock')
    TAP.equal(reads(cluster, ann) + writes(cluster, ann), [DENIED] * 6, 'requests are refused')
    TAP.ok(is_revoked(cluster), 'the role is revoked')
    m1.put('s', 'steady')
    TAP.equal(told(steady), 'steady', 'the watch of another role goes on')

    ann = grant(cluster, 'root')
    before = [outcome(lambda: member.call('Auth/UserList', token=ann)) for member in cluster]
    set_clocks(cluster, LATER)
    TAP.equal(before + [outcome(lambda: member.call('Auth/UserGrantRole', token=ann, user='ann', role='root')) for member in cluster],
              [None] * 3 + [DENIED] * 3, 'the role root of another user ends')
    is_revoked(cluster)


def test_without_quorum(cluster, *members):
    cluster[0].console().ask("GRANT clav_console TO ann; PUT 'k2' 'v'")
    ann = grant(cluster)
    alone = cluster.followers()[0]
    end = float(end_of(alone))
    watch = alone.watch(ann)
    session = alone.console('ann', 'ann')
    session.ask('BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys; FETCH 1 FROM c')
    cluster.isolate(alone)
    TAP.equal(reads([alone], ann, serializable=True), [None], 'a member without a quorum serves reads before the end')
    alone.set_clock(int(end - time.time()) - 1)
    watch.send(progress_request=pb.WatchProgressRequest())      # the backend looks at the moved clock
    TAP.equal(told(watch), DENIED, 'its own clock ends a watch')
    TAP.equal(reads([alone], ann, serializable=True), [NO_LEADER], 'and reads; such a member sends the client to another')
    TAP.equal(session.error('FETCH 1 FROM c'), '40001', 'and a cursor')
    cluster.heal()
    cluster.leader().console().ask('REVOKE clav_console FROM ann')


def test_wrong_clocks(cluster, *members):
    ann = grant(cluster)
    leader, (fast, right) = cluster.leader(), cluster.followers()
    watch = fast.watch(ann)
    fast.set_clock(LATER)
    TAP.equal(writes([fast, leader, right], ann), [DENIED, None, None], 'a follower whose clock is fast refuses alone')
    TAP.equal(told(watch), DENIED, 'its watch gets no further event')
    TAP.equal(len(cluster.hashes()), 1, 'it still applies the writes at other members')

    ann = grant(cluster)
    right.set_clock(-LATER)
    watch = right.watch(ann)
    leader.set_clock(LATER)
    TAP.equal((told(watch), writes([right], ann)), (DENIED, [DENIED]), "the leader's clock ends the role at a slow member")
    set_clocks(cluster, 0)
    TAP.equal(writes(cluster, ann), [DENIED] * 3, 'a clock that goes back does not return the role')


def test_failover(cluster, *members):
    ann = grant(cluster)
    leader, others = cluster.leader(), cluster.followers()
    watches = [member.watch(ann) for member in others]
    leader.kill9()
    set_clocks(others, LATER)
    TAP.ok(is_revoked(others), 'the leader dies at the end, and the next one revokes the role')
    TAP.equal([told(watch) for watch in watches], [DENIED] * 2, 'the watches end')
    TAP.equal(writes([leader.start()], ann), [DENIED], 'the old leader returns without the role')


def test_restart_and_restore(cluster, m1, m2, m3):
    ann = grant(cluster)
    snapshot = m1.save(cluster.token)
    cluster.stop()
    # Only m1 sees the end.  It joins as a follower, so no entry revokes the role.
    cluster.start([m2, m3])
    m1.set_clock(LATER)
    m1.start()
    TAP.equal(reads([m1, m2], m2.login('ann', 'ann')), [DENIED, None], 'after a start an ended role gives nothing, even unrevoked')
    cluster.stop()

    for seconds, wanted, when in (0, None, 'before'), (LATER, DENIED, 'after'):
        member = Cluster(1, kind=clusterauth.Member)[0].restore(snapshot)
        member.set_clock(seconds)
        member.start()
        TAP.equal(reads([member], member.login('ann', 'ann')), [wanted], 'the first request of a restore %s the end' % when)
        member.stop()

    output = claviger.run(os.path.join(claviger.BINDIR, 'clav_dump'), '--for-etcd', snapshot)[1]
    TAP.like(output, 'user "?ann"? loses role "?temporary"?', 'clav_dump --for-etcd warns of the role')
    with open(snapshot, 'rb') as file:
        content = file.read()
    # etcd's message User has a field 3 for each role
    TAP.equal([b'\x1a%c%s' % (len(role), role) in content for role in (b'steady', b'temporary')], [True, False],
              'the part of the snapshot that etcd reads lacks the role')


def main():
    cluster = Cluster(3, kind=clusterauth.Member, links=True)
    set_clocks(cluster, 0)
    cluster.start().enable_auth()
    cluster[0].console().ask(SETUP)
    for test in test_statements, test_end, test_without_quorum, test_wrong_clocks, test_failover, test_restart_and_restore:
        test(cluster, *cluster)
    TAP.done()


main()
