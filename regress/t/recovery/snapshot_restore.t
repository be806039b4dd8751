#!/usr/bin/python3
# build: asan
"""clav_restore and clav_dump: what was saved comes back, what was altered does
not, and nothing half restored is ever served."""
import glob
import itertools
import json
import os
import random
import shutil
import signal
import subprocess

import grpc

import claviger
from claviger import authpb, error_of, run, wait_until

TAP = claviger.Tap()
RESTORE, DUMP = (
    claviger.program(name) for name in ('clav_restore', 'clav_dump')
)
COMPACTED = (
    grpc.StatusCode.OUT_OF_RANGE,
    'etcdserver: mvcc: required revision has been compacted',
)


class Side:
    """A server and what there is to compare of it."""

    def __init__(self, server):
        self.server = server
        self.client = claviger.Client(server)

    def log_in(self):
        answer = self.client.call(
            'Auth/Authenticate', name='root', password='pw'
        )
        self.client.token = answer.token

    def state(self):
        keys = self.client.range(b'\0', range_end=b'\0')
        old = self.client.range(
            b'\0', range_end=b'\0', revision=keys.header.revision - 5
        )
        users = self.client.call('Auth/UserList').users
        roles = {
            u: list(self.client.call('Auth/UserGet', name=u).roles)
            for u in users
        }
        role = self.client.call('Auth/RoleGet', role='r').perm
        status = self.client.call('Auth/AuthStatus')
        leases = self.client.call('Lease/LeaseLeases').leases
        attached = [
            list(
                self.client.call(
                    'Lease/LeaseTimeToLive', ID=lease.ID, keys=True
                ).keys
            )
            for lease in leases
        ]
        return (
            keys.header.revision,
            [k.SerializeToString() for k in keys.kvs],
            [k.SerializeToString() for k in old.kvs],
            sorted(roles.items()),
            str(role),
            (status.enabled, status.authRevision),
            [lease.ID for lease in leases],
            attached,
        )

    def hashes(self):
        return (
            self.client.call('Maintenance/HashKV').hash,
            self.client.call('Maintenance/Hash').hash,
        )


def make_source():
    # root logs in once
    side = Side(claviger.Server(args=['--auth-token-ttl', '36000']).start())
    put = lambda key, value, lease=0: side.client.put(key, value, lease=lease)
    for i in range(200):
        put(b'key%d' % (i % 50), b'value %d' % i)
    side.client.call('Lease/LeaseGrant', ID=4711, TTL=3000)
    put(b'leased', b'x', 4711)
    put(b'\xff\0binary', b'\xfe\n"\\')
    side.client.call('KV/Compact', revision=100)
    for name in ('root', 'bob'):
        side.client.call('Auth/UserAdd', name=name, password='pw')
    for name in ('root', 'r'):
        side.client.call('Auth/RoleAdd', name=name)
    side.client.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=authpb.Permission(permType=2, key=b'key', range_end=b'kez'),
    )
    for user, role in (('root', 'root'), ('bob', 'r')):
        side.client.call('Auth/UserGrantRole', user=user, role=role)
    side.client.call('Auth/AuthEnable')
    side.log_in()
    for i in range(5):
        put(b'key%d' % i, b'late')
    side.client.delete(b'key7')
    return side


def save(side, path):
    code, text = run(
        'etcdctl',
        '--endpoints',
        side.server.endpoint,
        '--user',
        'root:pw',
        'snapshot',
        'save',
        path,
        env=claviger.etcdctl_environment(),
    )
    assert code == 0, text


def restored(path, *args):
    """A server over what clav_restore makes of the file."""
    server = claviger.Server()
    code, text = run(RESTORE, path, '--data-dir', server.data, *args)
    TAP.ok(
        code == 0 and text.startswith('restored revision'),
        'clav_restore succeeds with the options [%s]' % ' '.join(args),
        text,
    )
    side = Side(server.start())
    side.log_in()
    return side


