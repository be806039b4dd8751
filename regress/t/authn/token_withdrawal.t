#!/usr/bin/python3
"""Each kind of token under REVOKE TOKEN and LOGOUT, and across restarts,
restores and an upgrade."""
import base64
import hashlib
import itertools
import os

import claviger
from claviger import Cluster, path, write
from claviger.auth import access
from claviger.auth.access import BAD_LOGIN, BAD_TOKEN, outcome, reads, told
from claviger.client import web

TAP = claviger.Tap()
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
LOGOUTS_KEPT = 32
# of the password "secret"
HASH = '$6$rounds=1000$saltsalt$LAV5VE5Y7w1d73x1mFNspYWUpazfmwv2SoepNXNKJ/otop/Zok96Hr8Q13LEv0DRY/x8v0/crpIjl8NJSAqXV/'
OPAQUE = [os.urandom(32).hex() for _ in range(20)]


def log_out(member, token):
    client = web.Client(member.web_port, token)
    try:
        return client.refusal('LOGOUT')
    finally:
        client.close()


def fingerprint(token):
    return hashlib.sha256(token.rsplit('.', 1)[0].encode()).hexdigest()


def respell(token):
    """The same JWT with the other valid ECDSA signature.  Other tokens have
    only one spelling."""
    if token.count('.') != 2:
        return token
    text, signature = token.rsplit('.', 1)
    raw = base64.urlsafe_b64decode(signature + '==')
    raw = raw[:32] + (P256_ORDER - int.from_bytes(raw[32:], 'big')).to_bytes(
        32, 'big'
    )
    return text + '.' + base64.urlsafe_b64encode(raw).decode().rstrip('=')


def new_cluster(size):
    return Cluster(
        size,
        console=True,
        web=True,
        args=[
            '--auth-token=jwt,sign-method=ES256,ttl=1h,priv-key='
            + path('jwt.key'),
            '--hba-file=' + path('hba'),
            '--ident-file='
            + write('ident', access.identity_map('clav_console')),
            '--token-max-per-user=2',
        ],
    )


def set_up(cluster):
    cluster.start().enable_auth()
    cluster[0].console().ask(
        """CREATE ROLE r; GRANT READ ON KEY 'k' TO r;
        CREATE USER ann PASSWORD 'ann' IN ROLE r, clav_console"""
    )
    return cluster


# the user of a module gets a simple token, whatever the provider is
KINDS = {
    'JWT': lambda member: member.login('ann', 'ann'),
    'simple': lambda member: member.login('bob', 'secret'),
    'module': lambda member: member.login('token', OPAQUE.pop()),
}
WAYS = {
    'fingerprint': lambda member, token: member.ask(
        "REVOKE TOKEN '%s'" % fingerprint(token)
    ),
    'text': lambda member, token: member.ask(
        "REVOKE TOKEN SECRET '%s\n'" % token
    ),
    'LOGOUT': log_out,
}


def test_withdrawal(cluster, m1, m2, m3):
    """Returns the withdrawn tokens."""
    withdrawn = []
    for kind, way in itertools.product(KINDS, WAYS):
        token, other = KINDS[kind](m1), KINDS[kind](m1)
        watches = [
            access.open_watch(m2, respell(token)),
            access.open_watch(m2, other),
        ]
        WAYS[way](m3, token)
        m1.put('k', 'later')
        TAP.equal(
            [told(watch) == 'later' for watch in watches],
            [False, True],
            'revoking a %s token by %s terminates its watch and no other'
            % (kind, way),
        )
        TAP.equal(
            reads(cluster, token)
            + reads(cluster, respell(token))
            + reads(cluster, other),
            [BAD_TOKEN] * 6 + [None] * 3,
            'all members reject a revoked token, even in its other spelling',
        )
        if kind == 'module':
            TAP.equal(
                outcome(lambda: m2.login('token', token)),
                BAD_LOGIN,
                "a module's revoked token cannot be used to log in",
            )
        withdrawn.append(token)
        for watch in watches:
            watch.close()
        # a user has only two tokens, and a late report of this one's use would
        # evict the next one instead
        WAYS['fingerprint'](m1, other)
    TAP.equal(
        [
            token
            for token in withdrawn
            for member in cluster
            if token in member.log_text()
        ],
        [],
        'the log contains no revoked token',
    )
    return withdrawn


