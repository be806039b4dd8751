#!/usr/bin/python3
# check-long: no asan
# check-long: run LONG=1
"""The combined rules of doc/access/identity-providers.md, on a server from
clav_ctl init --auth.

A client of every source keeps a watch and a lease, and logs in again and again,
while each source in turn is added, hangs, rotates its keys and is removed.  The
rules are used as printed, except for the directory of their files and, with
slapd, the matching rule for nested groups.  With LONG=1, real products replace
most of the stand-ins.
"""
import concurrent.futures
import contextlib
import os
import queue
import re
import sys

import grpc

import claviger
from claviger import path, pb, write
from claviger.auth import providers, realproviders
from claviger.auth.providers import AUDIENCE, PASSWORD, Issuer
from claviger.deployment import document

TAP = claviger.Tap()
IS_REAL = claviger.LONG
if IS_REAL:
    realproviders.install()
document.use_own_network(TAP, own_mounts=True)

CHAPTER = 'access/identity-providers.md'
SHELL = document.Shell()
SERVER = claviger.Server(
    [*claviger.CHEAP_LOGINS, '--listen-web=https://127.0.0.1:2377'],
    scheme='https',
)
CA = SERVER.data + '/tls/ca.crt'
THREADS = concurrent.futures.ThreadPoolExecutor(32)
CLIENTS = {}  # by the name of their source


def printed(name):
    """The lines of each of the chapter's blocks for this file, with their
    continuations and without comments."""
    return [
        re.findall(r'^\w(?:\\\n|.)*\n', block, re.M)
        for block in re.findall(
            r'^```\n# %s\n(.*?)^```' % name, document.read(CHAPTER), re.M | re.S
        )
    ]


def read(name):
    with open(os.path.join(SERVER.data, name)) as file:
        return file.read()


def sql(text):
    return SHELL.run('clavsql -D %s -U root -At' % SERVER.data, text)


class OwnCA(providers.Source):
    certificate = SERVER.data + '/tls/root.crt', SERVER.data + '/tls/root.key'


class StoredPassword(providers.Source):
    password = PASSWORD

    def log_in(self, client):
        return client.call(
            'Auth/Authenticate', name='grafana', password=self.password
        ).token

    def rotate(self):
        self.password += '2'
        sql(
            "ALTER USER grafana PASSWORD '%s' RETAIN CURRENT PASSWORD"
            % self.password
        )


class Client:
    """A client that never reopens its watch or its stream of keepalives, so
    that it notices any interruption."""

    def __init__(self, name):
        self.source = SOURCES[name]
        self.key = (
            '/%s/shop/%s' % ('staging' if name == 'staging' else 'prod', name)
        ).encode()
        self.connection = claviger.Client(SERVER, CA, *self.source.certificate)
        self.session = self.connection.with_token(
            self.source.log_in(self.connection)
        )
        self.lease = self.session.grant_lease()
        self.watch = claviger.Stream(self.session)
        assert not self.watch.create(key=self.key).canceled
        self.keepalives = queue.Queue()
        self.renewals = self.session.stub('Lease/LeaseKeepAlive')(
            iter(self.keepalives.get, None),
            metadata=self.session.metadata(),
        )

    def work(self):
        """Write, receive the event, and renew the lease, all with the first
        credential."""
        revision = self.session.put(
            self.key, b'v', lease=self.lease
        ).header.revision
        assert not self.watch.is_over.is_set(), self.watch.error
        assert [event.kv.mod_revision for event in self.watch.get().events] == [
            revision
        ], 'wrong events'
        self.renew()

    def renew(self):
        self.keepalives.put(pb.LeaseKeepAliveRequest(ID=self.lease))
        assert next(self.renewals).TTL > 0, 'the lease is lost'

    def log_in(self):
        """Write with a new token, or on a new connection with the latest
        certificate."""
        if self.source.certificate:
            with contextlib.closing(
                claviger.Client(SERVER, CA, *self.source.certificate)
            ) as client:
                client.put(self.key + b'-login', b'v')
        else:
            self.connection.with_token(self.source.log_in(self.connection)).put(
                self.key + b'-login', b'v'
            )


