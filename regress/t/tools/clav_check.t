#!/usr/bin/python3
# check-long: run LONG=1
"""clav_check changes nothing, and its result and hashes agree with a server
that starts on the same files.

recovery/damaged_tables.t damages the files of the tables.
LONG=1 adds 200 cases of random damage and 25 kills under load, which SEED
chooses.
"""
import collections
import glob
import os
import random
import re
import shutil
import signal
import subprocess
import time
import zlib

import claviger
from claviger import Cluster
from claviger.auth import access
from claviger.client import console
from claviger.harness import privileges
from claviger.storage import tablefiles
from claviger.storage.logfiles import (
    ARGS,
    add_segment,
    entries,
    finish,
    flip,
    flip_entry,
    launch,
    run,
    segment_path,
)

VALID, REFUSED, USAGE, UNKNOWN, FLAWED = range(5)
PAGE = 4096
TAP = claviger.Tap()
SERVER = claviger.Server([*claviger.CHEAP_LOGINS, *ARGS], console=True)
DATA = SERVER.data
TEMP = SERVER.dir + '/temp'
RANDOM = random.Random(claviger.SEED)


def check(**more):
    return run('clav_check', '-D', DATA, '-T', TEMP, **more)


def copy(source, target):
    subprocess.run(['cp', '-aT', '--sparse=always', source, target], check=True)


def restore(state):
    shutil.rmtree(DATA)
    copy(DATA + '.' + state, DATA)


def take(state, *paths):
    """Mix files of another time into the data directory."""
    for path in paths:
        copy('%s.%s/%s' % (DATA, state, path), DATA + '/' + path)


def write(path, text=''):
    with open(DATA + '/' + path, 'w') as file:
        file.write(text)


def overwrite(path, offset, data):
    with open(path, 'r+b') as file:
        os.pwrite(file.fileno(), data, offset)


def stamps(with_bytes=False):
    return {
        path: (
            os.lstat(path).st_ctime_ns,
            with_bytes
            and os.path.isfile(path)
            and zlib.crc32(open(path, 'rb').read()),
        )
        for path in glob.glob(DATA + '/**', recursive=True)
    }


def as_root():
    return claviger.Client(
        SERVER, token=claviger.token_of(SERVER, 'root', 'root')
    )


def make_states():
    """Three copies: new, stopped in order with data, and killed with more data."""
    SERVER.start().stop()
    copy(DATA, DATA + '.new')
    access.set_up_auth(SERVER.start())
    root = as_root()
    for _ in range(11):
        root.put(b'large', b'v' * 200000)
    root.call('Lease/LeaseGrant', ID=7, TTL=100000)
    root.put(b'leased', b'v', lease=7)
    root.call(
        'KV/Compact',
        revision=root.put(b'a', b'1').header.revision - 1,
        physical=True,
    )
    # otherwise the next start might finish the vacuum, and take a checkpoint at
    # an unknown revision
    root.call('Maintenance/Defragment')
    root.close()
    SERVER.stop()
    copy(DATA, DATA + '.stopped')
    SERVER.start()
    root = as_root()
    root.call(
        'KV/Txn',
        success=[dict(request_put=dict(key=key)) for key in (b'a', b'b', b'c')],
    )
    root.delete(b'b', range_end=b'd')
    claviger.token_of(SERVER, 'alice', 'alice')
    sql = console.Client(SERVER, 'root', 'root')
    sql.ask(
        "REVOKE TOKEN '%s'"
        % sql.ask("SELECT fingerprint FROM tokens WHERE username = 'alice'")[0][
            0
        ]
    )
    root.put(b'b', b'last')
    root.close()
    SERVER.kill9()
    copy(DATA, DATA + '.killed')


