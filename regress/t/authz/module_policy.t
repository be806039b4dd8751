#!/usr/bin/python3
"""A module limits what users may do: for tokens and certificates, in
transactions, watches and leases."""
import os

import claviger
from claviger import Stream, error_of, pb
from claviger import reload_settings as reload
from claviger import text_of, token_of, wait_until
from claviger.auth import access
from claviger.auth.access import told

TAP = claviger.Tap()
DENIED = 'etcdserver: permission denied'


def txn_of(client, **ops):
    return client.call('KV/Txn', success=[pb.RequestOp(**ops)])


def check_denials(client, who):
    TAP.equal(
        [
            text_of(lambda: client.range(b'a/open')),
            text_of(lambda: client.put(b'a/open', b'x')),
        ],
        [None, None],
        who + ': access that no module denies is permitted',
    )
    TAP.equal(
        [
            text_of(lambda: client.range(b'a/secret/x')),
            text_of(lambda: client.put(b'a/fixed/x', b'x')),
            text_of(lambda: client.range(b'a/', range_end=b'a0')),
            text_of(
                lambda: client.range(b'a', range_end=b'b', count_only=True)
            ),
            text_of(
                lambda: txn_of(
                    client, request_range=pb.RangeRequest(key=b'a/secret/x')
                )
            ),
            text_of(
                lambda: txn_of(
                    client,
                    request_put=pb.PutRequest(key=b'a/fixed/x', value=b''),
                )
            ),
        ],
        [DENIED] * 6,
        who
        + ': a key that a module denies is refused alone, in a range and in a transaction',
    )
    TAP.equal(
        [
            text_of(lambda: client.range(b'a/fixed/x')),
            text_of(lambda: client.put(b'a/secret/x', b'x')),
        ],
        [None, None],
        who
        + ": a module's denial of reads does not affect writes, and vice versa",
    )


def check_tokens(server):
    token = token_of(server, 'alice', 'alice')
    alice = claviger.Client(server, token=token)
    watch = Stream(alice)
    TAP.ok(
        watch.create(key=b'a/secret/x').created,
        "a watch within the user's role opens before the module is loaded",
    )
    reload(server, modules='"naughty"')
    TAP.like(
        watch.get().cancel_reason,
        'permission denied',
        'loading a module cancels a watch that it denies',
    )
    check_denials(alice, 'alice')
    watch = Stream(alice)
    TAP.ok(
        watch.create(key=b'a/secret/x').canceled,
        'a new watch on a key that a module denies is refused',
    )
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    TAP.equal(
        text_of(lambda: root.range(b'a/secret/x')),
        DENIED,
        "a module's denial also applies to root",
    )
    root.call('Auth/UserAdd', name='barred', password='barred')
    root.call('Auth/UserGrantRole', user='barred', role='r')
    barred = claviger.Client(server, token=token_of(server, 'barred', 'barred'))
    TAP.equal(
        [
            text_of(lambda: barred.range(b'a')),
            text_of(lambda: barred.put(b'a', b'x')),
        ],
        [DENIED, DENIED],
        'a user whom a module refuses entirely can neither read nor write',
    )

    lease = root.call('Lease/LeaseGrant', TTL=100).ID
    root.put(b'a/secret/leased', lease=lease)
    TAP.equal(
        text_of(
            lambda: alice.call('Lease/LeaseTimeToLive', ID=lease, keys=True)
        ),
        DENIED,
        "LeaseTimeToLive is denied if a module denies one of the lease's keys",
    )

    root.call('Auth/UserAdd', name='backup', password='backup')
    root.call('Auth/UserGrantRole', user='backup', role='clav_snapshot')
    backup = claviger.Client(server, token=token_of(server, 'backup', 'backup'))
    TAP.equal(
        [
            text_of(lambda: c.stream('Maintenance/Snapshot'))
            for c in (backup, root)
        ],
        [DENIED, DENIED],
        'Snapshot is denied if a module denies any key',
    )

    reload(server, modules='"naughty"', rbac='false')
    # clav_ctl does not wait for the authenticator
    wait_until(lambda: text_of(lambda: alice.put(b'a/open', b'x')) == DENIED)
    TAP.equal(
        [
            text_of(lambda: alice.range(b'a/open')),
            text_of(lambda: alice.put(b'a/open', b'x')),
            text_of(lambda: alice.range(b'zz')),
            text_of(lambda: alice.range(b'a/secret/x')),
        ],
        [None, DENIED, None, DENIED],
        'with rbac=false, a user has only the access that the module allows',
    )
    TAP.equal(
        text_of(lambda: root.put(b'a/open', b'x')),
        None,
        'with rbac=false, root can still write',
    )
    reload(server)
    wait_until(lambda: text_of(lambda: alice.range(b'a/secret/x')) is None)
    TAP.equal(
        [
            text_of(lambda: alice.range(b'a/secret/x')),
            text_of(lambda: alice.put(b'a/fixed/x', b'x')),
        ],
        [None, None],
        'unloading a module lifts its denials',
    )


