#!/usr/bin/python3
"""A cluster of clav_ctl init --auth, and the commands that restore it in
doc/administration/backup.md."""

import claviger
from claviger.deployment import document

TAP = claviger.Tap()
NAMES = 'm1', 'm2', 'm3'
PORTS = {name: claviger.free_port() for name in NAMES}
LIMIT = '%ds' % (30 * claviger.SLOW)
SHELL = document.Shell(
    CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576',
    CLAVIGER_HEARTBEAT_INTERVAL='20',
    CLAVIGER_ELECTION_TIMEOUT=str(int(200 * claviger.SLOW)),
    CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0',
    ETCDCTL_ENDPOINTS=','.join(
        'https://127.0.0.1:%d' % port for port in PORTS.values()
    ),
    ETCDCTL_CACERT='c/admin/ca.crt',
    ETCDCTL_CERT='c/admin/root.crt',
    ETCDCTL_KEY='c/admin/root.key',
    ETCDCTL_DIAL_TIMEOUT=LIMIT,
    ETCDCTL_COMMAND_TIMEOUT=LIMIT,
)
INIT = 'clav_ctl init -D c --auth --cluster %s\n' % ','.join(
    '%s=127.0.0.1:%d:%d' % (name, port, claviger.free_port())
    for name, port in PORTS.items()
)
STOP = 'for m in m1 m2 m3; do clav_ctl stop -m immediate -D c/$m; done\n'
SAVE, RESTORE = (
    block.replace('/srv/claviger', 'c')
    for block in document.blocks(
        'administration/backup.md', 'Restoring a cluster without systemd'
    )
)


def start(*names):
    SHELL.run(
        ''.join(
            'clav_ctl start -D c/%s -l %s.log\n' % (name, name)
            for name in names
        )
    )


def at(name):
    return 'ETCDCTL_ENDPOINTS=https://127.0.0.1:%d ' % PORTS[name]


def ask(name, statement):
    return SHELL.attempt(
        'clavsql -D c/%s -U root -At -c "%s"' % (name, statement)
    ).stdout


def check_access(when):
    SHELL.run('clav_ctl issue -D c --force mallory')
    TAP.equal(
        [
            name
            for name in NAMES
            if 'permission denied'
            not in SHELL.attempt(
                at(name)
                + 'ETCDCTL_CERT=c/admin/clients/mallory.crt ETCDCTL_KEY=c/admin/clients/mallory.key etcdctl get k'
            ).stdout
        ],
        [],
        when
        + ', each member refuses a certificate of the CA whose user is unknown',
    )
    TAP.equal(
        [ask(name, 'SELECT name, has_password FROM users') for name in NAMES],
        ['root|f\n'] * 3,
        "the operator can use each member's console, and root has no password",
    )


def test_first_start():
    """m3 lacks the setting at first.  m1 is killed while it makes its initial
    state."""
    SHELL.run(
        INIT
        + 'cp -a c/m3 m3.prepared; sed -i /^initial_auth/d c/m3/claviger.conf'
    )
    TAP.ok(
        SHELL.attempt(
            'CLAVIGER_INITIAL_CLUSTER_STATE=new CLAVIGER_INJECT=init-tables-made=kill clav_ctl start -D c/m1'
        ).returncode
        != 0,
        'the injection point kills a member during its first start',
    )
    start('m3', 'm1')
    TAP.ok(
        claviger.wait_until(
            lambda: 'cluster ID mismatch' in open(SHELL.path('m3.log')).read(),
            60,
        )
        and 'is waiting for other members'
        in SHELL.run('clav_ctl status -D c/m3'),
        'a member without initial_auth cannot join a cluster that has it',
    )
    SHELL.run(
        'clav_ctl stop -m immediate -D c/m3; rm -r c/m3; mv m3.prepared c/m3'
    )
    start('m2', 'm3')
    SHELL.run('etcdctl endpoint health')
    check_access('after the first start')
    checks = lambda: set(
        ask('m1', 'SELECT name, result FROM corruption_checks').split()
    )
    TAP.ok(
        claviger.wait_until(
            lambda: checks() == {name + '|equal' for name in NAMES}, 60
        ),
        'the members have the same state',
        str(checks()),
    )


