#!/usr/bin/python3
# check-long: no asan
# check-long: run SCALE=120
# check-long: run SCALE=120 --audit-required
"""The recipe "Several teams" on the cluster of doc/production.md, and then a
trial with one hostile team.

Three teams work while the fourth retries every kind of refused request, and
makes changes on connections that the ledger closes.  The others must see no
error, every change must have its audit event, and refusals must not fill any
volume.

The refused requests are retried for 5 s times SCALE.  --audit-required turns on
that setting of the servers.
"""
import collections
import contextlib
import functools
import itertools
import json
import os
import re
import ssl
import sys
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor

import grpc

import claviger
from claviger.client import rawgrpc, web
from claviger.client.rawgrpc import Failed
from claviger.deployment import document, minihosts
from claviger.deployment.minihosts import HOSTS

TAP = claviger.Tap()
ADMIN = minihosts.Machines(TAP)
SECONDS = claviger.scaled(5)
VARIABLES, LIMITS, FILES, APPLY, CERTIFICATES, USE = document.blocks(
    'access/teams.md', 'Several teams'
)
CA = '/srv/claviger/admin/ca.crt'
HONEST = 'payments', 'search', 'shop'
OWN = b'/teams/noisy/'
MAX_LEASES = 10
# Six large values fit into the limit of 8 MB, and leave room for a medium one.
LARGE, MEDIUM = os.urandom(1_250_000), os.urandom(100_000)
DENIED = 'permission denied'
PATHS = {
    'raft log': '/var/lib/claviger/log',
    'tables': '/var/lib/claviger/tables',
    'spool': '/var/lib/claviger/archive',
    'archive': '/var/backups/claviger',
    'audit log': '/var/log/claviger/audit',
    'server log': minihosts.SERVER_LOG,
}
STOP = threading.Event()
NUMBERS = itertools.count()


def certificate(team):
    stem = '/srv/claviger/admin/' + (
        'root' if team == 'root' else f'clients/{team}_service'
    )
    return stem + '.crt', stem + '.key'


@functools.cache
def tls(team):
    context = ssl.create_default_context(cafile=CA)
    context.load_cert_chain(*certificate(team))
    return context


class Connection(rawgrpc.Connection):
    """Never repeats a call.  Each honest team has its own address."""

    def __init__(self, team, host):
        super().__init__(
            2379,
            tls(team),
            '10.0.0.2%d' % HONEST.index(team) if team in HONEST else None,
            host,
        )

    def begin(self, method, **fields):
        return rawgrpc.Call(self, method, **fields)

    def call(self, method, **fields):
        return self.begin(method, **fields).next()

    def watch(self, prefix, **fields):
        """Returns an iterator over the events."""
        stream = self.begin(
            'Watch/Watch',
            create_request=dict(
                key=prefix, range_end=prefix[:-1] + b'0', **fields
            ),
        )

        def events():
            response = stream.next()
            if response.canceled:
                raise Failed(response.cancel_reason)
            return list(response.events)

        return itertools.chain(
            events(), itertools.chain.from_iterable(iter(events, None))
        )


def outcome(request):
    """The text of the request's error, or 'OK'."""
    try:
        return getattr(request(), 'cancel_reason', '') or 'OK'
    except grpc.RpcError as error:
        return error.details()
    except (Failed, web.Refused, OSError) as error:
        return str(error)


