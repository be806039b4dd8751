#!/usr/bin/python3
# access checks
# build: asan
# check-long: run LONG=1
"""RATE LIMIT slows one user, and costs no lease, no watch and no other user.

A cluster starts with the previous release, which is the real one with LONG=1.
Most checks put a user into a debt of minutes, so that calls wait until the
limit is lifted, however slow the machine is.
"""
import json
import re
import time

import claviger
from claviger import metric, wait_until, write
from claviger.auth import people
from claviger.auth.access import outcome
from claviger.client import console
from claviger.client.httpconn import HttpConn
from claviger.client.rawgrpc import Call, Connection, catch_up, error_of_call
from claviger.server import releases

TAP = claviger.Tap()
SSO, BARE = people.Issuer('sso'), people.Issuer('bare')
REFUSED = 'etcdserver: too many requests'
DELAYED = 'claviger_rate_limit_delayed_total'
RATE = 20
# at that rate, reading this value costs the maximum of ten seconds
LARGE = b'v' * (RATE * 10 * 4096)
MAX_WAITING = 400


def run(statement):
    ROOT.ask(statement)
    MEMBERS.wait_applied()


def refusal_of(statement):
    """The message and hint of a statement's error."""
    try:
        ROOT.ask(statement)
    except console.Refused as error:
        return '%s %s' % (error, error.hint)
    return 'no error'


def add_user(name):
    """Returns a token."""
    run("CREATE USER %s PASSWORD 'p' IN ROLE dev, clav_console" % name)
    return FIRST.login(name, 'p')


def put(connection, token, key='k'):
    return Call(connection, 'KV/Put', token, key=b'/dev/' + key.encode())


def errors(calls):
    return [error_of_call(call) for call in calls]


def introduce(connection, *tokens):
    """Have the backend check the tokens, with a stream that no limit covers."""
    for token in tokens:
        watch = Call(
            connection, 'Watch/Watch', token, create_request={'key': b'/dev/w'}
        )
        assert not watch.next().canceled
    return connection


def connect(*tokens, member=None):
    return introduce(Connection((member or FIRST).port), *tokens)


def stall(alter, token):
    """Set the limit RATE, and run up a debt of 200 s on FIRST.  In a cluster,
    all of these reads start before the first one is answered."""
    run('ALTER %s RATE LIMIT %d' % (alter, RATE))
    connection = connect(token)
    with connection.batch():
        calls = [
            Call(connection, 'KV/Range', token, key=b'/dev/large')
            for _ in range(RATE)
        ]
    assert not any(errors(calls))
    connection.close()


def is_delayed(token, member=None):
    """Does one call wait?  It is then canceled."""
    member = member or FIRST
    connection = connect(token, member=member)
    before = metric(member, DELAYED)
    put(connection, token)
    catch_up(connection)
    connection.close()
    return metric(member, DELAYED) > before


def test_format_8():
    TAP.equal(
        [
            'this needs data format 9' in refusal_of('ALTER ' + statement)
            for statement in ('USER root RATE LIMIT 5', 'ROLE dev RATE LIMIT 5')
        ],
        [True, True],
        'a cluster in format 8 refuses a rate limit, and says why',
    )
    for member in MEMBERS:
        member.put('/dev/k', '')
    for member in FIRST, MEMBERS[2]:
        TAP.ok(
            wait_until(
                lambda: member.console().value(
                    "SELECT count(*) FROM traffic WHERE name = 'root' AND requests > 0"
                )
                == '3'
            ),
            '%s shows the traffic of both releases' % member,
        )


def test_rate():
    """Only lower bounds on time are safe to assert."""
    token = add_user('steady')
    run('ALTER USER steady RATE LIMIT 100')
    connections = [connect(token) for _ in range(4)]
    began = time.monotonic()
    calls = [put(c, token) for _ in range(50) for c in connections]
    TAP.equal(set(errors(calls)), {None}, 'calls beyond the limit succeed')
    TAP.ok(
        time.monotonic() - began >= 0.99,
        'all connections share the limit, after a burst of one second',
    )
    run('ALTER USER steady RATE LIMIT 50')
    began = time.monotonic()
    FIRST.put('/dev/k', b'v' * 4096 * 99, token=token)
    FIRST.get('/dev/none', token=token)
    TAP.ok(time.monotonic() - began >= 1, 'the next call pays for a large put')
    if claviger.LONG:
        TAP.ok(time.monotonic() - began < 2, 'it pays no more than its size')


