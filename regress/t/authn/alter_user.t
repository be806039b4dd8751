#!/usr/bin/python3
# check-long: run LONG=1
"""Retained passwords and NOLOGIN, against a model: which passwords, tokens and
watches work, and what the console shows.

LONG=1 adds 1000 random changes.
"""
import collections
import hashlib
import itertools
import os
import random
import subprocess

import claviger
from claviger import Cluster, audit_events, write
from claviger.auth import access, certs
from claviger.auth.access import (
    BAD_LOGIN,
    BAD_TOKEN,
    outcome,
    reads,
    told,
    writes,
)
from claviger.client import console

TAP = claviger.Tap()
JWT = '--auth-token=jwt,sign-method=HS256,ttl=100h,priv-key=' + write(
    'jwt.key', 'a key of the test, and long enough for HS256'
)
ARGS = [
    '--password-grace=3600',
    '--auth-token-ttl=360000',
    '--argon2-memory=64',
]
CHANGES = {
    'grace': "PASSWORD '{}'",
    'retain': "PASSWORD '{}' RETAIN CURRENT PASSWORD",
    'replace': "PASSWORD '{}' DISCARD OLD PASSWORD",
    'discard': 'DISCARD OLD PASSWORD',
    'nologin': 'NOLOGIN',
    'login': 'LOGIN',
}
Login = collections.namedtuple('Login', 'password token watch')


def start(size, *args):
    cluster = Cluster(size, ARGS + list(args), console=True)
    for member in cluster:
        member.set_clock(0)
    cluster.start().enable_auth()
    return cluster


def fingerprint(token):
    return hashlib.sha256(token.rsplit('.', 1)[0].encode()).hexdigest()


def logins(member, user, *passwords):
    return [
        outcome(lambda: member.login(user, password)) for password in passwords
    ]


def program(name):
    return claviger.program(name)


class Model:
    def __init__(self, password):
        self.current, self.old, self.can_login = password, None, True

    def change(self, kind, password):
        """Returns the SQLSTATE of a refusal."""
        if kind == 'retain' and self.old is not None:
            return '55000'
        if kind in ('grace', 'retain', 'replace'):
            self.current, self.old = (
                password,
                None if kind == 'replace' else self.current,
            )
        elif kind == 'discard':
            self.old = None
        elif self.can_login != (kind == 'login'):
            self.can_login, self.old = kind == 'login', None
        return None

    def accepts(self, password):
        return self.can_login and password in (self.current, self.old)


def test_model(name, cluster):
    """Each pair of changes, at one member, with the clients at another.  The
    user's name is too long for a process slot."""
    root, member, user = cluster[0].console(), cluster[-1], 'u' * 70
    root.ask(
        "CREATE USER '%s' PASSWORD 'p' IN ROLE root; CREATE USER '%sa'"
        % (user, user[:-1])
    )
    steps = [
        kind
        for pair in itertools.combinations_with_replacement(CHANGES, 2)
        for kind in (*pair, pair[0], 'login')
    ]
    steps += random.Random(claviger.SEED).choices(
        list(CHANGES), k=claviger.scaled(1000) if claviger.LONG else 0
    )
    model, live, dead = Model('p'), [], []
    for n, kind in enumerate(['login'] + steps):
        candidates = {model.current, model.old} - {None}
        got = {
            'error': root.error(
                "ALTER USER '%s' %s" % (user, CHANGES[kind].format(n))
            )
        }
        want = {'error': model.change(kind, str(n))}
        member.put('k', str(n))
        got['watches'] = [told(login.watch) == str(n) for login in live]
        want['watches'] = [model.accepts(login.password) for login in live]
        for login in [
            login for login in live if not model.accepts(login.password)
        ]:
            live.remove(login)
            dead.append(login)
            login.watch.close()
        for password in candidates | {model.current}:
            got[password], want[password] = logins(member, user, password), [
                None if model.accepts(password) else BAD_LOGIN
            ]
            # one login while the password is current, and one while it is old
            if got[password] == [None] and [
                login.password for login in live
            ].count(password) < 1 + (password == model.old):
                token = member.login(user, password)
                live.append(
                    Login(password, token, access.open_watch(member, token))
                )
        got['writes'] = [
            writes([member], login.token, 'other')[0]
            for login in live + dead[-3:]
        ]
        want['writes'] = [None] * len(live) + [BAD_TOKEN] * len(dead[-3:])
        got['in use'] = dict(
            root.ask(
                "SELECT fingerprint, uses_old_password FROM session_credentials WHERE username = '%s'"
                % user
            )
        )
        want['in use'] = {
            fingerprint(login.token): 'ft'[login.password == model.old]
            for login in live
        }
        got['user'] = root.ask(
            "SELECT can_login, has_old_password FROM users WHERE name = '%s'"
            % user
        )
        want['user'] = [['ft'[model.can_login], 'ft'[model.old is not None]]]
        if got != want:
            print('# after', *steps[:n])
            break
    TAP.equal(
        got,
        want,
        name + ': logins, tokens, watches and tables agree with the model',
    )
    for login in live:
        login.watch.close()


