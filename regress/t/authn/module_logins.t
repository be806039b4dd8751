#!/usr/bin/python3
"""Many logins at one time through modules: the queue of a module, lockouts, and
the events of the audit.

The method is auth_http, and the test is its service.  So the test decides when
a check ends.
"""
import http.client
import json
import os
import select
import signal
import socket
import struct
import threading
import time

import grpc

import claviger
from claviger import wait_until
from claviger.auth import access, webservice

TAP = claviger.Tap()
FAILED = 'etcdserver: authentication failed, invalid user ID or password'
NOT_AUDITED = (
    'claviger: the audit is not available, and no request is served without it'
)
FLOOD = 30
AWAITS = ('backend-awaits-reply', 'sleep:1')
POINTS = claviger.Points([AWAITS])
# the backend of a closed connection waits so long for work other than audit
# events
CLEANUP_WAIT_S = 5
AUDIT = claviger.path('audit')
EVENTS = os.path.join(AUDIT, 'events')


class Directory:
    """Accepts the password "right".  Names ignore case, and NAME@mail is an
    alias.  An API key decides alone."""

    def __init__(self):
        self.asked = []
        # a semaphore, if the test permits each check by itself
        self.turns = None
        self.is_open = threading.Event()
        self.is_open.set()
        self.service = webservice.Service(self.answer, certificate=None)

    def answer(self, handler, body):
        login = json.loads(body)
        self.asked.append(login['user'])
        self.is_open.wait()
        if turns := self.turns:
            turns.acquire()
        if login['password'] == 'key of frank':
            return 200, json.dumps({'user': 'frank', 'roles': ['r']})
        if login['password'] != 'right':
            return 401, ''
        return 200, json.dumps(
            {
                'user': login['user'].lower().strip().split('@')[0],
                'roles': ['r'],
            }
        )

    def close(self):
        self.asked.clear()
        self.is_open.clear()


class Login(http.client.HTTPConnection):
    """A login on a connection of its own."""

    def __init__(self, name, password, address='127.0.0.1'):
        super().__init__(
            '127.0.0.1',
            SERVER.port,
            timeout=120 * claviger.SLOW,
            source_address=(address, 0),
        )
        self.request(
            'POST',
            '/v3/auth/authenticate',
            json.dumps({'name': name, 'password': password}),
        )

    def fileno(self):
        return self.sock.fileno()

    def error(self):
        answer = json.load(self.getresponse())
        self.close()
        return None if 'token' in answer else answer['message']


def answered(logins):
    return select.select(logins, [], [], 0)[0]


def wait_until_read():
    """Each backend has read its request, and the authenticator has answered a
    later one."""
    ports = {'0100007F:%04X' % SERVER.port}

    def unread():
        with open('/proc/net/tcp') as file:
            return [
                row
                for row in map(str.split, file)
                if row[1] in ports and not row[4].endswith(':00000000')
            ]

    assert wait_until(lambda: not unread(), 60)
    assert Login('root', 'root', '127.0.0.9').error() is None


def hang_up(*connections):
    """Close the test's only connections.  Returns when each backend waits for
    its unfinished work, or has exited."""
    triggers = {
        pid: POINTS.arm(*AWAITS, pid) for pid in claviger.backends(SERVER)
    }
    for connection in connections:
        connection.close()
    assert wait_until(
        lambda: not any(
            os.path.exists(triggers[pid])
            for pid in claviger.children(SERVER)
            if pid in triggers
        )
    )


def reload(**settings):
    claviger.reload_settings(
        SERVER, **{name: json.dumps(value) for name, value in settings.items()}
    )


# ---- the queue of a module ----


def test_fair_turns():
    reload(module_processes=1, module_timeout=120000)
    DIRECTORY.close()
    flood = [Login('eve', 'guess') for _ in range(FLOOD)]
    wait_until_read()
    honest = Login('ann', 'right')
    wait_until_read()
    DIRECTORY.is_open.set()
    TAP.equal(
        [honest.error(), {login.error() for login in flood}],
        [None, {FAILED}],
        'a login that is queued behind a flood of guesses succeeds',
    )
    TAP.ok(
        DIRECTORY.asked.index('ann') <= 4,
        "a login is checked ahead of another user's flood of guesses",
        DIRECTORY.asked.index('ann'),
    )


