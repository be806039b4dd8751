#!/usr/bin/python3
"""The cluster continues without a member that lacks disk space or memory, and
that member returns by itself.

local_faults.t tries the same with etcd's client, and recovery/small_volumes.t
has the larger cases.
"""
import contextlib
import json
import os
import re
import signal
import urllib.error
import urllib.request

import grpc

import claviger
from claviger import Cluster, Stream
from claviger.server import reporters
from claviger.storage import volumes
from claviger.storage.volumes import MIB, is_set_aside

TAP = claviger.Tap()
volumes.enter_namespace(TAP)


def fill(member):
    """Fill the member's volume, wait until it has stepped aside, and return the
    file."""
    filler = volumes.fill(member.data)
    member.cluster.wait(
        lambda: is_set_aside(member), '%s to step aside' % member
    )
    return filler


def await_return(member):
    member.cluster.wait(
        lambda: member.state() == 'ready' and member.status(),
        '%s to return' % member,
    )


def gateway_status(member, token):
    """The HTTP status of a serializable read."""
    body = json.dumps(
        {'key': claviger.b64('k/secret'), 'serializable': True}
    ).encode()
    try:
        return urllib.request.urlopen(
            urllib.request.Request(
                member.url + '/v3/kv/range', body, {'Authorization': token}
            )
        ).status
    except urllib.error.HTTPError as error:
        return error.code


def full_follower(members):
    leader, (full, other) = members.leader(), members.followers()
    user = volumes.add_user(leader)
    leader.put('k/secret', '1')
    watch = Stream(claviger.Client(full, token=user))
    TAP.ok(
        watch.create(key=b'k/secret').created
        and gateway_status(full, user) == 200,
        'the follower serves the user at first',
    )

    filler = fill(full)
    TAP.equal(
        (
            volumes.write(leader, 100, 1),
            volumes.write(other, 100, 1),
            volumes.alarms(leader),
        ),
        (128, 128, []),
        "the other members accept writes while a follower's volume is full",
    )
    TAP.ok(watch.ended(), 'the member that is set aside ends its watches')
    TAP.equal(
        [
            (status, 'set aside' in body)
            for status, body in (
                claviger.page(full, path)
                for path in ('/readyz', '/health', '/livez')
            )
        ],
        [(503, True), (503, True), (200, False)],
        'the member that is set aside is live but not ready, and says why',
    )
    TAP.equal(
        [
            claviger.metric(member, 'claviger_member_set_aside')
            for member in (full, leader)
        ],
        [1, 0],
        'a metric shows which member is set aside',
    )
    leader.call('Auth/UserRevokeRole', name='app', role='app')
    TAP.equal(
        gateway_status(full, user),
        503,
        'the member that is set aside serves no read under a revoked permission',
    )
    states = []
    channel = claviger.Client(full).channel
    channel.subscribe(states.append, try_to_connect=True)
    TAP.ok(
        claviger.wait_until(
            lambda: grpc.ChannelConnectivity.TRANSIENT_FAILURE in states
        )
        and grpc.ChannelConnectivity.READY not in states,
        'a gRPC channel to the member that is set aside does not become ready, so balancers skip it',
    )
    channel.close()
    TAP.like(
        claviger.tool('clavsql', '-D', full.data, '-c', 'SELECT 1')[1],
        'set aside for lack of disk space',
        'the console of the member that is set aside turns its clients away',
    )
    TAP.like(
        volumes.error_of(
            leader.call, 'Maintenance/MoveLeader', targetID=full.id
        ),
        'bad leader transferee',
        'the leadership cannot be moved to a member that is set aside',
    )

    full.kill9()
    full.launch()
    TAP.ok(
        claviger.wait_until(lambda: is_set_aside(full), 60),
        'a member that restarts on its full volume is set aside again',
    )

    leader.kill9()
    TAP.equal(
        members.wait(
            lambda: full.state() == 'ready'
            and volumes.alarms(members.leader()),
            'the alarm',
        ),
        [full.id],
        'the full member is taken back when the quorum needs it, and then raises NOSPACE',
    )
    TAP.equal(
        other.delete(b'k/secret').deleted,
        1,
        'keys can be deleted with the help of the full member',
    )
    leader.start()
    TAP.ok(
        claviger.wait_until(
            lambda: is_set_aside(full)
            and not volumes.alarms(members.leader([leader, other])),
            60,
        )
        and volumes.write(other, 100, 1),
        'the alarm ends by itself when the other members are a quorum again',
    )

    volumes.write(other, MIB, 40 * MIB)
    follower = members.followers([leader, other])[0]
    follower.kill9()
    members.wait(
        lambda: 'no room for the log entries' in full.log_text(),
        'the full member to give up',
    )
    TAP.ok(
        is_set_aside(full) and volumes.reserve(full) >= 12,
        'a member that is needed but has missed too much keeps its reserve',
    )
    follower.start()

    os.unlink(filler)
    await_return(full)
    TAP.equal(
        (len(members.hashes()), gateway_status(full, user)),
        (1, 403),
        'the member returns by itself with all writes and revocations',
    )


