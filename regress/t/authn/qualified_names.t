#!/usr/bin/python3
# build: asan
# check-long: run LONG=1
"""A person from an identity provider has the roles of the map and those of the
stored user, and no other source gains anything by it.

A cluster starts with the previous release, which is the real one with LONG=1.
The attacks run on members of both releases, and again after FINALIZE UPGRADE.
claimed_users.t covers changes of the maps.
"""
import time

import claviger
from claviger import wait_until, write
from claviger.auth import access, people
from claviger.auth.access import BAD_LOGIN, open_watch, outcome, told
from claviger.auth.people import Issuer, certificate_client, readable
from claviger.client import console
from claviger.server import releases

TAP = claviger.Tap()
SSO, BARE, COPY, STORED = map(Issuer, ('sso', 'bare', 'copy', 'stored'))
RULES = (
    'local root trust\nhost root,app all password\nhost +banned all reject\n'
    + SSO.rule('map=sso roles_claim=groups')
    + BARE.rule()
    + COPY.rule('map=copy roles_claim=groups')
    + STORED.rule('stored_user=on')
    + people.directory_rule('ad', eva='dev', fay='dev')
    + 'hostssl all all cert\n'
)
MAPS = (
    # the first line lets the account choose the whole name
    'sso /^guest-(.+)$ \\1\nsso group:console +clav_console\n'
    'sso group:admins +root\n'
    + people.prefix_map('sso')
    + people.prefix_map('copy', '')
    + people.prefix_map('ad')
)


def run(statement):
    """Returns the notices, when all members have applied the statement."""
    ROOT.notices.clear()
    ROOT.ask(statement)
    MEMBERS.wait_applied()
    return ' '.join(ROOT.notices)


def everywhere(token):
    """What a token can read, if all members agree."""
    found = {readable(member, token=token) for member in MEMBERS}
    return found.pop() if len(found) == 1 else found


def by_certificate(name):
    found = {readable(certificate_client(member, name)) for member in MEMBERS}
    return found.pop() if len(found) == 1 else found


def console_of(token):
    return console.Client(FIRST, 'token', token)


def refusal_of(statement):
    """The message, detail and hint of a statement's error."""
    try:
        ROOT.ask(statement)
    except console.Refused as error:
        return ' '.join((str(error), error.detail, error.hint))


def wait_seen(name):
    MEMBERS.wait(
        lambda: ROOT.ask("SELECT 1 FROM usage WHERE username = '%s'" % name),
        'the usage record',
    )


def is_alive(watch, key):
    """Does the watch deliver the next write?"""
    value = str(time.time())
    FIRST.put(key, value)
    while (event := told(watch)) != value:
        if watch.is_over.is_set() or not event or not event[0].isdigit():
            return False
    return True


def test_standing_attacks(when):
    """These fail in both formats."""
    TAP.equal(
        {
            everywhere(issuer.token(name, 'dev'))
            for issuer in (BARE, COPY)
            for name in ('billing', 'app', 'root', 'sso:held')
        }
        | {
            everywhere(SSO.token('guest-' + name, 'dev'))
            for name in ('billing', 'root', 'sso:held')
        },
        {None},
        when
        + ', a source that chooses the whole name cannot add roles to a stored user',
    )
    TAP.equal(
        {
            everywhere(SSO.token(name, 'dev'))
            for name in ('held ', 'HELD', 'held:', 'sso:held')
        }
        | {everywhere(COPY.token('SSO:held', 'dev'))},
        {'dev'},
        when + ', a lookalike name gets no grant',
    )
    TAP.equal(
        everywhere(SSO.token('mal', 'root', 'clav_snapshot')),
        '',
        when + ', a group does not give root through a pattern',
    )
    TAP.equal(
        by_certificate('billing'),
        'prod',
        when + ', an ordinary certificate user works',
    )
    name = 'team:' + when.split()[0]
    early = COPY.token(name, 'dev')
    watches = [open_watch(member, early, '/dev/k') for member in MEMBERS]
    run('CREATE USER "%s" IN ROLE prod' % name)
    TAP.equal(
        [everywhere(early), [is_alive(watch, '/dev/k') for watch in watches]],
        [None, [False] * 3],
        when + ', a client that took a name first loses it to the stored user',
    )
    run('DROP USER "%s"' % name)


