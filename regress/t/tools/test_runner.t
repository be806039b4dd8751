#!/usr/bin/python3
"""The tools of the tests: regress/run overlooks no failure and no skip, and
regress/run-one leaves no server behind when a test is stopped from outside."""
import os
import re
import signal
import subprocess
import tempfile

import claviger

TAP = claviger.Tap()
RUN_ONE = os.path.join(claviger.TOP, 'regress', 'run-one')
RUN = os.path.join(claviger.TOP, 'regress', 'run')
DIRECTORY = tempfile.mkdtemp()

# what a program prints before it exits with status 0, and the counts: passed,
# failed, skipped
OUTPUTS = [
    ('passes.t', 'ok 1\nok 2\n1..2', (2, 0, 0)),
    ('fails.t', 'ok 1\nnot ok 2 - the sum\n1..2', (1, 1, 0)),
    ('todo.t', 'not ok 1 # TODO later\n1..1', (0, 1, 0)),
    ('fails', 'ok 1\nnot ok the sum', (1, 1, 0)),
    ('no_plan.t', 'ok 1', (1, 1, 0)),
    ('ends_early.t', '1..2\nok 1', (1, 1, 0)),
    ('no_checks.t', '1..0', (0, 1, 0)),
    (
        'sanitizer.t',
        'ok 1\n1..1\nWARNING: ThreadSanitizer: data race',
        (1, 1, 0),
    ),
    ('totals', '7 passed, 2 failed', (7, 2, 0)),
    ('wrong_totals', 'not ok 1\n7 passed, 0 failed', (7, 1, 0)),
    (
        'cmocka_fails',
        '[       OK ] a\n[  FAILED  ] b\n[  FAILED  ] 1 test(s), listed below:\n[  FAILED  ] b',
        (1, 1, 0),
    ),
    (
        'cmocka_teardown',
        '[       OK ] a\n[  FAILED  ] GROUP TEARDOWN',
        (1, 1, 0),
    ),
    (
        'cmocka_skips',
        '[  SKIPPED ] why\n[  SKIPPED ] 1 test(s), listed below:\n[  SKIPPED ] why',
        (0, 0, 1),
    ),
    (
        'skips.t',
        'ok 1\nok 2 # SKIP why\nok 3 - disks # skip why\n1..3',
        (1, 0, 2),
    ),
    ('skips_all.t', '1..0 # SKIP why', (0, 0, 1)),
]
# fails when it runs for the first time
UNSTABLE = '#!/bin/sh\nmkdir %s/seen 2>/dev/null && { echo "not ok 1 - too late"; echo 1..1; exit 1; }\necho "ok 1"; echo 1..1\n'
FUZZ_FINDS = '#!/bin/sh\nprintf "#512\\tNEW    cov: 9\\nERROR: libFuzzer: deadly signal\\n"; exit 77\n'

PYTHON_SERVER = '''#!/usr/bin/python3
import signal, sys
import claviger
print('# server %d' % claviger.Server().start().process.pid, file=sys.stderr, flush=True)
signal.pause()
'''

# stands for a thread that crashes in gRPC when the interpreter frees its
# objects
CRASH_IN_TEARDOWN = '''#!/usr/bin/python3
import atexit, os, signal, sys, threading
import claviger
class Crash:
    def __del__(self, crash=os._exit):
        crash(139)
crash, tap = Crash(), claviger.Tap()
atexit.register(print, '# cleaned up')
if sys.argv[1] == 'raises an exception':
    threading.Thread(target=signal.pause).start()
    raise RuntimeError
tap.ok(sys.argv[1] == 'passes', 'the check')
tap.done()
'''


def write_program(name, text):
    path = os.path.join(DIRECTORY, name)
    with open(path, 'w') as file:
        file.write(text)
    os.chmod(path, 0o755)
    return path


def run_tests(*programs):
    """(exit status, output) of regress/run."""
    done = subprocess.run(
        [
            RUN,
            '--logs',
            os.path.join(DIRECTORY, 'logs'),
            '--group',
            'g',
            *programs,
        ],
        capture_output=True,
        text=True,
    )
    return done.returncode, done.stdout + done.stderr


def test_counts():
    for name, text, counts in OUTPUTS:
        status, output = run_tests(
            write_program(name, "#!/bin/sh\necho '%s'\n" % text)
        )
        _, failed, skipped = counts
        TAP.equal(
            (
                status,
                output.splitlines()[-1],
                output.count('failed: g/' + name),
                output.count('skipped: g/%s: why' % name),
            ),
            (
                min(failed, 1),
                '%d passed, %d failed, %d skipped' % counts,
                min(failed, 1),
                skipped,
            ),
            'regress/run reports the right counts and exit status for ' + name,
        )


def test_failures():
    status, output = run_tests(
        write_program('unstable.t', UNSTABLE % DIRECTORY)
    )
    TAP.equal(status, 1, 'a test that would pass a second time fails the run')
    TAP.ok(
        'not ok 1 - too late' in output,
        "regress/run shows the end of a failed test's log",
        output,
    )
    status, output = run_tests(
        'sh -c "exit 3"', 'false', '/nowhere/program', 'true'
    )
    TAP.equal(
        (status, output.splitlines()[-1]),
        (1, '1 passed, 3 failed, 0 skipped'),
        'a program that prints no results counts as one check',
    )


