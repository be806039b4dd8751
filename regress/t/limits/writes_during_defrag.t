#!/usr/bin/python3
"""A member with little memory accepts writes while a step of a defragmentation occupies its tables."""
import os
import sys
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import volumes
from cluster import Cluster

TAP = claviger.Tap()
members = Cluster(1, args=['--memory-limit=256MiB'])
one = members[0]
hold = one.dir + '/hold'
one.env = dict(one.env, CLAVIGER_INJECT='persist-defragment-step?%s=hold' % hold)
members.start()
values = {b'k/%d' % i: os.urandom(400000) for i in range(30)}

open(hold, 'w').close()
with ThreadPoolExecutor(1) as pool:
    defragmentation = pool.submit(one.call, 'Maintenance/Defragment', 300)
    members.wait(lambda: 'defragmented memory' in one.log_text(), 'the defragmentation')
    error = volumes.error_of(lambda: [one.put(key, value) for key, value in values.items()])
    TAP.equal((error, defragmentation.done()), ('', False),
              'puts of several times the size of the queue succeed during one step of a defragmentation')
    os.unlink(hold)
    defragmentation.result()
one.restart()
TAP.ok(all(one.call('KV/Range', key=key).kvs[0].value == value for key, value in values.items()),
       'the values that were put during a defragmentation are intact after a restart')
TAP.done()
