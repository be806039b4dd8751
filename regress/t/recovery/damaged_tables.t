#!/usr/bin/python3
"""Each kind of file in tables/ meets each kind of accident, with and without
encryption.

The start fails with the file's name and the cure, clav_check says the same, and
no file of the tables changes.  Damage that appears later is never copied into a
valid file.  forged_tables.t has deliberate changes, and table_repair.t the
repairs.
"""
import os
import re

import claviger
from claviger import Cluster
from claviger.server import reporters
from claviger.storage import logfiles, tablefiles
from claviger.storage.encryption import (
    CONVERT,
    NAME,
    fill,
    key_file,
    master_key,
    refusal,
    rotate,
)
from claviger.storage.tablefiles import (
    CURE,
    SMALL_TABLES,
    flipped,
    name_of,
    names_of,
    refusal_problem,
)

TAP = claviger.Tap()
WITH_KEY = '--encryption-key-file=' + key_file(master_key())
LEFTOVERS = dict.fromkeys(
    (
        'key.0123456789abcdef.run',
        'lease.123456789abcdef1.db',
        'manifest.23456789abcdef01.tmp',
    ),
    b'x',
)


def change_all_tables(member, user):
    """Returns the tables after a checkpoint."""
    member.call(
        'Cluster/MemberUpdate', ID=member.id, peerURLs=[member.peer_url]
    )
    for action in 'ACTIVATE', 'DEACTIVATE':
        member.call(
            'Maintenance/Alarm',
            action=action,
            memberID=member.id,
            alarm='NOSPACE',
        )
    member.call('Lease/LeaseGrant', TTL=100000)
    fill(member, user, n=5)
    return tablefiles.checkpoint(member)


def state(member):
    """The keys, users, roles and leases."""
    return (
        list(member.range(b'\0', range_end=b'\0').kvs),
        list(member.call('Auth/UserList').users),
        {
            role: list(member.call('Auth/RoleGet', role=role).perm)
            for role in member.call('Auth/RoleList').roles
        },
        sorted(lease.ID for lease in member.call('Lease/LeaseLeases').leases),
    )


