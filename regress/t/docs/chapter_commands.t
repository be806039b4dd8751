#!/usr/bin/python3
"""The commands of doc/access/certificates.md, doc/access/credentials.md and doc/access/authorization.md."""
import re

import claviger
from claviger.deployment import document
from claviger.deployment.document import blocks

TAP = claviger.Tap()
URL = 'https://localhost:%d' % claviger.free_port()
CONSOLE_PORT = claviger.free_port()
# with auto_tls, clav_ctl init accepts this URL before it has made the
# certificates
SHELL = document.Shell(
    CLAVIGER_AUTO_TLS='true',
    CLAVIGER_LISTEN_CLIENT_URLS=URL,
    ETCDCTL_ENDPOINTS=URL,
    CLAVIGER_LISTEN_CONSOLE='postgresqls://localhost:%d,unix://data/.s.PGSQL.2378'
    % CONSOLE_PORT,
)


def works(commands):
    return SHELL.attempt(commands).returncode == 0


def connects(client):
    return works(
        'curl -f --noproxy localhost --cacert ca/ca.crt --cert %s.crt --key %s.key %s/version'
        % (client, client, URL)
    )


def test_lost_password():
    logs_in = lambda password: works(
        'etcdctl --user root:%s user list' % password
    )
    SHELL.run(
        *blocks('access/credentials.md', 'With another administrator'),
        stdin='second\n',
    )
    TAP.ok(
        logs_in('second'),
        "a lost root password can be reset with root's certificate",
    )
    SHELL.run(
        *blocks('access/credentials.md', 'With the data directory'),
        stdin='third\n',
    )
    claviger.wait_until(
        lambda: 'root has a new password'
        in open(SHELL.path('server.log')).read()
    )
    TAP.ok(
        logs_in('third') and not logs_in('second'),
        "clav_ctl rescue replaces root's password",
    )


def test_recipe(heading, user, permitted, refused):
    SHELL.run('issue ca %s clientAuth' % user)
    as_user = 'ETCDCTL_CERT=ca/%s.crt ETCDCTL_KEY=ca/%s.key etcdctl ' % (
        user,
        user,
    )
    TAP.equal(
        [request for request in permitted if not works(as_user + request)],
        [],
        'recipe "%s": %s can make the requests that it needs' % (heading, user),
    )
    TAP.equal(
        [
            request
            for request in refused + ['put /other c', 'user list']
            if 'permission denied'
            not in SHELL.attempt(as_user + request).stdout
        ],
        [],
        "a recipe's user is denied all other requests",
    )


def test_recipes():
    """limits/several_teams.t runs the recipe that needs a cluster."""
    SHELL.run(
        'echo g >grafana.password\n'
        + ''.join(
            blocks('access/authorization.md', heading)[0]
            for heading in (
                'Kubernetes',
                'Patroni',
                'A backup job',
                'A dashboard',
            )
        )
    )
    test_recipe(
        'Kubernetes',
        'apiserver',
        ['put /registry/a b', 'put compact_rev_key 2', 'compact 2'],
        ['snapshot save s'],
    )
    test_recipe(
        'Patroni',
        'patroni-orders',
        ['put /service/orders/leader a', 'lease grant 10', 'member list'],
        ['put /service/orders2/leader a'],
    )
    test_recipe('backups', 'backup', ['snapshot save s'], ['get /shared/a'])
    SHELL.run('issue ca grafana clientAuth')
    TAP.equal(
        SHELL.run(
            """clavsql -h localhost -p %d -U grafana --cacert ca/ca.crt --cert ca/grafana.crt --key ca/grafana.key \\
        -At -c 'SELECT count(*) > 0 FROM metrics' -c 'SELECT count(*) FROM keys'"""
            % CONSOLE_PORT
        ),
        't\n0\n',
        "the dashboard's user can read metrics but no keys",
    )


def test_certificates():
    SHELL.run(*blocks('access/certificates.md', 'More certificates'))
    TAP.ok(
        connects('ca/clients/alice'),
        'a client can connect with a newly issued certificate',
    )
    before = open(SHELL.path('data/tls/server.crt')).read()
    SHELL.run(*blocks('access/credentials.md', 'Rotating certificates'))
    shown = SHELL.attempt(
        'openssl s_client -connect ' + URL.removeprefix('https://')
    ).stdout
    TAP.ok(
        open(SHELL.path('data/tls/server.crt')).read() in shown
        and before not in shown,
        'the server presents its new certificate after a rotation',
        shown,
    )
    SHELL.run(
        'export CLAVIGER_PASSWORD=third\n'
        + ''.join(blocks('access/credentials.md', 'Revoking a certificate'))
    )
    TAP.ok(
        connects('ca/root') and not connects('ca/clients/alice'),
        'only the revoked certificate is refused',
    )
    listed = SHELL.run(*blocks('access/credentials.md', 'Expiry'))
    TAP.equal(
        re.findall(r'(?m)^  ok +\S+ +(\w+) .*?"CN=(.*?)"', listed),
        [
            ('certificate', 'claviger'),
            ('CA', 'Claviger CA'),
            ('certificate', 'root'),
            ('certificate', 'alice'),
        ],
        'clav_ctl expiry lists the certificates of the settings and of clients',
    )

    SHELL.run('mkdir old; cp ca/root.* ca/clients/alice.* old/')
    admitted = [
        ['old/root'],
        ['old/root', 'ca/clients/alice'],
        ['ca/clients/alice'],
    ]
    for step, clients in zip(
        blocks('access/certificates.md', 'Changing the CA'),
        admitted,
        strict=True,
    ):
        SHELL.run(step)
        TAP.equal(
            [
                c
                for c in ('old/alice', 'old/root', 'ca/clients/alice')
                if connects(c)
            ],
            clients,
            'this step of changing the CA admits exactly '
            + ' and '.join(clients),
        )
    TAP.ok(
        connects('ca/root')
        and open(SHELL.path('ca/ca.crt')).read().count('BEGIN') == 1,
        'after the change, clients connect with only the new CA',
    )
    SHELL.run(*blocks('administration/peer-security.md', 'Peer certificates'))


document.start_with_certificates(SHELL)
test_lost_password()
test_recipes()
test_certificates()
SHELL.run('clav_ctl stop -D data')
TAP.done()
