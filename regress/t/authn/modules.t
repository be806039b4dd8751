#!/usr/bin/python3
# check-long: run LONG=1
"""Modules behind HBA rules: the transcript T4, revocation, and modules that
crash or hang."""
import hashlib
import json
import os
import signal
import subprocess
import time
import urllib.request

import claviger
from claviger import Stream, path, text_of, token_of, wait_until, write
from claviger.auth import access, webservice
from claviger.auth.access import told
from claviger.auth.certs import openssl
from claviger.auth.jwts import sign_rs256, url64
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, catch_up, error_of_call

TAP = claviger.Tap()
DENIED = 'etcdserver: permission denied'
FAILED = 'etcdserver: authentication failed, invalid user ID or password'
INVALID = 'etcdserver: invalid auth token'
NOT_CHECKED = 'claviger: the credentials could not be checked, try again'


def make_key(name):
    """An RSA key of the issuer; returns its JWK."""
    openssl('genpkey', '-quiet', '-algorithm', 'RSA', '-out', path(name))
    modulus = (
        openssl('rsa', '-in', path(name), '-noout', '-modulus')
        .decode()
        .strip()
        .split('=')[1]
    )
    return {
        'kty': 'RSA',
        'kid': name,
        'n': url64(bytes.fromhex(modulus)),
        'e': 'AQAB',
    }


def sign(key, **claims):
    return sign_rs256(
        path(key),
        {'iss': 'corp', 'aud': 'kv', 'exp': int(time.time()) + 600, **claims},
        typ='JWT',
        kid=key,
    )


def etcdctl(server, *args):
    return server.etcdctl(*args)[1].strip()


def start(rules, args=(), **options):
    """A server with the users of faults.set_up_auth(), and then with these
    rules."""
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS + list(args), **options
    ).start()
    access.set_up_auth(server)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    root.put(b'ak', b'value')
    root.close()
    claviger.reload(server, hba=rules)
    return server


def processes_of(server, module):
    parent = claviger.auxiliary(server, 'authentica')
    return [
        int(pid)
        for pid in claviger.run(
            'pgrep', '-P', str(parent), '-f', '^claviger: module ' + module
        )[1].split()
    ]


def begin_put(server, token):
    """Returns the call when its backend has passed the token to the
    authenticator."""
    call = Call(Connection(server.port), 'KV/Put', token, key=b'a1')
    catch_up(call.connection)
    return call


