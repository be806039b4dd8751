#!/usr/bin/python3
"""This build reads the files of the releases in its two data formats, and still has their names (doc/upgrade.md, "What
stays stable").  It refuses the files of older releases, and leaves them unchanged.

    earlier_releases.t --record     adds the release of this build to regress/data/releases

The file of a release has:
    names.json      its settings, metrics, and columns of the console
    master.key
    plain/, encrypted/
        data/       the directory of a server that was killed some changes after a checkpoint
        base.db     a snapshot from the middle of that history
        archive/    the archived log
        rows.json   queries, and the rows that the server gave before it was killed
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.request

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', name) for name in ('lib', 'fault')]
import archiving
import claviger
import clusterauth
import encrypting
import releases
from cluster import Cluster
from clusterauth import BAD_LOGIN, DENIED, outcome
from lagging import tool

TAP = claviger.Tap()
RELEASES = pathlib.Path(claviger.TOP, 'regress', 'data', 'releases')
# CHANGELOG lists these among the broken promises.  A configuration file may still contain the setting.
WITHDRAWN = {'setting max_anonymous_uploads'}
KINDS = ('plain', 'encrypted')
TABLES = ('keys', 'history', 'lease_keys', 'memberships', 'permissions', 'revoked_certificates', 'role_limits', 'users')
BEFORE_SNAPSHOT = """
    PUT '/app/a' 'first'; PUT '/app/a' 'second'; PUT '/app/gone' 'x'; PUT '/secret' 'x';
    CREATE ROLE app; GRANT READWRITE ON PREFIX '/app/' TO app; ALTER ROLE app LIMIT '1MB' ON PREFIX '/app/';
    CREATE USER ann PASSWORD 'old' IN ROLE app; CREATE USER gone PASSWORD 'gone' IN ROLE app;
    CREATE USER off PASSWORD 'off'; ALTER USER off NOLOGIN;
    CREATE USER two PASSWORD 'old'; ALTER USER two PASSWORD 'new' RETAIN CURRENT PASSWORD;
    REVOKE CERTIFICATE SERIAL '01' ISSUER 'CN=ca' FORCE; REVOKE CERTIFICATE SERIAL '02' ISSUER 'CN=ca' FORCE;
    PUT '/app/large' '%s'""" % ('large' * 2000)
AFTER_SNAPSHOT = """
    DELETE '/app/gone'; PUT '/app/b' 'late'; ALTER USER ann PASSWORD 'new'; DROP USER gone;
    CREATE ROLE reader; GRANT READ ON KEY '/secret' TO reader; REVOKE READ ON KEY '/secret' FROM reader;
    GRANT reader TO ann UNTIL '2999-01-01 00:00Z'; ALTER USER off LOGIN; ALTER USER two NOLOGIN;
    ALTER USER off PASSWORD 'new' RETAIN CURRENT PASSWORD; ALTER USER two DISCARD OLD PASSWORD;
    REINSTATE CERTIFICATE SERIAL '01' ISSUER 'CN=ca'; REVOKE CERTIFICATE SERIAL '03' ISSUER 'CN=ca' FORCE;
    PUT '/app/larger' '%s'""" % ('larger' * 2000)


def key_options(place):
    return ['--encryption-key-file=%s/master.key' % place.parent] * (place.name == 'encrypted')


def new_member(place, *args):
    return Cluster(1, [*key_options(place), *args], kind=clusterauth.Member)[0]


def columns(member):
    return member.ask("SELECT table_name, column_name, data_type FROM information_schema.columns WHERE table_schema = 'public'")


def names(member):
    with urllib.request.urlopen(member.url + '/metrics') as page:
        metrics = re.findall(r'(?m)^# TYPE (\S+ \S+)', page.read().decode())
    return (['metric ' + metric for metric in metrics] + ['column %s.%s %s' % tuple(row) for row in columns(member)] +
            ['setting ' + name for name, in member.ask('SELECT name FROM settings')])


def record_server(place):
    (place / 'archive').mkdir(0o700, parents=True)
    member = new_member(place, '--archive-directory=%s/archive' % place, '--archive-timeout=20ms')
    member.start().cluster.enable_auth()
    member.console().ask(BEFORE_SNAPSHOT)
    member.call('KV/Compact', revision=3)
    member.call('Lease/LeaseGrant', ID=1, TTL=100 * 365 * 86400)
    shutil.copy(archiving.save(member), place / 'base.db')
    member.restart().put('/app/leased', 'x', lease=1)
    member.console().ask(AFTER_SNAPSHOT)
    # by name, because a later release may add columns; without those that a login or a restore changes
    stable = [row for row in columns(member) if row[1] not in ('last_login', 'last_used', 'credential_revision')]
    queries = ['SELECT %s FROM %s ORDER BY 1, 2' % (', '.join('"%s"' % row[1] for row in stable if row[0] == table), table)
               for table in TABLES]
    (place / 'rows.json').write_text(json.dumps({query: member.console().ask(query) for query in queries}, indent=1))
    (place.parent / 'names.json').write_text(json.dumps(names(member), indent=1))
    archiving.wait_archived(member)
    member.kill9()
    shutil.copytree(member.data, place / 'data', ignore=shutil.ignore_patterns('.s.PGSQL.*'))


def record(top):
    release = re.search(r'claviger (\S+)', tool('claviger', '--version')[1])[1]
    (top / 'master.key').touch(0o600)
    (top / 'master.key').write_text(encrypting.master_key())
    for kind in KINDS:
        record_server(top / kind)
    with open(RELEASES / (release + '.tar.xz'), 'xb') as file:
        subprocess.run(['tar', '-cJ', '--owner=0', '--group=0', '-C', top, '.'], stdout=file, check=True)


def check_state(member, place, name):
    rows = json.loads((place / 'rows.json').read_text())
    TAP.equal({query: member.ask(query) for query in rows}, rows, name + ': keys, history, leases and permissions are the same')
    token = member.login('ann', 'new')
    TAP.equal([outcome(lambda: member.login('ann', 'old')), outcome(lambda: member.login('gone', 'gone')),
               outcome(lambda: member.get('/secret', token=token)), member.put('/app/b', 'x', token=token, prev_kv=True).prev_kv.value],
              [BAD_LOGIN, BAD_LOGIN, DENIED, b'late'], name + ': passwords and permissions have the same effect')


def test_backup(place, name):
    member = new_member(place)
    status, text = tool('clav_restore', place / 'base.db', '--archive', place / 'archive', '-D', member.data, '--name', member.name,
                        '--initial-advertise-peer-urls', member.peer_url, *key_options(place))
    TAP.ok(status == 0, name + ': snapshot and archive are restored', text)
    release = tuple(int(part) for part in re.findall(r'\d+', name))
    TAP.equal(text.count('could not verify the part'), int(place.name == 'encrypted' and release < (2,)),
              name + ': one warning if a header has no MAC, and none otherwise')
    output = os.path.join(member.dir, 'recovered')
    tool('clav_restore', place / 'base.db', '--archive', place / 'archive', '--output', output, *key_options(place))
    TAP.equal(tool('clav_dump', '--summary', output, *key_options(place))[1].count('could not verify the part'), text.count('could not verify the part'),
              name + ': a recovery does not vouch for a header that it could not verify')
    check_state(member.start(), place, name + ', restored')
    member.stop()


def test_directory(place, name):
    """It adds to the archive."""
    member = new_member(place, '--archive-directory=%s/archive' % place)
    shutil.copytree(place / 'data', member.data)
    check_state(member.start(), place, name + ' directory')
    # the names were recorded with encryption, which adds a metric
    if place.name == KINDS[-1]:
        TAP.is_empty(set(json.loads((place.parent / 'names.json').read_text())) - set(names(member)) - WITHDRAWN,
                     name + ': no setting, metric or column has disappeared')
    member.stop()


def test_too_old(place, name):
    member = new_member(place)
    shutil.copytree(place / 'data', member.data)
    target, data, key = os.path.join(member.dir, 'target'), ('-D', member.data), key_options(place)
    before = encrypting.files(member.data), encrypting.files(str(place))
    for command in (('claviger', *member.command()[1:]), ('claviger', *member.command()[1:], '--check'),
                    ('clav_ctl', 'start', *data, '--', *key), ('clav_ctl', 'rescue', *data, '--', *key),
                    ('clav_check', *data, *key), ('clav_dump', place / 'base.db', *key),
                    ('clav_restore', place / 'base.db', '-D', target, *key),
                    ('clav_restore', place / 'base.db', '--archive', place / 'archive', '--output', target, *key)):
        status, text = tool(*command)
        TAP.ok(status != 0 and re.search('has format 5, which is older.*release 1.1, run FINALIZE UPGRADE', text),
               '%s: %s %s fails, and explains the way through release 1.1' % (name, command[0], os.path.basename(command[1])), text)
    TAP.ok((encrypting.files(member.data), encrypting.files(str(place))) == before and not os.path.exists(target),
           name + ': no refused command has changed or created a file')


def test_release(path, top):
    subprocess.run(['tar', '-xJf', path, '--no-same-owner', '-C', top], check=True)
    for kind in KINDS:
        name = '%s, %s' % (path.name.removesuffix('.tar.xz'), kind)
        if int((top / kind / 'data' / 'claviger.version').read_text().split()[1]) < releases.OLD:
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
