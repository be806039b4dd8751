#!/usr/bin/python3
# build: asan
# access checks
"""clav_follow: what the copy of a running etcd contains, whom it serves, and
how it recovers."""
import os

import claviger
from claviger import ROOT_PASSWORD, Stream, tool
from claviger.client import console
from claviger.deployment import migration
from claviger.deployment.clavfollow import (
    FOLLOWING,
    Pair,
    Tool,
    keys,
    put_many,
    revision,
)

TAP = claviger.Tap()
pair = Pair()
old, new = pair.old[0], pair.new[0]
BEGIN_SESSION = bytes([0, 1, 1]) + bytes(11)


def refusal(action):
    return (claviger.error_of(action) or (None, ''))[1]


def follow(token, operation):
    return refusal(
        lambda: claviger.Client(new, token=token).call(
            'clavigerpb.Migration/Follow', operation=operation
        )
    )


def copy(name, text='all checks passed', options=()):
    pair.switch('--dry-run', *options).expect(TAP, 0, text, name)
    TAP.ok(
        keys(pair.new) == keys(pair.old),
        name + ': both clusters have the same keys',
    )


def accounts(root):
    """Without the role root, which etcd 3.4 describes differently from later
    releases."""
    users, roles = migration.accounts(root)
    return users, dict(roles, root=None)


def test_refusals():
    new.call('Auth/UserAdd', name='local', password='pw')
    TAP.ok(
        'permission denied' in follow(new.login('local', 'pw'), BEGIN_SESSION),
        'only an administrator may call Migration/Follow',
    )
    pair.tool('run', '--to', old.url).expect(
        TAP, 1, 'is not Claviger', 'clav_follow refuses an etcd as its target'
    )
    pair.tool('run', '--from', new.url).expect(
        TAP,
        1,
        'same cluster id',
        'clav_follow refuses to copy a cluster to itself',
    )
    pair.tool('run', '--from-login', migration.new_path(b'root:x')).expect(
        TAP,
        1,
        'authentication failed',
        'clav_follow fails if the password for etcd is wrong',
    )
    new.call('Auth/UserGrantRole', user='local', role='root')
    pair.tool('run', '--to-login', migration.new_path(b'local:pw')).expect(
        TAP,
        1,
        "would not work with etcd's users",
        "clav_follow refuses a login that would stop working once etcd's users are copied",
    )
    new.call('Lease/LeaseGrant', ID=1, TTL=600)
    pair.tool('run').expect(
        TAP,
        1,
        'has never had keys',
        'clav_follow refuses a target that is already in use',
    )
    new.call('Lease/LeaseRevoke', ID=1)
    new.call('Auth/AuthDisable')
    pair.new.token = None
    unprotected = Tool(
        ['run', '--from', old.url, '--from-login', pair.login, '--to', new.url]
    )
    unprotected.expect(
        TAP,
        1,
        'etcd requires authentication',
        'clav_follow refuses to copy from an etcd with authentication to a cluster without it',
    )
    new.call('Auth/AuthEnable')
    pair.new.token = new.login('root', ROOT_PASSWORD)
    TAP.equal(
        pair.writable(),
        'oldnew',
        'both clusters still accept writes after clav_follow has refused to start',
    )


def test_first_copy():
    for name in 'alice', 'bob':
        old.call('Auth/UserAdd', name=name, password='pw')
        old.call('Auth/RoleAdd', name=name)
        old.call(
            'Auth/RoleGrantPermission',
            name=name,
            perm=dict(permType=2, key=b'a', range_end=b'b'),
        )
        old.call('Auth/UserGrantRole', user=name, role=name)
    old.call('Lease/LeaseGrant', ID=-8, TTL=3000)
    old.put('a/1', 'leased', lease=-8)
    put_many(old, b'many/', 9000)
    pair.tool('run', inject='follow-before-send@3=kill').wait()
    TAP.ok(
        0 < len(keys(pair.new)) < 9000,
        'a kill during the first copy leaves only some of the keys',
    )
    TAP.ok(
        'incomplete'
        in migration.refusal(migration.save(new, 'root:' + ROOT_PASSWORD)),
        'clav_restore refuses a snapshot of an incomplete copy',
    )
    copy('an interrupted first copy is completed')
    TAP.equal(
        new.call('Auth/UserList').users,
        ['alice', 'bob', 'root'],
        "etcd's users replace those of the target",
    )


