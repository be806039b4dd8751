#!/usr/bin/python3
# access checks
"""Admission: which connections get a process, and which are closed to make
room.  See also connection_shares.t."""
import os
import pathlib
import resource
import signal

import claviger
from claviger import wait_until
from claviger.client.httpconn import HttpConn, close_all, enable_auth, readable
from claviger.harness import privileges

TAP = claviger.Tap()
GRACE = 1


def start_with_bob(*args):
    """The grace period is a minute, so a client that is served has not waited
    for it."""
    server = claviger.Server(
        ['--handshake-timeout=600000', *args] + claviger.CHEAP_LOGINS
    ).start()
    enable_auth(server, 'bob', 'carol')
    return server


def within_grace_period():
    port = claviger.free_port()
    server = start_with_bob(
        '--max-connections=6',
        '--reserved-connections=2',
        '--listen-metrics-urls=http://127.0.0.1:%d' % port,
    )
    # the backend that has enabled authentication may still be exiting
    earlier = set(claviger.children(server))
    silent = [HttpConn(server) for _ in range(220)]
    root = HttpConn(server).log_in('root')
    TAP.equal(
        set(claviger.children(server)) - earlier,
        {claviger.backend_of(server, root.sock)},
        'root logs in beside 220 silent connections, which have no process',
    )
    if privileges.may_inspect(TAP, 'counting the sockets of a backend'):
        TAP.equal(
            len(claviger.sockets_of(claviger.backend_of(server, root.sock))),
            1,
            'a backend has only its own socket',
        )
    position = os.path.getsize(server.log)
    os.kill(claviger.raft_worker(server), signal.SIGKILL)
    claviger.wait_restart(server, position)
    TAP.ok(
        len(claviger.sockets_of(claviger.raft_worker(server))) < 10,
        'a restarted raft worker does not inherit the sockets of pending connections',
    )
    TAP.equal(
        silent[0].log_in('root').post(),
        200,
        'a silent connection is served once it sends a request',
    )
    close_all(server, silent + [root])

    inside = [HttpConn(server, 2).get() for _ in range(6 + 2)]
    waiting, late = [HttpConn(server, 2) for _ in range(20)], HttpConn(server)
    for conn in waiting + [late]:
        conn.http.request('GET', '/health')
    # the postmaster has seen all these requests when it has served a later one
    HttpConn(server, 1, port).get('/livez').http.close()
    TAP.equal(
        readable(inside + waiting + [late]),
        [],
        'on a full server, new clients wait while the others are within their grace period',
    )
    inside.pop().http.close()
    TAP.equal(
        (late.status(), late.log_in('root').post(), readable(waiting)),
        (200, 200, []),
        'on a full server root is served before an address with many pending connections',
    )
    close_all(server, inside + waiting + [late])
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def after_grace_period():
    port = claviger.free_port()
    server = start_with_bob(
        '--max-connections=6',
        '--reserved-connections=2',
        '--handshake-timeout=%ds' % (10 * GRACE),
        '--listen-metrics-urls=http://127.0.0.1:%d' % port,
    )
    scrapers = [HttpConn(server, 2, port).get('/livez') for _ in range(32)]
    inside = [
        HttpConn(server, 2).work_as('alice'),
        HttpConn(server, 3).get(),
    ] + [HttpConn(server, 2).get() for _ in range(6)]
    claviger.let_expire(GRACE)
    scrapers.append(HttpConn(server, 1, port).get('/livez'))
    TAP.equal(
        readable(scrapers),
        [0],
        'a probe is answered even if the metrics port is full',
    )
    root = HttpConn(server).work_as('root')
    TAP.equal(
        readable(inside),
        [2],
        'the oldest unauthenticated client of the busiest address is evicted, and no other',
    )
    TAP.like(
        lambda: server.log_since(0),
        'closing an unauthenticated connection.*client: 127.0.0.2',
        'the log names the address of an unauthenticated client that is evicted',
    )
    os.kill(claviger.backend_of(server, inside[3].sock), signal.SIGSTOP)
    TAP.equal(
        HttpConn(server).log_in('root').post(),
        200,
        'root gets a slot even if the backend to be evicted is stopped',
    )
    close_all(server, inside + scrapers + [root])

    users = [HttpConn(server, 2).work_as('alice') for _ in range(6)]
    flood = [HttpConn(server, 2).get() for _ in range(2)]
    TAP.equal(
        (
            flood[1].post(),
            b'user name is empty' in flood[1].body,
            readable(users),
        ),
        (400, True, []),
        'on a full server, an unauthenticated client gets the usual error and evicts no user',
    )
    TAP.equal(
        (HttpConn(server).log_in('root').post(), readable(flood)),
        (200, [0]),
        'root logs in although a user has all slots and unauthenticated clients have all login slots',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def stuck_backend():
    server = claviger.Server(
        [
            '--max-connections=2',
            '--reserved-connections=1',
            '--handshake-timeout=%ds' % (10 * GRACE),
        ]
        + claviger.CHEAP_LOGINS
    )
    trigger = pathlib.Path(server.dir, 'stuck')
    server.env['CLAVIGER_INJECT'] = (
        'backend-before-exit?%s=sleep:600000' % trigger
    )
    enable_auth(server.start())
    inside = [HttpConn(server, 2).get() for _ in range(3)]
    pid = claviger.backend_of(server, inside[0].sock)
    trigger.with_suffix('.%d' % pid).touch()
    claviger.let_expire(GRACE)
    TAP.equal(
        HttpConn(server).log_in('root').post(),
        200,
        'root gets a slot even if the evicted backend does not exit',
    )
    TAP.like(
        lambda: server.log_since(0),
        'killing process %d: it has not exited since its eviction' % pid,
        'the log says why that backend is killed',
    )
    server.kill9()


def attempt(server, name):
    """A new connection of a user without permissions, or None if it has no
    slot."""
    conn = HttpConn(server)
    try:
        if conn.log_in(name).post() == 403:
            return conn
    except AssertionError:
        pass
    return conn.http.close()


def user_limit():
    server = start_with_bob('--max-connections-per-user=3')
    alice = [
        HttpConn(server).work_as('alice'),
        attempt(server, 'alice'),
        HttpConn(server),
    ]
    alice[2].headers = alice[0].headers
    TAP.equal(
        alice[2].post(),
        403,
        'a user can open connections up to max_connections_per_user',
    )
    by_token, by_login = HttpConn(server), HttpConn(server).log_in('alice')
    by_token.headers = alice[0].headers
    for what, late in (('token', by_token), ('login', by_login)):
        # a duplicate keeps the socket open when http.client sees "Connection:
        # close"
        sock = late.sock.dup()
        TAP.equal(
            (
                late.post(),
                b'claviger: too many connections for this user' in late.body,
            ),
            (429, True),
            'a connection beyond max_connections_per_user is refused when it uses a '
            + what,
        )
        TAP.ok(
            late.http.sock is None and sock.recv(1) == b'',
            'a connection beyond max_connections_per_user is closed',
        )
    TAP.equal(
        (
            claviger.metric(server, 'claviger_connections_refused_total'),
            'max_connections_per_user, client: user "alice"'
            in server.log_since(0),
        ),
        (2, True),
        'refusals by max_connections_per_user are counted and logged',
    )
    others = [HttpConn(server).log_in(name) for name in ['root'] * 5 + ['bob']]
    TAP.equal(
        [other.post() for other in others],
        [200] * 5 + [403],
        'max_connections_per_user does not apply to root, and counts each user separately',
    )
    alice[1].log_in('bob').post()
    TAP.equal(
        attempt(server, 'alice'),
        None,
        'a connection still counts for its user after a login as another user',
    )
    os.kill(claviger.backend_of(server, alice[0].sock), signal.SIGKILL)
    TAP.ok(
        wait_until(lambda: alice.append(attempt(server, 'alice')) or alice[-1]),
        'a crashed backend frees its slot',
    )
    TAP.equal(
        attempt(server, 'alice'),
        None,
        "a crashed backend frees only one of its user's slots",
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def logins_without_request():
    """etcdctl 3.4 logs in on one connection, and sends its request on another."""
    server = start_with_bob(
        '--max-connections=12', '--max-connections-per-user=1'
    )
    working, logins = HttpConn(server), [
        HttpConn(server, 2).log_in('alice') for _ in range(11)
    ]
    working.headers = logins[0].headers
    TAP.equal(
        (working.post(), readable(logins)),
        (403, []),
        'connections that have only logged in stay open and do not count for max_connections_per_user',
    )
    TAP.equal(
        (logins[1].post(), b'for this user' in logins[1].body),
        (429, True),
        'a logged-in connection counts for max_connections_per_user from its first request',
    )
    assert wait_until(lambda: len(claviger.children(server)) == 1 + 11)
    logins[1] = HttpConn(server, 2).log_in('alice')
    TAP.equal(
        (
            bool(attempt(server, 'bob')),
            wait_until(lambda: len(readable(logins + [working]))),
        ),
        (True, 1),
        "connections that have only logged in count for their user's share of a full server",
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def user_limit_without_token():
    """An HBA rule names the user at the start of the connection, as a
    certificate does."""
    server = start_with_bob('--max-connections-per-user=2')
    server.stop()
    path = os.path.join(server.data, 'claviger_hba.conf')
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as rules:
        rules.write(
            'host alice 127.0.0.2/32 trust\nhost root 127.0.0.1/32 trust\n'
        )
    server.start()
    alice, roots = [HttpConn(server, 2).get() for _ in range(3)], [
        HttpConn(server).get() for _ in range(3)
    ]
    TAP.equal(
        [conn.post() for conn in alice + roots],
        [403, 403, 429] + [200] * 3,
        'max_connections_per_user applies to users of a trust rule, except root',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def by_address():
    server = claviger.Server(
        ['--max-anonymous-per-address=2', '--load-balancers=::1, 127.0.0.8/30']
    )
    server.args += ['--max-connections=20', '--listen-console=']
    server.popen = {
        'preexec_fn': lambda: resource.setrlimit(
            resource.RLIMIT_NOFILE, (150, 150)
        )
    }
    server.start()
    known = [HttpConn(server, 12) for _ in range(4)]
    TAP.equal(
        [conn.post() for conn in known],
        [200] * 4,
        'with authentication off, clients that read are exempt from the per-address limit',
    )
    balanced = [HttpConn(server, 11).get() for _ in range(4)]
    anonymous = [HttpConn(server, 12).get() for _ in range(3)]
    # the server has room, so the third is served while the evicted backend is
    # still exiting
    TAP.equal(
        wait_until(lambda: readable(anonymous)),
        [0],
        'an address at its limit evicts its own oldest unauthenticated client',
    )
    TAP.equal(
        readable(known + balanced),
        [],
        'the per-address limit spares clients that have read a key, and load balancers',
    )
    silent = [HttpConn(server, 2) for _ in range(300)]
    TAP.equal(
        HttpConn(server).post(),
        200,
        'a client is served when silent connections outnumber the file descriptors',
    )
    TAP.ok(
        wait_until(silent[0].is_readable)
        and 'open files' not in server.log_since(0),
        'the oldest silent connection is closed before the descriptors run out',
    )
    close_all(server, known + balanced + anonymous + silent)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    for text in ('10.0.0.0/33', '10.0.0.0/', '::1,proxy'):
        server.args = ['--check', '--load-balancers=' + text]
        TAP.equal(
            server.launch().process.wait(), 1, 'load_balancers refuses ' + text
        )


within_grace_period()
after_grace_period()
stuck_backend()
user_limit()
logins_without_request()
user_limit_without_token()
by_address()
TAP.done()
