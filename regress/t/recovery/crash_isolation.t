#!/usr/bin/python3
# check-long: tsan
# check-long: run SCALE=10
"""A backend that is killed, or crashes inside any critical section, costs its
own connection and nothing else: others do not notice, a watcher beside it sees
every change once and in order, and its slot, pin, rings and watched ranges can
be used again.  If the authenticator dies, clients that are logged in go on.

SCALE multiplies the 200 backends that die at random, and the 200 that die at
named points.
"""
import collections
import os
import random
import re
import signal
import socket
import ssl
import threading
import time

import grpc

import claviger
from claviger import error_of, pb, raft_worker, wait_until
from claviger.auth import access, certs
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection
from claviger.faults import timing
from claviger.workload.benchload import BenchLoad
from claviger.workload.watchcheck import Follower

TAP = claviger.Tap()
KILLS = claviger.scaled(200)
CONNECTIONS = 48
LOAD = 8
VALUE = b'v' * 300

# where a point is passed: while a connection begins, or in one of its requests
AT_START = ['slot-before-attach', 'slot-after-attach', 'ring-attached']
IN_PUT = [
    'ring-half-record',
    'ring-before-head',
    'ring-after-head',
    'ring-before-wake',
    'ring-completion-taken',
    'ring-completion-done',
    'store-pinned',
    'backend-loop',
]
IN_LOGIN = ['mailbox-sent', 'mailbox-replied']
IN_TOKEN = ['login-applied']
AT_END = ['backend-before-exit']
LOAD_IS_SERVED = ('ring-before-wake', 'sleep:1')
IN_STREAMS = [
    'watch-submitted',
    'watch-registered',
    'watch-pinned',
    'watch-told',
    'lease-renewed',
    'snapshot-chunk',
]
IN_GATEWAY = [
    'gateway-request-made',
    'gateway-before-response',
    'gateway-stream-written',
]
ALL = AT_START + IN_PUT + IN_LOGIN + IN_STREAMS + IN_GATEWAY + AT_END
CRASHES = ('kill', 'abort')
random.seed(claviger.SEED)


class Victim(Connection):
    """A connection of its own, and the process behind it."""

    def __init__(self, server, token):
        super().__init__(server.port, timeout=60)
        self.token = token
        if not Call(self, 'KV/Range', self.token, key=b'k').wait_end():
            raise RuntimeError('a new connection was not served')
        self.pid = claviger.backend_of(server, self.socket)

    def send_all(self):
        """Requests of all kinds at one time; nobody waits for their answers."""
        Call(self, 'KV/Put', self.token, key=b'victim', value=VALUE)
        Call(self, 'KV/Range', self.token, key=b'\0', range_end=b'\0', limit=50)
        Call(self, 'KV/Put', self.token, key=b'victim2', value=VALUE * 100)
        self.send_login()

    def send_login(self):
        Call(
            self, 'Auth/Authenticate', self.token, name='root', password='root'
        )

    def send_streams(self):
        """A watch that the load's puts wake, a lease and its renewal, a
        snapshot."""
        Call(
            self,
            'Watch/Watch',
            self.token,
            create_request=pb.WatchCreateRequest(key=b'\0', range_end=b'\0'),
        )
        Call(self, 'Lease/LeaseGrant', self.token, TTL=2)
        Call(self, 'Lease/LeaseKeepAlive', self.token, ID=1)
        Call(self, 'Maintenance/Snapshot', self.token)

    def is_gone(self):
        """The client sees the end of its connection."""
        return self.wait_closed()


class GatewayVictim:
    """The same on a connection of HTTP/1.1."""

    WORD = claviger.b64(b'victim')

    def __init__(self, server, token):
        self.token = token
        self.socket, self.pid = claviger.connect(
            server, first=b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n'
        )
        answer = b''
        while b'etcdserver' not in answer:
            more = self.socket.recv(65536)
            assert more, 'the gateway closes the connection'
            answer += more

    def post(self, path, body):
        try:
            self.socket.sendall(
                (
                    'POST %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: %s\r\nContent-Length: %d\r\n\r\n%s'
                    % (path, self.token, len(body), body)
                ).encode()
            )
        except OSError:
            pass  # is_gone() tells

    def send_all(self):
        self.post(
            '/v3/kv/put',
            '{"key": "%s", "value": "%s"}' % (self.WORD, self.WORD * 100),
        )
        self.post(
            '/v3/kv/range', '{"key": "AA==", "range_end": "AA==", "limit": 50}'
        )

    def send_streams(self):
        self.post(
            '/v3/watch',
            '{"create_request": {"key": "AA==", "range_end": "AA=="}}',
        )

    def is_gone(self):
        try:
            while self.socket.recv(65536):
                pass
        except ConnectionError:
            pass
        except OSError:
            return False
        return True

    def close(self):
        self.socket.close()


