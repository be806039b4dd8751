#!/usr/bin/python3
# Each view of the web console, wide and narrow, light and dark: nothing overflows, and all text can be read.
#
# SCREENSHOTS=DIR saves the pictures.  `make screenshots` renews those of the manual.
import math
import os
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..', 'lib'))
import claviger
from browser import Browser
from company import Company

DIRECTORY = os.environ.get('SCREENSHOTS')
# the charts get a point in ten seconds
LOAD_SECONDS = int(os.environ.get('LOAD_SECONDS', 0))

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
if (document.documentElement.scrollWidth > innerWidth)
    faults.push('the page is too wide');
return faults;
'''

tap = claviger.Tap()
company = Company()
browser = Browser()
is_over = threading.Event()


def load():
    while not is_over.is_set():
        company[0].get('/shop/stock/1041', token=company.token_of('shop'))
        time.sleep(0.025 + 0.012 * math.sin(time.monotonic() / 9) + 0.008 * math.sin(time.monotonic() / 23))


def look(name):
    browser.settle()
    faults = []
    for scheme, width in ('dark', 1280), ('light', 400), ('light', 1280):
        browser.prefer(scheme)
        browser.resize(width, 800)
        faults += ['%s, %d: %s' % (scheme, width, fault) for fault in browser.script(FAULTS)]
        if DIRECTORY:
            suffix = '-dark' if scheme == 'dark' else '-narrow' if width == 400 else ''
            browser.driver.save_screenshot(os.path.join(DIRECTORY, name + suffix + '.png'))
    tap.is_empty(faults + browser.complaints(), name)


if LOAD_SECONDS:
    threading.Thread(target=load, daemon=True).start()
    time.sleep(LOAD_SECONDS)
company.make_mistakes()
browser.driver.get(company[0].web_url)
browser.find('.login')
look('login')
browser.log_in('root')
for directory in '/billing/', '/config/', '/shop/':
    browser.click('button.node', directory)
    browser.settle()
look('access')
browser.visit('access?by=users')
browser.click('button.cell', "reports, PREFIX '/billing/'")
look('explanation')
browser.visit('denials')
look('denials')
browser.click('button', 'Grant', row='/billing/rates')
look('grant')
for name, address in [('users', 'users'), ('roles', 'users?list=roles'), ('user', 'users?user=billing'),
                      ('role', 'users?role=shop')]:
    browser.visit(address)
    look(name)
browser.click('button', 'Revoke', row="'/shop/'")
look('revoke')
browser.visit('keys?key=/billing/rates')
browser.click('button', 'Show value')
browser.find('pre.value')
look('keys')
browser.click('button', 'Differences')
look('differences')
for name, address in [('cluster', 'cluster'), ('sessions', 'sessions'), ('watches', 'sessions?list=watches'), ('sql', 'sql')]:
    browser.visit(address)
    if name == 'sql':
        browser.find('textarea').send_keys('SELECT username, access, keys, known_since\n'
                                           'FROM effective_permissions WHERE last_used IS NULL')
        browser.click('button', 'Run')
        browser.find('.result')
    look(name)
is_over.set()
tap.done()