def test_format_8():
    """The members of both releases decide as the old one does."""
    test_standing_attacks('before finalizing')
    TAP.equal(
        [
            everywhere(SSO.token('held', 'dev')),
            everywhere(STORED.token('sso:held')),
            by_certificate('sso:held'),
            everywhere(COPY.token('sso:free', 'dev')),
        ],
        [None, 'prod', 'prod', 'dev'],
        'before finalizing, no name belongs to a source',
    )
    wait_seen('sso:free')
    TAP.equal(
        ROOT.error('GRANT prod TO "sso:free"'),
        '42704',
        'before finalizing, GRANT creates no user',
    )
    TAP.like(
        run('CREATE USER "sso:early"; ALTER USER "sso:early" NOLOGIN'),
        'locked out until FINALIZE UPGRADE',
        'before finalizing, CREATE USER warns that it locks a person out',
    )
    run('ALTER USER "sso:left" NOLOGIN')
    statements = (
        'DROP USER "sso:left"',
        'GRANT dev TO "sso:left"',
        'CREATE USER IF NOT EXISTS "sso:left"',
        "ALTER USER \"sso:left\" PASSWORD 'x'",
        """APPLY PERMISSIONS $$ MANAGE USERS LIKE 'sso:left'; CREATE USER "sso:left" IN ROLE dev $$""",
    )
    TAP.equal(
        {
            member.console().error(statement)
            for member in MEMBERS
            for statement in statements
        },
        {'55000'},
        'before finalizing, the entry from NOLOGIN accepts no statement',
    )
    TAP.equal(
        {
            outcome(lambda: member.call('Auth/' + method, **fields))
            for member in MEMBERS
            for method, fields in (
                ('UserDelete', dict(name='sso:left')),
                ('UserGrantRole', dict(user='sso:left', role='dev')),
                ('UserChangePassword', dict(name='sso:left', password='x')),
            )
        },
        {
            'the name belongs to a disabled external user; ALTER USER ... LOGIN releases it'
        },
        "before finalizing, it accepts none of etcd's calls either",
    )
    TAP.ok(
        'sso:left' not in str(ROOT.ask('DUMP PERMISSIONS')),
        'before finalizing, a dump omits it',
    )
    run(
        'CREATE USER "sso:gone"; ALTER USER "sso:gone" NOLOGIN; DROP USER "sso:gone"'
    )
    TAP.equal(
        len(set(MEMBERS.hashes())),
        1,
        'the members of both releases have the same state',
    )


def test_finalize():
    bob = SSO.token('bob', 'dev')
    honest = [
        open_watch(member, token, '/dev/k')
        for member in MEMBERS
        for token in (bob, member.login('fay', 'pw'))
    ]
    squatters = [
        open_watch(member, token, key)
        for member in MEMBERS
        for token, key in (
            (COPY.token('sso:free', 'dev'), '/dev/k'),
            (STORED.token('sso:held'), '/prod/k'),
        )
    ]
    for member in MEMBERS:
        squatters.append(
            claviger.Stream(certificate_client(member, 'sso:held'))
        )
        assert not squatters[-1].create(key=b'/prod/k').canceled
    releases.wait_reports(MEMBERS)
    TAP.equal(
        console_of(SSO.token('cora', 'console')).error('FINALIZE UPGRADE'),
        '42501',
        'only an administrator learns which users a map claims',
    )
    TAP.like(
        refusal_of('FINALIZE UPGRADE'),
        r'The users are "sso:early" \(map sso\), "sso:held" \(map sso\)\.',
        'FINALIZE UPGRADE lists the stored users that a map claims',
    )
    TAP.equal(
        FIRST.in_force(), releases.OLD, 'without FORCE, it changes nothing'
    )
    TAP.contains(
        run('FINALIZE UPGRADE FORCE'),
        '"sso:held"',
        'with FORCE, it names them in a notice',
    )
    TAP.equal(
        [
            bool(
                wait_until(
                    lambda: watch.is_over.is_set()
                    or not watch.answers.empty()
                    and watch.get().canceled
                )
            )
            for watch in squatters
        ],
        [True] * 9,
        'finalizing ends the watches of other sources and certificates that use a qualified name',
    )
    run('CREATE USER "sso:bob"')
    TAP.equal(
        [is_alive(watch, '/dev/k') for watch in honest],
        [True] * 6,
        'the watches of the rightful source continue, even after CREATE USER',
    )
    run('DROP USER "sso:bob"')


