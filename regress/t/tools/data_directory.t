#!/usr/bin/python3
"""Data directories as volumes provide them: a lost+found, missing parents, a
root who stays the owner, and permissions for a group."""
import os
import stat

import claviger
from claviger import start_error as refusal

TAP = claviger.Tap()
USER, GROUP = 54321, 54322  # of nobody on this machine


def mode(*path):
    return stat.S_IMODE(os.stat(os.path.join(*path)).st_mode) & 0o777


def put(server, key):
    client = claviger.Client(server)
    revision = client.put(key, b'v').header.revision
    client.close()
    return revision


def see_volume(name, directory_mode, **popen):
    server = claviger.Server()
    os.chmod(server.dir, 0o755)
    os.mkdir(server.data)
    os.mkdir(os.path.join(server.data, 'lost+found'), 0o700)
    os.mkdir(os.path.join(server.data, '.snapshot'))
    if popen:
        os.chown(server.data, 0, GROUP)
    os.chmod(server.data, directory_mode)
    server.popen = popen
    first = put(server.start(), b'a')
    with open(server.log) as log:
        TAP.ok(
            'is accessible to other users (mode %04o)' % directory_mode
            in log.read(),
            name
            + ': the server starts and warns that others can access the directory',
        )
    TAP.equal(
        (mode(server.data, 'tables'), mode(server.data, 'log')),
        (0o700, 0o700),
        'only the owner can access the tables and the log',
    )
    twin = claviger.Server()
    twin.data, twin.popen = server.data, popen
    TAP.ok(
        'in use by process %d' % server.process.pid in refusal(twin),
        'a second server cannot use the same volume',
    )
    server.stop()

    # what Kubernetes does to a volume with fsGroup each time that it is mounted
    for path, directories, files in os.walk(server.data):
        for entry in directories + files:
            entry = os.path.join(path, entry)
            os.chmod(
                entry, mode(entry) | (0o2070 if os.path.isdir(entry) else 0o060)
            )
    TAP.equal(
        put(server.start(), b'a'),
        first + 1,
        'the server keeps its data after a remount adds group permissions',
    )
    TAP.equal(
        (mode(server.data, 'tables'), mode(server.data, 'log')),
        (0o700, 0o700),
        'the server removes group permissions from the tables and the log at startup',
    )
    server.stop()


def see_new_uid():
    """A pod returns under other uids, and its data directory is below the root
    of the volume."""
    server = claviger.Server()
    os.chmod(server.dir, 0o755)
    volume = os.path.join(server.dir, 'volume')
    os.mkdir(volume)
    server.data = os.path.join(volume, 'etcd', 'data')

    def mount(uid):
        claviger.run(
            'sh',
            '-c',
            'chgrp -R %d .; chmod -R g+rwX .; find . -type d | xargs chmod g+s'
            % GROUP,
            cwd=volume,
        )
        server.popen = {'user': uid, 'group': 0, 'extra_groups': [GROUP]}

    revisions = []
    for uid in USER, USER + 1, USER + 2:
        mount(uid)
        revisions.append(put(server.start(), b'a'))
        TAP.equal(
            server.etcdctl('defrag')[0],
            0,
            'with fsGroup, a server with uid %d starts and can defragment the tables'
            % uid,
        )
        server.kill9()
    TAP.equal(
        revisions,
        [2, 3, 4],
        'with fsGroup, the data survives each change of uid',
    )
    mount(USER + 3)
    for name, owner, group, volume_mode in (
        ('is open to everybody', 0, GROUP, 0o2777),
        ('is sticky', 0, GROUP, 0o3775),
        ('is not shared', 0, GROUP, 0o2755),
        ('has another group', 0, GROUP + 1, 0o2775),
        ('another user has shared', USER, GROUP, 0o2775),
    ):
        os.chown(volume, owner, group)
        os.chmod(volume, volume_mode)
        TAP.like(
            refusal(server),
            r'belongs to another user.*\n$',
            "another user's data is refused in a volume that " + name,
        )


see_volume('mode 0750', 0o750)
see_volume('mode 0755', 0o755)
if TAP.requires(os.geteuid() == 0, 'files of another user need root'):
    claviger.let_everybody_run()
    see_volume(
        'mode 2770, owned by root and a group',
        0o2770,
        user=USER,
        group=USER,
        extra_groups=[GROUP],
    )
    see_new_uid()

    server = claviger.Server()
    os.chmod(server.dir, 0o755)
    os.mkdir(server.data, 0o755)
    server.popen = {'user': USER, 'group': USER, 'extra_groups': []}
    text = refusal(server)
    TAP.ok(
        'Permission denied; HINT: ' in text and 'check the owner' in text,
        'a volume that the server cannot write gives a hint about its owner',
        text,
    )

server = claviger.Server()
server.data = os.path.join(server.dir, 'var', 'lib', 'etcd', 'default.etcd')
put(server.start(), b'a')
TAP.equal(
    {
        mode(server.dir, 'var'),
        mode(server.dir, 'var/lib/etcd'),
        mode(server.data),
    },
    {0o700},
    'missing parent directories are created with mode 0700',
)
server.stop()

server = claviger.Server()
os.makedirs(os.path.join(server.data, 'log'))
text = refusal(server)
TAP.ok(
    'contains "log"' in text and 'HINT' in text,
    'a data directory that contains another program\'s "log" is refused',
    text,
)
TAP.equal(
    os.listdir(server.data),
    ['log'],
    'a refused data directory is left unchanged',
)
os.rename(os.path.join(server.data, 'log'), os.path.join(server.data, 'config'))
put(server.start(), b'a')
TAP.like(
    lambda: open(server.log).read(),
    'WARNING.*contains other files, such as "config"',
    'the server warns about unrelated files in its data directory',
)
server.stop()
TAP.done()
