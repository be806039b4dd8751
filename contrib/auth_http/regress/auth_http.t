#!/usr/bin/python3
# build: asan
"""A web service decides who the client is: its responses, its failures, and the
cache."""
import json
import threading
import time

import claviger
from claviger import path
from claviger.auth.modulehost import SILENT_DNS, Module, try_module
from claviger.auth.webservice import Service, make_certificates

TAP = claviger.Tap()
ALICE = {'user': 'alice', 'password': 'secret'}
CACHE_SLOTS = 1024


class Identities:
    """The identity service.  .reply replaces its response, and it responds only
    while .is_up is set."""

    def __init__(self):
        self.reply = None
        self.is_up = threading.Event()
        self.is_up.set()
        self.seen = None

    def __call__(self, handler, body):
        self.is_up.wait()
        self.seen = json.loads(body)
        if self.reply:
            status, content = self.reply
            return status, (
                content
                if isinstance(content, (str, bytes))
                else json.dumps(content)
            )
        if (
            self.seen.get('token') == 'a-token-of-alice'
            or self.seen.get('password') == 'secret'
        ):
            return 200, json.dumps(
                {'user': 'alice', 'roles': ['reader', 'writer']}
            )
        return 403, ''


def check(module, name, result, log='', **login):
    module.log = ''
    report = module.login(**(login or ALICE))
    module.log += report.text
    TAP.ok(
        report.result == result
        and log in module.log
        and 'secret' not in module.log,
        name,
        '%s, log: %s' % (report.result, module.log),
    )
    return report


def check_responses(identities, service):
    module = Module('auth_http', url=service.url, ca_file=path('ca.pem'))
    report = check(
        module, 'a name and password that the service accepts log in', 'ok'
    )
    TAP.equal(
        (report.user, report.is_stored, report.roles, report.expires),
        ('alice', False, ['reader', 'writer'], 0),
        'the user and the roles come from the response of the service',
    )
    for sent, label in ('Alice M.', 'Alice M.'), (7, ''):
        identities.reply = 200, {'user': 'alice', 'label': sent}
        TAP.equal(
            check(
                module, 'a response can have the label %r' % sent, 'ok'
            ).label,
            label,
            'only a string becomes the label',
        )
    identities.reply = None
    TAP.equal(
        identities.seen,
        dict(ALICE, address='192.0.2.7'),
        'the service receives the credentials and the client address',
    )
    check(
        module,
        'a token that the service accepts logs in',
        'ok',
        token='a-token-of-alice',
    )
    TAP.equal(
        identities.seen,
        {'token': 'a-token-of-alice', 'address': '192.0.2.7'},
        'a token is sent to the service in the field "token"',
    )
    check(
        module,
        'a token is accepted as the password of the user "token"',
        'ok',
        user='token',
        password='a-token-of-alice',
    )
    check(
        module,
        'a token is accepted as the user name',
        'ok',
        user='a-token-of-alice',
    )
    check(
        module,
        'a password that the service rejects is refused with a reason',
        'refused',
        'rejected it',
        user='alice',
        password='wrong"}\\',
    )
    TAP.equal(
        identities.seen['password'],
        'wrong"}\\',
        'a password with JSON syntax reaches the service unchanged',
    )
    TAP.equal(len(service.connections), 1, 'all requests used one connection')
    TAP.ok(
        claviger.sends_keepalives(remote=service.server_port),
        'the idle connection has TCP keepalive',
    )
    before = service.requests
    check(
        module,
        'an empty password is rejected',
        'refused',
        'neither',
        user='alice',
    )
    TAP.equal(
        service.requests, before, 'an empty password is not sent to the service'
    )

    later = int(time.time()) + 600
    for name, reply, want in (
        (
            'the service can name a stored user and an expiry time',
            {'user': 'bob', 'stored': True, 'expires': later},
            ('ok', 'bob', True, [], later),
        ),
        (
            'a string in "roles" is a single role',
            {'user': 'bob', 'roles': 'Linux root users'},
            ('ok', 'bob', False, ['Linux root users'], 0),
        ),
        (
            'the service can name a user without roles',
            {'user': 'bob', 'stored': False},
            ('ok', 'bob', False, [], 0),
        ),
    ):
        identities.reply = 200, reply
        report = module.login(**ALICE)
        TAP.equal(
            (
                report.result,
                report.user,
                report.is_stored,
                report.roles,
                report.expires,
            ),
            want,
            name,
        )
    check_bad_responses(identities, module)
    module.stop()


