#!/usr/bin/python3
# build: asan
# check-long: run LONG=1
"""Tokens of an external issuer: which are accepted, and how its keys are kept
up to date."""
import hashlib
import hmac
import json
import os
import queue
import threading
import time

import claviger
from claviger import path, write
from claviger.auth.certs import openssl
from claviger.auth.jwts import unb64, url64
from claviger.auth.modulehost import SILENT_DNS, Module, try_module
from claviger.auth.webservice import Proxy, Service, make_certificates

TAP = claviger.Tap()
ISSUER = 'https://issuer.example'
RSA = ['-algorithm', 'RSA', '-pkeyopt', 'rsa_keygen_bits:2048']
EC = ['-algorithm', 'EC', '-pkeyopt']
# options of genpkey, bytes of a coordinate
KEYS = {
    'RSA': (RSA, 0),
    'P-256': (EC + ['ec_paramgen_curve:P-256'], 32),
    'P-384': (EC + ['ec_paramgen_curve:P-384'], 48),
    'P-521': (EC + ['ec_paramgen_curve:P-521'], 66),
    'Ed25519': (['-algorithm', 'ED25519'], 32),
    'Ed448': (['-algorithm', 'ED448'], 57),
}
ALGORITHMS = {
    'RS256': 'RSA',
    'RS384': 'RSA',
    'RS512': 'RSA',
    'PS256': 'RSA',
    'PS384': 'RSA',
    'PS512': 'RSA',
    'ES256': 'P-256',
    'ES384': 'P-384',
    'ES512': 'P-521',
    'EdDSA': 'Ed25519',
}


def b64(data):
    return url64(data if isinstance(data, bytes) else json.dumps(data))


# ---- the issuer ----


def make_key(name, kind):
    """A key file, and the JWK for it with the name as kid."""
    options, size = KEYS[kind]
    openssl('genpkey', *options, '-out', path(name + '.key'))
    return dict(jwk_of(name, kind, size), kid=name)


def jwk_of(name, kind, size):
    if kind == 'RSA':
        modulus = (
            openssl('rsa', '-in', path(name + '.key'), '-noout', '-modulus')
            .decode()
            .strip()
            .split('=')[1]
        )
        return {'kty': 'RSA', 'n': b64(bytes.fromhex(modulus)), 'e': 'AQAB'}
    public = openssl(
        'pkey', '-in', path(name + '.key'), '-pubout', '-outform', 'DER'
    )
    if kind.startswith('Ed'):
        return {'kty': 'OKP', 'crv': kind, 'x': b64(public[-size:])}
    return {
        'kty': 'EC',
        'crv': kind,
        'x': b64(public[-2 * size : -size]),
        'y': b64(public[-size:]),
    }


def sign(name, algorithm, text):
    key = path(name + '.key')
    if algorithm == 'EdDSA':
        write('input', text)
        return openssl(
            'pkeyutl', '-sign', '-rawin', '-in', path('input'), '-inkey', key
        )
    options = (
        ['-sigopt', 'rsa_padding_mode:pss', '-sigopt', 'rsa_pss_saltlen:digest']
        if algorithm[0] == 'P'
        else []
    )
    signature = openssl(
        'dgst',
        '-sha' + algorithm[2:],
        '-sign',
        key,
        *options,
        data=text.encode(),
    )
    return (
        raw(signature, KEYS[ALGORITHMS[algorithm]][1])
        if algorithm[0] == 'E'
        else signature
    )


def raw(der, size):
    """r and s of an ECDSA signature."""
    at = 3 if der[1] == 0x81 else 2
    numbers = b''
    for _ in range(2):
        number = der[at + 2 : at + 2 + der[at + 1]]
        numbers += int.from_bytes(number, 'big').to_bytes(size, 'big')
        at += 2 + len(number)
    return numbers


def claims(**changes):
    now = int(time.time())
    all_of_them = dict(
        {
            'iss': ISSUER,
            'sub': 'alice',
            'aud': 'claviger',
            'exp': now + 600,
            'iat': now,
        },
        **changes,
    )
    return {
        name: value for name, value in all_of_them.items() if value is not None
    }


def token(name='rsa', algorithm='RS256', payload=None, **header):
    header = dict({'alg': algorithm, 'kid': name}, **header)
    text = (
        b64({k: v for k, v in header.items() if v is not None})
        + '.'
        + b64(payload or claims())
    )
    return text + '.' + b64(sign(name, algorithm, text))


def jwks(*keys):
    return json.dumps({'keys': keys})


# ---- the tests ----


def start(clock=None, audience='claviger', **options):
    return Module('auth_jwt', clock, audience=audience, **options)


