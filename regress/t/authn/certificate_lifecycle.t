#!/usr/bin/python3
"""REVOKE CERTIFICATE and the expiry of client certificates, on each listener of
three members.

Arguments are the names of the tests to run.
"""
import concurrent.futures
import functools
import http.client
import itertools
import os
import signal
import socket
import ssl
import struct
import subprocess
import sys
import types
import unittest.mock

import grpc

import claviger
from claviger import Stream, wait_until
from claviger.auth import access, certs
from claviger.auth.access import outcome
from claviger.client import console

TAP = claviger.Tap()
DAY = 86400
NUMBERS = itertools.count(0x1000)


def make(subject, issuer=None, **more):
    number = next(NUMBERS)
    return certs.make(
        claviger.path(str(number)),
        subject,
        issuer,
        **{'serial': number, **more},
    )


# longer than the table certificates shows, and with an attribute that OpenSSL
# does not know
CA_NAME = "/O=Acme, Inc./OU=%s/privateType=%s/CN=Bob's CA" % (
    'u' * 50,
    'v' * 50,
)
CA = make(CA_NAME, is_ca=True)
SERVER = make('/CN=server', CA)
BYSTANDER = make('/CN=alice', CA)


@functools.cache
def openssl(files, *options):
    return subprocess.check_output(
        ['openssl', 'x509', '-noout', '-in', files[0], *options], text=True
    )


def serial(files):
    return openssl(files, '-serial').strip().removeprefix('serial=')


def named(files):
    return 'CERTIFICATE SERIAL $$%s$$ ISSUER $$%s$$' % (
        openssl(files, '-serial'),
        openssl(files, '-issuer'),
    )


def new_cluster(size):
    cluster = claviger.Cluster(
        size, console=True, audit='sync=off', clock=0, points=[claviger.HOLD]
    )
    for member in cluster:
        add_tls_listeners(member)
    return cluster


def add_tls_listeners(member):
    """One of each kind, beside the plain ones for the test itself."""
    member.ports = {
        name: claviger.free_port() for name in ('client', 'web', 'metrics')
    } | {'console': member.console_port}
    member.args += [
        '--listen-client-urls=%s,https://127.0.0.1:%d'
        % (member.url, member.ports['client']),
        '--listen-web=https://127.0.0.1:%(web)d' % member.ports,
        '--listen-metrics-urls=https://127.0.0.1:%(metrics)d' % member.ports,
        '--cert-file=' + SERVER[0],
        '--key-file=' + SERVER[1],
        '--trusted-ca-file=' + CA[0],
        '--client-cert-auth',
    ]
    return member


def grpc_client(member, files, token=None):
    port = member.ports['client']
    return claviger.Client(
        types.SimpleNamespace(port=port, endpoint='127.0.0.1:%d' % port),
        CA[0],
        *files,
        token=token,
    )


def tls_socket(member, listener, files, session=None):
    plain = socket.create_connection(
        ('127.0.0.1', member.ports[listener]), 60 * claviger.SLOW
    )
    if listener == 'console':
        plain.sendall(struct.pack('!II', 8, 80877103))
        plain.recv(1)
    return context(files).wrap_socket(
        plain, server_hostname='localhost', session=session
    )


def sql_session(member, files, user='alice'):
    with unittest.mock.patch.object(
        console, 'connect', lambda *_: tls_socket(member, 'console', files)
    ):
        return console.Client(member, user)


def open_way(member, way, files):
    """Connect, and return a function that makes a request on this connection."""
    if way in ('grpc', 'token'):
        client = grpc_client(
            member,
            files,
            member.login('alice', 'alice') if way == 'token' else None,
        )
        return lambda: client.range(b'k')
    if way == 'console':
        return functools.partial(sql_session(member, files).ask, 'SELECT 1')
    connection = http.client.HTTPConnection('localhost', member.ports[way])
    connection.sock = tls_socket(member, way, files)
    return (
        lambda: connection.request('GET', '/' if way == 'web' else '/version')
        or connection.getresponse().read()
    )


def admits(member, files, way='client'):
    return works(lambda: open_way(member, way, files)())


WAYS = 'grpc', 'token', 'client', 'console', 'web', 'metrics'


@functools.cache
def context(files):
    made = ssl.create_default_context(cafile=CA[0])
    made.load_cert_chain(*files)
    return made


def works(request):
    try:
        request()
        return True
    except (OSError, grpc.RpcError, console.Refused):
        return False


