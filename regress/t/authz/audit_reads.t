#!/usr/bin/python3
# access checks
# check-long: run SCALE=10
"""With reads=PREFIX,..., a read is in the audit exactly if it could reveal
something under one of the prefixes.

The requests are generated, and a model says which keys each could reveal.  Two
more checks do not rely on the model: no response contains a secret unless its
request has an event, and every RPC of rpclist.h is tried.  The same requests
then show that clav_audit finds the right events for a narrower prefix.
"""
import json
import os
import random
import signal

import claviger
from claviger import Stream, wait_until
from claviger.client import console, web
from claviger.client.rawgrpc import Call, Connection, Failed
from claviger.client.rpc import RPCS
from claviger.server import audit

TAP = claviger.Tap()
RANDOM = random.Random(claviger.SEED)
CHOSEN = b'/pay/', b'/z'
NARROW = b'/pay/b'
SECRET = b'SECRET'
LONG = b'x' * 600  # the audit cuts such a key
PARTS = b'/', b'/pay', b'/pay/', b'/pay/b', b'/pay0', b'/y', b'/z', b'/{'
TAILS = b'', b'', b'\0', b'a', b'b', b'\1\2', b'\xff', LONG
ALL = b'\0', b'\0'
# These would end the test's session or the server's quorum.  MemberAdd is tried
# at the end.
SKIPPED = 'AuthDisable', 'MemberAdd'


def prefix_range(prefix):
    return prefix, prefix[:-1] + bytes([prefix[-1] + 1])


def overlaps(ranges, *prefixes):
    """Does any of the ranges, which are pairs as in the API, have such a key?"""
    return any(
        begin.startswith(prefix)
        if not end
        else (first := max(begin, prefix)).startswith(prefix)
        and (end == b'\0' or first < end)
        for begin, end in ranges
        for prefix in prefixes
    )


# ---- requests: each function returns their fields, and the ranges they read


def key():
    return RANDOM.choice(PARTS) + RANDOM.choice(TAILS)


def value_for(key):
    return SECRET if key.startswith(CHOSEN) else b'public'


def span():
    begin, end = key(), RANDOM.choice([b'', b'', b'\0', key(), key()])
    return dict(key=begin, range_end=end), [(begin, end)]


def get():
    fields, ranges = span()
    option = RANDOM.choice(['keys_only', 'count_only', 'serializable', None])
    return fields | ({option: True} if option else {}), ranges


def put():
    name, prev_kv = key(), RANDOM.random() < 0.5
    fields = dict(key=name, value=value_for(name), prev_kv=prev_kv)
    return fields, [(name, b'')] * prev_kv


def delete():
    (fields, ranges), prev_kv = span(), RANDOM.random() < 0.5
    return fields | dict(prev_kv=prev_kv), ranges * prev_kv


def txn(depth=0):
    fields, ranges = dict(compare=[], success=[], failure=[]), []
    kinds = dict(
        request_range=get, request_put=put, request_delete_range=delete
    )
    if depth < 2:
        kinds['request_txn'] = lambda: txn(depth + 1)
    for name in RANDOM.sample(list(fields), RANDOM.randrange(3)):
        if name == 'compare':
            part, more = span()
        else:
            kind = RANDOM.choice(list(kinds))
            operation, more = kinds[kind]()
            part = {kind: operation}
        fields[name].append(part)
        ranges += more
    return fields, ranges


def watch():
    fields, ranges = span()
    return dict(create_request=fields), ranges


def leased():
    """A new lease, and the ranges of its keys."""
    lease, keys = root.grant_lease(), [
        key() for _ in range(RANDOM.randrange(3))
    ]
    for each in keys:
        root.put(each, value_for(each), lease=lease)
    return lease, [(each, b'') for each in keys]


def time_to_live():
    (lease, ranges), keys = leased(), RANDOM.random() < 0.7
    return dict(ID=lease, keys=keys), ranges * keys


def election(**fields):
    """It has no contenders, so nobody waits."""
    name = RANDOM.choice(PARTS) + b'e%d' % RANDOM.getrandbits(40)
    return dict(fields, name=name), [prefix_range(name + b'/')]


def observe():
    fields, ranges = election()
    root.put(fields['name'] + b'/1', value_for(fields['name']))
    return fields, ranges


def as_leader():
    name = key()
    return dict(leader=dict(key=name, rev=1)), [(name, b'')]


