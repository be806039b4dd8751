#!/usr/bin/python3
# access checks
"""The commands of "Moving out" in administration/migration.md, for a member
with the settings of production.md.

regress/packaging/package/production.t runs them on three hosts.  migration.py
says how to try another release of etcd.
"""
import os
import re
import types

os.environ['GRPC_VERBOSITY'] = 'NONE'  # a refused handshake would be logged
import claviger
from claviger.auth import certs
from claviger.deployment import document, migration
from claviger.server import etcd

TAP = claviger.Tap()
document.use_own_network(TAP)

MANUAL = document.read('administration/migration.md')
EXPORT_CRL, _, REHEARSE, SWITCH_BACK, _ = re.findall(
    r'(?ms)^```sh\n(.*?)^```',
    MANUAL.split('\n## Moving out\n')[1].split('\n## ')[0],
)
(FLAGS,) = document.blocks('administration/migration.md', '1. Prepare etcd')
INIT = document.blocks(
    'production.md', '2. Generate keys, certificates and settings'
)[0]
VARIABLES = (
    ''.join(
        re.findall(
            r'(?m)^    (export ETCDCTL_C.*\n)', document.read('production.md')
        )
    )
    + 'export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_COMMAND_TIMEOUT=60s\n'
    + re.search(r'(?m)^TO=.*\n', MANUAL)[0]
)
PLACES = {
    '/srv/claviger': 'srv',
    '/etc/claviger': 'srv/kv1',
    '/etc/etcd': 'etcd',
    '/var/lib/claviger': 'data',
    '/var/backups/claviger': 'backups',
    '/var/log/claviger': 'logs',
}


