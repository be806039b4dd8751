#!/usr/bin/python3
"""The server starts on directories of etcd: restored ones, and that of a single
etcd that was stopped."""
import itertools
import os
import shutil
import signal
import subprocess

import claviger
from claviger import Cluster, tool
from claviger.deployment import migration
from claviger.deployment.migration import (
    ALL,
    SAMPLE_USERS,
    compare,
    connect,
    etcd_restore,
    files_of,
    login,
    new_etcd,
    new_path,
    sample,
    save,
    stop_etcd,
    view,
    view_of_copy,
)
from claviger.harness import privileges
from claviger.server.catchup import FLAGS, are_equal
from claviger.server.etcd import Etcd

TAP = claviger.Tap()
SMALL = claviger.CHEAP_LOGINS + ['--raft-log-segment-bytes=1048576']
TWO = '--initial-cluster=default=http://localhost:2380,b=http://b:1'
AMBIGUOUS = "FATAL.*both Claviger's data and etcd data.*To keep Claviger's data"
SNAPSHOT = new_path(sample('3.7-compacted'))


def server_on(data, *args, **env):
    server = claviger.Server(SMALL + list(args), env=env)
    server.data = data
    return server


def refusal(server):
    """The log of a start that fails, else ''."""
    status = server.launch().process.wait(60 * claviger.SLOW)
    return open(server.log).read() if status == 1 else ''


def restored(path=SNAPSHOT, *options):
    data = new_path()
    etcd_restore(path, data, *options)
    return data


def restore_member(path, member):
    etcd_restore(
        path,
        member.data,
        '--name',
        member.name,
        '--initial-cluster',
        member.cluster.initial_cluster(),
        '--initial-advertise-peer-urls',
        member.peer_url,
    )


def remove_own_data(data):
    for name in 'tables', 'log':
        shutil.rmtree(os.path.join(data, name))
    os.remove(data + '/claviger.version')


def etcd_files(data):
    return {
        path: state
        for path, state in files_of(data + '/member').items()
        if not path.endswith('/claviger.superseded')
    }


def touch_all(data):
    """Change the times as "cp -r" does."""
    for path in files_of(data):
        os.utime(path)


def check(data):
    return tool('claviger', '--check', '--data-dir', data)


def test_default_directory():
    server = claviger.Server(SMALL)
    server.data, server.popen = server.dir + '/default.etcd', {
        'cwd': server.dir
    }
    os.rename(restored(), server.data)
    command = server.command()
    server.command = lambda: [os.path.abspath(command[0])] + command[2:]
    TAP.ok(
        login(server.start(), 'root', 'root-pw'),
        "without --data-dir the server finds etcd's default directory",
    )
    server.stop()
    os.mkdir(server.dir + '/default.claviger')
    TAP.ok(
        server.launch().process.wait() != 0
        and 'specify one of them' in open(server.log).read(),
        'the server refuses to choose between default.etcd and default.claviger',
    )


def test_restore_with_key():
    command = [
        'clav_restore',
        restored(),
        '-D',
        new_path(),
        '--encryption-key-command=echo ' + os.urandom(32).hex(),
    ]
    TAP.equal(
        [tool(*command)[0], tool(*command, '--allow-unauthenticated')[0]],
        [1, 0],
        "with a master key, clav_restore accepts etcd's directory only on request",
    )


