#!/usr/bin/python3
"""An encrypted server keeps its configuration outside the data directory: the checks, init, and move-config.

With MOVE_KILLS=1, move-config is also killed at each of its changes.
"""
import itertools
import json
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import document
import encrypting

TAP = claviger.Tap()
URL = 'https://127.0.0.1:%d' % claviger.free_port()
SHELL = document.Shell(CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0', CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576')
START = 'clav_ctl start -l log -C %s -- --listen-client-urls ' + URL
ETCDCTL = 'etcdctl --endpoints %s --cacert {0}/ca.crt --cert {0}/{1}.crt --key {0}/{1}.key ' % URL
CHECK = 'claviger --check --config-file keys/claviger.conf '
KEY = ' --encryption-key-file keys/master.key '
OUTSIDE = 'must be outside the encrypted'
run = SHELL.run


def refused(command, message, name=None):
    """Planted settings would create the file "ran"."""
    done = SHELL.attempt(command)
    TAP.ok(done.returncode != 0 and message in done.stdout and not os.path.exists(SHELL.path('ran')),
           'refused: ' + (name or command), done.stdout)


def new_server():
    os.mkdir(SHELL.path('keys'))
    encrypting.write(SHELL.path('keys/recovery.pub'), encrypting.recovery_key()[1])
    TAP.like(run('clav_ctl init -D data --tls --auth --encrypt keys'), 'start -C .*/keys ', 'init puts the settings beside the keys')
    for command in 'start', 'force-new-cluster', 'rescue':
        refused('clav_ctl %s -D data' % command, '-C DIR, or')
    run('sed -i "2i hostssl guest all password" keys/claviger_hba.conf; clav_ctl issue -C keys alice; clav_ctl renew -C keys;'
        'clav_ctl expiry -C keys; clav_ctl hba-check -C keys root ::1;' + START % 'keys')
    root = ETCDCTL.format('keys/tls', 'root')
    run('; '.join(root + words for words in ('role add r', 'get k', 'snapshot save snap')))
    refused(ETCDCTL.format('keys/tls', 'clients/alice') + 'put k v', 'Error', 'a stranger, since authentication is on')
    SHELL.attempt(root + '--user guest:wrong get k')
    TAP.like(run('clavsql -D data -U root -c "SHOW modules"'), 'auth_delay', 'failed logins are throttled')
    refused('touch data/claviger_hba.conf; clav_ctl reload -C keys', 'move-config')
    refused('clav_ctl move-config -D data -C keys', 'stop it first')
    run('rm data/claviger_hba.conf; clav_ctl restart -C keys; CLAVIGER_CONFIG_FILE=keys/claviger.conf clav_ctl stop')
    audit = run('cat keys/audit')
    TAP.equal([word for word in ('RoleAdd', 'Snapshot', '"denied"', '"logins"', '"hash"', 'KV/Range') if word not in audit], ['KV/Range'],
              'the audit has everything but reads')
    TAP.equal({(event['method'], 'certificate_serial' in event) for event in map(json.loads, audit.splitlines())
               if event['class'] == 'logins' and event.get('user') == 'root'}, {('cert', True), ('peer', False)},
              'including the logins of etcdctl and clavsql')
    TAP.like(run('clav_ctl change-ca -C keys trust'), 'change-ca -C keys reissue', 'change-ca takes -C')
    TAP.equal(SHELL.attempt('grep -rl "PRIVATE KEY" data').stdout, '', 'the data directory has no private key')
    TAP.like(run('clav_restore snap -C keys --replace; clav_check -C keys'), '(?s)is encrypted.*valid', 'the data tools take -C')
    TAP.like(run('clav_logdump -C keys; clav_dump -C keys snap'), '"r"', 'so do the dump tools')
    refused('clav_check -D data', '-C DIR')
    refused('clav_restore snap --replace -D data' + KEY, 'use -C DIR', 'a restore without the settings, even after a restore')
    refused('ln data/claviger.keyring link; ' + CHECK, 'remove the other link')
    run('rm link data/claviger.external')
    refused('clav_ctl init -D other --encrypt keys', 'another directory with -C')
    refused('clav_ctl init -D other -C other/conf', 'must be outside the data directory')
    refused('clav_ctl init -D other --tls --' + KEY, 'with -C')


