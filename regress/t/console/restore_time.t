#!/usr/bin/python3
# check-long: run SCALE=10
"""A restore to a time gives the state at that real time while a majority of the
clocks is right, or is refused."""
import concurrent.futures
import datetime
import random
import re
import time

import claviger
from claviger.auth import access
from claviger.storage import archives
from claviger.storage.restores import refusal, stopped

TAP = claviger.Tap()
HOUR = 3600
OFFSETS = [
    sign * size
    for sign in (1, -1)
    for size in (1, 3, 60, 8 * HOUR, 400 * 24 * HOUR)
]
KEYS = ['/k/%d' % n for n in range(4)]
REFUSED = '55000: the recorded times do not divide'


def start(size, *args, **env):
    members = archives.archiving(
        size, ['--archive-timeout=20ms', *args], console=True
    )
    for member in members:
        member.set_clock(0)
        member.env.update(env)
    members.start()
    return members


def let_pass(seconds):
    due = time.time() + seconds
    claviger.wait_until(lambda: time.time() > due, 60, 0.002)


def time_text(seconds):
    return datetime.datetime.fromtimestamp(
        seconds, datetime.timezone.utc
    ).isoformat(timespec='milliseconds')


def now():
    """The real time, in a millisecond in which nothing is written."""
    let_pass(0.002)
    at = time_text(time.time())
    let_pass(0.002)
    return at


def write(member, key='/k/0'):
    """Put a value that no key has had.  Returns the revision."""
    return member.put(key, str(time.monotonic_ns())).header.revision


def plan(member, target):
    """The rows of a dry run, or its error."""
    return member.ask("EXPLAIN RESTORE PREFIX '/k/' TO " + target)


def judge(member, moment):
    """'exact', 'refused', or what is wrong."""
    at, revision = moment
    got = plan(member, "TIME '%s'" % at)
    if isinstance(got, str):
        return (
            'refused'
            if re.match(
                REFUSED + '|22008: the time is in the future|72000', got
            )
            else got
        )
    want = plan(member, 'REVISION %d' % revision)
    return (
        'exact'
        if got == want
        else '%s at %s: %r instead of %r' % (member, at, got, want)
    )


def write_moment(member):
    """Write, and return (a time after that, the revision at that time)."""
    revision = write(member)
    return now(), revision


def precision(member):
    """In seconds: a corrected clock is only as precise as the round trips of
    the member's probes."""
    text = claviger.page(member, '/metrics')[1]
    buckets = re.findall(
        r'round_trip_time_seconds_bucket{To="(\w+)",le="(.*)"} (\d+)', text
    )
    totals = {to: n for to, _, n in buckets}
    return 0.02 + min(
        1,
        max(
            min(float(le) for to, le, n in buckets if (to, n) == total)
            for total in totals.items()
        ),
    )


def timed_write(member):
    """Write, and return (earliest time, latest time, revision), with the times
    in seconds that the leader may record."""
    begun = time.time()
    revision = write(member)
    ended, margin = time.time(), precision(member.cluster.leader())
    let_pass(2.2 * margin)
    return begun - margin, ended + margin, revision


def moments_between(writes):
    """The moments between consecutive results of timed_write() that are far
    enough from all of them."""
    gaps = [
        (
            max(w[1] for w in writes[:i]),
            min(w[0] for w in writes[i:]),
            writes[i - 1][2],
        )
        for i in range(1, len(writes))
    ]
    return [
        (time_text((low + high) / 2), revision)
        for low, high, revision in gaps
        if low < high
    ]


def wait_confirmed(member, is_confirmed=True):
    member.cluster.wait(
        lambda: ('do not agree' in str(plan(member, "TIME 'now'")))
        != is_confirmed,
        'the comparison of the clocks',
    )


def wait_readings(member):
    member.cluster.wait(
        lambda: len(access.clock_offsets(member)) == 2, 'both readings'
    )


def is_ahead(member, seconds):
    """Does the member find its clock so far ahead of both others, give or take
    0.4 s?"""
    return [
        abs(offset + seconds) < 0.4 for offset in access.clock_offsets(member)
    ] == [True, True]


def lead(member):
    if member.cluster.leader() is not member:
        member.cluster.move_leader(member)


def told_revision(member, at, **login):
    client = member.console(**login)
    client.ask("EXPLAIN RESTORE PREFIX '/k/' TO TIME '%s'" % at)
    return int(
        re.search(r'corresponds to revision (\d+)', str(client.notices))[1]
    )


def recover_to(members, base, moments):
    """The outcomes of recoveries from the archive, as for judge()."""

    def outcome(at, revision):
        got = archives.recover(base, members.archive, '--target-time', at)
        if isinstance(got, str):
            return (
                'refused'
                if re.search(
                    'do not divide|not reached|earlier than the snapshot', got
                )
                else got
            )
        return (
            'exact'
            if got[0] == revision
            else '%s: revision %d instead of %d' % (at, got[0], revision)
        )

    write(members[0])
    archives.wait_archived(members[0])
    return [outcome(*moment) for moment in moments]


