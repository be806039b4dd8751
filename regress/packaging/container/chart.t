#!/usr/bin/python3
"""The commands of doc/administration/kubernetes.md, on a real kubelet
(node.py)."""
import re

import claviger
from claviger.deployment import document
from claviger.workload import goclient

import node
from trial import (
    CLIENT,
    ENDPOINTS,
    NODE,
    PODS,
    SHELL,
    TAP,
    blocks,
    claim_backup_volume,
    generate_keys,
    get,
    lose_volumes,
    run,
    secrets,
    soon,
    sql,
    wait_ready,
)

UPGRADE = 'helm upgrade claviger contrib/helm/claviger --reuse-values '


def test_install():
    install, console = blocks('Install')
    run(
        'kubectl create namespace shop; kubectl create namespace kv; '
        'kubectl label namespace kv pod-security.kubernetes.io/enforce=restricted'
    )
    TAP.like(
        SHELL.attempt(
            install.strip() + ' --set encryption.existingSecrets=keys'
        ).stdout,
        'existingSecrets',
        'a misspelt value is refused',
    )
    # Helm sometimes warns when it cancels a watch of its own.
    TAP.unlike(
        run(install),
        '(?i)warning(?!: watch ended)',
        'the chart installs under the policy "restricted"',
    )
    TAP.like(run(console), r'\(3 rows\)', 'three members')
    run(blocks('Connect an application')[0])
    TAP.like(
        SHELL.attempt(CLIENT + 'get a').stdout,
        'user name is empty',
        'authentication is on',
    )
    TAP.unlike(
        run('helm get all claviger'),
        'PRIVATE KEY|LS0tLS1CRUdJTi',
        "Helm's record of the release has no key",
    )
    TAP.equal(
        sorted(
            volume['secret']['secretName']
            for volume in get('pod/claviger-0')['spec']['volumes']
            if 'secret' in volume
        ),
        ['claviger-peer', 'claviger-server'],
        'a member has neither the key of root nor that of a CA',
    )
    run('kubectl exec claviger-1 -- etcdctl put audited 1')
    TAP.ok(
        soon(
            '''kubectl logs claviger-1 | grep '^{"seq".*"user":"root".*"key":"audited"' '''
        ),
        'the audit is in the log of the pod',
    )
    wait_ready()
    TAP.equal(
        get('pdb/claviger')['status']['desiredHealthy'],
        2,
        'the disruption budget keeps a quorum',
    )


def test_traffic_policy():
    service = run(
        'helm template outside contrib/helm/claviger --show-only templates/network.yaml '
        '--set image.repository=unused,service.type=NodePort,service.externalTrafficPolicy=Local '
        "| kubectl create --dry-run=server -f - -o jsonpath='{.spec.externalTrafficPolicy}'"
    )
    TAP.equal(
        service.strip(),
        'Local',
        'service.externalTrafficPolicy reaches the client service and no other',
    )


def test_wrong_setting():
    before = get('configmap/claviger-config')['data']
    TAP.ok(
        SHELL.attempt(UPGRADE + '--set settings.max_conections=5').returncode
        != 0,
        'an upgrade with a misspelt setting fails',
    )
    TAP.like(
        run('kubectl logs job/claviger-check'),
        'max_conections',
        'the log of the check names it',
    )
    TAP.ok(
        get('configmap/claviger-config')['data'] == before,
        'the members never see it',
    )


def test_rolling_upgrade():
    sql("ALTER USER root PASSWORD 'secret'")
    before, uids = secrets(), {
        get('pod/' + pod)['metadata']['uid'] for pod in PODS
    }
    NODE.tag_image('next')
    load = goclient.Load(
        ENDPOINTS, 'secret', 4, CA=SHELL.path('ca.crt'), no_proxy='*'
    )
    failures = load.failures_during(
        lambda: run(
            blocks('Connect an application')[1].strip()
            + ' --set image.tag=next,minReadySeconds=5'
        )
    )
    load.end()
    TAP.ok(
        not uids & {get('pod/' + pod)['metadata']['uid'] for pod in PODS},
        'an upgrade replaces all pods',
    )
    TAP.equal(
        failures,
        [],
        'none of %d puts of the Go client fails meanwhile'
        % sum(map(len, load.results)),
    )
    TAP.is_empty(
        load.lost_or_repeated(
            lambda key: sql("SELECT value FROM keys WHERE key = '%s'" % key)
        ),
        'or is lost or repeated',
    )
    TAP.ok(
        len(before) == 6 and secrets() == before, 'the secrets are unchanged'
    )


