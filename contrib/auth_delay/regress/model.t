#!/usr/bin/python3
# build: asan
"""auth_delay against a model: generated logins, and the fastest attack, whose
figure the README states."""
import collections
import os
import random
import re

import claviger
from claviger.auth.modulehost import Module

HERE = os.path.dirname(os.path.abspath(__file__))
TAP = claviger.Tap()
Options = collections.namedtuple(
    'Options', 'attempts window_seconds lock_seconds max_lock_seconds'
)


class Count(
    collections.namedtuple(
        'Count',
        'guesses window locks locked calm',
        defaults=(frozenset(), 0, 0, 0, 0),
    )
):
    """The model of one name at one address.  It has the different wrong
    passwords and the number of locks, and the seconds until the window ends,
    until the lock ends, and until the locks are forgotten."""

    def after(self, seconds):
        window, locked, calm = (
            max(left - seconds, 0)
            for left in (self.window, self.locked, self.calm)
        )
        return Count(
            self.guesses if window else frozenset(),
            window,
            self.locks if calm else 0,
            locked,
            calm,
        )

    def fail(self, password, options):
        assert not self.locked
        guesses = self.guesses | {password}
        if len(guesses) < options.attempts:
            return self._replace(
                guesses=guesses, window=self.window or options.window_seconds
            )
        seconds = min(
            options.lock_seconds << self.locks, options.max_lock_seconds
        )
        return Count(
            locks=self.locks + (seconds < options.max_lock_seconds),
            locked=seconds,
            calm=seconds + options.max_lock_seconds,
        )


def log_in(
    module, result, user='alice', address='192.0.2.7', password=0, revision=0
):
    """The module's answer to admit.  A user without a revision is unknown to
    the server."""
    login = dict(
        address=address,
        revision=revision,
        loggable_user=user if revision else '<unknown>',
    )
    answer = module.ask('admit', user, **login).result
    if answer == 'ok':
        module.ask('outcome', user, result=result, digest=password, **login)
    return answer


def first_difference(seed):
    """Generate logins, new passwords, pauses and floods of invented names.
    Returns (difference or None, refusals)."""
    rng = random.Random(seed)
    unit = 10000  # seconds; the real time of the test is negligible
    options = Options(
        rng.randint(1, 6),
        *(unit * rng.randint(*ends) for ends in ((1, 8), (1, 3), (3, 12))),
    )
    clock = claviger.Clock(moves_boottime=True)
    module = Module('auth_delay', clock, entries=32, **options._asdict())
    revisions = {'alice': 1, 'bob': 1, 'token': 1}
    counts = collections.defaultdict(Count)
    refusals = 0
    try:
        for step in range(500):
            user, address = rng.choice(list(revisions)), rng.choice(
                ['192.0.2.7', '192.0.2.8']
            )
            (action,) = rng.choices(
                [
                    'refused',
                    'ok',
                    'unavailable',
                    'pause',
                    'new password',
                    'flood',
                ],
                [80, 3, 5, 5, 2, 0.5],
            )
            if action == 'pause':
                seconds = unit * rng.choice([1, 1, 2, 3, 10])
                clock.advance(seconds)
                counts.update(
                    {
                        pair: count.after(seconds)
                        for pair, count in counts.items()
                    }
                )
            elif action == 'new password':
                revisions[user] += 1
                counts.update(
                    {pair: Count() for pair in counts if pair[0] == user}
                )
            elif action == 'flood':
                for name in range(40):
                    for password in range(rng.choice([1, options.attempts])):
                        if (
                            log_in(
                                module,
                                'refused',
                                'invented %d.%d' % (step, name),
                                address,
                                password,
                            )
                            != 'ok'
                        ):
                            return (
                                'seed %d, step %d: a new name is refused'
                                % (seed, step),
                                refusals,
                            )
            else:
                count, password = counts[user, address], rng.randint(
                    0, options.attempts
                )
                answer = log_in(
                    module, action, user, address, password, revisions[user]
                )
                if answer != ('refused' if count.locked else 'ok'):
                    return (
                        'seed %d, step %d: %s for %s with %s'
                        % (seed, step, answer, count, options),
                        refusals,
                    )
                refusals += answer == 'refused'
                if answer == 'ok' and action != 'unavailable':
                    counts[user, address] = (
                        Count()
                        if action == 'ok'
                        else count.fail(password, options)
                    )
        return None, refusals
    finally:
        module.stop()


