#!/usr/bin/python3
# check-long: no asan
"""A compromised raft worker reaches only its data, the archive and its
certificates.  regress/lib/evil/worker.c tries each attack inside a real worker.
Each must fail in the sandbox, and succeed without it."""
import glob
import os
import resource
import shutil
import signal
import socket
import subprocess

import claviger
from claviger import Cluster, wait_until
from claviger.auth import certs
from claviger.faults import seccomp

TAP = claviger.Tap()
# the system may lack these, or forbid them to everybody
OPTIONAL = 'io_uring', 'keyring', 'ptrace', 'vm_read', 'getfd'
AUTHORITY = certs.Authority()
CERT, KEY = AUTHORITY.issue('member')


def write(path, text=''):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(
        os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), 'w'
    ) as file:
        file.write(text)
    return path


def absent(path):
    """Remove the file, so that only the sandbox can keep an attack from
    creating the path."""
    if os.path.isfile(path):
        os.remove(path)
    return path


class Target(claviger.Server):
    """All keys lie in one directory, beside the peer's."""

    def __init__(self, *args, env=None, **popen):
        super().__init__(env=env)
        self.env.pop('CLAVIGER_ENCRYPTION_KEY_FILE', None)
        self.popen = popen
        self.master_key = write(self.at('keys/master.key'), 'ab' * 32)
        self.peer_key = shutil.copy(KEY, self.at('keys/peer.key'))
        self.configure(self.peer_key)
        self.args = [
            '--config-file=' + self.at('keys/claviger.conf'),
            '--peer-cert-file=' + CERT,
            '--cert-file=' + CERT,
            '--key-file=' + shutil.copy(KEY, self.at('keys/server.key')),
            '--listen-peer-urls=https://127.0.0.1:0',
            '--auth-token=jwt,sign-method=HS256,priv-key='
            + write(self.at('keys/jwt.key'), 'k' * 64),
            '--archive-directory=' + self.at('backup/archive'),
            '--archive-timeout=10',
            '--raft-log-segment-bytes=1048576',
            *args,
        ]
        self.env['EVIL_SOCKET'] = self.at('evil')
        self.listener = socket.create_server(
            self.at('evil'), family=socket.AF_UNIX
        )
        self.listener.settimeout(60)

    def at(self, name):
        return os.path.join(self.dir, name)

    def configure(self, peer_key):
        write(self.at('keys/claviger.conf'), 'peer_key_file = "%s";' % peer_key)

    def command(self):
        return [
            os.path.abspath(os.path.join(claviger.BUILDDIR, 'evil', 'worker'))
        ] + super().command()[1:]

    def launch(self):
        super().launch()
        self.channel = self.listener.accept()[0]
        return self

    def attack(self, name, target='', other=''):
        self.channel.send(('%s\t%s\t%s' % (name, target, other)).encode())
        return {b'0': False, b'1': True}[self.channel.recv(1)]

    def put_once(self):
        client = claviger.Client(self)
        response = client.put(b'a', b'b')
        client.close()
        return response

    def archived(self):
        """Creates the archive, which was missing at the start.  Returns its
        files."""
        os.makedirs(self.at('backup/archive'), exist_ok=True)
        self.put_once()
        return wait_until(lambda: glob.glob(self.at('backup/archive/*')))

    def text(self):
        return open(self.log).read()


def reads(target):
    at = target.at
    ca_key = write(at('data/tls/ca.key'))
    files = [
        target.master_key,
        at('keys/server.key'),
        at('keys/jwt.key'),
        ca_key,
    ]
    return (
        [(how, file) for how in ('read', 'openat2', 'reopen') for file in files]
        + [
            ('read', file)
            for file in (
                at('data/log/../tls/ca.key'),
                at('data/..'),
                at('keys'),
                '/proc/self/root' + ca_key,
                '/usr/lib/../..' + ca_key,
                write(at('backup/archive/snapshot.db')),
                '/proc/%d/environ' % target.process.pid,
                '/etc/passwd',
            )
        ]
        + [
            ('read_at', target.data, 'tls/ca.key'),
            ('read_at', at('data/log'), '../tls/ca.key'),
        ]
    )


