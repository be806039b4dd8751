#!/usr/bin/python3
"""Backends find tokens in shared memory: reads on new connections go on while
the authenticator is stopped, and each way in which a token ends takes effect
meanwhile.

Values are not encrypted here, because only the authenticator has their keys.

A token that a backend does not find waits for the stopped authenticator.  So
"is not served" means that the backend responds to a later request first; the
same token is refused once the authenticator runs again.
"""
import base64
import contextlib
import hashlib
import hmac
import json
import os
import signal
import time

import grpc

import claviger
from claviger import (
    Cluster,
    Stream,
    error_of,
    metric,
    pb,
    reload,
    token_of,
    wait_until,
    write,
)
from claviger.auth import access
from claviger.auth.access import UNAUTHENTICATED, fingerprint
from claviger.auth.certs import openssl
from claviger.auth.jwts import url64 as b64
from claviger.client import console
from claviger.client.rawgrpc import Call, Connection, Failed, catch_up

TAP = claviger.Tap()
os.environ['CLAVIGER_MEMORY_ENCRYPTION'] = 'false'
SHORT = 0.3  # the deadline of a write that must wait
KEY_FILE = claviger.path('key')
KEY, OTHER_KEY = 'k' * 32, 'o' * 32
JWT = ['--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=' + KEY_FILE]
RULES = 'local all password\nhost +barred all reject\n%shost all all password\n'
VERIFICATIONS = 'claviger_jwt_verifications_total'


def authenticator(server):
    return wait_until(lambda: claviger.auxiliary(server, 'authentica'))


@contextlib.contextmanager
def stopped(server):
    pid = authenticator(server)
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: claviger.is_stopped(pid))
    try:
        yield pid
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def on_new_connection(server, token, request):
    client = claviger.Client(server, token=token)
    try:
        return error_of(lambda: request(client))
    finally:
        client.close()


def read(server, token, timeout=60, **more):
    return on_new_connection(
        server,
        token,
        lambda client: client.range(b'a', timeout=timeout, **more),
    )


def is_served(server, token, serializable=False):
    """Does a read on a new connection succeed before a later request that needs
    no authenticator?"""
    with contextlib.closing(Connection(server.port)) as connection:
        call = Call(
            connection,
            'KV/Range',
            token,
            key=b'a',
            serializable=serializable,
        )
        if server.cluster is not None and not serializable:
            # a follower asks the leader before it serves a read, and also
            # before it refuses one
            with contextlib.suppress(Failed):
                Call(connection, 'KV/Range', key=b'a').next()
        catch_up(connection)
        return bool(call.data)


def wait_past(moment):
    """For a timer of the server whose expiry has no effect that could be
    polled."""
    assert wait_until(lambda: time.monotonic() > moment)


def txn(client, operation, timeout=60):
    return client.call('KV/Txn', success=[operation], timeout=timeout)


def sign(claims, seconds=3600, key=KEY):
    claims = dict(claims, jti='', exp=int(time.time() + seconds))
    text = b64(b'{"alg":"HS256"}') + '.' + b64(json.dumps(claims).encode())
    return (
        text
        + '.'
        + b64(hmac.new(key.encode(), text.encode(), hashlib.sha256).digest())
    )


def make_key(name):
    path = claviger.path(name)
    write(path, openssl('genpkey', '-algorithm', 'ED25519').decode())
    return path


def start(*args, env=None):
    """The server, and a connection of root that has its session authorization."""
    server = claviger.Server(
        args=list(args) + claviger.CHEAP_LOGINS, env=env, console=True, clock=0
    )
    server.rules = os.path.join(server.dir, 'rules')
    write(server.rules, RULES % '')
    server.args += ['--hba-file=' + server.rules]
    access.set_up_auth(server.start())
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    root.call('Auth/RoleAdd', name='barred')
    return server, root


def add_user(server, root, name):
    root.call('Auth/UserAdd', name=name, password=name)
    root.call('Auth/UserGrantRole', user=name, role='r')
    return token_of(server, name, name)


