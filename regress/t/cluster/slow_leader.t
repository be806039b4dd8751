#!/usr/bin/python3
"""A leader whose disk, apply or lessor hangs hands over, while clients write
through the other members.  A follower whose disk hangs answers keepalives."""
import concurrent.futures
import os
import signal

import claviger
from claviger import Cluster, pb
from claviger.client.rpc import padded_txn
from claviger.server import reporters

TAP = claviger.Tap()
LOG, APPLY = 'logthread-before-append', 'apply-before-batch'


def hold(member, point):
    open(os.path.join(member.dir, point), 'w').close()


def release(member, point):
    os.remove(os.path.join(member.dir, point))


def lease_expires(member):
    lease = member.call('Lease/LeaseGrant', TTL=2).ID
    return claviger.wait_until(
        lambda: member.call('Lease/LeaseTimeToLive', ID=lease).TTL == -1,
        step=0.2,
    )


def log_hangs(cluster):
    slow, other = cluster.leader(), cluster.followers()[0]
    hold(slow, LOG)
    TAP.ok(
        lease_expires(other),
        "leases expire even if the leader's log writes hang",
        slow.log_text(),
    )
    release(slow, LOG)


def log_hangs_at_start(cluster):
    """The followers cannot finish their start under such a leader."""
    slow, others = cluster[0], cluster[1:]
    if cluster.leader() is not slow:
        cluster.move_leader(slow)
    slow.put('k', '')
    for member in *others, slow:
        member.kill9()
    hold(slow, LOG)
    for member in others:
        member.args += ['--election-timeout=10000']
    for member in cluster:
        member.launch()
    TAP.ok(
        claviger.wait_until(
            lambda: all(
                ', ready, ' in reporters.status(member) for member in others
            ),
            60,
            0.2,
        )
        and 'transferring leadership' in slow.log_text(),
        'a cluster starts even if the log writes of its first leader hang',
        cluster.logs(),
    )
    release(slow, LOG)
    slow.wait_ready()


def idle_apply_hangs(cluster):
    slow, other = cluster.leader(), cluster.followers()[0]
    hold(slow, APPLY)
    TAP.ok(
        lease_expires(other),
        "leases expire in an idle cluster even if the leader's apply hangs",
        slow.log_text(),
    )
    release(slow, APPLY)


def lessors_hang(cluster):
    """The first two members must not pass the leadership back and forth."""
    if cluster.leader() is not cluster[0]:
        cluster.move_leader(cluster[0])
    lessors = [claviger.auxiliary(member, 'lessor') for member in cluster[:2]]
    for pid in lessors:
        os.kill(pid, signal.SIGSTOP)
    TAP.ok(
        lease_expires(cluster[2]),
        'leases expire if the lessors of the leader and of another member hang',
        cluster.logs(),
    )
    hold(cluster[2], LOG)
    cluster[0].put('k', '')
    TAP.ok(
        claviger.wait_until(
            lambda: cluster[0].status().leader not in (0, cluster[2].id), 30
        ),
        'a leader whose log writes hang hands over even if the lessors of all others hang',
    )
    release(cluster[2], LOG)
    for pid in lessors:
        os.kill(pid, signal.SIGCONT)


def follower_lags(cluster):
    """The state lasts only a few seconds after the log has resumed, so a slow
    machine may need another attempt."""

    def reports():
        position = len(slow.log_text())
        hold(slow, LOG)
        cluster.leader().put('k', '')
        claviger.wait_until(
            lambda: 'WARNING: sending clients' in slow.log_text()[position:], 10
        )
        release(slow, LOG)
        return '%s%s%s' % (
            reporters.status(slow),
            claviger.page(slow, '/readyz')[1],
            claviger.page(slow, '/health?serializable=true')[1],
        )

    slow = cluster.followers()[0]
    TAP.like(
        reports,
        '(?s)^2 of 3 .*, lagging, .*linearizable_read failed: the member cannot store.*"health":"true"',
        'a follower that falls behind does not count as serving and is not ready, but passes the probe that would restart it',
    )


