"""The rules and the dashboard of doc/monitoring, and a cluster that has all
their metrics."""

import json
import os

import yaml

import claviger
from claviger import ROOT_PASSWORD, Cluster, write
from claviger.auth import certs
from claviger.client import console

DIRECTORY = os.path.join(claviger.TOP, 'doc', 'monitoring')
RULES_FILE = os.path.join(DIRECTORY, 'alerts.yml')
MANUAL = open(DIRECTORY + '.md').read()
RULES = [
    rule
    for group in yaml.safe_load(open(RULES_FILE))['groups']
    for rule in group['rules']
]
ALERTS = {rule['alert']: rule for rule in RULES if 'alert' in rule}
DASHBOARD = json.load(open(os.path.join(DIRECTORY, 'dashboard.json')))
QUERIES = [
    (panel['title'], target['expr'])
    for panel in DASHBOARD['panels']
    for target in panel.get('targets', [])
]
QUOTA = 2000000
# no member exports these, and tools/clav_backup.t checks them
FROM_CLAV_BACKUP = {'claviger_backup_last_success_time_seconds'}


def start_cluster(size, **options):
    """With certificates, a revocation list, archives, encryption, an audit
    log, authentication and a storage limit.  cluster.eve is the token of a
    plain user."""
    cluster = Cluster(
        size,
        ['--quota-backend-bytes=%d' % QUOTA, '--metrics=extensive'],
        peer_tls=True,
        **options,
    )
    files = os.path.join(cluster.certificates, 'clients')
    authority = certs.Authority(files)
    authority.issue('server')
    authority.crl()
    with open(files + '/master.key', 'w') as file:
        file.write(os.urandom(32).hex())
    rules = write(
        'hba',
        'local all password\nhost ci all auth_jwt audience=kv jwks_file=%s\nhost all all password\n'
        % write('jwks', '{"keys": []}'),
    )
    for member in cluster:
        member.metrics_endpoint = '127.0.0.1:%d' % claviger.free_port()
        member.archive = os.path.join(member.dir, 'archive')
        os.mkdir(member.archive, 0o700)
        member.args += [
            '--archive-directory=' + member.archive,
            '--archive-timeout=1s',
            '--modules=audit_log only=auth file=%s/audit' % member.dir,
            '--hba-file=' + rules,
            '--encryption-key-file=%s/master.key' % files,
            '--listen-client-urls=%s,https://127.0.0.1:%d'
            % (member.url, claviger.free_port()),
            '--listen-metrics-urls=http://' + member.metrics_endpoint,
            '--cert-file=%s/server.crt' % files,
            '--key-file=%s/server.key' % files,
            '--trusted-ca-file=%s/ca.crt' % files,
            '--client-crl-file=%s/crl.pem' % files,
        ]
    path = os.path.join(cluster[0].dir, '.s.PGSQL.5432')
    cluster[0].args += ['--listen-console=unix://' + path]
    cluster.start().enable_auth()
    session = console.Client(cluster[0], 'root', ROOT_PASSWORD, path)
    session.ask("ALTER PREFIX '/team/' LIMIT 10000")
    session.close()
    cluster[0].call('Auth/RoleAdd', name='k')
    cluster[0].call(
        'Auth/RoleGrantPermission',
        name='k',
        perm=dict(permType=2, key=b'k', range_end=b'l'),
    )
    cluster[0].call('Auth/UserAdd', name='eve', password='eve')
    cluster[0].call('Auth/UserGrantRole', user='eve', role='k')
    cluster.eve = cluster[0].login('eve', 'eve')
    return cluster


def fill(cluster):
    """eve puts long keys without values at the first member, and is refused
    twice."""
    for size in (50000, 1000):
        for n in range(100):
            if claviger.error_of(
                lambda: cluster[0].put(
                    'k%0*d' % (size, n), '', token=cluster.eve
                )
            ):
                break
