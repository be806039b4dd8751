#!/usr/bin/python3
# check-long: run --members 3 --rounds 170 --mutants 100
# check-long: run --members 5 --rounds 170 --mutants 100
# check-long: run ENCRYPT_AT_REST=1 --members 3 --rounds 40
"""Real members, clients and faults from a seed; prints TAP.  See README."""
import argparse
import bisect
import collections
import contextlib
import itertools
import os
import random
import re
import resource
import shutil
import sys
import threading
import time
import traceback

import claviger
from claviger.faults import hosts
from claviger.workload import goclient

import judge
import model
import mutate
from nemesis import CHANGE_MEMBERS, FAULTS, MAY_STOP_ALL
from workload import ACTIVE_CELLS, GO_MEMBER, Workload

TIMING = ['--heartbeat-interval=50', '--election-timeout=500']
# so that a member soon needs a snapshot
SHORT_LOG = ['--checkpoint-bytes=1048576', '--snapshot-catchup-entries=20']
# A member that differs repairs itself, so only the logs tell of it afterwards.
CORRUPTION_CHECK = ['--corrupt-check-time=1s']
# A member that starts takes the age of older tokens from the time of day.  The
# model knows no expiry, so tokens must outlast all jumps of the clocks.
LONG_TOKENS = ['--auth-token-ttl=%d' % (365 * 86400)]
# A server waits for 6 s at most in each step of a request, and a request has
# two at most.
REQUEST_SECONDS = 15
# shorter than an election, about as long, longer, and longer than a request may
# wait
FAULT_SECONDS = (0.2, 0.6, 1, 1, 2, 2, 3, 8)
NEW_CELLS_PER_ROUND = 2

# SIGKILL is ours, and the postmaster ends backends with SIGQUIT.
ALARMING_LINE = re.compile(
    r'PANIC|FATAL|TRAP|[Aa]ssert|signal (?![39]\b)\d+|CORRUPT|(?<!no longer )differs|frame is not valid'
)
FULL_DISK_LINE = re.compile(r'No space left')
FAILED_JOIN_LINE = re.compile(r'cannot fetch cluster info')
SEQUEL_LINE = re.compile(
    r'see the previous messages|See the preceding log messages'
)
LEADER_LINE = re.compile(r'member (?P<id>\w+) .*leads term (?P<term>\d+)')
SNAPSHOT_LINE = re.compile(r'fetched a snapshot')
# errors after which clients try another member
PASSING_ERROR = re.compile(r'UNAVAILABLE|DEADLINE_EXCEEDED')


def lost_access(write, operations):
    """Does a committed write lack its values because its user may have lost
    access before the response?"""
    return (
        'could not be decrypted' in write.error
        and write.password is not None
        and any(
            op.cell == write.cell
            and op.kind.startswith(('revoke', 'set password'))
            and op.begin < write.end
            and (op.end > write.begin or op.error)
            for op in operations
        )
    )


