#!/usr/bin/python3
"""The role clav_password: a user changes the own password after a recent login,
and nothing more."""
import os

import claviger
from claviger import Cluster, write
from claviger.auth import access, certs
from claviger.auth.access import BAD_LOGIN, BAD_TOKEN, DENIED, outcome
from claviger.server import releases

TAP = claviger.Tap()
TOO_OLD = 'to change your own password, log in with it again; the last login was over a minute ago'
IN_GRACE = (
    'you cannot change your own password while the earlier one is still valid'
)
TOO_OFTEN = 'you have changed your own password too often in the last hour'
JWT = '--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=' + write(
    'jwt.key', 'a key of the test, and long enough for HS256'
)
BCRYPT = '$2b$05$abcdefghijklmnopqrstuumClqAeC1tK4K7eciGWY67Tt6jJy6enu'


def change(member, token, name, password='new', **more):
    return outcome(
        lambda: member.call(
            'Auth/UserChangePassword',
            token=token,
            name=name,
            password=password,
            **more,
        )
    )


def logins(members, name, password):
    return [outcome(lambda: member.login(name, password)) for member in members]


def start(size, *args):
    cluster = Cluster(size, releases.ARGS + list(args), console=True)
    for member in cluster:
        member.set_clock(0)
    cluster.start().enable_auth()
    return cluster


def test_change(kind, cluster, m1, m2, m3):
    token = m1.add_user('ann', 'clav_password')
    TAP.equal(
        change(m2, token, 'ann'),
        None,
        kind
        + ': a user logs in at one member and changes the password at another',
    )
    TAP.equal(
        logins(cluster, 'ann', 'new') + logins(cluster, 'ann', 'ann'),
        [None] * 3 + [BAD_LOGIN] * 3,
        kind + ': only the new password works after a user changes it',
    )
    TAP.equal(
        change(m3, token, 'ann', 'again'),
        BAD_TOKEN,
        kind
        + ": changing one's own password invalidates the token that was used",
    )


def test_age(kind, cluster, m1, m2, m3):
    """Only the time of day moves, as it seems to a member that applies the
    login late."""
    token = m1.add_user('old', 'clav_password')
    m1.console().ask('GRANT clav_console TO old')
    session = m2.console('old', 'old')
    access.set_clocks(cluster, 90)
    TAP.equal(
        outcome(lambda: m2.call('Auth/UserGet', token=token, name='old')),
        None,
        kind + ': a token still works 90 s after the login',
    )
    TAP.equal(
        change(m2, token, 'old'),
        TOO_OLD,
        kind
        + ": a token cannot change its user's password 90 s after the login",
    )
    TAP.like(
        str(
            outcome(
                lambda: session.ask(
                    "ALTER USER old PASSWORD 'new' DISCARD OLD PASSWORD"
                )
            )
        ),
        TOO_OLD,
        kind + ': neither can a console session',
    )
    TAP.equal(
        change(m2, m3.login('old', 'old'), 'old'),
        None,
        kind + ": a token from a fresh login can change its user's password",
    )


def test_refusals(cluster, m1, m2, m3):
    token = m1.add_user('eve', 'clav_password')
    plain = m1.add_user('bob', 'clav_status')
    TAP.equal(
        [change(m2, token, name) for name in ('bob', 'root', 'missing')],
        [DENIED] * 3,
        "clav_password does not permit changing another user's password",
    )
    TAP.equal(
        [
            change(m3, token, 'eve', ''),
            change(m3, token, 'eve', '', hashedPassword=BCRYPT),
        ],
        [DENIED] * 2,
        'clav_password does not permit setting an empty password or a hash',
    )
    TAP.equal(
        change(m2, plain, 'bob'),
        DENIED,
        'a user without clav_password cannot change their own password',
    )
    m1.console().ask('REVOKE clav_password FROM eve')
    TAP.equal(
        change(m2, token, 'eve'),
        DENIED,
        'a user cannot change their own password after clav_password is revoked',
    )
    TAP.equal(
        logins([m1], 'eve', 'eve') + logins([m1], 'bob', 'bob'),
        [None] * 2,
        'refused changes leave the passwords unchanged',
    )


def test_frequency(cluster, m1, m2, m3):
    """Each new password starts an epoch of the value keys, which all readers
    pay for."""

    def changes(name, n):
        return [
            change(cluster[i % 3], m1.login(name, name), name, name)
            for i in range(n)
        ]

    m1.add_user('busy', 'clav_password')
    m1.add_user('calm', 'clav_password')
    TAP.equal(
        changes('busy', 8),
        [None] * 5 + [TOO_OFTEN] * 3,
        'a user can change their own password five times an hour, on all members together',
    )
    TAP.equal(
        (changes('calm', 1), change(m2, cluster.token, 'busy', 'busy')),
        ([None], None),
        "one user's password changes stop neither another user nor an administrator",
    )
    for offset_s, when in (3700, 'an hour later'), (
        -90000,
        'if earlier changes have times far in the future',
    ):
        access.set_clocks(cluster, offset_s)
        TAP.equal(
            changes('busy', 1),
            [None],
            'a user can change their own password again ' + when,
        )


def test_grace_and_certificates():
    authority = certs.Authority()
    os.chmod(authority.issue('server')[1], 0o600)
    tls = claviger.Server(scheme='https')  # only an address
    cluster = start(1, '--password-grace=600')
    member = cluster[0]
    member.args += [
        '--listen-client-urls=%s,%s' % (member.url, tls.url),
        '--client-cert-auth',
        '--trusted-ca-file=' + authority.ca,
        '--cert-file=' + authority.file('server.crt'),
        '--key-file=' + authority.file('server.key'),
    ]
    member.restart().add_user('ann', 'clav_password')
    client = claviger.Client(tls, authority.ca, *authority.issue('ann'))
    TAP.equal(
        [
            outcome(lambda: client.call('Auth/UserGet', name='ann')),
            outcome(
                lambda: client.call(
                    'Auth/UserChangePassword', name='ann', password='new'
                )
            ),
        ],
        [None, DENIED],
        'a user who is authenticated by a certificate cannot change their own password',
    )
    member.call('Auth/UserChangePassword', name='ann', password='replaced')
    TAP.equal(
        change(member, member.login('ann', 'ann'), 'ann'),
        IN_GRACE,
        'a login with the previous password cannot set a password during the grace period',
    )
    TAP.equal(
        change(member, member.login('ann', 'replaced'), 'ann'),
        IN_GRACE,
        'a login with the new password cannot set a password during the grace period',
    )
    member.set_clock(700)
    TAP.equal(
        change(member, member.login('ann', 'replaced'), 'ann'),
        None,
        'a user can change their own password after the grace period',
    )
    cluster.stop()


def main():
    for kind, args in ('simple', []), ('JWT', [JWT]):
        cluster = start(3, *args)
        test_change(kind, cluster, *cluster)
        if kind == 'simple':
            test_refusals(cluster, *cluster)
        test_age(kind, cluster, *cluster)
        if kind == 'simple':
            test_frequency(cluster, *cluster)
        cluster.stop()
    test_grace_and_certificates()
    TAP.done()


main()
