#!/usr/bin/python3
# access checks
"""The slots of a full server are divided evenly among accounts: users, or
addresses if no user is needed."""
import re
import ssl

import claviger
from claviger import path, wait_until
from claviger.client import rawgrpc
from claviger.client.httpconn import HttpConn, enable_auth, readable

TAP = claviger.Tap()
REFUSED = 'claviger: too many connections'
DENIED = 'etcdserver: permission denied'
# the postmaster's view of streams and of AUTH ENABLE may be this old
POLL = 0.1


def start(slots, *args, **more):
    return claviger.Server(
        ['--max-connections=%d' % slots, '--reserved-connections=2', *args]
        + claviger.CHEAP_LOGINS,
        **more,
    ).start()


def closed(server):
    """(account, peer) of each connection that has lost its slot."""
    return re.findall(
        r'closing the connection of (\w+ "\S+") from (\S+): the \w+ exceeds its share of connections',
        server.log_since(0),
    )


def await_closed(server, n):
    """Like closed(), once n connections are in the log.  The message may appear
    after the new client was served."""
    wait_until(lambda: len(closed(server)) >= n)
    return closed(server)


def peer(sock):
    return '%s:%d' % sock.getsockname()


def is_refused(conn):
    """The client is told why, and that the connection ends."""
    return (
        conn.post() == 429
        and b'"%s"' % REFUSED.encode() in conn.body
        and conn.http.sock is None
    )


def log_in(connection, name):
    return (
        rawgrpc.Call(
            connection,
            'Auth/Authenticate',
            name=name,
            password='p',
        )
        .next()
        .token
    )


def error_of(call):
    try:
        call.next()
    except rawgrpc.Failed as error:
        return str(error)


def read(connection, token):
    return error_of(rawgrpc.Call(connection, 'KV/Range', token, key=b'a'))


def watch(connection, token):
    """The stream stays open, although the user may not watch the key."""
    return error_of(
        rawgrpc.Call(
            connection,
            'Watch/Watch',
            token,
            create_request={'key': b'a'},
        )
    )


