#!/usr/bin/python3
"""A transaction that writes is carried out while everybody waits: what it may
read there, so that a small request neither stops nor fills the server."""

import grpc

import claviger
from claviger import error_of, op_put, pb

TAP = claviger.Tap()
KEYS, VALUE = 5000, b'x' * 1000
REFUSED = (
    grpc.StatusCode.INVALID_ARGUMENT,
    'claviger: a transaction that writes may not read that much',
)


def op_range(**f):
    return pb.RequestOp(
        request_range=pb.RangeRequest(key=b'k', range_end=b'l', **f)
    )


def compare():
    return pb.Compare(
        key=b'k',
        range_end=b'l',
        target=pb.Compare.MOD,
        result=pb.Compare.GREATER,
        mod_revision=0,
    )


def main():
    # the answer to the first of these was 600 MB, and the end of the raft
    # worker
    server = claviger.Server(
        args=[
            '--quota-backend-bytes',
            '100000000',
            '--shared-memory-size',
            '500000000',
            '--max-txn-ops',
            '256',
        ]
    ).start()
    client = claviger.Client(server)

    def txn(**f):
        return client.call('KV/Txn', **f)

    def get(key):
        return client.range(key)

    for first in range(0, KEYS, 100):
        txn(
            success=[
                op_put(b'k%05d' % i, VALUE) for i in range(first, first + 100)
            ]
        )
    worker = claviger.children(server)[0]
    revision = get(b'new').header.revision
    # what is not compared and not run is not read
    sorts = {
        'request_txn': {
            'success': [
                {
                    'request_range': dict(
                        key=b'n',
                        range_end=b'o',
                        keys_only=True,
                        sort_target='VALUE',
                    )
                }
            ]
            * 100
        }
    }
    nested = pb.RequestOp(request_txn=pb.TxnRequest(success=[op_range()] * 60))
    for name, fields in (
        ('ranges', {'success': [op_put(b'new')] + [op_range()] * 127}),
        (
            'counts of the past',
            {
                'success': [op_put(b'new')]
                + [op_range(count_only=True, revision=revision)] * 127
            },
        ),
        (
            'sorts',
            {
                'success': [op_put(b'new')]
                + [op_range(limit=1, sort_target=pb.RangeRequest.VALUE)] * 127
            },
        ),
        (
            'compares',
            {'compare': [compare()] * 127, 'success': [op_put(b'new')]},
        ),
        (
            'sorts of its own puts',
            {
                'success': [op_put(b'new', b'x' * 1000000), op_put(b'new2')]
                + [sorts] * 3
            },
        ),
        ('nested ranges', {'success': [op_put(b'new')] + [nested] * 20}),
    ):
        TAP.equal(
            error_of(lambda: txn(**fields)),
            REFUSED,
            name + ' that read too much are refused in a write transaction',
        )
        answer = get(b'new')
        TAP.equal(
            (answer.count, answer.header.revision),
            (0, revision),
            name
            + ': a transaction that is refused for its reads writes nothing',
        )
    TAP.equal(
        error_of(lambda: txn(failure=[op_put(b'new')] + [op_range()] * 127)),
        None,
        'reads in the branch that is not taken do not count toward the limit',
    )
    answer = txn(
        compare=[compare()] * 10,
        success=[
            op_put(b'new'),
            op_range(),
            op_range(limit=1, sort_target=pb.RangeRequest.CREATE),
        ],
    )
    TAP.equal(
        (
            answer.succeeded,
            answer.responses[1].response_range.count,
            len(answer.responses[2].response_range.kvs),
        ),
        (True, KEYS, 1),
        'a write transaction within the limit on reads succeeds',
    )
    answer = txn(
        success=[op_put(b'new')]
        + [op_range(count_only=True)] * 126
        + [op_range(limit=1)]
    )
    TAP.equal(
        {r.response_range.count for r in answer.responses[1:]},
        {KEYS},
        'count_only ranges at the current revision do not count toward the limit',
    )
    answer = txn(success=[op_range(count_only=True)] * 127)
    TAP.equal(
        answer.responses[126].response_range.count,
        KEYS,
        'a read-only transaction is exempt from the limit on reads',
    )
    # the bounds do not count a value of the transaction itself that is the
    # first of a sorted range
    last = pb.RequestOp(
        request_txn=pb.TxnRequest(
            success=[
                pb.RequestOp(
                    request_range=pb.RangeRequest(
                        key=b'k04998',
                        range_end=b'l',
                        limit=1,
                        sort_order=pb.RangeRequest.DESCEND,
                    )
                )
            ]
            * 100
        )
    )
    TAP.like(
        str(
            error_of(
                lambda: txn(
                    success=[op_put(b'kz', b'x' * 1500000)] + [last] * 15
                )
            )
        ),
        'the request was carried out',
        'a response of more than 2 GiB is dropped',
    )
    TAP.equal(
        claviger.children(server)[0],
        worker,
        'the raft worker survives all expensive transactions',
    )
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
