#!/usr/bin/python3
"""The tools of the tests: regress/run overlooks no failure and no skip, and
regress/run-one leaves no server behind when a test is stopped from outside."""
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import textwrap
import unittest.mock

import claviger
from claviger.harness import evidence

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

# The first failure comes between the death of a backend and a restart, which
# fills the log.
CRASHES = '''#!/usr/bin/python3
import os, signal
import claviger
tap, server = claviger.Tap(), claviger.Server().start()
connection, backend = claviger.connect(server)
os.kill(backend, signal.SIGABRT)
claviger.wait_until(lambda: 'signal' in server.log_text())
def check(expected):
    tap.ok(len(claviger.children(server)) == expected, 'the backend is alive')
check(2)
for _ in range(3):
    server.restart()
for name, size in ('huge', 100 << 20), ('long.log', 10 << 20), ('small', 3):
    with open(claviger.path(name), 'wb') as file:
        file.truncate(size)
os.symlink('/etc/passwd', claviger.path('link'))
tap.done()
'''

# each part of a condition must be evaluated once, in order, and only if Python
# would
CONDITIONS = '''#!/usr/bin/python3
import claviger
tap, calls = claviger.Tap(), []
def value(n):
    calls.append(n)
    return n * 11
tap.ok(value(1) and value(0) and value(2), 'and')
tap.ok(all(value(n) < 40 for n in (3, 4, 5)), 'all')
tap.ok(claviger.wait_until(lambda: value(6) == 0, 0), 'lambda')
tap.ok(value(7), 'passes')
print('# calls:', calls)
assert value(8) < 0
'''

THREAD_RAISES = '''#!/usr/bin/python3
import queue, threading
import claviger
tap = claviger.Tap()
def load():
    return {}['key']
thread = threading.Thread(target=%s)
thread.start()
thread.join()
tap.ok(True, 'the server bears the load')
tap.done()
'''

RUNS_ITSELF = '''#!/usr/bin/python3
import os, sys
if len(sys.argv) == 1:
    os.chdir('/')
    os.execv(sys.executable, [*sys.orig_argv, 'again'])
'''

