#!/usr/bin/python3
"""All clients come at one time, as after a restart: none is refused because of
the handshakes of the others.  Those that say nothing do not keep newcomers
waiting for ever.  Clients and monitoring take no slots from each other."""
import os
import select
import signal
import socket
import ssl
import time

import claviger
from claviger import wait_until
from claviger.auth import certs

TAP = claviger.Tap()
CLIENTS, HANDSHAKES, TIMEOUT = 300, 20, 30
REQUEST = (
    b'GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n'
)


def answer_of(sock):
    sock.settimeout(60 * claviger.SLOW)
    data = b''
    try:
        while more := sock.recv(65536):
            data += more
    except OSError as error:
        return str(error)
    return data.decode()


def ask(server, port=None, request=REQUEST):
    with socket.create_connection(('127.0.0.1', port or server.port)) as sock:
        sock.sendall(request)
        return answer_of(sock)


def connect(port, n, first=b'P'):
    """Connections that stall after their first byte."""
    sockets = [socket.create_connection(('127.0.0.1', port)) for _ in range(n)]
    for sock in sockets:
        sock.sendall(first)
    return sockets


def refused(server):
    return claviger.metric(server, 'claviger_connections_refused_total')


def monitoring():
    """A port of listen_metrics_urls has slots of its own."""
    port = claviger.free_port()
    server = claviger.Server(
        args=[
            '--max-connections=5',
            '--reserved-connections=1',
            '--handshake-timeout=600000',
            '--listen-metrics-urls=http://127.0.0.1:%d' % port,
        ]
    ).start()
    clients = connect(server.port, 5 + 1)
    for sock in clients:
        claviger.backend_of(server, sock)
    # these wait in the pending queue of the client port
    clients += connect(server.port, 20)
    for path in (b'/livez', b'/readyz', b'/health', b'/metrics'):
        answer = ask(server, port, REQUEST.replace(b'/version', path))
        TAP.ok(
            answer.startswith('HTTP/1.1 200 '),
            path.decode()
            + ' is answered on the metrics port while all client slots are taken',
            answer[:200],
        )
    for sock in clients:
        sock.close()
    TAP.ok(
        wait_until(lambda: len(claviger.children(server)) == 1),
        'the backends of the closed client connections exit',
    )

    scrapers = connect(port, 100, b'G')
    TAP.ok(
        wait_until(lambda: len(claviger.children(server)) == 1 + 32),
        'a flood on the metrics port gets only 32 backends',
    )
    idle = connect(server.port, 5)
    for sock in idle:
        claviger.backend_of(server, sock)
    TAP.ok(
        ask(server).startswith('HTTP/1.1 200 '),
        'clients keep all their slots during a flood on the metrics port',
    )
    for sock in scrapers:
        sock.close()
    TAP.ok(
        ask(server, port, REQUEST.replace(b'/version', b'/livez')).startswith(
            'HTTP/1.1 200 '
        ),
        'a probe on the metrics port is answered after the flood ends',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def busy_workers():
    """If a handshake stopped counting while the server is behind, ever more of
    them would share the CPU."""
    authority = certs.Authority()
    certificate, key = authority.issue('server')
    server = claviger.Server(
        args=[
            '--max-handshakes=1',
            '--handshake-timeout=%d' % (TIMEOUT * 1000),
            '--cert-file=' + certificate,
            '--key-file=' + key,
        ]
    )
    # on such a port, every TLS client needs the verifier
    server.args.append(
        '--listen-client-urls=%s,https://%s' % (server.url, server.endpoint)
    )
    server.start()
    for name in ('signer', 'verifier'):
        worker = wait_until(lambda: claviger.auxiliary(server, name))
        os.kill(worker, signal.SIGSTOP)
        if name == 'signer':
            (first,) = connect(server.port, 1, certs.client_hello())
        else:
            first = ssl.create_default_context(cafile=authority.ca).wrap_socket(
                claviger.open_connection(server), server_hostname='localhost'
            )
        claviger.backend_of(server, first)
        (second,) = connect(server.port, 1, REQUEST)
        claviger.let_expire(TIMEOUT / 10 + 1)
        TAP.equal(
            select.select([second], [], [], 0)[0],
            [],
            'a handshake counts for max_handshakes for as long as it waits for the '
            + name,
        )
        os.kill(worker, signal.SIGCONT)
        TAP.ok(
            answer_of(second).startswith('HTTP/1.1 200 '),
            'a silent client gives way once the %s has done its part' % name,
        )
        first.close()
        second.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def main():
    monitoring()
    busy_workers()
    server = claviger.Server(
        args=[
            '--max-handshakes=%d' % HANDSHAKES,
            '--max-connections=%d' % (CLIENTS + 50),
            '--handshake-timeout=%d' % (TIMEOUT * 1000),
        ]
    ).start()
    sockets = []
    for _ in range(CLIENTS):
        sock = socket.create_connection(('127.0.0.1', server.port))
        sock.sendall(REQUEST)
        sockets.append(sock)
    answers = [answer_of(sock) for sock in sockets]
    TAP.equal(
        [a for a in answers if not a.startswith('HTTP/1.1 200 ')],
        [],
        '%d simultaneous clients are all served' % CLIENTS,
    )
    TAP.equal(
        refused(server), 0, 'no connection is refused during a connection storm'
    )

    began = time.monotonic()
    silent = connect(server.port, HANDSHAKES)
    # each has a backend that waits for its first words
    for sock in silent:
        claviger.backend_of(server, sock)
    answer = ask(server)
    TAP.ok(
        answer.startswith('HTTP/1.1 200 ')
        and time.monotonic() - began >= TIMEOUT / 10 - 0.01,
        'stalled handshakes count for max_handshakes for a tenth of handshake_timeout',
        (time.monotonic() - began, answer),
    )
    TAP.equal(
        claviger.metric(server, 'claviger_connections_evicted_total'),
        0,
        'max_handshakes closes no connection',
    )
    for sock in silent:
        sock.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
