#!/usr/bin/python3
"""What can happen during RESTORE and UNDO REVISION.  Each session stops before
its second transaction of four keys."""
import concurrent.futures
import contextlib
import re
import time

import claviger
from claviger import Cluster
from claviger.client import console, web
from claviger.storage.restores import delete, lose, refusal, state, stopped

TAP = claviger.Tap()
ARGS = ['--max-txn-ops=4']
ENV = {'CLAVIGER_INJECT': 'undo-before-txn@2=stop'}
CLOCK_MONOTONIC_COARSE = 6  # the clock of the server's timeouts


@contextlib.contextmanager
def running(at, statement, user='root'):
    """The block runs after the second batch was collected."""
    session = console.Client(at, user)
    session.send(statement)
    with stopped(session.pid):
        yield session


def wait_for_deadline(seconds):
    """Wait until the statement_timeout of a stopped session has expired.  The
    session cannot report that, but its timer was started before it stopped."""
    deadline = time.clock_gettime(CLOCK_MONOTONIC_COARSE) + seconds
    assert claviger.wait_until(
        lambda: time.clock_gettime(CLOCK_MONOTONIC_COARSE) > deadline,
        seconds + 30,
    )


def check_account(session, prefix, code, name):
    """The statement fails, and says exactly how many keys it has created."""
    error = refusal(session.rows)
    TAP.like(
        error.code + ' ' + error.detail,
        r'^%s Keys so far: %d created, [^.]*\.  The last write has revision \d+\.$'
        % (code, len(state(kv, prefix))),
        name,
    )
    return error


def test_writes():
    good = lose(kv, b'/w/', 12) - 1
    kv.put(b'/w/05', b'bad')
    kv.put(b'/w/05x', b'bad')
    theirs = [b'/w/00', b'/w/04', b'/w/05', b'/w/05x', b'/w/09', b'/w/new']
    with running(
        server, "RESTORE PREFIX '/w/' TO REVISION %d" % good
    ) as session:
        TAP.ok(
            b'needs 4 transactions' in session.stream.peek(),
            'RESTORE announces the number of transactions before it has finished',
        )
        for key in theirs:
            kv.put(key, b'theirs')
    TAP.equal(
        session.rows()[0][:4],
        ['9', '0', '0', '5'],
        'RESTORE skips keys that are changed while it runs',
    )
    TAP.equal(
        state(kv, b'/w/'),
        {**state(kv, b'/w/', good), **{key: (b'theirs', 0) for key in theirs}},
        'RESTORE overwrites no concurrent write',
    )
    TAP.equal(
        re.findall("skipped '(.*)': changed later", '\n'.join(session.notices)),
        [key.decode() for key in theirs[1:]],
        'RESTORE reports each skipped key once',
    )


def test_lease():
    lease = kv.call('Lease/LeaseGrant', TTL=9000).ID
    kv.put(b'/l/04x', b'v', lease=lease)
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/l/', 8)) as session:
        kv.call('Lease/LeaseRevoke', ID=lease)
    TAP.equal(
        (session.rows()[0][:4], session.notices[-1]),
        (['8', '0', '0', '1'], "01000: skipped '/l/04x': lease is gone"),
        'UNDO skips a key whose lease is revoked between the check and the write',
    )

    kv.put(
        b'/r/04x',
        b'v',
        lease=kv.call('Lease/LeaseGrant', ID=lease, TTL=9000).ID,
    )
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/r/', 8)) as session:
        kv.call('Lease/LeaseRevoke', ID=lease)
        kv.call('Lease/LeaseGrant', ID=lease, TTL=9000)
    TAP.equal(
        (session.rows()[0][:4], session.notices[-1]),
        (
            ['8', '0', '0', '1'],
            "01000: skipped '/r/04x': lease ID may have been reused",
        ),
        'UNDO skips a key whose lease ID is reused between the check and the write',
    )


def test_compaction():
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/c/', 12)) as session:
        root.ask('COMPACT')
    TAP.like(
        check_account(
            session,
            b'/c/',
            '72000',
            'an UNDO that a compaction interrupts reports the keys it has created',
        ).hint,
        'clav_restore',
        'the hint after a compaction recommends clav_restore',
    )


def test_timeout():
    """On a slow machine the timeout could come before the first write, so it is
    raised if necessary."""
    restore = "RESTORE PREFIX '/t/' TO REVISION %d" % (lose(kv, b'/t/', 40) - 1)
    for seconds in 0.3, 3, 30:
        session = console.Client(server)
        session.ask('SET statement_timeout = %d' % (seconds * 1000))
        session.send(restore)
        if claviger.wait_until(lambda: claviger.is_stopped(session.pid), 20):
            break
        delete(kv, b'/t/')
    with stopped(session.pid):
        wait_for_deadline(seconds)
    error = check_account(
        session,
        b'/t/',
        '57014',
        'a RESTORE that times out reports the keys it has created',
    )
    kv.put(b'/t/39', b'theirs')
    session.ask('RESET statement_timeout')
    session.ask(restore + re.search(r' IF REVISION \d+', error.hint)[0])
    TAP.equal(
        [value for value, _ in state(kv, b'/t/').values()],
        [b'v'] * 39 + [b'theirs'],
        "the hint's statement completes an interrupted RESTORE and keeps a later write",
    )


