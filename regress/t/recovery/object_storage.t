#!/usr/bin/python3
# check-long: only
"""Backups in object storage as doc/administration/backup.md describes them,
with rclone and a local S3 server."""
import glob
import os
import tempfile

import claviger
from claviger.deployment import document
from claviger.storage import s3

s3.install()
tap = claviger.Tap()
archive = tempfile.mkdtemp(dir=claviger.TMP)
server = claviger.Server(['--archive-directory=' + archive]).start()
shell = document.Shell(
    no_proxy='*',
    NO_PROXY='*',
    AWS_CA_BUNDLE='',
    ETCDCTL_ENDPOINTS=server.url,
    ARCHIVE=archive,
)
shell.env['PATH'] += ':' + os.path.dirname(s3.RCLONE)
settings = s3.start(shell, '127.0.0.1:%d' % claviger.free_port())
shell.preamble = 'set -a\n%sset +a\n' % settings
BACKUP = 'clav_backup --reserve 0 --keep 1 --archive $ARCHIVE --upload-command "$SNAPSHOT_UPLOAD_COMMAND" snapshots'


def stored(pattern):
    return sorted(
        glob.glob(pattern, root_dir=shell.path('s3/backups/claviger'))
    )


shell.run('etcdctl put a in-snapshot\n' + BACKUP)
(shell.env['SNAPSHOT'],) = stored('*.snap')
shell.run('etcdctl put b in-archive')
# A shutdown completes the current file of the archive.
server.stop()
server.start()
archived = set(glob.glob('*.archive', root_dir=archive))

done = shell.attempt('RCLONE_CONFIG_STORE_SECRET_ACCESS_KEY=wrong ' + BACKUP)
tap.ok(
    done.returncode == 1
    and 'Forbidden' in done.stdout
    and 'the upload command failed' in done.stdout,
    "a wrong access key fails the backup with rclone's message",
    done.stdout,
)
tap.ok(
    archived and archived <= set(os.listdir(archive)),
    'the archive keeps the files that were not uploaded',
)
shell.run(BACKUP)
tap.ok(
    archived <= set(stored('*.archive'))
    and not archived & set(os.listdir(archive)),
    'the next backup uploads the archive and then cleans it',
)
server.stop()

shell.run(
    'rm -r snapshots $ARCHIVE\n'
    + document.blocks('administration/backup.md', 'Object storage')[1]
)
restored = claviger.Server()
shell.run(
    'clav_restore downloaded/$SNAPSHOT --archive downloaded --data-dir '
    + restored.data
)
restored.start()
tap.equal(
    shell.run(
        'ETCDCTL_ENDPOINTS=%s etcdctl get a c --print-value-only' % restored.url
    ).split(),
    ['in-snapshot', 'in-archive'],
    'the bucket alone restores the snapshot and the writes after it',
)
restored.stop()
tap.done()