HANGS = '''#!/usr/bin/python3
import signal
import claviger
def wait_forever():
    print('# waiting', flush=True)
    signal.pause()
claviger.Server().start()
wait_forever()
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


def summary_of(name, text):
    """(the summary of a run of this program, the directory in which its files
    are kept or None)"""
    summary = run_tests(write_program(name, text))[1].partition('\nfailed: ')[2]
    kept = re.search('# files: (.*)', summary)
    return summary, kept and pathlib.Path(kept[1])


def test_evidence():
    summary, kept = summary_of('crashes.t', CRASHES)
    TAP.like(
        summary,
        r'# at .*crashes.t:9: tap.ok\(len.*alive.\)\n *# from .*crashes.t:10: check\(2\)\n',
        'the summary shows the line of a failed check, and the call that led to it',
    )
    TAP.like(
        summary,
        r'len\(claviger.children\(server\)\) = 1\n.*expected = 2\n',
        'the summary shows the values in a failed ok()',
    )
    TAP.like(
        summary,
        r'(?s)---- \S*server.log\n.*terminated by signal 6.*the test fails here',
        "the summary shows a server's log at the time of the failure",
    )
    sizes = {
        path.name: path.lstat().st_size
        for path in kept.rglob('*')
        if not path.is_dir()
    }
    TAP.ok(
        {'output', 'server.log', 'manifest', 'small'} <= set(sizes),
        'a failed test keeps its output, its logs and its data',
    )
    TAP.equal(
        (
            'huge' in sizes,
            'link' in sizes,
            sizes['long.log'],
            'huge' in (kept / 'OMITTED').read_text(),
        ),
        (False, False, evidence.MAX_LOG_BYTES, True),
        'large files and links are not kept, and long logs are cut',
    )
    run_tests(
        write_program('crashes.t', CRASHES.replace('check(2)', 'check(1)'))
    )
    TAP.equal(
        list(kept.parent.glob('*crashes.t*')),
        [kept],
        'a run that passes keeps nothing, and leaves the files of an earlier failure',
    )


def test_bounds():
    source, parent = pathlib.Path(tempfile.mkdtemp()), pathlib.Path(
        tempfile.mkdtemp()
    )
    for n in range(5):
        (source / str(n)).write_bytes(bytes(evidence.BLOCK_BYTES))
    other = parent / '20200101-120000-backup'
    other.mkdir()
    with unittest.mock.patch.multiple(
        evidence,
        MAX_TEST_BYTES=3 * evidence.BLOCK_BYTES,
        MAX_TOTAL_BYTES=12 * evidence.BLOCK_BYTES,
    ):
        kept = [
            pathlib.Path(evidence.keep(source, parent, 'test%d' % n))
            for n in range(6)
        ]
    TAP.equal(
        len(list(kept[-1].glob('[0-9]'))),
        3,
        'the files of one test are bounded in size',
    )
    TAP.equal(
        [path.exists() for path in [*kept, other]],
        [False] * 3 + [True] * 4,
        'the files of the oldest failures are removed when the total is too large',
    )


def test_replaced_log():
    top = pathlib.Path(tempfile.mkdtemp())
    (top / evidence.POSITIONS).write_text('{"fifo.log": 1, "link.log": 1}')
    os.mkfifo(top / 'fifo.log')
    os.symlink(__file__, top / 'link.log')
    TAP.equal(
        evidence.show_logs(top),
        '',
        'a log that has become a FIFO or a link is not read',
    )


def test_conditions():
    summary, _ = summary_of('conditions.t', CONDITIONS)
    TAP.contains(
        summary,
        '# calls: [1, 0, 3, 4, 6, 7]',
        'showing values does not change how a condition is evaluated',
    )
    TAP.equal(
        re.findall(r'# +(value\(\w\) = \d+)', summary),
        [
            'value(1) = 11',
            'value(0) = 0',
            'value(n) = 44',
            'value(6) = 66',
            'value(8) = 88',
        ],
        'values are shown for operators, generators, lambdas and assert, and only after a failure',
    )
    TAP.like(
        summary,
        r'conditions.t", line 12.*\n *assert value\(8\)',
        'the summary shows the line of an exception',
    )


def test_thread():
    summary, _ = summary_of('thread.t', THREAD_RAISES % 'load')
    TAP.like(
        summary,
        r'(?s)not ok 1 - no thread ends .*thread.t", line 6, in load\n.*KeyError',
        'an exception in a thread fails the test, and the summary shows its line',
    )
    summary, _ = summary_of(
        'thread.t', THREAD_RAISES % 'queue.Queue().get_nowait'
    )
    TAP.equal(
        summary, '', "an exception in a library's own thread is tolerated"
    )


def test_hang():
    command = [RUN_ONE, '--keep', DIRECTORY, write_program('hangs.t', HANGS)]
    test = subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    test.stdout.readline()
    test.terminate()
    TAP.like(
        test.communicate()[0],
        r'(?s)in wait_forever\n.*server.log\n.*ready to serve.*# files: ',
        'a test that is terminated shows where it hangs, and keeps its files',
    )


def test_time_limit():
    _, output = run_tests(
        '--limit', '1', write_program('slow.t', '#!/bin/sh\nsleep 1000\n')
    )
    TAP.contains(
        output.partition('\nfailed: ')[2],
        'the time limit of 1 s was exceeded',
        'the summary names a timeout',
    )


def test_relative_path():
    write_program('here', '#!/bin/sh\n')
    status, output = claviger.run(RUN, '--logs', 'logs', 'here', cwd=DIRECTORY)
    TAP.ok(
        status == 0,
        'regress/run finds a program in the current directory',
        output,
    )
    write_program('again', RUNS_ITSELF)
    status, output = claviger.run(
        RUN_ONE, '--no-keep', './again', cwd=DIRECTORY
    )
    TAP.ok(
        status == 0, 'a test can run itself again in another directory', output
    )


def test_example():
    readme = pathlib.Path(claviger.TOP, 'regress', 'README').read_text()
    example = re.search(r'(?ms)^    #!.*?TAP.done\(\)\n', readme)[0]
    _, output = run_tests(write_program('example.t', textwrap.dedent(example)))
    TAP.contains(
        output, '\n4 passed, 0 failed', 'the example in regress/README passes'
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
            [RUN_ONE, '--no-keep', program, outcome],
            capture_output=True,
            text=True,
            timeout=120,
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
    prove = ['prove', '--exec', RUN_ONE + ' --no-keep', python]
    for command, signo in (
        (prove, signal.SIGTERM),
        (prove, signal.SIGKILL),
        ([RUN_ONE, '--no-keep', python], signal.SIGTERM),
        ([RUN_ONE, '--no-keep', python], signal.SIGINT),
        ([RUN_ONE, '--no-keep', python], signal.SIGHUP),
    ):
        test, server = start_test(command)
        test.send_signal(signo)
        test.wait()
        TAP.ok(
            claviger.wait_until(
                lambda: not os.path.exists('/proc/%d' % server)
            ),
            "sending %s to %s also terminates the test's server"
            % (
                signo.name,
                os.path.basename(
                    python if command[0] == RUN_ONE else command[0]
                ),
            ),
        )


test_counts()
test_failures()
test_summary()
test_evidence()
test_bounds()
test_replaced_log()
test_conditions()
test_thread()
test_hang()
test_time_limit()
test_relative_path()
test_example()
test_joined_runs()
test_teardown()
test_variants()
test_alone()
test_report_of_fuzz_target()
test_nothing_left_behind()
TAP.done()
