#!/usr/bin/python3
# build: asan
"""Several sources of identity: each has its own names and roles, and none
depends on another."""
import hashlib
import json
import random
import re
import threading
import time

import claviger
from claviger import path, write
from claviger.auth import access
from claviger.auth.certs import openssl
from claviger.auth.jwts import sign_rs256, url64
from claviger.auth.webservice import Service, make_certificates
from claviger.client import console, httpconn
from claviger.client.rawgrpc import Call, Connection, error_of_call

TAP = claviger.Tap()
RESERVED = {'root', 'clav_snapshot', 'clav_console'}
# is the user an administrator?
STORED = {
    'root': True,
    'admin': True,
    'app': False,
    'a:app': False,
    'a:admin': True,
    'b:ops': True,
    'a:kv-root': True,
    'b:app': False,
}
# reloads must be free to give these names to any source
QUALIFIED_ADMINS = '"a:admin", "b:ops", "a:kv-root"'
INVALID = 'etcdserver: invalid auth token'
RESUME = threading.Event()


def post(url, body, **fields):
    return json.loads(
        httpconn.post(
            SERVER.port, '/v3/' + url, json.dumps(body), '127.0.0.1', **fields
        )[1]
    )


def login(name, password):
    return post('auth/authenticate', {'name': name, 'password': password}).get(
        'token'
    )


def read(token):
    """The error of a Range, or None."""
    return post('kv/range', {'key': 'YQ=='}, Authorization=token).get('message')


def configure(rules, maps=''):
    """Returns the output of clav_ctl reload."""
    status, output = claviger.try_reload(
        SERVER, hba='local root trust\n' + rules + '\n', ident=maps + '\n'
    )
    assert status == 0, output
    return output


def last_event(rpc):
    """The last event of this kind since the previous call.  With audit_required
    it is written before the response."""
    return [
        event
        for event in map(json.loads, AUDIT.readlines())
        if event.get('rpc') == rpc
    ][-1]


def sign(user, *groups, **claims):
    return sign_rs256(
        path('key'),
        {
            'iss': 'people',
            'aud': 'kv',
            'exp': int(time.time()) + 3600,
            'sub': user,
            'groups': groups,
            **claims,
        },
    )


def answer(handler, body):
    """The service at /NAME accepts the credentials that secret() has made for
    NAME.  The query can make it fail."""
    SEEN.append(body.decode())
    source, _, fault = handler.path[1:].partition('?')
    if fault == 'hang':
        RESUME.wait()
    if fault:
        return 500, ''
    request = json.loads(body)
    owner, user, groups = SECRETS.get(
        request.get('token') or request.get('password'), (None, None, None)
    )
    if owner != source:
        return 404, ''
    return 200, json.dumps(
        {'user': user, 'roles': groups, 'stored': groups is None}
    )


def secret(source, user, groups):
    """A token or password.  Without groups, the source reports a stored user."""
    text = hashlib.sha256(repr((source, user, groups)).encode()).hexdigest()
    SECRETS[text] = source, user, groups
    return text


def service(source, credentials='tokens'):
    return 'auth_http url=%s%s credentials=%s timeout_ms=60000' % (
        SERVICE.url,
        source,
        credentials,
    )


def claims(target, name):
    """Does a line with this third column claim the name?"""
    prefix, is_open, _ = target.partition(r'\1')
    return (
        ':' in prefix
        and target[0] != '+'
        and (name.startswith(prefix) if is_open else name == target)
    )


