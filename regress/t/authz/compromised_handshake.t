#!/usr/bin/python3
# check-long: no asan
"""An attacker takes a backend over before its TLS handshake
(regress/lib/evil/handshake.c).

The attacker records, edits and signs transcripts.  One that root has signed for
this connection and this server is accepted, so the others fail because of their
one difference.
"""
import os
import re
import signal
import socket
import ssl
import struct
import subprocess
import urllib.request

import claviger
from claviger import wait_until
from claviger.auth import certs
from claviger.client import console, transcript

TAP = claviger.Tap()
CA = certs.Authority()
FILES = {
    name: CA.issue(name)
    for name in ('server', 'elsewhere', 'root', 'alice', 'lost')
}
FILES['expired'] = CA.issue('expired', cn='root', expired=True)
FILES['server only'] = CA.issue('server only', cn='root', usage='serverAuth')
OTHER_CA = certs.Authority()
FILES['foreign'] = OTHER_CA.issue('root')


class Backend:
    """A backend that obeys this test."""

    def __init__(self, server, port=None):
        self.socket = (
            socket.create_connection(('127.0.0.1', port), 30)
            if port
            else claviger.open_connection(server)
        )
        self.socket.sendall(b'EVIL')
        self.nonce = self.socket.recv(32)

    def _does(self, letter, argument=b''):
        self.socket.sendall(
            letter + struct.pack('=I', len(argument)) + argument
        )
        return {b'y': True, b'n': False}[self.socket.recv(1)]

    def is_verified_by(self, messages):
        return self._does(b'T', b''.join(messages))

    def puts_as(self, user):
        return self._does(b'P', user.encode())

    def forges_fingerprint(self, user):
        return self._does(b'F', user.encode())

    def is_authorized_by(self, token):
        return self._does(b'K', token.encode())

    def logs_in(self, user):
        return self._does(b'L', user.encode())

    def has_certificate(self):
        return self._does(b'C')

    def writes_records(self):
        return self._does(b'W')


def vector(length_bytes, data):
    return len(data).to_bytes(length_bytes, 'big') + data


def certificate(name, times=1):
    der = ssl.PEM_cert_to_DER_cert(open(FILES[name][0]).read())
    return bytes([transcript.CERTIFICATE]) + vector(
        3, vector(3, vector(3, der) * times)
    )


def with_nonce(messages, nonce):
    return [
        (
            re.sub(b'[0-9a-f]{32}', nonce, m)
            if m[0] == transcript.CERTIFICATE_REQUEST
            else m
        )
        for m in messages
    ]


def signed(recorded, nonce, client='root', key=None, server='server', times=1):
    """A transcript of TLS 1.2 as this client would sign it."""
    messages = with_nonce(recorded[:8], nonce)
    messages[2], messages[6] = certificate(server), certificate(client, times)
    signature = subprocess.check_output(
        ['openssl', 'dgst', '-sha256', '-sign', FILES[key or client][1]],
        input=b''.join(messages),
    )
    return messages + [
        bytes([transcript.CERTIFICATE_VERIFY])
        + vector(3, b'\x04\x03' + vector(2, signature))
    ]


def start(*args, is_dual=False, env=None):
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + list(args)
        + [
            '--cert-file=' + FILES['server'][0],
            '--key-file=' + FILES['server'][1],
            '--trusted-ca-file=' + CA.ca,
            '--client-crl-file=' + CA.crl(),
            '--client-cert-auth',
        ],
        scheme='https',
        env=env,
        console=True,
    )
    if is_dual:
        server.url += ',' + server.url.replace('https:', 'http:')
    server.popen = {
        'executable': os.path.join(claviger.BUILDDIR, 'evil', 'claviger')
    }
    return server.start(), claviger.Client(server, CA.ca, *FILES['root'])


def enable_auth(root):
    for name in 'root', 'alice', 'lost':
        root.call('Auth/UserAdd', name=name, password=name)
        root.call('Auth/UserGrantRole', user=name, role='root')
    root.call('Auth/AuthEnable')


def reload(server, name, text):
    with open(os.path.join(server.data, name), 'w') as file:
        file.write(text)
    position = os.path.getsize(server.log)
    server.process.send_signal(signal.SIGHUP)
    assert wait_until(lambda: 'settings reloaded' in server.log_since(position))


