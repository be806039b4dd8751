#!/usr/bin/python3
"""The web console in Chromium, on a cluster of three."""
import random
import re

from selenium.webdriver import Keys
from selenium.webdriver.common.by import By
from selenium.webdriver.support.select import Select

import claviger
from claviger.client import console, web
from claviger.client.browser import Browser
from claviger.workload.company import Company

TAP = claviger.Tap()
MARKUP = '<img src=x onerror=alert(1)><b>\'";--\u202e'


def is_refused(member, user, method, **fields):
    return company.error_of(member, user, method, **fields) is not None


def run_sql(sql):
    browser.paste(sql)
    browser.click('button', 'Run')
    browser.settle()


def test_login():
    browser.driver.get(company[0].web_url + '/#/denials')
    browser.fill('User', 'root')
    browser.fill('Password', 'wrong\n')
    TAP.like(
        browser.read('[role=alert]'),
        'authentication failed',
        'the login page shows an error for a wrong password',
    )
    browser.log_in('root')
    TAP.equal(
        browser.text('h1'),
        'Denials',
        'the page opens the requested view after the login',
    )
    TAP.equal(
        browser.script(
            'return [document.cookie, localStorage.length, sessionStorage.length]'
        ),
        ['', 0, 0],
        'a login stores nothing in cookies or web storage',
    )


def test_reload():
    browser.driver.refresh()
    browser.find('h1', 'Denials')
    TAP.equal(
        browser.script('return sessionStorage.length'),
        0,
        'a reload keeps the login, and leaves nothing in storage',
    )
    token = browser.module(
        'api.js',
        """
        dispatchEvent(Object.assign(new Event('pageswap'), {activation: {navigationType: 'reload'}}));
        sessionStorage.login = JSON.stringify({...JSON.parse(sessionStorage.login), savedMs: Date.now() - 31000});
        return m.takeSavedToken()""",
    )
    TAP.equal(token, None, 'a token that was saved too long ago is discarded')
    browser.driver.get(company[0].web_url + '/icon.svg')
    TAP.equal(
        browser.script('return sessionStorage.length'),
        0,
        'no token remains in sessionStorage after navigating to another page',
    )
    browser.driver.get(company[0].web_url + '/#/denials')
    browser.log_in('root')
    # test_other_user() checks that a logout still revokes this token
    browser.driver.refresh()
    browser.find('h1', 'Denials')


def test_from_denial_to_grant():
    rates = {'key': b'/billing/rates'}
    TAP.ok(
        is_refused(company[2], 'shop', 'KV/Range', **rates),
        'a request without permission is denied at another member',
    )
    browser.click('button', 'Grant', row='/billing/rates')
    browser.find('dialog .badge', 'gains')
    TAP.ok(
        is_refused(company[2], 'shop', 'KV/Range', **rates),
        "a new denial appears without a reload, and the grant's dry run changes nothing",
    )
    TAP.like(
        browser.confirm('Grant'),
        "GRANT READ ON KEY '/billing/rates' TO 'shop'",
        'the grant dialog shows the statement that it will run',
    )
    TAP.equal(
        [is_refused(member, 'shop', 'KV/Range', **rates) for member in company],
        [False] * 3,
        'a denied request succeeds at all members after a grant from the denials view',
    )
    TAP.ok(
        browser.find('.badge', 'granted since'),
        'a denial is marked as granted after the grant',
    )

    host = {'key': b'/config/database/host', 'value': b'x'}
    is_refused(company[1], 'alice', 'KV/Put', **host)
    browser.click('button', 'Grant', row='/config/database/host')
    TAP.like(
        browser.confirm('Grant'),
        r'gains\s+alice: WRITE',
        'a grant that creates a role also shows a dry run',
    )
    TAP.equal(
        [
            is_refused(company[1], user, 'KV/Put', **host)
            for user in ('alice', 'bob')
        ],
        [False, True],
        'a grant for one user does not extend a role that other users have',
    )
    is_refused(company[1], 'reports', 'Auth/AuthDisable')
    TAP.unlike(
        browser.read('tr', 'AuthDisable'),
        'Grant',
        'the denials view offers no grant for a call that requires root',
    )


def test_first_page():
    def marked(view):
        browser.visit(view)
        return {
            cell.get_attribute('aria-label').split(',')[0]
            for cell in browser.all('button.cell', '(unused)')
        }

    names = ['many%d' % n for n in range(10)]
    company.admin.ask(
        ';'.join(
            "CREATE ROLE {0}; GRANT READ ON KEY '/{0}' TO {0}; CREATE USER {0} IN ROLE {0}".format(
                name
            )
            for name in names
        )
    )
    TAP.equal(
        [marked('access'), marked('access?by=users')],
        [set(), set()],
        'nothing is marked as unused on its first day',
    )
    TAP.like(
        browser.read('tr', 'All keys'),
        r'^All keys\s+R\s+W\s+root\s+\d+ more can access only some of these keys \(\d+ can write\)\s+1 known user\s',
        'the first row does not present partial access as access to all keys',
    )
    browser.visit('users')
    TAP.unlike(
        browser.text('main'),
        'unused',
        'the list of users does not call a new user unused',
    )
    browser.advance(8)
    TAP.ok(
        set(names) <= marked('access') & marked('access?by=users'),
        'access is marked as unused after a week',
    )
    browser.advance(0)
    browser.visit('access')
    TAP.equal(
        browser.module(
            'permissions.js',
            '''
        const [old, now] = [new Date(0), new Date()];
        const isOld = m.ageCheck([['new', null], ['promoted', 'r'], [null, 'extended']]
            .map(([target_user, target_role]) => ({target_user, target_role, at: now})));
        return [{user: 'new'}, {user: 'promoted', role: 'r'}, {user: 'a', role: 'extended'}, {role: 'r'},
            {user: 'promoted', role: 's'}, {user: 'a'}, {role: 's'}].map(subject => isOld(old, subject))''',
        ),
        [False] * 4 + [True] * 3,
        'a new user or grant is not called unused in a cluster with an old record',
    )
    company.admin.ask('DROP USER {0}; DROP ROLE {0}'.format(', '.join(names)))

    browser.find('[role=search] input').send_keys(
        '/shop/orders/1041', Keys.ENTER
    )
    browser.find('a', 'Show all')
    browser.settle()
    TAP.equal(
        {
            cell.get_attribute('aria-label').split(',')[0]
            for cell in browser.all('button.cell')
        },
        {'root', 'shop', 'billing', 'reporting'},
        'the filter by key shows who has access to that key',
    )
    browser.visit('access?name=patroni')
    TAP.equal(
        [title.text for title in browser.all('.access tbody th')],
        ['All keys', '/service/'],
        'the filter by name hides the rows that these roles cannot access',
    )


