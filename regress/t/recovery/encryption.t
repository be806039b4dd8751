#!/usr/bin/python3
"""Encryption at rest on one member: what the files show, bad providers, changed
records, backups and the tools."""
import glob
import hashlib
import os
import re
import shutil
import struct

import claviger
from claviger import Cluster, tool
from claviger.client import console
from claviger.harness import privileges
from claviger.storage import archives, logfiles
from claviger.storage.encryption import (
    CONVERT,
    HASH,
    NAME,
    VALUE,
    count,
    files,
    fill,
    has_key_store,
    key_file,
    marked,
    master_key,
    memory_has,
    recovery_key,
    refusal,
    rotate,
    state,
    write,
)

TAP = claviger.Tap()
FIRST, SECOND, OTHER = master_key(), master_key(), master_key()
PRIVATE, PUBLIC = recovery_key()
KEYS = key_file(FIRST)
WITH_KEY = [
    '--encryption-key-file=' + KEYS,
    '--encryption-recovery-key-file=' + key_file(PUBLIC),
]
OUTPUT = claviger.path('output')
ALLOW = '--allow-unauthenticated'
RECOVERY = ['--encryption-key-file=' + key_file(PRIVATE), ALLOW]


def key(*texts):
    return '--encryption-key-file=' + key_file(*texts)


def data_files():
    """But for the files that name the process."""
    return {
        path: data
        for path, data in files(one.data).items()
        if not path.endswith(('.lock', '.pid'))
    }


def with_stale_memory(*paths):
    """The files that contain the patterns of MALLOC_PERTURB_."""
    return [
        path
        for path, data in files(*paths).items()
        if b'Z' * 16 in data or b'\xa5' * 16 in data
    ]


def needs_option(what, program, *arguments):
    status, text = tool(program, *arguments)
    is_refused = status != 0 and ALLOW in text and not os.path.exists(OUTPUT)
    status, more = tool(program, *arguments, ALLOW)
    TAP.ok(
        is_refused and status == 0,
        '%s accepts %s only with --allow-unauthenticated' % (program, what),
        text[-500:] + more[-500:],
    )
    claviger.run('rm', '-rf', OUTPUT)


# ---- no file shows anything ----
members = archives.archiving(1, WITH_KEY + ['--checkpoint-interval=1h'])
one, ARCHIVE = members[0], members.archive
ROLES = one.data + '/tables/authRoles.*.db'
# glibc then fills new memory with Z, and freed memory with its complement
one.env['MALLOC_PERTURB_'] = '165'
one.start()
fill(one, 'alice')
# these names are keys of the small tables
sql = console.Client(one, path=one.data + '/.s.PGSQL.2378')
sql.ask(
    '''CREATE USER "{0}-user" PASSWORD 'password'; CREATE ROLE "{0}-role"; ALTER PREFIX '/{0}/' LIMIT 1000'''.format(
        NAME.decode()
    )
)
sql.close()
base = archives.save(one)
fill(one, 'bob', n=3, size=700000)
# Defragment then moves rows to a new run
one.call('KV/Compact', revision=one.status().header.revision, physical=True)
one.call('Maintenance/Defragment')
fill(one, 'carol')
one.kill9()
TAP.is_empty(
    marked(one.data, ARCHIVE, base),
    'log, tables, spool, archive and snapshot contain no plaintext after a kill',
)
one.start()
TAP.equal(count(one), 43, 'the encrypted data survives a kill')
one.stop()
TAP.is_empty(
    with_stale_memory(one.data, ARCHIVE, base),
    'no file contains uninitialised memory, which could reveal values',
)
one.start()

