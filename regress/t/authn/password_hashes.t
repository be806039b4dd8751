#!/usr/bin/python3
# check-long: run LONG=1
"""Passwords whose hashes come from etcd (bcrypt) or were made at a lower cost:
they work, and the next login gives the user a new hash, without a new password.
"""
import json
import os
import signal
import subprocess
import time

import claviger
from claviger import error_of, token_of, wait_until
from claviger.auth import access
from claviger.auth.access import token_works

TAP = claviger.Tap()


def set_hash(root, name, hashed):
    """What a tool does that moves users from etcd."""
    return error_of(
        lambda: root.call(
            'Auth/UserChangePassword', name=name, hashedPassword=hashed
        )
    )


def hash_of(server, name):
    """As an administrator finds it in a snapshot."""
    lines = subprocess.run(
        [
            claviger.program('clav_dump'),
            '--endpoint',
            server.url,
            '--user',
            'root:root',
            '--show-password-hashes',
        ],
        stdout=subprocess.PIPE,
        check=True,
        text=True,
    ).stdout
    users = [
        user
        for user in map(json.loads, lines.splitlines())
        if user.get('name') == name and 'roles' in user
    ]
    return users[0]['password_hash']


def configure(server, text):
    """Write claviger.conf, and wait until the authenticator has it, too."""
    claviger.reload(server, conf=text)


def check_rotation(server):
    """Two passwords are valid for a while."""
    log_in = lambda *passwords: [
        error_of(lambda: token_of(server, 'alice', p)) is None
        for p in passwords
    ]
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    change = lambda password: root.call(
        'Auth/UserChangePassword', name='alice', password=password
    )
    configure(server, 'password_grace = 3600;\n')
    change('second')
    TAP.equal(
        log_in('from etcd', 'second', 'third'),
        [True, True, False],
        'both the previous and the new password work during password_grace',
    )
    change('third')
    TAP.equal(
        log_in('from etcd', 'second', 'third'),
        [False, True, True],
        'a second change during password_grace invalidates the oldest password',
    )
    TAP.ok(
        '\n' not in hash_of(server, 'alice'),
        'a dump shows only the current password hash',
    )
    server.stop()
    server.start()
    TAP.equal(
        log_in('second', 'third'),
        [True, True],
        'the grace period of a password survives a restart',
    )
    server.set_clock(3601)
    TAP.ok(
        wait_until(lambda: log_in('second', 'third') == [False, True]),
        'the previous password expires after password_grace',
    )
    root.close()
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    configure(server, '')
    change('last')
    TAP.equal(
        log_in('third', 'last'),
        [False, True],
        'without password_grace, the previous password is rejected at once',
    )
    root.close()


def time_of(server, name):
    """Seconds until a wrong password is refused."""
    begun = time.monotonic()
    error_of(lambda: token_of(server, name, 'wrong'))
    return time.monotonic() - begun


def cost_of_hash(server, root, name):
    """Give the user a password.  Returns the CPU seconds that its hash takes,
    which the load of the machine hardly affects."""
    # as clock_getcpuclockid() computes it
    clock = ~claviger.auxiliary(server, 'authentica') << 3 | 2
    before = time.clock_gettime(clock)
    root.call('Auth/UserChangePassword', name=name, password='expensive')
    return time.clock_gettime(clock) - before


def check_times(server):
    """A cheap old hash does not tell that its user exists."""
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    root.call('Auth/UserAdd', name='bob', password='bob')
    configure(server, 'argon2_iterations = 1000;\n')

    time_of(server, 'nobody')
    cost = min(cost_of_hash(server, root, 'bob') for _ in range(2))
    root.call('Auth/UserDelete', name='bob')
    root.close()
    seconds = time_of(server, 'alice'), time_of(server, 'nobody')
    TAP.ok(
        min(seconds) > cost / 3,
        'a failed login takes the time of a current hash, even for a cheap hash or an unknown user',
        (seconds, cost),
    )
    if not claviger.LONG:
        return
    # in turns, because the load of the machine changes
    pairs = [
        (time_of(server, 'alice'), time_of(server, 'nobody')) for _ in range(7)
    ]
    alice, nobody = sorted(pairs, key=lambda pair: pair[0] / pair[1])[3]
    print(
        '# a wrong password for a user with a cheap hash %.0f ms, for nobody %.0f ms'
        % (alice * 1000, nobody * 1000)
    )
    TAP.ok(
        0.7 < alice / nobody < 1.5,
        'a failed login takes as long for a user with a cheap hash as for an unknown user',
        '%.3f and %.3f s' % (alice, nobody),
    )


