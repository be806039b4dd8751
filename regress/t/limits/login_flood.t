#!/usr/bin/python3
# check-long: only
"""What a client who is nobody can make a server with auth do.

A login costs a hash, on purpose.  One connection full of them must not shut out
the others; what is not a login must cost an anonymous client no hash at all.
"""
import os
import time

import grpc

import claviger
from claviger import pb
from claviger.client.rawhttp2 import END_STREAM, HEADERS, Wire, setting, unary

TAP = claviger.Tap()
SLOW = claviger.SLOW
MB = 1024 * 1024
AU = 'etcdserverpb.Auth/'
QUEUE = 40
# about 50 ms a hash without sanitizers
COST = ['--argon2-memory', '8192', '--argon2-iterations', '12']
SERVER = claviger.Server(['--auth-hash-queue', str(QUEUE)] + COST).start()


def types_of(method):
    name = method if method.startswith('Auth') else 'Auth' + method
    return getattr(pb, name + 'Request'), getattr(pb, name + 'Response')


def auth_message(method, **fields):
    return types_of(method)[0](**fields).SerializeToString()


def login(client, name='alice', password='right'):
    return client.call('Auth/Authenticate', name=name, password=password)


def prepare(server):
    client = claviger.Client(server)
    for user in ('root', 'alice'):
        client.call('Auth/UserAdd', name=user, password='right')
    client.call('Auth/RoleAdd', name='root')
    client.call('Auth/UserGrantRole', user='root', role='root')
    client.call('Auth/AuthEnable')
    client.close()


class Flood:
    """Keeps one connection full of requests."""

    def __init__(self, method, data, server=SERVER):
        self.wire = Wire(server, settings=setting(4, 65535))
        self.path = b'/' + (AU + method).encode()
        self.data = data
        self.stream = 1
        self.sent = 0

    def fill(self, n=500):
        """Gives up after a while, because a server that is behind reads only
        one request per completed hash."""
        outstanding, deadline = (
            self.sent - self.answered(),
            time.monotonic() + 2,
        )
        for _ in range(max(0, n - outstanding)):
            if self.wire.unsent or time.monotonic() > deadline:
                break
            self.wire.send(
                unary(self.stream, self.path, self.data), seconds=1.0
            )
            self.stream += 2
            self.sent += 1
        # what was kept goes first, in the next call or in none
        self.wire.send(b'', seconds=1.0)
        self.wire.receive(0)

    def answered(self):
        return sum(
            1 for f in self.wire.frames if f[0] == HEADERS and f[1] & END_STREAM
        )


def failed_logins(server=SERVER):
    """So many have cost a hash and were wrong: those of the flood, here."""
    return claviger.metric(server, 'claviger_logins_failed_total')


def run_fairness():
    client = claviger.Client(SERVER)
    login(client)
    flood = Flood(
        'Authenticate',
        auth_message('Authenticate', name='alice', password='wrong'),
    )
    TAP.ok(
        flood.wire.sees(lambda: flood.fill() or flood.answered() > 0),
        'the server starts to answer a flood of logins',
    )
    errors, behind = [], []
    for _ in range(10):
        flood.fill()
        before = failed_logins()
        try:
            login(client)
        except grpc.RpcError as error:
            errors.append((error.code(), error.details()))
        behind.append(failed_logins() - before)
    TAP.equal(
        errors,
        [],
        'logins succeed during a flood of logins on another connection',
    )
    # some run at the same time; who stood behind all of it would wait for 40
    TAP.ok(
        max(behind) < QUEUE / 2,
        "a login does not wait behind another connection's flood of logins",
        'so many of the flood came before: %r' % behind,
    )
    flood.wire.memory()
    TAP.ok(
        flood.wire.peak < (40 if not claviger.SANITIZER else 400) * MB,
        'the backend of a flood of logins stays small (%.0f MB)'
        % (flood.wire.peak / MB),
    )

    flood.fill()
    before = failed_logins()
    flood.wire.close()
    login(client)
    behind = failed_logins() - before
    TAP.ok(
        behind < QUEUE / 2,
        'the queued logins of a closed connection do not delay a new login',
        '%d came before' % behind,
    )
    client.close()


