#!/usr/bin/python3
# access checks
"""Who gets into the console, by TLS, certificates, the Unix socket and HBA
rules; what stays secret; settings that the console has changed."""
import contextlib
import os
import pwd
import signal

import claviger
from claviger import wait_until
from claviger.client import console
from claviger.client.console import sqlstate as refusal

TAP = claviger.Tap()
DIRECTORY = claviger.path('certificates')
AUDIT = os.path.join(DIRECTORY, 'audit')
SECRET = 'Tr0ub4dor'


def file(name):
    return os.path.join(DIRECTORY, name)


def login(server, *options, **more):
    """The user that psql is afterwards, or its complaint."""
    return server.psql(
        '', '-w', '-A', '-t', '-c', 'SELECT current_user', *options, **more
    ).strip()


def test_tls():
    ca = "sslrootcert='%s' " % file('ca.crt')
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + ['--cert-file', file('server.crt'), '--key-file', file('server.key')],
        scheme='https',
        console=True,
    ).start()
    console.set_up(server)
    TAP.equal(
        login(server, settings='sslmode=require'),
        'root',
        'a password login succeeds over TLS',
    )
    TAP.equal(
        login(server, settings='sslmode=verify-full ' + ca),
        'root',
        "a client can verify the console's certificate with verify-full",
    )
    TAP.equal(
        login(server, settings='sslmode=disable'),
        'root',
        'a loopback client may send its password without TLS',
    )
    server.stop()
    server.args.append(
        '--listen-console=postgresqls://127.0.0.1:%d,unix://%s'
        % (server.console_port, server.socket_path)
    )
    server.start()
    TAP.equal(
        login(server, settings='sslmode=require'),
        'root',
        'a postgresqls:// listener accepts a client that uses TLS',
    )
    TAP.ok(
        'the server requires TLS' in login(server),
        'a postgresqls:// listener rejects a client that does not use TLS',
    )
    server.stop()

    server.args.pop()
    server.args += ['--client-cert-auth', '--trusted-ca-file', file('ca.crt')]
    server.start()
    certificate = ca + "sslcert='%s' sslkey='%s' sslmode=verify-full" % (
        file('alice.crt'),
        file('alice.key'),
    )
    console.Client(server, path=server.socket_path).ask(
        "CREATE USER alice PASSWORD 'alice' IN ROLE clav_console"
    )
    TAP.equal(
        login(server, settings=certificate, user='alice', password='wrong'),
        'alice',
        'a client certificate logs its user in without the password',
    )
    TAP.equal(
        login(server, settings=certificate),
        'root',
        "a client with another user's certificate can log in by password",
    )
    TAP.ok(
        'password authentication failed'
        in login(server, settings=certificate, password='wrong'),
        "another user's certificate does not make a wrong password acceptable",
    )
    TAP.ok(
        'certificate required' in login(server, settings='sslmode=require'),
        'client_cert_auth rejects a TLS client without a certificate',
    )
    console.Client(server, path=server.socket_path).ask('AUTH DISABLE')
    TAP.ok(
        'the server requires a certificate' in login(server),
        'client_cert_auth rejects a plaintext client even if authentication is off',
    )
    TAP.equal(
        login(server, settings=certificate),
        'root',
        'a client with a certificate is accepted if authentication is off',
    )
    TAP.equal(
        login(server, host=server.dir),
        'root',
        'the Unix socket requires no certificate if authentication is off',
    )
    server.kill9()


def test_unix_sockets_only():
    server = claviger.Server()
    server.url = 'unix://' + os.path.join(server.dir, 'clients')
    # the lines about the console follow the one that start() waits for
    server.start().stop()
    log = open(server.log).read()
    TAP.ok(
        'console on %s/' % server.data in log and ':2378' not in log,
        'the console opens no TCP port if clients use only Unix sockets',
        log,
    )


