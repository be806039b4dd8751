#!/usr/bin/python3
# access checks
# check-long: no asan
"""The console's sessions, denials and watches show all members, and KILL
SESSION reaches all of them."""
import contextlib
import os
import re
import signal
import socket
import ssl
import struct
import threading

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb, wait_until
from claviger.auth import access, certs
from claviger.auth.access import outcome
from claviger.client import peerwire
from claviger.client.peerwire import frame, receive

TAP = claviger.Tap()
ANSWER, CALL = 129, 131
MAGIC, ROWS, KILL = b'\xc0', 1, 2
LACKS = '01000: the result is missing rows from member '
MEMBERS = (
    "SELECT DISTINCT member FROM sessions WHERE protocol = 'console' ORDER BY 1"
)


def ask(session, statement):
    """The rows, each as one text, and the warnings."""
    session.notices.clear()
    return ['|'.join(map(str, row)) for row in session.ask(statement)], list(
        session.notices
    )


def wait_complete():
    for session in consoles:
        cluster.wait(
            lambda: not ask(session, MEMBERS)[1], 'a result without a warning'
        )


def id_of(member, session):
    return root.value(
        "SELECT id FROM sessions WHERE member = '%s' AND pid = %d"
        % (member, session.pid)
    )


def text(data):
    """With its length as a varint."""
    n = len(data)
    return (bytes([n]) if n < 128 else bytes([n & 127 | 128, n >> 7])) + data


def call_m2(sender, kind, to=None, is_admin=True, table=b'sessions', pid=0):
    """The reply to a request on the peer port, without its first byte."""
    with peerwire.connect(m2) as sock:
        peerwire.greet(sock, cluster=cluster_id, sender=sender)
        sock.sendall(
            frame(
                CALL,
                MAGIC
                + struct.pack('<BQBBB', kind, to or m2.id, is_admin, 1, 0)
                + text(table)
                + struct.pack('<IIQ', 0, pid, 0)
                + b'a later field',
            )
        )
        return receive(sock)[1:]


@contextlib.contextmanager
def instead_of(member, replies):
    """The test accepts the streams and calls for a member that is down.  Each
    call gets replies[0]."""

    def serve(sock):
        with sock, contextlib.suppress(OSError, struct.error):
            is_call = receive(sock)[8]
            sock.sendall(
                frame(
                    ANSWER,
                    b'CLVP'
                    + struct.pack(
                        '<BHQQ', 0, peerwire.FORMAT, cluster_id, member.id
                    ),
                )
            )
            if is_call and receive(sock):
                sock.sendall(frame(CALL, replies[0]))
            while not is_call and listener.fileno() >= 0:
                sock.sendall(receive(sock)[:0] + frame(130, b''))

    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(
                    target=serve, args=(listener.accept()[0],), daemon=True
                ).start()

    with member.take_peer_port() as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield
        listener.shutdown(socket.SHUT_RDWR)


