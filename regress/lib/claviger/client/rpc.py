"""The gRPC client of the tests.

    client = Client(server, token=token)
    client.put('a', '1')
    client.call('Lease/LeaseGrant', TTL=60).ID

A method is named 'Service/Method', with its package in front unless that is
etcdserverpb.  Keyword arguments are the fields of the request.  A call that
fails raises grpc.RpcError.  Time limits are in seconds, and are multiplied by
SLOW.

The message classes are generated from the project's .proto files when the test
starts.  rawgrpc.py has a client for tests that must control the connection.
"""

import base64
import collections
import contextlib
import copy
import os
import pathlib
import re
import subprocess
import threading
import types

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from claviger.harness.environment import SLOW, TOP
from claviger.harness.scratch import path

Rpc = collections.namedtuple('Rpc', 'symbol path kind flags request response')


def _load_protos():
    """For each .proto file, by its name, what its generated module would have.

    The messages are in a pool of their own, so that a test can also import a
    client library that defines the same names.
    """
    source = pathlib.Path(TOP, 'src', 'common', 'proto')
    output = path('protos')
    names = sorted(file.name for file in source.glob('*.proto'))
    subprocess.run(
        ['protoc', '--include_imports', '-o', output, *names],
        check=True,
        cwd=source,
    )
    files = descriptor_pb2.FileDescriptorSet.FromString(
        pathlib.Path(output).read_bytes()
    ).file
    pool, modules = descriptor_pool.DescriptorPool(), {}
    # protobuf 4.22 has replaced the factory with a function
    class_of = (
        getattr(message_factory, 'GetMessageClass', None)
        or message_factory.MessageFactory(pool).GetPrototype
    )
    for file in files:
        pool.Add(file)
        descriptor = pool.FindFileByName(file.name)
        members = {
            name: class_of(message)
            for name, message in descriptor.message_types_by_name.items()
        }
        for enum in descriptor.enum_types_by_name.values():
            members.update((value.name, value.number) for value in enum.values)
        modules[file.name.removesuffix('.proto')] = types.SimpleNamespace(
            DESCRIPTOR=descriptor, **members
        )
    return modules


def _read_rpclist():
    """The rows of rpclist.h by path, with the classes of their messages."""

    def letters(name):
        return re.sub('[._]|descriptor$', '', name).lower()

    classes = {
        letters(kind.full_name): getattr(module, name)
        for module in protos.values()
        for name, kind in module.DESCRIPTOR.message_types_by_name.items()
    }
    with open(
        os.path.join(TOP, 'src', 'include', 'request', 'rpclist.h')
    ) as file:
        rows = [
            [column.strip(' \n\t"') for column in row.split(',')]
            for row in re.findall(r'^RPC\(([^)]*)', file.read(), re.M)
        ]
    rpcs = [
        Rpc(
            symbol,
            service + '/' + method,
            kind,
            flags,
            classes[letters(request)],
            classes[letters(response)],
        )
        for symbol, service, method, kind, flags, request, response, _ in rows
    ]
    return {rpc.path: rpc for rpc in rpcs}


protos = _load_protos()
pb, authpb = protos['etcdserverpb'], protos['authpb']
RPCS = _read_rpclist()


def rpc_of(method):
    """The Rpc for a name such as 'KV/Put' or 'v3lockpb.Lock/Lock'."""
    return RPCS[method if '.' in method else 'etcdserverpb.' + method]


def _bytes(text):
    return text.encode() if isinstance(text, str) else text


def message_of(rpc, request, fields):
    """The request of a call, which is given either as a message or as fields."""
    assert request is None or isinstance(request, rpc.request) and not fields
    return rpc.request(**fields) if request is None else request


class Calls:
    """Short forms of the common calls, for a class that has call().

    Keys and values are strings or bytes.  Further keyword arguments are passed
    on to call().
    """

    def put(self, key, value=b'', **more):
        """Returns the PutResponse."""
        return self.call('KV/Put', key=_bytes(key), value=_bytes(value), **more)

    def range(self, key, **more):
        """Returns the RangeResponse."""
        return self.call('KV/Range', key=_bytes(key), **more)

    def get(self, key, **more):
        """The value as bytes, or None if the key does not exist."""
        found = self.range(key, **more).kvs
        return found[0].value if found else None

    def delete(self, key, **more):
        """Returns the DeleteRangeResponse."""
        return self.call('KV/DeleteRange', key=_bytes(key), **more)

    def grant_lease(self, seconds=900, **more):
        """Returns the ID of a new lease."""
        return self.call('Lease/LeaseGrant', TTL=seconds, **more).ID

    def revoke_lease(self, lease, **more):
        """Returns the LeaseRevokeResponse."""
        return self.call('Lease/LeaseRevoke', ID=lease, **more)


