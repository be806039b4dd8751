#!/usr/bin/python3
# check-long: run LONG=1
"""Module auth_ldap: logins against Debian's slapd, and against servers that are
slow, broken or hostile."""
import os
import socket
import subprocess
import sys
import threading
import time

import claviger
from claviger import path, write
from claviger.auth.modulehost import Module, try_module
from claviger.auth.webservice import make_certificate

TAP = claviger.Tap()
USERS = {'basedn': 'ou=people,dc=test'}
NAMES = {'prefix': 'uid=', 'suffix': ',ou=people,dc=test'}

CONFIG = '''
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
pidfile {tmp}/slapd.pid
TLSCACertificateFile {tmp}/ca.pem
TLSCertificateFile {tmp}/ca.pem
TLSCertificateKeyFile {tmp}/ca.key
# what some directories allow: any password together with an empty name or an empty password
allow bind_anon_cred bind_anon_dn
database mdb
suffix dc=test
directory {tmp}
access to attrs=userPassword by anonymous auth
access to dn.subtree=ou=groups,dc=test by dn.exact=cn=service,dc=test read
access to * by * read
'''

ENTRIES = '''
dn: dc=test
objectClass: domain
dc: test

dn: cn=service,dc=test
objectClass: person
cn: service
sn: x
userPassword: service-pw

dn: ou=people,dc=test
objectClass: organizationalUnit
ou: people

dn: uid=alice,ou=people,dc=test
objectClass: inetOrgPerson
uid: alice
cn: Alice
sn: x
mail: alice@test
userPassword: alice-pw

dn: uid=a\\2Cb (c)*\\5C,ou=people,dc=test
objectClass: inetOrgPerson
uid: a,b (c)*\\
cn: Strange
sn: x
userPassword: strange-pw

dn: uid=twin,ou=people,dc=test
objectClass: inetOrgPerson
uid: twin
cn: Twin
sn: x
userPassword: twin-pw

dn: cn=twin,ou=people,dc=test
objectClass: inetOrgPerson
uid: twin
cn: twin
sn: x
userPassword: twin-pw

dn: cn=thief,ou=people,dc=test
objectClass: inetOrgPerson
uid: twin
cn: thief
sn: x
mail: thief@test
userPassword: thief-pw

dn: uid=two,ou=people,dc=test
objectClass: inetOrgPerson
uid: two
uid: names
cn: Two
sn: x
userPassword: two-pw

dn: ou=groups,dc=test
objectClass: organizationalUnit
ou: groups

dn: cn=admins,ou=groups,dc=test
objectClass: groupOfNames
cn: admins
member: uid=alice,ou=people,dc=test
member: uid=a\\2Cb (c)*\\5C,ou=people,dc=test

dn: cn=readers,ou=groups,dc=test
objectClass: groupOfNames
cn: readers
member: uid=alice,ou=people,dc=test

dn: cn=others,ou=groups,dc=test
objectClass: groupOfNames
cn: others
member: cn=service,dc=test
'''


def module(options, *command, secret=''):
    """What clav_module prints, and its log lines."""
    run = try_module('auth_ldap', options, *command, secret=secret)
    if secret and secret in run.stdout + run.stderr or run.returncode < 0:
        TAP.ok(
            False,
            'the password is not logged, and the module does not crash',
            '%r' % run,
        )
    return run.stdout.strip(), run.stderr.strip()


def check(what, options, user, password, want, log=''):
    report, lines = module(options, 'login', user, secret=password)
    TAP.ok(
        report == want and (log in lines if log else lines == ''),
        what,
        'got:  %r, %r\nwant: %r, %r' % (report, lines, want, log),
    )


def stored(user):
    return 'ok: user %s, as stored in the server' % user


# ---- Debian's slapd ----


class Slapd:
    def __init__(self):
        self.port, self.tls_port = claviger.free_port(), claviger.free_port()
        self.config = write('slapd.conf', CONFIG.format(tmp=path('')))
        subprocess.run(
            [
                'slapadd',
                '-f',
                self.config,
                '-l',
                write('entries.ldif', ENTRIES),
            ],
            check=True,
        )
        self.process = subprocess.Popen(
            [
                'slapd',
                '-d',
                '0',
                '-f',
                self.config,
                '-h',
                'ldap://127.0.0.1:%d ldaps://127.0.0.1:%d'
                % (self.port, self.tls_port),
            ],
            stderr=subprocess.DEVNULL,
        )
        if not claviger.wait_until(self.is_listening, 60, 0.05):
            sys.exit('slapd does not start')

    def is_listening(self):
        with socket.socket() as s:
            return s.connect_ex(('127.0.0.1', self.tls_port)) == 0

    def stop(self):
        self.process.terminate()
        self.process.wait()


