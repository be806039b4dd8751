#!/usr/bin/python3
"""etcdctl lock and etcdctl elect, which wait by watching: a waiter that is
killed, one that gives up, a listener."""
import signal
import subprocess

import claviger
from claviger import wait_until
from claviger.client.rpc import contenders as get
from claviger.client.rpc import leader_of

TAP = claviger.Tap()


def lease_exists(c, lease):
    return lease in [each.ID for each in c.call('Lease/LeaseLeases').leases]


def test_etcdctl(server, c):
    env = claviger.etcdctl_environment()
    ctl = ['etcdctl', '--endpoints', server.endpoint]

    def start(*args):
        return subprocess.Popen(
            ctl + list(args),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=env,
            text=True,
        )

    first = start('lock', 'x', '--ttl=5')
    key = first.stdout.readline().strip()
    TAP.ok(key.startswith('x/'), 'etcdctl lock acquires a free lock')
    second = start('lock', 'x', '--ttl=5')
    TAP.ok(
        wait_until(lambda: len(get(c, b'x/')) == 2, 30),
        'a second etcdctl lock joins the queue',
    )
    first_lease = get(c, b'x/')[0].lease
    # without keepalives, their leases would expire before this one
    later = c.grant_lease(6)
    assert wait_until(lambda: not lease_exists(c, later), 60, 0.1)
    TAP.equal(
        len(get(c, b'x/')),
        2,
        'the holder and the waiter keep their leases alive beyond the TTL',
    )
    first.kill()
    TAP.ok(
        second.stdout.readline().startswith('x/'),
        'the waiter gets the lock after the holder is killed',
    )
    TAP.ok(
        not lease_exists(c, first_lease),
        "the lock passes on only when the killed holder's lease has expired",
    )
    second.send_signal(signal.SIGINT)
    second.wait(30 * claviger.SLOW)
    TAP.ok(
        wait_until(lambda: not get(c, b'x/'), 20),
        'etcdctl lock releases the lock on SIGINT',
    )
    done = subprocess.run(
        ctl + ['lock', 'x', 'echo', 'inside'],
        capture_output=True,
        env=env,
        text=True,
        timeout=60 * claviger.SLOW,
    )
    TAP.equal(
        (done.returncode, done.stdout),
        (0, 'inside\n'),
        'etcdctl lock runs a command',
    )

    first = start('elect', 'y', 'p1')
    TAP.ok(
        first.stdout.readline().startswith('y/')
        and first.stdout.readline() == 'p1\n',
        'the first etcdctl elect becomes the leader',
    )
    second = start('elect', 'y', 'p2')
    TAP.ok(
        wait_until(lambda: len(get(c, b'y/')) == 2, 30),
        'a second etcdctl elect joins the election',
    )
    TAP.equal(
        leader_of(c, b'y').value,
        b'p1',
        'etcdctl and the Election service see the same leader',
    )
    listener = start('elect', '-l', 'y')
    TAP.ok(
        listener.stdout.readline().startswith('y/')
        and listener.stdout.readline() == 'p1\n',
        'etcdctl elect -l shows the current leader',
    )
    first.send_signal(signal.SIGINT)
    TAP.ok(
        second.stdout.readline().startswith('y/'),
        'the second candidate is elected when the first resigns',
    )
    TAP.ok(
        listener.stdout.readline().startswith('y/')
        and listener.stdout.readline() == 'p2\n',
        'etcdctl elect -l shows the new leader',
    )
    for process in (first, second, listener):
        process.send_signal(signal.SIGINT)
        process.wait(30 * claviger.SLOW)


def main():
    server = claviger.Server().start()
    test_etcdctl(server, claviger.Client(server))
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
