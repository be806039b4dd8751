#!/usr/bin/python3
"""A running cluster is encrypted member by member, each with a master key of
its own."""
import os

import claviger
from claviger import Cluster, tool
from claviger.client import console
from claviger.storage.archives import save
from claviger.storage.encryption import (
    CONVERT,
    count,
    fill,
    key_file,
    marked,
    master_key,
    refusal,
    rotate,
    state,
)

TAP = claviger.Tap()
cluster = Cluster(
    3, ['--snapshot-catchup-entries=0', '--checkpoint-interval=1h']
)
# the archive is missing, so entries wait in the spool
first = cluster[0]
ARCHIVE = os.path.join(first.dir, 'archive')
first.args += ['--archive-directory=' + ARCHIVE]
cluster.start()
fill(first, 'alice', n=12, size=300000)
for member in cluster:
    member.call('Maintenance/Defragment')
fill(first, 'bob')
cluster.wait_applied()
found = ' '.join(marked(first.data))
TAP.is_empty(
    [
        part
        for part in (
            'log/0',
            'log/spare',
            'tables/key.',
            'tables/authUsers.',
            '.partial',
        )
        if part not in found
    ],
    'before encryption, each kind of file contains the test plaintext',
)

for member in cluster:
    member.kill9()
    fill(cluster.leader(), member.name, n=5)
    member.key = '--encryption-key-file=' + key_file(master_key())
    if member is first:
        TAP.like(
            refusal(member, member.key),
            'has no claviger.keyring',
            'a member with a key refuses unencrypted data unless conversion is requested',
        )
        # interrupted in the tables, between their two names, and in the log
        for point in (
            'tables-sync=error:28',
            'swap-step=kill',
            'log-renamed=kill',
            'keyring-before-write=kill',
        ):
            member.env['CLAVIGER_INJECT'] = point
            TAP.like(
                refusal(member, member.key, CONVERT),
                'could not be opened',
                'startup fails if the conversion is interrupted at ' + point,
            )
        del member.env['CLAVIGER_INJECT']
        TAP.like(
            refusal(member, member.key),
            'only partly encrypted',
            'an interrupted conversion resumes only with --encrypt-existing-data',
        )
    member.args += [member.key, CONVERT]
    member.start()
    member.args.remove(CONVERT)
    cluster.wait_applied()
    TAP.is_empty(
        marked(member.data),
        member.name + ' has no plaintext in its files after its conversion',
    )
    sql = console.Client(first, path=first.data + '/.s.PGSQL.2378')
    expected = [['t' if each.name <= member.name else 'f'] for each in cluster]
    TAP.ok(
        claviger.wait_until(
            lambda: sql.ask('SELECT is_encrypted FROM members ORDER BY name')
            == expected
        ),
        'the members table shows which members are encrypted',
    )
    sql.close()
TAP.equal(
    (len(cluster.hashes()), count(first)),
    (1, 47),
    'all members have the same keys after the conversion',
)

os.mkdir(ARCHIVE)
first.stop()
first.start().stop()
status, text = tool('clav_logdump', '--archive', ARCHIVE, first.key)
TAP.ok(
    status == 0 and 'alice' in text and not marked(ARCHIVE),
    'entries spooled before the conversion are archived encrypted',
    text[-500:],
)

# more than the leader keeps in memory, written with two data keys
leader = cluster.leader()
fill(leader, 'carol', n=10, size=1000000)
TAP.equal(rotate(leader)[0], 0, 'the leader rotates its data key')
fill(leader, 'dave', n=10, size=1000000)
for member in cluster.running():
    member.kill9()
cluster.start()
TAP.equal(
    (len(cluster.hashes()), count(first)),
    (1, 67),
    'a member that lags catches up from an encrypted log',
)

new = cluster.add(
    args=['--encryption-key-file=' + key_file(master_key())]
).start()
TAP.ok(
    len(cluster.hashes()) == 1 and state(new)['is_encrypted'] == 't',
    'a new member joins with a key of its own',
)
cluster.enable_auth()
snapshot = save(new)
cluster.stop()
TAP.is_empty(
    marked(snapshot, *(member.data for member in cluster)),
    "no member's files and no snapshot contain plaintext",
)
TAP.done()
