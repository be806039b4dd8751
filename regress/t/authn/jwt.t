#!/usr/bin/python3
"""Transcript T3: signed tokens (JWT), with etcdctl and openssl as the other
side.

What a token must be is tested by t_token_jwt; here a running server makes,
checks and refuses them, exchanges keys, and goes on without its authenticator.
"""
import hashlib
import hmac
import json
import os
import signal
import subprocess
import time

import grpc

import claviger
from claviger import error_of, token_of, wait_until
from claviger.auth import access
from claviger.auth.certs import openssl
from claviger.auth.jwts import unb64
from claviger.auth.jwts import url64 as b64

TAP = claviger.Tap()
S = grpc.StatusCode
BAD_TOKEN = (S.UNAUTHENTICATED, 'etcdserver: invalid auth token')
VERIFY_ONLY = (S.UNKNOWN, 'auth: token signing attempted with verify-only key')
BAD_LOGIN = (
    S.INVALID_ARGUMENT,
    'etcdserver: authentication failed, invalid user ID or password',
)
DIR = claviger.TMP


def path(name):
    return os.path.join(DIR, name)


def make_keys(name, *options):
    openssl('genpkey', *options, '-out', path(name + '.key'))
    openssl(
        'pkey',
        '-in',
        path(name + '.key'),
        '-pubout',
        '-out',
        path(name + '.pub'),
    )


def rs256(name, header, claims):
    """A token that openssl signs."""
    text = (
        b64(json.dumps(header).encode())
        + '.'
        + b64(json.dumps(claims).encode())
    )
    return (
        text
        + '.'
        + b64(
            openssl(
                'dgst',
                '-sha256',
                '-sign',
                path(name + '.key'),
                data=text.encode(),
            )
        )
    )


def es256(claims):
    text = b64(b'{"alg":"ES256"}') + '.' + b64(json.dumps(claims).encode())
    der = openssl(
        'dgst', '-sha256', '-sign', path('ec.key'), data=text.encode()
    )
    r_len = der[3]
    r, s = der[4 : 4 + r_len], der[6 + r_len :]
    return text + '.' + b64(r[-32:].rjust(32, b'\0') + s[-32:].rjust(32, b'\0'))


def start(options):
    return claviger.Server(
        args=['--auth-token', 'jwt,' + options] + claviger.CHEAP_LOGINS
    ).start()


def read_with(server, token):
    client = claviger.Client(server, token=token)
    try:
        return error_of(lambda: client.range(b'a'))
    finally:
        client.close()


