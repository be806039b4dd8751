#!/usr/bin/python3
"""clav_follow switch with a failure at each step: the clusters never both
accept writes, and none is lost."""
import itertools
import os
import re
import signal
import time

import claviger
from claviger import ROOT_PASSWORD, pb
from claviger.client import console
from claviger.deployment import migration
from claviger.deployment.clavfollow import Pair, Tool, keys, writer_at
from claviger.server import etcd

TAP = claviger.Tap()
FENCED_STEPS = [
    'follow-fenced',
    'follow-copied',
    'follow-prepared',
    'follow-stopped',
]


def alarm(pair, action, member_id=0, kind=pb.NONE):
    return (
        pair.old.leader()
        .call(
            'Maintenance/Alarm', action=action, memberID=member_id, alarm=kind
        )
        .alarms
    )


def wait_for_write(writer, cluster):
    before = len(writer.acknowledged)
    cluster.wait(
        lambda: any(
            writer.server_of[key].cluster is cluster
            for key, _ in writer.acknowledged[before:]
        ),
        'a write',
        120,
    )


def check_writes(pair, writer):
    order = [
        cluster
        for cluster, _ in itertools.groupby(
            writer.server_of[key].cluster for key, _ in writer.acknowledged
        )
    ]
    TAP.ok(
        order == [pair.old, pair.new],
        "etcd acknowledges no write after the new cluster's first one",
    )
    pair.new.wait_applied()
    stored = {(kv.key, kv.mod_revision) for kv in keys(pair.new)}
    TAP.equal(
        set(writer.acknowledged) - stored,
        set(),
        'the new cluster has every acknowledged write at its original revision',
    )


def fails(pair, tool, text, name):
    tool.expect(TAP, 1, text, name)
    TAP.equal(pair.writable(), 'old', name + ', and only etcd accepts writes')


def test_failures(pair):
    fails(
        pair,
        pair.switch(stop='if'),
        'syntax error',
        'a switch fails if the stop command has a syntax error',
    )
    fails(
        pair,
        pair.switch(stop='./typo now'),
        'cannot execute',
        'a switch fails if the stop script is missing',
    )
    fails(
        pair,
        pair.switch(stop='false'),
        'fence was lifted',
        'a switch lifts the fence if the stop command fails',
    )
    for step in FENCED_STEPS:
        fails(
            pair,
            pair.switch(inject=step + '=kill'),
            'fence was lifted',
            'the fence is lifted after a crash at ' + step,
        )
    tool = pair.switch_until('follow-prepared')
    tool.terminate()
    fails(pair, tool, 'interrupted', 'SIGTERM interrupts a prepared switch')
    pair.switch('--timeout=1', stop='sleep 600').expect(
        TAP,
        1,
        'longer than 1 s',
        'a switch fails if the stop command exceeds --timeout',
    )
    # a slow machine may need more than that second to lift the fence
    pair.tool('abort').wait()
    alarm(pair, 'ACTIVATE', 7, pb.CORRUPT)
    pair.switch().expect(
        TAP,
        1,
        'has the alarm CORRUPT',
        'an existing CORRUPT alarm in etcd prevents a switch',
    )
    TAP.equal(
        len(alarm(pair, 'DEACTIVATE', 7, pb.CORRUPT)),
        1,
        'a refused switch leaves an existing CORRUPT alarm in place',
    )
    tool = pair.switch_until('follow-fenced')
    alarm(pair, 'ACTIVATE', 7, pb.CORRUPT)
    tool.release('follow-fenced').expect(
        TAP,
        1,
        'another alarm',
        'a switch fails if another alarm appears while etcd is fenced',
    )
    alarm(pair, 'DEACTIVATE', 7, pb.CORRUPT)
    for step in 'follow-copied', 'follow-stopped':
        tool = pair.switch_until(step)
        alarm(pair, 'DEACTIVATE', alarm(pair, 'GET')[0].memberID, pb.CORRUPT)
        fails(
            pair,
            tool.release(step),
            'was disarmed',
            'a switch fails if the fence is lifted by hand at ' + step,
        )
    tool = pair.switch_until('follow-prepared')
    pair.tool('abort').expect(
        TAP,
        0,
        'fence was lifted',
        'clav_follow abort lifts the fence of a running switch',
    )
    fails(
        pair,
        tool.release('follow-prepared'),
        'has taken over',
        'a switch cannot promote after an abort',
    )


