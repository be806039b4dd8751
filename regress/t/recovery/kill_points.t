#!/usr/bin/python3
# check-long: tsan
# check-long: run SCALE=3 all worker
"""kill -9 at named points of everything that changes memory or disk, under
load: after the restart every acknowledged put is there with its revision,
also those through the JSON gateway, revisions have no gap, users and
permissions are as acknowledged, tokens are invalid, leases and what hangs on
them are as acknowledged; a watcher has seen every revision once and in order.

    kill_points.t [all] [worker] [POINT ...]

"all" kills every process, and "worker" only the raft worker.  By default, the
points alternate between the two.  SCALE is the number of passes over the
points.
"""
import contextlib
import http.client
import itertools
import os
import random
import signal
import sys
import threading
import time

import grpc

import claviger
from claviger import (
    authpb,
    error_of,
    live_children,
    pb,
    raft_worker,
    wait_until,
)
from claviger.auth import access
from claviger.client.jsonclient import JsonClient
from claviger.workload import leasework
from claviger.workload.watchcheck import Follower
from claviger.workload.writer import missing_of

TAP = claviger.Tap()
SEEDS = claviger.scaled(1)
MODES = [word for word in sys.argv[1:] if word in ('all', 'worker')]
ONLY = [word for word in sys.argv[1:] if word not in MODES]

# passed by the raft worker at work
RUNNING = '''log-before-write log-after-write log-before-sync log-after-sync log-before-rename log-renamed
    log-after-rename log-before-recycle log-after-recycle log-before-unlink log-before-dir-sync log-spare-step log-spare-before-write
    log-spare-before-sync logthread-before-append logthread-persisted consensus-proposed consensus-committed consensus-before-compact
    consensus-compacted apply-before-batch apply-entry-done apply-before-publish store-root-replaced
    apply-after-publish apply-responded apply-after-flush apply-after-submit apply-idle compact-step
    persist-before-batch persist-after-batch persist-before-checkpoint tables-write tables-write-small tables-sync
    manifest-before-rename manifest-after-rename tables-before-sweep tables-file-removed
    persist-after-checkpoint persist-vacuum-step consensus-lease-renewed
    apply-watch-taken apply-watchers-told'''.split()
# passed when a directory with something to replay is started
STARTING = '''postmaster-memory-made load-before-keys load-after-keys log-segment-read log-before-sync
    vote-before-store vote-before-sync vote-after-store log-before-write log-after-sync apply-entry-done
    apply-before-publish persist-before-batch manifest-after-rename tables-file-removed
    consensus-before-ready postmaster-worker-ready'''.split()
# passed by the postmaster when one of its children has ended: a backend, the
# lessor
REAPING = ['postmaster-slot-reaped', 'postmaster-auxiliary-reaped']
# passed while an empty directory is initialised
INITIALISING = '''init-begin init-announced init-dirs-made init-records-written
    tables-write-small tables-sync@4 manifest-before-rename manifest-after-rename
    init-tables-made log-before-write log-before-sync log-before-rename log-renamed init-log-made vote-before-store
    vote-before-sync vote-after-store init-before-marker init-file-opened init-file-opened@2 init-before-rename
    init-after-marker'''.split()

NO_CHECKPOINT = ('persist-before-checkpoint', 'hold')

ARGS = [
    '--argon2-memory=64',
    '--argon2-iterations=1',
    '--worker-restart-pause=0',
    '--raft-log-segment-bytes=1048576',
    '--snapshot-catchup-entries=20',
    '--checkpoint-interval=150ms',
    '--lease-checkpoint-interval=1000',
]