def test_taking_a_name():
    test_standing_attacks('after finalizing')
    TAP.equal(
        [everywhere(SSO.token('held', 'dev')), everywhere(SSO.token('held'))],
        ['dev prod', 'prod'],
        'the holder of a qualified name has both kinds of roles',
    )
    TAP.equal(
        [everywhere(STORED.token('sso:held')), by_certificate('sso:held')]
        + [
            everywhere(issuer.token(name, 'dev'))
            for issuer, name in (
                (BARE, 'sso:free'),
                (COPY, 'sso:free'),
                (COPY, 'ad:eva'),
                (SSO, 'guest-sso:free'),
            )
        ],
        [None] * 6,
        'nothing but a line with the prefix yields a qualified name, stored or not',
    )
    TAP.contains(
        FIRST.log_text(),
        'does not accept the user "sso:held": the name belongs to a map of another source',
        'the log says why a certificate has no user',
    )
    TAP.equal(
        {
            outcome(lambda: FIRST.login('sso:held', password))
            for password in ('', 'pw')
        },
        {BAD_LOGIN},
        'no password logs in as that user',
    )


def test_grants():
    ann, eva = SSO.token('ann', 'dev', 'console'), FIRST.login('eva', 'pw')
    own = open_watch(MEMBERS[1], ann, '/dev/k')
    lease = FIRST.grant_lease(token=ann)
    wait_seen('sso:ann')
    wait_seen('ad:eva')
    run('GRANT prod TO "sso:ann", "ad:eva"')
    TAP.equal(
        [
            everywhere(ann),
            everywhere(eva),
            everywhere(FIRST.login('eva', 'pw')),
        ],
        ['dev prod'] * 3,
        'one GRANT adds to the roles of people who have been seen, whatever their token',
    )
    TAP.equal(
        ROOT.ask(
            "SELECT statement FROM permission_history WHERE target_user = 'sso:ann' ORDER BY number"
        ),
        [['CREATE USER "sso:ann"'], ['GRANT prod TO "sso:ann"']],
        'the history shows that GRANT has created the user',
    )
    TAP.equal(
        outcome(
            lambda: FIRST.call(
                'KV/Txn',
                token=ann,
                success=[
                    claviger.op_put(key) for key in (b'/dev/t', b'/prod/t')
                ],
            )
        ),
        None,
        'one transaction uses both kinds of roles',
    )
    session = console_of(ann)
    TAP.equal(
        session.ask("SELECT key FROM keys WHERE key LIKE '%/t'"),
        [['/dev/t'], ['/prod/t']],
        'a query sees the keys of both',
    )
    TAP.equal(
        [
            FIRST.call('Auth/UserGet', name='sso:ann').roles,
            'sso:mal' in FIRST.call('Auth/UserList').users,
        ],
        [['prod'], False],
        "etcd's calls show only stored users and their grants",
    )
    TAP.like(
        refusal_of('GRANT prod TO "sso:anm"'),
        'does not exist.*CREATE USER "sso:anm"',
        'GRANT to a name that was not seen fails, with a hint',
    )
    run('CREATE USER "sso:new" IN ROLE prod')
    TAP.equal(
        everywhere(SSO.token('new')),
        'prod',
        'a grant can precede the first login',
    )

    for statement in 'REVOKE prod FROM "sso:ann"', 'DROP USER "sso:ann"':
        watches = [open_watch(member, ann, '/prod/k') for member in MEMBERS]
        notice = run(statement)
        TAP.equal(
            [
                [is_alive(watch, '/prod/k') for watch in watches],
                is_alive(own, '/dev/k'),
                everywhere(ann),
            ],
            [[False] * 3, True, 'dev'],
            statement + ' ends only the watches that need the grant',
        )
        run('GRANT prod TO "sso:ann"')
    TAP.contains(
        notice,
        'can still log in',
        'DROP USER warns that the person keeps the other roles',
    )
    TAP.equal(
        outcome(lambda: access.renew(FIRST, ann, lease)),
        None,
        'the lease outlasts the creation and the removal of the record',
    )

    run('DROP USER "ad:eva"')
    TAP.equal(
        everywhere(eva), 'dev', "so does the token of a directory's login"
    )
    run('CREATE USER "ad:eva" IN ROLE prod')

    follower = MEMBERS.followers()[0]
    leader = MEMBERS.leader().console()
    watch = open_watch(follower, ann, '/prod/k')
    with access.lagging(follower):
        leader.ask(
            """REVOKE prod FROM "sso:ann"; PUT '/prod/k' 'gap'; GRANT prod TO "sso:ann" """
        )
    TAP.equal(
        told(watch),
        access.DENIED,
        'a watch does not see a write between REVOKE and GRANT',
    )


