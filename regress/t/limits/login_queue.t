#!/usr/bin/python3
# access checks
"""Fair logins: which ones are hashed first, which are refused, which are
dropped.

The only hashing thread is held until the queue is full.  A token ends with its
log index, so logins with the right password show the order of their hashes.
"""
import http.client
import json
import select

import claviger
from claviger.auth import access

TAP = claviger.Tap()
QUEUE = 16
HOLD = ('hash-taken', 'hold')
POINTS = claviger.Points([HOLD])
SERVER = claviger.Server(
    [
        '--auth-hash-slots=1',
        '--auth-hash-queue=%d' % QUEUE,
        '--argon2-memory=8192',
        '--argon2-iterations=3',
        '--first-request-timeout=0',
    ],
    env=POINTS.env(),
).start()


class Connection(http.client.HTTPConnection):
    def __init__(self, address='127.0.0.1'):
        super().__init__(
            '127.0.0.1',
            SERVER.port,
            timeout=120 * claviger.SLOW,
            source_address=(address, 0),
        )

    def fileno(self):
        return self.sock.fileno()

    def ask(self, name, password):
        self.request(
            'POST',
            '/v3/auth/authenticate',
            json.dumps({'name': name, 'password': password}),
        )
        return self

    def answer(self):
        return json.load(self.getresponse())

    def index(self):
        return int(self.answer()['token'].split('.i')[1])


def answered(connections, seconds=0):
    return select.select(connections, [], [], seconds)[0]


def take_displaced(flood):
    """Wait until the queue has overflowed, at the cost of the flood."""
    loser = answered(flood, 60 * claviger.SLOW)[0]
    assert 'too many logins' in loser.answer()['message']
    flood.remove(loser)


def connections():
    """For the thread, for the queue, and one too many."""
    return [Connection() for _ in range(QUEUE + 2)]


def behind_flood(flood, flood_login, honest, honest_login):
    held = POINTS.arm(*HOLD)
    for connection in flood:
        connection.ask(*flood_login)
    take_displaced(flood)
    honest.ask(*honest_login)
    take_displaced(flood)
    POINTS.disarm(held)
    return honest


def check_served_before(what, flood, name, honest):
    index = behind_flood(flood, (name, name), honest, ('root', 'root')).index()
    before = sum(connection.index() < index for connection in flood)
    TAP.ok(
        before <= 4,
        "root's login enters a full queue and overtakes a flood from " + what,
        before,
    )


def test_order():
    check_served_before('another user', connections(), 'alice', Connection())
    check_served_before(
        'another address', connections(), 'root', Connection('127.0.0.2')
    )


def test_refusal_waits():
    flood = connections()
    probe = behind_flood(
        flood, ('nobody', 'guess'), Connection(), ('alice', 'guess')
    )
    TAP.ok(
        'authentication failed' in probe.answer()['message']
        and len(answered(flood)) > 4,
        'a wrong password that overtakes a flood is not rejected early',
        len(answered(flood)),
    )
    for connection in flood:
        connection.answer()


def test_gone():
    failed = claviger.metric(SERVER, 'claviger_logins_failed_total')
    held = POINTS.arm(*HOLD)
    flood = [connection.ask('root', 'guess') for connection in connections()]
    take_displaced(flood)
    for connection in flood:
        connection.close()
    claviger.only_worker_left(SERVER)
    POINTS.disarm(held)
    TAP.ok(
        Connection().ask('root', 'root').index(),
        'root logs in after the clients of a login flood have disconnected',
    )
    TAP.equal(
        claviger.metric(SERVER, 'claviger_logins_failed_total') - failed,
        1,
        'of the logins of disconnected clients, only the one already being hashed is counted',
    )


access.set_up_auth(SERVER)
test_order()
test_refusal_waits()
test_gone()
TAP.equal(SERVER.stop(), 0, 'the server stops cleanly')
TAP.done()
