#!/usr/bin/python3
"""The chart and the image of the real previous release are upgraded, rolled
back, upgraded again and finalized, by the commands of
doc/administration/kubernetes.md.

The cluster has encryption, backups, two token issuers, and teams with storage
limits.  Meanwhile etcd's Go client writes, watches and renews leases, and
etcdctl holds a lock.  At the end, a snapshot of the previous release is
restored, and that release takes over again.
"""
import contextlib
import glob
import json
import os
import re
import time
import types

import grpc

import claviger
from claviger.auth import access, jwts
from claviger.server import releases
from claviger.server.releases import NEWEST, OLD, PREVIOUS_RELEASE
from claviger.workload import goclient

import images

# The build needs the network, which importing trial takes away.
if not images.IS_INSIDE:
    images.build_previous()

from trial import (
    ENDPOINTS,
    NODE,
    PODS,
    RELEASE,
    SHELL,
    TAP,
    blocks,
    claim_backup_volume,
    generate_keys,
    get,
    run,
    soon,
    sql,
)

os.environ['no_grpc_proxy'] = 'cluster.local'

UPGRADE, ROLL_BACK, FINALIZE = blocks('A new release')
ISSUER = jwts.SigningKey()
VALUES = {
    'minReadySeconds': 5,
    'resources': {'requests': {'cpu': '50m'}},
    'encryption': {'existingSecret': 'claviger-keys'},
    'backup': {'existingClaim': 'snapshots', 'keep': 10},
    'serviceAccountLogin': {'enabled': True},
    'files': {'ci.jwks': json.dumps({'keys': [ISSUER.jwk]})},
    'hbaFirst': 'hostssl all all auth_jwt jwks_file=/etc/claviger/config/ci.jwks'
    ' issuer=ci audience=claviger roles_claim=groups map=ci',
    'ident': 'ci /^(.*)$ ci:\\1\nci group:/^kv-(.*)$ +\\1\n',
    'permissions': '''
        MANAGE ROLES LIKE 'shop'; MANAGE ROLES LIKE 'app';
        CREATE ROLE shop; GRANT READWRITE ON PREFIX '/shop/' TO shop;
        CREATE ROLE app; GRANT READWRITE ON PREFIX '/app/' TO app;
        GRANT READ ON PREFIX '/shop/' TO app;
        CREATE USER "system:serviceaccount:shop:web" IN ROLE shop;
        CREATE USER billing IN ROLE shop;
        CREATE USER app IN ROLE app;''',
}
REQUESTS = (
    lambda client: client.get('/shop/probe'),
    lambda client: client.put('/shop/probe'),
    lambda client: client.put('/shop/large', bytes(200_000)),
    lambda client: client.put('/app/probe'),
)
DENIED, FULL = access.DENIED, 'the storage limit of this prefix is reached'
SHOP, APP = [None, None, FULL, DENIED], [None, DENIED, DENIED, None]
# the outcomes of REQUESTS for each identity of credentials()
ACCESS = {
    'a certificate': SHOP,
    'a password': APP,
    'a service account': SHOP,
    'a service account without a user': [access.BAD_TOKEN] * 4,
    'a token with a group': APP,
    'a token without a group': [DENIED] * 4,
    'a token with a wrong key': [access.BAD_TOKEN] * 4,
    'nobody': [access.NO_USER] * 4,
}
KEYS = "SELECT key, value, mod_revision FROM keys WHERE key NOT LIKE '%/probe' ORDER BY key"
# A key whose lease has expired is gone, or has been created again.
LEASED = (
    'SELECT key, lease, create_revision FROM keys'
    " WHERE key LIKE '/app/leased/%' OR key LIKE '/shop/lock/%' ORDER BY key"
)


def install():
    NODE.shell.run('ctr -n k8s.io images import ' + images.PREVIOUS_ARCHIVE)
    NODE.tag_image(PREVIOUS_RELEASE, PREVIOUS_RELEASE)
    run('kubectl create namespace shop; kubectl create namespace kv')
    run(blocks('Install')[1].splitlines()[0])
    generate_keys()
    run(blocks('Encryption')[0])
    claim_backup_volume()
    run('cat >values.yaml', json.dumps(VALUES))
    chart = releases.previous_chart(TAP)
    run(
        blocks('Install')[0].replace('contrib/helm/claviger', chart).strip()
        + ' -f values.yaml'
    )
    SHELL.env['REVISION'] = '1'  # for ROLL_BACK
    run(blocks('Connect an application')[0])
    run(blocks('With a password or a certificate')[0])
    sql(
        '''ALTER USER root PASSWORD 'secret'; ALTER USER app PASSWORD 'secret';
        ALTER PREFIX '/shop/' LIMIT '100kB'; ALTER PREFIX '/app/' LIMIT '10MB';
        PUT '/shop/a' 'first';'''
    )


