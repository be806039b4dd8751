#!/usr/bin/python3
# check-long: only
# check-long: no asan
# check-long: alone
"""A large encrypted store under a storage limit, with 100 000 leases and 100
000 permissions.

The values take 1000 MB times SCALE.  The server needs about twice as much
memory, and twice as much disk space.  A probe keeps changing a key, a lease and
a role, so that each checkpoint rewrites their tables.  The test prints the
probe's longest wait and the raft worker's largest heap in each phase.  To see
whether a pause grows with the store, compare two sizes on a quiet machine:

    SCALE=8 BUILDDIR=$PWD/build-release regress/run-one regress/t/limits/large_store.t
"""
import concurrent.futures
import contextlib
import subprocess
import time

import claviger
from claviger.client import console, rawgrpc
from claviger.storage import encryption, volumes

TAP = claviger.Tap()
VALUE_BYTES = 1000
NKEYS = claviger.scaled(1000) * 1000
NLEASES, NROLES, NPERMISSIONS = 100000, 1000, 100000
NOVERWRITES = 200000
TIMEOUT = 1800


DEFAULTS = [
    '--quota-backend-bytes=%d' % ((1 << 30) + 2 * NKEYS * VALUE_BYTES),
    '--auth-token-ttl=36000',
]


def key(n):
    """As clav_bench names it."""
    return b'bench/%018d' % n


def bench(*args):
    subprocess.run(
        [
            claviger.program('clav_bench'),
            '-q',
            '-e',
            SERVER.url,
            '-u',
            'root:' + claviger.ROOT_PASSWORD,
            *map(str, ('-k', NKEYS, '-v', VALUE_BYTES) + args),
        ],
        check=True,
        stdout=subprocess.DEVNULL,
    )


def call_many(method, n, fields_of):
    """Make n calls, 100 at a time."""
    with contextlib.closing(rawgrpc.Connection(SERVER.port)) as connection:
        for first in range(0, n, 100):
            for call in [
                rawgrpc.Call(
                    connection, 'etcdserverpb.' + method, **fields_of(i)
                )
                for i in range(first, first + 100)
            ]:
                call.next()


def ask(statement):
    with contextlib.closing(
        console.Client(SERVER, password=claviger.ROOT_PASSWORD)
    ) as client:
        return client.ask(statement)


def phase(name, work):
    """Run the probe beside the work, whose result is returned.  Any failed
    request ends the test."""
    probes = [
        ('KV/Put', dict(key=b'bench/probe')),
        ('Lease/LeaseGrant', dict(ID=NLEASES + 1, TTL=86400)),
        ('Lease/LeaseRevoke', dict(ID=NLEASES + 1)),
        ('Auth/RoleAdd', dict(name='probe')),
        ('Auth/RoleDelete', dict(role='probe')),
    ]
    worker, began, pause, heap_kb = (
        claviger.raft_worker(SERVER),
        time.monotonic(),
        0,
        0,
    )
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        result = pool.submit(work)
        while not result.done():
            for method, fields in probes:
                sent = time.monotonic()
                SERVER.call(method, **fields)
                pause = max(pause, time.monotonic() - sent)
                concurrent.futures.wait([result], 0.005)
            heap_kb = max(heap_kb, claviger.private_kb(worker))
    print(
        '# %-32s %6.1f s, longest pause %5d ms, heap %4d MiB, runs %5d MB'
        % (
            name,
            time.monotonic() - began,
            pause * 1000,
            heap_kb >> 10,
            volumes.run_bytes(SERVER) / 1e6,
        ),
        flush=True,
    )
    return result.result()


def compact():
    SERVER.call(
        'KV/Compact',
        timeout=TIMEOUT,
        revision=SERVER.put('bench/probe', '').header.revision,
        physical=True,
    )


def delete_most():
    """Some rows of each run stay alive, so a vacuum has to move them."""
    for n in range(0, NKEYS, 1000):
        SERVER.delete(key(n), range_end=key(n + 800))


def has_shrunk():
    return volumes.run_bytes(SERVER) < 2 * NKEYS // 5 * (VALUE_BYTES + 100)


def state():
    """The running count of the limit is compared with the full count of the
    next start."""
    return (
        SERVER.call('Maintenance/HashKV', timeout=TIMEOUT).hash,
        ask('SELECT used_bytes FROM prefix_limits'),
        len(SERVER.call('Lease/LeaseLeases').leases),
        sum(
            len(SERVER.call('Auth/RoleGet', role='role%d' % n).perm)
            for n in range(NROLES)
        ),
    )


def check_restart(when):
    before = state()
    TAP.equal(
        [
            line
            for line in SERVER.log_text().splitlines()
            if 'ERROR' in line or 'PANIC' in line
        ],
        [],
        'no error is logged ' + when,
    )
    SERVER.kill9()
    began = time.monotonic()
    SERVER.start(TIMEOUT)
    print(
        '# a start takes %.1f s, heap %d MiB'
        % (
            time.monotonic() - began,
            claviger.private_kb(claviger.raft_worker(SERVER)) >> 10,
        )
    )
    TAP.equal(
        state(),
        (*before[:2], NLEASES, NPERMISSIONS),
        'keys, leases and permissions survive kill -9 ' + when,
    )


SERVER = claviger.Cluster(1, defaults=DEFAULTS)[0]
SERVER.console_port = claviger.free_port()
SERVER.args += [
    '--listen-console=postgresql://127.0.0.1:%d' % SERVER.console_port,
    '--encryption-key-file=' + encryption.key_file(encryption.master_key()),
]
SERVER.start()
call_many('Lease/LeaseGrant', NLEASES, lambda n: dict(ID=n + 1, TTL=86400))
call_many('Auth/RoleAdd', NROLES, lambda n: dict(name='role%d' % n))
call_many(
    'Auth/RoleGrantPermission',
    NPERMISSIONS,
    lambda n: dict(name='role%d' % (n % NROLES), perm=dict(key=key(n))),
)
SERVER.cluster.enable_auth()
ask("ALTER PREFIX 'bench/' LIMIT %d" % (1 << 40))

phase('loading', lambda: bench('--load', '-t', 0.01))
phase('compacting the whole load', compact)
phase(
    'overwriting, with checkpoints',
    lambda: bench(
        '-o', 'put', '-s', 64, '-t', TIMEOUT, '--requests', NOVERWRITES
    ),
)
phase('compacting the overwrites', compact)
phase(
    'defragmenting',
    lambda: SERVER.call('Maintenance/Defragment', timeout=TIMEOUT),
)
TAP.ok(
    volumes.run_bytes(SERVER) < NKEYS * (VALUE_BYTES + 100),
    'after a defragmentation, the runs are about as large as the data',
    volumes.run_bytes(SERVER),
)
check_restart('with the full store')
phase('deleting four fifths', delete_most)
phase('compacting the deletions', compact)
TAP.ok(
    phase('vacuuming', lambda: claviger.wait_until(has_shrunk, TIMEOUT, 0.2)),
    'the runs shrink to at most twice the data by themselves',
)
check_restart('after the deletions')
TAP.done()
