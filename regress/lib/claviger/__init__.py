"""A server of its own, and a gRPC client, for tests in Python.

The client is made from the project's .proto files with protoc when a test
starts; methods are called by their path, so no generated service code is
needed.  Run with Debian's python3 (python3-grpcio, python3-protobuf).
"""

import atexit
import base64
import contextlib
import copy
import ctypes
import fcntl
import functools
import hashlib
import importlib
import itertools
import os
import random
import re
import shutil
import signal
import socket
import stat
import string
import struct
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request

import grpc

from claviger.auth import certs
from claviger.harness import workarounds

TOP = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..', '..'))
BUILDDIR = os.environ.get('BUILDDIR', os.path.join(TOP, 'build'))
BINDIR = os.environ.get('CLAVIGER_BINDIR', os.path.join(BUILDDIR, 'bin'))
SANITIZER = next(
    (s for s in ('asan', 'tsan') if os.path.basename(BUILDDIR) == 'build-' + s),
    None,
)
# how much more time everything is given; what is demanded stays the same
SLOW = float(
    os.environ.get('CLAVIGER_SLOW') or {'asan': 4, 'tsan': 8}.get(SANITIZER, 1)
)
_SUPPRESSIONS = os.path.join(TOP, 'regress', 'data', 'sanitizers')
SANITIZER_ENV = {
    # a preloaded library, such as that for the clock, comes before the
    # sanitizer's
    'asan': {
        'ASAN_OPTIONS': 'detect_stack_use_after_return=1:quarantine_size_mb=64:verify_asan_link_order=0',
        'UBSAN_OPTIONS': 'print_stacktrace=1:suppressions='
        + _SUPPRESSIONS
        + '/ubsan.supp',
        'LSAN_OPTIONS': 'suppressions=' + _SUPPRESSIONS + '/lsan.supp',
    },
    'tsan': {
        'TSAN_OPTIONS': 'second_deadlock_stack=1:suppressions='
        + _SUPPRESSIONS
        + '/tsan.supp'
    },
}.get(SANITIZER, {})
# preloaded, this library sets a program's clock (regress/lib/fault/clockjump.c)
CLOCKJUMP = os.path.abspath(os.path.join(BUILDDIR, 'fault', 'clockjump.so'))
# a hash that takes more than 5 s on a starved machine makes a login time out
CHEAP_LOGINS = ['--argon2-memory=64', '--argon2-iterations=1']
# a server with this environment has no reserve, and writes until its disk is
# full
NO_DISK_CHECKS = {'CLAVIGER_DISK_RESERVE': 'false'}
# with this one, writes that fail or change nothing reach the raft worker, as
# they do after a race
NO_PRECHECK = {'CLAVIGER_INJECT': 'precheck-skip=error:5'}
BYTE_LIMIT = (
    'claviger: the storage limit of this prefix is reached; old revisions and deleted keys count until they are '
    'compacted, so an administrator must compact the history or raise the limit with ALTER PREFIX'
)
SANITIZER_REPORT = re.compile(
    r'ERROR: AddressSanitizer|ERROR: LeakSanitizer|WARNING: ThreadSanitizer|runtime error:|'
    r'Sanitizer CHECK failed|Sanitizer:DEADLYSIGNAL'
)

_tmp = tempfile.mkdtemp(prefix='claviger-py-')
_servers = []
# of a test that has completed its plan or raised an exception
_exit_status = None

# all servers and tools of the test inherit the key
if os.environ.get('ENCRYPT_AT_REST'):
    os.environ['CLAVIGER_ENCRYPTION_KEY_FILE'] = os.path.join(
        _tmp, 'master.key'
    )
    with open(os.environ['CLAVIGER_ENCRYPTION_KEY_FILE'], 'w') as _file:
        _file.write(os.urandom(32).hex())


@atexit.register
def _clean_up():
    for server in _servers:
        server.kill9()
    reports = [r for r in map(sanitizer_report, _servers) if r]
    shutil.rmtree(_tmp, ignore_errors=True)
    if reports:
        # too late for a TAP line: the exit status fails the test
        print('# a sanitizer has reported:\n' + reports[0], flush=True)
        os._exit(1)
    if _exit_status is not None:
        # Python can crash if it tears down the interpreter while a daemon
        # thread is inside gRPC.
        sys.stdout.flush()
        os._exit(_exit_status)


