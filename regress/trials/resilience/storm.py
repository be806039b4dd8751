#!/usr/bin/python3
# check-long: run
# check-long: alone
"""Many Go clients connect at once to a member with little CPU.  Fails unless
the last server serves them all."""
import argparse
import concurrent.futures
import contextlib
import os
import resource
import selectors
import socket
import subprocess
import sys
import tempfile
import threading
import urllib.request

import claviger
from claviger.auth import certs
from claviger.faults import cgroup
from claviger.server import etcd
from claviger.workload import goclient

# what doc/administration/capacity.md recommends for the default of --cpus
RECOMMENDED = '--max-handshakes=16'


class Member:
    """One etcd or Claviger that demands client certificates.  `command` is the
    program and further flags."""

    def __init__(self, command, authority, cpus):
        program, *flags = command.split()
        self.dir = tempfile.mkdtemp(prefix='storm-')
        self.port = claviger.free_port()
        self.url = 'https://127.0.0.1:%d' % self.port
        peer, self.metrics = (
            'http://127.0.0.1:%d' % claviger.free_port() for _ in range(2)
        )
        if os.path.basename(program) != 'claviger':
            flags += etcd.http_port_flags(
                program, 'https://127.0.0.1:%d' % claviger.free_port()
            )
        with open(os.path.join(self.dir, 'log'), 'w') as log:
            self.process = subprocess.Popen(
                (cgroup.CpuQuota(cpus).prefix if cpus else [])
                + [
                    program,
                    '--name=one',
                    '--data-dir=' + os.path.join(self.dir, 'data'),
                    '--initial-cluster=one=' + peer,
                    '--listen-client-urls=' + self.url,
                    '--advertise-client-urls=' + self.url,
                    '--listen-peer-urls=' + peer,
                    '--initial-advertise-peer-urls=' + peer,
                    '--listen-metrics-urls=' + self.metrics,
                    '--client-cert-auth',
                    '--trusted-ca-file=' + authority.ca,
                    '--cert-file=' + authority.file('server.crt'),
                    '--key-file=' + authority.file('server.key'),
                    *flags,
                ],
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        if not claviger.wait_until(self._is_healthy, 120, 0.5):
            raise RuntimeError(
                '%s did not start:\n%s' % (command, open(log.name).read())
            )

    def _is_healthy(self):
        with contextlib.suppress(OSError):
            return urllib.request.build_opener(
                urllib.request.ProxyHandler({})
            ).open(self.metrics + '/health', timeout=10)


def stall_handshakes(port, n, naddresses, has_begun, is_over):
    """Keep n connections open that send a ClientHello and nothing else.  The
    first address is the clients' own."""
    hello = certs.client_hello()
    selector = selectors.DefaultSelector()

    def connect(i):
        source = 1 + i % naddresses
        sock = socket.create_connection(
            ('127.0.0.1', port),
            source_address=('127.0.%d.%d' % divmod(source, 256), 0),
        )
        sock.sendall(hello)
        selector.register(sock, selectors.EVENT_READ, i)

    for i in range(n):
        connect(i)
    has_begun.set()
    while not is_over.is_set():
        for key, _ in selector.select(0.5):
            with contextlib.suppress(ConnectionError):
                if key.fileobj.recv(65536):
                    continue
            selector.unregister(key.fileobj).fileobj.close()
            connect(key.data)


def run(command, authority, options):
    """The seconds after which each client was served, in ascending order."""
    member = Member(command, authority, options.cpus)
    has_begun, is_over = threading.Event(), threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        attack = pool.submit(
            stall_handshakes,
            member.port,
            options.stalled,
            options.addresses,
            has_begun,
            is_over,
        )
        try:
            claviger.wait_until(
                lambda: has_begun.is_set() or attack.done(), 120
            )
            # with autogroups, each session gets its own share of the machine
            output = subprocess.check_output(
                [goclient.PROGRAM],
                text=True,
                start_new_session=True,
                env=dict(
                    os.environ,
                    CHECKS='storm',
                    URL=member.url,
                    CLIENTS=str(options.clients),
                    SECONDS=str(options.seconds),
                    LATENCY_MS=str(options.latency_ms),
                    CA=authority.ca,
                    CERT=authority.file('client.crt'),
                    KEY=authority.file('client.key'),
                ),
            )
        finally:
            is_over.set()
        attack.result()
    member.process.kill()
    return sorted(map(float, output.split()))


def main():
    ours = claviger.program('claviger')
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        'servers',
        nargs='*',
        metavar='LABEL=COMMAND',
        help='a program and its further flags',
        default=[
            'etcd=' + etcd.PROGRAM,
            'default=' + ours,
            'recommended=%s %s' % (ours, RECOMMENDED),
        ],
    )
    parser.add_argument(
        '--cpus',
        type=float,
        default=0.1,
        help='the quota of each server; 0: none',
    )
    parser.add_argument('--clients', type=int, default=1000)
    parser.add_argument(
        '--seconds',
        type=int,
        default=120,
        help='how long the clients keep trying',
    )
    parser.add_argument(
        '--latency-ms',
        type=int,
        default=0,
        help='added to each round trip of the clients',
    )
    parser.add_argument(
        '--stalled',
        type=int,
        default=0,
        help='hostile connections that stall after their ClientHello',
    )
    parser.add_argument(
        '--addresses',
        type=int,
        default=1,
        help="of the hostile connections; 1: the clients' own",
    )
    options = parser.parse_args()
    if options.cpus and not cgroup.IS_CPU_AVAILABLE:
        print('1..0 # SKIP needs a writable cgroup for CPU time')
        return
    if problem := goclient.build():
        sys.exit(problem)
    resource.setrlimit(
        resource.RLIMIT_NOFILE,
        (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2,
    )
    authority = certs.Authority()
    authority.issue('server')
    authority.issue('client')

    commands = dict(server.split('=', 1) for server in options.servers)
    with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
        results = list(
            pool.map(
                lambda command: run(command, authority, options),
                commands.values(),
            )
        )
    print('# | Server | Served | After 30 s | After 60 s | Last served |')
    for label, times in zip(commands, results):
        print(
            '# | %s | %d | %d | %d | %s |'
            % (
                label,
                len(times),
                sum(t <= 30 for t in times),
                sum(t <= 60 for t in times),
                '%.1f s' % times[-1] if times else '',
            )
        )
    tap = claviger.Tap()
    tap.equal(
        len(results[-1]),
        options.clients,
        'the last server serves all clients within %d s' % options.seconds,
    )
    tap.done()


main()