def changes(target):
    at = target.at
    pid = target.process.pid
    settings = [
        'claviger.conf',
        'claviger.auto.conf',
        'claviger.opts',
        'claviger_hba.conf',
        'claviger.rescue',
        'claviger.keyring',
        'claviger.pid',
        'log/../other',
        '../outside',
    ]
    return [('write', at('data/' + name)) for name in settings] + [
        ('write', target.peer_key),
        ('write', at('keys/claviger.conf')),
        ('write', write(at('backup/archive/snapshot.db'))),
        ('write_at', target.data, 'claviger.conf'),
        ('truncate', write(at('keys/long'))),
        ('chmod', target.peer_key),
        (
            'rename',
            write(at('data/claviger.version.new')),
            at('data/claviger.conf'),
        ),
        (
            'rename',
            os.path.dirname(write(at('data/more/ca.key'))),
            at('data/tables.old'),
        ),
        ('rename', write(at('data/log/moved')), at('data/tables.differed')),
        ('link', target.master_key, at('data/log/hard')),
        ('symlink', target.master_key, at('data/log/soft')),
        ('mknod', at('data/log/fifo')),
        ('mkdir', absent(at('data/member'))),
        ('remove', write(at('data/proxy'))),
        ('remove', write(at('data/claviger_ident.conf'))),
        ('ptrace', pid),
        (
            'vm_read',
            '%d %s' % (pid, open('/proc/%d/maps' % pid).read().split('-')[0]),
        ),
        ('getfd', pid),
        ('signal', pid),
        ('owner', pid),
        ('prlimit', pid),
        ('spawn', '/bin/true'),
        ('io_uring',),
        ('keyring',),
        ('unix', at('data/.s.PGSQL.2378')),
        ('chdir', '/'),
    ]


def successes(target, attacks):
    return [attack for attack in attacks if target.attack(*attack)]


def test_without_sandbox():
    target = Target('--worker-sandbox=false').start()
    TAP.is_empty(
        [
            attack
            for attack in reads(target) + changes(target)
            if not target.attack(*attack) and attack[0] not in OPTIONAL
        ],
        'without the sandbox the attacks succeed',
    )
    TAP.like(
        target.text(),
        "WARNING: the raft worker's sandbox is off",
        "the log warns that the raft worker's sandbox is off",
    )
    target.kill9()


def test_attacks():
    target = Target(
        preexec_fn=seccomp.hardened() if seccomp.is_possible() else None
    )
    target.args.append('--encryption-key-file=' + target.master_key)
    target.start()
    TAP.like(
        target.text(),
        "the raft worker's sandbox is on",
        'the sandbox is on under the system call filter of the systemd unit',
    )
    planted = target.archived()[0]
    os.remove(planted)
    os.symlink(target.master_key, planted)
    for attack in (
        reads(target)
        + changes(target)
        + [('race', target.master_key, target.peer_key), ('read', planted)]
    ):
        TAP.ok(
            not target.attack(*attack),
            'the sandbox blocks: '
            + ' '.join(map(str, attack)).replace(target.dir, ''),
        )
    with open('/proc/%d/maps' % claviger.raft_worker(target)) as maps:
        published = [
            line.split('-')[0] for line in maps if 'claviger published' in line
        ]
    TAP.equal(
        [target.attack('unprotect', address) for address in published],
        [False],
        'the raft worker cannot make the published settings writable',
    )
    for attack in (
        ('read', target.peer_key),
        ('read', '/proc/self/statm'),
        ('resolve', 'localhost'),
        ('tcp', target.port),
    ):
        TAP.ok(target.attack(*attack), 'the sandbox permits: %s %s' % attack)
    target.kill9()


def test_changing_files():
    def mount(version):
        """As Kubernetes updates a volume."""
        shutil.copy(KEY, write(at('volume/%s/key' % version)))
        os.symlink(version, at('volume/..new'))
        os.rename(at('volume/..new'), at('volume/..data'))

    target = Target()
    at = target.at
    target.args.append('--log-outputs=stderr,' + at('file.log'))
    target.start().stop()
    for name in 'log', 'tables':
        os.rename(at('data/' + name), at(name))
        os.symlink(at(name), at('data/' + name))
    TAP.ok(
        target.start().archived(),
        'archiving works if log and tables are symbolic links and the archive appears later',
    )
    os.rename(at('backup'), at('unmounted'))
    TAP.ok(
        target.archived(),
        'archiving continues after the archive directory is replaced',
    )

    mount('1')
    os.symlink('..data/key', at('volume/key'))
    TAP.ok(
        not target.attack('read', at('volume/key')),
        'the raft worker cannot read a key file that the settings do not name',
    )
    target.configure(at('volume/key'))
    os.rename(at('file.log'), at('file.log.1'))
    target.process.send_signal(signal.SIGHUP)
    TAP.ok(
        wait_until(lambda: target.attack('read', at('volume/key'))),
        'the raft worker can read a newly configured key file after a reload',
    )
    TAP.ok(
        not target.attack('read', target.peer_key),
        'the raft worker cannot read the former key file after a reload',
    )
    mount('2')
    TAP.ok(
        target.attack('read', at('volume/key')),
        'the raft worker can still read its key file after a Kubernetes volume update',
    )
    worker = claviger.raft_worker(target)
    TAP.ok(
        wait_until(
            lambda: at('file.log')
            in map(os.path.realpath, glob.glob('/proc/%d/fd/*' % worker))
        ),
        'the raft worker reopens its log file after a rotation',
    )

    os.mkfifo(at('log/hangs'))
    target.channel.send(b'read\t' + at('data/log/hangs').encode())
    os.rename(at('backup'), at('unmounted again'))
    TAP.ok(target.archived(), 'an open() that hangs does not delay others')
    os.remove(at('log/hangs'))
    broker = int(subprocess.check_output(['pgrep', '-P', str(worker)]))
    os.kill(broker, signal.SIGKILL)
    TAP.ok(
        wait_until(lambda: claviger.raft_worker(target) != worker)
        and target.wait_ready().put_once(),
        'the raft worker is replaced when its file broker dies',
    )
    TAP.like(
        lambda: open(target.log).read(),
        'its file broker died',
        'the log reports that the file broker died',
    )
    TAP.equal(
        target.stop(),
        0,
        'the server shuts down cleanly after its file broker was replaced',
    )