GENERATORS = {
    'Range': get,
    'RangeStream': get,
    'Put': put,
    'DeleteRange': delete,
    'Txn': txn,
    'Watch': watch,
    'LeaseTimeToLive': time_to_live,
    'LeaseKeepAlive': lambda: (dict(ID=leased()[0]), []),
    'LeaseRevoke': lambda: (dict(ID=leased()[0]), []),
    'Lock': lambda: election(lease=leased()[0]),
    'Campaign': lambda: election(lease=leased()[0]),
    'Unlock': lambda: (dict(key=key()), []),
    'Leader': observe,
    'Observe': observe,
    'Proclaim': as_leader,
    'Resign': as_leader,
    'Hash': lambda: ({}, [ALL]),
    'HashKV': lambda: ({}, [ALL]),
    'Snapshot': lambda: ({}, [ALL]),
}


def new_events():
    """With audit_required, an event is in the file before its response."""
    return [
        event
        for event in map(json.loads, trail.readlines())
        if 'class' in event
    ]


def attempt(path, fields):
    """The bytes of the first response, the error, and the request's events."""
    new_events()
    call, response, error = Call(connection, path, token, **fields), b'', None
    try:
        response = call.next().SerializeToString()
    except Failed as failure:
        error = str(failure)
    call.cancel()
    return response, error, new_events()


def test_rpcs():
    wrong, leaks, outcomes, tried = [], [], set(), []
    for path in RPCS:
        method = path.split('/')[1]
        generate = 'grpc.health' not in path and GENERATORS.get(method)
        rounds = (
            3 if generate and 'Maintenance' in path else claviger.scaled(60)
        )
        for _ in range(rounds if generate else method not in SKIPPED):
            for each in PARTS[2:4] + PARTS[6:7]:
                root.put(each, SECRET)
            fields, ranges = generate() if generate else ({}, [])
            response, error, events = attempt(path, fields)
            # such a transaction is refused before anything is decided
            if error and 'duplicate key' in error:
                continue
            if bool(events) != overlaps(ranges, *CHOSEN):
                wrong.append(repr((path, fields, error, events)))
            if SECRET in response and not events:
                leaks.append(repr((path, fields)))
            if generate:
                outcomes.add((method, bool(events)))
            tried.append((fields, ranges, {each['seq'] for each in events}))
    TAP.is_empty(
        wrong[:3],
        'a request has an event exactly if it could reveal a chosen key',
    )
    TAP.is_empty(leaks[:3], 'no response has a secret without an event')
    TAP.equal(
        {
            method
            for method in GENERATORS
            if {(method, True), (method, False)} - outcomes
        },
        {
            'LeaseKeepAlive',
            'LeaseRevoke',
            'Unlock',
            'Hash',
            'HashKV',
            'Snapshot',
        },
        'each RPC that can go either way was generated both ways',
    )
    return tried


def test_search(tried):
    text = claviger.tool(
        'clav_audit',
        *'-e -o reads -f 2001-01-01 -t 2999-01-01 -p'.split(),
        NARROW,
        server.audit_path,
    )[1]
    found = {
        json.loads(line)['seq'] for line in text.split('\n') if line[:1] == '{'
    }
    TAP.is_empty(
        [
            repr(fields)
            for fields, ranges, seqs in tried
            if overlaps(ranges, NARROW) and not seqs & found
        ][:3],
        'clav_audit finds each request that could reveal a narrower prefix',
    )
    # The log has only the first and the last key of a lease, and cuts long keys.
    # An empty range reveals nothing, but looks alike once it is cut.
    TAP.is_empty(
        [
            repr(fields)
            for fields, ranges, seqs in tried
            if seqs & found
            and not overlaps(ranges, NARROW)
            and 'ID' not in fields
            and not any(LONG in begin and end for begin, end in ranges)
        ][:3],
        'clav_audit finds no other request',
    )


def test_console():
    admin, clerk = console.Client(server), console.Client(server, 'clerk')
    browser = web.Client(server.web_port).login('root')
    lease = root.grant_lease()
    revision = root.put('/pay/card', SECRET, lease=lease).header.revision
    cases = [
        (admin, "GET '/pay/card'", True),
        (admin, "GET '/shop/a'", False),
        (admin, 'SELECT count(*) FROM keys', True),
        (admin, "SELECT value FROM keys WHERE key = '/pay/card'", True),
        (admin, "SELECT value FROM keys WHERE key LIKE '/shop/%'", False),
        (admin, "SELECT * FROM history WHERE key LIKE '/pay/%'", True),
        (admin, 'SELECT * FROM history WHERE revision = %d' % revision, True),
        (admin, 'SELECT * FROM lease_keys', True),
        (admin, 'SELECT * FROM users', False),
        (admin, 'EXPLAIN UNDO REVISION %d' % revision, True),
        (admin, "EXPLAIN RESTORE PREFIX '/pay/' TO REVISION 2", True),
        (admin, "EXPLAIN RESTORE PREFIX '/shop/' TO REVISION 2", False),
        (clerk, 'SELECT * FROM keys', False),
    ]
    for session, statement, is_audited in cases:
        new_events()
        session.ask(statement)
        TAP.equal(
            bool(new_events()),
            is_audited,
            '%s%s has %s event'
            % (
                statement,
                ' by a user without the prefix' * (session is clerk),
                'an' if is_audited else 'no',
            ),
        )
    browser.rows('SELECT value FROM keys WHERE key = $1', '/pay/card')
    TAP.equal(
        [(each['user'], each['keys'][0]['key']) for each in new_events()],
        [('root', '/pay/card')],
        'the web console records which value was shown',
    )


