"""A cluster of its own for a test in Python.

    from cluster import Cluster, pb

    cluster = Cluster(3, peer_tls=True, links=True)
    cluster[2].args += ['--log-level=debug']    # and .env; both count from the next start
    cluster.start()
    old = cluster.leader()
    cluster.followers()[0].put('a', '1')
    cluster.isolate(old)
    cluster.leader(cluster.others(old)).call('KV/DeleteRange', key=b'a')
    cluster.heal()
    cluster.add().start()
    cluster.wait_applied()

A member is a claviger.Server, so all functions of claviger.py take one.
Functions that wait raise an error with the ends of all logs when their time is
over.  Cluster(kind=EtcdMember) runs Debian's etcd, and so does
CLUSTER_KIND=etcd in the environment.
"""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import tempfile

import grpc

import claviger
from claviger import wait_until
from claviger.client.rpc import call, pb
from claviger.faults.relay import Relays
from claviger.server import etcd

ROOT_PASSWORD = 'root-password'


def _bytes(text):
    return text.encode() if isinstance(text, str) else text


class Member(claviger.Server):
    """Beside the methods here: start(), wait_ready(), stop(), kill9()."""

    # Many members run on one machine.  Flags in `args` replace these.
    DEFAULTS = [
        '--raft-log-segment-bytes=1048576',
        '--max-connections=100',
    ] + claviger.CHEAP_LOGINS

    def __init__(self, cluster, name, args=(), env=None):
        super().__init__(args, env=env)
        self.cluster = cluster
        self.name = name
        self.peer_port = claviger.free_port()
        scheme = 'https' if cluster.certificates else 'http'
        self.listen_peer_url = '%s://127.0.0.1:%d' % (scheme, self.peer_port)
        self.peer_url = self.listen_peer_url
        # None: the members of the cluster at the time of the start
        self.initial_cluster = None
        self.initial_state = 'new'
        self.prefix = []  # a command that runs the server by exec
        self.is_paused = False
        self.log_start = 0  # where the latest start begins in the log
        self._id = None
        self._client = None

    def __repr__(self):
        return self.name

    # ---- the processes ----

    def program(self):
        return os.path.join(claviger.BINDIR, 'claviger')

    def command(self):
        flags = [
            '--name=' + self.name,
            '--data-dir=' + self.data,
            '--listen-client-urls=' + self.url,
            '--advertise-client-urls=' + self.url,
            '--listen-peer-urls=' + self.listen_peer_url,
            '--initial-advertise-peer-urls=' + self.peer_url,
            '--initial-cluster='
            + (self.initial_cluster or self.cluster.initial_cluster()),
            '--initial-cluster-state=' + self.initial_state,
        ]
        flags += self.cluster.peer_tls_flags() + self.DEFAULTS
        replaced = {arg.split('=')[0] for arg in self.args}
        return (
            self.prefix
            + [self.program()]
            + [f for f in flags if f.split('=')[0] not in replaced]
            + self.args
        )

    def launch(self):
        """Start without waiting: a member becomes ready only with a quorum."""
        self.log_start = (
            os.path.getsize(self.log) if os.path.exists(self.log) else 0
        )
        self.is_paused = False
        self._client = None
        return super().launch()

    def restart(self):
        self.stop()
        return self.start()

    def wait_exit(self, seconds=60):
        """The exit status of a member that ends by itself."""
        return self.process.wait(seconds * claviger.SLOW)

    def pause(self):
        os.killpg(self.process.pid, signal.SIGSTOP)
        self.is_paused = True

    def resume(self):
        os.killpg(self.process.pid, signal.SIGCONT)
        self.is_paused = False

    def take_peer_port(self, host='127.0.0.1'):
        """A listener in place of the member.  A killed process may close its
        sockets after its lock."""

        def listen():
            with contextlib.suppress(OSError):
                return socket.create_server((host, self.peer_port))

        return self.cluster.wait(listen, 'the peer port')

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
            return [self.process.pid] + [
                p.pid for p in claviger.processes(self)
            ]
        except AttributeError:  # no process, perhaps since a moment
            return []

    def log_text(self):
        """The log since the latest start."""
        return (
            claviger.log_since(self, self.log_start)
            if os.path.exists(self.log)
            else ''
        )

    # ---- requests ----

    def call(self, method, timeout=60, token=None, **fields):
        """call('KV/Put', key=b'a').  The token '' is none.  Without a token the
        call uses cluster.token, and root logs in again if that is refused.  So
        a test of tokens must name its token."""
        if token is not None or self.cluster.token is None:
            return self._call_once(method, timeout, token, fields)
        try:
            return self._call_once(method, timeout, self.cluster.token, fields)
        except grpc.RpcError as error:
            if (
                'invalid auth token' not in error.details()
                and 'auth store is old' not in error.details()
            ):
                raise
        self.cluster.token = self.login('root', ROOT_PASSWORD, timeout)
        return self._call_once(method, timeout, self.cluster.token, fields)

    def new_client(self):
        """A new client for call()."""
        return claviger.Client(self)

    def _call_once(self, method, timeout, token, fields):
        with self._connection() as client:
            return call(
                client.with_token(token or None), method, timeout, **fields
            )

    def keep_alive(self, leases, timeout=60, token=None):
        """Renews the leases on one stream without waiting for responses, and
        yields their TTLs."""
        token = token or self.cluster.token
        requests = (
            pb.LeaseKeepAliveRequest(ID=lease).SerializeToString()
            for lease in leases
        )
        with self._connection() as client:
            stub = client.channel.stream_stream(
                '/etcdserverpb.Lease/LeaseKeepAlive',
                None,
                pb.LeaseKeepAliveResponse.FromString,
            )
            responses = stub(
                requests,
                timeout=timeout * claviger.SLOW,
                metadata=[('token', token)] if token else [],
            )
            for response, lease in zip(responses, leases):
                assert response.ID == lease, 'the responses are out of order'
                yield response.TTL

    @contextlib.contextmanager
    def _connection(self):
        client = self._client = self._client or self.new_client()
        try:
            yield client
        except grpc.RpcError as error:
            # A channel that has lost its connection would wait for seconds
            # before it dials again.
            if error.code() == grpc.StatusCode.UNAVAILABLE:
                self._client = None
            raise

    def put(self, key, value, **more):
        return self.call('KV/Put', key=_bytes(key), value=_bytes(value), **more)

    def get(self, key, **more):
        """The value as bytes, or None."""
        found = self.call('KV/Range', key=_bytes(key), **more).kvs
        return found[0].value if found else None

    def login(self, name, password, timeout=60):
        return self.call(
            'Auth/Authenticate', timeout, token='', name=name, password=password
        ).token

    def add_user(self, name, role='root'):
        """The name is also the password.  Returns a token."""
        self.call('Auth/UserAdd', name=name, password=name)
        self.call('Auth/UserGrantRole', user=name, role=role)
        return self.login(name, name)

    def status(self, timeout=5):
        """The StatusResponse, or None if the member gives none."""
        try:
            status = self.call('Maintenance/Status', timeout)
        except grpc.RpcError:
            return None
        self._id = status.header.member_id
        return status

    @property
    def id(self):
        """Known from cluster.start() or cluster.add() on, also while the member
        is down."""
        if self._id is None:
            self.cluster.wait(self.status, 'the id of ' + self.name)
        return self._id


