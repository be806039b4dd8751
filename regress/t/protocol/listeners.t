#!/usr/bin/python3
"""Listeners as etcd has them: TLS and plain on one port, HTTP apart from gRPC,
and ports that the system chooses."""
import os
import subprocess

import grpc

import claviger

TAP = claviger.Tap()


def curl(url, *more):
    """Status of an answer (000: none) and its HTTP version."""
    return subprocess.run(
        [
            'curl',
            '-s',
            '-o',
            '/dev/null',
            '-w',
            '%{http_code} %{http_version}',
            *more,
            url,
        ],
        capture_output=True,
        text=True,
    ).stdout


def status(endpoint, ca=None):
    """Whether gRPC is answered there, else its error code."""
    server = type('Endpoint', (), {'endpoint': endpoint})
    client = claviger.Client(server, ca=ca)
    try:
        client.call('Maintenance/Status', timeout=30)
        return 'answered'
    except grpc.RpcError as error:
        return error.code().name


def client_urls(server, ca=None):
    members = claviger.Client(server, ca=ca).call('Cluster/MemberList').members
    return [url for member in members for url in member.clientURLs]


def both_on_one_port(tls, ca):
    server = claviger.Server(args=tls)
    server.args += [
        '--listen-client-urls',
        'http://%s, https://%s' % (server.endpoint, server.endpoint),
    ]
    server.start()
    TAP.equal(
        status(server.endpoint),
        'answered',
        'a port with both schemes serves gRPC without TLS',
    )
    TAP.equal(
        status(server.endpoint, ca),
        'answered',
        'a port with both schemes serves gRPC with TLS',
    )
    TAP.equal(
        curl('http://%s/health' % server.endpoint),
        '200 1.1',
        'a port with both schemes serves HTTP without TLS',
    )
    TAP.equal(
        curl(
            'https://%s/health' % server.endpoint, '--cacert', ca, '--http1.1'
        ),
        '200 1.1',
        'a port with both schemes serves HTTP with TLS',
    )
    TAP.ok(
        '(TLS and plain)' in open(server.log).read(),
        'the log says that the port serves both TLS and plain connections',
    )
    server.stop()


def http_apart(tls, ca):
    server = claviger.Server(args=tls)
    http, https = ('127.0.0.1:%d' % claviger.free_port() for _ in range(2))
    server.args += [
        '--listen-client-http-urls',
        'http://%s,https://%s' % (http, https),
    ]
    server.start()
    TAP.equal(
        status(server.endpoint), 'answered', 'listen_client_urls serve gRPC'
    )
    TAP.equal(
        curl('http://%s/health' % server.endpoint),
        '000 0',
        'listen_client_urls serve no HTTP/1.1 if listen_client_http_urls is set',
    )
    TAP.equal(
        curl('http://%s/health' % server.endpoint, '--http2-prior-knowledge'),
        '415 2',
        'listen_client_urls serve no pages over HTTP/2 if listen_client_http_urls is set',
    )
    TAP.equal(
        status(http), 'UNIMPLEMENTED', 'listen_client_http_urls serve no gRPC'
    )
    TAP.equal(
        status(https, ca),
        'UNIMPLEMENTED',
        'listen_client_http_urls serve no gRPC over TLS',
    )
    TAP.equal(
        curl('http://%s/health' % http),
        '200 1.1',
        'listen_client_http_urls serve /health',
    )
    TAP.equal(
        curl(
            'https://%s/v3/maintenance/status' % https,
            '--cacert',
            ca,
            '-d',
            '{}',
        ),
        '200 2',
        'listen_client_http_urls serve the JSON API over TLS',
    )
    server.stop()


def chosen_ports():
    server = claviger.Server(
        args=[
            '--listen-client-urls',
            'http://127.0.0.1:0',
            '--advertise-client-urls',
            'http://127.0.0.1:0',
        ]
    ).start()
    server.endpoint = (
        open(os.path.join(server.data, 'claviger.pid'))
        .read()
        .split('\n')[3]
        .split('://')[1]
    )
    TAP.equal(
        client_urls(server),
        ['http://' + server.endpoint],
        'port 0 is advertised as the port that the system chose',
    )
    server.stop()


def main():
    directory = claviger.path('certificates')
    os.mkdir(directory)
    ca = claviger.make_certificates(directory)
    tls = [
        '--cert-file',
        directory + '/server.crt',
        '--key-file',
        directory + '/server.key',
    ]
    both_on_one_port(tls, ca)
    http_apart(tls, ca)
    chosen_ports()
    TAP.done()


main()
