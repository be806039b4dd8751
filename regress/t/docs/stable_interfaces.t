#!/usr/bin/python3
# check-long: only
# check-long: no asan
"""This build keeps the promises of "What stays stable" in
administration/upgrade.md, as compared with the real previous release.

Each area is a function that observes one release and returns {item: value}.
This build must have each item of the previous release with the same value, and
may add others.  The inputs come from the previous release's manual, READMEs and
tests.  Arguments select areas by name, and --show prints what they observe.

earlier_releases.t covers the data files, release_upgrade.t the members, and
chart_templates.t the Kubernetes objects.
"""
import ast
import functools
import hashlib
import json
import os
import pathlib
import re
import shutil
import sys
import tempfile
import textwrap
import time
import urllib.request

import grpc
import yaml

import claviger
from claviger import ROOT_PASSWORD, write
from claviger.auth import certs, jwts, webservice
from claviger.client import console, grafana, rpc
from claviger.deployment import monitoring
from claviger.server import promcheck, releases
from claviger.storage import archives, encryption

TAP = claviger.Tap()
# The differences that this release announces: the area, a pattern for the
# items, and words from "When you upgrade" in CHANGELOG.  Empty this list when
# the previous release changes.
ANNOUNCED = [
    (
        'paths',
        r'doc/claviger/(?!install|monitoring|runbooks)([\w-]+\.md|design/|reference/)',
        'most of its chapters have moved',
    ),
    ('scripts', 'SELECT key FORM keys', 'may get a different SQLSTATE'),
    (
        'queries',
        r'-> (amhandler|typ(analyze|input|output|mod(in|out)|receive|send|subscript))$',
        'columns that name a function',
    ),
    (
        'queries',
        r'(?s)NULL::pg_catalog.text.*UNION.*-> (rel|pro)name$',
        'computed columns have other types',
    ),
    ('queries', r"timestamp '.*-> date_trunc$", 'types of their own'),
    ('words', 'DECLARE current_schema', 'as the name of a cursor'),
]
ABSENT = '(absent)'


class Release:
    """A source tree and its programs.  The servers run on a data directory that
    `creator` has initialized, and so have its data format."""

    def __init__(self, name, top, bindir, creator=None):
        self.name, self.top = name, pathlib.Path(top)
        self.bindir, self.creator = pathlib.Path(bindir), creator
        self.modules = self.bindir.parent / 'lib' / 'claviger'

    def texts(self, *patterns):
        paths = sorted(p for each in patterns for p in self.top.glob(each))
        assert paths, '%s has no %s' % (self.name, patterns)
        return {str(p.relative_to(self.top)): p.read_text() for p in paths}

    def text(self, pattern):
        return ''.join(self.texts(pattern).values())

    def tool(self, name, *arguments, **more):
        return claviger.run(self.bindir / name, *arguments, **more)

    def start(self, *args, **options):
        """The only member of a new cluster."""
        program = str(self.bindir / 'claviger')
        member = claviger.Cluster(
            1, args, program=program, console=True, **options
        )[0]
        if self.creator:
            status, output = self.creator.tool(
                'claviger', *member.command()[1:], '--init-only'
            )
            assert status == 0, output
        return member.cluster.start()[0]

    def with_modules(self, name, modules):
        """A copy whose server finds its modules in another directory."""
        prefix = pathlib.Path(tempfile.mkdtemp())
        shutil.copytree(self.bindir, prefix / 'bin')
        shutil.copytree(modules, prefix / 'lib' / 'claviger')
        return Release(name, self.top, prefix / 'bin')


OLD = Release(
    releases.PREVIOUS_RELEASE,
    releases.previous_tree(),
    releases.previous_bindir(),
)
NEW = Release('this build', claviger.TOP, claviger.BINDIR)
UNFINALIZED = Release(
    'this build in the old format', claviger.TOP, claviger.BINDIR, OLD
)
MANUAL = OLD.texts('README', 'doc/**/*.md', 'doc/man/*', 'contrib/**/README')


