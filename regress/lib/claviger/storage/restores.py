"""What the tests of RESTORE, UNDO REVISION and clav_restore --prefix share."""

import contextlib
import os
import signal

import claviger
from claviger.client import console


def state(client, prefix, revision=0):
    """{key: (value, lease)} under a prefix that ends with a slash."""
    found = client.range(
        prefix, range_end=prefix[:-1] + b'0', revision=revision
    )
    return {kv.key: (kv.value, kv.lease) for kv in found.kvs}


def delete(client, prefix):
    """Returns the revision."""
    return client.delete(prefix, range_end=prefix[:-1] + b'0').header.revision


def lose(client, prefix, n, value=b'v'):
    """Create n keys, and delete them.  Returns the revision of the deletion."""
    for i in range(n):
        client.put(prefix + b'%02d' % i, value)
    return delete(client, prefix)


def refusal(action):
    """The console.Refused that the action must raise."""
    try:
        rows = action()
    except console.Refused as refused:
        return refused
    raise AssertionError('no error, but %r' % rows)


@contextlib.contextmanager
def stopped(pid):
    """Wait until an injection point has stopped the process, and continue it
    after the block."""
    assert claviger.wait_until(lambda: claviger.is_stopped(pid), 60)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)
