#!/usr/bin/python3
"""A reader keeps only what its own version contains, so no number of small
writes ends a backup.  If readers keep too much together, the stalled ones are
terminated first, and a backup last."""
import contextlib
import hashlib
import os
import signal

import claviger
from claviger import Cluster, metric, op_put, pb, wait_until
from claviger.client import console, rawhttp2
from claviger.harness import privileges
from claviger.storage import volumes

TAP = claviger.Tap()
MB = 1 << 20
RETIRED = 'claviger_store_retired_bytes'
WINDOWS = ('store-epoch-read', 'store-epoch-shown')
POINTS = claviger.Points((point, 'stop') for point in WINDOWS)
# no time limit ends anything here
ARGS = [
    '--read-snapshot-max-bytes=1MiB',
    '--client-send-timeout=600s',
    '--election-timeout=50000',
]
NLARGE = 3000
# these keys fill 300 leaves of 1 kB by half
NWIDE = 9300
SNAPSHOT = (b'Maintenance/Snapshot', pb.SnapshotRequest())
RANGE_STREAM = (b'KV/RangeStream', pb.RangeRequest(key=b'l', range_end=b'm'))


class Stream:
    """A streaming call of which the server can send only as much as the test
    takes."""

    def __init__(self, wire, rpc, number=1):
        self.wire, self.rpc, self.number = wire, rpc, number
        wire.send(
            rawhttp2.unary(
                number, b'/etcdserverpb.' + rpc[0], rpc[1].SerializeToString()
            )
        )
        assert wire.sees(lambda: self.frames(rawhttp2.HEADERS))

    def frames(self, kind):
        return [
            frame
            for frame in self.wire.frames
            if frame[0] == kind and frame[2] == self.number
        ]

    def received(self):
        return sum(len(frame[3]) for frame in self.frames(rawhttp2.DATA))

    def has_ended(self):
        return len(self.frames(rawhttp2.HEADERS)) > 1 or self.frames(
            rawhttp2.RST
        )

    def take(self, nbytes):
        total = self.received() + nbytes
        self.wire.send(
            b''.join(
                rawhttp2.frame(
                    rawhttp2.WINDOW, 0, to, nbytes.to_bytes(4, 'big')
                )
                for to in (0, self.number)
            )
        )
        assert self.wire.sees(
            lambda: self.received() >= total or self.has_ended()
        )

    def is_released(self, server):
        """Has its backend, which serves nothing else, let go of the version?"""
        with contextlib.closing(console.Client(server)) as session:
            return session.value(
                'SELECT reading IS NULL FROM processes WHERE pid = %d'
                % self.wire.pid
            ) in ('t', '1')

    def rest(self):
        """Read to the end, and return all messages."""
        self.take(100 * MB)
        data, messages, at = (
            b''.join(frame[3] for frame in self.frames(rawhttp2.DATA)),
            [],
            0,
        )
        while at < len(data):
            end = at + 5 + int.from_bytes(data[at + 1 : at + 5], 'big')
            messages += [data[at + 5 : end]] * (end <= len(data))
            at = end
        return messages

    def completes(self):
        if self.rpc is SNAPSHOT:
            file = b''.join(
                pb.SnapshotResponse.FromString(message).blob
                for message in self.rest()
            )
            return hashlib.sha256(file[:-32]).digest() == file[-32:]
        return (
            sum(
                len(pb.RangeStreamResponse.FromString(m).range_response.kvs)
                for m in self.rest()
            )
            == NLARGE
        )


def connect(server):
    return rawhttp2.Wire(server, settings=rawhttp2.setting(4, 0))


def put_large(client, value_bytes):
    """Put the keys that RANGE_STREAM reads."""
    for first in range(0, NLARGE, 100):
        client.call(
            'KV/Txn',
            success=[
                op_put(b'l%04d' % i, bytes(value_bytes))
                for i in range(first, first + 100)
            ],
        )


