#!/usr/bin/python3
# build: asan
"""auth_delay: who is locked out, who is not, and floods that try to make it forget."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '../../../regress/lib'))
import claviger
from modulehost import Clock, Module

TAP = claviger.Tap()
HERE, THERE = '192.0.2.7', '192.0.2.8'


def tell(module, result, user='alice', address=HERE, **more):
    return module.ask('outcome', user, address=address, result=result, **more).result


def log_in(module, result, user='alice', address=HERE, **more):
    """A whole login whose check has this result.  True if it is admitted."""
    is_admitted = module.ask('admit', user, address=address).result == 'ok'
    if is_admitted:
        tell(module, result, user, address, **more)
    return is_admitted


def admits(module, user='alice', address=HERE):
    return log_in(module, 'unavailable', user, address)


def guess(module, times, user='alice', address=HERE, **more):
    """Log in with wrong passwords; returns how many were admitted."""
    return sum(log_in(module, 'refused', user, address, **more) for _ in range(times))


def test_locks():
    clock = Clock()
    module = Module('auth_delay', clock, lock_seconds=100)
    TAP.equal(guess(module, 4), 4, 'four wrong passwords')
    TAP.ok(admits(module) and module.log == '', 'lock nobody out', module.log)
    TAP.equal(guess(module, 20), 1, 'the fifth does')
    TAP.equal([module.log, module.counts['lockouts_total']], ['user "alice" is locked out from 192.0.2.7 for 100 s\n', 1],
              'once, and the log says so')
    TAP.ok(admits(module, address=THERE) and admits(module, 'bob'), 'neither other addresses nor other users')
    clock.advance(100)
    TAP.ok(admits(module), 'the lock ends')
    TAP.equal(guess(module, 20), 5, 'the next five wrong passwords')
    clock.advance(100)
    TAP.ok('for 200 s' in module.log and not admits(module), 'lock twice as long', module.log)
    clock.advance(100)
    TAP.ok(admits(module), 'which ends, too')
    log_in(module, 'ok')
    TAP.equal(guess(module, 20), 5, 'a success forgets all that was')
    TAP.ok(module.log.endswith('for 100 s\n'), 'the locks before as well', module.log)
    module.stop()

    module = Module('auth_delay', clock, window_seconds=100)
    guess(module, 4)
    clock.advance(100)
    TAP.equal(guess(module, 4), 4, 'wrong passwords count within window_seconds only')
    for _ in range(20):
        admits(module, 'bob')
    TAP.ok(admits(module, 'bob'), 'a service that is down is no wrong password')
    module.stop()


def test_addresses():
    module = Module('auth_delay', address_attempts=10)
    TAP.equal(sum(guess(module, 1, 'user %d' % i) for i in range(20)), 10, 'many names from one address lock it out')
    TAP.ok(not admits(module) and admits(module, address=THERE), 'for all users, and no other address')
    TAP.ok('all users are locked out from 192.0.2.7 for 30 s' in module.log, 'the log says so', module.log)
    guess(module, 5, address='2001:db8:1:2::1')
    TAP.equal([admits(module, address=a) for a in ('2001:db8:1:2:ffff::2', '2001:db8:1:3::1')], [False, True],
              'IPv6 counts by /64')
    TAP.equal([admits(module, address=a) for a in ('::ffff:192.0.2.7', '::ffff:192.0.2.8')], [False, True],
              'but IPv4 in IPv6 by address')
    TAP.equal(guess(module, 100, 'root', 'local'), 100, 'root always gets in on the local socket')
    TAP.equal([guess(module, 9, *who) for who in (('root', '127.0.0.1'), ('root', '::1'), ('bob', 'local'))], [5, 5, 5],
              'but not on the loopback address, and no other user')
    module.stop()
    module = Module('auth_delay', address_attempts=0)
    TAP.equal(sum(guess(module, 1, 'user %d' % i) for i in range(200)), 200, 'address_attempts=0: no address is locked')
    module.stop()


def test_floods():
    module = Module('auth_delay', entries=64, address_attempts=10, lock_seconds=900)
    guess(module, 5)
    for i in range(3000):
        guess(module, 1, 'user %d' % i, '10.0.%d.%d' % (i // 250, i % 250))
    TAP.ok(not admits(module), 'thousands of names from thousands of addresses do not end a lock')
    for i in range(31):
        guess(module, 5, 'user', '10.1.0.%d' % i)
    TAP.ok(not admits(module), 'nor do locks for half of the memory')
    guess(module, 5, 'user', '10.1.1.1')
    for i in range(100):
        guess(module, 1, 'user %d' % i, '10.2.0.%d' % i)
    TAP.ok(admits(module), 'with more, the oldest lock is forgotten')
    TAP.equal([guess(module, 9, 'bob', '10.3.0.1'), admits(module, 'bob', '10.3.0.1')], [5, False],
              'and new ones are made')
    module.stop()


def test_parallel():
    module = Module('auth_delay', address_attempts=10)
    begin = lambda n, user='alice': [module.ask('admit', user.replace('#', str(i))).result for i in range(n)]
    TAP.equal(begin(60), ['ok'] * 5 + ['defer'] * 55, 'of 60 logins at one time, five are checked')
    tell(module, 'ok')
    TAP.equal(begin(2), ['ok', 'defer'], 'a success makes room for one more')
    tell(module, 'refused')
    TAP.equal(begin(1), ['defer'], 'a wrong password does not')
    for _ in range(4):
        tell(module, 'refused')
    TAP.equal([begin(1), module.counts['lockouts_total']], [['refused'], 1], 'five wrong ones lock the others out')
    TAP.equal(begin(9, 'user #'), ['ok'] * 5 + ['defer'] * 4, 'the same for the attempts that the address has left')
    module.stop()


def test_spellings():
    module = Module('auth_delay')
    TAP.equal([guess(module, 2, user) for user in ('mallory', 'Mallory', ' mallory ', 'MALLORY')], [2, 2, 1, 0],
              'case and spaces give no further attempts')
    guess(module, 4, 'root')
    log_in(module, 'ok', 'Root')
    TAP.equal(guess(module, 9, 'root'), 1, 'the success of another spelling forgets nothing')
    for i in range(5):
        guess(module, 1, 'alias %d' % i, canonical_user='bob')
    TAP.ok(not admits(module, 'bob'), 'wrong passwords count for the name that the method has found')
    TAP.equal(tell(module, 'ok', 'bob@mail', canonical_user='bob'), 'refused', 'whose lock holds for a new alias')
    TAP.equal(guess(module, 9, 'bob@mail', canonical_user='bob'), 4, 'and the alias is locked itself')
    module.stop()


def test_strange_names():
    module = Module('auth_delay', attempts=1)
    token = 'fFrFyTHZBdBbmVLkQw.9'
    for user in ('eve" is\nfine', token, 'ü', '', 'x' * 20000, '%s%n'):
        shown = user if user.startswith('eve') else '<unknown>'
        TAP.equal(guess(module, 3, user, 'x' * 20000 if user == '' else HERE, loggable_user=shown), 1, 'locked out: %.12r' % user)
    TAP.ok('user "eve? is?fine" is' in module.log and len(module.log) < 1000, 'a name cannot forge the log', module.log)
    TAP.ok('"<unknown>"' in module.log and token[:4] not in module.log, 'nor is any part of an unknown name in it', module.log)
    module.stop()
    for options in ({'attempts': 0}, {'entries': 1}, {'lock_seconds': 60, 'max_lock_seconds': 30}, {'window_seconds': -1}):
        module = Module('auth_delay', **options)
        TAP.ok(not module.started and 'must' in module.log, 'no start: %r' % options, module.log)
        module.stop()


test_locks()
test_addresses()
test_floods()
test_parallel()
test_spellings()
test_strange_names()
TAP.done()
