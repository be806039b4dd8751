"""What benchmark and benchmark-cluster share: clav_bench, processor time, tables and options."""
import argparse
import datetime
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time

TOP = os.path.abspath(os.path.join(os.path.dirname(__file__), '..', '..'))
BUILD = os.environ.get('BUILDDIR', os.path.join(TOP, 'build'))
BIN = os.path.join(BUILD, 'bin')
TICK = os.sysconf('SC_CLK_TCK')
SETUP = ('user add root:root', 'user add u:u', 'role add r', 'role grant-permission r readwrite --prefix bench/',
         'user grant-role u r', 'user grant-role root root', 'auth enable')


def run(command, **more):
    return subprocess.run(command, capture_output=True, text=True, **more)


def group_processes(group):
    """(process id, fields of its stat file after the name) of a process group."""
    found = []
    for pid in filter(str.isdigit, os.listdir('/proc')):
        try:
            fields = open('/proc/%s/stat' % pid).read().rsplit(')', 1)[1].split()
        except OSError:
            continue
        if int(fields[2]) == group:
            found.append((int(pid), fields))
    return found


def group_cpu_seconds(group):
    """User and system time of all processes of the group, ended ones too."""
    ticks = 0
    for pid, fields in group_processes(group):
        ticks += int(fields[11]) + int(fields[12])
        if pid == group:
            ticks += int(fields[13]) + int(fields[14])
    return ticks / TICK


def context_switches():
    """Of the whole machine since its start; those to and from idle count too."""
    return next(int(line.split()[1]) for line in open('/proc/stat') if line.startswith('ctxt '))


def bench_command(server, *args):
    tls = ['--cacert', server.tls + '/cert.pem'] if server.tls else []
    return [BIN + '/clav_bench', '-e', server.url, '-u', 'u:u', '-j', '-q'] + tls + [str(a) for a in args]


def bench(server, op, connections, seconds, *more):
    before, switches = server.cpu_seconds(), context_switches()
    result = run(bench_command(server, '-o', op, '-c', connections, '-t', seconds, *more))
    # 1: some requests failed; the number is in the report
    if result.returncode > 1 or not result.stdout:
        sys.exit('clav_bench on %s: %s%s' % (server.name, result.stdout, result.stderr))
    report = json.loads(result.stdout)
    report['switches'] = (context_switches() - switches) / max(1, report['requests'])
    time.sleep(0.3)         # what backends used counts when they are reaped
    report['cpu_us'] = (server.cpu_seconds() - before) * 1e6 / max(1, report['requests'])
    return report


def medians(reports, *names):
    return {n: statistics.median(a[n] for a in reports) for n in names}


class Report:
    def __init__(self, file):
        self.file = file

    def line(self, text=''):
        print(text, file=self.file, flush=True)

    def table(self, *head):
        self.line()
        self.row(*head)
        self.row(*('---',) * len(head))

    def row(self, *cells):
        self.line('| ' + ' | '.join('%.2f' % c if isinstance(c, float) and c < 10 else
                                    '%.0f' % c if isinstance(c, float) else str(c) for c in cells) + ' |')


def version(command, line=0):
    return run(command).stdout.split('\n')[line]


def main(description, sections, seconds):
    """Run the sections that the command line names; each is a function of (options, Report)."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--small', action='store_true')
    parser.add_argument('--sections', default=','.join(sections))
    parser.add_argument('--seconds', type=float)
    parser.add_argument('--rounds', type=int)
    parser.add_argument('--output')
    options = parser.parse_args()
    options.seconds = options.seconds or (1 if options.small else seconds)
    options.rounds = options.rounds or (1 if options.small else 3)
    unknown = set(options.sections.split(',')) - set(sections)
    if unknown:
        parser.error('unknown sections: ' + ', '.join(sorted(unknown)))
    out = Report(open(options.output, 'w') if options.output else sys.stdout)
    with tempfile.TemporaryDirectory(prefix='claviger-bench-') as options.directory:
        out.line('%s; %s; %d cores; Linux %s; %s; %d rounds of %g s, medians' % (
            version([BIN + '/claviger', '--version'], 2), version(['etcd', '--version']), os.cpu_count(),
            os.uname().release, datetime.date.today(), options.rounds, options.seconds))
        for name in options.sections.split(','):
            before = os.getloadavg()[0]
            out.line('\n### %s' % name)
            sections[name](options, out)
            out.line('\n(Load average of the machine: %.1f before, %.1f after.)' % (before, os.getloadavg()[0]))
            if options.output:
                print(name, 'done', file=sys.stderr)
