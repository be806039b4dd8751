#!/usr/bin/python3
"""The HBA option issuer: several trusted CAs share a server, and none can pass
for another."""
import itertools
import os
import pathlib

import claviger
from claviger import audit_events
from claviger.auth import certs
from claviger.auth.access import outcome
from claviger.client import web

TAP = claviger.Tap()
DIR = pathlib.Path(claviger.TMP)
AUDIT = DIR / 'audit' / 'events'
NUMBERS = itertools.count()


def make(subject, issuer=None, **more):
    return certs.make(str(DIR / str(next(NUMBERS))), subject, issuer, **more)


def cross_sign(ca, parent, *options):
    """Another certificate for the key of a CA.  The options are those of
    `openssl req`."""
    request = certs.openssl('x509', '-x509toreq', '-in', ca[0], '-key', ca[1])
    path = str(DIR / ('%d.crt' % next(NUMBERS)))
    certs.openssl(
        'req',
        '-x509',
        '-in',
        '/dev/stdin',
        '-CA',
        parent[0],
        '-CAkey',
        parent[1],
        '-out',
        path,
        '-config',
        '/dev/null',
        '-addext',
        'basicConstraints=critical,CA:TRUE',
        *options,
        data=request,
    )
    return path, ca[1]


def trust(*cas):
    """Replace trusted_ca_file with these CAs, without their parents."""
    end = '-----END CERTIFICATE-----\n'
    (DIR / 'new').write_text(
        ''.join(
            pathlib.Path(ca[0]).read_text().split(end)[0] + end for ca in cas
        )
    )
    os.replace(DIR / 'new', DIR / 'trusted')


COMPANY = make('/CN=Company', is_ca=True)
VAULT = make('/O=Bär, "Inc."/CN=Vault CA', COMPANY, is_ca=True)
VAULT_NAME = r'CN=Vault CA,O=B\C3\A4r\, \"Inc.\"'
PARTNER = make('/CN=Partner', is_ca=True)
ROOT, VAULT_ROOT, PARTNER_ROOT = (
    make('/CN=root', ca) for ca in (COMPANY, VAULT, PARTNER)
)
SERVICE = make('/CN=web.svc', VAULT)
ALICE = make('/CN=alice', PARTNER)

FOR_ROOT = 'hostssl root all cert issuer=CN=Company\n'
FOR_VAULT = 'hostssl all all cert map=vault issuer="%s"\n' % VAULT_NAME.replace(
    '"', '""'
)
FOR_ALL = 'hostssl all all password clientcert=sufficient\n'
WEB_PORT, SQL_PORT = claviger.free_port(), claviger.free_port()


def connect(files):
    return web.Client(WEB_PORT, tls=(COMPANY[0], *files))


def user_of(client):
    """The user of a connection, None, or 'closed'."""
    try:
        return client.post('/login')[0]['user']
    except web.Refused:
        return None
    except OSError:
        return 'closed'


def users(*certificates):
    return [user_of(connect(files)) for files in certificates]


def start():
    own = make('/CN=server', COMPANY)
    trust(COMPANY, VAULT, PARTNER)
    AUDIT.parent.mkdir()
    server = claviger.Server(
        scheme='https',
        args=[
            '--cert-file=' + own[0],
            '--key-file=' + own[1],
            '--trusted-ca-file=%s/trusted' % DIR,
            '--client-cert-auth',
            '--listen-web=https://127.0.0.1:%d' % WEB_PORT,
            '--listen-console=postgresql://127.0.0.1:%d' % SQL_PORT,
            '--modules=audit_log only=logins sync=off file=%s' % AUDIT,
            *claviger.CHEAP_LOGINS,
        ],
    ).start()
    connect(ROOT).rows(
        "CREATE USER root IN ROLE root; CREATE USER alice PASSWORD 'pw' IN ROLE clav_console;"
        'CREATE USER svc_web IN ROLE clav_console; AUTH ENABLE'
    )
    TAP.equal(
        users(ROOT, VAULT_ROOT, PARTNER_ROOT),
        ['root'] * 3,
        'without rules, every trusted CA can name root',
    )
    TAP.like(
        claviger.try_reload(server, hba=FOR_ALL)[1],
        'warning: .*several CAs',
        'rules without any issuer cause a warning',
    )
    status, output = claviger.try_reload(
        server,
        hba=FOR_ROOT + FOR_VAULT + FOR_ALL,
        ident=r'vault /^(.*)\.svc$ svc_\1',
    )
    TAP.ok(
        status == 0 and 'warning' not in output,
        'rules that leave root to one CA cause no warning',
        output,
    )
    return server


