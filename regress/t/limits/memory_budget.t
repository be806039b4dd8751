#!/usr/bin/python3
# check-long: no asan
"""A server with 128 MiB refuses clearly, stays up, and lets the operator
recover.

The limit is that of a cgroup if the test can create one, and memory_limit
otherwise.  memory_pressure.t applies more kinds of pressure, to clusters of
several sizes.
"""
import collections
import concurrent.futures
import contextlib
import json
import os
import re
import types

import grpc

import claviger
from claviger import error_of, wait_until
from claviger.client import console, jsonclient, rawgrpc
from claviger.client.rpc import padded_txn
from claviger.faults import cgroup
from claviger.faults.cgroup import MIB
from claviger.storage import volumes

TAP = claviger.Tap()
ALL = dict(key=b'/', range_end=b'0')
VALUE = bytes(100000)
# what the accounts do not share: the memory for one large request, and that for
# each login slot
HEADROOM_BYTES = 7.5 * MIB
CONNECTION_BYTES = 1256 * 1024
METRICS = types.SimpleNamespace(
    url='http://127.0.0.1:%d' % claviger.free_port()
)


# requests wait for memory until their timeout, which follows from this setting
DEFAULTS = [
    '--election-timeout=30000',
    '--heartbeat-interval=1000',
    '--backend-nice=0',
    '--client-send-timeout=10m',
]


def metric(name):
    return claviger.metric(METRICS, 'claviger_' + name)


