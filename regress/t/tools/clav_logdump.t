#!/usr/bin/python3
"""clav_logdump: fields, filters, secrets, hostile keys, damage, and a log that
changes while it is read."""
import os
import re
import signal

import claviger
from claviger import Cluster
from claviger.auth import access
from claviger.storage.logfiles import (
    ARGS,
    add_segment,
    entries,
    finish,
    flip,
    flip_entry,
    launch,
    run,
    segment_path,
)

TAP = claviger.Tap()
HOSTILE = 'h\x1b]0;x\x07\r\nindex=1 "\\\x7f\x9b\u202e\U0001f511'


def dump(*args, **more):
    return run('clav_logdump', *args, **more)


def fill(server):
    """Returns alice's token."""
    access.set_up_auth(server)
    root = claviger.Client(
        server, token=claviger.token_of(server, 'root', 'root')
    )
    alice = root.with_token(claviger.token_of(server, 'alice', 'alice'))
    alice.call('Lease/LeaseGrant', ID=0xABC, TTL=3000)
    alice.put(b'a/1', b'secret', lease=0xABC)
    root.call(
        'KV/Txn',
        compare=[dict(key=b'c', target=3, result=3, value=b'secret')],
        success=[dict(request_range=dict(key=b'r', limit=2))],
        failure=[
            dict(
                request_txn=dict(
                    success=[dict(request_delete_range=dict(key=b'a/2'))]
                )
            )
        ],
    )
    root.delete(b'A', range_end=b'b')
    for key in (HOSTILE.encode(), b'h\xff\0'):
        root.put(key, key)
    root.call('Auth/UserChangePassword', name='alice', password='other')
    for i in range(12):
        root.put(b'z', b'v' * 200000)
    root.close()
    return alice.token


def check_fields(data, token):
    text = dump('-D', data)
    TAP.equal(
        (text.returncode, text.stderr),
        (0, ''),
        'clav_logdump reads the log of a running server',
    )
    for part in (
        'index=2 term=2 kind=barrier\n',
        'kind=user-grant-role name="alice" role="r"',
        'kind=role-grant-permission role="r" permission=readwrite key="a" range_end="b"',
        'kind=lease-grant lease=abc ttl_sec=3000',
        'kind=put key="a/1" value_bytes=6 lease=abc user="alice" by=token',
        'kind=txn compare=[{key="c" target=value result=not-equal value_bytes=6}] '
        'success=[{kind=range key="r" limit=2}] '
        'failure=[{kind=txn compare=[] success=[{kind=delete-range key="a/2"}] failure=[]}] user="root"',
    ):
        TAP.ok(
            part in text.stdout,
            'the output contains ' + part[:60].strip(),
            text.stdout,
        )
    full = (
        dump(data, '--values').stdout + dump(data, '--values', '--json').stdout
    )
    TAP.equal(
        (text.stdout.count('secret'), full.count('secret')),
        (0, 4),
        'values are printed only with --values',
    )
    TAP.equal(
        re.findall('argon2|[0-9a-f]{32}|' + re.escape(token), full),
        [],
        'the output contains no password hash and no token',
    )
    TAP.equal(
        re.findall(r'[^ -~\n]|\nindex=1 ', full),
        [],
        'a hostile key can neither print control characters nor forge a line',
    )
    TAP.equal(
        [e['key'] for e in entries(data, '-p', 'h')],
        [HOSTILE, r'\x68ff00'],
        'the JSON output preserves every byte of a key',
    )


def check_filters(data):
    for args, kinds in (
        ('-u alice', 'login lease-grant put'),
        ('-s 2 -e 2', 'barrier'),
        ('-p a/', 'role-grant-permission put txn delete-range'),
        ('-p b', ''),
        ('-p c', 'txn'),
        (r'-p \x68ff', 'put'),
        ('-k delete-range', 'txn delete-range'),
        ('-k delete-range -p a/1', 'delete-range'),
        ('-k auth-enable,txn', 'auth-enable txn'),
    ):
        TAP.equal(
            [e['kind'] for e in entries(data, *args.split())],
            kinds.split(),
            'the filter %s selects %s' % (args, kinds or 'nothing'),
        )
    puts = entries(data, '-p', 'z', '--offsets')
    TAP.equal(
        entries(data, '-p', 'z', '--stats')[-1],
        dict(
            kind='total',
            entries=12,
            replaced=0,
            bytes=sum(e['record_bytes'] for e in puts),
            first_index=puts[0]['index'],
            last_index=puts[-1]['index'],
        ),
        '--stats totals the entries that match the filter',
    )
    TAP.equal(
        entries(*(segment_path(data, n) for n in (3, 1, 2))),
        entries(data),
        'segment files can be given in any order',
    )
    TAP.equal(
        [
            dump(*args).returncode
            for args in (
                [],
                [data, '-k', 'x'],
                [data, '-s', '-1'],
                [data + '/none'],
                [data + '/tables'],
                [data, data],
            )
        ],
        [2, 2, 2, 3, 3, 3],
        'invalid options exit with status 2, and invalid paths with status 3',
    )
    with open('/dev/full', 'w') as full:
        TAP.equal(
            dump(data, '-e', 2, stdout=full).returncode,
            3,
            'clav_logdump exits with status 3 if it cannot write its output',
        )


