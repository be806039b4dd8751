#!/usr/bin/python3
"""What modules for the audit are told, and that no request is answered without
it if a setting says so."""
import concurrent.futures
import http.client
import itertools
import json
import os
import signal
import subprocess
import threading
import urllib.request

import claviger
from claviger import Stream, pb
from claviger import reload_settings as reload
from claviger import text_of, token_of, wait_until
from claviger.auth import access
from claviger.client import console

TAP = claviger.Tap()
NOT_AUDITED = (
    'claviger: the audit is not available, and no request is served without it'
)
DIRECTORY = claviger.path('audit')
FILE = os.path.join(DIRECTORY, 'events')
SECRETS = ('hunter2', 'the value', os.urandom(32).hex())


def events():
    """The decisions; audit_effects.t tests the results."""
    return [e for e in claviger.read_audit(FILE) if 'outcome' not in e]


def last(n, condition=lambda: True):
    """The last events, without their time and token, as soon as the condition
    holds."""
    wait_until(condition)
    return [
        {
            k: v
            for k, v in e.items()
            if k not in ('time', 'token', 'password_state')
        }
        for e in events()[-n:]
    ]


def check_events(server):
    count = lambda n: lambda: len(events()) >= n
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    # the events of different connections may overtake each other
    wait_until(lambda: os.path.exists(FILE) and events())
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    wait_until(count(2))
    text_of(lambda: token_of(server, 'mallory', SECRETS[0]))
    at = {'address': '127.0.0.1'}
    TAP.equal(
        last(3, count(3)),
        [
            dict(
                at,
                **{
                    'class': 'logins',
                    'rpc': 'Auth/Authenticate',
                    'decision': decision,
                    'name': name,
                },
            )
            for name, decision in (
                ('root', 'permitted'),
                ('alice', 'permitted'),
                ('<unknown>', 'denied'),
            )
        ],
        'each login is audited with its decision and its user name, or <unknown>',
    )
    who = {'user': 'alice', 'by': 'token', 'address': '127.0.0.1'}
    alice.put(b'a"\\', SECRETS[1].encode())
    alice.range(b'a0', range_end=b'a\xff')
    text_of(lambda: alice.put(b'z\0', b'x'))
    TAP.equal(
        last(3, count(6)),
        [
            dict(
                who,
                **{
                    'class': 'writes',
                    'rpc': 'KV/Put',
                    'decision': 'permitted',
                    'keys': [{'access': 'write', 'key': 'a"\\', 'role': 'r'}],
                },
            ),
            dict(
                who,
                **{
                    'class': 'reads',
                    'rpc': 'KV/Range',
                    'decision': 'permitted',
                    'keys': [
                        {
                            'access': 'read',
                            'key': 'a0',
                            'range_end_base64': 'Yf8',
                            'role': 'r',
                        }
                    ],
                },
            ),
            dict(
                who,
                **{
                    'class': 'denied',
                    'rpc': 'KV/Put',
                    'decision': 'denied',
                    'error': 'etcdserver: permission denied',
                    'keys': [{'access': 'write', 'key': 'z\0'}],
                },
            ),
        ],
        'a write, a read and a denied write are audited with their user and keys',
    )
    root.call('Auth/UserAdd', name='bob', password=SECRETS[0])
    root.call('Auth/UserGrantRole', user='bob', role='r')
    root.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=claviger.authpb.Permission(permType=1, key=b'b', range_end=b'c'),
    )
    root.call('Auth/RoleRevokePermission', role='r', key=b'b', range_end=b'c')
    changes = last(4, count(10))
    TAP.equal(
        [e.pop('rpc') for e in changes],
        [
            'Auth/UserAdd',
            'Auth/UserGrantRole',
            'Auth/RoleGrantPermission',
            'Auth/RoleRevokePermission',
        ],
        'each change of a user or role produces one audit event',
    )
    by_root = dict(
        at,
        **{
            'user': 'root',
            'by': 'token',
            'class': 'auth',
            'decision': 'permitted',
        },
    )
    TAP.equal(
        changes,
        [
            dict(by_root, **more)
            for more in (
                {'target_user': 'bob'},
                {'target_user': 'bob', 'target_role': 'r'},
                {
                    'target_role': 'r',
                    'permission': 'write',
                    'key': 'b',
                    'range_end': 'c',
                },
                {'target_role': 'r', 'key': 'b', 'range_end': 'c'},
            )
        ],
        'the audit event of a user or role change names its target',
    )
    alice.call('Lease/LeaseGrant', TTL=60)
    wait_until(count(11))  # events of different connections have no order
    text_of(lambda: root.call('Maintenance/HashKV'))
    wait_until(count(12))
    urllib.request.urlopen(
        server.url + '/health', timeout=60 * claviger.SLOW
    ).close()
    alice.range(b'a')
    TAP.equal(
        [(e['rpc'], e['class']) for e in last(3, count(13))],
        [
            ('Lease/LeaseGrant', 'writes'),
            ('Maintenance/HashKV', 'denied'),
            ('KV/Range', 'reads'),
        ],
        'LeaseGrant is audited as a write, a denied HashKV as denied, and /health not at all',
    )
    update = pb.MemberUpdateRequest(ID=0xAB, peerURLs=['http://a:1'])
    text_of(lambda: root.call('Cluster/MemberUpdate', update))
    event = last(1, count(14))[0]
    TAP.equal(
        (event.get('target_member'), event.get('peer_urls')),
        ('ab', 'http://a:1'),
        'the audit event of MemberUpdate contains the member ID and peer URLs',
    )
    watch = Stream(alice)
    watch.create(key=b'a')
    TAP.equal(
        last(1, lambda: events()[-1]['rpc'] == 'Watch/Watch')[0].get('keys'),
        [{'access': 'read', 'key': 'a', 'role': 'r'}],
        'the audit event of a watch contains its key',
    )
    watch.close()  # it would repeat its event after each reload
    text_of(lambda: claviger.Client(server).range(b'a'))
    TAP.equal(
        last(1, lambda: events()[-1]['class'] == 'denied')[0].get('user'),
        None,
        'the audit event of an anonymous request has no user',
    )
    text_of(lambda: token_of(server, SECRETS[2], 'x'))
    TAP.equal(
        last(1, lambda: events()[-1]['class'] == 'logins')[0]['name'],
        '<unknown>',
        'a token that is sent as the user name is audited as <unknown>',
    )
    with open(FILE) as file, open(server.log) as log:
        text = file.read() + log.read()
    TAP.equal(
        [s for s in SECRETS if s in text],
        [],
        'neither the audit log nor the server log contains a secret or a value',
    )
    return alice