if TAP.requires(
    not claviger.SANITIZER, 'memory cannot be searched under a sanitizer'
) and privileges.may_inspect(TAP, 'searching the processes for keys'):
    worker = claviger.raft_worker(one)
    with open(
        next(
            path
            for path, target in claviger.descriptors(worker).items()
            if 'data keys' in target
        ),
        'rb',
    ) as store:
        data_key = store.read(36)[4:]
    archives.save(one)
    everybody = [('postmaster', one.process.pid)] + [
        (p.comm, p.pid)
        for p in claviger.processes(one)
        if p.comm != 'clav backend' or p.pid in claviger.backends(one)
    ]

    def holders(has):
        found = set()
        for name, pid in everybody:
            try:
                found |= {name} if has(pid) else set()
            except (FileNotFoundError, ProcessLookupError):
                # the snapshot's backend has ended
                pass
        return found

    TRUSTED = {claviger.RAFT_WORKER, 'clav authentica', 'clav admin work'}
    TAP.equal(
        holders(lambda pid: memory_has(pid, data_key)),
        TRUSTED,
        'only the raft worker, the authenticator and the admin worker hold the data key',
    )
    TAP.equal(
        holders(
            lambda pid: memory_has(pid, bytes.fromhex(FIRST))
            or memory_has(pid, FIRST.encode())
        ),
        set(),
        'no process keeps the master key in memory',
    )
    TAP.equal(
        holders(has_key_store),
        TRUSTED | {'postmaster'},
        'only the postmaster and the three trusted processes have the key store open',
    )

# ---- rotation ----
before = state(one)
write(KEYS, 'nonsense')
status, text = rotate(one)
TAP.ok(
    status == 1 and 'line 1 is not a key' in text and state(one) == before,
    'a rotation to a bad key fails',
    text,
)
TAP.equal(
    tool('clav_ctl', 'reload', '-D', one.data)[0],
    0,
    'a reload does not read the master key',
)
position = os.path.getsize(one.log)
os.kill(claviger.raft_worker(one), 9)
TAP.ok(
    claviger.wait_restart(one, position),
    'a new raft worker starts without reading the master key',
)
one.disconnect()
write(KEYS, SECOND)
TAP.equal(rotate(one)[0], 0, 'a running server rotates to a new master key')
after = state(one)
TAP.ok(
    after['master_key'] != before['master_key']
    and after['recovery_key'] == before['recovery_key']
    and after['older_keys'] == '1',
    'the encryption table shows the new master key and one older data key',
    after,
)
fill(one, 'dave')
latest = os.path.join(one.dir, 'latest')
TAP.equal(
    one.etcdctl('snapshot', 'save', latest)[0],
    0,
    'etcdctl saves an encrypted snapshot',
)
one.stop()
TAP.is_empty(
    marked(one.data, ARCHIVE, latest),
    'no file contains plaintext after a rotation',
)
status, text = tool('clav_check', '-D', one.data, key(SECOND))
TAP.ok(
    status == 0 and 'keys 63' in text,
    'clav_check reads records of both data keys',
    text,
)
TAP.equal(
    tool('clav_check', '-D', one.data)[0],
    3,
    'clav_check exits with status 3 if it has no key',
)
status, text = tool('clav_logdump', '-D', one.data, '--values', *RECOVERY)
TAP.ok(
    status == 0 and VALUE.decode() in text,
    'clav_logdump reads the log with the recovery key',
    text[-500:],
)
TAP.equal(
    tool('clav_logdump', '-D', one.data, key(FIRST))[0],
    3,
    'clav_logdump cannot read the log with the former master key',
)
# only the rewrite fails, because it uses up the trigger
TRIGGER = one.dir + '/trigger'
write(TRIGGER)
one.env.update(
    CLAVIGER_INJECT=f'tables-sync?{TRIGGER}=error:28,keyring-before-write=error:28'
)
one.start()
TAP.equal(
    (count(one), state(one)['older_keys']),
    (63, '1'),
    'on a full disk the start keeps the older data key',
)
status, text = rotate(one)
TAP.ok(
    status == 1
    and 'No space' in text
    and state(one)['data_key'] == after['data_key'],
    'a rotation fails on a full disk and keeps the data key',
    text,
)
one.stop()
write(TRIGGER)
one.env.update(
    CLAVIGER_INJECT=f'tables-sync?{TRIGGER}=error:28,keyring-after-write=error:5'
)
one.start()
status, text = rotate(one)
TAP.ok(
    status == 1 and 'not rotated' in text,
    'a rotation fails if the new keyring may not be durable',
    text,
)
del one.env['CLAVIGER_INJECT']
one.restart()
TAP.equal(
    (count(one), state(one)['older_keys']),
    (63, '0'),
    'a restart drops the older data key',
)
one.stop()
TAP.is_empty(
    marked(one.data) + with_stale_memory(one.data),
    'the rewritten files contain neither plaintext nor uninitialised memory',
)
(old_roles,) = files(*glob.glob(ROLES)).values()
one.start()
one.call('Auth/RoleRevokePermission', role='alice', key=NAME)
one.put('a', '1')
one.put('b', '2')
one.stop()

