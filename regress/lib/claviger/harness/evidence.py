"""Keeps the files of a failed test, and shows the relevant lines of its logs.

The test calls note_failure(), and regress/run-one calls keep() and show_logs()
when the test and all its processes have ended.  run-one and run load this file
without the rest of the package, so it may import only the standard library.
"""

import collections
import contextlib
import json
import os
import re
import shutil
import stat
import tempfile
import time

MIB = 1 << 20
MAX_TEST_BYTES = 64 * MIB
MAX_TOTAL_BYTES = 512 * MIB
# of a longer log, only the end is kept
MAX_LOG_BYTES = 4 * MIB
# what a file costs at least, which bounds the number of files
BLOCK_BYTES = 4096
MAX_LOGS_SHOWN = 5
LINES_BEFORE, LINES_AFTER, CRASH_LINES, LINE_LENGTH = 8, 4, 4, 300

SANITIZER_REPORT = re.compile(
    r'ERROR: AddressSanitizer|ERROR: LeakSanitizer|WARNING: ThreadSanitizer|'
    r'runtime error:|Sanitizer CHECK failed|Sanitizer:DEADLYSIGNAL'
)
# SIGQUIT, SIGKILL and SIGTERM come from the postmaster or the test
CRASH = re.compile(
    r'by signal (?!3\b|9\b|15\b)|PANIC|Assertion .* failed|'
    r'SUMMARY: \w+Sanitizer|runtime error:'
)
# the segments of the raft log also end with .log
LOG_NAME = re.compile(r'(?![0-9a-f]{16}\.log$)(.*\.)?log')
# of the directories that keep() creates; it removes no others
KEPT_NAME = re.compile(r'\d{8}-\d{6}-.*\.kept')
# begins what run-one prints after a failed test; regress/run looks for it
HEADING = 'what the failed test has left:'
# has the sizes of the logs at the time of the first failure
POSITIONS = 'first-failure.json'

File = collections.namedtuple('File', 'name size mtime is_log')


def as_comment(text):
    """The text as lines of TAP diagnostics."""
    return '\n'.join('# ' + line for line in text.rstrip('\n').split('\n'))


def _files(top):
    """The regular files below a directory, with names relative to it.

    Links and mount points are not followed.  Files may vanish meanwhile.
    """
    for directory, subdirectories, names in os.walk(top):
        subdirectories[:] = [
            name
            for name in subdirectories
            if not os.path.ismount(os.path.join(directory, name))
        ]
        for name in names:
            path = os.path.join(directory, name)
            with contextlib.suppress(OSError):
                status = os.lstat(path)
                if stat.S_ISREG(status.st_mode):
                    yield File(
                        os.path.relpath(path, top),
                        status.st_size,
                        status.st_mtime,
                        bool(LOG_NAME.fullmatch(name)),
                    )


def _newest_logs(top):
    """{name: size} of the logs that were written last."""
    logs = [file for file in _files(top) if file.is_log and file.size]
    logs.sort(key=lambda file: -file.mtime)
    return {file.name: file.size for file in logs[:MAX_LOGS_SHOWN]}


def note_failure(top):
    """Record how far the logs have come, unless the test has failed before.

    A test continues after a failed check, so the end of a log may be much
    later.
    """
    with contextlib.suppress(OSError):
        with open(os.path.join(top, POSITIONS), 'x') as file:
            json.dump(_newest_logs(top), file)


def _open_regular(path):
    """Open a file for reading, unless the test has put a link or a FIFO there."""
    file = open(
        os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), 'rb'
    )
    if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
        file.close()
        raise OSError('not a regular file: ' + path)
    return file


def _excerpt(path, position):
    """The lines around a position in a log, and those that report a crash."""
    with _open_regular(path) as file:
        file.seek(max(0, position - MAX_LOG_BYTES))
        earlier = file.read(position - file.tell())
        later = file.read(MAX_LOG_BYTES)
    before, after = (
        data.decode(errors='replace').splitlines() for data in (earlier, later)
    )

    def crashes(lines):
        return list(filter(CRASH.search, lines))

    def gap(lines):
        return ['...'] * bool(lines)

    head, tail = before[:-LINES_BEFORE], after[LINES_AFTER:]
    lines = crashes(head)[-CRASH_LINES:] + gap(head) + before[-LINES_BEFORE:]
    if after:
        lines += ['(the test fails here)'] + after[:LINES_AFTER] + gap(tail)
        lines += crashes(tail)[:CRASH_LINES]
    return [line[:LINE_LENGTH] for line in lines]


def show_logs(top):
    """A text with what the newest logs say at the time of the first failure."""
    positions = None
    with contextlib.suppress(OSError, ValueError):
        with open(os.path.join(top, POSITIONS)) as file:
            positions = json.load(file)
    text = ''
    for name, position in sorted((positions or _newest_logs(top)).items()):
        with contextlib.suppress(OSError):
            lines = _excerpt(os.path.join(top, name), position)
            text += '\n    '.join(['---- ' + name, *lines]) + '\n'
    return text


def _cost(file):
    """The bytes that a copy of the file takes."""
    size = min(file.size, MAX_LOG_BYTES) if file.is_log else file.size
    return max(size, BLOCK_BYTES)


def _copy(file, top, target):
    os.makedirs(os.path.dirname(target), exist_ok=True)
    with _open_regular(os.path.join(top, file.name)) as source:
        with open(target, 'wb') as copy:
            source.seek(max(0, file.size - _cost(file)))
            shutil.copyfileobj(source, copy)


def _remove_oldest(parent):
    """Make room for the files of one more test."""
    total = MAX_TEST_BYTES
    # the names begin with the time
    for name in sorted(os.listdir(parent), reverse=True):
        if KEPT_NAME.fullmatch(name):
            path = os.path.join(parent, name)
            total += sum(max(file.size, BLOCK_BYTES) for file in _files(path))
            if total > MAX_TOTAL_BYTES:
                shutil.rmtree(path, ignore_errors=True)


def keep(top, parent, test):
    """Copy the files below `top` to a new directory in `parent`, and return it.

    The newest logs come first, and then the smallest files.  Those that exceed
    MAX_TEST_BYTES are only counted, and the largest are named in OMITTED.
    """
    os.makedirs(parent, exist_ok=True)
    _remove_oldest(parent)
    now = time.strftime('%Y%m%d-%H%M%S', time.gmtime())
    kept = tempfile.mkdtemp('.kept', '%s-%s-' % (now, test), parent)
    room, omitted = MAX_TEST_BYTES, []
    for file in sorted(
        _files(top), key=lambda f: (0, -f.mtime) if f.is_log else (1, f.size)
    ):
        if _cost(file) > room:
            omitted.append(file)
            continue
        room -= _cost(file)
        try:
            _copy(file, top, os.path.join(kept, file.name))
        except OSError:
            omitted.append(file)
    if omitted:
        with open(os.path.join(kept, 'OMITTED'), 'w') as note:
            print(
                '%d files were not kept, among them:' % len(omitted), file=note
            )
            for file in omitted[-100:]:
                print('%12d %r' % (file.size, file.name), file=note)
    return kept
