#!/usr/bin/python3
# check-long: run SCALE=25
"""clav_follow announces every difference in who is served, for generated
configurations.

Each round moves from a generated etcd to a generated Claviger, and back to
another generated etcd.  The same requests go to all three, with each kind of
credential and from three addresses.  Each difference between two servers must
be in the dry run's report, and each login that the report names must really
differ.  Every third Claviger is made by `clav_ctl init --etcd-config`.

SEED is the number of the first round, and SCALE multiplies the number of
rounds.
"""
import collections
import datetime
import json
import os
import random
import re
import shlex
import types

os.environ['GRPC_VERBOSITY'] = 'NONE'  # each refused handshake would be logged
import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

import claviger
from claviger import op_put
from claviger.auth import certs
from claviger.deployment import document, migration
from claviger.deployment.clavfollow import Tool
from claviger.server import etcd

TAP = claviger.Tap()
document.use_own_network(TAP)
os.system(
    'ip address add 10.1.0.1/32 dev lo; ip address add 10.2.0.1/32 dev lo'
)

# a client that dials one of these addresses also comes from it
ADDRESSES = '127.0.0.1', '10.1.0.1', '10.2.0.1'
PASSWORDS = {'root': 'root-pw', 'alice': 'alice-pw', 'bob': None, 'eve': ''}
NONE, ANY, OWN = range(3)
Kind = collections.namedtuple('Kind', 'tls certificate password')
KINDS = {
    'without TLS and without credentials': Kind(False, NONE, False),
    'with a password but without TLS': Kind(False, NONE, True),
    'with TLS but without credentials': Kind(True, NONE, False),
    'with a password but without a certificate': Kind(True, NONE, True),
    'with any trusted certificate': Kind(True, ANY, False),
    'with a password and any trusted certificate': Kind(True, ANY, True),
    "with the user's certificate": Kind(True, OWN, False),
    "with a password and the user's certificate": Kind(True, OWN, True),
}
SCOPES = {
    '': ADDRESSES,
    " on the members' own hosts": ADDRESSES[:1],
    ' from other hosts': ADDRESSES[1:],
}
# certificates for alice that only some servers accept, and what the report must
# then mention
DOUBTFUL = {
    'foreign': 'CAs',
    'revoked': 'revoked',
    'unlisted': 'client_cert_allowed_hostname',
}

CA, OTHER_CA = certs.Authority(), certs.Authority(name='other CA')
SERVER = CA.issue(
    'server',
    san=','.join('IP:' + each for each in ADDRESSES) + ',DNS:app.example',
)
CERTS = {
    name: CA.issue(
        name, cn='' if name == 'nameless' else name, san='DNS:app.example'
    )
    for name in [*PASSWORDS, 'nameless']
}
CERTS.update(
    foreign=OTHER_CA.issue('alice', san='DNS:app.example'),
    revoked=CA.issue('revoked', cn='alice', san='DNS:app.example'),
    unlisted=CA.issue('unlisted', cn='alice', san='DNS:elsewhere.example'),
)
BOTH_CAS = migration.new_path(
    b''.join(open(each.ca, 'rb').read() for each in (CA, OTHER_CA))
)
LOGIN = migration.new_path(b'root:root-pw')


def revocation_list():
    """In DER and with an extension, which all releases of etcd can read."""
    revoked = x509.load_pem_x509_certificate(
        open(CERTS['revoked'][0], 'rb').read()
    )
    now = datetime.datetime.now()
    entry = x509.RevokedCertificateBuilder(
        revoked.serial_number, now, []
    ).build()
    builder = x509.CertificateRevocationListBuilder(
        revoked.issuer, now, now + datetime.timedelta(9), [], [entry]
    )
    key = serialization.load_pem_private_key(
        open(CA.export_key(), 'rb').read(), None
    )
    return migration.new_path(
        builder.add_extension(x509.CRLNumber(1), False)
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.DER)
    )


CRL = revocation_list()


