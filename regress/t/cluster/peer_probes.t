#!/usr/bin/python3
"""Members measure round trips, late heartbeats and the offsets of their clocks,
and tell a slow member from a wrong clock."""
import urllib.request

import claviger
from claviger import Cluster
from claviger.auth import access
from claviger.server import promcheck

TAP = claviger.Tap()
ROUND_TRIP = 'etcd_network_peer_round_trip_time_seconds'
HEARTBEATS = 'etcd_server_heartbeat_send_failures_total'


def value(member, name, other, **labels):
    """The sample of `member` that concerns `other`, or None."""
    samples = promcheck.check(
        urllib.request.urlopen(member.url + '/metrics').read().decode()
    )[1]
    wanted = dict(labels, To='%x' % other.id)
    return next(
        (
            samples[key]
            for key in samples
            if key[0] == name and dict(key[1]) == wanted
        ),
        None,
    )


def offset(member, other):
    return value(member, 'claviger_peer_clock_offset_seconds', other)


def wait(condition):
    return claviger.wait_until(condition, 60, 0.1)


def wait_probes(member, other, n):
    """Wait for n further replies, which come once a second."""
    before = value(member, ROUND_TRIP + '_count', other)
    cluster.wait(
        lambda: value(member, ROUND_TRIP + '_count', other) >= before + n,
        'replies to probes',
    )


def shows_offset(member, other, seconds):
    return wait(lambda: abs((offset(member, other) or 0) - seconds) < 0.5)


def clock_lines(member):
    return [
        line
        for line in member.log_text().splitlines()
        if 'the clock of member' in line
    ]


# A stream outlasts a silence of two election timeouts.
cluster = Cluster(3, ['--election-timeout=4000'], links=True, console=True)
for member in cluster:
    member.set_clock(0)
cluster.start()
leader = cluster.leader()
near, far = cluster.followers()
TAP.ok(
    wait(
        lambda: all(
            offset(member, other) == 0
            for member in cluster
            for other in cluster.others(member)
        )
    ),
    'members with the same clock measure no offset',
)

# This delays the probes of one member, and the replies to the other.
cluster.cut(near, far, both=False)
wait_probes(near, leader, 4)
cluster.heal()
for member, other, what in (near, far, 'probe'), (far, near, 'reply'):
    TAP.ok(
        wait(
            lambda: value(member, ROUND_TRIP + '_count', other)
            > value(member, ROUND_TRIP + '_bucket', other, le='1.6384')
        ),
        'a delayed %s is counted as a long round trip' % what,
    )
TAP.ok(
    value(near, ROUND_TRIP + '_sum', far) > 2,
    'the delays are added to the sum of the round trips',
)

# The follower comes first, because it may be elected while the leader is
# suspended.
before = claviger.metric(far, HEARTBEATS)
far.pause()
wait_probes(near, leader, 2)
far.resume()
wait_probes(far, near, 1)
TAP.equal(
    claviger.metric(far, HEARTBEATS),
    before,
    'a follower that was suspended counts no failed heartbeat',
)
before = claviger.metric(leader, HEARTBEATS)
leader.pause()
wait_probes(near, far, 2)
leader.resume()
TAP.ok(
    wait(lambda: claviger.metric(leader, HEARTBEATS) >= before + 2),
    'a leader that was suspended counts a failed heartbeat for each follower',
)
wait_probes(leader, near, 2)
TAP.is_empty(
    [line for member in cluster for line in clock_lines(member)],
    'network delays and suspensions are not logged as clock differences',
)

far.set_clock(3600)
TAP.ok(
    shows_offset(near, far, 3600) and shows_offset(far, near, -3600),
    'both members measure a clock that is an hour ahead',
)
TAP.equal(
    offset(near, leader),
    0,
    'the members with correct clocks still measure no offset between them',
)
far.put('key', 'value')
TAP.equal(
    near.get('key'),
    b'value',
    'the member with the wrong clock continues to serve',
)
far.set_clock(0)
wait(lambda: len(clock_lines(near)) > 1)
far.set_clock(-5)
TAP.ok(
    shows_offset(near, far, -5),
    'a clock that is five seconds behind is measured',
)
lines = clock_lines(near)
TAP.ok(
    len(lines) == 2
    and far.name in lines[0]
    and ' s ahead of ' in lines[0]
    and 'no longer differs' in lines[1],
    'the log reports a clock difference and its end, but not another jump within a minute',
    lines,
)
TAP.ok(
    any(' s behind ' in line for line in clock_lines(far)),
    'the member with the wrong clock logs a warning too',
)

# The others' probes contradict the member's readings, and its own probes are
# delayed.
far.set_clock(3600)
wait_probes(far, near, 3)
for member in near, leader:
    cluster.cut(far, member, both=False)
    member.set_clock(1)
wait_probes(near, leader, 2)
is_corrected = access.has_clock(far, 1)
if TAP.requires(
    None not in (offset(far, near), offset(far, leader)),
    'the readings have expired on this slow machine',
):
    TAP.ok(
        is_corrected,
        'a small step of the other clocks does not make a member use its own wrong clock',
    )
cluster.heal()

far.kill9()
TAP.ok(
    wait(lambda: value(near, 'etcd_network_peer_sent_failures_total', far) > 2),
    'the probes for a member that is down count as send failures',
)
TAP.ok(
    wait(lambda: offset(near, far) is None),
    'the clock offset metric of a member that is down expires',
)
TAP.done()
