#!/usr/bin/python3
"""A data directory that another user has prepared: the server uses nothing of
it, and what symbolic links in it lead to stays as it is.  Needs root."""
import os
import re
import subprocess
import sys

import claviger
from claviger import start_error as refusal
from claviger.deployment import migration

TAP = claviger.Tap()
OTHER_UID = 54321  # nobody on this machine


def prepare(name, text=None, target=None):
    """A server whose directory is open to everybody, with a file or a link of
    another user."""
    server = claviger.Server()
    os.mkdir(server.data)
    os.chmod(server.data, 0o777)
    path = os.path.join(server.data, name)
    if target:
        os.symlink(target, path)
    else:
        with open(path, 'w') as file:
            file.write(text)
    os.lchown(path, OTHER_UID, OTHER_UID)
    return server


def see_refusal(server, what):
    text = refusal(server)
    TAP.ok('belongs to another user (uid %d)' % OTHER_UID in text, what, text)


if os.geteuid() != 0:
    print('1..0 # SKIP needs root')
    sys.exit(0)

server = prepare('claviger.init', 'x')
precious = os.path.join(server.dir, 'precious')
os.makedirs(os.path.join(precious, 'kept'))
os.symlink(precious, os.path.join(server.data, 'log'))
see_refusal(
    server,
    'the server refuses to complete an initialization that another user has begun',
)
TAP.equal(
    os.listdir(precious),
    ['kept'],
    'the server removes nothing from the target of a planted link',
)

victim = os.path.join(server.dir, 'victim')
with open(victim, 'w') as file:
    file.write('precious')
see_refusal(
    prepare('claviger.lock', target=victim),
    "the server refuses a lock file that is another user's symbolic link",
)
TAP.equal(
    open(victim).read(),
    'precious',
    'the target of a planted lock file link keeps its contents',
)

see_refusal(
    prepare('claviger.conf', 'max_connections = 7;'),
    "the server refuses another user's settings file in a world-writable directory",
)

server = prepare('claviger.conf', 'max_connections = 7;')
os.chmod(server.data, 0o755)
server.start()
TAP.equal(
    server.stop(),
    0,
    "another user's settings file is accepted if only the owner can write the directory",
)

# Kubespray's recovery restores a snapshot, gives the directory to the user
# etcd, and starts the server as root
server = claviger.Server()
migration.etcd_restore(
    migration.new_path(migration.sample('3.4-compacted')), server.data
)
for data in "etcd's restored data", 'its own data':
    subprocess.run(['chown', '-R', str(OTHER_UID), server.data], check=True)
    text = refusal(server)
    advice = re.search(r'belongs to another user.*"(chown -R [^"\\]*)', text)
    TAP.ok(
        advice,
        'after chown -R, the server refuses %s, and names a command' % data,
        text,
    )
    subprocess.run(advice[1], shell=True, check=True)
    TAP.equal(server.start().stop(), 0, 'the server starts after that command')
TAP.done()