def check_bad_responses(identities, module):
    good = {'user': 'alice', 'roles': ['reader']}
    for name, status, reply, result, log in (
        ('status 401', 401, good, 'refused', 'rejected it'),
        ('status 404', 404, good, 'not mine', ''),
        ('status 500', 500, good, 'unavailable', 'status 500'),
        ('status 201', 201, good, 'unavailable', 'status 201'),
        ('a redirect', 302, good, 'unavailable', 'status 302'),
        ('nothing', 200, '', 'unavailable', 'malformed'),
        ('a list', 200, [good], 'unavailable', 'malformed'),
        (
            'half a response',
            200,
            '{"user": "alice"',
            'unavailable',
            'malformed',
        ),
        (
            'two users',
            200,
            '{"user": "alice", "user": "root"}',
            'unavailable',
            'malformed',
        ),
        ('no user', 200, {'roles': ['root']}, 'unavailable', '"user"'),
        ('an empty user', 200, {'user': ''}, 'unavailable', '"user"'),
        (
            'a zero byte in the name',
            200,
            {'user': 'root\0x'},
            'unavailable',
            '"user"',
        ),
        (
            'a long name',
            200,
            {'user': 'x' * 1025},
            'refused',
            'longer than 1024 bytes',
        ),
        (
            'roles that are numbers',
            200,
            dict(good, roles=['root', 1]),
            'unavailable',
            '"roles"',
        ),
        (
            'a name that is too long for a role',
            200,
            dict(good, roles=['x' * 1025]),
            'ok',
            '',
        ),
        (
            'more roles than fit',
            200,
            dict(good, roles=['x%d' % i for i in range(7000)]),
            'refused',
            'exceed 60 kB',
        ),
        (
            '"stored" as text',
            200,
            dict(good, stored='false'),
            'unavailable',
            '"stored"',
        ),
        (
            '"expires" as text',
            200,
            dict(good, expires='never'),
            'unavailable',
            '"expires"',
        ),
        (
            '"expires" in the past',
            200,
            dict(good, expires=1),
            'refused',
            'expired',
        ),
        ('10000 brackets', 200, '[' * 10000, 'unavailable', 'malformed'),
        (
            'more than 64 kB',
            200,
            json.dumps(good) + ' ' * 65536,
            'unavailable',
            'longer than 65536 bytes',
        ),
    ):
        identities.reply = status, reply
        check(
            module,
            'a login has the expected result if the service responds with '
            + name,
            result,
            log,
        )
    identities.reply = None


def check_failures(identities, service):
    # longer than the default, so that a lower bound shows that the setting is
    # used
    module = Module(
        'auth_http', url=service.url, ca_file=path('ca.pem'), timeout_ms=3300
    )
    identities.is_up.clear()
    begin = time.monotonic()
    check(
        module,
        'a login fails as unavailable if the service does not respond in time',
        'unavailable',
        'did not respond',
    )
    TAP.ok(
        time.monotonic() - begin > 3.2,
        'timeout_ms sets how long the module waits for the service',
    )
    identities.is_up.set()
    check(module, 'logins succeed again once the service responds', 'ok')
    module.stop()

    module = Module(
        'auth_http', env=SILENT_DNS, url='https://id.example', timeout_ms=50
    )
    check(
        module,
        'a silent name server does not block the process that holds the cache',
        'unavailable',
        'Resolving timed out',
    )
    module.stop()

    module = Module('auth_http', url=service.url)
    check(
        module,
        'a service with a certificate from an untrusted CA is not used',
        'unavailable',
        'certificate',
    )
    module.stop()
    impostor = Service(identities, certificate='impostor')
    module = Module('auth_http', url=impostor.url, ca_file=path('ca.pem'))
    check(
        module,
        'a service with a self-signed certificate is not used',
        'unavailable',
        'certificate',
    )
    TAP.equal(
        impostor.requests,
        0,
        'a service with an untrusted certificate receives no password',
    )
    module.stop()
    impostor.stop()


