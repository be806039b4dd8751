#!/usr/bin/python3
"""clav_ctl init --cluster for the clients of an etcd: their CA, names and
passwords, and the files for systemd."""
import http.client
import json
import os
import re
import shlex
import ssl

import claviger
from claviger.deployment import document
from claviger.server import etcd

TAP = claviger.Tap()
PORT, WEB_PORT, CONSOLE_PORT = (claviger.free_port() for _ in range(3))
SHELL = document.Shell(
    CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576',
    CLAVIGER_LISTEN_CONSOLE='postgresqls://127.0.0.1:%d' % CONSOLE_PORT,
    CLAVIGER_LISTEN_WEB='https://127.0.0.1:%d' % WEB_PORT,
)
SHELL.preamble = '''
    cert() {    # FILE CN [OPTION ...]
        [ -e $1-key.pem ] || openssl ecparam -name prime256v1 -genkey -out $1-key.pem
        openssl req -config /dev/null -x509 -days 1000 -key $1-key.pem -out $1.pem -subj /CN=$2 "${@:3}"
    }
    ca() { cert $1 $1 -addext basicConstraints=critical,CA:TRUE -addext subjectKeyIdentifier=hash "${@:2}"; }
    strict_ca() { ca "$@" -addext keyUsage=critical,keyCertSign,cRLSign; }    # for chains that Python verifies
    by() { echo -CA $1.pem -CAkey $1-key.pem -addext authorityKeyIdentifier=keyid; }
    '''
run = SHELL.run


def post(path, body, cert=(), port=PORT, **headers):
    """(status, text) for a client that trusts only the root CA."""
    context = ssl.create_default_context(cafile=SHELL.path('top.pem'))
    if cert:
        context.load_cert_chain(*map(SHELL.path, cert))
    connection = http.client.HTTPSConnection('127.0.0.1', port, context=context)
    try:
        connection.request(
            'POST',
            path,
            json.dumps(body),
            {'Content-Type': 'application/json', **headers},
        )
        response = connection.getresponse()
        return response.status, response.read().decode()
    except OSError as error:
        return None, str(error)


def writes(*cert, **headers):
    return post('/v3/kv/put', {'key': 'aw=='}, cert, **headers)[0] == 200


def login(password):
    return json.loads(
        post('/v3/auth/authenticate', {'name': 'ann', 'password': password})[1]
    ).get('token')


def test_kinds_of_ca():
    run(
        '''openssl genrsa -traditional -out rsa-key.pem 2048; ca rsa -addext keyUsage=critical,digitalSignature,keyCertSign
        openssl genpkey -algorithm ed25519 -out ed-key.pem; ca ed
        strict_ca top; ca short -days 20
        cert v1 v1 $(openssl req -help 2>&1 | grep -m 1 -o -e -x509v1)'''
    )
    for name in 'rsa', 'ed', 'top', 'short', 'v1':
        done = SHELL.attempt(
            f'''clav_ctl init -D {name} --cluster a=h --ca-cert {name}.pem --ca-key {name}-key.pem --hosts lb.example,fd00::1
            cd {name}; clav_ctl init -D . --add b=i --hosts i; clav_ctl renew -D .; clav_ctl issue -D . app
            openssl verify -CAfile ../{name}.pem -verify_hostname lb.example -verify_ip fd00::1 ?/tls/server.crt
            openssl verify -CAfile ../{name}.pem admin/root.crt admin/clients/app.crt'''
        )
        TAP.ok(
            done.returncode == 0
            and ('the CA expires in' in done.stdout) == (name == 'short'),
            'clav_ctl issues valid certificates from the existing CA "%s"'
            % name,
            done.stdout,
        )
    peer = run(
        'openssl x509 -in rsa/b/tls/peer.crt -noout -issuer -ext subjectAltName'
    )
    TAP.ok(
        'Claviger peer CA' in peer and 'lb.example' not in peer,
        'peer certificates come from their own CA and omit the names of --hosts',
        peer,
    )


def test_refusals():
    two_days_ago = shlex.join(
        claviger.with_clock(offset_ms=-2 * 24 * 3600 * 1000)
    )
    run(
        f'''cert leaf leaf $(by top) -addext basicConstraints=CA:FALSE
        ca old; {two_days_ago} openssl x509 -in old.pem -key old-key.pem -days 1 -out expired.pem
        ca orphan $(by old); cat expired.pem >>orphan.pem
        ca narrow -addext 'nameConstraints=permitted;DNS:example.org'; ca servers $(by top) -addext extendedKeyUsage=serverAuth'''
    )
    ca = lambda cert, key=None: '--ca-cert %s.pem --ca-key %s-key.pem' % (
        cert,
        key or cert,
    )
    for options, message in (
        (ca('top', 'rsa'), 'not the key of any'),
        (ca('leaf'), 'not a CA'),
        (ca('expired', 'old'), 'has expired'),
        (ca('orphan'), 'has expired'),
        (ca('narrow'), 'subtree'),
        (ca('servers'), 'purpose'),
        ('--ca-cert top.pem --ca-key top.pem', 'a private key'),
        ('--ca-cert top.pem', 'must be used together'),
        ('-- --max-txn-ops=x', 'max_txn_ops'),
        ('-- --max-txn-ops 5', 'NAME=VALUE'),
        ('--hosts lb:2379', 'neither a host name'),
        ('--web', '--auth'),
        ('--systemd', 'requires -C'),
    ):
        done = SHELL.attempt('clav_ctl init -D no --cluster a=h ' + options)
        TAP.ok(
            done.returncode != 0
            and message in done.stdout
            and not os.path.exists(SHELL.path('no')),
            options + ' is refused by clav_ctl init, which creates nothing',
            done.stdout,
        )


