#!/usr/bin/python3
# check-long: run SCALE=10
"""Teams whose storage limits add up to less than the quota cannot get each
other's writes refused (doc/access/teams.md, "Keeping teams apart").

The limits and the requests are generated.  The oracles are that the store grows
by exactly what the limits count, and that each team can still fill its limit.
"""
import itertools
import random
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger import BYTE_LIMIT, Cluster, op_put, pb

TAP = claviger.Tap()
CHANCE = random.Random(claviger.SEED)
QUOTA = 1000000
# without keys, the store is not quite empty
SLACK = 2000
# the worst case that the manual gives
MEMORY_PER_BYTE = 14
# refusals that depend only on the team's own requests, and the limits on leases
OWN_ERRORS = {
    'claviger: the user has too many leases',
    'claviger: too many leases',
    BYTE_LIMIT,
    'etcdserver: key not found',
    'etcdserver: requested lease not found',
}


class Team:
    """A user with a prefix.  It collects the texts of its errors."""

    def __init__(self, member, number, name_bytes, limit):
        self.member, self.limit = member, limit
        self.prefix = b'%d/' % number
        self.name = str(number).ljust(name_bytes, 'n')
        self.errors, self.leases = set(), [0]
        self.numbers = itertools.count()
        member.ask(
            "CREATE ROLE r{0}; GRANT ALL ON PREFIX '{0}/' TO r{0};"
            "ALTER PREFIX '{0}/' LIMIT {1}".format(number, limit)
        )
        self.token = member.add_user(self.name, 'r%d' % number)

    def call(self, method, **fields):
        """Returns the response, or None."""
        response = []
        error = claviger.error_of(
            lambda: response.append(
                self.member.call(method, token=self.token, **fields)
            )
        )
        if error:
            self.errors.add(error[1])
        return None if error else response[0]

    def new_key(self, length=0):
        key = self.prefix + next(self.numbers).to_bytes(3, 'big')
        return key.ljust(length, b'k')

    def grant(self):
        lease = self.call('Lease/LeaseGrant', TTL=9000)
        if lease:
            self.leases.append(lease.ID)
        return lease

    def take_all_leases(self):
        with ThreadPoolExecutor(8) as pool:
            while any(list(pool.map(lambda _: self.grant(), range(32)))):
                pass

    def fill(self, key_bytes=5, value_bytes=0):
        """Add as many keys as the limit has room for by the manual's formula,
        or until a request fails.  They are attached to leases in pairs."""
        cost = 60 + key_bytes + value_bytes + max(0, len(self.name) - 16)
        left = self.room() // cost
        leases = itertools.cycle(sorted(2 * self.leases))
        while left:
            puts = [
                op_put(
                    self.new_key(key_bytes),
                    bytes(value_bytes),
                    lease=next(leases),
                )
                for _ in range(min(left, QUOTA // 100 // cost))
            ]
            if not self.call('KV/Txn', success=puts):
                return
            left -= len(puts)

    def room(self):
        return self.limit - int(
            self.member.ask(
                "SELECT used_bytes FROM prefix_limits WHERE prefix = '%s'"
                % self.prefix.decode()
            )[0][0]
        )

    # ---- generated requests ----

    def some_key(self):
        """There are few keys, so that most requests meet an existing one."""
        return (
            self.prefix
            + CHANCE.choice([b'', b'a', b'ab', b'b'])
            + b'k' * CHANCE.choice([0, 1, 2, 100, 2000])
        )

    def some_put(self, key):
        fields = dict(key=key)
        if CHANCE.random() < 0.15:
            fields['ignore_value'] = True
        else:
            fields['value'] = bytes(CHANCE.choice([0, 0, 1, 300, 3000]))
        if CHANCE.random() < 0.1:
            fields['ignore_lease'] = True
        else:
            fields['lease'] = CHANCE.choice(self.leases)
        return fields

    def some_txn(self, depth=0):
        """Each level has its own keys, because a branch may not repeat one."""

        def branch():
            keys = {self.some_key() + b'+' * depth for _ in range(3)}
            ops = [op_put(**self.some_put(key)) for key in sorted(keys)]
            if depth < 2 and CHANCE.random() < 0.5:
                ops.append(pb.RequestOp(request_txn=self.some_txn(depth + 1)))
            return ops

        return pb.TxnRequest(
            compare=[dict(key=self.some_key(), version=0)],
            success=branch(),
            failure=branch(),
        )

    def do_put(self):
        self.call('KV/Put', **self.some_put(self.some_key()))

    def do_txn(self):
        self.call('KV/Txn', request=self.some_txn())

    def do_delete(self):
        key = self.some_key()
        self.call(
            'KV/DeleteRange',
            key=key,
            range_end=CHANCE.choice([b'', key + b'z']),
        )

    def do_grant(self):
        self.grant()

    def do_revoke(self):
        if self.leases[1:]:
            self.call('Lease/LeaseRevoke', ID=self.leases.pop())

    def do_lock(self):
        lock = self.call(
            'v3lockpb.Lock/Lock',
            name=self.new_key(),
            lease=CHANCE.choice(self.leases),
        )
        if lock and CHANCE.random() < 0.5:
            self.call('v3lockpb.Lock/Unlock', key=lock.key)

    def do_election(self):
        won = self.call(
            'v3electionpb.Election/Campaign',
            name=self.new_key(),
            lease=CHANCE.choice(self.leases),
            value=bytes(100),
        )
        if won:
            self.call(
                'v3electionpb.Election/Proclaim', leader=won.leader, value=b'v'
            )
        if won and CHANCE.random() < 0.5:
            self.call('v3electionpb.Election/Resign', leader=won.leader)

    def do_login(self):
        self.token = self.member.login(self.name, self.name)


ACTIONS = [getattr(Team, name) for name in dir(Team) if name.startswith('do_')]


def start(*args):
    cluster = Cluster(1, ['--max-txn-ops=200', *args], console=True).start()
    cluster.enable_auth()
    return cluster[0]


def compact(member):
    member.call(
        'KV/Compact', revision=member.range('x').header.revision, physical=True
    )


def uncounted_bytes(member):
    """What the quota counts beyond the teams' outermost limits."""
    return int(
        member.ask(
            "SELECT bytes - (SELECT sum(used_bytes) FROM prefix_limits WHERE prefix LIKE '_/') FROM storage"
        )[0][0]
    )


def check_served(teams, when):
    TAP.is_empty(
        sorted(set().union(*(team.errors for team in teams)) - OWN_ERRORS),
        'no team is refused because of the others ' + when,
    )
    TAP.is_empty(
        [
            (team.prefix, team.room())
            for team in teams
            if not 0 <= team.room() < 70 + len(team.name)
        ],
        'each team can fill its limit ' + when,
    )


def test_quota():
    member = start('--quota-backend-bytes=%d' % QUOTA)
    weights = [CHANCE.uniform(1, 3) for _ in range(4)]
    teams = [
        Team(member, n, name_bytes, int((QUOTA - SLACK) * part / sum(weights)))
        for n, (name_bytes, part) in enumerate(zip((1, 16, 17, 900), weights))
    ]
    # nested limits, of which one is larger than the limit around it
    member.ask(
        "ALTER PREFIX '0/a' LIMIT 40000; ALTER PREFIX '0/ab' LIMIT 20000;"
        "ALTER PREFIX '3/b' LIMIT '1GB'"
    )
    empty = uncounted_bytes(member)
    differences = set()
    for _ in range(claviger.scaled(12)):
        for _ in range(50):
            CHANCE.choice(ACTIONS)(CHANCE.choice(teams))
        differences.add(uncounted_bytes(member) - empty)
        if CHANCE.random() < 0.3:
            compact(member)
    TAP.equal(
        differences, {0}, 'the quota counts exactly what the limits count'
    )

    for when in 'when all leases are taken', 'after a compaction':
        for team in CHANCE.sample(teams, len(teams)):
            team.take_all_leases()
            team.fill(CHANCE.choice([5, 2000]), CHANCE.choice([0, 2000]))
            team.fill()
        check_served(teams, when)
        for team in teams:
            team.errors.clear()
            team.call('KV/Put', key=team.new_key())
        TAP.equal(
            [team.errors for team in teams],
            [{BYTE_LIMIT}] * len(teams),
            'each team is stopped by its own limit ' + when,
        )
        for team in teams:
            team.call(
                'KV/DeleteRange',
                key=team.prefix,
                range_end=team.prefix[:-1] + b'0',
            )
        TAP.equal(
            (
                uncounted_bytes(member),
                len(member.call('Maintenance/Alarm').alarms),
            ),
            (empty, 0),
            'the teams raise no alarm by deleting all keys ' + when,
        )
        compact(member)
    member.stop()


def test_memory():
    """Pairs of tiny keys on leases take the most memory for what they count."""
    member = start('--memory-limit=128MiB', '--shared-memory-size=16MB')
    capacity = int(member.ask('SELECT capacity_bytes FROM storage')[0][0])
    teams = [
        Team(member, n, 1, capacity // 2 // MEMORY_PER_BYTE // 4)
        for n in range(4)
    ]
    for team in teams:
        team.take_all_leases()
        team.fill(value_bytes=1)
    check_served(teams, 'within the memory that the manual asks for')
    used = int(member.ask('SELECT bytes FROM storage')[0][0])
    TAP.ok(
        used <= capacity * 5 / 8,
        'keys and leases leave the shares of tokens, logouts and the usage record free',
        used / capacity,
    )

    teams[0].limit = capacity // 2
    member.ask("ALTER PREFIX '0/' LIMIT %d" % teams[0].limit)
    teams[0].fill(value_bytes=1)
    TAP.ok(
        'etcdserver: mvcc: database space exceeded' in teams[0].errors,
        'tiny keys fill a small memory before their limit, as the manual warns',
    )
    member.stop()


test_quota()
test_memory()
TAP.done()
