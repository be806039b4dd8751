#!/usr/bin/python3
# check-long: tsan
"""An archive that is missing, full or hangs stops no write and hides no loss; a
crash loses no entry."""
import os

import claviger
from claviger import Tap
from claviger.server.catchup import wait_log
from claviger.storage.archives import (
    archiving,
    contents,
    entries,
    files,
    metric,
    recover,
    save,
    wait_archived,
)

TAP = Tap()
cluster = archiving(
    args=['--archive-timeout=20ms', '--archive-max-pending-bytes=65536']
)
one, ARCHIVE = cluster[0], cluster.archive
SPOOL = os.path.join(one.data, 'archive')
KILLS = [
    'spool-before-write',
    'replace-before-rename',
    'archive-after-copy',
    'persist-before-batch',
]
ACTIONS = [(point, 'kill') for point in KILLS] + [
    ('archive-before-copy', 'hold'),
    ('replace-before-rename', 'error:28'),
    ('spool-before-write', 'error:28'),
]


def trigger(*action):
    return os.path.join(one.dir, 'trigger%d' % ACTIONS.index(action))


def arm(*action):
    open(trigger(*action), 'w').close()
    return trigger(*action)


def is_complete(snapshot, name):
    want = contents(save(one))
    wait_archived(one)
    TAP.equal(recover(snapshot, ARCHIVE), want, name)


def test_kills():
    base = save(one)
    for point in KILLS:
        position = os.path.getsize(one.log)
        arm(point, 'kill')
        claviger.error_of(lambda: one.put(point, 'x'))
        assert claviger.wait_restart(one, position)
        cluster.wait(one.status, 'an answer')
        is_complete(base, 'the archive is complete after a kill at ' + point)
    TAP.equal(
        (len(os.listdir(ARCHIVE)), metric(one, 'last_gap_time_seconds')),
        (len(files(ARCHIVE)), 0),
        'the kills leave no temporary file and no gap in the archive',
    )


def test_missing_and_full():
    base = save(one)
    os.rename(ARCHIVE, ARCHIVE + '.away')
    one.put('while missing', 'x')
    wait_log(one, 'archiving failed')
    names = ('failures_total', 'pending_bytes', 'lag_seconds')
    TAP.ok(
        claviger.wait_until(
            lambda: all(metric(one, name) > 0 for name in names), step=0.2
        )
        and not os.path.exists(ARCHIVE),
        'a missing archive shows in the metrics, and is not created',
    )
    full = arm('replace-before-rename', 'error:28')
    os.rename(ARCHIVE + '.away', ARCHIVE)
    one.put('while full', 'x')
    is_complete(base, 'the archive catches up after it was missing and full')
    assert not os.path.exists(full)


def test_hanging():
    base = save(one)
    hold = arm('archive-before-copy', 'hold')
    one.put('last words', 'x')
    want = contents(save(one))
    one.kill9()
    TAP.equal(
        recover(base, ARCHIVE, '--archive', SPOOL),
        want,
        'the data directory has the entries that the archive lacks',
    )
    noted = entries(SPOOL, '--prefix=last words')
    one.start()
    for _ in range(12):
        one.put('big', 'x' * 10000)
    TAP.contains(
        one.log_text(),
        'archive_max_pending_bytes has been reached',
        'writes continue past archive_max_pending_bytes while the archive hangs',
    )
    TAP.ok(
        metric(one, 'pending_bytes') < 80000
        and metric(one, 'last_gap_time_seconds') > 0,
        'the spool is bounded, and the metrics show the gap',
    )
    os.remove(hold)
    wait_archived(one)
    TAP.ok(
        noted and entries(ARCHIVE, '--prefix=last words') == noted,
        'a spooled entry keeps its timestamp across kill -9',
    )
    later = save(one)
    one.put('after the gap', 'x')
    is_complete(later, 'a new snapshot makes the archive usable again')
    TAP.contains(
        recover(base, ARCHIVE),
        'lacks entries',
        'recovery across a gap in the archive is refused',
    )


def test_full_data_disk():
    base = save(one)
    arm('spool-before-write', 'error:28')
    one.put('not spooled', 'x')
    TAP.contains(
        one.log_text(),
        '": No space left',
        'a failed write to the spool is logged',
    )
    claviger.wait_until(
        lambda: one.put('k', 'x')
        and one.log_text().count('for the archive again') == 2,
        step=0.2,
    )
    wait_archived(one)
    TAP.contains(
        recover(base, ARCHIVE),
        'lacks entries',
        'a failed write to the spool leaves a gap that recovery detects',
    )


def test_stop():
    one.kill9()
    one.args[0] = '--archive-timeout=1h'
    hold = arm('archive-before-copy', 'hold')
    one.start()
    TAP.ok(
        metric(one, 'pending_bytes') < 65536,
        'entries replayed after a crash do not fill the spool',
    )
    os.remove(hold)
    TAP.ok(
        metric(one, 'last_gap_time_seconds') > 0,
        'the time of the last gap survives a restart',
    )
    base = save(one)
    one.put('at the stop', 'x')
    want = contents(save(one))
    one.stop()
    TAP.equal(
        recover(base, ARCHIVE), want, 'a shutdown archives all pending entries'
    )


one.env['CLAVIGER_INJECT'] = ','.join(
    '%s?%s=%s' % (point, trigger(point, what), what) for point, what in ACTIONS
)
one.args += ['--worker-restart-pause=0']
cluster.start()
for test in (
    test_kills,
    test_missing_and_full,
    test_hanging,
    test_full_data_disk,
    test_stop,
):
    test()
TAP.done()
