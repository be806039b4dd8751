"""What the tests of archive and recovery share (t/55*)."""

import glob
import json
import os
import subprocess
import tempfile

import claviger
from claviger import tool


def directory(member):
    return tempfile.mkdtemp(dir=member.dir)


def archiving(size=1, args=(), **more):
    """A cluster, not yet started, whose members share the directory
    cluster.archive."""
    members = claviger.Cluster(size, args, **more)
    members.archive = directory(members[0])
    for member in members:
        member.args += ['--archive-directory=' + members.archive]
    return members


def save(member):
    """Take a snapshot; returns its path."""
    member.get('any')
    path = os.path.join(directory(member), 'snapshot')
    client = claviger.Client(member, token=member.cluster.token)
    with open(path, 'wb') as file:
        for part in client.stream('Maintenance/Snapshot'):
            file.write(part.blob)
    client.close()
    return path


def summary(snapshot):
    return json.loads(tool('clav_dump', '--summary', snapshot)[1])['snapshot']


def contents(snapshot):
    """All of a snapshot that a recovery must reproduce."""
    head, *records = map(
        json.loads,
        tool('clav_dump', '--show-password-hashes', snapshot)[1].splitlines(),
    )
    # a recovery raises the revisions to which tokens are bound
    records = [
        {
            field: value
            for field, value in record.items()
            if not field.startswith('cred')
        }
        for record in records
        if record.get('name') != 'authRevision'
    ]
    return (
        head['snapshot']['revision'],
        head['snapshot']['compacted_revision'],
        records,
    )


def recover(snapshot, archive, *options):
    """contents() of the result, or the message of a failure that has left no
    file."""
    place = tempfile.mkdtemp(dir=os.path.dirname(snapshot))
    output = os.path.join(place, 'recovered')
    code, text = tool(
        'clav_restore',
        snapshot,
        '--archive',
        archive,
        '--output',
        output,
        *map(str, options),
    )
    assert code in (0, 1, 2) and os.listdir(place) == (
        [] if code else ['recovered']
    ), text
    return text if code else contents(output)


def entries(archive, *options):
    done = subprocess.run(
        [
            claviger.program('clav_logdump'),
            '--json',
            '--archive',
            archive,
            *options,
        ],
        capture_output=True,
        text=True,
    )
    return [json.loads(line) for line in done.stdout.splitlines()]


def files(archive):
    return sorted(glob.glob(archive + '/*.archive'))


def metric(member, name):
    return claviger.metric(member, 'claviger_archive_' + name)


def wait_archived(member):
    member.cluster.wait(
        lambda: metric(member, 'pending_bytes') == 0, 'an empty spool'
    )