def test_root_password():
    logs_in = (
        lambda password: SHELL.attempt(
            at('m1')
            + 'etcdctl --user root --password="%s" user list' % password
        ).returncode
        == 0
    )
    SHELL.run(
        'etcdctl put k saved;'
        + at('m1')
        + SAVE
        + 'cp c/m1/claviger_hba.conf rules\n'
        'echo "hostssl all all password" >c/m1/claviger_hba.conf; clav_ctl reload -D c/m1'
    )
    TAP.ok(
        not logs_in('root'),
        'root cannot log in with a password after clav_ctl init --auth',
    )
    ask('m2', "ALTER USER root PASSWORD 'root'")
    TAP.ok(
        claviger.wait_until(lambda: logs_in('root')),
        'root can log in with a password that was set in the console',
    )
    SHELL.run('cp rules c/m1/claviger_hba.conf; clav_ctl reload -D c/m1')


def test_restore():
    values = lambda: [
        SHELL.run(at(name) + 'etcdctl get k --print-value-only')
        for name in NAMES
    ]
    TAP.like(
        SHELL.run(
            at('m2')
            + 'etcdctl put k spoilt; rm c/m2/claviger.version; echo >c/m3/claviger.version\n'
            + RESTORE
        ),
        'repeat any later revocations',
        'clav_restore warns that revoked access is back',
    )
    TAP.equal(
        values(),
        ['saved\n'] * 3,
        'damaged members are restored in their own directories',
    )
    check_access('after a restore')
    SHELL.run(
        STOP
        + 'mv c/admin admin; rm -r c\n'
        + INIT.strip()
        + ' --ca-cert admin/ca.crt --ca-key admin/ca.key; cp admin/root.* c/admin\n'
        + RESTORE.split('\n', 1)[1]
        .replace(' --replace', '')
        .replace('clav_restore', '[ $m = m3 ] || clav_restore')
    )
    TAP.equal(
        values(),
        ['saved\n'] * 3,
        'after a restore into new directories, all members return the saved value to a client with its old certificate',
    )
    SHELL.run(STOP)
    TAP.like(
        SHELL.attempt(
            'clav_restore backup.db -D c/m1 --replace --archive .'
        ).stdout,
        'recover once',
        'clav_restore refuses to replay an archive into a single member of a cluster',
    )


def test_single_server():
    url = 'http://127.0.0.1:%d' % claviger.free_port()
    shell = document.Shell(
        CLAVIGER_LISTEN_CLIENT_URLS=url,
        ETCDCTL_ENDPOINTS=url,
        CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576',
    )
    shell.run(
        'clav_ctl start -D data -l server.log; etcdctl put k saved; etcdctl snapshot save backup.db; etcdctl put k spoilt\n'
        + document.blocks(
            'administration/backup.md', 'Restoring a single server'
        )[0]
    )
    TAP.equal(
        shell.run(
            'etcdctl get k --print-value-only; clav_ctl stop -D data'
        ).split()[0],
        'saved',
        'the commands of doc/administration/backup.md restore a single server',
    )
    TAP.like(
        SHELL.attempt(
            'clav_restore %s -D c/m1 --replace' % shell.path('backup.db')
        ).stdout,
        'authentication is off in the snapshot',
        'clav_restore refuses a snapshot without authentication if initial_auth is set',
    )
    for flags, message in (
        ('--initial-auth', 'was created with authentication off'),
        (
            '--initial-cluster default=http://localhost:2380,b=http://b:2380',
            'was created for a single server',
        ),
    ):
        for fill in 'clav_ctl init -D new', 'clav_restore backup.db -D new':
            done = shell.attempt(
                'rm -rf new new.log; %s; clav_ctl start -D new -l new.log -- %s'
                % (fill, flags)
            )
            TAP.ok(
                done.returncode != 0 and message in shell.run('cat new.log'),
                'after %s, the server refuses to start with %s' % (fill, flags),
                done.stdout,
            )
    TAP.like(
        shell.run(
            'clav_ctl start -D data -l server.log -- --initial-auth; clav_ctl stop -D data; cat server.log'
        ),
        'authentication is off; initial_auth applies only',
        'a server with existing data warns that initial_auth has no effect',
    )


test_first_start()
test_root_password()
test_restore()
test_single_server()
TAP.done()
