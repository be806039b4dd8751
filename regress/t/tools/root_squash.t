#!/usr/bin/python3
"""Root runs a server and its tools on a volume that gives root's files to
nobody, as NFS does with root_squash."""
import os
import subprocess

import claviger
from claviger.deployment import document
from claviger.storage import volumes

TAP = claviger.Tap()
volumes.enter_namespace(TAP)
if not TAP.requires(os.access('/dev/fuse', os.W_OK), 'bindfs needs /dev/fuse'):
    TAP.done()
URL = 'https://localhost:%d' % claviger.free_port()
shell = document.Shell(
    ETCDCTL_ENDPOINTS=URL,
    ETCDCTL_CACERT='volume/d/tls/ca.crt',
    ETCDCTL_CERT='volume/d/tls/root.crt',
    ETCDCTL_KEY='volume/d/tls/root.key',
    ETCDCTL_DIAL_TIMEOUT='60s',
    ETCDCTL_COMMAND_TIMEOUT='60s',
)
START, STOP = (
    'clav_ctl start -D volume/d -l log -- --listen-console= --listen-client-urls=%s; '
    % URL,
    'clav_ctl stop -D volume/d; ',
)


def check(name, commands, expected=''):
    done = shell.attempt(commands)
    TAP.ok(done.returncode == 0 and expected in done.stdout, name, done.stdout)


shell.run(
    'mkdir -m 777 export volume; bindfs --create-for-user=65534 --create-for-group=65534 --chown-deny export volume'
)
try:
    check(
        'the files of a new server belong to nobody',
        'clav_ctl init -D volume/d --tls --auth --passwords; '
        + START
        + 'etcdctl put color green; etcdctl snapshot save s.snap; '
        + STOP
        + 'stat -c owner=%u volume/d/claviger.version',
        'owner=65534',
    )
    check(
        'the server starts again with its data',
        START + 'etcdctl get color',
        'green',
    )
    check(
        'it reloads, and its CA issues a certificate',
        'clav_ctl reload -D volume/d; clav_ctl issue -D volume/d alice; '
        + STOP,
    )
    check(
        "root's password can be replaced",
        'echo secret | clav_ctl rescue -D volume/d; '
        + START
        + '''timeout 120 sh -c 'while [ -e volume/d/claviger.rescue ]; do sleep 0.1; done'; '''
        + 'env -u ETCDCTL_CERT -u ETCDCTL_KEY etcdctl --user root:secret get color; '
        + STOP,
        'green',
    )
    check(
        'a snapshot can be restored',
        'clav_restore s.snap --data-dir volume/d --replace; '
        + START
        + 'etcdctl get color; '
        + STOP,
        'green',
    )
    check(
        'a cluster can be prepared and extended',
        'clav_ctl init -D volume/c --cluster a=kv1; clav_ctl init -D volume/c --add b=kv2',
    )
    check(
        'the same files are still refused where root is not squashed',
        'chmod 700 export/d; ! claviger --data-dir export/d --check',
        'belongs to another user',
    )
finally:
    shell.attempt(STOP)
    subprocess.run(['umount', '-l', shell.path('volume')], check=True)
TAP.done()
