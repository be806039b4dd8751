#!/usr/bin/python3
"""Users whom a module names: they are never taken for stored users, and they
may be in many groups."""
import json
import os
import subprocess
import time
import uuid

import claviger
from claviger import Stream, path, text_of, token_of, wait_until, write
from claviger.auth import access
from claviger.auth.certs import openssl
from claviger.auth.jwts import sign_rs256, url64
from claviger.auth.webservice import Service
from claviger.client import console, jsonclient

TAP = claviger.Tap()
DENIED = 'etcdserver: permission denied'
FAILED = 'etcdserver: authentication failed, invalid user ID or password'
INVALID = 'etcdserver: invalid auth token'
RULES = '''host +root,+barred all reject
host all,+clav_console,+clav_status all auth_jwt audience=kv jwks_file=%(jwks)s issuer=groups roles_claim=roles
host all all auth_jwt audience=kv jwks_file=%(jwks)s issuer=stored
host /^web all auth_http url=%(url)s
host all all naughty
'''
ENTRA = [str(uuid.UUID(int=i)) for i in range(200)]
ACTIVE_DIRECTORY = [
    'CN=SG-Application-Platform-Team-%03d,OU=Security Groups,OU=Europe,DC=corp,DC=example,DC=com'
    % i
    for i in range(200)
]


def sign(user, *roles, issuer='groups'):
    claims = {
        'iss': issuer,
        'aud': 'kv',
        'exp': int(time.time()) + 3600,
        'sub': user,
        'roles': roles,
    }
    return sign_rs256(path('key'), claims)


def answer_login(handler, body):
    """The web service of auth_http."""
    user = json.loads(body).get('user')
    roles = {
        'web': ACTIVE_DIRECTORY + ['r'],
        'webmaster': ['unwanted', 'r'],
    }.get(user)
    return (
        (404, '')
        if roles is None
        else (200, json.dumps({'user': user, 'roles': roles}))
    )


def read_with(token, server=None):
    """The error of a Range with the token in its metadata."""
    client = claviger.Client(server or SERVER, token=token)
    try:
        return text_of(lambda: client.range(b'a'))
    finally:
        client.close()


def set_rules(text, server=None):
    claviger.reload(
        server or SERVER,
        hba='local root trust\n'
        + text % {'jwks': path('jwks'), 'url': SERVICE.url},
    )


def check_refusal(what, token, reason):
    """In the metadata and in a login."""
    position = os.path.getsize(SERVER.log)
    TAP.equal(
        [read_with(token), text_of(lambda: token_of(SERVER, 'token', token))],
        [INVALID, FAILED],
        "a module's token is rejected in requests and in logins: " + what,
    )
    TAP.ok(
        wait_until(lambda: SERVER.log_since(position).count(reason) == 2),
        'the log gives the reason for a rejected token: ' + reason,
        SERVER.log_since(position),
    )


def test_stored_names():
    check_refusal(
        'root without roles', sign('root'), 'a stored user has this name'
    )
    check_refusal(
        'the name of another stored user',
        sign('alice', 'r'),
        'a stored user has this name',
    )
    TAP.equal(
        text_of(lambda: token_of(SERVER, 'alice', 'good')),
        FAILED,
        "a module's password login cannot give roles to a stored user's name",
    )
    TAP.equal(
        read_with(sign('alice', issuer='stored')),
        None,
        "a module's token without roles of its own may identify a stored user",
    )


