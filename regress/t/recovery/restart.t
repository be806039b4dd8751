#!/usr/bin/python3
# build: tsan
"""Stop, restart, kill -9: users, roles, keys and revisions are as acknowledged,
tokens are gone, and a dead backend costs its own connection only."""
import contextlib
import os
import signal

import grpc

import claviger
from claviger import authpb, error_of, pb, token_of
from claviger.client.rawgrpc import Call, Connection

TAP = claviger.Tap()
ROUNDS = claviger.scaled(5)


def log_in(server, name, password):
    return claviger.Client(server, token=token_of(server, name, password))


def everything(client):
    """All that a client can see of the state, revisions included."""
    kvs = client.range(b'\0', range_end=b'\0')
    users = client.call('Auth/UserList').users
    roles = client.call('Auth/RoleList').roles
    return {
        'revision': kvs.header.revision,
        'kvs': [kv.SerializeToString() for kv in kvs.kvs],
        'users': {
            u: list(client.call('Auth/UserGet', name=u).roles) for u in users
        },
        'roles': {
            r: [
                p.SerializeToString()
                for p in client.call('Auth/RoleGet', role=r).perm
            ]
            for r in roles
        },
        'auth_revision': client.call('Auth/AuthStatus').authRevision,
        'enabled': client.call('Auth/AuthStatus').enabled,
    }


def set_up(client):
    for name in ('root', 'alice', 'gone'):
        client.call('Auth/UserAdd', name=name, password=name)
    client.call(
        'Auth/UserAdd',
        name='cert',
        options=authpb.UserAddOptions(no_password=True),
    )
    for name in ('root', 'r', 'r2'):
        client.call('Auth/RoleAdd', name=name)
    for key, end, kind in (
        (b'a', b'b', 2),
        (b'k', b'', 0),
        (b'x', b'\0', 1),
        (b'\xff\x00', b'\xff\x01', 2),
    ):
        client.call(
            'Auth/RoleGrantPermission',
            name='r',
            perm=authpb.Permission(permType=kind, key=key, range_end=end),
        )
    client.call('Auth/RoleRevokePermission', role='r', key=b'k')
    for user, role in (('root', 'root'), ('alice', 'r'), ('alice', 'r2')):
        client.call('Auth/UserGrantRole', user=user, role=role)
    client.call('Auth/UserDelete', name='gone')
    client.call('Auth/RoleDelete', role='r2')
    for i in range(300):
        client.put(b'key%03d' % (i % 100), b'v%d' % i)
    client.put(b'big', os.urandom(1000000))
    client.put(b'\0\xff', b'')
    client.delete(b'key05', range_end=b'key06')
    client.call(
        'KV/Txn',
        success=[
            pb.RequestOp(request_put=pb.PutRequest(key=b't%d' % i, value=b'x'))
            for i in range(5)
        ],
    )
    client.call('Auth/AuthEnable')


def check_same(server, before, old_token, how):
    client = log_in(server, 'root', 'root')
    TAP.equal(
        everything(client),
        before,
        '%s: keys, users, roles and revisions are as before' % how,
    )
    TAP.equal(
        error_of(lambda: old_token.put(b'a', b'b')),
        (grpc.StatusCode.UNAUTHENTICATED, 'etcdserver: invalid auth token'),
        '%s: old tokens are invalid' % how,
    )
    old = client.range(b'key000', revision=5)
    TAP.equal(
        [kv.value for kv in old.kvs], [b'v0'], '%s: history can be read' % how
    )
    return client


def kill_under_load(server, kill):
    writer = claviger.Writer(
        server,
        4,
        token=token_of(server, 'root', 'root'),
        client=claviger.Client,
        stop_on_error=True,
    )
    # a loaded machine takes its time: the kill has to come amid the load
    writer.wait(400, 120)
    kill()
    return writer.end()


def check_acknowledged(server, acknowledged, how):
    client = log_in(server, 'root', 'root')
    answer = client.range(b'w/', range_end=b'w0')
    found = {kv.key: kv.mod_revision for kv in answer.kvs}
    missing = [pair for pair in acknowledged if found.get(pair[0]) != pair[1]]
    TAP.ok(
        len(acknowledged) > 100 and not missing,
        '%s: all %d acknowledged puts are present' % (how, len(acknowledged)),
        missing[:5],
    )
    revisions = sorted(found.values())
    TAP.equal(
        revisions,
        list(range(revisions[0], revisions[0] + len(revisions))),
        '%s: revisions have no gap' % how,
    )
    client.delete(b'w/', range_end=b'w0')
    return client


