#!/usr/bin/python3
"""What the chart renders, without a cluster: for Argo CD, as a sub-chart, and
with the values that platforms require.  The scripts of its pods run here too,
with stand-ins for the API server and the programs."""
import collections
import glob
import json
import os
import re
import shutil
import subprocess

import yaml

import claviger
from claviger.deployment import document
from claviger.harness import conda
from claviger.server import releases

conda.provide('helm', 'kubernetes-helm')
TAP = claviger.Tap()
SHELL = document.Shell()
CHART = os.path.join(claviger.TOP, 'contrib/helm/claviger')
IMAGE = {'image': {'repository': 'example'}}
BACKUP = {
    'existingClaim': 'snapshots',
    'uploadCommand': 'up "$1"',
    'downloadCommand': 'down "$1" "$2"',
    'extraEnvVarsSecret': 'bucket',
}
RESTORE = {'restore': {'snapshot': 'a.snap', 'revision': 1798000000}}
# These values make the chart render every kind of object.
FULL = {
    'backup': BACKUP,
    'serviceMonitor': {'enabled': True},
    'networkPolicy': {'allowExternalEgress': False},
    'serviceAccountLogin': {'enabled': True},
    'encryption': {'existingSecret': 'keys'},
}
VARIANTS = [FULL, FULL | RESTORE, FULL | {'tls': {'source': 'cert-manager'}}]
EXTRAS = {
    'extraEnvVars': [
        {
            'name': 'A',
            'valueFrom': {'secretKeyRef': {'name': 'extra', 'key': 'a'}},
        }
    ],
    'extraEnvVarsCM': 'extra',
    'extraEnvVarsSecret': 'extra',
    'extraVolumes': [
        {'name': 'a', 'secret': {'secretName': 'extra'}},
        {
            'name': 'b',
            'projected': {'sources': [{'secret': {'name': 'extra'}}]},
        },
    ],
    'extraVolumeMounts': [{'name': 'a', 'mountPath': '/a'}],
    'initContainers': [
        {'name': 'first', 'envFrom': [{'secretRef': {'name': 'extra'}}]}
    ],
    'sidecars': [{'name': 'beside'}],
}

# These functions replace programs, except for "exec".  The file state.WRITER
# contains the keys that one writer has in the state.
STAND_INS = r'''
curl() {
    if [[ $* =~ fieldManager=claviger-([-a-z0-9]+) ]]; then
        sed -z 's/.*"data": //; s/, "metadata".*//' request >state.${BASH_REMATCH[1]}; cat state.* >response
    elif [[ $* = */apis/apps/v1/*/statefulsets/* ]]; then cat statefulset >response
    else echo '"uid": "1"' >response; fi
    echo 200
}
clav_restore() { echo restored; [ ! -e broken ]; }
claviger() { :; }; clavsql() { :; }; etcdctl() { :; }; sleep() { :; }
'''


def helm(values, release='kv', chart=CHART, options=()):
    return subprocess.run(
        [
            'helm',
            'template',
            release,
            chart,
            '--kube-version=1.33.0',
            '-f',
            '-',
            *options,
        ],
        input=yaml.dump(IMAGE | values),
        capture_output=True,
        text=True,
    )


def render(*arguments, **keywords):
    done = helm(*arguments, **keywords)
    if done.returncode != 0:
        raise RuntimeError(done.stderr)
    return [
        item for item in yaml.load_all(done.stdout, yaml.CSafeLoader) if item
    ]


def render_variants(values):
    return [item for variant in VARIANTS for item in render(variant | values)]


def name(item):
    return '%s/%s' % (item['kind'], item['metadata']['name'])


def find(items, wanted):
    return next(item for item in items if name(item) == wanted)


def pods(items):
    """The pod templates among these objects, by their component."""
    specs = [
        item['spec'].get('jobTemplate', item)['spec']
        for item in items
        if item['kind'] in ('StatefulSet', 'Job', 'CronJob')
    ]
    return {
        spec['template']['metadata']['labels'][
            'app.kubernetes.io/component'
        ]: spec['template']
        for spec in specs
    }


def references(tree):
    """The references to secrets and ConfigMaps in a part of a pod."""
    for key, value in (
        tree.items()
        if isinstance(tree, dict)
        else (enumerate(tree) if isinstance(tree, list) else ())
    ):
        if re.fullmatch('(secret|configMap)((Key)?Ref)?', str(key)):
            yield value
        yield from references(value)


