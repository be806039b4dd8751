#!/usr/bin/python3
# access checks
"""Members agree on a data format: who may raise it, and what happens to members
that are down, killed or too old."""
import os
import tempfile
import urllib.request

import claviger
from claviger import HOLD, Cluster
from claviger.server import releases
from claviger.server.releases import NEWEST, OLD, has_newest_feature

TAP = claviger.Tap()
FINALIZE = 'FINALIZE UPGRADE'


def start_cluster(newest, **more):
    cluster = Cluster(3, releases.ARGS, kind=releases.Upgradable, **more)
    cluster[0].args += [
        '--archive-timeout=50',
        '--archive-directory=' + tempfile.mkdtemp(dir=cluster[0].dir),
    ]
    cluster.start()
    cluster.enable_auth()
    for member, number in zip(cluster, newest):
        if number != OLD:
            member.switch(number)
    releases.wait_reports(cluster)
    return cluster


def in_force(cluster):
    cluster.wait_applied()
    return [
        (member.in_force(), member.marker()) for member in cluster.running()
    ]


def refusal_of_start(member):
    status = member.launch().wait_exit()
    assert status == 1, 'exit status %d\n%s' % (status, member.log_text())
    return member.log_text()


def tool(name, *arguments, newest=NEWEST):
    env = dict(
        os.environ, CLAVIGER_INJECT=','.join(releases.injections(newest))
    )
    return claviger.run(claviger.program(name), *arguments, env=env)


def test_refusals(cluster, m1, m2, m3):
    release = tool('clav_ctl', '--version')[1].split()[1]
    TAP.equal(
        m3.ask(
            'SELECT name, release, newest_format, data_format FROM members ORDER BY name'
        ),
        [
            ['m1', release, '9', '8'],
            ['m2', release, '9', '8'],
            ['m3', release, '8', '8'],
        ],
        'the table members shows the release and formats of each member',
    )
    TAP.ok(
        'claviger_member_newest_data_format{member="%x",release="%s"} 9\n'
        % (m1.id, release)
        in urllib.request.urlopen(m3.url + '/metrics').read().decode(),
        'a metric shows the newest format of another member',
    )
    TAP.ok(not has_newest_feature(m1), 'a new member keeps to the old format')
    for member in m1, m3:
        TAP.equal(
            member.ask(FINALIZE),
            '55000: member %x (m3) does not support data format 9' % m3.id,
            '%s does not finalize while one member is old' % member,
        )
    m3.switch(NEWEST)
    releases.wait_reports(cluster)
    TAP.ok(not has_newest_feature(m1), 'the format does not rise by itself')
    m1.add_user('ann', 'clav_console')
    TAP.like(
        m1.ask(FINALIZE, user='ann', password='ann'),
        '^42501',
        'only an administrator finalizes',
    )

    not_connected = '55000: member %x (m3) is not connected' % m3.id
    cluster.move_leader(m1)
    cluster.isolate(m3)
    cluster.wait(
        lambda: m1.ask("SELECT release FROM members WHERE name = 'm3'")
        == [[None]],
        'the end of the stream',
    )
    TAP.equal(
        m1.ask(FINALIZE),
        not_connected,
        'FINALIZE UPGRADE is refused while a member is cut off',
    )
    TAP.like(
        m1.ask(FINALIZE, user='ann', password='ann'),
        '^42501',
        'only an administrator is told which member is missing',
    )
    cluster.heal()
    m3.stop()
    releases.wait_reports(cluster)
    TAP.equal(
        m2.ask(FINALIZE),
        not_connected,
        'FINALIZE UPGRADE is refused while a member is down',
    )
    m3.start()
    releases.wait_reports(cluster)
    learner = cluster.add(learner=True)
    cluster.wait_applied(cluster.running())
    TAP.equal(
        m2.ask(FINALIZE),
        '55000: member %x is not connected' % learner.id,
        'FINALIZE UPGRADE is refused while a learner has never started',
    )
    cluster.remove(learner)
    TAP.equal(
        in_force(cluster), [(OLD, OLD)] * 3, 'the refusals have changed nothing'
    )


def test_kills(cluster, m1, m2, m3):
    """m2 dies before it has marked its directory, and m3 right after that."""
    cluster.move_leader(m1)
    releases.wait_reports(cluster)
    armed = [
        m2.points.arm('format-before-marker', 'kill'),
        m3.points.arm('format-after-marker', 'kill'),
    ]
    TAP.equal(
        m1.ask(FINALIZE),
        [],
        'FINALIZE UPGRADE succeeds when all members support the format',
    )
    TAP.equal(
        m1.marker(),
        NEWEST,
        'claviger.version has the new format before the statement returns',
    )
    cluster.wait(lambda: not any(map(os.path.exists, armed)), 'the kills')
    TAP.equal(
        in_force(cluster),
        [(NEWEST, NEWEST)] * 3,
        'members that were killed while finalizing have the new format too',
    )
    TAP.ok(
        all(map(has_newest_feature, cluster)),
        'each member permits the features of the new format',
    )
    releases.wait_reports(cluster)
    TAP.equal(m2.ask(FINALIZE), [], 'a second FINALIZE UPGRADE does no harm')