def test_access():
    browser.advance(8)
    browser.visit('access')
    browser.find('button.cell').send_keys(Keys.DOWN, Keys.LEFT, Keys.ENTER)
    browser.find('button.node', 'invoices/')
    cells = browser.script(
        'return [...document.querySelectorAll(".cell")].map(cell => cell.ariaLabel)'
    )
    TAP.is_empty(
        {
            "billing, PREFIX '/billing/': read, write",
            "reporting, PREFIX '/billing/': partly read (unused)",
            "shop, KEY '/billing/rates': read",
            "legacy_import, PREFIX '/import/': read (unused), write (unused)",
        }
        - set(cells),
        'the access matrix shows the permissions of each role',
    )
    browser.advance(0)
    TAP.equal(
        browser.all('.cell', "shop, PREFIX '/billing/invoices/'"),
        [],
        'a row of the access matrix omits roles without access',
    )
    browser.press(Keys.RIGHT, Keys.ENTER)
    browser.click('button', 'Revoke')
    TAP.like(
        browser.read('[role=alert]'),
        'would be refused',
        'a revocation opened by keyboard warns of the requests that it would break',
    )
    browser.press(Keys.ESCAPE)
    TAP.ok(
        not is_refused(
            company[0], 'billing', 'KV/Range', key=b'/billing/rates'
        ),
        'closing the dialog with Escape revokes nothing',
    )
    browser.visit('access')
    browser.click('button', "with access to PREFIX '/billing/'")
    browser.find('td.who')
    TAP.equal(
        [cell.text for cell in browser.all('td.who')],
        ['alice', 'billing', 'importer', 'reports', 'root', 'shop'],
        'a row of the access matrix lists every user who has access',
    )
    browser.visit('access?by=users')
    browser.click('button.cell', "reports, PREFIX '/billing/'")
    TAP.ok(
        browser.find('td', "DENIED: nothing covers '/billing/'"),
        "a user's cell in the access matrix shows the server's explanation",
    )
    TAP.ok(
        browser.find('.badge', 'denied, with exceptions'),
        'partial access is not shown as a plain denial',
    )
    browser.press(Keys.ESCAPE)
    company.admin.ask('GRANT clav_snapshot TO reports')
    browser.visit('access')
    TAP.ok(
        browser.find('button.cell', "clav_snapshot, PREFIX '/billing/': read"),
        'the access matrix shows clav_snapshot as read access',
    )
    company.admin.ask('REVOKE clav_snapshot FROM reports')


def test_keys():
    lease = company[0].call('Lease/LeaseGrant', TTL=3600).ID
    company[0].put(
        '/config/database/password', 'swordfish\nline 2', lease=lease
    )
    browser.visit('keys?key=/config/database/password')
    TAP.unlike(
        browser.driver.page_source,
        'swordfish',
        'the page does not contain a value until the user asks for it',
    )
    browser.click('button', 'Show value')
    TAP.equal(
        browser.read('pre.value'),
        'swordfish\nline 2',
        '"Show value" displays the value',
    )
    browser.click('button', 'Differences')
    TAP.equal(
        browser.read('ins'),
        '+ line 2',
        '"Differences" shows the line that a change has added',
    )
    browser.press(Keys.ESCAPE)

    browser.click('button', 'Edit')
    browser.fill('Value', 'mine')
    company[2].put('/config/database/password', 'theirs', lease=lease)
    browser.click('button', 'Save')
    browser.find('[role=alert]', 'changed or deleted')
    TAP.equal(
        company[1].get('/config/database/password'),
        b'theirs',
        'an edit fails if the key has changed meanwhile',
    )
    browser.click('button', 'Show the other change')
    browser.find('ins', 'theirs')
    browser.click('button', 'Keep my text')
    browser.fill('Value', "\\x41'")
    browser.confirm('Save')
    stored = company[1].range(b'/config/database/password').kvs[0]
    TAP.equal(
        (stored.value, stored.lease),
        (b"\\x41'", lease),
        'an edit stores the text as it is typed, and keeps the lease',
    )


def stored(prefix):
    return {
        kv.key: kv.value
        for kv in company[2].call('KV/Range', **company.prefix(prefix)).kvs
    }


def change_buttons():
    return browser.script(
        'return [...new Set(arguments[0].map(button => button.textContent))]',
        browser.all('button', '…'),
    )


def test_values():
    text = '{"b":12345678901234567890,"2":1.10,"1":[],"b":"\\u00e9, \\"{"}'
    company[0].put('/values/json', text)
    company[0].put(b'/values/Nul\0name', b'k8s\0\xff')
    browser.visit('keys?key=/values/json')
    browser.click('button', 'Edit')
    shown = browser.find('textarea').get_property('value')
    TAP.equal(
        shown,
        '{\n  "b": 12345678901234567890,\n  "2": 1.10,\n  "1": [],\n  "b": "\\u00e9, \\"{"\n}',
        'the editor indents JSON without changing its numbers or keys',
    )
    browser.paste(shown[:-1])
    TAP.ok(
        browser.find('[role=alert]', 'not valid JSON')
        and not browser.all('footer button', 'Save'),
        'the editor does not offer to save invalid JSON',
    )
    browser.click('input[type=checkbox]')
    TAP.ok(
        browser.find('footer button', 'Save'),
        'invalid JSON can be saved after the user ticks the checkbox',
    )
    browser.paste(shown.replace('[]', '[ 7 ]'))
    browser.confirm('Save')
    TAP.equal(
        company[1].get('/values/json').decode(),
        text.replace('[]', '[7]'),
        'saving JSON keeps the original formatting apart from the edit',
    )

    chance = random.Random(claviger.SEED)
    atoms = ['1e999', '-0.0', '{}', '[ ]', '"\\\\"', '" ,: \'"', text, '"é"']
    values = (
        [chance.randbytes(n) for n in range(40)]
        + [b'[' * 500 + b']' * 500, b'{broken', b'\\x41', b'\nx']
        + [
            (
                '[%s]%s'
                % (
                    chance.choice([',', ', ', ',\n\t']).join(
                        chance.choices(atoms, k=3)
                    ),
                    chance.choice(['', '\n', '\r\n']),
                )
            ).encode()
            for _ in range(200)
        ]
    )
    TAP.is_empty(
        browser.module(
            'value.js',
            """
        const {bytesOf} = await import('./keyrange.js');
        return arguments[0].map(bytesOf).filter(bytes =>
            bytesOf(m.valueEditor(bytes).constant().slice(1, -1).replaceAll("''", "'")) !== bytes)""",
            ['\\x' + value.hex() for value in values],
        ),
        'the editor returns every unedited value byte for byte',
    )

    browser.visit('keys?search=s/Nu')
    browser.click('td a', '/values/Nul\\x00name')
    browser.click('button', 'Show value')
    TAP.like(
        browser.read('pre.value'),
        '^0000  6b 38 73 00 ff +k8s··$',
        'a search finds a key that contains NUL, and a binary value is shown as a hex dump',
    )
    for search, n in (
        (r'l\x00na', 1),
        (r'\x00&deleted=1', 1),
        (r'\x4eul', 1),
        (r'\xc0', 0),
    ):
        browser.visit('keys?search=' + search)
        TAP.equal(
            (len(browser.all('td a')), browser.all('[role=alert]')),
            (n, []),
            'an escape in a search matches a whole byte: ' + search,
        )
    browser.visit('keys?search=%25')
    TAP.ok(
        browser.find('.empty', 'No key matches'),
        'a percent sign in a search is not a wildcard',
    )


