"""What the tests of encryption at rest share."""

import os
import struct
import subprocess
import tempfile

import claviger
from claviger import tool
from claviger.auth import keytrace
from claviger.client import console
from claviger.storage import logfiles

# these tests choose their keys themselves
os.environ.pop('CLAVIGER_ENCRYPTION_KEY_FILE', None)

VALUE, NAME, HASH = b'marked-value', b'marked-name', b'$argon2id$'
CONVERT = '--encrypt-existing-data'
_dir = tempfile.TemporaryDirectory(prefix='keys-')


def key_file(*texts):
    """A new file with these keys."""
    fd, path = tempfile.mkstemp(dir=_dir.name)
    os.close(fd)
    write(path, *texts)
    return path


def write(path, *texts):
    with open(path, 'w') as file:
        file.write('\n'.join(texts) + '\n')


def master_key():
    return os.urandom(32).hex()


def recovery_key():
    """The private and the public half, as texts."""
    private = subprocess.check_output(
        ['openssl', 'genpkey', '-quiet', '-algorithm', 'RSA'], text=True
    )
    return private, subprocess.check_output(
        ['openssl', 'pkey', '-pubout'], input=private, text=True
    )


def files(*paths):
    """{path: contents} of the regular files at or below the paths."""
    found = [
        os.path.join(directory, name)
        for path in paths
        for directory, _, names in os.walk(path)
        for name in names
    ]
    contents = {}
    for path in filter(os.path.isfile, found + list(paths)):
        try:
            with open(path, 'rb') as file:
                contents[path] = file.read()
        except FileNotFoundError:  # its server runs
            pass
    return contents


def marked(*paths):
    """A line for each marker in each file."""
    return [
        '%s has %s' % (path, marker)
        for path, data in files(*paths).items()
        for marker in (VALUE, NAME, HASH)
        if marker in data
    ]


def memory_has(pid, secret):
    return any(secret in part for part in keytrace.memory(pid, 'rw-p'))


def has_key_store(pid):
    fds = '/proc/%d/fd/' % pid
    return any('data keys' in os.readlink(fds + fd) for fd in os.listdir(fds))


def fill(member, user, n=20, size=100):
    """Marked keys and values, a deleted one, a password, and a role with a
    marked range."""
    for i in range(n):
        member.put(
            NAME + b'/%s/%d' % (user.encode(), i), VALUE.ljust(size, b'.')
        )
    member.put(NAME + b'/deleted', VALUE)
    member.delete(NAME + b'/deleted')
    member.call('Auth/UserAdd', name=user, password='password')
    member.call('Auth/RoleAdd', name=user)
    member.call('Auth/RoleGrantPermission', name=user, perm={'key': NAME})


def count(member):
    return member.range(NAME, range_end=NAME + b'~', count_only=True).count


def state(member):
    """The row of the console's table."""
    client = console.Client(member, path=member.data + '/.s.PGSQL.2378')
    names = 'is_encrypted, master_key, recovery_key, data_key, older_keys'
    (row,) = client.ask('SELECT %s FROM encryption' % names)
    client.close()
    return dict(zip(names.split(', '), row))


def rotate(member):
    """(exit status, output); after a success the raft worker has the new key."""
    before = state(member)['data_key']
    status, text = tool('clav_ctl', 'rotate-key', '-D', member.data)
    if status == 0:
        member.cluster.wait(
            lambda: state(member)['data_key'] != before, 'the new key'
        )
    return status, text


def refusal(member, *args):
    """The log of a start with only these arguments, if it fails."""
    usual, member.args = member.args, list(args)
    member.launch()
    claviger.wait_until(
        lambda: member.process.poll() is not None or member.state() == 'ready',
        60,
    )
    status = member.process.poll()
    member.kill9()
    member.args = usual
    return member.log_text() if status else 'the server has started'


def put_file(path, data):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, 'wb') as file:
        file.write(data)


def forged_vote(vote):
    """The contents of a vote file with a huge term and correct checksums."""
    fronts = [
        vote[at : at + 24] + struct.pack('<QQ', 1 << 40, 0) for at in (0, 512)
    ]
    return b''.join(
        front
        + struct.pack('<I', logfiles.crc32c(front, 0))
        + vote[at + 44 : at + 512]
        for front, at in zip(fronts, (0, 512))
    )
