#!/usr/bin/python3
"""The auth tables are Berkeley DB files that the library's own tool can read,
even after kill -9 and recovery."""
import glob
import re
import shutil

import claviger

TAP = claviger.Tap()
server = claviger.Server(claviger.CHEAP_LOGINS)


def dump(table):
    """{key: value} of a table of the stopped server, with unprintable bytes
    escaped."""
    [path] = glob.glob('%s/tables/%s.*.db' % (server.data, table))
    status, output = claviger.run(
        shutil.which('db5.3_dump') or 'db_dump', '-p', path
    )
    assert status == 0, output
    lines = [line[1:] for line in output.splitlines() if line.startswith(' ')]
    return dict(zip(lines[::2], lines[1::2]))


def change(*commands):
    """Run commands of etcdctl, kill the server, and let it recover."""
    server.start()
    for command in commands:
        status, output = server.etcdctl(*command.split())
        assert status == 0, output
    server.kill9()
    assert server.start().stop() == 0


change(
    'user add root:same-secret',
    'user add alice:same-secret',
    'role add reader',
    'role grant-permission reader read /app/x',
    'user grant-role alice reader',
    'auth enable',
)
users = dump('authUsers')
TAP.equal(sorted(users), ['alice', 'root'], 'authUsers has a row for each user')
TAP.like(users['alice'], 'reader', "a user's row names the user's role")
salts = re.findall(r'\$argon2id\$v=19\$m=64,t=1,p=1\$([\w+/]+)\$', str(users))
TAP.equal(
    len(set(salts)),
    2,
    'equal passwords are hashed with argon2id, the configured cost and different salts',
)
TAP.like(
    dump('authRoles')['reader'],
    '/app/x',
    "authRoles contains a role's permission",
)
TAP.equal(
    dump('auth')['authEnabled'],
    r'\01',
    'auth records that authentication is enabled',
)

change(
    'auth disable --user root:same-secret',
    'user delete alice',
    'role delete reader',
)
TAP.equal(
    (list(dump('authUsers')), list(dump('authRoles'))),
    (['root'], ['root']),
    'a deleted user or role leaves its table',
)
TAP.equal(
    dump('auth')['authEnabled'],
    r'\00',
    'auth records that authentication is disabled',
)
TAP.unlike(
    str(users) + server.log_since(0),
    'same-secret',
    'neither authUsers nor the server log contains a password',
)
TAP.done()
