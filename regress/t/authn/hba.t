#!/usr/bin/python3
# check-long: run LONG=1
"""claviger_hba.conf: which user may connect from where, and by which
authentication method."""
import http.client
import os
import pwd
import signal
import subprocess
import urllib.error
import urllib.request

import claviger
from claviger import Stream, text_of, token_of, wait_until
from claviger.auth import access

TAP = claviger.Tap()
FAILED = 'etcdserver: authentication failed, invalid user ID or password'
INVALID = 'etcdserver: invalid auth token'
NO_USER = 'etcdserver: user name is empty'
# the point ignores the error, and only reports that a backend has passed
SENT = ('mailbox-sent', 'error:1')
FIRST_HASH = ('hash-taken', 'stop')
POINTS = claviger.Points([SENT, FIRST_HASH])


def set_rules(server, text, maps=None):
    """Write the files and reload.  Returns what clav_ctl says, None after a
    success."""
    status, output = claviger.try_reload(server, hba=text, ident=maps)
    return None if status == 0 else output


def test_passwords_and_tokens(server):
    token = token_of(server, 'alice', 'alice')
    client = claviger.Client(server, token=token)
    watch = Stream(client)
    TAP.ok(
        watch.create(key=b'a').created,
        'a watch is created before any HBA rules exist',
    )

    TAP.equal(
        set_rules(
            server, 'host root all password\nhost all 10.0.0.0/8 password\n'
        ),
        None,
        'the server reloads rules that admit only root from this address',
    )
    TAP.ok(
        watch.ended(1 if claviger.LONG else 20),
        'a watch is terminated when no rule matches its user any more',
    )
    TAP.equal(
        text_of(lambda: client.put(b'a', b'x')),
        INVALID,
        'an existing token is rejected when no rule matches its user',
    )
    TAP.equal(
        text_of(lambda: token_of(server, 'alice', 'alice')),
        FAILED,
        'a login fails when no rule matches its user',
    )
    TAP.equal(
        text_of(lambda: token_of(server, 'root', 'root')),
        None,
        'a login succeeds when a password rule matches its user',
    )

    TAP.equal(
        set_rules(server, 'host +reader all token\nhost all all password\n'),
        None,
        'the server reloads a rule with the method token',
    )
    TAP.equal(
        text_of(lambda: token_of(server, 'alice', 'alice')),
        None,
        'a rule for a role does not apply to a user without that role',
    )
    set_rules(server, 'host +r all token\nhost all all password\n')
    TAP.equal(
        text_of(lambda: token_of(server, 'alice', 'alice')),
        FAILED,
        'the method token rejects a login with a password',
    )
    TAP.equal(
        text_of(lambda: claviger.Client(server, token=token).put(b'a', b'x')),
        None,
        'the method token accepts an existing token',
    )

    set_rules(server, 'host alice all trust\nhost root all password\n')
    TAP.equal(
        text_of(lambda: token_of(server, 'alice', 'anything')),
        None,
        'the method trust accepts any password',
    )
    plain = claviger.Client(server)
    TAP.equal(
        text_of(lambda: plain.put(b'a', b'x')),
        None,
        'a trust rule for one user gives that user to a client without a token',
    )
    TAP.equal(
        text_of(lambda: token_of(server, 'nobody', 'x')),
        FAILED,
        'the login of an unknown user fails when no rule matches',
    )
    set_rules(server, 'host alice,bob all trust\nhost root all password\n')
    TAP.equal(
        text_of(lambda: claviger.Client(server).put(b'a', b'x')),
        NO_USER,
        'a trust rule for two users gives no user to a client without a token',
    )


def test_refused_before(server):
    """The watch of a client also ends if its token was refused in a request
    before."""
    rules = (
        'host root all password\nhost +late all reject\nhost all all password\n'
    )
    set_rules(server, rules)
    root = claviger.Client(server, token=token_of(server, 'root', 'root'))
    alice = claviger.Client(server, token=token_of(server, 'alice', 'alice'))
    watch = Stream(alice)
    watch.create(key=b'a')
    root.call('Auth/RoleAdd', name='late')
    root.call('Auth/UserGrantRole', user='alice', role='late')
    TAP.ok(
        wait_until(lambda: text_of(lambda: alice.range(b'a')) == INVALID),
        'a token is rejected once its user gets a role that a rule rejects',
    )
    TAP.ok(
        watch.ended(),
        'a watch is terminated once its user gets a role that a rule rejects',
    )
    root.call('Auth/RoleDelete', role='late')


