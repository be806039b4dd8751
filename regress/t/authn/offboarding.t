#!/usr/bin/python3
"""NOLOGIN and EXPLAIN ACCESS for external users, and the runbook "Offboard a
person".

credential_matrix.t checks the effect of NOLOGIN on every kind of running
request.
"""
import json
import os
import time

import claviger
from claviger import wait_until, write
from claviger.auth import access
from claviger.auth.access import BAD_LOGIN, BAD_TOKEN, outcome, reads, writes
from claviger.auth.jwts import url64
from claviger.auth.webservice import Service
from claviger.deployment import document

TAP = claviger.Tap()
DANA = 'sso:dana@example.com'
RULES = '''local root trust
host root all trust
local all,+clav_console,+root auth_http url={0} timeout_ms=50000
host all,+clav_console all auth_http url={0} timeout_ms=50000
'''
GRANTS = {}  # the responses of the identity provider, by secret


def identify(handler, body):
    request = json.loads(body)
    grant = GRANTS.get(request.get('token') or request['password'])
    return (200, json.dumps(grant)) if grant else (401, '')


def issue(user, roles=('shop', 'clav_console'), **claims):
    """A password or opaque token, or with claims a JWT.  Only the user dana is
    stored."""
    secret = os.urandom(12).hex()
    if claims:
        secret = '.'.join(
            url64(json.dumps(part))
            for part in (
                {'alg': 'RS256'},
                {'jti': secret, **claims},
                'signature',
            )
        )
    GRANTS[secret] = dict(user=user, roles=roles, stored=user == 'dana')
    return secret


def shell(commands):
    """Runs commands of the runbook, and returns their output."""
    return claviger.run(
        'bash',
        '-ec',
        'sql() { CLAVIGER_PASSWORD=x %s/clavsql %s -U root <<<"$1"; }\n%s'
        % (claviger.BINDIR, ' '.join(FIRST.socket_options()), commands),
    )[1]


def wait_recorded(name):
    MEMBERS.wait(
        lambda: ROOT.error('SUGGEST ROLE FOR USER "%s"' % name) is None,
        'the usage record',
    )


def test_explain():
    roles = {
        'ann': ['shop'],
        'Bob B': ['viewer'],
        'cy': ['shop', 'viewer', 'unknown'],
        'gone': ['shop'],
    }
    for name in roles:
        FIRST.get('k', token=issue(name, roles[name]))
    for name in roles:
        wait_recorded(name)
    ROOT.ask('ALTER USER gone NOLOGIN')
    for wanted in (
        "READ KEY 'k'",
        "WRITE KEY 'k'",
        "READ PREFIX 'k'",
        "READWRITE PREFIX 'k'",
    ):
        listed = {
            row[0]: row[4] == 'all' and 'NOLOGIN' not in row[5]
            for row in ROOT.ask('EXPLAIN WHO CAN ' + wanted)
            if row[0]
        }
        assert {'ann', 'gone', 'dana'} <= set(listed), listed
        TAP.equal(
            {
                name: ROOT.ask('EXPLAIN ACCESS "%s" %s' % (name, wanted))[-1][
                    -1
                ]
                == 'PERMITTED'
                for name in listed
            },
            listed,
            'EXPLAIN ACCESS agrees with WHO CAN about every listed user: '
            + wanted,
        )
    TAP.like(
        str(ROOT.ask("EXPLAIN ACCESS cy READ KEY 'k'")),
        'assumed: IN ROLE shop, .*viewer, as last recorded',
        'EXPLAIN ACCESS says where the roles come from',
    )
    TAP.like(
        ROOT.ask("EXPLAIN ACCESS ann WRITE KEY 'k' IN ROLE viewer")[-1][-1],
        '^DENIED',
        'IN ROLE replaces the recorded roles',
    )
    FIRST.login('idle', issue('idle', []))
    wait_recorded('idle')
    TAP.like(
        str(ROOT.ask("EXPLAIN ACCESS idle READ KEY 'k'")),
        'assumed: no roles.*nothing covers',
        'a user without roles is explained',
    )
    TAP.equal(
        ROOT.error("EXPLAIN ACCESS nobody READ KEY 'k'"),
        '42704',
        'a name without a record is still an error',
    )