def expected_identity(sources, source, subject, groups):
    """(name, roles) or None, according to doc/access/hba.md.  The other sources
    enter only through the names that their maps claim."""
    users, lines = sources[source]

    def targets(kind, name):
        for pattern, target in lines:
            if pattern.startswith('group:') != (kind == 'group:'):
                continue
            pattern = pattern[len(kind) :]
            match = (
                re.search(pattern[1:], name)
                if pattern[0] == '/'
                else pattern == name
            )
            if match:
                text = target.lstrip('+')
                yield target[0] == '+', (
                    text.replace(r'\1', match[1]) if r'\1' in text else text
                ), text

    if lines:
        found = [
            *targets('', subject),
            *(
                each
                for group in groups or ()
                for each in targets('group:', group)
            ),
        ]
    else:
        found = [
            (False, subject, r'\1'),
            *(
                (True, group, group if '+' + group in users else r'\1')
                for group in groups or ()
            ),
        ]
    roles = sorted(
        {
            text
            for is_role, text, form in found
            if is_role and (form == text or text not in RESERVED)
        }
    )
    name, form = next(
        ((text, form) for is_role, text, form in found if not is_role),
        (None, None),
    )
    is_stored = groups is None and not roles
    if name is None or (is_stored and name not in STORED):
        return None
    claimants = [
        other
        for other in sources
        if any(claims(target, name) for _, target in sources[other][1])
    ]
    if len(claimants) == 1:
        if claimants != [source] or not claims(form, name):
            return None
    elif name in STORED and not is_stored:
        return None
    elif STORED.get(name) and not (
        form == name or name in users or '+root' in users
    ):
        return None
    return name, None if is_stored else roles


def test_generated():
    chance = random.Random(claviger.SEED)
    names = [
        'ann',
        'app',
        'root',
        'admin',
        'a:app',
        'b:ann',
        'a:admin',
        'b:ops',
        '+root',
        '+b-ops',
        'group:ops',
        'kv-root',
        'kv-admin',
        'ops',
        'snapshot',
        'clav_snapshot',
        'kv-clav_console',
    ]
    wrong, outcomes = [], set()
    for name in QUALIFIED_ADMINS.split(', '):
        ROOT.ask('CREATE USER %s IN ROLE root' % name)
    ROOT.ask('CREATE USER "b:app"')
    for _ in range(claviger.scaled(20)):
        sources = {}
        for source in chance.sample('abc', 3):
            lines = [
                ('/^(.*)$', source + r':\1'),
                ('/^(.*)$', source + r':\1'),
                chance.choice(
                    [
                        ('/^(.*)$', r'a:\1'),
                        ('/^kv-(.*)$', r'a:kv-\1'),
                        ('ann', 'b:ops'),
                        ('/^b(.*)$', r'a\1'),
                    ]
                ),
                ('/^(.*)$', r'\1'),
                ('/^kv-(.*)$', r'\1'),
                ('ann', 'root'),
                ('ops', 'admin'),
                ('/^(a.*)$', '+' + source + r'-\1'),
                ('/^kv-(.*)$', r'+\1'),
                ('group:ops', '+%s-ops' % source),
                ('group:/^kv-(.*)$', r'+\1'),
                ('group:/^(.*)$', r'+clav_\1'),
                ('group:admin', '+root'),
                ('group:/^op', '+clav_console'),
            ]
            sources[source] = (
                [
                    'all',
                    *chance.sample(
                        ['root', 'admin', '+root', '+clav_snapshot'],
                        chance.choice([0, 0, 1]),
                    ),
                ],
                chance.sample(lines, chance.choice([0, 3, 5, 7])),
            )
        ROOT.ask('REVOKE root FROM ' + QUALIFIED_ADMINS)
        configure(
            '\n'.join(
                'host %s all %s %s'
                % (
                    ','.join(users),
                    service(source, 'both'),
                    'map=' + source if lines else '',
                )
                for source, (users, lines) in sources.items()
            ),
            '\n'.join(
                '%s %s %s' % (source, *line)
                for source in sources
                for line in sources[source][1]
            ),
        )
        ROOT.ask('GRANT root TO ' + QUALIFIED_ADMINS)
        for _ in range(40):
            source, subject = chance.choice('abc'), chance.choice(names)
            groups = chance.choice([None, chance.sample(names, 5)])
            token = login(
                chance.choice(['token', 'somebody']),
                secret(source, subject, groups),
            )
            event = last_event('Auth/Authenticate')
            found = token and (event['name'], event.get('roles'))
            expected = expected_identity(sources, source, subject, groups)
            is_admin = bool(expected) and (
                STORED.get(expected[0], False) or 'root' in (expected[1] or ())
            )
            outcomes.add(
                expected
                and (
                    expected[1] is None,
                    expected[0] in STORED,
                    bool(
                        STORED.get(expected[0])
                        or RESERVED & set(expected[1] or ())
                    ),
                )
            )
            if (
                found != expected
                or token
                and (
                    read(token) == INVALID
                    or event['issuer'] != SERVICE.url + source
                    or is_admin
                    != (
                        'users'
                        in post('auth/user/list', {}, Authorization=token)
                    )
                )
            ):
                wrong.append(
                    (sources, source, subject, groups, found, expected)
                )
    TAP.equal(
        wrong[:1],
        [],
        "with generated rules and maps, a credential gets exactly what its own source's map gives (seed %d)"
        % claviger.SEED,
    )
    TAP.equal(
        len(outcomes),
        7,
        'the generated cases include refusals, and users who are stored, external or both, with and without privileges',
    )
    ROOT.ask('DROP USER ' + QUALIFIED_ADMINS)