# ---- providers ----
before = data_files()
FIFO = os.path.join(one.dir, 'fifo')
os.mkfifo(FIFO)
for name, args, message in (
    ('no key setting', [], 'is encrypted'),
    (
        'a missing key file',
        ['--encryption-key-file=/nowhere'],
        'key file "/nowhere": No such file',
    ),
    (
        'a wrong key',
        [key(OTHER)],
        'it needs master key %s or recovery key' % after['master_key'],
    ),
    (
        'a wrong key for a conversion',
        [key(OTHER), CONVERT],
        'it needs master key',
    ),
    ('only the recovery key', [key(PRIVATE)], 'a master key must precede'),
    (
        'a private key as the public recovery key',
        [WITH_KEY[0], '--encryption-recovery-key-file=' + key_file(PRIVATE)],
        'should be kept offline',
    ),
    (
        'a key command that fails',
        ['--encryption-key-command=cat %s; exit 3' % KEYS],
        'exited with status 3',
    ),
    (
        'a key command with endless output',
        ['--encryption-key-command=yes'],
        'File too large',
    ),
    (
        'a key command that hangs',
        [
            '--encryption-key-command=sleep 600',
            '--encryption-key-timeout=100ms',
        ],
        'within 100 ms',
    ),
    (
        'a key file that hangs',
        ['--encryption-key-file=' + FIFO, '--encryption-key-timeout=100ms'],
        'timed out',
    ),
):
    log = refusal(one, *args)
    TAP.ok(
        message in log and data_files() == before,
        name + ': the start fails, and no file changes',
        log,
    )

KEYRING = one.data + '/claviger.keyring'
os.rename(KEYRING, one.dir + '/keyring')
TAP.like(
    refusal(one, *WITH_KEY),
    'has no claviger.keyring',
    'deleting the keyring does not turn encryption off',
)
TAP.like(
    refusal(one, *WITH_KEY, CONVERT),
    'is encrypted, but has no',
    'deleting the keyring does not allow a new conversion',
)
TAP.like(
    refusal(one),
    'manifest" is encrypted, but there is no keyring',
    'deleting both the keyring and the key setting does not turn encryption off',
)
os.rename(one.dir + '/keyring', KEYRING)


# ---- changed records; forged_tables.t has those of the tables ----
def refusal_with(contents):
    saved = files(*contents)
    for replacement in (contents, saved):
        for path, data in replacement.items():
            with open(path, 'wb') as file:
                file.write(data)
        if replacement is contents:
            log = refusal(one, *WITH_KEY)
    return log


def forged_segment(edit):
    """The last segment, after edit(header, list of [fields, data]), with right
    checksums."""
    path, old = max(
        (path, data)
        for path, data in files(one.data + '/log').items()
        if path.endswith('.log')
    )
    header, records, at = bytearray(old[:60]), [], 64
    while old[at + 32 : at + 36] == old[48:52]:
        (length,) = struct.unpack_from('<I', old, at + 4)
        records.append(
            [old[at + 8 : at + 40], bytearray(old[at + 40 : at + 40 + length])]
        )
        at += 40 + length + -length % 8
    edit(header, records)
    crc = logfiles.crc32c(header, 0)
    new = header + struct.pack('<I', crc)
    for fields, data in records:
        record = struct.pack('<I', len(data)) + fields + data
        crc = logfiles.crc32c(record, crc)
        new += struct.pack('<I', crc) + record + bytes(-len(data) % 8)
    return {path: new.ljust(len(old), b'\0')}