# ---- servers that send what a test wants ----


def ber(tag, *parts):
    body = b''.join(parts)
    size = (
        bytes([len(body)])
        if len(body) < 128
        else b'\x84' + len(body).to_bytes(4, 'big')
    )
    return bytes([tag]) + size + body


def value_of(text):
    """The first value of a BER text, and what follows it."""
    n = text[1] & 127 if text[1] >= 128 else 0
    size = int.from_bytes(text[2 : 2 + n], 'big') if n else text[1]
    return text[2 + n : 2 + n + size], text[2 + n + size :]


BIND, SEARCH = 0x60, 0x63
BIND_DONE, ENTRY, SEARCH_DONE = 0x61, 0x64, 0x65


def result(tag, code=0, text=b''):
    return ber(tag, ber(10, bytes([code])), ber(4), ber(4, text))


def entry(dn, *attributes):
    return ber(ENTRY, ber(4, dn), ber(0x30, *attributes))


class Fake:
    """Responds to each request with respond(operation, its text): a list of
    messages, or bytes to be sent as they are."""

    def __init__(self, respond):
        self.respond = respond
        self.requests = []
        self.socket = socket.create_server(('127.0.0.1', 0))
        self.uri = 'ldap://127.0.0.1:%d' % self.socket.getsockname()[1]
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            connection = self.socket.accept()[0]
            try:
                while request := connection.recv(65536):
                    self.reply(connection, request)
            except (OSError, IndexError):
                pass  # the module has gone, or speaks TLS
            connection.close()

    def reply(self, connection, request):
        number, operation = value_of(value_of(request)[0])
        self.requests.append(operation[0])
        responses = self.respond(operation[0], request)
        if isinstance(responses, bytes):
            connection.sendall(responses)
            return
        for each in responses:
            connection.sendall(ber(0x30, ber(2, number), each))


def search_finds(*entries):
    """Each bind succeeds, each search gives these entries."""
    return lambda operation, _: (
        [result(BIND_DONE)]
        if operation == BIND
        else list(entries) + [result(SEARCH_DONE)]
    )


# ---- the tests ----


def test_names(plain):
    options = dict(NAMES, uri=plain)
    check(
        'a correct password logs in',
        options,
        'alice',
        'alice-pw',
        stored('alice'),
    )
    check('a wrong password is rejected', options, 'alice', 'wrong', 'refused')
    check(
        'an unknown user is rejected', options, 'nobody', 'alice-pw', 'refused'
    )
    check('an empty password is rejected', options, 'alice', '', 'refused')
    check(
        'special characters in a user name are escaped in the DN',
        options,
        'a,b (c)*\\',
        'strange-pw',
        stored('a,b (c)*\\'),
    )
    check(
        'a user name cannot add components to the DN',
        dict(options, suffix=',dc=test'),
        'alice,ou=people',
        'alice-pw',
        'refused',
    )
    check(
        'a very long name is treated as a token and left to other methods',
        options,
        'x' * 257,
        'x',
        'not mine',
    )
    TAP.equal(
        module(options, 'token', secret='abc')[0],
        'not mine',
        'a token is left to other methods',
    )


def test_search(plain):
    options = dict(USERS, uri=plain)
    check(
        'search: a correct password logs in',
        options,
        'alice',
        'alice-pw',
        stored('alice'),
    )
    check(
        'search: a wrong password is rejected',
        options,
        'alice',
        'wrong',
        'refused',
    )
    check(
        'search: an unknown user is rejected',
        options,
        'nobody',
        'alice-pw',
        'refused',
    )
    check(
        'search: a wildcard matches nobody',
        options,
        'alic*',
        'alice-pw',
        'refused',
    )
    check(
        'search: special characters are escaped',
        options,
        'a,b (c)*\\',
        'strange-pw',
        stored('a,b (c)*\\'),
    )
    check(
        'search: a name that matches two entries is rejected',
        options,
        'twin',
        'twin-pw',
        'refused',
        'several entries',
    )
    check(
        'search: searchfilter finds a user by mail address',
        dict(options, searchfilter='(|(uid=$username)(mail=$username))'),
        'alice@test',
        'alice-pw',
        stored('alice'),
    )
    check(
        'search: a malformed filter makes the login fail as unavailable',
        dict(options, searchfilter='(uid=$username'),
        'alice',
        'alice-pw',
        'unavailable',
        'Bad search filter',
    )
    check(
        'search: searchattribute selects the attribute with the user name',
        dict(options, searchattribute='mail'),
        'alice@test',
        'alice-pw',
        stored('alice@test'),
    )