def start(options):
    run(
        f'''rm -rf c; clav_ctl init -D c --cluster a=127.0.0.1:{PORT}:{claviger.free_port()} --auth {options} --ca-cert chain.pem --ca-key sub-key.pem
        clav_ctl start -D c/a -l a.log -- {' '.join(claviger.CHEAP_LOGINS)}
        clavsql -D c/a -U root -c "CREATE USER ann PASSWORD 'secret'" -c 'GRANT root TO ann' '''
    )


def test_logins():
    run(
        '''strict_ca sub $(by top); ca sibling $(by top); cat top.pem sub.pem >chain.pem
        cert ann ann $(by sub); cert bob bob $(by sub); cert forged root $(by sibling); cat sibling.pem >>forged.pem
        ca child $(by sub); cert below ann $(by child); cat child.pem >>below.pem'''
    )
    refused = lambda key: re.findall(
        'clients of "CN=(.*)" will be refused',
        run(
            f'clav_ctl init -D by-{key} --cluster a=h --ca-cert chain.pem --ca-key {key}-key.pem'
        ),
    )
    TAP.equal(
        [refused('sub'), refused('top')],
        [['top'], []],
        'init warns that clients of a parent CA will be refused, but not of a subordinate CA',
    )
    start('--passwords')
    TAP.equal(
        [
            writes('ann.pem', 'ann-key.pem'),
            writes('c/admin/root.crt', 'c/admin/root.key'),
            writes(Authorization=login('secret')),
        ],
        [True] * 3,
        'an existing certificate, a new certificate and a password each authenticate a client',
    )
    TAP.ok(
        writes('below.pem', 'below-key.pem'),
        'a certificate from a subordinate CA authenticates a client',
    )
    TAP.equal(
        [
            writes(),
            login('wrong'),
            writes('bob.pem', 'bob-key.pem'),
            writes('forged.pem', 'forged-key.pem'),
        ],
        [False, None, False, False],
        'missing credentials, a wrong password, an unknown user and a sibling CA are rejected',
    )
    TAP.ok(
        claviger.wait_until(
            lambda: re.search(
                '"user":"ann".*"method":"cert"', run('cat c/a.audit')
            )
        ),
        'the audit log records that a user logged in by certificate',
    )
    TAP.like(
        run(
            f'''mkdir saved; ETCDCTL_ENDPOINTS=https://127.0.0.1:{PORT} ETCDCTL_CACERT=c/a/tls/ca.crt \
        ETCDCTL_CERT=c/admin/root.crt ETCDCTL_KEY=c/admin/root.key clav_backup saved; ls saved'''
        ),
        'snap',
        'clav_backup needs only the intermediate CA',
    )
    console = f'clavsql -h 127.0.0.1 -p {CONSOLE_PORT} --cacert c/admin/ca-chain.crt --cert ann.pem --key ann-key.pem -Atc "SELECT 1" -U '
    TAP.equal(
        [
            SHELL.attempt('CLAVIGER_PASSWORD=wrong ' + console + user).stdout
            == '1\n'
            for user in ('ann', 'root')
        ],
        [True, False],
        'a certificate logs in to the console only as its own user',
    )
    issued = 'c/admin/clients/ann.crt', 'c/admin/clients/ann.key'
    TAP.ok(
        'ca-chain.crt' in run('clav_ctl issue -D c ann') and writes(*issued),
        'clav_ctl issue signs with the adopted CA',
    )
    run('clav_ctl revoke -D c/a ann.pem; clav_ctl revoke -D c/a ' + issued[0])
    TAP.equal(
        [writes('ann.pem', 'ann-key.pem'), writes(*issued)],
        [False, False],
        'old and new certificates can be revoked',
    )
    TAP.equal(
        run(
            '''rm -r c/admin/clients; for step in trust reissue drop; do clav_ctl change-ca -D c $step; done >/dev/null
        cat c/admin/ca*.crt c/a/tls/{ca,server}.crt | grep -c BEGIN'''
        ),
        '3\n',
        'change-ca removes every certificate of the old chain',
    )
    run('clav_ctl stop -m immediate -D c/a')

    start('--web')
    status, text = post(
        '/login',
        {'user': 'ann', 'password': 'secret'},
        port=WEB_PORT,
        Origin='https://127.0.0.1:%d' % WEB_PORT,
    )
    TAP.ok(
        status == 200
        and 'listen_web = "https://127.0.0.1:2377"'
        in run('cat c/a/claviger.conf'),
        'with --web, a user can log in to the web console by password',
        text,
    )
    TAP.equal(
        [login('secret'), writes(Authorization=json.loads(text)['token'])],
        [None, False],
        'with --web, the client port accepts neither passwords nor web tokens',
    )
    run('clav_ctl stop -m immediate -D c/a')


