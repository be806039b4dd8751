"""What the tests of clav_follow share: an etcd, a new cluster, and the tool
between them."""

import atexit
import os
import re
import signal
import subprocess

import claviger
from claviger import ROOT_PASSWORD, Cluster
from claviger.deployment import migration
from claviger.deployment.migration import ALL
from claviger.server.etcd import Etcd

# how each cluster refuses a write while the other may accept it
FENCED, FOLLOWING = 'corrupt cluster', 'has not been promoted'


class Tool(subprocess.Popen):
    """clav_follow in a process group of its own.  It waits at the injection
    points in `holds`."""

    def __init__(self, arguments, holds=(), inject=''):
        self.path = migration.new_path()
        self.holds = {point: migration.new_path(b'') for point in holds}
        inject = inject or ','.join(
            '%s?%s=hold' % each for each in self.holds.items()
        )
        with open(self.path, 'w') as log:
            super().__init__(
                [claviger.program('clav_follow'), *arguments],
                stdout=log,
                stderr=log,
                env=dict(os.environ, CLAVIGER_INJECT=inject),
                start_new_session=True,
            )
        atexit.register(self.kill9)

    def text(self):
        with open(self.path) as log:
            return log.read()

    def until(self, text):
        claviger.wait_until(
            lambda: text in self.text() or self.poll() is not None, 120, 0.02
        )
        assert text in self.text(), (text, self.text())
        return self

    def release(self, point):
        os.remove(self.holds[point])
        return self

    def kill9(self):
        if self.poll() is None:
            os.killpg(self.pid, signal.SIGKILL)
        self.wait()

    def accept(self):
        """Wait for the end, and return the option that accepts what the report
        says would open."""
        self.wait(300 * claviger.SLOW)
        return (
            re.findall(r'add: (--accept) (\S+)', self.text())[0]
            if 'add: --accept' in self.text()
            else ()
        )

    def expect(self, tap, status, text, name):
        tap.ok(
            self.wait(300 * claviger.SLOW) == status and text in self.text(),
            name,
            self.text(),
        )


class Pair:
    """An etcd `old` and an empty cluster `new`, both with authentication."""

    def __init__(self, size=1, args=()):
        self.old = Cluster(
            size,
            ['--heartbeat-interval=10', '--election-timeout=100'] * (size == 1),
            kind=Etcd,
        )
        self.new = Cluster(size, args)
        for cluster in self.old, self.new:
            cluster.start()
            cluster.enable_auth()
        self.login = migration.new_path(b'root:' + ROOT_PASSWORD.encode())

    def tool(self, *arguments, **options):
        sides = [
            '--from',
            ','.join(member.url for member in self.old),
            '--from-login',
            self.login,
            '--to',
            ','.join(member.url for member in self.new),
            '--to-login',
            self.login,
        ]
        return Tool(sides + list(arguments), **options)

    def switch(self, *arguments, stop='true', **options):
        return self.tool(
            'switch',
            '--stop-command',
            stop,
            '--timeout=600',
            *arguments,
            **options,
        )

    def switch_until(self, point, *arguments, **options):
        return self.switch(*arguments, holds=[point], **options).until(point)

    def kill_command(self):
        return 'kill -9 ' + ' '.join(
            str(member.process.pid) for member in self.old.running()
        )

    def writable(self):
        """'old', 'new', or '' during the pause."""
        return 'old' * accepts_writes(
            self.old, FENCED
        ) + 'new' * accepts_writes(self.new, FOLLOWING)

    def wait_copied(self):
        wanted = revision(self.old)
        self.new.wait(lambda: revision(self.new) >= wanted, 'the copy', 120)

    def end(self):
        self.old.kill9()
        self.new.kill9()


def accepts_writes(cluster, refusal):
    """Tries a deletion that makes no revision."""

    def answer():
        error = claviger.error_of(
            lambda: cluster.running()[0].delete(b'absent')
        )
        return 'yes' if error is None else 'no' if refusal in error[1] else None

    return (
        bool(cluster.running())
        and cluster.wait(answer, 'a write or its refusal') == 'yes'
    )


def revision(cluster):
    return cluster.leader().range(b'x', serializable=True).header.revision


def keys(cluster):
    return cluster.leader().call('KV/Range', serializable=True, **ALL).kvs[:]


def put_many(member, prefix, count):
    for first in range(0, count, 100):
        member.call(
            'KV/Txn',
            success=[
                dict(request_put=dict(key=b'%s%d' % (prefix, i)))
                for i in range(first, first + 100)
            ],
        )


def writer_at(*clusters):
    """A Writer that tries all members of these clusters in turn."""
    members = [member for cluster in clusters for member in cluster]
    return claviger.Writer(
        members, prefix=b'/writer/', value=b'', pause=0.02, timeout=2
    )
