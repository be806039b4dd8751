#!/usr/bin/python3
"""The tools of the tests: regress/run gives a failed test a second chance, and lib/guard
leaves no server behind when a test is stopped from outside."""
import os
import re
import signal
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger

TAP = claviger.Tap()
LIB = os.path.join(claviger.TOP, 'regress', 'lib')
RUN = os.path.join(claviger.TOP, 'regress', 'run')
DIRECTORY = tempfile.mkdtemp()

PASSES = '#!/bin/sh\necho "ok 1"; echo "ok 2"; echo 1..2\n'
FAILS = '#!/bin/sh\necho "ok 1"; echo "not ok 2 - the sum"; echo 1..2; exit 1\n'
# fails when it runs for the first time
UNSTABLE = '#!/bin/sh\nmkdir %s/seen 2>/dev/null && { echo "not ok 1 - too late"; echo 1..1; exit 1; }\necho "ok 1"; echo 1..1\n'
REPORTS = UNSTABLE.replace('/seen', '/seen2').replace('too late', 'x\\nWARNING: ThreadSanitizer: data race')
FUZZ_FINDS = '#!/bin/sh\nprintf "#512\\tNEW    cov: 9\\nERROR: libFuzzer: deadly signal\\n"; exit 77\n'

PYTHON_SERVER = '''#!/usr/bin/python3
import sys, time
sys.path.insert(0, %r)
import claviger
print('# server %%d' %% claviger.Server().start().process.pid, file=sys.stderr, flush=True)
time.sleep(600)
''' % LIB


def write_program(name, text):
    path = os.path.join(DIRECTORY, name)
    with open(path, 'w') as file:
        file.write(text)
    os.chmod(path, 0o755)
    return path


def run_tests(*programs):
    """(exit status, output) of regress/run."""
    done = subprocess.run([RUN, '--logs', os.path.join(DIRECTORY, 'logs'), '--group', 'g', *programs],
                          capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def test_second_chance():
    good = write_program('good.t', PASSES)
    status, output = run_tests(good, write_program('unstable.t', UNSTABLE % DIRECTORY))
    TAP.equal(status, 0, 'a test that fails once does not fail the run')
    TAP.ok('unstable, to be fixed: g/unstable.t' in output, 'but it is listed', output)
    TAP.ok('not ok 1 - too late' in output, 'with the end of its log', output)
    first = re.search(r'log of its failure: (\S+)', output)
    TAP.ok(first and 'too late' in open(os.path.join(claviger.TOP, first[1])).read(), 'which is kept', output)
    TAP.equal(output.splitlines()[-1], '3 passed, 0 failed', 'the last line counts the second run')

    status, output = run_tests(good, write_program('bad.t', FAILS))
    TAP.equal(status, 1, 'a test that fails twice fails the run')
    TAP.ok('failed: g/bad.t' in output and 'unstable' not in output, 'and is listed as failed', output)
    TAP.equal(output.splitlines()[-1], '3 passed, 1 failed', 'the last line counts its checks')

    status, output = run_tests(write_program('reports.t', REPORTS % DIRECTORY))
    TAP.equal(status, 1, 'a report of a sanitizer has no second chance')
    status, output = run_tests('sh -c "exit 3"', 'false', '/nowhere/program', 'true')
    TAP.equal((status, output.splitlines()[-1]), (1, '1 passed, 3 failed'), 'programs without a count count as one check')


def test_variants():
    program = write_program('variant', '#!/bin/sh\necho "$N passed, 0 failed"\n')
    _, output = run_tests('N=1 ' + program, 'N=20 ' + program)
    logs = [name for name in os.listdir(os.path.join(DIRECTORY, 'logs', 'g')) if 'variant' in name]
    TAP.equal((len(logs), output.splitlines()[-1]), (2, '21 passed, 0 failed'), 'programs that differ in a variable have a log each')


def test_report_of_fuzz_target():
    _, output = run_tests(write_program('fuzz', FUZZ_FINDS))
    TAP.ok('deadly signal' in output and 'cov:' not in output, "a fuzz target's report leaves out its progress", output)


def start_test(command):
    """A test, and the process id of its server."""
    test = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                            env={name: value for name, value in os.environ.items() if name != 'CLAVIGER_GUARD'})
    for line in test.stderr:
        if line.startswith('# server '):
            return test, int(line.split()[2])
    raise RuntimeError('no server: %s' % command)


def test_nothing_left_behind():
    python = write_program('python.t', PYTHON_SERVER)
    for command, signo in ((['prove', python], signal.SIGTERM), (['prove', python], signal.SIGKILL),
                           ([python], signal.SIGTERM), ([python], signal.SIGINT), ([python], signal.SIGHUP)):
        test, server = start_test(command)
        test.send_signal(signo)
        test.wait()
        TAP.ok(claviger.wait_until(lambda: not os.path.exists('/proc/%d' % server)),
               '%s to %s ends the server too' % (signo.name, os.path.basename(command[0])))


test_second_chance()
test_variants()
test_report_of_fuzz_target()
test_nothing_left_behind()
TAP.done()
