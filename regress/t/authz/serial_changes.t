#!/usr/bin/python3
# check-long: run SCALE=62.5
"""Concurrent statements and RPCs at three members have the results, and leave
the state, of some serial order.

Each round sends a few random changes of the same users and roles at once.  A
model then tries all their orders.
"""
import collections
import concurrent.futures
import itertools
import os
import random

import grpc

import claviger
from claviger import Cluster
from claviger.auth import access

TAP = claviger.Tap()
RANDOM = random.Random(claviger.SEED)
ROUNDS = claviger.scaled(80)
CHANGES_OF_ROUND = 5
USERS, ROLES = ['u', 'v'], ['a', 'b']
ACCESS = {'READ': ['READ'], 'WRITE': ['WRITE'], 'READWRITE': ['READ', 'WRITE']}
REFUSALS = {'42704', '42710', '0LP01'}
DONE, REFUSED, UNKNOWN = 'done', 'refused', 'unknown'

# A state is a set of facts: (user,), (role,), (user, role), (role, 'READ') and
# (role, 'WRITE').  A change needs one fact of each group in `needs`, and none
# of `excludes`.  It removes facts, and then adds facts.
Change = collections.namedtuple(
    'Change', 'request needs excludes removes adds', defaults=[()] * 4
)


def run_on_model(state, change):
    """The next state, or None if the change is refused."""
    if not all(
        state.intersection(group) for group in change.needs
    ) or state.intersection(change.excludes):
        return None
    dropped = {fact[0] for fact in change.removes if len(fact) == 1}
    return {
        fact
        for fact in state
        if fact not in change.removes and not dropped.intersection(fact)
    }.union(change.adds)


def can_end_in(final, state, outcomes):
    """Is there an order of the (change, outcome) pairs that leads from the
    state to the final one?"""
    for i, (change, outcome) in enumerate(outcomes):
        after, rest = (
            run_on_model(state, change),
            outcomes[:i] + outcomes[i + 1 :],
        )
        if (
            after is not None
            and outcome != REFUSED
            and can_end_in(final, after, rest)
        ):
            return True
        if (
            outcome == UNKNOWN or outcome == REFUSED and after is None
        ) and can_end_in(final, state, rest):
            return True
    return not outcomes and state == final


def facts(*lists):
    return list(itertools.product(*lists))


def each(*lists):
    return [[fact] for fact in facts(*lists)]


def random_change():
    """A request is a statement, or an RPC with its fields."""
    users, roles = (
        RANDOM.sample(names, RANDOM.randint(1, 2)) for names in (USERS, ROLES)
    )
    user, role, to, of = users[0], roles[0], ', '.join(users), ', '.join(roles)
    access = RANDOM.choice(list(ACCESS))
    both = facts([role], ACCESS['READWRITE'])
    changes = (
        4
        * [
            Change(
                f"GRANT {access} ON KEY 'k' TO {of}",
                each(roles),
                adds=facts(roles, ACCESS[access]),
            ),
            Change(
                f"REVOKE {access} ON KEY 'k' FROM {of}",
                [facts([r], ACCESS[access]) for r in roles],
                removes=facts(roles, ACCESS[access]),
            ),
        ]
        + 2
        * [
            Change(
                f'GRANT {of} TO {to}',
                each(users + roles),
                adds=facts(users, roles),
            ),
            Change(
                f'REVOKE {of} FROM {to}',
                each(users, roles),
                removes=facts(users, roles),
            ),
            Change(f'CREATE ROLE IF NOT EXISTS {of}', adds=facts(roles)),
            Change(f'CREATE USER IF NOT EXISTS {user}', adds=[(user,)]),
        ]
        + [
            Change(
                f"GRANT {of} TO {to} UNTIL '2099-01-01'",
                each(users + roles),
                adds=facts(users, roles),
            ),
            Change(
                f'CREATE ROLE {of}', excludes=facts(roles), adds=facts(roles)
            ),
            Change(f'DROP ROLE {role}', each([role]), removes=[(role,)]),
            Change(
                (
                    'RoleGrantPermission',
                    dict(name=role, perm=dict(permType=access, key=b'k')),
                ),
                each([role]),
                removes=both,
                adds=facts([role], ACCESS[access]),
            ),
            Change(
                ('RoleRevokePermission', dict(role=role, key=b'k')),
                [both],
                removes=both,
            ),
            Change(
                ('UserGrantRole', dict(user=user, role=role)),
                each([user, role]),
                adds=[(user, role)],
            ),
            Change(
                ('UserRevokeRole', dict(name=user, role=role)),
                [[(user, role)]],
                removes=[(user, role)],
            ),
            Change(
                ('RoleAdd', dict(name=role)), excludes=[(role,)], adds=[(role,)]
            ),
            Change(
                ('RoleDelete', dict(role=role)), each([role]), removes=[(role,)]
            ),
            Change(
                ('UserDelete', dict(name=user)), each([user]), removes=[(user,)]
            ),
            Change(
                f"CREATE USER {user} PASSWORD 'pw' IN ROLE {of}",
                each(roles),
                [(user,)],
                adds=[(user,)] + facts([user], roles),
            ),
            Change(f'DROP ROLE {of}', each(roles), removes=facts(roles)),
            Change(f'DROP USER {to}', each(users), removes=facts(users)),
        ]
    )
    return RANDOM.choice(changes)