def kill_at_random(server, token):
    victim = random.choice((Victim, Victim, GatewayVictim))(server, token)
    if random.random() < 0.5:
        victim.send_all()
    if random.random() < 0.5:
        victim.send_streams()
    timing.random_moment(random.choice((0.0005, 0.003, 0.02)))
    os.kill(victim.pid, signal.SIGKILL)
    gone = victim.is_gone()
    victim.close()
    return gone


def crash_at(server, points, point, token):
    """True if the point fired and ended the process it was meant for."""
    action = random.choice(CRASHES)
    if point in AT_START:
        armed = points.arm(point, action)
        victim = Connection(server.port, timeout=60)
        gone = victim.wait_closed()
    else:
        victim = (GatewayVictim if point in IN_GATEWAY else Victim)(
            server, token
        )
        armed = points.arm(point, action, victim.pid)
        if point in IN_STREAMS or point == 'gateway-stream-written':
            victim.send_streams()
        elif point in IN_PUT or point in IN_GATEWAY:
            victim.send_all()
        elif point in AT_END:
            victim.socket.shutdown(socket.SHUT_WR)
        else:
            victim.send_login()
        gone = victim.is_gone()
    victim.close()
    # a process that ends by itself passes its last point after the connection
    fired = wait_until(lambda: not os.path.exists(armed)) and not points.disarm(
        armed
    )
    return fired and gone


def use_all_slots(server, name):
    """Each of max_connections can be had at one time, and works.  Root would
    never be refused."""
    token = claviger.token_of(server, 'alice', 'alice')
    TAP.ok(
        claviger.only_worker_left(server),
        '%s: all earlier backends have exited' % name,
    )
    clients = [claviger.Client(server, token=token) for _ in range(CONNECTIONS)]
    errors = [
        e
        for e in (error_of(lambda: c.put(b'all slots', b'x')) for c in clients)
        if e
    ]
    more = claviger.Client(server, token=token)
    refused = error_of(lambda: more.put(b'all slots', b'x'))
    more.close()
    for client in clients:
        client.close()
    TAP.equal(
        errors,
        [],
        '%s: all %d connection slots can be used at the same time'
        % (name, CONNECTIONS),
    )
    TAP.ok(
        refused is not None
        and refused[0] == grpc.StatusCode.RESOURCE_EXHAUSTED,
        '%s: a connection beyond max_connections is refused' % name,
    )
    TAP.ok(
        claviger.only_worker_left(server),
        '%s: all backends exit when their clients disconnect' % name,
    )


def put_one(server, token):
    client = claviger.Client(server, token=token)
    revision = client.put(b'one', b'x').header.revision
    client.close()
    return revision


def empty_store(server, token):
    """Delete all keys but one, one of 20 MB of versions among them, and wait
    for the memory.  (Bytes that wait for readers, bytes used at all)"""
    client = claviger.Client(server, token=token)
    for _ in range(200):
        client.put(b'turnover', os.urandom(100000))
    client.delete(b'\0', range_end=b'\0')
    # a compaction keeps deletions of its own revision, for watches that begin
    # there
    revision = client.put(b'after', b'x').header.revision
    client.call('KV/Compact', revision=revision)
    client.close()
    wait_until(
        lambda: claviger.metric(server, 'claviger_store_keys') == 1
        and claviger.metric(server, 'claviger_store_retired_bytes')
        < STORE_SLACK_BYTES,
        60,
    )
    return claviger.metric(
        server, 'claviger_store_retired_bytes'
    ), claviger.metric(server, 'claviger_store_used_bytes')


