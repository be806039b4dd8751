#!/usr/bin/python3
"""A flood that fills the backup volume may cost the archive its past, but
neither a regular snapshot nor the next backup."""
import contextlib
import fcntl
import glob
import json
import os
import shutil
import signal
import subprocess
import tempfile
import urllib.request

import claviger
from claviger import Cluster, op_put, wait_until
from claviger.storage import volumes
from claviger.storage.volumes import MIB

TAP = claviger.Tap()
volumes.enter_namespace(TAP)
VOLUME_MIB, RESERVE_MIB = 16, 2
SHORT_MIB = VOLUME_MIB / 10
PADDING = MIB // 2


class Site:
    """A server that archives to DIR/archive, where DIR is a small volume."""

    def __init__(self, *options):
        self.work = tempfile.mkdtemp(dir=claviger.TMP)
        self.dir, self.bucket = self.work + '/volume', self.work + '/bucket'
        self.archive = self.dir + '/archive'
        os.mkdir(self.dir)
        os.mkdir(self.bucket)
        subprocess.run(
            [
                'mount',
                '-t',
                'tmpfs',
                '-o',
                'size=%dm,mode=700' % VOLUME_MIB,
                'claviger-test',
                self.dir,
            ],
            check=True,
        )
        os.mkdir(self.archive, 0o700)
        self.server = claviger.Server(
            [
                '--archive-directory=' + self.archive,
                '--archive-timeout=10',
                *options,
            ]
        ).start()
        self.env = dict(
            claviger.etcdctl_environment(), ETCDCTL_ENDPOINTS=self.server.url
        )
        self.revision = 1

    def start_backup(self, *options, names_archive=True, **variables):
        return subprocess.Popen(
            [
                claviger.program('clav_backup'),
                '--reserve=%d' % RESERVE_MIB,
                *options,
                self.dir,
            ]
            + ['--archive', self.archive] * names_archive,
            env=self.env | variables,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )

    def backup(self, *options, **more):
        """The exit status.  The output is in self.output."""
        process = self.start_backup(*options, **more)
        self.output = process.communicate()[0]
        return process.returncode

    def succeeds(self, name, *options, **more):
        TAP.ok(self.backup(*options, **more) == 0, name, self.output)

    def write(self, key='k', value='v', padding=0):
        """One revision.  The padding reaches the archive, but not the store."""
        put = lambda text: [
            {
                'request_put': {
                    'key': claviger.b64(key),
                    'value': claviger.b64(text),
                }
            }
        ]
        urllib.request.urlopen(
            self.server.url + '/v3/kv/txn',
            json.dumps(
                {'success': put(value), 'failure': put('x' * padding)}
            ).encode(),
        ).close()
        self.revision += 1

    def inflate(self, mib):
        """Add this much to the store, but only half a MiB to the archive."""
        self.write('big', 'v' * PADDING)
        for _ in range(2 * mib - 1):
            urllib.request.urlopen(
                self.server.url + '/v3/kv/put',
                json.dumps(
                    {'key': claviger.b64('big'), 'ignore_value': True}
                ).encode(),
            ).close()
            self.revision += 1
        self.archived()

    def archived(self):
        assert wait_until(
            lambda: not glob.glob(self.server.data + '/archive/*.partial')
        )

    def flood(self, until_free_mib):
        """Add archive files until less than this is free."""
        while shutil.disk_usage(self.dir).free >= until_free_mib * MIB:
            self.write(padding=PADDING)
            self.archived()

    def fill(self):
        """Leave no byte free."""
        self.flood(1.2)
        volumes.fill(self.dir)

    def files(self):
        return sorted(
            name
            for name in os.listdir(self.archive)
            if name.endswith('.archive')
        )

    def snapshots(self, ending='[0-9].snap'):
        return sorted(glob.glob(self.dir + '/*' + ending))

    def recovered(self, snapshot, *options):
        """The revision that a recovery to the end of the archive reaches, or
        None if it is refused."""
        self.archived()
        done = subprocess.run(
            [
                claviger.program('clav_restore'),
                snapshot,
                '--archive',
                self.archive,
                '--output',
                tempfile.mkdtemp(dir=self.work) + '/out',
                *options,
            ],
            text=True,
            capture_output=True,
        )
        return (
            int(done.stdout.split('revision ')[1].split(',')[0])
            if done.returncode == 0
            else None
        )

    def stand_in(self, program, script):
        """A PATH in which the script runs before the program."""
        path = tempfile.mkdtemp(dir=self.work)
        with open(os.path.join(path, program), 'w') as file:
            file.write(
                '#!/bin/sh\n%s\nexec %s "$@"\n'
                % (script, shutil.which(program))
            )
        os.chmod(file.name, 0o755)
        return path + ':' + os.environ['PATH']


