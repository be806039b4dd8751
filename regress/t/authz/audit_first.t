#!/usr/bin/python3
# build: asan
"""Nothing of a request leaves its backend before the audit has the event.
Tried with every RPC of rpclist.h."""
import contextlib
import os
import signal

import claviger
from claviger import audit_events, wait_until
from claviger.auth import access
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, catch_up, error_of_call
from claviger.client.rawhttp2 import RST, frame
from claviger.client.rpc import RPCS

TAP = claviger.Tap()
NOT_AUDITED = (
    'claviger: the audit is not available, and no request is served without it'
)
DIRECTORY = claviger.path('audit')
FILE = os.path.join(DIRECTORY, 'events')
PUT, RANGE, LOCK = (
    'etcdserverpb.KV/Put',
    'etcdserverpb.KV/Range',
    'v3lockpb.Lock/Lock',
)
LEADER = dict(leader=dict(name=b'vote', key=b'vote/1', lease=1, rev=3))
ROLE = dict(role='spare')
# the fields of a valid request of root, where an empty one is not enough
FIELDS = {
    'Range': dict(key=b'k'),
    'RangeStream': dict(key=b'k'),
    'Put': dict(key=b'new'),
    'DeleteRange': dict(key=b'k'),
    'Txn': dict(success=[dict(request_put=dict(key=b'txn'))]),
    'Compact': dict(revision=2),
    'Watch': dict(create_request=dict(key=b'k', start_revision=2)),
    'LeaseGrant': dict(TTL=600),
    'LeaseRevoke': dict(ID=2),
    'LeaseTimeToLive': dict(ID=1, keys=True),
    'LeaseKeepAlive': dict(ID=1),
    'MemberAdd': dict(peerURLs=['http://127.0.0.1:1'], isLearner=True),
    'MemberUpdate': dict(ID=1, peerURLs=['http://127.0.0.1:2']),
    'Authenticate': dict(name='root', password='root'),
    'UserAdd': dict(name='new', password='new'),
    'UserGet': dict(name='alice'),
    'UserDelete': dict(name='spare'),
    'UserChangePassword': dict(name='alice', password='new'),
    'UserGrantRole': dict(user='alice', role='root'),
    'UserRevokeRole': dict(name='alice', role='r'),
    'RoleAdd': dict(name='new'),
    'RoleGet': ROLE,
    'RoleDelete': ROLE,
    'RoleGrantPermission': dict(name='r', perm=dict(key=b'k')),
    'RoleRevokePermission': dict(role='r', key=b'a', range_end=b'b'),
    'Lock': dict(name=b'lock', lease=1),
    'Unlock': dict(key=b'k'),
    'Campaign': dict(name=b'other', lease=1),
    'Proclaim': LEADER,
    'Resign': LEADER,
    'Leader': dict(name=b'vote'),
    'Observe': dict(name=b'vote'),
}
AUDITED = [path for path in RPCS if not path.startswith('grpc.health')]


def connect():
    """A connection whose backend knows the token and the key of the value, and
    has no events left."""
    connection = Connection(server.port)
    Call(connection, RANGE, token, key=b'k').next()
    return connection


def call(path, **fields):
    connection = Connection(server.port)
    with contextlib.closing(connection):
        return Call(connection, path, token, **fields).next()


def call_all(connection, paths=AUDITED):
    return {
        path: Call(
            connection, path, token, **FIELDS.get(path.split('/')[1], {})
        )
        for path in paths
    }


def answered(connection, calls):
    """The calls that have received anything.  Some requests need several
    iterations of the backend's loop."""
    for _ in range(50):
        catch_up(connection)
    return [path for path, each in calls.items() if each.data or each.status]


def state():
    return (
        call('etcdserverpb.Maintenance/Hash').hash,
        call('etcdserverpb.Maintenance/HashKV').compact_revision,
        len(call('etcdserverpb.Cluster/MemberList').members),
    )


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    assert wait_until(lambda: claviger.is_stopped(pid))
    yield
    os.kill(pid, signal.SIGCONT)


def module():
    return int(*claviger.child_pids(authenticator))


@contextlib.contextmanager
def broken_audit():
    os.rename(DIRECTORY, DIRECTORY + '.away')
    assert (
        wait_until(
            lambda: error_of_call(Call(probe, RANGE, token, key=b'k')), step=0.1
        )
        == NOT_AUDITED
    )
    yield
    os.rename(DIRECTORY + '.away', DIRECTORY)


