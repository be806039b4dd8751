#!/usr/bin/python3
# build: asan
"""Permissive mode on three members: what it lets through and notes, what it
still refuses, and the way to enforcement."""
import os

import claviger
from claviger import ROOT_PASSWORD, Cluster
from claviger.auth import access, certs
from claviger.auth.access import (
    BAD_LOGIN,
    BAD_TOKEN,
    DENIED,
    NO_USER,
    outcome,
    reads,
    told,
    writes,
)
from claviger.client import console
from claviger.server import releases

TAP = claviger.Tap()
CA = certs.Authority()
NOT_ENABLED = 'authentication is not enabled'
WARNING = 'authentication is permissive: keys are not protected'
SETUP = (
    '''
    CREATE USER root PASSWORD '%s' IN ROLE root;
    CREATE ROLE app; GRANT READWRITE ON KEY 'k' TO app; CREATE USER ann PASSWORD 'ann' IN ROLE app;
    CREATE USER bob PASSWORD 'bob' IN ROLE clav_console'''
    % ROOT_PASSWORD
)


def read(client):
    return outcome(lambda: client.range(b'k'))


def modes(cluster):
    cluster.wait_applied()
    return {
        (
            claviger.metric(member, 'claviger_auth_enabled'),
            claviger.metric(member, 'claviger_auth_permissive'),
        )
        for member in cluster
    }


def warns(member):
    return claviger.wait_until(lambda: WARNING in member.log_text())


def test_entering(cluster, m1, m2, m3):
    TAP.like(
        m1.ask('AUTH ENABLE PERMISSIVE'),
        'root user does not exist',
        'permissive mode requires the user root',
    )
    m1.console().ask(SETUP + '; AUTH ENABLE PERMISSIVE')
    cluster.token = m2.login('root', ROOT_PASSWORD)
    TAP.equal(
        modes(cluster),
        {(0, 1)},
        'the metrics of each member show permissive mode',
    )
    TAP.equal(
        m3.call('Auth/AuthStatus').enabled,
        False,
        'AuthStatus reports authentication as off in permissive mode',
    )
    TAP.ok(
        all(map(warns, cluster)),
        'each member logs a warning about permissive mode',
        cluster.logs(),
    )
    m3.restart()
    TAP.ok(
        warns(m3),
        'a member logs the warning about permissive mode again after a restart',
        m3.log_text(),
    )
    TAP.like(
        str(m3.console().notices),
        WARNING,
        'the console warns about permissive mode at login',
    )
    TAP.equal(
        [
            outcome(lambda: m2.login(name, 'wrong'))
            for name in ('ann', 'nobody')
        ],
        [NOT_ENABLED] * 2,
        'a wrong password gets the same error as with authentication off',
    )
    TAP.equal(
        m2.ask("SELECT enforced FROM denials WHERE username = 'ann'"),
        [['f']],
        'a failed login appears in denials as not enforced',
    )


def test_noting(cluster, m1, m2, m3):
    ann = m1.login('ann', 'ann')
    TAP.equal(
        writes(cluster, ann) + reads(cluster, ann),
        [None] * 6,
        'a token works at each member',
    )
    TAP.equal(
        [
            claviger.metric(member, 'claviger_permission_unenforced_total')
            for member in cluster
        ],
        [0] * 3,
        'permitted requests are not counted as unenforced denials',
    )
    TAP.equal(
        writes(cluster, ann, 'other') + writes(cluster, '', 'anonymous'),
        [None] * 6,
        'requests without permission succeed in permissive mode',
    )
    TAP.equal(
        [m1.get('other'), m2.get('anonymous')],
        [b'v'] * 2,
        'writes without permission are applied in permissive mode',
    )
    TAP.equal(
        [
            claviger.metric(member, 'claviger_permission_unenforced_total')
            for member in cluster
        ],
        [2] * 3,
        'each member counts its unenforced denials',
    )
    TAP.equal(
        m3.ask(
            'SELECT username, keys, enforced FROM denials WHERE keys IS NOT NULL ORDER BY keys'
        ),
        [['', "KEY 'anonymous'", 'f']] * 3 + [['ann', "KEY 'other'", 'f']] * 3,
        'requests without permission appear in denials as not enforced',
    )
    events = m2.audit_events(user='ann', enforced=False)
    TAP.equal(
        [
            (event['rpc'], event['error'], event['keys'][0]['key'])
            for event in events
        ],
        [('KV/Put', 'etcdserver: ' + DENIED, 'other')],
        'a request without permission is audited as not enforced',
    )
    TAP.equal(
        read(m1.tls_client('web')),
        None,
        'a certificate without a stored user can read in permissive mode',
    )