class EtcdMember(Member):
    DEFAULTS = ['--bcrypt-cost=4', '--logger=zap', '--log-outputs=stderr']

    def program(self):
        return etcd.PROGRAM

    def state(self):
        return 'ready' if 'serving client traffic' in self.log_text() else None


class Cluster:
    """The members m1, m2, ...; a cluster can be indexed and iterated.

    args and env are for all members.  With peer_tls all members use one
    certificate with the CN "server" from the directory cluster.certificates.
    links allows cut() and isolate().
    """

    def __init__(
        self, size=3, args=(), env=None, peer_tls=False, links=False, kind=None
    ):
        self.args = list(args)
        self.env = dict(env or {})
        self.kind = kind or (
            EtcdMember if os.environ.get('CLUSTER_KIND') == 'etcd' else Member
        )
        self.links = Relays() if links is True else links
        self.token = None  # for Member.call()
        self.certificates = None
        if peer_tls:
            self.certificates = tempfile.mkdtemp(prefix='peers-')
            self.make_certificates()
        self.all_members = []  # also those that were removed or never added
        self.members = [self.new_member() for _ in range(size)]

    def __getitem__(self, index):
        return self.members[index]

    def __len__(self):
        return len(self.members)

    def make_certificates(self):
        claviger.make_certificates(self.certificates)

    def new_member(self, args=(), env=None):
        """A member with ports and a directory, which is not yet in
        cluster.members."""
        member = self.kind(
            self,
            'm%d' % (len(self.all_members) + 1),
            self.args + list(args),
            dict(self.env, **(env or {})),
        )
        if self.links:
            self.links.attach(member)
        self.all_members.append(member)
        return member

    def initial_cluster(self):
        return ','.join(
            '%s=%s' % (member.name, member.peer_url) for member in self
        )

    def peer_tls_flags(self):
        if not self.certificates:
            return []
        return [
            '--peer-cert-file=%s/server.crt' % self.certificates,
            '--peer-key-file=%s/server.key' % self.certificates,
            '--peer-trusted-ca-file=%s/ca.crt' % self.certificates,
            '--peer-client-cert-auth',
        ]

    # ---- the processes ----

    def start(self, members=None):
        """Start side by side those that do not run, and wait until they are
        ready and have a leader."""
        members = list(members or self)
        for member in members:
            if member.process is None or member.process.poll() is not None:
                member.launch()
        for member in members:
            member.wait_ready()
        for member in members:
            self.wait(
                lambda: getattr(member.status(), 'leader', 0),
                'a leader at ' + member.name,
            )
        return self

    def start_with_long_timeouts(self):
        """Start with an election timeout of 50 s, with which a request times
        out only after 30 s.

        The first member has a short timeout until it has won the election and
        handed over to the second.
        """
        first = self[0]
        for member in self:
            member.args += [
                '--election-timeout=50000',
                '--heartbeat-interval=1000',
            ]
        args, first.args = first.args, first.args[:-2] + [
            '--election-timeout=500'
        ]
        self.start()
        self.move_leader(self[1])
        first.args = args
        first.restart()
        return self

    def stop(self):
        """Stop the running members side by side; returns their exit statuses."""
        members = self.running()
        for member in members:
            member.process.terminate()
        return [member.wait_exit() for member in members]

    def kill9(self):
        for member in self.all_members:
            member.kill9()

    def running(self):
        return [member for member in self if member.is_running()]

    def others(self, *members):
        return [member for member in self if member not in members]

    def logs(self, nbytes=3000):
        return ''.join(
            '---- %s\n%s' % (member, member.log_text()[-nbytes:])
            for member in self.all_members
        )

    # ---- waiting.  `among` is the running members unless it is given. ----

    def wait(self, condition, what, seconds=60):
        result = wait_until(condition, seconds, step=0.05)
        if not result:
            raise RuntimeError(
                'waited in vain for %s\n%s' % (what, self.logs())
            )
        return result

    def leader(self, among=None, seconds=60):
        """The one of these members that all of them call their leader."""

        def agreed():
            members = among or self.running()
            named = {
                getattr(member.status(), 'leader', 0) for member in members
            }
            return next(
                (member for member in members if named == {member._id}), None
            )

        return self.wait(agreed, 'a leader', seconds)

    def followers(self, among=None):
        leader = self.leader(among)
        return [
            member for member in among or self.running() if member is not leader
        ]

    def wait_applied(self, among=None, seconds=60):
        """Wait until the members have applied the same entries and know of no
        more; returns the index."""

        def common_index():
            statuses = [member.status() for member in among or self.running()]
            if None in statuses:
                return None
            indexes = {s.raftAppliedIndex for s in statuses} | {
                s.raftIndex for s in statuses
            }
            return indexes.pop() if len(indexes) == 1 else None

        return self.wait(common_index, 'equal applied indexes', seconds)

    def hashes(self, among=None):
        """The set of (revision, hash of the keys) once all have applied the
        same; it should have one element."""

        def at_one_index():
            index = self.wait_applied(among)
            answers = [
                member.call('Maintenance/HashKV')
                for member in among or self.running()
            ]
            found = {
                (answer.header.revision, answer.hash) for answer in answers
            }
            # a write that has timed out, or the expiry of a lease, can commit
            # between the calls
            return (
                found
                if len(found) == 1 or self.wait_applied(among) == index
                else None
            )

        return self.wait(at_one_index, 'the hashes at one index')

    # ---- membership and leadership ----

    def _change(self, via, method, **fields):
        """Repeats the call while it gets one of the refusals that pass by
        themselves."""

        def attempt():
            try:
                return (via or self.leader()).call(method, **fields)
            except grpc.RpcError as error:
                if (
                    'unhealthy cluster' in error.details()
                    or 'in sync with leader' in error.details()
                ):
                    return None
                raise

        return self.wait(attempt, method)

    def add(self, learner=False, via=None, args=(), env=None):
        """Announce a new member.  Its start() joins the cluster."""
        member = self.new_member(args, env)
        member.initial_state = 'existing'
        member._id = self._change(
            via,
            'Cluster/MemberAdd',
            peerURLs=[member.peer_url],
            isLearner=learner,
        ).member.ID
        self.members.append(member)
        return member

    def promote(self, member, via=None):
        self._change(via, 'Cluster/MemberPromote', ID=member.id)

    def remove(self, member, via=None):
        """The processes of the member are left to end by themselves."""
        self._change(via, 'Cluster/MemberRemove', ID=member.id)
        self.members.remove(member)

    def move_leader(self, member):
        self.leader().call('Maintenance/MoveLeader', targetID=member.id)
        return self.leader()

    # ---- links ----

    def cut(self, sender, receiver, both=True):
        """No byte gets from the sender to the receiver, whichever has dialled;
        with `both`, none back."""
        self.links.cut(sender, receiver)
        if both:
            self.links.cut(receiver, sender)

    def isolate(self, *members):
        """Cut these members off from the rest.  Clients still reach all."""
        for member in members:
            for other in self.others(*members):
                self.cut(member, other)

    def heal(self):
        """What was held back arrives now, unless cluster.links.reset(member)
        has dropped it."""
        self.links.heal()

    # ---- clients ----

    def enable_auth(self):
        """Create root with ROOT_PASSWORD.  From now on Member.call() and
        etcdctl() act as root."""
        leader = self.leader()
        leader.call('Auth/UserAdd', name='root', password=ROOT_PASSWORD)
        leader.call('Auth/RoleAdd', name='root')
        leader.call('Auth/UserGrantRole', user='root', role='root')
        leader.call('Auth/AuthEnable')
        self.token = leader.login('root', ROOT_PASSWORD)

    def etcdctl(self, *arguments, members=None, **more):
        """Run etcdctl with the endpoints of all members, or of these; returns
        the CompletedProcess."""
        flags = [
            '--endpoints=' + ','.join(member.url for member in members or self)
        ]
        if self.token and not any(
            argument.startswith('--user') for argument in arguments
        ):
            flags.append('--user=root:' + ROOT_PASSWORD)
        return subprocess.run(
            ['etcdctl', *flags, *arguments],
            env=claviger.etcdctl_environment(),
            capture_output=True,
            text=True,
            timeout=120 * claviger.SLOW,
            **more,
        )
