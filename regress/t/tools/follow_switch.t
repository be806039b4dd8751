#!/usr/bin/python3
"""clav_follow switch with a failure at each step: the clusters never both accept writes, and none is lost."""
import itertools
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import moving
from cluster import pb
from following import Pair, Tool, Writer, keys

TAP = claviger.Tap()
FENCED_STEPS = ['follow-fenced', 'follow-copied', 'follow-prepared', 'follow-stopped']


def alarm(pair, action, member_id=0, kind=pb.NONE):
    return pair.old.leader().call('Maintenance/Alarm', action=action, memberID=member_id, alarm=kind).alarms


def wait_for_write(writer, cluster):
    before = len(writer.acknowledged)
    cluster.wait(lambda: any(each[0] is cluster for each in writer.acknowledged[before:]), 'a write', 120)


def check_writes(pair, writer):
    order = [cluster for cluster, _ in itertools.groupby(each[0] for each in writer.acknowledged)]
    TAP.ok(order == [pair.old, pair.new], 'etcd has acknowledged writes first, and then only the new cluster')
    pair.new.wait_applied()
    stored = {(kv.key, kv.mod_revision) for kv in keys(pair.new)}
    TAP.equal({each[1:] for each in writer.acknowledged} - stored, set(), 'the new cluster has each with its revision')


def fails(pair, tool, text, name):
    tool.expect(TAP, 1, text, name)
    TAP.equal(pair.writable(), 'old', name + ': etcd writes')


def test_failures(pair):
    fails(pair, pair.switch(stop='if'), 'syntax error', 'a mistyped stop command')
    fails(pair, pair.switch(stop='./typo now'), 'cannot execute', 'a missing script')
    fails(pair, pair.switch(stop='false'), 'fence was lifted', 'a stop command that fails')
    for step in FENCED_STEPS:
        fails(pair, pair.switch(inject=step + '=kill'), 'fence was lifted', 'a crash at ' + step)
    tool = pair.switch_until('follow-prepared')
    tool.terminate()
    fails(pair, tool, 'interrupted', 'SIGTERM')
    pair.switch('--timeout=1', stop='sleep 600').expect(TAP, 1, 'longer than 1 s', 'a stop command that hangs')
    # a slow machine may need more than that second to lift the fence
    pair.tool('abort').wait()
    alarm(pair, 'ACTIVATE', 7, pb.CORRUPT)
    pair.switch().expect(TAP, 1, 'has the alarm CORRUPT', 'an alarm of another origin prevents the switch')
    TAP.equal(len(alarm(pair, 'DEACTIVATE', 7, pb.CORRUPT)), 1, 'and is left alone')
    tool = pair.switch_until('follow-fenced')
    alarm(pair, 'ACTIVATE', 7, pb.CORRUPT)
    tool.release('follow-fenced').expect(TAP, 1, 'another alarm', 'a switch to a second cluster is noticed')
    alarm(pair, 'DEACTIVATE', 7, pb.CORRUPT)
    for step in 'follow-copied', 'follow-stopped':
        tool = pair.switch_until(step)
        alarm(pair, 'DEACTIVATE', alarm(pair, 'GET')[0].memberID, pb.CORRUPT)
        fails(pair, tool.release(step), 'was disarmed', 'the fence is lifted by hand at ' + step)
    tool = pair.switch_until('follow-prepared')
    pair.tool('abort').expect(TAP, 0, 'fence was lifted', 'abort beside a switch')
    fails(pair, tool.release('follow-prepared'), 'has taken over', 'that switch cannot promote')


def test_kills(pair, writer):
    lock = moving.new_path(b'')
    pair.switch(stop='flock %s sh -c "echo locked; sleep 600"' % lock).until('locked\n').kill9()
    TAP.equal(os.system('flock -w 120 %s true' % lock), 0, 'the stop command ends with the tool')
    for step in FENCED_STEPS:
        pair.switch_until(step).kill9()
        TAP.equal(pair.writable(), '', 'killed at %s: neither cluster writes' % step)
    pair.tool('run').expect(TAP, 1, 'a switch has begun', 'a follower does not decide about a prepared switch')
    pair.switch('--dry-run').expect(TAP, 1, 'a switch has begun', 'nor does a dry run')
    tool = pair.switch('--from-login', moving.new_path(b'root:x'))
    tool.expect(TAP, 1, 'authentication failed', 'an etcd that refuses is not gone')
    TAP.like(tool.text(), 'could not begin', 'and the fence is not reported as lifted')
    pair.tool('abort').expect(TAP, 0, 'fence was lifted', 'abort cancels it')
    wait_for_write(writer, pair.old)
    pair.switch(stop=pair.kill_command() + '; false').expect(TAP, 1, 'incomplete', 'a failure after etcd was stopped')
    pair.new[0].kill9()
    pair.new.start()
    pair.switch(inject='follow-promoted=kill').expect(TAP, 1, 'may have been promoted', 'a crash in doubt')
    pair.switch('--to', '127.0.0.1:%d' % claviger.free_port()).expect(TAP, 1, 'could not begin', 'the doubt remains without an answer')
    pair.old.start()
    pair.tool('abort').expect(TAP, 1, 'must stay fenced', 'after the promotion there is no abort')
    pair.switch().expect(TAP, 0, 'already been promoted', 'and nothing left to do')
    TAP.equal(pair.writable(), 'new', 'etcd is still fenced after a restart')


