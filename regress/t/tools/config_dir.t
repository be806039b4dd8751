#!/usr/bin/python3
"""An encrypted server keeps its configuration outside the data directory: the
checks, init, and the move."""
import itertools
import json
import os
import re

import claviger
from claviger.deployment import document
from claviger.storage import encryption

TAP = claviger.Tap()
URL = 'https://127.0.0.1:%d' % claviger.free_port()
SHELL = document.Shell(
    CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0',
    CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576',
)
START = 'clav_ctl start -l log -C %s -- --listen-client-urls ' + URL
ETCDCTL = (
    'etcdctl --endpoints %s --cacert {0}/ca.crt --cert {0}/{1}.crt --key {0}/{1}.key '
    % URL
)
CHECK = 'claviger --check --config-file keys/claviger.conf '
KEY = ' --encryption-key-file keys/master.key '
OUTSIDE = 'must be outside the encrypted'
MOVE = 'Moving the configuration'
run = SHELL.run


def refused(command, message, name=None):
    """Planted settings would create the file "ran"."""
    done = SHELL.attempt(command)
    TAP.ok(
        done.returncode != 0
        and message in done.stdout
        and not os.path.exists(SHELL.path('ran')),
        'refused with "%s": %s' % (message, name or command),
        done.stdout,
    )


def move(data, config):
    """The steps of the manual, including the edit that it leaves to the
    reader."""
    paths = {'DATA': SHELL.path(data), 'DIR': SHELL.path(config)}
    move_files, settings, check = (
        re.sub('DATA|DIR', lambda name: paths[name[0]], block)
        for block in document.blocks('administration/operations.md', MOVE)
    )
    run(move_files)
    path = paths['DIR'] + '/claviger.conf'
    with open(path) as file:
        text = file.read().replace(paths['DATA'] + '/', paths['DIR'] + '/')
    with open(path, 'w') as file:
        file.write(re.sub(r'(?m)^(hba|ident)_file .*\n', '', text) + settings)
    TAP.unlike(
        run(check), 'is not in use', 'the moved configuration passes the check'
    )


def new_server():
    os.mkdir(SHELL.path('keys'))
    encryption.write(
        SHELL.path('keys/recovery.pub'), encryption.recovery_key()[1]
    )
    TAP.like(
        run('clav_ctl init -D data --tls --auth --encrypt keys'),
        'start -C .*/keys ',
        'init puts the settings beside the keys',
    )
    for command in 'start', 'force-new-cluster', 'rescue':
        refused('clav_ctl %s -D data' % command, '-C DIR, or')
    run(
        'sed -i "2i hostssl guest all password" keys/claviger_hba.conf; clav_ctl issue -C keys alice; clav_ctl renew -C keys;'
        'clav_ctl expiry -C keys; clav_ctl hba-check -C keys root ::1;'
        + START % 'keys'
    )
    root = ETCDCTL.format('keys/tls', 'root')
    run(
        '; '.join(
            root + words
            for words in ('role add r', 'get k', 'snapshot save snap')
        )
    )
    refused(
        ETCDCTL.format('keys/tls', 'clients/alice') + 'put k v',
        'Error',
        'a certificate whose user does not exist',
    )
    SHELL.attempt(root + '--user guest:wrong get k')
    TAP.like(
        run('clavsql -D data -U root -c "SHOW modules"'),
        'auth_delay',
        'failed logins are throttled',
    )
    refused('touch data/claviger_hba.conf; clav_ctl reload -C keys', MOVE)
    run(
        'rm data/claviger_hba.conf; clav_ctl restart -C keys; CLAVIGER_CONFIG_FILE=keys/claviger.conf clav_ctl stop'
    )
    # a checkpoint names the classes, too
    audit = ''.join(
        claviger.audit_lines(run('cat keys/audit').splitlines(True))
    )
    TAP.equal(
        [
            word
            for word in (
                'RoleAdd',
                'Snapshot',
                '"denied"',
                '"logins"',
                '"hash"',
                'KV/Range',
            )
            if word not in audit
        ],
        ['KV/Range'],
        'the default audit log has all classes of events except reads',
    )
    TAP.equal(
        {
            (event['method'], 'certificate_serial' in event)
            for event in map(json.loads, audit.splitlines())
            if event['class'] == 'logins' and event.get('user') == 'root'
        },
        {('cert', True), ('peer', False)},
        'the audit log has the logins of etcdctl and clavsql',
    )
    TAP.like(
        run('clav_ctl change-ca -C keys trust'),
        'change-ca -C keys reissue',
        'change-ca takes -C',
    )
    TAP.equal(
        SHELL.attempt('grep -rl "PRIVATE KEY" data').stdout,
        '',
        'the data directory has no private key',
    )
    TAP.like(
        run('clav_restore snap -C keys --replace; clav_check -C keys'),
        '(?s)is encrypted.*valid',
        'clav_restore and clav_check accept -C',
    )
    TAP.like(
        run('clav_logdump -C keys; clav_dump -C keys snap'),
        '"r"',
        'clav_logdump and clav_dump accept -C',
    )
    refused('clav_check -D data', '-C DIR')
    refused(
        'clav_restore snap --replace -D data' + KEY,
        'use -C DIR',
        'a restore without the settings, even after a restore',
    )
    refused('ln data/claviger.keyring link; ' + CHECK, 'remove the other link')
    run('rm link data/claviger.external')
    refused(
        'clav_ctl init -D other --encrypt keys', 'another directory with -C'
    )
    refused(
        'clav_ctl init -D other -C other/conf',
        'must be outside the data directory',
    )
    refused('clav_ctl init -D other --tls --' + KEY, 'with -C')


