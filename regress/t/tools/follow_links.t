#!/usr/bin/python3
"""clav_follow when etcd is far away, or behind etcd's grpc-proxy."""
import concurrent.futures
import contextlib
import re
import socket
import subprocess
import threading
import time

import claviger
from claviger import ROOT_PASSWORD
from claviger.deployment import migration
from claviger.deployment.clavfollow import Pair, keys
from claviger.server import etcd

TAP = claviger.Tap()


class SlowLink:
    """Delays each piece of a server's responses, and counts the pieces.  A
    client's first piece is delayed by `setup`."""

    def __init__(self, server):
        self.delay, self.pieces, self.setup = 0.01, 0, 0
        listener = socket.create_server(('127.0.0.1', 0))
        self.url = 'http://127.0.0.1:%d' % listener.getsockname()[1]
        threading.Thread(
            target=self.accept, args=(listener, server.port), daemon=True
        ).start()

    def accept(self, listener, port):
        while True:
            near = listener.accept()[0]
            far = socket.create_connection(('127.0.0.1', port))
            for ends in (near, far, False), (far, near, True):
                threading.Thread(
                    target=self.pump, args=ends, daemon=True
                ).start()

    def pump(self, source, sink, is_slow):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            setup = self.setup * (not is_slow)
            while piece := source.recv(1 << 20):
                self.pieces += is_slow
                time.sleep(self.delay * is_slow + setup)
                setup = 0
                sink.sendall(piece)
            sink.shutdown(socket.SHUT_WR)


def leases(member):
    return migration.leases(migration.connect(member, 'root', ROOT_PASSWORD))


def start_proxy(member):
    address = '127.0.0.1:%d' % claviger.free_port()
    proxy = subprocess.Popen(
        [
            etcd.PROGRAM,
            'grpc-proxy',
            'start',
            '--endpoints',
            member.url,
            '--listen-addr',
            address,
        ],
        stderr=subprocess.DEVNULL,
    )
    assert claviger.wait_until(
        lambda: claviger.etcdctl(
            '--endpoints',
            address,
            '--user',
            'root:' + ROOT_PASSWORD,
            'get',
            'k',
        )[0]
        == 0,
        120,
    )
    return proxy, address


def test_far_etcd():
    nleases = 1200
    pair = Pair()
    old, link = pair.old[0], SlowLink(pair.old[0])
    with concurrent.futures.ThreadPoolExecutor(50) as pool:
        list(
            pool.map(
                lambda n: old.call('Lease/LeaseGrant', ID=n + 1, TTL=1000 + n),
                range(nleases),
            )
        )

    tool = pair.switch_until(
        'follow-compared', '--from', link.url, '--timeout=1'
    )
    link.delay = 0.2
    tool.release('follow-compared').expect(
        TAP,
        1,
        'is not catching up',
        'a switch gives up if the copy is not catching up',
    )
    TAP.unlike(tool.text(), 'fencing etcd', 'it has not fenced etcd')
    TAP.ok(
        len(re.findall('copying the latest changes took', tool.text())) > 1,
        'it has reported each slow round',
        tool.text(),
    )

    link.delay, link.pieces = 0.01, 0
    pair.switch('--from', link.url).expect(
        TAP, 0, 'with %d leases' % nleases, 'a switch succeeds over a slow link'
    )
    TAP.ok(
        link.pieces < nleases / 2,
        'it needs far fewer round trips than there are leases',
        str(link.pieces),
    )
    TAP.ok(leases(pair.new[0]) == leases(old), 'each lease has its own TTL')
    pair.end()


def test_slow_login():
    """A busy etcd can take seconds to check a password, and the watch has a
    connection of its own."""
    pair = Pair()
    link = SlowLink(pair.old[0])
    tool = pair.switch_until('follow-compared', '--dry-run', '--from', link.url)
    pair.old[0].put('late', '1')
    link.setup = 3
    tool.release('follow-compared').expect(
        TAP,
        0,
        'all checks passed',
        'a dry run succeeds although each login is slow',
    )
    TAP.unlike(
        tool.text(),
        'grpc-proxy',
        'a slow login is not taken for a proxy that withholds events',
    )
    pair.end()


def test_shared_proxy():
    pair = Pair()
    old = pair.old[0]
    old.call('Auth/UserAdd', name='ann', password='pw')
    old.call('Auth/RoleAdd', name='ann')
    old.call('Auth/RoleGrantPermission', name='ann', perm=dict(key=b'own'))
    old.call('Auth/UserGrantRole', user='ann', role='ann')
    proxy, address = start_proxy(old)
    watcher = subprocess.Popen(
        [
            'etcdctl',
            '--endpoints',
            address,
            '--user',
            'ann:pw',
            'watch',
            '--rev=1',
            'own',
        ],
        env=claviger.etcdctl_environment(),
        stdout=subprocess.PIPE,
    )
    old.put('own', '1')
    watcher.stdout.readline()
    follower = pair.tool('run', '--from', address).until('following at')
    old.put('late', '1')
    claviger.wait_until(
        lambda: len(keys(pair.new)) > 1 or 'retrying' in follower.text(), 120
    )
    TAP.like(
        follower.text(),
        'grpc-proxy, no other user may watch',
        "clav_follow warns of a proxy that withholds root's events",
    )
    for process in watcher, proxy, follower:
        process.kill()
        process.wait()
    pair.end()


def test_proxy():
    pair = Pair()
    old = pair.old[0]
    proxy, address = start_proxy(old)
    follower = pair.tool('run', '--from', address).until('following at')
    old.put('late', '1', lease=old.call('Lease/LeaseGrant', TTL=600).ID)
    claviger.wait_until(
        lambda: keys(pair.new) or 'retrying' in follower.text(), 120
    )
    TAP.ok(
        keys(pair.new) == keys(pair.old),
        "clav_follow run copies events through etcd's grpc-proxy",
        follower.text(),
    )
    pair.switch('--from', address).expect(
        TAP, 0, 'with 1 leases', 'a switch succeeds through the proxy'
    )
    TAP.equal(pair.writable(), 'new', 'it has fenced the etcd behind the proxy')
    for process in proxy, follower:
        process.kill()
        process.wait()
    pair.end()


test_far_etcd()
test_slow_login()
test_proxy()
test_shared_proxy()
TAP.done()