def test_audit_and_denials():
    rules = 'host all all %s map=people\nhost all all password' % JWT
    maps = 'people /^(.*)@corp$ corp:\\1\npeople group:staff +r\n'
    TAP.equal(
        configure(rules, maps).strip(),
        'settings reloaded',
        'a source with names of its own causes no warning',
    )
    token = sign('ann@corp', 'staff', 'ops')
    client = claviger.Client(SERVER, token=token)
    for rpc, act in ('Auth/Authenticate', lambda: login('token', token)), (
        'Connection/Login',
        lambda: client.range(b'a'),
    ):
        act()
        event = last_event(rpc)
        TAP.equal(
            [
                event.get(name)
                for name in ('hba_line', 'issuer', 'subject', 'roles')
            ],
            [2, 'people', 'ann@corp', ['r']],
            rpc
            + ' names the rule, the issuer, the original name and the roles',
        )
    configure(rules, maps + 'people group:ops +ops')
    client.range(b'a')
    TAP.equal(
        last_event('Connection/Login')['roles'],
        ['ops', 'r'],
        'a token whose roles change gets another login event',
    )
    for token, reason in (
        (sign('ann@corp', exp=1), 'it has expired'),
        (sign('ann@corp', aud='wiki'), 'it is for another audience ("aud")'),
        (sign('eve'), 'user "eve": the name is not mapped'),
    ):
        TAP.equal(
            [read(token), login('token', token), login(token, 'x')],
            [INVALID, None, None],
            'the client does not learn that ' + reason,
        )
        TAP.equal(
            ROOT.ask(
                "SELECT module FROM denials WHERE rule = 'line 2: %s'" % reason
            )[-1:],
            [['auth_jwt']],
            'denials shows that ' + reason,
        )
        TAP.equal(
            [
                event.get('rule')
                for event in map(json.loads, AUDIT.readlines())
                if event.get('decision') == 'denied'
            ],
            ['line 2: ' + reason] * 3,
            'the audit shows for requests and logins that ' + reason,
        )
        texts = (
            str(ROOT.ask('SELECT * FROM denials'))
            + SERVER.log_since(0)
            + open(path('audit')).read()
        )
        TAP.ok(
            not any(part in texts for part in token.split('.')),
            'no part of that token is revealed',
        )
    TAP.ok(
        'line 3, method password'
        in str(ROOT.ask("EXPLAIN ACCESS app READ KEY 'a'")),
        'EXPLAIN ACCESS skips a rule whose map cannot yield the user',
    )
    TAP.equal(
        [
            row[1]
            for row in ROOT.ask("EXPLAIN WHO CAN READ KEY 'a'")
            if not row[0]
        ],
        ['r'],
        'WHO CAN lists only roles that a map can give',
    )
    configure(
        'host all all %s map=people\nhostssl all all password clientcert=sufficient'
        % service('a?error', 'passwords'),
        maps,
    )
    TAP.equal(
        ROOT.ask("EXPLAIN ACCESS app READ KEY 'a' WITH TLS")[-1][-1],
        'PERMITTED',
        'EXPLAIN ACCESS considers the certificate of a user whose password would go to a module',
    )
    TAP.equal(
        [login('app', 'pw'), last_event('Auth/Authenticate')['rule']],
        [None, 'line 2: the module is unavailable'],
        'the audit shows which rule has failed a password',
    )
    TAP.ok(
        'lines 2 and 3 can yield the same user names'
        in configure(
            'host all all %s map=people\nhost all all %s'
            % (JWT, JWT.replace('jwks issuer=people', 'jwks2 issuer=other')),
            maps,
        ),
        'a reload warns about sources that share names',
    )
    # with another key file, the second rule would be another issuer, and would
    # not wait for a slow first one
    configure('host all all %s map=people\nhost all all %s' % (JWT, JWT), maps)
    TAP.equal(
        read(sign('eve', 'r')),
        INVALID,
        'a token that a map has refused does not reach a later rule',
    )
    configure('host all all %s' % JWT)
    TAP.equal(
        read(sign('eve', 'r')), None, 'the later rule alone accepts that token'
    )


