#!/usr/bin/python3
"""While a member may be unable to restart, clav_ctl stops it only with --force,
and its advice saves the data."""
import glob
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger import Cluster, wait_until
from claviger.server import catchup, reporters
from claviger.storage import logfiles, volumes
from claviger.storage.encryption import key_file, master_key, rotate, write

TAP = claviger.Tap()
KEY = master_key()
PATH = key_file(KEY)
ARGS = ['--encryption-key-file=' + PATH, '--checkpoint-interval=100ms']
DAMAGED, SAVE = (
    'a table file is damaged',
    'etcdctl snapshot save FILE.*clav_restore FILE --replace',
)
NO_KEY, PUT_BACK = (
    'the master key is missing',
    'put the key back.*clav_ctl rotate-key',
)
RARELY, UNVERIFIED = (
    '--checkpoint-interval=1h',
    'the table files were not verified',
)
STEP = 'persist-verify-step'
POINTS = claviger.Points([(STEP, 'hold')])


def ctl(member, command, *options):
    return claviger.tool('clav_ctl', command, '-D', member.data, *options)


def await_state(member, text, is_shown=True):
    member.cluster.wait(
        lambda: (text in reporters.status(member)) == is_shown, text
    )


def damage_run(member):
    """Nothing but the periodic verification reads the run.  A second flip of
    the result repairs it."""
    volumes.flush(member)
    run = max(volumes.runs(member), key=os.path.getmtime)
    logfiles.flip(run, 20)
    await_state(member, DAMAGED)
    return run


def check_refusals(member, reason, advice):
    for command in ['stop'], ['stop', '-m', 'immediate'], ['restart']:
        status, output = ctl(member, *command)
        TAP.ok(
            status == 1
            and re.search(
                '(?s)%s.*%s.*runbooks.md.*--force' % (reason, advice), output
            )
            and member.get('k') == b'v',
            'clav_ctl %s refuses, and says what to do, while %s'
            % (' '.join(command), reason),
            output,
        )


def test_damage():
    cluster = Cluster(1, ARGS).start()
    member = cluster[0]
    cluster.enable_auth()
    member.put('k', 'v')
    run = damage_run(member)
    check_refusals(member, DAMAGED, SAVE)
    TAP.equal(
        member.log_text().count('ERROR: file "%s" is damaged' % run),
        1,
        'the log names a damaged run once',
    )
    logfiles.flip(run, 20)
    TAP.ok(
        wait_until(lambda: DAMAGED not in reporters.status(member)),
        'the state ends when the run is intact again',
    )

    for signo in signal.SIGTERM, signal.SIGINT, signal.SIGQUIT:
        run = damage_run(member)
        TAP.ok(
            member.stop(signo) == 0
            and re.search(
                'stopping although %s.*%s' % (DAMAGED, SAVE), member.log_text()
            ),
            '%s stops a damaged member, which logs the advice' % signo.name,
            member.log_text(),
        )
        logfiles.flip(run, 20)
        member.start()

    damage_run(member)
    member.put('k', 'last')
    saved = cluster.etcdctl('snapshot', 'save', member.dir + '/saved')
    TAP.equal(
        (saved.returncode, ctl(member, 'stop', '--force')),
        (0, (0, 'server stopped\n')),
        'a damaged member gives a snapshot, and stops with --force',
    )
    member.wait_exit()
    restored = claviger.tool(
        'clav_restore',
        member.dir + '/saved',
        '--replace',
        '-D',
        member.data,
        ARGS[0],
        '--name',
        member.name,
        '--initial-advertise-peer-urls',
        member.peer_url,
        '--initial-cluster',
        cluster.initial_cluster(),
    )
    TAP.ok(
        restored[0] == 0 and member.start().get('k') == b'last',
        'the restored server has the last write',
        restored,
    )

    damage_run(member)
    member.process.send_signal(signal.SIGSTOP)
    _, output = ctl(member, 'stop', '-t', '1')
    member.process.send_signal(signal.SIGCONT)
    TAP.ok(
        '--force' not in output and member.wait_exit() == 0,
        'a server that does not answer is sent the signal',
        output,
    )


