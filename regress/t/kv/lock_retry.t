#!/usr/bin/python3
"""The clean-up of a cancelled Lock or Campaign spares the key of a retry with
the same lease.  The backend of the cancelled call is stopped meanwhile, so that
its clean-up comes late."""
import contextlib
import os
import signal

import claviger
from claviger import metric, wait_until

TAP = claviger.Tap()
POINTS = claviger.Points(
    [('apply-before-batch', 'hold'), ('mutex-before-withdraw', 'stop')]
)
SERVER = claviger.Server(env=POINTS.env()).start()
CLIENT = claviger.Client(SERVER)
HOLDER, KEY = b'l/holder', b'l/7'
REQUESTS = {
    'v3lockpb.Lock/Lock': claviger.protos['v3lockpb'].LockRequest(
        name=b'l', lease=7
    ),
    'v3electionpb.Election/Campaign': claviger.protos[
        'v3electionpb'
    ].CampaignRequest(name=b'l', lease=7, value=b'v'),
}


class Attempt:
    """A call on a connection of its own.  Returns when the metric `until` has
    grown."""

    def __init__(self, method, until='claviger_watch_ranges'):
        others, before = claviger.backends(SERVER), metric(SERVER, until)
        self.client = claviger.Client(SERVER)
        self.future = self.client.stub(method).future(REQUESTS[method])
        assert wait_until(
            lambda: self.future.done() or metric(SERVER, until) > before
        )
        (self.pid,) = claviger.backends(SERVER) - others

    def holds(self):
        return self.future.exception(30 * claviger.SLOW) is None and has_key()

    @contextlib.contextmanager
    def cancelled_late(self):
        POINTS.arm('mutex-before-withdraw', 'stop', self.pid)
        self.client.close()
        assert wait_until(
            lambda: open('/proc/%d/stat' % self.pid).read().rsplit(') ')[1][0]
            == 'T'
        )
        yield
        os.kill(self.pid, signal.SIGCONT)
        self.close()

    def close(self):
        self.client.close()
        assert claviger.are_gone(SERVER, {self.pid})


def has_key():
    return CLIENT.range(KEY).count == 1


def reset():
    CLIENT.delete(KEY)
    CLIENT.put(HOLDER, b'')
    assert wait_until(lambda: metric(SERVER, 'claviger_watch_ranges') == 0)


def check(method):
    for name, deleted in (
        ('is waiting', []),
        ('holds the lock', [HOLDER]),
        ('has recreated the key', [HOLDER, KEY]),
    ):
        reset()
        with Attempt(method).cancelled_late():
            for key in deleted:
                CLIENT.delete(key)
            retry = Attempt(method)
        CLIENT.delete(HOLDER)
        TAP.ok(
            retry.holds(),
            '%s: the late cleanup of a cancelled call spares a retry that %s'
            % (method, name),
        )
        retry.close()

    reset()
    first = Attempt(method)
    with Attempt(method).cancelled_late():
        CLIENT.delete(HOLDER)
        assert first.holds()
    TAP.ok(
        has_key(),
        'the late cleanup of a cancelled call spares an earlier call that holds the lock',
    )
    first.close()

    reset()
    for attempt in (Attempt(method), Attempt(method)):
        attempt.close()
    TAP.ok(
        not has_key(),
        'the key is deleted when both calls with its lease are cancelled',
    )


def cancel_during_put(method):
    hold = POINTS.arm('apply-before-batch', 'hold')
    failed = metric(SERVER, 'etcd_server_proposals_failed_total')
    attempt = Attempt(method, 'claviger_proposals_total')
    attempt.client.close()
    assert wait_until(
        lambda: metric(SERVER, 'etcd_server_proposals_failed_total') > failed
    )
    os.unlink(hold)
    attempt.close()


CLIENT.call('Lease/LeaseGrant', ID=7, TTL=9000)
for method in REQUESTS:
    check(method)
    cancel_during_put(method)
    TAP.ok(
        not has_key(), 'a call that is cancelled during its put leaves no key'
    )
    CLIENT.delete(HOLDER)
    Attempt(method).close()
    cancel_during_put(method)
    TAP.ok(
        has_key(),
        'a call that is cancelled during its put does not release a lock that its lease holds',
    )
CLIENT.close()
TAP.equal(SERVER.stop(), 0, 'the server shuts down cleanly')
TAP.done()
