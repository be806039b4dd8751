"""Small real file systems for a member's data, and the steps of a recovery from
NOSPACE."""

import contextlib
import glob
import itertools
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

import grpc

import claviger
from claviger import pb
from claviger.harness import privileges

MIB = 1 << 20
ALL = {'key': b'k/', 'range_end': b'k0'}
NUMBERS = itertools.count()


def enter_namespace(tap):
    """Run the test again with mounts of its own, which vanish however it ends.
    Or skip it."""
    if 'TEST_HAS_OWN_MOUNTS' in os.environ:
        return
    if not privileges.may_mount(tap, 'the whole test'):
        tap.done()
    os.execvpe(
        'unshare',
        ['unshare', '--mount', *sys.orig_argv],
        dict(os.environ, TEST_HAS_OWN_MOUNTS='1'),
    )


def mount_tmpfs(path, megabytes):
    size = 'size=%dm' % megabytes
    subprocess.run(
        ['mount', '-t', 'tmpfs', '-o', size, 'claviger-test', path], check=True
    )


def leave_free(directory, nbytes):
    """Resize the file "filler" so that the volume has this much free space."""
    with open(directory + '/filler', 'wb') as file:
        excess = shutil.disk_usage(directory).free - nbytes
        os.posix_fallocate(file.fileno(), 0, max(1, excess))


@contextlib.contextmanager
def mounted(member, megabytes, kind='tmpfs', subdirectory='', root_percent=0):
    """Put the data directory, or one of its subdirectories, on a new file
    system.  Kills the member at the end.

    ext4 keeps root_percent of the blocks for user and group 1 here, so that a
    test need not change users.
    """
    path, image = (
        os.path.normpath(os.path.join(member.data, subdirectory)),
        member.dir + '/image',
    )
    os.makedirs(path, 0o700, exist_ok=True)
    os.rename(path, member.dir + '/moved')
    os.mkdir(path)
    if kind == 'tmpfs':
        mount_tmpfs(path, megabytes)
    else:
        with open(image, 'wb') as file:
            file.truncate(megabytes * MIB)
        subprocess.run(
            ['mkfs.' + kind, '-q', image]
            + ['-m%d' % root_percent] * (kind == 'ext4'),
            check=True,
        )
        subprocess.run(
            [
                'mount',
                '-o',
                'loop' + ',resuid=1,resgid=1' * (root_percent > 0),
                image,
                path,
            ],
            check=True,
        )
        os.unlink(image)
    try:
        subprocess.run(['cp', '-a', member.dir + '/moved/.', path], check=True)
        yield path
    finally:
        member.kill9()
        subprocess.run(['umount', '-l', path], check=True)


def fill(directory):
    """Take all free space, as another program would.  Returns the file."""
    assert (
        os.stat(directory).st_dev != os.stat(tempfile.gettempdir()).st_dev
    ), 'the directory has no volume of its own'
    with open(directory + '/filler', 'ab') as file:
        for size in (16 * MIB, MIB, 1024):
            with contextlib.suppress(OSError):
                while True:
                    os.posix_fallocate(
                        file.fileno(), os.path.getsize(file.name), size
                    )
    return file.name


def wait_spare(member):
    """Wait until the raft log has a spare segment, which a new member prepares
    when it is first idle.

    Call this before fill() if the reserve is small.  Otherwise the log may draw
    on the reserve, and fill() takes what was freed.
    """
    member.cluster.wait(
        lambda: glob.glob(member.data + '/log/spare-*'), 'a spare segment'
    )


def reserve(member, subdirectory='tables'):
    """In MiB."""
    path = '%s/%s/reserve' % (member.data, subdirectory)
    return os.stat(path).st_blocks * 512 // MIB if os.path.exists(path) else 0


def runs(member):
    """The size of each file of the table of keys, by its path.  A running
    member may delete one at any time."""
    while True:
        with contextlib.suppress(FileNotFoundError):
            return {
                path: os.path.getsize(path)
                for path in glob.glob(member.data + '/tables/key.*.run')
            }


def run_bytes(member):
    return sum(runs(member).values())


def flush(member):
    """Bring all acknowledged writes into the files.  Defragment ends with a
    checkpoint."""
    # once this is applied, all earlier writes are queued for the tables
    member.delete(b'none')
    member.call('Maintenance/Defragment', timeout=300)