def _exit_on_exception(*exception):
    """Python would first wait for the test's threads, which may be writing to a
    server forever."""
    global _exit_status
    sys.__excepthook__(*exception)
    _exit_status = 1
    atexit._run_exitfuncs()


if not hasattr(sys, 'ps1'):  # not at an interactive prompt
    sys.excepthook = _exit_on_exception


def sanitizer_report(server):
    """What a sanitizer wrote into the server's log, or None."""
    try:
        text = open(server.log, errors='replace').read()
    except OSError:
        return None
    found = SANITIZER_REPORT.search(text)
    return found and '# ' + text[
        max(0, found.start() - 200) : found.start() + 8000
    ].replace('\n', '\n# ')


@functools.cache
def load_protos():
    """The generated modules by package name."""
    proto = os.path.join(TOP, 'src', 'common', 'proto')
    names = sorted(n for n in os.listdir(proto) if n.endswith('.proto'))
    subprocess.run(
        ['protoc', '--proto_path=' + proto, '--python_out=' + _tmp] + names,
        check=True,
        cwd=proto,
    )
    sys.path.insert(0, _tmp)
    return {n[:-6]: importlib.import_module(n[:-6] + '_pb2') for n in names}


def _first_ephemeral_port():
    with open('/proc/sys/net/ipv4/ip_local_port_range') as file:
        return int(file.read().split()[0])


_ports = []


def free_port():
    """A loopback port for a server, this process's own until it ends.

    It is none of those that the kernel gives to clients: one of these could be
    anybody's in the moment before the server binds it, or while it restarts.
    An abstract socket serves as the lock against other tests, whichever user
    runs them.
    """
    first, beyond = 10000, _first_ephemeral_port()
    for _ in range(1000):
        port = random.randrange(first, beyond)
        lock = socket.socket(socket.AF_UNIX)
        try:
            lock.bind('\0claviger-port-%d' % port)
            with socket.socket() as s:
                s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                s.bind(('127.0.0.1', port))
        except OSError:
            lock.close()
            continue
        _ports.append(lock)
        return port
    raise RuntimeError('no free port from %d to %d' % (first, beyond - 1))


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


def _child_pids(pid):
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
    for name in _child_pids(parent):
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


def _tcp_sockets():
    """(local port, remote port, the kernel's message) of the IPv4 loopback.
    This uses sock_diag(7), because /proc/net/tcp is slow while other tests
    leave thousands of sockets in TIME_WAIT."""
    netlink_sock_diag, by_family, dump_request, done, time_wait = (
        4,
        20,
        0x301,
        3,
        6,
    )
    found = []
    with socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW, netlink_sock_diag
    ) as kernel:
        # nlmsghdr and inet_diag_req_v2
        kernel.send(
            struct.pack(
                '=IHH8xBB2xI48x',
                72,
                by_family,
                dump_request,
                socket.AF_INET,
                socket.IPPROTO_TCP,
                0xFFF & ~(1 << time_wait),
            )
        )
        data = b''
        while True:
            data = data or kernel.recv(1 << 16)
            length, kind = struct.unpack_from('=IH', data)
            if kind == done:
                return found
            if kind != by_family:
                raise RuntimeError(
                    'the kernel does not support sock_diag for TCP'
                )
            # nlmsghdr and inet_diag_msg
            local, remote, address = struct.unpack_from('!20xHHI', data)
            if address == socket.INADDR_LOOPBACK:
                found.append((local, remote, data[:length]))
            data = data[length:]


def connections():
    """(local port, remote port, inode) of the IPv4 loopback."""
    return [
        (local, remote, '%d' % struct.unpack_from('=84xI', message))
        for local, remote, message in _tcp_sockets()
    ]


def sends_keepalives(local=None, remote=None):
    """Wait for a socket with this local or remote port whose next TCP keepalive
    probe is due within 30 s."""

    def is_due(message):
        established, keepalive_timer = 1, 2
        state, timer, expires_ms = struct.unpack_from('=17xBB49xI', message)
        return (state, timer) == (
            established,
            keepalive_timer,
        ) and expires_ms <= 30000

    return wait_until(
        lambda: any(
            is_due(message)
            for own, other, message in _tcp_sockets()
            if own == local or other == remote
        )
    )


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


