#!/usr/bin/python3
"""The role clav_auditor at the console: each table and each kind of statement.

About users and their access, the auditor must get the same answers as root.
Everything else must be refused or empty.  rpc_matrix.t covers the RPCs;
hostile_services.t and snooping_backend.t cover a compromised backend.
"""
import os
import re

import claviger
from claviger import Cluster
from claviger.auth import access
from claviger.auth.access import outcome
from claviger.client import console

TAP = claviger.Tap()
SECRET = 'classified'
FILE = "MANAGE ROLES LIKE 'shop'; CREATE ROLE shop; GRANT READ ON PREFIX '/other/' TO shop;"
QUOTED_FILE = "'%s'" % FILE.replace("'", "''")

# the tables in which an auditor sees what root sees, and their columns that do
# not change between two queries
AS_ROOT = dict.fromkeys(
    [
        'users',
        'roles',
        'memberships',
        'permissions',
        'effective_permissions',
        'prefix_limits',
        'usage',
        'denials',
        'watches',
        'hba_file_rules',
        'modules',
        'revoked_certificates',
        'permission_history',
    ],
    '*',
)
AS_ROOT.update(
    sessions='id, member, username, address',
    tokens='fingerprint, username',
    members='name',
    session_credentials='session, username, fingerprint',
    accounts='member, name, kind',
    traffic='member, name, kind',
)
CLOSED = [
    'keys',
    'history',
    'leases',
    'lease_keys',
    'processes',
    'settings',
    'log',
    'certificates',
    'corruption_checks',
    'encryption',
    'storage',
    'metrics',
    'calls',
    'call_history',
]
OPEN_TO_ALL = ['alarms']

REPORTS = {
    'EXPLAIN_ACCESS': "EXPLAIN ACCESS shop READ KEY '/shop/a' FROM '10.0.0.1'",
    'WHO_CAN': "EXPLAIN WHO CAN READ PREFIX '/shop/'",
    'SUGGEST_ROLE': 'SUGGEST ROLE FOR USER shop',
    'SUGGEST_GRANTS': 'SUGGEST GRANTS FOR USER shop',
    'DUMP': 'DUMP PERMISSIONS',
}
# refused, but EXPLAIN before them is a report
EXPLAINABLE = {
    'DROP_USER': 'DROP USER shop',
    'DROP_ROLE': 'DROP ROLE shop',
    'GRANT_ROLE': 'GRANT root TO auditor',
    'REVOKE_ROLE': 'REVOKE shop FROM shop',
    'GRANT_KEYS': 'GRANT READ ON ALL KEYS TO shop',
    'REVOKE_KEYS': "REVOKE WRITE ON PREFIX '/shop/' FROM shop",
    'AUTH_ENABLE': 'AUTH ENABLE',
    'APPLY': 'APPLY PERMISSIONS ' + QUOTED_FILE,
}
REFUSED = {
    'CREATE_USER': 'CREATE USER new',
    'ALTER_USER': "ALTER USER auditor PASSWORD 'new'",
    'CREATE_ROLE': 'CREATE ROLE new',
    'ALTER_PREFIX': "ALTER PREFIX '/shop/' LIMIT 1",
    'AUTH_PERMISSIVE': 'AUTH ENABLE PERMISSIVE',
    'AUTH_DISABLE': 'AUTH DISABLE',
    'DISCARD_USAGE': 'DISCARD USAGE',
    'PUT': "PUT '/shop/a' 'x'",
    'GET': "GET '/shop/a'",
    'DELETE': "DELETE '/shop/a'",
    'RESTORE': "RESTORE '/shop/a' TO REVISION 1",
    'UNDO': 'UNDO REVISION 2',
    'KILL_SESSION': "KILL SESSION '{session}'",
    'REVOKE_TOKEN': "REVOKE TOKEN '{token}'",
    'REVOKE_CERTIFICATE': "REVOKE CERTIFICATE SERIAL '1' ISSUER 'CN=a' FORCE",
    'REINSTATE_CERTIFICATE': "REINSTATE CERTIFICATE SERIAL '1' ISSUER 'CN=a'",
    'COMPACT': 'COMPACT',
    'CHECKPOINT': 'CHECKPOINT',
    'FINALIZE_UPGRADE': 'FINALIZE UPGRADE',
    'ALTER_SYSTEM': 'ALTER SYSTEM SET console_max_rows = 5',
    'RELOAD': 'RELOAD',
    'SHOW': 'SHOW encryption_key_command',
}
QUERIES = ['SELECT', 'COPY', 'DECLARE']
OF_SESSION = [
    'EMPTY',
    'FETCH',
    'CLOSE',
    'DEALLOCATE',
    'DISCARD',
    'BEGIN',
    'COMMIT',
    'ROLLBACK',
    'SAVEPOINT',
    'RELEASE',
    'ROLLBACK_TO',
    'SET',
    'LOGOUT',
]
OF_FILES = [
    'MANAGE_ROLES',
    'MANAGE_USERS',
    'ASSERT_CAN',
    'ASSERT_CANNOT',
    'ASSERT_ONLY',
]


