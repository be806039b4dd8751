#!/usr/bin/python3
"""Writes whose clients have given up do not undo what was acknowledged later."""
import concurrent.futures
import os
import signal
import socket
import threading

import claviger
from claviger import Cluster
from claviger.auth.access import outcome
from claviger.client import jsonclient
from claviger.client.rawgrpc import Call, Connection

TAP = claviger.Tap()
# A request lives for 5 s and two election timeouts, and each scene must end
# within that time.
FLAGS = ['--heartbeat-interval=50', '--election-timeout=700']
# gives the raft worker time to take a record before the backend can withdraw it
SLOW_SUBMIT = ('ring-before-wake', 'sleep:300')
STOP_IN_SUBMIT = ('ring-before-head', 'stop')
STOP_WITH_PLAN = ('auth-change-planned', 'stop')
SLOW_APPLY = ('apply-before-batch', 'sleep:200')
USERS = ('deadline', 'cancel', 'json', 'waiting', 'paused', 'delayed')


def roles(member, user):
    return list(member.call('Auth/UserGet', name=user).roles)


def wait_taken(member, count, send):
    """Call send(), and wait until the raft worker of the member has taken so
    many proposals."""

    def taken():
        return claviger.metric(member, 'claviger_proposals_total')

    before = taken()
    result = send()
    member.cluster.wait(lambda: taken() >= before + count, 'the proposals')
    return result


def revoke(member, *users):
    for user in users:
        member.call('Auth/UserRevokeRole', name=user, role='app')


def settle(member):
    """A member keeps the order of its proposals, so the earlier ones are
    decided after this."""
    member.cluster.wait(
        lambda: outcome(lambda: member.put('settled', '')) is None,
        'a write at %s' % member,
    )


def begin_grant(member, user):
    connection = Connection(member.port, timeout=60)
    token = member.cluster.token
    Call(connection, 'KV/Range', token, key=b'k').wait_end()
    return connection, lambda: Call(
        connection, 'Auth/UserGrantRole', token, user=user, role='app'
    )


def leader_is_cut_off(cluster):
    old = cluster.leader()
    client = claviger.Client(old, token=cluster.token)
    client.range(b'k')
    raw, grant = begin_grant(old, 'cancel')
    http = jsonclient.Connection(old).open()
    cluster.isolate(old)

    def send():
        grant()
        Call(raw, 'KV/Put', cluster.token, key=b'cancelled', value=b'old')
        Call(raw, 'KV/Put', cluster.token, key=b'awaited', value=b'once')
        http.request(
            'POST',
            '/v3/auth/user/grant',
            '{"user":"json","role":"app"}',
            {'Authorization': cluster.token},
        )
        outcome(lambda: client.put(b'k', b'old', timeout=0.2))
        outcome(
            lambda: client.call(
                'Auth/UserGrantRole', timeout=0.2, user='deadline', role='app'
            )
        )

    wait_taken(old, 4, send)
    _, granting, cancelled, awaited = raw.calls.values()
    granting.cancel()
    cancelled.cancel()
    http.close()
    new = cluster.leader(cluster.others(old))
    new.put('k', 'new')
    new.put('cancelled', 'new')
    revoke(new, 'deadline', 'cancel', 'json')
    cluster.heal()
    awaited.wait_end()
    settle(old)
    TAP.equal(
        [new.get('k'), new.get('cancelled')],
        [b'new', b'new'],
        'a deposed leader drops the puts that their clients have abandoned',
    )
    for user in ('deadline', 'cancel', 'json'):
        TAP.equal(
            roles(new, user),
            [],
            'a deposed leader drops an abandoned role grant: ' + user,
        )
    TAP.equal(
        [kv.version for kv in new.range(b'awaited').kvs],
        [1],
        'a put that its client still awaits on the same connection is applied once',
    )


