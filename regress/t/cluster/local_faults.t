#!/usr/bin/python3
# check-long: run LONG=1 3
# check-long: run LONG=1 5
"""A fault that is local to a minority of the members does not stop the clients
of the cluster.

    local_faults.t [FAULT | TARGET | 3 | 5] ...

Each fault of faults/localfaults.py strikes a follower, the leader, a minority
and then a majority, while etcd's Go client makes calls: one client has the
endpoints of the healthy members, one has those of all members, and a third
starts during the fault.  Whatever the fault strikes, no acknowledged write is
lost, no revoked permission is honored, and the cluster recovers when the cause
is removed.  During the fault and after it, the probes, the metrics, clav_ctl
and the table `members` agree with what a client experiences at each member.

CI runs the cases in SAMPLE.  With LONG, the test runs all cases, lets each
fault last longer, and limits the time for which calls may fail.  Arguments
select cases from all of them.  SEED chooses the victims and the order of the
faults.
"""
import contextlib
import os
import random
import shutil
import sys
import time
import traceback

import grpc

import claviger
from claviger import Cluster, pb
from claviger.client import console
from claviger.faults.localfaults import FAULTS
from claviger.harness import privileges
from claviger.server import reporters
from claviger.storage import volumes
from claviger.workload import goclient

TAP = claviger.Tap()
# the seconds after which a wait fails
PATIENCE = 60
TARGETS = {
    'follower': 'a follower',
    'leader': 'the leader',
    'minority': 'a minority',
    'majority': 'a majority',
}
SAMPLE = [
    ('data_volume', 3, ['leader']),
    ('master_key_restart', 5, ['minority']),
    ('corruption', 3, ['majority']),
]
# two election timeouts, a split vote, and a round of calls
FAILOVER_SECONDS = 5
LEAST_FAULT_SECONDS = 12 if claviger.LONG else 0
# so many rounds without a failure show that a client is being served
GOOD_ROUNDS = 4
STALENESS_SECONDS = 1
HEALTHY_CLIENT = 'a client of the healthy members'


def set_up_tls(member):
    """The Go clients and the other members connect with TLS, for which each
    member has its own copy of the key."""
    certificates = member.cluster.certificates
    key = shutil.copy(certificates + '/server.key', member.dir)
    member.tls_url = 'https://127.0.0.1:%d' % claviger.free_port()
    member.args += [
        '--listen-client-urls=%s,%s' % (member.url, member.tls_url),
        '--cert-file=%s/server.crt' % certificates,
        '--key-file=' + key,
        '--peer-key-file=' + key,
    ]


def eventually(function, seconds=PATIENCE):
    """The first true result of a function that may fail meanwhile, or a false
    one when the time is over."""

    def attempt():
        with contextlib.suppress(grpc.RpcError, console.Refused, OSError):
            return function()

    return claviger.wait_until(attempt, seconds, step=0.1)


def execute(member, statement):
    with contextlib.closing(member.console()) as session:
        session.ask(statement)
    return True


def serves_new_client(member):
    """Can a client connect with TLS, log in and write?"""
    return (
        claviger.run(
            'etcdctl',
            '--endpoints=' + member.tls_url,
            '--cacert=%s/ca.crt' % member.cluster.certificates,
            '--user=app:app',
            '--dial-timeout=%gs' % (2 * claviger.SLOW),
            '--command-timeout=%gs' % (2 * claviger.SLOW),
            'put',
            'app/probe',
            'x',
        )[0]
        == 0
    )