def test_user_added():
    """The name becomes that of a stored user while the user of a module works
    with it."""
    clients = [
        claviger.Client(SERVER, token=token)
        for token in (sign('eve', 'r'), token_of(SERVER, 'eve', 'good'))
    ]
    watches = [Stream(client) for client in clients]
    TAP.ok(
        not any(watch.create(key=b'a').canceled for watch in watches),
        "a module's user can watch with a JWT and with a login token",
    )
    lease = clients[0].call('Lease/LeaseGrant', TTL=600)
    clients[0].put(b'a1', lease=lease.ID)
    TAP.equal(
        ROOT.ask('SELECT owner FROM leases'),
        [['eve']],
        "a module's user is listed as the owner of its lease",
    )
    ROOT.ask("CREATE USER eve PASSWORD 'eve'")
    TAP.equal(
        [
            text_of(lambda: call(client))
            for client in clients
            for call in (
                lambda c: c.range(b'a'),
                lambda c: c.put(b'a', b'').header.revision,
            )
        ],
        [INVALID] * 4,
        "creating a stored user invalidates the tokens of a module's user with that name",
    )
    TAP.ok(
        all(
            wait_until(
                lambda: watch.is_over.is_set()
                or (not watch.answers.empty() and watch.get().canceled)
            )
            for watch in watches
        ),
        "creating a stored user terminates the watches of a module's user with that name",
    )
    TAP.equal(
        ROOT.ask('SELECT owner FROM leases'),
        [[None]],
        "a new stored user does not inherit the lease of a module's user",
    )
    TAP.equal(
        ROOT.ask("SELECT username, author_kind FROM keys WHERE key = 'a1'"),
        [['eve', 'module']],
        "a new stored user does not become the author of a module user's key",
    )


def test_user_deleted():
    ROOT.ask("CREATE USER bob PASSWORD 'bob' IN ROLE r")
    claviger.Client(SERVER, token=sign('bob', issuer='stored')).put(
        b'a-secret', b''
    )
    TAP.ok(
        wait_until(
            lambda: 'a-secret' in str(ROOT.ask('SUGGEST ROLE FOR USER bob'))
        ),
        "SUGGEST ROLE shows a key that a stored user wrote with a module's token",
    )
    ROOT.ask('DROP USER bob')
    TAP.equal(
        ROOT.ask(
            "SELECT username, author_kind FROM keys WHERE key = 'a-secret'"
        ),
        [['bob', 'user']],
        'a deleted user remains the author of its key',
    )
    bob = console.Client(SERVER, 'token', sign('bob', 'r', 'clav_console'))
    TAP.equal(
        bob.error('SUGGEST ROLE FOR USER bob'),
        '42501',
        "a module's user cannot see the key usage of a deleted user with the same name",
    )
    TAP.equal(
        bob.ask("SELECT * FROM memberships WHERE role = 'r'"),
        [['bob', 'r', None, 'source', None]],
        "a module's user sees the roles from its token in memberships",
    )
    TAP.equal(
        bob.value('SELECT current_user'),
        'bob',
        'current_user returns the name that the module supplied',
    )


def console_roles(token):
    try:
        return console.Client(SERVER, 'token', token).ask(
            'SELECT role FROM memberships'
        )
    except (console.Refused, ConnectionError) as error:
        return str(error)


