#!/usr/bin/python3
# check-long: run LONG=1
"""With the default quota and little memory, users leave room for root, and
users who may write no key leave room for all.

An argument sets the members' memory_limit in MiB (default 128).  Without it,
the floods of leases and logins meet a store of 16 MB, to be short.  Only
check-long runs all cases.
"""
import hashlib
import itertools
import os
import sys
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger import Cluster, write
from claviger.storage import volumes
from claviger.storage.volumes import error_of

TAP = claviger.Tap()
NO_SPACE = 'etcdserver: mvcc: database space exceeded'
MEMORY = [
    '--memory-limit=%sMiB' % (sys.argv[1] if sys.argv[1:] else 128),
    '--auth-token-ttl=3600',
]
TINY = MEMORY + ['--shared-memory-size=16MB'] * (not sys.argv[1:])
NUMBERS = itertools.count()


def at_once(member, method, token, requests):
    """The set of the errors of concurrent requests; '' stands for success."""
    with ThreadPoolExecutor(32) as pool:
        return set(
            pool.map(
                lambda fields: error_of(
                    member.call, method, token=token, **fields
                ),
                requests,
            )
        )


def until_refused(member, method, token, make_request, n):
    """Send n requests at a time until all of them fail.  Returns the errors."""
    while '' in (
        errors := at_once(
            member, method, token, [make_request() for _ in range(n)]
        )
    ):
        pass
    return errors


def data_bytes(member):
    return claviger.metric(
        member, 'claviger_store_used_bytes'
    ) - claviger.metric(member, 'claviger_store_retired_bytes')


def put_errors(members, token):
    return [
        error_of(member.put, 'k/last', bytes(100000), token=token)
        for member in members
    ]


def add_users(member, names):
    for name in names:
        member.call('Auth/UserAdd', name=name, password='secret')
    return [member.login(name, 'secret') for name in names]


def user_fills_memory(member, token, what, key_bytes, value_bytes, nputs):
    def txn():
        return dict(
            success=[
                {
                    'request_put': {
                        'key': (b'k/%09d' % next(NUMBERS)).ljust(key_bytes),
                        'value': bytes(value_bytes),
                    }
                }
                for _ in range(nputs)
            ]
        )

    errors = until_refused(member, 'KV/Txn', token, txn, 32) | until_refused(
        member, 'KV/Txn', token, txn, 1
    )
    TAP.equal(
        (errors, put_errors([member], None)),
        ({NO_SPACE}, ['']),
        'root can write after a user has filled the memory with ' + what,
    )
    member.call('KV/DeleteRange', token=token, **volumes.ALL)
    TAP.equal(
        put_errors([member], None),
        [''],
        'root can write after the user has deleted these keys with ' + what,
    )
    member.call(
        'KV/Compact',
        revision=member.put('z', '').header.revision,
        physical=True,
    )
    TAP.ok(
        claviger.wait_until(lambda: put_errors([member], token) == ['']),
        'the user can write again after a compaction of ' + what,
    )


def test_reserve():
    cluster = Cluster(1, MEMORY).start()
    token = volumes.add_user(cluster[0])
    cases = [
        ('medium values', 100, 2000, 24),
        ('large values', 0, 60000, 1),
        ('long keys', 3000, 0, 16),
        ('empty values', 0, 0, 128),
    ]
    for case in cases if claviger.LONG else cases[:1]:
        user_fills_memory(cluster[0], token, *case)
    TAP.like(
        cluster[0].log_text(),
        'the memory for data is nearly full: refusing writes from user "app"',
        'the log says that a user is refused for lack of memory',
    )
    cluster.stop()


