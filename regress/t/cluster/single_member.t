#!/usr/bin/python3
"""Members, MoveLeader and Downgrade: what one node answers, beside Debian's
etcd where both must say the same."""

import grpc

import claviger
from claviger import pb
from claviger.server.etcd import Etcd

TAP = claviger.Tap()
S = grpc.StatusCode
NOT_ENOUGH = (
    S.UNKNOWN,
    'etcdserver: re-configuration failed due to not enough started members',
)
OTHER = 'http://127.0.0.1:1'


class Side:
    def __init__(self, client, peer):
        self.client, self.peer = client, peer
        self.own_id = self.members()[0].ID

    def members(self):
        return self.client.call('Cluster/MemberList').members

    def outcome(self, method, request):
        """Error, or the members it answers without what differs from side to
        side."""
        try:
            answer = self.client.call(method, request)
        except grpc.RpcError as error:
            return (error.code(), error.details())
        members = getattr(answer, 'members', [])
        return [
            (
                m.ID == self.own_id,
                m.name,
                [u == self.peer for u in m.peerURLs],
                m.isLearner,
            )
            for m in members
        ]


def requests(side):
    """What is sent to both; each answer must be the same."""
    me, peer = side.own_id, side.peer
    add = lambda **f: ('Cluster/MemberAdd', pb.MemberAddRequest(**f))
    remove = lambda i: ('Cluster/MemberRemove', pb.MemberRemoveRequest(ID=i))
    update = lambda i, *u: (
        'Cluster/MemberUpdate',
        pb.MemberUpdateRequest(ID=i, peerURLs=u),
    )
    promote = lambda i: ('Cluster/MemberPromote', pb.MemberPromoteRequest(ID=i))
    move = lambda i: (
        'Maintenance/MoveLeader',
        pb.MoveLeaderRequest(targetID=i),
    )
    yield 'MemberList', ('Cluster/MemberList', pb.MemberListRequest())
    yield 'linearizable MemberList', (
        'Cluster/MemberList',
        pb.MemberListRequest(linearizable=True),
    )
    yield 'MemberAdd without URLs', add()
    for url in (
        'foo',
        'http://1.2.3.4',
        'ftp://1.2.3.4:1',
        'http://1.2.3.4:1/x',
        'http://1:2:3',
    ):
        yield 'MemberAdd with the invalid URL %s' % url, add(peerURLs=[url])
    yield 'MemberAdd with a URL that is in use', add(peerURLs=[OTHER, peer])
    yield 'MemberAdd of a learner whose URL is in use', add(
        peerURLs=[peer], isLearner=True
    )
    yield 'MemberRemove of an unknown member', remove(1)
    yield 'MemberRemove of the only member', remove(me)
    yield 'MemberUpdate of an unknown member', update(1, OTHER)
    yield 'MemberUpdate of an unknown member with an invalid URL', update(
        1, 'x'
    )
    yield 'MemberUpdate to the current URL', update(me, peer)
    yield 'MemberPromote of an unknown member', promote(1)
    yield 'MemberPromote of a voter', promote(me)
    yield 'MoveLeader to an unknown member', move(1)
    yield 'MoveLeader to member ID 0', move(0)
    yield 'MoveLeader to the current leader', move(me)


def test_same(ours, etcd):
    for (name, request), (_, same) in zip(requests(ours), requests(etcd)):
        TAP.equal(
            ours.outcome(*request),
            etcd.outcome(*same),
            name + ' has the same result as in etcd',
        )
    TAP.equal(
        ours.outcome(
            'Cluster/MemberRemove', pb.MemberRemoveRequest(ID=ours.own_id)
        ),
        NOT_ENOUGH,
        'the only member cannot be removed',
    )


def test_own(ours):
    """etcd stores any text as a URL.  cluster/membership.t has the changes with
    more members."""
    update = lambda url: ours.outcome(
        'Cluster/MemberUpdate',
        pb.MemberUpdateRequest(ID=ours.own_id, peerURLs=[url]),
    )
    for url in ('bad', OTHER + ',' + ours.peer):
        TAP.equal(
            update(url),
            (S.INVALID_ARGUMENT, 'etcdserver: given member URLs are invalid'),
            'MemberUpdate rejects the invalid URL ' + url,
        )
    for url in (OTHER, ours.peer):
        update(url)
        TAP.equal(
            list(ours.members()[0].peerURLs),
            [url],
            'MemberUpdate changes the peer URL to ' + url,
        )
    TAP.equal(
        len(ours.members()),
        1,
        'the cluster still has one member after the updates',
    )
    ours.client.put(b'k')
    TAP.ok(True, 'the member accepts writes after the updates')


def test_downgrade(ours):
    D = pb.DowngradeRequest
    ask = lambda action, version='': ours.outcome(
        'Maintenance/Downgrade', D(action=action, version=version)
    )
    form = (
        S.INVALID_ARGUMENT,
        'etcdserver: wrong downgrade target version format',
    )
    target = (
        S.INVALID_ARGUMENT,
        'etcdserver: invalid downgrade target version',
    )
    for version in ('', 'x', '3', '3.', '3.4.', '3.4.x', '3.4.0.1', '-3.4'):
        TAP.equal(
            ask(D.VALIDATE, version),
            form,
            'Downgrade rejects %r as a malformed version' % version,
        )
    for version in ('3.4', '3.4.0', '3.5.0', '2.0.0-rc.1'):
        TAP.equal(
            ask(D.VALIDATE, version),
            target,
            'Downgrade rejects %r as an invalid target version' % version,
        )
    TAP.equal(ask(D.ENABLE, '3.4.0'), target, 'a downgrade cannot be enabled')
    TAP.equal(
        ask(D.CANCEL),
        (S.FAILED_PRECONDITION, 'etcdserver: no inflight downgrade job'),
        'cancelling a downgrade fails because none is in progress',
    )
    TAP.equal(
        ask(9),
        (S.UNKNOWN, 'etcdserver: unknown method'),
        'Downgrade rejects an unknown action',
    )


def etcdctl(server, *args):
    return server.etcdctl(*args)


def test_etcdctl(server, ours):
    code, text = etcdctl(server, 'member', 'list')
    TAP.ok(
        code == 0
        and '%x, started, default, %s' % (ours.own_id, ours.peer) in text,
        'etcdctl member list shows the member',
        text,
    )
    code, text = etcdctl(server, 'move-leader', '%x' % ours.own_id)
    TAP.ok(
        code == 0 and 'Leadership transferred' in text,
        'etcdctl move-leader to the current leader succeeds',
        text,
    )
    code, text = etcdctl(server, 'endpoint', 'status')
    TAP.ok(
        code == 0 and '%x' % ours.own_id in text,
        'etcdctl endpoint status shows the member ID',
        text,
    )


def main():
    server = claviger.Server().start()
    # the comparison needs the same name on both sides, and the peer URLs
    peer = 'http://127.0.0.1:%d' % claviger.free_port()
    etcd = Etcd(
        [
            '--name=default',
            '--listen-peer-urls=' + peer,
            '--initial-advertise-peer-urls=' + peer,
            '--initial-cluster=default=' + peer,
        ]
    ).start()
    etcd.put(b'up')
    ours = Side(claviger.Client(server), 'http://localhost:2380')
    test_same(ours, Side(claviger.Client(etcd), peer))
    test_own(ours)
    test_downgrade(ours)
    test_etcdctl(server, ours)
    etcd.kill9()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
