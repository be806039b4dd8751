#!/usr/bin/python3
# build: asan
# access checks
"""The test speaks state/snapshot/snapwire.h: as a caller that may not have a
snapshot, and as a sender of bad ones."""
import socket
import struct

import claviger
from claviger import Cluster
from claviger.client.peerwire import FORMAT, receive
from claviger.server.catchup import FLAGS, launch, table_dirs, wait_log
from claviger.storage import logfiles

TAP = claviger.Tap()
HELLO, ANSWER, CALL = 128, 129, 131
(
    GET_MEMBERS,
    MEMBERS,
    GET_SNAPSHOT,
    HEAD,
    RECORDS,
    DONE,
    WAIT,
    GONE,
    REFUSED,
) = range(1, 10)


def seal(data):
    return data + struct.pack(
        '<I', logfiles.crc32c(data, 0xFFFFFFFF) ^ 0xFFFFFFFF
    )


def send(sock, body, kind=CALL):
    sock.sendall(struct.pack('<IB', len(body), kind) + body)


def ask(caller, kind=GET_SNAPSHOT, snapshot_id=1, position=0, index=0):
    """The frames of the answer.  All numbers here fit into one byte."""
    with socket.create_connection(('127.0.0.1', first.peer_port)) as sock:
        send(
            sock,
            b'CLVP'
            + struct.pack(
                '<HHBQQQB',
                FORMAT,
                FORMAT,
                1,
                cluster_id if caller else 0,
                caller,
                0,
                0,
            ),
            HELLO,
        )
        receive(sock)
        send(
            sock,
            seal(bytes([kind, 0, 0, snapshot_id, position, index]) + bytes(5)),
        )
        frame = receive(sock)
        return [frame, receive(sock)] if frame[0] == HEAD else [frame]


def kind_of(*args, **more):
    return ask(*args, **more)[0][0]


def answer(listener, *frames):
    with listener.accept()[0] as sock:
        receive(sock)
        send(
            sock,
            b'CLVP' + struct.pack('<BHQQ', 0, 1, cluster_id, first.id),
            ANSWER,
        )
        receive(sock)
        for frame in frames:
            send(sock, frame)


def test_callers():
    TAP.equal(
        [kind_of(0), kind_of(12345)],
        [REFUSED] * 2,
        'only members get a snapshot',
    )
    TAP.equal(
        kind_of(a.id, DONE),
        REFUSED,
        'the sender refuses a frame that is not a request',
    )
    TAP.equal(
        kind_of(a.id, index=127),
        WAIT,
        'the sender defers a request for a snapshot newer than its state',
    )
    TAP.equal(
        kind_of(a.id, snapshot_id=2, position=1),
        GONE,
        'a transfer cannot be resumed with another snapshot ID',
    )
    TAP.equal(
        [kind_of(b.id), kind_of(c.id)],
        [HEAD, WAIT],
        'the sender serves at most two snapshots at a time',
    )


def test_senders():
    (members,) = ask(0, GET_MEMBERS)
    head, records = ask(a.id)
    first.stop()
    on_off = b'\1\x0bauthEnabled\1\0'
    for text, frames in (
        ('a frame is damaged', [head, records.replace(b'value', b'VALUE')]),
        ('a frame is out of order', [records]),
        (
            'the record is not a user',
            [head, seal(records[:-4].replace(b'alice', b'mally'))],
        ),
        ('a record cannot be decoded', [head, seal(records[:-5])]),
        (
            'authEnabled is missing',
            [
                seal(head[:10] + bytes([head[10] - 1]) + head[11:-4]),
                seal(records[:-4].replace(on_off, b'')),
            ],
        ),
    ):
        with first.take_peer_port() as listener:
            listener.settimeout(60 * claviger.SLOW)
            launch(a)
            answer(listener, members)
            answer(listener, *frames)
        wait_log(a, text)
        TAP.ok(
            'tables.new' not in table_dirs(a),
            'the receiver rejects an invalid snapshot: ' + text,
        )
        a.wipe()


cluster = Cluster(1, FLAGS).start()
first = cluster[0]
cluster_id = first.put('key', 'value').header.cluster_id
first.call('Auth/UserAdd', name='alice', password='secret')
a, b, c = (cluster.add(args=['--election-timeout=20000']) for _ in range(3))
cluster.wait(
    lambda: b'has not reached' in ask(c.id, index=127)[0]
    and kind_of(a.id) == kind_of(b.id) == HEAD,
    'the new members in the configuration',
)
test_callers()
test_senders()
TAP.done()