def test_unnoticed_damage():
    """No periodic verification is due, so only clav_ctl makes the member read
    its files."""
    member = Cluster(1, [RARELY])[0]
    catchup.ctl('start', member)
    try:
        member.put('k', 'v')
        volumes.write(member, 1 << 19, 20 << 20)
        volumes.flush(member)
        runs = sorted(volumes.runs(member))
        missed = []
        for run in runs:
            logfiles.flip(run, 20)
            status, output = ctl(member, 'restart')
            logfiles.flip(run, 20)
            missed += [output] * (
                status != 1
                or 'use --force' not in output
                or 'file "%s" is damaged' % run not in member.log_since(0)
            )
        TAP.ok(
            len(runs) > 2 and not missed,
            'clav_ctl restart finds new damage in any run, and refuses',
            missed,
        )

        os.rename(runs[0], member.dir + '/moved')
        TAP.equal(
            ctl(member, 'stop')[0],
            1,
            'clav_ctl stop finds that a run was moved',
        )
        os.rename(member.dir + '/moved', runs[0])
        logfiles.flip(glob.glob(member.data + '/tables/lease.*.db')[0], 20)
        status, output = ctl(member, 'restart')
        TAP.ok(
            status == 0 and member.get('k') == b'v',
            'once the run is back, a restart repairs a small table and succeeds',
            output,
        )
    finally:
        ctl(member, 'stop', '--force')


def test_slow_verification():
    member = Cluster(1, [RARELY])[0]
    member.env.update(POINTS.env())
    member.start().put('k', 'v')
    with ThreadPoolExecutor() as pool:
        stops = []
        with POINTS.held(
            member,
            STEP,
            lambda: stops.append(pool.submit(ctl, member, 'stop', '-t', '1')),
        ):
            member.put('k', 'during')
            output = stops[0].result()[1]
    TAP.ok(
        re.search('(?s)--force.*%s.*no progress' % UNVERIFIED, output)
        and member.wait_exit() == 0,
        'clav_ctl says why it waits, and stops a server whose verification makes no progress',
        output,
    )
    TAP.equal(
        member.start().get('k'),
        b'during',
        'the server accepts writes during a verification',
    )

    for options in ['--force'], ['-m', 'immediate']:
        armed = POINTS.arm(STEP, 'hold')
        TAP.equal(
            ctl(member, 'stop', *options),
            (0, 'server stopped\n'),
            'clav_ctl stop %s verifies nothing' % ' '.join(options),
        )
        POINTS.disarm(armed)
        member.wait_exit()
        member.start()
    member.stop()


def test_missing_key():
    member = Cluster(1, ARGS)[0]
    catchup.ctl('start', member)
    try:
        member.put('k', 'v')
        for what, cure in (
            ('put back', lambda: (write(PATH, KEY), ctl(member, 'reload'))),
            ('replaced', lambda: (write(PATH, master_key()), rotate(member))),
        ):
            os.unlink(PATH)
            ctl(member, 'reload')
            await_state(member, NO_KEY)
            if what == 'put back':
                check_refusals(member, NO_KEY, PUT_BACK)
            cure()
            await_state(member, NO_KEY, False)
            TAP.equal(
                (ctl(member, 'restart')[0], member.get('k')),
                (0, b'v'),
                'a restart succeeds once the key is ' + what,
            )
        os.unlink(PATH)
        ctl(member, 'reload')
        await_state(member, NO_KEY)
    finally:
        status, _ = ctl(member, 'stop', '--force')
    TAP.ok(
        status == 0
        and re.search(
            'stopping although %s.*%s' % (NO_KEY, PUT_BACK), member.log_since(0)
        ),
        'a forced stop without the key logs the advice',
    )


test_damage()
test_unnoticed_damage()
test_slow_verification()
test_missing_key()
TAP.done()
