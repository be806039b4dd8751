#!/usr/bin/python3
"""Data moves from etcd to Claviger and back, and clients see the same.

Arguments select other snapshots in regress/data/etcd, such as 3.7-full.
"""
import os
import sys
import urllib.request

import claviger
from claviger import Cluster, tool
from claviger.client import console
from claviger.deployment import migration
from claviger.deployment.migration import (
    ALL,
    SAMPLE_USERS,
    accounts,
    compare,
    connect,
    etcd_restore,
    history,
    login,
    move_in,
    new_etcd,
    new_path,
    permissions,
    refusal,
    sample,
    save,
    start_etcd,
    stop_etcd,
    view,
    view_of_copy,
)
from claviger.server.catchup import FLAGS, are_equal

TAP = claviger.Tap()
READ, WRITE = 0, 1


def add_user(root, name, *roles, **fields):
    root.call(
        'Auth/UserAdd', name=name, **(fields or dict(password=name + '-pw'))
    )
    for role in roles:
        root.call('Auth/UserGrantRole', user=name, role=role)


def add_role(root, name, *permissions):
    root.call('Auth/RoleAdd', name=name)
    for kind, key, end in permissions:
        root.call(
            'Auth/RoleGrantPermission',
            name=name,
            perm=dict(permType=kind, key=key, range_end=end),
        )


def test_sample(name):
    path = new_path(sample(name))
    before = start_etcd(path)
    want = view(before, SAMPLE_USERS)
    server, _ = move_in(path, claviger.Server(['--password-encryption=bcrypt']))
    compare(
        TAP,
        view(server, SAMPLE_USERS),
        want,
        name + ' after the move to Claviger',
    )
    path = save(server, 'root:root-pw')
    after = start_etcd(path)
    compare(
        TAP,
        view(after, SAMPLE_USERS),
        want,
        name + ' after the move back to etcd',
    )
    for each in before, server, after:
        each.kill9()


def test_cluster():
    cluster = Cluster(3, FLAGS)
    path = new_path(sample('3.7-bumped-alarm'))
    for member in cluster:
        _, text = tool(
            'clav_restore',
            path,
            '-D',
            member.data,
            '--name',
            member.name,
            '--initial-cluster',
            cluster.initial_cluster(),
            '--initial-advertise-peer-urls',
            member.peer_url,
        )
    TAP.ok(
        'NOSPACE is omitted' in text,
        "clav_restore reports that etcd's NOSPACE alarm is omitted",
        text,
    )
    cluster.start()
    TAP.equal(
        [cluster[0].get(key) for key in 'abc'],
        [b'3', b'2', b'4'],
        'three members restored from an etcd snapshot serve its keys',
    )
    TAP.equal(
        sorted(history(connect(cluster[0]))[0]),
        [1000004, 1000005],
        "a restored cluster keeps etcd's bumped revision",
    )
    path = save(cluster[0])
    TAP.equal(
        etcd_restore(path, new_path())['revision'],
        1000005,
        "etcd's tool finds the revision of a snapshot",
    )
    bumped = claviger.Server(FLAGS)
    tool(
        'clav_restore',
        path,
        '-D',
        bumped.data,
        '--bump-revision=1000',
        '--mark-compacted',
    )
    path = save(bumped.start())
    new = start_etcd(path)
    TAP.equal(
        (etcd_restore(path, new_path())['revision'], history(connect(new))),
        (1001005, history(connect(bumped))),
        'etcd restores a snapshot whose revision was bumped without a key change',
    )
    new.kill9()
    bumped.kill9()
    TAP.ok(
        cluster[1].put('d', '5') and are_equal(cluster),
        'a cluster restored from an etcd snapshot accepts and replicates writes',
    )
    cluster.kill9()


