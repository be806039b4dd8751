"""What the environment variables select, and where the programs under test are.

regress/README lists the variables.
"""

import os

TOP = os.path.abspath(os.path.join(os.path.dirname(__file__), *['..'] * 4))
BUILDDIR = os.environ.get('BUILDDIR', os.path.join(TOP, 'build'))
BINDIR = os.environ.get('CLAVIGER_BINDIR', os.path.join(BUILDDIR, 'bin'))
SANITIZER = next(
    (s for s in ('asan', 'tsan') if os.path.basename(BUILDDIR) == 'build-' + s),
    None,
)
# Every time limit is multiplied by this.  What a test demands stays the same.
SLOW = float(
    os.environ.get('CLAVIGER_SLOW') or {'asan': 4, 'tsan': 8}.get(SANITIZER, 1)
)
SEED = int(os.environ.get('SEED', 1))
SCALE = float(os.environ.get('SCALE', 1))
LONG = bool(os.environ.get('LONG'))

_SUPPRESSIONS = os.path.join(TOP, 'regress', 'data', 'sanitizers')
SANITIZER_ENV = {
    # a preloaded library, such as that for the clock, comes before the
    # sanitizer's
    'asan': {
        'ASAN_OPTIONS': 'detect_stack_use_after_return=1:quarantine_size_mb=64:verify_asan_link_order=0',
        'UBSAN_OPTIONS': 'print_stacktrace=1:suppressions='
        + _SUPPRESSIONS
        + '/ubsan.supp',
        'LSAN_OPTIONS': 'suppressions=' + _SUPPRESSIONS + '/lsan.supp',
    },
    'tsan': {
        'TSAN_OPTIONS': 'second_deadlock_stack=1:suppressions='
        + _SUPPRESSIONS
        + '/tsan.supp'
    },
}.get(SANITIZER, {})


def scaled(n):
    """A number of rounds, keys or seconds that grows with SCALE."""
    return max(1, round(n * SCALE))