def followers_hang(cluster):
    """Reads need no disk, so they still succeed."""
    leader, followers = cluster.leader(), cluster.followers()
    for member in followers:
        hold(member, LOG)
    claviger.error_of(lambda: leader.put(b'k', timeout=1))
    TAP.like(
        lambda: reporters.status(leader),
        '(?s)^0 of 3 .*, majority lags, ',
        'no member serves while the logs of a majority hang',
    )
    TAP.equal(
        [claviger.page(member, '/readyz')[0] for member in cluster],
        [200] * 3,
        'a lag that a majority shares takes no member out of a load balancer',
    )
    for member in followers:
        release(member, LOG)


def all_hang(cluster):
    """As when the members share their storage."""
    leader = cluster.leader()
    position = len(leader.log_text())
    for member in cluster:
        hold(member, LOG)
    claviger.error_of(lambda: leader.put(b'k', timeout=1))
    TAP.ok(
        claviger.wait_until(
            lambda: all(
                ', majority lags, ' in reporters.status(member)
                for member in cluster
            ),
            30,
            0.2,
        )
        and 'transferring' not in leader.log_text()[position:],
        'a pause of all logs is blamed on no member',
    )
    for member in cluster:
        release(member, LOG)


def apply_hangs(cluster):
    slow, other = cluster.leader(), cluster.followers()[0]
    hold(slow, APPLY)
    # large entries that cost the tables almost nothing
    for _ in range(130):
        other.call('KV/Txn', **padded_txn(b'padded', 1000000))
        if other.status().leader != slow.id:
            break
    TAP.ok(
        other.status().leader != slow.id,
        'a leader whose apply hangs gives up leadership as unapplied entries accumulate',
    )
    release(slow, APPLY)


def follower_hangs(cluster):
    cluster.enable_auth()
    leader, slow = cluster.leader(), cluster.followers()[0]
    kept, revoked = (slow.call('Lease/LeaseGrant', TTL=60).ID for _ in range(2))
    hold(slow, LOG)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        put = pool.submit(claviger.error_of, lambda: slow.put('waits', 'x'))
        cluster.wait(lambda: leader.get('waits'), 'the put')
        leader.call('Lease/LeaseRevoke', ID=revoked)
        new = leader.call('Lease/LeaseGrant', TTL=90).ID
        TAP.equal(
            list(slow.keep_alive([kept, revoked, new] + [kept] * 100)),
            [60, 0, 90] + [60] * 100,
            "a follower whose log writes hang answers keepalives with the leader's TTLs",
        )
        TAP.ok(
            not put.done(),
            "a put through a follower waits while that follower's log writes hang",
        )
        release(slow, LOG)
    TAP.equal(
        put.result(),
        None,
        "the waiting put succeeds when the follower's log writes resume",
    )

    hold(slow, LOG)
    stub = claviger.Client(leader).stub('KV/Put')
    request = pb.PutRequest(key=b'k')
    for _ in range(55):
        for call in [
            stub.future(request, metadata=[('token', cluster.token)])
            for _ in range(200)
        ]:
            call.result()
    TAP.equal(
        list(slow.keep_alive([new])),
        [90],
        'a follower answers keepalives while many entries wait for its disk',
    )
    release(slow, LOG)


def main():
    cluster = Cluster(
        3, ['--raft-log-segment-bytes=8388608', '--worker-stall-timeout=0']
    )
    for member in cluster:
        member.env['CLAVIGER_INJECT'] = ','.join(
            '%s?%s/%s=hold' % (p, member.dir, p) for p in (LOG, APPLY)
        )
    cluster.start()
    for test in (
        log_hangs,
        idle_apply_hangs,
        lessors_hang,
        follower_lags,
        followers_hang,
        all_hang,
        apply_hangs,
        follower_hangs,
        log_hangs_at_start,
    ):
        test(cluster)
        TAP.equal(len(cluster.hashes()), 1, 'the slow member catches up')
        cluster.wait(
            lambda: all(
                reporters.status(member).startswith('3 of 3')
                for member in cluster
            ),
            'all members',
        )
    cluster.kill9()
    TAP.done()


main()
