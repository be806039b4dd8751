"""A cluster of three with the users, keys and mistakes of a small company, for
the tests of the web console."""

import json
import random

import claviger
from claviger import Cluster, Stream, pb
from claviger.client import console, web

# A password is the user's name.
PERMISSIONS = """
CREATE ROLE kubernetes, patroni, billing, shop, reporting, developers, legacy_import;
GRANT READWRITE ON PREFIX '/registry/' TO kubernetes;
GRANT READWRITE ON PREFIX '/service/' TO patroni;
GRANT READWRITE ON PREFIX '/billing/' TO billing;
GRANT READ ON PREFIX '/config/' TO billing, shop;
GRANT READ ON PREFIX '/shop/orders/' TO billing, reporting;
GRANT READWRITE ON PREFIX '/shop/' TO shop;
GRANT READ ON PREFIX '/billing/invoices/' TO reporting;
GRANT READWRITE ON PREFIX '/config/features/' TO developers;
GRANT READ ON PREFIX '/config/' TO developers;
GRANT READWRITE ON PREFIX '/import/' TO legacy_import;
GRANT WRITE ON PREFIX '/billing/' TO legacy_import;
ALTER PREFIX '/shop/' LIMIT '500MB';
CREATE USER root PASSWORD 'root' IN ROLE root;
CREATE USER apiserver PASSWORD 'apiserver' IN ROLE kubernetes, clav_compact;
CREATE USER patroni PASSWORD 'patroni' IN ROLE patroni;
CREATE USER billing PASSWORD 'billing' IN ROLE billing;
CREATE USER shop PASSWORD 'shop' IN ROLE shop;
CREATE USER reports PASSWORD 'reports' IN ROLE reporting;
CREATE USER alice PASSWORD 'alice' IN ROLE developers, clav_console;
CREATE USER bob PASSWORD 'bob' IN ROLE developers, clav_console, clav_status;
CREATE USER importer IN ROLE legacy_import;
GRANT reporting TO alice UNTIL '8 hours';
AUTH ENABLE"""

RATES = '{\n  "currency": "EUR",\n  "vat": %d,\n  "shipping": {\n    "standard": 4.90,\n    "express": %s\n  }\n}'
PUTS = [
    ('root', '/config/database/host', 'db.internal'),
    ('root', '/config/database/password', 'swordfish'),
    ('alice', '/config/features/new-checkout', 'on'),
    ('alice', '/config/features/dark-mode', 'off'),
    ('billing', '/billing/rates', RATES % (19, '9.90')),
    ('billing', '/billing/rates', RATES % (19, '11.90')),
    ('billing', '/billing/rates', RATES % (21, '11.90')),
    *(
        ('billing', '/billing/invoices/2026-%04d' % n, 'paid')
        for n in range(1, 5)
    ),
    *(
        ('shop', '/shop/%s/%d' % (kind, n), '{}')
        for kind in ('carts', 'orders', 'stock')
        for n in (1041, 1042)
    ),
    *(
        ('apiserver', '/registry/%s/default/web' % kind, b'k8s\0\n\x09')
        for kind in ('pods', 'secrets', 'services')
    ),
    *(
        ('patroni', '/service/main/' + name, 'pg1')
        for name in ('leader', 'members/pg1', 'members/pg2')
    ),
]
READS = [
    ('billing', '/config/'),
    ('billing', '/billing/'),
    ('shop', '/config/'),
    ('shop', '/shop/'),
    ('reports', '/shop/orders/'),
    ('alice', '/config/'),
    ('apiserver', '/registry/'),
    ('patroni', '/service/'),
]

# for Company.grow()
TEAMS = (
    'accounts analytics catalog checkout delivery fraud identity inventory marketing messaging mobile payments '
    'pricing returns reviews search support warehouse'
).split()
TEAM_ROLES = [
    ('admin', 'READWRITE', ''),
    ('read', 'READ', ''),
    ('deploy', 'READWRITE', 'config/'),
    ('app', 'READWRITE', 'state/'),
    ('vault', 'READ', 'secrets/'),
]
PEOPLE = [
    '%s.%s' % (first, last)
    for last in 'berg chen diaz haddad ito khan meyer novak okafor rossi silva weber'.split()
    for first in 'ana ben dara eli farah gus hana ivan jo kim lena milo nora omar pia ravi'.split()
][:190]
NUL_KEY = b'/teams/payments/index\0by-customer'


def team_value(chance, team, folder, n):
    """Secrets are binary, and all else is JSON on one line."""
    if folder == 'secrets':
        return b'k8s\0\n\x0c\n\x02v1\x12\x06Secret\x12\x40%s-%d\x1a\0' % (
            team.encode(),
            n,
        ) + chance.randbytes(90)
    return json.dumps(
        {
            'id': chance.getrandbits(63),
            'owner': team,
            'replicas': chance.randint(1, 9),
            'limits': {'cpu': 0.5, 'memory': '512Mi'},
            'zones': ['eu-1', 'eu-2'],
        },
        separators=(',', ':'),
    ).encode()