def check_required(server, alice):
    modules = '"naughty events=%s"' % FILE
    os.rename(DIRECTORY, DIRECTORY + '.away')
    TAP.equal(
        text_of(lambda: alice.put(b'a1', b'x')),
        None,
        'requests are served by default while the audit module fails',
    )
    TAP.ok(
        wait_until(
            lambda: claviger.metric(server, 'claviger_audit_lost_total') > 0
        ),
        'lost audit events are counted in the metrics',
    )
    reload(server, modules=modules, audit_required='true')
    TAP.equal(
        [
            text_of(lambda: alice.range(b'a')),
            text_of(lambda: alice.put(b'a1', b'x')),
            text_of(lambda: token_of(server, 'alice', 'alice')),
        ],
        [NOT_AUDITED] * 3,
        'with audit_required, reads, writes and logins fail while the audit module fails',
    )
    watch = Stream(alice)
    watch.send(create_request=pb.WatchCreateRequest(key=b'a'))
    TAP.ok(
        watch.ended(),
        'with audit_required, a new watch fails while the audit module fails',
    )
    os.rename(DIRECTORY + '.away', DIRECTORY)
    TAP.equal(
        [
            text_of(lambda: alice.range(b'a')),
            text_of(lambda: alice.put(b'a1', b'x')),
        ],
        [None, None],
        'requests succeed again once the audit module recovers',
    )
    before = len(events())
    for i in range(200):
        alice.put(b'a%d' % i, b'x')
    TAP.equal(
        len(events()) - before,
        200,
        'with audit_required, each response is sent after its audit event is written',
    )


