#!/usr/bin/python3
# check-long: only
# check-long: run LONG=1
"""Claviger starts with all flags, variables and YAML files with which etcd
starts.

The cases are generated from the flags of `etcd --help` and of
`claviger --print-manual`.  Each goes to `claviger --check`.  If that refuses a
case, etcd must refuse it too, or the message must be in the table of exceptions
in doc/reference/special-cases.md.

data/etcd/settings.json has the flags of etcd 3.4 and 3.7, and the cases that
both refuse.
    LONG=1             start Claviger with each case, and ask the etcd in PATH again
    --record ETCD ...  ask these programs about new refusals, and rewrite the file
"""
import concurrent.futures
import functools
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile

import claviger
from claviger.auth import certs
from claviger.deployment import document

TAP = claviger.Tap()
PROGRAM = claviger.program('claviger')
RECORD = os.path.join(claviger.TOP, 'regress', 'data', 'etcd', 'settings.json')
RECORDED_PROGRAMS = sys.argv[2:] if sys.argv[1:2] == ['--record'] else []
WORK = claviger.path('work')

# (values of a flag, values in YAML); the first of each is an ordinary one
NUMBERS = (
    [
        '0',
        '1',
        '-1',
        '',
        '+150',
        '0x96',
        '1_50',
        '4294967295',
        '9223372036854775807',
        '18446744073709551615',
    ],
    [
        '0',
        '-1',
        '""',
        '0x96',
        '1_50',
        '150.0',
        '1.5e+2',
        '8.589934592e+09',
        '18446744073709551615',
    ],
)
DURATIONS = (
    [
        '0',
        '0s',
        '1ns',
        '0.1ns',
        '-1s',
        '',
        '+5s',
        '.5s',
        '5.s',
        '1.000000001s',
        '1h0m0.5s',
        '2562047h',
    ],
    [
        '0',
        '1',
        '-1',
        '5000000000',
        '5e+09',
        '5_000_000_000',
        '9223372036854775807',
        '5s',
    ],
)
BOOLEANS = (
    ['false', 'true', '1', '0', 'T', 'False', ''],
    ['false', 'True', 'yes', 'Off', 'y', 'N'],
)

CLIENT_TLS = {
    'cert-file': '../server.crt',
    'key-file': '../server.key',
    'trusted-ca-file': '../ca.crt',
    'listen-client-urls': 'https://127.0.0.1:2379',
    'advertise-client-urls': 'https://127.0.0.1:2379',
}
PEER_TLS = {
    'peer-cert-file': '../server.crt',
    'peer-key-file': '../server.key',
    'peer-trusted-ca-file': '../ca.crt',
    'listen-peer-urls': 'https://127.0.0.1:2380',
}
ADVERTISED = {'advertise-client-urls': 'http://127.0.0.1:2379'}


def urls(port):
    return [
        'http://127.0.0.1:%d' % port,
        'http://[::1]:%d' % port,
        'HTTP://localhost:%d' % port,
        'http://:%d' % port,
        'http://127.0.0.1:0',
        'http://127.0.0.1:%d/' % port,
        'unix://localhost:%d' % port,
        'unix:socket%d' % port,
    ]


