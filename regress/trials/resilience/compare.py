#!/usr/bin/python3
# check-long: run
# check-long: alone
"""Compares what applications experience with several servers.  Fails if the
last is worse than the first."""
import argparse
import collections
import concurrent.futures
import json
import math
import os
import shutil
import statistics
import subprocess

import claviger
from claviger.server import etcd
from claviger.workload import goclient

import scenario

RUN_LIMIT_SECONDS = 600 + 10 * scenario.SHORT_PAUSES
# In these scenarios, each server needs the whole machine.
CPU_BOUND = ('password_restart',)

Tally = collections.namedtuple('Tally', 'failures attempts')


def is_worse(measure, ours, reference):
    """Timing decides how many clients a fault hits, and which calls are in
    flight, so both have a margin."""
    in_flight = (
        max(3, 0.02 * ours.attempts) if measure.endswith('calls failed') else 0
    )
    return (
        ours.failures
        > 1.25 * reference.failures + math.sqrt(reference.failures) + in_flight
    )


class Comparison:
    def __init__(self, options):
        self.options = options
        self.programs = dict(server.split('=', 1) for server in options.servers)
        labels = list(self.programs)
        self.reference, self.candidate = labels[0], labels[-1]
        # (scenario, server): the tallies of each run
        self.results = collections.defaultdict(list)

    def run(self, names, servers, rounds):
        """The servers of a scenario run side by side, so that they meet the
        same load on the machine."""
        runs = [
            (name, server, number)
            for number in rounds
            for name in names
            for server in servers
        ]
        self._run_all(
            [run for run in runs if run[0] not in CPU_BOUND],
            self.options.jobs or len(servers),
        )
        self._run_all([run for run in runs if run[0] in CPU_BOUND], 1)

    def _run_all(self, runs, jobs):
        """Perform so many runs at a time, and record their results."""
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            for (name, server, _), tallies in zip(
                runs, pool.map(self._run_once, runs)
            ):
                self.results[name, server].append(tallies)

    def _run_once(self, run):
        """Each run has a guard of its own, which stops its processes."""
        name, server, _ = run
        logs = os.path.abspath(
            os.path.join(self.options.logs, '%s-%s-%d' % run)
        )
        shutil.rmtree(logs, ignore_errors=True)
        os.makedirs(logs)
        command = [
            'timeout',
            '--foreground',
            str(RUN_LIMIT_SECONDS),
            os.path.join(claviger.TOP, 'regress', 'run-one'),
            scenario.__file__,
            self.programs[server],
            name,
            logs,
        ]
        with open(os.path.join(logs, 'scenario.log'), 'w') as log:
            output = subprocess.run(
                command, stdout=subprocess.PIPE, stderr=log, text=True
            ).stdout
            log.write(output)
        print(
            '# %s: %s' % ('finished' if output else 'FAILED', log.name),
            flush=True,
        )
        return json.loads(output or '{}')

    def measures(self, name):
        """The rows of a scenario."""
        return sorted(
            {
                measure
                for server in self.programs
                for run in self.results[name, server]
                for measure in run
            }
        )

    def median(self, name, server, measure):
        """The Tally of the median run, or None if no run has finished."""
        runs = self.results[name, server]
        return (
            statistics.median_high(Tally(*run[measure]) for run in runs if run)
            if any(runs)
            else None
        )

    def problems(self, name):
        """The measures in which the candidate is worse than the reference."""
        pair = self.candidate, self.reference
        if not all(self.results[name, self.candidate]) or not any(
            self.results[name, self.reference]
        ):
            return ['a run did not finish']
        return [
            measure
            for measure in self.measures(name)
            if is_worse(
                measure,
                *(self.median(name, server, measure) for server in pair),
            )
        ]

    def table(self, names):
        """Markdown, without the rows in which no server has a failure."""
        rows = [
            ['Scenario', 'Measure', *self.programs],
            ['---', '---'] + ['--:'] * len(self.programs),
        ]
        for name in names:
            found = []
            for measure in self.measures(name) or ['all']:
                tallies = [
                    self.median(name, server, measure)
                    for server in self.programs
                ]
                if any(tally is None or tally.failures for tally in tallies):
                    found.append(
                        [
                            name,
                            measure,
                            *(
                                '%d of %d' % tally if tally else '?'
                                for tally in tallies
                            ),
                        ]
                    )
            rows += found or [[name, 'all'] + ['0'] * len(self.programs)]
        widths = [max(map(len, column)) for column in zip(*rows)]
        return '\n'.join(
            '| %s |' % ' | '.join(map(str.ljust, row, widths)) for row in rows
        )


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        'servers',
        nargs='*',
        metavar='LABEL=PROGRAM',
        help='default: %s, and this build' % etcd.PROGRAM,
        default=[
            'etcd=' + etcd.PROGRAM,
            'Claviger=%s/claviger' % claviger.BINDIR,
        ],
    )
    parser.add_argument(
        '--scenarios',
        nargs='+',
        choices=scenario.SCENARIOS,
        default=list(scenario.SCENARIOS),
    )
    parser.add_argument(
        '--jobs',
        type=int,
        help='concurrent runs (default: one for each server)',
    )
    parser.add_argument(
        '--rounds',
        type=int,
        default=3,
        help='runs of a scenario that looks worse at first (default: 3)',
    )
    parser.add_argument(
        '--logs', default=os.path.join(claviger.BUILDDIR, 'logs', 'resilience')
    )
    return parser.parse_args()


def main():
    options, tap = parse(), claviger.Tap()
    if scenario.is_possible(tap):
        problem = goclient.build()
        assert not problem, problem
        names = options.scenarios
        comparison = Comparison(options)
        comparison.run(names, comparison.programs, [1])
        comparison.run(
            list(filter(comparison.problems, names)),
            [comparison.reference, comparison.candidate],
            range(2, options.rounds + 1),
        )
        print(comparison.table(names))
        for name in names:
            tap.is_empty(
                comparison.problems(name),
                '%s: applications fare no worse with %s than with %s'
                % (name, comparison.candidate, comparison.reference),
            )
    tap.done()


main()
