#!/usr/bin/python3
"""The chart on a real kubelet, where Helm only renders it, with a platform's
values and backups in object storage."""
import os
import re

import yaml

from claviger.storage import s3

import images
import node
from trial import (
    CLIENT,
    NODE,
    PODS,
    SHELL,
    TAP,
    blocks,
    get,
    lose_volumes,
    run,
    secrets,
    soon,
    sql,
    wait_ready,
)

DEPLOY = blocks('From rendered manifests')[0]
# without the manual's order, as a tool that knows no hooks would do it
APPLY_AT_ONCE = ''.join(
    line
    for line in DEPLOY.splitlines(True)
    if not re.search('wait|rollout|certificates', line)
)
BALANCER = '192.0.2.5'
# a login through the node port, from the address in the first argument, after
# sending the second
LOG_IN = r"""
import socket, ssl, sys
connection = socket.create_connection(('192.0.2.1', 32379), 30, (sys.argv[1], 0))
connection.sendall(sys.argv[2].encode())
connection = ssl.create_default_context(cafile='ca.crt').wrap_socket(connection, server_hostname='localhost')
connection.sendall(b'POST /v3/auth/authenticate HTTP/1.1\r\nHost: localhost\r\nContent-Length: 27\r\n\r\n{"name":"a","password":"b"}')
print(connection.recv(12))
"""
EXTRA_CONTAINER = {
    'image': node.REPOSITORY + ':rclone',
    'securityContext': {
        'allowPrivilegeEscalation': False,
        'capabilities': {'drop': ['ALL']},
    },
    'volumeMounts': [{'name': 'shared', 'mountPath': '/shared'}],
}
VALUES = {
    'image': {'repository': node.REPOSITORY, 'tag': 'rclone'},
    'minReadySeconds': 0,
    'resources': {'requests': {'cpu': '50m'}},
    'permissions': "MANAGE ROLES LIKE 'shop'; CREATE ROLE shop;",
    'commonLabels': {'team': 'platform'},
    'commonAnnotations': {'contact': 'costs $$5 or $(NAME)'},
    'runtimeClassName': 'standard',
    'initContainers': [
        EXTRA_CONTAINER
        | {
            'name': 'prepare',
            'command': ['sh', '-c', 'echo prepared >/shared/file'],
        }
    ],
    'sidecars': [
        EXTRA_CONTAINER
        | {
            'name': 'sidecar',
            'command': ['bash', '-c', 'trap exit TERM; sleep infinity & wait'],
        }
    ],
    'extraVolumes': [{'name': 'shared', 'emptyDir': {}}],
    'extraVolumeMounts': EXTRA_CONTAINER['volumeMounts'],
    'extraEnvVarsSecret': 'late',
    'networkPolicy': {'allowExternal': False, 'allowExternalEgress': False},
    'service': {
        'type': 'NodePort',
        'nodePorts': {'client': 32379},
        'proxyProtocolFrom': [BALANCER + '/32'],
    },
} | yaml.safe_load(blocks('Backups in object storage')[2])


def deploy(script=DEPLOY, **changes):
    VALUES.update(changes)
    run('cat >values.yaml\n' + script, yaml.dump(VALUES))


def failure(job):
    """The log of a job, once it has failed."""
    return run(
        f'kubectl wait job/{job} --for condition=failed --timeout 5m >/dev/null; kubectl logs job/{job} --all-containers || true'
    )


def refusal(**changes):
    """Run the manual's script with values that are then discarded.  Returns why
    the check fails."""
    # The script would wait for the failed job until its timeout.
    script = DEPLOY.replace(
        'kubectl wait',
        'kubectl wait job/claviger-check --for condition=failed --timeout 5m; kubectl wait',
        1,
    )
    SHELL.attempt(
        'cat >values.yaml\n'
        + script.replace('complete --timeout 5m', 'complete --timeout 1s'),
        yaml.dump(VALUES | changes),
    )
    return failure('claviger-check')


def apply_except(omitted, **changes):
    """Apply these values without the objects whose KIND/NAME matches the
    pattern, and without the checks."""
    items = yaml.safe_load_all(
        run(
            'helm template claviger contrib/helm/claviger --namespace kv -f -',
            yaml.dump(VALUES | changes),
        )
    )
    run(
        'kubectl delete job --all --cascade=foreground; kubectl apply -f -',
        yaml.dump_all(
            item
            for item in items
            if item
            and not re.search(
                omitted + '|-(install|certificates|check)$',
                item['kind'] + '/' + item['metadata']['name'],
            )
        ),
    )


