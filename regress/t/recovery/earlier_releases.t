#!/usr/bin/python3
"""This build restores the snapshots of earlier releases with everything in
them, and still has their names (doc/upgrade.md).  It uses their directories and
archives if it runs their format, and otherwise refuses them unchanged.

    earlier_releases.t --record [DIRECTORY]

adds the release of this build to regress/data/releases.  DIRECTORY supplies a
master.key and further snapshots/*.db.

The file of a release has:
    names.json      its settings, metrics, and columns of the console
    master.key
    plain/, encrypted/
        data/       the directory of a server that was killed some changes after a checkpoint
        base.db     a snapshot from the middle of that history
        archive/    the archived log
        rows.json   queries, and the rows that the server gave before it was killed
    snapshots/
        NAME.db     plain and encrypted: the end of that history; trial: a copy that follows etcd, in permissive mode
        NAME.json   what the release itself showed after it had restored the file and finalized the upgrade

Release 2.0.0 has also written these snapshots:
    inherited-6, inherited-7    of a directory of release 1.0, in two formats and after add_rare_state().  The first
                                revisions have no author, and ann's old password has no credential revision.
    encrypted-without-mac       recovered from a backup of release 1.1
    ../role-limits.db           with the limits that test_role_limits() describes
"""
import hashlib
import json
import os
import pathlib
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import time

import claviger
from claviger import ROOT_PASSWORD, Cluster, tool, write
from claviger.auth.access import BAD_LOGIN, BAD_TOKEN, DENIED, outcome
from claviger.client import web
from claviger.server import releases
from claviger.storage import archives, encryption, logfiles

TAP = claviger.Tap()
# Only a major release may remove a name, and CHANGELOG lists it.
REMOVED_NAMES = {
    'setting snapshot_min_rate',
    'column role_limits.role text',
    'column role_limits.prefix text',
    'column role_limits.max_bytes bigint',
    'column role_limits.used_bytes bigint',
}
RELEASES = pathlib.Path(claviger.TOP, 'regress', 'data', 'releases')
KINDS = ('plain', 'encrypted')
TABLES = (
    'keys',
    'history',
    'lease_keys',
    'memberships',
    'permissions',
    'revoked_certificates',
    'prefix_limits',
    'users',
)
LIMITS_QUERY = (
    'SELECT prefix, max_bytes, used_bytes FROM prefix_limits ORDER BY 1'
)
MORE_TABLES = ('leases', 'permission_history', 'roles')
REMEDY = 'which is older than this release supports; save a snapshot with release 2.0, and restore it with clav_restore'
CENTURY = 100 * 365 * 86400
# Tokens of a module.  The fingerprint of the last one covers only the part
# before the dot.
VALID, LOGGED_OUT, *REVOKED = TOKENS = (
    'v' * 32,
    'l' * 32,
    'r' * 32,
    'TheTokenOfAnotherOwner.5',
)
HBA = write(
    'hba',
    'local all password\nhost root,ann,gone,off,two,lea all password\nhost all,+clav_console all auth_file file=%s tokens=%s\n'
    % (
        write('users', ''),
        write(
            'tokens',
            ''.join(
                '%s:bob:clav_console\n'
                % hashlib.sha256(token.encode()).hexdigest()
                for token in TOKENS
            ),
        ),
    ),
)
BEFORE_SNAPSHOT = """
    PUT '/app/a' 'first'; PUT '/app/a' 'second'; PUT '/app/gone' 'x'; PUT '/secret' 'x';
    CREATE ROLE app; GRANT READWRITE ON PREFIX '/app/' TO app; ALTER PREFIX '/app/' LIMIT '1MB';
    CREATE USER ann PASSWORD 'old' IN ROLE app; CREATE USER gone PASSWORD 'gone' IN ROLE app;
    CREATE USER off PASSWORD 'off'; ALTER USER off NOLOGIN;
    CREATE USER two PASSWORD 'old'; ALTER USER two PASSWORD 'new' RETAIN CURRENT PASSWORD;
    REVOKE CERTIFICATE SERIAL '01' ISSUER 'CN=ca' FORCE; REVOKE CERTIFICATE SERIAL '02' ISSUER 'CN=ca' FORCE;
    PUT '/app/large' '%s'""" % (
    'large' * 2000
)
AFTER_SNAPSHOT = """
    DELETE '/app/gone'; PUT '/app/b' 'late'; ALTER USER ann PASSWORD 'new'; DROP USER gone;
    CREATE ROLE reader; GRANT READ ON KEY '/secret' TO reader; REVOKE READ ON KEY '/secret' FROM reader;
    GRANT reader TO ann UNTIL '2999-01-01 00:00Z'; ALTER USER off LOGIN; ALTER USER two NOLOGIN;
    ALTER USER off PASSWORD 'new' RETAIN CURRENT PASSWORD; ALTER USER two DISCARD OLD PASSWORD;
    REINSTATE CERTIFICATE SERIAL '01' ISSUER 'CN=ca'; REVOKE CERTIFICATE SERIAL '03' ISSUER 'CN=ca' FORCE;
    PUT '/app/larger' '%s'""" % (
    'larger' * 2000
)


