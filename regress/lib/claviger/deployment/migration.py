"""What the tests of moves between etcd and Claviger share."""

import glob
import gzip
import hashlib
import itertools
import json
import os
import subprocess
import tempfile

import grpc

import claviger
from claviger import Stream, tool
from claviger.server import etcd

SAMPLES = os.path.join(claviger.TOP, 'regress', 'data', 'etcd')
SAMPLE_USERS = {
    name: name + '-pw'
    for name in ('root', 'alice', 'bob', 'noroles', 'cn-only')
}
ALL = dict(key=b'\0', range_end=b'\0')
_directory = tempfile.mkdtemp(prefix='files-', dir=claviger.TMP)
_numbers = itertools.count()


def new_path(contents=None):
    path = os.path.join(_directory, 'file%d' % next(_numbers))
    if contents is not None:
        with open(path, 'wb') as file:
            file.write(contents)
    return path


def sample(name):
    with gzip.open(os.path.join(SAMPLES, 'etcd-%s.db.gz' % name)) as file:
        return file.read()


def new_etcd():
    return etcd.Etcd(['--heartbeat-interval=10', '--election-timeout=100'])


def etcd_restore(path, data, *options):
    """etcd's tool checks the tree of a snapshot, and makes a data directory of
    it.  Returns the status."""
    for command in (
        ['restore', path, '--data-dir', data, *options],
        ['status', path, '-w', 'json'],
    ):
        done = subprocess.run(
            [etcd.ETCDUTL, 'snapshot', *command], capture_output=True, text=True
        )
        assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def start_etcd(path):
    """An etcd with the data of a snapshot."""
    server = new_etcd()
    etcd_restore(path, server.data)
    return server.start()


def stop_etcd(server):
    server.process.terminate()
    server.process.wait()


def save(server, user=None):
    """The path of a new snapshot of either kind of server."""
    path = new_path()
    done = subprocess.run(
        ['etcdctl', '--endpoints', server.endpoint, 'snapshot', 'save', path]
        + ['--user', user] * bool(user),
        env=claviger.etcdctl_environment(),
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    return path


def files_of(directory):
    """The time and a hash of the start of each file, by its path."""
    return {
        path: (
            os.stat(path).st_mtime_ns,
            hashlib.sha256(open(path, 'rb').read(1 << 20)).digest(),
        )
        for path in glob.glob(directory + '/**', recursive=True)
        if os.path.isfile(path)
    }


def move_in(path, server=None):
    """(a running Claviger with this data, the messages of clav_restore)"""
    server = server or claviger.Server(claviger.CHEAP_LOGINS)
    status, text = tool('clav_restore', path, '-D', server.data)
    assert status == 0, text
    return server.start(), text


def refusal(path, *options):
    """The message of a clav_restore that fails and leaves nothing, else ''."""
    target = new_path()
    status, text = tool('clav_restore', path, '-D', target, *options)
    return text if status == 1 and not os.path.exists(target) else ''


def connect(server, user=None, password=None):
    """A client of either kind of server, which has logged in if there is a
    user."""
    client = claviger.Client(server)
    if user:
        client.token = client.call(
            'Auth/Authenticate', name=user, password=password
        ).token
    return client


def may(client, method, **fields):
    """Whether the call is permitted.  It must not fail for another reason."""
    error = claviger.error_of(lambda: client.call(method, **fields))
    assert error is None or 'permission denied' in error[1], error
    return error is None


def login(server, user, password):
    """A client, or None if the password is rejected."""
    try:
        return connect(server, user, password)
    except grpc.RpcError as error:
        assert 'authentication failed' in error.details(), error
        return None


def history(root):
    """The keys at each revision that can be read, and the events between them."""
    last = root.range(b'a').header.revision
    states = {}
    try:
        for revision in range(last, 0, -1):
            states[revision] = root.call(
                'KV/Range', revision=revision, **ALL
            ).kvs[:]
    except grpc.RpcError as error:
        assert 'compacted' in error.details(), error
    events = []
    stream = Stream(root)
    stream.create(start_revision=min(states) + 1, **ALL)
    while min(states) < last and not (
        events and events[-1].kv.mod_revision == last
    ):
        events += stream.get().events
    stream.close()
    return states, events


def leases(root):
    found = [
        root.call('Lease/LeaseTimeToLive', ID=lease.ID, keys=True)
        for lease in root.call('Lease/LeaseLeases').leases
    ]
    return {lease.ID: (lease.grantedTTL, sorted(lease.keys)) for lease in found}


def accounts(root):
    return (
        {
            name: root.call('Auth/UserGet', name=name).roles[:]
            for name in root.call('Auth/UserList').users
        },
        {
            name: root.call('Auth/RoleGet', role=name).perm[:]
            for name in root.call('Auth/RoleList').roles
        },
    )


def permissions(session):
    """For some keys: may the user read it, and write it?  Changes nothing.
    None without a login."""
    return session and [
        (
            key,
            may(session, 'KV/Range', key=key),
            may(session, 'KV/Txn', failure=[dict(request_put=dict(key=key))]),
        )
        for key in (b'a', b'a/1', b'a/3', b'l/1', b'n/1', b'z')
    ]


def view(server, passwords):
    """All that clients can see.  No passwords: authentication is off."""
    root = (
        connect(server, 'root', passwords['root'])
        if passwords
        else connect(server)
    )
    return {
        'history': history(root),
        'leases': leases(root),
        'users and roles': accounts(root),
        'without a login': claviger.error_of(
            lambda: connect(server).range(b'a')
        ),
        'logins and permissions': {
            (user, typed): permissions(login(server, user, typed))
            for user in passwords
            for typed in (passwords[user], '')
        },
    }


def view_of_copy(server, passwords):
    """view() without its transactions in the log of this etcd."""
    copy = start_etcd(save(server, 'root:' + passwords['root']))
    found = view(copy, passwords)
    copy.kill9()
    return found


def compare(tap, got, want, name):
    for part in want:
        # printing these values takes longer than the rest of the test
        is_equal = got[part] == want[part]
        tap.ok(
            is_equal,
            '%s: clients see no difference in "%s"' % (name, part),
            '' if is_equal else '%.3000r\n%.3000r' % (got[part], want[part]),
        )
