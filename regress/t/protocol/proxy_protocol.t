#!/usr/bin/python3
# access checks
"""The PROXY protocol: who must send a header, who may not, and who then sees
the client's address."""
import http.client
import json
import signal
import socket
import struct

import claviger
from claviger import path, wait_until, write
from claviger.client import console

TAP = claviger.Tap()
BALANCER, UNTRUSTED = '127.0.0.2', '127.0.0.3'
CLIENT, BARRED = '192.0.2.7', '198.51.100.1'
PLAIN_PORT, WEB_PORT, METRICS_PORT = (claviger.free_port() for _ in range(3))
SERVER = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--load-balancers=' + BALANCER,
        '--listen-web=http://127.0.0.1:%d' % WEB_PORT,
        '--listen-metrics-urls=http://127.0.0.1:%d' % METRICS_PORT,
        '--hba-file='
        + write(
            'hba',
            'host all %s/32 reject\nhost all all password\nlocal all password\n'
            % BARRED,
        ),
        '--modules=auth_delay attempts=2 address_attempts=3 lock_seconds=900; audit_log file='
        + path('audit'),
        '--module-timeout=60s',
        '--config-file=' + path('conf'),
    ],
    console=True,
)
SERVER.args.append(
    '--listen-client-urls=%s,http://127.0.0.1:%d' % (SERVER.url, PLAIN_PORT)
)


def v1(address):
    return (
        'PROXY TCP%d %s %s 4711 2379\r\n'
        % (6 if ':' in address else 4, address, address)
    ).encode()


def v2(command, family, body=b''):
    return (
        b'\r\n\r\n\0\r\nQUIT\n'
        + struct.pack('!BBH', command, family, len(body))
        + body
    )


def connect(header, source=BALANCER, port=None):
    sock = socket.create_connection(
        ('127.0.0.1', port or SERVER.port), 60 * claviger.SLOW, (source, 0)
    )
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.sendall(header)
    return sock


def status(sock, target='/version', body=None, **fields):
    """The HTTP status, or None if the server closes the connection."""
    connection = http.client.HTTPConnection('localhost')
    connection.sock = sock
    try:
        connection.request(
            'POST' if body else 'GET', target, body and json.dumps(body), fields
        )
        return connection.getresponse().status
    except ConnectionError:
        return None


def logs_in(header, user='root', password='root', **where):
    with connect(header, **where) as sock:
        return (
            status(
                sock,
                '/v3/auth/authenticate',
                {'name': user, 'password': password},
            )
            == 200
        )


def address_seen(sock):
    """The address of this connection in the table sessions; its own port is
    left out."""
    before = {pid for pid, in ROOT.ask('SELECT pid FROM sessions')}
    with sock:
        if status(sock) != 200:
            return None
        (address,) = [
            address
            for pid, address in ROOT.ask('SELECT pid, address FROM sessions')
            if pid not in before
        ]
        return address.removesuffix(':%d' % sock.getsockname()[1])


def is_logged(text):
    return wait_until(lambda: text in SERVER.log_since(0))


def test_headers():
    ports = struct.pack('!HH', 4711, 2379)
    tcp4 = socket.inet_aton(CLIENT) + bytes(4) + ports
    tcp6 = socket.inet_pton(socket.AF_INET6, '2001:db8::7') + bytes(16) + ports
    for name, header, want in (
        (
            'a version 1 header sets the client address',
            v1(CLIENT),
            CLIENT + ':4711',
        ),
        (
            'a version 1 header sets an IPv6 client address',
            v1('2001:db8::7'),
            '[2001:db8::7]:4711',
        ),
        (
            'a version 2 header sets the client address',
            v2(0x21, 0x11, tcp4),
            CLIENT + ':4711',
        ),
        (
            'a version 2 header sets an IPv6 client address',
            v2(0x21, 0x21, tcp6),
            '[2001:db8::7]:4711',
        ),
        (
            'a header with long extensions is accepted',
            v2(0x21, 0x11, tcp4 + bytes(20000)),
            CLIENT + ':4711',
        ),
        (
            'the address in a LOCAL header is ignored',
            v2(0x20, 0x11, tcp4),
            BALANCER,
        ),
        (
            "a header for a Unix socket keeps the balancer's address",
            v2(0x21, 0x31, bytes(216)),
            BALANCER,
        ),
        (
            'the longest valid version 1 header is accepted',
            b'PROXY UNKNOWN '.ljust(105, b'f') + b'\r\n',
            BALANCER,
        ),
    ):
        TAP.equal(address_seen(connect(header)), want, name)
    for header in v1(CLIENT), v2(0x21, 0x11, tcp4):
        sock = connect(b'')
        for piece in header[:1], header[1:15], header[15:-1], header[-1:]:
            sock.sendall(piece)
            # the postmaster has seen the piece after this
            status(connect(b'', UNTRUSTED))
        TAP.equal(
            address_seen(sock),
            CLIENT + ':4711',
            'a PROXY header that arrives in pieces sets the client address',
        )
    changes = (
        (b'\r', b''),
        (b'TCP4', b'TCP6'),
        (b'4711', b'65536'),
        (b'4711', b'-1'),
        (b' 2379', b''),
        (b'\r', b' x\r'),
        (b'\r', b'\0\r'),
    )
    malformed = [v1(CLIENT).replace(*change) for change in changes] + [
        b'',
        b'PROXY \r\n',
        b'PROXY UNKNOWN '.ljust(106, b'f') + b'\r\n',
        v2(0x22, 0x11, tcp4),
        v2(0x11, 0x11, tcp4),
        v2(0x21, 0x12, tcp4),
        v2(0x21, 0x21, tcp4),
        v2(0x21, 0x11, tcp4[:-1]),
    ]
    TAP.equal(
        [header for header in malformed if status(connect(header))],
        [],
        'a missing or malformed header closes the connection',
    )
    TAP.ok(
        is_logged('(limit: proxy_protocol_ports, client: %s)' % BALANCER),
        'a missing or malformed PROXY header is logged',
    )


