#!/usr/bin/python3
"""client_cert_optional on three members: HBA rules decide which clients need a
certificate."""
import json
import os
import time

import claviger
from claviger import Cluster, error_of, run, wait_until
from claviger.auth import certs
from claviger.auth.jwts import sign_rs256, url64

TAP = claviger.Tap()
CA = certs.Authority()
FAILED = 'etcdserver: authentication failed, invalid user ID or password'
INVALID = 'etcdserver: invalid auth token'
NO_USER = 'etcdserver: user name is empty'
JWT = 'auth_jwt audience=kv jwks_file=' + CA.file('jwks')
RULES = f'''hostssl root,web all cert
hostssl /^ci-,token all {JWT} issuer=ci roles_claim=roles
hostssl /^deploy-,token all {JWT} issuer=deploy roles_claim=roles clientcert=verify-full
hostssl dave all {JWT} issuer=other
hostssl carol,dave all password clientcert=verify-full
hostssl bob all password clientcert=verify-ca
host alice all password
'''


def sign(issuer, user):
    claims = {
        'iss': issuer,
        'aud': 'kv',
        'exp': int(time.time()) + 3600,
        'sub': user,
        'roles': ['app'],
    }
    return sign_rs256(CA.file('jwt.key'), claims)


def make_files():
    for name in 'server', 'root', 'web', 'carol', 'dave', 'deploy-1', 'revoked':
        os.chmod(CA.issue(name)[1], 0o600)
    CA.issue('expired', expired=True)
    CA.issue('unlisted', san='DNS:elsewhere')
    certs.Authority(CA.file('other')).issue('root')
    CA.revoke('revoked')
    CA.crl()
    run('openssl', 'genpkey', '-algorithm', 'RSA', '-out', CA.file('jwt.key'))
    modulus = (
        run('openssl', 'rsa', '-in', CA.file('jwt.key'), '-noout', '-modulus')[
            1
        ]
        .strip()
        .split('=')[1]
    )
    with open(CA.file('jwks'), 'w') as file:
        json.dump(
            {
                'keys': [
                    {
                        'kty': 'RSA',
                        'n': url64(bytes.fromhex(modulus)),
                        'e': 'AQAB',
                    }
                ]
            },
            file,
        )


def configure(member, rules=RULES, optional='true', has_ca=True):
    """Write the files and reload; returns what clav_ctl says."""
    trust = f'''trusted_ca_file = "{CA.ca}"; client_crl_file = "{CA.file('crl.pem')}";
        client_cert_allowed_hostname = "localhost"; client_cert_optional = {optional};\n'''
    os.makedirs(member.data, 0o700, exist_ok=True)
    return claviger.try_reload(member, hba=rules, conf=trust if has_ca else '')[
        1
    ]


def files(certificate):
    return (
        [CA.file(certificate + suffix) for suffix in ('.crt', '.key')]
        if certificate
        else []
    )


def connect(member, certificate=None, token=None):
    return claviger.Client(member, CA.ca, *files(certificate), token=token)


def text_of(client, method, **fields):
    error = error_of(lambda: client.call(method, **fields))
    return error and error[1]


def etcdctl(member, certificate, *arguments):
    flags = [
        '--%s=%s' % pair for pair in zip(('cert', 'key'), files(certificate))
    ]
    return (
        member.etcdctl('--cacert=' + CA.ca, *flags, *arguments)[1]
        .strip()
        .split('\n')[-1]
    )


def curl(url, certificate=None, *arguments):
    """The HTTP status; 000 after a failed handshake."""
    flags = [
        word
        for pair in zip(('--cert', '--key'), files(certificate))
        for word in pair
    ]
    return run(
        'curl',
        '-s',
        '--noproxy',
        '*',
        '-o',
        '/dev/null',
        '-w',
        '%{http_code}',
        '--cacert',
        CA.ca,
        *flags,
        *arguments,
        url,
    )[1]


def psql(
    member, user, certificate=None, mode='require', statement='SELECT 40 + 2'
):
    more = ' '.join(
        '%s=%s' % pair
        for pair in zip(('sslcert', 'sslkey'), files(certificate))
    )
    return run(
        'psql',
        '-XAtw',
        '-c',
        statement,
        f'host=127.0.0.1 port={member.console_port} user={user} password=pw sslmode={mode} {more}',
    )[1].strip()