def send(member, session, change):
    """The outcome is unknown after a timeout or an election, which a busy
    machine can cause."""
    if isinstance(change.request, str):
        sqlstate = session.error(change.request)
        assert sqlstate not in ('XX000', '40003', '22023', '42501', '42601'), (
            change.request,
            sqlstate,
        )
        return (
            DONE
            if sqlstate is None
            else (REFUSED if sqlstate in REFUSALS else UNKNOWN)
        )
    try:
        member.call('Auth/' + change.request[0], **change.request[1])
        return DONE
    except grpc.RpcError as error:
        return (
            REFUSED
            if error.code() == grpc.StatusCode.FAILED_PRECONDITION
            else UNKNOWN
        )


def read_state(session):
    state = set()
    for (line,) in session.ask('DUMP PERMISSIONS'):
        words = line.rstrip(';').split()
        if words[0] == 'CREATE':
            state.add((words[2],))
        elif words[0] == 'GRANT':
            state.update(
                facts(words[-1:], ACCESS[words[1]])
                if words[2] == 'ON'
                else [(words[3], words[1])]
            )
    return {fact for fact in state if fact[0] in USERS + ROLES}


def test_random_rounds(cluster):
    members = [cluster[i % 3] for i in range(CHANGES_OF_ROUND)]
    sessions = [member.console() for member in members]
    state, wrong, counts = set(), [], collections.Counter()
    with concurrent.futures.ThreadPoolExecutor(len(members)) as pool:
        for _ in range(ROUNDS):
            changes = [random_change() for _ in members]
            outcomes = list(pool.map(send, members, sessions, changes))
            if UNKNOWN in outcomes:
                cluster.wait_applied()
            before, state = state, read_state(RANDOM.choice(sessions))
            counts.update(outcomes)
            if not can_end_in(state, before, list(zip(changes, outcomes))):
                wrong.append(
                    (
                        before,
                        [change.request for change in changes],
                        outcomes,
                        state,
                    )
                )
    TAP.ok(
        not wrong,
        'concurrent changes are equivalent to some serial order',
        f'{len(wrong)} have none, such as {wrong[:1]}',
    )
    TAP.ok(
        counts[DONE] > ROUNDS
        and counts[REFUSED] > ROUNDS / 2
        and counts[UNKNOWN] < ROUNDS / 4,
        f'enough random changes succeed and are refused: {dict(counts)}',
    )
    TAP.equal(
        [read_state(session) for session in sessions[:3]],
        [state] * 3,
        'all members have the same users and roles after concurrent changes',
    )


def test_no_revoke_is_lost(cluster):
    sessions = [member.console() for member in cluster]
    sessions[2].ask('CREATE ROLE IF NOT EXISTS r')
    left = []
    for _ in range(10):
        sessions[2].ask("GRANT ALL ON PREFIX '/a/' TO r")
        for session, kind in zip(sessions, ('READ', 'WRITE')):
            session.send(f"REVOKE {kind} ON PREFIX '/a/' FROM r")
        for session in sessions[:2]:
            session.rows()
        left += sessions[2].ask(
            "SELECT access FROM permissions WHERE role = 'r'"
        )
    TAP.equal(
        left, [], 'concurrent REVOKE READ and REVOKE WRITE both take effect'
    )


