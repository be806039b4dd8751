#!/usr/bin/python3
# check-long: only
# check-long: alone
# Each view of the web console with 100 000 keys, wide and narrow, light and
# dark: nothing overflows, and all text can be read.
#
#     screenshots.t [DIRECTORY [SECONDS]]
#
# The pictures are saved in DIRECTORY, after SECONDS of load for the charts.
# `make screenshots` renews those of the manual.
import math
import os
import sys
import threading
import time

import claviger
from claviger.client.browser import Browser
from claviger.workload.company import NUL_KEY, Company

DIRECTORY = sys.argv[1] if sys.argv[1:] else None
# the charts get a point in ten seconds
LOAD_SECONDS = int(sys.argv[2]) if sys.argv[2:] else 0

# WCAG 2.1, 1.4.3; controls without a name; what is wider than the window
FAULTS = '''
const luminance = colour => colour.match(/[\\d.]+/g).slice(0, 3).map(c => c / 255)
    .map(c => c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4)
    .reduce((sum, c, i) => sum + c * [0.2126, 0.7152, 0.0722][i], 0.05);
const background = e => getComputedStyle(e).backgroundColor.endsWith(', 0)') ? background(e.parentElement) :
    getComputedStyle(e).backgroundColor;
const faults = [];
for (const e of [...document.querySelectorAll('body *')].filter(e => e.checkVisibility())) {
    const [a, b] = [getComputedStyle(e).color, background(e)].map(luminance);
    if ([...e.childNodes].some(n => n instanceof Text && n.data.trim()) && Math.max(a / b, b / a) < 4.5)
        faults.push('low contrast: ' + e.textContent);
    if (e.matches('button, a, input, select, textarea') && !(e.ariaLabel || e.labels?.length || e.textContent))
        faults.push('no name: ' + e.outerHTML);
    if (e.matches('dialog') && e.scrollWidth > e.clientWidth)
        faults.push('the dialog is too wide');
}
if (document.querySelector('.stale'))
    faults.push('a query has failed');
if (document.documentElement.scrollWidth > innerWidth)
    faults.push('the page is too wide');
return faults;
'''

tap = claviger.Tap()
company = Company()
company.grow()
tap.equal(
    [
        company.admin.value('SELECT count(*) FROM ' + rows)
        for rows in ('users', "roles WHERE permissions > 0", 'keys')
    ],
    ['200', '100', '100000'],
    'the test data has 200 users, 100 roles and 100,000 keys',
)
browser = Browser()
is_over = threading.Event()


def load():
    while not is_over.is_set():
        company[0].get('/shop/stock/1041', token=company.token_of('shop'))
        time.sleep(
            0.025
            + 0.012 * math.sin(time.monotonic() / 9)
            + 0.008 * math.sin(time.monotonic() / 23)
        )


def look(name, top=None):
    """top: the selector of an element to scroll to."""
    browser.settle()
    faults = []
    for scheme, width in ('dark', 1280), ('light', 400), ('light', 1280):
        browser.prefer(scheme)
        browser.resize(width, 800)
        if top:
            browser.script(
                'document.querySelector(arguments[0]).scrollIntoView()', top
            )
        faults += [
            '%s, %d: %s' % (scheme, width, fault)
            for fault in browser.script(FAULTS)
        ]
        if DIRECTORY:
            suffix = (
                '-dark'
                if scheme == 'dark'
                else ('-narrow' if width == 400 else '')
            )
            browser.driver.save_screenshot(
                os.path.join(DIRECTORY, name + suffix + '.png')
            )
    tap.is_empty(
        faults + browser.complaints(),
        'the view "%s" fits, is readable and causes no errors' % name,
    )


if LOAD_SECONDS:
    threading.Thread(target=load, daemon=True).start()
    time.sleep(LOAD_SECONDS)
company.make_mistakes()
browser.driver.get(company[0].web_url)
browser.find('.login')
look('login')
browser.log_in('root')
look('first-screen')
browser.click('button.node', '/teams/')
look('access')
tap.is_empty(
    [
        kind
        for kind in ('admin', 'read', 'deploy', 'app', 'vault')
        if not browser.all(
            '.cell', "warehouse_%s, PREFIX '/teams/warehouse/'" % kind
        )
    ],
    "the last team's row in the access matrix lists its roles",
)
browser.click('button', "with access to PREFIX '/teams/payments/'")
look('who')
browser.visit('access?by=users')
browser.click('button.cell', "reports, PREFIX '/billing/'")
look('explanation')
browser.visit('access?prefix=/teams/payments/s')
look('access-prefix')
browser.advance(8)
browser.visit('access?by=users')
look('access-unused')
browser.advance(0)
browser.visit('denials')
look('denials')
browser.click('button', 'Grant', row='/billing/rates')
browser.find('dialog footer button', 'Grant')
look('grant')
for name, address in [
    ('users', 'users'),
    ('roles', 'users?list=roles'),
    ('user', 'users?user=billing'),
    ('history', 'users?list=history'),
    ('role', 'users?role=shop'),
]:
    browser.visit(address)
    look(name)
browser.click('button', 'Revoke', row="'/shop/'")
look('revoke')
company.admin.ask("CREATE USER mailer PASSWORD 'mailer' IN ROLE root")
for method, keys in (
    (
        'KV/Put',
        [
            '/mail/outbox/550e8400-e29b-41d4',
            '/mail/outbox/9b2e1c70-11aa-4f0e',
            '/service/mail/10.0.0.7:25',
            '/teams/messaging/state/mailer',
        ],
    ),
    (
        'KV/Range',
        [
            '/mail/outbox/550e8400-e29b-41d4',
            '/teams/messaging/secrets/key-0001',
            '/config/database/host',
        ],
    ),
):
    for key in keys:
        company[0].call(
            method, token=company.token_of('mailer'), key=key.encode()
        )
