#!/usr/bin/python3
"""No client can fill the server log, or hide the line about another client.

In each case, one address repeats what causes a line, and a second address then
causes the same line once.
"""
import contextlib
import re
import socket
import socketserver
import ssl
import threading
import time

import claviger
from claviger import Cluster, wait_until
from claviger.auth import certs
from claviger.client import peerwire
from claviger.client.rawgrpc import Call, Connection, error_of_call

TAP = claviger.Tap()
INTERVAL_S, LINES_PER_ADDRESS, LINES_PER_CAUSE = 10, 64, 10
FLOOD = 150
CA = certs.Authority()
CA.issue('server')
CA.issue('late', expired=True)

member = Cluster(
    1,
    [
        '--warning-unary-request-duration=1',
    ],
    console=True,
    metrics=True,
    tls=CA,
).start()[0]
addresses = ('127.0.%d.1' % n for n in range(1, 250))
# (name, address, pattern of its lines)
floods = []


def send(port, data, source):
    """Returns when the server has closed the connection."""
    with socket.create_connection(
        ('127.0.0.1', port), 60 * claviger.SLOW, (source, 0)
    ) as sock, contextlib.suppress(ConnectionError):
        sock.sendall(data)
        while sock.recv(4096):
            pass


def present(name, source):
    """Begin a connection with a certificate that the server refuses."""
    context = ssl.create_default_context(cafile=CA.ca)
    context.load_cert_chain(CA.file(name + '.crt'), CA.file(name + '.key'))
    with contextlib.suppress(OSError):
        with Connection(member.tls_port, context, source).socket as sock:
            while sock.recv(4096):
                pass


def log_in(source):
    connection = Connection(member.port, source=source)
    assert error_of_call(
        Call(
            connection,
            'etcdserverpb.Auth/Authenticate',
            name='ann',
            password='p',
        )
    )
    connection.socket.close()


def greet(source, ids=iter(range(1, 1000))):
    """The sender's ID is in the line, so no two lines are the same."""
    with peerwire.connect(member, source) as sock:
        assert peerwire.greet(sock, cluster=1, sender=next(ids), to=1)


def count(pattern, address):
    return len(re.findall(pattern % re.escape(address), member.log_text()))


def check_flood(name, cause, pattern, most=LINES_PER_CAUSE):
    """cause(address) causes a line.  %s in the pattern is that address."""
    flooder, other = next(addresses), next(addresses)
    began = time.monotonic()
    for _ in range(FLOOD):
        cause(flooder)
    cause(other)
    TAP.ok(
        wait_until(lambda: count(pattern, other), 20),
        'another address gets its line during a flood of ' + name,
    )
    nlines = count(pattern, flooder)
    TAP.ok(
        1 <= nlines <= most * (2 + (time.monotonic() - began) // INTERVAL_S),
        'the log has few lines for a flood of ' + name,
        nlines,
    )
    floods.append((name, flooder, pattern))
    return flooder


def suppressed(address):
    return sum(
        int(n)
        for n in re.findall(
            r'(\d+) further messages about connections from %s were suppressed'
            % re.escape(address),
            member.log_text(),
        )
    )


def check_counts():
    for name, address, pattern in floods:
        TAP.ok(
            wait_until(
                lambda: count(pattern, address) + suppressed(address) >= FLOOD,
                3 * INTERVAL_S,
            ),
            'the log reports the suppressed lines after a flood of ' + name,
        )
    _, address, pattern = floods[0]
    TAP.equal(
        count(pattern, address) + suppressed(address),
        FLOOD,
        'the number of suppressed lines is exact',
    )
    floods.clear()


def test_handshakes():
    flooder = check_flood(
        'failed TLS handshakes',
        lambda source: send(member.tls_port, b'\x16\x03\x01\0\4junk', source),
        r'TLS handshake with %s:\d+ failed: (?!.*expired)',
    )
    present('late', flooder)
    TAP.ok(
        wait_until(lambda: count(r'with %s:\d+ failed: .*expired', flooder)),
        'a handshake that fails for another reason is logged for the same address',
    )
    for name in 'port', 'metrics_port':
        check_flood(
            'TLS on the plain ' + name,
            lambda source: send(
                getattr(member, name), certs.client_hello(), source
            ),
            r'%s:\d+ tried TLS on a plain port',
        )


def test_peers():
    check_flood(
        'garbage on the peer port',
        lambda source: send(member.peer_port, b'GET / HTTP/1.1\r\n', source),
        r'refused a peer connection from %s:',
    )
    check_flood(
        'members of another cluster',
        greet,
        r'refused member \w+ .* from %s:',
        LINES_PER_ADDRESS,
    )


def test_logins():
    """The module's service hangs up, late enough for a warning about each
    login's duration."""

    class HangUp(socketserver.BaseRequestHandler):
        def handle(self):
            slow_at = time.monotonic() + 0.005
            claviger.wait_until(lambda: time.monotonic() > slow_at)

    service = socketserver.TCPServer(('127.0.0.1', 0), HangUp)
    threading.Thread(target=service.serve_forever, daemon=True).start()
    member.cluster.enable_auth()
    claviger.reload(
        member,
        hba='local all password\nhost root all password\n'
        'host all all auth_http url=http://127.0.0.1:%d/\n'
        % service.server_address[1],
    )
    position = len(member.log_text())
    began = time.monotonic()
    check_flood('slow requests', log_in, r'duration: .* address=%s:')
    nlines = member.log_text()[position:].count('module auth_http: ')
    TAP.ok(
        2 <= nlines <= LINES_PER_CAUSE * (3 + (time.monotonic() - began) // 10),
        "the log has few of a module's lines for a flood of logins",
        nlines,
    )


def test_limits():
    def overflow(source):
        send(member.port, b'GET / HTTP/1.1\r\nX: ' + b'x' * 200000, source)

    flooder, other = next(addresses), next(addresses)
    pattern = r'headers of a request are too large \(limit: fixed, client: %s:'
    for source in flooder, flooder, other:
        overflow(source)
    TAP.ok(
        wait_until(lambda: count(pattern, other), 20),
        "one address does not hide the line about another address's limit",
    )


def test_many_addresses():
    """More addresses than the server keeps apart."""
    position = len(member.log_text())
    began = time.monotonic()
    for n in range(400):
        send(
            member.port, b'\x16\x03\x01junk' * 4, '127.1.%d.%d' % divmod(n, 200)
        )
    intervals = 2 + (time.monotonic() - began) // INTERVAL_S
    assert member.stop() == 0
    text = member.log_text()[position:]
    nlines = text.count('tried TLS')
    TAP.ok(
        nlines <= (128 + LINES_PER_CAUSE) * intervals,
        'the log is bounded during a flood from many addresses',
        nlines,
    )
    TAP.equal(
        nlines
        + sum(map(int, re.findall(r'(\d+) further .* other addresses', text))),
        400,
        'a server that stops reports the lines that it has suppressed',
    )


test_handshakes()
test_peers()
test_limits()
test_logins()
check_counts()
test_many_addresses()
TAP.done()
