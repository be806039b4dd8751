#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""The slowest and largest honest uses, at Debian's etcd and at Claviger, with
default limits.

Each case says which of the two serves it.  Where Claviger refuses, its log must
name the limit.  doc/results/reliability.md has the outcome.  Arguments select
cases by name.  All take about ten minutes.
"""
import concurrent.futures
import http.client
import shutil
import sys
import time

import grpc

import claviger
from claviger import pb
from claviger.client import rawgrpc
from claviger.client.rawhttp2 import PING, WINDOW, frame
from claviger.client.rpc import rpc_of
from claviger.server import etcd

TAP = claviger.Tap()
MB = 1 << 20
ALL = {'key': b'k', 'range_end': b'l'}
CASES = []


def case(limit=None, etcd_serves=True, waits=False, args=()):
    """limit: what Claviger logs as it refuses.  Cases that mostly wait run side
    by side."""
    return lambda use: CASES.append(
        (use, limit, etcd_serves, waits, list(args))
    )


class Client(claviger.Client):
    def begin(self, method, **fields):
        """The future of a unary call, or the responses of a stream."""
        rpc = rpc_of(method)
        if rpc.kind == 'RPC_UNARY':
            stub = self.stub(method).future
        else:
            # stub() would start a thread for each of thousands of watches
            stub = self.channel.unary_stream(
                '/' + rpc.path,
                rpc.request.SerializeToString,
                rpc.response.FromString,
            )
        return stub(rpc.request(**fields), 400, self.metadata())

    def do(self, method, **fields):
        return self.begin(method, **fields).result()

    def burst(self, n, method, **fields):
        return [
            future.result()
            for future in [self.begin(method, **fields) for _ in range(n)]
        ]

    def fill(self, nkeys, value_bytes):
        step = min(125, MB // value_bytes)
        for first in range(0, nkeys, step):
            self.do(
                'KV/Txn',
                success=[
                    {
                        'request_put': {
                            'key': b'k%07d' % i,
                            'value': bytes(value_bytes),
                        }
                    }
                    for i in range(first, first + step)
                ],
            )

    def log_in(self):
        """Turn authentication on, and become a user who may use all keys."""
        for name in 'root', 'app':
            self.do('Auth/UserAdd', name=name, password='pw')
            self.do('Auth/RoleAdd', name=name)
            self.do('Auth/UserGrantRole', user=name, role=name)
        self.do(
            'Auth/RoleGrantPermission', name='app', perm={'permType': 2, **ALL}
        )
        self.do('Auth/AuthEnable')
        self.token = self.do(
            'Auth/Authenticate', name='app', password='pw'
        ).token


def send_http(sock, pieces, pause=0):
    """Send a request with a pause between its pieces, and expect the status
    200."""
    for i, piece in enumerate(pieces):
        time.sleep(pause if i > 0 else 0)
        sock.sendall(piece)
    response = http.client.HTTPResponse(sock)
    response.begin()
    response.read()
    assert response.status == 200, response.status


def get(fields=b''):
    return b'GET /version HTTP/1.1\r\nHost: localhost\r\n%s\r\n' % fields


def upload(server, value_bytes, bytes_per_second):
    body = (
        b'{"key":"aw==","value":"%s"}'
        % claviger.b64(bytes(value_bytes)).encode()
    )
    data = (
        b'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s'
        % (len(body), body)
    )
    send_http(
        claviger.open_connection(server),
        [
            data[i : i + bytes_per_second]
            for i in range(0, len(data), bytes_per_second)
        ],
        1,
    )


def download(server, path, between=lambda: None, **fields):
    """Take a response at 128 kB/s."""
    call = rawgrpc.Call(
        rawgrpc.Connection(server.port),
        'etcdserverpb.' + path,
        is_stalled=True,
        **fields,
    )
    try:
        while True:
            call.connection.send(
                frame(WINDOW, 0, call.id, (MB // 8).to_bytes(4, 'big'))
            )
            call.wait_for(len(call.data) + MB // 8 - 1)
            between()
            time.sleep(1)
    except rawgrpc.Failed:
        assert call.status == 'OK', call.status


def watch_streams(client, n):
    streams = [
        client.begin('Watch/Watch', create_request={'key': b'k'})
        for _ in range(n)
    ]
    assert all(not next(stream).canceled for stream in streams)
    client.do('KV/Put', key=b'k')
    assert all(next(stream).events for stream in streams)
    for stream in streams[1:]:
        stream.cancel()
    client.do('KV/Put', key=b'k')
    assert next(streams[0]).events


def ping(server, seconds):
    watch = rawgrpc.Call(
        rawgrpc.Connection(server.port),
        'Watch/Watch',
        create_request={'key': b'k'},
    )
    watch.next()
    for _ in range(8):
        watch.connection.send(frame(PING, 0, 0, bytes(8)))
        time.sleep(seconds)
    watch.send(create_request={'key': b'k'})
    watch.next()


# ---- slow clients ----


@case('handshake_timeout', waits=True)
def silent_for_15_s(server, client):
    send_http(claviger.open_connection(server), [b'', get()], 15)


@case('http_header_timeout', waits=True)
def headers_in_15_s(server, client):
    send_http(claviger.open_connection(server), [get()[:30], get()[30:]], 15)


@case('http_idle_timeout', waits=True)
def http_idle_for_310_s(server, client):
    sock = claviger.open_connection(server)
    send_http(sock, [get()])
    send_http(sock, [b'', get()], 310)


@case(waits=True)
def json_watch_idle_for_310_s(server, client):
    connection = http.client.HTTPConnection('127.0.0.1', server.port, 60)
    connection.request('POST', '/v3/watch', '{"create_request":{"key":"aw=="}}')
    response = connection.getresponse()
    response.readline()
    time.sleep(310)
    client.do('KV/Put', key=b'k')
    assert b'events' in response.readline()


@case(waits=True)
def watch_outlasts_its_token(server, client):
    client.log_in()
    watch = client.begin('Watch/Watch', create_request={'key': b'k'})
    next(watch)
    time.sleep(310)
    client.token = (
        client.with_token(None)
        .do('Auth/Authenticate', name='app', password='pw')
        .token
    )
    client.do('KV/Put', key=b'k')
    assert next(watch).events


@case(waits=True)
def first_request_after_80_s(server, client):
    grpc.channel_ready_future(client.channel).result()
    time.sleep(80)
    client.do('KV/Put', key=b'k')


@case(waits=True)
def first_request_waits_80_s(server, client):
    first, second = (
        client.do('Lease/LeaseGrant', TTL=ttl).ID for ttl in (80, 300)
    )
    client.do('v3lockpb.Lock/Lock', name=b'k', lease=first)
    waiter = Client(server)
    waiter.do('v3lockpb.Lock/Lock', name=b'k', lease=second)


@case(waits=True)
def first_put_of_1_mb_at_16_kb_per_s(server, client):
    upload(server, MB, 16384)


@case('first_request_timeout', waits=True)
def first_put_of_100_kb_at_1_kb_per_s(server, client):
    upload(server, 100000, 1024)


@case(waits=True)
def range_at_128_kb_per_s(server, client):
    client.fill(10, MB)
    download(server, 'KV/Range', **ALL)


@case(waits=True)
def snapshot_at_128_kb_per_s(server, client):
    client.fill(10, MB)
    download(server, 'Maintenance/Snapshot')


@case(waits=True)
def slow_snapshot_beside_compactions(server, client):
    client.fill(10, MB)
    download(
        server,
        'Maintenance/Snapshot',
        lambda: client.do(
            'KV/Compact', revision=client.do('KV/Put', key=b'a').header.revision
        ),
    )


@case('client_send_timeout', waits=True)
def range_unread_for_40_s(server, client):
    client.fill(10, MB)
    call = rawgrpc.Call(rawgrpc.Connection(server.port), 'KV/Range', **ALL)
    time.sleep(40)
    call.next()


@case(waits=True)
def watch_unread_for_40_s(server, client):
    watch = client.begin('Watch/Watch', create_request=ALL)
    next(watch)
    client.fill(30, MB)
    time.sleep(40)
    nevents = 0
    while nevents < 30:
        nevents += len(next(watch).events)


@case(waits=True)
def ping_every_10_s(server, client):
    ping(server, 10)


@case('grpc_keepalive_min_time', etcd_serves=False, waits=True)
def ping_every_second(server, client):
    ping(server, 1)


# ---- large uses ----


@case()
def watch_streams_20000(server, client):
    client.log_in()
    client.do('KV/Put', key=b'k')
    watch_streams(client, 20000)


@case()
def watch_streams_3000_as_first_requests(server, client):
    client.log_in()
    watch_streams(client, 3000)


@case()
def watches_110000_on_one_stream(server, client):
    requests = (
        pb.WatchRequest(create_request={'key': b'k%d' % i})
        for i in range(110000)
    )
    responses = client.stub('Watch/Watch')(requests, 400)
    assert not any(next(responses).canceled for _ in range(110000))
    client.do('KV/Put', key=b'k109999')
    assert next(responses).events


@case()
def waiting_locks_1500(server, client):
    locks = [
        client.begin('v3lockpb.Lock/Lock', name=b'k', lease=lease.ID)
        for lease in client.burst(1500, 'Lease/LeaseGrant', TTL=600)
    ]
    assert claviger.wait_until(
        lambda: client.do('KV/Range', count_only=True, **ALL).count
        == len(locks),
        60,
        0.2,
    )


@case()
def connections_500_at_once(server, client):
    client.log_in()
    connections = [rawgrpc.Connection(server.port) for _ in range(500)]
    for call in [
        rawgrpc.Call(connection, 'KV/Put', client.token, key=b'k')
        for connection in connections
    ]:
        call.next()


@case()
def first_puts_of_1_mb_on_80_connections(server, client):
    client.log_in()
    others = [Client(server, token=client.token) for _ in range(80)]
    for future in [
        other.begin('KV/Put', key=b'k', value=bytes(MB)) for other in others
    ]:
        future.result()


@case()
def puts_3000_of_20_kb_as_first_requests(server, client):
    client.log_in()
    client.burst(3000, 'KV/Put', key=b'k', value=bytes(20000))


@case()
def puts_50_of_the_largest_size(server, client):
    client.burst(50, 'KV/Put', key=b'k', value=bytes(3 * MB // 2 - 100))


@case('max_request_bytes', etcd_serves=False)
def put_above_the_largest_size(server, client):
    client.do('KV/Put', key=b'k', value=bytes(3 * MB // 2 + 100))


@case()
def ranges_300_of_1_mb(server, client):
    client.fill(1, MB)
    client.burst(300, 'KV/Range', **ALL)


@case()
def range_of_260_mb(server, client):
    client.fill(260, MB)
    client.do('KV/Range', **ALL)


@case()
def txn_of_3_times_128_operations(server, client):
    puts = [
        {'request_put': {'key': b'k%d' % i, 'value': b'v', 'prev_kv': True}}
        for i in range(128)
    ]
    client.do(
        'KV/Txn',
        compare=[{'key': b'k', 'version': 0}] * 128,
        success=puts,
        failure=puts,
    )


@case('max_txn_ops', etcd_serves=False)
def txn_of_129_operations(server, client):
    client.do('KV/Txn', success=[{'request_range': ALL}] * 129)


@case()
def sort_and_delete_210000_keys(server, client):
    client.fill(210000, 1)
    client.do('KV/Range', sort_order=2, sort_target=3, **ALL)
    client.do(
        'KV/Txn', success=[{'request_delete_range': {'prev_kv': True, **ALL}}]
    )


@case('a write transaction reads too much')
def txn_writes_and_reads_210000_keys(server, client):
    client.fill(210000, 1)
    client.do(
        'KV/Txn',
        success=[{'request_range': ALL}, {'request_put': {'key': b'a'}}],
    )


@case('max_leases_per_user', args=['--quota-backend-bytes=%d' % (16 * MB)])
def leases_3000_in_a_quota_of_16_mb(server, client):
    client.log_in()
    client.burst(3000, 'Lease/LeaseGrant', TTL=600)


@case()
def logins_800_at_once(server, client):
    client.log_in()
    client.burst(800, 'Auth/Authenticate', name='app', password='pw')


@case('token_max_per_user')
def token_after_10400_further_logins(server, client):
    client.log_in()
    for _ in range(52):
        client.with_token(None).burst(
            200, 'Auth/Authenticate', name='app', password='pw'
        )
    client.do('KV/Put', key=b'k')


@case()
def headers_of_60_kb(server, client):
    send_http(
        claviger.open_connection(server),
        [get(b'Cookie: %s\r\n' % (b'x' * 60000))],
    )


@case('the headers of a request are too large')
def headers_of_100_kb(server, client):
    send_http(
        claviger.open_connection(server),
        [get(b'Cookie: %s\r\n' % (b'x' * 100000))],
    )


def attempt(use, server):
    """(the failure or None, the lines about limits) of a use at a new server."""
    client = Client(server.start())
    try:
        failure = use(server, client)
    except grpc.RpcError as error:
        failure = error.details()
    except (
        AssertionError,
        OSError,
        StopIteration,
        http.client.HTTPException,
        rawgrpc.Failed,
    ) as error:
        failure = repr(error)
    lines = [
        line for line in server.log_since(0).splitlines() if '(limit: ' in line
    ]
    server.kill9()
    client.close()
    shutil.rmtree(server.data, ignore_errors=True)
    return failure, '\n'.join(lines)


def main():
    pools = {
        waits: concurrent.futures.ThreadPoolExecutor(
            2 * len(CASES) if waits else 1
        )
        for waits in (False, True)
    }
    runs = [
        (
            use.__name__,
            limit,
            etcd_serves,
            [
                pools[waits].submit(attempt, use, server)
                for server in (
                    etcd.Etcd(args),
                    claviger.Server(
                        args + claviger.CHEAP_LOGINS + ['--listen-console=']
                    ),
                )
            ],
        )
        for use, limit, etcd_serves, waits, args in CASES
        if use.__name__ in sys.argv[1:] or not sys.argv[1:]
    ]
    print('# ' + etcd.version())
    for name, limit, etcd_serves, futures in runs:
        (theirs, _), (ours, log) = (future.result() for future in futures)
        TAP.ok(
            (theirs is None) == etcd_serves
            and (
                ours is None
                if limit is None
                else ours is not None and limit in log
            ),
            '%s: etcd %s; Claviger %s'
            % (name, theirs or 'serves it', ours or 'serves it'),
            log,
        )
    TAP.done()


main()