def disagreement(result):
    """Start a server.  Returns how it contradicts the result of clav_check, or
    None."""
    position = os.path.getsize(SERVER.log)
    log = lambda: SERVER.log_since(position)
    SERVER.launch()
    try:
        claviger.wait_until(
            lambda: SERVER.state() == 'ready'
            or SERVER.process.poll() is not None,
            60,
        )
        if result.returncode not in (
            (VALID, FLAWED) if SERVER.state() == 'ready' else (REFUSED,)
        ):
            return 'the server says:\n' + log()
        if result.returncode != VALID:
            return None
        root = as_root()
        keys, whole = root.call('Maintenance/HashKV'), root.call(
            'Maintenance/Hash'
        )
        root.close()
        wanted = 'with log: .* revision %d, .* hashkv %d, hash %d\n' % (
            keys.header.revision,
            keys.hash,
            whole.hash,
        )
        return None if re.search(wanted, result.stdout) else wanted
    finally:
        SERVER.kill9()


def expect(name, status, message, with_server=False, **more):
    before = stamps()
    result = check(**more)
    problem = (
        'files have changed'
        if stamps() != before or os.listdir(TEMP)
        else with_server and disagreement(result)
    )
    TAP.ok(
        result.returncode == status
        and re.search(message, result.stderr)
        and not problem,
        name,
        '%s\n%s' % (result, problem),
    )


def outdate(table):
    """Only a bug could do this, because the manifest agrees."""
    tablefiles.take_table(DATA, table, DATA + '.new')


def interrupt_swap():
    """A fetched state waits beside the tables and the log of a member that has
    lagged."""
    copy(DATA + '.stopped/tables', DATA + '/tables.new')
    write('tables.new/fit-log')


def check_damage():
    log = entries(DATA + '.killed', '--offsets')
    applied = entries(DATA + '.stopped', '--offsets')[-1]
    index, term = log[-1]['index'], log[-1]['term']
    vote = DATA + '/log/vote'
    first, second, third = (segment_path(DATA, n) for n in (1, 2, 3))
    for name, state, damage, status, message in (
        ('a clean shutdown', 'stopped', lambda: None, VALID, '^$'),
        ('kill -9', 'killed', lambda: None, VALID, '^$'),
        (
            'a torn write at the end of the log',
            'killed',
            lambda: flip_entry(DATA, log[-1]),
            VALID,
            'was incomplete',
        ),
        (
            'a torn write in an applied entry',
            'stopped',
            lambda: flip_entry(DATA, applied),
            REFUSED,
            'log is missing',
        ),
        (
            'a damaged log entry',
            'killed',
            lambda: flip_entry(DATA, log[-3]),
            REFUSED,
            'offset %(offset)d, index %(index)d' % log[-3],
        ),
        (
            'a damaged segment header',
            'killed',
            lambda: flip(second, 20),
            REFUSED,
            'checksum of its header',
        ),
        (
            'a truncated log segment',
            'killed',
            lambda: os.truncate(third, 500000),
            REFUSED,
            'shorter',
        ),
        (
            'the loss of the first log segment',
            'killed',
            lambda: os.unlink(first),
            VALID,
            '^$',
        ),
        (
            'the loss of the second log segment',
            'killed',
            lambda: os.unlink(second),
            REFUSED,
            '02.log" is missing',
        ),
        (
            'a gap between the tables and the log',
            'new',
            lambda: (take('killed', 'log'), os.unlink(first)),
            REFUSED,
            'between',
        ),
        (
            'a log segment of another cluster',
            'killed',
            lambda: add_segment(DATA, index + 1, term, b'', 2, b'x'),
            REFUSED,
            'another cluster',
        ),
        (
            'a replaced log entry',
            'killed',
            lambda: add_segment(DATA, index, term, b'', 2),
            VALID,
            '^$',
        ),
        (
            'an undecodable log entry',
            'killed',
            lambda: add_segment(DATA, index + 1, term, b'x'),
            REFUSED,
            'decoded',
        ),
        (
            'an undecodable log entry that is already applied',
            'stopped',
            lambda: add_segment(DATA, applied['index'], applied['term'], b'x'),
            FLAWED,
            'decoded',
        ),
        (
            'an invalid configuration entry',
            'killed',
            lambda: add_segment(DATA, index + 1, term, b'x', 3),
            REFUSED,
            'inconsistent',
        ),
        (
            'damage to the older copy of the vote',
            'killed',
            lambda: flip(vote, 20),
            VALID,
            'one of the two copies',
        ),
        (
            'damage to the newer copy of the vote',
            'killed',
            lambda: flip(vote, 532),
            REFUSED,
            'older than the log',
        ),
        (
            'the loss of the vote file',
            'killed',
            lambda: os.unlink(vote),
            REFUSED,
            'vote" is missing',
        ),
        (
            'an unknown data format',
            'killed',
            lambda: write('claviger.version', 'format 99\n'),
            REFUSED,
            'format 99',
        ),
        (
            'an interrupted restore',
            'stopped',
            lambda: os.rename(
                DATA + '/claviger.version', DATA + '/claviger.restore'
            ),
            REFUSED,
            'only partially restored',
        ),
        (
            'an interrupted snapshot installation',
            'new',
            interrupt_swap,
            VALID,
            '^$',
        ),
        (
            'an outdated lease table',
            'killed',
            lambda: outdate('lease'),
            REFUSED,
            'is attached to lease 7',
        ),
        (
            'an outdated roles table',
            'killed',
            lambda: outdate('authRoles'),
            FLAWED,
            '"alice" has the role "r"',
        ),
        (
            'an outdated users table',
            'killed',
            lambda: outdate('authUsers'),
            FLAWED,
            'no user root',
        ),
        (
            'an outdated auth table',
            'killed',
            lambda: outdate('auth'),
            FLAWED,
            'newer than auth revision',
        ),
        (
            'an outdated key table',
            'killed',
            lambda: outdate('key'),
            FLAWED,
            'revisions 14 to 14 are missing',
        ),
    ):
        restore(state)
        damage()
        result = {VALID: 'valid', REFUSED: 'unusable', FLAWED: 'flawed'}[status]
        expect(
            'after %s, clav_check finds the directory %s, and a server agrees'
            % (name, result),
            status,
            message,
            with_server=True,
        )