def watch(server, token):
    stream = Stream(claviger.Client(server, token=token))
    created = stream.create(key=b'a')
    assert created and not created.canceled, (created, stream.error)
    return stream


def has_ended(stream):
    return wait_until(
        lambda: stream.is_over.is_set()
        or (not stream.answers.empty() and stream.get().canceled),
        20,
    )


def crowded_watch(server, user):
    """A watch on a connection that has presented many tokens since."""
    client = claviger.Client(server, token=token_of(server, user, user))
    stream = Stream(client)
    assert not stream.create(key=b'a').canceled
    client.put(b'a', b'')
    for token in {token_of(server, user, user) for _ in range(40)}:
        client.with_token(token).put(b'a', b'')
    return stream


def goes_on(stream, root):
    revision = root.put(b'a', b'').header.revision
    return wait_until(
        lambda: not stream.answers.empty()
        and any(
            event.kv.mod_revision == revision for event in stream.get().events
        ),
        20,
    )


def check_reads(kind, server, root):
    token = add_user(server, root, 'reader')
    alice = claviger.Client(server, token=token)
    hits = metric(server, 'claviger_token_cache_hits_total')
    with stopped(server):
        TAP.equal(
            error_of(lambda: alice.range(b'a')),
            None,
            kind
            + ': a Range on a new connection is served while the authenticator is stopped',
        )
        TAP.equal(
            on_new_connection(
                server,
                token,
                lambda c: txn(
                    c, pb.RequestOp(request_range=pb.RangeRequest(key=b'a'))
                ),
            ),
            None,
            kind
            + ': a read-only Txn is served while the authenticator is stopped',
        )
        stream = watch(server, token)
        root.put(b'a', b'event')
        TAP.equal(
            stream.get().events[0].kv.value,
            b'event',
            kind
            + ': a new watch gets events while the authenticator is stopped',
        )
        TAP.equal(
            metric(server, 'claviger_token_cache_hits_total') - hits,
            3,
            kind + ': token cache hits are counted in the metrics',
        )
        TAP.equal(
            error_of(lambda: alice.range(b'z'))[0],
            grpc.StatusCode.PERMISSION_DENIED,
            kind + ': permissions are enforced for a token from the cache',
        )
        assert wait_until(lambda: is_served(server, token))
        TAP.ok(
            not is_served(
                server,
                token[:5] + ('A' if token[5] != 'A' else 'B') + token[6:],
            ),
            kind + ': an altered token is not served from the cache',
        )
        writes = [
            lambda: alice.put(b'a', b'early', timeout=SHORT).header.revision,
            lambda: txn(
                alice,
                pb.RequestOp(
                    request_put=pb.PutRequest(key=b'a', value=b'early')
                ),
                SHORT,
            ),
        ]
        errors = [error_of(request) for request in writes]
        # the client's timer or the server's ends a call, whichever fires first
        TAP.ok(
            all(
                code == grpc.StatusCode.DEADLINE_EXCEEDED
                or text == 'etcdserver: request timed out'
                for code, text in errors
            ),
            kind + ': writes wait for the authenticator',
            errors,
        )
    TAP.equal(
        error_of(lambda: alice.put(b'a', b'late')),
        None,
        kind + ': writes succeed once the authenticator continues',
    )
    # a write whose deadline has only just passed at the client may still be
    # applied
    TAP.ok(
        any(stream.get().events[-1].kv.value == b'late' for _ in range(3)),
        kind
        + ': a watch opened from the cache continues after the authenticator does',
    )
    session = console.Client(server, 'root', 'root', server.socket_path)
    TAP.ok(
        wait_until(
            lambda: session.error('SUGGEST ROLE FOR USER reader') is None
        ),
        kind + ': reads served from the cache reach the usage record',
    )
    stream.close()
    alice.close()


