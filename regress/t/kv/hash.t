#!/usr/bin/python3
# access checks
"""Hash and HashKV: equal for equal states, over restarts and removals, and they
hold up nobody."""
import subprocess

import grpc

import claviger
from claviger import error_of, pb

TAP = claviger.Tap()
COMPACTED = (
    grpc.StatusCode.OUT_OF_RANGE,
    'etcdserver: mvcc: required revision has been compacted',
)
FUTURE = (
    grpc.StatusCode.OUT_OF_RANGE,
    'etcdserver: mvcc: required revision is a future revision',
)
N = 20000
HASHES = 10  # of each revision


class World:
    def __init__(self):
        self.server = claviger.Server().start()
        self.client = claviger.Client(self.server)

    def restart(self, how):
        self.client.close()
        how()
        self.server.start()
        self.client = claviger.Client(self.server)

    def put(self, key, value=b''):
        return self.client.put(key, value).header.revision

    def delete(self, key):
        self.client.delete(key)

    def compact(self, revision, physical=False):
        self.client.call('KV/Compact', revision=revision, physical=physical)

    def hash_kv(self, revision=0):
        return self.client.call(
            'Maintenance/HashKV', revision=revision, timeout=60
        )

    def hash(self):
        return self.client.call('Maintenance/Hash', timeout=60).hash


def test_equal_states(world):
    empty = world.hash_kv()
    TAP.equal(
        empty.compact_revision,
        -1,
        'HashKV reports compact_revision -1 before any compaction',
    )
    status = world.client.call('Maintenance/Status')
    TAP.ok(
        empty.hash
        and world.hash()
        and status.dbSizeInUse
        and status.dbSize >= status.dbSizeInUse,
        'an empty store has a hash and a size',
        str(status),
    )
    for i in range(50):
        last = world.put(b'k%d' % (i % 20), b'v%d' % i)
    world.delete(b'k3')
    old = world.hash_kv(last - 10)
    new = world.hash_kv()
    TAP.equal(
        (new.header.revision, new.hash_revision),
        (last + 1, last + 1),
        'HashKV without a revision hashes the current revision',
    )
    TAP.ok(
        old.hash != new.hash and old.hash_revision == last - 10,
        'HashKV returns a different hash for an older revision',
    )
    TAP.equal(
        world.hash_kv(last + 1).hash,
        new.hash,
        'HashKV returns the same hash if the current revision is given explicitly',
    )
    whole = world.hash()
    world.put(b'more')
    TAP.equal(
        world.hash_kv(last + 1).hash,
        new.hash,
        'the hash of a revision is unchanged by later writes',
    )
    TAP.ok(world.hash() != whole, 'the result of Hash changes with a put')
    TAP.equal(
        error_of(lambda: world.hash_kv(last + 100)),
        FUTURE,
        'HashKV rejects a future revision',
    )
    TAP.equal(
        error_of(lambda: world.hash_kv(-1)),
        COMPACTED,
        'HashKV rejects a negative revision as compacted',
    )

    whole = world.hash()
    world.restart(world.server.stop)
    TAP.equal(
        (world.hash_kv(last + 1).hash, world.hash()),
        (new.hash, whole),
        'Hash and HashKV are unchanged after a restart',
    )
    world.restart(world.server.kill9)
    TAP.equal(
        (world.hash_kv(last + 1).hash, world.hash()),
        (new.hash, whole),
        'Hash and HashKV are unchanged after kill -9',
    )

    revisions = range(last - 5, last + 2)
    hashes = lambda: [world.hash_kv(r).hash for r in revisions]
    before, compacted = hashes(), world.hash_kv(last - 5)
    TAP.equal(
        len(set(before)), len(revisions), 'each revision has a different hash'
    )
    world.compact(last - 5, physical=True)
    TAP.equal(
        world.hash_kv().compact_revision,
        last - 5,
        'HashKV reports the compacted revision',
    )
    TAP.equal(
        error_of(lambda: world.hash_kv(last - 6)),
        COMPACTED,
        'HashKV rejects a revision below the compacted one',
    )
    after = world.hash_kv(last - 5)
    # etcd's clients compare all three
    TAP.equal(
        (after.hash, after.compact_revision, after.header.revision),
        (compacted.hash, compacted.compact_revision, compacted.header.revision),
        'HashKV of the compacted revision responds as it did before the compaction',
    )
    TAP.equal(
        hashes(),
        before,
        'a compaction does not change the hashes of the remaining revisions',
    )
    world.compact(last - 4)
    TAP.equal(
        (
            world.hash_kv(last - 4).hash,
            world.hash_kv(last - 4).compact_revision,
        ),
        (before[1], last - 5),
        'a second compaction does not change the hash of its revision',
    )
    world.restart(world.server.kill9)
    TAP.equal(
        [world.hash_kv(r).hash for r in revisions[1:]],
        before[1:],
        'the hashes are unchanged by a crash after a compaction',
    )
    # the compaction of a deletion
    gone = last + 1
    world.put(b'k3')
    before = world.hash_kv(gone).hash
    world.compact(gone, physical=True)
    TAP.equal(
        world.hash_kv(gone).hash,
        before,
        'compacting at a revision with a deletion does not change its hash',
    )
    world.compact(gone + 1)
    TAP.equal(
        world.hash_kv().compact_revision,
        gone + 1,
        'HashKV without a revision reports the latest compacted revision',
    )

    whole, keys = world.hash(), world.hash_kv().hash
    world.client.call('Auth/RoleAdd', name='r')
    TAP.ok(world.hash() != whole, 'adding a role changes the result of Hash')
    TAP.equal(
        world.hash_kv().hash,
        keys,
        'adding a role does not change the result of HashKV',
    )