def open_files(server):
    """Count the descriptors by process and target.  The log's segments share
    one name, and so do the runs."""
    data = os.path.realpath(server.data) + '/'
    return collections.Counter(
        (
            name,
            re.sub(
                r'^(tables/key\.|log/)[0-9a-f]{10,}',
                r'\1N',
                target.removeprefix(data),
            ),
        )
        for name, pid in (
            ('postmaster', server.process.pid),
            ('raft worker', raft_worker(server)),
        )
        for target in claviger.descriptors(pid).values()
    )


def check_descriptors(server, before):
    # The log and the last run need one descriptor each, but `before` may have
    # none or two during a switch of files.
    needed = before.copy()
    for name in 'tables/key.N.run', 'log/N.log':
        needed['raft worker', name] = 1
    leaked = open_files(server) - needed

    def are_closed():
        """Background work, such as a checkpoint, closes its files again."""
        nonlocal leaked
        leaked &= open_files(server) - needed
        return not leaked

    TAP.ok(
        wait_until(are_closed, step=0.1),
        'the raft worker and the postmaster leak no file descriptors',
        leaked,
    )


def measure(server):
    worker = raft_worker(server)
    return {
        'worker kB': claviger.private_kb(worker),
        'postmaster kB': claviger.private_kb(server.process.pid),
    }


def under_load(server, points, kills, one_kill):
    """Calls one_kill() so often while the load runs.  Returns the points that
    did not fire, the number of requests, and the failures of the load."""
    missed, requests, failures, died = [], 0, [], 0
    while died < kills and not failures:
        load = BenchLoad(server, LOAD)
        # a point for whoever begins must not find one of these
        load.wait_served(points, *LOAD_IS_SERVED)
        while died < kills and load.runs():
            died += 1
            missed += [m for m in [one_kill()] if m]
        # ending by itself is a failure, too
        broke = not load.runs()
        status, n, text = load.end()
        requests += n
        if broke or status != 0:
            failures.append(text)
    return missed, requests, failures


def check_backends():
    points = claviger.Points(
        [(p, a) for p in ALL + IN_TOKEN for a in CRASHES]
        + [('hash-taken', 'hold'), LOAD_IS_SERVED]
    )
    server = claviger.Server(
        args=[
            '--max-connections=%d' % CONNECTIONS,
            '--reserved-connections=0',
            '--auth-hash-slots=1',
            '--argon2-memory=64',
            '--argon2-iterations=1',
            '--checkpoint-interval=1s',
            # a backlog for the tables would look like a
            # leak
            '--persist-queue-bytes=1048576',
        ],
        env=points.env(),
    )
    # A slow disk keeps the load's requests in flight without using all CPUs.
    server.env['CLAVIGER_INJECT'] += ',log-before-sync=sleep:3'
    server.start()
    access.set_up_auth(server)
    token = claviger.token_of(server, 'root', 'root')
    worker = raft_worker(server)
    use_all_slots(server, 'before the crashes')
    # twice: files and heap grow with the first, too
    empty_store(server, token)
    store_before = empty_store(server, token)
    files_before, before = open_files(server), measure(server)

    follower = Follower(server, lambda: token)
    # its first stream begins where nothing is compacted
    follower.last = put_one(server, token) - 1
    follower.begin()
    # the load knows its own by what comes after it has begun
    wait_until(lambda: follower.streams)
    start = time.time()
    missed, requests, failures = under_load(
        server, points, KILLS, lambda: not kill_at_random(server, token)
    )
    TAP.equal(
        failures,
        [],
        'kill -9 of %d backends at random: none of %d requests of other connections failed'
        % (KILLS, requests),
    )
    print('# %.1f kills/s' % (KILLS / (time.time() - start)), flush=True)

    counts = {p: 0 for p in ALL}
    turn = [0]

    def crash_next():
        point = ALL[turn[0] % len(ALL)]
        turn[0] += 1
        if crash_at(server, points, point, token):
            counts[point] += 1
            return None
        return point

    missed, requests, failures = under_load(server, points, KILLS, crash_next)
    TAP.equal(
        failures,
        [],
        'crash of %d backends at %d points: none of %d requests of other connections failed'
        % (KILLS, len(ALL), requests),
    )
    TAP.equal(
        missed, [], 'each injection point fired and terminated its backend'
    )
    print('# ' + ', '.join('%s %d' % (p, counts[p]) for p in ALL), flush=True)
    revision = put_one(server, token)
    TAP.equal(
        follower.check([(b'one', revision)], revision),
        [],
        'a watcher sees each of %d changes once and in order while other backends crash'
        % follower.events,
    )
    TAP.equal(
        follower.streams,
        1,
        "the watcher's stream is not interrupted by the crashes of other backends",
    )
    follower.end()

    check_authenticator(server, points)
    check_tokens_survive(server, points)
    check_after(server, token, worker, before, files_before, store_before)
    return server