def make(directory, *words):
    """The variables of an enclosing make must not select another flavour."""
    env = {'PATH': os.environ['PATH']}
    return claviger.run('make', '-s', '-C', directory, *words, env=env)


def leaves(value, path):
    """(path, value) for each member of decoded JSON or YAML, at any depth.  The
    elements of a list have the same path."""
    if isinstance(value, dict):
        for name, member in value.items():
            yield from leaves(member, '%s.%s' % (path, name))
    elif isinstance(value, list):
        for element in value:
            yield from leaves(element, path + '[]')
    else:
        yield path, value


def fields(value, name):
    """An item for the name and type of each member of decoded JSON."""
    return {
        '%s: %s' % (path, type(leaf).__name__.replace('float', 'int')): True
        for path, leaf in leaves(value, name)
    }


def json_lines(text):
    return [json.loads(line) for line in re.findall(r'(?m)^\{.*', text)]


@functools.cache
def strings_of_tests():
    """The string constants in the tests of the previous release."""
    return sorted(
        {
            node.value
            for text in OLD.texts('regress/**/*.t', 'contrib/**/*.t').values()
            for node in ast.walk(ast.parse(text))
            if isinstance(node, ast.Constant) and isinstance(node.value, str)
        }
    )


# ---- the lists of the source ----


def rows(release, header):
    """(macro, columns) for each row of a list header."""
    for macro, row in re.findall(
        r'(?ms)^([A-Z_]+)\((.*?)\)$', release.text('src/include/**/' + header)
    ):
        yield macro, re.findall(r'(?:"(?:\\.|[^"])*"|[^",\s])[^,]*', row)


def settings(release):
    """Each kind, default, range, unit and time of effect, and etcd's flags."""
    return {
        columns[0]: (macro, columns[1 : None if 'ALIAS' in macro else -1])
        for macro, columns in rows(release, 'guclist.h')
        if macro != 'GUC_GROUP'
    }


def errors(release):
    """Each gRPC code, HTTP status and SQLSTATE, and etcd's texts."""
    return {
        columns[0]: columns[1:4]
        + [columns[-1]] * ('claviger:' not in columns[-1])
        for _, columns in rows(release, 'errlist.h')
    }


def names(release):
    """Of calls, processes, states, packages, alerts and the chart's values."""
    seen = {}
    for header, first, last in (
        ('rpclist.h', 1, 4),
        ('auxlist.h', 1, 2),
        ('conditionlist.h', 2, 3),
    ):
        for macro, columns in rows(release, header):
            seen[' '.join([macro] + columns[first:last])] = True
    for line in re.findall('Package: .*', release.text('debian/control')):
        seen[line] = True
    for group in yaml.safe_load(release.text('doc/monitoring/alerts.yml'))[
        'groups'
    ]:
        for rule in group['rules']:
            name = rule.get('alert') or rule['record']
            seen['rule ' + name] = rule.get('labels')
    values = yaml.safe_load(release.text('contrib/helm/claviger/values.yaml'))
    for name, value in values.items():
        seen['values.' + name] = True
        seen |= {'%s = %r' % leaf: True for leaf in leaves(value, name)}
    return seen


# ---- HBA rules, maps and the options of modules ----

RULE = r'(?m)^ *((?:local|host(?:no)?(?:ssl)?|console) +\S+ +(?:\\\n|[^\n])*)'


@functools.cache
def example_files():
    """A directory with the files that the examples name."""
    authority = certs.Authority(claviger.path('etc'))
    directory = pathlib.Path(authority.ca).parent
    for name in re.findall(
        r'/etc/claviger/([\w.-]+)', ' '.join(MANUAL.values())
    ):
        if name.endswith('.crt') and name != 'ca.crt':
            shutil.copy(authority.ca, directory / name)
        elif name.endswith('jwks'):
            write(str(directory / name), json.dumps({'keys': [KEY.jwk]}))
        elif not (directory / name).exists():
            is_secret = re.search('password|guests|token$|secret|leaked', name)
            write(str(directory / name), 'secret\n' if is_secret else '')
    denials = re.findall(
        r'(?m)^ +(deny \w+ .*\n)', MANUAL['contrib/abac/README']
    )
    write(str(directory / 'rules'), ''.join(denials))
    write(str(directory / 'token'), 'secret\n')
    return str(directory)