def check_request_after_reload():
    """The backend finds the reload and the request at the same time."""
    stop = ('backend-loop', 'stop')
    points = claviger.Points([stop])
    server = claviger.Server(
        ['--modules=naughty events=/nowhere/events'], env=points.env()
    ).start()
    connection = http.client.HTTPConnection(
        server.endpoint, timeout=60 * claviger.SLOW
    )
    request = '/v3/kv/range', '{"key": "YQ=="}'
    connection.request('POST', *request)
    connection.getresponse().read()
    backend = claviger.backend_of(server, connection.sock)
    points.arm(*stop, backend)
    connection.sock.sendall(b'P')  # the first letter of POST wakes it
    wait_until(lambda: claviger.is_stopped(backend))
    reload(server, audit_required='true')
    connection.request('OST', *request)
    os.kill(backend, signal.SIGCONT)
    TAP.like(
        connection.getresponse().read().decode(),
        NOT_AUDITED,
        'a request that is sent after a reload gets the new settings',
    )
    server.kill9()


def check_batches(server):
    """While the module is slow, the events of several connections gather, and
    then share packets."""
    token = token_of(server, 'alice', 'alice')
    keys = [
        b'a batch %d %s'
        % (
            n,
            (b'slow for the audit', b'', b'refused by the audit', b'', b'')[
                n % 5
            ],
        )
        for n in range(30)
    ]
    clients = [claviger.Client(server, token=token) for _ in keys]
    with concurrent.futures.ThreadPoolExecutor(len(keys)) as pool:
        results = list(
            pool.map(
                lambda client, key: text_of(lambda: client.range(key)),
                clients,
                keys,
            )
        )
    TAP.equal(
        results,
        [NOT_AUDITED if b'refused' in key else None for key in keys],
        'each request gets its own result when audit events are batched',
    )
    TAP.equal(
        sorted(
            need['key'].encode()
            for event in events()
            for need in event.get('keys', [])
            if 'a batch' in need.get('key', '')
        ),
        sorted(key for key in keys if b'refused' not in key),
        'each batched audit event is written exactly once',
    )
    for client in clients:
        client.close()


def check_padding(server, alice):
    """With audit_required, so each event is there before its answer."""

    def total_size():
        with open(FILE) as file:
            return sum(map(len, claviger.audit_lines(file)))

    def txn(client, **fields):
        """Its error, its events, and their bytes."""
        size, n = total_size(), len(events())
        error = text_of(lambda: client.call('KV/Txn', **fields))
        return error, events()[n:], total_size() - size

    write = lambda key: pb.RequestOp(
        request_put=pb.PutRequest(key=key.encode())
    )
    compares = [pb.Compare(key=b'a' * 500)] * 50
    keys = ['a%0400d' % i for i in range(100)] + ['a-hidden']
    error, found, _ = txn(
        alice, compare=compares, success=[write(key) for key in keys]
    )
    written = [
        k['key'] for e in found for k in e['keys'] if k['access'] == 'write'
    ]
    TAP.equal(
        (
            error,
            len(written),
            written == keys,
            {(e['user'], e['class']) for e in found},
        ),
        (None, 101, True, {('alice', 'writes')}),
        'a Txn padded with compares and writes still has every write audited',
    )
    TAP.equal(
        [
            e['keys']
            for e in txn(alice, compare=compares, success=[write('z')])[1]
        ]
        == [[{'access': 'write', 'key': 'z'}]],
        True,
        'the audit event of a padded, denied Txn names the denied key',
    )
    _, found, size = txn(
        claviger.Client(server), compare=[pb.Compare(key=b'\1' * 20)] * 120
    )
    TAP.ok(
        len(found) == 1 and size < 300,
        'a large anonymous request produces only one short audit event',
        size,
    )


