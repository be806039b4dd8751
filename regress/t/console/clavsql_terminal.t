#!/usr/bin/python3
"""clavsql at a terminal: lines, the Tab key, history, Ctrl-C, passwords without echo."""
import os
import re
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
from terminal import Terminal

TAP = claviger.Tap()
CLAVSQL = os.path.join(claviger.BINDIR, 'clavsql')
PROMPT = 'root@local> '
ENDLESS = 'WITH RECURSIVE t(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM t) SELECT count(*) FROM t;'

server = claviger.Server(['--read-snapshot-max-age=600s']).start()
arguments = [CLAVSQL, '-D', server.data, '-U', 'root']
environment = {'HOME': server.dir, 'PAGER': 'cat', 'CLAVIGER_PASSWORD': ''}
del os.environ['HOME']
keys = ''.join("PUT '/registry/%s/%d' 'x';\n" % (kind, i) for kind in ('pods', 'nodes') for i in range(60)) + "PUT '/run/leader' 'me';"
subprocess.run(arguments, input=keys, stdout=subprocess.DEVNULL, text=True, env=environment, check=True)


def see(terminal, keys, text, name):
    """Type the keys; then this text must be shown."""
    terminal.type(keys)
    shown = terminal.wait_for(text)
    return TAP.ok(shown is not None, name, 'shown: ' + repr(terminal.raw[-1000:])) and shown


def wait_for_state(state):
    """Wait until the server shows the terminal's session in this state."""
    query = "SELECT state FROM sessions WHERE pid = %d" % backend
    assert claviger.wait_until(lambda: claviger.run(*arguments, '-Atc', query, env=environment)[1] == state + '\n')


terminal = Terminal(arguments, environment)
TAP.ok(terminal.wait_for(PROMPT), 'a prompt', terminal.raw)

# ---- statements ----
see(terminal, "SELECT 'a;\n", "'> ", 'another prompt within a string')
see(terminal, "b', 2;\n", 'a;\\nb', 'a statement ends at a semicolon that is in no string')
terminal.wait_for(PROMPT)
terminal.type('SELECT pg_backend_pid();\n')
backend = int(re.search(r'(?m)^ +(\d+)$', terminal.wait_for('(1 row)'))[1])
terminal.wait_for(PROMPT)
wait_for_state('idle')
see(terminal, ENDLESS + '\n', '\n', 'a query without end')
# the echo comes before the statement is sent, and until then Ctrl-C drops the line
wait_for_state('active')
see(terminal, '\x03', 'ERROR:', 'is cancelled by Ctrl-C')
terminal.wait_for(PROMPT)
see(terminal, 'SELECT (\n\x03', PROMPT, 'a statement that is being typed is dropped by it')
see(terminal, '\\wacth\n', 'did you mean \\watch?', 'an unknown command gives the nearest name')
terminal.wait_for(PROMPT)

# ---- the Tab key ----
see(terminal, 'sel\t', 'select ', 'Tab completes a statement')
see(terminal, 'valu\t', 'value ', 'a column')
see(terminal, 'from ke\t', 'keys ', 'a table')
see(terminal, "where key like '/re\t", '/registry/', 'keys up to the next /')
see(terminal, '\t', "'/registry/nodes/  '/registry/pods/", 'and shows what comes next')
see(terminal, "pods/7\t;\n", '(1 row)', 'and the whole key')
terminal.wait_for(PROMPT)

# ---- passwords ----
see(terminal, "CREATE USER alice PASSWORD 'first secret';\n", 'CREATE ROLE', 'a password in a statement')
see(terminal, '\\password al\t\n', 'New password for alice: ', '\\password asks')
see(terminal, 'second secret\n', 'Enter it again: ', 'twice')
shown = see(terminal, 'second secret\n', 'ALTER ROLE', 'and sends it')
TAP.ok('second secret' not in terminal.raw, 'but does not show it')
terminal.wait_for(PROMPT)
see(terminal, '\x04', '\n', 'Ctrl-D')
TAP.equal(terminal.end(), 0, 'ends the program')

