#!/usr/bin/python3
# build: asan
# check-long: tsan
"""Codes and texts of refused requests, limits, and answers of the key-value
calls, as etcd has them (doc/internals/etcd-api.md), from a running server."""

import grpc

import claviger
from claviger import authpb, error_of, pb

TAP = claviger.Tap()
S = grpc.StatusCode
LIMIT = 1572864


def raw(client, path, data, **options):
    """Bytes for a message, as they are."""
    stub = client.channel.unary_unary(
        path, request_serializer=None, response_deserializer=None
    )
    return stub(data, timeout=60 * claviger.SLOW, **options)


def rng(**f):
    return ('KV/Range', pb.RangeRequest(**f))


def put(**f):
    return ('KV/Put', pb.PutRequest(**f))


def delete(**f):
    return ('KV/DeleteRange', pb.DeleteRangeRequest(**f))


def txn(**f):
    return ('KV/Txn', pb.TxnRequest(**f))


def compact(revision):
    return ('KV/Compact', pb.CompactionRequest(revision=revision))


def auth(method, **f):
    name = method if method.startswith('Auth') else 'Auth' + method
    return ('Auth/' + method, getattr(pb, name + 'Request')(**f))


def op(**f):
    return pb.RequestOp(**f)


def op_put(key, **f):
    return op(request_put=pb.PutRequest(key=key, **f))


def op_del(key, end=b''):
    return op(
        request_delete_range=pb.DeleteRangeRequest(key=key, range_end=end)
    )


def op_txn(**f):
    return op(request_txn=pb.TxnRequest(**f))


EMPTY_KEY = (S.INVALID_ARGUMENT, 'etcdserver: key is not provided')
DUPLICATE = (
    S.INVALID_ARGUMENT,
    'etcdserver: duplicate key given in txn request',
)
TOO_MANY = (
    S.INVALID_ARGUMENT,
    'etcdserver: too many operations in txn request',
)
MANAGEMENT = (S.INVALID_ARGUMENT, 'etcdserver: invalid auth management')

