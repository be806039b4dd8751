#!/usr/bin/python3
# check-long: run LONG=1
"""ALTER SYSTEM refuses a value, or the server restarts with it, and root can
log in, put, and reset it.

For each alterable number of guclist.h, the test searches for the lowest and the
highest value that is accepted.  CI tries all lowest values together, and all
highest.  LONG=1 adds each value alone, and 30 random combinations.
"""
import os
import random
import re
import resource

import claviger
from claviger.auth import access
from claviger.client import console

TAP = claviger.Tap()
ROUNDS = claviger.scaled(30) if claviger.LONG else 0
REFUSED = '22023'
LIMITS = {
    'INT64_MIN': 1 - 2**63,
    'INT64_MAX': 2**63 - 1,
    'INT32_MAX': 2**31 - 1,
}
WORDS = {
    'auto_compaction_mode': ['revision', 'periodic'],
    'auto_compaction_retention': ['1', '1ms', str(2**63 - 1), '2000000'],
    'huge_pages': ['false', 'true'],
    'log_format': ['json', 'console'],
    'log_level': ['debug', 'fatal'],
}
with open(
    os.path.join(claviger.TOP, 'src', 'include', 'utils', 'guclist.h')
) as file:
    SETTINGS = re.findall(
        r'(?m)^GUC_(?:INT|BOOL|STRING)\((\w+), (?:(\S+), (\S+), (\S+), "\w*", GUC)?',
        file.read(),
    )
random.seed(claviger.SEED)


def alter(name, value=None):
    """The SQLSTATE, or None."""
    return sql.error(
        'ALTER SYSTEM '
        + (
            'RESET ' + name
            if value is None
            else "SET %s = '%s'" % (name, value)
        )
    )


def restart():
    global sql, root
    server.kill9()
    server.start()
    sql = console.Client(server)
    root = claviger.Client(
        server, token=claviger.token_of(server, 'root', 'root')
    )


def nearest(name, good, wanted):
    """The accepted value that is nearest to the wanted one, within 1 %."""
    if alter(name, wanted) is None:
        return wanted
    while abs(good - wanted) > 1 + good // 100:
        middle = max(int((good * wanted) ** 0.5), min(good, wanted) + 1)
        good, wanted = (
            (good, middle) if alter(name, middle) else (middle, wanted)
        )
    return good


def extremes(name, default, low, high):
    """The lowest positive value first, and the highest last."""
    if not default:
        return WORDS[name]
    low, high = (LIMITS.get(text) or int(text) for text in (low, high))
    if name == 'raft_log_segment_bytes' and not ROUNDS:
        high = 2**25  # it takes long to allocate gigabytes
    usual = int(default) if int(default) > 0 else min(high, 2**32)
    found = [
        nearest(name, usual, max(low, 1)),
        *([low] if low < 1 else []),
        nearest(name, usual, high),
    ]
    alter(name)
    return found


def check(title, values):
    accepted = [
        name for name, value in values.items() if alter(name, value) is None
    ]
    restart()
    root.put(b'k', b'v' * 1000, lease=root.call('Lease/LeaseGrant', TTL=60).ID)
    size = len(root.range(b'big0').kvs[0].value)
    # one reset may depend on another
    left = [
        name
        for name in [name for name in accepted if alter(name)]
        if alter(name)
    ]
    TAP.equal(
        (size, left),
        (10**6, []),
        'the server works after a restart with %s (%d accepted)'
        % (title, len(accepted)),
    )
    root.close()


def configure(text):
    with open(server.dir + '/settings', 'w') as file:
        file.write(text)


server = claviger.Server(claviger.CHEAP_LOGINS, console=True)
del server.env['CLAVIGER_WORKER_STALL_TIMEOUT']
server.args += ['--config-file=%s/settings' % server.dir]
configure('')
access.set_up_auth(server.start())
restart()
TAP.equal(
    [
        alter('shared_memory_size', 1),
        alter('shared_memory_size', 2**62),
        alter('quota_backend_bytes', 1),
        alter('quota_backend_bytes', -(2**63)),
    ],
    [REFUSED] * 4,
    'ALTER SYSTEM rejects sizes with which no server can run',
)
SMALL = [('quota_backend_bytes', '5MB'), ('shared_memory_size', '70MB')]
TAP.equal(
    [alter(*each) or alter(each[0]) for each in SMALL],
    [None] * 2,
    'a small quota or memory size is accepted for an empty store',
)
for i in range(20 if ROUNDS else 6):
    root.put(b'big%d' % i, bytes(10**6))
TAP.equal(
    [alter(*each) for each in SMALL],
    [REFUSED] * 2,
    'a quota or memory size that is too small for the data is rejected',
)

