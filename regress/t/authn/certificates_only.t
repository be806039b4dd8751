#!/usr/bin/python3
"""Users with certificates and no tokens (auth_token is empty): leases expire,
and a revoked certificate is refused by gRPC and by the listener for HTTP."""
import os
import subprocess

import grpc

import claviger
from claviger import error_of
from claviger.auth import certs
from claviger.client.rpc import auth, get
from claviger.faults.injection import A, E

TAP = claviger.Tap()
S = grpc.StatusCode
DIR = claviger._tmp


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
        tls=True,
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
    auth(
        root, 'UserAdd', name='root', options=A.UserAddOptions(no_password=True)
    )
    auth(root, 'UserAdd', name='bob', password='bob')
    auth(root, 'UserGrantRole', user='root', role='root')
    auth(root, 'AuthEnable')
    TAP.equal(
        error_of(
            lambda: auth(root, 'Authenticate', name='bob', password='bob')
        ),
        (
            S.INVALID_ARGUMENT,
            'etcdserver: authentication failed, invalid user ID or password',
        ),
        'Authenticate fails when auth_token is empty',
    )

    lease = root.call(
        'etcdserverpb.Lease/LeaseGrant',
        E.LeaseGrantRequest(TTL=1),
        E.LeaseGrantResponse,
    ).ID
    root.call(
        'etcdserverpb.KV/Put',
        E.PutRequest(key=b'leased', lease=lease),
        E.PutResponse,
    )
    TAP.ok(
        claviger.wait_until(lambda: not get(root, b'leased').kvs),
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
        error_of(lambda: get(alice, b'a'))[0],
        S.UNAVAILABLE,
        'the gRPC listener rejects a revoked certificate',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