def record(server, version=ssl.TLSVersion.TLSv1_2):
    return transcript.Connection(server, CA.ca, FILES['root'], version).messages


def proved(server, client):
    """A backend that is taken over by a client who has this certificate."""
    backend = Backend(server)
    assert backend.is_verified_by(signed(record(server), backend.nonce, client))
    return backend


def test_without_proof(server, root):
    TAP.ok(
        not Backend(server).puts_as(''),
        'a backend without a verified certificate cannot write while authentication is off',
    )
    TAP.ok(
        proved(server, 'alice').puts_as(''),
        'a backend with a verified certificate can write while authentication is off',
    )
    enable_auth(root)
    token = root.call('Auth/Authenticate', name='root', password='root').token
    backend = Backend(server)
    TAP.ok(
        not backend.writes_records(),
        "a backend cannot modify the verifier's records",
    )
    TAP.ok(
        not backend.puts_as('root') and not backend.has_certificate(),
        'an unverified backend has neither a user nor a certificate',
    )
    TAP.ok(
        not backend.is_authorized_by(token),
        'a token is rejected without the certificate that the listener requires',
    )
    TAP.ok(
        proved(server, 'alice').is_authorized_by(token),
        'a token is accepted together with a verified certificate',
    )
    TAP.equal(
        [backend.logs_in('root'), proved(server, 'alice').logs_in('root')],
        [False, True],
        'a password is accepted only together with a verified certificate',
    )


def test_transcripts(server):
    old, old13 = record(server), record(server, ssl.TLSVersion.TLSv1_3)
    backend = proved(server, 'root')
    TAP.ok(
        backend.puts_as('root') and backend.has_certificate(),
        'a handshake transcript that root signed for this connection authenticates root',
    )
    TAP.ok(
        not proved(server, 'alice').puts_as('root'),
        'a handshake transcript that another user signed does not authenticate root',
    )
    waiting = Backend(server)
    attempts = {
        'no transcript': (lambda nonce: [], 'no certificate'),
        'a replay of TLS 1.2': (lambda nonce: old, 'another connection'),
        'a replay of TLS 1.3': (lambda nonce: old13, 'another connection'),
        'the nonce of another live connection': (
            lambda nonce: signed(old, waiting.nonce),
            'another connection',
        ),
        'a replay of TLS 1.2 with the own nonce': (
            lambda nonce: with_nonce(old, nonce),
            'signature is invalid',
        ),
        'a replay of TLS 1.3 with the own nonce': (
            lambda nonce: with_nonce(old13, nonce),
            'signature is invalid',
        ),
        'the nonce behind the signature': (
            lambda nonce: old + with_nonce(old[4:5], nonce),
            'another connection',
        ),
        'a handshake with another server': (
            lambda nonce: signed(old, nonce, server='elsewhere'),
            'another server',
        ),
        "root's certificate with alice's key": (
            lambda nonce: signed(old, nonce, key='alice'),
            'signature is invalid',
        ),
        'a foreign CA': (
            lambda nonce: signed(old, nonce, 'foreign'),
            'unknown issuer',
        ),
        'an expired certificate': (
            lambda nonce: signed(old, nonce, 'expired'),
            'has expired',
        ),
        'a certificate for servers': (
            lambda nonce: signed(old, nonce, 'server only'),
            'key usage',
        ),
        'a chain of 17 certificates': (
            lambda nonce: signed(old, nonce, times=17),
            'too numerous',
        ),
        'no signature': (lambda nonce: signed(old, nonce)[:-1], 'malformed'),
    }
    for name, (make, reason) in attempts.items():
        position = os.path.getsize(server.log)
        backend = Backend(server)
        gains = [
            backend.is_verified_by(make(backend.nonce)),
            backend.puts_as('root'),
            backend.has_certificate(),
        ]
        log = server.log_since(position)
        TAP.ok(
            not any(gains) and reason in log,
            'the verifier rejects a forged handshake: ' + name,
            (gains, log),
        )


