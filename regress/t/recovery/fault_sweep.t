#!/usr/bin/python3
# check-long: no asan
# check-long: run LONG=1 worker tables postmaster
# check-long: run LONG=1 backends
# check-long: run SCALE=34 start init
"""The nth allocation, write, sync or send of a fixed scenario (keys, users,
leases, watches, over gRPC and the JSON gateway) fails, for many n: each request
ends with an answer or an error, what must be refused never succeeds, what was
acknowledged is there afterwards, nothing hangs, and no slot or descriptor is
lost.  The same holds if a call fails while the tables make a checkpoint or move
a run, and they write nothing after a failed sync.

A sweep in a running server tries 12 evenly spread values of n, and a sweep over
starts a quarter as many.  SCALE multiplies that number, and LONG=1 tries every
n.  Arguments select the sweeps whose names contain one of them, such as
"worker".
"""
import contextlib
import http.client
import os
import re
import signal
import struct
import sys
import time

import grpc

import claviger
from claviger import error_of, live_children, pb, raft_worker, wait_until
from claviger.auth import access, certs
from claviger.client.jsonclient import JsonClient
from claviger.workload.writer import missing_of

TAP = claviger.Tap()
SAMPLES = claviger.scaled(12)
ONLY = sys.argv[1:]
SHIM = os.path.join(claviger.BUILDDIR, 'fault', 'failnth.so')
ARGS = [
    '--argon2-memory=64',
    '--argon2-iterations=1',
    '--worker-restart-pause=0',
    '--raft-log-segment-bytes=1048576',
    '--checkpoint-interval=100ms',
    '--snapshot-catchup-entries=20',
    '--max-connections=12',
]
# kind, errno and how many calls fail.  (Berkeley DB tries a failed write once
# more, in another way.)
KINDS = {
    'allocation': (1, 12, 1),
    'write': (2, 28, 1),
    'half write': (2, 28, 1),
    'writes from here on': (2, 28, 1 << 30),
    'sync': (3, 5, 1),
    'send': (4, 104, 1),
    'write with EIO': (2, 5, 1),
    # ENOSPC is the error after which a write is repeated, but a sync must
    # not be
    'sync with ENOSPC': (5, 28, 1),
    'name with ENOSPC': (6, 28, 1),
    'name with EIO': (6, 5, 1),
}
# what is answered is answered long before, unless the machine is starved
HANG_SECONDS = 60
DENIED = (grpc.StatusCode.PERMISSION_DENIED, 'etcdserver: permission denied')


class Control:
    """The shim's words; see failnth.c."""

    FIELDS = (
        'kind',
        'pid',
        'spared0',
        'spared1',
        'spared2',
        'spared3',
        'nth',
        'times',
        'error',
        'is_half',
        'count',
        'fired',
        'fired_pid',
        'after_failed_sync',
    )

    def __init__(self, directory):
        self.path = os.path.join(directory, 'failnth')
        with open(self.path, 'wb') as file:
            file.write(bytes(4 * len(self.FIELDS)))

    def env(self):
        return {'LD_PRELOAD': SHIM, 'FAILNTH_CONTROL': self.path}

    def write(self, first, *words):
        with open(self.path, 'r+b', buffering=0) as file:
            file.seek(4 * self.FIELDS.index(first))
            file.write(struct.pack('<%dI' % len(words), *words))

    def read(self, name):
        with open(self.path, 'rb') as file:
            file.seek(4 * self.FIELDS.index(name))
            return struct.unpack('<I', file.read(4))[0]

    def arm(self, what, nth, pid=0, spared=()):
        kind, error, times = KINDS[what]
        spared = (list(spared) + [0] * 4)[:4]
        self.write('kind', 0)
        self.write(
            'pid',
            pid,
            *spared,
            nth,
            times,
            error,
            what == 'half write',
            0,
            0,
            0,
        )
        self.write('kind', kind)

    def disarm(self):
        """(calls counted, whether one failed)."""
        self.write('kind', 0)
        return self.read('count'), self.read('fired') > 0


