#!/usr/bin/python3
# check-long: run SCALE=10
"""EXPLAIN ACCESS against real requests, on three members.

Users, roles, limits, abac rules, HBA rules, addresses and requests are
generated from SEED.  An explanation assumes that the client has the credentials
that its HBA rule asks for, so the real client tries each kind that it has.
"""
import collections
import hashlib
import http.client
import json
import os
import random
import re
import ssl

import claviger
from claviger import b64, path, write
from claviger.auth import access, certs

TAP = claviger.Tap()
ROUNDS = claviger.scaled(4)
CASES = 90
RANDOM = random.Random(claviger.SEED)

ROLES = ['r0', 'r1', 'r2', 'r3']
# the module naughty refuses the user barred, and denies a/secret/ and a/fixed/
# without naming a rule
STORED = ['alice', 'bob', 'carol', 'dave', 'barred']
NOT_STORED = {
    'ci-1': ['r0', 'r2'],
    'ci-2': ['r3', 'r1', 'a-group'],
    'ci-3': ['root'],
}
PREFIXES = ['a/', 'a/secret/', 'a/fixed/', 'b/', 'b/x/']
KEYS = [prefix + name for prefix in PREFIXES for name in '12']
ADDRESSES = ['127.0.0.%d' % i for i in range(2, 8)]
NETWORKS = ADDRESSES + ['127.0.0.2/31', '127.0.0.4/30', '127.0.0.0/29']
# of the password "secret"
HASH = '$6$rounds=1000$saltsalt$LAV5VE5Y7w1d73x1mFNspYWUpazfmwv2SoepNXNKJ/otop/Zok96Hr8Q13LEv0DRY/x8v0/crpIjl8NJSAqXV/'
AUTH_FILE = 'auth_file map=same file=%s tokens=%s' % (
    path('users'),
    path('tokens'),
)
LIMIT = claviger.BYTE_LIMIT
DENIED = 'etcdserver: permission denied'
NO_IDENTITY = 'etcdserver: invalid auth token', 'etcdserver: user name is empty'
CA = certs.Authority(claviger.TMP)
for name in 'server', 'nobody', *STORED:
    CA.issue(name)


def events_file(member):
    return os.path.join(member.dir, 'events')


def tls_context(name):
    context = ssl.create_default_context(cafile=CA.ca)
    context.load_cert_chain(path(name + '.crt'), path(name + '.key'))
    return context


CONTEXTS = {name: tls_context(name) for name in STORED + ['nobody']}


class Connection:
    """To the JSON gateway, from a chosen address.  With TLS, a stored user
    shows its certificate."""

    def __init__(self, member, user, address='127.0.0.1', tls=False):
        more = dict(source_address=(address, 0), timeout=60 * claviger.SLOW)
        self.http = (
            http.client.HTTPSConnection(
                '127.0.0.1',
                member.tls_port,
                **more,
                context=CONTEXTS.get(user, CONTEXTS['nobody']),
            )
            if tls
            else http.client.HTTPConnection('127.0.0.1', member.port, **more)
        )
        self.http.connect()
        self.address = '%s:%d' % self.http.sock.getsockname()

    def post(self, rpc, token=None, **fields):
        self.http.request(
            'POST',
            '/v3/' + rpc,
            json.dumps(fields),
            {'Authorization': token} if token else {},
        )
        return json.load(self.http.getresponse())

    def error(self, rpc, tokens, **fields):
        """Of the first token that gives an identity; None stands for the
        certificate."""
        for token in tokens:
            error = self.post(
                rpc, token, **{name: b64(text) for name, text in fields.items()}
            ).get('message')
            if error not in NO_IDENTITY:
                break
        return error


def login(member, user):
    return Connection(member, user).post(
        'auth/authenticate', name=user, password='secret'
    )['token']


def put_in_force(members, name, hba, abac, rbac=True):
    """Logins from 127.0.0.1 stay possible.  The given rules begin in line 4,
    and in line 2."""
    rules = write(
        name,
        ''.join(
            line + '\n' for line in ['deny read key %s for all' % name] + abac
        ),
    )
    hba = [
        'console all all password',
        'host /^ci- 127.0.0.1 ' + AUTH_FILE,
        'host all 127.0.0.1 password',
    ] + hba
    for member in members:
        write(
            os.path.join(member.data, 'claviger_hba.conf'),
            '\n'.join(hba) + '\n',
        )
        write(
            os.path.join(member.data, 'claviger_ident.conf'),
            access.identity_map('root'),
        )
        write(
            os.path.join(member.data, 'claviger.conf'),
            'modules = "abac file=%s; naughty events=%s";\nrbac = %s;\n'
            % (rules, events_file(member), str(rbac).lower()),
        )
        claviger.reload(member)
    for member in members:
        members.wait(
            lambda: Connection(member, 'root').error(
                'kv/range', [members.token], key=name
            )
            == DENIED,
            name,
        )


