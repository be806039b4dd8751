#!/usr/bin/python3
# build: release
"""Passwords and permissions with Debian's etcdctl, compared word for word."""

import claviger

TAP = claviger.Tap()
# (arguments, exit status, output)
TRANSCRIPT = [
    ('user add root:root', 0, 'User root created\n'),
    ('auth enable', 0, 'Authentication Enabled\n'),
    ('put hello world', 1, 'Error: etcdserver: user name is empty\n'),
    ('user add alice:alice --user root:root', 0, 'User alice created\n'),
    (
        'put hello world --user alice:alice',
        1,
        'Error: etcdserver: permission denied\n',
    ),
    ('role add admin --user root:root', 0, 'Role admin created\n'),
    (
        'role grant-permission admin readwrite hello helly --user root:root',
        0,
        'Role admin updated\n',
    ),
    (
        'user grant-role alice admin --user root:root',
        0,
        'Role admin is granted to user alice\n',
    ),
    ('put hello world --user alice:alice', 0, 'OK\n'),
    (
        'put hey hey --user alice:alice',
        1,
        'Error: etcdserver: permission denied\n',
    ),
    (
        'get hello --user alice:wrong',
        2,
        'Error: etcdserver: authentication failed, invalid user ID or password\n',
    ),
    # beyond the transcript: what was granted is there, and only that
    ('get hello --user alice:alice', 0, 'hello\nworld\n'),
    ('get hey --user alice:alice', 1, 'Error: etcdserver: permission denied\n'),
    (
        'role get admin --user root:root',
        0,
        'Role admin\nKV Read:\n\t[hello, helly)\nKV Write:\n\t[hello, helly)\n',
    ),
    ('user get alice --user root:root', 0, 'User: alice\nRoles: admin\n'),
    ('user list --user root:root', 0, 'alice\nroot\n'),
    ('role list --user root:root', 0, 'admin\nroot\n'),
    (
        'user revoke-role alice admin --user root:root',
        0,
        'Role admin is revoked from user alice\n',
    ),
    (
        'get hello --user alice:alice',
        1,
        'Error: etcdserver: permission denied\n',
    ),
    ('auth disable --user root:root', 0, 'Authentication Disabled\n'),
    ('get hello', 0, 'hello\nworld\n'),
]

server = claviger.Server(claviger.CHEAP_LOGINS).start()
for arguments, status, output in TRANSCRIPT:
    TAP.equal(
        server.etcdctl(*arguments.split()),
        (status, output),
        'the output and exit status are as with etcd: etcdctl ' + arguments,
    )

log = server.log_since(0)
TAP.unlike(log, 'argon2', 'the log contains no password hash')
TAP.unlike(log, 'alice:|wrong', 'the log contains no password')
TAP.equal(server.stop(), 0, 'the server stops cleanly')
TAP.done()
