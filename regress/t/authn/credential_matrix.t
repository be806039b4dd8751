#!/usr/bin/python3
# check-long: no asan
# check-long: run LONG=1
"""Each kind of credential x each event x each request that can last, judged by
the rule of doc/access/credentials.md.

auth/credentials.py has the kinds and the events.  For each event, the targets
and their bystanders open all requests at one member.  The event is sent to
another member, and is followed at once by data that a withdrawn credential must
not see.  Events run one after the other, because one could otherwise cause the
check that another has failed to cause.

Arguments select events by name.  LONG=1 tries each kind with both token
providers, and both with and without a module's policies.
"""
import collections
import contextlib
import itertools
import os
import re
import sys
import time

import claviger
from claviger import HOLD
from claviger.auth import credentials
from claviger.auth.credentials import (
    ANY_USER,
    CERTIFICATE,
    FOREIGN_TOKENS,
    IN_DOUBT,
    JWT,
    MODULE_LOGIN,
    RUN_OUT,
    RUN_OUT_STRICTLY,
    SAME_USER,
    SIMPLE,
    TARGET,
    UNAFFECTED,
    WITHDRAWN,
    Credential,
)
from claviger.client import console
from claviger.client.rawgrpc import CLOSED, Call, Connection, Failed
from claviger.client.rpc import RPCS

TAP = claviger.Tap()
IS_FULL = claviger.LONG

# ---- the oracle: patterns for the outcome of a request ----

SERVED = '^served$'
LOG_IN = 'invalid auth token|^28000'
# After "server stopped" or a closed connection, a client comes back with its
# renewed certificate.
REFUSED = (
    LOG_IN
    + '|no longer valid|permission denied|server stopped|^40001|^57P01|'
    + CLOSED
)
# A client would not log in again after these, and other tokens may share the
# connection.
NOT_FOR_TOKENS = 'permission denied|server stopped|' + CLOSED
# A committed write is never reported as refused, but the values in its response
# are further data.
DONE = SERVED + '|the request was carried out'
NEW, LASTING, COMMITTED, COMMITTED_WITH_VALUES = range(4)
RULE = {
    #                  NEW      LASTING  COMMITTED, WITH_VALUES
    UNAFFECTED: (SERVED, SERVED, SERVED, SERVED),
    IN_DOUBT: (SERVED, SERVED, SERVED, SERVED),
    RUN_OUT: (LOG_IN, SERVED, SERVED, SERVED),
    RUN_OUT_STRICTLY: (LOG_IN, REFUSED, SERVED, DONE),
    WITHDRAWN: (REFUSED, REFUSED, SERVED, DONE),
}

# ---- the requests ----
#
# A driver is a generator.  It opens its request and yields.  After the event it
# returns if the request is served, and raises Failed or console.Refused if not.

KV, WATCH = 'etcdserverpb.KV/', 'etcdserverpb.Watch/Watch'
EXEMPT = {'grpc.health.v1.Health/Watch': 'it takes no credential'}
# The first chunk of a RangeStream, which has ten keys, must fill the server's
# backlog.
SHARED_VALUES = [os.urandom(27000) for _ in range(10)] + [b'last']
REQUEST_TIMEOUT_S = 5  # the least time for which the server waits for a write

# Each group has its own users and connections.  The role clav_snapshot would
# open all values to the other requests, any other request would wake the
# backend of a quiet stream, and the first refusal ends a console session.
BUSY, QUIET, SNAPSHOT, CURSOR, SESSION = GROUPS = (
    'busy',
    'quiet',
    'snapshot',
    'cursor',
    'session',
)
CONSOLE = CURSOR, SESSION
Driver = collections.namedtuple('Driver', 'run column group rpc')
DRIVERS = []


def driver(column, group, *rpcs):
    return lambda run: DRIVERS.extend(
        Driver(run, column, group, rpc) for rpc in rpcs
    )


def expect(got, want):
    if got != want:
        raise Failed('wrong response %.100r' % (got,))


def next_of_watch(call):
    response = call.next()
    if response.canceled:
        raise Failed(response.cancel_reason)
    return response


def open_watch(client, name):
    call = client.call(WATCH, create_request=dict(key=client.key(name)))
    next_of_watch(call)
    return call


@driver(LASTING, BUSY, WATCH)
def watch(client, rpc):
    call = open_watch(client, 'news/0')
    yield
    expect([event.kv.value for event in next_of_watch(call).events], [b'after'])


@driver(LASTING, BUSY, 'etcdserverpb.Lease/LeaseKeepAlive')
def keep_alive(client, rpc):
    call = client.call(rpc, ID=client.lease)
    call.next()
    yield
    call.send(ID=client.lease)
    expect(call.next().TTL > 0, True)


