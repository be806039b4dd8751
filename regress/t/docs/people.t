#!/usr/bin/python3
# check-long: run LONG=1
"""A week of access control for people, on three members.

    people.t [DIRECTORY]

The Keycloak recipe of doc/access/identity-providers.md and the runbooks for
temporary access and offboarding are used as printed, but without TLS.  To see a
grant end, the test then repeats it for a few seconds.  With LONG=1, Keycloak is
the real product.  Pictures of the pages are saved in DIRECTORY.
"""
import datetime
import re
import sys
import time

import claviger
from claviger import write
from claviger.auth import access, providers, realproviders
from claviger.client.browser import Browser
from claviger.deployment import document

TAP = claviger.Tap()
if claviger.LONG:
    realproviders.install_keycloak()
document.use_own_network(TAP, own_mounts=True)
providers.set_up_hosts()

CHAPTER = document.read('access/identity-providers.md')
RULE, MAP = re.findall(
    r'^```\n(.*?)^```', CHAPTER.split('\n## Keycloak\n')[1], re.M | re.S
)[:2]
FIND, GRANT, EMERGENCY, REVIEW = document.blocks(
    'runbooks.md', 'Temporary and emergency access (break glass)'
)
SEARCH, DISABLE, *_ = document.blocks('runbooks.md', 'Offboard a person')
PROD, STAGING, WATCHED = '/prod/shop/k', '/staging/shop/k', '/staging/shop/w'
TEAM_FILE = """MANAGE ROLES LIKE 'prod-shop%'; MANAGE USERS LIKE 'prod-shop%';
    CREATE ROLE "prod-shop"; GRANT READWRITE ON PREFIX '/prod/shop/' TO "prod-shop";
    CREATE USER "prod-shop-web" IN ROLE "prod-shop";"""
SECONDS = 4 * claviger.SLOW


def run(commands, name=''):
    """Run a runbook's commands for this user, and return their output."""
    output = SHELL.run(
        'NAME=%s\n' % name
        + re.sub(r'(?m)^(NAMES?)=.*', r'\1=' + name, commands)
    )
    MEMBERS.wait_applied()
    return output


def can(token, key):
    """Whether a token can write the key.  All members must agree."""
    (error,) = set(access.writes(MEMBERS, token, key))
    assert error in (None, access.DENIED), error
    return error is None


def watches(token, key):
    return [access.open_watch(m, token, key) for m in MEMBERS]


def are_alive(streams, key):
    FIRST.put(key, 'alive')
    return all(access.told(stream) == 'alive' for stream in streams)


def end_of(role):
    """When Dana's grant ends, in seconds since the epoch."""
    return datetime.datetime.fromisoformat(
        ROOT.value(
            "SELECT valid_until FROM memberships WHERE username = '%s' AND role = '%s'"
            % (DANA, role)
        )
    ).timestamp()


def minutes_left(role):
    return round((end_of(role) - time.time()) / 60)


def check_expiry(role, streams):
    """Shorten Dana's grant, and check when the watches end."""
    ROOT.ask(
        """GRANT "%s" TO "%s" UNTIL '%d seconds'""" % (role, DANA, SECONDS)
    )
    end_s = end_of(role)
    for member, stream in zip(MEMBERS, streams):
        reason, late_s = access.told(stream), time.time() - end_s
        TAP.equal(
            [reason, 0 <= late_s < 2 * claviger.SLOW],
            [access.DENIED, True],
            'a watch on %s ends when %s does' % (member, role),
        )
        print('# after %d ms' % (late_s * 1000))


def look(view, name):
    BROWSER.visit(view)
    if sys.argv[1:]:
        BROWSER.driver.save_screenshot('%s/%s.png' % (sys.argv[1], name))


def test_grant_before_first_login():
    name = 'keycloak:' + KEYCLOAK.add_account('erik')
    ROOT.ask('CREATE USER "%s"' % name)
    run(GRANT, name)
    token = KEYCLOAK.token_of('erik')
    TAP.equal(
        [can(token, PROD), can(token, STAGING)],
        [True, False],
        'a grant waits for the first login',
    )


def test_two_hours():
    assert can(TOKEN, STAGING) and not can(TOKEN, PROD)
    MEMBERS.wait(lambda: DANA in run(FIND), 'the label')
    run(GRANT, DANA)
    TAP.equal(
        [can(TOKEN, PROD), can(TOKEN, STAGING), minutes_left('prod-shop')],
        [True, True, 120],
        'one statement adds two hours of production to the token she has',
    )
    check_expiry('prod-shop', watches(TOKEN, PROD))
    TAP.ok(not can(TOKEN, PROD), 'the access has ended by itself')