def test_sessions(cluster):
    root, member = cluster[0].console(), cluster[-1]
    old, other = member.add_user('shop'), member.add_user(
        'guest', 'clav_console'
    )
    root.ask(
        "CREATE USER status PASSWORD 'status' IN ROLE clav_console, clav_status"
    )
    writes([member], old)
    writes([member], other)
    query = 'SELECT member FROM sessions WHERE uses_old_password AND id IN (SELECT session FROM session_credentials WHERE username = \'shop\')'
    TAP.equal(
        root.ask(query),
        [],
        'no session is listed as using an old password before the change',
    )
    root.ask(
        "ALTER USER shop PASSWORD 'new' RETAIN CURRENT PASSWORD UNTIL '10 minutes'"
    )
    member.get('k')
    TAP.equal(
        root.ask(query),
        [[member.name]],
        'sessions lists a connection at another member on which any token has an old password',
    )
    TAP.equal(
        [
            cluster[0].ask(
                "SELECT fingerprint FROM session_credentials WHERE username = 'shop'",
                user=user,
                password=user,
            )
            for user in ('guest', 'status')
        ],
        [[], [[None]]],
        'session_credentials hides rows from other users and fingerprints from clav_status',
    )
    listed = "SELECT count(*) FROM session_credentials WHERE username = 'guest'"
    before = root.ask(listed)
    root.ask('ALTER USER guest NOLOGIN')
    member.get('k')
    TAP.equal(
        [before != [['0']], root.ask(listed)],
        [True, [['0']]],
        'session_credentials omits the withdrawn token of an idle connection',
    )
    new = member.login('shop', 'new')
    for each in cluster:
        each.set_clock(700)
    cluster.wait(
        lambda: reads(cluster, old) == [BAD_TOKEN] * len(cluster),
        'the end of UNTIL',
    )
    TAP.equal(
        logins(member, 'shop', 'shop') + reads([member], new) + root.ask(query),
        [BAD_LOGIN, None],
        'after UNTIL the old password is rejected, and tokens of the new one still work',
    )
    TAP.equal(
        root.ask("SELECT fingerprint FROM tokens WHERE username = 'shop'"),
        [[fingerprint(new)]],
        'the tokens of an expired old password are removed from the table tokens',
    )


def test_audit(name, cluster, path):
    member = cluster[0]
    member.add_user('ann', 'clav_console')
    member.ask("ALTER USER ann PASSWORD 'secret word' RETAIN CURRENT PASSWORD")
    TAP.ok(
        'secret'
        not in str(
            audit_events(
                path, rpc='Auth/UserChangePassword', target_user='ann'
            )[0]
        ),
        name
        + ': the audit event of a password change does not contain the password',
    )
    for state, password in ('current', 'secret word'), ('old', 'ann'):
        token = member.login('ann', password)
        reads([member], token)
        for rpc in 'Auth/Authenticate', 'KV/Range':
            TAP.ok(
                audit_events(
                    path,
                    rpc=rpc,
                    token=fingerprint(token),
                    password_state=state,
                ),
                '%s: the audit event of %s shows that the %s password was used'
                % (name, rpc, state),
            )
    member.ask('ALTER USER ann DISCARD OLD PASSWORD')
    reads([member], token)
    TAP.ok(
        audit_events(path, refused_token=fingerprint(token)),
        name + ': the audit event of a revoked token contains its fingerprint',
    )
    TAP.equal(
        member.ask(
            "SELECT count(*), min(password_state) FROM denials WHERE token = '%s'"
            % fingerprint(token)
        ),
        [['2', 'old']],
        name + ': denials lists a revoked token with the state of its password',
    )