REFUSED = [
    ('Range without a key is rejected', rng(), EMPTY_KEY),
    ('Put without a key is rejected', put(value=b'x'), EMPTY_KEY),
    ('DeleteRange without a key is rejected', delete(), EMPTY_KEY),
    (
        "a transaction's put without a key is rejected",
        txn(success=[op_put(b'')]),
        EMPTY_KEY,
    ),
    (
        "a transaction's compare without a key is rejected",
        txn(compare=[pb.Compare()]),
        EMPTY_KEY,
    ),
    (
        "a nested transaction's put without a key is rejected",
        txn(success=[op_txn(success=[op_put(b'')])]),
        EMPTY_KEY,
    ),
    (
        'an unknown sort order is rejected',
        rng(key=b'a', sort_order=9),
        (S.INVALID_ARGUMENT, 'etcdserver: invalid sort option'),
    ),
    (
        'an unknown sort target is rejected',
        rng(key=b'a', sort_target=9),
        (S.INVALID_ARGUMENT, 'etcdserver: invalid sort option'),
    ),
    (
        'Range at a future revision is rejected',
        rng(key=b'a', revision=1 << 40),
        (
            S.OUT_OF_RANGE,
            'etcdserver: mvcc: required revision is a future revision',
        ),
    ),
    (
        'Put with both ignore_value and a value is rejected',
        put(key=b'a', value=b'x', ignore_value=True),
        (S.INVALID_ARGUMENT, 'etcdserver: value is provided'),
    ),
    (
        'Put with both ignore_lease and a lease is rejected',
        put(key=b'a', lease=5, ignore_lease=True),
        (S.INVALID_ARGUMENT, 'etcdserver: lease is provided'),
    ),
    (
        'Put with ignore_value on a missing key is rejected',
        put(key=b'none', ignore_value=True),
        (S.INVALID_ARGUMENT, 'etcdserver: key not found'),
    ),
    (
        'Put with an unknown lease is rejected',
        put(key=b'a', lease=77),
        (S.NOT_FOUND, 'etcdserver: requested lease not found'),
    ),
    (
        'a transaction that puts a key twice is rejected',
        txn(success=[op_put(b'a'), op_put(b'a')]),
        DUPLICATE,
    ),
    (
        'a transaction that puts a key in a range it deletes is rejected',
        txn(success=[op_put(b'b'), op_del(b'a', b'c')]),
        DUPLICATE,
    ),
    (
        'a transaction that puts a key in an open range it deletes is rejected',
        txn(success=[op_put(b'b'), op_del(b'a', b'\0')]),
        DUPLICATE,
    ),
    (
        'a duplicate put in a nested transaction is rejected',
        txn(success=[op_put(b'a'), op_txn(success=[op_put(b'a')])]),
        DUPLICATE,
    ),
    (
        'a transaction with 129 operations is rejected',
        txn(success=[op_put(b'%d' % i) for i in range(129)]),
        TOO_MANY,
    ),
    (
        'a transaction with 129 compares is rejected',
        txn(compare=[pb.Compare(key=b'a')] * 129),
        TOO_MANY,
    ),
    (
        'a nested transaction shares the limit on operations with its parent',
        txn(success=[op_txn(success=[op_put(b'n%d' % i) for i in range(128)])]),
        TOO_MANY,
    ),
    (
        'a transaction with an empty operation is rejected',
        txn(success=[op()]),
        (S.INVALID_ARGUMENT, 'etcdserver: key not found'),
    ),
    (
        'Compact at a future revision is rejected',
        compact(1 << 40),
        (
            S.OUT_OF_RANGE,
            'etcdserver: mvcc: required revision is a future revision',
        ),
    ),
    (
        'AuthEnable fails without the user root',
        auth('AuthEnable'),
        (S.FAILED_PRECONDITION, 'etcdserver: root user does not exist'),
    ),
    (
        'Authenticate fails while authentication is disabled',
        auth('Authenticate', name='x', password='y'),
        (S.FAILED_PRECONDITION, 'etcdserver: authentication is not enabled'),
    ),
    (
        'UserAdd without a name is rejected',
        auth('UserAdd'),
        (S.INVALID_ARGUMENT, 'etcdserver: user name is empty'),
    ),
    (
        'RoleAdd without a name is rejected',
        auth('RoleAdd'),
        (S.INVALID_ARGUMENT, 'etcdserver: role name is empty'),
    ),
    (
        'UserGet fails for an unknown user',
        auth('UserGet', name='x'),
        (S.FAILED_PRECONDITION, 'etcdserver: user name not found'),
    ),
    (
        'UserDelete fails for an unknown user',
        auth('UserDelete', name='x'),
        (S.FAILED_PRECONDITION, 'etcdserver: user name not found'),
    ),
    (
        'RoleGet fails for an unknown role',
        auth('RoleGet', role='x'),
        (S.FAILED_PRECONDITION, 'etcdserver: role name not found'),
    ),
    (
        'RoleDelete fails for an unknown role',
        auth('RoleDelete', role='x'),
        (S.FAILED_PRECONDITION, 'etcdserver: role name not found'),
    ),
    (
        'RoleGrantPermission without a permission is rejected',
        auth('RoleGrantPermission', name='x'),
        (S.INVALID_ARGUMENT, 'etcdserver: permission not given'),
    ),
    (
        'a grant of an inverted range is rejected',
        auth(
            'RoleGrantPermission',
            name='x',
            perm=authpb.Permission(key=b'b', range_end=b'a'),
        ),
        MANAGEMENT,
    ),
    (
        'a grant without a key is rejected',
        auth(
            'RoleGrantPermission',
            name='x',
            perm=authpb.Permission(range_end=b'a'),
        ),
        MANAGEMENT,
    ),
    (
        'a grant to an unknown role is rejected',
        auth('RoleGrantPermission', name='x', perm=authpb.Permission(key=b'a')),
        (S.FAILED_PRECONDITION, 'etcdserver: role name not found'),
    ),
    (
        'a password longer than 1024 bytes is rejected',
        auth('UserAdd', name='long', password='x' * 2000),
        (
            S.INVALID_ARGUMENT,
            'claviger: the password is longer than 1024 bytes',
        ),
    ),
    (
        'UserChangePassword with a name of 40 kB is rejected',
        auth('UserChangePassword', name='n' * 40000, password='x'),
        (S.INVALID_ARGUMENT, 'etcdserver: request is too large'),
    ),
    (
        'a put above max_request_bytes is rejected',
        put(key=b'a', value=b'x' * LIMIT),
        (S.INVALID_ARGUMENT, 'etcdserver: request is too large'),
    ),
    (
        'a message above the gRPC size limit is rejected',
        put(key=b'a', value=b'x' * (LIMIT + 600000)),
        (
            S.RESOURCE_EXHAUSTED,
            'grpc: received message larger than max (%d vs. %d)'
            % (LIMIT + 600000 + 8, LIMIT + 524288),
        ),
    ),
]


