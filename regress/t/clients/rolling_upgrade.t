#!/usr/bin/python3
"""Three members go up from the previous release, back, and up again, while etcd's Go
client writes to all of them."""

import claviger
from claviger import ROOT_PASSWORD, Cluster
from claviger.server import releases
from claviger.server.releases import NEWEST, OLD
from claviger.workload import goclient

TAP = claviger.Tap()
WRITERS = 4
UNAVAILABLE = 14


def main():
    problem = goclient.build()
    if not TAP.ok(not problem, 'the Go client program builds', problem):
        return
    cluster = Cluster(3, releases.ARGS, kind=releases.Upgradable).start()
    cluster.enable_auth()
    cluster[0].ask('CREATE ROLE app')
    load = goclient.Load(
        [member.endpoint for member in cluster], ROOT_PASSWORD, WRITERS
    )

    def roll(newest):
        for member in cluster:
            member.switch(newest)
            releases.wait_reports(cluster)

    def kill():
        leader = cluster.leader()
        leader.kill9()
        leader.start()
        releases.wait_reports(cluster)

    def replace():
        old = cluster.followers()[0]
        load.endpoints = [member.endpoint for member in cluster.others(old)]
        old.stop()
        cluster.remove(old)
        new = cluster.add()
        new.newest = NEWEST
        new.start()
        load.endpoints = [member.endpoint for member in cluster]
        releases.wait_reports(cluster)

    TAP.equal(
        load.failures_during(lambda: roll(NEWEST)),
        [],
        'no call fails during a rolling upgrade',
    )
    TAP.equal(
        load.failures_during(replace),
        [],
        'no call fails while a member is replaced',
    )
    TAP.equal(
        [member.marker() for member in cluster],
        [OLD] * 3,
        'the new member has taken the format of the cluster',
    )
    failures = load.failures_during(kill)
    TAP.ok(
        len(failures) <= WRITERS
        and all(result['Code'] == UNAVAILABLE for result in failures),
        'a kill fails only the calls that the member was serving: %d'
        % len(failures),
        failures,
    )
    TAP.equal(
        load.failures_during(lambda: roll(OLD)),
        [],
        'no call fails during a rolling downgrade',
    )
    TAP.equal(
        load.failures_during(lambda: roll(NEWEST)),
        [],
        'no call fails during a second rolling upgrade',
    )
    TAP.equal(
        load.failures_during(
            lambda: cluster.followers()[0].ask('FINALIZE UPGRADE')
        ),
        [],
        'no call fails during FINALIZE UPGRADE',
    )
    load.end()

    cluster.wait_applied()
    TAP.equal(
        [(member.in_force(), member.marker()) for member in cluster],
        [(NEWEST, NEWEST)] * 3,
        'all members have the new format',
    )
    TAP.ok(
        releases.has_newest_feature(cluster[0]),
        'the features of the new format are available',
    )
    TAP.is_empty(
        load.lost_or_repeated(lambda key: cluster[0].get(key).decode()),
        'none of %d puts is lost or applied twice'
        % sum(map(len, load.results)),
    )
    cluster.wait_applied()
    TAP.equal(
        len({member.call('Maintenance/Hash').hash for member in cluster}),
        1,
        'the members have the same state',
    )
    TAP.unlike(
        ''.join(open(member.log).read() for member in cluster),
        'differs from the majority|has no majority',
        'no corruption check has found a difference',
    )


main()
TAP.done()
