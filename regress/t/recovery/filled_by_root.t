#!/usr/bin/python3
"""A member loses nothing on an ext4 volume that root has filled, says what it
lacks, and works again once there is room.

Every block that the member frees there goes to root's share, so the reserve is
useless and no checkpoint can be written.
"""
import os
import re

import claviger
from claviger import Cluster
from claviger.storage import volumes
from claviger.storage.volumes import MIB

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
    is_up = (
        claviger.wait_until(
            lambda: member.process.poll() is not None
            or 'ready to serve' in member.log_text(),
            60,
        )
        and member.process.poll() is None
    )
    if not TAP.ok(
        is_up
        and claviger.wait_until(lambda: member.state() == 'ready')
        and volumes.count(member) == nkeys,
        name,
        member.log_text(),
    ):
        TAP.done()


def logs(member, pattern, name):
    TAP.ok(
        claviger.wait_until(lambda: re.search(pattern, member.log_text()), 60),
        name,
        member.log_text(),
    )


def make_room(member):
    os.unlink(member.data + '/filler')


def ctl(member, command, *more):
    return claviger.run(
        *UNPRIVILEGED,
        claviger.program('clav_ctl'),
        command,
        '-D',
        member.data,
        *more,
    )


for kind in 'a member', 'an encrypted member':
    members = Cluster(1, args=['--raft-log-segment-bytes=16777216'])
    one = members[0]
    one.prefix = UNPRIVILEGED
    one.env['CLAVIGER_INJECT'] = 'persist-before-batch?%s/hold=hold' % one.dir
    if 'encrypted' in kind:
        with open(
            os.open(one.dir + '/key', os.O_WRONLY | os.O_CREAT, 0o600), 'w'
        ) as key:
            print(os.urandom(32).hex(), file=key)
        one.args += ['--encryption-key-file=' + one.dir + '/key']
    else:
        one.args += ['--auto-tls']
    with volumes.mounted(one, 512, 'ext4', root_percent=30):
        members.start()
        written = volumes.write(one, 1, 50, key_size=SMALL)
        volumes.wait_spare(one)
        one.stop()
        starts_with(
            one,
            written,
            kind + ' that was stopped starts on a volume that root has filled',
        )
        # the tombstones fill a block, but not the queue
        volumes.thin_out(one, lambda i: i < 15)
        written -= 15
        logs(
            one,
            'WARNING: waiting to write the tables.*No space left',
            kind + ' says why it cannot write its tables',
        )
        one.kill9()
        starts_with(
            one,
            written,
            kind
            + ' that was killed on a volume that root has filled starts again',
        )
        TAP.equal(
            one.stop(), 0, kind + ' stops on a volume that root has filled'
        )
        starts_with(
            one,
            written,
            kind + ' that has stopped without a checkpoint has lost nothing',
        )
        members.wait(
            lambda: 'waiting to write the tables' in one.log_text(),
            'the next attempt',
        )
        make_room(one)
        volumes.flush(one)
        TAP.ok(
            volumes.resumes(one),
            kind + ' writes its tables and accepts writes once there is room',
        )
        TAP.unlike(
            open(one.log).read(),
            'PANIC|FATAL',
            kind
            + ' that has little to store does not fail while it waits for room',
        )

        open(one.dir + '/hold', 'w').close()
        # resumes() has written one key
        written += 1 + volumes.write(one, SMALL, 5 * MIB)
        one.kill9()
        os.unlink(one.dir + '/hold')
        fill_as_root(one)
        one.launch()
        logs(
            one,
            r'(?s)PANIC: could not \w+ file "[^\n]*/tables/[^\n]*No space left.*raft worker exited',
            kind
            + ' says why it cannot start if the tables have no room for the acknowledged writes',
        )
        one.kill9()
        make_room(one)
        TAP.equal(
            volumes.count(one.start()),
            written,
            kind + ' has all of these writes once there is room',
        )
        if 'encrypted' in kind:
            continue

        # the tombstones outgrow the queue
        volumes.resumes(one)
        volumes.write(one, 1, 400, key_size=SMALL)
        volumes.flush(one)
        fill_as_root(one)
        members.wait(lambda: volumes.alarms(one), 'the alarm')
        for _ in range(2):
            volumes.error_of(one.call, 'KV/DeleteRange', **volumes.ALL)
        logs(
            one,
            '(?s)PANIC[^\n]*No space left.*raft worker exited',
            'a running member says why it cannot store a large deletion',
        )
        make_room(one)
        members.wait(
            lambda: not volumes.error_of(volumes.count, one), 'the restart'
        )
        TAP.ok(
            volumes.count(one) == 0 and volumes.resumes(one),
            'that member returns by itself, with the deletion, once there is room',
        )
        one.stop()

        ctl(
            one,
            'start',
            '-l',
            one.log,
            '--',
            *one.command()[len(UNPRIVILEGED) + 1 :],
        )
        try:
            for nth in 'first', 'second':
                fill_as_root(one)
                TAP.like(
                    ctl(one, 'restart')[1],
                    r'server started[^\n]*\n$',
                    'the %s clav_ctl restart succeeds on a volume that root has filled'
                    % nth,
                )
        finally:
            ctl(one, 'stop')
TAP.done()
