#!/usr/bin/python3
"""etcd refuses every directory that contains Claviger's data, where it would
serve an empty or outdated store."""
import os
import re
import shutil
import subprocess

import claviger
from claviger import Cluster, tool
from claviger.deployment.migration import (
    connect,
    etcd_restore,
    files_of,
    new_path,
    sample,
)
from claviger.server import etcd
from claviger.server.catchup import FLAGS

TAP = claviger.Tap()
SMALL = ['--raft-log-segment-bytes=1048576']
SNAPSHOT = new_path(sample('3.4-compacted'))
KEY = '--encryption-key-command=echo ' + os.urandom(32).hex()


def server_on(data, *args, **env):
    server = claviger.Server(SMALL + list(args), env=env)
    server.data = data
    return server


def etcd_starts(data):
    """Does etcd start?  An error is raised if it fails for another reason than
    the guard, or changes a file then."""
    before, log = files_of(data), new_path()
    client, peer = (
        'http://127.0.0.1:%d' % claviger.free_port() for _ in range(2)
    )
    with open(log, 'w') as output:
        process = subprocess.Popen(
            [
                etcd.PROGRAM,
                '--data-dir',
                data,
                '--listen-peer-urls',
                peer,
                '--listen-client-urls',
                client,
                '--advertise-client-urls',
                client,
            ],
            stdout=output,
            stderr=output,
        )
    has_started = lambda: 'ready to serve client requests' in open(log).read()
    claviger.wait_until(lambda: process.poll() is not None or has_started(), 60)
    process.kill()
    process.wait()
    if has_started():
        return True
    assert re.search(
        '(?i)not a directory|both member and proxy|v2 http proxy',
        open(log).read(),
    ), open(log).read()
    assert files_of(data) == before
    return False


def etcd_directory():
    data = new_path()
    etcd_restore(SNAPSHOT, data)
    return data


def test_first_start():
    server = server_on(new_path()).start()
    connect(server).put(b'k')
    server.kill9()
    TAP.ok(
        not etcd_starts(server.data),
        'etcd refuses the directory of a first start',
    )
    TAP.equal(
        tool('clav_check', '-D', server.data)[0],
        0,
        'clav_check accepts the guarded directory',
    )
    subprocess.run(['rm', '-rf', server.data + '/member'], check=True)
    TAP.equal(
        connect(server.start()).range(b'k').count,
        1,
        'the server starts without the guard, as 3.0.0 leaves it',
    )
    server.stop()
    TAP.ok(not etcd_starts(server.data), 'that start adds the guard')

    subprocess.run(['rm', '-rf', server.data + '/member'], check=True)
    os.mkdir(server.data + '/member')
    server.start().stop()
    TAP.ok(
        not etcd_starts(server.data),
        'etcd refuses a directory in which "member" is an empty directory',
    )


def test_conversion():
    data = new_path()
    server_on(data).start().stop()
    server = server_on(data, KEY, '--encrypt-existing-data')
    server.start().stop()
    TAP.unlike(
        open(server.log).read(),
        'remains unencrypted',
        "encrypting a directory does not take the guard for etcd's data",
    )
    TAP.ok(
        not etcd_starts(data),
        'etcd refuses a directory that has been encrypted',
    )


def test_tools():
    data = new_path()
    assert tool('clav_ctl', 'init', '-D', data, '--', *SMALL)[0] == 0
    TAP.ok(not etcd_starts(data), 'etcd refuses the directory of clav_ctl init')
    TAP.equal(
        tool('clav_restore', SNAPSHOT, '-D', data)[0],
        0,
        'clav_restore does not need --replace because of the guard',
    )
    for kind, options in ('a directory', []), (
        'an encrypted directory',
        [KEY, '--allow-unauthenticated'],
    ):
        data = new_path()
        assert tool('clav_restore', SNAPSHOT, '-D', data, *options)[0] == 0
        TAP.ok(
            not etcd_starts(data),
            'etcd refuses %s that clav_restore has created' % kind,
        )
        assert (
            tool('clav_restore', SNAPSHOT, '-D', data, '--replace', *options)[0]
            == 0
        )
        TAP.ok(
            not etcd_starts(data)
            and not os.path.exists(data + '/before-restore.1/member'),
            'the guard stays in place when clav_restore replaces the data of '
            + kind,
        )
        data = etcd_directory()
        assert (
            tool('clav_restore', SNAPSHOT, '-D', data, '--replace', *options)[0]
            == 0
        )
        TAP.ok(
            not etcd_starts(data),
            "etcd refuses %s in which clav_restore has superseded etcd's data"
            % kind,
        )


def test_import():
    data = etcd_directory()
    assert (
        server_on(data, CLAVIGER_INJECT='init-before-rename=kill')
        .launch()
        .process.wait(60 * claviger.SLOW)
        != 0
    )
    TAP.ok(
        etcd_starts(data),
        'etcd still starts after an import that failed at its last step',
    )

    data = etcd_directory()
    server = server_on(data)
    server.start().stop()
    TAP.ok(
        not etcd_starts(data),
        'etcd refuses a directory whose data has been imported',
    )
    TAP.like(
        open(server.log).read(),
        'remove the file "proxy"',
        'the import says how to return to etcd',
    )
    back = shutil.copytree(data, new_path())
    os.remove(back + '/proxy')
    TAP.ok(
        etcd_starts(back),
        'etcd starts on its former data once that file is removed',
    )
    shutil.rmtree(data + '/member')
    TAP.ok(
        not etcd_starts(data),
        "etcd refuses the directory after etcd's files have been moved away",
    )


def test_join():
    cluster = Cluster(1, FLAGS).start()
    joined = cluster.add().start()
    cluster.kill9()
    TAP.ok(
        not etcd_starts(joined.data),
        'etcd refuses the directory of a member that has joined',
    )


test_first_start()
test_conversion()
test_tools()
test_import()
test_join()
TAP.done()
