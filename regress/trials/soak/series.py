#!/usr/bin/python3
"""The samples of soak.t: their columns, whether they level off, and their
plots.

    series.py soak.csv soak.png     judges and plots the samples of a run, which need not have ended
"""
import collections
import csv
import statistics
import sys

# A series is level if it has risen by no more than `share` of its value plus
# `noise`, which is in its own unit.  A series whose share is None is not
# judged; it only helps to explain the others.
Panel = collections.namedtuple('Panel', 'title unit columns share noise')
CALLS = 'put', 'get', 'login'
PANELS = (
    [
        Panel(
            'Private memory of the raft worker',
            'MiB',
            ['raft_worker_mib'],
            0.02,
            0.5,
        ),
        Panel(
            'Private memory of all backends', 'MiB', ['backends_mib'], 0.02, 0.5
        ),
        Panel(
            'Private memory of the authenticator',
            'MiB',
            ['authenticator_mib'],
            0.02,
            0.1,
        ),
        Panel(
            'Private memory of the other processes',
            'MiB',
            ['others_mib'],
            0.02,
            0.1,
        ),
        Panel('Private memory of the host', 'MiB', ['private_mib'], 0.02, 1),
        Panel('Shared memory of the host', 'MiB', ['shared_mib'], 0.02, 1),
        Panel('Kernel memory of the host', 'MiB', ['kernel_mib'], 0.02, 1),
        Panel('Size of the store', 'MiB', ['store_mib'], 0.02, 1),
        Panel(
            'Shared memory of the store', 'MiB', ['store_file_mib'], None, None
        ),
        # Bounded records still add 0.4 MiB in the last quarter: the history of
        # calls, which takes six hours to fill, and the statistics of processes.
        # The rings and mailboxes vary by about as much.
        Panel(
            'Shared memory of the control area', 'MiB', ['control_mib'], 0, 1
        ),
        Panel('Memory charged to connections', 'MiB', ['charged_mib'], 0.02, 1),
        Panel(
            'Descriptors of all backends', '', ['backend_descriptors'], 0, 30
        ),
        Panel('Descriptors of the other processes', '', ['descriptors'], 0, 2),
        Panel('Data directory', 'MiB', ['data_mib'], 0.02, 1),
        Panel('Snapshots and archive', 'MiB', ['backups_mib'], 0.02, 1),
        Panel('Audit log', 'MiB', ['logs_mib'], 0.05, 1),
    ]
    + [
        Panel(
            'Latency of a ' + call,
            'ms',
            [call + '_p50_ms', call + '_p99_ms'],
            0.25,
            1,
        )
        for call in CALLS
    ]
    + [
        Panel('CPU time of the server per day', 's', ['cpu_seconds'], 0.25, 0),
        Panel(
            'Major page faults of the host per day',
            '',
            ['major_faults'],
            None,
            None,
        ),
        Panel(
            'CPU time of a fixed computation',
            'ms',
            ['reference_sha256_ms'],
            None,
            None,
        ),
        Panel(
            'CPU time of the machine per day',
            's',
            ['machine_busy_seconds', 'machine_stolen_seconds'],
            None,
            None,
        ),
    ]
)
# columns with these prefixes have the same value in the rows of all members
COMMON_COLUMNS = CALLS + ('reference', 'machine')
COLUMNS = ['day', 'seconds', 'member'] + [
    column for panel in PANELS for column in panel.columns
]


class Growth:
    """How far the median of a series has risen from the third quarter of the
    run to the last."""

    def __init__(self, panel, values):
        quarter = len(values) // 4
        self.before, self.after = statistics.median(
            values[-2 * quarter : -quarter]
        ), statistics.median(values[-quarter:])
        self.is_level = (
            self.after <= self.before * (1 + panel.share) + panel.noise
        )

    def __str__(self):
        return '%.2f, then %.2f' % (self.before, self.after)


def read(path):
    with open(path) as file:
        return list(csv.DictReader(file))


def lines(rows, panel):
    """(label, minutes, values) for each line of a panel."""
    members = list(dict.fromkeys(row['member'] for row in rows))
    for column in panel.columns:
        is_common = column.startswith(COMMON_COLUMNS)
        for member in members[:1] if is_common else members:
            points = [
                (int(row['seconds']) / 60, float(row[column]))
                for row in rows
                if row['member'] == member and row[column]
            ]
            yield (column.split('_')[1] if is_common else member, *zip(*points))


def growth(path):
    """(title, Growth) for each line of each panel that is judged."""
    rows = read(path)
    return [
        ('%s (%s)' % (panel.title, label), Growth(panel, values))
        for panel in PANELS
        if panel.share is not None
        for label, _, values in lines(rows, panel)
    ]


def plot(path, picture):
    import matplotlib

    matplotlib.use('agg')
    from matplotlib import pyplot

    rows = read(path)
    figure, grid = pyplot.subplots(
        (len(PANELS) + 1) // 2,
        2,
        figsize=(10, 22),
        sharex=True,
        constrained_layout=True,
    )
    for panel, axes in zip(PANELS, grid.flat):
        for label, minutes, values in lines(rows, panel):
            axes.plot(minutes, values, label=label, linewidth=0.8)
        axes.set_title(
            panel.title + (', ' + panel.unit) * bool(panel.unit),
            loc='left',
            fontsize=10,
        )
        if panel.unit == 'ms':
            axes.set_yscale('log')
        else:
            axes.set_ylim(0, axes.get_ylim()[1] * 1.1)
        axes.grid(alpha=0.3)
        axes.legend(loc='lower right', ncol=3, fontsize=8)
    for axes in grid[-1]:
        axes.set_xlabel('minutes')
    figure.savefig(picture, dpi=100)


if __name__ == '__main__':
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    plot(*sys.argv[1:])
    for title, result in growth(sys.argv[1]):
        print(
            '%-6s %s: %s'
            % ('level' if result.is_level else 'RISING', title, result)
        )