class Admin(threading.Thread):
    """Changes users and permissions one after the other; what was acknowledged
    must be there afterwards, and at most the last besides."""

    def __init__(self, server, token, expected):
        super().__init__()
        self.client = claviger.Client(server, token=token)
        self.expected = expected  # set of users and of keys granted to r
        self.pending = None  # (set, element, added)
        self.stop = threading.Event()

    def run(self):
        for i in itertools.count():
            for add in (True, False) if i % 3 == 0 else (True,):
                if self.stop.wait(0.003):
                    return
                name = 'u%d' % len(self.expected['all'])
                try:
                    self.change(name, add, i % 2 == 0)
                except grpc.RpcError:
                    return

    def change(self, name, add, is_user):
        which = self.expected['users'] if is_user else self.expected['keys']
        if not add:
            name = next(iter(which), None)
            if name is None:
                return
        else:
            self.expected['all'].append(name)
        self.pending = (which, name, add)
        if is_user and add:
            self.client.call('Auth/UserAdd', name=name, password='p')
        elif is_user:
            self.client.call('Auth/UserDelete', name=name)
        elif add:
            self.client.call(
                'Auth/RoleGrantPermission',
                name='r',
                perm=authpb.Permission(permType=2, key=name.encode()),
            )
        else:
            self.client.call(
                'Auth/RoleRevokePermission', role='r', key=name.encode()
            )
        (which.add if add else which.discard)(name)
        self.pending = None

    def end(self):
        self.stop.set()
        self.join()
        self.client.close()

    def differences(self, client):
        found = {
            'users': {
                u
                for u in client.call('Auth/UserList').users
                if u not in ('root', 'alice')
            },
            'keys': {
                p.key.decode()
                for p in client.call('Auth/RoleGet', role='r').perm
                if not p.range_end
            },
        }
        wrong = []
        for kind in ('users', 'keys'):
            which = self.expected[kind]
            doubtful = (
                {self.pending[1]}
                if self.pending and self.pending[0] is which
                else set()
            )
            wrong += sorted((found[kind] ^ which) - doubtful)
            self.expected[kind] ^= (found[kind] ^ which) & doubtful
        self.pending = None
        return wrong


