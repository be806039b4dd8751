#!/usr/bin/python3
"""dbSize - dbSizeInUse is what a defragmentation releases, and dbSize does not
make the quota look fuller than it is."""
import random

import claviger
from claviger import Cluster
from claviger.storage import volumes

TAP = claviger.Tap()
MIB = 1 << 20
RANDOM = random.Random(1)
SIZES = {
    'small': lambda: 300,
    'medium': lambda: 4200,
    'large': lambda: 100000,
    'mixed': lambda: int(2 ** RANDOM.uniform(4, 15)),
}
# whether to delete the i-th of n keys; if most were deleted, the compaction
# would release the space
PATTERNS = {
    'the oldest third': lambda i, n: i < n / 3,
    'one of three': lambda i, n: i % 3 == 0,
}


def start(*args):
    """Only a compaction or a defragmentation causes a checkpoint."""
    cluster = Cluster(
        1,
        console=True,
        args=['--checkpoint-interval=3600000', '--max-txn-ops=1000', *args],
    )
    cluster.start()
    return cluster[0]


def gap(member):
    status = member.status()
    return status.dbSize - status.dbSizeInUse


def write(member, size, total):
    """Returns the keys."""
    keys = []
    while total > 0:
        batch, left = [], min(total, MIB)
        while left > 0 and len(batch) < 1000:
            keys.append(b'k%07d' % len(keys))
            batch.append(
                {'request_put': {'key': keys[-1], 'value': bytes(size())}}
            )
            left -= len(batch[-1]['request_put']['value'])
            total -= len(batch[-1]['request_put']['value'])
        member.call('KV/Txn', success=batch)
    return keys


def remove(member, keys):
    for i in range(0, len(keys), 1000):
        member.call(
            'KV/Txn',
            success=[
                {'request_delete_range': {'key': key}}
                for key in keys[i : i + 1000]
            ],
        )
    member.call(
        'KV/Compact',
        revision=member.put('last', '').header.revision,
        physical=True,
    )


def estimate(member):
    return claviger.metric(member, 'claviger_tables_reclaimable_bytes')


def check_defragmentation(member, what, least=MIB):
    """The oracle is the change in the size of the files.  A gap of `least`
    shows that the compaction has reached them."""
    claviger.wait_until(lambda: gap(member) >= least, 20)
    promised, before = gap(member), volumes.run_bytes(member)
    member.call('Maintenance/Defragment')
    released, rest = before - volumes.run_bytes(member), gap(member)
    figures = '%s: files %d kB, promised %d, released %d, then promised %d' % (
        what,
        before >> 10,
        promised >> 10,
        released >> 10,
        rest >> 10,
    )
    print('# ' + figures)
    TAP.ok(
        released > MIB and abs(promised - released) < before / 25,
        what
        + ': dbSize - dbSizeInUse predicts the space that Defragment releases',
        figures,
    )
    TAP.ok(
        rest == 0,
        what + ': dbSize equals dbSizeInUse after Defragment',
        figures,
    )


def test_gap():
    member = start()
    TAP.equal(gap(member), 0, 'dbSize equals dbSizeInUse in an empty store')
    for name, size in SIZES.items():
        for pattern, is_deleted in PATTERNS.items():
            keys = write(member, size, 4 * MIB)
            volumes.flush(member)
            remove(
                member,
                [key for i, key in enumerate(keys) if is_deleted(i, len(keys))],
            )
            check_defragmentation(
                member, '%s values, %s deleted' % (name, pattern)
            )
            member.delete(b'k', range_end=b'l')
            remove(member, [])
            member.call('Maintenance/Defragment')

    # several files
    keys = write(member, SIZES['mixed'], 15 * MIB)
    volumes.flush(member)
    remove(member, keys[::3])
    claviger.wait_until(lambda: gap(member) > MIB, 20)
    status = member.status()
    TAP.equal(
        [
            claviger.metric(member, name)
            for name in (
                'etcd_mvcc_db_total_size_in_bytes',
                'etcd_debugging_mvcc_db_total_size_in_bytes',
                'etcd_mvcc_db_total_size_in_use_in_bytes',
                'claviger_tables_reclaimable_bytes',
            )
        ],
        [status.dbSize, status.dbSize, status.dbSizeInUse, gap(member)],
        'the size metrics match Status',
    )
    TAP.equal(
        member.ask('SELECT bytes, reclaimable_bytes FROM storage'),
        [[str(status.dbSizeInUse), str(gap(member))]],
        "the console's table storage matches Status",
    )
    member.kill9()
    # the compaction is repeated, and a checkpoint may publish a part of it
    check_defragmentation(
        member.start(),
        'a large table after a crash',
        least=status.dbSize - status.dbSizeInUse,
    )
    member.stop()


def test_frequent_compactions():
    member = start()
    checkpoints = lambda: claviger.metric(member, 'claviger_checkpoints_total')
    write(member, SIZES['medium'], 2 * MIB)
    before = checkpoints()
    for i in range(8):
        reclaimable = estimate(member)
        remove(member, [b'k%07d' % (20 * i + j) for j in range(20)])
        assert claviger.wait_until(lambda: estimate(member) > reclaimable)
    TAP.ok(
        checkpoints() - before <= 2,
        'compactions that free no file do not cause a checkpoint each',
        checkpoints() - before,
    )
    member.stop()


def test_quota():
    quota = 8 * MIB
    member = start('--quota-backend-bytes=%d' % quota)
    remove(member, write(member, SIZES['medium'], 7 * MIB)[::3])
    TAP.ok(
        claviger.wait_until(lambda: estimate(member) > quota / 4, 20),
        'a compaction that removes a third of a full store leaves that space reclaimable',
        estimate(member),
    )
    sizes = []
    while not claviger.error_of(
        lambda: member.put('k%d' % len(sizes), bytes(100000))
    ):
        status = member.status()
        sizes.append((status.dbSize, status.dbSizeInUse))
    TAP.equal(
        [pair for pair in sizes if pair[0] != max(pair[1], quota * 3 // 4)],
        [],
        'dbSize exceeds three quarters of the quota only if the data does, and then equals it',
    )
    TAP.ok(
        sizes[0][1] < 0.7 * quota and sizes[-1][0] > 0.95 * quota,
        'the sizes that Status reported range from below three quarters of the quota to NOSPACE',
        sizes,
    )
    member.stop()


test_gap()
test_quota()
test_frequent_compactions()
TAP.done()
