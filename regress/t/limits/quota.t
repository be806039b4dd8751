#!/usr/bin/python3
# access checks
"""A user without the role root stops at the quota, and at the limit of a
prefix."""
import os
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb
from claviger.client import console

TAP = claviger.Tap()
NO_SPACE = 'etcdserver: mvcc: database space exceeded'
QUOTA = 2000000
ALL = dict(key=b'\0', range_end=b'\0')
BELOW_Z = dict(key=b'\0', range_end=b'z')

points = claviger.Points([('apply-before-batch', 'hold')])
cluster = Cluster(3, ['--quota-backend-bytes=%d' % QUOTA], env=points.env())
first = cluster[0]
first.console_port = claviger.free_port()
first.args.append(
    '--listen-console=postgresql://127.0.0.1:%d' % first.console_port
)
cluster.start().enable_auth()
first.call('Auth/RoleAdd', name='all')
first.call('Auth/RoleGrantPermission', name='all', perm=dict(permType=2, **ALL))
tokens = {'root': None}
for name in ('bob', 'eve'):
    first.call('Auth/UserAdd', name=name, password=name)
    first.call('Auth/UserGrantRole', user=name, role='all')
    tokens[name] = first.login(name, name)


def ask(user, method, member=first, **fields):
    """The text of the error, or None."""
    error = claviger.error_of(
        lambda: member.call(method, token=tokens[user], **fields)
    )
    return error and error[1]


def others_go_on(what, users):
    """Also empties the store."""
    cluster.wait_applied()
    size = first.status().dbSizeInUse
    TAP.ok(
        0.4 < size / QUOTA < 1,
        what + ': the store stays below the quota',
        str(size),
    )
    TAP.equal(
        [ask(user, 'KV/Put', key=b'k') for user in users],
        [None] * len(users),
        ' and '.join(users)
        + ' can still write after another user has filled the quota',
    )
    first.call('KV/DeleteRange', **BELOW_Z)
    # a compaction keeps the tombstones of its own revision, so that has a short
    # key
    revision = first.call('KV/DeleteRange', **ALL).header.revision
    cluster.wait_applied()
    TAP.equal(
        {member.status().header.revision for member in cluster},
        {revision},
        'all members have the same revision after the refused puts',
    )
    first.call('KV/Compact', revision=revision, physical=True)
    cluster.wait(
        lambda: all(
            member.status().dbSizeInUse < QUOTA / 10 for member in cluster
        ),
        'the compaction',
    )
    first.put('z', '')


def long_keys(method, **fields):
    ask('eve', 'Lease/LeaseGrant', ID=1, TTL=9000)
    answers = {
        ask('eve', 'KV/Put', key=bytes([i]) * 90000, lease=1) for i in range(25)
    }
    TAP.equal(
        (answers, ask('eve', method, **fields)),
        ({None, NO_SPACE}, None),
        "near the quota, a user's puts are refused but the user can still call "
        + method,
    )
    others_go_on('long keys', ['root'])


def at_once(members, **put):
    """All puts are in the log before the first one is applied."""

    def proposed():
        return sum(
            claviger.metric(member, 'claviger_proposals_total')
            for member in cluster
        )

    cluster.wait_applied()
    before = proposed()
    hold = points.arm('apply-before-batch', 'hold')
    with ThreadPoolExecutor(len(members)) as pool:
        calls = [
            pool.submit(ask, 'eve', 'KV/Put', member, **put)
            for member in members
        ]
        assert claviger.wait_until(
            lambda: proposed() + sum(call.done() for call in calls)
            >= before + len(calls)
        )
        os.unlink(hold)


first.put('z', '')
long_keys('KV/DeleteRange', **BELOW_Z)
long_keys('KV/Txn', success=[pb.RequestOp(request_delete_range=BELOW_Z)])
long_keys('Lease/LeaseRevoke', ID=1)

# The check of the quota does not see the puts of other members.  The limit of a
# prefix does.
console.Client(first, password=ROOT_PASSWORD).ask(
    "ALTER PREFIX 'v' LIMIT 1750000"
)
ask('eve', 'KV/Put', key=b'v', value=bytes(850000))
cluster[2].restart()
cluster.leader()
at_once(list(cluster), key=b'v', ignore_value=True)
others_go_on('a put at each member', ['bob', 'root'])

# With more room, one member also logs several large puts at once.
first.args = first.args + ['--quota-backend-bytes=0']
first.restart()
cluster.leader()
ask('eve', 'KV/Put', key=b'v', value=bytes(300000))
at_once([first] * 8, key=b'v', ignore_value=True)
others_go_on('ignore_value', ['bob', 'root'])

TAP.equal(cluster.stop(), [0] * 3, 'the members stop cleanly')
TAP.done()