class Site(document.Shell):
    """One member, and the configuration of an etcd.  The system's directories
    are replaced by PLACES."""

    def __init__(self, options):
        super().__init__(CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576')
        self.preamble = self.localize(VARIABLES)
        self.run(
            re.sub(r'--cluster \S+', '--cluster kv1=127.0.0.1', INIT).rstrip()
            + ' '
            + options
        )
        self.edit('claviger.conf', self.localize)
        self.peer_ca = certs.Authority(name='peers')
        self.etcd_flags = self.localize(FLAGS).split() + [
            '--listen-client-urls=https://127.0.0.1:2379'
        ]
        self.run(
            '''mkdir -p -m 700 logs backups/archive etcd
            echo 'clav_ctl stop -m immediate -C /etc/claviger' >hand-back; chmod +x hand-back
            cp /etc/claviger/tls/{server.*,ca.crt} etcd; cp %s etcd/peer-ca.crt; cp %s %s etcd'''
            % (self.peer_ca.ca, *self.peer_ca.issue('peer'))
        )
        self.run(
            'cat >etcd/config',
            ' '.join(
                self.etcd_flags + ['--listen-peer-urls=https://10.0.0.1:2380']
            ),
        )

    def localize(self, text):
        return re.sub(
            '|'.join(PLACES), lambda found: self.path(PLACES[found[0]]), text
        )

    def attempt(self, commands, stdin=''):
        return super().attempt(self.localize(commands), stdin)

    def edit(self, name, change):
        self.run(
            'cat >/etc/claviger/' + name,
            change(self.run('cat /etc/claviger/' + name)),
        )

    def start(self):
        self.run(
            'clav_ctl start -C /etc/claviger -l claviger.log -- '
            + ' '.join(claviger.CHEAP_LOGINS)
        )
        return self

    def opens(self):
        return re.findall(
            r'(?m)^opens \[\w+\]: (.*)', self.attempt(REHEARSE).stdout
        )

    def return_to_etcd(self, name):
        done = self.attempt(EXPORT_CRL + REHEARSE + SWITCH_BACK)
        TAP.ok(
            done.returncode == 0 and 'restore etcd from it' in done.stdout,
            name + ': the way back needs no --accept',
            done.stdout,
        )
        # the peer URL of the test's etcd has no TLS
        self.etcd = etcd.Etcd(
            [flag for flag in self.etcd_flags if not flag.startswith('--peer')],
            scheme='https',
        )
        migration.etcd_restore(self.path('etcd.db'), self.etcd.data)
        self.etcd.start()
        return done.stdout

    def reads(self, cert, key):
        client = claviger.Client(
            types.SimpleNamespace(endpoint='127.0.0.1:2379'),
            self.path('etcd/ca.crt'),
            cert,
            key,
        )
        return claviger.error_of(lambda: client.range(b'/billing/')) is None


def add_applications(site):
    site.run(
        ''.join(document.blocks('production.md', '5. Add the applications'))
        + 'etcdctl user add backup --no-password; etcdctl user grant-role backup clav_snapshot'
    )
    return site.path('srv/admin/clients/billing.crt'), site.path(
        'srv/admin/clients/billing.key'
    )


def test_certificates():
    """The cluster also trusts CAs whose keys the operator does not have."""
    site = Site('')
    second, third = certs.Authority(name='second CA'), certs.make(
        site.path('third'), '/CN=third CA', is_ca=True
    )
    middle = certs.make(
        site.path('middle'), '/CN=intermediate CA', third, is_ca=True
    )
    kept, listed = (
        second.issue(name, cn='billing') for name in ('kept', 'listed')
    )
    below = certs.make(site.path('below'), '/CN=billing', middle)
    long = certs.make(
        site.path('long'), '/CN=billing', third, serial=2**159 - 1
    )
    second.revoke('listed')
    site.run(
        'cat %s %s | tee -a etcd/ca.crt >>/etc/claviger/tls/ca.crt'
        % (second.ca, third[0])
    )
    site.edit(
        'claviger.conf',
        lambda text: text + 'client_crl_file = "%s";\n' % second.crl(),
    )
    own = add_applications(site.start())
    site.run(EXPORT_CRL)

    for cert in own, middle, long:
        site.run(
            'openssl x509 -in %s | clav_ctl revoke -C /etc/claviger --force /dev/stdin'
            % cert[0]
        )
    TAP.like(
        '\n'.join(site.opens()),
        r'\Arevoked certificates are valid again: (".*?"(, |\Z)){3}\Z',
        'an outdated list stops the way back',
    )
    site.run('rm /srv/claviger/admin/*ca.key')
    TAP.like(
        site.run(EXPORT_CRL + 'stat -c %a etcd/revoked.crl'),
        'wrote 4 serial numbers.*\n644',
        'export-crl needs no CA key, and replaces the list with one that etcd can read',
    )
    site.run(
        'cp etcd/config etcd/plain; echo " --listen-client-http-urls=https://127.0.0.1:2382" >>etcd/config'
    )
    TAP.like(
        '\n'.join(site.opens()),
        'may ignore client-crl-file',
        'a listener on which etcd may skip the list stops the way back',
    )
    site.run('mv etcd/plain etcd/config')
    TAP.like(
        site.attempt(
            'claviger --check --data-dir unused '
            + ' '.join(site.etcd_flags)
            + ' --advertise-client-urls=https://127.0.0.1:2379'
        ).stdout,
        'ERROR.*exported for etcd',
        'the server refuses the exported list, which it could not enforce',
    )
    TAP.like(
        site.run(
            'clav_ctl init -D again --cluster a=h --auth --etcd-config etcd/config; test -e again/a/tls/ca.crt -a ! -e again/a/tls/revoked.crl'
        ),
        r'(?s)\A(?!.*list applies).*cannot be taken over',
        'clav_ctl init says that it cannot take the exported list over',
    )
    report = site.return_to_etcd('without --passwords')
    TAP.unlike(
        report,
        'export-crl',
        "the report does not take the list's issuer for a CA",
    )
    TAP.like(
        report,
        '(?m)^note: etcd lets a watch outlive',
        "it still mentions etcd's missing checks",
    )
    TAP.ok(
        site.reads(*kept), 'etcd admits a certificate that has not been revoked'
    )
    for name, cert in {
        "the cluster's CA": own,
        'a revoked intermediate CA': below,
        'another CA': long,
        "a member's client_crl_file": listed,
    }.items():
        TAP.ok(not site.reads(*cert), 'etcd rejects the certificate of ' + name)
    TAP.equal(
        len(
            set(
                re.findall(
                    r'certificate serial (\w+) revoked', site.etcd.log_text()
                )
            )
        ),
        4,
        'it does so because of the list',
    )
    site.etcd.kill9()


def test_passwords():
    site = Site('--passwords -- --password-encryption=bcrypt')
    site.run(document.blocks('production.md', 'Change a setting')[0])
    cert = add_applications(site.start())
    site.run(
        'etcdctl user add ann:k7Qm-vW9x-Zt4p; etcdctl user grant-role ann billing\n'
        + EXPORT_CRL
    )

    site.run(
        "cp etcd/config etcd/strict; sed -i 's/--cors=[^ ]*//' etcd/config"
    )
    TAP.equal(
        site.opens(),
        ['cors is "*" instead of "none"'],
        "etcd's default for cors stops the way back",
    )
    site.run(
        "sed 's|--listen-client-urls=|&http://10.0.0.1:2379,|' etcd/strict >etcd/config"
    )
    TAP.like(
        '\n'.join(site.opens()),
        'compact, .* without a login',
        'so does a listener at which etcd requires no certificate',
    )
    site.run('mv etcd/strict etcd/config')

    rules = site.run('cat /etc/claviger/claviger_hba.conf')
    site.edit('claviger_hba.conf', lambda _: 'host ann all reject\n' + rules)
    site.run('clav_ctl reload -C /etc/claviger')
    TAP.like(
        '\n'.join(site.opens()),
        'are admitted.*: "ann"',
        'so does a user whom only an HBA rule keeps out',
    )
    site.edit('claviger_hba.conf', lambda _: rules)
    site.run('clav_ctl reload -C /etc/claviger')

    report = site.return_to_etcd('with --passwords')
    TAP.equal(
        sorted(
            re.findall(
                r'(?m)^note: .*\((auth_delay|password_policy)\)$',
                report.split('all checks passed')[0],
            )
        ),
        ['auth_delay', 'password_policy'],
        'the report mentions the modules that guard passwords',
    )
    TAP.ok(
        site.attempt(
            'etcdctl --user ann:k7Qm-vW9x-Zt4p get /billing/'
        ).returncode
        == 0,
        'with an empty list, etcd admits a user with a password',
    )
    headers = site.run(
        'curl -sS --noproxy "*" -D - --cacert etcd/ca.crt --cert %s --key %s -H "Origin: https://example.org" '
        '$ETCDCTL_ENDPOINTS/version' % cert
    )
    TAP.unlike(
        headers.lower(),
        'access-control-allow',
        "the manual's --cors allows no origin",
    )
    site.etcd.kill9()


def test_real_openings():
    site = Site('')
    second = certs.Authority(name='second CA')
    site.run(
        'cat %s | tee -a etcd/ca.crt >>/etc/claviger/tls/ca.crt; echo >rules'
        % second.ca
    )
    site.edit(
        'claviger.conf',
        lambda text: text.replace(
            'modules = "', 'modules = "abac file=%s; ' % site.path('rules')
        ),
    )
    site.start().run(
        'clav_ctl revoke -C /etc/claviger --force %s\n' % second.ca + EXPORT_CRL
    )
    opens = '\n'.join(site.opens())
    TAP.like(
        opens,
        'valid again: "\\w+ of CN=second CA"',
        'a revoked CA that etcd trusts stops the way back, although the list has it',
    )
    TAP.like(
        opens, 'the module "abac" no longer refuses', 'so does any other module'
    )
    site.run('etcdctl auth disable')
    TAP.like(
        '\n'.join(site.opens()),
        'only --enable-grpc-gateway=false',
        'without authentication, so do the writes of web pages',
    )
    site.run('./hand-back')


test_certificates()
test_passwords()
test_real_openings()
TAP.done()
