#!/usr/bin/python3
# access checks
"""clav_follow's comparison of the clusters: what stops a move, how it is
accepted, and etcd's configuration file.

follow_access.t has the comparison of logins and limits, for generated
configurations.
"""
import os
import re
import types

os.environ['GRPC_VERBOSITY'] = 'NONE'  # a refused handshake would be logged
import claviger
from claviger import ROOT_PASSWORD
from claviger.auth import certs
from claviger.deployment import document, migration
from claviger.deployment.clavfollow import Pair, Tool, put_many
from claviger.server import etcd

TAP = claviger.Tap()


def test_mutual_tls():
    """etcd demands a certificate and a password."""
    shell = document.Shell(CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576')
    ca = certs.Authority(shell.dir)
    ca.export_key()
    server, root = ca.issue('server'), ca.issue('root')
    flags = [
        '--cert-file=' + server[0],
        '--key-file=' + server[1],
        '--trusted-ca-file=' + ca.ca,
        '--client-cert-auth',
    ]
    old = etcd.Etcd(flags, scheme='https').start()
    shell.run(
        f'''export ETCDCTL_ENDPOINTS={old.url} ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=root.crt ETCDCTL_KEY=root.key
        etcdctl put /secret x; etcdctl user add root:pw; etcdctl user grant-role root root; etcdctl auth enable
        mkdir copy; cp ca.crt copy
        tr '\\0' '\\n' </proc/{old.process.pid}/cmdline | sed 's|={ca.ca}|=/elsewhere/ca.crt|' >copy/flags'''
    )

    def start(name, options):
        port = claviger.free_port()
        shell.run(
            f'''clav_ctl init -D {name} --cluster m=127.0.0.1:{port}:{claviger.free_port()} --auth --ca-cert ca.crt --ca-key ca.key {options}
            clav_ctl start -D {name}/m -l {name}.log'''
        )
        url = 'https://127.0.0.1:%d' % port
        sides = [
            word
            for side, at in (('--from', old.url), ('--to', url))
            for word in (
                side,
                at,
                side + '-cacert',
                ca.ca,
                side + '-cert',
                root[0],
                side + '-key',
                root[1],
            )
        ]
        return url, lambda *more: Tool(sides + list(more))

    config = ['--etcd-config', shell.path('copy/flags')]
    dry_run = ['switch', '--dry-run', '--stop-command', 'true']
    url, tool = start('open', '--passwords')
    opens = 'clients with a password but without a certificate are admitted'
    for name, arguments in (
        ('a dry run', dry_run),
        ('a dry run with --etcd-config', dry_run + config),
        ('run', ['run'] + config),
    ):
        tool(*arguments).expect(
            TAP,
            1,
            opens,
            name + ' stops if the new cluster would drop mutual TLS',
        )
    TAP.equal(
        shell.run(
            f'etcdctl --endpoints {url} --cacert ca.crt --cert root.crt --key root.key get /secret'
        ),
        '',
        'nothing has been copied',
    )
    tool(
        *dry_run,
        '--etcd-config',
        migration.new_path(
            b'--listen-client-urls=https://127.0.0.1:1 --cert-file=x'
        ),
    ).expect(
        TAP,
        1,
        'requires a certificate, but',
        'a configuration that is laxer than the running etcd is refused',
    )
    shell.run('clav_ctl stop -m immediate -D open/m')

    url, tool = start('closed', '--passwords --require-cert')
    unknown = tool(*dry_run)
    unknown.expect(
        TAP,
        1,
        'are unknown without --etcd-config',
        "a dry run stops if etcd's CAs and revocations cannot be compared",
    )
    TAP.unlike(
        unknown.text(),
        opens,
        'with init --require-cert, a password still needs a certificate',
    )
    at_etcd = f'etcdctl --endpoints {old.url} --cacert ca.crt --cert root.crt --key root.key'
    shell.run(
        f'''{at_etcd} user add system:proxy --no-password; {at_etcd} user add system:kubelet --no-password
        echo 'k8s /^(.+)$ system:kube\\1' >>closed/m/claviger_ident.conf; clav_ctl reload -D closed/m'''
    )
    claimed = tool(*dry_run, *config)
    claimed.wait(300 * claviger.SLOW)
    TAP.like(
        claimed.text(),
        r'(?m)a map claims the name, so the certificate is no longer accepted: "system:kubelet"$',
        'a dry run names a certificate user whose name a map claims',
    )
    shell.run(
        "sed -i '$d' closed/m/claviger_ident.conf; clav_ctl reload -D closed/m"
    )
    tool('switch', '--stop-command', 'true', *config).expect(
        TAP, 0, 'promoted', 'with --etcd-config, that move opens nothing'
    )
    get = (
        f'etcdctl --endpoints {url} --cacert ca.crt --user root:pw get /secret'
    )
    TAP.like(
        shell.run(get + ' --cert server.crt --key server.key'),
        '/secret',
        'a password and any certificate read a key',
    )
    TAP.ok(
        claviger.error_of(
            lambda: claviger.Client(
                types.SimpleNamespace(endpoint=url[len('https://') :]), ca.ca
            ).call('Auth/Authenticate', name='root', password='pw')
        ),
        'a password alone does not',
    )
    shell.run('clav_ctl stop -m immediate -D closed/m')
    old.kill9()


def test_accepting():
    pair = Pair()
    old, new = pair.old[0], pair.new[0]
    for name in 'ann', 'ben':
        old.call('Auth/UserAdd', name=name, password='pw')
    pair.switch('--dry-run').expect(
        TAP, 0, 'passed', 'a dry run passes if nothing opens'
    )
    new.call('Auth/UserGrantRole', user='ann', role='clav_snapshot')
    tool = pair.switch()
    tool.expect(
        TAP,
        1,
        'users gain the role clav_snapshot: "ann"',
        'a role that a user would gain stops the switch',
    )
    TAP.equal(pair.writable(), 'old', 'etcd has not been fenced')
    accept = tool.accept()
    pair.switch('--dry-run', *accept).expect(
        TAP, 0, 'passed', '--accept lets the dry run pass'
    )
    new.call('Auth/UserGrantRole', user='ben', role='clav_snapshot')
    pair.switch(*accept).expect(
        TAP, 1, '"ann", "ben"', 'it does not cover a difference that has grown'
    )
    pair.end()


def test_widened_rule():
    rules = 'host ann 127.0.0.9/%d trust\nhost all all password\n'
    pair = Pair()
    pair.old[0].call('Auth/UserAdd', name='ann', password='pw')
    claviger.reload(pair.new[0], hba=rules % 32)
    accept = pair.switch('--dry-run').accept()
    pair.switch('--dry-run', *accept).expect(
        TAP, 0, 'passed', 'an HBA rule with trust can be accepted'
    )
    claviger.reload(pair.new[0], hba=rules.replace('0.9', '0.0') % 24)
    pair.switch('--dry-run', *accept).expect(
        TAP,
        1,
        'at some addresses',
        'that does not cover a wider rule with the same line',
    )
    pair.end()


def test_revocation_lists():
    """etcd applies its list to the certificates of all CAs.  Claviger's file of
    the CAs also has a key."""
    first, second = certs.Authority(), certs.Authority(name='second CA')
    server, root = first.issue('server'), first.issue('root')
    first.issue('lost')
    first.revoke('lost')
    cas, with_key = (
        migration.new_path(b''.join(open(path, 'rb').read() for path in paths))
        for paths in (
            (first.ca, second.ca),
            (first.ca, first.export_key(), second.ca),
        )
    )
    flags = [
        '--cert-file=' + server[0],
        '--key-file=' + server[1],
        '--trusted-ca-file=' + cas,
        '--client-crl-file=' + first.crl(),
    ]
    old = etcd.Etcd(flags, scheme='https').start()
    new = claviger.Server(
        flags + ['--trusted-ca-file=' + with_key], scheme='https'
    ).start()
    sides = [
        word
        for side, at in (('--from', old.url), ('--to', new.url))
        for word in (
            side,
            at,
            side + '-cacert',
            first.ca,
            side + '-cert',
            root[0],
            side + '-key',
            root[1],
        )
    ]
    flags.append('--listen-client-urls=' + old.url)

    def tool(*arguments, more=''):
        return Tool(
            [
                *sides,
                *arguments,
                '--etcd-config',
                migration.new_path(' '.join([*flags, more]).encode()),
            ]
        )

    tool('run').expect(
        TAP,
        1,
        'valid again: "1002 of CN=second CA"\n',
        "a serial number that only etcd refuses for the second CA is reported",
    )
    exported = migration.new_path()
    tool('export-crl', '--output', exported).wait()
    moving_in = tool('run', more='--client-crl-file=' + exported)
    moving_in.expect(
        TAP,
        1,
        'valid again: "1002 of CN=second CA"\n',
        'so is one in a list from export-crl',
    )
    TAP.like(
        moving_in.text(),
        '(?m)^opens .*names no issuers',
        'such a list may also concern intermediate CAs, which opens',
    )
    policy = (
        claviger.Client(new, first.ca, *root)
        .call('clavigerpb.Migration/Follow', wants_policy=True)
        .policy
    )
    TAP.equal(
        [policy.count(b'BEGIN CERTIFICATE'), b'KEY-----' in policy],
        [2, False],
        "a member's policy has its CAs, but no key",
    )

    back = [
        'switch-back',
        '--dry-run',
        '--stop-command',
        'true',
        '--output',
        migration.new_path(),
    ]
    tool(*back).expect(
        TAP,
        1,
        'in DER format',
        'the way back refuses a revocation list that would make etcd refuse everybody',
    )
    peers = '--client-crl-file= --listen-peer-urls=https://0.0.0.0:2380 --peer-trusted-ca-file=%s '
    own = '--peer-cert-file=%s --peer-key-file=%s' % server
    for name, more, lines in [
        (
            'peer-auto-tls, which ignores the CA',
            peers % certs.Authority(migration.new_path()).ca
            + '--peer-auto-tls',
            ['any host can pose'],
        ),
        (
            "the clients' CA",
            peers % second.ca + own,
            ["a client's certificate may pass"],
        ),
        (
            'a CA of its own',
            peers % certs.Authority(migration.new_path()).ca + own,
            [],
        ),
    ]:
        dry_run = tool(*back, more=more)
        dry_run.expect(
            TAP,
            1,
            'valid again: "1002 of CN=test CA"',
            'the way back reports a revocation that etcd lacks',
        )
        TAP.equal(
            re.findall(
                "any host can pose|a client's certificate may pass",
                dry_run.text(),
            ),
            lines,
            "it judges etcd's peer port with " + name,
        )
    old.kill9()
    new.kill9()


def test_late_user():
    pair = Pair(
        args=[
            '--hba-file='
            + migration.new_path(
                b'host /^late all trust\nhost all all password\n'
            )
        ]
    )
    tool = pair.switch_until('follow-compared')
    pair.old[0].call('Auth/UserAdd', name='late', password='pw')
    tool.release('follow-compared').expect(
        TAP,
        1,
        'without credentials are admitted',
        'a user who is added during the checks is reviewed too',
    )
    TAP.equal(
        pair.new[0].call('Auth/UserList').users,
        ['root'],
        'that user has not been copied',
    )
    pair.end()


def test_evidence():
    pair = Pair(
        args=[
            '--max-txn-ops=50',
            '--max-request-bytes=100000',
            '--max-leases-per-user=2',
        ]
    )
    old = pair.old[0]
    put_many(old, b'batch/', 100)
    old.call(
        'KV/Txn',
        success=[
            dict(request_put=dict(key=key, value=bytes(70000)))
            for key in (b'a', b'b')
        ],
    )
    old.delete(b'\0', range_end=b'\0')
    for _ in range(3):
        old.call('Lease/LeaseGrant', TTL=600)
    tool = pair.switch('--dry-run')
    tool.expect(TAP, 0, 'passed', 'lower limits do not stop a switch')
    for text in (
        'put 100 keys at revision 2, but max_txn_ops is 50',
        'put 140002 bytes at revision 3, but max_request_bytes is 100000',
        'at most 2 leases .*; the total in etcd is 3',
    ):
        TAP.like(
            tool.text(),
            '(?m)^closes: .*' + text,
            "the report uses etcd's data: " + text,
        )
    pair.end()


def test_members_and_modules():
    pair = Pair(3)
    users = migration.new_path(b'')
    os.chmod(users, 0o600)
    odd = pair.new[2]
    claviger.reload(
        odd,
        hba='host root all password\nhost all all auth_file file=%s\n' % users,
        conf='rbac = false;\n',
    )
    tool = pair.switch('--dry-run')
    tool.expect(
        TAP,
        1,
        'logging in through the module of the HBA rule "host all all auth_file',
        "one member's module stops a switch",
    )
    TAP.like(
        tool.text(),
        r'opens .*\(rbac\)',
        'so does a member on which roles do not decide',
    )
    policy = (
        claviger.Client(odd, token=odd.login('root', ROOT_PASSWORD))
        .call('clavigerpb.Migration/Follow', wants_policy=True)
        .policy
    )
    TAP.ok(
        b'auth_file' in policy
        and users.encode() not in policy
        and b'$2a$' not in policy
        and b'$argon' not in policy,
        "a member's policy has neither the options of modules nor hashes",
    )
    TAP.like(
        claviger.text_of(
            lambda: claviger.Client(odd).call(
                'clavigerpb.Migration/Follow', wants_policy=True
            )
        ),
        'user name is empty',
        'it is not sent to anonymous clients',
    )
    pair.switch(
        '--dry-run', '--to', pair.new[0].url + ',' + pair.new[1].url
    ).expect(
        TAP,
        1,
        'not in --to: "%s"' % odd.name,
        'a member that is left out of --to counts as opening',
    )
    crl = migration.new_path()
    pair.tool('export-crl', '--output', crl, '--to', pair.new[0].url).expect(
        TAP,
        1,
        'not in --to',
        'such a member stops export-crl, because it may have a revocation list of its own',
    )
    TAP.ok(not os.path.exists(crl), 'no incomplete list is written')
    pair.end()


def test_configuration_files():
    pair = Pair()
    for name, text, error in [
        (
            'a variable that could hide flags',
            'OPTIONS="--client-cert-auth"',
            'neither a flag nor',
        ),
        ('an empty file', '', 'contains no setting'),
        (
            "a pod's manifest",
            'apiVersion: v1\nspec:\n  command:\n  - --client-cert-auth',
            'not a section',
        ),
        (
            'a variable in DAEMON_ARGS',
            'DAEMON_ARGS="$TLS --name a"',
            'neither a flag nor',
        ),
        ('an unknown flag', '--max-txn-op=5', 'did you mean "--max-txn-ops"'),
        ('an open quote', '--name "a', 'quote is not closed'),
        (
            'a missing CA',
            '--cert-file a --trusted-ca-file /absent/ca.pem',
            'copy it to',
        ),
        (
            'a key that etcd ignores',
            '{"name": "a", "Client-CRL-file": "/x"}',
            'etcd ignores the key "client-crl-file"',
        ),
        (
            'a TLS setting outside its block',
            'name: a\nclient-cert-auth: true',
            'etcd ignores the key',
        ),
    ]:
        pair.switch(
            '--dry-run', '--etcd-config', migration.new_path(text.encode())
        ).expect(TAP, 1, error, '--etcd-config refuses ' + name)
    os.environ['ETCD_MAX_TXN_OPS'] = '7'
    tool = pair.switch(
        '--dry-run',
        '--etcd-config',
        migration.new_path(
            b'DAEMON_ARGS=--max-txn-ops=9\nDAEMON_ARGS="--initial-cluster A=http://a:1 --max-request-bytes 2000000"'
        ),
    )
    del os.environ['ETCD_MAX_TXN_OPS']
    tool.expect(
        TAP,
        0,
        'max_request_bytes is 1572864 instead of 2000000',
        "--etcd-config reads Debian's DAEMON_ARGS, and flags with separate values",
    )
    TAP.unlike(
        tool.text(),
        'max_txn_ops',
        "it ignores an overridden DAEMON_ARGS, and the tool's own environment",
    )
    pair.end()


def test_init():
    shell = document.Shell()
    config = migration.new_path(
        b'--max-txn-ops=1024 --max-request-bytes=3000000 --name old --data-dir /var/lib/etcd'
    )
    shell.run(
        f'clav_ctl init -D c --cluster m=127.0.0.1 --auth --etcd-config {config} -- --max-request-bytes=4000000'
    )
    TAP.equal(
        sorted(
            re.findall(
                r'(?m)^(?:max_|password_|name|data_dir).*',
                shell.run('cat c/m/claviger.conf'),
            )
        ),
        [
            'max_request_bytes = "4000000";',
            'max_txn_ops = "1024";',
            'name = "m";',
            'password_encryption = "bcrypt";',
        ],
        "init takes etcd's limits and hashes, but not its name, and the operator's flags win",
    )
    TAP.like(
        shell.attempt(f'clav_ctl init -D d --etcd-config {config}').stdout,
        'requires --cluster',
        'init --etcd-config needs --cluster',
    )


test_mutual_tls()
test_accepting()
test_widened_rule()
test_revocation_lists()
test_late_user()
test_evidence()
test_members_and_modules()
test_configuration_files()
test_init()
TAP.done()