def check_failures():
    restore('new')
    interrupt_swap()
    expect(
        'a full disk during clav_check is not reported as damage',
        UNKNOWN,
        'No space',
        env={'CLAVIGER_INJECT': 'swap-step=error:28'},
    )
    restore('killed')
    write('claviger.version', 'format 1\n')
    TAP.ok(
        'If the data was written by another release' in check().stdout,
        'for an older format, the advice mentions that another release may have written it',
    )
    restore('killed')
    expect(
        'a killed child of clav_check is not reported as damage',
        UNKNOWN,
        '',
        env={'CLAVIGER_INJECT': 'load-before-keys=kill'},
    )
    process = launch(
        'clav_check',
        '-D',
        DATA,
        '-T',
        TEMP,
        env={'CLAVIGER_INJECT': 'check-copied=stop'},
    )
    process.stderr.readline()
    TAP.equal(
        [entry.stat().st_mode & 0o777 for entry in os.scandir(TEMP)],
        [0o700],
        'only the owner can access the temporary copy',
    )
    process.send_signal(signal.SIGTERM)
    TAP.equal(
        (finish(process).returncode, os.listdir(TEMP)),
        (UNKNOWN, []),
        'clav_check removes its temporary copy on SIGTERM',
    )
    TAP.equal(
        [
            run('clav_check', *args).returncode
            for args in ([], ['-D', DATA, '-T', DATA], ['-D', TEMP])
        ],
        [USAGE, USAGE, UNKNOWN],
        'clav_check rejects invalid options and a directory without data',
    )
    SERVER.start()
    result = check()
    TAP.ok(
        result.returncode == UNKNOWN and 'in use' in result.stderr,
        'clav_check refuses the directory of a running server',
        result,
    )
    SERVER.kill9()
    write('tables/differs')
    expect('clav_check reports a member that has diverged', FLAWED, 'diverged')


def traced(*options):
    """Run clav_check under strace.  Returns the exit status and the trace."""
    trace, temp = SERVER.dir + '/trace', SERVER.dir + '/traced'
    os.mkdir(temp)
    status = subprocess.run(
        [
            'strace',
            '-f',
            '-y',
            '-o',
            trace,
            *options,
            claviger.program('clav_check'),
            '-D',
            DATA,
            '-T',
            temp,
        ],
        env={
            **claviger.SANITIZER_ENV,
            **os.environ,
            'LSAN_OPTIONS': 'detect_leaks=0',
        },
        capture_output=True,
    ).returncode
    shutil.rmtree(temp)
    with open(trace) as file:
        return status, file.read()


