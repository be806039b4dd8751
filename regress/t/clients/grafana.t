#!/usr/bin/python3
"""Runs each query of contrib/grafana's dashboard as Grafana sends it.

Grafana replaces its macros and sends the rest in the simple protocol.  The user
has the permissions that the README of the dashboard gives.
"""
import json
import os

import psycopg

import claviger
from claviger.client import grafana

import consoles

TAP = claviger.Tap()
DASHBOARD = os.path.join(claviger.TOP, 'contrib', 'grafana', 'dashboard.json')
# what may have no rows here
EMPTY = ('Alarms',)


def run(connection, target):
    """(names of the columns, rows)"""
    sql = grafana.replace_macros(target['rawSql'])
    if '$' in sql:
        raise ValueError('unknown macro: ' + sql)
    cursor = connection.execute(sql)
    return [column.name for column in cursor.description], cursor.fetchall()


def check(connection, panel):
    for target in panel['targets']:
        name = 'the query of the panel %s (%s) returns usable rows' % (
            panel['title'],
            panel['type'],
        )
        try:
            columns, rows = run(connection, target)
        except (psycopg.Error, ValueError) as error:
            TAP.ok(False, name, str(error))
            continue
        is_series = target['format'] == 'time_series'
        # Grafana needs these names, sorted by time
        TAP.ok(
            (rows or panel['title'] in EMPTY)
            and (
                not is_series
                or columns == ['time', 'metric', 'value']
                and [r[0] for r in rows] == sorted(r[0] for r in rows)
            ),
            name,
            '%r\n%r' % (columns, rows[:5]),
        )


def main():
    console = consoles.Console()
    done = console.psql(
        "CREATE USER grafana PASSWORD 'secret' IN ROLE clav_console, clav_status",
        user='root',
    )
    TAP.ok(
        done.returncode == 0,
        'the Grafana user of the README can be created',
        done.stderr,
    )
    for _ in range(3):
        console.psql("PUT '/other' 'x'")
    with open(DASHBOARD) as file:
        dashboard = json.load(file)
    environment = console.environment()
    with psycopg.connect(
        host=environment['PGHOST'],
        port=environment['PGPORT'],
        user='grafana',
        password='secret',
        dbname='claviger',
        sslmode='disable',
        autocommit=True,
    ) as connection:
        calls = lambda: connection.execute(
            "SELECT sum(failed) FROM call_history WHERE method = 'Put'"
        ).fetchone()[0]
        TAP.equal(
            claviger.wait_until(calls),
            3,
            'the admin worker keeps the history of calls',
        )
        for panel in dashboard['panels']:
            check(connection, panel)
        TAP.equal(
            connection.execute('SELECT key FROM keys').fetchall(),
            [],
            'the Grafana user sees no keys',
        )
    console.server.kill9()
    TAP.done()


main()
