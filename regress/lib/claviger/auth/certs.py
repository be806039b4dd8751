"""Certificates for a test, made with the openssl command."""

import contextlib
import os
import shutil
import ssl
import subprocess
import tempfile

_NEW_KEY = ('-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes')
_PAST = ('20200101000000Z', '20200201000000Z')
_FUTURE = ('20900101000000Z', '20900201000000Z')
_CONFIG = '''\
[req]
distinguished_name = dn
[dn]
[ca]
default_ca = own
[own]
database = index.txt
serial = serial
new_certs_dir = .
certificate = ca.crt
private_key = ca.key
default_md = sha256
default_crl_days = 30
policy = any
copy_extensions = copy
x509_extensions = key_ids
unique_subject = no
[any]
commonName = optional
organizationName = optional
[ca_ext]
basicConstraints = critical,CA:true
keyUsage = critical,keyCertSign,cRLSign
subjectKeyIdentifier = hash
[key_ids]
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
'''


def openssl(*arguments, data=None):
    """The standard output, as bytes, of an openssl command that must succeed.
    `data` is its standard input."""
    return subprocess.run(
        ['openssl', *arguments],
        input=data,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        check=True,
    ).stdout


def client_hello():
    """The bytes with which a client begins its TLS handshake."""
    out = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
            ssl.MemoryBIO(), out, server_hostname='localhost'
        ).do_handshake()
    return out.read()


def make(
    stem, subject, issuer=None, serial=None, days=30, is_ca=False, extensions=()
):
    """Write STEM.crt, followed by its chain, and STEM.key; returns their paths.
    issuer is an earlier result.

    The subject may have the attribute privateType, which readers of the
    certificate know only by its number.
    """
    files = stem + '.crt', stem + '.key'
    extensions = [
        'basicConstraints=critical,CA:' + str(is_ca).upper(),
        'subjectAltName=DNS:localhost,IP:127.0.0.1',
        *extensions,
    ]
    # Python 3.13 verifies certificates strictly by RFC 5280
    extensions += ['keyUsage=critical,keyCertSign,cRLSign'] * is_ca
    # OpenSSL 4 no longer adds the key identifiers by itself
    if not any('KeyIdentifier=' in text for text in extensions):
        extensions += ['subjectKeyIdentifier=hash'] + [
            'authorityKeyIdentifier=keyid'
        ] * bool(issuer)
    subprocess.run(
        [
            'openssl',
            'req',
            '-config',
            '/dev/stdin',
            '-x509',
            *_NEW_KEY,
            '-utf8',
            '-subj',
            subject,
            '-days',
            str(days),
            '-out',
            files[0],
            '-keyout',
            files[1],
            *('-addext=' + text for text in extensions),
            *(['-CA', issuer[0], '-CAkey', issuer[1]] if issuer else []),
            *(['-set_serial', str(serial)] if serial is not None else []),
        ],
        input=b'oid_section = oids\n[oids]\nprivateType = 1.3.6.1.4.1.32473.1\n',
        check=True,
        capture_output=True,
    )
    if issuer:
        with open(files[0], 'a') as file, open(issuer[0]) as chain:
            file.write(chain.read())
    return files