def check_protocol(identities):
    service = Service(identities)
    service.tls.set_alpn_protocols(['h2', 'http/1.1'])
    module = Module('auth_http', url=service.url, ca_file=path('ca.pem'))
    check(
        module,
        'HTTP/2 is not negotiated, because curl would reuse its connection after a timeout',
        'ok',
    )
    module.stop()
    service.stop()


def check_client_certificate(identities):
    service = Service(identities, client_ca='ca')
    options = dict(url=service.url, ca_file=path('ca.pem'))
    module = Module(
        'auth_http',
        cert_file=path('client.pem'),
        key_file=path('client.key'),
        **options,
    )
    check(
        module,
        'the module presents its client certificate to the service',
        'ok',
    )
    module.stop()
    module = Module('auth_http', **options)
    check(
        module,
        'a login fails if the service requires a client certificate and there is none',
        'unavailable',
        'did not respond',
    )
    module.stop()
    service.stop()


def check_cache_capacity(identities):
    service = Service(identities, certificate=None)
    clock = claviger.Clock(moves_boottime=True)
    module = Module('auth_http', clock, url=service.url, cache_seconds=86400)

    def accepted(users):
        return [
            n
            for n in users
            if module.login(user='u%d' % n, password='secret').result == 'ok'
        ]

    users = range(CACHE_SLOTS + 2)
    accepted(users[:2])
    clock.advance(1)
    accepted(users[2:3])
    identities.reply = 200, {
        'user': 'alice',
        'expires': int(clock.time()) + 100,
    }
    check(module, 'a response that will expire in the cache is accepted', 'ok')
    clock.advance(101)
    identities.reply = None
    accepted(users[3:])
    identities.reply = 403, ''
    TAP.equal(
        sorted(set(users) - set(accepted(users))),
        [0, 1],
        'the cache drops only its oldest responses, and only when it is full',
    )
    identities.reply = None
    module.stop()
    service.stop()


def check_cache(identities):
    service = Service(identities, certificate=None)
    clock = claviger.Clock(moves_boottime=True)
    module = Module('auth_http', clock, url=service.url, cache_seconds=1000)
    for _ in range(3):
        check(module, 'repeated logins with the same credentials succeed', 'ok')
    TAP.equal(
        service.requests,
        1,
        'cached credentials cause only one request to the service',
    )
    check(
        module,
        'another password is not accepted from the cache',
        'refused',
        user='alice',
        password='other',
    )
    check(
        module,
        'a wrong password is rejected a second time',
        'refused',
        user='alice',
        password='other',
    )
    check(
        module,
        'the same credentials are accepted from another address',
        'ok',
        address='192.0.2.8',
        **ALICE,
    )
    TAP.equal(
        service.requests,
        4,
        'wrong passwords and new addresses each cause a request to the service',
    )
    identities.reply = 403, ''
    clock.advance(800)
    check(module, 'a cached response remains valid for cache_seconds', 'ok')
    clock.advance(200)
    check(
        module, 'a cached response is not used after cache_seconds', 'refused'
    )
    identities.reply = 200, {
        'user': 'alice',
        'expires': int(clock.time()) + 100,
    }
    check(module, 'a response with an expiry time is accepted', 'ok')
    identities.reply = 200, {
        'user': 'bob',
        'roles': ['%036d' % i for i in range(200)],
    }
    check(
        module,
        'a response with 200 groups is accepted',
        'ok',
        user='bob',
        password='x',
    )
    identities.reply = 403, ''
    check(
        module,
        'a response with 200 groups is cached',
        'ok',
        user='bob',
        password='x',
    )
    clock.advance(100)
    check(
        module, 'a cached response is not used after its expiry time', 'refused'
    )
    module.stop()
    identities.reply = None

    modules = [
        Module('auth_http', clock, url=service.url, **options)
        for options in (
            {'on_failure': 'cached', 'stale_seconds': 1000},
            {'cache_seconds': 100},
            {},
        )
    ]
    for module in modules:
        module.login(**ALICE)
    revoked = {'user': 'bob', 'password': 'secret'}
    for kind, reply in ('an expired', {'user': 'bob', 'expires': 1}), (
        'a malformed',
        {'user': 1},
    ):
        check(
            modules[0],
            'on_failure=cached: a login is accepted before %s response' % kind,
            'ok',
            **revoked,
        )
        identities.reply = 200, reply
        modules[0].login(**revoked)
        identities.reply = 500, ''
        check(
            modules[0],
            'on_failure=cached: %s response discards the older one' % kind,
            'unavailable',
            **revoked,
        )
        identities.reply = None
    modules[0].login(**revoked)
    identities.reply = 403, ''
    check(
        modules[0],
        'on_failure=cached: the service is asked while it responds',
        'refused',
        **revoked,
    )
    service.stop()
    clock.advance(100)
    check(
        modules[0],
        'on_failure=cached: an older response is used while the service is down',
        'ok',
        'older response',
    )
    check(
        modules[0],
        'on_failure=cached: a user who was rejected later cannot log in',
        'unavailable',
        'did not respond',
        **revoked,
    )
    check(
        modules[0],
        'on_failure=cached: another password is not accepted',
        'unavailable',
        user='alice',
        password='other',
    )
    check(
        modules[1],
        'on_failure=refuse: nobody gets in after cache_seconds',
        'unavailable',
        'did not respond',
    )
    check(
        modules[2],
        'without a cache, logins fail while the service is down',
        'unavailable',
        'did not respond',
    )
    clock.advance(900)
    check(
        modules[0],
        'on_failure=cached: a response is not used after stale_seconds',
        'unavailable',
        'did not respond',
    )
    for module in modules:
        module.stop()
    identities.reply = None