# flag: (values beside the default, settings that it needs).  Lists are made of
# the first two values.
STRINGS = {
    'name': (['m1', 'a b', 'a/b', '1', 'ü', 'n' * 253], {'data-dir': 'data'}),
    'data-dir': (['data', 'a/b/'], {}),
    'listen-client-urls': (urls(2379), ADVERTISED),
    'listen-client-http-urls': (urls(2382), {}),
    'listen-metrics-urls': (urls(2381), {}),
    'listen-peer-urls': (urls(2380), {}),
    'advertise-client-urls': (urls(2379), {}),
    'initial-advertise-peer-urls': (urls(2380), {'name': 'm1'}),
    'initial-cluster': (['default=http://localhost:2380'], {}),
    'initial-cluster-state': (['existing'], {}),
    'auto-compaction-mode': (['revision'], {'auto-compaction-retention': '1'}),
    'auto-compaction-retention': (
        ['1', '5m', '0.5h', '-1', '-1h', '100000', '2562047h'],
        {},
    ),
    'cipher-suites': (
        [
            'TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256',
            'TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305',
            'TLS_AES_128_GCM_SHA256',
            'TLS_RSA_WITH_AES_128_GCM_SHA256',
            'TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_3DES_EDE_CBC_SHA,'
            'TLS_ECDHE_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA',
        ],
        CLIENT_TLS,
    ),
    'tls-max-version': (['TLS1.2', 'TLS1.3'], CLIENT_TLS),
    'client-crl-file': (['../crl.pem'], CLIENT_TLS),
    'client-cert-allowed-hostname': (['localhost', '127.0.0.1'], CLIENT_TLS),
    'peer-cert-allowed-cn': (['server', 'other'], PEER_TLS),
    'peer-cert-allowed-hostname': (['localhost', '127.0.0.1'], PEER_TLS),
    'discovery-srv': (
        [],
        {'name': 'm1', 'initial-cluster': 'm1=http://localhost:2380'},
    ),  # see discovery_srv.t
    'cors': (['http://a:80', 'https://b:443'], {}),
    'host-whitelist': (['localhost', '127.0.0.1'], {}),
    'auth-token': (
        [
            'simple,a=b',
            'jwt',
            'jwt,sign-method=ES256,priv-key=../server.key',
            'jwt,sign-method=ES256,priv-key=../server.key,ttl=0,a=b',
        ],
        {},
    ),
    'metrics': (['extensive'], {}),
    'log-level': (['warn', 'dpanic'], {}),
    'log-format': (['console'], {}),
    'log-outputs': (['stderr', 'log', 'default'], {}),
    **{
        name: ([value], {})
        for name, value in (*CLIENT_TLS.items(), *PEER_TLS.items())
        if name.endswith('-file')
    },
}
LISTS = re.compile(
    'urls$|^initial-cluster$|cipher-suites|allowed|cors|whitelist|log-outputs'
)
# etcd's file has a sequence for these
SEQUENCES = re.compile('cipher-suites|allowed|log-outputs')
IN_BLOCK = re.compile(
    '(peer-)?(?:client-cert-(?=allowed)|cert-(?=allowed))?((?:client-)?(?:cert|key)-file|client-cert-auth|'
    'trusted-ca-file|auto-tls|allowed-.*|skip-client-san-verification)'
)

# what the generator does not make: (flags, YAML)
OTHERS = [
    ('--heartbeat-interval=1 --election-timeout=5', None),
    ('--heartbeat-interval=10000 --election-timeout=50000', None),
    ('--auto-compaction-mode=revision --auto-compaction-retention=1h', None),
    ('--log-level=loud --log-level=info', None),
    ('--listen-client-urls=http://0.0.0.0:2379', None),
    ('--discovery-token=t --discovery-token= --', None),
    ('--proxy=on --initial-cluster=other=http://127.0.0.1:1', None),
    (
        '--listen-peer-urls=http://0.0.0.0:2380 --initial-cluster=default=http://localhost:2380,b=http://localhost:1 '
        '--initial-advertise-peer-urls=http://localhost:2380',
        None,
    ),
    (
        '--client-cert-auth --auto-tls --listen-client-urls=https://127.0.0.1:2379 '
        '--advertise-client-urls=https://127.0.0.1:2379',
        None,
    ),
    ('', ''),
    ('', '# nothing\n'),
    ('', '{}'),
    ('', '%YAML 1.1\n---\nname: a\n...\n---\nname: b\n'),
    ('', 'name: a\r\nlog-level: info\r\n'),
    ('', 'name: a\nname: b\n'),
    ('', '<<: {name: a}\n'),
    ('', 'client-transport-security: {auto-tls: true, Auto-TLS: false}\n'),
    ('', 'Name: a\nLOG-LEVEL: info\n'),
    ('', 'x.y/z: 1\nname: a\n'),
    ('', '1: 2\nname: !!str 5\n'),
    ('', 'name: >-\n  a\n'),
    ('', 'name: &n a\ninitial-cluster-token: *n\n'),
    ('', 'config-file: other\n'),
    ('', 'log-levl: info\n'),
    ('', 'listen-client-urls: http://0.0.0.0:2379\n'),
    ('', 'log-outputs: []\ncipher-suites: []\n'),
    ('', 'client-transport-security:\npeer-transport-security: {}\n'),
    (
        '',
        'client-transport-security: &tls\n  auto-tls: true\npeer-transport-security:\n  <<: *tls\n',
    ),
    (
        '',
        'x: &x {name: a}\ny: &y {name: b, log-level: warn}\nlog-level: info\n<<: [*x, *y]\n',
    ),
    (
        '',
        'client-transport-security:\n  ca-file:\n  allowed-cn: []\npeer-transport-security:\n  ca-file: ""\n',
    ),
    ('', 'client-transport-security:\n  allowed-cn: [a]\n'),
    ('', 'peer-transport-security:\n  peer-client-cert-auth: false\n'),
    ('', 'socket-options:\n  reuse-port: true\n  reuse-address: true\n'),
    (
        '',
        'discovery-config:\n  token: ""\n  client:\n    endpoints: []\n    dial-timeout: 2000000000\n',
    ),
    (
        '',
        'experimental-watch-progress-notify-interval: 0\nwatch-progress-notify-interval: 5000000000\n',
    ),
]