def decision(session, text):
    return session.ask('EXPLAIN ACCESS ' + text)[-1][3]


# ---- the model ----


def random_keys():
    return RANDOM.choice(
        [('key', RANDOM.choice(KEYS)), ('prefix', RANDOM.choice(PREFIXES))]
    )


def random_roles(root):
    for role in ROLES:
        root.ask('DROP ROLE IF EXISTS %s' % role)
        root.ask('CREATE ROLE %s' % role)
        for kind, key in [
            random_keys(),
            random_keys(),
            ('prefix', RANDOM.choice(['a/', 'b/'])),
        ]:
            root.ask(
                "GRANT %s ON %s '%s' TO %s"
                % (
                    RANDOM.choice(['READ', 'WRITE', 'ALL', 'ALL']),
                    kind,
                    key,
                    role,
                )
            )
        root.ask('GRANT %s TO %s' % (role, ', '.join(RANDOM.sample(STORED, 3))))
    for (prefix,) in root.ask('SELECT prefix FROM prefix_limits'):
        root.ask("ALTER PREFIX '%s' LIMIT NONE" % prefix)
    for prefix in RANDOM.sample(['a', 'a/', 'b/'], 2):
        root.ask(
            "ALTER PREFIX '%s' LIMIT %d" % (prefix, RANDOM.randrange(3000))
        )


def random_hba():
    def rule():
        method = RANDOM.choice(
            ['password', 'token', 'trust', 'reject', 'cert', 'cert', AUTH_FILE]
        )
        # trust for a single user would make the clients of all others that user
        users = (
            STORED * (method != 'trust')
            + ['all', '/^ci-']
            + ['+' + role for role in ROLES]
        )
        return '%s %s %s %s' % (
            (
                'hostssl'
                if method == 'cert'
                else RANDOM.choice(['host', 'hostssl', 'hostnossl'])
            ),
            RANDOM.choice(users),
            RANDOM.choice(NETWORKS),
            method,
        )

    return [rule() for _ in range(10)] + [
        'host /^ci- all ' + AUTH_FILE,
        'host all 127.0.0.0/30 token',
        'hostssl all all cert',
        'host all 127.0.0.6/31 password',
    ]


def random_abac():
    def rule(effect):
        whom = RANDOM.choice(
            [
                'all',
                'user /^ci-/',
                'user ' + RANDOM.choice(STORED),
                'role ' + RANDOM.choice(ROLES),
            ]
        )
        condition = RANDOM.choice(['', ' if address ', ' unless address '])
        return '%s %s %s %s for %s%s' % (
            effect,
            RANDOM.choice(['read', 'write', 'readwrite']),
            *random_keys(),
            whom,
            condition and condition + RANDOM.choice(NETWORKS),
        )

    return [rule(effect) for effect in ['deny', 'allow', 'allow'] * 6]


def try_case(member, root, tokens, abac, seen):
    """What differs between a random request and its explanation, or None."""
    user = RANDOM.choice(STORED[:-1] * 3 + STORED[-1:] + list(NOT_STORED) * 2)
    address, tls, access = (
        RANDOM.choice(ADDRESSES),
        RANDOM.random() < 0.4,
        RANDOM.choice(['READ', 'WRITE']),
    )
    kind, key = random_keys()
    text = "'%s' %s %s '%s' FROM '%s' %s TLS" % (
        user,
        access,
        kind,
        key,
        address,
        'WITH' if tls else 'WITHOUT',
    )
    if user in NOT_STORED:
        text += ' IN ROLE ' + ', '.join(
            "'%s'" % role for role in NOT_STORED[user]
        )
    said = decision(root, text).split(' (but ')[0]
    client = Connection(member, user, address, tls)
    keys = (
        dict(key=key, range_end=key[:-1] + '0')
        if kind == 'prefix'
        else dict(key=key)
    )

    def real(rpc, **fields):
        error = client.error('kv/' + rpc, tokens[user], **fields)
        return 'no identity' if error in NO_IDENTITY else error

    def put(size):
        return real('put', key=key, value='v' * size)

    room = re.match(r'PERMITTED: room for a value of (\d+) bytes', said)
    source = re.match(
        r'DENIED(?:: no access at all)? by module (\w+)(?:: (line (\d+): (.*)))?$',
        said,
    )
    # a delete stores bytes too, so the puts come first
    got = (
        [
            put(int(room[1]) + 1),
            put(int(room[1]) if RANDOM.random() < 0.3 else 0),
        ]
        if room
        else []
    )
    got += [real('range' if access == 'READ' else 'deleterange', **keys)]
    if room:
        reason, want = 'room', [LIMIT, None, None]
    elif said.startswith('DENIED except for deletes'):
        reason, want = 'limit', [None, LIMIT]
        got += [put(0)]
    elif said == 'PERMITTED':
        reason, want = 'permitted', [None, None]
        got += [put(10) if access == 'WRITE' else None]
    elif 'HBA rule' in said:
        reason, want = 'HBA', ['no identity']
    else:
        reason = (
            source[1]
            if source
            else ('rbac' if 'rbac is off' in said else 'roles')
        )
        want = [
            DENIED,
            (
                list(source.group(1, 2))
                if source
                else [None, said[8:] if reason == 'rbac' else None]
            ),
        ]
        # an earlier client may have had the same port
        got += root.ask(
            "SELECT module, rule FROM denials WHERE address = '%s' AND reason = '%s' ORDER BY at"
            % (client.address, DENIED)
        )[-1:]
        if reason == 'abac':
            got, want = got + [source[4]], want + [abac[int(source[3]) - 2]]
    client.http.close()
    seen[reason] += 1
    return (
        None
        if got == want
        else '%s at %s: %s; got %s, not %s' % (text, member, said, got, want)
    )


