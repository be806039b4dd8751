#!/usr/bin/python3
"""A member starts on an ext4 volume that root has filled.

Every block that the member frees there goes to root's share, so the start must do with the blocks that its files have.
"""
import glob
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import volumes
from cluster import Cluster
from volumes import MIB

TAP = claviger.Tap()
volumes.enter_namespace(TAP)
UNPRIVILEGED = ['setpriv', '--bounding-set=-sys_resource']
SMALL = 20000


def fill_as_root(member):
    os.setegid(1)
    try:
        volumes.fill(member.data)
    finally:
        os.setegid(0)
    assert os.statvfs(member.data).f_bavail == 0


def starts_with(member, nkeys, name):
    """Root first takes all that has been freed."""
    fill_as_root(member)
    member.launch()
    is_up = claviger.wait_until(lambda: member.process.poll() is not None or
                                'ready to serve' in member.log_text(), 60) and member.process.poll() is None
    if not TAP.ok(is_up and claviger.wait_until(lambda: member.state() == 'ready') and volumes.count(member) == nkeys,
                  name, member.log_text()):
        TAP.done()


def newest_log(member):
    """The number of the newest file of the tables' log."""
    return max(int(path.rsplit('.', 1)[1]) for path in glob.glob(member.data + '/tables/log.*'))


def ctl(member, command, *more):
    return claviger.run(*UNPRIVILEGED, claviger.BINDIR + '/clav_ctl', command, '-D', member.data, *more)


for kind in 'a member', 'an encrypted member':
    members = Cluster(1, args=['--raft-log-segment-bytes=33554432'])
    one = members[0]
    one.prefix = UNPRIVILEGED
    if 'encrypted' in kind:
        with open(os.open(one.dir + '/key', os.O_WRONLY | os.O_CREAT, 0o600), 'w') as key:
            print(os.urandom(32).hex(), file=key)
        one.args += ['--encryption-key-file=' + one.dir + '/key']
    else:
        one.args += ['--auto-tls']
    with volumes.mounted(one, 512, 'ext4', root_percent=30):
        members.start()
        written = volumes.write(one, SMALL, 5 * MIB)
        # The tables lag behind the acknowledgements.  The end of this test kills a member before they have caught up.
        members.wait(lambda: os.stat(one.data + '/tables/key.db').st_blocks * 512 >= written * SMALL + 2 * MIB, 'blocks for the values')
        one.kill9()
        starts_with(one, written, kind + ' that was killed before a checkpoint starts on a volume that root has filled')
        one.stop()
        starts_with(one, written, kind + ' that was stopped starts on a volume that root has filled')
        one.kill9()
        starts_with(one, written, kind + ' that was killed on a volume that root has filled starts again')
        TAP.unlike(open(one.log).read(), 'PANIC|FATAL|could not write', 'no write of %s fails during these starts' % kind)
        if 'encrypted' in kind:
            continue

        one.stop()
        os.unlink(one.data + '/filler')
        volumes.resumes(one.start())
        volumes.write(one, SMALL, 48 * MIB)         # the removal of a value is logged with its contents
        one.call('Maintenance/Defragment', 300)     # returns when the tables have caught up
        assert claviger.wait_until(lambda: volumes.reserve(one) > 32)
        volumes.wait_spare(one)
        fill_as_root(one)
        before = newest_log(one)
        volumes.free_space(one)
        TAP.ok(newest_log(one) >= before + 3, 'the log of the tables gets one new file after another on a volume that root has filled')
        one.stop()
        kept = open(one.data + '/tables/reserve', 'rb').read()
        TAP.ok(kept == bytes(16 * MIB), 'the old log file that has become the reserve has none of the deleted values')
        starts_with(one, 0, 'a member starts after it has deleted, compacted and defragmented on that volume')
        one.stop()

        os.unlink(one.data + '/filler')
        ctl(one, 'start', '-l', one.log, '--', *one.command()[len(UNPRIVILEGED) + 1:])
        try:
            for nth in 'first', 'second':
                fill_as_root(one)
                TAP.like(ctl(one, 'restart')[1], r'server started[^\n]*\n$',
                         'the %s clav_ctl restart succeeds on a volume that root has filled' % nth)
        finally:
            ctl(one, 'stop')

members = Cluster(1, args=['--raft-log-segment-bytes=33554432'])
one = members[0]
one.prefix = UNPRIVILEGED
one.env['CLAVIGER_INJECT'] = 'persist-before-commit?%s/hold=hold' % one.dir
with volumes.mounted(one, 512, 'ext4', root_percent=30):
    members.start()
    volumes.wait_spare(one)
    open(one.dir + '/hold', 'w').close()
    written = volumes.write(one, SMALL, 5 * MIB)
    one.kill9()
    os.unlink(one.dir + '/hold')
    fill_as_root(one)
    one.args += ['--checkpoint-bytes=1048576']
    one.launch()
    TAP.ok(claviger.wait_until(lambda: re.search('(?s)PANIC: could not checkpoint the tables[^\n]*No space left.*raft worker exited',
                                                 one.log_text()), 60),
           'the raft worker stops and says why if the tables have no blocks for the acknowledged writes', one.log_text())
    one.kill9()
    os.unlink(one.data + '/filler')
    TAP.equal(volumes.count(one.start()), written, 'the member has all of these writes once there is room')
TAP.done()
