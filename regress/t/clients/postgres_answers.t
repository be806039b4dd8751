#!/usr/bin/python3
# check-long: run SCALE=50
"""The console answers a query as a real PostgreSQL does, or refuses it.

PostgreSQL gets copies of some of the console's tables, and both get the same
generated queries (sqlgen.py).  Rows, and the names and types of columns, must
be the same, apart from the cases under "Differences from PostgreSQL" in
doc/access/console.md.  SEED chooses other queries.
"""
import collections
import contextlib
import decimal
import glob
import os
import pwd
import random
import re
import shutil
import signal
import subprocess
import tempfile
import types

import claviger
from claviger.client import console

import sqlgen

TAP = claviger.Tap()
BIN = max(glob.glob('/usr/lib/postgresql/*/bin'), default='')
TABLES = ('keys', 'history', 'users', 'memberships', 'permissions', 'roles')
CONTENTS = r"""
    CREATE ROLE r1, r2, "123", "a b";
    GRANT READ ON PREFIX '/pay/' TO r1;
    GRANT ALL ON KEY '/shop/x_1' TO r1, r2;
    CREATE USER alice NOLOGIN IN ROLE r1, "123";
    CREATE USER "Bob" PASSWORD 'bob' IN ROLE r2, "a b";
    CREATE USER carol NOLOGIN;
    GRANT r2 TO alice UNTIL '2999-01-31 12:00';
    PUT '/pay/a' '10'; PUT '/pay/b' ''; PUT '/Pay/c' 'äÖ€'; PUT '/pay/a' '2.50';
    PUT '/shop/x_1' 'true'; PUT '/shop/xy1' '2027-01-04'; PUT 'a' 'a,b';
    DELETE '/pay/b'; PUT 'a' '7'"""

TEXT, FLOAT, NUMERIC, TIMESTAMPTZ, INTERVAL = 25, 701, 1700, 1184, 1186
# for each oid: PostgreSQL's name and that of sqlgen.py
COLUMN_TYPES = {
    16: ('boolean', 'bool'),
    20: ('bigint', 'int'),
    TEXT: ('text', 'text'),
    1009: ('text[]', 'array'),
    TIMESTAMPTZ: ('timestamptz', 'time'),
}
# the types for which the console names another: interval, varchar and arrays
SHOWN = {INTERVAL: FLOAT, 1043: TEXT} | dict.fromkeys(
    (1000, 1001, 1005, 1007, 1015, 1016, 1115, 1182, 1185), 1009
)
# what may leave out a part of a query: rows that are not read, and conditions
MAY_SKIP = re.compile(
    r'\bt\d|\b(CASE|coalesce|AND|OR|IN|ANY|ALL|EXISTS|LIMIT|WITH)\b'
)
# PostgreSQL cannot choose a collation or type, although each gives one result
EVIDENT = re.compile(
    r'^42P21|pg_size_pretty\(\w+\) is not unique'
    r'|text\[\].* character varying\[\]|character varying\[\].* text\[\]'
)
# PostgreSQL's right() overflows when it negates the smallest integer
CORRECTIONS = """
    SET search_path = public, pg_catalog;
    CREATE FUNCTION "right"(text, integer) RETURNS text IMMUTABLE STRICT
        RETURN pg_catalog.right($1, greatest($2, -2147483647))"""
# what may keep either of two equal values, or put either first
MAY_CHOOSE = re.compile(
    r'(SELECT |\()DISTINCT|UNION|EXCEPT|INTERSECT| BY |\b(min|max)\('
)


