#!/usr/bin/python3
"""clav_follow when etcd is far away, or behind etcd's grpc-proxy."""
import concurrent.futures
import contextlib
import os
import re
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import etcd
import moving
from cluster import ROOT_PASSWORD
from following import Pair, keys

TAP = claviger.Tap()


class SlowLink:
    """Delays each piece of a server's responses, and counts the pieces."""

    def __init__(self, server):
        self.delay, self.pieces = 0.01, 0
        listener = socket.create_server(('127.0.0.1', 0))
        self.url = 'http://127.0.0.1:%d' % listener.getsockname()[1]
        threading.Thread(target=self.accept, args=(listener, server.port), daemon=True).start()

    def accept(self, listener, port):
        while True:
            near = listener.accept()[0]
            far = socket.create_connection(('127.0.0.1', port))
            for ends in (near, far, False), (far, near, True):
                threading.Thread(target=self.pump, args=ends, daemon=True).start()

    def pump(self, source, sink, is_slow):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while piece := source.recv(1 << 20):
                self.pieces += is_slow
                time.sleep(self.delay * is_slow)
                sink.sendall(piece)
            sink.shutdown(socket.SHUT_WR)


def leases(member):
    return moving.leases(moving.Session(member, 'root', ROOT_PASSWORD))


def test_far_etcd():
    nleases = 1200
    pair = Pair()
    old, link = pair.old[0], SlowLink(pair.old[0])
    with concurrent.futures.ThreadPoolExecutor(50) as pool:
        list(pool.map(lambda n: old.call('Lease/LeaseGrant', ID=n + 1, TTL=1000 + n), range(nleases)))

    tool = pair.switch_until('follow-compared', '--from', link.url, '--timeout=1')
    link.delay = 0.2
    tool.release('follow-compared').expect(TAP, 1, 'is not catching up', 'a switch gives up if the copy is not catching up')
    TAP.unlike(tool.text(), 'fencing etcd', 'it has not fenced etcd')
    TAP.ok(len(re.findall('copying the latest changes took', tool.text())) > 1, 'it has reported each slow round', tool.text())

    link.delay, link.pieces = 0.01, 0
    pair.switch('--from', link.url).expect(TAP, 0, 'with %d leases' % nleases, 'a switch succeeds over a slow link')
    TAP.ok(link.pieces < nleases / 2, 'it needs far fewer round trips than there are leases', str(link.pieces))
    TAP.ok(leases(pair.new[0]) == leases(old), 'each lease has its own TTL')
    pair.end()


def test_proxy():
    pair = Pair()
    old, address = pair.old[0], '127.0.0.1:%d' % claviger.free_port()
    proxy = subprocess.Popen([etcd.PROGRAM, 'grpc-proxy', 'start', '--endpoints', old.url, '--listen-addr', address],
                             stderr=subprocess.DEVNULL)
    assert claviger.wait_until(lambda: claviger.etcdctl('--endpoints', address, '--user', 'root:' + ROOT_PASSWORD, 'get', 'k')[0] == 0, 120)
    follower = pair.tool('run', '--from', address).until('following at')
    old.put('late', '1', lease=old.call('Lease/LeaseGrant', TTL=600).ID)
    claviger.wait_until(lambda: keys(pair.new) or 'retrying' in follower.text(), 120)
    TAP.ok(keys(pair.new) == keys(pair.old), "clav_follow run copies events through etcd's grpc-proxy", follower.text())
    pair.switch('--from', address).expect(TAP, 0, 'with 1 leases', 'a switch succeeds through the proxy')
    TAP.equal(pair.writable(), 'new', 'it has fenced the etcd behind the proxy')
    for process in proxy, follower:
        process.kill()
        process.wait()
    pair.end()


test_far_etcd()
test_proxy()
TAP.done()
