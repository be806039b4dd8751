#!/usr/bin/python3
# build: asan
"""A member that lags gets a snapshot, whatever breaks on the way."""
import os
import re
import shutil

import grpc

import claviger
from claviger import ROOT_PASSWORD, Cluster, pb
from claviger.server.catchup import (
    FLAGS,
    are_equal,
    forget_log,
    launch,
    table_dirs,
    wait_log,
)

TAP = claviger.Tap()
cluster = Cluster(3, FLAGS, links=True)
HOLD = cluster[0].data + '.hold'
for member in cluster:
    member.env['CLAVIGER_INJECT'] = (
        'snapshot-before-send@3=error:104,snapshot-before-send?%s=hold' % HOLD
    )
cluster.start()
late = cluster.followers()[0]
rest = cluster.others(late)
one = rest[0]


def fill(value):
    for i in range(8):
        revision = one.put('big%d' % i, value * 100000).header.revision
    return revision


def fall_behind():
    """The others start anew.  A member that has sent a snapshot keeps its log
    until it sees the receiver catch up."""
    cluster.kill9()
    cluster.start(rest)
    forget_log(rest)


def test_running_member():
    watch = claviger.Client(late).stub('Watch/Watch')(
        iter(
            [
                pb.WatchRequest(
                    create_request=pb.WatchCreateRequest(key=b'quiet')
                )
            ]
        )
    )
    next(watch)
    cluster.isolate(late)
    cluster.links.reset(late)
    one.put('gone', 'x')
    one.delete(b'gone')
    one.call('KV/Compact', revision=fill('a'))
    old = one.put('twice', '1').header.revision
    one.put('twice', '2', lease=one.call('Lease/LeaseGrant', TTL=9000, ID=7).ID)
    cluster.members.remove(late)
    cluster.enable_auth()
    cluster.members.append(late)
    forget_log(rest)
    one.call(
        'Maintenance/Alarm', action='ACTIVATE', memberID=one.id, alarm='NOSPACE'
    )
    cluster.links.reset(late)
    cluster.heal()
    wait_log(late, 'replacing the tables')
    late.wait_ready()
    TAP.equal(
        claviger.error_of(lambda: list(watch))[0],
        grpc.StatusCode.UNAVAILABLE,
        'a watch ends with Unavailable when its member installs a snapshot',
    )
    TAP.ok(
        are_equal(cluster), 'a partitioned member catches up through a snapshot'
    )
    log = late.log_text()
    TAP.ok(
        re.search('again from record [1-9]', log),
        'an interrupted snapshot transfer resumes where it stopped',
        log,
    )
    TAP.ok(
        'ERROR' not in log and 'by signal' not in log,
        'installing a snapshot logs no error and no crash',
        log,
    )
    TAP.equal(
        late.get('twice', revision=old, token=cluster.token),
        b'1',
        'the installed snapshot contains the key history and the tokens',
    )
    TAP.ok(
        late.login('root', ROOT_PASSWORD),
        'the installed snapshot contains the passwords',
    )
    TAP.equal(
        len(late.call('Maintenance/Alarm').alarms),
        1,
        'the installed snapshot contains the alarms',
    )
    one.call(
        'Maintenance/Alarm',
        action='DEACTIVATE',
        memberID=one.id,
        alarm='NOSPACE',
    )
    one.call('Auth/AuthDisable')
    cluster.token = None
    late.kill9()
    TAP.ok(
        late.start() and are_equal(cluster),
        'the installed tables accept changes and survive a crash',
    )


def test_compaction_meanwhile():
    fall_behind()
    open(HOLD, 'w').close()
    launch(late)
    cluster.wait(lambda: 'tables.part' in table_dirs(late), 'the fetch')
    one.call('KV/Compact', revision=fill('b'))
    fill('c')
    forget_log(rest)
    os.remove(HOLD)
    late.wait_ready()
    TAP.ok(
        are_equal(cluster),
        'a member catches up despite writes and a compaction during its snapshot transfer',
    )
    TAP.equal(
        late.log_text().count('fetched a snapshot'),
        1,
        'the sender keeps its log during a transfer, so one snapshot is enough',
    )


def test_failures():
    fall_behind()
    for point in 'snapshot-before-write@2', 'swap-before-commit':
        launch(late, point + '=kill').wait_exit()
        TAP.equal(
            table_dirs(late),
            ['tables', 'tables.part'],
            'a crash at %s leaves the old tables' % point,
        )
    launch(late, 'snapshot-before-write@2=error:28,swap-before-commit=error:28')
    wait_log(late, 'starting over')
    TAP.ok(
        re.search('gave up .* No space left', late.log_text()),
        'a member abandons a snapshot transfer when its disk is full',
    )
    cluster.wait(
        lambda: late.log_text().count('fetching a snapshot from') > 1,
        'the next fetch',
    )
    TAP.equal(
        (late.stop(), table_dirs(late)),
        (0, ['tables']),
        'a shutdown during a repeated snapshot transfer is clean and removes the partial tables',
    )


def test_swap():
    """The others are stopped, so that the member cannot fetch a snapshot again."""
    launch(late, 'swap-step=kill').wait_exit()
    index = re.search(r'fetched a snapshot at index (\d+)', late.log_text())[1]
    cluster.stop()
    shutil.copytree(
        late.data, late.data + '.saved', ignore=shutil.ignore_patterns('.s.*')
    )
    for fault in ['swap-step@%d=kill' % n for n in range(1, 8)] + [
        'log-before-write=error:28'
    ]:
        late.kill9()
        shutil.rmtree(late.data)
        shutil.copytree(late.data + '.saved', late.data)
        launch(late, fault).wait_exit()
        wait_log(
            launch(late),
            'tables are at index %s, log at index %s' % (index, index),
        )
        TAP.equal(
            table_dirs(late),
            ['tables'],
            'the installation of a snapshot resumes after ' + fault,
        )
    cluster.start()
    TAP.ok(
        are_equal(cluster),
        'the member rejoins after interrupted snapshot installations',
    )


def test_log_is_kept():
    """Its own earlier tables serve as a snapshot whose last entry is in the
    log."""
    tables = os.path.join(late.data, 'tables')
    late.stop()
    shutil.copytree(tables, late.data + '.tables')
    late.start().put('behind', 'the state')
    last = cluster.wait_applied()
    cluster.kill9()
    os.rename(late.data + '.tables', tables + '.new')
    open(tables + '.new/fit-log', 'w').close()
    wait_log(launch(late), 'log at index')
    at, log_at = map(
        int,
        re.search(
            r'are at index (\d+), log at index (\d+)', late.log_text()
        ).groups(),
    )
    TAP.ok(
        at < last <= log_at,
        'log entries newer than an installed snapshot are kept',
        late.log_text(),
    )


test_running_member()
test_compaction_meanwhile()
test_failures()
test_swap()
test_log_is_kept()
cluster.kill9()
TAP.done()
