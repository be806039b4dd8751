#!/usr/bin/python3
"""Wrong settings, files and connections give a clear error.  They let no client
in and disturb no other."""
import glob
import os
import pwd
import re
import select
import signal
import subprocess

import claviger
from claviger import Server
from claviger.auth import certs

TAP = claviger.Tap()
CA = certs.Authority()
CERT, KEY = CA.issue('server')
GOOD_TLS = ['--cert-file', CERT, '--key-file', KEY]


def write_file(path, text):
    with open(path, 'w') as file:
        file.write(text)
    return path


def expect_no_start(name, server, pattern):
    position = os.path.getsize(server.log) if os.path.exists(server.log) else 0
    try:
        status = server.launch().process.wait(60 * claviger.SLOW)
        server.process = None
    except subprocess.TimeoutExpired:
        status = None
        server.kill9()
    TAP.ok(
        status not in (0, None),
        name + ': the server exits with an error',
        'exit status %s' % status,
    )
    TAP.like(
        lambda: server.log_since(position),
        pattern,
        name + ': the log says why the server cannot start',
    )


def is_closed(connection, seconds):
    """Whether the server closes the connection.  An alert or an error response
    may come first."""
    connection.settimeout(seconds * claviger.SLOW)
    try:
        while connection.recv(1000):
            pass
    except TimeoutError:
        return False
    except ConnectionResetError:
        pass
    return True


def test_owner_of_data(server):
    if os.geteuid() != 0:
        return TAP.skip('files of another user need root')
    paths = [server.data] + glob.glob(server.data + '/*')
    for path in paths:
        os.chown(path, pwd.getpwnam('nobody').pw_uid, -1)
    expect_no_start(
        'data that belongs to another user',
        server,
        'belongs to another user.*HINT',
    )
    TAP.like(
        claviger.tool('claviger', '--check', '--data-dir', server.data)[1],
        'belongs to another user',
        'claviger --check reports data that belongs to another user',
    )
    for path in paths:
        os.chown(path, 0, -1)