def test_reports():
    assert everywhere(SSO.token('ann', 'dev', 'console')) == 'dev prod'
    MEMBERS.wait(
        lambda: ROOT.ask(
            "SELECT 1 FROM usage WHERE username = 'sso:ann' AND keys LIKE '%/dev/%'"
        ),
        'the usage record',
    )
    TAP.equal(
        [
            [
                row[5]
                for row in ROOT.ask("EXPLAIN WHO CAN READ KEY '/%s/k'" % area)
                if row[0] == 'sso:ann'
            ]
            for area in ('dev', 'prod')
        ],
        [['user of a module: permission'], ['permission']],
        'WHO CAN knows both kinds of roles',
    )
    for session, who in (ROOT, 'an administrator'), (
        console_of(SSO.token('ann', 'dev', 'console')),
        'the person',
    ):
        TAP.equal(
            [
                session.ask(
                    "EXPLAIN ACCESS \"sso:ann\" READ KEY '/%s/k'" % area
                )[-1][-1]
                for area in ('dev', 'prod')
            ],
            ['PERMITTED'] * 2,
            'EXPLAIN ACCESS shows both to ' + who,
        )

    def effects(statement):
        """Under a policy, any change of roles "may break" anything."""
        return {
            (row[0], row[3])
            for row in ROOT.ask('EXPLAIN ' + statement)
            if row[1] == 'sso:ann' and row[0] != 'may break'
        }

    TAP.equal(
        effects("REVOKE READ ON PREFIX '/dev/' FROM dev"),
        {('breaks', 'READ')},
        "a dry run sees a stored person's roles from the source",
    )
    TAP.equal(
        effects('GRANT banned TO "sso:ann"'),
        {('breaks', 'LOGIN')},
        'a dry run sees that a granted role restricts',
    )
    TAP.equal(
        {effect for effect, _ in effects('GRANT root TO "sso:ann"')},
        {'gains'},
        'a dry run does not expect the role root to lock the person out',
    )
    TAP.equal(
        run('CREATE USER "sso:mal"'),
        '',
        'CREATE USER with a qualified name does not warn',
    )
    assert everywhere(BARE.token('cy', 'dev')) == 'dev'
    wait_seen('cy')
    TAP.contains(
        run('CREATE USER cy'),
        'that person is locked out unless',
        'CREATE USER warns if it locks out a person whose name has no prefix',
    )


