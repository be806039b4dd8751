#!/usr/bin/python3
"""Process titles, and slow requests in the log."""
import json
import os
import re
import time

import claviger
from claviger import error_of, pb, protos, wait_until
from claviger.client import console
from claviger.client.jsonclient import JsonClient

TAP = claviger.Tap()
LOCKS = protos['v3lockpb']
LINE = re.compile(
    r'(LOG|WARNING): duration: \d+\.\d{3} ms  (?:rpc|statement)="([\w ]+)" outcome=(\w+) '
    r'address=127\.0\.0\.1:\d+ user=(".*")$',
    re.M,
)
NO_WARNINGS = '--warning-unary-request-duration=1h'
HOSTILE = 'e ve\n\x1b[2J"%n' + 'x' * 100
ENDLESS = 'WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT count(*) FROM r'


def title(pid):
    try:
        with open('/proc/%d/cmdline' % pid) as file:
            return file.read().rstrip('\0')
    except OSError:
        return ''


def titles(server):
    """Without the clients' ports."""
    return {
        re.sub(r'(127\.0\.0\.1):\d+', r'\1', title(p.pid))
        for p in claviger.processes(server)
    }


def shows(server, text):
    TAP.ok(
        wait_until(lambda: 'claviger: ' + text in titles(server)),
        'a process has the title: ' + text,
        titles(server),
    )


def logged(server, action):
    """(level, name, outcome, user) of the new lines.  The server logs before it
    answers."""
    position = os.path.getsize(server.log)
    action()
    return [
        (*line[:3], json.loads(line[3]))
        for line in LINE.findall(server.log_since(position))
    ]


def log_in(server, name):
    client = claviger.Client(server)
    return client.with_token(
        client.call('Auth/Authenticate', name=name, password='hush').token
    )


def change(root, name, value):
    root.ask("ALTER SYSTEM SET %s = '%s'; RELOAD" % (name, value))


def change_file(server, root, text):
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
        file.write(text + '\n')
    root.ask('RELOAD')


def check_titles(server, alice, eve):
    for name in (
        'raft worker',
        'lessor',
        'compactor',
        'authenticator',
        'admin worker',
    ):
        shows(server, name)
    TAP.equal(
        title(server.process.pid).split('\0'),
        server.command(),
        'the postmaster keeps its command line',
    )
    TAP.equal(
        logged(server, lambda: alice.range(b'a')),
        [],
        'requests are not logged by default',
    )
    shows(server, 'alice 127.0.0.1 idle')
    error_of(lambda: eve.range(b'a'))
    shows(server, 'e?ve??[2J"%n'.ljust(63, 'x') + ' 127.0.0.1 idle')
    error_of(lambda: eve.with_token(None).range(b'a'))
    shows(server, '- 127.0.0.1 idle')


