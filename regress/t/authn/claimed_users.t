#!/usr/bin/python3
# build: asan
"""Ownership of names follows the maps.  A change of the maps is announced, and
must not hand an administrator's grant to another source."""
import claviger
from claviger import wait_until, write
from claviger.auth import access, people
from claviger.auth.people import (
    Issuer,
    certificate_client,
    prefix_map,
    readable,
)
from claviger.deployment import clavfollow, migration

TAP = claviger.Tap()
A, B = Issuer('a'), Issuer('b')
TENANT = Issuer('tenant', keys_of=A)
CERT = 'hostssl all all cert\n'
TENANT_RULE = A.rule('map=a roles_claim=groups required_claims=tid=%s')
CONTESTED = 'both claim names of the form'


def rule(issuer, map_name, options='', **more):
    return issuer.rule(
        'map=%s roles_claim=groups %s' % (map_name, options), **more
    )


def reload(rules, maps):
    """(exit status, all output and log lines of a reload)"""
    position = len(SERVER.log_since(0).encode())
    status, output = claviger.try_reload(
        SERVER, hba='local root trust\n' + rules, ident=maps
    )
    return status, output, SERVER.log_since(position)


def configure(rules, maps):
    status, output, log = reload(rules, maps)
    assert status == 0, output
    return output, log


def reads(issuer, name):
    return readable(SERVER, token=issuer.token(name, 'dev'))


def by_certificate(name):
    return readable(certificate_client(SERVER, name))


