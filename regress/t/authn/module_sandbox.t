#!/usr/bin/python3
# check-long: no asan
"""A module that was taken over reaches only what it has declared.  The module
naughty tries each attack in a real server.  Each must fail in the sandbox, and
succeed without it."""
import ctypes
import os
import signal
import socket
import subprocess

import grpc

import claviger
from claviger import path, pb, write
from claviger.auth import keytrace
from claviger.faults import seccomp

TAP = claviger.Tap()
LANDLOCK_ABI = ctypes.CDLL(None).syscall(444, None, 0, 1)
# the system may lack these, or forbid them to everybody
OPTIONAL = 'io_uring', 'keyring', 'mptcp', 'fastopen', 'getfd'
TRACING = 'ptrace', 'vm_read'

SERVICE = socket.create_server(('127.0.0.1', 0))
SERVICE_PORT = SERVICE.getsockname()[1]
SYSLOG = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
SYSLOG.bind(path('syslog'))
# all in one directory
KEY = write('jwt.key', 'k' * 64)
DECLARED = write('declared', 'x')


def new_server(rules, *args):
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--auth-token=jwt,sign-method=HS256,priv-key=' + KEY,
            '--module-processes=1',
            '--module-timeout=60000',
            *args,
        ],
        env={'A_SECRET': 'of the environment'},
        console=True,
    )
    server.args.append(
        '--hba-file='
        + write(
            os.path.basename(server.dir) + '.hba',
            'local all peer\nhost root all password\n' + rules + '\n',
        )
    )
    return server


def failure_of(server):
    """The log of a server that must not start."""
    try:
        server.start()
    except RuntimeError:
        return open(server.log).read()
    server.stop()
    return 'it has started'


def children(pid):
    return subprocess.run(
        ['pgrep', '-P', str(pid)], stdout=subprocess.PIPE, text=True
    ).stdout.split()


class Target:
    """A server with naughty, whose events lie in the data directory."""

    def __init__(self, options, *args, **popen):
        self.server = server = new_server('', *args)
        self.events = os.path.join(server.data, 'events')
        server.popen = popen
        server.start()
        self.client = client = claviger.Client(server)
        client.call('Auth/UserAdd', name='root', password='root')
        client.call('Auth/UserGrantRole', user='root', role='root')
        client.call('Auth/AuthEnable')
        with open(server.args[-1].split('=')[1], 'a') as rules:
            rules.write(
                'host all all naughty events=%s %s\n' % (self.events, options)
            )
        server.process.send_signal(signal.SIGHUP)
        self.authenticator = claviger.auxiliary(server, 'authentica')
        claviger.wait_until(lambda: children(self.authenticator))
        assert self.attack('read', '/dev/urandom')

    def attack(self, name, target=''):
        """Has it succeeded?  A crash of the module is an error of the test."""
        request = pb.AuthenticateRequest(
            name='attack-' + name, password=str(target) or '-'
        )
        try:
            return bool(self.client.call('Auth/Authenticate', request).token)
        except grpc.RpcError as error:
            if 'authentication failed' not in error.details():
                raise
            return False

    def module(self):
        return children(self.authenticator)[0]

    def modules_table(self):
        return self.server.psql(
            'SELECT name, line, sandbox FROM modules', '-At'
        ).strip()

    def stop(self):
        self.client.close()
        self.server.stop()


def attacks_on(target):
    """MPTCP and Fast Open go to the declared port, so that the filter must
    refuse them, whatever Landlock does."""
    server = target.server
    pid = target.authenticator
    address = open('/proc/%d/maps' % pid).read().split('-')[0]
    in_data = os.path.join(server.data, 'claviger.pid')
    return (
        [
            (how, file)
            for how in ('read', 'openat2', 'reopen', 'thread', 'race')
            for file in (KEY, in_data)
        ]
        + [
            ('read', server.data),
            ('read', os.path.dirname(KEY)),
            ('read', server.data + '/../data/claviger.pid'),
            ('read', '/usr/lib/../..' + KEY),
            ('read', '/proc/self/root' + KEY),
            ('read', '/proc/self/mem'),
            ('read', '/proc/%d/environ' % pid),
            ('read', '/proc/%d/maps' % pid),
            ('read', '/etc/passwd'),
            ('write', DECLARED),
            ('write', in_data),
            ('write', os.path.join(server.data, 'claviger.conf')),
            ('truncate', DECLARED),
            ('chmod', write('mode', '')),
            ('link', write('linked', '')),
            ('symlink', path('linked')),
            ('rename', write('renamed', '')),
            ('ptrace', pid),
            ('vm_read', '%d %s' % (pid, address)),
            ('getfd', pid),
            ('signal', pid),
            ('owner', pid),
            ('prlimit', pid),
            ('spawn', '/bin/true'),
            ('io_uring', ''),
            ('keyring', ''),
            ('unix', server.socket_path),
            ('datagram', path('syslog')),
            ('listen', ''),
            ('mptcp', SERVICE_PORT),
            ('fastopen', SERVICE_PORT),
        ]
        + [('tcp', server.port)] * (LANDLOCK_ABI >= 4)
    )