def test_kills(pair, writer):
    lock = migration.new_path(b'')
    pair.switch(stop='flock %s sh -c "echo locked; sleep 600"' % lock).until(
        'locked\n'
    ).kill9()
    TAP.equal(
        os.system('flock -w 120 %s true' % lock),
        0,
        'the stop command is terminated when clav_follow is killed',
    )
    for step in FENCED_STEPS:
        pair.switch_until(step).kill9()
        TAP.equal(
            pair.writable(),
            '',
            'neither cluster accepts writes after clav_follow is killed at %s'
            % step,
        )
    pair.tool('run').expect(
        TAP,
        1,
        'a switch has begun',
        'clav_follow run refuses to start while a switch is prepared',
    )
    pair.switch('--dry-run').expect(
        TAP,
        1,
        'a switch has begun',
        'a dry run refuses to start while a switch is prepared',
    )
    tool = pair.switch('--from-login', migration.new_path(b'root:x'))
    tool.expect(
        TAP,
        1,
        'authentication failed',
        'a switch does not treat an etcd that rejects its login as stopped',
    )
    TAP.like(
        tool.text(),
        'could not begin',
        'a switch that cannot log in to etcd says that it could not begin',
    )
    pair.tool('abort').expect(
        TAP,
        0,
        'fence was lifted',
        'clav_follow abort lifts the fence of a killed switch',
    )
    wait_for_write(writer, pair.old)
    pair.switch(stop=pair.kill_command() + '; false').expect(
        TAP,
        1,
        'incomplete',
        'a switch that fails after etcd was stopped reports that it is incomplete',
    )
    pair.new[0].kill9()
    pair.new.start()
    pair.switch(inject='follow-promoted=kill').expect(
        TAP,
        1,
        'may have been promoted',
        'a crash during the promotion reports that the cluster may have been promoted',
    )
    pair.switch('--to', '127.0.0.1:%d' % claviger.free_port()).expect(
        TAP,
        1,
        'could not begin',
        'a repeated switch says that it could not begin if the new cluster is unreachable',
    )
    pair.old.start()
    pair.tool('abort').expect(
        TAP,
        1,
        'must stay fenced',
        'clav_follow abort is refused after the promotion',
    )
    pair.switch().expect(
        TAP,
        0,
        'already been promoted',
        'a repeated switch succeeds if the cluster has already been promoted',
    )
    TAP.equal(pair.writable(), 'new', 'etcd is still fenced after a restart')


def test_single_members():
    pair = Pair()
    pair.switch('--dry-run').expect(
        TAP, 0, 'passed', 'a dry run passes for an empty etcd'
    )
    with writer_at(pair.old, pair.new) as writer:
        test_failures(pair)
        test_kills(pair, writer)
        wait_for_write(writer, pair.new)
    check_writes(pair, writer)
    pair.end()


def test_locked_out():
    pair = Pair(
        args=[
            '--hba-file='
            + migration.new_path(
                b'host root all password\nhost admin 127.0.0.2/32 password\n'
            )
        ]
    )
    pair.old[0].call('Auth/UserAdd', name='admin', password='pw')
    pair.old[0].call('Auth/UserGrantRole', user='admin', role='root')
    options = ['--from-login', migration.new_path(b'admin:pw')]
    fails(
        pair,
        pair.switch(*options),
        'do not work on the new cluster',
        "a switch fails if the new cluster's HBA rules reject etcd's credentials",
    )
    pair.old[0].call('Auth/UserAdd', name='app', password='pw')
    fails(
        pair,
        pair.switch(),
        'locks out: the password is no longer accepted: "app"',
        'a switch fails if a user could no longer log in',
    )
    pair.switch(*options, '--skip-login-check').expect(
        TAP,
        0,
        'promoted',
        "--skip-login-check allows a switch although etcd's credentials are rejected",
    )
    pair.end()


def test_usage_record():
    pair = Pair()

    def known_since():
        session = console.Client(
            pair.new[0],
            'root',
            ROOT_PASSWORD,
            path=os.path.join(pair.new[0].data, '.s.PGSQL.2378'),
        )
        ((since,),) = session.ask(
            "SELECT extract(epoch FROM known_since) FROM users WHERE name = 'root'"
        )
        session.close()
        return since and float(since)

    first = claviger.wait_until(known_since, step=0.2)
    claviger.wait_until(lambda: time.time() > first + 1)
    began = int(time.time())
    assert pair.switch().wait() == 0
    TAP.ok(
        began <= known_since() <= time.time(),
        'the usage record begins at the promotion',
    )
    pair.end()