def log_since(server, position):
    with open(server.log, errors='replace') as log:
        log.seek(position)
        return log.read()


def wait_restart(server, position, seconds=60):
    """True when the postmaster has noticed the death of the raft worker and is
    ready again; what the log says since `position` tells, because until the
    postmaster gets to run the pid file says what was true before."""
    begun_again = re.compile(
        r'raft worker (was terminated|exited|(was )?ended) .*ready to serve',
        re.DOTALL,
    )
    # the pid file may change after the log
    wait_until(
        lambda: server.process.poll() is not None
        or begun_again.search(log_since(server, position))
        and server.state() == 'ready',
        seconds,
    )
    return server.process.poll() is None and server.state() == 'ready'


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


def open_connection(server, receive_buffer=None):
    connection = socket.socket()
    if receive_buffer:
        connection.setsockopt(
            socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer
        )
    connection.settimeout(30 * SLOW)
    connection.connect(('127.0.0.1', server.port))
    return connection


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


def let_everybody_run():
    """For servers of other users: copies the programs, and opens the way to
    them and to the directories of servers.  Needs root."""
    global BINDIR
    shutil.copytree(BINDIR, os.path.join(_tmp, 'bin'))
    BINDIR = os.path.join(_tmp, 'bin')
    directory = _tmp
    while directory != '/':
        os.chmod(directory, os.stat(directory).st_mode | 0o011)
        directory = os.path.dirname(directory)


def make_certificates(directory, *clients):
    """A CA, the server's certificate and clients' by their CN; returns the CA's
    file.  "NAME|cn|CN|san|SAN" gives the files of a client another name than
    its certificate."""
    authority = certs.Authority(directory)
    for client in ('server', *clients):
        name, *options = client.split('|')
        authority.issue(name, **dict(zip(options[::2], options[1::2])))
    return authority.ca


def _be_as_nice(pid):
    """A session of its own is scheduled by itself where the kernel groups
    sessions: what nice gave this process has to be said again."""
    if os.nice(0) > 0:
        try:
            with open('/proc/%d/autogroup' % pid, 'w') as file:
                file.write(str(os.nice(0)))
        except OSError:
            pass


def _group_lives(group, data):
    """Orphans that are dead do not count (init may take its time with them),
    threads that still end do: what matters is that the lock is free."""
    try:
        os.killpg(group, 0)
        with open(os.path.join(data, 'claviger.lock')) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return False
    except ProcessLookupError:
        return False
    except OSError:
        return True


