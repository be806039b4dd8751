#!/usr/bin/python3
# check-long: run SCALE=25
"""After a power cut and a start, the archive has every entry that the server
has (see recovery/power_cut.t).

SCALE multiplies the 4 cuts.  SEED chooses the moments and the losses.
"""
import os
import random
import shutil
import subprocess
import sys

import claviger
from claviger import Cluster
from claviger.faults import powercut
from claviger.storage.archives import contents, files, recover, save

if claviger.SANITIZER:
    print('1..0 # SKIP a sanitizer and a preloaded library do not go together')
    sys.exit()

TAP = claviger.Tap()
rng = random.Random(claviger.SEED)
one = Cluster(1, ['--archive-timeout=200ms'])[0]
# within the data directory, so that the journal has it too
ARCHIVE = os.path.join(one.data, '.archive')
JOURNAL = os.path.join(one.dir, 'journal')
one.args += ['--archive-directory=' + ARCHIVE]
one.env.update(powercut.environment(JOURNAL, one.data))
one.start()
subprocess.run(
    ['sh', '-c', 'mkdir "$1" && sync "$2"', 'sh', ARCHIVE, one.data],
    env=one.env,
    check=True,
)
base = save(one)
first = len(list(powercut.records(JOURNAL)))
while len(files(ARCHIVE)) < 3:
    for i in range(5):
        one.put('k%d' % i, 'x' * 300)
    # ends with a checkpoint, so the start will not apply these entries again
    one.call('Maintenance/Defragment')
one.kill9()
del one.env['LD_PRELOAD']

records = list(powercut.records(JOURNAL))
moments = set(rng.choices(range(first, len(records)), k=claviger.scaled(4)))
disk = powercut.Disk(one.data)
for number, record in enumerate(records):
    disk.replay(record)
    if number in moments:
        shutil.rmtree(one.data)
        disk.survive(one.data, rng, rng.choice((0, 0.5)))
        one.start()
        one.put('after', 'x')
        want = contents(save(one))
        one.stop()
        got = recover(base, ARCHIVE)
        TAP.ok(
            got == want and 'lacks entries' not in one.log_text(),
            'a power cut leaves no gap in the archive',
            'record %d: %.500s' % (number, got),
        )
TAP.done()