def test_stopped_etcd():
    old = new_etcd()
    etcd_restore(
        new_path(sample('3.4-compacted')),
        old.data,
        '--name=one',
        '--initial-cluster=one=http://a:1',
        '--initial-advertise-peer-urls=http://a:1',
    )
    old.start()
    TAP.like(
        refusal(server_on(old.data)),
        'etcd is running.*Stop etcd',
        'the server refuses the directory of a running etcd',
    )
    TAP.equal(
        check(old.data)[0],
        0,
        'claviger --check passes on the directory of a running etcd',
    )
    old.process.kill()
    old.process.wait()
    TAP.like(
        refusal(server_on(old.data)),
        "may be missing etcd's latest changes.*Start this etcd",
        'the server refuses the directory of a killed etcd',
    )
    TAP.like(
        check(old.data)[1],
        "may be missing etcd's latest changes",
        'claviger --check reports the directory of a killed etcd',
    )
    root = login(old.start(), 'root', 'root-pw')
    header = root.put(b'in etcd').header
    # etcd 3.4 does not save its index for these
    root.call('Lease/LeaseGrant', ID=77, TTL=5000)
    root.call('Auth/RoleAdd', name='late')
    assert not migration.may(
        login(old, 'alice', 'alice-pw'), 'KV/Put', key=b'denied'
    )
    want = view_of_copy(old, SAMPLE_USERS)
    stop_etcd(old)
    TAP.equal(
        check(old.data)[0],
        0,
        'claviger --check passes after etcd has shut down cleanly',
    )

    before = etcd_files(old.data)
    server = server_on(old.data, '--password-encryption=bcrypt').start()
    TAP.like(
        lambda: open(server.log).read(),
        r'imported revision %d .* 5 users, .*authentication is on'
        % header.revision,
        'the log reports the imported revision, users and authentication state',
    )
    compare(
        TAP,
        view(server, SAMPLE_USERS),
        want,
        "after the import of a stopped etcd's directory",
    )
    root = login(server, 'root', 'root-pw')
    now = root.put(b'in claviger').header
    TAP.equal(
        (now.cluster_id, now.member_id),
        (header.cluster_id, header.member_id),
        "the server keeps etcd's cluster ID and member ID",
    )

    root.call('Auth/UserChangePassword', name='bob', password='new')
    root.call('Auth/UserAdd', name='long', password='x' * 73)
    back = new_etcd()
    etcd_restore(save(server, 'root:root-pw'), back.data)
    TAP.ok(
        login(back.start(), 'alice', 'alice-pw') and login(back, 'bob', 'new'),
        'with password_encryption=bcrypt, passwords survive a move back to etcd',
    )
    TAP.ok(
        login(server, 'long', 'x' * 73) and not login(server, 'long', 'x' * 72),
        'a password longer than 72 bytes is not truncated',
    )
    back.kill9()

    server.stop()
    TAP.ok(
        etcd_files(old.data) == before,
        "the import leaves etcd's files unchanged",
    )
    touch_all(old.data)
    server.start().stop()
    text = open(server.log).read()
    TAP.ok(
        text.count('imported revision') == 1,
        'a second start imports nothing',
        text,
    )

    os.remove(old.data + '/proxy')
    login(old.start(), 'root', 'root-pw').put(b'again in etcd')
    stop_etcd(old)
    keys = lambda: [
        kv.key
        for kv in login(server, 'root', 'root-pw').call('KV/Range', **ALL).kvs
        if b'in ' in kv.key
    ]
    TAP.like(
        refusal(server_on(old.data)),
        AMBIGUOUS,
        'the server refuses to start if etcd has run since the import',
    )
    touch_all(old.data)
    TAP.like(
        check(old.data)[1],
        "both Claviger's data",
        'a copy of the directory does not hide that etcd has run',
    )
    os.rename(old.data + '/member', old.data + '.member')
    server.start()
    TAP.equal(
        keys(),
        [b'in claviger', b'in etcd'],
        "the server keeps its own data once etcd's files are moved away",
    )
    server.stop()
    os.remove(old.data + '/member')
    os.rename(old.data + '.member', old.data + '/member')
    remove_own_data(old.data)
    server.start()
    TAP.ok(
        keys() == [b'again in etcd', b'in etcd'],
        "following the hint imports etcd's newer data",
        open(server.log).read(),
    )
    server.stop()
    old.kill9()


