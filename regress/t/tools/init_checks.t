#!/usr/bin/python3
# check-long: no asan
"""clav_ctl init either prepares a server that starts on this host, or says why
not before it writes a file."""
import os
import shlex
import shutil
import subprocess

import claviger
from claviger.deployment import document
from claviger.faults import seccomp

TAP = claviger.Tap()
NOBODY, NAMELESS = 65534, 54321
SINGLE = '-C conf -D data --tls --auth --encrypt keys'
CLUSTER = (
    '-C conf -D data --auth --encrypt keys --cluster a=localhost:%d:%d'
    % (claviger.free_port(), claviger.free_port())
)


def ctl(shell, arguments, program='clav_ctl', **popen):
    return subprocess.run(
        [program, *shlex.split(arguments)],
        cwd=shell.dir,
        env=shell.env,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        **popen,
    )


def as_user(uid):
    return {'user': uid, 'group': uid, 'extra_groups': []}


def check_refused(what, arguments, message, setup=':', **popen):
    shell = document.Shell()
    shell.run('chmod 777 .; ' + setup)
    before = shell.run('find . -mindepth 1 | sort')
    done = ctl(shell, 'init ' + arguments, **popen)
    after = shell.run('find . -mindepth 1 | sort')
    TAP.ok(
        done.returncode == 1 and message in done.stdout and after == before,
        'init of a %s refuses %s and writes nothing'
        % ('cluster' if '--cluster' in arguments else 'server', what),
        (done, after),
    )


def check_sandbox(what, lack, *settings):
    """Init refuses the host, and its advice leads to a server that starts
    there."""
    for arguments, directory, flags in (
        (
            SINGLE,
            'conf',
            '--listen-client-urls=https://127.0.0.1:%d' % claviger.free_port(),
        ),
        (CLUSTER, 'conf/a', ''),
    ):
        check_refused(
            'a host without ' + what,
            arguments,
            'add "-- --module-sandbox=false"',
            preexec_fn=lack,
        )
        shell = document.Shell()
        steps = [
            ctl(shell, step, preexec_fn=lack)
            for step in (
                'init %s -- --module-sandbox=false %s'
                % (arguments, ' '.join(settings)),
                'start -C %s -l log -- --listen-console= %s'
                % (directory, flags),
                'stop -C ' + directory,
            )
        ]
        TAP.is_empty(
            [step for step in steps if step.returncode != 0],
            'with the advice, the server starts without ' + what,
        )


def without_modules():
    """The path of a clav_ctl whose installation has no modules."""
    bindir = document.Shell().path('bin')
    os.mkdir(bindir)
    for name in 'clav_ctl', 'clav_module', 'claviger':
        shutil.copy(claviger.program(name), bindir)
    return bindir + '/clav_ctl'


is_root = TAP.requires(
    os.geteuid() == 0, 'the cases with other users need root'
)
if is_root:
    claviger.let_everybody_run()
    shutil.copytree(claviger.BUILDDIR + '/lib', claviger.program('../lib'))
lonely = without_modules()
for arguments in SINGLE, CLUSTER:
    check_refused(
        'missing modules', arguments, 'install claviger-contrib', program=lonely
    )
    check_refused(
        'a wrong setting',
        arguments + ' -- --quota-backend-bytes=much',
        'quota_backend_bytes',
    )
    check_refused(
        'an audit file without a directory',
        arguments + ' --audit-file no/audit',
        'audit log cannot be written',
    )
    check_refused(
        'a directory as the audit file',
        arguments + ' --audit-file logs',
        'not a regular file',
        'mkdir logs',
    )
    check_refused(
        'a key directory without a parent',
        arguments.replace('keys', 'no/keys'),
        'could not create no/keys',
    )
    check_refused(
        'half a recovery key',
        arguments,
        'without recovery.pub',
        'mkdir keys; touch keys/recovery.key',
    )
    if is_root:
        check_refused(
            'a user without a name',
            arguments,
            'has no user name',
            **as_user(NAMELESS),
        )
        for directory in 'conf', 'data', 'keys':
            check_refused(
                'a read-only directory ' + directory,
                arguments,
                'Permission denied',
                'mkdir -m 755 ' + directory,
                **as_user(NOBODY),
            )
