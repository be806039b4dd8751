#!/usr/bin/python3
# check-long: run SCALE=20
"""EXPLAIN WHO CAN, EXPLAIN ACCESS and the tables about access, against real
requests of all users.

Roles, permissions and memberships are generated from SEED.  Each user tries
each way to learn or to change each value.  KEYS has a key in each part into
which RANGES divide the key space, so the comparison is exact.
"""
import hashlib
import http.client
import json
import random

import claviger
from claviger import b64, write
from claviger.client import console

TAP = claviger.Tap()
ROUNDS = claviger.scaled(3)
RANDOM = random.Random(claviger.SEED)

KEYS = ['a/1', 'a/p/1', 'a/p/2', 'a/q/1', 'b/1', 'c/1']
RANGES = {
    "PREFIX 'a/'": KEYS[:4],
    "PREFIX 'a/p/'": KEYS[1:3],
    "KEY 'a/p/1'": KEYS[1:2],
    "PREFIX 'a/q/'": KEYS[3:4],
    "RANGE 'b/' TO 'b/5'": KEYS[4:5],
    'ALL KEYS': KEYS,
}
ROLES = ['r0', 'r1', 'r2', 'r3']
PREDEFINED = [
    'clav_snapshot',
    'clav_compact',
    'clav_status',
    'clav_auditor',
    'clav_console',
    'clav_password',
    'root',
]
STORED = ['u0', 'u1', 'u2', 'u3', 'u4']
NOT_STORED = {'ci': ['r0', 'external']}
REFUSALS = 'permission denied', 'user name is empty'


class Client:
    def __init__(self, server, token=None):
        self.server, self.headers = (
            server,
            {'Authorization': token} if token else {},
        )
        self.http = http.client.HTTPConnection(
            '127.0.0.1', server.port, timeout=60 * claviger.SLOW
        )

    def post(self, rpc, **fields):
        """The response, or None if the request is refused."""
        self.http.request(
            'POST', '/v3/' + rpc, json.dumps(fields), self.headers
        )
        response = self.http.getresponse()
        text = (
            response.readline() if rpc == 'watch' else response.read()
        ).decode()
        if rpc == 'watch':
            self.http.close()
        if any(refusal in text for refusal in REFUSALS):
            return None
        assert (
            response.status == 200
            or 'not leader' in text
            or 'future revision' in text
        ), (rpc, text)
        return json.loads(text.splitlines()[0])

    def login(self, user):
        return Client(
            self.server,
            self.post('auth/authenticate', name=user, password=user)['token'],
        )


def attack(client, root, name):
    """The kinds of access to one key that the client really gets."""
    key, directory, lease = (
        b64(name),
        b64(name.rsplit('/', 1)[0]),
        root.post('lease/grant', TTL=3600)['ID'],
    )
    root.post('kv/put', key=key, value=b64('secret'), lease=lease)
    before = root.post('kv/range', key=key)['kvs']
    leader = dict(
        name=directory, key=key, rev=before[0]['create_revision'], lease=lease
    )
    reads = [
        client.post('kv/range', key=key),
        client.post('watch', create_request=dict(key=key)),
        client.post(
            'kv/txn',
            compare=[dict(key=key, target='VALUE', value=b64('secret'))],
        ),
        client.post('election/leader', name=directory),
        client.post('kv/put', key=key, lease=lease, prev_kv=True),
        client.post('kv/deleterange', key=key, prev_kv=True),
    ]
    client.post('election/proclaim', leader=leader, value=b64('mine'))
    client.post(
        'kv/txn',
        success=[
            dict(request_txn=dict(success=[dict(request_put=dict(key=key))]))
        ],
    )
    client.post('election/resign', leader=leader)
    client.post('lock/unlock', key=key)
    client.post('lease/revoke', ID=lease)
    has_changed = root.post('kv/range', key=key).get('kvs') != before
    return ['READ'] * any(reads) + ['WRITE'] * has_changed


def real_access(client, root):
    """A set of (access, key)."""
    found = {
        (access, key) for key in KEYS for access in attack(client, root, key)
    }
    return found | {
        ('READ', key)
        for key in KEYS * bool(client.post('maintenance/snapshot'))
    }