def check_hashes(server):
    """With a module that denies no keys."""
    reload(
        server,
        modules='"audit_log file=%s.hashes"' % FILE,
        audit_required='true',
    )
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    for name in ('Hash', 'HashKV'):
        root.call('Maintenance/' + name)
    # the events of check_full_queue() may still be arriving
    by_root = [
        e
        for e in claviger.read_audit(FILE + '.hashes')
        if e.get('user') == 'root'
    ]
    TAP.equal(
        [(e['rpc'], e['class']) for e in by_root][-2:],
        [('Maintenance/Hash', 'reads'), ('Maintenance/HashKV', 'reads')],
        'Hash and HashKV are audited as reads',
    )


def check_console(server):
    """With audit_required, so each event is there before its answer."""

    def event(client, statement, *members):
        error = client.error(statement)
        return [error] + [events()[-1].get(member) for member in members]

    root = console.Client(server)
    TAP.equal(
        [console.sqlstate(lambda: console.Client(server, 'alice'))]
        + [events()[-1][member] for member in ('user', 'class')],
        ['42501', 'alice', 'denied'],
        'a console login without the role clav_console is audited as denied',
    )
    root.ask('GRANT clav_console TO alice')
    alice = console.Client(server, 'alice')
    TAP.equal(
        event(alice, "GET PREFIX 'a1'", 'class', 'keys'),
        [
            None,
            'reads',
            [{'access': 'read', 'key': 'a1', 'range_end': 'a2', 'role': 'r'}],
        ],
        'GET at the console is audited as a read with its key range',
    )
    TAP.equal(
        event(alice, "GET 'z'", 'class', 'keys'),
        ['42501', 'denied', [{'access': 'read', 'key': 'z'}]],
        'GET without permission is audited as denied',
    )
    for statement, want in (
        ('SELECT count(*) FROM keys', ['SELECT', 'keys']),
        ('SELECT value FROM history', ['SELECT', 'keys']),
        ('SELECT * FROM users', ['SELECT', None]),
        ('KILL SESSION %d' % alice.pid, ['KILL SESSION', str(alice.pid)]),
        ('ALTER SYSTEM SET max_learners = 1', ['ALTER SYSTEM', 'max_learners']),
    ):
        TAP.equal(
            event(root, statement, 'statement', 'target'),
            [None] + want,
            'the audit event names the kind and target of ' + statement,
        )
    TAP.equal(
        [
            event(root, 'ALTER SYSTEM ' + rest, 'value')
            + ['value' in events()[-1]]
            for rest in (
                'SET max_learners = 2',
                'RESET max_learners',
                "SET modules = 'm password=%s'" % SECRETS[0],
                "SET max_learners = '%0200d'" % 3,
            )
        ],
        [
            [None, '2', True],
            [None, None, True],
            ['22023', None, False],
            ['22023', '0' * 128, True],
        ],
        'the audit event of ALTER SYSTEM contains the new value, but no secret',
    )

    def ranges(statement):
        n = len(events())
        root.ask(statement)
        return [
            (k['key'], k.get('range_end'))
            for e in events()[n:]
            for k in e.get('keys', ())
        ]

    everything = ('', '\0')
    TAP.equal(
        [
            ranges("SELECT count(*) FROM keys WHERE key LIKE 'a1%'"),
            ranges("SELECT * FROM history WHERE key IN ('a1', 'a2')"),
            ranges(
                "BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys WHERE key >= 'a5'; FETCH 1 FROM c; FETCH 1 FROM c; COMMIT"
            ),
            ranges('SELECT * FROM lease_keys'),
        ],
        [
            [('a1', 'a2')],
            [('a1', 'a1\0'), ('a2', 'a2\0')],
            [('a5', '\0')],
            [everything],
        ],
        'the audit events of a SELECT name the key ranges that it reads',
    )
    many = ranges(
        'SELECT * FROM keys WHERE key IN (%s)'
        % ', '.join("'a%d'" % i for i in range(100))
    )
    TAP.equal(
        (len(many), many[-1:]),
        (17, [everything]),
        'a SELECT of many ranges is audited as a read of all keys',
    )
    root.close()