company[0].delete(
    b'/teams/messaging/state/mailer', token=company.token_of('mailer')
)
company.wait(
    lambda: len(
        company.admin.ask(
            "SELECT 1 FROM usage WHERE username = 'mailer' AND keys IS NOT NULL"
        )
    )
    == 7,
    'the uses',
)
browser.visit('users?user=mailer')
browser.find('select', "PREFIX '/teams/messaging/state/'").send_keys(
    "PREFIX '/teams/messaging/s"
)
look('suggestion', '.card:has(.suggestion)')
browser.click('button', 'Create the role')
look('suggestion-dialog')
company.admin.ask(
    "DELETE PREFIX '/mail/'; DELETE PREFIX '/service/mail/'; DROP USER mailer"
)
browser.visit('keys?key=/billing/rates')
browser.click('button', 'Show value')
browser.find('pre.value')
look('keys')
browser.click('button', 'Differences')
look('differences')
for name, key in ('json', '/teams/accounts/config/service-0003'), (
    'binary',
    '\\x' + NUL_KEY.hex(),
):
    browser.visit('keys?key=' + key)
    browser.click('button', 'Show value')
    browser.find('pre.value')
    look(name)
    browser.click('button', 'Edit')
    browser.find('textarea')
    look(name + '-edit')
browser.visit('keys?folder=/teams/catalog/')
look('folder')
browser.click('button', 'Delete')
browser.find('footer')
look('folder-delete')
before = time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime())
company[1].call(
    'KV/DeleteRange',
    token=company.token_of('dara.berg'),
    **company.prefix('/teams/catalog/secrets/'),
)
company[1].put(
    '/teams/catalog/config/service-0001',
    '{}',
    token=company.token_of('dara.berg'),
)
for name, address in [
    ('changes', ''),
    ('search', 'search=worker-0004'),
    ('deleted-key', 'deleted=1&key=/teams/catalog/secrets/key-0002'),
    ('deleted', 'deleted=1&folder=/teams/catalog/'),
]:
    began = time.monotonic()
    browser.visit('keys?' + address)
    print('# %s: complete after %.2f s' % (name, time.monotonic() - began))
    look(name)
company[1].put('/teams/catalog/secrets/key-0007', 'reissued')
browser.click('button', 'Restore')
browser.fill('Time', before)
browser.find('summary', '799 keys will be brought back')
look('restore')
browser.click('button', 'Cancel')
browser.click('button', 'Undo', row='800 keys deleted')
browser.click('summary', 'brought back')
look('undo')
browser.confirm('Undo')
look('undone')
browser.visit('keys?folder=/teams/')
browser.click('button', 'Delete')
browser.confirm('Delete')
began = time.monotonic()
browser.click('button', 'Undo', row='99,979 keys deleted')
browser.confirm('Undo')
print('# dry run and undo of 99 979 keys: %.2f s' % (time.monotonic() - began))
tap.equal(
    company.admin.value('SELECT count(*) FROM keys'),
    '100000',
    'the page can delete and restore almost 100,000 keys',
)
browser.wait(
    lambda: not browser.all('.toasts .notice'), 'the end of the message'
)
company.admin.ask(
    "ALTER USER shop PASSWORD 'new' RETAIN CURRENT PASSWORD UNTIL '1 day';"
    "REVOKE CERTIFICATE SERIAL '4f1a' ISSUER 'CN=Our CA' FORCE"
)
browser.visit('leases')
look('leases')
browser.click('td a[href*="id="]')
browser.find('h2', 'Attached keys')
look('lease')
for name, address in [
    ('rotation', 'users?user=shop'),
    ('credentials', 'sessions?list=credentials'),
    ('revoked', 'sessions?list=revoked'),
    ('cluster', 'cluster'),
    ('sessions', 'sessions'),
    ('watches', 'sessions?list=watches'),
    ('sql', 'sql'),
]:
    browser.visit(address)
    if name == 'sql':
        browser.find('textarea').send_keys(
            'SELECT username, access, keys, known_since\n'
            'FROM effective_permissions WHERE last_used IS NULL'
        )
        browser.click('button', 'Run')
        browser.find('.result')
    look(name)
for team, part in ('accounts', 1.01), ('catalog', 0.86), ('payments', 0.4):
    company.admin.ask("ALTER PREFIX '/teams/%s/' LIMIT '1GB'" % team)
    used = int(
        company.admin.value(
            "SELECT used_bytes FROM prefix_limits WHERE prefix = '/teams/%s/'"
            % team
        )
    )
    company.admin.ask(
        "ALTER PREFIX '/teams/%s/' LIMIT %d" % (team, used / part)
    )
browser.visit('load?list=limits')
look('limits')
company.admin.ask('ALTER USER billing RATE LIMIT 50')
browser.visit('load')
for n in range(3000):
    company.error_of(
        company[n % 3],
        'billing',
        'KV/Put',
        key=b'/shop/orders',
        value=b'v' * 2000,
    )
browser.find('tr', 'denied')
look('load')
browser.click('button', 'Limit', row='billing')
look('rate-limit')
browser.click('button', 'Cancel')
for user in 'auditor', 'ana.berg':
    browser.log_out()
    browser.log_in(user)
    for view in 'access', 'denials', 'keys':
        browser.visit(view)
        look('%s-%s' % (user.split('.')[0], view))
is_over.set()
tap.done()
