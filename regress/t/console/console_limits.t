#!/usr/bin/python3
# check-long: run LONG=1
"""The console when something goes wrong, or is refused: endless queries,
clients that do not read, ended sessions, taken ports, and a restart of the raft
worker.

LONG=1 also measures how long it takes to cancel a query and to kill a session.
"""
import contextlib
import os
import signal
import socket
import time

import claviger
from claviger import Stream, wait_until
from claviger.auth import access
from claviger.client import console

TAP = claviger.Tap()
ENDLESS = "WITH RECURSIVE t(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM t) SELECT %s FROM t"
LONG_TEXT = "'%s'" % ('x' * 1000)
LONG_AGE_MS = 600000


def cpu_ticks(pid):
    with open('/proc/%d/stat' % pid) as file:
        return int(file.read().rsplit(')', 1)[1].split()[11])


def check_time(began, seconds, name):
    """A measurement, which needs an idle machine."""
    took = time.monotonic() - began
    if claviger.LONG:
        TAP.ok(took < seconds * claviger.SLOW, name, '%.2f s' % took)


def set_snapshot_age(client, ms):
    client.ask('ALTER SYSTEM SET read_snapshot_max_age = %d; RELOAD' % ms)
    assert wait_until(
        lambda: client.value('SHOW read_snapshot_max_age') == str(ms)
    )


def test_endless_queries(server):
    psql = server.begin_psql(
        '-A', '-t', '-c', 'SELECT pg_backend_pid()', '-c', ENDLESS % 'count(*)'
    )
    backend = int(psql.stdout.readline())
    TAP.ok(
        wait_until(lambda: cpu_ticks(backend) > 20),
        'an endless query keeps its backend busy',
    )
    began = time.monotonic()
    psql.send_signal(signal.SIGINT)
    TAP.ok(
        'canceling statement due to user request' in psql.communicate()[0],
        'Ctrl-C in psql cancels an endless query',
    )
    check_time(began, 1, 'Ctrl-C cancels a query within a second')

    client = console.Client(server, statement_timeout='100ms')
    TAP.equal(
        client.error(ENDLESS % 'count(*)'),
        '57014',
        'statement_timeout cancels an endless query',
    )
    TAP.equal(
        client.error("SELECT '%s' ~ '[a-z]*[0-9]'" % ('a' * 900000)),
        '57014',
        'statement_timeout cancels a slow regular expression match',
    )
    # on a busy machine, even this query may time out
    TAP.ok(
        wait_until(lambda: client.error('SELECT 1') is None),
        'a session remains usable after a statement timeout',
    )
    client.close()


def test_client_that_does_not_read(server):
    greedy = console.Client(server)
    greedy.send(ENDLESS % LONG_TEXT)
    used = []

    def has_settled():
        used.append(cpu_ticks(greedy.pid))
        return len(used) > 5 and used[-1] == used[-5]

    TAP.ok(
        wait_until(has_settled, 60, 0.05),
        'a backend stops using the CPU while its client does not read',
    )
    TAP.ok(
        claviger.private_kb(greedy.pid) < 32 * 1024 * claviger.SLOW,
        'a backend buffers little for a client that does not read',
        '%d kB' % claviger.private_kb(greedy.pid),
    )
    other = console.Client(server)
    TAP.ok(
        wait_until(
            lambda: other.value(
                'SELECT state FROM sessions WHERE pid = %d' % greedy.pid
            )
            == 'active'
        ),
        'another session is served and sees the blocked session as active',
    )
    began = time.monotonic()
    other.ask('KILL SESSION %d' % greedy.pid)
    TAP.ok(
        claviger.are_gone(server, [greedy.pid]),
        'KILL SESSION terminates a session whose client does not read',
    )
    check_time(began, 3, 'KILL SESSION takes less than three seconds')
    other.close()
    greedy.close()


