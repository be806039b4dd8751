"""Members that play the two releases of an upgrade.

Member plays the previous release with this build, without its newest data format (src/common/dataformat.c).
previous_release() provides the real programs of that release.
"""
import os
import re
import subprocess
import tempfile

import claviger
import clusterauth
import faults

OLD, NEWEST = 6, 7
ARGS = ['--heartbeat-interval=50', '--election-timeout=500']
PREVIOUS_RELEASE, PREVIOUS_COMMIT = '1.1.0', '45a3770255571ff0e1e404060a70070955c8446d'


def previous_release(tap):
    """The directory with its programs: OLD_BINDIR, or a build from the history.  Skips the test if there is neither."""
    if 'OLD_BINDIR' in os.environ:
        return os.environ['OLD_BINDIR']
    if subprocess.run(['git', '-C', claviger.TOP, 'cat-file', '-e', PREVIOUS_COMMIT]).returncode != 0:
        tap.skip('this tree has no history; set OLD_BINDIR')
        tap.done()
    source = tempfile.mkdtemp(prefix='release-', dir=claviger._tmp)
    subprocess.run('git -C %s archive %s | tar -x && env -u MAKEFLAGS -u BUILDDIR -u FLAVOUR make -s -j2 all contrib >&2'
                   % (claviger.TOP, PREVIOUS_COMMIT), shell=True, cwd=source, check=True)
    return source + '/build/bin'


def previous_chart(tap):
    """The directory of its Helm chart, from the history.  Skips a check and returns None if there is no history."""
    top = tempfile.mkdtemp(prefix='chart-', dir=claviger._tmp)
    done = subprocess.run('git -C %s archive %s contrib/helm | tar -x' % (claviger.TOP, PREVIOUS_COMMIT), shell=True, cwd=top)
    return top + '/contrib/helm/claviger' if tap.requires(done.returncode == 0, 'this tree has no history') else None


def injections(newest):
    """The items of CLAVIGER_INJECT with which a program supports no format above `newest`."""
    assert newest in (OLD, NEWEST)
    return ['previous-release=error:1'] * (newest == OLD)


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


def has_newest_feature(member):
    """Does the member offer RESTORE TO TIME?  If so, it gets as far as examining the time."""
    error = member.ask("EXPLAIN RESTORE KEY 'k' TO TIME '2999-01-01 00:00Z'")
    assert 'the time is in the future' in error or 'until FINALIZE UPGRADE' in error, error
    return 'in the future' in error


def wait_reports(cluster, among=None):
    """Wait until each running member knows the release of each, and that the others are down."""
    def expected():
        return sorted((member.name, str(member.newest) if member.is_running() else None) for member in cluster)

    for member in among or cluster.running():
        cluster.wait(lambda: sorted(map(tuple, member.ask('SELECT name, newest_format FROM members'))) == expected(),
                     'the releases at %s' % member)
