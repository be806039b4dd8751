"""Corrections for bugs in Python's libraries.  Importing this module applies
them."""

import ctypes
import functools
import importlib
import re
import ssl


def _clearing_errors(method):
    """Keep the failure of one TLS connection from failing the others.

    The ssl module of Python 3.13.5 leaves a system error such as EPIPE in
    OpenSSL's error queue.  The next read of the thread that has to wait then
    reports that error, on whichever connection.
    """

    @functools.wraps(method)
    def call(*arguments, **keywords):
        try:
            return method(*arguments, **keywords)
        except OSError:
            ctypes.CDLL('libcrypto.so.3').ERR_clear_error()
            raise

    return call


def _disable_deadlock_detection():
    """Otherwise about one connection in 1 000 fails on Debian 13 with "Invalid
    argument".

    gRPC 1.51 locks a mutex between connect() and its look at errno
    (grpc/grpc#35064).  Debian's Abseil records each mutex to detect deadlocks,
    and names the memory for those records with a prctl() that fails on many
    kernels.
    """
    importlib.import_module('grpc')  # loads Abseil
    with open('/proc/self/maps') as maps:
        library = re.search(r'/.*/libabsl_synchronization\.so\S*', maps.read())
    if library:
        # the symbol contains the version of Abseil
        with open(library[0], 'rb') as file:
            symbol = re.search(
                rb'_ZN4absl\w+SetMutexDeadlockDetectionMode\w+', file.read()
            )[0]
        ctypes.CDLL(library[0])[symbol.decode()](0)  # OnDeadlockCycle::kIgnore


# all other methods that transfer data call one of these
for _name in 'do_handshake', 'read', 'send', 'write', 'unwrap':
    setattr(
        ssl.SSLSocket, _name, _clearing_errors(getattr(ssl.SSLSocket, _name))
    )
_disable_deadlock_detection()
