#!/usr/bin/python3
# check-long: no asan
"""Each process of a server, and each confined process of a tool, has only the
file descriptors that it needs.

doc/internals/design/sandbox.md explains what these descriptors allow.  A new
kind of process fails this test until it is listed.
"""
import collections
import fcntl
import os
import re
import signal
import socket
import ssl
import subprocess

import claviger
from claviger import Cluster
from claviger.auth import certs
from claviger.harness import privileges

TAP = claviger.Tap()
SHIM = {
    'LD_PRELOAD': os.path.join(claviger.BUILDDIR, 'fault', 'descriptors.so')
}
AUXILIARIES = re.findall(
    r'(?m)^AUXILIARY\(\w+, "(.*?)"',
    open(claviger.TOP + '/src/include/storage/ipc/auxlist.h').read(),
)
ANY = 1000

# The greatest number of descriptors of each kind; describe() has the names.
NEEDS = collections.Counter
STREAMS = NEEDS({'/dev/null': 1, 'write stderr': 2})
LOCK = NEEDS({'read claviger.lock': 1})
LOG_FILE = NEEDS({'write server.json': 1})
DATA_KEYS = NEEDS({'read memfd:claviger data keys': 1})
# the shared eventfds wake the raft worker's rings, its slot, the auxiliary
# processes, and the slot for the check of a reload
CHILD = (
    STREAMS
    + LOCK
    + NEEDS(
        {
            'read death pipe': 1,
            'shared eventfd': 3 + len(AUXILIARIES),
            'eventpoll': 1,
            'signalfd': 1,
        }
    )
)
SEALED = CHILD + NEEDS({'write log pipe': 1})
# These processes have no sandbox, and keep the inherited descriptors that the
# settings name.  The master key's is replaced.
NAMED = NEEDS({'read peer.key': 1, 'read jwt.key': 1, '/dev/null': 1})
TRUSTED = SEALED + LOG_FILE + NAMED + NEEDS({'write stdout': 1})
RAFT_WORKER = (
    CHILD
    + LOG_FILE
    + DATA_KEYS
    + NEEDS(
        {
            'read peer.key': 1,
            'read /proc/PID': 1,
            'write own pipe': 1,
            'peer socket': ANY,
            'eventpoll': 1,
            'eventfd': 3,
            'timerfd': 1,
            **{
                mode + name: ANY
                for mode in ('read ', 'write ')
                for name in ('tables', 'log', 'archive')
            },
        }
    )
)
MODULE = NEEDS({'/dev/null': 3, 'unix socket': 1, 'write audit': 1})
BROKER = NEEDS(
    {'read /proc/PID/mem': 1, 'read /proc/PID/fd': 1, 'seccomp notify': 1}
)
SERVER = {
    # the additional eventfd asks the postmaster for a permit
    'backend': SEALED
    + NEEDS({'client socket': 1, 'timerfd': 1, 'shared eventfd': 1}),
    'verifier': SEALED,
    'raft worker': RAFT_WORKER,
    'file broker of raft worker': TRUSTED
    + RAFT_WORKER
    + BROKER
    + NEEDS({'write memfd:claviger-store': 1}),
    'module': MODULE,
    'file broker of module': MODULE + BROKER,
    'lessor': TRUSTED,
    'compactor': TRUSTED,
    'signer': TRUSTED + NEEDS({'write memfd:claviger keys': 1}),
    'authenticator': TRUSTED
    + DATA_KEYS
    + NEEDS({'eventpoll': 1, 'unix socket': ANY}),
    'logger': TRUSTED + NEEDS({'read log pipe': 1}),
    'admin worker': TRUSTED + DATA_KEYS,
}
# On entering the sandbox, a process still has the socket with which it hands
# the filter to its broker.
INITIALISE = (
    STREAMS
    + LOCK
    + LOG_FILE
    + NEEDS(
        {
            'write memfd:claviger data keys': 1,
            'write own pipe': 2,
            'unix socket': 1,
            'read peer.key': 1,
        }
    )
)
TOOL = NEEDS({'/dev/null': 1, 'write stdout': 1, 'write stderr': 1})


def path(name):
    return os.path.join(member.dir, name)


