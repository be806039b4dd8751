#!/usr/bin/python3
# build: asan
"""The HTTP side of a running server: health, metrics, streams, CORS and Host,
and clients that are slow, rude or gone."""
import base64
import hashlib
import http.client
import json
import os
import re
import signal
import socket
import ssl
import time

import claviger
from claviger import b64, wait_until
from claviger.client import jsonclient
from claviger.client.httpconn import HttpConn
from claviger.server import promcheck

SLOW = claviger.SLOW
TAP = claviger.Tap()


def ask(server, method, path, body=None, headers=None, **tls):
    connection = jsonclient.Connection(server, **tls)
    try:
        return connection.ask(method, path, body, headers)
    finally:
        connection.close()


def post(server, path, body, headers=None):
    status, _, data = ask(
        server,
        'POST',
        path,
        body if isinstance(body, str) else json.dumps(body),
        headers,
    )
    return status, json.loads(data)


def raw(server, data, seconds=20, close=False):
    """Send bytes; all that comes back until the end, or until seconds."""
    with socket.create_connection(('127.0.0.1', server.port)) as s:
        try:
            s.sendall(data)
            if close:
                s.shutdown(socket.SHUT_WR)
        except OSError:
            pass
        return read_all(s, seconds)


def read_all(s, seconds, until=None):
    got, end = b'', time.time() + seconds * SLOW
    while time.time() < end and not (until and until in got):
        s.settimeout(max(0.01, end - time.time()))
        try:
            piece = s.recv(65536)
        except (socket.timeout, ConnectionResetError):
            break
        if not piece:
            return got
        got += piece
    return got


def pages(server):
    status, headers, data = ask(server, 'GET', '/version')
    TAP.equal(
        (status, sorted(json.loads(data))),
        (200, ['etcdcluster', 'etcdserver', 'storage']),
        '/version reports the server, cluster and storage versions',
    )
    TAP.equal(
        ask(server, 'GET', '/health')[2],
        b'{"health":"true","reason":""}',
        '/health reports a healthy server',
    )
    TAP.equal(
        ask(server, 'GET', '/health?serializable=true&exclude=NOSPACE')[0],
        200,
        '/health accepts the parameters serializable and exclude',
    )
    for path in (
        '/livez',
        '/readyz',
        '/livez/serializable_read',
        '/readyz/linearizable_read',
        '/readyz/data_corruption',
        '/readyz/non_learner',
    ):
        status, headers, data = ask(server, 'GET', path)
        TAP.equal(
            (status, data, headers['X-Content-Type-Options']),
            (200, b'ok\n', 'nosniff'),
            path + ' reports ok on a healthy server',
        )
    TAP.equal(
        sorted(
            ask(
                server,
                'GET',
                '/readyz?verbose&exclude=non_learner&exclude=nonsense',
            )[2].split(b'\n')
        ),
        [
            b'',
            b'[+]data_corruption ok',
            b'[+]linearizable_read ok',
            b'[+]serializable_read ok',
            b'ok',
        ],
        '/readyz?verbose lists each check that is not excluded',
    )
    for path in (
        '/',
        '/livez/',
        '/livez/linearizable_read',
        '/health/x',
        '/v2/keys',
        '/debug/pprof/',
        '/v3',
    ):
        TAP.equal(
            ask(server, 'GET', path)[::2],
            (404, b'404 page not found\n'),
            path + ' returns 404',
        )
    for path in ('/health', '/readyz', '/version', '/metrics', '/debug/vars'):
        status, headers, _ = ask(server, 'POST', path, '')
        TAP.equal(
            (status, headers['Allow']),
            (405, 'GET'),
            '405 is returned for POST ' + path,
        )
    # the lengths of /metrics and /debug/vars change with what they count
    for path in (
        '/health',
        '/livez',
        '/readyz',
        '/version',
        '/metrics',
        '/debug/vars',
    ):
        answers = [ask(server, method, path) for method in ('GET', 'HEAD')]
        fields = [
            {
                name: value
                for name, value in headers.items()
                if name not in ('Date', 'Content-Length')
            }
            for _, headers, _ in answers
        ]
        TAP.ok(
            answers[0][0] == answers[1][0] == 200
            and fields[0] == fields[1]
            and answers[1][2] == b''
            and int(answers[1][1]['Content-Length']) > 0,
            'HEAD returns the headers of GET and no body for ' + path,
            answers,
        )
    status, headers, data = ask(server, 'GET', '/debug/vars')
    variables = json.loads(data)
    raft = variables['raft.status']
    TAP.ok(
        status == 200
        and headers['Content-Type'] == 'application/json; charset=utf-8'
        and variables['file_descriptor_limit'] > 0
        and raft['raftState'] == 'StateLeader'
        and raft['lead'] == raft['id']
        and 0 < raft['applied'] <= raft['commit'],
        '/debug/vars reports the raft status and the descriptor limit',
        data,
    )
    status, body = post(server, '/v3/kv/nothing', {})
    TAP.equal(
        (status, body),
        (404, {'error': 'Not Found', 'code': 5, 'message': 'Not Found'}),
        'an unknown API path returns 404 with a JSON error',
    )
    status, headers, data = ask(server, 'GET', '/v3/kv/range')
    TAP.equal(
        (status, headers['Allow'], json.loads(data)['code']),
        (405, 'POST', 12),
        'GET on an RPC path returns 405',
    )
    status, headers, data = ask(
        server, 'OPTIONS', '/v3/kv/range', headers={'Origin': 'http://o'}
    )
    TAP.equal(
        (status, data, headers['Access-Control-Allow-Origin']),
        (200, b'', None),
        'OPTIONS succeeds without allowing a foreign origin by default',
    )


