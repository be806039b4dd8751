#!/usr/bin/python3
"""The server as a unit of systemd: what it tells the manager, and which system
calls it can do without."""
import os
import re
import signal
import socket

import claviger
from claviger import wait_until
from claviger.faults import seccomp

TAP = claviger.Tap()
WATCHDOG_USEC = 300000


class Manager:
    """The other end of NOTIFY_SOCKET."""

    def __init__(self, address):
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(address)
        self.npings = 0  # that next() has skipped
        self.statuses = []

    def receive(self):
        """The next message that is no status."""
        while (message := self.socket.recv(4096).decode()).startswith(
            'STATUS='
        ):
            self.statuses.append(message.removeprefix('STATUS='))
        return message

    def next(self, seconds=60):
        """The next message that is no ping and no status; None if there is
        none."""
        while True:
            self.socket.settimeout(seconds * claviger.SLOW)
            try:
                message = self.receive()
            except socket.timeout:
                return None
            if message != 'WATCHDOG=1':
                return message
            self.npings += 1

    def is_pinged(self, seconds):
        self.socket.settimeout(seconds)
        try:
            return self.receive() == 'WATCHDOG=1'
        except socket.timeout:
            return False

    def forget(self):
        self.socket.settimeout(0)
        try:
            while True:
                self.receive()
        except BlockingIOError:
            pass


def reload():
    """Returns the postmaster's clock in microseconds."""
    server.process.send_signal(signal.SIGHUP)
    usec = int(manager.next().rpartition('=')[2])
    assert manager.next() == 'READY=1'
    return usec


server = claviger.Server()
path = os.path.join(server.dir, 'notify')
manager = Manager(path)
server.env.update(NOTIFY_SOCKET=path, WATCHDOG_USEC=str(WATCHDOG_USEC))
server.start()
TAP.equal(
    manager.next(), 'READY=1', 'systemd is notified when the server is ready'
)
server.process.send_signal(signal.SIGHUP)
TAP.ok(
    re.match(r'RELOADING=1\nMONOTONIC_USEC=\d+$', manager.next()),
    'systemd is notified when a reload begins',
)
TAP.equal(
    manager.next(), 'READY=1', 'systemd is notified when a reload has finished'
)
TAP.ok(manager.is_pinged(60), "the server pings systemd's watchdog")

worker = claviger.raft_worker(server)
os.kill(worker, signal.SIGSTOP)
wait_until(lambda: 'has made no progress' in open(server.log).read(), 60)
manager.forget()
# The postmaster sends a ping that is due before it handles a signal, so reloads
# show that it has left one out.
due_usec = reload() + WATCHDOG_USEC
manager.npings = 0
assert wait_until(lambda: reload() > due_usec, step=0.1) and reload()
TAP.equal(
    manager.npings,
    0,
    'the watchdog is not pinged while the raft worker is stalled',
)
os.kill(worker, signal.SIGCONT)
TAP.ok(
    manager.is_pinged(60),
    'watchdog pings resume when the raft worker makes progress',
)

server.signal_together(signal.SIGHUP, signal.SIGTERM)
TAP.equal(
    manager.next(),
    'STOPPING=1',
    'systemd is notified when the server begins to shut down',
)
TAP.equal(
    server.process.wait(60 * claviger.SLOW),
    0,
    'the server exits with status 0 on SIGTERM',
)
TAP.equal(
    manager.next(0.1),
    None,
    'a reload during the shutdown does not report the server as ready again',
)
TAP.like(
    '; '.join(manager.statuses),
    'serving clients; .*the raft worker makes no progress; .*the server is shutting down$',
    'the status of the unit follows the state of the member',
)

# ---- a stop as systemd does it: SIGTERM to all processes of the unit ----
server = claviger.Server().start()
connection, backend = claviger.connect(server)
own = [p.pid for p in claviger.processes(server) if p.pid != backend]
for pid in own:
    os.kill(pid, signal.SIGTERM)
client = claviger.Client(server)
client.put(b'a', b'b')
TAP.ok(
    set(own) <= {p.pid for p in claviger.processes(server)},
    'the raft worker and the auxiliary processes ignore a direct SIGTERM',
)
client.close()
connection.close()
os.killpg(server.process.pid, signal.SIGTERM)
TAP.equal(
    server.process.wait(60 * claviger.SLOW),
    0,
    'the server shuts down cleanly if all its processes receive SIGTERM',
)

# ---- a hardened unit ----
if seccomp.is_possible():
    server = claviger.Server(claviger.CHEAP_LOGINS)
    name = 'claviger-test-%d' % os.getpid()
    manager = Manager('\0' + name)
    server.env['NOTIFY_SOCKET'] = '@' + name
    # at its end, the leak sanitizer traces the process
    server.env['ASAN_OPTIONS'] = (
        server.env.get('ASAN_OPTIONS', '') + ':detect_leaks=0'
    )
    server.popen = {'preexec_fn': seccomp.hardened()}
    server.start()
    TAP.ok(
        manager.next() == 'READY=1',
        'the server becomes ready under the system call filter of a hardened unit',
    )
    client = claviger.Client(server)
    lease = client.call('Lease/LeaseGrant', TTL=100).ID
    client.put(b'a', b'b', lease=lease)
    client.call('Maintenance/Defragment')
    TAP.ok(
        client.stream('Maintenance/Snapshot'),
        'the server sends a snapshot in a hardened unit',
    )
    client.call('Auth/UserAdd', name='root', password='x')
    client.call('Auth/UserGrantRole', user='root', role='root')
    client.call('Auth/AuthEnable')
    client.token = client.call(
        'Auth/Authenticate', name='root', password='x'
    ).token
    answer = client.range(b'a')
    TAP.equal(
        answer.kvs[0].value,
        b'b',
        'the server serves an authenticated read in a hardened unit',
    )
    client.close()
    os.kill(claviger.raft_worker(server), signal.SIGKILL)
    TAP.ok(
        claviger.wait_restart(server, 0),
        'the server restarts a killed raft worker in a hardened unit',
    )
    TAP.equal(
        server.stop(), 0, 'the server shuts down cleanly in a hardened unit'
    )
    with open(server.log) as log:
        TAP.ok(
            'not permitted' not in log.read(),
            'the log reports no denied system call in a hardened unit',
        )
TAP.done()
