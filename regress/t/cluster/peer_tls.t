#!/usr/bin/python3
# access checks
"""Which certificates make a member, in both directions, and what a reload
changes."""
import os
import shutil
import ssl
import subprocess
import tempfile
import time

import claviger
from claviger import Cluster, wait_until
from claviger.auth import certs
from claviger.auth.keytrace import has_key
from claviger.client import peerwire
from claviger.harness import privileges

TAP = claviger.Tap()
CLOCK = claviger.Clock()
DIR = tempfile.mkdtemp(prefix='peer-tls-')


def at(name):
    return os.path.join(DIR, name)


def make_files():
    authority, other = certs.Authority(DIR), certs.Authority()
    for name in 'first', 'second':
        authority.issue(name, cn='member')
    authority.issue('named', cn='member2', san='DNS:localhost')
    authority.issue('elsewhere', cn='member', san='IP:192.0.2.1')
    authority.issue('hostless', san='email:a@b')
    authority.issue('client', usage='clientAuth')
    authority.issue('expired', expired=True)
    for path in other.issue('foreign', cn='member'):
        shutil.copy(path, DIR)
    authority.crl('list.crl')
    authority.revoke('second')
    authority.crl('second.crl')


def install(source, target):
    shutil.copy(at(source), at('new'))
    os.rename(at('new'), at(target))


def give(member, name):
    for ending in '.key', '.crt':
        install(name + ending, member.name + ending)


def configure(member, **changes):
    settings = dict(
        peer_cert_file=at(member.name + '.crt'),
        peer_key_file=at(member.name + '.key'),
        peer_trusted_ca_file=at('ca.crt'),
        peer_crl_file=at('list.crl'),
    )
    with open(at(member.name + '.conf'), 'w') as file:
        for name, value in dict(settings, **changes).items():
            file.write(
                '%s = %s;\n'
                % (name, 'true' if value is True else '"%s"' % value)
            )


def ctl_reload(member):
    return subprocess.run(
        [claviger.program('clav_ctl'), 'reload', '-D', member.data],
        capture_output=True,
        text=True,
    )


def reload(member, **changes):
    before = member.log_text().count('peer certificates reloaded')
    configure(member, **changes)
    ctl_reload(member)
    member.cluster.wait(
        lambda: member.log_text().count('peer certificates reloaded') > before,
        'the reload',
    )


def logs(member, text, name):
    TAP.ok(
        wait_until(lambda: text in member.log_text(), 60),
        name,
        member.log_text()[-3000:],
    )


def admitted(member, *names):
    """Those certificates with which the member accepts a call."""

    def is_admitted(name):
        context = ssl.create_default_context(cafile=at('ca.crt'))
        if name:
            context.load_cert_chain(at(name + '.crt'), at(name + '.key'))
        with context.wrap_socket(
            peerwire.connect(member), server_hostname='127.0.0.1'
        ) as sock:
            return peerwire.greet(sock) == 'accepted'

    return [name for name in names if is_admitted(name)]


