#!/usr/bin/python3
"""The console with a hostile client: objects that are freed in any order, text
that tries to become SQL, and statements that need too much memory or never
pause."""
import os
import signal
import struct

import claviger
from claviger import wait_until
from claviger.client import console

TAP = claviger.Tap()
LIMIT_KB = 128 * 1024
MEGABYTE = b'x' * 1000000
SYNC = (b'S', b'')


def parse(text, name=b''):
    return b'P', b'%s\0%s\0\0\0' % (name, text.encode())


def bind(*values, name=b''):
    return (
        b'B',
        b'\0%s\0\0\0' % name
        + struct.pack('!H', len(values))
        + b''.join(struct.pack('!I', len(value)) + value for value in values)
        + b'\0\0',
    )


def run(text, *values):
    return parse(text), bind(*values), (b'E', 5 * b'\0')


def columns(n, text):
    """A query with n columns; # stands for the number of the column."""
    return 'SELECT ' + ', '.join(text.replace('#', str(i)) for i in range(n))


def exchange(client, *messages):
    """The first bytes of the answers by type; or the SQLSTATE; or 'closed'."""
    try:
        for message in messages + (SYNC,):
            client.send_message(*message)
        return {kind: body[:100] for kind, body in client.read_messages()}
    except console.Refused as refused:
        return refused.code
    except OSError:
        return 'closed'


def status_of(pid, field):
    with open('/proc/%d/status' % pid) as file:
        return next(
            line.split()[1] for line in file if line.startswith(field + ':')
        )


def has_ended(pid):
    try:
        return status_of(pid, 'State') == 'Z'
    except OSError:
        return True


def test_fetch_outlives_its_cursor(server):
    client = console.Client(server)
    client.ask('BEGIN; DECLARE c CURSOR FOR SELECT 1 AS first')
    exchange(client, parse('FETCH 1 FROM c', b'f'))
    described = exchange(client, (b'D', b'Sf\0'))
    client.ask('CLOSE c')
    # these statements use the memory that the cursor had
    exchange(
        client,
        *(
            parse("PUT 'k' '%s'" % (size * 'x'), b'%d' % size)
            for size in range(100, 5000, 100)
        ),
    )
    TAP.equal(
        exchange(client, (b'D', b'Sf\0')),
        described,
        'a prepared FETCH keeps its columns after CLOSE',
    )
    client.close()

    for query, expected in (
        ('2 AS first', b'FETCH 1\0'),
        ('1 AS first, 2, 3', '0A000'),
        ("'a' AS first", '0A000'),
    ):
        client = console.Client(server)
        client.ask('BEGIN; DECLARE c CURSOR FOR SELECT 1 AS first')
        exchange(client, parse('FETCH 1 FROM c', b'f'))
        client.ask('CLOSE c; DECLARE c CURSOR FOR SELECT ' + query)
        answer = exchange(client, bind(name=b'f'), (b'E', 5 * b'\0'))
        TAP.equal(
            answer[b'C'] if isinstance(answer, dict) else answer,
            expected,
            'a prepared FETCH runs on a redeclared cursor only if the columns match: SELECT '
            + query,
        )
        client.close()


def test_cancelled_fetch(server):
    client = console.Client(server)
    client.ask(
        'BEGIN; DECLARE c CURSOR FOR WITH RECURSIVE t(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM t) '
        'SELECT count(*) FROM t; SET statement_timeout = 50'
    )
    TAP.equal(
        client.error('FETCH 1 FROM c'),
        '57014',
        'statement_timeout cancels a FETCH while its query is paused',
    )
    TAP.equal(
        exchange(client, parse('SELECT 1')),
        '25P02',
        'Parse is rejected in a failed transaction',
    )
    TAP.equal(
        exchange(client, (b'D', b'Pc\0')),
        '34000',
        'a cursor is closed after its FETCH is canceled',
    )
    client.close()


def test_text_stays_text(server):
    client = console.Client(server)
    TAP.equal(
        client.ask("SELECT -'-1'::int, '\nsqlite_version() --'"),
        [['1', '\nsqlite_version() --']],
        'a negated negative constant does not start an SQL comment',
    )
    client.close()


