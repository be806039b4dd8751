#!/usr/bin/python3
# build: asan
"""Watches end with the right to watch.

While a writer writes all the time, permissions are taken away in every way
there is.  The refused watch must end with etcd's text, and no event may have a
revision after the one at which the right went (the revision in the answer to
the call that took it); the watches of others go on.
"""
import time

import grpc

import claviger
from claviger import pb, protos

TAP = claviger.Tap()
DENIED = (
    'rpc error: code = PermissionDenied desc = etcdserver: permission denied'
)
INVALID = (
    'rpc error: code = Unauthenticated desc = etcdserver: invalid auth token'
)
NOBODY = (
    'rpc error: code = InvalidArgument desc = etcdserver: user name is empty'
)
# of tokens where they are to expire
TTL = int(5 * claviger.SLOW)
T = protos['authpb'].Permission


def start_writer(world, token=None):
    return claviger.Writer(
        world.server,
        key=b'a/k',
        value=b'v',
        token=token,
        client=claviger.Client,
        stop_on_error=True,
    )


class World:
    def __init__(self, server):
        self.server = server
        self.root = claviger.Client(server)
        c = self.root
        for name in ('root', 'r', 'other'):
            c.call('Auth/RoleAdd', name=name)
        c.call('Auth/UserAdd', name='root', password='root')
        c.call('Auth/UserGrantRole', user='root', role='root')
        self.grant('r')
        self.grant('other')
        self.user('bystander', 'other')
        self.enable()

    def call(self, method, request=None, **fields):
        """As root, with a fresh token when the old one is no good."""
        for again in (True, False):
            try:
                return self.root.call('Auth/' + method, request, **fields)
            except grpc.RpcError as error:
                if not again or error.code() != grpc.StatusCode.UNAUTHENTICATED:
                    raise
                self.root = self.log_in('root')

    def enable(self):
        answer = self.root.call('Auth/AuthEnable')
        self.root = self.log_in('root')
        return answer

    def grant(self, role):
        return self.call(
            'RoleGrantPermission',
            name=role,
            perm=T(permType=T.READWRITE, key=b'a/', range_end=b'a0'),
        )

    def user(self, name, role):
        self.call('UserAdd', name=name, password=name)
        self.call('UserGrantRole', user=name, role=role)

    def log_in(self, name, password=None):
        client = claviger.Client(self.server)
        client.token = client.call(
            'Auth/Authenticate', name=name, password=password or name
        ).token
        return client


def is_told(stream):
    """Waits for events: a watch that had no time to tell any before its end
    tells none."""
    return claviger.wait_until(lambda: stream.answers.qsize() > 5, 20)


def drain(stream):
    """All answers up to the first that cancels, and that one."""
    got = []
    end = time.time() + 20 * claviger.SLOW
    while time.time() < end:
        answer = stream.get(1)
        if (
            answer is None
            and stream.is_over.is_set()
            and stream.answers.empty()
        ):
            break
        if answer is None:
            continue
        got.append(answer)
        if answer.canceled:
            break
    return got


def revisions(answers):
    return [e.kv.mod_revision for a in answers for e in a.events]