def test_users():
    server = start(6)
    enable_auth(server, 'bob')
    alice = [rawgrpc.Connection(server.port) for _ in range(6)]
    token = [log_in(one, 'alice') for one in alice][0]
    TAP.equal(
        [read(one, token) for one in alice],
        [DENIED] * 6,
        'one user can take all slots while nobody else wants them',
    )
    TAP.equal(
        (read(rawgrpc.Connection(server.port), token), closed(server)),
        (REFUSED, []),
        'a user who has all slots is refused another one with a clear error',
    )
    TAP.equal(
        watch(rawgrpc.Connection(server.port), token),
        REFUSED,
        'a refused Watch ends with a status, after which clients try again, and not with a canceled watch',
    )
    idle = alice.pop(2)
    for one in alice:
        assert watch(one, token) is None
    claviger.let_expire(POLL)

    bob = [HttpConn(server, 2).log_in('bob')]
    TAP.equal(
        bob[0].post(),
        403,
        'a user within its share gets a slot on a full server',
    )
    TAP.equal(
        wait_until(lambda: closed(server)),
        [('user "alice"', peer(idle.socket))],
        'the idle connection of the largest user is closed first, and the log names user, address and reason',
    )
    TAP.equal(
        [read(one, token) for one in [idle] + alice],
        [rawgrpc.CLOSED] + [DENIED] * 5,
        'the largest user loses only one connection for one new connection',
    )
    bob += [HttpConn(server, 2).log_in('bob') for _ in range(2)]
    TAP.equal(
        [one.post() for one in bob],
        [403] * 3,
        'the second of two users gets half of the slots',
    )
    TAP.equal(
        [
            is_refused(HttpConn(server, 3).log_in(name))
            for name in ('bob', 'alice')
        ],
        [True, True],
        'a user beyond its share is refused with a clear error, whatever its address',
    )
    TAP.equal(
        (
            [read(one, token) for one in alice].count(DENIED),
            readable(bob),
            len(await_closed(server, 3)),
        ),
        (3, [], 3),
        'a user within its share loses no connection to a user beyond its share',
    )
    TAP.equal(
        [
            claviger.metric(server, 'claviger_connections_%s_total' % what)
            for what in ('evicted', 'refused')
        ],
        [3, 4],
        'evicted and refused connections are counted in the metrics',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def test_one_slot_each():
    server = start(2)
    enable_auth(server, 'bob', 'carol')
    users = [HttpConn(server).work_as(name) for name in ('alice', 'bob')]
    TAP.ok(
        is_refused(HttpConn(server).log_in('carol')),
        'a further user is refused if every user has only one connection',
    )
    root = HttpConn(server).log_in('root')
    TAP.equal(
        [
            root.post(),
            root.post(
                'kv/put', {'key': 'YQ==', 'value': claviger.b64(bytes(1000000))}
            ),
            root.post(),
        ],
        [200] * 3,
        'root keeps its login slot if every user has only one connection',
    )
    TAP.equal(
        [user.post() for user in users],
        [403, 403],
        "a user's only connection is not closed for a newcomer",
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def test_unused_connections():
    server = start(4, '--handshake-timeout=5s')
    enable_auth(server)
    unused = [rawgrpc.Connection(server.port) for _ in range(4)]
    token = [log_in(one, 'alice') for one in unused][0]
    assert read(unused[0], token) == DENIED
    claviger.let_expire(0.5 + POLL)
    watchers = [rawgrpc.Connection(server.port) for _ in range(4)]
    TAP.equal(
        [watch(one, token) for one in watchers],
        [None] * 3 + [REFUSED],
        "connections that have only logged in give their slots to the same user's requests",
    )
    TAP.equal(
        read(unused[0], token),
        DENIED,
        'a connection that has carried a request keeps its slot',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def test_addresses():
    server = start(3)
    many = [HttpConn(server, 2) for _ in range(3)]
    TAP.equal(
        ([conn.post() for conn in many], is_refused(HttpConn(server, 2))),
        ([200] * 3, True),
        'with authentication off, one address can take all slots, but no more',
    )
    others = [HttpConn(server, host) for host in (3, 4)]
    TAP.equal(
        (
            [conn.post() for conn in others],
            [account for account, _ in await_closed(server, 2)],
        ),
        ([200] * 2, ['address "127.0.0.2"'] * 2),
        'with authentication off, an address takes its share from the address that has the most',
    )
    for rpc, body in (
        ('user/add', {'name': 'root', 'password': 'p'}),
        ('user/add', {'name': 'alice', 'password': 'p'}),
        ('role/add', {'name': 'root'}),
        ('user/grant', {'user': 'root', 'role': 'root'}),
        ('enable', {}),
    ):
        assert others[0].post('auth/' + rpc, body) == 200
    claviger.let_expire(POLL)
    alice = [HttpConn(server) for _ in range(3)]
    TAP.equal(
        [conn.log_in('alice').post() for conn in alice],
        [403] * 3,
        'connections from before AUTH ENABLE lose the slots of their addresses',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def test_shared_certificate():
    ca = claviger.make_certificates(claviger.TMP, 'shared')
    server = start(4)
    enable_auth(server, 'bob', 'shared')
    server.stop()
    server.url = server.url.replace('http:', 'https:')
    server.args += [
        '--cert-file',
        path('server.crt'),
        '--key-file',
        path('server.key'),
        '--trusted-ca-file',
        ca,
        '--client-cert-auth',
    ]
    server.start()
    tls = ssl.create_default_context(cafile=ca)
    tls.load_cert_chain(path('shared.crt'), path('shared.key'))
    users = []
    for name in ['alice'] * 4 + ['bob'] * 2:
        connection = rawgrpc.Connection(server.port, tls)
        users.append((connection, log_in(connection, name)))
        assert read(*users[-1]) == DENIED
    TAP.equal(
        [account for account, _ in await_closed(server, 2)],
        ['user "alice"'] * 2,
        'a connection with a certificate and a token is charged to the user of the token',
    )
    TAP.equal(
        [
            [read(*user) for user in some].count(DENIED)
            for some in (users[:4], users[4:])
        ],
        [2, 2],
        'users who share a client certificate have separate shares',
    )
    token = users[-1][1]
    for connection, _ in users:
        connection.close()
    idle, outcomes = [], []
    for _ in range(5):
        idle += [
            rawgrpc.Connection(server.port, tls)
            for _ in range(4 if not idle else 1)
        ]
        claviger.let_expire(POLL)
        connection = rawgrpc.Connection(server.port, tls)
        claviger.let_expire(POLL)
        outcomes.append(read(connection, token))
        connection.close()
    TAP.equal(
        outcomes,
        [DENIED] * 5,
        "a token's user is not refused because the certificate's user has all slots",
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


test_users()
test_one_slot_each()
test_unused_connections()
test_addresses()
test_shared_certificate()
TAP.done()
