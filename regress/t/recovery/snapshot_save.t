#!/usr/bin/python3
# build: asan
"""Snapshots of a running server: whole while others write, flat in memory, not
held for ever by a client who stops reading, and worthless when cut off."""
import hashlib
import json
import os
import signal
import socket
import subprocess
import threading
import time

import grpc

import claviger
from claviger import pb

TAP = claviger.Tap()
RESTORE, DUMP = (
    claviger.program(name) for name in ('clav_restore', 'clav_dump')
)
MB = 1024 * 1024


class World:
    def __init__(self, *args):
        self.server = claviger.Server(args=args).start()
        self.client = claviger.Client(self.server)

    def open(self):
        """A stream of its own connection, not yet read."""
        client = claviger.Client(self.server)
        stub = client.stub('Maintenance/Snapshot')
        return client, stub(pb.SnapshotRequest(), timeout=120 * claviger.SLOW)

    def snapshot(self):
        client, stream = self.open()
        messages = list(stream)
        client.close()
        return messages

    def path(self, name):
        return os.path.join(self.server.dir, name)

    def save(self, name, data):
        with open(self.path(name), 'wb') as file:
            file.write(data)
        return self.path(name)

    def fill(self, megabytes):
        for i in range(megabytes * 10):
            self.client.put(b'fill%04d' % i, os.urandom(100 * 1024))

    def stop(self):
        self.client.close()
        TAP.equal(self.server.stop(), 0, 'the server shuts down cleanly')


