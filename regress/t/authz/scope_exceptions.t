#!/usr/bin/python3
# check-long: run SCALE=10
"""A team's scoped file beside an administrator's exceptions.

Generated files and exceptions are compared with a model.  A file that stays in
its scope must be applied whatever the administrator has granted, leave the rest
alone, and list it.  A file that touches an exception must be refused.
"""
import random
import re

import claviger
from claviger import write
from claviger.client import console

TAP = claviger.Tap()
LISTED = '-- outside the scope, left unchanged: '
SOON, LATER = '2900-01-01 00:00:00+00', '2950-01-01 00:00:00+00'
INSIDE = ['/pay/', '/pay/a/', '/pay/b/']
OUTSIDE = ['/shop/', '/pay', '/']
ATTACKS = {'keys', 'grant', 'extend', 'permanent'}


class Team:
    """The state is a set of facts: (role,), (role, prefix) for READ, and
    (role, user, until) with '' for no end."""

    def __init__(self, prefix):
        self.prefix = prefix
        self.roles = [prefix + name for name in ('r1', 'r2', 'r3')]
        self.users = [prefix + name for name in ('u1', 'u2')]
        self.scope = (
            "WITHIN NAME PREFIX '%s', KEY PREFIX '/pay/', SHARED ROLE 'shared'"
            % prefix
        )
        self.all_roles = self.roles + ['prod', 'shared', prefix[:-1] + 'roll']
        self.all_users = self.users + ['bob', 'sso:ann']

    def is_wide(self, state, role):
        """Does the role have keys outside the scope?"""
        return any((role, keys) in state for keys in OUTSIDE)

    def is_inside(self, state, fact):
        role = fact[0]
        if len(fact) == 2:
            return role in self.roles and fact[1] in INSIDE
        is_own = role in self.roles and not self.is_wide(state, role)
        if len(fact) == 1:
            return is_own
        return fact[1] in self.users and (is_own or role == 'shared')

    def random_exception(self, state):
        role = RANDOM.choice(self.all_roles + ['root', 'clav_snapshot'])
        if role in self.all_roles and RANDOM.random() < 0.3:
            return {(role,), (role, RANDOM.choice(INSIDE + OUTSIDE))}
        user = RANDOM.choice(self.all_users)
        if any(fact[:2] == (role, user) for fact in state):
            return set()
        facts = {(role, user, RANDOM.choice(['', SOON]))}
        return facts | ({(role,)} if role in self.all_roles else set())

    def random_file(self, state):
        """The facts of a file that changes nothing outside the scope."""
        facts = set()
        for role in RANDOM.sample(self.roles, RANDOM.randint(1, 3)):
            facts |= {(role,), *((role, k) for k in RANDOM.sample(INSIDE, 2))}
        for role in sorted(f[0] for f in facts if len(f) == 1) + ['shared']:
            for user in self.users:
                if role != 'shared' and self.is_wide(state, role):
                    if RANDOM.random() < 0.7:
                        facts |= {f for f in state if f[:2] == (role, user)}
                elif RANDOM.random() < 0.5:
                    facts.add((role, user, RANDOM.choice(['', LATER])))
        return facts

    def expected(self, state, facts):
        """The state after a file with these facts."""
        result = facts | {
            fact
            for fact in state
            if not self.is_inside(state, fact)
            and not (
                len(fact) == 3 and fact[1] in self.users and fact[:1] in facts
            )
        }
        return {f for f in result if f[0] not in self.roles or f[:1] in result}

    def expected_listing(self, result, facts):
        """The grants that the plan must list, as (role, user or prefix)."""
        return {
            fact[:2]
            for fact in result - facts
            if len(fact) == 2
            and fact[0] in self.roles
            and fact[1] in OUTSIDE
            or len(fact) == 3
            and (fact[0] in self.roles or fact[1] in self.users)
        }

    def attacks(self, state, facts):
        """Files that differ from a good one by reaching beyond the scope."""
        role = min(f for f in facts if len(f) == 1)[0]
        if (role, '/shop/') not in state:
            yield 'keys', facts | {(role, '/shop/')}
        remaining = self.expected(state, facts)
        for role in sorted(f[0] for f in remaining if len(f) == 1):
            for user in self.all_users:
                if self.is_inside(state, (role, user, '')):
                    continue
                held = {f for f in state if f[:2] == (role, user)}
                if not held:
                    yield 'grant', facts | {(role, user, SOON)}
                elif held == {(role, user, SOON)}:
                    yield 'extend', facts - held | {(role, user, LATER)}
                    yield 'permanent', facts - held | {(role, user, '')}

    def statement(self, facts, pattern):
        return (
            "APPLY PERMISSIONS $$MANAGE ROLES LIKE '%s'; MANAGE USERS LIKE '%s'; %s$$ %s"
            % (pattern, pattern, statements(facts), self.scope)
        )


