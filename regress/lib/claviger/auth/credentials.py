"""The kinds of credentials, the events in their lives, and a cluster in which
to try them.

t/authn/credential_matrix.t and clients/go_credentials.t combine them with
requests.  Each event declares which row of the rule in
doc/access/credentials.md it stands for, and which credentials it concerns.
"""

import collections
import datetime
import functools
import hashlib
import ipaddress
import itertools
import json
import os
import re
import signal
import ssl
import time

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

import claviger
from claviger import Cluster, path, write
from claviger.auth import access, webservice
from claviger.client import web

# The user of a GUEST_TOKEN is not stored; the module supplies the roles.  HBA
# rules find the kind in the user's name.
KINDS = SIMPLE, JWT, MODULE_TOKEN, GUEST_TOKEN, MODULE_LOGIN, CERTIFICATE = (
    'simple',
    'jwt',
    'module_token',
    'module_guest',
    'module_login',
    'certificate',
)
ALL = set(KINDS)
TOKENS = ALL - {CERTIFICATE}
STORED = ALL - {GUEST_TOKEN}
SIMPLE_TOKENS = {SIMPLE, MODULE_LOGIN}
FOREIGN_TOKENS = {MODULE_TOKEN, GUEST_TOKEN}
OWN_TOKENS = TOKENS - FOREIGN_TOKENS

UNAFFECTED, IN_DOUBT, RUN_OUT, RUN_OUT_STRICTLY, WITHDRAWN = (
    'unaffected',
    'in doubt',
    'run out',
    'run out with token_expiry_ends_streams',
    'withdrawn',
)

# of JWTs, certificates and grants; the clock jumps to their end
LIFETIME_S = 7200
IDLE_S = 2  # auth_token_ttl for the events that need idle tokens
TOKENS_PER_USER = 6
PEM = serialization.Encoding.PEM
HBA = """
local      root                 trust
hostnossl  root            all  trust
local      {rejected}           reject
host       {rejected}      all  reject
hostssl    /^certificate   all  cert
local      /^(?!module)         password
host       /^(?!module)    all  password
local      all,+clav_snapshot       auth_http url={url} timeout_ms=50000 map=same
host       all,+clav_snapshot  all  auth_http url={url} timeout_ms=50000 map=same
"""
_numbers = itertools.count(0x1000)


