#!/usr/bin/python3
"""Runs one scenario against one server, and prints {measure: [failures,
attempts]} as JSON.

    scenario.py PROGRAM SCENARIO LOG_DIRECTORY
"""
import itertools
import json
import logging
import os
import random
import shutil
import subprocess
import sys
import time

import claviger
from claviger import Server
from claviger.faults import hosts
from claviger.harness import privileges
from claviger.server import etcd
from claviger.workload import goclient, patronis

HERE = os.path.dirname(os.path.abspath(__file__))
SYNC_MICROSECONDS = 5000
ONE_WAY_SECONDS = 0.001
FIREWALL_IDLE_SECONDS = 40
# A short fault outlasts the TTL of 10 s, and an outage also that of 30 s.
FAULT_SECONDS = 11
OUTAGE_SECONDS = 40
# A short pause makes the leader give up its streams to the member, which takes
# two election timeouts.
SHORT_PAUSE_SECONDS = 3
SHORT_PAUSES = claviger.scaled(10)
# The Go clients connect to their other endpoints within this time.
WARMUP_SECONDS = 5
# Every client tries to renew its lease within this time.
RECOVERY_SECONDS = 15
PASSWORD = 'app-secret'
PYTHON_CLIENT = os.path.join(HERE, 'python_client.py')
SCENARIOS = {}


# ---- the servers ----


class SecuredMember(Server):
    """A member of either server, with TLS, a slow disk, and otherwise default
    settings."""

    MEMBER_DEFAULTS = ['--client-cert-auth', '--auto-compaction-retention=8h']

    def program(self):
        return self.cluster.program

    def new_client(self):
        return claviger.Client(
            self,
            *map(
                self.cluster.authority.file, ('ca.crt', 'root.crt', 'root.key')
            ),
        )

    def state(self):
        """Ready means that the member serves a read, as for
        `etcdctl endpoint health`."""
        self.disconnect()  # the firewall may have forgotten the connection
        return (
            None
            if claviger.error_of(lambda: self.get('health', timeout=5))
            else 'ready'
        )


class Deployment(hosts.HostedCluster):
    """Three running members, of which the first is the leader, with the user
    app."""

    def __init__(self, program, args=(), logs=None):
        super().__init__(3, args, SecuredMember)
        self.program = program
        self.latency = hosts.Latency(self, ONE_WAY_SECONDS)
        # etcd requires a certificate even with a password, and its gateway
        # rejects one that has a name
        for name, cn in ('root', 'root'), ('app', 'app'), ('nameless', ''):
            self.authority.issue(name, cn)
        for member in self:
            member.log = os.path.join(logs or member.dir, member.name + '.log')
            self._configure(member)
        self.start()
        self._add_users()
        leader = self.leader()
        self.members = [leader] + self.others(leader)

    def _configure(self, member):
        """Claviger also gets the encryption, archive and modules of
        doc/production.md."""
        file, disk = self.authority.file, member.host.disk
        member.url = 'https://' + member.endpoint
        member.http_endpoint = member.endpoint
        member.prefix += [
            os.path.join(claviger.BUILDDIR, 'bench', 'b_slowsync'),
            str(SYNC_MICROSECONDS),
        ]
        member.args += [
            '--cert-file=' + file('server.crt'),
            '--key-file=' + file('server.key'),
            '--trusted-ca-file=' + file('ca.crt'),
        ]
        if os.path.basename(self.program) != 'claviger':
            if etcd.has_http_port(self.program):
                member.http_endpoint = '%s:%d' % (
                    member.host.address,
                    claviger.free_port(),
                )
            member.args += etcd.http_port_flags(
                self.program, 'https://' + member.http_endpoint
            )
            return
        with open(file('master.key'), 'w') as key:
            key.write(os.urandom(32).hex())
        for name in 'archive', 'audit':
            os.mkdir(os.path.join(disk, name), 0o700)
        member.args += [
            '--encryption-key-file=' + key.name,
            '--archive-directory=%s/archive' % disk,
            '--modules=auth_delay; audit_log file="%s/audit/log" chain=on '
            'only=logins,denied,auth,writes,snapshots' % disk,
        ]
        # a process can have only one seccomp filter with notifications, which
        # is that of b_slowsync
        member.args += ['--module-sandbox=false']

    def _add_users(self):
        """Afterward, the trial's own calls identify root by its certificate."""
        call = self.leader().call
        call('Auth/UserAdd', name='app', password=PASSWORD)
        call('Auth/RoleAdd', name='app')
        for key, end in (b'app/', b'app0'), (b'/service/', b'/service0'):
            call(
                'Auth/RoleGrantPermission',
                name='app',
                perm=dict(permType='READWRITE', key=key, range_end=end),
            )
        call('Auth/UserGrantRole', user='app', role='app')
        self.enable_auth()
        self.token = None


# ---- the applications ----


class Application:
    """The Go or the Python program.  It logs each failure with its time and
    reason."""

    def __init__(self, program, cluster, log, **sizes):
        env = dict(
            os.environ,
            CHECKS='resilience',
            URL=','.join(member.url for member in cluster),
            CLIENT_PASSWORD=PASSWORD,
            CERTIFICATES=cluster.certificates,
            **{name: str(size) for name, size in sizes.items()},
        )
        with open(log, 'w') as file:
            self.process = subprocess.Popen(
                [program],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=file,
                env=env,
            )
        assert self.process.stdout.readline() == b'ready\n', open(log).read()

    def end(self):
        self.process.stdin.close()

    def tallies(self):
        return json.load(self.process.stdout)


