#!/usr/bin/python3
"""clavsql at a terminal: lines, the Tab key, history, Ctrl-C, passwords without
echo."""
import os
import re
import subprocess

import claviger
from claviger.harness.terminal import Terminal

TAP = claviger.Tap()
CLAVSQL = claviger.program('clavsql')
PROMPT = 'root@local> '
ENDLESS = 'WITH RECURSIVE t(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM t) SELECT count(*) FROM t;'

server = claviger.Server(['--read-snapshot-max-age=600s']).start()
arguments = [CLAVSQL, '-D', server.data, '-U', 'root']
environment = {'HOME': server.dir, 'PAGER': 'cat', 'CLAVIGER_PASSWORD': ''}
del os.environ['HOME']
keys = (
    ''.join(
        "PUT '/registry/%s/%d' 'x';\n" % (kind, i)
        for kind in ('pods', 'nodes')
        for i in range(60)
    )
    + "PUT '/run/leader' 'me';"
)
subprocess.run(
    arguments,
    input=keys,
    stdout=subprocess.DEVNULL,
    text=True,
    env=environment,
    check=True,
)


def see(terminal, keys, text, name):
    """Type the keys; then this text must be shown."""
    terminal.type(keys)
    shown = terminal.wait_for(text)
    return (
        TAP.ok(shown is not None, name, 'shown: ' + repr(terminal.raw[-1000:]))
        and shown
    )


def wait_for_state(state):
    """Wait until the server shows the terminal's session in this state."""
    query = "SELECT state FROM sessions WHERE pid = %d" % backend
    assert claviger.wait_until(
        lambda: claviger.run(*arguments, '-Atc', query, env=environment)[1]
        == state + '\n'
    )


terminal = Terminal(arguments, environment)
TAP.ok(
    terminal.wait_for(PROMPT),
    'clavsql shows a prompt on a terminal',
    terminal.raw,
)

# ---- statements ----
see(
    terminal,
    "SELECT 'a;\n",
    "'> ",
    'the prompt changes inside an unterminated string',
)
see(
    terminal,
    "b', 2;\n",
    'a;\\nb',
    'only a semicolon outside a string ends a statement',
)
terminal.wait_for(PROMPT)
terminal.type('SELECT pg_backend_pid();\n')
backend = int(re.search(r'(?m)^ +(\d+)$', terminal.wait_for('(1 row)'))[1])
terminal.wait_for(PROMPT)
wait_for_state('idle')
see(terminal, ENDLESS + '\n', '\n', 'the terminal echoes an endless query')
# the echo comes before the statement is sent, and until then Ctrl-C drops the
# line
wait_for_state('active')
see(terminal, '\x03', 'ERROR:', 'Ctrl-C cancels a running query')
terminal.wait_for(PROMPT)
see(
    terminal,
    'SELECT (\n\x03',
    PROMPT,
    'Ctrl-C discards a partly typed statement',
)
see(
    terminal,
    '\\wacth\n',
    'did you mean \\watch?',
    'clavsql suggests the closest match for an unknown command',
)
terminal.wait_for(PROMPT)

# ---- the Tab key ----
see(terminal, 'sel\t', 'select ', 'Tab completes a statement keyword')
see(terminal, 'valu\t', 'value ', 'Tab completes a column name')
see(terminal, 'from ke\t', 'keys ', 'Tab completes a table name')
see(
    terminal,
    "where key like '/re\t",
    '/registry/',
    'Tab completes a key up to the next slash',
)
see(
    terminal,
    '\t',
    "'/registry/nodes/  '/registry/pods/",
    'another Tab lists the possible continuations of a key',
)
see(
    terminal,
    "pods/7\t;\n",
    '(1 row)',
    'Tab completes a whole key and closes its quote',
)
terminal.wait_for(PROMPT)

# ---- passwords ----
see(
    terminal,
    "CREATE USER alice PASSWORD 'first secret';\n",
    'CREATE ROLE',
    'CREATE USER with a password succeeds at the terminal',
)
see(
    terminal,
    '\\password al\t\n',
    'New password for alice: ',
    '\\password prompts for the new password',
)
see(
    terminal,
    'second secret\n',
    'Enter it again: ',
    '\\password asks for the password a second time',
)
shown = see(
    terminal,
    'second secret\n',
    'ALTER ROLE',
    '\\password sends the new password to the server',
)
TAP.ok(
    'second secret' not in terminal.raw, '\\password does not echo the password'
)
terminal.wait_for(PROMPT)
see(terminal, '\x04', '\n', 'Ctrl-D ends the prompt line')
TAP.equal(terminal.end(), 0, 'clavsql exits with status 0 after Ctrl-D')

