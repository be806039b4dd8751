"""The real products behind the stand-ins of providers.py, set up as
doc/access/identity-providers.md describes."""

import contextlib
import json
import os
import re
import shlex
import socket
import subprocess
import urllib.parse
import urllib.request

import claviger
from claviger import path, write
from claviger.auth import providers
from claviger.auth.certs import openssl
from claviger.auth.providers import AUDIENCE, CLUSTER_ISSUER, PASSWORD, Daemon
from claviger.client.browser import Browser
from claviger.deployment import document
from claviger.harness import conda
from claviger.workload import apiserver

KEYCLOAK_VERSION = '26.7.0'
KEYCLOAK = os.path.abspath(
    os.path.join(
        claviger.BUILDDIR, 'keycloak-quarkus-dist-%s.tar.gz' % KEYCLOAK_VERSION
    )
)


def install():
    """Download what Debian lacks.  Call this before leaving the machine's
    network."""
    conda.provide('kube-apiserver', *apiserver.PACKAGES)
    conda.provide('kubectl', *apiserver.PACKAGES)
    for program in 'vault', 'oauth2-proxy':
        conda.provide(program, program)
    install_keycloak()


def install_keycloak():
    if not os.path.exists(KEYCLOAK):
        subprocess.run(
            [
                'mvn',
                '-B',
                '-q',
                'dependency:copy',
                '-DoutputDirectory=' + os.path.dirname(KEYCLOAK),
                '-Dartifact=org.keycloak:keycloak-quarkus-dist:%s:tar.gz'
                % KEYCLOAK_VERSION,
            ],
            check=True,
        )


def commands(program):
    """The chapter's indented blocks that call the program."""
    return re.findall(
        r'\n    (%s .*\n(?:    .*\n)*)' % program,
        document.read('access/identity-providers.md'),
    )


def post(url, body, token=None):
    """The response to a form or, with a token, to a JSON request."""
    headers = (
        {'Authorization': 'Bearer ' + token, 'Content-Type': 'application/json'}
        if token
        else {}
    )
    data = json.dumps(body) if token else urllib.parse.urlencode(body)
    with urllib.request.urlopen(
        urllib.request.Request(url, data.encode(), headers), timeout=120
    ) as response:
        return json.loads(response.read() or 'null')


def once_ready(call):
    """The result of an HTTP request that fails while a product is starting."""

    def attempt():
        with contextlib.suppress(OSError):
            return call()

    return claviger.wait_until(attempt, 600, 1) or call()


