#!/usr/bin/python3
# build: asan
"""Every RPC x {auth off, anonymous, bad token, user without role, user with
role, root, CN, CN that no user has, auditor} against the table rpc_matrix.tsv.
In permissive mode the calls of applications behave as with auth off, and all
others as with auth on.

With --json the same is asked through the JSON gateway (authz/gateway_matrix.t),
but for what has no path there.
"""
import os
import sys

import grpc

import claviger
from claviger import authpb, pb, protos
from claviger.client import console, jsonclient
from claviger.client.rpc import RPCS, rpc_of

TAP = claviger.Tap()

ANSWERS = {
    'fr': (
        grpc.StatusCode.OUT_OF_RANGE,
        'etcdserver: mvcc: required revision is a future revision',
    ),
    'mf': (grpc.StatusCode.NOT_FOUND, 'etcdserver: member not found'),
    'ux': (
        grpc.StatusCode.FAILED_PRECONDITION,
        'etcdserver: Peer URLs already exists',
    ),
    'bl': (
        grpc.StatusCode.FAILED_PRECONDITION,
        'etcdserver: bad leader transferee',
    ),
    # a stream that goes on until the caller's own deadline
    'on': (grpc.StatusCode.DEADLINE_EXCEEDED, 'Deadline Exceeded'),
    'nd': (
        grpc.StatusCode.FAILED_PRECONDITION,
        'etcdserver: no inflight downgrade job',
    ),
    'ue': (grpc.StatusCode.INVALID_ARGUMENT, 'etcdserver: user name is empty'),
    'it': (grpc.StatusCode.UNAUTHENTICATED, 'etcdserver: invalid auth token'),
    'pd': (grpc.StatusCode.PERMISSION_DENIED, 'etcdserver: permission denied'),
    'ne': (
        grpc.StatusCode.FAILED_PRECONDITION,
        'etcdserver: authentication is not enabled',
    ),
}


def make_certificates(directory):
    """A CA, the server's certificate, and clients' by the name of their CN."""
    claviger.make_certificates(directory, 'role', 'unknown', 'nameless|cn|')


def txn(compare=(), success=(), failure=()):
    return pb.TxnRequest(compare=compare, success=success, failure=failure)


def op_put(key, **more):
    return pb.RequestOp(request_put=pb.PutRequest(key=key, value=b'v', **more))


def op_range(key, end=b''):
    return pb.RequestOp(request_range=pb.RangeRequest(key=key, range_end=end))


def exists(key, end=b''):
    return pb.Compare(
        result=pb.Compare.GREATER,
        target=pb.Compare.VERSION,
        key=key,
        version=0,
        range_end=end,
    )


KV, CL, MA, AU = (
    'etcdserverpb.KV/',
    'etcdserverpb.Cluster/',
    'etcdserverpb.Maintenance/',
    'etcdserverpb.Auth/',
)
LE = 'etcdserverpb.Lease/'
LO, EL = 'v3lockpb.Lock/', 'v3electionpb.Election/'
H = protos['health']
L = protos['v3lockpb']
C = protos['v3electionpb']


def simple(service, method, request):
    return lambda client, env: client.call(service + method, request)


def rng(**fields):
    return simple(KV, 'Range', pb.RangeRequest(**fields))


def put(**fields):
    return simple(KV, 'Put', pb.PutRequest(value=b'v', **fields))


class Refused(grpc.RpcError):
    """What a watch is refused with, from the text that says it."""

    def __init__(self, reason):
        name, self.text = reason[len('rpc error: code = ') :].split(' desc = ')
        self.status = {
            'PermissionDenied': grpc.StatusCode.PERMISSION_DENIED,
            'Unauthenticated': grpc.StatusCode.UNAUTHENTICATED,
            'InvalidArgument': grpc.StatusCode.INVALID_ARGUMENT,
        }[name]

    def code(self):
        return self.status

    def details(self):
        return self.text


def watch(**fields):
    def run(client, env):
        answer = client.first(
            'Watch/Watch', create_request=pb.WatchCreateRequest(**fields)
        )
        if answer.canceled:
            assert answer.created and answer.watch_id == -1, answer
            raise Refused(answer.cancel_reason)

    return run


def range_stream(**fields):
    return lambda client, env: client.stream('KV/RangeStream', **fields)