def key_options(place):
    return ['--encryption-key-file=%s/master.key' % place.parent] * (
        place.name == 'encrypted'
    )


def new_member(place, *args):
    port = claviger.free_port()
    member = Cluster(
        1,
        [
            *key_options(place),
            '--hba-file=' + HBA,
            '--listen-web=http://127.0.0.1:%d' % port,
            *args,
        ],
        console=True,
    )[0]
    member.web_port = port
    return member


def place_of(snapshot):
    return snapshot.parent.parent / KINDS[snapshot.name.startswith('encrypted')]


def dump(snapshot):
    status, text = tool(
        'clav_dump',
        snapshot,
        '--show-password-hashes',
        *key_options(place_of(snapshot)),
    )
    assert status == 0, text
    return [
        json.loads(line) for line in text.splitlines() if line.startswith('{')
    ]


def restore(snapshot, *options):
    """Start a server from the file, a minute after it was saved.  Returns the
    server and the output of clav_restore."""
    member = new_member(place_of(snapshot))
    status, text = tool(
        'clav_restore',
        snapshot,
        '-D',
        member.data,
        *key_options(place_of(snapshot)),
        *options,
    )
    assert status == 0, text
    member.set_clock(
        dump(snapshot)[0]['snapshot']['created_ms'] // 1000
        + 60
        - int(time.time())
    )
    member.cluster.token = member.start().login('root', ROOT_PASSWORD)
    return member, text


def columns(member):
    return member.ask(
        "SELECT table_name, column_name, data_type FROM information_schema.columns WHERE table_schema = 'public'"
    )


def names(member):
    """Of an encrypted member, whose metrics are complete after the first check
    of the master key."""

    def metrics():
        return re.findall(
            r'(?m)^# TYPE (\S+ \S+)', claviger.page(member, '/metrics')[1]
        )

    member.cluster.wait(
        lambda: 'claviger_master_key_available gauge' in metrics(),
        'the check of the master key',
    )
    return (
        ['metric ' + metric for metric in metrics()]
        + ['column %s.%s %s' % tuple(row) for row in columns(member)]
        + [
            'setting ' + name
            for name, in member.ask('SELECT name FROM settings')
        ]
    )


def table_queries(member, tables):
    """By name, because a later release may add columns; without those that
    time, a login or a restore changes."""
    stable = [
        row
        for row in columns(member)
        if row[1]
        not in ('last_login', 'last_used', 'credential_revision', 'remaining')
    ]
    return [
        'SELECT %s FROM %s ORDER BY 1, 2'
        % (
            ', '.join('"%s"' % row[1] for row in stable if row[0] == table),
            table,
        )
        for table in tables
    ]


def observe(member, queries):
    """The rows or the SQLSTATE of each query, and the effect of each password
    and token."""
    seen = {
        query: rows[:5] if isinstance(rows := member.ask(query), str) else rows
        for query in queries
    }
    for user in 'ann', 'gone', 'off', 'two':
        for password in user, 'old', 'new':
            seen['login %s %s' % (user, password)] = outcome(
                lambda: member.login(user, password)
            )
    return seen | {
        'token ' + token: outcome(lambda: member.get('/secret', token=token))
        for token in TOKENS
    }


