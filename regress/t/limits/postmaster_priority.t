#!/usr/bin/python3
"""The postmaster runs ahead of busy backends where it may, and passes that on to none of them."""
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import jsonclient

TAP = claviger.Tap()


def nice_of(pid):
    return os.getpriority(os.PRIO_PROCESS, pid)


def check(name, own, raised):
    server = claviger.Server()
    server.popen = {'preexec_fn': lambda: os.nice(own - nice_of(0))}
    connection = jsonclient.Connection(server.start())
    connection.ask('GET', '/version')
    others = {p.comm: nice_of(p.pid) for p in claviger.processes(server) if p.comm != claviger.RAFT_WORKER}
    TAP.equal(nice_of(server.process.pid), raised, name + ': the postmaster')
    TAP.ok('clav backend' in others and set(others.values()) == {own}, name + ': its children', others)
    connection.close()
    TAP.equal(server.stop(), 0, name + ': stops in order')


MAY_RAISE = int(subprocess.check_output(['nice', '-n', '-40', 'nice'], stderr=subprocess.DEVNULL)) == -20
for name, start in ('as usual', nice_of(0)), ('started with nice', min(nice_of(0) + 3, 19)):
    check(name, start, max(start - 10, -20) if MAY_RAISE else start)
TAP.done()