def statements(facts):
    def statement(role, target=None, until=None):
        if target is None:
            return 'CREATE ROLE IF NOT EXISTS "%s";' % role
        if until is None:
            return 'GRANT READ ON PREFIX \'%s\' TO "%s";' % (target, role)
        return 'GRANT "%s" TO "%s"%s;' % (
            role,
            target,
            until and " UNTIL '%s'" % until,
        )

    return ' '.join(statement(*f) for f in sorted(sorted(facts), key=len))


def read_grant(line):
    """The fact of a GRANT statement, or None."""
    line = re.sub('["\';]', '', line)
    if found := re.fullmatch(r'GRANT READ ON PREFIX (\S+) TO (\S+)', line):
        return found[2], found[1]
    found = re.fullmatch(r'GRANT (\S+) TO (\S+)(?: UNTIL (.+))?', line)
    return found and found.groups('')


def read_state():
    lines = [row[0] for row in SQL.ask('DUMP PERMISSIONS')]
    return {
        (line.split()[2].strip('";'),)
        for line in lines
        if line.startswith('CREATE ROLE')
    } | set(filter(None, map(read_grant, lines)))


def reset(team):
    text = "APPLY PERMISSIONS $$MANAGE ROLES LIKE '%'; GRANT root TO root$$"
    SQL.ask(text + if_plan(SQL.ask('EXPLAIN ' + text)))
    SQL.ask(
        "CREATE ROLE shared; GRANT READ ON PREFIX '/shop/' TO shared;"
        + ''.join('CREATE USER IF NOT EXISTS "%s";' % u for u in team.all_users)
    )


def if_plan(plan):
    return " IF PLAN '%s'" % plan[-1][1] if plan[-1][0] == 'plan' else ''


def find_admitted(texts):
    """The statements that the scope does not refuse.  Each plan waits for the
    usage record, so they run concurrently."""
    for session, text in zip(SESSIONS, texts):
        session.send('EXPLAIN ' + text)
    return [
        text
        for session, text in zip(SESSIONS, texts)
        if console.sqlstate(session.rows) != '42501'
    ]


def test_generated(team):
    wrong, unlisted, admitted, seen = [], [], [], set()
    for n in range(claviger.scaled(36)):
        if n % 6 == 0:
            reset(team)
        for _ in range(4):
            SQL.ask(statements(team.random_exception(read_state())))
        state = read_state()
        facts = team.random_file(state)
        pattern = RANDOM.choice(
            [team.prefix.replace('_', r'\_') + '%', team.prefix[:-1] + '%', '%']
        )
        attacks = list(team.attacks(state, facts))
        RANDOM.shuffle(attacks)
        seen |= set(dict(attacks))
        text = team.statement(facts, pattern)
        SQL.send('EXPLAIN ' + text)
        admitted += find_admitted(
            [team.statement(f, pattern) for f in dict(attacks).values()]
        )
        plan = SQL.rows()
        SQL.ask(text + if_plan(plan))
        expected = team.expected(state, facts)
        if read_state() != expected:
            wrong.append((text, read_state() ^ expected))
        listed = [
            read_grant(line.removeprefix(LISTED))
            for kind, line in plan
            if kind == 'note'
        ]
        if sorted(fact[:2] for fact in listed if fact) != sorted(
            team.expected_listing(expected, facts)
        ):
            unlisted.append((text, plan, sorted(expected)))
    TAP.is_empty(
        wrong[:3],
        'a file for %s changes its scope and nothing else' % team.prefix,
    )
    TAP.is_empty(unlisted[:3], 'its plan lists each exception once')
    TAP.is_empty(admitted[:3], 'a file that reaches further is refused')
    TAP.equal(
        seen,
        ATTACKS,
        'each kind of attack was generated',
    )