@driver(LASTING, BUSY, 'etcdserverpb.Lease/LeaseKeepAlive')
def stream_for_each_keep_alive(client, rpc):
    """As aetcd does it.  That keeps a simple token alive by itself, but not a
    JWT."""
    call = client.call(rpc, ID=client.lease)
    call.next()
    yield
    if client.credential.kind == JWT:
        call = client.call(rpc, ID=client.lease)
    else:
        call.send(ID=client.lease)
    call.next()


@driver(LASTING, QUIET, 'etcdserverpb.Lease/LeaseKeepAlive')
def quiet_stream(client, rpc):
    """A stream that must end does so without any prompting.  One that continues
    stays listed, so that it can be revoked."""
    call = client.call(rpc, ID=client.lease)
    call.next()
    yield
    if client.state == RUN_OUT:
        expect(
            listed_fingerprints(client.site, client.credential.user),
            {client.credential.fingerprint},
        )
    if RULE[client.state][LASTING] == SERVED:
        call.send(ID=client.lease)
    call.next()


@driver(LASTING, BUSY, 'v3electionpb.Election/Observe')
def observe(client, rpc):
    call = client.call(rpc, name=client.key('news'))
    call.next()
    yield
    expect(call.next().kv.value, b'after')


@driver(LASTING, BUSY, 'v3lockpb.Lock/Lock', 'v3electionpb.Election/Campaign')
def wait_in_queue(client, rpc):
    name = rpc.split('/')[1]
    queued = open_watch(client, '%s/%x' % (name, client.lease))
    call = client.call(rpc, name=client.key(name), lease=client.lease)
    while not queued.data and not call.status and not client.connection.error:
        client.connection.read_frame()
    if not queued.data:
        call.next()
    yield
    call.next()


@driver(LASTING, BUSY, KV + 'RangeStream')
def stalled_range(client, rpc):
    call = client.call(
        rpc, is_stalled=True, key=b'/shared/', range_end=b'/shared0'
    )
    call.wait_for(1)
    yield
    call.resume()
    expect(
        [kv.value for _ in range(2) for kv in call.next().range_response.kvs],
        SHARED_VALUES,
    )


@driver(LASTING, SNAPSHOT, 'etcdserverpb.Maintenance/Snapshot')
def stalled_snapshot(client, rpc):
    call = client.call(rpc, is_stalled=True)
    call.wait_for(1)
    yield
    call.resume()
    while call.next().remaining_bytes > 0:
        pass


@driver(LASTING, CURSOR, 'FETCH')
def cursor(client, rpc):
    client.connection.ask(
        "BEGIN; DECLARE c CURSOR FOR SELECT value FROM keys WHERE key LIKE '%s%%'; FETCH 1 FROM c"
        % client.credential.prefix
    )
    yield
    expect(client.connection.ask('FETCH 1 FROM c'), [['before']])


@driver(COMMITTED, BUSY, KV + 'Put')
def committed_put(client, rpc):
    call = client.call(rpc, key=client.key('committed/put'))
    yield
    call.next()


@driver(COMMITTED_WITH_VALUES, BUSY, KV + 'Txn')
def committed_put_and_get(client, rpc):
    key = client.key('committed/txn')
    call = client.call(
        rpc,
        success=[
            dict(request_put=dict(key=key, value=b'v')),
            dict(request_range=dict(key=key)),
        ],
    )
    yield
    expect(call.next().responses[1].response_range.kvs[0].value, b'v')


@driver(NEW, BUSY, KV + 'Range')
def new_range(client, rpc):
    yield
    expect(
        client.call(rpc, key=client.key('news/0'), serializable=True)
        .next()
        .kvs[0]
        .value,
        b'after',
    )


@driver(NEW, BUSY, KV + 'Put')
def new_put(client, rpc):
    yield
    try:
        client.call(rpc, key=client.key('new'), value=b'v').next()
    except Failed:
        expect(client.site.operator.get(client.key('new')), None)
        raise


@driver(NEW, BUSY, WATCH)
def new_watch(client, rpc):
    yield
    open_watch(client, 'quiet')


@driver(NEW, SESSION, 'SELECT')
def idle_session(client, rpc):
    yield
    expect(
        client.connection.ask(
            "SELECT value FROM keys WHERE key = '%snews/0'"
            % client.credential.prefix
        ),
        [['after']],
    )


# ---- the matrix ----