def source(path):
    with open(os.path.join(claviger.TOP, 'src', path)) as file:
        return file.read()


def write(member, name, text):
    path = os.path.join(member.dir, name)
    with open(path, 'w') as file:
        file.write(text)
    return path


def check_same(root, auditor, statement):
    """The record of use changes in the background, so the answers may need
    several attempts to agree."""

    def answers():
        root.send(statement)
        auditor.send(statement)
        return root.rows(), auditor.rows()

    def agree():
        expected, got = last[:] = answers()
        return expected and got == expected

    last = []
    TAP.ok(
        claviger.wait_until(agree, 30),
        'an auditor gets the same rows as root: ' + statement[:70],
        last,
    )


def run_shop(root, member):
    """Give each table a row of another user, at this member.  Returns the
    user's watch."""
    root.ask(
        "CREATE ROLE shop; GRANT READWRITE ON PREFIX '/shop/' TO shop; ALTER PREFIX '/shop/' LIMIT 100000"
    )
    token = member.add_user('shop', 'shop')
    member.put(
        '/shop/a',
        SECRET,
        token=token,
        lease=member.call('Lease/LeaseGrant', token=token, TTL=3600).ID,
    )
    outcome(lambda: member.get('/payroll', token=token))
    watch = access.open_watch(member, token, '/shop/a')
    member.cluster.wait(
        lambda: len(root.ask("SELECT 1 FROM usage WHERE keys LIKE '%/shop/a%'"))
        == 2,
        'the record of use',
    )
    return watch


def test_tables(root, auditor):
    TAP.equal(
        sorted([*AS_ROOT, *CLOSED, *OPEN_TO_ALL]),
        sorted(
            re.findall(
                r'^TABLE\((\w+)',
                source('backend/console/engine/tablelist.h'),
                re.M,
            )
        ),
        'the test has an expectation for each table in tablelist.h',
    )
    for table, columns in AS_ROOT.items():
        check_same(root, auditor, 'SELECT %s FROM %s' % (columns, table))
    check_same(root, auditor, 'SELECT * FROM pg_roles')
    TAP.equal(
        auditor.ask("SELECT keys FROM denials WHERE username = 'shop'"),
        [["KEY '/payroll'"]],
        'an auditor sees a denial at another member, including its key',
    )
    TAP.equal(
        [table for table in CLOSED if auditor.ask('TABLE ' + table)],
        [],
        'an auditor sees no rows in the tables about data or the server',
    )
    TAP.equal(
        [
            table
            for table in [*AS_ROOT, 'pg_settings', 'pg_user']
            if re.search(
                SECRET + r'|\$[A-Za-z0-9+/]{16}',
                str(auditor.ask('TABLE ' + table)),
            )
        ],
        [],
        'an auditor sees no value or password hash',
    )