def test_still_refused(cluster, m1, m2, m3):
    before = m1.ask('DUMP PERMISSIONS')
    changes = {
        'UserAdd': dict(name='eve', password='eve'),
        'UserDelete': dict(name='bob'),
        'UserChangePassword': dict(name='root', password='eve'),
        'UserGrantRole': dict(user='ann', role='root'),
        'UserRevokeRole': dict(name='ann', role='app'),
        'RoleAdd': dict(name='eve'),
        'RoleDelete': dict(role='app'),
        'RoleGrantPermission': dict(name='app', perm=dict(key=b'x')),
        'RoleRevokePermission': dict(role='app', key=b'k'),
        'AuthDisable': {},
        'AuthEnable': {},
    }
    for who, token, error in ('an anonymous client', '', NO_USER), (
        'a plain user',
        m1.login('ann', 'ann'),
        DENIED,
    ):
        TAP.equal(
            {
                name: outcome(
                    lambda: m2.call('Auth/' + name, token=token, **fields)
                )
                for name, fields in changes.items()
            },
            dict.fromkeys(changes, error),
            who + ' cannot change users or roles, or leave permissive mode',
        )
    TAP.equal(
        outcome(
            lambda: m2.call(
                'Cluster/MemberAdd',
                token='',
                peerURLs=['http://127.0.0.1:1'],
                isLearner=True,
            )
        ),
        NO_USER,
        'an anonymous client cannot add a member in permissive mode',
    )
    TAP.equal(
        m2.ask(
            "SELECT DISTINCT enforced FROM denials WHERE rpc LIKE '%RoleAdd'"
        ),
        [['t']],
        'refused administrative requests appear in denials as enforced',
    )
    TAP.equal(
        [
            console.sqlstate(lambda: m3.console(*login))
            for login in (('root', 'wrong'), ('nobody', 'x'), ('ann', 'ann'))
        ],
        ['28P01', '28P01', '42501'],
        'the console requires a password and clav_console in permissive mode',
    )
    bob = m3.console('bob', 'bob')
    statements = [
        'AUTH ENABLE',
        'AUTH ENABLE FORCE',
        'AUTH DISABLE',
        'DISCARD USAGE',
        "GRANT root TO bob UNTIL '1 hour'",
        "PUT 'k' 'v'",
        "GET 'k'",
        'DUMP PERMISSIONS',
    ]
    TAP.equal(
        {each: bob.error(each) for each in statements},
        dict.fromkeys(statements, '42501'),
        'the console enforces permissions in permissive mode',
    )
    TAP.equal(
        [
            bob.ask('SELECT key FROM keys'),
            bob.ask(
                'SELECT DISTINCT username FROM usage WHERE keys IS NOT NULL'
            ),
        ],
        [[], []],
        'the console shows no keys without permission in permissive mode',
    )
    TAP.equal(
        (m1.ask('DUMP PERMISSIONS'), modes(cluster)),
        (before, {(0, 1)}),
        'after refused administrative requests, the permissions are unchanged and permissive mode is still on',
    )
    revoked = m1.login('ann', 'ann')
    access.revoke_token(m1, revoked)
    TAP.equal(
        reads(cluster, revoked) + reads(cluster, 'forged.1'),
        [BAD_TOKEN] * 6,
        'a revoked or forged token is rejected in permissive mode',
    )
    TAP.ok(
        read(m1.tls_client(token=cluster.token)),
        'permissive mode requires a certificate despite client_cert_optional',
    )


def test_snapshot(cluster, m1, m2, m3):
    restored = (
        Cluster(1, console=True)[0].restore(m2.save(cluster.token)).start()
    )
    TAP.equal(
        (
            modes(restored.cluster),
            writes([restored], ''),
            writes([restored], restored.login('ann', 'ann')),
        ),
        ({(0, 1)}, [None], [None]),
        'a restored snapshot keeps permissive mode and the passwords',
    )
    restored.stop()