def examples():
    """(file, text) for each rule, map and list of modules."""
    found = set()
    for text in *MANUAL.values(), *strings_of_tests():
        found |= {('hba', rule) for rule in re.findall(RULE, text)}
        found |= {
            ('ident', line)
            for line in re.findall(
                r'(?m)^ *(\w+ +(?:/|"/|group:|[A-Z]+:)\S* +\S+)$', text
            )
        }
        found |= set(re.findall(r'(modules) = "(\w.*)";', text))
    for text in MANUAL.values():
        found |= set(
            re.findall(r'(?ms)^# claviger_(hba|ident).conf\n(.*?)^```', text)
        )
    return sorted(found)


def rules(release):
    """Whatever claviger --check accepts."""
    seen = {}
    maps = ''.join(
        '%s /^(.+)$ %s:\\1\n' % (name, name)
        for name in sorted(set(re.findall(r'map=(\w+)', str(examples()))))
    )
    for kind, example in examples():
        text = re.sub(
            r'/etc/claviger|/var/log/claviger|/var/run/\S+account|/tmp|\$PWD',
            example_files(),
            example,
        )
        parts = {'hba': 'local all password', 'ident': maps, 'modules': ''}
        parts[kind] = text
        status, _ = release.tool(
            'claviger',
            '--check',
            '--data-dir=' + claviger.path('no-data'),
            '--listen-client-urls=http://127.0.0.1:%d' % claviger.free_port(),
            '--listen-console=',
            '--trusted-ca-file=%s/ca.crt' % example_files(),
            '--hba-file=' + write('hba', parts['hba'] + '\n'),
            '--ident-file=' + write('ident', parts['ident'] + '\n'),
            '--modules=' + parts['modules'],
        )
        if status == 0:
            seen['%s: %s' % (kind, example)] = 'accepted'
    return seen


def module_options(release):
    """The type and default of each option, from the tables in the source."""
    return {
        '%s %s' % (path.split('/')[1], name): (kind, default)
        for path, text in release.texts('contrib/*/*.c').items()
        for name, kind, default in re.findall(
            r'\{"(\w+)",\s+(CLAV_[A-Z]+),\s+(".*?"|\w+),', text
        )
    }


# ---- the console ----


def start_console(release):
    server = release.start(audit=True)
    server.psql(OLD.text('regress/**/console/setup.sql'), host=server.dir)
    return server


def audit_fields(server):
    """Of a server that has stopped."""
    seen = {}
    for event in claviger.read_audit(server.audit_path):
        seen |= fields(
            event, 'audit %s %s' % (event['rpc'], event.get('class'))
        )
    return seen


def statements_of(script):
    """The statements and psql's commands, except for those that change the form
    of the output, and \\password with the lines that it reads."""
    pending = ''
    for line in re.sub(r'\\password.*\n.*\n.*\n', '', script).splitlines(True):
        if re.match(r'--|\\set (VERBOSITY|ECHO)|\\pset format|\s*$', line):
            continue
        pending += line
        unquoted = re.sub(r'"[^"]*"|' + r"'[^']*'", '', pending)
        if re.search(r';\n\Z|\\[a-z]', unquoted.split("'")[0]):
            yield pending
            pending = ''
    assert not pending, pending


def tables_of(session):
    rows = session.ask(
        "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'"
    )
    return [name for name, in rows]


@functools.cache
def is_old_table():
    """A condition on pg_class that selects the same tables in each release."""
    server = start_console(OLD)
    tables = tables_of(server.console(password='root'))
    server.stop()
    return 'relname IN (%s)' % ', '.join(map(repr, tables))