def configure(names):
    """Reload with the rules, maps and CAs of these sources.  Until Vault is
    added, init's cert rule stays."""
    rules = ''.join(
        rule
        for rule in RULES
        if any(
            re.search(r'(map=|^hostssl +)%s\s' % name, rule) for name in names
        )
    )
    hba = re.sub(
        '# Add rules .*\n', lambda comment: comment[0] + rules, INITIAL_HBA
    )
    conf, had_vault = INITIAL_CONF, 'vault:' in read('claviger_ident.conf')
    if 'vault' in names:
        conf = conf.replace(
            CA, write('both-cas.crt', read(CA) + SOURCES['vault'].trusted)
        )
        hba = re.sub('hostssl +all +all +cert\n', RULES[-1], hba)
    if len(names) == len(SOURCES):
        assert re.sub('#.*', '', hba).split() == ''.join(RULES).split(), hba
    if not IS_REAL:
        hba = hba.replace(':1.2.840.113556.1.4.1941:', '')
    result = claviger.try_reload(
        SERVER,
        conf=conf,
        hba=hba.replace('/etc/claviger/', path('')),
        ident=INITIAL_IDENT
        + ''.join(line for line in MAPS if line.split()[0] in names),
    )
    # the chapter's stored user changes its owner when Vault's map comes or goes
    if had_vault != ('vault' in names):
        assert result[0] == 0 and re.fullmatch(
            r'[^"]*warning: the maps change [^"]*"vault:billing" [^";]*',
            result[1],
        ), result
    else:
        assert result == (0, 'settings reloaded\n'), result


def undisturbed(situation, step, no_logins=()):
    """Check that all clients work during and after the step, and all but
    `no_logins` log in.  Returns its result."""
    problems = []
    running = THREADS.submit(step)
    is_last = False
    while not is_last:
        is_last = bool(concurrent.futures.wait([running], 0.02).done)
        for name, client in CLIENTS.items():
            try:
                client.work()
                if name not in no_logins:
                    client.log_in()
            except (grpc.RpcError, AssertionError) as error:
                problems.append(
                    '%s: %s'
                    % (
                        name,
                        (
                            error.details()
                            if isinstance(error, grpc.RpcError)
                            else error
                        ),
                    )
                )
        concurrent.futures.wait([running], 1)
    if not TAP.is_empty(
        problems, 'clients are not disturbed while ' + situation
    ):
        print(read(SERVER.log)[-3000:], file=sys.stderr)
    return running.result()


def hang(name):
    """Make a source hang, and wait until the server is waiting for it.  Returns
    the future error of that login."""
    source, logins = SOURCES[name], []

    def provoke():
        # The module limits how often an unknown key causes a fetch.
        if not logins or logins[-1].done():
            logins.append(
                THREADS.submit(
                    claviger.text_of,
                    lambda: source.provoke(CLIENTS[name].connection),
                )
            )
        return source.service.has_waiting_client()

    source.service.hang()
    assert claviger.wait_until(
        provoke, 60, 0.2
    ), 'the server does not contact %s:\n%s' % (name, read(SERVER.log)[-3000:])
    return logins[-1]


def rotate(name):
    """Rotate the keys of a source.  True once a login with the new ones has
    succeeded."""
    SOURCES[name].rotate()
    if name == 'vault':
        configure(CLIENTS)
    return claviger.wait_until(
        lambda: not claviger.error_of(CLIENTS[name].log_in), 60, 0.5
    )


def check_boundaries():
    """No source gets more than its recipe says."""

    def refusal(client):
        return claviger.text_of(lambda: client.put(b'/prod/shop/a', b'v'))

    denied = 'etcdserver: permission denied'
    TAP.equal(
        refusal(CLIENTS['staging'].session),
        denied,
        "a pod of staging cannot write production's keys",
    )
    TAP.equal(
        [
            name
            for name, client in CLIENTS.items()
            if claviger.text_of(
                lambda: client.session.put(b'/staging/shop/a', b'v')
            )
            != denied
        ],
        ['root', 'staging'],
        "only root and staging can write staging's keys",
    )
    TAP.equal(
        refusal(claviger.Client(SERVER, CA, *SOURCES['vault'].impostor)),
        'etcdserver: user name is empty',
        'a certificate for root from Vault identifies nobody',
    )
    for name, claims in (
        ('github', 'aud repository_owner_id repository_id ref event_name'),
        ('entra', 'iss aud'),
        ('gitlab', 'aud namespace_id project_id ref_protected'),
        ('okta', 'iss aud'),
    ):
        for claim in claims.split():
            TAP.equal(
                refusal(
                    CLIENTS[name].connection.with_token(
                        SOURCES[name].token(**{claim: 'other'})
                    )
                ),
                'etcdserver: invalid auth token',
                'a token from %s with another %s is rejected' % (name, claim),
            )


