#!/usr/bin/python3
# check-long: only
# check-long: run LONG=1
# check-long: alone with LONG
"""clav_bench: every operation, with and without TLS and token, against this
server and Debian's etcd; what it reports, and what it says when it cannot.

LONG=1 also runs regress/bench/benchmark --small as a whole.
"""
import json
import os
import subprocess
import tempfile

import claviger
from claviger.server.etcd import Etcd

TAP = claviger.Tap()
BENCH = claviger.program('clav_bench')
SECONDS = 0.4 * claviger.SLOW
PATIENCE = [
    '--command-timeout=%gs' % (60 * claviger.SLOW),
    '--dial-timeout=%gs' % (60 * claviger.SLOW),
]


def bench(url, *args, ca=None, seconds=SECONDS):
    tls = ['--cacert', ca] if ca else []
    result = subprocess.run(
        [BENCH, '-e', url, '-j', '-q', '-t', '%g' % seconds, '-k', '100']
        + tls
        + list(args),
        capture_output=True,
        text=True,
        timeout=300 * claviger.SLOW,
    )
    lines = result.stdout.strip().split('\n')
    try:
        answer = json.loads(lines[-1])
    except ValueError:
        answer = None
    return result.returncode, answer, lines, result.stderr


def works(name, url, *args, ca=None):
    seconds = SECONDS
    while True:
        status, a, lines, stderr = bench(url, *args, ca=ca, seconds=seconds)
        # so short a time may pass without one answer where the machine is busy
        if (
            status != 0
            or a is None
            or a['requests'] > 0
            or seconds > 30 * claviger.SLOW
        ):
            break
        seconds *= 4
    good = (
        status == 0
        and a is not None
        and a['requests'] > 0
        and a['errors'] == 0
        and a['rate'] > 0
        and a['p50_us']
        <= a['p90_us']
        <= a['p99_us']
        <= a['p999_us']
        <= a['max_us']
    )
    TAP.ok(good, name, '%s %s %s' % (status, lines, stderr))
    return a


def count(server, ca=None):
    """Keys below bench/, by etcdctl."""
    tls = ['--cacert', ca] if ca else []
    result = subprocess.run(
        ['etcdctl', '--endpoints', server.url]
        + PATIENCE
        + ['--user', 'u:u', 'get', '--prefix', '--keys-only', 'bench/']
        + tls,
        env=dict(os.environ, ETCDCTL_API='3'),
        capture_output=True,
        text=True,
    )
    return result.stdout.count('bench/')


def set_up(url, ca=None):
    """A user u with a role, and auth on."""
    tls = ['--cacert', ca] if ca else []
    for command in (
        'user add root:root',
        'user add u:u',
        'role add r',
        'role grant-permission r readwrite --prefix bench/',
        'user grant-role u r',
        'user grant-role root root',
        'auth enable',
    ):
        subprocess.run(
            ['etcdctl', '--endpoints', url] + PATIENCE + tls + command.split(),
            env=dict(os.environ, ETCDCTL_API='3'),
            capture_output=True,
            check='root root' not in command,
        )


def all_operations(name, url, ca=None):
    user = ('-u', 'u:u')
    works(
        name + ': the put benchmark runs without errors',
        url,
        '-o',
        'put',
        '-c',
        '4',
        *user,
        ca=ca,
    )
    works(
        name + ': the put benchmark runs without errors after loading all keys',
        url,
        '-o',
        'put',
        '-L',
        *user,
        ca=ca,
    )
    a = works(
        name + ': the range benchmark runs without errors',
        url,
        '-o',
        'range',
        '-c',
        '2',
        '-s',
        '8',
        *user,
        ca=ca,
    )
    works(
        name + ': the serializable range benchmark runs without errors',
        url,
        '-o',
        'range',
        '--serializable',
        *user,
        ca=ca,
    )
    works(
        name + ': the mixed benchmark runs without errors',
        url,
        '-o',
        'mixed',
        '-r',
        '50',
        '-c',
        '4',
        *user,
        ca=ca,
    )
    works(
        name + ': the login benchmark runs without errors',
        url,
        '-o',
        'login',
        *user,
        ca=ca,
    )
    works(
        name + ': the watch benchmark runs without errors',
        url,
        '-o',
        'watch',
        '-c',
        '2',
        '-s',
        '3',
        *user,
        ca=ca,
    )
    for op in 'put', 'watch':
        status, paced, lines, _ = bench(
            url, '-o', op, '--put-rate', '5', *user, ca=ca, seconds=1
        )
        TAP.ok(
            status == 0 and 1 <= paced['requests'] <= 6,
            '%s: the %s benchmark does not exceed --put-rate' % (name, op),
            lines,
        )
    works(
        name + ': the kubernetes benchmark runs without errors',
        url,
        '-o',
        'kubernetes',
        '-c',
        '2',
        *user,
        ca=ca,
    )
    works(
        name + ': the keepalive benchmark runs without errors',
        url,
        '-o',
        'keepalive',
        '-c',
        '2',
        '-s',
        '3',
        *user,
        ca=ca,
    )
    works(
        name + ': the connect benchmark runs without errors',
        url,
        '-o',
        'connect',
        *user,
        ca=ca,
    )
    status, _, lines, stderr = bench(
        url, '-o', 'idle', '-c', '20', *user, ca=ca
    )
    TAP.ok(
        status == 0 and lines[0] == 'idle',
        name + ': the idle benchmark opens its connections',
        stderr,
    )
    return a


