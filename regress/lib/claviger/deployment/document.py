"""Runs the commands of a document as they stand there, and follows its links.

A document has commands in indented blocks, or transcripts in blocks of the kind
"console".  In a transcript a command begins with "$ ", and includes its
here-document.  The other lines are its output, in which "..." stands for any
text.
"""

import glob
import os
import re
import subprocess
import sys
import tempfile
import textwrap

import claviger
from claviger.harness import privileges

# shell functions for CAs and certificates that do not come from clav_ctl
CA_FUNCTIONS = r'''
new_ca() {      # DIRECTORY [PARENT'S DIRECTORY]
    mkdir -m 700 "$1" &&
    openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 \
        ${2:+-CA "$2/ca.crt" -CAkey "$2/ca.key"} -subj "/CN=Claviger $1" -keyout "$1/ca.key" -out "$1/ca.crt" \
        -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign
}
issue() {       # DIRECTORY NAME USAGE [HOSTS]; writes NAME.crt and NAME.key there
    openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 365 \
        -CA "$1/ca.crt" -CAkey "$1/ca.key" -subj "/CN=$2" -keyout "$1/$2.key" -out "$1/$2.crt" \
        -addext basicConstraints=critical,CA:FALSE -addext "extendedKeyUsage=$3" \
        ${4:+"-addext=subjectAltName=$4"}
}
'''


def read(name):
    with open(os.path.join(claviger.TOP, 'doc', name)) as file:
        return file.read()


def blocks(name, heading):
    """The indented blocks of doc/NAME between this heading and the next one."""
    section = re.search(
        r'^#* ?%s\n(.*?)(?=^#|\Z)' % re.escape(heading), read(name), re.M | re.S
    )[1]
    return [
        textwrap.dedent(block)
        for block in re.findall(r'(?:^    .*\n)+', section, re.M)
    ]


def anchor(heading):
    """The part of a link after "#" that leads to this heading."""
    return re.sub(r'[-\s]+', '-', re.sub(r'[^\w\s-]', '', heading).lower())


def anchors(text):
    """The anchor of each heading in a chapter, in order."""
    prose = re.sub(r'(?ms)^ *```.*?^ *```', '', text)
    return [anchor(heading) for heading in re.findall(r'(?m)^#+ (.*)', prose)]


def dead_links(directory):
    """Each Markdown link that leads to no file or heading, in the manual of the
    source tree or of an installation."""
    for page in glob.glob('%s/**/*.md' % directory, recursive=True):
        with open(page) as file:
            links = re.findall(r'\]\(([^)\s:#]*)#?([^)\s:]*)\)', file.read())
        for name, section in links:
            target = os.path.join(os.path.dirname(page), name) if name else page
            if not os.path.isfile(target):
                yield '%s: %s' % (page, name)
            elif section:
                with open(target) as file:
                    if section not in anchors(file.read()):
                        yield '%s: %s#%s' % (page, name, section)


def examples(text):
    """[command, its output] for each command in the transcripts of a text."""
    found = []
    for block in re.findall(r'^```console\n(.*?)^```', text, re.M | re.S):
        for command, output in re.findall(
            r'^\$ ([^\n]*<<END\n.*?^END|[^\n]*)\n(.*?)(?=^\$ |\Z)',
            block,
            re.M | re.S,
        ):
            found.append([command, output])
    return found


def use_own_network(tap, own_mounts=False):
    """Run this program again in a network namespace, where the default ports
    are free.  Skips it if there is none."""
    options = ['--mount'] * own_mounts + ['--map-root-user'] * (
        os.geteuid() != 0
    )
    if 'TEST_HAS_OWN_NETWORK' in os.environ:
        subprocess.run('ip link set lo up'.split(), check=True)
    elif privileges.may_create_network(tap, 'the whole test', *options):
        os.execvpe(
            'unshare',
            ['unshare', '--net', *options, *sys.orig_argv],
            dict(os.environ, TEST_HAS_OWN_NETWORK='1'),
        )
    else:
        tap.done()


class Shell:
    """A directory of its own, with our programs in PATH.  regress/run-one ends
    the servers that commands leave."""

    def __init__(self, **env):
        self.dir = tempfile.mkdtemp(prefix='shell-', dir=claviger.TMP)
        self.preamble = ''
        self.env = (
            dict(
                claviger.etcdctl_environment(),
                **claviger.SANITIZER_ENV,
                CLAVIGER_LISTEN_CONSOLE='',
                PATH=os.path.abspath(claviger.program(''))
                + ':'
                + os.environ['PATH'],
            )
            | env
        )

    def path(self, name):
        return os.path.join(self.dir, name)

    def attempt(self, commands, stdin=''):
        return subprocess.run(
            ['bash', '-e', '-o', 'pipefail', '-c', self.preamble + commands],
            cwd=self.dir,
            env=self.env,
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors='replace',
        )

    def run(self, commands, stdin=''):
        """The output.  Raises an error if a command fails."""
        done = self.attempt(commands, stdin)
        if done.returncode != 0:
            raise RuntimeError(
                'status %d of\n%s\n%s'
                % (done.returncode, commands, done.stdout)
            )
        return done.stdout

    def check_examples(self, tap, commands, ignored=''):
        """Run the results of examples() in one shell, and compare the output of
        each.  A command may fail only if its output shows an error.  Text that
        matches the pattern `ignored` is removed from the output first."""
        script = 'set +e +o pipefail\n' + ''.join(
            '%s\nprintf "\\n@@%%d\\n" $?\n' % command for command, _ in commands
        )
        parts = re.split(r'\n@@(\d+)\n', self.attempt(script).stdout)
        tap.equal(
            len(parts) // 2,
            len(commands),
            'all %d examples were run' % len(commands),
        )
        for (command, want), got, status in zip(
            commands, parts[::2], parts[1::2]
        ):
            got = re.sub(ignored, '', got).rstrip('\n')
            pattern = '.*'.join(map(re.escape, want.rstrip('\n').split('...')))
            tap.ok(
                re.fullmatch(pattern, got, re.S)
                and (status == '0' or 'error' in want.lower()),
                'the output matches the document: $ '
                + command.split('\n')[0].replace('#', ' '),
                'status %s:\n%s\nwant:\n%s' % (status, got, want),
            )


def start_with_certificates(shell):
    """The first steps of access/certificates.md, and authentication.  Later
    commands have its variables, and CA_FUNCTIONS."""
    start, variables = blocks(
        'access/certificates.md', 'The first certificates'
    )
    shell.run(start)
    shell.preamble = variables + CA_FUNCTIONS
    shell.run('etcdctl user add root:lost; etcdctl auth enable')