def test_memory(server):
    """The sizes are about three times the limit, and no larger, so that a
    failure does not harm the machine."""
    for what, expected, messages in (
        (
            'a query that repeats one parameter in many columns',
            '54000',
            run(columns(400, '$1'), MEGABYTE),
        ),
        (
            'a query with large function results',
            '53200',
            run(columns(400, 'concat($1, #)'), MEGABYTE),
        ),
        (
            'a query with large aggregates',
            'closed',
            run(
                columns(
                    40, 'cardinality(array_agg($1::text) FILTER (WHERE i > -#))'
                )
                + ' FROM generate_series(1, 10) g(i)',
                MEGABYTE,
            ),
        ),
        (
            'a query with many compiled patterns',
            'closed',
            run(
                columns(
                    1500, ' OR '.join("i ~ '(%sx){1500}#'" % c for c in 'abcde')
                )
                + " FROM unnest(ARRAY['1', '2']) g(i)"
            ),
        ),
    ):
        if expected == 'closed' and claviger.SANITIZER:
            TAP.skip(what + ': a build with a sanitizer has no memory limit')
            continue
        client = console.Client(server)
        client.ask('SELECT 1')
        before = int(status_of(client.pid, 'VmHWM'))
        logged = os.path.getsize(server.log)
        answer = exchange(client, *messages)
        # If a search, and not the next pattern, is the first to get no memory,
        # only the query fails.
        if (expected, answer) == ('closed', '54001'):
            used = int(status_of(client.pid, 'VmHWM')) - before
            TAP.ok(
                abs(used - LIMIT_KB) < LIMIT_KB / 50,
                what + ' is stopped at the memory limit',
                '%d kB' % used,
            )
            client.close()
            continue
        TAP.equal(
            answer if isinstance(answer, str) else 'done',
            expected,
            what + ' is stopped at the memory limit',
        )
        if answer == 'closed':
            TAP.ok(
                wait_until(
                    lambda: 'out of memory' in open(server.log).read()[logged:]
                ),
                'the log reports that the backend ran out of memory',
            )
        elif TAP.requires(
            not claviger.SANITIZER,
            'memory cannot be measured under a sanitizer',
        ):
            used = int(status_of(client.pid, 'VmHWM')) - before
            TAP.ok(
                used < LIMIT_KB,
                "the backend's peak memory stays below the limit",
                '%d kB' % used,
            )
        client.close()

    client = console.Client(server)
    TAP.ok(
        b'D' in exchange(client, *run(columns(16, '$1'), MEGABYTE)),
        'a row of 16 MB is within the memory limit',
    )
    client.close()


def test_statement_without_a_pause(server):
    """SQLite counts 15 million characters 1600 times without a loop, and so
    without a call of the progress handler."""
    client = console.Client(server, statement_timeout='100ms')
    text = columns(
        1600, 'length(t)'
    ) + " FROM (SELECT replace($1, 'x', '%s') AS t OFFSET 0) l" % (15 * 'x')
    # on a busy machine, the timeout may cancel the statement before it begins
    # to count
    answer = wait_until(
        lambda: (found := exchange(client, *run(text, MEGABYTE))) != '57014'
        and found
    )
    TAP.equal(
        answer,
        'closed',
        'a backend is terminated if its statement cannot be canceled',
    )
    TAP.ok(
        wait_until(
            lambda: 'backend %d was terminated because its statement used the CPU'
            % client.pid
            in open(server.log).read()
        ),
        'the log reports that the backend was terminated for using the CPU without a pause',
    )
    client.close()


def test_kill_of_a_stuck_session(server):
    root, stuck = console.Client(server), console.Client(server)
    os.kill(stuck.pid, signal.SIGSTOP)
    TAP.equal(
        root.error('KILL SESSION %d' % stuck.pid),
        None,
        'KILL SESSION succeeds for a process that handles no signals',
    )
    TAP.ok(
        has_ended(stuck.pid),
        'a stuck backend has exited when KILL SESSION returns',
    )
    for client in (root, stuck):
        client.close()


server = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
test_fetch_outlives_its_cursor(server)
test_cancelled_fetch(server)
test_text_stays_text(server)
test_memory(server)
test_kill_of_a_stuck_session(server)
test_statement_without_a_pause(server)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
