#!/usr/bin/python3
# check-long: only
"""100 000 keys come back by UNDO REVISION, RESTORE and clav_restore --prefix,
on a server with 384 MiB and a quota."""
import re
import signal
import time

import claviger
from claviger.client import console
from claviger.storage.restores import delete, refusal, state, stopped

TAP = claviger.Tap()
NKEYS = 100000
QUOTA = 128 << 20
HOLD = claviger.path('hold')


def timed(name, action):
    start = time.monotonic()
    result = action()
    print('# %s: %.2f s' % (name, time.monotonic() - start))
    return result


def count():
    return kv.range(b'/k/', range_end=b'/k0', count_only=True).count


def contents():
    return [state(kv, b'/k/%d/' % folder) for folder in range(10)]


server = claviger.Server(
    claviger.CHEAP_LOGINS
    + ['--memory-limit=384MiB', '--quota-backend-bytes=%d' % QUOTA],
    env={'CLAVIGER_INJECT': 'undo-before-txn?%s=stop' % HOLD},
    console=True,
).start()
console.set_up(server)
root = console.Client(server)
kv = claviger.Client(server, token=claviger.token_of(server, 'root', 'root'))
for first in range(0, NKEYS, 125):
    kv.call(
        'KV/Txn',
        success=[
            {
                'request_put': {
                    'key': b'/k/%d/%d' % (i % 10, i),
                    'value': b'%100d' % i,
                }
            }
            for i in range(first, first + 125)
        ],
    )
want = contents()
snapshot = server.dir + '/snapshot'
server.etcdctl('--user=root:root', 'snapshot', 'save', snapshot)

undo = 'UNDO REVISION %d' % delete(kv, b'/k/')
TAP.equal(
    len(
        timed('EXPLAIN UNDO', lambda: root.ask('EXPLAIN VERBOSE ' + undo))[:-1]
    ),
    NKEYS,
    'EXPLAIN VERBOSE UNDO lists all 100,000 keys',
)
timed('UNDO', lambda: root.ask(undo))
TAP.ok(contents() == want, 'UNDO REVISION restores 100,000 keys')
print(
    '# backend:',
    *[
        line.strip()
        for line in open('/proc/%d/status' % root.pid)
        if line.startswith('RssAnon')
    ],
)

restore = "RESTORE PREFIX '/k/' TO REVISION %d" % (delete(kv, b'/k/') - 1)
open(HOLD, 'w').close()
psql = server.begin_psql('-c', restore)
(backend,) = claviger.wait_until(
    lambda: [p.pid for p in claviger.processes(server) if p.is_stopped], 60
)
with stopped(backend):
    psql.send_signal(signal.SIGINT)
    assert claviger.wait_until(
        lambda: 'ShdPnd:\t' + '0' * 16
        not in open('/proc/%d/status' % backend).read()
    )
TAP.like(
    psql.communicate()[0],
    r'user request\nDETAIL:  Keys so far: %d created' % count(),
    'a canceled RESTORE reports how many keys it has created',
)
timed('the rest of RESTORE', lambda: root.ask(restore))
TAP.ok(contents() == want, 'a second RESTORE completes the canceled one')

delete(kv, b'/k/')
root.ask('COMPACT')
tool = [
    claviger.program('clav_restore'),
    snapshot,
    '--prefix=/k/',
    '-e',
    server.url,
    '-u',
    'root:root',
]
timed('clav_restore', lambda: claviger.run(*tool))
TAP.ok(contents() == want, 'clav_restore --prefix restores 100,000 keys')
TAP.like(
    timed('clav_restore again', lambda: claviger.run(*tool, '--exact'))[1],
    ': 0 created, 0 updated, 0 deleted',
    'a second clav_restore --prefix changes nothing',
)

# Old versions of another key leave room for about half of the keys, each of
# which counts as 170 bytes.  Deletions count as nothing.
while kv.call('Maintenance/Status').dbSizeInUse < QUOTA - 85 * NKEYS:
    kv.put(b'/ballast', bytes(1 << 20))
good = delete(kv, b'/k/') - 1
restore = "RESTORE PREFIX '/k/' TO REVISION %d" % good
error = refusal(lambda: root.ask(restore))
done = count()
print('# %s\n# %s\n# %s' % (error, error.detail, error.hint))
TAP.ok(0 < done < NKEYS, 'the quota stops RESTORE before it has finished', done)
TAP.like(
    '%s\n%s' % (error, error.detail),
    r'^53100: .*space exceeded\nKeys so far: %d created' % done,
    'a RESTORE that hits the quota reports the cause and the keys created',
)
restore += re.search(r' IF REVISION \d+', error.hint)[0]
TAP.equal(
    (root.error(restore), count()),
    ('53100', done),
    'a second RESTORE changes nothing while the quota is exceeded',
)
root.ask('COMPACT TO %d' % good)
assert claviger.wait_until(
    lambda: kv.call('Maintenance/Status').dbSizeInUse < QUOTA / 2
)
server.etcdctl('--user=root:root', 'alarm', 'disarm')
TAP.equal(
    root.ask(restore)[0][:4],
    [str(NKEYS - done), '0', '0', '0'],
    'after a compaction up to its target, RESTORE does the rest',
)
TAP.ok(
    contents() == want,
    'all keys are restored after a RESTORE that the quota had interrupted',
)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