@functools.cache
def flags_of_etcd(program):
    """{flag: default}"""
    return {
        name: default.strip("'")
        for name, default in re.findall(
            r'(?m)^  --([a-z0-9-]+) ?(.*)$', claviger.run(program, '--help')[1]
        )
    }


def settings_of_claviger():
    """{flag: (default, kind)} of the settings that have an effect, also by
    their other spellings"""
    manual = claviger.run(PROGRAM, '--print-manual')[1]
    found = {
        name.replace('_', '-'): (default, kind)
        for name, default, kind in re.findall(
            r'(?m)^\| `(\w+)` \| `?(.*?)`? \| ([^,|]+).*? \| (?:start|reload) \|',
            manual,
        )
    }
    for alias, name in re.findall(
        r'(?m)^\| `--(\S+)` \| same as `(\w+)`', manual
    ):
        found[alias] = found[name.replace('_', '-')]
    return found


# A case is a command line for the shell and a YAML file or None.


def as_flags(settings):
    return shlex.join('--%s=%s' % pair for pair in settings.items()), None


def as_variables(settings):
    return (
        ' '.join(
            'ETCD_%s=%s' % (name.upper().replace('-', '_'), shlex.quote(value))
            for name, value in settings.items()
        ),
        None,
    )


def as_yaml(settings):
    """The values are YAML already."""
    top, blocks = '', {}
    for name, value in settings.items():
        found = IN_BLOCK.fullmatch(name)
        if found:
            block = (found[1] or 'client-') + 'transport-security'
            blocks[block] = blocks.get(block, '') + '  %s: %s\n' % (
                found[2],
                value,
            )
        else:
            top += '%s: %s\n' % (name, value)
    return '', top + ''.join('%s:\n%s' % block for block in blocks.items())


def values_of(name, etcd_default, default, kind):
    """(values of the flag, values in YAML, settings that it needs)"""
    if kind == 'true or false':
        return *BOOLEANS, {}
    if kind != 'string':
        is_duration = kind == 'ms' and not etcd_default.isdigit()
        return *(DURATIONS if is_duration else NUMBERS), {}
    values, needs = STRINGS.get(name, ([], {}))
    values = values + [default] * bool(default) or ['x']
    first, second = values[0], values[:2][-1]
    if LISTS.search(name):
        values += [
            form.format(first, second)
            for form in (
                '{0},{1}',
                ' {0}, {1} ',
                '{0},',
                ',{0}',
                '{0},,{1}',
                '{0},{0}',
                ',',
            )
        ]
    else:
        values += [first.upper(), 'x']
    values = list(dict.fromkeys(values + ['']))
    # the file has the same texts as the flag, so a few are enough
    return (
        values,
        [
            json.dumps(value.split(',') if SEQUENCES.search(name) else value)
            for value in (first, values[-3:][0], '')
        ]
        + [''],
        needs,
    )


def cases_of(name, etcd_default, default, kind):
    values, yaml_values, needs = values_of(name, etcd_default, default, kind)
    yield from (as_flags({**needs, name: value}) for value in values)
    yield from (as_yaml({**needs, name: value}) for value in yaml_values)
    yield as_variables({**needs, name: values[0]})
    # one dash, the value apart, and the flag twice
    flag = ['-' + name] + [values[0]] * (kind != 'true or false')
    yield as_flags(needs)[0] + ' ' + shlex.join(flag * 2), None


def generate(flags):
    """{case: the flag that it is about, or None}"""
    ours = settings_of_claviger()
    # These have no effect, so one case can have them all.
    others = {
        name: default for name, default in flags.items() if name not in ours
    }
    together = [
        as_flags(others),
        as_variables(others),
        as_yaml({name: json.dumps(others[name]) for name in others}),
    ]
    TAP.is_empty(
        filter(None, map(refusal_of_check, together)),
        'the %d flags without an effect are accepted' % len(others),
    )
    return dict.fromkeys(OTHERS) | {
        case: name
        for name in sorted(set(flags) & set(ours))
        for case in cases_of(name, flags[name], *ours[name])
    }


def name_of(case):
    return case[0] if case[1] is None else 'YAML ' + case[1]


