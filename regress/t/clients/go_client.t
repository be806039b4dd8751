#!/usr/bin/python3
"""The official Go client, go.etcd.io/etcd/client/v3, in a release that Debian's
Go builds: plain, with TLS and a password, with TLS and the name in the
certificate.

go/ is the program, and workload/goclient.py builds it; without its modules the
test fails.  Arguments are parts of the names of checks to run.
"""
import concurrent.futures
import os
import subprocess
import sys
import threading
import time

import claviger
from claviger.workload import goclient

import setups

TAP = claviger.Tap()
# a program that hangs is ended; a run takes half a minute
SECONDS = 300


def run(setup, checks, least):
    """Runs the program; returns its results as (ok, name, why), in their order."""
    env = dict(
        os.environ,
        ROOT_PASSWORD=setups.ROOT_PASSWORD,
        APP_PASSWORD=setups.PASSWORD,
        CLAVIGER_SLOW=str(claviger.SLOW),
        CHECKS=checks,
    )
    env.update(setup.environment())
    results = []
    log_path = os.path.join(setup.server.dir, 'client.log')
    with open(log_path, 'w') as log:
        program = subprocess.Popen(
            [goclient.PROGRAM] + sys.argv[1:],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
            env=env,
        )
    timer = threading.Timer(SECONDS * claviger.SLOW, program.kill)
    timer.start()
    ended = False
    for line in program.stdout:
        word, _, rest = line.rstrip('\n').partition(' ')
        if word == 'server':
            setup.restart(rest)
            program.stdin.write('done\n')
            program.stdin.flush()
        elif word == 'ok':
            results.append((True, rest, ''))
        elif word == 'not':
            # "ok NAME: why"; names have no ": " in them
            name, _, why = rest[len('ok ') :].partition(': ')
            results.append((False, name, why))
        elif word == 'end':
            ended = True
    program.wait()
    timer.cancel()
    with open(log_path) as log:
        text = log.read()
    results.append(
        (
            ended and (len(results) >= least or sys.argv[1:]),
            'the program runs all of its checks',
            text,
        )
    )
    setup.server.kill9()
    return results


def main():
    begin = time.time()
    problem = goclient.build()
    if not TAP.ok(problem == '', 'the Go client program builds', problem):
        TAP.done()
    print('# built in %.0f s' % (time.time() - begin))
    begin = time.time()
    # at once: most of the time is spent waiting, for leases and tokens to run
    # out
    runs = [(setups.Setup(name), '', 20) for name in setups.SETUPS]
    runs.append(
        (setups.Setup('password', ['--auth-token-ttl', '2']), 'tokens', 1)
    )
    with concurrent.futures.ThreadPoolExecutor(len(runs)) as pool:
        for (setup, checks, _), results in zip(
            runs, pool.map(run, *zip(*runs))
        ):
            for ok, name, why in results:
                TAP.ok(ok, '%s: %s' % (checks or setup.name, name), why)
    print('# tried in %.0f s' % (time.time() - begin))
    TAP.done()


main()
