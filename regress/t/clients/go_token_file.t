#!/usr/bin/python3
"""A service that uses the Go code in doc/applications/clients.md loses nothing
when its tokens expire.

An argument names a directory whose go.mod and go.sum select another release of
the client.
"""
import json
import os
import re
import shutil
import subprocess
import sys
import time

import claviger
from claviger import path, write
from claviger.auth.certs import Authority
from claviger.auth.jwts import SigningKey
from claviger.deployment import document
from claviger.workload import goclient

HERE = os.path.dirname(os.path.abspath(__file__))
TAP = claviger.Tap()
KEY = SigningKey()
LIFETIME = 5 * claviger.SLOW


def build():
    """Compile the manual's code together with the service that calls it."""
    os.mkdir(path('go'))
    for name in 'go.mod', 'go.sum':
        shutil.copy(
            os.path.join(
                sys.argv[1] if sys.argv[1:] else goclient.SOURCE, name
            ),
            path('go'),
        )
    shutil.copy(os.path.join(HERE, 'go_token_file.go'), path('go'))
    write(
        'go/manual.go',
        'package main\n'
        + re.search(
            r'^```go\n(.*?)^```',
            document.read('applications/clients.md'),
            re.M | re.S,
        )[1],
    )
    return goclient.build(path('go'), path('service'))


def renew_token():
    """Replace the token file, and return the new token."""
    token = KEY.sign(
        dict(
            iss='pods', aud='kv', sub='web', exp=int(time.time() + LIFETIME) + 1
        )
    )
    write('token', token + '\n')
    return token


def renew_until(condition):
    """Keep the token file fresh until the condition holds.  False if it never
    does, or if the service fails."""
    return (
        claviger.wait_until(
            lambda: renew_token()
            and (service.poll() is not None or condition()),
            60,
            0.2,
        )
        and service.poll() is None
    )


def is_working():
    """Does the service write, get the event, and renew its lease after that?"""
    revision = root.range(b'a').header.revision
    return renew_until(
        lambda: any(
            int(n) > revision
            for n in re.findall(r'renewed at revision (\d+)', output())
        )
    )


def output():
    with open(path('output')) as file:
        return file.read()


if not TAP.equal(build(), '', 'the code in the manual compiles'):
    TAP.done()
ca = Authority()
certificate, key = ca.issue('server')
rules = write(
    'hba',
    'hostssl root all cert\nhostssl all all auth_jwt issuer=pods audience=kv leeway=0 jwks_file=%s\n'
    % write('jwks', json.dumps({'keys': [KEY.jwk]})),
)
server = claviger.Server(
    [
        '--cert-file',
        certificate,
        '--key-file',
        key,
        '--trusted-ca-file',
        ca.ca,
        '--client-cert-optional',
        '--initial-auth',
        '--hba-file',
        rules,
    ],
    scheme='https',
).start()
root = claviger.Client(server, ca.ca, *ca.issue('root'))
root.call('Auth/RoleAdd', name='shop')
root.call(
    'Auth/RoleGrantPermission',
    name='shop',
    perm=dict(permType='READWRITE', key=b'a'),
)
root.call('Auth/UserAdd', name='web', options=dict(no_password=True))
root.call('Auth/UserGrantRole', user='web', role='shop')

renew_token()
with open(path('output'), 'w') as log:
    service = subprocess.Popen(
        [path('service'), server.url, ca.ca, path('token')],
        stdout=log,
        stderr=log,
    )
TAP.ok(is_working(), 'the service logs in with its token file', output())
for n in 1, 2, 3:
    # This token expires no earlier than those of the service's streams.
    probe = claviger.Client(server, ca.ca, token=renew_token())
    TAP.ok(
        renew_until(
            lambda: claviger.text_of(lambda: probe.range(b'a'))
            == 'etcdserver: invalid auth token'
        )
        and is_working(),
        'no write, event or lease is lost when the token expires (round %d)'
        % n,
        output(),
    )
print('# %d writes' % root.range(b'a').header.revision)
service.kill()
TAP.done()
