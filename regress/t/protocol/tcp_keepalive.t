#!/usr/bin/python3
"""Every kind of connection sends a TCP keepalive probe after 30 s, according to
the kernel's timers."""
import socket
import subprocess

import claviger
from claviger import Cluster, sends_keepalives

TAP = claviger.Tap()
LISTENERS = {
    name: claviger.free_port()
    for name in ('client-http-urls', 'metrics-urls', 'web', 'console')
}

cluster = Cluster(2)
member = cluster[0]
member.args += [
    '--listen-%s=%s://127.0.0.1:%d'
    % (name, 'postgresql' if name == 'console' else 'http', port)
    for name, port in LISTENERS.items()
]
cluster.start()
for name, port in {'client-urls': member.port, **LISTENERS}.items():
    with socket.create_connection(('127.0.0.1', port)) as client:
        # the start of a request gets the connection a backend
        client.sendall(
            {'client-urls': b'PRI', 'console': b'\0'}.get(name, b'GET /')
        )
        TAP.ok(
            sends_keepalives(local=port),
            'the server probes the clients of --listen-' + name,
        )
TAP.ok(
    sends_keepalives(local=member.peer_port),
    'a member probes the streams that it has accepted',
)
TAP.ok(
    sends_keepalives(remote=member.peer_port),
    'a member probes the streams that it has dialled',
)
cluster.kill9()

# clav_bench stands for all tools that use frontend/common/client.c
for tool, argument in ('clavsql', 'host=127.0.0.1 port=%d'), (
    'clav_bench',
    '--endpoint=http://127.0.0.1:%d',
):
    with socket.create_server(('127.0.0.1', 0)) as silent:
        port = silent.getsockname()[1]
        with subprocess.Popen(
            [claviger.program(tool), argument % port], stdout=subprocess.DEVNULL
        ) as process:
            TAP.ok(sends_keepalives(remote=port), tool + ' probes its server')
            process.kill()
TAP.done()