def private_pem(key):
    return key.private_bytes(
        PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def add_tls_listeners(member):
    """Clients connect to tls_port and to the console.  On the port without TLS
    everybody is root."""
    member.tls_port = claviger.free_port()
    member.args += [
        '--listen-client-urls=%s,https://127.0.0.1:%d'
        % (member.url, member.tls_port),
        '--listen-console=unix://%s,postgresqls://127.0.0.1:%d'
        % (member.socket_path, member.console_port),
        '--listen-web=https://127.0.0.1:%d' % member.web_port,
    ]


class Site:
    """Three members: clients log in at `issuer`, send requests to `holder`, and
    statements go to `operator`."""

    def __init__(self, provider, has_policy, other_kinds=ALL - {SIMPLE, JWT}):
        self.name = '%s provider%s' % (
            provider,
            ' with policies' if has_policy else '',
        )
        self.kinds = other_kinds | {provider}
        self.offset_s = 0
        self.idle_s = LIFETIME_S
        self.grants = {}  # the responses of the identity service, by secret
        self.rejected = ['nobody']
        self.settings = {}
        # the first one signs
        self.jwt_keys = [Ed25519PrivateKey.generate() for _ in range(2)]
        self.tls_key = Ed25519PrivateKey.generate()
        self.ca, own = (
            self.certify(name, next(_numbers), time.time() + 1e8)
            for name in ('CA', 'server')
        )
        self.service = webservice.Service(self._identify, certificate=None)
        args = [
            '--cert-file=' + own,
            '--key-file=' + own,
            '--trusted-ca-file=' + self.ca,
            '--client-cert-optional',
            '--ident-file='
            + write(
                'ident', access.identity_map('clav_console', 'clav_snapshot')
            ),
            '--hba-file=' + path('hba'),
            '--token-max-per-user=%d' % TOKENS_PER_USER,
            '--max-connections=300',
            '--read-snapshot-max-age=3600000',
            '--client-send-timeout=3600000',
            '--module-timeout=60000',
            '--backend-nice=0',
        ]
        if provider == JWT:
            args.append(
                '--auth-token=jwt,sign-method=EdDSA,ttl=%ds,priv-key=%s,pub-key=%s'
                % (LIFETIME_S, path('jwt.key'), path('jwt.pub'))
            )
        if has_policy:
            args.append(
                '--modules=abac file='
                + write(
                    'abac',
                    'deny write prefix /denied/ for all unless user root\n',
                )
            )
        self.cluster = Cluster(
            3, args, console=True, web=True, clock=0, points=[claviger.HOLD]
        )
        for member in self.cluster:
            add_tls_listeners(member)
        self._write_files()
        self._start()
        self.sql("CREATE USER root PASSWORD 'root' IN ROLE root")
        self.operator.call('Auth/AuthEnable')
        self.session = self.operator.console()

    def _start(self):
        for member in self.cluster:
            member.env['CLAVIGER_AUTH_TOKEN_TTL'] = str(self.idle_s)
        self.operator = self.cluster.start().leader()
        self.holder, self.issuer = self.cluster.others(self.operator)
        self.session = self.operator.console()

    def _identify(self, handler, body):
        request = json.loads(body)
        grant = self.grants.get(request.get('token') or request['password'])
        return (
            (200, json.dumps(grant))
            if grant and grant['expires'] > self.now()
            else (401, '')
        )

    def _write_files(self):
        write(
            'hba',
            HBA.format(rejected=','.join(self.rejected), url=self.service.url),
        )
        write('jwt.key', private_pem(self.jwt_keys[0]))
        write(
            'jwt.pub',
            b''.join(
                key.public_key().public_bytes(
                    PEM, serialization.PublicFormat.SubjectPublicKeyInfo
                )
                for key in self.jwt_keys
            ),
        )

    def certify(self, name, serial, ends):
        """Returns a file with a certificate and its key.  All share one key."""
        subject, issuer = (
            x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])
            for text in (name, 'CA')
        )
        hosts = [
            x509.DNSName('localhost'),
            x509.IPAddress(ipaddress.ip_address('127.0.0.1')),
        ]
        builder = x509.CertificateBuilder(
            issuer,
            subject,
            self.tls_key.public_key(),
            serial,
            datetime.datetime(2020, 1, 1),
            datetime.datetime.fromtimestamp(ends, datetime.timezone.utc),
        )
        # Python 3.13 verifies certificates strictly by RFC 5280
        if name == 'CA':
            signs_certificates = x509.KeyUsage(
                False, False, False, False, False, True, False, False, False
            )
            builder = builder.add_extension(
                x509.BasicConstraints(True, None), True
            ).add_extension(signs_certificates, True)
            builder = builder.add_extension(
                x509.SubjectKeyIdentifier(b'CA'), False
            )
        else:
            builder = builder.add_extension(
                x509.SubjectAlternativeName(hosts), False
            )
            builder = builder.add_extension(
                x509.AuthorityKeyIdentifier(b'CA', None, None), False
            )
        key = b'' if name == 'CA' else private_pem(self.tls_key)
        return write(
            '%d.pem' % serial,
            builder.sign(self.tls_key, None).public_bytes(PEM) + key,
        )

    @functools.cache
    def tls(self, certificate=None):
        context = ssl.create_default_context(cafile=self.ca)
        if certificate:
            context.load_cert_chain(certificate)
        return context

    def sql(self, statement):
        return self.session.ask(statement)

    def add_user(self, kind, *roles):
        """Returns a new user, who may write below /own/NAME/ and read below
        /shared/."""
        name = '%s_%d' % (kind, next(_numbers))
        user = User(kind, name, [name, *roles])
        self.sql(
            "CREATE ROLE {0}; GRANT READWRITE ON PREFIX '/own/{0}/' TO {0}; GRANT READ ON PREFIX '/shared/' TO {0}".format(
                name
            )
        )
        if kind in STORED:
            self.sql(
                "CREATE USER %s PASSWORD 'old' IN ROLE %s"
                % (name, ', '.join(user.roles))
            )
        return user

    def reload(self, **settings):
        """Put the files and exactly these settings into force on all members."""
        self.settings = settings
        self._write_files()
        for member in self.cluster:
            with open(os.path.join(member.data, 'claviger.conf'), 'w') as file:
                file.writelines(
                    '%s = %s;\n' % setting for setting in settings.items()
                )
            position = os.path.getsize(member.log)
            member.process.send_signal(signal.SIGHUP)
            found = claviger.wait_until(
                lambda: re.search(
                    'settings (not )?reloaded.*', member.log_since(position)
                )
            )
            assert found and not found[1], member.log_since(position)

    def now(self):
        return time.time() + self.offset_s

    def advance_clock(self, seconds):
        self.offset_s += int(seconds)
        access.set_clocks(self.cluster, self.offset_s)

    def restore(self):
        """Replace the cluster by one that is restored from its snapshot."""
        snapshot = self.operator.save(None)
        for member in self.cluster:
            member.wipe()
            member.restore(snapshot)
        self._start()

    def prepare(self, event):
        """Undo the settings of the previous event, and provide what this one
        needs."""
        if self.settings:
            self.reload()
        if event.has(idle) and self.idle_s != IDLE_S:
            self.idle_s = IDLE_S
            self.cluster.kill9()
            self._start()

    def outlive(self, event):
        """If the event lets the existing credentials expire, make those that
        are created from now on survive it."""
        if event.has(expire):
            self.advance_clock(LIFETIME_S / 2)

    def events(self, names):
        """Those that concern the site's kinds of credentials; only those with
        these names, if there are any."""
        assert set(names) <= {event.name for event in EVENTS}
        return [
            event
            for event in EVENTS
            if event.kinds & self.kinds and (event.name in names or not names)
        ]

    def close(self):
        self.cluster.kill9()
        self.service.stop()


