#!/usr/bin/python3
"""A full or read-only disk, files of the wrong owner and too few descriptors
are no damage: the log says what to do about them, and never to remove or
restore the data."""
import glob
import os
import re
import resource
import subprocess

import grpc

import claviger
from claviger.harness import privileges
from claviger.storage import volumes

TAP = claviger.Tap()
MAY_MOUNT = privileges.may_mount(TAP, 'a full or read-only disk')
if MAY_MOUNT:
    volumes.enter_namespace(TAP)
# "restore a snapshot", "remove the data directory", "remove this member"
DANGEROUS = re.compile(r'restore (it|the|a)|remove (it|the|this)', re.I)


def start(server):
    """The log of a start, whether it succeeds or not."""
    open(server.log, 'w').close()
    try:
        server.start()
        server.stop()
    except RuntimeError:
        server.kill9()
    with open(server.log) as log:
        return log.read()


def see(name, text, hint):
    TAP.ok(
        hint in text and not DANGEROUS.search(text),
        '%s: the log advises "%s", and not to remove or restore data'
        % (name, hint),
        text,
    )


def put(client, size):
    client.put(b'a', bytes(size))


server = claviger.Server(['--raft-log-segment-bytes=1048576'])
client = claviger.Client(server.start())
put(client, 100)
client.close()
server.stop()

# ---- too few descriptors: at whatever step that is noticed ----
texts = []
for limit in (8, 12, 16, 20, 24, 28, 32, 40):
    server.popen = {
        'preexec_fn': lambda: resource.setrlimit(
            resource.RLIMIT_NOFILE, (limit, limit)
        )
    }
    texts.append('limit %d\n%s' % (limit, start(server)))
see('too few descriptors', '\n'.join(texts), 'raise its limit (ulimit -n')

# ---- a connection needs no descriptor outside its backend ----
server.popen = {
    'preexec_fn': lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (130, 130))
}
open(server.log, 'w').close()
server.start()
clients = [claviger.Client(server) for _ in range(150)]
for client in clients * 2:
    put(client, 100)
TAP.ok(
    len(claviger.processes(server)) > 150
    and 'open files' not in server.log_since(0),
    'a low limit on open files does not limit the connections',
    server.log_since(0),
)
for client in clients:
    client.close()
server.stop()
server.popen = {}

if TAP.requires(os.geteuid() == 0, 'files of another user need root'):
    # ---- files that somebody else has made ----
    claviger.let_everybody_run()
    os.chmod(server.dir, 0o755)
    user = 54321
    everything = [
        os.path.join(path, name)
        for path, directories, files in os.walk(server.dir)
        for name in directories + files
        if path.startswith(server.data) or name == 'data'
    ]
    for path in everything:
        os.chown(path, user, user)
    server.popen = {'user': user, 'group': user, 'extra_groups': []}
    for path in everything:
        # the server starts without a spare segment that it cannot open, and
        # never opens the guard against etcd
        if (
            path.endswith(
                (
                    'claviger.pid',
                    'claviger.pid.new',
                    'claviger.conf',
                    'data',
                    'member',
                )
            )
            or 'log/spare-' in path
        ):
            continue
        # a start that fails late may have written a checkpoint, which renames
        # the table
        if not os.path.exists(path):
            (path,) = glob.glob(re.sub(r'[0-9a-f]{16}', '*', path))
        os.chown(path, 0, 0)
        see(
            os.path.relpath(path, server.data) + ' of another user',
            start(server),
            'check the owner',
        )
        os.chown(path, user, user)
    TAP.ok(
        'ready to serve' in start(server),
        'the server starts once the file owners are corrected',
    )
    server.args += [
        '--archive-directory=' + os.path.join(server.dir, 'archive')
    ]
    start(server)
    os.chown(os.path.join(server.data, 'archive/timeline'), 0, 0)
    see('archive/timeline of another user', start(server), 'check the owner')

# ---- a disk that is full, and one that is read-only ----
disk = os.path.join(server.dir, 'disk')
os.mkdir(disk)
if MAY_MOUNT:
    subprocess.run(
        ['mount', '-t', 'tmpfs', '-o', 'size=24m', 'tmpfs', disk], check=True
    )
    try:
        server = claviger.Server(
            ['--raft-log-segment-bytes=1048576', '--worker-restart-pause=60s'],
            env=claviger.NO_DISK_CHECKS,
        )
        server.data = os.path.join(disk, 'data')
        client = claviger.Client(server.start())
        try:
            for _ in range(100):
                put(client, 1000000)
        except grpc.RpcError:
            pass
        client.close()
        claviger.wait_until(lambda: 'No space left' in open(server.log).read())
        server.kill9()
        see(
            'the disk becomes full',
            open(server.log).read(),
            'free up some space',
        )
        see('a start on a full disk', start(server), 'free up some space')
        subprocess.run(['mount', '-o', 'remount,ro', disk], check=True)
        see('a start on a read-only disk', start(server), 'mount it read-write')
    finally:
        server.kill9()
        subprocess.run(['umount', '-l', disk], check=True)
TAP.done()
