"""Web services on loopback ports, and certificates for them, for the tests of
modules."""

import base64
import http.server
import select
import socket
import ssl
import threading

import claviger
from claviger import path
from claviger.auth.certs import openssl


def make_certificate(name, subject, *options):
    """NAME.pem and NAME.key; signed by itself if the options name no authority."""
    openssl(
        'req',
        '-x509',
        '-newkey',
        'ec',
        '-pkeyopt',
        'ec_paramgen_curve:P-256',
        '-nodes',
        '-days',
        '2',
        '-subj',
        '/CN=' + subject,
        '-keyout',
        path(name + '.key'),
        '-out',
        path(name + '.pem'),
        *options,
    )


def make_certificates():
    """ca, server for 127.0.0.1 and client; impostor is of no authority."""
    here = '-addext', 'subjectAltName=IP:127.0.0.1'
    by_ca = '-CA', path('ca.pem'), '-CAkey', path('ca.key')
    make_certificate('ca', 'test authority')
    make_certificate('server', 'service', *here, *by_ca)
    make_certificate('client', 'claviger', *by_ca)
    make_certificate('impostor', 'service', *here)


class Service(http.server.ThreadingHTTPServer):
    """A web service on a loopback port.  answer(handler, body) returns status
    and body."""

    daemon_threads = True
    block_on_close = False

    def __init__(
        self, answer, certificate='server', client_ca=None, address=None
    ):
        self.answer = answer
        self.requests = 0
        self.connections = []
        self.tls = None
        if certificate:
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(
                path(certificate + '.pem'), path(certificate + '.key')
            )
            if client_ca:
                self.tls.load_verify_locations(path(client_ca + '.pem'))
                self.tls.verify_mode = ssl.CERT_REQUIRED
        super().__init__(
            address or ('127.0.0.1', claviger.free_port()), Handler
        )
        self.url = '%s://%s:%d/' % (
            'https' if certificate else 'http',
            *self.server_address,
        )
        threading.Thread(
            target=self.serve_forever,
            kwargs={'poll_interval': 0.05},
            daemon=True,
        ).start()

    def get_request(self):
        connection, address = super().get_request()
        connection.settimeout(120 * claviger.SLOW)
        if self.tls:
            # the handshake is made by the thread that reads first
            connection = self.tls.wrap_socket(
                connection, server_side=True, do_handshake_on_connect=False
            )
        self.connections.append(connection)
        return connection, address

    def handle_error(self, request, client_address):
        pass  # clients that hang up are part of the tests

    def stop(self):
        self.shutdown()
        self.server_close()
        for connection in self.connections:
            try:
                connection.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass  # the client has closed it


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'  # connections stay open
    # or each body would wait 40 ms after its header
    disable_nagle_algorithm = True

    def do_GET(self):
        self.server.requests += 1
        body = self.rfile.read(int(self.headers.get('Content-Length', 0)))
        status, text = self.server.answer(self, body)
        text = text if isinstance(text, bytes) else text.encode()
        self.send_response(status)
        self.send_header('Content-Length', str(len(text)))
        if status // 100 == 3:
            self.send_header('Location', '/elsewhere')
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_GET

    def log_message(self, *args):
        pass


class Proxy(Service):
    """An HTTP proxy that requires the credentials USER:PASSWORD.  .seen has all
    headers and relayed bytes."""

    def __init__(self, credentials):
        super().__init__(None, certificate=None)
        self.RequestHandlerClass = ProxyHandler
        self.authorization = (
            'Basic ' + base64.b64encode(credentials.encode()).decode()
        )
        self.seen = b''


class ProxyHandler(Handler):
    def do_CONNECT(self):
        self.server.seen += bytes(self.headers)
        if self.headers['Proxy-Authorization'] != self.server.authorization:
            return self.send_error(407)
        self.close_connection = True
        with socket.create_connection(self.path.split(':')) as target:
            self.send_response(200)
            self.end_headers()
            other = {target: self.connection, self.connection: target}
            while data := (
                ready := select.select(list(other), [], [])[0][0]
            ).recv(65536):
                self.server.seen += data
                other[ready].sendall(data)
