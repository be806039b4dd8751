#!/usr/bin/python3
"""The raft worker's sandbox lets it remove old log files in a data directory with a relative name."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import cluster

TAP = claviger.Tap()
SERVER = cluster.Cluster(1)[0]
SERVER.args += ['--data-dir=./' + os.path.basename(SERVER.data), '--checkpoint-interval=100']
SERVER.popen['cwd'] = os.path.dirname(SERVER.data)
FIRST_LOG = os.path.join(SERVER.data, 'tables', 'log.0000000001')

SERVER.start()
TAP.ok(os.path.exists(FIRST_LOG), "Berkeley DB's log begins with its first file")
for _ in range(20):
    SERVER.put('k', bytes(1000000))
TAP.ok(claviger.wait_until(lambda: SERVER.put('k', 'v') and not os.path.exists(FIRST_LOG), step=0.1),
       'a checkpoint removes the first Berkeley DB log file in a relative data directory')
TAP.ok(claviger.wait_until(lambda: claviger.metric(SERVER, 'claviger_checkpoints_total') > 0), 'checkpoints are counted in the metrics')
TAP.equal(SERVER.stop(), 0, 'the server shuts down cleanly')
TAP.done()