def ask_once(module, text):
    """The first result for a token, which may be "defer"."""
    return module.ask('authenticate', token=text).result


def check(module, name, text, result, reason=''):
    module.log = ''
    report = module.login(token=text)
    said = report.text + module.log
    TAP.ok(
        report.result == result and reason in said and text not in said,
        name,
        (report, module.log),
    )
    return report


def check_algorithms():
    keys = [make_key(kind, kind) for kind in KEYS]
    module = start(jwks_file=write('all.jwks', jwks(*keys)), issuer=ISSUER)
    for algorithm, kind in ALGORITHMS.items():
        check(
            module,
            algorithm + ' tokens are accepted',
            token(kind, algorithm),
            'ok',
        )
        # libjwt 1.10 refuses this typ (RFC 9068)
        text = token(kind, algorithm, typ='at+jwt')
        check(
            module,
            algorithm + ' tokens with typ at+jwt are accepted',
            text,
            'ok',
        )
        head, _, signature = text.split('.')
        check(
            module,
            'a token whose claims were changed after signing is rejected',
            '.'.join((head, b64(claims(sub='root')), signature)),
            'not mine',
            'signature is invalid',
        )
    check(
        module,
        'an EdDSA token with an Ed448 key is accepted',
        token('Ed448', 'EdDSA'),
        'ok',
    )
    check(
        module,
        'all matching keys are tried for a token without kid',
        token('P-384', 'ES384', kid=None),
        'ok',
    )
    check(
        module,
        'an ES256 token that names an RSA key is rejected',
        token('RSA', 'RS256', alg='ES256'),
        'not mine',
        'no matching key',
    )
    check(
        module,
        'a PS256 signature is rejected in an RS256 token',
        token('RSA', 'PS256', alg='RS256'),
        'not mine',
        'signature is invalid',
    )
    text = token('P-256', 'ES256')
    check(
        module,
        'an EC signature of zeros is rejected',
        text[: text.rindex('.') + 1] + b64(bytes(64)),
        'not mine',
        'signature',
    )
    check(
        module,
        'an EC signature that is too short is rejected',
        text[: text.rindex('.') + 1] + b64(bytes(8)),
        'not mine',
        'signature',
    )
    module.stop()
    module = start(jwks_file=path('all.jwks'), algorithms='ES256')
    check(
        module,
        'a token with an algorithm that is not allowed is rejected',
        token('RSA'),
        'not mine',
        'not allowed',
    )
    module.stop()


def check_vectors():
    ec = {
        'kty': 'EC',
        'crv': 'P-256',
        'x': 'f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU',
        'y': 'x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0',
    }
    ed = {
        'kty': 'OKP',
        'crv': 'Ed25519',
        'x': '11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo',
        'kid': 'rfc',
    }
    module = start(
        jwks_file=write('rfc.jwks', jwks(ec, ed)),
        audience='',
        required_claims='iss=joe',
    )
    text = (
        'eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19y'
        'b290Ijp0cnVlfQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q'
    )
    check(
        module,
        'the token of RFC 7515, A.3 is verified, and rejected as expired',
        text,
        'refused',
        'has expired',
    )
    check(
        module,
        'the token of RFC 7515, A.3 is not verified with an altered signature',
        text.replace('.DtE', '.DtF'),
        'not mine',
        'no matching key',
    )

    private = bytes.fromhex('302e020100300506032b657004220420') + unb64(
        'nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A'
    )
    openssl('pkey', '-inform', 'DER', '-out', path('rfc.key'), data=private)
    signature = sign(
        'rfc',
        'EdDSA',
        'eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc',
    )
    TAP.equal(
        b64(signature),
        'hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg',
        'RFC 8037, A.4: openssl signs as the RFC does',
    )
    check(
        module,
        'the public key of RFC 8037 verifies a token',
        token('rfc', 'EdDSA', claims(iss='joe')),
        'ok',
    )
    module.stop()