def test_clients():
    alice = migration.connect(new, 'alice', 'pw')
    TAP.equal(
        [
            migration.may(alice, 'KV/Range', key=key, serializable=True)
            for key in (b'a/1', b'z')
        ],
        [True, False],
        'a following cluster serves logins and enforces permissions on serializable reads',
    )
    root = migration.connect(new, 'root', ROOT_PASSWORD)
    for method, fields in {
        'KV/Range': dict(key=b'a'),
        'KV/Put': dict(key=b'a'),
        'KV/DeleteRange': dict(key=b'a'),
        'KV/Txn': {},
        'KV/Compact': dict(revision=2),
        'Lease/LeaseGrant': dict(TTL=9),
        'Lease/LeaseRevoke': dict(ID=-8),
        'Lease/LeaseTimeToLive': dict(ID=5),
    }.items():
        TAP.ok(
            FOLLOWING in refusal(lambda: root.call(method, **fields)),
            method + ' is refused by a following cluster, even for root',
        )
    TAP.ok(
        FOLLOWING in refusal(lambda: root.stream('Lease/LeaseKeepAlive', ID=5)),
        'a following cluster refuses a keepalive instead of reporting the lease as expired',
    )
    TAP.ok(
        FOLLOWING in root.call('Maintenance/Status').errors[0],
        'Status reports that a following cluster has not been promoted',
    )
    TAP.ok(
        'not the next one' in follow(root.token, BEGIN_SESSION),
        'Migration/Follow rejects an operation from another session',
    )


def test_run():
    follower = pair.tool('run').until('following at revision')
    old.put('largest', b'x' * (1536 * 1024 - 64))
    old.delete(b'many/5', range_end=b'many0')
    for member in new, old:
        member.kill9()
        member.start()
        old.put('a/2', member.name)
        pair.wait_copied()
    TAP.ok(
        keys(pair.new) == keys(pair.old),
        'the copy keeps up with the largest value, a huge revision and crashes of both servers',
    )
    old.delete(b'largest')
    old.call('KV/Compact', revision=50)
    TAP.ok(
        claviger.wait_until(
            lambda: 'compacted'
            in refusal(lambda: new.get('a', revision=49, serializable=True)),
            120,
            0.1,
        ),
        'the copy is compacted when etcd is compacted',
    )
    TAP.equal(
        new.get('a/1', revision=50, serializable=True),
        b'leased',
        "the copy is not compacted beyond etcd's compaction revision",
    )
    copy('a dry run succeeds while clav_follow run is active')
    follower.expect(
        TAP,
        0,
        'has taken over',
        'clav_follow run exits when a dry run takes over',
    )


def test_lost_events():
    old.delete(b'many/', range_end=b'many0')
    pair.tool('run', inject='follow-before-send@3=kill').wait()
    TAP.ok(
        len(keys(pair.old)) < len(keys(pair.new)) < 1000,
        'a kill in the middle of a revision leaves that revision partly applied',
    )
    old.call('KV/Compact', revision=revision(pair.old), physical=True)
    copy('the copy recovers after etcd compacts a partly applied revision')
    old.put('a/1', 'again', lease=-8)
    old.call(
        'KV/Compact', revision=old.delete(b'a/2').header.revision, physical=True
    )
    copy(
        'the copy continues from a new snapshot after etcd compacts past it',
        'continuing from a new snapshot',
    )
    new.stop()
    status, text = tool('clav_check', '-D', new.data)
    TAP.ok(status == 0, 'clav_check accepts the gap in the history', text)
    new.start()


def test_changed_users():
    changes = [
        (
            'follow-fenced',
            [],
            'UserChangePassword',
            dict(name='alice', password='late'),
        ),
        (
            'follow-fenced',
            ['--passwords-unchanged'],
            'RoleDelete',
            dict(role='bob'),
        ),
        ('follow-before-fence', [], 'UserDelete', dict(name='bob')),
        (
            'follow-stopped',
            [],
            'UserAdd',
            dict(name='carol', options=dict(no_password=True)),
        ),
    ]
    for step, options, method, fields in changes:
        switch = pair.switch_until(step, *options)
        old.call('Auth/' + method, **fields)
        switch.release(step).expect(
            TAP,
            1,
            'changed during the switch',
            '%s in etcd at the step %s aborts the switch' % (method, step),
        )
        TAP.equal(
            pair.writable(),
            'old',
            'only etcd accepts writes after an aborted switch',
        )
    TAP.ok(
        'carol' not in new.call('Auth/UserList').users,
        'a user added to a fenced etcd is not copied by the aborted switch',
    )