@contextlib.contextmanager
def site(*options, has_snapshot=True):
    made = Site(*options)
    made.write()
    assert not has_snapshot or made.backup() == 0, made.output
    yield made
    made.server.kill9()
    subprocess.run(['umount', '-l', made.dir], check=True)


def test_daily(what, options=(), keys=()):
    with site(*options) as s:
        (first,) = s.snapshots()
        s.fill()
        before = s.files()
        s.succeeds(what + ': a backup succeeds on a volume without a free byte')
        TAP.equal(
            s.snapshots()[:-1], [first], what + ': the earlier snapshot stays'
        )
        TAP.ok(
            0 < len(s.files()) < len(before)
            and s.files() == before[-len(s.files()) :],
            what + ': only the oldest archive files are dropped',
            s.output,
        )
        s.write()
        TAP.equal(
            [s.recovered(snapshot, *keys) for snapshot in s.snapshots()],
            [None, s.revision],
            what
            + ': a recovery is refused across the dropped files, and is complete from the new snapshot',
        )
    with site(*options, has_snapshot=False) as s:
        s.fill()
        s.succeeds(
            what
            + ': the first backup succeeds on a full volume, even without --archive',
            names_archive=False,
        )


def test_growth():
    with site() as s:
        for n in range(8):
            s.write('big%d' % n, 'v' * PADDING)
        s.fill()
        s.succeeds(
            'a backup makes room for a snapshot that is much larger than the last one'
        )
    with site() as s:
        s.fill()
        for _ in range(3 * VOLUME_MIB):
            s.write(padding=PADDING)
        s.succeeds(
            'a backup succeeds while the server refills the volume from its spool'
        )