class Keycloak(providers.Keycloak):
    REALMS = 'https://sso.example.org/admin/realms'

    def __init__(self):
        self.claims = {'iss': self.URL, 'aud': 'claviger'}
        subprocess.run(['tar', '-xf', KEYCLOAK, '-C', path('')], check=True)
        self.service = Daemon(
            'sso.example.org',
            443,
            [
                'keycloak-%s/bin/kc.sh' % KEYCLOAK_VERSION,
                'start-dev',
                '--http-host=sso.example.org',
                '--https-port=443',
                '--https-certificate-file=' + path('server.pem'),
                '--https-certificate-key-file=' + path('server.key'),
            ],
            KC_BOOTSTRAP_ADMIN_USERNAME='admin',
            KC_BOOTSTRAP_ADMIN_PASSWORD=PASSWORD,
            JAVA_OPTS_APPEND='-XX:TieredStopAtLevel=1 -Djava.net.preferIPv4Stack=true',
        )

        def mapper(kind, config):
            return [
                dict(
                    name=kind,
                    protocol='openid-connect',
                    protocolMapper='oidc-%s-mapper' % kind,
                    config=config,
                )
            ]

        post(
            self.REALMS,
            dict(
                realm='corp',
                enabled=True,
                accessTokenLifespan=7200,
                clients=[
                    dict(
                        clientId='cli',
                        publicClient=True,
                        directAccessGrantsEnabled=True,
                        protocolMappers=mapper(
                            'audience',
                            {
                                'included.custom.audience': 'claviger',
                                'access.token.claim': 'true',
                            },
                        ),
                    ),
                    dict(
                        clientId='claviger',
                        secret=PASSWORD,
                        redirectUris=[
                            'https://console.example.org/oauth2/callback'
                        ],
                        attributes={'access.token.lifespan': '90'},
                        protocolMappers=mapper(
                            'usermodel-realm-role',
                            {
                                'claim.name': 'realm_access.roles',
                                'multivalued': 'true',
                                'id.token.claim': 'true',
                            },
                        ),
                    ),
                ],
            ),
            once_ready(self._admin_token),
        )
        self.add_account('ann', 'shop-admin', 'root')

    def add_account(self, login_name, *roles):
        user = dict(
            username=login_name,
            enabled=True,
            email=login_name + '@example.org',
            emailVerified=True,
            firstName=login_name,
            lastName='N',
            realmRoles=roles,
            credentials=[dict(type='password', value=PASSWORD)],
        )
        results = post(
            self.REALMS + '/corp/partialImport',
            dict(
                ifResourceExists='SKIP',
                roles={'realm': [{'name': role} for role in roles]},
                users=[user],
            ),
            self._admin_token(),
        )['results']
        return next(r['id'] for r in results if r['resourceType'] == 'USER')

    def token_of(self, login_name):
        return self.token(user=login_name)

    def _admin_token(self):
        return self.token('master', 'admin-cli', 'admin')

    def token(self, realm='corp', client='cli', user='ann'):
        return post(
            'https://sso.example.org/realms/%s/protocol/openid-connect/token'
            % realm,
            dict(
                grant_type='password',
                client_id=client,
                username=user,
                password=PASSWORD,
            ),
        )['access_token']

    def rotate(self):
        post(
            self.REALMS + '/corp/components',
            dict(
                name='new',
                providerId='rsa-generated',
                config={'priority': ['200']},
                providerType='org.keycloak.keys.KeyProvider',
            ),
            self._admin_token(),
        )


class Kubernetes(providers.Kubernetes):
    """kube-apiserver on a store of its own."""

    def __init__(self, name):
        self.claims = {'iss': CLUSTER_ISSUER, 'aud': '%s/%s' % (AUDIENCE, name)}
        self.host, self.keys, self.store = (
            name + '.example.org',
            [],
            claviger.Server().start(),
        )
        self.url = 'https://%s:6443' % self.host
        write('tokens', PASSWORD + ',admin,1,system:masters\n')
        self.rotate()
        shell = document.Shell()
        shell.preamble = f'kubectl() {{ command kubectl --kubeconfig=/dev/null --cache-dir=. -s {self.url} --token={PASSWORD} "$@"; }}\n'
        shell.run(
            commands('kubectl')[0]
            + 'kubectl create namespace shop; kubectl -n shop create serviceaccount web'
        )

    def token(self):
        return post(
            self.url + '/api/v1/namespaces/shop/serviceaccounts/web/token',
            {'spec': {'audiences': [self.claims['aud']]}},
            PASSWORD,
        )['status']['token']

    def rotate(self):
        if self.service:
            self.service.stop()
        self.keys.append(
            write(
                '%s-%d.key' % (self.host, len(self.keys)),
                openssl('genrsa', '2048'),
            )
        )
        self.service = Daemon(
            self.host,
            6443,
            f'''kube-apiserver --etcd-servers={self.store.url}
            --bind-address={socket.gethostbyname(self.host)} --advertise-address=10.0.0.1 --service-cluster-ip-range=10.1.0.0/24
            --tls-cert-file=server.pem --tls-private-key-file=server.key --token-auth-file=tokens --authorization-mode=RBAC
            --service-account-issuer={CLUSTER_ISSUER} --service-account-signing-key-file={self.keys[-1]}'''.split()
            + ['--service-account-key-file=' + key for key in self.keys],
        )
        once_ready(
            lambda: urllib.request.urlopen(
                self.url + '/readyz', timeout=120
            ).read()
        )


