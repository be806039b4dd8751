#!/usr/bin/python3
"""etcd's gateway and grpc-proxy work in front of a cluster with authentication.
The etcd is the first in PATH."""
import socket
import threading

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb

TAP = claviger.Tap()


def start_proxy(kind, cluster):
    proxy = claviger.Server()
    proxy.command = lambda: [
        'etcd',
        kind,
        'start',
        '--listen-addr=' + proxy.endpoint,
        '--endpoints=' + ','.join(member.endpoint for member in cluster),
    ]
    proxy.popen = {'cwd': proxy.dir}
    proxy.launch()

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(('127.0.0.1', proxy.port)) == 0

    cluster.wait(listens, kind)
    return proxy


def check(kind, cluster):
    proxy = start_proxy(kind, cluster)

    def as_alice(*command):
        return proxy.etcdctl('--user=alice:secret', *command)[1]

    TAP.equal(
        as_alice('put', '/alice/' + kind, 'v'),
        'OK\n',
        kind + ': a user logs in and writes',
    )
    TAP.equal(
        as_alice('get', '--print-value-only', '/alice/' + kind),
        'v\n',
        kind + ': a user reads a permitted key',
    )
    TAP.like(
        as_alice('get', '/secret'),
        'permission denied',
        kind + ": a read outside the user's role is denied",
    )
    TAP.like(
        proxy.etcdctl('get', '/alice/' + kind)[1],
        'user name is empty',
        kind + ': a read without a login is rejected',
    )
    TAP.like(
        proxy.etcdctl('--user=alice:wrong', 'get', 'a')[1],
        'authentication failed',
        kind + ': a wrong password is rejected',
    )
    lease = as_alice('lease', 'grant', '600').split()[1]
    TAP.like(
        as_alice('lease', 'keep-alive', '--once', lease),
        'keepalived with TTL',
        kind + ': a lease is renewed',
    )
    TAP.equal(
        as_alice('lock', '/alice/lock', 'echo', 'locked'),
        'locked\n',
        kind + ': a user acquires a lock',
    )

    alice = claviger.Client(proxy, token=cluster[0].login('alice', 'secret'))
    revision = cluster[0].put('/alice/watched', kind).header.revision
    request = pb.WatchRequest(
        create_request=pb.WatchCreateRequest(
            key=b'/alice/watched', start_revision=revision
        )
    )
    ended = threading.Event()

    def requests():
        yield request
        ended.wait()

    responses = alice.stub('Watch/Watch')(requests(), 60, alice.metadata())
    TAP.equal(
        next(r.events[0].kv.value for r in responses if r.events),
        kind.encode(),
        kind + ': a watch receives its event',
    )
    ended.set()

    # the manual warns of this
    proxy.etcdctl('--user=root:' + ROOT_PASSWORD, 'get', '/secret')
    TAP.equal(
        'hidden' in proxy.etcdctl('get', '--consistency=s', '/secret')[1],
        kind == 'grpc-proxy',
        kind
        + ': only the cache of grpc-proxy gives the keys of one user to another',
    )
    proxy.kill9()


def main():
    cluster = Cluster(3).start()
    cluster.enable_auth()
    leader = cluster.leader()
    leader.put('/secret', 'hidden')
    for command in (
        'user add alice:secret',
        'role add own',
        'role grant-permission own --prefix readwrite /alice/',
        'user grant-role alice own',
    ):
        cluster.etcdctl(*command.split(), check=True)
    for kind in 'gateway', 'grpc-proxy':
        check(kind, cluster)
    TAP.done()


main()
