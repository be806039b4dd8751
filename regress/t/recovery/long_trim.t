#!/usr/bin/python3
"""Writes go on while the raft worker removes the many segments that one
checkpoint has released."""
import concurrent.futures
import glob

import claviger
from claviger import Cluster
from claviger.storage import volumes

TAP = claviger.Tap()
TRIMMING, QUEUED, WRITTEN = (
    'log-before-dir-sync',
    'logthread-queued',
    'logthread-persisted',
)
POINTS = claviger.Points(
    (point, 'hold') for point in (TRIMMING, QUEUED, WRITTEN)
)
POOL = concurrent.futures.ThreadPoolExecutor()
SEGMENTS = 30


def count_segments():
    return len(glob.glob(member.data + '/log/*.log'))


members = Cluster(
    1,
    [
        '--raft-log-segment-bytes=1048576',
        '--snapshot-catchup-entries=0',
        '--checkpoint-interval=1h',
        '--disk-reserve=false',
    ],
)
member = members[0]
member.env.update(POINTS.env())
members.start()
for _ in range(SEGMENTS):
    member.put(b'large', b'v' * 1000000)
assert count_segments() >= SEGMENTS, 'a checkpoint has come too early'

trimming = POINTS.arm(TRIMMING, 'hold')
volumes.flush(member)
assert claviger.wait_until(lambda: count_segments() < SEGMENTS)
with POINTS.held(
    member, QUEUED, lambda: POOL.submit(member.call, 'KV/Put', key=b'small')
):
    pass
with POINTS.held(member, WRITTEN, lambda: POINTS.disarm(trimming)):
    TAP.ok(
        count_segments() > SEGMENTS // 2,
        'an entry is written before most of the released segments are removed',
    )
TAP.ok(
    claviger.wait_until(lambda: count_segments() <= 2),
    'the remaining segments are removed without further writes',
)
TAP.done()