def wave(item):
    return int(
        item['metadata']['annotations'].get('argocd.argoproj.io/sync-wave', 0)
    )


class Release:
    """Runs the commands of the chart's pods in a directory."""

    def __init__(self):
        self.shell = document.Shell()
        self.shell.run(
            """mkdir -p bin etc/claviger/{root,server,peer}; touch token namespace etc/claviger/{root,server,peer}/{ca,tls}.crt
            echo echo started >bin/claviger; echo echo restored >bin/clav_restore; chmod +x bin/*"""
        )

    def write(self, file, content):
        with open(self.shell.path(file), 'w') as out:
            json.dump(content, out)

    def apply(self, values, running=0):
        """Render these values, and let the StatefulSet have this many pods."""
        self.items = render({'backup': BACKUP} | values)
        self.write(
            'statefulset',
            next(item for item in self.items if item['kind'] == 'StatefulSet')
            | {'status': {'replicas': running}},
        )
        return self

    def run(self, suffix):
        """The status and the output of the pod of the object whose name ends
        with this suffix, as one string."""
        item = next(
            item
            for item in self.items
            if item['kind'] in ('Job', 'StatefulSet')
            and name(item).endswith(suffix)
        )
        container = item['spec']['template']['spec']['containers'][0]
        maps = {
            'kv-claviger-config': {'claviger.conf': 'a'},
            'kv-claviger-state': {},
        }
        for path in glob.glob(self.shell.path('state.*')):
            maps['kv-claviger-state'] |= json.load(open(path))
        local = (
            lambda text: re.sub(
                '/var/run/secrets/kubernetes.io/serviceaccount|/tmp',
                '.',
                text.replace('$$', '$'),
            )
            .replace('/etc/', 'etc/')
            .replace(
                '/var/lib/claviger/',
                'volume' + (suffix if suffix != 'claviger' else '-restore-0'),
            )
        )
        env = {'PATH': self.shell.path('bin') + ':/usr/bin:/bin'}
        for variable in container['env']:
            if 'value' in variable:
                env[variable['name']] = local(variable['value'])
            elif (
                source := variable['valueFrom'].get('configMapKeyRef')
            ) and source['key'] in maps.get(source['name'], {}):
                env[variable['name']] = maps[source['name']][source['key']]
        shell, option, script, *rest = container['command'] + container.get(
            'args', []
        )
        done = subprocess.run(
            [shell, option, STAND_INS + local(script), *rest],
            cwd=self.shell.dir,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        return '%d %s' % (done.returncode, done.stdout.strip())


def test_only_values():
    text = ''.join(
        open(path).read() for path in glob.glob(CHART + '/templates/*')
    )
    TAP.equal(
        set(re.findall(r'\blookup\b|\.Capabilities|\.Release\.\w+', text)),
        {'.Release.Name', '.Release.Namespace', '.Release.Service'},
        'no template depends on the cluster or on the history of the release',
    )
    TAP.ok(
        all(
            render(variant) == render(variant, options=['--is-upgrade'])
            for variant in VARIANTS
        ),
        'two renderings are equal, even if one is an upgrade',
    )
    TAP.ok(
        'ConfigMap/kv-claviger-state' not in map(name, render_variants({})),
        'no rendering contains the state of the cluster',
    )
    TAP.like(
        helm(FULL | {'restore': {'snapshot': 'a.snap'}}).stderr,
        'set restore.revision',
        'a restore needs a confirmation',
    )


def test_argo_cd():
    for number, variant in enumerate(VARIANTS):
        items = render(variant | EXTRAS)
        hooks = [
            item
            for item in items
            if 'helm.sh/hook' in item['metadata']['annotations']
        ]
        TAP.equal(
            {
                (
                    notes['argocd.argoproj.io/hook'],
                    'pre-' in notes['helm.sh/hook'],
                    min(max(wave(hook), -1), 1),
                )
                for hook in hooks
                for notes in [hook['metadata']['annotations']]
            },
            {('Sync', True, -1), ('Sync', False, 0)},
            'variant %d: Argo CD runs each hook before the members or together with them'
            % number,
        )
        TAP.is_empty(
            [
                (name(job), used)
                for job in hooks
                if job['kind'] == 'Job' and wave(job) < 0
                for used in references(job)
                if not used.get('optional')
                and used.get('name')
                not in ['kube-root-ca.crt']
                + [
                    hook['metadata']['name']
                    for hook in hooks
                    if wave(hook) < wave(job)
                ]
            ],
            'variant %d: no early job waits for a secret or a ConfigMap of a later wave'
            % number,
        )
        TAP.is_empty(
            [
                name(job)
                for job in hooks
                if job['kind'] == 'Job'
                and wave(job) < 0
                and 'activeDeadlineSeconds' not in job['spec']
            ],
            'variant %d: no early job blocks a sync forever' % number,
        )
        TAP.is_empty(
            [
                used
                for used in references(pods(items)['member'])
                if used.get('optional') and not used['name'].endswith('-state')
            ],
            'variant %d: the members do not start without their secrets'
            % number,
        )
    TAP.equal(
        [
            wave(item)
            for item in render(
                FULL
                | {'commonAnnotations': {'argocd.argoproj.io/sync-wave': '-10'}}
            )
        ],
        [wave(item) - 10 for item in render(FULL)],
        'a common sync wave moves all objects by the same amount',
    )
    TAP.ok(
        render({}, options=['--no-hooks'])
        != render({'permissions': 'CREATE ROLE a;'}, options=['--no-hooks']),
        'new permissions change an object that Argo CD compares',
    )


def test_names():
    shared = lambda items: [
        key
        for key, count in collections.Counter(map(name, items)).items()
        if count > 1
    ]
    long = [
        item for end in 'ab' for item in render(FULL | RESTORE, 'x' * 52 + end)
    ]
    TAP.is_empty(shared(long), 'two long release names share no object')
    TAP.is_empty(
        [
            name(item)
            for item in long
            if len(item['metadata']['name'])
            > (63 if item['kind'] == 'Job' else 53)
        ],
        'long names leave room for the suffixes that Kubernetes adds',
    )

    shutil.copytree(CHART, SHELL.path('parent/charts/claviger'))
    SHELL.run(
        'cat >parent/Chart.yaml',
        yaml.dump(
            {
                'apiVersion': 'v2',
                'name': 'parent',
                'version': '1.0.0',
                'dependencies': [
                    {
                        'name': 'claviger',
                        'version': '*',
                        'alias': alias,
                        'condition': alias + '.enabled',
                    }
                    for alias in ('main', 'events', 'unused')
                ],
            }
        ),
    )
    child = IMAGE | FULL | {'enabled': True}
    items = render(
        {
            'global': {'a': 1},
            'main': child,
            'events': child,
            'unused': {'enabled': False},
        },
        'main-events',
        SHELL.path('parent'),
    )
    TAP.is_empty(
        shared(items),
        'two aliases share no object, even if the name of the release contains both',
    )
    for kind, field in ('StatefulSet', 'selector'), (
        'ServiceMonitor',
        'endpoints',
    ):
        TAP.equal(
            len(
                {
                    str(item['spec'][field])
                    for item in items
                    if item['kind'] == kind
                }
            ),
            2,
            f'two aliases differ in the {field} of the {kind}',
        )
    for values, wanted in (
        ({'nameOverride': 'store'}, 'kv-store'),
        ({'nameOverride': 'kv'}, 'kv'),
        ({'fullnameOverride': 'etcd'}, 'etcd'),
    ):
        TAP.is_empty(
            [
                name(item)
                for item in render(FULL | values)
                if not re.match(
                    wanted + '($|-(?!claviger))', item['metadata']['name']
                )
            ],
            'with %s, all names begin with %s' % (values, wanted),
        )


def test_platform():
    node_affinity = {'nodeAffinity': {'a': 'b'}}
    fields = {
        'runtimeClassName': 'gvisor',
        'schedulerName': 'other',
        'nodeSelector': {'a': 'b'},
        'priorityClassName': 'high',
    }
    items = render_variants(
        fields
        | EXTRAS
        | {
            'commonLabels': {'team': 'a', 'app.kubernetes.io/name': 'wrong'},
            'commonAnnotations': {'contact': 'a'},
            'podLabels': {'pod': 'a'},
            'podAnnotations': {'inject': 'yes'},
            'jobPodAnnotations': {'inject': 'no'},
            'affinity': node_affinity,
            'containerSecurityContext': {'readOnlyRootFilesystem': False},
            'image': {'repository': 'example', 'digest': 'sha256:0'},
        }
    )
    TAP.is_empty(
        [
            name(item)
            for item in items
            if item['metadata']['labels'].get('team') != 'a'
            or item['metadata']['annotations'].get('contact') != 'a'
        ],
        'every object has the common labels and annotations',
    )
    having = lambda condition: {
        component
        for component, pod in pods(items).items()
        if condition(pod['metadata'], pod['spec'])
    }
    jobs = {
        'install',
        'certificates',
        'check',
        'permissions',
        'backup',
        'restore',
    }
    members = {'member', 'check', 'restore'}
    for what, wanted, condition in (
        (
            'labels',
            jobs | members,
            lambda meta, _: {
                'team': 'a',
                'pod': 'a',
                'app.kubernetes.io/name': 'claviger',
            }.items()
            <= meta['labels'].items(),
        ),
        (
            'podAnnotations',
            {'member'},
            lambda meta, _: meta['annotations']['inject'] == 'yes',
        ),
        (
            'jobPodAnnotations',
            jobs,
            lambda meta, _: meta['annotations']['inject'] == 'no',
        ),
        (
            'scheduling',
            jobs | members,
            lambda _, spec: fields.items() <= spec.items()
            and node_affinity.items() <= spec['affinity'].items(),
        ),
        (
            'the default anti-affinity',
            {'member'},
            lambda _, spec: 'podAntiAffinity' in spec['affinity'],
        ),
        (
            'the digest',
            jobs | members,
            lambda _, spec: spec['containers'][0]['image']
            == 'example@sha256:0',
        ),
        (
            'containerSecurityContext',
            jobs | members,
            lambda _, spec: spec['containers'][0]['securityContext']
            == {
                'readOnlyRootFilesystem': False,
                'allowPrivilegeEscalation': False,
                'capabilities': {'drop': ['ALL']},
            },
        ),
        (
            'extra variables',
            members,
            lambda _, spec: [
                used['name'] for used in references(spec['containers'][0])
            ].count('extra')
            == 3,
        ),
        (
            'extra volumes',
            members,
            lambda _, spec: EXTRAS['extraVolumeMounts'][0]
            in spec['containers'][0].get('volumeMounts', [])
            and 'b' in [volume['name'] for volume in spec['volumes']],
        ),
        (
            'initContainers',
            members,
            lambda _, spec: 'first'
            in [
                container['name']
                for container in spec.get('initContainers') or []
            ],
        ),
        ('sidecars', {'member'}, lambda _, spec: len(spec['containers']) == 2),
        (
            "the bucket's credentials outside the download",
            {'backup'},
            lambda _, spec: 'bucket' in str(spec['containers']),
        ),
    ):
        TAP.equal(
            having(condition), wanted, 'exactly the right pods get ' + what
        )
    items = render({'serviceAccount': {'create': False, 'name': 'own'}})
    TAP.ok(
        pods(items)['member']['spec']['serviceAccountName'] == 'own'
        and 'ServiceAccount/own' not in map(name, items),
        'the members can use an existing service account',
    )
    for backup, wanted in ({}, 'own'), (
        {'serviceAccountName': 'bucket'},
        'bucket',
    ):
        items = render(
            {
                'serviceAccount': {'create': False, 'name': 'own'},
                'backup': BACKUP | backup,
            }
            | RESTORE
        )
        TAP.equal(
            [
                pods(items)[job]['spec'].get('serviceAccountName')
                for job in ('check', 'restore')
            ]
            + [
                find(items, 'RoleBinding/kv-claviger-state')['subjects'][0][
                    'name'
                ]
            ],
            [wanted] * 3,
            'the jobs of a restore use the account "%s", which may write the state'
            % wanted,
        )
    TAP.equal(
        [
            pods(render({'serviceAccount': {'create': create}}))['check'][
                'spec'
            ].get('serviceAccountName')
            for create in (False, True)
        ],
        ['kv-claviger', None],
        "the check uses the members' account only if it exists before the release",
    )
    command = pods(render({'backup': {'uploadCommand': 'a: "$1" $$ $(B)'}}))[
        'backup'
    ]['spec']['containers'][0]['command']
    TAP.equal(
        command[2],
        '--upload-command=a: "$$1" $$$$ $$(B)',
        "the upload command is protected from Kubernetes' expansion",
    )


def test_network():
    service = lambda **values: find(
        render({'service': values}), 'Service/kv-claviger'
    )['spec']
    for kind, ports in (
        ('ClusterIP', [2379, 2378]),
        ('NodePort', [2379]),
        ('LoadBalancer', [2379]),
    ):
        TAP.equal(
            [port['port'] for port in service(type=kind)['ports']],
            ports,
            f'a service of the type {kind} has the ports {ports}',
        )
    proxied = {'type': 'LoadBalancer', 'proxyProtocolFrom': ['192.0.2.0/24']}
    TAP.equal(
        service(**proxied)['externalTrafficPolicy'],
        'Local',
        'the PROXY protocol implies the traffic policy Local',
    )
    for wrong in {'externalTrafficPolicy': 'Cluster'}, {
        'proxyProtocolFrom': ['0.0.0.0/0']
    }:
        TAP.like(
            helm({'service': proxied | wrong}).stderr,
            'proxyProtocolFrom',
            '%s, with which anyone could forge a header, is rejected' % wrong,
        )

    policy = find(
        render(
            {
                'networkPolicy': {
                    'allowExternal': False,
                    'ingressNSPodMatchLabels': {'a': 'b'},
                }
            }
        ),
        'NetworkPolicy/kv-claviger',
    )['spec']
    TAP.equal(
        policy['ingress'][1]['from'][-1],
        {'podSelector': {'matchLabels': {'a': 'b'}}},
        'pod labels alone admit no other namespace',
    )
    TAP.equal(
        policy['policyTypes'],
        ['Ingress'],
        "by default, the chart does not widen the namespace's egress rules",
    )

    extra = {'from': [{'ipBlock': {'cidr': '198.51.100.0/24'}}]}
    policy = find(
        render(
            {
                'service': proxied,
                'networkPolicy': {
                    'allowExternal': False,
                    'ingressNSMatchLabels': {'a': 'b'},
                    'extraIngress': [extra],
                    'allowExternalEgress': False,
                },
            }
        ),
        'NetworkPolicy/kv-claviger',
    )['spec']
    sources = lambda port: [
        peer
        for rule in policy['ingress']
        if {'port': port} in rule.get('ports', [])
        for peer in rule['from']
    ]
    release = {
        'app.kubernetes.io/name': 'claviger',
        'app.kubernetes.io/instance': 'kv',
    }
    clients = [
        {'podSelector': {'matchLabels': release}},
        {'podSelector': {'matchLabels': {'kv-claviger-client': 'true'}}},
        {
            'namespaceSelector': {'matchLabels': {'a': 'b'}},
            'podSelector': {'matchLabels': {}},
        },
    ]
    TAP.equal(
        [sources(port) for port in (2378, 2379, 2381)],
        [clients] * 3,
        'a narrow policy admits the jobs and the selected pods',
    )
    TAP.equal(
        sources(2479),
        clients + [{'ipBlock': {'cidr': '192.0.2.0/24'}}],
        'a narrow policy admits the balancer to its port',
    )
    TAP.equal(
        sources(2380),
        [{'podSelector': policy['podSelector']}],
        'only members reach the peer port',
    )
    TAP.ok(extra in policy['ingress'], 'extraIngress is part of the policy')
    TAP.equal(
        {port['port'] for rule in policy['egress'] for port in rule['ports']},
        {53, 2380},
        'the members can reach only DNS and each other',
    )


def test_maps():
    ident = 'pods /^system:serviceaccount:(.*)$ pod:\\1\n'
    items = render(
        {
            'ident': ident,
            'serviceAccountLogin': {'enabled': True, 'map': 'pods'},
        }
    )
    configs = [
        item['data']
        for item in items
        if 'claviger.conf' in (item.get('data') or {})
    ]
    TAP.ok(
        configs
        and all(
            data['claviger_ident.conf'] == ident
            and 'config/claviger_ident.conf' in data['claviger.conf']
            and re.search(
                r'(?m)^hostssl +all +all +auth_jwt +map=pods \\\n +audience=',
                data['claviger_hba.conf'],
            )
            for data in configs
        ),
        'the rule for service accounts can use a map',
        configs,
    )


def test_restore():
    restore = (
        lambda revision, **values: {
            'restore': {'snapshot': 'a.snap', 'revision': revision}
        }
        | values
    )
    release = Release().apply({})
    TAP.equal(
        [release.run('-permissions'), release.run('claviger')],
        ['0 ', '0 started'],
        'a member starts in a new cluster',
    )
    release.items = render({'backup': BACKUP} | restore(5))
    TAP.like(
        release.run('-restore-0'),
        '^1 .*has not been stopped for this restore$',
        'a restore needs the change to the StatefulSet',
    )
    TAP.like(
        release.apply(restore(5), running=1).run('-restore-0'),
        '^1 the members have not stopped[^\n]*$',
        'a restore needs all members to stop',
    )
    TAP.equal(
        release.apply({}).run('claviger'),
        '0 started',
        'a restore that has changed nothing does not hold up the members',
    )

    def is_held():
        release.apply({})
        return all(
            re.match('1 a restore has not been completed', release.run(suffix))
            for suffix in ('claviger', '-check')
        )

    for i in 0, 1:
        TAP.ok(
            release.apply(restore(5)).run('-restore-%d' % i) == '0 restored'
            and is_held(),
            'neither the check nor a member accepts %d of 3 restored volumes'
            % (i + 1),
        )
    release.write('broken', '')
    TAP.ok(
        release.apply(restore(5)).run('-restore-2') == '1 restored'
        and is_held(),
        'a failed restore of the last volume does not count',
    )
    os.remove(release.shell.path('broken'))
    TAP.ok(
        'already been performed' in release.apply(restore(5)).run('-restore-0')
        and is_held(),
        'a repeated job restores and completes nothing',
    )
    TAP.ok(
        release.apply(restore(6)).run('-restore-2') == '0 restored'
        and is_held(),
        'volumes from different restores do not count',
    )
    release.apply(restore(5, replicas=2))
    TAP.equal(
        [release.run('-restore-%d' % i) for i in (0, 1)],
        ['0 restored'] * 2,
        'a restore with fewer members replaces the volumes again',
    )
    release.apply({'replicas': 2}).run('claviger')
    TAP.equal(
        release.apply(restore(5, replicas=2)).run('-restore-0'),
        '0 restored',
        'if its number has not expired, a restore replaces a volume again once its member has run',
    )
    release.apply({'replicas': 2})
    TAP.equal(
        [
            release.run(suffix)
            for suffix in ('-check', 'claviger', '-permissions')
        ],
        ['0 ', '0 started', '0 '],
        'the members start after a complete restore',
    )
    release.run('-permissions')
    TAP.like(
        release.apply(restore(5)).run('-restore-0'),
        '^1 set restore.revision above 5',
        'a number confirms only one restore',
    )

    release = Release()
    release.apply({'restore': {'revision': 7}}).run('-permissions')
    TAP.like(
        release.apply(restore(7)).run('-check'),
        '^1 set restore.revision above 7',
        'a reused number confirms nothing after the loss of the state',
    )
    TAP.equal(
        release.apply(restore(8)).run('-check'),
        '0 restored',
        'a higher number confirms a restore after the loss of the state',
    )

    pod = pods(
        render(
            {'backup': BACKUP | {'downloadCommand': 'false "$1" | cat\ntrue'}}
            | RESTORE
        )
    )['restore']['spec']
    command = [
        word.replace('$$', '$') for word in pod['initContainers'][0]['command']
    ]
    TAP.equal(
        subprocess.run(command + ['a', 'b']).returncode,
        1,
        'a download fails if any part of its command fails',
    )


def test_previous_chart():
    if not (previous := releases.previous_chart(TAP)):
        return
    for release in 'kv', 'claviger', 'my-claviger-1', 'x' * 31, 'x' * 53:
        old, new = render({}, release, previous), render(
            {'commonLabels': {'a': 'b'}, 'commonAnnotations': {'a': 'b'}},
            release,
        )
        fixed = lambda items: [
            (
                name(item),
                [
                    item['spec'][key]
                    for key in (
                        'selector',
                        'serviceName',
                        'podManagementPolicy',
                        'volumeClaimTemplates',
                    )
                ],
            )
            for item in items
            if item['kind'] == 'StatefulSet'
        ]
        TAP.equal(
            fixed(new),
            fixed(old),
            'the release %s keeps its name and its immutable fields' % release,
        )
    # This is what "helm upgrade --reuse-values" renders.
    SHELL.run(f'cp -r {CHART} reused; cp {previous}/values.yaml reused')
    text = lambda chart, values: re.sub(
        r'checksum/values\W+\w+', '', helm(values, chart=chart).stdout
    )
    for what, values in ('a running cluster', {}), ('a restore', RESTORE):
        values = values | {
            'backup': {'existingClaim': 'snapshots'},
            'serviceAccountLogin': {'enabled': True},
        }
        TAP.equal(
            text(SHELL.path('reused'), values),
            text(CHART, values),
            f"the previous chart's defaults give the same objects for {what}",
        )


for test in (
    test_only_values,
    test_argo_cd,
    test_names,
    test_platform,
    test_network,
    test_maps,
    test_restore,
    test_previous_chart,
):
    test()
TAP.done()