def flip(header, records):
    records[-1][1][30] ^= 1


def swap(header, records):
    records[-1][1], records[-2][1] = records[-2][1], records[-1][1]


def remove(header, records):
    del records[-2]


def remove_front(header, records):
    header[32:40] = records[1][0][:8]
    del records[0]


def call_it_plain(header, records):
    header[8] = 1


for edit, message in (
    (flip, 'is not authentic'),
    (swap, 'is not authentic'),
    (remove, 'out of order'),
    (remove_front, 'is not authentic|ends before index'),
    (call_it_plain, 'it is not encrypted'),
):
    TAP.like(
        refusal_with(forged_segment(edit)),
        message,
        'a tampered log prevents startup: ' + edit.__name__,
    )
last, header = max(
    (path, bytearray(data[:60]))
    for path, data in files(one.data + '/log').items()
    if path.endswith('.log')
)


def empty_segment(step):
    """A later segment without records, which needs no key, and which replaces
    the entries of the last one."""
    number = struct.unpack_from('<Q', header, 16)[0] + step
    front = (
        header[:16]
        + struct.pack('<Q', number)
        + header[24:40]
        + struct.pack('<Q', 64)
        + header[48:]
    )
    path = os.path.join(os.path.dirname(last), '%016x.log' % number)
    with open(path, 'wb') as file:
        file.write(front + struct.pack('<I', logfiles.crc32c(front, 0)))
    return path


planted = [empty_segment(1), empty_segment(2)]
TAP.like(
    refusal(one, *WITH_KEY),
    re.escape(planted[0]) + '" is damaged',
    'a planted empty log segment prevents startup, even if a later one replaces it',
)
for path in planted:
    os.unlink(path)
TAP.like(
    refusal_with({glob.glob(ROLES)[0]: old_roles}),
    r'authRoles\.\w+\.db" is damaged or was replaced',
    'a role table from before a revocation prevents startup',
)

# ---- the master key is lost ----
TAP.like(
    refusal(one, key(OTHER, PRIVATE)),
    'only the recovery key can decrypt',
    'the recovery key alone does not authenticate a data directory',
)
one.args = [key(OTHER, PRIVATE), CONVERT]
one.start().stop()
one.args = [
    '--encryption-key-command=cat ' + key_file(OTHER),
    '--encrypt-snapshots=false',
]
one.start()
TAP.equal(
    count(one),
    63,
    'the recovery key converts the directory to a new master key, read from a command',
)
plain = archives.save(one)
TAP.equal(
    len(marked(plain)),
    3,
    'a snapshot is in plaintext with --encrypt-snapshots=false',
)
one.stop()

# ---- backups ----
status, text = tool('clav_dump', latest)
TAP.ok(
    status == 1 and 'no key was provided' in text,
    'clav_dump needs a key to read an encrypted snapshot',
    text,
)
TAP.ok(
    archives.summary(latest)['encrypted'],
    'the summary of an encrypted snapshot needs no key',
)
status, text = tool(
    'clav_dump', latest, key(SECOND), '--decrypt-to', one.dir + '/for-etcd'
)
TAP.equal(
    (status, claviger.etcdctl('snapshot', 'status', one.dir + '/for-etcd')[0]),
    (0, 0),
    'clav_dump --decrypt-to writes a snapshot that etcdctl can read',
)
whole = files(latest)[latest]
CHUNK = 32768


def checks(data, *keys):
    with open(one.dir + '/changed', 'wb') as file:
        file.write(data)
    return tool('clav_dump', '--summary', one.dir + '/changed', *keys)[0] == 0