class Setup:
    """The listeners and the flags of a server."""

    def __init__(
        self, rng, modes=('http', 'https', 'https', 'https', 'http https')
    ):
        self.ports = {
            scheme: claviger.free_port() for scheme in rng.choice(modes).split()
        }
        self.flags = {
            'listen-client-urls': ','.join(
                '%s://%s:%d'
                % (
                    scheme,
                    rng.choice(['127.0.0.1', '0.0.0.0', '0.0.0.0']),
                    port,
                )
                for scheme, port in self.ports.items()
            )
        }
        if 'https' in self.ports:
            self.flags.update({'cert-file': SERVER[0], 'key-file': SERVER[1]})
        if 'https' in self.ports and rng.random() < 0.8:
            self.flags['trusted-ca-file'] = rng.choice([CA.ca, CA.ca, BOTH_CAS])
            self.maybe(rng, 0.7, 'client-cert-auth', 'true')
            self.maybe(rng, 0.4, 'client-crl-file', CRL)
            self.maybe(rng, 0.3, 'client-cert-allowed-hostname', 'app.example')
        self.maybe(rng, 0.5, 'max-txn-ops', rng.choice(['50', '300']))
        self.maybe(
            rng, 0.5, 'max-request-bytes', rng.choice(['500000', '3000000'])
        )

    def maybe(self, rng, probability, name, value):
        if rng.random() < probability:
            self.flags[name] = value

    def arguments(self):
        return ['--%s=%s' % each for each in self.flags.items()]

    def client(self, address, tls, certificate=None):
        port = self.ports.get('https' if tls else 'http')
        server = types.SimpleNamespace(endpoint='%s:%d' % (address, port or 1))
        return (
            claviger.Client(server, CA.ca, *CERTS.get(certificate, ()))
            if tls
            else claviger.Client(server)
        )

    def root(self):
        client = self.client('127.0.0.1', 'https' in self.ports, 'root')
        client.token = log_in(client, 'root', 'root-pw')
        return client

    def options(self, side, has_login):
        """For clav_follow."""
        scheme = max(self.ports)
        options = [side, '%s://127.0.0.1:%d' % (scheme, self.ports[scheme])] + [
            side + '-login',
            LOGIN,
        ] * has_login
        return options + [
            side + '-cacert',
            CA.ca,
            side + '-cert',
            CERTS['root'][0],
            side + '-key',
            CERTS['root'][1],
        ] * (scheme == 'https')

    def config_file(self, rng):
        """The flags in one of the forms of --etcd-config."""
        variables = [
            'ETCD_%s=%s' % (name.upper().replace('-', '_'), value)
            for name, value in self.flags.items()
        ]
        forms = [
            '/usr/bin/etcd \\\n'
            + ' \\\n'.join(
                '  --%s%s%s'
                % (name, '=' if value == 'true' else ' ', shlex.quote(value))
                for name, value in self.flags.items()
            ),
            '# a comment\n'
            + ''.join(
                'export %s="%s"\n' % tuple(each.split('='))
                for each in variables
            ),
            '\0'.join(
                [
                    'etcd',
                    *self.arguments()[:2],
                    'PATH=/bin',
                    'TERM=a "b',
                    *variables[2:],
                    '',
                ]
            ),
        ]
        if (
            'client-crl-file' not in self.flags
            and 'client-cert-allowed-hostname' not in self.flags
        ):
            in_block = (
                lambda name: name.endswith('-file')
                or name == 'client-cert-auth'
            )
            forms.append(
                ''.join(
                    '%s: %s\n' % each
                    for each in self.flags.items()
                    if not in_block(each[0])
                )
                + 'client-transport-security:\n'
                + ''.join(
                    '  %s: %s\n' % each
                    for each in self.flags.items()
                    if in_block(each[0])
                )
            )
        return migration.new_path(rng.choice(forms).encode())


def log_in(client, user, password):
    """A token, or None."""
    tokens = []
    claviger.error_of(
        lambda: tokens.append(
            client.call('Auth/Authenticate', name=user, password=password).token
        )
    )
    return tokens[0] if tokens else None


