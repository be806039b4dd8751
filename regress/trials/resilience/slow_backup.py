#!/usr/bin/python3
# check-long: run
"""etcdctl saves a snapshot of one of three encrypted members over a slow link,
while a client writes to random keys and compacts every minute.  Fails unless
the snapshot restores with the hash that the cluster had when it began."""
import argparse
import contextlib
import os
import random
import re
import socket
import subprocess
import threading
import time

os.environ['ENCRYPT_AT_REST'] = '1'
import claviger
from claviger import (
    ROOT_PASSWORD,
    Cluster,
    metric,
    op_put,
    token_of,
    wait_until,
)

TAP = claviger.Tap()
PUTS_PER_SECOND = 500
WRITERS = 8
COMPACTION_SECONDS = 60


def key(number):
    return b'/services/some-namespace/%016d' % number


def slow_link(port, bytes_per_second):
    """Relay connections to the port, and return the URL of the relay."""
    listener = socket.create_server(('127.0.0.1', 0))

    def copy(source, target, rate):
        began, total = time.monotonic(), 0
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
                total += len(data)
                claviger.let_expire(
                    max(0, began + total / rate - time.monotonic())
                )
        target.close()

    def serve():
        while True:
            client = listener.accept()[0]
            server = socket.create_connection(('127.0.0.1', port))
            for arguments in (
                (client, server, float('inf')),
                (server, client, bytes_per_second),
            ):
                threading.Thread(
                    target=copy, args=arguments, daemon=True
                ).start()

    threading.Thread(target=serve, daemon=True).start()
    return 'http://127.0.0.1:%d' % listener.getsockname()[1]


def save_snapshot(url, file):
    """Start etcdctl, which by default gives a snapshot as long as it needs."""
    environment = claviger.etcdctl_environment()
    del environment['ETCDCTL_COMMAND_TIMEOUT']
    return subprocess.Popen(
        [
            'etcdctl',
            '--endpoints=' + url,
            '--user=root:' + ROOT_PASSWORD,
            'snapshot',
            'save',
            file,
        ],
        text=True,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )


def write(member, nkeys, backup, errors):
    """One writer's share of the puts, until the backup has ended."""
    due = time.monotonic()
    while backup.poll() is None:
        errors.append(
            claviger.text_of(
                lambda: member.put(
                    key(random.randrange(nkeys)), b'10.0.0.1:8080'
                )
            )
        )
        due += WRITERS / PUTS_PER_SECOND
        claviger.let_expire(max(0, due - time.monotonic()))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        '--memory', default='384MiB', help="each member's memory_limit"
    )
    parser.add_argument('--keys', type=int, default=200000)
    parser.add_argument('--value-bytes', type=int, default=100)
    parser.add_argument(
        '--seconds', type=int, default=600, help='for the download'
    )
    options = parser.parse_args()

    cluster = Cluster(
        3,
        args=[
            '--memory-limit=' + options.memory,
            '--raft-log-segment-bytes=8388608',
        ],
        peer_tls=True,
    )
    cluster.start()
    cluster.enable_auth()
    leader, source = cluster.leader(), cluster.followers()[0]
    numbers = random.sample(range(options.keys), options.keys)
    for first in range(0, options.keys, 125):
        leader.call(
            'KV/Txn',
            success=[
                op_put(key(n), os.urandom(options.value_bytes))
                for n in numbers[first : first + 125]
            ],
        )
    cluster.wait_applied()
    wanted = leader.call('Maintenance/HashKV')
    file = os.path.join(source.dir, 'snapshot')
    assert save_snapshot(source.url, file).wait() == 0
    size, position = os.path.getsize(file), os.path.getsize(source.log)
    os.unlink(file)

    began = time.monotonic()
    backup = save_snapshot(slow_link(source.port, size / options.seconds), file)
    assert wait_until(
        lambda: re.search(
            'snapshot at revision .* begins', source.log_since(position)
        ),
        60,
    )
    errors, retired, compactions = [], 0, 0
    writers = [
        threading.Thread(
            target=write, args=(leader, options.keys, backup, errors)
        )
        for _ in range(WRITERS)
    ]
    for writer in writers:
        writer.start()
    while not wait_until(
        lambda: backup.poll() is not None, COMPACTION_SECONDS / claviger.SLOW, 1
    ):
        retired = max(retired, metric(source, 'claviger_store_retired_bytes'))
        leader.call('KV/Compact', revision=leader.status().header.revision)
        compactions += 1
    seconds = time.monotonic() - began
    for writer in writers:
        writer.join()
    print(
        '# %s: %.0f MB in %.0f s, beside %d puts (%.0f a second) and %d compactions; %.1f MB of old versions'
        % (
            options.memory,
            size / 1e6,
            seconds,
            len(errors),
            len(errors) / seconds,
            compactions,
            retired / 1e6,
        )
    )
    TAP.equal(set(errors), {None}, 'no put fails during a slow backup')
    is_saved = TAP.ok(
        backup.returncode == 0,
        'a slow backup completes beside writes',
        backup.stdout.read(),
    )
    cluster.kill9()
    if is_saved:
        restored = claviger.Server(['--memory-limit=' + options.memory])
        subprocess.run(
            [claviger.program('clav_restore'), file, '-D', restored.data],
            check=True,
            stdout=subprocess.DEVNULL,
        )
        client = claviger.Client(
            restored.start(600), token=token_of(restored, 'root', ROOT_PASSWORD)
        )
        got = client.call('Maintenance/HashKV', revision=wanted.header.revision)
        TAP.equal(
            (got.hash, got.header.revision),
            (wanted.hash, wanted.header.revision),
            'the snapshot restores with the hash and the revision of its beginning',
        )
    TAP.done()


main()