@contextlib.contextmanager
def postgres():
    """A client of a new PostgreSQL, which does not run as root."""
    user = pwd.getpwnam('postgres') if os.getuid() == 0 else None
    how = dict(user=user.pw_uid, group=user.pw_gid) if user else {}
    place = tempfile.mkdtemp(prefix='claviger-postgres-')
    port = claviger.free_port()
    os.chown(place, *(how.values() or (-1, -1)))
    how.update(cwd=place, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    options = '-N -A trust -U root -E UTF8 --locale=C data'.split()
    subprocess.run([BIN + '/initdb'] + options, check=True, **how)
    subprocess.run(
        [BIN + '/postgres', '--single', '-D', 'data', 'postgres'],
        input=b'CREATE DATABASE claviger',
        check=True,
        **how,
    )
    options = '-D data -h 127.0.0.1 --timezone=UTC --jit=off -F -k'.split()
    process = subprocess.Popen(
        [BIN + '/postgres'] + options + [place, '-p', str(port)], **how
    )
    try:
        claviger.wait_until(
            lambda: subprocess.run(
                [BIN + '/pg_isready', '-qh', '127.0.0.1', '-p', str(port)]
            ).returncode
            == 0
        )
        yield console.Client(types.SimpleNamespace(console_port=port))
    finally:
        process.send_signal(signal.SIGQUIT)
        process.wait()
        shutil.rmtree(place)


def copy_tables(ours, theirs):
    """Returns the tables as sqlgen.py wants them."""
    tables = {}
    for table in TABLES:
        rows = ours.ask('TABLE ' + table)
        columns = [(name, *COLUMN_TYPES[oid]) for name, oid in ours.columns]
        theirs.ask(
            'CREATE TABLE %s (%s)'
            % (table, ', '.join('"%s" %s' % c[:2] for c in columns))
        )
        for row in rows:
            values = ('NULL' if v is None else '$$%s$$' % v for v in row)
            theirs.ask(
                'INSERT INTO %s VALUES (%s)' % (table, ', '.join(values))
            )
        # each query changes users.last_used
        tables[table] = [c[::2] for c in columns if c[0] != 'last_used']
    return tables


def seconds_of(interval):
    """Of PostgreSQL's text, with a month of 30 days and a year of 365.25"""
    days = {'year': 365.25, 'mon': 30, 'day': 1}
    total = sum(
        decimal.Decimal(int(number) * days[unit] * 86400)
        for number, unit in re.findall(r'([-+]?\d+) (year|mon|day)', interval)
    )
    for sign, h, m, s in re.findall(r'(-?)(\d+):(\d+):([\d.]+)', interval):
        clock = int(h) * 3600 + int(m) * 60 + decimal.Decimal(s)
        total += -clock if sign else clock
    return total


def answer(client, query):
    """The columns and rows, or the error."""
    try:
        rows = client.ask(query)
        return client.columns, rows
    except console.Refused as refused:
        return refused
    except OSError:
        print('# no answer to: %r' % query)
        raise


def spelled_alike(result, oids, is_ours, is_ordered, by_value):
    """The answer without the differences of form that the manual lists.  oids:
    PostgreSQL's types.  by_value: 1.5 counts as 1.50, and 0 as -0."""

    def cell(text, oid):
        if text is None:
            return None
        if oid == INTERVAL:
            return '%.15g' % float(text if is_ours else seconds_of(text))
        if oid == TIMESTAMPTZ:
            return re.sub(r'\.0+\+|(\.\d*?)0+\+', r'\1+', text)
        if oid in (NUMERIC, FLOAT) and by_value:
            return str(decimal.Decimal(text).as_integer_ratio())
        return repr(float(text)) if oid == FLOAT else text

    columns, rows = result
    rows = [[cell(*pair) for pair in zip(row, oids)] for row in rows]
    return (
        [(name, SHOWN.get(oid, oid)) for name, oid in columns],
        rows if is_ordered else sorted(rows, key=repr),
    )


def groups_by_joined_column(query, error):
    """If USING has to cast its column, PostgreSQL does not see in a subquery
    that the query is grouped by that column."""
    column = re.search(r'subquery uses ungrouped column "\w+\.(\w+)"', error)
    return column and re.search(
        r'USING \({0}\).* GROUP BY ([\w.]+, )*{0}\b'.format(column[1]), query
    )


def judge(query, is_ordered, got, right):
    """The outcome for the console's answer and PostgreSQL's."""
    is_wrong = isinstance(right, console.Refused)
    if isinstance(got, console.Refused):
        if got.code == 'XX000':
            return 'different'
        return 'refused by both' if is_wrong else 'refused'
    if is_wrong:
        # PostgreSQL gives no position for an error at run time.
        if not right.position and MAY_SKIP.search(query):
            if right.code.startswith(('21', '22', '0A')):
                return 'listed'
        if groups_by_joined_column(query, str(right)):
            return 'grouped'
        return 'listed' if EVIDENT.search(str(right)) else 'different'

    def is_alike(by_value):
        oids = [oid for _, oid in right[0]]
        ours = spelled_alike(got, oids, True, is_ordered, by_value)
        return ours == spelled_alike(right, oids, False, is_ordered, by_value)

    if is_alike(False):
        return 'same'
    return (
        'listed' if MAY_CHOOSE.search(query) and is_alike(True) else 'different'
    )


def search(ours, theirs, tables, n):
    """Ask n queries, and count what happens."""
    generator = sqlgen.Generator(random.Random(claviger.SEED), tables)
    found = types.SimpleNamespace(
        outcomes=collections.Counter(),
        refusals=collections.Counter(),  # of the console alone, by their text
        raised=collections.Counter(),  # by PostgreSQL at run time, by SQLSTATE
        skipped=collections.Counter(),  # of these, answered by the console
        differences=[],
    )
    for _ in range(n):
        query, is_ordered = generator.statement()
        got, right = answer(ours, query), answer(theirs, query)
        outcome = judge(query, is_ordered, got, right)
        found.outcomes[outcome] += 1
        if outcome == 'different':
            found.differences.append(
                '%s\n  console:    %.400s\n  PostgreSQL: %.400s'
                % (query, got, right)
            )
        elif outcome == 'refused':
            found.refusals[('%s %s' % (got, got.detail)).strip()] += 1
        elif isinstance(right, console.Refused) and not right.position:
            found.raised[right.code] += 1
            found.skipped[right.code] += outcome == 'listed'
    return found


def main():
    server = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
    console.set_up(server)
    ours = console.Client(server, path=server.socket_path)
    ours.ask(CONTENTS)
    with postgres() as theirs:
        print('# ' + theirs.value('SELECT version()'))
        theirs.ask(CORRECTIONS)
        tables = copy_tables(ours, theirs)
        found = search(ours, theirs, tables, claviger.scaled(20000))
        counts = found.outcomes
        print('# %s' % dict(counts))
        for reason, count in found.refusals.most_common(20):
            print('# refused %d times: %s' % (count, reason))
        TAP.ok(
            not found.differences,
            'no query has another answer than from PostgreSQL',
            '\n'.join(sorted(found.differences, key=len)[:25]),
        )
        # A check that the console lacks would look like a value that it skips.
        TAP.is_empty(
            [
                '%s: %d of %d' % (code, found.skipped[code], n)
                for code, n in found.raised.items()
                if n >= 20 and found.skipped[code] > n / 3 and code != '42P21'
            ],
            'each kind of error at run time is usually raised by both',
        )
        share = counts['same'] / (counts['same'] + counts['refused'])
        TAP.ok(
            share > 0.85,
            'most of what PostgreSQL answers is answered',
            '%.1f%%' % (100 * share),
        )
        TAP.ok(
            counts['listed'] < counts['same'] / 20
            # a missing check would look like this case, so it must be very rare
            and counts['grouped'] <= 1 + counts['same'] / 50000,
            'few queries need the list of differences',
        )

        theirs.ask("UPDATE keys SET at = at + '1 ms'")
        TAP.ok(
            search(ours, theirs, tables, 3000).differences,
            'a copy whose times are a millisecond late is noticed',
        )
    TAP.done()


main()