def test_waiting():
    token, quiet = add_user('noisy'), add_user('quiet')
    lease = FIRST.call('Lease/LeaseGrant', TTL=600, token=token).ID
    stall('USER noisy', token)
    connection = connect(token, quiet)
    refusals = metric(FIRST, 'claviger_rate_limit_refusals_total')
    calls = [put(connection, token, 'n%d' % n) for n in range(MAX_WAITING + 2)]
    TAP.equal(
        errors(calls[MAX_WAITING:]),
        [REFUSED] * 2,
        'a connection refuses calls when 400 wait',
    )
    keepalive = Call(connection, 'Lease/LeaseKeepAlive', token, ID=lease)
    TAP.equal(keepalive.next().TTL, 600, 'the user still renews a lease')
    watch = Call(
        connection, 'Watch/Watch', token, create_request={'key': b'/dev/q'}
    )
    watch.next()
    TAP.equal(
        error_of_call(put(connection, quiet, 'q')),
        None,
        'another user of the connection is served',
    )
    TAP.equal(len(watch.next().events), 1, 'the user still watches')
    TAP.equal(
        [is_delayed(token, member) for member in MEMBERS],
        [True, False, False],
        'each member counts separately',
    )

    other = add_user('other')
    stall('USER other', other)
    others = [put(introduce(connection, other), other) for _ in range(3)]
    TAP.equal(
        errors(calls[MAX_WAITING - 3 : MAX_WAITING]),
        [REFUSED] * 3,
        "another limited user displaces the newest calls of the flood",
    )
    del calls[MAX_WAITING - 3 :]
    calls.pop(0).cancel()
    TAP.equal(
        outcome(
            lambda: FIRST.call(
                'KV/Put', key=b'/dev/n-late', token=token, timeout=3
            )
        ),
        'too many requests',
        'a call is refused before its deadline',
    )
    TAP.equal(
        metric(FIRST, 'claviger_rate_limit_refusals_total') - refusals,
        6,
        'a metric counts the refusals',
    )
    http = HttpConn(FIRST)
    http.http.request(
        'POST',
        '/v3/kv/range',
        json.dumps({'key': 'L2Rldi9r'}),
        {'Authorization': token},
    )
    stream = Call(connection, 'KV/RangeStream', token, key=b'/dev/k')
    catch_up(connection)
    TAP.equal(
        (
            ROOT.value("SELECT count(*) FROM keys WHERE key LIKE '/dev/n%'"),
            {call.status for call in [*calls, *others, stream]},
            http.is_readable(),
            '/dev/n' in str(FIRST.audit_events(user='noisy')),
        ),
        ('0', {None}, False, False),
        'waiting calls, also of streams and JSON, have no effect and no audit event',
    )
    TAP.ok(
        wait_until(
            lambda: ROOT.ask(
                "SELECT 1 FROM traffic WHERE name = 'noisy' AND rate_limit = %d"
                " AND waited_ms >= 1400 AND wait_rate > 0 AND too_many = 6"
                % RATE
            )
        ),
        'traffic shows the limit, the time waited and the refusals',
    )

    run('ALTER USER noisy RATE LIMIT 1000')
    TAP.equal(
        (set(errors([*calls, stream])), http.status()),
        ({None}, 200),
        'a new limit applies to waiting calls, without the old debt',
    )
    TAP.equal(
        ROOT.value("SELECT count(*) FROM keys WHERE key LIKE '/dev/n%'"),
        str(len(calls)),
        'refused and canceled calls are never executed',
    )
    TAP.ok(
        wait_until(lambda: '/dev/n1' in str(FIRST.audit_events(user='noisy'))),
        'the other calls are audited when they start',
    )
    run('REVOKE dev FROM other; ALTER USER other RATE LIMIT NONE')
    TAP.equal(
        set(errors(others)),
        {'etcdserver: permission denied'},
        'a call is denied if it has lost its permission during the wait',
    )