def check_claims(key):
    now = int(time.time())
    module = start(jwks_file=write('one.jwks', jwks(key)), issuer=ISSUER)
    report = check(
        module,
        'a valid token is accepted',
        token(payload=claims(exp=now + 600)),
        'ok',
    )
    TAP.equal(
        (report.user, report.is_stored, report.roles, report.expires),
        ('alice', True, [], now + 610),
        'a token logs in as a stored user until its expiry plus the leeway',
    )
    TAP.equal(
        (module.method, report.issuer),
        (('JWTs', path('one.jwks')), ISSUER),
        'the module names its source and the issuer',
    )
    TAP.equal(
        [
            module.login(token=token(payload=claims(**{name: 'other'}))).text
            for name in ('iss', 'aud')
        ]
        + [module.log],
        ['', 'it is for another audience ("aud")', ''],
        'a declined token is not logged, and has a reason only if "iss" matches',
    )
    check(
        module,
        'an expired token of another issuer with the same kid is left to later rules',
        token('foreign', payload=claims(exp=1), kid='rsa'),
        'not mine',
    )
    TAP.equal(
        [
            module.login(user='token', password=token()).result,
            module.login(user=token(), password='x').result,
            module.login(user='alice', password='secret').result,
        ],
        ['ok', 'ok', 'not mine'],
        'a token is accepted as password or user name; other logins go to other methods',
    )
    TAP.equal(
        [
            module.login(user='token', password=token() + end).result
            for end in ('\n', '\r\n')
        ],
        ['ok', 'ok'],
        'a token with a trailing newline is accepted',
    )
    for name, changes, result, log in (
        ('that has expired', {'exp': now - 60}, 'refused', 'expired'),
        ('without exp', {'exp': None}, 'refused', '"exp"'),
        ('with exp as text', {'exp': str(now + 600)}, 'refused', '"exp"'),
        ('with exp beyond all time', {'exp': 1e300}, 'refused', '"exp"'),
        ('with a 20-digit exp', {'exp': 10**19}, 'refused', '"exp"'),
        ('with a 20-digit number in another claim', {'id': 10**19}, 'ok', ''),
        ('that is not valid yet', {'nbf': now + 60}, 'refused', '"nbf"'),
        ('issued in the future', {'iat': now + 60}, 'refused', '"iat"'),
        ('for another audience', {'aud': 'another'}, 'not mine', '"aud"'),
        ('without an audience', {'aud': None}, 'not mine', '"aud"'),
        ('for several audiences', {'aud': ['another', 'claviger']}, 'ok', ''),
        ('of another issuer', {'iss': 'https://other.example'}, 'not mine', ''),
        ('of no issuer', {'iss': None}, 'not mine', ''),
        ('without a user', {'sub': None}, 'refused', 'user_claim'),
        (
            'of a user with a line end',
            {'sub': 'alice\nroot'},
            'refused',
            'user_claim',
        ),
        ('of a user who is a list', {'sub': ['root']}, 'refused', 'user_claim'),
        (
            'of a user with a long name',
            {'sub': 'x' * 1025},
            'refused',
            'longer than 1024 bytes',
        ),
    ):
        check(
            module,
            'the result is "%s" for a token %s' % (result, name),
            token(payload=claims(**changes)),
            result,
            log,
        )
    check_forgeries(module, key)
    module.stop()


def check_forgeries(module, key):
    good = token()
    head, payload, signature = good.split('.')
    root = b64(claims(sub='root'))
    mac_head = b64({'alg': 'HS256', 'kid': 'rsa'})
    public = openssl('pkey', '-in', path('rsa.key'), '-pubout')
    mac = b64(
        hmac.new(
            public, (mac_head + '.' + root).encode(), hashlib.sha256
        ).digest()
    )
    twice = claims()
    twice = json.dumps(twice)[:-1] + ', "sub": "root"}'
    for name, text, result, log in (
        (
            'with altered claims',
            '.'.join((head, root, signature)),
            'not mine',
            'signature is invalid',
        ),
        (
            'without a signature',
            '.'.join((head, root, '')),
            'not mine',
            'signature is invalid',
        ),
        (
            'with alg none',
            '.'.join((b64({'alg': 'none'}), root, '')),
            'not mine',
            'not allowed',
        ),
        (
            'with alg None',
            '.'.join((b64({'alg': 'None'}), root, signature)),
            'not mine',
            'not allowed',
        ),
        (
            'without alg',
            '.'.join((b64({'kid': 'rsa'}), root, signature)),
            'not mine',
            'not allowed',
        ),
        (
            'with HS256 and the public key as secret',
            '.'.join((mac_head, root, mac)),
            'not mine',
            'not allowed',
        ),
        (
            'with crit',
            token(crit=['b64'], b64=False),
            'not mine',
            'member crit',
        ),
        (
            'with its own key',
            token('foreign', jwk=key, kid='rsa'),
            'not mine',
            'signature is invalid',
        ),
        (
            'with a claim twice',
            '.'.join((head, b64(twice.encode()), signature)),
            'not mine',
            'duplicate',
        ),
        (
            'with alg twice',
            '.'.join((b64(b'{"alg":"RS256","alg":"none"}'), root, signature)),
            'not mine',
            'duplicate',
        ),
        (
            'with claims that are no JSON',
            '.'.join((head, b64(b'{"iss'), signature)),
            'not mine',
            'not a JSON object',
        ),
        (
            'with claims that are a list',
            '.'.join((head, b64([1]), signature)),
            'not mine',
            'not a JSON object',
        ),
        (
            'with claims of 10000 brackets',
            '.'.join((head, b64(b'[' * 10000), signature)),
            'not mine',
            'not a JSON object',
        ),
        (
            'with a header of 10000 brackets',
            '.'.join((b64(b'{"a":' * 2000), payload, signature)),
            'not mine',
            '',
        ),
        ('with four parts', good + '.', 'not mine', ''),
        ('with two parts', head + '.' + payload, 'not mine', ''),
        ('with padding', good + '=', 'not mine', ''),
        (
            'with a header that is no JSON',
            'abcd.' + payload + '.' + signature,
            'not mine',
            '',
        ),
        (
            'that is no UTF-8 inside',
            '.'.join((b64(b'{"alg":"\xff"}'), payload, signature)),
            'not mine',
            '',
        ),
        ('of more than 32 kB', good + 'A' * 32768, 'not mine', ''),
        ('of dots', '.' * 100, 'not mine', ''),
    ):
        check(
            module,
            'the result is "%s" for a token %s' % (result, name),
            text,
            result,
            log,
        )
    check(
        module,
        'the original token is still accepted after the forgeries',
        good,
        'ok',
    )