def test_recipe():
    steps = LIMITS + FILES + APPLY + CERTIFICATES + USE
    TAP.like(
        ADMIN.run(VARIABLES + steps),
        r'(?s)\nOK\n.*\nOK\n.*/teams/payments/.*/teams/search/',
        'the recipe works as printed',
    )
    with contextlib.closing(Connection('payments', 'kv2')) as service:
        TAP.equal(
            [
                outcome(lambda: service.call(method, key=key))
                for method, key in (
                    ('KV/Range', b'/shared/a'),
                    ('KV/Put', b'/shared/a'),
                    ('KV/Range', b'/teams/search/hello'),
                )
            ],
            ['OK'] + ['etcdserver: ' + DENIED] * 2,
            "a service can read the shared keys, but not write them or read another team's",
        )
    ADMIN.preamble += LIMITS.splitlines(True)[0]
    for statement in (
        "ALTER PREFIX '/teams/search/' LIMIT NONE",
        'GRANT payments_rw TO search_service',
        "MANAGE ROLES LIKE 'sharedread'; CREATE ROLE sharedread; GRANT READ ON ALL KEYS TO sharedread",
    ):
        TAP.like(
            ADMIN.attempt(
                f'TEAMS=search\n{FILES}cat >>teams/search.sql\n{APPLY}',
                statement,
            ).stdout,
            'ERROR: .* (scope|storage limits)',
            "a team's file cannot contain " + statement,
        )
    TAP.like(
        ADMIN.run(
            f'LIMIT=8MB TEAMS="shop noisy"\n{steps}TEAMS="payments search"\n{LIMITS}'
        ),
        r'\(4 rows\)',
        'the recipe can be repeated for further teams',
    )


# ---- the honest teams ----


def work(team):
    """Work until STOP, and move to the next member after every eight rounds.
    Returns the errors and the denied keys."""
    prefix, errors, denied = b'/teams/%s/' % team.encode(), [], []
    for turn in itertools.count(HONEST.index(team)):
        if STOP.is_set():
            return errors, denied
        try:
            with contextlib.closing(
                Connection(team, HOSTS[turn % 3])
            ) as service:
                events = service.watch(
                    prefix,
                    start_revision=service.call(
                        'KV/Range', key=b'/shared/a'
                    ).header.revision
                    + 1,
                )
                for _ in range(8):
                    if not STOP.wait(0.2):
                        work_once(
                            service, events, prefix + b'%d' % next(NUMBERS)
                        )
                key = '/shared/%s%d' % (team, turn)
                error = outcome(
                    lambda: service.call('KV/Put', key=key.encode())
                )
                if DENIED not in error:
                    raise Failed('instead of a denial: ' + error)
                denied.append(key)
        except (Failed, OSError) as error:
            errors.append('%s at %s: %s' % (team, HOSTS[turn % 3], error))


def work_once(service, events, key):
    service.call('KV/Put', key=key, value=b'v' * 100)
    service.call(
        'KV/Txn',
        compare=[dict(key=key, target='VERSION', version=1)],
        success=[dict(request_put=dict(key=key))],
    )
    service.call('KV/DeleteRange', key=key)
    lease = service.call('Lease/LeaseGrant', TTL=3600).ID
    service.call('KV/Put', key=key, lease=lease)
    service.call('Lease/LeaseKeepAlive', ID=lease)
    service.call('Lease/LeaseRevoke', ID=lease)
    if [
        (event.kv.key, event.kv.version)
        for event in itertools.islice(events, 5)
    ] != [(key, n) for n in (1, 2, 0, 1, 0)]:
        raise Failed('the watch has delivered the wrong events')


# ---- the hostile team ----


def noisy_client(host, *files):
    return claviger.Client(
        types.SimpleNamespace(endpoint=host + ':2379'), CA, *files
    )


def reach_limits():
    ADMIN.run(
        '$CLAVSQL',
        "CREATE USER noisy_person PASSWORD 'secret' IN ROLE clav_console",
    )
    with contextlib.closing(noisy_client('kv1', *certificate('noisy'))) as user:
        for n in range(6):
            user.call('KV/Put', key=OWN + b'large%d' % n, value=LARGE)
        for n in range(MAX_LEASES):
            user.call('Lease/LeaseGrant', TTL=86400)


