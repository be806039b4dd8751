#!/usr/bin/python3
"""An attacker between a client and the server reads, alters, repeats and drops
a request.  Without TLS the same attacks succeed."""
import json
import socket
import ssl
import sys

import claviger
from claviger import b64
from claviger.auth import certs

TAP = claviger.Tap()
CA = certs.Authority()
VALUE = 'a secret!'


class Wire:
    """A connection whose bytes pass through the test."""

    def __init__(self, server, has_tls):
        self.socket = socket.create_connection(('127.0.0.1', server.port), 60)
        self.outgoing, incoming = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.writer = self.outgoing
        if not has_tls:
            return
        self.writer = ssl.create_default_context(cafile=CA.ca).wrap_bio(
            incoming, self.outgoing, server_hostname='localhost'
        )
        while True:
            try:
                self.writer.do_handshake()
                break
            except ssl.SSLWantReadError:
                self.socket.sendall(self.outgoing.read())
                incoming.write(
                    self.socket.recv(1 << 16)
                    or sys.exit('the handshake has failed')
                )
        self.socket.sendall(self.outgoing.read())

    def put(self, key, connection):
        """The bytes that the client would send."""
        body = json.dumps({'key': b64(key), 'value': b64(VALUE)})
        self.writer.write(
            (
                'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nConnection: %s\r\nContent-Length: %d\r\n\r\n%s'
                % (connection, len(body), body)
            ).encode()
        )
        return self.outgoing.read()

    def deliver(self, data):
        """Returns when the server has closed the connection."""
        with self.socket:
            self.socket.sendall(data)
            try:
                while self.socket.recv(1 << 16):
                    pass
            except ConnectionResetError:
                pass


def successful_attacks(has_tls):
    args = (
        [
            '--cert-file=' + CA.issue('server')[0],
            '--key-file=' + CA.file('server.key'),
        ]
        if has_tls
        else []
    )
    server = claviger.Server(
        args, scheme='https' if has_tls else 'http'
    ).start()
    client = claviger.Client(server, CA.ca if has_tls else None)
    # a character of the value; in TLS 1.3, the type of the record and a tag of
    # 16 bytes follow the request
    at = -6 - (17 if has_tls else 0)

    def result(name, attack):
        """(version, value) of a key that the client puts twice."""
        wire = Wire(server, has_tls)
        wire.deliver(
            attack(wire.put(name, 'keep-alive'), wire.put(name, 'close'))
        )
        return next(
            (
                (kv.version, kv.value.decode())
                for kv in client.range(name.encode()).kvs
            ),
            (0, VALUE),
        )

    TAP.equal(
        result('pass', lambda one, two: one + two),
        (2, VALUE),
        'unmodified requests are executed',
    )
    attacks = {
        'read': b64(VALUE).encode()
        in Wire(server, has_tls).put('read', 'close'),
        'alter': result(
            'alter',
            lambda one, two: one
            + two[:at]
            + bytes([two[at] ^ 2])
            + two[at + 1 :],
        )[1]
        != VALUE,
        'repeat': result('repeat', lambda one, two: one + one + two)[0] > 1,
        'drop': result('drop', lambda one, two: two)[0] > 0,
    }
    server.kill9()
    return [name for name, has_succeeded in attacks.items() if has_succeeded]


TAP.equal(
    successful_attacks(False),
    ['read', 'alter', 'repeat', 'drop'],
    'without TLS all attacks succeed',
)
TAP.equal(successful_attacks(True), [], 'with TLS no attack succeeds')
TAP.done()