def health_watch(client, env):
    stub = client.stub('grpc.health.v1.Health/Watch')
    metadata = client.metadata()
    for service, want in (
        ('', H.HealthCheckResponse.SERVING),
        ('x', H.HealthCheckResponse.SERVICE_UNKNOWN),
    ):
        call = stub(
            H.HealthCheckRequest(service=service),
            timeout=60 * claviger.SLOW,
            metadata=metadata,
        )
        answer = next(call)
        call.cancel()
        assert answer.status == want, answer


def delete(**fields):
    return simple(KV, 'DeleteRange', pb.DeleteRangeRequest(**fields))


def transaction(**fields):
    return simple(KV, 'Txn', txn(**fields))


def compact(client, env):
    return client.call('KV/Compact', revision=env.bump_revision())


def auth(method, request):
    return simple(AU, method, request)


# leases by what hangs on them: the role may read and write a5, only write w1,
# only read q1
EMPTY, OWN, OTHERS, WRITE_ONLY, READ_ONLY = 10, 11, 12, 13, 14
LEASED = {OWN: b'a5', OTHERS: b'z5', WRITE_ONLY: b'w1', READ_ONLY: b'q1'}


def lease_case(ids, call):
    def run(client, env):
        env.leases(ids)
        return call(client, env)

    return run


def queue_case(name, call, leader=None):
    """Nobody stands in the queue; or one does."""

    def run(client, env):
        env.root.delete(name + b'/', range_end=name + b'0')
        if leader is not None:
            env.root.put(name + b'/1', leader)
        return call()(client, env)

    return run


def proclaim(name):
    def run(client, env):
        revision = env.root.put(name + b'/1').header.revision
        kvs = env.root.range(name + b'/1').kvs
        assert kvs[0].mod_revision == revision
        return client.call(
            'v3electionpb.Election/Proclaim',
            leader=C.LeaderKey(key=name + b'/1', rev=kvs[0].create_revision),
        )

    return run


def observe(name):
    """The first answer; the stream goes on for ever."""

    def run(client, env):
        env.root.put(name + b'/1')
        client.first('v3electionpb.Election/Observe', name=name)

    return run


def keep_alive(lease):
    return lambda client, env: client.stream('Lease/LeaseKeepAlive', ID=lease)


NESTED_PUT = pb.RequestOp(request_txn=txn(success=[op_put(b'z1')]))
NESTED_COMPARE = pb.RequestOp(
    request_txn=txn(compare=[exists(b'z1')], success=[op_put(b'a1')])
)
PERMISSION = authpb.Permission(
    permType=authpb.Permission.READ, key=b'x', range_end=b'y'
)

