#!/usr/bin/python3
"""Simple tokens and credentials: lifetime, renewal, what makes them invalid and
what does not, on every backend."""
import os
import stat
import threading
import time

import grpc

import claviger
from claviger import authpb, error_of, token_of

TAP = claviger.Tap()
S = grpc.StatusCode
BAD_TOKEN = (S.UNAUTHENTICATED, 'etcdserver: invalid auth token')
BAD_LOGIN = (
    S.INVALID_ARGUMENT,
    'etcdserver: authentication failed, invalid user ID or password',
)
DENIED = (S.PERMISSION_DENIED, 'etcdserver: permission denied')


def with_token(server, token):
    return claviger.Client(server, token=token)


def set_up(server):
    client = claviger.Client(server)
    for name in ('root', 'alice', 'bob'):
        client.call('Auth/UserAdd', name=name, password=name)
    client.call(
        'Auth/UserAdd',
        name='nopass',
        options=authpb.UserAddOptions(no_password=True),
    )
    client.call('Auth/UserAdd', name='empty', password='')
    for name in ('root', 'r'):
        client.call('Auth/RoleAdd', name=name)
    client.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=authpb.Permission(permType=2, key=b'k'),
    )
    for user, role in (
        ('root', 'root'),
        ('alice', 'r'),
        ('bob', 'r'),
        ('empty', 'r'),
    ):
        client.call('Auth/UserGrantRole', user=user, role=role)
    client.call('Auth/AuthEnable')


def check_form(server):
    token = token_of(server, 'alice', 'alice')
    random, index = token.split('.i')
    TAP.ok(
        len(random) >= 16 and random.isalnum() and index.isdigit(),
        'a simple token has the form <random>.i<index>',
        token,
    )
    TAP.ok(
        token_of(server, 'alice', 'alice') != token,
        'each login returns a different token',
    )
    alice = with_token(server, token)
    TAP.equal(
        error_of(
            lambda: [with_token(server, token).range(b'k') for _ in range(5)]
        ),
        None,
        'a token is valid on every connection',
    )
    nobody = claviger.Client(server)
    for name, metadata in (
        ('authorization', [('authorization', token)]),
        ('authorization with Bearer', [('authorization', 'Bearer ' + token)]),
        ('token with Bearer', [('token', 'Bearer ' + token)]),
    ):
        TAP.equal(
            error_of(lambda: nobody.range(b'k', metadata=metadata)),
            None,
            'a token is accepted in the metadata field ' + name,
        )
    for name, bad in (
        ('empty', ''),
        ('without index', random),
        ('other index', random + '.i1'),
        ('index without its prefix', random + '.' + index),
        ('negative index', random + '.i-1'),
        ('huge index', random + '.i99999999999999999999999'),
        (
            'other random part',
            token_of(server, 'bob', 'bob').split('.')[0] + '.i' + index,
        ),
        ('altered', token[:5] + ('A' if token[5] != 'A' else 'B') + token[6:]),
        ('two points', token + '.1'),
        ('Basic', 'Basic ' + token),
        ('bearer', 'bearer ' + token),
    ):
        TAP.equal(
            error_of(lambda: nobody.range(b'k', metadata=[('token', bad)])),
            BAD_TOKEN,
            'a malformed or forged token is rejected: ' + name,
        )
    return alice


def check_logins(server):
    for name, user, password in (
        ('wrong password', 'alice', 'x'),
        ('no such user', 'nobody', 'x'),
        ('no-password user', 'nopass', 'x'),
        ('no-password user, empty', 'nopass', ''),
        ('empty name', '', 'x'),
        ('empty password for a user who has one', 'alice', ''),
        ('a user who was added with an empty password', 'empty', ''),
        ('a name that no user can have', 'a' * 1025, 'x'),
        ('a name larger than a mailbox', 'a' * 40000, 'x'),
        ('a name larger than all mailboxes of a slot', 'a' * 1000000, 'x'),
    ):
        TAP.equal(
            error_of(lambda: token_of(server, user, password)),
            BAD_LOGIN,
            'a login is rejected: ' + name,
        )
    with_old = claviger.Client(server, token='oldAndBad.1')
    TAP.equal(
        error_of(
            lambda: with_old.call(
                'Auth/Authenticate', name='alice', password='alice'
            )
        ),
        None,
        'Authenticate ignores an invalid token in its metadata',
    )


