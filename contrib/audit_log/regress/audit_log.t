#!/usr/bin/python3
# build: asan
"""audit_log: the chain and its check, rotation, restarts, full disks, and syslog that is slow or gone."""
import fcntl
import json
import os
import resource
import socket
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '../../../regress/lib'))
import claviger
from modulehost import Module, try_module
from scratch import path

TAP = claviger.Tap()
CHECK = os.path.join(os.path.dirname(os.path.abspath(__file__)), '../check-audit')
EVENT = {'time': '2026-12-23T08:00:00.123Z', 'class': 'writes', 'user': 'älice', 'by': 'token', 'address': '192.0.2.7',
         'rpc': 'KV/Put', 'keys': [{'access': 'write', 'key': '/a/b'}], 'decision': 'permitted', 'role': 'staff'}


def keep(module, **changes):
    return module.ask('audit', event=json.dumps(dict(EVENT, **changes), ensure_ascii=False)).result


def read(name):
    with open(path(name), 'rb') as file:
        return file.read()


def events(name):
    return [json.loads(line) for line in read(name).splitlines()]


def check(*names, after=None):
    """Exit status and output of check-audit."""
    run = subprocess.run([CHECK] + (['--after', after] if after else []) + [path(name) for name in names],
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60 * claviger.SLOW)
    return run.returncode, run.stdout


def test_lines():
    module = Module('audit_log', file=path('plain'), only='denied,writes')
    TAP.ok(module.started and module.log == '', 'starts', module.log)
    TAP.equal([keep(module), keep(module, **{'class': 'reads'}), keep(module, user='bob')], ['ok'] * 3, 'three events')
    TAP.equal(events('plain'), [dict(EVENT, seq=1), dict(EVENT, seq=2, user='bob')], 'two of them are of these classes')
    TAP.equal([os.stat(path('plain')).st_mode & 0o777, module.counts['events_total']], [0o600, 2], 'nobody else reads it')
    for what, event in (('no JSON', '{"class"'), ('a list', '[1]'), ('no members', ' {} '), ('two objects', '{"a":1}{"a":1}'),
                        ('a member twice', '{"a":1,"a":2}'), ('a number', '{"seq":7}'),
                        ('a hash', '{"a":1,"hash":"x"}'), ('nothing', ''), ('depth', '{"a":' + '[' * 50000)):
        TAP.equal(module.ask('audit', event=event).result, 'unavailable', 'refused: ' + what)
    TAP.ok(module.log.count('\n') == 1 and 'not a non-empty JSON object' in module.log, 'with one log line', module.log)
    TAP.equal([module.counts['failures_total'], len(events('plain'))], [9, 2], 'the file stays as it was')
    TAP.equal(module.ask('audit', event=' {"a":"%s"} ' % ('x' * 60000)).result, 'ok', 'a large event, and spaces around')
    TAP.equal(keep(module, keys=[{'access': 'read', 'key': 'a\0', 'range_end': '\0'}]), 'ok', 'zero bytes, as in a read of all keys')
    TAP.equal(module.ask('audit', event='{"a":1}\n{"a":2}').result, 'ok', 'two events in one request')
    TAP.equal([event['seq'] for event in events('plain')], [1, 2, 3, 4, 5, 6], 'all have numbers')
    TAP.equal(module.stop(), 0, 'ends with the socket')


def test_chain():
    module = Module('audit_log', file=path('chain'), chain='on', sync='on')
    for user in 'abc':
        keep(module, user=user)
    module.stop()
    module = Module('audit_log', file=path('chain'), chain='on', sync='off')
    keep(module, user='d', text='",\\"hash\\":\\"')
    TAP.ok(check('chain')[0] == 0 and 'number 4' in check('chain')[1], 'the chain goes on after a restart', check('chain'))

    # the old process may still write after a reload
    other = Module('audit_log', file=path('chain'), chain='on')
    TAP.equal([keep(each) for each in (module, other, module, other)], ['ok'] * 4, 'two processes')
    TAP.equal(check('chain')[0], 0, 'write one chain')
    other.stop()

    lines = read('chain').splitlines(True)
    for what, forged, words in (
            ('an altered line', lines[:2] + [lines[2].replace(b'"c"', b'"x"')] + lines[3:], 'line 3: does not fit'),
            ('a removed line', lines[:2] + lines[3:], 'line 3: has number 4 after 2'),
            ('a removed first line', lines[1:] + lines[:1], 'without --after'),
            ('a line twice', lines[:3] + lines[2:], 'line 4: has number 3 after 3'),
            ('a line without a hash', lines[:2] + [b'{"seq":3}\n'] + lines[3:], 'line 3: is no line'),
            ('half a line at the end', lines[:-1] + [lines[-1][:-9]], 'line 8: is no line'),
            ('an empty file', [], '0 lines')):
        with open(path('forged'), 'wb') as file:
            file.writelines(forged)
        status, text = check('forged')
        TAP.ok(status == 1 and words in text, 'check-audit finds ' + what, text)

    os.rename(path('chain'), path('chain.1'))
    TAP.equal(keep(module), 'ok', 'an event after a rotation')
    TAP.equal([event['seq'] for event in events('chain')], [9], 'is in the new file')
    os.rename(path('chain'), path('chain.2'))
    TAP.ok(module.wait_for(lambda: os.path.exists(path('chain')) and read('chain')), 'a new file begins without events')
    module.stop()
    module = Module('audit_log', file=path('chain'), chain='on')
    keep(module)
    TAP.ok(check('chain.1', 'chain.2', 'chain')[0] == 0, 'one chain goes through all of them',
           check('chain.1', 'chain.2', 'chain'))
    last = events('chain.1')[-1]['hash']
    TAP.equal([check('chain.2', after=last)[0], check('chain.2', after='0' * 64)[0], check('chain', 'chain.2')[0]],
              [0, 1, 1], 'later files can be checked alone, in their order')
    module.stop()


