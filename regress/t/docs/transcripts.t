#!/usr/bin/python3
# check-long: no asan
"""The transcripts of README, the tutorial and the chapters on access print what
they say, word for word."""
import re
import textwrap

import claviger
from claviger.deployment import document

TAP = claviger.Tap()
document.use_own_network(TAP)
# the manual leaves out etcdctl's log lines, and blanks at the end of a line
IGNORED = r'(?m)^\{"level":.*\n| +$'
README_SETUP = '''export CLAVIGER_DATA_DIR=data CLAVIGER_USER=root CLAVIGER_PASSWORD=root
'''


def new_shell():
    """etcdctl's own time limits are too short for a busy machine."""
    limit = '%ds' % (15 * claviger.SLOW)
    return document.Shell(
        CLAVIGER_LISTEN_CONSOLE='auto',
        ETCDCTL_DIAL_TIMEOUT=limit,
        ETCDCTL_COMMAND_TIMEOUT=limit,
    )


def check_readme():
    session = textwrap.dedent(
        re.search(r'(?m)^    \$ .*\n(?:    .*\n)+', document.read('../README'))[
            0
        ]
    )
    shell = new_shell()
    shell.preamble = README_SETUP
    shell.run(
        '''clav_ctl start -l log
        clavsql -c "CREATE ROLE reader; GRANT READ ON PREFIX '/app/' TO reader; CREATE USER alice PASSWORD 'secret' IN ROLE reader" \\
            -c "CREATE USER root PASSWORD 'root' IN ROLE root; AUTH ENABLE"'''
    )
    shell.check_examples(
        TAP, document.examples('```console\n%s```' % session), IGNORED
    )
    shell.run('clav_ctl stop')


check_readme()
for name in (
    'tutorial.md',
    'access/authentication.md',
    'access/credentials.md',
    'access/authorization.md',
    'access/least-privilege.md',
    'access/teams.md',
):
    text = document.read(name)
    commands = document.examples(text)
    TAP.ok(
        len(commands) == text.count('\n$ ') > 10,
        name + ' contains more than 10 examples, and none is overlooked',
    )
    shell = new_shell()
    shell.check_examples(TAP, commands, IGNORED)
    # the next chapter needs the ports
    shell.attempt('clav_ctl stop -D data')
TAP.done()
