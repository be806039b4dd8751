#!/usr/bin/python3
"""The table permission_history has each effect on users, roles and credentials,
and is bounded."""
import random

import claviger
from claviger.auth import access
from claviger.client import console

TAP = claviger.Tap()
RANDOM = random.Random(46)


def recorded(change, columns='statement'):
    """The records that a statement or a function adds."""
    last = SQL.value('SELECT coalesce(max(number), 0) FROM permission_history')
    change() if callable(change) else SQL.ask(change)
    return [
        ' '.join(map(str, row))
        for row in SQL.ask(
            'SELECT %s FROM permission_history WHERE number > %s'
            % (columns, last)
        )
    ]


def change_randomly():
    """Many of these requests fail or change nothing."""
    for _ in range(500):
        user, role = RANDOM.choice(['u1', 'U 2', 'select']), RANDOM.choice(
            ['r1', 'r2', 'r;3']
        )
        key = RANDOM.choice([b'a', b"it's", b'\0\xff'])
        keys = dict(key=key, range_end=RANDOM.choice([b'', b'z', b'\0']))
        access = RANDOM.choice(['READ', 'WRITE', 'READWRITE'])
        request = RANDOM.choice(
            [
                ('UserAdd', dict(name=user, options=dict(no_password=True))),
                ('RoleAdd', dict(name=role)),
                ('UserGrantRole', dict(user=user, role=role)),
                ('UserRevokeRole', dict(name=user, role=role)),
                (
                    'RoleGrantPermission',
                    dict(
                        name=role,
                        perm=dict(permType=RANDOM.randrange(3), **keys),
                    ),
                ),
                ('RoleRevokePermission', dict(role=role, **keys)),
                f'GRANT {access} ON KEY \'a\' TO "{role}", r1',
                f'REVOKE {access} ON KEY \'a\' FROM "{role}"',
                f'GRANT "{role}" TO "{user}" UNTIL \'{RANDOM.choice(["1 day", "infinity"])}\'',
                f"ALTER PREFIX 'a' LIMIT {RANDOM.choice(['NONE', 1000, 2000])}",
            ]
            * 4
            + [
                ('UserDelete', dict(name=user)),
                ('RoleDelete', dict(role=role)),
                f'DROP ROLE "{role}"',
                "APPLY PERMISSIONS $$MANAGE ROLES LIKE 'r2'; CREATE ROLE r2; GRANT WRITE ON KEY 'a' TO r2; CREATE USER u1; GRANT r2 TO u1;$$",
            ]
        )
        if isinstance(request, str):
            console.sqlstate(lambda: SQL.ask(request))
        else:
            claviger.error_of(
                lambda: SERVER.call('Auth/' + request[0], **request[1])
            )


def test_replay():
    statements = recorded(change_randomly)
    copy = claviger.Cluster(1, console=True)[0].start()
    sql = copy.console()
    for statement in statements:
        sql.ask(statement)
    TAP.ok(
        len(statements) > 150,
        'random changes leave many rows in permission_history',
        len(statements),
    )
    TAP.equal(
        sql.ask('DUMP PERMISSIONS'),
        SQL.ask('DUMP PERMISSIONS'),
        'replaying permission_history reproduces the same users and roles',
    )
    TAP.equal(
        sql.ask('TABLE prefix_limits'),
        SQL.ask('TABLE prefix_limits'),
        'replaying permission_history reproduces the same limits',
    )
    copy.stop()
    history = SQL.ask('TABLE permission_history')
    SERVER.kill9()
    TAP.equal(
        SERVER.start().ask('TABLE permission_history'),
        history,
        'crash recovery reproduces the same permission_history',
    )


