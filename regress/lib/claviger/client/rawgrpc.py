"""A gRPC client without threads, for tests that need thousands of streams, or
control over flow and connections.

It never reconnects and never repeats a call, so a test sees every error.
"""

import contextlib
import socket
import struct

import hpack

import claviger
from claviger.client.rawhttp2 import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PING,
    PREFACE,
    RST,
    SETTINGS,
    WINDOW,
    field,
    frame,
    message,
    request_head,
    setting,
)
from claviger.client.rpc import message_of, rpc_of

INITIAL_WINDOW_SIZE = 4
MAX_FRAME_BYTES = 16384
CANCEL = struct.pack('>I', 8)
WIDE_OPEN = struct.pack('>I', 1 << 30)
CLOSED = 'the server has closed the connection'
SILENT = 'neither a response nor an error'


class Failed(Exception):
    """A call has not delivered the message that was asked for.  The text says
    why."""


class Connection:
    """tls is an SSLContext, and source the local address.  A read gives up
    after `timeout` seconds, times SLOW.  Requests must be small, because the
    server's windows are ignored."""

    def __init__(self, port, tls=None, source=None, host=None, timeout=30):
        self.socket = socket.create_connection(
            (host or '127.0.0.1', port),
            timeout * claviger.SLOW,
            source and (source, 0),
        )
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            tls.set_alpn_protocols(['h2'])
            self.socket = tls.wrap_socket(
                self.socket, server_hostname=host or 'localhost'
            )
        self.calls = {}
        self.error = None
        self._input = self.socket.makefile('rb')
        self._decoder = hpack.Decoder()
        self._batch = None
        self.send(
            PREFACE
            + frame(SETTINGS, 0, 0, setting(INITIAL_WINDOW_SIZE, 1))
            + frame(WINDOW, 0, 0, WIDE_OPEN)
        )

    def send(self, data):
        if self._batch is not None:
            self._batch.append(data)
            return
        try:
            self.socket.sendall(data)
        except OSError:
            # the next read reports it, after what the server has sent before
            pass

    @contextlib.contextmanager
    def batch(self):
        """Send everything from a with block in one piece, at its end."""
        self._batch = []
        try:
            yield
        finally:
            pieces, self._batch = self._batch, None
        self.send(b''.join(pieces))

    def read_frame(self):
        """Wait for one frame and pass it to its call, or set self.error."""
        try:
            length, kind, flags, stream = struct.unpack(
                '>IBBI', b'\0' + self._input.read(9)
            )
            payload = self._input.read(length)
        except (OSError, struct.error) as error:
            self.error = SILENT if isinstance(error, TimeoutError) else CLOSED
            return
        call = self.calls.get(stream)
        if kind == DATA:
            call.data += payload
        elif len(payload) < length:
            self.error = CLOSED
        elif kind == HEADERS:
            fields = dict(self._decoder.decode(payload))
            if flags & END_STREAM:
                call.status = (
                    'OK'
                    if fields['grpc-status'] == '0'
                    else fields['grpc-message']
                )
        elif kind == RST:
            call.status = call.status or 'the server has reset the stream'
        elif kind in (SETTINGS, PING) and not flags & ACK:
            self.send(frame(kind, ACK, 0, payload if kind == PING else b''))

    def read_until(self, condition):
        """Returns True once condition() holds, or False if the connection ends
        first.  Raises Failed if the server stays silent."""
        while not condition():
            if self.error == SILENT:
                raise Failed(SILENT)
            if self.error:
                return False
            self.read_frame()
        return True

    def wait_closed(self):
        """Returns True when the server has closed the connection.  Raises
        Failed if the server stays silent."""
        return not self.read_until(lambda: False)

    def close(self):
        self._input.close()
        self.socket.close()


class Call:
    """Call(connection, 'KV/Put', token, key=b'a') sends the request, and does
    not wait.  Instead of the fields, `request` can give a message.  A stalled
    call receives one byte, and the rest after resume()."""

    def __init__(
        self,
        connection,
        method,
        token=None,
        is_stalled=False,
        request=None,
        **fields,
    ):
        self.rpc = rpc_of(method)
        self.connection = connection
        self.id = 2 * len(connection.calls) + 1
        self.data = bytearray()
        # 'OK' or the text of the error, once the call has ended
        self.status = None
        connection.calls[self.id] = self
        head = request_head(
            b'/' + self.rpc.path.encode(),
            field(b'token', token.encode()) if token else b'',
        )
        connection.send(
            frame(HEADERS, END_HEADERS, self.id, head)
            + (b'' if is_stalled else frame(WINDOW, 0, self.id, WIDE_OPEN))
            + self._data_frames(
                0 if self.rpc.kind == 'RPC_BIDI' else END_STREAM,
                message_of(self.rpc, request, fields),
            )
        )

    def _data_frames(self, last_flags, request):
        data = message(request.SerializeToString())
        return b''.join(
            frame(
                DATA,
                last_flags if start + MAX_FRAME_BYTES >= len(data) else 0,
                self.id,
                data[start : start + MAX_FRAME_BYTES],
            )
            for start in range(0, len(data), MAX_FRAME_BYTES)
        )

    def send(self, **fields):
        self.connection.send(self._data_frames(0, self.rpc.request(**fields)))

    def cancel(self):
        self.connection.send(frame(RST, 0, self.id, CANCEL))

    def wait_end(self):
        """Returns True when the call has ended, even with an error, or False if
        the connection ends first.  Raises Failed if the server stays silent."""
        return self.connection.read_until(lambda: self.status is not None)

    def resume(self):
        self.connection.send(frame(WINDOW, 0, self.id, WIDE_OPEN))

    def wait_for(self, nbytes):
        """Wait until so many bytes are unread, or raise Failed."""
        while len(self.data) < nbytes:
            if self.status or self.connection.error:
                raise Failed(self.status or self.connection.error)
            self.connection.read_frame()

    def next(self):
        """Return the next message, or raise Failed."""
        self.wait_for(5)
        end = 5 + int.from_bytes(self.data[1:5], 'big')
        self.wait_for(end)
        response = self.rpc.response.FromString(bytes(self.data[5:end]))
        del self.data[:end]
        return response


def error_of_call(call):
    """Wait for the next message.  Returns the text of the failure, or None."""
    try:
        call.next()
    except Failed as error:
        return str(error)


def catch_up(connection):
    """Returns when the backend has handled all that was sent.  A health check
    needs no credential, and has no audit event."""
    Call(connection, 'grpc.health.v1.Health/Check').next()
