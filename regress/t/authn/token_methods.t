#!/usr/bin/python3
"""A token from each kind of login, at each kind of HBA rule: it opens no door
that its login would not have opened."""
import json
import os

import claviger
from claviger import Cluster, path, write
from claviger.client import console, httpconn

TAP = claviger.Tap()
# of the password "secret"
HASH = '$6$rounds=1000$saltsalt$LAV5VE5Y7w1d73x1mFNspYWUpazfmwv2SoepNXNKJ/otop/Zok96Hr8Q13LEv0DRY/x8v0/crpIjl8NJSAqXV/'
PASSWORDS = {
    'password',
    'password elsewhere',
    'declined',
    'below an issuer',
    'web password',
}
MODULE = {'module', 'module elsewhere'}
ALL = PASSWORDS | MODULE | {'trust', 'other options', 'web module'}
# Each place has a client address of its own: its methods, and the places whose
# tokens it accepts.
PLACES = {
    'trust': (['trust'], ALL),
    'token': (['token'], ALL),
    'password': (['password'], PASSWORDS),
    'password elsewhere': (['password'], PASSWORDS),
    'module': (['auth_file file={one}', 'password'], MODULE),
    'module elsewhere': (['auth_file file={one}'], MODULE),
    'other options': (['auth_file file={two}'], {'other options'}),
    'declined': (['example password_file={one}', 'password'], {'declined'}),
    'declined, then trust': (
        ['example password_file={one}', 'trust'],
        {'declined'},
    ),
    'below an issuer': (
        ['auth_jwt jwks_file={jwks} issuer=i audience=a', 'password'],
        PASSWORDS,
    ),
    'web password': (['password'], PASSWORDS),
    'web module': (['auth_file file={one}'], {'web module'}),
}
ADDRESS = {place: '127.0.0.%d' % i for i, place in enumerate(PLACES, 2)}
JWKS = write(
    'jwks',
    json.dumps(
        {
            'keys': [
                {
                    'kty': 'OKP',
                    'crv': 'Ed25519',
                    'x': '11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo',
                }
            ]
        }
    ),
)


def configure(member):
    """The paths in the options of modules differ between the members."""
    files = {
        name: write(member.name + name, 'ann:%s\n' % HASH)
        for name in ('one', 'two')
    }
    rules = [
        '%s ann %s %s\n'
        % (
            'console' if 'web' in place else 'host',
            ADDRESS[place],
            method.format(jwks=JWKS, **files),
        )
        for place, (methods, _) in PLACES.items()
        for method in methods
    ]
    rules += [
        'host all 127.0.0.1 password\n',
        'host all %s token\n' % ADDRESS['web module'],
    ]
    member.args += [
        '--hba-file=' + write(member.name + 'hba', ''.join(rules)),
        '--module-login-lifetime=0',
    ]


def post(member, place, url, body, **fields):
    """The response, or None if the request is refused."""
    if 'web' in place:
        fields.update(
            {'Origin': member.web_url, 'Content-Type': 'application/json'}
        )
    status, text = httpconn.post(
        member.web_port if 'web' in place else member.port,
        url,
        json.dumps(body),
        ADDRESS[place],
        **fields,
    )
    return json.loads(text) if status == 200 else None


def token_from(member, place):
    url, name = (
        ('/login', 'user')
        if 'web' in place
        else ('/v3/auth/authenticate', 'name')
    )
    return post(member, place, url, {name: 'ann', 'password': 'secret'})[
        'token'
    ]


def accepts(member, place, token):
    return (
        post(
            member,
            place,
            '/login' if 'web' in place else '/v3/auth/user/list',
            {},
            Authorization=token,
        )
        is not None
    )


for provider in 'simple', 'jwt,sign-method=HS256,ttl=1h,priv-key=' + write(
    'key', 'k' * 32
):
    os.chmod(path('key'), 0o600)
    cluster = Cluster(2, ['--auth-token=' + provider], console=True, web=True)
    for member in cluster:
        configure(member)
    cluster.start()
    console.Client(cluster[0]).ask(
        "CREATE USER ann PASSWORD 'secret' IN ROLE root"
    )
    cluster.enable_auth()
    tokens = {place: token_from(cluster[0], place) for place in ALL}
    for place, (_, accepted) in PLACES.items():
        TAP.equal(
            {
                login
                for login in ALL
                if accepts(cluster[1], place, tokens[login])
            },
            accepted,
            '%s tokens: the rule "%s" at another member accepts only tokens from equivalent logins'
            % (provider.split(',')[0], place),
        )
    cluster.stop()
TAP.done()
