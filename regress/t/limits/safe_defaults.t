#!/usr/bin/python3
"""Safe defaults: core files, UserAdd with a hash, and warnings.
protocol/gateway_origin.t tests cors."""
import os
import resource

import claviger
from claviger.client.httpconn import HttpConn, enable_auth
from claviger.harness import privileges

TAP = claviger.Tap()
HARD = resource.getrlimit(resource.RLIMIT_CORE)[1]
OPEN = 'authentication is off: anyone'


def core_limit(server):
    return resource.prlimit(claviger.raft_worker(server), resource.RLIMIT_CORE)[
        0
    ]


def log_of_public(server):
    """Of a run on all addresses, in a network namespace that has none."""
    position = os.path.getsize(server.log)
    server.command = (
        lambda: ['unshare', '-n']
        + claviger.Server.command(server)
        + ['--listen-client-urls=http://0.0.0.0:2379']
    )
    server.start().stop()
    del server.command
    return server.log_since(position)


resource.setrlimit(resource.RLIMIT_CORE, (HARD, HARD))
has_namespaces = privileges.may_create_network(
    TAP, 'the warning about a public address'
)
server = claviger.Server(claviger.CHEAP_LOGINS).start()
TAP.equal(core_limit(server), 0, 'core files are disabled by default')
log = server.log_since(0)
TAP.equal(
    'the server is running as root' in log,
    os.geteuid() == 0,
    'the server logs a warning if and only if it runs as root',
)
TAP.ok(
    OPEN not in log,
    'a loopback listener without authentication causes no warning',
)
client = HttpConn(server)
TAP.equal(
    (
        client.post('auth/user/add', {'name': 'bob', 'hashedPassword': 'x'}),
        b'UserChangePassword' in client.body,
    ),
    (400, True),
    'UserAdd with only a hash is refused, with a hint',
)
TAP.equal(
    client.post('auth/user/add', {'name': 'bob', 'password': 'p'}),
    200,
    'the refused UserAdd has created no user',
)
server.stop()
if has_namespaces:
    TAP.ok(
        OPEN in log_of_public(server),
        'a public listener without authentication causes a warning',
    )
server.args.append('--core-files')
if claviger.SANITIZER == 'asan':  # which would lower the limit itself
    server.env['ASAN_OPTIONS'] = (
        claviger.SANITIZER_ENV['ASAN_OPTIONS'] + ':disable_coredump=0'
    )
TAP.equal(
    core_limit(server.start()),
    HARD,
    'with core_files, the server leaves the core size limit unchanged',
)
enable_auth(server)
server.stop()
if has_namespaces:
    TAP.ok(
        OPEN not in log_of_public(server),
        'a public listener with authentication causes no warning',
    )
TAP.done()
