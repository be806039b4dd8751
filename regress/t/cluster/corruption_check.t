#!/usr/bin/python3
# access checks
"""Members compare their state.  One that differs from the majority is repaired,
and without a majority the alarm CORRUPT stops writes.  Equal members never look
different.

A member is made to differ by an injection point at which it skips the next
entry of a client.
"""
import os
import re
import subprocess
import threading

import grpc

import claviger
from claviger import ROOT_PASSWORD, Cluster, authpb, error_of, pb
from claviger.server import catchup

TAP = claviger.Tap()
CORRUPT = (grpc.StatusCode.DATA_LOSS, 'etcdserver: corrupt cluster')
POINTS = {
    'skip': 'apply-skip-entry?%s=error:5',
    'slow': 'corrupt-check-before-hash?%s=hold',
    'stay': 'repair-before-fetch?%s=hold',
    'full': 'repair-before-mark?%s=error:28',
}
ARGS = [
    '--corrupt-check-time=200ms',
    '--heartbeat-interval=50',
    '--election-timeout=500',
    '--snapshot-catchup-entries=50',
    '--strict-reconfig-check=false',
]


def prepare(member):
    member.args.append('--listen-console=unix://%s/.s.PGSQL.2378' % member.dir)
    member.env['CLAVIGER_INJECT'] = ','.join(
        point % os.path.join(member.dir, name) for name, point in POINTS.items()
    )
    return member


def arm(member, name):
    open(os.path.join(member.dir, name), 'w').close()


def disarm(member, name):
    os.unlink(os.path.join(member.dir, name))


def sql(member, query, user='root', password=ROOT_PASSWORD):
    return subprocess.run(
        [
            'psql',
            '-XAt',
            '-h',
            member.dir,
            '-p',
            '2378',
            '-U',
            user,
            '-c',
            query,
            'claviger',
        ],
        env=dict(os.environ, PGPASSWORD=password),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ).stdout.splitlines()


def whole_log(member):
    return member.log_since(0)


def alarms(member):
    return [
        (alarm.memberID, alarm.alarm)
        for alarm in member.call('Maintenance/Alarm').alarms
    ]


def wait_equal(cluster):
    """Wait for a new corruption check in which all running members have the
    same hashes."""
    leader = cluster.leader()
    index = cluster.wait(leader.status, 'a status').raftIndex
    query = (
        "SELECT count(*) FROM corruption_checks WHERE is_latest AND result = 'equal' AND log_index > %d"
        % index
    )
    return cluster.wait(
        lambda: sql(leader, query) == [str(8 * len(cluster.running()))],
        'equal members',
    )


def miss(cluster, victim, change):
    """The victim does not apply the change, which is made through another
    member."""
    victim.get('applied so far')
    victim.log_start = os.path.getsize(victim.log)
    arm(victim, 'skip')
    change(next(member for member in cluster.running() if member is not victim))


def wait_out_of_service(cluster, member):
    cluster.wait(
        lambda: 'repair-before-fetch' in member.log_text(),
        'the repair of %s' % member,
    )


def begin_read(client, cluster):
    """Send a serializable read.  Returns a function that waits for its value,
    which is None after an error."""
    stub = client.stub('KV/Range')
    call = stub.future(
        pb.RangeRequest(key=b'k', serializable=True),
        120 * claviger.SLOW,
        [('token', cluster.token)],
    )
    return lambda: None if call.exception() else call.result().kvs[0].value


def churn(member, stop):
    n = 0
    while not stop.wait(0.02):
        n += 1
        try:
            lease = (
                member.call('Lease/LeaseGrant', TTL=2).ID if n % 4 == 0 else 0
            )
            revision = member.put(
                'load%d' % (n % 7), str(n), lease=lease
            ).header.revision
            member.delete(b'load%d' % (n % 5))
            if n % 6 == 0:
                member.call('KV/Compact', revision=revision)
                member.login('alice', 'alice')
        except grpc.RpcError:
            pass  # the leader has changed