def test_many_groups():
    for what, groups in (
        ('Entra', ENTRA),
        ('Active Directory', ACTIVE_DIRECTORY),
    ):
        token = sign('carol', 'r', 'clav_console', 'clav_status', *groups)
        gateway = jsonclient.JsonClient(SERVER, token=token)
        TAP.equal(
            [
                read_with(token),
                text_of(lambda: token_of(SERVER, 'token', token)),
                text_of(lambda: token_of(SERVER, token, 'x')),
                text_of(lambda: gateway.put(b'a', b'')),
            ],
            [None] * 4,
            'a token with 200 %s groups (%d bytes) works as metadata, password, user name and header'
            % (what, len(token)),
        )
        roles = console_roles(token)
        TAP.ok(
            roles[-2:] == [['clav_status'], ['r']] and len(roles) <= 3,
            'a token with 200 groups works at the console, which lists only existing roles',
            roles,
        )
    run = subprocess.run(
        [
            'etcdctl',
            '--endpoints',
            SERVER.endpoint,
            '--user',
            'token:' + token,
            'put',
            'a',
            'x',
        ],
        env=claviger.etcdctl_environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    TAP.equal(run.stdout, 'OK\n', 'a token with 200 groups works with etcdctl')
    TAP.equal(
        text_of(
            lambda: claviger.Client(
                SERVER, token=token_of(SERVER, 'web', 'x')
            ).range(b'a')
        ),
        None,
        'a login works when auth_http returns 200 groups',
    )
    check_refusal(
        'a group that only an HBA rule names',
        sign('carol', 'r', 'barred', *ENTRA),
        'HBA rule',
    )


def test_groups_that_become_roles():
    """The server asks about a token again after a minute; these changes count
    sooner."""
    client = claviger.Client(
        SERVER, token=sign('carol', 'r', 'late', 'unwanted', *ENTRA)
    )
    token = token_of(SERVER, 'webmaster', 'x')
    TAP.equal(
        text_of(lambda: client.range(b'z')),
        DENIED,
        'a group without a matching role grants no permission',
    )
    ROOT.ask("CREATE ROLE late; GRANT READ ON KEY 'z' TO late")
    TAP.ok(
        wait_until(lambda: text_of(lambda: client.range(b'z')) is None, 20),
        "a token's group takes effect once a role with that name is created",
    )
    set_rules('host +unwanted all reject\n' + RULES)
    TAP.ok(
        wait_until(lambda: text_of(lambda: client.range(b'z')) == INVALID, 20),
        'a new HBA rule that rejects a group invalidates a JWT with that group',
    )
    TAP.ok(
        wait_until(lambda: read_with(token) == INVALID, 20),
        'a new HBA rule that rejects a group invalidates a login token with that group',
    )


def test_rule_about_a_group():
    """The server forgets a group that is no role, so a module cannot tell who
    is in it."""
    write('abac', 'deny read key a for role contractors\n')
    server = claviger.Server(
        claviger.CHEAP_LOGINS + ['--modules=abac file=' + path('abac')],
        console=True,
    ).start()
    access.set_up_auth(server)
    set_rules(RULES, server)

    def read(*groups):
        return read_with(sign('carol', 'r', *groups), server)

    TAP.ok(
        wait_until(lambda: read('contractors', *ENTRA[100:]) == DENIED),
        'an abac deny rule for a nonexistent role denies a member of that group',
    )
    TAP.ok(
        '"contractors", which does not exist' in server.log_since(0),
        'the log names the nonexistent role in an abac rule',
    )
    console.Client(server, path=server.socket_path).ask(
        'CREATE ROLE contractors'
    )
    TAP.equal(
        [read('contractors'), read()],
        [DENIED, None],
        'once the role exists, an abac deny rule affects only members of that group',
    )
    server.stop()


def test_permanent_refusals():
    for role in ENTRA[:30]:
        ROOT.ask('CREATE ROLE "%s"' % role)
    check_refusal(
        'too many stored roles',
        sign('carol', *ENTRA),
        'more than 1024 bytes together',
    )
    check_refusal(
        'a long name', sign('x' * 1025, 'r'), 'name is longer than 1024 bytes'
    )
    check_refusal(
        'a stored user who does not exist',
        sign('carol', issuer='stored'),
        'no stored user has this name',
    )
    set_rules(RULES.replace('naughty', 'password'))
    for what, token, reason in (
        ('too long', 'x' * 33000, 'longer than 32768 bytes'),
        (
            'of an unknown issuer',
            sign('carol', issuer='other'),
            'neither the server nor a module recognizes the token',
        ),
    ):
        position = os.path.getsize(SERVER.log)
        TAP.ok(
            read_with(token) == INVALID
            and wait_until(lambda: reason in SERVER.log_since(position)),
            'the log gives the reason for rejecting a token that is ' + what,
            SERVER.log_since(position),
        )


openssl('genpkey', '-algorithm', 'RSA', '-out', path('key'))
MODULUS = (
    openssl('rsa', '-in', path('key'), '-noout', '-modulus')
    .decode()
    .strip()
    .split('=')[1]
)
write(
    'jwks',
    json.dumps(
        {
            'keys': [
                {'kty': 'RSA', 'n': url64(bytes.fromhex(MODULUS)), 'e': 'AQAB'}
            ]
        }
    ),
)
SERVICE = Service(answer_login, certificate=None)
SERVER = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
access.set_up_auth(SERVER)
set_rules(RULES)
ROOT = console.Client(SERVER, path=SERVER.socket_path)
test_stored_names()
test_user_added()
test_user_deleted()
test_many_groups()
test_groups_that_become_roles()
test_rule_about_a_group()
test_permanent_refusals()
TAP.done()
