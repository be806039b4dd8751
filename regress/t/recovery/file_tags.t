#!/usr/bin/python3
"""The small files of an encrypted directory: genuine ones keep working, and
copies cannot be replayed.  planted_files.t tries the forgeries that need only
one step."""
import glob
import os
import shutil
import struct
import subprocess

import claviger
from claviger import ROOT_PASSWORD, tool
from claviger.client import console
from claviger.storage import archives, logfiles
from claviger.storage.encryption import (
    CONVERT,
    files,
    forged_vote,
    key_file,
    marked,
    master_key,
    put_file,
    recovery_key,
    refusal,
    rotate,
    write,
)

TAP = claviger.Tap()
FIRST, SECOND, THIRD = master_key(), master_key(), master_key()
KEYS = key_file(FIRST)
KEY = '--encryption-key-file=' + KEYS
WRONG_KEYRING = "manifest.*no key of this directory's keyring authenticates it"
members = archives.archiving(1)
one, ARCHIVE = members[0], members.archive
ARGS = one.args + [KEY]
AUTO, KEYRING, RESCUE, VOTE, TIMELINE = (
    one.data + '/' + name
    for name in (
        'claviger.auto.conf',
        'claviger.keyring',
        'claviger.rescue',
        'log/vote',
        'archive/timeline',
    )
)


def read(path):
    return files(path)[path]


def sql(statement):
    client = console.Client(one, path=one.data + '/.s.PGSQL.2378')
    try:
        return client.ask(statement)
    finally:
        client.close()


def refusal_with(path, data, *args):
    saved = read(path)
    put_file(path, data)
    log = refusal(one, *ARGS, *args)
    put_file(path, saved)
    return log


def wrapped_key(data):
    return data[52 : 16 + struct.unpack_from('<I', data, 12)[0]]


def spool_again(path, data):
    """Put data into the spool, under the name from which the archive file at
    path was made."""
    timeline, first, _, tag = os.path.basename(path).split('.')[0].split('-')
    put_file(
        '%s/archive/%s-%s-%s.partial' % (one.data, timeline, first, tag), data
    )


def rescue(password, *args, prefix=()):
    return subprocess.run(
        [
            *prefix,
            claviger.program('clav_ctl'),
            'rescue',
            '-D',
            one.data,
            '--',
            *args,
        ],
        input=password + '\n',
        text=True,
        capture_output=True,
    )


# ---- an interrupted conversion ----
one.start()
sql('ALTER SYSTEM SET max_txn_ops = 200')
one.stop()
one.env['CLAVIGER_INJECT'] = 'tables-sync=error:28'
refusal(one, *ARGS, CONVERT)
del one.env['CLAVIGER_INJECT']
converting = read(KEYRING)
one.args = ARGS + [CONVERT]
one.start().put('a', 'secret')
one.stop()
one.args = ARGS
shutil.copytree(
    one.data, one.dir + '/copy', ignore=shutil.ignore_patterns('.s.*')
)
TAP.like(
    refusal_with(KEYRING, converting, CONVERT),
    WRONG_KEYRING,
    'the keyring of an interrupted conversion cannot open later data',
)
shutil.rmtree(one.data)
os.rename(one.dir + '/copy', one.data)

# ---- vote and timeline ----
untagged = read(TIMELINE).split(b'#')[0]
one.start()
TAP.equal(
    sql('SHOW max_txn_ops'),
    [['200']],
    'a conversion keeps the settings of ALTER SYSTEM',
)
one.stop()
TAP.like(
    refusal_with(TIMELINE, untagged),
    'timeline": it is damaged',
    'a timeline file without a tag is refused',
)
TAP.like(
    refusal_with(VOTE, forged_vote(read(VOTE))),
    'vote" is damaged: it is not authentic',
    'a vote file with a forged tag is refused',
)
put_file(one.data + '/tables/fit-log', b'')
early = b'CLVGVOTE' + struct.pack('<IIQQQ', 1, 0, 2, 0, 0)
vote = read(VOTE)
put_file(VOTE, early + struct.pack('<I', logfiles.crc32c(early, 0)))
TAP.like(
    tool('clav_check', '-D', one.data, KEY)[1],
    'not authentic',
    'fit-log does not hide a forged vote from clav_check',
)
TAP.like(
    refusal(one, *ARGS),
    'not authentic',
    'fit-log does not hide a forged vote from the server',
)
put_file(VOTE, vote)

