#!/usr/bin/python3
"""Values take little more than their size in the tables, however they get
there."""
import os
import subprocess

import claviger
from claviger import Cluster
from claviger.storage import archives, volumes
from claviger.storage.encryption import key_file, master_key

TAP = claviger.Tap()


def table_bytes(member):
    volumes.flush(member)
    return volumes.run_bytes(member)


def growth(member, size):
    """Bytes of the table for each byte of new values."""
    before = table_bytes(member)
    written = volumes.write(member, size, 500000) * size
    return (table_bytes(member) - before) / written


def check_copy(member, how):
    TAP.ok(
        member.call('KV/Range', serializable=True, **volumes.ALL).kvs
        == CONTENTS
        and 0.9 * BYTES < volumes.run_bytes(member) < 1.1 * BYTES,
        'the table has the same contents and about the same size after ' + how,
    )


members = Cluster(1)
members.start()
one = members[0]
for size in (1000, 4200, 140000, 1000000):
    ratio = growth(one, size)
    TAP.ok(
        1 < ratio < 1.1,
        'values of %d bytes take less than 1.1 times their size in the table (%.2f)'
        % (size, ratio),
    )
CONTENTS, BYTES = one.call('KV/Range', **volumes.ALL).kvs, table_bytes(one)

snapshot = archives.save(one)
one.wipe()
subprocess.run(
    [
        claviger.program('clav_restore'),
        snapshot,
        '-D',
        one.data,
        '--name',
        one.name,
        '--initial-advertise-peer-urls',
        one.peer_url,
    ],
    check=True,
    capture_output=True,
)
check_copy(one.start(), 'a restore')
if not os.environ.get('ENCRYPT_AT_REST'):
    one.args += [
        '--encryption-key-file=' + key_file(master_key()),
        '--encrypt-existing-data',
    ]
check_copy(one.restart(), 'encryption')
check_copy(members.add(learner=True, args=one.args).start(), 'joining')
TAP.done()
