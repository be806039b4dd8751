#!/usr/bin/python3
"""Leases, locks and elections through changes of the leader."""
import concurrent.futures
import contextlib
import os
import signal
import subprocess
import time

import claviger
from claviger import Cluster, error_of

TAP = claviger.Tap()
POOL = concurrent.futures.ThreadPoolExecutor(8)
LONG = 1000
OUTAGE = 4
LOG, APPLY = 'logthread-before-append', 'apply-before-batch'


def keep_alive(member, lease):
    return next(member.keep_alive([lease]))


def time_to_live(member, lease):
    return member.call('Lease/LeaseTimeToLive', ID=lease).TTL


@contextlib.contextmanager
def holding(point, members):
    paths = [os.path.join(member.dir, point) for member in members]
    for path in paths:
        open(path, 'w').close()
    yield
    for path in paths:
        os.unlink(path)


def wait_past(moment):
    claviger.wait_until(lambda: time.monotonic() > moment, step=0.1)


def test_without_disks(cluster):
    follower, down = cluster.followers()
    ttls = [LONG + number % 3 for number in range(20)]
    leases = [follower.grant_lease(ttl) for ttl in ttls]
    down.pause()
    with holding(LOG, cluster):
        TAP.equal(
            list(follower.keep_alive((leases + [1]) * 50)),
            (ttls + [0]) * 50,
            'keepalives are answered in order while a member is down and no log can be written',
        )
    down.resume()


def test_deferred_renewal(cluster):
    """The first keepalive after a transfer needs the log, which no majority can
    write for longer than the TTL."""
    began = time.monotonic()
    recorded = cluster[0].grant_lease(4)
    wait_past(time.monotonic() + 1)
    leader = cluster.move_leader(cluster.followers()[0])
    other = leader.grant_lease(LONG)
    with holding(LOG, cluster.followers()):
        sent = time.monotonic()
        renewal = POOL.submit(error_of, lambda: keep_alive(leader, recorded))
        wait_past(sent + 4.5)
        ttl = keep_alive(leader, other)
    if sent > began + 3:
        return test_deferred_renewal(cluster)
    renewal.result()
    TAP.equal(
        keep_alive(leader, recorded),
        4,
        'a lease does not expire while its keepalive waits for the log',
    )
    TAP.equal(
        ttl, LONG, 'the keepalives of other leases do not wait for that entry'
    )


def test_grace(cluster):
    """Clients need time to return after the whole cluster was down."""
    lease = cluster[0].grant_lease(50)
    wait_past(time.monotonic() + 5)
    cluster.move_leader(cluster.followers()[0]).put('recorded', '')
    cluster.kill9()
    began = time.monotonic()
    leader = cluster.start().move_leader(cluster.followers()[0])
    TAP.ok(
        time_to_live(leader, lease) + 1 >= 50 - (time.monotonic() - began),
        'a short recorded time is raised after a restart of all members, and a transfer preserves that',
    )


