#!/usr/bin/python3
# check-long: no asan
# check-long: run LONG=1
# check-long: alone with LONG
"""A user within its share of connections and memory is served, whatever other
clients do.

Three attacks and three honest loads run against a small server.  With LONG they
run against larger ones, with more honest loads.  No client repeats a request.
Arguments select cases by name.
"""
import collections
import concurrent.futures
import contextlib
import http.client
import json
import re
import selectors
import socket
import subprocess
import sys
import threading
import time

import grpc

import claviger
from claviger import b64, wait_until, write
from claviger.client import console, jsonclient, rawgrpc, rawhttp2
from claviger.client.rpc import padded_txn
from claviger.faults.cgroup import MIB

TAP = claviger.Tap()
HONEST, BALANCER, PROBER, ATTACKER = (
    '127.0.0.1',
    '127.0.0.2',
    '127.0.0.3',
    '127.0.0.9',
)
PASSWORD = claviger.ROOT_PASSWORD
ALL = dict(key=b'/', range_end=b'0')
VALUE_BYTES = 250000
TOO_MANY = 'claviger: too many connections'
IDLE_HTTP = b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n'
IDLE_GRPC = (
    rawhttp2.PREFACE
    + rawhttp2.frame(rawhttp2.SETTINGS)
    + rawhttp2.frame(rawhttp2.SETTINGS, rawhttp2.ACK)
)
HAPROXY = """global
    nbthread 1
    maxconn 2000
listen claviger
    mode tcp
    timeout connect 10m
    timeout client 10m
    timeout server 10m
    bind 127.0.0.1:%d
    server one %s source %s %s
"""


class SharedServer(claviger.Server):
    """A server whose users may read and write all keys below "/"."""

    MEMBER_DEFAULTS = ['--auth-token-ttl=3600'] + (
        [] if claviger.LONG else ['--backend-nice=0']
    )

    def set_up(self, mib, nusers, args):
        self.args += ['--memory-limit=%d' % (mib * MIB), *args]
        self.start().call('Auth/RoleAdd', name='app')
        self.call(
            'Auth/RoleGrantPermission',
            name='app',
            perm=dict(ALL, permType='READWRITE'),
        )
        self.users = ['user%d' % i for i in range(nusers)]
        for name in self.users + ['mallory']:
            self.call('Auth/UserAdd', name=name, password=PASSWORD)
        for name in self.users:
            self.call('Auth/UserGrantRole', user=name, role='app')
        self.cluster.enable_auth()
        self.tokens = {
            name: self.login(name, PASSWORD)
            for name in self.users + ['mallory', 'root']
        }
        self.clients = []

    def metric(self, name):
        return int(
            float(
                re.search(
                    r'^claviger_%s (\S+)$' % name,
                    get(self.metrics_port, '/metrics'),
                    re.M,
                )[1]
            )
        )

    def keep(self, client):
        self.clients.append(client)
        return client

    def connect(self, port=None):
        connection = self.keep(rawgrpc.Connection(port or self.port))
        connection.socket.settimeout(90 * claviger.SLOW)
        return connection

    def log_in(self, name, port=None):
        """Connect, log in and read a key, as an application does at its start.
        Returns the connection."""
        connection = self.connect(port)
        try:
            token = (
                rawgrpc.Call(
                    connection,
                    'Auth/Authenticate',
                    name=name,
                    password=PASSWORD,
                )
                .next()
                .token
            )
            rawgrpc.Call(connection, 'KV/Range', token, key=b'/k').next()
        except rawgrpc.Failed:
            connection.close()
            raise
        return connection

    def watch(self, name, connection=None):
        """A running watch on the key /w."""
        watch = rawgrpc.Call(
            connection or self.connect(),
            'Watch/Watch',
            self.tokens[name],
            create_request=dict(key=b'/w'),
        )
        watch.next()
        return watch

    def fill(self, nvalues):
        for i in range(nvalues):
            self.put('/data/%03d' % i, b'x' * VALUE_BYTES)

    def check_nobody_closed(self, when):
        """A backend that waits for memory in vain ends by itself, which only
        the log shows."""
        lines = re.findall('.*closing .*connection.*', self.log_text())
        nevicted = self.metric('connections_evicted_total')
        TAP.ok(
            nevicted == 0 and not lines,
            'no connection is closed ' + when,
            '\n'.join(['%d evicted' % nevicted] + lines[:10] + lines[-5:]),
        )


