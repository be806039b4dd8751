"""Runs the commands of a document as they stand there."""
import os
import re
import subprocess
import tempfile
import textwrap

import claviger


def blocks(name, heading):
    """The indented blocks of doc/NAME between this heading and the next one."""
    text = open(os.path.join(claviger.TOP, 'doc', name)).read()
    section = re.search(r'^#* ?%s\n(.*?)(?=^#|\Z)' % re.escape(heading), text, re.M | re.S)[1]
    return [textwrap.dedent(block) for block in re.findall(r'(?:^    .*\n)+', section, re.M)]


class Shell:
    """A directory of its own, with our programs in PATH.  lib/guard ends the servers that commands leave."""

    def __init__(self, **env):
        self.dir = tempfile.mkdtemp(prefix='shell-', dir=claviger._tmp)
        self.preamble = ''
        self.env = dict(claviger.etcdctl_environment(), **claviger.SANITIZER_ENV, CLAVIGER_LISTEN_CONSOLE='',
                        PATH=os.path.abspath(claviger.BINDIR) + ':' + os.environ['PATH'], **env)

    def path(self, name):
        return os.path.join(self.dir, name)

    def attempt(self, commands, stdin=''):
        return subprocess.run(['bash', '-e', '-o', 'pipefail', '-c', self.preamble + commands], cwd=self.dir, env=self.env,
                              input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors='replace')

    def run(self, commands, stdin=''):
        """The output.  Raises an error if a command fails."""
        done = self.attempt(commands, stdin)
        if done.returncode != 0:
            raise RuntimeError('status %d of\n%s\n%s' % (done.returncode, commands, done.stdout))
        return done.stdout


def start_with_certificates(shell):
    """The first steps of certificates.md, and authentication.  Later commands have its variables and functions."""
    start, variables = blocks('certificates.md', 'The first certificates')
    shell.run(start)
    shell.preamble = variables + blocks('certificates.md', 'More certificates')[0]
    shell.run('etcdctl user add root:lost; etcdctl auth enable')
