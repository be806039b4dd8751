#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""The memory of 500 resumed watches, each on its own connection, beside 1 GiB
of data.

The store has shrunk and grown again.  Each watch starts at the oldest revision,
and so visits the whole store.  With huge pages, a connection must cost no more
than the budget charges.  Without them, it may also cost the page tables that
doc/administration/capacity.md gives.  Memory is the PSS plus the page tables.
"""
import re
import resource
import subprocess

import claviger
from claviger.client import rawgrpc
from claviger.harness import privileges

TAP = claviger.Tap()
NWATCHES, DATA_MIB, LIMIT_MIB = 500, 1024, 2560
VALUE_BYTES = 16000
# BUDGET_CONNECTION_BYTES without the socket buffers, which are not measured
# here
CHARGE_KB = 1000
TABLES_KB_PER_MIB = 2


def kb(pid, file, name):
    return int(
        re.search(
            r'^%s:\s*(\d+)' % name,
            open('/proc/%d/%s' % (pid, file)).read(),
            re.M,
        )[1]
    )


def memory_kb(server):
    """(PSS, page tables) of all processes."""
    pids = [server.process.pid] + [
        process.pid for process in claviger.processes(server)
    ]
    return sum(kb(pid, 'smaps_rollup', 'Pss') for pid in pids), sum(
        kb(pid, 'status', 'VmPTE') for pid in pids
    )


def fill(server):
    subprocess.run(
        [
            claviger.program('clav_bench'),
            '-q',
            '-e',
            server.url,
            '--load',
            '-k',
            str((DATA_MIB << 20) // VALUE_BYTES),
            '-v',
            str(VALUE_BYTES),
            '-o',
            'range',
            '--requests',
            '1',
        ],
        check=True,
        stdout=subprocess.DEVNULL,
    )


def resume_watch(server, revision):
    """Returns the connection when its watch has caught up."""
    connection = rawgrpc.Connection(server.port)
    watch = rawgrpc.Call(
        connection,
        'Watch/Watch',
        create_request=dict(key=b'/quiet', start_revision=revision),
    )
    while not watch.next().events:
        pass
    return connection


def trial(name, args, allowed_kb):
    server = claviger.Server(
        ['--memory-limit=%dMiB' % LIMIT_MIB, '--unsafe-no-fsync'] + args
    ).start()
    client = claviger.Client(server)
    worker = claviger.raft_worker(server)
    fill(server)
    client.delete(b'\0', range_end=b'\0')
    oldest = client.put(b'k', b'v').header.revision
    client.call('KV/Compact', revision=oldest, physical=True)
    TAP.ok(
        claviger.wait_until(
            lambda: kb(worker, 'status', 'RssShmem') < DATA_MIB * 1024 // 4
        ),
        name + ': the store shrinks',
    )
    fill(server)
    client.put(b'/quiet', b'v')

    before = memory_kb(server)
    connections = [resume_watch(server, oldest) for _ in range(NWATCHES)]
    after = memory_kb(server)
    each_kb = (sum(after) - sum(before)) // NWATCHES
    print(
        '# %s: %d MiB before the watches, and %d of %d MiB with them; a connection takes %d kB, of which %d kB are page tables'
        % (
            name,
            sum(before) >> 10,
            sum(after) >> 10,
            LIMIT_MIB,
            each_kb,
            (after[1] - before[1]) // NWATCHES,
        ),
        flush=True,
    )
    TAP.ok(
        each_kb <= allowed_kb,
        '%s: a resumed watch costs at most %d kB' % (name, allowed_kb),
        each_kb,
    )
    TAP.equal(
        len(claviger.backends(server)),
        NWATCHES + 1,
        name + ': all connections are still open',
    )
    for connection in connections + [client]:
        connection.close()
    server.kill9()


def has_huge_pages():
    server = claviger.Server().start()
    server.stop()
    return 'no huge pages' not in open(server.log).read()


resource.setrlimit(
    resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2
)
if not privileges.may_inspect(TAP, 'the whole test'):
    TAP.done()
if has_huge_pages():
    trial('with huge pages', [], CHARGE_KB)
else:
    TAP.skip('this kernel gives no huge pages for shared memory')
trial(
    'without huge pages',
    ['--huge-pages=false'],
    CHARGE_KB + DATA_MIB * TABLES_KB_PER_MIB,
)
TAP.done()
