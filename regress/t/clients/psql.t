#!/usr/bin/python3
"""PostgreSQL's psql 15 at the console: its backslash commands, completion,
\\watch, \\copy and \\password."""
import os
import pty
import re
import select
import signal
import subprocess
import time

import claviger

import consoles

TAP = claviger.Tap()
ERASE_LINE = '\x15'


def says(console, command, *expected, user='app'):
    """Checks that the output has a line for each pattern, in this order, and
    that no error is reported."""
    done = console.psql(command, user=user)
    found = re.search(
        r'.*\n'.join('(?:%s)' % line for line in expected), done.stdout, re.S
    )
    TAP.ok(
        done.returncode == 0 and found and done.stderr == '',
        command.split('\n')[0] + ' prints the expected output',
        done.stdout + done.stderr,
    )


def backslash_commands(console):
    says(console, r'\du', r' root +\| Superuser, Create role\b', user='root')
    # psql 16 has dropped the column with the memberships
    says(
        console,
        r'\du ap*',
        r' app +\| +(\| {app,clav_console}|(?=\n))',
        r' app +\| Cannot login( +\| {}|\n)',
    )
    says(console, r'\l', r' claviger +\| root +\| UTF8')
    says(console, r'\l+', r' claviger +\| root +\| UTF8')
    says(
        console,
        r'\d',
        r' public \| keys +\| table \| root',
        r' public \| users +\| table',
    )
    says(
        console,
        r'\d keys',
        r'Table "public.keys"\n',
        r' key +\| text +\| +\| not null',
        r' version +\| bigint',
    )
    says(console, r'\d+ keys', r' key +\| text .* The key')
    says(console, r'\dtS pg_cl*', r' pg_catalog \| pg_class +\| table')
    says(console, r'\dt', r' public \| keys +\| table')
    says(console, r'\dn', r' public \| root')
    says(console, r'\dp keys', r' public \| keys +\| table')
    says(
        console, r'\conninfo', r'connected to database "claviger" as user "app"'
    )
    says(
        console,
        "select key, version from keys where key = '/app/a' \\gdesc",
        r' key +\| text',
        r' version +\| bigint',
    )


def queries(console):
    done = console.psql('select key, value from keys', '-At')
    TAP.equal(
        done.stdout,
        '/app/a|one\n/app/b|two\n/app/c|three\n',
        'app sees only the keys that it may read',
    )
    done = console.psql("\\set VERBOSITY verbose\nselect * from nothing")
    TAP.ok(
        'ERROR:  42P01: relation "nothing" does not exist' in done.stderr,
        'an error has its SQLSTATE',
        done.stderr,
    )
    done = console.psql("\\set VERBOSITY verbose\nput '/other' 'x'")
    TAP.ok(
        'ERROR:  42501: ' in done.stderr,
        'a write without permission fails with SQLSTATE 42501',
        done.stderr,
    )
    done = console.psql('select key\n  from keys wher true')
    TAP.ok(
        'LINE 2:   from keys wher true\n                         ^'
        in done.stderr,
        'a caret marks the position of a syntax error',
        done.stderr,
    )
    path = os.path.join(console.server.dir, 'keys.csv')
    done = console.psql(
        "\\copy (select key, value from keys where key > '/app/a') to '%s' csv header"
        % path
    )
    with open(path) as file:
        TAP.equal(
            (done.stdout, file.read()),
            ('COPY 2\n', 'key,value\n/app/b,two\n/app/c,three\n'),
            r'\copy writes the result of a query to a CSV file',
        )


def watch(console):
    """Ctrl-C ends \\watch, also while a query runs."""
    env = dict(os.environ, **console.environment())
    with subprocess.Popen(
        [consoles.PSQL, '-XAt'],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env=env,
    ) as psql:
        psql.stdin.write(b"select 'again' \\watch 0.1\nselect 'and on';\n")
        psql.stdin.flush()
        seen = ''
        while seen.count('again') < 3:
            line = psql.stdout.readline().decode()
            if not line:
                break
            seen += line
        psql.send_signal(signal.SIGINT)
        psql.stdin.close()
        seen += psql.stdout.read().decode()
    TAP.ok(seen.count('again\n') >= 3, r'\watch repeats a query', seen)


class Terminal:
    """psql as a person sees it."""

    def __init__(self, console, user):
        env = dict(
            os.environ,
            TERM='dumb',
            INPUTRC='/dev/null',
            PSQL_HISTORY='/dev/null',
            PAGER='cat',
            **console.environment(user),
        )
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.execve(consoles.PSQL, [consoles.PSQL, '-X'], env)
        self.text = ''
        self.wait_for('claviger[=#>]+ $')

    def type(self, text):
        self.text = ''
        os.write(self.fd, text.encode())

    def wait_for(self, pattern, seconds=20):
        """Whether the terminal shows it; a text that is typed comes back as
        well."""
        end = time.monotonic() + seconds * claviger.SLOW
        while not re.search(pattern, self.text) and time.monotonic() < end:
            if select.select([self.fd], [], [], 0.1)[0]:
                try:
                    self.text += os.read(self.fd, 4096).decode(errors='replace')
                except OSError:  # psql has ended
                    return False
        return re.search(pattern, self.text) is not None

    def close(self):
        self.type(ERASE_LINE + '\\q\n')
        if (
            not self.wait_for('never')
            and os.waitpid(self.pid, os.WNOHANG)[0] == 0
        ):
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
        os.close(self.fd)


def completion(console):
    terminal = Terminal(console, 'root')
    for typed, completed in (
        ('select * from lease_\t', 'lease_keys '),
        ('select * from keys where create_\t', 'create_revision '),
        ('\\d hba_\t', 'hba_file_rules '),
        ('\\du ro\t', 'root '),
        ("grant read on prefix '/a/' to ap\t", 'app '),
        ('show application_\t', 'application_name '),
    ):
        terminal.type(ERASE_LINE + typed)
        TAP.ok(
            terminal.wait_for(re.escape(completed)),
            'the Tab key completes: ' + typed.strip(),
            terminal.text,
        )
    terminal.close()


def password(console):
    """psql would make a verifier for SCRAM itself.  It must not send one, and
    must say what to do."""
    terminal = Terminal(console, 'root')
    terminal.type('\\password app\n')
    for _ in range(2):
        terminal.wait_for(r'(password for user "app"|again): $')
        terminal.type('new-secret\n')
    TAP.ok(
        terminal.wait_for("use ALTER USER u PASSWORD '...'"),
        r'\password advises the use of ALTER USER',
        terminal.text,
    )
    terminal.close()
    TAP.equal(
        console.psql('select 1', '-At').stdout,
        '1\n',
        r'\password leaves the password unchanged',
    )


def main():
    print(
        '# '
        + subprocess.run(
            [consoles.PSQL, '--version'], capture_output=True, text=True
        ).stdout.strip()
    )
    console = consoles.Console()
    for part in (backslash_commands, queries, watch, completion, password):
        part(console)
    console.server.kill9()
    TAP.done()


main()