def describe(target, mode, shared={}):
    """The kind of a descriptor, from its link in /proc and its access mode.
    `shared` names the postmaster's."""
    access = 'read ' if mode == os.O_RDONLY else 'write '
    target = target.replace(' (deleted)', '')
    if target.startswith('anon_inode:'):
        return shared.get(target, re.sub(r'anon_inode:|[][]| \d+$', '', target))
    if target.startswith('socket:'):
        return shared.get(target, 'unix socket')
    if target.startswith('pipe:'):
        return access + shared.get(target, 'own pipe')
    if target == '/dev/null':
        return target
    for directory in member.data, member.dir:
        if target.startswith(directory + '/'):
            return access + target[len(directory) + 1 :].split('/')[0]
    return access + re.sub(r'^/proc/\d+', '/proc/PID', target).replace(
        '/memfd:', 'memfd:'
    )


def descriptors(pid):
    """(target, flags) for each; the target of an eventfd ends with its id."""
    found = []
    for fd in os.listdir('/proc/%d/fd' % pid):
        try:
            target = os.readlink('/proc/%d/fd/%s' % (pid, fd))
            info = dict(
                re.findall(
                    r'(?m)^(flags|eventfd-id):\s*(\d+)',
                    open('/proc/%d/fdinfo/%s' % (pid, fd)).read(),
                )
            )
        except FileNotFoundError:  # closed meanwhile
            continue
        found.append(
            (
                target
                + (' ' + info['eventfd-id'] if 'eventfd-id' in info else ''),
                int(info['flags'], 8),
            )
        )
    return found


def shared_names():
    """Names for the pipes, eventfds and sockets that more than one process
    could have."""
    names = {}
    ports = {
        'peer socket': [each.peer_port for each in cluster],
        'client socket': PORTS.values(),
    }
    for line in open('/proc/net/unix'):
        if line.rstrip().endswith(path('data/.s.PGSQL.2378')):
            names['socket:[%s]' % line.split()[6]] = 'client socket'
    for local, remote, inode in claviger.connections():
        names['socket:[%s]' % inode] = next(
            (name for name in ports if {local, remote} & set(ports[name])),
            'other socket',
        )
    own = descriptors(member.process.pid)
    for target, flags in own:
        if target.startswith('socket:'):
            names[target] = "postmaster's socket"
        elif 'eventfd' in target:
            names[target] = 'shared eventfd'
        elif target.startswith('pipe:') and flags & os.O_WRONLY:
            names[target] = 'log pipe' if flags & os.O_DIRECT else 'death pipe'
    return names


def descendants(pid, parent=None):
    """(kind, pid) of all processes below this one."""
    for task in os.listdir('/proc/%d/task' % pid):
        for child in map(
            int, open('/proc/%d/task/%s/children' % (pid, task)).read().split()
        ):
            title = (
                open('/proc/%d/cmdline' % child)
                .read()
                .split('\0')[0]
                .strip()
                .removeprefix('claviger: ')
            )
            kind = re.sub('^module .*', 'module', title) + (
                ' of ' + parent if title == 'file broker' else ''
            )
            yield kind, child
            yield from descendants(child, kind)


def problems():
    """How the server differs from SERVER.  A process that is starting or ending
    differs for a moment."""
    try:
        processes = list(descendants(member.process.pid))
        shared = shared_names()
        found = [
            '%s is not running' % kind
            for kind in {*SERVER, *AUXILIARIES}
            - {kind for kind, _ in processes}
        ]
        if sum(kind == 'backend' for kind, _ in processes) < len(PORTS) + 1:
            found.append('a listener has no backend')
        for kind, pid in processes:
            has = NEEDS(
                describe(target, flags & os.O_ACCMODE, shared)
                for target, flags in descriptors(pid)
            )
            if kind not in SERVER:
                found.append('the process "%s" is not listed' % kind)
            elif has - SERVER[kind]:
                found.append(
                    '%s has too many of %s' % (kind, sorted(has - SERVER[kind]))
                )
        return found
    except OSError as error:
        return [repr(error)]


def connect_to_all():
    """A backend behind each listener, and a connection that is still waiting in
    the postmaster."""
    sockets = [socket.create_connection(('127.0.0.1', PORTS['client']))]
    for name, port in PORTS.items():
        sockets.append(socket.create_connection(('127.0.0.1', port)))
        if name in ('tls', 'web'):
            sockets[-1] = ssl._create_unverified_context().wrap_socket(
                sockets[-1]
            )
        sockets[-1].sendall(
            b'\0'
            if name == 'console'
            else (b'PRI * HTTP/2.0' if name in ('client', 'tls') else b'GET /')
        )
    sockets.append(socket.socket(socket.AF_UNIX))
    sockets[-1].connect(path('data/.s.PGSQL.2378'))
    sockets[-1].sendall(b'\0')
    return sockets