def trial(world, name, take_away, want, put_back=None):
    """alice watches; take_away() returns the revision at which the permission
    was lost."""
    alice = world.log_in('alice')
    bystander = world.log_in('bystander')
    writer_client = world.log_in('root')
    writer = start_writer(world, writer_client.token)
    streams = [claviger.Stream(alice), claviger.Stream(bystander)]
    for stream in streams:
        created = stream.create(key=b'a/', range_end=b'a0')
        assert created.created and not created.canceled, created
    writer.wait(20)
    TAP.ok(
        all(map(is_told, streams)),
        '%s: both watches receive events before the change' % name,
    )
    gone = take_away()
    writer.wait(30)
    written = [revision for _, revision in writer.end()]
    TAP.equal(
        writer.errors, [], '%s: the background writer gets no error' % name
    )
    got = drain(streams[0])
    told = revisions(got)
    TAP.ok(
        told and max(told) <= gone,
        '%s: the watch gets no event after the change at revision %d'
        % (name, gone),
        'gone %d, told up to %d' % (gone, max(told or [0])),
    )
    TAP.equal(
        told,
        list(range(told[0], told[0] + len(told))) if told else [],
        "%s: the watch's events before the change have no gap" % name,
    )
    if want == INVALID:
        TAP.ok(
            'log in again' in streams[0].ended()[1],
            '%s: the stream is terminated with a request to log in again'
            % name,
        )
        streams[0] = claviger.Stream(alice)
    else:
        TAP.ok(
            got and got[-1].canceled and got[-1].cancel_reason == want,
            '%s: the watch is cancelled with "permission denied"' % name,
            str(got[-1:]),
        )
    refused = streams[0].create(
        key=b'a/', range_end=b'a0', start_revision=told[0] if told else 1
    )
    TAP.ok(
        refused.canceled and refused.watch_id == -1,
        '%s: a new watch on the same keys is refused' % name,
        str(refused),
    )
    if want != INVALID:
        TAP.ok(
            not streams[0].is_over.is_set(),
            '%s: the stream stays open after its watch is cancelled' % name,
        )
    # somebody else is not disturbed
    seen = []
    end = time.time() + 20 * claviger.SLOW
    while (not seen or seen[-1] < written[-1]) and time.time() < end:
        answer = streams[1].get(1)
        if answer is not None and answer.canceled:
            break
        if answer is not None:
            seen += revisions([answer])
    TAP.ok(
        seen
        and seen[-1] >= written[-1]
        and seen == list(range(seen[0], seen[0] + len(seen))),
        "%s: another user's watch continues without a gap" % name,
        str(seen[-3:]),
    )
    for client in (writer_client, alice, bystander):
        client.close()
    for stream in streams:
        stream.close()
    if put_back is not None:
        put_back()


def test_taken_away(world):
    call = world.call
    grant_role = lambda: call(
        'UserGrantRole', pb.AuthUserGrantRoleRequest(user='alice', role='r')
    )
    world.user('alice', 'r')
    trial(
        world,
        'revoke role',
        lambda: call(
            'UserRevokeRole',
            pb.AuthUserRevokeRoleRequest(name='alice', role='r'),
        ).header.revision,
        DENIED,
        grant_role,
    )
    trial(
        world,
        'revoke permission',
        lambda: call(
            'RoleRevokePermission',
            pb.AuthRoleRevokePermissionRequest(
                role='r', key=b'a/', range_end=b'a0'
            ),
        ).header.revision,
        DENIED,
        lambda: world.grant('r'),
    )

    def role_back():
        call('RoleAdd', pb.AuthRoleAddRequest(name='r'))
        world.grant('r')
        grant_role()

    trial(
        world,
        'delete role',
        lambda: call(
            'RoleDelete', pb.AuthRoleDeleteRequest(role='r')
        ).header.revision,
        DENIED,
        role_back,
    )
    trial(
        world,
        'change password',
        lambda: call(
            'UserChangePassword',
            pb.AuthUserChangePasswordRequest(name='alice', password='new'),
        ).header.revision,
        INVALID,
        lambda: call(
            'UserChangePassword',
            pb.AuthUserChangePasswordRequest(name='alice', password='alice'),
        ),
    )
    trial(
        world,
        'delete user',
        lambda: call(
            'UserDelete', pb.AuthUserDeleteRequest(name='alice')
        ).header.revision,
        INVALID,
        lambda: world.user('alice', 'r'),
    )


def test_granted_again_in_between(world):
    """A right that is gone and back at once: whatever is told, nothing is out
    of order or twice."""
    alice = world.log_in('alice')
    writer_client = world.log_in('root')
    writer = start_writer(world, writer_client.token)
    stream = claviger.Stream(alice)
    stream.create(key=b'a/', range_end=b'a0')
    for i in range(20):
        world.call('UserAdd', name='u%d' % i, password='u')
    written = [revision for _, revision in writer.end()]
    TAP.equal(
        writer.errors,
        [],
        'the background writer gets no error while users are added',
    )
    seen = []
    end = time.time() + 20 * claviger.SLOW
    while (not seen or seen[-1] < written[-1]) and time.time() < end:
        answer = stream.get(1)
        if answer is not None:
            seen += revisions([answer])
    TAP.ok(
        seen and seen == list(range(seen[0], written[-1] + 1)),
        'adding other users does not interrupt a watch',
    )
    for client in (alice, writer_client):
        client.close()
    stream.close()