def errors(server):
    for name, body, status, code in (
        ('a body that is not JSON', 'x', 400, 3),
        ('truncated JSON', '{"key":', 400, 3),
        ('a wrong type', '{"key":1}', 400, 3),
        ('an unknown enum', '{"sort_order":"UP"}', 400, 3),
        ('an empty key', '{}', 400, 3),
        ('a future revision', {'key': b64('a'), 'revision': '999999'}, 400, 11),
    ):
        got, answer = post(server, '/v3/kv/range', body)
        TAP.equal(
            (got, answer['code'], answer['error'] == answer['message']),
            (status, code, True),
            'a JSON Range returns the status 400 and a gRPC code for ' + name,
        )
    got, answer = post(server, '/v3/lease/revoke', {'ID': 77})
    TAP.equal(
        (got, answer['code']), (404, 5), 'revoking an unknown lease returns 404'
    )
    TAP.equal(
        post(
            server, '/v3/kv/range', {'key': b64('a')}, {'Grpc-Timeout': 'soon'}
        )[0],
        400,
        'a malformed Grpc-Timeout returns 400',
    )
    TAP.equal(
        post(server, '/v3/kv/range', {'key': b64('a')}, {'Grpc-Timeout': '5M'})[
            0
        ],
        200,
        'a valid Grpc-Timeout is accepted',
    )
    big = '{"key":"%s","value":"%s"}' % (b64('big'), b64(b'x' * 1500000))
    TAP.equal(
        post(server, '/v3/kv/put', big)[0], 200, 'a JSON put of 1.5 MB succeeds'
    )
    big = '{"key":"%s","value":"%s"}' % (b64('big'), b64(b'x' * 1700000))
    got, answer = post(server, '/v3/kv/put', big)
    TAP.equal(
        (got, answer['message']),
        (400, 'etcdserver: request is too large'),
        'a JSON put of 1.7 MB is rejected as too large',
    )
    big = '{"key":"%s","value":"%s"}' % (b64('big'), b64(b'x' * 4000000))
    reply = raw(
        server,
        b'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s'
        % (len(big), big.encode()),
    )
    TAP.ok(
        reply.startswith(b'HTTP/1.1 429 ') and b'Connection: close' in reply,
        'a JSON put of 4 MB gets 429, and its connection is closed',
        reply[:300],
    )
    TAP.equal(
        post(server, '/v3/kv/range', {'key': b64('big'), 'count_only': True})[
            1
        ]['count'],
        '1',
        'the key of the 1.5 MB put exists after the rejected puts',
    )


def keep_alive_and_pipelining(server):
    connection = jsonclient.Connection(server)
    served_by = set()
    for i in range(20):
        connection.ask(
            'POST',
            '/v3/kv/put',
            json.dumps({'key': b64('k%d' % i), 'value': b64('v')}),
        )
        served_by.add(claviger.backend_of(server, connection.http.sock))
    TAP.equal(
        len(served_by),
        1,
        'twenty requests are served on one keep-alive connection',
    )
    connection.close()
    one = (
        b'POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: 15\r\n\r\n{"key":"%s"}'
        % b64('k1')[:4].encode()
    )
    health = b'GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n'
    last = (
        b'GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n'
    )
    TAP.equal(
        len(one.split(b'\r\n\r\n')[1]),
        14,
        "the body of the test's pipelined request is 14 bytes long",
    )
    one = one.replace(b'Content-Length: 15', b'Content-Length: 14')
    reply = raw(server, (one + health) * 100 + last)
    TAP.equal(
        (
            reply.count(b'HTTP/1.1 200 OK'),
            reply.count(b'"kvs"'),
            reply.count(b'ok\n'),
        ),
        (201, 100, 100),
        'two hundred pipelined requests are all answered',
    )


def streams(server):
    status, body = post(server, '/v3/lease/grant', {'TTL': '60', 'ID': 1234})
    TAP.equal(
        (status, body['ID'], body['TTL']),
        (200, '1234', '60'),
        'a JSON LeaseGrant returns the ID and the TTL',
    )
    status, _, data = ask(
        server,
        'POST',
        '/v3/lease/keepalive',
        '{"ID":1234} {"ID":"5678"}\n{"ID":1234}',
    )
    lines = [json.loads(line)['result'] for line in data.splitlines()]
    TAP.equal(
        (status, [(r['ID'], r.get('TTL')) for r in lines]),
        (200, [('1234', '60'), ('5678', None), ('1234', '60')]),
        'three keepalives in one body get three responses',
    )
    status, _, data = ask(server, 'POST', '/v3/lease/keepalive', '')
    TAP.equal(
        (status, data),
        (200, b''),
        'a keepalive stream with an empty body ends without a response',
    )
    status, _, data = ask(
        server, 'POST', '/v3/lease/keepalive', '{"ID":1234}{"ID":'
    )
    TAP.equal(
        json.loads(data.splitlines()[-1])['error']['code'],
        3,
        'a truncated keepalive message ends the stream with an error',
    )

    # full duplex: an answer for each message as it comes
    with socket.create_connection(('127.0.0.1', server.port)) as s:
        s.sendall(
            b'POST /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n'
        )
        seen = 0
        for i in range(3):
            s.sendall(b'b\r\n{"ID":1234}\r\n')
            seen += read_all(s, 20, until=b'"TTL":"60"').count(b'"TTL":"60"')
        s.sendall(b'0\r\n\r\n')
        TAP.equal(
            (seen, read_all(s, 20, until=b'0\r\n\r\n')[-5:]),
            (3, b'0\r\n\r\n'),
            'a chunked keepalive stream answers each message as it arrives',
        )

    connection = jsonclient.Connection(server)
    http = connection.open()
    http.request('POST', '/v3/maintenance/snapshot', '{}')
    answer = http.getresponse()
    data, final, remaining = b'', b'', []
    for line in answer:
        result = json.loads(line)['result']
        remaining.append(int(result.get('remaining_bytes', 0)))
        data, final = data + final, base64.b64decode(result.get('blob', ''))
    http.close()
    TAP.ok(
        hashlib.sha256(data).digest() == final
        and remaining == sorted(remaining, reverse=True),
        'a JSON snapshot of %d bytes matches its checksum' % len(data),
        remaining[:5],
    )


