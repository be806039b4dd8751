#!/usr/bin/python3
# build: asan
"""The verifier accepts the handshakes that OpenSSL accepts.  If it dies or
stands still, that costs new connections with a certificate, and nothing else.
"""
import os
import signal
import subprocess

import claviger
from claviger import wait_until
from claviger.auth import certs
from claviger.client import transcript

TAP = claviger.Tap()
CA = certs.Authority()
ROOT = CA.issue('root')
TRIGGER = CA.file('trigger')
KINDS = {
    'rsa': ['rsa:2048'],
    'rsa-pss': ['rsa-pss', '-pkeyopt', 'rsa_keygen_bits:2048'],
    'p384': ['ec', '-pkeyopt', 'ec_paramgen_curve:P-384'],
    'p521': ['ec', '-pkeyopt', 'ec_paramgen_curve:P-521'],
    'ed25519': ['ed25519'],
}
REQUEST = 'POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}'


def issue(name, key, issuer, *more):
    files = CA.file(name + '.crt'), CA.file(name + '.key')
    signer = ['-CA', issuer[0], '-CAkey', issuer[1]] if issuer else []
    subprocess.run(
        [
            'openssl',
            'req',
            '-x509',
            '-newkey',
            *key,
            '-nodes',
            '-days',
            '9',
            '-out',
            files[0],
            '-keyout',
            files[1],
            *signer,
            *more,
        ],
        check=True,
        capture_output=True,
    )
    return files


def issue_clients():
    """Certificates of root from an intermediate CA, below a second trusted one."""
    top = issue('top', ['ed25519'], None, '-subj', '/CN=top')
    middle = issue('middle', ['ed25519'], top, '-subj', '/CN=middle')
    clients = {
        kind: issue(kind, key, middle, '-subj', '/CN=root')
        for kind, key in KINDS.items()
    }
    names = ','.join('DNS:host-%d.example.org' % i for i in range(3000))
    clients['large'] = issue(
        'large',
        ['ed25519'],
        middle,
        '-subj',
        '/CN=root',
        '-addext',
        'subjectAltName=' + names,
    )
    for files in clients.values():
        with open(files[0], 'a') as file:
            file.write(open(middle[0]).read())
    with open(CA.file('trusted'), 'w') as file:
        file.write(open(CA.ca).read() + open(top[0]).read())
    return clients


def start(*args, env=None):
    cert, key = CA.issue('server')
    server = claviger.Server(
        scheme='https',
        env=env,
        args=claviger.CHEAP_LOGINS
        + list(args)
        + [
            '--cert-file=' + cert,
            '--key-file=' + key,
            '--trusted-ca-file=' + CA.file('trusted'),
            '--client-cert-auth',
            '--client-cert-optional',
            '--first-request-timeout=0',
        ],
    ).start()
    root = claviger.Client(server, CA.ca, *ROOT)
    root.call('Auth/UserAdd', name='root', password='root')
    root.call('Auth/UserGrantRole', user='root', role='root')
    root.call('Auth/AuthEnable')
    root.close()
    return server


def connect(server, files=ROOT, *version):
    return transcript.Connection(server, CA.ca, files, *version)


def s_client_puts(server, files, *options):
    done = subprocess.run(
        [
            'openssl',
            's_client',
            '-quiet',
            '-connect',
            server.endpoint,
            '-cert',
            files[0],
            '-key',
            files[1],
            '-cert_chain',
            CA.file('middle.crt'),
            *options,
        ],
        input=REQUEST.encode(),
        capture_output=True,
        timeout=60 * claviger.SLOW,
    )
    return done.stdout.startswith(b'HTTP/1.1 200')


def test_handshakes(server, clients):
    TAP.equal(
        connect(server, None).put(),
        400,
        'a client without a certificate has no user',
    )
    for kind, files in clients.items():
        TAP.equal(
            [
                connect(server, files, version).put()
                for version in transcript.VERSIONS
            ],
            [200, 200],
            'a client certificate (%s) identifies its user in TLS 1.2 and 1.3'
            % kind,
        )
    hashes = 'SHA256', 'SHA384', 'SHA512'
    schemes = [
        (kind, name + '+' + digest)
        for digest in hashes
        for kind, name in (
            ('rsa', 'RSA'),
            ('rsa', 'RSA-PSS'),
            ('p384', 'ECDSA'),
        )
    ]
    schemes += [
        ('rsa-pss', 'rsa_pss_pss_' + digest.lower()) for digest in hashes
    ]
    TAP.equal(
        [
            scheme
            for kind, scheme in schemes
            if not s_client_puts(
                server, clients[kind], '-tls1_2', '-client_sigalgs', scheme
            )
        ],
        [],
        'the verifier accepts all RSA, RSA-PSS and ECDSA signature schemes',
    )
    suites = (
        'TLS_AES_128_GCM_SHA256',
        'TLS_AES_256_GCM_SHA384',
        'TLS_CHACHA20_POLY1305_SHA256',
    )
    TAP.equal(
        [
            suite
            for suite in suites
            if not s_client_puts(server, ROOT, '-ciphersuites', suite)
        ],
        [],
        'the verifier accepts all TLS 1.3 cipher suites',
    )