def follower_has_no_leader(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    raw, grant = begin_grant(follower, 'waiting')
    cluster.isolate(follower)
    cluster.wait(
        lambda: follower.status().leader == 0, 'the loss of the leader'
    )
    wait_taken(
        follower,
        2,
        lambda: (
            grant(),
            Call(raw, 'KV/Put', cluster.token, key=b'k', value=b'old'),
        ),
    )
    backend = claviger.backend_of(follower, raw.socket)
    raw.close()
    claviger.are_gone(follower, [backend])
    leader.put('k', 'newer')
    revoke(leader, 'waiting')
    cluster.heal()
    settle(follower)
    TAP.equal(
        (leader.get('k'), roles(leader, 'waiting')),
        (b'newer', []),
        'a follower drops abandoned writes that were waiting for a leader',
    )


def forward_is_delayed(cluster):
    """The follower cannot take the grant back, so the leader has to refuse it."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    raw, grant = begin_grant(follower, 'delayed')
    awaited, grant_awaited = begin_grant(follower, 'paused')
    cluster.cut(follower, leader, both=False)
    wait_taken(follower, 2, lambda: (grant(), grant_awaited()))
    raw.close()
    revoke(leader, 'delayed', 'paused')
    cluster.heal()
    _, granting = awaited.calls.values()
    granting.wait_end()
    settle(follower)
    TAP.equal(
        roles(leader, 'delayed'),
        [],
        'the leader rejects an abandoned grant that arrives after a later revocation',
    )
    TAP.equal(
        roles(leader, 'paused'),
        ['app'],
        'a grant that arrives after a revocation is applied if its client is still waiting',
    )


def statement_is_delayed(cluster):
    """The same for a statement, of which only the second user is overtaken.
    Its backend stops when it has the plan."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    session = follower.console()
    follower.points.arm(*STOP_WITH_PLAN, session.pid)
    session.send('GRANT app TO delayed, paused')
    cluster.wait(lambda: claviger.is_stopped(session.pid), 'the plan')
    follower.points.arm(*STOP_IN_SUBMIT, session.pid)
    os.kill(session.pid, signal.SIGCONT)
    cluster.wait(lambda: claviger.is_stopped(session.pid), 'the submission')
    session.close()
    revoke(leader, 'paused')
    follower.points.arm(*SLOW_SUBMIT, session.pid)
    os.kill(session.pid, signal.SIGCONT)
    claviger.are_gone(follower, [session.pid])
    settle(follower)
    TAP.equal(
        roles(leader, 'delayed') + roles(leader, 'paused'),
        [],
        'an abandoned GRANT is dropped entirely if one of its users was revoked later',
    )


def backend_is_paused(cluster):
    """The backend reads the request, and its end, when the member has applied
    the revocation."""
    member = cluster.leader()
    for how in ('reset', 'close'):
        member.call('Auth/UserGrantRole', user='paused', role='app')
        raw, grant = begin_grant(member, 'paused')
        backend = claviger.backend_of(member, raw.socket)
        os.kill(backend, signal.SIGSTOP)
        cluster.wait(lambda: claviger.is_stopped(backend), 'the stop')
        call = grant()
        if how == 'reset':
            call.cancel()
        raw.socket.shutdown(socket.SHUT_WR)
        revoke(member, 'paused')
        member.points.arm(*SLOW_SUBMIT, backend)
        os.kill(backend, signal.SIGCONT)
        claviger.are_gone(member, [backend])
        settle(member)
        TAP.equal(
            roles(member, 'paused'),
            [],
            'an abandoned grant that was still in the socket buffer is dropped: '
            + how,
        )


def backend_is_paused_before_it_submits(cluster):
    member = cluster.leader()
    raw, grant = begin_grant(member, 'paused')
    backend = claviger.backend_of(member, raw.socket)
    member.points.arm(*STOP_IN_SUBMIT, backend)
    grant()
    cluster.wait(lambda: claviger.is_stopped(backend), 'the stop')
    raw.close()
    outcome(lambda: revoke(member, 'paused'))
    member.points.arm(*SLOW_SUBMIT, backend)
    os.kill(backend, signal.SIGCONT)
    claviger.are_gone(member, [backend])
    settle(member)
    TAP.equal(
        roles(member, 'paused'),
        [],
        'an abandoned grant is not applied after a later revocation on the same member',
    )


def cancellation_is_not_read(cluster):
    """The backend reads only a part of the pipelined input while a request
    waits."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    http = jsonclient.Connection(follower).open()
    headers = {'Authorization': cluster.token}
    http.request('POST', '/v3/kv/range', '{"key":"aw=="}', headers)
    http.getresponse().read()
    backend = claviger.backend_of(follower, http.sock)
    cluster.cut(follower, leader, both=False)
    wait_taken(
        follower,
        1,
        lambda: http.request(
            'POST',
            '/v3/auth/user/grant',
            '{"user":"json","role":"app"}',
            headers,
        ),
    )
    http.sock.sendall(
        b'POST /v3/kv/range HTTP/1.1\r\nContent-Length: 200000\r\n\r\n'
        + b' ' * 180000
    )
    http.close()
    outcome(lambda: revoke(leader, 'json'))
    cluster.heal()
    claviger.are_gone(follower, [backend])
    settle(follower)
    TAP.equal(
        roles(leader, 'json'),
        [],
        'an abandoned grant is not proposed again while pipelined input is unread',
    )


def revocation_beside_a_script(cluster):
    """The leader always has a change of the role that the follower has not
    applied."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    leader.call('Auth/RoleAdd', name='busy')
    leader.call('Auth/UserGrantRole', user='json', role='busy')
    is_over, changes = threading.Event(), []

    def script():
        while not is_over.is_set():
            changes.append(
                leader.call(
                    'Auth/RoleGrantPermission', name='busy', perm=dict(key=b'k')
                )
            )
            open(follower.points.path(*SLOW_APPLY), 'w').close()

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        scripts = [pool.submit(script) for _ in range(3)]
        claviger.wait_until(lambda: len(changes) > 30, 30)
        result = outcome(
            lambda: follower.call(
                'Auth/UserRevokeRole', name='json', role='busy'
            )
        )
        is_over.set()
    TAP.equal(
        (result, [script.exception() for script in scripts]),
        (None, [None] * 3),
        'continuous changes to a role do not starve a revocation on another member',
    )


def changes_at_all_members(cluster):
    def grant(number):
        return outcome(
            lambda: cluster[number % 3].call(
                'Auth/RoleGrantPermission',
                name='app',
                perm=dict(key=b'%d' % number),
            )
        )

    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        TAP.equal(
            set(pool.map(grant, range(120))),
            {None},
            'concurrent changes to one role through all members succeed',
        )
    TAP.equal(
        len(cluster[0].call('Auth/RoleGet', role='app').perm),
        120,
        'the role contains all 120 concurrently granted permissions',
    )


def main():
    points = [
        claviger.HOLD,
        SLOW_SUBMIT,
        STOP_IN_SUBMIT,
        STOP_WITH_PLAN,
        SLOW_APPLY,
    ]
    cluster = Cluster(3, FLAGS, links=True, console=True, points=points)
    cluster.start()
    cluster.enable_auth()
    cluster[0].call('Auth/RoleAdd', name='app')
    for user in USERS:
        cluster[0].call(
            'Auth/UserAdd', name=user, options=dict(no_password=True)
        )
        cluster[0].call('Auth/UserGrantRole', user=user, role='app')
    for test in (
        leader_is_cut_off,
        follower_has_no_leader,
        forward_is_delayed,
        statement_is_delayed,
        backend_is_paused,
        backend_is_paused_before_it_submits,
        cancellation_is_not_read,
        revocation_beside_a_script,
        changes_at_all_members,
    ):
        test(cluster)
    TAP.equal(
        len(cluster.hashes()),
        1,
        'all members have the same revision and key hash',
    )
    TAP.done()


main()