def test_single_members():
    pair = Pair()
    pair.switch('--dry-run').expect(TAP, 0, 'passed', 'an empty etcd is copied')
    with Writer(pair) as writer:
        test_failures(pair)
        test_kills(pair, writer)
        wait_for_write(writer, pair.new)
    check_writes(pair, writer)
    pair.end()


def test_locked_out():
    pair = Pair(args=['--hba-file=' + moving.new_path(b'host root all password\n')])
    pair.old[0].call('Auth/UserAdd', name='admin', password='pw')
    pair.old[0].call('Auth/UserGrantRole', user='admin', role='root')
    options = ['--from-login', moving.new_path(b'admin:pw')]
    fails(pair, pair.switch(*options), 'do not work on the new cluster', "HBA rules that refuse etcd's credentials")
    pair.switch(*options, '--skip-login-check').expect(TAP, 0, 'promoted', 'the operator can accept that')
    pair.end()


def test_no_users():
    pair = Pair()
    pair.old[0].call('Auth/AuthDisable')
    new = pair.new[0]
    command = ['switch', '--from', pair.old[0].url, '--to', new.url, '--to-login', pair.login, '--stop-command', 'true', '--dry-run']
    new.call('Auth/UserAdd', name='backup', password='pw')
    new.call('Auth/UserGrantRole', user='backup', role='clav_snapshot')
    Tool(command).expect(TAP, 1, 'admits only root', "the clients of an open etcd would be locked out, in spite of a backup job's user")
    Tool(command + ['--skip-login-check']).expect(TAP, 0, 'passed', 'unless they log in as root or through a module')
    new.call('Auth/RoleAdd', name='app')
    new.call('Auth/UserGrantRole', user='backup', role='app')
    Tool(command).expect(TAP, 0, 'passed', 'or a user has a role for keys')
    pair.end()


def test_compactions():
    """etcd 3.4 lets anybody compact, and while it is fenced, lets anybody add a user."""
    pair = Pair()
    old = pair.old[0]

    def compact():
        old.put('k', '')
        old.call('KV/Compact', token='', revision=old.call('KV/DeleteRange', key=b'k').header.revision)

    tool = pair.switch(holds=['follow-before-fence', 'follow-fenced']).until('follow-before-fence')
    compact()
    tool.release('follow-before-fence').until('follow-fenced')
    old.call('Auth/UserAdd', token='', name='intruder', password='pw')
    fails(pair, tool.release('follow-fenced'), "Review etcd's users", 'a compaction just before the fence')
    TAP.equal(pair.new[0].call('Auth/UserList').users, ['root'], 'no second attempt copies what the fence has let in')
    tool = pair.switch_until('follow-compared')
    compact()
    tool.release('follow-compared').expect(TAP, 0, 'promoted', 'after an earlier compaction the checks are repeated')
    TAP.equal(tool.text().count('fencing etcd'), 1, 'without a needless pause')
    pair.end()


def test_lost_leaders():
    pair = Pair(3)
    follower = pair.tool('run').until('following at')
    with Writer(pair) as writer:
        wait_for_write(writer, pair.old)
        for cluster in pair.old, pair.new:
            cluster.move_leader(cluster[0])
        tool = pair.switch(holds=['follow-fenced', 'follow-stopped']).until('follow-fenced')
        pair.old[0].kill9()
        pair.new[0].pause()
        tool.release('follow-fenced').until('follow-stopped')
        pair.new[0].resume()
        pair.new.wait_applied()
        pair.new.leader().kill9()
        tool.release('follow-stopped').expect(TAP, 0, 'promoted', "etcd's leader dies; the new cluster's hangs, and its successor dies")
        pair.new.start()
        wait_for_write(writer, pair.new)
    check_writes(pair, writer)
    TAP.equal(len({member.call('Maintenance/HashKV').hash for member in pair.new}), 1, 'all members have the same keys')
    follower.kill9()
    pair.end()


def test_leases():
    """A lease can end before the fence is up, so there are short and long ones, and the shortest survivor is watched."""
    pair = Pair()
    old, new = pair.old[0], pair.new[0]
    tool = pair.switch(holds=['follow-before-fence', 'follow-prepared']).until('follow-before-fence')
    for seconds in 40, 10, 3:
        claviger.error_of(lambda: old.put('%02d' % seconds, '', lease=old.call('Lease/LeaseGrant', TTL=seconds).ID))
    tool.release('follow-before-fence').until('follow-prepared')
    first = keys(pair.old)[0]
    is_gone = lambda: new.get(first.key, serializable=True) is None
    TAP.ok(not claviger.wait_until(is_gone, int(first.key) + 2, 0.2), 'no lease expires during a long pause')
    began = time.monotonic()
    tool.release('follow-prepared').wait()
    TAP.ok(claviger.wait_until(is_gone, 120, 0.1), 'leases expire after the promotion')
    TAP.ok(time.monotonic() - began > int(first.key) - 0.1, 'but only after their full time')
    pair.end()


test_single_members()
test_locked_out()
test_no_users()
test_compactions()
test_lost_leaders()
test_leases()
TAP.done()