def test_other_credentials(member):
    # only an address
    authority, tls = certs.Authority(), claviger.Server(scheme='https')
    os.chmod(authority.issue('server')[1], 0o600)
    tokens = write('tokens', fingerprint('of-a-module') + ':bot\n')
    rules = write(
        'rules',
        'local all password\nhostssl all all cert\nhost eve all trust\nhost root all password\n'
        'host all,bot all auth_file file=%s tokens=%s\n'
        % (write('users', ''), tokens),
    )
    member.args += [
        '--listen-client-urls=%s,%s' % (member.url, tls.url),
        '--client-cert-auth',
        '--trusted-ca-file=' + authority.ca,
        '--cert-file=' + authority.file('server.crt'),
        '--key-file=' + authority.file('server.key'),
        '--hba-file=' + rules,
    ]
    root = member.restart().console()
    root.ask(
        'CREATE USER eve NOLOGIN IN ROLE root; CREATE USER bot IN ROLE root'
    )
    client = claviger.Client(tls, authority.ca, *authority.issue('eve'))

    def attempts():
        clients = client, claviger.Client(member, token='of-a-module')
        return logins(member, 'eve', 'any') + [
            outcome(lambda: each.put(b'k')) for each in clients
        ]

    TAP.equal(
        attempts(),
        [None] * 3,
        'a user created with NOLOGIN can still use trust and a certificate',
    )
    TAP.equal(
        root.ask(
            "SELECT fingerprint FROM session_credentials WHERE kind = 'connection'"
        ),
        [[None]],
        'session_credentials shows no token fingerprint for a certificate',
    )
    root.ask('ALTER USER eve NOLOGIN; ALTER USER bot NOLOGIN')
    root.ask(
        "APPLY PERMISSIONS $$ MANAGE USERS LIKE 'eve'; CREATE USER eve IN ROLE root, clav_status $$"
    )
    TAP.equal(
        attempts(),
        [BAD_LOGIN, access.DENIED, BAD_TOKEN],
        'NOLOGIN blocks certificates, trust and modules, even after APPLY PERMISSIONS',
    )
    TAP.like(
        root.ask("EXPLAIN ACCESS eve READ KEY 'k'")[-1][-1],
        'DENIED.*NOLOGIN',
        'EXPLAIN ACCESS gives NOLOGIN as the reason for a denial',
    )
    TAP.like(
        str(
            [
                row
                for row in root.ask("EXPLAIN WHO CAN READ KEY 'k'")
                if row[0] == 'eve'
            ]
        ),
        'NOLOGIN',
        'EXPLAIN WHO CAN marks a user with NOLOGIN',
    )
    TAP.like(
        member.log_text,
        r'eve.* failed.*\s*.*The user is disabled by NOLOGIN',
        'the log gives NOLOGIN as the reason for a failed login',
    )
    root.ask('GRANT clav_auditor TO ann')
    users = claviger.run(
        'env',
        'CLAVIGER_USER=ann',
        'CLAVIGER_PASSWORD=secret word',
        program('clavsql'),
        *member.socket_options(),
        '-c',
        r'\du',
    )[1]
    TAP.like(users, 'eve .*NOLOGIN', 'the user list of clavsql shows NOLOGIN')
    root.ask('ALTER USER eve LOGIN; ALTER USER bot LOGIN')
    root.ask("ALTER USER root PASSWORD 'next' RETAIN CURRENT PASSWORD")
    TAP.equal(
        attempts(),
        [None] * 3,
        'ALTER USER ... LOGIN restores access by certificate, trust and module',
    )
    TAP.equal(
        root.ask(
            "SELECT uses_old_password FROM sessions WHERE pid = %d" % root.pid
        ),
        [['t']],
        'a console session continues with a retained password',
    )


