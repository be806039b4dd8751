#!/usr/bin/python3
# access checks
"""The console table accounts and the metrics show the ledger of connections and
memory."""
import re

import claviger
from claviger import wait_until
from claviger.client import console
from claviger.client.httpconn import HttpConn, readable

TAP = claviger.Tap()
SLOTS = 12
CONNECTION_BYTES = 1256 * 1024
COUNTS = 'SELECT name, kind, listener, connections, console_connections, login_connections FROM accounts ORDER BY kind, name, listener'

metrics_port = claviger.free_port()
# the grace period is a minute, so no unauthenticated connection is closed
server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--max-connections=%d' % SLOTS,
        '--handshake-timeout=600000',
        '--memory-limit=256MiB',
        '--listen-metrics-urls=http://127.0.0.1:%d' % metrics_port,
    ],
    console=True,
).start()
scraper = HttpConn(server, 9, metrics_port).get('/livez')
SCRAPER = '127.0.0.9 unauthenticated metrics 0 0 1'


def metrics(*names):
    page = scraper.get('/metrics').body.decode()
    return [
        int(re.search(r'(?m)^claviger_%s (\d+)$' % re.escape(name), page)[1])
        for name in names
    ]


def counts(session):
    return [
        ' '.join(value or '-' for value in row) for row in session.ask(COUNTS)
    ]


def becomes(get, expected, name):
    """The postmaster publishes a change a moment after the client has its
    response."""
    wait_until(lambda: get() == expected)
    TAP.equal(get(), expected, name)


def wrong_shares():
    """The rows whose share is not the most that would fit if all other accounts
    were cut down to it."""
    limits = metrics('max_connections', 'account_memory_limit_bytes')
    rows = root.ask(
        "SELECT name, connections, share_connections, memory_bytes, share_bytes FROM accounts WHERE kind = 'user'"
    )
    assert len(rows) > 1

    def fits(own, column, level, limit):
        return (
            level
            + sum(
                min(int(row[column]), level) for row in rows if row is not own
            )
            <= limit
        )

    return [
        row
        for row in rows
        for column, limit in zip((1, 3), limits)
        if not fits(row, column, int(row[column + 1]), limit)
        or fits(row, column, int(row[column + 1]) + 1, limit)
    ]


def over_share(session):
    return metrics('account_over_share'), session.ask(
        'SELECT name FROM accounts WHERE over_share'
    )


def test_addresses():
    session = console.Client(server)
    conns = [HttpConn(server, host) for host in (2, 2, 3)]
    assert [conn.post() for conn in conns] == [200] * 3
    becomes(
        lambda: counts(session),
        [
            '127.0.0.1 address - 0 1 0',
            '127.0.0.2 address - 2 0 0',
            '127.0.0.3 address - 1 0 0',
            SCRAPER,
        ],
        'while authentication is off, each address has an account',
    )
    becomes(
        lambda: over_share(session),
        ([0], []),
        'small accounts are not reported as over their share',
    )
    session.ask(
        """CREATE USER root PASSWORD 'root'; CREATE ROLE root; GRANT root TO root;
                   CREATE USER alice PASSWORD 'p' IN ROLE clav_console; CREATE USER bob PASSWORD 'p'; CREATE USER carol PASSWORD 'p';
                   CREATE USER status PASSWORD 'p' IN ROLE clav_console, clav_status;
                   CREATE USER auditor PASSWORD 'p' IN ROLE clav_auditor; CREATE USER "127.0.0.4" PASSWORD 'p' IN ROLE clav_console"""
    )
    assert conns[0].post('auth/enable', {}) == 200
    session.close()
    for conn in conns:
        conn.http.close()


def test_users():
    """Returns the connections, which must stay open."""
    users = [
        HttpConn(server, 2).work_as(name)
        for name in ['alice'] * 7 + ['bob'] * 2
    ]
    others = [HttpConn(server, 4).get() for _ in range(2)] + [
        HttpConn(server, 4, metrics_port).get('/livez'),
        HttpConn(server, 5),
    ]
    becomes(
        lambda: counts(root),
        [
            '127.0.0.4 unauthenticated client 0 0 2',
            '127.0.0.4 unauthenticated metrics 0 0 1',
            SCRAPER,
            'alice user - 7 0 0',
            'bob user - 2 0 0',
            'root user - 0 1 0',
        ],
        'accounts has a row for each user, and for each address and listener with unauthenticated connections',
    )
    becomes(
        lambda: metrics(
            'accounts',
            *(
                '%s_connections{listener="%s"}' % pair
                for pair in (
                    ('account', 'client'),
                    ('account', 'console'),
                    ('login', 'client'),
                    ('login', 'metrics'),
                    ('queued', 'client'),
                )
            ),
        ),
        [3, 9, 1, 2, 2, 1],
        'the metrics count unauthenticated and silent connections apart from those of accounts',
    )
    becomes(
        lambda: root.value(
            "SELECT memory_bytes FROM accounts WHERE name = 'bob'"
        ),
        str(2 * CONNECTION_BYTES),
        'an account with idle connections holds the fixed amount of memory for each',
    )
    becomes(
        wrong_shares,
        [],
        'with free slots, the share of an account includes what the others leave',
    )
    TAP.equal(
        root.ask(
            "SELECT DISTINCT share_connections, share_bytes FROM accounts WHERE kind = 'unauthenticated'"
        ),
        [[None, None]],
        'unauthenticated connections have no share',
    )
    return users, others


