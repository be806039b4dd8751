#!/usr/bin/python3
# check-long: no asan
"""5000 tokens on one connection, as behind a proxy: none is refused, no stream
ends, and the backend's memory is bounded."""
import collections
import signal

import claviger
from claviger import write
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, Failed

TAP = claviger.Tap()
NUSERS = 100
# watches, and as many keepalives; max_concurrent_streams is 1000
NSTREAMS = 400
BATCH = 100
# The cache of unused tokens is full after 3000.  Until then, each takes more
# than 500 bytes.
WARM_UP = 3000
NTOKENS = WARM_UP + claviger.scaled(2000)
MAX_GROWTH_KB = 400


def key(i):
    """Only watchers have keys of their own, because the record of use takes
    memory for each key."""
    return b'/u%d/%d' % (i % NUSERS, min(i, NSTREAMS))


def outcomes(calls, is_good=lambda response: True):
    """Counts the calls by the outcome of their next response: True, False, or
    the text of an error."""
    counts = collections.Counter()
    for call in calls:
        try:
            counts[is_good(call.next())] += 1
        except Failed as error:
            counts[str(error)] += 1
    return counts


def in_batches(numbers, make_call):
    for start in range(0, len(numbers), BATCH):
        yield from [make_call(i) for i in numbers[start : start + BATCH]]


def test(name, provider):
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--auth-token=' + provider,
            '--auth-token-ttl=3600',
            '--argon2-memory=8',
            '--backend-nice=0',
            '--unsafe-no-fsync',
        ],
        console=True,
    ).start()
    console.set_up(server)
    session = console.Client(server)
    for i in range(NUSERS):
        session.ask(
            "CREATE ROLE u{0}; GRANT READWRITE ON PREFIX '/u{0}/' TO u{0}; CREATE USER u{0} PASSWORD 'pw' IN ROLE u{0}".format(
                i
            )
        )
    connection = Connection(server.port)
    backend = claviger.backend_of(server, connection.socket)
    tokens = [
        login.next().token
        for login in in_batches(
            range(NTOKENS),
            lambda i: Call(
                connection,
                'Auth/Authenticate',
                name='u%d' % (i % NUSERS),
                password='pw',
            ),
        )
    ]
    TAP.equal(
        len(set(tokens)),
        NTOKENS,
        name + ': each login returns a different token',
    )
    sizes = [claviger.private_kb(backend)]

    def calls(method, numbers, fields):
        return in_batches(
            numbers,
            lambda i: Call(
                connection, 'etcdserverpb.' + method, tokens[i], **fields(i)
            ),
        )

    def put(numbers):
        return outcomes(
            calls('KV/Put', numbers, lambda i: dict(key=key(i), value=b'v'))
        )

    watchers, lessees = range(NSTREAMS), range(NSTREAMS, 2 * NSTREAMS)
    opened = outcomes(
        calls('Lease/LeaseGrant', lessees, lambda i: dict(ID=i, TTL=3600))
    )
    watches = list(
        calls(
            'Watch/Watch',
            watchers,
            lambda i: dict(create_request=dict(key=key(i))),
        )
    )
    keepalives = list(
        calls('Lease/LeaseKeepAlive', lessees, lambda i: dict(ID=i))
    )
    TAP.equal(
        opened
        + outcomes(watches, lambda response: not response.canceled)
        + outcomes(keepalives),
        {True: 3 * NSTREAMS},
        'hundreds of streams open on one connection, each with its own token',
    )
    sizes.append(claviger.private_kb(backend))
    for numbers in range(NSTREAMS, WARM_UP), range(WARM_UP, NTOKENS):
        TAP.equal(
            put(numbers),
            {True: len(numbers)},
            '%d more tokens can write on the same connection' % len(numbers),
        )
        sizes.append(claviger.private_kb(backend))
    print(
        '# private memory of the backend: %d kB after the logins, %d with streams, %d after %d tokens, %d after all'
        % (*sizes[:3], WARM_UP, sizes[3])
    )
    TAP.ok(
        sizes[3] - sizes[2] < MAX_GROWTH_KB,
        "the backend's memory stops growing once its token cache is full",
    )
    TAP.equal(
        outcomes(
            calls(
                'KV/Put', range(0, NTOKENS, 49), lambda i: dict(key=key(i + 1))
            )
        ).keys(),
        {'etcdserver: permission denied'},
        'no token gets the permissions of another token on the connection',
    )

    server.process.send_signal(signal.SIGHUP)
    assert claviger.wait_until(
        lambda: 'settings reloaded' in server.log_since(0)
    )
    for i, keepalive in zip(lessees, keepalives):
        keepalive.send(ID=i)
    TAP.equal(
        put(watchers),
        {True: NSTREAMS},
        'the oldest tokens can still write after a reload',
    )
    TAP.equal(
        outcomes(
            watches,
            lambda response: [event.kv.value for event in response.events]
            == [b'v'],
        ),
        {True: NSTREAMS},
        'all watches continue after a reload',
    )
    TAP.equal(
        outcomes(keepalives, lambda response: response.TTL > 0),
        {True: NSTREAMS},
        'all keepalive streams continue after a reload',
    )
    server.kill9()


test('simple', 'simple')
test('JWT', 'jwt,sign-method=HS256,ttl=1h,priv-key=' + write('key', 'k' * 32))
TAP.done()
