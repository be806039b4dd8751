#!/usr/bin/python3
"""A rejected secret is still a secret.

Secrets of many forms are sent in each credential field of each protocol.  No
table, log, audit event, metric or error may then contain a part of one, in any
common encoding, or a hash of one.
"""
import base64
import hashlib
import itertools
import json
import os
import random
import re
import string
import urllib.request

import claviger
from claviger import audit_events, path, write
from claviger.auth import logins
from claviger.auth.logins import LOGINS, TOKEN_FIELDS
from claviger.client import console

TAP = claviger.Tap()
RANDOM = random.Random(1)
HASH_OF_A = '$2a$06$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe'
OPAQUE = 'a-token-of-another-issuer'
PART = 6  # so many characters of a secret count as a leak


def letters(n):
    return ''.join(RANDOM.choices(string.ascii_uppercase, k=n))


def make_secrets():
    """Short, like an address, with a space, long, like a simple token, like a
    JWT, and as curl -u sends it."""
    return [
        letters(9),
        letters(8) + '@' + letters(8),
        letters(8) + ' ' + letters(12),
        letters(40),
        letters(22) + '.1',
        '.'.join(letters(8) for _ in range(3)),
        'Basic '
        + base64.b64encode((letters(6) + ':' + letters(9)).encode()).decode(),
    ]


def traces(secret):
    """The texts that would give away this secret."""
    for text in {
        secret,
        'Bearer ' + secret,
        secret.split('.')[0],
        secret.rsplit('.', 1)[0],
        secret.removeprefix('Basic '),
    }:
        for data in [text.encode()] + [
            hashlib.new(name, text.encode()).digest()
            for name in ('md5', 'sha1', 'sha256', 'sha512')
        ]:
            if not data.startswith((b'Bearer ', b'Basic ')):
                yield from (
                    data[:PART].hex(),
                    data[:PART].hex().upper(),
                    base64.b64encode(data[:PART]).decode(),
                )
    bare = secret.removeprefix('Basic ')
    yield from (bare[:PART], bare[:PART].lower(), bare[-PART:])


def everything():
    """All that the server shows to anybody, by its source."""
    with open(
        os.path.join(claviger.TOP, 'src/backend/console/engine/tablelist.h')
    ) as file:
        tables = re.findall(r'^TABLE\((\w+)\)', file.read(), re.M) + [
            'pg_stat_activity'
        ]
    shown = {
        'the table ' + table: str(ROOT.ask('SELECT * FROM ' + table))
        for table in tables
    }
    shown['the metrics'] = (
        urllib.request.build_opener(urllib.request.ProxyHandler({}))
        .open(SERVER.url + '/metrics')
        .read()
        .decode()
    )
    for name, file in ('the log', SERVER.log), ('the audit', AUDIT):
        with open(file, errors='replace') as stream:
            shown[name] = stream.read()
    return shown


def configure(rules, locks_out):
    """With locks_out, each first failure of a name is logged as a lockout."""
    with open(os.path.join(SERVER.data, 'claviger.conf'), 'w') as file:
        file.write(
            'modules = "audit_log file=%s sync=off%s";\n'
            % (AUDIT, '; auth_delay attempts=1 address_attempts=0' * locks_out)
        )
    logins.set_rules(SERVER, rules)


def check_hidden(name, send, secrets):
    """A slot keeps only ten denials, so the tables are searched after each few
    requests."""
    errors = str([send(secret) for secret in secrets])
    marker = 'marker-%d' % next(MARKERS)
    ROOT.ask("PUT '%s' ''" % marker)
    assert claviger.wait_until(lambda: marker in open(AUDIT).read())
    shown = dict(everything(), **{'an error': errors})
    TAP.is_empty(
        [
            '%s has %s of %.50s' % (source, trace, secret)
            for secret in secrets
            for trace in set(traces(secret))
            for source, text in shown.items()
            if trace in text
        ],
        'no table, log, metric or error reveals a secret ' + name,
    )


