#!/usr/bin/python3
# build: asan
"""auth_file: hashes of all kinds, tokens, and files that change, break and
vanish."""
import concurrent.futures
import hashlib
import os
import statistics
import time

import claviger
from claviger import path
from claviger.auth.modulehost import Module, try_module

TAP = claviger.Tap()
# cheap ones, of the passwords "argon secret" and so on
ARGON = '$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$o9S0IcUS7mJD9zwNmUgsvw'
BCRYPT = '$2b$04$SLE5xEZdtTbmRWejkttKBOyQCAjfvoPFodLapXb6js1EjGd8Knoa6'
YESCRYPT = (
    '$y$j75$aXH.K5byR7seV31DK4QtG/$O6rM1ROBiCebFQuzOn9agRsKkt8XZnMyviAmYz6mUn1'
)
SHA512 = (
    '$6$rounds=1000$D0WMiA44LpQvG.VE$XgbGqfaSdSHP0aBahsDNlIv4o.xX3mwys2oMPeOV5jwtthOnFuaF5498s0f5SJB5oewM2TaV7r'
    'FDvYaQp66CS/'
)
MD5 = '$1$Msh4pLEb$OPvFst.udJ.TUv/y3xl.H.'
# takes about 0.2 s
SLOW = '$6$rounds=400000$D0WMiA44LpQvG.VE$' + 'x' * 86
TOKEN = 'a token of some length'

USERS, TOKENS = path('users'), path('tokens')


def write(file, *lines, mode=0o600):
    claviger.write(file, ''.join(line + '\n' for line in lines), mode)


def who(report):
    return report.result, report.user, report.is_stored, report.roles


def start_fails(words, what, *lines):
    """The module does not start with this file, and says why."""
    write(USERS, *lines)
    run = try_module('auth_file', {'file': USERS}, 'start')
    TAP.ok(
        run.returncode == 1
        and words in run.stderr
        and 'secret' not in run.stderr,
        'the module does not start if the file contains ' + what,
        run.stderr,
    )


def processor_seconds(module):
    with open('/proc/%d/stat' % module.process.pid) as file:
        return sum(
            map(int, file.read().rsplit(')', 1)[1].split()[11:13])
        ) / os.sysconf('SC_CLK_TCK')


def seconds_of_refusal(module, user):
    begin = processor_seconds(module)
    assert module.login(user, 'wrong').result == 'refused'
    return processor_seconds(module) - begin


def test_logins():
    write(
        USERS,
        '# a comment',
        '',
        'ann:%s:reader,writer' % ARGON,
        'bob:' + BCRYPT,
        'eve:%s:reader' % YESCRYPT,
        'sam:' + SHA512,
        'off:*:reader',
    )
    write(
        TOKENS, '%s:robot:reader' % hashlib.sha256(TOKEN.encode()).hexdigest()
    )
    module = Module('auth_file', file=USERS, tokens=TOKENS)
    TAP.ok(
        module.started and module.log == '',
        'the module starts and logs nothing',
        module.log,
    )
    TAP.equal(
        who(module.login('ann', 'argon secret')),
        ('ok', 'ann', False, ['reader', 'writer']),
        'a user with an Argon2 hash logs in and gets the listed roles',
    )
    TAP.equal(
        who(module.login('bob', 'bcrypt secret')),
        ('ok', 'bob', True, []),
        'a user with a bcrypt hash and no roles logs in as a stored user',
    )
    TAP.equal(
        module.login('eve', 'yescrypt secret').result,
        'ok',
        'a user with a yescrypt hash logs in',
    )
    TAP.equal(
        module.login('sam', 'sha512 secret').result,
        'ok',
        'a user with a SHA-512 hash logs in',
    )
    for user, password in (
        ('ann', 'bcrypt secret'),
        ('bob', ''),
        ('eve', 'x'),
        ('sam', 'x' * 1000),
        ('off', '*'),
        ('off', 'argon secret'),
        ('nobody', 'argon secret'),
        ('# a comment', ''),
        ('ann:', 'x'),
    ):
        TAP.equal(
            module.login(user, password).result,
            'refused',
            'the login of %s with the password %.16r is rejected'
            % (user, password),
        )
    robot = ('ok', 'robot', False, ['reader'])
    TAP.equal(
        who(module.login(token=TOKEN)),
        robot,
        'a listed token logs in with its user and roles',
    )
    TAP.equal(
        who(module.login('token', TOKEN)),
        robot,
        'a token is accepted as the password of the user "token"',
    )
    TAP.equal(
        [
            module.login(token=TOKEN + 'x').result,
            module.login('token', 'x').result,
        ],
        ['not mine', 'not mine'],
        'an unknown token is left to the next rule',
    )
    TAP.ok(
        'secret' not in module.log and TOKEN not in module.log,
        'no secret is logged',
    )
    TAP.equal(
        module.stop(), 0, 'the module exits cleanly when its socket is closed'
    )
    for options, want in (
        (dict(file=USERS), (('passwords', USERS), 'not mine')),
        (dict(tokens=TOKENS), (('tokens', TOKENS), 'ok')),
        (dict(file=USERS, tokens=TOKENS), (('both', TOKENS), 'ok')),
    ):
        module = Module('auth_file', **options)
        TAP.equal(
            (module.method, module.login(token=TOKEN).result),
            want,
            'the credentials follow from the options %s' % list(options),
        )
        module.stop()
    module = Module('auth_file')
    TAP.ok(not module.started, 'the module does not start without a file')
    module.stop()


