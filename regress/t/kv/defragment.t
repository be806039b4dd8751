#!/usr/bin/python3
# check-long: tsan
"""Defragment gives memory back, and stops nobody.  db_size.t and vacuum.t check
its effect on the files."""
import os
import re
import subprocess
import threading

import claviger
from claviger import pb, wait_until
from claviger.storage import volumes

TAP = claviger.Tap()
MB = 1024 * 1024
# where one may have to wait for it, and for how long
POINT, HOLD, FOR_EVER = 'persist-vacuum-step', 'hold', 'sleep:600000'


def shared_bytes(server):
    """What the worker has of the store in memory."""
    worker = (
        claviger.raft_worker(server)
        if hasattr(claviger, 'raft_worker')
        else claviger.children(server)[0]
    )
    text = open('/proc/%d/status' % worker).read()
    return int(re.search(r'RssShmem:\s+(\d+)', text).group(1)) * 1024


def main():
    points = claviger.Points([(POINT, HOLD), (POINT, FOR_EVER)])
    server = claviger.Server(env=points.env()).start()
    client = claviger.Client(server)
    put = lambda key, value=b'': client.put(key, value)
    defragment = lambda c: c.call('Maintenance/Defragment', timeout=60)

    def leave_dead_version():
        """Give Defragment something to do, but too little for the compaction to
        move any key."""
        put(b'small00000')
        client.call('KV/Compact', revision=put(b'small00000').header.revision)

    defragment(client)
    TAP.ok(True, 'Defragment succeeds on an empty store')

    for i in range(1500):
        last = put(b'key%05d' % i, b'x' * 100 * 1024).header.revision
    client.delete(b'key00000', range_end=b'key01490')
    client.call('KV/Compact', revision=last + 1, physical=True)
    want = client.call('Maintenance/HashKV').hash
    held = shared_bytes(server)
    defragment(client)
    tables, memory = volumes.run_bytes(server), shared_bytes(server)
    TAP.ok(
        tables < 2 * MB,
        'the table files have shrunk from 150 MB to less than 2 MB when Defragment returns',
        tables,
    )
    TAP.ok(
        memory < held - 20 * MB,
        'Defragment releases the memory that the compaction had kept',
        (held, memory),
    )
    told = claviger.metric(server, 'claviger_tables_bytes')
    TAP.ok(
        tables < told < 2 * MB,
        'claviger_tables_bytes reports the smaller size after Defragment',
        told,
    )
    TAP.equal(
        client.call('Maintenance/HashKV').hash,
        want,
        'Defragment does not change the result of HashKV',
    )

    # others go on meanwhile, and several at once are one
    for i in range(20000 // 128):
        client.call(
            'KV/Txn',
            success=[
                pb.RequestOp(
                    request_put=pb.PutRequest(
                        key=b'small%05d' % (i * 128 + j), value=b'y' * 200
                    )
                )
                for j in range(128)
            ],
        )
    leave_dead_version()
    others = [claviger.Client(server) for _ in range(4)]
    # connected, so that nothing but the defragmentation takes time
    TAP.ok(
        all(
            wait_until(
                lambda: claviger.error_of(lambda: c.call('Maintenance/Status'))
                is None
            )
            for c in others
        ),
        'four more clients connect',
    )
    threads = [threading.Thread(target=defragment, args=(c,)) for c in others]
    position, armed = os.path.getsize(server.log), points.arm(POINT, HOLD)
    for t in threads:
        t.start()
    TAP.ok(
        wait_until(lambda: POINT + ' fires' in server.log_since(position)),
        'a defragmentation starts when four clients request it at once',
    )
    errors = {claviger.error_of(lambda: put(b'meanwhile')) for _ in range(20)}
    TAP.equal(
        (errors, [t.is_alive() for t in threads]),
        ({None}, [True] * 4),
        'puts succeed while a defragmentation is in progress',
    )
    points.disarm(armed)
    for t in threads:
        t.join()

    done = subprocess.run(
        ['etcdctl', '--endpoints', server.endpoint, 'defrag'],
        env=claviger.etcdctl_environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        universal_newlines=True,
        timeout=60 * claviger.SLOW,
    )
    TAP.ok(
        'Finished defragmenting etcd member' in done.stdout,
        'etcdctl defrag succeeds',
        done.stdout,
    )

    leave_dead_version()
    want = client.call('Maintenance/HashKV').hash
    armed = points.arm(POINT, FOR_EVER)
    asked = (
        claviger.Client(server)
        .stub('Maintenance/Defragment')
        .future(pb.DefragmentRequest())
    )
    TAP.ok(
        wait_until(lambda: not os.path.exists(armed), 30),
        'another defragmentation starts, during which the server will be killed',
    )
    server.kill9()
    server.start()
    client = claviger.Client(server)
    TAP.equal(
        client.call('Maintenance/HashKV').hash,
        want,
        'kill -9 during a defragmentation does not change the result of HashKV',
    )
    asked.cancel()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