def test_backup_user():
    old.call('Auth/UserAdd', name='leaver', options=dict(no_password=True))
    copy('a dry run copies a user without a password')
    session = console.Client(
        new, 'root', ROOT_PASSWORD, path=os.path.join(new.data, '.s.PGSQL.2378')
    )
    session.ask(
        "APPLY PERMISSIONS $$ MANAGE USERS LIKE 'backup'; MANAGE USERS LIKE 'other'; CREATE USER backup; CREATE USER other $$"
    )
    session.ask(
        'GRANT clav_snapshot TO backup, other, leaver; GRANT alice TO other'
    )
    old.call('Auth/UserDelete', name='leaver')
    rehearsal = pair.switch('--dry-run')
    rehearsal.expect(
        TAP,
        1,
        'users gain the role clav_snapshot: "backup"\n',
        'a dry run names the user that the copy will keep',
    )
    copy(
        'a dry run succeeds after a user is deleted in etcd',
        options=rehearsal.accept(),
    )
    TAP.equal(
        {'backup', 'other', 'leaver'} & set(new.call('Auth/UserList').users),
        {'backup'},
        'of the users that etcd lacks, only one with just clav_snapshot is kept',
    )
    new.call('Auth/UserDelete', name='backup')


def test_switch():
    new.call('Auth/UserGrantRole', user='alice', role='clav_compact')
    new.call('Auth/UserGrantRole', user='alice', role='root')
    old.call('Lease/LeaseGrant', ID=3, TTL=600)
    old.call('Lease/LeaseGrant', ID=4, TTL=600)
    old.call(
        'KV/Txn',
        success=[
            dict(request_put=dict(key=key, lease=3)) for key in (b'z', b'\0')
        ],
    )
    switch = pair.switch_until(
        'follow-before-fence', *pair.switch('--dry-run').accept()
    )
    old.call('Lease/LeaseRevoke', ID=3)
    old.call('Lease/LeaseRevoke', ID=4)
    old.call('Lease/LeaseGrant', ID=4, TTL=700)
    old.call('Lease/LeaseGrant', ID=5, TTL=800)
    old.put('a/3', 'late', lease=5)
    switch.release('follow-before-fence').expect(
        TAP,
        0,
        'promoted',
        'a switch succeeds while leases are granted and revoked',
    )
    new.kill9()
    new.start()
    TAP.equal(
        pair.writable(),
        'new',
        'only the new cluster accepts writes after the switch, even after a crash',
    )
    TAP.equal(
        new.call('Auth/UserGet', name='alice').roles,
        ['alice', 'clav_compact'],
        'the switch keeps predefined roles granted on the target, except root',
    )
    new.call('Auth/UserRevokeRole', name='alice', role='clav_compact')
    here, there = (
        migration.connect(member, 'root', ROOT_PASSWORD)
        for member in (new, old)
    )
    for part in migration.history, migration.leases, accounts:
        TAP.equal(
            part(here),
            part(there),
            part.__name__ + ': the new cluster matches etcd after the switch',
        )
    TAP.equal(
        [
            migration.login(new, 'alice', typed) is not None
            for typed in ('pw', 'late')
        ],
        [False, True],
        "only a user's latest password works after the switch",
    )
    pair.tool('run').expect(
        TAP,
        1,
        'already been promoted',
        'clav_follow run refuses a cluster that has been promoted',
    )


def test_without_authentication():
    source, target = migration.new_etcd().start(), claviger.Server().start()
    migration.connect(source).put(b'a')
    migration.connect(source).call(
        'Auth/UserAdd', name='anybody', password='pw'
    )
    watch = Stream(claviger.Client(target))
    watch.create(key=b'a')
    command = [
        'switch',
        '--from',
        source.url,
        '--to',
        target.url,
        '--stop-command',
        'true',
    ]
    Tool(command + ['--dry-run']).wait()
    TAP.ok(
        FOLLOWING in str(watch.ended(120)),
        'a watch that was opened before the copy began is terminated',
    )
    Tool(command).expect(
        TAP,
        0,
        'promoted',
        'a switch succeeds between clusters without authentication',
    )
    TAP.equal(
        migration.connect(target).call('Auth/UserList').users,
        [],
        'a switch from an etcd without authentication copies no users',
    )
    target.stop()


test_without_authentication()
test_refusals()
test_first_copy()
test_clients()
test_run()
test_lost_events()
test_changed_users()
test_backup_user()
test_switch()
TAP.equal(new.stop(), 0, 'the server shuts down cleanly')
TAP.done()