def watch(client):
    stream = Stream(client)
    assert not stream.create(key=b'k').canceled
    return stream


def ends_without_data(stream):
    return (stream.ended() or [None])[
        0
    ] == grpc.StatusCode.UNAVAILABLE and stream.answers.empty()


def run(statement):
    """Run it as root, and wait until all members have applied it.  Returns the
    notices."""
    session = C[0].console()
    session.ask(statement)
    session.close()
    for member in C.running():
        member.get('k')
    return ''.join(session.notices)


def check_withdrawal(name, files, withdraw):
    places = list(zip(itertools.cycle(C), WAYS))
    lost, kept = (
        {way: open_way(member, way, who) for member, way in places}
        for who in (files, BYSTANDER)
    )
    TAP.is_empty(
        [way for way in WAYS if not (works(lost[way]) and works(kept[way]))],
        name + ': the certificate initially works on every kind of listener',
    )
    silent = open_way(C[0], 'client', files)
    token = C[0].login('alice', 'alice')
    watches = [
        watch(grpc_client(C[1], files)),
        watch(grpc_client(C[2], files, token)),
    ]
    other = watch(grpc_client(C[2], BYSTANDER, token))
    withdraw()
    C[0].put('k', 'later')
    TAP.is_empty(
        [
            way
            for way, request in dict(lost, silent=silent).items()
            if works(request)
        ],
        name + ': requests on open connections are refused',
    )
    TAP.is_empty(
        [way for member, way in places if admits(member, files, way)],
        name + ': new connections are refused',
    )
    TAP.ok(
        all(map(ends_without_data, watches)),
        name + ': watches are terminated without receiving a later event',
    )
    TAP.ok(
        all(map(works, kept.values())) and access.told(other) == 'later',
        name + ': another certificate of the same user still works',
    )
    other.close()


def set_clocks(seconds):
    access.set_clocks(C, seconds)


def test_expiry():
    for name, files in (
        ('expiry', make('/CN=alice', CA, days=1)),
        (
            'expired intermediate',
            make('/CN=alice', make('/CN=short', CA, days=1, is_ca=True)),
        ),
    ):
        check_withdrawal(name, files, lambda: set_clocks(2 * DAY))
        access.reset_clocks(C)
    files = make('/CN=alice', CA, days=1)
    C[0].set_clock(2 * DAY)
    TAP.ok(
        admits(C[0], files),
        'the only member whose clock is ahead accepts a certificate that is still valid',
    )
    C[0].set_clock(0)
    access.set_clocks(C[1:], 2 * DAY)
    access.wait_clock(C[0], 2 * DAY)
    TAP.ok(
        not admits(C[0], files),
        'the only member whose clock is behind rejects an expired certificate',
    )
    set_clocks(0)


