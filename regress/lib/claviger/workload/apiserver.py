"""kube-apiserver, without the rest of Kubernetes."""

PACKAGES = ['kubernetes-server', 'kubernetes-client']
TOKEN = 'secret'


def prepare(shell, urls, port, compaction_interval):
    """Returns the command line, and gives the document.Shell the function k,
    which runs kubectl as an administrator.  The shell's directory must have the
    results of make_certificates() for the user kube."""
    shell.run('echo %s,admin,1,system:masters >tokens' % TOKEN)
    shell.preamble = (
        'k() { kubectl --kubeconfig=/dev/null --cache-dir=cache --server=https://127.0.0.1:%d '
        '--certificate-authority=ca.crt --token=%s "$@"; }\n' % (port, TOKEN)
    )
    return '''kube-apiserver --etcd-servers=%s --etcd-cafile=ca.crt --etcd-certfile=kube.crt --etcd-keyfile=kube.key
        --etcd-compaction-interval=%s --bind-address=127.0.0.1 --secure-port=%d --advertise-address=10.0.0.1
        --tls-cert-file=server.crt --tls-private-key-file=server.key --token-auth-file=tokens --authorization-mode=RBAC
        --service-account-key-file=server.crt --service-account-signing-key-file=server.key
        --service-account-issuer=https://test --service-cluster-ip-range=10.1.0.0/24''' % (
        ','.join(urls),
        compaction_interval,
        port,
    )
