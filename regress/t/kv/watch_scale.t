#!/usr/bin/python3
# check-long: only
"""Many watches on a connection; a client that does not read; a backend that is
killed."""
import os
import signal
import time

import claviger
from claviger import pb, wait_until
from claviger.client import rawhttp2
from claviger.harness import privileges

TAP = claviger.Tap()
MANY = 10000


def rss_kb(pid):
    """Private memory: what it shares (the store) is everybody's."""
    total = 0
    for line in open('/proc/%d/smaps_rollup' % pid):
        if line.startswith(('Private_Dirty:', 'Private_Clean:')):
            total += int(line.split()[1])
    return total


def ranges(server):
    return claviger.metric(server, 'claviger_watch_ranges')


def test_many(server, client):
    before = claviger.backends(server)
    watcher = claviger.Client(server)
    stream = claviger.Stream(watcher)
    for i in range(MANY):
        stream.send(create_request=pb.WatchCreateRequest(key=b'many/%05d' % i))
    ids = [stream.get().watch_id for _ in range(MANY)]
    TAP.equal(
        ids, list(range(MANY)), '%d watches are created on one stream' % MANY
    )
    TAP.ok(
        wait_until(lambda: ranges(server) == MANY, 20),
        'all watches of the stream are registered',
        str(ranges(server)),
    )
    (backend,) = claviger.backends(server) - before
    if privileges.may_inspect(TAP, 'measuring the memory of many watches'):
        TAP.ok(
            rss_kb(backend) < 40000,
            '10000 watches use less than 40 MB in their backend',
            '%d kB' % rss_kb(backend),
        )
    for i in range(0, MANY, 1000):
        rev = client.put(b'many/%05d' % i, b'v').header.revision
        answer = stream.get()
        if not TAP.ok(
            answer.watch_id == i and answer.events[0].kv.mod_revision == rev,
            'watch number %d receives its event' % i,
        ):
            break
    # all on one key, besides
    for i in range(1000):
        stream.send(create_request=pb.WatchCreateRequest(key=b'hot'))
    for i in range(1000):
        stream.get()
    rev = client.put(b'hot', b'v').header.revision
    told = {stream.get().watch_id for _ in range(1000)}
    TAP.equal(
        len(told), 1000, 'a thousand watches on one key all receive the event'
    )
    stream.send(progress_request=pb.WatchProgressRequest())
    TAP.equal(
        stream.get().header.revision,
        rev,
        'a progress request among many watches returns the current revision',
    )
    stream.close()
    watcher.close()
    TAP.ok(
        wait_until(lambda: ranges(server) == 0, 20),
        'all watches are unregistered when their client disconnects',
        str(ranges(server)),
    )


def answers_of(wire):
    """The whole messages that have come on stream 1."""
    data = b''.join(
        f[3] for f in wire.frames if f[0] == rawhttp2.DATA and f[2] == 1
    )
    answers = []
    while len(data) >= 5 and len(data) >= 5 + int.from_bytes(data[1:5], 'big'):
        size = 5 + int.from_bytes(data[1:5], 'big')
        answers.append(pb.WatchResponse.FromString(data[5:size]))
        data = data[size:]
    return answers


