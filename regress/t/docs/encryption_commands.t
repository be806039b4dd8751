#!/usr/bin/python3
"""The commands of doc/administration/encryption.md, and then those of
"Encrypted backups" in doc/administration/backup.md."""
import re

import claviger
from claviger.deployment import document

TAP = claviger.Tap()
URL = 'http://127.0.0.1:%d' % claviger.free_port()
SHELL = document.Shell(
    CLAVIGER_LISTEN_CLIENT_URLS=URL,
    ETCDCTL_ENDPOINTS=URL,
    CLAVIGER_LISTEN_CONSOLE='unix://data/.s.PGSQL.2378',
)
BACKUPS = re.search(
    r'(?ms)^## Encrypted backups$.*?^## ',
    document.read('administration/backup.md'),
)[0]
output = SHELL.run(
    ''.join(
        re.findall(
            r'^```sh\n(.*?)^```',
            document.read('administration/encryption.md') + BACKUPS,
            re.M | re.S,
        )
    )
)
SHELL.run('clav_ctl stop -D data')
TAP.like(
    output,
    r'(?s)is_encrypted.*keys rotated.*the data is encrypted.*the data is encrypted',
    'the commands for an encrypted server and its backups print the expected output',
)
TAP.like(
    SHELL.run('clav_check -D recovered --encryption-key-file new.key'),
    'valid',
    'the recovered data can be checked with the new master key',
)
SHELL.run(
    'clav_ctl init -D members -C cluster --cluster a=localhost:2379:2380,b=localhost:3379:3380 --encrypt keys'
)
TAP.equal(
    SHELL.run(
        'cat cluster/*/claviger.conf | grep -c "^encryption_.*/keys/"'
    ).strip(),
    '4',
    'clav_ctl init --encrypt gives each member both encryption settings',
)
TAP.done()