def paths():
    run(
        CHECK
        + '--listen-metrics-urls unix://data/socket --log-outputs data.log; ln -s data alias; ln -s ../keys data/out; ln -s data/out via'
    )
    names = re.findall(
        r'--([a-z-]+-(?:file|directory))\b',
        run(
            'claviger --print-sample | grep -oE "^#? ?[a-z_]+ =" | tr _ - | sed -E "s/^#? ?/--/"'
        ),
    )
    TAP.ok(len(names) >= 16, 'the settings that name a path are found', names)
    for name in names + ['config-file', 'log-outputs']:
        refused(CHECK + '--data-dir data --%s data/x' % name, OUTSIDE, name)
    for path in (
        'alias/x',
        'data/out/claviger_hba.conf',
        'via/claviger_hba.conf',
        'keys/../data/x',
        'data/../keys/x',
        '$PWD//data/./x',
    ):
        refused(CHECK + '--hba-file ' + path, OUTSIDE, path)
    run('rm data/out; echo "host all all auth_file file=$PWD/data/x" >rules')
    for flags in (
        '--auth-token jwt,sign-method=HS256,priv-key=data/x',
        '--modules "audit_log file=$PWD/data/x"',
        '--hba-file rules',
        '--encryption-key-file= --encryption-key-command "touch ran; cat <data/x"',
        '--log-outputs stderr,data/x',
        '--listen-metrics-urls unix://data/sub/socket',
        '--data-dir absent --log-outputs absent/x',
    ):
        refused(CHECK + flags, OUTSIDE, flags)
    refused(
        'cd data/log; claviger --check --config-file ../../keys/claviger.conf',
        OUTSIDE,
    )
    refused('cd data; clav_ctl start -C ../keys', 'the working directory')
    refused('clav_ctl start -C keys -l data/x', OUTSIDE)
    refused(
        'HOME=$PWD/data claviger --check --data-dir data --encryption-key-command "touch ran"',
        'HOME',
    )
    refused('claviger --check --data-dir data --auto-tls' + KEY, 'auto_tls')
    TAP.ok(
        not os.path.exists(SHELL.path('data/x')),
        'no refused command has written into the data directory',
    )


def planted_files():
    for name in (
        'claviger.conf',
        'claviger_hba.conf',
        'claviger_ident.conf',
        'tls',
        'fixtures',
    ):
        refused(
            'echo "@ no syntax" >data/%s; claviger --check --data-dir data'
            % name
            + KEY,
            MOVE,
            name + ' in an encrypted data directory',
        )
        os.remove(SHELL.path('data/' + name))
    run('cp -a data stripped; rm stripped/claviger.keyring')
    for data, name in itertools.product(
        ('data', 'stripped'), ('claviger.auto.conf', 'claviger.conf')
    ):
        encryption.write(
            SHELL.path(data + '/' + name),
            'encryption_key_command = "touch ran"; log_outputs = "ran";',
        )
        commands = ['claviger --check --data-dir ', 'clav_ctl start -D ']
        if name == 'claviger.conf':
            commands += [
                'clav_restore snap --replace -D ',
                'clav_restore snap --replace' + KEY + '-D ',
            ]
        for command in commands:
            refused(
                command + data,
                'encrypted data directory',
                '%s%s with %s' % (command, data, name),
            )
        os.remove(SHELL.path(data + '/' + name))
    refused(
        'echo \'name = "x";\' >stripped/claviger.conf; clav_restore snap --replace -D stripped'
        + KEY,
        MOVE,
    )
    for command in (
        'issue -D data bob',
        'renew -D data',
        'expiry -D data',
        'change-ca -D data trust',
        'renew -C data',
    ):
        refused('clav_ctl ' + command, 'encrypted data directory')


