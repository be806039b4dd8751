#!/usr/bin/python3
# check-long: tsan
"""Automatic compaction in both modes; physical compaction; the compactor's
death."""
import os
import re
import signal
import subprocess
import time

import grpc

import claviger
from claviger import error_of, pb

TAP = claviger.Tap()
COMPACTED = (
    grpc.StatusCode.OUT_OF_RANGE,
    'etcdserver: mvcc: required revision has been compacted',
)


class World:
    def __init__(self, *args, env=None):
        self.server = claviger.Server(args=args, env=env).start()
        self.client = claviger.Client(self.server)

    def put(self, key=b'k', value=b'v'):
        return self.client.put(key, value).header.revision

    def compacted(self):
        return self.client.call('Maintenance/HashKV').compact_revision

    def wait_compacted(self, revision, seconds):
        end = time.time() + seconds * claviger.SLOW
        while time.time() < end and self.compacted() < revision:
            time.sleep(0.05)
        return self.compacted()

    def stop(self):
        self.client.close()
        TAP.equal(self.server.stop(), 0, 'the server shuts down cleanly')


def test_revision():
    # the point ignores the error, and only reports that the process has woken
    # up
    wakeup = ('auxiliary-loop', 'error:1')
    points = claviger.Points([wakeup])
    world = World(
        '--auto-compaction-mode=revision',
        '--auto-compaction-retention=10',
        '--auto-compaction-interval=300ms',
        env=points.env(),
    )
    for _ in range(30):
        last = world.put()
    TAP.equal(
        world.wait_compacted(last - 10, 30),
        last - 10,
        'auto compaction in revision mode retains ten revisions',
    )
    # for the reply to that compaction, for the next check, and for the reply to
    # any further compaction
    for _ in range(3):
        armed = points.arm(
            *wakeup, claviger.auxiliary(world.server, 'compactor')
        )
        assert claviger.wait_until(lambda: not os.path.exists(armed))
    TAP.equal(
        world.compacted(),
        last - 10,
        'auto compaction goes no further while there are no writes',
    )
    TAP.equal(
        error_of(lambda: world.client.range(b'k', revision=last - 11)),
        COMPACTED,
        'a read below the auto-compacted revision fails',
    )

    killed = claviger.auxiliary(world.server, 'compactor')
    TAP.ok(killed, 'the compactor runs as a separate process')
    os.kill(killed, signal.SIGKILL)
    for _ in range(30):
        last = world.put()
    TAP.equal(
        world.wait_compacted(last - 10, 30),
        last - 10,
        'auto compaction continues after the compactor is killed',
    )
    TAP.ok(
        claviger.auxiliary(world.server, 'compactor') not in (None, killed),
        'a new process replaces the killed compactor',
    )

    world.client.close()
    world.server.kill9()
    world.server.start()
    world.client = claviger.Client(world.server)
    for _ in range(30):
        last = world.put()
    TAP.equal(
        world.wait_compacted(last - 10, 30),
        last - 10,
        'auto compaction continues after the whole server crashes',
    )
    world.stop()


def test_killed():
    """Dead before it has asked, and after: the next one compacts as far."""
    names = ['compactor-before-compact', 'compactor-proposed']
    points = claviger.Points([(name, 'kill') for name in names])
    world = World(
        '--auto-compaction-mode=revision',
        '--auto-compaction-retention=10',
        '--auto-compaction-interval=200ms',
        env=points.env(),
    )
    for name in names:
        killed = claviger.auxiliary(world.server, 'compactor')
        armed = points.arm(name, 'kill')
        for _ in range(30):
            last = world.put()
        TAP.ok(
            claviger.wait_until(lambda: not os.path.exists(armed)),
            'the compactor is killed at the injection point %s' % name,
        )
        TAP.equal(
            world.wait_compacted(last - 10, 30),
            last - 10,
            'the compaction is completed although the compactor died during it',
        )
        # what the first had asked for may have been compacted without another
        TAP.ok(
            claviger.wait_until(
                lambda: claviger.auxiliary(world.server, 'compactor')
                not in (None, killed)
            ),
            'a new process replaces the compactor that died during a compaction',
        )
    world.stop()