def scripts(release):
    """What psql prints for each statement of the SQL tests, without the wording
    of messages and the rows of reports, and the fields of the audit events."""
    seen = {}
    for path, script in OLD.texts('regress/**/console/sql/*.sql').items():
        script = script.replace("relkind = 'v'", is_old_table())
        server, statements = start_console(release), list(statements_of(script))
        printed = server.psql(
            ''.join(each + '\\echo @@\n' for each in statements),
            '--set=VERBOSITY=sqlstate',
            '--no-align',
            '--field-separator=\x1f',
        )
        outputs = console.steady(printed).split('@@\n')[:-1]
        assert len(outputs) == len(statements), printed
        for n, (statement, output) in enumerate(zip(statements, outputs)):
            header, *lines = [line.split('\x1f') for line in output.split('\n')]
            if re.match('EXPLAIN|SUGGEST', statement):
                lines = []
            for i, column in enumerate(header):
                item = '%s %d: %s -> %s' % (
                    os.path.basename(path),
                    n,
                    statement.strip(),
                    column,
                )
                seen[item] = [line[i] for line in lines if i < len(line)]
        server.stop()
        seen |= audit_fields(server)
    return seen


def documented_queries():
    """Of the manual, the dashboard, and the recorded clients of PostgreSQL."""
    found = set()
    for text in MANUAL.values():
        for pattern in (
            r'(?ms)^(?:claviger=\W*| *)((?:SELECT|WITH) [^`]*?)(?:;|\n\n|\n```)',
            r'(?s)`(SELECT .*?)`',
            r'(?s)-\w*c\s+"(SELECT .*?)(?<!\\)"',
        ):
            found |= set(re.findall(pattern, text))
    dashboard = json.loads(OLD.text('contrib/grafana/dashboard.json'))
    found |= {
        sql for path, sql in leaves(dashboard, '') if path.endswith('rawSql')
    }
    recorded = OLD.text('regress/**/console/**/statements.txt').split('\x1e')
    found |= {sql for sql in recorded if re.match(r'(?i)\s*(select|with)', sql)}
    return sorted(found)


def queries(release):
    """The columns of each table and of each query that succeeds."""
    seen, server = {}, start_console(release)
    session = server.console(password='root')
    tables = tables_of(session)
    for query in documented_queries() + ['TABLE ' + name for name in tables]:
        if session.error(grafana.replace_macros(query)) is None:
            seen |= {
                '%s -> %s' % (query, name): oid for name, oid in session.columns
            }
    server.stop()
    return seen


TIMES = [
    '2999-%s%s%s' % (day, clock, zone)
    for day in ('01-31', '1-2', '02-30')
    for clock in ('', ' 9:00', 'T23:59:59.9999999', ' 24:00:00', ' 23:59:60')
    for zone in ('', 'Z', ' UTC', '+01', '-0530', ' +01:00', '+23:00')
] + [
    '%s%s' % (number, unit)
    for number in ('2', '1.5', '+3', '1 day 2')
    for unit in (
        ' hours',
        'h',
        'd',
        ' weeks',
        ' mons',
        ' month',
        ' years',
        ':30',
        ':30:00',
    )
]


def words(release):
    """A new key word must remain usable wherever a name was.  The same goes for
    the ways to write a time."""
    seen, server = {}, start_console(release)
    session = server.console(password='root')
    for word in re.findall(
        r'(?m)^SQL_WORD\("(\w+)', NEW.text('src/**/sqlwordlist.h')
    ):
        for statement in (
            'BEGIN; CREATE ROLE @; GRANT READ ON KEY \'k\' TO @; DROP ROLE @',
            'BEGIN; CREATE USER @; GRANT root TO @; DROP USER @',
            'BEGIN; SAVEPOINT @; ROLLBACK TO @; RELEASE @',
            'BEGIN; DECLARE @ CURSOR FOR SELECT 1; FETCH @; CLOSE @',
            'SET application_name = @',
            'EXPLAIN ACCESS FOR root IN ROLE @',
            'SELECT 1 AS @',
        ):
            statement = statement.replace('@', word)
            if session.error(statement) != '42601':
                seen[statement] = 'no syntax error'
            session.ask('ROLLBACK')
    session.ask('CREATE USER u; CREATE ROLE r')
    for text in TIMES:
        now = time.time()
        if session.error("GRANT r TO u UNTIL '%s'" % text) is None:
            until = float(
                session.value(
                    "SELECT extract(epoch FROM valid_until) FROM memberships WHERE username = 'u'"
                )
            )
            is_date = text.strip().startswith('2999')
            seen['UNTIL ' + text] = (
                until if is_date else round((until - now) / 600)
            )
    server.stop()
    return seen