def test_quota():
    undo = 'UNDO REVISION %d' % lose(kv, b'/q/', 12)
    member = kv.call('Maintenance/Status').header.member_id
    with running(server, undo) as session:
        kv.call(
            'Maintenance/Alarm',
            action='ACTIVATE',
            memberID=member,
            alarm='NOSPACE',
        )
    check_account(
        session,
        b'/q/',
        '53100',
        'an UNDO that a NOSPACE alarm interrupts reports the keys it has created',
    )
    kv.call(
        'Maintenance/Alarm',
        action='DEACTIVATE',
        memberID=member,
        alarm='NOSPACE',
    )
    TAP.equal(
        session.ask(undo)[0][:4],
        ['8', '0', '0', '0'],
        'a second UNDO restores the remaining keys after the alarm is cleared',
    )


def test_failure_and_timeout():
    """The timeout is raised if it comes before the second batch."""
    page = web.Client(WEB_PORT)
    page.login('root')
    member = kv.call('Maintenance/Status').header.member_id
    held = lambda: [p.pid for p in claviger.processes(server) if p.is_stopped]
    for seconds in 0.3, 3, 30:
        text = 'SET statement_timeout = %d; UNDO REVISION %d' % (
            seconds * 1000,
            lose(kv, b'/f/', 12),
        )
        answer = concurrent.futures.ThreadPoolExecutor().submit(page.rows, text)
        claviger.wait_until(lambda: held() or answer.done(), 60)
        if held():
            break
    with stopped(held()[0]):
        kv.call(
            'Maintenance/Alarm',
            action='ACTIVATE',
            memberID=member,
            alarm='NOSPACE',
        )
        wait_for_deadline(seconds)
    TAP.like(
        str(answer.exception()),
        'space exceeded',
        'a timeout does not hide the failure of a batch',
    )
    kv.call(
        'Maintenance/Alarm',
        action='DEACTIVATE',
        memberID=member,
        alarm='NOSPACE',
    )


def test_revocation():
    root.ask(
        "CREATE ROLE app; GRANT ALL ON PREFIX '/r/' TO app; CREATE USER alice PASSWORD 'alice' IN ROLE app, clav_console"
    )
    with running(
        server, 'UNDO REVISION %d' % lose(kv, b'/r/', 12), 'alice'
    ) as session:
        root.ask('REVOKE app FROM alice')
    check_account(
        session,
        b'/r/',
        '(42501|40001)',
        'an UNDO whose user loses a role fails and reports the keys it has created',
    )
    TAP.equal(
        len(state(kv, b'/r/')),
        4,
        "UNDO writes nothing after its user's role is revoked",
    )


def test_disconnect():
    with running(server, 'UNDO REVISION %d' % lose(kv, b'/d/', 20)) as session:
        session.close()
    TAP.ok(
        claviger.are_gone(server, [session.pid])
        and len(state(kv, b'/d/')) % 4 == 0,
        'UNDO writes only whole batches if its client disconnects',
    )


def test_cluster():
    members = Cluster(args=ARGS, env=ENV, links=True)
    for member in members:
        member.console_port = claviger.free_port()
        member.args += [
            '--listen-console=postgresql://127.0.0.1:%d' % member.console_port
        ]
    members.start()
    follower = members.followers()[0]
    other = claviger.Client(members.leader())
    reader = console.Client(follower)
    # statement_timeout shall expire while the second batch waits; it is raised
    # if it comes earlier
    for seconds in 1, 5, 30:
        undo = 'UNDO REVISION %d' % lose(other, b'/k/', 16)
        session = console.Client(follower, statement_timeout='%ds' % seconds)
        session.send(undo)
        if claviger.wait_until(lambda: claviger.is_stopped(session.pid), 20):
            break
    with stopped(session.pid):
        members.isolate(follower)
    reader.send('EXPLAIN ' + undo)
    error = refusal(session.rows)
    TAP.like(
        error.detail,
        '4 created.*next 4 keys is unknown',
        "an UNDO that loses the leader reports that the last batch's outcome is unknown",
    )
    TAP.unlike(
        str(error),
        'canceling',
        'a batch that may have been written is not reported as canceled',
    )
    TAP.ok(
        console.sqlstate(reader.rows),
        'EXPLAIN UNDO fails on a partitioned member instead of using stale data',
    )
    members.heal()
    members.leader()
    members.wait_applied()
    other.put(b'/k/15', b'theirs')
    session.ask('SET statement_timeout = 0')
    claviger.wait_until(lambda: session.error(undo) is None, 60)
    TAP.equal(
        [value for value, _ in state(other, b'/k/').values()],
        [b'v'] * 15 + [b'theirs'],
        'a second UNDO completes the first after the partition heals',
    )
    members.stop()


WEB_PORT = claviger.free_port()
server = claviger.Server(
    claviger.CHEAP_LOGINS
    + ARGS
    + ['--listen-web=http://127.0.0.1:%d' % WEB_PORT],
    env=ENV,
    console=True,
).start()
console.set_up(server)
root = console.Client(server)
kv = claviger.Client(server, token=claviger.token_of(server, 'root', 'root'))
for test in (
    test_writes,
    test_lease,
    test_compaction,
    test_timeout,
    test_quota,
    test_failure_and_timeout,
    test_revocation,
    test_disconnect,
):
    test()
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
test_cluster()
TAP.done()
