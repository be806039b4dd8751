"""Waiting for a condition instead of sleeping."""

import time

from claviger.harness.environment import SLOW


def wait_until(condition, seconds=30, step=0.01):
    """Call condition() until its result is true, and return the last result.

    The time limit is multiplied by SLOW.  It is meant for a starved machine,
    so only a failing test waits that long.
    """
    end = time.monotonic() + seconds * SLOW
    while time.monotonic() < end:
        result = condition()
        if result:
            return result
        time.sleep(step)
    return condition()


def wait_for(condition, what, seconds=60):
    """Like wait_until(), for a step without which the test cannot continue.

    Raises RuntimeError if the time runs out.
    """
    result = wait_until(condition, seconds, step=0.05)
    if not result:
        raise RuntimeError('timed out waiting for ' + what)
    return result


def let_expire(seconds):
    """Wait for a timer of the server that is already running, and whose end
    cannot be observed."""
    due = time.monotonic() + seconds
    wait_until(lambda: time.monotonic() > due, seconds + 1)
