"""clav_bench as a load that must not fail."""

import atexit
import json
import os
import signal
import subprocess

import claviger
from claviger import wait_until


class BenchLoad:
    """clav_bench until end(); it exits with 1 if one request failed.
    claviger.Writer is unsuitable, because this load also reads, and has several
    streams on each connection."""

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