def test_old_versions(server):
    """A version that a query reads takes memory, as long as others change keys."""
    other = console.Client(server)
    other.ask('; '.join("PUT 'row/%d' 'x'" % i for i in range(9)))
    set_snapshot_age(other, 300)
    idle, greedy = console.Client(server), console.Client(server)

    def open_cursor():
        """A busy machine may exceed the limit before the first rows."""
        with contextlib.suppress(console.Refused):
            return idle.ask(
                'ROLLBACK; BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys; FETCH 5 FROM c'
            )

    TAP.equal(
        len(wait_until(open_cursor)),
        5,
        'a cursor returns its first rows and stays open',
    )
    greedy.send(ENDLESS % LONG_TEXT)
    # once it has begun, a query keeps its limit
    greedy.stream.peek()
    set_snapshot_age(other, LONG_AGE_MS)
    reading = (
        'SELECT count(*) FROM processes WHERE reading IS NOT NULL AND pid IN (%d, %d)'
        % (idle.pid, greedy.pid)
    )
    TAP.ok(
        wait_until(lambda: other.value(reading) == '0'),
        'queries release their snapshots after read_snapshot_max_age',
    )
    TAP.equal(
        other.value(
            "SELECT kind || ' ' || state FROM processes WHERE pid = %d"
            % claviger.raft_worker(server)
        ),
        'server active',
        'the table processes shows the raft worker as an active server process',
    )
    TAP.equal(
        idle.error('FETCH 5 FROM c'),
        '72000',
        'a cursor older than read_snapshot_max_age fails with "snapshot too old"',
    )
    try:
        TAP.equal(
            greedy.rows(),
            None,
            'an endless query whose client does not read ends with an error',
        )
    except console.Refused as refused:
        TAP.equal(
            refused.code,
            '72000',
            'a query whose client does not read fails with "snapshot too old"',
        )
    for client in (idle, greedy, other):
        client.close()


def test_ended_sessions(server):
    root, alice = console.Client(server), console.Client(server, 'alice')
    root.ask('KILL SESSION %d' % alice.pid)
    try:
        TAP.equal(alice.rows(), None, 'a killed session ends with an error')
    except console.Refused as refused:
        TAP.equal(
            refused.code, '57P01', 'a killed session receives SQLSTATE 57P01'
        )
    check_revocation(server, root, restarts=False)
    check_revocation(server, root, restarts=True)
    root.close()


def check_revocation(server, root, restarts):
    token = claviger.token_of(server, 'alice', 'alice')
    watch = Stream(claviger.Client(server, token=token))
    TAP.ok(
        watch.create(key=b'a').created, 'a user can create a watch with a token'
    )
    # apply wakes only the backends that have a watch; the authenticator must
    # wake this one
    idle = Stream(claviger.Client(server, token=token))
    TAP.ok(
        idle.create(key=b'a', start_revision=-1).canceled,
        'a watch with an invalid revision is canceled, leaving an idle stream',
    )
    ((fingerprint,),) = root.ask(
        "SELECT fingerprint FROM tokens WHERE username = 'alice' AND source = 'password' "
        'ORDER BY login_index DESC LIMIT 1'
    )
    if restarts:
        old = claviger.auxiliary(server, 'authentica')
        os.kill(old, signal.SIGKILL)
        TAP.ok(
            wait_until(
                lambda: claviger.auxiliary(server, 'authentica')
                not in (None, old)
            ),
            'the authenticator restarts while the watch is idle',
        )
    root.ask("REVOKE TOKEN '%s'" % fingerprint)
    TAP.ok(watch.ended(), 'REVOKE TOKEN terminates a watch that uses the token')
    TAP.ok(idle.ended(), 'REVOKE TOKEN terminates a stream that has no watch')
    TAP.ok(
        not access.token_works(server, token),
        'a token is rejected after REVOKE TOKEN',
    )


def test_port_is_full(server):
    """Clients that never log in take all slots for as long as a login may last."""
    silent = [
        socket.create_connection(('127.0.0.1', server.console_port))
        for _ in range(70)
    ]
    for sock in silent:
        sock.sendall(b'\0')
    local = console.Client(server, path=server.socket_path)
    TAP.ok(
        wait_until(
            lambda: int(local.value('SELECT count(*) FROM sessions')) > 60
        ),
        "the Unix socket serves queries while the console's port is full",
    )
    late = console.Client(server)
    TAP.equal(
        late.value('SELECT 1'),
        '1',
        'a new client can log in at a port that silent clients have filled',
    )
    for client in silent + [local, late]:
        client.close()


