#!/usr/bin/python3
# check-long: only
"""clav_ctl prepares a cluster, and the commands that it prints work."""
import glob
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import threading
import types

import claviger
from claviger import wait_until
from claviger.auth.keytrace import has_key
from claviger.deployment import document
from claviger.harness import privileges

TAP = claviger.Tap()
DIR = tempfile.mkdtemp(prefix='ctl-') + '/cluster'
ENV = dict(
    claviger.etcdctl_environment(),
    PATH=os.path.abspath(claviger.BINDIR) + ':' + os.environ['PATH'],
    CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576',
    CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0',
)


def run(line):
    return subprocess.run(
        shlex.split(line),
        env=ENV,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def read(name):
    return open(os.path.join(DIR, name)).read()


def member(name, host):
    return '%s=%s:%d:%d' % (
        name,
        host,
        claviger.free_port(),
        claviger.free_port(),
    )


def follow(line):
    """Run a command and those that it prints; returns the last one.  etcdctl
    may come too early."""
    printed = [
        text for text in run(line).stdout.split('\n') if text.startswith('  ')
    ]
    for command in printed:
        results = []
        wait_until(
            lambda: results.append(run(command))
            or results[-1].returncode == 0
            or 'clav_ctl' in command,
            60,
            1,
        )
        TAP.ok(
            results[-1].returncode == 0,
            'the %s command that clav_ctl prints succeeds' % command.split()[0],
            results[-1].stdout,
        )
    return printed[-1]


def lists():
    for wrong in (
        ',',
        'a',
        'a=',
        'a=h:0',
        'a=h:5:5',
        'a=h,a=i',
        'a=h:5,b=h:6',
        '..=h',
        'a/b=h',
        'admin=h',
        'a=h"',
        'a=[::1',
    ):
        TAP.ok(
            run(
                'clav_ctl init -D %s --cluster %s' % (DIR, shlex.quote(wrong))
            ).returncode
            == 2
            and not os.path.exists(DIR),
            'clav_ctl init rejects the member list %s' % wrong,
        )
    run('clav_ctl init -D %s2 --cluster a=h,b=h,c=[2001:db8::1],d=h:7' % DIR)
    TAP.equal(
        read(DIR + '2/admin/members').split(),
        [
            'a=h:2379:2380',
            'b=h:2389:2390',
            'c=[2001:db8::1]:2379:2380',
            'd=h:7:8',
        ],
        'clav_ctl init fills in ports that the member list omits',
    )


def retired_ca():
    """The operator has replaced a CA at the members, but not in admin."""
    for name in 'ca.crt', 'peer-ca.crt':
        shell = document.Shell()
        shell.preamble = document.CA_FUNCTIONS
        shell.run(
            'clav_ctl init -D c --cluster a=h,b=i; new_ca new; cp new/ca.crt c/b/tls/%s; cp -a c before'
            % name
        )
        for command in ['renew -D c', 'init -D c --add d=j'] + [
            'issue -D c alice'
        ] * (name == 'ca.crt'):
            done = shell.attempt('clav_ctl ' + command)
            TAP.ok(
                done.returncode == 1
                and 'has a CA that' in done.stdout
                and shell.attempt('diff -r c before').returncode == 0,
                '%s does not bring a retired %s back' % (command, name),
                done.stdout,
            )
    shell.run(
        'cat new/ca.crt c/admin/peer-ca.crt >both; cp both c/b/tls/peer-ca.crt; clav_ctl renew -D c'
    )
    TAP.equal(
        shell.attempt('cmp both c/b/tls/peer-ca.crt').stdout,
        '',
        'clav_ctl renew keeps a second trusted CA',
    )


def other_issuers():
    """The operator has installed a certificate from another CA, and has kept
    the keys in admin."""
    for stem in 'admin/root', 'b/tls/server', 'b/tls/backup', 'b/tls/peer':
        shell = document.Shell()
        shell.preamble = document.CA_FUNCTIONS
        shell.run(
            f'clav_ctl init -C c --systemd --cluster a=h,b=i; new_ca new; issue new x serverAuth; cp new/x.crt c/{stem}.crt; cp -a c before'
        )
        done = shell.attempt('clav_ctl renew -C c')
        TAP.ok(
            done.returncode == 1
            and stem + '.crt was issued by another CA' in done.stdout
            and shell.attempt('diff -r c before').returncode == 0,
            'clav_ctl renew changes nothing if %s.crt comes from another CA'
            % stem,
            done.stdout,
        )
    shell.run(
        'clav_ctl init -D d --cluster a=localhost:1:2; clav_ctl change-ca -D d --peer trust; cp new/x.crt d/a/tls/server.crt; cp -a d kept'
    )
    done = shell.attempt('clav_ctl change-ca -D d --peer reissue')
    TAP.ok(
        'was issued by another CA' in done.stdout
        and shell.attempt('diff -r d kept').returncode == 0,
        'change-ca does not switch to the new key if it cannot renew',
        done.stdout,
    )
    shell.run(
        'clav_ctl init -D e --cluster a=127.0.0.1:1:2,b=h.invalid; clav_ctl change-ca -D e --peer trust; cp new/x.crt e/a/tls/server.crt'
    )
    TAP.like(
        shell.attempt('clav_ctl change-ca -D e --peer reissue').stdout,
        '(?s)could not contact member b.*was issued by another CA',
        'an unreachable member does not hide a certificate that --force would replace',
    )
    done = shell.attempt(
        'rm {d,kept}/admin/ca.key; clav_ctl change-ca -D d --peer --force reissue'
    )
    TAP.ok(
        'ca.key does not exist' in done.stdout
        and shell.attempt('diff -r d kept').returncode == 0,
        "nor does it if the other CA's key is missing",
        done.stdout,
    )
    TAP.equal(
        shell.attempt(
            'clav_ctl renew -C c --force; ! cmp new/x.crt c/b/tls/peer.crt'
        ).returncode,
        0,
        'clav_ctl renew --force replaces such a certificate',
    )


def external_cas():
    """regress/t/docs/external_ca.t runs a cluster whose clients have an
    external CA."""
    shell = document.Shell()
    shell.run(
        'clav_ctl init -C c --systemd --cluster a=h,b=i; rm c/admin/peer-ca.key; cp -a c before'
    )
    done = shell.attempt('clav_ctl renew -C c')
    TAP.ok(
        done.returncode == 1
        and 'peer-ca.key does not exist' in done.stdout
        and shell.attempt('diff -r c before').returncode == 0,
        'renew fails if the key of a CA that is not marked as external is missing',
        done.stdout,
    )
    shell.run('touch c/admin/peer-ca.external')
    listed = lambda command: re.findall(
        r'not issued: \S*/c/(\S+).crt', shell.run(command)
    )
    TAP.equal(
        listed(
            'clav_ctl renew -C c; cmp {before,c}/a/tls/peer.crt; ! cmp {before,c}/a/tls/server.crt'
        ),
        ['a/tls/peer', 'b/tls/peer'],
        "without the key of the members' CA, renew lists the peer certificates and renews the others",
    )
    shell.run('rm -r before; touch c/admin/ca.external; cp -a c before')
    for command in (
        'renew',
        'issue alice',
        'change-ca trust',
        'change-ca --peer trust',
    ):
        done = shell.attempt(
            'clav_ctl ' + re.sub(r'^\S+', r'\g<0> -C c', command)
        )
        TAP.ok(
            done.returncode == 1
            and 'An external CA' in done.stdout
            and shell.attempt('diff -r c before').returncode == 0,
            'with two external CAs, %s fails and changes nothing' % command,
            done.stdout,
        )
    TAP.equal(
        [
            listed('clav_ctl init -C c --add d=j'),
            shell.run('ls c/d/tls').split(),
        ],
        [
            ['d/tls/server', 'd/tls/backup', 'd/tls/peer'],
            ['ca.crt', 'peer-ca.crt'],
        ],
        'with two external CAs, init --add lists the certificates that it has left out',
    )
    shell.run(
        '''clav_ctl init -C e --systemd --cluster a=h; cp e/a/tls/ca.crt .; clav_ctl change-ca -C e trust
        cp ca.crt e/a/tls; cp ca.crt e/admin; touch e/admin/ca.external; cp -a e kept'''
    )
    done = shell.attempt('clav_ctl change-ca -C e trust')
    TAP.ok(
        'An external CA' in done.stdout
        and shell.attempt('diff -r e kept').returncode == 0,
        'the CA of an abandoned change is not trusted again beside an external CA',
        done.stdout,
    )


def replaced_certificates():
    shell = document.Shell()
    shell.run(
        'clav_ctl init -C c --systemd --auth --cluster a=h,b=i; clav_ctl change-ca -C c --peer trust'
    )
    for command in 'change-ca -C c --peer --force reissue', 'renew -C c':
        shell.run('rm -rf before; cp -a c before; clav_ctl ' + command)
        TAP.equal(
            shell.attempt(
                '''for stem in admin/root a/tls/backup b/tls/backup; do
            cmp before/$stem.crt c/$stem.$(openssl x509 -in before/$stem.crt -noout -serial | cut -d= -f2).replaced
            done'''
            ).stdout,
            '',
            command + ' keeps the client certificates that it replaces',
        )
    TAP.equal(
        shell.attempt(
            'echo damaged >c/admin/root.crt; clav_ctl renew -C c'
        ).returncode,
        0,
        'clav_ctl renew replaces a damaged certificate',
    )


def issue_and_expiry():
    shell = document.Shell()
    status = lambda arguments: shell.attempt('clav_ctl ' + arguments).returncode
    shell.run(
        'clav_ctl init -D c --cluster a=h,b=i; umask 0; clav_ctl issue -D c --days 10 alice; cp -a c before'
    )
    TAP.equal(
        shell.run(
            '''cd c/admin; stat -c %a clients/alice.key; openssl verify -x509_strict -purpose sslclient -CAfile ca.crt clients/alice.crt
                        openssl x509 -in clients/alice.crt -noout -subject -nameopt RFC2253'''
        ),
        '600\nclients/alice.crt: OK\nsubject=CN=alice\n',
        'clav_ctl issue creates a client certificate and a key that only the owner can read',
    )
    TAP.equal(
        [
            status('issue -D c ' + more)
            for more in (
                'alice',
                '--days 4000 bob',
                'x' * 65,
                '../ca',
                '--days 0 bob',
                '--days 1y bob',
                '',
            )
        ],
        [1, 1, 1, 2, 2, 2, 2],
        "clav_ctl issue rejects a duplicate, a lifetime beyond the CA's, and invalid arguments",
    )
    full = shell.attempt(
        "trap '' XFSZ; ulimit -f 0; clav_ctl issue -D c --force alice"
    )
    TAP.ok(
        full.returncode == 1
        and shell.attempt('diff -r c before').returncode == 0,
        'clav_ctl issue changes no file if it is rejected or the disk is full',
        full.stdout,
    )

    TAP.equal(
        [
            status('expiry -D c' + more)
            for more in (
                ' --days 9',
                ' --days 10',
                '',
                '/a',
                '/a --days 365',
                '/nowhere',
            )
        ],
        [0, 4, 4, 0, 4, 1],
        'clav_ctl expiry returns the right exit status for a cluster and for a member',
    )
    serial = (
        shell.run('openssl x509 -in c/admin/clients/alice.crt -noout -serial')
        .strip()
        .split('=')[1]
    )
    TAP.like(
        shell.attempt('clav_ctl expiry -D c').stdout,
        r'alice.crt\n  EXPIRES  20\S+Z  certificate  subject "CN=alice"  issuer "CN=Claviger CA"  serial %s\n1 of 12 '
        % serial,
        'clav_ctl expiry names the certificate that is about to expire',
    )
    shell.run(
        'clav_ctl issue -D c --force alice; cmp before/admin/clients/alice.crt c/admin/clients/alice.%s.replaced'
        % serial
    )
    TAP.equal(
        status('expiry -D c'),
        0,
        'clav_ctl issue --force replaces a certificate and keeps the previous one',
    )
    shell.run('head -n 3 c/admin/ca.crt >>c/a/tls/peer-ca.crt')
    TAP.equal(
        status('expiry -D c/a'), 1, 'clav_ctl expiry fails on a damaged file'
    )
    shell.run('mv c/a c/removed; cp -a c/removed c/a; rm c/a/tls/*.crt')
    TAP.equal(
        status('expiry -D c'),
        0,
        'clav_ctl expiry ignores the directory of a member that is no longer listed',
    )


def interrupted_steps():
    """Each step is killed before each of its renames, and then repeated.  The
    members are stopped."""
    # LeakSanitizer fails under strace
    shell = document.Shell(LSAN_OPTIONS='detect_leaks=0')
    shell.run(
        'clav_ctl init -D c --cluster %s; cp c/admin/ca.crt old.crt'
        % member('a', 'localhost')
    )
    TAP.like(
        shell.attempt('clav_ctl change-ca -D c reissue').stdout,
        'first run: .* trust',
        'change-ca reissue requires the step trust first',
    )
    can_kill = privileges.may_trace(TAP, 'killing the steps of change-ca')
    is_usable = 'openssl verify -CAfile c/a/tls/ca.crt c/a/tls/server.crt c/admin/root.crt'
    for step in 'trust', 'reissue', 'drop':
        shell.run('rm -rf before; cp -a c before')
        command, kills = 'clav_ctl change-ca -D c ' + step, 0
        while (
            can_kill
            and shell.attempt(
                'rm -r c; cp -a before c; strace -o /dev/null -e inject=/^rename:signal=KILL:when=%d %s'
                % (kills + 1, command)
            ).returncode
            != 0
            and kills < 20
        ):
            kills += 1
            shell.run('; '.join([is_usable, command, is_usable]))
        TAP.ok(
            not can_kill or 0 < kills < 20,
            step + ' (a step of change-ca) can be repeated after it was killed',
            kills,
        )
        shell.run(command + '; ' + command)
        if step == 'trust':
            TAP.like(
                shell.attempt('clav_ctl change-ca -D c drop').stdout,
                'first run: .* reissue',
                'change-ca drop requires the step reissue first',
            )
    TAP.equal(
        shell.run(
            '! cmp -s old.crt c/admin/ca.crt; cmp c/admin/ca.crt c/a/tls/ca.crt; %s >&2; grep -c BEGIN c/admin/ca.crt; ls c/admin/ca*'
            % is_usable
        ).split()[-3:],
        ['1', 'c/admin/ca.crt', 'c/admin/ca.key'],
        'only the new CA remains after change-ca drop',
    )
    shell.run(
        'clav_ctl init -D far --cluster a=host.invalid; mv far/a gone; clav_ctl change-ca -D far trust'
    )
    TAP.like(
        shell.attempt('clav_ctl change-ca -D far reissue').stdout,
        'could not contact member a',
        'change-ca reissue fails if a remote member is unreachable',
    )
    TAP.equal(
        shell.attempt('clav_ctl change-ca -D far --force reissue').returncode,
        0,
        'change-ca --force proceeds although a member is unreachable',
    )


def change_ca_before_add():
    """By the steps of doc/access/certificates.md, while the members run."""
    shell = document.Shell()
    os.symlink(DIR, shell.path('cluster'))
    old = read('admin/peer-ca.crt')
    for step in document.blocks(
        'access/certificates.md', 'Changing the CA of a cluster'
    )[0].splitlines():
        TAP.ok(
            wait_until(lambda: shell.attempt(step).returncode == 0, 60),
            'the documented step succeeds: ' + step,
        )
    shell.run('clav_ctl renew -D cluster')
    TAP.ok(
        old not in read('m1/tls/peer-ca.crt')
        and shell.attempt(
            'openssl verify -CAfile cluster/m1/tls/peer-ca.crt cluster/m1/tls/peer.crt'
        ).returncode
        == 0,
        'a later renewal uses the new CA',
    )


def change_ca_under_load():
    """Both CAs are changed while a client writes at each member.  The steps run
    in a copy of the directory, as on an administrator's machine, and the test
    copies the files to the members."""
    admin = DIR + '-admin'
    shutil.copytree(
        DIR,
        admin,
        ignore=lambda at, names: (
            [] if not re.search(r'/m\d$', at) else set(names) - {'tls'}
        ),
    )
    members = [
        types.SimpleNamespace(
            endpoint=re.search(
                r'(?m)^advertise_client_urls = "https://(.*)"',
                read(name + '/claviger.conf'),
            )[1]
        )
        for name in ('m1', 'm2', 'm3')
    ]
    clients, nwrites, errors, stop = [], [0] * 3, [], threading.Event()

    def connect():
        """The application connects again, with the files that it is given now."""
        clients[:] = [
            claviger.Client(
                member,
                *(
                    admin + '/admin/' + name
                    for name in ('ca.crt', 'clients/app.crt', 'clients/app.key')
                ),
            )
            for member in members
        ]

    def copy_to(*names):
        for name in names:
            for path in glob.glob('%s/%s/tls/*' % (admin, name)):
                os.rename(
                    shutil.copy(path, DIR + '/copied'), path.replace(admin, DIR)
                )

    def write(i):
        """Not a claviger.Writer, because connect() replaces the clients."""
        while not stop.wait(0.002):
            errors.append(claviger.error_of(lambda: clients[i].put(b'k')))
            nwrites[i] += 1

    def let_write():
        before = list(nwrites)
        wait_until(
            lambda: all(a > b + 10 for a, b in zip(nwrites, before)), 200
        )

    def take(step):
        done = []
        wait_until(
            lambda: done.append(
                run('clav_ctl change-ca -D %s %s' % (admin, step))
            )
            or done[-1].returncode == 0,
            60,
        )
        TAP.ok(
            done[-1].returncode == 0
            and re.search('next: clav_ctl|last step', done[-1].stdout),
            'this step of change-ca succeeds under load: ' + step,
            done[-1].stdout,
        )

    def is_refused(step, reason):
        done = run('clav_ctl change-ca -D %s %s' % (admin, step))
        TAP.ok(
            done.returncode == 1 and reason in done.stdout,
            'change-ca %s is refused: %s' % (step, reason),
            done.stdout,
        )

    run('clav_ctl issue -D %s app' % admin)
    connect()
    writers = [
        threading.Thread(target=write, args=[i], daemon=True) for i in range(3)
    ]
    for writer in writers:
        writer.start()
    for option, name in ('', 'ca.crt'), ('--peer ', 'peer-ca.crt'):
        old = read('m1/tls/' + name)
        take(option + 'trust')
        connect()
        let_write()
        copy_to('m1', 'm2')
        is_refused(option + 'reissue', 'member m3 does not trust the new CA')
        copy_to('m3')
        take(option + 'reissue')
        copy_to('m1', 'm3')
        is_refused(
            option + 'drop',
            'member m2 does not have a certificate from the new CA',
        )
        copy_to('m2')
        if not option:
            is_refused('drop', 'app.crt was issued by the old CA')
            run('clav_ctl issue -D %s --force app' % admin)
            connect()
            let_write()
        take(option + 'drop')
        reloads = lambda: [
            read(m + '.log').count('peer certificates reloaded')
            for m in ('m1', 'm2', 'm3')
        ]
        before = reloads()
        copy_to('m1', 'm2', 'm3')
        TAP.ok(
            wait_until(
                lambda: all(a > b for a, b in zip(reloads(), before)), 60
            )
            and old not in read('m3/tls/' + name),
            'the members have dropped the old ' + name,
        )
        connect()
        let_write()
    stop.set()
    for writer in writers:
        writer.join()
    TAP.equal(
        [error for error in errors if error],
        [],
        'no client request fails while both CAs are changed',
    )


def first_start():
    """A member that comes after the election fetches a snapshot, and closes its
    streams to start over."""
    members = ','.join(member(name, 'localhost') for name in 'abc')
    TAP.like(
        follow('clav_ctl init -D %s3 --cluster %s --auth' % (DIR, members)),
        'clavsql',
        'init --auth prints a clavsql command for the console',
    )
    # an orderly stop closes the streams in the same way, also if the member has
    # needed no snapshot
    run('clav_ctl stop -D %s3/c' % DIR)
    TAP.ok(
        wait_until(lambda: 'lost the stream to' in read('%s3/a.log' % DIR)),
        'a member logs that the stream to a stopped member has ended',
    )
    warnings = [
        line
        for name in 'ab'
        for line in read('%s3/%s.log' % (DIR, name)).split('\n')
        if 'WARNING' in line
    ]
    TAP.equal(
        [line for line in warnings if 'lost the stream' in line],
        [],
        'a normal first start logs no warning about a lost stream',
    )
    for name in 'ab':
        run('clav_ctl stop -m immediate -D %s3/%s' % (DIR, name))


POLICY = """
    cd c/a; mkdir rules logs wal; touch rules/unnamed logs/audit
    echo 'deny write prefix /secret/ for all' >'rules/a b'
    touch rules/users
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out jwt.key
    printf '[ca]\\ndefault_ca=ca\\ndatabase=rules/users\\ndefault_md=sha256\\n' >../openssl.cnf
    openssl ca -config ../openssl.cnf -cert ../admin/ca.crt -keyfile ../admin/ca.key -gencrl -crldays 1 -out tls/clients.crl
    cat >>claviger_hba.conf <<END
# host all all auth_file file=$PWD/gone
host /^ci- all auth_file file=$PWD/rules/users
END
    sed -i /^modules/d claviger.conf
    cat >>claviger.conf <<END
modules = "abac file=\\"$PWD/rules/a b\\"; audit_log file=$PWD/logs/audit";
audit_required = true; quota_backend_bytes = 5000000000;
auth_token = "jwt,sign-method=ES256,priv-key=$PWD/jwt.key";
client_crl_file = "$PWD/tls/clients.crl";
archive_directory = "$PWD/wal";
listen_metrics_urls = "http://127.0.0.1:%d";
listen_console = "postgresql://127.0.0.1:0";
END
"""


def added_member():
    """Members that are added enforce the policy of the first one."""
    shell = document.Shell(
        CLAVIGER_LISTEN_CONSOLE='postgresql://127.0.0.1:0',
        CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576',
    )
    members = {name: member(name, '127.0.0.1') for name in 'abc'}
    etcdctl = lambda name: (
        'etcdctl --endpoints https://127.0.0.1:%s --cacert c/admin/ca.crt '
        '--cert c/admin/root.crt --key c/admin/root.key '
        % members[name].split(':')[1]
    )
    shell.run(
        'clav_ctl init -D c --auth --cluster '
        + members['a']
        + POLICY % claviger.free_port()
    )
    shell.run(
        'clav_ctl start -D c/a -l a.log; clavsql -D c/a -U root -c "ALTER SYSTEM SET max_txn_ops = 7"'
    )
    for name in 'bc':
        printed = shell.run('clav_ctl init -D c --add ' + members[name])
        for command in (
            line for line in printed.split('\n') if line.startswith('  ')
        ):
            TAP.ok(
                wait_until(
                    lambda: shell.attempt(command).returncode == 0, 60, 0.5
                ),
                'the %s command that clav_ctl prints succeeds'
                % command.split()[0],
            )
    shell.run(
        'clav_ctl stop -D c/c; echo "host nobody all reject" >>c/c/claviger_hba.conf; touch c/c/claviger.new'
    )
    TAP.like(
        shell.attempt('clav_ctl start -D c/c -l c.log').stdout,
        'is left running',
        'a new member with different HBA rules waits instead of serving',
    )
    shell.run('sed -i /nobody/d c/c/claviger_hba.conf; clav_ctl restart -D c/c')
    TAP.like(
        printed,
        'omitted: http://127.0.0.1.*\nomitted: postgresql://',
        'init --add omits the listen addresses of the source member',
    )
    TAP.like(
        shell.attempt(etcdctl('c') + 'put /secret/a b').stdout,
        'permission denied',
        "a module's rules are enforced at a new member",
    )
    TAP.like(
        shell.run('cat c/c/logs/audit'),
        '/secret/a',
        'a new member writes its own audit log',
    )
    TAP.equal(
        shell.run(
            'clavsql -D c/c -U root -At -c "SHOW max_txn_ops" -c "SHOW audit_required" -c "SHOW quota_backend_bytes"'
        ).split(),
        ['7', 'true', '5000000000'],
        'a new member inherits the settings, including those of ALTER SYSTEM',
    )
    TAP.equal(
        shell.run(
            'clavsql -D c/c -U root -At -c "SELECT policy_difference FROM members"'
        ).strip(),
        '',
        'the members report no policy differences',
    )
    shell.run('for m in a b c; do clav_ctl stop -m immediate -D c/$m; done')
    TAP.equal(
        shell.attempt(
            """for f in jwt.key rules/users 'rules/a b' tls/{clients.crl,ca.crt,peer-ca.crt} claviger_ident.conf; do
            cmp "c/a/$f" "c/c/$f"; done
        sed "/^host/s|/c/a/|/c/c/|" c/a/claviger_hba.conf | cmp - c/c/claviger_hba.conf
        diff <(grep token c/a/claviger.conf | grep ^initial) <(grep token c/c/claviger.conf | grep ^initial)
        grep -h ^[a-z] c/c/*.conf | grep /c/a/ || ls c/c/rules | grep unnamed"""
        ).stdout,
        '',
        'a new member has copies of the configured files and no path to the source member',
    )
    TAP.ok(
        os.path.isdir(shell.path('c/c/wal')),
        "init --add creates the new member's archive directory",
    )

    add = 'clav_ctl init -D c --add d=host4 '
    shell.run(
        'mv c/a fetched; rm -r c/b c/c; cp -a c before; mv fetched/jwt.key .'
    )
    for options, message in (
        ('', '--from'),
        ('--from fetched', 'jwt.key of auth_token'),
        ('--from /', 'claviger.conf'),
    ):
        done = shell.attempt(add + options)
        TAP.ok(
            done.returncode == 1
            and message in done.stdout
            and shell.attempt('diff -r c before').returncode == 0,
            'init --add changes nothing if it lacks %s' % message,
            done.stdout,
        )
    printed = shell.run(
        """ln -s $PWD/c/admin/ca.key fetched/jwt.key
        echo 'peer_crl_file = "/etc/peers.crl"; local_policy = "all";' >>fetched/claviger.conf; """
        + add
        + '--from fetched'
    )
    TAP.ok(
        'not copied: /etc/peers.crl' in printed
        and 'jwt.key of auth_token is a link' in printed
        and not os.path.lexists(shell.path('c/d/jwt.key')),
        "init --add lists files outside the member's directory without copying them",
        printed,
    )
    TAP.unlike(
        shell.run('cat c/d/claviger.conf'),
        '(?m)^local_policy',
        'a new member does not inherit local_policy',
    )
    TAP.ok(
        os.path.exists(shell.path('c/d/rules/a b'))
        and 'omitted' not in printed,
        "--from accepts a copy of a member's directory at another path",
        printed,
    )
    done = shell.attempt(
        'mv fetched/claviger.auto.conf .; ln -s ../claviger.auto.conf fetched; clav_ctl init -D c --add e=host5 --from fetched'
    )
    TAP.ok(
        done.returncode == 1 and 'points outside its directory' in done.stdout,
        'init --add refuses a settings file that links outside its directory',
        done.stdout,
    )


def main():
    lists()
    first_start()
    retired_ca()
    other_issuers()
    external_cas()
    replaced_certificates()
    issue_and_expiry()
    interrupted_steps()
    added_member()
    init = 'clav_ctl init -D %s --cluster %s,%s' % (
        DIR,
        member('m1', 'localhost'),
        member('m2', '127.0.0.2'),
    )
    health = follow(init)
    TAP.ok(
        'same CA' not in read('m1.log')
        and 'not authenticated' not in read('m1.log'),
        'the members log no warning about a shared CA or unauthenticated peers',
    )
    TAP.equal(
        glob.glob(DIR + '/m*/tls/*ca.key'),
        [],
        "no member's directory contains a CA's private key",
    )
    key = read('admin/ca.key')
    TAP.ok(
        run(init).returncode == 1 and read('admin/ca.key') == key,
        "a second clav_ctl init fails and keeps the CA's key",
    )

    run('clav_ctl renew -D ' + DIR)
    TAP.ok(
        wait_until(lambda: 'peer certificates reloaded' in read('m2.log'), 60),
        'running members reload renewed certificates',
    )
    change_ca_before_add()
    follow('clav_ctl init -D %s --add %s' % (DIR, member('m3', '127.0.0.1')))
    TAP.ok(
        wait_until(
            lambda: run(health + ' --cluster').stdout.count('is healthy') == 3,
            60,
            1,
        ),
        'all three members are healthy after one is added',
        read('m3.log'),
    )
    TAP.ok(
        not has_key(
            int(read('m3/claviger.pid').split()[0]), DIR + '/m3/tls/peer.key'
        ),
        'joining leaves no private key in the postmaster',
    )
    change_ca_under_load()
    for name in 'm1', 'm2', 'm3':
        run('clav_ctl stop -m immediate -D %s/%s' % (DIR, name))
    TAP.done()


main()