def check_roles():
    options = dict(jwks_file=path('one.jwks'))
    module = start(
        roles_claim='realm_access.roles', user_claim='email', **options
    )
    for roles, want in (
        (['reader', 'writer', ''], ['reader', 'writer']),
        ('Linux root users', ['Linux root users']),
        ([], []),
        (None, []),
    ):
        report = module.login(
            token=token(
                payload=claims(
                    email='a@b.example', realm_access={'roles': roles}
                )
            )
        )
        TAP.equal(
            (report.result, report.user, report.is_stored, report.roles),
            ('ok', 'a@b.example', False, want),
            'the roles come from the claim %s' % roles,
        )
    for roles, result, log in (
        (7, 'refused', 'roles_claim'),
        ([['reader']], 'refused', 'roles_claim'),
        ({'reader': 1}, 'refused', 'roles_claim'),
    ):
        check(
            module,
            'a token with a malformed roles claim is rejected: %.20s' % roles,
            token(payload=claims(email='a', realm_access={'roles': roles})),
            result,
            log,
        )
    module.stop()
    module = start(roles_claim='https://example.org/roles', **options)
    report = module.login(
        token=token(payload=claims(**{'https://example.org/roles': 'reader'}))
    )
    TAP.equal(
        report.roles,
        ['reader'],
        'roles_claim can name a claim that contains dots',
    )
    module.stop()
    module = start(roles_claim='groups', **options)
    for changes, reason in (
        ({'_claim_names': {'groups': 'src1'}}, 'overage'),
        ({'hasgroups': True}, 'overage'),
        ({'_claim_names': {'address': 'src1'}}, ''),
        ({'hasgroups': True, 'groups': ['a']}, ''),
    ):
        check(
            module,
            'a token is refused if its groups were left out: %s' % changes,
            token(payload=claims(**changes)),
            'refused' if reason else 'ok',
            reason,
        )
    module.stop()
    module = start(roles_claim='scope', roles_separator=' ', **options)
    for scope, want in (
        ('reader  writer', ['reader', 'writer']),
        (['a root'], ['a root']),
    ):
        TAP.equal(
            module.login(token=token(payload=claims(scope=scope))).roles,
            want,
            'roles_separator splits strings but not list elements: %r'
            % (scope,),
        )
    module.stop()


def check_demands():
    module = start(jwks_file=path('one.jwks'), user_claim='email')
    for verified, result in (
        (False, 'refused'),
        ('false', 'refused'),
        (0, 'refused'),
        (True, 'ok'),
        ('true', 'ok'),
        (None, 'ok'),
    ):
        check(
            module,
            'with email_verified %r, the result is "%s"' % (verified, result),
            token(payload=claims(email='a@b.example', email_verified=verified)),
            result,
            '"email_verified"' if result == 'refused' else '',
        )
    module.stop()
    module = start(
        jwks_file=path('one.jwks'),
        audience='claviger,etcd',
        required_claims=r'org.id=7,mfa=true,groups=CN=ops\,DC=corp',
    )
    good = dict(
        org={'id': 7},
        mfa=True,
        groups=['x', 'CN=ops,DC=corp'],
        email_verified=False,
    )
    for changes, log in (
        ({}, ''),
        ({'groups': 'CN=ops,DC=corp'}, ''),
        ({'org': {'id': 70}}, '"org.id"'),
        ({'mfa': False}, '"mfa"'),
        ({'mfa': None}, '"mfa"'),
        ({'groups': ['CN=ops']}, '"groups"'),
        ({'aud': 'etcd'}, ''),
        ({'aud': ['other', 'etcd']}, ''),
        ({'aud': 'claviger,etcd'}, '"aud"'),
        ({'aud': ''}, '"aud"'),
    ):
        check(
            module,
            'required claims and two audiences are enforced for %s' % changes,
            token(payload=claims(**dict(good, **changes))),
            'not mine' if log else 'ok',
            log,
        )
    module.stop()