def authenticator(server):
    return claviger.auxiliary(server, 'authentica')


def check_authenticator(server, points):
    """The next authenticator takes over the logins of a dead one, and clients
    notice nothing."""
    token = claviger.token_of(server, 'root', 'root')
    writers = claviger.Writer(
        server, 4, token=token, client=claviger.Client, stop_on_error=True
    )
    wait_until(lambda: writers.errors or min(writers.counts) > 0)
    observer = console.Client(
        server, 'root', 'root', server.data + '/.s.PGSQL.2378'
    )
    errors, again = [], []
    for _ in range(max(5, KILLS // 40)):
        position = os.path.getsize(server.log)
        held = points.arm('hash-taken', 'hold')
        results = []
        logins = [
            threading.Thread(
                target=lambda: results.append(
                    error_of(lambda: claviger.token_of(server, 'root', 'root'))
                )
            )
            for _ in range(3)
        ]
        for thread in logins:
            thread.start()
        victim = authenticator(server)
        # one is computed, two wait
        wait_until(lambda: server.log_since(position).count('hash-taken') > 0)
        assert wait_until(
            lambda: observer.value(
                "SELECT count(*) FROM sessions WHERE wait = 'authenticator'"
            )
            == '3'
        )
        os.kill(victim, signal.SIGKILL)
        points.disarm(held)
        for thread in logins:
            thread.join()
        errors += results
        again.append(
            error_of(lambda: claviger.token_of(server, 'root', 'root'))
        )
    observer.close()
    acknowledged = writers.end()
    TAP.equal(
        set(errors),
        {None},
        'logins that are in progress when the authenticator dies succeed',
    )
    TAP.equal(
        set(again), {None}, 'logins succeed after the authenticator is replaced'
    )
    TAP.equal(
        writers.errors,
        [],
        'logged-in clients keep writing when the authenticator dies (%d puts)'
        % len(acknowledged),
    )


def check_tokens_survive(server, points):
    """The authenticator dies in the middle of a login: no token is lost."""
    tokens = [claviger.token_of(server, 'root', 'root') for _ in range(5)]
    writers = claviger.Writer(
        server, 4, token=tokens[0], client=claviger.Client, stop_on_error=True
    )
    wait_until(lambda: writers.errors or min(writers.counts) > 0)
    fired = 0
    for _ in range(5):
        victim = authenticator(server)
        armed = points.arm('login-applied', random.choice(CRASHES), victim)
        error_of(lambda: claviger.token_of(server, 'root', 'root'))
        fired += wait_until(
            lambda: authenticator(server) not in (None, victim)
        ) and not points.disarm(armed)
        tokens.append(claviger.token_of(server, 'root', 'root'))
    acknowledged = writers.end()
    TAP.equal(
        (fired, writers.errors),
        (5, []),
        'writers continue while the authenticator dies during 5 logins (%d puts)'
        % len(acknowledged),
    )
    TAP.equal(
        [
            error_of(lambda: claviger.Client(server, token=t).range(b'k'))
            for t in tokens
        ],
        [None] * 10,
        'all tokens stay valid when the authenticator dies during a login',
    )


def check_stopped(server):
    """Not dead, but it does not go on either: only logins wait for it."""
    root = claviger.Client(
        server, token=claviger.token_of(server, 'root', 'root')
    )
    # a read would not wait for the session authorization
    root.put(b'k', b'v')
    victim = authenticator(server)
    os.kill(victim, signal.SIGSTOP)
    changed = error_of(lambda: root.call('Auth/UserDelete', name='alice'))
    written = error_of(lambda: root.put(b'k', b'v'))
    os.kill(victim, signal.SIGCONT)
    TAP.equal(
        (changed, written),
        (None, None),
        'while the authenticator is stopped, users can be deleted and keys written',
    )
    TAP.equal(
        error_of(lambda: claviger.token_of(server, 'root', 'root')),
        None,
        'logins succeed after the stopped authenticator is resumed',
    )
    root.close()


def check_after(server, token, worker, before, files_before, store_before):
    # first, as whoever comes into a slot takes its pin
    TAP.ok(
        claviger.only_worker_left(server),
        'all crashed backends have been reaped',
    )
    # the store also holds the tokens of the victims' logins, until a new
    # password revokes them
    claviger.Client(server, token=token).call(
        'Auth/UserChangePassword', name='root', password='root'
    )
    store_after = empty_store(server, claviger.token_of(server, 'root', 'root'))
    TAP.ok(
        store_after[0] < STORE_SLACK_BYTES,
        'crashed backends leave no pin that keeps the store from freeing memory',
        '%d bytes wait for readers' % store_after[0],
    )
    TAP.ok(
        store_after[1] < store_before[1] + STORE_SLACK_BYTES,
        'crashed backends leak no memory in the store',
        '%r before, %r after' % (store_before, store_after),
    )
    print(
        '# store: %r before, %r after' % (store_before, store_after), flush=True
    )
    use_all_slots(server, 'after the crashes')
    TAP.ok(
        wait_until(
            lambda: claviger.metric(server, 'claviger_watch_ranges') == 0
        ),
        'the watch ranges of crashed backends are released',
    )
    TAP.equal(
        raft_worker(server),
        worker,
        'the raft worker survives all backend crashes',
    )
    check_descriptors(server, files_before)
    after = measure(server)
    print('# before %r\n# after  %r' % (before, after), flush=True)
    if TAP.requires(
        not claviger.SANITIZER,
        'a sanitizer keeps freed memory, and looks for leaks itself',
    ):
        TAP.ok(
            after['worker kB'] < before['worker kB'] + 8192
            and after['postmaster kB'] < before['postmaster kB'] + 1024,
            'the raft worker and the postmaster leak no memory',
            '%r\n%r' % (before, after),
        )
    check_stopped(server)
    start = time.time()
    TAP.equal(server.stop(seconds=120), 0, 'the server shuts down cleanly')
    print('# stopped in %.1f s' % (time.time() - start), flush=True)


# what lies in a store without keys may differ by some pieces; a leaked pin
# would keep 20 MB
STORE_SLACK_BYTES = 256 * 1024


def check_tls():
    """Death in the middle of a TLS handshake."""
    # the first passage is after the server's answer to the hello, the second at
    # the end
    names = ('tls-handshake', 'tls-handshake@2')
    points = claviger.Points([(n, a) for n in names for a in CRASHES])
    directory = points.dir
    cert, key = certs.self_signed(directory)
    server = claviger.Server(
        scheme='https',
        args=['--cert-file', cert, '--key-file', key, '--max-connections=8'],
        env=points.env(),
    ).start()
    trust = ssl.create_default_context(cafile=cert)
    writers = [claviger.Client(server, ca=cert) for _ in range(3)]
    for client in writers:
        client.put(b'a', b'b')
    n = max(20, KILLS // 10)
    fired = tries = 0
    # both passages become one when the client is faster than the server's next
    # look
    while fired < n and tries < 2 * n:
        tries += 1
        armed = points.arm(names[tries % 2], random.choice(CRASHES))
        with socket.create_connection(('127.0.0.1', server.port), 20) as victim:
            try:
                with trust.wrap_socket(
                    victim, server_hostname='127.0.0.1'
                ) as secure:
                    # whoever lives answers it
                    secure.sendall(
                        b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'
                        + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
                    )
                    gone = secure.recv(1) == b''
            except OSError:
                gone = True
        fired += not points.disarm(armed) and gone
        for other in writers:
            other.put(b'a', b'%d' % tries)
    TAP.equal(
        fired,
        n,
        'other connections keep working while backends crash in %d TLS handshakes'
        % n,
    )
    # the raft worker and the writers
    TAP.ok(
        wait_until(lambda: len(claviger.children(server)) == 4),
        'all crashed backends have been reaped',
    )
    more = [claviger.Client(server, ca=cert) for _ in range(5)]
    TAP.equal(
        [error_of(lambda: c.put(b'x', b'y')) for c in more],
        [None] * 5,
        'all connection slots can be used after crashes in TLS handshakes',
    )
    TAP.equal(server.stop(signal.SIGINT), 0, 'the server shuts down cleanly')


def main():
    check_backends()
    check_tls()
    TAP.done()


main()
