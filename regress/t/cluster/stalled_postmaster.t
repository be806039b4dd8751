#!/usr/bin/python3
"""A connection that needs memory from a stalled postmaster waits for it."""
import contextlib
import signal

import grpc

import claviger
from claviger import Cluster, pb

TAP = claviger.Tap()
STALL_SECONDS = 4


@contextlib.contextmanager
def large_put_during_stall(member):
    """Stop the postmaster, and yield the future of a put that outgrows the
    allowance of its own connection."""
    member.put('small', 'before')
    with contextlib.closing(member.new_client()) as client:
        put = client.stub('KV/Put')
        put(pb.PutRequest(key=b'large'), 60)
        member.process.send_signal(signal.SIGSTOP)
        try:
            yield put.future(
                pb.PutRequest(key=b'large', value=bytes(1 << 20)),
                120,
            )
        finally:
            member.process.send_signal(signal.SIGCONT)


cluster = Cluster(2).start()
with large_put_during_stall(cluster[0]) as large_put:
    TAP.ok(
        not claviger.wait_until(large_put.done, STALL_SECONDS),
        'a request that needs memory waits for a stalled postmaster',
    )
    cluster[0].put('small', 'during')
    TAP.equal(
        cluster[1].get('small'),
        b'during',
        'a connection that needs no memory is served while the postmaster is stalled',
    )
    cluster[0].process.send_signal(signal.SIGCONT)
    TAP.equal(
        large_put.code(),
        grpc.StatusCode.OK,
        'the waiting request is served when the postmaster continues',
    )
cluster.stop()
TAP.done()
