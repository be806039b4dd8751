"""The checkpoints of an audit log (doc/reference/audit-events.md)."""

import contextlib
import datetime
import json

import claviger


def now():
    """The time, in the form that events have."""
    moment = datetime.datetime.now(datetime.UTC).replace(tzinfo=None)
    return moment.isoformat(timespec='milliseconds') + 'Z'


def checkpoints(path):
    """Those that a file has now, if it exists."""
    with contextlib.suppress(FileNotFoundError), open(path) as file:
        return [
            json.loads(line)
            for line in claviger.whole_lines(file)
            if '"Control/Checkpoint"' in line
        ]
    return []


@contextlib.contextmanager
def checkpoint(path, reason='reload'):
    """After the block, wait for the checkpoint that it has caused."""
    began = now()
    yield
    claviger.wait_for(
        lambda: any(
            each['reason'] == reason and each['until'] >= began
            for each in checkpoints(path)
        ),
        'a checkpoint in ' + path,
    )


def take_checkpoints(*servers):
    """Have each server vouch for the time until now.  Returns that time."""
    time = now()
    for server in servers:
        with checkpoint(server.audit_path):
            claviger.reload(server)
    return time
