#!/usr/bin/python3
# check-long: run LONG=1
"""Without audit_required, a client that outruns the audit is slowed down and
loses no event, unless the module fails.

A stopped module counts as slow until module_timeout is over.  With LONG=1, it
stays stopped for 7 s after the floods, which exceeds the 5 s for which the
backend of a closed connection waits for its other work.
"""
import collections
import json
import os
import signal
import threading

import claviger
from claviger import wait_until
from claviger.auth import access
from claviger.client import console, jsonclient
from claviger.client.rawgrpc import Call, Connection, Failed, catch_up

TAP = claviger.Tap()
FILE = claviger.path('events')
N = 1200  # more events than the queue of a connection holds
RANGE = 'etcdserverpb.KV/Range'
served = collections.Counter()


def events():
    with open(FILE) as file:
        return [
            json.loads(line)
            for line in file
            if line.endswith('\n') and '"decision"' in line
        ]


def calls(path, token, n=N, **fields):
    connection = Connection(server.port)
    for _ in range(n // 100):
        for each in [
            Call(connection, path, token, **fields) for _ in range(100)
        ]:
            try:
                yield each.next()
            except Failed as error:
                assert 'user name is empty' in str(error), error
                yield error
    connection.close()


def messages():
    stream = Call(
        Connection(server.port),
        'Lease/LeaseKeepAlive',
        token,
        ID=1,
    )
    yield stream.next()
    for _ in range(N - 1):
        stream.send(ID=1)
        yield stream.next()


def posts():
    client = jsonclient.JsonClient(server, token=token)
    return (client.call(RANGE, key=b'json') for _ in range(N))


def statements(session):
    return (session.ask("GET 'sql'") for _ in range(N))


def run(name, flood):
    for _ in flood:
        served[name] += 1


def source(event):
    if event['rpc'] == 'Lease/LeaseKeepAlive':
        return 'stream'
    if event['rpc'] == 'KV/Range' or 'keys' in event:
        return event['keys'][0]['key'] if 'user' in event else 'anonymous'
    return event.get('name')


# a throttled request waits until its timeout, which follows from the election
# timeout
server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--modules=audit_log file=' + FILE,
        '--module-timeout=10m',
        '--module-processes=1',
        '--election-timeout=30000',
    ],
    console=True,
).start()
access.set_up_auth(server)
token = claviger.token_of(server, 'root', 'root')
# the requests, their number, and the fewest and the most that are served while
# the module is stopped
FLOODS = {
    'grpc': (calls(RANGE, token, key=b'grpc'), N, 600, 1000),
    'closed': (calls(RANGE, token, 100, key=b'closed'), 100, 100, 100),
    'stream': (messages(), N, 600, 1000),
    'json': (posts(), N, 600, 1000),
    'alice': (
        calls(
            'etcdserverpb.Auth/Authenticate',
            None,
            name='alice',
            password='alice',
        ),
        N,
        254,
        256,
    ),
    'anonymous': (calls(RANGE, None, 100, key=b'k'), 100, 100, 100),
    'sql': (statements(console.Client(server)), N, 600, 1000),
}
(module,) = map(
    int, claviger.child_pids(claviger.auxiliary(server, 'authentica'))
)
wait_until(lambda: any(event['rpc'] == 'Console/Select' for event in events()))
os.kill(module, signal.SIGSTOP)
threads = [
    threading.Thread(target=run, args=(name, flood[0]), daemon=True)
    for name, flood in FLOODS.items()
]
for thread in threads:
    thread.start()
TAP.ok(
    wait_until(
        lambda: all(served[name] >= flood[2] for name, flood in FLOODS.items())
    ),
    'clients can get ahead of a stopped audit module',
    served,
)
other = claviger.Client(server, token=token)
TAP.ok(
    all(other.put(b'other') for _ in range(20)),
    'a client that does not flood is served while the audit module is stopped',
)
ahead = lambda: {
    name: served[name]
    for name, flood in FLOODS.items()
    if served[name] > flood[3]
}
TAP.equal(
    wait_until(ahead, 7 if claviger.LONG else 0),
    {},
    'each flooding client is throttled while the audit module is stopped',
)
os.kill(module, signal.SIGCONT)
for thread in threads:
    thread.join()
lost = lambda: claviger.metric(server, 'claviger_audit_lost_total')
wait_until(
    lambda: not served - collections.Counter(map(source, events())) or lost(),
    step=0.2,
)
kept = collections.Counter(map(source, events()))
for name, flood in FLOODS.items():
    TAP.equal(
        (served[name], kept[name]),
        (flood[1], flood[1]),
        name + ': each request of the flood is eventually served and audited',
    )
TAP.equal(lost(), 0, 'no audit event is lost during the floods')

os.kill(module, signal.SIGSTOP)
crowd = [Connection(server.port) for _ in range(12)]
# an event of 3 kB
compares = [dict(key=b'%d' % n + b'"' * 500) for n in range(3)]
flood = [
    Call(connection, 'KV/Txn', token, compare=compares)
    for connection in crowd
    for _ in range(100)
]
wait_until(
    lambda: list(map(catch_up, crowd))
    and sum(bool(each.data) for each in flood) > 550
)
TAP.ok(
    all(other.put(b'other') for _ in range(8)),
    'a client is served while others have filled all queues',
)

server.kill9()
server.args += ['--modules=audit_log only=writes,logins file=' + FILE]
token = claviger.token_of(server.start(), 'root', 'root')
claviger.Client(server, token=token).put(b'wanted')
TAP.ok(
    wait_until(lambda: source(events()[-1]) == 'wanted'),
    'an audit module with only= receives the classes that it lists',
)
os.kill(
    int(*claviger.child_pids(claviger.auxiliary(server, 'authentica'))),
    signal.SIGSTOP,
)
TAP.equal(
    (len(list(calls(RANGE, token, key=b'k'))), lost()),
    (N, 0),
    'requests in other classes do not wait for a stopped audit module',
)

# the module hangs, and so does each process that replaces it
os.mkfifo(FILE + '.stuck')
server.kill9()
server = claviger.Server(
    ['--modules=naughty events=%s.stuck' % FILE, '--module-timeout=500']
).start()
TAP.equal(
    len(list(calls(RANGE, None, 2000, key=b'k' * 200))),
    2000,
    'a hanging audit module does not block a client',
)
TAP.ok(lost() > 100, 'events lost to a hanging audit module are counted')
TAP.done()