def connect(pod, **credential):
    # The resolver of Python's gRPC needs the full name.
    server = types.SimpleNamespace(
        endpoint=pod + '.claviger-members.kv.svc.cluster.local:2379'
    )
    return contextlib.closing(
        claviger.Client(server, ca=SHELL.path('ca.crt'), **credential)
    )


def credentials():
    """The arguments of connect() for each identity.  They are issued once, while
    the previous release runs."""

    def of_account(name):
        return run(
            f'''kubectl -n shop create serviceaccount {name} >/dev/null
            kubectl -n shop create token {name} --audience claviger.kv.svc --duration 24h'''
        ).strip()

    def of_issuer(key, *groups):
        claims = dict(iss='ci', aud='claviger', sub='build', groups=groups)
        return key.sign(claims | {'exp': int(time.time()) + 86400})

    impostor = jwts.SigningKey()
    impostor.jwk['kid'] = ISSUER.jwk['kid']
    return {
        'a certificate': dict(
            cert=SHELL.path('ca/clients/billing.crt'),
            key=SHELL.path('ca/clients/billing.key'),
        ),
        'a password': {},
        'a service account': dict(token=of_account('web')),
        'a service account without a user': dict(token=of_account('other')),
        'a token with a group': dict(token=of_issuer(ISSUER, 'kv-app')),
        'a token without a group': dict(token=of_issuer(ISSUER)),
        'a token with a wrong key': dict(token=of_issuer(impostor, 'kv-app')),
        'nobody': {},
    }


def outcomes(pod, identity):
    with connect(pod, **CREDENTIALS[identity]) as client:
        grpc.channel_ready_future(client.channel).result(60 * claviger.SLOW)
        if identity == 'a password':
            client.token = client.call(
                'Auth/Authenticate', name='app', password='secret'
            ).token
        texts = [access.outcome(lambda: each(client)) for each in REQUESTS]
    return [text and text.partition(';')[0] for text in texts]


def access_problems():
    return [
        '%s at %s: %s' % (identity, pod, got)
        for pod in PODS
        for identity, wanted in ACCESS.items()
        if (got := outcomes(pod, identity)) != wanted
    ]


def secrets():
    """The certificates and the keys for encryption."""
    items = get('secrets --field-selector type!=helm.sh/release.v1')['items']
    return {item['metadata']['name']: item['data'] for item in items}


def objects():
    """The IDs also show that no object has been deleted and created again.  Helm
    does that only with its hooks."""
    kinds = 'statefulsets,services,cronjobs,configmaps,pvc,pdb,networkpolicies,serviceaccounts,roles,rolebindings'
    return {
        (item['kind'], item['metadata']['name'], item['metadata']['uid'])
        for item in get(kinds)['items']
        if 'helm.sh/hook' not in item['metadata'].get('annotations', {})
    }


def back_up():
    """Run the backup job, and return the name of its snapshot."""
    job = 'backup-%d' % time.time()
    commands = blocks('Backup')[0].partition('\n')[2]
    log = run(commands.replace('first-backup', job))
    return re.search(r"saved '.*/(.*)'", log)[1]


def format_of(snapshot):
    """Restore the snapshot outside Kubernetes, with the original master key."""
    (path,) = glob.glob(NODE.shell.path('volume-*/claviger/' + snapshot))
    marker = run(
        f'''rm -rf restored
        CLAVIGER_ENCRYPTION_KEY_FILE=$PWD/master.key clav_restore {path} -D restored >&2
        cat restored/claviger.version'''
    )
    return int(re.search(r'(?m)^format (\d+)', marker)[1])


def check_cluster(stage, release, data_format):
    """Check what must hold at every stage.  Returns the name of a new
    snapshot."""
    TAP.equal(
        [
            sql(
                'SELECT release, data_format, is_encrypted FROM members WHERE is_this',
                pod,
            )
            for pod in PODS
        ],
        ['%s|%d|t' % (release, data_format)] * 3,
        '%s: the members run %s with format %d, and are encrypted'
        % (stage, release, data_format),
    )
    TAP.is_empty(
        access_problems(), stage + ': each identity has the same access'
    )
    TAP.ok(secrets() == SECRETS, stage + ': the secrets are unchanged')
    TAP.is_empty(
        objects() ^ OBJECTS, stage + ': the objects keep their names and IDs'
    )
    snapshot = back_up()
    TAP.equal(
        format_of(snapshot),
        data_format,
        stage + ': the backup job saves a snapshot that can be restored',
    )
    return snapshot