def test_withdrawal():
    rule = 'host all all %s map=a' % service('a', 'passwords')
    configure(rule, 'a /^(.*)$ a:\\1\na group:staff +r')
    token = login('ann', secret('a', 'ann', ['staff']))
    configure(
        'host all all %s map=b\n%s\nhost all all %s map=b'
        % (JWT, rule, service('b', 'passwords')),
        'b x y\na /^(.*)$ a:\\1\na group:staff +r',
    )
    TAP.equal(
        read(token),
        None,
        "other sources and their maps do not affect the token of a module's login",
    )
    configure(rule, 'a /^(.*)$ a:\\1\na group:ops +ops\na group:staff +r')
    TAP.equal(
        read(token), None, 'neither does a line of its own map for another role'
    )
    for more in '', '\nhost all all token':
        configure(rule + more, 'a /^(.*)$ a:\\1\na group:ops +r')
        TAP.equal(
            read(token),
            INVALID,
            'a change of its own map invalidates that token'
            + (more and ', even above a token rule'),
        )
    # both rules are one source, which has the identity of the first
    rules = (
        'host all 192.0.2.0/24 {0}\nhost %s all {0}\nhost all all token'.format(
            service('a', 'passwords')
        )
    )
    configure(rules % 'all,+clav_snapshot')
    tokens = [
        login('ann', secret('a', 'ann', groups))
        for groups in (['r'], ['r', 'clav_snapshot'])
    ]
    before = list(map(read, tokens))
    configure(rules % 'all')
    TAP.equal(
        [before, list(map(read, tokens))],
        [[None, None], [None, INVALID]],
        'a token is invalid once no rule of its source names its predefined role',
    )
    configure(
        'host all all %s map=a' % service('a', 'both'),
        'a boss app\na /^(.*)$ \\1',
    )
    for role in 'root', 'clav_snapshot':
        clients = [
            claviger.Client(SERVER, token=login(name, secret('a', user, None)))
            for user in ('app', 'boss')
            for name in ('token', user)
        ]
        for client in clients:
            client.range(b'a')
        ROOT.ask('GRANT %s TO app' % role)
        TAP.equal(
            [
                claviger.text_of(lambda: client.range(b'a'))
                for client in clients
            ],
            [INVALID] * 2 + [None] * 2,
            'once a user has %s, only the tokens from a literal line of the map remain valid'
            % role,
        )
        ROOT.ask('REVOKE %s FROM app' % role)
    configure('host all all %s\nhost all all naughty' % service('a?error'))
    # the cases above may have used up the log lines of 127.0.0.1
    connection = Connection(SERVER.port, source='127.0.0.2')

    def read_again():
        return error_of_call(
            Call(
                connection,
                'etcdserverpb.KV/Range',
                'naughty-token-of-forgotten',
                key=b'a',
            )
        )

    assert read_again() is None
    claviger.wait_until(read_again)
    TAP.ok(
        claviger.wait_until(
            lambda: 'a token of user forgotten is no longer valid'
            in SERVER.log_since(0)
        ),
        "a recheck notices that an issuer has forgotten its token, although another issuer fails",
    )
    connection.close()


