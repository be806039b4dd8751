#!/usr/bin/python3
"""An attacker without a key edits the tables of an encrypted directory, and
corrects the checksums."""
import os
import re
import shutil
import subprocess

import claviger
from claviger import Cluster
from claviger.storage import logfiles, tablefiles
from claviger.storage.encryption import (
    CONVERT,
    NAME,
    VALUE,
    count,
    files,
    fill,
    key_file,
    marked,
    master_key,
    put_file,
    refusal,
)
from claviger.storage.tablefiles import (
    flipped,
    name_of,
    payloads,
    refusal_problem,
    with_payloads,
)

TAP = claviger.Tap()
WITH_KEY = '--encryption-key-file=' + key_file(master_key())
NOT_AUTHENTIC = "no key of this directory's keyring authenticates it"


def add_run(letter):
    """Write a run of three blocks that have the same size.  Returns the tables
    and the name of the run."""
    before = tablefiles.read(one.data)
    one.start()
    for i in range(3):
        one.put(NAME + b'/%s%d' % (letter, i), VALUE)
        tablefiles.checkpoint(one)
    one.stop()
    tables = tablefiles.read(one.data)
    return tables, name_of(tables.keys() - before.keys(), 'key')


def is_refused(what, name, contents, reason, others={}):
    problem = refusal_problem(
        one,
        {**TABLES, **others, name: contents},
        '%s" is damaged or was replaced: %s' % (name, reason),
    )
    TAP.ok(not problem, 'the server and clav_check refuse ' + what, problem)


def edited(name, edit):
    """A valid Berkeley DB file with the rows edit(rows), which the library's
    own tools have written."""
    path = one.dir + '/edited.db'
    put_file(path, TABLES[name])
    head, rows = subprocess.check_output(['db5.3_dump', path], text=True).split(
        'HEADER=END\n'
    )
    os.unlink(path)
    rows = ''.join(edit(re.findall(' .*\n .*\n', rows)))
    subprocess.run(
        ['db5.3_load', path],
        input='%sHEADER=END\n%sDATA=END\n' % (head, rows),
        text=True,
        check=True,
    )
    return files(path)[path]


one = Cluster(1, ['--checkpoint-interval=1h'])[0]
fill(one.start(), 'alice', n=2)
fill(one, 'bob', n=2)
one.stop()
PLAIN = tablefiles.read(one.data)
one.args += [WITH_KEY, CONVERT]
one.start().stop()
one.args.remove(CONVERT)
# The attacker rolls the directory back, so that the server writes the same
# revisions twice with the same key.
shutil.copytree(one.data, one.dir + '/copy')
ABANDONED, ABANDONED_RUN = add_run(b'a')
shutil.rmtree(one.data)
os.rename(one.dir + '/copy', one.data)
TABLES, RUN = add_run(b'b')

