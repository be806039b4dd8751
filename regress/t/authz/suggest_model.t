#!/usr/bin/python3
# check-long: run SCALE=20
# check-long: run SEED=1 --large
"""Suggested roles in generated stores that many teams share, judged on keys
that the server has not seen.

In each generated world, one period is recorded, and each team gets its
preselected role.  Then a later period is replayed, with new dates, addresses,
pod names and UUIDs.  Some teams are idle during the first period, and some
arrive after it.  Two errors are counted for each kind of application: refused
requests, and opened keys of other teams.

--large generates one world with 200 teams.  With --figures, the test only
prints the counts, so that it can also run on the BUILDDIR of a release without
SUGGEST GRANTS.
"""
import collections
import datetime
import random
import re
import sys
import time
import uuid

import claviger
from claviger.client import console

TAP = claviger.Tap()
IS_LARGE = '--large' in sys.argv
ROUNDS = claviger.scaled(1 if IS_LARGE else 6)
TEAMS = 200 if IS_LARGE else 0
BUSY_KEYS = 1100 if IS_LARGE else 90
ONLY_FIGURES = '--figures' in sys.argv
RANDOM = random.Random(claviger.SEED)
READ, WRITE, BOTH = ['READ'], ['WRITE'], ['READ', 'WRITE']
OLD, RECORDED, LATER = range(3)
WORDS = 'amber birch cedar dune elm fern gale heath iris jade kelp loam moss nettle oak pine quartz reed sage thyme'.split()

Grant = collections.namedtuple('Grant', 'access begin end')


def dates(period, n):
    """n days of the period.  The recorded one ends with the year."""
    first = datetime.date(2027, 1, 1) + datetime.timedelta(
        [-1000, -n, 0][period]
    )
    return [first + datetime.timedelta(i) for i in range(n)]


def address():
    return '10.0.%d.%d:8080' % (RANDOM.randrange(4), RANDOM.randrange(250))


def pods(name, n):
    """The pods of one rollout, with the alphabets of Kubernetes."""
    template = ''.join(RANDOM.choices('456789bcdf', k=10))
    return [
        '%s-%s-%s'
        % (
            name,
            template,
            ''.join(RANDOM.choices('bcdfghjklmnpqrstvwxz2456789', k=5)),
        )
        for _ in range(n)
    ]


def new_uuid():
    return uuid.UUID(int=RANDOM.getrandbits(128))


# Each kind gives the requests of team t in period p as (accesses, key); n is
# its amount of work.
ORDINARY = {
    'address': lambda t, p, n: [
        (WRITE, f'/discovery/{t}/{address()}') for _ in range(n)
    ],
    'pods': lambda t, p, n: [
        (WRITE, f'/instances/{t}/{pod}') for pod in pods(t, n + 2)
    ],
    'date': lambda t, p, n: [
        (WRITE, f'/reports/{t}/{day}') for day in dates(p, n)
    ],
    'UUID': lambda t, p, n: [
        (BOTH, f'/jobs/{t}/{new_uuid()}') for _ in range(n)
    ],
    'fixed keys': lambda t, p, n: [
        (BOTH, f'/apps/{t}/state'),
        (BOTH, f'/locks/{t}'),
        (READ, f'/config/{t}'),
        (READ, f'/secrets/{t}/token'),
    ],
    'growing home': lambda t, p, n: [
        (BOTH, f'/teams/{t}/{part}/{p * n + i}')
        for part in WORDS[: 2 + p]
        for i in range(n)
    ],
    'no slashes': lambda t, p, n: [
        (BOTH, f'cache:{t}:{RANDOM.getrandbits(40)}') for _ in range(n)
    ],
}
# The rule gets these wrong at least sometimes, and the administrator must
# choose another level.
AMBIGUOUS = {
    'single pod': lambda t, p, n: [
        (WRITE, f'/instances/{t}/{pod}') for pod in pods(t, 1)
    ],
    'words': lambda t, p, n: [
        (BOTH, f'/sessions/{t}/{RANDOM.choice(WORDS)}-{RANDOM.choice(WORDS)}')
        for _ in range(n)
    ],
    'dated directories': lambda t, p, n: [
        (WRITE, f'/exports/{t}/{day}/all') for day in dates(p, n)
    ],
    'reader of dates': lambda t, p, n: [
        (READ, f'/feeds/{t}/{day}') for day in dates(p, n)
    ],
    'three shared locks': lambda t, p, n: [
        (BOTH, f'/locks/{t}-{word}') for word in WORDS[:3]
    ],
}
# No directory separates these teams.
MIXED = {
    'shared directory': lambda t, p, n: [
        (WRITE, f'/nodes/{t}-{address()}') for _ in range(n)
    ]
}
KINDS = {**ORDINARY, **AMBIGUOUS, **MIXED}