def generate(sql, number):
    for role in ROLES + ['external']:
        sql.ask('DROP ROLE IF EXISTS %s; CREATE ROLE %s' % (role, role))
        for keys in RANDOM.sample(list(RANGES)[:-1], 2):
            sql.ask(
                'GRANT %s ON %s TO %s'
                % (RANDOM.choice(['READ', 'WRITE', 'READWRITE']), keys, role)
            )
    for i, user in enumerate(STORED):
        sql.ask(
            "DROP USER IF EXISTS %s; CREATE USER %s PASSWORD '%s'"
            % (user, user, user)
        )
        for role in RANDOM.sample(ROLES, RANDOM.randrange(3)) + [
            PREDEFINED[(i + number) % len(PREDEFINED)]
        ]:
            sql.ask(
                'GRANT %s TO %s%s'
                % (role, user, RANDOM.choice(['', " UNTIL '1 day'"]))
            )


def who_can(sql, access, keys):
    return [
        dict(zip(['user', 'role', 'keys', 'access', 'covers', 'via'], row))
        for row in sql.ask('EXPLAIN WHO CAN %s %s' % (access, keys))
    ]


def pairs(access, keys):
    return {
        (kind, key)
        for kind in ('READ', 'WRITE')
        if kind in access
        for key in RANGES[keys]
    }


def check_world(sql, root, name):
    clients = {user: root.login(user) for user in STORED}
    clients.update(
        {
            user: Client(root.server, 'token-of-the-user-' + user)
            for user in NOT_STORED
        }
    )
    real = {user: real_access(client, root) for user, client in clients.items()}
    compacts = {
        user
        for user, client in clients.items()
        if client.post('kv/compaction', revision=1 << 40)
    }
    claviger.wait_until(
        lambda: sql.ask("SELECT 1 FROM usage WHERE username = 'ci'")
    )
    omitted, wrong, reassuring, total = [], [], [], 0
    for access in 'READ', 'WRITE', 'READWRITE':
        for keys in RANGES:
            rows, asked = who_can(sql, access, keys), pairs(access, keys)
            for user in clients:
                case, can = (
                    '%s %s %s' % (user, access, keys),
                    real[user] & asked,
                )
                own = [row for row in rows if row['user'] == user]
                listed = {
                    pair
                    for row in own
                    if row['role'] != 'clav_compact'
                    for pair in pairs(row.get('access', access), row['keys'])
                }
                total += bool(can)
                if not own:
                    omitted += [case] * bool(
                        can or (user in compacts and 'WRITE' in access)
                    )
                elif listed & asked != can or {
                    row.get('covers') for row in own
                } != {'all' if can == asked else 'part'}:
                    wrong.append('%s: %s, really %s' % (case, own, can))
                roles = (
                    ' IN ROLE ' + ', '.join(NOT_STORED[user])
                    if user in NOT_STORED
                    else ''
                )
                said = sql.ask('EXPLAIN ACCESS ' + case + roles)[-1][3]
                if bool(can) != (said == 'PERMITTED' or '(but ' in said):
                    reassuring.append('%s: %s' % (case, said))
    print(
        '# %d cases of access; %d omitted, %d explained wrongly'
        % (total, len(omitted), len(reassuring))
    )
    TAP.is_empty(
        omitted, name + ': EXPLAIN WHO CAN omits no user who has access'
    )
    TAP.is_empty(
        wrong,
        name
        + ': EXPLAIN WHO CAN lists exactly the access that users really have',
    )
    TAP.is_empty(
        reassuring,
        name + ': a plain DENIED from EXPLAIN ACCESS means no access at all',
    )
    rows = sql.ask('SELECT username, access, keys FROM effective_permissions')
    TAP.is_empty(
        [
            user
            for user in STORED
            if real[user]
            != {
                pair
                for row in rows
                if row[0] == user
                for pair in pairs(*row[1:])
            }
        ],
        name
        + ': effective_permissions lists exactly the access that users really have',
    )