def test_no_false_alarm(cluster):
    steady, (second, third) = cluster.leader(), cluster.followers()
    stop = threading.Event()
    load = threading.Thread(target=churn, args=(steady, stop), daemon=True)
    load.start()
    TAP.ok(
        wait_equal(cluster),
        'corruption checks pass during writes, leases, logins and compactions',
    )

    arm(second, 'slow')
    cluster.wait(
        lambda: 'corrupt-check-before-hash' in second.log_text(),
        'a held version',
    )
    revision = second.put('k', 'later').header.revision
    error_of(lambda: second.call('KV/Compact', revision=revision))
    disarm(second, 'slow')
    TAP.ok(
        wait_equal(cluster),
        'corruption checks pass if a member hashes only after later writes and a compaction',
    )

    second.kill9()
    second.start()
    TAP.ok(
        wait_equal(cluster), 'corruption checks pass after a member has crashed'
    )

    third.stop()
    wait_equal(cluster)
    TAP.equal(
        sql(
            steady,
            "SELECT DISTINCT result FROM corruption_checks WHERE name = '%s'"
            % third,
        ),
        ['missing'],
        'corruption_checks shows a member that is down as missing',
    )
    for n in range(60):
        steady.put('k', str(n))
    catchup.forget_log([steady, second])
    third.start()
    TAP.ok(
        wait_equal(cluster) and 'fetched a snapshot' in third.log_text(),
        'corruption checks pass after a member has fetched a snapshot',
    )

    cluster.remove(third)
    third.kill9()
    prepare(cluster.add()).start()
    TAP.ok(
        wait_equal(cluster), 'corruption checks pass after a member is replaced'
    )
    stop.set()
    load.join()
    cluster.wait(
        lambda: not steady.call('Lease/LeaseLeases').leases,
        'the end of the leases',
    )
    TAP.equal(
        [
            m
            for m in cluster.all_members
            if re.search('(the|no) majority', whole_log(m))
        ]
        + alarms(steady),
        [],
        'no healthy member has logged a difference or raised an alarm',
    )
    TAP.ok(
        claviger.metric(steady, 'claviger_corruption_checks_total') >= 5,
        'corruption checks are counted',
    )
    TAP.equal(
        sql(steady, 'SELECT count(*) FROM corruption_checks', 'alice', 'alice'),
        ['0'],
        'an ordinary user sees no rows in corruption_checks',
    )
    shown = []
    for role in ('clav_status', 'clav_snapshot'):
        steady.call('Auth/UserGrantRole', user='alice', role=role)
        shown += sql(
            steady,
            'SELECT count(*) > 0, count(hash) > 0 FROM corruption_checks',
            'alice',
            'alice',
        )
    TAP.equal(
        shown,
        ['t|f', 't|t'],
        'clav_status shows the results, and the hashes only together with clav_snapshot',
    )


def test_follower(cluster):
    leader, (victim, other) = cluster.leader(), cluster.followers()
    arm(victim, 'stay')
    client = claviger.Client(victim)
    assert begin_read(client, cluster)()
    cluster.cut(victim, other)
    miss(cluster, victim, lambda member: member.put('k', 'missed'))
    wait_out_of_service(cluster, victim)
    cluster.heal()
    state, read = victim.state(), begin_read(client, cluster)
    line = (
        r'member %x \(%s\) differs from the majority at index \d+: keys\b(?! \w{16})'
        % (victim.id, victim)
    )
    TAP.ok(
        cluster.wait(
            lambda: all(re.search(line, whole_log(m)) for m in cluster), line
        ),
        'every member logs which member has diverged',
    )
    leader.put('meanwhile', 'written')

    victim.kill9()
    TAP.ok(
        state != 'ready' and read() is None,
        'a diverged follower stops serving reads, even if it can reach only the leader',
    )
    victim.launch()
    wait_out_of_service(cluster, victim)
    client = claviger.Client(victim)
    state, read = victim.state(), begin_read(client, cluster)
    leader.put('meanwhile', 'written')
    disarm(victim, 'stay')
    wait_equal(cluster)
    TAP.ok(
        state != 'ready' and read() in (None, b'missed'),
        'a diverged follower serves no stale read after a restart',
    )
    TAP.equal(
        [victim.get(key, serializable=True) for key in ('k', 'meanwhile')],
        [b'missed', b'written'],
        'a repaired follower has the missed write and the writes made during its repair',
    )
    TAP.equal(
        sql(
            leader,
            "SELECT name, table_name, is_latest FROM corruption_checks WHERE result = 'differs'",
        ),
        ['%s|keys|f' % victim],
        'corruption_checks still shows the diverged member and table after the repair',
    )
    TAP.ok(
        os.path.exists(victim.data + '/tables.differed/differs'),
        'a repaired member keeps its diverged tables in tables.differed',
    )
    TAP.ok(
        claviger.metric(leader, 'claviger_corruption_checks_failed_total') >= 1,
        'a failed corruption check is counted in the metrics',
    )


def test_leader(cluster):
    victim, other = cluster.leader(), cluster.followers()[0]
    token = victim.login('alice', 'alice')
    victim.put('k', 'by alice', token=token)
    arm(victim, 'stay')
    miss(cluster, victim, lambda member: grant(member, 'READ'))
    wait_out_of_service(cluster, victim)
    TAP.ok(
        cluster.leader(cluster.others(victim)).put('k', 'by root'),
        'a leader whose permissions have diverged is replaced by another member',
    )
    TAP.equal(
        sql(
            other,
            "SELECT name, table_name FROM corruption_checks WHERE result = 'differs'",
        ),
        ['%s|auth' % victim, '%s|roles' % victim],
        'corruption_checks names the diverged auth and roles tables',
    )
    disarm(victim, 'stay')
    wait_equal(cluster)
    TAP.equal(
        error_of(lambda: victim.put('k', 'by alice', token=token))[0],
        grpc.StatusCode.PERMISSION_DENIED,
        'a repaired member enforces the permissions of the majority',
    )
    TAP.equal(
        [m for m in cluster if 'CORRUPT' in whole_log(m)] + alarms(other),
        [],
        'no CORRUPT alarm is raised while a majority agrees',
    )