def test_directory():
    old = new_etcd().start()
    data = old.data
    root = connect(old)
    for lease in 7, 8:
        root.call('Lease/LeaseGrant', ID=lease, TTL=5000)
        root.put(b'l/%d' % lease, lease=lease)
    root.call('Lease/LeaseRevoke', ID=7)
    text = refusal(data)
    TAP.ok(
        'etcd is running' in text and 'etcdctl snapshot save' in text,
        'clav_restore refuses the directory of a running etcd',
        text,
    )
    old.process.kill()
    old.process.wait()
    text = refusal(data)
    TAP.ok(
        'not stop cleanly' in text and 'etcdctl snapshot save' in text,
        'clav_restore refuses the directory of a killed etcd',
        text,
    )

    # etcd 3.4 does not save its index for any of these
    root = connect(old.start())
    root.call('Lease/LeaseGrant', ID=9, TTL=6000)
    add_role(root, 'clav_compact', (READ, b'z', b''))
    add_role(root, 'etcd_clav_compact', (WRITE, b'z', b''))
    add_role(
        root,
        'twice',
        (READ, b'a', b''),
        (WRITE, b'a', b'b'),
        (READ, b'a', b'b'),
    )
    # only early releases accept a permission without a key
    claviger.error_of(lambda: add_role(root, 'keyless', (READ, b'', b'\0')))
    add_user(root, 'root', 'root')
    add_user(root, 'ann', 'clav_compact', 'twice', 'keyless')
    root.call('Auth/AuthEnable')
    passwords = dict(root='root-pw', ann='ann-pw')
    want = view_of_copy(old, passwords)
    stop_etcd(old)
    server, text = move_in(data)
    del want['users and roles']
    compare(
        TAP,
        view(server, passwords),
        want,
        "after clav_restore of a stopped etcd's directory",
    )
    TAP.ok(
        'renamed to "etcd_etcd_clav_compact"' in text
        and not migration.may(
            login(server, 'ann', 'ann-pw'), 'KV/Compact', revision=2
        ),
        'an etcd role with a predefined name is renamed and gains no privileges',
        text,
    )
    root = login(server, 'root', 'root-pw')
    root.call('Lease/LeaseRevoke', ID=8)
    TAP.equal(
        root.call('KV/Range', **ALL).count,
        0,
        'an imported key is deleted when its lease is revoked',
    )

    with open(
        os.path.join(data, 'member/wal/%016x-%016x.wal' % (0, 0)), 'r+b'
    ) as log:
        log.seek(log.read(10000).index(b'l/7'))
        log.write(b'x')
    TAP.ok(
        'is damaged' in refusal(data),
        'clav_restore refuses an etcd directory with a damaged WAL',
    )
    server.kill9()


def test_tree(server):
    """123 pages fit below a branch.  With 124 leaves the last must not be left
    without a sibling."""
    root = connect(server)
    for first in range(0, 124 * 8, 124):
        root.call(
            'KV/Txn',
            success=[
                dict(request_put=dict(key=b'%03d' % n, value=b'v' * 450))
                for n in range(first, first + 124)
            ],
        )
    new = start_etcd(save(server))
    for side in root, connect(new):
        revision = side.delete(b'001', range_end=b'991').header.revision
        side.call('KV/Compact', revision=revision, physical=True)
    compare(
        TAP,
        view(new, {}),
        view(server, {}),
        'after etcd has compacted a snapshot written by Claviger',
    )
    new.kill9()


