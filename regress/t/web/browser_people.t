#!/usr/bin/python3
"""People from an identity provider in the web console.

    browser_people.t [DIRECTORY]

Pictures of the pages are saved in DIRECTORY.
"""
import sys
import time

import claviger
from claviger.auth.labels import Issuer
from claviger.client.browser import Browser

TAP = claviger.Tap()
ISSUER = Issuer()
ADMIN = '21cb4e4b-1f0e-4c63-9a55-0c8d8a6f7e11'
DANA = '7d0a9c52-66b1-4f3e-8d27-b1c5e0a4f9d3'
MARKUP = '<img src=x onerror=alert(1)>\'";--\u202e\x1b[31m'
PEOPLE = [
    (ADMIN, 'Alice Martin', 'admins'),
    (DANA, 'Dana Ortiz', 'shop'),
    ('0b7e11d4-3c58-4a09-b6f2-5e9d7c31a840', 'Sam Lee', 'shop'),
    ('e4f2a6b8-90d1-47c5-a3e8-2f6b0d19c7a5', 'Sam Lee'),
    ('markup', MARKUP, 'shop'),
    ('wide', 'W' * 64, 'shop'),
    ('tall', 'Z' + '\u0351' * 20 + ' \u05e9\u05dc\u05d5\u05dd 1', 'shop'),
    ('pretender', 'root'),
]


def look(name):
    """Check that the page fits a wide and a narrow window."""
    for width in 400, 1280:
        browser.resize(width, 900)
        TAP.ok(
            browser.script(
                """return [document.documentElement, ...document.querySelectorAll('dialog')]
                .every(e => e.scrollWidth <= e.clientWidth)"""
            ),
            '%s fits into %d pixels' % (name, width),
        )
        if sys.argv[1:]:
            browser.driver.save_screenshot(
                '%s/%s-%d.png' % (sys.argv[1], name, width)
            )


def test_sidebar():
    browser.driver.get(server.web_url + '/#/users')
    browser.click('summary', 'token')
    browser.fill('Token', ISSUER.token(*PEOPLE[0]) + '\n')
    browser.find('.account .label', 'Alice Martin')
    TAP.ok(
        browser.find('.account .name').size['height'] < 30,
        'a long name takes one line of the sidebar',
    )


def test_list():
    browser.visit('users')
    TAP.like(
        browser.read('tr', DANA),
        r'Dana Ortiz\s+not stored\s+shop',
        'Users lists a person with the label and the roles from the source',
    )
    TAP.equal(
        [
            len(browser.all('tr:has(.badge)', label))
            for label in ('Sam Lee', 'pretender', 'Dana')
        ],
        [2, 1, 0],
        'labels that another user has as label or name are marked',
    )
    TAP.equal(
        [browser.all('main img'), browser.read('.label', 'onerror')],
        [[], MARKUP.replace('\u202e\x1b', '\ufffd')],
        'a label with markup is shown as text',
    )
    look('users')
    browser.find('[type=search]').send_keys('ortiz dana')
    TAP.equal(
        [DANA in row.text for row in browser.all('tbody tr')],
        [True],
        'the filter finds a person by label',
    )


def test_temporary_grant():
    def reads():
        return ISSUER.visit(server, *PEOPLE[1], key='/prod/a') is None

    browser.click('tbody a', DANA)
    TAP.unlike(
        browser.read('tr', 'from the source'),
        'Revoke',
        'a role from the source cannot be revoked',
    )
    browser.click('button', 'Grant a role')
    browser.choose('Role', 'prod')
    browser.choose('For', 'Until a time…')
    end = browser.find('[type=datetime-local]')
    browser.script(
        """arguments[0].value = new Date(arguments[1] * 1000).toLocaleString('sv').replace(' ', 'T');
        arguments[0].dispatchEvent(new Event('input', {bubbles: true}))""",
        end,
        int(time.time()) + 3600,
    )
    browser.find('dialog .badge', 'gains')
    look('grant')
    TAP.like(
        browser.confirm('Grant'),
        r"GRANT 'prod' TO 'sso:%s' UNTIL '20" % DANA,
        'the dialog grants the role until a time',
    )
    TAP.ok(reads(), 'the person has the granted role')
    TAP.like(
        browser.read('tr', 'prodgranted'),
        r'in (1 hour|\d+ minutes)',
        'the page shows when the role ends',
    )
    look('user')
    root.ask(
        '''GRANT prod TO "sso:%s" UNTIL '%d seconds' '''
        % (DANA, 8 * claviger.SLOW)
    )
    browser.visit('users?user=sso:' + DANA)
    browser.find('tr', 'prodgranted')
    browser.wait(lambda: not browser.all('tr', 'prodgranted'), 'the end')
    TAP.ok(
        not reads(), 'the role leaves the page when it ends, without a reload'
    )


def test_search_in_dialog():
    browser.visit('users?role=prod')
    browser.click('button', 'Grant to a user')
    browser.fill('Search', 'sam lee')
    TAP.equal(
        [
            browser.text('dialog').count('label not unique'),
            bool(browser.find('.notice.warning', 'Another user')),
        ],
        [2, True],
        'the dialog finds people by label, and warns if it is not unique',
    )
    browser.find('dialog .badge', 'gains')
    look('search')
    browser.fill('Search', 'Bare')
    TAP.ok(
        browser.find('[role=alert]', 'would lock the person out')
        and not browser.all('dialog footer button', 'Grant'),
        'the dialog refuses to store a name that is not qualified',
    )
    browser.visit('users?user=bare')
    TAP.ok(
        browser.find('.notice', 'not qualified')
        and not browser.all('button', 'Grant a role'),
        "that person's page explains why it offers no grant",
    )
    look('unqualified')


def test_other_views():
    client = claviger.Client(server, token=ISSUER.token(*PEOPLE[2]))
    lease = client.call('Lease/LeaseGrant', TTL=600).ID
    client.put('k', 'v', lease=lease)
    assert claviger.text_of(lambda: client.get('/secret'))
    for view in (
        'access?by=users&name=lee',
        'keys?key=k',
        'leases',
        'load',
        'sessions',
        'users?role=shop',
        'denials',
    ):
        browser.visit(view)
        TAP.ok(browser.find('main .label', 'Sam Lee'), view + ' shows labels')
        look(view.replace('?', '-').split('=')[0])
    browser.click('button', 'Grant', row='/secret')
    browser.confirm('Grant')
    TAP.equal(
        claviger.text_of(lambda: client.get('/secret')),
        None,
        'a denial of a person who is not stored leads to a grant',
    )
    browser.visit('access')
    browser.click('button', "with access to PREFIX 'k'")
    TAP.ok(browser.find('dialog .label', 'Dana'), 'WHO CAN shows labels')
    look('who-can')


cluster = claviger.Cluster(1, console=True, web=True, args=ISSUER.args).start()
cluster.enable_auth()
server = cluster[0]
root = server.console()
root.ask(
    """CREATE ROLE shop, prod; GRANT READWRITE ON PREFIX 'k' TO shop;
    GRANT READ ON PREFIX '/prod/' TO prod"""
)
for person in PEOPLE:
    ISSUER.visit(server, *person)
ISSUER.visit(server, 'bare', 'Bare Name', 'shop', issuer='bare')
cluster.wait(
    lambda: root.value('SELECT count(label) FROM users') == '9', 'the labels'
)
browser = Browser()
test_sidebar()
test_list()
test_temporary_grant()
test_search_in_dialog()
test_other_views()
TAP.is_empty(browser.complaints(), 'the browser reports no errors')
TAP.done()
