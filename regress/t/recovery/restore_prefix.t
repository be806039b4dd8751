#!/usr/bin/python3
"""clav_restore --prefix writes keys from a snapshot or the archive into a
running cluster."""
import datetime
import gzip
import os
import subprocess
import time

import claviger
from claviger.storage import archives, encryption
from claviger.storage.restores import delete, state, stopped

TAP = claviger.Tap()
KEY = '--encryption-key-file=' + encryption.key_file(encryption.master_key())
LOGIN = '--login=' + encryption.key_file('root:' + claviger.ROOT_PASSWORD)


def launch(*options, file=None, access=(KEY, LOGIN), inject=''):
    return subprocess.Popen(
        [
            claviger.program('clav_restore'),
            file or snapshot,
            '--prefix=/p/',
            '-e',
            member.url,
            *access,
            *options,
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=dict(os.environ, CLAVIGER_INJECT=inject),
    )


def finish(process):
    """The output, followed by the exit status."""
    return '%sexit %d' % (process.communicate()[0], process.returncode)


def restore(*options, **more):
    return finish(launch(*options, **more))


def test_default():
    delete(kv, b'/p/')
    kv.call('Lease/LeaseRevoke', ID=2)
    kv.put(b'/p/07', b'later')
    kv.call('KV/Compact', revision=kv.put(b'/p/new', b'later').header.revision)
    later = state(kv, b'/p/')
    plan = restore('--dry-run')
    TAP.equal(state(kv, b'/p/'), later, 'the dry run writes nothing')
    TAP.like(
        plan,
        r"(?s)skip '/p/07': changed later.*skip '/p/lost': lease is gone.*41 created, 0 updated, 0 deleted, 2 skipped\nexit 0",
        'the dry run lists the skipped keys and the totals',
    )
    TAP.equal(
        sorted(restore().splitlines()[:-2]),
        sorted(plan.splitlines()[:-2]),
        'the real run reports the same actions as the dry run',
    )
    TAP.equal(
        state(kv, b'/p/'),
        {**saved, **later},
        'a restore keeps keys that were written after the snapshot',
    )
    TAP.like(restore(), ': 0 created', 'a second restore creates no keys')


def test_exact():
    revision = kv.put(b'/p/08', b'later').header.revision
    TAP.like(
        restore('--exact', '--if-revision=%d' % (revision - 1)),
        '0 created, 1 updated, 1 deleted, 2 skipped',
        '--if-revision skips keys that were changed after that revision',
    )
    restore('--exact')
    TAP.equal(
        (state(kv, b'/p/'), len(state(kv, b'/q/'))),
        (saved, 1),
        '--exact restores the prefix, and nothing else',
    )


def test_failures():
    for options, more, pattern in [
        (
            ['--exact'],
            {'inject': 'keystream-write@5=kill'},
            'could not read the keys.*exit 1',
        ),
        (['--exact', '--prefix=/q/'], {}, 'no keys with this prefix.*exit 1'),
        (['--target-revision=9999'], {}, 'only revisions.*exit 1'),
        ([], {'access': [LOGIN]}, 'no key was provided.*exit 1'),
        ([], {'access': [KEY]}, 'user name is empty.*exit 1'),
        (['--prefix='], {}, 'exit 2'),
        (['-D', member.dir + '/new'], {}, 'exit 2'),
        (['--if-revision=5'], {}, 'exit 2'),
    ]:
        TAP.like(
            restore(*options, **more),
            '(?s)' + pattern,
            'clav_restore --prefix %s fails with: %s' % (options[:1], pattern),
        )
    TAP.equal(
        (state(kv, b'/p/'), len(state(kv, b'/q/'))),
        (saved, 1),
        'no failed restore has changed a key',
    )


def test_permissions():
    grant = lambda kind: kv.call(
        'Auth/RoleGrantPermission',
        name='app',
        perm={'permType': kind, 'key': b'/p/', 'range_end': b'/p0'},
    )
    kv.call('Auth/RoleAdd', name='app')
    kv.call('Auth/UserAdd', name='ann', password='ann')
    kv.call('Auth/UserGrantRole', user='ann', role='app')
    ann = [KEY, '-u', 'ann:ann']
    kv.put(b'/foreign', b'v', lease=1)
    kv.delete(b'/p/leased')
    grant('READ')
    output = restore(access=ann)
    TAP.like(
        output,
        "(?s)permission denied for '/p/leased'.*exit 1",
        'without WRITE the tool fails, and names the key',
    )
    TAP.unlike(
        output,
        'not confirmed|again',
        'a permission error is not reported as an uncertain outcome',
    )
    grant('READWRITE')
    delete(kv, b'/p/')
    TAP.like(
        restore(access=ann),
        "(?s)skip '/p/leased': no access to its lease.*41 created.*exit 0",
        'a key is skipped if its lease has a key that the user cannot write',
    )
    TAP.equal(
        set(saved) - set(state(kv, b'/p/')),
        {b'/p/leased'},
        'all keys except the one with the inaccessible lease are restored',
    )


def test_races():
    delete(kv, b'/p/')
    kv.put(b'/p/01', b'bad')
    kv.put(b'/p/extra', b'bad')
    theirs = {key: (b'theirs', 0) for key in (b'/p/00', b'/p/01', b'/p/extra')}
    process = launch('--exact', inject='online-before-txn@1=stop')
    with stopped(process.pid):
        for key in theirs:
            kv.put(key, b'theirs')
        kv.call('Lease/LeaseRevoke', ID=1)
        kv.call('Lease/LeaseGrant', ID=1, TTL=9000)
    del saved[b'/p/leased']
    TAP.like(
        finish(process),
        '39 created, 0 updated, 0 deleted, 5 skipped\nexit 0',
        'keys and leases that change during a restore are skipped',
    )
    TAP.equal(
        state(kv, b'/p/'),
        {**saved, **theirs},
        'no concurrent write is lost, and no key is attached to a reused lease ID',
    )
    TAP.like(
        restore('--dry-run'),
        "skip '/p/leased': lease ID may have been reused",
        'a dry run recognizes a reused lease ID',
    )

    delete(kv, b'/p/')
    process = launch(inject='online-before-txn@8=stop')
    with stopped(process.pid):
        kv.call(
            'Maintenance/Alarm',
            action='ACTIVATE',
            memberID=member.id,
            alarm='NOSPACE',
        )
    TAP.like(
        finish(process),
        '(?s)space exceeded.*so far: %d created.*exit 1'
        % len(state(kv, b'/p/')),
        'a restore that fails midway reports how many keys it has created',
    )
    kv.call(
        'Maintenance/Alarm',
        action='DEACTIVATE',
        memberID=member.id,
        alarm='NOSPACE',
    )


def test_sources():
    restore('--exact', '--target-revision=3')
    TAP.equal(
        list(state(kv, b'/p/')),
        [b'/p/00', b'/p/01'],
        '--target-revision restores an earlier revision from the snapshot',
    )

    revision = kv.put(b'/p/archived', b'v').header.revision
    want = state(kv, b'/p/')
    claviger.wait_until(
        lambda: restore(
            '--dry-run',
            '--archive',
            members.archive,
            '--target-revision=%d' % revision,
        ).endswith('exit 0'),
        step=0.3,
    )
    moment = datetime.datetime.now(datetime.timezone.utc).isoformat(
        timespec='milliseconds'
    )
    # the archive records whole milliseconds
    claviger.wait_until(
        lambda: time.time()
        > datetime.datetime.fromisoformat(moment).timestamp() + 0.002
    )
    for target in '--target-revision=%d' % revision, '--target-time=' + moment:
        delete(kv, b'/p/')
        TAP.ok(
            claviger.wait_until(
                lambda: restore('--archive', members.archive, target).endswith(
                    'exit 0'
                ),
                step=0.3,
            ),
            'a restore from the archive succeeds with ' + target.split('=')[0],
        )
        TAP.equal(
            state(kv, b'/p/'),
            want,
            'a restore from the archive yields the keys as of its target',
        )

    path = member.dir + '/etcd.db'
    with open(path, 'wb') as file:
        file.write(
            gzip.open(
                claviger.TOP + '/regress/data/etcd/etcd-3.7-full.db.gz'
            ).read()
        )
    TAP.like(
        restore('--prefix=hot', file=path),
        '(?s)not encrypted.*exit 1',
        'a plaintext snapshot is refused if a key is given',
    )
    TAP.like(
        restore('--prefix=hot', file=path, access=[LOGIN]),
        "(?s)create 'hot'.*exit 0",
        'keys can be restored from an etcd snapshot',
    )


members = archives.archiving(
    args=[
        KEY,
        '--max-txn-ops=8',
        '--max-request-bytes=65536',
        '--archive-timeout=1s',
    ]
)
members.start()
members.enable_auth()
member = members[0]
kv = claviger.Client(member, token=members.token)
for i in range(40):
    kv.put(b'/p/%02d' % i, b'%d' % i * 12000)
kv.put(b'/p/\0\xff', b'')
for lease, name in (1, b'/p/leased'), (2, b'/p/lost'):
    kv.put(name, b'v', lease=kv.call('Lease/LeaseGrant', ID=lease, TTL=9000).ID)
snapshot = archives.save(member)
saved = state(kv, b'/p/')
del saved[b'/p/lost']
kv.put(b'/q/other', b'v')
for test in (
    test_default,
    test_exact,
    test_failures,
    test_permissions,
    test_races,
    test_sources,
):
    test()
TAP.equal(members.stop(), [0], 'the server shuts down cleanly')
TAP.done()
