#!/usr/bin/python3
"""quickstart stops before it harms a real server.  Stand-ins keep it from
changing this machine."""
import os
import pathlib
import subprocess
import tempfile

from claviger import TOP, Tap

tap = Tap()
work = pathlib.Path(tempfile.mkdtemp())
for name, text in {
    'id': 'echo 0',
    'make': 'exit 1',
    'dpkg': 'exit 0',
    'dpkg-query': 'case $4 in claviger*) [ $4 = "$INSTALLED" ] ;; esac && echo ok installed',
}.items():
    (work / name).write_text('#!/bin/sh\n%s\n' % text)
    (work / name).chmod(0o755)


def check(name, last_words, **env):
    done = subprocess.run(
        os.path.join(TOP, 'src/tools/quickstart'),
        text=True,
        capture_output=True,
        env={
            'PATH': '%s:/usr/bin:/bin' % work,
            'CLAVIGER_HOME': work / 'new',
            **env,
        },
    )
    tap.ok(last_words in done.stderr, name, done.stderr)


check(
    'quickstart proceeds to the build if no Claviger package is installed',
    'the build failed',
)
for package in ('claviger', 'claviger-tools'):
    check(
        'quickstart refuses to shadow the installed package ' + package,
        'would hide',
        INSTALLED=package,
    )
check(
    'quickstart proceeds beside a package if a prefix and a port are given',
    'the build failed',
    INSTALLED='claviger',
    prefix=work,
    CLAVIGER_PORT='12379',
)
check(
    'quickstart refuses a directory that belongs to another user',
    'does not belong to',
    CLAVIGER_HOME=work,
)
tap.done()