@contextlib.contextmanager
def running(mib, nusers=1, args=claviger.CHEAP_LOGINS, second_port=None):
    """A SharedServer with this memory_limit.  The end of the block stops it and
    closes its clients."""
    server = claviger.Cluster(1, kind=SharedServer, console=True, metrics=True)[
        0
    ]
    if second_port:
        server.args += [
            '--listen-client-urls=%s,http://127.0.0.1:%d'
            % (server.url, second_port)
        ]
    server.set_up(mib, nusers, args)
    yield server
    # the postmaster kills a closed backend that is slow to exit
    TAP.is_empty(
        re.findall(
            r'.*(?:terminated by signal (?!9\b)|PANIC).*', server.log_text()
        ),
        'no process of the overloaded server crashes',
    )
    server.kill9()
    for client in server.clients:
        client.close()


def get(port, path):
    """The body of a page, from a new connection of the address PROBER.  Raises
    OSError unless the status is 200."""
    with contextlib.closing(
        http.client.HTTPConnection(
            HONEST, port, 30 * claviger.SLOW, (PROBER, 0)
        )
    ) as connection:
        connection.request('GET', path)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError('status %d' % response.status)
        return response.read().decode()


def attempt(work, *arguments):
    """('ok' or the text of the error, seconds)"""
    began, outcome = time.monotonic(), 'ok'
    try:
        work(*arguments)
    except grpc.RpcError as error:
        outcome = error.details()
    except (
        rawgrpc.Failed,
        console.Refused,
        http.client.HTTPException,
        OSError,
    ) as error:
        outcome = str(error)
    return outcome, time.monotonic() - began


def summarize(what, attempts):
    """Print the figures of some results of attempt(), and return the number of
    each outcome."""
    outcomes = dict(collections.Counter(outcome for outcome, _ in attempts))
    print(
        '# %s: %s, worst wait %.1f s'
        % (what, outcomes, max(seconds for _, seconds in attempts)),
        flush=True,
    )
    return outcomes


def at_once(what, work, items):
    """Call work(item) for all items at the same moment.  Returns the number of
    each outcome."""
    barrier = threading.Barrier(len(items))

    def begin(item):
        barrier.wait()
        return attempt(work, item)

    with concurrent.futures.ThreadPoolExecutor(len(items)) as pool:
        return summarize(what, list(pool.map(begin, items)))


def all_succeed(name, work, items):
    TAP.equal(at_once(name, work, items), {'ok': len(items)}, name)


def expect(got, want):
    if got != want:
        raise rawgrpc.Failed('got %.200r instead of %r' % (got, want))


def receive_event(watch, nbytes=1):
    expect([len(event.kv.value) for event in watch.next().events], [nbytes])


@contextlib.contextmanager
def repeating(step, seconds):
    """Call step() in a thread with these pauses, until the block ends and at
    least once."""
    is_over = threading.Event()

    def repeat():
        step()
        while not is_over.wait(seconds):
            step()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        thread = pool.submit(repeat)
        try:
            yield
        finally:
            is_over.set()
        thread.result()


@contextlib.contextmanager
def probing(server, when):
    """Kubernetes and Prometheus must get their answers throughout the block."""
    pages = [
        (port, path)
        for port in (server.port, server.metrics_port)
        for path in ('/livez', '/readyz', '/metrics')
    ]
    attempts = []
    with repeating(
        lambda: attempts.extend(attempt(get, *page) for page in pages), 0.3
    ):
        yield
    TAP.equal(
        list(summarize('probes ' + when, attempts)),
        ['ok'],
        'probes and scrapes are answered ' + when,
    )


@contextlib.contextmanager
def holding(port, n, source, first_bytes):
    """Keep n connections that send first_bytes and nothing more, and replace
    each one that the server closes."""
    held, is_complete = selectors.DefaultSelector(), threading.Event()

    def step():
        for key, events in held.select(0):
            with contextlib.suppress(OSError):
                if events & selectors.EVENT_WRITE:
                    unsent = key.data[key.fileobj.send(key.data) :]
                    held.modify(
                        key.fileobj,
                        key.events if unsent else selectors.EVENT_READ,
                        unsent,
                    )
                    continue
                if key.fileobj.recv(65536):
                    continue
            held.unregister(key.fileobj).fileobj.close()
        for _ in range(n - len(held.get_map())):
            sock = socket.create_connection(
                (HONEST, port), source_address=(source, 0)
            )
            sock.setblocking(False)
            held.register(
                sock,
                selectors.EVENT_READ | selectors.EVENT_WRITE,
                memoryview(first_bytes),
            )
        is_complete.set()

    with repeating(step, 0.02):
        is_complete.wait(60 * claviger.SLOW)
        yield
    for key in held.get_map().values():
        key.fileobj.close()
    held.close()


