#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""Prometheus scrapes three members as the manual says.  Each query has data,
and real faults raise their alerts."""
import atexit
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request

import yaml

import claviger
from claviger import ROOT_PASSWORD
from claviger.deployment import monitoring

TAP = claviger.Tap()
ADDRESS = '127.0.0.1:%d' % claviger.free_port()
NODE_ADDRESS = '127.0.0.1:%d' % claviger.free_port()
TEXTFILES = tempfile.mkdtemp()
SELECTOR = re.compile(
    r'\b(?:up\b|(?:claviger|etcd|grpc_server|process)[_:][\w:]+)(?:\{[^}]*\})?'
)
# These depend on the machine, or wait for more time than the test has.
UNSTEADY = {
    'DiskLow',
    'DiskSlow',
    'RequestsSlow',
    'NotCompared',
    'LeaderChanges',
}


def start_prometheus():
    directory = tempfile.mkdtemp()
    config = yaml.safe_load(
        re.search(r'```yaml\n(.*?)```', monitoring.MANUAL, re.S).group(1)
    )
    config['global'] = {'evaluation_interval': '1s'}
    config['scrape_configs'][0].update(
        scrape_interval='2s',
        static_configs=[{'targets': [m.metrics_endpoint for m in cluster]}],
    )
    (node_job,) = yaml.safe_load(
        re.search(
            r'```yaml\n(  - job_name: node.*?)```', monitoring.MANUAL, re.S
        ).group(1)
    )
    config['scrape_configs'].append(
        node_job
        | {
            'scrape_interval': '2s',
            'static_configs': [{'targets': [NODE_ADDRESS]}],
        }
    )
    shutil.copy(monitoring.RULES_FILE, directory)
    with open(os.path.join(directory, 'prometheus.yml'), 'w') as file:
        json.dump(config, file)
    process = subprocess.Popen(
        [
            'prometheus',
            '--config.file=prometheus.yml',
            '--storage.tsdb.path=data',
            '--web.listen-address=' + ADDRESS,
            '--log.level=warn',
        ],
        cwd=directory,
    )
    atexit.register(process.kill)
    cluster.wait(is_scraping, 'Prometheus')


def start_node_exporter():
    process = subprocess.Popen(
        [
            'prometheus-node-exporter',
            '--collector.disable-defaults',
            '--collector.textfile',
            '--log.level=warn',
            '--collector.textfile.directory=' + TEXTFILES,
            '--web.listen-address=' + NODE_ADDRESS,
        ]
    )
    atexit.register(process.kill)


def back_up(*options):
    subprocess.run(
        [
            claviger.program('clav_backup'),
            '--reserve=0',
            '--metrics-file=%s/claviger.prom' % TEXTFILES,
            *options,
            TEXTFILES + '/snapshots',
        ],
        stdout=sys.stderr,
        env=claviger.etcdctl_environment()
        | {
            'ETCDCTL_ENDPOINTS': ','.join(m.url for m in cluster),
            'ETCDCTL_USER': 'root:' + ROOT_PASSWORD,
        },
    )


def ask(path, **parameters):
    with urllib.request.urlopen(
        'http://%s/api/v1/%s?%s'
        % (ADDRESS, path, urllib.parse.urlencode(parameters))
    ) as page:
        return json.load(page)['data']


def query(text):
    """The series that have a number.  Variables are replaced as by Grafana."""
    text = (
        text.replace('$job', 'claviger')
        .replace('$instance', '.*')
        .replace('$__rate_interval', '5m')
    )
    return [
        found
        for found in ask('query', query=text)['result']
        if found['value'][1] != 'NaN'
    ]


def is_scraping():
    try:
        return len(query('up == 1')) == len(cluster) + 1
    except OSError:
        return False


def active():
    """The summaries of the pending and firing alerts, by name."""
    return {
        a['labels']['alertname'][len('Claviger') :]: a['annotations']['summary']
        for a in ask('alerts')['alerts']
    }


def soon(condition):
    return claviger.wait_until(condition, 60, step=0.5)


def raises(fault, *alerts):
    TAP.ok(
        soon(lambda: set(alerts) <= set(active())),
        '%s: %s' % (fault, ', '.join(alerts)),
        active(),
    )


def leads_with(serving, tolerance, *colours):
    """Check the first three panels, with the colours that Grafana gives to the
    members."""
    panels = monitoring.DASHBOARD['panels'][:3]
    mapping = panels[2]['fieldConfig']['overrides'][0]['properties'][0][
        'value'
    ][0]['options']

    def shown():
        values = [
            [found['value'][1] for found in query(panel['targets'][0]['expr'])]
            for panel in panels
        ]
        return (
            values[0]
            + values[1]
            + sorted(mapping[value]['color'] for value in values[2])
        )

    want = [str(serving), str(tolerance), *colours]
    TAP.ok(
        soon(lambda: shown() == want),
        'the dashboard leads with ' + ', '.join(want),
        shown(),
    )


cluster = monitoring.start_cluster(3)
first = cluster[0]
start_node_exporter()
start_prometheus()
raises('no backup has run', 'BackupMissing')
back_up('--upload-command=false')
raises('the first backup fails', 'BackupOld', 'BackupMissing')
back_up()
claviger.error_of(lambda: first.put('forbidden', '', token=cluster.eve))
for title, text in monitoring.QUERIES:
    TAP.ok(
        soon(lambda: first.put('a', '') and query(text)),
        'the panel has data: ' + title,
        text,
    )
for variable in monitoring.DASHBOARD['templating']['list'][1:]:
    text, label = re.fullmatch(
        r'label_values\((.*), (\w+)\)', variable['query']
    ).groups()
    TAP.ok(
        label in query(text)[0]['metric'], 'the variable has values: ' + label
    )
TAP.ok(
    soon(lambda: set(active()) <= UNSTEADY),
    'a healthy cluster has no alerts',
    active(),
)
selectors = {
    text for rule in monitoring.RULES for text in SELECTOR.findall(rule['expr'])
}
TAP.equal(
    [text for text in selectors if not soon(lambda: query(text))],
    [],
    'each selector of the rules finds series',
)
leads_with(3, 1, 'green', 'green', 'green')

os.rename(first.archive, first.archive + '.gone')
first.put('a', '')
raises('the archive is gone', 'ArchiveFails')
first.put('/team/k', 'v' * 8500)
raises('a prefix fills up', 'PrefixHigh')
monitoring.fill(cluster)
raises(
    'a user fills the store',
    'QuotaHigh',
    'QuotaReached',
    'WritesRefused',
    'NoSpaceAlarm',
)
TAP.ok(
    query(
        'etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes >= 1'
    ),
    'dbSize shows it',
)
# this stores the alarm, so that it outlasts authentication
claviger.error_of(lambda: first.put('a', 'x' * 1200000))
first.call('Auth/AuthDisable')
cluster.token = None
raises('auth disable', 'AuthDisabled')
cluster[2].kill9()
raises('a member dies', 'MemberDown', 'PeerUnreachable')
TAP.ok(soon(lambda: 'Unavailable' not in active()), 'two members are enough')
leads_with(2, 0, 'orange', 'orange', 'red')
cluster[1].kill9()
raises('a second one dies', 'NoLeader', 'Unavailable')
leads_with(0, 0, 'red', 'red', 'red')

TAP.equal(
    [
        rule['health']
        for group in ask('rules')['groups']
        for rule in group['rules']
    ],
    ['ok'] * len(monitoring.RULES),
    'each rule is evaluated without an error',
)
TAP.equal(
    [text for text in active().values() if re.search('<|  |^ ', text)],
    [],
    'the summaries are filled in',
)
TAP.done()