class Company(Cluster):
    def __init__(self):
        super().__init__(
            3,
            peer_tls=True,
            console=True,
            web=True,
            args=['--auth-token-ttl=3600'],
        )
        self.start()
        web.Client(self[0].web_port).rows(PERMISSIONS)
        self.admin = console.Client(self[0])
        self._tokens = {}
        self.token = self.token_of('root')
        for user, key, value in PUTS:
            self[0].put(key, value, token=self.token_of(user))
        for user, prefix in READS:
            self[1].call(
                'KV/Range', token=self.token_of(user), **self.prefix(prefix)
            )
        self.streams = [
            self.watch(member, user, prefix)
            for member, (user, prefix) in zip(self, READS[-3:])
        ]
        self.wait(
            lambda: self.admin.ask(
                "SELECT 1 FROM usage WHERE username = 'patroni' AND access = 'READ'"
            ),
            'the uses',
        )

    @staticmethod
    def prefix(prefix):
        return {
            'key': prefix.encode(),
            'range_end': prefix[:-1].encode() + b'0',
        }

    def token_of(self, user):
        if user not in self._tokens:
            self._tokens[user] = self[0].login(user, user)
        return self._tokens[user]

    def watch(self, member, user, prefix):
        stream = Stream(claviger.Client(member, token=self.token_of(user)))
        stream.send(create_request=pb.WatchCreateRequest(**self.prefix(prefix)))
        return stream

    def error_of(self, member, user, method, **fields):
        return claviger.error_of(
            lambda: member.call(method, token=self.token_of(user), **fields)
        )

    def grow(self):
        """To 200 users, 100 roles and 100 000 keys, with leases, watches and
        denials."""
        chance = random.Random(1)
        sql = [
            "CREATE ROLE backup, security, oncall; GRANT READ ON ALL KEYS TO backup",
            "GRANT READ ON PREFIX '/teams/' TO security; GRANT READWRITE ON PREFIX '/service/' TO oncall",
            "CREATE USER auditor PASSWORD 'auditor' IN ROLE clav_auditor",
        ]
        roles = []
        for suffix, access, folder in TEAM_ROLES:
            for team in TEAMS:
                roles.append('%s_%s' % (team, suffix))
                sql.append(
                    "CREATE ROLE {0}; GRANT {1} ON PREFIX '/teams/{2}/{3}' TO {0}".format(
                        roles[-1], access, team, folder
                    )
                )
        for name, role in zip(
            PEOPLE,
            roles * 2 + ['backup', 'security', 'security'] + ['oncall'] * 7,
        ):
            sql.append(
                "CREATE USER '{0}' PASSWORD '{0}' IN ROLE {1}, clav_console".format(
                    name, role
                )
            )
        self.admin.ask(';'.join(sql))
        left = 100000 - int(self.admin.value('SELECT count(*) FROM keys')) - 1
        for i, (team, owner) in enumerate(zip(TEAMS, PEOPLE)):
            nkeys = left if team == TEAMS[-1] else chance.randint(3000, 7500)
            left -= nkeys
            self._fill(chance, team, owner, nkeys)
            self.streams.append(
                self.watch(self[i % 3], owner, '/teams/%s/config/' % team)
            )
            self.error_of(
                self[i % 3],
                owner,
                'KV/Range',
                **self.prefix('/teams/%s/secrets/' % TEAMS[i - 1]),
            )
        # most users, but not all, have used their permissions
        for user, access, prefix in self.admin.ask(
            "SELECT username, access, range_begin FROM effective_permissions WHERE username LIKE '%.%'"
        ):
            if chance.random() < 0.85:
                keys = (
                    self.prefix(prefix)
                    if prefix.endswith('/')
                    else {'key': b'\0', 'range_end': b'\0'}
                )
                self[0].call(
                    'KV/Range',
                    token=self.token_of(user),
                    count_only=True,
                    **keys,
                )
                if access == 'READWRITE':
                    self[0].delete(
                        prefix.encode() + b'lock', token=self.token_of(user)
                    )
        self[0].put(NUL_KEY, team_value(chance, 'payments', 'secrets', 0))

    def _fill(self, chance, team, owner, nkeys):
        """Write the keys of a team.  Those of its workers have a lease."""
        token = self.token_of(owner)
        lease = (
            self[0]
            .call(
                'Lease/LeaseGrant',
                token=token,
                TTL=chance.choice([3600, 14400, 86400]),
            )
            .ID
        )
        counts = {
            'config/service': 12,
            'secrets/key': 800,
            'workers/worker': chance.randint(1, 9),
        }
        counts['state/job'] = nkeys - sum(counts.values())
        for stem, count in counts.items():
            folder = stem.split('/')[0]
            puts = [
                pb.RequestOp(
                    request_put=pb.PutRequest(
                        key=('/teams/%s/%s-%04d' % (team, stem, n)).encode(),
                        value=team_value(chance, team, folder, n),
                        lease=lease if folder == 'workers' else 0,
                    )
                )
                for n in range(count)
            ]
            for begin in range(0, count, 128):
                self[0].call(
                    'KV/Txn', token=token, success=puts[begin : begin + 128]
                )

    def make_mistakes(self):
        """Requests that are refused, at all members."""
        claviger.error_of(lambda: self[0].login('admin', 'admin'))
        self.error_of(self[2], 'reports', 'Auth/UserList')
        self.error_of(self[0], 'patroni', 'KV/Compact', revision=2)
        self.error_of(self[1], 'alice', 'KV/Put', key=b'/config/database/host')
        for _ in range(3):
            self.error_of(self[2], 'shop', 'KV/Range', key=b'/billing/rates')
