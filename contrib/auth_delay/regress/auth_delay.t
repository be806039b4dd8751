#!/usr/bin/python3
# build: asan
"""auth_delay: who is locked out, who is not, and floods that try to make it
forget."""
import itertools

import claviger
from claviger.auth.modulehost import Module

TAP = claviger.Tap()
HERE, THERE = '192.0.2.7', '192.0.2.8'
DIGESTS = itertools.count(1)


def tell(module, result, user='alice', address=HERE, **more):
    """Each call stands for another password, unless it names a digest."""
    return module.ask(
        'outcome',
        user,
        address=address,
        result=result,
        **{'digest': next(DIGESTS), **more},
    ).result


def log_in(module, result, user='alice', address=HERE, **more):
    """A whole login whose check has this result.  True if it is admitted."""
    is_admitted = (
        module.ask('admit', user, address=address, **more).result == 'ok'
    )
    if is_admitted:
        tell(module, result, user, address, **more)
    return is_admitted


def admits(module, user='alice', address=HERE, **more):
    return log_in(module, 'unavailable', user, address, **more)


def guess(module, times, user='alice', address=HERE, **more):
    """Log in with wrong passwords; returns how many were admitted."""
    return sum(
        log_in(module, 'refused', user, address, **more) for _ in range(times)
    )


def test_locks():
    clock = claviger.Clock(moves_boottime=True)
    module = Module('auth_delay', clock, lock_seconds=100)
    TAP.equal(
        guess(module, 4), 4, 'four logins with wrong passwords are admitted'
    )
    TAP.ok(
        admits(module) and module.log == '',
        'four wrong passwords do not cause a lockout',
        module.log,
    )
    TAP.equal(
        guess(module, 20), 1, 'the fifth wrong password locks the user out'
    )
    TAP.equal(
        [module.log, module.counts['lockouts_total']],
        ['user "alice" is locked out from 192.0.2.7 for 100 s\n', 1],
        'a lockout is logged and counted once',
    )
    TAP.ok(
        admits(module, address=THERE) and admits(module, 'bob'),
        'a lockout affects neither other addresses nor other users',
    )
    clock.advance(100)
    TAP.ok(admits(module), 'a lockout expires after lock_seconds')
    TAP.equal(
        guess(module, 20),
        5,
        'five more attempts are admitted after a lockout has expired',
    )
    clock.advance(100)
    TAP.ok(
        'for 200 s' in module.log and not admits(module),
        'the second lockout lasts twice as long',
        module.log,
    )
    clock.advance(100)
    TAP.ok(admits(module), 'the second lockout expires')
    log_in(module, 'ok')
    TAP.equal(
        guess(module, 20), 5, 'a successful login restores all five attempts'
    )
    TAP.ok(
        module.log.endswith('for 100 s\n'),
        'a successful login resets the duration of lockouts',
        module.log,
    )
    module.stop()

    module = Module('auth_delay', clock, window_seconds=100)
    guess(module, 4)
    clock.advance(100)
    TAP.equal(
        guess(module, 4), 4, 'wrong passwords count within window_seconds only'
    )
    for _ in range(20):
        admits(module, 'bob')
    TAP.ok(
        admits(module, 'bob'),
        'an unavailable authentication service does not count as a wrong password',
    )
    module.stop()


def test_addresses():
    module = Module('auth_delay', address_attempts=10)
    TAP.equal(
        guess(module, 20, address=THERE, digest=0),
        20,
        'a repeated password counts once for its address',
    )
    TAP.equal(
        sum(guess(module, 1, 'user %d' % i) for i in range(20)),
        10,
        'wrong passwords for many users lock their address out',
    )
    TAP.ok(
        not admits(module) and admits(module, address=THERE),
        'an address lockout affects all users, but no other address',
    )
    TAP.ok(
        'all users are locked out from 192.0.2.7 for 30 s' in module.log,
        'an address lockout is logged',
        module.log,
    )
    TAP.equal(
        module.ask('admit', 'alice').text,
        'all users are locked out at this address',
        'the module explains an address lockout to the administrator',
    )
    guess(module, 5, address='2001:db8:1:2::1')
    TAP.equal(
        [
            admits(module, address=a)
            for a in ('2001:db8:1:2:ffff::2', '2001:db8:1:3::1')
        ],
        [False, True],
        'IPv6 addresses are locked out by their /64 network',
    )
    TAP.equal(
        [
            admits(module, address=a)
            for a in ('::ffff:192.0.2.7', '::ffff:192.0.2.8')
        ],
        [False, True],
        'IPv4-mapped IPv6 addresses are locked out individually',
    )
    TAP.equal(
        guess(module, 100, 'root', 'local'),
        100,
        'root is never locked out on the local socket',
    )
    TAP.equal(
        [
            guess(module, 9, *who)
            for who in (
                ('root', '127.0.0.1'),
                ('root', '::1'),
                ('bob', 'local'),
            )
        ],
        [5, 5, 5],
        'root on the loopback address and other users on the local socket are locked out',
    )
    module.stop()
    module = Module('auth_delay', address_attempts=0)
    TAP.equal(
        sum(guess(module, 1, 'user %d' % i) for i in range(200)),
        200,
        'address_attempts=0: no address is locked',
    )
    module.stop()


