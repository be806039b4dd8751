"""TLS connections by Python's ssl module that keep the messages of their
handshake."""

import socket
import ssl

import claviger

CLIENT_HELLO, CERTIFICATE, CERTIFICATE_REQUEST, CERTIFICATE_VERIFY = (
    1,
    11,
    13,
    15,
)
VERSIONS = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


class Connection:
    """`messages` has each handshake message with its header.  `files` are the
    client's certificate and key."""

    def __init__(self, server, ca, files, version=ssl.TLSVersion.TLSv1_3):
        messages = self.messages = []

        def keep(
            connection, direction, version, content_type, message_type, data
        ):
            if content_type == ssl._TLSContentType.HANDSHAKE:
                messages.append(data)

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(ca)
        context.minimum_version = context.maximum_version = version
        context._msg_callback = keep
        if files:
            context.load_cert_chain(*files)
        plain = socket.create_connection(
            ('127.0.0.1', server.port), timeout=60 * claviger.SLOW
        )
        self.tls = context.wrap_socket(plain, server_hostname='127.0.0.1')

    def put(self):
        """The HTTP status of a put through the gateway; None if the connection
        ends."""
        body = b'{"key":"YQ=="}'
        try:
            self.tls.sendall(
                b'POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s'
                % (len(body), body)
            )
            return int(self.tls.recv(65536).split()[1])
        except (OSError, IndexError):
            return None
