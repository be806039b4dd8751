#!/usr/bin/python3
"""What the manual says that etcd's Go client does after an error
(doc/applications/failover.md, doc/internals/design/cluster.md).

Each row makes one call with a new client (go/reaction.go).  go_client.t has
restarts and expired tokens.
"""
import json
import os
import signal
import subprocess

import claviger
from claviger import ROOT_PASSWORD, Cluster
from claviger.workload import goclient

TAP = claviger.Tap()
ROOT = dict(User='root', Password=ROOT_PASSWORD)
LEASE = 7
AUTH_OFF = 'authentication is not enabled'
NO_LEADER = 'etcdserver: no leader'
# (code, text, the calls that the client repeats)
STATUSES = [
    ('DEADLINE_EXCEEDED', 'context deadline exceeded', 'get grant put'),
    ('CANCELLED', 'context canceled', 'get grant put'),
    ('UNAVAILABLE', 'etcdserver: request timed out', 'get grant'),
    ('UNKNOWN', 'etcdserver: request timed out', ''),
    (
        'UNAVAILABLE',
        'claviger: the credentials could not be checked, try again',
        'get grant',
    ),
    ('RESOURCE_EXHAUSTED', 'claviger: too many connections', ''),
    ('INVALID_ARGUMENT', 'etcdserver: user name is empty', 'get grant put'),
    (
        'INVALID_ARGUMENT',
        'etcdserver: revision of auth store is old',
        'get grant put',
    ),
    # release 3.5 expects another code with this text
    ('FAILED_PRECONDITION', 'etcdserver: rpc not supported for learner', ''),
]


def check(situation, member, rows, then=(), meanwhile=None, **common):
    """A row is (call, part of the first error, part of the result, further
    fields of the scenario).  meanwhile() runs when the watches of all rows do.
    """
    common = dict(
        Key='k',
        Lease=LEASE,
        First=member.url,
        Then=[other.url for other in then],
        **common,
    )
    programs = [
        subprocess.Popen(
            [goclient.PROGRAM, json.dumps(dict(common, Call=call, **more))],
            stdout=subprocess.PIPE,
            text=True,
            env=dict(
                os.environ, CHECKS='reaction', CLAVIGER_SLOW=str(claviger.SLOW)
            ),
        )
        for call, _, _, more in rows
    ]
    if meanwhile:
        for program in programs:
            program.stdout.readline()
        meanwhile()
    for (call, error, result, _), program in zip(rows, programs):
        got = json.loads(program.stdout.readline())
        program.wait()
        TAP.ok(
            got[0]
            and error in got[0]
            and (got[1] == 'ok' if result == 'ok' else result in got[1]),
            '%s: %s: %s' % (situation, call, result),
            got,
        )


def test_statuses(cluster):
    for code, text, repeated in STATUSES:
        check(
            '%s, %s' % (code, text),
            cluster[0],
            [
                (call, text, 'ok' if call in repeated else text, {})
                for call in ('get', 'grant', 'put')
            ],
            then=cluster,
            FakeCode=code,
            FakeText=text,
            **ROOT,
        )


def test_revoked_permission(member):
    for key in ('kept', 'revoked'):
        member.call('Auth/RoleAdd', name=key)
        member.call(
            'Auth/RoleGrantPermission', name=key, perm=dict(key=key.encode())
        )
    member.add_user('ann', 'kept')
    member.call('Auth/UserGrantRole', user='ann', role='revoked')

    def revoke():
        member.call('Auth/UserRevokeRole', name='ann', role='revoked')
        member.put('revoked', 'v')
        member.put('kept', 'v')

    check(
        'a permission is revoked',
        member,
        [
            (
                'running watch',
                'resume',
                'permission denied',
                dict(Key='revoked'),
            ),
            ('running watch', 'resume', 'ok', dict(Key='kept')),
        ],
        meanwhile=revoke,
        User='ann',
        Password='ann',
    )


def test_stopped_authenticator(member, others):
    pid = claviger.auxiliary(member, 'authentica')
    os.kill(pid, signal.SIGSTOP)
    check(
        'the authenticator is stopped',
        member,
        [(call, 'request timed out', 'ok', {}) for call in ('get', 'watch')],
        others,
    )
    os.kill(pid, signal.SIGCONT)


def test_cut_off(cluster, member):
    others = cluster.others(member)
    cluster.isolate(member)
    cluster.wait(
        lambda: getattr(member.status(), 'leader', None) == 0,
        'the loss of the leader',
    )
    check(
        'a cut-off member does not know the token',
        member,
        [
            ('watch', 'no leader', 'ok', {}),
            ('watch', NO_LEADER, NO_LEADER, dict(RequireLeader=True)),
            ('keepalive', 'no leader', 'ok', {}),
            ('single keepalive', 'no leader', 'ok', {}),
            ('observe', 'no leader', 'ok', {}),
            ('get', '', 'ok', {}),
            ('serializable get', NO_LEADER, 'ok', {}),
            ('grant', NO_LEADER, 'ok', {}),
            ('put', NO_LEADER, NO_LEADER, {}),
        ],
        others,
        Token=cluster.leader(others).login('root', ROOT_PASSWORD),
    )
    cluster.heal()
    cluster.wait_applied()


def test_death(cluster, member):
    def kill():
        member.kill9()
        cluster.leader().put('later', 'v')

    check(
        'the member dies',
        member,
        [('running watch', '', 'ok', dict(Key='later'))],
        cluster.others(member),
        kill,
        **ROOT,
    )


def main():
    problem = goclient.build()
    if not TAP.ok(problem == '', 'the Go client program builds', problem):
        TAP.done()
    cluster = Cluster(3, links=True, console=True).start()
    member = cluster.followers()[0]
    member.put('k', 'v')
    member.put('election/1', 'v')
    member.call('Lease/LeaseGrant', ID=LEASE, TTL=3600)
    check(
        'a login while authentication is off',
        member,
        [(call, AUTH_OFF, 'ok', {}) for call in ('put', 'watch')],
        **ROOT,
    )
    test_stopped_authenticator(member, cluster.others(member))
    cluster.enable_auth()
    test_statuses(cluster)
    test_revoked_permission(member)
    test_cut_off(cluster, member)
    test_death(cluster, member)
    TAP.done()


main()
