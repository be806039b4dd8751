#!/usr/bin/python3
"""Files for TLS take effect for the next connection, without a signal.  What is
broken leaves the old ones in force, what has expired prevents no start, and
both are in the log and in the metrics.  Without files, auto_tls makes some."""
import mmap
import os
import re
import shutil
import socket
import ssl
import subprocess

import grpc

import claviger
from claviger.auth import certs
from claviger.client import watch

TAP = claviger.Tap()
DIRECTORY = claviger.path('certs')


def at(name):
    return os.path.join(DIRECTORY, name)


def make_files():
    """Three certificates for servers, clients, and lists with and without
    alice."""
    authority = certs.Authority(DIRECTORY)
    for name in 'first', 'second', 'alice', 'bob':
        authority.issue(name)
    authority.issue('late', expired=True)
    authority.crl('nobody.crl', expired=True)
    authority.revoke('alice')
    authority.crl('alice.crl')
    authority.crl('alice-late.crl', expired=True)


class Volume:
    """Files as Kubernetes mounts them: links into ..data, itself a link."""

    def __init__(self, name, **files):
        self.path, self.n = at(name), 0
        os.mkdir(self.path)
        self.put(**files)
        for file in files:
            os.symlink(
                os.path.join('..data', file), os.path.join(self.path, file)
            )

    def put(self, **files):
        """All at once."""
        self.n += 1
        os.mkdir(os.path.join(self.path, '..%d' % self.n))
        for file, source in files.items():
            shutil.copy(
                at(source), os.path.join(self.path, '..%d' % self.n, file)
            )
        os.symlink('..%d' % self.n, os.path.join(self.path, '..new'))
        os.rename(
            os.path.join(self.path, '..new'), os.path.join(self.path, '..data')
        )

    def args(self, **settings):
        return [
            a
            for flag, file in settings.items()
            for a in (
                '--' + flag.replace('_', '-'),
                os.path.join(self.path, file),
            )
        ]


