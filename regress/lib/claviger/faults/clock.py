"""Wrong clocks, through the preloaded library regress/lib/fault/clockjump.c."""

import os
import struct
import tempfile
import time

from claviger.harness.environment import BUILDDIR, SANITIZER_ENV
from claviger.harness.scratch import TMP

_LIBRARY = os.path.abspath(os.path.join(BUILDDIR, 'fault', 'clockjump.so'))


class Clock:
    """The clock of the programs that have .env in their environment.

    It runs at the normal speed, .offset seconds ahead of the real time.  With
    moves_boottime, a change also affects CLOCK_BOOTTIME, which the timers of
    modules use.
    """

    def __init__(self, moves_boottime=False):
        fd, self._path = tempfile.mkstemp(prefix='clock-', dir=TMP)
        os.close(fd)
        self.env = {'LD_PRELOAD': _LIBRARY, 'CLOCKJUMP_CONTROL': self._path}
        if moves_boottime:
            self.env['CLOCKJUMP_BOOTTIME'] = '1'
        self.set(0)

    def set(self, offset):
        """Takes effect at once, even in running programs."""
        self.offset = offset
        # the programs have mapped the file, so it must not be truncated
        with open(self._path, 'r+b', buffering=0) as file:
            file.write(struct.pack('=q', offset))

    def advance(self, seconds):
        self.set(self.offset + seconds)

    def time(self):
        """Like time.time()."""
        return time.time() + self.offset


def with_clock(**settings):
    """A prefix for a command, which then runs with these CLOCKJUMP_ variables,
    as in with_clock(offset_ms=-1000)."""
    variables = dict(
        SANITIZER_ENV,
        LD_PRELOAD=_LIBRARY,
        **{
            'CLOCKJUMP_' + name.upper(): value
            for name, value in settings.items()
        },
    )
    return ['env', *('%s=%s' % pair for pair in variables.items())]
