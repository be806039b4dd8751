#!/usr/bin/python3
"""A security statement rejects input that has two readings, and says when it
has matched or changed nothing."""
import hashlib
import os
import random
import re

import claviger
from claviger import path, write
from claviger.auth import certs, logins
from claviger.client import console

TAP = claviger.Tap()
SERIAL = "%s CERTIFICATE SERIAL '%s' ISSUER 'CN=ca'"
# Statements without an effect, by their kind in sql.h.  The user ann has the
# role app, which may read the key k.
WITHOUT_EFFECT = {
    'CREATE_USER': [
        "CREATE USER ann PASSWORD 'x'",
        "CREATE USER IF NOT EXISTS ann PASSWORD 'x'",
    ],
    'ALTER_USER': [
        'ALTER USER nobody NOLOGIN',
        "ALTER USER nobody PASSWORD 'x'",
        "ALTER USER off PASSWORD 'x'",
        'ALTER USER off NOLOGIN',
        'ALTER USER ann LOGIN',
        'ALTER USER ann DISCARD OLD PASSWORD',
    ],
    'DROP_USER': [
        'DROP USER nobody',
        'DROP USER IF EXISTS nobody',
        'DROP USER IF EXISTS app',
    ],
    'CREATE_ROLE': ['CREATE ROLE app', 'CREATE ROLE IF NOT EXISTS app'],
    'DROP_ROLE': [
        'DROP ROLE nothing',
        'DROP ROLE IF EXISTS nothing',
        'DROP ROLE IF EXISTS ann',
        'DROP ROLE IF EXISTS clav_status',
    ],
    'ALTER_PREFIX': ["ALTER PREFIX 'k' LIMIT NONE"],
    'GRANT_ROLE': ['GRANT app TO ann', 'GRANT app TO nobody'],
    'REVOKE_ROLE': [
        'REVOKE app FROM off',
        'REVOKE nothing FROM ann',
        'REVOKE app FROM nobody',
    ],
    'GRANT_KEYS': [
        "GRANT READ ON KEY 'k' TO app",
        "GRANT READ ON KEY 'k' TO ann",
    ],
    'REVOKE_KEYS': [
        "REVOKE WRITE ON KEY 'k' FROM app",
        "REVOKE READ ON PREFIX 'k' FROM app",
        "REVOKE READ ON KEY 'k' FROM ann",
    ],
    'REVOKE_TOKEN': [
        "REVOKE TOKEN '%s'" % ('a' * 64),
        "REVOKE TOKEN SECRET 'password'",
        "REVOKE TOKEN SECRET 'eyJhbGciOiJFUzI1NiJ9.eyJpYXQiOjd9.AAAA'",
    ],
    'REVOKE_CERTIFICATE': [
        SERIAL % ('REVOKE', 'FFFF'),
        SERIAL % ('REVOKE', 'FFFF') + ' FORCE',
    ],
    'REINSTATE_CERTIFICATE': [SERIAL % ('REINSTATE', 'EEEE')],
    'KILL_SESSION': ['KILL SESSION 1', "KILL SESSION '1-1-1'"],
    'DISCARD_USAGE': ['DISCARD USAGE FOR USER nobody'],
}


def remark(statement):
    """The error with its hint, or the warnings."""
    ROOT.notices.clear()
    try:
        ROOT.ask(statement)
    except console.Refused as refused:
        assert refused.code != '42601' or 'conflicting' in str(
            refused
        ), statement
        return '%s %s' % (refused, refused.hint)
    return ''.join(ROOT.notices)


