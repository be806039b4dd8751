"""Members that play the two releases of an upgrade.

Member plays an earlier release with this build, without its newest data formats (src/common/dataformat.c).
first_release() provides the real programs of release 1.0.0.
"""
import os
import re
import subprocess
import tempfile

import claviger
import clusterauth
import faults

OLD, NEXT, NEWEST = 4, 5, 7
FEATURE = 'DISCARD USAGE'
ARGS = ['--heartbeat-interval=50', '--election-timeout=500']
FIRST_RELEASE_COMMIT = '9b1421511168f7bf48c731b9ae4a9f58b2e7b988'


def first_release(tap):
    """The directory with the programs of 1.0.0: OLD_BINDIR, or a build from the history.  Skips the test if there is neither."""
    if 'OLD_BINDIR' in os.environ:
        return os.environ['OLD_BINDIR']
    if subprocess.run(['git', '-C', claviger.TOP, 'cat-file', '-e', FIRST_RELEASE_COMMIT]).returncode != 0:
        tap.skip('this tree has no history; set OLD_BINDIR')
        tap.done()
    source = tempfile.mkdtemp(prefix='release-', dir=claviger._tmp)
    subprocess.run('git -C %s archive %s | tar -x && env -u MAKEFLAGS -u BUILDDIR -u FLAVOUR make -s -j2 all >&2'
                   % (claviger.TOP, FIRST_RELEASE_COMMIT), shell=True, cwd=source, check=True)
    return source + '/build/bin'


def injections(newest):
    """The items of CLAVIGER_INJECT with which a program supports no format above `newest`."""
    return ['previous-release=error:%d' % (NEWEST - newest)] * (newest < NEWEST)


class Member(clusterauth.Member):
    """`newest` is the newest format of the release that the next start runs."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.points = faults.Points([clusterauth.HOLD, ('format-before-marker', 'kill'), ('format-after-marker', 'kill')])
        self.newest = OLD

    def launch(self):
        points = [self.points.env()['CLAVIGER_INJECT']]
        self.env['CLAVIGER_INJECT'] = ','.join(points + injections(self.newest))
        return super().launch()

    def switch(self, newest):
        """Restart with another release."""
        self.newest = newest
        return self.restart()

    def marker(self):
        with open(os.path.join(self.data, 'claviger.version')) as file:
            return int(re.match(r'format (\d+)', file.read())[1])

    def in_force(self):
        return claviger.metric(self, 'claviger_data_format')


def wait_reports(cluster, among=None):
    """Wait until each running member knows the release of each, and that the others are down."""
    def expected():
        return sorted((member.name, str(member.newest) if member.is_running() else None) for member in cluster)

    for member in among or cluster.running():
        cluster.wait(lambda: sorted(map(tuple, member.ask('SELECT name, newest_format FROM members'))) == expected(),
                     'the releases at %s' % member)
