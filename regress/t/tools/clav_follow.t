#!/usr/bin/python3
"""clav_follow without a switch: a trial copy, and the checks of a move by
snapshot."""
import concurrent.futures
import os
import re
import shutil
import subprocess
import threading

import grpc

import claviger
from claviger import Stream, protos, wait_until
from claviger.server import etcd

TAP = claviger.Tap()
ALL = dict(key=b'\0', range_end=b'\0')
SHORT_LEASE, LONG_LEASE = 7, -8

with open(
    os.path.join(claviger.TOP, 'doc', 'administration/migration.md')
) as page:
    SECTION = (
        page.read()
        .split('\n## Checking a move by snapshot\n')[1]
        .split('\n## ')[0]
    )
KEEP, CHECK, CHECK_KEYS = re.findall(r'```sh\n(.*?)\n```', SECTION, re.S)
RESTORE = 'etcdctl snapshot save {0}.db; clav_restore {0}.db --data-dir {0} {1}\nclaviger --data-dir {0} $SETTINGS'
TRIAL, SWITCH = RESTORE.format('trial', '--trial'), RESTORE.format('data', '')
RUN = 'clav_follow run $FROM $TO --etcd-config etcd.flags'
BACK = 'etcdctl snapshot save back.db; clav_dump --for-etcd back.db'

new = claviger.Server(scheme='https')
BINDIR = os.path.abspath(claviger.BINDIR)
os.chdir(new.dir)
CA = claviger.make_certificates(new.dir, 'root')
TLS = [
    '--cert-file',
    new.dir + '/server.crt',
    '--key-file',
    new.dir + '/server.key',
    '--trusted-ca-file',
    CA,
    '--client-cert-auth',
]
old = etcd.Etcd(
    TLS + ['--heartbeat-interval=10', '--election-timeout=100'], scheme='https'
)
with open('etcd.flags', 'w') as flags:
    flags.write(' '.join(['--listen-client-urls', old.url] + TLS))


def side(name, server):
    return '--X {} --X-cacert ca.crt --X-cert root.crt --X-key root.key --X-login root.login'.replace(
        'X', name
    ).format(
        server.url
    )


ENV = dict(
    claviger.etcdctl_environment(),
    PATH=BINDIR + ':' + os.environ['PATH'],
    FROM=side('from', old),
    TO=side('to', new),
    ETCDCTL_ENDPOINTS=old.url,
    ETCDCTL_CACERT=CA,
    ETCDCTL_CERT='root.crt',
    ETCDCTL_KEY='root.key',
    SETTINGS=' '.join(
        ['--listen-client-urls', new.url] + TLS + claviger.CHEAP_LOGINS
    ),
)
new.env.update(ENV)


def shell(commands, **env):
    return subprocess.run(
        ['sh', '-ec', commands.rstrip('&')],
        env=dict(ENV, **env),
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=120 * claviger.SLOW,
    )


def expect(commands, status, text, name, **env):
    result = shell(commands, **env)
    TAP.ok(
        result.returncode == status and re.search(text, result.stdout),
        name,
        result.stdout,
    )


def in_foreground(command):
    return ['sh', '-c', 'exec ' + command.rstrip('&')]


class Background(subprocess.Popen):
    def __init__(self, command):
        with open('background.log', 'w') as log:
            super().__init__(
                in_foreground(command), env=ENV, stdout=log, stderr=log
            )

    def text(self):
        with open('background.log') as log:
            return log.read()

    def says(self, text, name):
        wait_until(lambda: text in self.text() or self.poll() is not None, 60)
        TAP.ok(text in self.text(), name, self.text())

    def end(self):
        self.kill()
        self.wait()


def as_root(server):
    """A client that is known by root's certificate."""
    return claviger.Client(server, CA, 'root.crt', 'root.key')


def revision_at(root):
    return root.range(b'x', serializable=True).header.revision


def events_at(root, first):
    last, events, stream = revision_at(root), [], Stream(root)
    stream.create(start_revision=first, **ALL)
    while not events or events[-1].kv.mod_revision < last:
        events += stream.get().events
    stream.close()
    return events


