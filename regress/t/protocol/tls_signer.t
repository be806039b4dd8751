#!/usr/bin/python3
"""The private key of the TLS certificate is in the signer only.  All kinds of
keys work.  A signer that dies or stands still costs handshakes, and nothing
else."""
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess

import claviger
from claviger import wait_until
from claviger.auth import keytrace
from claviger.harness import privileges

TAP = claviger.Tap()
DIRECTORY = claviger.path('keys')
KINDS = {
    'rsa': ['rsa:2048'],
    'rsa-pss': ['rsa-pss', '-pkeyopt', 'rsa_keygen_bits:2048'],
    'p256': ['ec', '-pkeyopt', 'ec_paramgen_curve:P-256'],
    'p384': ['ec', '-pkeyopt', 'ec_paramgen_curve:P-384'],
    'ed25519': ['ed25519'],
}
REQUEST = b'GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n'


def at(name):
    return os.path.join(DIRECTORY, name)


def make_keys():
    os.mkdir(DIRECTORY)
    for kind, how in KINDS.items():
        subprocess.run(
            ['openssl', 'req', '-x509', '-newkey']
            + how
            + [
                '-nodes',
                '-subj',
                '/CN=' + kind,
                '-days',
                '9',
                '-addext',
                'subjectAltName=IP:127.0.0.1',
                '-keyout',
                at(kind + '.key'),
                '-out',
                at(kind + '.crt'),
            ],
            check=True,
            stderr=subprocess.DEVNULL,
        )


def use(kind):
    """Renew key and certificate of the server.  The file of the certificate has
    the key, too: many programs want it so."""
    for names in (['.key'], ['.key', '.crt']):
        with open(at('new'), 'w') as file:
            file.write(''.join(open(at(kind + name)).read() for name in names))
        os.rename(at('new'), at('server' + names[-1]))


class Session:
    """A connection over TLS by a client that trusts this certificate only."""

    def __init__(
        self, server, kind, version=ssl.TLSVersion.TLSv1_3, seconds=30
    ):
        context = ssl.create_default_context(cafile=at(kind + '.crt'))
        context.minimum_version = context.maximum_version = version
        plain = socket.create_connection(
            ('127.0.0.1', server.port), timeout=seconds * claviger.SLOW
        )
        self.tls = context.wrap_socket(plain, server_hostname='127.0.0.1')

    def is_served(self):
        self.tls.sendall(REQUEST)
        answer = b''
        while b'"health":' not in answer:  # "false" while the signer is stalled
            more = self.tls.recv(65536)
            if not more:
                return False
            answer += more
        return True


def outcome(server, kind, **options):
    """True, or how the connection failed."""
    try:
        return Session(server, kind, **options).is_served()
    except OSError as error:
        return str(error)


def has_trace(pid, kind):
    return keytrace.has_key(pid, at(kind + '.key'))


def kinds(server):
    for kind in KINDS:
        use(kind)
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            TAP.equal(
                outcome(server, kind, version=version),
                True,
                'a handshake succeeds with a key of type %s and %s'
                % (kind, version.name),
            )


def old_client(server):
    """One that knows only the older padding of RSA."""
    use('rsa')
    shown = subprocess.run(
        [
            'openssl',
            's_client',
            '-connect',
            server.endpoint,
            '-CAfile',
            at('rsa.crt'),
            '-verify_return_error',
            '-tls1_2',
            '-sigalgs',
            'RSA+SHA256',
        ],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )
    TAP.ok(
        shown.returncode == 0
        and re.search(
            r'Peer signature type: (RSA|rsa_pkcs1_sha256)\n', shown.stdout
        ),
        'a TLS 1.2 handshake succeeds with RSA and PKCS #1 padding',
        shown,
    )


def memory(server):
    """The search would find the key: it does so in the signer."""
    for kind in ('rsa', 'p256'):
        use(kind)
        session = Session(server, kind)
        backend = claviger.backend_of(server, session.tls)
        # a backend loads the certificates again with the settings
        position = os.path.getsize(server.log)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: 'settings reloaded' in server.log_since(position))
        TAP.ok(session.is_served(), 'a TLS connection survives a reload')
        if not privileges.may_inspect(
            TAP, 'searching the processes for the %s key' % kind
        ):
            continue
        TAP.ok(
            has_trace(claviger.auxiliary(server, 'signer'), kind),
            "the signer's memory contains the %s key" % kind,
        )
        others = [
            p
            for p in claviger.processes(server)
            if p.lives and p.comm != 'clav signer'
        ]
        TAP.ok(
            backend in [p.pid for p in others] and len(others) >= 4,
            'the processes searched for the key include the backend and the auxiliaries',
            others,
        )
        TAP.equal(
            [p.comm for p in others if has_trace(p.pid, kind)]
            + ['postmaster'] * has_trace(server.process.pid, kind),
            [],
            'no process except the signer has the private key in its memory',
        )
        TAP.equal(
            [
                p.comm
                for p in others
                if any(
                    'claviger keys' in target
                    for target in claviger.descriptors(p.pid).values()
                )
            ],
            [],
            'no child process except the signer has the descriptor of the key memory',
        )


