#!/usr/bin/python3
"""The store lies in huge pages (doc/design/speed.md)."""
import mmap
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'fault'))
import faults
import claviger
import privileges

TAP = claviger.Tap()
MADV_COLLAPSE = 25
HUGE_BYTES = 2 << 20


def huge_kb(pid):
    return int(re.search(r'ShmemPmdMapped:\s*(\d+)', open('/proc/%d/smaps_rollup' % pid).read())[1])


def kernel_collapses():
    with mmap.mmap(-1, 2 * HUGE_BYTES) as memory:
        memory.write(bytes(2 * HUGE_BYTES))
        try:
            memory.madvise(MADV_COLLAPSE)
        except OSError:
            return False
        return huge_kb(os.getpid()) > 0


def huge_kb_of_reader(server):
    client = claviger.Client(server)
    faults.put(client, b'k', b'v')
    assert faults.get(client, b'k').count == 1
    kb = sum(map(huge_kb, claviger.backends(server)))
    client.close()
    claviger.wait_until(lambda: not claviger.backends(server))
    return kb


if not privileges.may_inspect(TAP, 'the whole test'):
    TAP.done()
if kernel_collapses():
    server = claviger.Server().start()
    TAP.ok(claviger.wait_until(lambda: huge_kb_of_reader(server) > 0), 'a backend reads the store in huge pages')
else:
    TAP.skip('this kernel gives no huge pages for shared memory')
TAP.equal(huge_kb_of_reader(claviger.Server(['--huge-pages=false']).start()), 0,
          'with huge_pages=false, the store uses no huge pages')
TAP.done()
