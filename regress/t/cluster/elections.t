#!/usr/bin/python3
"""The death of the leader's processes starts an election at once; resets and
stalls start none."""
import concurrent.futures
import os
import signal
import threading

import claviger
from claviger import Cluster, pb

TAP = claviger.Tap()


def terms(cluster):
    for member in cluster.running():
        member.put('k', 'v', timeout=30)
    return {member.status().raftTerm for member in cluster.running()}


def reset_and_wait(cluster, member):
    """Reset the connections of a member, and wait until all other members have
    dialled it again."""

    def diallers():
        return {
            dialler for dialler, _ in cluster.links.connections_to(member) - old
        }

    old = cluster.links.connections_to(member)
    cluster.links.reset(member)
    cluster.wait(lambda: len(diallers()) == len(cluster) - 1, 'new connections')


def no_elections(cluster):
    leader, before = cluster.leader(), terms(cluster)
    for member in list(cluster) + [leader] * 3:
        cluster.links.reset(member)
        terms(cluster)
    TAP.equal(
        terms(cluster),
        before,
        '%d members: connection resets at each member cause no election'
        % len(cluster),
    )

    for _ in range(3):
        leader.pause()
        for _ in range(2):
            reset_and_wait(cluster, leader)
        leader.resume()
        terms(cluster)
    TAP.equal(
        terms(cluster),
        before,
        'a suspended leader whose connections and handshakes are reset causes no election',
    )


def early_elections(cluster):
    for what, kill in (
        ('all its processes', lambda leader: leader.kill9()),
        (
            'its postmaster',
            lambda leader: os.kill(leader.process.pid, signal.SIGKILL),
        ),
    ):
        leader, (term,) = cluster.leader(), terms(cluster)
        kill(leader)
        survivors = [
            member for member in cluster.running() if member is not leader
        ]
        cluster.wait(
            lambda: all(
                member.status().leader != leader.id for member in survivors
            ),
            'the report',
            30,
        )
        leader.kill9()
        TAP.equal(
            terms(cluster),
            {term + 1},
            'one election replaces a leader after a kill of ' + what,
        )
        if len(cluster.running()) < 4:
            leader.start()


def leader_is_required(cluster):
    """Serializable reads wait for nothing, so some of them fall into the early
    election."""

    def read_until_elected(member):
        read = claviger.Client(member).stub('KV/Range')
        errors = []
        while not is_elected.is_set():
            errors.append(
                claviger.error_of(
                    lambda: read(
                        request, timeout=30, metadata=[('hasleader', 'true')]
                    )
                )
            )
            is_reading.set()
        return errors

    leader, survivors = cluster.leader(), cluster.followers()
    request, is_reading, is_elected = (
        pb.RangeRequest(key=b'k', serializable=True),
        threading.Event(),
        threading.Event(),
    )
    with concurrent.futures.ThreadPoolExecutor() as pool:
        reader = pool.submit(read_until_elected, survivors[0])
        try:
            is_reading.wait(30)
            leader.kill9()
            cluster.leader(survivors)
        finally:
            is_elected.set()
    errors = reader.result()
    TAP.equal(
        set(errors),
        {None},
        'a call that requires a leader is admitted during an early election',
    )
    leader.start()


for size in (3, 5):
    # No timer expires in this test.  A request ends after 30 s, so only an
    # early election lets it succeed.
    members = Cluster(size, links=True).start_with_long_timeouts()
    no_elections(members)
    if size == 3:
        leader_is_required(members)
    early_elections(members)
    members.kill9()
TAP.done()