def check_server(when):
    """Also uses the two keys that the settings name by their descriptors."""
    cluster.wait(
        lambda: member.etcdctl('--user=root:root-password', 'put', 'a', when)[0]
        == 0,
        'a write',
    )
    if not privileges.may_inspect(
        TAP, 'listing the descriptors of all processes ' + when
    ):
        return
    sockets = connect_to_all()
    seen = []
    claviger.wait_until(
        lambda: seen.append(problems()) or not seen[-1], 30, 0.1
    )
    TAP.is_empty(
        seen[-1],
        'all processes have only the descriptors that they need ' + when,
    )
    for each in sockets:
        each.close()


def reported(text, title):
    """The descriptors of each process with this title that has entered a
    sandbox."""
    return [
        NEEDS(
            describe(target, int(mode))
            for _, mode, target in (
                item.split(' ', 2) for item in items.split('|')
            )
        )
        for name, items in re.findall(r'(?m)^descriptors\|(.*?)\|(.*)', text)
        if name.strip().endswith(title)
    ]


def check_reported(processes, lists, name):
    """Each process must match one of the lists."""
    excess = [
        min((has - needs for needs in lists), key=len) for has in processes
    ]
    TAP.ok(
        len(processes) >= len(lists) and not any(excess),
        name,
        '%d processes; too many of %s' % (len(processes), excess),
    )


def launch():
    """Start the member with stray descriptors, one of which is its standard
    input."""
    with open(member.log, 'ab') as log:
        member.log_start = log.tell()
        member.process = subprocess.Popen(
            member.command(),
            stdin=strays[0],
            stdout=stdout,
            stderr=log,
            env=member.env,
            pass_fds=strays + list(keys.values()),
            start_new_session=True,
        )
    member.wait_ready()


def check_tool(tool, args, lists, name, stdin=None):
    with open(member.log, 'w') as log:
        status = subprocess.run(
            [
                claviger.program(tool),
                '--encryption-key-file=/dev/fd/%d' % keys['master.key'],
                *args,
            ],
            stdin=stdin or strays[0],
            stdout=stdout,
            stderr=log,
            env=dict(os.environ, **SHIM),
            pass_fds=strays + list(keys.values()),
        ).returncode
    output = open(member.log).read()
    if status != 0:
        TAP.ok(False, name + ' succeeds', output)
    check_reported(
        reported(output, tool),
        lists,
        name + ' has only the descriptors that it needs',
    )


cluster = Cluster(
    2, ['--heartbeat-interval=50', '--election-timeout=500'], peer_tls=True
)
member, other = cluster
authority = certs.Authority(path('certificates'))
authority.issue('server')
for name, text in (
    ('master.key', 'ab' * 32),
    ('jwt.key', 'cd' * 32),
    ('stray', ''),
    ('peer.key', open(cluster.certificates + '/server.key').read()),
):
    with open(
        os.open(path(name), os.O_WRONLY | os.O_CREAT, 0o600), 'w'
    ) as file:
        file.write(text)
keys = {
    name: os.open(path(name), os.O_RDONLY)
    for name in ('master.key', 'jwt.key', 'peer.key')
}
strays = [
    os.open(path('stray'), os.O_RDWR),
    os.open(member.dir, os.O_RDONLY),
    os.dup2(socket.socket().detach(), 900),
]
stdout = open(path('stdout'), 'w')
member.log = path('stderr')
os.mkdir(path('archive'), 0o700)
PORTS = {
    'client': member.port,
    **{
        name: claviger.free_port()
        for name in ('tls', 'http', 'metrics', 'console', 'web')
    },
}
other.args += ['--local-policy=all']
member.env.update(SHIM)
member.args += [
    '--local-policy=all',
    '--update-process-title=false',
    '--log-outputs=stderr,' + path('server.json'),
    '--listen-client-urls=http://127.0.0.1:%(client)d,https://127.0.0.1:%(tls)d'
    % PORTS,
    '--listen-client-http-urls=http://127.0.0.1:%(http)d' % PORTS,
    '--listen-metrics-urls=http://127.0.0.1:%(metrics)d' % PORTS,
    '--listen-console=postgresql://127.0.0.1:%(console)d' % PORTS,
    '--listen-web=https://127.0.0.1:%(web)d' % PORTS,
    '--cert-file=' + path('certificates/server.crt'),
    '--key-file=' + path('certificates/server.key'),
    '--archive-directory=' + path('archive'),
    '--modules=audit_log file=' + path('audit'),
    '--encryption-key-file=/dev/fd/%d' % keys['master.key'],
    '--peer-key-file=/dev/fd/%d' % keys['peer.key'],
    '--auth-token=jwt,sign-method=HS256,priv-key=/proc/self/fd/%d'
    % keys['jwt.key'],
]
other.launch()
launch()
for command in 'user add root:root-password', 'auth enable':
    assert member.etcdctl(*command.split())[0] == 0
