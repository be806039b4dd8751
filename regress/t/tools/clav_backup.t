#!/usr/bin/python3
"""clav_backup: which snapshots stay, and that no failure costs one."""
import fcntl
import os
import pathlib
import shutil
import subprocess
import time
import urllib.request

import claviger
from claviger import CHEAP_LOGINS, Server, Tap, etcdctl_environment
from claviger.server import promcheck

tap = Tap()
server = Server(CHEAP_LOGINS).start()
environment = dict(etcdctl_environment(), ETCDCTL_ENDPOINTS=server.url)
store = pathlib.Path(server.dir, 'my snapshots')


def backup(*options, **variables):
    login = {'ETCDCTL_USER': 'backup', 'ETCDCTL_PASSWORD': 'sesame'}
    return subprocess.run(
        [claviger.program('clav_backup'), '--reserve=0', *options, store],
        text=True,
        env=environment | login | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )


def names():
    return set(os.listdir(store))


def refused(name, message, *options, **variables):
    before = names()
    done = backup('--keep=1', *options, **variables)
    tap.ok(
        done.returncode != 0
        and message in done.stdout
        and 'sesame' not in done.stdout,
        name + ': clav_backup fails with the expected message',
        done.stdout,
    )
    tap.equal(names(), before, name + ': the snapshot directory is unchanged')


def path_with(program, script):
    """A PATH in which a script stands in for a program."""
    file = pathlib.Path(server.dir, program, program)
    file.parent.mkdir(exist_ok=True)
    file.write_text('#!/bin/sh\n' + script)
    file.chmod(0o755)
    return '%s:%s' % (file.parent, os.environ['PATH'])


for command in (
    'put k ' + 'v' * 20000,
    'user add root:r',
    'user add idle:sesame',
    'user add backup:sesame',
    'user grant-role backup clav_snapshot',
    'auth enable',
):
    subprocess.run(
        ['etcdctl'] + command.split(),
        env=environment,
        check=True,
        capture_output=True,
    )

done = backup()
tap.ok(
    done.returncode == 0 and 'sesame' not in done.stdout,
    'the role clav_snapshot is sufficient for a backup',
    done.stdout,
)
(first,) = store.iterdir()
tap.ok(
    first.name.endswith('Z-r2.snap'),
    "the snapshot's file name contains its revision",
    first.name,
)
tap.equal(
    [p.stat().st_mode & 0o777 for p in (store, first)],
    [0o700, 0o600],
    'only the owner can read the snapshot and its directory',
)
first.unlink()

old = ['2001010%dT000000Z-r1.snap' % day for day in range(1, 5)]
lasting = {'before-upgrade.snap', '20000101T000000Z-r10.snap'}
for name in [*old, *lasting, '.incomplete.part']:
    (store / name).touch()
backup('--keep=3')
tap.equal(
    names() & set(old), set(old[2:]), '--keep removes the oldest snapshots'
)
tap.ok(
    lasting <= names(),
    '--keep spares other files and snapshots of later revisions',
    names(),
)
tap.equal(
    len(names() - lasting), 3, 'the partial file of a killed run is removed'
)

show = path_with(
    'etcdctl',
    'echo "waits $ETCDCTL_DIAL_TIMEOUT $ETCDCTL_COMMAND_TIMEOUT."; exit 1',
)
refused(
    'a failing etcdctl, which gets time limits of 30 s by default',
    'waits 30s 30s.',
    PATH=show,
    ETCDCTL_DIAL_TIMEOUT='',
    ETCDCTL_COMMAND_TIMEOUT='',
)
refused(
    "a failing etcdctl, which gets the operator's time limits",
    'waits 1s 2s.',
    PATH=show,
    ETCDCTL_DIAL_TIMEOUT='1s',
    ETCDCTL_COMMAND_TIMEOUT='2s',
)
refused('--keep=0', '1 or more', '--keep=0')
refused('wrong password', 'authentication failed', ETCDCTL_PASSWORD='sesame2')
refused('user without the role', 'permission denied', ETCDCTL_USER='idle')
refused('full disk', 'no space', '--reserve=999999999999')
refused(
    'snapshot that would use the reserved space',
    'space for 8 KiB',
    '--reserve=1',
    PATH=path_with('df', 'echo 1032'),
)
refused(
    'damaged snapshot',
    'damaged',
    PATH=path_with(
        'etcdctl',
        '%s "$@" && if [ "$3" ]; then echo x | dd of="$3" bs=1 seek=9000 conv=notrunc; fi'
        % shutil.which('etcdctl'),
    ),
)
lock = os.open(store, os.O_RDONLY)
fcntl.flock(lock, fcntl.LOCK_EX)
refused('two runs at the same time', 'another clav_backup')
os.close(lock)

