"""ext4 on a loop device whose image is in memory, optionally as slow as a cloud
volume.  Needs root.

A cloud volume is slowed down below the file system, so the programs on it run
unchanged, in their sandboxes.  The loop device reaches its image through
bindfs, which limits the throughput.  A flush of the device becomes an fsync()
of bindfs, which b_slowsync delays.  An fdatasync() thus takes one flush if it
overwrites blocks, and two if it commits the journal.
"""

import contextlib
import os
import subprocess
import tempfile

import claviger

FLUSH_MS = 3
# for writes; the baseline of the common general-purpose volumes
MEGABYTES_PER_SECOND = 125


@contextlib.contextmanager
def mounted(path, is_cloud=False):
    """Mount a new volume of 8 GiB on the directory."""

    def mount(*args):
        subprocess.run(['mount', *args], check=True)
        cleanup.callback(subprocess.run, ['umount', '--lazy', args[-1]])

    def new_directory():
        return cleanup.enter_context(
            tempfile.TemporaryDirectory(prefix='claviger-volume-')
        )

    with contextlib.ExitStack() as cleanup:
        directory = new_directory()
        mount('-t', 'tmpfs', 'claviger-test', directory)
        subprocess.run(
            [
                'mkfs.ext4',
                '-q',
                '-E',
                'lazy_itable_init=0',
                directory + '/image',
                '8G',
            ],
            check=True,
            stdout=subprocess.DEVNULL,
        )
        if is_cloud:
            source, directory = directory, new_directory()
            # bindfs ends by itself when the loop device has closed the image
            subprocess.Popen(
                [
                    claviger.BUILDDIR + '/bench/b_slowsync',
                    str(FLUSH_MS * 1000),
                    'bindfs',
                    '-f',
                    '--multithreaded',
                    '-o',
                    'big_writes',
                    '--write-rate=%d' % (MEGABYTES_PER_SECOND * 10**6),
                    source,
                    directory,
                ]
            )
            if not claviger.wait_until(lambda: os.path.ismount(directory)):
                raise RuntimeError('bindfs has not started')
            cleanup.callback(subprocess.run, ['umount', '--lazy', directory])
        mount('-o', 'loop', directory + '/image', path)
        yield