def death(server):
    use('p256')
    session = Session(server, 'p256')
    for signo, name in (
        (signal.SIGKILL, 'killed'),
        (signal.SIGABRT, 'aborted'),
    ):
        first = claviger.auxiliary(server, 'signer')
        os.kill(first, signo)
        TAP.equal(
            outcome(server, 'p256'),
            True,
            'a handshake waits for the next signer after the signer was %s'
            % name,
        )
        TAP.ok(
            claviger.auxiliary(server, 'signer') not in (None, first),
            'a new process replaces the dead signer',
        )
        TAP.ok(
            session.is_served(),
            'an established connection survives the death of the signer',
        )

    # the files are gone, and the key in force is that of the start
    shutil.move(at('server.key'), at('kept'))
    os.kill(claviger.auxiliary(server, 'signer'), signal.SIGKILL)
    TAP.equal(
        outcome(server, 'p256'),
        True,
        'a restarted signer has the key even if its file is gone',
    )
    shutil.move(at('kept'), at('server.key'))

    # the signer dies with a request
    trigger = at('trigger')
    open(trigger, 'w').close()
    TAP.equal(
        outcome(server, 'p256'),
        True,
        'a signature request is retried if the signer dies while handling it',
    )
    TAP.ok(
        not os.path.exists(trigger)
        and 'signer-request-taken fires' in server.log_since(0),
        'the injection point has killed the signer during a request',
    )


def configure(server, handshake_timeout, worker_stall_timeout):
    position = os.path.getsize(server.log)
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
        file.write(
            'handshake_timeout = "%s"; worker_stall_timeout = "%s";'
            % (handshake_timeout, worker_stall_timeout)
        )
    server.process.send_signal(signal.SIGHUP)
    assert wait_until(lambda: 'settings reloaded' in server.log_since(position))


def standstill(server):
    """Only one of the two timeouts is short at a time."""
    session = Session(server, 'p256')
    TAP.ok(
        session.is_served(),
        'a TLS connection is served before the signer is stopped',
    )
    signer = claviger.auxiliary(server, 'signer')
    configure(server, '4s', '1h')
    os.kill(signer, signal.SIGSTOP)
    TAP.ok(
        outcome(server, 'p256', seconds=60) is not True,
        'a handshake fails by timeout while the signer is stopped',
    )
    TAP.ok(
        wait_until(
            lambda: 'the signer did not return a signature'
            in server.log_since(0)
        ),
        'the log says that the signer returned no signature',
        server.log_since(0)[-1500:],
    )
    TAP.ok(
        session.is_served(),
        'an established connection is served while the signer is stopped',
    )
    configure(server, '10m', '1s')
    TAP.ok(
        wait_until(
            lambda: claviger.auxiliary(server, 'signer') not in (None, signer)
        ),
        'a stalled signer is replaced after worker_stall_timeout',
    )
    TAP.equal(
        outcome(server, 'p256'),
        True,
        'handshakes succeed after the stalled signer is replaced',
    )


def refusal():
    """A client for whom there is no slot gets a handshake, too, and so the
    reason."""
    server = claviger.Server(
        scheme='https',
        args=[
            '--cert-file',
            at('server.crt'),
            '--key-file',
            at('server.key'),
            '--max-connections=3',
            '--reserved-connections=0',
        ],
    ).start()
    sessions = [Session(server, 'p256') for _ in range(3)]
    read = b'POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}'
    for s in sessions:
        s.tls.sendall(read)
    TAP.ok(
        all(s.is_served() for s in sessions),
        'three TLS connections take all slots',
    )
    late = Session(server, 'p256')
    late.tls.sendall(read)
    TAP.ok(
        b'too many connections' in late.tls.recv(65536),
        'a TLS client beyond max_connections completes its handshake and gets the reason',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def main():
    make_keys()
    use('rsa')
    server = claviger.Server(
        scheme='https',
        env={'CLAVIGER_INJECT': 'signer-request-taken?%s=kill' % at('trigger')},
        args=['--cert-file', at('server.crt'), '--key-file', at('server.key')],
    )
    del server.env['CLAVIGER_WORKER_STALL_TIMEOUT']
    configure(server.start(), '10m', '1h')
    kinds(server)
    old_client(server)
    memory(server)
    death(server)
    standstill(server)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    refusal()
    TAP.done()


main()
