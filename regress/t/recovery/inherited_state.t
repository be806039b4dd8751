#!/usr/bin/python3
"""Data in format 6 can contain state that release 1.0 has written (doc/design/formats.md).

    inherited_state.t --record BINDIR_1.0 BINDIR_1.1    writes regress/data/inherited.tar.xz

That file has a data directory that release 1.0 has filled and release 1.1 has finalized, and the time at which they did.
"""
import os
import pathlib
import subprocess
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', name) for name in ('lib', 'fault')]
import claviger
import clusterauth
import releases
from cluster import ROOT_PASSWORD, Cluster
from clusterauth import BAD_LOGIN, BAD_TOKEN, outcome
from lagging import tool

TAP = claviger.Tap()
FILE = os.path.join(claviger.TOP, 'regress', 'data', 'inherited.tar.xz')
LARGE = b'large' * 10000


def record(member, first, second):
    member.args += ['--password-grace=86400']
    member.program = lambda: os.path.join(first, 'claviger')
    member.start().cluster.enable_auth()
    member.put('large', LARGE)
    member.add_user('ann', 'root')
    member.console().ask("REVOKE TOKEN '%s'" % member.ask("SELECT fingerprint FROM tokens WHERE username = 'ann'")[0][0])
    member.console().ask("ALTER USER ann PASSWORD 'new'")
    member.program = lambda: os.path.join(second, 'claviger')
    member.restart().console().ask('FINALIZE UPGRADE')
    member.stop()
    pathlib.Path(member.dir, 'recorded').write_text('%d\n' % time.time())
    subprocess.run(['tar', '-cJf', FILE, '--owner=0', '--group=0', '--exclude=reserve', '--exclude=spare-*', '-C', member.dir,
                    'data', 'recorded'], check=True)


def test_inherited(member, data_format):
    name = 'in format %d, ' % data_format
    subprocess.run(['tar', '-xJf', FILE, '--no-same-owner', '-C', member.dir], check=True)
    member.set_clock(int(pathlib.Path(member.dir, 'recorded').read_text()) - int(time.time()) + 60)
    member.cluster.token = member.start().login('root', ROOT_PASSWORD)
    if data_format == releases.NEWEST:
        member.console().ask('FINALIZE UPGRADE')
        member.cluster.token = member.restart().login('root', ROOT_PASSWORD)
    TAP.equal(claviger.metric(member, 'claviger_data_format'), data_format, name + 'the server runs on data of release 1.0')
    TAP.ok(member.get('large') == LARGE, name + 'a long value that was stored without chunks is read')
    TAP.equal(member.ask("SELECT at, author_kind FROM history WHERE key = 'large'"), [[None, None]],
              name + 'a revision of release 1.0 has no time and no author')

    token = member.login('ann', 'ann')
    member.console().ask('ALTER USER ann DISCARD OLD PASSWORD')
    TAP.equal([outcome(lambda: member.get('large', token=token))] +
              [outcome(lambda: member.login('ann', password)) for password in ('ann', 'new')], [BAD_TOKEN, BAD_LOGIN, None],
              name + 'DISCARD OLD PASSWORD withdraws a password that release 1.0 has retained, and its tokens')
    member.call('KV/Compact', revision=member.put('large', 'small').header.revision, physical=True)
    member.stop()
    status, output = tool('clav_check', '-D', member.data)
    TAP.ok(status == 0, name + 'the directory is valid after the long value has been compacted', output)


def new_member():
    return Cluster(1, kind=clusterauth.Member)[0]


if '--record' in sys.argv:
    record(new_member(), *sys.argv[-2:])
for number in releases.OLD, releases.NEWEST:
    test_inherited(new_member(), number)
TAP.done()
