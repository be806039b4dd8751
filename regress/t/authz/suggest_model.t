#!/usr/bin/python3
"""SUGGEST ROLE in generated stores that many teams share, against what each team really did.

A world (SEED, SUGGEST_ROUNDS) has its own separator, depth and length of names.  Some teams use more keys than the record
holds, some use only a part of their keys, and some are dormant.  A role is judged from both sides: it must open no key of
another team, and it should permit the team's next keys.  SUGGEST_TEAMS and SUGGEST_KEYS make the worlds larger.
"""
import collections
import os
import random
import re
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import console
from cluster import call

TAP = claviger.Tap()
SEED = int(os.environ.get('SEED', 1))
ROUNDS = int(os.environ.get('SUGGEST_ROUNDS', 6))
TEAMS = int(os.environ.get('SUGGEST_TEAMS', 8))
BUSY_KEYS = int(os.environ.get('SUGGEST_KEYS', 90))
RANDOM = random.Random(SEED)
KINDS = 'READ', 'WRITE'
# the start of a key, and its separator; the record truncates the last kind
LAYOUTS = [('/', '/'), ('', ':'), ('/data/', '.'), ('/company/prod/eu-1/', '/'), ('', '|'), ('/' + 'long' * 27 + '/', '/')]

Grant = collections.namedtuple('Grant', 'is_offer access begin end comment')


