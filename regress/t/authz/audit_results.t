#!/usr/bin/python3
"""The result of a write waits briefly for the connection's next event, and an
orderly end of the backend does not lose it."""
import itertools
import os
import signal
import time

import claviger
from claviger import wait_until
from claviger.auth import access
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection

TAP = claviger.Tap()
# less than the time for which a result is held
PROMPT_SECONDS = 0.08
NUMBERS = itertools.count()


class Audited:
    """A server with an audit log, and root's client."""

    def __init__(self, *args):
        self.server = claviger.Server(
            claviger.CHEAP_LOGINS + ['--unsafe-no-fsync', *args], console=True
        )
        self.file = os.path.join(self.server.dir, 'events')
        self.server.args += [
            '--modules=audit_log sync=off only=writes file=' + self.file
        ]
        access.set_up_auth(self.server.start())
        self.root = claviger.Client(
            self.server, token=claviger.token_of(self.server, 'root', 'root')
        )

    def result(self, key):
        """The result event of the put of a key, or None."""
        return next(
            (
                event
                for event in claviger.read_audit(self.file)
                if event.get('operations') == [{'op': 'put', 'key': key}]
            ),
            None,
        )

    def catch_up(self):
        """Wait until the file has the events that have reached the
        authenticator."""
        key = 'barrier%d' % next(NUMBERS)
        # the second put sends the result of the first on its way
        for each in key, 'next':
            self.root.put(each.encode())
        assert wait_until(lambda: self.result(key))

    def stop_after_put(self):
        """A new user puts a key of its own name, and then its backend is
        stopped before it can have waited in vain for another event.  Returns
        the name, the connection and the backend."""
        return next(
            filter(None, (self._try_stop_after_put() for _ in range(100)))
        )

    def _try_stop_after_put(self):
        """None if the machine was too slow."""
        name = 'user%d' % next(NUMBERS)
        self.root.call('Auth/UserAdd', name=name, password=name)
        self.root.call('Auth/UserGrantRole', user=name, role='root')
        token = claviger.token_of(self.server, name, name)
        connection = Connection(self.server.port)
        Call(connection, 'KV/Range', token, key=b'k').next()
        pid = claviger.backend_of(self.server, connection.socket)
        began = time.monotonic()
        Call(connection, 'KV/Put', token, key=name.encode()).next()
        os.kill(pid, signal.SIGSTOP)
        if time.monotonic() - began < PROMPT_SECONDS:
            return name, connection, pid
        os.kill(pid, signal.SIGCONT)
        return None


def test_optional():
    audited = Audited()
    endings = {
        'its connection stays idle': lambda name, connection, pid: None,
        'its client disconnects': lambda name, connection, pid: connection.close(),
        'its backend is told to end at once': lambda name, connection, pid: os.kill(
            pid, signal.SIGINT
        ),
        'its user is deleted': lambda name, connection, pid: audited.root.call(
            'Auth/UserDelete', name=name
        ),
    }
    for what, ending in endings.items():
        name, connection, pid = audited.stop_after_put()
        audited.catch_up()
        TAP.equal(
            audited.result(name), None, 'a result is still held before ' + what
        )
        ending(name, connection, pid)
        os.kill(pid, signal.SIGCONT)
        event = wait_until(lambda: audited.result(name)) or {}
        TAP.equal(
            (event.get('outcome'), event.get('user')),
            ('applied', name),
            'a held result is recorded with its user if ' + what,
        )
    TAP.equal(
        claviger.metric(audited.server, 'claviger_audit_lost_total'),
        0,
        'no held result is lost',
    )

    name, connection, pid = audited.stop_after_put()
    os.kill(pid, signal.SIGKILL)
    TAP.ok(
        wait_until(
            lambda: claviger.metric(audited.server, 'claviger_audit_lost_total')
            == 1
        ),
        'a result that a killed backend has held is counted as lost',
    )


def test_required():
    audited = Audited('--audit-required')
    name, connection, pid = audited.stop_after_put()
    TAP.ok(
        wait_until(lambda: audited.result(name)),
        'with audit_required, a result leaves its backend before the response',
    )
    os.kill(pid, signal.SIGCONT)


def test_console():
    """A console user can have its backend killed with the next statement, by
    exceeding the limit on CPU time."""
    audited = Audited()
    sql = console.Client(audited.server, path=audited.server.socket_path)
    for key in ('console%d' % n for n in range(100)):
        os.kill(sql.pid, signal.SIGCONT)
        began = time.monotonic()
        sql.ask("PUT '%s' 'value'" % key)
        os.kill(sql.pid, signal.SIGSTOP)
        if time.monotonic() - began < PROMPT_SECONDS:
            break
    TAP.ok(
        wait_until(lambda: audited.result(key)),
        'a console session holds no result',
    )
    os.kill(sql.pid, signal.SIGCONT)

    name, connection, pid = audited.stop_after_put()
    os.kill(pid, signal.SIGCONT)
    TAP.ok(
        wait_until(
            lambda: sql.ask('SELECT rpc FROM sessions WHERE pid = %d' % pid)
            == [[None]]
        ),
        'a session whose result was held shows no running request',
    )


test_optional()
test_console()
test_required()
TAP.done()
