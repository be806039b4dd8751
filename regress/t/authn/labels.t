#!/usr/bin/python3
"""The labels of users, and the people from a module in the console's tables."""
import os
import time

import claviger
from claviger import wait_until
from claviger.auth.labels import Issuer
from claviger.client import console
from claviger.deployment import document
from claviger.server import releases

TAP = claviger.Tap()
ISSUER = Issuer()
SET_UP = """CREATE ROLE shop, viewer, prod; GRANT READWRITE ON PREFIX 'k' TO shop;
    GRANT READ ON KEY 'k' TO viewer; GRANT READ ON PREFIX '/prod/' TO prod"""


def row_of(name, columns, session=None):
    rows = (session or ROOT).ask(
        "SELECT %s FROM users WHERE name = '%s'" % (columns, name)
    )
    return rows[0] if rows else None


def becomes(name, columns, want, what, session=None):
    wait_until(lambda: row_of(name, columns, session) == want, 90)
    TAP.equal(row_of(name, columns, session), want, what)


def admit(subject, label, *groups, **more):
    """A person visits, and gets a row with a label."""
    name = subject if more.get('issuer') else 'sso:' + subject
    ISSUER.visit(FIRST, subject, label, *groups, **more)
    MEMBERS.wait(lambda: row_of(name, 'label') == [label], 'the label')


def test_remarks():
    def remark(statement):
        ROOT.notices.clear()
        try:
            ROOT.ask(statement)
        except console.Refused as error:
            return error.hint
        return ' '.join(ROOT.notices)

    admit('f1', 'frank', 'shop')
    admit('unmapped', 'Unmapped', 'shop', issuer='bare')
    for statement, part in (
        ('GRANT viewer TO frank', "another user's label"),
        ('ALTER USER frank NOLOGIN', "another user's label"),
        (
            'ALTER USER frank LOGIN; REVOKE shop FROM "sso:f1"',
            'from the source',
        ),
        (
            'GRANT viewer TO "sso:f1"; REVOKE shop FROM "sso:f1"',
            'from the source',
        ),
        (
            'GRANT shop TO "sso:f1"; REVOKE shop FROM "sso:f1"',
            'from the source',
        ),
        ('GRANT viewer TO unmapped', 'locked out unless a map'),
    ):
        *earlier, last = statement.split('; ')
        for each in earlier:
            ROOT.ask(each)
        TAP.contains(
            remark(last), part, 'a likely mistake is explained: ' + statement
        )


def test_listing():
    ISSUER.visit(MEMBERS[1], 'a1', 'Ann Lee', 'shop')
    becomes(
        'sso:a1',
        'label, roles, granted_roles, source_roles, is_stored, is_qualified,'
        'is_external, can_login, label_is_ambiguous, last_seen IS NOT NULL',
        ['Ann Lee', '{shop}', '{}', '{shop}', 'f', 't', 't', 't', 'f', 't'],
        'users lists a person whom another member has seen',
    )
    assert ISSUER.visit(FIRST, 'idle')
    becomes(
        'sso:idle',
        'label, roles, last_used',
        [None, '{}', None],
        'a person without roles, label or permitted requests is listed',
    )
    admit('boss', 'The Boss', 'admins')
    admit('plain', 'Plain', 'viewer', issuer='bare')
    TAP.equal(
        row_of('plain', 'is_qualified'), ['f'], 'a bare name is not qualified'
    )
    TAP.equal(
        ROOT.ask('SELECT name FROM users WHERE is_admin'),
        [['root'], ['sso:boss']],
        "the checklist's query finds an administrator from a provider",
    )
    ROOT.ask('CREATE USER "sso:b"; CREATE USER zed; CREATE USER "sso:a1"')
    names = ['plain', 'root', 'sso:a1', 'sso:b', 'sso:boss', 'sso:idle', 'zed']
    TAP.equal(
        [
            [row[0] for row in ROOT.ask('SELECT name FROM users ' + rest)]
            for rest in (
                'ORDER BY name',
                "WHERE name > 'sso:a1' AND name <= 'sso:boss'",
                "WHERE name > '%s'" % ('s' * 2000),
            )
        ],
        [names, names[3:5], ['zed']],
        'stored users and people come once each, in the order of their names',
    )
    ROOT.ask("""GRANT shop, prod TO "sso:a1" UNTIL '1 hour'""")
    TAP.equal(
        row_of('sso:a1', 'roles, granted_roles, source_roles, is_stored'),
        ['{prod,shop}', '{prod,shop}', '{shop}', 't'],
        'roles is the union of both kinds',
    )
    ann = FIRST.console(
        'token', ISSUER.token('a1', 'Ann Lee', 'console', 'shop')
    )
    for session, who in (ROOT, 'an administrator'), (ann, 'the person'):
        for table in 'memberships', 'effective_permissions':
            TAP.equal(
                session.ask(
                    """SELECT role, origin, valid_until IS NULL, label FROM %s
                    WHERE username = 'sso:a1' AND role <> 'clav_console'
                    ORDER BY 1, 2"""
                    % table
                ),
                [
                    ['prod', 'granted', 'f', 'Ann Lee'],
                    ['shop', 'granted', 'f', 'Ann Lee'],
                    ['shop', 'source', 't', 'Ann Lee'],
                ],
                '%s shows both kinds of roles to %s' % (table, who),
            )
    ROOT.ask('CREATE USER plain')
    TAP.equal(
        row_of('plain', 'roles'),
        ['{}'],
        'a stored user who locks a person out does not show the roles of that person',
    )


