#!/usr/bin/python3
"""What a disk can do: torn and damaged log records, no space left, writes and
syncs that fail.  The server cuts what nobody was told of, or refuses to start
and names file and place; it never starts with less than was acknowledged, and
never with wider permissions.  damaged_tables.t damages the tables."""
import os
import re
import shutil
import struct
import subprocess

import claviger
from claviger import error_of, wait_until
from claviger.auth import access
from claviger.harness import privileges
from claviger.storage import volumes
from claviger.workload.writer import missing_of

TAP = claviger.Tap()
ARGS = [
    '--argon2-memory=64',
    '--argon2-iterations=1',
    '--worker-restart-pause=0',
    '--raft-log-segment-bytes=1048576',
]


def start_refused(server, name, *patterns):
    """It must end by itself, with a message that matches."""
    position = os.path.getsize(server.log)
    try:
        server.start()
        started = True
    except RuntimeError:
        started = False
    status = server.process.poll() if server.process else None
    server.kill9()
    text = server.log_since(position)
    ok = (
        not started
        and status not in (None, 0)
        and all(re.search(p, text) for p in patterns)
    )
    TAP.ok(
        ok,
        name,
        'started: %s, status: %s, wanted: %r\n%s'
        % (started, status, patterns, text),
    )
    return text


def read_state(server, token_user='root'):
    """The state of the server, read by root."""
    client = claviger.Client(
        server, token=claviger.token_of(server, token_user, token_user)
    )
    kvs = client.range(b'\0', range_end=b'\0')
    state = (
        [(kv.key, kv.value, kv.mod_revision) for kv in kvs.kvs],
        access.auth_state(client),
    )
    client.close()
    return state


def write_at(path, offset, data):
    with open(path, 'r+b') as file:
        file.seek(offset)
        file.write(data)


def flip_at(path, offset):
    with open(path, 'r+b') as file:
        file.seek(offset)
        byte = file.read(1)
        file.seek(offset)
        file.write(bytes([byte[0] ^ 0x40]))


def records(path):
    """(offset, size, index, batch) of each record of a segment."""
    data = open(path, 'rb').read()
    offset, out, last = 64, [], 0
    while offset + 40 <= len(data):
        crc, length, index, term, batch = struct.unpack_from(
            '<IIQQI', data, offset
        )
        if index == 0 or last and index != last + 1:
            break
        size = (40 + length + 7) // 8 * 8
        out.append((offset, size, index, batch))
        last = index
        offset += size
    return out


class Copy:
    """A data directory to go back to."""

    def __init__(self, server):
        self.server = server
        self.path = server.data + '.copy'
        shutil.copytree(
            server.data, self.path, ignore=shutil.ignore_patterns('.s.PGSQL.*')
        )

    def restore(self):
        shutil.rmtree(self.server.data)
        shutil.copytree(self.path, self.server.data)
        os.chmod(self.server.data, 0o700)


# ---- the log ----


