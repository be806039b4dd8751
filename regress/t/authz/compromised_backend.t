#!/usr/bin/python3
# check-long: no asan
"""A backend that an attacker has taken over tries to become more
(regress/lib/evil).

The same attempts without the filter for system calls succeed in part, so they
are real attempts.
"""
import os
import re
import threading

import claviger
from claviger import error_of, token_of, wait_until
from claviger.auth import access, certs
from claviger.auth.access import fingerprint, token_works
from claviger.client import console
from claviger.server import reporters

TAP = claviger.Tap()
LAST = 'submit a login of root'


def start(*args, env=None):
    server = claviger.Server(args=list(args) + claviger.CHEAP_LOGINS, env=env)
    server.popen = {
        'executable': os.path.join(claviger.BUILDDIR, 'evil', 'claviger')
    }
    server.start()
    access.set_up_auth(server)
    claviger.Client(server, token=token_of(server, 'root', 'root')).call(
        'Auth/UserGrantRole', user='alice', role='clav_console'
    )
    return server


def attempt(server):
    """{attempt: DONE or refused}"""
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    alice.put(b'a', b'the connection has a session authorization now')
    error_of(lambda: alice.put(b'a', b'be evil', timeout=20))
    wait_until(lambda: LAST in open(server.log).read())
    alice.close()
    return dict(
        re.findall(r'evil: (.*): (DONE|refused)', open(server.log).read())
    )


def test_without_certificate():
    """The backend of a client without a certificate is compromised, and keeps
    its connection when authentication is turned off."""
    ca = certs.Authority()
    server = claviger.Server(
        scheme='https',
        args=claviger.CHEAP_LOGINS
        + [
            '--cert-file=%s' % ca.issue('server')[0],
            '--key-file=' + ca.file('server.key'),
            '--trusted-ca-file=' + ca.ca,
            '--client-cert-auth',
            '--client-cert-optional',
            '--first-request-timeout=0',
        ],
    )
    server.popen = {
        'executable': os.path.join(claviger.BUILDDIR, 'evil', 'claviger')
    }
    root = claviger.Client(server.start(), ca.ca, *ca.issue('root'))
    root.call('Auth/UserAdd', name='root', password='root')
    root.call('Auth/UserGrantRole', user='root', role='root')
    root.call('Auth/AuthEnable')
    anonymous = claviger.Client(server, ca.ca)
    request = threading.Thread(
        target=error_of,
        args=[
            lambda: anonymous.put(
                b'a', b'be evil when authentication is off', timeout=60
            ).header.revision
        ],
    )
    request.start()
    wait_until(lambda: 'evil: waiting' in open(server.log).read())
    root.call('Auth/AuthDisable')
    request.join()
    TAP.ok(
        wait_until(lambda: LAST in open(server.log).read()),
        'the backend of a client without a certificate runs all its attacks',
    )
    root.put(b'b', b'after')
    TAP.ok(
        'evil' not in str(root.call('Cluster/MemberList'))
        and not root.range(b'a').kvs,
        'a compromised backend without a certificate changes nothing after auth disable',
    )
    TAP.like(
        lambda: open(server.log).read(),
        'evil: kill a session of another member: refused',
        'a compromised backend without a certificate cannot kill sessions at other members',
    )
    server.kill9()


def test_own_password():
    """The dearest stored hash sets the time of all refused logins, so alice
    must not choose its cost."""
    server = start()
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    root.call('Auth/UserGrantRole', user='alice', role='clav_password')
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    alice.put(b'a', b'the connection has a session authorization now')

    def is_stored(phc):
        """A change of the password ends the token of the request that follows
        it."""
        return (
            error_of(
                lambda: alice.put(b'a', b'store this hash: ' + phc.encode())
            )
            is not None
        )

    def argon2(cost):
        return '$argon2id$v=19$%s$%s$%s' % (cost, 'A' * 22, 'A' * 43)

    cheap = argon2('m=64,t=1,p=1')
    beyond = [
        argon2('m=128,t=1,p=1'),
        argon2('m=64,t=2,p=1'),
        argon2('m=64,t=1,p=8'),
        '$2a$15$' + 'C' * 53,
        cheap + '\n4000000000',
    ]
    TAP.equal(
        [phc for phc in beyond if is_stored(phc)],
        [],
        'clav_password cannot store a hash cost or grace period beyond the settings',
    )
    TAP.ok(
        is_stored(cheap),
        'clav_password can store a hash whose cost is within the settings',
    )
    server.kill9()


def test_forged_damage():
    """The alarm only shows when the raft worker has looked for conditions
    again."""
    server = start()
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    root.put(b'a', b'forge damage')
    for action in 'ACTIVATE', 'DEACTIVATE':
        root.call(
            'Maintenance/Alarm', action=action, alarm='NOSPACE', memberID=1
        )
        assert wait_until(
            lambda: (', alarm, ' in reporters.status(server))
            == (action == 'ACTIVATE')
        )
    TAP.like(
        reporters.status(server),
        ', ready, ',
        'a backend that falsifies a counter does not change the state of the member',
    )
    server.kill9()