def test_restart_of_raft_worker(server):
    """The server starts over from disk, and all connections end: a client must
    notice, not wait for ever."""
    client = console.Client(server)
    client.ask("PUT 'kept' '1'")
    client.send(ENDLESS % 'count(*)')
    position = os.path.getsize(server.log)
    os.kill(claviger.raft_worker(server), signal.SIGKILL)
    try:
        TAP.equal(
            client.rows(),
            None,
            'a running query does not survive a restart of the raft worker',
        )
    except OSError:
        TAP.ok(True, 'a restart of the raft worker closes console connections')
    TAP.ok(
        claviger.wait_restart(server, position),
        'the server becomes ready again after the raft worker is killed',
    )
    client = console.Client(server)
    TAP.equal(
        client.ask("GET 'kept'"),
        [['kept', '1']],
        "a key written before the raft worker's restart is still present",
    )
    client.close()


def start_while_port_is_taken():
    """This test holds the usual port, or else the server of another test, which
    may end too early."""
    with contextlib.ExitStack() as taken:
        for family, address in (
            (socket.AF_INET, '127.0.0.1'),
            (socket.AF_INET6, '::1'),
        ):
            with contextlib.suppress(OSError):
                taken.enter_context(
                    socket.create_server((address, 2378), family=family)
                )
        server = claviger.Server(['--max-connections', '2']).start()
    if 'serve the console on 127.0.0.1:2378' in server.log_since(0):
        server.stop()
        return None
    return server


def test_addresses():
    server = wait_until(start_while_port_is_taken, 60)
    TAP.like(
        lambda: server.log_since(0),
        'could not listen on postgresql://localhost:2378',
        "the server starts and logs a message if the console's port is in use",
    )

    clients = [claviger.Client(server) for _ in range(3)]
    for client in clients[:2]:
        client.put(b'a', b'x')
    TAP.ok(
        claviger.error_of(lambda: clients[2].put(b'a', b'x')),
        'a client beyond max_connections is rejected',
    )
    path = os.path.join(server.data, '.s.PGSQL.2378')
    TAP.equal(
        console.Client(server, path=path).value(
            'SELECT count(*) > 2 FROM sessions'
        ),
        't',
        'the console is available when max_connections is reached',
    )
    for client in clients:
        client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def test_socket_stays():
    for setting, has_socket in (
        ('postgresql://127.0.0.1:0', True),
        ('unix://DIR/d/.s.PGSQL.2378', True),
        ('', False),
    ):
        server = claviger.Server()
        os.symlink('data', server.dir + '/d')
        server.args.append(
            '--listen-console=' + setting.replace('DIR', server.dir)
        )
        server.start()
        path = os.path.join(server.data, '.s.PGSQL.2378')
        TAP.equal(
            (
                os.path.exists(path)
                and console.Client(server, path=path).value('SELECT 1') == '1',
                'the console is not listening on this address'
                in open(server.log).read(),
            ),
            (has_socket, False),
            'the data directory has a console socket unless listen_console is empty: "%s"'
            % setting,
        )
        server.kill9()


def too_many_rows():
    server = claviger.Server(
        claviger.CHEAP_LOGINS + ['--console-max-rows=100'], console=True
    ).start()
    client = console.Client(server)
    TAP.equal(
        client.error(ENDLESS % 'x'),
        '54000',
        'console_max_rows stops an endless query',
    )
    TAP.equal(
        len(client.ask(ENDLESS % 'x' + ' LIMIT 100')),
        100,
        'a query may return exactly console_max_rows rows',
    )
    server.kill9()


too_many_rows()
# no timer may end a query or a session that a test wants to end in another way
server = claviger.Server(
    claviger.CHEAP_LOGINS + ['--client-send-timeout=1h'], console=True
).start()
console.set_up(server)
set_snapshot_age(console.Client(server), LONG_AGE_MS)
console.Client(server).ask(
    "CREATE ROLE r; GRANT READWRITE ON KEY 'a' TO r; CREATE USER alice PASSWORD 'alice' IN ROLE r, clav_console"
)
test_endless_queries(server)
test_client_that_does_not_read(server)
test_old_versions(server)
test_ended_sessions(server)
test_port_is_full(server)
test_restart_of_raft_worker(server)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
test_addresses()
test_socket_stays()
TAP.done()
