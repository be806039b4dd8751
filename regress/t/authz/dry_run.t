#!/usr/bin/python3
"""A dry run warns of what roles mean to HBA rules and the policies of modules.
Real requests then confirm it."""
import os

import claviger
from claviger import Cluster, write
from claviger.auth import access

TAP = claviger.Tap()
BREAKS = 5
RULES = '''local root password
host root all password
host +banned all reject
host +remote 10.0.0.0/8 password
host +staff,+spare,+old 127.0.0.1 password
'''
SETUP = "CREATE ROLE app, staff, spare, old, remote, banned, idle; GRANT READ ON KEY 'k' TO app"
# the user's roles beside app, the change, the rows of its dry run, and whether
# the user can still read
HBA_CASES = [
    ('staff', 'REVOKE staff FROM {}', ['breaks LOGIN'], False),
    ('old', 'DROP ROLE old', ['breaks LOGIN'], False),
    ('staff', 'GRANT banned TO {}', ['breaks LOGIN'], False),
    ('staff, remote', 'REVOKE staff FROM {}', ['may break LOGIN'], False),
    ('staff', "GRANT staff TO {} UNTIL '8 hours'", ['may break LOGIN'], True),
    ('staff', 'GRANT remote TO {}', ['gains LOGIN'], True),
    ('staff, spare', 'REVOKE staff FROM {}', [], True),
    ('staff, idle', 'REVOKE idle FROM {}', [], True),
]
POLICY_CASES = [
    ('staff', 'GRANT idle TO {}', ['may break READ'], False),
    ('staff', "GRANT WRITE ON KEY 'k' TO app", ['gains WRITE'], True),
]


def start(*args):
    cluster = Cluster(1, list(args), console=True)
    os.makedirs(cluster[0].data, 0o700, exist_ok=True)
    write(os.path.join(cluster[0].data, 'claviger_hba.conf'), RULES)
    cluster.start().enable_auth()
    cluster[0].console().ask(SETUP)
    return cluster[0]


def can_read(member, user):
    return (
        access.outcome(lambda: member.get('k', token=member.login(user, 'pw')))
        is None
    )


def add_active_user(member, user, roles):
    member.console().ask(
        f"CREATE USER {user} PASSWORD 'pw' IN ROLE app, {roles}"
    )
    assert can_read(member, user)
    wait_recorded(member, user, 'READ')


def wait_recorded(member, user, access):
    member.cluster.wait(
        lambda: member.ask(
            f"SELECT 1 FROM usage WHERE username = '{user}' AND access = '{access}'"
        )
        == [['1']],
        'the record of use',
    )


def test_cases(member, cases):
    root = member.console()
    for n, (roles, change, rows, still_reads) in enumerate(cases):
        user = 'u%d' % n
        add_active_user(member, user, roles)
        change = change.format(user)
        told = [
            '%s %s' % (row[0], row[3])
            for row in root.ask('EXPLAIN ' + change)
            if row[1] == user
        ]
        root.ask(change)
        TAP.equal(
            (told, can_read(member, user)),
            (rows, still_reads),
            'EXPLAIN predicts the effect of %s for a user in %s'
            % (change, roles),
        )


def test_file(member):
    add_active_user(member, 'ann', 'staff')
    status, output = member.clavsql(
        'plan', write('ann.sql', "MANAGE USERS LIKE 'ann'; GRANT app TO ann;")
    )
    TAP.ok(
        status == BREAKS and '-- breaks: ann: LOGIN' in output,
        "clavsql plan warns that a file would break a user's login",
        output,
    )


def main():
    member = start()
    test_cases(member, HBA_CASES)
    test_file(member)
    member.stop()
    member = start(
        '--modules=abac file='
        + write('rules', 'deny read key k for role idle\n')
    )
    test_cases(member, POLICY_CASES)
    member.stop()
    TAP.done()


main()
