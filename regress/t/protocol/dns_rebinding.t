#!/usr/bin/python3
# access checks
"""A web page whose own name leads to a loopback listener gets only the pages
for monitoring, with default settings."""
import http.client
import os
import socket
import subprocess

import claviger
from claviger.client import console
from claviger.client.rawhttp2 import Wire

TAP = claviger.Tap()
EVIL = 'evil.example:2379'
FULL_NAME = 'kv1.example.org:2381'
MONITORING = (
    '/metrics',
    '/health',
    '/livez',
    '/readyz',
    '/readyz/data_corruption',
)
RANGE = ('POST', '/v3/kv/range', '{"key":"YQ=="}')
UPGRADE = {
    'Upgrade': 'websocket',
    'Connection': 'Upgrade',
    'Sec-WebSocket-Version': '13',
    'Sec-WebSocket-Key': claviger.b64(bytes(16)),
}


def status(port, host, method, path, body=None, headers={}):
    """As a page of that host asks."""
    connection = http.client.HTTPConnection(
        '127.0.0.1', port, timeout=60 * claviger.SLOW
    )
    connection.request(
        method,
        path,
        body,
        {'Host': host, 'Origin': 'http://' + host, **headers},
    )
    return connection.getresponse().status


def status_without_host(port):
    """As HAProxy checks a server's health."""
    with socket.create_connection(('127.0.0.1', port)) as sock:
        sock.sendall(b'GET /health HTTP/1.0\r\n\r\n')
        return int(sock.recv(100).split()[1])


def http2_status(server, host):
    return subprocess.run(
        [
            'curl',
            '-s',
            '--noproxy',
            '*',
            '--http2-prior-knowledge',
            '-o',
            os.devnull,
            '-w',
            '%{http_code}',
            '-H',
            'Host: ' + host,
            server.url + '/debug/vars',
        ],
        capture_output=True,
        text=True,
    ).stdout


def test_default():
    metrics, public = claviger.free_port(), claviger.free_port()
    server = claviger.Server(
        args=[
            '--listen-metrics-urls=http://127.0.0.1:%d,http://0.0.0.0:%d'
            % (metrics, public),
            '--advertise-client-urls=http://db.example:2379',
        ]
    ).start()
    for name, request, success in (
        ('a JSON request', RANGE, 200),
        ('a WebSocket upgrade', ('GET', '/v3/watch', None, UPGRADE), 101),
        ('/debug/vars', ('GET', '/debug/vars'), 200),
    ):
        TAP.equal(
            [
                status(server.port, host, *request)
                for host in (EVIL, 'localhost:2379')
            ],
            [421, success],
            name + ' gets 421 with a foreign Host, and succeeds with localhost',
        )
    for path in MONITORING:
        TAP.equal(
            [
                status(port, FULL_NAME, 'GET', path)
                for port in (server.port, metrics, public)
            ],
            [200] * 3,
            path + ' accepts any Host on every listener',
        )
    TAP.equal(
        status(server.port, FULL_NAME, 'GET', '/version'),
        200,
        '/version accepts any Host',
    )
    paths = [
        page + rest
        for page in ('/metrics', '/health', '/readyz')
        for rest in ('/../v3/kv/range', '?/v3/kv/range')
    ]
    TAP.equal(
        [
            path
            for path in paths
            if status(server.port, EVIL, 'POST', path, RANGE[2])
            not in (404, 405, 421)
        ],
        [],
        'the path of a page for monitoring does not lead to the API',
    )
    TAP.equal(
        [http2_status(server, host) for host in (EVIL, 'localhost')],
        ['421', '200'],
        'an HTTP/2 request with a foreign :authority gets 421',
    )
    own = [
        'LocalHost',
        '127.0.0.1:1',
        '[::1]:2379',
        '192.0.2.1',
        'DB.example:2379',
    ]
    foreign = [
        'localhost.evil.example',
        '127.0.0.1.evil.example',
        'db.example.evil.example',
        'db',
        'x' * 300,
    ]
    TAP.equal(
        [
            host
            for host in own + foreign
            if status(server.port, host, *RANGE) != 421
        ],
        own,
        'only localhost, IP addresses and the advertised name are accepted as Host',
    )
    TAP.equal(
        status_without_host(server.port),
        200,
        'a health check without a Host header is answered',
    )
    TAP.ok(Wire(server).is_served(1), 'gRPC accepts any :authority')
    server.kill9()