def test_forgery():
    TAP.equal(
        [
            logs_in(v1(address))
            for address in (CLIENT, BARRED, '::ffff:' + BARRED)
        ],
        [True, False, False],
        'HBA rules match the address in the PROXY header',
    )
    TAP.ok(
        is_logged(BARRED + ':4711'),
        'the log shows the address in the PROXY header',
    )
    TAP.ok(
        wait_until(
            lambda: '"address":"%s"' % CLIENT in open(path('audit')).read()
        ),
        'the audit log shows the address in the PROXY header',
    )
    TAP.equal(
        [
            logs_in(first + v1(CLIENT))
            for first in (v1(BARRED), v1(BALANCER), v2(0x20, 0))
        ],
        [False] * 3,
        "a client cannot add its own header to the balancer's",
    )
    TAP.equal(
        [logs_in(header, source=UNTRUSTED) for header in (v1(CLIENT), b'')],
        [False, True],
        'a PROXY header is rejected from an address that is not a load balancer',
    )
    TAP.equal(
        [logs_in(header, port=PLAIN_PORT) for header in (v1(CLIENT), b'')],
        [False, True],
        'a PROXY header is rejected on a port that is not in proxy_protocol_ports',
    )


def test_listeners():
    login = {'user': 'root', 'password': 'root'}
    fields = {'Origin': 'http://localhost', 'Content-Type': 'application/json'}
    TAP.equal(
        [
            status(
                connect(v1(address), port=WEB_PORT), '/login', login, **fields
            )
            == 200
            for address in (CLIENT, BARRED)
        ],
        [True, False],
        'the web console uses the address in the PROXY header',
    )
    TAP.equal(
        status(connect(v2(0x20, 0), port=METRICS_PORT), '/metrics'),
        200,
        'the metrics port accepts a PROXY header',
    )
    startup = struct.pack('!II', 19, 3 << 16) + b'user\0root\0\0'
    TAP.equal(
        [
            connect(v1(address) + startup, port=SERVER.console_port).recv(1)
            for address in ('127.0.0.9', CLIENT)
        ],
        [b'R', b'E'],
        'the console does not ask a proxied remote client for a password without TLS',
    )


def test_lockouts():
    for i in range(3):
        logs_in(v1('192.0.2.66'), 'nobody%d' % i)
        logs_in(b'', 'nobody%d' % i, port=PLAIN_PORT)
    TAP.equal(
        [logs_in(v1(address)) for address in ('192.0.2.66', CLIENT)],
        [False, True],
        'a lockout applies only to the address in the PROXY header',
    )
    TAP.ok(
        logs_in(b'', port=PLAIN_PORT),
        'a balancer without headers is not locked out as a whole',
    )
    TAP.equal(
        [
            logs_in(b'', password=password, port=PLAIN_PORT)
            for password in ('a', 'b', 'root')
        ],
        [False] * 3,
        'password guessing for one user is still limited behind a balancer without headers',
    )


def test_reload():
    write('conf', 'proxy_protocol_ports = "2379,http";')
    SERVER.process.send_signal(signal.SIGHUP)
    TAP.ok(
        is_logged('"http" is not a port number') and logs_in(v1(CLIENT)),
        'a reload with an invalid proxy_protocol_ports changes nothing',
    )
    write(
        'conf',
        'max_anonymous_per_address = 1; proxy_protocol_ports = "%d";'
        % PLAIN_PORT,
    )
    SERVER.process.send_signal(signal.SIGHUP)
    TAP.ok(
        wait_until(lambda: logs_in(v1(CLIENT), port=PLAIN_PORT))
        and not logs_in(v1(CLIENT)),
        'a reload changes proxy_protocol_ports',
    )
    waiting = [connect(v1(CLIENT) + b'G', port=PLAIN_PORT) for _ in range(2)]
    TAP.ok(
        is_logged('max_anonymous_per_address, client: ' + CLIENT),
        'max_anonymous_per_address counts the address in the PROXY header',
    )
    for sock in waiting:
        sock.close()


write(
    'conf',
    'handshake_timeout = "10m"; proxy_protocol_ports = "%d, %d,%d,%d";'
    % (SERVER.port, SERVER.console_port, WEB_PORT, METRICS_PORT),
)
console.set_up(SERVER.start())
ROOT = console.Client(SERVER)
test_headers()
test_forgery()
test_listeners()
test_lockouts()
test_reload()
ROOT.close()
TAP.equal(SERVER.stop(), 0, 'the server shuts down cleanly')
TAP.done()
