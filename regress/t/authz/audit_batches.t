#!/usr/bin/python3
"""Audit events travel and are written in batches, and each event still has its
own fate.  Keepalives are not writes."""
import http.client
import json
import os
import resource
import signal
import socket

import claviger
from claviger import path, wait_until
from claviger.auth import access
from claviger.auth.modulehost import Module
from claviger.client.rawgrpc import Call, Connection, catch_up, error_of_call
from claviger.server import audit

TAP = claviger.Tap()
CHECK_AUDIT = os.path.join(claviger.TOP, 'contrib', 'audit_log', 'check-audit')
RANGE = 'etcdserverpb.KV/Range'


def events(name):
    return claviger.read_audit(path(name))


def keys_of(name):
    return [
        event['keys'][0]['key'] for event in events(name) if 'keys' in event
    ]


def send(module, n):
    """Give the module n events, as the server would.  Returns how many it has
    kept."""
    kept = []
    while len(kept) < n:
        kept += module.ask(
            'audit',
            event='\n'.join(
                json.dumps(dict(n=i, text='x' * 200))
                for i in range(len(kept), n)
            ),
        ).kept
    return sum(kept)


def start(modules, *args):
    """A server with authentication, root's token, and the process of the audit
    module."""
    server = claviger.Server(
        [
            '--modules=' + modules,
            '--module-processes=1',
            *claviger.CHEAP_LOGINS,
            *args,
        ]
    ).start()
    access.set_up_auth(server)
    return (
        server,
        claviger.token_of(server, 'root', 'root'),
        int(*claviger.child_pids(claviger.auxiliary(server, 'authentica'))),
    )


def gathered(server, module, token, keys):
    """Send requests while the module is stopped, so that their events gather.
    Returns the calls."""
    connection = Connection(server.port)
    Call(connection, RANGE, token, key=b'first').next()
    os.kill(module, signal.SIGSTOP)
    calls = [Call(connection, RANGE, token, key=key.encode()) for key in keys]
    catch_up(connection)
    os.kill(module, signal.SIGCONT)
    return calls


def write_calls(pid):
    with open('/proc/%d/io' % pid) as file:
        return int(dict(line.split(': ') for line in file)['syscw'])


def test_full_file():
    module = Module('audit_log', file=path('full'), chain='on', sync='on')
    TAP.equal(send(module, 10), 10, 'audit_log keeps a batch of events')
    resource.prlimit(
        module.process.pid,
        resource.RLIMIT_FSIZE,
        (os.path.getsize(path('full')) + 1000, resource.RLIM_INFINITY),
    )
    nkept = send(module, 10)
    TAP.ok(
        nkept < 10 and len(events('full')) == 10 + nkept,
        'a batch that does not fit fails, and leaves none of its lines',
        nkept,
    )
    resource.prlimit(
        module.process.pid,
        resource.RLIMIT_FSIZE,
        (resource.RLIM_INFINITY, resource.RLIM_INFINITY),
    )
    TAP.equal(
        (send(module, 10), claviger.run(CHECK_AUDIT, path('full'))[0]),
        (10, 0),
        'the hash chain continues after a failed batch',
    )
    module.stop()


def test_syslog():
    service = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    service.bind(path('syslog'))
    service.settimeout(60)
    module = Module(
        'audit_log',
        file=path('copy'),
        chain='on',
        syslog='on',
        syslog_socket=path('syslog'),
    )
    nkept = send(module, 5)
    messages = [
        json.loads(service.recv(65536).split(b' claviger-audit: ')[1])
        for _ in range(nkept)
    ]
    TAP.equal(
        (nkept, messages),
        (5, events('copy')),
        'syslog gets each line of a batch as a message of its own',
    )
    service.close()
    TAP.equal(
        send(module, 5),
        0,
        'no event of a batch counts as kept if syslog has not taken it',
    )
    module.stop()

    server, token, module = start(
        'audit_log syslog=on syslog_socket=%s file=%s'
        % (path('syslog'), path('outage')),
        '--module-timeout=10m',
    )
    keys = ['k%d' % i for i in range(200)]
    gathered(server, module, token, keys)
    TAP.ok(
        wait_until(lambda: keys_of('outage')[1:] == keys),
        'the file gets every event while syslog is down',
    )
    server.kill9()


