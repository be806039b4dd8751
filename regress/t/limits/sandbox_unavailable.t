#!/usr/bin/python3
# check-long: no asan
"""A system without filters for system calls: the server says so and does not
start, unless a setting allows it.  Nor does it start if the library cannot make
the filter."""
import os
import sys

import claviger
from claviger.faults import seccomp

TAP = claviger.Tap()


def test_library_without_memory():
    backend = [
        '--worker-sandbox=false'
    ], 'could not create the system call filter'
    worker = [], 'could not restrict the system calls'
    for how, (args, message) in (
        ('success', backend),
        ('crash', backend),
        ('loop', backend),
        ('success', worker),
        ('crash', worker),
    ):
        server = claviger.Server(
            args,
            env={
                'LD_PRELOAD': os.path.join(
                    claviger.BUILDDIR, 'fault', 'badfilter.so'
                ),
                'BADFILTER': how,
            },
        )
        try:
            server.start(60)
        except RuntimeError:
            pass
        log = open(server.log).read()
        TAP.ok(
            server.process.poll() == 1 and message in log,
            'the server does not start if libseccomp, out of memory, ends in a %s: %s'
            % (how, message),
            log,
        )
        server.kill9()


def main():
    if not seccomp.is_possible():
        print('1..0 # SKIP needs x86-64 and the numbers of its system calls')
        sys.exit(0)
    server = claviger.Server()
    server.popen = {'preexec_fn': seccomp.without_filters()}
    try:
        server.start()
    except RuntimeError:
        pass
    TAP.ok(
        server.process.poll() not in (None, 0),
        'the server does not start on a system without seccomp filters',
    )
    log = open(server.log).read()
    TAP.ok(
        'the system does not support system call filters' in log
        and '--backend-sandbox=false' in log,
        'the log explains the missing filters and names --backend-sandbox=false',
        log,
    )

    server.args.append('--backend-sandbox=false')
    server.start()
    TAP.equal(
        server.state(),
        'ready',
        'the server starts without seccomp filters with --backend-sandbox=false',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    test_library_without_memory()


main()
TAP.done()
