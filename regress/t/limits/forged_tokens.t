#!/usr/bin/python3
"""Forged JWTs wait in a fair queue, so a client at another address passes them.

The authenticator is stopped while the tokens arrive.  Its log shows the order
in which it checks them.
"""
import base64
import hashlib
import hmac
import http.client
import json
import os
import re
import signal

import claviger
from claviger.auth import access

TAP = claviger.Tap()
FLOOD = 20
SECRET = os.urandom(16).hex().encode()
KEY = claviger.path('secret')
with open(KEY, 'wb') as key_file:
    key_file.write(SECRET)
# the point ignores the error, and only reports that a backend has sent its
# request
SENT = ('mailbox-sent', 'error:1')
POINTS = claviger.Points([SENT])
SERVER = claviger.Server(
    [
        '--auth-token=jwt,sign-method=HS256,priv-key=' + KEY,
        '--log-level=debug',
        '--first-request-timeout=0',
    ]
    + claviger.CHEAP_LOGINS,
    env=POINTS.env(),
).start()


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b'=')


def expired_token(secret):
    text = (
        b64(b'{"alg":"HS256"}')
        + b'.'
        + b64(b'{"exp":1,"revision":1,"username":"alice"}')
    )
    return text + b'.' + b64(hmac.new(secret, text, hashlib.sha256).digest())


class Connection(http.client.HTTPConnection):
    def __init__(self, address):
        super().__init__(
            '127.0.0.1',
            SERVER.port,
            timeout=60 * claviger.SLOW,
            source_address=(address, 0),
        )
        self.request('GET', '/version')
        self.getresponse().read()

    def read_with(self, token):
        self.request(
            'POST',
            '/v3/kv/range',
            json.dumps({'key': 'YQ=='}),
            {'Authorization': token},
        )
        return self


def refusals():
    return re.findall(r'rejected a JWT: the (\w+)', open(SERVER.log).read())


access.set_up_auth(SERVER)
valid = claviger.token_of(SERVER, 'alice', 'alice')
authenticator = claviger.auxiliary(SERVER, 'authentica')
# the flood has the lower process slots
flood = [Connection('127.0.0.1') for _ in range(FLOOD)]
neighbour = Connection('127.0.0.2')
os.kill(authenticator, signal.SIGSTOP)
triggers = [
    POINTS.arm(*SENT, claviger.backend_of(SERVER, connection.sock))
    for connection in flood + [neighbour]
]
neighbour.read_with(expired_token(SECRET))
for connection in flood:
    connection.read_with(expired_token(b'guess'))
assert claviger.wait_until(lambda: not any(map(os.path.exists, triggers)))
for connection in flood[FLOOD // 2 :]:
    connection.close()
os.kill(authenticator, signal.SIGCONT)
statuses = {
    connection.getresponse().status
    for connection in flood[: FLOOD // 2] + [neighbour]
}
TAP.equal(statuses, {401}, 'the forged and the expired tokens are all rejected')
TAP.ok(
    refusals().index('token') <= 4,
    'the token from another address is checked before the forged ones',
    refusals(),
)
later = [Connection('127.0.0.1').read_with(valid) for _ in range(FLOOD)]
TAP.equal(
    {connection.getresponse().status for connection in later},
    {200},
    'the slots of connections that closed while queued serve new connections',
)
TAP.equal(SERVER.stop(), 0, 'the server shuts down cleanly')
TAP.done()