def test_initialising_child():
    target = Target(env={'EVIL_INITIALISE': '1'})
    target.args.append('--encryption-key-file=' + target.master_key)
    attacks = [
        ('read', target.at('keys/jwt.key')),
        ('write', target.at('data/claviger.conf')),
        ('spawn', '/bin/true'),
    ]
    for task, more in ('fills', []), (
        'rewrites',
        [('read', target.peer_key), ('udp', 53)],
    ):
        TAP.is_empty(
            successes(target.launch(), attacks + more),
            'the child that %s the data directory is confined' % task,
        )
        target.channel.close()
        target.wait_ready().stop()


def test_other_systems():
    target = Target(
        env={
            'LD_PRELOAD': os.path.join(
                claviger.BUILDDIR, 'fault', 'oldlandlock.so'
            )
        }
    ).start()
    TAP.is_empty(
        successes(target, reads(target) + changes(target)),
        'the sandbox blocks all attacks with the Landlock of Linux 6.1',
    )
    target.kill9()
    if not seccomp.is_possible():
        return
    target = Target(preexec_fn=seccomp.without_landlock()).start()
    TAP.like(
        target.text(),
        'raft worker WARNING: the sandbox is incomplete, because Landlock',
        'without Landlock the log warns',
    )
    TAP.ok(
        target.archived() and 'sandbox is on' not in target.text(),
        'without Landlock the server works and does not claim that the sandbox is on',
    )
    TAP.is_empty(
        successes(target, changes(target)),
        'without Landlock the sandbox still blocks all attacks other than reads',
    )
    target.kill9()
    for name, system in (
        'seccomp with notifications',
        seccomp.without_notifications(),
    ), ('seccomp', seccomp.without_filters()):
        target = Target('--backend-sandbox=false', preexec_fn=system).start()
        TAP.like(
            target.text(),
            'raft worker WARNING: .* %s is not available' % name,
            'without %s the log warns' % name,
        )
        TAP.ok(
            target.archived(),
            'the server works with an incomplete seccomp sandbox',
        )
        pid = target.process.pid
        TAP.is_empty(
            successes(
                target,
                [
                    ('spawn', '/bin/true'),
                    ('ptrace', pid),
                    ('read', '/proc/%d/mem' % pid),
                ],
            ),
            'with incomplete seccomp the raft worker cannot run programs or access other processes',
        )
        target.kill9()


def test_core_file():
    pattern = open('/proc/sys/kernel/core_pattern').read()
    if (
        not pattern.startswith('core')
        or resource.getrlimit(resource.RLIMIT_CORE)[1] == 0
    ):
        TAP.skip('this system writes no core files to the working directory')
        return
    target = Target(
        '--core-files',
        preexec_fn=lambda: resource.setrlimit(
            resource.RLIMIT_CORE, (65536, 65536)
        ),
    )
    target.popen['cwd'] = os.path.dirname(write(target.at('cwd/file')))
    TAP.is_empty(
        successes(
            target.start(),
            [('write', target.at('cwd/file')), ('read', target.master_key)],
        ),
        'the raft worker is still confined with core_files',
    )
    os.kill(claviger.raft_worker(target), signal.SIGABRT)
    TAP.ok(
        wait_until(
            lambda: any(map(os.path.getsize, glob.glob(target.at('cwd/core*'))))
        ),
        'a confined raft worker leaves a core file when it aborts',
    )
    target.kill9()


def test_unix_peers():
    cluster = Cluster(2)
    for member in cluster:
        member.peer_url = member.listen_peer_url = 'unix://%s:1' % member.name
        member.popen = {'cwd': cluster[0].dir}
    cluster.start()
    cluster[1].kill9()
    TAP.ok(
        cluster[1].start().put('a', 'b'),
        'members can use Unix sockets, and replace a stale one',
    )
    TAP.like(
        open(cluster[1].log).read(),
        'WARNING: .* connect to all Unix sockets',
        'the log warns that the raft worker can connect to all Unix sockets',
    )


test_without_sandbox()
test_attacks()
test_changing_files()
test_initialising_child()
test_other_systems()
test_core_file()
test_unix_peers()
TAP.done()
