#!/usr/bin/python3
"""Data and members of other releases are refused, as
doc/administration/upgrade.md says."""
import os
import pathlib

import claviger
from claviger import Cluster
from claviger.client import peerwire
from claviger.deployment import document

TAP = claviger.Tap()
NEW = os.path.abspath(claviger.BINDIR)


def refusal(member):
    return member.log_text() if member.launch().wait_exit() == 1 else ''


def test_numbers():
    member = Cluster(1).start()[0]
    member.put('k', 'v')
    TAP.equal(
        peerwire.greet(peerwire.connect(member), (6, 7)),
        'other format',
        'a member of release 2.0 is refused',
    )
    TAP.ok(
        claviger.wait_until(
            lambda: 'at most format 7; convert it by restoring a snapshot'
            in member.log_text()
        ),
        'the log says how to convert the data of release 2.0',
        member.log_text(),
    )
    member.stop()
    marker = pathlib.Path(member.data, 'claviger.version')
    original = marker.read_text()
    for number, age in (7, 'older'), (99, 'newer'):
        marker.write_text('format %d\n' % number)
        TAP.ok(
            'has format %d, which is %s' % (number, age) in refusal(member),
            'a directory whose format is %s than the supported ones is refused'
            % age,
        )
    marker.write_text(original)
    TAP.equal(
        member.start().get('k'),
        b'v',
        'the refused directory still works with its true format',
    )
    member.stop()


def test_commands():
    url = 'http://127.0.0.1:%d' % claviger.free_port()
    shell = document.Shell(
        CLAVIGER_LISTEN_CLIENT_URLS=url, ETCDCTL_ENDPOINTS=url, OLD=NEW
    )
    shell.run(
        '$OLD/clav_ctl init -D data; $OLD/clav_ctl start -D data -l server.log; etcdctl put k1 v'
    )
    shell.run(
        ''.join(document.blocks('administration/upgrade.md', 'A single server'))
        + 'etcdctl put k2 v\n'
        + document.blocks('administration/upgrade.md', 'Finalizing')[0]
        + 'etcdctl put k3 v'
    )
    shell.run(
        ''.join(
            document.blocks(
                'administration/upgrade.md', 'Downgrading after finalizing'
            )
        )
    )
    TAP.equal(
        shell.run('etcdctl get --prefix k').split(),
        ['k1', 'v', 'k2', 'v'],
        "the manual's downgrade restores the snapshot from before finalizing",
    )
    shell.run('clav_ctl stop -D data')


test_numbers()
test_commands()
TAP.done()