def check_end(what, server, token, change, ends_watch=True):
    with stopped(server):
        stream = watch(server, token)
        change()
        TAP.ok(
            not is_served(server, token),
            what + ': the token is no longer served from the cache',
        )
        if ends_watch:
            TAP.ok(
                has_ended(stream),
                what
                + ": the token's watch is terminated while the authenticator is stopped",
            )
    TAP.equal(
        read(server, token),
        UNAUTHENTICATED,
        what + ': the authenticator rejects the token',
    )
    TAP.ok(
        ends_watch or has_ended(stream),
        what
        + ": the token's watch is terminated once the authenticator continues",
    )
    stream.close()


def check_ends(kind, server, root):
    def add_again():
        root.call('Auth/UserDelete', name='twice')
        root.call(
            'Auth/UserAdd',
            name='twice',
            options=claviger.authpb.UserAddOptions(no_password=True),
        )
        root.call('Auth/UserGrantRole', user='twice', role='r')

    def reject():
        write(server.rules, RULES % 'host rejected 127.0.0.1/32 reject\n')
        reload(server)

    changes = {
        'deleted': lambda: root.call('Auth/UserDelete', name='deleted'),
        'twice': add_again,
        'promoted': lambda: root.call(
            'Auth/UserGrantRole', user='promoted', role='barred'
        ),
        'rejected': reject,
    }
    for name, change in changes.items():
        check_end(
            '%s, change of the user "%s"' % (kind, name),
            server,
            add_user(server, root, name),
            change,
            ends_watch=name in ('deleted', 'twice'),
        )


def check_death(kind, server, root):
    """The authenticator dies before it has seen the token of a watch."""
    token = add_user(server, root, 'orphan')
    with stopped(server) as pid:
        stream = watch(server, token)
        os.kill(pid, signal.SIGKILL)
    wait_until(lambda: authenticator(server) != pid)
    TAP.equal(
        read(server, token),
        None,
        kind + ': a token stays valid after the authenticator is killed',
    )
    write(server.rules, RULES % 'host orphan all reject\n')
    reload(server)
    TAP.ok(
        has_ended(stream),
        kind
        + ': new HBA rules terminate a watch opened before the authenticator restarted',
    )
    stream.close()