class Revocation:
    """A user who loses the permission for a key, and keeps trying to use it at
    every member.

    doc/access/credentials.md, "Revocations in a cluster", has the rules.  The
    connections, tokens and watches date from before the fault.  The requests
    have long deadlines, so that a stalled member answers them when it
    continues.
    """

    def __init__(self, cluster, name):
        self.name = name
        self.key, self.forbidden_key = (
            name.encode() + b'/',
            name.encode() + b'/forbidden',
        )
        self.acknowledged = None
        # (description, future, whether it may see the old value)
        self.attempts = []
        self.next_attempt = 0
        leader = cluster.leader()
        execute(
            leader,
            "CREATE ROLE {0}; GRANT READWRITE ON PREFIX '{0}/' TO {0}".format(
                name
            ),
        )
        token = leader.add_user(name, name)
        self.clients = {
            member: claviger.Client(member, token=token) for member in cluster
        }
        for member in cluster:
            self.send(member, 'Put', self.key, value=b'old').result()
        self.watches = [
            (member, self.watch(member), False) for member in cluster
        ]
        assert all(stream.get(60).created for _, stream, _ in self.watches)

    def send(self, member, method, key, **fields):
        client = self.clients[member]
        stub = client.stub('KV/' + method)
        return stub.future(
            getattr(pb, method + 'Request')(key=key, **fields),
            600 * claviger.SLOW,
            client.metadata(),
        )

    def watch(self, member, **fields):
        stream = claviger.Stream(self.clients[member])
        stream.send(
            create_request=pb.WatchCreateRequest(key=self.key, **fields)
        )
        return stream

    def revoke(self, member):
        """Revoke the permission, and then change the value.  Returns True, or
        raises the error of either step."""
        if not self.acknowledged:
            try:
                member.call(
                    'Auth/RoleRevokePermission',
                    timeout=2,
                    role=self.name,
                    key=self.key,
                    range_end=self.key[:-1] + b'0',
                )
            except grpc.RpcError as error:
                # an earlier attempt may have succeeded after its deadline
                if 'not granted' not in error.details():
                    raise
            self.acknowledged = time.monotonic()
        member.put(self.key, 'new', timeout=2)
        return True

    def is_overdue(self):
        return time.monotonic() > self.acknowledged + STALENESS_SECONDS

    def attempt(self, at_once=False):
        """Send requests to each member, at most twice a second, without waiting
        for the responses."""
        if (
            not self.acknowledged
            or time.monotonic() < self.next_attempt
            and not at_once
        ):
            return
        self.next_attempt = time.monotonic() + 0.5
        is_overdue = self.is_overdue()
        for member in self.clients:
            self.attempts += [
                (
                    'a write at %s' % member,
                    self.send(member, 'Put', self.forbidden_key),
                    False,
                ),
                (
                    'a linearizable read at %s' % member,
                    self.send(member, 'Range', self.key),
                    False,
                ),
                (
                    'a serializable read at %s' % member,
                    self.send(member, 'Range', self.key, serializable=True),
                    not is_overdue,
                ),
            ]
            if is_overdue and at_once:
                self.watches.append(
                    (member, self.watch(member, start_revision=1), True)
                )

    def violations(self, cluster):
        """Call this when the cluster has recovered."""
        found = [
            what
            for what, future, may_be_old in self.attempts
            if not future.exception()
            and not (may_be_old and future.result().kvs[0].value == b'old')
        ]
        for member, stream, is_late in self.watches:

            def has_ended():
                return stream.is_over.is_set() or any(
                    answer.canceled for answer in list(stream.answers.queue)
                )

            if not claviger.wait_until(has_ended, PATIENCE) or any(
                answer.events for answer in list(stream.answers.queue)
            ):
                found.append(
                    '%s at %s'
                    % ('a new watch' if is_late else 'an open watch', member)
                )
            stream.close()
        for client in self.clients.values():
            client.close()
        return found + ['a write that was refused'] * (
            cluster[0].get(self.forbidden_key) is not None
        )