def test_restricting_roles():
    tokens = [SSO.token('ann', 'dev'), FIRST.login('eva', 'pw')]
    watches = [open_watch(MEMBERS[2], token, '/dev/k') for token in tokens]
    run('GRANT banned TO "sso:ann", "ad:eva"')
    TAP.equal(
        [
            [is_alive(watch, '/dev/k') for watch in watches],
            list(map(everywhere, tokens)),
        ],
        [[False] * 2, [None] * 2],
        'a granted role matches a reject rule',
    )
    TAP.ok(
        ['gains', 'sso:ann', None, 'LOGIN']
        in [row[:4] for row in ROOT.ask('EXPLAIN DROP USER "sso:ann"')],
        'a dry run shows that DROP USER would lift the restriction',
    )
    run(
        'DROP USER "sso:ann"; REVOKE banned FROM "ad:eva"; GRANT contractor TO "ad:eva"'
    )
    TAP.equal(
        [everywhere(tokens[0]), everywhere(FIRST.login('eva', 'pw'))],
        ['dev', 'prod'],
        'DROP USER lifts it, and a policy module sees granted roles too',
    )
    run('REVOKE contractor FROM "ad:eva"')


def test_disabling():
    token, gone = SSO.token('dan', 'dev'), SSO.token('dan', 'dev', 'console')
    run('CREATE USER "sso:dan" IN ROLE prod')
    console_of(gone).ask('LOGOUT')
    run(
        'DROP USER "sso:dan"; CREATE USER "sso:dan" PASSWORD \'pw\' IN ROLE prod'
    )
    TAP.equal(
        [everywhere(gone), everywhere(token)],
        [None, 'dev prod'],
        'DROP USER revives no token that was logged out',
    )
    watch = open_watch(MEMBERS[1], token, '/dev/k')
    run(
        'ALTER USER "sso:dan" NOLOGIN; ALTER USER plain NOLOGIN; GRANT prod TO "sso:left", plain'
    )
    TAP.equal(
        [
            is_alive(watch, '/dev/k'),
            everywhere(token),
            everywhere(SSO.token('left')),
        ],
        [False, None, None],
        'NOLOGIN ends everything, and a later grant enables nobody',
    )
    run('ALTER USER cy NOLOGIN')
    names = 'sso:dan', 'sso:left', 'sso:early', 'plain', 'cy'
    TAP.equal(
        {
            ROOT.error(form % name)
            for name in names
            for form in (
                'DROP USER "%s"',
                'EXPLAIN DROP USER "%s"',
                'DROP USER IF EXISTS billing, "%s"',
            )
        }
        | {
            outcome(lambda: FIRST.call('Auth/UserDelete', name=name))[:20]
            for name in names
        },
        {'55000', 'the name belongs to '},
        'a disabled person cannot be dropped, whenever the user was disabled',
    )
    run(
        'CREATE USER "system:proxy"; ALTER USER "system:proxy" NOLOGIN; ALTER USER billing NOLOGIN'
    )
    TAP.equal(
        [
            ROOT.error('DROP USER "system:proxy", "sso:mal"'),
            outcome(lambda: FIRST.call('Auth/UserDelete', name='billing')),
        ],
        [None, None],
        'a disabled certificate user can be dropped',
    )
    run('ALTER USER "sso:dan" LOGIN; ALTER USER "sso:left" LOGIN')
    later = dict(iat=int(time.time()) + 1)
    TAP.equal(
        [
            everywhere(token),
            everywhere(SSO.token('dan', **later)),
            everywhere(SSO.token('left', **later)),
        ],
        [None, 'prod', 'prod'],
        'LOGIN keeps the grants, but not the old tokens',
    )
    run(
        'REVOKE prod FROM plain; ALTER USER plain LOGIN; ALTER USER "sso:early" LOGIN'
    )
    TAP.equal(
        [
            name in FIRST.call('Auth/UserList').users
            for name in ('plain', 'sso:early')
        ],
        [False, True],
        'LOGIN removes only an empty entry that NOLOGIN has created',
    )
    run('CREATE USER "sso:boss"')
    boss = console_of(SSO.token('boss', 'admins'))
    boss.ask('ALTER USER root NOLOGIN FORCE')
    TAP.equal(
        boss.error('ALTER USER "sso:boss" NOLOGIN'),
        '55000',
        'the last administrator, whose role root comes from the map, needs FORCE',
    )
    boss.ask('ALTER USER root LOGIN')
    MEMBERS.token = FIRST.login('root', claviger.ROOT_PASSWORD)


