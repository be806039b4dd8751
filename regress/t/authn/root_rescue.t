#!/usr/bin/python3
"""The password of root is lost: clav_ctl rescue, and a restart."""
import json
import os
import subprocess

import claviger
from claviger import error_of, token_of, wait_until
from claviger.auth import access

TAP = claviger.Tap()


def rescue(directory, password):
    run = subprocess.run(
        [claviger.program('clav_ctl'), 'rescue', '-D', directory],
        input=password + '\n',
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    return run.returncode, run.stdout


def log_in(server, name, password):
    return error_of(lambda: token_of(server, name, password)) is None


def rescues(audit):
    with open(audit) as file:
        return [json.loads(line) for line in file if 'Control/Rescue' in line]


def main():
    audit = claviger.path('audit')
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS
        + [
            '--modules',
            'auth_delay attempts=1000 address_attempts=0; audit_log file='
            + audit,
        ]
    ).start()
    file = os.path.join(server.data, 'claviger.rescue')
    access.set_up_auth(server)
    server.stop()

    TAP.equal(
        rescue(server.data, '')[0],
        1,
        'clav_ctl rescue rejects an empty password',
    )
    TAP.equal(
        rescue(server.dir, 'new')[0],
        1,
        'clav_ctl rescue rejects a directory that is not a data directory',
    )
    # CR LF is not part of the password
    status, text = rescue(server.data, 'new\r')
    TAP.ok(
        status == 0 and 'next time' in text,
        'clav_ctl rescue says that it takes effect at the next start',
        text,
    )
    with open(file, errors='replace') as request:
        TAP.ok(
            'new' not in request.read()
            and os.stat(file).st_mode & 0o777 == 0o600,
            'the rescue file has mode 0600 and does not contain the password',
        )
    position = os.path.getsize(server.log)
    server.start()
    TAP.ok(
        wait_until(lambda: log_in(server, 'root', 'new')),
        'root logs in with the new password after a rescue',
    )
    TAP.ok(
        wait_until(lambda: not os.path.exists(file)),
        'the server removes the rescue file after applying it',
    )
    TAP.ok(
        'root has a new password: clav_ctl rescue, uid %d' % os.getuid()
        in server.log_since(position),
        'the log records the rescue and the uid that requested it',
        server.log_since(position),
    )
    TAP.equal(
        [
            (e['class'], e['target_user'], 'uid %d' % os.getuid() in e['name'])
            for e in wait_until(lambda: rescues(audit))
        ],
        [('auth', 'root', True)],
        'the audit log records the rescue and the uid that requested it',
    )
    TAP.equal(
        [log_in(server, 'root', 'root'), log_in(server, 'alice', 'alice')],
        [False, True],
        "a rescue invalidates root's old password and no other",
    )
    root = claviger.Client(server, token=token_of(server, 'root', 'new'))
    TAP.equal(
        error_of(lambda: root.put(b'z', b'1')),
        None,
        'root can write any key after a rescue',
    )

    # without authentication even root may be gone, or a user like others
    root.call('Auth/AuthDisable')
    root.call('Auth/UserDelete', name='root')
    root.close()
    server.stop()
    rescue(server.data, 'newer')
    server.start()
    TAP.ok(
        wait_until(lambda: not os.path.exists(file)),
        'a rescue is applied even if the user root was deleted',
    )
    client = claviger.Client(server)
    TAP.equal(
        error_of(lambda: client.call('Auth/AuthEnable')),
        None,
        'a rescue recreates the user root with the role root',
    )
    TAP.ok(
        log_in(server, 'root', 'newer'),
        'a recreated user root logs in with the rescue password',
    )
    client.close()

    server.stop()
    with open(file, 'w') as request:
        request.write('x\ny\n')
    position = os.path.getsize(server.log)
    server.start()
    TAP.ok(
        wait_until(
            lambda: 'run clav_ctl rescue again' in server.log_since(position)
        )
        and log_in(server, 'root', 'newer'),
        'a malformed rescue file is reported and changes nothing',
    )
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