def launch(command, case, directory):
    words = shlex.split(case[0])
    variables = dict(
        word.split('=', 1) for word in words if word.startswith('ETCD_')
    )
    if case[1] is not None:
        with open(directory + '/config', 'w') as file:
            file.write(case[1])
        words.append('--config-file=config')
    with open(directory + '/output', 'w') as output:
        return subprocess.Popen(
            command + [word for word in words if not word.startswith('ETCD_')],
            cwd=directory,
            env=dict(os.environ, **variables),
            stdout=output,
            stderr=output,
            start_new_session=True,
        )


def output_in(directory):
    with open(directory + '/output', errors='replace') as output:
        return output.read()


def refusal_of_check(case):
    """The output of claviger --check if it fails, or None."""
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        return (
            output_in(directory)
            if launch([PROGRAM, '--check'], case, directory).wait() != 0
            else None
        )


def is_healthy():
    try:
        with socket.create_connection(('127.0.0.1', 2379), 1) as connection:
            connection.sendall(b'GET /health HTTP/1.0\r\n\r\n')
            return b'"true"' in connection.makefile('rb').read()
    except OSError:
        return False


def refusal_of_start(program, case):
    """The output of a server that ends by itself, or None.  Only one can run,
    because the ports are the default ones."""
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        process = launch([program], case, directory)
        # A server that logs elsewhere and has another port shows nothing.  etcd
        # can still fail after it has logged that it is ready.
        claviger.wait_until(
            lambda: process.poll() is not None
            or is_healthy()
            or program == PROGRAM
            and 'ready to serve' in output_in(directory),
            10,
        )
        if process.poll() is not None:
            return output_in(directory)
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        claviger.wait_until(
            lambda: not claviger.group_lives(
                process.pid, directory + '/default.claviger'
            )
        )
        return None


def etcd_refuses(programs, case, flag):
    """An etcd that lacks the flag is not asked, because it ignores every value
    in YAML."""
    return all(
        refusal_of_start(program, case) is not None
        for program in programs
        if flag is None or flag in flags_of_etcd(program)
    )


def main():
    if claviger.LONG or RECORDED_PROGRAMS:
        document.use_own_network(TAP)
    authority = certs.Authority(WORK)
    authority.issue('server')
    authority.crl()
    with open(RECORD) as file:
        record = json.load(file)
    for program in RECORDED_PROGRAMS + ['etcd']:
        record['flags'] = {**flags_of_etcd(program), **record['flags']}
    cases = generate(record['flags'])
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        refusals = {
            case: text
            for case, text in zip(cases, pool.map(refusal_of_check, cases))
            if text is not None
        }
    if RECORDED_PROGRAMS:
        record['refused'] = sorted(
            name_of(case)
            for case in refusals
            if name_of(case) in record['refused']
            or etcd_refuses(RECORDED_PROGRAMS, case, cases[case])
        )
        with open(RECORD, 'w') as file:
            json.dump(record, file, indent=0, sort_keys=True)

    table = (
        document.read('reference/special-cases.md')
        .partition('### Refused configurations of etcd\n')[2]
        .partition('| Message contains |')[2]
        .partition('\n\n')[0]
    )
    exceptions = [
        text
        for row in table.split('\n')[2:]
        for text in re.findall('`(.*?)`', row.split('|')[1])
    ]
    ours_alone = {
        case: text
        for case, text in refusals.items()
        if name_of(case) not in record['refused']
    }
    TAP.is_empty(
        [
            '%r: %s' % (name_of(case), text.strip().split('\n')[-1])
            for case, text in ours_alone.items()
            if not any(exception in text for exception in exceptions)
        ],
        'of %d cases, Claviger refuses only what etcd refuses or the manual lists'
        % len(cases),
    )
    TAP.is_empty(
        [
            exception
            for exception in exceptions
            if not any(exception in text for text in ours_alone.values())
        ],
        'each exception in the manual is triggered by a test case',
    )
    if claviger.LONG:
        TAP.is_empty(
            [
                name_of(case)
                for case in refusals
                if case not in ours_alone
                and not etcd_refuses(['etcd'], case, cases[case])
            ],
            'etcd still refuses every case that is recorded as refused',
        )
        # a member that joins needs a cluster
        starts = (
            (case, refusal_of_start(PROGRAM, case))
            for case in cases
            if case not in refusals and 'existing' not in name_of(case)
        )
        TAP.is_empty(
            [
                '%r: %s' % (name_of(case), text)
                for case, text in starts
                if text is not None
            ],
            'the server starts with every case that --check accepts',
        )
    TAP.done()


main()