def test_folder_deletion():
    browser.visit('keys?folder=/values/')
    TAP.equal(
        browser.read('.node', '/values/').split(),
        ['/values/', '2', str(sum(map(len, stored('/values/').values()))), 'B'],
        'a folder shows the number and the size of its keys',
    )
    browser.click('button', 'Delete')
    browser.find('.notice', 'This deletes 2 keys')
    company[2].put(
        '/values/late',
        '1',
        lease=company[2].call('Lease/LeaseGrant', TTL=3600).ID,
    )
    browser.click('footer button', 'Delete')
    browser.click('button', 'Preview again')
    TAP.like(
        browser.read('.notice', 'This deletes 3 keys'),
        '1 key with a lease, only until',
        'the deletion dialog warns that a leased key can be restored only for a limited time',
    )
    TAP.equal(
        len(stored('/values/')),
        3,
        'a folder that has changed since the preview is not deleted',
    )
    browser.confirm('Delete')
    TAP.equal(
        stored('/values/'),
        {},
        'a changed folder can be deleted after a new preview',
    )
    browser.visit('keys?deleted=1&search=/values/')
    TAP.equal(
        [len(browser.all('tbody tr', text)) for text in ('', 'deleted')],
        [3, 3],
        'a search shows the last change of each key',
    )


def test_incident():
    """Somebody deletes a prefix, and its application continues to write."""
    prefix = '/billing/invoices/'
    before = stored(prefix)
    revision = (
        company[1]
        .call(
            'KV/DeleteRange',
            token=company.token_of('billing'),
            **company.prefix(prefix),
        )
        .header.revision
    )
    later = {
        b'/billing/invoices/2026-0004': b'reissued',
        b'/billing/invoices/2026-0005': b'new',
    }
    for key, value in later.items():
        company[2].put(key, value)
    browser.visit('keys')
    browser.click('label', 'Only deletions')
    TAP.like(
        browser.read('tr', '4 keys deleted'),
        r'(?s)^/billing/invoices/.* UTC\s+billing\s',
        'the list of changes shows who deleted which keys, and when',
    )
    browser.click('a', prefix, row='4 keys deleted')
    browser.find('.node', '2026-0001deleted')
    TAP.equal(
        len(browser.all('.leaf .deleted')),
        3,
        'the tree shows the keys that are still deleted',
    )
    browser.click('button', 'Undo', row='4 keys deleted')
    browser.find('summary', '3 keys will be brought back')
    TAP.equal(stored(prefix), later, 'the dry run of an undo changes nothing')
    TAP.like(
        browser.confirm('Undo'),
        r'2026-0004\s+changed later',
        'the undo dialog lists the keys that it will skip',
    )
    TAP.equal(
        stored(prefix),
        {**before, **later},
        'the undo brings the keys back, and keeps the later writes',
    )

    browser.visit('keys?folder=' + prefix)
    browser.click('button', 'Restore')
    browser.fill('Time', "'")
    TAP.ok(
        browser.find('[role=alert]')
        and not browser.all('footer button', 'Restore'),
        'the restore dialog offers no button while its dry run fails',
    )
    browser.fill('Time', str(revision - 1))
    browser.find('.statement', 'TO REVISION %d IF' % (revision - 1))
    company[2].put(prefix + 'unseen', '1')
    TAP.like(
        browser.confirm('Restore'),
        '(?s)1 key will be deleted.*1 key will be overwritten',
        'the restore dialog says which keys it will delete and overwrite',
    )
    TAP.equal(
        stored(prefix),
        {**before, prefix.encode() + b'unseen': b'1'},
        'a restore keeps a key that was written after the dry run',
    )

    browser.visit('keys?key=\\x' + b'/values/Nul\0name'.hex())
    browser.click('.notice button', 'Restore')
    browser.confirm('Restore')
    TAP.equal(
        stored('/values/'),
        {b'/values/Nul\0name': b'k8s\0\xff'},
        'a single deleted key can be restored from its page',
    )

    company[0].put('/timed/key', '1')
    browser.visit('keys?folder=/timed/')
    shown = browser.read('td small', ' UTC')
    company[0].put('/timed/key', '2')
    browser.click('button', 'Restore')
    browser.fill('Time', shown)
    browser.confirm('Restore')
    TAP.equal(
        stored('/timed/'),
        {b'/timed/key': b'1'},
        'a restore to a displayed time includes that write',
    )


def test_write_during_dry_run():
    """IF REVISION makes the dry run behave as if it had begun before the last
    write."""
    good = company[0].put('/busy/damaged', 'good').header.revision
    began = company[0].put('/busy/damaged', 'bad').header.revision
    company[0].put('/busy/written', 'theirs')
    browser.visit('keys?folder=/busy/')
    browser.script(
        '''const [send, began] = [fetch, arguments[0]];
        window.fetch = (path, options) =>
            send(path, {...options, body: options.body.replace(/EXPLAIN VERBOSE RESTORE PREFIX '.busy[^"]*/, `$& IF REVISION ${began}`)})''',
        began,
    )
    browser.click('button', 'Restore')
    browser.fill('Time', str(good))
    TAP.like(
        browser.confirm('Restore'),
        '1 key will be left alone',
        'the restore dialog says that it will skip a key written during the dry run',
    )
    TAP.equal(
        stored('/busy/'),
        {b'/busy/damaged': b'good', b'/busy/written': b'theirs'},
        'a restore skips a key that was written during the dry run',
    )