check_refused('foreign data', SINGLE, 'tables', 'mkdir data; touch data/tables')
check_refused(
    'existing certificates',
    SINGLE,
    'already contains certificates',
    'mkdir -p conf/tls; touch conf/tls/root.key',
)
check_refused(
    'existing rules',
    SINGLE,
    'claviger_hba.conf already exists',
    'mkdir conf; touch conf/claviger_hba.conf',
)
check_refused('an empty list of hosts', SINGLE + ' --hosts ,', 'list of hosts')
check_refused(
    "a member's directory", CLUSTER, 'already exists', 'mkdir -p conf/a'
)

done = ctl(document.Shell(), 'init %s -- --hba-file=/no/such/file' % CLUSTER)
TAP.ok(
    done.returncode == 1
    and '/no/such/file' in done.stdout
    and 'correct /' in done.stdout,
    'init reports settings with which the server would not start',
    done,
)
done = ctl(document.Shell(), 'init %s -- --modules=misspelt' % CLUSTER)
TAP.ok(
    done.returncode == 1 and 'no module "misspelt"' in done.stdout,
    "init tries the operator's own modules",
    done,
)
done = ctl(document.Shell(), 'init %s -- --modules=auth_delay' % CLUSTER)
TAP.ok(
    done.returncode == 0
    and '--modules replaces the audit log' in done.stdout
    and 'audit log is written' not in done.stdout,
    "init announces no audit log if the operator's own modules replace it",
    done,
)
check_refused(
    'an audit file beside --modules',
    CLUSTER + ' --audit-file audit -- --modules=auth_delay',
    '--modules replaces the audit log',
)

shell = document.Shell()
for prefixes in "''", '/a/,', "'/a/, /b/'", "'/a/;abac'":
    TAP.contains(
        ctl(shell, 'init %s --audit-reads %s' % (CLUSTER, prefixes)).stdout,
        '--audit-reads needs prefixes',
        'init refuses to audit the reads of ' + prefixes,
    )
shell.run('clav_ctl init %s --audit-reads /pay/,/hr/' % CLUSTER)
TAP.unlike(
    shell.run('clav_ctl init -C conf --add b=elsewhere'),
    '/pay/',
    'init --add does not take the prefixes for paths',
)
TAP.equal(
    shell.run("grep -c ' reads=/pay/,/hr/\"' conf/[ab]/claviger.conf"),
    'conf/a/claviger.conf:1\nconf/b/claviger.conf:1\n',
    'each member audits the reads that init --audit-reads names',
)

shell = document.Shell()
shell.run(
    'openssl rand -hex 32 >key; chmod 600 key; ln -s elsewhere data.audit'
)
done = ctl(shell, 'init -D encrypted -C conf -- --encryption-key-file=key')
TAP.ok(
    done.returncode == 0,
    'init tries a single server with the flags that it was given',
    done,
)
done = ctl(shell, 'init -D data --tls --auth')
TAP.ok(
    done.returncode == 0
    and os.path.islink(shell.path('data.audit'))
    and not os.path.exists(shell.path('elsewhere')),
    'the trial does not touch the audit file, or a link to its place',
    done,
)

if TAP.requires(seccomp.is_possible(), 'the filters are written for x86-64'):
    check_sandbox('Landlock', seccomp.without_landlock())
    check_sandbox('a free seccomp listener', seccomp.without_notifications())
    check_sandbox(
        'seccomp', seccomp.without_filters(), '--backend-sandbox=false'
    )
    done = ctl(
        document.Shell(),
        'init -D c --auth --cluster a=kv1',
        preexec_fn=seccomp.without_landlock(),
    )
    TAP.ok(
        done.returncode == 0 and 'module_sandbox' in done.stdout,
        'for members on other hosts, init only warns',
        done,
    )
    done = ctl(
        document.Shell(), 'init -D data', preexec_fn=seccomp.without_filters()
    )
    TAP.ok(
        done.returncode == 1 and '--backend-sandbox=false' in done.stdout,
        "init also tries the backends' sandbox",
        done,
    )
TAP.done()
