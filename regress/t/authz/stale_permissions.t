#!/usr/bin/python3
"""A follower that has not applied a change of users or permissions decides as
the leader does.  A member that is cut off serves by its old permissions for a
limited time."""
import os
import types

import claviger
from claviger import ROOT_PASSWORD, Cluster, authpb
from claviger.auth import access
from claviger.auth.access import (
    BAD_LOGIN,
    BAD_TOKEN,
    DENIED,
    NO_LEADER,
    NO_USER,
    outcome,
    reads,
)

TAP = claviger.Tap()
LEASE = 7
REVOKED = 'the token is no longer valid, log in again'


def requests(member, token):
    """One of each way to a decision."""

    def call(method, **fields):
        return lambda: member.call(method, token=token, **fields)

    return {
        'put': call('KV/Put', key=b'k', lease=LEASE),
        'range': call('KV/Range', key=b'k'),
        'lease': call('Lease/LeaseTimeToLive', ID=LEASE, keys=True),
        'users': call('Auth/UserList'),
        'password': call(
            'Auth/UserChangePassword', name='spare', password='new'
        ),
        'hash': call('Maintenance/HashKV'),
        'watch': lambda: access.open_watch(member, token).close(),
        'snapshot': lambda: member.snapshot(token),
        'keepalive': lambda: access.renew(member, token, LEASE),
    }


def permitted(member, token):
    """And those that a member may permit by itself, but must not refuse."""
    return dict(
        requests(member, token),
        serializable=lambda: member.get('k', token=token, serializable=True),
        status=lambda: member.call('Maintenance/Status', token=token),
    )


def add_tls_port(member, directory):
    member.tls_endpoint = '127.0.0.1:%d' % claviger.free_port()
    member.args += [
        '--listen-client-urls=%s,https://%s'
        % (member.url, member.tls_endpoint),
        '--client-cert-auth',
        '--cert-file=%s/server.crt' % directory,
        '--key-file=%s/server.key' % directory,
        '--trusted-ca-file=%s/ca.crt' % directory,
    ]


def put_by_certificate(member):
    files = [
        os.path.join(member.cluster[0].dir, name)
        for name in ('ca.crt', 'root.crt', 'root.key')
    ]
    claviger.Client(
        types.SimpleNamespace(endpoint=member.tls_endpoint), *files
    ).put(b'other')


def expect(outcomes, wanted, name):
    TAP.equal(
        {
            request: text
            for request, text in outcomes.items()
            if text not in wanted
        },
        {},
        name,
    )


def check_switch(cluster, leader, slow):
    leader.call('Auth/UserAdd', name='spare', password='spare')
    with access.lagging(slow) as ask:
        cluster.enable_auth()
        leader.call('Lease/LeaseGrant', ID=LEASE, TTL=3600)
        expect(
            ask(
                dict(
                    permitted(slow, cluster.token),
                    console=lambda: slow.console().ask('SELECT 1'),
                    certificate=lambda: put_by_certificate(slow),
                )
            ),
            [None],
            'a lagging follower accepts tokens, certificates and a new lease right after AuthEnable',
        )
    TAP.equal(
        outcome(lambda: leader.login('spare', 'new')),
        None,
        'a password change that a lagging follower retries sets the correct password',
    )
    with access.lagging(slow) as ask:
        leader.call('Auth/AuthDisable')
        expect(
            ask(permitted(slow, '')),
            [None],
            'AuthDisable takes effect at once on a lagging follower',
        )
    with access.lagging(slow) as ask:
        leader.call('Auth/AuthEnable')
        expect(
            ask(requests(slow, '')),
            [NO_USER],
            'AuthEnable takes effect at once on a lagging follower',
        )
    slow.call('Auth/AuthDisable', token=slow.login('root', ROOT_PASSWORD))
    with access.lagging(slow) as ask:
        leader.call('Auth/AuthEnable')
        expect(
            ask({'keepalive': lambda: access.renew(slow, 'never.1', LEASE)}),
            [BAD_TOKEN],
            'a lagging follower checks the token of a keepalive right after AuthEnable',
        )
    token = slow.login('root', ROOT_PASSWORD)
    with access.lagging(slow) as ask:
        leader.call('Auth/AuthDisable')
        leader.call('Auth/AuthEnable')
        expect(
            ask(requests(slow, token)),
            [BAD_TOKEN, REVOKED],
            'a lagging follower rejects a token after AuthDisable and AuthEnable',
        )


