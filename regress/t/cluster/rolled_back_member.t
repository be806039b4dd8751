#!/usr/bin/python3
"""A member that comes back with an older copy of its directory, or with none,
stops or catches up."""
import shutil

import claviger
from claviger import Cluster, tool
from claviger.server.catchup import are_equal, launch, put_uncommitted

TAP = claviger.Tap()
LOST = 'this member has lost acknowledged writes'


def copy_of(member, name):
    """Kill the member and copy its directory, without the console's socket."""
    member.kill9()
    return shutil.copytree(
        member.data, member.data + name, ignore=shutil.ignore_patterns('.s.*')
    )


def put_back(member, copy):
    member.wipe()
    shutil.copytree(copy, member.data)


def stops(member, name):
    claviger.wait_until(
        lambda: member.process.poll() is not None or member.state() == 'ready',
        60,
    )
    text = member.log_text()
    TAP.ok(
        member.process.poll() == 1
        and LOST in text
        and 'etcdctl member remove' in text,
        name,
        text[-1000:],
    )
    member.kill9()


def write(leader, follower):
    """The third member is cut off, so the leader has counted the follower's
    acknowledgement."""
    (third,) = cluster.others(leader, follower)
    cluster.isolate(third)
    leader.put('a', 'acknowledged')
    cluster.heal()
    cluster.wait_applied()


# No election happens unless the test asks for one.
cluster = Cluster(
    3,
    [
        '--heartbeat-interval=50',
        '--election-timeout=%d' % (1000 * claviger.SLOW),
    ],
    links=True,
).start()
leader = cluster.leader()
member, third = cluster.followers()
old = copy_of(member, 'old')
member.start()
write(leader, member)
newest = copy_of(member, 'newest')

put_back(member, old)
stops(
    launch(member),
    'a member rolled back under the same leader stops and logs what to do',
)
cluster.isolate(member)
stops(
    launch(member),
    'a rolled-back member refuses to start again, even without reaching a leader',
)
marked = copy_of(member, 'marked')
TAP.ok(
    LOST in tool('clav_check', '-D', member.data)[1],
    'clav_check reports that a rolled-back member has lost acknowledged writes',
)

# No other member can tell it whether it has run before.
member.wipe()
launch(member)
cluster.wait(
    lambda: 'accepting members' in member.log_text(), 'an initial state'
)
cluster.links.reset(member)
cluster.heal()
stops(member, 'a member with an emptied directory stops')

put_back(member, newest)
member.start()
TAP.equal(
    member.get('a'),
    b'acknowledged',
    'the member works again with the newest copy of its directory',
)

member.kill9()
cluster.move_leader(third)
put_back(member, old)
member.start()
TAP.ok(
    member.get('a') == b'acknowledged' and are_equal(cluster),
    'a newly elected leader brings a rolled-back member up to date',
)

# A leader that is cut off stores entries that the next leader replaces.
cluster.isolate(third)
put_uncommitted(TAP, third, 'never', 10)
longer = copy_of(third, 'longer')
cluster.links.reset(third)
cluster.heal()
leader = cluster.leader()
write(leader, third.start())
put_back(third, longer)
stops(
    launch(third),
    'a rolled-back member stops even if its log is longer, with uncommitted entries',
)

cluster.kill9()
put_back(member, marked)
member.args.append('--force-new-cluster')
TAP.equal(
    member.start().get('a'),
    None,
    'force-new-cluster works on the directory of a rolled-back member',
)
member.kill9()
TAP.done()