def test_accounts(server):
    root = connect(server)
    add_role(root, 'app', (READ, b'a/', b'a0'))
    add_user(root, 'root', 'root', 'app')
    add_user(root, 'ann', 'app', 'clav_snapshot')
    add_user(root, 'machine', 'root', options=dict(no_password=True))
    root.call('Auth/AuthEnable')
    console.Client(server, 'root', 'root-pw').ask(
        "ALTER PREFIX 'a/' LIMIT '1MB'"
    )
    login(server, 'ann', 'ann-pw').call('Lease/LeaseGrant', ID=5, TTL=5000)
    TAP.like(
        tool('clav_dump', '--for-etcd', save(server, 'ann:ann-pw'))[1],
        'no administrator can log in',
        'clav_dump --for-etcd warns if no administrator could log in to etcd',
    )
    server.stop()
    server.args.append('--password-encryption=bcrypt')
    login(server.start(), 'root', 'root-pw').call(
        'Auth/UserChangePassword', name='root', password='nöu'
    )
    path = save(server, 'ann:ann-pw')
    text = tool('clav_dump', '--for-etcd', path)[1]
    TAP.ok(
        text.count('needs a new password') == 1
        and '"ann" needs' in text
        and '"clav_snapshot"' in text
        and 'prefix "a/" loses its storage limit' in text,
        'clav_dump --for-etcd lists the passwords, roles and limits that would be lost',
        text,
    )

    new = start_etcd(path)
    TAP.ok(
        not any(
            login(new, name, typed)
            for name in ('root', 'ann', 'machine')
            for typed in ('', name + '-pw')
        ),
        'after the move back, etcd accepts neither an old nor an empty password',
    )
    root = login(new, 'root', 'nöu')
    TAP.equal(
        accounts(root)[0],
        dict(root=['app', 'root'], ann=['app'], machine=['root']),
        "after the move back, root's bcrypt password works and users keep their roles",
    )
    TAP.ok(
        history(root) == history(login(server, 'root', 'nöu')),
        'etcd keeps the revision of a compacted deletion after the move back',
    )
    # a snapshot shows that etcd has run only after etcd has stored the version
    # of its cluster
    assert claviger.wait_until(
        lambda: b'not_decided'
        not in urllib.request.urlopen('http://%s/version' % new.endpoint).read()
    )
    unchanged = save(new, 'root:nöu')
    root.call('Auth/UserChangePassword', name='ann', password='other')
    TAP.equal(
        permissions(login(new, 'ann', 'other')),
        permissions(login(server, 'ann', 'ann-pw')),
        'a user has the same permissions in etcd after the move back',
    )
    root.call('Auth/UserRevokeRole', name='ann', role='app')
    test_own_bucket(path, unchanged, save(new, 'root:nöu'))


def test_own_bucket(ours, unchanged, changed):
    """What only Claviger knows survives etcd's tools, and does not undo what
    etcd has changed."""
    records = lambda path: tool('clav_dump', path, '--show-password-hashes')[
        1
    ].split('\n')
    of = lambda path, *tables: [
        line
        for line in records(path)
        if line.startswith(tuple('{"table":"' + t for t in tables))
    ]
    data = new_path()
    etcd_restore(ours, data)
    TAP.ok(
        records(data) == records(ours)
        and all(
            word in ''.join(records(data))
            for word in (
                'argon2id',
                'max_bytes',
                '"owner":"ann"',
                'clav_snapshot',
            )
        ),
        "etcd's restore keeps hashes, limits, owners and predefined roles",
    )
    TAP.equal(
        of(unchanged, 'auth', 'user', 'role'),
        of(ours, 'auth', 'user', 'role'),
        "a running etcd preserves Claviger's users and roles if it changes none of them",
    )
    TAP.ok(
        '"cluster_id":"0"' in records(unchanged)[0]
        and 'owner' not in ''.join(of(unchanged, 'lease')),
        "a snapshot of an etcd that has run drops Claviger's lease owners and cluster ID",
    )
    server, text = move_in(changed)
    TAP.ok(
        'etcd has changed users or roles' in text
        and not login(server, 'ann', 'ann-pw')
        and not migration.may(
            login(server, 'ann', 'other'), 'KV/Range', key=b'a/1'
        ),
        'a password or role that was withdrawn in etcd does not come back',
        text,
    )
    server.kill9()


for sample_name in (
    sys.argv[1:] or '3.4-full 3.5-compacted 3.6-compacted 3.7-compacted'.split()
):
    test_sample(sample_name)
test_cluster()
test_directory()
ours = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
test_tree(ours)
test_accounts(ours)
TAP.done()
