#!/usr/bin/python3
"""clav_ctl prepares a cluster, and the commands that it prints work."""
import glob
import os
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..', 'lib'))
import claviger
import document
from claviger import wait_until
from keytrace import has_key

TAP = claviger.Tap()
DIR = tempfile.mkdtemp(prefix='ctl-') + '/cluster'
ENV = dict(claviger.etcdctl_environment(), PATH=os.path.abspath(claviger.BINDIR) + ':' + os.environ['PATH'],
           CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576', CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0')


def run(line):
    return subprocess.run(line.split(), env=ENV, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def read(name):
    return open(os.path.join(DIR, name)).read()


def member(name, host):
    return '%s=%s:%d:%d' % (name, host, claviger.free_port(), claviger.free_port())


def follow(line):
    """Run a command and those that it prints; returns the last one.  etcdctl may come too early."""
    printed = [text for text in run(line).stdout.split('\n') if text.startswith('  ')]
    for command in printed:
        results = []
        wait_until(lambda: results.append(run(command)) or results[-1].returncode == 0 or 'clav_ctl' in command, 60, 1)
        TAP.ok(results[-1].returncode == 0, 'the printed %s works' % command.split()[0], results[-1].stdout)
    return printed[-1]


def lists():
    for wrong in ',', 'a', 'a=', 'a=h:0', 'a=h:5:5', 'a=h,a=i', 'a=h:5,b=h:6', '..=h', 'a/b=h', 'admin=h', 'a=h"', 'a=[::1':
        TAP.ok(run('clav_ctl init -D %s --cluster %s' % (DIR, wrong)).returncode == 2 and not os.path.exists(DIR),
               'the list %s is refused' % wrong)
    run('clav_ctl init -D %s2 --cluster a=h,b=h,c=[2001:db8::1],d=h:7' % DIR)
    TAP.equal(read(DIR + '2/admin/members').split(),
              ['a=h:2379:2380', 'b=h:2389:2390', 'c=[2001:db8::1]:2379:2380', 'd=h:7:8'], 'ports that are left out')


def retired_ca():
    """The operator has replaced a CA at the members, but not in admin."""
    for name in 'ca.crt', 'peer-ca.crt':
        shell = document.Shell()
        shell.preamble = document.blocks('certificates.md', 'More certificates')[0]
        shell.run('clav_ctl init -D c --cluster a=h,b=i; new_ca new; cp new/ca.crt c/b/tls/%s; cp -a c before' % name)
        for command in 'renew -D c', 'init -D c --add d=j':
            done = shell.attempt('clav_ctl ' + command)
            TAP.ok(done.returncode == 1 and 'has a CA that' in done.stdout and shell.attempt('diff -r c before').returncode == 0,
                   '%s does not bring a retired %s back' % (command, name), done.stdout)
    shell.run('cat new/ca.crt c/admin/peer-ca.crt >both; cp both c/b/tls/peer-ca.crt; clav_ctl renew -D c')
    TAP.equal(shell.attempt('cmp both c/b/tls/peer-ca.crt').stdout, '', 'renew leaves a second trusted CA in place')


def change_ca():
    """By the steps of doc/certificates.md, while the members run."""
    shell = document.Shell()
    shell.preamble = document.blocks('certificates.md', 'More certificates')[0]
    os.symlink(DIR, shell.path('cluster'))
    reloads = lambda: [read(name + '.log').count('peer certificates reloaded') for name in ('m1', 'm2')]
    for step in document.blocks('certificates.md', 'Changing a CA of clav_ctl'):
        before = reloads()
        shell.run(step)
        TAP.ok(wait_until(lambda: all(a > b for a, b in zip(reloads(), before)), 60), 'members take a step of changing their CA')
    shell.run('clav_ctl renew -D cluster')
    TAP.equal(shell.attempt('cmp peers2/ca.crt cluster/m1/tls/peer-ca.crt; '
                            'openssl verify -CAfile peers2/ca.crt cluster/m1/tls/peer.crt').returncode, 0,
              'a later renewal uses the new CA')


def first_start():
    """The third member comes after the election, fetches a snapshot, and closes its streams to start over."""
    members = ','.join(member(name, 'localhost') for name in 'abc')
    follow('clav_ctl init -D %s3 --cluster %s' % (DIR, members))
    # an orderly stop closes the streams in the same way, also if the member has needed no snapshot
    run('clav_ctl stop -D %s3/c' % DIR)
    TAP.ok(wait_until(lambda: 'lost the stream to' in read('%s3/a.log' % DIR)), 'the log has the end of a stream')
    warnings = [line for name in 'ab' for line in read('%s3/%s.log' % (DIR, name)).split('\n') if 'WARNING' in line]
    TAP.equal([line for line in warnings if 'lost the stream' in line], [],
              'a healthy first start warns of no broken connection')
    for name in 'ab':
        run('clav_ctl stop -m immediate -D %s3/%s' % (DIR, name))


def main():
    lists()
    first_start()
    retired_ca()
    init = 'clav_ctl init -D %s --cluster %s,%s' % (DIR, member('m1', 'localhost'), member('m2', '127.0.0.2'))
    health = follow(init)
    TAP.ok('same CA' not in read('m1.log') and 'not authenticated' not in read('m1.log'), 'the members warn of no risk')
    TAP.equal(glob.glob(DIR + '/m*/tls/*ca.key'), [], 'and have no key of a CA')
    key = read('admin/ca.key')
    TAP.ok(run(init).returncode == 1 and read('admin/ca.key') == key, 'a second init changes nothing')

    run('clav_ctl renew -D ' + DIR)
    TAP.ok(wait_until(lambda: 'peer certificates reloaded' in read('m2.log'), 60), 'members take renewed certificates')
    change_ca()
    follow('clav_ctl init -D %s --add %s' % (DIR, member('m3', '127.0.0.1')))
    TAP.ok(wait_until(lambda: run(health + ' --cluster').stdout.count('is healthy') == 3, 60, 1),
           'three members are healthy', read('m3.log'))
    TAP.ok(not has_key(int(read('m3/claviger.pid').split()[0]), DIR + '/m3/tls/peer.key'),
           'joining leaves no private key in the postmaster')
    for name in 'm1', 'm2', 'm3':
        run('clav_ctl stop -m immediate -D %s/%s' % (DIR, name))
    TAP.done()


main()