# ---- claviger.auto.conf ----
genuine = read(AUTO)
TAP.like(
    refusal_with(AUTO, b'max_txn_ops = 200;\n'),
    'no valid tag.*copy the settings that you trust',
    'settings without a tag are refused',
)
TAP.ok(
    'is not allowed'
    in refusal_with(AUTO, b'log_outputs = "%s/planted";\n' % one.dir.encode())
    and not os.path.exists(one.dir + '/planted'),
    'a planted log_outputs setting is rejected before it creates a file',
)
put_file(AUTO, b'encryption_key_command = "planted";\n')
TAP.like(
    tool('clav_check', '-D', one.data, KEY)[1],
    '(?s)no valid tag.*unusable',
    'clav_check refuses forged settings',
)
put_file(AUTO, genuine)
shutil.rmtree(ARCHIVE)
one.start().put('b', 'spooled')
put_file(AUTO, genuine.replace(b'= 200', b'= 201'))
TAP.like(
    tool('clav_ctl', 'reload', '-D', one.data)[1],
    'no valid tag',
    'a reload rejects an altered claviger.auto.conf',
)
TAP.like(
    claviger.run(*one.command(), '--check')[1],
    'no valid tag',
    '--check rejects an altered claviger.auto.conf',
)
TAP.equal(
    console.sqlstate(lambda: sql('ALTER SYSTEM SET max_learners = 2')),
    '22023',
    'ALTER SYSTEM refuses to update an altered claviger.auto.conf',
)
put_file(AUTO, genuine)
write(KEYS, SECOND)
rotate(one)
sql('ALTER SYSTEM SET max_txn_ops = 300')
TAP.equal(
    tool('clav_ctl', 'reload', '-D', one.data)[0],
    0,
    'ALTER SYSTEM works after a rotation',
)
one.restart().restart()
TAP.equal(
    sql('SHOW max_txn_ops'),
    [['300']],
    'ALTER SYSTEM settings survive the removal of older data keys',
)
snapshot = archives.save(one)
one.stop()

# ---- the spool ----
spooled = min(glob.glob(one.data + '/archive/*.partial'))
data = bytearray(read(spooled))
put_file(
    one.data + '/archive/' + 'f' * 16 + os.path.basename(spooled)[16:], data
)
end = 16 + struct.unpack_from('<I', data, 12)[0]
data[end - 10] ^= 1
data[8:12] = struct.pack('<I', logfiles.crc32c(data[12:end], 0xFFFFFFFF))
put_file(spooled, data)
os.mkdir(ARCHIVE)
one.start().stop()
status, text = tool('clav_logdump', '--archive', ARCHIVE, '--values', KEY)
TAP.ok(
    status == 0 and 'spooled' in text,
    'the spool survives a rotation, and a forged wrapped key is not archived',
    text,
)
TAP.equal(
    (
        glob.glob(ARCHIVE + '/ffffffff*'),
        len(glob.glob(one.data + '/archive/*.rejected')),
    ),
    ([], 1),
    'a genuine spool file under another name is rejected, not archived',
)

oldest = min(glob.glob(ARCHIVE + '/*'))
data = read(oldest)
rotate(one.start())
one.put('c', 'rotated')
one.stop()
header = data[12:52] + wrapped_key(read(max(glob.glob(ARCHIVE + '/*'))))
spool_again(
    oldest,
    data[:8]
    + struct.pack('<I', logfiles.crc32c(header, 0xFFFFFFFF))
    + header
    + data[12 + len(header) :],
)
one.start().stop()
TAP.ok(
    read(oldest) == data,
    'a planted spool file does not overwrite an archive file',
)
status, text = tool('clav_logdump', '--archive', ARCHIVE, KEY)
TAP.ok(
    status == 0 and 'damaged' not in text,
    'older records are not archived with the current wrapped key',
    text,
)
os.remove(oldest)
spool_again(oldest, data)
one.env['CLAVIGER_INJECT'] = 'replace-before-rename=error:28'
one.start().stop()
del one.env['CLAVIGER_INJECT']
one.start().stop()
TAP.ok(
    os.path.exists(oldest),
    'a genuine spool file survives a full disk and the removal of its data key',
)

# ---- restore ----
RESTORE = [
    'clav_restore',
    snapshot,
    '-D',
    one.data,
    '--replace',
    '--name',
    one.name,
    '--initial-advertise-peer-urls',
    one.peer_url,
    KEY,
]
tool(*RESTORE)
one.start()
TAP.equal(
    sql('SHOW max_txn_ops'), [['300']], 'a restore keeps authentic settings'
)
one.stop()
put_file(AUTO, b'max_txn_ops = 7;\n')
TAP.ok(
    'cannot be authenticated' in tool(*RESTORE)[1] and not os.path.exists(AUTO),
    'a restore moves unauthenticated settings aside',
)
plain = one.dir + '/plain'
PLANTED = 'claviger.rescue', 'claviger.auto.conf', 'member/snap'
for name in (
    'claviger.lock',
    'claviger.rescue',
    'claviger.auto.conf',
    'member/snap/db',
    'claviger_hba.conf',
):
    put_file(plain + '/' + name, b'')
