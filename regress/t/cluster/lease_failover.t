#!/usr/bin/python3
"""Leases, locks and elections through changes of the leader."""
import concurrent.futures
import os
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
from claviger import error_of
from cluster import Cluster, pb

TAP = claviger.Tap()
POOL = concurrent.futures.ThreadPoolExecutor(8)
LONG = 1000


def grant(member, seconds):
    return member.call('Lease/LeaseGrant', TTL=seconds).ID


def keep_alive(member, lease):
    return claviger.Client(member).first('etcdserverpb.Lease/LeaseKeepAlive', pb.LeaseKeepAliveRequest(ID=lease),
                                         pb.LeaseKeepAliveResponse, True).TTL


def time_to_live(member, lease):
    return member.call('Lease/LeaseTimeToLive', ID=lease).TTL


def hold_file(member):
    return os.path.join(member.dir, 'hold-apply')


def test_renewal_before_expiry(cluster):
    """The leader's apply stands still, so its clock runs out while a follower answers keepalives."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    lease = grant(leader, 3)
    open(hold_file(leader), 'w').close()
    end = time.monotonic() + 4.5
    promised = 0
    while time.monotonic() < end:
        began = time.monotonic()
        if keep_alive(follower, lease) > 0:
            promised = began + 3
        time.sleep(0.5)
    os.unlink(hold_file(leader))
    cluster.wait(lambda: time_to_live(follower, lease) == -1, 'the end of the lease')
    TAP.ok(time.monotonic() >= promised, 'a lease renewed through a follower does not expire early while the leader lags')
    TAP.equal(keep_alive(follower, lease), 0, 'an expired lease cannot be renewed')


def test_time_is_kept(cluster, idle, renewed):
    """Both leases are some seconds old."""
    before = max(time_to_live(member, idle) for member in cluster)
    began = time.monotonic()
    keep_alive(cluster.followers()[0], renewed)
    leader = cluster.move_leader(cluster.followers()[1])
    TAP.ok(0 < time_to_live(leader, idle) <= before < LONG - 3, 'a leadership transfer does not extend a lease')
    for member in cluster:
        member.restart()
        other = cluster.others(member)[0]
        TAP.ok(claviger.wait_until(lambda: time_to_live(member, idle) <= time_to_live(other, idle) + 3, step=0.1),
               '%s knows the remaining TTL of a lease after its restart' % member)
    TAP.ok(all(time_to_live(member, renewed) + 1 >= LONG - (time.monotonic() - began) for member in cluster),
           'a lease renewal survives a leadership transfer and the restart of each member')


class Waiter:
    """etcdctl lock or elect with all endpoints.  It prints when it has won."""

    def __init__(self, cluster, position, command, *arguments):
        self.path = os.path.join(cluster[0].dir, '%s-%d' % (command, position))
        with open(self.path, 'w') as output:
            self.process = subprocess.Popen(
                ['etcdctl', '--endpoints=' + ','.join(m.url for m in cluster), command, command, *arguments],
                env=claviger.etcdctl_environment(), stdout=output, stderr=subprocess.DEVNULL)
        keys = {'key': command.encode() + b'/', 'range_end': command.encode() + b'0'}
        cluster.wait(lambda: cluster[0].call('KV/Range', **keys).count == position, 'the key of ' + command)

    def has_won(self):
        return os.path.getsize(self.path) > 0


def test_death_of_leader(cluster, idle):
    pairs = {command: [Waiter(cluster, position, command, argument) for position in (1, 2)]
             for command, argument in (('lock', '--ttl=60'), ('elect', 'me'))}
    try:
        cluster.wait(lambda: all(first.has_won() for first, _ in pairs.values()), 'the winners')
        old = cluster.leader()
        before = max(time_to_live(member, idle) for member in cluster)
        short = grant(old, 2)
        old.kill9()
        new = cluster.leader()
        TAP.ok(0 < time_to_live(new, idle) <= before, 'a crash of the leader does not extend a lease')
        TAP.ok(claviger.wait_until(lambda: time_to_live(new, short) == -1, step=0.1),
               'the new leader expires a lease granted by the crashed leader')
        for command, (first, second) in pairs.items():
            TAP.ok(first.process.poll() is None and not second.has_won(),
                   'etcdctl %s: the holder keeps its place when the leader crashes' % command)
            first.process.send_signal(signal.SIGINT)
            TAP.ok(claviger.wait_until(second.has_won, 90),
                   'etcdctl %s: the next waiter wins when the holder exits' % command)
    finally:
        for waiter in sum(pairs.values(), []):
            waiter.process.kill()


def test_without_quorum(cluster, lease):
    last = cluster.leader()
    cluster.followers()[0].pause()
    as_leader = POOL.submit(error_of, lambda: keep_alive(last, lease))
    cluster.wait(lambda: getattr(last.status(), 'errors', None) == ['etcdserver: no leader'], 'the error in Status')
    calls = {'KeepAlive': lambda: keep_alive(last, lease), 'TimeToLive': lambda: time_to_live(last, lease),
             'MemberPromote': lambda: last.call('Cluster/MemberPromote', ID=1)}
    errors = POOL.map(error_of, calls.values())
    TAP.ok(lease in [found.ID for found in last.call('Lease/LeaseLeases').leases], 'LeaseLeases works without a quorum')
    TAP.equal(error_of(lambda: last.call('Cluster/MemberAdd', peerURLs=['http://127.0.0.1:1']))[1],
              'etcdserver: unhealthy cluster', 'MemberAdd fails with "unhealthy cluster" without a quorum')
    for name, error in zip(calls, errors):
        TAP.equal(error and error[1], 'etcdserver: no leader', 'without a quorum the error is "no leader" for ' + name)
    TAP.ok(as_leader.result(), 'a leader that has just lost its majority renews no lease')


def main():
    cluster = Cluster(3)
    for member in cluster:
        member.env['CLAVIGER_INJECT'] = 'apply-before-batch?%s=hold' % hold_file(member)
    cluster.start()
    idle, renewed = grant(cluster[0], LONG), grant(cluster[1], LONG)
    test_renewal_before_expiry(cluster)
    test_time_is_kept(cluster, idle, renewed)
    test_death_of_leader(cluster, idle)
    test_without_quorum(cluster, renewed)
    cluster.kill9()
    TAP.done()


main()
