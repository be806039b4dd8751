"""Debian systems with their own systemd, in namespaces
(regress/packaging/package/boot).  Needs root and cgroup2."""

import contextlib
import ctypes
import re
import subprocess
import tempfile

from claviger import Tap, wait_until
from claviger.faults import cgroup
from claviger.faults.hosts import CLONE_NEWNET

tap = Tap()


class System:
    """Runs scripts in the namespaces of a process, or on this machine."""

    def __init__(self, pid=None):
        self.pid = pid
        self.enter = (
            [
                'nsenter',
                '-a',
                '-r',
                '-w',
                '-t',
                str(pid),
                'env',
                '-i',
                'PATH=/usr/local/bin:/usr/sbin:/usr/bin',
                'DEBIAN_FRONTEND=noninteractive',
            ]
            if pid
            else []
        )

    def run(self, script):
        return subprocess.run(
            self.enter + ['bash', '-ec', script],
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def must(self, script):
        done = self.run(script)
        if done.returncode != 0:
            raise RuntimeError(script + '\n' + done.stdout + self.journal())
        return done.stdout

    def check(self, name, script, pattern=''):
        done = self.run(script)
        is_good = done.returncode == 0 and re.search(pattern, done.stdout, re.S)
        tap.ok(
            is_good,
            name,
            '' if is_good else done.stdout[-3000:] + self.journal(),
        )

    def soon(self, name, script):
        wait_until(lambda: self.run(script).returncode == 0, 60, 0.3)
        self.check(name, script)

    def join_network(self):
        """Move the test into the system's network, before it first uses gRPC."""
        with open(f'/proc/{self.pid}/ns/net') as namespace:
            libc = ctypes.CDLL(None, use_errno=True)
            if libc.setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), 'could not join the network')

    def journal(self):
        return self.run('journalctl -n 15').stdout if self.enter else ''


host = System()


def repack(packages, target, change=':'):
    """A script that writes these .deb files to a new directory, with "+1" after
    their version.  The command `change` runs in each unpacked package."""
    return f'''mkdir {target}
        for package in {packages}; do
            dpkg-deb -R $package {target}/tree
            sed -i "s/$(dpkg-deb -f $package Version)/&+1/" {target}/tree/DEBIAN/control
            (cd {target}/tree; {change})
            dpkg-deb -Znone -b {target}/tree {target}
            rm -r {target}/tree
        done'''


@contextlib.contextmanager
def booted(root, name, command, memory=None):
    """The running system in root, once its first process has this name.  memory
    is a Cgroup that limits the system."""
    parent = (
        memory.path
        if memory and cgroup.VERSION == 2
        else host.must('findmnt -fno TARGET -t cgroup2').strip()
    )
    group = tempfile.mkdtemp(prefix='claviger-test-', dir=parent)
    script = f'echo $$ >{group}/cgroup.procs && exec regress/packaging/package/boot {root} {command} >&2'
    process = subprocess.Popen(
        (memory.prefix if memory else []) + ['sh', '-c', script],
        stdin=subprocess.DEVNULL,
    )
    try:
        pid = int(
            wait_until(
                lambda: host.run(f'pgrep -P {process.pid} {name}').stdout,
                step=0.2,
            )
        )
        yield System(pid), pid, process
    finally:
        process.kill()
        process.wait()
        wait_until(
            lambda: host.run(f'find {group} -type d -delete').returncode == 0,
            step=0.2,
        )