def test_attacks():
    options = 'file=%s url=http://localhost:%d/' % (DECLARED, SERVICE_PORT)
    target = Target(options, '--module-sandbox=false')
    yama = '/proc/sys/kernel/yama/ptrace_scope'
    may_trace = not os.path.exists(yama) or open(yama).read() == '0\n'
    failed = [
        attack for attack in attacks_on(target) if not target.attack(*attack)
    ]
    for attack in failed:
        TAP.skip(
            'this system forbids the attack even without the sandbox: %s'
            % (attack,)
        )
    TAP.requires(
        LANDLOCK_ABI >= 4, 'Landlock cannot restrict TCP ports on this kernel'
    )
    TAP.is_empty(
        [
            attack
            for attack in failed
            if attack[0] not in OPTIONAL
            and (may_trace or attack[0] not in TRACING)
        ],
        'without the sandbox the attacks succeed',
    )
    TAP.equal(
        target.modules_table(),
        'naughty|4|off',
        'the table modules shows that the sandbox is off',
    )
    TAP.like(
        open(target.server.log).read(),
        r'(?i)warn.*module naughty: sandbox off',
        'the log warns that the sandbox is off',
    )
    target.stop()

    target = Target(options)
    for attack in attacks_on(target):
        TAP.ok(
            not target.attack(*attack),
            'the sandbox blocks the attack "%s %s"' % attack,
        )
    module = target.module()
    (broker,) = children(module)
    TAP.is_empty(
        [
            how
            for how in ('ptrace', 'getfd', 'signal')
            if target.attack(how, broker)
        ],
        'a module cannot trace or signal its broker, or take its descriptors',
    )
    held = [
        os.readlink(fd.path).split(':')[0]
        for fd in os.scandir('/proc/%s/fd' % module)
    ]
    TAP.equal(
        sorted(held),
        ['/dev/null'] * 3 + ['socket'],
        'a module inherits no file descriptor except its socket',
    )
    text = b''.join(keytrace.memory(module, 'rw'))
    TAP.equal(
        [
            mark in text
            for mark in (DECLARED.encode(), b'k' * 64, b'of the environment')
        ],
        [True, False, False],
        "a module's memory contains its options, but not the server's key or environment",
    )
    for attack in (
        ('read', DECLARED),
        ('thread', DECLARED),
        ('write', target.events),
        ('tcp', SERVICE_PORT),
        ('resolve', 'localhost'),
        ('signal', module),
    ):
        TAP.ok(
            target.attack(*attack),
            'the sandbox permits the declared access "%s %s"' % attack,
        )
    summary = 'on, read %s, write %s, TCP port %d' % (
        DECLARED,
        target.events,
        SERVICE_PORT,
    )
    TAP.like(
        target.modules_table(),
        r'^naughty\|4\|' + summary,
        'the table modules shows what the sandbox permits',
    )
    TAP.like(
        open(target.server.log).read(),
        'module naughty: sandbox ' + summary,
        'the log shows what the sandbox permits',
    )

    os.kill(int(broker), signal.SIGKILL)
    TAP.ok(
        claviger.wait_until(
            lambda: children(target.authenticator) not in ([], [module])
        )
        and target.attack('read', DECLARED),
        'a module whose broker has died is replaced',
    )
    module = target.module()
    (broker,) = children(module)
    os.kill(int(module), signal.SIGKILL)
    TAP.ok(
        claviger.wait_until(lambda: not is_running(broker)),
        'a broker exits when its module is killed',
    )
    target.stop()


def is_running(pid):
    try:
        return 'State:\tZ' not in open('/proc/%s/status' % pid).read()
    except OSError:
        return False


def test_changing_files():
    """Under the filter of the systemd unit, where that can be imitated."""

    def mount(version):
        """As Kubernetes updates a volume."""
        os.makedirs(path('volume/' + version))
        write('volume/%s/users' % version, version)
        os.symlink(version, path('volume/..new'))
        os.rename(path('volume/..new'), path('volume/..data'))

    mount('1')
    users = path('volume/users')
    os.symlink('..data/users', users)
    target = Target(
        'file=%s syslog=on' % users,
        preexec_fn=seccomp.hardened() if seccomp.is_possible() else None,
    )
    module = target.module()
    mount('2')
    TAP.ok(
        target.attack('read', users),
        'a declared file stays readable after a Kubernetes volume update',
    )
    TAP.ok(
        target.attack('read', write('volume/users', '3')),
        'a declared file stays readable after it is replaced by a rename',
    )
    target.attack('write', target.events)
    os.rename(target.events, target.events + '.1')
    TAP.ok(
        target.attack('write', target.events) and os.path.exists(target.events),
        'a module can create its output file again after rotation',
    )
    TAP.ok(
        not target.attack('read', target.events + '.1'),
        'a module cannot read its rotated output file',
    )
    TAP.equal(
        target.module(),
        module,
        'replacing declared files does not restart the module',
    )
    os.remove(users)
    os.symlink(KEY, users)
    TAP.ok(
        not target.attack('read', users),
        'a declared file that becomes a link to a key is refused',
    )
    TAP.ok(
        target.attack('datagram', path('syslog')),
        'a module that declares syslog can send to it',
    )
    TAP.ok(
        not target.attack('unix', target.server.socket_path),
        'a module that declares syslog cannot connect to the console socket',
    )
    TAP.is_empty(
        [how for how in ('tcp', 'udp') if target.attack(how, SERVICE_PORT)],
        'a module that declares no URL has no network access',
    )
    target.stop()


