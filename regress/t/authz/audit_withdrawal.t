#!/usr/bin/python3
"""A statement that waits for a slow audit does not run if its connection's certificate is revoked meanwhile."""
import contextlib
import os
import signal
import ssl
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', '..', directory) for directory in ('lib', 'fault')]
import certs
import claviger
import console
from claviger import wait_until
from clusterauth import audit_events

TAP = claviger.Tap()
FILE = os.path.join(claviger._tmp, 'events')
CA = certs.make(os.path.join(claviger._tmp, 'ca'), '/CN=CA', None, is_ca=True)
OWN = certs.make(os.path.join(claviger._tmp, 'own'), '/CN=server', CA)


def wait_for_state(pid, state):
    assert wait_until(lambda: open('/proc/%d/stat' % pid).read().rsplit(')')[-1].split()[0] == state)


server = console.Server(['--modules=audit_log sync=off file=' + FILE, '--audit-required', '--module-timeout=10m', '--cert-file=' + OWN[0],
                         '--key-file=' + OWN[1], '--trusted-ca-file=' + CA[0], '--client-cert-auth'], tls=True).start()
server.set_up()
admin = console.Client(server, path=server.socket_path)
context = ssl.create_default_context(cafile=CA[0])
context.load_cert_chain(*certs.make(os.path.join(claviger._tmp, 'root'), '/CN=root', CA, serial=0x1234))
session = console.Client(server, tls=context)
backend = int(session.value('SELECT pg_backend_pid()'))
# the module works in order, so this leaves the session without waiting events
admin.ask('CREATE ROLE early')
assert audit_events(FILE, target_role='early')
module, = map(int, claviger._child_pids(claviger.auxiliary(server, 'authentica')))

# the statement's change waits for its first event, Console/Select
os.kill(module, signal.SIGSTOP)
wait_for_state(module, 'T')
session.send('CREATE ROLE late')
wait_for_state(backend, 'S')

# the backend finds the module's reply and the revocation at the same time
os.kill(backend, signal.SIGSTOP)
wait_for_state(backend, 'T')
os.kill(module, signal.SIGCONT)
admin.ask("REVOKE CERTIFICATE SERIAL '0x1234' ISSUER 'CN=CA' FORCE")
os.kill(backend, signal.SIGCONT)
with contextlib.suppress(console.Refused, OSError):
    session.rows()
session.close()
TAP.ok(claviger.are_gone(server, [backend]),
       'a connection waiting for the audit is closed when its certificate is revoked')
TAP.unlike(open(FILE).read(), '"late"', 'a waiting statement is not authorized after its certificate is revoked')
TAP.equal(admin.error('CREATE ROLE late'), None, 'a waiting statement has no effect after its certificate is revoked')
TAP.done()
