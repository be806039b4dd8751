"""The way from no authentication to the suggested roles, as an operator goes it
at the console.

The members need a console.
"""

import claviger
from claviger import ROOT_PASSWORD
from claviger.client import console

# what a careful person would grant, beside the user's own role
GRANTS = {
    'kube': [
        "GRANT READWRITE ON PREFIX '/registry/' TO kube_role",
        "GRANT READWRITE ON KEY 'compact_rev_key' TO kube_role",
        'GRANT clav_compact TO kube',
    ],
    'vault': ["GRANT READWRITE ON PREFIX '/vault/' TO vault_role"],
    'coredns': [
        'GRANT READ ON %s TO coredns_role' % keys % name
        for name in ('ns', 'permissive')
        for keys in (
            "KEY '/skydns/org/example/%s'",
            "PREFIX '/skydns/org/example/%s/'",
        )
    ],
    'patroni': ["GRANT READWRITE ON PREFIX '/service/demo/' TO patroni_role"],
}
# CoreDNS only reads, and was asked about two names.  The operator knows that it
# serves others, and chooses a directory.
CHOICES = {'coredns': ['READ', "PREFIX '/skydns/'"]}


def ask(member, statement):
    client = member.console()
    try:
        return client.ask(statement)
    finally:
        client.close()


def begin_permissive(cluster):
    """From now on Member.call() acts as root, so the test itself is no
    anonymous client."""
    ask(
        cluster[0],
        "CREATE USER root PASSWORD '%s' IN ROLE root; AUTH ENABLE PERMISSIVE"
        % ROOT_PASSWORD,
    )
    cluster.token = cluster[0].login('root', ROOT_PASSWORD)


def grant_suggested(tap, cluster, user):
    """Check the suggestion at each member, and run it twice."""

    def suggestions():
        return [
            [row for row, in ask(member, 'SUGGEST ROLE FOR USER ' + user)]
            for member in cluster
        ]

    def common():
        """The evidence changes while an application works, so this may need
        several attempts."""
        first, *others = suggestions()
        return all(other == first for other in others) and first

    rows = claviger.wait_until(common, 60)
    tap.ok(
        rows,
        user + ': each member gives the same suggestion',
        rows or suggestions(),
    )
    script = '\n'.join(rows or [])
    print('# ' + script.replace('\n', '\n# '))
    grants = [
        row.split(';')[0] for row in rows or [] if row.startswith('GRANT')
    ]
    tap.equal(
        sorted(grants),
        sorted(GRANTS[user] + ['GRANT %s_role TO %s' % (user, user)]),
        user + ': SUGGEST ROLE proposes exactly the expected grants',
    )
    tap.equal(
        [
            console.sqlstate(lambda: ask(member, script))
            for member in (cluster[0], cluster[-1])
        ],
        [None, None],
        user + ': the suggested statements can be run twice',
    )


def choose_wider(tap, cluster, user):
    """Grant the candidate that the operator prefers to the preselected ones, if
    there is one."""
    if user in CHOICES:
        tap.ok(
            CHOICES[user]
            in [
                list(row[2:4])
                for row in ask(cluster[0], 'SUGGEST GRANTS FOR USER ' + user)
            ],
            user
            + ': SUGGEST GRANTS offers the directory that the application needs',
        )
        ask(cluster[0], 'GRANT %s ON %s TO %s_role' % (*CHOICES[user], user))


def enable(tap, cluster):
    return tap.ok(
        console.sqlstate(lambda: ask(cluster[0], 'AUTH ENABLE')) is None,
        'AUTH ENABLE succeeds without FORCE after the suggested grants',
        ask(cluster[0], 'EXPLAIN AUTH ENABLE'),
    )


def refusals(cluster):
    return ask(
        cluster[0],
        'SELECT username, rpc, keys, reason FROM denials WHERE enforced',
    )


def watches(cluster, user):
    """A watch that has ended and begun again is another element of the set."""
    return set(
        map(
            tuple,
            ask(
                cluster[0],
                "SELECT member, pid, keys, since FROM watches WHERE username = '%s'"
                % user,
            ),
        )
    )
