#!/usr/bin/python3
"""Drivers for PostgreSQL of other languages at the console: DBD::Pg, JDBC, and
node's pg.

Each runs a program in its own language.  The packages of node come from the npm
registry when the test runs, into the build directory.
"""
import os

import claviger

import consoles
import npm

HERE = os.path.dirname(os.path.abspath(__file__))
TAP = claviger.Tap()
JDBC = '/usr/share/java/postgresql.jar'


def main():
    console = consoles.Console()
    consoles.run_program(
        TAP, console, 'DBD::Pg', ['perl', os.path.join(HERE, 'dbd_pg.pl')], 11
    )
    consoles.run_program(
        TAP,
        console,
        'JDBC',
        [
            'java',
            '-XX:TieredStopAtLevel=1',
            '-cp',
            JDBC,
            os.path.join(HERE, 'JdbcAtConsole.java'),
        ],
        20,
    )
    pg = npm.Package('pg', '8.23.1')
    problem = pg.install()
    if TAP.ok(problem == '', 'npm install pg', problem):
        print('# npm pg ' + pg.version)
        consoles.run_program(
            TAP,
            console,
            'node pg',
            ['node', os.path.join(HERE, 'node_pg.js')],
            7,
            NODE_PATH=pg.modules,
        )
    console.server.kill9()
    TAP.done()


main()
