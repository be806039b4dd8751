#!/usr/bin/python3
# build: asan
"""audit_log: the chain and its check, rotation, restarts, full disks, and
syslog that is slow or gone."""
import fcntl
import json
import os
import resource
import socket
import subprocess
import time

import claviger
from claviger import path
from claviger.auth.modulehost import Module, try_module

TAP = claviger.Tap()
CHECK = os.path.join(
    os.path.dirname(os.path.abspath(__file__)), '../check-audit'
)
EVENT = {
    'time': '2026-12-23T08:00:00.123Z',
    'class': 'writes',
    'user': 'älice',
    'by': 'token',
    'address': '192.0.2.7',
    'rpc': 'KV/Put',
    'keys': [{'access': 'write', 'key': '/a/b'}],
    'decision': 'permitted',
    'role': 'staff',
}


def keep(module, **changes):
    return module.ask(
        'audit', event=json.dumps(dict(EVENT, **changes), ensure_ascii=False)
    ).result


def read(name):
    with open(path(name), 'rb') as file:
        return file.read()


def events(name):
    return [json.loads(line) for line in read(name).splitlines()]


def check(*names, after=None):
    """Exit status and output of check-audit."""
    run = subprocess.run(
        [CHECK]
        + (['--after', after] if after else [])
        + [path(name) for name in names],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=60 * claviger.SLOW,
    )
    return run.returncode, run.stdout


def test_lines():
    module = Module('audit_log', file=path('plain'), only='denied,writes')
    TAP.ok(
        module.started and module.log == '',
        'the module starts and logs nothing',
        module.log,
    )
    TAP.equal(
        [
            keep(module),
            keep(module, **{'class': 'reads'}),
            keep(module, user='bob'),
        ],
        ['ok'] * 3,
        'the module accepts events of any class',
    )
    TAP.equal(
        events('plain'),
        [dict(EVENT, seq=1), dict(EVENT, seq=2, user='bob')],
        'only events of the classes in "only" are written',
    )
    TAP.equal(
        [os.stat(path('plain')).st_mode & 0o777, module.counts['events_total']],
        [0o600, 2],
        'the audit file has mode 0600, and written events are counted',
    )
    for what, event in (
        ('no JSON', '{"class"'),
        ('a list', '[1]'),
        ('no members', ' {} '),
        ('two objects', '{"a":1}{"a":1}'),
        ('a member twice', '{"a":1,"a":2}'),
        ('a number', '{"seq":7}'),
        ('a hash', '{"a":1,"hash":"x"}'),
        ('nothing', ''),
        ('depth', '{"a":' + '[' * 50000),
    ):
        TAP.equal(
            module.ask('audit', event=event).result,
            'unavailable',
            'a malformed event is rejected: ' + what,
        )
    TAP.ok(
        module.log.count('\n') == 1
        and 'not a non-empty JSON object' in module.log,
        'repeated malformed events cause only one log line',
        module.log,
    )
    TAP.equal(
        [module.counts['failures_total'], len(events('plain'))],
        [9, 2],
        'malformed events are counted as failures and not written',
    )
    TAP.equal(
        module.ask('audit', event=' {"a":"%s"} ' % ('x' * 60000)).result,
        'ok',
        'a large event with surrounding spaces is accepted',
    )
    TAP.equal(
        keep(
            module, keys=[{'access': 'read', 'key': 'a\0', 'range_end': '\0'}]
        ),
        'ok',
        'an event whose keys contain zero bytes is accepted',
    )
    TAP.equal(
        module.ask('audit', event='{"a":1}\n{"a":2}').result,
        'ok',
        'two events in one request are accepted',
    )
    TAP.equal(
        [event['seq'] for event in events('plain')],
        [1, 2, 3, 4, 5, 6],
        'events have consecutive sequence numbers',
    )
    TAP.equal(
        module.stop(), 0, 'the module exits cleanly when its socket is closed'
    )


