#!/usr/bin/python3
"""The store lies in huge pages (doc/internals/design/memory.md), or the server
warns that it cannot."""
import ctypes
import errno
import mmap
import os
import re

import claviger
from claviger.harness import privileges

TAP = claviger.Tap()
MADV_COLLAPSE = 25
MAP_FIXED = 0x10
PR_SET_THP_DISABLE = 41
HUGE_BYTES = 2 << 20
WARNING = 'WARNING: the kernel provides no huge pages for the store'
ALL = dict(key=b'/', range_end=b'0')
NVALUES = 160


def huge_kb(pid):
    return int(
        re.search(
            r'ShmemPmdMapped:\s*(\d+)',
            open('/proc/%d/smaps_rollup' % pid).read(),
        )[1]
    )


def kernel_collapses():
    """The mapping must begin at a multiple of the huge page's size, which the
    kernel does not choose by itself."""
    libc = ctypes.CDLL(None, use_errno=True)
    libc.mmap.restype = ctypes.c_void_p
    size, shared = (
        ctypes.c_size_t(HUGE_BYTES),
        mmap.MAP_SHARED | mmap.MAP_ANONYMOUS,
    )
    room = libc.mmap(
        None, ctypes.c_size_t(2 * HUGE_BYTES), 0, shared, -1, ctypes.c_long(0)
    )
    start = ctypes.c_void_p(room + -room % HUGE_BYTES)
    libc.mmap(
        start,
        size,
        mmap.PROT_READ | mmap.PROT_WRITE,
        shared | MAP_FIXED,
        -1,
        ctypes.c_long(0),
    )
    ctypes.memset(start, 1, HUGE_BYTES)
    return (
        libc.madvise(start, size, MADV_COLLAPSE) == 0
        or ctypes.get_errno() == errno.EAGAIN
    )


def huge_kb_of_reader(server):
    client = claviger.Client(server)
    client.put(b'k', b'v')
    assert client.range(b'k').count == 1
    kb = sum(map(huge_kb, claviger.backends(server)))
    client.close()
    claviger.wait_until(lambda: not claviger.backends(server))
    return kb


class Store:
    """A server with so little memory that it releases free pages, and one
    connection to it."""

    def __init__(self, inject=''):
        self.server = claviger.Server(
            ['--memory-limit=384MiB', '--unsafe-no-fsync'],
            env={'CLAVIGER_INJECT': inject},
        ).start()
        self.client = claviger.Client(self.server)
        self.values = {}

    def put(self, numbers, nbytes):
        for n in numbers:
            self.values[n] = os.urandom(100) * (nbytes // 100)
            self.client.put(b'/%03d' % n, self.values[n])

    def remove(self, numbers):
        for n in numbers:
            del self.values[n]
            self.client.delete(b'/%03d' % n)
        self.client.call(
            'KV/Compact',
            revision=self.client.put(b'k', b'v').header.revision,
            physical=True,
        )

    def mapped_kb(self, pid):
        """How much of the store a process maps: (in all, in small pages)."""
        mapping = (
            open('/proc/%d/smaps' % pid).read().split('claviger-store', 1)[1]
        )
        total, huge = (
            int(re.search(name + r':\s*(\d+)', mapping)[1])
            for name in ('Rss', 'ShmemPmdMapped')
        )
        return total, total - huge

    def writer_kb(self):
        return self.mapped_kb(claviger.raft_worker(self.server))[0]

    def small_kb(self):
        """What the backend maps in small pages after it has visited every key."""
        self.client.range(keys_only=True, **ALL)
        return self.mapped_kb(*claviger.backends(self.server))[1]

    def check_huge(self, name):
        TAP.ok(
            claviger.wait_until(lambda: self.small_kb() == 0, step=0.1),
            name,
            '%d kB in small pages' % self.small_kb(),
        )

    def has_its_values(self):
        return all(
            self.client.range(b'/%03d' % n).kvs[0].value == value
            for n, value in self.values.items()
        )

    def close(self):
        self.client.close()
        self.server.kill9()


def check_reuse():
    store = Store()
    store.put(range(NVALUES), 900000)
    store.check_huge('a store that has only grown is in huge pages')
    store.remove(range(NVALUES))
    TAP.ok(
        claviger.wait_until(lambda: store.writer_kb() < 50000),
        'the store releases the extents of compacted values',
    )
    store.put(range(NVALUES), 900000)
    store.check_huge(
        'extents that were released and are used again are huge pages'
    )

    store.remove(range(0, NVALUES, 2))
    TAP.ok(
        claviger.wait_until(lambda: store.small_kb() > 0),
        'the store splits huge pages to release the gaps between values',
    )
    # a little shorter, so that the end of each gap stays free
    store.put(range(0, NVALUES, 2), 880000)
    store.check_huge('extents whose gaps are used again are huge pages')
    TAP.ok(
        store.has_its_values(),
        'values are unchanged after their extents have become huge pages',
    )

    store.client.close()
    store.server.stop()
    store.client = claviger.Client(store.server.start())
    store.check_huge('a store that was loaded at the start is in huge pages')
    TAP.ok(
        WARNING not in open(store.server.log).read(),
        'a server with huge pages does not warn about them',
    )
    store.close()


def check_shortage(name, error):
    """The first attempts fail, including the one at the start."""
    store = Store(
        ','.join('store-collapse@%d=error:%d' % (n, error) for n in range(1, 7))
    )
    store.put(range(8), 900000)
    store.check_huge(
        'extents become huge pages after attempts have failed with ' + name
    )
    TAP.ok(
        WARNING not in open(store.server.log).read(),
        name + ' at the start causes no warning about huge pages',
    )
    store.close()


def log_without_huge_pages(*args):
    server = claviger.Server(args)
    server.popen['preexec_fn'] = lambda: ctypes.CDLL(None).prctl(
        PR_SET_THP_DISABLE, *map(ctypes.c_ulong, (1, 0, 0, 0))
    )
    client = claviger.Client(server.start())
    for n in range(8):
        client.put(b'/%d' % n, bytes(900000))
    client.close()
    server.stop()
    return open(server.log).read()


def faults_get_huge_pages():
    """Then the kernel needs no MADV_COLLAPSE, and may even ignore
    PR_SET_THP_DISABLE."""
    path = '/sys/kernel/mm/transparent_hugepage/shmem_enabled'
    return os.path.exists(path) and not re.search(
        r'\[(never|deny)\]', open(path).read()
    )


if faults_get_huge_pages():
    TAP.skip('the warning: shmem_enabled gives huge pages to every server')
else:
    TAP.equal(
        log_without_huge_pages().count(WARNING),
        1,
        'a server that cannot get huge pages warns once',
    )
TAP.ok(
    WARNING not in log_without_huge_pages('--huge-pages=false'),
    'with huge_pages=false, the server does not warn about them',
)

if not privileges.may_inspect(TAP, 'the rest of the test'):
    TAP.done()
if kernel_collapses():
    server = claviger.Server().start()
    TAP.ok(
        claviger.wait_until(lambda: huge_kb_of_reader(server) > 0),
        'a backend reads the store in huge pages',
    )
    check_reuse()
    check_shortage('EAGAIN', errno.EAGAIN)
    check_shortage('ENOMEM', errno.ENOMEM)
else:
    TAP.skip('this kernel gives no huge pages for shared memory')
TAP.equal(
    huge_kb_of_reader(claviger.Server(['--huge-pages=false']).start()),
    0,
    'with huge_pages=false, the store uses no huge pages',
)
TAP.done()
