#!/usr/bin/python3
# check-long: tsan
"""Disk space comes back by itself after a compaction, and Defragment leaves no
compacted value in the tables."""
import glob
import os

import claviger
from claviger import Cluster, wait_until
from claviger.storage import volumes
from claviger.storage.volumes import MIB, run_bytes

TAP = claviger.Tap()
VALUE = 50000
STAGES = 'compact-step', 'persist-vacuum-step', 'persist-before-checkpoint'
POINTS = claviger.Points([(point, 'hold') for point in STAGES])


def start():
    """No checkpoint is caused by the clock."""
    members = Cluster(1, args=['--checkpoint-interval=1h'])
    members[0].env = dict(members[0].env, **POINTS.env())
    members.start()
    return members[0]


def write_and_thin_out(member):
    """Leave two files of which a quarter is in use, about 3 MiB.  Returns the
    revision to compact."""
    member.call('KV/DeleteRange', **volumes.ALL)
    volumes.write(member, VALUE, 12 * MIB)
    volumes.flush(member)
    assert run_bytes(member) > 12 * MIB
    return volumes.thin_out(member, lambda i: i % 4 > 0)


def check_shrinks(member, name, load=lambda: None):
    TAP.ok(
        wait_until(lambda: (load(), run_bytes(member) < 6 * MIB)[1], 60),
        name,
        volumes.runs(member),
    )


def contents(member):
    return list(member.call('KV/Range', **volumes.ALL).kvs)


def slow_down_compactions(member):
    """Restart the member so that the next compaction takes many slow steps."""
    for i in range(80):
        member.call(
            'KV/Txn',
            success=[
                {'request_put': {'key': b'a/%d/%d' % (i // 2, j)}}
                for j in range(128)
            ],
        )
    member.env['CLAVIGER_INJECT'] = 'compact-step=sleep:100'
    member.restart()


def test_idle():
    one = start()
    one.call('KV/Compact', revision=write_and_thin_out(one))
    check_shrinks(one, 'the files of an idle member shrink after a compaction')
    for point in STAGES:
        revision, expected = write_and_thin_out(one), contents(one)
        with POINTS.held(
            one, point, lambda: one.call('KV/Compact', revision=revision)
        ):
            one.kill9()
        check_shrinks(
            one.start(),
            'the files shrink after a member was killed at ' + point,
        )
        TAP.ok(
            contents(one.restart()) == expected,
            'the moved keys are intact after a kill at ' + point,
        )
    one.stop()


def test_busy():
    one = start()
    put = lambda: one.put('load', '').header.revision
    one.call('KV/Compact', revision=write_and_thin_out(one))
    check_shrinks(
        one, 'the files shrink after a compaction while writes continue', put
    )
    slow_down_compactions(one)
    write_and_thin_out(one)
    check_shrinks(
        one,
        'the files shrink while one compaction follows another',
        lambda: one.call('KV/Compact', revision=put()),
    )
    one.stop()


def files_with(member, text):
    return [
        path
        for path in glob.glob(member.data + '/tables/*')
        if text in open(path, 'rb').read()
    ]


def erase(member, secret, name):
    """Replace the value of the key "secret", which must be in the files."""
    assert files_with(member, secret)
    revision = member.put('secret', 'gone').header.revision
    statuses = [
        member.cluster.etcdctl(*command).returncode
        for command in (['compact', str(revision)], ['defrag'])
    ]
    TAP.equal((statuses, files_with(member, secret)), ([0, 0], []), name)


def test_erasure():
    one = start()
    volumes.write(one, VALUE, MIB)
    one.put('secret', 'first secret')
    volumes.flush(one)
    erase(
        one,
        b'first secret',
        'Defragment erases a single compacted value from the file that is being written',
    )

    # The checkpoint records the length of a run, and the kill leaves the value
    # beyond that length.  The start stores it again.
    volumes.write(one, VALUE, MIB)
    volumes.flush(one)
    checkpointed = volumes.runs(one)
    one.put('secret', 'second secret')
    volumes.write(one, VALUE, MIB)
    one.cluster.wait(
        lambda: set(files_with(one, b'second secret')) & set(checkpointed),
        'the value',
    )
    one.kill9()
    volumes.flush(one.start())
    erase(
        one,
        b'second secret',
        'Defragment leaves no compacted value that was written just before a kill',
    )

    one.put('secret', 'third secret')
    slow_down_compactions(one)
    erase(
        one,
        b'third secret',
        'Defragment waits for a compaction that is still removing versions',
    )
    one.stop()


test_idle()
test_busy()
if TAP.requires(
    not os.environ.get('ENCRYPT_AT_REST'),
    'values cannot be found in encrypted files',
):
    test_erasure()
TAP.done()
