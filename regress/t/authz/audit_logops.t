#!/usr/bin/python3
"""Each kind of log operation that a client can request has an audit event with
the right class and its target.

A new row of logoplist.h fails this test until it has a case here.
"""
import json
import os
import re

import claviger
from claviger import authpb, protos, token_of
from claviger.auth import access
from claviger.client import console

TAP = claviger.Tap()
FILE = os.path.join(claviger.TMP, 'audit', 'events')
# Backends submit these on their own, during a request that has its own event.
INDIRECT = {'QUOTA_REACHED'}
ANY = object()


def cases(server):
    """For each kind: a request, the class of its event, and members that the
    event must have."""
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    session = console.Client(server)
    token_of(server, 'alice', 'alice')
    token = session.ask(
        "SELECT fingerprint FROM tokens WHERE username = 'alice'"
    )[0][0]

    def follow(permissions):
        messages = protos['clavigerpb']
        request = messages.FollowRequest(
            operation=bytes([4, 1, 1]) + bytes(8) + permissions + bytes(2)
        )
        return lambda: claviger.error_of(
            lambda: root.call('clavigerpb.Migration/Follow', request)
        )

    def rpc(path, **fields):
        return lambda: claviger.error_of(lambda: root.call(path, **fields))

    def auth(method, **fields):
        return rpc('Auth/' + method, **fields)

    def sql(statement):
        return lambda: session.error(statement)

    key = {'keys': [{'access': 'write', 'key': 'k'}]}
    user, role, member = (
        {'target_user': 'u'},
        {'target_role': 'g'},
        {'target_member': 'ab'},
    )
    return {
        'PUT': (rpc('KV/Put', key=b'k'), 'writes', key),
        'DELETE': (rpc('KV/DeleteRange', key=b'k'), 'writes', key),
        'TXN': (
            rpc('KV/Txn', success=[{'request_put': {'key': b'k'}}]),
            'writes',
            key,
        ),
        'COMPACT': (rpc('KV/Compact', revision=2), 'writes', {'revision': 2}),
        'LEASE_GRANT': (
            rpc('Lease/LeaseGrant', ID=0xCD, TTL=600),
            'writes',
            {},
        ),
        'LEASE_REVOKE': (
            rpc('Lease/LeaseRevoke', ID=0xCD),
            'writes',
            {'keys': [{'access': 'write', 'lease': 'cd'}]},
        ),
        'USER_ADD': (auth('UserAdd', name='u', password='p'), 'auth', user),
        'USER_CHANGE_PASSWORD': (
            auth('UserChangePassword', name='u', password='q'),
            'auth',
            user,
        ),
        'USER_ALTER': (
            sql('ALTER USER u NOLOGIN'),
            'auth',
            user | {'action': 'nologin'},
        ),
        'ROLE_ADD': (auth('RoleAdd', name='g'), 'auth', role),
        'USER_GRANT_ROLE': (
            auth('UserGrantRole', user='u', role='g'),
            'auth',
            user | role,
        ),
        'USER_GRANT_ROLE_UNTIL': (
            sql("GRANT g TO u UNTIL '2100-01-01'"),
            'auth',
            user | role | {'until': 4102444800},
        ),
        'USER_REVOKE_ROLE': (
            auth('UserRevokeRole', name='u', role='g'),
            'auth',
            user | role,
        ),
        'ROLE_GRANT_PERMISSION': (
            auth(
                'RoleGrantPermission',
                name='g',
                perm=authpb.Permission(key=b'k'),
            ),
            'auth',
            role | {'permission': 'read', 'key': 'k'},
        ),
        'ROLE_REVOKE_PERMISSION': (
            auth('RoleRevokePermission', role='g', key=b'k'),
            'auth',
            role | {'key': 'k'},
        ),
        'PREFIX_LIMIT': (
            sql("ALTER PREFIX 'k' LIMIT 9"),
            'auth',
            {'prefix': 'k', 'max_bytes': 9},
        ),
        'STATEMENT': (
            sql("REVOKE READ ON KEY 'k' FROM g"),
            'auth',
            role | {'permission': 'read', 'key': 'k'},
        ),
        'CERTIFICATE_REVOKE': (
            sql("REVOKE CERTIFICATE SERIAL 'a' ISSUER 'CN=a' FORCE"),
            'auth',
            {'target_serial': '0A', 'target_issuer': 'CN=a'},
        ),
        'CERTIFICATE_REINSTATE': (
            sql("REINSTATE CERTIFICATE SERIAL 'a' ISSUER 'CN=a'"),
            'auth',
            {'target_serial': '0A'},
        ),
        'USAGE_DISCARD': (
            sql('DISCARD USAGE FOR USER u'),
            'writes',
            {'subjects': 'uu'},
        ),
        'ROLE_DELETE': (auth('RoleDelete', role='g'), 'auth', role),
        'USER_DELETE': (auth('UserDelete', name='u'), 'auth', user),
        'USER_DELETE_EXTERNAL': (
            auth('UserDelete', name='sso:u'),
            'auth',
            {'target_user': 'sso:u', 'rpc': 'Auth/UserDelete'},
        ),
        'PERMISSIONS': (
            sql("APPLY PERMISSIONS $$ MANAGE ROLES LIKE 'g'; CREATE ROLE g $$"),
            'auth',
            {'changes': [{'change': 'set role'} | role]},
        ),
        'TOKEN_REVOKE': (
            sql("REVOKE TOKEN '%s'" % token),
            'auth',
            {'target_token': token},
        ),
        'LOGOUT': (
            lambda: console.Client(server).error('LOGOUT'),
            'auth',
            {'statement': 'LOGOUT'},
        ),
        'FOLLOW': (follow(b'\0'), 'writes', {'action': 'promoted'}),
        'FOLLOW_AUTH': (follow(b'\3\0\0\0'), 'auth', {'action': 'promoted'}),
        'FORMAT': (sql('FINALIZE UPGRADE'), 'writes', {'data_format': ANY}),
        'MEMBER_ADD': (
            rpc(
                'Cluster/MemberAdd',
                peerURLs=['http://127.0.0.1:1'],
                isLearner=True,
            ),
            'writes',
            {'target_member': ANY, 'peer_urls': 'http://127.0.0.1:1'},
        ),
        'MEMBER_UPDATE': (
            rpc('Cluster/MemberUpdate', ID=0xAB, peerURLs=['http://a:1']),
            'writes',
            member,
        ),
        'MEMBER_PROMOTE': (
            rpc('Cluster/MemberPromote', ID=0xAB),
            'writes',
            member,
        ),
        'MEMBER_REMOVE': (
            rpc('Cluster/MemberRemove', ID=0xAB),
            'writes',
            member,
        ),
        'ALARM': (
            rpc(
                'Maintenance/Alarm',
                action='DEACTIVATE',
                memberID=0xAB,
                alarm='NOSPACE',
            ),
            'writes',
            member | {'alarm': 'NOSPACE', 'action': 'clear'},
        ),
        'AUTH_PERMISSIVE': (
            sql('AUTH ENABLE PERMISSIVE'),
            'auth',
            {'statement': ANY},
        ),
        'AUTH_ENABLE': (
            rpc('Auth/AuthEnable'),
            'auth',
            {'rpc': 'Auth/AuthEnable'},
        ),
        'AUTH_DISABLE': (
            rpc('Auth/AuthDisable'),
            'auth',
            {'rpc': 'Auth/AuthDisable'},
        ),
    }