# ---- history ----
history = os.path.join(server.dir, '.clavsql_history')
text = open(history).read()
TAP.ok("SELECT 'a;\\nb', 2;" in text, 'the history has a line for each statement', text)
TAP.ok('secret' not in text, 'and no password')
TAP.equal(os.stat(history).st_mode & 0o777, 0o600, 'and nobody else can read it')
terminal = Terminal(arguments, environment, rows=10)
terminal.wait_for(PROMPT)
see(terminal, '\x1b[A', 'registry/pods/7', 'the next session has it')
see(terminal, '\n', '(1 row)', 'and runs a statement again')
terminal.wait_for(PROMPT)

# ---- words that a newcomer tries ----
see(terminal, 'help\n', 'show help on a statement', 'help lists the commands')
terminal.wait_for(PROMPT)
see(terminal, "SELECT 'a\nquit\n", 'The current statement is incomplete', 'quit within a statement gets a hint')
see(terminal, "';\n", 'a\\nquit', 'and stays a part of it')
terminal.wait_for(PROMPT)
for word in 'exit', ' QUIT; ':
    other = Terminal(arguments, environment)
    other.wait_for(PROMPT)
    other.type(word + '\n')
    TAP.equal(other.end(), 0, '"%s" ends the program' % word)

# ---- the user's editor ----
temporary = os.path.join(server.dir, "a 'temporary' directory")
os.mkdir(temporary)
other = Terminal(arguments, dict(environment, TMPDIR=temporary, VISUAL='', EDITOR="sed -i 's/111/222/; s/fail/&/; /fail/q1'"))
other.wait_for(PROMPT)
see(other, 'SELECT 111 + 1;\n\\e\n', ' 223', '\\e runs the last statement as the editor has changed it')
see(other, '\\e\n', 'unchanged, so nothing was run', 'but no unchanged one')
see(other, 'SELECT 111 +\n\\e\n', 'SELECT 222 +', 'an unfinished statement')
see(other, '5;\n', ' 227', 'stays unfinished')
see(other, "SELECT 111, 'fail';\n\\e\n", 'the editor failed', 'nothing runs after a failure of the editor')
other.wait_for(PROMPT)
see(other, "SELECT 111, 'password';\n\\e\n", 'unchanged', 'the editor gets no statement with a password')
other.wait_for(PROMPT)
TAP.equal(os.listdir(temporary), [], 'no copy of a statement is left')
with open(temporary + '/script.sql', 'w') as file:
    file.write('SELECT 111 + 7; SELECT nothing; SELECT 999 + 2;')
see(other, 'wrong; \\e %s/script.sql\n' % temporary, ' 229', '\\e with a file, also after an error')
other.type('\\q\n')
other.end()
TAP.ok('"nothing"' in other.raw and '1001' not in other.raw, 'which an error ends', other.raw[-500:])

# ---- a lost connection ----
server.stop()
server.start()
see(terminal, 'SELECT 1;\n', 'will reconnect', 'a restart of the server ends the connection')
see(terminal, 'SELECT 12345;\n', '(1 row)', 'and the next statement makes a new one')
terminal.type('\\q\n')
TAP.equal(terminal.end(), 0, '\\q')

# ---- the own password ----
subprocess.run(arguments + ['-qc', "CREATE USER root PASSWORD 'old' IN ROLE root; AUTH ENABLE"], env=environment, check=True)
terminal = Terminal(arguments, dict(environment, CLAVIGER_PASSWORD='old'))
terminal.wait_for(PROMPT)
for keys, shown in ('\\password\n', 'New password'), ('new\n', 'again'), ('new\n', 'ALTER ROLE'):
    terminal.type(keys)
    terminal.wait_for(shown)
see(terminal, 'SELECT 1;\n', '(1 row)', 'after a change of the own password, clavsql logs in with the new one')
terminal.type('\\q\n')
terminal.end()
TAP.equal(server.stop(), 0, 'stops in order')
TAP.done()