class Clients:
    """Stock clients that have the endpoints of all members."""

    def __init__(self):
        urls = ','.join(ENDPOINTS)
        run(
            f'''sleep infinity 2>/dev/null | CHECKS=holder URL={urls} CA=ca.crt CLIENT_USER=app CLIENT_PASSWORD=secret \
                {os.path.abspath(goclient.PROGRAM)} >holder.log 2>&1 &
            etcdctl --endpoints {urls} --cacert ca.crt --cert ca/clients/billing.crt --key ca/clients/billing.key \
                lock --ttl 15 /shop/lock >lock.log 2>&1 &
            echo $! >lock.pid'''
        )
        assert soon('grep leased/9 holder.log; grep ^/shop/lock/ lock.log')
        self.leased = sql(LEASED)
        assert len(self.leased.splitlines()) == 11, self.leased
        self.load = goclient.Load(
            ENDPOINTS,
            'secret',
            2,
            prefix='/app/',
            pause=0.05,
            CA=SHELL.path('ca.crt'),
            no_proxy='*',
        )

    def check_during(self, stage, step):
        TAP.equal(self.load.failures_during(step), [], stage + ': no put fails')
        self.check_leases(stage)

    def check_leases(self, stage):
        TAP.equal(
            sql(LEASED), self.leased, stage + ': the leases and the lock remain'
        )
        TAP.equal(
            SHELL.attempt(
                'kill -0 $(<lock.pid); grep -v ^PUT holder.log'
            ).stdout,
            '',
            stage + ': no client has given up a watch, a lease or its lock',
        )

    def check_writes(self):
        self.load.end()
        puts = sorted(
            (result['Revision'], key)
            for key, results in zip(self.load.keys, self.load.results)
            for result in results
        )
        TAP.equal(
            [each for each in sum(self.load.results, []) if each['Code'] != 0],
            [],
            'no put has failed between the stages either',
        )
        for pod in PODS:
            TAP.is_empty(
                self.load.lost_or_repeated(
                    lambda key: sql(
                        "SELECT value FROM keys WHERE key = '%s'" % key, pod
                    )
                ),
                '%s has each of %d puts exactly once' % (pod, len(puts)),
            )
        soon('grep " %d$" holder.log' % puts[-1][0])
        events = [
            (int(revision), key)
            for key, revision in re.findall(
                r'PUT (/app/k\d+) (\d+)', run('cat holder.log')
            )
        ]
        TAP.ok(
            events == puts,
            'the watch has seen each of them once, and in order',
            sorted(set(events) ^ set(puts))[:20],
        )


def roll_back_by_mistake():
    """The rollback would wait in vain, so it is given only a moment."""
    SHELL.attempt(ROLL_BACK.strip() + ' --timeout 1s')
    TAP.ok(
        soon('kubectl logs claviger-2 | grep "newer than this release"'),
        'the old release refuses the data of a finalized member',
    )
    run(UPGRADE)


def main():
    global CREDENTIALS, SECRETS, OBJECTS
    install()
    CREDENTIALS, SECRETS, OBJECTS = credentials(), secrets(), objects()
    SHELL.env['SNAPSHOT'] = check_cluster('installed', PREVIOUS_RELEASE, OLD)
    first_keys = sql(KEYS)
    sql("PUT '/shop/a' 'later'")

    clients = Clients()
    for stage, step, release, data_format in (
        ('upgraded', lambda: run(UPGRADE), RELEASE, OLD),
        ('rolled back', lambda: run(ROLL_BACK), PREVIOUS_RELEASE, OLD),
        ('upgraded again', lambda: run(UPGRADE), RELEASE, OLD),
        ('finalized', lambda: run(FINALIZE), RELEASE, NEWEST),
        ('rolled back by mistake', roll_back_by_mistake, RELEASE, NEWEST),
    ):
        clients.check_during(stage, step)
        check_cluster(stage, release, data_format)
    clients.check_leases('at the end')
    clients.check_writes()

    for stage, commands, release in (
        ('restored', blocks('Restore')[0], RELEASE),
        ('restored and rolled back', ROLL_BACK, PREVIOUS_RELEASE),
    ):
        run(commands)
        TAP.equal(
            [sql(KEYS, pod) for pod in PODS],
            [first_keys] * 3,
            stage + ': the keys are those of the first snapshot',
        )
        check_cluster(stage, release, OLD)


main()
TAP.done()
