#!/usr/bin/python3
"""clavsql in scripts: how answers look, exit statuses, where it connects.  The
examples of doc/reference/clavsql.md do what the page says."""
import json
import os
import re
import subprocess

import claviger
from claviger.deployment import document

TAP = claviger.Tap()
CLAVSQL = claviger.program('clavsql')
EVIL_KEY = '/evil/\x1b]0;title\x07\u202e'


def run(*args, stdin='', env=None, server=None):
    """(status, stdout, stderr)"""
    environment = dict(
        os.environ,
        HOME=server.dir if server else '/nowhere',
        CLAVIGER_DATA_DIR=server.data if server else '',
    )
    environment.update(env or {})
    done = subprocess.run(
        [CLAVSQL, *args],
        input=stdin,
        capture_output=True,
        text=True,
        env=environment,
        timeout=60 * claviger.SLOW,
    )
    return done.returncode, done.stdout, done.stderr


server = claviger.Server(claviger.CHEAP_LOGINS).start()


def sql(*args, **more):
    return run(*args, server=server, **more)


# ---- several ways to give statements ----
TAP.equal(
    sql('-c', "PUT '/a' 'it''s;'", '-c', "PUT '/b' 'x'; PUT '/c' '2'")[0],
    0,
    'clavsql accepts several -c options, and several statements in one of them',
)
TAP.equal(
    sql('-At', stdin="SELECT value -- ;\nFROM keys\nWHERE key = '/a';"),
    (0, "it's;\n", ''),
    'clavsql reads statements from standard input',
)
script = os.path.join(server.dir, 'script.sql')
with open(script, 'w') as file:
    file.write(
        "PUT '/d' '4';\n\n-- a comment\nSELECT nothing\nFROM keys;\nPUT '/e' '5';\n"
    )
status, out, error = sql('-f', script)
TAP.equal(status, 1, 'clavsql exits with status 1 if a statement fails')
TAP.ok(
    error.startswith(script + ':4: ERROR:') and 'nothing' in error,
    'an error in a script is reported with its file and line',
    error,
)
TAP.equal(
    sql('-At', '-c', "SELECT key FROM keys WHERE key >= '/d'"),
    (0, '/d\n', ''),
    'a script stops at its first error',
)
TAP.equal(
    sql('-k', '-f', script)[0],
    1,
    'with --keep-going, clavsql still exits with status 1 after an error',
)
TAP.equal(
    sql('-At', '-c', "SELECT key FROM keys WHERE key >= '/d'"),
    (0, '/d\n/e\n', ''),
    'with --keep-going, the statements after an error are run',
)

# ---- how answers look ----
TAP.equal(
    sql('-q', '-A', '-c', "PUT '/e' '5'", '-c', 'SELECT 1 AS n'),
    (0, 'n\n1\n(1 row)\n', ''),
    '-q suppresses command tags but not rows',
)
query = "SELECT key, version, lease = 0 AS free FROM keys WHERE key < '/c'"
TAP.equal(
    sql('-c', query)[1],
    ' key | version | free\n-----+---------+------\n /a  |       1 | t\n /b  |       1 | t\n(2 rows)\n\n',
    'rows are printed as an aligned table by default',
)
TAP.equal(
    json.loads(sql('--json', '-c', query)[1]),
    [
        {'key': '/a', 'version': 1, 'free': True},
        {'key': '/b', 'version': 1, 'free': True},
    ],
    '--json prints the rows as an array of objects',
)
TAP.equal(
    sql('--csv', '-c', query)[1],
    'key,version,free\n/a,1,t\n/b,1,t\n',
    '--csv prints the rows as CSV with a header',
)
TAP.equal(
    sql('-x', '-t', '-c', query + ' LIMIT 1')[1],
    'key     | /a\nversion | 1\nfree    | t\n',
    '-x prints each column on a line of its own',
)
output = os.path.join(server.dir, 'output')
TAP.equal(
    (sql('-At', '-o', output, '-c', query)[1], open(output).read()),
    ('', '/a|1|t\n/b|1|t\n'),
    '-o writes the output to a file instead of standard output',
)

# ---- a key that would harm a terminal ----
sql('-f', '-', stdin="PUT '%s' 'x';" % EVIL_KEY)
query = "SELECT key FROM keys WHERE key LIKE '/evil/%'"
TAP.ok(
    r"E'/evil/\x1b]0;title\x07\xe2\x80\xae'" in sql('-c', query)[1],
    'control characters in keys are escaped',
    sql('-c', query),
)
TAP.ok(
    r'/evil/\x1b]0;title\x07\u202e'
    in sql('-c', query.replace('key', 'key AS value', 1))[1],
    'control characters in values are escaped',
)
TAP.equal(
    json.loads(sql('--json', '-c', query)[1]),
    [{'key': EVIL_KEY}],
    'JSON output preserves the control characters of a key',
)

# ---- wrong usage, and no server ----
TAP.equal(
    [sql('--wrong')[0], sql('-c')[0], sql('words')[0]],
    [3, 3, 3],
    'clavsql exits with status 3 on a usage error',
)
status, out, error = run('-D', server.dir, '-c', 'SELECT 1')
TAP.ok(
    status == 2 and 'no server is listening' in error,
    'clavsql exits with status 2 if no server runs in the data directory',
    error,
)
status, out, error = run(
    '-h', '127.0.0.1', '-p', str(claviger.free_port()), '-c', 'SELECT 1'
)
TAP.equal(
    status, 2, 'clavsql exits with status 2 if no server listens at the address'
)

