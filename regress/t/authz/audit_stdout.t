#!/usr/bin/python3
"""audit_log stdout=on in the sandbox, with each kind of standard output."""
import json
import os
import signal
import socket
import threading
import time
import tty

import claviger
from claviger import wait_until
from claviger.harness import privileges

TAP = claviger.Tap()
FILE = claviger.path('output')
CONF = claviger.path('claviger.conf')
# events of 13 kB
LONG = [{'request_put': {'key': b'%0400d' % n}} for n in range(30)]
NOISE = b'a line of the server log\n'


def configure(options):
    with open(CONF, 'w') as file:
        file.write('modules = "audit_log stdout=on %s";\n' % options)


def start(fd, options='chain=on timeout_ms=60000', **popen):
    configure(options)
    server = claviger.Server(
        ['--config-file=' + CONF, '--audit-required', '--module-timeout=10m']
    )
    server.popen = {'preexec_fn': lambda: os.dup2(fd, 1), **popen}
    os.chown(server.dir, popen.get('user', -1), -1)
    return server, claviger.Client(server.start())


def refusal(client):
    error = claviger.error_of(lambda: client.call('KV/Txn', success=LONG))
    return error and error[1]


def check_audit(text, *options):
    with open(FILE + '.copy', 'wb') as file:
        file.write(text)
    return claviger.run(
        os.path.join(claviger.TOP, 'contrib', 'audit_log', 'check-audit'),
        '--stdout',
        *options,
        file.name,
    )


def test_output(name, reader, writer, **popen):
    """The reader is slow, and another writer competes."""

    def read():
        while b'END\n' not in text:
            text.extend(os.read(reader, 2000))
            time.sleep(0.001)

    def disturb():
        while not is_over.wait(0.005):
            os.write(writer, NOISE)
        os.write(writer, b'END\n')

    text, is_over = bytearray(), threading.Event()
    server, client = start(writer, **popen)
    threads = [
        threading.Thread(target=each, daemon=True) for each in (read, disturb)
    ]
    for thread in threads:
        thread.start()
    refusals = {refusal(client) for _ in range(15)}
    client.range(b'k')  # its event follows the result of the last write
    is_over.set()
    threads[0].join()
    del text[text.index(b'END\n') :]  # a checkpoint may follow
    events = [
        json.loads(line)
        for line in claviger.audit_lines(text.decode().splitlines(True))
        if line != NOISE.decode()
    ]
    TAP.equal(
        (refusals, len(events), check_audit(text)[0]),
        ({None}, 31, 0),
        name
        + ': audit events arrive on stdout as whole lines with a valid hash chain',
    )
    server.kill9()


def test_reload():
    server, client = start(os.open(FILE, os.O_WRONLY | os.O_TRUNC))
    refusal(client)
    configure('chain=on; password_policy')
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(
        wait_until(
            lambda: not refusal(client)
            and open(FILE).read().count('{"seq":1,') == 2,
            step=0.1,
        ),
        'a reload that restarts the module begins a new hash chain',
    )
    client.call(
        'Auth/UserAdd', name='ann', password='a long and unusual password 7'
    )
    lines = open(FILE, 'rb').readlines()
    TAP.equal(
        [
            check_audit(b''.join(each), '--chains=2')[0]
            for each in (lines, lines[:-3] + lines[-1:])
        ],
        [0, 1],
        'check-audit --chains=2 accepts two chains, but rejects a gap',
    )
    status, output = check_audit(b''.join(lines))[:2]
    TAP.equal(
        (status, output.count('a chain begins')),
        (1, 2),
        'check-audit rejects a second chain without --chains',
    )
    if TAP.requires(
        not claviger.SANITIZER, 'a build with a sanitizer has no sandbox'
    ) and privileges.may_inspect(
        TAP, 'looking at the standard output of backends'
    ):
        has_stdout = lambda pid: os.readlink('/proc/%s/fd/1' % pid) == FILE
        modules = claviger.child_pids(claviger.auxiliary(server, 'authentica'))
        others = [
            pid
            for pid in modules
            if 'password_policy' in open('/proc/%s/cmdline' % pid).read()
        ]
        TAP.ok(
            others
            and wait_until(
                lambda: not any(
                    map(
                        has_stdout,
                        others
                        + [
                            p.pid
                            for p in claviger.processes(server)
                            if p.comm == 'clav backend'
                        ],
                    )
                )
            ),
            "other modules and backends do not hold the audit's stdout",
        )
    server.kill9()


def test_failures():
    reader, writer = os.pipe()
    server, client = start(writer, 'timeout_ms=50')
    TAP.like(
        wait_until(lambda: refusal(client)),
        'audit is not available',
        'with audit_required, requests fail while the reader of stdout stalls',
    )
    TAP.ok(
        os.read(reader, 1 << 20).endswith(b'}\n'),
        'a stalled reader of stdout receives no partial line',
    )
    TAP.ok(
        client.put(b'k'),
        'requests succeed again once the reader of stdout continues',
    )
    os.close(reader)
    TAP.like(
        refusal(client),
        'audit is not available',
        'with audit_required, requests fail after the reader closes stdout',
    )
    server.kill9()
    server, client = start(os.open(os.devnull, os.O_WRONLY))
    TAP.like(
        refusal(client),
        'audit is not available',
        'with audit_required, requests fail if stdout is /dev/null',
    )
    TAP.like(
        lambda: server.log_since(0),
        'standard output: .*/dev/null',
        "the log reports that the audit's stdout is /dev/null",
    )


test_output('pipe', *os.pipe())
test_output('socket', *(end.detach() for end in socket.socketpair()))
test_output(
    'file', os.open(FILE, os.O_RDONLY | os.O_CREAT), os.open(FILE, os.O_WRONLY)
)
terminal = os.openpty()
tty.setraw(terminal[1])
test_output('terminal', *terminal)
test_reload()
test_failures()
if TAP.requires(
    os.getuid() == 0, 'running the server as another user requires root'
):
    claviger.run(
        'cp', '-rL', os.path.join(claviger.BINDIR, '..', 'lib'), claviger.TMP
    )
    claviger.let_everybody_run()
    test_output("another user's pipe", *os.pipe(), user=54321, group=54321)
TAP.done()