def test_listeners(server):
    TAP.equal(
        users(
            ROOT,
            SERVICE,
            ALICE,
            VAULT_ROOT,
            PARTNER_ROOT,
            make('/CN=alice', VAULT),
        ),
        ['root', 'svc_web', 'alice', None, None, None],
        'each CA can name only its own users',
    )
    TAP.equal(
        [
            outcome(
                lambda: claviger.Client(server, COMPANY[0], *files).call(
                    'Auth/UserList'
                )
            )
            for files in (ROOT, VAULT_ROOT)
        ],
        [None, 'user name is empty'],
        'gRPC accepts root only from its CA',
    )
    TAP.equal(
        [
            claviger.run(
                'psql',
                '-Xwc',
                'SELECT 1',
                'host=127.0.0.1 port=%d user=root sslcert=%s sslkey=%s'
                % (SQL_PORT, *files),
            )[0]
            for files in (ROOT, VAULT_ROOT)
        ],
        [0, 2],
        'the console accepts root only from its CA',
    )
    TAP.equal(
        user_of(connect(SERVICE).login('alice', 'pw')),
        'alice',
        "an issuer's rule for all users does not hide passwords",
    )
    event = audit_events(AUDIT, rpc='Connection/Login', user='svc_web')[0]
    TAP.equal(
        [event.get(name) for name in ('method', 'hba_line', 'issuer')],
        ['cert', 2, VAULT_NAME],
        'the audit names the rule and the CA that admitted a certificate',
    )


def test_chains():
    by_serial = {'extensions': ['authorityKeyIdentifier=issuer:always']}
    for what, ca, more in (
        (
            "a subordinate with the name of root's CA",
            make('/CN=Company', PARTNER, is_ca=True),
            {},
        ),
        (
            "a subordinate with the name of its own parent",
            make('/CN=Company', VAULT, is_ca=True),
            {},
        ),
        (
            "a cross-certificate from root's CA",
            cross_sign(PARTNER, COMPANY),
            by_serial,
        ),
        (
            'a second certificate for its key',
            cross_sign(VAULT, COMPANY),
            by_serial,
        ),
        (
            'a second name for its key',
            cross_sign(VAULT, COMPANY, '-subj', '/CN=Renamed'),
            {},
        ),
    ):
        TAP.equal(
            users(make('/CN=root', ca, **more)),
            [None],
            'a trusted CA cannot name root through ' + what,
        )
    TAP.equal(
        users(make('/CN=root', make('/CN=Partner', COMPANY, is_ca=True))),
        ['root'],
        'an unlisted subordinate counts as its parent, whatever its name',
    )


def test_tools(server):
    claviger.reload(
        server, hba=FOR_VAULT + 'hostssl all all cert issuer=CN=Company\n'
    )
    output = claviger.tool(
        'clav_ctl', 'hba-check', '-D', server.data, 'svc_web', '10.0.0.1'
    )[1]
    TAP.like(
        output,
        '(?s)line 1: .*from CN=Vault CA.*line 2: .*from CN=Company',
        'hba-check shows the rule of each CA',
    )
    TAP.like(
        str(connect(ROOT).rows("EXPLAIN ACCESS root READ KEY 'k'")),
        'line 2, method cert',
        "EXPLAIN ACCESS finds the rule of the user's CA",
    )


def test_reload(server):
    TAP.like(
        claviger.try_reload(server, hba=FOR_VAULT + FOR_ALL)[1],
        'warning: .*line 2: .*root.*CN=Company.*CN=Partner',
        'a reload warns that several CAs can still name root',
    )
    clients = [
        connect(files) for files in (ROOT, SERVICE, PARTNER_ROOT, VAULT_ROOT)
    ]
    TAP.equal(
        list(map(user_of, clients)),
        ['root', 'svc_web', 'root', None],
        'a name that the map refuses reaches no later rule',
    )
    successor = make('/CN=Company', is_ca=True)
    trust(COMPANY, VAULT, PARTNER, successor)
    claviger.reload(server, hba=FOR_ROOT + FOR_VAULT + FOR_ALL)
    TAP.ok(
        claviger.wait_until(lambda: user_of(clients[2]) != 'root'),
        "a new rule ends the session of another CA's root",
    )
    TAP.equal(
        list(map(user_of, clients[:2])),
        ['root', 'svc_web'],
        'a new rule and a new CA leave other connections open',
    )
    TAP.equal(
        users(ROOT, make('/CN=root', successor)),
        ['root'] * 2,
        'a rule admits both CAs that have its subject',
    )

    trust(COMPANY, PARTNER)
    status, output = claviger.try_reload(server)
    TAP.equal(status, 0, 'a CA can be removed while a rule names it')
    TAP.like(
        output,
        'warning: .*line 2: .*Vault CA.*"CN=Company", "CN=Partner"',
        'the warning about an unknown issuer lists the CAs',
    )
    client = connect(VAULT_ROOT)
    TAP.equal(
        user_of(client),
        'root',
        'an intermediate CA that is no longer listed counts as its parent',
    )
    trust(COMPANY, VAULT)
    claviger.reload(server)
    TAP.ok(
        claviger.wait_until(lambda: user_of(client) != 'root'),
        'listing an intermediate CA takes effect on open connections',
    )

    trust(COMPANY)
    server.stop()
    before = os.path.getsize(server.log)
    TAP.like(
        server.start().log_since(before),
        'is not in trusted_ca_file',
        'the server starts with a warning about an unknown issuer',
    )


def main():
    server = start()
    test_listeners(server)
    test_chains()
    test_tools(server)
    test_reload(server)
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
