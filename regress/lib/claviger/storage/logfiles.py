"""What the tests of clav_logdump and clav_check share."""

import json
import os
import struct
import subprocess

import claviger

ARGS = [
    '--argon2-memory=64',
    '--argon2-iterations=1',
    '--worker-restart-pause=0',
    '--raft-log-segment-bytes=1048576',
    '--checkpoint-interval=1h',
]


def launch(program, *args, env=(), **more):
    more.setdefault('stdout', subprocess.PIPE)
    return subprocess.Popen(
        [claviger.program(program), *map(str, args)],
        stderr=subprocess.PIPE,
        env={**claviger.SANITIZER_ENV, **os.environ, **dict(env)},
        text=True,
        **more,
    )


def finish(process):
    out, err = process.communicate(timeout=120 * claviger.SLOW)
    return subprocess.CompletedProcess(
        process.args, process.returncode, out, err
    )


def run(program, *args, **more):
    return finish(launch(program, *args, **more))


def entries(*args):
    return [
        json.loads(line)
        for line in run('clav_logdump', '--json', *args).stdout.splitlines()
    ]


def segment_path(data, number):
    return '%s/log/%016x.log' % (data, number)


def flip(path, offset):
    with open(path, 'r+b') as file:
        os.pwrite(
            file.fileno(),
            bytes([os.pread(file.fileno(), 1, offset)[0] ^ 0x40]),
            offset,
        )


def flip_entry(data, entry):
    """Damage an entry that entries(data, '--offsets') has listed."""
    flip(segment_path(data, int(entry['segment'], 16)), entry['offset'])


def crc32c(data, crc):
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


def add_segment(data, index, term, command, kind=1, cluster_id=None):
    """Write a further segment with one entry and right checksums
    (raft/segment.c)."""
    last = max(
        int(name[:16], 16)
        for name in os.listdir(data + '/log')
        if name.endswith('.log')
    )
    with open(segment_path(data, last), 'rb') as file:
        old = file.read(32)
    size, salt = 65536, 0x5A175A17
    header = old[:16] + struct.pack(
        '<Q8sQQQI', last + 1, cluster_id or old[24:], index, size, salt, 0
    )
    record = (
        struct.pack('<IQQIIII', len(command), index, term, 1, 0, salt, kind)
        + command
    )
    crcs = struct.pack(
        '<II', crc32c(header, 0), crc32c(record, crc32c(header, 0))
    )
    with open(segment_path(data, last + 1), 'wb') as file:
        file.write((header + crcs + record).ljust(size, b'\0'))