def check_options():
    for name, options in (
        ('no keys', {}),
        (
            'both jwks_file and jwks_url',
            {'jwks_file': path('one.jwks'), 'jwks_url': 'https://a.example'},
        ),
        ('an http URL', {'jwks_url': 'http://a.example'}),
        ('a broken file', {'jwks_file': write('bad', '{"keys": [')}),
        ('discovery by http', {'issuer': 'http://a.example'}),
        ('a file that is no JWKS', {'jwks_file': write('bad2', '{}')}),
        (
            'the algorithm HS256',
            {'jwks_file': path('one.jwks'), 'algorithms': 'RS256,HS256'},
        ),
        (
            'the algorithm none',
            {'jwks_file': path('one.jwks'), 'algorithms': 'none'},
        ),
        (
            'neither audience nor required_claims',
            {'jwks_file': path('one.jwks'), 'audience': ''},
        ),
        (
            'the former option role_prefix',
            {'jwks_file': path('one.jwks'), 'role_prefix': 'kv-'},
        ),
        (
            'a proxy without a port',
            {'issuer': ISSUER, 'proxy': 'http://me:secret@a.example'},
        ),
        (
            'a malformed proxy',
            {'issuer': ISSUER, 'proxy': 'http://me:secret/@a.example:80'},
        ),
        (
            'a SOCKS proxy',
            {'issuer': ISSUER, 'proxy': 'socks5://a.example:1080'},
        ),
        (
            'refetch_seconds=0',
            {'jwks_file': path('one.jwks'), 'refetch_seconds': 0},
        ),
        (
            'a required claim without a value',
            {'jwks_file': path('one.jwks'), 'required_claims': 'a=b,c'},
        ),
        (
            'an empty audience in the list',
            {'jwks_file': path('one.jwks'), 'audience': 'a,'},
        ),
        (
            'both roles_claim and stored_user',
            {
                'jwks_file': path('one.jwks'),
                'roles_claim': 'roles',
                'stored_user': 'on',
            },
        ),
    ):
        module = start(**options)
        TAP.ok(
            not module.started and module.log and 'secret' not in module.log,
            'the module does not start with ' + name,
            module.log,
        )
        module.stop()
    run = try_module(
        'auth_jwt',
        {'jwks_file': path('one.jwks'), 'audience': 'claviger'},
        'token',
        secret=token(),
    )
    TAP.ok(
        run.returncode == 0
        and 'user alice, as stored in the server' in run.stdout,
        'clav_module checks a token from the command line',
        run,
    )


def check_file(one, two):
    clock = claviger.Clock(moves_boottime=True)
    module = start(
        clock,
        jwks_file=write('file.jwks', jwks(one)),
        max_stale_seconds=100,
        refetch_seconds=1,
    )
    first, second = token('rsa'), token('two', 'ES256')
    check(
        module,
        'a token whose key is not in the file is rejected',
        second,
        'not mine',
        'no matching key',
    )
    write('file.jwks', jwks(one, two))
    TAP.ok(
        module.wait_for(lambda: module.login(token=second).result == 'ok'),
        'a key is used after it is added to the file',
    )
    begin = time.monotonic()
    write('file.jwks', jwks(two))
    TAP.ok(
        module.wait_for(lambda: module.rechecks == 1),
        'removing a key from the file triggers a recheck of all clients',
    )
    if claviger.LONG:
        TAP.ok(
            time.monotonic() - begin < claviger.SLOW,
            'the removal of a key from the file is noticed within a second',
        )
    check(
        module,
        'tokens of a key that was removed from the file are rejected',
        first,
        'not mine',
        'removed',
    )
    write('file.jwks', 'garbage')
    TAP.ok(
        module.wait_for(lambda: 'malformed' in module.log),
        'a broken file is reported',
        module.log,
    )
    check(
        module,
        'the previous keys remain in use while the file is malformed',
        second,
        'ok',
    )
    clock.advance(101)
    check(
        module,
        'the keys of a malformed file expire after max_stale_seconds',
        second,
        'unavailable',
        'cannot be read',
    )
    odd = [
        {'kty': 'oct', 'k': 'AAAA'},
        'x',
        {},
        dict(one, use='enc'),
        dict(one, n='AQAB'),
        dict(one, n='A' * 9999),
        dict(two, y=two['x']),
        dict(two, x='AA'),
        dict(one, key_ops=['encrypt']),
        dict(one, alg='RS512'),
    ]
    write('file.jwks', jwks(*odd))
    module.wait_for(lambda: 'key 1 of the JWKS is not used' in module.log)
    check(
        module,
        'malformed and unsuitable keys in a JWKS are ignored',
        second,
        'not mine',
        'removed',
    )
    check(
        module,
        'a key with "alg" is not used for another algorithm',
        first,
        'not mine',
        'no matching key',
    )
    module.stop()


