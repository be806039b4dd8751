"""What benchmark and benchmark-cluster share: clav_bench, processor time, tables, the chart and options."""
import argparse
import datetime
import importlib.util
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
    """Tables in Markdown.  A ratio above 1 is in favour of Claviger."""
    RATES = ('etcd: %s/s', 'p50 / p99 us', 'CPU us', 'claviger: %s/s', 'p50 / p99 us', 'CPU us', 'rate ratio', 'CPU ratio')

    def __init__(self, file):
        self.file = file
        self.summary = {}       # label: ratio; the bars of the chart

    def line(self, text=''):
        print(text, file=self.file, flush=True)

    def table(self, *head):
        self.line()
        self.row(*head)
        self.row(*('---',) * len(head))

    def row(self, *cells):
        self.line('| ' + ' | '.join('%.2f' % c if isinstance(c, float) and c < 10 else
                                    '%.0f' % c if isinstance(c, float) else str(c) for c in cells) + ' |')

    def rates_table(self, *head, unit='requests'):
        self.table(*head, *(title.replace('%s', unit) for title in self.RATES))

    def rates_row(self, cells, etcd_rounds, our_rounds, label=None):
        """A row of rates_table() from the reports of bench().  With a label, the row is also in the summary."""
        e, c = (medians(rounds, 'rate', 'p50_us', 'p99_us', 'cpu_us') for rounds in (etcd_rounds, our_rounds))
        ratio = c['rate'] / max(e['rate'], 0.1)
        self.row(*cells, *(cell for m in (e, c) for cell in (m['rate'], '%d / %d' % (m['p50_us'], m['p99_us']), m['cpu_us'])),
                 ratio, e['cpu_us'] / max(c['cpu_us'], 0.1))
        if label:
            self.summary[label] = ratio

    def summarize_cost(self, label, costs):
        """Add a time or a size to the summary; costs has the keys 'etcd' and 'claviger'.  0 means: not measured."""
        if min(costs.values()) > 0:
            self.summary[label] = costs['etcd'] / costs['claviger']


def draw_chart(summary, title, path):
    """One bar for each ratio, to the right of 1 where Claviger wins.  The picture has its own background."""
    import matplotlib
    from matplotlib.figure import Figure

    # text stays text, and the same figures give the same file
    matplotlib.rcParams.update({'svg.fonttype': 'none', 'svg.hashsalt': 'claviger', 'font.size': 10})
    labels, ratios = zip(*sorted(summary.items(), key=lambda item: item[1]))
    figure = Figure(figsize=(8.5, 1.1 + 0.29 * len(ratios)), layout='constrained', facecolor='white')
    axes = figure.subplots()
    axes.barh(labels, [ratio - 1 for ratio in ratios], left=1, height=0.7,
              color=['#2b6cb0' if ratio >= 1 else '#c05621' for ratio in ratios])
    for y, ratio in enumerate(ratios):
        axes.annotate('%.*f' % (2 if ratio < 1 else 1 if ratio < 10 else 0, ratio), (ratio, y), va='center',
                      ha='left' if ratio >= 1 else 'right', xytext=(3 if ratio >= 1 else -3, 0), textcoords='offset points')
    axes.axvline(1, color='black', linewidth=0.8)
    axes.set(xscale='log', xlim=(min(ratios[0], 1) / 2.5, max(ratios[-1], 1) * 2.5), ylim=(-0.6, len(ratios) - 0.4),
             xlabel='ratio: Claviger is better above 1, etcd below 1')
    axes.xaxis.set_major_formatter('{x:g}')
    axes.minorticks_off()
    axes.tick_params(left=False)
    axes.spines[['top', 'right', 'left']].set_visible(False)
    figure.suptitle(title)
    figure.savefig(path, metadata={'Date': None, 'Creator': None})


def version(command, line=0):
    return run(command).stdout.split('\n')[line]


def main(description, sections, seconds, subject):
    """Run the sections that the command line names; each is a function of (options, Report)."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--small', action='store_true')
    parser.add_argument('--sections', default=','.join(sections))
    parser.add_argument('--seconds', type=float)
    parser.add_argument('--rounds', type=int)
    parser.add_argument('--output')
    parser.add_argument('--chart')
    options = parser.parse_args()
    options.seconds = options.seconds or (1 if options.small else seconds)
    options.rounds = options.rounds or (1 if options.small else 3)
    unknown = set(options.sections.split(',')) - set(sections)
    if unknown:
        parser.error('unknown sections: ' + ', '.join(sorted(unknown)))
    if options.chart and not importlib.util.find_spec('matplotlib'):
        parser.error('--chart needs the package python3-matplotlib')
    etcd = 'etcd ' + version(['etcd', '--version']).split()[-1]
    out = Report(open(options.output, 'w') if options.output else sys.stdout)
    with tempfile.TemporaryDirectory(prefix='claviger-bench-') as options.directory:
        out.line('%s; %s; %d cores; Linux %s; %s; %d rounds of %g s, medians' % (
            version([BIN + '/claviger', '--version'], 2), etcd, os.cpu_count(),
            os.uname().release, datetime.date.today(), options.rounds, options.seconds))
        for name in options.sections.split(','):
            before = os.getloadavg()[0]
            out.line('\n### %s' % name)
            sections[name](options, out)
            out.line('\n(Load average of the machine: %.1f before, %.1f after.)' % (before, os.getloadavg()[0]))
            if options.output:
                print(name, 'done', file=sys.stderr)
    if not out.summary:
        return
    out.line('\n### summary')
    out.table('', 'ratio')
    for row in sorted(out.summary.items(), key=lambda item: -item[1]):
        out.row(*row)
    if options.chart:
        draw_chart(out.summary, '%s beside %s, on %d cores' % (subject, etcd, os.cpu_count()), options.chart)
