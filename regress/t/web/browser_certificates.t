#!/usr/bin/python3
# check-long: no asan
"""Chromium opens the web console of doc/production.md's cluster after a move
from mutual TLS, as doc/access/web.md says.

If an argument names a directory, the test saves a picture there.
"""
import contextlib
import os
import re
import sys

from selenium.common.exceptions import WebDriverException

import claviger
from claviger.client.browser import Browser
from claviger.deployment import document, minihosts

TAP = claviger.Tap()
ADMIN = minihosts.Machines(TAP)
SECTION = 'Certificates for the browser'
TRUST, EXPORT, IMPORT = document.blocks('access/web.md', SECTION)
os.environ['HOME'] = ADMIN.env['HOME'] = ADMIN.dir
ADMIN.preamble += document.CA_FUNCTIONS


@contextlib.contextmanager
def new_browser():
    """Its user picks the first certificate that it offers."""
    browser = Browser(
        {
            'profile.content_settings.exceptions.auto_select_certificate': {
                'https://*,*': {'setting': {'filters': [{}]}}
            }
        }
    )
    yield browser
    browser.driver.close()


def error_of(url):
    """The code on the browser's error page."""
    with new_browser() as browser:
        try:
            browser.driver.get(url)
        except WebDriverException as error:
            text = error.msg
        else:
            text = browser.script(
                'return document.querySelector(".error-code, #error-code")?.textContent ?? ""'
            )
    return ''.join(re.findall(r'ERR_\w+', text)[:1])


def test_messages():
    ADMIN.run(
        '''new_ca old; issue old etcd serverAuth DNS:etcd
        echo --cert-file=old/etcd.crt --key-file=old/etcd.key >tls.flags
        echo $(cat tls.flags) --trusted-ca-file=old/ca.crt --client-cert-auth >mutual.flags'''
    )
    for n, (options, is_required) in enumerate(
        [
            ('', False),
            ('--etcd-config tls.flags', False),
            ('--etcd-config mutual.flags', True),
            ('--passwords --require-cert', True),
            ('-- --client-cert-optional=false', True),
            ('--require-cert -- --client-cert-optional=true', False),
        ]
    ):
        text = ADMIN.run(
            f'clav_ctl init -D c{n} --cluster a=h --auth --web {options}'
        )
        is_optional = re.search(
            '(?m)^client_cert_optional = "?true',
            ADMIN.run(f'cat c{n}/a/claviger.conf'),
        )
        TAP.ok(
            ('must also present a client certificate' in text)
            == is_required
            == (not is_optional)
            and SECTION in text,
            'init --web %s says what a browser needs' % options,
            text,
        )


def test_browser():
    ADMIN.start(
        '--web --etcd-config mutual.flags --hosts console.example.org', ''
    )
    ADMIN.run(
        'cp /srv/claviger/admin/ca.crt .; echo 10.0.0.12 console.example.org >>/etc/hosts'
    )
    TAP.equal(
        error_of('https://kv1:2377'),
        'ERR_CERT_AUTHORITY_INVALID',
        "a new browser does not trust the cluster's CA",
    )
    ADMIN.run(TRUST)
    # the browser may notice the closed connection before it reads the TLS alert
    TAP.like(
        error_of('https://kv1:2377'),
        '^ERR_(?!CERT_)',
        'a browser that trusts the CA still needs a certificate',
    )
    # these options replace the prompts for a password
    ADMIN.run(
        EXPORT.rstrip()
        + ' -passout pass:secret\n'
        + IMPORT.rstrip()
        + ' -W secret'
    )
    with new_browser() as browser:
        for url in 'https://kv1:2377', 'https://console.example.org:2377':
            browser.driver.get(url)
            TAP.equal(
                browser.read('.account .name'),
                'ann',
                'the certificate logs its user in at ' + url,
            )
        if sys.argv[1:]:
            browser.settle()
            browser.driver.save_screenshot(sys.argv[1] + '/web-certificate.png')


test_messages()
test_browser()
TAP.done()
