#!/usr/bin/python3
"""Each way to lose a right ends a watch whose client sends nothing.  The test
prints how long that takes.

Without the revocation, these watches would go on for a minute or for ever.  So
the limit is generous; doc/access/security.md has the times.  authn/modules.t
removes a key of an issuer, and authn/revoked_certificates.t a certificate.
"""
import os
import time
import types

import claviger
from claviger import Stream, reload, token_of, write
from claviger.auth import access

TAP = claviger.Tap()
LIMIT_SECONDS = 30
SOCKET = claviger.path('socket')
RULES = '''host root    all password
host +barred all reject
host /^user  all password
host all     all naughty
local +barred    reject
local trusted    trust
'''


def add_user(root, name):
    root.call('Auth/UserAdd', name=name, password=name)
    root.call('Auth/UserGrantRole', user=name, role='r')


def check_end(what, client, change):
    watch = Stream(client)
    answer = watch.create(key=b'a')
    begun = time.monotonic()
    change()
    has_ended = claviger.wait_until(
        lambda: watch.is_over.is_set()
        or (not watch.answers.empty() and watch.get().canceled),
        LIMIT_SECONDS,
        0.002,
    )
    print('# %s: %.0f ms' % (what, (time.monotonic() - begun) * 1000))
    TAP.ok(answer and not answer.canceled and has_ended, what, answer)
    client.close()


def check_stored_users(server, root):
    changes = {
        'a watch is terminated when its user is deleted': lambda name: root.call(
            'Auth/UserDelete', name=name
        ),
        "a watch is terminated when its user's password changes": lambda name: root.call(
            'Auth/UserChangePassword', name=name, password='new'
        ),
        "a watch is terminated when its user's role is revoked": lambda name: root.call(
            'Auth/UserRevokeRole', name=name, role='r'
        ),
        'a watch is terminated when its user gets a role that an HBA rule rejects': lambda name: root.call(
            'Auth/UserGrantRole', user=name, role='barred'
        ),
        'a watch is terminated when its user gets a role that a module denies': lambda name: root.call(
            'Auth/UserGrantRole', user=name, role='limited'
        ),
    }
    bystander = Stream(root)
    bystander.create(key=b'a')
    for i, (what, change) in enumerate(changes.items()):
        name = 'user%d' % i
        add_user(root, name)
        check_end(
            what,
            claviger.Client(server, token=token_of(server, name, name)),
            lambda: change(name),
        )
    add_user(root, 'trusted')
    local = claviger.Client(types.SimpleNamespace(endpoint='unix:' + SOCKET))
    check_end(
        'a watch without a token is terminated when its user gets a rejected role',
        local,
        lambda: root.call('Auth/UserGrantRole', user='trusted', role='barred'),
    )
    TAP.ok(
        not bystander.is_over.is_set() and bystander.answers.empty(),
        'the watch of an unaffected user continues',
        bystander.error,
    )


def check_grants(server):
    """The backend has a token checked again when the module's grant ends."""
    for user, what in (
        (
            'flaky',
            'a watch is terminated when its grant expires after the module failed to renew it',
        ),
        (
            'fickle',
            'a watch is terminated when the module renews its grant with a denied role',
        ),
    ):
        client = claviger.Client(server, token='naughty-token-of-' + user)
        check_end(what, client, lambda: None)


def main():
    limits = claviger.path('limits')
    write(limits, 'deny read prefix a for role limited\n')
    # naughty counts its requests in a variable
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS
        + ['--modules', 'abac file=' + limits, '--module-processes=1']
    )
    server.url += ',unix://' + SOCKET
    server.start()
    access.set_up_auth(server)
    write(os.path.join(server.data, 'claviger_hba.conf'), RULES)
    reload(server)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    for role in ('barred', 'limited'):
        root.call('Auth/RoleAdd', name=role)
    check_stored_users(server, root)
    check_grants(server)
    TAP.done()


main()