class Directory(providers.Directory):
    """Samba as a domain controller.  alice is in shop-admin only through
    another group."""

    def __init__(self):
        shell = document.Shell()
        options = {
            'server services': 'ldap',
            'interfaces': socket.gethostbyname(self.HOST) + '/8',
            'bind interfaces only': 'yes',
            'tls certfile': path('dc.pem'),
            'tls keyfile': path('dc.key'),
            'tls cafile': path('ca.pem'),
            'pid directory': shell.dir,
            'ncalrpc dir': shell.path('rpc'),
            'log file': shell.path('log'),
        }
        shell.run(
            f'''mkdir etc; touch etc/smb.conf
            tool() {{ samba-tool "$@" -s etc/smb.conf; }}
            tool domain provision --targetdir=$PWD --realm=corp.example.org --domain=CORP --host-name=dc1 --dns-backend=NONE
            tool user create claviger {PASSWORD}
            tool user create alice {PASSWORD}
            tool ou create ou=Claviger
            tool group add shop-admin --groupou=ou=Claviger
            tool group add team
            tool group addmembers shop-admin team
            tool group addmembers team alice'''
        )
        self.command = [
            'samba',
            '--foreground',
            '--no-process-group',
            '--debug-stdout',
            '--model=single',
            '-s',
            shell.path('etc/smb.conf'),
            *('--option=%s=%s' % item for item in options.items()),
        ]
        self.rotate()


class Vault(providers.Vault):
    def __init__(self):
        Daemon(
            'localhost',
            8200,
            [
                'vault',
                'server',
                '-dev',
                '-dev-no-store-token',
                '-dev-root-token-id=' + PASSWORD,
            ],
        )
        self.shell = document.Shell(
            VAULT_ADDR='http://127.0.0.1:8200', VAULT_TOKEN=PASSWORD
        )
        assert claviger.wait_until(
            lambda: self.shell.attempt('vault token lookup').returncode == 0,
            120,
            1,
        )
        self.set_up, self.request = commands('vault')
        self.rotate()

    def rotate(self):
        self.shell.run(
            'vault secrets disable pki\n'
            + self.set_up
            + 'vault write pki/roles/any allow_any_name=true ttl=24h'
        )
        self.trusted += self.shell.run('cat vault-ca.crt; echo')
        self.certificate = self._issue(self.request)
        self.impostor = self._issue(
            'vault write pki/issue/any common_name=root'
        )

    def _issue(self, command):
        data = json.loads(self.shell.run('VAULT_FORMAT=json ' + command))[
            'data'
        ]
        return [
            write(data['serial_number'] + field, data[field])
            for field in ('certificate', 'private_key')
        ]


def check_single_sign_on(tap, server_ca):
    """Sign in to the web console at Keycloak, through oauth2-proxy."""
    providers.certify('console')
    os.rename(path('console.pem'), path('console.crt'))
    command = commands('oauth2-proxy')[0]
    Daemon(
        'console.example.org',
        443,
        shlex.split(command.replace('\\\n', '')),
        SSL_CERT_FILE=server_ca,
        OAUTH2_PROXY_CLIENT_SECRET=PASSWORD,
        OAUTH2_PROXY_COOKIE_SECRET=os.urandom(16).hex(),
    )
    browser = Browser()
    browser.driver.execute_cdp_cmd(
        'Security.setIgnoreCertificateErrors', {'ignore': True}
    )
    browser.driver.get('https://console.example.org/')
    browser.find('#username').send_keys('ann')
    browser.find('#password').send_keys(PASSWORD + '\n')
    tap.like(
        browser.text,
        'keycloak:',
        'after signing in at Keycloak, the web console shows the mapped user',
    )
    claviger.let_expire(105)
    browser.visit('keys?prefix=/prod/shop/')
    tap.like(
        browser.text,
        'grafana',
        'the web console still lists keys after the first ID token has expired',
    )