class Authority:
    """A CA.  Its certificate (`ca`) and the files that it issues lie in
    `directory`, by default a temporary one."""

    def __init__(self, directory=None, name='test CA'):
        # openssl's own files stay apart, so that a later CA can use the same
        # directory
        self._work = tempfile.TemporaryDirectory(prefix='certs-')
        self.directory = directory or os.path.join(self._work.name, 'issued')
        os.makedirs(self.directory, exist_ok=True)
        for file_name, text in (
            ('openssl.cnf', _CONFIG),
            ('index.txt', ''),
            ('serial', '1000\n'),
        ):
            with open(os.path.join(self._work.name, file_name), 'w') as file:
                file.write(text)
        self._openssl(
            'req',
            '-x509',
            *_NEW_KEY,
            '-keyout',
            'ca.key',
            '-out',
            'ca.crt',
            '-days',
            '30',
            '-subj',
            '/CN=' + name,
            '-extensions',
            'ca_ext',
        )
        self.ca = self._publish('ca.crt', 'ca.crt')

    def file(self, name):
        return os.path.abspath(os.path.join(self.directory, name))

    def issue(
        self,
        name,
        cn=None,
        san='DNS:localhost,IP:127.0.0.1',
        usage=None,
        expired=False,
        future=False,
    ):
        """Write NAME.crt and NAME.key, and return their paths.  The CN is NAME
        by default; with cn='' the subject has none.  `usage` is the extended
        key usage."""
        cn = name if cn is None else cn
        extensions = ['-addext', 'subjectAltName=' + san] + (
            ['-addext', 'extendedKeyUsage=' + usage] if usage else []
        )
        self._openssl(
            'req',
            *_NEW_KEY,
            '-keyout',
            'new.key',
            '-out',
            'new.csr',
            '-subj',
            '/O=test' + ('/CN=' + cn if cn else ''),
            *extensions,
        )
        period = _PAST if expired else _FUTURE if future else None
        dates = (
            ('-startdate', period[0], '-enddate', period[1])
            if period
            else ('-days', '30')
        )
        self._openssl(
            'ca',
            '-batch',
            '-in',
            'new.csr',
            '-out',
            'new.crt',
            '-notext',
            *dates,
        )
        return self._publish('new.crt', name + '.crt'), self._publish(
            'new.key', name + '.key'
        )

    def export_key(self):
        """Write ca.key, and return its path."""
        return self._publish('ca.key', 'ca.key')

    def revoke(self, name):
        """Put NAME.crt on all later revocation lists."""
        self._openssl('ca', '-batch', '-revoke', self.file(name + '.crt'))

    def crl(self, name='crl.pem', expired=False):
        """Write a revocation list, and return its path.  An expired list is
        past its nextUpdate."""
        dates = (
            ('-crl_lastupdate', _PAST[0], '-crl_nextupdate', _PAST[1])
            if expired
            else ()
        )
        self._openssl('ca', '-batch', '-gencrl', '-out', 'new.crl', *dates)
        return self._publish('new.crl', name)

    def reissue(self, *options):
        """Replace the CA's certificate with one that has the same key.  The
        options are those of `openssl x509`."""
        openssl(
            'x509',
            '-in',
            self.ca,
            '-key',
            os.path.join(self._work.name, 'ca.key'),
            *options,
            '-out',
            self.ca + '.new',
        )
        os.replace(self.ca + '.new', self.ca)

    def _publish(self, source, name):
        return shutil.copyfile(
            os.path.join(self._work.name, source), self.file(name)
        )

    def _openssl(self, command, *arguments):
        done = subprocess.run(
            ['openssl', command, '-config', 'openssl.cnf', *arguments],
            cwd=self._work.name,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        if done.returncode != 0:
            raise RuntimeError('%s:\n%s' % (' '.join(done.args), done.stdout))


def make_certificates(directory, *clients):
    """A CA, the server's certificate and clients' by their CN; returns the CA's
    file.  "NAME|cn|CN|san|SAN" gives the files of a client another name than
    its certificate."""
    authority = Authority(directory)
    for client in ('server', *clients):
        name, *options = client.split('|')
        authority.issue(name, **dict(zip(options[::2], options[1::2])))
    return authority.ca


def self_signed(directory):
    """(certificate, key) for 127.0.0.1."""
    cert, key = os.path.join(directory, 'own.crt'), os.path.join(
        directory, 'own.key'
    )
    openssl(
        *('req', '-x509', *_NEW_KEY, '-keyout', key, '-out', cert),
        *('-days', '2', '-subj', '/CN=localhost'),
        *('-addext', 'subjectAltName=IP:127.0.0.1'),
    )
    return cert, key
