#!/usr/bin/python3
# access checks
"""The console table traffic charges each request to its sender, and the
runbooks "A noisy client" and "A full prefix" work."""
import os
import re
import signal

import claviger
from claviger import op_put, pb, wait_until
from claviger.client import console
from claviger.client.httpconn import HttpConn
from claviger.client.rawgrpc import Call, Connection, error_of_call
from claviger.deployment import document

TAP = claviger.Tap()
REFUSALS = 'denied unauthenticated over_limit no_space too_large too_many invalid evicted'.split()
PUT, RANGE, WATCH = (
    'etcdserverpb.' + name for name in ('KV/Put', 'KV/Range', 'Watch/Watch')
)

server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--max-txn-ops=2',
        '--max-leases-per-user=1',
        '--max-connections-per-user=1',
        '--quota-backend-bytes=1MiB',
    ],
    console=True,
).start()
console.Client(server).ask(
    """CREATE USER root PASSWORD 'root'; CREATE ROLE root; GRANT root TO root;
                              CREATE ROLE app; GRANT READWRITE ON PREFIX '/app/' TO app"""
)
logins = claviger.Client(server)
logins.call('Auth/AuthEnable')
root = console.Client(server)


def add_user(name, roles='app'):
    """Returns a token.  The login is the user's first request."""
    root.ask('''CREATE USER "%s" PASSWORD 'p' IN ROLE %s''' % (name, roles))
    return logins.call('Auth/Authenticate', name=name, password='p').token


def totals(name, columns):
    """Those that are not 0."""
    rows = root.ask(
        "SELECT %s FROM traffic WHERE name = '%s'" % (', '.join(columns), name)
    )
    return {
        column: int(value)
        for row in rows
        for column, value in zip(columns, row)
        if value != '0'
    }


def check(title, name, **expected):
    """The user or address has these totals, and no other refusals."""
    columns = [*expected, *REFUSALS]
    wait_until(lambda: totals(name, columns) == expected, step=0.05)
    TAP.equal(totals(name, columns), expected, title)


def test_shared_connection():
    writer, watcher = add_user('writer'), add_user('watcher')
    assert wait_until(
        lambda: totals('writer', ['sent_bytes'])
        and totals('watcher', ['sent_bytes']),
        step=0.05,
    )
    before = {
        name: totals(name, ['received_bytes', 'sent_bytes'])
        for name in ('writer', 'watcher')
    }
    connection = Connection(server.port, source='127.0.0.2')
    create, put = dict(create_request=dict(key=b'/app/k')), dict(
        key=b'/app/k', value=b'v' * 5000
    )
    watch = Call(connection, WATCH, watcher, **create)
    created, written, event = (
        watch.next(),
        Call(connection, PUT, writer, **put).next(),
        watch.next(),
    )
    for token in None, 'forged':
        assert error_of_call(Call(connection, RANGE, token, key=b'k'))
    assert error_of_call(
        Call(
            connection,
            'Auth/Authenticate',
            name='writer',
            password='wrong',
        )
    )
    os.kill(claviger.backend_of(server, connection.socket), signal.SIGKILL)
    check(
        'a request and its bytes are counted although the backend was killed',
        'writer',
        requests=2,
        received_bytes=before['writer']['received_bytes']
        + pb.PutRequest(**put).ByteSize(),
        sent_bytes=before['writer']['sent_bytes'] + written.ByteSize(),
    )
    check(
        'an open watch and its events are charged to its own user on a shared connection',
        'watcher',
        requests=3,
        received_bytes=before['watcher']['received_bytes']
        + pb.WatchRequest(**create).ByteSize(),
        sent_bytes=before['watcher']['sent_bytes']
        + created.ByteSize()
        + event.ByteSize(),
    )
    check(
        'requests without a valid credential are charged to the address',
        '127.0.0.2',
        requests=3,
        unauthenticated=3,
    )


def test_refusals():
    token = add_user('clumsy')
    client = claviger.Client(server, token=token)
    for method, fields in [
        ('KV/Put', dict(key=b'/app/k', value=b'v' * 3000000)),
        ('KV/Txn', dict(success=[op_put(b'k')] * 3)),
        ('KV/Put', dict(key=b'/other')),
        ('KV/Put', dict(key=b'/app/k', lease=7)),
        ('Lease/LeaseGrant', dict(TTL=900)),
        ('Lease/LeaseGrant', dict(TTL=900)),
        ('KV/Put', dict(key=b'/app/k', value=b'v' * 1100000)),
    ]:
        claviger.error_of(lambda: client.call(method, **fields))
    assert error_of_call(
        Call(Connection(server.port), RANGE, token, key=b'/app/k')
    )
    check(
        'each kind of refusal has its own column',
        'clumsy',
        requests=9,
        too_large=2,
        denied=1,
        invalid=1,
        over_limit=1,
        no_space=1,
        too_many=1,
    )

    token = add_user('curious')
    assert (
        Call(
            Connection(server.port),
            WATCH,
            token,
            create_request=dict(key=b'/other'),
        )
        .next()
        .canceled
    )
    json = HttpConn(server)
    json.headers = {'Authorization': token}
    assert json.post(body={'key': 7}) == 400
    check(
        'a denied watch and malformed JSON count as refusals',
        'curious',
        requests=4,
        denied=1,
        invalid=1,
    )