def test_no_users():
    pair = Pair()
    pair.old[0].call('Auth/AuthDisable')
    new = pair.new[0]
    command = [
        'switch',
        '--from',
        pair.old[0].url,
        '--to',
        new.url,
        '--to-login',
        pair.login,
        '--stop-command',
        'true',
        '--dry-run',
    ]
    new.call('Auth/UserAdd', name='backup', password='pw')
    new.call('Auth/UserGrantRole', user='backup', role='clav_snapshot')
    Tool(command).expect(
        TAP,
        1,
        'admits only root',
        'a dry run fails if only root and a backup user could log in after the switch',
    )
    Tool(command + ['--skip-login-check']).expect(
        TAP,
        0,
        'passed',
        '--skip-login-check accepts a new cluster that admits only root',
    )
    new.call('Auth/RoleAdd', name='app')
    new.call('Auth/UserGrantRole', user='backup', role='app')
    Tool(command).expect(
        TAP,
        0,
        'passed',
        'a dry run passes once a user of the new cluster has an ordinary role',
    )
    pair.end()


def test_compactions():
    """etcd 3.4 lets anybody compact, and while it is fenced, lets anybody add a
    user."""
    pair = Pair()
    old = pair.old[0]

    def compact():
        old.put('k', '')
        old.call(
            'KV/Compact', token='', revision=old.delete(b'k').header.revision
        )

    tool = pair.switch(holds=['follow-before-fence', 'follow-fenced']).until(
        'follow-before-fence'
    )
    compact()
    tool.release('follow-before-fence').until('follow-fenced')
    old.call('Auth/UserAdd', token='', name='intruder', password='pw')
    fails(
        pair,
        tool.release('follow-fenced'),
        "Review etcd's users",
        'a switch fails if etcd is compacted just before the fence',
    )
    TAP.equal(
        pair.new[0].call('Auth/UserList').users,
        ['root'],
        'a user added while etcd is fenced is not copied by a retry',
    )
    tool = pair.switch_until('follow-compared')
    compact()
    tool.release('follow-compared').expect(
        TAP,
        0,
        'promoted',
        'a switch succeeds if etcd is compacted after the first comparison',
    )
    TAP.equal(
        tool.text().count('fencing etcd'),
        1,
        'a switch fences etcd only once after an early compaction',
    )
    pair.end()


def test_changes_while_stopping():
    """etcd 3.4 lets anybody lift the fence."""
    pair = Pair()
    old = pair.old[0]

    def lift():
        fence = alarm(pair, 'GET')[0].memberID
        old.call(
            'Maintenance/Alarm',
            token='',
            action='DEACTIVATE',
            memberID=fence,
            alarm=pb.CORRUPT,
        )
        return fence

    def grant_unseen():
        """The tool is suspended, so that it never sees the fence lifted."""
        os.killpg(tool.pid, signal.SIGSTOP)
        fence = lift()
        old.call('Lease/LeaseGrant', TTL=600)
        alarm(pair, 'ACTIVATE', fence, pb.CORRUPT)
        os.killpg(tool.pid, signal.SIGCONT)

    def set_password(user):
        return lambda: old.call(
            'Auth/UserChangePassword', name=user, password='changed'
        )

    old.call('Auth/UserAdd', name='admin', password='pw')
    old.call('Auth/UserGrantRole', user='admin', role='root')
    for name, change, text in [
        ('the fence is lifted', lift, 'was disarmed'),
        (
            'a lease is granted between two checks of the fence',
            grant_unseen,
            'was disarmed',
        ),
        (
            'a user is added',
            lambda: old.call('Auth/UserAdd', name='late', password='pw'),
            'users or roles changed',
        ),
        (
            'a password is changed',
            set_password('late'),
            'users or roles changed',
        ),
    ]:
        tool = pair.switch(stop='echo stopping; sleep 600').until('stopping\n')
        change()
        fails(pair, tool, text, 'a switch kills the stop command if ' + name)

    tool = pair.switch(
        '--from-login',
        migration.new_path(b'admin:pw'),
        stop='echo stopping; sleep 600',
    ).until('stopping\n')
    set_password('admin')()
    tool.expect(
        TAP,
        1,
        'users or roles changed',
        "a switch kills the stop command if its own password is changed",
    )
    pair.tool('abort').wait()

    # the tool is suspended, so that it can learn of the write only from an etcd
    # that is dead
    gate = migration.new_path(b'')
    tool = pair.switch(
        stop='echo stopping; while [ -e %s ]; do sleep 0.01; done' % gate
    ).until('stopping\n')
    os.killpg(tool.pid, signal.SIGSTOP)
    fence = lift()
    old.put('late', '1')
    alarm(pair, 'ACTIVATE', fence, pb.CORRUPT)
    old.kill9()
    os.remove(gate)
    os.killpg(tool.pid, signal.SIGCONT)
    tool.until('start it again').until('incomplete')
    TAP.like(
        tool.text(),
        'was disarmed',
        'a switch fails if etcd has acknowledged a write just before it was killed',
    )
    pair.switch().expect(
        TAP,
        1,
        'could not begin',
        'a repeated switch does not promote the copy that lacks this write',
    )
    old.start()
    tool = pair.switch()
    tool.expect(
        TAP,
        0,
        'promoted',
        'the switch succeeds once etcd has been started again',
    )
    TAP.equal(
        pair.new[0].get('late'), b'1', 'the new cluster then has the write'
    )
    pair.end()