def test_two_hours_in_browser():
    BROWSER.driver.get(FIRST.web_url + '/#/users')
    BROWSER.click('summary', 'token')
    BROWSER.fill('Token', KEYCLOAK.token_of('alice') + '\n')
    BROWSER.find('.account .label', 'alice')
    MEMBERS.wait(
        lambda: 'alice' in run(FIND.replace('dana', 'alice')), 'her label'
    )
    BROWSER.find('[type=search]').send_keys('dana')
    BROWSER.click('tbody a', DANA)
    BROWSER.click('button', 'Grant a role')
    BROWSER.choose('Role', 'prod-shop')
    BROWSER.choose('For', '2 hours')
    BROWSER.find('dialog .badge', 'gains')
    BROWSER.confirm('Grant')
    MEMBERS.wait_applied()
    TAP.equal(
        [can(TOKEN, PROD), minutes_left('prod-shop')],
        [True, 120],
        'an administrator from Keycloak does the same in one dialog',
    )


def test_emergency():
    TAP.like(
        run(EMERGENCY, DANA), 'PERMITTED', 'she is an administrator at once'
    )
    FIRST.call('Auth/RoleAdd', name='by-dana', token=TOKEN)
    TAP.equal(
        ROOT.ask('SELECT label FROM users WHERE is_admin ORDER BY 1'),
        [['alice'], ['dana'], [None]],
        'the list of administrators has both people, and root',
    )
    look('users', 'emergency-users')
    look('users?user=' + DANA, 'emergency-dana')


def test_team_file():
    def clavsql(*words):
        status, output = FIRST.clavsql(
            *words,
            '--name-prefix=prod-shop',
            '--key-prefix=/prod/shop/',
            write('shop.sql', TEAM_FILE),
        )
        assert 'ERROR' not in output, output
        return output

    plan = clavsql('plan')
    clavsql('apply', '--plan', re.search(r'(?m)^-- plan (.*)', plan)[1])
    TAP.like(
        plan,
        'outside the scope, left unchanged: GRANT .*prod-shop.*' + DANA,
        "the team's plan lists her grant",
    )
    TAP.equal(
        [
            ROOT.ask(
                "SELECT username FROM memberships WHERE username LIKE 'prod-%'"
            ),
            minutes_left('root') > 20,
            minutes_left('prod-shop') > 110,
        ],
        [[['prod-shop-web']], True, True],
        'the team revokes its old service, and both of her grants stay',
    )


def test_end_of_emergency():
    TAP.like(
        run(REVIEW, DANA),
        'CREATE ROLE .*by-dana',
        'the review shows her changes',
    )
    TAP.ok(not can(TOKEN, '/secret'), 'she is no longer an administrator')
    run(EMERGENCY, DANA)
    check_expiry('root', watches(TOKEN, '/secret'))


def test_offboarding(staging):
    TAP.ok(
        are_alive(staging, WATCHED),
        "the watches that need only her group's role have lasted all week",
    )
    TAP.like(run(SEARCH), DANA + r'\s+\| dana', 'the runbook finds her by name')
    run(DISABLE, DANA)
    TAP.equal(
        [
            {access.told(stream) for stream in staging},
            set(access.reads(MEMBERS, TOKEN)),
            set(access.reads(MEMBERS, KEYCLOAK.token_of('dana'))),
        ],
        [{'the token is no longer valid, log in again'}]
        + [{access.BAD_TOKEN}] * 2,
        'offboarding ends her watches, and her old and new tokens',
    )
    look('users', 'offboarded-users')
    look('users?user=' + DANA, 'offboarded-dana')
    TAP.equal(
        {
            event.get('label')
            for member in MEMBERS
            for event in member.audit_events(rpc='Connection/Login', user=DANA)
        },
        {'dana'},
        "the audit has her label beside Keycloak's ID",
    )


KEYCLOAK = (realproviders if claviger.LONG else providers).Keycloak()
KEYCLOAK.add_account('alice', 'kv-admins')
DANA = 'keycloak:' + KEYCLOAK.add_account('dana', 'shop-dev')
TOKEN = KEYCLOAK.token_of('dana')

MEMBERS = claviger.Cluster(
    3,
    args=[
        '--hba-file='
        + write(
            'hba',
            'local root trust\nhost root all password\n'
            + RULE.replace('hostssl', 'host'),
        ),
        '--ident-file='
        + write(
            'ident',
            MAP
            + 'keycloak group:kv-admins +root\n'
            + 'keycloak group:shop-dev +staging-shop\n',
        ),
    ],
    console=True,
    web=True,
    audit=True,
).start()
MEMBERS.enable_auth()
FIRST = MEMBERS[0]
ROOT = FIRST.console()
ROOT.ask(
    ''.join(re.findall(r'(?m)^    (?:CREATE ROLE|GRANT) .*\n', CHAPTER))
    + '''CREATE USER "prod-shop-web" IN ROLE "prod-shop";
    CREATE USER "prod-shop-old" IN ROLE "prod-shop"'''
)
MEMBERS.wait_applied()
SHELL = document.Shell()
SHELL.preamble = 'sql() { clavsql %s -U root <<<"$1"; }\n' % ' '.join(
    FIRST.socket_options()
)
BROWSER = Browser()
STAGING_WATCHES = watches(TOKEN, WATCHED)
test_grant_before_first_login()
test_two_hours()
test_two_hours_in_browser()
test_emergency()
test_team_file()
test_end_of_emergency()
test_offboarding(STAGING_WATCHES)
TAP.is_empty(BROWSER.complaints(), 'the browser reports no errors')
TAP.done()