def test_revocation():
    leaf, middle = make('/CN=alice', CA), make('/CN=middle', CA, is_ca=True)
    for name, files, revoked in ('revocation', leaf, leaf), (
        'revoked intermediate',
        make('/CN=alice', middle),
        middle,
    ):
        check_withdrawal(
            name,
            files,
            lambda: TAP.like(
                run('REVOKE ' + named(revoked)),
                'was in use by',
                name
                + ': REVOKE CERTIFICATE reports that the certificate was in use',
            ),
        )
        run('REINSTATE ' + named(revoked))
        TAP.ok(
            all(admits(member, files) for member in C),
            name + ': REINSTATE CERTIFICATE restores access at every member',
        )
    first = tls_socket(C[0], 'client', leaf)
    first.sendall(b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n')
    first.recv(1)
    TAP.ok(
        not tls_socket(C[0], 'client', leaf, first.session).session_reused,
        'the server does not resume TLS sessions',
    )
    idle = watch(grpc_client(C[1], leaf))
    run('REVOKE ' + named(leaf))
    TAP.ok(
        ends_without_data(idle), 'REVOKE CERTIFICATE closes an idle connection'
    )


def test_writes_in_flight():
    """The member holds a committed write back until it has begun to close the
    connection."""
    member = C.followers()[0]
    rules = os.path.join(member.data, 'claviger_hba.conf')

    def reload(text):
        count = member.log_text().count('settings reloaded')
        with open(rules, 'w') as file:
            file.write(text)
        member.process.send_signal(signal.SIGHUP)
        assert wait_until(
            lambda: member.log_text().count('settings reloaded') > count
        )

    for name, withdraw in ('expiry', lambda: set_clocks(2 * DAY)), (
        'new rules',
        lambda: reload('host all all password\n'),
    ):
        client = grpc_client(member, make('/CN=alice', CA, days=1))
        stream = watch(client)
        with (
            concurrent.futures.ThreadPoolExecutor() as pool,
            access.lagging(member),
        ):
            result = pool.submit(
                outcome, lambda: client.put(b'k', name.encode())
            )
            assert wait_until(
                lambda: C.others(member)[0].get('k') == name.encode()
            )
            withdraw()
            has_ended = ends_without_data(stream)
        TAP.equal(
            (has_ended, result.result()),
            (True, None),
            name
            + ': a committed write gets its response before the connection is closed',
        )
        set_clocks(0)
    os.remove(rules)
    member.restart()


def test_lagging_member():
    member, files = C.followers()[0], make('/CN=alice', CA)
    writer, reader = grpc_client(member, files), grpc_client(
        member, files, member.login('alice', 'alice')
    )
    watches = [watch(writer), watch(reader)]
    session = C.leader().console()
    with access.lagging(member) as ask:
        session.ask('REVOKE ' + named(files))
        session.ask("PUT 'k' 'secret'")
        errors = ask(
            {'put': lambda: writer.put(b'k'), 'get': lambda: reader.range(b'k')}
        )
    TAP.ok(
        all(errors.values())
        and member.get('k') == b'secret'
        and all(map(ends_without_data, watches)),
        'a lagging member serves no write, read or event to a revoked certificate',
        errors,
    )


def test_spellings():
    """Each spelling must undo the revocation that clav_ctl has made from the
    file."""
    session = C[0].console()
    subjects = [
        '/DC=org/DC=x/O=A, B \\+ C/CN=Zoë "Z" <1>;',
        '/C=DE/OU=a+OU=b/CN=#a\\/b=c /emailAddress=a@b',
        "/CN=it's",
        '/CN=C\\+\\+',
    ]
    for subject, number in zip(subjects, (0x8F << 144, 4096, 0, 7)):
        files = make(subject, serial=number)
        text = openssl(files, '-text')
        serials = [
            openssl(files, '-serial'),
            hex(number),
            text[text.index('Serial Number') : text.index('Signature Alg')],
        ]
        issuers = [
            subject,
            text[text.index('Issuer:') : text.index('Validity')],
        ] + [
            openssl(files, '-issuer', '-nameopt', option)
            for option in (
                'RFC2253',
                'oneline,-esc_msb',
                'compat',
                'sep_comma_plus_space,sname,utf8',
            )
        ]
        assert (
            ctl('revoke', '--force', files[0], '--', *C[0].socket_options())[0]
            == 0
        )
        TAP.is_empty(
            [
                pair
                for pair in zip(itertools.cycle(serials), issuers)
                for verb, force in (('REINSTATE', ''), ('REVOKE', 'FORCE'))
                if session.error(
                    '%s CERTIFICATE SERIAL $$%s$$ ISSUER $$%s$$ %s'
                    % (verb, *pair, force)
                )
            ],
            'all common notations of serial number %x and its issuer are accepted'
            % number,
        )
    TAP.like(
        run('REVOKE ' + named(BYSTANDER).replace('serial=', 'f')),
        'could not be checked',
        'REVOKE CERTIFICATE warns about an unknown serial number',
    )
    run('REVOKE ' + named(BYSTANDER).replace('Acme', 'Acne') + ' FORCE')
    TAP.ok(
        admits(C[0], BYSTANDER),
        'a revocation applies only if both serial number and issuer match',
    )
    ca = make('/CN=other CA', is_ca=True)[0]
    TAP.equal(
        [
            ctl('revoke', *force, ca, '--', *C[0].socket_options())[0]
            for force in ([], ['--force'])
        ],
        [1, 0],
        'clav_ctl revoke requires --force for a CA certificate',
    )
    os.makedirs(os.path.join(claviger.TMP, 'prepared', 'admin'))
    TAP.like(
        ctl('revoke', '-D', claviger.path('prepared'), files[0])[1],
        "member's data directory",
        "clav_ctl revoke gives a hint if -D names a cluster's directory",
    )
    TAP.like(
        C[0].ask('REINSTATE ' + named(BYSTANDER)),
        'not revoked',
        'REINSTATE CERTIFICATE fails for a certificate that is not revoked',
    )
    for pair in (
        ('1g', 'CN=a'),
        ('', 'CN=a'),
        ('1', 'Our CA'),
        ('1', ''),
        ('1', 'subject="CN=a"'),
    ):
        TAP.like(
            str(C[0].ask("REVOKE CERTIFICATE SERIAL '%s' ISSUER '%s'" % pair)),
            'must be',
            'REVOKE CERTIFICATE rejects the serial number %r with the issuer %r'
            % pair,
        )


def test_unknown_issuer():
    files = make('/CN=alice', make('/O="Quoted" Ltd/CN=middle', CA, is_ca=True))
    listed = C[0].ask('SELECT * FROM revoked_certificates')
    for name, issuer in ('misspelled', 'O=Acne, CN=CA'), (
        'ambiguous',
        'O="Quoted" Ltd, CN=middle',
    ):
        TAP.like(
            str(
                C[0].ask(
                    "REVOKE CERTIFICATE SERIAL '0x%s' ISSUER '%s'"
                    % (serial(files), issuer)
                )
            ),
            'issuer was not found',
            'REVOKE CERTIFICATE without FORCE refuses an issuer that is '
            + name,
        )
    status, output = ctl('revoke', files[0], '--', *C[0].socket_options())
    TAP.ok(
        status == 1 and '--force' in output,
        'clav_ctl revoke asks for --force if the server does not know the issuer',
        output,
    )
    TAP.equal(
        C[0].ask('SELECT * FROM revoked_certificates'),
        listed,
        'a refused revocation adds no row to revoked_certificates',
    )
    TAP.equal(
        (
            admits(C[0], files),
            ctl('revoke', '--force', files[0], '--', *C[0].socket_options())[0],
            admits(C[0], files),
        ),
        (True, 0, False),
        'clav_ctl revoke --force revokes a certificate from an intermediate CA',
    )
    run("REVOKE CERTIFICATE SERIAL '1' ISSUER 'CN=typo' FORCE")
    TAP.like(
        str(C[0].ask("REVOKE CERTIFICATE SERIAL '1' ISSUER 'CN=typo'")),
        'issuer was not found',
        'an earlier revocation does not confirm its issuer',
    )
    TAP.like(
        ctl('revoke', files[0], '--', *C[0].socket_options())[1],
        'already listed',
        'the refusal of a repeated revocation says that the certificate is already listed',
    )
    files = make('/CN=alice', CA)
    TAP.like(
        str(
            C[0].ask(
                "REVOKE CERTIFICATE SERIAL '0x%s' ISSUER $$%s$$"
                % (
                    serial(files),
                    openssl(files, '-issuer', '-nameopt', 'RFC2253'),
                )
            )
        ),
        'issuer was not found',
        'REVOKE CERTIFICATE refuses a trusted issuer whose attribute is in hexadecimal, which would match nothing',
    )
    TAP.equal(
        (
            ctl('revoke', files[0], '--', *C[0].socket_options())[0],
            admits(C[0], files),
        ),
        (0, False),
        'clav_ctl revoke needs no --force for a trusted CA with a long and unusual name',
    )


def ctl(*arguments):
    done = subprocess.run(
        [claviger.program('clav_ctl'), *arguments],
        capture_output=True,
        text=True,
        input=claviger.ROOT_PASSWORD,
        env=dict(os.environ, CLAVIGER_PASSWORD=claviger.ROOT_PASSWORD),
    )
    return done.returncode, done.stderr


def test_audit():
    member, nobody, revoked = (
        C[2],
        make('/CN=nobody', CA),
        make('/CN=alice', CA),
    )
    client = grpc_client(member, nobody)
    client.call('Auth/Authenticate', name='alice', password='alice')
    outcome(lambda: client.put(b'k'))
    for rpc in 'KV/Put', 'Auth/Authenticate':
        TAP.ok(
            member.audit_events(rpc=rpc, certificate_serial=serial(nobody)),
            "the audit event of %s contains the certificate's serial number"
            % rpc,
        )
    session = C[0].console()
    denials = lambda files: session.ask(
        "SELECT username, unproved, reason FROM denials WHERE certificate_serial = '%s'"
        % serial(files)
    )
    run('REVOKE ' + named(revoked))
    set_clocks(2 * DAY)
    for files, reason in (
        (revoked, 'is revoked'),
        (make('/CN=alice', CA, days=1), 'has expired'),
        (make('/CN=alice'), 'is from an unknown CA'),
    ):
        for _ in range(4):
            admits(member, files)
        TAP.equal(
            wait_until(lambda: denials(files)),
            [['', 'CN=alice', 'certificate ' + reason]],
            'denials has one row for repeated handshakes with a certificate that '
            + reason,
        )
        TAP.ok(
            member.audit_events(
                user=None,
                unproved_serial=serial(files),
                error='certificate ' + reason,
            ),
            'a rejected certificate produces an audit event with the reason',
        )
    set_clocks(0)
    client.close()
    for _ in range(11):
        admits(member, make('/CN=flood'))
    TAP.equal(
        denials(nobody),
        [['nobody', None, 'etcdserver: permission denied']],
        'a flood of rejected certificates does not displace other rows in denials',
    )


def test_subject_of_ca():
    files = make(
        CA_NAME,
        CA,
        extensions=['authorityKeyIdentifier=none', 'subjectKeyIdentifier=none'],
    )
    TAP.ok(
        not admits(C[0], files)
        and wait_until(lambda: 'same subject as its CA' in C[0].log_text()),
        "a certificate with its CA's subject is rejected, and the log says why",
    )
    TAP.like(
        claviger.run(
            *C[0].command(),
            '--check',
            '--cert-file=' + files[0],
            '--key-file=' + files[1],
        )[1],
        'same subject as its CA',
        "--check reports a certificate that has its CA's subject",
    )


def test_durability():
    files = make('/CN=root', CA)
    session = sql_session(C[0], files, 'root')
    for own in files, CA:
        TAP.like(
            str(outcome(lambda: session.ask('REVOKE ' + named(own)))),
            'lock out',
            'a session cannot revoke its own certificate or CA without FORCE',
        )
    TAP.ok(
        works(lambda: session.ask('REVOKE %s FORCE' % named(files))),
        'a session can revoke its own certificate with FORCE, and gets the result',
    )
    listed = C[0].ask('SELECT * FROM revoked_certificates')
    TAP.ok(
        [serial(files), 'root'] in [row[::3] for row in listed],
        'revoked_certificates lists the certificate and the user who revoked it',
        listed,
    )
    run("CREATE USER viewer PASSWORD 'viewer' IN ROLE clav_console")
    TAP.equal(
        C[0].ask(
            'SELECT * FROM revoked_certificates',
            user='viewer',
            password='viewer',
        ),
        [],
        'an ordinary user sees no rows in revoked_certificates',
    )

    def check(member, name):
        TAP.equal(
            (
                member.ask('SELECT * FROM revoked_certificates'),
                admits(member, files),
                admits(member, BYSTANDER),
            ),
            (listed, False, True),
            'revocations survive ' + name,
        )

    C[1].restart()
    check(C[1], 'a restart')
    joined = add_tls_listeners(C.add(learner=True))
    joined.start()
    C.promote(joined)
    check(joined, 'InstallSnapshot')
    saved = C[0].save(C[0].login('root', claviger.ROOT_PASSWORD))
    C.kill9()
    TAP.like(
        claviger.tool('clav_dump', saved)[1],
        '"serial":"%s"' % serial(files),
        'clav_dump shows the revoked certificates in a snapshot',
    )
    restored = new_cluster(1)[0]
    restored.restore(saved)
    ctl('rescue', '-D', restored.data)
    restored.start()
    assert wait_until(lambda: 'root has a new password' in restored.log_text())
    check(restored, 'a restore and a rescue')
    restored.ask('REINSTATE ' + named(files))
    restored.restart()
    TAP.ok(
        admits(restored, files),
        'a certificate that root reinstates after a rescue stays valid across a restart',
    )
    restored.call(
        'Auth/AuthDisable', token=restored.login('root', claviger.ROOT_PASSWORD)
    )
    stream = watch(grpc_client(restored, files))
    restored.ask("REVOKE %s; PUT 'k' 'later'" % named(files))
    TAP.ok(
        ends_without_data(stream) and not admits(restored, files),
        'a revoked certificate is rejected even while authentication is off',
    )
    restored.kill9()


C = new_cluster(3)
C.start()
C.enable_auth()
C[0].add_user('alice')
for test in (
    test_audit,
    test_expiry,
    test_revocation,
    test_lagging_member,
    test_writes_in_flight,
    test_spellings,
    test_unknown_issuer,
    test_subject_of_ca,
    test_durability,
):
    if test.__name__ in sys.argv or len(sys.argv) == 1:
        test()
C.kill9()
TAP.done()
