#!/usr/bin/python3
# build: asan
# access checks
"""What psql prints for the scripts in regress/data/console/sql, in the manner
of PostgreSQL's pg_regress.

Each script has a server of its own, and runs with the simple and with the
extended protocol.  Both must give the text in regress/data/console/expected.
--accept writes that text anew: read the difference.  Other arguments select
scripts by name.
"""
import concurrent.futures
import difflib
import os
import sys

import claviger
from claviger.client import console

TAP = claviger.Tap()
DIRECTORY = os.path.join(claviger.TOP, 'regress', 'data', 'console')
ONLY = [word for word in sys.argv[1:] if word != '--accept']
ACCEPT = '--accept' in sys.argv


def read(*path):
    try:
        with open(os.path.join(DIRECTORY, *path)) as file:
            return file.read()
    except FileNotFoundError:
        return ''


def run(name, is_extended):
    server = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
    console.set_up(server)
    proxy = (
        console.ExtendedProtocol(server.console_port) if is_extended else None
    )
    printed = server.psql(
        read('sql', name + '.sql'), '-a', '-q', port=proxy and proxy.port
    )
    if proxy:
        proxy.close()
    server.kill9()
    return console.steady(printed)


names = ONLY or sorted(
    name[:-4]
    for name in os.listdir(os.path.join(DIRECTORY, 'sql'))
    if name.endswith('.sql')
)
with concurrent.futures.ThreadPoolExecutor(3) as pool:
    runs = [
        (name, protocol, pool.submit(run, name, protocol == 'extended'))
        for name in names
        for protocol in ('simple', 'extended')
    ]
    for name, protocol, printed in runs:
        if ACCEPT and protocol == 'simple':
            with open(
                os.path.join(DIRECTORY, 'expected', name + '.out'), 'w'
            ) as file:
                file.write(printed.result())
        expected = read('expected', name + '.out')
        difference = difflib.unified_diff(
            expected.splitlines(),
            printed.result().splitlines(),
            'expected',
            protocol,
            lineterm='',
        )
        TAP.ok(
            printed.result() == expected,
            '%s.sql prints the expected output with the %s protocol'
            % (name, protocol),
            '\n'.join(difference),
        )
TAP.done()