def test_rows():
    TAP.equal(
        [ask(session, MEMBERS) for session in consoles],
        [(['m1', 'm2', 'm3'], [])] * 3,
        'each member shows the sessions of all members',
    )
    streams = [
        access.open_watch(m2, tokens['alice']),
        access.open_watch(m3, tokens['bob']),
    ]
    outcome(lambda: m2.put('x', '', token=tokens['alice']))
    outcome(lambda: m3.put('y', '', token=tokens['bob']))
    query = (
        'SELECT member, username, keys FROM watches UNION ALL '
        "SELECT member, username, keys FROM denials WHERE wanted = 'WRITE' ORDER BY 1, 3"
    )
    TAP.equal(
        ask(root, query)[0],
        [
            "m2|alice|KEY 'k'",
            "m2|alice|KEY 'x'",
            "m3|bob|KEY 'k'",
            "m3|bob|KEY 'y'",
        ],
        'root sees the watches and denials of other members',
    )
    alice, bob = m1.console('alice', 'alice'), m1.console('bob', 'bob')
    TAP.equal(
        ask(alice, query)[0],
        ["m2|alice|KEY 'k'", "m2|alice|KEY 'x'"],
        "an ordinary user sees only that user's watches and denials",
    )
    TAP.equal(
        ask(alice, 'SELECT DISTINCT username FROM sessions')[0],
        ['alice'],
        "an ordinary user sees only that user's sessions",
    )
    TAP.equal(
        ask(bob, query)[0],
        ['m2|alice|None', 'm2|alice|None', "m3|bob|KEY 'k'", "m3|bob|KEY 'y'"],
        "clav_status shows other users' watches and denials without their keys",
    )
    TAP.equal(
        ask(
            root,
            'SELECT member, s.protocol FROM watches JOIN sessions s USING (member, pid) ORDER BY 1',
        )[0],
        ['m2|grpc', 'm3|grpc'],
        'the watches and sessions tables can be joined on member and pid',
    )
    query = "SELECT member, name FROM accounts WHERE name IN ('alice', 'bob') AND connections > 0 AND member <> 'm1' ORDER BY 1"
    wait_until(lambda: ask(root, query)[0] == ['m2|alice', 'm3|bob'])
    TAP.equal(
        [ask(session, query) for session in (root, alice)],
        [(['m2|alice', 'm3|bob'], []), (['m2|alice'], [])],
        "root sees all accounts of other members, and an ordinary user only that user's",
    )
    query = "SELECT member, name FROM traffic WHERE name IN ('alice', 'bob') AND denied > 0 AND member <> 'm1' ORDER BY 1"
    wait_until(lambda: ask(root, query)[0] == ['m2|alice', 'm3|bob'])
    TAP.equal(
        [ask(session, query) for session in (root, alice)],
        [(['m2|alice', 'm3|bob'], []), (['m2|alice'], [])],
        "root sees all traffic on other members, and an ordinary user only that user's",
    )
    for stream in streams:
        stream.close()

    stream = claviger.Stream(claviger.Client(m3, token=cluster.token))
    for i in range(500):
        stream.send(
            create_request=pb.WatchCreateRequest(
                key=b'%080d' % i, range_end=b'z' * 80
            )
        )
    wait_until(lambda: stream.answers.qsize() == 500)
    TAP.equal(
        ask(
            root,
            "SELECT count(*), count(DISTINCT keys) FROM watches WHERE username = 'root'",
        ),
        (['500|500'], []),
        'rows that another member sends in several pages appear exactly once',
    )
    stream.close()


def test_users_and_certificates():
    def row_of(port):
        return ask(
            root,
            'SELECT username, certificate_issuer, certificate_serial, certificate_expires FROM sessions '
            "WHERE address = '127.0.0.1:%d' AND protocol IS NOT NULL" % port,
        )[0]

    certificate, key = authority.issue('alice')
    fields = dict(
        line.split('=')
        for line in claviger.run(
            'openssl',
            'x509',
            '-in',
            certificate,
            '-noout',
            '-serial',
            '-enddate',
            '-dateopt',
            'iso_8601',
        )[1].splitlines()
    )
    expected = [
        'alice|CN=test CA|%s|%s.000+00'
        % (fields['serial'], fields['notAfter'].rstrip('Z'))
    ]
    context = ssl.create_default_context(cafile=authority.ca)
    context.load_cert_chain(certificate, key)
    with context.wrap_socket(
        socket.create_connection(('127.0.0.1', m2.tls_port)),
        server_hostname='localhost',
    ) as sock:
        sock.sendall(b'GET /health HTTP/1.1\r\n')
        TAP.equal(
            wait_until(lambda: row_of(sock.getsockname()[1])),
            expected,
            'a connection shows its certificate and its user before any request',
        )
        sock.sendall(b'Host: localhost\r\n\r\n')
        sock.recv(1000)
        TAP.equal(
            row_of(sock.getsockname()[1]),
            expected,
            'a connection keeps its certificate and user after an anonymous health check',
        )

    root.ask("CREATE USER carol PASSWORD 'carol'")
    query = "SELECT member, certificate_issuer FROM sessions WHERE username = 'carol'"
    client = claviger.Client(m3)
    client.call('Auth/Authenticate', name='carol', password='carol')
    TAP.equal(
        ask(root, query)[0],
        ['m3|None'],
        'the sessions table shows the user who has logged in on a connection',
    )


