#!/usr/bin/python3
# build: asan
"""password_policy: each rule, the words for the client, and dictionaries that
fail."""
import os
import shutil

import claviger
from claviger import path, write
from claviger.auth.modulehost import Module

TAP = claviger.Tap()
DICTIONARY = path('leaked')
CRACKLIB = '/var/cache/cracklib/cracklib_dict'


def good(module, password, what, user='alice'):
    report = module.ask('check_password', user, password)
    TAP.ok(
        report.result == 'ok' and report.text == '',
        'the password is accepted: ' + what,
        report,
    )


def bad(module, password, reason, what, user='alice'):
    report = module.ask('check_password', user, password)
    TAP.ok(
        report.result == 'refused'
        and report.text == 'the password must ' + reason,
        'the password is rejected: ' + what,
        report,
    )


def start_fails(words, what, **options):
    module = Module('password_policy', **options)
    TAP.ok(
        not module.started and words in module.log,
        'the module does not start with ' + what,
        module.log,
    )
    module.stop()


def test_rules():
    module = Module('password_policy')
    length = 'have at least 12 characters'
    bad(module, '', length, 'no characters')
    bad(module, 'abcdefghijk', length, '11 characters')
    good(module, 'abcdefghijkl', '12 characters')
    bad(module, 'äöüäöüäöüäö', length, '11 characters of 2 bytes')
    good(module, '\U0001f511' * 12, '12 characters of 4 bytes')
    good(module, b'\xff\xfe' * 6, '12 bytes that are not UTF-8')
    bad(module, b'\xf0\x9f\x94', length, 'a single truncated character')
    good(module, 'x' * 1024, '1024 characters')
    bad(module, 'x' * 1025, 'have at most 1024 characters', '1025 characters')
    bad(module, 'x' * 30000, 'have at most 1024 characters', '30000 characters')
    name = 'not contain the name of the user'
    bad(
        module,
        'my name is aLiCe',
        name,
        'it contains the user name in another case',
    )
    bad(
        module,
        'MY NAME IS ÜNLÜ',
        name,
        'it contains a user name with umlauts in another case',
        user='ünlü',
    )
    good(
        module,
        'some long password',
        'it contains a user name of only two letters',
        user='so',
    )
    bad(
        module,
        'alice',
        length + ', and ' + name,
        'all reasons are in one sentence',
    )
    TAP.equal(module.log, '', 'checking passwords logs nothing')
    module.stop()

    module = Module('password_policy', min_length=4, min_classes=3)
    kinds = 'have characters of 3 of these kinds: lower-case letters, upper-case letters, digits, others'
    good(module, 'aB3c', 'three character classes')
    good(module, 'ä€Äa', 'three character classes outside ASCII')
    bad(module, 'ab12', kinds, 'two character classes instead of three')
    module.stop()
    start_fails('between 1 and 1024', 'min_length=0', min_length=0)
    start_fails('between 0 and 4', 'min_classes=5', min_classes=5)


def test_dictionary():
    write(
        DICTIONARY,
        'Correct Horse\r\n\nGRÜSSE AUS KÖLN\n'.encode()
        + b'\xff\0'
        + b'x' * 100000
        + b'\nlast line of it',
    )
    module = Module('password_policy', dictionary=DICTIONARY)
    for password in (
        'correct horse',
        'CORRECT HORSE',
        'grüsse aus köln',
        'Last Line Of It',
    ):
        bad(module, password, 'not be one that many people use', password)
    good(
        module,
        'correct horses',
        'a dictionary entry with another letter appended',
    )
    module.stop()

    write(
        DICTIONARY,
        ''.join('password %d\n' % (i * 7919 % 1000003) for i in range(1000000)),
    )
    module = Module('password_policy', dictionary=DICTIONARY)
    bad(
        module,
        'PASSWORD 7919',
        'not be one that many people use',
        'it is in a dictionary of a million entries',
    )
    good(
        module,
        'password 1000003',
        'it is not in a dictionary of a million entries',
    )
    module.stop()

    write(DICTIONARY, '')
    start_fails(
        'contains no passwords', 'an empty dictionary', dictionary=DICTIONARY
    )
    start_fails(
        'not a regular file', 'a directory as dictionary', dictionary=path('')
    )
    os.unlink(DICTIONARY)
    start_fails('No such file', 'a missing dictionary', dictionary=DICTIONARY)
    os.mkfifo(DICTIONARY)
    start_fails(
        'not a regular file', 'a pipe as dictionary', dictionary=DICTIONARY
    )


def test_cracklib():
    copy = path('words')
    for end in ('.pwd', '.pwi', '.hwm'):
        shutil.copy(CRACKLIB + end, copy + end)
    module = Module('password_policy', cracklib='on', cracklib_dictionary=copy)
    good(module, 'vK3 trumpet over marble', 'cracklib finds no weakness')
    bad(
        module,
        'R3fr1gerator',
        'be harder to guess: it is based on a dictionary word',
        'cracklib recognizes a word disguised with digits',
    )
    good(
        module,
        'vK3 trumpet over marble',
        'cracklib is given a very long user name',
        user='n' * 1024,
    )
    os.truncate(copy + '.pwi', 3)
    report = module.ask('check_password', 'alice', 'vK3 trumpet over marble')
    TAP.ok(
        report.result == 'unavailable' and 'cracklib cannot use' in module.log,
        'passwords cannot be changed while the cracklib dictionary is damaged',
        module.log,
    )
    TAP.ok('trumpet' not in module.log, 'the password is not logged')
    module.stop()
    start_fails(
        'cracklib cannot use',
        'a damaged dictionary of cracklib',
        cracklib='on',
        cracklib_dictionary=copy,
    )
    start_fails(
        'cracklib cannot use',
        'a missing dictionary of cracklib',
        cracklib='on',
        cracklib_dictionary='/nonexistent',
    )


test_rules()
test_dictionary()
test_cracklib()
TAP.done()