def test_memory_over_share():
    small = claviger.Server(
        claviger.CHEAP_LOGINS + ['--memory-limit=128MiB'], console=True
    ).start()
    session, uploads = console.Client(small), [
        HttpConn(small, 2) for _ in range(3)
    ]
    for upload in uploads:
        upload.http.request(
            'POST',
            '/v3/kv/put',
            b'{"value": "'.ljust(10**6, b'A'),
            {'Content-Length': '1500000'},
        )
    becomes(
        lambda: (
            claviger.metric(small, 'claviger_account_over_share'),
            session.ask('SELECT name FROM accounts WHERE over_share'),
        ),
        (1, [['127.0.0.2']]),
        'an account with few connections but most of the memory is reported as over its share',
    )
    small.kill9()


def test_work_memory():
    def held():
        return int(
            root.value("SELECT memory_bytes FROM accounts WHERE name = 'bob'")
        )

    upload = HttpConn(server).work_as('bob')
    upload.http.request(
        'POST',
        '/v3/kv/put',
        b'{"value": "'.ljust(10**6, b'A'),
        {**upload.headers, 'Content-Length': str(10**6 + 1)},
    )
    TAP.ok(
        wait_until(lambda: held() > 3 * CONNECTION_BYTES + 500000),
        'an unfinished upload counts toward the memory of its account',
        held(),
    )
    becomes(
        lambda: int(
            root.value(
                "SELECT sum(memory_bytes) FROM accounts WHERE kind = 'user'"
            )
        )
        - metrics('account_memory_bytes')[0],
        0,
        'claviger_account_memory_bytes is the sum of the memory of all accounts',
    )
    upload.http.close()
    assert wait_until(
        lambda: metrics('account_connections{listener="client"}') == [9]
    )


def test_visibility():
    sessions = {
        name: console.Client(server, name, 'p')
        for name in ('alice', '127.0.0.4', 'status', 'auditor')
    }
    becomes(
        lambda: counts(sessions['alice']),
        ['alice user - 7 1 0'],
        "an ordinary user sees only that user's account",
    )
    becomes(
        lambda: counts(sessions['127.0.0.4']),
        ['127.0.0.4 user - 0 1 0'],
        'a user who is named like an address does not see its rows',
    )
    becomes(
        lambda: [
            counts(sessions[name]) == counts(root)
            for name in ('status', 'auditor')
        ],
        [True, True],
        'clav_status and clav_auditor see all accounts',
    )
    for session in sessions.values():
        session.close()


def test_eviction(users):
    names = 'account_evictions_total', 'connections_refused_total'
    TAP.equal(
        metrics(*names),
        [0, 0],
        'no connection of an account is evicted or refused while slots are free',
    )
    becomes(
        lambda: over_share(root),
        ([1], [['alice']]),
        'a user with too many connections is reported before it loses any',
    )
    carol = [HttpConn(server).work_as('carol') for _ in range(5)]
    becomes(
        lambda: root.ask(
            'SELECT name, connections, share_connections FROM accounts WHERE connections > 0 ORDER BY name'
        ),
        [['alice', '5', '5'], ['bob', '2', '4'], ['carol', '5', '5']],
        'on a full server, the largest accounts are cut down to their share',
    )
    becomes(
        wrong_shares,
        [],
        'on a full server, the share of an account is what it would get from larger accounts',
    )
    becomes(
        lambda: (metrics(names[0]), len(readable(users + carol))),
        ([2], 2),
        'claviger_account_evictions_total counts the connections that were closed for a smaller account',
    )
    TAP.equal(
        root.ask('SELECT name, evicted FROM traffic WHERE evicted > 0'),
        [['alice', '2']],
        'the table traffic shows whose connections were closed',
    )


test_addresses()
root = console.Client(server)
users, others = test_users()
test_work_memory()
test_visibility()
test_eviction(users)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
test_memory_over_share()
TAP.done()
