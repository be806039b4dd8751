#!/usr/bin/python3
"""The consensus thread of a sole member writes and applies small batches itself
(doc/internals/design/performance.md)."""
import glob
import re
import time

import claviger

TAP = claviger.Tap()
PUTS = 300
# The threads also wake by their timers: apply every 20 ms, log every 50 ms.
TIMER_SLEEPS_PER_SECOND = 100


def sleeps(thread):
    for path in glob.glob(
        '/proc/%d/task/*/status' % claviger.raft_worker(server)
    ):
        text = open(path).read()
        if text.startswith('Name:\tclav %s\n' % thread):
            return int(
                re.search(r'^voluntary_ctxt_switches:\s*(\d+)', text, re.M)[1]
            )


def put_all(thread, value):
    """(sleeps of the thread, seconds)"""
    begun, before = time.monotonic(), sleeps(thread)
    for _ in range(PUTS):
        client.put(b'k', value)
    return sleeps(thread) - before, time.monotonic() - begun


server = claviger.Server().start()
client = claviger.Client(server)
# The log thread sleeps hundreds of times while it syncs the spare, so count
# only after that.
put_all('log', b'v')
TAP.ok(
    claviger.wait_until(lambda: glob.glob(server.data + '/log/spare-*')),
    'the log thread still prepares a spare segment',
)
for thread in 'log', 'apply':
    count, seconds = put_all(thread, b'v')
    TAP.ok(
        count < PUTS / 2 + seconds * TIMER_SLEEPS_PER_SECOND,
        'small puts do not wake the %s thread' % thread,
        count,
    )
count, _ = put_all('apply', b'v' * 40000)
TAP.ok(count > PUTS / 2, 'large puts are left to the apply thread', count)
server.kill9()
server.env['CLAVIGER_INJECT'] = 'apply-inline=error:16'
client = claviger.Client(server.start())
TAP.equal(
    client.range(b'k').kvs[0].version, 4 * PUTS, 'all puts survive kill -9'
)
count, _ = put_all('apply', b'v')
TAP.ok(
    count > PUTS / 2,
    'small puts go to the apply thread when they cannot be applied inline',
    count,
)
TAP.done()