def start(**popen):
    server = claviger.Server(args=ARGS, env=POINTS.env())
    server.popen = popen
    client = claviger.Client(server.start())
    # before another key, so that the leaves are split in the middle
    client.put(b'x', b'v')
    put_large(client, 10000)
    for first in range(0, NWIDE, 100):
        client.call(
            'KV/Txn',
            success=[op_put(b'w%04d' % i) for i in range(first, first + 100)],
        )
    return server, client


def replace_leaves(client):
    """Each version that is being read now costs 0.3 MB."""
    for first in range(0, NWIDE, 3100):
        client.call(
            'KV/Txn',
            success=[
                op_put(b'w%04d' % i) for i in range(first, first + 3100, 31)
            ],
        )


def test_small_writes(server, client):
    def change_role():
        client.call('Auth/RoleAdd', name='r' * 200)
        client.call(
            'Auth/RoleGrantPermission',
            name='r' * 200,
            perm=claviger.authpb.Permission(key=b'k' * 500),
        )
        client.call('Auth/RoleDelete', role='r' * 200)

    def read_beside():
        """On the backup's own connection, with a write during each read."""
        number = 2 * len(short) + 3
        short.append(Stream(backup.wire, RANGE_STREAM, number))
        client.put(b'k', b'v')
        backup.wire.send(
            rawhttp2.frame(rawhttp2.RST, 0, number - 2, b'\0\0\0\x08')
            * (len(short) > 1)
        )

    backup, short = Stream(connect(server), SNAPSHOT), []
    for name, write, n in (
        ('puts', lambda: client.put(b'k', b'v').header.revision, 1000),
        ('leases', lambda: client.revoke_lease(client.grant_lease()), 1500),
        ('roles', change_role, 100),
        ('reads on its connection', read_beside, 50),
    ):
        for _ in range(n):
            write()
        TAP.ok(
            wait_until(lambda: metric(server, RETIRED) < 30000),
            'a backup does not keep the memory of later ' + name,
            metric(server, RETIRED),
        )
    TAP.ok(
        backup.completes(),
        'a backup completes with the right hash after thousands of writes',
    )
    backup.wire.close()


def test_stalled_go_first(server, client):
    backup, reading = Stream(connect(server), SNAPSHOT), Stream(
        connect(server), RANGE_STREAM
    )
    stalled = []
    for _ in range(8):
        replace_leaves(client)
        stalled.append(Stream(connect(server), RANGE_STREAM))
        reading.take(3 * MB)
    replace_leaves(client)
    TAP.ok(
        wait_until(lambda: metric(server, RETIRED) <= MB),
        'old versions are kept within read_snapshot_max_bytes',
    )
    TAP.ok(
        reading.completes(),
        'a stream that is being read outlasts newer streams that are stalled',
    )
    TAP.ok(
        backup.completes(), 'a backup that pauses outlasts all other readers'
    )
    TAP.equal(
        [stalled[0].completes(), stalled[-1].completes()],
        [False, True],
        'only as many stalled streams as necessary are terminated, the longest stalled first',
    )
    for stream in stalled + [backup, reading]:
        stream.wire.close()

    reading, stalled = Stream(connect(server), SNAPSHOT), []
    for _ in range(6):
        replace_leaves(client)
        stalled.append(Stream(connect(server), SNAPSHOT))
        reading.take(3 * MB)
    TAP.ok(
        wait_until(lambda: metric(server, RETIRED) <= MB)
        and reading.completes()
        and not stalled[0].completes(),
        'a backup that is being read outlasts newer backups that are stalled',
    )
    TAP.unlike(
        server.log_since(0),
        'killing',
        'no process is killed for a stalled stream',
    )
    for stream in stalled + [reading]:
        stream.wire.close()


