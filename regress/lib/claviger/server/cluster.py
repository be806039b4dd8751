"""Several servers that form a cluster.

    cluster = Cluster(3, peer_tls=True, links=True, console=True)
    cluster[2].args += ['--log-level=debug']
    cluster.start()
    old = cluster.leader()
    cluster.followers()[0].put('a', '1')
    cluster.isolate(old)
    cluster.leader(cluster.others(old)).delete('a')
    cluster.heal()
    cluster.add().start()
    cluster.wait_applied()

The methods that wait raise RuntimeError when their time runs out.
"""

import subprocess
import tempfile

import grpc

from claviger.auth.certs import make_certificates
from claviger.faults.relay import Relays
from claviger.harness.environment import SLOW
from claviger.harness.programs import etcdctl_environment
from claviger.harness.waiting import wait_for
from claviger.server.server import ROOT_PASSWORD, Server


class Cluster:
    """The members m1, m2, ...; a cluster can be indexed and iterated.

    args, env and the options are those of Server, and apply to all members.
    kind is the class of the members, such as Etcd.  With peer_tls all members
    use one certificate with the CN "server" from the directory
    cluster.certificates.  links allows cut() and isolate().
    """

    def __init__(
        self,
        size=3,
        args=(),
        env=None,
        peer_tls=False,
        links=False,
        kind=Server,
        **options,
    ):
        self.args = list(args)
        self.env = dict(env or {})
        self.kind = kind
        self.options = options
        self.links = Relays() if links is True else links
        self.token = None  # for Server.call()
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
        make_certificates(self.certificates)

    def new_member(self, args=(), env=None):
        """A member with ports and a directory, which is not yet in
        cluster.members."""
        member = self.kind(
            self.args + list(args),
            dict(self.env, **(env or {})),
            cluster=self,
            name='m%d' % (len(self.all_members) + 1),
            **self.options,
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

    wait = staticmethod(wait_for)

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

    def change_membership(self, via, method, **fields):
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
        member.id = self.change_membership(
            via,
            'Cluster/MemberAdd',
            peerURLs=[member.peer_url],
            isLearner=learner,
        ).member.ID
        self.members.append(member)
        return member

    def promote(self, member, via=None):
        self.change_membership(via, 'Cluster/MemberPromote', ID=member.id)

    def remove(self, member, via=None):
        """The processes of the member are left to end by themselves."""
        self.change_membership(via, 'Cluster/MemberRemove', ID=member.id)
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
        """Create root with ROOT_PASSWORD.  From now on Server.call() and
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
            env=etcdctl_environment(),
            capture_output=True,
            text=True,
            timeout=120 * SLOW,
            **more,
        )