def test_compacted():
    company.admin.ask(
        "PUT '/compacted/old' '1'; PUT '/other' '1'; COMPACT; PUT '/compacted/new' '1'"
    )
    browser.visit('keys?folder=/compacted/')
    TAP.equal(
        ['Undo' in browser.read('tr', name) for name in ('/old', '/new')],
        [False, True],
        'a compacted revision has no Undo button',
    )
    company.admin.ask("DELETE '/compacted/old'")
    browser.visit('keys?key=/compacted/old')
    browser.click('.notice button', 'Restore')
    browser.confirm('Restore')
    TAP.equal(
        company.admin.ask("GET '/compacted/old'"),
        [['/compacted/old', '1']],
        'a value from before the compaction is restored',
    )


def test_slow_query():
    TAP.equal(
        browser.module(
            'widgets.js',
            '''
        const [later, timers] = [setTimeout, []];
        window.setTimeout = callback => void timers.push(callback);
        const panel = m.panel({load: () => new Promise(() => {}), signal: AbortSignal.abort()});
        window.setTimeout = later;
        timers[0]();
        return [panel.querySelector('.loading')?.textContent, panel.querySelectorAll('[role=alert]').length]''',
        ),
        ['Still waiting for the server…', 0],
        'a slow query shows a waiting message instead of an error',
    )


def test_lists():
    def users():
        return browser.script(
            'return [...document.querySelectorAll("tbody td:nth-child(3) .name")].map(e => e.textContent)'
        )

    browser.visit('denials')
    browser.find('[type=search]').send_keys('kv/ M2')
    browser.click('th button', 'Who')
    browser.click('th button', 'Who')
    is_refused(company[1], 'billing', 'KV/Put', key=b'/sorted')
    browser.find('tr', '/sorted')
    TAP.equal(
        users(),
        ['bob', 'billing', 'alice'],
        'the filter and the order also apply to new denials',
    )
    is_refused(company[2], 'billing', 'KV/Put', key=b'/sorted')
    browser.wait(
        lambda: 'at m3' in browser.read('tr', '/sorted'), 'the second member'
    )
    browser.find('[type=search]').send_keys(' sorted covers')
    TAP.equal(
        users(),
        ['billing'],
        'the filter matches every member of a denial, and text that the page has added',
    )
    browser.visit('leases')
    browser.click('td a[href*="id="]')
    TAP.ok(
        browser.find('td a', '/config/database/password'),
        'the page of a lease lists its keys',
    )


def test_sessions():
    def users():
        return browser.script(
            'return [...document.querySelectorAll("tbody td:first-child .name")].map(e => e.textContent)'
        )

    company.admin.ask(
        '; '.join(
            "CREATE USER job{0} PASSWORD 'job{0}' IN ROLE clav_console".format(
                n
            )
            for n in (2, 9, 10, 11)
        )
    )
    clients = [
        console.Client(member, user)
        for member, user in zip(company, ('job9', 'job11', 'job2'))
    ]
    browser.visit('sessions')
    browser.find('[type=search]').send_keys('JOB')
    TAP.equal(
        sorted(users()),
        ['job11', 'job2', 'job9'],
        'the search box filters the list of sessions',
    )
    browser.click('th button', 'Member')
    TAP.equal(
        users(),
        ['job9', 'job11', 'job2'],
        'the list of sessions can be sorted by member',
    )
    browser.click('th button', 'User')
    browser.click('th button', 'User')
    clients.append(console.Client(company[1], 'job10'))
    browser.find('tr', 'job10')
    TAP.equal(
        users(),
        ['job11', 'job10', 'job9', 'job2'],
        'the filter and the order also apply to new sessions',
    )
    for client in clients:
        client.close()
    company.admin.ask('DROP USER job2, job9, job10, job11')


def test_load():
    company.admin.ask("CREATE USER noisy PASSWORD 'noisy'")
    browser.visit('load')
    for member in company:
        for _ in range(4):
            assert is_refused(
                member, 'noisy', 'KV/Put', key=b'/x', value=b'v' * 10**6
            )
    TAP.like(
        browser.read('tbody tr:first-child', '/s12 MB'),
        r'(?s)^noisy\s.*B/s\s+12 MB.*denied',
        "the Load view puts the busiest user first, with the sum of all members and the reason for the refusals",
    )
    browser.click('button', 'Limit', row='noisy')
    browser.fill('Calls per second', '5')
    browser.confirm('Apply')
    assert claviger.wait_until(
        lambda: is_refused(
            company[0], 'noisy', 'KV/Put', key=b'/x', value=b'v' * 30000
        )
        and claviger.metric(company[0], 'claviger_rate_limit_delayed_total')
    )
    TAP.like(
        browser.read('tbody tr:first-child', 's/request'),
        r'(?s)^noisy\s.*\s5/s\s*per member\s+[\d.]+ m?s/request',
        'the Load view sets a rate limit, and shows it with the time waited',
    )
    browser.click('button', 'Limit', row='noisy')
    # clearing a field alone sends no input event
    browser.fill('Calls per second', '1' + Keys.BACKSPACE)
    browser.confirm('Apply')
    TAP.equal(
        company.admin.value(
            "SELECT rate_limit FROM users WHERE name = 'noisy'"
        ),
        None,
        'an empty field lifts the limit',
    )
    company.admin.ask(
        "DROP USER noisy; ALTER PREFIX '/tight/' LIMIT 100000; PUT '/tight/k' '%s'"
        % ('v' * 85000)
    )
    browser.click('a', 'Storage limits')
    TAP.like(
        browser.read('tbody', '/tight/'),
        r'(?s)^/tight/\s+85 %\s+nearly full.* of 100 kB\s+/shop/\s+0 %\s+\d',
        'the Load view lists the fullest prefix first, and marks only that one as nearly full',
    )
    TAP.equal(
        browser.script(
            'return [...document.querySelectorAll("meter")].map(e => e.value.toFixed(2))'
        ),
        ['0.85', '0.00'],
        'each prefix with a limit has a bar',
    )
    company.admin.ask(
        "ALTER PREFIX '/tight/' LIMIT NONE; DELETE PREFIX '/tight/'"
    )


def test_bounds():
    company.admin.ask("CREATE USER stubborn PASSWORD 'stubborn'")
    for member in company:
        for _ in range(25):
            assert is_refused(member, 'stubborn', 'KV/Range', key=b'/again')
    browser.visit('denials')
    TAP.like(
        browser.read('tr', 'total 75'),
        r'at least 30\s+user’s total 75\s+stubborn',
        'the number of kept denials is shown as a bound, with the true total of the user',
    )
    company.admin.ask('DROP USER stubborn')
    browser.visit('users?user=shop')
    TAP.like(
        browser.read('.facts'),
        r'Last login\s+within the last .*\s+Last request\s+within the last',
        'times from the usage record are shown as bounds',
    )
    ages = [n + 0.5 for n in range(24 * 60)]
    texts = browser.module(
        'widgets.js',
        """const {serverNow} = await import('./api.js');
        return arguments[0].map(minutes => m.usageTime(new Date(serverNow() - minutes * 60000)).textContent)""",
        ages,
    )

    def is_true(age, text):
        least, most = [0, *map(int, re.findall(r'\d+', text) or [1])][-2:]
        unit = 60 if 'hour' in text else 1
        return least * unit <= max(age - 60, 0) and age <= most * unit

    TAP.is_empty(
        [pair for pair in zip(ages, texts) if not is_true(*pair)],
        'each period contains all possible times of the last use',
    )