def test_runbook():
    """Returns the tokens that must remain invalid."""
    find, disable, verify, undo = document.blocks(
        'runbooks.md', 'Offboard a person'
    )
    names = disable.splitlines(True)[0]
    password, opaque, bystander = issue(DANA), issue(DANA), issue('ann', iat=1)
    jwt = issue(DANA, iat=int(time.time()))
    old = [
        jwt,
        FIRST.login(DANA, password),
        FIRST.login('token', jwt),
        issue('dana', iat=int(time.time())),
    ]
    watches = [
        access.open_watch(member, token)
        for member in MEMBERS
        for token in old + [opaque]
    ]
    session = MEMBERS[1].console(DANA, password)
    lease = FIRST.call('Lease/LeaseGrant', TTL=600, token=jwt).ID
    wait_recorded(DANA)
    TAP.like(
        shell(find),
        r'(?s) dana\b.* %s' % DANA,
        'the runbook finds the stored and the external name',
    )
    TAP.equal(
        [
            session.error('ALTER USER %s NOLOGIN' % name)
            for name in ('ann', 'nobody')
        ],
        ['42501'] * 2,
        'only an administrator can disable a name',
    )

    TAP.equal(
        shell(disable).split(),
        ['ALTER', 'ROLE'] * 2,
        'both names are disabled without a warning',
    )
    disabled_s = int(time.time())
    TAP.equal(
        {
            result
            for token in old + [opaque]
            for result in reads(MEMBERS, token) + writes(MEMBERS, token)
        },
        {BAD_TOKEN},
        'every member refuses every token',
    )
    TAP.ok(
        all(
            wait_until(
                lambda: watch.is_over.is_set()
                or (not watch.answers.empty() and watch.get().canceled)
            )
            for watch in watches
        ),
        'the watches are terminated',
    )
    TAP.ok(session.error('SELECT 1'), 'the console session is terminated')
    TAP.equal(
        [
            outcome(lambda: FIRST.login(DANA, password)),
            outcome(lambda: access.renew(FIRST, jwt, lease)),
        ],
        [BAD_LOGIN, BAD_TOKEN],
        'logins and keepalives fail',
    )
    TAP.equal(
        ROOT.ask("SELECT * FROM tokens WHERE username = '%s'" % DANA),
        [],
        'the simple tokens are removed',
    )
    TAP.equal(
        set(reads(MEMBERS, bystander)),
        {None},
        'another user of the issuer is not affected',
    )
    TAP.like(
        shell(names + verify),
        '(?s)(DENIED[^\n]*NOLOGIN.*){2}' + DANA,
        'the runbook shows both denials, and the lease',
    )

    wait_until(lambda: time.time() >= disabled_s + 1)
    old.append(issue(DANA, iat=disabled_s + 1))
    shell(names + undo)
    MEMBERS.wait_applied()
    new = [FIRST.login(DANA, password), opaque] + [
        issue(name, iat=int(time.time()) + 1) for name in (DANA, 'dana')
    ]
    TAP.equal(
        {result for token in new for result in writes(MEMBERS, token)},
        {None},
        'after LOGIN, new and opaque tokens work',
    )
    TAP.equal(
        {result for token in old for result in reads(MEMBERS, token)},
        {BAD_TOKEN},
        'tokens from before NOLOGIN and from before LOGIN remain invalid',
    )
    TAP.equal(
        outcome(lambda: FIRST.login('token', jwt)),
        BAD_LOGIN,
        'an old JWT cannot be exchanged for a new token',
    )
    TAP.equal(
        ROOT.ask(
            "SELECT name FROM users WHERE is_stored AND name LIKE '%dana%'"
        ),
        [['dana']],
        'LOGIN leaves no entry for an external user',
    )
    TAP.equal(
        ROOT.ask(
            "SELECT statement FROM permission_history WHERE target_user = '%s' ORDER BY number"
            % DANA
        ),
        [
            ['ALTER USER "%s" %s' % (DANA, word)]
            for word in ('NOLOGIN', 'LOGIN')
        ],
        'the history has exactly the two statements',
    )
    return old


