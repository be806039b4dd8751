#!/usr/bin/python3
"""A module is built outside of this tree, from what `make install` has
installed."""
import os
import re
import shutil
import subprocess

import claviger
from claviger import path, write

TAP = claviger.Tap()


def make(directory, *words):
    """make succeeds, without a warning."""
    run = subprocess.run(
        ['make', '-s', '-C', directory] + list(words),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    TAP.equal(
        (run.returncode, run.stdout),
        (0, ''),
        ' '.join(['make'] + [re.sub('=/.*', '=...', word) for word in words])
        + ' succeeds without warnings',
    )


def main():
    if 'CLAVIGER_BINDIR' in os.environ:
        print('1..0 # SKIP tests run against an installed tree')
        return
    # the build that the tests use: nothing is compiled
    flavour = os.path.basename(claviger.BUILDDIR).replace('build-', '')
    make(
        claviger.TOP,
        'install',
        'FLAVOUR=' + flavour,
        'DESTDIR=' + path('root'),
        'prefix=/opt',
    )
    installed = path('root/opt')
    shutil.copytree(
        os.path.join(claviger.TOP, 'contrib', 'example'), path('example')
    )
    module_mk = 'MODULE_MK=%s/lib/claviger/module.mk' % installed
    make(path('example'), module_mk)
    make(path('example'), 'install', module_mk)
    run = subprocess.run(
        [
            os.path.join(installed, 'bin', 'clav_module'),
            'example',
            'password_file=' + write('password', 'secret\n'),
            'login',
            'guest-ann',
        ],
        input='secret\n',
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    TAP.ok(
        'ok: user guest-ann, roles: guest\n' in run.stdout,
        'the installed clav_module loads a module built outside the tree',
        run.stdout,
    )
    TAP.done()


main()