# ---- a server with modules, and the programs ----

KEY = jwts.SigningKey()
FILE_TOKEN = 't' * 32
MASTER_KEY = write('master.key', encryption.master_key())
SERVICE = webservice.Service(
    lambda handler, body: (200, '{"user": "web", "roles": ["app"]}')
    if b'"secret"' in body
    else (401, ''),
    certificate=None,
)


def start_with_modules(release):
    """With archiving, encryption, a JSON log, and all modules that need no
    other server."""
    directory = tempfile.mkdtemp()
    tokens = hashlib.sha256(FILE_TOKEN.encode()).hexdigest() + ':job:app\n'
    hba = f"""
        local all password
        host root,ann all password
        host all all auth_jwt map=sso audience=kv roles_claim=groups jwks_file={write('jwks', json.dumps({'keys': [KEY.jwk]}))}
        host all all auth_file tokens={write('tokens', tokens)}
        host /^guest- all example role=app password_file={write('guests', 'secret')}
        host web all auth_http credentials=passwords url={SERVICE.url}
        """
    abac = write('abac', 'deny write prefix /app/fixed for role app\n')
    member = release.start(
        '--hba-file=' + write('hba', hba),
        '--ident-file='
        + write('ident', 'sso /^(.+)$ sso:\\1\nsso group:dev +app\n'),
        '--archive-directory=' + tempfile.mkdtemp(),
        '--archive-timeout=20ms',
        '--encryption-key-file=' + MASTER_KEY,
        '--log-format=json',
    )
    member.audit_path = directory + '/audit'
    member.cluster.enable_auth()
    # password_policy would have refused root's password
    member.args.append(
        f'--modules=audit_log chain=on file={directory}/audit; abac file={abac}; auth_delay attempts=2; password_policy min_length=10',
    )
    member.restart().console().ask(
        "CREATE ROLE app; GRANT READWRITE ON PREFIX '/app/' TO app; ALTER PREFIX '/app/' LIMIT '1MB';"
        "CREATE USER ann PASSWORD 'long enough' IN ROLE app"
    )
    return member


def use_modules(member):
    """The outcomes of logins and requests that the modules decide."""
    claims = dict(sub='bob', aud='kv', groups=['dev'], exp=time.time() + 3600)
    tokens = {
        'a JWT': lambda: KEY.sign(claims),
        'a JWT without groups': lambda: KEY.sign(claims | {'groups': []}),
        'a JWT for others': lambda: KEY.sign(claims | {'aud': 'other'}),
        'a token in a file': lambda: FILE_TOKEN,
    } | {
        '%s with %s' % login: functools.partial(member.login, *login)
        for login in [
            *(
                (user, word)
                for user in ('guest-1', 'web')
                for word in ('secret', 'wrong')
            ),
            ('ann', 'long enough'),
        ]
    }
    seen = {
        '%s puts %s'
        % (who, key): status_of(lambda: member.put(key, token=token()))
        for key in ('/app/a', '/app/fixed', '/other')
        for who, token in tokens.items()
    }
    for word in 'wrong 1', 'wrong 2', 'wrong 3', 'long enough':
        seen['ann logs in with ' + word] = status_of(
            lambda: member.login('ann', word)
        )
    seen['a short password'] = status_of(
        lambda: member.call('Auth/UserAdd', name='short', password='short')
    )
    return seen