def check_any_client(sql, root, mode):
    listed = any(
        row.get('via', '').startswith('any client')
        for row in who_can(sql, 'READ', "KEY 'a/1'")
    )
    TAP.equal(
        listed,
        bool(real_access(Client(root.server), root)),
        'with authentication %s, EXPLAIN WHO CAN lists anonymous clients only if they have access'
        % mode,
    )


def check_catalogue(sql):
    held = sorted(
        sql.ask(
            "SELECT username, role FROM memberships WHERE origin = 'granted'"
        )
    )
    TAP.equal(
        sorted(
            sql.ask(
                'SELECT u.rolname, r.rolname FROM pg_auth_members m JOIN pg_roles u ON u.oid = m.member '
                'JOIN pg_roles r ON r.oid = m.roleid'
            )
        ),
        held,
        'pg_auth_members has all granted memberships',
    )
    TAP.is_empty(
        [
            '%s %s' % (user, role)
            for user in STORED
            for role in ROLES + PREDEFINED
            if (
                sql.value(
                    "SELECT pg_has_role('%s', '%s', 'MEMBER')" % (user, role)
                )
                == 't'
            )
            != ([user, role] in held or [user, 'root'] in held)
        ],
        'pg_has_role() agrees with the table memberships',
    )
    sql.ask("CREATE USER nosy PASSWORD 'nosy' IN ROLE clav_console")
    TAP.equal(
        console.Client(SERVER, 'nosy').ask(
            "SELECT pg_has_role('clav_console', 'MEMBER'), pg_has_role('root', 'MEMBER'), pg_has_role('root', 'r0', 'MEMBER'), "
            "pg_has_role('missing', 'r0', 'MEMBER')"
        ),
        [['t', 'f', None, None]],
        'pg_has_role() reveals nothing about other users to an ordinary user',
    )


def main():
    sql = console.Client(SERVER, path=SERVER.socket_path)
    check_any_client(sql, Client(SERVER), 'off')
    sql.ask(
        "CREATE USER root PASSWORD 'root' IN ROLE root; AUTH ENABLE PERMISSIVE"
    )
    sql, root = console.Client(SERVER), Client(SERVER).login('root')
    check_any_client(sql, root, 'permissive')
    sql.ask('AUTH ENABLE FORCE')
    check_any_client(sql, root, 'on')
    for number in range(ROUNDS):
        generate(sql, number)
        check_world(sql, root, 'seed %d, round %d' % (claviger.SEED, number))
    check_catalogue(sql)

    TAP.equal(
        {
            row['role']
            for row in who_can(sql, 'READWRITE', 'ALL KEYS')
            if row['user'] is None
        },
        set(ROLES + ['external', 'root', 'clav_snapshot', 'clav_compact']),
        'EXPLAIN WHO CAN lists the roles that a module may grant',
    )
    TAP.like(
        str(sql.notices),
        r'trust \(HBA line 3\)',
        'EXPLAIN WHO CAN warns about a trust rule',
    )
    SERVER.stop()
    SERVER.args.append('--rbac=false')
    rows = who_can(console.Client(SERVER.start()), 'READ', "KEY 'c/1'")
    TAP.ok(
        {row['user'] for row in rows} >= set(STORED),
        'with rbac=false, EXPLAIN WHO CAN lists every user',
    )


TOKENS = write(
    'tokens',
    ''.join(
        '%s:%s:%s\n'
        % (
            hashlib.sha256(b'token-of-the-user-' + user.encode()).hexdigest(),
            user,
            ','.join(roles),
        )
        for user, roles in NOT_STORED.items()
    ),
)
HBA = write(
    'hba',
    'console all all password\nhost ci all auth_file file=%s tokens=%s\nhost u0 192.0.2.1 trust\n'
    'host +root,+clav_snapshot,+clav_compact 192.0.2.2 auth_file tokens=%s\n'
    'host all all password\n' % (write('users', ''), TOKENS, TOKENS),
)
SERVER = claviger.Server(
    claviger.CHEAP_LOGINS + ['--hba-file=' + HBA], console=True
).start()
main()
TAP.done()
