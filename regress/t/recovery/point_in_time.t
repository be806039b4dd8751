#!/usr/bin/python3
"""A snapshot and the archive give the state at an index, a revision or a time,
or an error."""
import os
import shutil

import claviger
from claviger import ROOT_PASSWORD, Cluster, Tap, pb, tool
from claviger.auth import access
from claviger.auth.access import BAD_LOGIN, BAD_TOKEN, outcome
from claviger.storage.archives import (
    archiving,
    contents,
    directory,
    entries,
    files,
    recover,
    save,
    summary,
    wait_archived,
)

TAP = Tap()
cluster = archiving(args=['--archive-timeout=20ms'], console=True)
cluster[0].env.update(claviger.NO_PRECHECK)
cluster.start()
one, ARCHIVE = cluster[0], cluster.archive


def mark():
    """A snapshot at the end of an archive file."""
    path = save(one)
    wait_archived(one)
    return path


def copy_of_archive():
    return shutil.copytree(ARCHIVE, os.path.join(directory(one), 'copy'))


def messages_of_recovery(snapshot):
    status, text = tool(
        'clav_restore',
        snapshot,
        '--archive',
        ARCHIVE,
        '--output',
        os.path.join(directory(one), 'out'),
    )
    assert status == 0, text
    return text


def recovered_server(snapshot, *args):
    """It has the ids of the old server, and uses the same archive."""
    new = Cluster(1, ['--archive-directory=' + ARCHIVE, *args])[0]
    new.peer_url = one.peer_url
    code, text = tool(
        'clav_restore',
        snapshot,
        '-D',
        new.data,
        '--name',
        new.name,
        '--initial-advertise-peer-urls',
        new.peer_url,
        '--archive',
        ARCHIVE,
        '--target-index',
        str(summary(good)['applied_index']),
    )
    assert code == 0, text
    new.start()
    new.cluster.token = new.login('root', ROOT_PASSWORD)
    return new


cluster.enable_auth()
for i in range(20):
    one.put('k%d' % (i % 7), 'first %d' % i)
one.delete(b'k1')
one.call('KV/Compact', revision=10)
one.call('Lease/LeaseGrant', ID=1, TTL=5000)
one.put('leased', 'x', lease=1)
revoked, kept = one.add_user('ann'), one.add_user('bob')
# The snapshot has neither the alarm nor the login, but apply needs both for the
# next entries.
one.call(
    'Maintenance/Alarm',
    action=pb.AlarmRequest.ACTIVATE,
    memberID=one.id,
    alarm=pb.NOSPACE,
)
base = mark()
one.call(
    'Maintenance/Alarm',
    action=pb.AlarmRequest.DEACTIVATE,
    memberID=one.id,
    alarm=pb.NOSPACE,
)
access.revoke_token(one, revoked)
one.call('Auth/UserChangePassword', name='ann', password='second')
one.put('by ann', 'x', token=one.login('ann', 'second'))
outcome(lambda: one.put('refused', 'x', lease=99))
one.call('Lease/LeaseRevoke', ID=1)
middle = mark()
one.call('KV/Compact', revision=23)
one.call('Lease/LeaseGrant', ID=2, TTL=5000)
one.call('Auth/RoleAdd', name='late')
one.call(
    'KV/Txn',
    success=[
        pb.RequestOp(request_put=pb.PutRequest(key=key, lease=2))
        for key in (b'a', b'b')
    ],
)
good = mark()
one.delete(b'\0', range_end=b'\0', token=kept)
one.call('Auth/UserChangePassword', name='ann', password='third')
last = mark()
one.kill9()


