#!/usr/bin/python3
"""Debian's python3-etcd3 (gRPC): plain, with TLS and a password, with TLS and
the name in the certificate."""
import os
import queue

import etcd3

import claviger

import setups

TAP = claviger.Tap()


def connect(setup, **changes):
    options = dict(
        host=setup.host,
        port=setup.port,
        ca_cert=setup.ca,
        cert_cert=setup.cert,
        cert_key=setup.key,
        user=setup.user,
        password=setup.password,
        timeout=30 * claviger.SLOW,
    )
    options.update(changes)
    return etcd3.client(**options)


def refused(call):
    """What the refusal says, or '' if there is none."""
    try:
        result = call()
        if hasattr(result, '__next__'):
            list(result)
        return ''
    except Exception as error:
        return repr(error)


def keys_and_values(c, s):
    c.put('app/a', 'one')
    value, meta = c.get('app/a')
    TAP.equal(
        (value, meta.key, meta.version),
        (b'one', b'app/a', 1),
        s + 'get returns the value and metadata that put stored',
    )
    TAP.equal(
        c.get('app/none')[0], None, s + 'get of a missing key returns None'
    )
    c.put('app/b', 'two')
    TAP.equal(
        [
            v
            for v, _ in c.get_prefix(
                'app/', sort_order='descend', sort_target='key'
            )
        ],
        [b'two', b'one'],
        s + 'get_prefix returns keys in descending order',
    )
    TAP.equal(
        [m.key for _, m in c.get_range('app/a', 'app/b')],
        [b'app/a'],
        s + 'get_range excludes the end of the range',
    )
    TAP.equal(
        [(v, m.key) for v, m in c.get_prefix('app/', keys_only=True)],
        [(b'', b'app/a'), (b'', b'app/b')],
        s + 'keys_only omits the values',
    )
    TAP.equal(
        c.put('app/a', 'three', prev_kv=True).prev_kv.value,
        b'one',
        s + 'put with prev_kv returns the previous value',
    )
    TAP.equal(
        (c.put_if_not_exists('app/a', 'x'), c.put_if_not_exists('app/c', 'x')),
        (False, True),
        s + 'put_if_not_exists creates only a missing key',
    )
    TAP.equal(
        (c.replace('app/a', 'wrong', 'x'), c.replace('app/a', 'three', 'four')),
        (False, True),
        s + 'replace succeeds only if the old value matches',
    )
    TAP.equal(
        (c.delete('app/a'), c.delete('app/a'), c.delete_prefix('app/').deleted),
        (True, False, 2),
        s + 'delete and delete_prefix report what they deleted',
    )


def transactions(c, s):
    t = c.transactions
    c.put('app/t', '1')
    done, answers = c.transaction(
        compare=[
            t.value('app/t') == '1',
            t.version('app/t') > 0,
            t.create('app/none') == 0,
            t.mod('app/t') > 0,
        ],
        success=[t.put('app/t', '2'), t.get('app/t'), t.delete('app/none')],
        failure=[t.get('app/t')],
    )
    TAP.equal(
        (done, answers[1][0][0]),
        (True, b'2'),
        s + 'a transaction whose comparisons hold runs its success branch',
    )
    done, answers = c.transaction(
        compare=[t.value('app/t') == '1'], success=[], failure=[t.get('app/t')]
    )
    TAP.equal(
        (done, answers[0][0][0]),
        (False, b'2'),
        s + 'a transaction whose comparison fails runs its failure branch',
    )
    done, _ = c.transaction(
        compare=[],
        success=[
            t.txn(
                compare=[t.value('app/t') == '2'],
                success=[t.put('app/t', '3')],
                failure=[],
            )
        ],
        failure=[],
    )
    TAP.equal(c.get('app/t')[0], b'3', s + 'a nested transaction is executed')


