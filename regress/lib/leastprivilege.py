"""The way from no authentication to the suggested roles, as an operator goes it at the console.

The members are those of clusterauth.py.
"""
import claviger
import console
from cluster import ROOT_PASSWORD

# what a careful person would grant, beside the user's own role
GRANTS = {
    'kube': ["GRANT READWRITE ON PREFIX '/registry/' TO kube_role", "GRANT READWRITE ON KEY 'compact_rev_key' TO kube_role",
             'GRANT clav_compact TO kube'],
    'vault': ["GRANT READWRITE ON PREFIX '/vault/' TO vault_role"],
    'coredns': ["GRANT READ ON PREFIX '/skydns/org/example/' TO coredns_role"],
    'patroni': ["GRANT READWRITE ON PREFIX '/service/demo/' TO patroni_role"],
}
# CoreDNS was only asked about one zone.  The operator knows that it serves others, and accepts the offer.
OFFERS = {'coredns': "GRANT READ ON PREFIX '/skydns/' TO coredns_role"}


def ask(member, statement):
    client = member.console()
    try:
        return client.ask(statement)
    finally:
        client.close()


def begin_permissive(cluster):
    """From now on Member.call() acts as root, so the test itself is no anonymous client."""
    ask(cluster[0], "CREATE USER root PASSWORD '%s' IN ROLE root; AUTH ENABLE PERMISSIVE" % ROOT_PASSWORD)
    cluster.token = cluster[0].login('root', ROOT_PASSWORD)


def grant_suggested(tap, cluster, user):
    """Check the suggestion at each member, and run it twice."""
    def suggestions():
        return [[row for row, in ask(member, 'SUGGEST ROLE FOR USER ' + user)] for member in cluster]

    def common():
        """The evidence changes while an application works, so this may need several attempts."""
        first, *others = suggestions()
        return all(other == first for other in others) and first

    rows = claviger.wait_until(common, 60)
    tap.ok(rows, user + ': each member gives the same suggestion', rows or suggestions())
    script = '\n'.join(rows or [])
    print('# ' + script.replace('\n', '\n# '))
    grants = [row.split(';')[0] for row in rows or [] if row.startswith('GRANT')]
    tap.equal(sorted(grants), sorted(GRANTS[user] + ['GRANT %s_role TO %s' % (user, user)]),
              user + ': SUGGEST ROLE proposes exactly the expected grants')
    tap.equal([console.sqlstate(lambda: ask(member, script)) for member in (cluster[0], cluster[-1])], [None, None],
              user + ': the suggested statements can be run twice')
    if user in OFFERS:
        tap.ok('\n-- %s;' % OFFERS[user] in script, user + ': SUGGEST ROLE offers a wider grant as a comment')
        ask(cluster[0], OFFERS[user])


def enable(tap, cluster):
    return tap.ok(console.sqlstate(lambda: ask(cluster[0], 'AUTH ENABLE')) is None,
                  'AUTH ENABLE succeeds without FORCE after the suggested grants',
                  ask(cluster[0], 'EXPLAIN AUTH ENABLE'))


def refusals(cluster):
    return ask(cluster[0], 'SELECT username, rpc, keys, reason FROM denials WHERE enforced')


def watches(cluster, user):
    """A watch that has ended and begun again is another element of the set."""
    return set(map(tuple, ask(cluster[0], "SELECT member, pid, keys, since FROM watches WHERE username = '%s'" % user)))