def served(server):
    """The file whose certificate a new connection is shown."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.load_cert_chain(at('bob.crt'), at('bob.key'))
    with (
        socket.create_connection(('127.0.0.1', server.port)) as plain,
        context.wrap_socket(plain) as tls,
    ):
        got = ssl.DER_cert_to_PEM_cert(tls.getpeercert(True))
    return [
        name
        for name in ('first', 'second', 'late')
        if got.strip() in open(at(name + '.crt')).read()
    ]


def lines(server, text):
    return len(re.findall(text, server.log_since(0)))


def renewal():
    volume = Volume(
        'volume',
        crt='first.crt',
        key='first.key',
        ca='ca.crt',
        crl='nobody.crl',
    )
    server = claviger.Server(
        scheme='https',
        args=['--client-cert-auth']
        + volume.args(
            cert_file='crt',
            key_file='key',
            trusted_ca_file='ca',
            client_crl_file='crl',
        ),
    ).start()
    TAP.equal(
        served(server),
        ['first'],
        'the server presents the configured certificate after its start',
    )
    TAP.equal(
        lines(
            server,
            'the revocation list of .* was due to be replaced by 2020-02-01 .*; it remains in effect',
        ),
        1,
        'an outdated CRL does not prevent the start, and is logged',
    )
    volume.put(
        crt='second.crt', key='second.key', ca='ca.crt', crl='nobody.crl'
    )
    TAP.equal(
        served(server),
        ['second'],
        'a certificate replaced in a Kubernetes volume takes effect for the next connection',
    )

    # one after the other
    shutil.copy(at('first.crt'), os.path.join(volume.path, 'crt'))
    TAP.equal(
        [served(server) for _ in range(3)],
        [['second']] * 3,
        'a certificate without its key is not served',
    )
    TAP.equal(
        lines(
            server,
            'certificates not reloaded: .*the key does not match the certificate',
        ),
        1,
        'a certificate that does not match its key is logged once',
    )
    shutil.copy(at('first.key'), os.path.join(volume.path, 'key'))
    TAP.equal(
        served(server),
        ['first'],
        'the new certificate is served once its key is in place',
    )
    with open(os.path.join(volume.path, 'crt'), 'w') as file:
        file.write(open(at('second.crt')).read()[:300])
        file.flush()
        TAP.equal(
            served(server),
            ['first'],
            'a half-written certificate file leaves the old certificate in use',
        )
    os.remove(os.path.join(volume.path, 'crt'))
    TAP.equal(
        served(server),
        ['first'],
        'a missing certificate file leaves the old certificate in use',
    )
    volume.put(
        crt='second.crt', key='second.key', ca='ca.crt', crl='nobody.crl'
    )
    os.symlink('..data/crt', os.path.join(volume.path, 'crt'))
    TAP.equal(
        served(server),
        ['second'],
        'a valid certificate takes effect again after invalid ones',
    )

    alice, bob = (
        watch.Watcher(server, DIRECTORY, name) for name in ('alice', 'bob')
    )
    volume.put(
        crt='second.crt', key='second.key', ca='ca.crt', crl='alice-late.crl'
    )
    TAP.equal(
        alice.end(),
        grpc.StatusCode.UNAVAILABLE,
        'a new CRL disconnects a revoked client even if no new connection arrives',
    )
    bob.put(b'1')
    TAP.equal(
        bob.next_value(),
        b'1',
        'a client that is not revoked keeps its watch after a new CRL',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def reloads():
    volume = Volume('reloads', cert='first.crt', key='first.key', ca='ca.crt')
    server = claviger.Server(
        args=volume.args(cert_file='cert', key_file='key'), scheme='https'
    ).start()

    def replaces_context(**settings):
        before = lines(server, 'certificates reloaded')
        claviger.reload_settings(server, **settings)
        return lines(server, 'certificates reloaded') > before

    TAP.ok(
        not replaces_context(),
        'a reload that changes nothing keeps the TLS context',
    )
    settings = {}
    for name, value in [
        ('trusted_ca_file', '"%s/ca"' % volume.path),
        ('client_crl_file', '"%s"' % at('alice.crl')),
        ('client_cert_auth', 'true'),
        ('client_cert_allowed_hostname', '"localhost"'),
        (
            'cipher_suites',
            '"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"',
        ),
        (
            'cipher_suites',
            '"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"',
        ),
        ('tls_max_version', '"TLS1.2"'),
    ]:
        settings[name] = value
        TAP.equal(
            [replaces_context(**settings) for _ in range(2)],
            [True, False],
            'a change of %s replaces it once' % name,
        )
    TAP.ok(
        replaces_context(tls_min_version='"TLS1.3"') and replaces_context(),
        'so does one of tls_min_version',
    )

    def after_unseen_writes(name, texts, observe):
        """For each text after the first.  Further writes to a mapped page leave
        the file's times alone."""
        results = []
        with open(os.path.join(volume.path, name), 'r+b') as file:
            file.truncate(mmap.PAGESIZE)
            with mmap.mmap(file.fileno(), 0) as page:
                for text in texts:
                    page[:] = text.ljust(mmap.PAGESIZE, b'\n')
                    results.append(observe())
        return results[1:]

    def replaces():
        return replaces_context(trusted_ca_file=settings['trusted_ca_file'])

    def fails():
        return claviger.try_reload(server)[0] != 0

    ca, first, bob, key, other_key = (
        open(at(name), 'rb').read()
        for name in (
            'ca.crt',
            'first.crt',
            'bob.crt',
            'first.key',
            'second.key',
        )
    )
    renewed = subprocess.check_output(
        ['openssl', 'x509', '-in', at('first.crt'), '-signkey', at('first.key')]
    )
    TAP.equal(
        after_unseen_writes('ca', [ca, ca + bob, ca], replaces),
        [True] * 2,
        'so does a change of the CAs that stat() does not show',
    )
    TAP.equal(
        after_unseen_writes(
            'cert',
            [first, renewed, renewed + bob, renewed + ca, renewed],
            replaces,
        ),
        [True] * 4,
        'and one of the certificate or its chain',
    )
    TAP.equal(
        after_unseen_writes('key', [key, other_key, key], fails),
        [True, False],
        'a reload reports a wrong key that stat() does not show',
    )
    volume.put(cert='first.crt', key='second.key', ca='ca.crt')
    TAP.equal(
        [fails(), fails()],
        [True, True],
        'every reload fails while a file is broken',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def dates():
    """Neither an expired certificate nor an expired list prevents a start."""
    volume = Volume(
        'late',
        crt='late.crt',
        key='late.key',
        ca='ca.crt',
        crl='alice-late.crl',
    )
    metrics = claviger.free_port()
    server = claviger.Server(
        scheme='https',
        args=[
            '--client-cert-auth',
            '--listen-metrics-urls',
            'http://127.0.0.1:%d' % metrics,
        ]
        + volume.args(
            cert_file='crt',
            key_file='key',
            trusted_ca_file='ca',
            client_crl_file='crl',
        ),
    ).start()
    TAP.equal(served(server), ['late'], 'an expired certificate is served')
    TAP.equal(
        lines(
            server,
            'ERROR: cert_file: the certificate "O=test,CN=late" .* has expired: it was valid until 2020-02-01',
        ),
        1,
        'the log reports an expired certificate',
    )
    check = subprocess.run(
        [
            claviger.program('claviger'),
            '--check',
            '--data-dir',
            server.data,
            '--listen-client-urls',
            'https://' + server.endpoint,
        ]
        + volume.args(cert_file='crt', key_file='key'),
        capture_output=True,
        text=True,
    )
    TAP.ok(
        check.returncode == 0
        and 'CN=late" ' in check.stderr
        and 'has expired' in check.stderr,
        '--check reports an expired certificate but succeeds',
        check.stderr,
    )

    def page():
        return subprocess.run(
            ['curl', '-s', 'http://127.0.0.1:%d/metrics' % metrics],
            stdout=subprocess.PIPE,
            encoding='utf-8',
            check=True,
        ).stdout

    find = lambda text: re.findall(text, page(), re.M)
    TAP.equal(
        find(
            r'^claviger_certificate_expiry_time_seconds\{setting="cert_file",subject="O=test,CN=late",'
            r'serial="\w+"\} (\d+)$'
        ),
        ['1580515200'],
        'the metrics report the expiry time of the server certificate',
    )
    TAP.equal(
        find(
            r'^claviger_revocation_list_next_update_time_seconds\{setting="client_crl_file",'
            r'issuer="CN=test CA"\} (\d+)$'
        ),
        ['1580515200'],
        'the metrics report the next update time of the CRL',
    )
    TAP.equal(
        len(find('^claviger_certificate_expiry_time_seconds.*trusted_ca_file')),
        1,
        'the metrics report the expiry time of the CA certificate',
    )
    volume.put(
        crt='first.crt', key='first.key', ca='ca.crt', crl='alice-late.crl'
    )
    TAP.equal(
        served(server),
        ['first'],
        'a valid certificate replaces an expired one without a restart',
    )
    TAP.equal(
        len(find('^claviger_certificate_expiry_time_seconds.*CN=first')),
        1,
        'the expiry metric follows a replaced certificate',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def auto_tls():
    """A certificate of the server's own, where etcd keeps it, and the same
    after a restart."""
    server = claviger.Server(
        scheme='https',
        args=['--auto-tls', '--peer-auto-tls', '--self-signed-cert-validity=2'],
    ).start()
    own = os.path.join(server.data, 'fixtures', 'client', 'cert.pem')

    def health():
        return subprocess.run(
            ['curl', '-s', '--cacert', own, server.url + '/health'],
            stdout=subprocess.PIPE,
            encoding='utf-8',
        ).stdout

    TAP.ok(
        '"health":"true"' in health(),
        'a client that trusts the auto_tls certificate connects',
    )
    first = open(own).read()
    end = subprocess.run(
        ['openssl', 'x509', '-in', own, '-noout', '-checkend', str(729 * 86400)]
    )
    TAP.equal(
        end.returncode,
        0,
        'the auto_tls certificate is valid for the configured two years',
    )
    TAP.equal(
        [
            oct(os.stat(os.path.join(os.path.dirname(own), f)).st_mode & 0o777)
            for f in ('.', 'key.pem')
        ],
        ['0o700', '0o600'],
        "only the server's user can read the auto_tls key",
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    # killed between the two files
    os.rename(own, own + '.new')
    server.start()
    TAP.ok(
        '"health":"true"' in health() and open(own).read() != first,
        'auto_tls generates a new certificate if only the key is left',
    )
    first = open(own).read()
    server.stop()
    server.start()
    TAP.ok(
        '"health":"true"' in health() and open(own).read() == first,
        'auto_tls reuses its certificate after a restart',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


make_files()
renewal()
reloads()
dates()
auto_tls()
TAP.done()