def gone_clients(server):
    """Clients that leave in the middle leave nothing behind."""
    pids = []
    for i in range(20):
        # a first request, so that there is a backend
        s, pid = claviger.connect(
            server, first=b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n'
        )
        s.recv(65536)
        pids.append(pid)
        if i % 4 == 0:
            s.sendall(
                b'POST /v3/maintenance/snapshot HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{}'
            )
        elif i % 4 == 1:
            s.sendall(
                b'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 200\r\n\r\n{"key":"YQ==","val'
            )
        elif i % 4 == 2:
            s.sendall(
                b'POST /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nb\r\n{"ID":1234}\r\n'
            )
            s.recv(100)
        else:
            s.sendall(b'GET /readyz HT')
        if i % 2:
            s.setsockopt(
                socket.SOL_SOCKET, socket.SO_LINGER, b'\1\0\0\0\0\0\0\0'
            )
        s.close()
    TAP.ok(
        claviger.are_gone(server, pids),
        'the backends of twenty clients that disconnect mid-request exit',
    )
    TAP.equal(
        ask(server, 'GET', '/readyz')[0],
        200,
        'the server is still ready after clients have disconnected mid-request',
    )


def gone_while_waiting(server):
    """A wait for a lock, an election or events ends when its client leaves."""
    for lease in (21, 22, 23):
        post(server, '/v3/lease/grant', {'TTL': 60, 'ID': lease})
    post(server, '/v3/lock/lock', {'name': b64('gone'), 'lease': 21})
    keys = lambda: [
        base64.b64decode(kv['key']).decode()
        for kv in post(
            server,
            '/v3/kv/range',
            {'key': b64('gone/'), 'range_end': b64('gone0')},
        )[1].get('kvs', [])
    ]
    count = lambda name: promcheck.check(
        ask(server, 'GET', '/metrics')[2].decode()
    )[1][(name, ())]
    waiting = []
    for path, body in (
        ('/v3/lock/lock', {'name': b64('gone'), 'lease': 22}),
        (
            '/v3/election/campaign',
            {'name': b64('gone'), 'lease': 23, 'value': b64('v')},
        ),
        ('/v3/election/observe', {'name': b64('nobody')}),
        ('/v3/watch', {'create_request': {'key': b64('gone/')}}),
    ):
        text = json.dumps(body).encode()
        s = socket.create_connection(('127.0.0.1', server.port))
        s.sendall(
            b'POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s'
            % (path.encode(), len(text), text)
        )
        waiting.append(s)
    TAP.ok(
        wait_until(
            lambda: keys() == ['gone/15', 'gone/16', 'gone/17']
            and count('claviger_watch_ranges') >= 4
        ),
        'Lock, Campaign, Observe and Watch calls wait over HTTP',
        (keys(), count('claviger_watch_ranges')),
    )
    for s in waiting:
        s.close()
    TAP.ok(
        wait_until(
            lambda: keys() == ['gone/15']
            and count('claviger_watch_ranges') == 0
        ),
        'the keys and watches of waiting HTTP calls are removed when their clients disconnect',
        (keys(), count('claviger_watch_ranges')),
    )
    for lease in (21, 22, 23):
        post(server, '/v3/lease/revoke', {'ID': lease})


