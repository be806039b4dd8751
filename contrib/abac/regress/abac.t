#!/usr/bin/python3
# build: asan
# check-long: run LONG=1
"""abac: rules and their conditions, time windows and daylight-saving time, and
files that change or break."""
import datetime
import os
import subprocess
import time

import claviger
from claviger import path, write
from claviger.auth.modulehost import Module, Reader, try_module

TAP = claviger.Tap()
ACCESS = '', 'read', 'write', 'readwrite'


def rules(*lines):
    return write('rules', ''.join(line + '\n' for line in lines))


def limits(module, user, *roles, address='192.0.2.7'):
    """The result, and (deny or allow, access, key, end) for each range; see
    src/include/common/policy.h."""
    report = module.ask('limit', user, roles=roles, address=address)
    reader = Reader(report.limits[1:])
    found = []
    while reader.data:
        flags = reader.number('B')
        found.append(
            (
                'allow' if flags & 4 else 'deny',
                ACCESS[flags & 3],
                reader.bytes(),
                reader.bytes(),
            )
        )
    return report.result, found


def keys(module, *args, **others):
    return b' '.join(
        key for _, _, key, _ in limits(module, *args, **others)[1]
    ).decode()


def test_rules():
    module = Module(
        'abac',
        file=rules(
            '# a comment, and an empty line',
            '',
            'deny  write      prefix /prod/        for role ops    unless address 10.0.0.0/8',
            'deny  read       key    /secrets/root for user /^ci-/ # another comment',
            '\tdeny readwrite everything           for user eve    unless role root',
            'deny  read       key    "a \\"b\\\\ #"  for user "/x/"',
            'allow read       prefix /public/      for role guest',
        ),
    )
    TAP.ok(
        module.started and module.log == '',
        'the module starts with valid rules and logs nothing',
        module.log,
    )
    prod = 'deny', 'write', b'/prod/', b'/prod0'
    for what, got, want in (
        (
            'a rule for a role applies to a user with that role',
            limits(module, 'ann', 'dev', 'ops'),
            [prod],
        ),
        (
            'a rule for a role does not apply to roles with similar names',
            limits(module, 'ann', 'op', 'opss'),
            [],
        ),
        (
            '"unless address" exempts a client inside the network',
            limits(module, 'ann', 'ops', address='10.255.0.1'),
            [],
        ),
        (
            '"unless address" does not exempt a client outside the network',
            limits(module, 'ann', 'ops', address='11.0.0.1'),
            [prod],
        ),
        (
            'an IPv4-mapped IPv6 address matches an IPv4 network',
            limits(module, 'ann', 'ops', address='::ffff:10.0.0.1'),
            [],
        ),
        (
            'a client on the Unix socket does not match an IP network',
            limits(module, 'ann', 'ops', address='local'),
            [prod],
        ),
        (
            'a rule applies to a user who matches its regular expression',
            limits(module, 'ci-7'),
            [('deny', 'read', b'/secrets/root', b'')],
        ),
        (
            'a rule does not apply to a user who does not match its regular expression',
            limits(module, 'xci-7'),
            [],
        ),
        (
            '"everything" covers the whole key space',
            limits(module, 'eve'),
            [('deny', 'readwrite', b'\0', b'\0')],
        ),
        (
            '"unless role" exempts a user with that role',
            limits(module, 'eve', 'root'),
            [],
        ),
        (
            'quoted keys and user names are taken literally',
            limits(module, '/x/'),
            [('deny', 'read', b'a "b\\ #', b'')],
        ),
        (
            'an allow rule is reported with its range',
            limits(module, 'bob', 'guest'),
            [('allow', 'read', b'/public/', b'/public0')],
        ),
    ):
        TAP.equal(got, ('ok', want), what)
    TAP.equal(
        [module.ask('limit', user).text for user in ('ci-7', '/x/')],
        [
            'line 4: deny  read       key    /secrets/root for user /^ci-/\n',
            'line 6: deny  read       key    "a \\"b\\\\ #"  for user "/x/"\n',
        ],
        'a rule is identified by its line and text, without its comment',
    )
    long = Module(
        'abac', file=rules('deny\tread key x%s for all' % ('ä' * 100))
    )
    TAP.equal(
        long.ask('limit', 'ann').text,
        'line 1: deny read key x' + 'ä' * 88 + '?\n',
        'the text that identifies a long rule is truncated',
    )
    slow = Module(
        'abac', file=rules('deny read everything for user /^(a|aa)+$/')
    )
    TAP.equal(
        limits(slow, 'a' * 60 + '!')[0],
        'unavailable',
        'access is denied if a regular expression exceeds its match limit',
    )
    for address in (
        '',
        'x',
        '1.2.3',
        '10.0.0.1.1',
        '10.0.0.1/8',
        ':' * 100,
        '1' * 1000,
    ):
        module.log = ''
        result = limits(module, 'ann', 'ops', address=address)[0]
        TAP.ok(
            result == 'unavailable' and 'is malformed' in module.log,
            'access is denied from the malformed address %.20r' % address,
            module.log,
        )
    TAP.equal(
        module.stop(), 0, 'the module exits cleanly when its socket is closed'
    )