def test_data_directory_and_port():
    server = Server().start()
    TAP.equal(
        server.etcdctl('put', 'a', 'b'),
        (0, 'OK\n'),
        'the first server accepts a write',
    )

    second = Server()
    second.url = server.url
    expect_no_start(
        'port in use',
        second,
        'could not listen on .*%d.*in use.*choose another port' % server.port,
    )
    twin = Server()
    twin.data = server.data
    expect_no_start(
        'data directory in use',
        twin,
        'data directory .* in use by process %d' % server.process.pid,
    )
    TAP.equal(
        server.etcdctl('get', 'a'),
        (0, 'a\nb\n'),
        'the first server keeps serving after others fail to take its port and directory',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')

    test_owner_of_data(server)

    marker = os.path.join(server.data, 'claviger.version')
    with open(marker) as file:
        version = file.read()
    write_file(marker, re.sub(r'\d+', '999', version, count=1))
    expect_no_start(
        'data directory of another version', server, 'version|format'
    )
    write_file(marker, version)

    foreign = Server()
    os.mkdir(foreign.data, 0o700)
    write_file(os.path.join(foreign.data, 'log'), 'x')
    expect_no_start(
        'a directory that Claviger did not create',
        foreign,
        'not created by claviger',
    )

    TAP.equal(
        server.start().etcdctl('get', 'a'),
        (0, 'a\nb\n'),
        'the data is intact after the failed starts',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


def test_settings():
    expect_no_start(
        'unknown flag', Server(['--no-such-flag=1']), 'no-such-flag'
    )
    expect_no_start(
        'value out of range',
        Server(['--heartbeat-interval=0']),
        'heartbeat.interval',
    )
    expect_no_start(
        'non-numeric value', Server(['--max-txn-ops=many']), 'max.txn.ops'
    )
    expect_no_start(
        'bad URL',
        Server(['--listen-client-urls', 'gopher://localhost:1']),
        'gopher',
    )
    for name, line, pattern in (
        (
            'wrong type in the settings file',
            'log_level = 17;',
            r'bad\.conf:2: .*log_level',
        ),
        (
            'settings file that does not parse',
            'log_level == ;',
            r'bad\.conf:2: ',
        ),
    ):
        server = Server()
        server.args = [
            '--config-file',
            write_file(
                server.dir + '/bad.conf', 'max_txn_ops = 10;\n%s\n' % line
            ),
        ]
        expect_no_start(name, server, pattern)


def test_certificates():
    other = certs.Authority(name='another CA')
    _, other_key = other.issue('elsewhere')
    garbage = write_file(CA.file('garbage'), 'garbage')
    for name, args, pattern in (
        ('TLS without certificate', [], 'cert.file'),
        ('certificate without key', ['--cert-file', CERT], 'key.file'),
        (
            'missing certificate file',
            ['--cert-file', '/no-such.crt', '--key-file', KEY],
            r'no-such\.crt',
        ),
        (
            'key of another certificate',
            ['--cert-file', CERT, '--key-file', other_key],
            r'server\.crt|elsewhere\.key',
        ),
        (
            'garbage for a certificate',
            ['--cert-file', garbage, '--key-file', KEY],
            'garbage',
        ),
        (
            'client certificates without a CA',
            GOOD_TLS + ['--client-cert-auth'],
            'trusted.ca.file',
        ),
        (
            'garbage for a revocation list',
            GOOD_TLS
            + [
                '--client-cert-auth',
                '--trusted-ca-file',
                CA.ca,
                '--client-crl-file',
                garbage,
            ],
            'garbage',
        ),
    ):
        expect_no_start(name, Server(args, scheme='https'), pattern)

    cert, key = CA.issue('late', expired=True)
    server = Server(
        ['--cert-file', cert, '--key-file', key], scheme='https'
    ).start()
    TAP.like(
        lambda: server.log_since(0),
        'ERROR: cert_file: the certificate .* has expired',
        'a server with an expired certificate starts, with an error in the log',
    )
    server.stop()


def test_max_connections():
    server = Server(['--max-connections=3']).start()
    held = []
    for _ in range(3):
        held.append(claviger.open_connection(server))
        held[-1].sendall(
            b'POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}'
        )
        held[-1].recv(9)
    for _ in range(10):
        # on a busy machine 2 s may be too short for etcdctl to connect
        status, output = server.etcdctl(
            '--command-timeout=2s', '--dial-timeout=2s', 'put', 'a', 'b'
        )
        if status == 0 or claviger.wait_until(
            lambda: 'too many connections' in server.log_since(0), 1
        ):
            break
    TAP.ok(status != 0, 'a connection beyond max_connections is refused')
    TAP.like(
        output,
        'too many connections|context deadline exceeded',
        'etcdctl reports an error for a connection beyond max_connections',
    )
    TAP.like(
        lambda: server.log_since(0),
        'too many connections.*limit: max_connections',
        'the log names max_connections as the reason for a refused connection',
    )
    held.pop().close()
    TAP.ok(
        claviger.wait_until(
            lambda: server.etcdctl('put', 'a', 'b') == (0, 'OK\n')
        ),
        'a new client is accepted after another connection closes',
    )
    TAP.equal(
        server.stop(signal.SIGINT),
        0,
        'a fast shutdown succeeds with connections open',
    )


def open_silent_connections(server):
    silent = [claviger.open_connection(server) for _ in range(20)]
    # the beginning of a ClientHello
    silent[0].sendall(b'\x16\x03\x01\x02\x00\x01')
    silent[1].sendall(b'GET / HTTP/1.1\r\n\r\n')
    return silent


def test_unfinished_handshakes():
    """If the setting were ignored, the older connections to the server with the
    long timeout would be closed first."""
    patient, server = (
        Server(
            GOOD_TLS + ['--handshake-timeout=' + limit], scheme='https'
        ).start()
        for limit in ('600s', '2s')
    )
    older = open_silent_connections(patient)
    TAP.equal(
        patient.etcdctl('--cacert', CA.ca, 'put', 'a', 'b'),
        (0, 'OK\n'),
        'a client is served while 20 silent connections are open',
    )
    TAP.ok(
        all(
            is_closed(connection, 60)
            for connection in open_silent_connections(server)
        ),
        'silent connections are closed after handshake_timeout',
    )
    del older[1]  # refused at once, because it does not speak TLS
    TAP.equal(
        select.select(older, [], [], 0)[0],
        [],
        'silent connections stay open until handshake_timeout expires',
    )
    patient.kill9()
    TAP.equal(
        server.etcdctl('--cacert', CA.ca, 'put', 'a', 'b'),
        (0, 'OK\n'),
        'the server keeps serving after it has closed silent connections',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


def test_bytes_of_no_protocol():
    preface = (
        b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00'
    )
    server = Server().start()
    for data in (
        b'GET /\r\n\r\n',
        b'\x16\x03\x01\x00\x05hello',
        bytes(100),
        preface + b'\xff' * 1000,
        preface + b'\x00\x00\x04\x08' + bytes(9),
    ):
        with claviger.open_connection(server) as connection:
            connection.sendall(data)
            TAP.ok(
                is_closed(connection, 60),
                'the server closes a connection that sends invalid bytes',
                repr(data),
            )
    TAP.equal(
        server.etcdctl('put', 'a', 'b'),
        (0, 'OK\n'),
        'the server keeps serving after it has received invalid bytes',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


test_data_directory_and_port()
test_settings()
test_certificates()
test_max_connections()
test_unfinished_handshakes()
test_bytes_of_no_protocol()
TAP.done()