def test_equal_time():
    write(USERS, 'ann:' + SLOW, 'bob:' + SLOW, 'eve:' + ARGON, 'off:*')
    module = Module('auth_file', file=USERS)
    for user in ('nobody', 'off'):
        # The speed of a virtual CPU can double within seconds, so only
        # consecutive logins are comparable.
        ratios = [
            seconds_of_refusal(module, user) / seconds_of_refusal(module, 'ann')
            for _ in range(5)
        ]
        TAP.ok(
            1 / 2 < statistics.median(ratios) < 2,
            'a rejection takes as much CPU time as for a wrong password: user '
            + user,
            ratios,
        )
    module.stop()


def login_while_file_grows(module):
    """Replace bob by ann, slowly and in place.  Returns the result of bob's
    login meanwhile, and the writer's longest pause in seconds."""
    write(USERS, 'bob:' + ARGON)
    assert module.wait_for(
        lambda: module.login('bob', 'argon secret').result == 'ok'
    )
    begin = last = time.monotonic()
    longest_pause, login = 0, None
    with (
        open(USERS, 'w') as file,
        concurrent.futures.ThreadPoolExecutor() as pool,
    ):
        file.write('ann:%s\n' % ARGON)
        while not (login and login.done()):
            if not login and last > begin + 0.5:
                # the module looks at the file every 80 ms
                login = pool.submit(module.login, 'bob', 'argon secret')
            file.write('# more\n')
            file.flush()
            time.sleep(0.01)
            now = time.monotonic()
            longest_pause, last = max(longest_pause, now - last), now
    return login.result().result, longest_pause


