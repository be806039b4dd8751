#!/usr/bin/python3
"""A connection that needs memory from a stalled postmaster is closed only if its client can use another member."""
import contextlib
import os
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import grpc
from cluster import Cluster, pb

TAP = claviger.Tap()
# well beyond REPLY_MS in heaplimit.c, and well below the limit for any other wait for memory
WAIT_SECONDS = 20


@contextlib.contextmanager
def large_put_during_stall(member):
    """Stop the postmaster, and yield the future of a put that outgrows the allowance of its own connection."""
    member.put('small', 'before')
    with contextlib.closing(member.new_client()) as client:
        put = client.channel.unary_unary('/etcdserverpb.KV/Put')
        put(pb.PutRequest(key=b'large').SerializeToString(), 60)
        member.process.send_signal(signal.SIGSTOP)
        try:
            yield put.future(pb.PutRequest(key=b'large', value=bytes(1 << 20)).SerializeToString(), 120)
        finally:
            member.process.send_signal(signal.SIGCONT)


cluster, single = Cluster(3), Cluster(1)
cluster.start()
single.start()
# a learner is of no use to a client
single.add(learner=True).start()
with large_put_during_stall(single[0]) as put_to_single, large_put_during_stall(cluster[0]) as put_to_member:
    TAP.equal(claviger.wait_until(put_to_member.done, WAIT_SECONDS) and put_to_member.code(), grpc.StatusCode.UNAVAILABLE,
              'a member of a cluster closes the connection')
    cluster[0].put('small', 'during')
    TAP.equal(cluster[1].get('small'), b'during', 'it still serves a connection that needs no memory')
    TAP.ok(not claviger.wait_until(put_to_single.done, 1), 'a single server keeps the request waiting')
    single[0].process.send_signal(signal.SIGCONT)
    TAP.equal(put_to_single.code(), grpc.StatusCode.OK, 'it serves the request when the postmaster continues')
TAP.ok(claviger.wait_until(lambda: 'the postmaster has not replied' in cluster[0].log_text(), WAIT_SECONDS), 'the member logs the reason')
cluster.stop()
single.stop()
TAP.done()
