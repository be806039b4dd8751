#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""An encrypted cluster is upgraded to the next release member by member, with
clav_ctl."""

import claviger
from claviger.deployment import document
from claviger.server import releases

TAP = claviger.Tap()
SHELL = document.Shell(
    CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0',
    CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576',
)
PORTS = {name: claviger.free_port() for name in 'abc'}
run = SHELL.run
written = []


def soon(command):
    """The output, once the command succeeds."""
    done = []
    if not claviger.wait_until(
        lambda: done.append(SHELL.attempt(command)) or done[-1].returncode == 0,
        60,
        0.3,
    ):
        raise RuntimeError(command + '\n' + done[-1].stdout + run('tail ?.log'))
    return done[-1].stdout


def etcdctl(name, words):
    return soon(
        'etcdctl --endpoints https://127.0.0.1:%d --cacert ca.crt --cert root.crt --key root.key %s'
        % (PORTS[name], words)
    )


def sql(name, text):
    return soon('clavsql -D data/%s -U root -At -c "%s"' % (name, text)).split()


def write(names):
    for name in names:
        written.append('value%03d' % len(written))
        etcdctl(name, 'put key%03d %s' % (len(written), written[-1]))


def check(when):
    write(PORTS)
    TAP.equal(
        [
            etcdctl(name, 'get --prefix key --print-value-only').split()
            for name in PORTS
        ],
        [written] * 3,
        'all members have all values ' + when,
    )


def switch(name, newest=releases.NEWEST):
    """Restart a member with another release, and write while it is down."""
    run('clav_ctl stop -D data/' + name)
    write(PORTS.keys() - {name})
    SHELL.env['CLAVIGER_INJECT'] = ','.join(releases.injections(newest))
    run('clav_ctl start -C conf/{0} -l {0}.log'.format(name))


SHELL.env['CLAVIGER_INJECT'] = ','.join(releases.injections(releases.OLD))
run(
    'clav_ctl init -D data -C conf --auth --encrypt keys --cluster '
    + ','.join(
        '%s=127.0.0.1:%d:%d' % (name, port, claviger.free_port())
        for name, port in PORTS.items()
    )
)
run(
    'cp conf/admin/{ca.crt,root.*} .; for m in a b c; do clav_ctl start -C conf/$m -l $m.log; done'
)
check('under the old release')
sql('a', 'ALTER SYSTEM SET max_txn_ops = 77')
for name in PORTS:
    switch(name)
    check('after the upgrade of ' + name)
    TAP.equal(
        sql(name, 'SELECT policy_difference FROM members'),
        [],
        'the members agree on their security settings',
    )

sql('a', 'ALTER SYSTEM SET max_learners = 2')
switch('a', releases.OLD)
check('after a downgrade')
sql('a', 'ALTER SYSTEM SET console_max_rows = 999')
switch('a')
TAP.equal(
    [
        sql('a', 'SHOW ' + name)
        for name in ('max_txn_ops', 'max_learners', 'console_max_rows')
    ],
    [['77'], ['2'], ['999']],
    'each release keeps the settings that the other has made with ALTER SYSTEM',
)

TAP.equal(
    sql('a', 'SELECT DISTINCT data_format FROM members'),
    [str(releases.OLD)],
    'the old format is still in force',
)
sql('a', 'FINALIZE UPGRADE')
run(
    'clav_ctl renew -C conf; for m in a b c; do clav_ctl restart -C conf/$m; done'
)
check('after FINALIZE UPGRADE, new certificates and a restart')
TAP.equal(
    sql('b', 'SELECT DISTINCT data_format FROM members'),
    [str(releases.NEWEST)],
    'the new format is in force',
)
run('for m in a b c; do clav_ctl stop -C conf/$m; clav_check -C conf/$m; done')
TAP.equal(
    SHELL.attempt('grep -rl -e "PRIVATE KEY" -e value0 data').stdout,
    '',
    'the volumes contain no private key and no value',
)
TAP.done()
