#!/usr/bin/python3
"""Entries that wait for a failing archive do not fill the volume of the data
directory."""
import os

from claviger import Tap
from claviger.client.rpc import padded_txn
from claviger.storage import volumes
from claviger.storage.archives import archiving, metric, wait_archived
from claviger.storage.volumes import MIB

TAP = Tap()
volumes.enter_namespace(TAP)


def churn(member):
    """Log more than the volume has room for, and store almost nothing."""
    for _ in range(100):
        member.call('KV/Txn', **padded_txn(b'k', MIB))


cluster = archiving(args=['--archive-timeout=100ms'])
one = cluster[0]
with volumes.mounted(one, 140):
    cluster.start()
    os.rename(cluster.archive, cluster.archive + '.gone')
    churn(one)
    TAP.equal(
        volumes.error_of(one.put, 'k', 'v'),
        '',
        'writes succeed on a small volume while the archive is missing',
    )
    TAP.contains(
        one.log_text(),
        'the volume has too little free space',
        'the log says why the archive has a gap',
    )
    os.rename(cluster.archive + '.gone', cluster.archive)
    wait_archived(one)
    volumes.disarm(one)
    archived = metric(one, 'index')
    one.put('k', 'v')
    wait_archived(one)
    TAP.ok(
        metric(one, 'index') > archived,
        'archiving resumes on a small volume when the archive is back',
    )
TAP.done()