def check_options(service):
    for options, log in (
        ({}, 'missing'),
        ({'url': 'http://192.0.2.1/'}, 'clear text'),
        ({'url': 'http://127.0.0.1.a.example/'}, 'clear'),
        ({'url': 'http://127.0.0.1@a.example/'}, 'clear text'),
        ({'url': 'ftp://127.0.0.1/'}, 'must be a URL'),
        ({'url': 'file:///etc/passwd'}, 'must be a URL'),
        ({'url': '127.0.0.1'}, 'must be a URL'),
        ({'url': service.url, 'timeout_ms': 0}, 'between'),
        ({'url': service.url, 'on_failure': 'allow'}, 'refuse or'),
        ({'url': service.url, 'credentials': 'all'}, 'tokens or both'),
        (
            {'url': service.url, 'cert_file': path('client.pem')},
            'must be set together',
        ),
    ):
        module = Module('auth_http', **options)
        TAP.ok(
            not module.started and log in module.log,
            'the module does not start with %s' % options,
            module.log,
        )
        module.stop()
    for options in (
        {'url': 'http://localhost/'},
        {'url': 'http://[::1]/'},
        {'url': 'http://a.example', 'insecure': 'on'},
    ):
        module = Module('auth_http', **options)
        TAP.ok(
            module.started, 'the module starts with %s' % options, module.log
        )
        module.stop()
    for options in {}, {'credentials': 'passwords'}, {'credentials': 'tokens'}:
        module = Module(
            'auth_http',
            url='https://me:secret@a.example/login?key=secret@b',
            **options,
        )
        TAP.equal(
            module.method,
            (options.get('credentials', 'both'), 'https://a.example/login'),
            'the module declares its credentials, and its URL without secrets: %s'
            % options,
        )
        module.stop()
    run = try_module(
        'auth_http',
        {'url': service.url, 'ca_file': path('ca.pem')},
        'login',
        'alice',
        secret='secret',
    )
    TAP.equal(
        (run.returncode, run.stdout),
        (0, 'ok: user alice, roles: reader writer\n'),
        'clav_module performs a login from the command line',
    )


def main():
    make_certificates()
    identities = Identities()
    service = Service(identities)
    check_responses(identities, service)
    check_failures(identities, service)
    check_protocol(identities)
    check_client_certificate(identities)
    check_cache(identities)
    check_cache_capacity(identities)
    check_options(service)
    service.stop()
    TAP.done()


main()
