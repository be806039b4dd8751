#!/usr/bin/python3
"""Debian's psycopg 3 and psycopg2 at the console."""
import datetime
import decimal
import logging
import os

import psycopg
import psycopg2

import claviger

import consoles

TAP = claviger.Tap()
TABLES = '''SELECT table_name, column_name, data_type FROM information_schema.columns
            WHERE table_schema = 'public' AND table_name = %s ORDER BY ordinal_position'''
COLUMNS = [('lease_keys', 'lease', 'bigint'), ('lease_keys', 'key', 'text')]


def sqlstate(module, call):
    """Of the error; None: there was none."""
    try:
        call()
        return None
    except module.Error as error:
        return error.sqlstate if module is psycopg else error.pgcode


def both(module, s):
    """What the two have in common.  A transaction is open until rollback()."""
    connection = module.connect('')
    cursor = connection.cursor()
    cursor.execute(TABLES, ('lease_keys',))
    TAP.equal(
        cursor.fetchall(),
        COLUMNS,
        s + 'information_schema lists the columns of a table',
    )
    cursor.execute(
        'SELECT key, version FROM keys WHERE key > %s AND version = %s',
        ('/app/a', 1),
    )
    TAP.equal(
        cursor.fetchall(),
        [('/app/b', 1), ('/app/c', 1)],
        s + 'a query with parameters returns the matching rows',
    )
    cursor.execute('SELECT key FROM keys WHERE key = %s', ('/other',))
    TAP.equal(
        cursor.fetchall(),
        [],
        s + 'a query does not return a key that the user may not read',
    )
    TAP.equal(
        sqlstate(module, lambda: cursor.execute('SELECT * FROM nothing')),
        '42P01',
        s + 'an unknown table fails with SQLSTATE 42P01',
    )
    TAP.equal(
        sqlstate(module, lambda: cursor.execute('SELECT 1')),
        '25P02',
        s + 'an error aborts the transaction',
    )
    connection.rollback()
    TAP.equal(
        sqlstate(module, lambda: cursor.execute("PUT '/other' 'x'")),
        '42501',
        s + 'a write without permission fails with SQLSTATE 42501',
    )
    connection.rollback()
    day = datetime.date(2027, 1, 31)
    cursor.execute(
        'SELECT %s + 1, %s - %s, %s / 4, key FROM keys WHERE key = ANY (%s)',
        (
            day,
            day,
            datetime.timedelta(hours=-1.5),
            decimal.Decimal('0.1'),
            [b'/app/a'],
        ),
    )
    TAP.equal(
        cursor.fetchall(),
        [
            (
                datetime.date(2027, 2, 1),
                datetime.datetime(2027, 1, 31, 1, 30),
                decimal.Decimal('0.025'),
                '/app/a',
            )
        ],
        s + 'dates, intervals, decimals and lists of bytes keep their meaning',
    )
    TAP.equal(
        sqlstate(module, lambda: cursor.execute("SET TIME ZONE 'Asia/Tokyo'")),
        '0A000',
        s + 'a time zone other than UTC is refused',
    )
    connection.rollback()
    cursor.execute('SET standard_conforming_strings = 1')
    cursor.execute('SHOW standard_conforming_strings')
    TAP.equal(cursor.fetchall(), [('on',)], s + 'a setting of 1 is shown as on')
    cursor.execute('SELECT since FROM sessions LIMIT 1')
    TAP.ok(
        isinstance(cursor.fetchone()[0], datetime.datetime),
        s + 'a timestamp is returned as a datetime',
    )
    connection.rollback()
    with connection.cursor('some') as named:
        named.itersize = 2
        named.execute('SELECT key FROM keys')
        TAP.equal(
            [row[0] for row in named],
            ['/app/a', '/app/b', '/app/c'],
            s + 'a server-side cursor returns all rows',
        )
    connection.close()


def only_3():
    s = 'psycopg 3: '
    with psycopg.connect('', autocommit=True) as connection:
        for _ in range(7):  # from the sixth on the statement has a name
            rows = connection.execute(
                'SELECT key, version, version = 1, 1.5::float8, NULL::text FROM keys WHERE key = %s',
                ('/app/a',),
                binary=True,
            ).fetchall()
        TAP.equal(
            rows,
            [('/app/a', 1, True, 1.5, None)],
            s + 'a prepared statement returns results in binary format',
        )
        row = connection.execute(
            "SELECT ARRAY['a', NULL, 'b c'], now(), '\\x00ff'::bytea",
            binary=True,
        ).fetchone()
        TAP.ok(
            row[0] == ['a', None, 'b c']
            and row[1].tzinfo is not None
            and row[2] == b'\0\xff',
            s + 'arrays, timestamps and bytea are returned in binary format',
            repr(row),
        )
        with connection.pipeline():
            cursors = [
                connection.execute(
                    'SELECT value FROM keys WHERE key = %s', (key,)
                )
                for key in ('/app/a', '/app/b')
            ]
        TAP.equal(
            [c.fetchone()[0] for c in cursors],
            ['one', 'two'],
            s + 'each query of a pipeline returns its own result',
        )

        # it warns if the error comes before the end of the pipeline
        logging.getLogger('psycopg').setLevel(logging.ERROR)

        def fail_in_pipeline():
            with connection.pipeline():
                connection.execute('SELECT * FROM nothing')
                connection.execute('SELECT 1')

        TAP.equal(
            sqlstate(psycopg, fail_in_pipeline),
            '42P01',
            s + 'an error in a pipeline is reported with its SQLSTATE',
        )
        TAP.equal(
            connection.execute('SELECT 1').fetchone(),
            (1,),
            s + 'the connection is usable after an error in a pipeline',
        )
        with connection.cursor().copy(
            'COPY (SELECT key, value FROM keys) TO STDOUT'
        ) as copy:
            TAP.equal(
                list(copy.rows()),
                [('/app/a', 'one'), ('/app/b', 'two'), ('/app/c', 'three')],
                s + 'COPY TO STDOUT returns all rows',
            )
        info = psycopg.types.TypeInfo.fetch(connection, 'text')
        TAP.equal(
            (info.oid, info.array_oid),
            (25, 1009),
            s + 'TypeInfo.fetch finds the OIDs of text',
        )
    with psycopg.connect('') as connection:
        connection.execute('SELECT 1')
        TAP.equal(
            psycopg.types.TypeInfo.fetch(connection, 'hstore'),
            None,
            s
            + 'TypeInfo.fetch of an unknown type returns None in a transaction, as SQLAlchemy needs',
        )

        def write_nested():
            with connection.transaction():
                connection.execute("PUT '/other' 'x'")

        TAP.equal(
            (
                sqlstate(psycopg, write_nested),
                connection.execute('SELECT 1').fetchone(),
            ),
            ('42501', (1,)),
            s + 'a transaction continues after a denied write in a nested one',
        )


def main():
    print(
        '# psycopg %s, psycopg2 %s'
        % (psycopg.__version__, psycopg2.__version__)
    )
    console = consoles.Console()
    os.environ.update(console.environment())
    both(psycopg, 'psycopg 3: ')
    both(psycopg2, 'psycopg2: ')
    only_3()
    console.server.kill9()
    TAP.done()


main()
