#!/usr/bin/python3
"""A backend copies few pages of the postmaster's heap, also after reloads, and reloads hardly grow that heap
(postmaster/heapholes.c)."""
import http.client
import os
import re
import ssl
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger

TAP = claviger.Tap()
# The sizes depend on the libraries, so the limit is a share of the size without heapholes.c.  About 0.7 is usual.
MAX_SHARE = 0.8
# heapholes.c leaves a heap alone that has this much free space
NO_FILLING = {'GLIBC_TUNABLES': 'glibc.malloc.top_pad=%d' % (8 << 20)}


def heap_kb(pid, field):
    text = open('/proc/%d/smaps' % pid).read()
    return sum(map(int, re.findall(r'\[heap\]$.*?^%s: +(\d+)' % field, text, re.S | re.M)))


def backend_kb(server, ca):
    """The private heap of a backend that has answered one request."""
    client = http.client.HTTPSConnection('127.0.0.1', server.port, context=ssl.create_default_context(cafile=ca))
    client.request('GET', '/version')
    client.getresponse().read()
    kb = heap_kb(claviger.backend_of(server, client.sock), 'Private_Dirty')
    client.close()
    return kb


def reload_often(server, ca):
    """Returns the size of the postmaster's heap."""
    for _ in range(10):
        subprocess.run([claviger.BINDIR + '/clav_ctl', 'reload', '-D', server.data], check=True, capture_output=True)
        backend_kb(server, ca)
    return heap_kb(server.process.pid, 'Rss')


def main():
    if claviger.BUILDDIR.endswith('san'):
        print('1..0 # SKIP sanitizers have their own heap')
        sys.exit(0)
    ca = claviger.make_certificates(claviger._tmp)
    # the sandbox hides a backend's memory from other processes
    args = ['--cert-file', claviger._tmp + '/server.crt', '--key-file', claviger._tmp + '/server.key', '--backend-sandbox=false']
    server = claviger.Server(args=args, env=NO_FILLING, tls=True).start()
    max_kb = MAX_SHARE * backend_kb(server, ca)
    server.stop()
    server = claviger.Server(args=args, tls=True).start()
    kb = backend_kb(server, ca)
    TAP.ok(0 < kb <= max_kb, 'a backend has a small heap of its own: %d of at most %d kB' % (kb, max_kb))
    # The heap settles in a few large steps, whose time depends on its layout.  A leak shows in each round.
    first, second, third = (reload_often(server, ca) for _ in range(3))
    grown = min(second - first, third - second)
    TAP.ok(grown <= 280, "reloads hardly grow the postmaster's heap: %d kB" % grown)
    kb = backend_kb(server, ca)
    TAP.ok(0 < kb <= max_kb, 'a backend has a small heap after reloads: %d of at most %d kB' % (kb, max_kb))
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


main()
TAP.done()