class Team:
    """work[period] is a set of (access, key)."""

    def __init__(self, number):
        # one team's name may begin with that of another, and only some users
        # are named like their directories
        name = (
            RANDOM.choice(['team%d', 'shop%d', '%dpay', 'svc-%d-api']) % number
        )
        self.user = RANDOM.choice([name, 'user%d' % number])
        self.kind, n = RANDOM.choice(list(KINDS)), RANDOM.choice(
            [1, 2, 3, 12, BUSY_KEYS]
        )
        self.work = [
            {
                (access, key)
                for accesses, key in KINDS[self.kind](name, period, n)
                for access in accesses
            }
            for period in (OLD, RECORDED, LATER)
        ]
        if RANDOM.random() < 0.5:
            self.work[OLD] = set()

    def keys(self, *periods):
        return {key for period in periods for _, key in self.work[period]}


class World:
    """Authentication is permissive, and the work of the active teams is on
    record."""

    def __init__(self, server):
        nactive = TEAMS or RANDOM.choice([2, 4, 8, 16])
        self.teams = [Team(i) for i in range(nactive + 12)]
        self.active, idle = (
            self.teams[:nactive],
            self.teams[nactive : nactive + 4],
        )
        self.stored = {
            key for team in self.active + idle for key in team.keys(OLD)
        }
        self.stored |= {
            key
            for team in self.active
            for access, key in team.work[RECORDED]
            if access == 'READ'
        }
        self.server, self.client = server, claviger.Client(server)
        send(self.client, {('WRITE', key) for key in self.stored})
        console.Client(server, path=server.socket_path).ask(
            "CREATE USER root PASSWORD 'root' IN ROLE root; AUTH ENABLE PERMISSIVE"
        )
        self.sql = console.Client(server)
        for team in self.active:
            self.sql.ask('''CREATE USER "%s" PASSWORD 'p' ''' % team.user)
            self.record(team.user, 'p', team.work[RECORDED])
            self.stored |= team.keys(RECORDED)
        self.record(
            'root',
            'root',
            (
                {('READ', key) for key in self.stored if RANDOM.random() < 0.3}
                if RANDOM.random() < 0.5
                else []
            ),
        )
        assert claviger.wait_until(
            lambda: len(
                self.sql.ask(
                    "SELECT 1 FROM usage WHERE access = 'clav_compact'"
                )
            )
            > nactive,
            60,
        )

    def log_in(self, user, password):
        return self.client.with_token(
            self.client.call(
                'Auth/Authenticate', name=user, password=password
            ).token
        )

    def record(self, user, password, work):
        client = self.log_in(user, password)
        send(client, work)
        # items are reported in the order of their kinds, so this one arrives
        # last
        claviger.error_of(lambda: client.call('KV/Compact', revision=1))

    def suggest(self, what):
        """The rows for each active team.  The statement waits for the last
        reports, so several sessions ask at once."""
        for first in range(0, len(self.active), 8):
            sessions = {
                team: console.Client(self.server)
                for team in self.active[first : first + 8]
            }
            for team, session in sessions.items():
                session.send('SUGGEST %s FOR USER "%s"' % (what, team.user))
            for team, session in sessions.items():
                yield team, session.rows()
                session.close()

    def opened(self, team, grants):
        """The keys of other teams, including future ones, that the grants
        reach."""
        return {
            key
            for other in self.teams
            if other is not team
            for key in other.keys(OLD, RECORDED, LATER)
            if any(grant.begin <= key < grant.end for grant in grants)
        }