def add_rare_state(member):
    """Owners of leases, a reused lease ID, usage, revoked tokens, and so many
    logouts that they leave a horizon."""
    token = member.add_user('lea')
    member.console().ask(
        'CREATE USER certified; GRANT clav_auditor TO certified'
    )
    for lease in 2, 3:
        member.call('Lease/LeaseGrant', token=token, ID=lease, TTL=CENTURY)
        member.put('/lost/%d' % lease, b'\0\xff', token=token, lease=lease)
    member.delete(b'/lost/', range_end=b'/lost0')
    member.call('Lease/LeaseRevoke', ID=3)
    member.call('Lease/LeaseGrant', ID=3, TTL=CENTURY)
    member.put('/owned', 'x', token=token, lease=2)
    for token in REVOKED:
        member.console().ask("REVOKE TOKEN SECRET '%s'" % token)
    client = web.Client(member.web_port)
    for n in range(35):
        client.token = member.login('lea', 'lea') if n else LOGGED_OUT
        assert client.refusal('LOGOUT') is None
    member.cluster.wait(
        lambda: member.ask("SELECT 1 FROM usage WHERE username = 'lea'"),
        'the usage record',
    )


def record_trial(snapshots):
    member, _ = restore(snapshots / 'plain.db')
    member.console().ask('AUTH ENABLE PERMISSIVE')
    shutil.copy(member.save(member.cluster.token), snapshots / 'trial.db')
    member.stop()
    member, _ = restore(snapshots / 'trial.db', '--trial')
    shutil.copy(member.save(member.cluster.token), snapshots / 'trial.db')
    member.stop()


def record_restored(snapshot):
    member, output = restore(snapshot)
    member.cluster.wait(
        lambda: member.ask('SELECT 1 FROM members WHERE newest_format > 0'),
        'the release of the member',
    )
    member.console().ask('FINALIZE UPGRADE')
    queries = table_queries(member, TABLES + MORE_TABLES) + [
        "SELECT username, access, keys, first_used, last_used, known_since FROM usage WHERE username <> 'root' ORDER BY 1, 2, 3",
        'SELECT revision, compacted_revision, keys FROM storage',
    ]
    for revision, at in member.ask(
        'SELECT DISTINCT revision, at FROM history WHERE at IS NOT NULL'
    ):
        queries += [
            "EXPLAIN RESTORE PREFIX '/lost/' TO " + target
            for target in ('REVISION ' + revision, "TIME '%s'" % at)
        ]
    snapshot.with_suffix('.json').write_text(
        json.dumps(
            {
                'dump': dump(snapshot),
                'warnings': warnings(output),
                'queries': queries,
                'seen': observe(member, queries),
            },
            indent=1,
        )
    )
    member.stop()


def warnings(output):
    return re.findall(
        'could not verify the part|before the switch from etcd|omitted', output
    )


def record_server(place):
    (place / 'archive').mkdir(0o700, parents=True)
    member = new_member(
        place,
        '--archive-directory=%s/archive' % place,
        '--archive-timeout=20ms',
    )
    member.start().cluster.enable_auth()
    member.console().ask(BEFORE_SNAPSHOT)
    member.call('KV/Compact', revision=3)
    member.call('Lease/LeaseGrant', ID=1, TTL=CENTURY)
    shutil.copy(archives.save(member), place / 'base.db')
    member.restart().put('/app/leased', 'x', lease=1)
    member.console().ask(AFTER_SNAPSHOT)
    add_rare_state(member)
    shutil.copy(
        archives.save(member), place.parent / 'snapshots' / (place.name + '.db')
    )
    queries = table_queries(member, TABLES)
    (place / 'rows.json').write_text(
        json.dumps(
            {query: member.console().ask(query) for query in queries}, indent=1
        )
    )
    if place.name == 'encrypted':
        (place.parent / 'names.json').write_text(
            json.dumps(names(member), indent=1)
        )
    archives.wait_archived(member)
    member.kill9()
    shutil.copytree(
        member.data, place / 'data', ignore=shutil.ignore_patterns('.s.PGSQL.*')
    )


def record(top):
    release = re.search(r'claviger (\S+)', tool('claviger', '--version')[1])[1]
    (top / 'master.key').touch(0o600)
    (top / 'master.key').write_text(encryption.master_key())
    (top / 'snapshots').mkdir()
    for extra in sys.argv[2:]:
        shutil.copytree(extra, top, dirs_exist_ok=True)
    for kind in KINDS:
        record_server(top / kind)
    record_trial(top / 'snapshots')
    for snapshot in sorted(top.glob('snapshots/*.db')):
        record_restored(snapshot)
    with open(RELEASES / (release + '.tar.xz'), 'xb') as file:
        subprocess.run(
            ['tar', '-cJ', '--owner=0', '--group=0', '-C', top, '.'],
            stdout=file,
            check=True,
        )


