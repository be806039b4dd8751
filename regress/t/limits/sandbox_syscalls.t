#!/usr/bin/python3
# check-long: no asan
"""A backend that serves makes only the system calls of a short list: it opens
no file and no socket, and starts no process.  callwatch.c refuses all others.

Two other tests send all RPCs, with and without TLS, and use websockets; this
one asks for the pages of the gateway and sends JSON.  A reload of the settings
is not tested.
"""
import json
import os
import re
import subprocess

import claviger
from claviger.client import jsonclient
from claviger.faults import seccomp

HERE = os.path.dirname(os.path.abspath(__file__))
TAP = claviger.Tap()
LOG = claviger.path('calls')
# with CLAVIGER_INJECT, be it empty, the server does without its own filter
# (sandbox.c)
ENV = {
    'LD_PRELOAD': os.path.join(claviger.BUILDDIR, 'fault', 'callwatch.so'),
    'CALLWATCH_LOG': LOG,
    'CLAVIGER_INJECT': '',
}
PAGES = [
    '/metrics',
    '/debug/vars',
    '/health',
    '/livez?verbose',
    '/readyz?verbose',
    '/version',
    '/nothing',
]


def watched():
    """How many backends were watched since the last call, and what they were
    refused."""
    with open(LOG) as file:
        lines = file.read().splitlines()
    os.unlink(LOG)
    refused = [
        line.split(' ', 2)[2] for line in lines if line.startswith('refused')
    ]
    return len(lines) - len(refused), sorted(set(refused))


def check(at_least, name):
    backends, refused = watched()
    TAP.ok(
        backends >= at_least and not refused,
        name,
        '%d backends; refused (number of the call, path): %s'
        % (backends, refused),
    )


def ask(server, path, body=None):
    connection = jsonclient.Connection(server)
    try:
        return connection.ask('GET' if body is None else 'POST', path, body)[0]
    finally:
        connection.close()


def pages():
    server = claviger.Server(env=ENV, args=['--metrics=extensive']).start()
    TAP.equal(
        [ask(server, path) for path in PAGES],
        [200] * 6 + [404],
        'the HTTP pages are served under the system call watch',
    )
    # buffers that grow: realloc() must do without mremap()
    big = json.dumps(
        {'key': claviger.b64('a'), 'value': claviger.b64('v' * 1000000)}
    )
    TAP.equal(
        [
            ask(server, '/v3/kv/' + path, body)
            for path, body in (
                ('put', big),
                ('range', '{"key": "YQ=="}'),
                ('txn', big),
                ('range', '{"nonsense'),
            )
        ],
        [200, 200, 200, 400],
        'JSON requests are served under the system call watch',
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    check(
        len(PAGES) + 4,
        'backends that serve pages and JSON make only the listed system calls',
    )


def others():
    for name, at_least in ('authz/rpc_matrix.t', 8), (
        'protocol/gateway_websocket.t',
        10,
    ):
        run = subprocess.run(
            [os.path.join(HERE, '..', name)],
            env=dict(os.environ, **ENV),
            stdout=subprocess.PIPE,
            text=True,
        )
        TAP.equal(
            (run.returncode, re.findall('^not ok.*', run.stdout, re.M)),
            (0, []),
            name + ' passes under the system call watch',
        )
        check(
            at_least,
            'the backends of the nested test make only the listed system calls',
        )


def file_use_is_noticed():
    """An injection point with a trigger removes the trigger's file."""
    trigger = claviger.path('trigger')
    server = claviger.Server(
        env=dict(ENV, CLAVIGER_INJECT='backend-loop?%s=error:5' % trigger)
    ).start()
    ask(server, '/version')
    server.stop()
    backends, refused = watched()
    TAP.ok(
        backends == 1 and any(trigger in call for call in refused),
        'the system call watch detects a backend that uses a file',
        refused,
    )


def main():
    if not seccomp.is_possible():
        print('1..0 # SKIP needs the numbers of x86-64')
        return
    pages()
    others()
    if (
        os.path.basename(claviger.BUILDDIR) == 'build'
        and 'CLAVIGER_BINDIR' not in os.environ
    ):
        file_use_is_noticed()
    else:
        TAP.skip('the use of files is tested in the default build only')
    TAP.done()


main()
