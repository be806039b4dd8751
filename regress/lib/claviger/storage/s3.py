"""A local S3 server, and the settings of doc/administration/backup.md with
which rclone reaches it."""

from claviger.deployment import document
from claviger.harness import conda

# Debian's rclone cannot serve S3.
RCLONE = conda.PREFIX + '/bin/rclone'


def install():
    conda.provide(RCLONE, 'rclone')


def start(shell, address):
    """Serve the bucket "backups" at HOST:PORT from the shell's directory s3.
    Returns the manual's lines for snapshot.env."""
    shell.run(
        f'''mkdir -p s3/backups
        {RCLONE} serve s3 s3 --addr {address} --auth-key KEY_ID,SECRET_KEY >s3.log 2>&1 &
        curl -s --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused http://{address}'''
    )
    return document.blocks('administration/backup.md', 'Object storage')[
        0
    ].replace('https://s3.example.org', 'http://' + address)