def check_simple():
    server, root = start()
    check_reads('simple', server, root)
    check_ends('simple', server, root)
    check_death('simple', server, root)

    def off_and_on():
        root.call('Auth/AuthDisable')
        root.call('Auth/AuthEnable')

    # after the reload, root needs a new session authorization
    root.put(b'a', b'')
    check_end(
        'auth is disabled and enabled',
        server,
        token_of(server, 'alice', 'alice'),
        off_and_on,
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


def check_idle_time():
    ttl = 3
    # the server adds the interval at which uses are reported
    lifetime = ttl * 9 / 8 + 0.05
    points = claviger.Points([('backend-awaits-reply', 'stop')])
    server, _ = start('--auth-token-ttl=%d' % ttl, env=points.env())
    for _ in range(10):
        last, longest = time.monotonic(), 0
        used, idle = token_of(server, 'alice', 'alice'), token_of(
            server, 'alice', 'alice'
        )
        end, errors = time.monotonic() + ttl + 1, set()
        while last < end:
            begun = time.monotonic()
            errors.add(read(server, used))
            longest, last = max(longest, time.monotonic() - last), begun
            time.sleep(0.2)
        # Was it in use, or did the machine let it lie for too long?
        if longest < 1:
            break
    TAP.equal(
        errors,
        {None},
        'one read on each of many connections keeps a simple token alive',
    )
    TAP.equal(
        read(server, idle),
        UNAUTHENTICATED,
        'an idle token expires while another token of the user is in use',
    )
    for _ in range(10):
        begun, used, issued = (
            time.monotonic(),
            token_of(server, 'alice', 'alice'),
            time.monotonic(),
        )
        wait_past(begun + ttl - 1)
        with stopped(server):
            points.arm('backend-awaits-reply', 'stop')
            read(server, used, 1)
            waiting = wait_until(
                lambda: [
                    p.pid
                    for p in claviger.processes(server)
                    if p.is_stopped and p.comm == 'clav backend'
                ],
                2,
            )
        token_of(server, 'root', 'root')  # the authenticator has caught up
        is_in_time = time.monotonic() - begun < ttl
        for pid in waiting or ():
            os.kill(pid, signal.SIGCONT)
        wait_past(issued + lifetime)
        error = read(server, used)
        if is_in_time and time.monotonic() - begun < 2 * ttl - 1:
            break
    TAP.equal(
        error,
        None,
        'a read renews a token even if the client disconnects before it is reported',
    )
    with stopped(server):
        wait_past(time.monotonic() + lifetime)
        TAP.ok(
            not is_served(server, used),
            'an expired simple token is not served while the authenticator is stopped',
        )
    server.kill9()


def check_jwt():
    points = claviger.Points([('tokencache-writing', 'stop')])
    server, root = start(*JWT, env=points.env())
    claims = json.loads(
        base64.urlsafe_b64decode(
            token_of(server, 'alice', 'alice').split('.')[1] + '=='
        )
    )
    before = metric(server, VERIFICATIONS)
    token = sign(claims)
    errors = {read(server, token) for _ in range(20)}
    errors |= {
        on_new_connection(
            server, token, lambda c: c.put(b'a', b'').header.revision
        )
        for _ in range(5)
    }
    TAP.equal(
        (errors, metric(server, VERIFICATIONS) - before),
        ({None}, 1),
        'a JWT used on 25 connections is verified only once',
    )
    check_reads('JWT', server, root)

    brief = sign(claims, 600)
    TAP.equal(read(server, brief), None, 'a JWT is accepted before it expires')
    check_end(
        'a JWT expires',
        server,
        brief,
        lambda: server.set_clock(600),
        ends_watch=False,
    )
    server.set_clock(0)
    future = sign(dict(claims, revision=10**6))
    read(server, future)
    with stopped(server):
        TAP.ok(
            not is_served(server, future),
            'a JWT with a future auth revision is not served from the cache',
        )

    half = sign(claims, 4000)
    pid = authenticator(server)
    points.arm('tokencache-writing', 'stop')
    first = Call(Connection(server.port), 'KV/Range', half, key=b'a')
    is_writing = wait_until(lambda: claviger.is_stopped(pid))
    catch_up(first.connection)
    TAP.ok(
        is_writing and not first.data and not is_served(server, half),
        'a half-written token cache entry is not served',
    )
    TAP.equal(
        read(server, token),
        None,
        'other token cache entries are served while one is half-written',
    )
    write(KEY_FILE, OTHER_KEY)
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: authenticator(server) != pid)
    TAP.equal(
        [
            read(server, sign(claims, key=OTHER_KEY)),
            read(server, token),
            read(server, half),
        ],
        [None, UNAUTHENTICATED, UNAUTHENTICATED],
        'an authenticator that restarts with another key drops all cached JWTs',
    )

    def change_key():
        write(KEY_FILE, KEY)
        reload(server)

    check_end(
        'a reload removes the key',
        server,
        token_of(server, 'alice', 'alice'),
        change_key,
        ends_watch=False,
    )
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    check_ends('JWT', server, root)
    check_death('JWT', server, root)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')