for name, data in (
    ('flipped', whole[:5000] + bytes([whole[5000] ^ 1]) + whole[5001:]),
    (
        'swapped',
        whole[:2048]
        + whole[2048 + CHUNK : 2048 + 2 * CHUNK]
        + whole[2048 : 2048 + CHUNK]
        + whole[2048 + 2 * CHUNK :],
    ),
    ('cut', whole[:-CHUNK]),
    ('redated', whole[:24] + bytes(8) + whole[32:]),
    (
        'differently wrapped',
        whole[:300] + bytes([whole[300] ^ 1]) + whole[301:],
    ),
):
    TAP.equal(
        [
            checks(data),
            checks(
                data[:-32] + hashlib.sha256(data[:-32]).digest(), key(SECOND)
            ),
        ],
        [False, False],
        'a %s snapshot is rejected, and with a key even if its SHA-256 matches'
        % name,
    )
status, text = tool('clav_dump', '--summary', latest, key(SECOND))
TAP.ok(
    status == 0 and 'could not verify' not in text,
    'the unchanged snapshot is verified in full',
    text,
)

new = Cluster(1, [key(OTHER)])[0]
MEMBER = [
    '--data-dir',
    new.data,
    '--name',
    new.name,
    '--initial-advertise-peer-urls',
    new.peer_url,
]
status, text = tool(
    'clav_restore', base, '--archive', ARCHIVE, *MEMBER, *RECOVERY
)
TAP.ok(
    status == 1 and 'no master key' in text,
    'a restore does not drop encryption by itself',
    text,
)
status, text = tool(
    'clav_restore',
    base,
    '--archive',
    ARCHIVE,
    '--output',
    new.dir + '/recovered',
    *RECOVERY,
)
TAP.ok(
    status == 0,
    'the recovery key alone replays an archive with two master keys',
    text,
)
status, text = tool(
    'clav_restore', new.dir + '/recovered', *MEMBER, key(OTHER), *RECOVERY
)
TAP.is_empty(
    marked(new.dir),
    'the recovered snapshot and the restored directory contain no plaintext',
)
TAP.equal(
    (count(new.start()), new.get('b')),
    (63, b'2'),
    'the restored member has all data',
)
new.wipe()
tool('clav_restore', latest, *MEMBER, *RECOVERY, '--no-encryption')
TAP.ok(
    any(str(HASH) in line for line in marked(new.data)),
    'a restore with --no-encryption writes plaintext',
)
for program in 'clav_check', 'clav_logdump':
    needs_option('a plaintext directory', program, '-D', new.data, key(OTHER))
shutil.rmtree(new.data)

tool('clav_dump', base, key(FIRST), '--decrypt-to', one.dir + '/plain-base')
status, text = tool(
    'clav_restore',
    one.dir + '/plain-base',
    '--archive',
    ARCHIVE,
    '--output',
    new.dir + '/mixed',
    *RECOVERY,
)
TAP.equal(
    (status, marked(new.dir + '/mixed')),
    (0, []),
    'an encrypted archive gives an encrypted file, also after a plain snapshot',
)
TAP.like(
    tool(
        'clav_restore',
        one.dir + '/plain-base',
        '--archive',
        ARCHIVE,
        *MEMBER,
        *RECOVERY,
    )[1],
    'no master key',
    'an encrypted archive is not restored to a plaintext directory by default',
)

os.makedirs(new.data + '/member/snap')
shutil.copy(plain, new.data + '/member/snap/db')
TAP.like(
    refusal(new, key(OTHER)),
    'etcd data in ".*" is not encrypted',
    'a server with a key refuses unencrypted etcd data in its directory',
)
shutil.rmtree(new.data)

# ---- input that no master key authenticates ----
PLAIN = one.dir + '/plain-base'
for what, *source in ('plaintext', PLAIN, key(FIRST, SECOND, OTHER)), (
    'data that only the recovery key decrypts',
    base,
    key(OTHER, PRIVATE),
):
    needs_option(what, 'clav_restore', *source, '-D', OUTPUT)
    needs_option(
        what + ' for a plain directory',
        'clav_restore',
        *source,
        '-D',
        OUTPUT,
        '--no-encryption',
    )
    needs_option(
        what + ' for a file',
        'clav_restore',
        *source,
        '--archive',
        ARCHIVE,
        '--output',
        OUTPUT,
    )
    needs_option(what, 'clav_dump', '--summary', *source)