def test_networks():
    module = Module(
        'abac',
        file=rules(
            *(
                'deny read key %s for all if address %s' % (network, network)
                for network in (
                    '0.0.0.0/0',
                    '::/0',
                    'local',
                    '192.0.2.7',
                    '192.0.2.0/29',
                    '2001:db8::/33',
                    '2001:db8::7',
                )
            )
        ),
    )
    for address, want in (
        ('192.0.2.7', '0.0.0.0/0 192.0.2.7 192.0.2.0/29'),
        ('192.0.2.8', '0.0.0.0/0'),
        ('local', 'local'),
        ('2001:db8::7', '::/0 2001:db8::/33 2001:db8::7'),
        ('2001:db8:8000::7', '::/0'),
    ):
        TAP.equal(
            keys(module, 'ann', address=address),
            want,
            'exactly the networks that contain the address match: ' + address,
        )
    module.stop()


def test_size():
    module = Module(
        'abac',
        file=rules(
            'deny read key %s for all' % ('a' * 990),
            'deny read key %s for all' % ('b' * 990),
            'deny read key %s for role big' % ('c' * 20),
        ),
    )
    TAP.equal(
        len(limits(module, 'ann')[1]),
        2,
        'rules with almost 2000 bytes of keys apply to one user',
    )
    TAP.ok(
        limits(module, 'ann', 'big') == ('refused', [])
        and '2000 bytes' in module.log,
        'a user whose rules exceed 2000 bytes is denied access',
        module.log,
    )
    module.stop()


def test_windows():
    """The clock of clav_module stands still at each time, which is in UTC."""
    rules(
        'deny read key office for all during Mon-Fri 08:00-18:00 Europe/Berlin',
        'deny read key night for all during Sat,Sun 22:00-06:00 UTC',
        'deny read key spring for all during Sun 02:30-03:30 Europe/Berlin',
        'deny read key weekend for all outside Mon-Fri 00:00-24:00 America/New_York',
    )
    for at, want in (
        ('2026-03-27 06:59:59', ''),  # a Friday, in winter
        ('2026-03-27 07:00:00', 'office'),
        ('2026-03-27 16:59:59', 'office'),
        ('2026-03-27 17:00:00', ''),
        ('2026-03-28 03:59:59', ''),  # still Friday in New York
        ('2026-03-28 04:00:00', 'weekend'),
        (
            '2026-03-29 00:59:59',
            'night weekend',
        ),  # 01:59:59 in Berlin; the next second is 03:00:00
        ('2026-03-29 01:00:00', 'night spring weekend'),
        ('2026-03-29 01:30:00', 'night weekend'),
        (
            '2026-03-30 05:59:59',
            'night',
        ),  # Sunday's window ends on Monday; it is summer
        ('2026-03-30 06:00:00', 'office'),
        (
            '2026-10-25 00:30:00',
            'night spring weekend',
        ),  # 02:30 in Berlin, for the first time
        ('2026-10-25 01:30:00', 'night spring weekend'),  # 02:30 again
        ('2026-10-25 02:30:00', 'night weekend'),
        ('2026-10-26 06:59:59', ''),
        ('2026-10-26 07:00:00', 'office'),
    ):
        clock = claviger.with_clock(
            stopped_at=int(
                datetime.datetime.fromisoformat(at + '+00:00').timestamp()
            )
        )
        run = subprocess.run(
            [
                *clock,
                claviger.program('clav_module'),
                'abac',
                'file=' + path('rules'),
                'limits',
                'ann',
            ],
            env=dict(os.environ, TZ='UTC'),
            stdout=subprocess.PIPE,
            text=True,
            timeout=60 * claviger.SLOW,
        )
        TAP.equal(
            (run.returncode, run.stdout.split()[3::4]),
            (0, ['[%s,' % key for key in want.split()]),
            'the right time windows are in effect at %s UTC' % at,
        )