def test_all_or_nothing(cluster):
    session = cluster[0].console()
    session.ask(
        "CREATE ROLE p, q; CREATE USER ann PASSWORD 'ann' IN ROLE p, q; CREATE USER bob; "
        "GRANT ALL ON KEY 'k' TO p, q; REVOKE WRITE ON KEY 'k' FROM p, q"
    )
    token = cluster[0].login('ann', 'ann')
    TAP.equal(
        access.reads(cluster[:1], token) + access.writes(cluster[:1], token),
        [None, access.DENIED],
        'statements with several parts take effect',
    )
    before = session.ask('DUMP PERMISSIONS')
    for statement, error in (
        ('CREATE ROLE fresh, p', '42710: role "p" already exists'),
        (
            'CREATE USER fresh IN ROLE p, typo',
            '42704: role "typo" does not exist',
        ),
        ('DROP USER ann, typo', '42704: user "typo" does not exist'),
        ('DROP USER ann, root', '22023: the user root must keep the role root'),
        ('DROP ROLE p, p', '42704: role "p" does not exist'),
        ('GRANT p TO bob, typo', '42704: user "typo" does not exist'),
        (
            'REVOKE p FROM ann, bob',
            '0LP01: the user "bob" does not have the role "p"',
        ),
        (
            "GRANT WRITE ON KEY 'k' TO p, typo",
            '42704: role "typo" does not exist',
        ),
        (
            "REVOKE READ ON KEY 'k' FROM p, typo",
            '0LP01: role "typo" does not exist',
        ),
    ):
        TAP.equal(
            (cluster[0].ask(statement), session.ask('DUMP PERMISSIONS')),
            (error, before),
            statement + ' fails and changes nothing',
        )
    session.ask(
        'DROP USER IF EXISTS typo, ann, bob; CREATE ROLE clav_status; DROP ROLE p, clav_status, q'
    )
    TAP.equal(
        access.reads(cluster[:1], token),
        [access.BAD_TOKEN],
        'DROP USER with several names invalidates their tokens',
    )


def test_audit(cluster):
    """Each part has the event of the corresponding call of etcd's API."""
    cluster[0].console().ask(
        "CREATE ROLE x, y; CREATE USER eve PASSWORD 'pw' IN ROLE x; GRANT ALL ON KEY 'k' TO y; "
        "REVOKE WRITE ON KEY 'k' FROM y; DROP USER eve"
    )
    claviger.audit_events(
        cluster[0].audit, rpc='Auth/UserDelete', target_user='eve'
    )
    events = claviger.audit_events(cluster[0].audit, **{'class': 'auth'})[-7:]
    TAP.equal(
        [
            ' '.join(
                filter(
                    None,
                    map(
                        event.get,
                        ('rpc', 'target_user', 'target_role', 'permission'),
                    ),
                )
            )
            for event in events
        ],
        [
            'Auth/RoleAdd x',
            'Auth/RoleAdd y',
            'Auth/UserAdd eve',
            'Auth/UserGrantRole eve x',
            'Auth/RoleGrantPermission y readwrite',
            'Auth/RoleRevokePermission y write',
            'Auth/UserDelete eve',
        ],
        'each part of a statement has its own audit event',
    )


def test_audit_of_many_parts(cluster):
    """More parts than a connection's queue of events can hold."""
    session = cluster[0].console()
    session.ask(
        'CREATE ROLE %s; CREATE ROLE last_one'
        % ', '.join('many%d' % i for i in range(3000))
    )
    TAP.ok(
        claviger.audit_events(cluster[0].audit, target_role='last_one')
        and claviger.metric(cluster[0], 'claviger_audit_lost_total') == 0,
        'a long statement loses no audit events',
    )


def start(size):
    cluster = Cluster(size, ['--election-timeout=2000'], console=True)
    for member in cluster:
        member.audit = os.path.join(member.dir, 'audit')
        member.args += ['--modules=audit_log only=auth file=' + member.audit]
    cluster.start().enable_auth()
    return cluster


def main():
    cluster = start(3)
    for test in (
        test_no_revoke_is_lost,
        test_random_rounds,
        test_all_or_nothing,
        test_audit,
        test_audit_of_many_parts,
    ):
        test(cluster)
    cluster.stop()
    TAP.done()


main()