def check_invalidation(server):
    root = with_token(server, token_of(server, 'root', 'root'))
    alice = with_token(server, token_of(server, 'alice', 'alice'))
    bob = with_token(server, token_of(server, 'bob', 'bob'))
    root.call('Auth/UserAdd', name='carol', password='carol')
    root.call('Auth/RoleAdd', name='other')
    TAP.equal(
        (
            error_of(lambda: alice.range(b'k')),
            error_of(lambda: root.range(b'k')),
        ),
        (None, None),
        'adding a user or a role invalidates no token',
    )
    root.call('Auth/UserRevokeRole', name='alice', role='r')
    TAP.equal(
        error_of(lambda: alice.range(b'k')),
        DENIED,
        'a revoked role takes effect on the next request',
    )
    root.call('Auth/UserGrantRole', user='alice', role='r')
    TAP.equal(
        error_of(lambda: alice.range(b'k')),
        None,
        'a granted role takes effect for an existing token',
    )
    root.call('Auth/RoleRevokePermission', role='r', key=b'k')
    TAP.equal(
        (
            error_of(lambda: alice.range(b'k')),
            error_of(lambda: bob.put(b'k', b'v')),
        ),
        (DENIED, DENIED),
        'a revoked permission takes effect on the next request',
    )
    root.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=authpb.Permission(permType=0, key=b'k'),
    )
    TAP.equal(
        (
            error_of(lambda: alice.range(b'k')),
            error_of(lambda: bob.put(b'k', b'v')),
        ),
        (None, DENIED),
        'a READ permission allows reads but not writes',
    )
    root.call('Auth/UserChangePassword', name='alice', password='new')
    TAP.equal(
        (
            error_of(lambda: alice.range(b'k')),
            error_of(lambda: bob.range(b'k')),
        ),
        (BAD_TOKEN, None),
        "a changed password invalidates the user's tokens and nobody else's",
    )
    TAP.equal(
        error_of(lambda: token_of(server, 'alice', 'alice')),
        BAD_LOGIN,
        'the old password is rejected after a change',
    )
    alice = with_token(server, token_of(server, 'alice', 'new'))
    root.call('Auth/UserDelete', name='alice')
    TAP.equal(
        error_of(lambda: alice.range(b'k')),
        BAD_TOKEN,
        "a deleted user's token is invalid",
    )
    root.call('Auth/UserAdd', name='alice', password='new')
    root.call('Auth/UserGrantRole', user='alice', role='r')
    TAP.equal(
        error_of(lambda: alice.range(b'k')),
        BAD_TOKEN,
        "a deleted user's token stays invalid when the user is created again",
    )
    root.call('Auth/AuthDisable')
    root.call('Auth/AuthEnable')
    TAP.equal(
        error_of(lambda: bob.range(b'k')),
        BAD_TOKEN,
        'switching auth off invalidates all tokens',
    )


def check_lifetime():
    server = claviger.Server(
        args=['--auth-token-ttl=2'] + claviger.CHEAP_LOGINS
    ).start()
    set_up(server)
    for _ in range(10):
        last = time.monotonic()
        used = with_token(server, token_of(server, 'alice', 'alice'))
        idle = with_token(server, token_of(server, 'bob', 'bob'))
        outcomes, longest = [], 0
        for _ in range(5):
            time.sleep(0.8)
            begun = time.monotonic()
            outcomes.append(error_of(lambda: used.range(b'k')))
            longest, last = max(longest, time.monotonic() - last), begun
        # was it in use, or did the machine let it lie for too long?
        if longest < 1.9:
            break
    TAP.equal(
        outcomes,
        [None] * 5,
        'a token that is in use stays valid beyond auth_token_ttl',
    )
    TAP.equal(
        error_of(lambda: idle.range(b'k')),
        BAD_TOKEN,
        'an idle token expires after auth_token_ttl',
    )
    # each attempt that succeeds renews the token, so the step is longer than
    # its lifetime
    TAP.equal(
        claviger.wait_until(
            lambda: error_of(lambda: used.range(b'k')), step=2.5
        ),
        BAD_TOKEN,
        'a token that was in use expires once it becomes idle',
    )
    server.stop()


