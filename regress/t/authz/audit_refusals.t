#!/usr/bin/python3
# build: asan
"""A flood of refused requests adds little to the audit log, is counted, and
hides nothing else."""
import collections
import json
import re
import time

import claviger
from claviger.auth import access
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, error_of_call

TAP = claviger.Tap()
FILE = claviger.path('events')
PUT, TXN, LOGIN = (
    'etcdserverpb.KV/Put',
    'etcdserverpb.KV/Txn',
    'etcdserverpb.Auth/Authenticate',
)
BURST_BYTES, BYTES_PER_SECOND, EVENT_BYTES = 128000, 1000, 14000
# these take the most space in an event
LONG, LONG_NAME = b'"' * 500, '\1' * 500
TOO_LARGE = [dict(request_put=dict(key=b'a%d' % n + LONG)) for n in range(10)]
# The name is that of the user, or the address of a client without one.
Flood = collections.namedtuple('Flood', 'name n path fields')
FLOODS = [
    Flood('denied', 300, PUT, dict(key=LONG)),
    Flood(
        'watcher',
        300,
        'etcdserverpb.Watch/Watch',
        dict(create_request=dict(key=LONG)),
    ),
    Flood('admin', 100, 'etcdserverpb.Auth/RoleAdd', dict(name=LONG_NAME)),
    Flood('large', 100, TXN, dict(compare=[dict(key=b'a')], success=TOO_LARGE)),
    Flood('orphan', 300, PUT, dict(key=b'a' + LONG, lease=1, prev_kv=True)),
    Flood('lease', 1000, 'etcdserverpb.Lease/LeaseGrant', dict(TTL=1 << 62)),
    Flood('self', 1000, 'etcdserverpb.Auth/UserGet', dict(name='self')),
    Flood('127.0.0.2', 2000, PUT, dict(key=b'a')),
    Flood('127.0.0.3', 2000, 'etcdserverpb.Auth/AuthStatus', {}),
    Flood('127.0.0.4', 50, LOGIN, dict(name=LONG_NAME * 2, password='wrong')),
]


def send(who, path, n=1, **fields):
    """Each ten or hundred calls have a connection of their own.  Returns the
    last error."""
    at_once = min(n, 10 if n <= 300 else 100)
    for _ in range(n // at_once):
        connection = Connection(
            server.port, source=None if who in tokens else who
        )
        errors = [
            error_of_call(each)
            for each in [
                Call(connection, path, tokens.get(who), **fields)
                for _ in range(at_once)
            ]
        ]
        connection.close()
    return errors[-1]


def events(who, rpc):
    return [
        event
        for event in claviger.read_audit(FILE)
        if event.get('user', event.get('address')) == who
        and rpc.endswith(event['rpc'])
        and 'outcome' not in event
    ]


def size(event):
    return len(
        json.dumps(
            {name: event[name] for name in event if name != 'seq'},
            separators=',:',
        )
    )


server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--modules=audit_log sync=off file=' + FILE,
        '--audit-required',
        '--max-request-bytes=4096',
        *claviger.CHEAP_LOGINS,
    ],
    console=True,
).start()
access.set_up_auth(server)
tokens = {
    name: claviger.token_of(server, name, name) for name in ('root', 'alice')
}
send('root', 'etcdserverpb.Auth/UserAdd', name=LONG_NAME * 2, password='right')
for name in (flood.name for flood in FLOODS if flood.name.isalpha()):
    send('root', 'etcdserverpb.Auth/UserAdd', name=name, password=name)
    send('root', 'etcdserverpb.Auth/UserGrantRole', user=name, role='r')
    tokens[name] = claviger.token_of(server, name, name)

for flood in FLOODS:
    began = time.monotonic()
    send(flood.name, flood.path, flood.n, **flood.fields)
    allowed = (
        BURST_BYTES
        + EVENT_BYTES
        + (time.monotonic() - began) * BYTES_PER_SECOND
    )
    send('alice', PUT, key=b'z')
    send('127.0.0.9', PUT, key=b'z')
    if flood.name in tokens:
        assert not send(
            flood.name, 'etcdserverpb.KV/DeleteRange', 10, key=b'a' + LONG
        )
        assert send(
            flood.name,
            'etcdserverpb.KV/Range',
            10,
            key=b'a' + LONG,
            revision=1 << 40,
        )
        TAP.equal(
            [
                len(events(flood.name, rpc))
                for rpc in ('KV/DeleteRange', 'KV/Range')
            ],
            [10, 10],
            flood.name
            + ': the flood does not hide its own permitted changes and reads',
        )
    else:
        send(flood.name, LOGIN, 5, name='root', password='wrong')
        TAP.equal(
            [event['name'] for event in events(flood.name, LOGIN)].count(
                'root'
            ),
            5,
            flood.name
            + ": the flood does not hide another user's failed logins from the same address",
        )
    written = sum(map(size, events(flood.name, flood.path)))
    TAP.ok(
        BURST_BYTES <= written <= allowed,
        '%s: the events of %s are limited across connections'
        % (flood.name, flood.path),
        written,
    )

TAP.equal(
    [len(events(who, PUT)) for who in ('alice', '127.0.0.9')],
    [len(FLOODS)] * 2,
    "no flood hides another client's denial",
)
TAP.equal(
    {
        (event['decision'], event['error'], 'continued' in event)
        for event in events('large', TXN)
    },
    {('permitted', 'etcdserver: request is too large', False)},
    'a permitted change that is refused has one event, with the error',
)
assert send(
    'alice',
    TXN,
    300,
    compare=[dict(key=b'a' + LONG)],
    success=[dict(request_put=dict(key=b'a', lease=1))],
)
TAP.equal(
    sum('continued' not in event for event in events('alice', TXN)),
    300,
    'a refusal that depends on a comparison is not limited if reads are audited',
)
TAP.equal(
    (
        claviger.metric(server, 'claviger_audit_lost_total'),
        claviger.metric(server, 'claviger_audit_suppressed_total') > 0,
    ),
    (0, True),
    'the metrics count suppressed events, but not as lost',
)
console.Client(server).ask('AUTH ENABLE PERMISSIVE')
send('denied', 'etcdserverpb.KV/Range', 300, key=LONG)
TAP.equal(
    sum('enforced' in event for event in events('denied', 'KV/Range')),
    300,
    'each read that only permissive mode allows has its denial event',
)
# The refusal of a hashed password waits as long as the slowest recent hash
# took, so on a busy machine, such logins are no flood.  A server that issues no
# tokens refuses every login at once.
server.args += ['--auth-token=']
server.restart()
for address, n in ('127.0.0.5', 800), ('127.0.0.6', 1):
    send(address, LOGIN, n, name='root', password='wrong')
server.stop()
log = server.log_since(0)
counts = list(
    map(
        int,
        re.findall(
            r'(\d+) further messages about rejected credentials from 127.0.0.5',
            log,
        ),
    )
)
TAP.equal(
    (
        bool(counts),
        sum(counts) + log.count('from 127.0.0.5:'),
        log.count('from 127.0.0.6:'),
    ),
    (True, 800, 1),
    "the server log counts a flood of failed logins, and still shows another address's",
)
TAP.equal(
    {
        flood.name: sum(
            event.get('name') != 'root'
            for event in events(flood.name, flood.path)
        )
        + sum(
            event['suppressed']
            for event in events(flood.name, 'Control/Suppressed')
        )
        for flood in FLOODS
    },
    {flood.name: flood.n for flood in FLOODS},
    'each request of a flood has an event or is counted for its client',
)
TAP.done()
