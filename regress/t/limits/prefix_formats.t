#!/usr/bin/python3
# check-long: run LONG=1
"""A storage limit is counted with the formula of the data format in force, on
every member and in every copy of the state."""
import claviger
from claviger import BYTE_LIMIT, HOLD, Cluster
from claviger.server import catchup, releases
from claviger.server.releases import NEWEST, OLD
from claviger.storage import archives

TAP = claviger.Tap()
LONG_NAME = 'n' * 116
LIMIT = 100000
# (writer, key, bytes of the value or None for a deletion), since the compaction
versions = []


def size(number, writer, key, value_bytes):
    if number == OLD:
        return 64 + len(key) + (value_bytes or 0)
    if value_bytes is None:
        return 0
    return 60 + len(key) + value_bytes + max(0, len(writer) - 16)


def expected(number):
    return sum(size(number, *version) for version in versions)


def used(member):
    return int(member.ask('SELECT used_bytes FROM prefix_limits')[0][0])


def put(member, writer, key, value_bytes):
    """Returns the text of the error, or None."""
    token = member.login(writer, writer)
    error = claviger.error_of(
        lambda: member.put(key, bytes(value_bytes), token=token)
    )
    if not error:
        versions.append((writer, key, value_bytes))
    return error and error[1]


def write_history(member, key):
    for writer in 'ann', LONG_NAME:
        assert put(member, writer, key, 10) is None
        assert put(member, writer, key + 'k' * 1000, 0) is None
        member.delete(key + 'k' * 1000)
        versions.append(('root', key + 'k' * 1000, None))


def compact(member):
    member.call('KV/Compact', revision=member.range('x').header.revision)
    newest = {version[1]: version for version in versions}
    versions[:] = [live for live in newest.values() if live[2] is not None]


def check(number, when):
    """The count, and the largest put that each member accepts."""
    cluster.wait_applied()
    members, root = cluster.running(), cluster.leader().console()
    TAP.equal(
        [used(member) for member in members],
        [expected(number)] * len(members),
        'all members count as in format %d %s' % (number, when),
    )
    results = []
    for member in members:
        room = size(number, LONG_NAME, '/t/edge', 5)
        root.ask("ALTER PREFIX '/t/' LIMIT %d" % (expected(number) + room))
        cluster.wait_applied()
        results += [put(member, LONG_NAME, '/t/edge', n) for n in (6, 5)]
    root.ask("ALTER PREFIX '/t/' LIMIT %d" % LIMIT)
    root.close()
    TAP.equal(
        results,
        [BYTE_LIMIT, None] * len(members),
        'all members enforce the limit to the byte ' + when,
    )


def check_restore(snapshot, options, number, want, what):
    member = Cluster(1, console=True)[0]
    status, text = claviger.tool(
        'clav_restore', snapshot, '-D', member.data, *options
    )
    assert status == 0, text
    TAP.equal(
        (claviger.metric(member.start(), 'claviger_data_format'), used(member)),
        (number, want),
        '%s is counted as in format %d' % (what, number),
    )
    member.stop()


cluster = Cluster(3, catchup.FLAGS, kind=releases.RealIfLong)
m1, m2, m3 = cluster
archive = archives.directory(m1)
m1.args += ['--archive-directory=' + archive, '--archive-timeout=50ms']
cluster.start().enable_auth()
m1.console().ask(
    "CREATE ROLE t; GRANT ALL ON PREFIX '/t/' TO t; ALTER PREFIX '/t/' LIMIT %d"
    % LIMIT
)
for name in 'ann', LONG_NAME:
    m1.add_user(name, 't')
write_history(m1, '/t/a')
m1.switch(NEWEST)
write_history(m1, '/t/b')
check(OLD, 'in a cluster of both releases')
compact(m1)
write_history(m2, '/t/c')
for member in m2, m3:
    member.switch(NEWEST)
check(OLD, 'after a compaction and the upgrade of all members')
before, used_before = archives.save(m1), expected(OLD)

# m3 agrees, but dies before it applies the entry, and then needs a snapshot
cluster.move_leader(m1)
releases.wait_reports(cluster)
held = m3.points.arm(*HOLD)
m1.console().ask('FINALIZE UPGRADE')
m3.kill9()
m3.points.disarm(held)
assert m3.marker() == OLD and expected(OLD) != expected(NEWEST)
check(NEWEST, 'from FINALIZE UPGRADE on')
m2.kill9()
cluster.start([m2])
check(NEWEST, 'after a crash, with FINALIZE UPGRADE in the log')
write_history(m2, '/t/d')
compact(m1)
write_history(m1, '/t/e')
check(NEWEST, 'after a compaction of versions from both formats')
catchup.forget_log([m1, m2])
m3.start()
catchup.wait_log(m3, 'fetched a snapshot')
m2.restart()
check(NEWEST, 'after a restart, and after a snapshot has replaced format 8')
TAP.ok(catchup.are_equal(cluster), 'the members have the same state')

after = archives.save(m1)
archives.wait_archived(m1)
cluster.stop()
check_restore(before, [], OLD, used_before, 'an earlier snapshot')
check_restore(after, [], NEWEST, expected(NEWEST), 'a later snapshot')
check_restore(
    before,
    ['--archive', archive],
    NEWEST,
    expected(NEWEST),
    'a recovery across FINALIZE UPGRADE',
)
TAP.done()
