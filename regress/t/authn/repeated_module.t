#!/usr/bin/python3
"""Several HBA rules name one module with the same options: each user is judged
by the first of them that matches."""
import hashlib
import json
import os

import claviger
from claviger import Cluster, write
from claviger.client import httpconn

TAP = claviger.Tap()
TOKENS = {user: os.urandom(32).hex() for user in ('ann', 'bob', 'dave')}
LINES = ''.join(
    '%s:%s\n' % (hashlib.sha256(token.encode()).hexdigest(), user)
    for user, token in TOKENS.items()
)
MODULE, OTHER = (
    'auth_file file=%s tokens=%s' % (write('users', ''), write(*file))
    for file in (('one', LINES), ('two', ''))
)
# Each case has a client address of its own: the USER and METHOD columns of its
# rules, and the users whom they admit.
CASES = {
    'a rule for one user comes first': (
        [('dave', MODULE), ('all,+root', MODULE)],
        {'ann', 'bob', 'dave'},
    ),
    'no rule matches bob': (
        [('dave', MODULE), ('ann', MODULE)],
        {'ann', 'dave'},
    ),
    'a rule between them rejects bob': (
        [('dave', MODULE), ('bob', 'reject'), ('all,+root', MODULE)],
        {'ann', 'dave'},
    ),
    'another source between them matches all': (
        [('dave', MODULE), ('all', OTHER), ('all,+root', MODULE)],
        {'ann', 'bob', 'dave'},
    ),
    'bob is confined to another source': (
        [
            ('dave', MODULE),
            ('bob', OTHER),
            ('bob', 'reject'),
            ('all,+root', MODULE),
        ],
        {'ann', 'dave'},
    ),
}
ADDRESS = {case: '127.0.0.%d' % i for i, case in enumerate(CASES, 2)}


def post(case, url, body, **fields):
    """The response, or None if the request is refused."""
    status, text = httpconn.post(
        cluster[0].port, url, json.dumps(body), ADDRESS[case], **fields
    )
    return json.loads(text) if status == 200 else None


def accepts(case, token):
    return post(case, '/v3/auth/user/list', {}, Authorization=token) is not None


def accepts_login(case, token):
    """Logs in as etcdctl does, and uses the token of that login."""
    response = post(
        case, '/v3/auth/authenticate', {'name': 'token', 'password': token}
    )
    return response is not None and accepts(case, response['token'])


rules = [
    'host %s %s %s\n' % (users, ADDRESS[case], method)
    for case in CASES
    for users, method in CASES[case][0]
]
rules += ['host all 127.0.0.1 password\n', 'local all password\n']
cluster = Cluster(
    1, console=True, args=['--hba-file=' + write('hba', ''.join(rules))]
).start()
cluster[0].console().ask(
    ''.join('CREATE USER %s IN ROLE root;' % user for user in TOKENS)
)
cluster.enable_auth()
for case, (_, admitted) in CASES.items():
    TAP.equal(
        {user for user in TOKENS if accepts(case, TOKENS[user])},
        admitted,
        case + ': requests with a token are judged by the first matching rule',
    )
    TAP.equal(
        {user for user in TOKENS if accepts_login(case, TOKENS[user])},
        admitted,
        case + ': logins with a token are judged by the first matching rule',
    )
cluster.stop()
TAP.done()