def transcript_t4():
    keys = {name: make_key(name) for name in ('one', 'two')}
    jwks = write('jwks', json.dumps({'keys': list(keys.values())}))
    server = start(
        'host root all password\n'
        'host all  all auth_jwt audience=kv jwks_file=%s issuer=corp roles_claim=roles leeway=0\n'
        'host all  all password\n' % jwks
    )
    good = sign('one', sub='eve', roles=['r'])
    write('t', good)
    TAP.equal(
        etcdctl(server, '--user', 'token:' + good, 'get', 'ak'),
        'ak\nvalue',
        'etcdctl can pass a module\'s token as the password of the user "token"',
    )
    TAP.equal(
        etcdctl(server, '--user', good, '--password', 'x', 'get', 'ak'),
        'ak\nvalue',
        "etcdctl can pass a module's token as the user name",
    )
    client = claviger.Client(server, token=good)
    TAP.equal(
        client.range(b'ak').kvs[0].value,
        b'value',
        "a module's token is accepted in gRPC metadata without a login",
    )
    TAP.equal(
        text_of(lambda: client.put(b'b', b'x')),
        DENIED,
        'a write outside the roles that a module granted is denied',
    )
    TAP.equal(
        text_of(lambda: client.put(b'ak', b'x')),
        None,
        'a user who is not stored can write with the roles that a module granted',
    )
    TAP.equal(
        text_of(lambda: client.call('Auth/UserList')),
        DENIED,
        "a module's user without the role root cannot list users",
    )
    TAP.equal(
        text_of(lambda: token_of(server, 'alice', 'alice')),
        None,
        'a password that auth_jwt declines is checked by the next rule',
    )
    for what, bad in (
        ('altered', good[:-8] + 'AAAAAAAA'),
        ('of another issuer', sign('one', sub='eve', iss='other', roles=['r'])),
        ('expired', sign('one', sub='eve', roles=['r'], exp=1000)),
        ('garbage', 'x.y.z'),
    ):
        TAP.equal(
            text_of(lambda: claviger.Client(server, token=bad).range(b'ak')),
            INVALID,
            'a request with an invalid token is rejected: ' + what,
        )
        TAP.equal(
            text_of(lambda: token_of(server, 'token', bad)),
            FAILED,
            'a login with an invalid token is rejected: ' + what,
        )
    big = sign('two', sub='eve', roles=['r'], ballast='x' * 24000)
    TAP.ok(
        32000 < len(big) <= 32768,
        'the large test token (%d bytes) is just below the size limit'
        % len(big),
    )
    TAP.equal(
        [
            text_of(lambda: claviger.Client(server, token=big).range(b'ak')),
            text_of(lambda: token_of(server, 'token', big)),
            text_of(lambda: token_of(server, big, 'x')),
        ],
        [None, None, None],
        'a 32 kB token works as metadata, as a password and as a user name',
    )
    TAP.equal(
        etcdctl(server, '--user', 'token:' + big, 'get', 'ak'),
        'ak\nx',
        'a 32 kB token works with etcdctl',
    )
    root = sign('one', sub='root', roles=['root'])
    TAP.equal(
        [
            text_of(
                lambda: claviger.Client(server, token=root).call(
                    'Auth/UserList'
                )
            ),
            text_of(lambda: token_of(server, 'token', root)),
            text_of(lambda: token_of(server, root, 'x')),
        ],
        [INVALID, FAILED, FAILED],
        "a module's token cannot name root when an earlier rule matches root",
    )
    revocation(server, keys, good)
    server.kill9()


def two_issuers():
    """Rules for everybody, one after the other."""
    rule = 'host all all auth_jwt audience=kv jwks_file=%s issuer=%s roles_claim=roles\n'
    server = start(
        'host root all password\n'
        + ''.join(
            rule
            % (
                write('jwks-' + name, json.dumps({'keys': [make_key(name)]})),
                name,
            )
            for name in ('three', 'four')
        )
    )
    for name in ('three', 'four'):
        token = sign(name, iss=name, sub='eve', roles=['r'])
        TAP.equal(
            [
                text_of(
                    lambda: claviger.Client(server, token=token).range(b'ak')
                ),
                text_of(lambda: token_of(server, 'token', token)),
            ],
            [None, None],
            'with two auth_jwt rules, the server accepts a token of issuer '
            + name,
        )
    server.kill9()


def rules_change():
    """The rule of a module goes: while it is asked, and after it has let
    somebody in."""
    both = 'host root all password\nhost all all naughty\n'
    server = start(
        both,
        [
            '--modules=abac file=' + write('policy', '# none\n'),
            '--module-processes=1',
            '--module-timeout=10m',
        ],
    )
    eve = claviger.Client(server, token=token_of(server, 'eve', 'good'))
    dan = claviger.Client(server, token='naughty-token-of-dan')
    TAP.equal(
        [
            text_of(lambda: eve.put(b'a1', b'x')),
            text_of(lambda: dan.put(b'a1', b'x')),
        ],
        [None, None],
        'both a login and a token that a module accepts can write',
    )
    once = claviger.Client(server, token='naughty-token-of-once')
    watch = Stream(once)
    TAP.ok(
        watch.create(key=b'a').created,
        'a token that its module will later reject opens a watch',
    )
    is_refused = wait_until(
        lambda: text_of(lambda: once.range(b'a')) == INVALID
    )
    eve.put(b'a', b'after the refusal')
    TAP.ok(
        is_refused
        and watch.ended()
        and not any(answer.events for answer in watch.answers.queue),
        'a watch is terminated without further events once its token is rejected',
    )
    (policy,) = processes_of(server, 'abac')
    os.kill(policy, signal.SIGSTOP)
    call = begin_put(server, 'naughty-token-of-ann')
    # naughty works in order, so it has accepted the token, which now waits for
    # abac
    token_of(server, 'eve', 'good')
    claviger.reload(server, hba='host all all password\n')
    assert wait_until(
        lambda: text_of(lambda: token_of(server, 'eve', 'good')) == FAILED
    )
    os.kill(policy, signal.SIGCONT)
    TAP.like(
        str(error_of_call(call)),
        INVALID,
        'a token is rejected if its rule is removed while modules are checking it',
    )
    TAP.ok(
        wait_until(
            lambda: [text_of(lambda: c.put(b'a1', b'x')) for c in (eve, dan)]
            == [INVALID] * 2
        ),
        "a module's users lose access when its rule is replaced by the method password",
    )
    server.kill9()


