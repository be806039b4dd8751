#!/usr/bin/python3
# build: release
"""Quota and alarms: reached, told, kept over a crash, cleared; and what goes on
meanwhile."""
import subprocess

import grpc

import claviger
from claviger import error_of, pb
from claviger.auth import access

TAP = claviger.Tap()
NO_SPACE = (
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    'etcdserver: mvcc: database space exceeded',
)
CORRUPT = (grpc.StatusCode.DATA_LOSS, 'etcdserver: corrupt cluster')
QUOTA = 1024 * 1024
A = pb.AlarmRequest


class World:
    def __init__(self):
        self.server = claviger.Server(
            args=['--quota-backend-bytes', str(QUOTA)]
        ).start()
        self.client = claviger.Client(self.server)

    def restart(self):
        self.client.close()
        self.server.kill9()
        self.server.start()
        self.client = claviger.Client(self.server)

    def put(self, key, size=1):
        return self.client.put(key, b'v' * size)

    def delete(self, key, end=b''):
        return self.client.delete(key, range_end=end)

    def txn(self, *ops, failure=()):
        return self.client.call('KV/Txn', success=ops, failure=failure)

    def status(self):
        return self.client.call('Maintenance/Status')

    def alarm(self, action=A.GET, alarm=pb.NONE, member=0):
        answer = self.client.call(
            'Maintenance/Alarm', A(action=action, alarm=alarm, memberID=member)
        )
        return [(a.memberID, a.alarm) for a in answer.alarms]

    def compact_all(self):
        revision = self.status().header.revision
        self.client.call('KV/Compact', revision=revision, physical=True)

    def etcdctl(self, *args):
        done = subprocess.run(
            ['etcdctl', '--endpoints', self.server.endpoint] + list(args),
            env=claviger.etcdctl_environment(),
            timeout=60 * claviger.SLOW,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            universal_newlines=True,
        )
        return done.stdout.strip()


def fill(world):
    """Until the quota says no; returns how it said so."""
    for i in range(100):
        error = error_of(lambda: world.put(b'fill%d' % i, 32 * 1024))
        if error is not None:
            return error
    return None


def test_reached_and_cleared(world):
    member = world.status().header.member_id
    put = pb.RequestOp(request_put=pb.PutRequest(key=b'k', value=b'v'))
    delete = pb.RequestOp(
        request_delete_range=pb.DeleteRangeRequest(key=b'fill1')
    )
    read = pb.RequestOp(request_range=pb.RangeRequest(key=b'fill0'))

    TAP.equal(world.alarm(), [], 'a new server has no alarms')
    TAP.equal(fill(world), NO_SPACE, 'a put beyond the quota is refused')
    TAP.equal(
        world.alarm(),
        [(member, pb.NOSPACE)],
        'exceeding the quota raises the NOSPACE alarm',
    )
    TAP.equal(
        world.alarm(alarm=pb.CORRUPT),
        [],
        'a request for CORRUPT alarms does not list the NOSPACE alarm',
    )
    TAP.equal(
        list(world.status().errors),
        ['memberID:%d alarm:NOSPACE ' % member],
        'Status reports the NOSPACE alarm',
    )
    status = world.status()
    TAP.ok(
        QUOTA / 2 < status.dbSizeInUse <= QUOTA,
        'dbSizeInUse is close to the quota when the alarm is raised',
        status.dbSizeInUse,
    )
    TAP.equal(status.dbSizeQuota, QUOTA, 'Status reports the configured quota')
    size, in_use, quota = [
        claviger.metric(world.server, 'etcd_' + name)
        for name in (
            'mvcc_db_total_size_in_bytes',
            'mvcc_db_total_size_in_use_in_bytes',
            'server_quota_backend_bytes',
        )
    ]
    TAP.equal(
        (size, in_use, quota),
        (status.dbSize, status.dbSizeInUse, status.dbSizeQuota),
        'the size and quota metrics match Status',
    )
    TAP.ok(
        size / quota > 0.95 and in_use / size > 0.5,
        'the alert etcdDatabaseQuotaLowSpace fires, etcdDatabaseHighFragmentationRatio does not',
        (size, in_use, quota),
    )
    TAP.equal(
        error_of(lambda: world.put(b'tiny')),
        NO_SPACE,
        'even a tiny put is refused during the NOSPACE alarm',
    )
    TAP.equal(
        error_of(lambda: world.txn(read, failure=[put])),
        NO_SPACE,
        'a transaction with a put in the branch not taken is refused during the alarm',
    )
    lease = lambda: world.client.call('Lease/LeaseGrant', TTL=60)
    TAP.equal(
        error_of(lease),
        NO_SPACE,
        'LeaseGrant is refused during the NOSPACE alarm',
    )
    TAP.equal(
        len(world.txn(read).responses),
        1,
        'a read-only transaction succeeds during the NOSPACE alarm',
    )
    TAP.ok(
        world.txn(delete).responses[0].response_delete_range.deleted == 1,
        'a transaction that deletes succeeds during the NOSPACE alarm',
    )

    world.restart()
    TAP.equal(
        world.alarm(), [(member, pb.NOSPACE)], 'the alarm survives kill -9'
    )
    TAP.equal(
        error_of(lambda: world.put(b'tiny')),
        NO_SPACE,
        'puts are still refused after the restart with an alarm',
    )

    TAP.equal(
        world.alarm(A.DEACTIVATE, pb.NOSPACE, member + 1),
        [],
        "deactivating another member's alarm clears nothing",
    )
    TAP.equal(
        world.alarm(A.DEACTIVATE, pb.NOSPACE, member),
        [(member, pb.NOSPACE)],
        'deactivating the NOSPACE alarm returns the cleared alarm',
    )
    TAP.equal(
        world.alarm(A.DEACTIVATE, pb.NOSPACE, member),
        [],
        'deactivating the NOSPACE alarm a second time clears nothing',
    )
    TAP.equal(
        fill(world),
        NO_SPACE,
        'puts are refused again if the alarm is cleared without freeing space',
    )

    TAP.ok(
        world.delete(b'fill', b'film').deleted > 10,
        'DeleteRange succeeds during the NOSPACE alarm',
    )
    world.compact_all()
    TAP.ok(
        world.status().dbSizeInUse < QUOTA / 10,
        'a compaction frees the space of the deleted keys',
        world.status().dbSizeInUse,
    )
    TAP.equal(
        error_of(lambda: world.put(b'tiny')),
        NO_SPACE,
        'the NOSPACE alarm stays active after space has been freed',
    )
    TAP.equal(
        world.etcdctl('alarm', 'list'),
        'memberID:%d alarm:NOSPACE' % member,
        'etcdctl alarm list shows the NOSPACE alarm',
    )
    TAP.equal(
        world.etcdctl('alarm', 'disarm'),
        'memberID:%d alarm:NOSPACE' % member,
        'etcdctl alarm disarm prints the cleared alarm',
    )
    TAP.equal(
        world.etcdctl('alarm', 'list'),
        '',
        'etcdctl alarm list is empty after disarm',
    )
    TAP.ok(
        world.put(b'tiny', 1000).header.revision > 1,
        'puts succeed again after the alarm is disarmed',
    )
    world.restart()
    TAP.equal(
        world.alarm(), [], 'a disarmed alarm does not return after a crash'
    )