def check_certificates():
    directory = claviger.path('certificates')
    os.mkdir(directory)
    ca = claviger.make_certificates(directory, 'root', 'alice')
    file = lambda name: os.path.join(directory, name)
    server = claviger.Server(
        scheme='https',
        args=claviger.CHEAP_LOGINS
        + [
            '--cert-file',
            file('server.crt'),
            '--key-file',
            file('server.key'),
            '--trusted-ca-file',
            ca,
            '--client-cert-auth',
            '--modules',
            'naughty',
        ],
    ).start()
    client = lambda cn: claviger.Client(
        server, ca, file(cn + '.crt'), file(cn + '.key')
    )
    root = client('root')
    for name in ('root', 'r'):
        root.call('Auth/RoleAdd', name=name)
    root.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=claviger.authpb.Permission(permType=2, key=b'a', range_end=b'b'),
    )
    for name, role in (('root', 'root'), ('alice', 'r')):
        root.call(
            'Auth/UserAdd',
            name=name,
            options=claviger.authpb.UserAddOptions(no_password=True),
        )
        root.call('Auth/UserGrantRole', user=name, role=role)
    root.call('Auth/AuthEnable')
    alice = client('alice')
    check_denials(alice, 'a certificate')
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as rules:
        rules.write('hostssl all all cert\n')
    reload(server)
    watch = Stream(client('alice'))
    watch.create(key=b'a/open')
    reload(server)
    client('alice').put(b'a/open', b'later')
    TAP.equal(
        told(watch),
        'later',
        "a certificate's watch continues after a reload that changes nothing",
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


def check_everything():
    """Who is denied everything cannot get around that as an administrator."""
    rules = claviger.path('rules')
    with open(rules, 'w') as file:
        file.write('deny read everything for user root unless address local\n')
    server = claviger.Server(args=claviger.CHEAP_LOGINS).start()
    access.set_up_auth(server)
    reload(server, modules='"abac file=%s"' % rules)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    TAP.equal(
        [
            text_of(lambda: root.call('Auth/AuthDisable')),
            text_of(lambda: root.call('Auth/UserAdd', name='x', password='x')),
            text_of(
                lambda: root.call(
                    'Auth/UserChangePassword', name='alice', password='x'
                )
            ),
        ],
        [DENIED] * 3,
        'root cannot administer the server if a module denies it everything',
    )
    server.kill9()


def check_many():
    """New rules reach all tokens at once, also if they are more than a module's
    queue takes."""
    rules = claviger.path('many')
    with open(rules, 'w') as file:
        file.write('# none\n')
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS + ['--module-processes=1']
    ).start()
    access.set_up_auth(server)
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write('host root all password\nhost all all naughty\n')
    reload(server, modules='"abac file=%s"' % rules)
    clients = [claviger.Client(server) for _ in range(40)]
    for i, client in enumerate(clients):
        for k in range(32):
            client.token = 'naughty-token-of-%d-%d' % (i, k)
            client.range(b'a')
    watches = [Stream(client) for client in clients]
    TAP.ok(
        all(watch.create(key=b'a').created for watch in watches),
        'a connection that has used 32 module tokens can still create a watch',
    )
    with open(rules + '.new', 'w') as file:
        file.write('deny read everything for all\n')
    os.rename(rules + '.new', rules)
    TAP.ok(
        all(
            'permission denied' in watch.get().cancel_reason
            for watch in watches
        ),
        'all watches are cancelled after the abac rules change to deny everything',
    )
    server.kill9()


def check_huge_policy():
    """The ranges that a module denies do not fit into a session authorization."""
    rules = claviger.path('huge')
    with open(rules, 'w') as file:
        file.writelines(
            'deny read key a/%0100d for user alice\n' % i for i in range(15)
        )
    with open(rules + '2', 'w') as file:
        file.writelines(
            'deny write key a/%0100d for user alice\n' % i for i in range(15)
        )
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS
        + ['--modules=abac file=%s; abac file=%s2' % (rules, rules)]
    ).start()
    access.set_up_auth(server)
    TAP.equal(
        text_of(
            lambda: claviger.Client(
                server, token=token_of(server, 'alice', 'alice')
            ).range(b'a')
        ),
        DENIED,
        'a user whose policy is too large has no access',
    )
    server.kill9()


def check_huge_request():
    """The names of a user's roles do not fit into a packet for the module."""
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS + ['--modules=naughty']
    ).start()
    access.set_up_auth(server)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    for role in ('%d%s' % (i, 'r' * 1000) for i in range(66)):
        root.call('Auth/RoleAdd', name=role)
        root.call('Auth/UserGrantRole', user='alice', role=role)
    position = os.path.getsize(server.log)
    TAP.equal(
        text_of(
            lambda: claviger.Client(
                server, token=token_of(server, 'alice', 'alice')
            ).range(b'a')
        ),
        'claviger: the credentials could not be checked, try again',
        'a user with 66 kB of role names has no access',
    )
    log = server.log_since(position)
    TAP.ok(
        'too large' in log and 'killing' not in log and 'killed' not in log,
        'an oversized request to a module is logged, and the module is not killed',
        log,
    )
    server.kill9()


def main():
    server = claviger.Server(args=claviger.CHEAP_LOGINS).start()
    access.set_up_auth(server)
    check_tokens(server)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    server.start()
    TAP.ok(
        wait_until(
            lambda: error_of(lambda: token_of(server, 'alice', 'alice')) is None
        ),
        "the server restarts from a log whose entries were written under a module's policy",
    )
    server.stop()
    check_certificates()
    check_everything()
    check_huge_policy()
    check_many()
    check_huge_request()
    TAP.done()


main()