# ---- with authentication ----
TAP.equal(
    sql(
        '-U',
        'root',
        '-c',
        "CREATE USER root PASSWORD 'secret'",
        '-c',
        'CREATE ROLE root',
        '-c',
        'GRANT root TO root',
        '-c',
        'AUTH ENABLE',
    )[0],
    0,
    'clavsql can create root and enable authentication',
)
status, out, error = sql('-w', '-U', 'alice', '-c', 'SELECT 1')
TAP.ok(
    status == 2 and 'CLAVIGER_PASSWORD' in error and 'for the user "' in error,
    'without a password, clavsql exits with status 2 and prints a hint',
    error,
)
TAP.equal(
    sql(
        '-U',
        'root',
        '-At',
        '-c',
        'SELECT current_user',
        env={'CLAVIGER_PASSWORD': 'secret'},
    ),
    (0, 'root\n', ''),
    'clavsql reads the password from CLAVIGER_PASSWORD',
)
TAP.equal(
    sql(
        '-U',
        'root',
        '-c',
        '\\! echo "[$CLAVIGER_PASSWORD]"',
        env={'CLAVIGER_PASSWORD': 'secret'},
    )[1],
    '[]\n',
    'programs that clavsql starts do not inherit CLAVIGER_PASSWORD',
)
password = os.path.join(server.dir, 'password')
with open(password, 'w') as file:
    file.write('secret\n')
TAP.equal(
    sql(
        '-U',
        'root',
        '--password-file',
        password,
        '-At',
        '-c',
        'SELECT current_user',
    ),
    (0, 'root\n', ''),
    'clavsql reads the password from --password-file',
)
TAP.equal(
    run(
        'postgresql://root:secret@/?host=' + server.data,
        '-At',
        '-c',
        'SELECT current_user',
        env={'CLAVIGER_USER': 'alice', 'CLAVIGER_PASSWORD': 'wrong'},
    ),
    (0, 'root\n', ''),
    'credentials in a URI take precedence over the environment',
)
TAP.equal(
    sql(
        '-w', '-U', 'root', '-c', 'SELECT 1', env={'CLAVIGER_PASSWORD': 'wrong'}
    )[0],
    2,
    'clavsql exits with status 2 if the password is wrong',
)

# ---- the examples of the page ----
sql(
    '-U',
    'root',
    '-c',
    'DELETE ALL KEYS',
    '-c',
    "PUT '/app/color' 'blue'",
    '-c',
    "PUT '/app/size' '4'",
    '-c',
    "PUT '/app/size' '5'",
    env={'CLAVIGER_PASSWORD': 'secret'},
)
commands = document.examples(
    document.read('reference/clavsql.md').replace(
        '/var/lib/claviger', server.data
    )
)
TAP.ok(
    len(commands) > 10,
    'doc/reference/clavsql.md contains more than 10 examples (%d)'
    % len(commands),
)
document.Shell(
    HOME=server.dir, CLAVIGER_USER='root', CLAVIGER_PASSWORD='secret'
).check_examples(TAP, commands)

# ---- what \h teaches is what the server understands ----
as_root = {'CLAVIGER_USER': 'root', 'CLAVIGER_PASSWORD': 'secret'}
names = re.findall(
    r'^  ([A-Z][A-Z ]*[A-Z])  ', sql('-c', '\\h', env=as_root)[1], re.M
)
pages = sql(
    *[word for name in names for word in ('-c', '\\h ' + name)], env=as_root
)[1]
examples_of_help = re.findall(r'Example:\n    (.*)', pages)
errors = sql(
    '-k',
    *[word for example in examples_of_help for word in ('-c', example)],
    env=as_root,
)[2]
TAP.ok(
    len(examples_of_help) > 20
    and not re.search('syntax error|not supported', errors),
    "the server can parse the help's examples for %d statements" % len(names),
    errors,
)
headings = ' '.join(
    re.findall(r'(?m)^### .*', document.read('reference/statements.md'))
)
TAP.equal(
    [name for name in names if '### ' + name not in headings],
    [],
    'each statement in the help has an entry in doc/reference/statements.md',
)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')

# ---- over TCP with TLS ----
server = claviger.Server(scheme='https')
ca = claviger.make_certificates(server.dir, 'app')
port = claviger.free_port()
path = lambda name: os.path.join(server.dir, name)
server.args += [
    '--cert-file',
    path('server.crt'),
    '--key-file',
    path('server.key'),
    '--trusted-ca-file',
    ca,
    '--listen-console',
    'postgresql://127.0.0.1:%d' % port,
]
os.chmod(path('app.key'), 0o600)
server.start()
address = [
    '-h',
    '127.0.0.1',
    '-p',
    str(port),
    '-U',
    'app',
    '--cert',
    path('app.crt'),
    '--key',
    path('app.key'),
    '--sslmode',
    'verify-full',
    '--cacert',
    ca,
]
status, out, error = run(*address, '-c', '\\conninfo')
TAP.ok(
    'TLSv1.3' in out,
    'clavsql connects with TLS 1.3 in the mode verify-full',
    out + error,
)
TAP.equal(
    run(*address[:-1], path('app.crt'), '-c', 'SELECT 1')[0],
    2,
    "clavsql exits with status 2 if the server's CA is not trusted",
)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