def check_url(one, two):
    state = {'response': (200, jwks(one))}
    clock, is_up = claviger.Clock(moves_boottime=True), threading.Event()
    is_up.set()

    def respond(handler, body):
        is_up.wait()
        return state['response']

    service = Service(respond)
    options = dict(jwks_url=service.url, ca_file=path('ca.pem'))
    first, second, foreign = (
        token('rsa'),
        token('two', 'ES256'),
        token('foreign', 'RS256'),
    )
    module = start(clock, refetch_seconds=100, refresh_seconds=3600, **options)
    check(module, 'a token is verified with keys from jwks_url', first, 'ok')
    check(
        module,
        'a token for another audience is declined without a fetch',
        token('foreign', payload=claims(aud='x')),
        'not mine',
    )
    check(
        module,
        'a token that guesses the next kid is declined',
        token('foreign', kid='two'),
        'not mine',
        'no matching key',
    )
    state['response'] = 200, jwks(one, two)
    TAP.equal(
        [ask_once(module, text) for text in (second, foreign)],
        ['defer'] * 2,
        'new tokens with an unknown key are deferred until refetch_seconds have passed',
    )
    TAP.equal(
        service.requests,
        2,
        'the keys are fetched at the start and for the first unknown key only',
    )
    clock.advance(100)
    check(module, 'a new key is fetched after refetch_seconds', second, 'ok')
    TAP.equal(
        ask_once(module, foreign),
        'not mine',
        'the same fetch settles the other deferred token',
    )
    head, _, signature = foreign.split('.')
    for n in range(1100):
        ask_once(module, '.'.join((head, b64(claims(jti=n)), signature)))
    TAP.equal(
        service.requests, 3, 'unauthenticated clients cannot flood the issuer'
    )
    state['response'] = 200, jwks(dict(jwk_of('foreign', 'RSA', 0), kid='rsa'))
    clock.advance(100)
    check(
        module,
        'a key can be replaced under the same kid',
        token('foreign', kid='rsa'),
        'ok',
    )
    TAP.equal(
        [
            ask_once(module, token(payload=claims(jti=1))),
            ask_once(module, second),
            module.rechecks,
        ],
        ['not mine', 'not mine', 1],
        'tokens of removed keys do not wait for another fetch',
    )
    state['response'] = 200, jwks(one)
    runs = [
        try_module(
            'auth_jwt', dict(options, audience='claviger'), 'token', secret=text
        )
        for text in (first, second)
    ]
    TAP.equal(
        [run.stdout.split(':')[0] for run in runs],
        ['ok', 'not mine'],
        'clav_module waits for the keys',
    )

    for name, wrong in (
        ('status 500', (500, jwks(one))),
        ('a redirect', (302, '')),
        ('no JSON', (200, '<html>')),
        ('a long response', (200, '[' * 300000)),
        ('too many keys', (200, jwks(*[one] * 101))),
    ):
        state['response'] = wrong
        fresh = start(**options)
        check(
            fresh,
            'nobody gets in if the URL responds with ' + name,
            first,
            'unavailable',
            'cannot be read',
        )
        TAP.ok(
            fresh.counts['fetch_failures_total'] > 0, 'the failure is counted'
        )
        fresh.stop()
    state['response'] = 200, jwks(one)
    is_up.clear()
    begin = time.monotonic()
    # longer than the default, so that a lower bound shows that the setting is
    # used
    fresh = start(timeout_ms=3300, **options)
    check(
        fresh,
        'logins fail as unavailable if jwks_url does not respond in time',
        first,
        'unavailable',
        'cannot be read',
    )
    TAP.ok(
        time.monotonic() - begin > 3.2,
        'timeout_ms sets how long the module waits for the keys',
    )
    is_up.set()
    fresh.stop()
    module.stop()
    service.stop()

    service = Service(
        lambda handler, body: (200, jwks(one)), certificate='impostor'
    )
    module = start(**dict(options, jwks_url=service.url))
    check(
        module,
        'keys from a service with an untrusted certificate are not used',
        first,
        'unavailable',
    )
    TAP.equal(
        service.requests,
        0,
        'a service with an untrusted certificate receives no request',
    )
    module.stop()
    service.stop()


