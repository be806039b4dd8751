#!/usr/bin/python3
# build: tsan
"""Watch: what a stream answers and tells, with the Python client and etcdctl."""
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import grpc

import claviger
from claviger import pb

TAP = claviger.Tap()
NOPUT, NODELETE = pb.WatchCreateRequest.NOPUT, pb.WatchCreateRequest.NODELETE


def compact(client, revision):
    client.call('KV/Compact', revision=revision, physical=True)


def events(answer):
    return [
        (e.type, e.kv.key, e.kv.mod_revision, e.kv.value) for e in answer.events
    ]


def test_follow(server, client):
    stream = claviger.Stream(client)
    created = stream.create(key=b'foo')
    TAP.ok(
        created.created and created.watch_id == 0 and not created.canceled,
        'the first watch of a stream is created with ID 0',
    )
    TAP.ok(
        created.header.revision >= 1 and created.header.cluster_id != 0,
        'the response to a watch creation has a header',
    )
    rev = client.put(b'foo', b'bar').header.revision
    answer = stream.get()
    TAP.equal(
        events(answer),
        [(0, b'foo', rev, b'bar')],
        'a watch receives a put event',
    )
    TAP.ok(
        answer.header.revision >= rev and answer.watch_id == 0,
        'an event response has the watch ID and a current header revision',
    )
    client.put(b'fop', b'v')
    rev = client.delete(b'foo').header.revision
    answer = stream.get()
    TAP.equal(
        events(answer),
        [(1, b'foo', rev, b'')],
        'a watch receives a delete event, and no events for other keys',
    )
    kv = answer.events[0].kv
    TAP.ok(
        kv.create_revision == 0 and kv.version == 0,
        'a delete event has no create_revision and no version',
    )
    stream.send(cancel_request=pb.WatchCancelRequest(watch_id=77))
    stream.send(cancel_request=pb.WatchCancelRequest(watch_id=0))
    answer = stream.get()
    TAP.ok(
        answer.canceled
        and answer.watch_id == 0
        and answer.cancel_reason == ''
        and not answer.created,
        'a cancel request is answered unless its watch ID is unknown',
    )
    rev = client.put(b'foo', b'v').header.revision
    # an event for the cancelled watch would arrive before the progress of a
    # later one
    answers = [stream.create(key=b'foo', start_revision=rev), stream.get()]
    stream.send(progress_request=pb.WatchProgressRequest())
    TAP.equal(
        [answer.watch_id for answer in answers + [stream.get()]],
        [1, 1, -1],
        'a cancelled watch receives no further events',
    )
    stream.close()


def test_many_on_a_stream(server, client):
    stream = claviger.Stream(client)
    TAP.equal(
        [
            stream.create(key=b'm').watch_id,
            stream.create(key=b'm', range_end=b'n', watch_id=1).watch_id,
            stream.create(key=b'm1', watch_id=7).watch_id,
            stream.create(key=b'm2').watch_id,
        ],
        [0, 1, 7, 2],
        'watch IDs are assigned in order, skipping those in use',
    )
    refused = stream.create(key=b'm', watch_id=7)
    TAP.ok(
        refused.created
        and refused.canceled
        and refused.watch_id == -1
        and refused.cancel_reason
        == 'mvcc: duplicate watch ID provided on the WatchStream',
        'a duplicate watch ID is refused',
        str(refused),
    )
    refused = stream.create(key=b'n', range_end=b'm')
    TAP.ok(
        refused.created
        and refused.canceled
        and refused.watch_id == -1
        and refused.cancel_reason == 'mvcc: watcher range is empty',
        'a watch on an empty range is refused',
        str(refused),
    )
    refused = stream.create(key=b'n', start_revision=-1)
    TAP.ok(
        refused.canceled
        and refused.cancel_reason
        == 'etcdserver: mvcc: required revision has been compacted',
        'a watch with a negative start revision is refused',
        str(refused),
    )
    rev = client.put(b'm1', b'v').header.revision
    got = sorted(
        (a.watch_id, a.events[0].kv.mod_revision)
        for a in (stream.get(), stream.get())
    )
    TAP.equal(
        got,
        [(1, rev), (7, rev)],
        'each matching watch of a stream gets its own response',
    )
    rev = client.call(
        'KV/Txn',
        success=[
            pb.RequestOp(request_put=pb.PutRequest(key=k, value=b'x'))
            for k in (b'm3', b'm4', b'm5')
        ],
    ).header.revision
    answer = stream.get()
    TAP.equal(
        events(answer),
        [(0, k, rev, b'x') for k in (b'm3', b'm4', b'm5')],
        'the events of a transaction arrive in one response, in order',
    )
    stream.send()
    stream.half_close()
    rev = client.put(b'm', b'v').header.revision
    TAP.equal(
        sorted(stream.get().watch_id for _ in range(2)),
        [0, 1],
        'a half-closed watch stream still receives events',
    )
    stream.close()