def test_contested():
    ROOT.ask(
        'CREATE USER "ci:x" IN ROLE prod; CREATE USER "ci:prod:x" IN ROLE prod'
    )
    _, log = configure(
        rule(A, 'a') + rule(B, 'b') + CERT,
        prefix_map('a', 'ci:') + prefix_map('b', 'ci:prod:'),
    )
    TAP.contains(
        log,
        CONTESTED + ' ci:prod:',
        'a reload warns about overlapping prefixes',
    )
    TAP.equal(
        [
            reads(A, 'x'),
            reads(A, 'prod:x'),
            reads(B, 'x'),
            reads(A, 'prod:y'),
            reads(B, 'y'),
        ],
        ['dev prod', None, None, 'dev', 'dev'],
        'a name that both cover gets no grant, and the other names are not affected',
    )
    for other, kind in (B, 'two issuers'), (
        TENANT,
        'two issuers with the same keys',
    ):
        _, log = configure(
            rule(A, 'a') + rule(other, 'a'), prefix_map('a', 'ci:')
        )
        TAP.equal(
            [CONTESTED in log, reads(A, 'x'), reads(other, 'x')],
            [True, None, None],
            'one map for %s qualifies nothing, with a warning' % kind,
        )
    _, log = configure(
        rule(A, 'a', users='/^ci:y') + rule(A, 'a'), prefix_map('a', 'ci:')
    )
    TAP.equal(
        [CONTESTED in log, reads(A, 'x')],
        [False, 'dev prod'],
        'two rules for one issuer can share a map',
    )
    _, log = configure(
        rule(A, 'a') + rule(B, 'b'),
        prefix_map('a', 'ci:') + 'b ann ci:y\nb /^(.+)$ c\\1\n',
    )
    TAP.equal(
        [CONTESTED + ' ci:y' in log, reads(A, 'x'), reads(B, 'i:x')],
        [True, 'dev prod', None],
        'a literal line contests only its own name, and an account cannot supply the colon',
    )

    for kind, rules, is_contested in (
        ('two maps of one issuer', rule(A, 'a') + rule(A, 'b'), True),
        (
            'two tenants beside a rule for both',
            rule(A, 'a') + TENANT_RULE % 'ours' + TENANT_RULE % 'theirs',
            True,
        ),
        ('two tenants', TENANT_RULE % 'ours' + TENANT_RULE % 'theirs', True),
        (
            'two user claims',
            rule(A, 'a') + rule(A, 'a', 'user_claim=name'),
            True,
        ),
        (
            'a rule that requires more',
            TENANT_RULE % 'ours' + rule(A, 'a'),
            False,
        ),
        ('another timeout', rule(A, 'a', 'leeway=5') + rule(A, 'a'), False),
        *(
            ('two parts of one service', text % 'a' + text % 'b', True)
            for text in (
                'host all all auth_http url="https://127.0.0.1:1/?realm=%s" map=a\n',
                'host all all auth_ldap uri=ldaps://127.0.0.1:1 basedn="ou=%s" map=a\n',
            )
        ),
    ):
        two_maps = 'map=b' in rules
        _, log = configure(
            rules, prefix_map('a', 'ci:') + prefix_map('b', 'ci:') * two_maps
        )
        TAP.equal(
            [
                CONTESTED in log,
                ROOT.value(
                    "SELECT is_qualified FROM users WHERE name = 'ci:x'"
                ),
            ],
            [is_contested, 'f' if is_contested else 't'],
            'a name is %scontested by %s' % ('not ' * (not is_contested), kind),
        )

    directory = people.directory_rule('dir', **{'x': None, 'g-ci': None})
    maps = 'dir /^g-(.+)$ \\1:x\ndir /^(.+)$ ci:\\1\n'
    configure(directory, maps + prefix_map('unused', 'ci:'))
    token = SERVER.login('g-ci', 'pw')
    before = readable(SERVER, token=token)
    configure(directory, maps)
    TAP.equal(
        [
            before,
            readable(SERVER, token=token),
            readable(SERVER, token=SERVER.login('x', 'pw')),
        ],
        ['prod', None, 'prod'],
        'a login through a line without a claim ends when the name becomes qualified',
    )

    directory = people.directory_rule('ad', x='dev')
    configure(directory, prefix_map('ad', 'ci:'))
    token = SERVER.login('x', 'pw')
    before = readable(SERVER, token=token)
    configure(
        rule(A, 'a') + directory,
        prefix_map('ad', 'ci:') + prefix_map('a', 'ci:'),
    )
    TAP.equal(
        [before, readable(SERVER, token=token)],
        ['dev prod', None],
        "a login's token loses the grants when its name becomes contested",
    )

    directory = people.directory_rule('dir', **{'g-ci': None})
    maps = 'dir /^g-(.+)$ \\1:x\n'
    configure(directory, maps)
    token = SERVER.login('g-ci', 'pw')
    before = readable(SERVER, token=token)
    configure(directory + rule(A, 'a'), maps + prefix_map('a', 'ci:'))
    TAP.equal(
        [before, readable(SERVER, token=token)],
        ['prod', None],
        "a login ends when another source's map claims its name",
    )
    ROOT.ask('DROP USER "ci:x", "ci:prod:x"')


def test_certificates():
    name = 'system:kube-apiserver'
    ROOT.ask('CREATE USER "%s" IN ROLE prod' % name)
    configure(CERT, '')
    client = certificate_client(SERVER, name)
    assert readable(client) == 'prod'
    output, _ = configure(rule(A, 'a') + CERT, prefix_map('a', 'system:'))
    TAP.contains(
        output,
        'warning: the maps change who can log in as these stored users: "%s" (map a)'
        % name,
        'clav_ctl reload names a certificate user whom a new map claims',
    )
    TAP.ok(
        wait_until(lambda: readable(client) is None),
        'the open connection loses that user',
    )
    TAP.equal(
        configure(rule(A, 'a') + CERT + '\n', prefix_map('a', 'system:'))[
            0
        ].strip(),
        'settings reloaded',
        'a reload that changes no claim does not warn',
    )
    SERVER.restart()
    TAP.ok(
        wait_until(
            lambda: 'only the source of a map can log in as these stored users: "%s" (map a)'
            % name
            in SERVER.log_since(SERVER.log_start)
        ),
        'a start lists that user',
    )
    output, _ = configure(CERT, '')
    TAP.equal(
        ['(no longer qualified)' in output, by_certificate(name)],
        [True, 'prod'],
        'deleting the map frees the name, with a warning',
    )
    configure(
        'hostssl all all cert map=k8s\n' + A.rule('stored_user=on'),
        'k8s /^k-(.*)$ system:\\1\nk8s /^(.*)$ \\1\n',
    )
    TAP.equal(
        [
            by_certificate('k-kube-apiserver'),
            by_certificate(name),
            reads(A, name),
        ],
        ['prod', None, None],
        'a map for certificates owns its names too, through the line with the prefix',
    )