def test_expiry():
    """The member is alone when the time comes, so no entry revokes the roles."""
    token = SSO.token('eli', 'dev')
    FIRST.console().ask(
        """CREATE USER "sso:eli"; GRANT root, prod TO "sso:eli" UNTIL '1 hour'"""
    )
    MEMBERS.wait_applied()
    TAP.equal(
        outcome(lambda: FIRST.call('Auth/UserList', token=token)),
        None,
        'a grant of root to a qualified name needs no other mention',
    )
    MEMBERS.stop()
    MEMBERS.start()
    TAP.equal(everywhere(token), 'dev prod', 'the grants survive a restart')
    TAP.equal(len(set(MEMBERS.hashes())), 1, 'all members have the same state')
    end_s = int(time.time() + 8 * claviger.SLOW)
    MEMBERS.token = FIRST.login('root', claviger.ROOT_PASSWORD)
    FIRST.console().ask(
        'GRANT root, prod TO "sso:eli" UNTIL \'%s\''
        % time.strftime('%F %T', time.gmtime(end_s))
    )
    watches = [open_watch(FIRST, token, key) for key in ('/prod/k', '/dev/k')]
    for member in MEMBERS.others(FIRST):
        member.kill9()
    TAP.equal(
        [told(watches[0]), time.time() >= end_s],
        [access.DENIED, True],
        'a watch ends with its role, even without a leader',
    )
    MEMBERS.start(MEMBERS.others(FIRST))
    MEMBERS.leader()
    TAP.equal(
        [
            is_alive(watches[1], '/dev/k'),
            everywhere(token),
            outcome(lambda: FIRST.call('Auth/UserList', token=token)),
        ],
        [True, 'dev', access.DENIED],
        "the person keeps only the source's roles",
    )


OPTIONS = people.tls_options()
OPTIONS['args'] += [
    *releases.ARGS,
    '--hba-file=' + write('hba', RULES),
    '--ident-file=' + write('ident', MAPS),
    '--modules=abac file='
    + write('abac', 'deny read prefix /dev/ for role contractor\n'),
]
MEMBERS = claviger.Cluster(3, kind=releases.RealIfLong, **OPTIONS).start()
FIRST = MEMBERS[0]
MEMBERS.enable_auth()
FIRST.console().ask(
    people.ROLES
    + """; CREATE ROLE banned; CREATE ROLE contractor; CREATE USER app IN ROLE prod;
    CREATE USER billing IN ROLE prod; CREATE USER "sso:held" IN ROLE prod"""
)
for MEMBER in MEMBERS[0], MEMBERS[1]:
    MEMBER.switch(releases.NEWEST)
MEMBERS.leader()
ROOT = FIRST.console()
test_format_8()
MEMBERS[2].switch(releases.NEWEST)
MEMBERS.leader()
test_finalize()
test_taking_a_name()
test_grants()
test_reports()
test_restricting_roles()
test_disabling()
test_expiry()
TAP.done()