class MixedChanges:
    """Puts, transactions, deletions and leases at etcd during a with
    statement.  claviger.Writer is unsuitable, because it only puts."""

    def __enter__(self):
        self.is_over = threading.Event()
        self.root = as_root(old)
        self.writing = concurrent.futures.ThreadPoolExecutor().submit(
            self.write
        )

    def write(self):
        while not self.is_over.wait(0.05):
            lease = self.call('Lease/LeaseGrant', TTL=600).ID
            self.call(
                'KV/Put', key=b'/app/%d' % (lease % 7), value=os.urandom(20)
            )
            self.call(
                'KV/Txn',
                success=[
                    dict(request_put=dict(key=b'/z', lease=lease)),
                    dict(
                        request_delete_range=dict(
                            key=b'/app/2', range_end=b'/app/5'
                        )
                    ),
                    dict(request_put=dict(key=b'\0', lease=lease)),
                ],
            )
            self.call('Lease/LeaseRevoke', ID=lease)

    def call(self, method, **fields):
        """etcd refuses a write that a change of any user overtakes; its clients
        send it again."""
        while True:
            try:
                return self.root.call(method, **fields)
            except grpc.RpcError as error:
                if 'revision of auth store is old' not in error.details():
                    raise

    def __exit__(self, *error):
        self.is_over.set()
        self.writing.result()


def make_server(commands, directory):
    """The last of the commands starts the server."""
    new.kill9()
    shutil.rmtree(directory, ignore_errors=True)
    restore, start = commands.rsplit('\n', 1)
    expect(
        restore,
        0,
        'restored revision',
        'clav_restore restores an etcd snapshot into the directory '
        + directory,
    )
    new.data = os.path.abspath(directory)
    new.command = lambda: in_foreground(start)
    return as_root(new.start())


def catches_up(follower, name):
    revision = as_root(old).call('KV/Put', key=b'/mark').header.revision
    copy = as_root(new)
    wait_until(
        lambda: revision_at(copy) >= revision or follower.poll() is not None,
        60,
        0.05,
    )
    TAP.ok(
        follower.poll() is None and revision_at(copy) >= revision,
        name,
        follower.text(),
    )


def fill(root):
    for name, text in ('root.login', 'root:se:cret\n'), (
        'root.password',
        'se:cret\n',
    ):
        with open(name, 'w') as file:
            file.write(text)
    for user, role in ('root', 'root'), ('alice', 'app'):
        root.call('Auth/UserAdd', name=user, password='se:cret')
        root.call('Auth/RoleAdd', name=role)
        root.call('Auth/UserGrantRole', user=user, role=role)
    root.call(
        'Auth/RoleGrantPermission',
        name='app',
        perm=protos['authpb'].Permission(key=b'/app/', range_end=b'/app0'),
    )
    root.call('Auth/AuthEnable')
    root.call('Lease/LeaseGrant', ID=LONG_LEASE, TTL=3000)
    root.call('KV/Put', key=b'/long', lease=LONG_LEASE)
    for i in range(4):
        root.call(
            'KV/Txn',
            success=[
                dict(request_put=dict(key=b'/many/%d/%d' % (i, j)))
                for j in range(100)
            ],
        )


def test_trial():
    root = as_root(old)
    with MixedChanges():
        copy = make_server(TRIAL, 'trial')
        follower = Background(RUN)
        root.call('KV/DeleteRange', key=b'/many/0', range_end=b'/many/2')
        root.call('KV/Put', key=b'/large', value=b'x' * 1000000)
        catches_up(
            follower, 'the trial copy catches up while a client writes to etcd'
        )
        expect(
            CHECK_KEYS,
            0,
            r'equal: 2\d\d keys',
            'the key comparison succeeds while a client writes to etcd',
        )
        for server in root, copy:
            server.call(
                'Auth/UserChangePassword', name='root', password='se:cret'
            )
        catches_up(
            follower,
            'clav_follow catches up after a password change invalidates its tokens',
        )
    follower.end()
    expect(
        CHECK, 1, 'is following etcd', 'clav_follow check refuses a trial copy'
    )
    expect(
        CHECK,
        1,
        'is not Claviger',
        'clav_follow check refuses to compare etcd with itself',
        TO=side('to', old),
    )
    expect(
        RUN,
        1,
        'certificate verify failed',
        'clav_follow rejects an etcd with an unknown CA',
        FROM='--from ' + old.url,
    )
    new.stop()
    with open('hba.conf', 'w') as file:
        file.write('hostssl all all cert\n')
    new.command = lambda: in_foreground(
        'claviger --data-dir trial $SETTINGS --hba-file hba.conf'
    )
    new.start()
    expect(
        'clav_follow switch ${FROM%--*} ${TO%--*} --etcd-config etcd.flags --stop-command true',
        1,
        'would lock out users',
        'a switch is refused if the new server does not accept passwords',
    )
    new.stop()


