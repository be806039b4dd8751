#!/usr/bin/python3
# check-long: only
"""HAProxy and nginx with the PROXY protocol, with and without TLS; and nginx as
an HTTP proxy."""
import os
import socket
import subprocess

import claviger
from claviger import path, wait_until, write
from claviger.client import console

TAP = claviger.Tap()
BALANCER, BARRED = '127.0.0.2', '127.0.0.9'
CA = claviger.make_certificates(path(''))
TLS_PORT, HTTP_PORT = claviger.free_port(), claviger.free_port()
SERVER = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--load-balancers=' + BALANCER,
        '--cert-file=' + path('server.crt'),
        '--key-file=' + path('server.key'),
        '--hba-file='
        + write('hba', 'host all 127.0.0.1/32 password\nlocal all password\n'),
    ],
    console=True,
)
TARGETS = {
    'http': SERVER.port,
    'https': TLS_PORT,
    'console': SERVER.console_port,
}
SERVER.args += [
    '--listen-client-urls=%s,https://127.0.0.1:%d' % (SERVER.url, TLS_PORT),
    '--proxy-protocol-ports=' + ','.join(map(str, TARGETS.values())),
]
ROUTES = {
    (proxy, target): claviger.free_port()
    for target in TARGETS
    for proxy in ('send-proxy', 'send-proxy-v2', 'nginx')
}


def start_proxies():
    haproxy = 'global\n nbthread 1\n maxconn 100\ndefaults\n mode tcp\n timeout connect 1m\n timeout client 1m\n timeout server 1m\n'
    nginx = ''
    for (proxy, target), port in ROUTES.items():
        if proxy == 'nginx':
            nginx += (
                'server { listen 127.0.0.1:%d; proxy_pass 127.0.0.1:%d; proxy_protocol on; proxy_bind %s; }\n'
                % (port, TARGETS[target], BALANCER)
            )
        else:
            haproxy += (
                'listen p%d\n bind 127.0.0.1:%d\n option log-health-checks\n %s\n server one 127.0.0.1:%d source %s check %s %s\n'
                % (
                    port,
                    port,
                    '' if target == 'console' else 'option httpchk GET /readyz',
                    TARGETS[target],
                    BALANCER,
                    proxy,
                    (
                        'check-send-proxy check-ssl ca-file ' + CA
                        if target == 'https'
                        else ''
                    ),
                )
            )
    nginx = """load_module /usr/lib/nginx/modules/ngx_stream_module.so; daemon off; master_process off; pid %s; events {}
        stream { %s }
        http { access_log off; upstream etcd { server %s; } server { listen 127.0.0.1:%d; location / { proxy_pass http://etcd; } } }
        """ % (
        path('nginx.pid'),
        nginx,
        SERVER.endpoint,
        HTTP_PORT,
    )
    return [
        subprocess.Popen(
            ['/usr/sbin/haproxy', '-db', '-f', write('haproxy.cfg', haproxy)],
            stderr=open(path('haproxy.log'), 'w'),
        ),
        subprocess.Popen(
            [
                '/usr/sbin/nginx',
                '-e',
                'stderr',
                '-c',
                write('nginx.conf', nginx),
            ]
        ),
    ]


def login(url, source='127.0.0.1'):
    return claviger.run(
        'curl',
        '-s',
        '--noproxy',
        '*',
        '--cacert',
        CA,
        '--interface',
        source,
        '-o',
        os.devnull,
        '-w',
        '%{http_code}',
        '-d',
        '{"name":"root","password":"root"}',
        url + '/v3/auth/authenticate',
    )[1]


console.set_up(SERVER.start())
proxies = start_proxies()
TAP.ok(
    wait_until(
        lambda: open(path('haproxy.log')).read().count('succeeded') >= 6
    ),
    "HAProxy's health checks pass",
)
wait_until(lambda: socket.socket().connect_ex(('127.0.0.1', HTTP_PORT)) == 0)
for (proxy, target), port in ROUTES.items():
    if target == 'console':
        TAP.equal(
            [
                SERVER.psql(
                    'SELECT 1', '-At', port=port, settings='sslmode=' + mode
                )
                for mode in ('disable', 'require')
            ],
            ['1\n'] * 2,
            proxy + ': psql connects through the proxy with and without TLS',
        )
        continue
    url = '%s://127.0.0.1:%d' % (target, port)
    TAP.equal(
        claviger.etcdctl(
            '--endpoints=' + url,
            *['--cacert=' + CA] * (target == 'https'),
            '--user=root:root',
            'put',
            'a',
            'b',
        ),
        (0, 'OK\n'),
        '%s, %s: etcdctl writes through the proxy' % (proxy, target),
    )
    TAP.equal(
        [login(url), login(url, BARRED)],
        ['200', '400'],
        'HBA rules match the address of the client behind the proxy',
    )
TAP.equal(
    login('http://127.0.0.1:%d' % HTTP_PORT),
    '200',
    "a login succeeds through nginx's proxy_pass with the upstream's name as Host",
)
TAP.unlike(SERVER.log_since(0), 'limit: ', 'no proxied connection hits a limit')
for process in proxies:
    process.terminate()
    process.wait()
TAP.done()