def test_users_without_roles():
    """They use the one member that has plenty of memory."""
    cluster = Cluster(3, ['--auth-token-ttl=3600'] + claviger.CHEAP_LOGINS)
    large, *small = cluster
    for member in small:
        member.args += TINY
    cluster.start()
    writer = volumes.add_user(large)
    capacity = claviger.metric(small[0], 'claviger_store_data_limit_bytes')
    names = [str(i).ljust(1000, 'x') for i in range(8)]
    tokens = add_users(large, names)

    errors = set().union(
        *(
            until_refused(
                large, 'Lease/LeaseGrant', token, lambda: dict(TTL=9000), 64
            )
            for token in (tokens if claviger.LONG else tokens[:1])
        )
    )
    TAP.equal(
        errors,
        {'claviger: the user has too many leases'},
        'users without a role reach their limit on leases',
    )
    TAP.ok(
        data_bytes(large) < capacity / 6,
        "leases take only a share of the majority's memory",
        data_bytes(large),
    )
    TAP.equal(
        error_of(large.call, 'Lease/LeaseGrant', token=writer, TTL=9000),
        '',
        'another user still gets a lease',
    )

    before = data_bytes(large)
    for name in itertools.islice(
        itertools.cycle(names), int(capacity / 6 / 1000 / 50)
    ):
        assert at_once(
            large,
            'Auth/Authenticate',
            '',
            [dict(name=name, password='secret')] * 50,
        ) == {''}
    TAP.ok(
        data_bytes(large) - before < capacity / 10,
        "simple tokens take only a share of the majority's memory",
        data_bytes(large) - before,
    )

    cluster.wait_applied()
    TAP.equal(
        [put_errors(cluster, token) for token in (writer, None)],
        [[''] * 3] * 2,
        'a user and root can write on every member after the floods of leases and logins',
    )
    TAP.equal(
        [member.state() for member in cluster],
        ['ready'] * 3,
        'no member is set aside after the floods of leases and logins',
    )

    until_refused(
        large,
        'KV/Put',
        writer,
        lambda: dict(key=b'k/big', value=bytes(60000)),
        1,
    )
    cluster.wait_applied()
    TAP.equal(
        put_errors(cluster, None),
        [''] * 3,
        "a user of a larger member leaves root room in the majority's memory",
    )
    cluster.stop()


def test_names_of_a_module():
    """Each token has a user of its own, whose long name goes into the usage
    record and with the user's lease."""
    secrets = [
        os.urandom(16).hex() for _ in range(2000 if TINY != MEMORY else 9000)
    ]
    tokens = write(
        'tokens',
        ''.join(
            '%s:%s:none\n'
            % (
                hashlib.sha256(secret.encode()).hexdigest(),
                secret.ljust(1000, 'x'),
            )
            for secret in secrets
        ),
    )
    hba = write(
        'hba',
        'host root,app all password\nhost all all auth_file file=%s tokens=%s\nlocal all password\n'
        % (write('users', ''), tokens),
    )
    cluster = Cluster(1, TINY + ['--hba-file=' + hba], console=True).start()
    member = cluster[0]
    writer = volumes.add_user(member)
    before = data_bytes(member)
    with ThreadPoolExecutor(8) as pool:
        errors = set(
            pool.map(
                lambda secret: error_of(
                    member.call, 'Lease/LeaseGrant', token=secret, TTL=9000
                ),
                secrets,
            )
        )
    # A report of usage follows the earlier ones.  If their queue is full, the
    # next read repeats it.
    cluster.wait(
        lambda: member.get('k/none', token=writer)
        or member.ask(
            "SELECT 1 FROM usage WHERE username = 'app' AND access = 'READ'"
        ),
        'the usage record',
    )
    TAP.ok(
        errors <= {'', 'claviger: too many leases'} and '' in errors,
        "a module's users get leases up to the total limit",
        errors,
    )
    TAP.ok(
        data_bytes(member) - before
        < claviger.metric(member, 'claviger_store_data_limit_bytes') / 4,
        'the names of many users take only a share of the memory in leases and in the usage record',
        data_bytes(member) - before,
    )
    TAP.equal(
        put_errors(cluster, writer),
        [''],
        "a user can write after a flood of a module's names",
    )
    cluster.stop()


def test_small_minority():
    cluster = Cluster(3)
    cluster[0].args += MEMORY
    small = cluster.start()[0]
    token = volumes.add_user(cluster[1])
    while not error_of(small.put, 'k/big', bytes(60000), token=token):
        pass
    TAP.ok(
        claviger.wait_until(lambda: volumes.is_set_aside(small)),
        'a single small member is set aside when its own users fill it, so that they move to the others',
    )
    TAP.equal(
        put_errors(cluster[1:], token),
        [''] * 2,
        'a single small member does not limit the users of the others',
    )
    cluster.stop()


test_reserve()
test_users_without_roles()
if claviger.LONG:
    test_names_of_a_module()
    test_small_minority()
TAP.done()