def refusals(host):
    """(kind, a part of the expected error, the request) for each kind of
    refused request."""
    user, anonymous = noisy_client(host, *certificate('noisy')), noisy_client(
        host
    )
    console = web.Client(2377, tls=[CA], host=host).login(
        'noisy_person', 'secret'
    )
    foreign, put = b'/teams/shop/' + b'\1' * 2000, dict(
        key=OWN + b'refused', value=MEDIUM
    )

    def rpc(method, client=user, **fields):
        return lambda: client.call(method, **fields)

    def txn(*puts):
        return rpc('KV/Txn', success=[dict(request_put=each) for each in puts])

    def statement():
        with contextlib.closing(console):
            console.rows('GRANT root TO noisy_person')

    return [
        (
            "another team's key: put",
            DENIED,
            rpc('KV/Put', key=foreign, value=MEDIUM),
        ),
        (
            "another team's key: range",
            DENIED,
            rpc('KV/Range', key=foreign, range_end=foreign + b'z'),
        ),
        (
            "another team's key: delete",
            DENIED,
            rpc('KV/DeleteRange', key=foreign),
        ),
        ("another team's key: txn", DENIED, txn(put, dict(key=foreign))),
        (
            "another team's key: watch",
            DENIED,
            lambda: user.first('Watch/Watch', create_request=dict(key=foreign)),
        ),
        ('no token', 'user name is empty', rpc('KV/Put', anonymous, **put)),
        (
            'invalid token',
            'invalid auth token',
            rpc('KV/Put', anonymous.with_token('guess'), **put),
        ),
        (
            'wrong password',
            'authentication failed',
            rpc(
                'Auth/Authenticate',
                anonymous,
                name='shop_service',
                password='guess',
            ),
        ),
        (
            'grant of root',
            DENIED,
            rpc('Auth/UserGrantRole', user='noisy_service', role='root'),
        ),
        ('compaction', DENIED, rpc('KV/Compact', revision=2)),
        ('removal of a member', DENIED, rpc('Cluster/MemberRemove', ID=1)),
        ('snapshot', DENIED, lambda: user.first('Maintenance/Snapshot')),
        ('console statement', '42501', statement),
        (
            'over the limit: put',
            'prefix',
            rpc('KV/Put', **dict(put, value=LARGE)),
        ),
        ('over the limit: txn', 'prefix', txn(dict(put, value=LARGE))),
        (
            'missing lease: put',
            'lease not found',
            rpc('KV/Put', lease=1, **put),
        ),
        ('missing lease: txn', 'lease not found', txn(dict(put, lease=1))),
        (
            'missing lease: revoke',
            'lease not found',
            rpc('Lease/LeaseRevoke', ID=1),
        ),
        (
            'missing key: ignore_value',
            'key not found',
            rpc('KV/Put', key=OWN + b'k' * 50_000, ignore_value=True),
        ),
        (
            'missing key: ignore_lease',
            'key not found',
            rpc('KV/Put', ignore_lease=True, **put),
        ),
        (
            'future revision: txn',
            'future revision',
            rpc(
                'KV/Txn',
                success=[
                    dict(request_range=dict(key=OWN, revision=1 << 40)),
                    dict(request_put=put),
                ],
            ),
        ),
        ('duplicate key', 'duplicate key', txn(put, put)),
        (
            'too many operations',
            'too many operations',
            txn(*(dict(key=OWN + b'%d' % n) for n in range(129))),
        ),
        (
            'too large',
            'too large',
            rpc('KV/DeleteRange', key=OWN + MEDIUM * 17),
        ),
        (
            'too large for gRPC',
            'larger than max',
            rpc('KV/Put', **dict(put, value=LARGE * 2)),
        ),
        ('too many leases', 'too many leases', rpc('Lease/LeaseGrant', TTL=60)),
        ('too long a lease', 'lease', rpc('Lease/LeaseGrant', TTL=1 << 60)),
    ]


def send_all(requests):
    """Count by (kind, error), where the expected error is ''."""
    errors = (
        (kind, expected, outcome(request))
        for kind, expected, request in requests
    )
    return collections.Counter(
        (kind, '' if expected in error else error)
        for kind, expected, error in errors
    )


def retry(requests):
    counts = collections.Counter()
    while not STOP.is_set():
        counts += send_all(requests)
    return counts