def test_spellings(plain):
    either = dict(USERS, searchfilter='(|(uid=$username)(mail=$username))')
    for what, options in ('prefix', NAMES), ('search', either):
        process = Module('auth_ldap', uri=plain, **options)
        for password, want in ('alice-pw', 'ok'), ('wrong', 'refused'):
            reports = [
                process.login(name, password)
                for name in ('Alice', 'alice ', '\uff41lice')
            ]
            TAP.equal(
                {(report.result, report.user) for report in reports},
                {(want, 'alice')},
                "%s: the directory's spelling of the name is reported if the result is %s"
                % (what, want),
            )
        process.stop()
    check(
        'search: an entry with two user names is rejected',
        dict(USERS, uri=plain),
        'names',
        'two-pw',
        'refused',
        'one user name',
    )
    check(
        'an entry with two user names logs in with the one in its DN',
        dict(NAMES, uri=plain),
        'Two',
        'two-pw',
        stored('two'),
    )
    check(
        'search: an entry that also has the name of another user is rejected',
        dict(either, uri=plain),
        'thief@test',
        'thief-pw',
        'refused',
        'one user name',
    )


def test_groups(plain):
    groups = {
        'uri': plain,
        'group_basedn': 'ou=groups,dc=test',
        'binddn': 'cn=service,dc=test',
        'bindpasswd_file': write('bindpw', 'service-pw\r\n'),
    }
    options = dict(USERS, **groups)
    check(
        'the groups of a user become roles',
        options,
        'Alice',
        'alice-pw',
        'ok: user alice, roles: admins readers',
    )
    for attribute, shown in ('cn', ', label: Alice'), ('title', ''):
        check(
            'label_attribute gives a label if the entry has it: ' + attribute,
            dict(options, label_attribute=attribute),
            'Alice',
            'alice-pw',
            'ok: user alice, roles: admins readers' + shown,
        )
    check(
        'groups are also found if the DN is built from prefix and suffix',
        dict(NAMES, **groups),
        'a,b (c)*\\',
        'strange-pw',
        'ok: user a,b (c)*\\, roles: admins',
    )
    check(
        'group_filter substitutes $username',
        dict(
            options,
            group_filter='(&(cn=readers)(member=uid=$username,%s))'
            % USERS['basedn'],
        ),
        'alice',
        'alice-pw',
        'ok: user alice, roles: readers',
    )
    check(
        'a wrong password gets no roles', options, 'alice', 'wrong', 'refused'
    )
    check(
        'a wrong password of binddn makes the login fail as unavailable',
        dict(options, bindpasswd_file=write('wrong', 'wrong\n')),
        'alice',
        'alice-pw',
        'unavailable',
        'rejected binddn',
    )


def test_tls(slapd):
    plain, tls = (
        'ldap://127.0.0.1:%d' % slapd.port,
        'ldaps://127.0.0.1:%d' % slapd.tls_port,
    )
    trusted = dict(NAMES, ca_file=path('ca.pem'))
    check(
        'a login succeeds over ldaps',
        dict(trusted, uri=tls),
        'alice',
        'alice-pw',
        stored('alice'),
    )
    check(
        'a login succeeds over ldaps with starttls=on',
        dict(trusted, uri=tls, starttls='on'),
        'alice',
        'alice-pw',
        stored('alice'),
    )
    check(
        'a login succeeds with StartTLS',
        dict(trusted, uri=plain, starttls='on'),
        'alice',
        'alice-pw',
        stored('alice'),
    )
    check(
        'ldaps: a certificate from an unknown CA is rejected',
        dict(NAMES, uri=tls),
        'alice',
        'alice-pw',
        'unavailable',
        'certificate',
    )
    check(
        'StartTLS: a certificate from an unknown CA is rejected',
        dict(NAMES, uri=plain, starttls='on'),
        'alice',
        'alice-pw',
        'unavailable',
        'certificate',
    )
    os.environ['LDAPTLS_REQCERT'] = 'never'
    check(
        'LDAPTLS_REQCERT does not disable certificate verification',
        dict(NAMES, uri=tls),
        'alice',
        'alice-pw',
        'unavailable',
        'certificate',
    )
    check(
        'a certificate for another host name is rejected',
        dict(trusted, uri=tls.replace('127.0.0.1', 'localhost')),
        'alice',
        'alice-pw',
        'unavailable',
        'certificate',
    )


