#!/usr/bin/python3
# build: asan
"""Files of etcd that are damaged or odd, and restores that fail."""
import hashlib
import json
import os
import struct
import subprocess
import tarfile

import claviger
from claviger import tool
from claviger.deployment.migration import (
    SAMPLES,
    connect,
    history,
    move_in,
    new_path,
    refusal,
    sample,
)
from claviger.harness import privileges

TAP = claviger.Tap()
GOOD = sample('3.7-full')
BCRYPT = b'$2a$04$' + b'.' * 53
PAGE = 16384
HEADER = struct.pack('<I8Q', 8, 1, *[0] * 7)  # of our own bucket


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def message(*fields):
    """Protobuf fields 1, 2, ...; a list is a repeated field."""
    return b''.join(
        (
            varint(n << 3) + varint(v)
            if isinstance(v, int)
            else varint(n << 3 | 2) + varint(len(v)) + v
        )
        for n, field in enumerate(fields, 1)
        for v in (field if isinstance(field, list) else [field])
    )


def revision(n):
    return struct.pack('>QcQ', n, b'_', 0)


def leaf(number, pairs, flags=0):
    elements, data = b'', b''
    for key, value in sorted(pairs.items()):
        elements += struct.pack(
            '<4I',
            flags,
            16 * len(pairs) - len(elements) + len(data),
            len(key),
            len(value),
        )
        data += key + value
    return struct.pack('<QHHI', number, 2, len(pairs), 0) + elements + data


def sealed(body):
    return body + hashlib.sha256(body).digest()


def snapshot(root=None, **buckets):
    """A file with these buckets, or with this root page."""
    root = root or leaf(
        2,
        {
            name.encode(): bytes(16) + leaf(0, buckets.get(name, {}))
            for name in 'alarm auth authRoles authUsers cluster key lease meta'.split()
            + list(buckets)
        },
        1,
    )
    meta = struct.pack('<4I5Q', 0xED0CDAED, 2, PAGE, 0, 2, 0, 2**64 - 1, 3, 1)
    checksum = 0xCBF29CE484222325
    for byte in meta:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    metas = [
        struct.pack('<QHHI56sQ', n, 4, 0, 0, meta, checksum) for n in range(2)
    ]
    return sealed(b''.join(page.ljust(PAGE, b'\0') for page in metas + [root]))


def dump(path, *options):
    """(the records, the messages)"""
    done = subprocess.run(
        [claviger.program('clav_dump'), path, *options],
        capture_output=True,
        check=True,
    )
    return [
        json.loads(line)
        for line in done.stdout.decode(errors='replace').splitlines()
    ], done.stderr.decode()


def test_damage():
    body = GOOD[:-32]
    branch = lambda child: struct.pack(
        '<QHHIIIQc', 2, 1, 1, 0, 16, 1, child, b'a'
    )
    for contents, reason in (
        (GOOD.replace(b'BBBB', b'BBBC'), 'do not match the SHA-256'),
        (body, 'has no SHA-256'),
        (GOOD[:20000], 'end of the file is missing'),
        (GOOD[:16] + GOOD[19:15:-1] + GOOD[20:], 'big-endian'),
        (sealed(body[:4160] + b'?' + body[4161:]), 'meta page is damaged'),
        (
            sealed(body.replace(b'authEnabled', b'authEnablex')),
            'state of authentication',
        ),
        (sealed(body.replace(b'authUsers', b'authUserx')), 'bucket is missing'),
        (sealed(body.replace(revision(40), revision(4))), 'out of order'),
        (snapshot(branch(2)), 'do not form a tree'),
        (snapshot(branch(2**62)), 'beyond the file'),
        (
            snapshot(key={revision(2): message(b'k', 2, 3, 1)}),
            'key is malformed',
        ),
        (
            snapshot(
                key={
                    revision(2): message(b'k', 2, 2, 1),
                    revision(2) + b't': message(b'k'),
                }
            ),
            'used twice',
        ),
        (
            snapshot(key={revision(3): message(b'k', 2, 3, 1)}),
            'but was created at 2',
        ),
        (snapshot(key={revision(2**63 - 1): b''}), 'key is malformed'),
        (b'text' * 200, 'not an etcd or Claviger database'),
        (
            snapshot(claviger={b'\0': struct.pack('<I8Q', 99, *[0] * 8)}),
            'has format 99, which is newer',
        ),
        (
            snapshot(claviger={b'\0': struct.pack('<I8Q', 7, *[0] * 8)}),
            'has format 7, which is older',
        ),
        (snapshot(claviger={b'\0': HEADER[:-1]}), 'header is malformed'),
        (
            snapshot(claviger={b'\0': HEADER[:4] + bytes(64)}),
            'revision is out of range',
        ),
        (snapshot(claviger={b'\3u': b''}), 'out of place'),
        *(
            (snapshot(claviger={b'\0': HEADER, key: b''}), 'out of place')
            for key in (
                b'\5k',
                b'\6dataFormat',
                b'\1usage',
                b'\x10login///',
                b'\x12tokenIssuer',
                b'\xff',
            )
        ),
        (
            snapshot(claviger={b'\0': HEADER, b'\3u': b''}),
            'the record is not a user (bucket "claviger")',
        ),
        (snapshot(claviger={b'\0': HEADER, b'\16m': b''}), 'out of place'),
        (
            snapshot(lease={bytes(7) + b'\1': message(1, 0)}),
            'lease is malformed',
        ),
        (
            snapshot(
                authUsers={b'u': message(b'u', BCRYPT, [b'root', b'app'])}
            ),
            'user is malformed',
        ),
        (
            snapshot(authRoles={b'r' * 1025: message(b'r' * 1025)}),
            'longer than 1024 bytes',
        ),
    ):
        text = refusal(new_path(contents))
        TAP.ok(
            reason in text,
            'clav_restore refuses a damaged snapshot with the message: '
            + reason,
            text,
        )
    used_by_etcd = dict(cluster={b'clusterVersion': b'3.5.0'})
    TAP.equal(
        dump(
            new_path(
                snapshot(
                    claviger={
                        b'\0': struct.pack('<I8Q', 7, *[0] * 8),
                        b'\3u': b'',
                    },
                    **used_by_etcd,
                )
            )
        )[0],
        dump(new_path(snapshot(**used_by_etcd)))[0],
        "etcd's data is imported even if release 2.0 has used it earlier",
    )
    TAP.ok(
        dump(new_path(body), '--skip-hash-check') == dump(new_path(GOOD)),
        '--skip-hash-check accepts a database without a checksum',
    )
    for name in 'etcd-3.4-killed', 'etcd-3.7-killed':
        directory = new_path()
        tarfile.open(os.path.join(SAMPLES, name + '.tar.gz')).extractall(
            directory
        )
        # as if the database had been copied last
        os.utime(
            os.path.join(directory, name, 'member/snap/db'), (2**32, 2**32)
        )
        text = refusal(os.path.join(directory, name), '--skip-hash-check')
        TAP.ok(
            'to 14 are only' in text and 'etcdctl snapshot save' in text,
            'clav_restore refuses the directory of a killed etcd: ' + name,
            text,
        )


