"""A server whose console the tests of PostgreSQL's clients share.

Auth is on.  root may do everything.  The user app (password app-secret) may
read what begins with "/app/", and nothing else.
"""

import glob
import os
import subprocess

import claviger

PASSWORD = 'app-secret'
ROOT_PASSWORD = 'root-secret'
# without Debian's wrapper, which looks for servers of its own
PSQL = max(glob.glob('/usr/lib/postgresql/*/bin/psql'), default='psql')
CONTENTS = '''
	CREATE USER root PASSWORD '%s' IN ROLE root;
	CREATE ROLE app;
	GRANT READ ON PREFIX '/app/' TO app;
	CREATE USER app PASSWORD '%s' IN ROLE app, clav_console;
	PUT '/app/a' 'one';
	PUT '/app/b' 'two';
	PUT '/app/c' 'three';
	PUT '/other' 'secret';
	AUTH ENABLE;
''' % (
    ROOT_PASSWORD,
    PASSWORD,
)


class Console:
    def __init__(self, args=()):
        self.port = claviger.free_port()
        self.server = claviger.Server(
            claviger.CHEAP_LOGINS
            + ['--listen-console', 'postgresql://127.0.0.1:%d' % self.port]
            + list(args)
        ).start()
        done = self.psql(CONTENTS, user='root')
        if done.returncode != 0:
            raise RuntimeError(done.stderr)

    def environment(self, user='app'):
        """For libpq, node, and the programs of these tests."""
        return {
            'PGHOST': '127.0.0.1',
            'PGPORT': str(self.port),
            'PGUSER': user,
            'PGDATABASE': 'claviger',
            'PGPASSWORD': PASSWORD if user == 'app' else ROOT_PASSWORD,
            'PGCONNECT_TIMEOUT': str(int(30 * claviger.SLOW)),
            'PGSSLMODE': 'disable',
            'ROOT_PASSWORD': ROOT_PASSWORD,
        }

    def psql(self, script, *options, user='app'):
        """Runs a script, and ends at its first error."""
        return subprocess.run(
            [PSQL, '-X', '-v', 'ON_ERROR_STOP=1'] + list(options),
            input=script,
            capture_output=True,
            text=True,
            env=dict(os.environ, **self.environment(user)),
            timeout=60 * claviger.SLOW,
        )


def run_program(tap, console, name, command, least, **environment):
    """A program in a driver's own language prints a line for each check: "ok
    NAME" or "not ok NAME: why"."""
    env = dict(os.environ, **console.environment(), **environment)
    done = subprocess.run(
        command,
        capture_output=True,
        text=True,
        env=env,
        timeout=120 * claviger.SLOW,
    )
    print(
        *(line for line in done.stdout.split('\n') if line.startswith('#')),
        sep='\n',
    )
    lines = [
        line
        for line in done.stdout.split('\n')
        if line.startswith(('ok ', 'not ok '))
    ]
    for line in lines:
        check, _, why = line.split('ok ', 1)[1].partition(': ')
        tap.ok(line.startswith('ok '), name + ': ' + check, why)
    tap.ok(
        done.returncode == 0 and len(lines) >= least,
        name + ': all of it was run',
        done.stdout + done.stderr,
    )
