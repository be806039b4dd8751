#!/usr/bin/python3
"""A running member writes a damaged or missing small table, or the manifest,
anew from memory.

stop_guard.t has the damage that cannot be repaired.
"""
import glob
import os
import re
import shutil

import claviger
from claviger import ROOT_PASSWORD, Cluster, wait_until
from claviger.harness import privileges
from claviger.server import catchup, reporters
from claviger.storage import logfiles, tablefiles, volumes
from claviger.storage.encryption import fill, key_file, marked, master_key
from claviger.storage.tablefiles import SMALL_TABLES

TAP = claviger.Tap()
WITH_KEY = '--encryption-key-file=' + key_file(master_key())
RARELY, OFTEN = '--checkpoint-interval=1h', '--checkpoint-interval=100ms'
DAMAGED = 'a table file is damaged'
STEPS = (
    'persist-read-row',
    'tables-write-small',
    'tables-sync',
    'persist-before-catch-up',
    'manifest-before-rename',
    'manifest-after-rename',
    'tables-before-sweep',
    'tables-file-removed',
)
POINTS = claviger.Points(
    [
        ('persist-read-row', 'hold'),
        ('tables-write-small', 'error:5'),
        ('tables-sync', 'error:5'),
    ]
    + [(point, 'kill') for point in STEPS]
)


def flip(path):
    logfiles.flip(path, os.path.getsize(path) - 3)


def populate(cluster):
    """Give each small table some rows."""
    member = cluster.leader()
    cluster.remove(cluster.add(learner=True))
    fill(member, 'alice', n=3)
    cluster.enable_auth()
    member.put(
        'leased', 'x', lease=member.call('Lease/LeaseGrant', TTL=100000).ID
    )
    return cluster


def state(member):
    """Not the RPC Hash, because a stop records the remaining time of the
    leases."""
    return (
        member.call('Maintenance/HashKV').hash,
        member.call('Auth/AuthStatus').authRevision,
        {
            user: list(member.call('Auth/UserGet', name=user).roles)
            for user in member.call('Auth/UserList').users
        },
        {
            role: list(member.call('Auth/RoleGet', role=role).perm)
            for role in member.call('Auth/RoleList').roles
        },
        sorted(lease.ID for lease in member.call('Lease/LeaseLeases').leases),
        volumes.alarms(member),
        list(member.call('Cluster/MemberList').members),
    )


def path_of(member, kind):
    """The file of a table, once all writes have reached it."""
    volumes.flush(member)
    pattern = '%s/tables/%s' % (
        member.data,
        kind if kind == 'manifest' else kind + '.*.db',
    )
    return wait_until(
        lambda: len(paths := glob.glob(pattern)) == 1 and paths[0]
    )


def is_repaired(member, path):
    """Has the log named the file, and then the repair?"""
    return re.search(
        r'(?s)WARNING: [^\n]*"%s" is (damaged|missing).*repaired \d+ file'
        % re.escape(path),
        member.log_text(),
    )


def test_each_file(mode, args):
    """Most tables do not change, so only the verification at the stop finds the
    damage."""
    member = populate(Cluster(1, args + [RARELY]).start())[0]
    member.call(
        'Maintenance/Alarm',
        action='ACTIVATE',
        memberID=member.id,
        alarm='NOSPACE',
    )
    expected = state(member)
    for accident in flip, os.unlink:
        problems = []
        for kind in SMALL_TABLES + ('manifest',):
            path = path_of(member, kind)
            accident(path)
            member.stop()
            problems += [kind + ' was not repaired'] * (
                not is_repaired(member, path)
            )
            problems += [kind + ' has other data'] * (
                state(member.start()) != expected
            )
        TAP.is_empty(
            problems,
            '%s: a stop repairs each file (%s), and the next start has all data'
            % (mode, accident.__name__),
        )
    TAP.ok(
        member.login('alice', 'password'),
        mode + ': a password survives the repairs',
    )
    if args:
        TAP.is_empty(
            marked(member.data + '/tables'),
            'the repaired tables of an encrypted member contain no plaintext',
        )
    member.kill9()


