"""For tests of logins and permissions: users, the outcomes of their requests,
and members that lag behind."""

import concurrent.futures
import contextlib
import email.utils
import hashlib
import re
import string
import time
import urllib.request

import grpc

import claviger
from claviger.client import console

BAD_TOKEN = 'invalid auth token'
BAD_LOGIN = 'authentication failed, invalid user ID or password'
DENIED = 'permission denied'
NO_USER = 'user name is empty'
NO_LEADER = 'no leader'
# what error_of() returns for a token that is not valid
UNAUTHENTICATED = (grpc.StatusCode.UNAUTHENTICATED, 'etcdserver: ' + BAD_TOKEN)
# For the first call on a new channel: gRPC connects again if its first attempt
# fails.
PATIENT = dict(wait_for_ready=True, timeout=60 * claviger.SLOW)


class Refusal(Exception):
    pass


def has_clock(member, seconds):
    """Is the time that the member goes by so far ahead, give or take two
    seconds?"""
    before = time.time()
    with urllib.request.urlopen(
        member.url + '/version', timeout=60 * claviger.SLOW
    ) as response:
        shown = email.utils.parsedate_to_datetime(
            response.headers['Date']
        ).timestamp()
    return before - 3 <= shown - seconds <= time.time() + 2


def wait_clock(member, seconds):
    member.cluster.wait(
        lambda: has_clock(member, seconds), 'the clock of ' + member.name
    )


def set_clocks(members, seconds):
    """Set the clocks of a majority.  Each member follows its own clock only
    when it has read the others'."""
    for member in members:
        member.set_clock(seconds)
    for member in members:
        if member.is_running():
            wait_clock(member, seconds)


def clock_offsets(member):
    """By how many seconds each clock that the member has read is ahead of its
    own."""
    text = claviger.page(member, '/metrics')[1]
    return [
        float(offset)
        for offset in re.findall(
            r'^claviger_peer_clock_offset_seconds\S* (\S+)$', text, re.M
        )
    ]


def reset_clocks(members):
    """Correct the clocks of a whole running cluster, and wait until each member
    has read all the others again.

    Until then, an old reading and the next clock that is set could form a wrong
    majority.
    """

    def agrees(member):
        offsets = clock_offsets(member)
        return len(offsets) == len(members) - 1 and all(
            abs(offset) < 1 for offset in offsets
        )

    set_clocks(members, 0)
    members.wait(
        lambda: all(map(agrees, members)), 'new readings of the clocks'
    )


def replace_from_snapshot(members):
    """Kill a cluster without authentication, and start one member from its
    snapshot.  Returns (member, snapshot file)."""
    path = members[0].save(None)
    members.kill9()
    return claviger.Cluster(1, console=True)[0].restore(path).start(), path


def fingerprint(token):
    return hashlib.sha256(token.split('.')[0].encode()).hexdigest()


def outcome(request):
    """None, or the text of the error without its prefixes."""
    try:
        request()
        return None
    except grpc.RpcError as error:
        text = error.details()
    except (console.Refused, Refusal) as error:
        text = str(error).splitlines()[0]
    return text.rsplit(': ', 1)[-1].strip()


def reads(members, token, **more):
    return [
        outcome(lambda: member.get('k', token=token, **more))
        for member in members
    ]


def writes(members, token, key='k'):
    return [
        outcome(lambda: member.put(key, 'v', token=token)) for member in members
    ]


def told(stream):
    """The value of a watch's next event, or the reason for its end without
    prefixes."""
    claviger.wait_until(
        lambda: stream.is_over.is_set() or not stream.answers.empty()
    )
    if stream.answers.empty():
        return stream.error and stream.error.details().rsplit(': ', 1)[-1]
    answer = stream.get()
    if answer.canceled:
        return answer.cancel_reason.rsplit(': ', 1)[-1]
    return answer.events[0].kv.value.decode() if answer.events else told(stream)


def revoke_token(member, token):
    member.console().ask("REVOKE TOKEN '%s'" % fingerprint(token))