User = collections.namedtuple('User', 'kind name roles')


class Credential:
    """A new credential of a user.  It has a .certificate, a .token, or only the
    .login that yields a token."""

    def __init__(self, site, user):
        self.user, self.kind = user, user.kind
        self.number = next(_numbers)
        self.prefix = '/own/%s/%d/' % (user.name, self.number)
        self.ends = int(site.now()) + LIFETIME_S
        self.certificate = self.token = self.fingerprint = None
        self.login = user.name, 'old'
        if self.kind == CERTIFICATE:
            self.certificate = site.certify(user.name, self.number, self.ends)
        elif self.kind not in (SIMPLE, JWT):
            secret = os.urandom(16).hex()
            site.grants[secret] = dict(
                user=user.name,
                stored=self.kind in STORED,
                roles=user.roles,
                expires=self.ends,
            )
            self.login = (
                user.name if self.kind == MODULE_LOGIN else 'token',
                secret,
            )
            if self.kind in FOREIGN_TOKENS:
                self.set_token(site, secret)

    def set_token(self, site, token):
        self.token = token
        self.note_login(
            site, hashlib.sha256(token.rsplit('.', 1)[0].encode()).hexdigest()
        )

    def note_login(self, site, fingerprint):
        self.fingerprint = fingerprint
        if self.kind == JWT:
            self.ends = int(site.now()) + LIFETIME_S

    def log_in(self, site):
        if self.kind in OWN_TOKENS:
            self.set_token(site, site.issuer.login(*self.login))


# ---- the steps of events; each takes the site and the credentials at which the event is aimed ----


def sql(template):
    def step(site, targets):
        for target in targets:
            site.sql(
                template.format(
                    user=target.user.name,
                    fingerprint=target.fingerprint,
                    serial='%x' % target.number,
                )
            )

    return step


def reload(**settings):
    return lambda site, targets: site.reload(**settings)


def kill_authenticator(site, targets):
    old = claviger.wait_until(
        lambda: claviger.auxiliary(site.holder, 'authentica')
    )
    os.kill(old, signal.SIGKILL)
    assert claviger.wait_until(
        lambda: claviger.auxiliary(site.holder, 'authentica') not in (None, old)
    )