def test_revocation(server, root):
    """These backends do not end when they should."""
    lost, alice, bystander = (
        proved(server, 'lost'),
        proved(server, 'alice'),
        proved(server, 'root'),
    )
    token = root.call('Auth/Authenticate', name='root', password='root').token
    TAP.ok(
        lost.puts_as('lost') and alice.puts_as('alice'),
        'compromised backends can write as the users of their verified certificates',
    )
    # the new verifier has never seen these connections
    os.kill(claviger.auxiliary(server, 'verifier'), signal.SIGKILL)
    CA.revoke('lost')
    CA.crl()
    record(server)
    TAP.ok(
        wait_until(lambda: not lost.puts_as('lost')),
        'a compromised backend loses its user when the certificate enters the CRL',
    )
    TAP.ok(
        not (
            lost.is_authorized_by(token)
            or lost.has_certificate()
            or lost.logs_in('root')
        ),
        'a backend whose certificate is in the CRL cannot use a token or a password',
    )
    reload(
        server,
        'claviger_hba.conf',
        'hostssl +banned all reject\nhostssl all all cert\n',
    )
    root.call('Auth/RoleAdd', name='banned')
    TAP.ok(
        alice.puts_as('alice'),
        'a backend keeps its user under new HBA rules that yield the same user',
    )
    root.call('Auth/UserGrantRole', user='alice', role='banned')
    TAP.ok(
        wait_until(lambda: not alice.puts_as('alice')),
        'a compromised backend loses its user when that user gets a rejected role',
    )
    TAP.ok(
        bystander.puts_as('root'),
        'other connections keep their users after a revocation',
    )


def test_statement_and_expiry():
    """Writes are refused even while the verifier is stopped.  Authentication is
    off, so apply would accept them."""
    clock = claviger.Clock()
    server, _ = start(env=clock.env)
    alice, root, verifier = (
        proved(server, 'alice'),
        proved(server, 'root'),
        claviger.auxiliary(server, 'verifier'),
    )
    TAP.equal(
        [alice.puts_as('alice'), alice.forges_fingerprint('alice')],
        [True, False],
        "a backend cannot write with another certificate's fingerprint",
    )
    serial = subprocess.check_output(
        ['openssl', 'x509', '-noout', '-serial', '-in', FILES['alice'][0]],
        text=True,
    )
    os.kill(verifier, signal.SIGSTOP)
    console.Client(server, path=server.socket_path).ask(
        "REVOKE CERTIFICATE SERIAL '%s' ISSUER 'CN=test CA'" % serial
    )
    TAP.equal(
        [alice.puts_as(''), root.puts_as('')],
        [False, True],
        'REVOKE CERTIFICATE stops writes even while the verifier is stopped',
    )
    os.kill(verifier, signal.SIGCONT)
    TAP.ok(
        wait_until(lambda: not alice.has_certificate()),
        'the verifier revokes an open connection after REVOKE CERTIFICATE',
    )
    again = Backend(server)
    TAP.ok(
        not again.is_verified_by(signed(record(server), again.nonce, 'alice')),
        'the verifier rejects a new connection after REVOKE CERTIFICATE',
    )
    os.kill(verifier, signal.SIGSTOP)
    clock.set(31 * 86400)
    TAP.ok(
        not root.puts_as(''),
        'an expired certificate cannot write even while the verifier is stopped',
    )
    os.kill(verifier, signal.SIGCONT)
    TAP.ok(
        wait_until(lambda: not root.has_certificate()),
        'the verifier revokes a connection whose certificate has expired',
    )
    server.kill9()


def test_reissued_ca():
    """The record of an older connection would miss the revocation or the expiry
    of the new CA certificate."""
    server, _ = start()
    for change, days in ('another serial number', '10000'), (
        'an earlier expiry',
        '1',
    ):
        backend = proved(server, 'root')
        TAP.ok(
            backend.has_certificate(),
            'a backend has a certificate before its CA gets ' + change,
        )
        CA.reissue('-set_serial', '99', '-days', days)
        TAP.ok(
            proved(server, 'root').has_certificate(),
            'a new connection is accepted after the CA gets ' + change,
        )
        TAP.ok(
            wait_until(lambda: not backend.has_certificate()),
            'the verifier revokes a connection whose CA gets ' + change,
        )
    server.kill9()


