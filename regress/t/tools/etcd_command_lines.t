#!/usr/bin/python3
"""The start lines, environments and files that people have for a single etcd
start Claviger unchanged."""
import os
import shlex
import signal
import subprocess

import claviger

TAP = claviger.Tap()
PROGRAM = claviger.program('claviger')

# (whose, flags, environment, settings file); {c}, {c2}, {p}, {m} are free ports
STARTS = [
    (
        'kubeadm 1.28',
        '''--advertise-client-urls=https://127.0.0.2:{c} --cert-file={pki}/server.crt --client-cert-auth=true
        --data-dir={dir}/etcd --experimental-initial-corrupt-check=true
        --experimental-watch-progress-notify-interval=5s --initial-advertise-peer-urls=https://127.0.0.2:{p}
        --initial-cluster=node-1=https://127.0.0.2:{p} --key-file={pki}/server.key
        --listen-client-urls=https://127.0.0.1:{c},https://127.0.0.2:{c} --listen-metrics-urls=http://127.0.0.1:{m}
        --listen-peer-urls=https://127.0.0.2:{p} --name=node-1 --peer-cert-file={pki}/peer.crt
        --peer-client-cert-auth=true --peer-key-file={pki}/peer.key --peer-trusted-ca-file={pki}/ca.crt
        --snapshot-count=10000 --trusted-ca-file={pki}/ca.crt''',
        {},
        None,
    ),
    (
        'kubeadm 1.34',
        '''--name=node-1 --cert-file={pki}/server.crt --key-file={pki}/server.key --client-cert-auth=true
        --trusted-ca-file={pki}/ca.crt --feature-gates=InitialCorruptCheck=true --watch-progress-notify-interval=5s
        --data-dir={dir}/etcd --listen-client-urls=https://127.0.0.1:{c} --advertise-client-urls=https://127.0.0.1:{c}
        --listen-metrics-urls=http://127.0.0.1:{m} --initial-cluster=node-1=https://127.0.0.1:{p}
        --initial-advertise-peer-urls=https://127.0.0.1:{p} --listen-peer-urls=https://127.0.0.1:{p}''',
        {},
        None,
    ),
    (
        'Debian: unit and /etc/default/etcd',
        '',
        {
            'ETCD_NAME': 'host.example',
            'ETCD_DATA_DIR': '{dir}/default',
            'DAEMON_ARGS': '',
            'ETCD_LISTEN_CLIENT_URLS': 'http://127.0.0.1:{c}',
            'ETCD_ADVERTISE_CLIENT_URLS': 'http://127.0.0.1:{c}',
            'ETCD_INITIAL_CLUSTER': 'host.example=http://localhost:2380',
            'ETCD_INITIAL_CLUSTER_STATE': 'new',
            'ETCD_HEARTBEAT_INTERVAL': '100',
            'ETCD_PROXY': 'off',
            'ETCD_STRICT_RECONFIG_CHECK': 'true',
        },
        None,
    ),
    (
        'a container with environment variables',
        '',
        {
            'ALLOW_NONE_AUTHENTICATION': 'yes',
            'ETCD_VERSION': '3.5.21',
            'ETCD_NAME': 'etcd',
            'ETCD_DATA_DIR': '{dir}/data',
            'ETCD_LISTEN_CLIENT_URLS': 'http://0.0.0.0:{c}',
            'ETCD_ADVERTISE_CLIENT_URLS': 'http://etcd:{c}',
            'ETCD_INITIAL_CLUSTER_TOKEN': 'etcd-cluster',
            'ETCD_AUTO_COMPACTION_RETENTION': '',
            'ETCD_LOG_LEVEL': 'info',
            'ETCD_AUTO_COMPACTION_MODE': 'revision',
            'ETCD_QUOTA_BACKEND_BYTES': '4294967296',
            'ETCD_SNAPSHOT_COUNT': '50000',
            'ETCD_UNSUPPORTED_ARCH': '',
        },
        None,
    ),
    (
        'docker run, from the release notes',
        '''--name s1 --data-dir {dir}/etcd-data --listen-client-urls http://0.0.0.0:{c}
        --advertise-client-urls http://0.0.0.0:{c} --listen-peer-urls http://0.0.0.0:{p}
        --initial-advertise-peer-urls http://0.0.0.0:{p} --initial-cluster s1=http://0.0.0.0:{p}
        --initial-cluster-token tkn --initial-cluster-state new --log-level info --logger zap --log-outputs stderr''',
        {},
        None,
    ),
    (
        'a Procfile',
        '''--name infra1 --listen-client-urls http://127.0.0.1:{c} --advertise-client-urls http://127.0.0.1:{c}
        --listen-peer-urls http://127.0.0.1:{p} --initial-advertise-peer-urls http://127.0.0.1:{p}
        --initial-cluster-token etcd-cluster-1 --initial-cluster 'infra1=http://127.0.0.1:{p}'
        --initial-cluster-state new --enable-pprof --logger=zap --log-outputs=stderr''',
        {},
        None,
    ),
    (
        'envtest of controller-runtime',
        '''--advertise-client-urls=http://127.0.0.1:{c} --data-dir={dir}/t
        --listen-client-urls=http://127.0.0.1:{c} --listen-peer-urls=http://localhost:0 --unsafe-no-fsync=true''',
        {},
        None,
    ),
    (
        'tests of Patroni',
        '--data-dir {dir}/etcd --enable-v2=true --listen-client-urls http://127.0.0.1:{c} '
        '--advertise-client-urls http://127.0.0.1:{c}',
        {},
        None,
    ),
    (
        'a file written by k3s',
        '--config-file={dir}/config',
        {},
        '''\
advertise-client-urls: https://127.0.0.1:{c}
client-transport-security:
  cert-file: {pki}/server.crt
  client-cert-auth: true
  key-file: {pki}/server.key
  trusted-ca-file: {pki}/ca.crt
data-dir: {dir}/etcd
election-timeout: 5000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
heartbeat-interval: 500
initial-advertise-peer-urls: https://127.0.0.1:{p}
initial-cluster: node-1=https://127.0.0.1:{p}
initial-cluster-state: new
listen-client-http-urls: https://127.0.0.1:{c2}
listen-client-urls: https://127.0.0.1:{c}
listen-metrics-urls: http://127.0.0.1:{m}
listen-peer-urls: https://127.0.0.1:{p}
log-outputs:
- stderr
logger: zap
name: node-1
peer-transport-security:
  cert-file: {pki}/peer.crt
  client-cert-auth: true
  key-file: {pki}/peer.key
  trusted-ca-file: {pki}/ca.crt
snapshot-count: 10000
''',
    ),
    (
        'a JSON file',
        '',
        {'ETCD_CONFIG_FILE': '{dir}/config'},
        '''{{
\t"name": "m", "data-dir": "{dir}/etcd",
\t"listen-client-urls": "http://127.0.0.1:{c}, http://localhost:{c2}", "advertise-client-urls": "http://127.0.0.1:{c}"
}}''',
    ),
]