def status_of(call):
    """The code, and the text if it is etcd's."""
    code, text = claviger.error_of(call) or (grpc.StatusCode.OK, '')
    return code.name, text * text.startswith('etcdserver')


def modules(release):
    """Each module loads, and those that need no other server do their work."""
    member = start_with_modules(release)
    seen = use_modules(member)
    member.stop()
    for path in OLD.modules.glob('*.so'):
        seen[path.name] = release.tool('clav_module', path.stem)[0]
    return seen | audit_fields(member)


def compile_old_modules():
    """The directory of the previous release's modules, built from their
    unchanged source with the headers that this tree installs."""
    root = install(NEW)
    output = root / 'rebuilt'
    output.mkdir()
    shutil.copytree(OLD.top / 'contrib', root / 'contrib')
    for path in sorted(root.glob('contrib/*/Makefile')):
        TAP.equal(
            make(
                path.parent,
                'MODULE_MK=%s/usr/lib/claviger/module.mk' % root,
                'MODULE_OUT=%s' % output,
            ),
            (0, ''),
            "the previous release's %s compiles without a warning"
            % path.parent.name,
        )
    return output


def series(url):
    """The type of each metric, and each series.  The values of labels count,
    unless they are IDs or versions, or describe the member's state."""
    with urllib.request.urlopen(url + '/metrics') as response:
        page = response.read().decode()
    seen = dict(re.findall(r'(?m)^# TYPE (\S+) (\S+)', page))
    for name, labels in promcheck.check(page)[1]:
        shown = [
            label
            if re.fullmatch('[0-9a-f]{12,}', value)
            or re.search(
                'serial|version|release|reason|runbook|^state|^service', label
            )
            else '%s=%s' % (label, value)
            for label, value in sorted(labels)
        ]
        seen['%s{%s}' % (name, ','.join(shown))] = True
    return seen


def metrics(release):
    """On both ports of a leader and a follower.  They must include all that the
    previous release's alerts and dashboard use."""
    cluster = monitoring.start_cluster(
        2, program=str(release.bindir / 'claviger')
    )
    cluster[0].put('k', token=cluster.eve)
    pattern = r'\b(?:claviger|etcd|grpc_server|process)_\w+'
    used = set(re.findall(pattern, OLD.text('doc/monitoring/*')))
    used -= monitoring.FROM_CLAV_BACKUP
    seen = {}

    def missing():
        for member in cluster:
            urls = {
                'client': member.url,
                'metrics': 'http://' + member.metrics_endpoint,
            }
            for port, url in urls.items():
                for name, value in series(url).items():
                    seen['%s: %s' % (port, name)] = value
        return used - {re.split('[ {]', item)[1] for item in seen}

    # some appear only after the first check of the master key
    claviger.wait_until(lambda: not missing())
    TAP.is_empty(
        missing(),
        '%s has the %d metrics of the old alerts and dashboard'
        % (release.name, len(used)),
    )
    cluster.kill9()
    return seen


def reports(release):
    """The status of each call with an empty request, the metrics of modules,
    and the fields of the audit log, the server log and the health pages."""
    member = start_with_modules(release)
    seen = use_modules(member)
    for token, who in (FILE_TOKEN, 'a user'), (None, 'root'):
        for path, each in rpc.RPCS.items():
            if each.kind == 'RPC_UNARY' and not re.search(
                'Disable|Lock|Campaign', path
            ):
                seen['%s by %s' % (path, who)] = status_of(
                    lambda: member.call(path, token=token)
                )
    seen |= {
        name: value
        for name, value in series(member.url).items()
        if 'module' in name
    }
    for path in '/version', '/health':
        seen |= fields(json.loads(claviger.page(member, path)[1]), path)
    member.stop()
    for line in json_lines(member.log_text()):
        seen |= fields(line, 'log')
    return seen | audit_fields(member)


