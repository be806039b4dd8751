#!/usr/bin/python3
# check-long: only
"""A cluster of the real previous release is upgraded to this build, downgraded,
upgraded again and finalized.

It has 200 users and 100 roles.  Meanwhile etcd's Go client writes to all
members, and etcdctl watches a key and renews a lease.  rolling_upgrade.t takes
the same steps in CI, with a simulated release and fewer checks.
"""
import itertools

import claviger
from claviger import ROOT_PASSWORD, Cluster
from claviger.auth.access import BAD_TOKEN, DENIED, outcome
from claviger.server import catchup, releases
from claviger.workload import goclient

import etcdctl

TAP = claviger.Tap()
OLD, NEW = releases.OLD, releases.NEWEST
WRITERS = 4
LEASE = 1
UNAVAILABLE = 14
TABLES = (
    'SELECT username, role FROM memberships ORDER BY 1, 2',
    'SELECT role, access, keys FROM permissions ORDER BY 1, 3',
)
teams = itertools.count(1)


def add_teams():
    console = cluster[0].console()
    for n in range(100):
        console.ask(
            "CREATE ROLE team{0}; GRANT READWRITE ON PREFIX '/team{0}/' TO team{0};"
            "CREATE USER a{0} PASSWORD 'a' IN ROLE team{0}; CREATE USER b{0} PASSWORD 'b' IN ROLE team{0}".format(
                n
            )
        )
    console.ask("GRANT READ ON KEY 'k0' TO team0")
    console.close()
    cluster[0].call(
        'Lease/LeaseGrant', token=cluster[0].login('a0', 'a'), ID=LEASE, TTL=20
    )
    cluster[0].put('/team0/leased', 'x', lease=LEASE)


def access_problems():
    """Each member issues tokens and revokes a team's access.  All members must
    agree with it."""
    problems = []
    for member in cluster:
        n = next(teams)
        a, b = member.login('a%d' % n, 'a'), member.login('b%d' % n, 'b')

        def expect(token, key, wanted):
            got = [
                outcome(lambda: other.put(key, 'x' * 20000, token=token))
                for other in cluster
            ]
            if got != [wanted] * 3:
                problems.append((member.name, key, wanted, got))

        expect(a, '/team%d/k' % n, None)
        expect(a, '/team0/k', DENIED)
        member.console().ask(
            "ALTER USER b{0} PASSWORD 'new'; REVOKE WRITE ON PREFIX '/team{0}/' FROM team{0}".format(
                n
            )
        )
        expect(a, '/team%d/k' % n, DENIED)
        expect(b, '/team%d/k' % n, BAD_TOKEN)
    return problems


def switch(member, release):
    def restart():
        member.switch(release)
        releases.wait_reports(cluster)

    step = '%s to format %d' % (member, release)
    TAP.equal(load.failures_during(restart), [], step + ': no call fails')
    TAP.is_empty(
        access_problems(),
        step + ': tokens and revocations are valid at all members',
    )
    revision = min(other.range('k0').header.revision for other in cluster)
    hashes = {
        other.call('Maintenance/HashKV', revision=revision).hash
        for other in cluster
    }
    TAP.equal(len(hashes), 1, step + ': the members have the same keys')


def kill_leader():
    def kill():
        leader = cluster.leader()
        leader.kill9()
        leader.start()
        releases.wait_reports(cluster)

    failures = load.failures_during(kill)
    TAP.ok(
        len(failures) <= WRITERS
        and all(result['Code'] == UNAVAILABLE for result in failures),
        'a kill of the leader fails only the calls that it was serving: %d'
        % len(failures),
        failures,
    )


def replace(member):
    """The new member has the same release and client port, and gets its
    snapshot from the other release."""
    assert member.newest not in [
        other.newest for other in cluster.others(member)
    ]

    def join():
        member.stop()
        cluster.remove(member)
        member.wipe()
        for other in cluster:
            other.call('Maintenance/Defragment')
        member.id = (
            cluster.leader()
            .call('Cluster/MemberAdd', peerURLs=[member.peer_url])
            .member.ID
        )
        member.initial_state = 'existing'
        cluster.members.append(member)
        member.start()
        cluster.wait(
            lambda: cluster[0].ask(
                'SELECT count(*) FROM members WHERE has_vote'
            )
            == [['3']],
            'the vote',
        )

    TAP.equal(
        load.failures_during(join),
        [],
        'no call fails while a member of format %d is replaced' % member.newest,
    )
    TAP.like(
        member.log_text(),
        'fetched a snapshot',
        'the new member has fetched a snapshot from the other release',
    )