def test_logins():
    run(blocks('With the token of a service account')[0])
    TAP.ok(
        soon('kubectl -n shop logs web | grep -x OK'),
        'a pod logs in with its token',
        SHELL.attempt('kubectl -n shop logs web').stdout,
    )
    TAP.equal(
        sql("SELECT username FROM keys WHERE key = '/shop/a'"),
        'system:serviceaccount:shop:web',
        'as its service account',
    )
    for token, command, error, name in (
        (
            'web --audience claviger.kv.svc',
            'put /other 1',
            'permission denied',
            'it has only its permissions',
        ),
        (
            'web',
            'get /shop/a',
            'authentication failed',
            'its token for the API server is refused',
        ),
        (
            'default --audience claviger.kv.svc',
            'get /shop/a',
            'authentication failed|permission denied',
            'so is another account',
        ),
    ):
        TAP.like(
            SHELL.attempt(
                CLIENT
                + '--user token:$(kubectl -n shop create token %s) %s'
                % (token, command)
            ).stdout,
            error,
            name,
        )
    run(blocks('With a password or a certificate')[0])
    TAP.like(
        run(
            CLIENT
            + '--cert ca/clients/billing.crt --key ca/clients/billing.key get /shop/a'
        ),
        '\n1',
        'a certificate logs in',
    )


def test_breaking_permissions():
    run("sed -i /billing/d permissions.sql")
    upgrade = UPGRADE + '--set-file permissions=permissions.sql'
    TAP.ok(
        SHELL.attempt(upgrade).returncode != 0,
        'an upgrade that takes away a role in use fails',
    )
    plan = re.search(
        r'-- plan (\w+)', run('kubectl logs job/claviger-permissions')
    )[1]
    run(
        re.search(
            r'`(kubectl .* --plan ID .*?)`',
            document.read('administration/kubernetes.md'),
        )[1].replace('ID', plan)
        + '\n'
        + upgrade
    )
    TAP.equal(
        sql("SELECT roles FROM users WHERE name = 'billing'"),
        '{}',
        'until the plan is applied by hand',
    )


def test_new_certificate():
    delete, *upgrades = blocks('Certificates')[0].splitlines()
    before = secrets()
    run(delete + ' claviger-peer')
    TAP.ok(
        SHELL.attempt(UPGRADE).returncode != 0
        and 'claviger-server' not in secrets(),
        'an upgrade fails without a secret',
    )
    TAP.like(
        run('kubectl logs job/claviger-certificates'),
        'claviger-server is missing',
        'and names it',
    )
    run('\n'.join(upgrades))
    TAP.equal(
        [name for name, data in secrets().items() if data != before[name]],
        ['claviger-peer', 'claviger-server'],
        'on request it issues those that are missing',
    )
    TAP.ok(
        all(
            soon(
                'curl -f --cacert ca.crt --connect-to ::%s https://kv.example.org/version'
                % url.removeprefix('https://')
            )
            for url in ENDPOINTS
        ),
        'the members use the new one for clients without a restart',
    )
    TAP.ok(
        soon(
            '(openssl s_client -connect claviger-0.claviger-members.kv.svc:2380 </dev/null || true) | openssl x509 >shown.crt; '
            'base64 -d <<<%s | openssl x509 | cmp - shown.crt'
            % secrets()['claviger-peer']['tls.crt']
        ),
        'and that for members',
    )


def test_encryption():
    store, upgrades = blocks('Encryption')
    generate_keys()
    run(store + upgrades)
    TAP.equal(
        sql('SELECT count(*) FROM members WHERE is_encrypted'),
        '3',
        'a running cluster is encrypted',
    )


def test_lost_volume():
    lose_volumes('claviger-2')
    TAP.ok(
        soon('kubectl logs claviger-2 | grep "already been bootstrapped"'),
        'a member with a lost volume does not start',
    )
    run(blocks('A lost volume')[0])
    wait_ready()
    TAP.equal(
        sql("SELECT value FROM keys WHERE key = '/shop/a'", 'claviger-2'),
        '1',
        'it rejoins as a new member',
    )


def test_scaling():
    pods = {get('pod/' + pod)['metadata']['uid'] for pod in PODS}
    NODE.add_volumes(1)
    grow, shrink = blocks('More or fewer members')
    # the first member may still be dialling the former address of a pod that
    # has just restarted
    assert claviger.wait_until(
        lambda: sql("SELECT count(*) FROM members WHERE state = 'ready'")
        == '3',
        240,
        step=1,
    )
    run(grow)
    TAP.equal(
        sql("SELECT value FROM keys WHERE key = '/shop/a'", 'claviger-3'),
        '1',
        'a fourth member joins',
    )
    SHELL.attempt(UPGRADE + '--set replicas=3')
    TAP.like(
        run('kubectl logs job/claviger-check'),
        'remove the last ones',
        'an upgrade does not simply stop it',
    )
    run(shrink)
    TAP.equal(sql('SELECT count(*) FROM members'), '3', 'it can be removed')
    TAP.equal(
        {get('pod/' + pod)['metadata']['uid'] for pod in PODS},
        pods,
        'the others keep running',
    )


