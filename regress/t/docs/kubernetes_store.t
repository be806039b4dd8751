#!/usr/bin/python3
"""The recipes of doc/administration/kubernetes.md for the store of
kube-apiserver, as far as they need no container.
regress/packaging/container/kubeadm.t runs the patch with kubeadm and a
kubelet."""
import functools
import os
import re

import yaml

import claviger
from claviger.deployment import document
from claviger.deployment.migration import connect, login, save

TAP = claviger.Tap()
SHELL = document.Shell()
FLAGS = '''--name=node --data-dir={data} --cert-file={pki}/server.crt --key-file={pki}/server.key --client-cert-auth=true
    --trusted-ca-file={pki}/ca.crt --peer-cert-file={pki}/peer.crt --peer-key-file={pki}/peer.key --peer-client-cert-auth=true
    --peer-trusted-ca-file={pki}/ca.crt --listen-client-urls={url} --advertise-client-urls={url} --listen-metrics-urls={probes}
    --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --initial-cluster=node={peer}'''


def patched(container):
    """Apply the manual's patch to a pod with this container."""
    SHELL.run(
        document.blocks('administration/kubernetes.md', 'With kubeadm')[
            0
        ].replace('/etc/kubernetes/', '')
    )
    pod = {'spec': {'containers': [container]}}
    index = lambda node, name: int(name) if isinstance(node, list) else name
    for change in yaml.safe_load(open(SHELL.path('patches/etcd+json.yaml'))):
        *path, last = change['path'].split('/')[1:]
        parent = functools.reduce(
            lambda node, name: node[index(node, name)], path, pod
        )
        is_present = last != '-' if isinstance(parent, list) else last in parent
        assert change['op'] == ('replace' if is_present else 'add'), change
        if last == '-':
            parent.append(change['value'])
        else:
            parent[index(parent, last)] = change['value']
    return container


def test_patch():
    server = claviger.Server(scheme='https')
    probes = 'http://127.0.0.1:%d' % claviger.free_port()
    claviger.make_certificates(SHELL.dir, 'peer', 'client')
    flags = FLAGS.format(
        data=server.data,
        pki=SHELL.dir,
        url=server.url,
        probes=probes,
        peer='https://127.0.0.1:%d' % claviger.free_port(),
    ).split()
    container = patched({'image': 'etcd', 'command': ['etcd', *flags]})
    version = SHELL.run('claviger --version')
    TAP.ok(
        container['image'].split(':')[1] in version.split(),
        'the patch names the image of this release',
        version,
    )
    security = container['securityContext']
    TAP.equal(
        (security['runAsUser'], security['capabilities']),
        (0, {'drop': ['ALL']}),
        "the patch runs the server as the owner of kubeadm's keys, without capabilities",
    )
    # other users have no capabilities anyway
    prefix = ['setpriv', '--no-new-privs'] + [
        '--bounding-set=-all',
        '--inh-caps=-all',
    ] * (os.geteuid() == 0)
    server.env['PATH'], server.command = (
        SHELL.env['PATH'],
        lambda: prefix + container['command'],
    )
    server.start()
    TAP.equal(
        [
            SHELL.attempt('curl -sSf --noproxy "*" ' + probes + path).returncode
            for path in ('/livez', '/readyz')
        ],
        [0, 0],
        "the patched command passes kubeadm's probes",
    )
    tls = (
        '--cacert',
        SHELL.path('ca.crt'),
        '--cert',
        SHELL.path('client.crt'),
        '--key',
        SHELL.path('client.key'),
    )
    TAP.equal(
        server.etcdctl(*tls, 'put', '/registry/a', '1'),
        (0, 'OK\n'),
        'the patched command serves a client with a certificate',
    )
    server.stop()


def test_audit():
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + re.findall(
            r'`(--watch-progress\S*)`',
            document.read('administration/kubernetes.md'),
        )
    )
    path = server.dir + '/audit'
    recipe = 'modules = "audit_log file=%s %s";\n' % (
        path,
        document.blocks('administration/kubernetes.md', 'The audit log')[
            0
        ].strip(),
    )
    initial = re.search(
        r' only=([a-z,]+)',
        open(claviger.TOP + '/src/frontend/ctl/ctl_memberpolicy.c').read(),
    )[1].split(',')
    TAP.equal(
        re.search('only=([a-z,]+)', recipe)[1].split(','),
        [name for name in initial if name != 'writes'],
        'the recipe keeps the classes of clav_ctl init, except for writes',
    )
    server.start()
    claviger.reload(server, conf=recipe.replace('only=', 'only=writes,'))
    assert (
        server.etcdctl('user', 'add', 'root:pw')[0] == 0
        and server.etcdctl('auth', 'enable')[0] == 0
    )
    events = lambda: claviger.read_audit(path)

    def recorded(name):
        """The calls that the log has for one round of requests, which ends with
        the creation of this role."""
        start = len(events())
        root = login(server, 'root', 'pw')
        root.call(
            'KV/Compact',
            revision=root.put(b'/registry/a').header.revision,
        )
        assert claviger.error_of(lambda: connect(server).put(b'/registry/a'))
        save(server, 'root:pw')
        root.call('Auth/RoleAdd', name=name)
        want = {'Auth/Authenticate', 'Maintenance/Snapshot', 'Auth/RoleAdd'}
        claviger.wait_until(
            lambda: want <= {event['rpc'] for event in events()[start:]}, 60
        )
        return {
            (event['class'], event['rpc'])
            for event in events()[start:]
            if event['rpc'] in want or 'KV/' in event['rpc']
        }

    others = {
        ('logins', 'Auth/Authenticate'),
        ('denied', 'KV/Put'),
        ('reads', 'Maintenance/Snapshot'),
        ('auth', 'Auth/RoleAdd'),
    }
    TAP.equal(
        recorded('before'),
        others | {('writes', 'KV/Put'), ('writes', 'KV/Compact')},
        'writes are audited at first',
    )
    claviger.reload(server, conf=recipe)
    TAP.equal(
        recorded('after'),
        others,
        'after a reload with the recipe, only the writes are missing from the audit log',
    )
    server.stop()


test_patch()
test_audit()
TAP.done()
