"""A cluster of three with the users, keys and mistakes of a small company, for the tests of the web console."""
import claviger
import console
import web
from cluster import Cluster, pb
from watching import Stream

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
ALTER ROLE shop LIMIT '500MB' ON PREFIX '/shop/';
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
    ('root', '/config/database/host', 'db.internal'), ('root', '/config/database/password', 'swordfish'),
    ('alice', '/config/features/new-checkout', 'on'), ('alice', '/config/features/dark-mode', 'off'),
    ('billing', '/billing/rates', RATES % (19, '9.90')), ('billing', '/billing/rates', RATES % (19, '11.90')),
    ('billing', '/billing/rates', RATES % (21, '11.90')),
    *(('billing', '/billing/invoices/2026-%04d' % n, 'paid') for n in range(1, 5)),
    *(('shop', '/shop/%s/%d' % (kind, n), '{}') for kind in ('carts', 'orders', 'stock') for n in (1041, 1042)),
    *(('apiserver', '/registry/%s/default/web' % kind, b'k8s\0\n\x09') for kind in ('pods', 'secrets', 'services')),
    *(('patroni', '/service/main/' + name, 'pg1') for name in ('leader', 'members/pg1', 'members/pg2')),
]
READS = [('billing', '/config/'), ('billing', '/billing/'), ('shop', '/config/'), ('shop', '/shop/'),
         ('reports', '/shop/orders/'), ('alice', '/config/'), ('apiserver', '/registry/'), ('patroni', '/service/')]


class Company(Cluster):
    def __init__(self):
        super().__init__(3, peer_tls=True, kind=web.Member, args=['--auth-token-ttl=3600'])
        self.start()
        web.Client(self[0].web_port).rows(PERMISSIONS)
        self.admin = console.Client(self[0])
        self._tokens = {}
        self.token = self.token_of('root')
        for user, key, value in PUTS:
            self[0].put(key, value, token=self.token_of(user))
        for user, prefix in READS:
            self[1].call('KV/Range', token=self.token_of(user), **self.prefix(prefix))
        self.streams = [self.watch(member, user, prefix) for member, (user, prefix) in zip(self, READS[-3:])]
        self.wait(lambda: self.admin.ask("SELECT 1 FROM usage WHERE username = 'patroni' AND access = 'READ'"), 'the uses')

    @staticmethod
    def prefix(prefix):
        return {'key': prefix.encode(), 'range_end': prefix[:-1].encode() + b'0'}

    def token_of(self, user):
        if user not in self._tokens:
            self._tokens[user] = self[0].login(user, user)
        return self._tokens[user]

    def watch(self, member, user, prefix):
        stream = Stream(claviger.Client(member, token=self.token_of(user)))
        stream.send(create_request=pb.WatchCreateRequest(**self.prefix(prefix)))
        return stream

    def error_of(self, member, user, method, **fields):
        return claviger.error_of(lambda: member.call(method, token=self.token_of(user), **fields))

    def make_mistakes(self):
        """Requests that are refused, at all members."""
        claviger.error_of(lambda: self[0].login('admin', 'admin'))
        self.error_of(self[2], 'reports', 'Auth/UserList')
        self.error_of(self[0], 'patroni', 'KV/Compact', revision=2)
        self.error_of(self[1], 'alice', 'KV/Put', key=b'/config/database/host')
        for _ in range(3):
            self.error_of(self[2], 'shop', 'KV/Range', key=b'/billing/rates')
