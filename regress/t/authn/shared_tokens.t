#!/usr/bin/python3
"""The warning about two rules that have different keys and can accept the same
token: at a reload, at the start, and with --check."""
import json
import os

import claviger
from claviger import path, write
from claviger.auth.jwts import SigningKey

TAP = claviger.Tap()
WARNING = 'lines 2 and 3 can accept the same token'
MAPS = 'a /(.*) a:\\1\nb /(.*) b:\\1\n'
KEYS = json.dumps({'keys': [SigningKey().jwk]})
FILE = 'jwks_file=' + write('keys', KEYS)
COPY = 'jwks_file=' + write('copy', KEYS)
os.symlink(path('keys'), path('link'))
ISSUER = 'issuer=https://127.0.0.1:1'
URL = 'jwks_url=https://127.0.0.1:1/keys'


def rules(first, second, origins=('host all all',) * 2):
    return 'local root trust\n' + ''.join(
        '%s auth_jwt map=%s %s\n' % rule
        for rule in zip(origins, 'ab', (first, second))
    )


def check(is_warned, what, hba, maps=MAPS):
    status, output = claviger.try_reload(SERVER, hba=hba, ident=maps)
    TAP.ok(
        status == 0 and ('the same token' in output) == is_warned,
        'a reload %s about %s'
        % ('warns' if is_warned else 'does not warn', what),
        output,
    )


SERVER = claviger.Server().start()

for is_warned, what, first, second in (
    (True, 'copies of a key file', FILE, COPY),
    (True, 'two paths of a key file', FILE, 'jwks_file=' + path('link')),
    (True, 'a key file and a URL', FILE, URL),
    (True, 'two URLs', URL, URL + '2'),
    (True, 'URLs that differ in their query', URL + '?a', URL + '?b'),
    (True, 'one URL behind a proxy', URL, URL + ' proxy=http://127.0.0.1:2'),
    (True, 'discovery and a URL', '', URL),
    (True, 'discovery and a key file', FILE, ''),
    (False, 'one key file', FILE, FILE),
    (False, 'one URL', URL + '?a', URL + '?a'),
    (False, 'discovery from one issuer', '', ''),
):
    common = ' audience=kv ' + ISSUER
    check(is_warned, what, rules(first + common, second + common))

REQUIRED = 'required_claims='
for is_warned, first, second in (
    (False, 'audience=kv issuer=a', 'audience=kv issuer=b'),
    (True, 'audience=kv issuer=a', 'audience=kv'),
    (False, 'audience=a,b', 'audience=c,ab'),
    (True, 'audience=a,b', 'audience=c,b'),
    (False, r'audience=a\,b', 'audience=b'),
    (True, 'audience=a', REQUIRED + 'azp=b'),
    (False, 'audience=a', REQUIRED + 'aud=b'),
    (False, REQUIRED + 'x=1,o.id=1', REQUIRED + 'o.id=2,x=1'),
    (True, REQUIRED + 'x=1', REQUIRED + 'y=2'),
    (True, REQUIRED + 'x=1,x=2', REQUIRED + 'x=2'),
):
    for a, b in (first, second), (second, first):
        check(
            is_warned,
            '"%s" above "%s"' % (a, b),
            rules(FILE + ' ' + a, COPY + ' ' + b),
        )

ALIKE = FILE + ' audience=kv', COPY + ' audience=kv'
for is_warned, *origins in (
    (False, 'host all 10.0.0.0/8', 'host all 11.0.0.0/8'),
    (True, 'host all 10.0.0.0/8', 'host all 10.1.2.0/24'),
    (False, 'hostssl all all', 'hostnossl all all'),
    (True, 'console all all', 'hostssl all all'),
):
    check(is_warned, '"%s" above "%s"' % tuple(origins), rules(*ALIKE, origins))

check(
    True,
    'the same token although the rules have other problems',
    rules(*ALIKE).replace('local root trust', 'local ann trust'),
    'a /(.*) \\1\nb /(.*) \\1\n',
)

claviger.reload(SERVER, hba=rules(*ALIKE), ident=MAPS)
SERVER.stop()
status, output = claviger.run(*SERVER.command(), '--check')
TAP.ok(
    status == 0 and WARNING in output,
    '--check accepts such rules, with the warning',
    output,
)
TAP.equal(
    SERVER.start().log_text().count(WARNING),
    1,
    'the server starts with such rules, and logs the warning',
)
TAP.done()