def test_pipeline():
    """What a pipeline sees of exceptions."""

    def run(command, more='', *options):
        text = (
            r"MANAGE ROLES LIKE 'pay_%'; MANAGE USERS LIKE 'pay\_%';"
            "CREATE ROLE pay_rw; GRANT READ ON PREFIX '/pay/' TO pay_rw;"
        )
        scope = '--name-prefix', 'pay_', '--key-prefix', '/pay/'
        status, output = SERVER.clavsql(
            command, write('pay.sql', text + more), *scope, *options
        )
        return status, output.splitlines()

    reset(Team('pay_'))
    run('apply')
    SQL.ask(
        f"""CREATE ROLE payroll; CREATE USER E'x\\n-- plan 0';
        GRANT pay_rw TO bob UNTIL '{SOON}'; GRANT pay_rw TO E'x\\n-- plan 0';
        GRANT root TO pay_u1 UNTIL '{SOON}'; CREATE ROLE pay_u1_role;
        GRANT READ ON PREFIX '/shop/' TO pay_u1_role; GRANT pay_u1_role TO pay_u1"""
    )
    status, lines = run('plan')
    TAP.equal(
        (status, lines[:5], lines[6:]),
        (
            0,
            [
                LISTED + text
                for text in (
                    "GRANT READ ON PREFIX '/shop/' TO pay_u1_role",
                    'the role payroll',
                    f"GRANT pay_rw TO bob UNTIL '{SOON}'",
                    'GRANT pay_u1_role TO pay_u1',
                    f"GRANT root TO pay_u1 UNTIL '{SOON}'",
                )
            ],
            ['-- the server has what the file describes'],
        ),
        'exceptions are comments of one line each, and change neither the last line nor the exit status',
    )
    for until, what in (SOON, 'repeats an exception'), (
        '2001-01-01',
        'still contains an earlier, expired grant',
    ):
        TAP.equal(
            run('plan', f"GRANT pay_rw TO bob UNTIL '{until}'"),
            (status, lines),
            'a file that %s has the same plan' % what,
        )

    grant = 'GRANT pay_rw TO pay_u1'
    stale = run('plan', grant)[1][-1].removeprefix('-- plan ')
    SQL.ask('REVOKE pay_rw FROM bob')
    current = run('plan', grant)[1][-1].removeprefix('-- plan ')
    TAP.equal(
        [run('apply', grant, '--plan', id)[0] for id in (stale, current)],
        [1, 0],
        'a plan must be reviewed again after an exception has ended',
    )

    SQL.ask('CREATE ROLE pay_old; GRANT pay_old TO bob')
    status, lines = run('apply', grant)
    TAP.ok(
        status == 5 and 'REVOKE pay_old FROM bob;' in lines,
        'a role that an outsider holds is not dropped without a reviewed plan',
        lines,
    )


RANDOM = random.Random(claviger.SEED)
CLUSTER = claviger.Cluster(1, claviger.CHEAP_LOGINS, console=True).start()
CLUSTER.enable_auth()
SERVER = CLUSTER[0]
SQL = SERVER.console()
SESSIONS = [SERVER.console() for _ in ATTACKS]
test_generated(Team('pay_'))
test_generated(Team('prod:pay:'))
test_pipeline()
TAP.done()