def options(release):
    """The commands and options that each program's help lists."""
    return {
        '%s %s' % (path.name, word): True
        for path in release.bindir.glob('clav*')
        for word in re.findall(
            r'(?m)(?<![\w-])--?[a-zA-Z][\w-]*|(?<=^  )[a-z][a-z-]+(?= )',
            release.tool(path.name, '--help')[1],
        )
    }


PERMISSIONS = r"""
    MANAGE ROLES LIKE 'pay\_%'; MANAGE USERS LIKE 'pay\_%';
    CREATE ROLE pay_rw; GRANT READWRITE ON PREFIX '/pay/' TO pay_rw;
    CREATE USER pay_api IN ROLE pay_rw; ASSERT pay_rw CANNOT READ PREFIX '/app/';
    """
COMMANDS = """
    clav_ctl status -D $DATA
    clav_ctl reload -D $DATA
    clav_ctl hba-check -D $DATA ann 127.0.0.1
    clav_check -D $DATA $KEY
    clavsql $SQL --json -c 'SELECT key, version, true AS b, now() AS t FROM keys'
    clavsql $SQL -c 'SELECT nothing'
    clavsql $SQL -U nobody -c 'SELECT 1'
    clavsql $SQL plan pay.sql
    clavsql $SQL plan pay.sql --name-prefix pay_ --key-prefix /other/
    clavsql $SQL apply pay.sql --name-prefix pay_ --key-prefix /pay/
    clavsql $SQL plan pay.sql
    clavsql $SQL plan drop.sql
    clavsql $SQL apply drop.sql
    clavsql $SQL dump
    clav_bench -e $URL -u $LOGIN --op put --requests 5 --json --quiet
    clav_bench -e $URL -u root:wrong --op put --requests 5 --quiet
    clav_backup --reserve 0 .
    clav_dump *.snap $KEY
    clav_dump *.snap $KEY --summary
    clav_dump pay.sql
    clav_restore *.snap $KEY -D restored
    clav_restore *.snap $KEY -D restored
    clav_restore *.snap $KEY --prefix /app/ --endpoint $URL --user $LOGIN
    clav_logdump -D $DATA $KEY --json --values --offsets
    clav_logdump --archive $ARCHIVE $KEY --json
    clav_ctl stop -D $DATA
    clav_ctl status -D $DATA
    clav_ctl stop -D $DATA
    clav_check -D $DATA $KEY
    clav_check -D nothing
    clav_backup --reserve 0 .
    clav_ctl init -D new --tls --auth
    clav_ctl issue -D new ann
    clav_ctl expiry -D new
    clav_ctl expiry -D new --days 3650
    """


def programs(release):
    """Exit statuses, the fields of JSON output, and what clavsql prints for
    permissions files."""
    member = start_with_modules(release)
    use_modules(member)
    member.put('/app/leased', lease=member.grant_lease())
    archives.wait_archived(member)
    directory = tempfile.mkdtemp()
    write(directory + '/pay.sql', PERMISSIONS)
    write(directory + '/drop.sql', "MANAGE ROLES LIKE 'pay%';")
    env = claviger.etcdctl_environment() | dict(
        PATH='%s:%s' % (release.bindir, os.environ['PATH']),
        DATA=member.data,
        URL=member.url,
        KEY='--encryption-key-file=' + MASTER_KEY,
        ARCHIVE=re.search(r'archive-directory=(\S+)', ' '.join(member.args))[1],
        SQL=' '.join(member.socket_options()) + ' -U root',
        LOGIN='root:' + ROOT_PASSWORD,
        CLAVIGER_PASSWORD=ROOT_PASSWORD,
        ETCDCTL_ENDPOINTS=member.url,
        ETCDCTL_USER='root:' + ROOT_PASSWORD,
    )
    commands = textwrap.dedent(COMMANDS).strip().splitlines() + [
        '%s %s' % (path.name, option)
        for path in sorted(OLD.bindir.glob('clav*'))
        for option in ('--version', '--no-such-option')
    ]
    seen = {}
    for n, command in enumerate(commands):
        name = '%d: %s' % (n, command)
        seen[name], output = claviger.run(
            'sh', '-c', command, cwd=directory, env=env
        )
        if re.match('clavsql.* --json', command):
            seen |= fields(json.loads(output), name)
        elif re.match('clavsql.* dump', command):
            seen[name + ' prints'] = output
        elif re.match('clavsql.* plan', command) and seen[name] != 1:
            last = output.splitlines()[-1]
            seen[name + ' ends with'] = re.sub('[0-9a-f]{8,}', 'ID', last)
        else:
            for line in json_lines(output):
                seen |= fields(line, '%s %s' % (name, line.get('kind', '')))
    return seen


