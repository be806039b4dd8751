#!/usr/bin/python3
"""The time and author of each revision are the same everywhere, whatever the
clocks say."""
import json
import os
import random

import claviger

TAP = claviger.Tap()
RANDOM = random.Random(46)
HOUR, YEAR = 3600, 365 * 86400
KEYS = [b'k/%d' % n for n in range(12)]
HISTORY = 'SELECT revision, key, at, username, author_kind, deleted FROM history ORDER BY revision, key'


def records(member):
    return [
        member.ask(query)
        for query in (
            HISTORY,
            'SELECT mod_revision, key, at, username FROM keys',
            'TABLE permission_history',
        )
    ]


def write_randomly(members, n):
    for _ in range(n):
        user = RANDOM.choice(sorted(TOKENS))
        first, second, third = sorted(RANDOM.sample(KEYS, 3))
        ops = [dict(request_put=dict(key=third, value=b'v'))]
        if RANDOM.random() < 0.3:
            ops.insert(
                RANDOM.randrange(2),
                dict(request_delete_range=dict(key=first, range_end=second)),
            )
        AUTHORS[
            RANDOM.choice(members)
            .call('KV/Txn', token=TOKENS[user], success=ops)
            .header.revision
        ] = user


def check(name):
    found = [records(member) for member in CLUSTER]
    history, keys, _ = found[0]
    TAP.ok(
        found[0] == found[1] == found[2],
        name + ': all members have the same records',
    )
    TAP.ok(
        keys and all(row[3] == AUTHORS[int(row[0])] for row in history + keys),
        'each key version records the user who wrote it',
        history,
    )
    return found[0]


def test_replication():
    write_randomly(CLUSTER, 60)
    CLUSTER[0].ask('DROP USER bob')
    del TOKENS['bob']
    TAP.ok(
        any(
            row[3:] == ['bob', 'user', 't']
            for row in map(list, check('wrong clocks')[0])
        ),
        'the history still names the author of a deletion after that user is dropped',
    )

    late = CLUSTER.followers()[0]
    late.kill9()
    others = CLUSTER.others(late)
    write_randomly(others, 20)
    others[0].call('KV/Compact', revision=max(AUTHORS) - 40, physical=True)
    others[0].ask('CREATE ROLE meanwhile')
    for member in others:
        member.stop()
    CLUSTER.start()
    before = check('a compaction and a restart')

    learner = CLUSTER.add(learner=True).start()
    CLUSTER.promote(learner)
    TAP.equal(
        records(learner),
        before,
        'a new member receives the authors and timestamps of all revisions',
    )
    CLUSTER.remove(learner)
    return before


def test_restore(before):
    path = CLUSTER[0].save(CLUSTER.token)
    dumped = [
        json.loads(line)
        for line in claviger.tool('clav_dump', path)[1].splitlines()
    ]
    TAP.equal(
        {
            row.get('username') == AUTHORS[row['mod_revision']]
            for row in dumped
            if 'mod_revision' in row
        },
        {True},
        'clav_dump shows the authors in a snapshot',
    )
    CLUSTER.kill9()
    restored = claviger.Cluster(1, console=True)
    member = restored[0].restore(path).start()
    restored.token = member.login('root', claviger.ROOT_PASSWORD)
    TAP.equal(
        records(member),
        before,
        'a restore preserves the authors and timestamps of all revisions',
    )
    return member


def test_visibility(member):
    member.ask(
        "CREATE ROLE one; GRANT READ ON KEY 'anonymous' TO one; GRANT WRITE ON PREFIX 'k/' TO one;"
        "CREATE USER eve PASSWORD 'eve' IN ROLE one, clav_console, clav_auditor"
    )
    for table in 'keys', 'history':
        TAP.equal(
            member.ask(
                'SELECT key, username, author_kind FROM ' + table,
                user='eve',
                password='eve',
            ),
            [['anonymous', None, 'anonymous']],
            table + ' shows an author only with READ on the key',
        )


def test_leases(member):
    deletion = (
        "SELECT username, author_kind FROM history WHERE key = '%s' AND deleted"
    )
    lease = member.call('Lease/LeaseGrant', TTL=600).ID
    member.put('revoked', 'v', lease=lease)
    member.call('Lease/LeaseRevoke', ID=lease)
    TAP.equal(
        member.ask(deletion % 'revoked'),
        [['root', 'user']],
        'the user who revokes a lease is recorded as deleting its keys',
    )
    claviger.wait_until(
        lambda: not claviger.error_of(
            lambda: member.put(
                'expired', 'v', lease=member.call('Lease/LeaseGrant', TTL=1).ID
            )
        )
    )
    TAP.equal(
        claviger.wait_until(lambda: member.ask(deletion % 'expired'), step=0.2),
        [[None, 'server']],
        'the server is recorded as deleting the keys of an expired lease',
    )


def test_quota_warning(member):
    """The names of the authors add 1.2 MiB."""
    token = member.add_user('y' * 200)
    for _ in range(54):
        member.call(
            'KV/Txn',
            token=token,
            success=[dict(request_put=dict(key=b'%d' % n)) for n in range(128)],
        )
    target = os.path.join(member.dir, 'small')
    os.mkdir(target, 0o700)
    with open(os.path.join(target, 'claviger.conf'), 'w') as file:
        file.write('quota_backend_bytes = 1048576\n')
    _, output = claviger.tool('clav_restore', member.save(token), '-D', target)
    TAP.like(
        output,
        'takes about %d MiB'
        % (int(member.ask('SELECT bytes FROM storage')[0][0]) >> 20),
        'clav_restore includes long author names in its quota estimate',
    )


CLUSTER = claviger.Cluster(3, console=True)
for MEMBER, OFFSET in zip(CLUSTER, (0, HOUR, -YEAR)):
    MEMBER.set_clock(OFFSET)
CLUSTER.start()
AUTHORS = {CLUSTER[0].put('anonymous', 'v').header.revision: None}
CLUSTER.enable_auth()
TOKENS = {
    name: CLUSTER[0].add_user(name) for name in ('alice', 'bob', 'x' * 70)
}
MEMBER = test_restore(test_replication())
test_visibility(MEMBER)
test_leases(MEMBER)
test_quota_warning(MEMBER)
TAP.done()