def check_late_reply():
    """A module's token comes again while its first check is queued, and the
    second request is cancelled."""

    jwks = claviger.path('jwks')

    def publish(key):
        public = openssl('pkey', '-in', key, '-pubout', '-outform', 'DER')[-32:]
        write(
            jwks + '.new',
            json.dumps(
                {'keys': [{'kty': 'OKP', 'crv': 'Ed25519', 'x': b64(public)}]}
            ),
        )
        os.rename(jwks + '.new', jwks)

    key = make_key('issuer')
    publish(key)
    claims = {
        'iss': 'corp',
        'aud': 'kv',
        'sub': 'ext',
        'roles': ['r'],
        'exp': int(time.time()) + 3600,
    }
    token = b64(b'{"alg":"EdDSA"}') + '.' + b64(json.dumps(claims).encode())
    write(key + '.input', token)
    token += '.' + b64(
        openssl(
            'pkeyutl', '-sign', '-rawin', '-inkey', key, '-in', key + '.input'
        )
    )
    server, root = start()
    write(
        server.rules,
        RULES
        % (
            'host ext all auth_jwt audience=kv jwks_file=%s issuer=corp roles_claim=roles\n'
            % jwks
        ),
    )
    reload(server)
    wait_until(lambda: read(server, token) is None)

    connection = Connection(server.port, timeout=60)
    with connection.batch():
        calls = [
            Call(connection, 'KV/Range', each, key=b'b')
            for each in [token] + ['junk%d' % i for i in range(32)] + [token]
        ]
        calls[-1].cancel()
    assert calls[-2].wait_end()
    create = pb.WatchCreateRequest(
        key=b'a', start_revision=root.put(b'a', b'EVENT').header.revision
    )
    watch = Call(connection, 'Watch/Watch', token, create_request=create)
    assert connection.read_until(lambda: b'EVENT' in watch.data)
    publish(make_key('next issuer'))
    TAP.ok(
        wait_until(
            lambda: metric(server, 'etcd_debugging_mvcc_watch_stream_total')
            == 0,
            20,
        ),
        "a module's token is still revalidated after a late reply to a cancelled request",
    )
    server.kill9()


def check_doubt():
    server, root = start()
    streams = {}
    for name in ('rejected', 'promoted', 'other'):
        add_user(server, root, name)
        streams[name] = crowded_watch(server, name)
    late, token = Connection(server.port), token_of(
        server, 'rejected', 'rejected'
    )
    Call(late, 'KV/Put', token, key=b'a').next()
    with stopped(server):
        root.call('Auth/UserGrantRole', user='promoted', role='barred')
        secret = root.put(b'a', b'secret').header.revision
        TAP.ok(
            goes_on(streams['other'], root),
            'a new role of one user does not delay the watch of another',
        )
        write(server.rules, RULES % 'host rejected all reject\n')
        reload(server)
        stream = Call(
            late,
            'Watch/Watch',
            token,
            create_request=dict(key=b'a'),
        )
        catch_up(late)
        TAP.ok(
            not stream.data and not stream.status,
            'after a reload, a new watch waits for the authenticator',
        )
    TAP.ok(
        stream.next().canceled and has_ended(streams['rejected']),
        'a new reject rule cancels both a pending and a running watch',
    )
    TAP.ok(
        streams['promoted'].ended()
        and all(
            event.kv.mod_revision < secret
            for answer in streams['promoted'].answers.queue
            for event in answer.events
        ),
        'a watch gets no event after its user gains a rejected role, even without the authenticator',
    )
    TAP.ok(
        goes_on(streams['other'], root),
        'the watch of a user whom the new rules still admit continues',
    )
    write(os.path.join(server.data, 'claviger.conf'), 'rbac = false\n')
    reload(server)
    TAP.ok(
        has_ended(streams['other']),
        'a watch is terminated when rbac is turned off',
    )
    server.kill9()


