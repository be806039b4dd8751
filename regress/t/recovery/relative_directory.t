#!/usr/bin/python3
"""The raft worker's sandbox lets it replace the files of the tables in a data
directory with a relative name."""
import glob
import os

import claviger
from claviger.storage import volumes

TAP = claviger.Tap()
SERVER = claviger.Cluster(1)[0]
SERVER.args += [
    '--data-dir=./' + os.path.basename(SERVER.data),
    '--checkpoint-interval=100',
]
SERVER.popen['cwd'] = os.path.dirname(SERVER.data)

SERVER.start()
SERVER.put('k', 'old')
volumes.flush(SERVER)
OLD_FILES = [
    path
    for pattern in ('key.*.run', 'meta.*.db')
    for path in glob.glob(os.path.join(SERVER.data, 'tables', pattern))
]
TAP.ok(
    any(path.endswith('.run') for path in OLD_FILES),
    'a run is created in a relative data directory',
)
SERVER.call('KV/Compact', revision=SERVER.put('k', 'new').header.revision)
SERVER.call('Maintenance/Defragment')
TAP.is_empty(
    filter(os.path.exists, OLD_FILES),
    'a checkpoint removes the replaced files in a relative data directory',
)
TAP.ok(
    claviger.wait_until(
        lambda: claviger.metric(SERVER, 'claviger_checkpoints_total') > 0
    ),
    'checkpoints are counted in the metrics',
)
TAP.equal(SERVER.stop(), 0, 'the server shuts down cleanly')
TAP.done()