def test_options(server, client):
    stream = claviger.Stream(client)
    base = client.put(b'o', b'1').header.revision
    client.put(b'o', b'2')
    client.delete(b'o')
    last = client.put(b'o', b'3').header.revision
    stream.create(key=b'o', start_revision=base, prev_kv=True)
    answer = stream.get()
    TAP.equal(
        [(e.type, e.kv.value, e.prev_kv.value) for e in answer.events],
        [(0, b'1', b''), (0, b'2', b'1'), (1, b'', b'2'), (0, b'3', b'')],
        'a watch replays history from its start revision, with prev_kv',
    )
    stream.create(key=b'o', start_revision=base, filters=[NOPUT])
    TAP.equal(
        events(stream.get()),
        [(1, b'o', base + 2, b'')],
        'the filter NOPUT leaves only delete events',
    )
    stream.create(key=b'o', start_revision=base, filters=[NODELETE])
    TAP.equal(
        [e[2] for e in events(stream.get())],
        [base, base + 1, last],
        'the filter NODELETE leaves only put events',
    )
    stream.create(key=b'o', start_revision=base, filters=[NODELETE, NOPUT])
    stream.create(key=b'o', start_revision=last + 3)
    for i in range(4):
        client.put(b'o', b'f')
    told = {}
    got = []
    while sum(told.values()) < 10:
        got.append(stream.get())
        told[got[-1].watch_id] = told.get(got[-1].watch_id, 0) + len(
            got[-1].events
        )
    TAP.equal(
        told,
        {0: 4, 2: 4, 4: 2},
        'each watch receives the events that match its filters and start revision',
    )
    TAP.equal(
        [e[2] for a in got if a.watch_id == 4 for e in events(a)],
        [last + 3, last + 4],
        'a watch with a future start revision receives events from that revision on',
    )
    TAP.ok(
        not any(a.events for a in got if a.watch_id == 3),
        'a watch that filters out puts and deletes receives no events',
    )
    stream.close()
    # the empty key means the lowest one; all keys
    stream = claviger.Stream(client)
    stream.create(key=b'', range_end=b'\0')
    rev = client.put(b'\0', b'low').header.revision
    TAP.equal(
        events(stream.get()),
        [(0, b'\0', rev, b'low')],
        'a watch on all keys receives an event for the lowest key',
    )
    stream.create(key=b'')
    rev = client.put(b'\0', b'low').header.revision
    TAP.equal(
        sorted(stream.get().watch_id for _ in range(2)),
        [0, 1],
        'a watch on the empty key watches the key 0x00',
    )
    stream.close()


def test_compaction(server, client):
    first = client.put(b'c', b'1').header.revision
    for i in range(5):
        last = client.put(b'c', b'x').header.revision
    stream = claviger.Stream(client)
    stream.create(key=b'c')
    compact(client, last - 1)
    stream.create(key=b'c', start_revision=first)
    answer = stream.get()
    TAP.ok(
        answer.canceled
        and answer.compact_revision == last - 1
        and answer.watch_id == 1
        and answer.header.revision == 0
        and answer.cancel_reason == ''
        and not answer.events,
        'a watch that starts below the compacted revision is cancelled with compact_revision',
        str(answer),
    )
    stream.create(key=b'c', start_revision=last - 1, prev_kv=True)
    answer = stream.get()
    TAP.equal(
        [(e.kv.mod_revision, e.prev_kv.mod_revision) for e in answer.events],
        [(last - 1, 0), (last, last - 1)],
        'a watch can start at the compacted revision, whose event has no prev_kv',
    )
    last = client.put(b'c', b'y').header.revision
    TAP.equal(
        sorted(stream.get().watch_id for _ in range(2)),
        [0, 2],
        'a compaction does not affect watches that are up to date',
    )
    stream.close()


