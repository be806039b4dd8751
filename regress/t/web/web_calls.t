#!/usr/bin/python3
# access checks
# build: asan
"""The web console without a browser: its fields, its checks, and that it is the
console and nothing more."""
import json
import os
import socket

import claviger
from claviger.auth import access, certs
from claviger.client import console, web

TAP = claviger.Tap()
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
)
ENDLESS = 'WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT %s FROM r'
PORT = claviger.free_port()


def connect(user=None, token=None):
    client = web.Client(PORT, token)
    return client.login(user) if user else client


def web_sessions():
    return int(
        admin.value("SELECT count(*) FROM sessions WHERE protocol = 'web'")
    )


def test_files():
    client = connect()
    directory = os.path.join(claviger.TOP, 'src', 'frontend', 'web')
    files = {
        name: open(os.path.join(directory, name), 'rb').read()
        for name in os.listdir(directory)
        if name != 'README'
    }
    TAP.equal(
        {name: client.request('GET', '/' + name)[2] for name in files},
        files,
        'the server serves each file of the web console unchanged',
    )
    for path in (
        '/README',
        '/../GNUmakefile',
        '/metrics',
        '/health',
        '/v3/kv/range',
        '/v3/auth/authenticate',
    ):
        TAP.equal(
            client.request('POST', path, '{}')[0],
            404,
            'the web port returns 404 for ' + path,
        )
    for method, path in (
        ('GET', '/'),
        ('GET', '/none'),
        ('GET', '/sql'),
        ('OPTIONS', '/sql'),
        ('POST', '/sql'),
        ('POST', '/login'),
    ):
        _, fields, _ = client.request(
            method, path, '{"sql": "SELECT 1"}' if method == 'POST' else None
        )
        TAP.equal(
            [
                fields[name]
                for name in (
                    'Content-Security-Policy',
                    'X-Content-Type-Options',
                    'Cache-Control',
                    'Set-Cookie',
                    'Access-Control-Allow-Origin',
                )
            ]
            + [bool(fields['Content-Type'])],
            [POLICY, 'nosniff', 'no-store', None, None, True],
            'the response to %s %s has the security headers' % (method, path),
        )
    TAP.equal(
        web.Client(server.port).request('POST', '/sql', '{}')[0],
        404,
        'the client port has no web console',
    )


def test_other_sites():
    """Authentication is off, so these checks are all that keeps a page out.
    cors and host_whitelist allow everything."""
    put = json.dumps({'sql': "PUT 'forged' '1'"})
    rebound = 'rebound.example:%d' % PORT
    for status, fields in [
        (403, {'Origin': None}),
        (403, {'Origin': 'null'}),
        (403, {'Origin': 'http://evil.example'}),
        (403, {'Origin': 'http://127.0.0.1:1'}),
        (403, {'Origin': 'https://127.0.0.1:%d' % PORT}),
        (403, {'Origin': 'file://127.0.0.1:%d' % PORT}),
        (415, {'Content_Type': 'text/plain'}),
        (415, {'Content_Type': None}),
        (415, {'Content_Type': 'text/plain; application/json'}),
        (421, {'Host': rebound, 'Origin': 'http://' + rebound}),
    ]:
        TAP.equal(
            connect().request('POST', '/sql', put, **fields)[0],
            status,
            'POST /sql is rejected with the headers %s' % fields,
        )
    TAP.equal(
        connect().rows("GET 'forged'"),
        [],
        'no rejected cross-site request has written a key',
    )
    TAP.equal(
        connect().request(
            'POST', '/sql', put, Host='localhost:9', Origin='http://localhost:9'
        )[0],
        200,
        'a request through a tunnel on localhost is accepted',
    )