def revocation(server, keys, good):
    """A key goes: its tokens end, with their watches, long before the recheck
    after a minute."""
    streams = [
        Stream(claviger.Client(server, token=token))
        for token in (good, sign('two', sub='eve', roles=['r']))
    ]
    TAP.ok(
        all(s.create(key=b'ak').created for s in streams),
        'tokens signed with two different keys both open a watch',
    )
    logins = [
        claviger.Client(server, token=token_of(server, *login))
        for login in (('token', good), (good, 'x'))
    ]
    watches = [Stream(client) for client in logins]
    TAP.ok(
        all(w.create(key=b'ak').created for w in watches),
        "a watch opens after a login with a module's token, as etcdctl does it",
    )
    write('jwks', json.dumps({'keys': [keys['two']]}))
    begun = time.monotonic()
    ended = streams[0].ended(1 if claviger.LONG else 20)
    TAP.ok(
        ended,
        'a watch is terminated when the key of its token is removed',
        '%r after %.3f s' % (ended, time.monotonic() - begun),
    )
    print('# revoked after %.0f ms' % ((time.monotonic() - begun) * 1000))
    TAP.equal(
        text_of(lambda: claviger.Client(server, token=good).range(b'ak')),
        INVALID,
        'a token signed with a removed key is rejected',
    )
    TAP.ok(
        all(w.ended() for w in watches),
        'watches opened after a login are terminated when the issuer removes the signing key',
    )
    TAP.equal(
        [text_of(lambda: client.range(b'ak')) for client in logins],
        [INVALID] * 2,
        'tokens returned by a login are rejected when the issuer removes the signing key',
    )
    claviger.Client(server, token=token_of(server, 'root', 'root')).put(
        b'ak', b'later'
    )
    TAP.equal(
        told(streams[1]),
        'later',
        'a watch whose token has a remaining key continues',
    )
    # on a slow machine, the token may expire before its watch is open
    for seconds in 2, 4, 8, 16:
        end = int(time.time()) + seconds
        short = Stream(
            claviger.Client(
                server, token=sign('two', sub='eve', roles=['r'], exp=end)
            )
        )
        is_open = not short.create(key=b'ak').canceled
        if is_open or time.time() < end:
            break
    TAP.ok(is_open, 'a token that is about to expire opens a watch')
    TAP.ok(
        short.ended(seconds + (2 if claviger.LONG else 20)),
        "a watch is terminated when its module's token expires",
    )
    print('# ended %.0f ms after its time' % ((time.time() - end) * 1000))