def test_one_wait():
    """Nobody reads, so each line waits for timeout_ms once the kernel's queue
    is full."""
    service = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    service.bind(path('stalled'))
    module = Module(
        'audit_log', syslog='on', syslog_socket=path('stalled'), timeout_ms=100
    )
    while send(module, 1):
        pass
    before = module.counts['failures_total']
    TAP.equal(
        (
            module.ask('audit', event='{"a":1}\n{"a":2}').kept,
            module.counts['failures_total'] - before,
        ),
        ([False], 1),
        'the module responds after a single wait for syslog',
    )
    module.stop()


def test_few_writes():
    server, token, module = start(
        'audit_log chain=on file=' + path('few'), '--module-timeout=10m'
    )
    name = '\x01' * 1024
    root = claviger.Client(server, token=token)
    root.call('Auth/UserAdd', name=name, password='p')
    root.call('Auth/UserGrantRole', user=name, role='root')
    before = os.geteuid() == 0 and write_calls(module)
    keys = ['k%d' % i for i in range(500)]
    gathered(server, module, token, keys)
    TAP.ok(
        wait_until(lambda: keys_of('few')[-500:] == keys),
        'the events of a connection are written once and in order',
    )
    if os.geteuid() == 0:
        TAP.ok(
            write_calls(module) - before < 50,
            '500 events that have gathered need few writes',
            write_calls(module) - before,
        )
    else:
        TAP.skip("only root can read a module's counters")
    keys = ['"' * 500 + key for key in keys[:50]]
    gathered(server, module, claviger.token_of(server, name, 'p'), keys)
    TAP.ok(
        wait_until(lambda: keys_of('few')[-50:] == keys),
        'batches fit into a packet with the longest names and keys',
    )
    TAP.equal(
        (
            claviger.metric(server, 'claviger_audit_lost_total'),
            claviger.run(CHECK_AUDIT, path('few'))[0],
        ),
        (0, 0),
        'batches lose no event, and form one hash chain',
    )
    server.kill9()


def test_required():
    server, token, module = start(
        'audit_log file=' + path('required'),
        '--module-timeout=10m',
        '--audit-required',
    )
    # there is room for the events of some requests
    resource.prlimit(
        module,
        resource.RLIMIT_FSIZE,
        (os.path.getsize(path('required')) + 40000, resource.RLIM_INFINITY),
    )
    keys = ['k%d' % i for i in range(300)]
    served = [
        key
        for key, call in zip(keys, gathered(server, module, token, keys))
        if not error_of_call(call)
    ]
    TAP.ok(
        0 < len(served) < 300 and served == keys_of('required')[1:],
        'with audit_required, exactly those requests are served whose events fit on the disk',
        len(served),
    )
    server.kill9()


def test_slow_module():
    """Each of these events takes the module 100 ms, so all of them take longer
    than module_timeout."""
    server, token, module = start(
        'naughty events=' + path('slow'),
        '--module-timeout=%d' % (3000 * claviger.SLOW),
    )
    other = Connection(server.port)
    Call(other, RANGE, token, key=b'first').next()
    keys = ['slow for the audit %d' % i for i in range(50)]
    gathered(server, module, token, keys)
    wait_until(lambda: keys[1] in keys_of('slow'))
    Call(other, RANGE, token, key=b'other').next()
    wait_until(
        lambda: keys[-1] in keys_of('slow')
        or claviger.metric(server, 'claviger_audit_lost_total')
    )
    kept = [key for key in keys_of('slow') if key != 'first']
    TAP.equal(
        [key for key in kept if key != 'other'],
        keys,
        'module_timeout applies to each event, not to a whole batch',
    )
    TAP.ok(
        'other' in kept[:-1],
        "a connection's event does not wait for the whole batch of another",
    )
    server.kill9()