def test_hba_file_rules(server):
    me = pwd.getpwuid(os.getuid()).pw_name
    local = lambda user: refusal(
        lambda: console.Client(server, user, 'wrong', server.socket_path)
    )
    with open(os.path.join(server.data, 'claviger_ident.conf'), 'w') as file:
        file.write('os %s root\n' % me)
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write(
            'local root peer map=os\nhost alice all password\nhost all all reject\n'
        )
    # not by RELOAD: the reload closes root's session, possibly before the
    # statement has been answered
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(
        wait_until(lambda: refusal(lambda: console.Client(server)) == '28P01'),
        "an HBA rule rejects root at the console's port",
    )
    TAP.equal(
        refusal(lambda: console.Client(server, 'alice')),
        None,
        'an HBA rule that rejects root still admits another user',
    )
    TAP.equal(
        local('root'),
        None,
        'peer authentication logs root in on the Unix socket',
    )
    TAP.equal(
        local('alice'),
        '28P01',
        'peer authentication does not admit a user without a mapping',
    )
    root = console.Client(server, path=server.socket_path)
    TAP.equal(
        len(root.ask('SELECT * FROM hba_file_rules')),
        3,
        'the table hba_file_rules lists the HBA rules',
    )
    os.remove(os.path.join(server.data, 'claviger_hba.conf'))
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(
        wait_until(lambda: refusal(lambda: console.Client(server)) is None),
        'root can log in again after the HBA file is removed',
    )


def test_secrets(server):
    """A password is in no table, log or audit event, also if its statement is
    wrong."""
    root, observer = console.Client(server), console.Client(server)
    root.ask("ALTER SYSTEM SET log_level = 'debug'; RELOAD")
    wait_until(lambda: observer.value('SHOW log_level') == 'debug')
    statements = [
        "ALTER USER alice PASSWORD '%s'",
        "CREATE USER bob PASSWORD '%s' IN ROLE none",
        "ALTER USER none PASSWORD '%s'",
        "CREATE USER carol PASSWORD '%s' NOLOGIN",
        "ALTER USER alice PASSWORD '%s",
        'ALTER USER alice PASSWORD %s',
    ]
    TAP.equal(
        [root.error(statement % SECRET) for statement in statements],
        [None, '42704', '42704', '42601', '42601', '42601'],
        'valid and invalid statements with passwords return the expected SQLSTATEs',
    )
    TAP.equal(
        refusal(lambda: console.Client(server, 'alice', SECRET + 'x')),
        '28P01',
        'a console login with a wrong password is rejected',
    )
    TAP.equal(
        refusal(lambda: console.Client(server, 'alice', SECRET)),
        None,
        'a password set with ALTER USER is accepted',
    )
    tables = [
        name
        for name, in observer.ask(
            "SELECT relname FROM pg_class WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace"
        )
    ]
    TAP.ok(
        len(tables) > 15,
        'the console lists more than 15 tables (%d)' % len(tables),
    )
    TAP.equal(
        [
            name
            for name in tables
            if SECRET in str(observer.ask('SELECT * FROM ' + name))
        ],
        [],
        'no table contains a password',
    )
    TAP.ok(
        'ALTER' not in open(server.log).read()
        and SECRET not in open(server.log).read(),
        'the debug log contains neither statements nor passwords',
    )
    wait_until(lambda: 'UserChangePassword' in open(AUDIT).read())
    with open(AUDIT) as events:
        text = events.read()
    TAP.ok(
        'UserChangePassword' in text and SECRET not in text,
        'the audit log records a password change without the password',
        text,
    )


def as_root(server, statement):
    with contextlib.closing(console.Client(server)) as root:
        return root.ask(statement)


def outlives_unused_tokens(server, user):
    """Whether the user still has a token after two later ones have expired, one
    after the other."""
    has_token = (
        lambda name: as_root(
            server, "SELECT 1 FROM tokens WHERE username = '%s'" % name
        )
        != []
    )
    for _ in range(2):
        with contextlib.closing(claviger.Client(server)) as client:
            client.call('Auth/Authenticate', name='bob', password='bob')
        assert wait_until(lambda: not has_token('bob'), 120, 0.2)
    return has_token(user)


