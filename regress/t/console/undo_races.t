#!/usr/bin/python3
"""What can happen during RESTORE and UNDO REVISION.  Each session stops before its second transaction of four keys."""
import concurrent.futures
import contextlib
import os
import re
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'fault'))
import faults
import claviger
import console
import web
from cluster import Cluster, call
from restoring import delete, lose, put, refusal, state, stopped

TAP = claviger.Tap()
ARGS = ['--max-txn-ops=4']
ENV = {'CLAVIGER_INJECT': 'undo-before-txn@2=stop'}
CLOCK_MONOTONIC_COARSE = 6      # the clock of the server's timeouts


@contextlib.contextmanager
def running(at, statement, user='root'):
    """The block runs after the second batch was collected."""
    session = console.Client(at, user)
    session.send(statement)
    with stopped(session.pid):
        yield session


def wait_for_deadline(seconds):
    """Wait until the statement_timeout of a stopped session has expired.  The session cannot report that, but its
    timer was started before it stopped."""
    deadline = time.clock_gettime(CLOCK_MONOTONIC_COARSE) + seconds
    assert claviger.wait_until(lambda: time.clock_gettime(CLOCK_MONOTONIC_COARSE) > deadline, seconds + 30)


def check_account(session, prefix, code, name):
    """The statement fails, and says exactly how many keys it has created."""
    error = refusal(session.rows)
    TAP.like(error.code + ' ' + error.detail,
             r'^%s Keys so far: %d created, [^.]*\.  The last write has revision \d+\.$' % (code, len(state(kv, prefix))), name)
    return error


def test_writes():
    good = lose(kv, b'/w/', 12) - 1
    put(kv, b'/w/05', b'bad')
    put(kv, b'/w/05x', b'bad')
    theirs = [b'/w/00', b'/w/04', b'/w/05', b'/w/05x', b'/w/09', b'/w/new']
    with running(server, "RESTORE PREFIX '/w/' TO REVISION %d" % good) as session:
        TAP.ok(b'needs 4 transactions' in session.stream.peek(), 'batches are announced beforehand')
        for key in theirs:
            put(kv, key, b'theirs')
    TAP.equal(session.rows()[0][:4], ['9', '0', '0', '5'], 'keys that change meanwhile are skipped')
    TAP.equal(state(kv, b'/w/'), {**state(kv, b'/w/', good), **{key: (b'theirs', 0) for key in theirs}}, 'no write is lost')
    TAP.equal(re.findall("skipped '(.*)': changed later", '\n'.join(session.notices)), [key.decode() for key in theirs[1:]],
              'each is named once')


def test_lease():
    lease = call(kv, 'Lease/LeaseGrant', TTL=9000).ID
    put(kv, b'/l/04x', lease=lease)
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/l/', 8)) as session:
        call(kv, 'Lease/LeaseRevoke', ID=lease)
    TAP.equal((session.rows()[0][:4], session.notices[-1]), (['8', '0', '0', '1'], "01000: skipped '/l/04x': lease is gone"),
              'a lease is revoked')

    put(kv, b'/r/04x', lease=call(kv, 'Lease/LeaseGrant', ID=lease, TTL=9000).ID)
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/r/', 8)) as session:
        call(kv, 'Lease/LeaseRevoke', ID=lease)
        call(kv, 'Lease/LeaseGrant', ID=lease, TTL=9000)
    TAP.equal((session.rows()[0][:4], session.notices[-1]), (['8', '0', '0', '1'], "01000: skipped '/r/04x': lease ID may have been reused"),
              'a lease is replaced by another with its ID between the check and the write')


def test_compaction():
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/c/', 12)) as session:
        root.ask('COMPACT')
    TAP.like(check_account(session, b'/c/', '72000', 'a compaction').hint, 'clav_restore', 'the hint names the tool')


def test_timeout():
    """On a slow machine the timeout could come before the first write, so it is raised if necessary."""
    restore = "RESTORE PREFIX '/t/' TO REVISION %d" % (lose(kv, b'/t/', 40) - 1)
    for seconds in 0.3, 3, 30:
        session = console.Client(server)
        session.ask('SET statement_timeout = %d' % (seconds * 1000))
        session.send(restore)
        if claviger.wait_until(lambda: faults.is_stopped(session.pid), 20):
            break
        delete(kv, b'/t/')
    with stopped(session.pid):
        wait_for_deadline(seconds)
    error = check_account(session, b'/t/', '57014', 'statement_timeout')
    put(kv, b'/t/39', b'theirs')
    session.ask('RESET statement_timeout')
    session.ask(restore + re.search(r' IF REVISION \d+', error.hint)[0])
    TAP.equal([value for value, _ in state(kv, b'/t/').values()], [b'v'] * 39 + [b'theirs'], 'the hint continues it, and keeps a later write')