def check_removed_key():
    def install(*keys):
        write(private, openssl('pkey', '-in', keys[0]).decode())
        write(
            public,
            ''.join(
                openssl('pkey', '-in', key, '-pubout').decode() for key in keys
            ),
        )

    def restart():
        pid = authenticator(server)
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: authenticator(server) != pid)

    def log_in():
        wait_until(
            lambda: error_of(lambda: token_of(server, 'root', 'root')) is None
        )
        return claviger.Client(server, token=token_of(server, 'root', 'root'))

    def check(what, keep, remove, take_over):
        client = log_in()
        client.put(b'a', b'')
        streams = [watch(server, client.token)]
        # tokens of the same user and second are equal, unless the auth revision
        # differs
        other = claviger.Client(server, token=client.token)
        streams.append(Stream(other))
        streams[1].create(key=b'a')
        other.put(b'b', b'')
        for i in range(40):
            client.call('Auth/RoleAdd', name='%s %d' % (what, i))
            other.with_token(token_of(server, 'root', 'root')).put(b'b', b'')
        keep()
        take_over()
        log_in()
        TAP.ok(
            all(goes_on(stream, client) for stream in streams),
            what + ': watches continue while their JWT key is kept',
        )
        remove()
        take_over()
        log_in()
        TAP.equal(
            error_of(lambda: client.call('Auth/RoleAdd', name=what)),
            UNAUTHENTICATED,
            what + ': an open connection cannot use the token of a removed key',
        )
        TAP.equal(
            [bool(has_ended(stream)) for stream in streams],
            [True, True],
            what + ': watches are terminated when their JWT key is removed',
        )

    private, public = KEY_FILE + '.pem', KEY_FILE + '.pub'
    old, new = make_key('old'), make_key('new')
    install(old)
    server, _ = start(
        '--auth-token=jwt,sign-method=EdDSA,ttl=1h,priv-key=%s,pub-key=%s'
        % (private, public)
    )
    check(
        'reload',
        lambda: install(new, old),
        lambda: install(new),
        lambda: reload(server),
    )
    server.kill9()
    server, _ = start(*JWT)
    check('restart', lambda: None, lambda: write(KEY_FILE, OTHER_KEY), restart)
    write(KEY_FILE, KEY)
    server.kill9()


def check_refused_use():
    server, _ = start('--auth-token-ttl=3')
    token = token_of(server, 'alice', 'alice')
    write(server.rules, RULES % 'host alice all reject\n')
    reload(server)
    assert wait_until(lambda: read(server, token))
    end = time.monotonic() + 5
    while time.monotonic() < end:
        read(server, token)
        time.sleep(0.2)
    write(server.rules, RULES % '')
    reload(server)
    TAP.equal(
        read(server, token),
        UNAUTHENTICATED,
        'requests that the rules refuse do not keep a simple token alive',
    )
    server.kill9()


def check_reload_at_start(point):
    """A new authenticator has the rules and settings of its fork."""
    points = claviger.Points([(point, 'stop')])
    server, root = start(env=points.env())
    token = add_user(server, root, 'bob')
    client = claviger.Client(server, token=token)
    client.put(b'a', b'')
    stream = Stream(client)
    assert not stream.create(key=b'a').canceled
    old = authenticator(server)
    points.arm(point, 'stop')
    os.kill(old, signal.SIGKILL)
    new = wait_until(
        lambda: [
            process.pid
            for process in claviger.processes(server)
            if process.is_stopped
        ]
    )[0]
    write(server.rules, RULES % 'host bob all reject\n')
    reload(server)
    os.kill(new, signal.SIGCONT)
    TAP.ok(
        error_of(lambda: token_of(server, 'bob', 'bob')),
        'a reload while the authenticator starts (%s) applies to logins'
        % point,
    )
    TAP.ok(
        has_ended(stream),
        "a reload while the authenticator starts terminates a rejected user's watch",
    )
    server.kill9()


def check_missed_reload():
    """The authenticator dies before it has applied a reload.  No rule names a
    role, so nothing else makes it look."""
    server, root = start()
    write(server.rules, 'local all password\nhost all all password\n')
    reload(server)
    bob = claviger.Client(server, token=add_user(server, root, 'bob'))
    bob.put(b'a', b'')
    with stopped(server) as pid:
        write(
            server.rules,
            'local all password\nhost bob all reject\nhost all all password\n',
        )
        reload(server)
        os.kill(pid, signal.SIGKILL)
    wait_until(lambda: authenticator(server) != pid)
    # the successor has begun when a login succeeds
    wait_until(
        lambda: error_of(lambda: token_of(server, 'root', 'root')) is None
    )
    TAP.ok(
        error_of(lambda: bob.put(b'a', b'late')),
        'a restarted authenticator applies a reload that its predecessor missed',
    )
    TAP.equal(
        error_of(lambda: root.put(b'a', b'')),
        None,
        'other tokens keep working after a missed reload is applied',
    )
    server.kill9()