def test_visibility():
    sessions = []
    for name, roles in (
        ('127.0.0.2', 'clav_console'),
        ('status', 'clav_console, clav_status'),
        ('auditor', 'clav_auditor'),
    ):
        add_user(name, roles)
        sessions.append(console.Client(server, name, 'p'))
    assert wait_until(lambda: totals('auditor', ['requests']), step=0.05)
    query = "SELECT name || ' ' || kind FROM traffic WHERE name IN ('127.0.0.2', 'writer') ORDER BY 1"
    TAP.equal(
        sessions[0].ask(query),
        [['127.0.0.2 user']],
        'an ordinary user sees neither other users nor an address of the same name',
    )
    TAP.equal(
        [session.ask(query) for session in sessions[1:]],
        [[['127.0.0.2 address'], ['127.0.0.2 user'], ['writer user']]] * 2,
        'clav_status and clav_auditor see all traffic',
    )
    TAP.unlike(
        HttpConn(server).get('/metrics').body.decode(),
        r'clumsy|curious|127\.0\.0\.2',
        'the metrics name no user and no address',
    )


def shell(commands):
    """Runs commands of a runbook, and returns their output."""
    return claviger.run(
        'bash',
        '-ec',
        f'''NAME=shop PREFIX=/shop/
        sql() {{ CLAVIGER_PASSWORD=root {claviger.BINDIR}/clavsql -h {server.dir} -p {server.console_port} -U root <<<"$1"; }}
        export ETCDCTL_ENDPOINTS={server.url} ETCDCTL_USER=root:root ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s
        {commands}''',
    )[1]


def test_noisy_client():
    def rate():
        return float(
            root.value(
                "SELECT coalesce(sum(refusal_rate), 0) FROM traffic WHERE name = 'shop'"
            )
        )

    def read(token, key=b'/app/none'):
        return Call(connection, RANGE, token, key=key)

    find, limit, inspect, lift, disable, enable, find_idle = document.blocks(
        'runbooks.md', 'A noisy client'
    )
    token = add_user('shop')
    connection = Connection(server.port, source='127.0.0.3')
    for _ in range(600):
        assert error_of_call(read(token, b'/payroll'))
    check('an open connection is counted', 'shop', denied=600)
    TAP.like(
        shell(find),
        r'-\n shop +\| user .*\| denied',
        'the runbook shows the noisy user first, with the kind of its refusals',
    )
    TAP.like(
        shell(inspect),
        r'(?s)127\.0\.0\.3.*share_bytes.*/payroll',
        'the runbook shows its address, account and denials',
    )
    limits = []
    for step in limit, lift:
        shell(step)
        limits += root.ask("SELECT rate_limit FROM traffic WHERE name = 'shop'")
    TAP.equal(
        limits, [['100'], [None]], 'the runbook sets and lifts a rate limit'
    )
    peak = rate()
    shell(disable)
    assert error_of_call(read(token))
    check(
        "a disabled user's requests appear under the address",
        '127.0.0.3',
        unauthenticated=1,
    )
    TAP.ok(
        wait_until(lambda: rate() < peak, step=0.05),
        'the rate falls when the noise has ended',
    )
    shell(enable)
    TAP.equal(
        error_of_call(
            read(
                logins.call(
                    'Auth/Authenticate', name='shop', password='p'
                ).token
            )
        ),
        None,
        'the user works again after the last step of the runbook',
    )
    TAP.ok(
        wait_until(
            lambda: re.search(
                r'shop +\| 127\.0\.0\.3 +\| +1 ', shell(find_idle)
            )
        ),
        "the runbook counts the user's idle connections from each host",
        shell(find_idle),
    )


def test_full_prefix():
    def is_refused():
        return (
            claviger.error_of(lambda: client.put(b'/shop/state', b'v' * 10000))
            is not None
        )

    inspect, enlarge, compact = document.blocks('runbooks.md', 'A full prefix')
    root.ask(
        "GRANT WRITE ON PREFIX '/shop/' TO app; ALTER PREFIX '/shop/' LIMIT 45000"
    )
    client = claviger.Client(server, token=add_user('updater'))
    assert wait_until(is_refused)
    TAP.like(
        shell(inspect),
        r'(?s)45000.* 1 \| +10000.*updater +\| /shop/state \| +4 \| +40000',
        'the runbook shows that the history of one key fills the prefix',
    )
    shell(compact)
    TAP.ok(
        not is_refused(), 'writes succeed after the compaction in the runbook'
    )
    assert wait_until(is_refused)
    shell(enlarge)
    TAP.ok(
        not is_refused(),
        'writes succeed after the runbook has raised the limit',
    )
    check(
        'the refusals by the limit of a prefix are counted',
        'updater',
        over_limit=2,
    )


test_shared_connection()
test_refusals()
test_visibility()
test_noisy_client()
test_full_prefix()
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