def test_abandoned():
    DIRECTORY.close()
    flood = [Login('eve', 'guess') for _ in range(10)]
    wait_until_read()
    wait_until(lambda: DIRECTORY.asked)
    for login in flood:
        login.close()
    claviger.only_worker_left(SERVER)
    DIRECTORY.is_open.set()
    TAP.equal(
        [Login('ann', 'right').error(), DIRECTORY.asked],
        [None, ['eve', 'ann']],
        'the module is not asked about logins whose clients have disconnected',
    )


def test_long_queue():
    """The queue takes longer than module_timeout, and each check a small part
    of it."""
    timeout = 1.5 * claviger.SLOW
    reload(module_processes=1, module_timeout=int(timeout * 1000))
    position = os.path.getsize(SERVER.log)
    DIRECTORY.turns = turns = threading.Semaphore(0)
    DIRECTORY.asked.clear()
    logins = [Login('user%d' % i, 'right') for i in range(FLOOD)]
    guess, asked_before_refusal = None, []
    while not asked_before_refusal or len(answered(logins)) < FLOOD:
        time.sleep(timeout / 20)
        turns.release()
        if not guess and len(answered(logins)) >= 7:
            guess = Login('ann', 'guess')
        elif guess and not asked_before_refusal and answered([guess]):
            asked_before_refusal = DIRECTORY.asked[:]
    DIRECTORY.turns = None
    TAP.ok(
        guess.error() == FAILED
        and len(asked_before_refusal)
        > min(DIRECTORY.asked.index('ann') + 4, FLOOD),
        'a wrong password is checked ahead of the queue, but its rejection is delayed',
        asked_before_refusal,
    )
    errors = [login.error() for login in logins]
    TAP.equal(
        errors,
        [None] * FLOOD,
        'queued logins may wait longer than module_timeout while the module responds',
    )
    TAP.equal(
        SERVER.log_since(position).count('killing its process'),
        0,
        "a long queue does not get the module's process killed",
    )


# ---- lockouts ----


def test_simultaneous():
    reload(modules='auth_delay attempts=5', module_timeout=120000)
    DIRECTORY.close()
    guesses = [Login('bob', 'guess%d' % i) for i in range(FLOOD)]
    wait_until_read()
    guesses.append(Login('bob', 'right'))
    wait_until_read()
    DIRECTORY.is_open.set()
    TAP.equal(
        [{login.error() for login in guesses}, len(DIRECTORY.asked)],
        [{FAILED}, 5],
        'only five of many concurrent guesses are checked with attempts=5',
    )
    for name, password in ('carol', 'right'), ('alice', 'alice'):
        DIRECTORY.close()
        logins = [Login(name, password) for _ in range(FLOOD)]
        wait_until_read()
        DIRECTORY.is_open.set()
        TAP.equal(
            {login.error() for login in logins},
            {None},
            'many concurrent logins with the correct password all succeed: '
            + name,
        )


def test_names():
    TAP.equal(
        [
            Login(name, 'right').error()
            for name in ('Bob', 'bob ', 'bob@mail', 'Carol@mail')
        ],
        [FAILED] * 3 + [None],
        'a lockout also applies to other spellings and aliases of the name',
    )
    TAP.equal(
        [Login(name, 'right').error() for name in ('Mallory', 'mallory@mail')],
        [FAILED] * 2,
        'an HBA reject rule also applies to other spellings and aliases of the name',
    )
    TAP.equal(
        [
            Login('erin', password).error()
            for password in ['a', 'b', 'c', 'd', 'key of frank', 'e', 'right']
        ],
        [FAILED] * 4 + [None] + [FAILED] * 2,
        "a login that yields another user does not reset the name's failure count",
    )


# ---- the audit ----


def events(**members):
    return [
        event
        for event in claviger.read_audit(EVENTS)
        if members.items() <= event.items()
    ]