def check_io_errors():
    """Fail each call that reads or syncs the copy's marker, manifest, log or
    vote."""
    if not privileges.may_trace(TAP, 'injecting I/O errors'):
        return
    restore('new')
    counts = collections.Counter()
    statuses = {}
    calls = re.findall(
        r'(?m)^(\d+) +(\w+)\((.*)',
        traced('--trace=chdir,openat,read,pread64,getdents64,fsync,fdatasync')[
            1
        ],
    )
    parent = calls[0][0]
    for pid, name, rest in calls:
        counts[pid, name] += 1
        # strace counts in each process, so a low number would already stop the
        # parent
        if counts[pid, name] <= counts[parent, name]:
            continue
        if (
            counts[pid, 'chdir']
            and 'O_CREAT' not in rest
            and re.search(r'/copy/(claviger.version|tables/manifest|log)', rest)
        ):
            injection = '--inject=%s:error=EIO:when=%d' % (
                name,
                counts[pid, name],
            )
            statuses[injection, rest] = traced('--trace=' + name, injection)[0]
    TAP.ok(
        len(statuses) > 10 and set(statuses.values()) == {UNKNOWN},
        'after an I/O error, clav_check gives no result',
        (
            len(statuses),
            {
                call: status
                for call, status in statuses.items()
                if status != UNKNOWN
            },
        ),
    )


def check_spool():
    restore('new')
    os.mkdir(SERVER.dir + '/archive')
    plain = SERVER.args
    SERVER.args = plain + [
        '--archive-directory=' + SERVER.dir + '/archive',
        '--archive-timeout=1h',
    ]
    client = claviger.Client(SERVER.start())
    client.put(b'a', b'1')
    client.close()
    SERVER.kill9()
    SERVER.args = plain
    expect('an archive spool is valid after kill -9', VALID, '^$')
    partial = glob.glob(DATA + '/archive/*.partial')[0]
    flip(partial, os.path.getsize(partial) - 1)
    expect(
        'a torn spool file is reported, but the directory is valid',
        VALID,
        'partial" are incomplete or damaged',
    )
    write('archive/timeline', 'timel')
    expect(
        'a damaged timeline file is reported with a hint to remove it',
        FLAWED,
        '(?s)will not start.*Remove the file',
    )
    os.unlink(DATA + '/archive/timeline')
    expect(
        'the directory is valid after the damaged timeline file is removed',
        VALID,
        '',
    )
    os.mkdir(DATA + '/archive/timeline')
    expect(
        'clav_check refuses a timeline that is not a regular file',
        UNKNOWN,
        'not a regular file',
    )
    shutil.rmtree(DATA + '/archive')
    os.symlink('nowhere', DATA + '/archive')
    expect(
        'clav_check gives no result if the spool is on a missing volume',
        UNKNOWN,
        'could not read "archive"',
    )


def check_other_user():
    if os.geteuid() != 0:
        TAP.skip("another user's directory needs root")
        return
    restore('killed')
    subprocess.run(['chown', '-R', '54321:54321', DATA], check=True)
    before = stamps(with_bytes=True)
    expect("root can check another user's directory", VALID, '^$')
    TAP.equal(
        stamps(with_bytes=True),
        before,
        "a check by root changes no file of another user's directory",
    )
    os.symlink(DATA + '.new/log/vote', DATA + '/log/link')
    expect(
        "clav_check as root reads with the permissions of the directory's owner",
        UNKNOWN,
        'uid 54321: Permission denied',
    )