def test_restraint():
    with site() as s:
        with open(s.dir + '/other', 'wb') as file:
            file.write(bytes((VOLUME_MIB - 3) * MIB))
        s.write(padding=PADDING // 2)
        s.archived()
        before = s.files()
        TAP.ok(
            s.backup('--if-short') == 0
            and s.output == ''
            and s.files() == before,
            '--if-short leaves a small archive alone on a volume that is always short',
            s.output,
        )
        volumes.fill(s.dir)
        TAP.equal(
            (s.backup('--if-short'), s.backup(), s.files()),
            (0, 1, before),
            'nothing is dropped if the whole archive would not make room',
        )
    with site() as s:
        s.fill()
        before = s.files()
        for what, command in ('does not respond', 'endpoint'), (
            'refuses the snapshot',
            'snapshot',
        ):
            path = s.stand_in('etcdctl', '[ $1 != %s ] || exit 1' % command)
            s.backup('--if-short', PATH=path)
            TAP.equal(
                (s.backup(PATH=path), s.recovered(s.snapshots()[0])),
                (1, s.revision),
                'the archive still continues the snapshot if the server '
                + what,
            )
        empty = claviger.Server().start()
        s.backup('--if-short', ETCDCTL_ENDPOINTS=empty.url)
        TAP.equal(
            s.recovered(s.snapshots()[0]),
            s.revision,
            '--if-short keeps the archive of a server that has lost its data',
        )
        empty.stop()


def test_futility():
    with site() as s:
        s.inflate(4)
        s.flood(SHORT_MIB)
        s.backup('--if-short')
        (extra,) = s.snapshots('.extra.snap')
        s.flood(5)
        TAP.ok(
            s.backup() == 0 and os.path.exists(extra),
            'the extra snapshot stays if dropping the archive makes room',
            s.output,
        )
        s.inflate(3)
        TAP.ok(
            s.backup() == 0 and not os.path.exists(extra),
            'the extra snapshot is dropped if only that makes room',
            s.output,
        )
    with site() as s:
        s.flood(SHORT_MIB)
        s.backup('--if-short')
        s.inflate(VOLUME_MIB)
        before = s.files(), s.snapshots('.snap')
        TAP.equal(
            (s.backup(), s.files(), s.snapshots('.snap')),
            (1, *before),
            'a snapshot that can never fit costs neither the archive nor the extra snapshot',
        )


def test_old_timelines():
    with site() as s:
        (first,) = s.snapshots()
        s.fill()
        before, timeline = s.files(), s.files()[0][:16]

        def spares(what):
            for options, status in ([], 1), (['--if-short'], 0):
                TAP.ok(
                    s.backup(*options) == status
                    and set(before) <= set(s.files())
                    and 'timeline ' + timeline in s.output,
                    '%s spares and reports the old timeline of a server that %s'
                    % (' '.join(options) or 'a backup', what),
                    s.output,
                )

        s.server.kill9()
        shutil.rmtree(s.server.data)
        s.server.start()
        spares('has lost its data')
        s.server.kill9()
        subprocess.run(
            [
                claviger.program('clav_restore'),
                first,
                '-D',
                s.server.data,
                '--replace',
                '--archive',
                s.archive,
                '--target-revision=3',
            ],
            check=True,
            capture_output=True,
        )
        s.server.start()
        spares('was restored to an earlier point')
        for _ in range(2 * len(before)):
            s.write()
        subprocess.run(
            ['mount', '-o', 'remount,size=%dm' % (VOLUME_MIB + 1), s.dir],
            check=True,
        )
        s.archived()
        spares('has overtaken it')
        trace = subprocess.run(
            [
                'bash',
                '-x',
                claviger.program('clav_backup'),
                '--if-short',
                s.dir,
            ],
            env=s.env,
            text=True,
            capture_output=True,
        )
        TAP.ok(
            'timeline ' + timeline in trace.stderr
            and 'clav_dump' not in trace.stderr,
            '--if-short reads no snapshot if an old timeline fills the volume',
            trace.stderr,
        )
    with site() as s:
        s.fill()
        before, timeline = s.files(), s.files()[0][:16]
        os.rename(s.snapshots()[0], s.dir + '/20010101T000000Z-r1000.snap')
        spares('is behind a snapshot')


def test_small_volume():
    with site(has_snapshot=False) as s:
        elsewhere = s.work + '/snapshots'
        run = lambda *options: subprocess.run(
            [
                claviger.program('clav_backup'),
                '--archive',
                s.archive,
                *options,
                elsewhere,
            ],
            env=s.env,
            check=True,
            capture_output=True,
        )
        run('--reserve=0')
        s.flood(3)
        before = s.files()
        run('--if-short', '--reserve=4')
        s.backup('--if-short')
        TAP.equal(
            s.files(),
            before,
            '--if-short does nothing while more than a tenth of a small volume is free',
        )
        s.flood(SHORT_MIB)
        run('--if-short', '--reserve=%d' % (4 * VOLUME_MIB))
        TAP.ok(
            len(s.files()) < 4,
            '--if-short trims an archive whose own volume is smaller than the reserve',
            s.files(),
        )


def test_foreign_files():
    with site() as s:
        other_cluster = claviger.Server(
            [
                '--archive-directory=' + s.archive,
                '--initial-cluster-token=other',
            ]
        ).start()
        other_cluster.etcdctl('put', 'k', 'v')
        other_cluster.stop()
        timeline = open(s.server.data + '/archive/timeline').read().split()[1]
        for name in (
            'notes.archive',
            timeline + '-00000000000001-00000000.partial',
            '../mine.extra.snap',
        ):
            open(os.path.join(s.archive, name), 'w').close()
        foreign = [
            path
            for path in glob.glob(s.dir + '/**', recursive=True)
            if not (timeline in path and path.endswith('.archive'))
        ]
        s.fill()
        never_fits = s.stand_in(
            'etcdctl',
            'case $3 in %s/*) echo disk quota exceeded; exit 1; esac' % s.dir,
        )
        TAP.equal(
            (
                s.backup(PATH=never_fits),
                [name for name in s.files() if timeline in name],
            ),
            (1, []),
            'a disk quota that is always exceeded ends in a failure, after all of our archive was dropped',
        )
        TAP.is_empty(
            [path for path in foreign if not os.path.exists(path)],
            "the snapshots, another cluster's archive and other files all stay",
        )
        TAP.equal(
            s.recovered(s.snapshots()[0]),
            None,
            'a recovery is refused if the whole timeline was dropped',
        )


def test_if_short():
    with site() as s:
        s.flood(9)
        before = s.files()
        TAP.ok(
            s.backup('--if-short', ETCDCTL_ENDPOINTS='none:1') == 0
            and s.output == ''
            and s.files() == before,
            '--if-short does nothing while there is room',
            s.output,
        )
        s.backup()
        regular = s.snapshots()
        s.flood(SHORT_MIB)
        s.backup('--if-short', '--keep=1')
        TAP.equal(
            ([s.recovered(snapshot) for snapshot in s.snapshots('.snap')]),
            [None, s.revision],
            '--if-short first drops the archive between the snapshots, without a new one',
        )
        for n in 1, 2:
            s.flood(SHORT_MIB)
            s.succeeds(
                '--if-short succeeds in flood %d' % n, '--if-short', '--keep=1'
            )
            s.write()
            TAP.equal(
                (
                    s.snapshots(),
                    [
                        s.recovered(snapshot)
                        for snapshot in s.snapshots('.extra.snap')
                    ],
                ),
                (regular, [s.revision]),
                'after flood %d the regular snapshots stay, and one extra snapshot leads to the last revision'
                % n,
            )
        TAP.ok(
            len(s.files()) < 4,
            'the extra snapshot replaces the archive',
            s.files(),
        )
        s.backup('--keep=3')
        TAP.equal(
            (s.snapshots()[:2], len(s.snapshots('.snap'))),
            (regular, 4),
            '--keep does not count the extra snapshot',
        )
        s.write()
        s.backup('--keep=2')
        TAP.equal(
            s.snapshots('.extra.snap'),
            [],
            'the extra snapshot expires when all regular ones are newer',
        )


def test_uploads():
    for mode in [], ['--if-short']:
        what = ' '.join(mode) or 'a backup'
        with site() as s:
            s.fill()
            before = set(s.files())
            s.succeeds(
                what + ' succeeds with an upload command',
                '--upload-command=cp "$1" ' + s.bucket,
                *mode,
            )
            dropped = before - set(s.files())
            TAP.ok(
                dropped and dropped <= set(os.listdir(s.bucket)),
                what + ' uploads each file before dropping it',
                s.output,
            )
        for fault, command in ('fails', 'false'), (
            'hangs',
            '[ -e %s/hung ] || { touch %s/hung; sleep 3600; }; false',
        ):
            with site() as s:
                s.fill()
                status = s.backup(
                    '--upload-wait=1',
                    '--upload-command=' + command.replace('%s', s.work),
                    *mode,
                )
                TAP.ok(
                    status == (0 if mode else 1)
                    and len(s.snapshots('.snap')) == 2
                    and 'without being uploaded' in s.output,
                    '%s saves a snapshot, with a warning, if the upload command %s'
                    % (what, fault),
                    s.output,
                )
                TAP.ok(
                    len(s.files()) > 5,
                    '%s drops no more than necessary if the upload command %s'
                    % (what, fault),
                    s.output,
                )


def test_overlap():
    with site() as s:
        hung = s.start_backup(
            '--upload-command=touch %s/hung; sleep 3600' % s.work
        )
        assert wait_until(lambda: os.path.exists(s.work + '/hung'))
        s.fill()
        s.backup('--if-short')
        TAP.ok(
            s.snapshots('.extra.snap'),
            "--if-short works while a backup's upload hangs",
            s.output,
        )
        s.succeeds("a backup succeeds while another backup's upload hangs")
        os.killpg(hung.pid, signal.SIGKILL)

        s.fill()
        before = s.files()
        lock = os.open(s.dir, os.O_RDONLY)
        fcntl.flock(lock, fcntl.LOCK_EX)
        TAP.equal(
            (s.backup('--if-short'), s.files()),
            (0, before),
            '--if-short yields to another run',
        )
        waiting = s.start_backup()
        assert wait_until(
            lambda: waiting.poll() is not None
            or subprocess.run(
                ['pgrep', '-s', str(waiting.pid), '-f', '^flock -w [1-9]'],
                capture_output=True,
            ).stdout
        )
        os.close(lock)
        TAP.ok(
            waiting.wait() == 0,
            'a backup waits for a run that holds the lock',
            waiting.stdout.read(),
        )


def test_metrics():
    with site() as s, site() as other:
        metrics = other.dir + '/claviger.prom'
        s.backup('--metrics-file=' + metrics)
        volumes.fill(other.dir)
        before = open(metrics).read(), os.listdir(other.dir)
        TAP.ok(
            s.backup('--metrics-file=' + metrics) == 0
            and 'could not update' in s.output,
            'a full volume for the metrics file causes only a warning',
            s.output,
        )
        TAP.equal(
            (open(metrics).read(), os.listdir(other.dir)),
            before,
            'the metrics file keeps its contents on a full volume',
        )


def test_data_volume():
    """The units' directories share one volume unless the operator has mounted
    others.  No trim runs during this flood."""
    cluster = Cluster(3)
    member = cluster[2]
    with volumes.mounted(member, 128) as volume:
        os.makedirs(volume + '/backups/archive')
        member.args += [
            '--archive-directory=%s/backups/archive' % volume,
            '--archive-timeout=10',
            '--snapshot-catchup-entries=1',
        ]
        cluster.start()
        backup = lambda: subprocess.run(
            [
                claviger.program('clav_backup'),
                '--reserve=64',
                '--archive',
                volume + '/backups/archive',
                volume + '/backups',
            ],
            env=dict(
                claviger.etcdctl_environment(),
                ETCDCTL_ENDPOINTS=member.url,
                ETCDCTL_DIAL_TIMEOUT='5s',
            ),
            text=True,
            capture_output=True,
        )
        assert backup().returncode == 0
        for _ in range(140):
            cluster[0].call(
                'KV/Txn',
                success=[op_put(b'k')],
                failure=[op_put(b'k', bytes(MIB))],
            )
            if volumes.is_set_aside(member):
                break
            cluster.wait_applied()
        TAP.unlike(
            member.log_text(),
            'nearly full',
            "an archive on the member's own volume leaves the member enough space",
        )
        TAP.like(
            member.log_text(),
            'archiving failed.* beside the data',
            'the log says why such an archive takes no more files',
        )
        position = os.path.getsize(member.log)
        done = backup()
        TAP.ok(
            done.returncode == 0 and 'dropped' in done.stdout,
            "a backup succeeds after a flood on the member's own volume",
            done.stderr,
        )
        TAP.like(
            lambda: member.log_since(position),
            'archiving has resumed',
            'archiving resumes after that backup',
        )
    cluster.kill9()


def test_log_volume():
    member = Cluster(1)[0]
    os.mkdir(member.dir + '/archive')
    member.args += [
        '--archive-directory=%s/archive' % member.dir,
        '--archive-timeout=10',
    ]
    member.start().stop()
    with volumes.mounted(member, 128, subdirectory='log') as volume:
        with open(volume + '/other', 'wb') as file:
            file.write(bytes(100 * MIB))
        member.start().put('k', 'v')
        assert wait_until(
            lambda: not glob.glob(member.data + '/archive/*.partial')
            or 'archiving failed' in member.log_text()
        )
        TAP.unlike(
            member.log_text(),
            'archiving failed',
            "a log volume with little room does not stop an archive on the tables' volume",
        )


def test_kills():
    """Kill --if-short when it drops a file, before and after the snapshot is
    written, and when it drops the rest."""
    for when, program, condition in (
        (
            'while making room',
            'rm',
            'case $2 in *.archive) [ -e $0.once ] || ! touch $0.once;; *) false; esac',
        ),
        (
            'before its snapshot',
            'etcdctl',
            '[ $1 = snapshot ] && { [ -e $0.once ] || ! touch $0.once; }',
        ),
        ('before naming its snapshot', 'mv', 'true'),
        (
            'after its snapshot',
            'rm',
            'case $2 in *.archive) ls ${2%/*}/../*.extra.snap;; *) false; esac',
        ),
    ):
        with site() as s:
            (first,) = s.snapshots()
            s.fill()
            status = s.backup(
                '--if-short',
                PATH=s.stand_in(
                    program, 'if %s; then kill -KILL 0; fi' % condition
                ),
            )
            TAP.ok(
                status == -signal.SIGKILL
                and s.recovered(first) in (None, s.revision),
                'a run that is killed %s leaves no archive that ends early'
                % when,
                s.output,
            )
            s.backup('--if-short')
            TAP.equal(
                (
                    [
                        s.recovered(snapshot)
                        for snapshot in s.snapshots('.snap')
                    ],
                    len(s.files()) < 4,
                ),
                ([None, s.revision], True),
                'the next run finishes the work of one that was killed ' + when,
            )


KEY = os.path.join(tempfile.mkdtemp(dir=claviger.TMP), 'master.key')
with open(os.open(KEY, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as key_file:
    key_file.write(os.urandom(32).hex())
test_daily('plain')
test_daily('encrypted', *[['--encryption-key-file=' + KEY]] * 2)
for test in (
    test_growth,
    test_restraint,
    test_futility,
    test_old_timelines,
    test_small_volume,
    test_foreign_files,
    test_if_short,
    test_uploads,
    test_overlap,
    test_metrics,
    test_data_volume,
    test_log_volume,
    test_kills,
):
    test()
TAP.done()
