#!/usr/bin/python3
"""make reads the dependency files of its own objects, and no others.

Tests keep other trees below the build directory.  Their dependencies could make
this build out of date forever, and a test that calls make would then link the
programs again while other tests are running them.
"""
import os

import claviger

TAP = claviger.Tap()
OWN = ['gen', 'regress/unit', 'src/backend']
FOREIGN = ['logs/failed', 'release-3.0.0/build/src/backend', 'other']

for directory in OWN + FOREIGN:
    os.makedirs(claviger.path('build/' + directory))
    claviger.write(f'build/{directory}/a.d', f'$(info read {directory})\n')
status, output = claviger.run(
    'make',
    '-s',
    '-C',
    claviger.TOP,
    'BUILDDIR=' + claviger.path('build'),
    'help',
)
assert status == 0, output
read = {
    line.removeprefix('read ')
    for line in output.splitlines()
    if line.startswith('read ')
}
TAP.equal(read & set(OWN), set(OWN), 'make reads its own dependency files')
TAP.equal(read - set(OWN), set(), 'make ignores those of other trees')
TAP.done()