def test_change_of_sinks(is_event_first):
    """A reload replaces the first of two sinks before it has responded.  If the
    event comes first, the checkpoint still waits for it; otherwise the sinks
    have both."""
    order = 'event' if is_event_first else 'checkpoint'
    removed, kept, added = (order + suffix for suffix in ('1', '2', '3'))

    def choose(*names):
        sinks = '; '.join('audit_log file=' + path(name) for name in names)
        claviger.reload_settings(server, modules='"%s"' % sinks)
        # a login shows that the authenticator has done all earlier work
        server.login('root', 'root')

    def send_event():
        server.get('under way', token=token)
        server.login('root', 'root')

    server = claviger.Server(
        ['--module-timeout=60000', *claviger.CHEAP_LOGINS]
    ).start()
    access.set_up_auth(server)
    token = claviger.token_of(server, 'root', 'root')
    with audit.checkpoint(path(removed)):
        choose(removed)
    pids = claviger.child_pids(claviger.auxiliary(server, 'authentica'))
    with audit.checkpoint(path(removed)), audit.checkpoint(path(kept)):
        choose(removed, kept)
    server.login('root', 'root')
    for pid in pids:
        os.kill(int(pid), signal.SIGSTOP)
    if is_event_first:
        send_event()
    choose(removed, kept)
    if not is_event_first:
        send_event()
    changed = audit.now()
    with audit.checkpoint(path(kept)), audit.checkpoint(path(added)):
        choose(kept, added)
        for pid in pids:
            os.kill(int(pid), signal.SIGCONT)
    TAP.equal(
        keys_of(kept).count('under way'),
        1,
        order + ' first: a sink that stays gets the event that was under way',
    )
    TAP.equal(
        [c for c in audit.checkpoints(path(added)) if c['until'] < changed],
        [],
        order + ' first: a new sink gets no checkpoint from before its time',
    )
    checkpoints = audit.checkpoints(path(kept))
    TAP.equal(
        [each.get('since') for each in checkpoints[1:]],
        [each['until'] for each in checkpoints[:-1]],
        order + ' first: the sink that stays has no gap',
    )
    server.kill9()


def test_denied_keepalive():
    """The stream has failed and waits for its event, while further messages
    have already arrived."""
    server, root, _ = start(
        'audit_log only=denied file=' + path('denied'), '--audit-required'
    )
    connection = Connection(server.port)
    Call(
        connection,
        'Auth/UserAdd',
        root,
        name='holder',
        password='secret',
    ).next()
    for lease in 1, 2:
        Call(connection, 'Lease/LeaseGrant', root, ID=lease, TTL=600).next()
    Call(connection, 'KV/Put', root, key=b'k', lease=2).next()
    gateway = http.client.HTTPConnection('127.0.0.1', server.port, timeout=60)
    gateway.request(
        'POST',
        '/v3/lease/keepalive',
        '{"ID":1}{"ID":2}{"ID":1}',
        {'Authorization': claviger.token_of(server, 'holder', 'secret')},
    )
    TAP.equal(
        [
            list(json.loads(line))
            for line in gateway.getresponse().read().splitlines()
        ],
        [['result'], ['error']],
        'a stream answers the keepalives before a denied one, and none after it',
    )
    TAP.ok(
        'Lease/LeaseKeepAlive' in [event['rpc'] for event in events('denied')],
        'the denied keepalive is audited',
    )
    server.kill9()


def test_keepalive():
    for only, expected in ('reads', ['reads'] * 20), ('writes', []):
        server, token, _ = start(
            'audit_log only=%s file=%s' % (only, path(only)), '--audit-required'
        )
        connection = Connection(server.port)
        Call(connection, 'Lease/LeaseGrant', token, ID=1, TTL=600).next()
        for _ in range(20):
            Call(connection, 'Lease/LeaseKeepAlive', token, ID=1).next()
        TAP.equal(
            [
                event['class']
                for event in events(only)
                if event['rpc'] == 'Lease/LeaseKeepAlive'
            ],
            expected,
            'with only=%s, the audit log has %d events for 20 keepalives'
            % (only, len(expected)),
        )
        server.kill9()


test_full_file()
test_syslog()
test_one_wait()
test_few_writes()
test_required()
test_denied_keepalive()
test_slow_module()
test_change_of_sinks(is_event_first=False)
test_change_of_sinks(is_event_first=True)
test_keepalive()
TAP.done()