def test_unapplied_entries():
    """After a crash, a start of etcd that fails leaves the signs of a clean
    stop.  Here they are forged."""
    old = new_etcd()
    etcd_restore(
        new_path(sample('3.4-compacted')),
        old.data,
        '--name=one',
        '--initial-cluster=one=http://a:1',
        '--initial-advertise-peer-urls=http://a:1',
    )
    for user, rpc, fields in (
        ('alice', 'KV/Put', dict(key=b'a/1')),
        ('root', 'KV/Txn', dict(success=[dict(request_put=dict(key=b'k'))])),
        ('root', 'Lease/LeaseGrant', dict(ID=78, TTL=5000)),
        ('root', 'Lease/LeaseRevoke', dict(ID=78)),
        ('root', 'Auth/UserDelete', dict(name='bob')),
        ('root', 'Auth/AuthDisable', {}),
    ):
        login(old.start(), 'root', 'root-pw').put(b'k')
        stop_etcd(old)
        copy = new_path()
        os.makedirs(copy + '/member/snap')
        shutil.copy(old.data + '/member/snap/db', copy + '/member/snap')
        session = login(old.start(), user, user + '-pw')
        session.call(rpc, **fields)
        if 'Lease' in rpc:  # together these agree with each database
            session.call('Lease/LeaseGrant', ID=79, TTL=5000)
            session.call('Lease/LeaseRevoke', ID=79)
        stop_etcd(old)
        os.symlink(old.data + '/member/wal', copy + '/member/wal')
        os.utime(copy + '/member/snap/db')
        TAP.like(
            check(copy)[1],
            'only known to be in the log',
            'claviger --check reports an etcd database that lacks the last '
            + rpc,
        )
        TAP.equal(
            check(old.data)[0],
            0,
            'claviger --check accepts an etcd database that contains the last change',
        )
    # Entries behind the database's index that agree with it.  etcd 3.5 would
    # advance the index.
    earlier = shutil.copy(old.data + '/member/snap/db', new_path())
    session = connect(old.start())
    session.call('Lease/LeaseGrant', ID=80, TTL=5000)
    session.call('Lease/LeaseRevoke', ID=80)
    stop_etcd(old)
    shutil.copy(earlier, old.data + '/member/snap/db')
    open(old.data + '/member/wal/1.tmp', 'w').close()
    TAP.like(
        check(old.data)[1],
        'did not stop cleanly',
        'a leftover temporary WAL file is treated as a sign of a crash',
    )
    connect(old.start()).put(b'k')
    stop_etcd(old)
    TAP.equal(
        check(old.data)[0],
        0,
        'a leftover temporary WAL file is ignored after etcd has run and stopped cleanly',
    )
    old.kill9()