# ---- history ----
history = os.path.join(server.dir, '.clavsql_history')
text = open(history).read()
TAP.ok(
    "SELECT 'a;\\nb', 2;" in text,
    'the history file stores a multi-line statement on one line',
    text,
)
TAP.ok('secret' not in text, 'the history file contains no password')
TAP.equal(
    os.stat(history).st_mode & 0o777,
    0o600,
    'only the owner can read the history file',
)
terminal = Terminal(arguments, environment, rows=10)
terminal.wait_for(PROMPT)
see(
    terminal,
    '\x1b[A',
    'registry/pods/7',
    'the next session can recall a statement from the history',
)
see(
    terminal,
    '\n',
    '(1 row)',
    'a statement recalled from the history can be run again',
)
terminal.wait_for(PROMPT)

# ---- words that a newcomer tries ----
see(terminal, 'help\n', 'show help on a statement', 'help lists the commands')
terminal.wait_for(PROMPT)
see(
    terminal,
    "SELECT 'a\nquit\n",
    'The current statement is incomplete',
    'typing quit inside a statement prints a hint',
)
see(
    terminal,
    "';\n",
    'a\\nquit',
    'the word quit inside a statement remains part of the statement',
)
terminal.wait_for(PROMPT)
for word in 'exit', ' QUIT; ':
    other = Terminal(arguments, environment)
    other.wait_for(PROMPT)
    other.type(word + '\n')
    TAP.equal(other.end(), 0, 'typing "%s" exits clavsql' % word)

# ---- the user's editor ----
temporary = os.path.join(server.dir, "a 'temporary' directory")
os.mkdir(temporary)
other = Terminal(
    arguments,
    dict(
        environment,
        TMPDIR=temporary,
        VISUAL='',
        EDITOR="sed -i 's/111/222/; s/fail/&/; /fail/q1'",
    ),
)
other.wait_for(PROMPT)
see(
    other,
    'SELECT 111 + 1;\n\\e\n',
    ' 223',
    '\\e runs the last statement with the changes made in the editor',
)
see(
    other,
    '\\e\n',
    'unchanged, so nothing was run',
    '\\e runs nothing if the statement was not changed',
)
see(
    other,
    'SELECT 111 +\n\\e\n',
    'SELECT 222 +',
    '\\e edits an unfinished statement',
)
see(other, '5;\n', ' 227', 'an unfinished statement can be continued after \\e')
see(
    other,
    "SELECT 111, 'fail';\n\\e\n",
    'the editor failed',
    '\\e runs nothing if the editor fails',
)
other.wait_for(PROMPT)
see(
    other,
    "SELECT 111, 'password';\n\\e\n",
    'unchanged',
    '\\e does not pass a statement with a password to the editor',
)
other.wait_for(PROMPT)
TAP.equal(os.listdir(temporary), [], '\\e leaves no temporary file behind')
with open(temporary + '/script.sql', 'w') as file:
    file.write('SELECT 111 + 7; SELECT nothing; SELECT 999 + 2;')
see(
    other,
    'wrong; \\e %s/script.sql\n' % temporary,
    ' 229',
    '\\e FILE runs the file, even after an error on the same line',
)
other.type('\\q\n')
other.end()
TAP.ok(
    '"nothing"' in other.raw and '1001' not in other.raw,
    'an error stops the file that \\e runs',
    other.raw[-500:],
)

# ---- a lost connection ----
server.stop()
server.start()
see(
    terminal,
    'SELECT 1;\n',
    'will reconnect',
    'clavsql reports the lost connection after a server restart',
)
see(
    terminal,
    'SELECT 12345;\n',
    '(1 row)',
    'clavsql reconnects for the next statement',
)
terminal.type('\\q\n')
TAP.equal(terminal.end(), 0, '\\q exits clavsql with status 0')

# ---- the own password ----
subprocess.run(
    arguments
    + ['-qc', "CREATE USER root PASSWORD 'old' IN ROLE root; AUTH ENABLE"],
    env=environment,
    check=True,
)
terminal = Terminal(arguments, dict(environment, CLAVIGER_PASSWORD='old'))
terminal.wait_for(PROMPT)
for keys, shown in (
    ('\\password\n', 'New password'),
    ('new\n', 'again'),
    ('new\n', 'ALTER ROLE'),
):
    terminal.type(keys)
    terminal.wait_for(shown)
see(
    terminal,
    'SELECT 1;\n',
    '(1 row)',
    'clavsql logs in with the new password after users change their own',
)
terminal.type('\\q\n')
terminal.end()
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