def test_changes():
    write(USERS, 'ann:' + ARGON, 'bob:' + ARGON)
    write(TOKENS)
    module = Module('auth_file', file=USERS, tokens=TOKENS)
    write(USERS, 'bob:' + ARGON)
    TAP.ok(
        module.wait_for(lambda: module.rechecks == 1),
        'a change of the file triggers a recheck of tokens',
    )
    TAP.equal(
        module.login('ann', 'argon secret').result,
        'refused',
        'a user who was removed from the file is rejected',
    )

    write(USERS, 'ann:' + ARGON, 'bob:nonsense')
    TAP.ok(
        module.wait_for(lambda: 'remain in effect' in module.log)
        and USERS + ', line 2: ' in module.log,
        'a broken file is reported with its line',
        module.log,
    )
    TAP.equal(
        [module.login(user, 'argon secret').result for user in ('ann', 'bob')],
        ['refused', 'ok'],
        'the previous users remain in effect while the file is malformed',
    )
    module.log = ''
    os.unlink(USERS)
    TAP.ok(
        module.wait_for(lambda: 'No such file' in module.log),
        'a missing user file is logged',
        module.log,
    )
    TAP.equal(
        module.login('bob', 'argon secret').result,
        'ok',
        'the previous users remain in effect while the file is missing',
    )

    # A busy machine may stop the writer for so long that the file seems
    # complete.
    for _ in range(10):
        result, longest_pause = login_while_file_grows(module)
        if is_conclusive := result == 'ok' or longest_pause <= 0.05:
            break
    if TAP.requires(
        is_conclusive, 'the machine is too busy to write a file without pauses'
    ):
        TAP.equal(result, 'ok', 'a file is not read while it grows')
    TAP.ok(
        module.wait_for(
            lambda: module.login('ann', 'argon secret').result == 'ok'
        ),
        'a file written in place is read once it is complete',
    )

    write(TOKENS, '%s:ann' % hashlib.sha256(TOKEN.encode()).hexdigest())
    TAP.ok(
        module.wait_for(lambda: module.login(token=TOKEN).user == 'ann'),
        'a token becomes valid after it is added to the file',
    )
    write(TOKENS)
    TAP.ok(
        module.wait_for(lambda: module.login(token=TOKEN).result == 'not mine'),
        'a token becomes invalid after it is removed from the file',
    )
    module.stop()


def test_faults():
    start_fails(
        'line 2: the line has no colon', 'a line without a colon', '#', 'secret'
    )
    start_fails(
        'line 1: the password hash is weak, or is not supported',
        'a plaintext password',
        'ann:secret',
    )
    start_fails('is weak', 'a weak hash', 'ann:' + MD5)
    start_fails('malformed', 'half a hash', 'ann:$argon2id$v=19$m=64')
    start_fails(
        '1 GB',
        'a hash that needs too much memory',
        'ann:' + ARGON.replace('m=64', 'm=99999999'),
    )
    start_fails('lines 1 and 3', 'a user twice', 'ann:*', 'bob:*', 'ann:*')
    start_fails('control character', 'a zero byte', 'ann:*\0')
    start_fails(
        'control character', 'a carriage return within a line', 'ann:*\rbob:*'
    )
    start_fails('a role is empty', 'an empty role', 'ann:*:a,,b')
    start_fails('a role is empty', 'a colon without roles', 'ann:*:')
    start_fails('before the first colon is empty', 'an empty user name', ':*')
    os.truncate(USERS, 1 << 30)
    run = Module('auth_file', file=USERS)
    TAP.ok(
        not run.started and 'larger than' in run.log,
        'the module does not start with a huge file',
        run.log,
    )
    run.stop()
    os.unlink(USERS)
    os.mkfifo(USERS)
    run = Module('auth_file', file=USERS)
    TAP.ok(
        not run.started and 'not a regular file' in run.log,
        'the module neither starts nor blocks if the file is a pipe',
        run.log,
    )
    run.stop()
    os.unlink(USERS)

    write(USERS, 'ann:$argon2id$v=19$m=64,t=1,p=1$!$!', mode=0o644)
    write(TOKENS, 'ABC:ann')
    run = Module('auth_file', file=USERS, tokens=TOKENS)
    TAP.ok(
        not run.started and 'SHA-256' in run.log,
        'the module does not start if a token is not given as a SHA-256 hash',
        run.log,
    )
    TAP.ok('chmod o-r' in run.log, 'a world-readable file causes a warning')
    run.stop()
    write(USERS, 'ann:' + ARGON + ':' + ','.join(['a' * 1000] * 62))
    run = Module('auth_file', file=USERS)
    TAP.ok(
        run.login('ann', 'argon secret').result == 'refused'
        and 'exceed 60 kB' in run.log,
        'a user whose roles exceed 60 kB is rejected',
        run.log,
    )
    run.stop()
    write(USERS, 'ann:$argon2id$v=19$m=64,t=1,p=1$!$!')
    run = Module('auth_file', file=USERS)
    TAP.ok(
        run.login('ann', 'x').result == 'unavailable'
        and 'cannot be compared' in run.log,
        'a login fails if the stored hash cannot be decoded',
        run.log,
    )
    run.stop()


test_logins()
test_equal_time()
test_changes()
test_faults()
TAP.done()
