#!/usr/bin/python3
# check-long: only
# check-long: no asan
# check-long: alone
"""Three members in cgroups of 128, 384 and 1024 MiB, with default settings,
encryption and modules.

Each kind of pressure is applied alone, and then all of them together.  The
kernel must kill no process, probes must answer, and root must be able to delete
and compact.  Arguments: other sizes, and --requests, --tables or --sockets for
that part alone.  Only cgroups v2 counts sockets (regress/run-in-vm).
"""
import collections
import concurrent.futures
import http.client
import json
import os
import re
import resource
import socket
import ssl
import sys
import threading
import time
import urllib.request

import grpc

import claviger
from claviger import wait_until
from claviger.client import console, rawgrpc, socketflood
from claviger.client.rpc import padded_txn
from claviger.faults import cgroup
from claviger.faults.cgroup import MIB
from claviger.storage import encryption, volumes

TAP = claviger.Tap()
ALL = dict(key=b'/', range_end=b'0')
NO_SPACE = 'database space exceeded'


DEFAULTS = ['--auth-token-ttl=36000']


def attempt(work):
    """'ok', or the text of the error."""
    try:
        work()
        return 'ok'
    except grpc.RpcError as error:
        return error.details()[:70]
    except (
        rawgrpc.Failed,
        console.Refused,
        http.client.IncompleteRead,
        OSError,
        EOFError,
    ) as error:
        return str(error)[:70]


def in_parallel(n, work):
    """Count the outcomes of work(0) to work(n - 1)."""
    with concurrent.futures.ThreadPoolExecutor(n) as pool:
        return collections.Counter(
            pool.map(lambda i: attempt(lambda: work(i)), range(n))
        )


def unplanned_deaths(log):
    """The lines about dead processes.  An evicted backend that is busy, say
    with a sort, is killed by design (internals/design/overload.md)."""
    evicted = re.findall(
        r'killing process (\d+): it has not exited since its eviction', log
    )
    planned = tuple(
        'backend %s was terminated by signal 9' % pid for pid in evicted
    )
    return [
        line
        for line in re.findall(r'.*(?:terminated by signal|PANIC).*', log)
        if not line.endswith(planned)
    ]