class Trial:
    """One server through all points."""

    defragments = watches = False

    def __init__(self):
        names = dict.fromkeys(
            RUNNING + STARTING + REAPING + ['postmaster-before-restart']
        )
        self.points = claviger.Points(
            [(name, 'kill') for name in names] + [NO_CHECKPOINT]
        )
        self.server = claviger.Server(args=ARGS, env=self.points.env()).start()
        access.set_up_auth(self.server)
        self.expected = {'users': set(), 'keys': set(), 'all': []}
        self.kept = []
        self.rounds = 0
        self.acknowledged = 0
        self.leases = 0
        self.renewals = 0
        self.follower = Follower(
            self.server, lambda: claviger.token_of(self.server, 'root', 'root')
        ).begin()

    def round(self, name, strike):
        """Load, strike(), and a look at what is left."""
        self.rounds += 1
        random.seed('%s %d' % (name, self.rounds))
        prefix = b'w%d/' % self.rounds
        token = claviger.token_of(self.server, 'root', 'root')
        client = claviger.Client(self.server, token=token)
        self.kept.append(
            (
                b'keep/%d' % self.rounds,
                client.put(b'keep/%d' % self.rounds, b'k').header.revision,
            )
        )
        admin = Admin(self.server, token, self.expected)
        writers = claviger.Writer(
            self.server,
            3,
            prefix=prefix,
            token=token,
            value=os.urandom(8000),
            pause=0.003,
            client=claviger.Client,
            stop_on_error=True,
        )
        large = claviger.Writer(
            self.server,
            1,
            prefix=prefix + b'l',
            token=token,
            value=os.urandom(1200000),
            pause=0.04,
            client=claviger.Client,
            stop_on_error=True,
        )
        gateway = claviger.Writer(
            self.server,
            1,
            prefix=prefix + b'j',
            token=token,
            value=b'j' * 100,
            pause=0.005,
            client=JsonClient,
            stop_on_error=True,
        )
        user = leasework.User(self.server, self.rounds, token)
        user.start()
        admin.start()
        stop = threading.Event()
        churn = []
        compactor = threading.Thread(
            target=self.compact, args=(client, stop, churn)
        )
        compactor.start()
        nputs = random.randint(10, 100)
        wait_until(
            lambda: writers.errors
            or not user.is_alive()
            or len(writers.acknowledged) >= nputs
            and user.renewals,
            60,
        )
        if self.server.process.poll() is not None or not live_children(
            self.server
        ):
            TAP.ok(
                False,
                '%s: the raft worker runs until it is killed' % name,
                open(self.server.log).read()[-4000:],
            )
        self.restarted = time.time()  # no earlier than this
        fired = strike()
        self.died = time.time()
        stop.set()
        admin.end()
        compactor.join()
        client.close()
        acknowledged = writers.end() + large.end() + gateway.end()
        user.end()
        self.leases += len(user.leases)
        self.renewals += user.renewals
        self.errors = writers.errors
        self.acknowledged += len(acknowledged)
        if (
            self.server.process is None
            or self.server.process.poll() is not None
        ):
            self.server.kill9()
            self.server.start()
        self.check(
            name, fired, token, (acknowledged, churn, user), prefix, admin
        )

    def compact(self, client, stop, churn):
        """Something to remove, all the time, but nothing that the watcher has
        not seen; notes its revisions."""
        while not stop.wait(0.02):
            try:
                churn.append(client.put(b'churn', b'x').header.revision)
                client.call('KV/Compact', revision=self.follower.last)
                if self.watches:
                    JsonClient(self.server, token=client.token).first(
                        'Watch/Watch',
                        create_request=pb.WatchCreateRequest(key=b'no'),
                    )
                if self.defragments:
                    client.call('Maintenance/Defragment')
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.OUT_OF_RANGE:
                    return
            except (OSError, ValueError, http.client.HTTPException):
                return  # the gateway was cut off

    def check(self, name, fired, token, puts, prefix, admin):
        acknowledged, churn, user = puts
        old = claviger.Client(self.server, token=token)
        client = claviger.Client(
            self.server, token=claviger.token_of(self.server, 'root', 'root')
        )
        old_token_error = error_of(lambda: old.range(b'k'))
        leases, keys, seen = leasework.state_of(client)
        wrong_leases = leasework.check(
            [user], self.restarted, self.died, leases, keys, seen
        )
        missing, _, _ = missing_of(client, acknowledged, prefix)
        gateway = JsonClient(self.server, token=client.token)
        kept = {
            kv.key: kv.mod_revision
            for kv in gateway.range(b'keep/', range_end=b'keep0').kvs
        }
        not_followed = self.follower.check(
            acknowledged + user.puts, client.range(b'k').header.revision
        )
        lost = [pair for pair in self.kept if kept.get(pair[0]) != pair[1]]
        wrong = admin.differences(client)
        alice = claviger.Client(
            self.server, token=claviger.token_of(self.server, 'alice', 'alice')
        )
        denied = error_of(lambda: alice.put(b'b', b'x'))
        allowed = error_of(lambda: alice.put(b'a', b'x'))
        client.delete(prefix, range_end=prefix[:-1] + b'0')
        leasework.revoke_long(client, leases)
        for one in (old, client, alice, gateway):
            one.close()
        problems = [
            text
            for text, value in (
                (
                    'the point did not fire, or nothing came back: %r\n%s'
                    % (self.errors, open(self.server.log).read()[-3000:]),
                    not fired,
                ),
                ('missing: %r' % missing[:3], missing or lost),
                ('the watcher: %r' % not_followed[:3], not_followed),
                ('leases: %r' % wrong_leases[:3], wrong_leases),
                ('users or permissions differ: %r' % wrong[:3], wrong),
                (
                    'the old token: %r' % (old_token_error,),
                    old_token_error != access.UNAUTHENTICATED,
                ),
                (
                    'alice beyond the permissions: %r' % (denied,),
                    denied
                    != (
                        grpc.StatusCode.PERMISSION_DENIED,
                        'etcdserver: permission denied',
                    ),
                ),
                ('alice within the permissions: %r' % (allowed,), allowed),
            )
            if value
        ]
        TAP.ok(
            not problems,
            'kill at %s: all %d acknowledged puts, and the leases and permissions, survive'
            % (name, len(acknowledged)),
            '\n'.join(problems),
        )

    # ---- what strikes ----

    def fire(self, point):
        armed = self.points.arm(point, 'kill')
        # Only a log that grows makes a new spare.  After a checkpoint it would
        # use an old segment instead.
        held = 'spare' in point and self.points.arm(*NO_CHECKPOINT)
        fired = wait_until(lambda: not os.path.exists(armed), 90, 0.001)
        self.points.disarm(armed)
        if held:
            self.points.disarm(held)
        return fired

    def all_at(self, point):
        fired = self.fire(point)
        self.server.kill9()
        return fired

    def worker_at(self, point):
        position = os.path.getsize(self.server.log)
        return self.fire(point) and claviger.wait_restart(self.server, position)

    def end_at(self, point):
        """One of its children dies, and the postmaster when it has noticed."""
        victim = (
            claviger.auxiliary(self.server, 'lessor')
            if 'auxiliary' in point
            else live_children(self.server)[-1]
        )
        armed = self.points.arm(point, 'kill')
        # a backend may end by itself first, and take the whole server with it
        with contextlib.suppress(ProcessLookupError):
            os.kill(victim, signal.SIGKILL)
        ended = wait_until(lambda: self.server.process.poll() is not None)
        self.server.kill9()
        return ended and not self.points.disarm(armed)

    def start_at(self, point):
        """Everything dies, the start dies at the point, the next start is good."""
        self.server.kill9()
        armed = self.points.arm(point, 'kill')
        try:
            self.server.start()
        except RuntimeError:
            pass
        # what is behind may come after the server is ready
        fired = wait_until(lambda: not os.path.exists(armed))
        self.server.kill9()
        self.points.disarm(armed)
        return fired

    def restart_at(self, point):
        """The worker dies, and the postmaster while it starts over."""
        armed = self.points.arm(point, 'kill')
        os.kill(raft_worker(self.server), signal.SIGKILL)
        ended = wait_until(lambda: self.server.process.poll() is not None)
        self.server.kill9()
        return ended and not self.points.disarm(armed)


