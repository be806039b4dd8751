#!/usr/bin/python3
"""Debian's python3-etcd3gw (JSON over HTTP/1.1): plain, with TLS and a token,
with TLS and the name in the certificate."""
from etcd3gw.client import Etcd3Client

import claviger

import setups

TAP = claviger.Tap()


def connect(setup):
    c = Etcd3Client(
        host=setup.host,
        port=setup.port,
        protocol='https' if setup.tls else 'http',
        ca_cert=setup.ca,
        cert_cert=setup.cert,
        cert_key=setup.key,
        timeout=30 * claviger.SLOW,
        api_path='/v3/',
    )
    c.session.trust_env = False  # no other CA or proxy
    if setup.user:
        # it has no login of its own
        token = c.post(
            c.get_url('/auth/authenticate'),
            json={'name': setup.user, 'password': setup.password},
        )['token']
        c.session.headers['Authorization'] = token
    return c


def keys_and_values(c, s):
    c.put('app/a', 'one')
    TAP.equal(
        c.get('app/a'), [b'one'], s + 'get returns the value that put stored'
    )
    TAP.equal(
        c.get('app/none'), [], s + 'get of a missing key returns no values'
    )
    c.put('app/b', 'two')
    value, meta = c.get('app/b', metadata=True)[0]
    TAP.equal(
        (value, meta['key'], meta['version']),
        (b'two', b'app/b', '1'),
        s + 'get with metadata returns the key and its version',
    )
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
        (c.create('app/a', 'x'), c.create('app/c', 'x')),
        (False, True),
        s + 'create succeeds only for a missing key',
    )
    TAP.equal(
        (c.replace('app/a', 'wrong', 'x'), c.replace('app/a', 'one', 'four')),
        (False, True),
        s + 'replace succeeds only if the old value matches',
    )
    TAP.equal(
        (c.delete('app/a'), c.delete('app/a'), c.delete_prefix('app/')),
        (True, False, True),
        s + 'delete and delete_prefix report whether they deleted a key',
    )


def transactions(c, s):
    from etcd3gw.utils import _encode

    c.put('app/t', '1')
    key = _encode('app/t')
    done = c.transaction(
        {
            'compare': [
                {
                    'key': key,
                    'result': 'EQUAL',
                    'target': 'VALUE',
                    'value': _encode('1'),
                }
            ],
            'success': [{'request_put': {'key': key, 'value': _encode('2')}}],
            'failure': [{'request_range': {'key': key}}],
        }
    )
    TAP.equal(
        (done.get('succeeded'), c.get('app/t')),
        (True, [b'2']),
        s + 'a transaction whose comparison holds runs its success branch',
    )


def watches(c, s):
    events, cancel = c.watch_prefix('app/w/')
    c.put('app/w/1', 'x')
    c.put('app/w/1', 'y')
    c.delete('app/w/1')
    got = [next(events) for _ in range(3)]
    TAP.equal(
        [(e.get('type', 'PUT'), e['kv'].get('value')) for e in got],
        [('PUT', b'x'), ('PUT', b'y'), ('DELETE', None)],
        s + 'watch_prefix delivers puts and deletes in order',
    )
    cancel()
    other = connect_again(c)
    with setups.Repeated(lambda: other.put('app/w/3', 'late')):
        TAP.equal(
            c.watch_once('app/w/3', timeout=30 * claviger.SLOW)['kv']['value'],
            b'late',
            s + 'watch_once returns the next event',
        )


def connect_again(c):
    """A client for another thread, as the same user."""
    other = Etcd3Client(
        host=c.host, port=c.port, protocol=c.protocol, api_path=c.api_path
    )
    other.session.trust_env = False
    other.session.verify, other.session.cert = c.session.verify, c.session.cert
    other.session.headers = c.session.headers
    return other


def leases(c, s):
    lease = c.lease(6000)
    c.put('app/l', 'x', lease=lease)
    TAP.ok(
        lease.ttl() > 5900 and lease.keys() == [b'app/l'],
        s + 'a lease reports its remaining TTL and its keys',
    )
    TAP.equal(lease.refresh(), 6000, s + 'refreshing a lease restores its TTL')
    lease.revoke()
    TAP.equal(c.get('app/l'), [], s + 'revoking a lease deletes its key')


def locks(c, s):
    with c.lock('app/lock', ttl=60) as lock:
        TAP.ok(lock.is_acquired(), s + 'a free lock is acquired')
        TAP.ok(
            not c.lock('app/lock', ttl=60).acquire(),
            s + 'a lock that is held cannot be acquired',
        )
    TAP.ok(
        c.lock('app/lock', ttl=60).acquire(),
        s + 'a released lock can be acquired again',
    )


def cluster(c, s, setup):
    TAP.equal(
        [m['clientURLs'] for m in c.members()],
        [[setup.url]],
        s + 'the member list contains the client URL',
    )
    TAP.ok(
        c.status()['version'].startswith('3.'),
        s + 'the status contains an etcd 3 version',
    )


def permissions(c, s):
    for name, call in (
        ('get', lambda: c.get('other')),
        ('put', lambda: c.put('other', 'x')),
    ):
        try:
            call()
            said = 'nothing'
        except Exception as error:
            said = getattr(error, 'detail_text', None) or str(error)
        TAP.ok(
            'permission denied' in said,
            s + '%s of a key without permission is denied' % name,
            said,
        )


def main():
    setups.print_versions('python3-etcd3gw')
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
        part(locks, c, s)
        if name != 'plain':
            part(permissions, c, s)
        setup.server.kill9()
    TAP.done()


main()
