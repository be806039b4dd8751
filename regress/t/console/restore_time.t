#!/usr/bin/python3
"""A restore to a time gives the state at that real time or is refused, however the members' clocks jump."""
import datetime
import os
import random
import re
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'fault'))
import archiving
import claviger
import cluster
import clusterauth
from restoring import refusal

TAP = archiving.Tap()
SEED = int(os.environ.get('SEED', 1))
HOUR = 3600
# in seconds; no two are so close that the members would take them for the same
OFFSETS = [sign * size for sign in (1, -1) for size in (3, 60, 8 * HOUR, 400 * 24 * HOUR)]
KEYS = ['/k/%d' % n for n in range(4)]
REFUSED = '55000: the recorded times cannot be trusted'


def start(size):
    members = archiving.archiving(size, ['--archive-timeout=20ms'], kind=clusterauth.Member)
    for member in members:
        member.set_clock(0)
    members.start()
    return members


def now():
    """The real time, in a millisecond in which nothing is written."""
    def next_millisecond():
        begun = time.time_ns() // 10**6
        while time.time_ns() // 10**6 == begun:
            pass
        return begun + 1

    ms = next_millisecond()
    next_millisecond()
    return (datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=ms)).isoformat(timespec='milliseconds') + 'Z'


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
        return 'refused' if re.match(REFUSED + '|22008: the time is in the future|72000', got) else got
    want = plan(member, 'REVISION %d' % revision)
    return 'exact' if got == want else '%s at %s: %r instead of %r' % (member, at, got, want)


def wait_trusted(members):
    """Write until a restore to the time of the last write works at all members."""
    def moment():
        revision = write(members[0])
        found = (now(), revision)
        return all(judge(member, found) == 'exact' for member in members) and found

    return claviger.wait_until(moment, 60, 0.1)


def random_history(members, rng, nsteps, outcomes):
    """Change keys and clocks, and try all moments so far.  Returns the moments."""
    offsets = {member: 0 for member in members}
    revision = write(members[0])
    moments = []
    for _ in range(nsteps):
        member, dice = rng.choice(members), rng.random()
        if dice < 0.12:
            offsets[member] = 0 if offsets[member] and rng.random() < 0.7 else rng.choice([n for n in OFFSETS if n not in offsets.values()])
            member.set_clock(offsets[member])
            # Half of the jumps last until the member writes with its new time in good faith.
            if len(members) == 1 and rng.random() < 0.5:
                claviger.wait_until(lambda: 'has just been set' not in str(plan(member, "TIME 'now'")))
        elif dice < 0.25:
            revision = member.call('KV/DeleteRange', key=rng.choice(KEYS).encode()).header.revision
        else:
            revision = write(member, rng.choice(KEYS))
        moments.append((now(), revision))
        # A sole member cannot know that its clock is wrong at present.
        if dice > 0.7 and (len(members) > 1 or offsets[member] == 0):
            outcomes += [judge(rng.choice(members), moment) for moment in moments[-3:] + rng.sample(moments, min(3, len(moments)))]
    for member in members:
        member.set_clock(0)
    outcomes += [judge(rng.choice(members), moment) for moment in moments]
    return moments


def test_random(size, nrounds):
    members, rng, outcomes, recovered = start(size), random.Random(SEED * 10 + size), [], []
    base = archiving.save(members[0])
    for number in range(nrounds):
        moments = random_history(members, rng, 30, outcomes)
        if number == 0:
            recovered = recover_to(members, base, moments[::3])
        # This ends the doubt that a write in the future has caused.
        members[0].call('KV/Compact', revision=write(members[0]))
        outcomes.append('exact' if wait_trusted(members) else 'round %d: refused although all clocks are right again' % number)
    name = '%d member%s' % (size, 's' * (size > 1))
    TAP.is_empty(set(outcomes) - {'exact', 'refused'}, name + ': RESTORE TO TIME is exact or refused')
    TAP.ok(min(outcomes.count('exact'), outcomes.count('refused')) > 2 * nrounds,
           '%s: random clock jumps lead to both exact and refused restores (%d exact, %d refused)' %
           (name, outcomes.count('exact'), outcomes.count('refused')))
    TAP.is_empty(set(recovered) - {'exact', 'refused'}, name + ': clav_restore --target-time is exact or refused')
    members.kill9()


def recover_to(members, base, moments):
    """The outcomes of recoveries from the archive, as for judge()."""
    def outcome(at, revision):
        got = archiving.recover(base, members.archive, '--target-time', at)
        if isinstance(got, str):
            return 'refused' if re.search('cannot be trusted|not reached|earlier than the snapshot', got) else got
        return 'exact' if got[0] == revision else '%s: revision %d instead of %d' % (at, got[0], revision)

    write(members[0])
    archiving.wait_archived(members[0])
    return [outcome(*moment) for moment in moments]


