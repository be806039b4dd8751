"""The faults that are local to one member, for t/cluster/local_faults.t.
FAULTS lists them by name."""

import contextlib
import os
import shutil
import signal

import claviger
from claviger.auth import certs
from claviger.storage import archives, encryption, volumes
from claviger.storage.volumes import MIB

HOUR = 3600
# grpc-go notices a silent connection only after the keepalive interval and
# timeout of traffic.go
KEEPALIVE_SECONDS = 13
# "Stalled processes" in doc/internals/design/member-faults.md
STALL_SECONDS = 5


class Fault:
    """The methods are called in this order; all but configure() are called once
    for each set of victims.

    A subclass defines strike_member() and restore_member(), or replaces
    strike() and remove().
    """

    needs_mounts = False
    # The victims' own clients may wait so many seconds longer than a failover
    # takes, until the fault is detected.
    detection_seconds = 0
    # If this is false, only the clients of the healthy members have to be
    # served.
    spares_own_clients = True
    # the keys that the fault itself has written in the latest case, which must
    # not be lost either
    written = ()

    def configure(self, member, stack):
        """Called for each member before its first start.  The ExitStack is
        closed after the last case."""

    def prepare(self, cluster, victims):
        """Called before the leader is chosen and the clients connect."""

    def strike(self, cluster, victims):
        """Return when the fault is in effect.  Clients are running."""
        for member in victims:
            self.strike_member(member)

    def remove(self, cluster, victims):
        """Remove the cause.  The members need not be ready on return."""
        for member in victims:
            self.restore_member(member)

    def repair(self, cluster, victims):
        """Do what the manual asks of the operator after the fault has struck a
        majority.  Repeated until all is well."""


def path_of(member, name):
    return os.path.join(member.dir, name)


def hide(member, name):
    os.rename(path_of(member, name), path_of(member, name + '.hidden'))


def unhide(member, name):
    os.rename(path_of(member, name + '.hidden'), path_of(member, name))


def send(pids, signo):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signo)


def pids_named(member, name):
    """The member's processes whose name in top begins like this."""

    def find():
        found = []
        for pid in map(int, filter(str.isdigit, os.listdir('/proc'))):
            with (
                contextlib.suppress(OSError),
                open('/proc/%d/comm' % pid) as file,
            ):
                if os.getsid(
                    pid
                ) == member.process.pid and file.read().startswith(name[:15]):
                    found.append(pid)
        return found

    return member.cluster.wait(find, 'the process "%s" of %s' % (name, member))


def use_jwt(member):
    """All members get the same key pair."""
    first = member.cluster[0]
    if member is first:
        new_jwt_key(member, 'jwt')
    else:
        for name in 'jwt.key', 'jwt.pub':
            shutil.copy(path_of(first, name), member.dir)
    member.args.append(
        '--auth-token=jwt,sign-method=EdDSA,ttl=30m,priv-key={0}/jwt.key,pub-key={0}/jwt.pub'.format(
            member.dir
        )
    )


def new_jwt_key(member, stem):
    certs.openssl(
        'genpkey',
        '-algorithm',
        'ed25519',
        '-out',
        path_of(member, stem + '.key'),
    )
    certs.openssl(
        'pkey',
        '-in',
        path_of(member, stem + '.key'),
        '-pubout',
        '-out',
        path_of(member, stem + '.pub'),
    )


# ---- space ----


class FullVolume(Fault):
    """Another program takes all free space on a volume.  evidence() is a number
    that grows when the member notices."""

    needs_mounts = True

    def mount(self, member, stack, megabytes, subdirectory):
        member.volume = stack.enter_context(
            volumes.mounted(member, megabytes, subdirectory=subdirectory)
        )

    def strike(self, cluster, victims):
        before = {member: self.evidence(member) for member in victims}
        for member in victims:
            member.filler = volumes.fill(member.volume)
        for member in victims:
            cluster.wait(
                lambda: self.evidence(member) > before[member],
                '%s to notice its full volume' % member,
            )

    def restore_member(self, member):
        os.unlink(member.filler)


class FullDataVolume(FullVolume):
    def configure(self, member, stack):
        # with little room on the other volumes, the cluster would rightly raise
        # NOSPACE
        self.mount(member, stack, 320, '')

    def evidence(self, member):
        return member.log_text().count('is nearly full')


class FullAuditVolume(FullVolume):
    def configure(self, member, stack):
        self.mount(member, stack, 64, '../audit')
        member.args += [
            '--modules=audit_log file=%s/log' % member.volume,
            '--audit-required',
        ]

    def evidence(self, member):
        return claviger.metric(member, 'claviger_audit_lost_total')


