#!/usr/bin/python3
"""Roles that exist without being added, for jobs that need one right of root."""
import subprocess

import grpc

import claviger
from claviger import error_of, pb, token_of
from claviger.auth import access

TAP = claviger.Tap()
DENIED = (grpc.StatusCode.PERMISSION_DENIED, 'etcdserver: permission denied')
ROLES = ['clav_snapshot', 'clav_compact', 'clav_status', 'clav_console']


def snapshot(client):
    stub = client.stub('Maintenance/Snapshot')
    return b''.join(
        part.blob
        for part in stub(
            pb.SnapshotRequest(), timeout=60, metadata=client.metadata()
        )
    )


def calls(client, revision):
    return {
        'Snapshot': lambda: snapshot(client),
        'Compact': lambda: client.call('KV/Compact', revision=revision),
        'Defragment': lambda: client.call('Maintenance/Defragment'),
        'Hash': lambda: client.call('Maintenance/Hash'),
        'HashKV': lambda: client.call('Maintenance/HashKV'),
        'Put': lambda: client.put(b'a', b'x').header.revision,
        'UserList': lambda: client.call('Auth/UserList'),
        'RoleList': lambda: client.call('Auth/RoleList'),
    }


MAY = {
    None: [],
    'clav_snapshot': ['Snapshot'],
    'clav_compact': ['Compact', 'Defragment'],
    'clav_status': [],
    'clav_console': [],
}


def main():
    server = claviger.Server(args=claviger.CHEAP_LOGINS).start()
    access.set_up_auth(server)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    root.call('Auth/UserAdd', name='job', password='job')
    job = claviger.Client(server, token=token_of(server, 'job', 'job'))
    for role in [None] + ROLES:
        if role:
            TAP.equal(
                error_of(
                    lambda: root.call(
                        'Auth/UserGrantRole', user='job', role=role
                    )
                ),
                None,
                role + ' can be granted',
            )
        revision = root.put(b'z', b'x').header.revision
        found = {
            name: error_of(call) for name, call in calls(job, revision).items()
        }
        TAP.equal(
            found,
            {name: None if name in MAY[role] else DENIED for name in found},
            (
                'a predefined role permits %s among the maintenance and admin calls'
                % (' and '.join(MAY[role]) or 'nothing')
                if role
                else 'a user without a role is denied all maintenance and admin calls'
            ),
        )
        if role:
            root.call('Auth/UserRevokeRole', name='job', role=role)
    TAP.ok(
        error_of(
            lambda: root.call(
                'Auth/UserGrantRole', user='job', role='clav_other'
            )
        )
        is not None,
        'a clav_ role that is not predefined cannot be granted before it is added',
    )
    TAP.equal(
        list(root.call('Auth/RoleList').roles),
        ['r', 'root'],
        'RoleList omits the predefined roles',
    )
    hashes = lambda: [
        error_of(calls(job, 0)[name]) for name in ('HashKV', 'Hash')
    ]
    for role in ('clav_status', 'r'):
        root.call('Auth/UserGrantRole', user='job', role=role)
    TAP.equal(
        hashes(),
        [DENIED, DENIED],
        'clav_status gives no hash of keys that the user may not read',
    )
    root.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=claviger.authpb.Permission(permType=0, key=b'\0', range_end=b'\0'),
    )
    TAP.equal(
        hashes(),
        [None, DENIED],
        'clav_status with READ on all keys permits HashKV, but not Hash',
    )
    root.call('Auth/UserGrantRole', user='job', role='clav_snapshot')
    TAP.equal(
        hashes(),
        [None, None],
        'clav_status with READ on all keys and clav_snapshot also permits Hash',
    )
    dump = subprocess.run(
        [
            claviger.program('clav_dump'),
            '--endpoint',
            server.url,
            '--user',
            'job:job',
            '--show-password-hashes',
        ],
        stdout=subprocess.PIPE,
        text=True,
    ).stdout
    TAP.equal(
        dump.count('"password_hash":"$argon2id$'),
        3,
        'a snapshot taken with clav_snapshot contains all password hashes',
    )
    for client in (root, job):
        client.close()
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
