#!/usr/bin/python3
# check-long: no asan
"""A client certificate that is revoked, or not trusted any more, ends its
connections with the reload that says so; the others go on.  Their backends open
no file for it."""
import os
import re
import shutil
import signal
import tempfile
import time

import grpc

import claviger
from claviger import error_of
from claviger.auth import certs
from claviger.client import watch

TAP = claviger.Tap()


def make_files(directory):
    """Certificates of alice and bob, lists with and without alice, and another
    CA."""
    authority = certs.Authority(directory)
    for name in 'server', 'alice', 'bob':
        authority.issue(name)
    authority.crl('nobody.pem')
    authority.revoke('alice')
    authority.crl('alice.pem')
    other = certs.Authority(name='another')
    shutil.copy(other.ca, authority.file('other.crt'))


def reload(server):
    """Until the backends have been told, who look before they answer the next
    request; what the log says."""
    position = os.path.getsize(server.log)
    server.process.send_signal(signal.SIGHUP)
    if not claviger.wait_until(
        lambda: re.search(
            'settings (not )?reloaded', server.log_since(position)
        )
    ):
        raise RuntimeError('no reload: ' + server.log_since(position))
    return server.log_since(position)


def openers(record, position):
    """Names of the processes that have opened files since the record had this
    size."""
    with open(record) as file:
        file.seek(position)
        return {line.split('\t')[0] for line in file}


def main():
    with tempfile.TemporaryDirectory() as directory:
        make_files(directory)
        at = lambda name: os.path.join(directory, name)
        shutil.copy(at('nobody.pem'), at('crl.pem'))
        shutil.copy(at('ca.crt'), at('trusted.crt'))
        server = claviger.Server(
            args=[
                '--cert-file',
                at('server.crt'),
                '--key-file',
                at('server.key'),
                '--client-cert-auth',
                '--trusted-ca-file',
                at('trusted.crt'),
                '--client-crl-file',
                at('crl.pem'),
                '--log-outputs',
                'stderr,' + at('log'),
            ],
            scheme='https',
            env={
                'LD_PRELOAD': os.path.join(
                    claviger.BUILDDIR, 'fault', 'opens.so'
                ),
                'OPENS_FILE': at('opens'),
            },
        ).start()
        alice, bob = (
            watch.Watcher(server, directory, name) for name in ('alice', 'bob')
        )

        position = os.path.getsize(at('opens'))
        reload(server)
        alice.put(b'1')
        TAP.equal(
            [w.next_value() for w in (alice, bob)],
            [b'1'] * 2,
            'watches continue after a reload that changes nothing',
        )
        shutil.copy(at('alice.pem'), at('crl.pem'))
        begun = time.monotonic()
        reload(server)
        TAP.equal(
            alice.end(),
            grpc.StatusCode.UNAVAILABLE,
            'a reload closes the connection of a certificate in the new CRL',
        )
        print('# revoked after %.0f ms' % ((time.monotonic() - begun) * 1000))
        TAP.equal(
            (error_of(lambda: alice.put(b'x')) or [None])[0],
            grpc.StatusCode.UNAVAILABLE,
            'a client whose certificate is in the CRL cannot reconnect',
        )
        bob.put(b'2')
        TAP.equal(
            bob.next_value(),
            b'2',
            'the watch of a client that is not in the CRL continues',
        )

        # what cannot be loaded changes nothing
        os.rename(at('trusted.crt'), at('kept.crt'))
        TAP.ok(
            'settings not reloaded' in reload(server),
            'a reload fails when the CA file is missing',
        )
        bob.put(b'3')
        TAP.equal(
            bob.next_value(), b'3', 'a watch continues after a failed reload'
        )
        shutil.copy(at('other.crt'), at('trusted.crt'))
        # the backend must notice it without the verifier's help
        verifier = claviger.auxiliary(server, 'verifier')
        os.kill(verifier, signal.SIGSTOP)
        reload(server)
        TAP.equal(
            bob.end(),
            grpc.StatusCode.UNAVAILABLE,
            'a connection is closed when its CA is no longer trusted',
        )
        os.kill(verifier, signal.SIGCONT)
        TAP.ok(
            claviger.wait_until(
                lambda: 'clav lessor' in openers(at('opens'), position)
            ),
            "the test's file tracing sees the lessor reread the settings",
        )
        TAP.ok(
            'clav backend' not in openers(at('opens'), position),
            'backends open no file during reloads',
        )
        TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