def test_closed_connection(mode, waits_for):
    """A client can have its backend end as abruptly as this, by exceeding its
    share of memory."""
    before, connection = state(), connect()
    backend = claviger.backend_of(server, connection.socket)
    with stopped(waits_for):
        # a backend that lacks the key of a value blocks until the authenticator
        # continues
        calls = call_all(
            connection,
            [
                path
                for path in AUDITED
                if waits_for != authenticator
                or not path.endswith(
                    ('/Leader', '/Observe', '/Hash', '/HashKV')
                )
            ],
        )
        TAP.is_empty(
            answered(connection, calls),
            mode + ': no RPC sends anything before its event is acknowledged',
        )
        os.kill(backend, signal.SIGKILL)
        assert claviger.are_gone(server, [backend])
    TAP.equal(
        state(),
        before,
        mode
        + ': no RPC has changed anything if its backend dies with the event',
    )


def test_events_survive():
    connection = connect()
    backend = claviger.backend_of(server, connection.socket)
    with stopped(module()):
        for key in b'first', b'second', b'third':
            Call(connection, PUT, token, key=key).next()
        os.kill(backend, signal.SIGKILL)
        assert claviger.are_gone(server, [backend])
    TAP.ok(
        audit_events(
            FILE,
            user='root',
            keys=[dict(access='write', key='third', role='root')],
        ),
        'an optional audit does not delay a write, and keeps its event although the backend dies',
    )


def test_failing():
    before, connection, sql = state(), connect(), console.Client(server)
    with broken_audit():
        results = {
            path: (error_of_call(each), bytes(each.data))
            for path, each in call_all(connection).items()
        }
        TAP.is_empty(
            [item for item in results.items() if item[1] != (NOT_AUDITED, b'')],
            'while a required audit fails, every RPC gets its error and nothing else',
        )
        ranges = claviger.metric(server, 'etcd_mvcc_range_total')
        assert error_of_call(
            Call(
                connection,
                'KV/Txn',
                token,
                compare=[dict(key=b'k', target='VALUE', value=b'secret')],
                success=[dict(request_range=dict(key=b'k'))],
            )
        )
        TAP.equal(
            claviger.metric(server, 'etcd_mvcc_range_total'),
            ranges,
            'the metrics do not reveal the result of a comparison without an event',
        )
        TAP.equal(
            {
                sql.error(each)
                for each in (
                    "PUT 'sql' 'x'",
                    'SELECT * FROM keys',
                    'GRANT root TO alice',
                )
            },
            {'57P03'},
            'while a required audit fails, the console runs no statement',
        )
    TAP.unlike(
        server.log_since(0),
        'snapshot at',
        'the server log does not announce a snapshot that was refused',
    )
    TAP.equal(
        state(),
        before,
        'a request that fails for lack of its event has changed nothing',
    )


def test_lost_result():
    connection = connect()
    with contextlib.ExitStack() as outage:
        with stopped(claviger.raft_worker(server)):
            calls = Call(connection, PUT, token, key=b'late'), Call(
                connection, LOCK, token, name=b'late', lease=1
            )
            Call(connection, RANGE, token, key=b'k').next()
            outage.enter_context(broken_audit())
        TAP.equal(
            list(map(error_of_call, calls)),
            [None, None],
            'a write whose event was recorded succeeds although the audit fails later',
        )


def test_dead_backend():
    lost = lambda: claviger.metric(server, 'claviger_audit_lost_total')
    connection = connect()
    backend, before = claviger.backend_of(server, connection.socket), lost()
    with stopped(claviger.raft_worker(server)):
        Call(connection, PUT, token, key=b'orphan')
        assert audit_events(
            FILE, keys=[dict(access='write', key='orphan', role='root')]
        )
        catch_up(connection)
        os.kill(backend, signal.SIGKILL)
    TAP.ok(
        wait_until(lambda: lost() > before),
        'the result of a write whose backend dies is counted as lost',
    )


def test_canceled_lock():
    connection = connect()
    waiter = Call(connection, LOCK, token, name=b'vote', lease=2)
    assert wait_until(
        lambda: Call(connection, RANGE, token, key=b'vote/2').next().count
    )
    watch = Call(
        connection,
        'Watch/Watch',
        token,
        create_request=dict(key=b'vote/2'),
    )
    watch.next()
    TAP.equal(
        {event['class'] for event in audit_events(FILE, rpc='Lock/Lock')},
        {'writes'},
        'a waiter needs no further event, which could fail',
    )
    with broken_audit():
        connection.send(frame(RST, 0, waiter.id, bytes(4)))
        TAP.equal(
            watch.next().events[0].type,
            1,
            'a canceled waiter leaves the queue of its lock while the audit fails',
        )
    connection.close()