CASES = {
    'range-inside': rng(key=b'a1'),
    'range-inside-serializable': rng(key=b'a1', serializable=True),
    'range-outside': rng(key=b'z1'),
    'range-write-only-key': rng(key=b'w1'),
    'range-read-only-key': rng(key=b'q1'),
    'range-wider': rng(key=b'a', range_end=b'c'),
    'range-from-key': rng(key=b'a', range_end=b'\0'),
    'range-whole': rng(key=b'\0', range_end=b'\0'),
    'range-count-only-outside': rng(key=b'z1', count_only=True),
    'put-inside': put(key=b'a1'),
    'put-outside': put(key=b'z1'),
    'put-read-only-key': put(key=b'q1'),
    'put-write-only-key': put(key=b'w1'),
    'put-prev-kv-write-only-key': put(key=b'w1', prev_kv=True),
    'delete-inside': delete(key=b'a2'),
    'delete-wider': delete(key=b'a2', range_end=b'c'),
    'delete-write-only-key': delete(key=b'w1'),
    'delete-prev-kv-write-only-key': delete(key=b'w1', prev_kv=True),
    'txn-inside': transaction(
        compare=[exists(b'a1')],
        success=[op_put(b'a3')],
        failure=[op_range(b'a1')],
    ),
    'txn-read-only-inside': transaction(success=[op_range(b'a', b'b')]),
    'txn-read-only-outside': transaction(success=[op_range(b'z1')]),
    'txn-compare-outside': transaction(
        compare=[exists(b'z1')], success=[op_put(b'a3')]
    ),
    'txn-compare-range-wider': transaction(
        compare=[exists(b'a', b'c')], success=[op_put(b'a3')]
    ),
    'txn-branch-not-taken-outside': transaction(
        compare=[exists(b'a1')],
        success=[op_put(b'a3')],
        failure=[op_put(b'z1')],
    ),
    'txn-nested-put-outside': transaction(success=[NESTED_PUT]),
    'txn-nested-compare-outside': transaction(success=[NESTED_COMPARE]),
    'txn-put-prev-kv-write-only-key': transaction(
        success=[op_put(b'w1', prev_kv=True)]
    ),
    'compact': compact,
    'member-list': simple(CL, 'MemberList', pb.MemberListRequest()),
    'status': simple(MA, 'Status', pb.StatusRequest()),
    'health-check': simple(
        'grpc.health.v1.Health/', 'Check', H.HealthCheckRequest()
    ),
    'health-list': simple(
        'grpc.health.v1.Health/', 'List', H.HealthListRequest()
    ),
    'auth-status': auth('AuthStatus', pb.AuthStatusRequest()),
    'authenticate': simple(
        AU, 'Authenticate', pb.AuthenticateRequest(name='role', password='role')
    ),
    'user-add': auth(
        'UserAdd', pb.AuthUserAddRequest(name='new', password='new')
    ),
    'user-get-role': auth('UserGet', pb.AuthUserGetRequest(name='role')),
    'user-get-norole': auth('UserGet', pb.AuthUserGetRequest(name='norole')),
    'user-list': auth('UserList', pb.AuthUserListRequest()),
    'user-change-password': auth(
        'UserChangePassword',
        pb.AuthUserChangePasswordRequest(name='victim', password='x'),
    ),
    'user-grant-role': auth(
        'UserGrantRole',
        pb.AuthUserGrantRoleRequest(user='victim', role='spare'),
    ),
    'user-revoke-role': auth(
        'UserRevokeRole',
        pb.AuthUserRevokeRoleRequest(name='victim', role='kept'),
    ),
    'user-delete': auth('UserDelete', pb.AuthUserDeleteRequest(name='victim')),
    'role-add': auth('RoleAdd', pb.AuthRoleAddRequest(name='newrole')),
    'role-get': auth('RoleGet', pb.AuthRoleGetRequest(role='r')),
    'role-list': auth('RoleList', pb.AuthRoleListRequest()),
    'role-grant-permission': auth(
        'RoleGrantPermission',
        pb.AuthRoleGrantPermissionRequest(name='spare', perm=PERMISSION),
    ),
    'role-revoke-permission': auth(
        'RoleRevokePermission',
        pb.AuthRoleRevokePermissionRequest(role='kept', key=b'k'),
    ),
    'role-delete': auth('RoleDelete', pb.AuthRoleDeleteRequest(role='spare')),
    'auth-enable': auth('AuthEnable', pb.AuthEnableRequest()),
    'auth-disable': auth('AuthDisable', pb.AuthDisableRequest()),
    'range-stream': range_stream(key=b'a1'),
    'range-stream-outside': range_stream(key=b'a', range_end=b'c'),
    'range-stream-future': range_stream(key=b'z', revision=1 << 40),
    'watch-nothing': lambda c, env: c.stream('Watch/Watch', timeout=0.3),
    'watch-inside': watch(key=b'a1'),
    'watch-span-inside': watch(key=b'a', range_end=b'b', prev_kv=True),
    'watch-outside': watch(key=b'c'),
    'watch-wider': watch(key=b'a', range_end=b'c'),
    'watch-read-only-key': watch(key=b'q1'),
    'watch-read-only-key-and-on': watch(key=b'q1', range_end=b'\0'),
    'watch-write-only-key': watch(key=b'w1'),
    'watch-whole': watch(key=b'\0', range_end=b'\0'),
    'watch-empty-key': watch(key=b''),
    'lease-grant': simple(LE, 'LeaseGrant', pb.LeaseGrantRequest(TTL=10)),
    'lease-revoke-without-keys': lease_case(
        (EMPTY,), simple(LE, 'LeaseRevoke', pb.LeaseRevokeRequest(ID=EMPTY))
    ),
    'lease-revoke-own': lease_case(
        (OWN,), simple(LE, 'LeaseRevoke', pb.LeaseRevokeRequest(ID=OWN))
    ),
    'lease-revoke-others': lease_case(
        (OTHERS,), simple(LE, 'LeaseRevoke', pb.LeaseRevokeRequest(ID=OTHERS))
    ),
    'lease-revoke-read-only-key': lease_case(
        (READ_ONLY,),
        simple(LE, 'LeaseRevoke', pb.LeaseRevokeRequest(ID=READ_ONLY)),
    ),
    'lease-keep-alive-unknown': keep_alive(1),
    'lease-keep-alive-without-keys': lease_case((EMPTY,), keep_alive(EMPTY)),
    'lease-keep-alive-own': lease_case((OWN,), keep_alive(OWN)),
    'lease-keep-alive-others': lease_case((OTHERS,), keep_alive(OTHERS)),
    'lease-keep-alive-read-only-key': lease_case(
        (READ_ONLY,), keep_alive(READ_ONLY)
    ),
    'lease-time-to-live': lease_case(
        (OTHERS,),
        simple(LE, 'LeaseTimeToLive', pb.LeaseTimeToLiveRequest(ID=OTHERS)),
    ),
    'lease-time-to-live-keys-own': lease_case(
        (OWN,),
        simple(
            LE, 'LeaseTimeToLive', pb.LeaseTimeToLiveRequest(ID=OWN, keys=True)
        ),
    ),
    'lease-time-to-live-keys-others': lease_case(
        (OTHERS,),
        simple(
            LE,
            'LeaseTimeToLive',
            pb.LeaseTimeToLiveRequest(ID=OTHERS, keys=True),
        ),
    ),
    'lease-time-to-live-keys-write-only-key': lease_case(
        (WRITE_ONLY,),
        simple(
            LE,
            'LeaseTimeToLive',
            pb.LeaseTimeToLiveRequest(ID=WRITE_ONLY, keys=True),
        ),
    ),
    'lease-leases-own': lease_case(
        (EMPTY, OWN, READ_ONLY),
        simple(LE, 'LeaseLeases', pb.LeaseLeasesRequest()),
    ),
    'lease-leases-others': lease_case(
        (EMPTY, OWN, OTHERS), simple(LE, 'LeaseLeases', pb.LeaseLeasesRequest())
    ),
    'put-with-own-lease': lease_case((OWN,), put(key=b'a1', lease=OWN)),
    'put-with-others-lease': lease_case(
        (OTHERS,), put(key=b'a1', lease=OTHERS)
    ),
    'txn-put-with-others-lease': lease_case(
        (OTHERS,), transaction(success=[op_put(b'a1', lease=OTHERS)])
    ),
    'member-add': simple(
        CL, 'MemberAdd', pb.MemberAddRequest(peerURLs=['http://localhost:2380'])
    ),
    'member-remove': simple(CL, 'MemberRemove', pb.MemberRemoveRequest(ID=1)),
    'member-update': simple(CL, 'MemberUpdate', pb.MemberUpdateRequest(ID=1)),
    'member-promote': simple(
        CL, 'MemberPromote', pb.MemberPromoteRequest(ID=1)
    ),
    'alarm': simple(MA, 'Alarm', pb.AlarmRequest()),
    'alarm-deactivate': simple(
        MA,
        'Alarm',
        pb.AlarmRequest(action=pb.AlarmRequest.DEACTIVATE, alarm=pb.NOSPACE),
    ),
    'defragment': simple(MA, 'Defragment', pb.DefragmentRequest()),
    'hash': simple(MA, 'Hash', pb.HashRequest()),
    'hash-kv': simple(MA, 'HashKV', pb.HashKVRequest()),
    'snapshot': lambda c, env: c.stream('Maintenance/Snapshot'),
    'move-leader': simple(MA, 'MoveLeader', pb.MoveLeaderRequest(targetID=1)),
    'follow_state': simple(
        'clavigerpb.Migration/', 'Follow', protos['clavigerpb'].FollowRequest()
    ),
    'downgrade': simple(
        MA, 'Downgrade', pb.DowngradeRequest(action=pb.DowngradeRequest.CANCEL)
    ),
    'lock': queue_case(
        b'a-lock', lambda: simple(LO, 'Lock', L.LockRequest(name=b'a-lock'))
    ),
    'lock-others': queue_case(
        b'z-lock', lambda: simple(LO, 'Lock', L.LockRequest(name=b'z-lock'))
    ),
    'lock-with-own-lease': lease_case(
        (OWN,),
        queue_case(
            b'a-lock',
            lambda: simple(
                LO, 'Lock', L.LockRequest(name=b'a-lock', lease=OWN)
            ),
        ),
    ),
    'lock-with-others-lease': lease_case(
        (OTHERS,),
        queue_case(
            b'a-lock',
            lambda: simple(
                LO, 'Lock', L.LockRequest(name=b'a-lock', lease=OTHERS)
            ),
        ),
    ),
    'unlock': simple(LO, 'Unlock', L.UnlockRequest(key=b'a-lock/1')),
    'unlock-others': simple(LO, 'Unlock', L.UnlockRequest(key=b'z-lock/1')),
    'campaign': queue_case(
        b'a-vote',
        lambda: simple(
            EL, 'Campaign', C.CampaignRequest(name=b'a-vote', value=b'v')
        ),
    ),
    'campaign-others': queue_case(
        b'z-vote',
        lambda: simple(
            EL, 'Campaign', C.CampaignRequest(name=b'z-vote', value=b'v')
        ),
    ),
    'proclaim': proclaim(b'a-vote'),
    'proclaim-others': proclaim(b'z-vote'),
    'leader': queue_case(
        b'a-vote',
        lambda: simple(EL, 'Leader', C.LeaderRequest(name=b'a-vote')),
        b'leader',
    ),
    'leader-others': queue_case(
        b'z-vote',
        lambda: simple(EL, 'Leader', C.LeaderRequest(name=b'z-vote')),
        b'leader',
    ),
    'resign': simple(
        EL,
        'Resign',
        C.ResignRequest(leader=C.LeaderKey(key=b'a-vote/1', rev=1)),
    ),
    'resign-others': simple(
        EL,
        'Resign',
        C.ResignRequest(leader=C.LeaderKey(key=b'z-vote/1', rev=1)),
    ),
    'observe': observe(b'a-vote'),
    'observe-others': observe(b'z-vote'),
    'health-watch': health_watch,
}