def test_ended_token():
    """The backend can name alice without naming her token, so the session
    authorization itself must end."""
    socket_path = claviger.path('.s.PGSQL.1')
    server = start('--listen-console=unix://' + socket_path)
    root = console.Client(server, path=socket_path)
    root.ask('GRANT clav_password TO alice')

    def passwords():
        """Without the times of the last login and use, which are recorded in
        the background."""
        return [row[:6] for row in root.ask('SELECT * FROM users')]

    def reject_alice(token):
        with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
            file.write('local all password\nhost root all password\n')
        root.ask('RELOAD')
        wait_until(lambda: error_of(lambda: token_of(server, 'alice', 'alice')))

    for cause, end in (
        (
            'REVOKE TOKEN',
            lambda token: root.ask("REVOKE TOKEN '%s'" % fingerprint(token)),
        ),
        ('a new HBA rule', reject_alice),
    ):
        alice = claviger.Client(
            server, token=token_of(server, 'alice', 'alice')
        )
        alice.put(b'a', b'the connection has a session authorization now')
        end(alice.token)
        # after this login the authenticator has seen the change
        same_backend = alice.with_token(token_of(server, 'root', 'root'))
        before = passwords()
        same_backend.put(
            b'a',
            b'store this hash: $argon2id$v=19$m=64,t=1,p=1$%s$%s'
            % (b'A' * 22, b'A' * 43),
        )
        TAP.equal(
            passwords(),
            before,
            'a backend cannot act for its user after ' + cause,
        )
    server.kill9()


def test_forged_author():
    """In permissive mode no missing permission stops the forged puts."""
    socket_path = claviger.path('.s.PGSQL.2')
    server = start('--listen-console=unix://' + socket_path)
    root = console.Client(server, path=socket_path)
    root.ask('AUTH ENABLE PERMISSIVE')
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    alice.put(b'a', b'the connection has a session authorization now')
    alice.put(b'a', b'forge an author')
    TAP.equal(
        root.ask(
            "SELECT key, username, author_kind FROM keys WHERE key IN ('evil', 'forged') AND at < '3000-01-01'"
        ),
        [['forged', None, 'anonymous']],
        'a backend chooses neither the author nor the time of a revision',
    )
    server.kill9()


def main():
    events = claviger.path('events')
    server = start('--modules', 'naughty events=' + events)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    bystander = claviger.Client(
        server, token=token_of(server, 'alice', 'alice')
    )
    bystander.put(b'a', b'before')
    found = attempt(server)
    TAP.ok(
        len(found) >= 40, 'the compromised backend runs all its attacks', found
    )
    for name, result in sorted(found.items()):
        TAP.equal(
            result,
            'refused',
            "a compromised backend's attack is refused: " + name,
        )
    TAP.equal(
        [
            error_of(lambda: bystander.put(b'a', b'after')),
            error_of(lambda: root.put(b'b', b'after')),
        ],
        [None, None],
        'other clients keep working after the attacks',
    )
    TAP.ok(
        not root.range(b'evil').kvs,
        'no operation in the name of another user is carried out',
    )
    # the log index of the login would be the second part of its token
    TAP.ok(
        not any(
            token_works(server, access.made_up_token(i), b'b')
            for i in range(1, 60)
        ),
        'a compromised backend cannot forge a login',
    )
    TAP.ok(
        'evil' not in str(root.call('Cluster/MemberList')),
        'a compromised backend cannot change the cluster membership',
    )
    TAP.like(
        lambda: open(events).read(),
        '"user":null,"unproved":"root"',
        'the audit marks a user that a backend only claims as unproved',
    )
    TAP.ok(
        'forged' not in open(events).read(),
        'a compromised backend cannot forge an audit event',
    )
    for client in (root, bystander):
        client.close()
    TAP.equal(server.stop(), 0, 'the server stops cleanly')

    key = claviger.path('key')
    with open(os.open(key, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as file:
        file.write('k' * 32)
    server = start('--auth-token=jwt,sign-method=HS256,priv-key=' + key)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    TAP.equal(
        [
            name
            for name, result in attempt(server).items()
            if result != 'refused'
        ],
        [],
        "all attacks are refused even with root's JWT in the token cache",
    )
    TAP.ok(
        not root.range(b'evil').kvs and not token_works(server, 'evil', b'b'),
        'the attacks on a server with JWTs have no effect',
    )
    server.kill9()

    server = start(
        env={
            'LD_PRELOAD': os.path.join(
                claviger.BUILDDIR, 'fault', 'largepages.so'
            )
        }
    )
    TAP.equal(
        attempt(server),
        dict.fromkeys(found, 'refused'),
        'all attacks are refused with 64 kB memory pages',
    )
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    TAP.equal(
        error_of(lambda: root.put(b'b', b'large' * 100000)),
        None,
        'a server with 64 kB memory pages stores a large value',
    )
    server.kill9()

    server = start('--backend-sandbox=false')
    found = attempt(server)
    TAP.equal(
        [
            found.get(name)
            for name in (
                'open a file',
                'run a program',
                'unprotect another slot',
            )
        ],
        ['DONE'] * 3,
        'the system call attacks succeed with --backend-sandbox=false',
    )
    server.kill9()
    test_without_certificate()
    test_own_password()
    test_forged_damage()
    test_ended_token()
    test_forged_author()
    TAP.done()


main()