def test_replaced_files():
    server = server_on(restored(), TWO)
    server.start().stop()
    TAP.like(
        lambda: open(server.log).read(),
        'WARNING.*was created for a single server',
        'an initial_cluster with more members than the imported directory only causes a warning',
    )
    shutil.rmtree(server.data + '/member')
    os.rename(
        restored(new_path(sample('3.5-compacted'))) + '/member',
        server.data + '/member',
    )
    TAP.like(
        refusal(server_on(server.data)),
        AMBIGUOUS,
        'the server refuses to start if different etcd data was restored after the import',
    )

    server = server_on(restored())
    server.start().stop()
    tool('clav_restore', SNAPSHOT, '-D', server.data, '--replace')
    TAP.like(
        refusal(server_on(server.data, TWO)),
        'FATAL.*was created for a single server',
        'after clav_restore, an initial_cluster with more members is refused',
    )
    remove_own_data(server.data)
    TAP.like(
        refusal(server),
        'was already imported',
        "the server does not import etcd's older data again if its own data is lost",
    )

    data = restored()
    TAP.like(
        tool('clav_restore', SNAPSHOT, '-D', data)[1],
        'contains etcd data',
        'clav_restore refuses a directory that contains etcd data',
    )
    prepared = new_path()
    tool('clav_ctl', 'init', '-D', prepared, '--', *SMALL)
    os.remove(prepared + '/member')
    shutil.copytree(
        data + '/member',
        prepared + '/member',
        ignore=shutil.ignore_patterns('wal'),
    )
    TAP.like(
        refusal(server_on(prepared)),
        AMBIGUOUS,
        'the server refuses etcd data beside the empty store of clav_ctl init',
    )
    os.truncate(data + '/member/snap/db', 20000)
    TAP.like(
        refusal(server_on(data)),
        'end of the file is missing',
        'a truncated etcd database is refused',
    )
    tool('clav_restore', SNAPSHOT, '-D', data, '--replace')
    TAP.equal(
        check(data)[0], 0, 'clav_restore supersedes a damaged etcd database'
    )
    data = restored()
    os.rename(data + '/member/wal', data + '.wal')
    TAP.like(
        refusal(server_on(data)),
        'is missing.*--wal-dir',
        'an etcd database without its WAL is refused',
    )
    TAP.equal(
        server_on(data, '--wal-dir', data + '.wal').start().stop(),
        0,
        "the import finds etcd's WAL through --wal-dir",
    )
    tool('clav_restore', SNAPSHOT, '-D', data, '--replace')
    TAP.equal(
        server_on(data, '--wal-dir', data + '.wal').start().stop(),
        0,
        'the server starts with --wal-dir after clav_restore has replaced its data',
    )
    TAP.like(
        refusal(
            server_on(
                restored(new_path(sample('3.7-bumped-alarm'))), '--initial-auth'
            )
        ),
        'authentication is off',
        'initial_auth refuses data without authentication',
    )


def test_second_restore(kind, *key):
    source, data = restored() + '/member', new_path()
    os.mkdir(data, 0o700)
    copy_in = lambda option: subprocess.run(
        ['cp', option, source, data], check=True
    )
    copy_in('-a')
    server_on(
        data, *key, *['--encrypt-existing-data'] * len(key)
    ).start().stop()
    os.rename(data + '/member', data + '.member')
    copy_in('-a')
    TAP.like(
        refusal(server_on(data, *key)),
        AMBIGUOUS,
        kind + ' refuses the same files, restored again with their times',
    )
    shutil.rmtree(data + '/member')
    os.rename(data + '.member', data + '/member')
    touch_all(data)
    TAP.equal(
        server_on(data, *key).start().stop(),
        0,
        kind + ' starts on a copy of its whole directory',
    )
    copy_in('-r')
    TAP.like(
        refusal(server_on(data, *key)),
        AMBIGUOUS,
        kind + ' refuses the same files, copied over the imported ones',
    )
    tool(
        'clav_restore',
        SNAPSHOT,
        '-D',
        data,
        '--replace',
        *key,
        *['--allow-unauthenticated'] * len(key),
    )
    TAP.equal(
        tool('claviger', '--check', '--data-dir', data, *key)[0],
        0,
        kind + ' accepts the directory after clav_restore',
    )


def test_killed():
    """The same directory is killed at each step, and then gets to the end."""
    data = restored()
    before = etcd_files(data)
    points = [
        'init-begin',
        'init-announced',
        'init-dirs-made',
        'init-records-written',
        'manifest-after-rename',
        'init-tables-made',
        'init-log-made',
        'init-file-opened@3',
        'init-before-marker',
        'init-before-rename',
    ]
    stuck = []
    for point, signo in zip(
        points,
        itertools.cycle([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM]),
    ):
        trigger = new_path(b'')
        counted = '@' in point
        server = server_on(
            data,
            CLAVIGER_INJECT='%s%s=sleep:600000'
            % (point, '' if counted else '?' + trigger),
        )
        server.launch()
        if not claviger.wait_until(
            lambda: (
                os.path.exists(data + '/claviger.etcd')
                if counted
                else not os.path.exists(trigger)
            ),
            30,
        ):
            stuck.append(point)
        if signo == signal.SIGTERM:
            server.process.terminate()
            server.process.wait(30 * claviger.SLOW)
        server.kill9()
    TAP.equal(
        stuck,
        [],
        'the import reaches each injection point, where it is killed or stopped',
    )
    server = server_on(data).start()
    reference = server_on(restored()).start()
    compare(
        TAP,
        view(server, SAMPLE_USERS),
        view(reference, SAMPLE_USERS),
        'after an import that was interrupted at each step',
    )
    TAP.ok(
        etcd_files(data) == before,
        "interrupted imports leave etcd's files unchanged",
    )
    server.kill9()
    reference.kill9()


