#!/usr/bin/python3
# build: asan
"""An edit of the policy disturbs only the requests that it forbids, although it
changes everybody's identity."""
import concurrent.futures
import os
import threading

import claviger
from claviger import Cluster, Stream, write
from claviger.auth.access import DENIED, outcome, told

TAP = claviger.Tap()
EDITS = 6


def deny(path, client, key):
    """Replace the rules, and wait until they are in force."""
    os.rename(write('next', 'deny read prefix %s for all\n' % key), path)
    assert claviger.wait_until(
        lambda: outcome(lambda: client.range(key.encode())) == DENIED
    )


def count_up(client, key, is_over):
    """Each put must be applied once, and return its predecessor."""
    number = 0
    while not is_over.is_set():
        earlier = client.put(key, b'%d' % (number + 1), prev_kv=True).prev_kv
        assert (earlier.version, int(earlier.value or 0)) == (number, number)
        number += 1


def main():
    path = write('rules', '# none\n')
    cluster = Cluster(1, ['--modules=abac file=' + path], console=True).start()
    cluster.enable_auth()
    member = cluster[0]
    client = claviger.Client(member, token=member.add_user('ann'))
    watches = {key: Stream(client) for key in ('open', 'closed')}
    for key, watch in watches.items():
        assert watch.create(key=key.encode()).created

    is_over = threading.Event()
    pool = concurrent.futures.ThreadPoolExecutor(4)
    writers = [
        pool.submit(count_up, client, b'count%d' % i, is_over) for i in range(4)
    ]
    try:
        for i in range(EDITS):
            deny(path, client, 'unrelated%d' % i)
    finally:
        is_over.set()
    TAP.equal(
        [writer.exception() for writer in writers],
        [None] * 4,
        'concurrent writes succeed exactly once while the policy is edited',
    )

    deny(path, client, 'closed')
    for key in watches:
        member.put(key, 'later')
    TAP.equal(
        told(watches['open']),
        'later',
        'a watch that is still permitted continues',
    )
    TAP.like(
        told(watches['closed']),
        DENIED,
        'a watch that the new policy forbids is canceled',
    )
    TAP.equal(
        member.stop(), 0, 'the server shuts down cleanly after the policy edits'
    )
    TAP.done()


main()
