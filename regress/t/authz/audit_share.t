#!/usr/bin/python3
# check-long: run LONG=1
"""A user who floods a nearly full audit volume loses only its own events or,
with audit_required, its own requests.  The member says so in its state.

Each kind of flood has a user of its own, and finds the same free space.  With
LONG=1, all kinds are tried in both modes.
"""
import itertools
import os
import shutil

import claviger
from claviger import wait_until
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, error_of_call
from claviger.server import audit, releases
from claviger.storage import archives, volumes
from claviger.storage.volumes import MIB

TAP = claviger.Tap()
volumes.enter_namespace(TAP)
NO_SHARE = 'claviger: the audit log is nearly full, and this user has used up its share of the remaining space'
# Unavailable, after which a stock client resumes its stream
RESUME = (
    'claviger: the audit is not available, and no request is served without it'
)
FREE_BYTES = 2 * MIB
# a name that makes each event large, so that the floods are short
PADDING = '-' * 900
KEYS = [b'/n/%03d' % i + b'\1' * 400 for i in range(20)]
FLOODS = {
    'puts': ('KV/Put', dict(key=KEYS[0])),
    'leases': ('Lease/LeaseGrant', dict(TTL=600)),
    'empty transactions': (
        'KV/Txn',
        dict(
            success=[dict(request_delete_range=dict(key=key)) for key in KEYS]
        ),
    ),
    'reads': ('KV/Range', dict(key=KEYS[0])),
    'watches': ('Watch/Watch', dict(create_request=dict(key=KEYS[0]))),
    'keepalives': ('Lease/LeaseKeepAlive', dict(ID=1)),
    'status requests': ('Cluster/MemberList', {}),
    'logins': ('Auth/Authenticate', None),
    'statements': (None, None),
}
NUMBERS = itertools.count()


def mount(member):
    """Give the member's audit log a volume of its own."""
    directory = member.dir + '/volume'
    os.mkdir(directory)
    volumes.mount_tmpfs(directory, 32)
    member.audit_path = directory + '/audit'
    member.args += ['--modules=audit_log chain=on file=' + member.audit_path]


def free_bytes(member):
    return shutil.disk_usage(member.dir + '/volume').free


def leave_free(member, nbytes):
    volumes.leave_free(member.dir + '/volume', nbytes)


def wait_nearly_full(member, is_so):
    claviger.wait_for(
        lambda: claviger.metric(member, 'claviger_audit_nearly_full') == is_so,
        "the module's report",
    )


def suppressed():
    return claviger.metric(server, 'claviger_audit_suppressed_total')


def burst(user, token, path, fields):
    """The errors of some requests.  A new connection ends its streams."""
    if path is None:
        session = console.Client(server, user, 'pw')
        return {session.error("GET '/n/'") for _ in range(50)}
    connection = Connection(server.port)
    if fields is None:
        fields = dict(name=user, password='pw')
    calls = [Call(connection, path, token, **fields) for _ in range(50)]
    errors = set(map(error_of_call, calls))
    connection.close()
    return errors


def flood(name, is_required):
    """Continue until the suppressed events would have filled the volume.
    Refused logins are too slow for that."""
    user, before, errors = name + PADDING, suppressed(), set()
    token = server.login(user, 'pw')
    while suppressed() - before < (100 if 'login' in name else 1500):
        try:
            errors |= burst(user, token, *FLOODS[name])
        except console.Refused:
            # a session cannot begin, so go on with another kind
            errors |= burst(user, token, *FLOODS['puts'])
        if free_bytes(server) == 0:
            break
    refusal = RESUME if name in ('watches', 'keepalives') else NO_SHARE
    TAP.equal(
        errors - {'53400'},
        {None, refusal} if is_required else {None},
        '%s: %s' % (name, 'refused at last' if is_required else 'all served'),
    )


def test_floods(names, is_required):
    """Returns the time before the last flood."""
    claviger.reload_settings(server, audit_required=str(is_required).lower())
    for name in FLOODS if claviger.LONG else names:
        # a new shortage, in which all shares begin at 0
        leave_free(server, 16 * MIB)
        wait_nearly_full(server, 0)
        os.rename(server.audit_path, server.audit_path + '.1')
        server.login('root', 'root')
        wait_until(lambda: os.path.exists(server.audit_path))
        os.unlink(server.audit_path + '.1')
        # the first checkpoint of a file without its predecessor does not count
        *_, began = (audit.take_checkpoints(server) for _ in range(3))
        leave_free(server, FREE_BYTES)
        wait_nearly_full(server, 1)
        flood(name, is_required)
        key = '/q/%d' % next(NUMBERS)
        server.put(key, token=server.login('quiet', 'pw'))
        TAP.ok(
            free_bytes(server) > FREE_BYTES // 5
            and server.audit_events(
                user='quiet', keys=[dict(access='write', key=key, role='q')]
            )
            and console.Client(server).value('SELECT state FROM members')
            == 'audit incomplete',
            name + ': another user is served and recorded, and root is told',
            free_bytes(server),
        )
    return began