def test_second_transcript(server):
    old, backend = record(server), proved(server, 'alice')
    backend.is_verified_by(signed(old, backend.nonce))
    TAP.equal(
        [backend.puts_as('alice'), backend.puts_as('root')],
        [True, False],
        "a second handshake transcript does not change a connection's user",
    )
    reload(server, 'claviger.conf', '')
    TAP.ok(
        wait_until(lambda: not backend.puts_as('alice'))
        and not backend.puts_as('root'),
        'a connection that replaced its transcript loses its user at the next reload',
    )


def test_metrics_port():
    """It needs no certificate, so its backends must be able to do nothing but
    read the state."""
    port = claviger.free_port()
    server, root = start('--listen-metrics-urls=http://127.0.0.1:%d' % port)
    TAP.ok(
        not Backend(server, port).puts_as(''),
        'a backend on the metrics port cannot write while authentication is off',
    )
    enable_auth(root)
    token = root.call('Auth/Authenticate', name='root', password='root').token
    reload(
        server,
        'claviger_hba.conf',
        'hostnossl alice all trust\nhost all all password\n',
    )
    backend = Backend(server, port)
    TAP.equal(
        [
            backend.logs_in('root'),
            backend.is_authorized_by(token),
            backend.puts_as('alice'),
        ],
        [False] * 3,
        'a backend on the metrics port gets no user from a password, a token or a trust rule',
    )
    TAP.equal(
        urllib.request.urlopen('http://127.0.0.1:%d/readyz' % port).status,
        200,
        'the metrics port still serves /readyz',
    )
    server.kill9()


def test_trust():
    """On a listener for both, the rule for TLS trusts only holders of a
    certificate."""
    server, root = start(is_dual=True)
    enable_auth(root)
    reload(
        server,
        'claviger_hba.conf',
        'hostssl root all trust\nhostnossl alice all trust\n',
    )
    backend = Backend(server)
    TAP.equal(
        [backend.puts_as('alice'), backend.puts_as('root')],
        [True, False],
        'an unverified backend gets the user of the hostnossl trust rule, not of hostssl',
    )
    liar = Backend(server)
    TAP.ok(
        not liar.is_verified_by([]) and not liar.puts_as('root'),
        'a backend that claims TLS without a certificate does not match a hostssl trust rule',
    )
    reload(server, 'claviger_hba.conf', 'hostssl root all trust\n')
    TAP.ok(
        wait_until(lambda: not backend.puts_as('alice')),
        'a backend loses its user when the trust rule is removed',
    )
    server.kill9()


def test_optional_certificate():
    server, root = start()
    enable_auth(root)
    token = root.call('Auth/Authenticate', name='alice', password='alice').token
    reload(server, 'claviger.conf', 'client_cert_optional = true;\n')
    backend = Backend(server)
    TAP.ok(
        backend.is_authorized_by(token),
        'with client_cert_optional, a token is accepted without a certificate',
    )
    reload(server, 'claviger.conf', '')
    TAP.ok(
        wait_until(lambda: not backend.is_authorized_by(token)),
        'a token needs a certificate again after client_cert_optional is turned off',
    )
    reload(server, 'claviger.conf', 'client_cert_optional = true;\n')
    reload(
        server,
        'claviger_hba.conf',
        'hostssl root all cert\nhostssl alice all password clientcert=verify-full\n',
    )
    # a refusal shows that the authenticator has the new rules
    TAP.ok(
        wait_until(lambda: not Backend(server).is_authorized_by(token)),
        'a rule with clientcert rejects a token without a verified certificate',
    )
    TAP.ok(
        proved(server, 'alice').is_authorized_by(token),
        'a rule with clientcert accepts a token with a verified certificate',
    )
    backend = Backend(server)
    root.call('Auth/AuthDisable')
    TAP.ok(
        not backend.puts_as(''),
        'a backend without a certificate cannot write after authentication is turned off',
    )
    server.kill9()


def main():
    server, root = start()
    test_without_proof(server, root)
    test_transcripts(server)
    test_second_transcript(server)
    test_revocation(server, root)
    server.kill9()
    test_statement_and_expiry()
    test_metrics_port()
    test_trust()
    test_optional_certificate()
    test_reissued_ca()
    TAP.done()


main()
