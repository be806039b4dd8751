"""A limit on memory or CPU time for a server, as a container has it.  Needs
root."""

import atexit
import contextlib
import os
import signal
import tempfile

import claviger

MIB = 1 << 20


def _find_parent(controller):
    """(directory in which groups can be created, version of cgroups), or (None,
    None)."""
    with open('/proc/self/cgroup') as file:
        paths = dict(line.rstrip('\n').split(':', 2)[1:] for line in file)
    for controllers, path in paths.items():
        if controller in controllers.split(','):
            return '/sys/fs/cgroup/' + controllers + path, 1
    # in version 2, only the root may have both processes and children with
    # limits
    with (
        contextlib.suppress(OSError),
        open('/sys/fs/cgroup/cgroup.subtree_control') as file,
    ):
        if controller in file.read().split():
            return '/sys/fs/cgroup', 2
    return None, None


PARENT, VERSION = _find_parent('memory')
IS_AVAILABLE = PARENT is not None and os.access(PARENT, os.W_OK)
CPU_PARENT, CPU_VERSION = _find_parent('cpu')
IS_CPU_AVAILABLE = CPU_PARENT is not None and os.access(CPU_PARENT, os.W_OK)


class _Group:
    """`prefix` is a command that runs its arguments inside the group."""

    def __init__(self, parent):
        # A killed test leaves its groups behind, so the process ID would not
        # make the name unique.
        self.path = tempfile.mkdtemp(prefix='claviger-test-', dir=parent)
        # a server that runs as another user reads its limits here
        os.chmod(self.path, 0o755)
        atexit.register(self._remove)
        self.prefix = [
            'sh',
            '-c',
            'echo $$ >%s/cgroup.procs && exec "$@"' % self.path,
            'sh',
        ]

    def _write(self, name, value):
        with open(os.path.join(self.path, name), 'w') as file:
            file.write(str(value))

    def _read(self, name):
        with open(os.path.join(self.path, name)) as file:
            return file.read()

    def _remove(self):
        def attempt():
            with contextlib.suppress(OSError):
                for pid in self._read('cgroup.procs').split():
                    os.kill(int(pid), signal.SIGKILL)
                os.rmdir(self.path)
            return not os.path.exists(self.path)

        claviger.wait_until(attempt)


class CpuQuota(_Group):
    """A group that may use so many CPUs, such as 0.1."""

    def __init__(self, cpus):
        super().__init__(CPU_PARENT)
        # of the default period, 100 ms
        self._write(
            'cpu.cfs_quota_us' if CPU_VERSION == 1 else 'cpu.max',
            round(cpus * 100000),
        )


class Cgroup(_Group):
    """A group with so much memory, and no swap."""

    def __init__(self, mib):
        super().__init__(PARENT)
        self._write(
            'memory.limit_in_bytes' if VERSION == 1 else 'memory.max', mib * MIB
        )
        with contextlib.suppress(OSError):
            self._write(
                'memory.swappiness' if VERSION == 1 else 'memory.swap.max', 0
            )

    def _numbers(self, name):
        return {
            key: int(value)
            for key, value in map(str.split, self._read(name).splitlines())
        }

    def kills(self):
        """How many processes the kernel has killed for lack of memory."""
        return self._numbers(
            'memory.oom_control' if VERSION == 1 else 'memory.events'
        )['oom_kill']

    def major_faults(self):
        """How often a process has waited for a page from the disk."""
        return self._numbers('memory.stat')['pgmajfault']

    def usage(self):
        """MiB of (private, shared, kernel) memory.  The page cache is left out,
        because the kernel can drop it."""
        stat = self._numbers('memory.stat')
        if VERSION == 1:
            parts = (
                stat['rss'],
                stat['shmem'],
                int(self._read('memory.kmem.usage_in_bytes')),
            )
        else:
            parts = (
                stat['anon'],
                stat['shmem'],
                stat.get('kernel', 0) + stat['sock'],
            )
        return tuple(round(part / MIB, 1) for part in parts)