def free_bytes():
    """The shared memory that no connection has, apart from the scrape.  It is
    negative while the headroom is in use."""
    limit = metric('backend_memory_limit_bytes')
    logins = min(8, limit // 4 // CONNECTION_BYTES)
    return (
        limit
        - HEADROOM_BYTES
        - (logins - 1) * CONNECTION_BYTES
        - metric('backend_memory_bytes')
    )


def is_logged(text):
    return wait_until(lambda: text in SERVER.log_text(), 60)


def status_of(method, path, body=None):
    connection = jsonclient.Connection(SERVER)
    try:
        return connection.ask(method, path, body)[0]
    finally:
        connection.close()


def final_error(call):
    """The error of a call, or None.  On a machine that stands still for 2 s,
    the server closes connections for waiting requests."""
    for _ in range(3):
        error = error_of(call)
        if error is None or error[0] != grpc.StatusCode.UNAVAILABLE:
            break
    return error


def outcome(connection, token=None, **fields):
    """'OK', or the text of the error of a Range."""
    try:
        return (
            rawgrpc.Call(connection, 'KV/Range', token, **fields).next()
            and 'OK'
        )
    except rawgrpc.Failed as failure:
        return str(failure)


def in_parallel(n, method, **fields):
    """Count the errors (None: success) of a call on each of n connections."""
    clients = [claviger.Client(SERVER) for _ in range(n)]
    for client in clients:
        client.range(b'k')
    with concurrent.futures.ThreadPoolExecutor(n) as pool:
        errors = collections.Counter(
            pool.map(
                lambda client: final_error(
                    lambda: client.call(method, **fields)
                ),
                clients,
            )
        )
    TAP.ok(
        wait_until(
            lambda: metric('backend_memory_bytes') < (n + 3) * CONNECTION_BYTES,
            60,
            0.1,
        ),
        'idle connections give their memory back',
    )
    for client in clients:
        client.close()
    return errors


def close(connections):
    for connection in connections:
        connection.close()
    TAP.ok(
        wait_until(lambda: metric('open_connections') <= 2, 60, 0.1),
        'the backends of closed connections end',
    )


def connections_then_data():
    held, watches, error = [], [], None
    while error is None and len(held) < 100:
        held.append(rawgrpc.Connection(SERVER.port))
        try:
            rawgrpc.Call(held[-1], 'KV/Range', key=b'k').next()
            if len(held) % 5 == 0:
                watches.append(
                    rawgrpc.Call(
                        held[-1],
                        'Watch/Watch',
                        create_request=dict(key=b'k'),
                    )
                )
                watches[-1].next()
        except rawgrpc.Failed as failure:
            error = str(failure)
    TAP.ok(
        error == 'claviger: too many connections' and len(held) > 24,
        'connections are refused when their memory is used up',
        (error, len(held)),
    )
    late = claviger.Client(SERVER)
    TAP.equal(
        error_of(
            lambda: late.first('Watch/Watch', create_request=dict(key=b'w'))
        ),
        (grpc.StatusCode.UNAVAILABLE, error),
        'a watch refused for lack of memory gets the retryable status UNAVAILABLE',
    )
    late.close()
    TAP.equal(
        status_of('GET', '/livez'),
        200,
        '/livez is answered when the memory for connections is used up',
    )

    for n in range(1000):
        error = error_of(lambda: SERVER.put('/%04d' % n, VALUE))
        if error and 'space exceeded' in error[1]:
            break
    TAP.ok(
        20 * MIB < metric('store_used_bytes') < 30 * MIB,
        'data can fill its whole share of memory despite many connections, but no more',
        error,
    )
    TAP.ok(
        re.search(
            r'closing the connection of address "127.0.0.1".*share of memory.*memory_limit',
            SERVER.log_text(),
        ),
        'the log says whose connections are closed when stored data needs their memory, and names memory_limit',
    )
    TAP.ok(
        metric('max_connections') < 20,
        'claviger_max_connections drops when data takes the memory',
    )
    TAP.ok(
        wait_until(lambda: error_of(lambda: SERVER.delete(b'k')) is None),
        'a key can be deleted when the memory is full',
    )
    TAP.equal(
        {len(watch.next().events) for watch in watches},
        {1},
        'connections with a watch stream are not closed to make room for data',
    )
    close(held)


def large_responses():
    TAP.equal(
        in_parallel(6, 'KV/Range', limit=50, **ALL),
        {None: 6},
        'concurrent large reads all succeed within the memory budget',
    )
    for name, fields in (
        ('a response', {}),
        ('a sort', dict(limit=1, sort_target=4)),
    ):
        TAP.like(
            str(
                error_of(
                    lambda: SERVER.call('KV/Range', timeout=30, **fields, **ALL)
                )
            ),
            'RESOURCE_EXHAUSTED.*memory_limit',
            name
            + ' that can never fit is refused immediately, naming memory_limit',
        )
    body = json.dumps(
        dict(key=claviger.b64('/'), range_end=claviger.b64('0'), limit=80)
    )
    TAP.equal(
        status_of('POST', '/v3/kv/range', body),
        429,
        'a response that does not fit into memory as JSON gets the status 429',
    )
    sql = console.Client(SERVER)
    TAP.equal(
        console.sqlstate(
            lambda: sql.ask('SELECT value FROM keys ORDER BY value, key DESC')
        ),
        '53200',
        'a console query that does not fit into memory fails with SQLSTATE 53200',
    )
    TAP.equal(
        sql.value('SELECT 1'),
        '1',
        'a console session continues after a query has run out of memory',
    )
    sql.close()


def amplified_requests():
    """Short requests whose cost depends on the stored data."""
    for n in range(14):
        SERVER.put('big/%02d' % n, bytes(1200000))
    big = dict(key=b'big/', range_end=b'big0')
    copies = [
        dict(request_put=dict(key=b'big/%02d' % n, ignore_value=True))
        for n in range(14)
    ]
    TAP.like(
        str(error_of(lambda: SERVER.call('KV/Txn', success=copies))),
        'memory_limit',
        'a transaction that copies many large values with ignore_value is refused',
    )
    TAP.like(
        SERVER.log_since(0),
        r'with ignore_value \(limit: memory_limit',
        'the log names ignore_value as the cause of a refusal by memory_limit',
    )
    TAP.equal(
        error_of(lambda: SERVER.call('KV/Txn', success=copies[-1:])),
        None,
        'a transaction can copy one large value with ignore_value',
    )
    sort = [
        dict(request_range=dict(limit=1, sort_target=4, **big)),
        dict(request_put=dict(key=b'k', value=b'sorted')),
    ]
    TAP.like(
        str(error_of(lambda: SERVER.call('KV/Txn', success=sort))),
        'was carried out',
        'a write transaction that sorts too much data loses its response',
    )
    TAP.equal(
        SERVER.get('k'),
        b'sorted',
        'a write transaction that lost its response still takes effect',
    )

    connection = rawgrpc.Connection(SERVER.port)
    for target in (0, 3):
        stream, keys = (
            rawgrpc.Call(
                connection,
                'KV/RangeStream',
                sort_target=target,
                **big,
            ),
            [],
        )
        while len(keys) < 14:
            keys += [kv.key for kv in stream.next().range_response.kvs]
        TAP.equal(
            keys,
            [b'big/%02d' % n for n in range(14)],
            'RangeStream sends long values in small chunks',
        )
    watch = rawgrpc.Call(
        connection,
        'Watch/Watch',
        create_request=dict(prev_kv=True, **big),
    )
    watch.next()
    SERVER.call('KV/DeleteRange', **big)
    with contextlib.suppress(rawgrpc.Failed):
        watch.next()
    TAP.like(
        str(watch.status),
        'memory_limit',
        'a watch stream is terminated if its events cannot fit into memory',
    )
    TAP.equal(
        rawgrpc.Call(connection, 'KV/Range', key=b'k').next().count,
        1,
        'the connection survives a watch stream that ran out of memory',
    )
    close([connection])
    compact()


def compaction_frees_memory():
    """With the 3 MiB that recovery() leaves in the store, and 2.4 MiB of free
    pages, 23 connections fit."""
    SERVER.call(
        'KV/Compact',
        revision=SERVER.put('k', 'v').header.revision,
        physical=True,
    )
    return wait_until(lambda: metric('max_connections') > 22, 60, 0.1)


def compact():
    TAP.ok(
        compaction_frees_memory(),
        'a compaction frees memory for connections',
        metric('backend_memory_limit_bytes'),
    )


def small_compactions():
    """The store keeps some free pages.  Compactions of rising sizes find the
    most that it keeps."""

    def leaves_enough(nvalues):
        for _ in range(nvalues):
            SERVER.put('k', VALUE)
        return compaction_frees_memory()

    TAP.ok(
        all(map(leaves_enough, range(3, 60, 3))),
        'a compaction of any size leaves few free pages in the store',
        metric('backend_memory_limit_bytes'),
    )


def previous_values():
    keys = [b'old/%03d' % n for n in range(170)]
    for key in keys:
        revision = SERVER.put(key, VALUE).header.revision
    for key in keys:
        SERVER.delete(key)
    connection, events = rawgrpc.Connection(SERVER.port), []
    watch = rawgrpc.Call(
        connection,
        'Watch/Watch',
        create_request=dict(
            key=b'old/',
            range_end=b'old0',
            start_revision=revision + 1,
            prev_kv=True,
        ),
    )
    with contextlib.suppress(rawgrpc.Failed):
        while len(events) < len(keys):
            events += watch.next().events
    TAP.ok(
        [event.prev_kv.key for event in events] == keys,
        'a watch with prev_kv catches up with many deletions',
        watch.status,
    )
    close([connection])
    compact()


def large_events():
    held = [rawgrpc.Connection(SERVER.port) for _ in range(16)]
    watches = [
        rawgrpc.Call(
            connection,
            'Watch/Watch',
            create_request=dict(key=b'w'),
        )
        for connection in held
    ]
    for watch in watches:
        watch.next()
    with concurrent.futures.ThreadPoolExecutor(len(watches)) as pool:
        sizes = pool.map(
            lambda watch: len(watch.next().events[0].kv.value), watches
        )
        SERVER.put('w', bytes(1000000))
        TAP.equal(set(sizes), {1000000}, 'all watchers get a large event')
    TAP.ok(
        wait_until(
            lambda: metric('backend_memory_bytes')
            < len(held) * CONNECTION_BYTES + 6 * MIB,
            60,
            0.1,
        ),
        'watchers release their buffers after a large event',
    )
    close(held)


def unread_responses():
    held = [rawgrpc.Connection(SERVER.port) for _ in range(3)]
    for connection in held:
        rawgrpc.Call(connection, 'KV/Range', key=b'k').next()
    for connection in held:
        for _ in range(12):
            rawgrpc.Call(
                connection,
                'Watch/Watch',
                is_stalled=True,
                create_request=dict(start_revision=1, **ALL),
            )
    TAP.ok(
        wait_until(lambda: free_bytes() < HEADROOM_BYTES / 2, 60, 0.1),
        'clients that do not read hold memory until it is short',
    )
    TAP.equal(
        len(SERVER.call('KV/Range', limit=30, **ALL).kvs),
        30,
        'a client that reads is served beside watchers that do not',
    )
    close(held)

    # without authentication, each address is an account
    held = [
        rawgrpc.Connection(SERVER.port, source='127.0.0.9') for _ in range(7)
    ]
    position = os.path.getsize(SERVER.log)
    for connection in held:
        rawgrpc.Call(connection, 'KV/Range', key=b'k').next()
    for connection in held:
        rawgrpc.Call(
            connection,
            'KV/Range',
            is_stalled=True,
            limit=25,
            **ALL,
        )
    TAP.ok(
        wait_until(lambda: free_bytes() < 0, 60, 0.1),
        'unread responses can take all shared memory',
    )

    outcomes = set()

    def read_and_find_evictions():
        """A read evicts nobody if it gets the headroom first, or if its
        connection has kept memory from the last one."""
        with contextlib.closing(rawgrpc.Connection(SERVER.port)) as reader:
            outcomes.add(outcome(reader, limit=25, **ALL))
        return set(
            re.findall(
                r'closing the connection of address "(.*?)".*share of (\w+)',
                SERVER.log_since(position),
            )
        )

    evictions = wait_until(read_and_find_evictions, step=1)
    print(
        '# %d open, %.1f MiB free'
        % (metric('open_connections'), free_bytes() / MIB)
    )
    TAP.equal(
        outcomes,
        {'OK'},
        'a read within its share is served when another account holds all memory with unread responses',
    )
    TAP.equal(
        evictions,
        {('127.0.0.9', 'memory')},
        'only the clients that hold all memory with unread responses are evicted for a waiting request',
    )
    close(held)


def idle_probes():
    """Anybody may hold connections to the metrics port."""
    probes = [
        jsonclient.Connection(
            types.SimpleNamespace(port=int(METRICS.url.rsplit(':')[-1]))
        )
        for _ in range(22)
    ]
    for probe in probes:
        probe.ask('GET', '/livez')
    held = [rawgrpc.Connection(SERVER.port) for _ in range(9)]
    for connection in held:
        rawgrpc.Call(connection, 'KV/Range', key=b'k').next()
    TAP.equal(
        outcome(held[0], limit=45, **ALL),
        'OK',
        'a large read is served beside idle connections to the metrics port',
    )
    TAP.equal(
        {outcome(connection, key=b'k') for connection in held},
        {'OK'},
        'idle connections to the metrics port are evicted before client connections',
    )
    close(held + probes)


def recovery():
    # what remains lies in every extent of the store
    for n in range(0, 300, 10):
        revision = SERVER.delete(
            b'/%04d' % (n + 1), range_end=b'/%04d' % (n + 10)
        ).header.revision
    SERVER.call('KV/Compact', revision=revision, physical=True)
    TAP.ok(
        wait_until(lambda: error_of(lambda: SERVER.put('k', 'v')) is None),
        'after a compaction, puts are accepted again',
    )
    TAP.ok(
        wait_until(lambda: metric('max_connections') > 22, 60, 0.1),
        'connections get the memory that a compaction frees between the remaining values',
    )
    TAP.equal(
        {kv.value for kv in SERVER.call('KV/Range', **ALL).kvs},
        {VALUE},
        'the remaining values are intact after their memory is reclaimed',
    )


def overtaken_request():
    """One user holds nearly all memory, and keeps small requests taking turns
    for the rest."""
    for n in range(50):
        SERVER.put('k/%02d' % n, VALUE)
    token, victim = volumes.add_user(SERVER), rawgrpc.Connection(SERVER.port)
    held = [rawgrpc.Connection(SERVER.port) for _ in range(24)]
    outcome(victim, SERVER.cluster.token, key=b'k')
    for connection in held:
        outcome(connection, token, key=b'k/')
    for connection in held[3:]:
        free = free_bytes()
        if free > 2.6 * MIB:
            limit = 30 if free > 14 * MIB else 12 if free > 5.5 * MIB else 5
            with contextlib.suppress(rawgrpc.Failed):
                rawgrpc.Call(
                    connection,
                    'KV/Range',
                    token,
                    is_stalled=True,
                    limit=limit,
                    **volumes.ALL,
                ).wait_for(1)

    def repeat(connection):
        while (
            not large.done()
            and outcome(connection, token, limit=4, **volumes.ALL) == 'OK'
        ):
            pass

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        large = pool.submit(
            outcome, victim, SERVER.cluster.token, **volumes.ALL
        )
        pool.map(repeat, held[:3])
    TAP.equal(
        large.result(),
        'OK',
        "a user's small requests do not keep another user's large one waiting forever",
    )
    close(held + [victim])


def pending_connections():
    """Each could fill its socket's receive buffer, which counts for a cgroup of
    version 2."""
    held = [claviger.open_connection(SERVER) for _ in range(500)]
    TAP.ok(
        is_logged('too many connections have sent nothing'),
        'the number of silent pending connections is limited by the memory budget',
    )
    close(held)


SERVER = claviger.Cluster(1, defaults=DEFAULTS)[0]
SERVER.console_port = claviger.free_port()
SERVER.args += [
    '--listen-console=postgresql://127.0.0.1:%d' % SERVER.console_port,
    '--listen-metrics-urls=' + METRICS.url,
]
if cgroup.IS_AVAILABLE:
    GROUP = cgroup.Cgroup(128)
    SERVER.prefix = GROUP.prefix
else:
    SERVER.args += ['--memory-limit=%d' % (128 * MIB)]
TAP.like(
    claviger.run(*SERVER.command(), '--check')[1],
    r'memory budget of 128 MiB: up to \d+ MiB of data',
    '--check shows the memory budget',
)
TAP.like(
    claviger.run(*SERVER.command(), '--memory-limit=384', '--check')[1],
    'memory_limit must be at least',
    '--check rejects a memory_limit whose unit was forgotten',
)
SERVER.start().put('k', 'v')
TAP.equal(
    in_parallel(12, 'KV/Txn', **padded_txn(b'k', 1400000)),
    {None: 12},
    'concurrent large writes all succeed within the memory budget',
)
close([])
connections_then_data()
large_responses()
unread_responses()
idle_probes()
recovery()
small_compactions()
amplified_requests()
previous_values()
large_events()
overtaken_request()
pending_connections()
if TAP.requires(cgroup.IS_AVAILABLE, 'needs to create a cgroup'):
    TAP.equal(GROUP.kills(), 0, 'the kernel has killed no process')
TAP.done()