def values():
    return [sql("SELECT value FROM keys WHERE key = 'a'", pod) for pod in PODS]


def prepare():
    """The manual's image with rclone, whose own image is made here, and its
    secret."""
    containerfile, secret, _ = blocks('Backups in object storage')
    run(
        f'''mkdir -p rclone/usr/local/bin empty; cp {s3.RCLONE} rclone/usr/local/bin
        tar -c -C rclone . | podman import - docker.io/rclone/rclone
        podman load -i {images.ARCHIVE}; podman tag claviger {containerfile.split()[1]}
        cat >empty/Containerfile; podman build --pull-never -t {EXTRA_CONTAINER['image']} empty
        podman save {EXTRA_CONTAINER['image']} | ctr -n k8s.io images import -''',
        containerfile,
    )
    run(
        '''kubectl create namespace kv; kubectl label namespace kv pod-security.kubernetes.io/enforce=restricted
        kubectl config set-context --current --namespace kv
        kubectl create -f -''',
        yaml.dump(
            {
                'apiVersion': 'node.k8s.io/v1',
                'kind': 'RuntimeClass',
                'metadata': {'name': 'standard'},
                'handler': 'runc',
            }
        ),
    )
    run(
        'grep ^RCLONE >rclone.env\n' + secret,
        s3.start(SHELL, node.ADDRESS + ':9000'),
    )


def test_install():
    late = "kubectl create secret generic late --from-literal CLAVIGER_MAX_CONNECTIONS=77\n"
    deploy(
        DEPLOY.replace(
            'kubectl apply -f claviger.yaml\n',
            late + 'kubectl apply -f claviger.yaml\n',
        )
    )
    TAP.equal(
        sql('SELECT count(*) FROM members'),
        '3',
        'three members start, although a secret is created only after the checks',
    )
    run(blocks('Connect an application')[0].splitlines()[0])
    TAP.like(
        SHELL.attempt(CLIENT + 'get a').stdout,
        'user name is empty',
        'authentication is on',
    )
    TAP.equal(
        sql("SELECT name FROM roles WHERE name = 'shop'"),
        'shop',
        'the permissions are applied without a console on the service',
    )
    TAP.equal(
        run(
            'kubectl exec claviger-0 -- sh -c "cat /shared/file; printenv CLAVIGER_MAX_CONNECTIONS"'
        ).split(),
        ['prepared', '77'],
        'a member has its init container, volume and environment',
    )
    created = [
        get(what)['metadata']
        for what in ('secret/claviger-ca', 'configmap/claviger-state')
    ]
    TAP.equal(
        [(item['labels'], item['annotations']) for item in created],
        [(VALUES['commonLabels'], VALUES['commonAnnotations'])] * 2,
        'the objects that the jobs create have the common labels and annotations',
    )


def test_repetition():
    identities = lambda: [
        secrets(),
        [get('pod/' + pod)['metadata']['uid'] for pod in PODS],
    ]
    before = identities()
    deploy()
    TAP.ok(
        identities() == before,
        'applying the same values again replaces no secret and no member',
    )
    TAP.like(
        refusal(settings={'max_conections': 5}),
        'max_conections',
        'the check rejects a misspelt setting',
    )


def test_outside():
    TAP.equal(
        [port['port'] for port in get('service/claviger')['spec']['ports']],
        [2379],
        'the node port publishes only the client port',
    )
    # kube-proxy rewrites the source of the node's own connections, so these
    # come from another host.
    run(
        f'''ip netns add outside; ip link add uplink type veth peer name eth0 netns outside
        ip address add 192.0.2.1/24 dev uplink; ip link set uplink up
        ip -n outside address add {BALANCER}/24 dev eth0; ip -n outside address add 192.0.2.6/24 dev eth0
        ip -n outside link set eth0 up'''
    )

    header = 'PROXY TCP4 203.0.113.9 192.0.2.1 1234 2379\r\n'
    attempt = lambda source, prefix: SHELL.attempt(
        'ip netns exec outside python3 - %s "%s"' % (source, prefix), LOG_IN
    ).stdout
    audited = lambda address: soon(
        'kubectl logs -l app.kubernetes.io/component=member --tail 100 | grep \'^{"seq".*%s\''
        % address
    )
    TAP.ok(
        'HTTP/1.1' in attempt(BALANCER, header) and audited('203.0.113.9'),
        "the audit log has the address in the balancer's header",
    )
    TAP.ok(
        'HTTP/1.1' in attempt('192.0.2.6', '') and audited('192.0.2.6'),
        'a client that connects directly keeps its address',
    )
    TAP.like(
        attempt('192.0.2.6', header),
        'ssl.SSL|ConnectionReset',
        'only the balancer may send a header',
    )