def check_login_queue():
    """More logins than may wait: an error for some, no harm for the others."""
    points = claviger.Points([('hash-taken', 'hold')])
    server = claviger.Server(
        args=[
            '--auth-hash-slots=1',
            '--auth-hash-queue=4',
            '--argon2-memory=64',
            '--argon2-iterations=1',
        ],
        env=points.env(),
    ).start()
    set_up(server)
    reader = with_token(server, token_of(server, 'alice', 'alice'))
    refused = (
        S.RESOURCE_EXHAUSTED,
        'claviger: too many logins are waiting to be checked',
    )
    # on a machine that is busy, one who waits may wait too long
    late = (S.UNAVAILABLE, 'etcdserver: request timed out')

    def log_in():
        outcomes.append(error_of(lambda: token_of(server, 'bob', 'bob')))

    for _ in range(5):
        outcomes = []
        # the first one does not end, so that the others have to wait
        held = points.arm('hash-taken', 'hold')
        threads = [threading.Thread(target=log_in) for _ in range(24)]
        for thread in threads:
            thread.start()
        was_full = claviger.wait_until(lambda: refused in outcomes)
        reads = [error_of(lambda: reader.range(b'k')) for _ in range(50)]
        points.disarm(held)
        for thread in threads:
            thread.join()
        if None in outcomes or not set(outcomes) <= {refused, late}:
            break
    TAP.ok(
        was_full
        and None in outcomes
        and set(outcomes) <= {None, refused, late},
        'logins beyond auth_hash_queue are refused, and the others succeed',
        outcomes,
    )
    TAP.equal(
        set(reads), {None}, 'reads continue while the login queue is full'
    )
    TAP.equal(
        error_of(lambda: token_of(server, 'bob', 'bob')),
        None,
        'a login succeeds after the login queue has drained',
    )
    server.stop()


def check_log(server):
    """What is made up in a login must not tell the log where it came from."""
    before = open(server.log).read().count('login of user ')
    root = with_token(server, token_of(server, 'root', 'root'))
    for name in ('x" from 10.0.0.9:1 failed', 'y\n2026-01-01 z', 'back\\'):
        root.call('Auth/UserAdd', name=name, password='right')
        error_of(lambda: token_of(server, name, 'wrong'))
    find = lambda: [
        line.split('login of user ')[1]
        for line in open(server.log)
        if 'login of user ' in line
    ][before:]
    claviger.wait_until(lambda: len(find()) >= 3)
    lines = find()
    TAP.equal(
        [line.rsplit(' from 127.0.0.1:', 1)[0] for line in lines],
        ['"x\\" from 10.0.0.9:1 failed"', '"y\\x0a2026-01-01 z"', '"back\\\\"'],
        'the log escapes the user names of failed logins',
    )


def check_secrets(server):
    """With the log at its most talkative: no file has a client's password or
    token."""
    root = with_token(server, token_of(server, 'root', 'root'))
    root.call('Auth/UserAdd', name='dave', password='Sesame1')
    tokens = [root.token, token_of(server, 'dave', 'Sesame1')]
    error_of(lambda: token_of(server, 'dave', 'Sesame2'))
    error_of(lambda: with_token(server, tokens[1] + '1').range(b'k'))
    root.call('Auth/UserChangePassword', name='dave', password='Sesame3')
    tokens.append(token_of(server, 'dave', 'Sesame3'))
    found = []
    for directory, _, files in os.walk(server.dir):
        for name in files:
            if stat.S_ISSOCK(os.stat(os.path.join(directory, name)).st_mode):
                continue
            with open(os.path.join(directory, name), 'rb') as file:
                text = file.read()
            found += [
                (name, secret)
                for secret in ['Sesame'] + [t.split('.')[0] for t in tokens]
                if secret.encode() in text
            ]
            found += [name] * (name == 'server.log' and b'"dave"' not in text)
    TAP.equal(found, [], 'no password and no token is in the log or the data')


def main():
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS + ['--log-level=debug']
    ).start()
    set_up(server)
    check_form(server)
    check_logins(server)
    check_log(server)
    check_secrets(server)
    check_invalidation(server)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    check_lifetime()
    check_login_queue()
    TAP.done()


main()
