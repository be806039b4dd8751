"""A Kubernetes cluster of one node, whose store is Claviger.  It must run
within images.run_inside()."""

import json

import claviger
from claviger.deployment import document
from claviger.harness import conda

import images

ADDRESS = '10.244.0.1'
REPOSITORY = 'registry.example.org/claviger'

CONTAINERD = '''version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/run/cni-config"}
'''
NETWORK = {
    'cniVersion': '0.4.0',
    'name': 'pods',
    'plugins': [
        {
            'type': 'bridge',
            'bridge': 'pods',
            'hairpinMode': True,
            'ipam': {
                'type': 'host-local',
                'subnet': '10.244.0.0/24',
                'gateway': ADDRESS,
                'routes': [{'dst': '0.0.0.0/0'}],
            },
        }
    ],
}
KUBELET = {
    'apiVersion': 'kubelet.config.k8s.io/v1beta1',
    'kind': 'KubeletConfiguration',
    'containerRuntimeEndpoint': 'unix:///run/containerd/containerd.sock',
    'clusterDNS': [ADDRESS],
    'clusterDomain': 'cluster.local',
    'resolvConf': '',
    'authentication': {'anonymous': {'enabled': True}},
    'authorization': {'mode': 'AlwaysAllow'},
    'cgroupsPerQOS': False,
    'enforceNodeAllocatable': [],
    'failCgroupV1': False,
    'failSwapOn': False,
    'oomScoreAdj': 0,
    # There is no registry to fetch an image from again.
    'imageGCHighThresholdPercent': 100,
    'evictionHard': {'memory.available': '1Mi'},
    'syncFrequency': '3s',
    'volumePluginDir': '/run/volume-plugins',
}
COREFILE = (
    '''.:53 {
    bind %s
    kubernetes cluster.local {
        kubeconfig kubeconfig
    }
}'''
    % ADDRESS
)
# The kubelet sets these for the whole machine, so it gets plain files instead.
SYSCTLS = 'vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes'


def install():
    for program, package in (
        ('kube-apiserver', 'kubernetes-server'),
        ('kubelet', 'kubernetes-node'),
        ('kubectl', 'kubernetes-client'),
        ('helm', 'kubernetes-helm'),
        ('coredns', 'coredns'),
    ):
        conda.provide(program, package)


class Machine:
    """A host with containerd and the image, on which a kubelet can be started."""

    def __init__(self):
        self.shell = document.Shell(
            ETCDCTL_ENDPOINTS='https://localhost:2379',
            no_proxy='*',
            NO_PROXY='*',
            CLAVIGER_LISTEN_METRICS_URLS='http://127.0.0.1:2381',
        )
        self.shell.env.update(
            KUBECONFIG=self.shell.path('kubeconfig'), HOME=self.shell.dir
        )
        self.shell.run(
            f'''ip link add pods type bridge; ip address add {ADDRESS}/24 dev pods; ip link set pods up
            ip route add default dev pods; echo 1 >/proc/sys/net/ipv4/ip_forward'''
        )
        self._start_runtime()

    def await_success(self, commands, log):
        if not claviger.wait_until(
            lambda: self.shell.attempt(commands).returncode == 0, 180, step=0.5
        ):
            raise RuntimeError(
                self.shell.attempt(commands).stdout
                + self.shell.run('tail -n 30 ' + log)
            )

    def _start_runtime(self):
        self.shell.run(
            'mkdir /run/cni-config; cat >/run/cni-config/pods.conflist',
            json.dumps(NETWORK),
        )
        self.shell.run(
            'cat >containerd.toml; containerd -c containerd.toml >containerd.log 2>&1 &',
            CONTAINERD,
        )
        self.await_success('ctr version', 'containerd.log')
        # The process that holds the namespaces of a pod is catatonit, which is
        # linked statically.
        self.shell.run(
            f'''tar -c -h -C /usr/bin catatonit |
                podman import -c 'ENTRYPOINT ["/catatonit", "-P"]' - localhost/pause:1
            podman save localhost/pause:1 | ctr -n k8s.io images import -
            ctr -n k8s.io images import {images.ARCHIVE}'''
        )

    def tag_image(self, tag, source='latest'):
        self.shell.run(
            f'ctr -n k8s.io images tag localhost/claviger:{source} {REPOSITORY}:{tag}'
        )

    def launch_kubelet(self, flags):
        self.shell.run(
            f'''cat >kubelet.json
            for name in {SYSCTLS}; do
                copy=$(mktemp); cat /proc/sys/$name >$copy; mount --bind $copy /proc/sys/$name
            done
            kubelet --config=kubelet.json {flags} --node-ip={ADDRESS} >kubelet.log 2>&1 &''',
            json.dumps(KUBELET),
        )


