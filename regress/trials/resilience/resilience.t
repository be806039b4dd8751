#!/usr/bin/python3
# check-long: no asan
"""A sample of regress/trials/resilience: Python applications behind a forgetful
firewall, while the cluster loses its quorum.

With etcd, they keep all their leases and watches.
"""
import tempfile

import claviger
from claviger.faults import hosts

import scenario

TAP = claviger.Tap()

if scenario.is_possible(TAP):
    hosts.enter_namespaces()
    hosts.start_firewall(scenario.FIREWALL_IDLE_SECONDS)
    cluster = scenario.Deployment(
        claviger.program('claviger'), claviger.Server.MEMBER_DEFAULTS
    )
    log = tempfile.NamedTemporaryFile('r')
    application = scenario.Application(
        scenario.PYTHON_CLIENT, cluster, log.name
    )
    scenario.lost_quorum(cluster)
    cluster.start()
    claviger.let_expire(scenario.RECOVERY_SECONDS)
    application.end()
    tallies, failures = application.tallies(), log.read()
    TAP.ok(
        tallies['Python: calls failed'][0] > 0,
        'leases cannot be renewed without a quorum',
    )
    TAP.ok(
        tallies['Python: leases lost'][0] == 0,
        'leases survive an outage that is longer than their TTL',
        failures,
    )
    TAP.ok(
        tallies['Python: watches deaf or ended'][0] == 0,
        'quiet watches survive a firewall that forgets idle connections',
        failures,
    )
TAP.done()
