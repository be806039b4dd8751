#!/usr/bin/python3
"""Each attribute of authattrlist.h that a statement can set has an effect, is
shown and documented, and is never lost.

A new line of that list fails this test until all steps of its recipe in
doc/internals/recipes.md are done.
"""
import collections
import json
import os
import pathlib
import re

import claviger
from claviger import ROOT_PASSWORD, Cluster, audit_events, tool
from claviger.auth.access import Refusal, outcome
from claviger.client import rawgrpc

TAP = claviger.Tap()
# For each attribute: a value (True for a flag), and a request of the user ann,
# who has the role app, whose outcome it changes.
EFFECTS = {
    'no_login': (True, lambda member: member.login('ann', 'ann')),
    'rate_limit': (1, lambda member: call_in_burst(member)),
    'rate_limit_per_user': (1, lambda member: call_in_burst(member)),
}
DESCRIBED_IN = (
    'doc/reference/statements.md',
    'src/frontend/clavsql/statementlist.h',
    'src/frontend/clavsql/completionlist.h',
    'src/backend/console/parser/sqlhint.c',
)
FILE = "MANAGE ROLES LIKE 'app%'; CREATE ROLE app, app2; GRANT READ ON KEY 'k' TO app; CREATE USER ann IN ROLE app, app2"
Attribute = collections.namedtuple('Attribute', 'owner field set reset')


def source(path):
    return pathlib.Path(claviger.TOP, path).read_text()


def settable_attributes():
    lines = [
        re.split(r',\s*', line)
        for line in re.findall(
            r'(?ms)^AUTHATTR\((.*?)\)$',
            source('src/include/common/authattrlist.h'),
        )
    ]
    return [
        Attribute(
            owner.removeprefix('ATTR_OF_').lower(),
            field,
            sets.strip('"').upper(),
            resets.strip('"').upper(),
        )
        for _, _, _, owner, field, _, sets, resets in lines
        if sets != 'NULL'
    ]


def call_in_burst(member):
    """Fails if more of ann's calls have to wait than a connection can hold."""
    token = member.login('ann', 'ann')
    connection = rawgrpc.Connection(member.port)
    with connection.batch():
        calls = [
            rawgrpc.Call(connection, 'Cluster/MemberList', token)
            for _ in range(500)
        ]
    error = rawgrpc.error_of_call(calls[-1])
    connection.close()
    if error:
        raise Refusal(error)


def new_member(*args):
    return Cluster(1, ['--argon2-memory=64', *args], console=True)[0]


def test_attribute(attribute, value, request):
    def check(got, expected, what):
        TAP.equal(got, expected, '%s: %s' % (attribute.field, what))

    def effect():
        return outcome(lambda: request(member))

    def row():
        """Without the columns that change as a side effect."""
        columns = root.ask(
            "SELECT column_name FROM information_schema.columns WHERE table_name = '%ss' AND column_name NOT IN "
            "('credential_revision', 'last_login', 'last_used', 'known_since')"
            % attribute.owner
        )
        return root.ask(
            "SELECT %s FROM %ss WHERE name = '%s'"
            % (', '.join(column for column, in columns), attribute.owner, name)
        )

    def dump_warns(pattern=''):
        session = member.console()
        session.ask('DUMP PERMISSIONS' + pattern)
        return attribute.set in str(session.notices)

    name = {'user': 'ann', 'role': 'app'}[attribute.owner]
    alter = 'ALTER %s %s ' % (attribute.owner.upper(), name)
    sets, resets = (
        alter + attribute.set + ('' if value is True else ' %d' % value),
        alter + attribute.reset,
    )
    audit = os.path.join(claviger.TMP, attribute.field, 'events')
    os.mkdir(os.path.dirname(audit))
    member = new_member('--modules=audit_log sync=off file=' + audit).start()
    member.cluster.enable_auth()
    root = member.console()
    root.ask(
        "CREATE ROLE app; CREATE USER ann PASSWORD 'ann' IN ROLE app, clav_console"
    )
    check(
        member.ask(sets, user='ann', password='ann')[:5],
        '42501',
        'an ordinary user cannot set it',
    )
    words = sorted(set((attribute.set + ' ' + attribute.reset).lower().split()))
    check(
        [
            word
            for word in words
            if isinstance(
                member.ask('CREATE ROLE %s; DROP ROLE %s' % (word, word)), str
            )
        ],
        [],
        'its keywords can still be names',
    )
    effect_before, row_before = effect(), row()

    root.ask(sets)
    root.ask(sets)
    effect_after = effect()
    check(effect_after != effect_before, True, 'it has an effect')
    check(
        row() != row_before,
        True,
        'a column of the table %ss shows it' % attribute.owner,
    )
    event = audit_events(audit, user='root', action=attribute.set.lower())[0]
    check(
        (event.get('target_' + attribute.owner), event.get('value', True)),
        (name, value),
        'the audit event has the target and value',
    )
    check(
        [
            dump_warns(pattern)
            for pattern in (
                '',
                " FOR ROLES LIKE 'app'",
                " FOR ROLES LIKE 'other'",
            )
        ],
        [True, True, False],
        'DUMP PERMISSIONS says when it omits the attribute',
    )

    root.ask('APPLY PERMISSIONS $$ %s $$' % FILE)
    check(effect(), effect_after, 'it survives a permissions file')
    member.restart()
    check(effect(), effect_after, 'it survives a restart')
    snapshot = member.save(member.login('root', ROOT_PASSWORD))
    member.stop()
    records = [
        json.loads(line)
        for line in tool('clav_dump', snapshot)[1].splitlines()
        if line.startswith('{')
    ]
    check(
        [
            record.get(attribute.field)
            for record in records
            if record.get('name') == name
        ],
        [value],
        'clav_dump shows it',
    )
    member = new_member().restore(snapshot).start()
    check(effect(), effect_after, 'it survives a restore')

    member.console().ask(resets)
    check((effect(), dump_warns()), (effect_before, False), 'it can be removed')
    check(
        [
            text
            for text, in member.ask('SELECT statement FROM permission_history')
            if text in (sets, resets)
        ],
        [sets, resets],
        'permission_history has each change once',
    )
    member.stop()


ATTRIBUTES = settable_attributes()
TAP.equal(
    sorted(EFFECTS),
    sorted(attribute.field for attribute in ATTRIBUTES),
    'EFFECTS has an entry for each attribute',
)
for attribute in ATTRIBUTES:
    words = set((attribute.set + ' ' + attribute.reset).split())
    for path in DESCRIBED_IN:
        TAP.is_empty(
            words - set(re.findall(r'\w+', source(path))),
            '%s: %s has its keywords' % (attribute.field, path),
        )
    TAP.ok(
        '`%s`' % attribute.set.lower()
        in source('doc/reference/audit-events.md'),
        attribute.field + ': doc/reference/audit-events.md has its action',
    )
    if attribute.field in EFFECTS:
        test_attribute(attribute, *EFFECTS[attribute.field])
TAP.done()
