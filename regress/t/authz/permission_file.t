#!/usr/bin/python3
"""Files of permissions on three members: clavsql dump, plan and apply, races
and crashes, and a cluster's first file."""
import os
import re
import signal

import claviger
from claviger import Cluster, write
from claviger.auth import access
from claviger.auth.access import DENIED, NO_USER, reads, told
from claviger.client import console
from claviger.server import releases

TAP = claviger.Tap()
DIFFERS, BREAKS = 4, 5
PLANNED = ('auth-change-planned', 'stop')
KILLS = [
    (point, 'kill')
    for point in (
        'consensus-proposed',
        'apply-entry-done',
        'persist-before-batch',
    )
]


def run_plan(member, text, **login):
    return member.clavsql('plan', write(member.name, text), **login)


def run_apply(member, text, *options, **login):
    return member.clavsql('apply', write(member.name, text), *options, **login)


def team(role, keys="KEY 'k'"):
    """A file in which ann has one role."""
    return f'''MANAGE ROLES LIKE 'team%';
CREATE ROLE {role};
GRANT READ ON {keys} TO {role};
CREATE USER ann;
GRANT {role} TO ann;
'''


def dumps(cluster):
    return [member.clavsql('dump', '--roles', 'team%')[1] for member in cluster]


def apply_statement(text):
    return "APPLY PERMISSIONS '%s'" % text.replace("'", "''")


def plan_id(output):
    return re.search(r'(?m)^-- plan (\w+)$', output)[1]


def reviewed(member, text):
    return "%s IF PLAN '%s'" % (
        apply_statement(text),
        plan_id(run_plan(member, text)[1]),
    )


def test_cycle(cluster, m1, m2, m3):
    m1.console().ask(
        "CREATE ROLE other; GRANT WRITE ON KEY 'o' TO other; CREATE USER ann PASSWORD 'ann' IN ROLE other"
    )
    status, output = run_plan(m2, team('team_a'))
    TAP.equal(
        (status, re.findall(r'(?m)^[A-Z].*', output)),
        (
            DIFFERS,
            [
                'CREATE ROLE team_a;',
                "GRANT READ ON KEY 'k' TO team_a;",
                'GRANT team_a TO ann;',
            ],
        ),
        'clavsql plan prints the needed statements and exits with status 4',
    )
    TAP.like(
        output,
        "-- gains: ann: READ on KEY 'k'",
        'clavsql plan lists the users who gain access',
    )
    ann = m1.login('ann', 'ann')
    TAP.equal(
        reads(cluster, ann), [DENIED] * 3, 'clavsql plan changes no permission'
    )
    revision = m1.call('Auth/AuthStatus').authRevision
    TAP.equal(
        run_apply(m3, team('team_a'), '--plan', plan_id(output))[0],
        0,
        'a plan made at one member can be applied at another',
    )
    TAP.equal(
        (reads(cluster, ann), m1.call('Auth/AuthStatus').authRevision),
        ([None] * 3, revision + 1),
        'clavsql apply takes effect at every member in one auth revision',
    )
    log = claviger.tool('clav_logdump', m3.data)[1]
    TAP.equal(
        len(re.findall(r'(?im)^.*(?:team_a|permissions).*', log)),
        1,
        'clavsql apply writes a single log entry',
    )
    log = claviger.tool('clav_logdump', m3.data, '--prefix', 'k')[1]
    TAP.like(
        log,
        'team_a',
        'clav_logdump --prefix finds an applied file by the keys of its permissions',
    )
    TAP.equal(
        list(m2.call('Auth/UserGet', name='ann').roles),
        ['other', 'team_a'],
        "clavsql apply keeps a user's role that is outside MANAGE",
    )
    events = m3.audit_events(statement='APPLY PERMISSIONS', **{'class': 'auth'})
    TAP.equal(
        [(event['user'], event['changes'][:2]) for event in events],
        [
            (
                'root',
                [
                    {'change': 'set role', 'target_role': 'team_a'},
                    {
                        'change': 'permission',
                        'target_role': 'team_a',
                        'permission': 'read',
                        'key': 'k',
                    },
                ],
            )
        ],
        'the audit event of APPLY PERMISSIONS lists its changes',
    )
    TAP.equal(
        dumps(cluster),
        [team('team_a')] * 3,
        'clavsql dump --roles reproduces the applied file',
    )
    whole = m1.clavsql('dump')[1]
    TAP.unlike(
        whole,
        r'(?i)password|argon',
        'clavsql dump prints no passwords or hashes',
    )
    TAP.equal(
        [
            run_plan(m2, whole)[0],
            run_apply(m2, whole)[0],
            m2.call('Auth/AuthStatus').authRevision,
        ],
        [0, 0, revision + 1],
        'applying a dump changes nothing',
    )
    status, output = run_plan(m1, team('team_a', "KEY 'elsewhere'"))
    TAP.ok(
        status == BREAKS and "-- breaks: ann: READ on KEY 'k'" in output,
        'clavsql plan exits with status 5 if a user would lose keys that are in use',
        output,
    )
    TAP.equal(
        (
            run_apply(m1, team('team_a', "KEY 'elsewhere'"))[0],
            reads(cluster, ann),
        ),
        (BREAKS, [None] * 3),
        'clavsql apply refuses a breaking change without --plan',
    )