def test_comes_back(source, path):
    want, hashes = source.state(), source.hashes()
    side = restored(path)
    TAP.equal(
        side.state(),
        want,
        'a restore preserves keys, history, leases, users, roles and permissions',
    )
    TAP.equal(
        side.hashes(), hashes, 'a restored server has the same Hash and HashKV'
    )
    bob = claviger.Client(side.server)
    bob.token = bob.call('Auth/Authenticate', name='bob', password='pw').token
    TAP.equal(
        error_of(lambda: bob.put(b'other')),
        (grpc.StatusCode.PERMISSION_DENIED, 'etcdserver: permission denied'),
        "a restored server denies a write outside the user's permissions",
    )
    revision = bob.put(b'key1').header.revision
    TAP.equal(
        revision,
        want[0] + 1,
        'a restored server continues with the next revision',
    )

    def put_with_short_lease():
        lease = side.client.call('Lease/LeaseGrant', TTL=1).ID
        side.client.put(b'short', lease=lease)

    # the lease may expire before the put
    assert wait_until(lambda: error_of(put_with_short_lease) is None)
    TAP.ok(
        wait_until(lambda: not side.client.range(b'short').kvs),
        'leases expire on a restored server with authentication enabled',
    )
    side.server.kill9()
    side.server.start()
    again = claviger.Client(side.server)
    again.token = again.call(
        'Auth/Authenticate', name='bob', password='pw'
    ).token
    TAP.equal(
        again.range(b'key1').kvs[0].mod_revision,
        revision,
        'a write to a restored server survives kill -9',
    )
    TAP.equal(side.server.stop(), 0, 'the server shuts down cleanly')


def test_bump(source, path):
    revision = source.state()[0]
    side = restored(
        path,
        '--bump-revision',
        '1000000',
        '--mark-compacted',
        '--name',
        'other',
        '--initial-cluster-token',
        'another',
    )
    now = side.client.range(b'leased')
    TAP.equal(
        now.header.revision,
        revision + 1000000,
        '--bump-revision raises the revision by the given amount',
    )
    TAP.equal(now.kvs[0].value, b'x', '--bump-revision preserves the keys')
    TAP.equal(
        error_of(lambda: side.client.range(b'leased', revision=revision)),
        COMPACTED,
        '--mark-compacted makes earlier revisions unreadable',
    )
    TAP.ok(
        now.header.cluster_id
        != source.client.call('Maintenance/Status').header.cluster_id,
        'another cluster token gives the restored server another cluster ID',
    )
    side.server.stop()


def test_altered(path, directory):
    data = open(path, 'rb').read()
    numbers = random.Random(1)
    target = os.path.join(directory, 'target')
    wrong = os.path.join(directory, 'wrong')
    accepted, unclear, left = [], [], []

    def attempt(name, content):
        with open(wrong, 'wb') as file:
            file.write(content)
        code, text = run(RESTORE, wrong, '--data-dir', target)
        if code == 0:
            accepted.append(name)
        if 'snapshot "' not in text:
            unclear.append((name, text))
        if os.path.exists(target):
            left.append(name)

    for cut in [
        0,
        1,
        8,
        12,
        20,
        len(data) - 1,
        len(data) - 32,
        len(data) - 33,
        len(data) - 512,
    ] + [numbers.randrange(len(data)) for _ in range(25)]:
        attempt('cut at %d' % cut, data[:cut])
    for _ in range(40):
        at, bit = numbers.randrange(len(data)), 1 << numbers.randrange(8)
        attempt(
            'bit %d at %d' % (bit, at),
            data[:at] + bytes([data[at] ^ bit]) + data[at + 1 :],
        )
    attempt('more', data + data[:512])
    TAP.equal(accepted, [], 'no truncated or altered snapshot is restored')
    TAP.equal(
        unclear, [], 'each error about a damaged snapshot names the snapshot'
    )
    TAP.equal(left, [], 'a rejected snapshot leaves no data directory behind')

    other_hash = data[:-1] + bytes([data[-1] ^ 1])
    with open(wrong, 'wb') as file:
        file.write(other_hash)
    os.makedirs(os.path.join(target, 'lost+found'))
    TAP.equal(
        run(RESTORE, wrong, '--data-dir', target, '--skip-hash-check=false')[0],
        1,
        '--skip-hash-check=false still checks the hash',
    )
    code, text = run(
        RESTORE,
        wrong,
        '--data-dir',
        target,
        '--skip-hash-check=true',
        '--mark-compacted=false',
    )
    TAP.equal(
        code,
        0,
        '--skip-hash-check restores a snapshot with a wrong hash, even next to lost+found',
    )
    code, text = run(RESTORE, path, '--data-dir', target)
    TAP.ok(
        code == 1 and 'is not empty' in text,
        'clav_restore refuses a directory that is not empty',
        text,
    )