def check_state(member, place, name):
    rows = with_prefix_limits(json.loads((place / 'rows.json').read_text()))
    TAP.equal(
        {query: member.ask(query) for query in rows},
        rows,
        name + ': keys, history, leases and permissions are the same',
    )
    token = member.login('ann', 'new')
    TAP.equal(
        [
            outcome(lambda: member.login('ann', 'old')),
            outcome(lambda: member.login('gone', 'gone')),
            outcome(lambda: member.get('/secret', token=token)),
            member.put('/app/b', 'x', token=token, prev_kv=True).prev_kv.value,
        ],
        [BAD_LOGIN, BAD_LOGIN, DENIED, b'late'],
        name + ': passwords and permissions have the same effect',
    )


def test_backup(place, name):
    member = new_member(place)
    status, text = tool(
        'clav_restore',
        place / 'base.db',
        '--archive',
        place / 'archive',
        '-D',
        member.data,
        '--name',
        member.name,
        '--initial-advertise-peer-urls',
        member.peer_url,
        *key_options(place),
    )
    TAP.ok(status == 0, name + ': snapshot and archive are restored', text)
    check_state(member.start(), place, name + ', restored')
    member.stop()


def test_directory(place, name):
    """It adds to the archive."""
    member = new_member(place, '--archive-directory=%s/archive' % place)
    shutil.copytree(place / 'data', member.data)
    check_state(member.start(), place, name + ' directory')
    member.stop()


def test_snapshot(snapshot, name):
    recorded = json.loads(snapshot.with_suffix('.json').read_text())
    if snapshot.name.startswith('inherited'):
        expect_new_revision(recorded['dump'])
    limits = expect_prefix_limits(recorded)
    summary = recorded['dump'][0]['snapshot']
    for record in recorded['dump']:
        if summary['format'] == 6 and record.get('table') == 'lease':
            record['since_revision'] = summary['revision']
    if summary['format'] < 8:
        expect_unconfirmed_times(recorded)
    TAP.equal(
        dump(snapshot),
        recorded['dump'],
        name + ': clav_dump shows the same records',
    )
    member, output = restore(snapshot)
    TAP.equal(
        warnings(output),
        recorded['warnings'],
        name + ': clav_restore gives the same warnings',
    )
    TAP.equal(
        dict(
            re.findall(r'prefix "(.*)" now has a limit of (\d+) bytes', output)
        ),
        {prefix: str(n) for prefix, n in limits.items()},
        name + ': clav_restore reports the limits that it has converted',
    )
    seen = observe(member, recorded['queries'])
    TAP.is_empty(
        [
            repr((what, seen[what], then))
            for what, then in recorded['seen'].items()
            if seen[what] != then
        ],
        name + ': all tables, passwords, tokens and restore plans are the same',
    )
    TAP.equal(
        claviger.metric(member, 'claviger_data_format'),
        releases.OLD,
        name + ': the server runs the format of this release',
    )
    if snapshot.name.startswith('inherited'):
        check_old_password(member, name)
    elif snapshot.stem in KINDS:
        member.put('/app/b', 'spoilt')
        _, text = tool(
            'clav_restore',
            snapshot,
            '--prefix=/app/b',
            '--endpoint',
            member.url,
            '--user',
            'root:' + ROOT_PASSWORD,
            '--exact',
            *key_options(place_of(snapshot)),
        )
        TAP.ok(
            member.get('/app/b') == b'late',
            name + ': clav_restore --prefix restores a key',
            text,
        )
    member.stop()
    status, text = tool(
        'clav_check', '-D', member.data, *key_options(place_of(snapshot))
    )
    TAP.ok(status == 0, name + ': the restored directory is valid', text)


def with_prefix_limits(results):
    """Replace the query of role_limits by one of prefix_limits, which has the
    largest limit of each prefix."""
    for query in [query for query in results if 'FROM role_limits' in query]:
        rows = sorted(results.pop(query), key=lambda row: int(row[2]))
        results[LIMITS_QUERY] = sorted(
            {row[1]: row[1:] for row in rows}.values()
        )
    return results