def check_grants(leader, slow):
    with access.lagging(slow) as ask:
        token = leader.add_user('alice')
        expect(
            ask(
                dict(
                    permitted(slow, token),
                    login=lambda: slow.login('alice', 'alice'),
                )
            ),
            [None],
            "a lagging follower accepts a new user's login and token",
        )
    leader.call('Auth/UserGrantRole', user='alice', role='clav_console')
    session = slow.console('alice', 'alice')
    with access.lagging(slow) as ask:
        leader.call('Auth/UserRevokeRole', name='alice', role='root')
        expect(
            ask(
                dict(
                    requests(slow, token),
                    console=lambda: session.ask('RELOAD'),
                    defragment=lambda: slow.call(
                        'Maintenance/Defragment', token=token
                    ),
                )
            ),
            [DENIED],
            'a lagging follower denies requests after a role is revoked',
        )
    with access.lagging(slow) as ask:
        leader.call('Auth/UserGrantRole', user='alice', role='root')
        expect(
            ask(permitted(slow, token)),
            [None],
            'a lagging follower permits requests after a role is granted',
        )
    TAP.equal(
        session.value(
            "SELECT count(*) FROM denials WHERE reason LIKE '%leader%'"
        ),
        '0',
        'a refusal that is reversed after catching up is not recorded in denials',
    )
    with access.lagging(slow) as ask:
        leader.call('Auth/UserChangePassword', name='alice', password='other')
        expect(
            ask(
                dict(
                    requests(slow, token),
                    statement=lambda: session.ask('SELECT 1'),
                    login=lambda: slow.login('alice', 'alice'),
                    console=lambda: slow.console('alice', 'alice'),
                )
            ),
            [BAD_TOKEN, REVOKED, BAD_LOGIN, 'password authentication failed'],
            'a lagging follower rejects the old password and its tokens after a change',
        )


def check_revocations(leader, slow):
    token, other = leader.add_user('bob'), leader.login('bob', 'bob')
    ended, going_on = access.open_watch(slow, token), access.open_watch(
        slow, other
    )
    with access.lagging(slow) as ask:
        access.revoke_token(leader, token)
        leader.put('k', 'secret', lease=LEASE)
        expect(
            ask(requests(slow, token)),
            [BAD_TOKEN, REVOKED],
            'a lagging follower rejects a revoked token',
        )
    TAP.equal(
        (ended.ended()[1], ended.answers.qsize()),
        ('claviger: ' + REVOKED, 0),
        "a revoked token's watch at a lagging follower gets no later event",
    )
    TAP.equal(
        going_on.get().events[0].kv.value,
        b'secret',
        'a watch with another token of the same user continues',
    )
    with access.lagging(slow) as ask:
        leader.call('Auth/UserDelete', name='bob')
        leader.put('k', 'later', lease=LEASE)
        expect(
            ask(requests(slow, other)),
            [BAD_TOKEN, REVOKED],
            "a lagging follower rejects a deleted user's token",
        )
    TAP.equal(
        (going_on.ended()[1], going_on.answers.qsize()),
        ('claviger: ' + REVOKED, 0),
        "a deleted user's watch at a lagging follower gets no later event",
    )
    going_on.close()
    TAP.equal(
        reads([slow], access.made_up_token(999999), serializable=True),
        [BAD_TOKEN],
        'a token with a huge log index is rejected instead of waited for',
    )