def wanted(names):
    return [n for n in names if not ONLY or n in ONLY]


def check_initialising():
    """Killed in the middle of initialising: the next start does it all."""
    points = claviger.Points([(p, 'kill') for p in INITIALISING])
    for point in wanted(INITIALISING):
        server = claviger.Server(env=points.env(), args=ARGS)
        armed = points.arm(point, 'kill')
        try:
            server.start()
        except RuntimeError:
            pass
        fired = not points.disarm(armed)
        server.kill9()
        try:
            server.start()
            client = claviger.Client(server)
            ok = client.put(b'a', b'b').header.revision == 2
            client.close()
            status = server.stop()
        except Exception as error:
            ok, status = False, error
        TAP.ok(
            fired and ok and status == 0,
            'the server starts after its initialisation was killed at %s'
            % point,
            'fired: %s, put: %s, stop: %s\n%s'
            % (fired, ok, status, open(server.log).read()[-2000:]),
        )


def main():
    trial = Trial()
    turn = 0
    for seed in range(SEEDS):
        for point in wanted(RUNNING):
            for mode in MODES or [('all', 'worker')[turn % 2]]:
                strike = trial.all_at if mode == 'all' else trial.worker_at
                trial.defragments = point == 'persist-vacuum-step'
                trial.watches = point == 'apply-watch-taken'
                trial.round(
                    '%s, %s'
                    % (point, 'everything' if mode == 'all' else 'raft worker'),
                    lambda: strike(point),
                )
            turn += 1
        trial.defragments = trial.watches = False
        for point in wanted(REAPING):
            trial.round(point, lambda: trial.end_at(point))
        for point in wanted(STARTING):
            trial.round(
                '%s, at the start' % point, lambda: trial.start_at(point)
            )
        if wanted(['postmaster-before-restart']):
            trial.round(
                'postmaster-before-restart',
                lambda: trial.restart_at('postmaster-before-restart'),
            )
        turn += len(RUNNING) + 1
    trial.follower.end()
    TAP.ok(
        ONLY
        or trial.leases > trial.rounds / 2
        and trial.renewals > trial.rounds / 8
        and trial.follower.streams > trial.rounds,
        'the load was sufficient: %d leases, %d renewals, %d events in %d watch streams'
        % (
            trial.leases,
            trial.renewals,
            trial.follower.events,
            trial.follower.streams,
        ),
    )
    TAP.equal(trial.server.stop(), 0, 'the server shuts down cleanly')
    print(
        '# %d rounds, %d puts acknowledged'
        % (trial.rounds, trial.acknowledged),
        flush=True,
    )
    check_initialising()
    TAP.done()


main()
