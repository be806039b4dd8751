#!/usr/bin/python3
"""The server's user writes the pid file, and must not choose the process that
root's clav_ctl signals."""
import fcntl
import os
import pathlib
import signal
import subprocess

from claviger import Server, Tap, tool

tap = Tap()
SERVICE_USER = 54321


def is_signalled(user):
    """Does clav_ctl stop end a process of this user that the service user has
    named?"""
    data = pathlib.Path(Server().dir)
    with open(data / 'claviger.lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        process = subprocess.Popen(['sleep', '600'], user=user, stdout=lock)
        lock.write('%d\n' % process.pid)
    (data / 'claviger.pid').write_text(
        '%d\n1\nready\n\n0\nok\n\n' % process.pid
    )
    for path in data, *data.iterdir():
        os.chown(path, SERVICE_USER, -1)
    tool('clav_ctl', 'stop', '-D', str(data))
    process.kill()
    return process.wait() != -signal.SIGKILL


if os.geteuid() == 0:
    tap.ok(
        is_signalled(SERVICE_USER),
        'clav_ctl stop as root signals a process of the service user',
    )
    tap.ok(
        not is_signalled(0),
        'clav_ctl stop as root does not signal a root process named in the pid file',
    )
else:
    tap.skip("signaling another user's process requires root")
tap.done()