def test_bad_servers(good):
    def check_fake(what, respond, log, options=USERS, want='unavailable'):
        fake = Fake(respond)
        # the timeout is short only where its expiry gives the expected result
        timeout_ms = 500 if log in ('Timed out', 'bind failed') else 30000
        start = time.monotonic()
        check(
            what,
            dict(options, uri=fake.uri, timeout_ms=timeout_ms),
            'alice',
            'alice-pw',
            want,
            log,
        )
        took = time.monotonic() - start
        if claviger.LONG:
            TAP.ok(
                took < 2 * claviger.SLOW,
                'the login takes less than 2 s: ' + what,
                'took %.1f s' % took,
            )
        return fake

    slow = check_fake(
        'a login times out if the server does not respond',
        lambda *_: b'',
        'Timed out',
        NAMES,
    )
    check(
        'ldaps: a login times out if the server does not respond',
        dict(NAMES, uri=slow.uri.replace('ldap:', 'ldaps:'), timeout_ms=500),
        'alice',
        'alice-pw',
        'unavailable',
        'encrypting',
    )
    check_fake(
        'a login fails if the server stops in the middle of a message',
        lambda *_: b'\x30\x0c\x02',
        'bind failed',
        NAMES,
    )
    process = Module(
        'auth_ldap', **dict(NAMES, uri=slow.uri + '  ' + good, timeout_ms=4000)
    )
    start = time.monotonic()
    report = process.login('alice', 'alice-pw')
    TAP.equal(
        (
            report.result,
            report.user,
            report.is_stored,
            process.log.count('Timed out'),
        ),
        ('ok', 'alice', True, 1),
        'the second server is used if the first does not respond',
    )
    TAP.ok(
        time.monotonic() - start > 1.9,
        'the first of two servers gets at least half of timeout_ms',
    )
    TAP.equal(
        [
            process.login('alice', 'alice-pw').result,
            process.log.count('Timed out'),
        ],
        ['ok', 1],
        'the next login begins with the server that responded',
    )
    process.stop()
    silent = [socket.create_server(('127.0.0.1', 0)) for _ in range(2)]
    uris = [
        'ldap://127.0.0.1:%d' % each.getsockname()[1] for each in silent
    ] + [good]
    process = Module(
        'auth_ldap',
        **dict(NAMES, uri=' '.join(uris), timeout_ms=int(3000 * claviger.SLOW)),
    )
    start = time.monotonic()
    report, took = (
        process.login('alice', 'alice-pw').result,
        time.monotonic() - start,
    )
    TAP.equal(report, 'ok', 'the third server is used if two do not respond')
    if claviger.LONG:
        TAP.ok(
            took < 4 * claviger.SLOW,
            'the third server is reached within module_timeout',
            'took %.1f s' % took,
        )
    process.stop()
    check_fake(
        'a login fails on a response that is not LDAP',
        lambda *_: b'HTTP/1.1 200 OK\r\n\r\n',
        'bind failed',
        NAMES,
    )
    check_fake(
        'a login fails on a message of 1 GB',
        lambda *_: b'\x30\x84\x40\x00\x00\x00\x02\x01\x01',
        "bind failed: Can't contact",
        NAMES,
    )
    check_fake(
        'a login fails on a truncated message',
        lambda *_: ber(0x30, ber(2, b'\x01'), b'\x61\x20\x0a'),
        'bind failed: Decoding error',
        NAMES,
    )
    check_fake(
        'a password in the error text of the server is not logged',
        lambda _, request: [result(BIND_DONE, 80, request)],
        'bind failed: Other',
        NAMES,
    )
    check_fake(
        'a referral is not followed',
        lambda *_: [result(BIND_DONE, 10)],
        'Referral',
        NAMES,
    )
    check_fake(
        'a locked account is rejected',
        lambda operation, _: [
            result(BIND_DONE if operation == BIND else SEARCH_DONE, 53)
        ],
        '',
        NAMES,
        'refused',
    )
    fake = check_fake(
        'a login fails if the search returns an entry without a DN',
        search_finds(entry(b'')),
        'search failed',
    )
    TAP.ok(
        BIND not in fake.requests,
        'no password is sent for an entry without a DN',
    )
    check_fake(
        'a login times out if the search does not finish',
        lambda *_: [entry(b'uid=alice')],
        'Timed out',
    )
    check_fake(
        'a login fails if the search returns too many results',
        lambda *_: [ber(0x73, ber(4, b'ldap://x'))] * 2000,
        'Size limit',
    )

    groups = dict(NAMES, group_basedn='dc=test')

    def group(*names):
        return entry(
            b'cn=x',
            ber(
                0x30,
                ber(4, b'cn'),
                ber(0x31, *[ber(4, name) for name in names]),
            ),
        )

    def groups_are(*entries):
        user, found = search_finds(
            entry(b'uid=alice,ou=people,dc=test')
        ), search_finds(*entries)
        return lambda operation, request: (
            found if b'member' in request else user
        )(operation, request)

    check_fake(
        'a login fails if a group name contains a zero byte',
        groups_are(group(b'root\0x')),
        'search failed',
        groups,
    )
    check_fake(
        'a group name that is too long for a role is skipped',
        groups_are(group(b'x' * 1025, b'y')),
        '',
        groups,
        'ok: user alice, roles: y',
    )
    names = ['SG-Application-Platform-Team-%03d' % i for i in range(200)]
    check_fake(
        'a user with 200 groups gets all of them as roles',
        groups_are(*[group(name.encode()) for name in names]),
        '',
        groups,
        'ok: user alice, roles: ' + ' '.join(names),
    )
    check_fake(
        'a user with 1000 groups is rejected',
        groups_are(group(*[b'%d' % i for i in range(1000)])),
        'groups or more',
        groups,
        'refused',
    )


