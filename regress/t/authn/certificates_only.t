#!/usr/bin/python3
"""Users with certificates and no tokens (auth_token is empty): leases expire,
and a revoked certificate is refused by gRPC and by the listener for HTTP."""
import os
import subprocess

import grpc

import claviger
from claviger import authpb, error_of
from claviger.auth import certs

TAP = claviger.Tap()
S = grpc.StatusCode
DIR = claviger.TMP


def at(name):
    return os.path.join(DIR, name)


def make_files():
    authority = certs.Authority(DIR)
    for name in 'server', 'root', 'alice':
        authority.issue(name)
    authority.revoke('alice')
    authority.crl()


def health(url, name):
    """What the listener for HTTP answers to this certificate."""
    return subprocess.run(
        [
            'curl',
            '-s',
            '--cacert',
            at('ca.crt'),
            '--cert',
            at(name + '.crt'),
            '--key',
            at(name + '.key'),
            url + '/health',
        ],
        stdout=subprocess.PIPE,
        text=True,
    ).stdout


def main():
    make_files()
    http = 'https://127.0.0.1:%d' % claviger.free_port()
    server = claviger.Server(
        scheme='https',
        args=[
            '--cert-file',
            at('server.crt'),
            '--key-file',
            at('server.key'),
            '--trusted-ca-file',
            at('ca.crt'),
            '--client-crl-file',
            at('crl.pem'),
            '--client-cert-auth',
            '--auth-token',
            '',
            '--listen-client-http-urls',
            http,
        ],
    ).start()
    root, alice = (
        claviger.Client(
            server, at('ca.crt'), at(name + '.crt'), at(name + '.key')
        )
        for name in ('root', 'alice')
    )
    root.call(
        'Auth/UserAdd',
        name='root',
        options=authpb.UserAddOptions(no_password=True),
    )
    root.call('Auth/UserAdd', name='bob', password='bob')
    root.call('Auth/UserGrantRole', user='root', role='root')
    root.call('Auth/AuthEnable')
    TAP.equal(
        error_of(
            lambda: root.call('Auth/Authenticate', name='bob', password='bob')
        ),
        (
            S.INVALID_ARGUMENT,
            'etcdserver: authentication failed, invalid user ID or password',
        ),
        'Authenticate fails when auth_token is empty',
    )

    lease = root.call('Lease/LeaseGrant', TTL=1).ID
    root.put(b'leased', lease=lease)
    TAP.ok(
        claviger.wait_until(lambda: not root.range(b'leased').kvs),
        'leases expire when auth_token is empty',
    )

    TAP.ok(
        '"health":"true"' in health(http, 'root'),
        'the HTTP listener accepts a valid certificate',
    )
    TAP.equal(
        health(http, 'alice'),
        '',
        'the HTTP listener rejects a revoked certificate',
    )
    TAP.equal(
        error_of(lambda: alice.range(b'a'))[0],
        S.UNAVAILABLE,
        'the gRPC listener rejects a revoked certificate',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