# gRPC only, as in etcd; and a stream on which nothing comes back
NOT_IN_JSON = (
    'follow_state',
    'watch-nothing',
    'health-check',
    'health-list',
    'health-watch',
    'range-stream',
    'range-stream-outside',
    'range-stream-future',
)


# what permissive mode opens, from the manual; of Alarm only the list
FOR_APPLICATIONS = (
    KV,
    LE,
    LO,
    EL,
    'etcdserverpb.Watch/',
    CL + 'MemberList',
    MA + 'Status',
)


class Recorder:
    """A client that notes the RPCs that it is used for."""

    def __init__(self, client):
        self.client, self.paths = client, []

    def __getattr__(self, name):
        attribute = getattr(self.client, name)
        if name not in ('call', 'stream', 'first', 'stub'):
            return attribute

        def record(method, *rest, **fields):
            self.paths.append(rpc_of(method).path)
            return attribute(method, *rest, **fields)

        return record


class Environment:
    """What the cases find: made anew by root before each call."""

    def __init__(self, root):
        self.root = root

    def quietly(self, method, request):
        try:
            self.root.call(method, request)
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.FAILED_PRECONDITION, error

    def prepare(self):
        q = self.quietly
        for key in (b'a1', b'a2', b'q1', b'w1', b'z1'):
            self.root.put(key, b'1')
        for name in ('new', 'victim'):
            q(AU + 'UserDelete', pb.AuthUserDeleteRequest(name=name))
        for name in ('newrole', 'spare', 'kept'):
            q(AU + 'RoleDelete', pb.AuthRoleDeleteRequest(role=name))
        q(
            AU + 'UserAdd',
            pb.AuthUserAddRequest(
                name='victim', options=authpb.UserAddOptions(no_password=True)
            ),
        )
        q(AU + 'RoleAdd', pb.AuthRoleAddRequest(name='spare'))
        q(AU + 'RoleAdd', pb.AuthRoleAddRequest(name='kept'))
        q(
            AU + 'RoleGrantPermission',
            pb.AuthRoleGrantPermissionRequest(
                name='kept', perm=authpb.Permission(key=b'k')
            ),
        )
        q(
            AU + 'UserGrantRole',
            pb.AuthUserGrantRoleRequest(user='victim', role='kept'),
        )

    def leases(self, ids):
        """These leases with their keys, and none of the others."""
        for lease in (EMPTY, *LEASED):
            try:
                self.root.call('Lease/LeaseRevoke', ID=lease)
            except grpc.RpcError as error:
                assert error.code() == grpc.StatusCode.NOT_FOUND, error
        for lease in ids:
            self.root.call('Lease/LeaseGrant', ID=lease, TTL=100)
            if lease in LEASED:
                self.root.put(LEASED[lease], lease=lease)

    def bump_revision(self):
        answer = self.root.put(b'bump', b'1')
        return answer.header.revision