def test_backup_and_restore():
    claim_backup_volume()
    SHELL.env['SNAPSHOT'] = re.search(
        r"saved '.*/(.*)'", run(blocks('Backup')[0])
    )[1]
    sql("PUT '/shop/a' 'later'")
    TAP.ok(
        SHELL.attempt('SNAPSHOT=missing\n' + blocks('Restore')[0]).returncode
        != 0
        and sql("SELECT value FROM keys WHERE key = '/shop/a'") == 'later',
        'a restore from a missing file stops no member',
    )
    run(blocks('Restore')[0])
    TAP.ok(
        SHELL.attempt(UPGRADE + '--set restore.snapshot=$SNAPSHOT').returncode
        != 0
        and 'set restore.revision' in run('kubectl logs job/claviger-check'),
        'a confirmation works only once',
    )
    TAP.equal(
        [
            sql("SELECT value FROM keys WHERE key = '/shop/a'", pod)
            for pod in PODS
        ],
        ['1'] * 3,
        'a snapshot is restored',
    )

    lose_volumes(*PODS)
    TAP.ok(
        all(
            soon('kubectl logs %s | grep "cannot fetch cluster info"' % pod)
            for pod in PODS
        ),
        'members that have all lost their volumes found no cluster',
    )
    run(blocks('Restore')[0])
    TAP.like(
        run(
            CLIENT
            + '--user token:$(kubectl -n shop create token web --audience claviger.kv.svc) get /shop/a'
        ),
        '\n1',
        'the snapshot brings keys and users back',
    )
    TAP.equal(
        sql('SELECT count(*) FROM members WHERE is_encrypted'),
        '3',
        'still encrypted',
    )


def test_reinstall():
    before = secrets()
    run(
        'helm get values claviger -o yaml >values.yaml; helm uninstall --wait claviger'
    )
    TAP.ok(
        soon('! kubectl get configmap claviger-state'),
        'after an uninstallation, members may found a cluster again',
    )
    install = blocks('Install')[0].strip() + ' -f values.yaml'
    TAP.ok(
        SHELL.attempt(install + ' --set restore.snapshot=$SNAPSHOT').returncode
        != 0
        and 'install without restore.snapshot'
        in run('kubectl logs job/claviger-install'),
        'an installation does not restore',
    )
    run('helm uninstall claviger\n' + install)
    TAP.like(
        run(CLIENT + '--user root:secret get /shop/a'),
        '\n1',
        'a new installation finds the volumes',
    )
    TAP.ok(secrets() == before, 'and the secrets')


def test_failed_install():
    """Also another name and uid, one small member, an intermediate CA, and
    encryption from the start."""
    NODE.add_volumes(1)
    run(
        '''helm uninstall claviger
        openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -CA ca/ca.crt -CAkey ca/ca.key \
            -subj /CN=intermediate -addext basicConstraints=critical,CA:TRUE -keyout own.key | cat - ca/ca.crt >own.crt
        kubectl create secret tls small-claviger-ca --cert own.crt --key own.key'''
    )
    values = (
        ' small contrib/helm/claviger --set replicas=1,encryption.existingSecret=claviger-keys,settings.quota_backend_bytes=64MiB'
        ' --set resources.requests.memory=256Mi,resources.limits.memory=256Mi'
        ' --set podSecurityContext.runAsUser=12345,podSecurityContext.fsGroup=54321 --set image.repository='
    )
    TAP.like(
        SHELL.attempt(
            'helm install --timeout 10s' + values + 'localhost/missing'
        ).stdout,
        'failed pre-install',
        'a wrong image',
    )
    run('helm upgrade' + values + node.REPOSITORY)
    TAP.equal(
        sql('SELECT is_encrypted FROM members', 'small-claviger-0'),
        't',
        'an upgrade completes the installation',
    )
    TAP.like(
        SHELL.attempt(
            CLIENT.replace('claviger', 'small-claviger') + 'get a'
        ).stdout,
        'user name is empty',
        'with the given CA',
    )


def test_store():
    TAP.like(
        NODE.shell.attempt('etcdctl get --rev=2 a').stdout,
        'compacted',
        'kube-apiserver has compacted its store',
    )
    TAP.like(
        NODE.shell.run('curl -s 127.0.0.1:2381/metrics'),
        '\nclaviger_permission_denied_total 0\n',
        'and was refused nothing',
    )


for test in (
    test_install,
    test_wrong_setting,
    test_rolling_upgrade,
    test_logins,
    test_breaking_permissions,
    test_new_certificate,
    test_encryption,
    test_lost_volume,
    test_scaling,
    test_backup_and_restore,
    test_reinstall,
    test_failed_install,
    test_store,
    test_traffic_policy,
):
    test()
TAP.done()