def paths():
    run(CHECK + '--listen-metrics-urls unix://data/socket --log-outputs data.log; ln -s data alias; ln -s ../keys data/out; ln -s data/out via')
    names = re.findall(r'--([a-z-]+-(?:file|directory))\b', run('claviger --print-sample | grep -oE "^#? ?[a-z_]+ =" | tr _ - | sed -E "s/^#? ?/--/"'))
    TAP.ok(len(names) >= 16, 'the settings that name a path are found', names)
    for name in names + ['config-file', 'log-outputs']:
        refused(CHECK + '--data-dir data --%s data/x' % name, OUTSIDE, name)
    for path in 'alias/x', 'data/out/claviger_hba.conf', 'via/claviger_hba.conf', 'keys/../data/x', 'data/../keys/x', '$PWD//data/./x':
        refused(CHECK + '--hba-file ' + path, OUTSIDE, path)
    run('rm data/out; echo "host all all auth_file file=$PWD/data/x" >rules')
    for flags in ('--auth-token jwt,sign-method=HS256,priv-key=data/x', '--modules "audit_log file=$PWD/data/x"', '--hba-file rules',
                  '--encryption-key-file= --encryption-key-command "touch ran; cat <data/x"', '--log-outputs stderr,data/x',
                  '--listen-metrics-urls unix://data/sub/socket', '--data-dir absent --log-outputs absent/x'):
        refused(CHECK + flags, OUTSIDE, flags)
    refused('cd data/log; claviger --check --config-file ../../keys/claviger.conf', OUTSIDE)
    refused('cd data; clav_ctl start -C ../keys', 'the working directory')
    refused('clav_ctl start -C keys -l data/x', OUTSIDE)
    refused('HOME=$PWD/data claviger --check --data-dir data --encryption-key-command "touch ran"', 'HOME')
    refused('claviger --check --data-dir data --auto-tls' + KEY, 'auto_tls')
    TAP.ok(not os.path.exists(SHELL.path('data/x')), 'nothing was written there')


def planted_files():
    for name in 'claviger.conf', 'claviger_hba.conf', 'claviger_ident.conf', 'tls', 'fixtures':
        refused('echo "@ no syntax" >data/%s; claviger --check --data-dir data' % name + KEY, 'clav_ctl move-config -D data', name)
        os.remove(SHELL.path('data/' + name))
    run('cp -a data stripped; rm stripped/claviger.keyring')
    for data, name in itertools.product(('data', 'stripped'), ('claviger.auto.conf', 'claviger.conf')):
        encrypting.write(SHELL.path(data + '/' + name), 'encryption_key_command = "touch ran"; log_outputs = "ran";')
        commands = ['claviger --check --data-dir ', 'clav_ctl start -D ']
        if name == 'claviger.conf':
            commands += ['clav_restore snap --replace -D ', 'clav_restore snap --replace' + KEY + '-D ']
        for command in commands:
            refused(command + data, 'encrypted data directory', '%s%s with %s' % (command, data, name))
        os.remove(SHELL.path(data + '/' + name))
    refused('echo \'name = "x";\' >stripped/claviger.conf; clav_restore snap --replace -D stripped' + KEY, 'move-config')
    for command in 'issue -D data bob', 'renew -D data', 'expiry -D data', 'change-ca -D data trust', 'renew -C data':
        refused('clav_ctl ' + command, 'encrypted data directory')


def passwords():
    TAP.like(run('clav_ctl init -D pw-data -C pw --tls --auth --passwords'), 'a certificate or a password', 'a single server with --passwords')
    root = ETCDCTL.format('pw/tls', 'root')
    run('; '.join([START % 'pw', root + 'user add ann:right', root + 'user grant-role ann root']))
    login = 'etcdctl --endpoints=%s --cacert=pw/tls/ca.crt put k v --user ann:' % URL
    TAP.like(run(login + 'right'), 'OK', 'accepts a password without a certificate')
    SHELL.attempt('for i in 1 2 3 4 5; do %swrong || true; done' % login)
    refused(login + 'right', 'authentication failed', 'a client that has guessed five times')
    run('clav_ctl stop -C pw')


def as_root():
    """In the layout of production.md, the settings belong to the server's user."""
    if not TAP.requires(os.geteuid() == 0, 'files of another user need root'):
        return
    run('mkdir theirs; echo \'data_dir = "data"; encryption_key_command = "touch ran";\' >theirs/claviger.conf')
    for path in 'theirs/claviger.conf', 'theirs':
        run('chown -R 0 theirs; chown 1234 ' + path)
        for command in ('clav_check', 'clav_dump snap', 'clav_logdump', 'clav_restore snap --replace', 'clav_ctl rescue', 'clav_ctl start',
                        'clav_restore snap --archive keys --output out', 'clav_restore snap --prefix k -e ' + URL):
            refused(command + ' -C theirs', 'run this as that user', '%s as root, if %s is not its own' % (command, path))
            run('rm -f ran')
    TAP.like(SHELL.attempt('clav_ctl status -C theirs').stdout, 'no server', 'a command that needs no key still works')