def expect(result, status, message, name):
    TAP.ok(
        result.returncode == status and re.search(message, result.stderr),
        name,
        result,
    )


def dump_across(change, data):
    """Call change() after the first read of the first segment."""
    process = launch(
        'clav_logdump',
        data,
        env={'CLAVIGER_INJECT': 'logdump-segment-read@1=stop'},
    )
    claviger.wait_until(lambda: claviger.is_stopped(process.pid))
    change()
    process.send_signal(signal.SIGCONT)
    return finish(process)


def check_damage(data):
    before = entries(data, '--offsets')
    early, last, second = before[5], before[-1], segment_path(data, 2)
    flip_entry(data, early)
    expect(
        dump(data),
        1,
        '01.log" is damaged at offset %(offset)d, index %(index)d' % early,
        'clav_logdump reports the offset and index of a damaged entry',
    )
    TAP.equal(
        entries(data, '--offsets')[-1],
        last,
        'the segments after a damaged entry are still printed',
    )
    expect(
        dump_across(lambda: flip_entry(data, early), segment_path(data, 1)),
        0,
        'fires at passage 1$',
        'an entry that is written during the first read is not reported as damage',
    )
    expect(
        dump_across(lambda: os.rename(second, second + '.x'), data),
        0,
        'recycled',
        'a segment that is recycled during the dump is not reported as damage',
    )
    expect(
        dump(data),
        1,
        'missing between',
        'clav_logdump reports a missing segment',
    )
    os.rename(second + '.x', second)
    flip(second, 20)
    expect(
        dump(data),
        1,
        r'02.log" is damaged: the checksum of its header is wrong\n$',
        'clav_logdump reports a damaged segment header',
    )
    flip(second, 20)
    flip_entry(data, last)
    expect(
        dump(data),
        0,
        'incomplete write at offset %(offset)d' % last,
        'a torn write at the end of the log is reported without failing',
    )
    flip_entry(data, last)
    add_segment(data, last['index'] - 1, 3, b'from a newer release')
    TAP.equal(
        [
            (e['index'] - last['index'], e.get('replaced'))
            for e in entries(data)[-4:]
        ],
        [(-2, None), (-1, True), (0, True), (-1, None)],
        'replaced entries are marked',
    )
    expect(
        dump(data, '-k', 'put'),
        1,
        'at offset 64 .* cannot be decoded; another release',
        'clav_logdump reports an entry that it cannot decode',
    )


def check_cluster():
    cluster = Cluster(2, ARGS)
    cluster.start()
    for member in cluster:
        member.put('k', 'v')
    added = (
        cluster[0]
        .call(
            'Cluster/MemberAdd',
            peerURLs=[cluster.new_member().peer_url],
            isLearner=True,
        )
        .member
    )
    found = claviger.wait_until(
        lambda: entries(cluster[0].data, '-k', 'configuration'), step=0.1
    )
    TAP.equal(
        [m['member'] for m in found[0]['members'] if m.get('learner')],
        ['%x' % added.ID],
        'a configuration entry lists the added learner',
    )
    TAP.ok(
        any(
            'forwarded' in e
            for e in entries(cluster[0].data, '-k', 'put,member-publish')
        ),
        'an entry that a follower has forwarded is marked as forwarded',
    )
    cluster.kill9()


def main():
    server = claviger.Server(args=ARGS).start()
    check_fields(server.data, fill(server))
    server.kill9()
    check_filters(server.data)
    check_damage(server.data)
    check_cluster()
    TAP.done()


main()
