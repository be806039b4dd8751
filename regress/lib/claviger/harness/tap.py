"""The checks of a test, reported in the Test Anything Protocol, and its exit.
"""

import atexit
import inspect
import linecache
import os
import re
import sys
import threading
import traceback

from claviger.harness import evidence
from claviger.harness.waiting import wait_until

_is_complete = False  # the test has printed its plan or raised an exception
_has_failed = False


def has_failed():
    """Whether a check has failed, or an exception has ended the test."""
    return _has_failed


def fail(text):
    """Make the test exit with status 1, and print the reason as a comment."""
    global _has_failed
    _has_failed = True
    # run-one sets this variable to the test's directory
    if 'CLAVIGER_GUARD' in os.environ:
        evidence.note_failure(os.environ['CLAVIGER_GUARD'])
    # prove shows the standard error even without --verbose
    print(evidence.as_comment(text), file=sys.stderr, flush=True)


def _is_harness(path):
    return os.path.dirname(path) == os.path.dirname(__file__)


def _callers():
    """The calls that have led to a check, beginning with the check itself."""
    frames = [
        frame
        for frame in inspect.stack(context=0)
        if not _is_harness(frame.filename)
    ]
    return [
        '%s %s' % ('from' if n else 'at', _describe(frame))
        for n, frame in enumerate(frames[:4])
    ]


def _describe(frame):
    """The position of a call, and its source on one line."""
    lines = linecache.getlines(frame.filename)[
        frame.lineno - 1 : frame.positions.end_lineno
    ]
    source = ' '.join(line.strip() for line in lines)
    return '%s:%d: %.200s' % (
        os.path.relpath(frame.filename),
        frame.lineno,
        source,
    )


@atexit.register
def _exit():
    """Python can crash if it tears down the interpreter while a daemon thread
    is inside gRPC.

    This handler is registered before the library's others, so it runs after
    them.
    """
    if _is_complete or _has_failed:
        sys.stdout.flush()
        os._exit(int(_has_failed))


def _exit_on_exception(kind, error, frames):
    """Python would first wait for the test's threads, which may be writing to a
    server forever."""
    global _is_complete
    while (
        frames
        and frames.tb_next
        and _is_harness(frames.tb_frame.f_code.co_filename)
    ):
        frames = frames.tb_next
    sys.__excepthook__(kind, error.with_traceback(frames), frames)
    # the text of a grpc.RpcError begins with its class
    text = error.details() if hasattr(error, 'details') else error
    fail(
        'the test has ended with %s: %.200s'
        % (kind.__name__, str(text).partition('\n')[0])
    )
    _is_complete = True
    atexit._run_exitfuncs()


def _is_library(frame):
    """Whether the frame belongs to Python or to a package of Debian."""
    return frame.f_globals.get('__file__', '').startswith(sys.prefix + '/lib/')


if not hasattr(sys, 'ps1'):  # not at an interactive prompt
    sys.excepthook = _exit_on_exception


class Tap:
    """Numbers and prints the checks.  Each check returns whether it has passed."""

    def __init__(self):
        self.n = 0
        self.failed = 0
        threading.excepthook = self._fail_for_thread

    def _report(self, has_passed, name):
        """Thread: any.  The status is set first, because done() may follow at
        once, and the line is written in one piece."""
        global _has_failed
        if not has_passed:
            _has_failed = True
            self.failed += 1
        self.n += 1
        result = 'ok' if has_passed else 'not ok'
        print('%s %d - %s\n' % (result, self.n, name), end='', flush=True)

    def _fail_for_thread(self, failure):
        """A test whose load or observer has died would pass without meaning.

        An exception that passes only through a library's code does not count,
        because some threads of libraries always end in this way.  Neither does
        one after the test, when the servers are killed.  The exception of a
        future is seen only through its result().
        """
        frames = traceback.walk_tb(failure.exc_traceback)
        if _is_complete or all(_is_library(frame) for frame, _ in frames):
            threading.__excepthook__(failure)
            return
        self._report(False, 'no thread ends with an exception')
        fail(''.join(traceback.format_exception(failure.exc_value)))

    def ok(self, condition, name, note=''):
        """Passes if the condition is true.

        A failure shows the note, and the values within the condition
        (explain.py).
        """
        self._report(bool(condition), name)
        if not condition:
            fail('\n'.join(_callers() + [str(note)]))
        return condition

    def is_empty(self, problems, name):
        """Passes if there are no problems, and shows each one once otherwise."""
        problems = sorted(set(problems))
        return self.ok(not problems, name, '\n'.join(map(str, problems)))

    def equal(self, got, want, name):
        return self.ok(got == want, name, 'got:  %r\nwant: %r' % (got, want))

    def like(self, text, pattern, name):
        """If text is a function, waits for a match: a server may log an event
        after the client has seen it."""
        if callable(text):
            # the state that matched may be over before a further call
            match = wait_until(lambda: re.search(pattern, text()), step=0.05)
            text = match.string if match else text()
        return self.ok(
            re.search(pattern, text),
            name,
            'got:  %s\nwant: %s' % (text, pattern),
        )

    def unlike(self, text, pattern, name):
        return self.ok(
            not re.search(pattern, text),
            name,
            'got:  %s\nwant no %s' % (text, pattern),
        )

    def contains(self, text, part, name):
        """Passes if text is a string that contains the part."""
        return self.ok(
            isinstance(text, str) and part in text,
            name,
            'got:  %s\nwant: %s' % (str(text)[-1500:], part),
        )

    def skip(self, reason):
        self.n += 1
        print('ok %d # SKIP %s' % (self.n, reason), flush=True)

    def requires(self, condition, reason):
        """Returns the condition under which some checks can run, and reports a
        skip if it is false."""
        if not condition:
            self.skip(reason)
        return condition

    def done(self):
        """Print the plan, and exit."""
        global _is_complete
        _is_complete = True
        print('1..%d' % self.n, flush=True)
        sys.exit(int(_has_failed))