def test_credentials():
    TAP.equal(
        recorded(
            "CREATE USER ann PASSWORD 'secret' IN ROLE clav_password",
            'username, target_user, target_role, statement',
        ),
        [
            'root ann None CREATE USER ann',
            'root ann None ALTER USER ann PASSWORD <hidden>',
            'root ann clav_password GRANT clav_password TO ann',
        ],
        'a history row contains its author and target, but no password',
    )
    for statement in (
        "REVOKE TOKEN '%s'" % access.fingerprint(SERVER.login('ann', 'secret')),
        "ALTER USER ann PASSWORD 'new' RETAIN CURRENT PASSWORD UNTIL '2100-01-01 00:00:00+00'",
        'ALTER USER ann DISCARD OLD PASSWORD',
        'ALTER USER ann NOLOGIN',
        'ALTER USER ann LOGIN',
        "REVOKE CERTIFICATE SERIAL '0x12' ISSUER 'CN=ca' FORCE",
        "REINSTATE CERTIFICATE SERIAL '0x12' ISSUER 'CN=ca'",
        'AUTH ENABLE PERMISSIVE',
        'AUTH ENABLE FORCE',
    ):
        TAP.equal(
            recorded(statement),
            [statement.replace("'new'", '<hidden>').removesuffix(' FORCE')],
            'permission_history records ' + statement[:32],
        )
    TAP.equal(
        recorded('ALTER USER ann LOGIN; GRANT clav_password TO ann'),
        [],
        'a statement without effect adds no history row',
    )
    SQL.ask("GRANT clav_status TO ann UNTIL '2 seconds'")
    TAP.equal(
        claviger.wait_until(
            lambda: SQL.ask(
                "SELECT statement FROM permission_history WHERE author_kind = 'server'"
            ),
            step=0.2,
        ),
        [['REVOKE clav_status FROM ann']],
        'the server is the author when a role expires',
    )


def test_visibility():
    query = 'SELECT count(*) FROM permission_history'
    SQL.ask('GRANT clav_console TO ann')
    TAP.equal(
        SERVER.ask(query, user='ann', password='new'),
        [['0']],
        'an ordinary user sees no rows in permission_history',
    )
    SQL.ask('GRANT clav_auditor TO ann')
    TAP.equal(
        SERVER.ask(query, user='ann', password='new'),
        SQL.ask(query),
        'an auditor sees all rows in permission_history',
    )


def test_bounds():
    # each may change the password five times
    names = ['%02d' % n + 'f' * 1022 for n in range(28)]
    SQL.ask(
        ''.join(
            "CREATE USER '%s' PASSWORD 'p' IN ROLE clav_password;" % name
            for name in names
        )
    )
    SERVER.call(
        'Auth/UserChangePassword',
        token=SERVER.add_user('boss'),
        name='boss',
        password='p',
    )
    kept = recorded(
        lambda: [
            SERVER.call(
                'Auth/UserChangePassword',
                token=SERVER.login(name, 'p'),
                name=name,
                password='p',
            )
            for name in names * 5
        ]
    )
    TAP.ok(
        100 < len(kept) < 140
        and SQL.value('SELECT min(number) FROM permission_history') == '1',
        'self-service password changes displace only each other from the history',
        len(kept),
    )
    TAP.equal(
        SQL.value(
            "SELECT count(*) FROM permission_history WHERE username = 'boss'"
        ),
        '1',
        "self-service password changes do not displace an administrator's own change",
    )

    SQL.ask('CREATE ROLE long')
    (statement,) = recorded(
        lambda: SERVER.call(
            'Auth/RoleGrantPermission',
            name='long',
            perm=dict(key=b'k' * 600000),
        )
    )
    TAP.ok(
        len(statement) < 5000 and statement.endswith('<keys truncated>'),
        'a very long key is truncated in the history',
    )
    SQL.ask(
        ''.join(
            "GRANT READ ON KEY '%d%s' TO long;" % (n, 'k' * 4000)
            for n in range(140)
        )
    )
    TAP.equal(
        recorded('DROP ROLE long', 'target_role, substr(statement, 1, 9)')[-2:],
        ['long <further ', 'long DROP ROLE'],
        'dropping a role with many permissions still records the DROP ROLE',
    )
    roles = ', '.join("'%d%s'" % (n, 'r' * 1000) for n in range(600))
    for verb in ['CREATE', 'DROP'] * 2 + ['CREATE']:
        kept = recorded('%s ROLE %s' % (verb, roles))
    TAP.ok(
        400 < len(kept) < 600 and 'not recorded' in kept[-1],
        'the history of a very large request is truncated with a marker',
        len(kept),
    )
    summary = 'SELECT min(number), max(number), count(*), sum(length(statement)) FROM permission_history'
    before = SQL.ask(summary)
    TAP.ok(
        int(before[0][0]) > 1 and int(before[0][3]) < 2.25 * 2**20,
        'the oldest history rows are discarded at the size limit',
        before,
    )
    SERVER.restart()
    TAP.equal(
        SERVER.ask(summary),
        before,
        'a restart keeps the remaining history rows',
    )


CLUSTER = claviger.Cluster(1, ['--checkpoint-interval=1h'], console=True)
SERVER = CLUSTER[0].start()
SQL = SERVER.console()
test_replay()
CLUSTER.enable_auth()
SQL = SERVER.console()
test_credentials()
test_visibility()
test_bounds()
TAP.done()
