#!/usr/bin/python3
# build: asan
"""example: who is a guest, and files without a password."""

import claviger
from claviger import path, write
from claviger.auth.modulehost import Module

TAP = claviger.Tap()


def test_logins():
    module = Module(
        'example',
        password_file=write('guests', 'welcome\r\nsecond line\n'),
        role='reader',
    )
    report = module.login('guest-ann', 'welcome')
    TAP.equal(
        (report.result, report.user, report.is_stored, report.roles),
        ('ok', 'guest-ann', False, ['reader']),
        'a guest with the correct password gets the configured role',
    )
    for password in (
        '',
        'Welcome',
        'welcom',
        'welcome ',
        'welcome\n',
        'second line',
        'x' * 10000,
    ):
        TAP.equal(
            module.login('guest-ann', password).result,
            'refused',
            'the wrong password %r is rejected' % password[:12],
        )
    TAP.equal(
        [
            module.login('ann', 'welcome').result,
            module.login(token='guest-ann').result,
        ],
        ['not mine'] * 2,
        'other users and tokens are left to the next rule',
    )
    TAP.equal(
        (module.log, dict(module.counts)),
        ('', {'guests_total': 1}),
        'one login is counted, and nothing is logged',
    )
    TAP.equal(
        module.stop(), 0, 'the module exits cleanly when its socket is closed'
    )


def test_files():
    for what, options, log in (
        (
            'an empty file',
            {'password_file': write('empty', '')},
            'contains no password',
        ),
        (
            'an empty line',
            {'password_file': write('line', '\nwelcome\n')},
            'contains no password',
        ),
        ('a directory', {'password_file': path('')}, 'contains no password'),
        ('a missing file', {'password_file': path('none')}, 'No such file'),
        ('no password_file', {}, 'is missing'),
    ):
        module = Module('example', **options)
        TAP.ok(
            not module.started and log in module.log,
            'the module does not start with ' + what,
            module.log,
        )
        module.stop()


test_logins()
test_files()
TAP.done()