class Trial:
    NAME = 'trial'  # of the directory with the logs
    MEMBER_KIND = claviger.Server
    MAX_EXTRA_ROUNDS = 0  # that course() may add

    def __init__(self, options):
        self.options = options
        self.cluster = hosts.HostedCluster(
            options.members,
            TIMING + SHORT_LOG + CORRUPTION_CHECK + LONG_TOKENS + options.flag,
            self.MEMBER_KIND,
        )
        self.workload = Workload(self.cluster, options.seed, options.rate)
        self.workload.is_serializable = options.serializable
        # members that a fault may end, until the cluster has recovered
        self.may_exit = set()
        self.had_full_disk = set()
        self.joined_under_fault = set()
        # by name: times at which a member did not serve
        self.absences = collections.defaultdict(lambda: [0])
        self.exits = []  # complaints
        self.slowest_recovery = 0

    def say(self, text):
        print(
            '# %s %7.2f %s'
            % (time.strftime('%T', time.gmtime()), self.workload.now(), text),
            flush=True,
        )

    # ---- for the faults ----

    def kill(self, member):
        if (
            member.process
            and member.process.poll() is not None
            and member not in self.may_exit
        ):
            self.exits.append(
                '%s ended with status %d:\n%s'
                % (member, member.process.returncode, member.log_text()[-1000:])
            )
        member.kill9()

    def revive(self):
        for member in self.cluster:
            if member.process is None or member.process.poll() is not None:
                self.kill(member)
                member.launch()

    def likely_leader(self):
        for member in self.cluster.running():
            status = member.status(0.3)
            if status and status.leader == status.header.member_id:
                return member
        return self.cluster[0]

    # ---- the course ----

    def run(self):
        rounds = self.plan(self.options.rounds or len(self.options.faults))
        self.cluster.start()
        self.workload.create_cells(
            ACTIVE_CELLS
            + NEW_CELLS_PER_ROUND * (len(rounds) + self.MAX_EXTRA_ROUNDS)
        )
        self.cluster.enable_auth()
        self.workload.start()
        threading.Thread(target=self._note_absences, daemon=True).start()
        for number, names in enumerate(self.course(rounds)):
            rng = random.Random('%s round %d' % (self.options.seed, number))
            # Otherwise the faults hit a cluster that still recovers from the
            # last ones.
            is_healthy = (
                number == 0 or names[0] in CHANGE_MEMBERS or rng.random() < 0.7
            )
            if is_healthy:
                self.recover()
            self._round(
                names,
                rng,
                must_go_on=is_healthy
                and len(names) == 1
                and names[0] not in MAY_STOP_ALL,
            )
            self.workload.first_active += NEW_CELLS_PER_ROUND
        self.recover()
        self.workload.finish()

    def course(self, rounds):
        """The rounds to run.  A generator can act between them."""
        return rounds

    def _note_absences(self):
        """A member cannot answer while it is stopped, and accepts no connection
        while it starts."""
        while True:
            for member in self.cluster.all_members:
                with contextlib.suppress(AttributeError):  # it has no process
                    if member.is_paused or member.state() != 'ready':
                        self.absences[member.name].append(self.workload.now())
            time.sleep(0.2)

    def plan(self, nrounds):
        """The names of the faults of each round.  Every fault has its turn
        before one is repeated."""
        rng = random.Random(self.options.seed)
        names = self.options.faults
        companions = [name for name in names if name not in CHANGE_MEMBERS]
        turns = itertools.chain.from_iterable(
            rng.sample(names, len(names)) for _ in itertools.count()
        )
        return [
            [next(turns)]
            + rng.sample(
                companions,
                min(len(companions), rng.randrange(self.options.together)),
            )
            for _ in range(nrounds)
        ]

    def _round(self, names, rng, must_go_on):
        with contextlib.ExitStack() as faults:
            for name in names:
                leader = self.likely_leader()
                victim = (
                    leader
                    if rng.random() < 0.5
                    else rng.choice(self.cluster.others(leader))
                )
                self.say(
                    '%s %s%s'
                    % (name, victim, ', the leader' if victim is leader else '')
                )
                self.joined_under_fault.update(
                    member
                    for member in self.may_exit
                    if member.state() != 'ready'
                )
                faults.enter_context(
                    self.fault(name, victim, random.Random(rng.random()))
                )
                time.sleep(rng.choice((0, 0.05, 0.2, 0.7)))
            time.sleep(min(rng.choice(FAULT_SECONDS), self.options.longest))
            if must_go_on:
                writers = self._writers_from_now()
                self.cluster.wait(
                    lambda: len(writers()) > self.options.members // 2,
                    'writes during the fault',
                    30,
                )
        self.revive()
        self.say('healed')

    def fault(self, name, victim, rng):
        return FAULTS[name](self, victim, rng)

    def _writers_from_now(self):
        """A function that returns the names of the members that have
        acknowledged a new write."""
        begin, first = self.workload.now(), len(self.workload.operations)
        return lambda: {
            op.member
            for op in self.workload.operations[first:]
            if op.begin > begin
            and op.kind in model.WRITES
            and op.outcome == model.OK
        } - {GO_MEMBER}

    def recover(self):
        """Wait until the clients have written through every member, and have
        done some more work."""
        begin, first = self.workload.now(), len(self.workload.operations)
        writers = self._writers_from_now()

        def has_recovered():
            self.revive()
            return {member.name for member in self.cluster} <= writers()

        self.cluster.wait(has_recovered, 'a write through each member')
        self.say('recovered')
        self.slowest_recovery = max(
            self.slowest_recovery, self.workload.now() - begin
        )
        self.may_exit.clear()
        self.cluster.wait(
            lambda: len(self.workload.operations) > first + 200, 'the clients'
        )
        claviger.error_of(
            lambda: self.cluster[0].call(
                'KV/Compact', revision=self.workload.watched_revision()
            )
        )

    # ---- the result ----

    def waited_seconds(self, op):
        """Since its member serves again, if that is later than its begin."""
        absences = self.absences[op.member]
        return op.end - max(
            op.begin, absences[bisect.bisect(absences, op.end) - 1]
        )

    def log_lines(self):
        for member in self.cluster.all_members:
            if os.path.exists(member.log):
                for line in member.log_since(0).splitlines():
                    yield member, line

    def alarming_lines(self):
        """A full disk excuses its own lines, and so does a fault that keeps a
        new member from reaching any other.  They also excuse the lines with
        which the parent processes pass the failure on."""
        found, is_excused = [], {}
        for member, line in self.log_lines():
            if not ALARMING_LINE.search(line):
                continue
            is_excused[member] = (
                is_excused.get(member)
                if SEQUEL_LINE.search(line)
                else member in self.had_full_disk
                and FULL_DISK_LINE.search(line)
                or member in self.joined_under_fault
                and FAILED_JOIN_LINE.search(line)
            )
            if not is_excused[member]:
                found.append('%s: %s' % (member, line))
        return found

    def disputed_terms(self):
        leaders = collections.defaultdict(set)
        for found in filter(
            None, (LEADER_LINE.search(line) for _, line in self.log_lines())
        ):
            leaders[found['term']].add(found['id'])
        return [
            'term %s: %s' % (term, ids)
            for term, ids in leaders.items()
            if len(ids) > 1
        ]

    def differences(self):
        """Hash covers users and roles, too.  It cannot be asked for an index,
        and leases may still end."""

        def hashes():
            return self.cluster.hashes(), {
                member.call('Maintenance/Hash').hash for member in self.cluster
            }

        are_equal = claviger.wait_until(
            lambda: all(len(kind) == 1 for kind in hashes()), 10, step=0.2
        )
        return [] if are_equal else ['HashKV %s, Hash %s' % hashes()]

    def complaints(self):
        """Yields (what should hold, complaints)."""
        operations, changes = self.workload.operations, self.workload.changes
        yield 'values, permissions and passwords are linearizable', judge.linearizable(
            operations, changes
        )
        yield 'no write is lost or applied twice', judge.written_once(
            operations, changes
        )
        yield 'revisions never go back', judge.revisions_rise(operations)
        yield 'every request ends in time', [
            op
            for op in operations
            if self.waited_seconds(op) > REQUEST_SECONDS * claviger.SLOW
        ]
        yield 'other errors tell the client to try again', [
            op
            for op in operations
            if op.error
            and not PASSING_ERROR.match(op.error)
            and not lost_access(op, operations)
        ]
        yield 'the logs name one leader for each term', self.disputed_terms()
        yield 'the members have equal hashes', self.differences()

    def summarize(self):
        operations = self.workload.operations
        for field in ('outcome', 'error'):
            counts = collections.Counter(
                filter(None, (getattr(op, field) for op in operations))
            )
            self.say(
                '%ss: %s'
                % (
                    field,
                    '; '.join(
                        '%d %s' % (n, text) for text, n in counts.most_common()
                    ),
                )
            )
        lines = [line for _, line in self.log_lines()]
        self.say(
            '%d requests, %d writes, %d snapshots, %d errors of full disks; '
            'slowest request %.1f s, slowest recovery %.1f s'
            % (
                sum(op.outcome != model.NOT_SENT for op in operations),
                len(self.workload.changes),
                len(list(filter(SNAPSHOT_LINE.search, lines))),
                len(list(filter(FULL_DISK_LINE.search, lines))),
                max(map(self.waited_seconds, operations), default=0),
                self.slowest_recovery,
            )
        )

    def keep(self, directory):
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(directory)
        for member in self.cluster.all_members:
            if os.path.exists(member.log):
                shutil.copy(
                    member.log, os.path.join(directory, member.name + '.log')
                )
        for name, items in (
            ('operations', self.workload.operations),
            ('changes', self.workload.changes),
        ):
            with open(os.path.join(directory, name), 'w') as file:
                file.writelines('%s\n' % (item,) for item in list(items))
        self.say('logs and history are in ' + directory)


