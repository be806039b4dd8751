#!/usr/bin/python3
# check-long: no asan
# check-long: run LONG=1
"""The cluster of doc/production.md with the commands of "An external CA" in
doc/access/certificates.md.

The organization's root CA has an intermediate for the cluster, and another for
somebody else.  A shell function stands in for Vault, unless LONG is set.
"""
import re

import claviger
from claviger.deployment import document, minihosts, production
from claviger.harness import conda

TAP = claviger.Tap()
IS_REAL = claviger.LONG
if IS_REAL:
    conda.provide('vault', 'vault')
ADMIN = minihosts.Machines(TAP, production.NAMES[1:])
FUNCTIONS, REPLACE_CA, REQUESTS = document.blocks(
    'access/certificates.md', 'An external CA'
)
REQUEST_BILLING = re.search(
    '`(request admin/clients.*?)`', document.read('access/certificates.md')
)[1]
START_LOOP = document.blocks('production.md', '3. Start the members')[0]
REVOKE, REPLACE = document.blocks('production.md', 'Replace a member')
BILLING = '/srv/claviger/admin/clients/billing'
STAND_IN = '''vault() {
    openssl x509 -req -CA $ISSUER/ca.crt -CAkey $ISSUER/ca.key -days 90 -copy_extensions copy \\
        -extfile <(echo extendedKeyUsage=${3#pki/sign/}) && cat $ISSUER/ca.crt
}
'''
run = ADMIN.run


def create_cas():
    for variable in [
        name for name in ADMIN.env if re.search('_proxy$', name, re.I)
    ]:
        del ADMIN.env[variable]
    ADMIN.env |= {
        'ISSUER': 'ours',
        'VAULT_ADDR': 'http://127.0.0.1:8200',
        'VAULT_TOKEN': 'test',
    }
    ADMIN.preamble += (
        document.CA_FUNCTIONS + FUNCTIONS + STAND_IN * (not IS_REAL)
    )
    run(
        'new_ca top; new_ca ours top; new_ca theirs top; cat ours/ca.crt top/ca.crt >chain.crt'
    )
    if not IS_REAL:
        return
    run(
        'vault server -dev -dev-no-store-token -dev-root-token-id=test >vault.log 2>&1 &'
    )
    assert claviger.wait_until(
        lambda: ADMIN.attempt(
            'vault secrets enable -max-lease-ttl=87600h pki'
        ).returncode
        == 0,
        120,
        1,
    )
    run(
        '''cat ours/ca.key chain.crt | vault write pki/config/ca pem_bundle=-
        vault write pki/config/issuers default=$(vault list -detailed -format=json pki/issuers |
            python3 -c 'import json, sys; print(*(k for k, v in json.load(sys.stdin)["data"]["key_info"].items() if v["key_id"]))')
        role='key_type=ec allow_bare_domains=true allow_localhost=false ttl=2160h not_before_duration=1s'
        vault write pki/roles/serverAuth $role client_flag=false allowed_domains=kv1,kv2,kv3,kv4,example.org allow_subdomains=true
        vault write pki/roles/clientAuth $role server_flag=false allowed_domains=root,backup,billing
        vault read -field=ca_chain pki/cert/ca_chain >chain.crt'''
    )


def writes(stem, host='kv1'):
    """With a client that trusts only the root CA."""
    return (
        ADMIN.attempt(
            f'''curl -sf --cacert top/ca.crt --cert {stem}.crt --key {stem}.key https://{host}:2379/v3/kv/put \
        -d '{{"key": "{claviger.b64(b'/billing/k')}"}}' '''
        ).returncode
        == 0
    )


def presented(host, port):
    """The issuer and the serial number of a member's certificate."""
    text = ADMIN.attempt(
        f'openssl s_client -connect {host}:{port} 2>/dev/null | openssl x509 -noout -issuer -serial -nameopt RFC2253'
    ).stdout
    return re.search('issuer=CN=Claviger (.*)\nserial=(.*)', text).groups()