def succeeds(client, method, **fields):
    return claviger.error_of(lambda: client.call(method, **fields)) is None


def is_unavailable(client):
    return (claviger.error_of(lambda: client.range(b'k')) or [None])[
        0
    ] == grpc.StatusCode.UNAVAILABLE


def reads(client, user, password):
    """Can the client read the user's key, with or without a login?"""

    def attempts():
        yield client
        for typed in {password or '', 'wrong'} if user else []:
            if token := log_in(client, user, typed):
                yield client.with_token(token)

    return any(
        succeeds(each, 'KV/Range', key=b'/%s' % (user or 'nobody').encode())
        for each in attempts()
    )


def observe(setup):
    """{request: whether it is served}.  A login is (address, user, Kind); the
    user None stands for anybody."""
    seen = {}
    for address in ADDRESSES:
        clients = {
            name: setup.client(address, name != 'plain', name)
            for name in ['plain', None, *CERTS]
        }
        connects = {
            client: not is_unavailable(client) for client in clients.values()
        }
        for user in [None, *PASSWORDS]:
            for kind in KINDS.values():
                client = clients[
                    (
                        [None, 'nameless', user or 'nameless'][kind.certificate]
                        if kind.tls
                        else 'plain'
                    )
                ]
                seen[address, user, kind] = connects[client] and reads(
                    client, user, PASSWORDS.get(user) if kind.password else None
                )
        for name in DOUBTFUL:
            seen[address, name] = connects[clients[name]] and reads(
                clients[name], 'alice', PASSWORDS['alice']
            )
        for client in clients.values():
            client.close()
    root = setup.root()
    for count in 100, 200:
        seen['max_txn_ops', count] = succeeds(
            root, 'KV/Txn', failure=[op_put(b'%d' % n) for n in range(count)]
        )
    for size in 1000000, 2000000:
        seen['max_request_bytes', size] = succeeds(
            root, 'KV/Txn', failure=[op_put(b'k', bytes(size))]
        )
    return seen


def announced_logins(report):
    """(label, is admitted, Kind, addresses, is partial, users) for each such
    line."""
    for label, kind, verb, scope, partial, users in re.findall(
        r'(?m)^(\w+)(?: \[\w+\])?: clients (with.*?) are (admitted|refused)( on .*?hosts| from other hosts)?( \(a.*?\))?: (.*)',
        report,
    ):
        named = {
            'anybody': [None, *PASSWORDS],
            'all users': list(PASSWORDS),
        }.get(users) or json.loads('[%s]' % users)
        yield label, verb == 'admitted', KINDS[kind], SCOPES[
            scope
        ], 'at some' in partial, named


def judge(report, before, after):
    """The differences that the report lacks, and the lines that are not true."""
    lines, problems = list(announced_logins(report)), []

    def is_announced(address, user, kind, is_admitted):
        # a gain may be a mere note only if the client needed no TLS before
        is_harmless = (
            not is_admitted
            or before[address, user, Kind(False, NONE, kind.password)]
        )
        return any(
            admitted == is_admitted
            and address in addresses
            and user in users
            and (is_harmless or label == 'opens')
            and weakest.tls == kind.tls
            and weakest.certificate <= kind.certificate
            and weakest.password <= kind.password
            for label, admitted, weakest, addresses, _, users in lines
        )

    for request in (each for each in before if before[each] != after[each]):
        label = 'opens .*' if after[request] else 'closes: .*'
        if len(request) == 3:
            is_known = is_announced(*request, after[request])
        elif request[1] in DOUBTFUL:
            is_known = re.search(
                '(?m)^' + label + DOUBTFUL[request[1]], report
            ) or is_announced(
                request[0], 'alice', Kind(True, OWN, True), after[request]
            )
        else:
            is_known = re.search(
                r'(?m)^%s: %s is \d+ instead'
                % ('note' if after[request] else 'closes', request[0]),
                report,
            )
        problems += [
            'not announced: %s is served: %s' % (request, after[request])
        ] * (not is_known)
    for _, admitted, kind, addresses, is_partial, users in lines:
        # a line for anybody says nothing about a user who was admitted with
        # other credentials
        requests = [
            (address, user, kind)
            for address in addresses
            for user in ([None] if None in users else users)
        ]
        problems += [
            'not true: %s is served: %s' % (each, admitted)
            for each in requests
            if not is_partial and after[each] != admitted
        ]
        problems += (
            ['no difference: %s' % requests]
            * all(before[each] == after[each] for each in requests)
            * (not is_partial)
        )
    return problems


