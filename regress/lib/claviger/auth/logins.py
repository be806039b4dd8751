"""Each way to send a name and a password to a server, and each field that can
carry a token."""

import json
import struct

import grpc

import claviger
from claviger.client import console, httpconn


def start_server(args=()):
    """A running server with both consoles, and the user root with the password
    "root"."""
    server = claviger.Server(
        [*claviger.CHEAP_LOGINS, *args], console=True, web=True
    ).start()
    console.Client(server).ask(
        "CREATE USER root PASSWORD 'root' IN ROLE root; AUTH ENABLE"
    )
    return server


def set_rules(server, text):
    """Use these HBA rules for all users but root."""
    claviger.reload(server, hba='host root all password\n' + text)


def post(port, path, body, **fields):
    """None if the status is 200, or else the body of the response."""
    status, text = httpconn.post(
        port,
        path,
        body,
        **{
            'Origin': 'http://127.0.0.1:%d' % port,
            'Content-Type': 'application/json',
            **fields,
        },
    )
    return None if status == 200 else text.decode(errors='replace')


def over_grpc(server, method, token=None, **fields):
    """None, or the text of the error."""
    client = claviger.Client(server, token=token)
    try:
        client.call(method, **fields)
    except grpc.RpcError as error:
        return error.details()
    finally:
        client.close()


def over_pgwire(server, name, password):
    """None, or the fields of the error.  Unlike libpq, this client sends any
    password."""
    with console.connect(server) as sock, sock.makefile('rb') as stream:
        body = struct.pack('!I', 3 << 16) + b'user\0%s\0database\0%s\0\0' % (
            name.encode(),
            name.encode(),
        )
        sock.sendall(struct.pack('!I', len(body) + 4) + body)
        while (kind := stream.read(1)) != b'Z':
            body = stream.read(struct.unpack('!I', stream.read(4))[0] - 4)
            if kind == b'E':
                return body.decode(errors='replace')
            if kind == b'R' and body[3] == 3:
                sock.sendall(
                    b'p'
                    + struct.pack('!I', len(password.encode()) + 5)
                    + password.encode()
                    + b'\0'
                )


# Each function takes the server, a name and a password.  It returns None if the
# login succeeds, or else the error.
LOGINS = {
    'gRPC': lambda server, name, password: over_grpc(
        server, 'Auth/Authenticate', name=name, password=password
    ),
    'JSON': lambda server, name, password: post(
        server.port,
        '/v3/auth/authenticate',
        json.dumps({'name': name, 'password': password}),
    ),
    'the console': over_pgwire,
    'the web console': lambda server, name, password: post(
        server.web_port,
        '/login',
        json.dumps({'user': name, 'password': password}),
    ),
}

# The same for a request with a token.
TOKEN_FIELDS = {
    'gRPC metadata': lambda server, token: over_grpc(
        server, 'KV/Range', token, key=b'k'
    ),
    'Authorization': lambda server, token: post(
        server.port, '/v3/kv/range', '{"key":"aw=="}', Authorization=token
    ),
    'Authorization with Bearer': lambda server, token: post(
        server.port,
        '/v3/kv/range',
        '{"key":"aw=="}',
        Authorization='Bearer ' + token,
    ),
    'Grpc-Metadata-Token': lambda server, token: post(
        server.port,
        '/v3/kv/range',
        '{"key":"aw=="}',
        **{'Grpc-Metadata-Token': token},
    ),
    'a cookie': lambda server, token: post(
        server.web_port, '/login', '{}', Cookie='token=' + token
    ),
    "the web console's login": lambda server, token: post(
        server.web_port, '/login', '{}', Authorization='Bearer ' + token
    ),
    "the web console's query": lambda server, token: post(
        server.web_port,
        '/sql',
        '{"sql":"SELECT 1"}',
        Authorization='Bearer ' + token,
    ),
}
