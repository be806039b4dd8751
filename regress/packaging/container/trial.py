"""What the trials of the chart share.  Importing this module builds the image,
runs the test again in its own namespaces, and starts a node there with three
volumes and a copy of the chart."""

import json
import re
import sys

import claviger
from claviger.deployment import document
from claviger.storage import s3
from claviger.workload import goclient

import images
import node

if not images.IS_INSIDE:
    node.install()
    s3.install()
    if problem := goclient.build():
        sys.exit(problem)
    images.build()
    images.run_inside()

TAP = claviger.Tap()
NODE = node.Node()
SHELL = document.Shell(
    KUBECONFIG=NODE.shell.path('kubeconfig'),
    HOME=NODE.shell.dir,
    no_proxy='*',
    NO_PROXY='*',
)
PODS = ['claviger-%d' % i for i in range(3)]
ENDPOINTS = ['https://%s.claviger-members.kv.svc:2379' % pod for pod in PODS]
CLIENT = 'etcdctl --endpoints https://claviger.kv.svc:2379 --cacert ca.crt '


def blocks(heading):
    return document.blocks('administration/kubernetes.md', heading)


def run(commands, stdin=''):
    try:
        # kubectl exec sometimes warns of a message that arrives before it has
        # set up its streams
        return re.sub(
            r'(?m)^E\d{4} .* websocket\.go:\d+\] Unknown stream id .*\n',
            '',
            SHELL.run(commands, stdin),
        )
    except RuntimeError:
        print(
            SHELL.attempt(
                'kubectl get pods -A; kubectl events -A | tail; kubectl -n kv logs -l app.kubernetes.io/name=claviger '
                '--prefix --tail 8'
            ).stdout,
            file=sys.stderr,
        )
        raise


def soon(commands):
    return claviger.wait_until(
        lambda: SHELL.attempt(commands).returncode == 0, 240, step=1
    )


def sql(statement, pod=PODS[0]):
    return run('kubectl exec -i %s -- clavsql -At' % pod, statement).strip()


def get(what):
    return json.loads(run('kubectl get -o json ' + what))


def secrets():
    return {
        item['metadata']['name']: item['data']
        for item in get('secrets --field-selector type=kubernetes.io/tls')[
            'items'
        ]
    }


def wait_ready():
    run('kubectl rollout status statefulset/claviger --timeout 5m')


def generate_keys():
    """Write master.key and recovery.pub."""
    run(
        re.search(
            r'^\(umask 077; openssl rand -hex 32 >master.key.*?(?=^```)',
            document.read('administration/encryption.md'),
            re.M | re.S,
        )[0]
    )


def claim_backup_volume():
    """Create the claim "snapshots", and a volume for it."""
    NODE.add_volumes(1)
    run(
        'kubectl create -f -',
        json.dumps(
            {
                'apiVersion': 'v1',
                'kind': 'PersistentVolumeClaim',
                'metadata': {'name': 'snapshots'},
                'spec': {
                    'accessModes': ['ReadWriteOnce'],
                    'resources': {'requests': {'storage': '1Gi'}},
                },
            }
        ),
    )


def lose_volumes(*pods):
    """kubectl's own wait can last forever if a pod of the same name has already
    taken the place of the deleted one."""
    NODE.add_volumes(len(pods))
    old = {get('pod ' + pod)['metadata']['uid'] for pod in pods}
    run(
        'kubectl delete --wait=false %s; kubectl delete --wait=false pod %s'
        % (' '.join('pvc/data-' + pod for pod in pods), ' '.join(pods))
    )
    are_gone = lambda: old.isdisjoint(
        pod['metadata']['uid'] for pod in get('pods')['items']
    )
    assert claviger.wait_until(are_gone, 240, step=1)


run('mkdir contrib; cp -r %s/contrib/helm contrib' % claviger.TOP)
RELEASE = re.search(r'claviger (\S+)', run('claviger --version'))[1]
NODE.tag_image(RELEASE)
NODE.add_volumes(3)