def test_enforcing(cluster, m1, m2, m3):
    ann = m1.login('ann', 'ann')
    permitted = [access.open_watch(member, ann) for member in cluster]
    others = [access.open_watch(m2, ann, 'other'), access.open_watch(m3, '')]
    TAP.equal(
        {
            (row[1] or row[2], row[4])
            for row in m1.ask('EXPLAIN AUTH ENABLE')
            if row[0] == 'breaks' and row[4]
        },
        {
            ('ann', "KEY 'other'"),
            ('web', "KEY 'k'"),
            ('127.0.0.1', "KEY 'anonymous'"),
            ('127.0.0.1', "KEY 'k'"),
        },
        'EXPLAIN AUTH ENABLE lists the users, certificates and addresses that would break',
    )
    status, output = m2.clavsql('-c', 'AUTH ENABLE')
    TAP.like(
        output,
        r"(?s)would be refused.*without a user at 127\.0\.0\.1.*ann: .*web: .*FORCE",
        'the error of AUTH ENABLE names the clients that would break',
    )
    TAP.equal(
        (status, modes(cluster)),
        (1, {(0, 1)}),
        'AUTH ENABLE fails and stays permissive if a client would break',
    )
    TAP.equal(
        (m2.ask('AUTH ENABLE FORCE'), modes(cluster)),
        ([], {(1, 0)}),
        'AUTH ENABLE FORCE starts enforcement even if a client would break',
    )
    m1.put('k', 'enforced', token=ann)
    m1.put('other', 'secret')
    TAP.equal(
        [told(watch) for watch in permitted],
        ['enforced'] * 3,
        'permitted watches continue when enforcement starts',
    )
    TAP.equal(
        [told(watch) for watch in others],
        [DENIED, NO_USER],
        'watches without a user or permission are cancelled when enforcement starts',
    )
    TAP.equal(
        writes(cluster, ann, 'other')
        + writes(cluster, '')
        + [read(m1.tls_client('web')), outcome(lambda: m1.login('ann', 'x'))],
        [DENIED] * 3 + [NO_USER] * 3 + [DENIED, BAD_LOGIN],
        'requests without permission are refused once enforcement starts',
    )
    TAP.equal(
        m1.console().notices,
        [],
        'the console no longer warns once enforcement starts',
    )


def test_back(cluster, m1, m2, m3):
    ann = m1.login('ann', 'ann')
    TAP.like(
        m1.ask('AUTH ENABLE PERMISSIVE', user='bob', password='bob'),
        '^42501',
        'an ordinary user cannot switch to permissive mode',
    )
    uncertified = m1.tls_client(token=ann)
    TAP.equal(
        read(uncertified),
        None,
        'client_cert_optional admits a token without a certificate under enforcement',
    )
    m3.console().ask('AUTH ENABLE PERMISSIVE')
    TAP.equal(
        (modes(cluster), writes(cluster, ann, 'other')),
        ({(0, 1)}, [None] * 3),
        'tokens stay valid after a switch from enforcement to permissive mode',
    )
    TAP.ok(
        read(uncertified) and read(uncertified.with_token(None)),
        'an open connection without a certificate is refused after a switch to permissive mode',
    )
    quiet = claviger.Client(m3)
    read(quiet)
    m1.console().ask('EXPLAIN AUTH ENABLE')  # waits for the reports
    m1.console().ask("GRANT WRITE ON KEY 'other' TO app; DISCARD USAGE")
    TAP.ok(
        claviger.wait_until(
            lambda: m1.ask(
                "SELECT access FROM usage WHERE address = '127.0.0.1'"
            )
            == [['ANY USER']]
        ),
        'an idle anonymous connection is recorded again after DISCARD USAGE',
    )
    read(quiet.with_token(ann))
    m1.console().ask('EXPLAIN AUTH ENABLE; DISCARD USAGE FOR ANONYMOUS')
    writes(cluster, ann, 'other')
    TAP.equal(
        (m1.ask('AUTH ENABLE'), modes(cluster)),
        ([], {(1, 0)}),
        'AUTH ENABLE needs no FORCE if nobody would break',
    )
    m1.console().ask('AUTH ENABLE PERMISSIVE')
    m2.call('Auth/AuthDisable')
    TAP.equal(
        (
            modes(cluster),
            outcome(lambda: m3.login('ann', 'ann')),
            writes(cluster, ''),
        ),
        ({(0, 0)}, NOT_ENABLED, [None] * 3),
        'AuthDisable switches from permissive mode to no authentication',
    )


def main():
    for name in 'server', 'web':
        os.chmod(CA.issue(name)[1], 0o600)
    cluster = Cluster(
        3,
        releases.ARGS + ['--client-cert-auth', '--client-cert-optional'],
        console=True,
        audit=True,
        tls=CA,
    ).start()
    for test in (
        test_entering,
        test_noting,
        test_still_refused,
        test_snapshot,
        test_enforcing,
        test_back,
    ):
        test(cluster, *cluster)
    cluster.stop()
    TAP.done()


main()