def test_settings():
    for setting, want in ('*', [200, 200]), ('evil.example', [200, 421]):
        server = claviger.Server(args=['--host-whitelist=' + setting]).start()
        TAP.equal(
            [status(server.port, host, *RANGE) for host in (EVIL, 'localhost')],
            want,
            '--host-whitelist=%s has the same effect as in etcd' % setting,
        )
        server.kill9()


def test_health_checks():
    """As in etcd, a whitelist applies to the whole client port, and not to the
    metrics port."""
    metrics = claviger.free_port()
    server = claviger.Server(
        args=[
            '--listen-metrics-urls=http://0.0.0.0:%d' % metrics,
            '--host-whitelist=kv1,localhost',
        ]
    ).start()
    for path in MONITORING:
        TAP.equal(
            [
                status(metrics, host, 'GET', path)
                for host in (
                    'kv1:2381',
                    '10.0.0.1:2381',
                    '[fd00::1]:2381',
                    FULL_NAME,
                )
            ],
            [200] * 4,
            'despite a whitelist, the metrics port serves %s under any name'
            % path,
        )
    TAP.equal(
        status_without_host(metrics),
        200,
        'despite a whitelist, the metrics port answers a request without a Host',
    )
    TAP.equal(
        [
            status(metrics, EVIL, *request)
            for request in (
                RANGE,
                ('GET', '/v3/watch', None, UPGRADE),
                ('GET', '/debug/vars'),
            )
        ],
        [404] * 3,
        'the metrics port serves nothing else',
    )
    TAP.equal(
        [
            status(server.port, '10.0.0.1:2379', *request)
            for request in (RANGE, ('GET', '/metrics'))
        ],
        [421, 421],
        'the client port accepts only the listed hosts',
    )
    server.kill9()


def test_proxy():
    """A proxy sends the name of its upstream as Host, and no Origin."""
    server = claviger.Server(claviger.CHEAP_LOGINS, console=True)
    rules = os.path.join(server.dir, 'hba.conf')
    with open(rules, 'w') as file:
        file.write(
            'host root 127.0.0.2/32 trust\nhost all all password\nlocal all password\n'
        )
    server.args.append('--hba-file=' + rules)
    login = (
        'POST',
        '/v3/auth/authenticate',
        '{"name":"root","password":"root"}',
    )

    def proxied(request, source='127.0.0.1'):
        connection = http.client.HTTPConnection(
            '127.0.0.1', server.port, 60 * claviger.SLOW, (source, 0)
        )
        connection.request(*request, headers={'Host': 'etcd'})
        return connection.getresponse().status

    server.start()
    TAP.equal(
        proxied(RANGE),
        421,
        "without authentication, a proxy's foreign Host is rejected",
    )
    TAP.like(
        lambda: server.log_since(0),
        'limit: host_whitelist',
        'the log names host_whitelist as the cause of a rejection',
    )
    console.set_up(server)
    TAP.equal(
        [proxied(request) for request in (('GET', '/version'), login, RANGE)],
        [200, 200, 400],
        'with authentication, a proxy with a foreign Host is served',
    )
    TAP.equal(
        status(server.port, EVIL, *login),
        421,
        'with authentication, a web page with a foreign Host still cannot log in',
    )
    TAP.equal(
        proxied(RANGE, '127.0.0.2'),
        421,
        'a request with a foreign Host cannot use a trust rule',
    )
    server.psql('AUTH ENABLE PERMISSIVE;')
    TAP.equal(
        proxied(RANGE),
        421,
        'a request with a foreign Host cannot use permissive mode',
    )
    server.kill9()


test_default()
test_settings()
test_health_checks()
test_proxy()
TAP.done()