def cluster():
    run('''clav_ctl init -D volumes -C c --cluster a=localhost,b=localhost --auth --encrypt keys
        clav_ctl init -C c --add d=localhost; clav_ctl renew -C c; clav_ctl issue -C c app; clav_ctl expiry -C c
        clav_ctl change-ca -C c --peer trust''')
    for name in 'ad':
        refused('claviger --check --data-dir volumes/' + name, 'use -C DIR')
    TAP.like(run('claviger --check --config-file c/d/claviger.conf; ls c/d/audit'), 'valid; data directory ".*/volumes/d"',
             'a new member has its own data directory and audit')
    TAP.like(run('clav_ctl init -D plain --cluster a=h --auth; clav_ctl init -D plain --add b=h; cat plain/b/claviger.conf'),
             'plain/b.audit', 'without -C the audit is beside the data directory')


def mistakes():
    run('clav_ctl init -D d1 -C c1 --tls')
    for command in 'clav_ctl start -D d1', 'claviger --check --data-dir d1', 'clav_ctl hba-check -D d1 root ::1':
        refused(command, 'use -C DIR')
    run(START % 'c1' + '; touch c1/claviger_hba.conf; ' + ETCDCTL.format('c1/tls', 'root') + 'snapshot save plain.snap')
    for command in 'hba-check -C c1 root ::1', 'reload -C c1':
        TAP.like(run('clav_ctl ' + command), 'is not in use', command + ' warns of unused rules')
    run('clav_ctl stop -D d1')
    TAP.like(run('clav_restore plain.snap -D bare --allow-unauthenticated'), 'result is not encrypted', 'a restore without a key warns')
    TAP.unlike(run('clav_ctl move-config -D bare -C deep/er/bare'), 'private keys', 'move-config creates parents, and mentions only keys that exist')
    refused('claviger --check --data-dir bare', 'use -C DIR')
    refused('mkdir -p used/a; touch used/a/claviger.conf; clav_ctl init -D used/a -C ran', 'move-config')
    refused('clav_ctl init -D used -C again --cluster b=127.0.0.1,a=192.0.2.1', 'move-config')
    TAP.equal(run('ls used'), 'a\n', 'and marks no other member')
    refused('clav_ctl init -D /proc/absent -C again --cluster a=127.0.0.1', 'could not create')
    TAP.like(run('clav_ctl init -D corrected -C again --cluster a=127.0.0.1'), 'is ready', 'init can be repeated after a wrong -D')
    refused('clav_ctl init -D d1 --encrypt ran', 'unencrypted server')
    refused('mkdir -p etcd/member/snap; cp plain.snap etcd/member/snap/db; clav_ctl init -D etcd --encrypt ran', '-- --encrypt-existing-data')
    refused('clav_ctl init -D ran --tls --auth --audit-file absent/audit', 'cannot be written')
    refused('clav_ctl init -D ran --auth', 'requires --tls or --cluster\n')
    TAP.like(run('clav_ctl init -D /var/lib/claviger-x -C unit --cluster a=h --auth --encrypt keys'),
             '/var/log/claviger-x/audit', 'the audit of a packaged server goes where its unit can write')


OLD_LAYOUT = '''clav_ctl init -D old --tls; cd old; mkdir "my rules"; echo >"my rules/a b"; touch users users.bak claviger_ident.conf
    chmod 640 users; chmod 644 claviger_ident.conf
    printf 'host ci all auth_file file=%s/users\\nhostssl all all cert\\n' $PWD >claviger_hba.conf
    echo 'max_txn_ops = 7; max_learners = 3;' >claviger.auto.conf
    openssl rand -hex 32 >jwt.key
    cat >>claviger.conf <<END
max_txn_ops = 5; hba_file = "" /* my comment */ experimental-max-learners =
    2
modules = "abac file=\\\\"$PWD/my rules/a b\\\\"";
auth_token = "jwt,priv-key=old/jwt.key,sign-method=HS256";
listen_metrics_urls = "unix://$PWD/metrics";
END
    cd ..; cp -a old original'''
AGAIN = 'rm -rf old new; cp -a original old; '
MOVE = 'clav_ctl move-config -D old -C new'