def check_refused(client):
    for name, (method, request), want in REFUSED:
        TAP.equal(error_of(lambda: client.call(method, request)), want, name)


def check_wire(client):
    path = '/etcdserverpb.KV/Range'
    TAP.equal(
        error_of(lambda: raw(client, '/no.Such/Thing', b'')),
        (S.UNIMPLEMENTED, 'unknown service no.Such'),
        'an unknown service returns UNIMPLEMENTED',
    )
    TAP.equal(
        error_of(lambda: raw(client, '/etcdserverpb.KV/Thing', b'')),
        (S.UNIMPLEMENTED, 'unknown method Thing for service etcdserverpb.KV'),
        'an unknown method returns UNIMPLEMENTED',
    )
    TAP.equal(
        error_of(lambda: raw(client, '/nothing', b''))[0],
        S.UNIMPLEMENTED,
        'a path without a service returns UNIMPLEMENTED',
    )
    for name, data in (
        ('truncated', b'\x0a\x05a'),
        ('wrong wire type', b'\x0b'),
        ('endless varint', b'\x08' + b'\xff' * 20),
    ):
        code, text = error_of(lambda: raw(client, path, data)) or (None, '')
        TAP.ok(
            code == S.INTERNAL
            and text.startswith('grpc: error unmarshalling request'),
            'a malformed message (%s) returns an unmarshalling error' % name,
            (code, text),
        )
    code, text = error_of(
        lambda: raw(client, '/etcdserverpb.Auth/UserGet', b'\x0a\x02\xff\xfe')
    )
    TAP.ok(
        code == S.INTERNAL
        and text.startswith('grpc: error unmarshalling request'),
        'invalid UTF-8 in a user name returns an unmarshalling error',
    )
    code, text = error_of(
        lambda: raw(client, '/etcdserverpb.Auth/UserGet', b'\x0a\x03a\0b')
    )
    TAP.equal(code, S.INTERNAL, 'a zero byte in a user name is rejected')
    deep = b''
    for _ in range(3000):  # transactions in transactions
        inner = b'\x22' + varint(len(deep)) + deep
        deep = b'\x12' + varint(len(inner)) + inner
    TAP.equal(
        error_of(lambda: raw(client, '/etcdserverpb.KV/Txn', deep)),
        TOO_MANY,
        '3000 nested transactions are rejected as too many operations',
    )
    TAP.equal(
        error_of(
            lambda: raw(
                client, path, b'\x0a\x01a', compression=grpc.Compression.Gzip
            )
        ),
        (
            S.UNIMPLEMENTED,
            'grpc: Decompressor is not installed for grpc-encoding "gzip"',
        ),
        'a gzip-compressed request returns UNIMPLEMENTED',
    )
    TAP.equal(
        error_of(
            lambda: raw(
                client,
                path,
                b'\x0a\x01a',
                metadata=[('client-api-version', 'x')],
            )
        ),
        None,
        'a malformed client-api-version is ignored',
    )


def varint(n):
    out = b''
    while n >= 128:
        out += bytes([n & 127 | 128])
        n >>= 7
    return out + bytes([n])