def outcome(call, client, env):
    try:
        call(client, env)
        return 'ok'
    except grpc.RpcError as error:
        got = (error.code(), error.details())
    # whose clock strikes first: the server's, or the client's
    if got == (grpc.StatusCode.DEADLINE_EXCEEDED, 'context deadline exceeded'):
        return 'on'
    for name, answer in ANSWERS.items():
        if got == answer:
            return name
    if got[0] == grpc.StatusCode.UNIMPLEMENTED and got[1].startswith(
        'unknown method '
    ):
        return 'un'
    return '%s: %s' % got


def set_up(root):
    for name in ('root', 'norole', 'role', 'auditor'):
        root.call('Auth/UserAdd', name=name, password=name)
    for name in ('root', 'r'):
        root.call('Auth/RoleAdd', name=name)
    T = authpb.Permission
    for perm in (
        T(permType=T.READWRITE, key=b'a', range_end=b'b'),
        T(permType=T.WRITE, key=b'w1'),
        T(permType=T.READ, key=b'q1'),
    ):
        root.call('Auth/RoleGrantPermission', name='r', perm=perm)
    for user, role in (
        ('root', 'root'),
        ('role', 'r'),
        ('auditor', 'clav_auditor'),
    ):
        root.call('Auth/UserGrantRole', user=user, role=role)