def test_evicted(m1, m2):
    token = KINDS['simple'](m1)
    watch = access.open_watch(m2, token)
    claviger.wait_until(
        lambda: KINDS['simple'](m1)
        and fingerprint(token)
        not in str(m1.ask('SELECT fingerprint FROM tokens'))
    )
    session = m1.console()
    session.error("REVOKE TOKEN '%s'" % fingerprint(token))
    m1.put('k', 'later')
    TAP.ok(
        told(watch) != 'later',
        'REVOKE TOKEN terminates the watch of an evicted token',
    )
    TAP.like(
        str(session.notices),
        'for typos',
        'REVOKE TOKEN warns about a fingerprint that the server does not know',
    )
    token = KINDS['JWT'](m2)
    watch = access.open_watch(m1, token)
    session = m1.console()
    TAP.equal(
        (
            session.error("REVOKE TOKEN '%s'" % fingerprint(token)),
            session.notices,
        ),
        (None, []),
        'REVOKE TOKEN does not warn about a JWT that is in use at the member',
    )
    watch.close()


def test_retrying_watcher(member):
    client = claviger.Client(member, token='invalid')
    streams = [claviger.Stream(client) for _ in range(17)]
    reasons = {
        stream.create(key=b'k').cancel_reason.endswith('invalid auth token')
        for stream in streams[:-1]
    }
    streams[-1].send(create_request=claviger.pb.WatchCreateRequest(key=b'k'))
    TAP.equal(
        (reasons, streams[-1].ended()[1]),
        ({True}, 'etcdserver: invalid auth token'),
        'a client that retries with an invalid token cannot keep unlimited streams open',
    )
    client.close()


def test_secrets(member):
    token, session = KINDS['JWT'](member), member.console()
    session.ask("REVOKE TOKEN SECRET ' Bearer %s'" % token)
    TAP.equal(
        (reads([member], token), session.notices),
        ([BAD_TOKEN], []),
        'REVOKE TOKEN SECRET accepts a JWT with a Bearer prefix without a warning',
    )
    session.ask("REVOKE TOKEN SECRET '%s'" % token)
    TAP.like(
        str(session.notices),
        'already revoked',
        'REVOKE TOKEN warns that a token is already revoked',
    )
    session.ask("REVOKE TOKEN '%s'" % fingerprint(token))
    TAP.like(
        session.notices[-1],
        'already revoked',
        'REVOKE TOKEN recognizes the fingerprint of a revoked token',
    )
    misplaced = "REVOKE TOKEN SECRET '%s'" % fingerprint(token)
    TAP.equal(
        [
            each.error(misplaced)
            for each in (session, member.console('ann', 'ann'))
        ],
        ['22023', '42501'],
        'the errors of REVOKE TOKEN tell only an administrator whether a token exists',
    )
    TAP.equal(
        [
            session.error("REVOKE TOKEN SECRET '%s'" % text)
            for text in ('', ' ', 'Bearer ')
        ],
        ['22023'] * 3,
        'REVOKE TOKEN SECRET rejects an empty token',
    )


def test_account(member):
    token = member.add_user('gone')
    member.ask("REVOKE TOKEN SECRET '%s'" % token)
    client = claviger.Client(member, token=token)
    TAP.equal(
        (
            outcome(lambda: client.range(b'k')),
            member.ask("SELECT name FROM accounts WHERE name = 'gone'"),
        ),
        (BAD_TOKEN, []),
        "a revoked token does not get its user's share of the connections",
    )
    client.close()


def test_flood(cluster, member):
    """From here on, the JWTs are those of a retained password, and so are dated
    back."""
    member.console().ask(
        "ALTER USER ann PASSWORD 'new' RETAIN CURRENT PASSWORD"
    )
    watch = access.open_watch(member, KINDS['simple'](member))
    client = web.Client(member.web_port)
    tokens = []
    for _ in range(LOGOUTS_KEPT + 2):
        client.token = KINDS['JWT'](member)
        client.refusal('LOGOUT')
        tokens.append(client.token)
    member.put('k', 'later')
    TAP.equal(
        (told(watch), reads(cluster, KINDS['JWT'](member))),
        ('later', [None] * 3),
        'a flood of logouts affects neither other users nor new tokens',
    )
    return [tokens[0], tokens[-1]]