def test_kill():
    victim, near = m2.console(), m1.console()
    session_id = id_of(m2, victim)
    member, pid, start = session_id.split('-')
    TAP.equal(
        [
            root.error('KILL SESSION ' + name)
            for name in (
                str(near.pid),
                "'m2'",
                "'%s-%s-0'" % (member, pid),
                "'%s-%s-%d'" % (member, pid, int(start) - 1),
                "'%x-%s-%s'" % (m3.id, pid, start),
                "'%x-%s-%s'" % (m1.id, pid, start),
                "'1-%s-%s'" % (pid, start),
            )
        ],
        ['22023'] * 3 + ['42704'] * 4,
        'KILL SESSION rejects a bare pid, a stale session id and the wrong member',
    )
    TAP.equal(
        m1.console('bob', 'bob').error("KILL SESSION '%s'" % session_id),
        '42501',
        'KILL SESSION is denied to users other than root',
    )
    TAP.equal(
        [
            call_m2(0, ROWS)[:5],
            call_m2(0, KILL, pid=victim.pid)[:5],
            call_m2(12345, KILL, pid=victim.pid)[:5],
            call_m2(m1.id, KILL, is_admin=False, pid=victim.pid)[:5],
        ],
        [b'42501'] * 4,
        'the peer port rejects calls from non-members and kills on behalf of non-administrators',
    )
    TAP.equal(
        [
            call_m2(m1.id, ROWS)[:5],
            call_m2(m1.id, KILL, to=m3.id, pid=victim.pid)[:5],
            call_m2(m1.id, 99)[:5],
            call_m2(m1.id, ROWS, table=b'keys')[:5],
        ],
        [b'00000', b'58000', b'0A000', b'0A000'],
        'the peer port serves rows to a member, but rejects a wrong recipient, call or table',
    )
    TAP.equal(
        [victim.value('SELECT 1'), near.value('SELECT 1')],
        ['1', '1'],
        'the sessions survive all rejected attempts to kill them',
    )
    for member, session in (m2, victim), (m1, near):
        root.ask("KILL SESSION '%s'" % id_of(member, session))
        TAP.equal(
            session.socket.recv(1) in (b'', b'E')
            and claviger.are_gone(member, [session.pid]),
            True,
            'KILL SESSION on m1 terminates a session on %s' % member,
        )


def test_compromised_backend():
    client = claviger.Client(m1, token=tokens['alice'])
    outcome(lambda: client.put(b'k'))
    outcome(lambda: client.put(b'be evil'))
    cluster.wait(
        lambda: 'evil: submit a put of root' in m1.log_text(), 'the attempts'
    )
    TAP.equal(
        re.findall(r'evil: .* another member: (\w+)', m1.log_text()),
        ['refused'] * 3,
        "a compromised backend cannot claim root's permissions on another member",
    )