def test_backup():
    sql("PUT 'a' 'saved'")
    backup = ''.join(blocks('Backup')[0].splitlines(True)[1:])
    SHELL.env['SNAPSHOT'] = re.search(r"uploaded '.*/(.*)'", run(backup))[1]
    TAP.equal(
        os.listdir(SHELL.path('s3/backups/claviger')),
        [SHELL.env['SNAPSHOT']],
        'the backup job uploads its snapshot',
    )
    run(
        '''kubectl create job refused --from cronjob/claviger-backup --dry-run=client -o yaml |
        kubectl set env --local -f - -o yaml RCLONE_CONFIG_STORE_SECRET_ACCESS_KEY=wrong | kubectl create -f -'''
    )
    TAP.like(
        failure('refused'),
        'the upload command failed',
        'a failed upload fails the backup job',
    )


def test_restore():
    sql("PUT 'a' 'later'")
    restore = {'snapshot': SHELL.env['SNAPSHOT'], 'revision': 1798000000}
    TAP.like(
        refusal(restore=restore | {'snapshot': 'missing'}),
        'downloaded.*No such file',
        'the check rejects a restore from a missing object',
    )
    TAP.equal(
        (get('statefulset/claviger')['spec']['replicas'], values()),
        (3, ['later'] * 3),
        'the script then stops no member',
    )

    partial = restore | {'revision': 1797999999}
    apply_except('StatefulSet|restore-[12]', restore=partial)
    TAP.like(
        failure('claviger-restore-0'),
        'has not been stopped for this restore',
        'a restore job does nothing while the members run',
    )
    apply_except('restore-[12]', restore=partial)
    run(
        'kubectl wait job/claviger-restore-0 --for condition=complete --timeout 5m'
    )
    TAP.like(
        refusal(),
        'has not been completed',
        'the check rejects the end of a restore that has replaced one of three volumes',
    )
    deploy(APPLY_AT_ONCE)
    TAP.ok(
        all(
            soon('kubectl logs %s | grep "has not been completed"' % pod)
            for pod in PODS
        ),
        'no member starts on such volumes even if the check is ignored',
    )

    deploy(restore=restore)
    deploy()
    TAP.like(
        run('kubectl logs job/claviger-restore-0'),
        'already been performed',
        'applying a restore again does not repeat it',
    )
    deploy(restore={})
    TAP.equal(
        values(), ['saved'] * 3, 'a snapshot is restored from object storage'
    )

    sql("PUT 'a' 'newest'")
    TAP.like(
        refusal(restore=restore),
        'set restore.revision above 1798000000',
        'the check rejects the values of an earlier restore',
    )
    deploy(APPLY_AT_ONCE, restore=restore)
    TAP.ok(
        all(
            'set restore.revision above' in failure('claviger-restore-%d' % i)
            for i in range(3)
        ),
        'the restore jobs reject the values of an earlier restore even if the check is ignored',
    )
    deploy(restore={})
    TAP.equal(
        values(), ['newest'] * 3, 'the rejected restore has left the data alone'
    )


def test_lost_volumes():
    lose_volumes(*PODS)
    deploy(APPLY_AT_ONCE)
    TAP.ok(
        all(
            soon('kubectl logs %s | grep "cannot fetch cluster info"' % pod)
            for pod in PODS
        ),
        'members that have all lost their volumes found no cluster when the manifests are applied again',
    )
    deploy(restore={'snapshot': SHELL.env['SNAPSHOT'], 'revision': 1798000001})
    deploy(restore={})
    TAP.equal(
        values(), ['saved'] * 3, 'object storage alone brings the cluster back'
    )


def test_install_at_once():
    run(
        'kubectl delete -f claviger.yaml --ignore-not-found; kubectl delete pvc --all; kubectl delete secret --field-selector type=kubernetes.io/tls'
    )
    NODE.add_volumes(1)
    deploy(APPLY_AT_ONCE, replicas=1, service={})
    run(
        'kubectl wait job/claviger-{install,certificates,check,permissions} --for condition=complete --timeout 10m'
    )
    wait_ready()
    TAP.equal(
        sql(
            "SELECT (SELECT count(*) FROM keys), name FROM roles WHERE name = 'shop'"
        ),
        '0|shop',
        'after the release is deleted, a single "kubectl apply" installs a new cluster',
    )


prepare()
for test in (
    test_install,
    test_repetition,
    test_outside,
    test_backup,
    test_restore,
    test_lost_volumes,
    test_install_at_once,
):
    test()
TAP.done()