def test_hang_up():
    os.mkdir(AUDIT)
    reload(
        modules='naughty events=' + EVENTS,
        audit_required=True,
        module_timeout=120000,
    )
    failed = claviger.metric(SERVER, 'claviger_logins_failed_total')
    DIRECTORY.close()
    logins = [Login('json', 'guess'), Login('json-right', 'right')]
    sql = socket.create_connection(('127.0.0.1', SERVER.console_port))
    startup = struct.pack('!I', 196608) + b'user\0console\0\0'
    sql.sendall(struct.pack('!I', 4 + len(startup)) + startup)
    sql.recv(100)
    sql.sendall(b'p' + struct.pack('!I', 10) + b'guess\0')
    client = claviger.Client(SERVER)
    call = client.stub('Auth/Authenticate').future(
        claviger.pb.AuthenticateRequest(name='grpc', password='guess')
    )
    assert wait_until(lambda: len(DIRECTORY.asked) == 4, 60)
    waiting = Login('waiting', 'guess')
    wait_until_read()
    call.cancel()
    for connection in logins + [sql, waiting]:
        connection.close()
    wait_until(lambda: len(claviger.children(SERVER)) == 2, 60)
    wait_until_read()
    DIRECTORY.is_open.set()
    want = [
        ('console', 'denied'),
        ('grpc', 'denied'),
        ('json', 'denied'),
        ('json-right', 'permitted'),
        ('waiting', 'denied'),
    ]
    found = lambda: sorted(
        (event['name'], event['decision'])
        for event in events(rpc='Auth/Authenticate', address='127.0.0.1')
    )
    wait_until(lambda: found() == want, 30)
    TAP.equal(
        found(),
        want,
        'each login has one audit event, even if the client has disconnected',
    )
    count = (
        lambda: claviger.metric(SERVER, 'claviger_logins_failed_total') - failed
    )
    TAP.ok(
        wait_until(lambda: count() == 3, 30)
        and 'login of user "grpc" from 127.0.0.1:' in SERVER.log_since(0),
        'wrong passwords of disconnected clients are counted and logged',
        count(),
    )
    client.close()


def test_hang_up_early():
    """The client has gone before the authenticator has seen any of its logins."""
    authenticator = claviger.auxiliary(SERVER, 'authentica')
    os.kill(authenticator, signal.SIGSTOP)
    login = Login('early', 'guess')
    client = claviger.Client(SERVER)
    grpc.channel_ready_future(client.channel).result(60)
    authenticate = client.stub('Auth/Authenticate')
    request = claviger.pb.AuthenticateRequest(name='early', password='guess')
    calls = [authenticate.future(request) for _ in range(5)]
    # the answer shows that the backend has read the calls before it
    claviger.error_of(
        lambda: authenticate(
            claviger.pb.AuthenticateRequest(name='early', password='x' * 40000)
        )
    )
    for call in calls:
        call.cancel()
    hang_up(client, login)
    os.kill(authenticator, signal.SIGCONT)
    claviger.only_worker_left(SERVER)
    wait_until(lambda: len(events(name='early')) >= 7, 30)
    TAP.equal(
        len(events(name='early')),
        7,
        'a login that is abandoned before its password check has one audit event',
    )


def test_no_event():
    os.rename(AUDIT, AUDIT + '.away')
    TAP.equal(
        [
            Login(*login).error()
            for login in (
                ('alice', 'alice'),
                ('alice', 'guess'),
                ('ann', 'right'),
                ('ann', 'guess'),
            )
        ],
        [NOT_AUDITED] * 4,
        'wrong and correct passwords get the same error while the audit is unavailable',
    )
    os.rename(AUDIT + '.away', AUDIT)