def check_connection_limit():
    server, _ = start('--max-connections-per-user=2')
    token = token_of(server, 'alice', 'alice')
    wait_until(lambda: len(claviger.backends(server)) <= 1)
    with stopped(server):
        clients = [claviger.Client(server, token=token) for _ in range(3)]
        errors = [error_of(lambda: client.range(b'a')) for client in clients]
    TAP.ok(
        errors[:2] == [None, None] and 'too many connections' in str(errors[2]),
        'a token cache hit does not bypass max_connections_per_user',
        errors,
    )
    server.kill9()


def check_closed_connection():
    """A backend keeps its slot while it waits for the authenticator; for a
    login it waits longer."""
    server, _ = start()
    token = token_of(server, 'alice', 'alice')
    with stopped(server):
        pids = []
        for logs_in in (True, False):
            others = claviger.backends(server)
            client = claviger.Client(server, token=token)
            client.range(b'a')
            pids += claviger.backends(server) - others
            if logs_in:
                login = client.stub('Auth/Authenticate').future(
                    pb.AuthenticateRequest(name='alice', password='alice')
                )
                # the backend has the login when it has responded to a later
                # request
                client.range(b'a')
                login.cancel()
            client.close()
        wait_until(lambda: pids[1] not in claviger.children(server))
        TAP.ok(
            pids[0] in claviger.children(server),
            'a closed connection frees its slot sooner after a cache hit than with a pending login',
        )
    server.kill9()


def check_backlog():
    """Calls that no request waits for must not fill the memory of a backend."""

    def growth_kb(action):
        action()
        before = claviger.private_kb(pid)
        for _ in range(3):
            action()
        return claviger.private_kb(pid) - before

    def alternate():
        for i in range(300):
            client.with_token(tokens[i % 2]).call('KV/Txn', ranges)

    def give_up():
        call = client.stub('KV/Range')
        for _ in range(60):
            futures = [
                call.future(
                    pb.RangeRequest(key=b'a'), metadata=[('token', 'x' * 7000)]
                )
                for _ in range(10)
            ]
            client.range(b'a')
            for future in futures:
                future.cancel()

    server, root = start(
        env={
            'ASAN_OPTIONS': claviger.SANITIZER_ENV.get('ASAN_OPTIONS', '')
            + ':quarantine_size_mb=0'
        }
    )
    # these names share an entry in note_usage(), so all their keys are new each
    # time
    tokens = [add_user(server, root, name) for name in ('ua', 'ui')]
    ranges = pb.TxnRequest(
        success=[
            pb.RequestOp(request_range=pb.RangeRequest(key=b'a%02d' % i))
            for i in range(32)
        ]
    )
    for kind in ('accepted', 'provisional'):
        others = claviger.backends(server)
        client = claviger.Client(server, token=tokens[0])
        for token in tokens if kind == 'accepted' else ():
            client.with_token(token).put(b'a', b'')
        with stopped(server):
            client.range(b'a')
            (pid,) = claviger.backends(server) - others
            grown = growth_kb(alternate)
            TAP.ok(
                grown < 3000,
                'usage reports of %s tokens do not pile up' % kind,
                grown,
            )
            grown = growth_kb(give_up)
            TAP.ok(
                grown < 3000,
                'the tokens of cancelled requests do not pile up in the backend',
                grown,
            )
        TAP.equal(
            error_of(lambda: client.put(b'a', b'')),
            None,
            'a connection still works after the authenticator was stopped under load',
        )
        client.close()
    server.kill9()


def check_audit():
    """An event names its user only after the authenticator has accepted the
    token."""
    server, _ = start('--modules', 'naughty events=' + claviger.path('events'))
    token = token_of(server, 'alice', 'alice')
    with stopped(server):
        TAP.ok(
            not is_served(server, token),
            'the token cache is not used when an audit or policy module is loaded',
        )
    server.kill9()


