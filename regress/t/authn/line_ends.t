#!/usr/bin/python3
"""Tokens and passwords that come from files, with each kind of line end."""
import hashlib
import os

import claviger
from claviger import ROOT_PASSWORD, Cluster, write
from claviger.auth.access import BAD_LOGIN, outcome

TAP = claviger.Tap()
TOKEN = 'a-token-that-is-long-enough-to-be-sent-as-a-user-name'

cluster = Cluster(
    1,
    console=True,
    args=[
        '--hba-file='
        + write(
            'hba',
            (
                'local root password\r\nhost root all password\r\nhost all all auth_file file=%s tokens=%s\r\n'
                % (
                    write('users', '# nobody\r\n\r\noff:*\r\n', 0o600),
                    write(
                        'tokens',
                        '%s:robot:root\r\n'
                        % hashlib.sha256(TOKEN.encode()).hexdigest(),
                        0o600,
                    ),
                )
            ),
        )
    ],
).start()
cluster.enable_auth()
server = cluster[0]

# a shell's $(cat FILE) leaves the CR of a CR LF
for end in ('', '\n', '\r\n', '\r'):
    TAP.equal(
        [server.login('token', TOKEN + end), server.login(TOKEN + end, 'x')],
        [TOKEN, TOKEN],
        'a login with a token that ends in %r returns the bare token' % end,
    )
    status, output = server.clavsql(
        '--password-file',
        write('password', ROOT_PASSWORD + end),
        '-c',
        'SELECT 1',
        password='',
    )
    TAP.ok(
        status == 0,
        'clavsql reads a password file that ends in %r' % end,
        output,
    )
    position = os.path.getsize(server.log)
    TAP.equal(
        (
            outcome(lambda: server.login('root', ROOT_PASSWORD + end)),
            'ends with a newline' in server.log_since(position),
        ),
        (BAD_LOGIN, True) if end else (None, False),
        'a password followed by %r is compared exactly, and the log explains a mismatch'
        % end,
    )
TAP.equal(
    outcome(lambda: server.login('token', TOKEN + '\nx')),
    BAD_LOGIN,
    'a token followed by a second line is rejected',
)
TAP.done()