def test_recheck():
    """The server is told when the next window begins or ends, if that is within
    a minute."""
    clock = claviger.Clock(moves_boottime=True)
    clock.advance(65 - int(clock.time()) % 60)  # five seconds into a minute
    now = datetime.datetime.fromtimestamp(clock.time(), datetime.timezone.utc)
    end = now.timestamp() // 60 * 60 + 60
    times = [
        (now + datetime.timedelta(minutes=n)).strftime('%H:%M')
        for n in range(4)
    ]
    module = Module(
        'abac',
        file=rules(
            'deny read key a for user ann during Sun-Sat %s-%s UTC'
            % (times[0], times[1]),
            'deny read key a for user bob outside Sun-Sat %s-%s UTC'
            % (times[1], times[2]),
            'deny read key a for user eve during Sun-Sat %s-%s UTC'
            % (times[2], times[3]),
        ),
        clock=clock,
    )
    for user in ('ann', 'bob'):
        before = clock.time()
        report = module.ask('limit', user)
        TAP.ok(
            end - clock.time() - 1 < report.recheck < end - before + 2,
            'a recheck of %s is requested for the time when a window begins or ends'
            % user,
            report,
        )
    TAP.equal(
        module.ask('limit', 'eve').recheck,
        0,
        'no recheck is requested for a window that is over a minute away',
    )
    module.stop()


def test_changes():
    module = Module('abac', file=rules('deny read key a for all'))
    begin = time.monotonic()
    rules('deny read key b for all')
    TAP.ok(
        module.wait_for(lambda: module.rechecks == 1),
        'a change of the rules file triggers a recheck of all users',
    )
    if claviger.LONG:
        TAP.ok(
            time.monotonic() - begin < claviger.SLOW,
            'a change of the rules file is noticed within a second',
            time.monotonic() - begin,
        )
    TAP.ok(
        'rules are in effect' not in module.log
        and module.wait_for(lambda: 'rules are in effect' in module.log),
        'new rules are logged only after the request for the recheck',
        module.log,
    )
    TAP.equal(
        module.max_processes, 1, 'no second process can keep the previous rules'
    )
    TAP.equal(
        keys(module, 'ann'), 'b', 'the rules of a changed file take effect'
    )

    rules('deny read key c for all', 'deny read key d fro all')
    TAP.ok(
        module.wait_for(lambda: 'remain in effect' in module.log)
        and path('rules') + ', line 2, column 17: expected for' in module.log,
        'a syntax error is logged with its line and column',
        module.log,
    )
    TAP.equal(
        keys(module, 'ann'),
        'b',
        'the old rules remain in effect after a syntax error',
    )
    for what, text, words in (
        ('an empty file', '', 'newline'),
        ('half a file', 'deny read key c for all', 'newline'),
        ('a zero byte', 'deny read key c for all\n\0\n', 'zero byte'),
    ):
        module.log = ''
        write('rules', text)
        TAP.ok(
            module.wait_for(lambda: 'remain in effect' in module.log)
            and words in module.log,
            what + ' is rejected as the new rules file',
            module.log,
        )
    module.log = ''
    os.unlink(path('rules'))
    TAP.ok(
        module.wait_for(lambda: 'No such file' in module.log),
        'a missing rules file is logged',
        module.log,
    )
    TAP.equal(
        [keys(module, 'ann'), module.rechecks],
        ['b', 1],
        'the old rules remain in effect while the file is invalid or missing',
    )
    rules('# none')
    TAP.ok(
        module.wait_for(lambda: module.rechecks == 2)
        and keys(module, 'ann') == '',
        'a file that contains only a comment removes all rules',
    )
    module.stop()