class Client:
    """One credential with the requests of one group."""

    def __init__(self, site, event, group, user, distance):
        self.site, self.group, self.distance = site, group, distance
        self.credential = Credential(site, user)
        self.state = event.state_of(user.kind, distance)
        self.requests = []
        self.put('before', 'news/0', 'Lock/0', 'Campaign/0')

    def key(self, name):
        return (self.credential.prefix + name).encode()

    def put(self, value, *names, deleting=()):
        if self.group in (BUSY, *CONSOLE):
            self.site.operator.call(
                'KV/Txn',
                success=[
                    dict(
                        request_put=dict(
                            key=self.key(name), value=value.encode()
                        )
                    )
                    for name in names
                ]
                + [
                    dict(request_delete_range=dict(key=self.key(name)))
                    for name in deleting
                ],
            )

    def call(self, rpc, **fields):
        return Call(self.connection, rpc, self.credential.token, **fields)

    def connect(self, connections):
        """All tokens of a group share one connection, except at the console."""
        site, credential = self.site, self.credential
        name = (
            self
            if self.group in CONSOLE or credential.certificate
            else self.group
        )
        if name in connections:
            self.connection = connections[name]
        elif self.group not in CONSOLE:
            self.connection = Connection(
                site.holder.tls_port, site.tls(credential.certificate)
            )
        elif credential.certificate:
            self.connection = console.Client(
                site.holder,
                credential.user.name,
                tls=site.tls(credential.certificate),
            )
        else:
            self.connection = site.holder.console(*credential.login)
        connections[name] = self.connection

    def start(self):
        """Log in, and open the lasting requests."""
        if self.group in CONSOLE:
            self.credential.note_login(self.site, None)
        else:
            self.credential.log_in(self.site)
        if self.group in (BUSY, QUIET):
            self.lease = (
                self.call('etcdserverpb.Lease/LeaseGrant', TTL=3600).next().ID
            )
        self.open(LASTING)

    def open(self, column):
        for each in DRIVERS:
            if (each.column, each.group) == (column, self.group):
                request = each.run(self, each.rpc)
                next(request)
                self.requests.append((each, request))

    def judge(self, may_time_out):
        """Yields a line for each cell that contradicts the rule."""
        for each, request in self.requests:
            try:
                outcome = next(request, 'served')
            except (Failed, console.Refused) as error:
                outcome = str(error)
            except OSError as error:
                outcome = (
                    str(error) if isinstance(error, TimeoutError) else CLOSED
                )
            if (
                each.column >= COMMITTED
                and may_time_out
                and re.search('timed out|' + CLOSED, outcome)
            ):
                TAP.skip('the machine is too slow to keep a write in flight')
            elif not re.search(RULE[self.state][each.column], outcome) or (
                self.credential.token
                and self.group not in CONSOLE
                and re.search(NOT_FOR_TOKENS, outcome)
            ):
                yield '%s, %s (%s), %s %s: %s' % (
                    self.credential.kind,
                    self.distance,
                    self.state,
                    each.run.__name__,
                    each.rpc.split('/')[-1],
                    outcome,
                )


def listed_fingerprints(site, user):
    return {
        row[0]
        for row in site.sql(
            "SELECT fingerprint FROM session_credentials WHERE username = '%s'"
            % user.name
        )
    }


def groups_of(event):
    """The groups of requests to which the event can happen."""
    if event.has(credentials.restore):
        # no connection survives it, so only new requests are left
        return [BUSY]
    if event.has(credentials.idle, credentials.log_out):
        # a console session keeps its token fresh, and to itself
        return [BUSY, QUIET, SNAPSHOT]
    if event.has(credentials.displace) and event.state == RUN_OUT_STRICTLY:
        # a login wakes nobody, so a quiet stream lasts until auth_token_ttl is
        # over
        return [BUSY, SNAPSHOT, *CONSOLE]
    return GROUPS


@contextlib.contextmanager
def writes_in_flight(site, clients):
    """The clients' writes are committed before the block, and their member
    applies them only after it."""
    held = site.holder.points.arm(*HOLD)
    try:
        writers = [client for client in clients if client.group == BUSY]
        for client in writers:
            client.open(COMMITTED)
            client.open(COMMITTED_WITH_VALUES)
        for client in writers:
            keys = dict(
                key=client.key('committed/'), range_end=client.key('committed0')
            )
            site.cluster.wait(
                lambda: site.operator.call('KV/Range', **keys).count == 2,
                'the commit',
            )
        yield
    finally:
        site.holder.points.disarm(held)