def full_leader(members):
    full = members.leader()
    filler = fill(full)
    leader = members.leader(members.others(full))
    TAP.equal(
        (volumes.write(leader, MIB, 1), volumes.alarms(leader)),
        (1, []),
        'a leader whose volume is full hands over and steps aside',
    )

    second = members.others(full, leader)[0]
    second_filler = volumes.fill(second.data)
    await_return(full)
    TAP.ok(
        members.wait(lambda: volumes.alarms(leader), 'the alarm')
        and not volumes.write(leader, MIB, 1),
        'a majority of full volumes raises NOSPACE',
    )
    volumes.free_space(leader)
    TAP.equal(
        [
            volumes.error_of(member.call, 'Maintenance/Defragment')
            for member in members
        ],
        [''] * 3,
        'with a majority of full volumes every member can still be defragmented',
    )
    os.unlink(filler)
    os.unlink(second_filler)
    TAP.ok(
        claviger.wait_until(
            lambda: volumes.write(leader, MIB, 1), 60, step=0.2
        ),
        'writes resume by themselves when the volumes have room',
    )
    members.wait(
        lambda: all(member.state() == 'ready' for member in members),
        'all members',
    )
    TAP.is_empty(
        [
            line
            for member in members
            for line in open(member.log)
            if re.search('PANIC|FATAL|No space', line)
        ],
        'no disk write has failed on a full volume',
    )


def unfit_successors(members):
    """The followers still forward writes, and the leader raises no alarm
    because it can be spared."""
    full = members.leader()
    lessors = [
        claviger.auxiliary(member, 'lessor') for member in members.others(full)
    ]
    for pid in lessors:
        os.kill(pid, signal.SIGSTOP)
    members.wait(
        lambda: reporters.status(full).startswith('1 of 3'), 'the stalls'
    )
    filler = volumes.fill(full.data)
    TAP.ok(
        claviger.wait_until(lambda: is_set_aside(full), 30),
        'a full leader hands over even if every follower has a stalled process',
    )
    for pid in lessors:
        os.kill(pid, signal.SIGCONT)
    os.unlink(filler)
    members.wait(
        lambda: all(
            reporters.status(member).startswith(
                '3 of 3 voting members serve clients,'
            )
            for member in members
        ),
        'all members',
    )


def small_member(members):
    small = members.leader()
    small.args += ['--memory-limit=128MiB']
    small.restart()
    large = members.others(small)[0]
    members.move_leader(small)
    written = volumes.write(large, MIB, 40 * MIB)
    members.wait(lambda: is_set_aside(small), 'the small member to step aside')
    TAP.equal(
        (written, 'does not fit into its memory' in small.log_text()),
        (40, True),
        'a leader with less memory than the others steps aside when the data outgrows it',
    )
    volumes.write(large, MIB, 30 * MIB)
    follower = members.followers(members.others(small))[0]
    follower.kill9()
    TAP.ok(
        claviger.wait_until(
            lambda: 'no room for the log entries' in small.log_text(), 60
        ),
        'a small member that is needed does not load more than its memory holds',
    )
    follower.start()
    volumes.free_space(large)
    await_return(small)
    TAP.equal(
        len(members.hashes()),
        1,
        'the small member returns by itself when the data fits again',
    )
    small.args.pop()
    small.restart()


def fragmented_member(members):
    leader, full = members.leader(), members.followers()[0]
    volumes.write(leader, MIB // 8, 100 * MIB)
    # too few of each file for the compaction to free the space
    leader.call(
        'KV/Compact',
        revision=volumes.thin_out(leader, lambda i: i % 9 in (1, 3, 5, 7)),
        physical=True,
    )
    members.wait(
        lambda: full.status().dbSize - full.status().dbSizeInUse > 40 * MIB,
        'reclaimable space',
    )
    position = os.path.getsize(full.log)
    # a running member could defragment before the volume is quite full, and
    # fill() would then take what it has freed
    full.pause()
    volumes.fill(full.data)
    full.resume()
    members.wait(
        lambda: 'is set aside' in full.log_since(position),
        'the member to step aside',
    )
    await_return(full)
    TAP.like(
        full.log_since(position),
        'defragmenting the tables',
        'a member that is set aside defragments if that ends its shortage',
    )


with contextlib.ExitStack() as stack:
    cluster = Cluster(3, ['--checkpoint-interval=1s'])
    for one in cluster:
        stack.enter_context(volumes.mounted(one, 300))
    cluster.start()
    for case in (
        unfit_successors,
        full_follower,
        full_leader,
        small_member,
        fragmented_member,
    ):
        case(cluster)
TAP.done()