def test_use_after_review(cluster, m1, m2, m3):
    m1.console().ask("GRANT READ ON KEY 'rare' TO team_a")
    status, output = run_plan(m1, team('team_a'))
    m2.get('rare', token=m2.login('ann', 'ann'))
    cluster.wait(
        lambda: run_plan(m3, team('team_a'))[0] == BREAKS, 'the record of use'
    )
    TAP.equal(
        (status, run_apply(m3, team('team_a'), '--plan', plan_id(output))[0]),
        (DIFFERS, 1),
        'a harmless plan is not applied once it would break a user',
    )


def test_refusals(cluster, m1, m2, m3):
    m1.console().ask("CREATE USER bob PASSWORD 'bob' IN ROLE clav_console")
    stale = plan_id(run_plan(m1, team('team_b'))[1])
    m2.console().ask('CREATE ROLE meanwhile')
    before = m1.ask('DUMP PERMISSIONS')
    for what, (status, output), message in (
        (
            'a stale plan',
            run_apply(m3, team('team_b'), '--plan', stale),
            'changed since the plan',
        ),
        (
            'a file without the role of root',
            run_apply(m1, "MANAGE ROLES LIKE '%';"),
            'revoke the role root from the user root',
        ),
        (
            'an end for the role of root',
            run_apply(
                m1,
                "MANAGE USERS LIKE 'root'; GRANT root TO root UNTIL '2099-01-01';",
            ),
            'must keep the role root',
        ),
        (
            'a password',
            run_apply(m2, team('team_b') + "CREATE USER eve PASSWORD 'x';"),
            'line 6: .* cannot contain passwords',
        ),
        (
            'a role outside MANAGE',
            run_apply(m2, team('team_b') + 'GRANT root TO ann;'),
            'line 6: .* not manage the role "root"',
        ),
        (
            'a false assertion',
            run_apply(
                m3, team('team_b') + "ASSERT ONLY root CAN READ KEY 'k';"
            ),
            'assertion failed.*team_b',
        ),
        (
            'a plain user\'s dump',
            m3.clavsql('dump', user='bob', password='bob'),
            DENIED,
        ),
        (
            'a plain user\'s plan',
            run_plan(m3, team('team_b'), user='bob', password='bob'),
            DENIED,
        ),
    ):
        TAP.ok(
            status == 1 and re.search(message, output),
            what + ' makes clavsql fail with an explanation',
            output,
        )
    TAP.like(
        m2.ask(
            apply_statement("MANAGE USERS LIKE 'bob'; GRANT root TO bob"),
            user='bob',
            password='bob',
        ),
        '^42501',
        'APPLY PERMISSIONS is denied to an ordinary user',
    )
    TAP.equal(
        m1.ask('DUMP PERMISSIONS'),
        before,
        'refused files leave all permissions unchanged',
    )


def test_watches(cluster, m1, m2, m3):
    watches = [
        access.open_watch(member, m1.login('ann', 'ann')) for member in cluster
    ]
    for text, wanted, what in (
        (
            team('team_b'),
            'new',
            'watches continue if a file moves their keys to another role',
        ),
        (
            team('team_b', "PREFIX 'k'"),
            'new',
            'watches continue if a file replaces their permission with a wider one',
        ),
        (
            team('team_b', "KEY 'elsewhere'"),
            DENIED,
            'watches are cancelled if a file removes their permission',
        ),
    ):
        status = run_apply(m2, text, '--plan', plan_id(run_plan(m2, text)[1]))[
            0
        ]
        m1.put('k', 'new')
        TAP.equal(
            (status, [told(watch) for watch in watches]),
            (0, [wanted] * 3),
            what,
        )