def test_wrong_at_start(offset):
    """The clock is wrong from one start to the next, so that the server sees no
    step."""
    members = start(1)
    member, base, moments = members[0], archives.save(members[0]), []
    for seconds in 0, offset, 0:
        member.stop()
        member.set_clock(seconds)
        member.start()
        for key in KEYS[:3]:
            revision = write(member, key)
            moments.append((now(), revision))
    name = 'a run with a clock that is off by %d hours' % (offset // HOUR)
    TAP.is_empty(
        {judge(member, moment) for moment in moments} - {'exact', 'refused'},
        name + ' leads to no wrong restore',
    )
    TAP.is_empty(
        set(recover_to(members, base, moments)) - {'exact', 'refused'},
        name + ' leads to no wrong recovery',
    )
    return member


def test_offer():
    member = test_wrong_at_start(8 * HOUR)
    good = write(member)
    member.put('/other', 'v')
    at = now()
    member.put('/other', 'v')
    lost = member.delete(b'/k/1').header.revision
    error = refusal(
        lambda: member.console().ask("RESTORE PREFIX '/k/' TO TIME '%s'" % at)
    )
    TAP.equal(
        re.findall(r'revision (\d+)', error.detail),
        [str(good), str(lost)],
        'a refused RESTORE suggests the revisions around that time, for its own keys only',
    )
    TAP.equal(
        member.ask("RESTORE PREFIX '/k/' TO REVISION %d" % good)[0][:3],
        ['1', '0', '0'],
        'RESTORE to the suggested revision brings the deleted key back',
    )
    member.ask(
        "CREATE USER root PASSWORD '%s' IN ROLE root; CREATE USER eve PASSWORD 'eve' IN ROLE clav_console;"
        'AUTH ENABLE PERMISSIVE' % claviger.ROOT_PASSWORD
    )
    error = refusal(
        lambda: member.console('eve', 'eve').ask(
            "EXPLAIN RESTORE PREFIX '/k/' TO TIME '%s'" % at
        )
    )
    TAP.unlike(
        str(error) + (error.detail or ''),
        r'revision \d',
        'a user who may not read the keys is offered no revision',
    )
    member.cluster.token = member.login('root', claviger.ROOT_PASSWORD)
    member.console().ask(
        "CREATE ROLE reader; GRANT READ ON PREFIX '/k/' TO reader; GRANT reader TO eve"
    )
    member.call('KV/Compact', revision=write(member))
    own, other = write(member), member.put('/other', 'v').header.revision
    at = now()
    write(member)
    TAP.equal(
        [
            told_revision(member, at),
            told_revision(member, at, user='eve', password='eve'),
        ],
        [other, own],
        'RESTORE prints the revision that it chose, but none that changed only keys of other users',
    )
    member.stop()


def test_compacted_meanwhile():
    """The search takes several steps, and a compaction overtakes it after the
    first."""
    member = start(1, CLAVIGER_INJECT='undo-time-step@2=stop')[0]
    outcomes = []
    for beyond in 0, 1:
        member.call(
            'KV/Txn',
            success=[
                {'request_put': {'key': b'/other/%d' % i}} for i in range(100)
            ],
        )
        at, revision = write_moment(member)
        write(member)
        session = member.console()
        session.send("EXPLAIN RESTORE PREFIX '/k/' TO TIME '%s'" % at)
        with stopped(session.pid):
            member.call('KV/Compact', revision=revision + beyond, physical=True)
        outcomes.append(
            str(refusal(session.rows))
            if beyond
            else session.rows() == plan(member, 'REVISION %d' % revision)
        )
    TAP.equal(
        outcomes,
        [True, '72000: the history has no revision for this time'],
        'a compaction during the search fails it only if it removes the target',
    )
    member.stop()


def test_archive_lag():
    member = start(1, '--archive-timeout=30m')[0]
    write(member)
    member.set_clock(-HOUR)
    TAP.ok(
        claviger.wait_until(
            lambda: claviger.metric(member, 'claviger_archive_lag_seconds') > 0,
            30,
        ),
        'a waiting entry whose time is in the future does not make the lag of the archive negative',
    )
    member.kill9()


def check_exact(members, base, writes, name):
    moments = moments_between(writes)
    TAP.equal(
        {judge(member, moment) for member in members for moment in moments},
        {'exact'},
        name + ': RESTORE TO TIME is exact',
    )
    TAP.equal(
        set(recover_to(members, base, moments)),
        {'exact'},
        name + ': clav_restore --target-time is exact',
    )


def test_minority_jumps(members, base):
    """The archiving member's clock jumps right before each write, while it is
    the leader and while it is not."""
    rng, writes = random.Random(claviger.SEED), []
    for leader in members[:2]:
        lead(leader)
        wait_readings(leader)
        for _ in range(claviger.scaled(4)):
            members[0].set_clock(rng.choice(OFFSETS))
            writes.append(
                timed_write(rng.choice([members[0], rng.choice(members)]))
            )
    check_exact(members, base, writes, 'one clock of three jumps')


def test_minority_restarts(members, base):
    """The archiving member starts with a wrong clock, and applies a write that
    it has missed."""
    member, writes = members[0], []
    env = member.env
    for offset_ms in 800, -2 * HOUR * 1000, 400 * 24 * HOUR * 1000:
        member.stop()
        writes.append(timed_write(members[1]))
        member.set_clock(0)
        member.env = env | dict(CLOCKJUMP_OFFSET_MS=str(offset_ms))
        member.start()
        members.wait(
            lambda: is_ahead(member, offset_ms / 1000),
            'readings of the wrong clock',
        )
        writes.append(timed_write(member))
    check_exact(
        members, base, writes, 'one member of three starts with a wrong clock'
    )
    member.env = env


def test_concurrent(members):
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        revisions = list(pool.map(write, list(members) * 30))
    times = [
        datetime.datetime.fromisoformat(at).timestamp()
        for at, in members[1].ask(
            'SELECT at FROM history WHERE revision >= %d ORDER BY revision'
            % min(revisions)
        )
    ]
    if TAP.requires(
        all(max(times[: i + 1]) - at < 1 for i, at in enumerate(times)),
        'the machine has delayed a write by a second',
    ):
        TAP.is_empty(
            [
                got
                for at in times[::5]
                if isinstance(
                    got := plan(members[1], "TIME '%s'" % time_text(at)), str
                )
            ],
            'concurrent writes through all members cause no refusal',
        )


def test_paused_follower(members):
    """CLOCK_BOOTTIME falls behind too, as in a paused virtual machine, so the
    member cannot notice until its next probe."""
    member = members[0]
    member.stop()
    member.set_clock(0)
    member.env['CLOCKJUMP_BOOTTIME'] = '1'
    wait_confirmed(member.start())
    lead(members[1])
    moment = write_moment(members[1])
    member.set_clock(-10)
    write(member)
    TAP.equal(
        judge(members[1], moment),
        'exact',
        'the leader replaces the time of a write that reaches it seconds late',
    )


def test_paused_leader():
    """All clocks of the leader stand still, but not for so long that it would
    lose its office or its streams."""
    members = start(
        2,
        '--election-timeout=2000',
        CLOCKJUMP_BOOTTIME='1',
        CLOCKJUMP_MONOTONIC='1',
    )
    leader = members.leader()
    wait_confirmed(leader)
    revision = write(leader)
    leader.pause()
    let_pass(3.05)
    at = now()
    leader.set_clock(-3)
    leader.resume()
    leader.range(b'/k/0')
    write(leader)
    TAP.is_empty(
        {judge(member, (at, revision)) for member in members}
        - {'exact', 'refused'},
        'a write after the pause of a leader is not dated back into the pause',
    )
    members.kill9()


def test_two_voters():
    """Neither clock is a majority, so the times are unconfirmed while the
    clocks differ."""
    members = start(2)
    for member in members:
        wait_confirmed(member)
    base = archives.save(members[0])
    moments = [write_moment(members[0]), write_moment(members[1])]
    members[0].set_clock(-HOUR)
    for member in members:
        wait_confirmed(member, False)
    moments += [write_moment(member) for member in members]
    backdated = archives.save(members[0])
    members[0].set_clock(0)
    for member in members:
        wait_confirmed(member)
    moments.append(write_moment(members[0]))
    want = ['exact', 'refused', 'refused', 'refused', 'exact']

    def check(member, name):
        TAP.equal(
            [judge(member, moment) for moment in moments],
            want,
            'RESTORE refuses only the targets next to unconfirmed times '
            + name,
        )

    check(members[1], 'in a cluster of two')
    TAP.equal(
        recover_to(members, base, moments),
        want,
        'clav_restore refuses only the targets next to unconfirmed times',
    )
    TAP.equal(
        recover_to(members, backdated, moments[::4]),
        ['refused', 'exact'],
        'clav_restore does not rely on the unconfirmed time of a snapshot',
    )
    restored, _ = access.replace_from_snapshot(members)
    check(restored, 'after a restore')
    restored.stop()


MEMBERS = start(3)
BASE = archives.save(MEMBERS[0])
test_minority_jumps(MEMBERS, BASE)
test_minority_restarts(MEMBERS, BASE)
test_concurrent(MEMBERS)
test_paused_follower(MEMBERS)
MEMBERS.kill9()
test_paused_leader()
test_two_voters()
test_wrong_at_start(-8 * HOUR).stop()
test_offer()
test_compacted_meanwhile()
test_archive_lag()
TAP.done()