if tap.requires(os.geteuid() == 0, 'files of another user need root'):
    for name, path in ('in', store), ('below', store.parent):
        os.chown(path, 54321, -1)
        refused(
            'root writing %s a directory of another user' % name,
            'belongs to another user',
        )
        os.chown(path, 0, -1)
    real, store = store, store.with_name('link')
    store.symlink_to(real)
    os.lchown(store, 54321, -1)
    refused(
        'root writing through a symbolic link of another user',
        'belongs to another user',
    )
    store = real

(store / '29990101T000000Z-r1.snap').touch()
backup('--keep=1')
tap.equal(
    [name[16:] for name in names() - lasting],
    ['-r2.snap'],
    '--keep spares the new snapshot even if the clock was set back',
)

# The upload command appends its argument to a log, unless the argument matches
# $REJECT.
store = pathlib.Path(server.dir, 'it\'s "$(false)" * here')
archive = pathlib.Path(server.dir, 'an archive')
log = pathlib.Path(server.dir, 'uploads')
UPLOAD = '--upload-command=case $1 in $REJECT) exit 7; esac; test -f "$1" && echo "${1##*/}" >>"$LOG"'


def upload(*options, **variables):
    """The result of a backup, and the names of the files that it has uploaded."""
    log.write_text('')
    return (
        backup(UPLOAD, *options, LOG=str(log), **variables),
        log.read_text().splitlines(),
    )


def snapshots():
    return sorted(name for name in names() if name.endswith('.snap'))


store.mkdir()
for name in *old[:2], 'foreign.snap':
    (store / name).touch()
done, sent = upload('--keep=2', REJECT='*')
tap.ok(
    done.returncode == 1
    and 'failed with status 7 for %s/%s' % (store, snapshots()[1])
    in done.stdout,
    'a failed upload is reported with its status and file, and the new snapshot stays',
    done.stdout,
)
tap.ok(
    old[0] not in names()
    and old[0] + ' has expired without being uploaded' in done.stdout,
    'a snapshot that expires without an upload is removed with a warning',
    done.stdout,
)
down = {'PATH': show}
done, sent = upload(**down)
tap.equal(
    (done.returncode, sent),
    (1, [snapshots()[1], old[1]]),
    'the next run uploads its own snapshots, newest first, even if it cannot take a new one',
)
tap.equal(upload(**down)[1], [], 'no snapshot is uploaded twice')
done, sent = upload('--keep=1')
tap.equal(
    (done.returncode, sent),
    (0, snapshots()[:1]),
    'a new snapshot is uploaded from a directory with any name',
)
tap.equal(
    os.listdir(store / '.uploaded'),
    sent,
    'the records of removed snapshots are removed',
)

for what, command in ('a line', 'false "$1"\necho x'), (
    'a part of a pipe',
    'false "$1" | cat',
):
    done = backup('--upload-command=' + command)
    tap.ok(
        done.returncode == 1
        and 'the upload command failed' in done.stdout
        and 'uploaded \'' not in done.stdout,
        'an upload fails if %s of its command fails' % what,
        done.stdout,
    )

done = backup(
    '--upload-command=env; ls -l /proc/$$/fd',
    RCLONE_SECRET='passed',
    CLAVIGER_PASSWORD='sesame',
)
tap.ok(
    'RCLONE_SECRET=passed' in done.stdout and 'sesame' not in done.stdout,
    "the upload command gets its own credentials but not the server's",
    done.stdout,
)
tap.ok(
    ' 0 -> /dev/null' in done.stdout and '-> %s\n' % store not in done.stdout,
    'the upload command inherits neither the input nor the lock',
    done.stdout,
)

tap.like(
    upload('--archive', archive)[0].stdout,
    'could not read the archive',
    'a missing archive fails the upload',
)
archive.mkdir()
for name in '1.archive', '2.archive', '3.archive', '4.partial':
    (archive / name).touch()
done, sent = upload('--archive', archive, REJECT='*/2.archive')
tap.ok(
    sent[1:] == ['1.archive']
    and done.stdout.endswith('2.archive; the next run will try again\n'),
    'the archive is not cleaned after a failed upload',
    done.stdout,
)
tap.equal(
    upload('--archive', archive, **down)[1],
    ['2.archive', '3.archive'],
    'the next run uploads the remaining complete files of the archive',
)
if tap.requires(os.geteuid() == 0, 'files of another user need root'):
    os.chown(archive, 54321, -1)
    refused(
        'root uploading the archive of another user',
        'belongs to another user',
        UPLOAD,
        '--archive',
        archive,
    )
store = store.with_name('my snapshots')

metrics = pathlib.Path(server.dir, 'metrics', 'claviger.prom')
metrics.parent.mkdir()


