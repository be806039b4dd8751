"""Searches the memory of a process for a private key."""
import re
import subprocess


def traces(path):
    """Pieces of the private key as it may appear in memory: the text of the file, the
    number, and the number in the order of OpenSSL's big numbers."""
    text = open(path, 'rb').read().split(b'\n')[1][8:40]
    shown = subprocess.run(['openssl', 'pkey', '-in', path, '-noout', '-text'],
                           check=True, stdout=subprocess.PIPE, encoding='ascii').stdout
    digits = re.search(r'(?:priv|prime1):\n((?: +[0-9a-f:]+\n)+)', shown).group(1)
    number = bytes.fromhex(re.sub('[^0-9a-f]', '', digits)).lstrip(b'\0')[:32]
    return [text, number[4:28], number[4:28][::-1]]


def has_key(pid, path):
    """Whether a piece of the key is in the process's private memory."""
    wanted = traces(path)
    with open('/proc/%d/maps' % pid) as maps, open('/proc/%d/mem' % pid, 'rb', 0) as memory:
        for line in maps:
            first, last, mode = re.match(r'(\w+)-(\w+) (\S+)', line).groups()
            first, size = int(first, 16), int(last, 16) - int(first, 16)
            # more than 1 GB is only what a sanitizer notes about other memory
            if mode[0] != 'r' or mode[3] != 'p' or '[v' in line or size > 1 << 30:
                continue
            try:
                memory.seek(first)
                found = memory.read(size)
            except OSError:
                continue
            if any(piece in found for piece in wanted):
                return True
    return False