def test_recovery(began):
    """With audit_required, after the last flood."""
    user = 'statements' + PADDING
    reports = server.audit_events(rpc='Control/Suppressed', user=user)
    TAP.ok(
        reports and reports[0]['permitted'] > 0,
        'the log names the user whose events were suppressed',
    )
    before = suppressed()
    while suppressed() == before:
        burst(user, None, 'Auth/Authenticate', dict(name=user, password='no'))
    TAP.ok(
        wait_until(lambda: NO_SHARE in burst(user, None, *FLOODS['logins']))
        and wait_until(
            lambda: len(server.audit_events(name=user, error=NO_SHARE)) >= 20
        ),
        'wrong guesses do not hide a right password that is refused',
    )
    end = audit.take_checkpoints(server)
    status, text = claviger.tool(
        'clav_audit',
        '-p/other/',
        '--from=' + began,
        '--to',
        end,
        server.audit_path,
    )
    TAP.ok(
        status == 1
        and 'nobody' not in text
        and 'suppressed: ' in text
        and 'events were lost or suppressed' in text,
        'clav_audit does not say "nobody" for the time of a flood',
        text,
    )
    leave_free(server, 16 * MIB)
    wait_nearly_full(server, 0)
    TAP.equal(
        burst(user, server.login(user, 'pw'), *FLOODS['empty transactions']),
        {None},
        'the user is served again when there is space',
    )


def test_states():
    """A member of release 3.0 would take the new states for "no service"."""
    cluster = archives.archiving(3, releases.ARGS, kind=releases.RealIfLong)
    first, second, old = cluster
    for member in cluster:
        mount(member)
    cluster.start()
    for member in first, second:
        member.switch(releases.NEWEST)

    def shows(member, *states):
        return wait_until(
            lambda: member.ask(
                'SELECT state, service FROM members ORDER BY name'
            )
            == [[state, 'full'] for state in states]
        )

    leave_free(first, FREE_BYTES)
    TAP.ok(
        shows(first, 'audit nearly full', 'ready', 'ready'),
        'a member reports a nearly full audit before any event is lost',
    )
    TAP.equal(
        (
            claviger.page(first, '/readyz')[0],
            claviger.metric(first, 'claviger_audit_lost_total'),
        ),
        (200, 0),
        'it stays ready',
    )
    # the member's next report follows its changed state, and shows the restart
    first.restart()
    releases.wait_reports(cluster)
    shows(first, 'audit nearly full', 'ready', 'ready')
    TAP.ok(
        shows(old, 'ready', 'ready', 'ready'),
        'a member of the previous release is not told',
    )
    old.switch(releases.NEWEST)
    releases.wait_reports(cluster)
    first.ask('FINALIZE UPGRADE')
    TAP.ok(
        shows(old, 'audit nearly full', 'ready', 'ready'),
        'with the new format, all members are told',
    )
    cluster.stop()
    os.rename(cluster.archive, cluster.archive + '.away')
    cluster.start()
    TAP.ok(
        shows(second, *['archive failing'] * 3),
        'members whose archive is missing say so',
    )
    os.rename(cluster.archive + '.away', cluster.archive)
    leave_free(first, 16 * MIB)
    TAP.ok(shows(second, *['ready'] * 3), 'the states end with their causes')


server = claviger.Server(claviger.CHEAP_LOGINS, console=True)
mount(server)
console.Client(server.start()).ask(
    "CREATE USER root PASSWORD 'root' IN ROLE root; CREATE ROLE q; CREATE ROLE n;"
    "GRANT READWRITE ON PREFIX '/q/' TO q; GRANT READWRITE ON PREFIX '/n/' TO n;"
    "CREATE USER quiet PASSWORD 'pw' IN ROLE q;"
)
for name in FLOODS:
    server.call('Auth/UserAdd', name=name + PADDING, password='pw')
    for role in 'n', 'clav_console':
        server.call('Auth/UserGrantRole', user=name + PADDING, role=role)
server.call('Auth/AuthEnable')
test_floods(['leases', 'empty transactions', 'logins'], is_required=False)
test_recovery(test_floods(['puts', 'watches', 'statements'], is_required=True))
test_states()
TAP.done()
