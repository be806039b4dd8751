#!/usr/bin/python3
"""The suggested role is enough for what kube-apiserver, Vault and CoreDNS do
later, and no wider than their directories.

The calls were recorded from the real programs:
`least_privilege --record` in t/clients ran each on three members with the
module audit_log, and wrote the distinct calls into regress/data/traces.  Here
all three share a cluster.
"""

import claviger
from claviger import Cluster, Stream, pb
from claviger.auth import access, calltrace, leastprivilege

TAP = claviger.Tap()


class Application:
    """Sends the calls of a trace to the members in turn."""

    def __init__(self, cluster, user):
        self.cluster, self.user, self.trace = (
            cluster,
            user,
            calltrace.read(user),
        )
        leastprivilege.ask(
            cluster[0], "CREATE USER %s PASSWORD 'secret'" % user
        )
        self.token = cluster[0].login(user, 'secret')
        self.lease = (
            cluster[0].call('Lease/LeaseGrant', token=self.token, TTL=3600).ID
        )
        self.streams = {}

    def replay(self, part, methods=None):
        """Returns the calls that fail."""
        failures = []
        for n, call in enumerate(self.trace[part]):
            if methods is None or call[0] in methods:
                error = access.outcome(
                    lambda: self.send(self.cluster[n % 3], *call)
                )
                failures += ['%s: %s' % (call, error)] * bool(error)
        return failures

    def send(self, member, method, accesses, has_lease):
        reads, writes = (
            [keys for access, keys in accesses if letter in access]
            for letter in 'rw'
        )
        puts = [
            dict(key=keys['key'], lease=self.lease * has_lease)
            for keys in writes
        ]
        if method == 'Watch/Watch':
            return self.watch(member, *reads)
        if method == 'Lease/LeaseKeepAlive':
            return access.renew(member, self.token, self.lease)
        fields = {
            'KV/Range': lambda: reads[0],
            'KV/Put': lambda: puts[0],
            'KV/DeleteRange': lambda: writes[0],
            'KV/Txn': lambda: dict(
                success=[dict(request_range=keys) for keys in reads]
                + [dict(request_put=put) for put in puts]
            ),
            'KV/Compact': lambda: dict(
                revision=member.put('tick', '').header.revision
            ),
            'Lease/LeaseGrant': lambda: dict(TTL=3600),
        }.get(method, dict)()
        member.call(method, token=self.token, **fields)

    def watch(self, member, keys):
        if member not in self.streams:
            self.streams[member] = Stream(
                claviger.Client(member, token=self.token)
            )
        stream = self.streams[member]
        stream.send(create_request=pb.WatchCreateRequest(**keys))
        answer = next(
            answer
            for answer in iter(stream.get, None)
            if answer.created or answer.canceled
        )
        if answer.canceled:
            raise access.Refusal(answer.cancel_reason)


def main():
    cluster = Cluster(
        3, ['--heartbeat-interval=50', '--election-timeout=500'], console=True
    ).start()
    leastprivilege.begin_permissive(cluster)
    kube, _, _ = applications = [
        Application(cluster, user) for user in ('kube', 'vault', 'coredns')
    ]
    for application in applications:
        TAP.is_empty(
            application.replay('before'),
            application.user + ': no call fails in permissive mode',
        )
    TAP.equal(
        cluster[0].console().error('AUTH ENABLE'),
        '55000',
        'without roles, AUTH ENABLE is refused',
    )

    for member in cluster:
        member.restart()
        cluster.leader()
    for application in applications:
        leastprivilege.grant_suggested(TAP, cluster, application.user)
    kube.streams = {}
    TAP.is_empty(
        kube.replay('before', ['Watch/Watch']),
        'kube: watches can be opened again after a rolling restart',
    )
    watches = leastprivilege.watches(cluster, 'kube')
    # the other members serve this query, and must not take it for a client
    # without a user
    leastprivilege.ask(cluster[0], 'TABLE sessions')
    leastprivilege.enable(TAP, cluster)

    for application in applications:
        failures = application.replay('after')
        print(
            '# %s: the preselected role refuses %d of %d later calls'
            % (application.user, len(failures), len(application.trace['after']))
        )
        if application.user in leastprivilege.CHOICES:
            leastprivilege.choose_wider(TAP, cluster, application.user)
            failures = application.replay('after')
        TAP.is_empty(
            failures,
            application.user + ': no later call fails under the suggested role',
        )
    TAP.ok(
        len(watches) > 50
        and watches <= leastprivilege.watches(cluster, 'kube'),
        'kube: watches continue across AUTH ENABLE',
    )
    TAP.equal(
        [
            row
            for row in leastprivilege.refusals(cluster)
            if row[0] not in leastprivilege.CHOICES
        ],
        [],
        'no request is denied under the preselected roles of the applications that write',
    )
    TAP.equal(
        access.outcome(
            lambda: cluster[0].get('/vault/core/mounts', token=kube.token)
        ),
        access.DENIED,
        "one application cannot read another's keys",
    )
    # the second part has so many keys that the record merges them
    leastprivilege.ask(
        cluster[0], 'REVOKE kube_role FROM kube; GRANT root TO kube'
    )
    leastprivilege.grant_suggested(TAP, cluster, 'kube')


main()
TAP.done()