def test_setup():
    # clav_backup keeps a reserve of free space
    run(
        'for host in $HOSTS kv4; do ssh $host mount -o remount,size=1g /var/backups/claviger; done'
    )
    run(
        production.INIT.rstrip()
        + ' -- --module-sandbox=false\n'
        + REPLACE_CA
        + REQUESTS
    )
    done = ADMIN.attempt(
        'unset ETCDCTL_COMMAND_TIMEOUT ETCDCTL_DIAL_TIMEOUT\n'
        + production.START
    )
    TAP.ok(
        done.returncode == 0,
        'the cluster starts with certificates from the external CA',
        done.stdout + ADMIN.logs(),
    )
    TAP.like(
        run(production.SNAPSHOTS + 'ssh kv3 ls /var/backups/claviger'),
        r'\.snap',
        'the backup user takes snapshots',
    )
    done = ADMIN.attempt(production.APPLICATIONS)
    TAP.ok(
        done.returncode == 1 and 'An external CA' in done.stdout,
        'clav_ctl issue refers to the manual',
        done.stdout,
    )
    run(re.sub('clav_ctl issue.*', REQUEST_BILLING, production.APPLICATIONS))
    TAP.ok(
        writes(BILLING), 'an application that trusts only the root CA can write'
    )
    TAP.like(
        ADMIN.attempt(
            re.search(
                r'(?m)^TO=.*\n', document.read('administration/migration.md')
            )[0]
            + 'clav_follow export-crl $TO --output list'
        ).stdout,
        'wrote 0 serial numbers',
        "the tools connect with the manual's ETCDCTL_CACERT, which is an intermediate CA",
    )
    run(
        'issue theirs root clientAuth; cat theirs/ca.crt >>theirs/root.crt; issue top root clientAuth'
    )
    TAP.equal(
        [writes('theirs/root'), writes('top/root')],
        [False, False],
        'neither another intermediate nor the root CA can issue a certificate for root',
    )
    TAP.equal(
        run(
            'curl -s -o /dev/null -w %{http_code} -H "Host: kv1.example.org:2381" kv1:2381/metrics'
        ),
        '200',
        "Prometheus can use a member's full DNS name",
    )


def test_renewal():
    TAP.like(
        run(production.CHECK_EXPIRY),
        'billing.crt\n  ok .* issuer "CN=Claviger ours"',
        'the expiry check covers the external certificates',
    )
    TAP.equal(
        ADMIN.attempt(
            production.CHECK_EXPIRY.rstrip() + ' --days 91'
        ).returncode,
        4,
        'the expiry check fails before they expire',
    )
    certificates = lambda: [
        presented(host, port)
        for host in minihosts.HOSTS
        for port in (2379, 2380)
    ]
    before = certificates()
    run('cp -r /srv/claviger/kv3/tls old')
    if not IS_REAL:
        failed = ADMIN.attempt(
            'ISSUER=theirs request kv3/tls/backup clientAuth backup'
        ).returncode
        TAP.ok(
            failed
            and ADMIN.attempt(
                'for f in old/*; do cmp $f /srv/claviger/kv3/tls/${f#old/}; done'
            ).returncode
            == 0,
            'a certificate from a CA that the members do not trust replaces nothing',
        )
    run(REQUESTS + production.RENEW + REQUEST_BILLING)
    TAP.ok(
        claviger.wait_until(lambda: not set(certificates()) & set(before)),
        'every member presents new certificates after a renewal',
    )
    TAP.equal(
        [issuer for issuer, _ in certificates()],
        ['ours', 'peer CA'] * 3,
        'the new certificates come from the same CAs',
    )
    run('ssh kv2 systemctl start claviger-snapshot')
    TAP.ok(
        writes(BILLING) and writes('/srv/claviger/admin/root'),
        "the new certificates of the application and of root work",
    )
    run(document.blocks('runbooks.md', 'A compromised host or CA')[0])
    TAP.like(
        ' '.join(presented('kv2', port)[0] for port in (2379, 2380)),
        r'^ours peer CA \w+$',
        "the runbook replaces the members' CA, and keeps the external certificates",
    )


def test_replacement():
    downloads = (
        lambda stem: ADMIN.attempt(
            f'''ETCDCTL_ENDPOINTS=https://kv1:2379 ETCDCTL_CERT={stem}.crt ETCDCTL_KEY={stem}.key \
        clav_backup $(mktemp -d -p .)'''
        ).returncode
        == 0
    )
    stems = 'old/backup', '/srv/claviger/kv3/tls/backup'
    TAP.equal(
        [downloads(stem) for stem in stems],
        [True, True],
        "a host's previous and current certificates can download snapshots",
    )
    run('ssh kv3 systemctl stop claviger\n' + REVOKE)
    TAP.equal(
        [downloads(stem) for stem in stems],
        [False, False],
        'both are revoked when the host is replaced',
    )
    prepare, remove, add = REPLACE.splitlines()
    TAP.equal(
        re.findall(r'not issued: /srv/claviger/(\S+);', run(prepare)),
        ['kv4/tls/server.crt', 'kv4/tls/backup.crt'],
        'init --add lists the certificates to request',
    )
    ADMIN.preamble += 'ETCDCTL_ENDPOINTS=https://kv1:2379,https://kv2:2379\n'
    for command in remove, add:
        assert claviger.wait_until(
            lambda: ADMIN.attempt(command).returncode == 0, 60, 1
        ), command
    run('HOSTS=kv4\n' + REQUESTS + START_LOOP)
    TAP.ok(
        claviger.wait_until(lambda: writes(BILLING, 'kv4'), 60, 0.5),
        'the new member serves the application',
    )
    run('ssh kv4 systemctl start claviger-snapshot')
    run(f'ssh kv4 clav_ctl revoke -C /etc/claviger /dev/stdin <{BILLING}.crt')
    TAP.ok(
        not writes(BILLING, 'kv4'),
        "an application's certificate can be revoked",
    )


create_cas()
test_setup()
test_renewal()
test_replacement()
TAP.done()
