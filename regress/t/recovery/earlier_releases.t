#!/usr/bin/python3
"""This build uses the snapshots, directories and archives of an earlier release
with everything in them, and still has its names
(doc/administration/upgrade.md).  If it does not run the release's format, it
refuses these files unchanged.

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

The snapshots converted-*.db of release 3.0.0 come from stores that it converted
from release 2.0.  They have what it never writes itself: revisions without an
author, unconfirmed times, and limits of roles in the history of permissions.

The file of release 2.0.0 has only what is needed to show that it is refused.
"""
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time

import claviger
from claviger import ROOT_PASSWORD, Cluster, tool, write
from claviger.auth.access import BAD_LOGIN, DENIED, outcome
from claviger.auth.labels import Issuer
from claviger.client import web
from claviger.server import releases
from claviger.storage import archives, encryption, logfiles

TAP = claviger.Tap()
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
MORE_TABLES = ('leases', 'permission_history', 'roles')
REMEDY = 'is older than this release supports; convert it by restoring a snapshot with clav_restore of release 3.0'
CENTURY = 100 * 365 * 86400
# Tokens of a module.  The fingerprint of the last one covers only the part
# before the dot.
VALID, LOGGED_OUT, *REVOKED = TOKENS = (
    'v' * 32,
    'l' * 32,
    'r' * 32,
    'TheTokenOfAnotherOwner.5',
)
ISSUER = Issuer(
    'local all password\n'
    'host root,ann,gone,off,two,lea all password\n'
    'host all all auth_jwt map=sso issuer=sso {0}\n'
    'host all,+clav_console all auth_file file=%s tokens=%s\n'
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
    )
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
            *ISSUER.args,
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


def add_state_of_format_9(member):
    """People with labels, with and without grants of their own, rate limits,
    and a storage limit that has counted a long name and a deletion."""
    name = 'a-person-with-a-very-long-name'
    console = member.console()
    console.ask(
        """CREATE ROLE shop; GRANT READWRITE ON PREFIX 'k' TO shop;
        ALTER PREFIX 'k' LIMIT '1MB';
        CREATE USER "sso:dropped"; ALTER USER "sso:off" NOLOGIN;
        ALTER ROLE shop RATE LIMIT 5000; ALTER USER ann RATE LIMIT 4000;
        ALTER USER off RATE LIMIT 3000; ALTER USER off RATE LIMIT NONE"""
    )
    people = name, 'granted', 'dropped'
    for subject in people:
        assert ISSUER.visit(member, subject, subject.title(), 'shop') is None
    token = ISSUER.token(name, name.title(), 'shop')
    for key in 'k1', 'k2':
        member.put(key, 'x', token=token)
    member.delete(b'k1', token=token)
    member.cluster.wait(
        lambda: len(console.ask('SELECT 1 FROM usage WHERE label IS NOT NULL'))
        > len(people),
        'the usage of the people',
    )
    console.ask('GRANT reader TO "sso:granted"; DROP USER "sso:dropped"')


def record_trial(snapshots):
    member, _ = restore(snapshots / 'plain.db')
    member.console().ask('AUTH ENABLE PERMISSIVE')
    shutil.copy(member.save(member.cluster.token), snapshots / 'trial.db')
    member.stop()
    member, _ = restore(snapshots / 'trial.db', '--trial')
    shutil.copy(member.save(member.cluster.token), snapshots / 'trial.db')
    member.stop()


def finalize(member):
    member.cluster.wait(
        lambda: member.ask('SELECT 1 FROM members WHERE newest_format > 0'),
        'the release of the member',
    )
    member.console().ask('FINALIZE UPGRADE')


def record_restored(snapshot):
    member, output = restore(snapshot)
    finalize(member)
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
    return re.findall('before the switch from etcd|omitted', output)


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
    add_state_of_format_9(member)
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
    rows = json.loads((place / 'rows.json').read_text())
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
        recorded['dump'][0]['snapshot']['format'],
        name + ': the server keeps the format of the snapshot',
    )
    if snapshot.stem in KINDS:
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
    finalize(member)
    TAP.equal(
        claviger.metric(member.restart(), 'claviger_data_format'),
        releases.NEWEST,
        name + ': the server starts again after FINALIZE UPGRADE',
    )
    member.stop()
    status, text = tool(
        'clav_check', '-D', member.data, *key_options(place_of(snapshot))
    )
    TAP.ok(status == 0, name + ': the restored directory is valid', text)


