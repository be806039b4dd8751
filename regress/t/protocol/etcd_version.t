#!/usr/bin/python3
"""Every interface reports the same version of etcd, which a setting can change."""
import json
import re
import signal
import urllib.request

import claviger
from claviger import Cluster

TAP = claviger.Tap()
cluster = Cluster(1)
cluster.start()
member = cluster[0]


def fetch(path, body=None):
    return (
        urllib.request.build_opener(urllib.request.ProxyHandler({}))
        .open(member.url + path, body, 60)
        .read()
        .decode()
    )


def reported():
    status = member.status()
    return {
        'Status': (status.version, status.storageVersion),
        '/version': json.loads(fetch('/version')),
        'metrics': dict(
            re.findall(
                r'^etcd_(server|cluster)_version{\w+="(.*)"} 1$',
                fetch('/metrics'),
                re.M,
            )
        ),
        'Snapshot': {
            json.loads(line)['result']['version']
            for line in fetch('/v3/maintenance/snapshot', b'{}').splitlines()
        },
    }


def expected(minor, patch):
    full, first = '%s.%s' % (minor, patch), minor + '.0'
    return {
        'Status': (full, first),
        '/version': {
            'etcdserver': full,
            'etcdcluster': first,
            'storage': first,
        },
        'metrics': {'server': full, 'cluster': minor},
        'Snapshot': {first},
    }


def reload(version):
    with open(member.data + '/claviger.conf', 'w') as file:
        file.write('emulated_etcd_version = "%s";\n' % version)
    member.process.send_signal(signal.SIGHUP)


TAP.equal(
    reported(),
    expected('3.7', 1),
    'the default is 3.7, so the Go client 3.7 does not reject an old cluster',
)
TAP.like(
    claviger.run(member.program(), '--version')[1],
    r'^etcd Version: 3\.7\.1\n',
    '--version prints the default etcd version',
)
for minor, patch in ('3.4', 0), ('3.10', 12), ('999.999', 999):
    reload('%s.%s' % (minor, patch))
    claviger.wait_until(lambda: reported() == expected(minor, patch), 30)
    TAP.equal(
        reported(),
        expected(minor, patch),
        'a reload changes the version to %s.%s everywhere' % (minor, patch),
    )
member.stop()

for reason, versions in {
    'must be three numbers': [
        '',
        '3',
        '3.7',
        '3.7.',
        '3..1',
        '3.7.1.0',
        'v3.7.1',
        '3.07.1',
        '3.7.1-rc.0',
        '3.7.1"',
        '3.7.1000',
        '-3.7.1',
    ],
    'must be 3.4.0 or later': ['3.3.99', '2.9.0', '0.0.0'],
}.items():
    TAP.equal(
        [
            version
            for version in versions
            if reason
            not in str(
                claviger.run(
                    member.program(),
                    '--check',
                    '--data-dir',
                    member.data,
                    '--emulated-etcd-version=' + version,
                )
            )
        ],
        [],
        'emulated_etcd_version ' + reason,
    )
TAP.done()
