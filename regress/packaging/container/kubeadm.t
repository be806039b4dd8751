#!/usr/bin/python3
"""The patch of doc/administration/kubernetes.md, applied by kubeadm and run as
a static pod by a kubelet without a control plane."""
import json
import re

import claviger
from claviger.deployment import document

import images
import node

if not images.IS_INSIDE:
    node.install()
    images.build()
    images.run_inside()

TAP = claviger.Tap()
MACHINE = node.Machine()
SHELL = MACHINE.shell
PATCH, REGENERATE = document.blocks(
    'administration/kubernetes.md', 'With kubeadm'
)
PKI = '/etc/kubernetes/pki'
CLIENT = f'etcdctl --cacert {PKI}/etcd/ca.crt --cert {PKI}/apiserver-etcd-client.crt --key {PKI}/apiserver-etcd-client.key '
LOGS = 'cat /var/log/pods/kube-system_etcd*/etcd/*.log'
# Without a version, kubeadm asks the Internet for one.
CONFIG = {
    'apiVersion': 'kubeadm.k8s.io/v1beta4',
    'kind': 'ClusterConfiguration',
    'kubernetesVersion': SHELL.run('kubeadm version -o short').strip(),
    'etcd': {'local': {'imageRepository': 'localhost', 'imageTag': '3.4.0'}},
}


def is_ready():
    """Does the kubelet report that Claviger's pod has passed its startup and
    readiness probes?"""
    done = SHELL.attempt(f'curl -sfk https://{node.ADDRESS}:10250/pods')
    return done.returncode == 0 and any(
        node.REPOSITORY in pod['spec']['containers'][0]['image']
        and status['ready']
        for pod in json.loads(done.stdout)['items'] or []
        for status in pod['status'].get('containerStatuses', [])
    )


def check_ready(name):
    TAP.ok(
        claviger.wait_until(is_ready, 180, step=1),
        name,
        SHELL.attempt('tail kubelet.log; ' + LOGS).stdout,
    )


def prepare():
    """kubeadm's files go to an overlay of /etc.  Debian's etcd stands in for
    the image of etcd."""
    SHELL.run(
        '''mkdir /run/etc /run/work; cp /etc/hosts /etc/resolv.conf /run/etc
        mount -t overlay etc -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
        cat >kubeadm.json
        for name in etcd-ca etcd-server etcd-peer apiserver-etcd-client; do
            kubeadm init phase certs $name --config kubeadm.json
        done
        etcd=$(command -v etcd)
        tar -c -h $etcd $(ldd $etcd | grep -o '/[^ ]*') | podman import -c "ENV PATH=${etcd%/*}" - localhost/etcd:3.4.0
        podman save localhost/etcd:3.4.0 | ctr -n k8s.io images import -''',
        json.dumps(CONFIG),
    )
    SHELL.run(PATCH)
    MACHINE.tag_image(re.search(node.REPOSITORY + r':([\d.]+)', PATCH)[1])
    MACHINE.launch_kubelet(
        '--pod-manifest-path=/etc/kubernetes/manifests --authentication-token-webhook=false'
    )


def run_claviger():
    SHELL.run(REGENERATE)


def run_etcd():
    """The manifest without the patch.  etcd 3.4 lacks these flags."""
    SHELL.run(
        '''kubeadm init phase etcd local --config kubeadm.json
        sed -i -E '/--(feature-gates|watch-progress)/d' /etc/kubernetes/manifests/etcd.yaml'''
    )


def check_regenerated(kind, error):
    run_etcd()
    TAP.ok(
        claviger.wait_until(
            lambda: error in SHELL.attempt(LOGS).stdout, 180, step=1
        ),
        'without the patch, etcd refuses ' + kind,
        SHELL.attempt(LOGS).stdout,
    )
    run_claviger()
    check_ready('with the patch, the pod is ready again on ' + kind)
    TAP.equal(
        SHELL.run(CLIENT + 'get --print-value-only /registry/a'),
        'kept\n',
        'the key is still in ' + kind,
    )


def test_new_cluster():
    run_claviger()
    check_ready("the patched pod passes kubeadm's probes")
    TAP.equal(
        SHELL.run(CLIENT + 'put /registry/a kept'),
        'OK\n',
        "kube-apiserver's certificate can write",
    )
    log = SHELL.run(LOGS)
    TAP.like(
        log, 'memory budget of 4096 MiB', 'the patch sets the memory limit'
    )
    TAP.ok(
        "the raft worker's sandbox is on" in log
        and not re.search('(?i)seccomp|landlock', log),
        'the sandboxes work for root without capabilities',
        log,
    )
    check_regenerated('a new directory', 'not a directory')


def test_import():
    SHELL.run('rm /etc/kubernetes/manifests/etcd.yaml')
    MACHINE.await_success('! pgrep -x claviger', 'kubelet.log')
    SHELL.run('rm -r /var/lib/etcd')
    run_etcd()
    MACHINE.await_success(CLIENT + 'put /registry/a kept', 'kubelet.log')
    run_claviger()
    check_ready('the patched pod replaces a running etcd')
    check_regenerated(
        'an imported directory', 'member and proxy directories exist'
    )


prepare()
test_new_cluster()
test_import()
TAP.done()
