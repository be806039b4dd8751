#!/usr/bin/python3
"""Generated keys: each has a readable form of its own, which means that key in
queries and statements."""
import os
import random

import claviger
from claviger.client import console

TAP = claviger.Tap()
RANDOM = random.Random(1)
PIECES = [
    b'/billing/',
    b'\0',
    b'\xff',
    b'\xc3',
    b'\n',
    b'\x7f',
    b'\\',
    b'\\x',
    b'\\n',
    b'00',
    b'41',
    b'A',
    b"'",
    b"E'",
    b';',
    'ä'.encode(),
    '\u202e'.encode(),
]
QUERY = 'SELECT key FROM keys ORDER BY key'


def quoted(text):
    return "'%s'" % text.replace("'", "''")


def store(new):
    for key in new:
        client.put(key, key.hex().encode())
    return sorted(new)


def clavsql(*arguments):
    return claviger.tool(
        'clavsql',
        '-h',
        server.dir,
        '-p',
        str(server.console_port),
        '-U',
        'root',
        *arguments,
    )[1]


server = claviger.Server(claviger.CHEAP_LOGINS, console=True).start()
client = claviger.Client(server)
person, program = (
    console.Client(server, path=server.socket_path) for _ in range(2)
)
person.ask("SET key_output = 'Escape'")
TAP.equal(
    person.error("SET key_output = 'escaped'"),
    '22023',
    'an unknown key_output is refused',
)
keys = store(
    {b'/billing/a\0b', b'/billing/a\\x00b', b'\\x41', b'A'}
    | {
        b''.join(RANDOM.choices(PIECES, k=RANDOM.randint(1, 5)))
        for _ in range(150)
    }
)
# impostors: keys whose names are the texts of other keys
keys = store(
    {
        *keys,
        *(
            text.encode()
            for session in (person, program)
            for text, in session.ask(QUERY)
        ),
    }
)
shown, sent = (
    {key: text for key, (text,) in zip(keys, session.ask(QUERY))}
    for session in (person, program)
)

TAP.equal(
    shown[b'/billing/a\0b'],
    r"E'/billing/a\x00b'",
    'the readable form of a key escapes only its unprintable byte',
)
TAP.equal(
    sent[b'/billing/a\0b'],
    '\\x' + b'/billing/a\0b'.hex(),
    'a key with a NUL byte is sent as hex by default',
)
TAP.equal(
    len(set(shown.values())),
    len(keys),
    'no two keys have the same readable form',
)
TAP.equal(
    clavsql('-t', '-c', QUERY).split(),
    list(shown.values()),
    "clavsql's tables show keys in their readable form",
)
TAP.equal(
    clavsql(
        '-t',
        '-c',
        "SET key_output = 'escape'; {0}; RESET key_output; {0}".format(QUERY),
    ).split(),
    2 * list(shown.values()),
    "clavsql's tables show the readable form regardless of key_output",
)
TAP.equal(
    clavsql('-At', '-c', QUERY),
    ''.join(text + '\n' for text in sent.values()),
    "clavsql's unaligned output does not use the readable form",
)
TAP.equal(
    person.ask("SELECT key FROM keys WHERE key LIKE '/billing/%'"),
    [[shown[key]] for key in keys if key.startswith(b'/billing/')],
    "LIKE matches a key's bytes rather than its readable form",
)

wrong = []
person.ask('CREATE ROLE r')
for key in keys:
    pasted = shown[key] if shown[key].startswith("E'") else quoted(shown[key])
    for constant in pasted, quoted(sent[key]):
        wrong += [
            statement + constant
            for statement in (
                'GET ',
                'SELECT key, value FROM keys WHERE key = ',
            )
            if person.ask(statement + constant) != [[shown[key], key.hex()]]
        ]
    person.ask('GRANT READ ON KEY %s TO r' % pasted)
TAP.is_empty(wrong, 'both the readable and the hex form of a key find that key')

dump = clavsql('dump')
TAP.ok(
    r"KEY E'/billing/a\x00b'" in dump,
    'clavsql dump writes keys in their readable form',
    dump[:500],
)
with open(os.path.join(server.dir, 'permissions.sql'), 'w') as file:
    file.write(dump)
person.ask('DROP ROLE r')
clavsql('apply', file.name)
TAP.equal(
    sorted(each.key for each in client.call('Auth/RoleGet', role='r').perm),
    keys,
    'clavsql apply restores the dumped permissions for the same keys',
)
server.stop()
TAP.like(
    claviger.tool('clav_logdump', '--prefix=/billing/a', server.data)[1],
    r'key="/billing/a\\x00b"',
    'clav_logdump escapes a NUL byte in a key',
)
TAP.done()
