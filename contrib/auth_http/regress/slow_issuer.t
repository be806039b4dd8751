#!/usr/bin/python3
# build: asan
"""Several users share a connection, as behind a proxy, while the service that
checks some of their tokens hangs."""
import concurrent.futures
import json
import os
import threading

import claviger
from claviger import Cluster, Stream, reload, write
from claviger.auth.access import BAD_TOKEN, DENIED, outcome, told
from claviger.auth.webservice import Service

TAP = claviger.Tap()


class Issuer:
    """Accepts the tokens that begin with "good", but answers only while .is_up
    is set."""

    def __init__(self):
        self.is_up = threading.Event()
        self.is_up.set()
        self.asked = []

    def __call__(self, handler, body):
        token = json.loads(body)['token']
        self.asked.append(token)
        self.is_up.wait()
        return (
            (200, json.dumps({'user': token, 'roles': ['root']}))
            if token.startswith('good')
            else (403, '')
        )


def watch(client):
    stream = Stream(client)
    assert stream.create(key=b'k').created
    return stream


def put(client, value):
    return outcome(lambda: client.put(b'k', value, prev_kv=True))


def main():
    issuer = Issuer()
    rules = (
        'local all password\nhost root,ann all password\nhost all,+root all auth_http url=%s timeout_ms=60000\n'
        % Service(issuer, None).url
    )
    policy = write('policy', '# none\n')
    cluster = Cluster(
        1,
        [
            '--hba-file=' + write('rules', rules),
            '--module-timeout=100s',
            '--modules=abac file=' + policy,
        ],
        console=True,
    ).start()
    cluster.enable_auth()
    member = cluster[0]
    ann = claviger.Client(member, token=member.add_user('ann'))
    guest = ann.with_token('good-token-of-a-guest')
    watches = [watch(ann), watch(guest)]

    issuer.is_up.clear()
    unknown = concurrent.futures.ThreadPoolExecutor().submit(
        put, ann.with_token('unknown-token'), b''
    )
    assert claviger.wait_until(lambda: 'unknown-token' in issuer.asked)
    TAP.equal(
        [
            put(ann.with_token(member.login('ann', 'ann')), b'1'),
            *map(told, watches),
        ],
        [None, '1', '1'],
        "a token issued by the server does not wait for the check of another client's token",
    )
    reload(member)
    TAP.equal(
        [put(guest, b'2'), *map(told, watches)],
        [None, '2', '2'],
        'a reload with the same rules does not need the issuer',
    )
    os.rename(write('next', 'deny read prefix other for all\n'), policy)
    TAP.ok(
        claviger.wait_until(
            lambda: outcome(lambda: guest.range(b'other')) == DENIED
        ),
        'a new policy takes effect while the issuer hangs',
    )

    write('rules', 'host nobody all reject\n' + rules)
    reload(member)
    TAP.equal(
        [put(ann, b'3'), told(watches[0]), watches[1].answers.empty()],
        [None, '3', True],
        "after a change of the HBA rules, only the issuer's tokens wait for the issuer",
    )
    issuer.is_up.set()
    TAP.equal(
        told(watches[1]),
        '3',
        'a watch that waited for the issuer loses no event',
    )
    TAP.ok(
        unknown.result() in (BAD_TOKEN, 'request timed out'),
        'the unknown token is rejected once the issuer responds',
    )

    member.ask('AUTH DISABLE')
    reload(member)
    TAP.equal(
        [put(ann.with_token(None), b'4'), *map(told, watches)],
        [None, '4', '4'],
        'with authentication off, a reload ends no watch',
    )
    member.kill9()
    TAP.done()


main()
