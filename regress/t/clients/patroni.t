#!/usr/bin/python3
"""Debian's Patroni with PostgreSQL 15 on Claviger as its etcd3 store, TLS and
auth on: bootstrap, replica, switchover, loss of the leader.

One member is known by the name in its certificate, the other by a password
(and a certificate that is no user's).
"""
import os
import shutil
import subprocess

import claviger
from claviger.workload.patronis import (
    BIN,
    DIR,
    TTL,
    Member,
    own,
    patronictl,
    wait_for,
)

import etcdctl
import setups

TAP = claviger.Tap()


def copy_certificate(name):
    path = os.path.join(DIR, name)
    shutil.copy(setups.certificate(name), path)
    os.chmod(path, 0o600)
    return own(path)


def store_for(setup, certificate, with_password):
    store = {
        'hosts': [setup.server.endpoint],
        'protocol': 'https',
        'cacert': os.path.join(DIR, 'ca.crt'),
    }
    if setup.cert:
        store.update(
            cert=os.path.join(DIR, certificate + '.crt'),
            key=os.path.join(DIR, certificate + '.key'),
        )
    if with_password:
        # without use_proxies this release of Patroni asks for the list of
        # members before it logs in (doc/applications/clients.md)
        store.update(username='app', password=setups.PASSWORD, use_proxies=True)
    return store


def bootstrap(one, two):
    """Says whether the rest makes sense."""
    one.start()
    took = wait_for(lambda: one.role() == 'primary', 240)
    if not TAP.ok(
        took is not None,
        'bootstrap: the first member is primary',
        one.log_end(),
    ):
        return False
    two.start()
    took = wait_for(lambda: two.role() == 'replica', 240)
    if not TAP.ok(
        took is not None, 'the second member is a replica', two.log_end()
    ):
        return False
    TAP.equal(
        one.sql('CREATE TABLE t (n int)')
        or one.sql('INSERT INTO t VALUES (1) RETURNING n'),
        '1',
        'the primary takes writes',
    )
    TAP.ok(
        wait_for(lambda: two.sql('SELECT n FROM t') == '1', 120) is not None,
        'what the primary writes is on the replica',
    )
    status, text = patronictl(two, 'list')
    return TAP.ok(
        status == 0 and 'Leader' in text and 'Replica' in text,
        'patronictl list shows a leader and a replica',
        text,
    )


def switchover(one, two):
    status, text = patronictl(
        one, 'switchover', '--leader', 'one', '--candidate', 'two', '--force'
    )
    # it looks for the new leader for some seconds only; we look longer
    TAP.ok(
        status == 0
        and (
            'Successfully switched over' in text
            or 'Switchover status unknown' in text
        ),
        'patronictl switchover succeeds',
        text,
    )
    TAP.ok(
        wait_for(lambda: two.role() == 'primary', 240) is not None,
        'the second member is primary after the switchover',
        two.log_end(),
    )
    TAP.ok(
        wait_for(lambda: one.role() == 'replica', 240) is not None,
        'the first member is a replica after the switchover',
        one.log_end(),
    )
    TAP.equal(
        two.sql('INSERT INTO t VALUES (2) RETURNING n'),
        '2',
        'the new primary takes writes',
    )
    TAP.ok(
        wait_for(lambda: one.sql('SELECT count(*) FROM t') == '2', 120)
        is not None,
        'the new replica receives the writes of the new primary',
    )


def leader_loss(one, two, ctl):
    leader = (
        ctl.raw('get', '--print-value-only', '/service/demo/leader')[1]
        .decode()
        .strip()
    )
    TAP.equal(leader, 'two', 'the leader key contains the name of the primary')
    two.kill()
    took = wait_for(lambda: one.role() == 'primary', TTL + 240)
    TAP.ok(
        took is not None,
        'the leader is gone: the other member is primary',
        one.log_end(),
    )
    print('# after %s s, with a TTL of %d s' % (took and round(took, 1), TTL))
    TAP.equal(
        one.sql('SELECT count(*) FROM t'), '2', 'no row is lost in the failover'
    )
    TAP.equal(
        one.sql('INSERT INTO t VALUES (3) RETURNING n'),
        '3',
        'the promoted member accepts writes after the failover',
    )
    two.start()
    TAP.ok(
        wait_for(
            lambda: two.role() == 'replica'
            and two.sql('SELECT count(*) FROM t') == '3',
            240,
        )
        is not None,
        'the lost member comes back as a replica',
        two.log_end(),
    )


def versions():
    for command in (['patroni', '--version'], [BIN + '/postgres', '--version']):
        print(
            '# '
            + subprocess.run(
                command, capture_output=True, text=True
            ).stdout.strip()
        )


def main():
    versions()
    # etcd's gateway takes no names from certificates
    by_name = not setups.AGAINST_ETCD
    setup = setups.Setup('certificate' if by_name else 'password')
    certificate = [
        '--cert',
        setups.certificate('root.crt'),
        '--key',
        setups.certificate('root.key'),
    ]
    root = etcdctl.Ctl(
        setup.server,
        ['--cacert', setup.ca, '--user', 'root:' + setups.ROOT_PASSWORD]
        + (certificate if by_name else []),
    )
    # the permission of doc/access/authorization.md
    root.run(
        'role',
        'grant-permission',
        '--prefix',
        'app',
        'readwrite',
        '/service/demo/',
    )
    for name in ('ca.crt', 'app.crt', 'app.key', 'nobody.crt', 'nobody.key'):
        copy_certificate(name)
    one = Member('one', store_for(setup, 'app', with_password=not by_name))
    two = Member('two', store_for(setup, 'nobody', with_password=True))
    try:
        if bootstrap(one, two):
            switchover(one, two)
            leader_loss(one, two, root)
    finally:
        one.kill()
        two.kill()
        setup.server.kill9()
        shutil.rmtree(DIR, ignore_errors=True)
    TAP.done()


main()