def test_silent_member():
    """The admin worker is stopped, so that the member stays connected."""
    worker = claviger.auxiliary(m3, 'admin work')
    os.kill(worker, signal.SIGSTOP)
    cancelled, leaving = m1.console(), m1.console()
    for session in root, cancelled, leaving:
        session.send(MEMBERS)
    leaving.close()
    wait_until(
        lambda: 'SELECT' in open('/proc/%d/cmdline' % cancelled.pid).read()
    )
    os.kill(cancelled.pid, signal.SIGUSR2)
    TAP.equal(
        outcome(cancelled.rows),
        'canceling statement due to user request',
        'a statement that is waiting for another member can be cancelled',
    )
    TAP.ok(
        claviger.are_gone(m1, [leaving.pid]),
        'a backend exits if its client disconnects while it waits for another member',
    )
    TAP.equal(
        (root.rows(), root.notices),
        (
            [['m1'], ['m2']],
            [LACKS + "m3: the member's admin worker did not reply"],
        ),
        "a query returns partial rows and a warning if a member's admin worker does not reply",
    )
    os.kill(worker, signal.SIGCONT)
    TAP.ok(
        wait_until(lambda: ask(cancelled, MEMBERS) == (['m1', 'm2', 'm3'], [])),
        'a session works again after its statement was cancelled',
    )

    follower = next(
        member for member in cluster.followers() if member is not m1
    )
    follower.pause()
    rows, warnings = ask(root, MEMBERS)
    TAP.ok(
        len(rows) == 2
        and len(warnings) == 1
        and warnings[0].startswith(LACKS + follower.name),
        'a query returns partial rows and a warning if a member is suspended',
        (rows, warnings),
    )
    follower.resume()
    wait_complete()


def test_member_down():
    session_id = id_of(m3, consoles[2])
    m3.kill9()
    down = LACKS + 'm3: the member is not connected'
    cluster.leader()
    TAP.ok(
        wait_until(lambda: ask(root, MEMBERS) == (['m1', 'm2'], [down])),
        'a warning names the member whose rows are missing because it is down',
    )
    TAP.equal(
        root.error("KILL SESSION '%s'" % session_id),
        '58000',
        'KILL SESSION fails for a session on a member that is down',
    )
    TAP.equal(
        ask(
            root,
            'BEGIN; DECLARE c CURSOR FOR SELECT 1 FROM sessions, denials; FETCH 1 FROM c; COMMIT',
        )[1],
        [down],
        'a cursor over two tables warns once about missing rows, before it is exhausted',
    )
    for program in 'psql', claviger.program('clavsql'):
        done = claviger.run(
            program,
            *m1.socket_options(),
            '-U',
            'root',
            '-c',
            MEMBERS,
            env=dict(
                os.environ,
                PGPASSWORD=ROOT_PASSWORD,
                CLAVIGER_PASSWORD=ROOT_PASSWORD,
            ),
        )
        TAP.like(
            done[1],
            'WARNING: +the result is missing rows from member m3',
            os.path.basename(program) + ' shows the warning about missing rows',
        )


def test_other_releases():
    def page(position, *values):
        names = b'username', b'later', b'member', b'pid'
        return (
            MAGIC
            + b'00000'
            + struct.pack('<I', position)
            + text(b'watches')
            + bytes([len(names)])
            + b''.join(map(text, names))
            + b''.join(bytes([kind, 7]) + text(data) for kind, data in values)
        )

    row = (4, b'carol'), (4, b'x' * 16000), (4, b'm3'), (1, b'')
    replies = [None]
    with instead_of(m3, replies):
        for replies[0], rows, reason, name in (
            (
                page(0, *row),
                ['carol|7|None'],
                None,
                'an unknown column from another member is skipped, and a missing one is NULL',
            ),
            (
                b'\x09the request is malformed',
                [],
                'the member runs an older release',
                'a warning says that a member runs an older release',
            ),
            (
                page(0, *row[:3]),
                [],
                "the member's reply is malformed",
                'an incomplete row from another member is rejected',
            ),
            (
                page(0, *row * 3),
                [],
                "the member's reply is malformed",
                'a reply that is too large for a mailbox is rejected',
            ),
            (
                page(1, *row * 2),
                ['carol|7|None'],
                'its table watches was truncated after',
                'an endless series of rows from another member is truncated',
            ),
        ):

            def result():
                found = ask(
                    root,
                    "SELECT DISTINCT username, pid, since FROM watches WHERE member = 'm3'",
                )
                return 'not connected' not in str(found) and found

            found, warnings = wait_until(result)
            TAP.ok(
                found == rows
                and [LACKS + 'm3: %s' % reason in w for w in warnings]
                == [True] * bool(reason),
                name,
                (found, warnings),
            )