def revocation_at_url():
    """With the default options, the URL is read at the start and for an unknown
    key, however many clients come."""
    keys = [make_key('five')]
    webservice.make_certificates()
    service = webservice.Service(
        lambda handler, body: (200, json.dumps({'keys': keys}))
    )
    server = start(
        'host root all password\nhost all all auth_jwt audience=kv jwks_url=%s ca_file=%s roles_claim=roles\n'
        % (service.url, claviger.path('ca.pem')),
        ['--module-timeout=10m'],
    )
    token = sign('five', sub='eve', roles=['r'])
    watch = Stream(claviger.Client(server, token=token))
    TAP.ok(
        not watch.create(key=b'ak').canceled,
        'a token whose key comes from jwks_url opens a watch',
    )
    fetches = lambda: claviger.metric(
        server, 'claviger_module_auth_jwt_fetches_total'
    )
    # requests that wait for a stopped process would get further processes
    (process,) = processes_of(server, 'auth_jwt')
    os.kill(process, signal.SIGSTOP)
    calls = [begin_put(server, token) for _ in range(4)]
    token_of(server, 'root', 'root')  # the authenticator has taken them
    os.kill(process, signal.SIGCONT)
    TAP.equal(
        [
            [error_of_call(call) for call in calls],
            processes_of(server, 'auth_jwt'),
            fetches(),
        ],
        [[None] * 4, [process], 1],
        'concurrent clients cause no additional fetch of jwks_url',
    )
    keys[:] = [make_key('six')]
    TAP.ok(
        access.token_works(server, sign('six', sub='eve', roles=['r'])),
        'a token with an unknown key causes a new fetch, and is then accepted',
    )
    TAP.ok(
        watch.ended(),
        'a watch is terminated when its key disappears from jwks_url',
    )
    server.kill9()
    service.stop()


def naughty_modules():
    server = start('host root all password\nhost all all naughty\n')
    claviger.reload(server, conf='module_timeout = 600000;\n')
    log_in = lambda user, password='good': text_of(
        lambda: token_of(server, user, password)
    )
    counter = (
        lambda: b'\nclaviger_module_naughty_logins_total 0\n'
        in urllib.request.urlopen(server.url + '/metrics').read()
    )
    TAP.ok(
        claviger.wait_until(counter),
        "a module's counter appears in /metrics before its first increment",
    )
    TAP.equal(
        [log_in('eve'), log_in('eve', 'bad')],
        [None, FAILED],
        'a module accepts a correct password and rejects a wrong one',
    )
    client = claviger.Client(server, token=token_of(server, 'eve', 'good'))
    TAP.equal(
        [
            text_of(lambda: client.put(b'a1', b'x')),
            text_of(lambda: client.put(b'z', b'x')),
        ],
        [None, DENIED],
        'a login token has exactly the roles that the module granted',
    )
    for user in ('crash', 'end', 'nobody', 'nonsense', 'unavailable'):
        TAP.equal(
            [log_in(user), log_in('eve')],
            [NOT_CHECKED, None],
            'a misbehaving module (%s) fails only the current login' % user,
        )
    TAP.equal(
        [log_in('many-roles'), log_in('eve')],
        [FAILED, None],
        'a login fails if the module grants more roles than fit in its response',
    )
    claviger.reload(server, conf='module_timeout = 1000;\n')
    begun = time.monotonic()
    TAP.equal(
        log_in('hang'),
        NOT_CHECKED,
        'a login fails after module_timeout if the module hangs',
    )
    seconds = time.monotonic() - begun
    TAP.ok(
        seconds > 0.9 and (seconds < 3 * claviger.SLOW or not claviger.LONG),
        'a module that hangs is given all of module_timeout',
        seconds,
    )
    claviger.reload(server, conf='module_timeout = 600000;\n')
    TAP.equal(
        log_in('eve'),
        None,
        'logins work again after a hanging module is killed',
    )
    TAP.ok(
        claviger.metric(server, 'claviger_module_naughty_logins_total') >= 9,
        "/metrics shows the current value of a module's counter",
    )
    log = open(server.log).read()
    TAP.ok(
        'terminated by signal 11' in log and 'not respond in time' in log,
        "the log reports a module's crash and its timeout",
        log[-1500:],
    )
    TAP.equal(
        text_of(lambda: token_of(server, 'root', 'root')),
        None,
        'root logs in by password while a module misbehaves',
    )
    authenticator = claviger.auxiliary(server, 'authentica')
    os.kill(authenticator, 9)
    TAP.ok(
        wait_until(lambda: log_in('eve') is None),
        'a new authenticator starts the module again',
    )
    TAP.equal(
        text_of(lambda: client.put(b'a1', b'x')),
        None,
        'a token from a module login survives a restart of the authenticator',
    )
    modules = lambda *which: set(
        subprocess.run(
            ['pgrep', *which, '-f', '^claviger: module naughty'],
            stdout=subprocess.PIPE,
        ).stdout.split()
    )
    # other tests use this module, too
    own = wait_until(
        lambda: modules('-P', str(claviger.auxiliary(server, 'authentica')))
    )
    TAP.ok(own, 'the module runs in child processes of the authenticator')
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.ok(
        wait_until(lambda: not own & modules()),
        'no module process remains after the server stops',
    )


