#!/usr/bin/python3
"""The log as other programs read it: etcd's JSON, the journal's priorities, and
files that are moved away while the server writes to them."""
import contextlib
import datetime
import json
import os
import signal
import socket
import ssl
import struct
import subprocess

import claviger
from claviger import wait_until
from claviger.auth import certs
from claviger.client import rawhttp2
from claviger.harness import privileges

TAP = claviger.Tap()


def lines(path):
    with open(path, 'rb') as file:
        return file.read().split(b'\n')[:-1]


def problem(line):
    """What is wrong with a line, by the rules of etcd's test of its own log."""
    try:
        entry = json.loads(line.decode())
        datetime.datetime.strptime(entry['ts'], '%Y-%m-%dT%H:%M:%S.%fZ')
        known = entry['level'] in ('debug', 'info', 'warn', 'error')
        return (
            None
            if known
            and entry['caller']
            and entry['msg']
            and entry['pid']
            and entry['process']
            else 'a field'
        )
    except (ValueError, KeyError) as error:
        return repr(error)


# ---- JSON, from the first line on ----
json_server = claviger.Server(
    ['--logger=zap', '--log-format=json', '--log-level=debug']
)
json_server.start()
json_server.stop()
entries = lines(json_server.log)
TAP.equal(
    [(problem(line), line) for line in entries if problem(line)],
    [],
    "each line of the JSON log is an object with etcd's fields",
)
entries = [json.loads(line) for line in entries]
TAP.equal(
    {'postmaster', 'raft worker'} - {entry['process'] for entry in entries},
    set(),
    'the JSON log contains lines of the postmaster and the raft worker',
)
texts = '\n'.join(entry['msg'] for entry in entries)
TAP.ok(
    'ready to serve client requests' in texts
    and 'serving client traffic insecurely' in texts,
    "the JSON log contains the messages that etcd's tests wait for",
    texts,
)
TAP.ok(
    any(
        '"logger" is accepted and ignored' in entry['msg'] for entry in entries
    ),
    'the JSON log includes messages from before the settings were read',
    texts,
)

# ---- a file that is moved away ----
server = claviger.Server()
log = os.path.join(server.dir, 'claviger.log')
server.args += ['--log-outputs', log]
server.start()
connection, backend = claviger.connect(
    server, first=b'GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n'
)
TAP.ok(
    connection.recv(100).startswith(b'HTTP/1.1 200'),
    'a server that logs to a file serves a connection',
)
TAP.equal(
    lines(server.log), [], 'with a log file nothing goes to standard error'
)


def writers(path):
    """Processes of the server that have this file open."""
    found = set()
    for pid in [server.process.pid] + [
        p.pid for p in claviger.processes(server)
    ]:
        with contextlib.suppress(PermissionError):
            # see privileges.may_inspect()
            if os.path.realpath(path) in claviger.descriptors(pid).values():
                found.add(pid)
    return found


def rotate(to):
    before = writers(log)
    os.rename(log, to)
    server.process.send_signal(signal.SIGHUP)
    wait_until(
        lambda: os.path.exists(log)
        and writers(log) == before
        and not writers(to)
    )
    return before, writers(log), writers(to)


FLOOD = rawhttp2.PREFACE[1:] + rawhttp2.frame(rawhttp2.SETTINGS) * 300
# it is at its first byte when the file is moved, and has a reason for a line
# afterwards
rude, rude_backend = claviger.connect(server)
before, after, left = rotate(log + '.1')
privileges.may_inspect(
    TAP, 'looking for the log file among the descriptors of backends'
)
TAP.ok(
    not {backend, rude_backend} & before and len(before) >= 5,
    'the postmaster, raft worker and auxiliaries have the log file open, but backends do not',
    repr(before),
)
TAP.equal(
    (after, left),
    (before, set()),
    'every process reopens the log file on reload',
)
rude.sendall(FLOOD)
TAP.ok(
    wait_until(
        lambda: any(
            b'closing a connection' in line and b'[%d]' % rude_backend in line
            for line in lines(log)
        )
    ),
    "a backend's message goes to the new log file after a rotation",
    repr(lines(log)),
)
rude.close()

