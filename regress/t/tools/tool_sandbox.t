#!/usr/bin/python3
# check-long: no asan
"""The tools are confined when they parse tables, logs and backups.
regress/lib/fault/breakout.c attacks at that moment."""
import os
import re
import subprocess

import claviger
from claviger.faults import seccomp

TAP = claviger.Tap()
SERVER = claviger.Server(['--raft-log-segment-bytes=1048576'])
KEY, SNAPSHOT, ARCHIVE, OUT = (
    os.path.join(SERVER.dir, name)
    for name in ('master.key', 'snapshot.db', 'backup', 'out')
)


def run(opened, tool, *args, **popen):
    """The exit status, the attacks that succeeded whenever the tool opened such
    a path, and whether it warned."""
    env = dict(
        os.environ,
        LD_PRELOAD=os.path.join(claviger.BUILDDIR, 'fault', 'breakout.so'),
        BREAKOUT_INPUT=opened,
        BREAKOUT_TARGET=KEY,
    )
    result = subprocess.run(
        [claviger.program(tool), '--encryption-key-file', KEY, *args],
        env=env,
        text=True,
        capture_output=True,
        **popen,
    )
    return (
        result.returncode,
        set(re.findall(r'breakout: ?(.*)', result.stderr)),
        'sandbox is incomplete' in result.stderr,
    )


with open(os.open(KEY, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as file:
    file.write('ab' * 32)
os.mkdir(ARCHIVE)
os.mkdir(OUT)
SERVER.args += [
    '--encryption-key-file=' + KEY,
    '--archive-directory=' + ARCHIVE,
]
SERVER.start().etcdctl('snapshot', 'save', SNAPSHOT)
SERVER.etcdctl('put', 'a', 'b')
SERVER.stop()

TAP.equal(
    run(KEY, 'clav_dump', SNAPSHOT),
    (0, {'read write socket signal'}, False),
    "the test's attacks succeed before the sandbox is entered, while the key is read",
)
for case in (
    ('log/vote', 'clav_check', '-D', SERVER.data),
    ('claviger.keyring', 'clav_logdump', '-D', SERVER.data),
    (ARCHIVE, 'clav_logdump', '--archive', ARCHIVE),
    (SNAPSHOT, 'clav_dump', SNAPSHOT),
    (SNAPSHOT, 'clav_dump', SNAPSHOT, '--decrypt-to', OUT + '/plain.db'),
    (
        SNAPSHOT,
        'clav_restore',
        SNAPSHOT,
        '--archive',
        ARCHIVE,
        '-D',
        OUT + '/data',
    ),
    (
        SNAPSHOT,
        'clav_restore',
        SNAPSHOT,
        '--archive',
        ARCHIVE,
        '--output',
        OUT + '/later.db',
    ),
):
    TAP.equal(
        run(*case),
        (0, {''}, False),
        'the sandbox blocks all attacks in '
        + ' '.join(case[1:]).replace(SERVER.dir + '/', ''),
    )
if seccomp.is_possible():
    TAP.equal(
        run(
            SNAPSHOT,
            'clav_dump',
            SNAPSHOT,
            preexec_fn=seccomp.without_landlock(),
        ),
        (0, {'read'}, True),
        'without Landlock, a tool warns and continues with only the seccomp filter',
    )
SERVER.start()
TAP.equal(
    run(
        SNAPSHOT,
        'clav_restore',
        SNAPSHOT,
        '--archive',
        ARCHIVE,
        '--target-revision=2',
        '--prefix=a',
        '--endpoint',
        SERVER.url,
    ),
    (0, {''}, False),
    'the sandbox blocks all attacks in the child of clav_restore --prefix',
)
SERVER.stop()
TAP.done()