def test_failures(server):
    old = connect(server)
    TAP.equal(old.put(), 200, 'a client with a certificate can write')
    verifier = claviger.auxiliary(server, 'verifier')
    # the connection that a verifier is checking when it dies is closed, so let
    # it finish with `old`
    wait_until(
        lambda: open('/proc/%d/stat' % verifier).read().rsplit(') ', 1)[1][0]
        == 'S'
    )
    os.kill(verifier, signal.SIGSTOP)
    waiting = connect(server)
    TAP.equal(
        [old.put(), connect(server, None).put()],
        [200, 400],
        'open connections and clients without a certificate are served while the verifier is stopped',
    )
    os.kill(verifier, signal.SIGKILL)
    TAP.equal(
        [waiting.put(), old.put()],
        [200, 200],
        'a restarted verifier serves the client that was waiting',
    )

    # no other connection is left that the verifier could be checking again
    for connection in old, waiting:
        connection.tls.close()
    wait_until(lambda: len(claviger.children(server)) == 1)
    open(TRIGGER, 'w').close()
    TAP.equal(
        connect(server).put(),
        None,
        'a handshake that crashes the verifier is rejected',
    )
    last = connect(server)
    TAP.equal(
        last.put(),
        200,
        'the next client is served after the verifier has crashed',
    )

    open(TRIGGER, 'w').close()
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(
        wait_until(
            lambda: 'the verifier has revoked it' in server.log_since(0)
        ),
        'a connection is closed if rechecking it crashes the verifier',
    )


def test_retry():
    """A server that has only P-256 asks the client for another key share."""
    with open(CA.file('openssl.cnf'), 'w') as file:
        file.write(
            'openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\nGroups = P-256\n'
        )
    server = start(env={'OPENSSL_CONF': CA.file('openssl.cnf')})
    retried = connect(server)
    TAP.equal(
        [
            [m[0] for m in retried.messages].count(transcript.CLIENT_HELLO),
            retried.put(),
        ],
        [2, 200],
        'the verifier accepts a handshake with a HelloRetryRequest',
    )
    TAP.ok(
        s_client_puts(server, ROOT, '-ciphersuites', 'TLS_AES_128_GCM_SHA256'),
        'the verifier accepts a HelloRetryRequest with a SHA-256 cipher suite',
    )

    verifier = claviger.auxiliary(server, 'verifier')
    if TAP.requires(
        not claviger.SANITIZER,
        'a build with a sanitizer has no system call filter',
    ):
        TAP.like(
            open('/proc/%d/status' % verifier).read(),
            r'Seccomp:\s+2',
            'the verifier runs under a seccomp filter',
        )
    # The postmaster takes a process that sleeps for stalled, even if it only
    # waits for a starved child.  cminflt counts the page faults of the children
    # that a process has waited for (proc(5)).
    with open('/proc/%d/stat' % verifier) as stat:
        cminflt = stat.read().rpartition(')')[2].split()[8]
    TAP.equal(cminflt, '0', 'the verifier has started without a child process')
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
        file.write(
            'handshake_timeout = %d;\n' % min(3000 * claviger.SLOW, 6000)
        )
    assert claviger.tool('clav_ctl', 'reload', '-D', server.data)[0] == 0
    os.kill(verifier, signal.SIGSTOP)
    TAP.equal(
        connect(server).put(),
        None,
        'a new client with a certificate is not served while the verifier is stopped',
    )
    TAP.like(
        lambda: server.log_since(0),
        'the verifier has not accepted',
        'the log reports that the verifier did not accept a handshake in time',
    )
    os.kill(verifier, signal.SIGCONT)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


def main():
    clients = issue_clients()
    server = start()
    test_handshakes(server, clients)
    server.stop()
    # injection points turn the filter for system calls off
    server = start(env={'CLAVIGER_INJECT': 'verifier-checks?%s=kill' % TRIGGER})
    test_failures(server)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    test_retry()
    TAP.done()


main()
