#!/usr/bin/python3
# build: asan
# access checks
"""Who may use the console and how much of it, and that a session sees nothing
of others or of permissions that it has lost."""
import os
import pwd
import subprocess

import claviger
from claviger import Stream, wait_until
from claviger.client import console

TAP = claviger.Tap()


def login(server, user, **more):
    """The SQLSTATE with which the login fails, or None."""
    return console.sqlstate(
        lambda: console.Client(server, user, **more).close()
    )


def clav_ctl(server, command, *arguments):
    return subprocess.run(
        [claviger.program('clav_ctl'), command, '-D', server.data, *arguments],
        check=True,
        stdout=subprocess.PIPE,
        text=True,
    ).stdout


def reload(server, name, text):
    with open(os.path.join(server.data, name), 'w') as file:
        file.write(text)
    clav_ctl(server, 'reload')


def test_role(server, root, anonymous):
    TAP.equal(
        anonymous.error('SELECT nonsense FROM'),
        '28000',
        'a session opened before AUTH ENABLE is rejected before its SQL is parsed',
    )
    root.ask("CREATE USER nobody PASSWORD 'nobody'")
    TAP.equal(
        [
            login(server, 'nobody'),
            login(server, 'nobody', password='wrong'),
            login(server, 'alice'),
        ],
        ['42501', '28P01', None],
        'a console login requires the role clav_console',
    )
    TAP.equal(
        login(server, 'unknown'),
        '28P01',
        'an unknown user gets the same error as a wrong password',
    )
    simple, extended, prepared = (
        console.Client(server, 'alice') for _ in range(3)
    )
    prepared.extended((b'P', b's\0SELECT 1\0\0\0'))
    root.ask('REVOKE clav_console FROM alice')
    TAP.equal(
        [
            simple.error('SELECT nonsense FROM'),
            console.sqlstate(
                lambda: extended.extended(
                    (b'P', b'\0SELECT nonsense FROM\0\0\0')
                )
            ),
            console.sqlstate(lambda: prepared.extended((b'D', b'Ss\0'))),
        ],
        ['42501'] * 3,
        'an open session cannot parse or describe statements after losing clav_console',
    )
    TAP.ok(
        claviger.are_gone(server, [simple.pid, extended.pid, prepared.pid]),
        'sessions are terminated when their user loses clav_console',
    )
    root.ask(
        "GRANT clav_console TO alice; CREATE USER brief PASSWORD 'brief' IN ROLE root"
    )
    TAP.equal(
        console.Client(server, 'brief').error(
            'REVOKE root FROM brief; SELECT nonsense FROM'
        ),
        '42501',
        'console access is checked again for each statement of a query string',
    )


def test_slots(server, root):
    """The session of root has one of the port's 64 slots."""
    for path, free in ((None, 63), (server.socket_path, 16)):
        assert wait_until(
            lambda: root.value('SELECT count(*) FROM sessions') == '1'
        )
        held = [console.Client(server, 'bob', path=path) for _ in range(free)]
        TAP.equal(
            login(server, 'bob', path=path),
            '53300',
            'one user can take the %d free console slots, but no more' % free,
        )
        position = os.path.getsize(server.log)
        TAP.equal(
            login(server, 'nobody', path=path),
            '42501',
            'a user without clav_console gets the usual error on a full console',
        )
        TAP.equal(
            [client.value('SELECT 1') for client in held],
            ['1'] * free,
            'refused console logins close no session',
        )
        alice = console.Client(server, 'alice', path=path)
        gone = wait_until(
            lambda: [
                client
                for client in held
                if client.pid not in claviger.children(server)
            ]
        )
        TAP.equal(
            (alice.value('SELECT 1'), len(gone)),
            ('1', 1),
            'on a full console, a user takes one slot from the user who has the most',
        )
        TAP.like(
            server.log_since(position),
            'closing the connection of user "bob" from .*share of connections',
            'the log says whose console session is closed, and why',
        )
        alice.close()
        TAP.ok(
            wait_until(lambda: login(server, 'bob', path=path) is None),
            'a closed session frees its slot',
        )
        for client in held:
            client.close()


def test_hba_file_rules(server):
    reload(
        server,
        'claviger_ident.conf',
        'os %s bob\n' % pwd.getpwuid(os.getuid()).pw_name,
    )
    reload(
        server,
        'claviger_hba.conf',
        'console bob local peer map=os\nconsole root 127.0.0.1 password\n'
        'console all all reject\nhost root all reject\nhost all all password\nlocal all password\n',
    )
    wait_until(lambda: login(server, 'alice'))
    TAP.equal(
        [login(server, 'root'), login(server, 'alice'), login(server, 'bob')],
        [None, '28P01', '28P01'],
        "HBA rules of the type console apply to the console's port",
    )
    TAP.equal(
        [
            login(server, user, path=server.socket_path)
            for user in ('root', 'alice')
        ]
        + [login(server, 'bob', password='wrong', path=server.socket_path)],
        ['28P01', '28P01', None],
        "HBA rules of the type console apply to the console's Unix socket",
    )
    TAP.equal(
        [
            claviger.error_of(lambda: claviger.token_of(server, user, user))
            is None
            for user in ('root', 'alice')
        ],
        [False, True],
        'HBA rules of the type console do not apply to etcd clients',
    )
    TAP.ok(
        'console: claviger_hba.conf line 3'
        in clav_ctl(server, 'hba-check', 'alice', '10.0.0.1'),
        'clav_ctl hba-check shows the matching console rule',
    )
    reload(
        server,
        'claviger_hba.conf',
        'local all password\nhost all all password\n',
    )
    TAP.ok(
        wait_until(lambda: login(server, 'alice') is None),
        'HBA rules of the types local and host also match console logins',
    )


