"""Members that play the two releases of an upgrade.

Upgradable plays the next release with this build, which then pretends to have
one more data format (src/common/dataformat.c).
"""

import os
import re
import subprocess
import tempfile

import claviger

OLD, NEWEST = 8, 9
ARGS = ['--heartbeat-interval=50', '--election-timeout=500']
# release 2.0.0
PREVIOUS_COMMIT = 'b8801ebefdebd1ba99d4bf6978e032e51e591800'


def previous_chart(tap):
    """The directory of the previous release's Helm chart, from the history.
    Skips a check and returns None if there is no history."""
    top = tempfile.mkdtemp(prefix='chart-', dir=claviger.TMP)
    done = subprocess.run(
        'git -C %s archive %s contrib/helm | tar -x'
        % (claviger.TOP, PREVIOUS_COMMIT),
        shell=True,
        cwd=top,
    )
    return (
        top + '/contrib/helm/claviger'
        if tap.requires(done.returncode == 0, 'this tree has no history')
        else None
    )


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

    def __init__(self, args, env, **options):
        points = [
            claviger.HOLD,
            ('format-before-marker', 'kill'),
            ('format-after-marker', 'kill'),
        ]
        super().__init__(args, env, console=True, points=points, **options)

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
    """Does the member, which must run the next release, accept DISCARD USAGE?
    That release pretends that it is new."""
    assert member.newest == NEWEST
    result = member.ask('DISCARD USAGE')
    assert (
        result == []
        or 'this needs data format %d, and the cluster has format %d'
        % (NEWEST, OLD)
        in result
    ), result
    return result == []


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