def test_bodies():
    for body in [
        '',
        '[]',
        '{',
        '{}',
        '{"sql": 1}',
        '{"sql": "", "more": 1}',
        '{"sql": "", "sql": ""}',
        '{"sql": ""} {}',
        '{"sql": "a\\u0000"}',
        b'{"sql": "\xff"}',
        '{"sql": "", "parameters": [1]}',
        '{"sql": "", "parameters": {}}',
        '{"sql": "", "parameters": %s}' % ('[' * 5000),
    ]:
        TAP.equal(
            connect().request('POST', '/sql', body)[0],
            400,
            'POST /sql rejects the malformed body %r' % body[:40],
        )
    TAP.equal(
        web.refusal(lambda: connect().login('a' * 70000)),
        (413, '54000'),
        'an oversized login request is rejected with status 413',
    )
    client = connect()
    TAP.equal(
        client.post(
            '/sql',
            sql="SELECT $1 AS a, $2::int8 + 1 AS b;; PUT 'k' 'é'; ",
            parameters=[None, '9007199254740992'],
        ),
        [
            {
                'columns': [
                    {'name': 'a', 'type': 'text'},
                    {'name': 'b', 'type': 'int8'},
                ]
            },
            [None, '9007199254740993'],
            {'tag': 'SELECT 1'},
            {'tag': 'PUT'},
        ],
        'POST /sql runs several statements with parameters',
    )
    TAP.equal(
        client.refusal('SELECT $1'),
        (200, '42P02'),
        'a statement with a missing parameter fails',
    )
    try:
        client.rows("SELECT 'é'; SELECT nothing; PUT 'later' '1'")
    except web.Refused as refused:
        TAP.equal(
            (refused.error['position'], client.rows("GET 'later'")),
            (20, []),
            'an error reports its position and skips the remaining statements',
        )
    TAP.equal(
        web.refusal(
            lambda: client.post(
                '/sql',
                sql="RESET ALL; BEGIN READ WRITE; PUT 'k' '3'",
                read_only=True,
            )
        ),
        (200, '25006'),
        'no statement turns read_only off',
    )
    client.refusal(
        'SET default_transaction_read_only = on; BEGIN; SELECT nothing'
    )
    TAP.equal(
        client.refusal("PUT 'k' '2'"),
        None,
        'no session state carries over to the next request',
    )


def test_long_queries():
    client = connect()
    TAP.equal(
        client.refusal('SET statement_timeout = 50;' + ENDLESS % 'count(*)'),
        (200, '57014'),
        'statement_timeout cancels an endless query over HTTP',
    )
    TAP.equal(
        client.rows(ENDLESS % 'n' + ' LIMIT 30000'),
        [[str(n + 1)] for n in range(30000)],
        'a result of 30,000 rows arrives complete and in order',
    )
    client.close()
    for columns in 'count(*)', "repeat('x', 1000)":
        client = connect()
        client.connection.request(
            'POST',
            '/sql',
            json.dumps({'sql': ENDLESS % columns}),
            {'Origin': client.origin, 'Content-Type': 'application/json'},
        )
        response = client.connection.getresponse()
        response.close()
        client.close()
        TAP.ok(
            claviger.wait_until(lambda: web_sessions() == 0),
            'an endless query of %s ends when its client disconnects' % columns,
        )


def test_logins():
    TAP.equal(
        connect().refusal('SELECT 1'),
        (401, '28000'),
        'a request without a token is rejected with status 401',
    )
    TAP.equal(
        connect(token=access.made_up_token(5)).refusal('SELECT 1'),
        (401, '28000'),
        'a request with an invalid token is rejected with status 401',
    )
    for user in 'alice', 'nobody':
        TAP.equal(
            web.refusal(lambda: connect().login(user, 'wrong')),
            (401, '28P01'),
            'a login with a wrong password is rejected with status 401 for '
            + user,
        )
    TAP.equal(
        web.refusal(lambda: connect('app')),
        (403, '42501'),
        'a user without clav_console gets no token',
    )
    token = json.loads(
        web.Client(server.port).request(
            'POST',
            '/v3/auth/authenticate',
            '{"name": "app", "password": "app"}',
        )[2]
    )
    TAP.equal(
        connect(token=token['token']).refusal('not parsed'),
        (403, '42501'),
        'a user without clav_console cannot use a token from the client port either',
    )
    TAP.equal(
        web.refusal(lambda: connect('remote')),
        (401, '28P01'),
        'HBA rules of the type console apply to web logins',
    )
    client = connect('root')
    client.token = connect('alice').token
    TAP.equal(
        client.post('/login'),
        [{'is_admin': False, 'sees_all': False, 'user': 'alice'}],
        'each request on a connection runs as the user of its own token',
    )
    TAP.equal(
        client.refusal("GET 'k'"),
        (200, '42501'),
        'each request on a connection has the permissions of its own token',
    )
    denied = json.loads(
        client.request('POST', '/sql', json.dumps({'sql': "PUT 'k' 'v'"}))[2]
    )['error']
    TAP.equal(
        denied.get('may_have_effect'),
        False,
        'the error of a denied change says that it has had no effect',
    )
    admin.ask('REVOKE clav_console FROM alice')
    TAP.equal(
        client.refusal('SELECT 1'),
        (403, '42501'),
        'revoking clav_console takes effect at the next request',
    )
    admin.ask('GRANT clav_console TO alice')


