"""Members that play the two releases of an upgrade.

The old release is the same build without its newest data format (src/common/dataformat.c).
"""
import os
import re

import claviger
import clusterauth
import faults

OLD, NEXT = 4, 5
FEATURE = 'DISCARD USAGE'
ARGS = ['--heartbeat-interval=50', '--election-timeout=500']


class Member(clusterauth.Member):
    """`newest` is the newest format of the release that the next start runs."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.points = faults.Points([clusterauth.HOLD, ('format-before-marker', 'kill'), ('format-after-marker', 'kill')])
        self.newest = OLD

    def launch(self):
        points = [self.points.env()['CLAVIGER_INJECT']]
        self.env['CLAVIGER_INJECT'] = ','.join(points + ['previous-release=error:1'] * (self.newest == OLD))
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