def test_deletions_at_compaction(server, client):
    """A watch from the compacted revision on is told of the deletions of that
    revision."""

    def told(**fields):
        stream = claviger.Stream(client)
        stream.create(**fields)
        got = events(stream.get())
        stream.close()
        return got

    client.put(b'gone', b'old')
    rev = client.delete(b'gone').header.revision
    new = client.put(b'gone', b'new').header.revision
    want = [(1, b'gone', rev, b''), (0, b'gone', new, b'new')]
    compact(client, rev)
    TAP.equal(
        told(key=b'gone', start_revision=rev),
        want,
        "a watch from the compacted revision receives that revision's deletion",
    )
    TAP.equal(
        told(key=b'gone', start_revision=rev, prev_kv=True),
        want,
        'a watch with prev_kv also receives the deletion at the compacted revision',
    )
    for name in (b'pre/1', b'pre/2', b'pre/3'):
        client.put(name, b'v')
    rev = client.delete(b'pre/', range_end=b'pre0').header.revision
    last = client.put(b'pre/2', b'again').header.revision
    want = [(1, b'pre/%d' % i, rev, b'') for i in (1, 2, 3)] + [
        (0, b'pre/2', last, b'again')
    ]
    compact(client, rev)
    TAP.equal(
        told(key=b'pre/', range_end=b'pre0', start_revision=rev),
        want,
        'a watch from the compacted revision receives the deletion of a prefix',
    )
    client.close()
    server.kill9()
    server.start()
    client = claviger.Client(server)
    TAP.equal(
        told(key=b'pre/', range_end=b'pre0', start_revision=rev),
        want,
        'the deletions at the compacted revision can still be watched after kill -9',
    )
    compact(client, last)
    TAP.equal(
        told(key=b'pre/', range_end=b'pre0', start_revision=last),
        want[-1:],
        "a watch from the next compacted revision receives only that revision's put",
    )
    client.close()


def test_progress(server, client):
    stream = claviger.Stream(client)
    stream.send(progress_request=pb.WatchProgressRequest())
    # another thread sends the request, so make sure that it does not arrive
    # together with the first watch
    refused = stream.create(key=b'n', range_end=b'm')
    client.put(b'elsewhere', b'v')
    TAP.ok(
        refused.canceled
        and stream.create(key=b'p').created
        and stream.create(key=b'p1', progress_notify=True).created,
        'a progress request on a stream without watches is not answered',
    )
    bad = []
    for i in range(200):
        rev = client.put(b'p' if i % 2 else b'elsewhere', b'v').header.revision
        stream.send(progress_request=pb.WatchProgressRequest())
        seen = 0
        while True:
            answer = stream.get()
            if answer.events:
                seen = answer.events[-1].kv.mod_revision
            elif answer.watch_id == -1:
                break
        if answer.header.revision < rev or (i % 2 and seen != rev):
            bad.append((i, rev, seen, answer))
    TAP.equal(
        bad,
        [],
        'a progress response is never stale and never overtakes an event',
    )
    answer = stream.get(30)
    TAP.ok(
        answer is not None
        and answer.watch_id == 1
        and not answer.events
        and answer.header.revision == rev,
        'an idle watch receives a periodic progress notification',
        str(answer),
    )
    stream.close()


def test_progress_before_start(server, client):
    """A client resumes from the last progress, so that must not lie before the
    start of the watch."""
    rev = client.put(b'elsewhere', b'v').header.revision
    # each stream has an ordinary watch, and one with a start near the current
    # revision, in either order
    streams = {}
    for start in (0, rev - 1, rev, rev + 1, rev + 2, 1 << 62):
        for order in ((1, 2), (2, 1)):
            stream = streams[start, order] = claviger.Stream(client)
            for id in order:
                stream.send(
                    create_request=pb.WatchCreateRequest(
                        key=b'quiet',
                        watch_id=id,
                        progress_notify=True,
                        start_revision=start if id == 2 else 0,
                    )
                )

    def told(stream):
        """The IDs that get progress at rev: -1 on request, the others
        periodically."""
        stream.send(progress_request=pb.WatchProgressRequest())
        ids = []
        # two notifications of the ordinary watch enclose a whole period
        while ids.count(1) < 2:
            answer = stream.get(30)
            if not answer.created and answer.header.revision == rev:
                ids.append(answer.watch_id)
        return set(ids)

    for when in ('at first', 'one revision later'):
        with ThreadPoolExecutor(len(streams)) as pool:
            got = dict(zip(streams, pool.map(told, streams.values())))
        TAP.equal(
            got,
            {
                (start, order): {1} if start > rev else {-1, 1, 2}
                for start, order in streams
            },
            'a watch gets progress if and only if the store has reached its start, '
            + when,
        )
        rev = client.put(b'elsewhere', b'v').header.revision
    for stream in streams.values():
        stream.close()