def slow_clients():
    """These timeouts have a server of their own, so that they cannot end the
    connections of other checks."""
    server = claviger.Server(
        args=['--http-header-timeout', '500ms', '--http-idle-timeout', '1s']
    ).start()
    reply = raw(server, b'GET /health HTTP/1.1\r\nHo')
    TAP.ok(
        reply.startswith(b'HTTP/1.1 408 ')
        and b'Connection: close\r\n' in reply,
        'a request with slow headers gets the status 408, and its connection is closed',
        reply[:200],
    )
    # without the setting after five minutes
    idle = HttpConn(server).get('/version')
    TAP.ok(
        wait_until(idle.is_readable) and idle.sock.recv(1) == b'',
        'an idle connection ends after http-idle-timeout',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def rude_clients():
    server = claviger.Server(args=['--client-send-timeout', '1s']).start()
    host = b'Host: localhost\r\n'
    for name, data, want in (
        (
            'both Content-Length and Transfer-Encoding',
            b'POST /v3/kv/put HTTP/1.1\r\n'
            + host
            + b'Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n',
            400,
        ),
        (
            'a malformed chunk',
            b'POST /v3/kv/put HTTP/1.1\r\n'
            + host
            + b'Transfer-Encoding: chunked\r\n\r\nzz\r\n',
            400,
        ),
        (
            'an absolute URI',
            b'GET http://x/health HTTP/1.1\r\n' + host + b'\r\n',
            400,
        ),
        ('no Host header', b'GET /health HTTP/1.1\r\n\r\n', 400),
        (
            'two Authorization headers',
            b'GET /health HTTP/1.1\r\n'
            + host
            + b'Authorization: a\r\nAuthorization: b\r\n\r\n',
            400,
        ),
        (
            'a folded header',
            b'GET /health HTTP/1.1\r\n' + host + b'X: a\r\n b\r\n\r\n',
            400,
        ),
        (
            'bare LF line endings',
            b'GET /health HTTP/1.1\nHost: localhost\n\n\r\n\r\n',
            400,
        ),
        (
            'a huge header',
            b'GET /health HTTP/1.1\r\n'
            + host
            + b'X: '
            + b'x' * 100000
            + b'\r\n\r\n',
            431,
        ),
        (
            '300 headers',
            b'GET /health HTTP/1.1\r\n' + host + b'X: x\r\n' * 300 + b'\r\n',
            431,
        ),
        (
            'the version HTTP/3.0',
            b'GET /health HTTP/3.0\r\n' + host + b'\r\n',
            505,
        ),
    ):
        reply = raw(server, data)
        TAP.ok(
            reply.startswith(b'HTTP/1.1 %d ' % want)
            and b'Connection: close\r\n' in reply,
            'a request with %s gets the status %d, and its connection is closed'
            % (name, want),
            reply[:200],
        )
    # what was smuggled in behind is not run
    reply = raw(
        server,
        b'POST /v3/kv/put HTTP/1.1\r\n'
        + host
        + b'Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n'
        b'0\r\n\r\nGET /version HTTP/1.1\r\n' + host + b'\r\n',
    )
    TAP.equal(
        (reply.count(b'HTTP/1.1 '), b'etcdserver' in reply),
        (1, False),
        'a request smuggled behind conflicting lengths is not executed',
    )
    # a snapshot that nobody reads
    for i in range(6):
        post(
            server,
            '/v3/kv/put',
            {'key': b64('big%d' % i), 'value': b64(os.urandom(1400000))},
        )
    s, pid = claviger.connect(server, receive_buffer=4096, first=b'POST ')
    s.sendall(
        b'/v3/maintenance/snapshot HTTP/1.1\r\n'
        + host
        + b'Content-Length: 2\r\n\r\n{}'
    )
    TAP.ok(
        claviger.are_gone(server, [pid], 20),
        'a client that does not read its snapshot is disconnected',
    )
    s.close()
    TAP.equal(
        ask(server, 'GET', '/readyz')[0],
        200,
        'the server is still ready after the malformed requests',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def health_is_real(server):
    """With the raft worker stopped, reads do not come back."""
    worker = claviger.children(server)[0]
    os.kill(worker, signal.SIGSTOP)
    try:
        # first, because it fails too once the worker has been stalled for 10 s
        status, _, data = ask(server, 'GET', '/livez')
        TAP.equal(
            (status, data),
            (200, b'ok\n'),
            '/livez succeeds while the raft worker is stopped',
        )
        began = time.time()
        status, _, data = ask(server, 'GET', '/readyz')
        TAP.equal(
            status, 503, '/readyz returns 503 while the raft worker is stopped'
        )
        TAP.ok(
            b'[-]linearizable_read failed: context deadline exceeded\n' in data
            and b'[+]serializable_read ok\n' in data,
            '/readyz names the check that failed',
            data,
        )
        TAP.ok(
            time.time() - began > 4,
            '/readyz fails only after its read has timed out',
        )
    finally:
        os.kill(worker, signal.SIGCONT)
    TAP.equal(
        ask(server, 'GET', '/health')[0],
        200,
        '/health succeeds after the raft worker resumes',
    )
    post(
        server,
        '/v3/maintenance/alarm',
        {'action': 'ACTIVATE', 'alarm': 'NOSPACE'},
    )
    status, headers, data = ask(server, 'GET', '/health')
    TAP.equal(
        (status, data),
        (503, b'{"health":"false","reason":"ALARM NOSPACE"}\n'),
        '/health returns 503 during a NOSPACE alarm',
    )
    TAP.equal(
        ask(server, 'GET', '/health?exclude=NOSPACE')[0],
        200,
        '/health?exclude=NOSPACE ignores the NOSPACE alarm',
    )
    TAP.equal(
        ask(server, 'GET', '/readyz')[0],
        200,
        '/readyz ignores the NOSPACE alarm',
    )
    post(
        server,
        '/v3/maintenance/alarm',
        {'action': 'DEACTIVATE', 'alarm': 'NOSPACE'},
    )
    TAP.equal(
        ask(server, 'GET', '/health')[0],
        200,
        '/health succeeds after the alarm is cleared',
    )


def metrics():
    server = claviger.Server(args=['--metrics', 'extensive']).start()
    read = lambda: promcheck.check(ask(server, 'GET', '/metrics')[2].decode())
    complaints, samples = read()
    TAP.equal(
        complaints, [], '/metrics of a new server is in valid Prometheus format'
    )
    for i in range(3):
        post(
            server,
            '/v3/kv/put',
            {'key': b64('secretkey%d' % i), 'value': b64('secretvalue')},
        )
    post(server, '/v3/kv/deleterange', {'key': b64('secretkey0')})
    post(server, '/v3/kv/range', {})
    for name in ('root', 'secretuser'):
        post(
            server,
            '/v3/auth/user/add',
            {'name': name, 'password': 'secretpassword'},
        )
    status, headers, data = ask(server, 'GET', '/metrics')
    TAP.equal(
        headers['Content-Type'],
        'text/plain; version=0.0.4; charset=utf-8',
        '/metrics has the Prometheus content type',
    )
    TAP.ok(
        b'secret' not in data and b64('secret')[:6].encode() not in data,
        '/metrics contains no user names, keys or values',
    )
    complaints, samples = promcheck.check(data.decode())
    TAP.equal(
        complaints,
        [],
        '/metrics is in valid Prometheus format after some requests',
    )
    rpc = lambda service, method: (
        ('grpc_method', method),
        ('grpc_service', service),
        ('grpc_type', 'unary'),
    )
    kv = 'etcdserverpb.KV'
    get = lambda name, labels=(): samples.get((name, labels))
    TAP.equal(
        (get('etcd_mvcc_put_total'), get('etcd_mvcc_delete_total')),
        (3, 1),
        'the metrics count puts and deletes',
    )
    TAP.equal(
        get(
            'grpc_server_handled_total', (('grpc_code', 'OK'),) + rpc(kv, 'Put')
        ),
        3,
        'grpc_server_handled_total counts successful puts',
    )
    TAP.equal(
        get(
            'grpc_server_handled_total',
            (('grpc_code', 'InvalidArgument'),) + rpc(kv, 'Range'),
        ),
        1,
        'grpc_server_handled_total counts a failed Range under its code',
    )
    TAP.equal(
        (
            get('grpc_server_started_total', rpc(kv, 'Put')),
            get('grpc_server_msg_received_total', rpc(kv, 'Put')),
            get('grpc_server_msg_sent_total', rpc(kv, 'Put')),
        ),
        (3, 3, 3),
        'the gRPC metrics count started calls and received and sent messages',
    )
    TAP.equal(
        get('grpc_server_handling_seconds_count', rpc(kv, 'Put')),
        3,
        'grpc_server_handling_seconds counts each put',
    )
    TAP.ok(
        get('grpc_server_handling_seconds_sum', rpc(kv, 'Put')) > 0,
        'grpc_server_handling_seconds has a positive sum for puts',
    )
    TAP.ok(
        get('etcd_disk_wal_fsync_duration_seconds_count') >= 6,
        'the WAL fsync histogram counts the syncs of the log',
    )
    TAP.ok(
        get('etcd_disk_wal_fsync_duration_seconds_sum') > 0,
        'the WAL fsync histogram has a positive sum',
    )
    TAP.equal(
        (
            get('etcd_server_has_leader'),
            get('etcd_server_is_leader'),
            get('etcd_server_is_learner'),
        ),
        (1, 1, 0),
        'the metrics show that the member is the leader and not a learner',
    )
    of = lambda name, *labels: get(name + '_count', labels)
    TAP.equal(
        (
            of(
                'etcd_server_request_duration_seconds',
                ('type', 'Put'),
                ('success', 'true'),
            ),
            of(
                'etcd_server_request_duration_seconds',
                ('type', 'Range'),
                ('success', 'false'),
            ),
            of('etcd_server_range_duration_seconds', ('success', 'false')),
            of(
                'etcd_server_apply_duration_seconds',
                ('version', 'v3'),
                ('op', 'DeleteRange'),
                ('success', 'true'),
            ),
        ),
        (3, 1, 1, 1),
        'the duration histograms count requests, ranges and applied operations',
    )
    TAP.equal(
        get('etcd_debugging_mvcc_current_revision'),
        5,
        'the metrics report the current revision',
    )
    TAP.equal(
        (get('claviger_users'), get('claviger_auth_enabled')),
        (2, 0),
        'the metrics report the number of users and that authentication is off',
    )
    TAP.ok(
        get('process_resident_memory_bytes') > 1e6
        and get('process_cpu_seconds_total') >= 0
        and abs(get('process_start_time_seconds') - time.time()) < 600
        and get('process_open_fds') > 3,
        'the process_* metrics have plausible values',
    )
    client = claviger.Client(server)
    versions = ['3.5', '3.5', '3.6', '3.16', '3.05', '4.0', '3.5"', 'x' * 5000]
    for version in versions:
        client.range(b'a', metadata=[('client-api-version', version)])
    client.close()
    _, samples = read()
    seen = {
        dict(labels)['client_api_version']: n
        for (name, labels), n in samples.items()
        if name == 'etcd_server_client_requests_total'
        and dict(labels)['type'] == 'unary'
    }
    TAP.equal(
        {name: n for name, n in seen.items() if n and name != 'unknown'},
        {'3.5': 2, '3.6': 1, 'other': 5},
        "requests are counted by client API version, with unknown versions as 'other'",
    )
    before = get('etcd_network_client_grpc_received_bytes_total')
    post(server, '/v3/kv/put', {'key': b64('k' * 1000)})
    _, samples = read()
    TAP.ok(
        1000
        <= get('etcd_network_client_grpc_received_bytes_total') - before
        < 1100,
        'the metrics count the bytes received from clients',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


# What etcd's dashboards and alert rules (contrib/mixin, Grafana 3070) and its
# tests (TestNoMetricsMissing) ask of a single member, as far as it has a
# meaning here.
DASHBOARD = '''
    etcd_cluster_version etcd_server_version etcd_server_id
    etcd_server_has_leader etcd_server_is_leader etcd_server_is_learner etcd_server_leader_changes_seen_total
    etcd_server_proposals_failed_total etcd_server_proposals_pending etcd_server_proposals_committed_total
    etcd_server_proposals_applied_total etcd_server_quota_backend_bytes
    etcd_server_health_success etcd_server_health_failures
    etcd_server_client_requests_total etcd_server_slow_apply_total etcd_server_slow_read_indexes_total
    etcd_server_read_indexes_failed_total etcd_server_apply_duration_seconds_bucket
    etcd_server_range_duration_seconds_bucket etcd_server_request_duration_seconds_bucket
    etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes etcd_mvcc_db_open_read_transactions
    etcd_mvcc_hash_duration_seconds_bucket etcd_mvcc_hash_rev_duration_seconds_bucket
    etcd_mvcc_put_total etcd_mvcc_delete_total etcd_mvcc_txn_total etcd_mvcc_range_total
    etcd_debugging_mvcc_put_total etcd_debugging_mvcc_delete_total etcd_debugging_mvcc_txn_total
    etcd_debugging_mvcc_range_total etcd_debugging_mvcc_db_compaction_keys_total etcd_debugging_auth_revision
    etcd_debugging_mvcc_keys_total etcd_debugging_mvcc_watcher_total etcd_debugging_mvcc_watch_stream_total
    etcd_debugging_mvcc_slow_watcher_total etcd_server_heartbeat_send_failures_total
    etcd_debugging_mvcc_events_total etcd_debugging_mvcc_total_put_size_in_bytes
    etcd_debugging_mvcc_current_revision etcd_debugging_mvcc_compact_revision
    etcd_debugging_lease_granted_total etcd_debugging_lease_revoked_total etcd_debugging_lease_renewed_total
    etcd_debugging_lease_ttl_total_bucket etcd_debugging_server_lease_expired_total
    etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_wal_write_bytes_total
    etcd_disk_backend_commit_duration_seconds_bucket etcd_disk_backend_snapshot_duration_seconds_bucket
    etcd_disk_backend_defrag_duration_seconds_bucket
    etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
    grpc_server_started_total grpc_server_handled_total grpc_server_msg_received_total grpc_server_msg_sent_total
    process_resident_memory_bytes process_cpu_seconds_total process_open_fds process_max_fds os_fd_used os_fd_limit
    '''.split()


def dashboards():
    server = claviger.Server().start()
    read = lambda: promcheck.check(ask(server, 'GET', '/metrics')[2].decode())[
        1
    ]
    # a histogram with labels, as in etcd, is there from the first request on
    post(server, '/v3/kv/range', {'key': b64('a')})
    samples = read()
    TAP.equal(
        [name for name in DASHBOARD if not any(name == n for n, _ in samples)],
        [],
        "all metrics that etcd's dashboards use are exported",
    )
    watch = (
        ('grpc_method', 'Watch'),
        ('grpc_service', 'etcdserverpb.Watch'),
        ('grpc_type', 'bidi_stream'),
    )
    streams = lambda s: (
        s[('grpc_server_started_total', watch)]
        - s[('grpc_server_handled_total', (('grpc_code', 'OK'),) + watch)]
    )
    TAP.equal(
        streams(samples),
        0,
        'the counters from which dashboards derive active watch streams exist from the start',
    )
    put = lambda key: {'request_put': {'key': b64(key), 'value': b64('12345')}}
    delete = lambda key: {'request_delete_range': {'key': b64(key)}}
    get = lambda key: {'request_range': {'key': b64(key)}}
    post(server, '/v3/kv/put', {'key': b64('a'), 'value': b64('123')})
    post(server, '/v3/kv/put', {'key': b64('a'), 'ignore_value': True})
    post(
        server,
        '/v3/kv/txn',
        {
            'success': [
                put('b'),
                put('c'),
                get('b'),
                delete('none'),
                {'request_txn': {'success': [put('d'), get('d')]}},
            ],
            'failure': [put('x'), put('y')],
        },
    )
    post(
        server,
        '/v3/kv/txn',
        {'success': [get('a'), get('b')], 'failure': [get('c')]},
    )
    post(
        server,
        '/v3/kv/txn',
        {
            'success': [
                put('e'),
                {'request_put': {'key': b64('f'), 'lease': 99}},
            ]
        },
    )
    post(server, '/v3/kv/range', {'key': b64('a')})
    post(server, '/v3/kv/deleterange', {'key': b64('b'), 'range_end': b64('d')})
    post(server, '/v3/kv/deleterange', {'key': b64('b')})
    read_one = lambda name: read()[(name, ())]
    TAP.equal(
        [
            read_one('etcd_mvcc_%s_total' % name)
            for name in ('put', 'delete', 'range', 'txn')
        ],
        [5, 3, 6, 2],
        'the mvcc counters include only the executed branch of successful transactions',
    )
    TAP.equal(
        read_one('etcd_debugging_mvcc_total_put_size_in_bytes'),
        4 + 4 + 3 * 6,
        'the metrics report the total size of puts',
    )
    TAP.equal(
        read_one('etcd_debugging_mvcc_keys_total'),
        2,
        'etcd_debugging_mvcc_keys_total counts only live keys',
    )
    TAP.ok(
        0 < read_one('claviger_store_used_bytes') < 1e6,
        'claviger_store_used_bytes has a plausible value',
        read_one('claviger_store_used_bytes'),
    )
    TAP.equal(
        read_one('claviger_store_keys'),
        4,
        'claviger_store_keys includes deleted keys until they are compacted',
    )
    stream = socket.create_connection(('127.0.0.1', server.port))
    stream.sendall(
        b'POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 33\r\n\r\n{"create_request":{"key":"YQ=="}}'
    )
    stream.recv(100)
    TAP.equal(
        (
            read_one('etcd_debugging_mvcc_watch_stream_total'),
            read_one('etcd_debugging_mvcc_watcher_total'),
            streams(read()),
        ),
        (1, 1, 1),
        'the metrics count an open watch stream and its watch',
    )
    stream.close()
    TAP.ok(
        wait_until(
            lambda: read_one('etcd_debugging_mvcc_watch_stream_total') == 0
        ),
        'the metrics stop counting a watch stream after it closes',
    )
    post(server, '/v3/lease/grant', {'TTL': 1, 'ID': 5})
    TAP.ok(
        wait_until(
            lambda: read_one('etcd_debugging_server_lease_expired_total') == 1
        ),
        'the metrics count an expired lease',
    )
    worker = claviger.children(server)[0]
    os.kill(worker, signal.SIGSTOP)
    TAP.equal(
        post(server, '/v3/kv/put', {'key': b64('a')}, {'Grpc-Timeout': '500m'})[
            0
        ],
        503,
        'a put times out with 503 while the raft worker is stopped',
    )
    os.kill(worker, signal.SIGCONT)
    TAP.equal(
        read_one('etcd_server_proposals_failed_total'),
        1,
        'a put that timed out counts as a failed proposal',
    )
    server.stop()
    server.start()
    TAP.equal(
        read_one('etcd_debugging_mvcc_keys_total'),
        2,
        'etcd_debugging_mvcc_keys_total is unchanged after a restart',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def slow_watchers():
    server = claviger.Server().start()
    slow = lambda: claviger.metric(
        server, 'etcd_debugging_mvcc_slow_watcher_total'
    )
    streams = [
        claviger.open_connection(server, receive_buffer=65536) for _ in range(4)
    ]
    for stream, key in zip(streams, 'aaab'):
        stream.sendall(
            b'POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 33\r\n\r\n{"create_request":{"key":"%s"}}'
            % b64(key).encode()
        )
        stream.recv(100)
    TAP.ok(
        wait_until(lambda: slow() == 0),
        'watches that are up to date are not counted as slow',
    )
    for _ in range(100):
        post(
            server, '/v3/kv/put', {'key': b64('a'), 'value': b64('v' * 1000000)}
        )
        if slow() == 3:
            break
    TAP.equal(
        slow(),
        3,
        'watches whose clients do not read their events are counted as slow',
    )
    streams[0].close()
    TAP.ok(
        wait_until(lambda: slow() == 2),
        'a slow watch is no longer counted after its client has left',
    )
    os.kill(claviger.backend_of(server, streams[1]), signal.SIGKILL)
    TAP.ok(
        wait_until(lambda: slow() == 1),
        'a slow watch is no longer counted after its backend is killed',
    )
    post(server, '/v3/kv/put', {'key': b64('a'), 'value': b64('the last')})
    tail = b''
    while b64('the last').encode() not in tail and (
        data := streams[2].recv(1 << 20)
    ):
        tail = tail[-20:] + data
    TAP.ok(
        wait_until(lambda: slow() == 0),
        'a slow watch is no longer counted after its client has caught up',
    )
    server.stop()


def cors_and_host():
    server = claviger.Server(
        args=[
            '--cors',
            'http://a.example,http://b.example',
            '--host-whitelist',
            'localhost,::1',
            '--enable-grpc-gateway=false',
        ]
    ).start()
    get = lambda host, origin: ask(
        server, 'GET', '/version', headers={'Host': host, 'Origin': origin}
    )
    status, headers, _ = get('localhost:2379', 'http://b.example')
    TAP.equal(
        (status, headers['Access-Control-Allow-Origin'], headers['Vary']),
        (200, 'http://b.example', 'Origin'),
        'an origin listed in cors gets Access-Control-Allow-Origin',
    )
    status, headers, _ = get('[::1]:2379', 'http://evil.example')
    TAP.equal(
        (status, headers['Access-Control-Allow-Origin']),
        (200, None),
        'an origin not listed in cors gets no Access-Control-Allow-Origin',
    )
    TAP.equal(
        get('evil.example', 'http://a.example')[0],
        421,
        'a Host that is not in host_whitelist gets 421',
    )
    TAP.equal(
        get('localhost.evil.example:2379', 'http://a.example')[0],
        421,
        'a Host that only begins with a whitelisted name gets 421',
    )
    TAP.equal(
        ask(server, 'POST', '/v3/kv/range', '{}', {'Host': 'localhost'})[::2],
        (404, b'404 page not found\n'),
        'the JSON API returns 404 with enable-grpc-gateway=false',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def settings_of_running_connections():
    """A backend takes the new settings over, and keeps the old ones after a
    mistake."""
    server = claviger.Server().start()
    connection = http.client.HTTPConnection(
        '127.0.0.1', server.port, timeout=60
    )

    def status():
        connection.request('POST', '/v3/kv/range', '{"key":"YQ=="}')
        response = connection.getresponse()
        response.read()
        return response.status

    def reload(text):
        position = os.path.getsize(server.log)
        with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
            file.write(text)
        server.process.send_signal(signal.SIGHUP)
        claviger.wait_until(
            lambda: re.search(
                'settings (not )?reloaded', server.log_since(position)
            )
        )

    before = status()
    socket_before = connection.sock
    reload('enable_grpc_gateway = false;')
    TAP.ok(
        before == 200 and claviger.wait_until(lambda: status() == 404),
        'a running connection obeys new settings',
    )
    reload('enable_grpc_gateway = true; max_handshakes = 0;')
    TAP.equal(
        status(),
        404,
        'an open connection keeps its settings after an invalid reload',
    )
    reload('')
    TAP.ok(
        claviger.wait_until(lambda: status() == 200),
        'an open connection returns to the default when a setting is removed',
    )
    TAP.ok(
        connection.sock is socket_before,
        'the connection stays open across the reloads',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def metrics_listener():
    port = claviger.free_port()
    server = claviger.Server(
        args=['--listen-metrics-urls', 'http://127.0.0.1:%d' % port]
    ).start()
    main_port, server.port = server.port, port
    TAP.equal(
        promcheck.check(ask(server, 'GET', '/metrics')[2].decode())[0],
        [],
        'the metrics listener serves /metrics',
    )
    TAP.equal(
        ask(server, 'GET', '/readyz')[0],
        200,
        'the metrics listener serves /readyz',
    )
    TAP.equal(
        (
            ask(server, 'POST', '/v3/kv/range', '{}')[0],
            ask(server, 'GET', '/version')[0],
        ),
        (404, 404),
        'the metrics listener serves neither the JSON API nor /version',
    )
    TAP.equal(
        raw(server, b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0'),
        b'',
        'the metrics listener does not accept HTTP/2',
    )
    server.port = main_port
    TAP.equal(
        ask(server, 'GET', '/metrics')[0],
        200,
        'the client port still serves /metrics beside a metrics listener',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def tls_and_stop():
    directory = claviger.path('certs')
    os.mkdir(directory)
    ca = claviger.make_certificates(directory)
    path = lambda name: os.path.join(directory, name)
    server = claviger.Server(
        scheme='https',
        args=[
            '--cert-file',
            path('server.crt'),
            '--key-file',
            path('server.key'),
            '--max-connections',
            '3',
            '--reserved-connections',
            '0',
            '--host-whitelist',
            'nobody.example',
        ],
    ).start()
    TAP.equal(
        ask(server, 'GET', '/readyz', ca=ca)[0],
        200,
        'host_whitelist does not apply to TLS connections',
    )
    context = ssl.create_default_context(cafile=ca)
    context.set_alpn_protocols(['h2'])
    with socket.create_connection(('127.0.0.1', server.port)) as s:
        tls = context.wrap_socket(s, server_hostname='127.0.0.1')
        tls.sendall(b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n')
        TAP.ok(
            b'HTTP/1.1 200' not in read_all(tls, 20),
            'a connection that negotiated h2 is not served HTTP/1.1',
        )
    TAP.ok(
        wait_until(lambda: len(claviger.children(server)) == 1, 20),
        'the backends of the earlier TLS connections exit',
    )
    held = [jsonclient.Connection(server, ca=ca) for _ in range(3)]
    TAP.equal(
        [one.ask('POST', '/v3/kv/range', '{"key":"YQ=="}')[0] for one in held],
        [200] * 3,
        'connections up to max_connections are served',
    )
    TAP.equal(
        ask(server, 'GET', '/health', ca=ca)[0],
        200,
        'a health check is answered when max_connections is reached',
    )
    status, headers, data = jsonclient.Connection(server, ca=ca).ask(
        'POST', '/v3/kv/range', '{"key":"YQ=="}'
    )
    TAP.equal(
        (status, json.loads(data)['message'], headers['Connection']),
        (429, 'claviger: too many connections', 'close'),
        'a connection beyond max_connections gets 429 with the reason',
    )
    http = held[0].http
    http.request(
        'POST',
        '/v3/lease/keepalive',
        iter([b'{"ID":1}']),
        {'Transfer-Encoding': 'chunked'},
        encode_chunked=True,
    )
    TAP.equal(
        http.getresponse().status, 200, 'a keepalive stream works over TLS'
    )
    server.process.send_signal(signal.SIGTERM)
    TAP.equal(
        server.process.wait(20 * SLOW),
        0,
        'the server shuts down cleanly with idle HTTP connections open',
    )
    server.process = None


def main():
    server = claviger.Server().start()
    pages(server)
    errors(server)
    keep_alive_and_pipelining(server)
    streams(server)
    gone_clients(server)
    gone_while_waiting(server)
    health_is_real(server)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    metrics()
    dashboards()
    slow_watchers()
    cors_and_host()
    settings_of_running_connections()
    metrics_listener()
    tls_and_stop()
    slow_clients()
    rude_clients()
    TAP.done()


main()