def test_usage(path, directory):
    for args, want in (
        (('--bump-revision', '5'), 'must be used together'),
        (('--mark-compacted',), 'must be used together'),
        (('--bump-revision', 'x'), 'not a number'),
        (('--bump-revision', '-5'), 'not a number'),
        (('--replace=perhaps',), 'neither true nor false'),
        (('more',), 'one snapshot file'),
        (('--initial-advertise-peer-urls', 'x'), 'URL'),
    ):
        code, text = run(
            RESTORE, path, '--data-dir', os.path.join(directory, 'none'), *args
        )
        TAP.ok(
            code == 2 and want in text,
            'clav_restore %s is a usage error: %s' % (' '.join(args), want),
            text,
        )
    code, text = run(RESTORE, path)
    TAP.ok(
        code == 2 and '--data-dir' in text,
        'clav_restore requires --data-dir',
        text,
    )
    code, text = run(
        RESTORE,
        path,
        '--data-dir',
        os.path.join(directory, 'none'),
        '--initial-cluster',
        'x=http://a:1',
    )
    TAP.ok(
        code == 1 and "couldn't find local name" in text,
        'clav_restore rejects an --initial-cluster that lacks this member',
        text,
    )
    code, text = run(
        RESTORE, '/no/such/file', '--data-dir', os.path.join(directory, 'none')
    )
    TAP.ok(
        code == 1 and 'could not open' in text,
        'clav_restore reports a missing snapshot file',
        text,
    )
    TAP.ok(
        not os.path.exists(os.path.join(directory, 'none')),
        'no failed clav_restore leaves a data directory behind',
    )