def test_backlog():
    """A client gives up more writes than its backend keeps events for, and
    hangs up while the module is stuck."""
    reload(audit_required=False)
    token = claviger.token_of(SERVER, 'root', 'root')
    pipe = os.path.join(AUDIT, 'pipe')
    os.mkfifo(pipe)
    reload(
        modules='naughty events=' + pipe,
        audit_required=True,
        module_timeout=120000,
    )
    client = claviger.Client(SERVER, token=token)
    # a request that is canceled while its token is being checked has no event
    with open(os.open(pipe, os.O_RDWR)):
        client.range(b'a')
    # one event each, unlike a put
    grant = client.stub('Lease/LeaseGrant')
    begin = lambda i: grant.future(
        claviger.pb.LeaseGrantRequest(ID=i + 1, TTL=3600),
        metadata=[('token', token)],
    )
    applied = lambda: int(
        claviger.metric(SERVER, 'etcd_debugging_lease_granted_total')
    )
    started = lambda: int(claviger.metric(SERVER, 'claviger_requests_total'))
    before, started_before = applied(), started()
    for first in range(0, 1000, 100):
        calls = [begin(i) for i in range(first, first + 100)]
        assert wait_until(lambda: started() == started_before + first + 100, 60)
        for call in calls:
            call.cancel()
    TAP.like(
        grant.future(
            claviger.pb.LeaseGrantRequest(TTL=3600),
            0.3,
            [('token', token)],
        )
        .exception()
        .details(),
        '(?i)deadline',
        "a write waits while the backend's audit queue is full",
    )
    hang_up(client)
    # nothing shows that this timer has expired, unless the backend exits, which
    # it must not
    expires = time.monotonic() + CLEANUP_WAIT_S + 0.5
    wait_until(lambda: time.monotonic() > expires)
    lines = []

    def read():
        with open(os.open(pipe, os.O_RDWR)) as file:
            lines.extend(claviger.audit_lines(file))

    threading.Thread(target=read, daemon=True).start()
    wait_until(
        lambda: len(lines) == 1000 or len(claviger.children(SERVER)) == 1, 60
    )
    wait_until(lambda: len(lines) == 1000)
    TAP.equal(
        [applied() - before, len(lines)],
        [0, 1000],
        'each canceled write is audited and not applied, even if its client disconnected long before',
    )


def test_stuck_sink():
    """Without audit_required."""
    pipe = os.path.join(AUDIT, 'stuck')
    os.mkfifo(pipe)
    reload(modules='naughty events=' + pipe, module_timeout=120000)
    client = claviger.Client(
        SERVER, token=claviger.token_of(SERVER, 'root', 'root')
    )
    claviger.only_worker_left(SERVER)
    lost = lambda: claviger.metric(SERVER, 'claviger_audit_lost_total')
    before = lost()
    for _ in range(10):
        client.put(b'k', b'')
    client.range(b'k')
    os.kill(claviger.auxiliary(SERVER, 'authentica'), signal.SIGKILL)
    TAP.ok(
        wait_until(lambda: lost() - before == 1 + 2 * 10 + 1, 30),
        'the queued audit events of a killed authenticator are counted as lost',
        lost() - before,
    )
    client.close()
    guess = Login('alice', 'guess')
    # otherwise, a refusal is delayed only by the time of the slowest hash
    for _ in range(10):
        wait_until_read()
    TAP.equal(
        answered([guess]),
        [],
        'a failed login waits for its audit event, but a successful one does not',
    )
    with open(os.open(pipe, os.O_RDWR)):
        TAP.equal(
            guess.error(),
            FAILED,
            'a failed login gets its usual error once its audit event is written',
        )
        TAP.equal(SERVER.stop(), 0, 'the server stops cleanly')


def main():
    access.set_up_auth(SERVER)
    # the audit shows the name in a failed login only if the server knows it
    root = claviger.Client(
        SERVER, token=claviger.token_of(SERVER, 'root', 'root')
    )
    for name in 'console', 'early', 'grpc', 'json', 'waiting':
        root.call('Auth/UserAdd', name=name)
    root.close()
    with open(os.path.join(SERVER.data, 'claviger_hba.conf'), 'w') as file:
        file.write(
            'host root all password\nhost alice all password\nhost mallory all reject\n'
            'host all all auth_http url=%s timeout_ms=60000\n'
            % DIRECTORY.service.url
        )
    test_fair_turns()
    test_abandoned()
    test_long_queue()
    test_simultaneous()
    test_names()
    test_hang_up()
    test_hang_up_early()
    test_no_event()
    test_backlog()
    test_stuck_sink()
    TAP.done()


DIRECTORY = Directory()
SERVER = claviger.Server(
    claviger.CHEAP_LOGINS + ['--first-request-timeout=0'],
    env=POINTS.env(),
    console=True,
).start()
main()
