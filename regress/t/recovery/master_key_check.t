#!/usr/bin/python3
# check-long: run LONG=1
"""A running server notices that its key file no longer contains the master key."""
import os
import re
import signal
import urllib.request

import claviger
from claviger import Cluster, wait_until
from claviger.storage.encryption import key_file, master_key, rotate, write

TAP = claviger.Tap()
KEY, OTHER = master_key(), master_key()
PATH = key_file(KEY)
member = Cluster(1)[0]


def configure(text):
    write(member.dir + '/settings', text)


def metric():
    found = re.search(
        r'(?m)^claviger_master_key_available (\d)',
        urllib.request.urlopen(member.url + '/metrics').read().decode(),
    )
    return found and int(found[1])


def check(name, change, value, message='', reload=True):
    position = os.path.getsize(member.log)
    change()
    if reload:
        member.process.send_signal(signal.SIGHUP)
    TAP.ok(
        wait_until(
            lambda: message in member.log_since(position) and metric() == value,
            60,
        ),
        name,
        member.log_text(),
    )


configure('encryption_key_file = "%s";' % PATH)
member.args += ['--config-file=%s/settings' % member.dir]
member.start()
TAP.ok(
    wait_until(lambda: metric() == 1),
    'the metric shows that the master key is available',
)
# check-long waits for the periodic check once
check(
    'a deleted key file is reported',
    lambda: os.unlink(PATH),
    0,
    'does not exist',
    reload=not claviger.LONG,
)
check(
    'an unreadable key file is reported',
    lambda: os.mkdir(PATH),
    0,
    'is unreadable',
)
os.rmdir(PATH)
check(
    'the master key is found on a later line of the key file',
    lambda: write(PATH, OTHER, KEY),
    1,
    'is available',
)
check(
    'a truncated master key is reported as malformed',
    lambda: write(PATH, KEY[:40]),
    0,
    'malformed',
)
check(
    'a key file with only another key is reported',
    lambda: write(PATH, OTHER),
    0,
    'only other keys',
)
TAP.ok(
    rotate(member)[0] == 0 and wait_until(lambda: metric() == 1),
    'the master key is available again after a rotation to the new key',
)
os.unlink(PATH)
check('a key file that is a pipe is not checked', lambda: os.mkfifo(PATH), None)
check(
    'a removed encryption_key_file setting is reported',
    lambda: configure(''),
    0,
    'is missing',
)
check(
    'the availability metric is absent with a key command',
    lambda: configure('encryption_key_command = "touch %s.ran";' % PATH),
    None,
)
TAP.ok(
    not os.path.exists(PATH + '.ran'), 'a reload does not run the key command'
)
TAP.equal(member.stop(), 0, 'the server stops cleanly')

with open(key_file(OTHER)) as key:
    configure('encryption_key_file = "/dev/fd/%d";' % key.fileno())
    member.popen = {'pass_fds': [key.fileno()]}
    worker = '/proc/%d/fd/' % claviger.raft_worker(member.start())
    TAP.equal(
        claviger.run(
            'find',
            worker,
            '-ignore_readdir_race',
            '-lname',
            os.path.realpath(key.name),
        ),
        (0, ''),
        'the raft worker does not inherit the descriptor of a key',
    )
TAP.equal(
    claviger.run(
        'find',
        worker,
        '-ignore_readdir_race',
        '-lname',
        '*data keys*',
        '-printf',
        '%M',
    )[1],
    'lr-x------',
    'the raft worker has the key store open read-only',
)
TAP.done()