def write(member, size, total=1 << 40, clients=1, key_size=0):
    """Write values until the total is reached or space is refused.  Returns how
    many were acknowledged."""
    value, each = os.urandom(size), max(1, min(128, MIB // (size + key_size)))

    def client(_):
        done = 0
        try:
            while done * size * clients < total:
                member.call(
                    'KV/Txn',
                    success=[
                        {
                            'request_put': {
                                'key': (b'k/%09d' % next(NUMBERS)).ljust(
                                    key_size
                                ),
                                'value': value,
                            }
                        }
                        for _ in range(each)
                    ],
                )
                done += each
        except grpc.RpcError as error:
            assert (
                'database space exceeded' in error.details()
            ), member.cluster.logs()
        return done

    with ThreadPoolExecutor(clients) as pool:
        return sum(pool.map(client, range(clients)))


def write_until_alarm(member, size, clients=1):
    """Like write(), but continues if the alarm has already ended.  Also returns
    the alarms."""
    counts = [write(member, size, clients=clients)]
    ids = member.cluster.wait(
        lambda: alarms(member) or counts.append(write(member, size)),
        'the alarm',
    )
    return sum(counts), ids


def error_of(function, *args, **kwargs):
    """The text of the gRPC error that the call raises, or ''."""
    try:
        function(*args, **kwargs)
    except grpc.RpcError as error:
        return error.details()
    return ''


def add_user(member):
    """Turn authentication on.  Returns the token of an ordinary user who may
    write the keys of write()."""
    member.call('Auth/UserAdd', name='app', password='secret')
    member.call('Auth/RoleAdd', name='app')
    member.call('Auth/UserGrantRole', user='app', role='app')
    member.call(
        'Auth/RoleGrantPermission',
        name='app',
        perm=dict(ALL, permType='READWRITE'),
    )
    member.cluster.enable_auth()
    return member.login('app', 'secret')


def count(member):
    return member.call('KV/Range', count_only=True, **ALL).count


def alarms(member):
    """The ids of the members that have raised NOSPACE."""
    return [
        alarm.memberID
        for alarm in member.call('Maintenance/Alarm').alarms
        if alarm.alarm == pb.NOSPACE
    ]


def is_short(member):
    log = member.log_text()
    return log.rfind('is nearly full') > max(
        log.rfind('has enough free space again'), log.rfind('tables loaded')
    )


def is_set_aside(member):
    """Also true while the member catches up afterwards."""
    return member.state() == 'set aside'


def thin_out(member, is_deleted):
    """Delete the keys of write() whose position satisfies the predicate.
    Returns the revision."""
    keys = [
        kv.key
        for i, kv in enumerate(
            member.call('KV/Range', keys_only=True, **ALL).kvs
        )
        if is_deleted(i)
    ]
    for i in range(0, len(keys), 128):
        done = member.call(
            'KV/Txn',
            success=[
                {'request_delete_range': {'key': key}}
                for key in keys[i : i + 128]
            ],
        )
    return done.header.revision


def free_space(member, **keys):
    """Delete and compact.  The files shrink a little later."""
    revision = member.call('KV/DeleteRange', **(keys or ALL)).header.revision
    member.call('KV/Compact', timeout=300, revision=revision, physical=True)


def grant_leases(member, n):
    client = claviger.Client(member)
    grant = client.stub('Lease/LeaseGrant')
    request = pb.LeaseGrantRequest(TTL=36000)
    for done in range(0, n, 500):
        for call in [grant.future(request) for _ in range(min(500, n - done))]:
            call.result()
    client.close()


def disarm(member):
    for member_id in alarms(member):
        member.call(
            'Maintenance/Alarm',
            action=pb.AlarmRequest.DEACTIVATE,
            memberID=member_id,
            alarm=pb.NOSPACE,
        )


def resumes(member, is_quota=False):
    """Does the member accept writes once all members have room?  Only the alarm
    for the quota has to be disarmed."""
    member.cluster.wait(
        lambda: not any(map(is_short, member.cluster.running())), 'room'
    )
    return claviger.wait_until(
        lambda: is_quota and disarm(member) or write(member, MIB, 1)
    )