def test_full_disk():
    small, source = new_path(), restored()
    os.mkdir(small)
    script = (
        'mount -t tmpfs -o size=400k none "$0" && cp -a --sparse=always "$1/member" "$0" && shift && '
        '{ "$@"; echo $? $(ls "$0"); }'
    )
    inside = [
        'unshare',
        '--map-root-user',
        '--mount',
        'sh',
        '-c',
        script,
        small,
        source,
    ]
    if not privileges.may_mount(
        TAP, 'an import on a full disk', '--map-root-user'
    ):
        return
    done = subprocess.run(
        inside + server_on(small).command(),
        capture_output=True,
        text=True,
        timeout=60 * claviger.SLOW,
    )
    TAP.ok(
        done.stdout == '1 claviger.lock member\n'
        and 'No space left' in done.stderr,
        'an import on a full disk fails and removes its files',
        done,
    )


def test_cluster():
    cluster = Cluster(3, FLAGS + claviger.CHEAP_LOGINS)
    other = new_path(sample('3.5-compacted'))
    for member, path in zip(cluster, (SNAPSHOT, SNAPSHOT, other)):
        restore_member(path, member)
    odd = cluster[2].launch()
    cluster.wait(
        lambda: 'accepting members' in odd.log_text(), 'the third member'
    )
    for member in cluster[:2]:
        member.launch()
    cluster.wait(
        lambda: all(member.state() == 'waiting' for member in cluster),
        'three waiting members',
    )
    TAP.like(
        odd.log_text,
        'cluster ID mismatch.*the snapshot of a restore',
        'members restored from different snapshots report a cluster ID mismatch',
    )
    odd.wipe()
    restore_member(SNAPSHOT, odd)
    # as with etcd, the members are those of the directory
    odd.initial_cluster, odd.initial_state = 'm3=' + odd.peer_url, 'existing'
    odd.launch()
    for member in cluster:
        member.wait_ready()
    cluster.token = odd.login('root', 'root-pw')
    TAP.ok(
        odd.put('a', 'new') and are_equal(cluster),
        'three restored directories form a cluster',
    )

    odd.wipe()
    restore_member(SNAPSHOT, odd)
    TAP.like(
        refusal(odd),
        'has already been bootstrapped',
        'a member that has already run cannot be bootstrapped again',
    )
    cluster.kill9()


def test_member_of_etcd():
    cluster = Cluster(
        2, ['--heartbeat-interval=20', '--election-timeout=200'], kind=Etcd
    ).start()
    cluster[0].put('k', 'v')
    cluster.wait_applied()
    cluster.stop()
    TAP.like(
        refusal(server_on(cluster[0].data)),
        'one of 2 members of an etcd cluster.*snapshot save',
        'the directory of one member of a used etcd cluster is refused',
    )
    server = server_on(cluster[0].data, '--force-new-cluster').start()
    TAP.equal(
        (
            connect(server).range(b'k').count,
            len(connect(server).call('Cluster/MemberList').members),
        ),
        (1, 1),
        '--force-new-cluster imports one etcd member as a single-member cluster',
    )
    server.kill9()


test_stopped_etcd()
test_default_directory()
test_unapplied_entries()
test_replaced_files()
test_second_restore('the server')
test_second_restore(
    'an encrypted server',
    '--encryption-key-command=echo ' + os.urandom(32).hex(),
)
test_killed()
test_restore_with_key()
test_full_disk()
test_cluster()
test_member_of_etcd()
TAP.done()
