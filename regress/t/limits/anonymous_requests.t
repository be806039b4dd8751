#!/usr/bin/python3
"""With authentication on, requests that are open to everybody authenticate
nobody: a connection that makes no others keeps its slot only until another
client needs it."""

import claviger
from claviger import b64, protos, wait_until
from claviger.client import jsonclient
from claviger.client.jsonclient import post
from claviger.client.rawhttp2 import Wire

TAP = claviger.Tap()
H = protos['health']
TIMEOUT = 1


def enable_auth(server):
    """The token of root."""
    root = jsonclient.Connection(server)
    for path, body in (
        ('user/add', {'name': 'root', 'password': 'p'}),
        ('user/add', {'name': 'alice', 'password': 'p'}),
        ('role/add', {'name': 'root'}),
        ('user/grant', {'user': 'root', 'role': 'root'}),
        ('enable', {}),
    ):
        status, answer = post(root, '/v3/auth/' + path, body)
        assert status == 200, answer
    token = post(
        root, '/v3/auth/authenticate', {'name': 'root', 'password': 'p'}
    )[1]['token']
    root.close()
    return token


def main():
    server = claviger.Server(
        args=[
            '--max-connections=5',
            '--reserved-connections=1',
            '--first-request-timeout=%ds' % TIMEOUT,
        ]
    ).start()
    token = enable_auth(server)
    TAP.ok(
        wait_until(lambda: len(claviger.children(server)) == 1),
        'the backend of the connection that enabled authentication exits',
    )

    def backend_for(act):
        """The backend of the one connection that act() opens."""
        before = set(claviger.children(server))
        act()
        new = set(claviger.children(server)) - before
        assert len(new) == 1, new
        return new.pop()

    checker, watcher = claviger.Client(server), claviger.Client(server)
    pages, user, login = [jsonclient.Connection(server) for _ in range(3)]
    check = lambda: checker.call('grpc.health.v1.Health/Check').status
    watch = watcher.stub('grpc.health.v1.Health/Watch')
    watches = []
    unproven = {
        'Health/Check': backend_for(check),
        'Health/Watch': backend_for(
            lambda: watches.append(watch(H.HealthCheckRequest()))
            or next(watches[0])
        ),
        '/health': backend_for(lambda: pages.ask('GET', '/health')),
    }
    proven = {
        'a token': backend_for(
            lambda: post(user, '/v3/kv/range', {'key': b64('a')}, token)
        ),
        'a password': backend_for(
            lambda: post(
                login,
                '/v3/auth/authenticate',
                {'name': 'alice', 'password': 'p'},
            )
        ),
    }
    # this connection sends no request, and its timeout expires after theirs
    # would
    idle = Wire(server)
    assert claviger.are_gone(server, [idle.pid], 60)
    here = claviger.children(server)
    TAP.equal(
        [
            name
            for name, pid in {**unproven, **proven}.items()
            if pid not in here
        ],
        [],
        'connections with only public requests stay open while slots are free',
    )

    # with this one, there are as many connections as slots and login slots
    newcomers = [jsonclient.Connection(server)]
    assert (
        post(newcomers[0], '/v3/kv/range', {'key': b64('a')}, token)[0] == 200
    )
    for name, pid in unproven.items():
        newcomers.append(jsonclient.Connection(server))
        TAP.equal(
            post(newcomers[-1], '/v3/kv/range', {'key': b64('a')}, token)[0],
            200,
            'a new client with a token is served on a full server',
        )
        TAP.ok(
            claviger.are_gone(server, [pid]),
            'a connection that has only requested %s is evicted' % name,
        )
    here = claviger.children(server)
    TAP.equal(
        [name for name, pid in proven.items() if pid not in here],
        [],
        "connections with a token, or with another user's password, are not evicted",
    )
    TAP.equal(check(), 1, 'an evicted health checker reconnects and is served')
    for client in (checker, watcher, pages, user, login, *newcomers):
        client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
