"""Members that play the two releases of an upgrade.

    cluster = Cluster(3, releases.ARGS, kind=releases.RealIfLong).start()
    cluster[0].switch(releases.NEWEST)

The members start with the previous release.  Upgradable simulates it with this
build, which then supports only the previous data format
(src/common/dataformat.c).  RealUpgradable runs the programs and modules of the
real release, which it builds from the history.  RealIfLong is the second kind
with LONG=1, and otherwise the first.
"""

import contextlib
import fcntl
import functools
import glob
import os
import re
import subprocess
import tempfile

import claviger

OLD, NEWEST = 8, 9
ARGS = ['--heartbeat-interval=50', '--election-timeout=500']
PREVIOUS_RELEASE = '3.0.0'
PREVIOUS_COMMIT = 'c369c8958270300428a8fc3522085d6dfe9436b2'


def _extract_previous(directory, *paths):
    """Returns False if this tree has no history."""
    archive = subprocess.run(
        ['git', '-C', claviger.TOP, 'archive', PREVIOUS_COMMIT, *paths],
        stdout=subprocess.PIPE,
    )
    if archive.returncode != 0:
        return False
    subprocess.run(
        ['tar', '-x', '-C', directory], input=archive.stdout, check=True
    )
    return True


def previous_chart(tap):
    """The directory of the previous release's Helm chart, from the history.
    Skips a check and returns None if there is no history."""
    top = tempfile.mkdtemp(prefix='chart-', dir=claviger.TMP)
    return (
        top + '/contrib/helm/claviger'
        if tap.requires(
            _extract_previous(top, 'contrib/helm'), 'this tree has no history'
        )
        else None
    )


def previous_source(parent=claviger.TMP):
    """A new directory with the source tree of the previous release."""
    top = tempfile.mkdtemp(prefix='source-', dir=parent)
    if not _extract_previous(top):
        os.rmdir(top)
        raise RuntimeError(
            'the history of this tree lacks release ' + PREVIOUS_RELEASE
        )
    return top


@contextlib.contextmanager
def _locked_tree():
    """The source of the previous release, for one test at a time.  It is kept
    below the build directory, with whatever is built in it."""
    top = os.path.join(claviger.BUILDDIR, 'release-' + PREVIOUS_RELEASE)
    os.makedirs(claviger.BUILDDIR, exist_ok=True)
    with open(top + '.lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(top):
            os.rename(previous_source(claviger.BUILDDIR), top)
        yield os.path.abspath(top)


def _make(top, *targets):
    # the variables of an enclosing make must not select another flavour
    env = {'PATH': os.environ['PATH'], 'HOME': os.path.expanduser('~')}
    jobs = '-j%d' % len(os.sched_getaffinity(0))
    made = subprocess.run(
        ['make', '-s', jobs, '-C', top, *targets],
        env=env,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if made.returncode != 0:
        raise RuntimeError('could not build %s:\n%s' % (top, made.stdout))


@functools.cache
def previous_tree():
    """The source tree of the previous release.  The first test that asks builds
    its programs and modules, which takes minutes."""
    with _locked_tree() as top:
        _make(top, 'all', 'contrib')
    return top


def previous_bindir():
    """The directory of the previous release's programs."""
    return os.path.join(previous_tree(), 'build', 'bin')


def previous_files(target):
    """The files that the previous release makes with `make deb` or `make
    tarball`.  The first test that asks builds them, which takes minutes."""
    pattern = {'deb': 'deb/*.deb', 'tarball': '*-linux-amd64.tar.gz'}[target]
    with _locked_tree() as top:
        pattern = os.path.join(top, 'dist', pattern)
        if not glob.glob(pattern):
            _make(top, target)
    return sorted(glob.glob(pattern))


def previous_chapter(name):
    """The path of a chapter in the previous release's manual, which the
    functions of deployment/document.py accept.  `name` has no suffix, because
    links.t would look for such a file in today's manual."""
    with _locked_tree() as top:
        return os.path.join(top, 'doc', name + '.md')


def injections(newest):
    """The items of CLAVIGER_INJECT with which a program supports no format
    above `newest`."""
    assert newest in (OLD, NEWEST)
    return ['previous-release=error:1'] * (newest == OLD)


class Upgradable(claviger.Server):
    """A member for Cluster(kind=Upgradable), which can play either release.

    `newest` is the newest format of the release that the next start runs.
    """

    newest = OLD

    def __init__(self, args, env, points=(), **options):
        points = [
            claviger.HOLD,
            ('format-before-marker', 'kill'),
            ('format-after-marker', 'kill'),
            *points,
        ]
        super().__init__(
            args, env, points=points, **options | {'console': True}
        )

    def launch(self):
        points = [self.points.env()['CLAVIGER_INJECT']]
        self.env['CLAVIGER_INJECT'] = ','.join(points + self.injections())
        return super().launch()

    def injections(self):
        return injections(self.newest)

    def program(self, name='claviger'):
        return claviger.program(name)

    def tool(self, name, *arguments):
        """Like claviger.tool(), with the release of the next start."""
        env = dict(os.environ, CLAVIGER_INJECT=','.join(self.injections()))
        return claviger.run(self.program(name), *arguments, env=env)

    def switch(self, newest):
        """Restart with another release."""
        self.newest = newest
        return self.restart()

    def marker(self):
        with open(os.path.join(self.data, 'claviger.version')) as file:
            return int(re.match(r'format (\d+)', file.read())[1])

    def in_force(self):
        return claviger.metric(self, 'claviger_data_format')


class RealUpgradable(Upgradable):
    """An Upgradable whose old release is the real one."""

    def injections(self):
        return []

    def program(self, name='claviger'):
        if self.newest == NEWEST:
            return super().program(name)
        return os.path.join(previous_bindir(), name)


RealIfLong = RealUpgradable if claviger.LONG else Upgradable


def has_newest_feature(member):
    """Does the member count a storage limit as format 9 does, in which a
    deletion is free?  This writes to the store as root."""
    key = 'probe/' + os.urandom(8).hex()
    member.put(key, '')
    member.delete(key)
    console = member.console()
    console.ask("ALTER PREFIX '%s' LIMIT 0" % key)
    ((used,),) = console.ask(
        "SELECT used_bytes FROM prefix_limits WHERE prefix = '%s'" % key
    )
    console.ask("ALTER PREFIX '%s' LIMIT NONE" % key)
    console.close()
    return {60 + len(key): True, 2 * (64 + len(key)): False}[int(used)]


def wait_reports(cluster, among=None):
    """Wait until each running member knows the release of each, and that the
    others are down."""

    def expected():
        return sorted(
            (member.name, str(member.newest) if member.is_running() else None)
            for member in cluster
        )

    for member in among or cluster.running():
        cluster.wait(
            lambda: sorted(
                map(
                    tuple, member.ask('SELECT name, newest_format FROM members')
                )
            )
            == expected(),
            'the releases at %s' % member,
        )