def test_generated():
    differences, refusals = zip(*map(first_difference, range(10)))
    TAP.is_empty(
        [text for text in differences if text],
        'generated logins are refused exactly when the model has a lockout',
    )
    TAP.ok(
        sum(refusals) > 200, 'the generated logins run into lockouts', refusals
    )


def fastest_attack(options, tick):
    """Search all schedules for the most guesses in an hour.  Returns the
    guesses at each tick, before the hour and in it.

    All durations are multiples of the tick, so guessing between ticks gains
    nothing.  An attacker can prepare the count before the hour, so the search
    begins with every reachable state.
    """

    def moves(count):
        for guesses in range(options.attempts + 1):
            yield guesses, count.after(tick)
            if count.locked:
                break
            count = count.fail(len(count.guesses), options)

    preparations = {Count(): ()}
    queue = [Count()]
    for count in queue:
        for guesses, following in moves(count):
            if following not in preparations:
                preparations[following] = preparations[count] + (guesses,)
                queue.append(following)
    successors = {count: list(moves(count)) for count in queue}
    best = {count: (0, before, ()) for count, before in preparations.items()}
    for _ in range(3600 // tick + 1):
        earlier, best = best, {}
        for count, (total, before, hour) in earlier.items():
            for guesses, following in successors[count]:
                if (
                    following not in best
                    or total + guesses > best[following][0]
                ):
                    best[following] = (
                        total + guesses,
                        before,
                        hour + (guesses,),
                    )
    return max(best.values())[1:]


def test_guesses_per_hour():
    with open(os.path.join(HERE, '../README')) as file:
        readme = file.read()
    options = Options(
        *(
            int(re.search(r'(?m)^%s=(\d+)$' % name, readme)[1])
            for name in Options._fields
        )
    )
    tick = options.lock_seconds
    assert options.window_seconds % tick == options.max_lock_seconds % tick == 0
    before, hour = fastest_attack(options, tick)
    for page in '../README', '../../../doc/access/authentication.md':
        with open(os.path.join(HERE, page)) as file:
            TAP.equal(
                re.findall(
                    r'at most (\d+) guesses an hour',
                    ' '.join(file.read().split()),
                ),
                [str(sum(hour))],
                '%s states the most guesses that any attack gets in an hour'
                % os.path.basename(page),
            )

    # bob's attacker never pauses, which shows that the module's defaults allow
    # no more than the model
    clock = claviger.Clock(moves_boottime=True)
    module = Module('auth_delay', clock)
    passwords = iter(range(1000000))
    count, planned, greedy, expected = Count(), [], [], []
    for guesses in before + hour:
        planned.append(
            sum(
                log_in(module, 'refused', password=next(passwords)) == 'ok'
                for _ in range(guesses)
            )
        )
        greedy.append(
            sum(
                log_in(module, 'refused', 'bob', password=next(passwords))
                == 'ok'
                for _ in range(options.attempts + 1)
            )
        )
        expected.append(0 if count.locked else options.attempts)
        while not count.locked:
            count = count.fail(next(passwords), options)
        count = count.after(tick)
        clock.advance(tick)
    module.stop()
    TAP.equal(
        tuple(planned),
        before + hour,
        'the module with its defaults admits every guess of the fastest attack',
    )
    TAP.equal(
        greedy,
        expected,
        'the module with its defaults admits no more guesses than the model',
    )


test_generated()
test_guesses_per_hour()
TAP.done()