def test_overtaken(server, client):
    """Freed memory is overwritten, so a backend that read any would crash or
    answer wrongly."""
    for point in WINDOWS:
        before = claviger.backends(server)
        reader = claviger.Client(server)
        reader.range(b'k')
        (backend,) = claviger.backends(server) - before
        POINTS.arm(point, 'stop', backend)
        read = reader.stub('KV/Range')
        answer = read.future(
            pb.RangeRequest(key=b'w', range_end=b'x', serializable=True)
        )
        assert wait_until(lambda: claviger.is_stopped(backend))
        for _ in range(2):
            replace_leaves(client)
        os.kill(backend, signal.SIGCONT)
        TAP.equal(
            [kv.key for kv in answer.result().kvs],
            [b'w%04d' % i for i in range(NWIDE)],
            'a reader that writes overtake at %s gets a whole version' % point,
        )
        reader.close()


def test_backup_borrows():
    """With the default limit, which is 4 MiB here.  A lease with two keys has a
    tree of 1 kB for them."""
    server = claviger.Server(
        args=['--shared-memory-size=32MiB'] + ARGS[1:]
    ).start()
    client = claviger.Client(server)
    leases = [client.grant_lease() for _ in range(4000)]

    def attach_keys(name=b'a'):
        for first in range(0, len(leases), 100):
            client.call(
                'KV/Txn',
                success=[
                    op_put(name + b'%d' % lease, lease=lease)
                    for lease in leases[first : first + 100]
                ],
            )

    put_large(client, 1000)
    attach_keys(b'a')
    attach_keys(b'b')
    backup = Stream(connect(server), SNAPSHOT)
    attach_keys()
    stalled = Stream(connect(server), RANGE_STREAM)
    attach_keys()
    TAP.ok(
        wait_until(lambda: 4 * MB < metric(server, RETIRED) < 8 * MB)
        and not stalled.completes()
        and backup.completes(),
        'only a backup may keep more than the share of old versions',
    )

    backup = Stream(connect(server), SNAPSHOT)
    attach_keys()
    while (
        claviger.error_of(lambda: client.put(b'fill', bytes(MB // 8))) is None
    ):
        pass
    TAP.ok(
        wait_until(lambda: metric(server, RETIRED) == 0)
        and not backup.completes(),
        'a backup returns the borrowed memory when the data needs it',
    )
    server.kill9()


def compact(client, **fields):
    client.call(
        'KV/Compact', revision=client.put(b'k', b'v').header.revision, **fields
    )


def test_compactions():
    """The keys take 45 % of the quota.  A stalled stream shows when the server
    has acted for a compaction."""
    server = claviger.Server(
        claviger.CHEAP_LOGINS + ['--quota-backend-bytes=14000000'] + ARGS[1:],
        console=True,
    ).start()
    client = claviger.Client(server)
    put_large(client, 2060)
    backup, stalled = Stream(connect(server), SNAPSHOT), Stream(
        connect(server), RANGE_STREAM
    )
    compact(client)
    client.put(b'filler', bytes(1100000))
    assert wait_until(lambda: stalled.is_released(server))
    TAP.like(
        server.log_since(0),
        'a compaction is waiting',
        'the log says that a reader was terminated for a compaction',
    )
    TAP.equal(
        [stalled.completes(), backup.completes()],
        [False, True],
        'only a backup may delay a compaction when an eighth of the room is used',
    )

    for i in range(5):
        client.put(b'filler%d' % i, bytes(1050000))
    compact(client, physical=True)
    backups = [Stream(connect(server), SNAPSHOT) for _ in range(2)]
    stalled = Stream(connect(server), RANGE_STREAM)
    assert client.call('Maintenance/Status').dbSizeInUse > 14000000 * 7 / 8
    compact(client)
    assert wait_until(lambda: stalled.is_released(server))
    TAP.equal(
        [stalled.completes(), backups[0].completes()],
        [False, True],
        'a compaction of a nearly full store waits for a backup, but not for other readers',
    )
    client.put(b'k', bytes(800000))
    compact(client, physical=True)
    TAP.ok(
        not backups[1].completes(),
        'a backup gives way to a compaction when half of the remaining room is used',
    )
    server.kill9()


def test_nothing_to_free():
    """A job for NOSPACE keeps compacting a store that is full of current keys."""

    def outlasts(end):
        backup, stalled = Stream(connect(server), SNAPSHOT), Stream(
            connect(server), RANGE_STREAM
        )
        client.call(
            'KV/Compact',
            revision=client.delete(b'k', range_end=end).header.revision,
        )
        assert wait_until(lambda: stalled.is_released(server))
        return backup.completes()

    server = claviger.Server(
        [*claviger.CHEAP_LOGINS, *list(ARGS[1:])], console=True
    ).start()
    client = claviger.Client(server)
    put_large(client, 2060)
    client.call(
        'KV/Txn', success=[op_put((b'k%d' % i).ljust(2000)) for i in range(100)]
    )
    server.stop()
    server.args.append('--quota-backend-bytes=6300000')
    client = claviger.Client(server.start())
    TAP.ok(
        outlasts(b'k1'),
        'on a full store, a backup outlasts a compaction that frees almost nothing',
    )
    TAP.ok(
        not outlasts(b'l'),
        'on a full store, a backup gives way to a compaction that frees old values',
    )
    assert wait_until(
        lambda: client.call('Maintenance/Status').dbSizeInUse < 6400000
    )
    TAP.ok(
        not outlasts(b'l0001'),
        'on a full store, a backup gives way to a compaction that frees tombstones',
    )
    server.kill9()


def test_full_disk():
    """No write is accepted, so the room in the store does not shrink."""
    member = Cluster(1, ['--client-send-timeout=600s'])[0]
    with volumes.mounted(member, 96):
        volumes.write_until_alarm(member.start(), 20000)
        stalled = Stream(
            connect(member), (RANGE_STREAM[0], pb.RangeRequest(**volumes.ALL))
        )
        member.call(
            'KV/Compact',
            revision=member.call(
                'KV/DeleteRange', **volumes.ALL
            ).header.revision,
        )
        TAP.ok(
            wait_until(lambda: not volumes.alarms(member)),
            'a reader cannot hold up the compaction that frees a full disk',
        )
        stalled.wire.close()


def test_slow_consumer():
    """A client is silent while its application reads from a large buffer, or
    waits for an upload to start."""
    server = claviger.Server(
        claviger.CHEAP_LOGINS + ['--client-send-timeout=2s'], console=True
    ).start()
    client = claviger.Client(server)
    for i in range(8):
        client.put(b'l%d' % i, bytes(MB))
    backup, stalled = Stream(connect(server), SNAPSHOT), Stream(
        connect(server), RANGE_STREAM
    )
    compact(client)
    assert wait_until(lambda: stalled.is_released(server))
    claviger.let_expire(2)
    TAP.ok(
        backup.completes(),
        'a backup may pause for longer than client_send_timeout, even before its first byte',
    )
    server.kill9()


def test_compromised_backend():
    server, client = start(
        executable=os.path.join(claviger.BUILDDIR, 'evil', 'claviger')
    )
    wire = connect(server)
    wire.send(
        rawhttp2.unary(
            1,
            b'/etcdserverpb.KV/Range',
            pb.RangeRequest(key=b'hoard memory').SerializeToString(),
        )
    )
    assert wait_until(lambda: 'evil: hoarding' in server.log_since(0))
    # more versions than it gives up, one by one, during its grace time
    for _ in range(1000):
        client.put(b'k', b'v')
    TAP.ok(
        claviger.are_gone(server, {wire.pid}),
        'a backend that erases the marks and moves between its pin words is killed',
    )
    TAP.ok(
        wait_until(lambda: metric(server, RETIRED) == 0),
        'the memory of the killed backend is freed',
    )
    server.kill9()


def main():
    if privileges.may_mount(TAP, 'a reader on a full disk'):
        volumes.enter_namespace(TAP)
        test_full_disk()
    server, client = start()
    for test in (test_overtaken, test_small_writes, test_stalled_go_first):
        test(server, client)
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    test_backup_borrows()
    test_compactions()
    test_nothing_to_free()
    test_slow_consumer()
    test_compromised_backend()
    TAP.done()


main()