def check_answers(client):
    call = lambda what: client.call(*what)
    first = call(put(key=b'k1', value=b'v1')).header.revision
    second = call(put(key=b'k1', value=b'v2', prev_kv=True))
    TAP.equal(
        (second.header.revision, second.prev_kv.value, second.prev_kv.version),
        (first + 1, b'v1', 1),
        'Put with prev_kv returns the previous version',
    )
    kv = call(rng(key=b'k1')).kvs[0]
    TAP.equal(
        (kv.create_revision, kv.mod_revision, kv.version, kv.value),
        (first, first + 1, 2, b'v2'),
        'Range returns the revisions, version and value of a key',
    )
    TAP.equal(
        call(rng(key=b'k1', revision=first)).kvs[0].value,
        b'v1',
        'Range at an old revision returns the old value',
    )
    TAP.ok(
        call(put(key=b'k1', ignore_value=True)).header.revision == first + 2
        and call(rng(key=b'k1')).kvs[0].value == b'v2',
        'Put with ignore_value creates a revision and keeps the value',
    )
    for i in range(10):
        call(put(key=b'r%d' % i, value=b'%d' % (9 - i)))
    page = call(rng(key=b'r', range_end=b's', limit=3))
    TAP.equal(
        ([kv.key for kv in page.kvs], page.more, page.count),
        ([b'r0', b'r1', b'r2'], True, 10),
        'Range with a limit sets more and reports the full count',
    )
    TAP.equal(
        [
            kv.key
            for kv in call(
                rng(key=b'r', range_end=b's', limit=2, sort_order=2)
            ).kvs
        ],
        [b'r9', b'r8'],
        'Range sorts keys in descending order',
    )
    TAP.equal(
        [
            kv.key
            for kv in call(
                rng(
                    key=b'r',
                    range_end=b's',
                    limit=2,
                    sort_target=4,
                    sort_order=1,
                )
            ).kvs
        ],
        [b'r9', b'r8'],
        'Range sorts by value',
    )
    only = call(rng(key=b'r', range_end=b's', keys_only=True, limit=1))
    TAP.equal(
        (only.kvs[0].key, only.kvs[0].value),
        (b'r0', b''),
        'Range with keys_only omits the values',
    )
    count = call(rng(key=b'r5', range_end=b'\0', count_only=True))
    TAP.equal(
        (len(count.kvs), count.count),
        (0, 5),
        'Range with count_only counts an open range and returns no keys',
    )
    TAP.equal(
        call(rng(key=b'r', range_end=b'r')).count,
        0,
        'a range whose end equals its key is empty',
    )
    gone = call(delete(key=b'r5', range_end=b's', prev_kv=True))
    TAP.equal(
        (gone.deleted, [kv.key for kv in gone.prev_kvs]),
        (5, [b'r5', b'r6', b'r7', b'r8', b'r9']),
        'DeleteRange with prev_kv returns the deleted keys',
    )
    TAP.equal(
        call(delete(key=b'none')).header.revision,
        gone.header.revision,
        'deleting a missing key creates no revision',
    )
    answer = call(
        txn(
            compare=[
                pb.Compare(
                    result=pb.Compare.EQUAL,
                    target=pb.Compare.VALUE,
                    key=b'k1',
                    value=b'v2',
                )
            ],
            success=[
                op_put(b't1', value=b'1'),
                op(request_range=pb.RangeRequest(key=b't1')),
                op_del(b't3'),
                op_txn(success=[op_put(b't2', value=b'2')]),
            ],
            failure=[op_put(b'no')],
        )
    )
    TAP.equal(
        (
            answer.succeeded,
            [r.WhichOneof('response') for r in answer.responses],
        ),
        (
            True,
            [
                'response_put',
                'response_range',
                'response_delete_range',
                'response_txn',
            ],
        ),
        'a successful transaction returns one response per operation',
    )
    TAP.equal(
        [kv.value for kv in answer.responses[1].response_range.kvs],
        [b'1'],
        "a range in a transaction sees the transaction's earlier writes",
    )
    TAP.equal(
        call(rng(key=b't1')).kvs[0].mod_revision,
        call(rng(key=b't2')).kvs[0].mod_revision,
        'the writes of a transaction and of its nested one share a revision',
    )


