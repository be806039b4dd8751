#!/usr/bin/python3
"""Backends get the keys of values from the authenticator: for each form of
permission, and while it dies or stalls."""
import contextlib
import os
import signal
import time

import grpc

import claviger
from claviger import Cluster, Stream, pb
from claviger.auth import access
from claviger.auth.access import outcome, told
from claviger.client import rawgrpc

TAP = claviger.Tap()
TIMED_OUT = 'request timed out'
KILL = ('value-keys-before-reply', 'kill')
DEEP = b'/1/2/3/4/5/6/7/8/9/10/'
# a permission, and a key within it
FORMS = {
    'a directory': (b'/dir/', b'/dir0', b'/dir/sub/k'),
    'the name of a directory': (b'/name/', b'', b'/name/'),
    'a prefix without a slash': (b'job-', b'job.', b'job-1'),
    'a range': (b'/r/a', b'/r/c', b'/r/b/k'),
    'a deep directory': (DEEP, DEEP[:-1] + b'0', DEEP + b'k'),
    'a long key': (b'/l/' + b'x' * 5000, b'', b'/l/' + b'x' * 5000),
    'a prefix of a very long key': (b'very', b'verz', b'very' + b'y' * 50000),
    'keys up to the end': (b'\xff', b'\0', b'\xff\xff/\xff'),
}


def requests(member):
    return claviger.metric(member, 'claviger_value_key_requests_total')


def new_epoch(member, key='/dir/k'):
    """Write a value whose key no backend has."""
    member.console().ask('CREATE ROLE passing; DROP ROLE passing')
    member.put(key, 'new')


def test_forms(cluster, ann):
    for name, (begin, end, key) in FORMS.items():
        cluster[0].put(key, name * 20)
        cluster[0].call(
            'Auth/RoleGrantPermission',
            name='r',
            perm=dict(permType='READWRITE', key=begin, range_end=end),
        )
    cluster[2].restart()
    for name, (_, _, key) in FORMS.items():
        TAP.equal(
            [member.get(key, token=ann) for member in cluster],
            [name.encode() * 20] * 3,
            'every member decrypts a value for a permission on ' + name,
        )
    TAP.equal(
        len({member.call('Maintenance/HashKV').hash for member in cluster}),
        1,
        'members have the same HashKV although their encryption keys differ',
    )


def test_round_trips(cluster, ann):
    member = cluster[1]
    for prefix in b'/dir/many/', b'job-many':
        puts = [
            pb.RequestOp(
                request_put=pb.PutRequest(
                    key=prefix + b'%03d' % i, value=b'%03d' % (599 - i)
                )
            )
            for i in range(600)
        ]
        for i in range(0, len(puts), 100):
            member.call('KV/Txn', success=puts[i : i + 100])
        keys = dict(key=prefix, range_end=prefix + b'z', token=ann)
        before = requests(member)
        values = [kv.value for kv in member.call('KV/Range', **keys).kvs]
        TAP.equal(
            values,
            [b'%03d' % i for i in reversed(range(600))],
            'a range of 600 keys under %r returns all decrypted values'
            % prefix,
        )
        TAP.ok(
            requests(member) - before <= 12,
            'a range of 600 keys needs few key requests to the authenticator',
            requests(member) - before,
        )
        before = requests(member)
        TAP.equal(
            [
                kv.key[-3:]
                for kv in member.call(
                    'KV/Range',
                    sort_target='VALUE',
                    sort_order='ASCEND',
                    limit=2,
                    **keys,
                ).kvs
            ],
            [b'599', b'598'],
            'a range of encrypted values is sorted correctly by value',
        )
        TAP.equal(
            requests(member),
            before,
            "a repeated range uses the backend's cached decryption keys",
        )
        member.call('Auth/RoleAdd', name=prefix.decode())
        member.call('KV/Txn', success=puts[:100])
        before = requests(member)
        TAP.equal(
            (
                len(
                    member.call('KV/DeleteRange', prev_kv=True, **keys).prev_kvs
                ),
                requests(member) - before <= 10,
            ),
            (600, True),
            'a delete that returns 600 previous values needs few key requests',
        )


