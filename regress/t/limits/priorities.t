#!/usr/bin/python3
"""Password hashes and new connections come before busy clients, without any
privilege.

These servers share their session and cgroup with the test, so by default they
keep their priority.  unit/utils/priority has the places where the default
lowers it.
"""
import os

import claviger
from claviger.client import jsonclient

TAP = claviger.Tap()
OWN = os.getpriority(os.PRIO_PROCESS, 0)


def steps(server):
    """By how much the threads of each name have lowered their priority."""
    found = {}
    for pid in [server.process.pid] + [
        process.pid for process in claviger.processes(server)
    ]:
        for thread in os.listdir('/proc/%d/task' % pid):
            with open('/proc/%d/task/%s/comm' % (pid, thread)) as file:
                found[file.read().strip()] = (
                    os.getpriority(os.PRIO_PROCESS, int(thread)) - OWN
                )
    return [
        found.get(name)
        for name in (
            'claviger',
            'clav hash fast',
            'clav consensus',
            'clav hash',
            'clav authentica',
            'clav lessor',
            'clav backend',
        )
    ]


for args, wanted in (
    ([], [0] * 7),
    (['--backend-nice=15'], [0, 0, 10, 15, 15, 15, 15]),
    (['--backend-nice=3'], [0, 0, 0, 3, 3, 3, 3]),
):
    server = claviger.Server(args)
    server.popen = dict(process_group=0)
    server.start()
    connection = jsonclient.Connection(server)
    # the authenticator has started when it has hashed a password
    connection.ask(
        'POST', '/v3/auth/user/add', '{"name": "u", "password": "u"}'
    )
    wanted = [min(step, 19 - OWN) for step in wanted]
    claviger.wait_until(lambda: steps(server) == wanted)
    TAP.equal(
        steps(server),
        wanted,
        'the postmaster, hash threads, raft worker and others have the expected nice values with %s'
        % args,
    )
    connection.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