def test_credentials():
    def works(*passwords):
        return [
            claviger.error_of(lambda: company[0].login('dave', password))
            is None
            for password in passwords
        ]

    company.admin.ask("CREATE USER dave PASSWORD 'old'")
    browser.visit('users?user=dave')
    browser.click('button', 'Set password')
    browser.press('new', Keys.TAB, 'new', Keys.TAB, Keys.END)
    browser.confirm('Set password')
    TAP.equal(
        works('old', 'new'),
        [True, True],
        'the password dialog can retain the previous password',
    )
    for verb, expected in (
        ('Discard', [False, True]),
        ('Disable', [False, False]),
        ('Enable', [False, True]),
    ):
        browser.click('button', verb)
        browser.confirm(verb)
        TAP.equal(
            works('old', 'new'),
            expected,
            "the user's passwords work as expected after the button " + verb,
        )
    TAP.ok(
        browser.find('tr', 'rootALTER USER dave NOLOGIN'),
        "a user's history shows who disabled the user",
    )
    company.admin.ask('ALTER USER outsider NOLOGIN FORCE')
    browser.visit('users?user=outsider')
    browser.click('button', 'Enable')
    browser.confirm('Enable')
    browser.find('.empty', 'No such user')
    TAP.equal(
        company.admin.ask('SELECT name FROM users WHERE is_external'),
        [],
        'the button Enable also works for an external user',
    )
    token = company[0].login('dave', 'new')
    browser.visit('sessions?list=credentials')
    browser.click('button', 'Revoke a token')
    browser.fill('Token', token)
    TAP.ok(
        token not in browser.confirm('Revoke')
        and web.Client(company[0].web_port, token).refusal('SELECT 1')[0]
        == 401,
        'a leaked token is revoked without being shown',
    )
    browser.visit('sessions?list=revoked')
    browser.click('button', 'Revoke a certificate')
    browser.press('4f:1a', Keys.TAB, "CN=O'Neil", Keys.TAB, Keys.SPACE)
    browser.confirm('Revoke')
    browser.click('button', 'Reinstate', row='4F1A')
    browser.confirm('Reinstate')
    TAP.ok(
        browser.find('.empty', 'No certificate'),
        'a certificate can be revoked and reinstated from the page',
    )
    browser.module(
        'credentials.js',
        "m.revokeCertificate({certificate_serial: '1000', certificate_issuer: 'CN=ca'})",
    )
    browser.click('footer button', 'Revoke')
    TAP.ok(
        browser.find('dialog .notice', 'issuer was not found'),
        'the dialog does not force a revocation by default',
    )
    browser.click('label.check')
    browser.confirm('Revoke')
    browser.click('button', 'Reinstate', row='1000')
    browser.confirm('Reinstate')
    TAP.ok(
        browser.find('.empty', 'No certificate'),
        'a certificate whose serial number has only digits can be revoked and reinstated',
    )
    for length, expected in (254, 254), (255, 0):
        browser.module(
            'credentials.js',
            "m.revokeCertificate({certificate_issuer: 'CN='.padEnd(arguments[0], 'x')})",
            length,
        )
        TAP.equal(
            len(browser.all('input')[1].get_property('value')),
            expected,
            'the dialog prefills an issuer only if it cannot be truncated: %d characters'
            % length,
        )
        browser.click('footer button', 'Cancel')


def test_sql():
    browser.visit('sql')
    run_sql("SELECT 1; DELETE PREFIX '/shop/carts/'")
    browser.find('dialog footer button', 'Run')
    TAP.ok(
        company[1].get('/shop/carts/1041'),
        'the SQL view asks for confirmation before it modifies data',
    )
    browser.click('footer button', 'Run')
    TAP.ok(
        browser.find('.tag', 'DELETE 2'),
        'the SQL view runs a modifying statement after confirmation',
    )
    run_sql("BEGIN READ WRITE; PUT 'never' '1'")
    browser.click('footer button', 'Cancel')
    TAP.equal(
        company[1].get('never'),
        None,
        'BEGIN READ WRITE does not bypass the confirmation',
    )
    run_sql('SELECT 1;\nSELECT nothing FROM keys')
    TAP.equal(
        browser.read('mark'),
        'nothing',
        'the SQL view highlights the position of an error',
    )


def test_same_rows(user):
    """web_calls.t compares all tables below the page."""
    psql = console.Client(company[0], user)
    browser.visit('sql')
    different = []
    for table in (
        'keys',
        'history',
        'roles',
        'memberships',
        'permissions',
        'prefix_limits',
        'certificates',
        'denials',
    ):
        sql = "SELECT * FROM %s %s LIMIT 150" % (
            table,
            (
                "WHERE key <> '/config/database/password' AND value NOT LIKE '{%'"
                if table in ('keys', 'history')
                else ''
            ),
        )
        run_sql(sql)
        shown = browser.script(
            '''return [...document.querySelectorAll('.result tbody tr')].map(row =>
            [...row.cells].map(cell => cell.querySelector('.literal')?.textContent ?? null))'''
        )
        if shown != psql.ask(sql):
            different.append('%s: %s' % (table, shown))
    TAP.is_empty(
        different, 'the SQL view shows %s the same rows as psql' % user
    )