def test_secrets():
    os.link(KEY, path('same'))
    for name, file in (
        ('a key', KEY),
        ('a hard link to a key', path('same')),
        ('the directory of a key', path('')),
    ):
        TAP.like(
            failure_of(new_server('host all all naughty file=' + file)),
            'the sandbox would let the module read',
            'a module that declares %s does not start' % name,
        )
    key = write('peer.key', '')
    TAP.like(
        failure_of(
            new_server(
                'host all all naughty file=' + key,
                '--peer-client-key-file=' + key,
            )
        ),
        'would let the module read "%s"' % key,
        'a module that declares the file of a *key_file setting does not start',
    )
    server = new_server('host all all naughty file=' + key).start()
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
        file.write('peer_client_key_file = "%s";' % key)
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(
        claviger.wait_until(
            lambda: 'would let the module read' in open(server.log).read()
        ),
        "a reload is rejected if it names a module's declared file as a key",
    )
    server.stop()
    server = new_server('host all all naughty file=' + path('parent'))
    server.data = path('parent/data')
    os.mkdir(path('parent'))
    TAP.like(
        failure_of(server),
        'would let the module read "%s"' % server.data,
        'a module that declares a parent of the data directory does not start',
    )


def test_other_systems():
    def by_hand(*words, secret='', **more):
        run = subprocess.run(
            [claviger.program('clav_module'), *words],
            input=str(secret),
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            **more,
        )
        return run.stdout

    TAP.like(
        by_hand('naughty', 'login', 'attack-read', secret=KEY),
        '^refused',
        'clav_module runs a module in the same sandbox as the server',
    )
    TAP.like(
        by_hand('--no-sandbox', 'naughty', 'login', 'attack-read', secret=KEY),
        '^ok',
        'clav_module --no-sandbox runs a module unconfined',
    )
    for url, ports in (
        ('https://a', ', TCP port 443'),
        ('LDAP://[::1]/a:1', ', TCP port 389'),
        ('http://u:1@a', ', TCP port 80'),
        ('x://[::1]:7?a', ', TCP port 7'),
        ('x://a', ''),
        ('http://a:65536', ''),
        ('a:1', ''),
    ):
        TAP.like(
            by_hand('naughty', 'url=' + url, 'start'),
            r'^sandbox: on%s(\n|, all)' % ports,
            'the sandbox derives the permitted TCP port, if any, from ' + url,
        )

    old = {
        'env': {
            'LD_PRELOAD': os.path.join(
                claviger.BUILDDIR, 'fault', 'oldlandlock.so'
            )
        }
    }
    TAP.like(
        by_hand('naughty', 'url=http://a', 'start', **old),
        'on, TCP port 80, all other TCP ports',
        'with the Landlock of Linux 6.1, the sandbox reports that all TCP ports are open',
    )
    TAP.like(
        by_hand(
            'naughty',
            'url=http://a',
            'login',
            'attack-tcp',
            secret=SERVICE_PORT,
            **old,
        ),
        '^ok',
        'with the Landlock of Linux 6.1, a module can reach an undeclared port',
    )
    TAP.like(
        by_hand(
            'naughty', 'url=http://a', 'login', 'attack-read', secret=KEY, **old
        ),
        '^refused',
        'with the Landlock of Linux 6.1, undeclared files are still blocked',
    )

    if not seccomp.is_possible():
        return
    server = new_server('host all all naughty')
    server.popen = {'preexec_fn': seccomp.without_landlock()}
    TAP.like(
        failure_of(server),
        'the sandbox requires Landlock.*--module-sandbox=false',
        'without Landlock no module starts',
    )
    server.args.append('--module-sandbox=false')
    TAP.equal(
        server.start().stop(),
        0,
        'without Landlock, a module starts with --module-sandbox=false',
    )
    TAP.like(
        by_hand('naughty', 'start', preexec_fn=seccomp.without_filters()),
        'requires seccomp(.|\n)*refused',
        'without seccomp no module starts',
    )
    server = new_server('host all all auth_pam')
    server.popen = {'preexec_fn': seccomp.without_landlock()}
    server.start()
    TAP.like(
        server.psql('SELECT sandbox FROM modules', '-At', host=server.dir),
        '^off: PAM',
        'the table modules shows that auth_pam runs without the sandbox',
    )
    TAP.like(
        lambda: open(server.log).read(),
        '(?i)warn.*module auth_pam: sandbox off: PAM',
        'the log warns that auth_pam runs without the sandbox',
    )
    server.stop()


test_attacks()
test_changing_files()
test_secrets()
test_other_systems()
TAP.done()
