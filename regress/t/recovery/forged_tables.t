#!/usr/bin/python3
"""An attacker without a key edits Berkeley DB's log and pages in an encrypted directory, and corrects the checksums."""
import glob
import os
import shutil
import signal
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import inspecting
import privileges
from cluster import Cluster
from encrypting import count, files, fill, has_key_store, key_file, master_key, memory_has, refusal, write
from lagging import tool

TAP = claviger.Tap()
MASTER = master_key()
WITH_KEY = '--encryption-key-file=' + key_file(MASTER)
ARGS = [WITH_KEY, '--raft-log-segment-bytes=1048576']
PAGE = 16384
# types of log records
COMMIT, CREATE, REMOVE, WRITE, RENAME = 10, 143, 144, 145, 146


def checksum(data):
    value = 0
    for byte in data:
        value = (value * 33 + byte) & 0xffffffff
    return value


def append_transaction(kind, *fields):
    """One committed record at the end of the log.  A field is a number, a file name or bytes."""
    with open(max(glob.glob(TABLES + '/log.*')), 'r+b') as file:
        log, previous, end = file.read() + bytes(8), 0, 0
        while length := struct.unpack_from('=I', log, end + 4)[0]:
            previous, end = end, end + length
        for record in (kind, 0x80001000, 0, 0, *fields), (COMMIT, 0x80001000, 0, 0, 1, 0, 0, b''):
            parts = [field.encode() + b'\0' if isinstance(field, str) else field for field in record]
            body = b''.join(struct.pack('=I', part) if isinstance(part, int) else struct.pack('=I', len(part)) + part
                            for part in parts)
            length = 12 + len(body)
            file.seek(end)
            file.write(struct.pack('=III', previous, length, checksum(body) ^ previous ^ length) + body)
            previous, end = end, end + length


def read_page(table, number):
    with open('%s/%s.db' % (TABLES, table), 'rb') as file:
        file.seek(number * PAGE)
        return bytearray(file.read(PAGE))


def field(page, offset, form='I'):
    return struct.unpack_from('=' + form, page, offset)[0]


def patch(table, number, offset, form, value):
    page = read_page(table, number)
    at, covered = (28, PAGE) if number else (492, 512)
    struct.pack_into('=' + form, page, offset, value)
    struct.pack_into('=I', page, at, 0)
    struct.pack_into('=I', page, at, checksum(page[:covered]))
    with open('%s/%s.db' % (TABLES, table), 'r+b') as file:
        file.seek(number * PAGE)
        file.write(page)


def reset():
    shutil.rmtree(one.data)
    assert os.system('cp -a --sparse=always %s %s' % (PRISTINE, one.data)) == 0


def is_refused(name, message):
    before = files(OUTSIDE)
    status, text = tool('clav_check', '-D', one.data, WITH_KEY)
    log = refusal(one, *ARGS)
    TAP.ok(message in log and status != 0 and message in text and files(OUTSIDE) == before,
           'server and clav_check refuse ' + name, log[-1000:] + text)
    reset()


one = Cluster(1, ARGS)[0]
TABLES, PRISTINE, OUTSIDE = one.data + '/tables', one.dir + '/pristine', one.dir + '/outside'
one.start()
fill(one, 'alice', n=30, size=1500)
one.put('long', b'.' * 40000)
one.stop()
shutil.copytree(one.data, PRISTINE)
os.mkdir(OUTSIDE)
write(OUTSIDE + '/victim', 'unchanged')

# ---- the log ----
append_transaction(CREATE, 'control', b'', 1, 0o600)
one.start()
TAP.ok(os.path.exists(TABLES + '/control') and count(one) == 30, 'control: recovery executes a record that this test adds')
TAP.is_empty([path for path, data in files(TABLES).items() if b'control' in data],
             'a forged Berkeley DB log is discarded after recovery')
one.stop()
reset()
for name, *record in (
        ('creates a file by a relative path', CREATE, '../../outside/new', b'', 1, 0o600),
        ('creates a file in a named directory', CREATE, 'new', OUTSIDE, 1, 0o600),
        ('creates settings', CREATE, '../claviger.auto.conf', b'', 1, 0o600),
        ('writes to a file', WRITE, OUTSIDE + '/victim', b'', 1, 512, 0, 0, b'changed', 1),
        ('removes a file', REMOVE, OUTSIDE + '/victim', bytes(20), 1),
        ('moves a table away', RENAME, 'key.db', OUTSIDE + '/new', b'', bytes(read_page('key', 0)[52:72]), 1)):
    append_transaction(*record)
    is_refused('a log record that ' + name, 'names a file outside')