def passwords():
    TAP.like(
        run('clav_ctl init -D pw-data -C pw --tls --auth --passwords'),
        'a certificate or a password',
        'init --passwords says that a password is enough',
    )
    root = ETCDCTL.format('pw/tls', 'root')
    run(
        '; '.join(
            [
                START % 'pw',
                root + 'user add ann:right',
                root + 'user grant-role ann root',
            ]
        )
    )
    login = (
        'etcdctl --endpoints=%s --cacert=pw/tls/ca.crt put k v --user ann:'
        % URL
    )
    TAP.like(
        run(login + 'right'),
        'OK',
        'after init --passwords, a client logs in without a certificate',
    )
    SHELL.attempt('for i in 1 2 3 4 5; do %swrong$i || true; done' % login)
    refused(
        login + 'right',
        'authentication failed',
        'a client that has guessed five times',
    )
    run('clav_ctl stop -C pw')


def as_root():
    """In the layout of production.md, the settings belong to the server's user."""
    if not TAP.requires(os.geteuid() == 0, 'files of another user need root'):
        return
    run(
        'mkdir theirs; echo \'data_dir = "data"; encryption_key_command = "touch ran";\' >theirs/claviger.conf'
    )
    for path in 'theirs/claviger.conf', 'theirs':
        run('chown -R 0 theirs; chown 1234 ' + path)
        for command in (
            'clav_check',
            'clav_dump snap',
            'clav_logdump',
            'clav_restore snap --replace',
            'clav_ctl rescue',
            'clav_ctl start',
            'clav_restore snap --archive keys --output out',
            'clav_restore snap --prefix k -e ' + URL,
        ):
            refused(
                command + ' -C theirs',
                'run this as that user',
                '%s as root, if %s is not its own' % (command, path),
            )
            run('rm -f ran')
    TAP.like(
        SHELL.attempt('clav_ctl status -C theirs').stdout,
        'no server',
        'a command that needs no key still works',
    )


def cluster():
    run(
        '''clav_ctl init -D volumes -C c --cluster a=localhost,b=localhost --auth --encrypt keys
        clav_ctl init -C c --add d=localhost; clav_ctl renew -C c; clav_ctl issue -C c app; clav_ctl expiry -C c
        clav_ctl change-ca -C c --peer trust'''
    )
    for name in 'ad':
        refused('claviger --check --data-dir volumes/' + name, 'use -C DIR')
    TAP.like(
        run('claviger --check --config-file c/d/claviger.conf; ls c/d/audit'),
        'valid; data directory ".*/volumes/d"',
        'a new member has its own data directory and audit log',
    )
    TAP.like(
        run(
            'clav_ctl init -D plain --cluster a=h --auth; clav_ctl init -D plain --add b=h; cat plain/b/claviger.conf'
        ),
        'plain/b.audit',
        'without -C, the audit log is placed beside the data directory',
    )