class Case:
    """One fault strikes one set of members."""

    def __init__(self, cluster, name, target, rng):
        self.cluster, self.fault, self.target = cluster, FAULTS[name], target
        self.title = 'when %s strikes %s of %d members' % (
            name,
            TARGETS[target],
            len(cluster),
        )
        order = rng.sample(cluster.members, len(cluster))
        nvictims = {
            'minority': len(cluster) // 2,
            'majority': len(cluster) // 2 + 1,
        }.get(target, 1)
        self.victims, self.healthy = order[:nvictims], order[nvictims:]
        self.leader = rng.choice(
            {'follower': self.healthy, 'leader': self.victims}.get(
                target, order
            )
        )
        self.is_majority = target == 'majority'
        self.clients = {}  # goclient.Traffic by description

    def check(self, condition, what, note=''):
        return TAP.ok(
            condition,
            '%s %s' % (what, self.title),
            note or self.cluster.logs(1500),
        )

    def run(self):
        """Returns whether the cluster can be used for another case."""
        self.set_up()
        print(
            '# %s: the victims are %s, and the leader is %s'
            % (self.title, self.victims, self.leader),
            flush=True,
        )
        struck = time.time()
        self.fault.strike(self.cluster, self.victims)
        self.observe()
        removed = time.time()
        self.fault.remove(self.cluster, self.victims)
        self.revocation.attempt(at_once=True)
        has_recovered = self.check(
            eventually(self.has_recovered, PATIENCE * 2)
            and not self.unserved_clients(self.clients),
            'removing the cause restores full service',
        )
        for name, client in self.clients.items():
            client.end()
            summary = '%s: %s' % (name, client.summary(struck, removed))
            print('# ' + summary.replace('\n', '\n# '))
            if claviger.LONG and self.must_be_served(name):
                limit = (
                    FAILOVER_SECONDS
                    + self.fault.detection_seconds * (name != HEALTHY_CLIENT)
                ) * claviger.SLOW
                self.check(
                    client.outage(struck, removed) <= limit,
                    'the calls of %s fail for at most %d s' % (name, limit),
                    summary,
                )
        if has_recovered:
            self.check_reporters('after the fault')
            self.check_safety()
        return has_recovered

    def must_be_served(self, name):
        """Does the cluster owe this client its service while the fault lasts?"""
        return not self.is_majority and (
            name == HEALTHY_CLIENT or self.fault.spares_own_clients
        )

    def set_up(self):
        cluster = self.cluster
        self.fault.prepare(cluster, self.victims)
        assert eventually(
            lambda: cluster.leader() is self.leader
            or cluster.move_leader(self.leader) is self.leader
        )
        self.revocation = Revocation(cluster, 'revoked_' + self.target)
        execute(self.leader, "GRANT long_role TO holder UNTIL '1 hour'")
        self.add_client(HEALTHY_CLIENT, self.healthy)
        self.add_client('a client of all members', cluster.members)
        cluster.wait(
            lambda: all(
                client.succeeds(0, 1) for client in self.clients.values()
            ),
            'the clients',
        )

    def add_client(self, name, members):
        self.clients[name] = goclient.Traffic(
            [member.tls_url for member in members],
            'app',
            'app',
            'app/%s/%s/' % (self.target, name),
            CA=self.cluster.certificates + '/ca.crt',
        )

    def wait(self, condition, seconds=PATIENCE):
        """The user whose permission was revoked keeps trying meanwhile."""
        return eventually(
            lambda: self.revocation.attempt() or condition(), seconds
        )

    def unserved_clients(self, names):
        """The names of those clients that do not, from now on, complete some
        rounds in a row without a failure."""
        now, names = time.time(), set(names)

        def are_served():
            names.difference_update(
                name
                for name, client in self.clients.items()
                if client.succeeds(now, GOOD_ROUNDS)
            )
            return not names

        self.wait(are_served)
        return names

    def observe(self):
        """What happens while the fault lasts."""
        end = time.monotonic() + LEAST_FAULT_SECONDS
        member = self.healthy[0]
        eventually(
            lambda: self.revocation.revoke(member),
            1 if self.is_majority else PATIENCE,
        )
        is_revoked = self.revocation.acknowledged
        if not self.is_majority:
            self.add_client('a new client of all members', self.cluster.members)
            self.check(is_revoked, 'a permission can be revoked')
            self.check_expiry(member)
        self.wait(
            lambda: time.monotonic() > end
            and (not is_revoked or self.revocation.is_overdue())
        )
        self.revocation.attempt(at_once=True)
        names = [name for name in self.clients if self.must_be_served(name)]
        unserved = self.unserved_clients(names)
        for name in names:
            self.check(name not in unserved, name + ' is served')
        self.check_reporters('during the fault')

    def check_reporters(self, when):
        problems = []

        def agree():
            problems[:] = reporters.disagreements(
                self.cluster, self.healthy[0], serves_new_client
            )
            return not problems

        self.check(
            self.wait(agree),
            "all reporters agree with each member's clients " + when,
            '\n'.join(problems),
        )
        print(
            '# %s: %s'
            % (
                when,
                reporters.status(self.victims[0])
                .strip()
                .replace('\n', '\n#   '),
            )
        )

    def check_expiry(self, member):
        def roles():
            return member.call('Auth/UserGet', timeout=2, name='holder').roles

        lease = eventually(
            lambda: member.call('Lease/LeaseGrant', timeout=2, TTL=1)
        )
        is_granted = eventually(
            lambda: execute(
                member, "GRANT short_role TO holder UNTIL '1 second'"
            )
        )
        self.check(
            lease
            and self.wait(
                lambda: member.call(
                    'Lease/LeaseTimeToLive', timeout=2, ID=lease.ID
                ).TTL
                < 0
                and lease.ID
                not in [
                    each.ID
                    for each in member.call(
                        'Lease/LeaseLeases', timeout=2
                    ).leases
                ]
            ),
            'a lease expires',
        )
        self.check(
            is_granted and self.wait(lambda: 'short_role' not in roles()),
            'a temporary role expires',
        )
        self.check(
            eventually(lambda: 'long_role' in roles(), 10),
            'a temporary role does not expire early',
        )

    def has_recovered(self):
        if self.is_majority:
            self.fault.repair(self.cluster, self.victims)
        return all(
            member.put('recovered', '', timeout=2)
            and claviger.page(member, '/readyz')[0] == 200
            for member in self.cluster
        )

    def check_safety(self):
        assert eventually(lambda: self.revocation.revoke(self.healthy[0]))
        self.revocation.attempt(at_once=True)
        violations = self.revocation.violations(self.cluster)
        self.check(
            not violations,
            'nothing is served under a revoked permission',
            '\n'.join(sorted(set(violations))),
        )

        calls = [
            call for client in self.clients.values() for call in client.calls()
        ]
        problems = [
            'a read missed an acknowledged write'
            for call in calls
            if 'write is missing' in call['Error']
        ][:1]
        for member in self.cluster:
            versions = {
                kv.key.decode(): kv.version
                for kv in member.range(b'app/', range_end=b'app0').kvs
            }
            problems += [
                '%s has version %d of %s'
                % (member, versions.get(call['Key'], 0), call['Key'])
                for call in calls
                if call['Kind'] == 'put'
                and versions.get(call['Key'], 0)
                not in ((0, 1) if call['Error'] else (1,))
            ]
            problems += [
                '%s lacks %s' % (member, key)
                for key in self.fault.written
                if member.get(key, keys_only=True) is None
            ]
        if not eventually(lambda: len(self.cluster.hashes()) == 1):
            problems.append('the members have different keys')
        self.check(
            not problems,
            'no write is lost or repeated',
            '\n'.join(problems[:20]),
        )


