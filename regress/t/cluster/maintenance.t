#!/usr/bin/python3
"""Compaction, the quota and alarms with three members."""

import claviger
from claviger import Cluster, error_of, pb

TAP = claviger.Tap()
RETENTION = 5


def compacted(cluster):
    return {
        claviger.metric(member, 'etcd_debugging_mvcc_compact_revision')
        for member in cluster
    }


def test_automatic_compaction(cluster):
    for leader in cluster[:2]:
        cluster.move_leader(leader)
        revision = [cluster[2].put('a', '1') for _ in range(2 * RETENTION)][
            -1
        ].header.revision
        TAP.ok(
            claviger.wait_until(
                lambda: compacted(cluster) == {revision - RETENTION}, step=0.2
            ),
            'automatic compaction reaches all members while %s is the leader'
            % leader,
        )


def test_quota(cluster):
    small = cluster[2]
    for i in range(30):
        error_of(lambda: small.put('big%d' % i, 'x' * 50000))
    for member in cluster:
        error = error_of(lambda: member.put('a', '2'))
        TAP.ok(
            error and 'space exceeded' in error[1],
            'exceeding the quota at a follower makes %s reject writes' % member,
            error,
        )
    TAP.equal(
        [
            (alarm.memberID, alarm.alarm)
            for alarm in cluster[0].call('Maintenance/Alarm').alarms
        ],
        [(small.id, pb.NOSPACE)],
        'the NOSPACE alarm names the follower at which the quota was exceeded',
    )

    revision = cluster[0].delete(b'big', range_end=b'bih').header.revision
    small.call('KV/Compact', revision=revision, physical=True)
    TAP.ok(
        small.status().dbSizeInUse < 50000,
        'a physical compaction at a follower has freed its memory',
    )
    for command in ('defrag', '--cluster'), ('alarm', 'disarm'):
        TAP.equal(
            cluster.etcdctl(*command).returncode,
            0,
            'the command succeeds: etcdctl ' + ' '.join(command),
        )
    cluster.wait_applied()
    TAP.ok(
        all(member.put('a', '3') for member in cluster),
        'all members accept writes after the alarm is disarmed',
    )
    TAP.equal(
        len(cluster.hashes()),
        1,
        'all members have the same keys after the NOSPACE alarm',
    )


def main():
    cluster = Cluster(
        3,
        args=[
            '--auto-compaction-mode=revision',
            '--auto-compaction-retention=%d' % RETENTION,
            '--auto-compaction-interval=200',
            '--quota-backend-bytes=1048576',
        ],
    )
    cluster.start()
    test_automatic_compaction(cluster)
    test_quota(cluster)
    TAP.equal(cluster.stop(), [0, 0, 0], 'all members shut down cleanly')
    TAP.done()


main()
