"""The common calls of etcd's gRPC API.  `client` is a claviger.Client, keys and
values are bytes, further keyword arguments are fields of the request, and a
call that fails raises grpc.RpcError."""

import claviger

protos = claviger.load_protos()
pb = protos['etcdserverpb']


def call(client, method, timeout=60, **fields):
    """call(client, 'KV/Put', key=b'a'): a unary method of etcdserverpb, with
    the fields of its request."""
    service, name = method.split('/')
    if service == 'Auth' and not name.startswith('Auth'):
        name = 'Auth' + name
    elif name == 'Compact':
        name = 'Compaction'
    return client.call(
        'etcdserverpb.' + method,
        getattr(pb, name + 'Request')(**fields),
        getattr(pb, name + 'Response'),
        timeout,
    )


def put(client, key, value=b'v', timeout=60, **fields):
    """Returns the revision."""
    return call(
        client, 'KV/Put', timeout, key=key, value=value, **fields
    ).header.revision


def get(client, key, timeout=60, **fields):
    """Returns the RangeResponse."""
    return call(client, 'KV/Range', timeout, key=key, **fields)


def delete(client, key, end=b''):
    """Returns the revision."""
    return call(
        client, 'KV/DeleteRange', key=key, range_end=end
    ).header.revision


def padded_txn(key, nbytes):
    """The fields of a transaction whose log entry has this size, but which only
    stores an empty value."""
    return dict(success=[op_put(key)], failure=[op_put(key, bytes(nbytes))])


def op_put(key, value=b'', **fields):
    """A Put for a transaction."""
    return pb.RequestOp(
        request_put=pb.PutRequest(key=key, value=value, **fields)
    )


def grant(client, seconds=900):
    """Returns the ID of a new lease."""
    return call(client, 'Lease/LeaseGrant', TTL=seconds).ID


def revoke(client, lease):
    """Returns the LeaseRevokeResponse."""
    return call(client, 'Lease/LeaseRevoke', ID=lease)


def contenders(client, prefix):
    """The KeyValues of a lock or an election, oldest first."""
    return get(
        client,
        prefix,
        range_end=prefix[:-1] + bytes([prefix[-1] + 1]),
        sort_target='CREATE',
    ).kvs


def leader_of(client, name):
    """The KeyValue of an election's leader."""
    election = protos['v3electionpb']
    return client.call(
        'v3electionpb.Election/Leader',
        election.LeaderRequest(name=name),
        election.LeaderResponse,
    ).kv


def auth(client, method, timeout=60, **fields):
    """auth(client, 'UserAdd', name='ann'): returns the response of a method of
    the Auth service."""
    return call(client, 'Auth/' + method, timeout, **fields)


def token_of(server, name, password, timeout=60, **tls):
    """Log in on a new connection, which is then closed.  `tls` is passed to
    claviger.Client."""
    client = claviger.Client(server, **tls)
    try:
        return auth(
            client, 'Authenticate', timeout, name=name, password=password
        ).token
    finally:
        client.close()
