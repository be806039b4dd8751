#!/usr/bin/python3
"""A lockout stops the guessing of one user's password, and no other login.  All
clients share one address."""
import hashlib
import json
import os
import time

import claviger
from claviger import audit_events, path, write
from claviger.auth import logins, webservice
from claviger.auth.certs import openssl
from claviger.auth.jwts import sign_rs256, url64
from claviger.auth.logins import LOGINS
from claviger.client import console

TAP = claviger.Tap()
ATTEMPTS = 5
LOCKED = 'the user is locked out at this address'
OPAQUE = 'an-opaque-token-of-the-service-account'
HASH_OF_A = '$2a$06$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe'


def logs_in(name, password, way='JSON'):
    return LOGINS[way](SERVER, name, password) is None


def guess(name, times=ATTEMPTS):
    assert not any(logs_in(name, 'guess %d' % i) for i in range(times))


def configure(rules, options=''):
    """Also clears all lockouts, because the module gets another option."""
    modules = (
        'auth_delay lock_seconds=900 window_seconds=%d %s; audit_log sync=off file=%s'
        % (next(WINDOWS), options, AUDIT)
    )
    claviger.reload_settings(
        SERVER, modules=json.dumps(modules), module_timeout=120000
    )
    logins.set_rules(SERVER, rules)


def jwt(seconds):
    return sign_rs256(
        path('key'),
        {'sub': 'web', 'aud': 'kv', 'exp': int(time.time()) + seconds},
        kid='1',
    )


def answer(handler, body):
    """The service of auth_http."""
    return (
        (200, '{"user": "web", "stored": true}')
        if json.loads(body).get('token') == OPAQUE
        else (401, '')
    )


def test_tokens():
    openssl('genrsa', '-out', path('key'), '2048')
    modulus = bytes.fromhex(
        openssl('rsa', '-in', path('key'), '-noout', '-modulus')
        .decode()
        .split('=')[1]
    )
    jwks = write(
        'jwks',
        json.dumps(
            {
                'keys': [
                    {'kty': 'RSA', 'kid': '1', 'e': 'AQAB', 'n': url64(modulus)}
                ]
            }
        ),
    )
    tokens = write(
        'tokens', hashlib.sha256(OPAQUE.encode()).hexdigest() + ':web\n'
    )
    signed = jwt(3600)
    methods = {
        'auth_jwt': ('audience=kv jwks_file=' + jwks, signed),
        'auth_file': (
            'file=%s tokens=%s' % (write('users', 'filed:*\n'), tokens),
            OPAQUE,
        ),
        'auth_http': (
            'url=%s timeout_ms=60000'
            % webservice.Service(answer, certificate=None).url,
            OPAQUE,
        ),
    }
    rejected = [signed[:-9] + letter * 8 + signed[-1] for letter in 'ABCDE'] + [
        jwt(-100 - i) for i in range(ATTEMPTS)
    ]
    for method, (options, token) in methods.items():
        configure(
            'host token,web all %s %s\nhost all all password\n'
            % (method, options)
        )
        assert not any(logs_in('token', text) for text in rejected + [''])
        guess('token')
        TAP.is_empty(
            [way for way in LOGINS if not logs_in('token', token, way)],
            'rejected tokens and other texts do not lock out a valid token of '
            + method,
        )

    rules = (
        'host all all auth_jwt audience=kv jwks_file=%s\nhost all all password\n'
        % jwks
    )
    configure(rules, 'address_attempts=3')
    assert not any(
        logs_in('token', text) or logs_in(text, 'x') for text in rejected
    )
    TAP.ok(
        logs_in('ann', 'right'),
        'rejected signed tokens do not count toward the lockout of an address',
    )

    configure(
        'host all all auth_file file=%s\n'
        % write('users', 'token:%s:clav_console\n' % HASH_OF_A)
    )
    assert logs_in('token', 'a')
    guess('token')
    TAP.ok(
        not logs_in('token', 'a'),
        'the password of a module\'s user named "token" does not pass a lockout as a token',
    )

    configure(rules)
    ROOT.ask("CREATE USER token PASSWORD 'right'")
    TAP.ok(
        logs_in('token', 'right'),
        'a user named "token" can log in with a password',
    )
    guess('token', ATTEMPTS - 1)
    assert logs_in('token', signed) and not logs_in('token', 'last guess')
    TAP.equal(
        [logs_in('token', 'right'), logs_in('token', signed)],
        [False, True],
        'a login with a token does not give further guesses at the password of a user named "token"',
    )


def test_bystanders():
    configure('host all all password\n')
    for i in range(60):
        guess('retired-job-%d' % i, 1)
    TAP.ok(
        logs_in('ann', 'right'),
        'failed logins of many other names do not lock a user out by default',
    )
    for way in LOGINS:
        assert not any(logs_in('ann', 'outdated', way) for _ in range(ATTEMPTS))
    TAP.ok(
        logs_in('ann', 'right'),
        'a client that repeats an outdated password does not lock its user out',
    )


def test_new_credentials():
    for name, statement in (
        ('a new password', "ALTER USER bob PASSWORD 'new'"),
        ('ALTER USER LOGIN', 'ALTER USER bob NOLOGIN; ALTER USER bob LOGIN'),
    ):
        guess('bob')
        ROOT.ask(
            "GRANT clav_status TO bob; REVOKE clav_status FROM bob; ALTER USER ann PASSWORD 'right'"
        )
        TAP.ok(
            not logs_in('bob', 'right') and not logs_in('bob', 'new'),
            'other changes of users do not end a lockout before ' + name,
        )
        ROOT.ask(statement)
        TAP.ok(logs_in('bob', 'new'), name + ' ends a lockout')
    guess('carol')
    ROOT.ask("CREATE USER carol PASSWORD 'right'")
    TAP.ok(
        logs_in('carol', 'right'),
        'guesses from before CREATE USER do not lock the new user out',
    )


def test_reports():
    wrong = {
        way: login(SERVER, 'dave', 'guess 0') for way, login in LOGINS.items()
    }
    guess('dave')
    denials = lambda: ROOT.ask(
        "SELECT DISTINCT module, rule FROM denials WHERE username = 'dave' AND module IS NOT NULL"
    )
    TAP.equal(
        [
            denials(),
            [
                event
                for event in audit_events(AUDIT, name='dave')
                if 'module' in event
            ],
        ],
        [[], []],
        'a wrong password is not reported as a lockout',
    )
    guess('nobody')
    TAP.equal(
        [
            {
                way: login(SERVER, name, password)
                for way, login in LOGINS.items()
            }
            for name in ('nobody', 'dave')
            for password in ('right', 'wrong')
        ],
        [wrong] * 4,
        'a client that is locked out gets the response to a wrong password, whether or not its user exists',
    )
    TAP.equal(
        denials(),
        [['auth_delay', LOCKED]],
        'the table denials shows a lockout with its module',
    )
    TAP.equal(
        len(
            audit_events(
                AUDIT,
                name='dave',
                decision='denied',
                module='auth_delay',
                rule=LOCKED,
            )
        ),
        2 * len(LOGINS),
        'the audit log shows a lockout with its module',
    )


WINDOWS = iter(range(9000, 9999))
os.mkdir(path('audit'))
AUDIT = path('audit/events')
SERVER = logins.start_server(claviger.CHEAP_LOGINS)
ROOT = console.Client(SERVER)
for user in 'web', 'ann', 'bob', 'dave':
    ROOT.ask("CREATE USER %s PASSWORD 'right' IN ROLE clav_console" % user)
test_tokens()
test_bystanders()
test_new_credentials()
test_reports()
TAP.done()