def test_hindered_repair(cluster):
    victim = cluster.followers()[0]
    arm(victim, 'full')
    miss(cluster, victim, lambda member: member.put('hindered', 'v'))
    victim.wait_exit()
    TAP.ok(
        'so the server is stopping' in victim.log_text(),
        'a member that cannot mark its tables as diverged shuts down',
    )

    open(victim.data + '/tables/differs', 'w').close()
    cluster.isolate(victim)
    victim.launch()
    cluster.wait(lambda: 'fetching a snapshot' in victim.log_text(), 'a fetch')
    TAP.equal(
        victim.stop(),
        0,
        'a diverged member shuts down cleanly while it waits for a snapshot',
    )
    cluster.heal()
    TAP.equal(
        victim.start().get('hindered'),
        b'v',
        'an empty tables/differs file makes a member repair its tables',
    )
    wait_equal(cluster)


def test_no_majority(cluster):
    leader, (victim, absent) = cluster.leader(), cluster.followers()
    absent.stop()
    miss(cluster, victim, lambda member: member.put('k', 'disputed'))
    TAP.equal(
        cluster.wait(lambda: alarms(leader), 'the alarm'),
        [(0, pb.CORRUPT)],
        'the CORRUPT alarm is raised if two members differ while the third is down',
    )
    TAP.equal(
        [error_of(lambda: m.put('k', 'v')) for m in (leader, victim)],
        [CORRUPT] * 2,
        'both disagreeing members reject writes during the CORRUPT alarm',
    )
    TAP.equal(
        [m.get('k') for m in (leader, victim)],
        [b'disputed', b'by root'],
        'both disagreeing members keep their own state and serve reads',
    )
    TAP.ok(
        cluster.wait(
            lambda: '(%s) has no majority' % victim in leader.log_text(),
            'a line',
        ),
        "the leader's log names the member that has no majority",
    )
    TAP.ok(
        leader.call(
            'Maintenance/Alarm', action='DEACTIVATE', alarm='CORRUPT'
        ).alarms
        and cluster.wait(lambda: alarms(leader), 'the alarm'),
        'a cleared CORRUPT alarm is raised again while the members still differ',
    )

    absent.start()
    wait_equal(cluster)
    TAP.equal(
        victim.get('k'),
        b'disputed',
        'the diverged member is repaired when the third member returns',
    )
    TAP.equal(
        error_of(lambda: leader.put('k', 'v')),
        CORRUPT,
        'the CORRUPT alarm stays active after the repair',
    )
    cluster.etcdctl('alarm', 'disarm')
    TAP.ok(
        wait_equal(cluster) and victim.put('k', 'v'),
        'writes succeed after etcdctl alarm disarm',
    )


def test_after_start(cluster):
    """The interval is the default, so only the start of a member compares."""
    TAP.equal(
        cluster.stop(),
        [0] * 3,
        'members that run corruption checks shut down cleanly',
    )
    for member in cluster:
        member.args.remove(ARGS[0])
    cluster.start()
    leader, (second, third) = cluster.leader(), cluster.followers()
    for member in second, third:
        miss(cluster, member, lambda _: leader.put('not on', member.name))
    third.get('applied so far')
    third.restart()
    cluster.wait(lambda: alarms(leader), 'the alarm')
    TAP.equal(
        [error_of(lambda: m.put('k', 'v')) for m in cluster],
        [CORRUPT] * 3,
        'a startup check that finds three different states makes all members reject writes',
    )

    # "After the alarm CORRUPT" in doc/administration/health.md
    second.stop()
    with open(second.data + '/tables/differs', 'w') as mark:
        mark.write('%x\n' % leader.id)
    second.launch()
    catchup.wait_log(third, 'diverged tables')
    cluster.start().etcdctl('alarm', 'disarm')
    TAP.ok(
        third.put('k', 'v') and catchup.are_equal(cluster),
        'all members adopt the state of the member that the operator has chosen',
    )


def grant(member, kind):
    member.call(
        'Auth/RoleGrantPermission',
        name='app',
        perm=authpb.Permission(permType=kind, key=b'k'),
    )


def main():
    cluster = Cluster(3, args=ARGS, links=True)
    for member in cluster:
        prepare(member)
    cluster.start().enable_auth()
    cluster[0].call('Auth/UserAdd', name='alice', password='alice')
    cluster[0].call('Auth/RoleAdd', name='app')
    for role in ('app', 'clav_console'):
        cluster[0].call('Auth/UserGrantRole', user='alice', role=role)
    grant(cluster[0], 'READWRITE')
    for test in (
        test_no_false_alarm,
        test_follower,
        test_leader,
        test_hindered_repair,
        test_no_majority,
        test_after_start,
    ):
        test(cluster)
    TAP.done()


main()
