#!/usr/bin/python3
# check-long: run --members 3 --rounds 60
# check-long: run --members 5 --rounds 60
# check-long: run ENCRYPT_AT_REST=1 --members 3 --rounds 30
# check-long: run ENCRYPT_AT_REST=1 --members 5 --rounds 30
"""The fault trial across an upgrade from the real previous release.  It has the
options of trial.py.  See README."""
import collections
import itertools
import random
import re
import sys

import claviger
from claviger.server import releases
from claviger.server.releases import NEWEST, OLD

import nemesis
import team
import trial

RELEASES = {OLD: 'the old release', NEWEST: 'the new release'}
OPPOSITE = {OLD: NEWEST, NEWEST: OLD}
MIXED_SHARE = 0.75  # of the planned rounds
SWITCH_PROBABILITY = 0.7  # at a start while the releases are mixed
MAX_ROUNDS_FOR_ROLES = 40
MAX_ROUNDS_TO_FINALIZE = 30

# what each release must do for the other, and the fault that makes it likely
LEADS = 'led a member of'
SENDS_SNAPSHOT = 'sent a snapshot to'
ADMITS = 'sent the first snapshot to a new member of'
ROLES = {
    ADMITS: 'replace',
    SENDS_SNAPSHOT: 'fall_behind',
    LEADS: 'move_leader',
}

SENDING_LINE = re.compile(
    r'sending a snapshot to member (?P<id>\w+) .* of (?P<records>\d+)'
)
FETCHED_LINE = re.compile(r'fetched a snapshot .*: (?P<records>\d+) records')
MISMATCH_LINE = re.compile(r'differs from the majority|no majority|diverged')