def test_too_old(place, name):
    member = new_member(place, '--archive-directory=%s/archive' % place)
    shutil.copytree(place / 'data', member.data)
    target, data, key = (
        os.path.join(member.dir, 'target'),
        ('-D', member.data),
        key_options(place),
    )
    archive, snapshot = ('--archive', place / 'archive'), place / 'base.db'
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
        ('clav_dump', 'clav_dump', snapshot, *key),
        ('a restore', 'clav_restore', snapshot, '-D', target, *key),
        (
            'clav_restore --replace',
            'clav_restore',
            snapshot,
            *data,
            '--replace',
            *key,
        ),
        *(
            (
                'a restore of ' + path.name,
                'clav_restore',
                path,
                '-D',
                target,
                *key,
            )
            for path in place.glob('without-mac.db')
        ),
        (
            'a recovery into a directory',
            'clav_restore',
            snapshot,
            *archive,
            '-D',
            target,
            *key,
        ),
        (
            'a recovery into a file',
            'clav_restore',
            snapshot,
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
    TAP.ok(
        (encryption.files(member.data), encryption.files(str(place))) == before
        and not os.path.exists(target),
        name + ': no refused command has changed or created a file',
    )


def test_new_timeline(place, name):
    """An operator who has converted the data keeps the old backups."""
    before = encryption.files(str(place))
    member = new_member(
        place,
        '--archive-directory=%s/archive' % place,
        '--archive-timeout=20ms',
    )
    member.start().cluster.enable_auth()
    base, key = archives.save(member), key_options(place)
    member.put('k', 'v')
    archives.wait_archived(member)
    status, text = tool(
        'clav_restore',
        base,
        '--archive',
        place / 'archive',
        '--output',
        os.path.join(member.dir, 'target'),
        *key,
    )
    TAP.ok(
        status == 0,
        name + ': a new timeline beside the old files can be recovered',
        text,
    )
    store = archives.directory(member)
    shutil.copy(place / 'base.db', store + '/20200101T000000Z-r1.snap')
    status, text = claviger.run(
        claviger.program('clav_backup'),
        '--reserve=0',
        '--archive=%s/archive' % place,
        store,
        env=dict(
            os.environ,
            ETCDCTL_ENDPOINTS=member.url,
            ETCDCTL_USER='root',
            ETCDCTL_PASSWORD=ROOT_PASSWORD,
        ),
    )
    member.stop()
    TAP.ok(
        status == 0 and REMEDY in text and 'removed' in text,
        name
        + ': clav_backup warns of an old snapshot, and cleans the new timeline',
        text,
    )
    TAP.ok(
        before.items() < encryption.files(str(place)).items(),
        name + ': the old files of the archive are unchanged',
    )


def test_names(top, name):
    """Encryption and the archive add metrics."""
    member = new_member(
        top / 'encrypted', '--archive-directory=' + tempfile.mkdtemp(dir=top)
    )
    member.start().cluster.enable_auth()
    member.console().ask(BEFORE_SNAPSHOT)
    TAP.is_empty(
        set(json.loads((top / 'names.json').read_text())) - set(names(member)),
        name + ': no setting, metric or column has disappeared',
    )
    member.stop()


def test_release(path, top):
    subprocess.run(
        ['tar', '-xJf', path, '--no-same-owner', '-C', top], check=True
    )
    release = path.name.removesuffix('.tar.xz')
    marker = (top / 'plain' / 'data' / 'claviger.version').read_text()
    tests = test_too_old, test_new_timeline
    if int(marker.split()[1]) >= releases.OLD:
        tests = test_backup, test_directory
        test_names(top, release)
        for snapshot in sorted(top.glob('snapshots/*.db')):
            test_snapshot(snapshot, '%s, %s' % (release, snapshot.name))
    for kind in KINDS:
        for test in tests:
            test(top / kind, '%s, %s' % (release, kind))


if '--record' in sys.argv:
    with tempfile.TemporaryDirectory() as directory:
        record(pathlib.Path(directory))
for path in sorted(RELEASES.iterdir()):
    with tempfile.TemporaryDirectory() as directory:
        test_release(path, pathlib.Path(directory))
TAP.done()