def reported(*options, **variables):
    """The exit status of a backup, and the member and the time that its metrics
    file reports afterward."""
    status = backup('--metrics-file', metrics, *options, **variables).returncode
    complaints, samples = promcheck.check(metrics.read_text())
    (((name, labels), value),) = samples.items()
    assert (
        not complaints and name == 'claviger_backup_last_success_time_seconds'
    ), (complaints, name)
    return status, dict(labels)['server_id'], value


tap.equal(
    reported(**down),
    (1, '', 0),
    'a backup that has never succeeded reports the time 0',
)
began = int(time.time())
status, server_id, when = reported()
tap.ok(
    status == 0
    and began <= when <= time.time()
    and 'etcd_server_id{server_id="%s"}' % server_id
    in urllib.request.urlopen(server.url + '/metrics').read().decode(),
    "a successful backup reports its time and the member's ID",
    metrics.read_text(),
)
tap.equal(
    metrics.stat().st_mode & 0o777, 0o644, 'everyone can read the metrics file'
)
metrics.write_text(metrics.read_text().replace(' %d\n' % when, ' 5\n'))
tap.equal(
    reported('--upload-command=false'),
    (1, server_id, 5),
    'a failed upload is not reported as a success',
)
tap.equal(
    reported('--if-short', '--archive', archive),
    (0, server_id, 5),
    '--if-short is not reported as a backup',
)

# Another user who can write to the directory plants a link under the temporary
# name, having guessed or seen it.
pipe = pathlib.Path(server.dir, 'pipe')
os.mkfifo(pipe)
reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
subprocess.run(
    [
        'bash',
        '-c',
        'export LINK=$2.$$; ln -s "$1" "$LINK"; exec "$0" --reserve=0 --metrics-file "$2" "$3"',
        claviger.program('clav_backup'),
        pipe,
        metrics,
        store,
    ],
    capture_output=True,
    check=True,
    env=environment
    | {
        'ETCDCTL_USER': 'backup:sesame',
        'PATH': path_with('mktemp', 'echo "$LINK"'),
    },
)
tap.equal(
    os.read(reader, 1000),
    b'',
    'the metrics are not written through a symbolic link',
)

# A second server with the same cluster id stands for a member that lags.
behind = Server(CHEAP_LOGINS).start()
foreign = Server(CHEAP_LOGINS + ['--initial-cluster-token=other']).start()
for other in behind, foreign:
    for command in (
        'user add root:r',
        'user add backup:sesame',
        'user grant-role backup clav_snapshot',
        'auth enable',
    ):
        subprocess.run(
            ['etcdctl'] + command.split(),
            env=environment | {'ETCDCTL_ENDPOINTS': other.url},
            check=True,
            capture_output=True,
        )
fails_at = lambda pattern: path_with(
    'etcdctl',
    'case "$1 $ETCDCTL_ENDPOINTS" in %s) exit 1; esac; exec %s "$@"'
    % (pattern, shutil.which('etcdctl')),
)
several = 'dead:1,%s,%s' % (behind.url, server.url)
done = backup(ETCDCTL_ENDPOINTS=several, PATH=fails_at('*dead:1'))
tap.ok(
    done.returncode == 0
    and '-r2.snap' in done.stdout
    and behind.url not in done.stdout,
    'the snapshot comes from the endpoint with the highest revision',
    done.stdout,
)
done = backup(
    ETCDCTL_ENDPOINTS=several,
    PATH=fails_at('*dead:1 | "snapshot %s"' % server.url),
)
tap.ok(
    done.returncode == 0 and "-r1.snap'" in done.stdout,
    'the next endpoint is used if the most current one fails',
    done.stdout,
)
terminated = (
    'if [ "$1" = snapshot ] && %s; then echo "Error: rpc error: code = Unavailable desc = claviger: the request was '
    'ended because its snapshot holds memory that the server needs"; echo late log line; exit 1; fi; exec '
    + shutil.which('etcdctl')
    + ' "$@"'
)
done = backup(
    PATH=path_with('etcdctl', terminated % ('mkdir %s/once' % server.dir))
)
tap.ok(
    done.returncode == 0 and 'holds memory' in done.stdout,
    'a download that the server has terminated is repeated',
    done.stdout,
)
refused(
    'a server that terminates every download',
    'no server provided',
    PATH=path_with('etcdctl', terminated % 'true'),
)
refused(
    'endpoints of two clusters',
    'different clusters',
    ETCDCTL_ENDPOINTS=server.url + ',' + foreign.url,
)
behind.stop()
foreign.stop()

server.stop()
refused(
    'stopped server',
    'could not query',
    ETCDCTL_DIAL_TIMEOUT='100ms',
    ETCDCTL_COMMAND_TIMEOUT='100ms',
)
tap.done()