def test_mistakes():
    for column, reason, line in (
        (1, 'expected deny or allow', 'dney read key a for all'),
        (6, 'expected read, write or readwrite', 'deny all'),
        (11, 'expected key, prefix or everything', 'deny read /a for all'),
        (14, 'expected a key', 'deny read key'),
        (15, 'expected a key', 'deny read key "" for all'),
        (18, 'expected for', 'deny read key äö fro all'),
        (21, 'expected all, user or role', 'deny read key a for ann'),
        (
            25,
            'expected if, unless, during or outside',
            'deny read key a for all ann',
        ),
        (
            28,
            'expected user, role or address',
            'deny read key a for all if local',
        ),
        (
            15,
            'the closing quotation mark is missing',
            'deny read key "a for all',
        ),
        (15, 'must be followed by a space', 'deny read key "a"b for all'),
        (
            26,
            'regular expression must be enclosed',
            'deny read key a for user /a',
        ),
        (
            26,
            'regular expression must be enclosed',
            'deny read key a for user /a b/',
        ),
        (26, 'missing closing', 'deny read key a for user /(/'),
        (26, 'not supported', 'deny read key a for user /(*UTF)a/'),
        (26, 'longer than 256', 'deny read key a for user /%s/' % ('a' * 257)),
        (
            36,
            'bits set beyond',
            'deny read key a for all if address 10.0.0.1/8',
        ),
        (36, 'from 0 to 32', 'deny read key a for all if address 10.0.0.0/33'),
        (
            36,
            'expected an address such as',
            'deny read key a for all if address 10.0.0/8',
        ),
        (
            32,
            'expected days such as',
            'deny read key a for all during Mon-Fry 08:00-18:00 UTC',
        ),
        (
            36,
            'expected times such as',
            'deny read key a for all during Mon 8:00-18:00 UTC',
        ),
        (
            36,
            'expected times such as',
            'deny read key a for all during Mon 08:00-24:01 UTC',
        ),
        (
            36,
            'expected times such as',
            'deny read key a for all during Mon 08:',
        ),
        (
            36,
            'same start and end',
            'deny read key a for all during Mon 08:00-08:00 UTC',
        ),
        (
            48,
            'no such time zone',
            'deny read key a for all during Mon 08:00-18:00 Europe/Berln',
        ),
        (
            48,
            'no such time zone',
            'deny read key a for all during Mon 08:00-18:00 ../../../etc/passwd',
        ),
        (
            47,
            'expected a time zone',
            'deny read key a for all during Mon 08:00-18:00',
        ),
        (98, 'at most 8', 'deny read key a for role a' + ' if role a' * 8),
        (24, 'control character', 'deny read key a for all\r'),
    ):
        run = try_module('abac', {'file': rules('', line)}, 'start')
        TAP.ok(
            run.returncode == 1
            and ', line 2, column %d: ' % column in run.stderr
            and reason in run.stderr,
            'the module does not start with the rule %.60r' % line,
            run.stderr,
        )
    os.truncate(path('rules'), 1 << 30)
    TAP.ok(
        'larger than'
        in try_module('abac', {'file': path('rules')}, 'start').stderr,
        'the module does not start with a huge rules file',
    )
    os.unlink(path('rules'))
    os.mkfifo(path('rules'))
    TAP.ok(
        'not a regular file'
        in try_module('abac', {'file': path('rules')}, 'start').stderr,
        'the module does not start if the rules file is a pipe',
    )


test_rules()
test_networks()
test_size()
test_windows()
test_recheck()
test_changes()
test_mistakes()
TAP.done()
