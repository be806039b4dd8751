#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""An encrypted cluster that release 1.0.0 has created is upgraded member by member.

The old release is built from the history, unless OLD_BINDIR names its programs.
"""
import os
import sys

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', name) for name in ('lib', 'fault')]
import claviger
import document
import releases

TAP = claviger.Tap()
SHELL = document.Shell(CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0', CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576')
PORTS = {name: claviger.free_port() for name in 'abc'}
run = SHELL.run
written = []


def soon(command):
    """The output, once the command succeeds."""
    done = []
    if not claviger.wait_until(lambda: done.append(SHELL.attempt(command)) or done[-1].returncode == 0, 60, 0.3):
        raise RuntimeError(command + '\n' + done[-1].stdout + run('tail ?.log'))
    return done[-1].stdout


def etcdctl(name, words):
    return soon('etcdctl --endpoints https://127.0.0.1:%d --cacert ca.crt --cert root.crt --key root.key %s' % (PORTS[name], words))


def sql(name, text):
    return soon('clavsql -D data/%s -U root -At -c "%s"' % (name, text)).split()


def write(names):
    for name in names:
        written.append('value%03d' % len(written))
        etcdctl(name, 'put key%03d %s' % (len(written), written[-1]))


def check(when):
    write(PORTS)
    TAP.equal([etcdctl(name, 'get --prefix key --print-value-only').split() for name in PORTS], [written] * 3, 'all members have all values ' + when)


def stop(name):
    run('clav_ctl stop -D data/' + name)
    write(PORTS.keys() - {name})


def upgrade(name):
    run('clav_ctl move-config -D data/{0} -C conf/{0}; clav_ctl start -C conf/{0} -l {0}.log'.format(name))
    check('after the upgrade of ' + name)


SHELL.env['OLD'] = releases.first_release(TAP)
run('$OLD/clav_ctl init -D data --auth --encrypt keys --cluster ' +
    ','.join('%s=127.0.0.1:%d:%d' % (name, port, claviger.free_port()) for name, port in PORTS.items()))
run('cp data/admin/{ca.crt,root.*} .; for m in a b c; do $OLD/clav_ctl start -D data/$m -l $m.log; done')
check('under the old release')
sql('a', 'ALTER SYSTEM SET max_txn_ops = 77')
for name in PORTS:
    TAP.like(SHELL.attempt('clav_ctl restart -D data/' + name).stdout, '(?s)move-config.*not restarted', 'a restart leaves the old server running')
    stop(name)
    TAP.like(SHELL.attempt('clav_ctl start -D data/' + name).stdout, 'clav_ctl move-config -D data/' + name, 'a start names the command')
    upgrade(name)
    TAP.equal(sql(name, 'SELECT policy_difference FROM members'), [], 'the policies are equal')

sql('a', 'ALTER SYSTEM SET max_learners = 2')
stop('a')
run('CLAVIGER_CONFIG_FILE=conf/a/claviger.conf $OLD/clav_ctl start -D data/a -l a.log')
check('after a downgrade')
TAP.equal(sql('a', 'SELECT count(*) FROM hba_file_rules'), ['2'], 'the old release has the moved rules')
sql('a', 'ALTER SYSTEM SET console_max_rows = 999')
stop('a')
upgrade('a')
TAP.equal([sql('a', 'SHOW ' + name) for name in ('max_txn_ops', 'max_learners', 'console_max_rows')], [['77'], ['2'], ['999']], 'no setting is lost')

TAP.equal(sql('a', 'SELECT DISTINCT data_format FROM members'), ['5'], 'the old format is in force')
sql('a', 'FINALIZE UPGRADE')
TAP.like(SHELL.attempt('clav_ctl renew -D data').stdout, 'move admin', 'renew puts no key into the data directories')
run('mv data/admin conf; clav_ctl renew -C conf; for m in a b c; do clav_ctl restart -C conf/$m; done')
check('after FINALIZE UPGRADE, new certificates and a restart')
TAP.unlike(' '.join(sql('b', 'SELECT data_format FROM members')), '5', 'the new format is in force')
run('for m in a b c; do clav_ctl stop -C conf/$m; clav_check -C conf/$m; done')
TAP.equal(SHELL.attempt('grep -rl -e "PRIVATE KEY" -e value0 data').stdout, '', 'the volumes have no private key and no value')
TAP.done()