def test_teams(cluster, m1, m2, m3):
    """Two teams whose names are alike, each with a file."""

    def text(name, more='', underscore=r'\_'):
        return f"""MANAGE ROLES LIKE '{name}{underscore}%'; CREATE ROLE {name}_rw; CREATE USER {name}_app IN ROLE {name}_rw;
            GRANT READWRITE ON PREFIX '/{name}/' TO {name}_rw; {more}"""

    scope = '--name-prefix', 'pay_', '--key-prefix', '/pay/'
    payroll = write(
        'payroll.sql',
        text(
            'payroll',
            "ASSERT ONLY payroll_rw, root CAN READ PREFIX '/payroll/'",
        ),
    )
    assert m1.clavsql('apply', payroll)[0] == 0
    before = m1.ask('DUMP PERMISSIONS')
    status, output = run_apply(m2, text('pay', underscore='_'))
    TAP.ok(
        status == BREAKS
        and 'may break: the role payroll_rw is dropped, but is held by payroll_app'
        in output,
        'clavsql apply does not drop an unused role that somebody holds without --plan',
        output,
    )
    TAP.equal(
        m2.console().error(apply_statement(text('pay', underscore='_'))),
        '55000',
        'APPLY PERMISSIONS does not drop a role that somebody holds without IF PLAN',
    )

    theft = text('pay', "GRANT READ ON PREFIX '/payroll/' TO pay_rw")
    for what, file, message in (
        (
            "changes another team's role",
            text(
                'pay',
                "CREATE ROLE payroll_rw; GRANT READ ON KEY '/pay/k' TO payroll_rw",
                '_',
            ),
            'role "payroll_rw", which is outside',
        ),
        (
            "grants another team's keys",
            theft,
            "permission on PREFIX '/payroll/' is outside",
        ),
        (
            'grants a predefined role',
            text(
                'pay',
                "MANAGE USERS LIKE 'pay_app'; GRANT clav_snapshot TO pay_app",
            ),
            'predefined',
        ),
        (
            "changes another team's user",
            text('pay', 'GRANT pay_rw TO payroll_app'),
            'user "payroll_app", who is outside',
        ),
    ):
        results = [
            m1.clavsql('plan', write('pay.sql', file), *scope),
            run_apply(m2, file, *scope),
            run_apply(
                m3, file, *scope, '--plan', plan_id(run_plan(m3, file)[1])
            ),
        ]
        TAP.ok(
            all(
                status == 1 and message in output for status, output in results
            ),
            'a scope refuses a file that %s, even with --plan' % what,
            results,
        )
    TAP.equal(
        [
            run_apply(m1, theft, *options)[0]
            for options in (
                ['--name-prefix', '', '--key-prefix', '/'],
                ['--key-prefix', '/'],
                [
                    *scope,
                    payroll,
                    '--name-prefix',
                    'payroll_',
                    '--key-prefix',
                    '/payroll/',
                ],
            )
        ],
        [3] * 3,
        'an empty prefix, keys without names, and a scope for each of several files are usage errors',
    )
    link = os.path.join(os.path.dirname(payroll), 'host=elsewhere.sql')
    os.symlink('nowhere', link)
    TAP.like(
        m1.clavsql('plan', payroll, link)[1],
        'could not read',
        'the name of a dangling link is not taken for a connection string',
    )
    status, output = m1.clavsql('plan', write('pay.sql', theft), payroll)
    TAP.ok(
        status == 1
        and 'payroll.sql: line 2: assertion failed: the role "pay_rw"'
        in output,
        "a plan of several files shows that one breaks another's assertion",
        output,
    )
    TAP.equal(
        m1.ask('DUMP PERMISSIONS'),
        before,
        'none of these files has changed anything',
    )

    pay = write('pay=1.sql', text('pay'))
    status, output = m1.clavsql('plan', payroll, pay)
    TAP.equal(
        [
            status,
            m2.clavsql('apply', pay, *scope, '--plan', plan_id(output))[0],
            m3.clavsql('plan', pay, payroll)[0],
        ],
        [DIFFERS, 0, 0],
        'a file inside its scope is applied with the ID from a plan of all files',
    )
    many = [
        write(
            't%d.sql' % n,
            text(
                't%d' % n,
                "CREATE ROLE t{0}_a; GRANT READ ON KEY '/t{0}/a' TO t{0}_a;"
                "ASSERT ONLY t{0}_a, t{0}_rw, root CAN READWRITE PREFIX '/t{0}/'".format(
                    n
                ),
            ),
        )
        for n in range(600)
    ]
    if TAP.requires(
        not claviger.SANITIZER,
        'with a sanitizer, a statement has no memory limit, and this one exceeds the CPU limit',
    ):
        TAP.equal(
            m1.clavsql('plan', *many)[0],
            DIFFERS,
            'the assertions of 600 files fit into the memory of one statement',
        )