class FullArchiveVolume(FullVolume):
    """The spool in the data directory overflows as well."""

    def configure(self, member, stack):
        self.mount(member, stack, 64, '../archive')
        member.args += [
            '--archive-directory=' + member.volume,
            '--archive-timeout=100ms',
            '--archive-max-pending-bytes=65536',
        ]

    def evidence(self, member):
        return archives.metric(member, 'failures_total')

    def strike(self, cluster, victims):
        super().strike(cluster, victims)
        for _ in range(4):
            cluster.wait(
                lambda: not volumes.error_of(
                    cluster.others(*victims)[0].put,
                    'ballast',
                    os.urandom(50000),
                ),
                'a write',
            )


class LessMemory(Fault):
    """The data grows beyond the memory_limit of the victims.  The operator
    restarts them with more memory."""

    LIMIT = 96 * MIB

    def prepare(self, cluster, victims):
        volumes.free_space(cluster.leader())
        for member in victims:
            member.args.append('--memory-limit=%d' % self.LIMIT)
            member.restart()

    def strike(self, cluster, victims):
        """Write until the data exceeds the limit or the cluster refuses more.
        The clients show whether it may refuse."""
        member, value = cluster.others(*victims)[0], os.urandom(MIB)
        self.written = []
        for key in ('k/%d' % n for n in range(self.LIMIT // MIB)):
            if not claviger.wait_until(
                lambda: not volumes.error_of(member.put, key, value, timeout=5),
                10,
                step=0.2,
            ):
                break
            self.written.append(key)

    def restore_member(self, member):
        member.args.pop()
        member.kill9()
        member.launch()

    def repair(self, cluster, victims):
        volumes.disarm(cluster.others(*victims)[0])


# ---- files ----


class MissingFile(Fault):
    """A file disappears.  `then` is 'reload', 'restart', or the names of the
    processes that crash afterwards."""

    def __init__(self, name, then):
        self.name = name
        self.then = then

    def configure(self, member, stack):
        path = path_of(member, self.name)
        if self.name == 'master.key':
            encryption.write(path, encryption.master_key())
            member.args.append('--encryption-key-file=' + path)
        elif self.name.startswith('jwt'):
            use_jwt(member)
        elif self.name == 'rules':
            encryption.write(path, 'deny write prefix /fixed/ for all')
            member.args.append('--modules=abac file=' + path)

    def strike_member(self, member):
        hide(member, self.name)
        if self.then == 'restart':
            member.stop()
            assert member.launch().wait_exit() == 1, member.log_text()
        elif self.then == 'reload':
            claviger.try_reload(member)
            if self.name == 'master.key':
                assert (
                    claviger.tool('clav_ctl', 'rotate-key', '-D', member.data)[
                        0
                    ]
                    != 0
                )
        else:
            send(
                [pid for name in self.then for pid in pids_named(member, name)],
                signal.SIGKILL,
            )

    def restore_member(self, member):
        unhide(member, self.name)
        # what a service manager does
        if member.process.poll() is not None:
            member.launch()


class MissedKeyRotation(Fault):
    """The other members begin to sign tokens with a key that the victims have
    not been given.

    The victims cannot tell this from a rotation in progress, so they reject
    those tokens (doc/internals/design/member-faults.md).
    """

    spares_own_clients = False

    def configure(self, member, stack):
        use_jwt(member)

    def strike(self, cluster, victims):
        self.source = cluster[0]
        new_jwt_key(self.source, 'new')
        healthy = cluster.others(*victims)
        for step in self.accept_key, self.sign_with_key:
            for member in healthy:
                step(member)

    def accept_key(self, member):
        with (
            open(path_of(member, 'jwt.pub'), 'a') as file,
            open(path_of(self.source, 'new.pub')) as new,
        ):
            file.write(new.read())
        claviger.reload(member)

    def sign_with_key(self, member):
        shutil.copy(path_of(self.source, 'new.key'), path_of(member, 'jwt.key'))
        claviger.reload(member)

    def restore_member(self, member):
        self.accept_key(member)
        self.sign_with_key(member)


# ---- clocks ----


class WrongClock(Fault):
    """The clock is set forward by so many seconds, either while the member is
    running or while it is down."""

    def __init__(self, seconds, has_jwt=False, restarts=False):
        self.seconds = seconds
        self.has_jwt = has_jwt
        self.restarts = restarts

    def configure(self, member, stack):
        member.set_clock(0)
        if self.has_jwt:
            use_jwt(member)

    def strike_member(self, member):
        if self.restarts:
            member.stop()
        member.set_clock(self.seconds)
        if self.restarts:
            member.launch()

    def restore_member(self, member):
        member.set_clock(0)


# ---- processes ----


class StalledProcess(Fault):
    """SIGSTOP for the processes of one name."""

    def __init__(self, name, detection_seconds=STALL_SECONDS):
        self.name = name
        self.detection_seconds = detection_seconds

    def configure(self, member, stack):
        # claviger.Server would replace the default
        del member.env['CLAVIGER_WORKER_STALL_TIMEOUT']
        if self.name == 'clav_module':
            MissingFile('rules', None).configure(member, stack)
        elif self.name == 'clav logger':
            member.args.append(
                '--log-outputs=stderr,' + path_of(member, 'second.log')
            )

    def strike_member(self, member):
        member.stopped = (
            [member.process.pid]
            if self.name == 'postmaster'
            else pids_named(member, self.name)
        )
        send(member.stopped, signal.SIGSTOP)

    def restore_member(self, member):
        send(set(member.stopped) & set(pids_named(member, '')), signal.SIGCONT)


class StalledMember(Fault):
    """SIGSTOP for all processes."""

    detection_seconds = KEEPALIVE_SECONDS
    strike_member = staticmethod(claviger.Server.pause)
    restore_member = staticmethod(claviger.Server.resume)


# ---- state ----


class Corruption(Fault):
    """Each victim has skipped a different write, and the next corruption check
    finds that out."""

    def configure(self, member, stack):
        member.env['CLAVIGER_INJECT'] = 'apply-skip-entry?%s=error:5' % path_of(
            member, 'skip'
        )

    def prepare(self, cluster, victims):
        for member in cluster:
            claviger.reload_settings(member, corrupt_check_time=0)
        self.source = cluster.others(*victims)[0]
        self.written = [
            'skipped/%s/%d' % (member, cluster.wait_applied())
            for member in victims
        ]
        for member, key in zip(victims, self.written):
            cluster.wait_applied()
            encryption.write(path_of(member, 'skip'))
            self.source.put(key, '')
            cluster.wait(
                lambda: not os.path.exists(path_of(member, 'skip')),
                'a skipped entry',
            )

    def strike(self, cluster, victims):
        position = os.path.getsize(self.source.log)
        for member in cluster:
            claviger.reload_settings(member, corrupt_check_time=500)
        cluster.wait(
            lambda: 'majority' in self.source.log_since(position),
            'a failed corruption check',
        )

    def remove(self, cluster, victims):
        """A minority repairs itself.  Otherwise, "After the alarm CORRUPT" in
        doc/administration/health.md applies."""
        for member in (
            victims[: len(cluster) // 2]
            if len(victims) > len(cluster) // 2
            else []
        ):
            member.stop()
            encryption.write(
                member.data + '/tables/differs', '%x' % self.source.id
            )
            member.launch()

    def repair(self, cluster, victims):
        cluster.etcdctl('alarm', 'disarm', members=[self.source])


FAULTS = {
    'data_volume': FullDataVolume(),
    'less_memory': LessMemory(),
    'audit_volume': FullAuditVolume(),
    'archive_volume': FullArchiveVolume(),
    'master_key_reload': MissingFile('master.key', 'reload'),
    'master_key_crash': MissingFile('master.key', [claviger.RAFT_WORKER]),
    'master_key_restart': MissingFile('master.key', 'restart'),
    'jwt_key_reload': MissingFile('jwt.key', 'reload'),
    'jwt_key_crash': MissingFile('jwt.key', ['clav authenticator']),
    'jwt_key_rotation': MissedKeyRotation(),
    'tls_key_reload': MissingFile('server.key', 'reload'),
    'tls_key_crash': MissingFile(
        'server.key', ['clav signer', claviger.RAFT_WORKER]
    ),
    'module_crash': MissingFile('rules', ['clav_module']),
    'clock_ahead': WrongClock(3 * HOUR),
    'clock_behind': WrongClock(-3 * HOUR),
    'clock_ahead_jwt': WrongClock(3 * HOUR, has_jwt=True),
    'clock_behind_jwt': WrongClock(-3 * HOUR, has_jwt=True),
    # the certificates are valid from now on, for 30 days
    'clock_after_certificates': WrongClock(40 * 24 * HOUR),
    'clock_ahead_restart': WrongClock(3 * HOUR, restarts=True),
    'clock_behind_restart': WrongClock(-3 * HOUR, restarts=True),
    'stalled_member': StalledMember(),
    'stalled_postmaster': StalledProcess('postmaster', KEEPALIVE_SECONDS),
    'stalled_backends': StalledProcess('clav backend', KEEPALIVE_SECONDS),
    'stalled_raft_worker': StalledProcess(
        claviger.RAFT_WORKER, KEEPALIVE_SECONDS
    ),
    'stalled_module': StalledProcess('clav_module'),
    **{
        'stalled_' + name.split()[0]: StalledProcess('clav ' + name)
        for name in (
            'lessor',
            'compactor',
            'signer',
            'verifier',
            'authenticator',
            'logger',
            'admin worker',
        )
    },
    'corruption': Corruption(),
}