def test_missed_statements():
    """A member applies both statements together, so its backend never sees the
    disabled user."""
    leader = MEMBERS.leader()
    follower = MEMBERS.others(leader)[0]
    root, watch = leader.console(), access.open_watch(
        follower, leader.login('brief', issue('brief'))
    )
    with access.lagging(follower):
        root.ask(
            "ALTER USER brief NOLOGIN; ALTER USER brief LOGIN; PUT 'k' 'secret'"
        )
    wait_until(lambda: watch.is_over.is_set() or not watch.answers.empty())
    TAP.ok(
        (
            watch.is_over.is_set()
            if watch.answers.empty()
            else watch.get().canceled
        ),
        'a watch does not outlast a brief NOLOGIN',
    )


def test_unseen_name():
    ROOT.ask('ALTER USER unseen NOLOGIN')
    TAP.like(
        ROOT.notices[-1],
        '"unseen" is now disabled.*check the spelling',
        'a name that was never used causes a warning',
    )
    for statement in (
        'DROP USER unseen',
        'DROP USER IF EXISTS unseen',
        'EXPLAIN DROP USER unseen',
    ):
        TAP.equal(
            ROOT.error(statement),
            '55000',
            'refused for a disabled external user: ' + statement,
        )
    TAP.like(
        outcome(lambda: FIRST.call('Auth/UserDelete', name='unseen')),
        'disabled external user',
        'UserDelete is refused too',
    )
    dump = '\n'.join(line for line, in ROOT.ask('DUMP PERMISSIONS'))
    TAP.ok(
        'unseen' in dump and 'NOLOGIN' in ROOT.notices[-1],
        'a dump lists the user, and warns',
    )
    ROOT.ask(
        "APPLY PERMISSIONS $$ MANAGE USERS LIKE '%%'; %s CREATE ROLE added $$"
        % dump
    )
    TAP.equal(
        set(reads(MEMBERS, issue('unseen'))),
        {BAD_TOKEN},
        'the user is still disabled after a file that manages all users',
    )


def test_last_administrator():
    boss = FIRST.console('boss', issue('boss', ['root']))
    boss.ask('ALTER USER root NOLOGIN FORCE')
    TAP.equal(
        boss.error('ALTER USER boss NOLOGIN'),
        '55000',
        'an external user who may be the last administrator needs FORCE',
    )


def test_durability(old):
    snapshot = FIRST.save(None)
    MEMBERS.stop()
    restored = (
        claviger.Cluster(1, console=True, points=[claviger.HOLD], args=ARGS)[0]
        .restore(snapshot)
        .start()
    )
    for what, member in ('restart', MEMBERS.start()[0]), ('restore', restored):
        TAP.equal(
            {reads([member], token)[0] for token in old + [issue('unseen')]},
            {BAD_TOKEN},
            'a %s revives no token' % what,
        )
        member.ask('ALTER USER unseen LOGIN')
        TAP.equal(
            [
                reads([member], issue('unseen')),
                member.ask(
                    'SELECT name FROM users WHERE is_external AND is_stored'
                ),
            ],
            [[None], [['gone']]],
            'LOGIN works after a ' + what,
        )


SERVICE = Service(identify, certificate=None)
ARGS = [
    '--hba-file=' + write('hba', RULES.format(SERVICE.url)),
    '--module-timeout=60000',
]
MEMBERS = claviger.Cluster(
    3, console=True, points=[claviger.HOLD], args=ARGS
).start()
FIRST = MEMBERS[0]
TAP.like(
    FIRST.ask('ALTER USER root NOLOGIN FORCE'),
    'not found|does not exist',
    'the name root is kept for a stored user',
)
MEMBERS.enable_auth()
ROOT = FIRST.console()
ROOT.ask(
    """CREATE ROLE shop, viewer; GRANT READWRITE ON PREFIX 'k' TO shop; GRANT READ ON KEY 'k' TO viewer;
            CREATE USER dana IN ROLE shop"""
)
test_explain()
OLD = test_runbook()
test_missed_statements()
test_unseen_name()
test_durability(OLD)
test_last_administrator()
TAP.done()