problem = goclient.build()
if not TAP.ok(not problem, 'the Go client program builds', problem):
    TAP.done()
cluster = Cluster(
    3,
    releases.ARGS
    + ['--snapshot-catchup-entries=100', '--corrupt-check-time=2s'],
    peer_tls=True,
    kind=releases.RealUpgradable,
).start()
cluster.enable_auth()
TAP.equal(
    cluster[0].ask('SELECT newest_format FROM members WHERE is_this'),
    [[str(OLD)]],
    'the cluster runs the old release',
)
TAP.contains(
    cluster[0].tool('claviger', '--version')[1],
    releases.PREVIOUS_COMMIT[:7],
    'the old release was built from its own commit',
)
add_teams()
first_token = cluster[0].login('b0', 'b')
endpoints = [member.endpoint for member in cluster]
ctl = etcdctl.Ctl(cluster[0], ['--user', 'a0:a'])
watch = ctl.start(
    '--endpoints', ','.join(endpoints), 'watch', 'k0', '--rev', '1'
)
keep_alive = ctl.start(
    '--endpoints', ','.join(endpoints), 'lease', 'keep-alive', str(LEASE)
)
load = goclient.Load(endpoints, ROOT_PASSWORD, WRITERS)

m1, m2, m3 = cluster
switch(m1, NEW)
cluster.move_leader(m1)
kill_leader()
replace(m1)
switch(m2, NEW)
TAP.like(
    m2.ask('FINALIZE UPGRADE'),
    m3.name,
    'the old member prevents FINALIZE UPGRADE',
)
replace(m3)
cluster.move_leader(m3)
kill_leader()
switch(m3, NEW)
for release in OLD, NEW:
    for member in m1, m2, m3:
        switch(member, release)
TAP.equal(
    [member.marker() for member in cluster],
    [OLD] * 3,
    'the old format is still in force',
)
TAP.equal(
    load.failures_during(lambda: m2.console().ask('FINALIZE UPGRADE')),
    [],
    'no call fails at FINALIZE UPGRADE',
)
TAP.is_empty(
    access_problems(), 'tokens and revocations are valid at all members'
)
load.end()

cluster.wait_applied()
TAP.equal(
    [(member.in_force(), member.marker()) for member in cluster],
    [(NEW, NEW)] * 3,
    'all members have the new format',
)
TAP.ok(catchup.are_equal(cluster), 'the members have the same state')
TAP.is_empty(
    load.lost_or_repeated(lambda key: m1.get(key).decode()),
    'none of %d puts is lost or applied twice' % sum(map(len, load.results)),
)
TAP.equal(
    [
        outcome(lambda: member.get('k0', token=first_token))
        for member in cluster
    ],
    [None] * 3,
    'a token of the old release is still valid',
)
written = [
    value
    for value, in m1.ask(
        "SELECT value FROM history WHERE key = 'k0' ORDER BY revision"
    )
]
watch.wait_for('\n%s\n' % written[-1])
TAP.ok(
    [line for line in watch.lines() if line.startswith('0/')] == written,
    'the watch has seen each of %d writes once' % len(written),
)
TAP.ok(
    keep_alive.process.poll() is None and m1.get('/team0/leased') == b'x',
    'the lease has been kept alive',
    keep_alive.text()[-1000:],
)
ctl.stop()
TAP.ok(
    all(
        m1.ask(query) == m2.ask(query) == m3.ask(query)
        and len(m1.ask(query)) > 100
        for query in TABLES
    ),
    'the members have the same users and permissions',
)
TAP.ok(
    claviger.wait_until(
        lambda: m1.ask('SELECT DISTINCT result FROM corruption_checks')
        == [['equal']],
        60,
    ),
    'the corruption check finds the same state on all members',
)
TAP.unlike(
    ''.join(open(member.log).read() for member in cluster),
    'differs from the majority|has no majority|PANIC',
    'no corruption check has ever found a difference',
)

m1.stop()
m1.newest = OLD
m1.launch()
TAP.ok(
    m1.wait_exit() != 0 and 'newer than this release supports' in m1.log_text(),
    'the old release refuses the finalized directory',
    m1.log_text(),
)
TAP.done()