def test_idle_member():
    """Without authentication, nothing changes these tables in the background."""
    member = Cluster(1, [OFTEN]).start()[0]
    fill(member, 'alice', n=3)
    member.call('Lease/LeaseGrant', TTL=100000)
    expected = state(member)
    paths = [
        path_of(member, kind)
        for kind in ('authUsers', 'authRoles', 'lease', 'alarm')
    ]
    for accident, path in zip((flip, os.unlink) * 2, paths):
        accident(path)
    TAP.ok(
        wait_until(
            lambda: all(is_repaired(member, path) for path in paths)
            and DAMAGED not in reporters.status(member)
        ),
        'an idle member repairs tables that never change',
        member.log_text(),
    )
    TAP.ok(
        wait_until(
            lambda: claviger.metric(member, 'claviger_table_repairs_total')
            == len(paths)
        )
        and claviger.metric(member, 'claviger_table_read_failures_total') == 0,
        'a repaired file counts as a repair, not as a failure',
    )
    member.kill9()
    TAP.equal(
        state(member.start()),
        expected,
        'a member that is killed after its repairs has all data',
    )
    member.kill9()


def test_missing_after_checkpoint():
    member = Cluster(1, [RARELY]).start()[0]
    path = path_of(member, 'alarm')
    os.unlink(path)
    tablefiles.checkpoint(member)
    TAP.ok(
        is_repaired(member, path),
        'a checkpoint replaces a missing table that has not changed',
        member.log_text(),
    )
    member.put('k', 'v')
    (run,) = volumes.runs(member.restart())
    os.unlink(run)
    member.stop()
    TAP.like(
        member.log_text(),
        'ERROR: file "%s" is missing' % re.escape(run),
        'a stop reports a missing run',
    )


def test_stale_manifest():
    member = Cluster(1, [RARELY]).start()[0]
    member.put('k', 'old')
    path = path_of(member, 'manifest')
    shutil.copy(path, member.dir + '/stale')
    member.put('k', 'new')
    volumes.flush(member)
    shutil.copy(member.dir + '/stale', path)
    member.stop()
    TAP.ok(
        is_repaired(member, path) and member.start().get('k') == b'new',
        'an earlier manifest that was put back is replaced',
    )
    member.kill9()


def change_auth(member, role):
    """Change the tables "auth" and "authRoles", and then the members, which is
    followed by a checkpoint."""
    member.call('Auth/RoleAdd', name=role)
    member.cluster.remove(member.cluster.add(learner=True))


def repair_beside_writes(member, name, then):
    """Damage the table of roles, and add roles during its repair.

    If the new file were ahead of its index, a replay would reject them, and end
    with a lower auth revision.
    """
    path = path_of(member, 'authRoles')
    shutil.copy(path, member.dir + '/intact')
    flip(path)
    with POINTS.held(
        member, 'persist-read-row', lambda: change_auth(member, name)
    ):
        for i in range(3):
            member.call('Auth/RoleAdd', name='%s-%d' % (name, i))
        expected = state(member)
        then()
    return path, expected


def test_kills():
    """Before the new manifest, the tables must be as they were.  After it, the
    damage must not matter."""
    member = populate(Cluster(1, [WITH_KEY, RARELY], POINTS.env()).start())[0]
    for point in STEPS:
        worker = claviger.raft_worker(member)
        path, expected = repair_beside_writes(
            member, point, lambda: POINTS.arm(point, 'kill')
        )
        is_killed = wait_until(lambda: worker not in member.pids())
        member.kill9()
        is_committed = STEPS.index(point) >= STEPS.index(
            'manifest-after-rename'
        )
        if not is_committed:
            shutil.copy(member.dir + '/intact', path)
        TAP.ok(
            is_killed and state(member.start()) == expected,
            'a kill at %s leaves %s'
            % (
                point,
                (
                    'a repaired table that matches its index'
                    if is_committed
                    else 'the old tables'
                ),
            ),
            member.log_text(),
        )
    member.kill9()