needs_option(
    'a snapshot to decrypt with the recovery key',
    'clav_dump',
    base,
    key(PRIVATE),
    '--decrypt-to',
    OUTPUT,
)
needs_option(
    'an archive that partly needs the recovery key',
    'clav_restore',
    base,
    '--archive',
    ARCHIVE,
    '--output',
    OUTPUT,
    key(FIRST, OTHER, PRIVATE),
)
needs_option(
    'an archive that partly needs the recovery key',
    'clav_logdump',
    '--archive',
    ARCHIVE,
    key(FIRST, OTHER, PRIVATE),
)
os.environ['CLAVIGER_ENCRYPTION_KEY_FILE'] = KEYS
needs_option(
    'plaintext with a key in the environment',
    'clav_restore',
    PLAIN,
    '-D',
    OUTPUT,
)
del os.environ['CLAVIGER_ENCRYPTION_KEY_FILE']

path, whole = max(files(ARCHIVE).items())
timeline = int(os.path.basename(path)[:16], 16)


def frame(body, seed):
    body = struct.pack('<I', len(body)) + body
    return struct.pack('<I', logfiles.crc32c(body, ~seed & 0xFFFFFFFF)) + body


second = 16 + struct.unpack_from('<I', whole, 12)[0]
third = second + 8 + struct.unpack_from('<I', whole, second + 4)[0]
for data, message in (
    (
        whole[:second]
        + frame(
            whole[second + 8 : third - 1] + bytes([whole[third - 1] ^ 1]),
            timeline,
        )
        + whole[third:],
        'is not authentic',
    ),
    # byte 100 is meant for the master key
    (
        whole[:8]
        + frame(whole[16:100] + bytes([whole[100] ^ 1]) + whole[101:second], 0)
        + whole[second:],
        'its header is not authentic',
    ),
    (
        whole[:8] + frame(b'\4' + whole[17:52], 0) + whole[second:],
        'it is not encrypted',
    ),
):
    with open(path, 'wb') as file:
        file.write(data)
    status, text = tool(
        'clav_restore',
        base,
        '--archive',
        ARCHIVE,
        '--output',
        new.dir + '/forged',
        *RECOVERY,
    )
    TAP.ok(
        status == 1 and message in text,
        'a tampered archive file stops a recovery: ' + message,
        text,
    )
TAP.like(
    tool('clav_logdump', '--archive', ARCHIVE, key(FIRST, SECOND, OTHER))[1],
    'is not encrypted',
    'clav_logdump with a key rejects an unencrypted archive file',
)
TAP.like(
    tool('clav_logdump', '--archive', ARCHIVE, key(SECOND))[1],
    'it needs master key',
    'clav_logdump names the master key that an archive file needs',
)

# ---- clav_ctl init ----
status, text = tool(
    'clav_ctl',
    'init',
    '-D',
    new.data,
    '--encrypt',
    new.dir + '/keys',
    '--',
    '--name',
    new.name,
    '--initial-advertise-peer-urls',
    new.peer_url,
)
new.args = ['--config-file', new.dir + '/keys/claviger.conf']
TAP.ok(
    status == 0 and state(new.start())['recovery_key'],
    'clav_ctl init --encrypt sets up a master key and a recovery key',
    text,
)
new.stop()
needs_option(
    'the recovery key from clav_ctl init',
    'clav_check',
    '-D',
    new.data,
    '--encryption-key-file',
    new.dir + '/keys/recovery.key',
)
os.remove(new.data + '/claviger.external')
status, text = tool('clav_restore', PLAIN, *MEMBER, '--replace')
TAP.ok(
    status == 1 and '--no-encryption' in text,
    'clav_restore replaces encrypted data with plaintext only with --no-encryption',
    text,
)
needs_option(
    'plaintext with a key in the settings',
    'clav_restore',
    PLAIN,
    *MEMBER,
    '--replace',
    '-C',
    new.dir + '/keys',
)
TAP.done()
