#!/usr/bin/python3
# check-long: no asan
"""Sandboxed modules and the tools find the system's CAs where each family of
distributions keeps them."""
import subprocess

import claviger
from claviger import path
from claviger.auth import webservice
from claviger.auth.modulehost import try_module
from claviger.storage import volumes

TAP = claviger.Tap()
volumes.enter_namespace(TAP)
# the file, and the links to it
LAYOUTS = {
    'Debian': ['/etc/ssl/certs/ca-certificates.crt'],
    'RHEL': [
        '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
        '/etc/pki/tls/certs/ca-bundle.crt',
    ],
    'SUSE': [
        '/var/lib/ca-certificates/ca-bundle.pem',
        '/etc/ssl/ca-bundle.pem',
    ],
    'Arch': [
        '/etc/ca-certificates/extracted/tls-ca-bundle.pem',
        '/etc/ssl/certs/ca-certificates.crt',
    ],
}


def imitate(ca, file, *links):
    """Hide this system's CAs and those of the last call, and trust ca instead."""
    subprocess.run(
        [
            'sh',
            '-ec',
            '''
        ca=$0 file=$1; shift
        for dir in /etc /var/lib; do mount -t tmpfs empty $dir; done
        install -D -m 644 $ca $file
        for link; do mkdir -p ${link%/*}; ln -s $file $link; done''',
            ca,
            file,
            *links,
        ],
        check=True,
    )


def results():
    """Do a module and a tool accept their servers?"""
    login = try_module(
        'auth_http', {'url': service.url}, 'login', 'alice', secret='secret'
    )
    bench = subprocess.run(
        [
            claviger.program('clav_bench'),
            '--endpoint',
            server.url,
            '--op',
            'put',
            '--requests',
            '1',
        ],
        env={},
        capture_output=True,
    )
    return [login.returncode == 0, bench.returncode == 0], (login, bench)


webservice.make_certificates()
service = webservice.Service(
    lambda handler, body: (200, '{"user": "alice", "roles": []}')
)
server = claviger.Server(
    ['--cert-file', path('server.pem'), '--key-file', path('server.key')],
    scheme='https',
).start()
for name, layout in LAYOUTS.items():
    for ca, is_trusted in ('ca.pem', True), ('impostor.pem', False):
        imitate(path(ca), *layout)
        accepted, output = results()
        TAP.ok(
            accepted == [is_trusted] * 2,
            "with the layout of %s, servers are %s"
            % (
                name,
                'trusted' if is_trusted else 'refused if their CA is missing',
            ),
            output,
        )
TAP.done()
