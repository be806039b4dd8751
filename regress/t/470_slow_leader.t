#!/usr/bin/python3
"""A leader whose disk or apply hangs hands over, while clients write through the other members."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'lib'))
import claviger
from cluster import Cluster

TAP = claviger.Tap()
LOG, APPLY = 'logthread-before-append', 'apply-before-batch'


def hold(member, point):
    open(os.path.join(member.dir, point), 'w').close()


def release(member, point):
    os.remove(os.path.join(member.dir, point))


def log_hangs(cluster):
    slow, other = cluster.leader(), cluster.followers()[0]
    hold(slow, LOG)
    lease = other.call('Lease/LeaseGrant', TTL=2).ID
    TAP.ok(claviger.wait_until(lambda: other.call('Lease/LeaseTimeToLive', ID=lease).TTL == -1, step=0.2),
           'leases expire although the log of the leader hangs', slow.log_text())
    release(slow, LOG)


def apply_hangs(cluster):
    slow, other = cluster.leader(), cluster.followers()[0]
    hold(slow, APPLY)
    # large entries that cost the tables nothing
    for _ in range(130):
        other.call('KV/DeleteRange', key=b'k' * 1000000)
        if other.status().leader != slow.id:
            break
    TAP.ok(other.status().leader != slow.id, 'a leader does not gather unapplied entries without end')
    release(slow, APPLY)


def main():
    cluster = Cluster(3, ['--raft-log-segment-bytes=8388608'])
    for member in cluster:
        member.env['CLAVIGER_INJECT'] = ','.join('%s?%s/%s=hold' % (p, member.dir, p) for p in (LOG, APPLY))
    cluster.start()
    for test in (log_hangs, apply_hangs):
        test(cluster)
        TAP.equal(len(cluster.hashes()), 1, 'the slow member catches up')
    cluster.kill9()
    TAP.done()


main()