def test_start(member, other, mode):
    """The member gets two runs.  The second is damaged, and the first has bytes
    that a start would cut off."""
    for user in 'alice', 'bob', 'carol':
        foreign = change_all_tables(other, user)
    other.kill9()
    first_run = name_of(change_all_tables(member, 'alice'), 'key')
    older = change_all_tables(member.restart(), 'bob')
    change_all_tables(member, 'carol')
    expected = state(member)
    member.stop()
    clean = tablefiles.read(member.data)
    tables = {
        **clean,
        **LEFTOVERS,
        first_run: clean[first_run] + b'after the checkpoint',
    }

    for kind in ('manifest', 'key') + SMALL_TABLES:
        name = name_of(clean.keys() - {first_run}, kind)
        data = tables[name]
        sibling = (
            name_of(clean, SMALL_TABLES[SMALL_TABLES.index(kind) - 1])
            if kind in SMALL_TABLES
            else first_run
        )
        accidents = {
            'a flipped bit': flipped(data, len(data) - 3),
            'zeros': data[: len(data) // 2].ljust(len(data), b'\0'),
            'missing': None,
            'truncated': data[: len(data) // 2],
            'a sibling': tables[sibling],
            'an older version': older[
                name_of(older.keys() - {first_run}, kind)
            ],
            "another member's": foreign[name_of(foreign, kind)],
        }
        if kind in ('manifest', 'key', 'authRoles'):
            accidents.update(
                {
                    'a flipped first bit': flipped(data, 0),
                    'only zeros': bytes(len(data)),
                    'empty': b'',
                }
            )
        if kind in ('manifest', 'authRoles'):
            accidents['extended'] = data + bytes(4096)
        TAP.is_empty(
            [
                accident + ': ' + problem
                for accident, contents in accidents.items()
                if (
                    problem := refusal_problem(
                        member,
                        {**tables, name: contents},
                        re.escape(name) + '"',
                    )
                )
            ],
            '%s: the server and clav_check refuse the file "%s" after each of %d accidents'
            % (mode, kind, len(accidents)),
        )

    tablefiles.write(member.data, foreign)
    reason = 'another cluster' if mode == 'plain' else 'no key of this'
    TAP.ok(
        reason in refusal(member, *member.args)
        and tablefiles.read(member.data) == foreign,
        mode + ': the complete tables of another cluster are refused',
        member.log_text(),
    )
    tablefiles.write(member.data, tables)
    segment = logfiles.segment_path(member.data, 1)
    logfiles.flip(segment, 20)
    TAP.ok(
        'checksum of its header' in refusal(member, *member.args)
        and tablefiles.read(member.data) == tables,
        mode + ': a start that refuses the log does not change the tables',
        member.log_text(),
    )
    logfiles.flip(segment, 20)

    TAP.equal(
        state(member.start()),
        expected,
        mode + ': the member has all its data once the files are back',
    )
    member.stop()
    found = tablefiles.read(member.data)
    TAP.equal(
        (found.keys() & LEFTOVERS.keys(), found[first_run]),
        (set(), clean[first_run]),
        mode + ': a start removes what was written after the last checkpoint',
    )
    tablefiles.write(member.data, {**clean, **older})
    TAP.equal(
        state(member.start()),
        expected,
        mode
        + ': the log brings the tables of an earlier checkpoint up to date',
    )


def damage(member, name, contents):
    """Flip a bit in a record near the end of a file.  Flipping it again repairs
    the file."""
    logfiles.flip(
        '%s/tables/%s' % (member.data, name),
        contents.rfind(NAME) if NAME in contents else len(contents) - 30,
    )


def check_repair(member, name, contents, expected, what):
    """If the damage had reached another file, repairing this one would not be
    enough."""
    problem = refusal_problem(
        member, tablefiles.read(member.data), re.escape(name)
    )
    TAP.ok(not problem, what + ' is still refused at the next start', problem)
    damage(member, name, contents)
    TAP.equal(
        state(member.start()),
        expected,
        what + ' has not spread to another file',
    )


def test_vacuum(member, mode):
    """The vacuum moves the rows of the first block, and then meets the damage."""
    before = change_all_tables(member, 'dave')
    revision = member.put(NAME, 'in the last block').header.revision
    tables, expected = tablefiles.checkpoint(member), state(member)
    (run,) = (
        name for name in names_of(tables, 'key') if tables[name] != before[name]
    )
    damage(member, run, tables[run])
    member.call('KV/Compact', revision=revision, physical=True)
    TAP.like(
        str(claviger.error_of(lambda: member.call('Maintenance/Defragment'))),
        'a file of the tables is damaged',
        mode + ': Defragment fails if a run is damaged',
    )
    TAP.ok(
        claviger.metric(member, 'claviger_table_read_failures_total') > 0,
        mode + ': a metric reports the damage',
    )
    TAP.like(
        lambda: reporters.status(member),
        'warning: a table file is damaged',
        mode + ': clav_ctl status reports the damage',
    )
    TAP.like(
        member.log_text,
        'ERROR: .*%s" is damaged' % run,
        mode + ': the log names the run that Defragment could not read',
    )
    TAP.equal(
        (state(member), member.stop()),
        (expected, 0),
        mode + ': a member with a damaged run keeps serving',
    )
    check_repair(
        member,
        run,
        tables[run],
        expected,
        mode + ': damage that a vacuum has met',
    )


def test_removal(member, mode):
    tables = tablefiles.checkpoint(member)
    TAP.unlike(
        member.log_text(),
        'is missing',
        mode + ': a checkpoint of complete tables reports no missing file',
    )
    path = '%s/tables/%s' % (member.data, names_of(tables, 'key')[0])
    os.rename(path, member.dir + '/removed')
    tablefiles.checkpoint(member)
    TAP.like(
        member.log_text,
        'ERROR: file "%s" is missing.*HINT: .*snapshot' % re.escape(path),
        mode
        + ': a checkpoint reports a removed run while the data can still be saved',
    )
    os.rename(member.dir + '/removed', path)


def test_checkpoint(member, mode):
    """Without encryption, the damage changes the key of a permission."""
    tables = change_all_tables(member, 'erin')
    name = name_of(tables, 'authRoles')
    fill(member, 'frank', n=1)
    damage(member, name, tables[name])
    TAP.ok(
        name not in tablefiles.checkpoint(member),
        mode + ': a checkpoint replaces a changed table that is damaged',
    )
    TAP.like(
        member.log_text,
        'WARNING: .*%s" is damaged' % name,
        mode + ': the log names the table that could not be merged',
    )
    fill(member, 'grace', n=1)
    expected = state(member)
    member.kill9()
    TAP.equal(
        state(member.start()),
        expected,
        mode
        + ': damage that a checkpoint has met has not spread to the new file',
    )


def test_rewrite(member, what, *args):
    """The next start copies all tables."""
    expected = state(member)
    member.stop()
    tables = tablefiles.read(member.data)
    member.args += args
    for kind in 'key', 'authRoles':
        name = names_of(tables, kind)[0]
        damage(member, name, tables[name])
        TAP.like(
            refusal(member, *member.args),
            'FATAL: .*%s" is damaged.*%s' % (name, CURE),
            '%s refuses a damaged table "%s" with the name of the file and the cure'
            % (what, kind),
        )
        damage(member, name, tables[name])
    TAP.ok(
        tablefiles.read(member.data) == tables
        and state(member.start()) == expected,
        what
        + ' that meets damage leaves the tables unchanged, and succeeds after their repair',
    )


for mode, key in ('plain', []), ('encrypted', [WITH_KEY]):
    member, other = (
        Cluster(1, key + ['--checkpoint-interval=1h'])[0].start()
        for _ in range(2)
    )
    test_start(member, other, mode)
    test_vacuum(member, mode)
    test_removal(member, mode)
    test_checkpoint(member, mode)
    if key:
        rotate(member)
        test_rewrite(member, 'the start after a rotation')
    else:
        test_rewrite(member, 'a conversion', WITH_KEY, CONVERT)
    member.kill9()
TAP.done()
