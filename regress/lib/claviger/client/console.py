"""The console as psql sees it, for tests."""

import os
import re
import socket
import struct
import threading

from claviger.harness.environment import SLOW, TOP

SETUP = os.path.join(TOP, 'regress', 'data', 'console', 'setup.sql')
SSL_REQUEST = struct.pack('!IHH', 8, 1234, 5679)


def set_up(server):
    """Create the users of setup.sql, and enable authentication.  Returns the
    output of psql."""
    return server.psql('\\i %s' % SETUP, '-q', host=server.dir)


class ExtendedProtocol:
    """A proxy in front of a console for clients that send each statement in one
    message (Query).  Behind it, the statement is prepared, bound, described and
    executed.  The answers to these steps that have no counterpart in the simple
    protocol are left out, so the client must not notice any difference."""

    def __init__(self, port):
        self.to = port
        self.listener = socket.create_server(('127.0.0.1', 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self.listener.close()

    def _accept(self):
        try:
            while True:
                client, _ = self.listener.accept()
                server = socket.create_connection(('127.0.0.1', self.to))
                threading.Thread(
                    target=self._pass,
                    args=(client, server, self._translate),
                    daemon=True,
                ).start()
                threading.Thread(
                    target=self._pass,
                    args=(server, client, self._leave_out),
                    daemon=True,
                ).start()
        except OSError:  # closed
            pass

    def _pass(self, source, target, change):
        try:
            with source.makefile('rb') as stream:
                # the first packet of a client has no type
                if change == self._translate:
                    length = stream.read(4)
                    target.sendall(
                        length + stream.read(struct.unpack('!I', length)[0] - 4)
                    )
                while True:
                    head = stream.read(5)
                    if len(head) < 5:
                        break
                    target.sendall(
                        change(
                            head,
                            stream.read(struct.unpack('!I', head[1:])[0] - 4),
                        )
                    )
        except (OSError, struct.error):
            pass
        try:
            target.shutdown(socket.SHUT_WR)
        except OSError:
            pass

    @staticmethod
    def _message(kind, body=b''):
        return kind + struct.pack('!I', len(body) + 4) + body

    def _translate(self, head, body):
        if head[:1] != b'Q':
            return head + body
        return b''.join(
            (
                self._message(b'P', b'\0' + body + b'\0\0'),
                self._message(b'B', b'\0\0' + 3 * b'\0\0'),
                self._message(b'D', b'P\0'),
                self._message(b'E', b'\0' + 4 * b'\0'),
                self._message(b'S'),
            )
        )

    @staticmethod
    def _leave_out(head, body):
        """ParseComplete, BindComplete and NoData"""
        return b'' if head[:1] in b'12n' else head + body


# what differs from run to run; as long as what it replaces, so that tables keep
# their form
CHANGING = (
    (
        re.compile(r'\b\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}\b'),
        '2026-01-01 12:00:00.000',
    ),
    (
        re.compile(r'\b\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?=\+00)'),
        '2026-01-01 12:00:00',
    ),
    (re.compile(r'\b[0-9a-f]{64}\b'), '0123456789abcdef' * 4),
    (re.compile(r'\b127\.0\.0\.1:\d{5}\b'), '127.0.0.1:50000'),
)


def steady(text):
    for pattern, replacement in CHANGING:
        text = pattern.sub(replacement, text)
    return text


class Refused(Exception):
    """An error of the server: .code is the SQLSTATE."""

    def __init__(self, body):
        fields = {
            part[:1]: part[1:].decode() for part in body.split(b'\0') if part
        }
        self.code = fields[b'C']
        self.detail = fields.get(b'D', '')
        self.hint = fields.get(b'H', '')
        self.position = int(fields.get(b'P', 0))
        super().__init__('%s: %s' % (self.code, fields[b'M']))


def sqlstate(call):
    """The SQLSTATE with which the call fails, or None."""
    try:
        call()
        return None
    except Refused as refused:
        return refused.code


def connect(server, path=None):
    """A socket to the console's port, or to the Unix socket at this path."""
    if not path:
        return socket.create_connection(('127.0.0.1', server.console_port))
    sock = socket.socket(socket.AF_UNIX)
    sock.connect(path)
    return sock


class Client:
    """A connection without psql, for tests that need its socket, or many
    statements at different times."""

    def __init__(
        self,
        server,
        user='root',
        password=None,
        path=None,
        tls=None,
        **parameters,
    ):
        self.socket = connect(server, path)
        self.socket.settimeout(60 * SLOW)
        if tls:  # an SSLContext
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket.sendall(SSL_REQUEST)
            self.socket.recv(1)
            self.socket = tls.wrap_socket(
                self.socket, server_hostname='localhost'
            )
        self.stream = self.socket.makefile('rb')
        pairs = dict(parameters, user=user, database='claviger')
        body = (
            struct.pack('!I', 3 << 16)
            + b''.join(
                b'%s\0%s\0' % (k.encode(), v.encode()) for k, v in pairs.items()
            )
            + b'\0'
        )
        self.socket.sendall(struct.pack('!I', len(body) + 4) + body)
        self.notices = []
        self.pid = None
        for kind, body in self.read_messages():
            if kind == b'R' and body[3] == 3:
                self.send_message(b'p', (password or user).encode() + b'\0')
            elif kind == b'K':
                (self.pid,) = struct.unpack_from('!i', body)
                self.cancel_request = (
                    struct.pack('!IHH', 8 + len(body), 1234, 5678) + body
                )

    def send_message(self, kind, body):
        self.socket.sendall(kind + struct.pack('!I', len(body) + 4) + body)

    def read_messages(self):
        """The messages up to ReadyForQuery.  The first error is raised after
        it, or at the end of the connection."""
        error = None
        while True:
            head = self.stream.read(5)
            if len(head) < 5:
                raise error or ConnectionError(
                    'the server has closed the connection'
                )
            kind, body = head[:1], self.stream.read(
                struct.unpack('!I', head[1:])[0] - 4
            )
            if kind == b'E':
                error = error or Refused(body)
            elif kind == b'N':
                self.notices.append(str(Refused(body)))
            elif kind != b'Z':
                yield kind, body
            elif error:
                raise error
            else:
                return

    def send(self, statement):
        """Without waiting for the answer."""
        self.send_message(b'Q', statement.encode() + b'\0')

    def rows(self):
        """The rows that the server sends, as lists of texts.  Sets .columns to
        the name and the oid of the type of each column."""
        found = []
        for kind, body in self.read_messages():
            if kind == b'T':
                self.columns = [
                    (name.decode(), struct.unpack('!6xI8x', rest)[0])
                    for name, rest in re.findall(
                        b'([^\0]*)\0(.{18})', body[2:], re.S
                    )
                ]
            if kind != b'D':
                continue
            at, row = 2, []
            for _ in range(struct.unpack_from('!H', body)[0]):
                (length,) = struct.unpack_from('!i', body, at)
                row.append(
                    None
                    if length < 0
                    else body[at + 4 : at + 4 + length].decode()
                )
                at += 4 + max(length, 0)
            found.append(row)
        return found

    def ask(self, statement):
        self.send(statement)
        return self.rows()

    def extended(self, *messages):
        """Send pairs of type and body, and Sync.  Returns the rows."""
        self.socket.sendall(
            b''.join(
                ExtendedProtocol._message(*message)
                for message in messages + ((b'S',),)
            )
        )
        return self.rows()

    def value(self, statement):
        """The first column of the only row."""
        (row,) = self.ask(statement)
        return row[0]

    def error(self, statement):
        """The SQLSTATE with which the statement fails, or None."""
        return sqlstate(lambda: self.ask(statement))

    def close(self):
        self.stream.close()
        self.socket.close()