class Team:
    """`used` and `new` are sets of (kind, key).  `stored` has the keys from before the record began."""

    def __init__(self, number, path):
        self.user, self.stored, self.used, self.new = 'user%d' % number, set(), set(), set()
        # one team's name may begin with that of another
        name = RANDOM.choice(['team%d', 'shop%d', '%dpay', 'svc-%d-api']) % (number * RANDOM.choice([1, 1001]) + 1)
        home = RANDOM.choice([['apps', name], ['apps', RANDOM.choice(['eu', 'us']), name], [name]])
        for part in RANDOM.sample(['cart', 'orders', 'jobs', 'state'], RANDOM.randint(1, 3)):
            leaf = RANDOM.choice(['%d', 'item-%d', '%xf'])
            keys = [path(*home, part, leaf % i) for i in range(1 + RANDOM.choice([1, 3, 12, BUSY_KEYS]))]
            self.new |= {(kind, keys[-1]) for kind in KINDS}
            self.stored |= set(keys[:-1])
            self.used |= {(kind, key) for kind in KINDS for key in keys[RANDOM.choice([0, 0, len(keys) // 3]):-1]}
        secrets = [path('secrets', name, leaf) for leaf in ('token', 'cert')] + [path('config', name)]
        self.stored |= set(secrets)
        self.used |= {('READ', key) for key in RANDOM.sample(secrets + [path('secrets', 'shared', 'ca')], 3)}


def send(client, work):
    operations = [{'request_range' if kind == 'READ' else 'request_put': dict(key=key.encode())} for kind, key in sorted(work)]
    RANDOM.shuffle(operations)
    for i in range(0, len(operations), 100):
        call(client, 'KV/Txn', success=operations[i:i + 100])


def decode(text):
    return bytes.fromhex(text[2:]).decode() if text.startswith('\\x') else text.replace('\\x00', '\0')


def suggestions(server, teams):
    """The grants of each team.  The statement waits for the last reports, so all sessions ask at once."""
    sessions = [console.Client(server) for _ in teams]
    for session, team in zip(sessions, teams):
        session.send('SUGGEST ROLE FOR USER ' + team.user)
    for session, team in zip(sessions, teams):
        grants = []
        for line, in session.rows():
            match = re.match(r"(-- )?GRANT (\w+) ON (KEY|PREFIX|RANGE) E?'(.*?)'(?: TO E?'(.*?)')? TO \w+;(.*)", line)
            assert match or not re.match(r'GRANT \w+ ON ', line), line
            if match:
                begin = decode(match[4])
                end = {'KEY': begin + '\0', 'PREFIX': begin + '\xff'}.get(match[3]) or decode(match[5])
                grants.append(Grant(bool(match[1]), match[2], begin, end, match[6]))
        session.close()
        yield team, grants


def refused(grants, work):
    return {(kind, key) for kind, key in work if not any(kind in g.access and g.begin <= key < g.end for g in grants)}


def populate(server, layout):
    """Returns the active teams and all stored keys.  Authentication is permissive afterwards."""
    teams = [Team(i, lambda *parts: layout[0] + layout[1].join(parts)) for i in range(TEAMS + 2)]
    stored = {key for team in teams for key in team.stored | {key for _, key in team.used}}
    client, teams = claviger.Client(server), teams[:TEAMS]
    send(client, {('WRITE', key) for key in stored})
    console.Client(server, path=server.socket_path).ask(
        "CREATE USER root PASSWORD 'root' IN ROLE root; AUTH ENABLE PERMISSIVE")
    sql = console.Client(server)
    for team in teams:
        if RANDOM.random() < 0.3:
            team.used.add(('READ', RANDOM.choice(sorted(RANDOM.choice(teams).stored))))
        sql.ask("CREATE USER %s PASSWORD 'p'" % team.user)
        own = client.with_token(call(client, 'Auth/Authenticate', name=team.user, password='p').token)
        send(own, team.used)
        # items are reported in the order of their kinds, so this one arrives last
        claviger.error_of(lambda: call(own, 'KV/Compact', revision=1))
    assert claviger.wait_until(lambda: len(sql.ask("SELECT 1 FROM usage WHERE access = 'clav_compact'")) == TEAMS, 60)
    return teams, stored


def judge(team, grants, stored, problems, figures):
    granted = [grant for grant in grants if not grant.is_offer]
    touched, foreign = {key for _, key in team.used}, set()
    for grant in granted:
        opened = {key for key in stored if grant.begin <= key < grant.end}
        foreign |= {(kind, key) for kind in KINDS if kind in grant.access for key in opened - team.stored} - team.used
        said, real = re.search(r'opens (up to )?(\d+) stored', grant.comment), len(opened - touched)
        if not said or int(said[2]) < real or (int(said[2]) > real and not said[1]):
            problems['count'].append('%s opens %d' % (grant, real))
    problems['foreign'] += ['%s: %s' % (team.user, pair) for pair in sorted(foreign)[:1]]
    problems['lost'] += map(str, refused(grants, team.used))
    figures.update({'roles': 1, 'roles that open foreign keys': int(bool(foreign)), 'new requests': len(team.new),
                    'new refused': len(refused(granted, team.new)), 'new refused with offers': len(refused(grants, team.new)),
                    'recorded requests': len(team.used), 'recorded refused': len(refused(granted, team.used))})


def check_enforced(server, teams, problems):
    """Each team keeps a random range for good, and gets all keys for a day."""
    sql, bounds = console.Client(server), {}
    sql.ask('CREATE ROLE lent; GRANT READWRITE ON ALL KEYS TO lent')
    for team in teams:
        bounds[team] = RANDOM.choice(KINDS), *sorted(RANDOM.sample(sorted(team.stored), 2))
        sql.ask("CREATE ROLE r{0}; GRANT {1} ON RANGE '{2}' TO '{3}' TO r{0}; GRANT r{0} TO {0}; GRANT lent TO {0} UNTIL '1 day'"
                .format(team.user, *bounds[team]))
    sql.ask('AUTH ENABLE FORCE')
    for team, grants in suggestions(server, teams):
        access, begin, end = bounds[team]
        problems['exceeds'] += [str(g) for g in grants
                                if not g.is_offer and not (g.access == access and begin <= g.begin and g.end <= end)]


def main():
    problems, short, long = collections.defaultdict(list), collections.Counter(), collections.Counter()
    for number in range(ROUNDS):
        layout, server = LAYOUTS[number % len(LAYOUTS)], console.Server().start()
        teams, stored = populate(server, layout)
        began = time.monotonic()
        found = list(suggestions(server, teams[:8]))
        print('# %d keys, %d suggestions in %.2f s' % (len(stored), len(found), time.monotonic() - began))
        for team, grants in found:
            judge(team, grants, stored, problems, long if layout == LAYOUTS[-1] else short)
        check_enforced(server, teams[:8], problems)
        server.stop()
    print('# seed %d: %s\n# with truncated keys: %s' % (SEED, dict(short), dict(long)))
    TAP.is_empty(problems['foreign'], "no suggested role grants access to another team's key")
    TAP.is_empty(problems['count'], 'each suggested grant states how many unused keys it exposes')
    TAP.is_empty(problems['lost'], 'each recorded request is granted or offered')
    TAP.is_empty(problems['exceeds'],
                 "with authentication on, no suggested role exceeds the user's permanent permissions")
    TAP.ok(short['new refused'] < short['new requests'] / 4, 'the suggested roles permit most future requests')
    TAP.ok(short['new refused with offers'] < short['new requests'] / 20,
           'the suggested roles with their optional grants permit nearly all future requests')


main()
TAP.done()