def test_deferral():
    """The issuer's keys do not arrive, so the module defers its tokens."""
    RESUME.clear()
    keys = Service(
        lambda *_: RESUME.wait() and (200, open(path('jwks')).read())
    )
    configure(
        'host all all %s\nhost all all auth_jwt issuer=slow audience=kv roles_claim=groups jwks_url=%s ca_file=%s timeout_ms=60000\n'
        'host ann,app all %s' % (service('a'), keys.url, path('ca.pem'), JWT)
    )
    SEEN.clear()
    call = claviger.Client(SERVER).stub('KV/Range')
    tokens = [sign('ann', 'r', iss=issuer) for issuer in ('slow', 'people')]
    deferred, other = [
        call.future(
            claviger.pb.RangeRequest(key=b'a'), metadata=[('token', token)]
        )
        for token in tokens
    ]
    TAP.equal(
        [other.exception(), deferred.done()],
        [None, False],
        'a deferred token does not hold up another on its connection',
    )
    RESUME.set()
    TAP.equal(
        deferred.exception(),
        None,
        'the deferred token is accepted when the keys arrive',
    )
    TAP.equal(
        [read(sign('app', 'r')), read(sign('bo', 'r')), SEEN],
        [INVALID, INVALID, []],
        "a web service does not see other issuers' JWTs, even if they are refused",
    )


def test_outage():
    """A module that hangs does not time out during this test, so a client that
    waits for it fails."""
    name = 'a-name-as-long-as-a-token'
    ROOT.ask('CREATE USER "%s" PASSWORD \'pw\' IN ROLE r' % name)
    rules = 'host all all %s\nhost all all %s\nhost all all password' % (
        JWT,
        service('b'),
    )
    configure(rules)
    withdrawn = login(name, 'pw')
    ROOT.ask('ALTER USER "%s" PASSWORD \'new\'' % name)
    old, token = login(name, 'new'), sign('ann', 'r')
    for fault in 'error', 'hang':
        configure('host all all %s\n%s' % (service('a?' + fault), rules))
        TAP.equal(
            [
                read(old),
                read(login(name, 'new')),
                read(secret('b', 'bob', ['r'])),
                read(token),
                login('token', token),
                login(token, 'x'),
            ],
            [None] * 4 + [token] * 2,
            fault
            + ' of an issuer: passwords, their tokens and the tokens of a later rule work',
        )
        TAP.equal(
            read(sign('ann', 'r', exp=1)),
            INVALID,
            fault + " of an issuer: another issuer's refusal is final",
        )
        TAP.equal(
            read(withdrawn),
            INVALID,
            fault
            + " of an issuer: a client with a withdrawn token of the server is told to log in",
        )
    RESUME.set()
    configure(
        'host all all %s\nhost all all %s\n%s'
        % (service('a?error'), service('a'), rules)
    )
    TAP.ok(
        'could not be checked' in read(secret('a', 'ann', ['r'])),
        'a later rule with the same source does not stand in for one that fails',
    )


openssl('genpkey', '-algorithm', 'RSA', '-out', path('key'))
MODULUS = (
    openssl('rsa', '-in', path('key'), '-noout', '-modulus')
    .decode()
    .strip()
    .split('=')[1]
)
for file in 'jwks', 'jwks2':
    write(
        file,
        json.dumps(
            {
                'keys': [
                    {
                        'kty': 'RSA',
                        'n': url64(bytes.fromhex(MODULUS)),
                        'e': 'AQAB',
                    }
                ]
            }
        ),
    )
JWT = (
    'auth_jwt jwks_file=%s issuer=people audience=kv roles_claim=groups'
    % path('jwks')
)
make_certificates()
SECRETS = {}
SEEN = []
SERVICE = Service(answer, certificate=None)
for provider in 'simple', 'jwt,sign-method=RS256,priv-key=' + path('own'):
    openssl('genpkey', '-algorithm', 'RSA', '-out', path('own'))
    SERVER = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--modules=audit_log file=' + write('audit', ''),
            '--audit-required',
            '--module-timeout=60000',
            '--auth-token=' + provider,
        ],
        console=True,
    ).start()
    AUDIT = open(path('audit'))
    access.set_up_auth(SERVER)
    configure('')
    ROOT = console.Client(SERVER, path=SERVER.socket_path)
    ROOT.ask(
        'CREATE USER admin IN ROLE root; CREATE USER app IN ROLE r; CREATE USER "a:app"'
    )
    if provider == 'simple':
        test_generated()
        test_audit_and_denials()
        test_withdrawal()
        test_deferral()
    RESUME.clear()
    test_outage()
    SERVER.stop()
TAP.done()
