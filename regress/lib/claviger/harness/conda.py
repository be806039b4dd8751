"""Programs that Debian lacks, from conda-forge.  Importing this module adds
their directory to PATH."""

import fcntl
import os
import shutil
import subprocess

import claviger

PREFIX = os.path.abspath(os.path.join(claviger.BUILDDIR, 'conda'))
os.environ['PATH'] += ':%s/bin' % PREFIX


def provide(program, *packages):
    """Install the packages with micromamba, unless the program is in PATH."""
    with open(PREFIX + '.lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not shutil.which(program):
            subprocess.run(
                [
                    'micromamba',
                    'install' if os.path.exists(PREFIX) else 'create',
                    '-q',
                    '-y',
                    '-p',
                    PREFIX,
                    '-c',
                    'conda-forge',
                    *packages,
                ],
                check=True,
                stdout=subprocess.DEVNULL,
            )