def start():
    cluster = Cluster(
        3,
        args=[
            '--cert-file=' + CA.file('server.crt'),
            '--key-file=' + CA.file('server.key'),
        ],
    )
    for member in cluster:
        member.url = member.url.replace('http:', 'https:')
        member.console_port = claviger.free_port()
        member.metrics_url = 'https://127.0.0.1:%d' % claviger.free_port()
        member.args += [
            '--listen-metrics-urls=' + member.metrics_url,
            '--listen-console=postgresql://127.0.0.1:{0},postgresqls://127.0.0.1:{0}'.format(
                member.console_port
            ),
        ]
        configure(member)
        member.launch()
    for member in cluster:
        member.wait_ready()
    return cluster


def enable_auth(cluster):
    root = connect(cluster[0], 'root')
    root.call('Auth/RoleAdd', name='app')
    root.call(
        'Auth/RoleGrantPermission',
        name='app',
        perm={'permType': 'READWRITE', 'key': b'k'},
    )
    for user in 'root', 'web', 'alice', 'bob', 'carol', 'dave':
        root.call('Auth/UserAdd', name=user, password='pw')
        for role in ['root'] if user == 'root' else ['app', 'clav_console']:
            root.call('Auth/UserGrantRole', user=user, role=role)
    root.call('Auth/AuthEnable')
    catch_up(cluster)


def catch_up(cluster):
    for member in cluster:
        connect(member, 'root').range(b'k')


def test_closed_while_off(member, when):
    TAP.equal(
        [curl(member.url + '/version', name) for name in (None, 'web')],
        ['000', '200'],
        when + ', the handshake requires a certificate',
    )
    TAP.like(
        psql(member, 'alice') + psql(member, 'alice', mode='disable'),
        '(?s)^psql: error.*requires a certificate',
        'the console requires a certificate while authentication is off',
    )


def test_clients(cluster):
    TAP.equal(
        [etcdctl(member, 'web', 'put', 'k', 'v') for member in cluster],
        ['OK'] * 3,
        'a client with a certificate can write at every member',
    )
    for what, user in ('a password', 'alice:pw'), (
        'a JWT',
        'token:' + sign('ci', 'ci-1'),
    ):
        TAP.equal(
            [
                etcdctl(member, None, '--user=' + user, 'put', 'k', 'v')
                for member in cluster
            ],
            ['OK'] * 3,
            'a client with %s and no certificate can write at every member'
            % what,
        )
    m1, m2, m3 = cluster
    TAP.equal(
        etcdctl(m1, None, 'get', 'k'),
        'Error: ' + NO_USER,
        'a client with neither a certificate nor a token has no user',
    )
    for user, password, certificate, error in (
        ('web', 'pw', None, FAILED),
        ('bob', 'pw', None, FAILED),
        ('bob', 'pw', 'web', None),
        ('bob', 'wrong', 'web', FAILED),
        ('carol', 'pw', None, FAILED),
        ('carol', 'pw', 'web', FAILED),
        ('carol', 'pw', 'carol', None),
        ('token', sign('deploy', 'deploy-1'), None, FAILED),
        ('token', sign('deploy', 'deploy-1'), 'web', FAILED),
        ('token', sign('deploy', 'deploy-1'), 'deploy-1', None),
    ):
        TAP.equal(
            text_of(
                connect(m2, certificate),
                'Auth/Authenticate',
                name=user,
                password=password,
            ),
            error,
            'the login of %s with the certificate %s %s'
            % (user, certificate, 'fails' if error else 'works'),
        )
    TAP.like(
        m2.log_text,
        'line 6: the client lacks the certificate',
        'the log names the rule whose clientcert a login did not satisfy',
    )
    TAP.equal(
        [
            psql(m3, 'alice'),
            psql(m3, 'alice', mode='disable'),
            psql(m3, 'web', 'web'),
            psql(m3, 'carol', 'carol'),
        ],
        ['42'] * 4,
        'psql logins follow the same HBA rules',
    )
    TAP.like(
        psql(m3, 'carol'),
        'password authentication failed',
        'a psql login fails without the certificate that its rule requires',
    )


def test_tokens(cluster):
    """A token of one connection is shown on others.  The first rule of dave is
    a module's, without clientcert."""
    tokens = {
        user: connect(cluster[0], user)
        .call('Auth/Authenticate', name=user, password='pw')
        .token
        for user in ('carol', 'dave')
    }
    catch_up(cluster)
    for user, token in dict(
        tokens, **{'deploy-1': sign('deploy', 'deploy-1')}
    ).items():
        for method in 'KV/Range', 'KV/Put':
            TAP.equal(
                [
                    text_of(
                        connect(member, certificate, token), method, key=b'k'
                    )
                    for member, certificate in zip(cluster, (None, 'web', user))
                ],
                [INVALID, INVALID, None],
                "%s with a token of %s needs that user's certificate"
                % (method, user),
            )
    TAP.equal(
        [
            curl(
                cluster[1].url + '/v3/kv/range',
                name,
                '-H',
                'Authorization: ' + tokens['carol'],
                '-d',
                '{"key": "aw=="}',
            )
            for name in (None, 'carol')
        ],
        ['401', '200'],
        'the JSON gateway accepts a token only with the certificate that its rule requires',
    )