def test_other_user():
    token = company.admin.ask(
        "SELECT count(*) FROM tokens WHERE username = 'root'"
    )
    first = browser.driver.current_window_handle
    # a tab in the background may answer late
    browser.script(
        '''const post = BroadcastChannel.prototype.postMessage;
        BroadcastChannel.prototype.postMessage = function (data) { setTimeout(() => post.call(this, data), 500); }'''
    )
    browser.driver.switch_to.new_window('tab')
    browser.driver.get(company[0].web_url)
    browser.log_out()
    browser.driver.close()
    browser.driver.switch_to.window(first)
    TAP.ok(
        browser.find('.login .notice', 'You have logged out'),
        'a new tab shares the login, and logging out there logs out the first tab',
    )
    TAP.equal(
        int(
            company.admin.value(
                "SELECT count(*) FROM tokens WHERE username = 'root'"
            )
        ),
        int(token[0][0]) - 1,
        'logging out in another tab revokes the token',
    )
    browser.log_in('alice')
    browser.visit('keys')
    TAP.equal(
        [node.text for node in browser.all('.node .literal')],
        ['/billing/', '/config/', '/shop/'],
        'an ordinary user sees only readable keys in the tree',
    )
    test_same_rows('alice')
    for view, buttons in [
        ('key=/config/database/host', ['Edit…', 'Delete…', 'Restore…']),
        ('key=/config/database/password', []),
        ('folder=/shop/', []),
        ('folder=/config/features/', ['Restore…', 'Delete…', 'Undo…']),
    ]:
        browser.visit('keys?' + view)
        TAP.equal(
            change_buttons(),
            ['New key…'] + buttons,
            'an ordinary user is offered only permitted actions: ' + view,
        )
    for view in (
        'access',
        'denials',
        'users',
        'users?user=alice',
        'leases',
        'cluster',
        'load',
        'sessions',
    ):
        browser.visit(view)
        TAP.equal(
            browser.all('[role=alert]') + browser.all('button', 'Grant'),
            [],
            'an ordinary user sees the view %s without errors or Grant buttons'
            % view,
        )
    company.admin.ask("ALTER USER alice PASSWORD 'new'")
    # the live view may have noticed already, and then there is no link to click
    browser.script('location.hash = "#/keys"')
    TAP.ok(
        browser.find('.login .notice', 'Your login has ended'),
        "a password change logs the user's page out",
    )
    company.admin.ask(
        "CREATE USER auditor PASSWORD 'auditor' IN ROLE clav_auditor"
    )
    browser.log_in('auditor')
    for view in [
        'access',
        'keys',
        'denials',
        'users',
        'users?user=alice',
        'users?role=shop',
        'leases',
        'cluster',
        'load',
        'sessions',
        'sessions?list=credentials',
        'sessions?list=revoked',
        'keys?folder=/billing/',
        'users?list=history',
    ]:
        browser.visit(view)
        TAP.equal(
            browser.all('[role=alert]') + change_buttons(),
            [],
            'an auditor sees the view %s without errors or buttons that modify data'
            % view,
        )
    TAP.ok(
        browser.all('td', 'GRANT clav_auditor TO auditor'),
        'an auditor sees the history of permissions',
    )
    browser.log_out()
    token = web.Client(company[0].web_port).login('auditor').token
    browser.script(
        'const field = document.querySelector("[name=token]"); field.value = arguments[0]; field.form.requestSubmit()',
        token,
    )
    browser.log_out()
    TAP.equal(
        company.admin.value(
            "SELECT count(*) FROM tokens WHERE username = 'auditor'"
        ),
        '1',
        'logging out does not revoke a token that the user has pasted',
    )
    browser.log_in('root')
    company.admin.ask('ALTER USER auditor NOLOGIN')
    for view in 'users', 'users?user=auditor':
        browser.visit(view)
        TAP.ok(
            browser.all('.badge', 'NOLOGIN'),
            view + ' shows a NOLOGIN badge for a disabled user',
        )


def test_logout_without_server():
    has_token = browser.module(
        'api.js',
        '''
        const {promise, resolve} = Promise.withResolvers();
        window.fetch = path => path === 'login' ? promise : Promise.reject(new TypeError());
        const renewal = m.logIn({});
        await m.logOut();
        resolve(new Response('{"user": "root"}'));
        await renewal;
        return m.hasToken();''',
    )
    TAP.ok(
        not has_token and 'could not revoke the token' in browser.text(),
        'a late renewal does not undo a logout',
    )
    browser.driver.refresh()
    browser.log_in('root')


def test_markup():
    admin, name = company.admin, "'%s'" % MARKUP.replace("'", "''")
    admin.ask(
        'CREATE ROLE {0}; CREATE USER {0} PASSWORD {0} IN ROLE {0}; GRANT READ ON PREFIX {0} TO {0}; PUT {0} {0}; '
        "ALTER PREFIX {0} LIMIT 9999; PUT {0} '<script>alert(1)</script>'".format(
            name
        )
    )
    company.streams.append(company.watch(company[1], MARKUP, MARKUP + '/'))
    claviger.error_of(lambda: company[2].login('<i>' + MARKUP, 'x'))
    is_refused(company[2], MARKUP, 'KV/Put', key=MARKUP.encode())
    company.wait(
        lambda: admin.ask('SELECT 1 FROM watches WHERE username = ' + name),
        'the watch',
    )
    quoted = browser.script('return encodeURIComponent(arguments[0])', MARKUP)

    def check(where, expected=MARKUP[:-1] + 'U+202E'):
        browser.settle()
        text = browser.script(
            'return document.body.textContent + document.title'
        )
        TAP.equal(
            (
                expected in text,
                '\u202e' in text,
                browser.complaints(),
                browser.script(
                    'return document.querySelectorAll("body :is(b, script, img:not([src$=svg]))").length'
                ),
            ),
            (True, False, [], 0),
            'HTML markup is displayed as plain text in ' + where,
        )

    for view in [
        'access',
        'access?by=users',
        'users',
        'users?list=roles',
        'users?user=' + quoted,
        'users?role=' + quoted,
        'load',
        'load?list=limits',
        'sessions',
        'sessions?list=watches',
        'sessions?list=credentials',
        'keys?deleted=1&search=' + quoted,
        'keys?folder=' + quoted,
        'keys?key=' + quoted,
    ]:
        browser.visit(view)
        check(view.replace(quoted, '...'))
    browser.click('button', 'Show value')
    browser.find('pre.value')
    browser.click('button', 'Differences')
    browser.find('del')
    check('a value and its differences')
    browser.visit('access?by=users')
    browser.click('button.cell', '<img')
    check('an explanation')
    browser.press(Keys.ESCAPE)
    browser.click('button', 'with access to ALL KEYS')
    check('the list of who has access')
    browser.visit('users?list=history')
    check('the history of permissions', '<img src=x')
    browser.visit('sql')
    run_sql('SELECT {0} AS "<b>"; SELECT "<b>"'.format(name))
    check('a result and an error')
    browser.visit('denials')
    before = admin.ask('SELECT * FROM permissions')
    browser.click('button', 'Grant', row='WRITE ON KEY E\'<img')
    browser.find('dialog .statement')
    check('a denial and its dialog')
    browser.confirm('Grant')
    TAP.equal(
        [
            row[:4]
            for row in admin.ask('SELECT * FROM permissions')
            if row not in before
        ],
        [
            [
                MARKUP,
                'WRITE',
                'KEY E' + name.replace('\u202e', r'\xe2\x80\xae'),
                MARKUP,
            ]
        ],
        'a grant from a denial uses the exact name and key, even if they contain markup',
    )

    TAP.equal(
        browser.script(
            '''return [() => document.body.innerHTML = '<b>', () => document.createElement('script').text = '1']
        .map(attempt => { try { attempt() } catch (error) { return error.name } })'''
        ),
        ['TypeError'] * 2,
        'the content security policy blocks innerHTML and script text',
    )
    TAP.ok(
        browser.complaints(),
        'the browser logs violations of the content security policy',
    )


