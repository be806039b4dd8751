#!/usr/bin/python3
"""The clock of the day jumps under a running server, by seconds and by decades,
forward and back, and all processes are stopped for a while, as when a machine
is suspended: no request fails, no token ends before its time, permissions stay
as they are, and a start under a wrong clock finds all that was acknowledged."""
import datetime
import os
import time

import grpc

import claviger
from claviger import error_of, raft_worker, wait_until
from claviger.auth import access
from claviger.faults import timing
from claviger.workload.writer import missing_of

TAP = claviger.Tap()
ARGS = [
    '--argon2-memory=64',
    '--argon2-iterations=1',
    '--raft-log-segment-bytes=1048576',
    '--checkpoint-interval=200ms',
    '--snapshot-catchup-entries=20',
]
DENIED = (grpc.StatusCode.PERMISSION_DENIED, 'etcdserver: permission denied')
DAY, YEAR = 86400, 31557600
NOW = int(time.time())
# where the clock stands, in seconds from where it should
JUMPS = (
    ('a second back', -1),
    ('an hour ahead', 3600),
    ('an hour back', -3600),
    ('ten years ahead', 10 * YEAR),
    ('ten years ahead, less a day', 10 * YEAR - DAY),
    ('ten years back', -10 * YEAR),
    ('the first day of 1970', DAY - NOW),
    ('beyond 2106', (1 << 32) + DAY - NOW),
    ('back to the real time', 0),
)


def year_at(seconds):
    return (
        '%04d-'
        % (
            datetime.datetime(1970, 1, 1) + datetime.timedelta(seconds=seconds)
        ).year
    )


def check_running(server, clock, token, acknowledged):
    """Jumps under load."""
    worker = raft_worker(server)
    writers = claviger.Writer(
        server, 4, token=token, client=claviger.Client, stop_on_error=True
    )
    for name, seconds in JUMPS:
        began = time.time()
        clock.set(seconds)
        position = os.path.getsize(server.log)
        before = len(writers.acknowledged)
        went_on = wait_until(
            lambda: writers.errors or len(writers.acknowledged) >= before + 100,
            60,
        )
        root = claviger.Client(server, token=token)
        # it logs a line that bears the time
        wrong = error_of(lambda: claviger.token_of(server, 'root', 'wrong'))
        alice = claviger.Client(
            server, token=claviger.token_of(server, 'alice', 'alice')
        )
        problems = [
            p
            for p in (
                writers.errors,
                not went_on and 'the writers stand still',
                error_of(lambda: root.range(b'k')),
                error_of(lambda: alice.put(b'a', b'x')),
                error_of(lambda: alice.put(b'b', b'x')) != DENIED
                and 'not denied',
                wrong is None and 'a wrong password was taken',
                raft_worker(server) != worker and 'the raft worker died',
            )
            if p
        ]
        root.close()
        alice.close()
        text = server.log_since(position)
        if not any(
            year_at(when + seconds) in text for when in (began, time.time())
        ):
            problems.append('the server has not seen the jump: ' + text)
        TAP.ok(
            not problems,
            'requests, tokens and permissions are unaffected by a clock jump: %s'
            % name,
            repr(problems),
        )
    acknowledged += writers.end()


def check_suspended(server, token, acknowledged):
    """Stopped for longer than an election takes."""
    writers = claviger.Writer(
        server,
        4,
        prefix=b'v/',
        token=token,
        client=claviger.Client,
        stop_on_error=True,
    )
    wait_until(lambda: writers.errors or len(writers.acknowledged) > 50)
    timing.suspend(server, 3)
    before = len(writers.acknowledged)
    went_on = wait_until(
        lambda: writers.errors or len(writers.acknowledged) >= before + 100, 60
    )
    acknowledged += writers.end()
    TAP.ok(
        went_on and not writers.errors,
        'no request fails when all processes are suspended for 3 s',
        writers.errors,
    )


def check_starting(server, clock, acknowledged):
    """A clock that is wrong when the server starts."""
    for name, seconds in (
        ('ten years ahead', 10 * YEAR),
        ('ten years back', -10 * YEAR),
    ):
        server.kill9()
        clock.set(seconds)
        server.start()
        token = claviger.token_of(server, 'root', 'root')
        client = claviger.Client(server, token=token)
        missing = missing_of(
            client, [pair for pair in acknowledged if pair[0].startswith(b'w/')]
        )[0]
        missing += missing_of(
            client,
            [pair for pair in acknowledged if pair[0].startswith(b'v/')],
            b'v/',
        )[0]
        clock.set(0)
        TAP.ok(
            not missing and error_of(lambda: client.put(b'k', b'x')) is None,
            'a restart with the clock %s keeps all %d acknowledged puts, and a token stays valid '
            'when the clock is corrected' % (name, len(acknowledged)),
            missing[:3],
        )
        client.close()


def main():
    server = claviger.Server(ARGS, clock=0).start()
    clock = server.clock
    access.set_up_auth(server)
    token = claviger.token_of(server, 'root', 'root')
    acknowledged = []
    check_running(server, clock, token, acknowledged)
    check_suspended(server, token, acknowledged)
    check_starting(server, clock, acknowledged)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