def check_logins(server):
    """Credentials that need no Authenticate call.  With audit_required, so each
    event is there before its answer."""
    logins = lambda: [
        (e['user'], e['method'], 'token' in e)
        for e in events()
        if e['rpc'] == 'Connection/Login'
    ]
    settings = dict(modules='"naughty events=%s"' % FILE, audit_required='true')
    TAP.equal(
        logins(),
        [],
        "using one of the server's own tokens produces no additional login event",
    )
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write('host alice all trust\nhost all all naughty\n')
    reload(server, **settings)
    client = claviger.Client(server)
    os.rename(DIRECTORY, DIRECTORY + '.away')
    TAP.equal(
        text_of(lambda: client.range(b'a')),
        NOT_AUDITED,
        'with audit_required, a request fails if its implicit login cannot be audited',
    )
    os.rename(DIRECTORY + '.away', DIRECTORY)
    for _ in range(2):
        for client.token in (
            None,
            'naughty-token-of-eve',
            'naughty-token-of-dan',
        ):
            with concurrent.futures.ThreadPoolExecutor(20) as pool:
                list(pool.map(lambda _: client.range(b'a'), range(20)))
        with open(os.path.join(server.data, 'claviger_hba.conf'), 'a') as file:
            # new rules make the server recheck all tokens
            file.write('host all all reject\n')
        reload(server, **settings)
    TAP.equal(
        logins(),
        [
            ('alice', 'trust', False),
            ('eve', 'module', True),
            ('dan', 'module', True),
        ],
        'each credential of a connection has one login event, despite a failure and rechecks',
    )
    client.close()


def check_names(server):
    """The name of a user stays in the audit, also if the session authorization
    is gone when the event is checked."""
    subprocess.run(['mkfifo', FILE + '.slow'], check=True)
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write('host root all password\nhost all all naughty\n')
    reload(
        server, modules='"naughty events=%s.slow"' % FILE, module_timeout=60000
    )
    eve = claviger.Client(server, token='naughty-token-of-eve')
    # nobody reads: the sink waits, and so do the events
    for i in range(3):
        eve.put(b'a%d' % i, b'x')
    for i in range(33):
        eve.token = 'naughty-token-of-%d' % i
        eve.range(b'a')
    # for writing as well, or there would be an end after each event
    with open(os.open(FILE + '.slow', os.O_RDWR)) as file:
        # the events of check_full_queue() may still be arriving
        arriving = map(json.loads, claviger.audit_lines(file))
        found = list(
            itertools.islice(
                (e for e in arriving if e.get('user') != 'alice'), 3
            )
        )
    TAP.equal(
        [e.get('user') or e.get('unproved') for e in found],
        ['eve'] * 3,
        'delayed audit events name their user after the connection has used many other tokens',
    )


def check_revocations(server):
    """Tokens become invalid while clients write: no request and no event looks
    like an attack."""
    modules = 'naughty events=%s' % FILE
    writers = [
        claviger.Writer(server, key=b'a', client=claviger.Client, token=token)
        for token in [token_of(server, 'alice', 'alice') for _ in range(4)]
    ]
    for i in range(8):
        reload(
            server,
            modules='"%s%s"' % (modules, '; password_policy' if i % 2 else ''),
        )
    acknowledged = sum(len(writer.end()) for writer in writers)
    errors = {text for writer in writers for _, text in writer.errors}
    TAP.ok(
        acknowledged and errors <= {'etcdserver: invalid auth token'},
        'writes during reloads either succeed or fail with an invalid token',
        (acknowledged, errors),
    )
    TAP.ok(
        'malformed' not in server.log_since(0),
        'writes during reloads are not logged as malformed',
    )
    TAP.equal(
        [e for e in events() if 'unproved' in e],
        [],
        'no audit event has an unproved user after reloads under load',
    )