def test_targets():
    (accident,) = entries(ARCHIVE, '--kind=delete-range', '--user=bob')
    (before,) = entries(ARCHIVE, '--kind=txn')
    want = contents(good)
    TAP.equal(
        recover(base, ARCHIVE),
        contents(last),
        'recovery without a target reaches the last archived entry',
    )
    TAP.equal(
        recover(base, ARCHIVE, '--target-index', accident['index'] - 1),
        want,
        'recovery with --target-index stops before an accidental deletion',
    )
    TAP.equal(
        recover(
            middle, ARCHIVE, '--target-revision', accident['revision_after'] - 1
        ),
        want,
        'recovery with --target-revision stops at that revision',
    )
    TAP.equal(
        recover(base, ARCHIVE, '--target-time', before['time']),
        want,
        'recovery with --target-time stops at a time that clav_logdump prints',
    )
    TAP.equal(
        [e['key'] for e in entries(ARCHIVE) if e.get('refused')],
        ['refused'],
        'clav_logdump marks refused entries',
    )
    for options, text in (
        (['--target-revision', 1000], 'target was not reached'),
        (['--target-index', 1000], 'target was not reached'),
        (['--target-time', '2999-01-01T00:00Z'], 'target was not reached'),
        (['--target-revision', 3], 'earlier than the snapshot'),
        (['--target-time', '2001-01-01 00:00+01'], 'earlier than the snapshot'),
        (['--target-time', '2999-01-01 00:00'], 'zone'),
        (['--target-index', 50, '--target-revision', 25], 'only one target'),
    ):
        TAP.contains(
            recover(base, ARCHIVE, *options),
            text,
            'recovery is refused with the options %s' % options,
        )
    result = recover(
        base,
        ARCHIVE,
        '--target-revision',
        25,
        '--initial-cluster',
        'default=http://a:1,b=http://b:1',
    )
    TAP.ok(
        not isinstance(result, str),
        "the settings of a cluster's member do not prevent a recovery into a file",
        result,
    )
    TAP.equal(
        {os.stat(path).st_mode & 0o777 for path in files(ARCHIVE)},
        {0o600},
        'archive files are readable only by their owner',
    )


def set_format(path, number):
    """Rewrite the header of an archive file (raftworker/archive/format.c), with
    its CRC32C."""
    with open(path, 'r+b') as file:
        frame = bytearray(file.read(52)[12:])
        frame[4] = number
        crc = 0xFFFFFFFF
        for byte in frame:
            crc ^= byte
            for _ in range(8):
                crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
        file.seek(8)
        file.write(crc.to_bytes(4, 'little') + frame)


def test_damage():
    def flip(path):
        with open(path, 'r+b') as file:
            byte = file.read()[-1]
            file.seek(-1, os.SEEK_END)
            file.write(bytes([byte ^ 1]))

    for name, number, harm in (
        ('missing', -2, os.remove),
        ('changed', -2, flip),
        ('changed last', -1, flip),
        ('empty last', -1, lambda path: os.truncate(path, 0)),
    ):
        copy = copy_of_archive()
        harm(files(copy)[number])
        TAP.contains(
            recover(base, copy),
            'the archive lacks entries',
            'recovery is refused with a damaged archive: %s file' % name,
        )
        TAP.equal(
            tool('clav_logdump', '--archive', copy, '--stats')[0],
            1,
            'clav_logdump --stats detects a damaged archive',
        )
    TAP.equal(
        recover(base, copy, '--archive', ARCHIVE),
        contents(last),
        'recovery takes damaged entries from a second copy of the archive',
    )
    TAP.equal(
        recover(base, copy, '--target-revision', summary(good)['revision']),
        contents(good),
        'damage after the target does not prevent recovery',
    )
    copy = copy_of_archive()
    set_format(files(copy)[-1], 1)
    TAP.contains(
        recover(base, copy),
        'has archive format 1',
        'recovery refuses an archive file of an earlier format',
    )
    copy = copy_of_archive()
    name = os.path.basename(files(copy)[-1])
    set_format(
        shutil.copy(files(copy)[-1], os.path.join(copy, 'f' * 16 + name[16:])),
        1,
    )
    TAP.equal(
        recover(base, copy),
        contents(last),
        'recovery ignores a file of an earlier format in another timeline',
    )


def test_server():
    new = recovered_server(base)
    TAP.equal(
        [
            outcome(lambda: new.login('ann', word))
            for word in ('ann', 'second', 'third')
        ],
        [BAD_LOGIN, None, BAD_LOGIN],
        'a recovered user has the password that was valid at the target',
    )
    lease = new.call('Lease/LeaseTimeToLive', ID=2, keys=True)
    TAP.ok(
        lease.TTL > 0 and sorted(lease.keys) == [b'a', b'b'],
        'a recovered lease is active and has its keys',
    )
    while new.status().raftIndex < summary(last)['applied_index']:
        for _ in range(20):
            new.put('other', 'history')
    TAP.equal(
        [
            outcome(lambda: new.get('a', token=token))
            for token in (revoked, kept)
        ],
        [BAD_TOKEN] * 2,
        'simple tokens from before a recovery are invalid',
    )
    newer = save(new)
    other = summary(newer)
    new.stop()
    TAP.equal(
        other['cluster_id'],
        summary(base)['cluster_id'],
        'a recovered server keeps the cluster ID',
    )
    TAP.equal(
        recover(base, ARCHIVE),
        contents(last),
        "the recovered server's archive files do not affect recovery of the old timeline",
    )
    TAP.contains(
        messages_of_recovery(base),
        'has a later timeline of this member, ' + other['timeline'],
        'a recovery of the abandoned history warns of the new one',
    )
    TAP.ok(
        'later timeline' not in messages_of_recovery(newer),
        'a recovery of the newest timeline gives no warning about a later one',
    )
    TAP.contains(
        recover(base, ARCHIVE, '--timeline', other['timeline']),
        'different histories',
        'recovery refuses to combine the old and the new timeline',
    )
    copy = copy_of_archive()
    for path in files(copy):
        if other['timeline'] not in path:
            os.remove(path)
    TAP.contains(
        recover(base, copy),
        'no files for timeline',
        'recovery does not continue an old snapshot with the new timeline',
    )
    TAP.contains(
        recover(base, copy, '--timeline', other['timeline']),
        'another history',
        'recovery refuses a diverged timeline even if --timeline names it',
    )