def test_fields(setup):
    for way, login in LOGINS.items():
        check_hidden(
            'as the user name over %s, %s' % (way, setup),
            lambda secret: login(SERVER, secret, 'alice'),
            make_secrets(),
        )
        check_hidden(
            'as the password over %s, %s' % (way, setup),
            lambda secret: login(SERVER, 'token', secret),
            make_secrets(),
        )
    for field, send in TOKEN_FIELDS.items():
        check_hidden(
            'in %s, %s' % (field, setup),
            lambda secret: send(SERVER, secret),
            make_secrets(),
        )


def test_malformed():
    for port, where in (SERVER.port, '/v3/auth/authenticate'), (
        SERVER.web_port,
        '/login',
    ):
        for form in (
            '{"password":%s}',
            '{"password":"%s',
            '{"password":["%s"]}',
            '{"%s":1,"password":1}',
        ):
            check_hidden(
                'in the body %s for %s' % (form, where),
                lambda secret: logins.post(port, where, form % secret),
                [letters(9)],
            )
    check_hidden(
        'that is too large for a module',
        lambda secret: LOGINS['gRPC'](SERVER, secret, ''),
        [letters(size) for size in (2000, 60000, 65400, 65500, 66000, 130000)],
    )


def test_known_names():
    assert LOGINS['gRPC'](SERVER, 'filed', 'a') is None
    assert claviger.wait_until(
        lambda: 'filed' in str(ROOT.ask('SELECT * FROM usage'))
    )
    for user, shown in (
        ('alice', 'alice'),
        ('filed', 'filed'),
        ('nobody', '<unknown>'),
    ):
        position = os.path.getsize(SERVER.log)
        LOGINS['gRPC'](SERVER, user, 'wrong')
        lines = [
            'login of user "%s" from' % shown,
            'user "%s" is locked out' % shown,
        ]
        TAP.ok(
            claviger.wait_until(
                lambda: all(
                    line in SERVER.log_since(position) for line in lines
                )
            )
            and audit_events(AUDIT, name=shown, decision='denied')
            and [shown] in ROOT.ask('SELECT username FROM denials'),
            'the logs and the denials show a failed login of %s as %s'
            % (user, shown),
        )


def test_real_tokens():
    simple = (
        claviger.Client(SERVER)
        .call('Auth/Authenticate', name='bob', password='bob')
        .token
    )
    listed = ROOT.value("SELECT fingerprint FROM tokens WHERE username = 'bob'")
    ROOT.ask("ALTER USER bob PASSWORD 'new'; REVOKE TOKEN SECRET '%s'" % OPAQUE)
    signed = '.'.join(
        base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip('=')
        for part in ({'alg': 'ES256'}, {'exp': 1})
    )
    for name, token, fingerprint in (
        ('an invalidated simple token', simple, listed),
        (
            "a module's token that was revoked",
            OPAQUE,
            hashlib.sha256(OPAQUE.encode()).hexdigest(),
        ),
        (
            'a rejected JWT',
            signed + '.AAAA',
            hashlib.sha256(signed.encode()).hexdigest(),
        ),
    ):
        TAP.ok(
            TOKEN_FIELDS['gRPC metadata'](SERVER, token)
            and audit_events(AUDIT, refused_token=fingerprint)
            and [fingerprint] in ROOT.ask('SELECT token FROM denials'),
            'the audit and the denials show the fingerprint of ' + name,
        )


MARKERS = itertools.count(1000)
os.mkdir(path('audit'))
AUDIT = path('audit/events')
SERVER = logins.start_server(['--log-level=debug', '--log-min-duration=0'])
ROOT = console.Client(SERVER)
ROOT.ask("CREATE USER alice PASSWORD 'alice'; CREATE USER bob PASSWORD 'bob'")
MODULE_RULES = (
    'host bob all password\nhost all all auth_file file=%s tokens=%s\n'
    % (
        write('users', 'filed:%s:clav_console\n' % HASH_OF_A),
        write(
            'tokens',
            hashlib.sha256(OPAQUE.encode()).hexdigest()
            + ':holder:clav_console\n',
        ),
    )
)
configure('host all all password\n', locks_out=True)
test_fields('with lockouts')
configure(MODULE_RULES, locks_out=False)
test_fields('with auth_file')
test_malformed()
configure(MODULE_RULES, locks_out=True)
test_known_names()
test_real_tokens()
TAP.done()