# ---- a backend writes while nobody copies its lines ----
rude, rude_backend = claviger.connect(server)
killed = claviger.auxiliary(server, 'logger')
os.kill(killed, signal.SIGSTOP)
# another limit, because the first one is not logged again so soon
rude.sendall(
    rawhttp2.PREFACE[1:]
    + rawhttp2.frame(rawhttp2.SETTINGS)
    + rawhttp2.frame(rawhttp2.PING, 0, 0, bytes(8)) * 10
)
TAP.ok(
    claviger.are_gone(server, [rude_backend]),
    'a backend does not wait for the logger',
)
os.kill(killed, signal.SIGKILL)
TAP.ok(
    wait_until(
        lambda: any(b'[%d]' % rude_backend in line for line in lines(log))
    ),
    'a new logger writes the messages that the killed logger had left',
    repr(lines(log)),
)
rude.close()
with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
    file.write('max_txn_ops = "many";\n')
before, after, left = rotate(log + '.2')
TAP.equal(
    (after, left),
    (before, set()),
    'the log file is reopened even if the reloaded settings are invalid',
)
TAP.ok(
    wait_until(
        lambda: any(b'settings not reloaded' in line for line in lines(log))
    ),
    'a failed reload is reported in the new log file',
)
connection.close()
server.stop()

# ---- checks of a load balancer ----
ca = claviger.make_certificates(server.dir)
server = claviger.Server(
    [
        '--cert-file',
        os.path.join(server.dir, 'server.crt'),
        '--key-file',
        os.path.join(server.dir, 'server.key'),
    ],
    scheme='https',
)
plain_port = claviger.free_port()
server.args += [
    '--listen-client-urls',
    '%s,http://127.0.0.1:%d' % (server.url, plain_port),
]
server.start()


def check(port, goodbye, hello=b''):
    """Connect, perhaps begin with TLS, and go: with FIN or with RST."""
    checker = socket.create_connection(('127.0.0.1', port))
    checker.sendall(hello)
    if hello:
        checker.recv(1)
    if goodbye == 'reset':
        checker.setsockopt(
            socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0)
        )
    checker.close()


def secured(context):
    with socket.create_connection(('127.0.0.1', server.port)) as raw:
        try:
            context.wrap_socket(raw, server_hostname='localhost').close()
        except ssl.SSLError:  # it is the point of one
            pass


# start() returns at the first listener's line, and the console's is the last
assert wait_until(
    lambda: b'ready to serve the console' in lines(server.log)[-1]
)
probe = claviger.Client(server, ca=ca)
before = lines(server.log)
for port in (server.port, plain_port):
    for goodbye in ('close', 'reset'):
        check(port, goodbye)
for goodbye in ('close', 'reset'):
    check(server.port, goodbye, certs.client_hello())
secured(ssl.create_default_context(cafile=ca))
answer = probe.call('grpc.health.v1.Health/Check')
probe.close()
wait_until(lambda: len(claviger.children(server)) == 1)
TAP.equal(
    (answer.status, lines(server.log)),
    (1, before),
    'health checks of a load balancer are not logged',
)
secured(ssl.create_default_context())
TAP.ok(
    wait_until(
        lambda: b'rejected connection on client endpoint'
        in b'\n'.join(lines(server.log))
    ),
    "a client that rejects the server's certificate is logged",
)
server.stop()

# ---- the journal ----
journal = claviger.Server()
reader, writer = os.pipe()
st = os.fstat(writer)
output = subprocess.Popen(
    [
        claviger.program('claviger'),
        '--data-dir',
        journal.data,
        '--listen-client-urls',
        'http://192.0.2.1:2379',
    ],
    stderr=writer,
    env=dict(journal.env, JOURNAL_STREAM='%d:%d' % (st.st_dev, st.st_ino)),
)
output.wait()
os.close(writer)
with os.fdopen(reader) as stream:
    text = stream.read()
TAP.ok(
    text != ''
    and all(line[0] == '<' and line[2] == '>' for line in text.splitlines()),
    'lines for the journal begin with their priority',
    text,
)
TAP.done()