def test_revoked_token():
    token = add_user('leaver')
    stall('USER leaver', token)
    connection = connect(token)
    call = Call(connection, 'KV/Range', token, key=b'/dev/k', serializable=True)
    catch_up(connection)
    run("REVOKE TOKEN SECRET '%s'" % token)
    TAP.equal(
        error_of_call(call),
        'etcdserver: invalid auth token',
        'a waiting call fails as soon as its token is revoked',
    )


def test_console():
    add_user('typist')
    run('ALTER USER typist RATE LIMIT 50')
    session = FIRST.console('typist', 'p')
    began = time.monotonic()
    session.ask("PUT '/dev/k' '%s'" % ('v' * 4096 * 99))
    session.ask("PUT '/dev/k' ''")
    TAP.ok(
        time.monotonic() - began >= 1,
        "the console's next write pays for a large one",
    )


def test_started_calls():
    """A follower runs these calls again, because their lease is unknown."""
    token, follower = add_user('early'), MEMBERS.followers()[0]
    connection = connect(token, member=follower)
    held = follower.points.arm(*claviger.HOLD)
    MEMBERS.leader().console().ask('ALTER USER early RATE LIMIT 1')
    with connection.batch():
        calls = [
            Call(connection, 'KV/Put', token, key=b'/dev/k', lease=12345)
            for _ in range(RATE)
        ]
    catch_up(connection)
    before = metric(follower, DELAYED)
    follower.points.disarm(held)
    TAP.equal(
        (set(errors(calls)), metric(follower, DELAYED) - before),
        ({'etcdserver: requested lease not found'}, 0),
        'a new limit does not delay calls that have started',
    )


def test_roles_and_files():
    token, mate = add_user('team'), add_user('mate')
    run(
        'CREATE ROLE team; GRANT team TO team, mate; ALTER USER team RATE LIMIT 5000'
    )
    stall('ROLE team', token)
    TAP.equal(
        (is_delayed(token), is_delayed(mate)),
        (True, False),
        "a role's limit applies to each user separately, and the lowest one wins",
    )
    TAP.equal(
        ROOT.ask(
            "SELECT u.rate_limit, r.rate_limit FROM users u JOIN roles r USING (name) WHERE name = 'team'"
        ),
        [['5000', str(RATE)]],
        'a user and a role of the same name have separate limits',
    )
    apply = (
        "APPLY PERMISSIONS $$ MANAGE ROLES LIKE 'team'; CREATE ROLE team; %s $$"
    )
    TAP.equal(
        [
            refusal_of(apply % text) == 'no error' or not is_delayed(token)
            for text in (
                'ALTER ROLE team RATE LIMIT NONE',
                'ALTER USER team RATE LIMIT NONE',
                'DROP ROLE team; CREATE ROLE team',
            )
        ],
        [False] * 3,
        'a permissions file cannot remove a limit',
    )
    run('REVOKE team FROM team')
    TAP.ok(not is_delayed(token), 'a user who leaves the role loses its limit')
    TAP.like(
        refusal_of('ALTER ROLE mate RATE LIMIT 5')
        + refusal_of('ALTER USER dev RATE LIMIT 5'),
        'role "mate" does not exist.*Use ALTER USER.*user "dev" does not exist.*Use ALTER ROLE',
        'a hint helps if USER and ROLE are confused',
    )