def test_settings():
    def refuses(what, log, **options):
        report, lines = module(options, 'start')
        TAP.ok(
            report == 'refused' and log in lines,
            what,
            '%r, %r' % (report, lines),
        )

    refuses(
        'the module does not start without a way to locate users',
        'to locate users',
        uri='ldaps://x',
    )
    refuses(
        'the module does not start with both basedn and prefix',
        'to locate users',
        uri='ldaps://x',
        basedn='x',
        prefix='x',
    )
    refuses(
        'the module does not start with a suffix that forms no DN',
        'use basedn',
        uri='ldaps://x',
        suffix='@example.org',
    )
    refuses(
        'the module does not start with an unencrypted remote server',
        'unencrypted',
        uri='ldaps://x ldap://127.0.0.1.test',
        basedn='x',
    )
    refuses(
        'the module does not start with an ldapi URI',
        'must begin with',
        uri='ldapi://x',
        basedn='x',
    )
    refuses(
        'the module does not start with a URI without a host',
        'host name is missing',
        uri='ldap:///',
        basedn='x',
    )
    refuses(
        'the module does not start with a host name instead of a URI',
        'not an LDAP server address',
        uri='ldap.example.org',
        basedn='x',
    )
    refuses(
        'the module does not start with a filter without $username',
        'must contain',
        uri='ldaps://x',
        basedn='x',
        searchfilter='(uid=x)',
    )
    refuses(
        'the module does not start with binddn but no password',
        'must be set together',
        uri='ldaps://x',
        basedn='x',
        binddn='x',
    )
    refuses(
        'the module does not start with timeout_ms=0',
        'timeout_ms',
        uri='ldaps://x',
        basedn='x',
        timeout_ms=0,
    )
    TAP.equal(
        module({'uri': 'ldap://x', 'basedn': 'x', 'insecure': 'on'}, 'start')[
            0
        ],
        'ok',
        'insecure=on allows an unencrypted server, which need not be up at the start',
    )


def main():
    make_certificate('ca', 'test', '-addext', 'subjectAltName=IP:127.0.0.1')
    slapd = Slapd()
    plain = 'ldap://127.0.0.1:%d' % slapd.port
    test_names(plain)
    test_search(plain)
    test_spellings(plain)
    test_groups(plain)
    test_tls(slapd)
    test_bad_servers(plain)
    test_settings()
    slapd.stop()
    check(
        'a login fails as unavailable if the server is down',
        dict(NAMES, uri=plain),
        'alice',
        'alice-pw',
        'unavailable',
        "Can't contact LDAP server",
    )
    TAP.done()


main()
