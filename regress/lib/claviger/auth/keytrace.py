"""Searches the memory of a process for a private key or another secret."""

import errno
import mmap
import os
import re
import subprocess


def memory(pid, mode, max_bytes=1 << 30):
    """Yield the readable parts of the mappings whose permissions match the
    regular expression `mode`.

    A mapping of more than max_bytes is only what a sanitizer notes about other
    memory.
    """
    with (
        open('/proc/%s/maps' % pid) as maps,
        open('/proc/%s/mem' % pid, 'rb', 0) as file,
    ):
        for line in maps:
            first, last, permissions = re.match(
                r'(\w+)-(\w+) (\S+)', line
            ).groups()
            at, end = int(first, 16), int(last, 16)
            if (
                not re.match(mode, permissions)
                or '[v' in line
                or end - at > max_bytes
            ):
                continue
            while at < end:
                try:
                    part = os.pread(file.fileno(), end - at, at)
                except OSError as error:
                    # since glibc 2.42, the guard page of a thread's stack lies
                    # within the mapping
                    if error.errno != errno.EIO:
                        raise
                    part = b''
                yield part
                at += len(part) or mmap.PAGESIZE


def traces(path):
    """Pieces of the private key as it may appear in memory: the text of the
    file, the number, and the number in the order of OpenSSL's big numbers."""
    text = open(path, 'rb').read().split(b'\n')[1][8:40]
    shown = subprocess.run(
        ['openssl', 'pkey', '-in', path, '-noout', '-text'],
        check=True,
        stdout=subprocess.PIPE,
        encoding='ascii',
    ).stdout
    digits = re.search(r'(?:priv|prime1):\n((?: +[0-9a-f:]+\n)+)', shown).group(
        1
    )
    number = bytes.fromhex(re.sub('[^0-9a-f]', '', digits)).lstrip(b'\0')[:32]
    return [text, number[4:28], number[4:28][::-1]]


def has_key(pid, path):
    """Whether a piece of the key is in the process's private memory."""
    wanted = traces(path)
    return any(
        piece in part for part in memory(pid, 'r..p') for piece in wanted
    )
