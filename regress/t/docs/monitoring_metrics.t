#!/usr/bin/python3
"""The metrics that doc/monitoring names exist, its counters from the start, and
those for its alerts have the right values."""
import itertools
import os
import re
import shutil
import signal
import urllib.request

import claviger
from claviger.deployment import monitoring
from claviger.server import promcheck

TAP = claviger.Tap()
# the counters and histograms of which etcd's alert rules take a rate
ETCD_SELECTORS = '''
    etcd_network_peer_sent_failures_total etcd_network_peer_round_trip_time_seconds_bucket
    etcd_server_leader_changes_seen_total etcd_server_proposals_failed_total
    etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_backend_commit_duration_seconds_bucket
    grpc_server_handling_seconds_bucket{grpc_type="unary"}
    grpc_server_handled_total{grpc_code=~"DataLoss|DeadlineExceeded|FailedPrecondition|Internal|ResourceExhausted|Unavailable|Unknown"}
    '''
cluster = monitoring.start_cluster(2)
member = cluster[0]


def value(name):
    return claviger.metric(member, 'claviger_' + name)


def scrape():
    """{name: [labels of each series]}, and the names of the counters."""
    page = urllib.request.urlopen(member.url + '/metrics').read().decode()
    series = {}
    for name, labels in promcheck.check(page)[1]:
        series.setdefault(name, []).append(dict(labels))
    return series, re.findall(r'(?m)^# TYPE (\w+) counter$', page)


def selected(expression):
    """(name, labels) for each combination of the label values that the
    expression names.  A selector without a method stands for all methods, and
    one without a result for both results."""
    for name, matchers in re.findall(
        r'\b(\w+_(?:total|bucket))\b(\{.*?\}|)', expression, re.S
    ):
        named = {
            label: values.split('|')
            for label, values in re.findall(r'(\w+)=~?"(.*?)"', matchers)
            if label != 'job'
        }
        if name.startswith('grpc_server_'):
            named['grpc_method'] = [
                rpc['grpc_method']
                for rpc in fresh['grpc_server_started_total']
                if rpc['grpc_type']
                in named.get('grpc_type', [rpc['grpc_type']])
            ]
        if any('success' in labels for labels in fresh.get(name, [])):
            named['success'] = ['false', 'true']
        for values in itertools.product(*named.values()):
            yield name, dict(zip(named, values))


fresh, counters = scrape()
for whose, expression in (
    'our',
    ' '.join(rule['expr'] for rule in monitoring.RULES),
), ("etcd's", ETCD_SELECTORS):
    wanted = list(selected(expression))
    missing = [
        (name, labels)
        for name, labels in wanted
        if not any(
            labels.items() <= have.items() for have in fresh.get(name, [])
        )
    ]
    TAP.ok(
        wanted and not missing,
        'the %d series that %s alerts use exist before their first event'
        % (len(wanted), whose),
        missing[:10],
    )

monitoring.fill(cluster)
claviger.error_of(lambda: member.login('eve', 'wrong'))
cluster.etcdctl('lease', 'revoke', '1', members=[member])
later, counters = scrape()
TAP.is_empty(
    [
        name + str(labels)
        for name in counters
        for labels in later.get(name, [])
        if labels not in fresh.get(name, [])
    ],
    'no counter gains a series when clients arrive and requests fail',
)
claviger.wait_until(
    lambda: b'master_key'
    in urllib.request.urlopen(member.url + '/metrics').read()
)
complaints, samples = promcheck.check(
    urllib.request.urlopen('http://%s/metrics' % member.metrics_endpoint)
    .read()
    .decode()
)
TAP.equal(complaints, [], 'the /metrics page is well-formed')
exported = {name for name, labels in samples}
ETCD_ONLY = re.search(
    r'(?ms)^### Metrics that only etcd has$.*?(?=^#)', monitoring.MANUAL
)[0]


def metrics_in(text):
    return set(
        re.findall(
            r'\b(?:claviger|etcd|grpc_server|process)_(?:\w|\.{3})+', text
        )
    )


def is_exported(name):
    """The manual abbreviates a group of metrics with three dots."""
    pattern = re.escape(name).replace(re.escape('...'), r'\w+')
    return any(re.fullmatch(pattern, have) for have in exported)


TAP.is_empty(
    filter(is_exported, metrics_in(ETCD_ONLY)),
    'the metrics that the manual attributes only to etcd do not exist',
)
for what, text in (
    ('rules', str(monitoring.RULES)),
    ('dashboard', str(monitoring.DASHBOARD)),
    ('manual', monitoring.MANUAL.replace(ETCD_ONLY, '')),
):
    named = metrics_in(text)
    missing = (
        set(itertools.filterfalse(is_exported, named))
        - monitoring.FROM_CLAV_BACKUP
    )
    TAP.ok(
        named and not missing,
        'the %d metrics in the %s exist' % (len(named), what),
        missing,
    )
sections = dict(
    re.findall(r'(?ms)^### (Claviger\w+)\n(.*?)(?=^#|\Z)', monitoring.MANUAL)
)
TAP.equal(
    list(monitoring.ALERTS),
    list(sections),
    'each alert has a section in the manual',
)
TAP.is_empty(
    [
        name
        for name, rule in monitoring.ALERTS.items()
        if rule['annotations']['runbook']
        not in ['monitoring.md#' + name.lower()]
        + re.findall(r'\((runbooks\.md#.*?)\)', sections[name])
    ],
    'each alert points to its section, or to a runbook that the section links to',
)

TAP.ok(
    value('quota_claimed_bytes') == member.status().dbSize >= monitoring.QUOTA,
    'quota_claimed_bytes and dbSize have reached the quota when a user is refused',
)
TAP.equal(
    (value('no_space_refusals_total'), value('limit_refusals_total')),
    (2, 0),
    'writes refused for lack of space are counted separately from limit refusals',
)
TAP.ok(
    value('store_used_bytes') < value('store_data_limit_bytes'),
    'store_used_bytes is below store_data_limit_bytes',
)
TAP.ok(
    0
    < value('disk_free_bytes')
    < value('disk_size_bytes')
    == shutil.disk_usage(member.data).total,
    'the disk metrics match the file system of the data directory',
)
# each look opens a connection, whose backend needs time to exit
TAP.ok(
    claviger.wait_until(
        lambda: value('open_connections') == 2, 30, 0.25 * claviger.SLOW
    ),
    'open_connections counts the client and the scrape',
)
for signo, crashes in ((signal.SIGKILL, 0), (signal.SIGSYS, 1)):
    connection, pid = claviger.connect(member)
    os.kill(pid, signo)
    claviger.are_gone(member, [pid])
    TAP.equal(
        value('backend_crashes_total'),
        crashes,
        'backend_crashes_total counts SIGSYS but not SIGKILL, checked after '
        + signo.name,
    )
TAP.done()
