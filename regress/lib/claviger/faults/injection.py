"""What the tests of crashes and faults share: aiming an injection point at one
process of a running server, looking at its processes, load that must not
fail, and a record of what has been acknowledged."""

import atexit
import json
import os
import random
import resource
import signal
import subprocess
import time

import grpc

import claviger
from claviger import authpb, error_of, is_stopped, wait_until

UNAUTHENTICATED = (
    grpc.StatusCode.UNAUTHENTICATED,
    'etcdserver: invalid auth token',
)

# aborts would fill the disk with core files
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def children(server):
    """The postmaster's children that live, oldest first: the raft worker, then
    backends, and no auxiliary processes."""
    return [
        p.pid
        for p in claviger.processes(server)
        if p.lives and p.comm not in claviger.AUXILIARIES
    ]


def only_worker_left(server):
    """Waits until the postmaster has reaped every backend: their slots are
    free."""
    return wait_until(lambda: len(claviger.children(server)) == 1, 60)


def set_up_auth(server):
    """root, and alice who may write [a, b) and nothing else."""
    client = claviger.Client(server)
    for name in ('root', 'alice'):
        client.call('Auth/UserAdd', name=name, password=name)
    for name in ('root', 'r'):
        client.call('Auth/RoleAdd', name=name)
    client.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=authpb.Permission(permType=2, key=b'a', range_end=b'b'),
    )
    client.call('Auth/UserGrantRole', user='root', role='root')
    client.call('Auth/UserGrantRole', user='alice', role='r')
    client.call('Auth/AuthEnable')
    client.close()


def token_works(server, token, key=b'a'):
    """Does the token permit a connection of its own to read the key?"""
    client = claviger.Client(server, token=token)
    try:
        return error_of(lambda: client.range(key)) is None
    finally:
        client.close()


def auth_state(client):
    """All that can be seen of users, roles and permissions."""
    users = client.call('Auth/UserList').users
    roles = client.call('Auth/RoleList').roles
    status = client.call('Auth/AuthStatus')
    return {
        'users': {
            u: list(client.call('Auth/UserGet', name=u).roles) for u in users
        },
        'roles': {
            r: [
                p.SerializeToString()
                for p in client.call('Auth/RoleGet', role=r).perm
            ]
            for r in roles
        },
        'revision': status.authRevision,
        'enabled': status.enabled,
    }


class Load:
    """clav_bench until end(); it exits with 1 if one request failed."""

    def __init__(
        self, server, connections, op='mixed', user='root:root', streams=2
    ):
        self.server = server
        self.connections = connections
        self.pids = set()
        self.process = subprocess.Popen(
            [
                claviger.program('clav_bench'),
                '-e',
                server.url,
                '-o',
                op,
                '-r',
                '50',
                '-j',
                '-q',
                '-c',
                str(connections),
                '-s',
                str(streams),
                '-t',
                '100000',
                '-k',
                '500',
                '-u',
                user,
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        # a test that ends by an exception must not leave it: prove would wait
        atexit.register(self.process.kill)
        if not wait_until(
            lambda: self.process.poll() is not None or self.is_connected(), 60
        ):
            raise RuntimeError('the load does not begin')

    def is_connected(self):
        """It closes the connection of its login before it opens the others."""
        self.pids = set(
            claviger.backends_of(
                self.server, claviger.ports_of(self.server, self.process.pid)
            ).values()
        )
        return len(self.pids) == self.connections > 1

    def wait_served(self, points, point, action):
        """Each of its backends has passed the point: it is beyond its start."""
        armed = [points.arm(point, action, pid) for pid in self.pids]
        if not wait_until(
            lambda: not self.runs() or not any(map(os.path.exists, armed)), 60
        ):
            raise RuntimeError('the load is not served')

    def runs(self):
        return self.process.poll() is None

    def end(self):
        """(exit status, requests, text)."""
        if self.runs():
            self.process.send_signal(signal.SIGINT)
        out = self.process.communicate(timeout=120 * claviger.SLOW)[0].decode()
        try:
            answer = json.loads(out.strip().split('\n')[-1])
        except ValueError:
            answer = {}
        return (
            self.process.returncode,
            answer.get('requests', answer.get('count', 0)),
            out,
        )


def self_signed(directory):
    """(certificate, key) for 127.0.0.1."""
    cert, key = os.path.join(directory, 'own.crt'), os.path.join(
        directory, 'own.key'
    )
    subprocess.run(
        [
            'openssl',
            'req',
            '-x509',
            '-newkey',
            'ec',
            '-pkeyopt',
            'ec_paramgen_curve:P-256',
            '-nodes',
            '-keyout',
            key,
            '-out',
            cert,
            '-days',
            '2',
            '-subj',
            '/CN=localhost',
            '-addext',
            'subjectAltName=IP:127.0.0.1',
        ],
        check=True,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    return cert, key


def random_moment(longest_seconds):
    """Choose when a fault strikes a load that is already running.  The test
    must pass for any delay."""
    time.sleep(random.uniform(0, longest_seconds))


def suspend(server, seconds):
    """Stop all processes of a server until its timers of this length have
    expired.  A stopped server cannot be polled."""
    os.killpg(server.process.pid, signal.SIGSTOP)
    wait_until(lambda: is_stopped(server.process.pid))
    expires_at = time.monotonic() + seconds
    wait_until(lambda: time.monotonic() > expires_at, 2 * seconds, 0.1)
    os.killpg(server.process.pid, signal.SIGCONT)