def test_peer():
    """The user of the operating system, behind a Unix socket."""
    server = claviger.Server(args=claviger.CHEAP_LOGINS)
    path = os.path.join(server.dir, 'socket')
    server.url += ',unix://' + path
    server.start()
    access.set_up_auth(server)
    me = pwd.getpwuid(os.getuid()).pw_name
    set_rules(
        server,
        'local alice peer map=os\nhost all all reject\n',
        'os %s alice\n' % me,
    )
    server.endpoint = 'unix:' + path
    TAP.equal(
        [
            text_of(lambda: claviger.Client(server).put(key, b'x'))
            for key in (b'a', b'z')
        ],
        [None, 'etcdserver: permission denied'],
        'the method peer maps the operating system user to a stored user',
    )
    set_rules(server, 'local alice peer\nhost all all reject\n')
    TAP.equal(
        text_of(lambda: claviger.Client(server).put(b'a', b'x')),
        NO_USER,
        'the method peer without a map rejects a different user name',
    )
    server.kill9()


def test_certificates():
    directory = claviger.path('certificates')
    os.mkdir(directory)
    claviger.make_certificates(
        directory,
        'root',
        'alice.smith',
        'machine|san|URI:spiffe://prod/alice',
        r'liar|cn|URI:spiffe:\/\/prod\/alice',
        *(
            'long%d|san|URI:spiffe://prod/%s' % (n, 'a' * n)
            for n in (1024, 1025)
        ),
    )
    file = lambda name: os.path.join(directory, name)
    server = claviger.Server(
        scheme='https',
        args=claviger.CHEAP_LOGINS
        + [
            '--cert-file',
            file('server.crt'),
            '--key-file',
            file('server.key'),
            '--trusted-ca-file',
            file('ca.crt'),
        ],
    ).start()
    client = lambda name: claviger.Client(
        server, file('ca.crt'), file(name + '.crt'), file(name + '.key')
    )
    root = client('root')
    for name in ('root', 'alice'):
        root.call('Auth/UserAdd', name=name, password=name)
    root.call('Auth/RoleAdd', name='root')
    root.call('Auth/UserGrantRole', user='root', role='root')
    root.call('Auth/RoleAdd', name='r')
    root.call(
        'Auth/RoleGrantPermission',
        name='r',
        perm=claviger.authpb.Permission(permType=2, key=b'a', range_end=b'b'),
    )
    root.call('Auth/UserGrantRole', user='alice', role='r')
    root.call('Auth/AuthEnable')
    set_rules(
        server,
        'hostssl root all password\nhostssl all all cert map=people\n',
        'people alice.smith alice\npeople URI:/^spiffe://prod/(.*)$ \\1\npeople root root\n',
    )
    write = lambda name: text_of(lambda: client(name).put(b'a', b'x'))
    TAP.equal(
        [write('alice.smith'), write('machine')],
        [None, None],
        'the method cert maps both a CN and a URI SAN to a user',
    )
    TAP.equal(
        write('liar'),
        NO_USER,
        'a CN that looks like a URI does not match a map entry for URIs',
    )
    TAP.equal(
        [write('long1024'), write('long1025')],
        ['etcdserver: permission denied', NO_USER],
        'a mapped name longer than 1024 bytes gives no user',
    )
    TAP.equal(
        write('root'),
        NO_USER,
        "a certificate gives no user if that user's rule requires a password",
    )
    for pattern, want in (('^x', None), (r'^(.|..)+\s', NO_USER)):
        set_rules(
            server,
            'hostssl guest all cert map=people\nhostssl alice all trust\n',
            'people URI:/%s guest\n' % pattern,
        )
        TAP.equal(
            write('long1024'),
            want,
            "the next rule applies only if the map's regular expression stayed within its limit: "
            + pattern,
        )
    server.kill9()


def test_listener_for_both():
    """One port for TLS and plain connections: the rule fits what the client
    does."""
    directory = claviger.path('both')
    os.mkdir(directory)
    ca = claviger.make_certificates(directory)
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS
        + [
            '--cert-file',
            os.path.join(directory, 'server.crt'),
            '--key-file',
            os.path.join(directory, 'server.key'),
        ]
    )
    server.url += ',' + server.url.replace('http:', 'https:')
    server.start()
    access.set_up_auth(server)
    log_in = lambda: [
        text_of(lambda: token_of(server, 'alice', 'alice', **tls))
        for tls in ({}, {'ca': ca})
    ]
    for rules, want in (
        ('hostnossl all all reject\nhost all all password\n', [FAILED, None]),
        ('hostssl all all reject\nhost all all password\n', [None, FAILED]),
        ('hostssl all all password\n', [FAILED, None]),
    ):
        set_rules(server, rules)
        TAP.equal(
            log_in(),
            want,
            'on a port for both plain text and TLS, logins follow the rule: '
            + rules.split('\n')[0],
        )
    server.kill9()


