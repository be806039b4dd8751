#!/usr/bin/python3
# build: asan
# access checks
"""clav_follow: what the copy of a running etcd contains, whom it serves, and how it recovers."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import console
import moving
from cluster import ROOT_PASSWORD, pb, protos
from following import FOLLOWING, Pair, Tool, keys, put_many, revision
from lagging import tool
from watching import Stream

TAP = claviger.Tap()
pair = Pair()
old, new = pair.old[0], pair.new[0]
BEGIN_SESSION = bytes([0, 1, 1]) + bytes(11)


def refusal(action):
    return (claviger.error_of(action) or (None, ''))[1]


def follow(token, operation):
    messages = protos['clavigerpb']
    return refusal(lambda: claviger.Client(new, token=token).call(
        'clavigerpb.Migration/Follow', messages.FollowRequest(operation=operation), messages.FollowResponse))


def copy(name, text='all checks passed'):
    pair.switch('--dry-run').expect(TAP, 0, text, name)
    TAP.ok(keys(pair.new) == keys(pair.old), name + ': the keys are equal')


def accounts(root):
    """Without the role root, which etcd 3.4 describes differently from later releases."""
    users, roles = moving.accounts(root)
    return users, dict(roles, root=None)


def test_refusals():
    new.call('Auth/UserAdd', name='local', password='pw')
    TAP.ok('permission denied' in follow(new.login('local', 'pw'), BEGIN_SESSION), 'only an administrator may follow')
    pair.tool('run', '--to', old.url).expect(TAP, 1, 'is not Claviger', 'etcd is not written to')
    pair.tool('run', '--from', new.url).expect(TAP, 1, 'same cluster id', 'a cluster does not follow itself')
    pair.tool('run', '--from-login', moving.new_path(b'root:x')).expect(TAP, 1, 'authentication failed', 'a wrong password')
    new.call('Auth/UserGrantRole', user='local', role='root')
    pair.tool('run', '--to-login', moving.new_path(b'local:pw')).expect(
        TAP, 1, "would not work with etcd's users", 'the tool does not lock itself out')
    new.call('Lease/LeaseGrant', ID=1, TTL=600)
    pair.tool('run').expect(TAP, 1, 'has never had keys', 'a cluster that is in use')
    new.call('Lease/LeaseRevoke', ID=1)
    new.call('Auth/AuthDisable')
    pair.new.token = None
    unprotected = Tool(['run', '--from', old.url, '--from-login', pair.login, '--to', new.url])
    unprotected.expect(TAP, 1, 'etcd requires authentication', 'protected keys are not copied to an open cluster')
    new.call('Auth/AuthEnable')
    pair.new.token = new.login('root', ROOT_PASSWORD)
    TAP.equal(pair.writable(), 'oldnew', 'after these refusals the cluster does not follow')


def test_first_copy():
    for name in 'alice', 'bob':
        old.call('Auth/UserAdd', name=name, password='pw')
        old.call('Auth/RoleAdd', name=name)
        old.call('Auth/RoleGrantPermission', name=name, perm=dict(permType=2, key=b'a', range_end=b'b'))
        old.call('Auth/UserGrantRole', user=name, role=name)
    old.call('Lease/LeaseGrant', ID=-8, TTL=3000)
    old.put('a/1', 'leased', lease=-8)
    put_many(old, b'many/', 9000)
    pair.tool('run', inject='follow-before-send@3=kill').wait()
    TAP.ok(0 < len(keys(pair.new)) < 9000, 'the tool is killed during the first copy')
    TAP.ok('incomplete' in moving.refusal(moving.save(new, 'root:' + ROOT_PASSWORD)), 'a backup of that state is refused')
    copy('the copy continues')
    TAP.equal(new.call('Auth/UserList').users, ['alice', 'bob', 'root'], "the users are etcd's")


def test_clients():
    alice = moving.Session(new, 'alice', 'pw')
    TAP.equal([alice.may('KV/Range', key=key, serializable=True) for key in (b'a/1', b'z')], [True, False],
              'a user can try password and permissions with a serializable read')
    root = moving.Session(new, 'root', ROOT_PASSWORD)
    for method, fields in {'KV/Range': dict(key=b'a'), 'KV/Put': dict(key=b'a'), 'KV/DeleteRange': dict(key=b'a'), 'KV/Txn': {},
                           'KV/Compact': dict(revision=2), 'Lease/LeaseGrant': dict(TTL=9), 'Lease/LeaseRevoke': dict(ID=-8),
                           'Lease/LeaseTimeToLive': dict(ID=5)}.items():
        TAP.ok(FOLLOWING in refusal(lambda: root(method, **fields)), method + ' is refused, even for root')
    TAP.ok(FOLLOWING in refusal(lambda: root.client.stream('etcdserverpb.Lease/LeaseKeepAlive', pb.LeaseKeepAliveRequest(ID=5),
                                                           pb.LeaseKeepAliveResponse)), 'a keepalive is not told that its lease is gone')
    TAP.ok(FOLLOWING in root('Maintenance/Status').errors[0], 'the status says why')
    TAP.ok('not the next one' in follow(root.client.token, BEGIN_SESSION), 'an operation of another session is refused')


def test_run():
    follower = pair.tool('run').until('following at revision')
    old.put('largest', b'x' * (1536 * 1024 - 64))
    old.call('KV/DeleteRange', key=b'many/5', range_end=b'many0')
    for member in new, old:
        member.kill9()
        member.start()
        old.put('a/2', member.name)
        pair.wait_copied()
    TAP.ok(keys(pair.new) == keys(pair.old), 'the copy follows the largest value, a huge revision and crashes of both servers')
    old.call('KV/DeleteRange', key=b'largest')
    old.call('KV/Compact', revision=50)
    TAP.ok(claviger.wait_until(lambda: 'compacted' in refusal(lambda: new.get('a', revision=49, serializable=True)), 120, 0.1),
           'it compacts when etcd does')
    TAP.equal(new.get('a/1', revision=50, serializable=True), b'leased', 'and no further')
    copy('a dry run beside the follower')
    follower.expect(TAP, 0, 'has taken over', 'which then ends')


def test_lost_events():
    old.call('KV/DeleteRange', key=b'many/', range_end=b'many0')
    pair.tool('run', inject='follow-before-send@3=kill').wait()
    TAP.ok(len(keys(pair.old)) < len(keys(pair.new)) < 1000, 'the tool is killed in the middle of a revision')
    old.call('KV/Compact', revision=revision(pair.old), physical=True)
    copy('etcd compacts that revision')
    old.put('a/1', 'again', lease=-8)
    old.call('KV/Compact', revision=old.call('KV/DeleteRange', key=b'a/2').header.revision, physical=True)
    copy('etcd compacts past the follower', 'continuing from a new snapshot')
    new.stop()
    status, text = tool('clav_check', '-D', new.data)
    TAP.ok(status == 0, 'clav_check accepts the gap in the history', text)
    new.start()


def test_changed_users():
    changes = [('follow-fenced', [], 'UserChangePassword', dict(name='alice', password='late')),
               ('follow-fenced', ['--passwords-unchanged'], 'RoleDelete', dict(role='bob')),
               ('follow-before-fence', [], 'UserDelete', dict(name='bob')),
               ('follow-stopped', [], 'UserAdd', dict(name='carol', options=dict(no_password=True)))]
    for step, options, method, fields in changes:
        switch = pair.switch_until(step, *options)
        old.call('Auth/' + method, **fields)
        switch.release(step).expect(TAP, 1, 'changed during the switch', '%s at %s ends the switch' % (method, step))
        TAP.equal(pair.writable(), 'old', 'and etcd writes again')
    TAP.ok('carol' not in new.call('Auth/UserList').users, 'a change at a fenced etcd is not copied by that switch')


def test_backup_user():
    old.call('Auth/UserAdd', name='leaver', options=dict(no_password=True))
    copy('a user without a password')
    session = console.Client(new, 'root', ROOT_PASSWORD, path=os.path.join(new.data, '.s.PGSQL.2378'))
    session.ask("APPLY PERMISSIONS $$ MANAGE USERS LIKE 'backup'; MANAGE USERS LIKE 'other'; CREATE USER backup; CREATE USER other $$")
    session.ask('GRANT clav_snapshot TO backup, other, leaver; GRANT alice TO other')
    old.call('Auth/UserDelete', name='leaver')
    copy('that user is deleted')
    TAP.equal({'backup', 'other', 'leaver'} & set(new.call('Auth/UserList').users), {'backup'}, "only a backup job's user is kept")
    new.call('Auth/UserDelete', name='backup')


def test_switch():
    new.call('Auth/UserGrantRole', user='alice', role='clav_compact')
    new.call('Auth/UserGrantRole', user='alice', role='root')
    old.call('Lease/LeaseGrant', ID=3, TTL=600)
    old.call('Lease/LeaseGrant', ID=4, TTL=600)
    old.call('KV/Txn', success=[dict(request_put=dict(key=key, lease=3)) for key in (b'z', b'\0')])
    switch = pair.switch_until('follow-before-fence')
    old.call('Lease/LeaseRevoke', ID=3)
    old.call('Lease/LeaseRevoke', ID=4)
    old.call('Lease/LeaseGrant', ID=4, TTL=700)
    old.call('Lease/LeaseGrant', ID=5, TTL=800)
    old.put('a/3', 'late', lease=5)
    switch.release('follow-before-fence').expect(TAP, 0, 'promoted', 'a switch while leases change')
    new.kill9()
    new.start()
    TAP.equal(pair.writable(), 'new', 'only the new cluster writes, also after a crash')
    TAP.equal(new.call('Auth/UserGet', name='alice').roles, ['alice', 'clav_compact'], 'predefined roles are kept, except root')
    new.call('Auth/UserRevokeRole', name='alice', role='clav_compact')
    here, there = (moving.Session(member, 'root', ROOT_PASSWORD) for member in (new, old))
    for part in moving.history, moving.leases, accounts:
        TAP.equal(part(here), part(there), part.__name__ + ' as in etcd')
    TAP.equal([moving.login(new, 'alice', typed) is not None for typed in ('pw', 'late')], [False, True], 'with the last password')
    pair.tool('run').expect(TAP, 1, 'already been promoted', 'a forgotten follower changes nothing')


def test_without_authentication():
    source, target = moving.new_etcd().start(), claviger.Server().start()
    moving.Session(source)('KV/Put', key=b'a')
    moving.Session(source)('Auth/UserAdd', name='anybody', password='pw')
    watch = Stream(claviger.Client(target))
    watch.create(key=b'a')
    command = ['switch', '--from', source.url, '--to', target.url, '--stop-command', 'true']
    Tool(command + ['--dry-run']).wait()
    TAP.ok(FOLLOWING in str(watch.ended(120)), 'a watch from before the copy is ended')
    Tool(command).expect(TAP, 0, 'promoted', 'a switch without authentication')
    TAP.equal(moving.Session(target)('Auth/UserList').users, [], 'copies no users')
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
TAP.equal(new.stop(), 0, 'stops in order')
TAP.done()