def check_tokens(members, valid, invalid, name):
    TAP.equal(
        [set(reads(members, token)) for token in valid + invalid],
        [{None}] * len(valid) + [{BAD_TOKEN}] * len(invalid),
        name,
    )


def test_histories(cluster, withdrawn, base):
    m1, m2, _ = cluster
    own, foreign = [KINDS['JWT'](m1), KINDS['simple'](m1)], [
        KINDS['module'](m1)
    ]
    check_tokens(
        [m2.restart(), cluster.add().start()],
        own + foreign,
        withdrawn,
        'a restarted member and a new member know all tokens and revocations',
    )
    snapshot = m2.save(cluster.token)
    cluster.stop()

    log = claviger.tool('clav_logdump', '-D', m1.data)[1]
    TAP.is_empty(
        [token for token in withdrawn if fingerprint(token) not in log],
        'clav_logdump shows the fingerprints of revoked tokens',
    )

    restored = new_cluster(3)
    for member in restored:
        member.restore(snapshot)
    restored.token = cluster.token  # it is refused, so root logs in again
    restored.start()
    check_tokens(
        restored,
        foreign + [KINDS['JWT'](member) for member in restored],
        own + withdrawn,
        "a restore invalidates the server's own tokens and keeps revocations",
    )
    restored.stop()

    recovered = new_cluster(1)[0]
    status, output = claviger.tool(
        'clav_restore',
        base,
        '-D',
        recovered.data,
        '--name',
        recovered.name,
        '--archive',
        path('archive'),
    )
    TAP.ok(status == 0, 'the archive can be replayed', output)
    check_tokens(
        [recovered.start()],
        foreign + [KINDS['JWT'](recovered)],
        own + withdrawn,
        "point-in-time recovery invalidates the server's own tokens and keeps revocations",
    )
    recovered.stop()

    for size in 'several members', 'one member':
        m2.args.append('--force-new-cluster')
        m2.start().args.pop()
        fresh = [KINDS['JWT'](m2), KINDS['simple'](m2)]
        check_tokens(
            [m2],
            foreign + fresh,
            own + withdrawn,
            "force_new_cluster invalidates the server's own tokens in a cluster of "
            + size,
        )
        own = fresh
        m2.stop()


def test_console_module():
    write(
        'hba',
        'console bob all auth_file map=same file=%s\n' % path('users')
        + open(path('hba')).read(),
    )
    cluster = set_up(new_cluster(1))
    member, token = cluster[0], KINDS['module'](cluster[0])
    TAP.equal(
        (reads(cluster, token), log_out(member, token)),
        ([None], (401, '28000')),
        'a token from an API module is rejected at a console that has another module',
    )
    TAP.equal(
        [
            web.refusal(
                lambda: web.Client(member.web_port).login(user, password)
            )
            for user, password in (('token', OPAQUE.pop()), ('bob', 'secret'))
        ],
        [(401, '28P01'), None],
        'a web console login rejects a token from an API module, but accepts a password',
    )
    cluster.stop()


def main():
    claviger.run(
        'openssl',
        'genpkey',
        '-algorithm',
        'EC',
        '-pkeyopt',
        'ec_paramgen_curve:P-256',
        '-out',
        path('jwt.key'),
    )
    write(
        'hba',
        'host bob all auth_file map=same file=%s tokens=%s\nhost all all password\nlocal all password\n'
        % (
            write('users', 'bob:%s:clav_console,r\n' % HASH),
            write(
                'tokens',
                ''.join(
                    '%s:bob:clav_console,r\n' % fingerprint(token)
                    for token in OPAQUE
                ),
            ),
        ),
    )
    os.mkdir(path('archive'))
    cluster = new_cluster(3)
    cluster[0].args.append('--archive-directory=' + path('archive'))
    base = set_up(cluster)[0].save(cluster.token)
    withdrawn = test_withdrawal(cluster, *cluster)
    test_evicted(cluster[0], cluster[1])
    test_retrying_watcher(cluster[0])
    test_secrets(cluster[0])
    test_account(cluster[0])
    withdrawn += test_flood(cluster, cluster[0])
    test_histories(cluster, withdrawn, base)
    test_console_module()
    TAP.done()


main()