def test_issuers():
    bob, eve = SSO.token('bob', 'dev'), SSO.token('eve', 'dev')
    pod = BARE.token('pod', 'dev', 'prod')
    for token in bob, eve, pod:
        FIRST.put('/dev/k', '', token=token)
    MEMBERS.wait(
        lambda: ROOT.value(
            "SELECT count(*) FROM users WHERE name IN ('sso:bob', 'pod') AND last_seen IS NOT NULL"
        )
        == '2',
        'the usage record',
    )
    stall('USER "sso:bob"', bob)
    TAP.equal(
        (is_delayed(bob), is_delayed(eve)),
        (True, False),
        'one statement limits a person with a qualified name',
    )
    for rpc in 'KV/Put', 'KV/Range':
        # only a module can check this token, which the member has never seen
        token = SSO.token('bob', 'dev', jti=rpc)
        connection, before = Connection(FIRST.port), metric(FIRST, DELAYED)
        Call(connection, rpc, token, key=b'/dev/k')
        TAP.ok(
            wait_until(lambda: metric(FIRST, DELAYED) > before),
            'the first call of a connection waits too: ' + rpc,
        )
        connection.close()
    TAP.contains(
        refusal_of('ALTER USER "sso:bbo" RATE LIMIT 5'),
        'Check the spelling',
        'a misspelled name is an error',
    )
    hints = [refusal_of('ALTER USER pod RATE LIMIT 5')]
    stall('ROLE prod', pod)
    TAP.ok(
        is_delayed(pod), 'a limit on a role applies to the users of an issuer'
    )
    TAP.ok(
        wait_until(
            lambda: ROOT.ask(
                "SELECT DISTINCT rate_limit FROM traffic WHERE name = 'pod'"
            )
            == [[str(RATE)]]
        ),
        'traffic shows that limit',
    )
    run('ALTER ROLE prod RATE LIMIT NONE; ALTER USER pod NOLOGIN')
    hints.append(refusal_of('ALTER USER pod RATE LIMIT 5'))
    run('ALTER USER pod LOGIN')
    TAP.equal(
        (
            ['Use ALTER ROLE' in hint for hint in hints],
            people.readable(
                FIRST, token=BARE.token('pod', 'dev', iat=int(time.time()) + 2)
            ),
        ),
        ([True, True], 'dev'),
        'limiting an unqualified name fails with a hint, and locks nobody out',
    )


def test_root():
    token = FIRST.login('root', claviger.ROOT_PASSWORD)
    run('CREATE ROLE IF NOT EXISTS root')
    stall('ROLE root', token)
    TAP.ok(is_delayed(token), 'a limit also applies to an administrator')
    FIRST.console().ask('ALTER ROLE root RATE LIMIT NONE')
    TAP.ok(not is_delayed(token), 'root can still log in and lift it')


def test_auth_disable():
    token = add_user('last')
    stall('USER last', token)
    connection = connect(token)
    call = put(connection, token)
    catch_up(connection)
    run('AUTH DISABLE')
    TAP.equal(error_of_call(call), None, 'AUTH DISABLE ends the wait')


def test_connection():
    """A single call leaves a debt of ten seconds here."""
    server = claviger.Cluster(
        1,
        ['--first-request-timeout=3s', '--max-concurrent-streams=10'],
        console=True,
    ).start()[0]
    server.cluster.enable_auth()
    token = server.login('root', claviger.ROOT_PASSWORD)
    server.console().ask('ALTER USER root RATE LIMIT 1')
    server.put('k', b'v' * 50_000, token=token)
    connection = Connection(server.port)
    calls = [put(connection, token) for _ in range(6)]
    TAP.equal(
        error_of_call(calls.pop()),
        REFUSED,
        'waiting calls leave half of max_concurrent_streams free',
    )
    assert Connection(server.port).wait_closed()
    ports = wait_until(
        lambda: re.findall(r'no permitted request.*:(\d+)', server.log_text())
    )
    assert ports
    server.console().ask('ALTER USER root RATE LIMIT NONE')
    TAP.equal(
        (errors(calls), str(connection.socket.getsockname()[1]) in ports),
        ([None] * 5, False),
        'first_request_timeout spares a connection whose calls wait',
    )


MEMBERS = claviger.Cluster(
    3,
    [
        *releases.ARGS,
        *claviger.CHEAP_LOGINS,
        '--hba-file='
        + write(
            'hba',
            'local root trust\nlocal all password\n'
            'host root,+clav_console all password\n'
            + SSO.rule('map=sso roles_claim=groups')
            + BARE.rule(),
        ),
        '--ident-file=' + write('ident', people.prefix_map('sso')),
    ],
    kind=releases.RealIfLong,
    audit=True,
    points=[claviger.HOLD],
).start()
FIRST = MEMBERS[0]
MEMBERS.enable_auth()
for MEMBER in MEMBERS[0], MEMBERS[1]:
    MEMBER.switch(releases.NEWEST)
MEMBERS.leader()
ROOT = FIRST.console()
run(people.ROLES)
test_format_8()
MEMBERS[2].switch(releases.NEWEST)
MEMBERS.leader()
releases.wait_reports(MEMBERS)
run('FINALIZE UPGRADE')
FIRST.put('/dev/large', LARGE)
test_rate()
test_waiting()
test_revoked_token()
test_console()
test_started_calls()
test_roles_and_files()
test_issuers()
test_root()
test_auth_disable()
test_connection()
TAP.done()