def check_txn_atomic(client):
    call = lambda what: client.call(*what)
    before = call(rng(key=b'\0', range_end=b'\0', count_only=True))
    failed = error_of(
        lambda: call(
            txn(
                success=[
                    op_put(b'atom1', value=b'x'),
                    op_put(b'atom2', lease=99),
                ]
            )
        )
    )
    after = call(rng(key=b'\0', range_end=b'\0', count_only=True))
    TAP.equal(
        (failed, after.header.revision, after.count),
        (
            (S.NOT_FOUND, 'etcdserver: requested lease not found'),
            before.header.revision,
            before.count,
        ),
        'a transaction that fails changes nothing',
    )


def check_compaction(client):
    call = lambda what: client.call(*what)
    for i in range(20):
        last = call(put(key=b'c', value=b'%d' % i)).header.revision
    call(compact(last - 5))
    TAP.equal(
        error_of(lambda: call(rng(key=b'c', revision=last - 6))),
        (
            S.OUT_OF_RANGE,
            'etcdserver: mvcc: required revision has been compacted',
        ),
        'Range below the compacted revision fails',
    )
    TAP.equal(
        call(rng(key=b'c', revision=last - 5)).kvs[0].value,
        b'14',
        'Range at the compacted revision succeeds',
    )
    TAP.equal(
        error_of(lambda: call(compact(last - 5))),
        (
            S.OUT_OF_RANGE,
            'etcdserver: mvcc: required revision has been compacted',
        ),
        'compacting twice at the same revision fails',
    )


def check_large_answers(client):
    for i in range(30):
        client.call(*put(key=b'big%02d' % i, value=bytes([i]) * 1000000))
    answer = client.call(*rng(key=b'big', range_end=b'bih'))
    TAP.equal(
        [len(kv.value) for kv in answer.kvs],
        [1000000] * 30,
        'Range returns a response of 30 MB',
    )
    answer = client.call(
        *txn(
            success=[
                op_put(b'x', value=b'y'),
                op(request_range=pb.RangeRequest(key=b'big', range_end=b'bih')),
            ]
        )
    )
    TAP.equal(
        len(answer.responses[1].response_range.kvs),
        30,
        'a write transaction returns a response of 30 MB',
    )
    all_big = op(request_range=pb.RangeRequest(key=b'big', range_end=b'bih'))
    answer = client.call(*txn(success=[all_big] * 9))
    TAP.equal(
        [len(r.response_range.kvs) for r in answer.responses],
        [30] * 9,
        'a read-only transaction returns 270 MB',
    )
    for i in range(30, 270):
        client.call(*put(key=b'big%03d' % i, value=bytes([i % 256]) * 1000000))
    answer = client.call(
        *rng(key=b'big', range_end=b'bih', sort_target=pb.RangeRequest.VALUE)
    )
    TAP.equal(
        [len(kv.value) for kv in answer.kvs],
        [1000000] * 270,
        'Range returns 270 MB sorted by value',
    )
    answer = client.delete(b'big', range_end=b'bih', prev_kv=True)
    TAP.equal(
        [len(kv.value) for kv in answer.prev_kvs],
        [1000000] * 270,
        'DeleteRange returns 270 MB of previous values',
    )


def check_deadline(client):
    stub = client.stub('KV/Range')
    future = stub.future(pb.RangeRequest(key=b'a'), timeout=60 * claviger.SLOW)
    future.cancel()
    TAP.ok(
        client.call(*rng(key=b'k1')).count == 1,
        'a cancelled request does not disturb the connection',
    )


def main():
    # a transaction that reads 270 MB takes a slow build some time
    server = claviger.Server(args=['--read-snapshot-max-age=600s']).start()
    client = claviger.Client(server)
    check_refused(client)
    check_wire(client)
    check_answers(client)
    check_txn_atomic(client)
    check_compaction(client)
    check_large_answers(client)
    check_deadline(client)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
