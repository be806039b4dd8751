#!/usr/bin/python3
"""A write that may still be applied gets no status on which a client library
repeats it."""
import concurrent.futures
import json
import re
import subprocess

import claviger
from claviger import HOLD, Cluster, pb, protos
from claviger.client import jsonclient, rawhttp2

TAP = claviger.Tap()
UNKNOWN, DEADLINE_EXCEEDED, UNAVAILABLE = 2, 4, 14
TIMED_OUT = 'etcdserver: request timed out'
# long enough for a request to be proposed, but shorter than the server's own
# timeout of 6 s
DEADLINE = '5S'

# method, request, and the code after its deadline
CALLS = [
    ('etcdserverpb.KV/Put', pb.PutRequest(key=b'k'), UNAVAILABLE),
    (
        'etcdserverpb.KV/DeleteRange',
        pb.DeleteRangeRequest(key=b'k'),
        UNAVAILABLE,
    ),
    (
        'etcdserverpb.KV/Txn',
        pb.TxnRequest(success=[dict(request_put=dict(key=b'k'))]),
        UNAVAILABLE,
    ),
    ('etcdserverpb.Auth/RoleAdd', pb.AuthRoleAddRequest(name='r'), UNAVAILABLE),
    (
        'v3electionpb.Election/Campaign',
        protos['v3electionpb'].CampaignRequest(name=b'e'),
        UNAVAILABLE,
    ),
    # clientv3 or jetcd repeats these after Unavailable
    ('etcdserverpb.KV/Compact', pb.CompactionRequest(revision=1), UNKNOWN),
    ('etcdserverpb.Lease/LeaseGrant', pb.LeaseGrantRequest(TTL=60), UNKNOWN),
    ('etcdserverpb.Lease/LeaseRevoke', pb.LeaseRevokeRequest(ID=1), UNKNOWN),
    (
        'etcdserverpb.Maintenance/Alarm',
        pb.AlarmRequest(action='DEACTIVATE', alarm='NOSPACE'),
        UNKNOWN,
    ),
    ('v3lockpb.Lock/Lock', protos['v3lockpb'].LockRequest(name=b'l'), UNKNOWN),
    (
        'v3lockpb.Lock/Unlock',
        protos['v3lockpb'].UnlockRequest(key=b'l/1'),
        UNKNOWN,
    ),
]


def grpc_status(member, method, request):
    """By curl, because the timer of a gRPC library would come before the
    server's answer."""
    head = subprocess.run(
        [
            'curl',
            '-si',
            '--http2-prior-knowledge',
            '--noproxy',
            '*',
            '--data-binary',
            '@-',
            '-H',
            'content-type: application/grpc',
            '-H',
            'grpc-timeout: ' + DEADLINE,
            member.url + '/' + method,
        ],
        input=rawhttp2.message(request.SerializeToString()),
        capture_output=True,
        timeout=60 * claviger.SLOW,
    ).stdout.decode()
    return (
        int(re.search(r'grpc-status: (\d+)', head)[1]),
        re.search(r'grpc-message: ([^\r]*)', head)[1],
    )


def json_status(member, path, **headers):
    body = json.loads(
        jsonclient.Connection(member).ask(
            'POST', path, '{"key":"aw==","TTL":60}', headers
        )[2]
    )
    return body['code'], body['message']


def main():
    cluster = Cluster(
        3,
        ['--heartbeat-interval=50', '--election-timeout=500'],
        console=True,
        points=[claviger.HOLD],
    ).start()
    member = cluster.followers()[0]
    member.put('k', 'first')
    member.call('Lease/LeaseGrant', ID=1, TTL=60)
    held = member.points.arm(*HOLD)
    cluster.leader().put('k', 'second')
    with concurrent.futures.ThreadPoolExecutor(len(CALLS) + 3) as pool:
        statuses = [
            pool.submit(grpc_status, member, method, request)
            for method, request, _ in CALLS
        ]
        read = pool.submit(
            grpc_status,
            member,
            'etcdserverpb.KV/Range',
            pb.RangeRequest(key=b'k'),
        )
        put = pool.submit(
            json_status, member, '/v3/kv/put', **{'Grpc-Timeout': DEADLINE}
        )
        grant = pool.submit(json_status, member, '/v3/lease/grant')
    member.points.disarm(held)
    for (method, _, code), status in zip(CALLS, statuses):
        TAP.equal(
            status.result(),
            (code, TIMED_OUT),
            '%s times out with a status that clients do not retry' % method,
        )
    TAP.equal(
        read.result(),
        (DEADLINE_EXCEEDED, 'context deadline exceeded'),
        'a read times out with DeadlineExceeded',
    )
    TAP.equal(
        put.result(),
        (UNAVAILABLE, TIMED_OUT),
        'a JSON Put times out with a status that clients do not retry',
    )
    TAP.equal(
        grant.result(),
        (UNKNOWN, TIMED_OUT),
        "LeaseGrant fails with Unknown at the server's own timeout",
    )
    TAP.done()


main()