def start_clients(site, event, connections):
    """Returns the targets and their bystanders, with their lasting requests
    open."""

    def start(group, user, distance):
        # On a slow machine, a short-lived token may expire before its requests
        # are open.
        for attempts_left in reversed(
            range(10 if event.has(credentials.idle) else 1)
        ):
            client = Client(site, event, group, user, distance)
            client.connect(connections)
            try:
                client.start()
                return client
            except Failed as error:
                if not attempts_left or not re.search(LOG_IN, str(error)):
                    raise

    def new_user(group, kind):
        return site.add_user(
            kind, 'clav_console', *['clav_snapshot'] * (group == SNAPSHOT)
        )

    groups = groups_of(event)
    targets = [
        start(group, new_user(group, kind), TARGET)
        for group in groups
        for kind in sorted(event.aimed_at & site.kinds)
    ]
    for target in targets:
        if target.group in CONSOLE and event.has(credentials.REVOKE_TOKEN):
            (target.credential.fingerprint,) = listed_fingerprints(
                site, target.credential.user
            )
    site.outlive(event)
    groups = [
        group
        for group in groups
        if group not in (QUIET, SESSION) and event.state != IN_DOUBT
    ]
    siblings = [
        start(target.group, target.credential.user, SAME_USER)
        for target in targets
        if event.reach == TARGET and target.group in groups
    ]
    other_users = [
        start(group, new_user(group, kind), ANY_USER)
        for group in groups
        for kind in sorted(
            site.kinds if IS_FULL else site.kinds & {SIMPLE, JWT}
        )
    ]
    return targets + siblings + other_users


def test_event(site, event):
    site.prepare(event)
    connections = {}
    clients = start_clients(site, event, connections)
    can_hold = not event.has(credentials.idle, credentials.restore)
    began = time.monotonic()
    with (
        writes_in_flight(site, clients)
        if can_hold
        else contextlib.nullcontext()
    ):
        event.happen(
            site,
            [
                client.credential
                for client in clients
                if client.distance == TARGET
            ],
        )
        for client in clients:
            client.put('after', 'news/0', deleting=['Lock/0', 'Campaign/0'])
    site.holder.get('barrier')
    may_time_out = time.monotonic() - began > REQUEST_TIMEOUT_S
    if event.has(credentials.restore):
        connections = {}
        for client in clients:
            client.requests = []
            client.connect(connections)
    for client in clients:
        client.open(NEW)
    TAP.is_empty(
        [line for client in clients for line in client.judge(may_time_out)],
        '%s: after the event "%s", all %d requests follow doc/access/credentials.md'
        % (
            site.name,
            event.name,
            sum(len(client.requests) for client in clients),
        ),
    )
    for connection in connections.values():
        connection.close()


def test_lost_permission(site):
    """A long response also ends if only the permission is gone, as when a user
    is dropped and at once created again."""
    for group, driver_name in (BUSY, 'stalled_range'), (
        SNAPSHOT,
        'stalled_snapshot',
    ):
        user = site.add_user(CERTIFICATE, 'clav_snapshot')
        client = Client(site, credentials.EVENTS[0], group, user, TARGET)
        client.connect({})
        (request,) = (
            each.run(client, each.rpc)
            for each in DRIVERS
            if each.run.__name__ == driver_name
        )
        next(request)
        site.holder.ask(
            'REVOKE %s FROM %s' % (user.roles[group == SNAPSHOT], user.name)
        )
        try:
            outcome = next(request, 'served')
        except Failed as error:
            outcome = str(error)
        TAP.like(
            outcome,
            'permission denied',
            '%s: a %s is terminated when its permission is revoked'
            % (site.name, driver_name.replace('_', ' ')),
        )
        client.connection.close()


def test_site(*arguments):
    site = credentials.Site(*arguments)
    for i, value in enumerate(SHARED_VALUES):
        site.operator.put('/shared/%02d' % i, value)
    test_lost_permission(site)
    for event in site.events(sys.argv[1:]):
        test_event(site, event)
    TAP.is_empty(
        [
            line
            for member in site.cluster
            for line in member.log_since(0).splitlines()
            if re.search('ERROR|FATAL|PANIC|signal (?!9)', line)
        ],
        site.name + ': no member has logged an error',
    )
    site.close()


def main():
    TAP.equal(
        {
            each.rpc
            for each in DRIVERS
            if each.column == LASTING and each.group not in CONSOLE
        }
        | set(EXEMPT),
        {
            path
            for path, rpc in RPCS.items()
            if rpc.kind != 'RPC_UNARY' or 'RPC_FLAG_ENDLESS' in rpc.flags
        },
        'the test covers or exempts each long-running RPC in rpclist.h',
    )
    sites = [
        (SIMPLE, False, {MODULE_LOGIN, CERTIFICATE}),
        (JWT, True, FOREIGN_TOKENS | {CERTIFICATE}),
    ]
    for site in (
        itertools.product((SIMPLE, JWT), (False, True)) if IS_FULL else sites
    ):
        test_site(*site)
    TAP.done()


main()