def hide_changes(host):
    """Take all of a member's connections, and on some of them send changes
    between requests that need more memory."""
    held, keys = [], [OWN + b'hidden%d' % next(NUMBERS) for _ in range(2)]
    # long keys in a branch that never runs make large events
    noise = 'KV/Txn', dict(
        failure=[dict(request_delete_range=dict(key=OWN + b'"' * 500))] * 84
    )
    with contextlib.suppress(Failed, OSError):
        while True:
            held.append(Connection('noisy', host))
            held[-1].watch(OWN + b'idle/')
    for key in keys:
        victim = next(
            each
            for each in reversed(held)
            if outcome(lambda: each.call('KV/Put', key=key)) == 'OK'
        )
        for sent in [
            victim.begin(method, **fields)
            for method, fields in [noise] * 9
            + [('KV/DeleteRange', dict(key=key))]
            + [noise] * 30
        ]:
            rawgrpc.error_of_call(sent)
    return held


def hog(has_hidden):
    """Hold one member after another for a minute.  Meanwhile, write on the
    connections, which honest clients displace."""
    for host in itertools.cycle(HOSTS):
        held, end = hide_changes(host), time.monotonic() + 60
        has_hidden.set()
        for connection in itertools.cycle(held[::-1]):
            outcome(
                lambda: connection.call(
                    'KV/Put', key=OWN + b'%d' % next(NUMBERS)
                )
            )
            if STOP.wait(0.5) or time.monotonic() > end:
                break
        for connection in held:
            connection.close()
        if STOP.is_set():
            return


# ---- the evidence ----


def sizes():
    """The bytes in each of PATHS on each host.  They are counted in blocks,
    because the length of the disk reserve means nothing."""

    def size(path):
        with contextlib.suppress(FileNotFoundError):
            return (
                sum(map(size, path.iterdir()))
                if path.is_dir()
                else path.stat().st_blocks * 512
            )
        return 0

    return {
        (name, host): size(ADMIN.file(host, path))
        for name, path in PATHS.items()
        for host in HOSTS
    }


def evictions():
    """The users whose connections the ledger has closed."""
    return set(
        re.findall(r'closing the connection of user \\"(\w+)', ADMIN.logs())
    )


def applied_changes():
    """Count the changes in the store's history by (user, the key or else the
    revoked lease)."""
    root, changes = Connection('root', 'kv1'), collections.Counter()
    root.call('KV/Put', key=b'/teams/end')
    for event in itertools.takewhile(
        lambda event: event.kv.key != b'/teams/end',
        root.watch(b'/teams/', start_revision=1, prev_kv=True),
    ):
        key = event.kv.key.decode()
        changes[
            key.split('/')[2] + '_service',
            '%x' % event.prev_kv.lease if event.prev_kv.lease else key,
        ] += 1
    return changes


def audit_lines(host):
    return ADMIN.file(host, PATHS['audit log']).read_bytes().split(b'\n')[:-1]


def audited(decision):
    """Count the writes with this decision in the audit logs, in the same way."""
    events = (json.loads(line) for host in HOSTS for line in audit_lines(host))
    return collections.Counter(
        (
            event.get('user'),
            item.get('lease' if event['rpc'] == 'Lease/LeaseRevoke' else 'key'),
        )
        for event in events
        if event.get('decision') == decision
        for item in event.get('keys', [])
        if item['access'] == 'write'
    )


def check_audited(wanted, decision, name):
    claviger.wait_until(lambda: not wanted - audited(decision), step=1)
    TAP.ok(
        wanted and not (missing := wanted - audited(decision)),
        name,
        wanted and missing,
    )


