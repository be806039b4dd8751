#!/usr/bin/python3
"""An empty password never logs in: each way to store one, against each way to
log in."""
import hashlib

import claviger
from claviger import write
from claviger.auth import logins
from claviger.client import console

TAP = claviger.Tap()
# Hashes of the empty password.  etcd stores the first kind, and release 1.1.0
# the second.
HASHES = {
    'bcrypt': '$2a$06$DCq7YPn5Rq63x1Lad4cll.TV4S6ytwfsfvkgY8jIucDrjc8deX1s.',
    'argon2': '$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHRzYWx0c2FsdA$ZYtxhQxeyNZlcvkwg8dwJk9qNxma2cHSPQx/9UORRWA',
}
TOKEN = 'a-token-of-another-issuer'


def check_refused(user, name):
    """The error must be that of a wrong password, unless the protocol cannot
    carry a zero byte at all."""
    problems = []
    for way, login in logins.LOGINS.items():
        wrong, empty = login(SERVER, user, 'wrong'), login(SERVER, user, '')
        problems += ['%s: %r' % (way, empty)] * (
            empty is None or empty != wrong
        )
        problems += [
            '%s accepts %r' % (way, password)
            for password in ('\0', '\0x')
            if login(SERVER, user, password) is None
        ]
    TAP.is_empty(
        problems, 'an empty password fails like a wrong one for ' + name
    )


def works(user, password):
    return all(
        login(SERVER, user, password) is None
        for login in logins.LOGINS.values()
    )


def test_user_add():
    API.call('Auth/UserAdd', name='empty', password='')
    ROOT.ask('GRANT clav_console TO empty')
    check_refused('empty', 'a user who was added with it')
    TAP.ok(
        claviger.error_of(
            lambda: API.call('Auth/UserAdd', name='zero', password='\0x')
        ),
        'UserAdd rejects a password with a zero byte',
    )
    API.call('Auth/UserChangePassword', name='empty', password='later')
    TAP.ok(
        works('empty', 'later'),
        'a user who was added with an empty password can be given one later',
    )
    API.call('Auth/UserChangePassword', name='empty', password='')
    check_refused('empty', 'a user whose password was changed to the empty one')


def test_stored_hashes():
    for user, hashed in HASHES.items():
        ROOT.ask("CREATE USER %s PASSWORD 'x' IN ROLE clav_console" % user)
        API.call('Auth/UserChangePassword', name=user, hashedPassword=hashed)
        check_refused(user, 'a stored %s hash of the empty password' % user)
        ROOT.ask("ALTER USER %s PASSWORD 'new' RETAIN CURRENT PASSWORD" % user)
        check_refused(user, 'a retained %s hash of the empty password' % user)
        TAP.ok(
            works(user, 'new'),
            'a new password works while the %s hash of an empty one is retained'
            % user,
        )


def test_statements():
    statements = [
        form % password
        for password in ("''", r"E'\x00'", r"E'\x00a'", r"E'a\x00b'")
        for form in (
            'CREATE USER u PASSWORD %s',
            'ALTER USER bcrypt PASSWORD %s',
            'ALTER USER empty PASSWORD %s RETAIN CURRENT PASSWORD',
            'ALTER USER bcrypt PASSWORD %s DISCARD OLD PASSWORD',
        )
    ]
    TAP.is_empty(
        [each for each in statements if ROOT.error(each) != '22023'],
        'the console rejects a new password that is empty or contains a zero byte',
    )


def test_modules():
    users = write('users', 'filed:%s:clav_console\n' % HASHES['bcrypt'])
    tokens = write(
        'tokens',
        '%s:holder:clav_console\n' % hashlib.sha256(TOKEN.encode()).hexdigest(),
    )
    logins.set_rules(
        SERVER,
        'host all,+clav_console all auth_file file=%s tokens=%s\n'
        % (users, tokens),
    )
    check_refused('filed', 'a user whose empty password a module would accept')
    TAP.ok(works(TOKEN, ''), 'a token as the user name needs no password')


SERVER = logins.start_server()
ROOT = console.Client(SERVER)
API = claviger.Client(SERVER)
API.token = API.call('Auth/Authenticate', name='root', password='root').token
test_user_add()
test_stored_hashes()
test_statements()
test_modules()
TAP.done()