def operation(access, key):
    return {
        ('request_range' if access == 'READ' else 'request_put'): dict(
            key=key.encode()
        )
    }


def send(client, work):
    operations = [operation(*request) for request in sorted(work)]
    RANDOM.shuffle(operations)
    for i in range(0, len(operations), 100):
        client.call('KV/Txn', success=operations[i : i + 100])


def is_denied(client, request):
    """Any other error would say nothing about the role, so it ends the test."""
    error = claviger.error_of(
        lambda: client.call('KV/Txn', success=[operation(*request)])
    )
    assert error is None or error[1] == 'etcdserver: permission denied', error
    return error is not None


def grant_of(access, keys):
    kind, begin, end = re.fullmatch(
        r"(KEY|PREFIX|RANGE) E?'(.*?)'(?: TO E?'(.*?)')?", keys
    ).groups()
    return Grant(
        access, begin, end or begin + {'KEY': '\0', 'PREFIX': '\xff'}[kind]
    )


def refused(grants, work):
    return {
        (access, key)
        for access, key in work
        if not any(
            access in g.access and g.begin <= key < g.end for g in grants
        )
    }


def check_candidates(world, team, rows, problems):
    """Returns the preselected grants."""
    groups, preselected = (
        collections.defaultdict(lambda: collections.defaultdict(list)),
        [],
    )
    for (
        group,
        level,
        access,
        keys,
        is_preselected,
        count,
        is_approximate,
        used_by,
        _,
        _,
    ) in (row for row in rows if row[3]):
        grant = grant_of(access, keys)
        groups[group][int(level)].append(grant)
        preselected += [grant] * (is_preselected == 't')
        use = access.replace('READWRITE', 'WRITE')
        real = sum(
            grant.begin <= key < grant.end
            and (use, key) not in team.work[RECORDED]
            for key in world.stored
        )
        if int(count) < real or (int(count) > real and is_approximate == 'f'):
            problems['count'].append(
                '%s opens %d, not %s' % (grant, real, count)
            )
        others = [
            other.user
            for other in world.active
            if other is not team
            and any(
                grant.begin <= key < grant.end for key in other.keys(RECORDED)
            )
        ]
        if 'root' in (used_by or '') or not all(
            other + ' (' in (used_by or '') or 'more' in (used_by or '')
            for other in others
        ):
            problems['users'].append(
                '%s is used by %s, not by %s' % (grant, others, used_by)
            )
        if (
            is_preselected == 't'
            and keys.startswith('PREFIX')
            and '/' in grant.begin
            and not grant.begin.endswith('/')
        ):
            problems['cut'].append(keys)

    # an administrator who knows the team takes the widest level of each group
    # that is not another team's
    best = []
    for levels in groups.values():
        best += next(
            (
                levels[level]
                for level in sorted(levels, reverse=True)
                if not world.opened(team, levels[level])
            ),
            [],
        )
    if team.kind not in MIXED and refused(
        best, team.work[RECORDED] | team.work[LATER]
    ):
        problems['choice'].append('%s: %s' % (team.kind, best))
    return preselected


def check_bounds(world, problems):
    """Each team keeps a random range for good, and gets all keys for a day."""
    bounds = {}
    world.sql.ask('CREATE ROLE lent; GRANT READWRITE ON ALL KEYS TO lent')
    for team in world.active:
        bounds[team] = (
            RANDOM.choice(BOTH),
            RANDOM.choice(sorted(team.keys(RECORDED))),
            max(team.keys(RECORDED)) + '~',
        )
        world.sql.ask(
            '''DROP ROLE "{0}_role"; CREATE ROLE "r{0}"; GRANT {1} ON RANGE '{2}' TO '{3}' TO "r{0}";
            GRANT "r{0}" TO "{0}"; GRANT lent TO "{0}" UNTIL '1 day' '''.format(
                team.user, *bounds[team]
            )
        )
    for team, rows in world.suggest('GRANTS'):
        access, begin, end = bounds[team]
        problems['exceeds'] += [
            str(g)
            for g in (
                grant_of(*row[2:4]) for row in rows if row[3] and row[4] == 't'
            )
            if not (g.access == access and begin <= g.begin and g.end <= end)
        ]