def test_stalled(server, client):
    """One client that does not read its socket, one that reads and gives no
    window."""
    create = pb.WatchRequest(
        create_request=pb.WatchCreateRequest(key=b's/', range_end=b's0')
    ).SerializeToString()
    stalled = [
        rawhttp2.Wire(server, receive_buffer=4096),
        rawhttp2.Wire(server),
    ]
    for wire in stalled:
        wire.send(
            rawhttp2.frame(
                rawhttp2.HEADERS,
                rawhttp2.END_HEADERS,
                1,
                rawhttp2.request_head(b'/etcdserverpb.Watch/Watch'),
            )
            + rawhttp2.frame(rawhttp2.DATA, 0, 1, rawhttp2.message(create)),
            read=False,
        )
    good_client = claviger.Client(server)
    good = claviger.Stream(good_client)
    good.create(key=b's/', range_end=b's0')
    TAP.ok(
        wait_until(lambda: ranges(server) == 3, 20),
        'two stalled watches and an active one are registered',
        str(ranges(server)),
    )
    kilobyte = b'x' * 1024
    for i in range(1000):
        client.call(
            'KV/Txn',
            success=[
                pb.RequestOp(
                    request_put=pb.PutRequest(key=b's/%d' % j, value=kilobyte)
                )
                for j in range(20)
            ],
        )
        if i % 100 == 0:
            stalled[1].receive(0.01)
    last = client.put(b's/end', b'v').header.revision
    seen = 0
    end = time.time() + 60 * claviger.SLOW
    while seen < last and time.time() < end:
        answer = good.get(1)
        if answer is not None and answer.events:
            seen = answer.events[-1].kv.mod_revision
    TAP.equal(
        seen,
        last,
        'an active watcher receives events up to the last revision beside stalled ones',
    )
    # 20 MB have passed
    if privileges.may_inspect(TAP, 'measuring the memory of stalled watches'):
        TAP.ok(
            all(
                rss_kb(wire.pid) < (12000 if claviger.SANITIZER else 8000)
                for wire in stalled
            ),
            'stalled watchers hold a bounded amount of memory',
            str([rss_kb(wire.pid) for wire in stalled]),
        )
    start = time.time()
    client.call('KV/Compact', revision=last, physical=True)
    TAP.ok(
        time.time() - start < 20 * claviger.SLOW,
        'a compaction does not wait for stalled watchers',
        '%.1f s' % (time.time() - start),
    )
    TAP.equal(
        client.put(b's/end', b'v').header.revision,
        last + 1,
        'puts succeed after a compaction beside stalled watchers',
    )
    # a client that reads again learns how far it got, and from where to go on
    window = (1 << 30).to_bytes(4, 'big')
    stalled[1].send(
        rawhttp2.frame(rawhttp2.WINDOW, 0, 0, window)
        + rawhttp2.frame(rawhttp2.WINDOW, 0, 1, window)
    )
    wait_until(
        lambda: stalled[1].receive(0.1) and answers_of(stalled[1])[-1].canceled
    )
    answers = answers_of(stalled[1])
    told = [e.kv.mod_revision for a in answers for e in a.events]
    TAP.equal(
        told,
        [told[0] + i // 20 for i in range(len(told))],
        'a stalled watcher that resumes first receives the buffered events in order',
    )
    TAP.ok(
        told[-1] < last
        and answers[-1].canceled
        and answers[-1].compact_revision == last
        and answers[-1].cancel_reason == ''
        and not answers[-1].events,
        'a stalled watcher that resumes is cancelled because the rest was compacted',
        str(answers[-1])[:500],
    )
    for wire in stalled:
        wire.close()
    good.close()
    good_client.close()


def test_kill(server, client):
    before = claviger.backends(server)
    victim = claviger.Client(server)
    stream = claviger.Stream(victim)
    for i in range(100):
        stream.create(key=b'kill/%d' % i, range_end=b'\0')
    TAP.ok(
        wait_until(lambda: ranges(server) == 100, 20),
        'a hundred watched ranges are registered',
        str(ranges(server)),
    )
    (backend,) = claviger.backends(server) - before
    os.kill(backend, signal.SIGKILL)
    TAP.ok(
        stream.ended() is not None,
        'a watch stream ends when its backend is killed',
    )
    TAP.ok(
        wait_until(lambda: ranges(server) == 0, 20),
        'the watches of a killed backend are unregistered',
        str(ranges(server)),
    )
    TAP.ok(
        client.put(b'kill/5', b'v').header.revision > 0,
        "other clients can write after a watcher's backend is killed",
    )
    stream.close()
    victim.close()


def main():
    # what else would end their connections, or the hold of somebody on an old
    # version, is not to do so before the test has looked
    server = claviger.Server(
        args=['--client-send-timeout', '10m', '--read-snapshot-max-age', '10m']
    ).start()
    client = claviger.Client(server)
    client.put(b'begin', b'v')
    for test in (test_many, test_stalled, test_kill):
        test(server, client)
    client.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