def test_switch():
    """regress/packaging/package/production.t does this with three members, and
    with the commands of the manual."""
    run(
        'cert etcd etcd $(by top) -addext subjectAltName=IP:127.0.0.2; echo root:secret >root.login'
    )
    url = 'https://127.0.0.2:%d' % claviger.free_port()
    old = etcd.Etcd(
        [
            '--listen-client-urls',
            url,
            '--cert-file',
            SHELL.path('etcd.pem'),
            '--key-file',
            SHELL.path('etcd-key.pem'),
        ]
    ).start()
    run(
        f'''export ETCDCTL_ENDPOINTS={url} ETCDCTL_CACERT=top.pem
        etcdctl put marked-key marked-value; etcdctl user add root:secret; etcdctl user add ann:secret
        etcdctl role add app; etcdctl role grant-permission app write k; etcdctl user grant-role ann app; etcdctl auth enable
        clav_ctl init -C final -D data --cluster a=127.0.0.1:{PORT}:{claviger.free_port()} --auth --passwords --encrypt final \
            --ca-cert top.pem --ca-key top-key.pem
        clav_ctl start -C final/a -l a.log -- {' '.join(claviger.CHEAP_LOGINS)}'''
    )
    switch = f'''clav_follow switch --from {url} --from-cacert top.pem --from-login root.login --to https://127.0.0.1:{PORT} \
        --to-cacert top.pem --to-cert final/admin/root.crt --to-key final/admin/root.key --stop-command "kill -9 {old.process.pid}"'''
    switch += (
        ' --accept '
        + re.search(
            r'opens \[(\w+)\]: clients with the user.s certificate',
            SHELL.attempt(switch + ' --dry-run').stdout,
        )[1]
    )
    warning = 'clients that keep the address "%s"' % url
    TAP.ok(
        warning in run(switch + ' --dry-run'),
        "a dry run notices that the certificate lacks etcd's address",
    )
    run(
        'echo 127.0.0.2 >final/admin/hosts; clav_ctl renew -C final; clav_ctl reload -C final/a'
    )
    TAP.ok(
        claviger.wait_until(lambda: warning not in run(switch + ' --dry-run')),
        "the dry run stops warning once the certificate includes etcd's address",
    )
    TAP.like(
        run(switch),
        'writes paused for',
        'clav_follow switches to a cluster with TLS and encryption',
    )
    TAP.equal(
        [writes(Authorization=login('secret')), writes()],
        [True, False],
        "after the switch, a client can write with etcd's CA and password",
    )
    run('clav_ctl stop -C final/a')
    TAP.equal(
        run('grep -rl marked- data || true'),
        '',
        'the copied keys and values are encrypted on disk',
    )


def test_settings():
    run(
        'clav_ctl init -D more --cluster a=127.0.0.1 -- --max-txn-ops=500 --client-cert-auth=false; claviger --data-dir more/a --check'
    )
    TAP.equal(
        run('grep -E "^(max_txn_ops|client_cert_auth)" more/a/claviger.conf'),
        'max_txn_ops = "500";\nclient_cert_auth = "false";\n',
        'settings after -- are added, or replace the generated ones',
    )


def test_systemd():
    """regress/packaging/package/production.t runs these files."""
    text = run(
        'clav_ctl init -C s --cluster a=h,b=i,c=j --systemd --auth --encrypt s; clav_ctl init -C s --remove a --add d=k; clav_ctl init -C s --remove c'
    )
    TAP.equal(
        run('cut -d= -f1 s/admin/members').split(),
        ['b', 'd'],
        '--remove deletes members from the member list',
    )
    TAP.equal(
        re.findall('revoke .*/(.)/tls/backup.crt', text),
        ['a', 'c'],
        '--remove names the certificates to revoke',
    )
    for name in 'bd':
        text = run(
            f'cd s/{name}; cmp master.key ../master.key; grep -h ^[a-zA-Z] claviger.conf snapshot.env'
        )
        TAP.equal(
            set(re.findall(r'/etc/claviger/([\w/.-]+)', text))
            | {'claviger.conf', 'snapshot.env'},
            set(run(f'find s/{name} -type f -printf "%P "').split()),
            name
            + ": the member's directory contains exactly the files that its settings name",
        )
        TAP.ok(
            SHELL.dir not in text
            and 'data_dir = "/var/lib/claviger";' in text
            and 'state = "auto"' in text,
            'the settings generated by --systemd contain the final paths',
            text,
        )
    for options in (
        '--remove x',
        '--remove b --remove d',
        '--remove b --add e=k',
    ):
        TAP.ok(
            SHELL.attempt('clav_ctl init -C s ' + options).returncode != 0
            and run('wc -l <s/admin/members') == '2\n',
            options
            + ' is refused by clav_ctl init, which keeps the member list',
        )


test_kinds_of_ca()
test_refusals()
test_logins()
test_switch()
test_settings()
test_systemd()
TAP.done()