def test_keys_against_the_server():
    """Random bytes go through the page's quoting and parsing, and through its
    tree."""
    chance = random.Random(claviger.SEED)
    parts = [
        b'/',
        b'/',
        b'/',
        b'a',
        b'b',
        b'0',
        b"'",
        b'\\x',
        b'41',
        b'\xff',
        b'\0',
        b'\n',
        'é😀'.encode(),
        b"' TO '",
        b'%',
    ]
    keys = {
        b''.join(chance.choices(parts, k=chance.randint(1, 6)))
        for _ in range(250)
    } - {b'\0'}
    keys |= {
        b'wide/%03d%s' % (n, end) for n in range(120) for end in (b'', b'/\xff')
    }
    problems = browser.module(
        'keyrange.js',
        '''
        const {run, query} = await import('./api.js');
        const keys = arguments[0].map(digits => m.bytesOf('\\\\x' + digits)).sort();
        const some = keys.filter(key => !key.startsWith('wide/')).slice(0, 90);
        const ranges = new Set(some.map((key, i) => m.rangeText([m.keyRange(key), m.prefixRange(key),
            {begin: key, end: keys[keys.indexOf(key) + 1] ?? null}][i % 3])));
        await run(keys.map(key => `PUT ${m.quoteKey(key)} '';`).join('') + 'CREATE ROLE odd;' +
            [...ranges].map(range => `GRANT READ ON ${range} TO odd;`).join(''));
        const [rows] = await query("SELECT keys FROM permissions WHERE role = 'odd'");
        return [...new Set(rows.map(row => m.rangeText(m.parseRange(row.keys)))).symmetricDifference(ranges)]
        ''',
        [key.hex() for key in keys],
    )
    TAP.is_empty(
        problems,
        'random key ranges survive a round trip between the page and the server',
    )
    leaves = browser.module(
        'tree.js',
        '''
        const {hexOf} = await import('./keyrange.js');
        const leaves = async node => {
            const found = [];
            while (node.next !== null)
                await node.readMore();
            for (const child of node.visible())
                found.push(...child.isDirectory ? await leaves(child) : [hexOf(child.path).slice(2)]);
            return found;
        };
        return leaves(m.treeOf(''))''',
    )
    stored = [
        kv.key
        for kv in company[0].range(b'\0', range_end=b'\0', keys_only=True).kvs
    ]
    TAP.ok(keys <= set(stored), 'random keys reach the server unchanged')
    TAP.equal(
        sorted(leaves),
        [key.hex() for key in stored],
        'the tree lists each key exactly once',
    )
    TAP.equal(
        browser.module(
            'diff.js',
            '''
        const lines = () => Array.from({length: Math.random() * 9}, () => 'abc'[Math.random() * 3 | 0]);
        const without = (diff, sign) => diff.filter(line => line.sign !== sign).map(line => line.text).join();
        return Array.from({length: 2000}, () => [lines(), lines()]).filter(([a, b]) =>
            without(m.diffLines(a, b), '+') !== a.join() || without(m.diffLines(a, b), '-') !== b.join())''',
        ),
        [],
        'both texts can be reconstructed from their line differences',
    )


def test_long_texts():
    company[0].put(b'long/' + b'\1' * 500000, b'\1\n' * 50000)
    company[0].put(b'long/value', b'\1\n' * 50000)
    browser.visit('keys?key=long/value')
    browser.click('button', 'Show value')
    browser.find('pre.value')
    elements, characters = browser.script(
        'return [document.querySelectorAll("*").length, document.querySelector(".tree").textContent.length]'
    )
    TAP.ok(
        elements < 3000 and characters < 20000,
        'long runs of control characters do not flood the page with elements',
        (elements, characters),
    )
    for n in 990, 100000:
        company[0].put(b'long/' + b'a' * n + b'\0z', '')
    browser.visit(r'keys?search=\x00z')
    TAP.equal(
        len(browser.all('td a', 'long/a')),
        2,
        'long keys do not break the search for a byte',
    )


def test_from_the_start():
    console.Client(company[1]).ask('AUTH DISABLE')
    browser.driver.get(company[1].web_url)
    TAP.ok(
        browser.find('button', 'everybody with access to ALL KEYS'),
        'the access view says that everybody has access while authentication is off',
    )
    browser.click('button', 'Turn on')
    browser.fill('Password', 'first')
    browser.fill('Confirm password', 'first')
    browser.find('select').send_keys('On')
    TAP.unlike(
        browser.text('.statement'), 'first', 'a dialog does not show a password'
    )
    browser.click('footer button', 'Turn on')
    browser.find('.login .notice', 'Authentication is now enabled')
    browser.log_in('root', 'first')
    browser.visit('users')
    browser.click('button', 'New user')
    browser.press('carol', Keys.TAB, 'carol', Keys.TAB, 'carol', Keys.ENTER)
    browser.click('button', 'Grant a role')
    browser.press('shop')
    browser.confirm('Grant')
    company[2].put('/shop/carts/7', '{}', token=company.token_of('carol'))
    company.admin = console.Client(company[1], password='first')
    company.wait(
        lambda: company.admin.ask(
            "SELECT 1 FROM usage WHERE username = 'carol' AND access = 'WRITE'"
        ),
        'the use',
    )
    browser.visit('users?user=carol')
    browser.click('button', 'Create the role')
    browser.confirm('Create')
    TAP.ok(
        browser.find('tr', "WRITE ON KEY '/shop/carts/7'carol_role"),
        'the page can enable authentication, create a user and apply a suggested role',
    )