def check_log():
    # what is cut off the log must not be in the tables already
    server = claviger.Server(args=ARGS + ['--checkpoint-interval=1h']).start()
    access.set_up_auth(server)
    client = claviger.Client(
        server, token=claviger.token_of(server, 'root', 'root')
    )
    for i in range(120):
        client.put(b'k%03d' % i, b'v' * 20000)
    client.close()
    server.kill9()
    copy = Copy(server)
    segments = sorted(
        n for n in os.listdir(server.data + '/log') if n.endswith('.log')
    )
    TAP.ok(
        len(segments) >= 2,
        'the setup has written enough to fill several segments of the raft log',
    )
    last, first = (server.data + '/log/' + segments[i] for i in (-1, 0))

    server.start()
    before = read_state(server)
    server.kill9()

    copy.restore()
    entries = records(last)
    offset, size, index, _ = entries[-1]
    write_at(last, offset + size // 2, b'\xa5' * (size - size // 2))
    position = os.path.getsize(server.log)
    server.start()
    text = server.log_since(position)
    TAP.ok(
        re.search(
            r'WARNING: the last write to log segment ".*%s" was incomplete: truncated at offset %d, the log ends '
            r'at index %d' % (segments[-1], offset, index - 1),
            text,
        ),
        'a torn last write is truncated from the log, with a warning',
        text,
    )
    after = read_state(server)
    # on a slow machine, a short entry for the record of use follows the last
    # put
    kept = before[0][:-1] if size > 20000 else before[0]
    TAP.equal(
        (after[0], after[1]['users'], after[1]['roles']),
        (kept, before[1]['users'], before[1]['roles']),
        'all data before a torn last write is preserved',
    )
    server.kill9()
    server.start()
    TAP.equal(
        read_state(server)[0],
        after[0],
        'the data before a torn write survives another kill -9',
    )
    server.kill9()

    restore = 'in a cluster, remove this member and add it again'
    for where, path in (
        ('the last segment', last),
        ('an earlier segment', first),
    ):
        copy.restore()
        entries = records(path)
        offset, size, index, _ = entries[len(entries) // 2]
        flip_at(path, offset + size - 9)
        start_refused(
            server,
            'damage in the middle of %s prevents startup, and the log names file, offset and index'
            % where,
            r'FATAL: log segment "%s" is damaged at offset %d, index %d'
            % (path, offset, index),
            restore,
        )
    copy.restore()
    flip_at(last, 20)
    start_refused(
        server,
        'a damaged segment header prevents startup',
        r'log segment "%s" is damaged: the checksum of its header' % last,
        restore,
    )
    copy.restore()
    os.truncate(last, 500000)
    start_refused(
        server,
        'a truncated log segment prevents startup',
        r'log segment "%s" is damaged: it is shorter' % last,
        restore,
    )
    copy.restore()
    os.unlink(first)
    try:
        server.start()
        state = read_state(server)
        TAP.equal(
            (state[0], state[1]),
            before,
            'no data is lost without the first log segment if the tables cover it',
        )
        server.kill9()
    except RuntimeError:
        server.kill9()
        TAP.ok(
            re.search(
                'begins at index .* but the tables end at',
                open(server.log).read(),
            ),
            'a missing first log segment prevents startup if the tables do not cover it',
        )
    if len(segments) > 2:
        copy.restore()
        os.unlink(server.data + '/log/' + segments[1])
        start_refused(
            server,
            'a missing log segment in the middle prevents startup',
            r'log segment ".*%s" is missing' % segments[1],
            restore,
        )

    vote = server.data + '/log/vote'
    copy.restore()
    flip_at(vote, 20)
    position = os.path.getsize(server.log)
    server.start()
    TAP.ok(
        'one of the two copies in vote file' in server.log_since(position),
        'one damaged copy of the vote causes a warning',
    )
    TAP.equal(
        read_state(server)[0],
        before[0],
        'no key is lost with one damaged copy of the vote',
    )
    server.kill9()
    copy.restore()
    flip_at(vote, 20)
    flip_at(vote, 512 + 20)
    start_refused(
        server,
        'two damaged copies of the vote prevent startup',
        r'vote file "%s" is damaged' % vote,
        'must not forget',
    )
    copy.restore()
    server.start()
    TAP.equal(
        read_state(server),
        before,
        'the server has its original state once the log is restored',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


# ---- errors of write and sync ----

FAILING = (
    (
        'log-before-write',
        28,
        r'PANIC: could not write \d+ entries from index \d+ to the log: No space left',
    ),
    (
        'log-before-sync',
        5,
        r'PANIC: could not write \d+ entries from index \d+ to the log: Input/output error',
    ),
    (
        'log-spare-before-write',
        5,
        r'PANIC: could not prepare a log segment: Input/output error',
    ),
    (
        'log-spare-before-sync',
        5,
        r'PANIC: could not prepare a log segment: Input/output error',
    ),
    (
        'log-renamed',
        5,
        r'PANIC: could not (write \d+ entries|prepare a log segment).*Input/output error',
    ),
    (
        'log-before-recycle',
        5,
        r'PANIC: could not recycle log segments: Input/output error',
    ),
    (
        'log-before-dir-sync',
        5,
        r'PANIC: could not recycle log segments: Input/output error',
    ),
    (
        'tables-write',
        5,
        r'PANIC: could not write file ".*/tables/.*": Input/output error',
    ),
    (
        'tables-write-small',
        5,
        r'PANIC: could not write file ".*/tables/.*\.db": Input/output error',
    ),
    # unlike a write, a sync is not repeated on a full volume
    (
        'tables-sync',
        28,
        r'PANIC: could not sync file ".*/tables/.*": No space left',
    ),
)


def check_errors():
    points = claviger.Points([(p, 'error:%d' % n) for p, n, _ in FAILING])
    # at first the log is kept, because no spare is prepared while there are
    # recycled segments
    server = claviger.Server(
        args=ARGS
        + ['--checkpoint-interval=200ms', '--snapshot-catchup-entries=1000000'],
        env=points.env(),
    ).start()
    kept = []
    for i, (point, number, pattern) in enumerate(FAILING):
        if point == 'log-before-recycle':
            server.stop()
            server.args[-1] = '--snapshot-catchup-entries=20'
            server.start()
        position = os.path.getsize(server.log)
        writers = claviger.Writer(
            server,
            4,
            prefix=b'e%d/' % i,
            value=b'v' * 10000,
            client=claviger.Client,
            stop_on_error=True,
        )
        wait_until(lambda: writers.errors or len(writers.acknowledged) > 0)
        armed = points.arm(point, 'error:%d' % number)
        fired = wait_until(lambda: not os.path.exists(armed), 60)
        ready = claviger.wait_restart(server, position)
        acknowledged = writers.end()
        kept += acknowledged
        text = server.log_since(position)
        client = claviger.Client(server)
        missing, gaps, _ = missing_of(client, kept, b'e')
        client.close()
        TAP.ok(
            fired
            and ready
            and re.search(pattern, text)
            and len(re.findall('PANIC', text)) == 1,
            'a failure at %s with errno %d causes one PANIC that names the reason, and a restart'
            % (point, number),
            text,
        )
        TAP.equal(
            (missing[:3], gaps[:3]),
            ([], []),
            'all %d acknowledged puts survive the I/O error' % len(kept),
        )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


# ---- full disks ----


class SmallDisk:
    """A tmpfs in the place of a directory of the server."""

    def __init__(self, path, megabytes):
        self.path = path
        keep = path + '.moved'
        os.rename(path, keep)
        os.mkdir(path, 0o700)
        subprocess.run(
            [
                'mount',
                '-t',
                'tmpfs',
                '-o',
                'size=%dm,mode=700' % megabytes,
                'claviger-test',
                path,
            ],
            check=True,
        )
        subprocess.run(['cp', '-a', keep + '/.', path + '/'], check=True)
        shutil.rmtree(keep)

    def grow(self, megabytes):
        subprocess.run(
            ['mount', '-o', 'remount,size=%dm' % megabytes, self.path],
            check=True,
        )

    def close(self):
        subprocess.run(['umount', '-l', self.path], check=False)


def check_full_disk(part, megabytes, pattern):
    server = claviger.Server(
        args=ARGS
        + [
            '--checkpoint-interval=300ms',
            '--snapshot-catchup-entries=1000000',
            '--persist-queue-bytes=1048576',
        ],
        env=claviger.NO_DISK_CHECKS,
    )
    server.start()
    server.stop()
    disk = SmallDisk(server.data + '/' + part, megabytes)
    try:
        position = os.path.getsize(server.log)
        server.start()
        writers = claviger.Writer(
            server,
            4,
            prefix=b'f/',
            value=os.urandom(20000),
            client=claviger.Client,
            stop_on_error=True,
        )
        full = wait_until(
            lambda: re.search(pattern, server.log_since(position)), 120
        )
        acknowledged = writers.end()
        TAP.ok(
            full,
            'a full disk for the %s causes a PANIC that names the reason'
            % part,
            server.log_since(position)[-3000:],
        )
        # with room for the little that a start writes it serves; else it ends
        client = claviger.Client(server)
        read = (
            lambda: error_of(
                lambda: client.range(b'f/', range_end=b'f0', count_only=True)
            )
            is None
        )
        served = wait_until(
            lambda: server.process.poll() is not None or read(), 60
        )
        TAP.ok(
            served and 'No space left' in server.log_since(position),
            'on a full disk the server either serves reads or exits with the same error',
            server.log_since(position)[-3000:],
        )
        client.close()
        server.kill9()
        disk.grow(512)
        server.start()
        client = claviger.Client(server)
        missing, gaps, _ = missing_of(client, acknowledged, b'f/')
        TAP.ok(
            len(acknowledged) > 50 and not missing and not gaps,
            'all %d acknowledged puts are present once there is space again'
            % len(acknowledged),
            (missing[:3], gaps[:3]),
        )
        TAP.ok(
            client.put(b'g', b'h').header.revision > 1,
            'writes succeed once there is space again',
        )
        client.close()
        TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    finally:
        server.kill9()
        disk.close()


def main():
    may_mount = privileges.may_mount(
        TAP, 'filling the disk of the log and of the tables'
    )
    if may_mount:
        volumes.enter_namespace(TAP)
    check_log()
    check_errors()
    if may_mount:
        check_full_disk(
            'log',
            6,
            r'PANIC: could not (write \d+ entries|prepare a log segment).*No space left',
        )
        check_full_disk(
            'tables',
            6,
            r'PANIC: could not .* file ".*/tables/.*": No space left',
        )
    TAP.done()


main()