def run_fault(name, size, targets):
    """Run the cases of one fault on a new cluster.  Their victims do not depend
    on which other cases are selected."""
    cluster = Cluster(
        size,
        ['--auth-max-staleness=%ds' % STALENESS_SECONDS],
        peer_tls=True,
        console=True,
    )
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, cluster.certificates)
        for member in cluster:
            stack.callback(shutil.rmtree, member.data)
            set_up_tls(member)
            FAULTS[name].configure(member, stack)
        stack.callback(cluster.kill9)
        cluster.start().enable_auth()
        execute(
            cluster[0],
            "CREATE ROLE app; GRANT READWRITE ON PREFIX 'app/' TO app; CREATE USER app PASSWORD 'app';"
            "GRANT app TO app; CREATE ROLE long_role; CREATE ROLE short_role; CREATE USER holder PASSWORD 'holder'",
        )
        for target in targets:
            case = Case(
                cluster,
                name,
                target,
                random.Random('%d %s %s' % (claviger.SEED, name, target)),
            )
            try:
                if not case.run():
                    break
            except (
                AssertionError,
                RuntimeError,
                OSError,
                grpc.RpcError,
                console.Refused,
            ):
                # the remaining faults still run
                case.check(
                    False,
                    'the steps of the trial succeed',
                    traceback.format_exc(),
                )
                break
            finally:
                for client in case.clients.values():
                    client.end()


def selected_cases(words):
    """[(fault, number of members, targets)].  Of three members, a minority is
    one."""

    def among(choices):
        return [choice for choice in choices if str(choice) in words] or list(
            choices
        )

    unknown = set(words) - {*FAULTS, *TARGETS, '3', '5'}
    if unknown:
        sys.exit(
            'unknown: %s\nfaults: %s' % (' '.join(unknown), ' '.join(FAULTS))
        )
    if not words and not claviger.LONG:
        return SAMPLE
    cases = [
        (
            name,
            size,
            [
                target
                for target in among(TARGETS)
                if (size, target) != (3, 'minority')
            ],
        )
        for name in among(FAULTS)
        for size in among((3, 5))
    ]
    random.Random(claviger.SEED).shuffle(cases)
    return [case for case in cases if case[2]]


def main():
    cases = selected_cases(sys.argv[1:])
    if 'TEST_HAS_OWN_MOUNTS' in os.environ or privileges.may_mount(
        TAP, 'a full volume'
    ):
        volumes.enter_namespace(TAP)
    else:
        cases = [case for case in cases if not FAULTS[case[0]].needs_mounts]
    print('# SEED=%d' % claviger.SEED)
    problem = goclient.build()
    if TAP.ok(
        not problem, "the program that uses etcd's Go client is built", problem
    ):
        for case in cases:
            run_fault(*case)
    TAP.done()


main()
