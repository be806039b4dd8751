#!/usr/bin/python3
# build: release
"""Certificates as identity: a session with Debian's etcdctl."""
import re

import claviger
from claviger.auth import certs

TAP = claviger.Tap()
DENIED = 'Error: etcdserver: permission denied\n'
NO_USER = 'Error: etcdserver: user name is empty\n'
# etcdctl repeats a refused handshake until its time is over, which must be
# enough for one handshake
SHORT = ('--dial-timeout=2s', '--command-timeout=3s')

CA, OTHER_CA = certs.Authority(), certs.Authority(name='another CA')
FILES = {
    name: CA.issue(name)
    for name in ('server', 'root', 'alice', 'bob', 'revoked', 'unknown')
}
FILES.update(
    nameless=CA.issue('nameless', cn=''),
    late=CA.issue('late', cn='alice', expired=True),
    foreign=OTHER_CA.issue('foreign', cn='alice'),
)
CA.revoke('revoked')
SERVER = claviger.Server(
    scheme='https',
    args=[
        '--cert-file',
        CA.file('server.crt'),
        '--key-file',
        CA.file('server.key'),
        '--trusted-ca-file',
        CA.ca,
        '--client-cert-auth',
        '--client-crl-file',
        CA.crl(),
        *claviger.CHEAP_LOGINS,
    ],
).start()


def etcdctl(name, *arguments):
    """Run etcdctl with the certificate of this name, or with none."""
    identity = (
        ('--cert', FILES[name][0], '--key', FILES[name][1]) if name else ()
    )
    return SERVER.etcdctl('--cacert', CA.ca, *identity, *arguments)


def expect(name, arguments, status, output):
    TAP.equal(
        etcdctl(name, *arguments.split()),
        (status, output),
        'etcdctl prints the expected output with the certificate "%s": %s'
        % (name, arguments),
    )


def expect_refused_handshake(name, reason):
    pattern = (
        r'(?i)TLS handshake with 127\.0\.0\.1:\d+ failed: .*(?:%s)' % reason
    )
    for _ in range(10):
        status, output = etcdctl(name, *SHORT, 'get', 'hello')
        if status == 0 or re.search(pattern, SERVER.log_since(0)):
            break
    TAP.ok(
        status != 0,
        'etcdctl fails with the certificate "%s"' % (name or '(none)'),
    )
    TAP.unlike(
        output,
        'world|rooted',
        'a client whose handshake is rejected receives no data',
    )
    TAP.like(
        lambda: SERVER.log_since(0),
        pattern,
        'the log gives the reason for a failed handshake: ' + reason,
    )


expect('root', 'user add root:root', 0, 'User root created\n')
expect('root', 'user add alice --no-password', 0, 'User alice created\n')
expect('root', 'user add bob:bob', 0, 'User bob created\n')
expect('root', 'auth enable', 0, 'Authentication Enabled\n')
expect('root', 'role add r', 0, 'Role r created\n')
expect('root', 'role grant-permission r readwrite hello', 0, 'Role r updated\n')
expect(
    'root', 'user grant-role alice r', 0, 'Role r is granted to user alice\n'
)

# The CN is the user; --user is not needed.
expect('alice', 'put hello world', 0, 'OK\n')
expect('alice', 'get hello', 0, 'hello\nworld\n')
expect('alice', 'put hey hey', 1, DENIED)

# A token takes precedence over the certificate, and a failed login never falls
# back to the certificate.
expect('alice', 'put hello x --user bob:bob', 1, DENIED)
expect(
    'bob',
    'put hello x --user alice:alice',
    2,
    'Error: etcdserver: authentication failed, invalid user ID or password\n',
)
expect('bob', 'put hello rooted --user root:root', 0, 'OK\n')

# A certificate without a CN gives no identity.
expect('nameless', 'get hello', 1, NO_USER)
expect('nameless', 'alarm list', 1, NO_USER)

# A CN that no user has may list alarms, so that its health check passes.
expect('unknown', 'alarm list', 0, '')
expect('unknown', 'get hello', 1, DENIED)
expect('unknown', 'member list', 1, DENIED)
TAP.like(
    etcdctl('unknown', 'endpoint', 'health')[1],
    ' is healthy: ',
    'endpoint health succeeds with a CN that matches no user',
)

expect_refused_handshake('foreign', 'self.signed|unable to get (local )?issuer')
expect_refused_handshake('late', 'expired')
expect_refused_handshake('revoked', 'revoked')
expect_refused_handshake(None, 'did not return a certificate')

TAP.ok(
    claviger.etcdctl(
        '--endpoints=http://' + SERVER.endpoint, *SHORT, 'get', 'hello'
    )[0]
    != 0,
    'plain HTTP/2 on the TLS port is refused',
)
TAP.equal(SERVER.stop(), 0, 'the server stops cleanly')
TAP.done()