def check_mutants(tap, workload, count):
    for mutation in mutate.MUTATIONS:
        mutants = itertools.islice(
            mutate.mutants(mutation, workload.operations, workload.changes),
            count,
        )
        found = [bool(judge.linearizable(*mutant)) for mutant in mutants]
        tap.ok(
            found and all(found),
            'the checker finds a %s: %d of %d'
            % (mutation.__name__.replace('_', ' '), sum(found), len(found)),
        )


def parse(arguments):
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add('--seed', type=int, default=claviger.SEED)
    add('--members', type=int, default=3)
    add(
        '--faults',
        nargs='+',
        choices=FAULTS,
        default=list(FAULTS),
        metavar='FAULT',
        help=', '.join(FAULTS),
    )
    add('--rounds', type=int, help='default: one for each fault')
    add('--together', type=int, default=3, help='most faults in one round')
    add(
        '--longest',
        type=float,
        default=max(FAULT_SECONDS),
        help='most seconds that a round waits',
    )
    add(
        '--rate',
        type=int,
        default=300,
        help='requests that the clients try to begin in a second',
    )
    add(
        '--mutants',
        type=int,
        default=0,
        help='altered histories of each kind that the checker must refuse',
    )
    add(
        '--serializable',
        action='store_true',
        help='ask for stale reads: the trial should fail',
    )
    add(
        '--flag',
        action='append',
        default=[],
        help='for the members: --flag=--log-level=debug',
    )
    add(
        '--keep',
        action='store_true',
        help='keep logs and history also if the trial passes',
    )
    return parser.parse_args(arguments)