def test_odd_users():
    argon = b'$argon2id$v=19$m=64,t=1,p=1$' + b'A' * 22 + b'$' + b'A' * 43
    users = {
        b'argon': (argon,),
        b'pair': (BCRYPT + b'\n9999999999 ' + BCRYPT,),
        b'none': (BCRYPT, [], message(1)),
        b'slow': (BCRYPT.replace(b'04', b'16'),),
        b'sly': (BCRYPT, [b'clav_snapshot', b'root\0x', b'\xff']),
    }
    path = new_path(
        snapshot(
            auth={b'authRevision': struct.pack('>Q', 77)},
            authRoles={b'\xff': message(b'\xff')},
            authUsers={
                name: message(name, *rest) for name, rest in users.items()
            },
        )
    )
    found, text = dump(path)
    text += dump(path, '--for-etcd')[1]
    TAP.ok(
        all(
            part in text
            for part in (
                '"slow" needs a new password',
                'loses role "clav_snapshot"',
                'role "\\xff" is omitted',
            )
        ),
        'clav_dump reports the passwords and roles that cannot be carried over',
        text,
    )
    found = [record for record in found if record.get('table') == 'user']
    TAP.equal(
        [
            (user['name'], user['roles'])
            for user in found
            if user['has_password']
        ],
        [('sly', ['\ufffd'])],
        'password hashes and roles that have no effect in etcd are not imported',
    )
    TAP.equal(
        {user['credential_revision'] for user in found},
        {77},
        "imported credentials get etcd's auth revision, which invalidates older JWTs",
    )


def test_odd_keys():
    versions = {
        revision(n): message(b'k', 2, n, n - 1, b'v', 9) for n in (2, 3, 4)
    }
    server, text = move_in(
        new_path(
            snapshot(
                key=versions,
                meta={
                    b'scheduledCompactRev': revision(3),
                    b'finishedCompactRev': revision(2),
                },
            )
        )
    )
    TAP.equal(
        {n: kvs[0].lease for n, kvs in history(connect(server))[0].items()},
        {3: 9, 4: 0},
        'the import finishes a pending compaction and detaches a key from a missing lease',
    )
    TAP.equal(
        text.count('"k" is kept without a lease'),
        1,
        'the import reports a key with a missing lease once',
    )


def test_full_disk():
    small = new_path()
    os.mkdir(small)
    inside = [
        'unshare',
        '--map-root-user',
        '--mount',
        'sh',
        '-c',
        'mount -t tmpfs -o size=8k none "$0" && cd "$0" && { env "$@"; echo $? $(ls); }',
        small,
    ]
    if not privileges.may_mount(
        TAP, 'a restore to a full disk', '--map-root-user'
    ):
        return
    command = [
        os.path.abspath(claviger.program('clav_restore')),
        '-D',
        'new',
        new_path(GOOD),
    ]
    done = subprocess.run(inside + command, capture_output=True, text=True)
    TAP.ok(
        done.stdout == '1\n' and 'No space left' in done.stderr,
        'a restore leaves nothing on a full disk',
        done,
    )


def test_root():
    """The package's empty directory belongs to the server's user, who could not
    read root's files."""
    for command in ('clav_restore', new_path(GOOD)), ('clav_ctl', 'init'):
        target = new_path()
        os.mkdir(target, 0o700)
        os.chown(target, 54321, -1)
        status, text = tool(*command, '-D', target)
        TAP.ok(
            status == 1 and 'runuser' in text and not os.listdir(target),
            command[0] + ' as root refuses the directory of another user',
            text,
        )


if TAP.requires(os.geteuid() == 0, 'files of another user need root'):
    test_root()
test_damage()
test_odd_users()
test_odd_keys()
test_full_disk()
TAP.like(
    refusal(new_path(GOOD), '--archive', '.'),
    'on top of an etcd snapshot',
    'clav_restore refuses to replay an archive on top of an etcd snapshot',
)
TAP.done()