class Member(releases.RealUpgradable):
    """Asks the trial for the release of each start."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        # injection points would switch the sandbox off
        del self.env['CLAVIGER_INJECT']
        self.starts = []  # (position in the log, release)
        # so that new members prefer each release in turn
        self.newest = (OLD, NEWEST)[len(self.cluster.all_members) % 2]

    def launch(self):
        self.newest = self.cluster.choose_release(self)
        claviger.Server.launch(self)
        self.starts.append((self.log_start, self.newest))
        return self

    def wipe(self):
        """The logs of other members still name this one by its id."""
        member_id = self.id
        super().wipe()
        self.id = member_id

    def matches(self, pattern):
        """Yields (release, match) for the lines of the log."""
        with open(self.log, 'rb') as file:
            log = file.read()
        ends = [begin for begin, _ in self.starts[1:]] + [len(log)]
        for (begin, release), end in zip(self.starts, ends):
            for found in pattern.finditer(
                log[begin:end].decode(errors='replace')
            ):
                yield release, found


def leadership_roles(members):
    """Yields (release of the leader, LEADS, release of a follower)."""
    lines = [
        (release, found['term'], int(found['id'], 16) == member.id)
        for member in members
        for release, found in member.matches(trial.LEADER_LINE)
    ]
    leaders = {term: release for release, term, is_own in lines if is_own}
    for release, term, is_own in lines:
        if not is_own and term in leaders:
            yield leaders[term], LEADS, release


def snapshot_roles(members):
    """Yields (release of the sender, role, release of the receiver).

    The clocks jump, so the receiver and the size identify a transfer.
    """
    senders = collections.defaultdict(set)
    for member in members:
        for release, found in member.matches(SENDING_LINE):
            senders[int(found['id'], 16), found['records']].add(release)
    for member in members:
        role = ADMITS if member.initial_state == 'existing' else SENDS_SNAPSHOT
        for release, found in member.matches(FETCHED_LINE):
            candidates = senders[member.id, found['records']]
            if len(candidates) == 1:
                yield min(candidates), role, release
            role = SENDS_SNAPSHOT


class UpgradeTrial(trial.Trial):
    NAME = 'upgrade'
    MEMBER_KIND = Member
    MAX_EXTRA_ROUNDS = MAX_ROUNDS_FOR_ROLES + MAX_ROUNDS_TO_FINALIZE

    def __init__(self, options):
        super().__init__(options)
        self.cluster.choose_release = self._choose_release
        self.team = team.Team(self.cluster, options.seed)
        self.rng = random.Random('%s releases' % options.seed)
        self.release = OLD  # of each start; None: either
        self.nmixed_checks = 0
        self.finalize_results = collections.Counter()

    def _choose_release(self, member):
        """While the releases are mixed, neither may lose its last member."""
        if self.release:
            return self.release
        others = {other.newest for other in self.cluster.others(member)}
        release = member.newest
        if self.rng.random() < SWITCH_PROBABILITY:
            release = OPPOSITE[release]
        if others == {release}:
            release = OPPOSITE[release]
        self.say('%s starts with %s' % (member, RELEASES[release]))
        return release

    # ---- the course ----

    def course(self, rounds):
        nmixed = int(len(rounds) * MIXED_SHARE)
        with self.team:
            self.recover()
            self.release = None
            self.rng.choice(self.cluster).restart()
            yield from rounds[:nmixed]
            yield from self._rounds_for_roles()
            self._upgrade_all()
            yield from self._rounds_to_finalize()
            yield from rounds[nmixed:]

    def _rounds_for_roles(self):
        for _ in range(MAX_ROUNDS_FOR_ROLES):
            self.recover()
            missing = self.missing_roles()
            if not missing:
                return
            yield [ROLES[self.rng.choice(missing)[1]]]

    def _upgrade_all(self):
        self.release = NEWEST
        self.recover()
        for member in self.cluster:
            if member.newest == OLD:
                self.say('upgrading %s' % member)
                member.restart()
                self.recover()

    def _rounds_to_finalize(self):
        """The statement follows the first fault of each round, so the other
        faults may hit while the members apply it.  The first round makes sure
        that it also meets a member that is down."""
        for first, *others in ['kill'], *self.plan(MAX_ROUNDS_TO_FINALIZE - 1):
            yield [first, 'finalize', *others]
            if self.finalize_results['ok']:
                return

    def fault(self, name, victim, rng):
        if name != 'finalize':
            return super().fault(name, victim, rng)

        def finalize():
            if not self.finalize_results['ok']:
                member = rng.choice(self.cluster.running() or [victim])
                result = team.ask(member, 'FINALIZE UPGRADE') or 'ok'
                self.say('FINALIZE UPGRADE at %s: %s' % (member, result))
                self.finalize_results[result] += 1

        return nemesis.repeating(finalize, 0.5)

    def recover(self):
        """Also wait for a new corruption check in which all members agree.  It
        would otherwise go unnoticed if the releases did not compare at all."""
        super().recover()
        asked = self.rng.choice(self.cluster)
        query = (
            'SELECT DISTINCT result FROM corruption_checks '
            'WHERE is_latest AND log_index > %d'
            % self.cluster.wait(asked.status, 'a status').raftAppliedIndex
        )
        self.cluster.wait(
            lambda: team.ask(asked, query) == [['equal']],
            'a corruption check in which all members agree',
        )
        self.nmixed_checks += len({m.newest for m in self.cluster}) > 1

    # ---- the result ----

    def roles(self):
        members = [m for m in self.cluster.all_members if m.starts]
        return collections.Counter(
            itertools.chain(leadership_roles(members), snapshot_roles(members))
        )

    def missing_roles(self):
        roles = self.roles()
        return [
            (one, role, other)
            for one, other in OPPOSITE.items()
            for role in ROLES
            if not roles[one, role, other]
        ]

    def mismatches(self):
        if not self.nmixed_checks:
            return ['no corruption check has compared the releases']
        return [
            '%s: %s' % (member, line)
            for member, line in self.log_lines()
            if MISMATCH_LINE.search(line)
        ]

    def unfinalized(self):
        if not self.finalize_results['ok']:
            return ['it has never succeeded', *self.finalize_results]
        return [
            member
            for member in self.cluster
            if (member.in_force(), member.marker()) != (NEWEST, NEWEST)
        ]

    def complaints(self):
        yield from super().complaints()
        yield 'each release has had each role for the other', [
            'never: %s %s %s' % (RELEASES[one], role, RELEASES[other])
            for one, role, other in self.missing_roles()
        ]
        yield 'no corruption check finds a difference', self.mismatches()
        yield 'the team gets the expected answers', self.team.problems()
        yield 'FINALIZE UPGRADE reaches every member', self.unfinalized()

    def summarize(self):
        super().summarize()
        for (one, role, other), n in sorted(self.roles().items()):
            self.say(
                '%s %s %s: %d times' % (RELEASES[one], role, RELEASES[other], n)
            )
        self.say(
            '%d changes of release, %d corruption checks across releases, '
            '%d attempts to finalize'
            % (
                sum(
                    before != after
                    for member in self.cluster.all_members
                    for (_, before), (_, after) in itertools.pairwise(
                        member.starts
                    )
                ),
                self.nmixed_checks,
                self.finalize_results.total(),
            )
        )


if __name__ == '__main__':
    # before the namespaces, and before any time limit
    releases.previous_bindir()
    trial.main(sys.argv[1:], UpgradeTrial)
