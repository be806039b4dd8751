"""One server, which runs alone or as a member of a Cluster."""

import atexit
import contextlib
import fcntl
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import types
import urllib.error
import urllib.request

import grpc

from claviger.client import console as pgwire
from claviger.client.rpc import Calls, Client, pb
from claviger.faults.clock import Clock
from claviger.faults.points import Points
from claviger.harness import programs, tap
from claviger.harness.environment import SANITIZER_ENV, SLOW
from claviger.harness.evidence import SANITIZER_REPORT
from claviger.harness.scratch import TMP, write
from claviger.harness.waiting import let_expire, wait_for, wait_until
from claviger.server.processes import processes
from claviger.server.sockets import free_port

# of the user that Cluster.enable_auth() creates
ROOT_PASSWORD = 'root-password'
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

_servers = []

# all servers and tools of the test inherit the key
if os.environ.get('ENCRYPT_AT_REST'):
    os.environ['CLAVIGER_ENCRYPTION_KEY_FILE'] = write(
        'master.key', os.urandom(32).hex()
    )


class Server(Calls):
    """A server with its own directory and free loopback ports.  It is killed
    when the test ends.

    args and env are further flags and environment variables.  Changes to .args
    and .env take effect at the next start.  A flag in .args replaces the same
    flag of an option.  The options, and the attributes that they add:

    console=True    the SQL console, on .console_port and on the Unix socket
                    .socket_path
    web=True        the web console, on .web_port and at .web_url
    metrics=True    a listener for metrics and probes, at .metrics_url
    audit=True      the module audit_log, which writes the file .audit_path.
                    A string instead of True gives further options for it.
    tls=AUTHORITY   a second listener for clients, on .tls_port and at .tls_url;
                    see tls_client().  This certs.Authority must have issued a
                    certificate named "server".
    scheme='https'  TLS on the first listener, with the files that args names
    clock=SECONDS   a clock that is so far ahead; see set_clock()
    points=[...]    (point, action) pairs that the test can arm through .points,
                    a Points.  A server with injection points has no sandbox.
    program=PATH    another program than the server of this build
    defaults=[...]  the flags that replace MEMBER_DEFAULTS

    Only a Cluster passes `cluster` and `name`.
    """

    # Many members run on one machine.  A server without a cluster has the
    # defaults of the program.
    MEMBER_DEFAULTS = [
        '--raft-log-segment-bytes=1048576',
        '--max-connections=100',
    ] + CHEAP_LOGINS

    def __init__(
        self,
        args=(),
        env=None,
        *,
        console=False,
        web=False,
        metrics=False,
        audit=False,
        tls=None,
        scheme='http',
        clock=None,
        points=(),
        program=None,
        defaults=None,
        cluster=None,
        name='server',
    ):
        self.cluster, self.name = cluster, name
        self.dir = tempfile.mkdtemp(prefix=name + '-', dir=TMP)
        self.data = os.path.join(self.dir, 'data')
        self.log = os.path.join(self.dir, 'server.log')
        self.port = free_port()
        self.endpoint = '127.0.0.1:%d' % self.port
        self.url = '%s://%s' % (scheme, self.endpoint)
        self.args = list(args)
        self.env = dict(
            SANITIZER_ENV, CLAVIGER_LOG_FOR_PEOPLE='1', **os.environ
        )
        # many tests stop an auxiliary process on purpose, and the default would
        # replace it after 5 s
        self.env.setdefault('CLAVIGER_WORKER_STALL_TIMEOUT', '60s')
        self.env.update(env or {})
        self.prefix = []  # a command that runs the server by exec
        # further arguments: user, group, preexec_fn; process_group=0 keeps our
        # session
        self.popen = {}
        self.process = None
        self.is_paused = False
        self.log_start = 0  # where the latest start begins in the log
        self.clock = None
        self._program = program
        self._flags = []
        self._id = None
        self._client = None
        if cluster is not None:
            self._set_up_member()
        self._flags += (
            defaults
            if defaults is not None
            else self.MEMBER_DEFAULTS * (cluster is not None)
        )
        self._add_listeners(console, web, metrics, tls)
        if audit:
            self.audit_path = os.path.join(self.dir, 'audit')
            self._flags.append(
                '--modules=audit_log file='
                + self.audit_path
                + ('' if audit is True else ' ' + audit)
            )
        if clock is not None:
            self.set_clock(clock)
        if points:
            # the points would silently replace the variable
            assert 'CLAVIGER_INJECT' not in (env or {})
            self.points = Points(points)
            self.env.update(self.points.env())
        _servers.append(self)

    def __repr__(self):
        return self.name

    def _set_up_member(self):
        self.peer_port = free_port()
        scheme = 'https' if self.cluster.certificates else 'http'
        self.peer_url = self.listen_peer_url = '%s://127.0.0.1:%d' % (
            scheme,
            self.peer_port,
        )
        # None: the members of the cluster at the time of the start
        self.initial_cluster = None
        self.initial_state = 'new'

    def _add_listeners(self, console, web, metrics, tls):
        if console:
            self.console_port = free_port()
            self.socket_path = os.path.join(
                self.dir, '.s.PGSQL.%d' % self.console_port
            )
            self._flags.append(
                '--listen-console=postgresql://127.0.0.1:%d,unix://%s'
                % (self.console_port, self.socket_path)
            )
        if web:
            self.web_port = free_port()
            self.web_url = 'http://127.0.0.1:%d' % self.web_port
            self._flags.append('--listen-web=' + self.web_url)
        if metrics:
            self.metrics_port = free_port()
            self.metrics_url = 'http://127.0.0.1:%d' % self.metrics_port
            self._flags.append('--listen-metrics-urls=' + self.metrics_url)
        if tls:
            self.authority, self.tls_port = tls, free_port()
            self.tls_url = 'https://127.0.0.1:%d' % self.tls_port
            self._flags += [
                '--listen-client-urls=%s,%s' % (self.url, self.tls_url),
                '--cert-file=' + tls.file('server.crt'),
                '--key-file=' + tls.file('server.key'),
                '--trusted-ca-file=' + tls.ca,
            ]

    # ---- the processes ----

    def program(self):
        return self._program or programs.program('claviger')

    def flags(self):
        """The flags that .args can replace."""
        flags = [
            '--data-dir=' + self.data,
            '--listen-client-urls=' + self.url,
            '--advertise-client-urls=' + self.url,
        ]
        if self.cluster is not None:
            flags += [
                '--name=' + self.name,
                '--listen-peer-urls=' + self.listen_peer_url,
                '--initial-advertise-peer-urls=' + self.peer_url,
                '--initial-cluster='
                + (self.initial_cluster or self.cluster.initial_cluster()),
                '--initial-cluster-state=' + self.initial_state,
                *self.cluster.peer_tls_flags(),
            ]
        return flags + self._flags

    def command(self):
        """The command line of the next start."""
        flags = {flag.split('=')[0]: flag for flag in self.flags()}
        for arg in self.args:
            replaced = flags.pop(arg.split('=')[0], '')
            assert 'audit_log' not in replaced, (
                arg + ' would undo the option audit'
            )
        return [*self.prefix, self.program(), *flags.values(), *self.args]

    def launch(self):
        """Start without waiting: a member becomes ready only with a quorum."""
        self.log_start = (
            os.path.getsize(self.log) if os.path.exists(self.log) else 0
        )
        self.is_paused = False
        self.disconnect()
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
        """Raises RuntimeError, with the log as its text, if the server exits or
        the time runs out."""

        def has_settled():
            return (
                'exited'
                if self.process.poll() is not None
                else self.state() == 'ready'
            )

        if wait_until(has_settled, seconds, step=0.02) is not True:
            raise RuntimeError('server did not start:\n' + self.log_since(0))
        return self

    def start(self, seconds=60):
        """Returns the server when it is ready."""
        return self.launch().wait_ready(seconds)

    def state(self):
        """The state in the pid file of the running postmaster, such as 'ready',
        or None."""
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

    def stop(self, signo=signal.SIGTERM, seconds=60):
        """Returns the exit status."""
        self.process.send_signal(signo)
        status = self.process.wait(seconds * SLOW)
        self.process = None
        return status

    def kill9(self):
        """Kill all processes of the server, if it is running.  It can be
        started again afterward."""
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
            wait_until(lambda: not group_lives(pid, self.data), 60)

    def restart(self):
        self.stop()
        return self.start()

    def wait_exit(self, seconds=60):
        """The exit status of a member that ends by itself."""
        return self.process.wait(seconds * SLOW)

    def pause(self):
        os.killpg(self.process.pid, signal.SIGSTOP)
        self.is_paused = True

    def resume(self):
        os.killpg(self.process.pid, signal.SIGCONT)
        self.is_paused = False

    def signal_together(self, *signals):
        """The postmaster finds all of these signals pending at once."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)
        for signo in signals + (signal.SIGCONT,):
            self.process.send_signal(signo)

    def take_peer_port(self, host='127.0.0.1'):
        """A listener in place of the member.  A killed process may close its
        sockets after its lock."""

        def listen():
            with contextlib.suppress(OSError):
                return socket.create_server((host, self.peer_port))

        return wait_for(listen, 'the peer port')

    def wipe(self):
        """Kill the member and remove its data directory."""
        self.kill9()
        shutil.rmtree(self.data, ignore_errors=True)
        self._id = None

    def is_running(self):
        return (
            self.process is not None
            and self.process.poll() is None
            and not self.is_paused
        )

    def pids(self):
        """The postmaster and its children.  Any thread may ask."""
        try:
            return [self.process.pid] + [p.pid for p in processes(self)]
        except AttributeError:  # no process, perhaps since a moment
            return []

    def set_clock(self, seconds):
        """Set the time of day so many seconds ahead.  For a running server,
        this needs the option `clock`."""
        if self.clock is None:
            assert (
                not self.is_running()
            ), 'the server was started with the real clock'
            self.clock = Clock()
        self.clock.set(seconds)
        self.env.update(self.clock.env)

    # ---- the logs ----

    def log_since(self, position):
        """The log from this offset in bytes on."""
        with open(self.log, errors='replace') as log:
            log.seek(position)
            return log.read()

    def log_text(self):
        """The log since the latest start."""
        return (
            self.log_since(self.log_start) if os.path.exists(self.log) else ''
        )

    def audit_events(self, **fields):
        """Like the function of this name, for the option `audit`."""
        return audit_events(self.audit_path, **fields)

    # ---- gRPC; see also Calls ----

    def call(self, method, request=None, *, timeout=60, token=None, **fields):
        """Like Client.call(), on a connection that is opened again when
        necessary.

        By default, a member uses cluster.token, and root logs in again if that
        is refused.  A test of tokens must therefore name its token.  With
        token='', the call has none.
        """

        def attempt(token):
            with self._connection() as client:
                return client.with_token(token or None).call(
                    method, request, timeout=timeout, **fields
                )

        if token is not None or self._root_token() is None:
            return attempt(token)
        try:
            return attempt(self.cluster.token)
        except grpc.RpcError as error:
            if (
                'invalid auth token' not in error.details()
                and 'auth store is old' not in error.details()
            ):
                raise
        self.cluster.token = self.login('root', ROOT_PASSWORD, timeout)
        return attempt(self.cluster.token)

    def _root_token(self):
        return None if self.cluster is None else self.cluster.token

    def new_client(self):
        """A new client for call()."""
        return Client(self)

    def tls_client(self, name=None, token=None):
        """A client of the option `tls`.  It presents the authority's
        certificate of this name, if one is given."""
        files = (
            [self.authority.file(name + suffix) for suffix in ('.crt', '.key')]
            if name
            else []
        )
        address = types.SimpleNamespace(
            port=self.tls_port, endpoint='127.0.0.1:%d' % self.tls_port
        )
        return Client(address, self.authority.ca, *files, token=token)

    def disconnect(self):
        """Make the next call() open a new connection."""
        self._client = None

    @contextlib.contextmanager
    def _connection(self):
        client = self._client = self._client or self.new_client()
        try:
            yield client
        except grpc.RpcError as error:
            # A channel that has lost its connection would wait for seconds
            # before it dials again.
            if error.code() == grpc.StatusCode.UNAVAILABLE:
                self.disconnect()
            raise

    def keep_alive(self, leases, timeout=60, token=None):
        """Renews the leases on one stream without waiting for responses, and
        yields their TTLs."""
        requests = (pb.LeaseKeepAliveRequest(ID=lease) for lease in leases)
        with self._connection() as client:
            metadata = client.with_token(token or self._root_token()).metadata()
            responses = client.stub('Lease/LeaseKeepAlive')(
                requests, timeout=timeout * SLOW, metadata=metadata
            )
            for response, lease in zip(responses, leases):
                assert response.ID == lease, 'the responses are out of order'
                yield response.TTL

    def login(self, name, password, timeout=60):
        """Returns a token."""
        return self.call(
            'Auth/Authenticate',
            timeout=timeout,
            token='',
            name=name,
            password=password,
        ).token

    def add_user(self, name, role='root'):
        """The name is also the password.  Returns a token."""
        self.call('Auth/UserAdd', name=name, password=name)
        self.call('Auth/UserGrantRole', user=name, role=role)
        return self.login(name, name)

    def status(self, timeout=5):
        """The StatusResponse, or None if the member gives none."""
        try:
            status = self.call('Maintenance/Status', timeout=timeout)
        except grpc.RpcError:
            return None
        self._id = status.header.member_id
        return status

    @property
    def id(self):
        """Known from cluster.start() or cluster.add() on, also while the member
        is down."""
        if self._id is None:
            wait_for(self.status, 'the id of ' + self.name)
        return self._id

    @id.setter
    def id(self, member_id):
        """For a test that announces a member without cluster.add()."""
        self._id = member_id

    # ---- snapshots ----

    def snapshot(self, token):
        """The bytes of a new snapshot.  The token may be None."""
        with contextlib.closing(Client(self, token=token or None)) as client:
            # with wait_for_ready, gRPC connects again if its first attempt
            # fails
            parts = client.stub('Maintenance/Snapshot')(
                pb.SnapshotRequest(),
                metadata=client.metadata(),
                wait_for_ready=True,
                timeout=60 * SLOW,
            )
            return b''.join(part.blob for part in parts)

    def save(self, token):
        """Write a snapshot into the server's directory, and return its path."""
        return write(os.path.join(self.dir, 'saved.db'), self.snapshot(token))

    def restore(self, path):
        """Fill the empty data directory of a member from a snapshot."""
        status, output = programs.tool(
            'clav_restore',
            path,
            '-D',
            self.data,
            '--name',
            self.name,
            '--initial-advertise-peer-urls',
            self.peer_url,
            '--initial-cluster',
            self.cluster.initial_cluster(),
        )
        if status != 0:
            raise RuntimeError(output)
        return self

    # ---- other clients.  All but etcdctl() need the option `console`. ----

    def etcdctl(self, *arguments):
        """(exit status, output)"""
        return programs.etcdctl('--endpoints=' + self.url, *arguments)

    def console(self, user='root', password=ROOT_PASSWORD):
        """A console.Client on the Unix socket."""
        return pgwire.Client(self, user, password, self.socket_path)

    def ask(self, statement, **login):
        """The rows of a statement in a new console(), or the text of its error."""
        with contextlib.closing(self.console(**login)) as session:
            try:
                return session.ask(statement)
            except pgwire.Refused as refused:
                return str(refused)

    def socket_options(self):
        """The options with which clavsql and psql reach the console's Unix
        socket."""
        return ['-h', self.dir, '-p', str(self.console_port)]

    def clavsql(self, *arguments, user='root', password=ROOT_PASSWORD):
        """(exit status, output)"""
        return programs.run(
            programs.program('clavsql'),
            *self.socket_options(),
            '-U',
            user,
            *arguments,
            env=dict(os.environ, CLAVIGER_PASSWORD=password),
        )

    def psql(self, text, *options, **more):
        """What psql prints for the statements, errors included."""
        return self.begin_psql(*options, **more).communicate(
            text, timeout=60 * SLOW
        )[0]

    def begin_psql(
        self,
        *options,
        host='127.0.0.1',
        port=None,
        user='root',
        password=None,
        settings='sslmode=disable',
    ):
        """psql that reads statements from its standard input.  The default
        password is the user's name."""
        conninfo = 'host=%s port=%d user=%s dbname=claviger %s' % (
            host,
            port or self.console_port,
            user,
            settings,
        )
        return subprocess.Popen(
            ['psql', '-X', *options, conninfo],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            cwd=self.dir,
            start_new_session=True,  # no terminal to ask for passwords
            env=dict(os.environ, PGPASSWORD=password or user, LC_ALL='C.UTF-8'),
        )


