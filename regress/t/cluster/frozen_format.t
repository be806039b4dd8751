#!/usr/bin/python3
# check-long: only
# check-long: run SCALE=5
"""The previous data format is frozen: a member of the real previous release and
one of this build make the same of any log, and accept the same credentials.

Random requests of all kinds go to both members.  They use few names, so that
they collide, and those that fail reach apply as well.  The oracle is the
corruption check, which runs all the time.
"""
import collections
import random

import grpc

import claviger
from claviger import op_put, write
from claviger.auth import people
from claviger.client import console
from claviger.server import catchup, releases

TAP = claviger.Tap()
RNG = random.Random(claviger.SEED)
STEPS = claviger.scaled(3000)
SSO, STORED = people.Issuer('sso'), people.Issuer('stored')
SUBJECTS = ('ann', 'eva', 'n' * 40)
# The directory authenticates the others, and gives eva the name ad:eva.
PASSWORD_USERS = ('ann', 'n' * 40, 'sso:ann')
USERS = (*SUBJECTS, *('sso:' + name for name in SUBJECTS), 'ad:eva')
ROLES = ('dev', 'prod', 'dev', 'prod', 'root', 'clav_console')
PREFIXES = ('/dev/', '/prod/', '/')
LEASES = (1, 2, 3, 4)
ARGS = [
    '--corrupt-check-time=10ms',
    '--max-leases-per-user=2',
    '--token-max-per-user=3',
    '--hba-file='
    + write(
        'hba',
        'local root trust\nhost root all password\n'
        + SSO.rule('map=sso roles_claim=groups')
        + STORED.rule('stored_user=on')
        + 'host %s all password\n' % ','.join(PASSWORD_USERS)
        + people.directory_rule('ad', eva='dev'),
    ),
    '--ident-file='
    + write(
        'ident',
        'sso group:console +clav_console\n'
        + people.prefix_map('sso')
        + people.prefix_map('ad'),
    ),
]
STATEMENTS = (
    'DROP ROLE {role}',
    *[
        "CREATE ROLE IF NOT EXISTS {role};"
        "GRANT READWRITE ON PREFIX '{prefix}' TO {role}"
    ]
    * 5,
    "REVOKE WRITE ON PREFIX '{prefix}' FROM {role}",
    'CREATE USER IF NOT EXISTS "{user}"',
    'CREATE USER "{user}" NOLOGIN',
    *['DROP USER "{user}"'] * 3,
    *['ALTER USER "{user}" PASSWORD \'pw\' RETAIN CURRENT PASSWORD'] * 2,
    'ALTER USER "{user}" DISCARD OLD PASSWORD',
    'ALTER USER "{user}" NOLOGIN',
    *['ALTER USER "{user}" LOGIN'] * 2,
    'GRANT {role} TO "{user}"',
    'GRANT {role} TO "{user}" UNTIL \'1 second\'',
    *['REVOKE {role} FROM "{user}"'] * 2,
    "ALTER PREFIX '{prefix}' LIMIT {number}",
    "ALTER PREFIX '{prefix}' LIMIT NONE",
    'DISCARD USAGE',
    'DISCARD USAGE FOR USER "{user}"',
    "REVOKE TOKEN SECRET '{token}'",
    "APPLY PERMISSIONS $$ MANAGE USERS LIKE '{user}' $$",
    "APPLY PERMISSIONS $$ MANAGE USERS LIKE '{user}';"
    ' CREATE USER "{user}" IN ROLE {role} $$',
    'AUTH ENABLE PERMISSIVE; AUTH ENABLE FORCE',
)
# these need the new format
REFUSED_STATEMENTS = (
    'ALTER USER "{user}" RATE LIMIT 100000',
    'ALTER ROLE {role} RATE LIMIT 100000',
    'FINALIZE UPGRADE',
)
tokens = collections.deque([SSO.token('ann', 'dev')], maxlen=8)


class Member(releases.RealUpgradable):
    def injections(self):
        return list(claviger.NO_PRECHECK.values())


def some_key():
    return RNG.choice(PREFIXES) + 'k' * RNG.randrange(4)


def run_statement(member, text):
    consoles[member].ask(
        text.format(
            user=RNG.choice(USERS),
            role=RNG.choice(ROLES),
            prefix=RNG.choice(PREFIXES),
            number=RNG.randrange(3000),
            token=RNG.choice(tokens),
        )
    )


# ---- the other requests ----


def get_jwt(member):
    groups = RNG.sample(('dev', 'prod', 'console'), RNG.randint(1, 3))
    tokens.append(SSO.token(RNG.choice(SUBJECTS), *groups))