def test_proxy(cluster, ann):
    member = cluster[0]
    shared = claviger.Client(member)
    watch = Stream(shared.with_token(ann))
    watch.create(key=b'/dir/k')
    member.call('Auth/UserAdd', name='bob', password='bob')
    for _ in range(40):
        shared.with_token(member.login('bob', 'bob')).call(
            'Auth/UserGet', name='bob'
        )
    new_epoch(member)
    TAP.equal(
        told(watch),
        'new',
        'a watch still decrypts values after another user sent many tokens on its connection',
    )
    watch.close()


def test_first_event(cluster, ann):
    member = cluster[0]
    new_epoch(member)
    member.get('/dir/k')
    before = requests(member)
    watch = Stream(claviger.Client(member, token=ann))
    for key in b'/dir/a', b'/dir/b', b'/other/forbidden':
        watch.create(key=key)
    TAP.ok(
        claviger.wait_until(lambda: requests(member) > before),
        'creating a watch fetches its decryption key',
    )
    member.put('/dir/a', 'first')
    TAP.equal(
        (told(watch), requests(member) - before),
        ('first', 1),
        'neither the first event nor further watches in the directory need another key request',
    )
    watch.close()


def test_late_prefetch(cluster, ann):
    member = cluster[0]
    client = claviger.Client(member, token=ann)
    new_epoch(member, '/other')
    client.put(b'/dir/late', b'late')
    position = len(member.log_text())
    pid = claviger.auxiliary(member, 'authentica')
    os.kill(pid, signal.SIGSTOP)
    watch = Stream(client)
    watch.create(key=b'/dir/late')
    os.kill(pid, signal.SIGCONT)
    TAP.ok(
        'did not provide the key' not in member.log_text()[position:],
        'creating a watch does not wait for a stopped authenticator as long as a read does',
    )
    TAP.equal(
        client.range(b'/dir/late').kvs[0].value,
        b'late',
        'a read gets its key after the request for a watch was abandoned',
    )
    watch.close()


def test_changing_epochs():
    """The authenticator must not answer from a version that is older than the
    request."""
    cluster = Cluster(1, args=['--unsafe-no-fsync']).start()
    cluster.enable_auth()
    connections = [rawgrpc.Connection(cluster[0].port) for _ in range(8)]
    put_and_get = [
        dict(request_put=dict(key=b'k', value=b'v')),
        dict(request_range=dict(key=b'k')),
    ]
    errors = []
    for turn in range(120):
        calls = []
        for i, connection in enumerate(connections):
            calls += [
                rawgrpc.Call(
                    connection,
                    'Auth/RoleAdd',
                    cluster.token,
                    name='%d.%d' % (turn, i),
                ),
                rawgrpc.Call(
                    connection,
                    'KV/Txn',
                    cluster.token,
                    success=put_and_get,
                ),
            ]
        for each in calls:
            try:
                each.next()
            except rawgrpc.Failed as error:
                errors.append(str(error))
    TAP.is_empty(
        errors,
        'no decryption key is missing when each write starts a new epoch',
    )


def test_past_epochs(cluster, ann):
    """A connection that kept a key for every epoch would grow for as long as it
    lasts."""
    member = cluster[0]
    client = claviger.Client(member, token=ann)

    def requests_for_old_value_after(epochs):
        for _ in range(epochs):
            new_epoch(member)
            client.range(b'/dir/k')
        before = requests(member)
        client.range(b'/dir/old')
        return requests(member) - before

    new_epoch(member, '/dir/old')
    TAP.equal(
        [requests_for_old_value_after(epochs) for epochs in (0, 5, 70, 0)],
        [1, 0, 1, 0],
        'a backend keeps a decryption key for a few epochs, but not forever',
    )


def test_death(cluster, ann):
    member = cluster[0]
    new_epoch(member)
    armed = member.points.arm(*KILL)
    TAP.equal(
        (member.get('/dir/k', token=ann), os.path.exists(armed)),
        (b'new', False),
        'a read gets its decryption key from the next authenticator if the first one dies',
    )