def replace_jwt_key(index):
    def step(site, targets):
        site.jwt_keys[index] = Ed25519PrivateKey.generate()
        site.reload()

    return step


def change_others(site, targets):
    site.sql(
        """ALTER USER {0} PASSWORD 'new'; REVOKE READ ON PREFIX '/shared/' FROM {0};
                DROP USER {0}; DROP ROLE {0}""".format(
            site.add_user(SIMPLE).name
        )
    )


def expire(site, targets):
    """Timers do not follow a jump of the clock.  So it stops short, and a
    reload has them set again."""
    site.advance_clock(
        min(target.ends for target in targets) - site.now() - 0.3
    )
    site.reload(**site.settings)
    # a certificate is still valid during its last second
    ends = max(target.ends + (target.kind == CERTIFICATE) for target in targets)
    assert claviger.wait_until(lambda: site.now() > ends + 0.05, 120)


def idle(site, targets):
    session = site.holder.console()
    site.cluster.wait(
        lambda: not session.ask(
            "SELECT 1 FROM tokens WHERE username <> 'root'"
        ),
        'the expiry of all tokens',
    )
    session.close()


def displace(site, targets):
    """A late report of a use may save a token from the first round of logins."""

    def listed():
        return {
            row[0]
            for row in site.sql(
                'SELECT fingerprint FROM tokens WHERE username IN (%s)'
                % ', '.join(repr(target.user.name) for target in targets)
            )
        }

    old = listed()
    while old & listed():
        for target in targets * TOKENS_PER_USER:
            site.operator.login(*target.login)


def log_out(site, targets):
    client = web.Client(site.operator.web_port, tls=[site.ca])
    for target in targets:
        client.token = target.token
        client.rows('LOGOUT')
    client.close()


def reject(site, targets):
    site.rejected = [target.user.name for target in targets]
    site.reload()


def reject_others(site, targets):
    site.rejected = ['nobody_%d' % next(_numbers)]
    site.reload()


def cancel_grant(site, targets):
    """The module would notice at its next recheck.  An unrelated change of the
    HBA rules has it asked at once."""
    for target in targets:
        del site.grants[target.token]
    reject_others(site, targets)


def restore(site, targets):
    site.restore()


NEW_PASSWORD = sql("ALTER USER {user} PASSWORD 'new'")
RETAIN = sql("ALTER USER {user} PASSWORD 'new' RETAIN CURRENT PASSWORD")
REVOKE_TOKEN = sql("REVOKE TOKEN '{fingerprint}'")
STRICT = reload(token_expiry_ends_streams='true')

# How far an event reaches, and how far a credential is from its target.
TARGET, SAME_USER, ANY_USER = 'the target', 'the same user', 'another user'
DISTANCES = [TARGET, SAME_USER, ANY_USER]


class Event:
    """The steps put the credentials of these kinds, within this reach, into
    this state.  They are also aimed at the kinds in `spares`, which they must
    not affect.  The others are in the state `otherwise` if their kind is among
    `kinds`."""

    def __init__(
        self,
        name,
        state,
        reach,
        kinds,
        *steps,
        spares=frozenset(),
        otherwise=UNAFFECTED,
    ):
        self.name, self.state, self.reach, self.kinds, self.steps = (
            name,
            state,
            reach,
            kinds,
            steps,
        )
        self.aimed_at, self.otherwise = kinds | spares, otherwise

    def state_of(self, kind, distance):
        if kind not in self.kinds:
            return UNAFFECTED
        return (
            self.state
            if DISTANCES.index(distance) <= DISTANCES.index(self.reach)
            else self.otherwise
        )

    def has(self, *steps):
        return any(step in self.steps for step in steps)

    def happen(self, site, targets):
        for step in self.steps:
            step(site, targets)