def start_etcd(setup, snapshot=None):
    server = etcd.Etcd(
        [
            '--heartbeat-interval=10',
            '--election-timeout=100',
            *setup.arguments(),
        ]
    )
    if snapshot:
        migration.etcd_restore(snapshot, server.data)
    server.launch()
    assert claviger.wait_until(
        lambda: server.log_text().count('serving client traffic')
        >= len(setup.ports),
        120,
    ), server.log_text()
    return server


def add_users(root, users):
    for user in users:
        root.call(
            'Auth/UserAdd',
            name=user,
            password=PASSWORDS[user] or '',
            options=dict(no_password=PASSWORDS[user] is None),
        )
        root.call('Auth/RoleAdd', name=user)
        root.call('Auth/UserGrantRole', user=user, role=user)
        if user != 'root':
            root.call(
                'Auth/RoleGrantPermission',
                name=user,
                perm=dict(permType=2, key=b'/' + user.encode()),
            )
    root.call('Auth/AuthEnable')


def hba_rules(rng, has_ca):
    methods = (
        ['password'] * 3
        + ['reject', 'trust']
        + has_ca
        * [
            'cert',
            'password clientcert=sufficient',
            'password clientcert=sufficient',
            'password clientcert=verify-ca',
            'password clientcert=verify-full',
        ]
    )
    rules = ['host root 127.0.0.1/32 password']
    for users in rng.sample(
        ['alice', '+bob', '/^[be]', 'root,eve'], rng.randrange(3)
    ) + ['all']:
        method = rng.choice(methods)
        rules.append(
            '%s %s %s %s'
            % (
                (
                    'hostssl'
                    if 'cert' in method
                    else rng.choice(['host', 'host', 'hostssl'])
                ),
                users,
                rng.choice(['all', 'all', '10.1.0.0/16']),
                method,
            )
        )
    return migration.new_path('\n'.join(rules).encode() + b'\n')


def generated_claviger(rng, has_auth):
    setup = Setup(rng)
    if 'trusted-ca-file' in setup.flags:
        setup.maybe(rng, 0.5, 'client-cert-optional', 'true')
    setup.maybe(
        rng, 0.6, 'hba-file', hba_rules(rng, 'trusted-ca-file' in setup.flags)
    )
    server = claviger.Server(
        setup.arguments()
        + claviger.CHEAP_LOGINS
        + ['--password-encryption=bcrypt', '--listen-console=']
    ).start()
    if has_auth:
        add_users(setup.root(), has_auth)
    return setup, server.kill9


def initialized_claviger(old, config):
    """Listens wherever etcd does.  The generated module auth_delay would lock
    out the wrong passwords."""
    setup, shell = Setup(random.Random(), ['https']), document.Shell()
    setup.flags = {'made by': 'init --etcd-config'}
    host = re.search('https://([^:]*)', old.flags['listen-client-urls'])[1]
    shell.run(
        f'''clav_ctl init -D c --cluster m=127.0.0.1:{setup.ports['https']}:{claviger.free_port()} --auth --etcd-config {config} \\
            --hosts {','.join(ADDRESSES)} --ca-cert {CA.ca} --ca-key {CA.export_key()} -- --modules=
        clav_ctl start -D c/m -l log -- --listen-client-urls https://{host}:{setup.ports['https']} --raft-log-segment-bytes=1048576 {' '.join(claviger.CHEAP_LOGINS)}
        etcdctl --endpoints https://127.0.0.1:{setup.ports['https']} --cacert {CA.ca} --cert c/admin/root.crt --key c/admin/root.key \\
            user passwd root --interactive=false <<<root-pw'''
    )
    return setup, lambda: shell.attempt('clav_ctl stop -m immediate -D c/m')


