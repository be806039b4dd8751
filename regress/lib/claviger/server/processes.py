"""Finds the processes of a server by their role, and looks into them."""

import contextlib
import os
import re
import socket
import stat

from claviger.harness.waiting import wait_until
from claviger.server.sockets import connections, open_connection

# storage/ipc/auxlist.h; the names by which top shows them
AUXILIARIES = (
    'clav lessor',
    'clav compactor',
    'clav signer',
    'clav authentica',
    'clav logger',
    'clav admin work',
    'clav verifier',
)
RAFT_WORKER = 'clav consensus'


class Process:
    """A child of a server's postmaster, as it was when we looked."""

    def __init__(self, pid, comm, state, start):
        self.pid = pid
        self.comm = comm
        self.lives = state not in 'ZX'
        self.is_stopped = state == 'T'
        self.start = start


def child_pids(pid):
    """The children of a process with one thread, as strings.  The kernel may
    omit a child if the one before it is reaped during the read.  A second read
    shows whether any was."""
    earlier = None
    while True:
        try:
            with open('/proc/%s/task/%s/children' % (pid, pid)) as file:
                pids = file.read().split()
        except (FileNotFoundError, ProcessLookupError):
            return []
        if earlier is not None and set(earlier) <= set(pids):
            return list(dict.fromkeys(earlier + pids))
        earlier = pids


def processes(server):
    """The postmaster's children until it has reaped them, oldest first."""
    found = []
    parent = str(server.process.pid)
    for name in child_pids(parent):
        try:
            with open('/proc/%s/stat' % name) as file:
                comm, fields = file.read().split('(', 1)[1].rsplit(')', 1)
        except (OSError, IndexError):
            continue
        fields = fields.split()
        if fields[1] == parent:
            found.append(Process(int(name), comm, fields[0], int(fields[19])))
    return sorted(found, key=lambda p: (p.start, p.pid))


def children(server):
    """Process ids of the raft worker and the backends, oldest first.  One that
    is dead is among them until the postmaster has reaped it: so long it has
    its slot."""
    return [p.pid for p in processes(server) if p.comm not in AUXILIARIES]


def live_children(server):
    """Like children(), but without those that have exited."""
    return [
        p.pid
        for p in processes(server)
        if p.lives and p.comm not in AUXILIARIES
    ]


def auxiliary(server, name):
    """Process id of the auxiliary process of this name, or None."""
    return next(
        (
            p.pid
            for p in processes(server)
            if p.lives and p.comm == 'clav ' + name
        ),
        None,
    )


def raft_worker(server):
    """Process id of the raft worker, waited for."""
    found = wait_until(
        lambda: [
            p.pid
            for p in processes(server)
            if p.lives and p.comm == RAFT_WORKER
        ],
        30,
    )
    if not found:
        raise RuntimeError(
            'no raft worker:\n' + open(server.log).read()[-3000:]
        )
    return found[-1]


def private_kb(pid):
    """The anonymous memory of a process, or 0 if it is a zombie."""
    with open('/proc/%d/status' % pid) as file:
        return next(
            (
                int(line.split()[1])
                for line in file
                if line.startswith('RssAnon:')
            ),
            0,
        )


def is_stopped(pid):
    with open('/proc/%d/stat' % pid) as file:
        return file.read().rsplit(')', 1)[1].split()[0] == 'T'


def descriptors(pid):
    """{path in /proc: target} for the open files of a process.  For a backend
    this needs privileges.may_inspect()."""
    found = {}
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        # the process has exited
        for fd in os.listdir('/proc/%d/fd' % pid):
            path = '/proc/%d/fd/%s' % (pid, fd)
            with contextlib.suppress(FileNotFoundError):
                # it has closed this descriptor
                found[path] = os.readlink(path)
    return found


def sockets_of(pid):
    """Inodes of its sockets.  For a backend this needs
    privileges.may_inspect()."""
    try:
        return {
            target[8:-1]
            for target in descriptors(pid).values()
            if target.startswith('socket:[')
        }
    except PermissionError:  # only root can list the descriptors of a zombie
        return set()


def backends_of(server, ports):
    """{port of a client: process id of the backend that serves it}.  The port
    is read from the backend's title, because the sandbox hides its descriptors
    from a process without CAP_SYS_PTRACE.  A backend is missing while it starts
    or rewrites its title."""
    found = {}
    for process in processes(server):
        with (
            contextlib.suppress(OSError),
            open('/proc/%d/cmdline' % process.pid, 'rb') as file,
        ):
            title = re.match(rb'claviger: \S+ \S+:(\d+) ', file.read())
            if (
                process.comm == 'clav backend'
                and title
                and int(title[1]) in ports
            ):
                found[int(title[1])] = process.pid
    return found


def backend_of(server, sock, seconds=30):
    """Process id of the backend at the other end of this socket, waited for."""
    port = sock.getsockname()[1]
    found = wait_until(lambda: backends_of(server, [port]), seconds)
    if not found:
        raise RuntimeError('no backend for this connection')
    return found[port]


def ports_of(server, pid):
    """Ports from which a process has connected to the server."""
    own = sockets_of(pid)
    return [
        local
        for local, remote, inode in connections()
        if remote == server.port and inode in own
    ]


def _own_ports(server):
    """Ports from which this process has connected to the server."""
    ports = []
    for fd in os.listdir('/proc/self/fd'):
        try:
            # what is no socket would not be closed again
            if not stat.S_ISSOCK(os.stat('/proc/self/fd/' + fd).st_mode):
                continue
            with socket.socket(fileno=os.dup(int(fd))) as own:
                # gRPC has 127.0.0.1 as an IPv6 address
                if own.getpeername()[1] == server.port:
                    ports.append(own.getsockname()[1])
        except OSError:  # no socket, not connected, or closed meanwhile
            pass
    return ports


def backends(server):
    """Process ids of the backends that serve the connections of this process.

    Other than among children(), none is missing because it is not yet forked,
    and none is there that still goes away.
    """
    ports = _own_ports(server)
    found = {}
    wait_until(
        lambda: found.update(backends_of(server, ports))
        or len(found) == len(ports)
    )
    return set(found.values())


def connect(server, receive_buffer=None, first=b'P'):
    """A new connection and the process id of the backend that serves it.  There
    is none before the first bytes; the default begins POST and HTTP/2's
    preface."""
    connection = open_connection(server, receive_buffer)
    connection.sendall(first)
    return connection, backend_of(server, connection)


def are_gone(server, pids, seconds=30):
    """Whether the postmaster has reaped these, at the latest after so long
    (times SLOW)."""
    return wait_until(
        lambda: not set(pids) & {p.pid for p in processes(server)}, seconds
    )


def only_worker_left(server):
    """Wait until the postmaster has reaped every backend, so that their slots
    are free."""
    return wait_until(lambda: len(children(server)) == 1, 60)