def test_before_any_watch(server, _):
    """What a new connection asks before it has made a watch; kube-apiserver
    does so."""
    client = claviger.Client(server)
    stream = claviger.Stream(client)
    stream.send(progress_request=pb.WatchProgressRequest())
    rev = client.put(b'early', b'v').header.revision
    stream.send(cancel_request=pb.WatchCancelRequest(watch_id=3))
    stream.send(progress_request=pb.WatchProgressRequest())
    client.put(b'elsewhere', b'v')
    TAP.ok(
        stream.create(key=b'n', range_end=b'm').canceled,
        'a new connection without watches ignores progress and cancel requests',
    )
    stream.send(progress_request=pb.WatchProgressRequest())
    assert stream.create(key=b'n', range_end=b'm').canceled
    client.put(b'elsewhere', b'v')
    TAP.ok(
        stream.create(key=b'early', start_revision=rev).created
        and events(stream.get()) == [(0, b'early', rev, b'v')],
        'a watch works after progress requests on a stream without watches',
    )
    stream.close()
    client.close()

    received = lambda: claviger.metric(
        server,
        r'grpc_server_msg_received_total\{grpc_method="Watch",grpc_service="etcd.*\}',
    )
    before = received()
    connection = claviger.open_connection(server)
    chunk = lambda text: b'%x\r\n%s\r\n' % (len(text), text)
    connection.sendall(
        b'POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n'
        + chunk(b'{"progress_request":{}}')
    )
    # the server must handle the progress request alone, before the next one
    # arrives
    assert claviger.wait_until(lambda: received() > before)
    connection.sendall(chunk(b'{"create_request":{"key":"cA=="}}'))
    answer = b''
    while b'"created":true' not in answer:
        more = connection.recv(65536)
        if not more:
            break
        answer += more
    TAP.ok(
        b'"created":true' in answer,
        'an HTTP watch is created after a progress request without watches',
        answer,
    )
    connection.close()


def test_fragments(server, client):
    stream = claviger.Stream(client)
    for letter in (b'x', b'y'):
        rev = client.call(
            'KV/Txn',
            success=[
                pb.RequestOp(
                    request_put=pb.PutRequest(
                        key=b'frag%d' % i, value=letter * 300000
                    )
                )
                for i in range(4)
            ],
        ).header.revision
    base = rev
    for i in range(20):
        client.put(b'frag%d' % i, b'y' * 300000)
    stream.create(
        key=b'frag',
        range_end=b'frah',
        start_revision=base,
        fragment=True,
        prev_kv=True,
    )
    got = []
    while sum(len(a.events) for a in got) < 24:
        got.append(stream.get())
    TAP.ok(
        all(a.ByteSize() < 1572864 + 524288 + 1000 for a in got),
        'fragments have a bounded size',
    )
    TAP.ok(
        any(a.fragment for a in got) and not got[-1].fragment,
        'fragmented responses set the flag fragment, except for the last one',
    )
    TAP.equal(
        [e.kv.mod_revision for a in got for e in a.events],
        [base] * 4 + [base + 1 + i for i in range(20)],
        'fragmented responses contain all events in order',
    )
    stream.close()


def test_etcdctl(server, client):
    out = os.path.join(server.dir, 'etcdctl.out')
    env = claviger.etcdctl_environment()

    def ctl(*args):
        subprocess.run(
            ['etcdctl', '--endpoints', server.endpoint, *args],
            stdout=subprocess.DEVNULL,
            check=True,
            env=env,
        )

    with open(out, 'wb') as f:
        process = subprocess.Popen(
            [
                'etcdctl',
                '--endpoints',
                server.endpoint,
                'watch',
                '--prefix',
                '--prev-kv',
                'ctl/',
            ],
            stdout=f,
            stderr=f,
            env=env,
        )

    def listens():
        # it does not say when it does
        if open(out).read().startswith('PUT\n'):
            return True
        ctl('put', 'ctl/begin', 'x')
        return False

    TAP.ok(
        claviger.wait_until(listens, 30, 0.2),
        'etcdctl watch starts to print events',
        open(out).read(),
    )
    for args in (
        ('put', 'ctl/a', '1'),
        ('put', 'ctl/a', '2'),
        ('del', 'ctl/a'),
    ):
        ctl(*args)
    want = 'PUT\nctl/a\n1\nPUT\nctl/a\n1\nctl/a\n2\nDELETE\nctl/a\n2\nctl/a\n\n'
    claviger.wait_until(lambda: open(out).read().endswith(want), 30)
    process.terminate()
    process.wait()
    TAP.equal(
        open(out).read()[-len(want) :],
        want,
        'etcdctl watch --prev-kv prints the same output as with etcd',
    )


def main():
    server = claviger.Server(
        args=[
            '--watch-progress-notify-interval',
            '2s',
            '--max-request-bytes',
            '1572864',
        ]
    ).start()
    client = claviger.Client(server)
    for test in (
        test_follow,
        test_many_on_a_stream,
        test_options,
        test_compaction,
        test_progress,
        test_progress_before_start,
        test_before_any_watch,
        test_fragments,
        test_etcdctl,
    ):
        test(server, client)
    test_deletions_at_compaction(server, client)
    # a stop cuts streams and does not wait for them
    client = claviger.Client(server)
    stream = claviger.Stream(client)
    stream.create(key=b'x')
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.equal(
        stream.ended(),
        (grpc.StatusCode.UNAVAILABLE, 'etcdserver: server stopped'),
        'a shutdown ends a watch stream with an error instead of waiting for it',
    )
    client.close()
    TAP.done()


main()