def roll_back(session, statement):
    """The SQLSTATEs of a statement after a savepoint, and of ROLLBACK TO."""
    session.ask('BEGIN; SAVEPOINT a')
    errors = [session.error(statement), session.error('ROLLBACK TO a')]
    session.ask('ROLLBACK')
    session.notices.clear()
    return errors


def test_savepoints():
    TAP.equal(
        [roll_back(session, 'DROP USER nobody') for session in consoles],
        [['42704', None]] * 3,
        'each member rolls back to a savepoint after a refused change',
    )
    TAP.equal(
        [roll_back(session, "PUT 'saved' '1'") for session in consoles],
        [[None, '0A000']] * 3,
        'ROLLBACK TO fails on each member after a successful change',
    )
    TAP.equal(
        roll_back(root, "KILL SESSION '%s0'" % id_of(m1, spare)),
        ['42704', None],
        'ROLLBACK TO works after a statement that the admin worker has rejected',
    )
    held = m2.points.arm(*claviger.HOLD)
    put, rollback = roll_back(consoles[1], "PUT 'saved' '3'")
    m2.points.disarm(held)
    TAP.equal(
        (put is not None, rollback),
        (True, '0A000'),
        'ROLLBACK TO fails after a change whose outcome is unknown',
    )
    TAP.equal(
        [
            root.error('BEGIN' + '; SAVEPOINT a' * 1000),
            root.error('SAVEPOINT a'),
            root.error('ROLLBACK TO a; COMMIT'),
        ],
        [None, '54000', None],
        'a transaction has at most 1000 savepoints',
    )


def test_no_quorum():
    m2.kill9()
    cluster.wait(
        lambda: m1.call('Maintenance/Status').leader == 0,
        'the loss of the leader',
    )
    rows, warnings = ask(root, MEMBERS)
    TAP.equal(
        (rows, len(warnings)),
        (['m1'], 2),
        'without a quorum a member shows its own rows',
    )
    TAP.equal(
        root.error("KILL SESSION '%s'" % id_of(m1, spare)),
        None,
        'without a quorum a member can kill its own sessions',
    )
    put, rollback = roll_back(root, "PUT 'saved' '2'")
    TAP.equal(
        (put is not None, rollback),
        (True, None),
        'ROLLBACK TO works after a change that has reached no log',
    )


authority = certs.Authority()
cluster = Cluster(
    3,
    [
        '--client-cert-auth',
        '--trusted-ca-file=' + authority.ca,
        *map('--{}-file={}'.format, ('cert', 'key'), authority.issue('server')),
    ],
    console=True,
    points=[claviger.HOLD],
)
m1, m2, m3 = cluster
for variable in m1.points.env():  # injection points would turn the sandbox off
    del m1.env[variable]
m1.popen = {'executable': os.path.join(claviger.BUILDDIR, 'evil', 'claviger')}
for each in cluster:
    each.tls_port = claviger.free_port()
    each.args.append(
        '--listen-client-urls=%s,https://127.0.0.1:%d'
        % (each.url, each.tls_port)
    )
cluster.start().enable_auth()
cluster_id = m1.status().header.cluster_id
root = m1.console()
root.ask(
    "CREATE ROLE app; GRANT READ ON KEY 'k' TO app; CREATE USER alice PASSWORD 'alice' IN ROLE app, clav_console;"
    "CREATE USER bob PASSWORD 'bob' IN ROLE app, clav_console, clav_status"
)
tokens = {name: m1.login(name, name) for name in ('alice', 'bob')}
consoles = [root, m2.console(), m3.console()]
spare = m1.console()
wait_complete()
test_rows()
test_users_and_certificates()
test_kill()
test_savepoints()
test_compromised_backend()
test_silent_member()
test_member_down()
test_other_releases()
test_no_quorum()
cluster.kill9()
TAP.done()