def mistakes():
    run('clav_ctl init -D d1 -C c1 --tls')
    for command in (
        'clav_ctl start -D d1',
        'claviger --check --data-dir d1',
        'clav_ctl hba-check -D d1 root ::1',
    ):
        refused(command, 'use -C DIR')
    run(
        START % 'c1'
        + '; touch c1/claviger_hba.conf; '
        + ETCDCTL.format('c1/tls', 'root')
        + 'snapshot save plain.snap'
    )
    for command in 'hba-check -C c1 root ::1', 'reload -C c1':
        TAP.like(
            run('clav_ctl ' + command),
            'is not in use',
            command + ' warns of unused rules',
        )
    run('clav_ctl stop -D d1')
    TAP.like(
        run('clav_restore plain.snap -D bare --allow-unauthenticated'),
        'result is not encrypted',
        'a restore without a key warns',
    )
    refused(
        'mkdir -p used/a; touch used/a/claviger.conf; clav_ctl init -D used/a -C ran',
        MOVE,
    )
    refused(
        'clav_ctl init -D used -C again --cluster b=127.0.0.1,a=192.0.2.1', MOVE
    )
    TAP.equal(
        run('ls used'),
        'a\n',
        'a refused init creates no directory for the other members',
    )
    refused(
        'clav_ctl init -D /proc/absent -C again --cluster a=127.0.0.1',
        'could not create',
    )
    TAP.like(
        run('clav_ctl init -D corrected -C again --cluster a=127.0.0.1'),
        'is ready',
        'init can be repeated after a wrong -D',
    )
    refused('clav_ctl init -D d1 --encrypt ran', 'unencrypted server')
    refused(
        'mkdir -p etcd/member/snap; cp plain.snap etcd/member/snap/db; clav_ctl init -D etcd --encrypt ran',
        '-- --encrypt-existing-data',
    )
    refused(
        'clav_ctl init -D ran --tls --auth --audit-file absent/audit',
        'cannot be written',
    )
    refused('clav_ctl init -D ran --auth', 'requires --tls or --cluster\n')
    TAP.like(
        run(
            'clav_ctl init -D /var/lib/claviger-x -C unit --cluster a=h --auth --encrypt keys'
        ),
        '/var/log/claviger-x/audit',
        'the audit log of a packaged server goes where its unit can write',
    )


def existing_server():
    """A server with its configuration in the data directory is moved and
    encrypted, as the manual says."""
    url = ' -- --listen-client-urls ' + URL
    run('clav_ctl init -D old --tls --auth; clav_ctl start -l log -D old' + url)
    queries = (
        'clavsql -D old -U root -At -c "SHOW max_txn_ops" -c "SELECT name FROM roles"'
        ' -c "SELECT count(*) FROM hba_file_rules"'
    )
    run(
        'clavsql -D old -U root -c "ALTER SYSTEM SET max_txn_ops = 7" -c "CREATE ROLE r"; clav_ctl restart -D old'
    )
    before = run(queries)
    run('clav_ctl stop -D old')
    refused('clav_ctl start -D old --' + KEY + '--encrypt-existing-data', MOVE)
    run('mkdir -m 777 new')
    move('old', 'new')
    TAP.equal(
        run('stat -c %a new'),
        '700\n',
        'the move closes an existing directory to other users',
    )
    refused('claviger --check --data-dir old', 'use -C DIR')
    run(
        '''echo 'encryption_key_file = "%s"; encrypt_existing_data = true;' >>new/claviger.conf'''
        % SHELL.path('keys/master.key')
    )
    run(
        'mkdir gone; cd gone; CLAVIGER_ENCRYPT_EXISTING_DATA=1 '
        + START % SHELL.path('new')
        + ' --encrypt-existing-data'
    )
    TAP.unlike(
        run('cat old/claviger.opts'),
        '(?i)existing',
        'a restart would not repeat the flag --encrypt-existing-data',
    )
    TAP.equal(
        run(queries),
        before,
        'the moved and encrypted server has its settings, roles and HBA rules',
    )
    TAP.like(
        run(ETCDCTL.format('new/tls', 'root') + 'role list'),
        '(?m)^r$',
        'the moved certificates still work',
    )
    run('clav_ctl stop -C new; cd gone; ' + START % SHELL.path('new'))
    TAP.unlike(
        run(
            'sed -i "s/encrypt_existing.*//" new/claviger.conf; clav_ctl reload -C new'
        ),
        'restart',
        'a reload turns encrypt_existing_data off',
    )
    TAP.like(
        run('rm -r gone; clav_ctl reload -C new'),
        'settings reloaded',
        'a reload needs no working directory',
    )
    run('clav_ctl stop -C new')
    TAP.like(
        run(
            'sed -i /^hba_file/d new/claviger.conf; claviger --check --config-file new/claviger.conf'
        ),
        'is not in use',
        'HBA rules that no setting names cause a warning',
    )


new_server()
paths()
planted_files()
passwords()
as_root()
cluster()
mistakes()
existing_server()
TAP.done()