def check_model(members):
    seen = collections.Counter()
    for number in range(ROUNDS):
        hba, abac = random_hba(), random_abac()
        put_in_force(
            members, 'round-%d' % number, hba, abac, rbac=number % 4 != 3
        )
        sessions = {member: member.console() for member in members}
        random_roles(sessions[members[0]])
        tokens = {
            user: [login(members[0], user), 'token-of-the-user-' + user]
            + [None] * (user in STORED)
            for user in STORED + list(NOT_STORED)
        }
        members.wait_applied()
        chosen = [members[i % 3] for i in range(CASES)]
        differences = [
            try_case(member, sessions[member], tokens, abac, seen)
            for member in chosen
        ]
        TAP.ok(
            not any(differences),
            'seed %d, round %d: each request has the outcome that EXPLAIN ACCESS predicted'
            % (claviger.SEED, number),
            '\n'.join(list(filter(None, differences))[:5] + hba + abac),
        )
    TAP.equal(
        set(seen),
        {
            'permitted',
            'room',
            'limit',
            'HBA',
            'abac',
            'naughty',
            'rbac',
            'roles',
        },
        'the random cases cover each kind of decision: %s' % dict(seen),
    )


# ---- single cases ----


def check_example(members):
    rule = 'deny write prefix /app/ for user alice'
    put_in_force(
        members,
        'example',
        ['host bob 127.0.0.2 reject', 'host all all password'],
        [
            rule + '  # a comment',
            'deny read key k for all unless address local',
        ],
    )
    member = members.followers()[0]
    root = member.console()
    root.ask("GRANT READWRITE ON ALL KEYS TO r0")
    root.ask('GRANT r0, clav_console TO alice, bob')
    alice = member.console('alice', 'secret')
    token = login(member, 'alice')

    def effects():
        return (
            root.ask('SELECT count(*) FROM denials'),
            re.findall(r'.* rejected: .*', member.log_text()),
            root.ask('SELECT username FROM sessions WHERE pid = %d' % root.pid),
            [
                claviger.metric(member, name)
                for name in (
                    'claviger_permission_denied_total',
                    'claviger_logins_failed_total',
                )
            ],
        )

    before = effects()
    TAP.equal(
        [
            row[3]
            for row in root.ask(
                "EXPLAIN ACCESS alice WRITE KEY '/app/x' FROM '127.0.0.2'"
            )
        ],
        [
            'assumed: WITH TLS',
            'HBA rule: line 5, method password',
            'covers all that is asked',
            'DENIED by module abac: line 2: ' + rule,
        ],
        'EXPLAIN ACCESS names the module and the rule that deny a write',
    )
    TAP.equal(
        [row[3] for row in root.ask("EXPLAIN ACCESS bob READ KEY 'x'")],
        [
            "assumed: FROM '127.0.0.1'",
            'assumed: WITH TLS',
            'HBA rule: line 3, method password',
            'covers all that is asked',
            'PERMITTED',
        ],
        "on the console's Unix socket, EXPLAIN ACCESS assumes the address 127.0.0.1",
    )
    TAP.equal(
        decision(alice, "alice READ KEY 'x'"),
        'PERMITTED',
        'EXPLAIN ACCESS also assumes that address for a user who may not specify one',
    )
    TAP.equal(
        [
            decision(root, text)
            for text in (
                "bob READ KEY 'x' FROM '127.0.0.2'",
                "barred READ KEY 'x' FROM '::1'",
                "bob READ KEY 'x' IN ROLE r0",
                "ci READ KEY 'x' FROM '127.0.0.2' IN ROLE r0, r0",
            )
        ],
        [
            'DENIED: the HBA rule does not let the user in',
            'DENIED: no access at all by module naughty',
            'DENIED: the module gives roles of its own, but a stored user has this name',
            'DENIED: the HBA rule does not let the user in',
        ],
        'EXPLAIN ACCESS gives the reason why a client would get no identity',
    )
    TAP.equal(
        effects(),
        before,
        'EXPLAIN ACCESS leaves no denial, count or log line, and the session keeps its user',
    )
    TAP.equal(
        [
            root.error('EXPLAIN ACCESS ' + text)
            for text in (
                "ci READ KEY 'k'",
                "bob READ KEY 'k' FROM '10.0.0.0/8'",
                "ci READ KEY 'k' IN ROLE '%s'" % ('r' * 1025),
            )
        ],
        ['42704', '22P02', '42622'],
        'EXPLAIN ACCESS rejects an unknown user, a malformed address and an overlong role',
    )

    TAP.equal(
        Connection(member, 'alice').error('kv/put', [token], key='/app/x'),
        DENIED,
        'a put that EXPLAIN ACCESS reports as denied is really denied',
    )
    query = "SELECT module, rule FROM denials WHERE keys LIKE '%/app/x%'"
    TAP.equal(
        [root.ask(query), alice.ask(query)],
        [[['abac', 'line 2: ' + rule]], [['abac', None]]],
        'denials shows the denying module to the user, and its rule only to administrators',
    )
    other = members.leader()
    TAP.equal(
        [
            other.console().ask(query),
            other.console('alice', 'secret').ask(query),
        ],
        [root.ask(query), alice.ask(query)],
        'another member shows the same module and rule in denials',
    )
    Connection(member, 'barred').error(
        'kv/range', [login(member, 'barred')], key='k'
    )

    def audited():
        return [
            (event.get('user'), event['module'], event.get('rule'))
            for event in map(
                json.loads,
                re.findall(
                    r'.*"module":.*}\n', open(events_file(member)).read()
                ),
            )
            if event.get('user') != 'root'
        ]

    claviger.wait_until(lambda: len(audited()) == 2)
    TAP.equal(
        set(audited()),
        {('alice', 'abac', 'line 2: ' + rule), (None, 'naughty', None)},
        'the audit event of a denial names the module and its rule',
    )

    root.ask("EXPLAIN WHO CAN WRITE KEY '/app/x'")
    TAP.equal(
        root.notices,
        [
            '01000: the policies of modules may deny it to users in this list; auth_file '
            '(HBA line 2) may give roles to users who are not stored'
        ],
        'EXPLAIN WHO CAN warns that modules may change the result',
    )

    put_in_force(members, 'local', ['local all password'], [rule])
    alice = member.console('alice', 'secret')
    TAP.equal(
        decision(alice, "alice WRITE KEY '/app/x'"),
        'DENIED by module abac',
        'an ordinary user can explain their own access, without seeing the rule',
    )
    TAP.equal(
        [
            alice.error('EXPLAIN ACCESS ' + text)
            for text in (
                "bob READ KEY 'k'",
                "alice READ KEY 'k' FROM '127.0.0.2'",
                "alice READ KEY 'k' IN ROLE root",
            )
        ],
        ['42501'] * 3,
        'an ordinary user cannot explain another user, address or set of roles',
    )