def last_event(request):
    """The last decision about a request.  With audit_required, it is in the
    file before the response is sent."""
    with open(FILE) as file:
        file.read()
        request()
        event = json.loads(
            (['{}'] + [line for line in file if '"decision"' in line])[-1]
        )
    for key in event.get('keys', ()):
        key.pop('role', None)
    return event


def main():
    os.mkdir(os.path.dirname(FILE))
    server = claviger.Server(
        claviger.CHEAP_LOGINS
        + [
            '--modules',
            'audit_log file=%s sync=off' % FILE,
            '--audit-required=true',
        ],
        console=True,
    ).start()
    access.set_up_auth(server)
    claviger.reload(
        server,
        hba='host all all password\n',
        ident='sso /^(.*)$ sso:\\1\nsso group:g +g\n',
    )
    todo = cases(server)
    with open(
        os.path.join(claviger.TOP, 'src', 'include', 'common', 'logoplist.h')
    ) as file:
        kinds = set(
            re.findall(r'^LOGOP\(LOGOP_(\w+),.*BY_BACKEND', file.read(), re.M)
        )
    TAP.equal(
        sorted(todo),
        sorted(kinds - INDIRECT),
        'the test has a case for each log operation that a client can request',
    )
    for kind, (request, event_class, members) in todo.items():
        want = members | {'class': event_class, 'user': 'root'}
        TAP.equal(
            {
                name: ANY if want[name] is ANY else value
                for name, value in last_event(request).items()
                if name in want
            },
            want,
            'the audit event of the operation %s has the right class, user and target'
            % kind,
        )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