def waits_for_lock(server):
    """Does the postmaster sleep with the lock file open?"""
    proc = '/proc/%d/' % server.process.pid
    with contextlib.suppress(OSError):  # it has closed a descriptor
        return (
            any(
                os.readlink(proc + 'fd/' + fd).endswith('claviger.lock')
                for fd in os.listdir(proc + 'fd')
            )
            and open(proc + 'stat').read().rsplit(')', 1)[1].split()[0] == 'S'
        )


def is_running(pid):
    """An orphan may stay a zombie in a container."""
    try:
        with open('/proc/%d/stat' % pid) as file:
            return file.read().rsplit(') ', 1)[1][0] != 'Z'
    except (FileNotFoundError, ProcessLookupError):
        return False


def main():
    server = claviger.Server(
        args=[
            '--checkpoint-interval',
            '300ms',
            '--argon2-memory=64',
            '--argon2-iterations=1',
        ]
    ).start()
    set_up(claviger.Client(server))
    token = log_in(server, 'root', 'root')
    before = everything(token)
    TAP.ok(
        before['enabled'] and before['users']['alice'] == ['r'],
        "the test's users and roles exist, and authentication is enabled",
    )

    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    token = check_same(server.start(), before, token, 'stop and start')
    server.kill9()
    token = check_same(server.start(), before, token, 'kill -9 of everything')
    server.stop(signal.SIGQUIT)
    token = check_same(server.start(), before, token, 'immediate stop')
    server.stop(signal.SIGINT)
    token = check_same(server.start(), before, token, 'fast stop')

    for i in range(ROUNDS):
        acknowledged = kill_under_load(server, server.kill9)
        server.start()
        check_acknowledged(
            server, acknowledged, 'kill -9 under load, round %d' % (i + 1)
        )

    # the raft worker alone: everything starts over, in the same postmaster
    worker = claviger.raft_worker(server)
    position = os.path.getsize(server.log)
    acknowledged = kill_under_load(
        server, lambda: os.kill(worker, signal.SIGKILL)
    )
    TAP.ok(
        claviger.wait_restart(server, position),
        'the server becomes ready again after the raft worker is killed',
        open(server.log).read()[position:],
    )
    TAP.equal(
        server.process.poll(), None, 'the postmaster outlives its raft worker'
    )
    check_acknowledged(server, acknowledged, 'kill -9 of the raft worker')

    # a backend: its own connection and nothing else
    one, other = log_in(server, 'root', 'root'), log_in(server, 'root', 'root')
    other.put(b'a', b'1')
    mine = Connection(server.port, timeout=60)
    TAP.ok(
        Call(mine, 'KV/Put', one.token, key=b'a', value=b'2').wait_end(),
        'a put is answered on the connection whose backend will be killed',
    )
    backend = claviger.backend_of(server, mine.socket)
    os.kill(backend, signal.SIGKILL)
    TAP.ok(
        all(other.put(b'a', b'%d' % i).header.revision for i in range(50)),
        'other connections keep working when a backend is killed',
    )
    TAP.ok(mine.wait_closed(), 'the connection of a killed backend is closed')
    TAP.ok(
        claviger.wait_until(lambda: backend not in claviger.children(server)),
        'the dead backend is reaped',
    )
    TAP.ok(
        error_of(
            lambda: claviger.Client(server, token=one.token).put(b'a', b'3')
        )
        is None,
        "the token of a killed backend's client works on a new connection",
    )

    # the postmaster alone: the next start waits for the lock that its children
    # still have
    worker = claviger.raft_worker(server)
    os.kill(worker, signal.SIGSTOP)
    server.process.kill()
    server.process.wait()
    server.launch()
    claviger.wait_until(
        lambda: server.process.poll() is not None or waits_for_lock(server)
    )
    os.kill(worker, signal.SIGCONT)
    TAP.equal(
        server.wait_ready().state(),
        'ready',
        'a start after kill -9 of the postmaster waits for the old children and succeeds',
    )

    # only the postmaster grants memory, so the backend waits outside its event
    # loop
    client = log_in(server, 'root', 'root')
    client.put(b'a', b'v')
    children = [process.pid for process in claviger.processes(server)]
    server.process.send_signal(signal.SIGSTOP)
    assert error_of(lambda: client.put(b'a', bytes(1400000), timeout=1))
    server.process.kill()
    server.process.wait()
    TAP.ok(
        claviger.wait_until(lambda: not any(map(is_running, children)), 20),
        'a backend that waits for memory ends when the postmaster is killed',
    )
    server.start()

    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