def main():
    table = [
        line.rstrip('\n').split('\t')
        for line in open(
            os.path.join(
                os.path.dirname(os.path.abspath(__file__)), 'rpc_matrix.tsv'
            )
        )
        if not line.startswith('#')
    ]
    columns, rows = table[0][1:], table[1:]
    TAP.equal(
        sorted(row[0] for row in rows),
        sorted(CASES),
        'rpc_matrix.tsv lists exactly the cases of this test',
    )
    client_class = claviger.Client
    if '--json' in sys.argv:
        client_class = jsonclient.JsonClient
        # no path, or nothing that comes back
        rows = [row for row in rows if row[0] not in NOT_IN_JSON]

    certs = claviger.path('certs')
    os.mkdir(certs)
    make_certificates(certs)
    path = lambda name: os.path.join(certs, name)
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--cert-file',
            path('server.crt'),
            '--key-file',
            path('server.key'),
            '--trusted-ca-file',
            path('ca.crt'),
            '--client-cert-auth',
        ],
        scheme='https',
        console=True,
    ).start()

    def client(cn='nameless', token=None, client_class=client_class):
        return client_class(
            server, path('ca.crt'), path(cn + '.crt'), path(cn + '.key'), token
        )

    def log_in(name, client_class=client_class):
        answer = client().call('Auth/Authenticate', name=name, password=name)
        return client(token=answer.token, client_class=client_class)

    root = client(client_class=claviger.Client)
    set_up(root)
    env = Environment(root)

    def run(column, who):
        for row in rows:
            want = row[1 + columns.index(column)]
            if want == '-':
                continue
            if want in ('ok', 'pd'):
                env.prepare()
            TAP.equal(
                outcome(CASES[row[0]], who, env),
                want,
                '%s gets the result in rpc_matrix.tsv for the client "%s"'
                % (row[0], column),
            )

    def run_permissive(column, who):
        env.prepare()
        for row in rows:
            got = outcome(CASES[row[0]], who, env)
            is_open = (
                who.paths[-1].startswith(FOR_APPLICATIONS) or row[0] == 'alarm'
            )
            TAP.equal(
                got,
                row[1 + columns.index('off' if is_open else column)],
                '%s gets the expected result in permissive mode for the client "%s"'
                % (row[0], column),
            )
        every = jsonclient.routes() if '--json' in sys.argv else RPCS
        TAP.equal(
            set(every) - set(who.paths),
            set(),
            'the cases cover every RPC in rpclist.h',
        )

    run('off', client())
    console.Client(server, path=server.socket_path).ask(
        'AUTH ENABLE PERMISSIVE'
    )
    env.root = log_in('root', claviger.Client)
    run_permissive('anon', Recorder(client()))
    run_permissive('norole', Recorder(log_in('norole')))
    env.root.call('Auth/AuthEnable')
    run('anon', client())
    run('bad', client(token='notAToken.17'))
    run('norole', log_in('norole'))
    run('role', log_in('role'))
    run('auditor', log_in('auditor'))
    run('cn', client('role'))
    run('unknown', client('unknown'))
    run('root', log_in('root'))  # ends with auth disable

    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