def check_first_guess(server):
    """Nor does a hash that costs more than those of today, also if nobody has
    logged in yet."""
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    cost = min(cost_of_hash(server, root, 'alice') for _ in range(2))
    root.close()
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as conf:
        conf.write('argon2_iterations = 1;\n')
    server.stop()
    server.start()
    nobody, alice = min(
        time_of(server, 'nobody'), time_of(server, 'nobody')
    ), time_of(server, 'alice')
    print(
        '# the first wrong password for a user with an expensive hash %.0f ms, for nobody %.0f ms'
        % (alice * 1000, nobody * 1000)
    )
    TAP.ok(
        nobody > cost / 3,
        'after a start, the login of an unknown user is delayed to the cost of the most expensive hash',
        (nobody, cost),
    )
    if claviger.LONG:
        TAP.ok(
            alice < 3 * nobody,
            'the first failed login takes as long for an expensive hash as for an unknown user',
            '%.3f and %.3f s' % (alice, nobody),
        )


def main():
    server = claviger.Server(args=['--argon2-memory=64'])
    server.set_clock(0)
    server.start()
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as conf:
        conf.write('argon2_iterations = 1;\n')
    server.stop()
    server.start()
    access.set_up_auth(server)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))

    # of "from etcd"
    bcrypt = '$2b$05$abcdefghijklmnopqrstuumClqAeC1tK4K7eciGWY67Tt6jJy6enu'
    TAP.equal(
        set_hash(root, 'alice', bcrypt),
        None,
        'UserChangePassword accepts a bcrypt hash',
    )
    TAP.equal(
        hash_of(server, 'alice'), bcrypt, 'a bcrypt hash is stored unchanged'
    )
    TAP.ok(
        set_hash(root, 'alice', bcrypt.replace('$05$', '$31$')) is not None,
        'a bcrypt hash with an excessive cost is rejected',
    )
    TAP.ok(
        error_of(lambda: token_of(server, 'alice', 'from Etcd')) is not None,
        'a wrong password is rejected for a bcrypt hash',
    )
    TAP.equal(
        hash_of(server, 'alice'),
        bcrypt,
        'a failed login does not change the stored hash',
    )
    first = token_of(server, 'alice', 'from etcd')
    TAP.ok(
        wait_until(
            lambda: hash_of(server, 'alice').startswith(
                '$argon2id$v=19$m=64,t=1,p=1$'
            )
        ),
        'a successful login replaces a bcrypt hash with Argon2id',
        hash_of(server, 'alice'),
    )
    second = token_of(server, 'alice', 'from etcd')
    TAP.equal(
        [token_works(server, first), token_works(server, second)],
        [True, True],
        'tokens issued before and after a rehash are both valid',
    )

    position = os.path.getsize(server.log)
    with open(os.path.join(server.data, 'claviger.conf'), 'w') as conf:
        conf.write('argon2_iterations = 3;\n')
    os.kill(server.process.pid, signal.SIGHUP)
    wait_until(lambda: 'reloaded' in server.log_since(position))
    TAP.ok(
        wait_until(
            lambda: token_of(server, 'alice', 'from etcd')
            and hash_of(server, 'alice').startswith(
                '$argon2id$v=19$m=64,t=3,p=1$'
            )
        ),
        'the next login rehashes the password after the cost is raised',
        hash_of(server, 'alice'),
    )
    TAP.ok(
        token_works(server, first),
        'an existing token stays valid after a second rehash',
    )
    root.close()
    server.stop()
    server.start()
    TAP.equal(
        [
            error_of(lambda: token_of(server, 'alice', p)) is None
            for p in ('from etcd', 'alice')
        ],
        [True, False],
        'a rehashed password works after a restart',
    )
    check_rotation(server)
    check_times(server)
    check_first_guess(server)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