def replay(world, team, preselected, problems, figures):
    """Authentication is on, and the team has the role of SUGGEST ROLE."""
    grants = [
        grant_of(*row)
        for row in world.sql.ask(
            "SELECT access, keys FROM effective_permissions WHERE username = '%s'"
            % team.user
        )
    ]
    # in a large world, the token of the recorded period has expired by now
    client = world.log_in(team.user, 'p')
    denied = {
        request for request in team.work[LATER] if is_denied(client, request)
    }
    opened = world.opened(team, grants)
    for kind in team.kind, 'all':
        figures[kind].update(
            {
                'roles': 1,
                'requests': len(team.work[LATER]),
                'refused': len(denied),
                'opened': len(opened),
                'roles that refuse': int(bool(denied)),
                'roles that open': int(bool(opened)),
            }
        )
    if ONLY_FIGURES:
        return
    if denied != refused(
        preselected, team.work[LATER]
    ) or opened != world.opened(team, preselected):
        problems['script'].append('%s, but %s' % (grants, preselected))
    problems['known'] += [
        '%s: %s' % (team.kind, key)
        for other in world.active
        if other is not team
        for key in opened & other.keys(RECORDED)
    ]
    if team.kind in ORDINARY:
        problems['ordinary'] += ['%s: %s' % (team.kind, grants)] * bool(
            denied or opened
        )


def main():
    problems, figures = collections.defaultdict(list), collections.defaultdict(
        collections.Counter
    )
    for _ in range(ROUNDS):
        world, preselected = (
            World(claviger.Server(claviger.CHEAP_LOGINS, console=True).start()),
            {},
        )
        if not ONLY_FIGURES:
            preselected = {
                team: check_candidates(world, team, rows, problems)
                for team, rows in world.suggest('GRANTS')
            }
        began = time.monotonic()
        scripts = list(world.suggest('ROLE'))
        print(
            '# %d keys, %d suggestions in %.2f s'
            % (len(world.stored), len(scripts), time.monotonic() - began)
        )
        for _, lines in scripts:
            world.sql.ask('\n'.join(line for line, in lines))
        world.sql.ask('AUTH ENABLE FORCE')
        for team in world.active:
            replay(world, team, preselected.get(team), problems, figures)
        if not ONLY_FIGURES:
            # the worlds must not depend on whether this runs
            state = RANDOM.getstate()
            check_bounds(world, problems)
            RANDOM.setstate(state)
        world.server.stop()
    for kind in [*KINDS, 'all']:
        print('# seed %d, %s: %s' % (claviger.SEED, kind, dict(figures[kind])))
    if ONLY_FIGURES:
        return TAP.skip('only the figures were wanted')
    TAP.is_empty(
        problems['ordinary'],
        "ordinary applications work after their next deployment, and get no other team's key",
    )
    TAP.is_empty(
        problems['known'],
        'no preselected role opens a key that another team is known to use',
    )
    TAP.is_empty(problems['cut'], 'no preselected prefix ends inside a name')
    TAP.is_empty(
        problems['choice'],
        'a team that has a directory of its own finds it among the candidates',
    )
    TAP.is_empty(
        problems['count'], 'each candidate states how many other keys it opens'
    )
    TAP.is_empty(
        problems['users'],
        'each candidate names its other users, but not an administrator who only reads',
    )
    TAP.is_empty(
        problems['script'],
        'the script of SUGGEST ROLE grants exactly the preselected candidates',
    )
    TAP.is_empty(
        problems['exceeds'],
        "with authentication on, no preselected role exceeds the user's permanent permissions",
    )


main()
TAP.done()