def test_other_reads_are_free():
    module = int(*claviger.child_pids(claviger.auxiliary(server, 'authentica')))
    os.kill(module, signal.SIGSTOP)
    TAP.equal(
        {root.get('/shop/none') for _ in range(50)},
        {None},
        'other reads do not wait for a required audit whose module is stopped',
    )
    os.kill(module, signal.SIGCONT)


def test_watches():
    def repeated():
        return [
            sorted(each['key'] for each in event['keys'])
            for event in server.audit_events(repeated=True, user='watcher')
        ]

    stream = Stream(
        claviger.Client(server, token=server.login('watcher', 'pw'))
    )
    for name in '/pay/w', '/shop/w', '/hr/w':
        assert stream.create(key=name.encode()).created
    configure('/pay/,/z,/hr/')
    TAP.equal(
        wait_until(repeated),
        [['/hr/w', '/pay/w']],
        'after a reload, a running watch has an event for its new prefix',
    )
    server.points.arm('audit-checkpoint-soon', 'error:1')
    configure('/pay/,/z,/hr/')
    TAP.ok(
        wait_until(lambda: len(repeated()) == 3),
        'a watch repeats its event when the time has come, even if it is idle',
    )
    root.put('/pay/w', 'x')
    TAP.equal(stream.get().events[0].kv.value, b'x', 'the watch continues')
    stream.close()


def test_encoding():
    TAP.equal(
        [
            attempt('KV/Range', dict(key=name))[2][0]['keys'][0]
            for name in (b'/z\n', b'/z\0\0', b'/z\0', b'/z' + b'\1' * 600)
        ],
        [
            dict(fields, access='read', role='root')
            for fields in (
                dict(key_base64='L3oK'),
                dict(key_base64='L3oAAA'),
                dict(key='/z\0'),
                dict(key_base64='L3oB' + 'AQEB' * 169 + 'AQE', key_is_cut=True),
            )
        ],
        'a key with a control character is in base64, unless that is a final zero',
    )


def test_new_member():
    fields = dict(peerURLs=['http://127.0.0.1:1'], isLearner=True)
    TAP.equal(
        [each['rpc'] for each in attempt('Cluster/MemberAdd', fields)[2]],
        ['Cluster/MemberAdd'],
        'adding a member, which receives all keys, has an event',
    )


def configure(prefixes):
    """No class is recorded that a permitted request could have."""
    with audit.checkpoint(server.audit_path):
        claviger.reload_settings(
            server,
            modules='"audit_log file=%s chain=on only=denied reads=%s"'
            % (server.audit_path, prefixes),
            audit_required='true',
        )


def test_invalid_options():
    TAP.contains(
        claviger.tool(
            'clav_module',
            'audit_log',
            'stdout=on',
            'reads=a',
            'reads=b',
            'start',
        )[1],
        'option "reads" is repeated',
        'a repeated option causes a warning',
    )
    for prefixes in '/a/,', ',', '/a/,,/b/', '/a/' * 2000:
        status, output = claviger.tool(
            'clav_module',
            'audit_log',
            'stdout=on',
            'reads=' + prefixes,
            'start',
        )
        TAP.ok(
            status != 0 and '"reads"' in output,
            'the module refuses reads=%.10s' % prefixes,
            output,
        )


server = claviger.Server(
    claviger.CHEAP_LOGINS,
    console=True,
    web=True,
    points=[('audit-checkpoint-soon', 'error:1')],
).start()
server.audit_path = claviger.write('events', '')
console.Client(server).ask(
    "CREATE USER root PASSWORD 'root' IN ROLE root; CREATE ROLE shop;"
    "GRANT READ ON PREFIX '/shop/' TO shop;"
    "CREATE USER clerk PASSWORD 'clerk' IN ROLE shop, clav_console;"
    "CREATE USER watcher PASSWORD 'pw' IN ROLE root; AUTH ENABLE"
)
configure(b','.join(CHOSEN).decode())
token = server.login('root', 'root')
root, connection = claviger.Client(server, token=token), Connection(server.port)
trail = open(server.audit_path)
test_search(test_rpcs())
test_console()
test_other_reads_are_free()
test_encoding()
test_new_member()
test_watches()
test_invalid_options()
TAP.done()