def test_stall(cluster, ann):
    member = cluster[0]
    session = member.console()
    session.ask('SELECT 1')
    watch = access.open_watch(member, ann, '/dir/k')
    member.call('Auth/RoleAdd', name='stall')
    client = claviger.Client(member, token=cluster.token)
    client.range(b'job-1')
    version = client.range(b'/dir/k').kvs[0].version
    # so that the client's cache is due to be emptied
    for _ in range(70):
        new_epoch(member, '/dir/other')

    pid = claviger.auxiliary(member, 'authentica')
    os.kill(pid, signal.SIGSTOP)
    client.put(b'/dir/k', b'stalled')
    session.send("SELECT value FROM keys WHERE key = '/dir/k'")
    TAP.equal(
        outcome(lambda: client.range(b'/dir/k')),
        TIMED_OUT,
        'a read that needs a new decryption key fails while the authenticator is stopped',
    )
    TAP.equal(
        outcome(session.rows),
        TIMED_OUT,
        'a query that needs a new decryption key fails while the authenticator is stopped',
    )
    TAP.equal(
        (told(watch), watch.error.code()),
        (TIMED_OUT, grpc.StatusCode.UNAVAILABLE),
        'a watch that cannot get a decryption key fails with UNAVAILABLE',
    )
    compare = [pb.Compare(key=b'/dir/k', target='VALUE', value=b'stalled')]
    TAP.equal(
        [
            outcome(lambda: client.call('KV/Txn', compare=compare)),
            outcome(lambda: client.call('Maintenance/HashKV')),
        ],
        [TIMED_OUT] * 2,
        'a value compare and HashKV fail instead of using encrypted bytes',
    )
    TAP.equal(
        client.range(b'job-1').kvs[0].value,
        b'a prefix without a slash' * 20,
        'values with cached decryption keys are readable while the authenticator is stopped',
    )
    TAP.like(
        outcome(lambda: client.put(b'/dir/k', b'again', prev_kv=True)),
        'was carried out, but its response timed out',
        'a write whose prev_kv gets no key in time reports that it was applied',
    )
    os.kill(pid, signal.SIGCONT)
    claviger.wait_until(
        lambda: outcome(lambda: client.range(b'/dir/k')) is None
    )
    kv = client.range(b'/dir/k').kvs[0]
    TAP.equal(
        (kv.value, kv.version),
        (b'again', version + 2),
        'the connection reads again after the stall, and each write was applied once',
    )


@contextlib.contextmanager
def short_stall():
    """Stop another server's authenticator during the block, and at least for as
    long as its replacement would take."""
    cluster = Cluster(
        1, args=['--election-timeout=50000'], console=True, points=[KILL]
    ).start()
    cluster.enable_auth()
    member = cluster[0]
    watch = access.open_watch(member, cluster.token, '/dir/k')
    new_epoch(member, '/other')
    pid = claviger.auxiliary(member, 'authentica')
    os.kill(pid, signal.SIGSTOP)
    member.put('/dir/k', 'late')
    check = rawgrpc.Call(
        rawgrpc.Connection(member.port),
        'KV/Range',
        'unknown',
        key=b'k',
    )
    ends = time.monotonic() + 6
    yield
    claviger.wait_until(lambda: time.monotonic() > ends)
    os.kill(pid, signal.SIGCONT)
    TAP.equal(
        told(watch),
        'late',
        'a watch survives a stall of the authenticator that is shorter than the request timeout',
    )
    TAP.equal(
        rawgrpc.error_of_call(check),
        'etcdserver: invalid auth token',
        'the check of a token may take until the request timeout',
    )
    watch.close()
    cluster.stop()


def main():
    cluster = Cluster(3, console=True, points=[KILL]).start()
    cluster.enable_auth()
    cluster[0].call('Auth/RoleAdd', name='r')
    ann = cluster[0].add_user('ann', 'r')
    for test in (
        test_forms,
        test_round_trips,
        test_proxy,
        test_first_event,
        test_late_prefetch,
        test_past_epochs,
        test_death,
    ):
        test(cluster, ann)
    with short_stall():
        test_stall(cluster, ann)
    cluster.stop()
    test_changing_epochs()
    TAP.done()


main()
