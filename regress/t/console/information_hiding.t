#!/usr/bin/python3
# build: asan
# access checks
"""A user with only clav_console learns nothing about other users, their keys or
the server.

The name of every object that alice must not see contains "hidden".  The test
reads all tables that the server lists, so it also covers future ones.
"""
import os

import claviger
from claviger import Stream
from claviger.auth import certs
from claviger.client import console

TAP = claviger.Tap()
CA = certs.Authority()
# All other tables of the schema public must be empty for alice.
HER_TABLES = {
    'users',
    'roles',
    'memberships',
    'permissions',
    'effective_permissions',
    'usage',
    'keys',
    'history',
    'members',
    'sessions',
    'session_credentials',
    'accounts',
    'traffic',
}
# These may be empty here even for root.  Other tests fill them.
EMPTY_TABLES = {'alarms', 'call_history', 'corruption_checks', 'prefix_limits'}


def start():
    """A server with a module, which denies alice a part of what her role
    grants."""
    server = claviger.Server(claviger.CHEAP_LOGINS, console=True)
    for name, text in ('rules', 'deny read key /app/hidden for user alice\n'), (
        'hba',
        'local all password\nhost all all password\n',
    ):
        with open(os.path.join(server.dir, name), 'w') as file:
            file.write(text)
    cert, key = CA.issue('server')
    server.args += [
        '--modules=abac file=%s/rules' % server.dir,
        '--hba-file=%s/hba' % server.dir,
        '--cert-file=' + cert,
        '--key-file=' + key,
        '--listen-metrics-urls=https://127.0.0.1:%d' % claviger.free_port(),
    ]
    console.set_up(server.start())
    return server


def populate(server, root):
    """Returns the other user's watch."""
    root.ask(
        """CREATE ROLE app; GRANT READ ON PREFIX '/app/' TO app; CREATE USER alice PASSWORD 'alice' IN ROLE app, clav_console;
                CREATE ROLE hidden_role; GRANT ALL ON PREFIX '/hidden/' TO hidden_role; CREATE USER hidden_service NOLOGIN;
                CREATE USER hidden_user PASSWORD 'p' IN ROLE hidden_role, app; PUT '/app/open' 'x'; PUT '/app/hidden' 'x'"""
    )
    root.ask("REVOKE CERTIFICATE SERIAL '1' ISSUER 'CN=hidden' FORCE")
    other = claviger.Client(
        server, token=claviger.token_of(server, 'hidden_user', 'p')
    )
    other.put(b'/hidden/key', lease=other.call('Lease/LeaseGrant', TTL=9000).ID)
    other.range(b'/app/hidden')
    other.range(b'/app/open')
    claviger.error_of(lambda: other.put(b'/app/open', b''))
    watch = Stream(other)
    watch.create(key=b'/hidden/key')
    claviger.wait_until(
        lambda: any(
            'hidden_user' in row and '/app/open' in str(row)
            for row in root.ask('SELECT * FROM usage')
        ),
        step=0.2,
    )
    return watch


def test_tables(root, alice):
    tables = root.ask(
        'SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace'
    )
    public = {name for schema, name in tables if schema == 'public'}
    TAP.is_empty(
        [
            name
            for name in public - EMPTY_TABLES
            if not claviger.wait_until(
                lambda: root.ask('SELECT 1 FROM %s LIMIT 1' % name), step=0.2
            )
        ],
        'root sees rows in every table that the test has populated',
    )
    rows = {
        name: alice.ask('SELECT * FROM %s.%s' % (schema, name))
        for schema, name in tables
    }
    TAP.equal(
        [
            (name, row)
            for name in rows
            for row in rows[name]
            if 'hidden' in str(row)
        ],
        [],
        'no table shows an ordinary user the name of a hidden object',
    )
    TAP.is_empty(
        [name for name in public - HER_TABLES if rows[name]],
        'tables about the server and other users are empty for an ordinary user',
    )
    TAP.equal(
        [[row[0] for row in rows[name]] for name in ('keys', 'history')],
        [['/app/open']] * 2,
        'keys and history show an ordinary user only the readable key',
    )
    TAP.equal(
        alice.ask('SELECT DISTINCT member FROM pg_auth_members'),
        alice.ask("SELECT oid FROM pg_roles WHERE rolname = 'alice'"),
        'pg_auth_members shows an ordinary user no memberships of others',
    )


def test_functions(root, alice):
    for name in 'hidden_user', 'hidden_role':
        oid = root.value("SELECT oid FROM pg_roles WHERE rolname = '%s'" % name)
        TAP.equal(
            [
                who.value('SELECT pg_get_userbyid(%s)' % oid) == name
                for who in (root, alice)
            ],
            [True, False],
            'pg_get_userbyid() reveals to root, but not to an ordinary user, the name of '
            + name,
        )
        TAP.equal(
            [who.error("SELECT '%s'::regrole" % name) for who in (root, alice)],
            [None, alice.error("SELECT 'missing'::regrole")],
            'a cast to regrole hides from an ordinary user the existence of '
            + name,
        )
    TAP.equal(
        [
            who.value("SELECT pg_database_size('claviger') > 0")
            for who in (root, alice)
        ],
        ['t', 'f'],
        'pg_database_size() hides the size of the store from an ordinary user',
    )
    TAP.equal(
        [
            who.error("SELECT current_setting('data_dir')") is None
            for who in (root, alice)
        ],
        [True, False],
        'current_setting() hides data_dir from an ordinary user',
    )


def test_errors(root, alice):
    """The errors that help an administrator would tell others which users,
    roles and certificates exist."""
    for statement in (
        "CREATE USER u PASSWORD 'p' IN ROLE missing",
        "ALTER USER hidden_service PASSWORD 'p'",
        'GRANT missing TO alice',
        "REVOKE READ ON KEY 'k' FROM hidden_role",
        'DISCARD USAGE FOR USER missing',
        'ALTER USER missing NOLOGIN',
        "APPLY PERMISSIONS 'MANAGE nothing'",
        "REVOKE CERTIFICATE SERIAL '2' ISSUER 'CN=missing'",
    ):
        TAP.equal(
            (alice.error(statement), root.error(statement) in (None, '42501')),
            ('42501', False),
            'root gets a specific error, an ordinary user only "permission denied": '
            + statement,
        )


def test_call_history(root, alice):
    """Its first row appears after up to ten seconds."""
    query = 'SELECT 1 FROM call_history LIMIT 1'
    TAP.equal(
        [
            claviger.wait_until(lambda: root.ask(query), step=0.2),
            alice.ask(query),
        ],
        [[['1']], []],
        'call_history has rows for root and is empty for an ordinary user',
    )


def test_auditor(root, alice):
    root.ask('GRANT clav_auditor TO alice')
    TAP.equal(
        [
            [
                key in str(who.ask('SELECT * FROM usage'))
                for key in ('/hidden/key', '/app/hidden')
            ]
            for who in (root, alice)
        ],
        [[True, True], [True, False]],
        'an auditor sees the keys that others use, except those that a module denies',
    )


def main():
    server = start()
    root = console.Client(server, path=server.socket_path)
    watch = populate(server, root)
    alice = console.Client(server, 'alice', path=server.socket_path)
    for test in (
        test_tables,
        test_functions,
        test_errors,
        test_auditor,
        test_call_history,
    ):
        test(root, alice)
    watch.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
