#!/usr/bin/python3
# access checks
"""Who gets into the console, by TLS, certificates, the Unix socket and HBA rules; what stays secret; settings
that the console has changed."""
import contextlib
import os
import pwd
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import console
from console import sqlstate as refusal
from claviger import wait_until
from cluster import call

TAP = claviger.Tap()
DIRECTORY = os.path.join(claviger._tmp, 'certificates')
AUDIT = os.path.join(DIRECTORY, 'audit')
SECRET = 'Tr0ub4dor'


def file(name):
    return os.path.join(DIRECTORY, name)


def login(server, *options, **more):
    """The user that psql is afterwards, or its complaint."""
    return server.psql('', '-w', '-A', '-t', '-c', 'SELECT current_user', *options, **more).strip()


def test_tls():
    ca = "sslrootcert='%s' " % file('ca.crt')
    server = console.Server(['--cert-file', file('server.crt'), '--key-file', file('server.key')], tls=True).start()
    server.set_up()
    TAP.equal(login(server, settings='sslmode=require'), 'root', 'TLS and a password')
    TAP.equal(login(server, settings='sslmode=verify-full ' + ca), 'root', 'the server proves who it is')
    TAP.equal(login(server, settings='sslmode=disable'), 'root', 'on this machine, the password may come in clear')
    server.stop()
    usual = server.args[-1]
    server.args[-1] = usual.replace('postgresql:', 'postgresqls:')
    server.start()
    TAP.equal(login(server, settings='sslmode=require'), 'root', 'postgresqls:// with TLS')
    TAP.ok('the server requires TLS' in login(server), 'without TLS it refuses a client')
    server.stop()

    server.args[-1] = usual
    server.args += ['--client-cert-auth', '--trusted-ca-file', file('ca.crt')]
    server.start()
    certificate = ca + "sslcert='%s' sslkey='%s' sslmode=verify-full" % (file('alice.crt'), file('alice.key'))
    console.Client(server, path=server.socket_path).ask("CREATE USER alice PASSWORD 'alice' IN ROLE clav_console")
    TAP.equal(login(server, settings=certificate, user='alice', password='wrong'), 'alice',
              'a certificate instead of a password')
    TAP.equal(login(server, settings=certificate), 'root', 'with the certificate of another, the password counts')
    TAP.ok('password authentication failed' in login(server, settings=certificate, password='wrong'), 'and must be right')
    TAP.ok('certificate required' in login(server, settings='sslmode=require'), 'no certificate: refused')
    console.Client(server, path=server.socket_path).ask('AUTH DISABLE')
    TAP.ok('the server requires a certificate' in login(server), 'nor does a client in clear come in, when there are no users')
    TAP.equal(login(server, settings=certificate), 'root', 'but one with a certificate')
    TAP.equal(login(server, host=server.dir), 'root', 'and one on the Unix socket')
    server.kill9()


def test_unix_sockets_only():
    server = claviger.Server()
    server.url = 'unix://' + os.path.join(server.dir, 'clients')
    # the lines about the console follow the one that start() waits for
    server.start().stop()
    log = open(server.log).read()
    TAP.ok('console on %s/' % server.data in log and ':2378' not in log,
           'no port for the console, if the permissions of sockets decide who comes in', log)


def test_hba_file_rules(server):
    me = pwd.getpwuid(os.getuid()).pw_name
    local = lambda user: refusal(lambda: console.Client(server, user, 'wrong', server.socket_path))
    with open(os.path.join(server.data, 'claviger_ident.conf'), 'w') as file:
        file.write('os %s root\n' % me)
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write('local root peer map=os\nhost alice all password\nhost all all reject\n')
    # not by RELOAD: the reload closes root's session, possibly before the statement has been answered
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(wait_until(lambda: refusal(lambda: console.Client(server)) == '28P01'), 'a rule keeps root out of the port')
    TAP.equal(refusal(lambda: console.Client(server, 'alice')), None, 'but not alice')
    TAP.equal(local('root'), None, 'on the Unix socket, the operating system says that this is root')
    TAP.equal(local('alice'), '28P01', 'and not alice')
    root = console.Client(server, path=server.socket_path)
    TAP.equal(len(root.ask('SELECT * FROM hba_file_rules')), 3, 'the rules are a table')
    os.remove(os.path.join(server.data, 'claviger_hba.conf'))
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(wait_until(lambda: refusal(lambda: console.Client(server)) is None), 'without rules, root gets in')