def test_quota():
    undo = 'UNDO REVISION %d' % lose(kv, b'/q/', 12)
    member = call(kv, 'Maintenance/Status').header.member_id
    with running(server, undo) as session:
        call(kv, 'Maintenance/Alarm', action='ACTIVATE', memberID=member, alarm='NOSPACE')
    check_account(session, b'/q/', '53100', 'no space is left')
    call(kv, 'Maintenance/Alarm', action='DEACTIVATE', memberID=member, alarm='NOSPACE')
    TAP.equal(session.ask(undo)[0][:4], ['8', '0', '0', '0'], 'the second run does the rest')


def test_failure_and_timeout():
    """The timeout is raised if it comes before the second batch."""
    page = web.Client(WEB_PORT)
    page.login('root')
    member = call(kv, 'Maintenance/Status').header.member_id
    held = lambda: [p.pid for p in claviger.processes(server) if p.is_stopped]
    for seconds in 0.3, 3, 30:
        text = 'SET statement_timeout = %d; UNDO REVISION %d' % (seconds * 1000, lose(kv, b'/f/', 12))
        answer = concurrent.futures.ThreadPoolExecutor().submit(page.rows, text)
        claviger.wait_until(lambda: held() or answer.done(), 60)
        if held():
            break
    with stopped(held()[0]):
        call(kv, 'Maintenance/Alarm', action='ACTIVATE', memberID=member, alarm='NOSPACE')
        wait_for_deadline(seconds)
    TAP.like(str(answer.exception()), 'space exceeded', 'a timeout does not hide the failure of a batch')
    call(kv, 'Maintenance/Alarm', action='DEACTIVATE', memberID=member, alarm='NOSPACE')


def test_revocation():
    root.ask("CREATE ROLE app; GRANT ALL ON PREFIX '/r/' TO app; CREATE USER alice PASSWORD 'alice' IN ROLE app, clav_console")
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/r/', 12), 'alice') as session:
        root.ask('REVOKE app FROM alice')
    check_account(session, b'/r/', '(42501|40001)', 'the role is revoked')
    TAP.equal(len(state(kv, b'/r/')), 4, 'nothing is written afterwards')


def test_disconnect():
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/d/', 20)) as session:
        session.close()
    TAP.ok(claviger.are_gone(server, [session.pid]) and len(state(kv, b'/d/')) % 4 == 0, 'a client that leaves gets whole batches')


def test_cluster():
    members = Cluster(args=ARGS, env=ENV, links=True)
    for member in members:
        member.console_port = claviger.free_port()
        member.args += ['--listen-console=postgresql://127.0.0.1:%d' % member.console_port]
    members.start()
    follower = members.followers()[0]
    other = claviger.Client(members.leader())
    reader = console.Client(follower)
    # statement_timeout shall expire while the second batch waits; it is raised if it comes earlier
    for seconds in 1, 5, 30:
        undo = 'UNDO REVISION %d' % lose(other, b'/k/', 16)
        session = console.Client(follower, statement_timeout='%ds' % seconds)
        session.send(undo)
        if claviger.wait_until(lambda: faults.is_stopped(session.pid), 20):
            break
    with stopped(session.pid):
        members.isolate(follower)
    reader.send('EXPLAIN ' + undo)
    error = refusal(session.rows)
    TAP.like(error.detail, '4 created.*next 4 keys is unknown', 'the leader is lost')
    TAP.unlike(str(error), 'canceling', 'a batch that may have been written is not reported as canceled')
    TAP.ok(console.sqlstate(reader.rows), 'a member that is cut off does not plan on its old state')
    members.heal()
    members.leader()
    members.wait_applied()
    put(other, b'/k/15', b'theirs')
    session.ask('SET statement_timeout = 0')
    claviger.wait_until(lambda: session.error(undo) is None, 60)
    TAP.equal([value for value, _ in state(other, b'/k/').values()], [b'v'] * 15 + [b'theirs'], 'the second run completes it')
    members.stop()


WEB_PORT = claviger.free_port()
server = console.Server(ARGS + ['--listen-web=http://127.0.0.1:%d' % WEB_PORT], env=ENV).start()
server.set_up()
root = console.Client(server)
kv = claviger.Client(server, token=faults.token_of(server, 'root', 'root'))
for test in test_writes, test_lease, test_compaction, test_timeout, test_quota, test_failure_and_timeout, test_revocation, test_disconnect:
    test()
TAP.equal(server.stop(), 0, 'stops in order')
test_cluster()
TAP.done()