def test_switch_over(root):
    seen = revision_at(root)
    with MixedChanges():
        keeper = Background(KEEP)
        keeper.says(
            'renewing the leases of "%s"' % old.url,
            'leases are renewed while the new server is down',
        )
        root.call('Auth/UserChangePassword', name='alice', password='late')
        root.call('Lease/LeaseGrant', ID=SHORT_LEASE, TTL=60)
        root.call('KV/Put', key=b'/short', lease=SHORT_LEASE)
    real = make_server(SWITCH, 'data')
    expect(
        CHECK,
        0,
        '2 leases, 2 users, 2 roles\nthe servers have identical data',
        'clav_follow check finds identical data after a move by snapshot',
    )
    TAP.ok(
        events_at(real, seen + 1) == events_at(root, seen + 1),
        'a watch sees the same events on the new server as on etcd',
    )
    alice = real.with_token(
        real.call('Auth/Authenticate', name='alice', password='late').token
    )
    TAP.equal(
        [
            claviger.error_of(lambda: alice.call('KV/Range', key=key)) is None
            for key in (b'/app/1', b'/long')
        ],
        [True, False],
        'after the move, a user has the latest password and the same permissions',
    )
    expect(
        CHECK,
        0,
        'have identical data',
        'clav_follow check still passes after a login at the new server',
    )
    expect(
        RUN,
        1,
        'has never had keys',
        'clav_follow run refuses to write to a server that is in production',
    )

    keeper.end()
    leases = lambda: [
        server.call('Lease/LeaseTimeToLive', ID=SHORT_LEASE, keys=True)
        for server in (root, real)
    ]
    TAP.equal(
        [(lease.grantedTTL, lease.keys) for lease in leases()],
        [(60, [b'/short'])] * 2,
        'a lease has the same TTL and keys on both servers',
    )
    wait_until(lambda: all(lease.TTL < 59 for lease in leases()), step=0.2)
    keeper = Background(KEEP)
    TAP.ok(
        wait_until(
            lambda: all(lease.TTL >= 59 for lease in leases()), step=0.05
        ),
        'keep-leases renews a lease on both servers',
    )
    return keeper


def test_late_changes(root, real):
    root.call('Lease/LeaseGrant', ID=9, TTL=600)
    expect(
        CHECK,
        1,
        'lease "0+9": only at --from',
        'clav_follow check finds a lease that exists only in etcd',
    )
    real.call('Lease/LeaseGrant', ID=9, TTL=601)
    expect(
        CHECK,
        1,
        'lease "0+9": differs',
        'clav_follow check finds a lease with a different TTL',
    )
    root.call('Auth/UserChangePassword', name='alice', password='later')
    expect(
        CHECK,
        1,
        '(?m)^auth .*differs',
        'clav_follow check finds a password that was changed after the snapshot',
    )
    for server, value in (root, b'a'), (real, b'b'):
        server.call('KV/Put', key=b'/mark', value=value)
        server.call('KV/Put', key=b'/mark')
    expect(
        CHECK,
        1,
        'history of key "/mark"',
        'clav_follow check finds a key with a different history',
    )
    real.call('KV/Put', key=b'/after')
    expect(
        CHECK,
        1,
        'revision: ',
        'clav_follow check finds a difference in the revisions',
    )


def test_way_back(real):
    old.wipe()
    expect(
        BACK,
        0,
        'alice',
        'clav_dump --for-etcd names the user who is affected by a move back',
        ETCDCTL_ENDPOINTS=new.url,
    )
    shell(
        'etcdctl snapshot restore back.db --data-dir %s/data' % old.dir
    ).check_returncode()
    old.start()
    # root has got an argon2id hash, and uses its certificate to set a password
    # again
    shell(
        'etcdctl user passwd root --interactive=false <root.password'
    ).check_returncode()
    expect(
        CHECK_KEYS,
        0,
        'at revision %d' % revision_at(real),
        'etcd has the same keys after the move back',
    )


fill(as_root(old.start()))
test_trial()
lease_keeper = test_switch_over(as_root(old))
test_late_changes(as_root(old), as_root(new))
test_way_back(as_root(new))
lease_keeper.end()
TAP.done()