def test_race(cluster, m1, m2, m3):
    """One backend stops between its plan and its proposal, so only apply can
    notice the other file."""
    session = m1.console()
    m1.points.arm(*PLANNED, session.pid)
    session.send(reviewed(m1, team('team_c')))
    cluster.wait(lambda: claviger.is_stopped(session.pid), 'the first plan')
    m2.console().ask(reviewed(m2, team('team_d')))
    os.kill(session.pid, signal.SIGCONT)
    TAP.equal(
        console.sqlstate(session.rows),
        '40001',
        'the slower of two concurrent applies fails with a serialization error',
    )
    TAP.equal(
        dumps(cluster),
        [team('team_d')] * 3,
        'every member has the permissions of the faster of two concurrent applies',
    )


def test_crashes(cluster, *members):
    for n, (point, action) in enumerate(KILLS):
        old, new = dumps(cluster)[0], team('team_%d' % n)
        leader = cluster.leader()
        session, statement = leader.console(), reviewed(leader, new)
        position = os.path.getsize(leader.log)
        armed = leader.points.arm(point, action)
        try:
            is_acknowledged = session.error(statement) is None
        except ConnectionError:
            is_acknowledged = False
        claviger.wait_restart(leader, position)
        cluster.wait_applied()
        found = dumps(cluster)
        TAP.ok(
            not os.path.exists(armed)
            and (
                found == [new] * 3 or found == [old] * 3 and not is_acknowledged
            ),
            'a file is applied completely or not at all if the leader crashes at '
            + point,
            found,
        )


def prepare(member):
    """Let root into the console, who has no password at first."""
    os.makedirs(member.data, 0o700, exist_ok=True)
    write(os.path.join(member.data, 'claviger_hba.conf'), 'local root trust\n')
    return member


def test_first_start():
    path = write('first.sql', team('team_a') + 'GRANT team_missing TO ann;')
    cluster = Cluster(
        3,
        releases.ARGS
        + ['--initial-auth', '--initial-permissions-file=' + path],
        console=True,
    )
    m1, m2, m3 = cluster
    status, output = claviger.run(*m1.command(), '--check')
    TAP.ok(
        status == 1 and 'line 6' in output,
        '--check reports an error in initial_permissions_file with its line',
        output,
    )
    TAP.ok(
        m1.launch().wait_exit() == 1 and 'line 6' in m1.log_text(),
        'an error in initial_permissions_file prevents the start',
        m1.log_text(),
    )
    TAP.equal(
        [name for name in os.listdir(m1.data) if name != 'claviger.lock'],
        [],
        'an invalid initial_permissions_file leaves the data directory empty',
    )
    write('first.sql', team('team_a'))
    TAP.equal(
        claviger.run(*m1.command(), '--check')[0],
        0,
        '--check accepts a valid initial_permissions_file',
    )
    for member in [prepare(m1).launch(), prepare(m2).launch()]:
        member.wait_ready()
    write('first.sql', team('team_b'))
    m3.launch()
    TAP.ok(
        claviger.wait_until(lambda: 'cluster ID mismatch' in m3.log_text())
        and m3.state() != 'ready',
        'a member with different initial permissions cannot join',
        m3.log_text(),
    )
    m3.wipe()
    write(
        'first.sql',
        '-- the same state in other words\n'
        + team('team_a').replace(';\n', '; '),
    )
    prepare(m3).start()
    TAP.equal(
        reads(cluster, ''),
        [NO_USER] * 3,
        'a member with equivalent initial permissions joins, with authentication on',
    )
    TAP.equal(
        dumps(cluster),
        [team('team_a')] * 3,
        'every member starts with the permissions in initial_permissions_file',
    )
    cluster.stop()


def main():
    cluster = Cluster(
        3, releases.ARGS, console=True, audit=True, points=[PLANNED] + KILLS
    ).start()
    cluster.enable_auth()
    for test in (
        test_cycle,
        test_use_after_review,
        test_refusals,
        test_watches,
        test_teams,
        test_race,
        test_crashes,
    ):
        test(cluster, *cluster)
    cluster.stop()
    test_first_start()
    TAP.done()


main()