def dump(path):
    done = subprocess.run(
        [DUMP, path], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    if done.returncode != 0:
        return None
    return [json.loads(line) for line in done.stdout.decode().splitlines()]


def test_form(world):
    world.client.put(b'k', b'v')
    messages = world.snapshot()
    data = b''.join(m.blob for m in messages[:-1])
    left = len(data)
    good = True
    for m in messages[:-1]:
        left -= len(m.blob)
        good = (
            good
            and m.remaining_bytes == left
            and 0 < len(m.blob) <= 32 * 1024
            and not m.HasField('header')
        )
    TAP.ok(
        good and left == 0,
        'each snapshot chunk has the correct remaining_bytes',
    )
    TAP.equal(
        messages[-1].blob,
        hashlib.sha256(data).digest(),
        'the last snapshot message is the SHA-256 of the data',
    )
    TAP.equal(
        messages[-1].remaining_bytes,
        0,
        'the last snapshot message has remaining_bytes 0',
    )
    TAP.equal(
        (len(data) % 512, {m.version for m in messages}),
        (0, {'3.7.0'}),
        'the snapshot length is a multiple of 512, and each message has version 3.7.0',
    )


def test_whole_while_written(world):
    """Each transaction writes two keys; a snapshot has both or none, and all up
    to its revision."""
    stop, errors, written = threading.Event(), [], [0] * 16

    def write(n):
        """Not a claviger.Writer, because only a transaction can be torn."""
        client = claviger.Client(world.server)
        i = 0
        try:
            while not stop.is_set():
                i += 1
                client.call(
                    'KV/Txn',
                    success=[
                        pb.RequestOp(
                            request_put=pb.PutRequest(
                                key=b'%s%d' % (side, n), value=b'%d' % i
                            )
                        )
                        for side in (b'left', b'right')
                    ],
                )
                written[n] = i
        except grpc.RpcError as error:
            errors.append(error)
        client.close()

    threads = [threading.Thread(target=write, args=(n,)) for n in range(16)]
    for t in threads:
        t.start()
    torn = missing = taken = versions = 0
    for i in range(6):
        claviger.wait_until(lambda: sum(written) >= 40 * (i + 1), 30)
        records = dump(
            world.save('busy%d' % i, b''.join(m.blob for m in world.snapshot()))
        )
        by_revision = {}
        for r in records[1:]:
            if r['table'] == 'key':
                by_revision.setdefault(r['mod_revision'], []).append(r)
        for found in by_revision.values():
            if found[0]['key'] != 'k':
                names = sorted(r['key'] for r in found)
                torn += (
                    len(found) != 2
                    or names[0][4:] != names[1][5:]
                    or found[0]['value'] != found[1]['value']
                )
        missing += sorted(by_revision) != list(
            range(2, records[0]['snapshot']['revision'] + 1)
        )
        taken += 1
        versions = max(versions, len(records))
    stop.set()
    for t in threads:
        t.join()
    TAP.equal(
        (torn, missing, errors),
        (0, 0, []),
        'snapshots taken while 16 connections write contain only complete transactions',
    )
    TAP.ok(
        taken == 6 and versions > 200,
        'the snapshots taken under load contain more than 200 versions',
        versions,
    )


def test_flat(world):
    before = claviger.backends(world.server)
    client, stream = world.open()
    next(stream)
    backends = claviger.backends(world.server) - before
    TAP.equal(len(backends), 1, 'the snapshot stream has its own backend')
    pid = backends.pop()
    grown = claviger.private_kb(pid)
    total = sum(len(m.blob) for m in stream)
    TAP.ok(
        total > 30 * MB,
        'a snapshot of more than 30 MB is received completely',
        total,
    )
    TAP.ok(
        claviger.private_kb(pid) < 16 * 1024 * (8 if claviger.SANITIZER else 1),
        "the backend's memory stays small while it sends a large snapshot",
        (grown, claviger.private_kb(pid)),
    )
    client.close()


def test_stalled():
    """Who takes too little; the others of these tests are given all the time
    that they want."""
    world = World('--client-send-timeout=250ms')
    world.fill(32)
    client, stream = world.open()
    next(stream)
    # a slow client is left alone until it holds up a compaction
    revision = world.client.put(b'meanwhile').header.revision
    world.client.call('KV/Compact', revision=revision)

    def is_ended():
        world.client.put(b'meanwhile')
        return 'holds up a compaction' in open(world.server.log).read()

    TAP.ok(
        claviger.wait_until(is_ended, 30),
        'a snapshot stream is terminated if its stalled client blocks a compaction',
    )
    try:
        for _ in stream:
            pass
        error = None
    except grpc.RpcError as e:
        error = (e.code(), e.details())
    TAP.equal(
        error,
        (
            grpc.StatusCode.UNAVAILABLE,
            'claviger: the stream was read too slowly, and held up a compaction',
        ),
        'a stalled snapshot client gets Unavailable with the reason',
    )
    client.close()
    # somebody slow who does read gets all of it
    client, stream = world.open()
    total = 0
    for m in stream:
        total += len(m.blob)
        if total % (2 * MB) < 32 * 1024:
            time.sleep(0.05)
    TAP.ok(
        total > 30 * MB,
        'a client that reads slowly receives the whole snapshot',
        total,
    )
    client.close()
    world.stop()


def test_history_goes_meanwhile(world):
    """What is being sent stays as it was, though it is deleted and compacted."""
    hash_kv = lambda client: client.call('Maintenance/HashKV')
    want = hash_kv(world.client)
    client, stream = world.open()
    got = [next(stream).blob]
    last = world.client.delete(b'fill', range_end=b'film').header.revision
    world.client.call('KV/Compact', revision=last)
    for i in range(200):
        world.client.put(b'after%d' % i, b'x' * 10000)
    got += [m.blob for m in stream]
    client.close()
    TAP.ok(
        len(got) > 900,
        'a snapshot stream continues while its keys are deleted and compacted',
        len(got),
    )
    path = world.save('history', b''.join(got))
    server = claviger.Server()
    done = subprocess.run(
        [RESTORE, path, '--data-dir', server.data],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    TAP.equal(
        done.returncode,
        0,
        'a snapshot can be restored even if its keys were compacted while it was sent',
    )
    other = claviger.Client(server.start())
    back = hash_kv(other)
    TAP.equal(
        (back.hash, back.header.revision),
        (want.hash, want.header.revision),
        'a snapshot contains the state from when it began, despite a compaction',
    )
    other.close()
    server.stop()
    world.fill(32)


def test_backend_killed(world):
    """Its hold goes with it, or the removal would wait for ever."""
    before = claviger.backends(world.server)
    client, stream = world.open()
    next(stream)
    (backend,) = claviger.backends(world.server) - before
    os.kill(backend, signal.SIGKILL)
    last = world.client.put(b'last').header.revision
    world.client.call('KV/Compact', revision=last, physical=True)
    TAP.ok(
        True,
        'a backend killed while sending a snapshot does not block a physical compaction',
    )
    client.close()


def test_cut_off(world):
    client, stream = world.open()
    got = [next(stream).blob for _ in range(100)]
    world.server.kill9()
    try:
        for m in stream:
            got.append(m.blob)
        error = None
    except grpc.RpcError as e:
        error = e.code()
    TAP.equal(
        error,
        grpc.StatusCode.UNAVAILABLE,
        'a snapshot stream ends with Unavailable when the server is killed',
    )
    client.close()
    partial = world.save('partial', b''.join(got))
    target = world.path('from-partial')
    done = subprocess.run(
        [RESTORE, partial, '--data-dir', target],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    TAP.ok(
        done.returncode == 1 and b'cannot be used' in done.stdout,
        'a partially received snapshot cannot be restored',
        done.stdout,
    )
    TAP.ok(
        not os.path.exists(target),
        'a failed restore of a partial snapshot leaves no directory behind',
    )
    world.server.start()
    world.client = claviger.Client(world.server)
    TAP.ok(
        len(world.snapshot()) > 100,
        'a snapshot can be taken after the server restarts',
    )


def test_etcdctl(world):
    path = world.path('saved')
    done = subprocess.run(
        [
            'etcdctl',
            '--endpoints',
            world.server.endpoint,
            'snapshot',
            'save',
            path,
        ],
        env=claviger.etcdctl_environment(),
        timeout=120 * claviger.SLOW,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        universal_newlines=True,
    )
    TAP.ok(
        done.returncode == 0 and os.path.getsize(path) % 512 == 32,
        'etcdctl snapshot save succeeds',
        done.stdout,
    )
    TAP.ok(dump(path), 'clav_dump reads a snapshot that etcdctl has saved')
    world.server.kill9()
    done = subprocess.run(
        [
            'etcdctl',
            '--endpoints',
            world.server.endpoint,
            '--command-timeout=2s',
            'snapshot',
            'save',
            world.path('none'),
        ],
        env=dict(os.environ, ETCDCTL_API='3'),
        timeout=60 * claviger.SLOW,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    TAP.ok(
        done.returncode != 0 and not os.path.exists(world.path('none')),
        'etcdctl snapshot save fails and writes no file if the server is down',
    )
    world.server.start()
    world.client = claviger.Client(world.server)


def test_password_is_not_shown():
    """What stands on the command line can be read by everybody on the machine."""
    for tool in (
        [DUMP, '--endpoint', '%s'],
        [claviger.program('clav_bench'), '-e', '%s', '-o', 'put'],
    ):
        with socket.create_server(('127.0.0.1', 0)) as listener:
            url = 'http://127.0.0.1:%d' % listener.getsockname()[1]
            process = subprocess.Popen(
                [word.replace('%s', url) for word in tool]
                + ['--user', 'root:pass:word'],
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            listener.settimeout(60 * claviger.SLOW)
            connection = listener.accept()[0]
            shown = open('/proc/%d/cmdline' % process.pid, 'rb').read()
            process.kill()
            process.wait()
            connection.close()
        TAP.ok(
            b'root:' in shown and b'pass' not in shown and b'word' not in shown,
            os.path.basename(tool[0])
            + ' hides the password in its command line',
            shown,
        )


def main():
    test_password_is_not_shown()
    test_stalled()
    world = World('--client-send-timeout=10m')
    test_form(world)
    test_whole_while_written(world)
    world.fill(32)
    test_flat(world)
    test_history_goes_meanwhile(world)
    test_backend_killed(world)
    test_cut_off(world)
    test_etcdctl(world)
    world.stop()
    TAP.done()


main()