def hashing_cpu():
    """CPU seconds of the process that computes the hashes."""
    with open('/proc/%d/stat' % claviger.auxiliary(SERVER, 'authentica')) as f:
        fields = f.read().rsplit(')', 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf('SC_CLK_TCK')


def cpu_of(flood, n, at_once):
    """CPU seconds of the authenticator for n requests answered."""
    before = hashing_cpu()
    end = time.monotonic() + 120 * SLOW
    while (
        flood.answered() < n
        and time.monotonic() < end
        and not flood.wire.closed
    ):
        flood.fill(at_once)
        flood.wire.receive(0.02)
    return hashing_cpu() - before, flood.answered()


def log_index():
    return claviger.metric(SERVER, 'etcd_server_proposals_committed_total')


def run_costs_nothing():
    flood = Flood(
        'Authenticate',
        auth_message('Authenticate', name='nobody', password='x'),
    )
    cpu, n = cpu_of(flood, 10, 2)
    flood.wire.close()
    hash_cpu = cpu / max(n, 1)
    before = log_index()
    TAP.ok(
        hash_cpu > 0.002,
        'a login as an unknown user costs a password hash too (%.1f ms CPU)'
        % (hash_cpu * 1000),
    )
    for method, fields in (
        ('UserAdd', dict(name='x', password='y' * 100)),
        ('UserChangePassword', dict(name='alice', password='y' * 100)),
        ('UserDelete', dict(name='alice')),
        ('RoleGrantPermission', dict(name='x')),
    ):
        flood = Flood(method, auth_message(method, **fields))
        cpu, n = cpu_of(flood, 300, 50)
        TAP.ok(
            n >= 300 and cpu < n * hash_cpu / 5,
            '%d anonymous %s requests cost no password hash (%.2f ms CPU each)'
            % (n, method, cpu / max(n, 1) * 1000),
        )
        flood.wire.close()
    TAP.equal(
        log_index(),
        before,
        'anonymous auth management requests add no entry to the raft log',
    )


def run_bloated():
    """Logins that wait, each with 60 kB of fields nobody knows, or of the same
    field."""
    server = claviger.Server(COST).start()  # with the queue as it is by default
    prepare(server)
    good = auth_message('Authenticate', name='alice', password='wrong')
    for name, data in (
        ('unknown fields', good + b'\xf8\x01\x00' * 20000),
        ('a field given 20 000 times', good + b'\x0a\x01x' * 20000),
        (
            'one large unknown field',
            good + b'\xfa\x01' + b'\xe0\xd4\x03' + b'z' * 60000,
        ),
    ):
        flood = Flood('Authenticate', data, server)
        for _ in range(20):
            flood.fill(500)
            flood.wire.receive(0.05)
        # A backend that read ahead of the hashes would take all 500, and need
        # 30 MB.
        TAP.ok(
            not flood.wire.closed
            and 0
            < flood.wire.peak
            < (16 if not claviger.SANITIZER else 400) * MB,
            'a backend stays small with %d queued logins that have %s (%.0f MB)'
            % (flood.sent, name, flood.wire.peak / MB),
            server.log_since(0)[-1000:],
        )
        flood.wire.close()
    TAP.equal(
        server.stop(),
        0,
        'the server shuts down cleanly after the oversized logins',
    )


prepare(SERVER)
run_fairness()
run_costs_nothing()
run_bloated()
client = claviger.Client(SERVER)
TAP.ok(login(client).token, 'a login succeeds after the floods')
client.close()
TAP.equal(SERVER.stop(), 0, 'the server stops cleanly')
TAP.done()