def check_watches(leader, slow):
    """The follower applies all changes of a scene in one batch, so its backend
    sees no state between them."""

    def permission(verb, role, key=b'k'):
        return (
            ('Auth/RoleGrantPermission', dict(name=role, perm=dict(key=key)))
            if verb == 'grant'
            else ('Auth/RoleRevokePermission', dict(role=role, key=key))
        )

    def role(verb, name):
        return (
            ('Auth/UserGrantRole', dict(user='watcher', role=name))
            if verb == 'grant'
            else ('Auth/UserRevokeRole', dict(name='watcher', role=name))
        )

    put = ('KV/Put', dict(key=b'k', value=b'between'))
    for name in ('first', 'second', 'third'):
        leader.call('Auth/RoleAdd', name=name)
    for name, key in (('first', b'k'), ('first', b'other'), ('second', b'k')):
        method, fields = permission('grant', name, key)
        leader.call(method, **fields)
    token = leader.add_user('watcher', 'first')
    for name, goes_on, changes in (
        (
            'its role',
            False,
            [role('revoke', 'first'), put, role('grant', 'first')],
        ),
        (
            'its permission',
            False,
            [permission('revoke', 'first'), put, permission('grant', 'first')],
        ),
        (
            'one role, and another later',
            False,
            [role('revoke', 'first'), put, role('grant', 'second')],
        ),
        (
            'one role after it got another',
            True,
            [role('grant', 'first'), role('revoke', 'second'), put],
        ),
        (
            'another permission',
            True,
            [
                permission('revoke', 'first', b'other'),
                put,
                permission('grant', 'first', b'other'),
            ],
        ),
        (
            'another role',
            True,
            [
                role('grant', 'third'),
                role('revoke', 'third'),
                put,
                role('grant', 'third'),
            ],
        ),
    ):
        stream = access.open_watch(slow, token)
        with access.lagging(slow):
            # apply takes this entry by itself, and waits with it
            leader.put('held', '')
            for method, fields in changes:
                leader.call(method, **fields)
            index = leader.status().raftIndex
            leader.cluster.wait(
                lambda: slow.status().raftIndex >= index, 'the entries'
            )
        answer = stream.get()
        TAP.equal(
            (
                [event.kv.value for event in answer.events],
                DENIED in answer.cancel_reason,
            ),
            ([b'between'], False) if goes_on else ([], True),
            'a watch %s if, within one batch, its user loses %s'
            % ('continues' if goes_on else 'is cancelled', name),
        )
        stream.close()


def check_alarm(leader, slow):
    leader.call(
        'Maintenance/Alarm',
        action='ACTIVATE',
        alarm='NOSPACE',
        memberID=leader.id,
    )
    with access.lagging(slow) as ask:
        leader.call(
            'Maintenance/Alarm',
            action='DEACTIVATE',
            alarm='NOSPACE',
            memberID=leader.id,
        )
        expect(
            ask({'put': lambda: slow.put('other', '')}),
            [None],
            'a lagging follower accepts writes after an alarm is disarmed',
        )


def set_staleness(member, session, seconds):
    def is_set():
        return session.value('SHOW auth_max_staleness').rstrip('s ') == str(
            seconds
        )

    with open(os.path.join(member.data, 'claviger.conf'), 'w') as file:
        file.write('auth_max_staleness = %d;\n' % seconds)
    session.ask('RELOAD')
    assert claviger.wait_until(is_set)