def test_refusals(member):
    root = member.console()
    root.ask(
        "CREATE USER own PASSWORD 'own' IN ROLE clav_console, clav_password; APPLY PERMISSIONS $$ MANAGE USERS LIKE 'none'; CREATE USER none $$"
    )
    own = member.console('own', 'own')
    for session, statement, sqlstate in (
        (root, "none PASSWORD 'x' RETAIN CURRENT PASSWORD", '55000'),
        (root, "app PASSWORD '' RETAIN CURRENT PASSWORD", '22023'),
        (
            root,
            "app PASSWORD 'x' RETAIN CURRENT PASSWORD UNTIL '2001-01-01'",
            '22008',
        ),
        (root, 'missing NOLOGIN', '42704'),
        (root, 'app RETAIN CURRENT PASSWORD', '42601'),
        (root, "app DISCARD OLD PASSWORD UNTIL '1 hour'", '42601'),
        (root, 'app DISCARD CURRENT PASSWORD', '0A000'),
        (root, 'root NOLOGIN', '55000'),
        (own, 'app NOLOGIN', '42501'),
        (own, "own PASSWORD 'x' RETAIN CURRENT PASSWORD", '42501'),
        (own, "app PASSWORD 'x' DISCARD OLD PASSWORD", '42501'),
    ):
        TAP.equal(
            console.sqlstate(lambda: session.ask('ALTER USER ' + statement)),
            sqlstate,
            'ALTER USER %s fails with SQLSTATE %s' % (statement, sqlstate),
        )
    own.ask("ALTER USER own PASSWORD 'x' DISCARD OLD PASSWORD")
    TAP.equal(
        logins(member, 'own', 'own', 'x'),
        [BAD_LOGIN, None],
        'a user with clav_password can replace a leaked password at once',
    )


def test_backup_and_lockout(member):
    member.console().ask(
        "ALTER USER app PASSWORD 'three' RETAIN CURRENT PASSWORD; ALTER USER own NOLOGIN"
    )
    path = member.save(member.login('app', 'three'))
    TAP.like(
        claviger.run(program('clav_dump'), '--for-etcd', path)[1],
        'own.* has NOLOGIN',
        'clav_dump --for-etcd warns about a user with NOLOGIN',
    )
    restored = Cluster(1, ARGS + ['--argon2-memory=128'], console=True)
    member = restored[0].restore(path)
    member.start()
    TAP.equal(
        logins(member, 'app', 'three', 'two') + logins(member, 'own', 'x'),
        [None, None, BAD_LOGIN],
        'a restored backup keeps retained passwords and NOLOGIN',
    )
    old, app = member.login('app', 'two'), member.console('app', 'three')
    restored.wait(
        lambda: 'm=128'
        in app.value("SELECT password_scheme FROM users WHERE name = 'app'"),
        'the new hash',
    )
    TAP.equal(
        reads([member], old) + logins(member, 'app', 'two'),
        [None, None],
        'rehashing the current password keeps the old password and its tokens valid',
    )
    app.ask(
        "ALTER USER root NOLOGIN FORCE; GRANT root TO none; ALTER USER own LOGIN; GRANT root TO own UNTIL '1 day'"
    )
    TAP.equal(
        console.sqlstate(lambda: app.ask('ALTER USER app NOLOGIN')),
        '55000',
        'NOLOGIN is refused if all other administrators are disabled, temporary or passwordless',
    )
    app.ask('ALTER USER app NOLOGIN FORCE')
    member.stop()
    subprocess.run(
        [program('clav_ctl'), 'rescue', '-D', member.data],
        input=b'rescued\n',
        check=True,
        capture_output=True,
    )
    member.start()
    restored.wait(
        lambda: 'root has a new password' in member.log_text(), 'the rescue'
    )
    TAP.equal(
        logins(member, 'root', 'rescued') + logins(member, 'app', 'three'),
        [None, BAD_LOGIN],
        'clav_ctl rescue lifts NOLOGIN from root, and from no other user',
    )
    member.console('root', 'rescued').ask('AUTH DISABLE')
    member.console().ask('ALTER USER root NOLOGIN FORCE')
    TAP.like(
        str(member.ask('AUTH ENABLE')),
        'ALTER USER root LOGIN',
        'AUTH ENABLE fails with a hint while root has NOLOGIN',
    )
    restored.stop()


def main():
    cluster = start(2)
    test_model('simple', cluster)
    cluster.stop()
    # the model's connections may still carry a token of a retained password
    cluster = start(2)
    test_sessions(cluster)
    cluster.stop()
    for name, args in ('simple', []), ('JWT', [JWT]):
        path = os.path.join(claviger.TMP, name, 'events')
        os.mkdir(os.path.dirname(path))
        cluster = start(
            1,
            '--modules=audit_log sync=off file=' + path,
            '--audit-required=true',
            *args,
        )
        test_audit(name, cluster, path)
        if args:
            test_model(name, cluster)
        else:
            test_other_credentials(cluster[0])
        cluster.stop()
    cluster = start(1)
    cluster[0].ask("CREATE USER app PASSWORD 'two' IN ROLE root")
    test_refusals(cluster[0])
    test_backup_and_lockout(cluster[0])
    cluster.stop()
    TAP.done()


main()