class Server:
    def __init__(self, args=(), tls=False, env=None):
        self.dir = tempfile.mkdtemp(prefix='server-', dir=_tmp)
        self.data = os.path.join(self.dir, 'data')
        self.log = os.path.join(self.dir, 'server.log')
        self.port = free_port()
        self.url = '%s://127.0.0.1:%d' % ('https' if tls else 'http', self.port)
        self.endpoint = '127.0.0.1:%d' % self.port
        self.args = list(args)
        self.env = dict(
            SANITIZER_ENV, CLAVIGER_LOG_FOR_PEOPLE='1', **os.environ
        )
        # many tests stop an auxiliary process on purpose, and the default would
        # replace it after 5 s
        self.env.setdefault('CLAVIGER_WORKER_STALL_TIMEOUT', '60s')
        self.env.update(env or {})
        self.process = None
        # further arguments: user, group, preexec_fn; process_group=0 keeps our
        # session
        self.popen = {}
        _servers.append(self)

    def command(self):
        return [
            os.path.join(BINDIR, 'claviger'),
            '--data-dir',
            self.data,
            '--listen-client-urls',
            self.url,
            '--advertise-client-urls',
            self.url,
        ] + self.args

    def start(self, seconds=60):
        return self.launch().wait_ready(seconds)

    def signal_together(self, *signals):
        """The postmaster finds all of these signals pending at once."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)
        for signo in signals + (signal.SIGCONT,):
            self.process.send_signal(signo)

    def launch(self):
        """Start without waiting."""
        with open(self.log, 'ab') as log:
            self.process = subprocess.Popen(
                self.command(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self.env,
                start_new_session='process_group' not in self.popen,
                **self.popen,
            )
        if 'process_group' not in self.popen:
            _be_as_nice(self.process.pid)
        return self

    def wait_ready(self, seconds=60):
        end = time.monotonic() + seconds * SLOW
        while time.monotonic() < end and self.process.poll() is None:
            if self.state() == 'ready':
                return self
            time.sleep(0.02)
        raise RuntimeError('server did not start:\n' + open(self.log).read())

    def state(self):
        try:
            lines = (
                open(os.path.join(self.data, 'claviger.pid')).read().split('\n')
            )
        except OSError:
            return None
        if (
            len(lines) < 3
            or not self.process
            or lines[0] != str(self.process.pid)
        ):
            return None
        return lines[2]

    def etcdctl(self, *arguments):
        return etcdctl('--endpoints=' + self.url, *arguments)

    def stop(self, signo=signal.SIGTERM, seconds=60):
        self.process.send_signal(signo)
        status = self.process.wait(seconds * SLOW)
        self.process = None
        return status

    def kill9(self):
        if self.process is not None:
            pid = self.process.pid
            # the number of a postmaster that has ended by itself may now belong
            # to another test's server
            if self.process.returncode is None or not os.path.exists(
                '/proc/%d' % pid
            ):
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(pid, signal.SIGKILL)
            self.process.wait()
            self.process = None
            # the lock on the data directory goes with the last of its children
            wait_until(lambda: not _group_lives(pid, self.data), 60)


def _disable_deadlock_detection():
    """Otherwise about one connection in 1 000 fails on Debian 13 with "Invalid
    argument".

    gRPC 1.51 locks a mutex between connect() and its look at errno
    (grpc/grpc#35064).  Debian's Abseil records each mutex to detect deadlocks,
    and names the memory for those records with a prctl() that fails on many
    kernels.
    """
    with open('/proc/self/maps') as maps:
        library = re.search(r'/.*/libabsl_synchronization\.so\S*', maps.read())
    if library:
        # the symbol contains the version of Abseil
        with open(library[0], 'rb') as file:
            symbol = re.search(
                rb'_ZN4absl\w+SetMutexDeadlockDetectionMode\w+', file.read()
            )[0]
        ctypes.CDLL(library[0])[symbol.decode()](0)  # OnDeadlockCycle::kIgnore


_disable_deadlock_detection()


class Client:
    """One channel; call('etcdserverpb.KV/Put', request, ResponseClass)."""

    def __init__(self, server, ca=None, cert=None, key=None, token=None):
        # a connection of its own, not one shared with earlier clients
        options = [
            ('grpc.max_receive_message_length', -1),
            ('grpc.use_local_subchannel_pool', 1),
        ]
        if ca:
            read = lambda path: open(path, 'rb').read()
            credentials = grpc.ssl_channel_credentials(
                read(ca),
                read(key) if key else None,
                read(cert) if cert else None,
            )
            self.channel = grpc.secure_channel(
                server.endpoint, credentials, options
            )
        else:
            self.channel = grpc.insecure_channel(server.endpoint, options)
        self.token = token

    def with_token(self, token):
        """A client on the same channel with another token."""
        other = copy.copy(self)
        other.token = token
        return other

    def call(self, method, request, response_class, timeout=60, metadata=()):
        metadata = list(metadata)
        if self.token is not None:
            metadata.append(('token', self.token))
        stub = self.channel.unary_unary(
            '/' + method,
            request_serializer=lambda m: m.SerializeToString(),
            response_deserializer=response_class.FromString,
        )
        return stub(request, timeout=timeout * SLOW, metadata=metadata)

    def stream(self, method, request, response_class, timeout=60):
        metadata = [('token', self.token)] if self.token is not None else []
        stub = self.channel.stream_stream(
            '/' + method,
            request_serializer=lambda m: m.SerializeToString(),
            response_deserializer=response_class.FromString,
        )
        return list(
            stub(iter([request]), timeout=timeout * SLOW, metadata=metadata)
        )

    def first(self, method, request, response_class, is_bidi, timeout=60):
        """The first answer of a stream that goes on for ever."""
        metadata = [('token', self.token)] if self.token is not None else []
        make = (
            self.channel.stream_stream if is_bidi else self.channel.unary_stream
        )
        stub = make(
            '/' + method,
            request_serializer=lambda m: m.SerializeToString(),
            response_deserializer=response_class.FromString,
        )
        done = threading.Event()

        def ask():
            yield request
            done.wait(timeout * SLOW)

        call = stub(
            ask() if is_bidi else request,
            timeout=timeout * SLOW,
            metadata=metadata,
        )
        try:
            return next(call)
        finally:
            call.cancel()
            done.set()

    def close(self):
        self.channel.close()


class Watcher:
    """Somebody with a certificate, by the CN in its file's name, who watches
    the key a."""

    def __init__(self, server, directory, cn):
        path = lambda name: os.path.join(directory, name)
        self.messages = load_protos()['etcdserverpb']
        self.client = Client(
            server, path('ca.crt'), path(cn + '.crt'), path(cn + '.key')
        )
        self.is_over = threading.Event()
        stub = self.client.channel.stream_stream(
            '/etcdserverpb.Watch/Watch',
            request_serializer=lambda m: m.SerializeToString(),
            response_deserializer=self.messages.WatchResponse.FromString,
        )
        self.answers = stub(self._ask(), timeout=120 * SLOW)
        self.is_created = next(self.answers).created

    def _ask(self):
        yield self.messages.WatchRequest(
            create_request=self.messages.WatchCreateRequest(key=b'a')
        )
        # the client's half stays open as long as the call
        self.is_over.wait(120 * SLOW)

    def put(self, value):
        self.client.call(
            'etcdserverpb.KV/Put',
            self.messages.PutRequest(key=b'a', value=value),
            self.messages.PutResponse,
        )

    def next_value(self):
        return next(self.answers).events[0].kv.value

    def end(self):
        """How the watch ends; whatever it is told before counts for nothing."""
        try:
            while True:
                next(self.answers)
        except grpc.RpcError as error:
            return error.code()
        finally:
            self.is_over.set()


def error_of(call):
    """(code, text) of the refusal, or None when the call succeeds."""
    try:
        call()
        return None
    except grpc.RpcError as error:
        return (error.code(), error.details())


def whole_lines(file):
    """The lines of a file that is still being written, up to the first one that
    is incomplete."""
    return itertools.takewhile(lambda line: line.endswith('\n'), file)


def text_of(call):
    """The text of the refusal, or None when the call succeeds."""
    error = error_of(call)
    return error and error[1]


def start_error(server):
    """Start a server that is expected to fail.  Returns a text that contains
    its log."""
    try:
        server.start()
        return 'it has started'
    except RuntimeError as error:
        return str(error)


def b64(text):
    """A text, or bytes, as the JSON API has them."""
    return base64.b64encode(
        text if isinstance(text, bytes) else text.encode()
    ).decode()


def etcdctl_environment():
    """For etcdctl on a machine that is busy: its own limits are 2 s to log in
    and 5 s for a call.  (Not together with the options of that name.)"""
    return dict(
        os.environ,
        ETCDCTL_API='3',
        ETCDCTL_DIAL_TIMEOUT='%ds' % (20 * SLOW),
        ETCDCTL_COMMAND_TIMEOUT='%ds' % (20 * SLOW),
    )


def with_clock(**settings):
    """A prefix for a command, which then runs with these CLOCKJUMP_ variables,
    as in with_clock(offset_ms=-1000)."""
    variables = dict(
        SANITIZER_ENV,
        LD_PRELOAD=CLOCKJUMP,
        **{
            'CLOCKJUMP_' + name.upper(): value
            for name, value in settings.items()
        },
    )
    return ['env', *('%s=%s' % pair for pair in variables.items())]


def run(*command, **more):
    """(exit status, standard output and standard error together) of a command."""
    done = subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors='replace',
        timeout=300 * SLOW,
        **more,
    )
    return done.returncode, done.stdout


def try_reload(server, conf=None, hba=None, ident=None):
    """(exit status, output) of clav_ctl reload.  Each text that is given first
    replaces its configuration file."""
    for name, text in (
        ('claviger.conf', conf),
        ('claviger_hba.conf', hba),
        ('claviger_ident.conf', ident),
    ):
        if text is not None:
            with open(os.path.join(server.data, name), 'w') as file:
                file.write(text)
    return run(os.path.join(BINDIR, 'clav_ctl'), 'reload', '-D', server.data)


def reload(server, **texts):
    """Like try_reload(), but the reload must succeed."""
    status, output = try_reload(server, **texts)
    assert status == 0, output


def identity_map(*reserved):
    """The map "same" for a module's rule.  It changes no name, and permits
    these predefined roles."""
    return 'same /^(.*)$ \\1\nsame group:/^(.*)$ +\\1\n' + ''.join(
        'same group:%s +%s\n' % (role, role) for role in reserved
    )


def reload_settings(server, **settings):
    """Reload with only these settings in claviger.conf.  The caller quotes
    values that are strings."""
    reload(
        server, conf=''.join('%s = %s;\n' % item for item in settings.items())
    )


def etcdctl(*arguments):
    """(exit status, output) of etcdctl, without its JSON warnings, which
    contain times and random names.  The time limits suit a busy machine;
    `arguments` may override them."""
    limits = [
        '--%s-timeout=%ds' % (name, 60 * SLOW) for name in ('dial', 'command')
    ]
    status, output = run(
        'etcdctl', *limits, *arguments, env=dict(os.environ, ETCDCTL_API='3')
    )
    return status, re.sub(r'(?m)^\{"level":.*\n', '', output)


def page(server, path):
    """(status, body) of a GET request to a server without TLS."""
    try:
        with urllib.request.urlopen(
            server.url + path, timeout=60 * SLOW
        ) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def metric(server, name):
    """The value of one without labels, of a server without TLS."""
    return int(
        float(
            re.search(
                r'^%s (\S+)$' % name, page(server, '/metrics')[1], re.M
            ).group(1)
        )
    )


def made_up_token(index):
    """A well-formed simple token that no server has issued
    (src/include/authn/token_simple.h)."""
    alphabet = string.ascii_uppercase + string.ascii_lowercase + string.digits
    secret = 'A' * 19
    checksum = ''.join(
        alphabet[byte % len(alphabet)]
        for byte in hashlib.sha256(secret.encode()).digest()[:3]
    )
    return '%s%s.i%d' % (secret, checksum, index)


def wait_until(condition, seconds=30, step=0.01):
    """What it says, as soon as that is something, or after so long (times
    SLOW).  The time is for machines that are starved; only a failure waits for
    it."""
    end = time.monotonic() + seconds * SLOW
    while time.monotonic() < end:
        result = condition()
        if result:
            return result
        time.sleep(step)
    return condition()


def let_expire(seconds):
    """Wait for a timer of the server that is already running, and whose end
    cannot be observed."""
    due = time.monotonic() + seconds
    wait_until(lambda: time.monotonic() > due, seconds + 1)


class Tap:
    """Counts and prints results the way prove reads them."""

    def __init__(self):
        self.n = 0
        self.failed = 0

    def ok(self, condition, name, note=''):
        self.n += 1
        if not condition:
            self.failed += 1
        print(
            '%s %d - %s' % ('ok' if condition else 'not ok', self.n, name),
            flush=True,
        )
        if not condition:
            # on standard error, which prove lets through: a failure that is
            # rare has to say all at once
            print(
                '\n'.join(
                    '# ' + line
                    for line in ('failed: %s\n%s' % (name, note)).split('\n')
                ),
                file=sys.stderr,
                flush=True,
            )
        return condition

    def is_empty(self, problems, name):
        """Passes if there are no problems, and shows each one once otherwise."""
        problems = sorted(set(problems))
        return self.ok(not problems, name, '\n'.join(map(str, problems)))

    def equal(self, got, want, name):
        return self.ok(got == want, name, 'got:  %r\nwant: %r' % (got, want))

    def like(self, text, pattern, name):
        """If text is a function, waits for a match: a server may log an event
        after the client has seen it."""
        if callable(text):
            # the state that matched may be over before a further call
            match = wait_until(lambda: re.search(pattern, text()), step=0.05)
            text = match.string if match else text()
        return self.ok(
            re.search(pattern, text),
            name,
            'got:  %s\nwant: %s' % (text, pattern),
        )

    def unlike(self, text, pattern, name):
        return self.ok(
            not re.search(pattern, text),
            name,
            'got:  %s\nwant no %s' % (text, pattern),
        )

    def skip(self, reason):
        self.n += 1
        print('ok %d # SKIP %s' % (self.n, reason), flush=True)

    def requires(self, condition, reason):
        """Returns the condition under which some checks can run, and reports a
        skip if it is false."""
        if not condition:
            self.skip(reason)
        return condition

    def done(self):
        global _exit_status
        print('1..%d' % self.n, flush=True)
        _exit_status = 1 if self.failed else 0
        sys.exit(_exit_status)