def open_watch(member, token, key='k'):
    """A Stream that watches the key.  Raises an error that outcome()
    understands if the watch is refused."""
    stream = claviger.Stream(claviger.Client(member, token=token or None))
    stream.send(create_request=claviger.pb.WatchCreateRequest(key=key.encode()))
    claviger.wait_until(
        lambda: stream.is_over.is_set() or not stream.answers.empty(), 60
    )
    if stream.error:
        raise stream.error
    reason = stream.get().cancel_reason
    if reason:
        stream.close()
        raise Refusal(reason)
    return stream


def renew(member, token, lease):
    """Send one keepalive on a new connection.  Raises an error that outcome()
    understands if it is refused."""
    client = claviger.Client(member, token=token or None)
    (response,) = client.stub('Lease/LeaseKeepAlive')(
        iter([claviger.pb.LeaseKeepAliveRequest(ID=lease)]),
        metadata=client.metadata(),
        **PATIENT,
    )
    if response.TTL <= 0:
        raise Refusal('no such lease')


@contextlib.contextmanager
def lagging(member):
    """The member applies nothing until the block calls ask(requests), which
    returns their outcomes by name.

    The member needs the options console and points=[HOLD].
    """
    member.get('k')
    held = member.points.arm(*claviger.HOLD)

    def ask(requests):
        observer = next(
            other for other in member.cluster.running() if other is not member
        ).console()
        with (
            contextlib.closing(observer),
            concurrent.futures.ThreadPoolExecutor(len(requests)) as pool,
        ):
            futures = {
                name: pool.submit(outcome, request)
                for name, request in requests.items()
            }

            def have_arrived():
                """Is each request either answered or waiting in the server?"""
                nanswered = sum(future.done() for future in futures.values())
                rows = observer.ask(
                    "SELECT streams FROM sessions WHERE member = '%s' AND wait <> 'client'"
                    % member
                )
                return nanswered + sum(
                    max(int(streams), 1) for streams, in rows
                ) >= len(requests)

            member.cluster.wait(have_arrived, 'the requests')
            member.points.disarm(held)
        return {name: future.result() for name, future in futures.items()}

    try:
        yield ask
    finally:
        member.points.disarm(held)


def identity_map(*reserved):
    """The map "same" for a module's rule.  It changes no name, and permits
    these predefined roles."""
    return 'same /^(.*)$ \\1\nsame group:/^(.*)$ +\\1\n' + ''.join(
        'same group:%s +%s\n' % (role, role) for role in reserved
    )


def made_up_token(index):
    """A well-formed simple token that no server has issued
    (src/include/authn/token_simple.h)."""
    alphabet = string.ascii_uppercase + string.ascii_lowercase + string.digits
    secret = 'A' * 19
    checksum = ''.join(
        alphabet[byte % len(alphabet)]
        for byte in hashlib.sha256(secret.encode()).digest()[:3]
    )
    return '%s%s.i%d' % (secret, checksum, index)


def set_up_auth(server):
    """root, and alice who may write [a, b) and nothing else."""
    client = claviger.Client(server)
    for name in ('root', 'alice'):
        client.call('Auth/UserAdd', name=name, password=name)
    for name in ('root', 'r'):
        client.call('Auth/RoleAdd', name=name)
    client.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=claviger.authpb.Permission(permType=2, key=b'a', range_end=b'b'),
    )
    client.call('Auth/UserGrantRole', user='root', role='root')
    client.call('Auth/UserGrantRole', user='alice', role='r')
    client.call('Auth/AuthEnable')
    client.close()


def token_works(server, token, key=b'a'):
    """Does the token permit a connection of its own to read the key?"""
    client = claviger.Client(server, token=token)
    try:
        return claviger.error_of(lambda: client.range(key)) is None
    finally:
        client.close()


def auth_state(client):
    """All that can be seen of users, roles and permissions."""
    users = client.call('Auth/UserList').users
    roles = client.call('Auth/RoleList').roles
    status = client.call('Auth/AuthStatus')
    return {
        'users': {
            u: list(client.call('Auth/UserGet', name=u).roles) for u in users
        },
        'roles': {
            r: [
                p.SerializeToString()
                for p in client.call('Auth/RoleGet', role=r).perm
            ]
            for r in roles
        },
        'revision': status.authRevision,
        'enabled': status.enabled,
    }