def move(name, arguments):
    """Rehearse, and then move with the report's --accept.  Returns the report."""
    arguments = [
        *arguments,
        '--stop-command',
        'true',
        '--skip-login-check',
        '--timeout=600',
    ]
    dry_run = Tool(arguments + ['--dry-run'])
    status, report = dry_run.wait(), dry_run.text()
    accepted = re.findall(r'(?m)^opens \[(\w+)\]', report)
    TAP.ok(
        status == bool(accepted)
        and ('would grant access' if accepted else 'all checks passed')
        in report,
        name + ': the dry run fails if and only if something opens',
        report,
    )
    tool = Tool(arguments + ['--accept', ','.join(accepted)])
    assert tool.wait() == 0, tool.text()
    return report


def test_round(seed):
    rng = random.Random(seed)
    uses_init = seed % 3 == 0
    old_setup, old_has_auth = (
        Setup(rng, ['https']) if uses_init else Setup(rng),
        uses_init or rng.random() < 0.75,
    )
    old, config = start_etcd(old_setup), old_setup.config_file(rng)
    if old_has_auth:
        add_users(old_setup.root(), PASSWORDS)
    new_users = ['root'] if old_has_auth else rng.choice([[], list(PASSWORDS)])
    new_setup, stop_new = (
        initialized_claviger(old_setup, config)
        if uses_init
        else generated_claviger(rng, new_users)
    )
    to = new_setup.options('--to', bool(new_users))

    first = observe(old_setup)
    report = move(
        'seed %d, in' % seed,
        [
            'switch',
            *old_setup.options('--from', old_has_auth),
            *to,
            '--etcd-config',
            config,
        ],
    )
    old.kill9()
    second = observe(new_setup)
    TAP.ok(
        not (problems := judge(report, first, second)),
        'seed %d, in: the report has all %d differences, and no others'
        % (seed, sum(first[each] != second[each] for each in first)),
        '\n'.join(
            [*problems[:20], str(old_setup.flags), str(new_setup.flags), report]
        ),
    )
    if uses_init:
        # root needs its certificate until it has a password, and etcd's empty
        # password is a hole
        expected = (
            lambda request: request[1] == 'eve'
            or request[1] == 'root'
            and request[2].certificate == OWN
            and 'client-cert-auth' not in old_setup.flags
            or request[1] in DOUBTFUL
            and 'trusted-ca-file' not in old_setup.flags
        )
        TAP.is_empty(
            [
                str(each)
                for each in first
                if first[each] != second[each] and not expected(each)
            ],
            'seed %d: init --etcd-config keeps who is served, and the limits'
            % seed,
        )

    last_setup, snapshot = Setup(rng), migration.new_path()
    report = move(
        'seed %d, out' % seed,
        [
            'switch-back',
            *to,
            '--etcd-config',
            last_setup.config_file(rng),
            '--output',
            snapshot,
        ],
    )
    stop_new()
    last = start_etcd(last_setup, snapshot)
    third = observe(last_setup)
    last.kill9()
    TAP.ok(
        not (problems := judge(report, second, third)),
        'seed %d, out: the report has all %d differences, and no others'
        % (seed, sum(second[each] != third[each] for each in second)),
        '\n'.join(
            [
                *problems[:20],
                str(new_setup.flags),
                str(last_setup.flags),
                report,
            ]
        ),
    )


# two rare cases: from optional certificates to an etcd that ignores them, and a
# trust rule in front of a rule for certificates
for each in [
    *range(claviger.SEED, claviger.SEED + claviger.scaled(6)),
    204,
    308,
]:
    test_round(each)
TAP.done()
