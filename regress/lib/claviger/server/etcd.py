"""Debian's etcd-server beside ours, for tests that compare the two.

The variable ETCD names another etcd program.  If that release has etcdutl, it
must be in the same directory.
"""

import functools
import os
import shutil
import subprocess

import claviger

PROGRAM = os.environ.get('ETCD') or '/usr/bin/etcd'
# the program that restores snapshots
ETCDUTL = os.environ.get('ETCD') and shutil.which(PROGRAM + 'utl') or 'etcdctl'


class Etcd(claviger.Server):
    """A Server that runs etcd, alone or in Cluster(kind=Etcd).  The options for
    Claviger's features do not apply."""

    MEMBER_DEFAULTS = [
        '--bcrypt-cost=4',
        '--logger=zap',
        '--log-outputs=stderr',
    ]

    def program(self):
        return self._program or PROGRAM

    def flags(self):
        if self.cluster is not None:
            return super().flags()
        # unlike Claviger, a single etcd listens for peers
        peer = 'http://127.0.0.1:%d' % claviger.free_port()
        return [
            '--name=one',
            '--listen-peer-urls=' + peer,
            '--initial-advertise-peer-urls=' + peer,
            '--initial-cluster=one=' + peer,
            *self.MEMBER_DEFAULTS,
            *super().flags(),
        ]

    def state(self):
        return 'ready' if 'serving client traffic' in self.log_text() else None


@functools.cache
def has_http_port(program):
    """Can this etcd serve HTTP on a port of its own?  Debian 12's cannot."""
    return '--listen-client-http-urls' in claviger.run(program, '--help')[1]


def http_port_flags(program, url):
    """Every comparison gives etcd these flags, with the URL of a second port.
    If one TLS port serves both HTTP and gRPC, then gRPC passes through Go's
    HTTP server, which is much slower, and etcd warns that this is not
    recommended."""
    return (
        ['--listen-client-http-urls=' + url] if has_http_port(program) else []
    )


def version():
    return subprocess.run(
        [PROGRAM, '--version'], capture_output=True, text=True
    ).stdout.split('\n')[0]