def long_token_as_name():
    """The time of a search grows with the length, and the client is not
    authenticated yet."""
    server = start(
        'host root all password\nhost /^naughty.*z all reject\nhost all all naughty\n'
    )
    log_in = lambda user: text_of(
        lambda: token_of(server, 'naughty-token-of-' + user, 'x')
    )
    TAP.equal(
        log_in('a' * 1000 + 'z'),
        FAILED,
        'HBA rules match the beginning of a token that is sent as the user name',
    )
    TAP.equal(
        log_in('a' * 1010 + 'z'),
        None,
        'HBA rules see only the first 1024 bytes of a token that is sent as the user name',
    )
    server.stop()
    server = start(
        'host root all password\nhost /(a|aa)+x|z$ all reject\nhost all all naughty\n'
    )
    TAP.equal(
        log_in('aaay'),
        None,
        'the next rule applies when a regular expression finishes without a match',
    )
    TAP.equal(
        log_in('a' * 60 + 'z'),
        FAILED,
        'a reject rule is not skipped when its regular expression reaches the search limit',
    )
    server.stop()


def token_found_by_module():
    """The server takes a name with a password for an ordinary login.  Only the
    module knows that the name is a token."""
    token = 'a-token-of-some-length'
    tokens = write(
        'tokens',
        '%s:eve:clav_console\n' % hashlib.sha256(token.encode()).hexdigest(),
    )
    empty = write('empty', '')
    server = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
    console.set_up(server)

    def log_in(console_user):
        claviger.reload(
            server,
            ident=access.identity_map('clav_console'),
            hba='host root all password\nconsole %s all auth_file tokens=%s map=same\n'
            'host all all auth_file file=%s tokens=%s map=same\n'
            % (console_user, empty, empty, tokens),
        )
        try:
            console.Client(server, token, 'x').close()
        except console.Refused as refused:
            return str(refused)

    TAP.equal(
        log_in('ann'), None, 'the console accepts a token as the user name'
    )
    TAP.like(
        str(log_in('eve')),
        'password authentication failed',
        "a token as the user name does not bypass the console's rule for the tokens of its user",
    )
    console.Client(server).ask("REVOKE TOKEN SECRET '%s'" % token)
    TAP.like(
        str(log_in('ann')),
        'password authentication failed',
        'a revoked token cannot log in as the user name',
    )
    server.stop()


def reload_during_check():
    stop = ('mailbox-replied', 'stop')
    points = claviger.Points([stop])
    server = start(
        'host root all password\nhost all all naughty\n', env=points.env()
    )
    connection = Connection(server.port)
    catch_up(connection)
    backend = claviger.backend_of(server, connection.socket)
    armed = points.arm(*stop, backend)
    has_reply = lambda: not os.path.exists(armed) and claviger.is_stopped(
        backend
    )
    call = Call(connection, 'KV/Range', 'naughty-token-of-eve', key=b'ak')
    # the first reply only says that the token needs a module
    assert wait_until(has_reply)
    points.arm(*stop, backend)
    os.kill(backend, signal.SIGCONT)
    assert wait_until(has_reply)
    claviger.reload(
        server,
        hba='host root all password\nhost ann all reject\nhost all all naughty\n',
    )
    os.kill(backend, signal.SIGCONT)
    TAP.equal(
        error_of_call(call),
        None,
        'a request waits for another check of its token if a reload makes the first one stale',
    )
    connection.close()
    server.stop()


def main():
    transcript_t4()
    two_issuers()
    revocation_at_url()
    rules_change()
    naughty_modules()
    long_token_as_name()
    token_found_by_module()
    reload_during_check()
    TAP.done()


main()