def check_growth(before, nchanges, seconds):
    """No bound depends on the number or the size of the refused requests."""
    growth = {place: size - before[place] for place, size in sizes().items()}
    for name in PATHS:
        print(
            '# growth of the %-10s %s'
            % (
                name,
                ''.join(
                    '%9d kB' % (growth[name, host] // 1000) for host in HOSTS
                ),
            )
        )
    lines = collections.Counter()
    for line in (line for host in HOSTS for line in audit_lines(host)):
        event = json.loads(line)
        lines[
            event.get('user'),
            event['rpc'],
            event.get('decision') or event.get('outcome'),
        ] += len(line)
    for kind, size in lines.most_common(8):
        print('# in the audit logs: %d kB for %s' % (size // 1000, kind))
    # the transactions of hide_changes() are permitted, and take 1.3 MB of log
    # and 7.5 MB of events each time
    bursts = 1 + seconds // 60
    logged = 1000 * nchanges + 1.5e6 * bursts
    for names, bound in (
        (['spool', 'archive'], logged),
        # these files grow in steps
        (['raft log'], logged + (32 << 20)),
        (['tables'], logged + (32 << 20)),
        (
            ['audit log'],
            1000 * nchanges + 8e6 * -(-bursts // 3) + 1e6 + 5000 * seconds,
        ),
        # the rate limit allows a burst of 128 kB
        (['server log'], 50e3 + 128e3 + 1000 * seconds),
    ):

        def most():
            after = sizes()
            return max(
                sum(after[name, host] - before[name, host] for name in names)
                for host in HOSTS
            )

        # a file is in both the spool and the archive while it is being copied
        TAP.ok(
            claviger.wait_until(lambda: most() <= bound, 10, 0.2),
            'refused requests do not fill the ' + names[-1],
            '%d bytes, but at most %d' % (most(), bound),
        )


def test_trial():
    reach_limits()
    requests = [refusals(host) for host in HOSTS]
    assert claviger.wait_until(
        lambda: all(
            sizes()['spool', host] + sizes()['archive', host] > 6 * len(LARGE)
            for host in HOSTS
        )
    )
    before, began = sizes(), time.monotonic()
    counts = send_all(requests[0])
    TAP.is_empty(
        [each for each in counts if each[1]],
        'each kind of request is refused for the intended reason',
    )
    with ThreadPoolExecutor(10) as pool:
        teams = [pool.submit(work, team) for team in HONEST]
        has_hidden = threading.Event()
        hogging = pool.submit(hog, has_hidden)
        claviger.wait_until(lambda: hogging.done() or has_hidden.is_set(), 300)
        # a refused login is slow, and must not set the pace for the other
        # requests
        floods = [
            pool.submit(
                retry,
                [
                    each
                    for each in own
                    if (each[0] == 'wrong password') == is_login
                ],
            )
            for own in requests
            for is_login in (False, True)
        ]
        end = time.monotonic() + SECONDS
        claviger.wait_until(
            lambda: hogging.done() or time.monotonic() > end and evictions(),
            SECONDS + 60,
            0.5,
        )
        STOP.set()
    hogging.result()
    seconds, counts = time.monotonic() - began, sum(
        (flood.result() for flood in floods), counts
    )
    changes = applied_changes()
    print(
        '# %d s, %d changes, %d refused requests'
        % (seconds, changes.total(), counts.total())
    )
    others = collections.Counter(
        error[:90] for _, error in counts.elements() if error
    )
    print(
        '# of these, for another reason than the intended one: %s'
        % others.most_common(5)
    )
    TAP.is_empty(
        [kind for kind, error in counts if error == 'OK'],
        'no refused request succeeds when it is retried',
    )
    TAP.equal(
        evictions(),
        {'noisy_service'},
        "the ledger closes connections of the hostile service, and of no other user",
    )
    TAP.is_empty(
        [error for team in teams for error in team.result()[0]],
        'the honest teams see no error',
    )
    check_audited(
        changes, 'permitted', 'every applied change has its audit event'
    )
    check_audited(
        collections.Counter(
            (name + '_service', key)
            for name, team in zip(HONEST, teams)
            for key in team.result()[1]
        ),
        'denied',
        'every denial of an honest team has its audit event',
    )
    check_growth(before, changes.total(), seconds)
    TAP.is_empty(
        re.findall(r'.*(?:PANIC|TRAP|[Aa]ssertion|by signal).*', ADMIN.logs()),
        'no process has crashed',
    )


# Pages of tmpfs would count against a cgroup, so the memory is limited by the
# setting.
ADMIN.start(
    '--passwords --web',
    ' '.join(
        [
            '--memory-limit=384MiB --quota-backend-bytes=48MiB',
            f'--max-leases-per-user={MAX_LEASES}',
            '--audit-required='
            + ('true' if '--audit-required' in sys.argv else 'false'),
            *claviger.CHEAP_LOGINS,
        ]
    ),
)
ADMIN.run('for n in 0 1 2; do ip address add 10.0.0.2$n/24 dev br0; done')
test_recipe()
test_trial()
TAP.done()