def check_audited_logins():
    path = claviger.path('logins')
    server, root = start(
        *JWT,
        '--modules=audit_log only=logins file=' + path,
        '--audit-required=true',
    )
    claviger.Client(server, token=token_of(server, 'alice', 'alice')).range(
        b'a'
    )
    claims = {
        'username': 'alice',
        'revision': root.call('Auth/AuthStatus').authRevision,
    }
    key = make_key('issuer')
    write(key + '.pub', openssl('pkey', '-pubout', '-in', key).decode())
    text = b64(b'{"alg":"EdDSA"}') + '.' + sign(claims).split('.')[1]
    write(key + '.text', text)
    server.kill9()
    server.args.append(
        '--auth-token=jwt,sign-method=EdDSA,pub-key=%s.pub' % key
    )
    client = claviger.Client(
        server.start(),
        token=text
        + '.'
        + b64(
            openssl(
                'pkeyutl',
                '-sign',
                '-rawin',
                '-inkey',
                key,
                '-in',
                key + '.text',
            )
        ),
    )
    for _ in range(2):
        client.range(b'a')
        reload(server)
    TAP.equal(
        [
            (event['user'], event['method'])
            for event in map(json.loads, open(path))
            if 'method' in event
        ],
        [('alice', 'jwt')],
        'the first use of a JWT is audited as a login only if another issuer signed it',
    )
    server.kill9()


def check_cluster(kind, args):
    """Other members change what the member with the stopped authenticator must
    refuse."""
    cluster = Cluster(
        3,
        args + claviger.CHEAP_LOGINS + ['--auth-max-staleness=2'],
        console=True,
        points=[claviger.HOLD],
    )
    cluster.start().enable_auth()
    leader, member = cluster.leader(), cluster.followers()[0]
    tokens = {
        name: leader.add_user(name)
        for name in ('changed', 'late', 'cut', 'revoked')
    }
    cluster.wait_applied()
    if kind == 'JWT':
        before = metric(member, VERIFICATIONS)
        errors = {
            read(member, token) for token in tokens.values() for _ in range(3)
        }
        TAP.equal(
            (errors, metric(member, VERIFICATIONS) - before),
            ({None}, len(tokens)),
            'each member verifies a JWT once',
        )

    def apply(change):
        change()
        cluster.wait_applied()

    member.status()
    check_end(
        kind + ', a new password at another member',
        member,
        tokens['changed'],
        lambda: apply(
            lambda: leader.call(
                'Auth/UserChangePassword', name='changed', password='new'
            )
        ),
    )
    if kind == 'simple':
        check_end(
            'REVOKE TOKEN at another member',
            member,
            tokens['revoked'],
            lambda: apply(
                lambda: leader.console().ask(
                    "REVOKE TOKEN '%s'" % fingerprint(tokens['revoked'])
                )
            ),
        )
    with stopped(member):
        last_probe = time.monotonic()
        assert wait_until(lambda: is_served(member, tokens['cut']))
        with access.lagging(member) as ask:
            leader.call('Auth/UserDelete', name='late')
            outcomes = ask(
                {
                    'read': lambda: claviger.Client(
                        member, token=tokens['late']
                    ).range(b'a', timeout=2)
                }
            )
        TAP.ok(
            outcomes['read'] is not None,
            kind
            + ': a lagging member does not serve a linearizable read to a deleted user',
        )
        TAP.equal(
            read(member, tokens['cut'], serializable=True),
            None,
            kind
            + ': a follower serves a serializable read while its authenticator is stopped',
        )
        for other in cluster.others(member):
            other.pause()
        wait_past(last_probe + 2.1)
        TAP.ok(
            not is_served(member, tokens['cut'], serializable=True),
            kind
            + ': a follower stops serving serializable reads after auth_max_staleness',
        )
    cluster.kill9()


def main():
    write(KEY_FILE, KEY)
    check_simple()
    check_idle_time()
    check_jwt()
    check_late_reply()
    check_doubt()
    check_removed_key()
    check_refused_use()
    check_reload_at_start('child-begins')
    check_reload_at_start('auxiliary-attached')
    check_missed_reload()
    check_connection_limit()
    check_closed_connection()
    check_backlog()
    check_audit()
    check_audited_logins()
    check_cluster('simple', [])
    check_cluster('JWT', JWT)
    TAP.done()


main()