def etcdctl(server, port, pki, is_tls, *command):
    tls = (
        [
            '--cacert',
            pki + '/ca.crt',
            '--cert',
            pki + '/root.crt',
            '--key',
            pki + '/root.key',
        ]
        if is_tls
        else []
    )
    return subprocess.run(
        [
            'etcdctl',
            '--endpoints=%s://127.0.0.1:%d'
            % ('https' if is_tls else 'http', port),
        ]
        + tls
        + list(command),
        capture_output=True,
        text=True,
        env=claviger.etcdctl_environment(),
    ).stdout


def try_start(pki, whose, flags, environment, file):
    # the class knows how to end a process; its own flags are not used
    server = claviger.Server()
    names = dict(
        {name: claviger.free_port() for name in ('c', 'c2', 'p', 'm')},
        dir=server.dir,
        pki=pki,
    )
    if file is not None:
        with open(server.dir + '/config', 'w') as config:
            config.write(file.format(**names))
    env = dict(
        server.env,
        **{name: value.format(**names) for name, value in environment.items()},
    )
    is_tls = 'https://' in flags + (file or '')
    log = open(server.log, 'w')
    server.process = subprocess.Popen(
        [PROGRAM] + shlex.split(flags.format(**names)),
        stdout=log,
        stderr=log,
        env=env,
        cwd=server.dir,
        start_new_session=True,
    )
    ready = claviger.wait_until(
        lambda: server.process.poll() is not None
        or 'ready to serve' in open(server.log).read(),
        60,
    )
    answer = ready and etcdctl(server, names['c'], pki, is_tls, 'put', 'k', 'v')
    TAP.ok(
        answer == 'OK\n',
        'the server starts and accepts a write with the etcd configuration of '
        + whose,
        '%r\n%s' % (answer, open(server.log).read()),
    )
    if server.process.poll() is None:
        server.stop(signal.SIGTERM)
    server.process = None


def main():
    pki = claviger.path('pki')
    os.mkdir(pki)
    claviger.make_certificates(pki, 'root')
    for start in STARTS:
        try_start(pki, *start)
    TAP.done()


main()
