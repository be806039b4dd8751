#!/usr/bin/python3
# check-long: run SCALE=125
"""Power cuts during a conversion, a rotation, and the rewrite after it (see
recovery/power_cut.t).

Each of them is cut 8 times SCALE, but at most once at each step.  SEED chooses
the moments and the losses.
"""
import os
import random
import shutil
import sys

import claviger
from claviger import Cluster
from claviger.faults import powercut
from claviger.storage.encryption import (
    CONVERT,
    count,
    fill,
    key_file,
    marked,
    master_key,
    rotate,
    write,
)

if claviger.SANITIZER:
    print('1..0 # SKIP a sanitizer and a preloaded library do not go together')
    sys.exit()

TAP = claviger.Tap()
rng = random.Random(claviger.SEED)
STEPS = (
    powercut.CREATE,
    powercut.SYNC_END,
    powercut.RENAME,
    powercut.UNLINK,
    powercut.MARK,
)
OLD, NEW = master_key(), master_key()


def journalled(*args):
    one = Cluster(1, ['--checkpoint-interval=1h', *args])[0]
    one.journal = os.path.join(one.dir, 'journal')
    one.env.update(powercut.environment(one.journal, one.data))
    one.mark = powercut.Marker(one.journal)
    one.start()
    fill(one, 'alice', n=3, size=400000)
    one.call('Maintenance/Defragment')
    fill(one, 'bob', n=3)
    one.mark(keys=6)
    return one


def position(one):
    return len(list(powercut.records(one.journal)))


def rewrite(one):
    """Start up to the raft worker, which encrypts all data.  Returns the
    numbers of the records."""
    one.kill9()
    first = position(one)
    status, text = claviger.run(*one.command(), '--init-only', env=one.env)
    assert status == 0 and 'encrypting all data' in text, text
    return range(first, position(one))


def cut_power(one, numbers, name):
    records = list(powercut.records(one.journal))
    steps = [number for number in numbers if records[number][0] in STEPS]
    moments = rng.sample(steps, min(len(steps), claviger.scaled(8)))
    one.env.pop('LD_PRELOAD', None)
    disk = powercut.Disk(one.data)
    problems = list(powercut.missing_syncs(one.journal, one.data))
    for number, record in enumerate(records):
        disk.replay(record)
        if number not in moments:
            continue
        shutil.rmtree(one.data)
        disk.survive(
            one.data, rng, rng.choice((0, 0.5, 1, powercut.LATEST_NAME))
        )
        if count(one.start()) < disk.marks[-1]['keys']:
            problems.append('record %d: keys are lost' % number)
        one.kill9()
        problems += [
            'record %d: %s' % (number, line) for line in marked(one.data)
        ]
    TAP.is_empty(
        problems,
        '%s (power cut at %d of %d steps)' % (name, len(moments), len(steps)),
    )


one = journalled()
one.args += ['--encryption-key-file=' + key_file(OLD), CONVERT]
cut_power(
    one,
    rewrite(one),
    'an interrupted conversion loses no data and leaves no plaintext',
)

keys = key_file(OLD)
one = journalled('--encryption-key-file=' + keys)
first = position(one)
write(keys, NEW, OLD)
assert rotate(one)[0] == 0
rotated = position(one)
fill(one, 'carol', n=2)
one.mark(keys=8)
after = range(rotated, position(one))
rewriting = rewrite(one)
cut_power(
    one, range(first, rotated), 'an interrupted key rotation loses no data'
)
write(keys, NEW)
cut_power(
    one, after, 'the new master key alone opens the data after a rotation'
)
cut_power(
    one,
    rewriting,
    'an interrupted re-encryption after a rotation loses no data',
)
TAP.done()
