#!/usr/bin/python3
"""The examples of doc/access/console.md, reference/statements.md and
administration/backup.md print what the pages say, and the list of tables is
complete.

--accept writes both into the pages: read the difference.
"""
import difflib
import os
import re
import sys

import claviger
from claviger import Stream, wait_until
from claviger.client import console
from claviger.deployment import document

TAP = claviger.Tap()
BLOCK = re.compile(r'(?<=```console\n)(.*?)(?=```)', re.S)
TABLES = re.compile(
    r'(?<=<!-- generated list of tables -->\n)(.*?)(?=<!-- end -->)', re.S
)
PROMPT = re.compile(r'^claviger=[*!]?# ', re.M)
DESCRIPTIONS = """SELECT c.relname, obj_description(c.oid) FROM pg_class c
    WHERE c.relkind = 'r' AND c.relnamespace = 'public'::regnamespace ORDER BY 1"""


def prepare(server):
    """Two users at work; one of them is refused something."""
    console.set_up(server)
    server.psql(
        """
        CREATE ROLE reader, accounting;
        GRANT READ ON PREFIX '/billing/' TO reader;
        GRANT ALL ON PREFIX '/billing/' TO accounting;
        CREATE USER alice PASSWORD 'alice' IN ROLE reader;
        CREATE USER bob PASSWORD 'bob' IN ROLE accounting;
        CREATE USER billing PASSWORD 'billing' IN ROLE root"""
    )
    billing = claviger.Client(
        server, token=claviger.token_of(server, 'billing', 'billing')
    )
    billing.put(b'/billing/rates', b'1.5')
    billing.range(b'/billing/', range_end=b'/billing0')
    watch = Stream(billing)
    watch.create(key=b'/config/billing')
    alice = claviger.Client(
        server, token=claviger.token_of(server, 'alice', 'alice')
    )
    claviger.error_of(lambda: alice.put(b'/billing/rates', b'0'))
    # the logins had connections of their own
    root = console.Client(server, path=server.socket_path)
    wait_until(lambda: root.value('SELECT count(*) FROM sessions') == '3')
    root.close()
    return billing, alice, watch


def transcripts(server, statements):
    """What psql prints for each of them."""
    script = ''.join('%s\n\\echo @@\n' % statement for statement in statements)
    return console.steady(server.psql(script, host=server.dir)).split('@@\n')[
        :-1
    ]


def check_page(name):
    server = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
    clients = prepare(server)
    page = document.read(name)
    prompts = [
        line
        for block in BLOCK.findall(page)
        for line in block.split('\n')
        if PROMPT.match(line)
    ]
    printed = transcripts(server, [PROMPT.sub('', line) for line in prompts])
    TAP.equal(
        len(printed),
        len(prompts),
        '%s: psql runs all %d examples' % (name, len(prompts)),
    )

    def with_answers(block):
        return ''.join(
            (line + '\n' + printed.pop(0)).rstrip('\n') + '\n'
            for line in block[1].split('\n')
            if PROMPT.match(line)
        )

    fresh = BLOCK.sub(with_answers, page)
    tables = console.Client(server, path=server.socket_path).ask(DESCRIPTIONS)
    fresh = TABLES.sub(
        lambda _: '\n| Table | Description |\n|---|---|\n'
        + ''.join('| `%s` | %s |\n' % tuple(row) for row in tables)
        + '\n',
        fresh,
    )
    if '--accept' in sys.argv:
        with open(os.path.join(claviger.TOP, 'doc', name), 'w') as file:
            file.write(fresh)
    else:
        TAP.ok(
            fresh == page,
            'the examples in doc/%s match the output of psql' % name,
            '\n'.join(
                difflib.unified_diff(
                    page.split('\n'),
                    fresh.split('\n'),
                    name,
                    'psql',
                    lineterm='',
                )
            ),
        )
    del clients
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


check_page('access/console.md')
check_page('reference/console-tables.md')
check_page('reference/statements.md')
check_page('administration/backup.md')
TAP.done()