def test_floods():
    module = Module(
        'auth_delay', entries=64, address_attempts=10, lock_seconds=900
    )
    guess(module, 5)
    for i in range(3000):
        guess(module, 1, 'user %d' % i, '10.0.%d.%d' % (i // 250, i % 250))
    TAP.ok(
        not admits(module),
        'a lockout survives a flood of names from thousands of addresses',
    )
    for i in range(31):
        guess(module, 5, 'user', '10.1.0.%d' % i)
    TAP.ok(
        not admits(module),
        'a lockout survives while lockouts fill half of the entries',
    )
    guess(module, 5, 'user', '10.1.1.1')
    for i in range(100):
        guess(module, 1, 'user %d' % i, '10.2.0.%d' % i)
    TAP.ok(
        admits(module),
        'the oldest lockout is evicted when lockouts fill over half of the entries',
    )
    TAP.equal(
        [
            guess(module, 9, 'bob', '10.3.0.1'),
            admits(module, 'bob', '10.3.0.1'),
        ],
        [5, False],
        'new lockouts are still imposed when the table is full',
    )
    module.stop()


def test_parallel():
    module = Module('auth_delay', address_attempts=10)
    begin = lambda n, user='alice': [
        module.ask('admit', user.replace('#', str(i))).result for i in range(n)
    ]
    TAP.equal(
        begin(60),
        ['ok'] * 5 + ['defer'] * 55,
        'five of 60 concurrent logins are admitted, and the rest are deferred',
    )
    tell(module, 'ok')
    TAP.equal(
        begin(2),
        ['ok', 'defer'],
        'a successful login lets one deferred login proceed',
    )
    tell(module, 'refused')
    TAP.equal(
        begin(1),
        ['defer'],
        'a wrong password does not let a deferred login proceed',
    )
    for _ in range(4):
        tell(module, 'refused')
    TAP.equal(
        [begin(1), module.counts['lockouts_total']],
        [['refused'], 1],
        'five concurrent wrong passwords lock the deferred logins out',
    )
    TAP.equal(
        begin(9, 'user #'),
        ['ok'] * 5 + ['defer'] * 4,
        'concurrent logins are limited to the attempts that their address has left',
    )
    module.stop()


def test_spellings():
    module = Module('auth_delay')
    TAP.equal(
        [
            guess(module, 2, user)
            for user in ('mallory', 'Mallory', ' mallory ', 'MALLORY')
        ],
        [2, 2, 1, 0],
        'changing the case or spaces of a name gives no further attempts',
    )
    guess(module, 4, 'root')
    log_in(module, 'ok', 'Root')
    TAP.equal(
        guess(module, 9, 'root'),
        1,
        'a successful login with another spelling does not reset the failures',
    )
    for i in range(5):
        guess(module, 1, 'alias %d' % i, canonical_user='bob')
    TAP.ok(
        not admits(module, 'bob'),
        'wrong passwords for aliases count against the canonical user',
    )
    TAP.equal(
        tell(module, 'ok', 'bob@mail', canonical_user='bob'),
        'refused',
        'a lockout of the canonical user also applies to a new alias',
    )
    TAP.equal(
        guess(module, 9, 'bob@mail', canonical_user='bob'),
        4,
        'an alias of a locked user is eventually locked out itself',
    )
    module.stop()


def test_new_passwords():
    module = Module('auth_delay')
    guess(module, 4, 'root', revision=1)
    guess(module, 1, 'Root', revision=2)
    TAP.equal(
        [
            admits(module, 'Root', revision=3),
            admits(module, 'root', revision=1),
        ],
        [False, False],
        'the new password of a user with a similar name does not end a lockout',
    )
    for i in range(5):
        guess(module, 1, 'alias %d' % i, canonical_user='bob')
    TAP.ok(
        not admits(module, 'bob', revision=1),
        'a stored password does not end a lockout that aliases have caused',
    )
    TAP.equal(
        [
            module.ask(
                'outcome', 'bob@mail', result=result, canonical_user='bob'
            ).text
            for result in ('ok', 'refused')
        ],
        ['the user is locked out at this address'] * 2,
        'the lockout of an alias is explained whether or not the password is correct',
    )
    module.stop()


def test_strange_names():
    module = Module('auth_delay', attempts=1)
    token = 'fFrFyTHZBdBbmVLkQw.9'
    for user in ('eve" is\nfine', token, 'ü', '', 'x' * 20000, '%s%n'):
        shown = user if user.startswith('eve') else '<unknown>'
        TAP.equal(
            guess(
                module,
                3,
                user,
                'x' * 20000 if user == '' else HERE,
                loggable_user=shown,
            ),
            1,
            'a user with an unusual name is locked out: %.12r' % user,
        )
    TAP.ok(
        admits(module, 'x' * 19999 + 'y'),
        'long names that differ only at their end do not share a lockout',
    )
    TAP.ok(
        'user "eve? is?fine" is' in module.log and len(module.log) < 1000,
        'a user name cannot forge log lines',
        module.log,
    )
    TAP.ok(
        '"<unknown>"' in module.log and token[:4] not in module.log,
        'no part of an unknown user name is logged',
        module.log,
    )
    module.stop()
    for options in (
        {'attempts': 0},
        {'entries': 1},
        {'lock_seconds': 60, 'max_lock_seconds': 30},
        {'window_seconds': -1},
    ):
        module = Module('auth_delay', **options)
        TAP.ok(
            not module.started and 'must' in module.log,
            'the module does not start with %r' % options,
            module.log,
        )
        module.stop()


test_locks()
test_addresses()
test_floods()
test_parallel()
test_spellings()
test_new_passwords()
test_strange_names()
TAP.done()