def test_root_locked_out(server):
    def warns(rules):
        position = os.path.getsize(server.log)
        return set_rules(
            server, rules.replace('; ', '\n')
        ) or 'no rule allows the user root to log in' in server.log_since(
            position
        )

    for rules in (
        'host alice all password',
        'host root all token',
        'host +root all reject; host all all password',
        'host root 10.0.0.0/8 reject; host all 10.1.0.0/16 password',
        'host root 0.0.0.0/0 reject; host root ::/0 reject; host all all password',
    ):
        TAP.equal(
            warns(rules),
            True,
            'a reload warns that root is locked out by: ' + rules,
        )
    TAP.ok(
        text_of(lambda: token_of(server, 'root', 'root')),
        'root cannot log in under rules that lock it out',
    )
    TAP.like(
        claviger.try_reload(server)[1],
        'settings reloaded\nwarning: .* no rule allows the user root to log in$',
        'clav_ctl reload prints the warning that root is locked out',
    )
    for rules in (
        'local root peer; host root all reject',
        'host +root all password',
        'console /^r local peer',
        'hostnossl root all reject; host all all password',
        'host root 10.0.0.0/16 reject; host all 10.0.0.0/8 password',
        'host root ::/0 reject; host all all password',
    ):
        TAP.equal(
            warns(rules),
            False,
            'a reload does not warn that root is locked out by: ' + rules,
        )
    TAP.equal(
        text_of(lambda: token_of(server, 'root', 'root')),
        None,
        'root can log in again after the rules are corrected',
    )


def test_mistakes(server):
    said = set_rules(
        server, 'host all all password\nhost all all nosuchmodule\n'
    )
    TAP.ok(
        said
        and 'claviger_hba.conf line 2 column 14: module nosuchmodule' in said,
        'clav_ctl reload reports the line and column of an invalid rule',
        str(said),
    )
    TAP.equal(
        text_of(lambda: token_of(server, 'alice', 'anything')),
        None,
        'the old rules stay in force after a failed reload',
    )
    said = set_rules(server, 'host all all auth_delay\n')
    TAP.ok(
        said and 'not an authentication method' in said,
        'a rule that names a module without authentication is rejected',
        str(said),
    )
    for modules, why in (
        ('password_policy, auth_delay', 'semicolon'),
        ('example password_file=/etc/hostname', 'list it in claviger_hba.conf'),
    ):
        with open(os.path.join(server.data, 'claviger.conf'), 'w') as file:
            file.write('modules = "%s";\n' % modules)
        said = set_rules(server, 'host all all password\n')
        TAP.ok(
            said and why in said,
            'a reload rejects modules = "%s" with a hint' % modules,
            str(said),
        )
    settings = os.path.join(server.data, 'claviger.conf')
    with open(settings, 'w') as file:
        file.write('argon2_memory = 64;\nenable_grpc_gateway = false;\n')
    position = os.path.getsize(server.log)
    set_rules(server, 'host all all password\nhost all all nosuchmodule\n')
    request = urllib.request.Request(
        server.url + '/v3/maintenance/status',
        b'{}',
        {'Content-Type': 'application/json'},
    )
    try:
        status = urllib.request.urlopen(
            request, timeout=60 * claviger.SLOW
        ).status
    except urllib.error.HTTPError as error:
        status = error.code
    TAP.ok(
        status != 404 and 'changed' not in server.log_since(position),
        'a reload with invalid rules does not apply changed settings',
        '%s %s' % (status, server.log_since(position)),
    )
    os.unlink(settings)
    server.stop()
    log = os.path.getsize(server.log)
    try:
        server.start()
        started = True
    except RuntimeError:
        started = False
    TAP.ok(
        not started
        and 'line 2 column 14: module nosuchmodule' in server.log_since(log),
        'the server refuses to start with invalid rules',
    )
    with open(os.path.join(server.data, 'claviger_hba.conf'), 'w') as file:
        file.write('host all all password\n')
    server.start()


