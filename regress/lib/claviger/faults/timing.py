"""Faults that involve time: when to strike, and a server that stands still."""

import os
import random
import signal
import time

from claviger.harness.waiting import wait_until
from claviger.server.processes import is_stopped


def random_moment(longest_seconds):
    """Choose when a fault strikes a load that is already running.  The test
    must pass for any delay."""
    time.sleep(random.uniform(0, longest_seconds))


def suspend(server, seconds):
    """Stop all processes of a server until its timers of this length have
    expired.  A stopped server cannot be polled."""
    os.killpg(server.process.pid, signal.SIGSTOP)
    wait_until(lambda: is_stopped(server.process.pid))
    expires_at = time.monotonic() + seconds
    wait_until(lambda: time.monotonic() > expires_at, 2 * seconds, 0.1)
    os.killpg(server.process.pid, signal.SIGCONT)
