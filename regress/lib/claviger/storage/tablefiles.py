"""The files in tables/, for tests that damage or forge them
(storage/tables/block.c and manifest.c).

A directory is handled as {name: contents}.
"""

import pathlib
import re
import struct

from claviger.storage import logfiles, volumes
from claviger.storage.encryption import refusal

# in the order of the manifest
SMALL_TABLES = (
    'auth',
    'authUsers',
    'authRoles',
    'lease',
    'member',
    'alarm',
    'meta',
)
MAGIC_BYTES, ENTRY_BYTES = 8, 56
CURE = 'in a cluster, remove this member and add it again'


def read(data):
    """The tables of a data directory, without the reserve."""
    return {
        path.name: path.read_bytes()
        for path in pathlib.Path(data, 'tables').iterdir()
        if path.name != 'reserve'
    }


def write(data, tables):
    """Replace the tables of a data directory.  A file whose contents are None
    is left out."""
    old = read(data)
    for name in old.keys() | tables.keys():
        path = pathlib.Path(data, 'tables', name)
        if tables.get(name) is None:
            path.unlink(missing_ok=True)
        elif tables[name] != old.get(name):
            path.write_bytes(tables[name])


def checkpoint(member):
    """Returns the tables once they contain all earlier writes."""
    # without a change there would be no checkpoint
    member.call('Lease/LeaseGrant', TTL=100000)
    volumes.flush(member)
    return read(member.data)


def names_of(tables, kind):
    """The names of a table's files, or of the manifest."""
    return [name for name in tables if name.split('.')[0] == kind]


def name_of(tables, kind):
    """The name of the only such file."""
    (name,) = names_of(tables, kind)
    return name


def payloads(tables, name):
    """The payloads of the blocks of a run or of the manifest."""
    data, found = tables[name], []
    offset = MAGIC_BYTES if name == 'manifest' else 0
    while offset < len(data):
        (length,) = struct.unpack_from('>I', data, offset)
        found.append(data[offset + 8 : offset + 8 + length])
        offset += 8 + length
    return found


def with_payloads(tables, name, new):
    """The contents of a run or of the manifest with other payloads, and with
    correct checksums."""
    data, file_id = (
        (tables[name][:MAGIC_BYTES], 0)
        if name == 'manifest'
        else (b'', int(name.split('.')[1], 16))
    )
    for payload in new:
        context = b'tblblock' + struct.pack('>QQ', file_id, len(data))
        data += (
            struct.pack(
                '>II',
                len(payload),
                logfiles.crc32c(context + payload, 0xFFFFFFFF) ^ 0xFFFFFFFF,
            )
            + payload
        )
    return data


def take_table(data, table, source):
    """Replace an unencrypted table with that of another data directory, and
    make the manifest agree."""
    ours, theirs = read(data), read(source)
    start = (SMALL_TABLES + ('key',)).index(table) * ENTRY_BYTES
    entries = slice(start, None if table == 'key' else start + ENTRY_BYTES)
    manifest = bytearray(payloads(ours, 'manifest')[0])
    manifest[entries] = payloads(theirs, 'manifest')[0][entries]
    write(
        data,
        {
            **theirs,
            **ours,
            'manifest': with_payloads(ours, 'manifest', [manifest]),
        },
    )


def flipped(contents, offset):
    return (
        contents[:offset]
        + bytes([contents[offset] ^ 1])
        + contents[offset + 1 :]
    )


def refusal_problem(member, tables, pattern):
    """Give a stopped member these tables.  Its start and clav_check must fail
    with a message that matches and with the cure, and must not change them.
    Returns what happened instead, or None."""
    write(member.data, tables)
    before = read(member.data)
    check = logfiles.run(
        'clav_check',
        '-D',
        member.data,
        *(arg for arg in member.args if 'encryption-key' in arg),
    )
    if (
        check.returncode != 1
        or not re.search(pattern, check.stderr)
        or CURE not in check.stderr
    ):
        return 'expected %s from %s' % (pattern, check)
    log = refusal(member, *member.args)
    if not re.search('FATAL: .*(%s).*HINT: .*%s' % (pattern, CURE), log):
        return 'expected %s from the server: %s' % (pattern, log)
    return None if read(member.data) == before else 'the tables have changed'