def test_damage():
    module = Module('audit_log', file=path('cut'), chain='on')
    keep(module)
    keep(module)
    module.stop()
    os.truncate(path('cut'), os.path.getsize(path('cut')) - 30)
    module = Module('audit_log', file=path('cut'), chain='on')
    TAP.equal(keep(module), 'ok', 'the last line was cut off by a crash')
    lines = read('cut').splitlines()
    TAP.equal([len(lines), json.loads(lines[2])['seq'], check('cut')[1].count('line 2: is no line')], [3, 2, 1],
              'the next one follows the whole lines, and check-audit tells')

    limit = os.path.getsize(path('cut')) + 100
    resource.prlimit(module.process.pid, resource.RLIMIT_FSIZE, (limit, resource.RLIM_INFINITY))
    TAP.equal([keep(module) for _ in range(3)], ['unavailable'] * 3, 'no space for a whole line')
    TAP.ok(module.log.count('\n') == 1 and path('cut') + ': there is no space' in module.log, 'is logged once', module.log)
    TAP.equal(read('cut').splitlines(), lines, 'and leaves no half line')
    resource.prlimit(module.process.pid, resource.RLIMIT_FSIZE, (limit - 100, resource.RLIM_INFINITY))
    TAP.equal(keep(module), 'unavailable', 'no space at all')
    resource.prlimit(module.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    TAP.equal([keep(module), events_after(lines)], ['ok', [3]], 'there is space again')

    with open(path('cut')) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        TAP.equal(keep(module), 'unavailable', 'another process holds the file')
    TAP.equal(keep(module), 'ok', 'and has let it go')
    module.stop()


def events_after(lines):
    return [json.loads(line)['seq'] for line in read('cut').splitlines()[len(lines):]]


def test_syslog():
    options = {'syslog': 'on', 'syslog_socket': path('log'), 'timeout_ms': 300}
    module = Module('audit_log', **options)
    TAP.ok(module.started and keep(module) == 'unavailable' and path('log') + ': No such file' in module.log,
           'syslog is not there', module.log)
    service = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    service.bind(path('log'))
    service.settimeout(5)
    TAP.equal(keep(module), 'ok', 'syslog is there')
    head, event = service.recv(65536).decode().split(' claviger-audit: ')
    TAP.ok(head.startswith('<86>') and json.loads(event) == dict(EVENT, seq=2), 'and has the event', head + event)

    begin = time.monotonic()
    # the kernel holds a few lines for a slow service
    results = [keep(module)]
    while results[-1] == 'ok' and len(results) < 5000:
        results.append(keep(module))
    TAP.ok(results[-1] == 'unavailable' and time.monotonic() - begin >= 0.3,
           'syslog is slow', len(results))
    service.close()
    TAP.equal(keep(module), 'unavailable', 'syslog has ended')
    TAP.equal(module.log.count('\n'), 1, 'one log line in a minute')
    module.stop()
    both = Module('audit_log', file=path('both'), **options)
    TAP.equal([keep(both), len(events('both'))], ['unavailable', 1], 'both are needed')
    TAP.ok('Connection refused' in both.log, 'the log tells which one failed', both.log)
    both.stop()


def test_settings():
    os.mkfifo(path('pipe'))
    with open(path('notes'), 'w') as file:
        file.write('{"something": "else"}\n')
    for words, options in (('is required', {}), ('requires a file', {'syslog': 'on', 'chain': 'on'}),
                           ('absolute path', {'file': 'audit'}), ('No such file', {'file': path('none/audit')}),
                           ('not a regular file', {'file': path('pipe')}), ('move it elsewhere', {'file': path('notes')}),
                           ('has no hash', {'file': path('plain'), 'chain': 'on'}),
                           ('sync must', {'file': path('new'), 'sync': '0'}), ('sync must', {'file': path('new'), 'sync': ''}),
                           ('"only" must', {'file': path('new'), 'only': 'writes,read'}),
                           ('"only" must', {'file': path('new'), 'only': 'writes,'})):
        run = try_module('audit_log', options, 'start')
        TAP.ok(run.returncode == 1 and words in run.stderr, 'no start: %s' % words, run.stderr)


test_lines()
test_chain()
test_damage()
test_syslog()
test_settings()
TAP.done()