def test_client_that_never_logs_in(server):
    """The rule gives each connection a user before its login, as a certificate
    does."""
    reload(
        server,
        'claviger_hba.conf',
        'local nobody trust\nlocal all password\nhost all all password\n',
    )
    idle = [console.connect(server, server.socket_path) for _ in range(16 + 2)]
    for sock in idle:
        sock.sendall(b'\0')
    root = console.Client(server)
    wait_until(
        lambda: root.value(
            "SELECT count(*) FROM sessions WHERE address = 'unix' AND protocol = 'console'"
        )
        == '18'
    )
    evicted = claviger.metric(server, 'claviger_connections_evicted_total')
    TAP.equal(
        [
            login(server, 'alice', path=server.socket_path),
            claviger.metric(server, 'claviger_connections_evicted_total')
            > evicted,
        ],
        [None, True],
        'clients that do not log in are evicted',
    )
    for sock in idle:
        sock.close()
    reload(
        server,
        'claviger_hba.conf',
        'local all password\nhost all all password\n',
    )


def test_long_names(server, root):
    short, long = 'n' * 63, 'n' * 63 + '-other'
    for name in (short, long):
        root.ask(
            "CREATE USER '%s' PASSWORD '%s' IN ROLE app, clav_console"
            % (name, name)
        )
    other = claviger.Client(server, token=claviger.token_of(server, long, long))
    watch = Stream(other)
    watch.create(key=b'/app/watched')
    claviger.error_of(lambda: other.put(b'/refused', b''))
    query = "SELECT keys FROM watches UNION ALL SELECT keys FROM denials WHERE keys LIKE '%refused%'"
    TAP.equal(
        [console.Client(server, short).ask(query), root.ask(query)],
        [[], [["KEY '/app/watched'"], ["KEY '/refused'"]]],
        'a user does not see the watches and denials of a user with a longer, similar name',
    )
    other.close()


def test_cursors(server):
    rules = os.path.join(server.data, 'rules')
    reload(server, 'rules', '# none\n')
    reload(server, 'claviger.conf', 'modules = "abac file=%s";\n' % rules)
    cursor, portal, report = (console.Client(server, 'alice') for _ in range(3))
    one_more = (b'E', b'p\0\0\0\0\1')
    cursor.ask('BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys')
    rows = [cursor.ask('FETCH 1 FROM c')]
    for client, text in (
        (portal, b'SELECT key FROM keys'),
        (report, b"EXPLAIN ACCESS alice READ KEY '/app/2'"),
    ):
        client.ask('BEGIN')
        rows.append(
            client.extended(
                (b'P', b'\0%s\0\0\0' % text),
                (b'B', b'p\0\0' + 6 * b'\0'),
                one_more,
            )
        )
    TAP.equal(
        [len(some) for some in rows],
        [1, 1, 1],
        'a cursor and two portals each return one row and are suspended',
    )
    position = os.path.getsize(server.log)
    reload(server, 'rules', 'deny read key /app/2 for user alice\n')
    assert wait_until(
        lambda: '1 rules are in effect' in server.log_since(position), step=0
    )
    TAP.equal(
        [cursor.error('FETCH 1 FROM c')]
        + [
            console.sqlstate(lambda: client.extended(one_more))
            for client in (portal, report)
        ],
        ['40001'] * 3,
        'a new deny rule cancels open cursors and suspended portals',
    )
    TAP.equal(
        cursor.ask('ROLLBACK; SELECT key FROM keys'),
        [['/app/1']],
        'a session continues with its new permissions after its cursor is canceled',
    )


def main():
    server = claviger.Server(
        claviger.CHEAP_LOGINS + ['--read-snapshot-max-age=600s'], console=True
    ).start()
    anonymous = console.Client(server)
    console.set_up(server)
    root = console.Client(server)
    root.ask(
        "CREATE ROLE app; GRANT ALL ON PREFIX '/app/' TO app; PUT '/app/1' 'x'; PUT '/app/2' 'x'"
    )
    for name in ('alice', 'bob'):
        root.ask(
            "CREATE USER %s PASSWORD '%s' IN ROLE app, clav_console"
            % (name, name)
        )
    test_role(server, root, anonymous)
    test_slots(server, root)
    test_long_names(server, root)
    test_client_that_never_logs_in(server)
    test_hba_file_rules(server)
    test_cursors(server)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