def test_corrupt(world):
    TAP.equal(
        world.alarm(A.ACTIVATE, pb.CORRUPT, 7),
        [(7, pb.CORRUPT)],
        'the CORRUPT alarm can be activated manually',
    )
    TAP.equal(
        world.alarm(A.ACTIVATE, pb.CORRUPT, 7),
        [(7, pb.CORRUPT)],
        'activating the CORRUPT alarm again returns the same response',
    )
    TAP.equal(
        error_of(lambda: world.put(b'a')),
        CORRUPT,
        'a put is refused during the CORRUPT alarm',
    )
    TAP.equal(
        error_of(lambda: world.delete(b'a')),
        CORRUPT,
        'a delete is refused during the CORRUPT alarm',
    )
    TAP.equal(
        error_of(world.compact_all),
        CORRUPT,
        'a compaction is refused during the CORRUPT alarm',
    )
    TAP.equal(
        list(world.status().errors),
        ['memberID:7 alarm:CORRUPT '],
        'Status reports the CORRUPT alarm',
    )
    world.restart()
    TAP.equal(
        error_of(lambda: world.put(b'a')),
        CORRUPT,
        'the CORRUPT alarm still blocks puts after a crash',
    )
    TAP.equal(
        world.alarm(A.ACTIVATE, pb.NONE),
        [],
        'activating the alarm type NONE raises no alarm',
    )
    TAP.equal(
        world.alarm(A.ACTIVATE, 99, 1),
        [],
        'activating an unknown alarm type raises no alarm',
    )
    TAP.equal(
        world.alarm(A.DEACTIVATE, pb.CORRUPT, 7),
        [(7, pb.CORRUPT)],
        'the CORRUPT alarm can be deactivated',
    )
    TAP.equal(
        error_of(lambda: world.put(b'a')),
        None,
        'puts succeed again after the CORRUPT alarm is cleared',
    )


def test_refused_raises_none():
    """A user who may not write cannot stop those who may."""
    world = World()
    access.set_up_auth(world.server)
    large = lambda: world.put(b'z', QUOTA + QUOTA // 20 + 1000)
    answers = [error_of(large)]
    for name in ('alice', 'root'):
        world.client.token = claviger.token_of(world.server, name, name)
        answers += [error_of(large), len(world.alarm())]
    TAP.equal(
        answers,
        [
            (
                grpc.StatusCode.INVALID_ARGUMENT,
                'etcdserver: user name is empty',
            ),
            (
                grpc.StatusCode.PERMISSION_DENIED,
                'etcdserver: permission denied',
            ),
            0,
            NO_SPACE,
            1,
        ],
        "a put beyond the quota and root's reserve raises the alarm only if it is permitted",
    )
    TAP.equal(world.server.stop(), 0, 'the server shuts down cleanly')


def main():
    world = World()
    test_reached_and_cleared(world)
    test_corrupt(world)
    TAP.equal(world.server.stop(), 0, 'the server shuts down cleanly')
    test_refused_raises_none()
    TAP.done()


main()