def move_config():
    run(OLD_LAYOUT)
    TAP.like(run(MOVE), '(?s)max_txn_ops = 7.*trusted.*replace the private keys.*CLAVIGER_CONFIG_FILE=.*start -C', 'move-config says what to do')
    TAP.equal(run('stat -c %a new/users new/tls new/tls/ca.key; grep -c "my comment" new/claviger.conf; ls old/users*').split(),
              ['640', '700', '600', '1', 'old/users.bak'], 'modes, comments and other files stay')
    same = '; diff -r new new.done; diff -r old old.done'
    TAP.equal(SHELL.attempt('cp -a new new.done; cp -a old old.done; ' + MOVE + same).returncode, 0, 'a second run changes nothing')
    TAP.equal(SHELL.attempt('cp -a original/. old; ' + MOVE + ' >&2; diff -r old old.done').returncode, 0, 'an interrupted run is completed')
    run('CLAVIGER_ENCRYPT_EXISTING_DATA=1 ' + START % 'new' + KEY + '--encrypt-existing-data')
    TAP.unlike(run('cat old/claviger.opts'), '(?i)existing', 'a restart would not repeat encrypt_existing_data')
    TAP.equal(run('clavsql -D old -U root -At -c "SHOW max_txn_ops" -c "SHOW max_learners" -c "SELECT count(*) FROM hba_file_rules"').split(),
              ['7', '3', '2'], 'the server can then be encrypted, and has its settings and rules')
    run('clav_ctl stop -C new')
    for plant in 'ln -s ../../keys/master.key old/tls/x', 'ln keys/master.key old/tls/x', 'mkfifo old/tls/x', 'rm -r old/tls; ln -s ../keys old/tls':
        refused(AGAIN + plant + '; ' + MOVE, 'is a link or a special file', plant)
    refused(AGAIN + 'mkdir new; echo mine >new/users; ' + MOVE, 'exists and differs')
    refused('clav_ctl move-config -D old -C keys', 'belongs to the data directory')
    refused('touch new/claviger.conf; ' + MOVE, 'remove the one')
    TAP.equal(SHELL.attempt('diff -r old original').stdout, '', 'a refusal removes nothing')
    for name, commands in {
            'outside': 'mv old/claviger.conf new', 'absent': 'rm old/claviger.conf',
            'with rules outside': 'mv old/claviger_hba.conf rules; echo \'hba_file = "rules";\' >old/claviger.conf',
            'with auto_tls': '''mkdir -p old/fixtures/client; cp old/tls/server.crt old/fixtures/client/cert.pem
                cp old/tls/server.key old/fixtures/client/key.pem; echo "auto_tls = true;" >old/claviger.conf''',
            'in YAML': 'rm old/claviger{,.auto,_ident}.conf; printf "data-dir: old\\nhba-file: old/claviger_hba.conf\\n" >new/claviger.conf'}.items():
        done = SHELL.attempt(AGAIN + 'mkdir -m 755 new; %s; %s; ls new/users; claviger --check --config-file new/claviger.conf --encrypt-existing-data %s'
                             '; ! find new/* -maxdepth 0 -perm -o+r ! -name claviger.conf | grep .' % (commands, MOVE, KEY))
        TAP.ok(done.returncode == 0, 'settings ' + name, done.stdout)
    TAP.like(run('echo >new/claviger.conf; claviger --check --config-file new/claviger.conf'), 'is not in use', 'rules that no setting names cause a warning')
    if os.geteuid() == 0:
        TAP.equal(run(AGAIN + 'chown -R 1234:5678 old; %s >log; find new -printf "%%U:%%G\\n" | uniq' % MOVE), '1234:5678\n', 'root keeps the owner')
    else:
        TAP.skip('only root can keep the owner')


def upgrade():
    """The first server, put into the layout of release 1.0.  cluster/encrypted_upgrade.t uses that release itself."""
    run('''sed -E '/^(data_dir|ident_file)/d; /^encryption/!s|/keys/|/data/|' keys/claviger.conf >data/claviger.conf
        mv keys/{tls,audit,claviger_*} data''')
    refused('clav_ctl start -D data', 'clav_ctl move-config -D data')
    run('clav_ctl move-config -D data -C etc; echo "encrypt_existing_data = true;" >>etc/claviger.conf; mkdir gone; cd gone; ' + START % SHELL.path('etc'))
    TAP.unlike(run('sed -i /^encrypt_existing/d etc/claviger.conf; clav_ctl reload -C etc'), 'restart', 'a reload turns encrypt_existing_data off')
    TAP.like(run('rm -r gone; clav_ctl reload -C etc'), 'settings reloaded', 'a reload needs no working directory')
    TAP.like(run(ETCDCTL.format('etc/tls', 'root') + 'role list; clavsql -D data -U root -c "SELECT 1"; clav_ctl stop -C etc'), '(?m)^r$',
             'after move-config, an encrypted server has its data, certificates and maps')


def kills():
    for call in 'fsync', 'unlinkat', 'fchmod', '/^rename', '/^mkdir':
        for n in itertools.count(1):
            if SHELL.attempt(AGAIN + 'strace -o /dev/null -e inject=%s:signal=KILL:when=%d %s; true' % (call, n, MOVE)).returncode != 137:
                break
            run(MOVE + '; diff -r old old.done; diff -r -x claviger.conf new new.done; diff <(sort -u new/claviger.conf) <(sort -u new.done/claviger.conf)')
        TAP.ok(n > 1, 'move-config is completed after a kill at each of %d calls of %s' % (n - 1, call))


new_server()
paths()
planted_files()
passwords()
as_root()
cluster()
mistakes()
move_config()
upgrade()
if os.environ.get('MOVE_KILLS'):
    kills()
TAP.done()