class Client(Calls):
    """One connection to server.endpoint.  With a CA file, it uses TLS; cert and
    key are files too."""

    def __init__(self, server, ca=None, cert=None, key=None, token=None):
        # a connection of its own, not one shared with earlier clients
        options = [
            ('grpc.max_receive_message_length', -1),
            ('grpc.use_local_subchannel_pool', 1),
        ]
        if ca:
            read = lambda path: open(path, 'rb').read()
            credentials = grpc.ssl_channel_credentials(
                read(ca),
                read(key) if key else None,
                read(cert) if cert else None,
            )
            self.channel = grpc.secure_channel(
                server.endpoint, credentials, options
            )
        else:
            self.channel = grpc.insecure_channel(server.endpoint, options)
        self.token = token

    def with_token(self, token):
        """A client on the same channel with another token."""
        other = copy.copy(self)
        other.token = token
        return other

    def metadata(self):
        """The gRPC metadata that carries the token."""
        return [] if self.token is None else [('token', self.token)]

    def stub(self, method):
        """The callable of the grpc module, for a test that needs a future or
        controls a stream itself."""
        rpc = rpc_of(method)
        make = {
            'RPC_UNARY': self.channel.unary_unary,
            'RPC_BIDI': self.channel.stream_stream,
        }.get(rpc.kind, self.channel.unary_stream)
        return make(
            '/' + rpc.path,
            rpc.request.SerializeToString,
            rpc.response.FromString,
        )

    def call(self, method, request=None, *, timeout=60, metadata=(), **fields):
        """The response of a unary method."""
        request = message_of(rpc_of(method), request, fields)
        return self.stub(method)(
            request,
            timeout=timeout * SLOW,
            metadata=[*metadata, *self.metadata()],
        )

    def stream(self, method, request=None, *, timeout=60, **fields):
        """Send one request and end the client's half of the stream.  Returns
        the list of all responses."""
        rpc = rpc_of(method)
        request = message_of(rpc, request, fields)
        requests = iter([request]) if rpc.kind == 'RPC_BIDI' else request
        return list(
            self.stub(method)(
                requests, timeout=timeout * SLOW, metadata=self.metadata()
            )
        )

    def first(self, method, request=None, *, timeout=60, **fields):
        """The first response of a stream that would never end."""
        rpc, done = rpc_of(method), threading.Event()
        request = message_of(rpc, request, fields)

        def requests():
            yield request
            done.wait(timeout * SLOW)

        call = self.stub(method)(
            requests() if rpc.kind == 'RPC_BIDI' else request,
            timeout=timeout * SLOW,
            metadata=self.metadata(),
        )
        try:
            return next(call)
        finally:
            call.cancel()
            done.set()

    def close(self):
        self.channel.close()


def token_of(server, name, password, timeout=60, **tls):
    """Log in on a new connection, which is then closed.  `tls` is passed to
    Client."""
    with contextlib.closing(Client(server, **tls)) as client:
        return client.call(
            'Auth/Authenticate', timeout=timeout, name=name, password=password
        ).token


def error_of(call):
    """(code, text) of the refusal, or None when the call succeeds."""
    try:
        call()
        return None
    except grpc.RpcError as error:
        return (error.code(), error.details())


def text_of(call):
    """The text of the refusal, or None when the call succeeds."""
    error = error_of(call)
    return error and error[1]


def b64(text):
    """A text, or bytes, as the JSON API has them."""
    return base64.b64encode(
        text if isinstance(text, bytes) else text.encode()
    ).decode()


def op_put(key, value=b'', **fields):
    """A Put for a transaction."""
    return pb.RequestOp(
        request_put=pb.PutRequest(key=key, value=value, **fields)
    )


def padded_txn(key, nbytes):
    """The fields of a transaction whose log entry has this size, but which only
    stores an empty value."""
    return dict(success=[op_put(key)], failure=[op_put(key, bytes(nbytes))])


def contenders(client, prefix):
    """The KeyValues of a lock or an election, oldest first."""
    return client.range(
        prefix,
        range_end=prefix[:-1] + bytes([prefix[-1] + 1]),
        sort_target='CREATE',
    ).kvs


def leader_of(client, name):
    """The KeyValue of an election's leader."""
    return client.call('v3electionpb.Election/Leader', name=name).kv