def test_end_of_login():
    """A login lasts as long as its connection, and the connection as long as
    its login: then clients connect again."""
    # A session renews its token after half of the TTL.  A busy machine may
    # delay that, and then the TTL is raised.
    for ttl in 1, 15:
        server = claviger.Server(
            claviger.CHEAP_LOGINS + ['--auth-token-ttl=%d' % ttl], console=True
        ).start()
        console.set_up(server)
        as_root(
            server,
            "CREATE USER alice PASSWORD 'alice' IN ROLE clav_console; CREATE USER bob PASSWORD 'bob'",
        )
        alice = console.Client(server, 'alice')
        is_valid = (
            outlives_unused_tokens(server, 'alice')
            and alice.error('SELECT count(*) FROM users') is None
        )
        if is_valid:
            break
    TAP.ok(
        is_valid,
        'a session stays logged in when it is idle for longer than auth_token_ttl',
    )
    as_root(server, "ALTER USER alice PASSWORD 'other'")
    TAP.equal(
        alice.error('SELECT count(*) FROM users'),
        '28000',
        "a password change invalidates the user's open session",
    )
    TAP.equal(
        alice.stream.read(),
        b'',
        "a password change closes the user's console connection",
    )
    server.kill9()


def test_read_only(server):
    session = console.Client(
        server, options='-c default_transaction_read_only=on'
    )
    session.ask('DISCARD ALL')
    TAP.equal(
        session.error("PUT 'k' 'v'"),
        '25006',
        'DISCARD ALL keeps the read-only option of the connection',
    )
    TAP.equal(
        console.Client(server).error("SET TRANSACTION READ ONLY; PUT 'k' 'v'"),
        '25006',
        'SET TRANSACTION READ ONLY applies to the rest of the query string',
    )


def test_settings(server):
    root = console.Client(server)
    root.ask('ALTER SYSTEM SET max_connections = 77')
    TAP.ok(
        'next server start' in str(root.notices),
        'ALTER SYSTEM says when a setting requires a restart',
    )
    TAP.equal(
        root.error("ALTER SYSTEM SET log_level = '%s'" % ('x' * 40000)),
        '54000',
        'ALTER SYSTEM rejects a value of 40000 bytes as too large',
    )
    root.ask("ALTER SYSTEM SET log_level = 'error'; RELOAD")
    TAP.ok(
        wait_until(lambda: root.value('SHOW log_level') == 'error'),
        'ALTER SYSTEM SET log_level takes effect after RELOAD',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    server.start()
    root = console.Client(server)
    TAP.equal(
        [root.value('SHOW max_connections'), root.value('SHOW log_level')],
        ['77', 'error'],
        'settings changed with ALTER SYSTEM survive a restart',
    )

    path = os.path.join(server.data, 'claviger.auto.conf')
    with open(path, 'a') as file:
        file.write('nonsense = ;\n')
    where = '%s:%d: syntax error' % (path, len(open(path).readlines()))
    position = os.path.getsize(server.log)
    root.ask('RELOAD')
    TAP.ok(
        wait_until(lambda: where in server.log_since(position)),
        'RELOAD logs the position of a syntax error in claviger.auto.conf',
        where + '\n' + server.log_since(position),
    )
    TAP.equal(
        root.value('SHOW log_level'),
        'error',
        'a failed RELOAD leaves the settings unchanged',
    )
    TAP.equal(
        root.error('ALTER SYSTEM SET max_connections = 78'),
        '22023',
        'ALTER SYSTEM fails while claviger.auto.conf has a syntax error',
    )
    server.stop()
    position = os.path.getsize(server.log)
    try:
        server.start()
    except RuntimeError:
        pass
    TAP.ok(
        where in server.log_since(position),
        'a start reports the syntax error in claviger.auto.conf',
    )


os.mkdir(DIRECTORY)
claviger.make_certificates(DIRECTORY, 'alice')
os.chmod(file('alice.key'), 0o600)
test_tls()
test_unix_sockets_only()
test_end_of_login()
server = claviger.Server(
    claviger.CHEAP_LOGINS + ['--modules', 'audit_log file=%s' % AUDIT],
    console=True,
).start()
console.set_up(server)
console.Client(server).ask(
    "CREATE USER alice PASSWORD 'alice' IN ROLE clav_console"
)
test_hba_file_rules(server)
test_read_only(server)
test_secrets(server)
test_settings(server)
TAP.done()