def check_staleness(cluster, leader, slow):
    permission = authpb.Permission(key=b'k')
    leader.call('Auth/RoleAdd', name='reader')
    leader.call('Auth/RoleGrantPermission', name='reader', perm=permission)
    token, session = leader.add_user('carol', 'reader'), slow.console()
    keys = {
        'serializable': lambda: slow.get('k', token=token, serializable=True),
        'watch': lambda: access.open_watch(slow, token).close(),
    }
    set_staleness(slow, session, 0)
    with access.lagging(slow) as ask:
        leader.call('Auth/RoleRevokePermission', role='reader', key=b'k')
        expect(
            ask(keys),
            [DENIED],
            'with auth_max_staleness 0, a lagging follower denies a revoked serializable read',
        )
    slow.call('Auth/RoleGrantPermission', name='reader', perm=permission)

    def now(wanted):
        return {name: outcome(request) for name, request in wanted.items()}

    set_staleness(slow, session, 3599)
    cluster.isolate(slow)
    leader.call('Auth/RoleDelete', role='reader')
    cluster.wait(lambda: slow.status().leader == 0, 'the loss of the leader')
    expect(
        now(keys),
        [None],
        'an isolated member serves reads by its old permissions within auth_max_staleness',
    )
    TAP.equal(
        reads([slow], leader.login('root', ROOT_PASSWORD), serializable=True),
        [NO_LEADER],
        'an isolated member responds "no leader" to a token that it does not know yet',
    )
    set_staleness(slow, session, 1)
    TAP.ok(
        claviger.wait_until(lambda: set(now(keys).values()) == {NO_LEADER}),
        'an isolated member serves no keys after auth_max_staleness',
    )
    expect(
        now(
            {
                'status': lambda: slow.call('Maintenance/Status'),
                'members': lambda: slow.call('Cluster/MemberList'),
                'snapshot': lambda: slow.snapshot(cluster.token),
                'console': lambda: session.ask('SELECT * FROM members'),
            }
        ),
        [None],
        'an isolated member still serves Status, MemberList, Snapshot and the console',
    )
    cluster.heal()
    cluster.leader()
    expect(
        now(keys),
        [DENIED],
        'a member enforces a missed revocation after the partition heals',
    )


def check_endpoints(cluster):
    down = cluster.followers()[0]
    down.stop()
    endpoints = ','.join(
        'https://' + member.tls_endpoint
        for member in [down] + cluster.others(down)
    )
    files = [
        '--%s=%s/%s' % (option, cluster[0].dir, name)
        for option, name in (
            ('cacert', 'ca.crt'),
            ('cert', 'root.crt'),
            ('key', 'root.key'),
        )
    ]
    TAP.equal(
        claviger.etcdctl('--endpoints=' + endpoints, *files, 'put', 'k', 'v'),
        (0, 'OK\n'),
        'etcdctl with a certificate and three endpoints is served while the first one is down',
    )
    down.start()


def check_majority(cluster):
    leader = cluster.leader()
    first, second = cluster.others(leader)
    first.kill9()
    token = second.add_user('dave')
    TAP.equal(
        reads([leader, second], token),
        [None] * 2,
        'two of three members can add a user',
    )
    second.kill9()
    TAP.ok(
        outcome(lambda: leader.call('Auth/UserDelete', timeout=1, name='dave')),
        'one of three members cannot delete a user',
    )
    TAP.equal(
        outcome(lambda: leader.call('Maintenance/Status', token=token)),
        None,
        "a deletion without a quorum does not invalidate the user's token",
    )


def main():
    cluster = Cluster(3, links=True, console=True, points=[claviger.HOLD])
    claviger.make_certificates(cluster[0].dir, 'root')
    for member in cluster:
        add_tls_port(member, cluster[0].dir)
    leader = cluster.start().leader()
    slow = cluster.others(leader)[0]
    check_switch(cluster, leader, slow)
    check_grants(leader, slow)
    check_revocations(leader, slow)
    check_watches(leader, slow)
    check_alarm(leader, slow)
    check_staleness(cluster, leader, slow)
    check_endpoints(cluster)
    check_majority(cluster)
    TAP.equal(
        [
            member
            for member in cluster
            if 'terminated by signal' in member.log_text()
        ],
        [],
        'no process has crashed',
    )
    cluster.kill9()
    TAP.done()


main()
