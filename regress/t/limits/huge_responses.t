#!/usr/bin/python3
# check-long: only
# check-long: no asan
# check-long: alone
"""Only the budget of memory, and gRPC's 2 GiB, limit the size of a response."""
import base64
import http.client
import json
import os
import subprocess

import grpc

import claviger
from claviger import error_of
from claviger.client import rawgrpc

TAP = claviger.Tap()
GIB = 1 << 30
KEYS, VALUE = 1000, os.urandom(1000000)
ALL = dict(key=b'k', range_end=b'l')
JSON_ALL = {name: claviger.b64(key) for name, key in ALL.items()}


# a busy machine needs long to build such responses
DEFAULTS = ['--read-snapshot-max-age=120s', '--client-send-timeout=10m']


def available_bytes():
    with open('/proc/meminfo') as file:
        return next(
            int(line.split()[1]) * 1024
            for line in file
            if line.startswith('MemAvailable:')
        )


def output_of(*command):
    return subprocess.run(
        command,
        stdout=subprocess.PIPE,
        env=dict(os.environ, ETCDCTL_API='3'),
        timeout=600 * claviger.SLOW,
    ).stdout


def with_enough_memory(server):
    output = output_of(
        'etcdctl',
        '--endpoints=' + server.url,
        '--dial-timeout=60s',
        '--command-timeout=600s',
        'get',
        '--prefix',
        '',
        '--print-value-only',
    )
    TAP.ok(
        len(output) == KEYS * (len(VALUE) + 1) and output.count(VALUE) == KEYS,
        'etcdctl get receives a response of 1 GB',
    )
    del output
    for flags in ('--http1.1', '--http2-prior-knowledge'):
        kvs = json.loads(
            output_of(
                'curl',
                '-sS',
                flags,
                server.url + '/v3/kv/range',
                '-d',
                json.dumps(JSON_ALL),
            )
        ).get('kvs', [])
        TAP.equal(
            sum(base64.b64decode(kv['value']) == VALUE for kv in kvs),
            KEYS,
            'a JSON response with 1 GB of values is received by curl ' + flags,
        )
        del kvs
    TAP.equal(
        error_of(
            lambda: server.call('KV/Txn', success=[dict(request_range=ALL)] * 3)
        ),
        (
            grpc.StatusCode.RESOURCE_EXHAUSTED,
            'claviger: the response takes 2 GiB or more; request it in parts, or with RangeStream',
        ),
        'a response of 3 GB is refused with a message that names the limit',
    )


def with_little_memory(server):
    TAP.like(
        str(error_of(lambda: server.call('KV/Range', **ALL))),
        'no memory for this request',
        'a response that exceeds the memory budget is refused',
    )
    web = http.client.HTTPConnection('127.0.0.1', server.port)
    web.request('POST', '/v3/kv/range', json.dumps(dict(JSON_ALL, limit=300)))
    TAP.like(
        web.getresponse().read(1000).decode(),
        'no memory for its response',
        'a response that exceeds the memory budget only as JSON is refused',
    )
    # without authentication, each address is an account
    hog = rawgrpc.Connection(server.port, source='127.0.0.9')
    rawgrpc.Call(hog, 'KV/Range', is_stalled=True, limit=450, **ALL).wait_for(1)
    TAP.equal(
        len(server.call('KV/Range', limit=300, **ALL).kvs),
        300,
        'a large read is served beside a client at another address that does not read its response',
    )


def main():
    server = claviger.Cluster(1, defaults=DEFAULTS)[0]
    server.args += ['--memory-limit=%d' % (12 * GIB)]
    server.start()
    for n in range(KEYS):
        server.put(b'k%04d' % n, VALUE)
    with_enough_memory(server)
    server.stop()
    server.args[-1] = '--memory-limit=%d' % (2 * GIB)
    with_little_memory(server.start(300))
    TAP.ok(
        'terminated by signal' not in server.log_text(),
        'no process is killed by huge responses',
        server.log_text(),
    )
    server.stop()


if TAP.requires(available_bytes() > 10 * GIB, 'needs 10 GiB of free memory'):
    main()
TAP.done()