check_server('after the first start')
check_reported(
    reported(member.log_text(), 'initialise'),
    [INITIALISE],
    'the process that initializes the data directory has only the descriptors that it needs',
)
TAP.equal(
    set(re.findall('shutdown of standard error: (.*)', member.log_text())),
    {'refused'},
    'a backend cannot shut down the standard error that all processes share',
)

position = os.path.getsize(member.log)
os.rename(path('server.json'), path('server.json.1'))
member.process.send_signal(signal.SIGHUP)
cluster.wait(lambda: 'reloaded' in member.log_since(position), 'the reload')
SERVER['file broker of raft worker'] += NEEDS({'write server.json.1': 1})
check_server('after a reload')

old = [
    process.pid
    for process in claviger.processes(member)
    if process.comm in claviger.AUXILIARIES
]
for pid in old:
    os.kill(pid, signal.SIGKILL)
claviger.are_gone(member, old)
check_server('after the auxiliary processes were replaced')

position = os.path.getsize(member.log)
os.kill(claviger.raft_worker(member), signal.SIGKILL)
claviger.wait_restart(member, position)
check_server('after the raft worker was replaced')

cluster.etcdctl(
    '--user=root:root-password',
    'snapshot',
    'save',
    path('snapshot'),
    members=[member],
)
member.kill9()
launch()
check_reported(
    reported(member.log_text(), 'initialise'),
    [INITIALISE],
    'the process that opens the data directory after a crash has only the descriptors that it needs',
)

snapshot = [path('snapshot'), '--archive', path('archive')]
check_tool(
    'clav_restore',
    snapshot
    + ['--prefix=a', '--endpoint', member.url, '--user=root:root-password'],
    [TOOL + NEEDS({'write own pipe': 1})],
    'the child of clav_restore --prefix',
)
cluster.kill9()
check_tool('clav_check', ['-D', member.data], [TOOL], 'clav_check')
check_tool('clav_logdump', ['-D', member.data], [TOOL], 'clav_logdump')
check_tool('clav_dump', [path('snapshot')], [TOOL], 'clav_dump')
check_tool(
    'clav_dump',
    ['/dev/stdin'],
    [TOOL + NEEDS({'read snapshot': 1})],
    'clav_dump /dev/stdin',
    open(path('snapshot')),
)
os.symlink('/dev/stdin', path('link'))
check_tool(
    'clav_dump',
    [path('link')],
    [TOOL + NEEDS({'read snapshot': 1})],
    'clav_dump with a link to /dev/stdin',
    open(path('snapshot')),
)
TAP.equal(
    claviger.run(
        'sh',
        '-c',
        'exec "$0" --encryption-key-file "$1/master.key" /dev/fd/5/snapshot 5<"$1"',
        claviger.program('clav_dump'),
        os.path.dirname(path('snapshot')),
    )[0],
    0,
    'a tool reads a file below a descriptor of its directory',
)
with open(path('snapshot')) as locked:
    fcntl.flock(locked, fcntl.LOCK_EX)
    check_tool(
        'clav_logdump',
        ['-D', member.data],
        [TOOL + NEEDS({'read snapshot': 1})],
        "a tool that holds its parent's lock",
        locked,
    )
check_tool(
    'clav_restore',
    snapshot + ['--output', path('later')],
    [TOOL],
    'clav_restore --output',
)
check_tool(
    'clav_restore',
    snapshot + ['-D', path('restored')],
    [TOOL + NEEDS({'unix socket': 2})],
    'clav_restore -D',
)
TAP.done()
