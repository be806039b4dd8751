#!/usr/bin/python3
# check-long: run LONG=1
"""A member joins a cluster, and costs the sender of its snapshot only so much."""
import os
import re

import claviger
from claviger import Cluster
from claviger.server.catchup import (
    FLAGS,
    are_equal,
    ctl,
    is_refused,
    launch,
    table_dirs,
    wait_log,
)

TAP = claviger.Tap()
cluster = Cluster(1, FLAGS, peer_tls=True)
first = cluster[0]
HOLD = first.data + '.hold'


def fill():
    for i in range(5):
        revision = first.put('big%d' % i, 'v' * 100000).header.revision
    return revision


def restart_first(*args):
    """It holds the records of each state back until HOLD is removed."""
    first.stop()
    first.args = FLAGS + list(args)
    launch(first, 'snapshot-before-send?%s=hold' % HOLD).wait_ready()
    open(HOLD, 'w').close()


def begin_fetch(member):
    member.wipe()
    launch(member)
    cluster.wait(
        lambda: os.path.exists(member.data + '/tables.part'), 'the fetch'
    )


def test_refusals():
    cases = {
        'cannot fetch cluster info from peer urls': [],
        'member count is unequal': [first, new],
        'PeerURLs: no match found for existing member (%x' % new.id: [first],
    }
    non_members = [cluster.new_member() for _ in cases]
    for non_member, listed in zip(non_members, cases.values()):
        non_member.initial_state = 'existing'
        non_member.initial_cluster = ','.join(
            '%s=%s' % (m, m.peer_url) for m in listed + [non_member]
        )
        non_member.launch()
    for non_member, text in zip(non_members, cases):
        TAP.ok(
            is_refused(non_member, text),
            text.split(' (')[0],
            non_member.log_text(),
        )


def test_limits():
    restart_first('--read-snapshot-max-age=100ms')
    begin_fetch(new)
    TAP.ok(
        'joining' in ctl('status', new)[1],
        'clav_ctl status says that the member joins',
    )
    TAP.equal(new.stop(), 0, 'a member shuts down cleanly while it is joining')
    TAP.ok(
        not claviger.wait_until(
            lambda: 'dropped the snapshot' in first.log_text(), 2
        ),
        'the sender demands no minimum rate',
    )
    if claviger.LONG:
        TAP.ok(
            claviger.wait_until(
                lambda: 'has stopped receiving it' in first.log_text(), 600
            ),
            'the sender drops a snapshot that nobody reads',
        )
    os.remove(HOLD)

    restart_first(
        '--quota-backend-bytes=2000000', '--snapshot-send-rate=500000'
    )
    begin_fetch(new)
    fill()
    first.call('KV/Compact', revision=fill(), physical=True)
    TAP.ok(
        wait_log(first, 'has to free its memory'),
        'the sender drops a snapshot that holds on to too much compacted data',
    )
    os.remove(HOLD)
    new.wait_ready()
    cluster.promote(new)
    TAP.ok(
        'again from record 0' in new.log_text() and are_equal(cluster),
        'the receiver restarts a dropped snapshot transfer and joins',
    )
    TAP.ok(
        int(re.search(r'fetched a snapshot .* in (\d+) ms', new.log_text())[1])
        >= 700,
        'a snapshot transfer is limited by snapshot_send_rate',
    )


def test_crash():
    third = cluster.add(args=['--initial-cluster-token=other'])
    third.initial_cluster = cluster.initial_cluster().replace('m1=', 'wrong=')
    launch(third, 'init-before-marker=kill').wait_exit()
    third.start()
    TAP.ok(
        are_equal(cluster) and table_dirs(third) == ['tables'],
        'a member joins after a crash, even with other member names and another cluster token',
    )


def test_restart():
    last = cluster[-1]
    command = [
        word
        for word in last.command()
        if not word.startswith(('--initial-', '--listen-peer-'))
    ]
    last.command = lambda: command
    last.restart()
    TAP.equal(
        re.findall(r'accepting members on (\S+)', last.log_text()),
        [last.peer_url],
        'without its initial settings a member listens only at its stored TLS peer URL',
    )


cluster.start()
fill()
# A longer timeout lets its calls wait longer for a sender that is held.
new = cluster.add(learner=True, args=['--election-timeout=20000'])
test_refusals()
test_limits()
test_crash()
test_restart()
cluster.kill9()
TAP.done()
