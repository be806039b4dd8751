#!/usr/bin/python3
# check-long: run LONG=1
"""A low quota, a failing audit or module, a full server log or missing keys on
one member do not stop the others.

check-long also stops a raft worker, which takes 10 s to notice.
"""
import contextlib
import http.client
import os
import signal
import socket

import claviger
from claviger import ROOT_PASSWORD, Cluster
from claviger.auth.access import outcome, reads, writes
from claviger.server import reporters
from claviger.storage import encryption, volumes

TAP = claviger.Tap()
ABAC = '# no rules'
LOW_QUOTA = '--quota-backend-bytes=1000000'


def status_of(member, page):
    return claviger.page(member, page)[0]


def wait(condition):
    return claviger.wait_until(condition, step=0.05)


def speaks_grpc(member):
    with socket.create_connection(
        ('127.0.0.1', member.port), 60 * claviger.SLOW
    ) as connection:
        connection.sendall(b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
        return connection.recv(1) != b''


def put_by_json(member):
    """The HTTP status.  HTTP/1 is served even while gRPC is refused."""
    with contextlib.closing(
        http.client.HTTPConnection(member.endpoint, timeout=60 * claviger.SLOW)
    ) as connection:
        connection.request(
            'POST',
            '/v3/kv/put',
            '{"key":"aw=="}',
            {'Authorization': member.cluster.token},
        )
        return connection.getresponse().status


def sends_clients_away(member, reason):
    return wait(
        lambda: reason in claviger.page(member, '/readyz')[1]
        and not speaks_grpc(member)
    )


def serves(member):
    return wait(
        lambda: status_of(member, '/readyz') == 200
        and writes([member], member.cluster.token) == [None]
    )


def test_quota(cluster, low):
    for number in range(2):
        cluster.others(low)[0].put('k/%d' % number, 'x' * 600000)
    low.get('k')
    TAP.equal(
        [
            outcome(lambda: member.put('k', ''))
            for member in [low] + cluster.others(low)
        ],
        [None] * 3,
        'one member with a low quota neither refuses writes nor raises NOSPACE',
    )
    volumes.disarm(low)

    second = cluster.others(low)[0]
    second.args += [LOW_QUOTA]
    second.restart()
    TAP.ok(
        wait(lambda: outcome(lambda: low.put('k', '')) and volumes.alarms(low)),
        'a quota that a majority of the members have raises NOSPACE',
    )
    TAP.like(
        lambda: reporters.status(low),
        r'^3 of 3 voting members serve clients \(3 only in part\)',
        'members serve in part under NOSPACE',
    )
    volumes.free_space(low)
    volumes.disarm(low)


def require_audit(member, value):
    encryption.write(member.dir + '/conf', 'audit_required = %s;' % value)


def break_audit(member):
    os.rename(member.dir + '/audit', member.dir + '/gone')
    member.cluster.wait(
        lambda: outcome(lambda: member.put('k', '')), 'a failure of the audit'
    )


def repair_audit(member):
    os.rename(member.dir + '/gone', member.dir + '/audit')


def test_audit(cluster):
    first, (second, third) = cluster.leader(), cluster.followers()
    TAP.like(
        lambda: reporters.status(first),
        '^3 of 3 voting members serve clients, and 1 may fail\n.*, ready, ',
        'clav_ctl status leads with the number of members that may fail',
    )
    break_audit(first)
    TAP.equal(
        writes([second, third], cluster.token),
        [None] * 2,
        "followers accept writes while the leader's audit fails",
    )
    TAP.ok(
        sends_clients_away(first, 'audit'),
        'the only member whose required audit fails is not ready and refuses gRPC',
    )
    TAP.ok(
        wait(lambda: outcome(lambda: first.get('k'))),
        'the only member whose required audit fails ends open gRPC connections',
    )
    TAP.equal(
        status_of(first, '/livez'),
        200,
        'a member whose required audit fails is live',
    )
    TAP.like(
        lambda: reporters.status(first),
        '^2 of 3 voting members serve clients, and no more may fail\n.*, audit failing, .*\n'
        'not serving: the audit is not available\nsee runbooks.md#',
        'clav_ctl status gives the reason and the runbook',
    )
    TAP.ok(
        wait(
            lambda: reporters.row(first, third)
            == ['audit failing', 'none', '0']
        ),
        "another member's table shows that the member does not serve",
    )
    break_audit(second)
    TAP.like(
        lambda: reporters.status(third),
        '^1 of 3 voting members serves clients, and no more may fail',
        'a second failing audit lowers the number of members that serve',
    )
    TAP.ok(
        wait(
            lambda: [status_of(member, '/readyz') for member in cluster]
            == [200] * 3
        ),
        'all members are ready while the audit of a majority fails',
    )
    TAP.ok(
        wait(lambda: reads(cluster, cluster.token) == [None] * 3),
        'all members serve reads that are not audited while the audit of a majority fails',
    )
    repair_audit(second)
    TAP.ok(
        sends_clients_away(first, 'audit'),
        'a member refuses gRPC again once only its own audit fails',
    )
    repair_audit(first)
    TAP.ok(
        serves(first),
        'a member returns without a request from a client when its audit works again',
    )


def test_audit_everywhere(cluster):
    """The repair that doc/runbooks.md describes."""
    for member in cluster:
        break_audit(member)
    for member in cluster:
        require_audit(member, 'false')
        claviger.reload(member)
    TAP.ok(
        all(map(serves, cluster)),
        'a cluster whose audit fails everywhere serves after a reload without audit_required',
    )
    TAP.like(
        cluster[0].log_text,
        'audit_required.*(false|off)',
        'the server log records that the audit is no longer required',
    )
    for member in cluster:
        repair_audit(member)
        require_audit(member, 'true')
        claviger.reload(member)
    TAP.ok(
        all(map(serves, cluster)),
        'the cluster serves when the repaired audit is required again',
    )


def test_module(cluster):
    member = cluster.followers()[0]
    authenticator = claviger.auxiliary(member, 'authentica')
    os.rename(member.dir + '/abac', member.dir + '/gone')
    with open(
        '/proc/%d/task/%d/children' % (authenticator, authenticator)
    ) as modules:
        for pid in modules.read().split():
            os.kill(int(pid), signal.SIGKILL)
    failed_starts = lambda: member.log_text().count('abac no longer accepts')
    cluster.wait(failed_starts, 'a failed start')
    before = failed_starts()
    statuses = [put_by_json(member) for _ in range(20)]
    TAP.ok(
        statuses == [503] * 20 and failed_starts() - before < 20,
        'requests fail without waiting for the next start of a module that cannot start',
        (statuses, failed_starts() - before),
    )
    TAP.ok(
        sends_clients_away(member, 'module'),
        'the only member whose policy module cannot start is not ready and refuses gRPC',
    )
    TAP.equal(
        writes(cluster.others(member), cluster.token),
        [None] * 2,
        "the others serve while a member's module cannot start",
    )
    os.rename(member.dir + '/gone', member.dir + '/abac')
    TAP.ok(serves(member), 'a member returns when its module starts again')


def test_stopped_worker(cluster):
    member = cluster.followers()[0]
    worker = claviger.raft_worker(member)
    os.kill(worker, signal.SIGSTOP)
    TAP.ok(
        wait(lambda: not speaks_grpc(member)),
        'a member whose raft worker is stopped refuses gRPC',
    )
    os.kill(worker, signal.SIGCONT)
    TAP.ok(serves(member), 'a member returns when its raft worker continues')


def test_keys(cluster):
    member = cluster.leader()
    others = cluster.others(member)
    os.rename(member.dir + '/keys', member.dir + '/lost')
    TAP.ok(
        claviger.try_reload(member)[0] != 0,
        'a reload without the key files is rejected',
    )
    TAP.like(
        lambda: reporters.status(member),
        'warning: the master key is missing',
        'clav_ctl status warns of a missing master key',
    )
    TAP.equal(
        writes(cluster, member.login('root', ROOT_PASSWORD)),
        [None] * 3,
        'a member continues to use the keys that it has loaded when their files are missing',
    )
    os.kill(claviger.auxiliary(member, 'authentica'), signal.SIGKILL)
    TAP.equal(
        writes(others, cluster.token),
        [None] * 2,
        "the others serve when the leader's authenticator restarts without keys",
    )
    TAP.ok(
        sends_clients_away(member, 'authenticator'),
        'a member whose authenticator cannot start is not ready and refuses gRPC',
    )
    TAP.like(
        reporters.status(member),
        '(?s)not serving: .*warning: the master key is missing',
        'clav_ctl status still warns of the master key when the member has a graver fault',
    )
    TAP.ok(
        wait(lambda: others[0].status().leader not in (0, member.id)),
        'a leader whose authenticator cannot start transfers leadership',
    )
    member.stop()
    TAP.like(
        claviger.start_error(member),
        'keys/',
        'a member does not start without its key files',
    )
    TAP.equal(
        writes(others, cluster.token),
        [None] * 2,
        'the others serve while a member cannot start',
    )
    os.rename(member.dir + '/lost', member.dir + '/keys')
    TAP.equal(
        writes([member.start()], cluster.token),
        [None],
        'a member returns when it has its key files again',
    )


def main():
    cluster = Cluster(3, console=True)
    for member in cluster:
        for name in 'audit', 'keys':
            os.mkdir(os.path.join(member.dir, name), 0o700)
        for name, text in ('jwt', 'k' * 32), (
            'master',
            encryption.master_key(),
        ):
            encryption.write(member.dir + '/keys/' + name, text)
            os.chmod(member.dir + '/keys/' + name, 0o600)
        encryption.write(member.dir + '/abac', ABAC)
        require_audit(member, 'true')
        member.args += [
            '--config-file=%s/conf' % member.dir,
            '--modules=audit_log file=%s/audit/log only=writes; abac file=%s/abac'
            % (member.dir, member.dir),
            '--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=%s/keys/jwt'
            % member.dir,
            '--encryption-key-file=%s/keys/master' % member.dir,
            '--log-outputs=stderr,/dev/full',
        ]
    cluster[0].args += [LOW_QUOTA]
    cluster.start().enable_auth()
    TAP.equal(
        writes(cluster, cluster.token),
        [None] * 3,
        'members serve while a file of the server log has no space',
    )
    test_quota(cluster, cluster[0])
    test_audit(cluster)
    test_audit_everywhere(cluster)
    test_module(cluster)
    test_keys(cluster)
    if claviger.LONG:
        test_stopped_worker(cluster)
    cluster.kill9()
    TAP.done()


main()