class Patroni:
    """A primary and a replica with Patroni's default timeouts."""

    def __init__(self, cluster, logs):
        store = dict(
            hosts=[member.http_endpoint for member in cluster],
            protocol='https',
            username='app',
            password=PASSWORD,
            use_proxies=True,
        )
        for option, name in (
            ('cacert', 'ca.crt'),
            ('cert', 'nameless.crt'),
            ('key', 'nameless.key'),
        ):
            store[option] = patronis.own(
                shutil.copy(cluster.authority.file(name), patronis.DIR)
            )
        self.members = [
            patronis.Member(role, store, loop_wait=10)
            for role in ('primary', 'replica')
        ]
        for member in self.members:
            member.log = os.path.join(logs, 'patroni-%s.log' % member.name)
            member.start()
            assert patronis.wait_for(
                lambda: member.role() == member.name, 240
            ), member.log_end()
        self.cluster = cluster
        self.before = self._state()

    def _state(self):
        """For each measure, a value that changes when it happens.  Patroni
        demotes a primary by restarting it."""
        keys = self.cluster[2].range(b'/service/demo/leader').kvs
        return {
            'leader key lost': [key.create_revision for key in keys],
            'primary demoted': self.members[0].postmaster(),
            'primary moved': 'promoted self to leader'
            in self.members[1].log_text(),
        }

    def end(self):
        self.after = self._state()
        for member in self.members:
            member.kill()

    def tallies(self):
        return {
            'Patroni: ' + measure: (int(value != self.before[measure]), 1)
            for measure, value in self.after.items()
        }


# ---- the scenarios ----


def scenario(function):
    """Register a function that causes a fault, and returns when the recovery
    begins."""
    SCENARIOS[function.__name__] = function
    return function


@scenario
def steady(cluster):
    """Nothing fails."""
    time.sleep(FAULT_SECONDS)


@scenario
def firewall(cluster):
    """By the end of the run, the firewall has forgotten the idle connections."""
    time.sleep(FIREWALL_IDLE_SECONDS - RECOVERY_SECONDS)


@scenario
def lost_quorum(cluster):
    """The clients can reach all members, but the members cannot reach each
    other."""
    with hosts.dropped(itertools.permutations(cluster, 2)):
        time.sleep(OUTAGE_SECONDS)


@scenario
def rolling_restart(cluster):
    """As in doc/production.md, each member is restarted as soon as all are
    healthy."""
    for member in cluster:
        logging.info('restarting %s', member)
        member.stop()
        cluster.start()


@scenario
def password_restart(cluster):
    """The same, but 200 password clients with a lease each replace the client
    that has 1000."""
    rolling_restart(cluster)


@scenario
def member_down(cluster):
    """The leader crashes, and does not return."""
    cluster[0].kill9()
    time.sleep(OUTAGE_SECONDS - RECOVERY_SECONDS)


def pause_host(member):
    """As when a virtual machine is suspended, not even the kernel responds."""
    with member.host.unreachable():
        member.pause()
        time.sleep(FAULT_SECONDS)
    member.resume()


@scenario
def paused_leader(cluster):
    pause_host(cluster[0])


@scenario
def paused_follower(cluster):
    pause_host(cluster[1])


@scenario
def short_pauses(cluster):
    """Again and again, the processes of a follower are stopped for a moment.
    The intervals vary, so that the pauses meet the keepalives in every phase.
    """
    intervals = random.Random(1)
    for _ in range(SHORT_PAUSES):
        cluster[1].pause()
        time.sleep(SHORT_PAUSE_SECONDS)
        cluster[1].resume()
        time.sleep(intervals.uniform(2, 4))


@scenario
def paused_cluster(cluster):
    """No packets are lost, so the leader can resume without an election."""
    for member in cluster:
        member.pause()
    time.sleep(OUTAGE_SECONDS)
    for member in cluster:
        member.resume()


@scenario
def slow_link(cluster):
    """A round trip between members takes 100 ms, and they share 2 Mbit/s."""
    with cluster.latency.congested(0.05, '2mbit'):
        time.sleep(3 * FAULT_SECONDS)


def is_possible(tap):
    """Does this machine allow the trial?  Reports a skip if it does not."""
    return (
        privileges.may_create_network(tap, 'the trial')
        and privileges.may_mount(tap, 'the trial')
        and tap.requires(
            os.path.exists('/dev/net/tun'), 'the trial needs /dev/net/tun'
        )
    )


def run(program, fault, logs):
    """Returns the tallies of all applications."""
    hosts.enter_namespaces()
    if fault is firewall:
        hosts.start_firewall(FIREWALL_IDLE_SECONDS)
    cluster = Deployment(program, logs=logs)
    sizes = (
        dict(LEASES=0, PASSWORD_CLIENTS=200)
        if fault is password_restart
        else dict(LEASES=1000, PASSWORD_CLIENTS=0)
    )
    sizes.update(FOLLOWER_CLIENTS=int(fault is short_pauses))
    logging.info('starting the applications')
    applications = [
        Patroni(cluster, logs),
        Application(PYTHON_CLIENT, cluster, os.path.join(logs, 'python.log')),
        Application(
            goclient.PROGRAM, cluster, os.path.join(logs, 'go.log'), **sizes
        ),
    ]
    time.sleep(WARMUP_SECONDS)
    logging.info('the fault begins; the leader is %s', cluster[0])
    fault(cluster)
    logging.info('the fault has ended')
    cluster.start(cluster.running())
    logging.info('the members are healthy')
    time.sleep(RECOVERY_SECONDS)
    for application in applications:
        application.end()
    return {
        measure: tally
        for application in applications
        for measure, tally in application.tallies().items()
    }


if __name__ == '__main__':
    logging.basicConfig(format='%(asctime)s %(message)s', level=logging.INFO)
    print(json.dumps(run(sys.argv[1], SCENARIOS[sys.argv[2]], sys.argv[3])))