def test_explanations(member):
    def explain(user, clause):
        return psql(
            member,
            'root',
            'root',
            statement=f"EXPLAIN ACCESS {user} WRITE KEY 'k' {clause}",
        ).split('|')[-1]

    TAP.equal(
        [explain(user, 'WITH TLS') for user in ('bob', 'carol')],
        ['PERMITTED'] * 2,
        'EXPLAIN ACCESS assumes the certificate that clientcert requires',
    )


def test_handshake_and_pages(member):
    login = '-d', '{"name": "alice", "password": "pw"}'
    for version in '1.2', '1.3':
        TAP.equal(
            [
                curl(
                    member.url + '/v3/auth/authenticate',
                    name,
                    '--tls-max',
                    version,
                    *login,
                )
                for name in (
                    None,
                    'revoked',
                    'expired',
                    'unlisted',
                    'other/root',
                )
            ],
            ['200'] + ['000'] * 4,
            'TLS %s: an invalid certificate fails the handshake, although none is required'
            % version,
        )
    TAP.equal(
        [
            curl(member.url + page)
            for page in ('/health', '/metrics', '/debug/vars')
        ]
        + [curl(member.metrics_url + '/health')],
        ['200', '403', '403', '000'],
        '/metrics, /debug/vars and the metrics listener still require a certificate',
    )
    TAP.equal(
        [
            curl(url + '/metrics', 'web')
            for url in (member.url, member.metrics_url)
        ],
        ['200'] * 2,
        'metrics are served to a client with a certificate',
    )


def log_in_alice(member):
    client = connect(member)
    client = client.with_token(
        client.call('Auth/Authenticate', name='alice', password='pw').token
    )
    client.put(b'k')
    return client


def test_reload(member):
    alice = log_in_alice(member)
    configure(
        member, 'hostssl alice all password clientcert=verify-ca\n' + RULES
    )
    TAP.ok(
        wait_until(lambda: text_of(alice, 'KV/Put', key=b'k') == INVALID),
        'adding clientcert to a rule invalidates a token on a connection without a certificate',
    )
    TAP.unlike(
        member.log_text(),
        'closing the connection',
        'a reload leaves connections without a certificate open',
    )
    configure(member)
    TAP.like(
        configure(member, has_ca=False),
        'line 3: clientcert requires trusted_ca_file',
        'a rule with clientcert is rejected when trusted_ca_file is not set',
    )
    alice = log_in_alice(member)
    configure(member, optional='false')
    TAP.ok(
        wait_until(lambda: text_of(alice, 'KV/Put', key=b'k'))
        and curl(member.url + '/version') == '000',
        'turning client_cert_optional off makes open and new connections need a certificate',
    )
    configure(member)


def test_auth_disable(cluster):
    """Connections that were opened before, with and without a token, must not
    get all permissions."""
    clients = [log_in_alice(cluster[1]), connect(cluster[2])]
    text_of(clients[1], 'KV/Range', key=b'k')
    connect(cluster[0], 'root').call(
        'Auth/UserGrantRole', user='alice', role='root'
    )
    TAP.equal(
        text_of(log_in_alice(cluster[0]), 'Auth/AuthDisable'),
        None,
        'a client without a certificate gets the response to auth disable',
    )
    catch_up(cluster)
    TAP.ok(
        all([text_of(client, 'KV/Range', key=b'secret') for client in clients]),
        'after auth disable, an open connection without a certificate cannot read',
    )
    TAP.ok(
        wait_until(
            lambda: 'it has no client certificate' in cluster[2].log_text()
        ),
        'after auth disable, a connection without a certificate is closed',
    )
    test_closed_while_off(cluster[2], 'after auth disable')


def main():
    make_files()
    cluster = start()
    test_closed_while_off(cluster[0], 'before auth enable')
    enable_auth(cluster)
    test_clients(cluster)
    test_tokens(cluster)
    test_explanations(cluster[1])
    test_handshake_and_pages(cluster[2])
    test_reload(cluster[0])
    test_auth_disable(cluster)
    cluster.kill9()
    TAP.done()


main()