def _be_as_nice(pid):
    """A session of its own is scheduled by itself where the kernel groups
    sessions: what nice gave this process has to be said again."""
    if os.nice(0) > 0:
        try:
            with open('/proc/%d/autogroup' % pid, 'w') as file:
                file.write(str(os.nice(0)))
        except OSError:
            pass


def group_lives(group, data):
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


def sanitizer_report(server):
    """What a sanitizer has written into the server's log, or None."""
    try:
        text = server.log_since(0)
    except OSError:
        return None
    found = SANITIZER_REPORT.search(text)
    return found and text[max(0, found.start() - 200) : found.start() + 8000]


@atexit.register
def _kill_all():
    """A sanitizer's report in any log fails the test."""
    if tap.has_failed() and _servers:
        # a client notices a crash before the postmaster has logged it
        let_expire(0.5)
    for server in _servers:
        server.kill9()
    report = next(filter(None, map(sanitizer_report, _servers)), None)
    if report:
        tap.fail('a sanitizer has reported:\n' + report)


def start_error(server):
    """Start a server that is expected to fail.  Returns a text that contains
    its log."""
    try:
        server.start()
        return 'it has started'
    except RuntimeError as error:
        return str(error)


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
        or begun_again.search(server.log_since(position))
        and server.state() == 'ready',
        seconds,
    )
    return server.process.poll() is None and server.state() == 'ready'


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
    return programs.tool('clav_ctl', 'reload', '-D', server.data)


def reload(server, **texts):
    """Like try_reload(), but the reload must succeed."""
    status, output = try_reload(server, **texts)
    assert status == 0, output


def reload_settings(server, **settings):
    """Reload with only these settings in claviger.conf.  The caller quotes
    values that are strings."""
    reload(
        server, conf=''.join('%s = %s;\n' % item for item in settings.items())
    )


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


def whole_lines(file):
    """The lines of a file that is still being written, up to the first one that
    is incomplete."""
    return itertools.takewhile(lambda line: line.endswith('\n'), file)


def audit_lines(file):
    """The whole lines of an audit log without its checkpoints, which the server
    may write at any time."""
    return (
        line
        for line in whole_lines(file)
        if '"rpc":"Control/Checkpoint"' not in line
    )


def read_audit(path):
    """The events that an audit log has now, except for checkpoints."""
    with open(path) as file:
        return [json.loads(line) for line in audit_lines(file)]


def audit_events(path, **fields):
    """The events with these fields in a file of the module audit_log, as soon
    as there is one."""

    def find():
        with open(path) as file:
            events = [json.loads(line) for line in file if line.endswith('\n')]
        return [event for event in events if fields.items() <= event.items()]

    return wait_until(find)