def check_cluster():
    cluster = Cluster(2, ARGS)
    cluster.start()
    cluster[0].call(
        'Cluster/MemberAdd',
        peerURLs=[cluster.new_member().peer_url],
        isLearner=True,
    )
    cluster[0].put('k', 'v')
    wanted = (
        'with log: .* hashkv %d, .*\n.* members 3'
        % cluster[0].call('Maintenance/HashKV').hash
    )
    cluster[1].kill9()
    cluster[0].stop()
    for member in cluster:
        result = run('clav_check', '-D', member.data, '-T', TEMP)
        TAP.ok(
            result.returncode == VALID and re.search(wanted, result.stdout),
            'clav_check reports the expected hash and membership for member %s'
            % member,
            result,
        )
    tablefiles.take_table(cluster[0].data, 'member', DATA + '.new')
    result = run('clav_check', '-D', cluster[0].data, '-T', TEMP)
    TAP.ok(
        result.returncode == FLAWED
        and 'missing from the members table' in result.stderr,
        'clav_check reports a members table that contradicts the configuration',
        result,
    )


def damage_at_random():
    """Returns a description.  Most of a log file is unused, so the place is
    chosen in the used part."""
    path = RANDOM.choice(
        sorted(glob.glob(DATA + '/log/*') + glob.glob(DATA + '/tables/*'))
    )
    used = len(open(path, 'rb').read().rstrip(b'\0')) + 1
    offset = min(
        RANDOM.randrange(RANDOM.choice([0, max(0, used - 2000)]), used),
        os.path.getsize(path) - 1,
    )
    kind = (
        RANDOM.choice(['flip', 'flip', 'zeros', 'noise', 'cut', 'remove'])
        if offset >= 0
        else 'remove'
    )
    if kind == 'flip':
        flip(path, offset)
    elif kind == 'cut':
        os.truncate(path, RANDOM.choice([offset, offset - offset % PAGE]))
    elif kind == 'remove':
        os.unlink(path)
    else:
        size = RANDOM.choice([512, PAGE])
        overwrite(
            path,
            offset - offset % size,
            bytes(size) if kind == 'zeros' else RANDOM.randbytes(size),
        )
    return '%s %s at %d' % (kind, os.path.relpath(path, DATA), offset)


def check_random_damage(rounds):
    statuses = collections.Counter()
    for _ in range(rounds):
        state = RANDOM.choice(['stopped', 'killed'])
        restore(state)
        name = damage_at_random()
        result = check()
        problem = disagreement(result)
        statuses[result.returncode] += 1
        TAP.ok(
            not problem,
            'clav_check agrees with the server after random damage (%s, %s): status %d'
            % (state, name, result.returncode),
            '%s\n%s' % (result, problem),
        )
    print('# exit statuses after random damage: %s' % dict(statuses))


def check_random_kills(rounds):
    """No false alarm after a crash amid writes, checkpoints, compaction and
    defragmentation."""
    restore('stopped')
    SERVER.args = ARGS[:-1] + [
        '--checkpoint-interval=100ms',
        '--snapshot-catchup-entries=20',
    ]
    for i in range(rounds):
        SERVER.start()
        root = as_root()
        writers = claviger.Writer(
            SERVER,
            3,
            token=root.token,
            value=b'v' * RANDOM.choice([10, 3000, 40000]),
            client=claviger.Client,
            stop_on_error=True,
        )
        time.sleep(RANDOM.random() / 3)
        dump = run('clav_logdump', DATA, '--stats')
        TAP.ok(
            dump.returncode == 0,
            'clav_logdump succeeds while clients are writing',
            dump,
        )
        root.delete(b'w/1', range_end=b'w/3')
        root.call(
            'KV/Compact',
            revision=root.put(b'a', b'').header.revision,
            physical=i % 2 == 0,
        )
        if i % 3 == 0:
            claviger.error_of(
                lambda: root.call('Maintenance/Defragment', timeout=0.02)
            )
        time.sleep(RANDOM.random() / 10)
        SERVER.kill9()
        writers.end()
        root.close()
        expect(
            'the directory is valid after kill %d under load' % i,
            VALID,
            '',
            with_server=True,
        )


def main():
    os.mkdir(TEMP)
    make_states()
    check_damage()
    check_failures()
    check_io_errors()
    check_spool()
    check_other_user()
    check_cluster()
    check_random_damage(claviger.scaled(200) if claviger.LONG else 0)
    check_random_kills(claviger.scaled(25) if claviger.LONG else 0)
    TAP.done()


main()