def test_suggestion():
    def choose(row, label):
        menu = browser.find('.suggestion tr', row).find_element(
            By.CSS_SELECTOR, 'select'
        )
        Select(menu).select_by_visible_text(label)

    company.admin.ask(
        "CREATE USER worker PASSWORD 'worker'; AUTH ENABLE PERMISSIVE"
    )
    company.admin.ask(
        "DELETE PREFIX '/shop/carts/'; PUT '/shop/carts/1' ''; PUT '/shop/carts/2' ''; PUT '/shop/carts/7' ''"
    )
    for key in '/work/a/1', '/work/b/1', '/work/c/1':
        company[0].put(key, '', token=company.token_of('worker'))
    for key in '/work/a/1', '/shop/carts/7', MARKUP:
        company[0].get(key, token=company.token_of('worker'))
    company.wait(
        lambda: len(
            company.admin.ask(
                "SELECT 1 FROM usage WHERE username = 'worker' AND keys IS NOT NULL"
            )
        )
        == 6,
        'the uses',
    )
    browser.visit('users?user=worker')
    browser.find('.suggestion')
    TAP.equal(
        [
            Select(menu).first_selected_option.text
            for menu in browser.all('.suggestion select')
        ][:2],
        ["KEY '/shop/carts/7'", "PREFIX '/work/'"],
        'groups with the same preselected directory share a row',
    )
    choose('/shop/carts/7', "PREFIX '/shop/carts/'")
    TAP.like(
        browser.read('.suggestion tr', '/shop/carts/7'),
        r'Can read 2 other stored keys\s+Used by carol \(WRITE\)',
        'choosing a level shows what it opens, and who else uses those keys',
    )
    choose('onerror', 'Nothing')
    choose('/work/a/1', 'Their 3 directories')
    browser.click('button', 'Split', row='/work/a/1')
    choose('/work/c/1', "KEY '/work/c/1'")
    browser.click('button', 'Create the role')
    TAP.like(
        browser.confirm('Create'),
        r"gains\s+worker: READ on PREFIX '/shop/carts/'",
        'the chosen role has a dry run',
    )
    TAP.equal(
        sorted(
            map(
                ' '.join,
                company.admin.ask(
                    "SELECT access, keys FROM effective_permissions WHERE username = 'worker'"
                ),
            )
        ),
        [
            "READ PREFIX '/shop/carts/'",
            "READWRITE KEY '/work/c/1'",
            "READWRITE PREFIX '/work/a/'",
            "READWRITE PREFIX '/work/b/'",
        ],
        'the new role has exactly the chosen levels',
    )
    company.admin.ask('AUTH ENABLE FORCE')


def test_idle():
    """The test takes over the timers of a live view, and fires them itself."""
    browser.script(
        '''window.held = {setInterval, callbacks: []};
        window.setInterval = callback => void held.callbacks.push(callback)'''
    )
    browser.visit('denials')
    browser.script('window.setInterval = held.setInterval')
    requests_after = lambda minutes: browser.script(
        '''
        const [now, send, minutes] = [Date.now, fetch, arguments[0]];
        let requests = 0;
        Date.now = () => now() + minutes * 60 * 1000;
        window.fetch = (...all) => (requests++, send(...all));
        held.callbacks.forEach(callback => callback());
        return new Promise(done => setTimeout(() => done(requests)))
            .finally(() => [Date.now, window.fetch] = [now, send])''',
        minutes,
    )
    TAP.equal(requests_after(16), 0, 'an idle page sends no requests')
    TAP.ok(
        requests_after(0) > 0,
        'a page that is in use refreshes its view when the timer fires',
    )
    # the page may have hidden its view meanwhile
    browser.press(Keys.ESCAPE)
    browser.wait(lambda: browser.text('h1'), 'the view')


def shows_cluster(level, headline, *states):
    """Check the headline's colour and text, and 'colour state' of each member."""

    def shown():
        browser.visit('cluster')
        return browser.script(
            """return [...document.querySelectorAll('.panel .headline .notice, [data-title=State] .badge')]
            .slice(0, 4).map(e => `${e.classList[1]} ${(e.querySelector('strong') ?? e).textContent}`)"""
        )

    want = [level + ' ' + headline, *states]
    TAP.ok(
        claviger.wait_until(lambda: shown() == want, 30, step=0.2),
        'the cluster view says: ' + headline,
        shown(),
    )


def test_member_states():
    alarm = {'memberID': company[1].id, 'alarm': 'NOSPACE'}
    company[0].call('Maintenance/Alarm', action='ACTIVATE', **alarm)
    shows_cluster(
        'warning',
        '3 of 3 voting members serve clients only in part, and 1 may fail',
        *['warning alarm'] * 3,
    )
    company[0].call('Maintenance/Alarm', action='DEACTIVATE', **alarm)
    shows_cluster(
        'ok',
        '3 of 3 voting members serve clients, and 1 may fail',
        *['ok ready'] * 3,
    )
    set_hidden = lambda is_hidden: browser.script(
        """
        Object.defineProperty(document, 'hidden', {value: arguments[0], configurable: true});
        document.dispatchEvent(new Event('visibilitychange'));
        return document.querySelector('.panel .headline').checkVisibility()""",
        is_hidden,
    )
    TAP.ok(
        not set_hidden(True), 'a tab that stops polling withdraws its headline'
    )
    set_hidden(False)
    browser.find('.headline')


def test_failures():
    company[2].kill9()
    shows_cluster(
        'error',
        '2 of 3 voting members serve clients, and no more may fail',
        'ok ready',
        'ok ready',
        'error unreachable',
    )
    TAP.like(
        browser.read('tr', 'unreachable'),
        r'(?s)^m3.*is down.*runbooks\.md#a-lost-member',
        'the row of a killed member has the reason and the runbook',
    )
    browser.visit('denials')
    TAP.ok(
        browser.find('.notice', 'is missing rows from member m3'),
        'the denials view warns that the rows of a killed member are missing',
    )
    company[1].kill9()
    shows_cluster(
        'error',
        '0 of 3 voting members serve clients',
        'error no leader',
        *['error unreachable'] * 2,
    )
    company[0].kill9()
    TAP.like(
        browser.read('[role=alert]', 'Try again'),
        'is not responding(.|\n)*out of date',
        'the page warns that its data is out of date when its server is down',
    )
    TAP.equal(
        [e.text for e in browser.all('.headline strong')],
        ['The state of the cluster is unknown'],
        'the cluster view shows no headline from old data',
    )
    company.start()
    browser.wait(
        lambda: not browser.all('[role=alert]') and browser.all('.panel'),
        'the recovery',
    )
    TAP.equal(
        browser.complaints(),
        [],
        'the page recovers by itself, and no script has failed',
    )
    browser.driver.get(
        company[1].web_url.replace('127.0.0.1', 'rebound.example')
    )
    TAP.like(
        browser.text(),
        'does not name this server',
        'the server refuses to serve the page under a foreign host name',
    )


company = Company()
browser = Browser()
test_login()
test_reload()
test_from_denial_to_grant()
test_first_page()
test_access()
test_keys()
test_sql()
test_same_rows('root')
test_values()
test_folder_deletion()
test_incident()
test_write_during_dry_run()
test_lists()
test_sessions()
test_load()
test_bounds()
test_credentials()
test_other_user()
test_logout_without_server()
test_markup()
test_keys_against_the_server()
test_long_texts()
test_slow_query()
test_idle()
test_member_states()
test_failures()
test_from_the_start()
test_suggestion()
test_compacted()
TAP.done()