def test_logout():
    first, second = connect('alice'), connect('alice')
    other_connection = connect(token=first.token)
    other_connection.rows('SELECT 1')
    cursor = console.Client(server)
    cursor.ask('BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys; FETCH c')
    first.rows('LOGOUT')
    TAP.equal(
        cursor.error('FETCH c'),
        None,
        'a logout does not cancel the queries of other sessions',
    )
    TAP.equal(
        [c.refusal('SELECT 1') for c in (first, other_connection, second)],
        [(401, '28000'), (401, '28000'), None],
        'a logout revokes its own token and no other',
    )


def test_same_rows():
    """Of tables that change by themselves, the columns that do not."""
    steady = {
        'sessions': 'DISTINCT username',
        'processes': 'DISTINCT kind',
        'metrics': 'name',
        'calls': 'service, method',
        'call_history': 'DISTINCT period > 0',
        'log': 'DISTINCT process',
        'members': 'id, name, is_leader',
        'storage': 'revision, keys',
        'tokens': 'fingerprint, username',
        'leases': 'id, ttl, keys, owner',
    }
    tables = [
        name
        for name, in admin.ask(
            "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'"
        )
    ]
    for user in 'root', 'alice', 'watcher':
        page, psql = connect(user), console.Client(server, user)

        def difference(table):
            sql = 'SELECT %s FROM %s' % (steady.get(table, '*'), table)
            return sorted(map(str, page.rows(sql))) != sorted(
                map(str, psql.ask(sql))
            )

        # the first query of a table changes the record of use
        TAP.is_empty(
            [
                table
                for table in tables
                if not claviger.wait_until(lambda: not difference(table))
            ],
            '%s gets the same rows over HTTP as in psql, in all %d tables'
            % (user, len(tables)),
        )
    TAP.equal(
        [
            len(connect(user).rows('SELECT key FROM keys'))
            for user in ('root', 'alice', 'watcher')
        ],
        [4, 2, 0],
        "the rows of the table keys depend on the user's permissions",
    )


def test_audit():
    connect('alice').rows('SELECT value FROM keys WHERE key = $1', '/a/audited')
    TAP.ok(
        claviger.wait_until(
            lambda: any(
                '"alice"' in line and '/a/audited' in line
                for line in open(AUDIT)
            )
        ),
        'the audit log records the user and key of a value read over HTTP',
    )


def test_denials():
    admin.ask('CREATE USER "\\x616c696365"')
    web.refusal(lambda: connect().login('\\x616c696365'))
    TAP.equal(
        admin.ask(
            "SELECT username FROM denials WHERE wanted = 'LOGIN' ORDER BY at DESC LIMIT 1"
        ),
        [['\\x' + b'\\x616c696365'.hex()]],
        'a user name that looks like hex is not shown as another user in denials',
    )
    connect('alice').refusal('COMPACT')
    TAP.equal(
        admin.value(
            'SELECT missing_role FROM denials ORDER BY at DESC LIMIT 1'
        ),
        'clav_compact',
        'the table denials names the role that a denied COMPACT requires',
    )


