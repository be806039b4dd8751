#!/usr/bin/python3
# build: asan
"""example: who is a guest, and files without a password."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '../../../regress/lib'))
import claviger
from modulehost import Module
from scratch import path, write

TAP = claviger.Tap()


def test_logins():
    module = Module('example', password_file=write('guests', 'welcome\r\nsecond line\n'), role='reader')
    report = module.login('guest-ann', 'welcome')
    TAP.equal((report.result, report.user, report.is_stored, report.roles), ('ok', 'guest-ann', False, ['reader']),
              'a guest gets the role')
    for password in '', 'Welcome', 'welcom', 'welcome ', 'welcome\n', 'second line', 'x' * 10000:
        TAP.equal(module.login('guest-ann', password).result, 'refused', 'refused: %r' % password[:12])
    TAP.equal([module.login('ann', 'welcome').result, module.login(token='guest-ann').result], ['not mine'] * 2,
              'other users and tokens are left to the next rule')
    TAP.equal((module.log, dict(module.counts)), ('', {'guests_total': 1}), 'one login is counted, and nothing is logged')
    TAP.equal(module.stop(), 0, 'ends with the socket')


def test_files():
    for what, options, log in (
            ('an empty file', {'password_file': write('empty', '')}, 'contains no password'),
            ('an empty line', {'password_file': write('line', '\nwelcome\n')}, 'contains no password'),
            ('a directory', {'password_file': path('')}, 'contains no password'),
            ('no file', {'password_file': path('none')}, 'No such file'),
            ('no option', {}, 'is missing')):
        module = Module('example', **options)
        TAP.ok(not module.started and log in module.log, 'no start: ' + what, module.log)
        module.stop()


test_logins()
test_files()
TAP.done()