def test_too_old(cluster, m1, m2, m3):
    m3.stop()
    m3.newest = OLD
    TAP.like(
        refusal_of_start(m3),
        'has format 9, which is newer than this release supports',
        'the old release refuses the directory',
    )
    with open(os.path.join(m3.data, 'claviger.version'), 'w') as file:
        file.write('format 8\n')
    TAP.like(
        refusal_of_start(m3),
        'the data has format 9, which is newer',
        'the old release refuses the tables, even if claviger.version was edited',
    )
    cluster.remove(m3)
    new = cluster.add()
    TAP.like(
        refusal_of_start(new),
        'the dialed member has format 9, and the dialing member supports at most 8',
        'a member that is too old cannot join',
    )
    new.newest = NEWEST
    new.start()
    TAP.equal(
        in_force(cluster),
        [(NEWEST, NEWEST)] * 3,
        'with the new release, the member joins and adopts the format',
    )


def test_snapshots(cluster, before):
    after = os.path.join(cluster[0].dir, 'after.db')
    cluster.etcdctl('snapshot', 'save', after, members=[cluster[0]])
    TAP.like(
        tool('clav_restore', after, '-D', after + '.old', newest=OLD)[1],
        'has format 9, which is newer',
        'the old release refuses a later snapshot',
    )
    TAP.like(
        tool('clav_dump', after)[1], '"format":9', 'clav_dump shows the format'
    )
    cluster[0].stop()
    recovered = os.path.join(cluster[0].dir, 'recovered.db')
    recovery = (
        before,
        '--archive',
        cluster[0].args[-1].split('=')[1],
        '--output',
        recovered,
    )
    TAP.like(
        tool('clav_restore', *recovery, newest=OLD)[1],
        'has format 9',
        'the old release refuses an archive that contains FINALIZE UPGRADE',
    )
    tool('clav_restore', *recovery)
    for path, number in (before, OLD), (after, NEWEST), (recovered, NEWEST):
        member = Cluster(1, kind=releases.Upgradable)[0]
        member.newest = NEWEST
        tool('clav_restore', path, '-D', member.data)
        marker = member.marker()
        TAP.equal(
            (marker, member.start().in_force()),
            (number, number),
            'a restore of %s keeps format %d'
            % (os.path.basename(path), number),
        )
        member.stop()


def test_back_too_late():
    """A member has told that it supports the format, and goes back before it
    has applied the entry."""
    cluster = start_cluster([NEWEST] * 3)
    leader, (late, _) = cluster.leader(), cluster.followers()
    held = late.points.arm(*HOLD)
    TAP.equal(
        leader.ask(FINALIZE),
        [],
        'FINALIZE UPGRADE succeeds before a slow member has applied it',
    )
    late.kill9()
    late.points.disarm(held)
    TAP.ok(has_newest_feature(leader), 'the other members use the new format')
    late.newest = OLD
    late.launch()
    TAP.ok(
        claviger.wait_until(
            lambda: 'no data format in common' in late.log_text()
            and late.state() == 'waiting'
        ),
        'a member that was downgraded too late is refused, and serves no clients',
        late.log_text(),
    )
    late.switch(NEWEST)
    TAP.equal(
        in_force(cluster),
        [(NEWEST, NEWEST)] * 3,
        'the downgraded member catches up once it runs the new release',
    )
    cluster.stop()


def test_new_cluster():
    cluster = Cluster(3, releases.ARGS, kind=releases.Upgradable)
    m1, m2, m3 = cluster
    m1.newest = m2.newest = NEWEST
    m3.launch()
    cluster.start([m1, m2])
    TAP.equal(
        [m1.in_force(), m2.marker()],
        [NEWEST, NEWEST],
        'a new cluster begins with the newest format',
    )
    m3.stop()
    m3.newest = NEWEST
    m3.launch()
    TAP.ok(
        claviger.wait_until(lambda: 'cluster ID mismatch' in m3.log_text()),
        'a member that was initialized with another format is refused',
        m3.log_text(),
    )
    cluster.stop()


def main():
    cluster = start_cluster([NEWEST, NEWEST, OLD], links=True)
    before = os.path.join(cluster[0].dir, 'before.db')
    cluster.etcdctl('snapshot', 'save', before, members=[cluster[0]])
    for test in test_refusals, test_kills, test_too_old:
        test(cluster, *cluster)
    test_snapshots(cluster, before)
    cluster.stop()
    test_back_too_late()
    test_new_cluster()
    TAP.done()


main()