own = claviger.Server(args=claviger.CHEAP_LOGINS).start()
set_up(own.url)
all_operations('plain', own.url)
TAP.equal(count(own), 100, 'the benchmarks leave 100 keys in the store')

certificates = tempfile.TemporaryDirectory(prefix='claviger-certs-')
ca = claviger.make_certificates(certificates.name)
secure = claviger.Server(
    args=[
        '--cert-file',
        certificates.name + '/server.crt',
        '--key-file',
        certificates.name + '/server.key',
    ]
    + claviger.CHEAP_LOGINS,
    scheme='https',
).start()
set_up(secure.url, ca)
all_operations('TLS', secure.url, ca)
TAP.equal(
    count(secure, ca),
    100,
    'the benchmarks over TLS leave 100 keys in the store',
)

etcd = Etcd().start(120)
set_up(etcd.url)
all_operations('etcd', etcd.url)
etcd.stop()

# what cannot work
status, a, _, stderr = bench(own.url, '-o', 'range')
TAP.ok(
    status == 1
    and a is None
    and 'too many errors' in stderr
    or status == 1
    and a['errors'] > 0,
    'clav_bench fails and reports errors if its requests lack a token',
    stderr,
)
status, _, _, stderr = bench(own.url, '-o', 'range', '-u', 'u:wrong')
TAP.ok(
    status == 1 and 'login failed' in stderr,
    'clav_bench fails if the password is wrong',
    stderr,
)
status, _, _, stderr = bench('http://127.0.0.1:1', '-o', 'range')
TAP.ok(
    status == 1 and 'could not connect' in stderr,
    'clav_bench fails if it cannot connect',
    stderr,
)
status, _, _, stderr = bench(secure.url, '-o', 'range', ca=os.devnull)
TAP.ok(
    status == 1 and 'CA certificates' in stderr,
    'clav_bench fails if the CA file contains no certificate',
    stderr,
)
status, _, _, stderr = bench(secure.url, '-o', 'range', '-u', 'u:u')
TAP.ok(
    status == 1 and 'certificate verify failed' in stderr,
    'clav_bench refuses to log in at a server with an unknown CA',
    stderr,
)
status, counted, lines, _ = bench(
    own.url, '-o', 'range', '-u', 'u:u', '--requests', '20', seconds=3600
)
TAP.ok(
    status == 0 and counted['requests'] >= 20,
    '--requests ends a run early',
    lines,
)
for wrong in (
    ['-o', 'nothing'],
    ['-c', '0'],
    ['-o', 'login'],
    ['-u', 'nocolon'],
    ['surplus'],
    ['-o', 'watch', '-v', '7'],
    ['-o', 'kubernetes', '-s', '2'],
):
    status, _, _, stderr = bench(own.url, *wrong)
    TAP.ok(
        status == 2 and 'Usage' in stderr,
        'clav_bench reports a usage error for ' + ' '.join(wrong),
        stderr,
    )

if claviger.LONG:
    program = os.path.join(claviger.TOP, 'regress', 'bench', 'benchmark')
    page = os.path.join(certificates.name, 'results')
    with open(program) as file:
        all_sections = file.read().count('\n@section(')
    for options, sections in ('--small', all_sections), ('--small --cloud', 4):
        result = subprocess.run(
            [program, *options.split(), '--output', page],
            capture_output=True,
            text=True,
            env=dict(os.environ, BUILDDIR=claviger.BUILDDIR),
        )
        TAP.ok(
            result.returncode == 0
            and open(page).read().count('\n### ') == sections,
            'regress/bench/benchmark %s writes every section of its report'
            % options,
            result.stdout[-2000:] + result.stderr,
        )

own.stop()
secure.stop()
TAP.done()
