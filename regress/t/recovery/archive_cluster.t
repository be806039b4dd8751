#!/usr/bin/python3
"""Archives of several members: only committed entries, and one member fills the
gap of another."""
import glob
import os
import threading

import claviger
from claviger import Tap, pb
from claviger.server.catchup import FLAGS, forget_log, put_uncommitted, wait_log
from claviger.storage.archives import (
    archiving,
    contents,
    entries,
    metric,
    recover,
    save,
    summary,
    wait_archived,
)

TAP = Tap()
cluster = archiving(
    3,
    FLAGS + ['--archive-timeout=50ms'],
    links=True,
    console=True,
    points=[claviger.HOLD],
)
cluster.start()
ARCHIVE = cluster.archive


def state(member):
    want = contents(save(member))
    wait_archived(member)
    return want


def test_refused_entry():
    """A follower that has not yet applied an alarm lets a put into the log.
    Apply refuses the put."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    alarm = {'memberID': leader.id, 'alarm': pb.NOSPACE}
    held = follower.points.arm(*claviger.HOLD)
    leader.call('Maintenance/Alarm', action=pb.AlarmRequest.ACTIVATE, **alarm)
    base = save(leader)
    client = threading.Thread(
        target=claviger.error_of, args=[lambda: follower.put('refused', 'x')]
    )
    client.start()
    found = claviger.wait_until(
        lambda: entries(ARCHIVE, '--prefix=refused'), step=0.1
    )
    follower.points.disarm(held)
    client.join()
    leader.call('Maintenance/Alarm', action=pb.AlarmRequest.DEACTIVATE, **alarm)
    revision = follower.put('forwarded', 'x').header.revision
    want = state(leader)
    TAP.ok(
        found and found[0]['refused'],
        'the archive marks a committed put that NOSPACE rejected as refused',
    )
    TAP.equal(
        recover(base, ARCHIVE, '--target-revision', revision),
        want,
        'recovery does not apply a refused entry, even though the snapshot has no alarm',
    )


def test_deposed_leader():
    base = {member: save(member) for member in cluster}
    old = cluster.leader()
    rest = cluster.others(old)
    other = summary(base[rest[0]])['timeline']
    cluster.isolate(old)
    put_uncommitted(TAP, old, 'uncommitted')
    wait_archived(old)
    old.kill9()
    cluster.links.reset(old)
    cluster.heal()
    cluster.leader(rest).put('committed', 'x')
    forget_log(rest)
    want = state(rest[0])
    TAP.contains(
        recover(base[old], ARCHIVE),
        'Add --timeline',
        "recovery from only a dead member's timeline asks for --timeline",
    )
    both = [
        '--timeline',
        other,
        '--timeline',
        summary(base[rest[1]])['timeline'],
    ]
    TAP.equal(
        recover(base[old], ARCHIVE, *both),
        want,
        "recovery continues a dead member's timeline with those of the other members",
    )

    old.start()
    old.put('after the fetch', 'x')
    want = state(old)
    wait_log(old, 'the archive lacks entries')
    TAP.ok(
        metric(old, 'last_gap_time_seconds') > 0,
        'a member that has fetched a snapshot reports the gap in its archive',
    )
    TAP.contains(
        recover(base[old], ARCHIVE),
        'lacks entries',
        'recovery from a timeline with a gap is refused',
    )
    state(rest[0])
    TAP.equal(
        recover(base[old], ARCHIVE, *both),
        want,
        'recovery fills a gap with the timelines of the other members',
    )
    TAP.equal(
        entries(ARCHIVE, '--prefix=uncommitted'),
        [],
        'no archive has the entry that was never committed',
    )


def test_force_new_cluster():
    one = cluster[0]
    base = save(one)
    one.put('before', 'x')
    cluster.kill9()
    one.args += ['--force-new-cluster']
    one.start()
    for _ in range(3):
        one.put('alone', 'x')
    want = state(one)
    TAP.equal(
        recover(base, ARCHIVE),
        want,
        'a timeline continues across force_new_cluster',
    )
    one.kill9()


def test_other_cluster():
    unarchived = archiving()[0]
    unarchived.args = []
    base = save(unarchived.start())
    TAP.ok(
        not os.path.exists(unarchived.data + '/archive')
        and 'timeline' not in summary(base),
        'without archiving there is no spool, and snapshots keep their format',
    )
    TAP.contains(
        recover(base, ARCHIVE),
        'not from a member that was archiving',
        'recovery from a snapshot taken without archiving needs --timeline',
    )
    TAP.contains(
        recover(base, ARCHIVE, '--timeline', entries(ARCHIVE)[0]['timeline']),
        'another cluster',
        'the archive of another cluster is refused',
    )


def test_late_start():
    """Both members fetch a snapshot before they have archived anything, but
    only one has served clients."""
    new = archiving(3, FLAGS + ['--archive-timeout=50ms'])
    first, unlucky, late = new
    volume = os.path.join(unlucky.dir, 'volume')
    unlucky.args += ['--archive-directory=' + volume]
    new.start([first, unlucky])
    forget_log([first, unlucky])
    base = save(late.start())
    wait_log(late, 'fetched a snapshot')
    late.put('after the start', 'x')
    want = state(late)
    TAP.equal(
        (
            metric(late, 'last_gap_time_seconds'),
            'lacks entries' in late.log_text(),
        ),
        (0, False),
        'a member that starts late in a new cluster reports no gap',
    )
    TAP.equal(
        recover(base, new.archive),
        want,
        'its archive continues its first snapshot',
    )

    unlucky.kill9()
    for path in glob.glob(unlucky.data + '/archive/*.partial'):
        os.remove(path)
    os.mkdir(volume)
    new.leader([first, late])
    forget_log([first, late])
    unlucky.start().put('after the fetch', 'x')
    state(unlucky)
    TAP.ok(
        metric(unlucky, 'last_gap_time_seconds') > 0,
        'a member that has lost its very first entries reports the gap',
    )
    new.kill9()


for test in (
    test_refused_entry,
    test_deposed_leader,
    test_force_new_cluster,
    test_other_cluster,
    test_late_start,
):
    test()
TAP.done()