def fill(world):
    ops = lambda i: [
        pb.RequestOp(
            request_put=pb.PutRequest(key=b'fill%06d' % j, value=b'v' * 500)
        )
        for j in range(i, i + 100)
    ]
    for i in range(0, N, 100):
        world.client.call('KV/Txn', success=ops(i))


def test_others_go_on(world):
    """Puts of the same connection, while hashes run one after the other; each
    must be seen by the next get, though the hashes hold old versions."""
    fill(world)
    hash_kv = world.client.stub('Maintenance/HashKV')
    revisions = [world.put(b'x') for _ in range(20)]
    good = seen = True
    # a test that does not get to run may miss all of them, but not each time
    for _ in range(10):
        asked = [
            hash_kv.future(
                pb.HashKVRequest(revision=r), timeout=120 * claviger.SLOW
            )
            for r in revisions * HASHES
        ]
        n = 0
        while not any(f.done() for f in asked[-20:]):
            world.put(b'x', b'%d' % n)
            got = world.client.range(b'x', serializable=True)
            seen = seen and got.kvs[0].value == b'%d' % n
            n += 1
        hashes = [f.result().hash for f in asked]
        good = (
            good and len(set(hashes)) == 20 and hashes == hashes[:20] * HASHES
        )
        if n > 2:
            break
    TAP.ok(
        good, 'concurrent HashKV calls return one stable hash for each revision'
    )
    TAP.ok(seen, "reads see the connection's writes while its HashKV calls run")
    TAP.ok(
        n > 2,
        'puts and reads do not wait for HashKV calls on the same connection',
        n,
    )


def test_etcdctl(world):
    done = subprocess.run(
        ['etcdctl', '--endpoints', world.server.endpoint, 'endpoint', 'hashkv'],
        env=claviger.etcdctl_environment(),
        timeout=60 * claviger.SLOW,
        stdout=subprocess.PIPE,
        universal_newlines=True,
    )
    TAP.equal(
        done.stdout.strip(),
        '%s, %d' % (world.server.endpoint, world.hash_kv().hash),
        'etcdctl endpoint hashkv prints the hash of HashKV',
    )


def main():
    world = World()
    test_equal_states(world)
    test_others_go_on(world)
    test_etcdctl(world)
    TAP.equal(world.server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