def check_commands():
    """Run the commands that send a token."""
    write(SHELL.path('token'), SOURCES['prod'].token() + '\n')
    CLIENTS['root'].session.put(b'/prod/shop/a', b'blue')
    TAP.like(
        SHELL.run(
            f'export ETCDCTL_ENDPOINTS={SERVER.url} ETCDCTL_CACERT={CA} CURL_CA_BUNDLE={CA}\n'
            + document.blocks(CHAPTER, 'Sending a token')[0].replace(
                '2379', str(SERVER.port)
            )
        ),
        '(?s)blue.*' + claviger.b64('blue'),
        'etcdctl and curl can send a token as printed',
    )


*RECIPE_RULES, RULES = printed('claviger_hba.conf')
*RECIPE_MAPS, MAPS = printed('claviger_ident.conf')
TAP.is_empty(
    set(sum(RECIPE_RULES + RECIPE_MAPS, [])) - set(RULES + MAPS),
    'the combined files contain every recipe',
)

providers.set_up_hosts()
products = realproviders if IS_REAL else providers
# In this order, rules are added and removed both above and below those that are
# in use.
SOURCES = {
    'root': OwnCA(),
    'staging': products.Kubernetes('staging'),
    'ad': products.Directory(),
    'keycloak': products.Keycloak(),
    'grafana': StoredPassword(),
    'prod': products.Kubernetes('prod'),
    'vault': products.Vault(),
    'okta': Issuer(
        'https://example.okta.com/oauth2/SERVER-ID',
        aud=AUDIENCE,
        sub='root',
        uid='1234',
        groups=['shop-admin'],
    ),
    'entra': Issuer(
        'https://login.microsoftonline.com/TENANT-ID/v2.0',
        aud='CLIENT-ID',
        oid='1234',
        roles=['Shop.Admin'],
        _claim_names={'groups': 'src1'},
    ),
    'github': Issuer(
        'https://token.actions.githubusercontent.com',
        aud=AUDIENCE,
        repository_owner_id='OWNER-ID',
        repository_id='REPOSITORY-ID',
        ref='refs/heads/main',
        event_name='push',
    ),
    'gitlab': Issuer(
        'https://gitlab.com',
        aud=AUDIENCE,
        namespace_id='GROUP-ID',
        project_id='PROJECT-ID',
        ref_protected='true',
    ),
}
ADDED = list(SOURCES)[1:]
REMOTE = [name for name in SOURCES if SOURCES[name].service]

SHELL.run(
    f'clav_ctl init -D {SERVER.data} --tls --auth --hosts kv.example.org,127.0.0.1'
)
INITIAL_CONF, INITIAL_HBA, INITIAL_IDENT = map(
    read, ('claviger.conf', 'claviger_hba.conf', 'claviger_ident.conf')
)
SERVER.start()
sql(
    ''.join(
        re.findall(r'^    (?:CREATE|GRANT) .*\n', document.read(CHAPTER), re.M)
    )
    + '''CREATE USER grafana PASSWORD '%s' IN ROLE "prod-shop";''' % PASSWORD
)
CLIENTS['root'] = Client('root')

for name in ADDED:
    undisturbed(name + ' is added', lambda: configure([*CLIENTS, name]))
    CLIENTS[name] = Client(name)
check_boundaries()
check_commands()

for name in REMOTE:
    login = undisturbed(name + ' hangs', lambda: hang(name), [name])
    # CI waits for the modules' timeouts only once, below.
    if IS_REAL:
        undisturbed('a request to %s times out' % name, login.result, [name])
    SOURCES[name].service.resume()

for name in ADDED:
    TAP.ok(
        undisturbed(name + ' rotates its keys', lambda: rotate(name), [name]),
        'a client of %s logs in after the rotation' % name,
    )

# A stand-in can issue tokens even while it hangs.
blocked = ['ad'] + ['keycloak', 'prod', 'staging'] * IS_REAL
errors = undisturbed(
    'all sources hang until they time out',
    lambda: [login.result() for login in THREADS.map(hang, REMOTE)],
    blocked,
)
TAP.like(
    errors[REMOTE.index('ad')],
    'could not be checked',
    'a directory login fails closed while the directory hangs',
)
undisturbed(
    'the server reloads and all sources hang',
    lambda: configure(CLIENTS),
    blocked,
)
for name in REMOTE:
    SOURCES[name].service.resume()

if IS_REAL:
    realproviders.check_single_sign_on(TAP, CA)

for name in ADDED:
    client = CLIENTS.pop(name)
    TAP.ok(
        undisturbed(
            name + ' is removed',
            lambda: configure(CLIENTS) or client.watch.ended(),
        )
        and all(
            map(
                claviger.error_of,
                (
                    client.renew,
                    client.log_in,
                    lambda: client.session.put(
                        client.key, b'v'
                    ).header.revision,
                ),
            )
        ),
        'the client of %s loses its watch, and cannot renew its lease, log in or write'
        % name,
    )
TAP.done()