def test_cut_short(path, directory):
    """Everything is killed in the middle: no server starts in what is there."""
    for point in ('init-announced', 'init-tables-made', 'init-before-marker'):
        server = claviger.Server()
        trigger = os.path.join(directory, point)
        open(trigger, 'w').close()
        process = subprocess.Popen(
            [RESTORE, path, '--data-dir', server.data],
            start_new_session=True,
            env=dict(
                os.environ,
                CLAVIGER_INJECT='%s?%s=sleep:600000' % (point, trigger),
            ),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        TAP.ok(
            wait_until(lambda: not os.path.exists(trigger), 30),
            'clav_restore reaches the injection point ' + point,
        )
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        # its child has the lock until it is gone, too
        wait_until(
            lambda: not claviger.group_lives(process.pid, server.data), 30
        )
        code, text = claviger.tool(
            'claviger',
            '--data-dir',
            server.data,
            '--listen-client-urls',
            server.url,
            '--advertise-client-urls',
            server.url,
        )
        TAP.ok(
            code != 0 and 'only partially restored' in text,
            'the server refuses to start after clav_restore was killed at %s'
            % point,
            text,
        )


def files_of(directory):
    """The contents of each file but the lock and the spare pid file, by its
    path in the directory."""
    return {
        path: open(os.path.join(directory, path), 'rb').read()
        for path in glob.glob('**', root_dir=directory, recursive=True)
        if os.path.isfile(os.path.join(directory, path))
        and path not in ('claviger.lock', 'claviger.pid.new')
    }


def test_in_place(source, path):
    """A directory of clav_ctl init, and then one that has served."""
    server = claviger.Server(['--raft-log-segment-bytes=1048576'])
    restore = lambda *args, inject='': run(
        RESTORE,
        path,
        '-D',
        server.data,
        *args,
        env=dict(os.environ, CLAVIGER_INJECT=inject),
    )
    prepare = lambda data: claviger.tool(
        'clav_ctl', 'init', '-D', data, '--', *server.args
    )
    prepare(server.data + '2')
    TAP.equal(
        run(RESTORE, path, '-D', server.data + '2')[0],
        0,
        'a directory of clav_ctl init needs no --replace',
    )
    TAP.equal(
        run(RESTORE, path, '-D', server.data + '2')[0],
        1,
        'a restored directory is not overwritten without --replace',
    )

    prepare(server.data)
    with open(server.data + '/claviger.conf', 'a') as file:
        file.write('raft_log_segment_bytes = 1048576; log_level = "fatal";')
    server.args.append('--log-level=info')
    server.start().put(b'precious')
    TAP.like(
        restore('--replace')[1],
        'is in use',
        '--replace refuses the directory of a running server',
    )
    server.stop()
    before = files_of(server.data)
    TAP.like(
        restore()[1],
        '--replace',
        'a directory that a server has used is refused without --replace',
    )
    TAP.like(
        restore('--replace', '--initial-cluster', 'x=http://a:1')[1],
        'local name',
        '--replace rejects an --initial-cluster that lacks this member',
    )
    TAP.like(
        restore('--replace', inject='init-log-made=kill')[1],
        'nothing was restored',
        '--replace reports that nothing was restored if it cannot write the new data',
    )
    os.rename(server.data + '/log', server.dir + '/log')
    os.symlink('../log', server.data + '/log')
    TAP.like(
        restore('--replace')[1],
        'log" is a link or a mount point',
        '--replace refuses a log directory that is a symbolic link',
    )
    os.unlink(server.data + '/log')
    os.rename(server.dir + '/log', server.data + '/log')
    TAP.ok(
        files_of(server.data) == before,
        'no failed --replace changes the data directory',
    )

    shutil.copytree(server.data, server.data + '.served')
    wrong = []
    for step in itertools.count(1):
        shutil.rmtree(server.data)
        shutil.copytree(server.data + '.served', server.data)
        if (
            restore(
                '--replace',
                inject='restore-step@%d=%s'
                % (step, 'kill' if step % 2 else 'error:28'),
            )[0]
            == 0
        ):
            break
        if os.path.exists(server.data + '/claviger.restore'):
            text = claviger.tool(
                'claviger', '--check', '--data-dir', server.data
            )[1]
            wrong += [(step, text)] * (
                'only partially restored' not in text
                or 'before-restore.*; remove' not in restore('--replace')[1]
            )
        now = files_of(server.data)
        wrong += [
            (step, name)
            for name, content in before.items()
            if now.get(
                name
                if name.endswith(('.conf', 'member'))
                else 'before-restore.1/' + name
            )
            != content
        ]
        wrong += [
            (step, name)
            for name in ('claviger.version', 'log/vote')
            if name not in now
        ]
    TAP.ok(
        step > 10 and wrong == [],
        'after an interrupted --replace no server starts, and a second restore keeps all old data',
        str(wrong),
    )
    side = Side(server.start())
    side.log_in()
    TAP.equal(
        side.state(),
        source.state(),
        'the server has the state of the snapshot after --replace',
    )
    server.stop()

    os.makedirs(server.dir + '/other/log')
    TAP.like(
        run(RESTORE, path, '-D', server.dir + '/other', '--replace')[1],
        'not created by claviger',
        "--replace refuses another program's directory",
    )


def test_dump(source, path):
    code, text = run(DUMP, path)
    lines = [json.loads(line) for line in text.splitlines()]
    TAP.equal(code, 0, 'clav_dump reads a snapshot')
    TAP.equal(
        lines[0]['snapshot']['revision'],
        source.state()[0],
        "clav_dump shows the snapshot's revision",
    )
    TAP.ok(
        'argon2' not in text
        and {
            l['name']: l['has_password']
            for l in lines
            if l.get('table') == 'user'
        }
        == {'root': True, 'bob': True},
        'clav_dump shows users without their password hashes',
    )
    keys = {
        l['key']: l
        for l in lines
        if l.get('table') == 'key' and 'key' in l and not l.get('deleted')
    }
    TAP.equal(
        (keys['leased']['value'], keys['leased']['lease']),
        ('x', '%x' % 4711),
        'clav_dump shows the value and the lease of a key',
    )
    TAP.equal(
        [l['remaining_ttl'] > 0 for l in lines if l.get('table') == 'lease'],
        [True],
        'clav_dump shows the remaining TTL of a lease',
    )
    TAP.ok(
        any(l.get('key_base64') == '/wBiaW5hcnk=' for l in lines),
        'clav_dump shows a binary key in base64',
    )
    TAP.ok(
        'argon2' in run(DUMP, path, '--show-password-hashes')[1],
        'clav_dump --show-password-hashes shows the password hashes',
    )
    code, text = run(DUMP, path, '--summary')
    TAP.equal(
        len(text.splitlines()), 1, 'clav_dump --summary prints a single line'
    )
    data = open(path, 'rb').read()
    with open(path + '.wrong', 'wb') as file:
        file.write(data[:-1])
    TAP.equal(
        run(DUMP, path + '.wrong')[0],
        1,
        'clav_dump rejects a truncated snapshot',
    )


def test_dump_of_a_server(source, directory):
    code, text = run(
        DUMP, '--endpoint', source.server.endpoint, '--user', 'root:pw'
    )
    want = run(DUMP, os.path.join(directory, 'snapshot'))[1].splitlines()
    TAP.ok(
        code == 0 and text.splitlines()[1:] == want[1:],
        'clav_dump --endpoint shows the same records as a saved snapshot',
        text[:2000],
    )
    code, text = run(
        DUMP, '--endpoint', source.server.endpoint, '--user', 'root:wrong'
    )
    TAP.ok(
        code == 1 and 'authentication failed' in text,
        'clav_dump --endpoint fails with a wrong password',
        text,
    )
    code, text = run(DUMP, '--endpoint', source.server.endpoint)
    TAP.ok(
        code == 1 and 'user name is empty' in text,
        'clav_dump --endpoint fails without credentials',
        text,
    )
    code, text = run(DUMP, '--endpoint', '127.0.0.1:%d' % claviger.free_port())
    TAP.ok(
        code == 1 and 'could not connect' in text,
        'clav_dump --endpoint fails if no server is listening',
        text,
    )

    ca = claviger.make_certificates(directory)
    certificate = lambda name: os.path.join(directory, name)
    server = claviger.Server(
        scheme='https',
        args=[
            '--cert-file',
            certificate('server.crt'),
            '--key-file',
            certificate('server.key'),
        ],
    ).start()
    code, text = run(DUMP, '--endpoint', server.url, '--cacert', ca)
    TAP.ok(
        code == 0 and '"revision":1,' in text,
        'clav_dump --endpoint works over TLS',
        text,
    )
    code, text = run(DUMP, '--endpoint', server.url)
    TAP.ok(
        code == 1 and 'TLS handshake' in text,
        'clav_dump --endpoint rejects a certificate from an unknown CA',
        text,
    )
    server.stop()


def main():
    source = make_source()
    directory = source.server.dir
    path = os.path.join(directory, 'snapshot')
    save(source, path)
    test_comes_back(source, path)
    test_bump(source, path)
    test_altered(path, directory)
    test_usage(path, directory)
    test_cut_short(path, directory)
    test_in_place(source, path)
    test_dump(source, path)
    test_dump_of_a_server(source, directory)
    TAP.equal(source.server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
