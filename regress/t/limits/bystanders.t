#!/usr/bin/python3
# access checks
"""When a table that all users share is full, users who have not filled it are
still served (doc/internals/design/shared-resources.md)."""
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger import Stream, pb
from claviger.client import console

TAP = claviger.Tap()
QUOTA = 1024000
ALL_LEASES = QUOTA // 8 // 256
# more than the log of READ permissions holds
MANY_ROLES = ', '.join('r%d' % i for i in range(8200))


def log_in(server, name):
    client = claviger.Client(server)
    request = pb.AuthenticateRequest(name=name, password=name)
    client.token = client.call('Auth/Authenticate', request).token
    return client


def grant_lease(client):
    """Returns the text of the error, or None."""
    return claviger.text_of(lambda: client.call('Lease/LeaseGrant', TTL=9000))


def test_large_revocation(server, admin):
    admin.ask(
        "CREATE ROLE %s; GRANT READ ON PREFIX '/app/' TO %s; CREATE USER loser PASSWORD 'loser' IN ROLE r0"
        % (MANY_ROLES, MANY_ROLES)
    )
    root = log_in(server, 'root')
    watches = {
        name: Stream(log_in(server, name)) for name in ('ann', 'root', 'loser')
    }
    assert all(
        watch.create(key=b'/app/k').created for watch in watches.values()
    )
    root.put(b'/app/a')
    root.put(b'/app/b')
    session = console.Client(server, 'ann')
    session.ask('BEGIN; DECLARE c CURSOR FOR SELECT key FROM keys')
    session.ask('FETCH 1 FROM c')

    admin.ask("REVOKE READ ON PREFIX '/app/' FROM %s" % MANY_ROLES)
    root.put(b'/app/k')
    answers = {name: watch.get() for name, watch in watches.items()}
    TAP.equal(
        [
            (len(answers[name].events), answers[name].cancel_reason)
            for name in ('ann', 'root')
        ],
        [(1, '')] * 2,
        'a revocation from thousands of roles does not cancel the watches of users without these roles',
    )
    TAP.like(
        answers['loser'].cancel_reason,
        'permission denied',
        'a revocation from thousands of roles cancels the watch of a user who needs one of them',
    )
    TAP.equal(
        session.error('FETCH 1 FROM c'),
        None,
        'a revocation from thousands of roles does not close the cursor of a user without these roles',
    )
    for watch in watches.values():
        watch.close()


def test_leaked_leases(server, admin):
    held = []
    for name in ('leak%d' % i for i in range(5)):
        admin.ask("CREATE USER %s PASSWORD '%s'" % (name, name))
        client = log_in(server, name)
        with ThreadPoolExecutor(4) as pool:
            held.append(
                list(
                    pool.map(grant_lease, [client] * (ALL_LEASES // 4 + 1))
                ).count(None)
            )
    TAP.equal(
        held[:3],
        [ALL_LEASES // 4] * 3,
        'three users can each hold the default maximum of leases',
    )
    TAP.equal(
        [grant_lease(log_in(server, name)) for name in ('ann', 'root')],
        [None, None],
        'other users still get leases after five users have taken all that they can',
    )


def main():
    server = claviger.Server(
        claviger.CHEAP_LOGINS + ['--quota-backend-bytes=%d' % QUOTA],
        console=True,
    ).start()
    admin = console.Client(server, path=server.socket_path)
    admin.ask(
        "CREATE USER root PASSWORD 'root' IN ROLE root; CREATE ROLE app; GRANT READ ON PREFIX '/app/' TO app;"
        "CREATE USER ann PASSWORD 'ann' IN ROLE app, clav_console; AUTH ENABLE"
    )
    admin = console.Client(server)
    test_large_revocation(server, admin)
    test_leaked_leases(server, admin)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
