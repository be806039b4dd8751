#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""A server that was built with OpenSSL 3.0 runs with Debian 13's OpenSSL 3.5,
which can compress certificates."""
import os
import subprocess

import claviger
from claviger.auth import certs
from claviger.deployment import tarball

TAP = claviger.Tap()


def main():
    libraries = (
        tarball.debian_files('trixie', 'amd64', 'libssl3t64', 'libc6')
        + '/usr/lib/x86_64-linux-gnu'
    )
    loader = [libraries + '/ld-linux-x86-64.so.2', '--library-path', libraries]
    TAP.like(
        subprocess.check_output(
            loader + ['/usr/bin/curl', '--version'], text=True
        ),
        r'OpenSSL/3\.5',
        'programs run with OpenSSL 3.5',
    )
    ca = certs.Authority()
    files = {name: ca.issue(name) for name in ('server', 'alice')}
    server = claviger.Server(
        scheme='https',
        args=[
            '--cert-file',
            files['server'][0],
            '--key-file',
            files['server'][1],
            '--trusted-ca-file',
            ca.ca,
            '--client-cert-auth',
        ],
    )
    command = server.command()
    server.command = lambda: loader + command
    server.start()
    with open('/proc/%d/maps' % server.process.pid) as maps:
        TAP.ok(
            libraries + '/libssl.so' in maps.read(),
            'the server keeps the libraries that its loader was given',
        )
    for version in '1.2', '1.3':
        done = subprocess.run(
            loader
            + [
                '/usr/bin/curl',
                '-sS',
                '--tls-max',
                version,
                '--cacert',
                ca.ca,
                '--cert',
                files['alice'][0],
                '--key',
                files['alice'][1],
                server.url + '/health',
            ],
            capture_output=True,
            text=True,
        )
        TAP.ok(
            '"health":"true"' in done.stdout,
            'a client certificate is accepted with TLS ' + version,
            done.stderr + server.log_since(0),
        )
    server.stop()


if TAP.requires(
    os.geteuid() == 0 and os.uname().machine == 'x86_64',
    "Debian 13's libraries need root and amd64",
):
    main()
TAP.done()