append_transaction(CREATE, OUTSIDE + '/new', b'', 1, 0o600)
os.rename(TABLES, TABLES + '.new')
is_refused('a log record in a fetched snapshot that names an outside file', 'names a file outside')
append_transaction(CREATE, 'DB_CONFIG', b'', 1, 0o600)
is_refused('a record that creates DB_CONFIG', 'DB_CONFIG')
for name in 'DB_CONFIG', '__db.001', '__db.rep.init':
    write(TABLES + '/' + name, 'set_lg_dir ' + OUTSIDE)
    is_refused('the file ' + name, name)

# ---- the pages ----
root = read_page('key', 1)
separators = [field(root, 32 + 2 * i, 'H') for i in range(field(root, 20, 'H'))]
leaves = [field(root, at + 4) for at in separators]
leaf = read_page('key', leaves[0])
overflow = next(n for n in range(2, 100) if read_page('key', n)[25] == 7)
for name, message, *change in (
        ('rows that a scan finds, but no search', 'out of order', 1, separators[1] + 12, 'B', 255),
        ('rows that a search finds, but no scan', 'list of leaves', leaves[0], 16, 'I', leaves[2]),
        ('a leaf beyond the tree', 'successor', leaves[-1], 16, 'I', overflow),
        ('a cycle in the B-tree', 'used twice', 1, separators[1] + 4, 'I', 1),
        ('a free page that is in use', 'used twice', 0, 28, 'I', leaves[1]),
        ('free space beyond the page', 'header is invalid', leaves[0], 22, 'H', 60000),
        ('free space that holds items', 'overlap', leaves[0], 22, 'H', PAGE),
        ('an item that exceeds its page', 'item is invalid', leaves[0], field(leaf, 32, 'H'), 'H', 4000),
        ('an overflow page that exceeds itself', 'overflow page', overflow, 22, 'H', 60000),
        ('a page that is newer than the log', 'newer than the log', leaves[0], 0, 'I', 1000)):
    patch('key', *change)
    is_refused(name, message)
patch('authRoles', 0, 48, 'I', 1)
is_refused('a table in which a changed role would keep its old row', 'another kind of database')

# the doublewrite file can replace any page
forged = bytearray(leaf)
forged[field(leaf, 34, 'H') + 40] ^= 1
forged[28:32] = bytes(4)
struct.pack_into('=I', forged, 28, checksum(forged))
batch = b'\6key.db' + struct.pack('<Q', leaves[0] * PAGE) + b'\x80\x80\1' + forged
with open(TABLES + '/doublewrite', 'r+b') as file:
    file.write(b'CLAVDBW2' + struct.pack('<QI', len(batch), inspecting._crc(batch, 0)) + batch)
is_refused('a changed row in the doublewrite file', 'is not authentic')

size = os.path.getsize(TABLES + '/key.db')
with open(TABLES + '/key.db', 'ab') as file:
    file.write(leaf)
one.start().stop()
TAP.equal(os.path.getsize(TABLES + '/key.db'), size, 'a page beyond the end of a table is removed')

# ---- the process that recovers ----
if (TAP.requires(not claviger.SANITIZER, 'memory cannot be searched under a sanitizer') and
        privileges.may_inspect(TAP, 'searching the processes for keys')):
    one.env['CLAVIGER_INJECT'] = 'bdb-recovered=stop'
    one.launch()
    claviger.wait_until(lambda: 'bdb-recovered' in one.log_text(), 60)
    parent = int(open('/proc/{0}/task/{0}/children'.format(one.process.pid)).read())
    child = int(open('/proc/{0}/task/{0}/children'.format(parent)).read().split()[0])    # the second is the file broker
    TAP.equal([(memory_has(pid, bytes.fromhex(MASTER)), has_key_store(pid)) for pid in (parent, child)],
              [(True, True), (False, False)], 'unlike its parent, the process that recovers has no key')
    TAP.ok('Seccomp:\t2' in open('/proc/%d/status' % child).read(),
           'the process that recovers the tables runs under seccomp')
    os.kill(child, signal.SIGKILL)
    TAP.ok(one.process.wait(60) != 0 and 'could not recover' in one.log_text(),
           'startup fails if the process that recovers the tables dies')

# ---- crashes while the log is replaced ----
for step in 1, 2:
    one.env['CLAVIGER_INJECT'] = 'tablecheck-step@%d=kill' % step
    log = refusal(one, *ARGS)
    del one.env['CLAVIGER_INJECT']
    one.start()
    TAP.ok('tablecheck-step' in log and count(one) == 29 + step,
           "startup succeeds after a crash at step %d of replacing the tables' log" % step, log)
    fill(one, 'user%d' % step, n=1)
    one.kill9()
TAP.done()