def check_hanging_url(one, two):
    """The issuer responds when the test puts a JWKS into the queue."""
    responses, clock = queue.Queue(), claviger.Clock(moves_boottime=True)
    service = Service(lambda handler, body: (200, responses.get()))
    module = start(
        clock,
        jwks_url=service.url,
        ca_file=path('ca.pem'),
        timeout_ms=60000,
        refresh_seconds=100,
        max_stale_seconds=200,
    )
    known, new = token(), token('two', 'ES256')
    TAP.equal(
        ask_once(module, known),
        'defer',
        'a token is deferred during the first fetch',
    )
    responses.put(jwks(one))
    check(module, 'the token is accepted when the keys arrive', known, 'ok')
    clock.advance(100)
    module.wait_for(lambda: service.requests == 2)
    TAP.equal(
        [ask_once(module, known), ask_once(module, new)],
        ['ok', 'defer'],
        'only an unknown key waits for a hanging fetch',
    )
    clock.advance(100)
    TAP.equal(
        ask_once(module, known),
        'defer',
        'a hanging fetch does not extend max_stale_seconds',
    )
    responses.put(jwks(one))
    responses.put(jwks(one, two))
    check(
        module,
        'a fetch that began before a rotation does not reject the new key',
        new,
        'ok',
    )
    clock.advance(100)
    module.wait_for(lambda: service.requests == 4)
    TAP.equal(module.stop(), 0, 'the module exits cleanly during a fetch')
    service.stop()

    module = start(env=SILENT_DNS, issuer=ISSUER, timeout_ms=50)
    check(
        module,
        'timeout_ms also applies to a silent name server',
        known,
        'unavailable',
        'cannot be read',
    )
    module.stop()


def check_proxy(one):
    service = Service(
        lambda handler, body: (
            (
                200
                if handler.headers['Authorization'] == 'Bearer hidden'
                and 'Proxy-Authorization' not in handler.headers
                else 403
            ),
            jwks(one),
        )
    )
    proxy = Proxy('me:secret')
    for password, result in ('secret', 'ok'), ('secret2', 'unavailable'):
        module = start(
            env=dict(claviger.SANITIZER_ENV, **dict(os.environ, no_proxy='*')),
            jwks_url=service.url,
            ca_file=path('ca.pem'),
            bearer_token_file=write('bearer', 'hidden'),
            proxy=proxy.url.replace('//', '//me:%s@' % password),
        )
        check(
            module,
            'with the proxy password %s, the result is "%s"'
            % (password, result),
            token(),
            result,
        )
        TAP.ok(
            'secret' not in module.log + module.method[1],
            'the proxy password is not revealed',
            module.log,
        )
        module.stop()
    TAP.ok(
        proxy.seen and b'hidden' not in proxy.seen,
        'the proxy does not see the bearer token',
    )
    proxy.stop()
    service.stop()


def check_stopped_url(one):
    service = Service(lambda handler, body: (200, jwks(one)))
    clock = claviger.Clock(moves_boottime=True)
    module = start(
        clock,
        jwks_url=service.url,
        ca_file=path('ca.pem'),
        max_stale_seconds=200,
    )
    known, unknown = token(), token('foreign', 'RS256')
    check(module, 'a token is accepted while jwks_url responds', known, 'ok')
    service.stop()
    clock.advance(100)
    check(
        module,
        'a token with an unknown key fails as unavailable while jwks_url is down',
        unknown,
        'unavailable',
        'cannot be read',
    )
    check(module, 'known keys remain valid while jwks_url is down', known, 'ok')
    clock.advance(101)
    check(
        module,
        'known keys expire after jwks_url has been down for max_stale_seconds',
        known,
        'unavailable',
        'cannot be read',
    )
    module.stop()