def test_token_expires(world):
    """The idle time of a token limits new requests, not what runs."""
    alice = world.log_in('alice')
    stream, quiet = claviger.Stream(alice), claviger.Stream(alice)
    stream.create(key=b'a/', range_end=b'a0')
    quiet.create(key=b'a/quiet')
    range_answer = lambda: alice.call('KV/Range', key=b'a/k')
    # Each attempt that succeeds renews the token, and the server adds up to an
    # eighth of the TTL.
    error = claviger.wait_until(
        lambda: claviger.error_of(range_answer), step=TTL * 9 / 8 + 0.5
    )
    TAP.equal(
        error,
        (grpc.StatusCode.UNAUTHENTICATED, 'etcdserver: invalid auth token'),
        'a new request is rejected after its token expires',
    )
    refused = stream.create(key=b'a/', range_end=b'a0')
    TAP.ok(
        refused.canceled
        and refused.watch_id == -1
        and refused.cancel_reason == INVALID,
        'a new watch is rejected after its token expires',
        str(refused),
    )
    writer = world.log_in('root')
    put = lambda key: writer.call('KV/Put', key=key, value=b'v').header.revision
    rev = put(b'a/k')
    TAP.equal(
        revisions([stream.get()]),
        [rev],
        'a running watch continues after its token expires',
    )
    # permissions are looked at again, for a token that is no longer there
    world.call('UserAdd', name='somebody', password='s')
    rev = put(b'a/quiet')
    TAP.equal(
        [revisions([s.get()]) for s in (stream, quiet)],
        [[rev], [rev]],
        'a watch with an expired token continues when another user is added',
    )
    world.call('UserChangePassword', name='alice', password='new')
    ends = [s.ended() for s in (stream, quiet)]
    TAP.ok(
        all(end is not None and 'log in again' in end[1] for end in ends),
        'a password change terminates watches whose token has expired',
        str(ends),
    )
    for client in (alice, writer):
        client.close()
    for s in (stream, quiet):
        s.close()


def test_enable(world):
    world.call('AuthDisable')
    client = claviger.Client(world.server)
    writer = start_writer(world)
    stream = claviger.Stream(client)
    created = stream.create(key=b'a/', range_end=b'a0')
    writer.wait(20)
    TAP.ok(
        is_told(stream),
        'an anonymous watch receives events while authentication is off',
    )
    try:
        gone = world.enable().header.revision
        # the writer is refused from now on
        claviger.wait_until(lambda: writer.errors, 20)
    finally:
        writer.end()
    got = drain(stream)
    told = revisions(got)
    TAP.ok(
        created.created
        and got
        and got[-1].canceled
        and got[-1].cancel_reason == NOBODY,
        'AuthEnable cancels an anonymous watch',
        str(got[-1:]),
    )
    TAP.ok(
        told and max(told) <= gone,
        'an anonymous watch gets no event after AuthEnable at revision %d'
        % gone,
        'told up to %d' % max(told or [0]),
    )
    stream.close()
    client.close()


def main():
    server = claviger.Server(claviger.CHEAP_LOGINS).start()
    world = World(server)
    test_taken_away(world)
    test_granted_again_in_between(world)
    test_enable(world)
    world.root.close()
    TAP.equal(server.stop(), 0, 'the server stops cleanly')

    server = claviger.Server(
        args=['--auth-token-ttl', str(TTL)] + claviger.CHEAP_LOGINS
    ).start()
    world = World(server)
    world.user('alice', 'r')
    test_token_expires(world)
    world.root.close()
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
