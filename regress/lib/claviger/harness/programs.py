"""Runs the programs under test, and other commands."""

import os
import re
import shutil
import subprocess

from claviger.harness.environment import BINDIR, SLOW
from claviger.harness.scratch import TMP

_bindir = BINDIR


def program(name):
    """The path of one of the programs under test, such as 'clav_ctl'."""
    return os.path.join(_bindir, name)


def let_everybody_run():
    """Allow other users to run program() and to reach the servers' directories.

    The programs are copied for that purpose.  Needs root.
    """
    global _bindir
    _bindir = shutil.copytree(BINDIR, os.path.join(TMP, 'bin'))
    directory = TMP
    while directory != '/':
        os.chmod(directory, os.stat(directory).st_mode | 0o011)
        directory = os.path.dirname(directory)


def run(*command, **more):
    """(exit status, standard output and standard error together) of a command."""
    done = subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors='replace',
        timeout=300 * SLOW,
        **more,
    )
    return done.returncode, done.stdout


def tool(name, *arguments):
    """Like run(), for one of the programs under test."""
    return run(program(name), *arguments)


def etcdctl_environment():
    """For etcdctl on a machine that is busy: its own limits are 2 s to log in
    and 5 s for a call.  (Not together with the options of that name.)"""
    return dict(
        os.environ,
        ETCDCTL_API='3',
        ETCDCTL_DIAL_TIMEOUT='%ds' % (20 * SLOW),
        ETCDCTL_COMMAND_TIMEOUT='%ds' % (20 * SLOW),
    )


def etcdctl(*arguments):
    """(exit status, output) of etcdctl, without its JSON warnings, which
    contain times and random names.  The time limits suit a busy machine;
    `arguments` may override them."""
    limits = [
        '--%s-timeout=%ds' % (name, 60 * SLOW) for name in ('dial', 'command')
    ]
    status, output = run(
        'etcdctl', *limits, *arguments, env=dict(os.environ, ETCDCTL_API='3')
    )
    return status, re.sub(r'(?m)^\{"level":.*\n', '', output)
