#!/usr/bin/python3
"""A new cluster forms only of members that agree."""
import os
import signal
import socket

import claviger
from claviger import Cluster
from claviger.server.catchup import FLAGS, ctl, is_refused, launch, wait_log

TAP = claviger.Tap()


def wait_waiting(*members):
    return members[0].cluster.wait(
        lambda: all(m.state() == 'waiting' for m in members),
        'members that wait',
    )


def test_refusals():
    m = Cluster(1, FLAGS)[0]
    for listed, text in (
        ('zz=URL', "couldn't find local name"),
        (
            'm1=http://a:1',
            'has m1=http://a:1 but missing from --initial-advertise-peer-urls',
        ),
        ('m1=URL,m1=http://a:1', 'but missing from'),
        ('m1=URL,m2=URL', 'has duplicate url'),
    ):
        m.initial_cluster = listed.replace('URL', m.peer_url)
        TAP.ok(
            is_refused(launch(m), text),
            'the server refuses to start with initial_cluster %s: %s'
            % (listed, text),
            m.log_text(),
        )


def test_first_member(cluster):
    try:
        for command in 'start', 'status':
            status, text = ctl(command, cluster[0])
            TAP.ok(
                status == 0 and 'is waiting for other members' in text,
                'clav_ctl %s reports that the first member is waiting for the others'
                % command,
                text,
            )
    finally:
        ctl('stop', cluster[0])
    log = cluster[0].log_text()
    TAP.ok(
        'claviger has stopped' in log and 'ERROR' not in log,
        'a member that is waiting for the others shuts down cleanly',
        log,
    )


def test_disagreements(cluster):
    m1, m2, m3 = cluster
    m3.args.append('--initial-cluster-token=other')
    wait_waiting(launch(m3))
    TAP.ok(
        wait_waiting(launch(m1), launch(m2)),
        'members elect no leader while one of them has another cluster token',
    )
    TAP.ok(
        wait_log(m1, 'cluster ID mismatch'),
        'a member logs "cluster ID mismatch" when the cluster tokens differ',
    )
    TAP.equal(
        [m1.stop(), m2.stop(signal.SIGINT)],
        [0, 0],
        'members that wait for a leader shut down cleanly on SIGTERM and SIGINT',
    )
    m3.wipe()
    m3.args.pop()
    m3.initial_cluster = 'm3=' + m3.peer_url
    m3.start()
    TAP.ok(
        wait_waiting(launch(m1), launch(m2)),
        'members elect no leader while one of them lists only itself',
    )
    m3.wipe()
    m3.initial_cluster = None
    cluster.start()
    TAP.equal(
        len({m.status().header.cluster_id for m in cluster}),
        1,
        'the cluster forms once all members have the same initial settings',
    )


def test_restarts(cluster):
    m1, m2, m3 = cluster
    m2.args += [
        '--name=other',
        '--initial-cluster=x=http://a:1',
        '--initial-cluster-state=existing',
    ]
    m2.restart()
    TAP.equal(
        sorted(m.name for m in m2.call('Cluster/MemberList').members),
        ['m1', 'm3', 'other'],
        'a member with data ignores the initial settings, and takes a new name',
    )
    for m3.initial_state in 'new', 'existing':
        m3.wipe()
        TAP.ok(
            is_refused(launch(m3), 'has already been bootstrapped'),
            'a member that has lost its data cannot start with the cluster state '
            + m3.initial_state,
            m3.log_text(),
        )


def test_auto():
    """The settings of these members never change."""
    cluster = m1, m2, m3 = Cluster(
        3, FLAGS + ['--initial-cluster-state=auto'], peer_tls=True
    )

    def stay_empty(*members):
        return wait_waiting(*members) and not any(
            os.path.exists(m.data + '/claviger.version') for m in members
        )

    def add_again(member, host='127.0.0.1'):
        m1.call(
            'Cluster/MemberAdd',
            peerURLs=[member.peer_url.replace('127.0.0.1', host)],
        )
        return member.start().get('k')

    with socket.create_server(('127.0.0.1', m3.port)):
        TAP.ok(
            is_refused(launch(m3), 'Address already in use'),
            'auto: a client port that is in use is reported before waiting for other members',
            m3.log_text(),
        )
    m3.args.append('--hba-file=' + m3.dir + '/absent')
    TAP.ok(
        is_refused(launch(m3), '/absent'),
        'auto: a configuration error is reported before waiting for other members',
        m3.log_text(),
    )
    m3.args[-1] = '--initial-cluster-token=other'
    TAP.ok(
        stay_empty(*map(launch, cluster))
        and wait_log(m3, 'cluster ID mismatch'),
        'auto: members with different cluster tokens do not create a cluster',
    )
    TAP.like(
        ctl('reload', m3)[1],
        'restart it instead',
        'auto: a member that is waiting for the others refuses to reload',
    )
    TAP.equal(
        m3.stop(),
        0,
        'auto: a member that is waiting for the others shuts down cleanly',
    )
    m3.args.pop()
    launch(m3, 'postmaster-memory-made=stop')
    cluster.wait(
        lambda: claviger.is_stopped(m3.process.pid), 'the end of the wait'
    )
    TAP.equal(
        ctl('status', m3)[0],
        0,
        'clav_ctl status finds a member that has just initialized its directory',
    )
    m3.process.send_signal(signal.SIGCONT)
    cluster.start()
    m1.put('k', 'v')
    old_id = m3.id
    m3.wipe()
    TAP.ok(
        is_refused(launch(m3), 'has already been bootstrapped'),
        'auto: a member that has lost its data refuses to start',
        m3.log_text(),
    )
    m1.call('Cluster/MemberRemove', ID=old_id)
    TAP.equal(
        add_again(m3),
        b'v',
        'auto: a member that has lost its data joins after it is removed and added again',
    )

    m1.kill9()
    for m in m2, m3:
        m.wipe()
    TAP.ok(
        stay_empty(launch(m2), launch(m3)),
        'auto: two empty members create no cluster while the member with data is down',
    )
    m3.kill9()
    wait_waiting(launch(m1))
    TAP.ok(
        wait_log(launch(m3), 'm1 has data') and stay_empty(m2, m3),
        'auto: two empty members create no cluster while the member with data is running',
    )
    cluster.kill9()
    m1.args.append('--force-new-cluster')
    m1.start()
    TAP.equal(
        add_again(m2, 'localhost'),
        b'v',
        'auto: a member joins a cluster that is smaller than its list and spells its URL differently',
    )
    TAP.ok(
        is_refused(launch(m3), 'no match found for this member'),
        'auto: a member that was not added cannot join',
        m3.log_text(),
    )
    cluster.kill9()


test_refusals()
test_auto()
three = Cluster(3, FLAGS)
test_first_member(three)
test_disagreements(three)
test_restarts(three)
three.kill9()
TAP.done()