# ---- runs ----
a, b, c = payloads(TABLES, RUN)
old = payloads(ABANDONED, ABANDONED_RUN)
TAP.ok(
    with_payloads(TABLES, RUN, [a, b, c]) == TABLES[RUN]
    and len(set(map(len, [a, b, c] + old))) == 1,
    "control: this test computes the server's checksums, and its blocks are interchangeable in size",
)
for what, blocks, reason in (
    ('a changed block', [a, flipped(b, len(b) // 2), c], NOT_AUTHENTIC),
    ('blocks in another order', [a, c, b], NOT_AUTHENTIC),
    ('a repeated block', [a, b, b], NOT_AUTHENTIC),
    (
        'a run without its first block, even if it has the right length',
        [b, c, c],
        NOT_AUTHENTIC,
    ),
    ('a run without its last block', [a, b], 'it is too short'),
    (
        'a block that is too short for an envelope',
        [a, b, b'x', c],
        NOT_AUTHENTIC,
    ),
    ('an empty block', [a, b, b'', c], 'a block has an invalid length'),
    (
        'an old block with the same revision and offset',
        [a, old[1], c],
        NOT_AUTHENTIC,
    ),
    ('an old run with the same revisions', old, NOT_AUTHENTIC),
    (
        'a plaintext block',
        [payloads(PLAIN, name_of(PLAIN, 'key'))[0][: len(a)], b, c],
        NOT_AUTHENTIC,
    ),
):
    is_refused(what, RUN, with_payloads(TABLES, RUN, blocks), reason)

# ---- the manifest ----
(manifest,) = payloads(TABLES, 'manifest')
for what, blocks, reason in (
    (
        'a changed manifest',
        [flipped(manifest, len(manifest) // 2)],
        NOT_AUTHENTIC,
    ),
    ('a shortened manifest', [manifest[:-17]], NOT_AUTHENTIC),
    ('a block of a run as the manifest', [a], NOT_AUTHENTIC),
    ('a second block in the manifest', [manifest, manifest], 'it is malformed'),
    (
        'plaintext tables that claim to be encrypted',
        payloads(PLAIN, 'manifest'),
        NOT_AUTHENTIC,
    ),
):
    is_refused(
        what,
        'manifest',
        with_payloads(TABLES, 'manifest', blocks),
        reason,
        PLAIN,
    )
is_refused(
    "the member's own tables from before the conversion",
    'manifest',
    PLAIN['manifest'],
    'it is not encrypted',
    PLAIN,
)

# ---- the small tables ----
USERS = name_of(TABLES, 'authUsers')
for what, contents in (
    ('a table without one of its rows', edited(USERS, lambda rows: rows[1:])),
    (
        'a repeated row',
        edited(USERS, lambda rows: rows + [' 7a' + rows[0][1:]]),
    ),
    (
        'rows in another order',
        edited(USERS, lambda rows: rows[1:] + [' 7a' + rows[0][1:]]),
    ),
    ('a change in the unused part of a page', flipped(TABLES[USERS], 2000)),
    ('a plaintext table', PLAIN[name_of(PLAIN, 'authUsers')]),
):
    is_refused(what, USERS, contents, 'it has a wrong checksum')

# ---- additions have no effect ----
# Berkeley DB fails if it reads this as its configuration, its environment or
# its log.
PLANTED = dict.fromkeys(
    ('DB_CONFIG', '__db.001', '__db.rep.init', 'log.0000000001'),
    b'no_such_setting 1\n',
)
HOME = one.dir + '/home'
tablefiles.write(
    one.data,
    {
        **PLAIN,
        **ABANDONED,
        **TABLES,
        **PLANTED,
        RUN: with_payloads(TABLES, RUN, [a, b, c] + old),
    },
)
for directory in one.data, HOME:
    for name, contents in PLANTED.items():
        put_file(directory + '/' + name, contents)
one.env['DB_HOME'] = one.popen['cwd'] = HOME
result = logfiles.run(
    'clav_check', '-D', one.data, WITH_KEY, cwd=HOME, env={'DB_HOME': HOME}
)
TAP.ok(
    result.returncode == 0 and 'keys 7' in result.stdout,
    'clav_check ignores added blocks, added files and DB_CONFIG',
    result,
)
fill(one.start(), 'carol', n=1)
TAP.equal(
    (count(one), one.get(NAME + b'/a0'), one.stop()),
    (8, None, 0),
    'the server ignores added blocks, added files, and a DB_CONFIG in its tables, its data and its working directory',
)
TAP.is_empty(
    marked(one.data),
    'a start removes plaintext tables that the manifest does not name',
)

# The sandbox hides most working directories from the library, but not this one.
plain = Cluster(1)[0]
plain.start().stop()
tablefiles.write(plain.data, {**tablefiles.read(plain.data), **PLANTED})
plain.popen['cwd'] = plain.data + '/tables'
fill(plain.start(), 'alice', n=1)
TAP.equal(
    plain.stop(),
    0,
    'the server ignores a DB_CONFIG in a working directory that it can read',
)

# ---- a snapshot that waits for its installation ----
for name, contents in PLAIN.items():
    put_file(one.data + '/tables.new/' + name, contents)
TAP.like(
    logfiles.run('clav_check', '-D', one.data, WITH_KEY).stderr,
    'manifest" .*it is not encrypted',
    'clav_check refuses plaintext tables that pose as a fetched snapshot',
)
TAP.like(
    refusal(one, *one.args),
    'FATAL: .*manifest" .*it is not encrypted',
    'the server refuses plaintext tables that pose as a fetched snapshot',
)
TAP.done()