def wait_full(server, what):
    """The login slots and the headroom, which stay free, are at most a third of
    the memory."""
    TAP.ok(
        wait_until(
            lambda: server.metric('backend_memory_bytes')
            > server.metric('backend_memory_limit_bytes') * 2 / 3,
            60,
            0.1,
        ),
        what + ' take most of the memory for connections',
    )


# ---- attacks ----


def large_reads(mib, nvalues, njson):
    """Idle connections without a credential have borrowed the memory that the
    reads need.  JSON needs the most for each value."""

    def by_grpc(name):
        with contextlib.closing(server.connect()) as connection:
            expect(
                len(
                    rawgrpc.Call(
                        connection,
                        'KV/Range',
                        server.tokens[name],
                        **ALL,
                    )
                    .next()
                    .kvs
                ),
                nvalues,
            )

    def by_json(name):
        with contextlib.closing(jsonclient.Connection(server)) as connection:
            request = dict(key=b64('/'), range_end=b64('0'), limit=njson)
            body = jsonclient.post(
                connection, '/v3/kv/range', request, server.tokens[name]
            )[1]
            expect(body.get('error') or len(body['kvs']), njson)

    def by_console(name):
        with contextlib.closing(
            console.Client(server, name, PASSWORD)
        ) as client:
            expect(
                len(
                    client.ask(
                        'SELECT length(value) FROM keys ORDER BY value, key DESC'
                    )
                ),
                nvalues,
            )

    with running(mib) as server:
        server.fill(nvalues)
        when = 'beside idle unauthenticated connections at %d MiB' % mib
        with (
            holding(
                server.port,
                server.metric('max_connections') * 5 // 4,
                ATTACKER,
                IDLE_HTTP,
            ),
            probing(server, when),
        ):
            for how, read, name in (
                ('gRPC', by_grpc, 'root'),
                ('gRPC', by_grpc, 'user0'),
                ('JSON', by_json, 'user0'),
                ('the console', by_console, 'root'),
            ):
                wait_full(server, 'idle unauthenticated connections')
                all_succeed(
                    "%s's large read through %s succeeds %s"
                    % (name, how, when),
                    read,
                    [name],
                )


