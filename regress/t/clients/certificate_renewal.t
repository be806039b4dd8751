#!/usr/bin/python3
"""The Go client notices nothing when its certificate expires after the file was
renewed (go/renewal.go)."""
import os
import subprocess
import time

import claviger
from claviger import path, wait_until
from claviger.auth import certs
from claviger.client import console
from claviger.workload import goclient

TAP = claviger.Tap()


def main():
    problem = goclient.build()
    assert problem == '', problem
    ca = certs.make(path('ca'), '/CN=CA', is_ca=True)
    own = certs.make(path('server'), '/CN=server', ca)
    files = certs.make(path('client'), '/CN=root', ca, serial=1, days=1)
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--cert-file',
            own[0],
            '--key-file',
            own[1],
            '--trusted-ca-file',
            ca[0],
            '--client-cert-auth',
        ],
        scheme='https',
        clock=0,
        console=True,
    ).start()
    console.set_up(server)
    sql = console.Client(server, path=server.socket_path)
    program = subprocess.Popen(
        [goclient.PROGRAM],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=dict(
            os.environ,
            CHECKS='renewal',
            URL=server.url,
            CA=ca[0],
            CERT=files[0],
            KEY=files[1],
            ROOT_PASSWORD='root',
            CLAVIGER_SLOW=str(claviger.SLOW),
        ),
    )
    TAP.equal(
        program.stdout.readline(),
        'server expire\n',
        'the client starts its requests with the old certificate',
    )
    expiry = float(
        sql.value(
            'SELECT extract(epoch FROM max(certificate_expires)) FROM sessions'
        )
    )
    certs.make(path('client'), '/CN=root', ca, serial=2)

    def busy():
        # the server's clock stays within the last five seconds, however long
        # the client takes
        server.set_clock(round(expiry - 4 - time.time()))
        return sql.ask(
            'SELECT certificate_serial FROM sessions WHERE tls AND streams > 0'
        )

    TAP.ok(
        wait_until(lambda: busy() == [['02']], step=0.1),
        'the client reconnects with the renewed certificate before the old one expires',
    )
    server.set_clock(round(expiry + 1 - time.time()))
    TAP.like(
        program.communicate('done\n')[0],
        '^ok ',
        'puts, watches, a keepalive and a waiting lock see no error',
    )
    server.kill9()
    TAP.done()


main()
