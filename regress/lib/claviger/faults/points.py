"""Injection points that a test switches on while the server is running."""

import contextlib
import os
import tempfile

from claviger.harness.scratch import TMP
from claviger.harness.waiting import wait_until

# holds the apply thread, so that a member falls behind
HOLD = ('apply-before-batch', 'hold')


class Points:
    """CLAVIGER_INJECT with a trigger file for each of ('point', 'action')."""

    def __init__(self, pairs):
        self.dir = tempfile.mkdtemp(prefix='points-', dir=TMP)
        self.pairs = list(pairs)

    def path(self, point, action):
        return os.path.join(self.dir, point + '-' + action.replace(':', '-'))

    def env(self):
        points = ['%s?%s=%s' % (p, self.path(p, a), a) for p, a in self.pairs]
        # the hold stands for a long batch, and the consensus thread applies
        # only short ones
        if HOLD in self.pairs:
            points.append('apply-inline=error:16')
        return {'CLAVIGER_INJECT': ','.join(points)}

    def arm(self, point, action, pid=None):
        path = self.path(point, action) + ('.%d' % pid if pid else '')
        with open(path + '.new', 'w'):
            pass
        os.rename(path + '.new', path)
        return path

    @contextlib.contextmanager
    def held(self, server, point, cause):
        """Call cause(), and run the block while a thread of the server waits at
        the point."""
        position = os.path.getsize(server.log)
        armed = self.arm(point, 'hold')
        cause()
        assert wait_until(lambda: point in server.log_since(position), 60), (
            point + ' was not reached'
        )
        yield
        self.disarm(armed)

    def disarm(self, path):
        """True if it was still armed."""
        try:
            os.unlink(path)
            return True
        except FileNotFoundError:
            return False
