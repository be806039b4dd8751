#!/usr/bin/python3
"""A JWT key and a peer certificate may come from a FIFO that an agent keeps
filling."""
import os
import threading

import claviger
from claviger.auth import certs

TAP = claviger.Tap()
CERT, KEY = certs.make(claviger.path('member'), '/CN=member')


def fifo_of(path):
    """Create a FIFO that gives the contents of this file to each reader."""

    def feed():
        while True:
            try:
                with (
                    open(path, 'rb') as source,
                    open(os.open(path + '.fifo', os.O_WRONLY), 'wb') as fifo,
                ):
                    # the next copy goes into a new FIFO, or this reader might
                    # get it too
                    os.mkfifo(path + '.next', 0o600)
                    os.rename(path + '.next', path + '.fifo')
                    fifo.write(source.read())
            except OSError:
                if not os.path.exists(path):
                    # otherwise only the reader has gone
                    return

    os.mkfifo(path + '.fifo', 0o600)
    threading.Thread(target=feed, daemon=True).start()
    return path + '.fifo'


def check(name, args, message):
    server = claviger.Server(args=args).launch()
    claviger.wait_until(
        lambda: message in server.log_since(0)
        or server.process.poll() is not None
    )
    log = server.log_since(0)
    TAP.ok(message in log, name + ' is read from a FIFO', log)
    server.kill9()


check(
    'a JWT key',
    ['--auth-token', 'jwt,sign-method=ES256,priv-key=' + fifo_of(KEY)],
    'ready to serve',
)
check(
    'a peer certificate',
    [
        '--listen-peer-urls',
        'https://127.0.0.1:0',
        '--peer-cert-file',
        fifo_of(CERT),
        '--peer-key-file',
        KEY,
    ],
    'accepting members on',
)
TAP.done()
