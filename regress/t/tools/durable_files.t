#!/usr/bin/python3
"""When a tool reports success, the files and directories that it has written
survive a power cut.

The test reads the system calls from strace, because a preloaded library does
not see those of stdio.
"""
import os
import re

import claviger
from claviger import Cluster
from claviger.deployment import document
from claviger.harness import privileges
from claviger.storage import archives

TAP = claviger.Tap()
# LeakSanitizer fails under strace
SHELL = document.Shell(
    LSAN_OPTIONS='detect_leaks=0', CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576'
)
ROOT = os.path.realpath(SHELL.dir)
STRACE = "strace -f -z -y -s 0 -o trace -e 'trace=/^(openat|p?write(64)?|f(data)?sync|(mkdir|link|rename)(at2?)?)$' "
# has a meaning only while its process runs
VOLATILE = 'claviger.lock'


def calls():
    """Each successful call as (name, line, the absolute paths of its descriptor
    or of its arguments)."""
    for line in open(SHELL.path('trace')):
        if match := re.match(r'\d+ +(\w+)\(', line):
            named = re.findall(r'(?:<([^>]*)>, )?"([^"]+)"', line)
            paths = [
                os.path.normpath(os.path.join(base or ROOT, name))
                for base, name in named
            ]
            yield match[1], line, paths or re.findall(r'<([^>]*)>', line)


def unsynced():
    """The contents and the names that a power cut at the end of the trace could
    lose."""
    contents, names = set(), set()
    for call, line, paths in calls():
        if 'write' in call:
            contents.add(paths[0])
        elif 'sync' in call:
            contents.discard(paths[0])
            names = {
                name for name in names if os.path.dirname(name) != paths[0]
            }
        elif call != 'openat' or 'O_CREAT' in line:
            names.add(paths[-1])
            if call.startswith('rename') and paths[0] in contents:
                contents.add(paths[-1])
    return [
        '%s of %s' % (what, os.path.relpath(path, ROOT))
        for what, paths in (('contents', contents), ('name', names))
        for path in sorted(paths)
        if path.startswith(ROOT + '/')
        and os.path.exists(path)
        and os.path.basename(path) != VOLATILE
    ]


def check(command, stdin=''):
    SHELL.run(STRACE + command, stdin)
    assert any('write' in call for call, _, _ in calls()), 'the trace is empty'
    TAP.equal(unsynced(), [], command + ' syncs all that it writes')


if not privileges.may_trace(TAP, 'the whole test'):
    TAP.done()

check('clav_ctl init -D cluster --cluster a=h,b=i --auth --hosts lb')
check('clav_ctl init -D cluster --add c=j')
check('clav_ctl init -D cluster --remove b')
check('clav_ctl issue -D cluster alice')
check('clav_ctl issue -D cluster --force alice')
SHELL.run('rm -r cluster/c')
check('clav_ctl renew -D cluster')
check('clav_ctl change-ca -D cluster trust')
check('clav_ctl init -D parent/data --tls --auth')
check('clav_ctl rescue -D parent/data', 'password\n')
check('clav_ctl init -D encrypted -C config --encrypt keys')

server = Cluster(1).start()[0]
SHELL.run('cp %s snapshot' % archives.save(server))
server.stop()
check('clav_restore snapshot -D restored')
check('clav_restore snapshot -D restored --replace')
TAP.done()
