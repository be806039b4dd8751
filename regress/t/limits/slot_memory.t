#!/usr/bin/python3
"""A closed connection leaves no more shared memory in its process slot than the
memory budget reserves."""
import os
import ssl

import claviger
from claviger.auth import certs
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, catch_up, error_of_call
from claviger.harness import privileges

TAP = claviger.Tap()
# SLOT_BYTES in budget.c
SLOT_KB = 32
# With this much memory, all of the test's slots keep their pages after an
# ordinary connection.
MEMORY = '4GiB'
NCONNECTIONS = 4
NTOKENS = 300


def control_area_kb():
    """The pages of the postmaster's anonymous shared mappings, whichever
    process has touched them."""
    path = '/proc/%d/' % server.process.pid
    with open(path + 'maps') as maps:
        files = [
            os.stat(path + 'map_files/' + line.split()[0])
            for line in maps
            if '/dev/zero' in line
        ]
    # the published texts divide the area's file into two mappings
    return sum({file.st_ino: file.st_blocks // 2 for file in files}.values())


def connect_and_leave(work, certificate='small'):
    tls = ssl.create_default_context(cafile=authority.ca)
    tls.load_cert_chain(
        authority.file(certificate + '.crt'),
        authority.file(certificate + '.key'),
    )
    connection = Connection(server.port, tls)
    backend = claviger.backend_of(server, connection.socket)
    work(connection)
    connection.close()
    assert claviger.are_gone(server, [backend])


def check(what, *arguments):
    """The first connection is not counted, because it also touches pages that
    all slots share."""
    connect_and_leave(*arguments)
    before_kb = control_area_kb()
    for _ in range(NCONNECTIONS):
        connect_and_leave(*arguments)
    TAP.ok(
        claviger.wait_until(
            lambda: control_area_kb() - before_kb <= NCONNECTIONS * SLOT_KB, 10
        ),
        'a connection with %s leaves at most %d kB: %d kB'
        % (what, SLOT_KB, (control_area_kb() - before_kb) / NCONNECTIONS),
    )


def log_in(connection):
    tokens.extend(
        Call(
            connection,
            'Auth/Authenticate',
            name='app',
            password='pw',
        )
        .next()
        .token
        for _ in range(NTOKENS)
    )


def watch(connection):
    for call in [
        Call(
            connection,
            'Watch/Watch',
            create_request=dict(key=b'k'),
        )
        for _ in range(500)
    ]:
        assert not call.next().canceled


def use_tokens(connection):
    for token in tokens:
        Call(connection, 'KV/Put', token, key=b'k').next()


def send_long_token(connection):
    assert (
        error_of_call(Call(connection, 'KV/Range', 'x' * 16000, key=b'k'))
        == 'etcdserver: invalid auth token'
    )


def be_denied(connection):
    for _ in range(60):
        assert (
            error_of_call(Call(connection, 'KV/Range', key=b'other'))
            == 'etcdserver: permission denied'
        )


if not (
    privileges.may_open_mappings(TAP, 'measuring shared memory')
    and TAP.requires(
        os.sysconf('SC_PAGE_SIZE') == 4096, 'the sizes are those of 4 kB pages'
    )
):
    TAP.done()
authority = certs.Authority()
authority.issue('server')
authority.issue('small', cn='app')
authority.issue(
    'large', cn='app', san=','.join('DNS:%060d' % n for n in range(1000))
)
server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--memory-limit=' + MEMORY,
        '--argon2-memory=8',
        '--auth-token-ttl=3600',
        '--unsafe-no-fsync',
        '--cert-file',
        authority.file('server.crt'),
        '--key-file',
        authority.file('server.key'),
        '--trusted-ca-file',
        authority.ca,
        '--client-cert-auth',
        '--backend-nice=0',
    ],
    scheme='https',
    console=True,
).start()
server.psql(
    "CREATE ROLE k; GRANT READWRITE ON KEY 'k' TO k; CREATE USER app PASSWORD 'pw' IN ROLE k",
    host=server.dir,
)
console.set_up(server)
tokens = []
connect_and_leave(log_in)
check('500 watches', watch)
check('%d tokens' % NTOKENS, use_tokens)
check('a long token', send_long_token)
check('a large certificate', catch_up, 'large')
claviger.reload_settings(server, log_min_duration=0)
check('many denials and log lines', be_denied, 'large')
TAP.done()