def test_slow():
    watchers = lambda: claviger.metric(
        server, 'etcd_debugging_mvcc_watcher_total'
    )
    assert wait_until(lambda: watchers() == 0)
    connection = connect()
    with stopped(module()):
        calls = call_all(
            connection,
            [path for path in AUDITED if RPCS[path].kind != 'RPC_UNARY']
            + [RANGE, PUT],
        )
        assert not answered(connection, calls)
        before = watchers()
        for _ in range(20):
            calls['etcdserverpb.Watch/Watch'].send(
                create_request=dict(key=b'idle')
            )
        TAP.ok(
            wait_until(lambda: watchers() >= before + 20),
            'the messages of a stream wait for the audit together',
        )
    TAP.is_empty(
        [path for path, each in calls.items() if error_of_call(each)],
        'requests and streams continue when their events are recorded',
    )
    TAP.equal(
        calls['etcdserverpb.Watch/Watch'].next().events[0].kv.value,
        b'secret',
        'a watch that has waited for the audit delivers its events',
    )
    connection.close()


def test_predicted_branch():
    """Only one branch would be proposed, and the metrics count a proposal that
    is canceled."""
    connection, failed = connect(), lambda: claviger.metric(
        server, 'etcd_server_proposals_failed_total'
    )
    before = failed()
    with stopped(module()):
        txn = Call(
            connection,
            'KV/Txn',
            token,
            compare=[dict(key=b'k', target='VALUE', value=b'secret')],
            success=[dict(request_put=dict(key=b'x'))],
            failure=[dict(request_put=dict(key=b'x', lease=99))],
        )
        catch_up(connection)
        connection.send(frame(RST, 0, txn.id, bytes(4)))
        catch_up(connection)
    TAP.equal(
        failed(),
        before,
        'the check of a write compares no value before its event is recorded',
    )


def test_service_call():
    """Without the class reads, the statement's first event is that of its call
    to the admin worker."""
    claviger.reload_settings(
        server,
        modules='"audit_log only=writes file=%s"' % FILE,
        audit_required='true',
    )
    sql, victim = console.Client(server), console.Client(server)
    sql.ask("PUT 'sql' 'x'")
    os.rename(DIRECTORY, DIRECTORY + '.away')
    assert wait_until(lambda: sql.error("PUT 'sql' 'x'"), step=0.1)
    TAP.equal(
        (
            sql.error('KILL SESSION %d' % victim.pid),
            sql.error('ALTER SYSTEM SET max_learners = 2'),
            victim.value('SHOW max_learners'),
        ),
        ('57P03', '57P03', '1'),
        'KILL SESSION and ALTER SYSTEM do not run without their event',
    )
    os.rename(DIRECTORY + '.away', DIRECTORY)


def test_shutdown():
    claviger.reload_settings(server, modules='"naughty events=%s.slow"' % FILE)
    connection = connect()
    keys = ['slow for the audit %d' % n for n in range(5)]
    for key in keys:
        Call(connection, RANGE, token, key=key.encode()).next()
    connection.close()
    TAP.equal(
        (
            server.stop(),
            open(FILE + '.slow').read().count('slow for the audit'),
        ),
        (0, 5),
        'queued events are recorded before the server stops',
    )


os.mkdir(DIRECTORY)
MODULES = '"audit_log sync=off file=%s"' % FILE
server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--module-timeout=10m',
        '--module-processes=1',
        '--election-timeout=20000',
        *claviger.CHEAP_LOGINS,
    ],
    console=True,
).start()
access.set_up_auth(server)
claviger.reload_settings(server, modules=MODULES)
token = claviger.token_of(server, 'root', 'root')
authenticator = claviger.auxiliary(server, 'authentica')
call(PUT, key=b'k', value=b'secret')
for lease in 1, 2:
    call('etcdserverpb.Lease/LeaseGrant', ID=lease, TTL=3600)
call('v3electionpb.Election/Campaign', name=b'vote', lease=1, value=b'secret')
call('etcdserverpb.Auth/RoleAdd', name='spare')
call('etcdserverpb.Auth/UserAdd', name='spare', password='spare')
test_closed_connection('optional', authenticator)
test_events_survive()
claviger.reload_settings(server, modules=MODULES, audit_required='true')
probe = connect()
test_closed_connection('required', module())
# the put of test_dead_backend() may be applied later, so the tests that compare
# state() come first
for test in (
    test_failing,
    test_dead_backend,
    test_lost_result,
    test_canceled_lock,
    test_slow,
    test_predicted_branch,
    test_service_call,
    test_shutdown,
):
    test()
TAP.done()