def test_wrong_at_start(offset):
    """The clock is wrong from one start to the next, so that the server sees no step."""
    members = start(1)
    member, base, moments = members[0], archiving.save(members[0]), []
    for seconds in 0, offset, 0:
        member.stop()
        member.set_clock(seconds)
        member.start()
        for key in KEYS[:3]:
            revision = write(member, key)
            moments.append((now(), revision))
    name = 'a run with a clock that is off by %d hours' % (offset // HOUR)
    TAP.is_empty({judge(member, moment) for moment in moments} - {'exact', 'refused'}, name + ' leads to no wrong restore')
    TAP.is_empty(set(recover_to(members, base, moments)) - {'exact', 'refused'}, name + ' leads to no wrong recovery')
    return member


def test_offer():
    member = test_wrong_at_start(8 * HOUR)
    TAP.ok(claviger.wait_until(lambda: "in the future by this member's clock" in member.log_text()), 'the log reports a revision in the future')
    good = write(member)
    member.put('/other', 'v')
    at = now()
    member.put('/other', 'v')
    lost = member.call('KV/DeleteRange', key=b'/k/1').header.revision
    error = refusal(lambda: member.console().ask("RESTORE PREFIX '/k/' TO TIME '%s'" % at))
    TAP.equal(re.findall(r'revision (\d+)', error.detail), [str(good), str(lost)],
              'a refused RESTORE suggests the revisions around that time, for its own keys only')
    TAP.equal(member.ask("RESTORE PREFIX '/k/' TO REVISION %d" % good)[0][:3], ['1', '0', '0'],
              'RESTORE to the suggested revision brings the deleted key back')
    member.ask("CREATE USER root PASSWORD '%s' IN ROLE root; CREATE USER eve PASSWORD 'eve' IN ROLE clav_console;"
               'AUTH ENABLE PERMISSIVE' % cluster.ROOT_PASSWORD)
    error = refusal(lambda: member.console('eve', 'eve').ask("EXPLAIN RESTORE PREFIX '/k/' TO TIME '%s'" % at))
    TAP.unlike(str(error) + (error.detail or ''), r'revision \d', 'a user who may not read the keys is offered no revision')
    member.stop()


def test_right_clocks():
    """The horizon is replicated state, and only a clock error moves it."""
    members = start(3)
    early = wait_trusted(members)
    members[1].set_clock(HOUR)
    write(members[1])
    members.wait(lambda: all('no longer accepts earlier times' in member.log_text() for member in members), 'the reports')
    members[1].set_clock(0)
    late = wait_trusted(members)
    write(members[2])

    def check(member, name):
        TAP.equal([judge(member, early), judge(member, late)], ['refused', 'exact'], 'only times after the clock error are accepted ' + name)

    check(members[0], 'at another member')
    members.leader().kill9()
    members.leader()
    members.stop()
    members.start()
    check(members[0], 'after a failover and a restart')
    members[0].call('KV/Compact', revision=early[1], physical=True)
    learner = members.add(learner=True).start()
    members.promote(learner)
    check(learner, 'at a new member')
    restored, _ = clusterauth.replace_from_snapshot(members)
    check(restored, 'after a restore')
    restored.stop()


def test_majority_wrong():
    """Two members agree on the wrong time, and no client writes through the third."""
    members = start(3)
    base = archiving.save(members[0])
    wait_trusted(members)
    for member in members[:2]:
        member.set_clock(-5)
    members.wait(lambda: all('was set' in member.log_text() for member in members[:2]), 'the reports')
    members[0].call('KV/Compact', revision=write(members[0]))
    members.wait(lambda: 'has just been set' not in str(plan(members[0], "TIME 'now'")), 'the new time')
    moments = []
    for key in KEYS:
        revision = write(members[0], key)
        moments.append((now(), revision))
    TAP.equal({judge(member, moment) for member in members for moment in moments}, {'refused'},
              'RESTORE TO TIME is refused if a majority of the clocks is wrong')
    TAP.equal(set(recover_to(members, base, moments)), {'refused'},
              'clav_restore --target-time is refused if a majority of the clocks was wrong')
    members.kill9()


def test_archive():
    members = start(1)
    base, moments = archiving.save(members[0]), []
    for key in KEYS:
        revision = write(members[0], key)
        moments.append((now(), revision))
    TAP.equal(recover_to(members, base, moments), ['exact'] * len(KEYS),
              'with a correct clock, every recovery to a time is exact')
    members[0].set_clock(HOUR)
    write(members[0])
    members[0].set_clock(0)
    at, revision = wait_trusted(members)
    write(members[0])
    archiving.wait_archived(members[0])
    TAP.says(archiving.recover(base, members.archive, '--target-time', at), 'revision %d,' % revision,
             'after a clock error, a refused recovery offers the revision at the target')
    members.stop()


test_random(1, int(os.environ.get('ROUNDS', 4)))
test_random(3, int(os.environ.get('ROUNDS', 4)))
test_wrong_at_start(-8 * HOUR).stop()
test_offer()
test_right_clocks()
test_majority_wrong()
test_archive()
TAP.done()