def test_without_effect():
    with open(os.path.join(claviger.TOP, 'src/include/console/sql.h')) as file:
        kinds = set(
            re.findall(
                r'\bSTATEMENT_((?:GRANT|REVOKE|REINSTATE|DROP|KILL)_\w+|\w+_USER)\b',
                file.read(),
            )
        )
    TAP.is_empty(
        sorted(kinds - set(WITHOUT_EFFECT)),
        'the test covers each statement that grants or revokes something',
    )
    TAP.is_empty(
        [
            each
            for statements in WITHOUT_EFFECT.values()
            for each in statements
            if not remark(each)
        ],
        'a statement without an effect gets an error or a warning',
    )
    TAP.is_empty(
        [
            each
            for each in (
                "CREATE USER IF NOT EXISTS u PASSWORD 'u'",
                'CREATE ROLE IF NOT EXISTS r',
                'GRANT r TO u',
                'ALTER USER u NOLOGIN',
                'ALTER USER u LOGIN',
                "ALTER USER u PASSWORD 'v' RETAIN CURRENT PASSWORD",
                'ALTER USER u DISCARD OLD PASSWORD',
                'REVOKE r FROM u',
            )
            if remark(each)
        ],
        'a statement with an effect gets no warning',
    )
    for statement, name in (
        ("CREATE USER IF NOT EXISTS u PASSWORD 'w' IN ROLE r", 'u'),
        ('DROP USER IF EXISTS u, typo', 'typo'),
        ('DROP ROLE IF EXISTS gone, r, typo', 'typo'),
    ):
        TAP.like(
            remark(statement),
            '"%s"' % name,
            'a warning names the skipped part of ' + statement,
        )
    TAP.like(
        remark('CREATE ROLE r; BEGIN; DROP ROLE IF EXISTS r, typo; COMMIT'),
        'typo.*ROLLBACK does not undo',
        'a warning about a skipped name does not displace the one about ROLLBACK',
    )


def test_options():
    groups = (
        ["PASSWORD 'a'", "PASSWORD 'b'", 'PASSWORD NULL'],
        ['LOGIN', 'NOLOGIN'],
        ['IN ROLE app', 'IN ROLE root'],
    )
    TAP.is_empty(
        [
            a + ' ' + b
            for group in groups
            for a in group
            for b in group
            if ROOT.error('CREATE USER twice %s %s; DROP USER twice' % (a, b))
            != '42601'
        ],
        'CREATE USER rejects an option that is given twice',
    )


def revoked_by(text):
    """The number that this spelling revokes, or None if it is rejected."""
    if ROOT.error(SERIAL % ('REVOKE', text) + ' FORCE'):
        return None
    number = int(
        ROOT.value(
            "SELECT serial FROM revoked_certificates WHERE serial <> 'FFFF'"
        ),
        16,
    )
    statement = ROOT.value(
        'SELECT statement FROM permission_history ORDER BY number DESC LIMIT 1'
    )
    ROOT.ask(statement.replace('REVOKE', 'REINSTATE'))
    return number


