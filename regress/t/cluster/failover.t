#!/usr/bin/python3
# build: asan
"""Every member serves clients: through a change of leader, after a time away,
and without a quorum."""
import concurrent.futures
import threading

import grpc

import claviger
from claviger import Cluster, error_of

TAP = claviger.Tap()
POOL = concurrent.futures.ThreadPoolExecutor(8)
TIMED_OUT = (grpc.StatusCode.UNAVAILABLE, 'etcdserver: request timed out')


def version(member, key):
    return member.range(key).kvs[0].version


def all_members_serve(cluster):
    stale = []
    for n in range(30):
        writer = cluster[n % 3]
        header = writer.put('k', str(n)).header
        stale += [
            (n, reader)
            for reader in cluster.others(writer)
            if reader.get('k') != b'%d' % n
        ]
    TAP.equal(
        stale,
        [],
        'each member immediately reads a write that another member has acknowledged',
    )
    TAP.equal(
        (header.member_id, header.revision),
        (writer.id, 31),
        'the response header names the member that received the request',
    )
    TAP.equal(
        cluster.followers()[0].put('k', 'last', prev_kv=True).prev_kv.value,
        b'29',
        'a put through a follower returns prev_kv',
    )


def writes_during(cluster, key, event):
    """Clients of both followers write while something happens to the leader.
    An error ends the test.  claviger.Writer is unsuitable, because a read
    follows each put."""
    leader, followers = cluster.leader(), cluster.followers()
    is_over = threading.Event()

    def write(member):
        count = 0
        while not is_over.wait(0.005):
            member.put(key, 'x')
            member.get(key)
            count += 1
        return count

    writers = [POOL.submit(write, member) for member in followers * 2]
    try:
        cluster.wait(lambda: leader.get(key), 'the first write')
        event(leader)
        cluster.leader(followers)
    finally:
        is_over.set()
    acknowledged = sum(writer.result() for writer in writers)
    TAP.equal(
        version(followers[0], key),
        acknowledged,
        'the leader is %s: no request fails, and each write is applied exactly once'
        % key.decode(),
    )
    return leader


def change_of_leader(cluster):
    writes_during(cluster, b'killed', lambda leader: leader.kill9()).start()
    old = writes_during(cluster, b'stopped', lambda leader: leader.stop())
    TAP.ok(
        'is no longer the leader' in old.log_text(),
        'a leader transfers leadership before it shuts down',
        old.log_text(),
    )
    old.start()

    # the log of the old leader has the write, and the new leader replaces it
    old = cluster.leader()
    cluster.isolate(old)
    write = POOL.submit(old.put, 'deposed', 'x')
    cluster.leader(cluster.others(old)).put('k', 'after the cut')
    read = POOL.submit(old.get, 'k')
    cluster.links.reset(old)
    cluster.heal()
    write.result()
    TAP.equal(
        version(old, b'deposed'),
        1,
        'a write sent to a deposed leader is applied once by the next leader',
    )
    TAP.equal(
        read.result(), b'after the cut', 'a deposed leader serves no stale read'
    )


def time_away(cluster):
    away, other = cluster.followers()
    away.kill9()
    for n in range(30):
        other.put('large%d' % n, b'v' * (1200000 if n % 10 == 0 else 100000))
    away.start()
    TAP.ok(
        away.get('large29', serializable=True),
        'a restarted member serves only after it has caught up from the log on disk',
    )
    cluster.kill9()
    cluster.start()
    TAP.ok(
        cluster[0].get('large29') and len(cluster.hashes()) == 1,
        'all members have the same data after all were killed and restarted',
    )


def no_quorum(cluster):
    last = cluster.leader()
    cluster.isolate(last)
    in_log = POOL.submit(error_of, lambda: last.put('in doubt', 'x'))
    cluster.wait(lambda: last.status().leader == 0, 'the resignation')
    held_back = POOL.submit(error_of, lambda: last.put('refused', 'x'))
    TAP.equal(
        last.get('k', serializable=True),
        b'after the cut',
        'serializable reads succeed without a quorum',
    )
    TAP.equal(
        error_of(lambda: last.get('k')),
        TIMED_OUT,
        'a linearizable read times out without a quorum',
    )
    TAP.equal(
        in_log.result(),
        TIMED_OUT,
        'a write that the leader accepted before it lost its quorum times out',
    )
    TAP.equal(
        held_back.result(),
        (grpc.StatusCode.DEADLINE_EXCEEDED, 'context deadline exceeded'),
        'a write without a leader fails with the same error as in etcd',
    )
    cluster.heal()
    last.put('k', 'healed')
    TAP.equal(
        last.get('refused'),
        None,
        'a write that found no leader is not applied after the partition heals',
    )


def main():
    cluster = Cluster(3, peer_tls=True, links=True).start()
    all_members_serve(cluster)
    change_of_leader(cluster)
    time_away(cluster)
    no_quorum(cluster)
    TAP.equal(cluster.stop(), [0, 0, 0], 'all members shut down cleanly')
    TAP.done()


main()