def expect_prefix_limits(recorded):
    """The limits of roles become records of their own.  Returns them by prefix."""
    records, limits = recorded['dump'], {}
    for limit in [
        limit for record in records for limit in record.pop('limits', [])
    ]:
        limits[limit['prefix']] = max(
            limit['max_bytes'], limits.get(limit['prefix'], 0)
        )
    end = (
        max(
            i
            for i, record in enumerate(records)
            if record.get('table') == 'auth'
        )
        + 1
    )
    records[end:end] = [
        dict(table='auth', name='prefixLimit', prefix=prefix, max_bytes=n)
        for prefix, n in sorted(limits.items())
    ]
    with_prefix_limits(recorded['seen'])
    recorded['queries'].append(LIMITS_QUERY)
    return limits


def expect_unconfirmed_times(recorded):
    """All times become unconfirmed that precede the first one to which release
    2.0 would restore."""
    plans = [
        query
        for query in recorded['queries']
        if query.startswith('EXPLAIN RESTORE')
    ]
    trusted = [
        int(by_revision.split()[-1])
        for by_revision, by_time in zip(plans[::2], plans[1::2])
        if recorded['seen'][by_time] != '55000'
    ]
    for record in recorded['dump']:
        if 'time_ms' in record and all(
            record['mod_revision'] < revision for revision in trusted
        ):
            record['time_unconfirmed'] = True


def expect_new_revision(records):
    """ann's current password gets a new credential revision, and the old one
    appears in the dump."""
    (auth,) = (
        record for record in records if record.get('name') == 'authRevision'
    )
    (ann,) = (record for record in records if record.get('name') == 'ann')
    auth['value'] += 1
    ann.update(credential_revision=auth['value'], old_password_until=1798643275)


def check_old_password(member, name):
    tokens = [member.login('ann', password) for password in ('ann', 'new')]
    member.console().ask('ALTER USER ann DISCARD OLD PASSWORD')
    TAP.equal(
        [outcome(lambda: member.get('large', token=token)) for token in tokens]
        + [
            outcome(lambda: member.login('ann', password))
            for password in ('ann', 'new')
        ],
        [BAD_TOKEN, None, BAD_LOGIN, None],
        name
        + ': DISCARD OLD PASSWORD withdraws the retained password and its tokens, and nothing else',
    )


def test_forged(snapshot):
    """The conversion must not trust ann's record."""

    def start(old, new):
        forged, path = data.replace(old, new), snapshot.with_name('forged')
        assert forged != data
        path.write_bytes(forged + hashlib.sha256(forged).digest())
        return restore(path)[0]

    def closed(record):
        """With its checksum, which also covers the length of the name
        (authstore/record.c)."""
        return record + struct.pack(
            '<I', logfiles.crc32c(b'\3\0' + record, 0xFFFFFFFF) ^ 0xFFFFFFFF
        )

    data, records = (
        snapshot.read_bytes()[:-32],
        json.loads(snapshot.with_suffix('.json').read_text())['dump'],
    )
    (revision,) = (
        struct.pack('<Q', record['credential_revision'])
        for record in records
        if record.get('name') == 'ann'
    )
    rest = re.search(b'(?s)ann..%s.*' % re.escape(revision), data)[0]
    ann = next(
        rest[:n] for n in range(500) if rest.startswith(closed(rest[:n]))
    )
    member = start(
        closed(ann),
        closed(ann.replace(revision, struct.pack('<Q', 2**64 - 2))),
    )
    TAP.ok(
        member.call('Auth/AuthStatus').authRevision < 2**63,
        'a huge credential revision in a snapshot does not become the auth revision',
    )
    member.stop()


def test_role_limits(snapshot):
    """The roles a, b and c have 1000, 3000 and 2000 bytes on /t/.  Role a also
    has 500 on /t/a/, and 9 on a very long prefix."""
    member, output = restore(snapshot)
    TAP.equal(
        member.ask(LIMITS_QUERY),
        [['/t/', '3000', '69'], ['/t/a/', '500', '0']],
        'of several roles with a limit on one prefix, the largest limit is kept',
    )
    TAP.equal(
        (output.count(' had a limit of '), output.count('which is omitted')),
        (5, 1),
        'clav_restore lists the limit of each role, and says which one it cannot convert',
    )
    member.stop()