def test_statements(member, root, auditor, guest):
    kinds = re.findall(
        r'^\tSTATEMENT_(\w+)',
        re.search(
            r'enum StatementKind.*?} StatementKind',
            source('include/console/sql.h'),
            re.S,
        )[0],
        re.M,
    )
    TAP.equal(
        sorted(
            [*REPORTS, *EXPLAINABLE, *REFUSED, *QUERIES, *OF_SESSION, *OF_FILES]
        ),
        sorted(kinds),
        'the test has an expectation for each kind of statement',
    )
    for report in [*REPORTS.values()] + [
        'EXPLAIN ' + change for change in EXPLAINABLE.values()
    ]:
        guest.send(report)
        check_same(root, auditor, report)
        TAP.equal(
            console.sqlstate(guest.rows),
            '42501',
            'a report for auditors is denied to a user with only clav_console',
        )
    names = dict(
        session=root.value(
            "SELECT min(id) FROM sessions WHERE username = 'shop'"
        ),
        token=root.value(
            "SELECT fingerprint FROM tokens WHERE username = 'shop'"
        ),
    )
    before = member.call('Auth/AuthStatus')
    for kind, statement in {**EXPLAINABLE, **REFUSED}.items():
        TAP.equal(
            console.sqlstate(lambda: auditor.ask(statement.format(**names))),
            '42501',
            'an auditor is denied the statement ' + kind,
        )
    path = write(member, 'shop.sql', FILE)
    plan = member.clavsql('plan', path, user='auditor', password='auditor')
    TAP.equal(
        plan,
        (5, member.clavsql('plan', path)[1]),
        'clavsql plan gives an auditor the same plan as root',
    )
    after = member.call('Auth/AuthStatus')
    TAP.equal(
        (after.authRevision, after.header.revision),
        (before.authRevision, before.header.revision),
        "an auditor's statements change neither keys nor permissions",
    )


def test_other_roles(cluster, root, auditor):
    TAP.equal(
        re.findall(
            r'GRANT (root|clav_\w+)',
            str(root.ask('SUGGEST ROLE FOR USER auditor')),
        ),
        ['clav_auditor'],
        'SUGGEST ROLE proposes only clav_auditor for an auditor',
    )
    TAP.like(
        str(root.ask('EXPLAIN REVOKE clav_auditor FROM auditor')),
        'breaks',
        'EXPLAIN REVOKE reports that clav_auditor is in use',
    )
    root.ask('GRANT clav_status TO auditor')
    leader = cluster.leader()
    hashes = 'SELECT hash FROM corruption_checks WHERE hash IS NOT NULL'
    cluster.wait(lambda: leader.ask(hashes), 'a corruption check')
    TAP.equal(
        leader.ask(hashes, user='auditor', password='auditor'),
        [],
        'an auditor sees no hash of the data, even with clav_status',
    )
    root.ask('REVOKE clav_auditor FROM auditor')
    TAP.equal(
        console.sqlstate(lambda: auditor.ask('TABLE users')),
        '42501',
        'revoking clav_auditor takes effect in an open session',
    )


def main():
    cluster = Cluster(
        2, ['--corrupt-check-time=1s', '--auth-token-ttl=3600'], console=True
    )
    here, there = cluster
    rules = write(
        here,
        'hba',
        'host all 192.0.2.1/32 naughty\nhost all all password\nlocal all password\n',
    )
    for member in cluster:
        member.args.append('--hba-file=' + rules)
    cluster.start().enable_auth()

    root = here.console()
    root.ask(
        "CREATE USER auditor PASSWORD 'auditor' IN ROLE clav_auditor; CREATE USER guest PASSWORD 'guest' IN ROLE clav_console"
    )
    root.ask(REFUSED['REVOKE_CERTIFICATE'])
    # a use that has lost its permission gives EXPLAIN AUTH ENABLE a row
    here.call('Auth/UserList', token=here.add_user('early', 'clav_auditor'))
    root.ask('REVOKE clav_auditor FROM early')
    watch = run_shop(root, there)
    auditor = here.console('auditor', 'auditor')
    test_tables(root, auditor)
    test_statements(here, root, auditor, here.console('guest', 'guest'))
    test_other_roles(cluster, root, auditor)
    watch.close()
    cluster.stop()
    TAP.done()


main()
