"""Headless Chromium for tests of the web console.  Elements are found as a user
finds them: by their text."""

import atexit
import os
import shutil

from selenium import webdriver
from selenium.common.exceptions import (
    ElementClickInterceptedException,
    StaleElementReferenceException,
)
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By

import claviger

FLAGS = [
    '--headless',
    '--disable-gpu',
    '--disable-quic',
    '--no-first-run',
    '--disable-background-networking',
    '--disable-component-update',
    '--disable-sync',
    '--disable-dev-shm-usage',
    '--hide-scrollbars',
    '--no-proxy-server',
    '--explicitly-allowed-ports=10080',
    '--host-resolver-rules=MAP rebound.example 127.0.0.1',
]

# An open dialog hides all else.
FIND = '''
const [selector, text] = arguments;
const scope = [...document.querySelectorAll('dialog[open]')].at(-1) ?? document;
return [...scope.querySelectorAll(selector)].filter(e => e.checkVisibility() && !e.disabled &&
    (e.textContent + e.ariaLabel).includes(text));
'''


class Browser:
    def __init__(self, preferences={}):
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which('chromium')
        for flag in FLAGS + (['--no-sandbox'] if os.geteuid() == 0 else []):
            options.add_argument(flag)
        options.add_experimental_option('prefs', preferences)
        options.set_capability('goog:loggingPrefs', {'browser': 'ALL'})
        self.driver = webdriver.Chrome(
            options=options,
            service=Service(shutil.which('chromedriver'), claviger.free_port()),
        )
        self.driver.set_script_timeout(120 * claviger.SLOW)
        atexit.register(self.driver.quit)
        self.resize(1280, 800)

    def resize(self, width, height):
        self.driver.execute_cdp_cmd(
            'Emulation.setDeviceMetricsOverride',
            {
                'width': width,
                'height': height,
                'deviceScaleFactor': 1,
                'mobile': False,
            },
        )

    def prefer(self, scheme):
        self.driver.execute_cdp_cmd(
            'Emulation.setEmulatedMedia',
            {'features': [{'name': 'prefers-color-scheme', 'value': scheme}]},
        )

    def advance(self, days):
        """Until the next reload, the page believes that the server's clock is
        so many days ahead."""
        self.script(
            """window.realParse ??= Date.parse;
            Date.parse = text => realParse(text) + arguments[0] * 86400000""",
            days,
        )

    def script(self, text, *arguments):
        return self.driver.execute_script(text, *arguments)

    def module(self, name, body, *arguments):
        """The result of an async function body, in which `m` is a module of the
        page."""
        return self.script(
            'return import("./%s").then(async m => {%s})' % (name, body),
            *arguments,
        )

    def wait(self, condition, what):
        """A live view may replace or move an element while the condition uses
        it, which then is tried again."""

        def attempt():
            try:
                return condition()
            except (
                StaleElementReferenceException,
                ElementClickInterceptedException,
            ):
                return False

        found = claviger.wait_until(attempt, 30, step=0.05)
        if not found:
            raise RuntimeError(
                'waited in vain for %s; the page has:\n%s\n%s'
                % (what, self.text(), self.complaints())
            )
        return found

    def all(self, selector, text=''):
        return self.script(FIND, selector, text)

    def find(self, selector, text=''):
        """The first element that has the text, waited for."""
        return self.wait(
            lambda: self.all(selector, text), '%s with %r' % (selector, text)
        )[0]

    def read(self, selector, text=''):
        """The whole text of that element.  Unlike find().text, this is safe in
        a live view."""
        return self.wait(
            lambda: [e.text for e in self.all(selector, text)[:1]],
            '%s with %r' % (selector, text),
        )[0]

    def click(self, selector, text='', row=None):
        """With `row`, in the row of a table that has that text."""

        def attempt():
            found = (
                self.all(selector, text)
                if row is None
                else [
                    e
                    for tr in self.all('tr', row)
                    for e in tr.find_elements(By.CSS_SELECTOR, selector)
                    if text in e.text
                ]
            )
            return found and not found[0].click()

        self.wait(attempt, 'a click on %s with %r' % (selector, text))

    def fill(self, label, text):
        field = self.find('label', label).find_element(
            By.CSS_SELECTOR, 'input, textarea'
        )
        field.clear()
        field.send_keys(text)

    def choose(self, label, text):
        """Selenium's Select would not send the event "input"."""
        self.script(
            """const [{nextSibling: select}, text] = arguments;
            select.value = [...select.options].find(option => option.text === text).value;
            select.dispatchEvent(new Event('input', {bubbles: true}))""",
            self.find('label:has(select) > span', label),
            text,
        )

    def paste(self, text):
        """Replace the text of the textarea, faster than by typing."""
        self.script(
            """arguments[0].value = arguments[1];
            arguments[0].dispatchEvent(new Event('input', {bubbles: true}))""",
            self.find('textarea'),
            text,
        )

    def confirm(self, verb):
        """The second click of a change.  Returns what the dialog has shown."""
        self.find('dialog footer button', verb)
        text = self.text('dialog')
        self.click('dialog footer button', verb)
        self.wait(
            lambda: not self.script(
                'return document.querySelector("dialog form")'
            ),
            'the end of the dialog',
        )
        return text

    def press(self, *keys):
        webdriver.ActionChains(self.driver, duration=0).send_keys(
            *keys
        ).perform()

    def text(self, selector='body'):
        return self.script(
            'return [...document.querySelectorAll(arguments[0])].at(-1)?.innerText ?? ""',
            selector,
        )

    def settle(self):
        self.wait(
            lambda: not self.script(
                'return document.querySelector(".loading, [aria-busy=true]")'
            ),
            'all data',
        )

    def visit(self, address):
        """Go to a view, such as 'keys?prefix=/a', and wait for its data."""
        self.script(
            '''return new Promise(done => {
            addEventListener('hashchange', () => setTimeout(done), {once: true});
            history.replaceState(null, '', '#/none');
            location.hash = arguments[0]})''',
            '#/' + address,
        )
        self.settle()

    def log_in(self, user, password=None):
        self.fill('User', user)
        self.fill('Password', (password or user) + '\n')
        self.find('nav a', 'Access')
        self.settle()

    def log_out(self):
        self.click('button', 'Log out')
        self.find('.login form')

    def complaints(self):
        """What the browser has logged since the last call: errors of scripts,
        and violations of the policy."""
        return [
            entry['message']
            for entry in self.driver.get_log('browser')
            if entry['source'] != 'network'
            and '[DOM] Password forms' not in entry['message']
        ]