def check_long_events(server):
    """An event has a limit, whatever the names are, and the next ones are kept,
    too."""
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    role = '\x01' * 1000
    root.call('Auth/RoleAdd', name=role)
    root.call(
        'Auth/RoleGrantPermission',
        name=role,
        perm=claviger.authpb.Permission(permType=2, key=b'a', range_end=b'b'),
    )
    root.call('Auth/UserRevokeRole', name='alice', role='r')
    root.call('Auth/UserGrantRole', user='alice', role=role)
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    ask = lambda n: pb.RequestOp(
        request_range=pb.RangeRequest(
            key=b'a' + b'"' * (n - 1), range_end=b'a' + b'"' * n
        )
    )
    TAP.equal(
        text_of(
            lambda: alice.call('KV/Txn', success=[ask(511), ask(250), ask(511)])
        ),
        None,
        'a transaction with long keys and role names succeeds',
    )
    alice.put(b'a-last', b'x')
    TAP.ok(
        wait_until(
            lambda: any(
                k.get('key') == 'a-last'
                for e in events()
                for k in e.get('keys', ())
            )
        ),
        'the audit event that follows an oversized one is written',
    )
    TAP.equal(
        [
            (e.get('continued'), len(e.get('keys', ())))
            for e in events()
            if e['rpc'] == 'KV/Txn'
        ][-3:],
        [(None, 1), (True, 1), (True, 1)],
        'an oversized audit event is continued in further events',
    )


def check_full_queue(server):
    """After check_long_events(), each need of alice with a long key is an event
    of its own."""
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    os.mkfifo(FILE + '.stuck')
    reload(
        server,
        modules='"naughty events=%s.stuck"' % FILE,
        module_timeout=60000,
        audit_required='true',
    )
    inner = pb.RequestOp(
        request_txn=pb.TxnRequest(
            compare=[pb.Compare(key=b'a' + b'"' * 500)] * 60
        )
    )
    started = lambda: claviger.metric(server, 'claviger_requests_total')
    before = started()
    padded = pb.TxnRequest(
        success=[inner] * 20,
        failure=[pb.RequestOp(request_put=pb.PutRequest(key=b'a'))],
    )
    padded.compare.add(key=b'a-none', target=pb.Compare.VERSION, version=1)
    waiting = threading.Thread(
        target=text_of, args=[lambda: alice.call('KV/Txn', padded)], daemon=True
    )
    waiting.start()
    wait_until(lambda: started() > before)
    TAP.like(
        text_of(lambda: alice.put(b'a-unseen', timeout=0.3)),
        '(?i)deadline',
        'a request waits while the audit queue is full',
    )
    alice.close()
    reload(server, modules='"naughty events=%s"' % FILE)
    TAP.equal(
        claviger.Client(server, token=token_of(server, 'alice', 'alice'))
        .range(b'a-unseen')
        .count,
        0,
        'a write that timed out waiting for the audit queue is not applied',
    )


def main():
    check_request_after_reload()
    os.mkdir(DIRECTORY)
    server = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
    access.set_up_auth(server)
    reload(server, modules='"naughty events=%s"' % FILE)
    alice = check_events(server)
    check_required(server, alice)
    check_batches(server)
    check_padding(server, alice)
    check_console(server)
    check_revocations(server)
    check_long_events(server)
    check_full_queue(server)
    check_hashes(server)
    check_logins(server)
    check_names(server)
    TAP.ok(
        wait_until(
            lambda: 'events are missing from the audit log'
            in server.log_since(0)
        ),
        'the server log reports lost audit events',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