def test_periodic():
    world = World('--auto-compaction-retention=1s')
    for _ in range(9):
        world.put()
    began = time.time()
    early = world.put()
    while (
        world.compacted() < early and time.time() < began + 30 * claviger.SLOW
    ):
        world.put()
        time.sleep(0.02)
    took = time.time() - began
    TAP.ok(
        world.compacted() >= early,
        'auto compaction in periodic mode compacts old revisions',
    )
    TAP.ok(
        took > 0.7,
        'periodic compaction waits until the retention period has passed',
        took,
    )
    for _ in range(20):
        began = time.time()
        recent = world.put()
        is_left = world.compacted() < recent
        if time.time() - began < 0.7:  # else it has a right to be gone
            break
    TAP.ok(
        is_left,
        'periodic compaction keeps revisions newer than the retention period',
    )
    TAP.equal(
        world.wait_compacted(recent, 30),
        recent,
        'periodic compaction compacts the latest revision once it is old enough',
    )
    world.stop()


def test_off():
    world = World()
    values = 2000
    for i in range(values):
        last = world.put(b'big', b'x' * 1000)
    TAP.equal(
        world.compacted(), -1, 'nothing is compacted automatically by default'
    )

    # what physical waits for
    status = lambda: world.client.call('Maintenance/Status')
    before = status().dbSizeInUse
    world.client.call('KV/Compact', revision=last, physical=True)
    after = status().dbSizeInUse
    TAP.ok(
        before > values * 1000 and after < 100000,
        'a physical compaction has freed the space when it responds',
        (before, after),
    )
    done = subprocess.run(
        [
            'etcdctl',
            '--endpoints',
            world.server.endpoint,
            'compaction',
            '--physical',
            str(world.put()),
        ],
        env=claviger.etcdctl_environment(),
        stdout=subprocess.PIPE,
        timeout=60 * claviger.SLOW,
        universal_newlines=True,
    )
    TAP.ok(
        done.stdout.startswith('compacted revision'),
        'etcdctl compaction --physical succeeds',
        done.stdout,
    )
    world.stop()


def test_stop():
    """An order to stop while the tables are far behind: what they have not got
    in a few seconds is left to the log, and the removal to the next start."""
    # a batch has at most 1 MiB
    world = World(env={'CLAVIGER_INJECT': 'persist-before-batch=sleep:2000'})
    for n in range(400):
        world.client.call(
            'KV/Txn',
            success=[
                pb.RequestOp(
                    request_put=pb.PutRequest(key=b'k%d' % i, value=b'%d' % n)
                )
                for i in range(128)
            ],
        )
    for _ in range(10):
        world.put(b'k0', bytes(1 << 20))
    last = world.put(b'k0', b'399')
    world.client.call('KV/Compact', revision=last, physical=True)
    world.client.close()
    TAP.equal(
        world.server.stop(seconds=60),
        0,
        'the server shuts down cleanly right after a large compaction',
    )
    log = open(world.server.log).read()
    TAP.ok(
        'are deferred to the next start' in log,
        'a shutdown defers pending table changes to the next start, and logs that',
        log[-1000:],
    )

    del world.server.env['CLAVIGER_INJECT']
    for turn in ('the first restart', 'the second restart'):
        position = os.path.getsize(world.server.log)
        world.server.start()
        world.client = claviger.Client(world.server)
        answer = world.client.range(b'k', range_end=b'l')
        TAP.equal(
            (
                answer.header.revision,
                {kv.value for kv in answer.kvs},
                len(answer.kvs),
                world.compacted(),
            ),
            (last, {b'399'}, 128, last),
            'after %s, all keys and the compacted revision are intact' % turn,
        )
        status = lambda: world.client.call('Maintenance/Status')
        TAP.ok(
            claviger.wait_until(lambda: status().dbSizeInUse < 40000),
            'the compacted versions are removed after a restart',
            status().dbSizeInUse,
        )
        # so that the tables have it too
        world.client.call('Maintenance/Defragment')
        world.stop()
    loaded = re.findall(
        r'tables loaded in \d+ ms: (\d+) key versions',
        world.server.log_since(position),
    )
    TAP.equal(
        loaded,
        ['128'],
        'the tables finally contain only the current key versions',
    )


def main():
    test_revision()
    test_killed()
    test_periodic()
    test_off()
    test_stop()
    TAP.done()


main()