# ---- the installation ----


@functools.cache
def install(release):
    """The root of an installation.  It has a build directory of its own, so
    that make cannot replace programs that other tests are running."""
    root = pathlib.Path(tempfile.mkdtemp())
    build = pathlib.Path(tempfile.mkdtemp())
    (build / 'bin').symlink_to(release.bindir)
    status, output = make(
        release.top,
        '--old-file=all',
        'BUILDDIR=%s' % build,
        'DESTDIR=%s' % root,
        'prefix=/usr',
        *(
            'install-' + part
            for part in 'programs headers units doc manual'.split()
        ),
    )
    assert status == 0, output
    return root


def paths(release):
    """The installed files, and the variables and directories of the units."""
    root = install(release)
    seen = {
        str(path.relative_to(root)): True
        for path in root.glob('usr/**/*')
        if path.is_file()
    }
    for unit in root.glob('usr/lib/systemd/system/*'):
        for word in re.findall(
            r'/(?:etc|var|run)/[\w%./-]+|\$\{?[A-Z_]+', unit.read_text()
        ):
            seen['%s uses %s' % (unit.name, word)] = True
    return seen | {path.name: True for path in release.modules.glob('*.so')}


# ---- the comparison ----


def compare(area, others):
    old = area(OLD)
    announced = [row for row in ANNOUNCED if row[0] == area.__name__]
    used = set()
    if '--show' in sys.argv:
        for item in old.items():
            print('# %r: %r' % item)
    for release in others:
        new, problems = area(release), []
        for item, value in old.items():
            if new.get(item, ABSENT) != value:
                # a column's type may change, but its query must still work
                excuses = [
                    row
                    for row in announced
                    if re.search(row[1], item)
                    and (item in new or area is not queries)
                ]
                used.update(excuses)
                if not excuses:
                    problems.append(
                        '%s\n  was %r\n  is  %r'
                        % (item, value, new.get(item, ABSENT))
                    )
        TAP.is_empty(
            problems if old else ['nothing was observed'],
            '%s: %s keeps the %d items of %s'
            % (area.__name__, release.name, len(old), OLD.name),
        )
    if announced:
        TAP.is_empty(
            set(announced) - used,
            '%s: each announced difference exists' % area.__name__,
        )


def with_old_modules():
    yield NEW.with_modules('this build with the old binaries', OLD.modules)
    yield NEW.with_modules(
        'this build with the old source', compile_old_modules()
    )


AREAS = {
    area.__name__: (area, others)
    for others, *areas in (
        ([NEW], settings, errors, names, module_options, options, paths),
        ([NEW], rules, metrics),
        ([UNFINALIZED, NEW], scripts, queries, words, reports, programs),
        (with_old_modules(), modules),
    )
    for area in areas
}
for name in [word for word in sys.argv[1:] if word != '--show'] or AREAS:
    compare(*AREAS[name])
notes = re.search(
    r'(?s)When you upgrade\n~+\n(.*?)\n~~~', NEW.text('CHANGELOG')
)[1]
TAP.is_empty(
    (
        quote
        for _, _, quote in ANNOUNCED
        if quote not in ' '.join(notes.split())
    ),
    'CHANGELOG announces each difference',
)
TAP.done()