EVENTS = [
    Event('reload', IN_DOUBT, ANY_USER, ALL, reload()),
    Event(
        'change of the HBA rules for others',
        IN_DOUBT,
        ANY_USER,
        ALL,
        reject_others,
    ),
    Event(
        'kill of the authenticator', IN_DOUBT, ANY_USER, ALL, kill_authenticator
    ),
    Event(
        'removal of another JWT key',
        IN_DOUBT,
        ANY_USER,
        {JWT},
        replace_jwt_key(1),
    ),
    Event('RETAIN CURRENT PASSWORD', IN_DOUBT, SAME_USER, STORED, RETAIN),
    Event(
        'password_grace and a reload',
        IN_DOUBT,
        SAME_USER,
        STORED,
        reload(password_grace=LIFETIME_S),
        NEW_PASSWORD,
        reload(),
    ),
    Event(
        'change of other users and roles',
        IN_DOUBT,
        ANY_USER,
        ALL,
        change_others,
    ),
    Event(
        'grant of a further role',
        IN_DOUBT,
        SAME_USER,
        STORED,
        sql('GRANT clav_status TO {user}'),
    ),
    Event('displacement', RUN_OUT, SAME_USER, SIMPLE_TOKENS, displace),
    Event(
        'displacement and a reload',
        RUN_OUT,
        SAME_USER,
        SIMPLE_TOKENS,
        displace,
        reload(),
    ),
    Event(
        'strict displacement',
        RUN_OUT_STRICTLY,
        SAME_USER,
        SIMPLE_TOKENS,
        STRICT,
        displace,
    ),
    Event('expiry', RUN_OUT, TARGET, {JWT}, expire),
    Event(
        'expiry and a kill of the authenticator',
        RUN_OUT,
        TARGET,
        {JWT},
        expire,
        kill_authenticator,
    ),
    Event('strict expiry', RUN_OUT_STRICTLY, TARGET, {JWT}, STRICT, expire),
    Event('REVOKE TOKEN', WITHDRAWN, TARGET, TOKENS, REVOKE_TOKEN),
    Event(
        'REVOKE TOKEN after expiry',
        WITHDRAWN,
        TARGET,
        {JWT},
        expire,
        REVOKE_TOKEN,
    ),
    Event(
        'REVOKE CERTIFICATE',
        WITHDRAWN,
        TARGET,
        {CERTIFICATE},
        sql("REVOKE CERTIFICATE SERIAL '0x{serial}' ISSUER 'CN=CA'"),
    ),
    Event('LOGOUT', WITHDRAWN, TARGET, TOKENS, log_out),
    Event(
        'NOLOGIN', WITHDRAWN, SAME_USER, ALL, sql('ALTER USER {user} NOLOGIN')
    ),
    Event(
        'new password',
        WITHDRAWN,
        SAME_USER,
        OWN_TOKENS,
        NEW_PASSWORD,
        spares=STORED,
    ),
    Event(
        'DISCARD OLD PASSWORD',
        WITHDRAWN,
        SAME_USER,
        OWN_TOKENS,
        RETAIN,
        sql('ALTER USER {user} DISCARD OLD PASSWORD'),
        spares=STORED,
    ),
    Event('DROP USER', WITHDRAWN, SAME_USER, STORED, sql('DROP USER {user}')),
    Event('HBA reject', WITHDRAWN, SAME_USER, ALL, reject),
    Event(
        'removal of its JWT key', WITHDRAWN, ANY_USER, {JWT}, replace_jwt_key(0)
    ),
    Event(
        'end of a certificate or grant',
        WITHDRAWN,
        TARGET,
        ALL - {SIMPLE, JWT},
        expire,
    ),
    Event(
        'cancellation of a grant',
        WITHDRAWN,
        TARGET,
        FOREIGN_TOKENS,
        cancel_grant,
    ),
    Event('restore', WITHDRAWN, ANY_USER, OWN_TOKENS, restore, spares=ALL),
    # These come last, because they shorten auth_token_ttl for good.
    Event('idleness', RUN_OUT, ANY_USER, SIMPLE_TOKENS, idle),
    Event(
        'strict idleness',
        RUN_OUT_STRICTLY,
        ANY_USER,
        SIMPLE_TOKENS,
        STRICT,
        idle,
    ),
    Event(
        'REVOKE TOKEN after idleness',
        WITHDRAWN,
        TARGET,
        SIMPLE_TOKENS,
        idle,
        REVOKE_TOKEN,
        otherwise=RUN_OUT,
    ),
]