def test_survivors():
    pair = Pair(3)
    survivor = pair.old[2]
    pair.old[0].call('Auth/RoleAdd', name='app')
    grant = lambda: pair.old[0].call(
        'Auth/RoleGrantPermission', name='app', perm=dict(key=b'k')
    )
    grant()
    # each member of etcd 3.4 has other salts, and the poll of the users moves
    # on to the second one
    tool = pair.switch_until(
        'follow-before-fence',
        stop='kill -9 %d; sleep 3; kill -9 %d'
        % (pair.old[0].process.pid, pair.old[1].process.pid),
    )
    # later releases report their auth revision, which any grant raises
    if ' 3.4.' in etcd.version():
        grant()
    tool.release('follow-before-fence').expect(
        TAP,
        0,
        'promoted',
        'a switch succeeds if the stop command misses a member, and with etcd 3.4 after a redundant grant',
    )
    TAP.equal(
        re.findall('etcd is still running at "(.*)"', tool.text()),
        [survivor.url],
        'it warns about that member, although the member has no quorum',
    )
    pair.end()


def test_lost_leaders():
    pair = Pair(3)
    follower = pair.tool('run').until('following at')
    with writer_at(pair.old, pair.new) as writer:
        wait_for_write(writer, pair.old)
        for cluster in pair.old, pair.new:
            cluster.move_leader(cluster[0])
        tool = pair.switch(holds=['follow-fenced', 'follow-stopped']).until(
            'follow-fenced'
        )
        pair.old[0].kill9()
        pair.new[0].pause()
        tool.release('follow-fenced').until('follow-stopped')
        pair.new[0].resume()
        pair.new.wait_applied()
        pair.new.leader().kill9()
        tool.release('follow-stopped').expect(
            TAP,
            0,
            'promoted',
            "a switch survives the loss of etcd's leader and of two leaders of the new cluster",
        )
        pair.new.start()
        wait_for_write(writer, pair.new)
    check_writes(pair, writer)
    TAP.equal(
        len({member.call('Maintenance/HashKV').hash for member in pair.new}),
        1,
        'all members have the same keys',
    )
    follower.kill9()
    pair.end()


def test_leases():
    """A lease can end before the fence is up, so there are short and long ones,
    and the shortest survivor is watched."""
    pair = Pair()
    old, new = pair.old[0], pair.new[0]
    tool = pair.switch(holds=['follow-before-fence', 'follow-prepared']).until(
        'follow-before-fence'
    )
    for seconds in 40, 10, 3:
        claviger.error_of(
            lambda: old.put(
                '%02d' % seconds,
                '',
                lease=old.call('Lease/LeaseGrant', TTL=seconds).ID,
            )
        )
    tool.release('follow-before-fence').until('follow-prepared')
    first = keys(pair.old)[0]
    is_gone = lambda: new.get(first.key, serializable=True) is None
    TAP.ok(
        not claviger.wait_until(is_gone, int(first.key) + 2, 0.2),
        'no lease expires while a switch is paused for longer than the TTL',
    )
    began = time.monotonic()
    tool.release('follow-prepared').wait()
    TAP.ok(
        claviger.wait_until(is_gone, 120, 0.1),
        'leases expire after the promotion',
    )
    TAP.ok(
        time.monotonic() - began > int(first.key) - 0.1,
        'a lease gets its full TTL after the promotion',
    )
    pair.end()


test_single_members()
test_locked_out()
test_usage_record()
test_no_users()
test_compactions()
test_changes_while_stopping()
test_survivors()
test_lost_leaders()
test_leases()
TAP.done()