def test_too_old(place, name):
    member = new_member(
        place,
        '--archive-directory=%s/archive' % place,
        '--archive-timeout=20ms',
    )
    shutil.copytree(place / 'data', member.data)
    target, data, key = (
        os.path.join(member.dir, 'target'),
        ('-D', member.data),
        key_options(place),
    )
    archive, snapshot = (
        '--archive',
        place / 'archive',
    ), place.parent / 'snapshots' / (place.name + '.db')
    before = encryption.files(member.data), encryption.files(str(place))
    for what, *command in (
        ('the server', 'claviger', *member.command()[1:]),
        ('claviger --check', 'claviger', *member.command()[1:], '--check'),
        *(
            ('clav_ctl ' + verb, 'clav_ctl', verb, *data, '--', *key)
            for verb in ('start', 'rescue', 'force-new-cluster')
        ),
        ('clav_check', 'clav_check', *data, *key),
        ('clav_logdump', 'clav_logdump', *data, *key),
        (
            'clav_logdump of a segment',
            'clav_logdump',
            logfiles.segment_path(member.data, 1),
            *key,
        ),
        ('clav_logdump --archive', 'clav_logdump', *archive, *key),
        (
            'a recovery into a directory',
            'clav_restore',
            place / 'base.db',
            *archive,
            '-D',
            target,
            *key,
        ),
        (
            'a recovery into a file',
            'clav_restore',
            place / 'base.db',
            *archive,
            '--output',
            target,
            *key,
        ),
    ):
        status, text = tool(*command)
        TAP.ok(
            status != 0 and REMEDY in text,
            '%s: %s fails, and explains the way through a snapshot'
            % (name, what),
            text,
        )
    status, text = tool('clav_archivecleanup', place / 'archive', snapshot)
    TAP.ok(
        status == 0 and REMEDY in text,
        name + ': clav_archivecleanup warns, so that clav_backup continues',
        text,
    )
    TAP.ok(
        (encryption.files(member.data), encryption.files(str(place))) == before
        and not os.path.exists(target),
        name + ': no refused command has changed or created a file',
    )

    status, text = tool('clav_restore', snapshot, *data, '--replace', *key)
    TAP.ok(
        status == 0,
        name + ': clav_restore --replace replaces the old directory',
        text,
    )
    member.cluster.token = member.start().login('root', ROOT_PASSWORD)
    base = archives.save(member)
    check_state(member, place, name + ', replaced')
    archives.wait_archived(member)
    member.stop()
    status, text = tool(
        'clav_restore', base, *archive, '--output', target, *key
    )
    TAP.ok(
        status == 0
        and before[1].items() < encryption.files(str(place)).items(),
        name
        + ': a new timeline beside the old files can be recovered, and leaves them unchanged',
        text,
    )


def test_names(top, name):
    """Encryption and the archive add metrics."""
    member = new_member(
        top / 'encrypted', '--archive-directory=' + tempfile.mkdtemp(dir=top)
    )
    member.start().cluster.enable_auth()
    member.console().ask(BEFORE_SNAPSHOT)
    TAP.is_empty(
        set(json.loads((top / 'names.json').read_text()))
        - set(names(member))
        - REMOVED_NAMES,
        name + ': no setting, metric or column has disappeared',
    )
    member.stop()


def test_release(path, top):
    subprocess.run(
        ['tar', '-xJf', path, '--no-same-owner', '-C', top], check=True
    )
    release = path.name.removesuffix('.tar.xz')
    test_names(top, release)
    if release == '2.0.0':
        test_role_limits(top / 'role-limits.db')
    for snapshot in sorted(top.glob('snapshots/*.db')):
        test_snapshot(snapshot, '%s, %s' % (release, snapshot.name))
        if snapshot.stem == 'inherited-7':
            test_forged(snapshot)
    for kind in KINDS:
        name = '%s, %s' % (release, kind)
        if (
            int(
                (top / kind / 'data' / 'claviger.version')
                .read_text()
                .split()[1]
            )
            < releases.OLD
        ):
            test_too_old(top / kind, name)
        else:
            test_backup(top / kind, name)
            test_directory(top / kind, name)


if '--record' in sys.argv:
    with tempfile.TemporaryDirectory() as directory:
        record(pathlib.Path(directory))
for path in sorted(RELEASES.iterdir()):
    with tempfile.TemporaryDirectory() as directory:
        test_release(path, pathlib.Path(directory))
TAP.done()
