#!/usr/bin/python3
"""After the loss of the quorum: force-new-cluster, and the restore of several
members."""
import os
import signal

import claviger
from claviger import Cluster, tool
from claviger.server.catchup import FLAGS, are_equal, ctl, launch, wait_log

TAP = claviger.Tap()


def names(member):
    return sorted(m.name for m in member.call('Cluster/MemberList').members)


def test_force(cluster):
    last = cluster.leader()
    lost = cluster.others(last)
    before = last.put('acknowledged', '1').header
    cluster.kill9()
    last.args.append('--force-new-cluster')
    launch(last, 'force-log-applied=kill').wait_exit()
    last.args.pop()
    launch(last, 'force-tables-written=kill').wait_exit()
    after = last.start().put('alone', '1').header
    TAP.equal(
        names(last),
        [last.name],
        'force-new-cluster resumes after crashes, even without the flag',
    )
    TAP.equal(
        (
            after.cluster_id,
            after.member_id,
            after.revision,
            last.get('acknowledged'),
        ),
        (before.cluster_id, before.member_id, before.revision + 1, b'1'),
        'force-new-cluster keeps the cluster ID, the member ID and acknowledged writes',
    )
    launch(lost[0]).wait_exit()
    TAP.ok(
        'removed' in lost[0].log_text(),
        'an old member learns that it was removed',
        lost[0].log_text(),
    )

    cluster.members = [last]
    last.args.append('--force-new-cluster')
    last.restart()
    learner = cluster.add(learner=True).start()
    position = os.path.getsize(last.log)
    os.kill(claviger.raft_worker(last), signal.SIGKILL)
    claviger.wait_restart(last, position)
    cluster.wait(last.status, 'the new worker')
    TAP.equal(
        len(names(last)),
        2,
        'a restart of only the raft worker does not repeat force-new-cluster',
    )
    cluster.kill9()
    try:
        status, text = ctl('force-new-cluster', learner)
        TAP.ok(
            status == 0
            and learner.put('a', 'b')
            and names(learner) == [learner.name],
            'clav_ctl force-new-cluster turns a learner into a single-member cluster',
            text,
        )
    finally:
        ctl('stop', learner)
    learner.wipe()
    TAP.equal(
        ctl('force-new-cluster', learner)[0],
        1,
        'clav_ctl force-new-cluster fails on an empty directory',
    )


def restore(member, path, *more):
    member.wipe()
    status, text = tool(
        'clav_restore',
        path,
        '--data-dir',
        member.data,
        '--name',
        member.name,
        '--initial-advertise-peer-urls',
        member.peer_url,
        '--initial-cluster',
        member.cluster.initial_cluster(),
        *more,
    )
    assert status == 0, text


def test_restore(path, other_path):
    cluster = Cluster(3, FLAGS)
    m1, m2, m3 = cluster
    restore(m1, path)
    launch(m1)
    for name, prepare in (
        ('no data', m2.wipe),
        ('another snapshot', lambda: restore(m2, other_path)),
        (
            'another revision',
            lambda: restore(m2, path, '--bump-revision=9', '--mark-compacted'),
        ),
    ):
        prepare()
        TAP.ok(
            wait_log(launch(m2), 'cluster ID mismatch'),
            'a member with %s cannot join a restored one' % name,
        )
    restore(m2, path)
    cluster.start([m1, m2])
    TAP.equal(
        m2.get('saved'),
        b'0',
        'members restored from the same snapshot form a cluster',
    )
    m3.initial_state = 'existing'
    m3.start()
    TAP.ok(
        are_equal(cluster),
        'a listed member that was not restored joins the restored cluster as "existing"',
    )
    cluster.kill9()


three = Cluster(3, FLAGS).start()
paths = [three[0].data + '.snapshot%d' % n for n in range(2)]
for n, name in enumerate(paths):
    three[0].put('saved', str(n))
    three.etcdctl('snapshot', 'save', name, members=[three[0]], check=True)
test_force(three)
test_restore(*paths)
TAP.done()