def name_of_dialler(listener, name):
    """Answer the next connection with this certificate.  None if the member
    that dials refuses it."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(at(name + '.crt'), at(name + '.key'))
    context.load_verify_locations(at('ca.crt'))
    context.verify_mode = ssl.CERT_REQUIRED
    try:
        with context.wrap_socket(
            listener.accept()[0], server_side=True
        ) as sock:
            return sock.getpeercert()['subject'][0][0][1]
    except (ssl.SSLError, ConnectionError):
        return None


def accepting(m1):
    TAP.equal(
        admitted(
            m1,
            'first',
            'named',
            'hostless',
            'client',
            None,
            'foreign',
            'expired',
            'elsewhere',
        ),
        ['first', 'named', 'hostless', 'client'],
        'a peer needs an unexpired certificate from the trusted CA that matches its address',
    )
    logs(
        m1,
        'certificate has expired',
        'the log reports that a peer certificate has expired',
    )
    logs(
        m1,
        'peer-skip-client-san-verification',
        'the log gives a hint for a peer certificate with the wrong address',
    )
    TAP.equal(
        peerwire.greet(peerwire.connect(m1)),
        None,
        'a peer hello without TLS gets no response',
    )
    reload(
        m1,
        peer_cert_allowed_cn='x, member',
        peer_skip_client_san_verification=True,
    )
    TAP.equal(
        admitted(m1, 'first', 'elsewhere', 'named', 'foreign'),
        ['first', 'elsewhere'],
        'only allowed common names are accepted, from any address if the SAN check is skipped',
    )
    reload(m1, peer_cert_allowed_hostname='127.0.0.1')
    TAP.equal(
        admitted(m1, 'first', 'named', 'hostless'),
        ['first'],
        'peer_cert_allowed_hostname admits only certificates with that host',
    )
    TAP.ok(
        'same CA' not in m1.log_text(),
        'the log has no shared-CA warning while members have their own CA',
    )
    reload(m1, trusted_ca_file=at('ca.crt'))
    logs(
        m1,
        'clients and members have the same CA',
        'the log warns if clients and members share a CA',
    )
    TAP.equal(
        admitted(m1, 'first', 'hostless', 'client'),
        ['first'],
        'with a shared CA, ordinary client certificates are rejected on the peer port',
    )


def dialling(m1, m2):
    reload(
        m1,
        peer_client_cert_file=at('client.crt'),
        peer_client_key_file=at('client.key'),
    )
    m2.kill9()
    with m2.take_peer_port() as listener:
        listener.settimeout(60 * claviger.SLOW)
        TAP.equal(
            name_of_dialler(listener, 'first'),
            'client',
            'a member dials with peer_client_cert_file',
        )
        for name, what in (
            ('foreign', 'of another CA'),
            ('elsewhere', 'of another host'),
            ('client', 'for clients only'),
            ('second', 'that is revoked'),
        ):
            TAP.equal(
                name_of_dialler(listener, name),
                None,
                'a dialling member rejects a server certificate ' + what,
            )
    logs(
        m1,
        'server certificate refused: IP address mismatch',
        'a dialling member logs why it rejected a server certificate',
    )


def broken_reloads(m1):
    configure(m1, peer_key_file=at('second.key'))
    for what, done in (
        ('clav_ctl reload', ctl_reload(m1)),
        (
            '--check',
            subprocess.run(
                m1.command() + ['--check'], capture_output=True, text=True
            ),
        ),
    ):
        TAP.ok(
            done.returncode == 1 and 'peer_key_file' in done.stderr,
            what + ' detects a peer key that does not match its certificate',
            done.stderr,
        )
    configure(m1, peer_trusted_ca_file='', peer_crl_file='')
    done = ctl_reload(m1)
    TAP.ok(
        done.returncode == 1 and 'only by a restart' in done.stderr,
        'a reload cannot turn off the verification of peer certificates',
        done.stderr,
    )
    install('first.crt', 'list.crl')
    logs(
        m1,
        'peer certificates not reloaded: peer_crl_file',
        'the log reports an invalid peer CRL file',
    )
    TAP.equal(
        admitted(m1, 'first', 'foreign'),
        ['first'],
        'the previous peer certificates stay in effect after a failed reload',
    )


def revocation_and_expiry(m1, m2):
    def can_write():
        return claviger.error_of(lambda: m2.put('a', '1', timeout=5)) is None

    install('second.crl', 'list.crl')
    for way in 'to', 'from':
        logs(
            m1,
            'stream %s member %x: its certificate is no longer accepted'
            % (way, m2.id),
            "revoking a member's certificate closes the stream %s that member"
            % way,
        )
    logs(
        m2,
        'certificate revoked',
        'a member logs that its certificate was rejected as revoked',
    )
    give(m2, 'first')
    TAP.ok(
        wait_until(can_write, 60),
        'a revoked member reconnects with a new certificate, without a reload',
    )
    CLOCK.set(31 * 86400)
    logs(
        m1,
        'member %x: its certificate has expired' % m2.id,
        "a stream is closed when the peer's certificate expires",
    )
    CLOCK.set(0)


def main():
    make_files()
    cluster = Cluster(2)
    m1, m2 = cluster
    for member, name in zip(cluster, ('first', 'second')):
        member.peer_url = member.listen_peer_url = member.peer_url.replace(
            'http:', 'https:'
        )
        member.args += ['--config-file=' + at(member.name + '.conf')]
        give(member, name)
        configure(member)
    m1.env.update(CLOCK.env)
    cluster.start()
    accepting(m1)
    left = (
        claviger.metric(m1, 'claviger_peer_certificate_expiry_time_seconds')
        - time.time()
    )
    TAP.equal(
        round(left / 86400), 30, '/metrics says when the certificates expire'
    )
    if TAP.requires(
        not claviger.SANITIZER, 'memory cannot be searched under a sanitizer'
    ) and privileges.may_inspect(
        TAP, 'searching a backend for the private key'
    ):
        with claviger.open_connection(m1) as sock:
            sock.sendall(b'P')
            TAP.equal(
                [
                    has_key(pid, at('first.key'))
                    for pid in (m1.process.pid, claviger.backend_of(m1, sock))
                ],
                [False, False],
                'neither the postmaster nor a backend has the private key',
            )
    broken_reloads(m1)
    revocation_and_expiry(m1, m2)
    dialling(m1, m2)
    TAP.equal(m1.stop(), 0, 'the member shuts down cleanly')
    TAP.done()


main()
