#!/usr/bin/python3
"""A restored key gets its own lease back and never a later one with the same
ID, wherever the state has been since."""

import claviger
from claviger.auth import access
from claviger.server import releases
from claviger.server.etcd import Etcd

TAP = claviger.Tap()
REUSED = 'lease ID may have been reused'


def lose_keys(member, first_id):
    """Delete two keys with leases, and replace the second lease.  Returns the
    revision of the deletion."""
    for key, lease in ('/l/kept', first_id), ('/l/reused', first_id + 1):
        member.put(
            key,
            'v',
            lease=member.call('Lease/LeaseGrant', ID=lease, TTL=9000).ID,
        )
    revision = member.delete(b'/l/', range_end=b'/l0').header.revision
    member.call('Lease/LeaseRevoke', ID=first_id + 1)
    member.call('Lease/LeaseGrant', ID=first_id + 1, TTL=9000)
    return revision


def reasons(member, revision):
    return [
        row[2] for row in member.ask('EXPLAIN UNDO REVISION %d' % revision)[:-1]
    ]


members = claviger.Cluster(3, releases.ARGS, console=True).start()
# the other history below grants the same ID at revision 1
members[0].put('/other', 'v')
old = lose_keys(members[0], -2)
TAP.equal(
    reasons(members[1], old),
    [None, REUSED],
    'a running member detects that a lease ID was reused',
)
TAP.equal(
    members[1].ask(
        "RESTORE '/l/kept' TO REVISION %d; DELETE KEY '/l/kept'" % (old - 1)
    )[0][0],
    '1',
    'RESTORE restores a key whose lease still exists',
)

members[0].put('/l/old', 'v', lease=-2)
since = members[0].delete(b'/l/old').header.revision
new = lose_keys(members[0], 3)


def check(member, name):
    TAP.equal(
        reasons(member, since) + reasons(member, new),
        [None, None, REUSED],
        'UNDO skips only the key whose lease ID was reused ' + name,
    )


check(members[1], 'at a running member')
members[0].call('KV/Compact', revision=old, physical=True)
members.stop()
members.start()
check(members[2], 'after a restart')
TAP.equal(
    len({member.call('Maintenance/Hash').hash for member in members}),
    1,
    'all members have the same state',
)
learner = members.add(learner=True)
members.promote(learner.start())
check(learner, 'at a new member')
restored, path = access.replace_from_snapshot(members)
check(restored, 'after a restore from a snapshot')
restored.stop()

# The backup is from a history that was abandoned, and its lease ID is in use in
# the new one.
fresh = claviger.Cluster(1, console=True)[0].start()
fresh.call('Lease/LeaseGrant', ID=-2, TTL=9000)
while fresh.put('/other', 'v').header.revision < new:
    pass
TAP.like(
    claviger.tool(
        'clav_restore',
        path,
        '--prefix=/l/',
        '--target-revision=%d' % (since - 1),
        '--endpoint',
        fresh.url,
    )[1],
    "skip '/l/old': " + REUSED,
    'clav_restore skips a key whose lease ID is in use in a different history',
)
first = claviger.Cluster(1, console=True)[0].start()
first.put(
    '/l/first', 'v', lease=first.call('Lease/LeaseGrant', ID=7, TTL=9000).ID
)
etcd = claviger.Cluster(1, kind=Etcd)[0].start()
etcd.put('/other', 'v', lease=etcd.call('Lease/LeaseGrant', ID=7, TTL=9000).ID)
TAP.like(
    claviger.tool(
        'clav_restore', first.save(None), '--prefix=/l/', '--endpoint', etcd.url
    )[1],
    "skip '/l/first': " + REUSED,
    'clav_restore skips a leased key if the target is etcd, which cannot detect reuse',
)
for server in fresh, first, etcd:
    server.stop()
TAP.done()