def check_transcript(server):
    before = int(time.time())
    token = token_of(server, 'alice', 'alice')
    head, claims, signature = token.split('.')
    TAP.equal(
        json.loads(unb64(head)),
        {'alg': 'RS256', 'typ': 'JWT'},
        "the JWT header is the same as etcd's",
    )
    claims = json.loads(unb64(claims))
    TAP.ok(
        sorted(claims)
        == ['clav_cluster', 'clav_method', 'exp', 'jti', 'revision', 'username']
        and claims['username'] == 'alice'
        and before <= claims['exp'] - 600 <= time.time() + 1,
        "the JWT contains etcd's claims, and expires after the configured TTL",
        claims,
    )
    with open(path('signature'), 'wb') as file:
        file.write(unb64(signature))
    said = openssl(
        'dgst',
        '-sha256',
        '-verify',
        path('one.pub'),
        '-signature',
        path('signature'),
        data=token.rsplit('.', 1)[0].encode(),
    )
    TAP.equal(
        said,
        b'Verified OK\n',
        "openssl verifies the server's JWT with the public key",
    )
    ctl = subprocess.run(
        [
            'etcdctl',
            '--endpoints',
            'http://127.0.0.1:%d' % server.port,
            '--user',
            'alice:alice',
            'put',
            'a',
            'b',
        ],
        env=claviger.etcdctl_environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    TAP.equal(ctl.stdout, 'OK\n', 'etcdctl logs in and writes with a JWT')
    return claims


def check_refusals(server, claims):
    head = {'alg': 'RS256', 'typ': 'JWT'}
    good = rs256('one', head, claims)
    TAP.equal(
        read_with(server, good),
        None,
        "a JWT that openssl signed with the server's key is accepted",
    )
    with open(path('one.pub'), 'rb') as file:
        public = file.read()
    text = b64(b'{"alg":"HS256","typ":"JWT"}') + '.' + good.split('.')[1]
    for name, token in (
        ('expired', rs256('one', head, dict(claims, exp=int(time.time()) - 1))),
        (
            'altered',
            good[:-8]
            + ('AAAAAAAA' if not good.endswith('AAAAAAAA') else 'BBBBBBBB'),
        ),
        (
            'alg none',
            b64(b'{"alg":"none","typ":"JWT"}') + '.' + good.split('.')[1] + '.',
        ),
        (
            'HS256 with the RSA public key',
            text
            + '.'
            + b64(hmac.new(public, text.encode(), hashlib.sha256).digest()),
        ),
        ('of another key', rs256('two', head, claims)),
        (
            'of a user who does not exist',
            rs256('one', head, dict(claims, username='nobody')),
        ),
        (
            'with a name that is a number',
            rs256('one', head, dict(claims, username=1)),
        ),
        (
            'with a revision before the password',
            rs256('one', head, dict(claims, revision=0)),
        ),
        (
            'with a revision from the future',
            rs256('one', head, dict(claims, revision=10**6)),
        ),
        (
            'of another cluster',
            rs256('one', head, dict(claims, clav_cluster=1)),
        ),
        (
            'of an etcd with the same key',
            rs256(
                'one',
                head,
                {k: claims[k] for k in ('exp', 'revision', 'username')},
            ),
        ),
        ('a simple token', access.made_up_token(5)),
        ('empty', ''),
        ('of 60 kB', good + 'A' * 60000),
    ):
        error = read_with(server, token)
        TAP.ok(
            error == BAD_TOKEN or len(token) > 60000 and error is not None,
            'an invalid JWT is rejected: ' + name,
            error,
        )


def check_invalidation(server, claims):
    """A change of one user's credentials ends that user's tokens only."""
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    bob = claviger.Client(server, token=token_of(server, 'bob', 'bob'))
    both = lambda: (
        error_of(lambda: alice.range(b'a')),
        error_of(lambda: bob.range(b'a')),
    )
    TAP.equal(
        both(),
        (None, None),
        'the JWTs of two users both work before any change',
    )
    root.call('Auth/UserAdd', name='carol', password='carol')
    TAP.equal(both(), (None, None), 'adding a user invalidates no token')
    root.call('Auth/UserChangePassword', name='alice', password='new')
    TAP.equal(
        both(),
        (BAD_TOKEN, None),
        'a new password invalidates the tokens of its user only',
    )
    old = rs256('one', {'alg': 'RS256', 'typ': 'JWT'}, claims)
    TAP.equal(
        read_with(server, old),
        BAD_TOKEN,
        'a JWT from before a password change is rejected on a new connection',
    )
    root.call('Auth/UserChangePassword', name='alice', password='alice')
    for client in (root, alice, bob):
        client.close()


def check_death(server):
    """Clients that are logged in do not need the authenticator."""
    client = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    client.put(b'a', b'first')
    victim = claviger.auxiliary(server, 'authentica')
    os.kill(victim, signal.SIGSTOP)
    TAP.equal(
        [error_of(lambda: client.put(b'a', b'%d' % i)) for i in range(20)],
        [None] * 20,
        'writes continue while the authenticator is stopped',
    )
    os.kill(victim, signal.SIGKILL)
    TAP.equal(
        error_of(lambda: client.put(b'a', b'x')),
        None,
        'writes continue after the authenticator is killed',
    )
    TAP.ok(
        wait_until(
            lambda: claviger.auxiliary(server, 'authentica')
            not in (None, victim)
        ),
        'a killed authenticator is restarted',
    )
    TAP.equal(
        read_with(server, token_of(server, 'alice', 'alice')),
        None,
        'the restarted authenticator serves logins',
    )
    client.close()


def check_exchange(server, claims):
    """Both keys are valid while they are exchanged; no restart."""
    new = rs256('two', {'alg': 'RS256', 'typ': 'JWT'}, claims)
    old = rs256('one', {'alg': 'RS256', 'typ': 'JWT'}, claims)
    keys = {name: open(path(name + '.pub')).read() for name in ('one', 'two')}

    def install(public, private):
        for target, text in (
            ('jwt.pub', public),
            ('jwt.key', open(path(private + '.key')).read()),
        ):
            with open(path(target + '.new'), 'w') as file:
                file.write(text)
            os.rename(path(target + '.new'), path(target))
        server.process.send_signal(signal.SIGHUP)

    install(keys['one'] + keys['two'], 'one')
    TAP.ok(
        wait_until(lambda: read_with(server, new) is None),
        'a JWT signed with an added key is accepted after a reload',
    )
    TAP.equal(
        read_with(server, old),
        None,
        'a JWT signed with the first key stays valid after a key is added',
    )
    install(keys['two'], 'two')
    TAP.ok(
        wait_until(lambda: read_with(server, old) == BAD_TOKEN),
        'a JWT signed with a removed key is rejected',
    )
    TAP.equal(
        read_with(server, token_of(server, 'alice', 'alice')),
        None,
        'new JWTs are signed with the new key after a rotation',
    )
    position = os.path.getsize(server.log)
    install('rubbish', 'one')
    TAP.ok(
        wait_until(
            lambda: 'keeping the previous JWT keys'
            in server.log_since(position)
        ),
        'an invalid key file is reported in the log',
    )
    TAP.equal(
        read_with(server, new),
        None,
        'the previous keys stay in force after an invalid key file is loaded',
    )
    status, output = claviger.try_reload(server)
    TAP.ok(
        status == 1 and 'jwt.pub' in output,
        'clav_ctl reload fails and names the invalid key file',
        output,
    )


def check_verify_only():
    server = start('sign-method=ES256,pub-key=' + path('ec.pub'))
    client = claviger.Client(server)
    lease = client.call('Lease/LeaseGrant', TTL=2).ID
    client.put(b'leased', b'x', lease=lease)
    client.close()
    access.set_up_auth(server)
    TAP.equal(
        error_of(lambda: token_of(server, 'alice', 'alice')),
        VERIFY_ONLY,
        'a server with only a public key issues no tokens',
    )
    claims = {
        'username': 'root',
        'revision': 100,
        'exp': int(time.time()) + 3600,
    }
    token = es256(claims)
    root = claviger.Client(server, token=token)
    TAP.equal(
        error_of(lambda: root.range(b'a')),
        None,
        'a server with only a public key accepts JWTs that others have signed',
    )
    TAP.ok(
        wait_until(lambda: not root.range(b'leased').kvs),
        'leases expire on a server with only a public key',
    )
    root.call('Auth/UserChangePassword', name='root', password='new')
    TAP.equal(
        read_with(server, token),
        BAD_TOKEN,
        'a new password invalidates a token whose revision was ahead',
    )
    TAP.equal(
        read_with(server, es256(dict(claims, revision=10**15))),
        BAD_TOKEN,
        'a JWT with a huge revision cannot outlast a password change',
    )
    root.close()
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


def check_families():
    """The other families of algorithms; the transcript uses RS256."""
    make_keys('ed', '-algorithm', 'ED25519')
    openssl('rand', '-hex', '-out', path('secret.key'), '32')
    for method, key in (
        ('PS256', 'one'),
        ('ES256', 'ec'),
        ('HS256', 'secret'),
        ('EdDSA', 'ed'),
    ):
        server = start(
            'sign-method=%s,priv-key=%s' % (method, path(key + '.key'))
        )
        access.set_up_auth(server)
        token = token_of(server, 'alice', 'alice')
        head, claims, signature = token.split('.')
        forged = '.'.join(
            [head, b64(unb64(claims).replace(b'alice', b'root')), signature]
        )
        TAP.equal(
            (
                json.loads(unb64(head))['alg'],
                read_with(server, token),
                read_with(server, forged),
            ),
            (method, None, BAD_TOKEN),
            'the server issues and accepts %s tokens, and rejects an altered one'
            % method,
        )
        server.kill9()


def check_bad_settings():
    for options, text in (
        ('sign-method=RS256', 'key'),
        ('sign-method=none,pub-key=x', 'sign-method'),
        ('sign-method=RS256,pub-key=/nowhere', '/nowhere'),
        ('sign-method=ES256,pub-key=' + path('one.pub'), 'ES256'),
    ):
        run = subprocess.run(
            [
                claviger.program('claviger'),
                '--data-dir',
                path('never'),
                '--auth-token',
                'jwt,' + options,
                '--listen-client-urls',
                'http://127.0.0.1:%d' % claviger.free_port(),
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=60,
        )
        TAP.ok(
            run.returncode != 0 and text in run.stdout,
            'the server refuses to start with ' + options.replace(DIR, ''),
            run.stdout[-300:],
        )


def main():
    for name in ('one', 'two'):
        make_keys(name, '-algorithm', 'RSA', '-pkeyopt', 'rsa_keygen_bits:2048')
    make_keys('ec', '-algorithm', 'EC', '-pkeyopt', 'ec_paramgen_curve:P-256')
    for suffix in ('.pub', '.key'):
        with (
            open(path('one' + suffix)) as source,
            open(path('jwt' + suffix), 'w') as target,
        ):
            target.write(source.read())
    server = start(
        'pub-key=%s,priv-key=%s,sign-method=RS256,ttl=10m'
        % (path('jwt.pub'), path('jwt.key'))
    )
    access.set_up_auth(server)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    root.call('Auth/UserAdd', name='bob', password='bob')
    root.call('Auth/UserGrantRole', user='bob', role='r')
    root.close()
    TAP.equal(
        error_of(lambda: token_of(server, 'alice', 'wrong')),
        BAD_LOGIN,
        'a login with a wrong password is rejected',
    )
    claims = check_transcript(server)
    check_refusals(server, claims)
    check_invalidation(server, claims)
    check_death(server)
    check_exchange(
        server,
        json.loads(unb64(token_of(server, 'alice', 'alice').split('.')[1])),
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    check_verify_only()
    check_families()
    check_bad_settings()
    TAP.done()


main()