def check_removal_at_url(one, two):
    state = [jwks(one, two)]
    service = Service(lambda handler, body: (200, state[0]))
    clock = claviger.Clock(moves_boottime=True)
    usual = start(clock, jwks_url=service.url, ca_file=path('ca.pem'))
    check(
        usual,
        'a token is accepted with the default refresh_seconds',
        token(),
        'ok',
    )
    module = start(
        clock, jwks_url=service.url, ca_file=path('ca.pem'), refresh_seconds=100
    )
    check(
        module,
        'a token is accepted while jwks_url lists its key',
        token(),
        'ok',
    )
    state[0] = jwks(two)
    clock.advance(100)
    TAP.ok(
        module.wait_for(lambda: module.rechecks == 1),
        'removing a key from jwks_url triggers a recheck of all clients',
    )
    check(
        module,
        'tokens of a key that was removed from jwks_url are rejected',
        token(),
        'not mine',
        'removed',
    )
    check(
        usual,
        'a removed key remains valid until refresh_seconds have passed',
        token(),
        'ok',
    )
    TAP.equal(
        usual.counts['fetches_total'],
        1,
        'the keys are not fetched again before refresh_seconds have passed',
    )
    usual.stop()
    module.stop()
    service.stop()


def check_discovery(one):
    """Both services have the keys, and note the header Authorization of each
    request."""
    document, seen = {}, []

    def respond(handler, body):
        seen.append(
            (handler.server, handler.path, handler.headers['Authorization'])
        )
        if handler.path == '/realm/.well-known/openid-configuration':
            return 200, json.dumps(document)
        return 200, jwks(dict(one, use='jwt-svid'))

    def discover(name, result, log='', **changes):
        document.update(
            dict(issuer=issuer, jwks_uri=service.url + 'keys'), **changes
        )
        seen.clear()
        module = start(
            issuer=issuer,
            refetch_seconds=100,
            jwks_port=other.server_address[1],
            ca_file=path('ca.pem'),
            bearer_token_file=path('bearer'),
        )
        report = module.login(token=text)
        TAP.ok(
            report.result == result
            and log in module.log
            and 'secret' not in module.log,
            name,
            (report, module.log),
        )
        module.stop()

    service, other, plain = (
        Service(respond),
        Service(respond),
        Service(respond, certificate=None),
    )
    issuer = service.url + 'realm/'
    text = token(payload=claims(iss=issuer))
    write('bearer', 'secret-1\n')
    discover('a SPIFFE key that is found by discovery verifies a token', 'ok')
    first = (
        service,
        '/realm/.well-known/openid-configuration',
        'Bearer secret-1',
    )
    TAP.equal(
        seen,
        [first, (service, '/keys', 'Bearer secret-1')],
        'the issuer gets the bearer token',
    )
    for name, url in (
        ('another port', other.url),
        ('the issuer as user name', service.url[:-1] + '@' + other.url[8:]),
    ):
        discover(
            'discovery follows a jwks_uri on another host: ' + name,
            'ok',
            jwks_uri=url,
        )
        TAP.ok(
            len(seen) == 2
            and seen[1][0] == other
            and 'Bearer' not in str(seen[1][2]),
            'another host in jwks_uri receives no bearer token',
            seen,
        )
    for name, changes, log in (
        ('another issuer', {'issuer': issuer[:-1]}, '"issuer"'),
        ('http', {'jwks_uri': plain.url}, '"jwks_uri"'),
        ('no URL', {'jwks_uri': None}, '"jwks_uri"'),
    ):
        discover(
            'a discovery document is rejected if it names ' + name,
            'unavailable',
            log,
            **changes,
        )
        TAP.equal(
            seen,
            [first],
            'no keys are fetched for a rejected discovery document',
        )
    write('bearer', 'secret\r\nX-Other: 1')
    discover(
        'a bearer token file with two lines is rejected',
        'unavailable',
        'bearer_token_file',
    )
    TAP.equal(seen, [], 'no request is sent with a malformed bearer token')

    write('bearer', 'secret-1')
    module = start(
        jwks_url=other.url,
        ca_file=path('ca.pem'),
        bearer_token_file=path('bearer'),
    )
    module.login(token=text)
    write('bearer', 'secret-2')
    module.login(token=token('foreign'))
    TAP.equal(
        seen,
        [(other, '/', 'Bearer secret-1'), (other, '/', 'Bearer secret-2')],
        'jwks_url gets the current token of the file',
    )
    module.stop()
    for each in (service, other, plain):
        each.stop()


def main():
    make_certificates()
    one, two = make_key('rsa', 'RSA'), make_key('two', 'P-256')
    openssl('genpkey', *RSA, '-out', path('foreign.key'))
    check_algorithms()
    check_vectors()
    check_claims(one)
    check_roles()
    check_demands()
    check_options()
    check_file(one, two)
    check_url(one, two)
    check_hanging_url(one, two)
    check_proxy(one)
    check_stopped_url(one)
    check_removal_at_url(one, two)
    check_discovery(one)
    TAP.done()


main()