for name, value, other, conflict in (
    ('heartbeat_interval', 200, 'election_timeout', 500),
    ('auto_compaction_retention', '5m', 'auto_compaction_mode', 'revision'),
):
    TAP.equal(
        [alter(name, value), alter(other, conflict), alter(name)],
        [None, REFUSED, None],
        'ALTER SYSTEM rejects a value that conflicts with a pending ' + name,
    )
TAP.equal(
    [
        alter('election_timeout', 5000),
        alter('heartbeat_interval', 1000),
        alter('election_timeout'),
        alter('heartbeat_interval'),
        alter('election_timeout'),
    ],
    [None, None, REFUSED, None, None],
    'ALTER SYSTEM RESET is rejected if the default conflicts with another setting',
)
configure('quota_backend_bytes = 1; shared_memory_size = 1;')
TAP.equal(
    [alter(name, '1GB') for name, _ in SMALL],
    [None] * 2,
    'ALTER SYSTEM can override two invalid values in the settings file',
)
TAP.equal(
    [alter(name) for name, _ in SMALL],
    [REFUSED] * 2,
    'RESET is rejected if it would expose an invalid value in the settings file',
)
configure('')

server.args.append('--shared-memory-size=1GB')
restart()
server.args.pop()
TAP.equal(
    alter('shared_memory_size', 1),
    REFUSED,
    'ALTER SYSTEM validates a value even if a flag overrides it',
)
restart()

VALUES = {row[0]: extremes(*row) for row in SETTINGS if alter(row[0]) is None}
TAP.ok(
    len(VALUES) >= 36,
    'the test finds at least 36 settings that ALTER SYSTEM can change',
)
VALUES['quota_backend_bytes'].append(2**63 - 2)  # the maximum means no quota
alter('heartbeat_interval', VALUES['heartbeat_interval'][0])
VALUES['election_timeout'].insert(0, nearest('election_timeout', 1000, 1))
print('#', VALUES)
check(
    'all settings at their lowest values',
    {name: values[0] for name, values in VALUES.items()},
)
check(
    'all settings at their highest values',
    {name: values[-1] for name, values in VALUES.items()},
)
check('the largest quota', {'quota_backend_bytes': 2**62})
if ROUNDS:
    check(
        'the slowest timers',
        {'election_timeout': 50000, 'heartbeat_interval': 10000},
    )
for name, values in VALUES.items() if ROUNDS else ():
    for value in values:
        check('%s = %s' % (name, value), {name: value})
for i in range(ROUNDS):
    check(
        'random combination %d' % i,
        {
            name: random.choice(VALUES[name])
            for name in random.sample(list(VALUES), 20)
        },
    )

# these settings take memory from the data
GREEDY = [('max_request_bytes', '100MB'), ('persist_queue_bytes', '1GB')]
server.args.append('--memory-limit=160MiB')
restart()
TAP.equal(
    [alter(*each) or alter(each[0]) for each in GREEDY],
    [None] * 2,
    'large buffers are accepted while the store is small',
)
while (
    claviger.metric(server, 'claviger_store_used_bytes')
    < claviger.metric(server, 'claviger_store_data_limit_bytes') - 2**21
):
    root.put(b'filler', bytes(10**6))
TAP.equal(
    [alter(*each) for each in GREEDY],
    [REFUSED] * 2,
    'large buffers are rejected if the stored data needs their memory',
)
TAP.equal(
    [alter('max_request_bytes', '1MB')] + [alter(name) for name, _ in GREEDY],
    [None] * 3,
    'values that need no additional memory are accepted when the store is full',
)
server.args.pop()

if TAP.requires(
    not claviger.SANITIZER, 'a sanitizer needs an unlimited address space'
):
    server.popen = {
        'preexec_fn': lambda: resource.setrlimit(
            resource.RLIMIT_AS, (2**35, 2**35)
        )
    }
    restart()
    check(
        'the highest quota in a limited address space',
        {'quota_backend_bytes': VALUES['quota_backend_bytes'][-1]},
    )
    for row in SETTINGS:
        if row[0] in (
            'shared_memory_size',
            'max_request_bytes',
            'max_connections',
        ):
            highest = VALUES[row[0]][-1]
            TAP.equal(
                alter(row[0], highest),
                REFUSED,
                'a limited address space lowers the highest accepted value of '
                + row[0],
            )
            if ROUNDS:
                usual = {
                    'max_connections': 1000,
                    'max_request_bytes': 2**20,
                }.get(row[0], 2**30)
                check(
                    'the highest value that fits in a limited address space',
                    {row[0]: nearest(row[0], usual, highest)},
                )
TAP.done()