def test_secrets(server):
    """A password is in no table, log or audit event, also if its statement is wrong."""
    root, observer = console.Client(server), console.Client(server)
    root.ask("ALTER SYSTEM SET log_level = 'debug'; RELOAD")
    wait_until(lambda: observer.value('SHOW log_level') == 'debug')
    statements = ["ALTER USER alice PASSWORD '%s'", "CREATE USER bob PASSWORD '%s' IN ROLE none", "ALTER USER none PASSWORD '%s'",
                  "CREATE USER carol PASSWORD '%s' NOLOGIN", "ALTER USER alice PASSWORD '%s", 'ALTER USER alice PASSWORD %s']
    TAP.equal([root.error(statement % SECRET) for statement in statements],
              [None, '42704', '42704', '42601', '42601', '42601'], 'statements with passwords')
    TAP.equal(refusal(lambda: console.Client(server, 'alice', SECRET + 'x')), '28P01', 'a wrong password')
    TAP.equal(refusal(lambda: console.Client(server, 'alice', SECRET)), None, 'the new password is good')
    tables = [name for name, in observer.ask("SELECT relname FROM pg_class WHERE relkind = 'v' AND relnamespace = 'public'::regnamespace")]
    TAP.ok(len(tables) > 15, '%d tables' % len(tables))
    TAP.equal([name for name in tables if SECRET in str(observer.ask('SELECT * FROM ' + name))], [], 'have no password')
    TAP.ok('ALTER' not in open(server.log).read() and SECRET not in open(server.log).read(), 'nor has the log')
    with open(AUDIT) as events:
        text = events.read()
    TAP.ok('UserChangePassword' in text and SECRET not in text, 'nor has the audit', text)


def as_root(server, statement):
    with contextlib.closing(console.Client(server)) as root:
        return root.ask(statement)


def outlives_unused_tokens(server, user):
    """Whether the user still has a token after two later ones have expired, one after the other."""
    has_token = lambda name: as_root(server, "SELECT 1 FROM tokens WHERE username = '%s'" % name) != []
    for _ in range(2):
        with contextlib.closing(claviger.Client(server)) as client:
            call(client, 'Auth/Authenticate', name='bob', password='bob')
        assert wait_until(lambda: not has_token('bob'), 120, 0.2)
    return has_token(user)


def test_end_of_login():
    """A login lasts as long as its connection, and the connection as long as its login: then clients connect again."""
    # A session renews its token after half of the TTL.  A busy machine may delay that, and then the TTL is raised.
    for ttl in 1, 15:
        server = console.Server(['--auth-token-ttl=%d' % ttl]).start()
        server.set_up()
        as_root(server, "CREATE USER alice PASSWORD 'alice' IN ROLE clav_console; CREATE USER bob PASSWORD 'bob'")
        alice = console.Client(server, 'alice')
        is_valid = outlives_unused_tokens(server, 'alice') and alice.error('SELECT count(*) FROM users') is None
        if is_valid:
            break
    TAP.ok(is_valid, 'a session that was idle for longer than auth_token_ttl')
    as_root(server, "ALTER USER alice PASSWORD 'other'")
    TAP.equal(alice.error('SELECT count(*) FROM users'), '28000', 'a new password ends the login')
    TAP.equal(alice.stream.read(), b'', 'and the connection')
    server.kill9()


def test_read_only(server):
    session = console.Client(server, options='-c default_transaction_read_only=on')
    session.ask('DISCARD ALL')
    TAP.equal(session.error("PUT 'k' 'v'"), '25006', 'DISCARD ALL returns to the options of the connection')
    TAP.equal(console.Client(server).error("SET TRANSACTION READ ONLY; PUT 'k' 'v'"), '25006', 'the mode lasts to the end of a message')


def test_settings(server):
    root = console.Client(server)
    root.ask('ALTER SYSTEM SET max_connections = 77')
    TAP.ok('next server start' in str(root.notices), 'a setting that needs a restart')
    TAP.equal(root.error("ALTER SYSTEM SET log_level = '%s'" % ('x' * 40000)), '54000', 'a value larger than a mailbox')
    root.ask("ALTER SYSTEM SET log_level = 'error'; RELOAD")
    TAP.ok(wait_until(lambda: root.value('SHOW log_level') == 'error'), 'another one needs a reload only')
    TAP.equal(server.stop(), 0, 'stops in order')
    server.start()
    root = console.Client(server)
    TAP.equal([root.value('SHOW max_connections'), root.value('SHOW log_level')], ['77', 'error'], 'both outlive a restart')

    path = os.path.join(server.data, 'claviger.auto.conf')
    with open(path, 'a') as file:
        file.write('nonsense = ;\n')
    where = '%s:%d: syntax error' % (path, len(open(path).readlines()))
    position = os.path.getsize(server.log)
    root.ask('RELOAD')
    TAP.ok(wait_until(lambda: where in claviger.log_since(server, position)), 'RELOAD leaves a broken file alone, and says where it is',
           where + '\n' + claviger.log_since(server, position))
    TAP.equal(root.value('SHOW log_level'), 'error', 'nothing changes')
    TAP.equal(root.error('ALTER SYSTEM SET max_connections = 78'), '22023', 'nor does ALTER SYSTEM write into it')
    server.stop()
    position = os.path.getsize(server.log)
    try:
        server.start()
    except RuntimeError:
        pass
    TAP.ok(where in claviger.log_since(server, position), 'a start fails for the same reason')


os.mkdir(DIRECTORY)
claviger.make_certificates(DIRECTORY, 'alice')
os.chmod(file('alice.key'), 0o600)
test_tls()
test_unix_sockets_only()
test_end_of_login()
server = console.Server(['--modules', 'audit_log file=%s' % AUDIT]).start()
server.set_up()
console.Client(server).ask("CREATE USER alice PASSWORD 'alice' IN ROLE clav_console")
test_hba_file_rules(server)
test_read_only(server)
test_secrets(server)
test_settings(server)
TAP.done()