def test_jwt():
    secret = os.path.join(one.dir, 'secret')
    with open(os.open(secret, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as file:
        file.write('s' * 40)
    flag = '--auth-token=jwt,sign-method=HS256,ttl=10h,priv-key=' + secret
    first = recovered_server(base, flag)
    token = first.login('bob', 'bob')
    first.kill9()
    second = recovered_server(base, flag)
    TAP.equal(
        [
            outcome(lambda: second.get('a', token=t))
            for t in (token, second.login('bob', 'bob'))
        ],
        [BAD_TOKEN, None],
        'a JWT of an abandoned history is invalid',
    )
    second.kill9()


def test_cleanup():
    before = files(ARCHIVE)
    cut = shutil.copy(middle, middle + '.cut')
    os.truncate(cut, 600)
    code, _ = tool('clav_archivecleanup', ARCHIVE, cut)
    listed = tool('clav_archivecleanup', '--dry-run', ARCHIVE, middle)[
        1
    ].split()
    TAP.equal(
        (code, files(ARCHIVE)),
        (1, before),
        'clav_archivecleanup removes nothing with a damaged snapshot or --dry-run',
    )
    tool('clav_archivecleanup', ARCHIVE, middle)
    TAP.ok(
        listed and sorted(files(ARCHIVE) + listed) == before,
        'clav_archivecleanup removes exactly the files that --dry-run lists',
    )
    TAP.equal(
        {os.path.basename(path)[:16] for path in listed},
        {summary(middle)['timeline']},
        "clav_archivecleanup removes only files of the snapshot's timeline",
    )
    TAP.equal(
        recover(middle, ARCHIVE),
        contents(last),
        'clav_archivecleanup keeps the files that the snapshot needs',
    )


def test_backup():
    place = directory(one)
    shutil.copy(good, os.path.join(place, 'by hand.snap'))
    one.start()
    before = files(ARCHIVE)
    os.environ.update(
        claviger.etcdctl_environment(),
        ETCDCTL_ENDPOINTS=one.url,
        ETCDCTL_USER='root:' + ROOT_PASSWORD,
    )
    code, text = tool('clav_backup', '--reserve=0', '--archive', ARCHIVE, place)
    TAP.ok(
        code == 0 and set(before) - set(files(ARCHIVE)),
        'clav_backup cleans the archive',
        text,
    )
    TAP.equal(
        recover(good, ARCHIVE),
        contents(last),
        'clav_backup keeps the archive files that its oldest snapshot needs',
    )


def test_output():
    text = tool(
        'clav_restore', good, '--archive', ARCHIVE, '--output', good + '.later'
    )[1]
    TAP.contains(
        text,
        'are valid again',
        'a recovery warns that revoked permissions may be valid again',
    )
    indexes = [entry['index'] for entry in entries(ARCHIVE, '--kind=put,login')]
    total = entries(ARCHIVE, '--kind=put,login', '--stats')[-1]
    TAP.equal(
        (total['first_index'], total['last_index']),
        (min(indexes), max(indexes)),
        'clav_logdump --stats covers all timelines',
    )

    name = 'e\u009b2J\u202e\u00e4'
    for form in ('console', 'json'):
        new = recovered_server(
            good, '--log-min-duration=0', '--log-format=' + form
        )
        new.call('Auth/UserAdd', name=name, password='e')
        outcome(lambda: new.get('a', token=new.login(name, 'e')))
        snapshot = save(new)
        new.stop()
        TAP.contains(
            new.log_text(),
            'e\\u009b2J\\u202e\u00e4',
            'control characters in a user name are escaped in the %s log'
            % form,
        )
    TAP.contains(
        tool('clav_dump', snapshot)[1],
        'e\\u009b2J\\u202e\u00e4',
        'control characters in a user name are escaped by clav_dump',
    )


for test in (
    test_targets,
    test_damage,
    test_server,
    test_jwt,
    test_output,
    test_cleanup,
    test_backup,
):
    test()
TAP.done()
