#!/usr/bin/python3
"""The npm package etcd3 (gRPC, grpc-js): plain, with TLS and a password, with
TLS and the name in the certificate.

Its packages come from the npm registry when the test runs, into the build
directory; without them the test fails.
"""
import os
import subprocess

import claviger

import npm
import setups

HERE = os.path.dirname(os.path.abspath(__file__))
TAP = claviger.Tap()
ETCD3 = npm.Package('etcd3', '1.1.2')


def run(setup):
    env = dict(
        os.environ,
        NODE_PATH=ETCD3.modules,
        ROOT_PASSWORD=setups.ROOT_PASSWORD,
        SLOW=str(claviger.SLOW),
    )
    env.update(setup.environment())
    done = subprocess.run(
        ['node', os.path.join(HERE, 'node_etcd3.js')],
        capture_output=True,
        text=True,
        env=env,
        timeout=600 * claviger.SLOW,
    )
    lines = [
        line
        for line in done.stdout.split('\n')
        if line.startswith(('ok ', 'not ok '))
    ]
    for line in lines:
        ok = line.startswith('ok ')
        name, _, why = (
            line.split('ok ', 1)[1].partition(': ')
            if not ok
            else (line[3:], '', '')
        )
        TAP.ok(ok, setup.name + ': ' + name, why)
    TAP.ok(
        done.returncode == 0 and len(lines) > 10,
        setup.name + ': the program runs all of its checks',
        done.stdout + done.stderr,
    )


def main():
    problem = ETCD3.install()
    if not TAP.ok(problem == '', 'npm install etcd3', problem):
        TAP.done()
    node = subprocess.run(
        ['node', '--version'], capture_output=True, text=True
    ).stdout.strip()
    print('# npm etcd3 %s, node %s' % (ETCD3.version, node))
    for name in setups.SETUPS:
        setup = setups.Setup(name)
        run(setup)
        setup.server.kill9()
    TAP.done()


main()