class Node(Machine):
    """`shell` has kubectl, as an administrator, and etcdctl for the store."""

    def __init__(self):
        super().__init__()
        self._start_control_plane()
        self._start_kubelet()
        self.volumes = 0

    def add_volumes(self, count):
        """Empty volumes, for which claims can wait.  Each is a directory whose
        path is in spec.local."""
        for self.volumes in range(self.volumes + 1, self.volumes + 1 + count):
            path = self.shell.path('volume-%d' % self.volumes)
            here = {
                'matchExpressions': [
                    {'key': 'kubernetes.io/hostname', 'operator': 'Exists'}
                ]
            }
            self.shell.run(
                f'mkdir {path}; kubectl create -f -',
                json.dumps(
                    {
                        'apiVersion': 'v1',
                        'kind': 'PersistentVolume',
                        'metadata': {'name': 'volume-%d' % self.volumes},
                        'spec': {
                            'capacity': {'storage': '8Gi'},
                            'accessModes': ['ReadWriteOnce'],
                            'local': {'path': path},
                            'nodeAffinity': {
                                'required': {'nodeSelectorTerms': [here]}
                            },
                        },
                    }
                ),
            )

    def _start_control_plane(self):
        document.start_with_certificates(self.shell)
        certificate, flags = document.blocks(
            'administration/kubernetes.md', 'The store of kube-apiserver'
        )
        self.shell.run(
            document.blocks('access/authorization.md', 'Kubernetes')[0]
            + certificate
            + f'''
            issue ca api serverAuth IP:{ADDRESS},DNS:kubernetes.default.svc
            echo secret,admin,1,system:masters >tokens
            kube-apiserver {' '.join(flags.split())} --etcd-compaction-interval=10s --advertise-address={ADDRESS} \
                --token-auth-file=tokens --authorization-mode=RBAC --service-cluster-ip-range=10.245.0.0/24 \
                --tls-cert-file=ca/api.crt --tls-private-key-file=ca/api.key --kubelet-preferred-address-types=InternalIP \
                --service-account-key-file=ca/api.crt --service-account-signing-key-file=ca/api.key \
                --service-account-issuer=https://issuer.example.org >apiserver.log 2>&1 &
            kubectl config set-cluster test --server=https://{ADDRESS}:6443 --certificate-authority=ca/ca.crt --embed-certs
            kubectl config set-credentials admin --token=secret
            kubectl config set-context test --cluster=test --user=admin
            kubectl config use-context test'''
        )
        self.await_success('kubectl get --raw /readyz', 'apiserver.log')
        self.shell.run(
            f'''kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --root-ca-file=ca/ca.crt \
                --service-account-private-key-file=ca/api.key --flex-volume-plugin-dir=/run/volume-plugins \
                --pvclaimbinder-sync-period=2s >controller.log 2>&1 &
            kube-scheduler --kubeconfig=kubeconfig --leader-elect=false >scheduler.log 2>&1 &
            cat >Corefile; coredns >coredns.log 2>&1 &
            printf 'nameserver {ADDRESS}\\nsearch cluster.local\\n' >/etc/resolv.conf''',
            COREFILE,
        )

    def _start_kubelet(self):
        self.launch_kubelet('--kubeconfig=kubeconfig')
        self.await_success(
            'kubectl wait node/node --for condition=Ready --timeout 1s',
            'kubelet.log',
        )
        self.shell.run(
            '''kube-proxy --kubeconfig=kubeconfig --conntrack-max-per-core=0 --oom-score-adj=0 \
            --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 >proxy.log 2>&1 &'''
        )
        self.await_success(
            'curl -m 2 --cacert ca/ca.crt https://kubernetes.default.svc/',
            'proxy.log coredns.log',
        )
