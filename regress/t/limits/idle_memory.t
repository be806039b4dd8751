#!/usr/bin/python3
"""A backend shares most pages of the postmaster's heap
(postmaster/heapholes.c), and a reload does not end that."""
import http.client
import os
import pathlib
import re
import ssl
import statistics
import sys
import tempfile

import claviger

TAP = claviger.Tap()
WITH_TCACHE = 'glibc.malloc.tcache_count=7'


def heap_kb(pid, field):
    text = open('/proc/%d/smaps' % pid).read()
    return sum(
        map(
            int,
            re.findall(r'\[heap\]$.*?^%s: +(\d+)' % field, text, re.S | re.M),
        )
    )


class Client:
    """A connection that has answered one request."""

    def __init__(self, server):
        self.connection = http.client.HTTPSConnection(
            '127.0.0.1', server.port, context=context
        )
        self.request()
        self.pid = claviger.backend_of(server, self.connection.sock)

    def request(self):
        self.connection.request('GET', '/version')
        self.connection.getresponse().read()

    def kb(self):
        """The part of its backend's heap that no other process shares."""
        return heap_kb(self.pid, 'Private_Dirty')


def start(*args, **env):
    # the sandbox hides a backend's memory from other processes
    return claviger.Server(
        args=[
            '--cert-file',
            claviger.path('server.crt'),
            '--key-file',
            claviger.path('server.key'),
            '--backend-sandbox=false',
            '--first-request-timeout=0',
            *args,
        ],
        env=env,
        scheme='https',
    ).start()


def renew(server):
    """A reload that replaces the TLS context."""
    os.utime(claviger.path('server.crt'))
    claviger.reload(server)


def check_share(kb, share, base_kb, name):
    """The sizes depend on the libraries, so each limit is a share of another
    size."""
    TAP.ok(
        0 < kb <= share * base_kb,
        '%s: %d of at most %d kB' % (name, kb, share * base_kb),
    )


def test_filling():
    """The effect is larger with tcache, which leaves more holes."""
    for tunables, share, when in ('', 0.9, 'by default'), (
        WITH_TCACHE,
        0.8,
        'with tcache',
    ):
        server = start(
            CLAVIGER_INJECT='heap-holes-fill=error:1', GLIBC_TUNABLES=tunables
        )
        unfilled_kb = Client(server).kb()
        server.stop()
        server = start(GLIBC_TUNABLES=tunables)
        check_share(
            Client(server).kb(),
            share,
            unfilled_kb,
            'a backend has a small heap of its own ' + when,
        )
        server.stop()


def test_reloads():
    server = start('--trusted-ca-file', ca)
    # with two backends, the pages that the postmaster replaces remain shared
    first, twin = Client(server), Client(server)
    before_kb = first.kb()
    claviger.reload(server)
    first.request()
    check_share(
        first.kb(),
        1.2,
        before_kb,
        'a reload that changes no CA hardly grows a backend',
    )

    sizes = []
    for _ in range(3):
        for _ in range(15):
            renew(server)
            alone = Client(server)
        sizes.append(heap_kb(server.process.pid, 'Rss'))
    # The heap settles in a few large steps, whose time depends on its layout.
    # A leak shows in each round.
    grown = min(sizes[1] - sizes[0], sizes[2] - sizes[1])
    TAP.ok(
        grown <= 60, "reloads hardly grow the postmaster's heap: %d kB" % grown
    )
    for _ in range(3):
        renew(server)
        Client(server)
    # A backend trims its heap after a while, so both clients are measured three
    # reloads after they have connected.
    alone_kb = alone.kb()
    check_share(
        alone_kb,
        0.6,
        heap_kb(alone.pid, 'Rss'),
        'the only backend from its renewal still shares much of its heap',
    )

    clients = []
    for _ in range(4):
        claviger.reload(server)
        clients.append(Client(server))
    check_share(
        clients[0].kb(),
        0.85,
        alone_kb,
        'reloads without a new certificate cost less',
    )
    twin.request()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def test_tcache():
    def kb_after_renewals(tunables):
        server = start('--trusted-ca-file', ca, GLIBC_TUNABLES=tunables)
        for _ in range(40):
            Client(server)
            renew(server)
        client = Client(server)
        renew(server)
        kb = client.kb()
        TAP.equal(
            pathlib.Path('/proc/%d/comm' % server.process.pid).read_text(),
            'claviger\n',
            'the postmaster keeps its name with ' + tunables,
        )
        server.stop()
        return kb

    # perturb=0 changes nothing, but the server must add its own tunable to it.
    # On a busy machine, a single run is sometimes a tenth larger than the rest.
    check_share(
        statistics.median(
            kb_after_renewals('glibc.malloc.perturb=0') for _ in range(3)
        ),
        0.9,
        kb_after_renewals(WITH_TCACHE),
        "after many renewals, a backend is smaller than with glibc's tcache",
    )


def test_changed_cas():
    """The backend is killed when it verifies its client again for the second
    time."""

    def is_served_after_reload():
        claviger.reload(server)
        try:
            client.request()
            return True
        except OSError:
            return False

    trusted, original = (
        pathlib.Path(claviger.TMP, 'trusted.crt'),
        pathlib.Path(ca).read_text(),
    )

    def trust(text):
        trusted.with_suffix('.new').write_text(text)
        trusted.with_suffix('.new').replace(trusted)

    trust(original)
    server = start(
        '--trusted-ca-file',
        str(trusted),
        CLAVIGER_INJECT='backend-verifies-again@2=kill',
    )
    client = Client(server)
    trust(
        original
        + pathlib.Path(
            claviger.make_certificates(tempfile.mkdtemp())
        ).read_text()
    )
    TAP.equal(
        [is_served_after_reload() for _ in range(3)],
        [True] * 3,
        'a client is verified only once after a change of the CAs',
    )
    trust(original)
    TAP.ok(
        not is_served_after_reload(), 'the next change has it verified again'
    )
    server.stop()


if claviger.BUILDDIR.endswith('san'):
    print('1..0 # SKIP sanitizers have their own heap')
    sys.exit(0)
ca = claviger.make_certificates(claviger.TMP, 'client')
context = ssl.create_default_context(cafile=ca)
context.load_cert_chain(
    claviger.path('client.crt'), claviger.path('client.key')
)
test_filling()
test_reloads()
test_tcache()
test_changed_cas()
TAP.done()