def test_chain():
    module = Module('audit_log', file=path('chain'), chain='on', sync='on')
    for user in 'abc':
        keep(module, user=user)
    module.stop()
    module = Module('audit_log', file=path('chain'), chain='on', sync='off')
    keep(module, user='d', text='",\\"hash\\":\\"')
    TAP.ok(
        check('chain')[0] == 0 and 'number 4' in check('chain')[1],
        'the hash chain continues after a restart',
        check('chain'),
    )

    # the old process may still write after a reload
    other = Module('audit_log', file=path('chain'), chain='on')
    TAP.equal(
        [keep(each) for each in (module, other, module, other)],
        ['ok'] * 4,
        'two processes can write to the same audit file',
    )
    TAP.equal(
        check('chain')[0],
        0,
        'two processes that share a file write one valid hash chain',
    )
    other.stop()

    lines = read('chain').splitlines(True)
    for what, forged, words in (
        (
            'an altered line',
            lines[:2] + [lines[2].replace(b'"c"', b'"x"')] + lines[3:],
            'line 3: does not fit',
        ),
        (
            'a removed line',
            lines[:2] + lines[3:],
            'line 3: has number 4 after 2',
        ),
        ('a removed first line', lines[1:] + lines[:1], 'without --after'),
        ('a line twice', lines[:3] + lines[2:], 'line 4: has number 3 after 3'),
        (
            'a line without a hash',
            lines[:2] + [b'{"seq":3}\n'] + lines[3:],
            'line 3: is no line',
        ),
        (
            'half a line at the end',
            lines[:-1] + [lines[-1][:-9]],
            'line 8: is no line',
        ),
        ('an empty file', [], '0 lines'),
    ):
        with open(path('forged'), 'wb') as file:
            file.writelines(forged)
        status, text = check('forged')
        TAP.ok(status == 1 and words in text, 'check-audit finds ' + what, text)

    os.rename(path('chain'), path('chain.1'))
    TAP.equal(
        keep(module), 'ok', 'an event is accepted after the file is rotated'
    )
    TAP.equal(
        [event['seq'] for event in events('chain')],
        [9],
        'the first event after a rotation goes to the new file',
    )
    os.rename(path('chain'), path('chain.2'))
    TAP.ok(
        module.wait_for(
            lambda: os.path.exists(path('chain')) and read('chain')
        ),
        'a new file is started after a rotation even if no event arrives',
    )
    module.stop()
    module = Module('audit_log', file=path('chain'), chain='on')
    keep(module)
    TAP.ok(
        check('chain.1', 'chain.2', 'chain')[0] == 0,
        'the hash chain continues across rotated files',
        check('chain.1', 'chain.2', 'chain'),
    )
    last = events('chain.1')[-1]['hash']
    TAP.equal(
        [
            check('chain.2', after=last)[0],
            check('chain.2', after='0' * 64)[0],
            check('chain', 'chain.2')[0],
        ],
        [0, 1, 1],
        'check-audit --after verifies later files, given the right hash and order',
    )
    module.stop()


def test_damage():
    module = Module('audit_log', file=path('cut'), chain='on')
    keep(module)
    keep(module)
    module.stop()
    os.truncate(path('cut'), os.path.getsize(path('cut')) - 30)
    module = Module('audit_log', file=path('cut'), chain='on')
    TAP.equal(
        keep(module),
        'ok',
        'an event is accepted after a crash truncated the last line',
    )
    lines = read('cut').splitlines()
    TAP.equal(
        [
            len(lines),
            json.loads(lines[2])['seq'],
            check('cut')[1].count('line 2: is no line'),
        ],
        [3, 2, 1],
        'numbering continues after the last complete line, and check-audit reports the truncated one',
    )

    limit = os.path.getsize(path('cut')) + 100
    resource.prlimit(
        module.process.pid,
        resource.RLIMIT_FSIZE,
        (limit, resource.RLIM_INFINITY),
    )
    TAP.equal(
        [keep(module) for _ in range(3)],
        ['unavailable'] * 3,
        'an event fails if there is no space for its whole line',
    )
    TAP.ok(
        module.log.count('\n') == 1
        and path('cut') + ': there is no space' in module.log,
        'a lack of space is logged once',
        module.log,
    )
    TAP.equal(
        read('cut').splitlines(),
        lines,
        'a lack of space leaves no partial line',
    )
    resource.prlimit(
        module.process.pid,
        resource.RLIMIT_FSIZE,
        (limit - 100, resource.RLIM_INFINITY),
    )
    TAP.equal(
        keep(module),
        'unavailable',
        'an event fails if there is no space at all',
    )
    resource.prlimit(
        module.process.pid,
        resource.RLIMIT_FSIZE,
        (resource.RLIM_INFINITY, resource.RLIM_INFINITY),
    )
    TAP.equal(
        [keep(module), events_after(lines)],
        ['ok', [3]],
        'events are written again once there is space',
    )

    with open(path('cut')) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        TAP.equal(
            keep(module),
            'unavailable',
            'an event fails while another process has locked the file',
        )
    TAP.equal(
        keep(module), 'ok', 'events are written again once the file is unlocked'
    )
    module.stop()