def test_failing_disk():
    member = populate(Cluster(1, [RARELY], POINTS.env()).start())[0]
    for point in 'tables-write-small', 'tables-sync':
        path, _ = repair_beside_writes(
            member, point, lambda: POINTS.arm(point, 'error:5')
        )
        catchup.wait_log(member, 'makes no more checkpoints')
        for _ in range(3):
            member.put('later', point)
            claviger.error_of(lambda: member.call('Maintenance/Defragment'))
        expected = state(member)
        TAP.equal(
            (
                re.findall('PANIC|ERROR|repaired', member.log_text()),
                DAMAGED in reporters.status(member),
            ),
            (['ERROR'], True),
            'if %s fails during a repair, the member says so once, and keeps its memory'
            % point,
        )
        member.stop()
        shutil.copy(member.dir + '/intact', path)
        TAP.equal(
            state(member.start()),
            expected,
            'a repair that fails at %s leaves the old tables and the log'
            % point,
        )
    os.rename(member.data + '/tables', member.dir + '/tables')
    claviger.error_of(lambda: tablefiles.checkpoint(member))
    TAP.equal(
        (
            'PANIC' in member.log_text(),
            DAMAGED in reporters.status(member),
            member.get('leased'),
        ),
        (False, True, b'x'),
        'a member that has lost the whole directory of its tables keeps its memory',
    )
    member.kill9()


def test_full_disk():
    member = populate(Cluster(1, [RARELY], claviger.NO_DISK_CHECKS).start())[0]
    member.stop()
    with volumes.mounted(member, 8, subdirectory='tables') as directory:
        path = path_of(member.start(), 'auth')
        filler = volumes.fill(directory)
        flip(path)
        change_auth(member, 'full')
        catchup.wait_log(member, 'waiting to write the tables')
        member.put('meanwhile', 'x')
        expected = state(member)
        TAP.like(
            lambda: reporters.status(member),
            DAMAGED,
            'a member is reported as damaged while its repair waits for space',
        )
        os.unlink(filler)
        TAP.ok(
            wait_until(lambda: is_repaired(member, path)),
            'the repair continues when there is space',
            member.log_text(),
        )
        TAP.equal(
            re.findall('PANIC|is damaged|waiting to write', member.log_text()),
            ['is damaged', 'waiting to write'],
            'a repair that waits for space does not repeat its messages',
        )
        member.kill9()
        TAP.equal(
            state(member.start()),
            expected,
            'a repair that has waited for space loses nothing',
        )


def test_cluster():
    """Leases come and go while the table is written."""
    cluster = populate(Cluster(3, [WITH_KEY, OFTEN], POINTS.env()).start())
    leader = cluster.leader()
    for role, member in ('the leader', leader), (
        'a follower',
        cluster.others(leader)[0],
    ):
        writer = cluster.others(member)[0]
        old = [
            writer.call('Lease/LeaseGrant', TTL=100000).ID for _ in range(20)
        ]
        member.get('leased')
        path = path_of(member, 'lease')
        with POINTS.held(member, 'persist-read-row', lambda: flip(path)):
            for lease in old[::2]:
                writer.call('Lease/LeaseRevoke', ID=lease)
                writer.put(
                    'k%d' % lease,
                    'x',
                    lease=writer.call('Lease/LeaseGrant', TTL=100000).ID,
                )
        was_repaired = wait_until(lambda: is_repaired(member, path))
        member.kill9()
        cluster.start()
        TAP.ok(
            was_repaired and catchup.are_equal(cluster),
            role + ' repairs a table beside writes, and then equals the others',
            member.log_text(),
        )
    token = member.login('root', ROOT_PASSWORD)
    path = path_of(member, 'auth')
    os.unlink(path)
    cluster.wait(lambda: is_repaired(member, path), 'the repair')
    TAP.equal(
        member.restart().get('leased', token=token),
        b'x',
        'a token survives the repair of its table',
    )
    cluster.kill9()


if privileges.may_mount(TAP, 'a repair on a full disk'):
    volumes.enter_namespace(TAP)
    test_full_disk()
test_each_file('plain', [])
test_each_file('encrypted', [WITH_KEY])
test_idle_member()
test_missing_after_checkpoint()
test_stale_manifest()
test_kills()
test_failing_disk()
test_cluster()
TAP.done()