def test_serials():
    chance = random.Random(1)
    numbers = [
        0,
        9,
        10,
        16,
        0x123,
        0x1000,
        -18,
        271828182845904523536028747135266249775,
    ] + [chance.getrandbits(n) for n in range(4, 160, 13)]
    wrong, rejected, unhelpful = [], [], []
    for number in numbers:
        sign, pairs = '-' * (number < 0), re.findall(
            '..',
            '%0*X' % (2 * max(1, (number.bit_length() + 7) // 8), abs(number)),
        )
        rejected += [
            text
            for text in (
                hex(number),
                'serial=' + sign + ''.join(pairs),
                sign + ':'.join(['00'] + pairs),
                '%d (%s)' % (number, hex(number)),
            )
            if revoked_by(text) != number
        ]
        for text, choice in (
            (sign + ''.join(pairs), 0),
            (str(number), 1),
            ('Serial Number: %d' % number, 1),
        ):
            if (revoked := revoked_by(text)) is None:
                offered = re.findall(
                    r"SERIAL '([^']*)'", remark(SERIAL % ('REVOKE', text))
                )
                unhelpful += [text] * (
                    len(offered) != 2 or revoked_by(offered[choice]) != number
                )
            wrong += [text] * (revoked not in (None, number))
    TAP.is_empty(
        wrong,
        'no decimal or hexadecimal spelling revokes another serial number',
    )
    TAP.is_empty(
        rejected, 'each spelling that is marked as hexadecimal is accepted'
    )
    TAP.is_empty(
        unhelpful,
        'the hint for an ambiguous serial number offers the right spelling for each reading',
    )
    TAP.is_empty(
        [
            text
            for text in ('1:2', '01:2', '1:02', '01::02', ':01', '01:')
            if revoked_by(text) is not None
        ],
        'colons in a serial number must separate whole bytes',
    )
    TAP.is_empty(
        [
            text
            for text in (
                '4096 (0x2000)',
                'AB, CD (0x3000)',
                '18 (-0x12)',
                '0 (0x10000000000000000)',
            )
            if revoked_by(text) is not None
        ],
        'a serial number whose decimal and hexadecimal forms disagree is rejected',
    )
    TAP.like(
        remark(SERIAL % ('REINSTATE', '4096')),
        'decimal',
        'REINSTATE CERTIFICATE rejects an ambiguous serial number',
    )


def test_files():
    ca = certs.make(path('ca'), '/CN=ca', is_ca=True)
    one, two = (
        open(
            certs.make(path(str(number)), '/CN=ann', ca, serial=number)[0]
        ).read()
        for number in (0x1000, 0x1001)
    )
    revoke = lambda text: claviger.run(
        claviger.program('clav_ctl'),
        'revoke',
        '--force',
        write('revoked.crt', text),
        '--',
        '-h',
        SERVER.dir,
        '-p',
        str(SERVER.console_port),
        env=dict(os.environ, CLAVIGER_PASSWORD='root'),
    )[0]
    listed = lambda: ROOT.ask(
        "SELECT serial FROM revoked_certificates WHERE serial <> 'FFFF'"
    )
    TAP.equal(
        (revoke(one + two), listed()),
        (1, []),
        'clav_ctl revoke rejects a file with two client certificates',
    )
    TAP.equal(
        (revoke(one + open(ca[0]).read()), listed()),
        (0, [['1000']]),
        'clav_ctl revoke accepts a chain, and a serial number without letters',
    )


def test_tokens():
    opaque = 'b' * 64
    logins.set_rules(
        SERVER,
        'host ann all password\nhost all all auth_file file=%s tokens=%s\n'
        % (
            write('users', ''),
            write(
                'tokens',
                hashlib.sha256(opaque.encode()).hexdigest() + ':holder:app\n',
            ),
        ),
    )
    client = claviger.Client(SERVER, token=opaque)
    client.range(b'k')
    TAP.like(
        remark("REVOKE TOKEN '%s'" % opaque),
        '22023.*Write REVOKE TOKEN SECRET',
        'a token in place of a fingerprint is rejected',
    )
    TAP.unlike(
        str(ROOT.ask('SELECT * FROM permission_history')),
        opaque,
        'a token that is given as a fingerprint does not appear in permission_history',
    )
    client.call('Auth/Authenticate', name='ann', password='ann')
    fingerprint = ROOT.value(
        "SELECT fingerprint FROM tokens WHERE username = 'ann'"
    )
    TAP.like(
        remark("REVOKE TOKEN SECRET '%s'" % fingerprint),
        '22023.*without SECRET',
        'a fingerprint in place of a token is rejected',
    )
    TAP.equal(
        [
            remark("REVOKE TOKEN SECRET '%s'" % opaque),
            remark("REVOKE TOKEN '%s'" % fingerprint),
        ],
        ['', ''],
        'the REVOKE TOKEN statements that the hints suggest succeed',
    )


SERVER = logins.start_server()
ROOT = console.Client(SERVER)
ROOT.ask(
    "CREATE ROLE app; GRANT READ ON KEY 'k' TO app; CREATE USER ann PASSWORD 'ann' IN ROLE app; CREATE USER off; ALTER USER off NOLOGIN"
)
test_without_effect()
TAP.equal(
    ROOT.error("REVOKE TOKEN SECRET 'Basic YTpi'"),
    '22023',
    'REVOKE TOKEN SECRET rejects Basic credentials instead of publishing their hash',
)
test_options()
test_serials()
test_files()
test_tokens()
TAP.done()