def get_jwt_of_stored_user(member):
    tokens.append(STORED.token(RNG.choice(USERS)))


def log_in(member):
    tokens.append(member.login(RNG.choice((*PASSWORD_USERS, 'eva')), 'pw'))


def renew_user(member):
    name = RNG.choice(PASSWORD_USERS)
    consoles[member].ask(
        'CREATE ROLE IF NOT EXISTS dev, prod;'
        'DROP USER IF EXISTS "{0}"; CREATE USER "{0}" PASSWORD \'pw\' '
        'IN ROLE dev, prod, clav_console'.format(name)
    )
    tokens.append(member.login(name, 'pw'))


def log_out(member):
    tokens.append(SSO.token(RNG.choice(SUBJECTS), 'console', 'dev'))
    token = RNG.choice((tokens[-1], RNG.choice(tokens)))
    session = console.Client(member, 'token', token)
    try:
        session.ask('LOGOUT')
    finally:
        session.close()


def put(member):
    member.put(
        some_key(),
        bytes(RNG.randrange(100)),
        lease=RNG.choice((0, RNG.choice(LEASES))),
        token=RNG.choice(tokens),
    )


def copy_value(member):
    member.call(
        'KV/Txn',
        success=[op_put(some_key().encode(), ignore_value=True)],
        token=RNG.choice(tokens),
    )


def delete(member):
    member.delete(some_key(), token=RNG.choice(tokens))


def compact(member):
    member.call('KV/Compact', revision=member.range('x').header.revision)


def grant_lease(member):
    member.grant_lease(ID=RNG.choice(LEASES), token=RNG.choice(tokens))


def revoke_lease(member):
    member.revoke_lease(RNG.choice(LEASES), token=RNG.choice(tokens))


def delete_user(member):
    member.call('Auth/UserDelete', name=RNG.choice(USERS))


def grant_role(member):
    member.call(
        'Auth/UserGrantRole', user=RNG.choice(USERS), role=RNG.choice(ROLES)
    )


def change_password(member):
    member.call(
        'Auth/UserChangePassword', name=RNG.choice(USERS), password='pw'
    )


REQUESTS = (
    *[put] * 12,
    *[get_jwt, log_in, renew_user, delete, grant_lease] * 3,
    get_jwt_of_stored_user,
    log_out,
    copy_value,
    compact,
    revoke_lease,
    delete_user,
    grant_role,
    change_password,
)


def succeeds(member, step):
    try:
        if callable(step):
            step(member)
        else:
            run_statement(member, step)
        return True
    except (grpc.RpcError, console.Refused):
        return False


def disagreement():
    """What the members let a token read, unless they agree.  The old member is
    asked twice, because a role may expire meanwhile.

    This also forgets invalid tokens, which would cause most requests to fail.
    """
    token = RNG.choice(tokens)
    old, new, again = (
        people.readable(member, token=token) for member in (OLD, NEW, OLD)
    )
    if old is None and len(tokens) > 1:
        tokens.remove(token)
    return (old, new) if old == again != new else None


def counted(name):
    return [
        claviger.metric(member, 'claviger_corruption_checks_%s' % name)
        for member in cluster
    ]


cluster = claviger.Cluster(2, releases.ARGS + ARGS, kind=Member).start()
OLD, NEW = cluster
cluster.enable_auth()
NEW.switch(releases.NEWEST)
cluster.leader()
consoles = {member: member.console() for member in cluster}
consoles[OLD].ask(people.ROLES)

succeeded, disagreements = set(), []
for number in range(STEPS):
    member = RNG.choice(cluster)
    step = RNG.choice(REQUESTS + STATEMENTS + REFUSED_STATEMENTS)
    if succeeds(member, step):
        succeeded.add((member, step))
    if answers := disagreement():
        disagreements.append('step %d: %r and %r' % (number, *answers))
    if number % 10 == 0 and any(counted('failed_total')):
        break

TAP.equal(
    counted('failed_total'), [0, 0], 'no corruption check finds a difference'
)
TAP.ok(
    min(counted('total')) > STEPS / 100, 'the releases were compared many times'
)
TAP.ok(catchup.are_equal(cluster), 'the releases compute the same Hash')
TAP.is_empty(disagreements, 'a token has the same access at both members')
TAP.is_empty(
    [
        '%s: %s' % (member, getattr(step, '__name__', step))
        for member in cluster
        for step in {*REQUESTS, *STATEMENTS, *REFUSED_STATEMENTS}
        if ((member, step) in succeeded) == (step in REFUSED_STATEMENTS)
    ],
    'each request has succeeded at each member, unless it needs the new format',
)
TAP.done()
