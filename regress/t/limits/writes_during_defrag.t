#!/usr/bin/python3
"""A member with little memory accepts writes throughout a defragmentation."""
import os
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger import Cluster
from claviger.storage import volumes

TAP = claviger.Tap()
members = Cluster(1, args=['--memory-limit=256MiB'])
one = members[0]
STEP, BATCH = ('persist-vacuum-step', 'hold'), ('persist-after-batch', 'hold')
points = claviger.Points([STEP, BATCH])
one.env = dict(one.env, **points.env())
members.start()
volumes.write(one, 100000, 20 * volumes.MIB)
one.call(
    'KV/Compact',
    revision=volumes.thin_out(one, lambda i: i % 20 == 0),
    physical=True,
)
values = {b'new/%d' % i: os.urandom(800000) for i in range(15)}


def advance(held, point):
    """Let the persist thread continue to the point.  Returns its trigger file."""
    position, armed = os.path.getsize(one.log), points.arm(*point)
    points.disarm(held)
    members.wait(lambda: point[0] in one.log_since(position), point[0])
    return armed


with ThreadPoolExecutor(1) as pool:
    held = points.arm(*STEP)
    defragmentation = pool.submit(
        one.call, 'Maintenance/Defragment', timeout=300
    )
    try:
        members.wait(
            lambda: STEP[0] + ' fires' in one.log_text(), 'the defragmentation'
        )
        for key, value in values.items():
            one.put(key, value)
            # once this is applied, the put is queued for the tables
            one.delete(b'none')
            held = advance(advance(held, BATCH), STEP)
    except Exception:
        # or the pool would wait for the held call
        one.kill9()
        raise
    points.disarm(held)
    TAP.equal(
        defragmentation.exception(),
        None,
        'a defragmentation alternates with puts of several times the size of the queue',
    )
one.restart()
TAP.ok(
    all(one.range(key).kvs[0].value == value for key, value in values.items()),
    'the values that were put during a defragmentation are intact after a restart',
)
TAP.done()
