#!/usr/bin/python3
"""Patroni with a password goes from no authentication to the suggested role on
three members, and PostgreSQL stays up.

Patroni logs in when it starts, and later only after a refusal.  So it must
start again in permissive mode.
"""
import shutil

import claviger
from claviger import Cluster
from claviger.auth import leastprivilege
from claviger.auth.leastprivilege import ask
from claviger.workload import patronis
from claviger.workload.patronis import patronictl

TAP = claviger.Tap()


def becomes(member, role, name):
    return TAP.ok(
        claviger.wait_until(lambda: member.role() == role, 240, step=0.2),
        name,
        member.log_end(),
    )


def trial(cluster, one, two):
    one.start()
    if not becomes(one, 'primary', 'Patroni starts with authentication off'):
        return
    postmaster = one.postmaster()
    leastprivilege.begin_permissive(cluster)
    ask(cluster[0], "CREATE USER patroni PASSWORD 'secret'")
    for member in cluster:
        member.restart()
        cluster.leader()
    cluster.wait(
        lambda: ask(
            cluster[0],
            "SELECT 1 FROM usage WHERE username IS NULL AND access = 'WRITE'",
        ),
        'a keepalive',
    )
    TAP.equal(
        ask(cluster[0], "SELECT access FROM usage WHERE username = 'patroni'"),
        [],
        'the running Patroni does not log in',
    )

    # in a pause, Patroni leaves PostgreSQL running when it stops
    TAP.like(
        patronictl(one, 'pause', '--wait')[1],
        'Success',
        'patronictl pause succeeds',
    )
    one.stop()
    one.start()
    becomes(one, 'primary', 'Patroni starts again')
    TAP.like(
        patronictl(one, 'resume', '--wait')[1],
        'Success',
        'patronictl resume succeeds',
    )
    TAP.equal(
        cluster[0].console().error('AUTH ENABLE'),
        '55000',
        'anonymous calls from before the restart make AUTH ENABLE fail',
    )
    ask(cluster[0], 'DISCARD USAGE FOR ANONYMOUS')
    leastprivilege.grant_suggested(TAP, cluster, 'patroni')
    cluster.wait(
        lambda: leastprivilege.watches(cluster, 'patroni'),
        'the watch of Patroni',
    )
    watches = leastprivilege.watches(cluster, 'patroni')
    leastprivilege.enable(TAP, cluster)

    two.start()
    becomes(two, 'replica', 'a new member joins')
    TAP.equal(
        (one.role(), one.postmaster()),
        ('primary', postmaster),
        'PostgreSQL has run all the time',
    )
    TAP.ok(
        watches <= leastprivilege.watches(cluster, 'patroni'),
        'the watch of Patroni survives AUTH ENABLE',
    )
    print(
        '# '
        + patronictl(
            one,
            'switchover',
            '--leader',
            'one',
            '--candidate',
            'two',
            '--force',
        )[1].replace('\n', '\n# ')
    )
    becomes(
        two, 'primary', 'a switchover succeeds with the suggested permissions'
    )
    TAP.equal(
        (
            leastprivilege.refusals(cluster),
            [
                claviger.metric(member, 'claviger_permission_denied_total')
                for member in cluster
            ],
        ),
        ([], [0] * 3),
        'no call was refused',
    )


def main():
    cluster = Cluster(3, console=True).start()
    store = {
        'hosts': [member.endpoint for member in cluster],
        'username': 'patroni',
        'password': 'secret',
        'use_proxies': True,
    }
    members = [patronis.Member(name, store) for name in ('one', 'two')]
    try:
        trial(cluster, *members)
    finally:
        for member in members:
            member.kill()
        shutil.rmtree(patronis.DIR, ignore_errors=True)
    TAP.done()


main()
