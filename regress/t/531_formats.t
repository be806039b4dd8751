#!/usr/bin/python3
"""Data and members of other releases are taken over or refused, as doc/upgrade.md says.

With OLD_BINDIR, the programs of a build with format 1 go through an upgrade and a downgrade too.
"""
import os
import pathlib
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'lib'))
import claviger
import document
import peerwire
from cluster import ROOT_PASSWORD, Cluster

TAP = claviger.Tap()
NEW = os.path.abspath(claviger.BINDIR)
OLD = os.environ.get('OLD_BINDIR')


def refusal(member):
    return member.log_text() if member.launch().wait_exit() == 1 else ''


def test_numbers():
    member = Cluster(1).start()[0]
    member.put('k', 'v')
    TAP.equal(peerwire.greet(peerwire.connect(member), (1, 2)), 'other version', 'a member with format 2 is refused')
    member.stop()
    marker = pathlib.Path(member.data, 'claviger.version')
    for number, age in (0, 'older'), (99, 'newer'):
        marker.write_text('format %d\n' % number)
        TAP.ok('has format %d, which is %s' % (number, age) in refusal(member), age + ' data is refused')
    marker.write_text('format 1\n')
    document.Shell().run('claviger --check --data-dir ' + member.data)
    TAP.equal(marker.read_text(), 'format 1\n', '--check accepts format 1, and leaves it')
    obstacle = marker.with_name('claviger.version.new')
    obstacle.mkdir()
    TAP.ok('could not create' in refusal(member), 'no start if the format cannot be raised')
    obstacle.rmdir()
    TAP.equal(member.start().get('k'), b'v', 'format 1 is read')
    TAP.ok(marker.read_text().startswith('format 3\n'), 'and raised, so that the older release refuses it')
    member.stop()


def test_commands():
    url = 'http://127.0.0.1:%d' % claviger.free_port()
    shell = document.Shell(CLAVIGER_LISTEN_CLIENT_URLS=url, ETCDCTL_ENDPOINTS=url, OLD=OLD or NEW)
    shell.run('$OLD/clav_ctl init -D data; $OLD/clav_ctl start -D data -l server.log; etcdctl put k1 v')
    shell.run(''.join(document.blocks('upgrade.md', 'A single server')) + 'etcdctl put k2 v')
    shell.run(''.join(document.blocks('upgrade.md', 'Downgrade')))
    TAP.equal(shell.run('etcdctl get --prefix k').split(), ['k1', 'v', 'k2', 'v'], 'the commands keep the keys')
    shell.run('clav_ctl stop -D data')


def install(bindir, member):
    member.kill9()
    member.program = lambda: bindir + '/claviger'
    return member


def put_as_user(member, key):
    """The entries of ordinary users have more fields than those of root."""
    member.put(key, 'v', token=member.login('alice', 'pw'))


def test_old_build(size):
    cluster = Cluster(size)
    cluster.start([install(OLD, member) for member in cluster]).enable_auth()
    for words in 'user add alice:pw', 'role add r', 'role grant-permission r write --prefix k', 'user grant-role alice r':
        cluster.etcdctl(*words.split(), check=True)
    put_as_user(cluster[0], 'k1')
    install(NEW, cluster[0]).launch()
    if size > 1:
        cluster.wait(lambda: all('no protocol version in common' in m.log_text() for m in cluster), 'the refusal')
        put_as_user(cluster[1], 'k1')
        TAP.ok(cluster[0].state() != 'ready', 'a single new member waits, and the old ones serve')
        cluster.start([cluster[0], install(NEW, cluster[1])])
        put_as_user(cluster[1], 'k1')
        install(NEW, cluster[2])
    put_as_user(cluster.start()[0], 'k2')
    TAP.equal((cluster[-1].get('k1'), len(cluster.hashes())), (b'v', 1), '%d upgraded after kill -9' % size)

    shell = document.Shell()
    shell.run('etcdctl --endpoints %s --user root:%s snapshot save last.db' % (cluster[0].url, ROOT_PASSWORD))
    for member in cluster:
        TAP.ok('has format 3' in refusal(install(OLD, member)), 'the old build refuses the directory')
        member.wipe()
        shell.run('%s/clav_restore last.db -D %s --name %s --initial-advertise-peer-urls %s --initial-cluster %s'
                  % (OLD, member.data, member.name, member.peer_url, cluster.initial_cluster()))
    put_as_user(cluster.start()[0], 'k3')
    TAP.equal(cluster[-1].get('k2'), b'v', '%d downgraded with a snapshot of the new build' % size)
    cluster.stop()


test_numbers()
test_commands()
if OLD:
    test_old_build(1)
    test_old_build(3)
TAP.done()