def main(arguments, kind=Trial):
    options = parse(arguments)
    # before the namespaces, which do not reach the module proxy
    problem = goclient.build()
    if problem:
        sys.exit('could not build the Go client: ' + problem)
    try:
        hosts.enter_namespaces()
    except hosts.Impossible as reason:
        print('1..0 # SKIP %s' % reason)
        return
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    tap, trial, errors = claviger.Tap(), kind(options), []

    def report(claim, complaints):
        tap.ok(
            not complaints,
            claim,
            '\n'.join(
                ['%d complaints' % len(complaints), *map(str, complaints[:5])]
            ),
        )

    try:
        trial.run()
        for claim, complaints in trial.complaints():
            report(claim, complaints)
    except Exception:
        errors.append(traceback.format_exc())
    report('the cluster recovers from all faults', errors)
    report(
        'no member ends or crashes without a reason',
        trial.exits + trial.alarming_lines(),
    )
    trial.cluster.kill9()
    if options.mutants and not tap.failed:
        check_mutants(tap, trial.workload, options.mutants)
    trial.summarize()
    if tap.failed or options.keep:
        trial.keep(
            os.path.join(
                claviger.BUILDDIR,
                'logs',
                '%s-%d-%d' % (trial.NAME, options.members, options.seed),
            )
        )
    tap.done()


if __name__ == '__main__':
    main(sys.argv[1:])