def events_after(lines):
    return [
        json.loads(line)['seq']
        for line in read('cut').splitlines()[len(lines) :]
    ]


def test_syslog():
    options = {'syslog': 'on', 'syslog_socket': path('log'), 'timeout_ms': 300}
    module = Module('audit_log', **options)
    TAP.ok(
        module.started
        and keep(module) == 'unavailable'
        and path('log') + ': No such file' in module.log,
        'an event fails if the syslog socket does not exist',
        module.log,
    )
    service = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    service.bind(path('log'))
    service.settimeout(5)
    TAP.equal(
        keep(module), 'ok', 'an event is accepted once the syslog socket exists'
    )
    head, event = service.recv(65536).decode().split(' claviger-audit: ')
    TAP.ok(
        head.startswith('<86>') and json.loads(event) == dict(EVENT, seq=2),
        'syslog receives the event with the right priority',
        head + event,
    )

    begin = time.monotonic()
    # the kernel holds a few lines for a slow service
    results = [keep(module)]
    while results[-1] == 'ok' and len(results) < 5000:
        results.append(keep(module))
    TAP.ok(
        results[-1] == 'unavailable' and time.monotonic() - begin >= 0.3,
        'an event fails after timeout_ms if syslog does not read',
        len(results),
    )
    service.close()
    TAP.equal(
        keep(module),
        'unavailable',
        'an event fails after syslog has closed its socket',
    )
    TAP.equal(
        module.log.count('\n'),
        1,
        'repeated syslog failures cause only one log line',
    )
    module.stop()
    both = Module('audit_log', file=path('both'), **options)
    TAP.equal(
        [keep(both), len(events('both'))],
        ['unavailable', 1],
        'an event fails if it reaches the file but not syslog',
    )
    TAP.ok(
        'Connection refused' in both.log,
        'the log says that syslog, not the file, has failed',
        both.log,
    )
    both.stop()


def test_settings():
    os.mkfifo(path('pipe'))
    with open(path('notes'), 'w') as file:
        file.write('{"something": "else"}\n')
    for words, options in (
        ('is required', {}),
        ('requires a file', {'syslog': 'on', 'chain': 'on'}),
        ('absolute path', {'file': 'audit'}),
        ('No such file', {'file': path('none/audit')}),
        ('not a regular file', {'file': path('pipe')}),
        ('move it elsewhere', {'file': path('notes')}),
        ('has no hash', {'file': path('plain'), 'chain': 'on'}),
        ('sync must', {'file': path('new'), 'sync': '0'}),
        ('sync must', {'file': path('new'), 'sync': ''}),
        ('"only" must', {'file': path('new'), 'only': 'writes,read'}),
        ('"only" must', {'file': path('new'), 'only': 'writes,'}),
    ):
        run = try_module('audit_log', options, 'start')
        TAP.ok(
            run.returncode == 1 and words in run.stderr,
            'the module does not start with invalid options, and reports: %s'
            % words,
            run.stderr,
        )


test_lines()
test_chain()
test_damage()
test_syslog()
test_settings()
TAP.done()