def test_dormant_grants():
    rules, maps = rule(A, 'sso') + CERT, prefix_map('sso')
    configure(rules, maps)
    ROOT.ask('CREATE USER "sso:bob"; CREATE USER "team:admin"')
    for role in 'root', 'clav_snapshot':
        ROOT.ask('GRANT %s TO "sso:bob", "team:admin"' % role)
        for change, user, files in (
            (
                'giving the map to another issuer',
                'sso:bob',
                (rule(B, 'sso') + CERT, maps),
            ),
            (
                'giving it to another tenant',
                'sso:bob',
                (rule(TENANT, 'sso') + CERT, maps),
            ),
            (
                'giving it to a rule for a group',
                'sso:bob',
                (rule(B, 'sso', users='+dev') + CERT, maps),
            ),
            (
                'giving it to a rule that admits nobody yet',
                'sso:bob',
                (rule(B, 'sso', users='nobody') + CERT, maps),
            ),
            (
                'taking names from another claim',
                'sso:bob',
                (rule(A, 'sso', 'user_claim=name') + CERT, maps),
            ),
            ('freeing the name for certificates', 'sso:bob', (CERT, '')),
            (
                'changing the prefix',
                'sso:bob',
                (rules, prefix_map('sso', 'new:')),
            ),
            ('contesting the name', 'sso:bob', (rule(B, 'sso') + rules, maps)),
            (
                "claiming a certificate user's name",
                'team:admin',
                (rule(B, 'team') + rules, maps + prefix_map('team')),
            ),
            (
                'claiming it with a literal line',
                'team:admin',
                (rules, maps + 'sso eve team:admin\n'),
            ),
        ):
            status, output, _ = reload(*files)
            TAP.equal(
                [
                    status,
                    'run REVOKE %s FROM "%s" first' % (role, user) in output,
                ],
                [1, True],
                'a reload is refused for %s while %s has %s'
                % (change, user, role),
            )
        TAP.equal(
            [reads(B, 'bob'), by_certificate('sso:bob')],
            [None, None],
            'the old rules remain in force',
        )
        ROOT.ask('REVOKE %s FROM "sso:bob", "team:admin"' % role)
    TAP.equal(
        reload(rule(B, 'sso') + CERT, maps)[0],
        0,
        'the reload succeeds after the revocation',
    )

    configure(rule(A, 'a'), prefix_map('a', 'sso:'))
    ROOT.ask('GRANT root TO "sso:bob"')
    TAP.equal(
        [
            reload(rules, prefix_map('a', 'sso:'))[0]
            for rules in (
                TENANT_RULE % 'ours',
                TENANT_RULE % 'theirs',
                rule(A, 'a'),
            )
        ],
        [0, 1, 1],
        'a required claim can be added, but neither changed nor removed',
    )
    ROOT.ask('REVOKE root FROM "sso:bob"')

    configure(rule(A, 'sso'), maps)
    ROOT.ask('GRANT root TO "sso:bob"')
    TAP.equal(
        [
            reload(rule(A, 'sso') + more, maps + prefix_map('unused', 'sso:'))[
                0
            ]
            for more in ('', CERT)
        ],
        [0, 1],
        "a contested administrator's name cannot be opened by a second reload",
    )
    ROOT.ask('REVOKE root FROM "sso:bob"')

    for way, files in (
        ('deleting its rule', (CERT, maps)),
        (
            'narrowing its USER column',
            (rule(A, 'sso', users='nobody') + CERT, maps),
        ),
        (
            'deleting the map, if no rule can yield the name',
            ('host /^sso: all reject\n' + CERT, ''),
        ),
    ):
        configure(rules, maps)
        ROOT.ask('GRANT root TO "sso:bob"')
        watch = access.open_watch(SERVER, A.token('bob'), '/prod/k')
        TAP.equal(
            [
                reload(*files)[0],
                bool(access.told(watch)),
                reads(A, 'bob'),
                by_certificate('sso:bob'),
            ],
            [0, True, None, None],
            'an issuer can be shut out at once by ' + way,
        )
        TAP.equal(
            reload(rules, maps)[0],
            0 if 'USER' in way else 1,
            'it needs a revocation to come back only if it has lost its names: '
            + way,
        )
        ROOT.ask('REVOKE root FROM "sso:bob"')

    configure(rule(A, 'sso') + rule(B, 'sso') + CERT, maps)
    ROOT.ask('GRANT root TO "sso:bob"')
    TAP.equal(
        [
            reload(rule(B, 'sso') + CERT, maps)[0],
            reload(
                rule(A, 'sso', users='nobody') + rule(B, 'sso') + CERT, maps
            )[0],
            reads(A, 'ann'),
            reads(B, 'ann'),
            reads(B, 'bob'),
        ],
        [1, 0, None, 'dev', None],
        'an issuer that shares its map can be shut out without handing the names to the other',
    )
    ROOT.ask('DROP USER "sso:bob", "team:admin"')