def test_tables():
    client = claviger.Client(MEMBERS[1], token=ISSUER.token('c', 'Cy', 'shop'))
    client.put('k', 'v', lease=client.call('Lease/LeaseGrant', TTL=600).ID)
    assert claviger.text_of(lambda: client.get('other'))
    ROOT.ask('CREATE USER "sso:c"')
    for table, name, label in [
        ('sessions', 'username', 'label'),
        ('session_credentials', 'username', 'label'),
        ('denials', 'username', 'label'),
        ('usage', 'username', 'label'),
        ('keys', 'username', 'label'),
        ('history', 'username', 'label'),
        ('leases', 'owner', 'label'),
        ('traffic', 'name', 'label'),
        ('accounts', 'name', 'label'),
        ('permission_history', 'target_user', 'target_label'),
    ]:
        sql = "SELECT DISTINCT %s FROM %s WHERE %s = 'sso:c'"
        TAP.ok(
            wait_until(
                lambda: ROOT.ask(sql % (label, table, name)) == [['Cy']]
            ),
            '%s shows the label' % table,
        )
    other = FIRST.console('token', ISSUER.token('d', 'Cy', 'console', 'shop'))
    becomes('sso:d', 'label_is_ambiguous', ['t'], 'a shared label is marked')
    TAP.equal(
        [
            other.ask('SELECT name, label, label_is_ambiguous FROM users'),
            other.ask('SELECT username, label FROM keys'),
        ],
        [[['sso:d', 'Cy', None]], [['sso:c', None]]],
        'an ordinary user learns nothing about the labels of others',
    )
    long = 'x' * 59
    admit(long, 'Short')
    ISSUER.visit(FIRST, long + 'more', 'Long', key='denied')
    TAP.equal(
        ROOT.ask("SELECT label FROM denials WHERE keys = 'KEY ''denied'''"),
        [[None]],
        'a truncated name does not get the label of another user',
    )


def test_hostile_text():
    cases = [
        ('\x1b[2Jx\r\ny\x9b', '\ufffd[2Jx\ufffd\ufffdy\ufffd', 'f'),
        (' Ann\u200b \u00a0\u202eLEE ', 'Ann LEE', 't'),
        ('root', 'root', 't'),
        ('sso:boss', 'sso:boss', 't'),
        ('x' + '\u00e9' * 4000, 'x' + '\u00e9' * 31, 'f'),
        ('"},"user":"root\\', '"},"user":"root\\', 'f'),
        (['no text'], None, None),
    ]
    for i, (sent, shown, is_ambiguous) in enumerate(cases):
        name = 'sso:h%d' % i
        assert ISSUER.visit(FIRST, name[4:], sent, 'viewer') is None
        becomes(
            name,
            'label, label_is_ambiguous',
            [shown, is_ambiguous],
            'the label %.30a is stored as %.30a' % (sent, shown),
        )
        TAP.equal(
            FIRST.audit_events(rpc='Connection/Login', user=name)[0].get(
                'label'
            ),
            shown,
            'the login event has the same label',
        )
    FIRST.login('token', ISSUER.token('e', 'Eve'))
    TAP.equal(
        FIRST.audit_events(rpc='Auth/Authenticate', name='sso:e')[0]['label'],
        'Eve',
        'the event of Authenticate has the label',
    )
    becomes('sso:e', 'label', ['Eve'], 'Authenticate records the label')
    TAP.equal(
        ROOT.error('GRANT prod TO "Eve"'), '42704', 'GRANT refuses a label'
    )


def test_flapping():
    begun_s = time.monotonic()
    recorded = set()
    for i in range(40):
        ISSUER.visit(FIRST, 'flap', 'n%d' % i, 'viewer', 'team-%d' % i)
        # this waits for a log entry, which would also contain the change
        admit('pace%d' % i, 'Pace %d' % i)
        recorded.add(tuple(row_of('sso:flap', 'label, source_roles')))
    TAP.ok(
        len(recorded) <= 22 + (time.monotonic() - begun_s) / 30,
        'after a burst, changes of label and roles are held back',
    )
    becomes(
        'sso:flap',
        'label, source_roles',
        ['n39', '{team-39,viewer}'],
        'the latest label and roles are recorded later, without another request',
    )