def test_summary():
    program = write_program(
        'arguments.t',
        '#!/bin/sh\necho "not ok 1 - $N $1 ${BUILDDIR##*/}"; echo 1..1\n',
    )
    _, output = run_tests('true', '--build', 'other', 'N="a b" %s c' % program)
    TAP.equal(
        re.findall(r'(?m)^ *(\d+ of \d+) ', output),
        ['1 of 2', '2 of 2'],
        'regress/run shows its progress',
    )
    summary = output.partition('\nfailed: ')[2]
    TAP.like(
        summary,
        'not ok 1 - a b c other',
        'the summary repeats the failed check',
    )
    command = re.search('rerun: (.*)', summary)[1].replace(
        ' ', ' --logs %s/rerun ' % DIRECTORY, 1
    )
    TAP.like(
        claviger.run('sh', '-c', command, cwd=claviger.TOP)[1],
        'not ok 1 - a b c other',
        "the summary's command reruns the program with its variables, arguments and build",
    )


def test_joined_runs():
    results = '--results', os.path.join(DIRECTORY, 'results')
    unstable = write_program('once.t', UNSTABLE % tempfile.mkdtemp())
    run_tests(*results, unstable, 'true')
    status, output = run_tests(
        *results,
        unstable,
        'true',
        'echo',
        '--group',
        'h',
        'echo',
        '--build',
        'other',
        'true',
    )
    TAP.equal(
        sorted(re.findall(r' of 2 +ok +(\S+)', output)),
        ['g/echo', 'h/true'],
        'a later run executes each program and build that has no result yet, once',
    )
    TAP.equal(
        (status, output.splitlines()[-1], 'not ok 1 - too late' in output),
        (1, '3 passed, 1 failed, 0 skipped', True),
        'a failure in the earlier run is reported by the later one, and is not retried',
    )


def test_teardown():
    program = write_program('teardown.t', CRASH_IN_TEARDOWN)
    for outcome, status in (
        ('passes', 0),
        ('fails', 1),
        ('raises an exception', 1),
    ):
        done = subprocess.run(
            [program, outcome], capture_output=True, text=True, timeout=120
        )
        TAP.equal(
            (done.returncode, done.stdout.splitlines()[-1]),
            (status, '# cleaned up'),
            'a test that %s cleans up, and exits before the interpreter is torn down'
            % outcome,
        )


def test_variants():
    program = write_program(
        'variant', '#!/bin/sh\necho "$N passed, 0 failed"\n'
    )
    _, output = run_tests('N=1 ' + program, 'N=20 ' + program)
    logs = [
        name
        for name in os.listdir(os.path.join(DIRECTORY, 'logs', 'g'))
        if 'variant' in name
    ]
    TAP.equal(
        (len(logs), output.splitlines()[-1]),
        (2, '21 passed, 0 failed, 0 skipped'),
        'runs of one program with different variables have separate logs',
    )


def test_alone():
    exclusive = '#!/bin/sh\n%s\nmkdir {0}/busy && sleep 0.2 && rmdir {0}/busy && echo "ok 1" && echo 1..1\n'.format(
        DIRECTORY
    )
    always = write_program('always', exclusive % '# check-long: alone')
    if_long = write_program(
        'if_long', exclusive % '# check-long: alone with LONG'
    )
    ordinary = write_program('ordinary', exclusive % '')
    status, output = run_tests(always, 'LONG=1 ' + if_long, ordinary)
    TAP.ok(
        status == 0,
        'nothing runs beside a program that is marked to run alone',
        output,
    )
    _, output = run_tests('-j', '1', always, 'LONG= ' + if_long, ordinary)
    TAP.equal(
        re.findall(r' of 3 +ok +g/(?:LONG= )?(\w+)', output),
        ['if_long', 'ordinary', 'always'],
        'a program that runs alone with LONG runs among the others without it',
    )


def test_report_of_fuzz_target():
    _, output = run_tests(write_program('fuzz', FUZZ_FINDS))
    TAP.ok(
        'deadly signal' in output and 'cov:' not in output,
        "a fuzz target's report leaves out its progress",
        output,
    )


def start_test(command):
    """A test, and the process id of its server."""
    test = subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    for line in test.stderr:
        if line.startswith('# server '):
            return test, int(line.split()[2])
    raise RuntimeError('no server: %s' % command)


def test_nothing_left_behind():
    python = write_program('python.t', PYTHON_SERVER)
    prove = ['prove', '--exec', RUN_ONE, python]
    for command, signo in (
        (prove, signal.SIGTERM),
        (prove, signal.SIGKILL),
        ([RUN_ONE, python], signal.SIGTERM),
        ([RUN_ONE, python], signal.SIGINT),
        ([RUN_ONE, python], signal.SIGHUP),
    ):
        test, server = start_test(command)
        test.send_signal(signo)
        test.wait()
        TAP.ok(
            claviger.wait_until(
                lambda: not os.path.exists('/proc/%d' % server)
            ),
            "sending %s to %s also terminates the test's server"
            % (signo.name, os.path.basename(command[0])),
        )


test_counts()
test_failures()
test_summary()
test_joined_runs()
test_teardown()
test_variants()
test_alone()
test_report_of_fuzz_target()
test_nothing_left_behind()
TAP.done()