def watches(mib, seconds):
    """A user without a role has fewer connections than its victim, but begins a
    large request on each."""
    with running(mib) as server:
        nslots = server.metric('max_connections')
        held = [server.watch('user0') for _ in range(nslots * 9 // 16)]
        head = (
            'POST /v3/%%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: %s\r\nContent-Length: %%d\r\n\r\n'
            % server.tokens['mallory']
        )
        requests = (
            head % ('maintenance/status', 2)
            + '{}'
            + head % ('kv/put', 600100)
            + '{"value":"'
            + 'A' * 600000
        )
        when = 'while a user without a role holds unfinished requests'
        with (
            holding(server.port, nslots // 3, ATTACKER, requests.encode()),
            probing(server, when),
        ):
            wait_full(server, 'watches and unfinished requests')
            # the server closes connections only for requests that have waited
            # for some seconds
            due = time.monotonic() + seconds
            wait_until(lambda: time.monotonic() > due, seconds)
            server.put('/w', 'v')
            outcomes = at_once(
                'watches of another user, of %d slots' % nslots,
                receive_event,
                held,
            )
        # root has one connection, and the last one that is closed may cross the
        # boundary
        TAP.ok(
            outcomes.get('ok', 0) >= (nslots - 1) // 2 - 1,
            "a user keeps the watches in its half of the memory " + when,
            outcomes,
        )


def shared_address(mib, n, first_bytes=IDLE_HTTP, kind='connections'):
    """The server cannot tell new clients from the idle connections until they
    have a login slot."""
    with running(mib, 4) as server:
        when = 'beside %d idle %s from their own address' % (n, kind)
        with (
            holding(server.port, n, HONEST, first_bytes),
            probing(server, when),
        ):
            wait_full(server, 'idle unauthenticated ' + kind)
            for _ in range(3 if claviger.LONG else 1):
                all_succeed(
                    'new clients log in ' + when,
                    server.log_in,
                    2 * (server.users + ['root']),
                )


# ---- honest clients ----


def one_large_user():
    """The user takes the memory first with connections, and then with responses
    that it reads late."""

    def serve_others(when):
        def work(name):
            with contextlib.closing(
                claviger.Client(server, token=server.tokens[name])
            ) as client:
                client.put(b'/k', bytes(1000000))
                expect(len(client.range(b'/k').kvs), 1)

        print(
            '# %s: %d of %d MiB in use'
            % (
                when,
                *(
                    server.metric('backend_memory_%sbytes' % n) // MIB
                    for n in ('', 'limit_')
                ),
            )
        )
        all_succeed(
            'other users and root write and read 1 MB ' + when,
            work,
            server.users[1:] + ['root'],
        )

    with (
        running(384, 4) as server,
        probing(server, 'while one user has nearly all memory'),
    ):
        server.fill(20)
        held = [
            server.watch('user0')
            for _ in range(server.metric('max_connections') * 19 // 20)
        ]
        serve_others('while one user has nearly all connections')
        server.put('/w', 'v')
        all_succeed(
            'one user keeps watches on nearly all connections',
            receive_event,
            held,
        )
        for watch in held:
            watch.connection.close()
        wait_until(
            lambda: server.metric('backend_memory_bytes') < 20 * MIB, 60, 0.1
        )

        held = []
        while (
            server.metric('backend_memory_bytes')
            < server.metric('backend_memory_limit_bytes') * 0.85
        ):
            held.append(
                rawgrpc.Call(
                    server.connect(),
                    'KV/Range',
                    server.tokens['user0'],
                    is_stalled=True,
                    limit=20,
                    **ALL,
                )
            )
            held[-1].wait_for(1)
        serve_others('while one user has nearly all memory')
        all_succeed(
            'one user gets responses that fill nearly all memory',
            lambda call: (call.resume(), call.next()),
            held,
        )
        server.check_nobody_closed('when one user has nearly all memory')


def reconnecting(mib):
    """The passwords have the default cost."""
    with running(mib, args=[]) as server:
        # root has one connection
        nfitting = min(1000, server.metric('max_connections') - 1)
        with probing(server, 'while 1000 clients log in at %d MiB' % mib):
            outcomes = at_once(
                '1000 logins at %d MiB, with room for %d' % (mib, nfitting),
                server.log_in,
                ['user0'] * 1000,
            )
        TAP.equal(
            outcomes.get('ok'),
            nfitting,
            'of 1000 password clients that connect at once, all that fit into %d MiB get in'
            % mib,
        )
        TAP.is_empty(
            set(outcomes) - {'ok', TOO_MANY, rawgrpc.CLOSED},
            'no password client is left waiting at %d MiB' % mib,
        )
        all_succeed(
            'root logs in after 1000 other clients at %d MiB' % mib,
            server.log_in,
            ['root'],
        )


def through_haproxy(has_header):
    """Without the PROXY protocol, all clients have the address of the balancer."""
    how = 'through HAProxy %s the PROXY protocol' % (
        'with' if has_header else 'without'
    )
    port, target = claviger.free_port(), claviger.free_port()
    args = ['--load-balancers=' + BALANCER] + [
        '--proxy-protocol-ports=%d' % target
    ] * has_header
    with running(464, 200, claviger.CHEAP_LOGINS + args, target) as server:
        config = write(
            'haproxy.cfg',
            HAPROXY
            % (
                port,
                '127.0.0.1:%d' % target,
                BALANCER,
                'send-proxy-v2' if has_header else '',
            ),
        )
        proxy = subprocess.Popen(['/usr/sbin/haproxy', '-db', '-f', config])
        wait_until(lambda: attempt(get, port, '/livez')[0] == 'ok')
        held = []

        def start(name):
            held.append(server.watch(name, server.log_in(name, port)))

        all_succeed('200 users log in and watch ' + how, start, server.users)
        server.check_nobody_closed('when 200 users connect ' + how)
        with (
            holding(port, 400, ATTACKER, IDLE_HTTP),
            probing(server, 'beside idle connections ' + how),
        ):
            wait_full(server, 'users and idle connections ' + how)
            all_succeed(
                '50 more clients log in and watch beside 400 idle connections '
                + how,
                start,
                server.users[:50],
            )
            server.put('/w', 'v')
            all_succeed(
                'all users keep their watches ' + how, receive_event, held
            )
        proxy.terminate()
        proxy.wait()


def many_writers():
    """Each put is in the branch of a transaction that is not taken, because the
    store could not hold them all."""
    txn = padded_txn(b'/k', 1400000)
    with (
        running(464, 200) as server,
        probing(server, 'while 200 users write large values'),
    ):
        clients = [
            server.keep(claviger.Client(server, token=server.tokens[name]))
            for name in server.users
        ]
        for connections in ('new', 'open'):
            all_succeed(
                '200 users write 1.4 MB each at the same moment on %s connections'
                % connections,
                lambda client: client.call('KV/Txn', **txn),
                clients,
            )
        for client in clients:
            client.close()
        body = json.dumps(
            dict(
                success=[dict(request_put=dict(key=b64('/k')))],
                failure=[
                    dict(
                        request_put=dict(
                            key=b64('/k'), value=b64(bytes(400000))
                        )
                    )
                ],
            )
        ).encode()

        def by_json(name):
            with contextlib.closing(
                jsonclient.Connection(server)
            ) as connection:
                expect(
                    connection.ask(
                        'POST',
                        '/v3/kv/txn',
                        body,
                        {'Authorization': server.tokens[name]},
                    )[0],
                    200,
                )

        wait_until(
            lambda: server.metric('backend_memory_bytes') < 20 * MIB, 60, 0.1
        )
        all_succeed(
            '200 users write 400 kB each at the same moment as JSON',
            by_json,
            server.users,
        )
        server.check_nobody_closed('when 200 users write large values')


def pipelined_writers(mib, nconnections):
    """Each connection has more messages on their way than the headroom could
    finish."""
    txn = padded_txn(b'/k', 1400000)
    with running(mib) as server:
        clients = [
            server.keep(claviger.Client(server, token=server.tokens['user0']))
            for _ in range(nconnections)
        ]
        for _ in range(2):
            all_succeed(
                '%d connections each send four writes of 1.4 MB at once at %d MiB'
                % (nconnections, mib),
                lambda client: client.call('KV/Txn', **txn),
                4 * clients,
            )
        server.check_nobody_closed(
            'when connections send several large writes at once'
        )


def growing_store(mib, nconnections, nputs, nbytes):
    """The writers hold all memory, and their own values make the store grow
    into it."""
    with running(mib) as server:
        clients = [
            server.keep(claviger.Client(server, token=server.tokens['user0']))
            for _ in range(nconnections)
        ]
        what = (
            '%d connections each put %d values of %d kB at once at %d MiB'
            % (nconnections, nputs, nbytes // 1000, mib)
        )
        all_succeed(
            what,
            lambda client: client.put(b'/k', bytes(nbytes)),
            nputs * clients,
        )
        server.check_nobody_closed('when ' + what)


def read_beyond_share():
    """The connection keeps the memory of its watches while the read asks again
    and again."""
    with running(128) as server:
        server.fill(60)
        connection = server.watch('user0').connection
        held = [server.watch('user0', connection) for _ in range(300)]
        for _ in range(server.metric('max_connections') - 3):
            server.watch('user0')
        read = rawgrpc.Call(
            connection, 'KV/Range', server.tokens['user0'], **ALL
        )
        TAP.like(
            attempt(read.next)[0],
            'no memory for this request',
            "a read beyond its user's share fails",
        )
        server.put('/w', 'v')
        TAP.equal(
            attempt(receive_event, held[0])[0],
            'ok',
            'the watches on the connection of that read survive',
        )


def many_watchers():
    with (
        running(464, 200) as server,
        probing(server, 'while 200 users receive 1 MB each'),
    ):
        held = [server.watch(name) for name in server.users]
        for _ in range(2):
            server.put('/w', bytes(1000000))
            all_succeed(
                '200 users who watch one key all receive its value of 1 MB',
                lambda watch: receive_event(watch, 1000000),
                held,
            )
        server.check_nobody_closed('when 200 users receive 1 MB each')


if claviger.LONG:
    CASES = [
        (large_reads, 256, 80, 40),
        (large_reads, 384, 80, 80),
        (large_reads, 1024, 80, 80),
        (watches, 256, 15),
        (shared_address, 256, 330),
        (one_large_user,),
        (reconnecting, 1600),
        (reconnecting, 384),
        (shared_address, 384, 600, IDLE_GRPC, 'gRPC channels'),
        (through_haproxy, False),
        (through_haproxy, True),
        (many_writers,),
        (pipelined_writers, 256, 24),
        (many_watchers,),
        (growing_store, 384, 40, 3, 1570000),
    ]
else:
    CASES = [
        (large_reads, 128, 52, 16),
        (watches, 128, 6),
        (shared_address, 128, 200),
        (pipelined_writers, 128, 8),
        (growing_store, 128, 7, 3, 1400000),
        (read_beyond_share,),
    ]
for case, *parameters in CASES:
    if case.__name__ in sys.argv[1:] or not sys.argv[1:]:
        started = time.monotonic()
        case(*parameters)
        print(
            '# %s took %d s' % (case.__name__, time.monotonic() - started),
            flush=True,
        )
TAP.done()
