"""Keeps the failure of one TLS connection from failing the others.  claviger.py
imports this for all tests.

The ssl module of Python 3.13.5 leaves a system error such as EPIPE in OpenSSL's
error queue.  The next read of the thread that has to wait then reports that
error, on whichever connection.
"""

import ctypes
import functools
import ssl


def _clearing_errors(method):
    @functools.wraps(method)
    def call(*arguments, **keywords):
        try:
            return method(*arguments, **keywords)
        except OSError:
            ctypes.CDLL('libcrypto.so.3').ERR_clear_error()
            raise

    return call


# all other methods that transfer data call one of these
for _name in 'do_handshake', 'read', 'send', 'write', 'unwrap':
    setattr(
        ssl.SSLSocket, _name, _clearing_errors(getattr(ssl.SSLSocket, _name))
    )