def check_lines(server, root, alice, eve):
    def put(client):
        return logged(
            server, lambda: error_of(lambda: client.put(b'hush', b'hush'))
        )

    change(root, 'log_min_duration', 0)
    TAP.equal(
        wait_until(lambda: [line for line in put(alice) if line[1] == 'Put']),
        [('LOG', 'Put', 'OK', 'alice')],
        'a reloaded log_min_duration applies to open connections',
    )
    TAP.equal(
        put(JsonClient(server, token=alice.token)),
        [('LOG', 'Put', 'OK', 'alice')],
        'a request through the JSON gateway is logged',
    )
    TAP.equal(
        wait_until(lambda: put(eve)),
        [('LOG', 'Put', 'PermissionDenied', HOSTILE[:63])],
        'a hostile user name is escaped and truncated in the log',
    )
    TAP.equal(
        logged(server, lambda: error_of(lambda: log_in(server, 'hush'))),
        [('LOG', 'Authenticate', 'InvalidArgument', '')],
        'the user name of a failed login is not logged',
    )
    wait_until(lambda: logged(server, lambda: root.ask('SELECT 1')))
    for outcome in ('OK', '42710'):
        TAP.equal(
            logged(
                server, lambda: root.error("CREATE USER bob PASSWORD 'hush'")
            ),
            [('LOG', 'CREATE ROLE', outcome, 'root')],
            'a statement is logged once, with the outcome ' + outcome,
        )
    lines = logged(
        server,
        lambda: root.ask(
            'BEGIN; DECLARE c CURSOR FOR SELECT 1; FETCH 1 FROM c; COMMIT'
        ),
    )
    TAP.equal(
        [line[1] for line in lines],
        ['BEGIN', 'DECLARE CURSOR', 'FETCH', 'COMMIT'],
        'each statement of a cursor is logged',
    )

    busy = console.Client(server, 'alice', 'hush')
    busy.send(ENDLESS)
    shows(server, 'alice 127.0.0.1 SELECT')
    busy.close()
    TAP.ok(
        wait_until(
            lambda: 'statement="SELECT" outcome=57014' in server.log_since(0)
        ),
        'a query whose client disconnects is logged as canceled',
    )

    alice.call('v3lockpb.Lock/Lock', name=b'l')
    alice.first('Watch/Watch', create_request=dict(key=b'a'))
    wait_until(
        lambda: claviger.metric(
            server, 'etcd_debugging_mvcc_watch_stream_total'
        )
        == 0
    )
    change(root, 'log_min_duration', '1h')
    TAP.ok(
        wait_until(lambda: not put(alice)),
        'requests faster than log_min_duration are not logged',
    )
    text = '\n'.join(re.findall('duration: .*', server.log_since(0)))
    TAP.equal(
        [
            word
            for word in ('Lock', 'Watch', 'hush', alice.token)
            if word in text
        ],
        [],
        'the duration log contains no lock calls, streams or secrets',
    )


def in_the_sandbox():
    server = claviger.Server(
        claviger.CHEAP_LOGINS + [NO_WARNINGS], console=True
    ).start()
    console.set_up(server)
    root = console.Client(server)
    root.ask("CREATE USER alice PASSWORD 'hush' IN ROLE root")
    alice = log_in(server, 'alice')
    alice.call('Auth/UserAdd', name=HOSTILE, password='hush')
    eve = log_in(server, HOSTILE)
    check_titles(server, alice, eve)
    check_lines(server, root, alice, eve)
    change_file(server, root, 'update_process_title = false;')
    TAP.ok(
        wait_until(
            lambda: not any('127.0.0.1' in text for text in titles(server))
        ),
        'update_process_title = false removes client addresses from the titles',
    )
    shows(server, 'backend')
    change_file(server, root, 'update_process_title = true;')
    shows(server, 'alice 127.0.0.1 idle')
    server.stop()


def client_gives_up():
    points = claviger.Points([('apply-before-batch', 'hold')])
    server = claviger.Server(
        ['--warning-unary-request-duration=1', '--log-min-duration=1'],
        env=points.env(),
    ).start()
    client = claviger.Client(server)
    held = points.arm('apply-before-batch', 'hold')
    put = client.stub('KV/Put').future(pb.PutRequest(key=b'a'))
    shows(server, '- 127.0.0.1 Put')
    # the put began before its title appeared, so it is over both limits of 1 ms
    # by then
    slow_at = time.monotonic() + 0.002
    wait_until(lambda: time.monotonic() > slow_at)
    lines = logged(
        server, lambda: put.cancel() and shows(server, '- 127.0.0.1 idle')
    )
    TAP.equal(
        lines,
        [('WARNING', 'Put', 'Canceled', '')],
        'a canceled request that exceeds both duration limits is logged once',
    )
    points.disarm(held)
    server.stop()


in_the_sandbox()
if TAP.requires(
    'CLAVIGER_BINDIR' not in os.environ,
    'an installed server has no injection points',
):
    client_gives_up()
TAP.done()
