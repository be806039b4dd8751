#!/usr/bin/python3
"""A request that waits for a slow audit does not run if its connection's
certificate is revoked meanwhile."""
import contextlib
import os
import signal
import ssl

import claviger
from claviger import audit_events, wait_until
from claviger.auth import certs
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, catch_up, error_of_call
from claviger.client.rawhttp2 import RST, frame

TAP = claviger.Tap()
FILE = claviger.path('events')
CANCEL = (8).to_bytes(4, 'big')
MAX_EVENTS = 1000  # a connection with so many waiting events is throttled
CA = certs.make(claviger.path('ca'), '/CN=CA', None, is_ca=True)
OWN = certs.make(claviger.path('own'), '/CN=server', CA)


def wait_for_state(pid, state):
    assert wait_until(
        lambda: open('/proc/%d/stat' % pid).read().rsplit(')')[-1].split()[0]
        == state
    )


def certificate(serial):
    context = ssl.create_default_context(cafile=CA[0])
    context.load_cert_chain(
        *certs.make(
            claviger.path('root%x' % serial), '/CN=root', CA, serial=serial
        )
    )
    return context


def revoke_with_reply(backend, serial):
    """Continue the module.  The backend finds its reply and the revocation at
    the same time."""
    wait_for_state(backend, 'S')
    os.kill(backend, signal.SIGSTOP)
    wait_for_state(backend, 'T')
    os.kill(module, signal.SIGCONT)
    admin.ask("REVOKE CERTIFICATE SERIAL '%#x' ISSUER 'CN=CA' FORCE" % serial)
    os.kill(backend, signal.SIGCONT)


server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--modules=audit_log sync=off file=' + FILE,
        '--audit-required',
        '--module-timeout=10m',
        '--cert-file=' + OWN[0],
        '--key-file=' + OWN[1],
        '--trusted-ca-file=' + CA[0],
        '--client-cert-auth',
    ],
    scheme='https',
    console=True,
).start()
console.set_up(server)
admin = console.Client(server, path=server.socket_path)
session = console.Client(server, tls=certificate(0x1234))
backend = int(session.value('SELECT pg_backend_pid()'))
# the module works in order, so this leaves the session without waiting events
admin.ask('CREATE ROLE early')
assert audit_events(FILE, target_role='early')
(module,) = map(
    int, claviger.child_pids(claviger.auxiliary(server, 'authentica'))
)

# the statement's change waits for its first event, Console/Select
os.kill(module, signal.SIGSTOP)
wait_for_state(module, 'T')
session.send('CREATE ROLE late')
revoke_with_reply(backend, 0x1234)
with contextlib.suppress(console.Refused, OSError):
    session.rows()
session.close()
TAP.ok(
    claviger.are_gone(server, [backend]),
    'a connection waiting for the audit is closed when its certificate is revoked',
)
TAP.unlike(
    open(FILE).read(),
    '"late"',
    'a waiting statement is not authorized after its certificate is revoked',
)
TAP.equal(
    admin.error('CREATE ROLE late'),
    None,
    'a waiting statement has no effect after its certificate is revoked',
)

connection = Connection(server.port, certificate(0x5678))
Call(connection, 'KV/Range', key=b'k').next()
backend = claviger.backend_of(server, connection.socket)
os.kill(module, signal.SIGSTOP)
wait_for_state(module, 'T')
# the event of a canceled request stays in the queue
for _ in range(MAX_EVENTS // 100):
    calls = [
        Call(connection, 'KV/Range', key=b'k', serializable=True)
        for _ in range(100)
    ]
    catch_up(connection)
    connection.send(b''.join(frame(RST, 0, call.id, CANCEL) for call in calls))
throttled = Call(connection, 'KV/Put', key=b'throttled')
catch_up(connection)
revoke_with_reply(backend, 0x5678)
assert error_of_call(throttled)
connection.close()
assert claviger.are_gone(server, [backend])
TAP.equal(
    [line for line in open(FILE) if '"throttled"' in line],
    [],
    'a throttled request does not start after its certificate is revoked',
)
TAP.done()