def test_map_without_roles():
    configure(rule(A, 'a'), 'a /^(.+)$ bare:\\1\n')
    ROOT.ask('CREATE USER "bare:kim" IN ROLE prod')
    assert reads(A, 'kim') == 'prod'
    assert wait_until(
        lambda: ROOT.value(
            'SELECT max(last_seen) FROM users WHERE name = \'bare:kim\''
        )
    )
    ROOT.ask('CREATE USER "bare:unseen"')
    for name in 'bare:kim', 'bare:unseen':
        ROOT.ask('ALTER USER "%s" NOLOGIN' % name)
        TAP.equal(
            ROOT.error('DROP USER "%s"' % name),
            '55000',
            'the disabled %s cannot be dropped, although the map gives no roles'
            % name,
        )
    TAP.contains(
        configure(rule(A, 'a'), 'a /^(.+)$ new:\\1\n')[0],
        '"bare:kim" (no longer qualified, disabled under this name only)',
        'a new prefix leads to a warning about the disabled people',
    )


def test_import():
    def lists_user(server):
        return wait_until(
            lambda: 'can log in as these stored users: "system:proxy" (map a)'
            in server.log_since(0)
        )

    args = [
        '--hba-file='
        + write('import.hba', 'host root all password\n' + rule(A, 'a')),
        '--ident-file=' + write('import.ident', prefix_map('a', 'system:')),
    ]
    pair = clavfollow.Pair(args=args)
    etcd = pair.old[0]
    etcd.call(
        'Auth/UserAdd', name='system:proxy', options=dict(no_password=True)
    )
    accept = pair.switch('--dry-run').accept()
    assert pair.switch('--dry-run', *accept).wait(300 * claviger.SLOW) == 0
    TAP.ok(
        lists_user(pair.new[0]), 'clav_follow leads to a list of claimed users'
    )
    pair.new.stop()
    migration.stop_etcd(etcd)
    server = claviger.Server(args)
    server.data = etcd.data
    TAP.ok(lists_user(server.start()), "so does the import of etcd's directory")


SERVER = claviger.Cluster(1, console=True, **people.tls_options()).start()[0]
SERVER.cluster.enable_auth()
SERVER.console().ask(people.ROLES)
configure('', '')
ROOT = SERVER.console()
test_contested()
test_dormant_grants()
test_map_without_roles()
test_certificates()
test_import()
TAP.done()
