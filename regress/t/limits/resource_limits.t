#!/usr/bin/python3
# check-long: no asan
"""The server works under every resource limit that leaves it room, and names a
limit that does not."""
import os
import re
import resource

import claviger

TAP = claviger.Tap()
KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30
RESOURCES = {
    'v': resource.RLIMIT_AS,
    'd': resource.RLIMIT_DATA,
    'f': resource.RLIMIT_FSIZE,
    's': resource.RLIMIT_STACK,
    'u': resource.RLIMIT_NPROC,
}
# no other process may count against the limit on processes
USER = 1000000 + os.getpid()


def limited(limits, *args):
    """A server under these limits, whose keys are the options of ulimit."""

    def apply():
        for option, limit in limits.items():
            resource.setrlimit(RESOURCES[option], (limit, limit))

    server = claviger.Server(args)
    server.popen = {'preexec_fn': apply}
    if 'u' in limits:
        os.chown(server.dir, USER, USER)
        server.popen |= {'user': USER, 'group': USER, 'extra_groups': []}
    return server


def alter(server, assignment):
    return claviger.tool(
        'clavsql',
        '-D',
        server.data,
        '-U',
        'root',
        '-c',
        'ALTER SYSTEM SET ' + assignment,
    )


def check_works(**limits):
    server = limited(
        limits,
        '--listen-web=http://127.0.0.1:%d' % claviger.free_port(),
        '--listen-metrics-urls=http://127.0.0.1:%d' % claviger.free_port(),
    ).start()
    clients = [claviger.Client(server) for _ in range(10)]
    for n, client in enumerate(clients * 2):
        client.put(b'%d' % n, bytes(MIB))
    assert server.etcdctl('user', 'add', 'alice:secret')[0] == 0
    assert alter(server, "quota_backend_bytes = '4GiB'")[0] == 0
    for client in clients:
        client.close()
    server.stop()
    server.start()
    TAP.ok(
        re.search(
            r'"count":20\b',
            server.etcdctl('get', '--prefix', '', '--keys-only', '-w', 'json')[
                1
            ],
        )
        and server.stop() == 0
        and 'the server may need' not in server.log_since(0),
        'the server stores data and restarts under %s' % limits,
        server.log_since(0),
    )
    return server.log_since(0)


def check_named(option, limit, *args):
    """A start may succeed in spite of a low limit, but must not fail without
    naming it."""
    server = limited({option: limit}, *args)
    process = server.launch().process
    claviger.wait_until(
        lambda: process.poll() is not None or server.state() == 'ready', 60
    )
    process.terminate()
    status = process.wait(60 * claviger.SLOW)
    TAP.ok(
        re.search(r'ulimit[^)\n]* -%s\b' % option, server.log_since(0))
        and status in (0, 1),
        'the log names ulimit -%s when it is %d %s'
        % (option, limit, ' '.join(args)),
        (status, server.log_since(0)),
    )


for limits in (
    dict(v=2 * GIB),
    dict(v=15 * GIB, s=4 * GIB),
    dict(d=512 * MIB, s=MIB),
):
    check_works(**limits)
TAP.like(
    check_works(f=256 * MIB),
    r'(?s)up to 96 MiB of data.*ulimit -v, -f',
    'the log says how much data a limit on files leaves room for',
)
server = limited(dict(f=1000000 * KIB)).start()
with open('/proc/%d/maps' % server.process.pid) as maps:
    first, last = re.search(
        r'(\w+)-(\w+) .*claviger-store', maps.read()
    ).groups()
TAP.equal(
    (int(last, 16) - int(first, 16)) // MIB,
    976,
    'the store and its reserve take all whole extents below an odd limit',
)
TAP.like(
    alter(server, "shared_memory_size = '4GiB'")[1],
    'could not reserve',
    'ALTER SYSTEM refuses a store beyond the limit on files',
)
server.stop()
for option, limit in (
    ('v', 300 * MIB),
    ('d', 50 * MIB),
    ('f', 100 * KIB),
    ('f', 100 * MIB),
    ('s', 128 * KIB),
):
    check_named(option, limit)
check_named('v', 2 * GIB, '--shared-memory-size=4GiB')
check_named('v', 2 * GIB, '--max-connections=5000')
check_named('f', GIB, '--shared-memory-size=4GiB')
if TAP.requires(
    os.geteuid() == 0,
    'a limit on processes needs a user of its own, and so root',
):
    claviger.let_everybody_run()
    check_works(u=64)
    check_named('u', 5)
TAP.done()