def check(directory, *operands):
    run = subprocess.run(
        [claviger.program('clav_ctl'), 'hba-check', '-D', directory, *operands],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    return run.stdout


def test_hba_check():
    directory = claviger.path('rules')
    os.mkdir(directory)
    TAP.ok(
        'as with etcd' in check(directory, 'alice', '10.1.2.3'),
        "hba-check reports etcd's behavior when there is no rules file",
    )
    with open(os.path.join(directory, 'claviger_hba.conf'), 'w') as file:
        file.write(
            'hostssl +staff 10.0.0.0/8 password\nhost all all example x=y\nhost all all reject\nlocal all peer\n'
        )
    TAP.equal(
        check(directory, 'alice', '10.1.2.3', 'staff').split('\n')[0],
        'With TLS:    claviger_hba.conf line 1: hostssl +staff 10.0.0.0/8 password',
        'hba-check shows the deciding line',
    )
    text = check(directory, 'alice', '10.1.2.3')
    TAP.ok(
        'With TLS:    claviger_hba.conf line 2: ' in text
        and '\nclaviger_hba.conf line 3: ' in text,
        "hba-check also shows the rule that follows a module's rule",
        text,
    )
    TAP.ok(
        'line 4: local all peer' in check(directory, 'alice', 'local'),
        'hba-check finds the rule for a Unix socket',
    )
    with open(os.path.join(directory, 'claviger_hba.conf'), 'w') as file:
        file.write('\nhost all 10.0.0.0/33 password\n')
    TAP.ok(
        'claviger_hba.conf line 2 column 19: '
        in check(directory, 'alice', '10.1.2.3'),
        'hba-check reports a syntax error with its line and column',
    )


def test_search_at_limit(server):
    """The first rule may be meant for the user of the second, so the third must
    not decide."""
    rules = (
        'host /^(a|aa)+$ all reject\nhost %s all trust\nhost root all trust\n'
    )
    set_rules(server, rules % 'aa')
    TAP.equal(
        text_of(lambda: claviger.Client(server).put(b'a', b'x')),
        None,
        'a trust rule for a rejected user is skipped in favor of a later one',
    )
    set_rules(server, rules % ('a' * 60 + '!'))
    TAP.equal(
        text_of(lambda: claviger.Client(server).put(b'a', b'x')),
        NO_USER,
        'no later trust rule applies if a regular expression reaches its limit',
    )


def test_costly_names(server):
    """Each of these logins takes many searches.  The authenticator checks a
    writer's token between them.  The rules reject that token, so that the
    authenticator's own log lines show the order."""

    def queue(connections, *request):
        """Send the requests while the authenticator is stopped, and resume it
        when they are in its mailboxes."""
        assert wait_until(lambda: claviger.is_stopped(authenticator))
        triggers = [
            POINTS.arm(*SENT, claviger.backend_of(server, connection.sock))
            for connection in connections
        ]
        for connection in connections:
            connection.request('POST', *request)
        assert wait_until(lambda: not any(map(os.path.exists, triggers)))
        os.kill(authenticator, signal.SIGCONT)

    set_rules(server, 'host all all password\n')
    token = token_of(server, 'alice', 'alice')
    set_rules(
        server,
        'host root all password\n' + 'host /[a-z]*[0-9] all password\n' * 200,
    )
    writer, *flood = [
        http.client.HTTPConnection('127.0.0.1', server.port) for _ in range(41)
    ]
    for connection in writer, *flood:
        connection.request('GET', '/version')
        connection.getresponse().read()
    authenticator, position = claviger.auxiliary(
        server, 'authentica'
    ), os.path.getsize(server.log)
    os.kill(authenticator, signal.SIGSTOP)
    POINTS.arm(*FIRST_HASH)
    queue(
        flood,
        '/v3/auth/authenticate',
        '{"name": "%s", "password": "x"}' % ('a' * 600),
    )
    queue([writer], '/v3/kv/put', '{"key": "YQ=="}', {'Authorization': token})
    TAP.like(
        lambda: server.log_since(position),
        r'(?s)login from .*token from .*login from ',
        "the check of a writer's token does not wait for a queue of logins with expensive rule searches",
    )
    writer.close()
    TAP.equal(
        {connection.getresponse().status for connection in flood},
        {400},
        'each login in a flood of expensive names gets an error response',
    )
    for connection in flood:
        connection.close()


def main():
    server = claviger.Server(
        args=claviger.CHEAP_LOGINS, env=POINTS.env()
    ).start()
    access.set_up_auth(server)
    test_root_locked_out(server)
    test_passwords_and_tokens(server)
    test_mistakes(server)
    test_refused_before(server)
    test_search_at_limit(server)
    test_costly_names(server)
    test_hba_check()
    test_peer()
    test_certificates()
    test_listener_for_both()
    TAP.equal(server.stop(), 0, 'the server stops cleanly')
    TAP.done()


main()