def test_renewal_before_expiry(cluster):
    """The leader's apply stands still, so the clock runs out while a keepalive
    waits for the read index."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    began = time.monotonic()
    lease = leader.grant_lease(3)
    wait_past(began + 1)
    with holding(APPLY, [leader]):
        follower.put('unapplied', '')
        sent = time.monotonic()
        renewal = POOL.submit(keep_alive, follower, lease)
        wait_past(began + 3.3)
    if sent > began + 2.5:
        return test_renewal_before_expiry(cluster)
    TAP.equal(
        renewal.result(),
        3,
        'a lease does not expire while its keepalive waits at the leader',
    )
    cluster.wait(
        lambda: time_to_live(follower, lease) == -1, 'the end of the lease'
    )
    TAP.ok(
        time.monotonic() >= sent + 3,
        'a lease renewed through a follower does not expire early while the leader lags',
    )
    TAP.equal(
        keep_alive(follower, lease), 0, 'an expired lease cannot be renewed'
    )


def check_outage(cluster, what, outage):
    """Apart from the interval between two rounds and the rounding, the outage
    takes no time from a lease."""
    began = time.monotonic()
    lease = cluster[0].grant_lease(LONG)
    with outage:
        wait_past(time.monotonic() + OUTAGE)
    left = time_to_live(cluster.leader(), lease)
    TAP.ok(
        left >= LONG - (time.monotonic() - began - OUTAGE) - 2,
        'leases do not run down while ' + what,
        str(left),
    )


@contextlib.contextmanager
def pausing(members):
    for member in members:
        member.pause()
    yield
    for member in members:
        member.resume()


def test_sole_member():
    """The same leader resumes."""
    cluster = start(1)
    check_outage(cluster, 'the only member is paused', pausing(cluster))

    @contextlib.contextmanager
    def hung_write():
        with holding(LOG, cluster):
            POOL.submit(cluster[0].put, 'waits', '')
            cluster.wait(
                lambda: LOG + ' fires' in cluster[0].log_text(), 'the write'
            )
            yield

    check_outage(cluster, "the only member's disk hangs", hung_write())
    cluster.kill9()


def test_time_is_kept(cluster, idle, renewed):
    """Each transfer may round the time up to a second."""
    cluster.wait(
        lambda: time_to_live(cluster[0], idle) < LONG - 6, 'the lease to age'
    )
    before = time_to_live(cluster[0], idle)
    leader = cluster.move_leader(cluster.followers()[1])
    TAP.ok(
        0 < time_to_live(leader, idle) <= before + 1,
        'a leadership transfer does not restart the clock of a lease',
    )
    began = time.monotonic()
    keep_alive(cluster.followers()[0], renewed)
    leader.kill9()
    cluster.start()
    TAP.ok(
        all(
            time_to_live(member, renewed) + 1
            >= LONG - (time.monotonic() - began)
            for member in cluster
        ),
        'a keepalive removes the recorded time before it is acknowledged, and every member knows the new time',
    )
    short = cluster[0].grant_lease(50)
    cluster.wait(
        lambda: time_to_live(cluster[0], short) < 50 - 3, 'the leases to age'
    )
    began = time.monotonic()
    leader = cluster.leader().restart()
    TAP.ok(
        time_to_live(leader, short) + 1 >= 50 - (time.monotonic() - began),
        'a leader that stops leaves its clients time to reconnect',
    )
    TAP.ok(
        0 < time_to_live(leader, renewed) < LONG - 2,
        'a clean restart of the leader preserves the time of a long lease',
    )
    TAP.ok(
        0 < time_to_live(leader, idle) <= before + 1,
        'a recorded time survives a crash and a restart',
    )


class Waiter:
    """etcdctl lock or elect with all endpoints.  It prints when it has won."""

    def __init__(self, cluster, position, command, *arguments):
        self.path = os.path.join(cluster[0].dir, '%s-%d' % (command, position))
        with open(self.path, 'w') as output:
            self.process = subprocess.Popen(
                [
                    'etcdctl',
                    '--endpoints=' + ','.join(m.url for m in cluster),
                    command,
                    command,
                    *arguments,
                ],
                env=claviger.etcdctl_environment(),
                stdout=output,
                stderr=subprocess.DEVNULL,
            )
        keys = {
            'key': command.encode() + b'/',
            'range_end': command.encode() + b'0',
        }
        cluster.wait(
            lambda: cluster[0].call('KV/Range', **keys).count == position,
            'the key of ' + command,
        )

    def has_won(self):
        return os.path.getsize(self.path) > 0


def test_death_of_leader(cluster):
    pairs = {
        command: [
            Waiter(cluster, position, command, argument) for position in (1, 2)
        ]
        for command, argument in (('lock', '--ttl=60'), ('elect', 'me'))
    }
    try:
        cluster.wait(
            lambda: all(first.has_won() for first, _ in pairs.values()),
            'the winners',
        )
        old = cluster.leader()
        short = old.grant_lease(2)
        old.kill9()
        new = cluster.leader()
        TAP.ok(
            claviger.wait_until(
                lambda: time_to_live(new, short) == -1, step=0.1
            ),
            'the new leader expires a lease granted by the crashed leader',
        )
        for command, (first, second) in pairs.items():
            TAP.ok(
                first.process.poll() is None and not second.has_won(),
                'etcdctl %s: the holder keeps its place when the leader crashes'
                % command,
            )
            first.process.send_signal(signal.SIGINT)
            TAP.ok(
                claviger.wait_until(second.has_won, 90),
                'etcdctl %s: the next waiter wins when the holder exits'
                % command,
            )
    finally:
        for waiter in sum(pairs.values(), []):
            waiter.process.kill()


def test_without_quorum(cluster, lease):
    last = cluster.leader()
    cluster.followers()[0].pause()
    as_leader = POOL.submit(error_of, lambda: keep_alive(last, lease))
    listing = POOL.submit(error_of, lambda: last.call('Lease/LeaseLeases'))
    cluster.wait(
        lambda: getattr(last.status(), 'errors', None)
        == ['etcdserver: no leader'],
        'the error in Status',
    )
    calls = {
        'KeepAlive': lambda: keep_alive(last, lease),
        'TimeToLive': lambda: time_to_live(last, lease),
        'MemberPromote': lambda: last.call('Cluster/MemberPromote', ID=1),
    }
    errors = POOL.map(error_of, calls.values())
    TAP.ok(
        lease in [found.ID for found in last.call('Lease/LeaseLeases').leases],
        'LeaseLeases works without a quorum',
    )
    TAP.equal(
        error_of(
            lambda: last.call(
                'Cluster/MemberAdd', peerURLs=['http://127.0.0.1:1']
            )
        )[1],
        'etcdserver: unhealthy cluster',
        'MemberAdd fails with "unhealthy cluster" without a quorum',
    )
    for name, error in zip(calls, errors):
        TAP.equal(
            error and error[1],
            'etcdserver: no leader',
            'without a quorum the error is "no leader" for ' + name,
        )
    TAP.equal(
        listing.result(),
        None,
        'LeaseLeases succeeds if the quorum is lost during the call',
    )
    TAP.ok(
        as_leader.result(),
        'a leader that has just lost its majority renews no lease',
    )


def start(size):
    cluster = Cluster(size)
    for member in cluster:
        member.env['CLAVIGER_INJECT'] = ','.join(
            '%s?%s/%s=hold' % (point, member.dir, point)
            for point in (LOG, APPLY)
        )
    return cluster.start()


def main():
    cluster = start(3)
    check_outage(cluster, 'there is no quorum', pausing(cluster.followers()))
    idle, renewed = cluster[0].grant_lease(LONG), cluster[1].grant_lease(LONG)
    test_without_disks(cluster)
    test_renewal_before_expiry(cluster)
    test_deferred_renewal(cluster)
    test_grace(cluster)
    test_sole_member()
    test_time_is_kept(cluster, idle, renewed)
    test_death_of_leader(cluster)
    test_without_quorum(cluster, renewed)
    cluster.kill9()
    TAP.done()


main()