def log_in_without_reading(token):
    """A socket on which the response to a login is stuck behind others."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 100)
    sock.connect(('127.0.0.1', PORT))
    head = 'HTTP/1.1\r\nHost: 127.0.0.1:%d\r\n' % PORT
    sock.sendall(
        (
            'GET /style.css %s\r\n' % head * 3
            + 'POST /login %sOrigin: http://127.0.0.1:%d\r\nAuthorization: Bearer %s\r\n'
            'Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}'
            % (head, PORT, token)
        ).encode()
    )
    return sock


def test_slots():
    token = connect('watcher').token
    claviger.wait_until(
        lambda: admin.value(
            "SELECT count(*) FROM sessions WHERE username = 'watcher'"
        )
        == '0'
    )
    # with that of admin, all 64 slots
    clients = [connect(token=token) for _ in range(63)]
    TAP.equal(
        [
            client.refusal('SELECT 1')
            for client in clients + [connect(token=token)]
        ],
        [None] * 63 + [(503, '53300')],
        'one user can take the free console slots, but no more',
    )
    TAP.equal(
        console.sqlstate(lambda: console.Client(server, 'watcher')),
        '53300',
        "web requests and psql sessions share a user's console slots",
    )
    # these take the login slots
    unread = [log_in_without_reading(token) for _ in range(2)]
    are_taken = claviger.wait_until(
        lambda: int(
            admin.value(
                "SELECT count(*) FROM sessions WHERE username = 'watcher'"
            )
        )
        == 65
    )
    TAP.ok(
        are_taken and connect('root').rows('SELECT 1'),
        'rejected clients that do not read cannot lock other users out',
    )
    for sock in unread:
        sock.close()
    clients[0].token = 'wrong'
    TAP.equal(
        clients[0].request('POST', '/sql', '{}')[1]['Connection'],
        'close',
        'a request with an invalid token closes its connection',
    )


def test_settings():
    authority = certs.Authority()
    tls = [
        '--cert-file=%s' % authority.issue('server')[0],
        '--key-file=' + authority.file('server.key'),
        '--trusted-ca-file=' + authority.ca,
        '--client-cert-auth',
    ]
    for arguments, text in [
        (['--listen-web=http://0.0.0.0:1'], 'cross the network in clear'),
        (
            ['--listen-web=unix:///tmp/web'],
            'must begin with http:// or https://',
        ),
        (['--listen-web=https://127.0.0.1:1'], 'requires cert_file'),
        (['--listen-web=http://127.0.0.1:1', *tls], 'without the certificate'),
    ]:
        status, output = claviger.run(
            *claviger.Server(arguments).command(), '--check'
        )
        TAP.ok(
            status != 0 and text in output,
            'claviger --check rejects the unsafe or incomplete setting '
            + arguments[0],
            output,
        )

    port = claviger.free_port()
    secure = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--listen-web=https://127.0.0.1:%d' % port,
            *tls,
            '--audit-required=true',
            '--modules=audit_log only=logins file=%s.tls' % AUDIT,
        ],
        console=True,
    ).start()
    root = web.Client(port, tls=(authority.ca, *authority.issue('root')))
    root.rows('CREATE USER root IN ROLE root; AUTH ENABLE')
    TAP.equal(
        root.post('/login'),
        [{'is_admin': True, 'sees_all': True, 'user': 'root'}],
        'a client certificate logs its user in to the web console',
    )
    TAP.like(
        open(AUDIT + '.tls').read(),
        '"user":"root".*"certificate_serial".*"method":"cert"',
        'the audit log records a web login by certificate',
    )
    TAP.equal(
        root.request('POST', '/sql', '{}', Origin='https://evil.example')[0],
        403,
        'a client certificate does not authorize a cross-site request',
    )
    TAP.equal(
        root.refusal('LOGOUT'),
        (200, '55000'),
        'LOGOUT fails for a certificate login, which has no token',
    )
    TAP.equal(
        root.rows(
            'SELECT setting, subject FROM certificates WHERE expires > now() ORDER BY 1'
        ),
        [['cert_file', 'O=test,CN=server'], ['trusted_ca_file', 'CN=test CA']],
        "the table certificates lists the server's certificate and its CA",
    )
    try:
        TAP.equal(
            web.Client(port, tls=(authority.ca,)).request('GET', '/'),
            None,
            'client_cert_auth rejects a web client without a certificate',
        )
    except OSError:
        TAP.ok(
            True, 'client_cert_auth rejects a web client without a certificate'
        )
    secure.stop()


server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--listen-web=http://127.0.0.1:%d' % PORT,
        '--cors=*',
        '--host-whitelist=*',
        '--client-send-timeout=1h',
        '--first-request-timeout=0',
        '--read-snapshot-max-age=600s',
    ],
    console=True,
)
AUDIT, HBA = os.path.join(server.dir, 'audit'), os.path.join(
    server.dir, 'hba.conf'
)
with open(HBA, 'w') as file:
    file.write('console remote all reject\nhost all all password\n')
server.args += ['--modules=audit_log file=' + AUDIT, '--hba-file=' + HBA]
server.start()
admin = console.Client(server)
test_files()
test_other_sites()
test_bodies()
test_long_queries()
admin.ask(
    """CREATE ROLE a; GRANT READ ON PREFIX '/a/' TO a; PUT '/a/1' '\\xff'; PUT '\\x2f612fff' 'a\nb';
    CREATE USER root PASSWORD 'root' IN ROLE root; CREATE USER alice PASSWORD 'alice' IN ROLE a, clav_console;
    CREATE USER watcher PASSWORD 'watcher' IN ROLE clav_console, clav_status; CREATE USER app PASSWORD 'app';
    CREATE USER remote PASSWORD 'remote' IN ROLE root"""
)
admin.error('AUTH ENABLE')
admin = console.Client(server)
test_logins()
test_logout()
test_denials()
test_same_rows()
test_audit()
test_slots()
TAP.equal(
    server.stop(), 0, 'the server shuts down cleanly with web connections open'
)
test_settings()
TAP.done()