DECRYPT = [
    'clav_restore',
    snapshot,
    '-D',
    plain,
    '--replace',
    '--no-encryption',
    KEY,
]
TAP.like(
    tool(*DECRYPT)[1],
    'claviger_hba.conf" cannot be authenticated',
    'clav_restore --no-encryption refuses planted HBA rules',
)
os.remove(plain + '/claviger_hba.conf')
TAP.equal(
    (
        tool(*DECRYPT)[0],
        [name for name in PLANTED if os.path.exists(plain + '/' + name)],
    ),
    (0, []),
    'clav_restore --no-encryption moves other planted files aside',
)

# ---- tools without a key ----
one.start()
other = archives.directory(one)
for name in ('claviger.lock', 'claviger.pid', '.s.PGSQL.2378'):
    os.symlink(one.data + '/' + name, other + '/' + name)
TAP.like(
    tool('clavsql', '-D', other, '-U', 'root', '-c', 'SELECT 1')[1],
    'no server is listening',
    'clavsql follows no link to another server',
)
TAP.equal(
    tool('clav_ctl', 'status', '-D', other)[0],
    3,
    'clav_ctl follows no link to another server',
)
members.enable_auth()
one.stop()
os.mkdir(one.data + '/lost+found')
os.mkfifo(one.data + '/lost+found/#12')
# the shell knows the process id that an attacker has to guess
one.prefix = [
    'sh',
    '-c',
    r'''printf '%s\0' $$ / "$0" "" -- "--encryption-key-command=false" >"$0/claviger.opts"; exec "$@"''',
    one.data,
]
one.start()
one.prefix = []
TAP.like(
    tool('clav_ctl', 'restart', '-D', one.data)[1],
    'there is no record',
    'clav_ctl restart uses no planted flags',
)
one.stop()

# ---- rescue ----
TAP.like(
    rescue('new').stderr, 'is encrypted', 'clav_ctl rescue needs the master key'
)
TAP.equal(
    (rescue('new', KEY).returncode, marked(RESCUE)),
    (0, []),
    'a rescue request file reveals no password hash',
)
request, keyring = read(RESCUE), read(KEYRING)
one.start()
members.wait(lambda: not os.path.exists(RESCUE), 'the rescue')
one.call(
    'Auth/UserChangePassword',
    token=one.login('root', 'new'),
    name='root',
    password=ROOT_PASSWORD,
)
one.stop()
put_file(RESCUE, request)
TAP.like(
    refusal_with(KEYRING, keyring),
    WRONG_KEYRING,
    'a rescue request cannot be replayed together with the keyring of its time',
)
put_file(RESCUE, request)
one.start()
TAP.ok(
    'is not valid, and has been removed' in one.log_text()
    and one.login('root', ROOT_PASSWORD),
    'a replayed rescue request is removed and has no effect',
)
done = rescue(
    'expired', KEY, prefix=claviger.with_clock(offset_ms=-16 * 60 * 1000)
)
one.restart()
members.wait(lambda: not os.path.exists(RESCUE), 'the end of the request')
TAP.ok(
    done.returncode == 0
    and 'has expired' in one.log_text()
    and one.login('root', ROOT_PASSWORD),
    'an expired rescue request has no effect',
    done.stderr,
)
rescue('newer', KEY)
write(KEYS, THIRD, SECOND)
one.restart()
members.wait(lambda: not os.path.exists(RESCUE), 'the rescue')
TAP.ok(
    one.login('root', 'newer'),
    'a rescue works at a start with a new master key',
)
one.stop()

# ---- force_new_cluster ----
put_file(one.data + '/claviger.force', b'')
TAP.like(
    refusal(one, *ARGS),
    'force_new_cluster is not set',
    'claviger.force without force_new_cluster prevents startup',
)
TAP.equal(
    tool('clav_check', '-D', one.data, KEY)[0],
    1,
    'clav_check rejects a planted claviger.force',
)
TAP.equal(
    refusal(one, *ARGS, '--force-new-cluster'),
    'the server has started',
    'the server starts with claviger.force if force_new_cluster is set',
)

# ---- a keyring that was made with the public recovery key ----
private, public = recovery_key()
one.wipe()
one.args = [
    '--encryption-key-file=' + key_file(master_key()),
    '--encryption-recovery-key-file=' + key_file(public),
]
one.start().stop()
write(KEYS, THIRD, private)
TAP.like(
    refusal(one, *ARGS),
    'only the recovery key can decrypt',
    "an attacker's directory is refused despite the recovery key",
)
TAP.done()