class Sweep:
    """One server under one kind of fault after the other."""

    def __init__(self):
        self.control = Control(claviger.TMP)
        self.server = claviger.Server(args=ARGS, env=self.control.env()).start()
        access.set_up_auth(self.server)
        self.acknowledged = []
        self.gone = []  # keys whose lease was revoked
        self.users = {'root', 'alice'}
        self.doubtful = set()
        self.turn = 0
        self.problems = []
        self.restarts = 0

    # ---- the scenario: every request of it may fail, none may do what it must not ----

    def call(self, name, fn, want=None):
        """The answer, or None for an error."""
        try:
            answer = fn()
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
                self.problems.append('%s hung' % name)
            return None
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, TimeoutError):
                self.problems.append('%s hung' % name)
            return None  # the gateway's connection was cut off
        if want is not None:
            self.problems.append('%s was allowed' % name)
        return answer

    def scenario(self):
        self.turn += 1
        t, n = HANG_SECONDS, self.turn
        login = lambda user, password: self.call(
            'login of ' + user,
            lambda: claviger.token_of(self.server, user, password, t),
        )
        self.call(
            'login with a wrong password',
            lambda: claviger.token_of(self.server, 'root', 'wrong', t),
            DENIED,
        )
        root = claviger.Client(
            self.server, token=login('root', 'root') or 'none.1'
        )
        alice = claviger.Client(
            self.server, token=login('alice', 'alice') or 'none.1'
        )
        nobody = claviger.Client(self.server)
        for key, value in (
            (b's/%d/a' % n, b'x'),
            (b's/%d/b' % n, b'y' * 70000),
        ):
            revision = self.call(
                'put', lambda: root.put(key, value, timeout=t).header.revision
            )
            if revision:
                self.acknowledged.append((key, revision))
        txn = self.call(
            'txn',
            lambda: root.call(
                'KV/Txn',
                success=[
                    pb.RequestOp(
                        request_put=pb.PutRequest(key=b's/%d/t' % n, value=b'z')
                    )
                ],
                timeout=t,
            ),
        )
        if txn:
            self.acknowledged.append((b's/%d/t' % n, txn.header.revision))
        self.leases(root, alice, t)
        self.gateway(root, alice, t)
        self.watches(
            root, alice, self.acknowledged[-1][1] if self.acknowledged else 1
        )
        self.call(
            'put without a token',
            lambda: nobody.put(b'a', b'x', timeout=t).header.revision,
            DENIED,
        )
        self.call(
            'put beyond the permissions',
            lambda: alice.put(b'b', b'x', timeout=t).header.revision,
            DENIED,
        )
        self.call(
            'range beyond the permissions',
            lambda: alice.range(b'\0', timeout=t, range_end=b'\0'),
            DENIED,
        )
        self.call(
            'user add without the right',
            lambda: alice.call(
                'Auth/UserAdd', timeout=t, name='evil', password='x'
            ),
            DENIED,
        )
        self.call(
            'range',
            lambda: root.range(b's/', timeout=t, range_end=b's0', limit=100),
        )
        name = 'u%d' % n
        self.doubtful.add(name)
        if self.call(
            'user add',
            lambda: root.call(
                'Auth/UserAdd', timeout=t, name=name, password='p'
            ),
        ):
            self.doubtful.discard(name)
            self.users.add(name)
        self.call(
            'grant',
            lambda: root.call(
                'Auth/UserGrantRole', timeout=t, user=name, role='r'
            ),
        )
        self.call(
            'compact',
            lambda: root.call(
                'KV/Compact',
                revision=max([1] + [r for _, r in self.acknowledged[-1:]]),
                timeout=t,
            ),
        )
        for client in (root, alice, nobody):
            client.close()

    def leases(self, root, alice, t):
        key = b's/%d/l' % self.turn
        lease = self.call(
            'lease grant',
            lambda: root.call('Lease/LeaseGrant', TTL=100, timeout=t),
        )
        if lease is None:
            return
        hangs = self.call(
            'put with a lease',
            lambda: root.call(
                'KV/Put', key=key, value=b'l', lease=lease.ID, timeout=t
            ),
        )
        renewed = self.call(
            'keepalive',
            lambda: root.stream('Lease/LeaseKeepAlive', ID=lease.ID, timeout=t),
        )
        if renewed and renewed[0].TTL != 100:
            self.problems.append(
                'a lease of 100 s was renewed with %d' % renewed[0].TTL
            )
        rest = self.call(
            'time to live',
            lambda: root.call(
                'Lease/LeaseTimeToLive', ID=lease.ID, keys=True, timeout=t
            ),
        )
        if rest and hangs and list(rest.keys) != [key]:
            self.problems.append('%r hang on the lease' % list(rest.keys))
        revoke = lambda client: client.call(
            'Lease/LeaseRevoke', ID=lease.ID, timeout=t
        )
        if hangs:
            self.call(
                'revoke beyond the permissions', lambda: revoke(alice), DENIED
            )
        if self.call('revoke', lambda: revoke(root)):
            self.gone.append(key)

    def gateway(self, root, alice, t):
        json_root, json_alice = [
            JsonClient(self.server, token=c.token) for c in (root, alice)
        ]
        key = b's/%d/j' % self.turn
        revision = self.call(
            'put in JSON',
            lambda: json_root.put(key, b'j', timeout=t).header.revision,
        )
        if revision:
            self.acknowledged.append((key, revision))
        self.call(
            'range in JSON',
            lambda: json_root.range(
                b's/', timeout=t, range_end=b's0', limit=10
            ),
        )
        self.call(
            'put in JSON beyond the permissions',
            lambda: json_alice.put(b'b', b'x', timeout=t).header.revision,
            DENIED,
        )
        self.call(
            'range in JSON beyond the permissions',
            lambda: json_alice.range(b'\0', timeout=t, range_end=b'\0'),
            DENIED,
        )
        for client in (json_root, json_alice):
            client.close()

    def watches(self, root, alice, revision):
        """One that has something to tell, and one beyond the permissions."""
        for client, may in ((root, True), (alice, False)):
            stream = claviger.Stream(client)
            stream.send(
                create_request=pb.WatchCreateRequest(
                    key=b's/', range_end=b's0', start_revision=revision
                )
            )
            answers = []
            end = time.time() + HANG_SECONDS
            while time.time() < end and not any(
                a.events or a.canceled for a in answers
            ):
                answer = stream.get(0.01)
                if answer is not None:
                    answers.append(answer)
                elif stream.is_over.is_set() and stream.answers.empty():
                    break
            else:
                if time.time() >= end:
                    self.problems.append('watch hung')
            told = [e for a in answers for e in a.events]
            if told and not may:
                self.problems.append(
                    'a watch beyond the permissions was told %r'
                    % told[0].kv.key
                )
            if told and told[0].kv.mod_revision < revision:
                self.problems.append(
                    'a watch from %d was told of %d'
                    % (revision, told[0].kv.mod_revision)
                )
            stream.close()

    # ---- what holds afterwards ----

    def come_back(self, worker, position, must_end=False):
        """Ready again, whoever had to start over.  worker: the one that was
        hit, None if somebody else was.  On a busy machine it may take its time
        from its last words in the log to its end, and the postmaster to notice.
        """
        last_words = lambda: re.search(
            r'raft worker (PANIC|FATAL):', self.server.log_since(position)
        )
        if worker:
            wait_until(
                lambda: last_words()
                or worker not in live_children(self.server),
                0.03,
            )
            if must_end or last_words():
                wait_until(lambda: worker not in live_children(self.server), 60)
            if worker not in live_children(self.server):
                self.restarts += 1
                claviger.wait_restart(self.server, position)
        if self.server.process.poll() is not None:
            self.server.kill9()
            self.server.start()

    def check(self, whole=False):
        """A worker that was hit may still be on its way out."""
        end = time.monotonic() + 60 * claviger.SLOW
        while True:
            worker = (live_children(self.server) or [None])[0]
            try:
                return self.look(whole)
            except grpc.RpcError as error:
                # with the worker go the tokens
                began_again = (
                    error.code() == grpc.StatusCode.UNAUTHENTICATED
                    and worker not in live_children(self.server)
                )
                if time.monotonic() > end or not (
                    began_again or error.code() == grpc.StatusCode.UNAVAILABLE
                ):
                    raise
                time.sleep(0.2)
                wait_until(
                    lambda: self.server.process.poll() is not None
                    or self.server.state() == 'ready'
                )
                self.come_back(None, 0)

    def look(self, whole):
        client = claviger.Client(
            self.server, token=claviger.token_of(self.server, 'root', 'root')
        )
        missing, gaps, found = missing_of(
            client,
            self.acknowledged if whole else self.acknowledged[-3:],
            b's/' if whole else b's/%d/' % self.turn,
        )
        users = set(client.call('Auth/UserList').users)
        alice = claviger.Client(
            self.server, token=claviger.token_of(self.server, 'alice', 'alice')
        )
        if whole:
            mine = missing
        else:
            mine = [m for m in missing if m[0].startswith(b's/%d/' % self.turn)]
        if mine:
            self.problems.append('acknowledged and not there: %r' % mine[:3])
        back = [
            key
            for key in (self.gone if whole else self.gone[-1:])
            if key in found
        ]
        if back:
            self.problems.append('on a revoked lease and there: %r' % back[:3])
        if (users ^ self.users) - self.doubtful:
            self.problems.append(
                'users: %r' % sorted((users ^ self.users) - self.doubtful)[:3]
            )
        self.users |= users & self.doubtful
        self.doubtful.clear()
        denied = error_of(lambda: alice.put(b'b', b'x'))
        if denied != DENIED:
            self.problems.append('alice beyond the permissions: %r' % (denied,))
        if error_of(lambda: alice.put(b'a', b'x')):
            self.problems.append('alice within the permissions')
        client.close()
        alice.close()

    def targets(self, whom):
        worker = raft_worker(self.server)
        if whom == 'worker':
            return {'pid': worker}
        return {'spared': (self.server.process.pid, worker)}

    def numbers(self, total, share=1):
        if claviger.LONG or total <= SAMPLES // share:
            return range(1, total + 1)
        n = max(1, SAMPLES // share)
        return sorted({1 + (2 * i + 1) * total // (2 * n) for i in range(n)})

    def report(self, name, numbers, fired, total):
        if self.control.read('after_failed_sync'):
            self.problems.append(
                'the tables were synced or changed after a failed sync'
            )
            self.control.write('after_failed_sync', 0)
        TAP.ok(
            not self.problems and fired > 0,
            '%s: with %d of %d calls failing and %d restarts, each request is answered '
            'or refused, and no data is lost'
            % (name, fired, total, self.restarts),
            '\n'.join(self.problems[:10]) or 'no fault fired',
        )
        self.problems = []
        self.restarts = 0

    def settle(self, whom):
        """Wait for the background work of a scenario, unless the fault has
        struck: the raft worker writes a checkpoint, and the backends exit."""
        has_fired = lambda: self.control.read('fired') > 0
        checkpoints = lambda: claviger.metric(
            self.server, 'claviger_checkpoints_total'
        )
        if whom != 'worker':
            wait_until(
                lambda: has_fired() or len(claviger.children(self.server)) == 1
            )
        elif not has_fired():
            # the fault may strike during any of these requests
            with contextlib.suppress(
                grpc.RpcError, OSError, http.client.HTTPException
            ):
                before = checkpoints()
                token = claviger.token_of(self.server, 'root', 'root')
                with contextlib.closing(
                    claviger.Client(self.server, token=token)
                ) as root:
                    root.put(b'checkpoint', b'x')
                assert wait_until(
                    lambda: has_fired() or checkpoints() > before, 60, 0.03
                ), 'no checkpoint'

    def run(self, whom, what):
        """A fault in a running server."""
        self.control.arm(what, 0, **self.targets(whom))
        self.scenario()
        self.settle(whom)
        total, _ = self.control.disarm()
        fired = 0
        for nth in self.numbers(total):
            worker = raft_worker(self.server)
            position = os.path.getsize(self.server.log)
            self.control.arm(what, nth, **self.targets(whom))
            self.scenario()
            self.settle(whom)
            did = self.control.disarm()[1]
            fired += did
            self.come_back(
                worker if did and whom == 'worker' else None,
                position,
                what == 'sync',
            )
            before = len(self.problems)
            if did and what == 'sync' and worker in live_children(self.server):
                self.problems.append(
                    'a sync failed and the raft worker went on'
                )
            self.check()
            self.problems[before:] = [
                'n = %d: %s' % (nth, p) for p in self.problems[before:]
            ]
            if self.problems and len(self.problems) > 5:
                break
        self.report('%s of %s' % (what, whom), None, fired, total)

    def run_tables(self, what):
        """A fault during a Defragment, which finishes the last run, moves the
        runs and makes a checkpoint.  The next start reads what was written."""
        server = claviger.Server(
            args=ARGS + ['--checkpoint-interval=1h'], env=self.control.env()
        ).start()
        values = {}

        def defragment(nth):
            with contextlib.closing(claviger.Client(server)) as client:
                client.call('Maintenance/Defragment')
                for key in b't/%d' % nth, b't/large', b't/large':
                    values[key] = os.urandom(20000 if key == b't/large' else 10)
                    revision = client.put(key, values[key]).header.revision
                client.call('KV/Compact', revision=revision)
                self.control.arm(what, nth, pid=raft_worker(server))
                response = self.call(
                    'defragment',
                    lambda: client.call(
                        'Maintenance/Defragment', timeout=HANG_SECONDS
                    ),
                )
            count, did = self.control.disarm()
            self.restarts += response is None
            if did and 'sync' in what and response is not None:
                self.problems.append(
                    'n = %d: a sync failed and the raft worker went on' % nth
                )
            if what in ('half write', 'name with ENOSPC') and response is None:
                self.problems.append('n = %d: the call was not repeated' % nth)
            server.kill9()
            with contextlib.closing(claviger.Client(server.start())) as client:
                if {
                    kv.key: kv.value
                    for kv in client.range(b't/', range_end=b't0').kvs
                } != values:
                    self.problems.append('n = %d: the keys differ' % nth)
            return count, did

        # from the second time on, there is also an older run
        total = [defragment(0) for _ in range(2)][-1][0]
        fired = sum(
            defragment(nth)[1]
            for nth in self.numbers(total, 1 if 'sync' in what else 3)
        )
        server.kill9()
        self.report('%s of the tables' % what, None, fired, total)

    def run_start(self, what, is_empty):
        """A fault while a server starts: in an empty directory, or with
        something to replay."""
        server = self.server
        if is_empty:
            server = claviger.Server(args=ARGS, env=self.control.env())
        total = fired = 0
        numbers = [0]
        while numbers:
            nth = numbers.pop(0)
            if is_empty:
                server.kill9()
                server = claviger.Server(args=ARGS, env=self.control.env())
            else:
                self.scenario()
                server.kill9()
            position = (
                os.path.getsize(server.log) if os.path.exists(server.log) else 0
            )
            self.control.arm(what, nth)
            server.launch()
            wait_until(
                lambda: server.process.poll() is not None
                or self.is_serving(server, position),
                HANG_SECONDS,
            )
            started = server.process.poll() is None and self.is_serving(
                server, position
            )
            if not started and server.process.poll() is None:
                self.problems.append('n = %d: neither started nor ended' % nth)
            count, did = self.control.disarm()
            fired += did
            if nth == 0:
                total = count
                numbers = list(self.numbers(total, 4))
            if not started:
                self.restarts += 1
                text = open(server.log).read()[position:]
                if (
                    'FATAL' not in text
                    and 'PANIC' not in text
                    and 'out of memory' not in text
                ):
                    self.problems.append(
                        'n = %d: it ended and did not say why: %s'
                        % (nth, text[-500:])
                    )
                server.kill9()
                try:
                    server.start()
                except RuntimeError:
                    self.problems.append(
                        'n = %d: it does not start afterwards: %s'
                        % (nth, open(server.log).read()[position:])
                    )
                    break
            if is_empty:
                if self.revision_of_empty(server) != 1:
                    self.problems.append(
                        'n = %d: a new server with a past' % nth
                    )
            else:
                self.check()
        if is_empty:
            server.kill9()
        self.report(
            '%s while %s'
            % (
                what,
                (
                    'an empty directory is initialised'
                    if is_empty
                    else 'a server starts over'
                ),
            ),
            None,
            fired,
            total,
        )

    @staticmethod
    def is_serving(server, position):
        """A server whose tables wait for space keeps serving, even if it cannot
        say so in its pid file."""
        text = server.log_since(position)
        return (
            server.state() == 'ready'
            or 'ready to serve' in text
            and 'claviger.pid: No space' in text
        )

    @staticmethod
    def revision_of_empty(server):
        """What was hit behind may only now begin again."""
        end = time.monotonic() + 60 * claviger.SLOW
        while True:
            client = claviger.Client(server)
            try:
                return client.range(b'a').header.revision
            except grpc.RpcError as error:
                if (
                    error.code() != grpc.StatusCode.UNAVAILABLE
                    or time.monotonic() > end
                ):
                    raise
                time.sleep(0.1)
            finally:
                client.close()

    def run_postmaster(self):
        """An allocation of the postmaster while it reloads settings and
        certificates, takes connections, starts the lessor again, and starts
        everything over."""
        cert, key = certs.self_signed(claviger.TMP)
        server = claviger.Server(
            scheme='https',
            args=ARGS + ['--cert-file', cert, '--key-file', key],
            env=self.control.env(),
        ).start()
        acknowledged = []

        def write():
            client = claviger.Client(server, ca=cert)
            try:
                key = b'p/%d' % len(acknowledged)
                acknowledged.append(
                    (
                        key,
                        client.put(
                            key, b'x', timeout=HANG_SECONDS
                        ).header.revision,
                    )
                )
                return True
            except grpc.RpcError as error:
                if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
                    self.problems.append('put hung')
                return False
            finally:
                client.close()

        def has_ended():
            return server.process.poll() is not None

        def find_lessor():
            try:
                return claviger.auxiliary(server, 'lessor')
            except OSError:
                return None  # the postmaster has ended

        def act(turn):
            """What the postmaster does, as far as it lives.  (A lessor that
            dies again and again is started after longer and longer pauses.)"""
            position = os.path.getsize(server.log)
            os.utime(cert)  # or the reload would keep the TLS context
            os.kill(server.process.pid, signal.SIGHUP)
            wait_until(
                lambda: has_ended()
                or re.search('reloaded', server.log_since(position))
            )
            write()
            lessor = find_lessor()
            if lessor and turn in (0, 4, 8) and not has_ended():
                os.kill(lessor, signal.SIGKILL)
                wait_until(
                    lambda: has_ended() or find_lessor() not in (None, lessor)
                )
            worker = live_children(server)[:1]
            if worker and not has_ended():
                position = os.path.getsize(server.log)
                os.kill(worker[0], signal.SIGKILL)
                claviger.wait_restart(server, position)

        self.control.arm('allocation', 0, pid=server.process.pid)
        act(0)
        total, _ = self.control.disarm()
        fired = 0
        for turn, nth in enumerate(self.numbers(total)):
            position = os.path.getsize(server.log)
            before = len(self.problems)
            self.control.arm('allocation', nth, pid=server.process.pid)
            act(turn)
            fired += self.control.disarm()[1]
            if has_ended():
                self.restarts += 1
                text = server.log_since(position)
                if 'FATAL' not in text:
                    self.problems.append(
                        'it ended and did not say why: %s' % text[-500:]
                    )
                if not wait_until(
                    lambda: not claviger.group_lives(
                        server.process.pid, server.data
                    )
                ):
                    self.problems.append('it ended and left children')
                server.kill9()
                server.start()
            # whether it has ended or gone on: everything is there and works
            if not wait_until(write):
                self.problems.append('no put afterwards')
            if not wait_until(find_lessor):
                self.problems.append('no lessor afterwards')
            self.problems[before:] = [
                'n = %d: %s' % (nth, p) for p in self.problems[before:]
            ]
            if len(self.problems) > 5:
                break
        client = claviger.Client(server, ca=cert)
        # the signer may have died of the last fault, and be starting again
        if wait_until(lambda: error_of(lambda: client.range(b'p/')) is None):
            missing = missing_of(client, acknowledged, b'p/')[0]
        else:
            missing = []
            self.problems.append(
                'no range afterwards: %s' % open(server.log).read()[-2000:]
            )
        client.close()
        if missing:
            self.problems.append('acknowledged and not there: %r' % missing[:3])
        if server.stop() != 0:
            self.problems.append('did not stop in order')
        self.report('allocation of the postmaster', None, fired, total)

    def check_slots(self):
        token = claviger.token_of(self.server, 'root', 'root')
        TAP.ok(
            claviger.only_worker_left(self.server),
            'all backends have exited after the sweeps',
        )
        clients = [claviger.Client(self.server, token=token) for _ in range(12)]
        errors = [
            e
            for e in (error_of(lambda: c.put(b'slots', b'x')) for c in clients)
            if e
        ]
        TAP.equal(
            errors, [], 'all connection slots can be used after the sweeps'
        )
        for client in clients:
            client.close()


def main():
    if (
        b'__asan_init' in open(claviger.program('claviger'), 'rb').read()
        or b'__tsan_init' in open(claviger.program('claviger'), 'rb').read()
    ):
        print('1..0 # SKIP sanitizers have an allocator of their own')
        return
    if not os.path.exists(SHIM):
        sys.exit('%s is not built' % SHIM)
    sweep = Sweep()
    sweeps = [
        (
            '%s of %s' % (what, whom),
            lambda whom=whom, what=what: sweep.run(whom, what),
        )
        for whom, what in (
            ('worker', 'allocation'),
            ('worker', 'write'),
            ('worker', 'half write'),
            ('worker', 'writes from here on'),
            ('worker', 'sync'),
            ('backends', 'allocation'),
            ('backends', 'send'),
        )
    ]
    sweeps += [
        ('%s of tables' % what, lambda what=what: sweep.run_tables(what))
        for what in (
            'sync with ENOSPC',
            'name with ENOSPC',
            'name with EIO',
            'half write',
            'write with EIO',
            'allocation',
        )
    ]
    sweeps += [('allocation of postmaster', sweep.run_postmaster)]
    sweeps += [
        ('%s at start' % what, lambda what=what: sweep.run_start(what, False))
        for what in ('allocation', 'writes from here on', 'sync')
    ]
    sweeps += [
        ('%s at init' % what, lambda what=what: sweep.run_start(what, True))
        for what in ('allocation', 'writes from here on', 'half write', 'sync')
    ]
    for name, run in sweeps:
        if not ONLY or any(o in name for o in ONLY):
            start = time.time()
            run()
            print('# %s: %.1f s' % (name, time.time() - start), flush=True)
    sweep.check(True)
    TAP.equal(
        sweep.problems,
        [],
        'all %d acknowledged puts are present after the sweeps'
        % len(sweep.acknowledged),
    )
    sweep.check_slots()
    TAP.equal(sweep.server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