def test_lifecycle():
    admit('left', 'Dana Ortiz', 'viewer')
    admit('temp', 'Temp', 'viewer')
    ROOT.ask('CREATE USER "sso:temp" IN ROLE prod')
    ROOT.ask('DROP USER "sso:temp"')
    TAP.equal(
        row_of('sso:temp', 'label, is_stored, roles'),
        ['Temp', 'f', '{viewer}'],
        'a person remains listed after CREATE USER and DROP USER',
    )
    ROOT.ask('ALTER USER "sso:left" NOLOGIN')
    ROOT.ask('DISCARD USAGE FOR USER "sso:left"')
    ROOT.ask('DISCARD USAGE')
    TAP.equal(
        [row_of(name, 'label, last_used') for name in ('sso:left', 'sso:temp')],
        [['Dana Ortiz', None], None],
        'DISCARD USAGE forgets people, but not the label of a disabled one',
    )
    for what, command in [
        ('the runbook', document.blocks('runbooks.md', 'Offboard a person')[0]),
        ("clavsql's list of users", r"sql '\du'"),
    ]:
        TAP.like(
            claviger.run(
                'bash',
                '-ec',
                'sql() { CLAVIGER_PASSWORD=x %s/clavsql %s -U root <<<"$1"; }\n%s'
                % (claviger.BINDIR, ' '.join(FIRST.socket_options()), command),
            )[1],
            r'sso:left +\| Dana Ortiz',
            what + ' shows a disabled person with the label',
        )
    TAP.equal(len(set(MEMBERS.hashes())), 1, 'the members have the same hash')
    snapshot = FIRST.save(
        FIRST.login('token', ISSUER.token('boss', None, 'admins'))
    )
    MEMBERS.kill9()
    restored = claviger.Cluster(1, console=True, args=ISSUER.args)[0]
    for what, member in [
        ('restart', MEMBERS.start()[2]),
        ('restore', restored.restore(snapshot).start()),
    ]:
        becomes(
            'sso:left',
            'label',
            ['Dana Ortiz'],
            'a label survives a ' + what,
            member.console(),
        )
    MEMBERS.stop()


def test_format_8():
    cluster = claviger.Cluster(
        1, args=ISSUER.args, kind=releases.Upgradable, audit=True
    ).start()
    member = cluster[0]
    cluster.enable_auth()
    member.ask(SET_UP)
    ISSUER.visit(member, 'idle', 'Idle')
    ISSUER.visit(member, 'old', 'Old Label', 'shop')
    cluster.wait(
        lambda: member.ask("SELECT 1 FROM usage WHERE username = 'sso:old'"),
        'the use',
    )
    TAP.equal(
        member.ask(
            'SELECT name FROM users UNION SELECT username FROM memberships'
            ' UNION SELECT label FROM usage WHERE label IS NOT NULL'
        ),
        [['root']],
        'format 8 lists only stored users, and records no label',
    )
    TAP.equal(
        member.audit_events(rpc='Connection/Login', user='sso:old')[0]['label'],
        'Old Label',
        'the audit has labels in format 8 too',
    )
    member.switch(releases.NEWEST)
    cluster.wait(lambda: member.ask('FINALIZE UPGRADE') == [], 'format 9')
    session = member.restart().console()
    becomes(
        'sso:old',
        'label, source_roles',
        [None, '{shop}'],
        'an entry of format 8 is listed after the upgrade',
        session,
    )
    ISSUER.visit(member, 'old', 'Old Label', 'shop')
    becomes(
        'sso:old',
        'label',
        ['Old Label'],
        'the next token adds the label',
        session,
    )
    cluster.stop()


def test_compromised_backend():
    server = claviger.Cluster(1, console=True, audit=True, args=ISSUER.args)
    server[0].popen = {
        'executable': os.path.join(claviger.BUILDDIR, 'evil', 'claviger')
    }
    server.start().enable_auth()
    root = server[0].console()
    root.ask(SET_UP)
    token = ISSUER.token('m', 'Mallory', 'shop')
    client = claviger.Client(server[0], token=token)
    client.get('k')
    client.put('k', 'forge a label')
    events = server[0].audit_events(rpc='Connection/Login', again=True)
    TAP.equal(
        [event['label'] for event in events],
        ['Mallory'],
        "a login event from a compromised backend has the module's label",
    )
    TAP.ok(
        'Forged' not in open(server[0].audit_path).read(),
        'a compromised backend cannot put a label into the audit',
    )
    server.wait(
        lambda: root.ask("SELECT 1 FROM usage WHERE access = 'clav_compact'"),
        'the report of the compromised backend',
    )
    TAP.equal(
        root.ask('SELECT name, label FROM users WHERE label IS NOT NULL'),
        [['sso:m', 'Mallory']],
        'a compromised backend cannot put a label into the usage record',
    )


MEMBERS = claviger.Cluster(3, console=True, audit=True, args=ISSUER.args)
MEMBERS.start().enable_auth()
FIRST = MEMBERS[0]
ROOT = FIRST.console()
ROOT.ask(SET_UP)
test_listing()
test_tables()
test_hostile_text()
test_flapping()
test_remarks()
test_lifecycle()
test_format_8()
test_compromised_backend()
TAP.done()