def watches(c, s):
    events, cancel = c.watch_prefix('app/w/')
    c.put('app/w/1', 'x')
    c.put('app/w/1', 'y')
    c.delete('app/w/1')
    kinds = [type(next(events)).__name__ for _ in range(3)]
    cancel()
    TAP.equal(
        kinds,
        ['PutEvent', 'PutEvent', 'DeleteEvent'],
        s + 'watch_prefix delivers puts and deletes in order',
    )
    got = queue.Queue()
    id = c.add_watch_callback('app/w/2', got.put, prev_kv=True)
    c.put('app/w/2', 'one')
    c.put('app/w/2', 'two')
    seen = []
    while len(seen) < 2:  # both in one answer, or one after the other
        seen += [
            e.value
            for e in getattr(got.get(timeout=30 * claviger.SLOW), 'events', [])
        ]
    TAP.equal(
        seen, [b'one', b'two'], s + 'add_watch_callback delivers each event'
    )
    c.cancel_watch(id)
    with setups.Repeated(lambda: c.put('app/w/3', 'late')):
        TAP.equal(
            c.watch_once('app/w/3', timeout=30 * claviger.SLOW).value,
            b'late',
            s + 'watch_once returns the next event',
        )
    revision = c.put('app/w/4', 'a').header.revision
    c.put('app/w/4', 'b')
    events, cancel = c.watch('app/w/4', start_revision=revision)
    TAP.equal(
        [next(events).value, next(events).value],
        [b'a', b'b'],
        s + 'a watch from an earlier revision delivers past events',
    )
    cancel()


def leases(c, s):
    lease = c.lease(6000)
    c.put('app/l', 'x', lease=lease)
    info = c.get_lease_info(lease.id)
    TAP.ok(
        info.TTL > 5900 and list(info.keys) == [b'app/l'],
        s + 'a lease reports its remaining TTL and its keys',
        str(info),
    )
    TAP.equal(
        [r.TTL for r in lease.refresh()],
        [6000],
        s + 'refreshing a lease restores its TTL',
    )
    lease.revoke()
    TAP.equal(c.get('app/l')[0], None, s + 'revoking a lease deletes its key')
    with c.lock('app/lock', ttl=60) as lock:
        # to wait for a lock that is held fails in this release of the client,
        # with etcd as well: its wait() does not fit Debian's tenacity
        TAP.ok(lock.is_acquired(), s + 'a free lock is acquired')
    with c.lock('app/lock', ttl=60) as lock:
        TAP.ok(lock.is_acquired(), s + 'a released lock can be acquired again')


def cluster(c, s, admin):
    TAP.equal(
        [m.client_urls for m in c.members],
        [[admin.url]],
        s + 'the member list contains the client URL',
    )
    status = c.status()
    TAP.ok(
        status.version.startswith('3.') and status.leader is not None,
        s + 'the status contains the version and the leader',
        status.version,
    )


def administration(c, s):
    """What root may do."""
    revision = c.put('app/x', '1').header.revision
    c.compact(revision)
    TAP.ok(
        'compacted' in refused(lambda: c.compact(revision)),
        s + 'a second compaction at the same revision is rejected',
    )
    c.defragment()
    TAP.equal(
        list(c.list_alarms()),
        [],
        s + 'defragment succeeds, and no alarm is listed',
    )
    if c.metadata is None:
        # this release of the client sends no token with hash()
        TAP.ok(isinstance(c.hash(), int), s + 'hash returns a number')
    path = claviger.path('snapshot')
    with open(path, 'wb') as file:
        c.snapshot(file)
    TAP.ok(os.path.getsize(path) > 100, s + 'snapshot writes a file')


def permissions(c, setup, s):
    TAP.ok(
        'permission denied' in refused(lambda: c.get('other')),
        s + 'reading a key without permission is denied',
        refused(lambda: c.get('other')),
    )
    TAP.ok(
        'permission denied' in refused(lambda: c.put('other', 'x')),
        s + 'writing a key without permission is denied',
    )
    wrong = refused(lambda: connect(setup, user='app', password='wrong'))
    TAP.ok(
        'authentication failed' in wrong,
        s + 'a wrong password is rejected',
        wrong,
    )


def main():
    setups.print_versions('python3-etcd3', 'python3-grpcio')
    for name in setups.SETUPS:
        setup = setups.Setup(name)
        s = name + ': '
        c = connect(setup)
        part = lambda function, *arguments: setups.section(
            TAP, name, function, *arguments
        )
        part(keys_and_values, c, s)
        part(transactions, c, s)
        part(cluster, c, s, setup)
        part(watches, c, s)
        part(leases, c, s)
        if name == 'plain':
            part(administration, c, s)
        else:
            part(permissions, c, setup, s)
            part(
                administration,
                connect(setup, user='root', password=setups.ROOT_PASSWORD),
                s,
            )
        c.close()
        setup.server.kill9()
    TAP.done()


main()
