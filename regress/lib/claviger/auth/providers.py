"""Stand-ins for the sources of identity in doc/access/identity-providers.md, at
the hosts and ports printed there.

The test needs its own network and mounts, and calls set_up_hosts() first.  The
files that the chapter keeps in /etc/claviger are in the scratch directory.
realproviders.py has subclasses that run the real products.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
import urllib.parse
import uuid

import claviger
from claviger import path, write
from claviger.auth import certs, webservice
from claviger.auth.jwts import SigningKey

HOSTS = [
    'kv.example.org',
    'console.example.org',
    'sso.example.org',
    'login.microsoftonline.com',
    'example.okta.com',
    'token.actions.githubusercontent.com',
    'gitlab.com',
    'prod.example.org',
    'staging.example.org',
    'dc1.corp.example.org',
]
AUDIENCE = 'https://kv.example.org'
CLUSTER_ISSUER = 'https://kubernetes.default.svc.cluster.local'
DOMAIN = 'dc=corp,dc=example,dc=org'
PASSWORD = 'Correct-horse-1'


def set_up_hosts():
    """Give each host a loopback address, and make the system trust the CA of
    certify()."""
    for variable in list(os.environ):
        if re.search('_proxy$|^SSL_CERT_', variable, re.I):
            del os.environ[variable]
    webservice.make_certificate('ca', 'public CA')
    certify('server')
    write(
        'hosts',
        '127.0.0.1 localhost %s\n' % socket.gethostname()
        + ''.join('127.0.0.%d %s\n' % item for item in enumerate(HOSTS, 1)),
    )
    for name, target in ('hosts', '/etc/hosts'), (
        'ca.pem',
        '/etc/ssl/certs/ca-certificates.crt',
    ):
        subprocess.run(['mount', '--bind', path(name), target], check=True)
    for name in 'prod', 'staging', 'ad':
        shutil.copy(path('ca.pem'), path(name + '-ca.crt'))
    write('ad.password', PASSWORD)


def certify(name):
    """Write NAME.pem and NAME.key, which are valid for all hosts."""
    webservice.make_certificate(
        name,
        name,
        '-CA',
        path('ca.pem'),
        '-CAkey',
        path('ca.key'),
        '-addext',
        'subjectAltName=' + ','.join('DNS:' + host for host in HOSTS),
    )


class Daemon:
    """A program that listens at this address, and that can be made to hang."""

    def __init__(self, host, port, command, **env):
        self.address = socket.gethostbyname(host), port
        with open(path('%s-%d.log' % (host, port)), 'w+') as log:
            self.process = subprocess.Popen(
                command,
                cwd=path(''),
                env=dict(os.environ, **env),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            claviger.wait_until(
                lambda: self.process.poll() is not None or self._listener(),
                600,
                0.2,
            )
            log.seek(0)
            assert self._listener(), log.read()[-3000:]

    def _listener(self):
        """The columns of ss(8), of which the second counts the connections that
        have not been accepted."""
        return claviger.run('ss', '-Hltn', 'src', '%s:%d' % self.address)[
            1
        ].split()

    def hang(self):
        os.killpg(self.process.pid, signal.SIGSTOP)

    def has_waiting_client(self):
        """Only a new connection counts, because the server must abandon one
        that has timed out."""
        return self._listener()[1] != '0'

    def resume(self):
        os.killpg(self.process.pid, signal.SIGCONT)

    def stop(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        assert claviger.wait_until(lambda: not self._listener(), step=0.1)


class KeyService:
    """Serves an issuer's discovery document and keys, and can hang like a
    Daemon."""

    def __init__(self, url):
        self.url, self.keys = url, [SigningKey(), SigningKey()]
        self._is_running, self._was_called = threading.Event(), False
        self.resume()
        parts = urllib.parse.urlsplit(url)
        webservice.Service(
            self._answer, address=(parts.hostname, parts.port or 443)
        )

    def _answer(self, handler, _):
        self._was_called = True
        self._is_running.wait()
        if handler.path.endswith('/.well-known/openid-configuration'):
            return 200, json.dumps(
                {'issuer': self.url, 'jwks_uri': self.url + '/jwks'}
            )
        return 200, json.dumps({'keys': [key.jwk for key in self.keys]})

    def hang(self):
        self._was_called = False
        self._is_running.clear()

    def has_waiting_client(self):
        return self._was_called

    def resume(self):
        self._is_running.set()


class Source:
    """A source of identity.  Subclasses have rotate(), which leaves the current
    credentials valid."""

    service = None  # the Daemon or KeyService that the server contacts
    certificate = ()  # the client's certificate and key

    def log_in(self, client):
        """A new token for the client, if it needs one."""

    def provoke(self, client):
        """Log in such that the server has to contact the service."""
        self.log_in(client)


class Issuer(Source):
    def __init__(self, url, **claims):
        self.service, self.claims = KeyService(url), {'iss': url, **claims}

    def token(self, **claims):
        return self.service.keys[-1].sign(
            dict(self.claims, exp=int(time.time()) + 7200, **claims)
        )

    def log_in(self, client):
        return client.call(
            'Auth/Authenticate', name='token', password=self.token()
        ).token

    def provoke(self, client):
        forged = SigningKey().sign(
            dict(self.claims, exp=int(time.time()) + 7200)
        )
        client.call('Auth/Authenticate', name='token', password=forged)

    def rotate(self):
        """This also withdraws an older key, which makes the server check its
        clients again."""
        self.service.keys = [self.service.keys[-1], SigningKey()]


class Keycloak(Issuer):
    URL = 'https://sso.example.org/realms/corp'

    def __init__(self):
        super().__init__(
            self.URL,
            aud=['claviger', 'account'],
            sub='1234',
            realm_access={'roles': ['shop-admin', 'root']},
        )
        self._accounts = {}

    def add_account(self, login_name, *roles):
        """Returns the ID."""
        self._accounts[login_name] = dict(
            sub=str(uuid.uuid4()),
            preferred_username=login_name,
            realm_access={'roles': roles},
        )
        return self._accounts[login_name]['sub']

    def token_of(self, login_name):
        return self.token(**self._accounts[login_name])


class Kubernetes(Issuer):
    def __init__(self, name):
        super().__init__(
            'https://%s.example.org:6443' % name,
            iss=CLUSTER_ISSUER,
            aud=['%s/%s' % (AUDIENCE, name)],
            sub='system:serviceaccount:shop:web',
        )


class Directory(Source):
    """slapd with the entries of a domain.  It lacks the matching rule for
    nested groups."""

    HOST = 'dc1.corp.example.org'

    def __init__(self):
        os.mkdir(path('ldap'))
        write(
            'slapd.conf',
            f'''include /etc/ldap/schema/core.schema
attributetype (1.2.840.113556.1.4.221 NAME 'sAMAccountName' SUP name)
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCertificateFile {path('dc.pem')}
TLSCertificateKeyFile {path('dc.key')}
database mdb
suffix {DOMAIN}
directory {path('ldap')}
''',
        )
        entries = {
            '': 'o: corp',
            'cn=Users,': 'o: corp',
            'ou=Claviger,': 'o: corp',
            'cn=shop-admin,ou=Claviger,': f'o: corp\nmember: cn=alice,cn=Users,{DOMAIN}',
        }
        for name in 'claviger', 'alice':
            attributes = (
                f'o: corp\nsAMAccountName: {name}\nuserPassword: {PASSWORD}'
            )
            entries[f'cn={name},cn=Users,'] = attributes
        subprocess.run(
            ['slapadd', '-f', path('slapd.conf')],
            text=True,
            check=True,
            input=''.join(
                f'dn: {dn}{DOMAIN}\nobjectClass: organization\nobjectClass: extensibleObject\n{attributes}\n\n'
                for dn, attributes in entries.items()
            ),
        )
        self.command = [
            'slapd',
            '-d',
            '0',
            '-f',
            'slapd.conf',
            '-h',
            'ldaps://' + self.HOST,
        ]
        self.rotate()

    def log_in(self, client):
        return client.call(
            'Auth/Authenticate', name='alice', password=PASSWORD
        ).token

    def rotate(self):
        """Restart with a new TLS key."""
        if self.service:
            self.service.stop()
        certify('dc')
        self.service = Daemon(self.HOST, 636, self.command)


class Vault(Source):
    """`trusted` contains its CAs so far, and `impostor` is a certificate for
    root from the latest one."""

    trusted = ''

    def __init__(self):
        self.rotate()

    def rotate(self):
        """Create another CA with the same name."""
        stem = path('vault-%d' % len(self.trusted))
        ca = certs.Authority(stem, 'Vault CA')
        with open(ca.ca) as file:
            self.trusted += file.read()
        self.certificate = ca.issue(
            'billing', cn='', san='URI:spiffe://example.org/billing'
        )
        self.impostor = ca.issue('root')