def check_failing_module(members):
    put_in_force(
        members,
        'failing',
        ['host all all token'],
        ['deny read everything for user /^(a|aa)+$/'],
    )
    TAP.equal(
        decision(
            members[0].console(),
            "'%s!' READ KEY 'k' FROM '::1' IN ROLE root" % ('a' * 60),
        ),
        'DENIED for now: no decision by module abac: a regular expression reached a limit',
        'EXPLAIN ACCESS reports a denial when a module cannot decide',
    )


def main():
    write(
        'users',
        ''.join(
            '%s:%s:%s\n' % (user, HASH, ','.join(roles))
            for user, roles in NOT_STORED.items()
        ),
    )
    grants = STORED + [
        '%s:%s' % (user, ','.join(roles)) for user, roles in NOT_STORED.items()
    ]
    write(
        'tokens',
        ''.join(
            '%s:%s\n'
            % (
                hashlib.sha256(
                    b'token-of-the-user-' + grant.split(':')[0].encode()
                ).hexdigest(),
                grant,
            )
            for grant in grants
        ),
    )
    members = claviger.Cluster(
        3, ['--client-cert-auth'], console=True, tls=CA
    ).start()
    members.enable_auth()
    root = members[0].console()
    # naughty asks for the role r
    root.ask('CREATE ROLE r, ' + ', '.join(ROLES))
    for user in STORED:
        root.ask("CREATE USER %s PASSWORD 'secret'" % user)
    check_example(members)
    check_failing_module(members)
    check_model(members)
    members.stop()
    TAP.done()


main()