class Trial(claviger.Cluster):
    """The first member gets the pressure from clients, and the last one has to
    catch up."""

    def __init__(self, mib):
        super().__init__(peer_tls=True, defaults=DEFAULTS)
        self.mib = mib
        # a full server of 128 MiB has 12 slots, and the test itself needs some
        # of them
        self.nreaders = 12 if mib > 128 else 10
        self.peak = (0,)
        self.failed_probes = []
        self.is_over = threading.Event()
        self.cgroups = [cgroup.Cgroup(mib) for _ in self]
        for member, group in zip(self, self.cgroups):
            member.prefix = group.prefix
            member.console_port, member.tls_port = (
                claviger.free_port(),
                claviger.free_port(),
            )
            member.args += [
                '--listen-client-urls=%s,https://127.0.0.1:%d'
                % (member.url, member.tls_port),
                '--cert-file=%s/server.crt' % self.certificates,
                '--key-file=%s/server.key' % self.certificates,
                '--listen-console=postgresql://127.0.0.1:%d'
                % member.console_port,
                '--encryption-key-file='
                + encryption.key_file(encryption.master_key()),
                '--modules=auth_delay; audit_log file=%s/audit only=logins,denied,auth'
                % member.dir,
            ]
        self.start()
        self.enable_auth()
        self[0].call('Auth/RoleAdd', name='app')
        self[0].call(
            'Auth/RoleGrantPermission', name='app', perm=dict(permType=2, **ALL)
        )
        self.tokens = [self.add_user('app%d' % i) for i in range(2)]
        self.tls = ssl.create_default_context(
            cafile=self.certificates + '/ca.crt'
        )
        for observer in (self.sample, self.probe):
            threading.Thread(target=observer, daemon=True).start()

    def add_user(self, name):
        self[0].call('Auth/UserAdd', name=name, password='pw')
        self[0].call('Auth/UserGrantRole', user=name, role='app')
        return self[0].login(name, 'pw')

    def sample(self):
        while not self.is_over.wait(0.05):
            self.peak = max(
                [self.peak] + [group.usage() for group in self.cgroups], key=sum
            )

    def probe(self):
        while not self.is_over.wait(1):
            outcome = attempt(
                lambda: urllib.request.urlopen(
                    self[0].url + '/livez', timeout=15
                ).close()
            )
            self.failed_probes += [outcome] * (outcome != 'ok')

    def call_anew(self, method, n=1, member=0, **fields):
        """Make n calls of an application on a new connection."""
        client = claviger.Client(self[member], token=self.tokens[0])
        try:
            for _ in range(n):
                client.call(method, **fields)
        finally:
            client.close()

    def check(self, name, pressure):
        self.peak, self.failed_probes, began = (0,), [], time.monotonic()
        outcome = pressure()
        print(
            '# %s: peak %d MiB %s, %d s; %s'
            % (
                name,
                sum(self.peak),
                self.peak,
                time.monotonic() - began,
                outcome,
            )
        )
        deaths = [
            line
            for member in self
            for line in unplanned_deaths(member.log_text())
        ]
        if not TAP.equal(
            (
                [group.kills() for group in self.cgroups],
                deaths,
                self.failed_probes,
            ),
            ([0, 0, 0], [], []),
            '%d MiB, %s: no process dies unexpectedly, and probes answer'
            % (self.mib, name),
        ):
            print(self.logs(), file=sys.stderr)
        return outcome

    # ---- the kinds of pressure ----

    def fill(self, value_bytes, nkeys=1 << 30):
        """Write through the second member until it refuses.  Returns the number
        of versions."""
        batch = max(1, min(128, 500000 // value_bytes))
        value = os.urandom(value_bytes)
        n = nfailed = 0
        while nfailed < 20:
            puts = [
                dict(
                    request_put=dict(
                        key=b'/data/%010d' % ((n + i) % nkeys), value=value
                    )
                )
                for i in range(batch)
            ]
            outcome = attempt(lambda: self[1].call('KV/Txn', success=puts))
            if NO_SPACE in outcome:
                return n
            n, nfailed = (n + batch, 0) if outcome == 'ok' else (n, nfailed + 1)
        raise RuntimeError(outcome + '\n' + self.logs())

    def connections(self, meanwhile=lambda: None):
        """More watching TLS connections than fit."""
        held, outcomes = [], collections.Counter()

        def watch():
            held.append(rawgrpc.Connection(self[0].tls_port, self.tls))
            rawgrpc.Call(
                held[-1],
                'Watch/Watch',
                self.tokens[len(held) % 2],
                create_request=dict(key=b'/w'),
            ).next()

        while outcomes.total() - outcomes['ok'] < 10:
            outcomes[attempt(watch)] += 1
        result = meanwhile()
        for connection in held:
            connection.close()
        return outcomes, result

    def logins(self):
        return in_parallel(
            40,
            lambda i: self.call_anew(
                'Auth/Authenticate', name='app0', password='pw'
            ),
        )

    def uploads(self):
        """Large writes at all members, which store almost nothing."""
        txn = padded_txn(b'/up', 1400000)
        return in_parallel(
            30, lambda i: self.call_anew('KV/Txn', 2, max(0, i % 6 - 3), **txn)
        )

    def ranges(self):
        return in_parallel(
            self.nreaders,
            lambda i: self.call_anew(
                'KV/Range',
                limit=(self.mib // 2 if i else 0),
                sort_target=i % 2 * 3,
                **ALL,
            ),
        )

    def gateway(self):
        def read(i):
            body = json.dumps(
                dict(
                    key=claviger.b64('/'),
                    range_end=claviger.b64('0'),
                    limit=10 << 2 * i,
                )
            ).encode()
            urllib.request.urlopen(
                urllib.request.Request(
                    self[0].url + '/v3/kv/range',
                    body,
                    {'Authorization': self.tokens[0]},
                ),
                timeout=60,
            ).read()

        return in_parallel(4, read)

    def unread(self):
        """Clients ask for responses and past events and read nothing, while
        another one needs memory."""
        held = [rawgrpc.Connection(self[0].port) for _ in range(8)]
        for connection in held:
            for _ in range(20):
                rawgrpc.Call(
                    connection,
                    'KV/Range',
                    self.tokens[1],
                    is_stalled=True,
                    limit=40,
                    **ALL,
                )
                rawgrpc.Call(
                    connection,
                    'Watch/Watch',
                    self.tokens[1],
                    is_stalled=True,
                    create_request=dict(
                        start_revision=self.first_revision, **ALL
                    ),
                )
        time.sleep(3)
        outcome = attempt(lambda: self.call_anew('KV/Range', limit=40, **ALL))
        for connection in held:
            connection.close()
        return outcome

    def sockets(self, token=None):
        """As many connections as fit fill their sockets.  Then more do so,
        which have to wait for a backend."""
        port = self[0].port
        held = [
            socketflood.fill_buffers(port, token)
            for _ in range(
                int(claviger.metric(self[0], 'claviger_max_connections'))
            )
        ]
        held += [socketflood.connect(port) for _ in range(3 * self.mib)]
        for sock in held[-3 * self.mib :]:
            attempt(
                lambda: sock.send(
                    socketflood.request('POST /v3/watch', bytes(200000)),
                    socket.MSG_DONTWAIT,
                )
            )
        outcome = attempt(lambda: self.call_anew('KV/Range', limit=40, **ALL))
        for sock in held:
            sock.close()
        return outcome

    def queries(self):
        def sort(_):
            client = console.Client(self[0], password=claviger.ROOT_PASSWORD)
            try:
                client.ask(
                    'SELECT length(value) FROM keys ORDER BY value, key DESC'
                )
            finally:
                client.close()

        return in_parallel(4, sort)

    def snapshot(self):
        def save():
            client = claviger.Client(self[0])
            # the responses are not parsed, so that the client keeps up
            for _ in client.channel.unary_stream(
                '/etcdserverpb.Maintenance/Snapshot'
            )(b'', 300, [('token', self.token)]):
                pass
            client.close()

        return attempt(save)

    def catch_up(self):
        """The last member returns after a kill, and lacks all data."""
        self[2].kill9()
        n = self.fill(50000)
        self[2].start(300)
        self.wait_applied(seconds=300)
        return n

    def replace(self):
        """A new member, which needs a snapshot, takes the place of the last
        one."""
        old = self[2]
        self.remove(old)
        old.kill9()
        new = self.add(args=old.args[1:])
        new.prefix = old.prefix
        new.start(300)
        self.wait_applied(seconds=300)

    def replay(self, write):
        """The last member is killed with the longest possible log: its
        checkpoint hangs until it accepts no more entries."""
        member, hold = self[2], self[2].dir + '/hold'
        member.env['CLAVIGER_INJECT'] = (
            'persist-before-checkpoint?%s=hold' % hold
        )
        member.env['CLAVIGER_CHECKPOINT_INTERVAL'] = '1h'
        member.restart()
        self.move_leader(self[1])
        indexes = [0, self.wait_applied(seconds=300)]
        open(hold, 'w').close()
        position = os.path.getsize(member.log)
        is_held = lambda: 'persist-before-checkpoint fires' in member.log_since(
            position
        )
        while (not is_held() or indexes[-1] > indexes[-2]) and len(
            indexes
        ) < self.mib:
            write()
            indexes.append(self.wait(member.status, 'the status').raftIndex)
        assert is_held(), 'no checkpoint has begun'
        member.kill9()
        os.unlink(hold)
        member.start(300)
        self.wait_applied(seconds=300)
        return '%d entries' % (indexes[-1] - indexes[1])

    def tiny_entries(self):
        """Transactions whose comparison fails."""
        claviger.tool(
            'clav_bench',
            '-e',
            self[1].url,
            '-u',
            'root:' + claviger.ROOT_PASSWORD,
            '-o',
            'cas',
            '-v',
            '1',
            '-s',
            '100',
            '-t',
            '300',
            '--requests',
            '10000',
        )

    def large_entries(self):
        """Transactions that store almost nothing."""
        for _ in range(50):
            self[1].call('KV/Txn', **padded_txn(b'/up', 300000))

    def thin_out(self, nkeys, percent):
        """Delete so many of each 100 keys, and compact."""
        for n in range(0, nkeys, 100):
            self[1].delete(
                b'/data/%010d' % n, range_end=b'/data/%010d' % (n + percent)
            )
        self[1].call(
            'KV/Compact',
            timeout=300,
            revision=self[1].status().header.revision,
            physical=True,
        )

    def vacuum(self, nkeys):
        """The first runs are replaced without a request, and the next ones by a
        defragmentation."""
        largest = [max(runs, key=runs.get) for runs in map(volumes.runs, self)]
        self.thin_out(nkeys, 60)
        self.wait(
            lambda: not any(map(os.path.exists, largest)), 'the vacuum', 600
        )
        self.thin_out(nkeys, 65)
        for member in self:
            member.call('Maintenance/Defragment', timeout=300)

    def together(self):
        """All kinds at once, until the store is full."""
        is_full = threading.Event()

        def repeat(pressure):
            while not is_full.wait(0.5):
                pressure()
            return pressure()

        kinds = (
            self.logins,
            self.uploads,
            self.ranges,
            self.gateway,
            self.unread,
            self.queries,
            self.snapshot,
        )
        with concurrent.futures.ThreadPoolExecutor(len(kinds) + 1) as pool:
            results = [pool.submit(repeat, kind) for kind in kinds] + [
                pool.submit(self.connections, is_full.wait)
            ]
            try:
                self[2].kill9()
                self.fill(50000)
                self[2].start(300)
            finally:
                is_full.set()
        self.wait_applied(seconds=300)
        return [result.result() for result in results]

    def recover(self):
        """Root deletes everything with one request, and compacts."""

        def etcdctl(*arguments):
            done = self.etcdctl(*arguments, members=[self[0]])
            return (
                done.stdout
                if done.returncode == 0
                else print('#', done.stderr[-200:])
            )

        deleted = wait_until(
            lambda: etcdctl('del', '--prefix', '/', '-w', 'json'), 600, 1
        )
        self.first_revision = json.loads(deleted)['header']['revision']
        etcdctl('compact', '--physical', str(self.first_revision))
        can_write = wait_until(
            lambda: etcdctl('put', 'k', 'v', '-w', 'json'), 600, 1
        )
        TAP.ok(can_write, 'root deletes and compacts, and can write again')
        # a compaction keeps the deletions of its own revision
        self.first_revision = json.loads(can_write)['header']['revision']
        etcdctl('compact', '--physical', str(self.first_revision))
        self.wait(
            lambda: all(
                claviger.metric(member, 'claviger_store_used_bytes') < 4 * MIB
                for member in self[1:]
            ),
            'the removal',
            600,
        )


def check_sockets(trial):
    trial[0].call('Auth/UserAdd', name='mallory', password='pw')
    for name, token in (
        ('unauthenticated clients', None),
        ('a user without roles', trial[0].login('mallory', 'pw')),
    ):
        TAP.equal(
            trial.check(
                'full sockets of ' + name, lambda: trial.sockets(token)
            ),
            'ok',
            'an application is served beside the full sockets of ' + name,
        )


def check_tables(trial):
    nkeys = trial.check('tiny keys', lambda: trial.fill(1))
    trial.check(
        'making room for a few writes', lambda: trial.thin_out(nkeys, 10)
    )
    trial.check(
        'replaying tiny entries', lambda: trial.replay(trial.tiny_entries)
    )
    trial.check(
        'replaying large entries', lambda: trial.replay(trial.large_entries)
    )
    trial.check('a vacuum', lambda: trial.vacuum(nkeys))
    TAP.equal(
        len(trial.hashes()),
        1,
        'all members have the same data after replays and a vacuum',
    )
    trial.check('recovery', trial.recover)
    trial.check(
        'connections, then tiny versions',
        lambda: trial.connections(lambda: trial.fill(1, 128)),
    )
    trial.check('recovery', trial.recover)


def check_requests(trial):
    TAP.equal(
        list(trial.check('logins', trial.logins)), ['ok'], 'all logins succeed'
    )
    TAP.equal(
        list(trial.check('large writes', trial.uploads)),
        ['ok'],
        'concurrent large writes all succeed within the memory budget',
    )
    trial.check(
        'connections, then history',
        lambda: trial.connections(lambda: trial.fill(50000, 100)),
    )
    trial.check(
        'recovery beside connections', lambda: trial.connections(trial.recover)
    )
    trial.check('values of 50 kB, and catching up', trial.catch_up)
    TAP.equal(
        trial.check('large ranges', trial.ranges)['ok'],
        trial.nreaders - 1,
        'all ranges succeed except that of the whole store',
    )
    trial.check('large ranges as JSON', trial.gateway)
    TAP.equal(
        trial.check('unread responses', trial.unread),
        'ok',
        'a client that reads is served beside clients that do not',
    )
    trial.check('queries', trial.queries)
    TAP.equal(
        trial.check('a snapshot', trial.snapshot),
        'ok',
        'a snapshot completes under the memory limit',
    )
    trial.check('a new member', trial.replace)
    trial.check('recovery', trial.recover)
    trial.check('all together', trial.together)
    trial.check('recovery', trial.recover)
    for value_bytes in (256, 1):
        trial.check(
            'values of %d bytes' % value_bytes, lambda: trial.fill(value_bytes)
        )
        trial.check(
            'recovery beside connections',
            lambda: trial.connections(trial.recover),
        )
    log = trial[0].log_text()
    nkilled, nevicted = log.count('since its eviction'), log.count(
        'exceeds its share'
    )
    print('# %d of %d evicted backends had to be killed' % (nkilled, nevicted))
    TAP.ok(
        nkilled <= nevicted / 10,
        'nearly all evicted backends exit by themselves',
    )
    TAP.equal(len(trial.hashes()), 1, 'all members have the same data')


def run(mib):
    trial = Trial(mib)
    print(
        '# cgroups v%d,' % cgroup.VERSION,
        re.search('memory budget.*', trial[0].log_text())[0],
    )
    # sockets come last, because their connections stay in the queue for some
    # time
    parts = {
        '--requests': check_requests,
        '--tables': check_tables,
        '--sockets': check_sockets,
    }
    for name in [name for name in parts if name in sys.argv] or parts:
        parts[name](trial)
    trial.is_over.set()
    trial.kill9()


if __name__ == '__main__':
    if TAP.requires(cgroup.IS_AVAILABLE, 'needs to create cgroups'):
        resource.setrlimit(resource.RLIMIT_NOFILE, (16384, 16384))
        for size in list(filter(str.isdigit, sys.argv)) or (128, 384, 1024):
            run(int(size))
    TAP.done()
