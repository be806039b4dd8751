#!/usr/bin/python3
# check-long: alone
"""The cluster of doc/production.md is set up with the programs and the manual of
the previous release.  With the commands of this release's manual, it is then
upgraded, downgraded, upgraded again and finalized, while applications with
etcd's Go client write, watch, and hold leases and locks.  Finally it is restored
from the backups of that time, and downgraded after finalizing.

Needs root, apt's mirror, cgroup2, the history, and the packages of `make deb` or
the tarball (deployment/production.py).  The first run builds those of the
previous release.
"""
import glob
import json
import os
import pathlib
import re
import shutil
import subprocess
import types

import claviger
from claviger.auth import people
from claviger.auth.access import BAD_LOGIN, BAD_TOKEN, DENIED, NO_USER, outcome
from claviger.deployment import document, production, tarball
from claviger.deployment.production import FROM_TARBALL, VARIABLES, WORK
from claviger.deployment.systems import tap
from claviger.server import releases
from claviger.workload import goclient

OLD, NEW = releases.PREVIOUS_RELEASE, tarball.NAME.removeprefix('claviger-')
DIRECTORIES = {OLD: '/previous', NEW: '/deb'}
MEMBERS = production.NAMES[1:4]
ADDRESSES = {name: '10.0.0.1' + name[-1] for name in MEMBERS}
ADMIN_FILES = pathlib.Path(WORK, 'admin')

# ---- the previous release's manual ----
OLD_INSTALL, OLD_INIT, *OLD_STEPS = production.steps(
    releases.previous_chapter('production')
)
OLD_TEAMS = document.blocks(
    releases.previous_chapter('recipes'), 'Several teams'
)
PROVIDERS = releases.previous_chapter('identity-providers')
ISSUERS = 'keycloak', 'okta'
# A single request can exceed a team's limit.
LIMIT, TOO_LARGE = '1400kB', bytes(1450000)

# ---- this release's manual ----
UPGRADE = 'administration/upgrade.md'
BACKUP = 'administration/backup.md'
INSTALL_HERE, INSTALL_LOOP = re.match(
    r'(?s)(.*?)(^for .*?^done\n)',
    document.blocks('production.md', '1. Install')[1 + FROM_TARBALL],
    re.M,
).groups()
(RESTART_LOOP,) = document.blocks('production.md', 'Restart the members')
CHECK_MEMBERS = re.search(r'(?s)for each .*?done\n', RESTART_LOOP)[0]
TAKE_SNAPSHOT = re.search(
    'take a\nsnapshot with `(.*?)`', document.read('production.md')
)[1]
(FINALIZE,) = document.blocks('production.md', 'Upgrade')
COMPACT, REMOVE_NEW_UNITS = document.blocks(
    UPGRADE, 'Downgrading to release 3.0'
)
(SET_BACKUPS_ASIDE,) = document.blocks(
    UPGRADE, 'Downgrading the production cluster after finalizing'
)
COPY_SNAPSHOT, RESTORE = document.blocks(
    BACKUP, 'Restoring the production cluster'
)
(RECOVER,) = document.blocks(BACKUP, 'Recovering a cluster')
SNAPSHOT_LOOP = re.search(r'(?m)^for .*\n', production.SNAPSHOTS)[0]
COLLECT_AUDIT, *_ = document.blocks(
    'runbooks.md', 'Who read or changed a prefix'
)

# These scripts list what a release installs, and what the operator has set.
RELEASE_FILES = '''shopt -s nullglob
    sha256sum {,/usr/local}/lib/systemd/system/claviger* /etc/logrotate.d/claviger*
    find /usr/local -type l -printf '%p %l\\n' | sort'''
SETTINGS = '''find /etc/claviger /etc/default/claviger* -type f -printf '%u %m ' -exec sha256sum {} ';' | sort
    find /etc/systemd -name 'claviger*' | sort'''

# Each is a method, and a key unless the method has no argument.
REQUESTS = {
    'billing': ('KV/Put', '/billing/k'),
    'shop': ('KV/Put', '/prod/shop/k'),
    'watch-shop': ('Watch/Watch', '/prod/shop/k'),
    'payments': ('KV/Put', '/teams/payments/k'),
    'search': ('KV/Range', '/teams/search/k'),
    'shared': ('KV/Range', '/shared/k'),
    'write-shared': ('KV/Put', '/shared/k'),
    'users': ('Auth/UserList', None),
    'snapshot': ('Maintenance/Snapshot', None),
}
# For each identity, the requests that it may make and the error for the others.
# A single word is the name in a certificate.
DECISIONS = {
    'root': (' '.join(REQUESTS), None),
    'backup': ('snapshot', DENIED),
    'billing': ('billing', DENIED),
    'payments_service': ('payments shared', DENIED),
    'search_service': ('search shared', DENIED),
    'temporary': ('billing', DENIED),
    'expired': ('', DENIED),
    'disabled': ('', DENIED),
    'keycloak:build': ('billing', DENIED),
    'no credential': ('', NO_USER),
    'password of shop': ('shop watch-shop', DENIED),
    'password of disabled': ('', BAD_LOGIN),
    'first token of shop': ('shop watch-shop', DENIED),
    'revoked token of shop': ('', BAD_TOKEN),
    'ann at keycloak': ('shop watch-shop', DENIED),
    'bob at keycloak': ('', DENIED),
    'disabled dana at keycloak': ('', BAD_TOKEN),
    'build at keycloak': ('', BAD_TOKEN),
    'root at keycloak': ('', DENIED),
    'ann at okta': ('', DENIED),
    'dana at okta': ('shop watch-shop', DENIED),
    'revoked token from okta': ('', BAD_TOKEN),
    "token for okta with keycloak's key": ('', BAD_TOKEN),
}
# CHANGELOG: a stored user whose name a map claims can no longer log in with a
# certificate, and the map's source gets its roles.
FINALIZED = {
    'keycloak:build': ('', NO_USER),
    'build at keycloak': ('billing', DENIED),
}
# A restore invalidates the cluster's own tokens.
RESTORED = {'first token of shop': ('', BAD_TOKEN)}
CERTIFICATES = 'temporary expired disabled revoked keycloak:build'
USERS = '''CREATE USER shop PASSWORD 'shop' IN ROLE "prod-shop";
    CREATE USER temporary; GRANT billing TO temporary UNTIL '1 day';
    CREATE USER expired; GRANT billing TO expired UNTIL '1 second';
    CREATE USER disabled PASSWORD 'disabled' IN ROLE billing;
    CREATE USER revoked IN ROLE billing;
    CREATE USER "keycloak:build" IN ROLE billing;
    ALTER USER disabled NOLOGIN; ALTER USER "keycloak:dana" NOLOGIN;'''


def operate(script):
    """The output of the administrator's commands, which must succeed."""
    return admin.must(f'set -o pipefail; cd /root\n{VARIABLES}{script}')


def sql(statements, name='kv1'):
    return members[name].must(
        f"clavsql -D /var/lib/claviger -At <<'END'\n{statements}\nEND"
    )


def wait_healthy():
    claviger.wait_for(
        lambda: admin.run(VARIABLES + 'etcdctl endpoint health').returncode
        == 0,
        'all members',
        120,
    )


def provider_files(issuer):
    """The rule and the map of a recipe."""
    return re.search(
        r'(?ms)^## %s\n.*?^# claviger_hba.conf\n(.*?)\n```.*?^# claviger_ident.conf\n(.*?)```'
        % issuer.title(),
        document.read(PROVIDERS),
    ).groups()


def add_issuers(issuers):
    """Their keys are in files, because the issuers have no servers."""
    for name in MEMBERS:
        directory = ADMIN_FILES / 'srv/claviger' / name
        hba = directory / 'claviger_hba.conf'
        for issuer in issuers.values():
            rule, lines = provider_files(issuer.name)
            shutil.copy(issuer.file, directory / f'{issuer.name}.jwks')
            rule += f' jwks_file=/etc/claviger/{issuer.name}.jwks\n'
            hba.write_text(
                hba.read_text().replace('\nhostssl', f'\n{rule}hostssl', 1)
            )
            with open(directory / 'claviger_ident.conf', 'a') as file:
                file.write(lines)


def set_up(issuers):
    os.mkdir(ADMIN_FILES / 'previous')
    for file in releases.previous_files('tarball' if FROM_TARBALL else 'deb'):
        shutil.copy(file, ADMIN_FILES / 'previous')
    shutil.copy(goclient.PROGRAM, ADMIN_FILES / 'root/client')
    operate(
        f'''cd /previous; {OLD_INSTALL}
        {OLD_INIT.rstrip()} --passwords --hosts {','.join(ADDRESSES.values())}'''
    )
    add_issuers(issuers)
    operate(
        f'''{''.join(OLD_STEPS)}
        {OLD_TEAMS[0]}LIMIT={LIMIT}
        {''.join(OLD_TEAMS[1:])}
        for name in {CERTIFICATES}; do clav_ctl issue -C /srv/claviger $name; done
        ssh kv1 clav_ctl revoke -C /etc/claviger --force /dev/stdin </srv/claviger/admin/clients/revoked.crt'''
    )
    sql(document.blocks(PROVIDERS, 'Before you begin')[1] + USERS)


def certificate(name):
    """The path of its files on the administration machine, without suffix."""
    directory = {'root': 'admin', 'backup': 'kv1/tls'}
    return f"/srv/claviger/{directory.get(name, 'admin/clients')}/{name}"


def connect(name, user=None):
    """A Client of one member, with the certificate of a user."""
    files = [
        f'{ADMIN_FILES}{certificate(user)}.{suffix}'
        for suffix in ('crt', 'key')
        if user
    ]
    return claviger.Client(
        types.SimpleNamespace(endpoint=ADDRESSES[name] + ':2379'),
        ADMIN_FILES / 'srv/claviger/admin/ca.crt',
        *files,
    )


def log_in(client, user):
    return client.call('Auth/Authenticate', name=user, password=user).token


def issue_tokens(issuers):
    """The token of each identity that has one."""

    def token(name, subject, *groups, signer=None):
        rule = dict(re.findall(r'(\w+)=(\S+)', provider_files(name)[0]))
        return issuers[signer or name].token(
            subject,
            *groups,
            iss=rule['issuer'],
            aud=rule['audience'],
            uid=subject,
            realm_access={'roles': groups},
        )

    client, group = connect('kv1'), 'shop-admin'
    tokens = {
        'first token of shop': log_in(client, 'shop'),
        'revoked token of shop': log_in(client, 'shop'),
        'ann at keycloak': token('keycloak', 'ann', group),
        'bob at keycloak': token('keycloak', 'bob', 'billing'),
        'disabled dana at keycloak': token('keycloak', 'dana', group),
        'build at keycloak': token('keycloak', 'build'),
        'root at keycloak': token('keycloak', 'root', 'root'),
        'ann at okta': token('okta', 'ann'),
        'dana at okta': token('okta', 'dana', group),
        'revoked token from okta': token('okta', 'dana', group),
        "token for okta with keycloak's key": token(
            'okta', 'dana', group, signer='keycloak'
        ),
    }
    client.close()
    for identity in 'revoked token of shop', 'revoked token from okta':
        sql(f"REVOKE TOKEN SECRET '{tokens[identity]}'")
    return tokens


def decide(client, method, key):
    """The error of a request, or None."""
    if method == 'Watch/Watch':
        responses = []
        error = outcome(
            lambda: responses.append(
                client.first(method, create_request={'key': key.encode()})
            )
        )
        return error or responses[0].cancel_reason.rsplit(': ', 1)[-1] or None
    call = client.stream if method == 'Maintenance/Snapshot' else client.call
    return outcome(lambda: call(method, **{'key': key.encode()} if key else {}))


def decisions(name, identity):
    """The result of each request at one member."""
    client = connect(name, None if ' ' in identity else identity)
    client.token, error = tokens.get(identity), None
    if identity.startswith('password of '):
        user = identity.split()[-1]
        error = outcome(lambda: setattr(client, 'token', log_in(client, user)))
    results = {
        request: error or decide(client, *REQUESTS[request])
        for request in REQUESTS
    }
    client.close()
    return results


def check_access(stage, changes={}):
    tap.is_empty(
        [
            f'{name}: {identity}: {request}: {result}'
            for identity, (allowed, error) in (DECISIONS | changes).items()
            for name in MEMBERS
            for request, result in decisions(name, identity).items()
            if result != (None if request in allowed.split() else error)
        ],
        f'{stage}: every member makes the {len(DECISIONS) * len(REQUESTS)} expected decisions',
    )
    # gRPC does not say why a handshake has failed, and with TLS 1.3, a client
    # may see the connection reset before it reads the alert
    admin.check(
        f'{stage}: every member refuses the revoked certificate',
        f'''{VARIABLES}for host in $HOSTS; do
            ! curl -sS --tls-max 1.2 --cacert $ETCDCTL_CACERT --cert {certificate('revoked')}.crt --key {certificate('revoked')}.key https://$host:2379/version
        done''',
        '(alert certificate revoked.*){3}',
    )
    problems = []
    for name in MEMBERS:
        for team in 'payments', 'search':
            client = connect(name, team + '_service')
            error = outcome(
                lambda: client.put(f'/teams/{team}/large', TOO_LARGE)
            )
            client.close()
            if 'limit' not in str(error):
                problems.append(f'{name}: {team}: {error}')
    tap.is_empty(problems, f"{stage}: every member enforces the teams' limits")
    plans = operate(
        f'''{OLD_TEAMS[0]}for host in $HOSTS; do
            CLAVSQL="ssh $host clavsql -D /var/lib/claviger"
            {OLD_TEAMS[3].replace(' apply ', ' plan ')}
        done'''
    )
    tap.equal(
        plans,
        '-- the server has what the file describes\n' * 6,
        f"{stage}: the teams' files still describe their permissions",
    )


class Application:
    """regress/t/clients/go/continuity.go, on the administration machine."""

    def __init__(self, user, prefix, **credential):
        self.user, self.keys = user, prefix + 'n/'
        self.output = claviger.path(user + '.log')
        with open(self.output, 'w') as output:
            self.process = subprocess.Popen(
                admin.enter
                + [
                    'bash',
                    '-c',
                    f'{VARIABLES}CHECKS=continuity CLAVIGER_SLOW={claviger.SLOW} URL=$ETCDCTL_ENDPOINTS CA=$ETCDCTL_CACERT exec /root/client',
                ],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
                text=True,
            )
        print(
            json.dumps(dict(Prefix=prefix, **credential)),
            file=self.process.stdin,
            flush=True,
        )

    def lines(self):
        with open(self.output) as file:
            return [line.rstrip() for line in claviger.whole_lines(file)]

    def changes(self, kind):
        """(key, revision) of each acknowledged 'put', or of each 'event'."""
        return [
            (words[1], int(words[2]))
            for words in map(str.split, self.lines())
            if words[:1] == [kind]
        ]

    def problems(self):
        return [
            f'{self.user}: {line}'
            for line in self.lines()
            if not re.match('put |event |end$', line)
        ]

    def stored(self):
        """(key, revision) of its keys in the store, oldest first.  A key that
        was written twice has no revision."""
        client = connect('kv1', 'root')
        found = client.range(
            self.keys,
            range_end=self.keys[:-1].encode() + b'0',
            sort_target='MOD',
            sort_order='ASCEND',
        ).kvs
        client.close()
        return [
            (each.key.decode(), each.mod_revision * (each.version == 1))
            for each in found
        ]


def start_applications():
    return [
        Application('shop', '/prod/shop/a/', User='shop', Password='shop'),
        Application(
            'payments_service',
            '/teams/payments/',
            Certificate=certificate('payments_service'),
        ),
        Application(
            'keycloak:ann',
            '/prod/shop/b/',
            User='token',
            Password=tokens['ann at keycloak'],
        ),
    ]


def check_stage(stage, versions, changes={}):
    """versions has the release that each member should run."""
    wait_healthy()
    counts = [len(each.changes('event')) + 3 for each in applications]
    tap.equal(
        [
            sql('SELECT release FROM members WHERE is_this', name).split()[0]
            for name in MEMBERS
        ],
        versions,
        f'{stage}: the members run the expected releases',
    )
    check_access(stage, changes)
    tap.ok(
        claviger.wait_until(
            lambda: all(
                len(each.changes('event')) >= count
                for each, count in zip(applications, counts)
            ),
            step=0.2,
        ),
        f'{stage}: all applications write and receive events',
        '\n'.join(sum((each.problems() for each in applications), [])),
    )


def check_host(stage, name, release):
    """The host is like one on which only this release was ever installed."""
    system = members[name]
    files = system.must(RELEASE_FILES)
    tap.is_empty(
        set(files.splitlines()) ^ set(release_files[release].splitlines()),
        f'{stage}: {name} has the units, links and logrotate rules of {release}',
    )
    tap.equal(
        system.must(SETTINGS),
        settings[name],
        f'{stage}: {name} has kept its settings and enabled units',
    )
    timers = re.findall(r'(claviger[-\w]+)\.timer', release_files[release])
    system.check(
        f'{stage}: the jobs of its timers and logrotate succeed',
        f'''for job in {' '.join(timers)}; do systemctl start $job; done
        logrotate -f /etc/logrotate.d/claviger{{,-contrib}}''',
        r'\A\Z',
    )
    # a job that is running now is only 'activating'
    units = system.must(
        "systemctl list-units --plain --no-legend --state=active,failed 'claviger*'"
    )
    tap.equal(
        sorted(line.split()[:3] for line in units.splitlines()),
        sorted(
            [unit, 'loaded', 'active']
            for unit in ['claviger.service', *(t + '.timer' for t in timers)]
        ),
        f'{stage}: the server and all timers of {release} are active, and no unit has failed',
    )


def install(release, loop=INSTALL_LOOP):
    output = operate(f'cd {DIRECTORIES[release]}\n{INSTALL_HERE}{loop}')
    if not FROM_TARBALL:
        # the manual's options would answer the question
        tap.unlike(
            output,
            'Configuration file|warning(?!: downgrading)|not ready',
            f'dpkg installs {release} without a question or a complaint',
        )


def roll(stage, release):
    """The section "Upgrade" of production.md, with checks after each member."""
    versions = [NEW if release == OLD else OLD] * 3
    if FROM_TARBALL:
        pids = 'for host in $HOSTS; do ssh $host systemctl show -p MainPID claviger; done'
        before = operate(pids)
        install(release)
        if release == OLD:
            operate(REMOVE_NEW_UNITS)
        tap.equal(operate(pids), before, 'the tarball restarts no server')
        members['kv3'].check(
            f'the units of {release} reload and save a server that was not yet restarted',
            'systemctl reload claviger; systemctl start claviger-snapshot',
        )
    for n, name in enumerate(MEMBERS):
        head = f'for host in {name}; do\n'
        if FROM_TARBALL:
            operate(head + RESTART_LOOP.split('\n', 1)[1])
            # install.md allows this after the restart
            members[name].must(f'rm -r /opt/claviger-{versions[n]}-*')
        else:
            install(
                release, head + CHECK_MEMBERS + INSTALL_LOOP.split('\n', 1)[1]
            )
        versions[n] = release
        check_stage(f'{stage} of {name}', versions)
        check_host(f'{stage} of {name}', name, release)


def prepare_downgrade():
    """The steps of "Downgrading to release 3.0"."""
    tap.is_empty(
        sum((each.problems() for each in applications), []),
        'no application has had an error before the compaction',
    )
    operate(COMPACT)
    used, quota = sql('SELECT bytes, quota_bytes FROM storage').split('|')
    tap.ok(int(used) < 0.45 * int(quota), 'the old release has enough room')


def fetch_snapshot(file):
    """Take a snapshot, and copy it to the administration machine."""
    operate(
        f"{TAKE_SNAPSHOT}; ssh kv1 'cat $(ls /var/backups/claviger/*.snap | tail -n 1)' >{file}"
    )


def revision():
    return int(
        operate('etcdctl put mark x -w fields')
        .split('"Revision" : ')[1]
        .split()[0]
    )


def moment(action):
    """The action's result, and the range of revisions while it ran."""
    first = revision()
    result = action()
    return result, range(first, revision())


def now():
    """The hosts share this machine's clock."""
    return operate('date -u +%FT%T.%3NZ').strip()


def finalize():
    refusal = admin.run(FINALIZE)
    tap.ok(
        refusal.returncode != 0
        and re.findall(r'keycloak:\w+', refusal.stdout) == ['keycloak:build'],
        'FINALIZE UPGRADE names the certificate user whom it would lock out',
        refusal.stdout,
    )
    check_format('the refusal', releases.OLD)
    operate(FINALIZE.replace('UPGRADE', 'UPGRADE FORCE'))
    check_format('FINALIZE UPGRADE FORCE', releases.NEWEST)
    admin.check(
        'the statement can be repeated, and the next snapshot succeeds',
        FINALIZE + TAKE_SNAPSHOT,
    )


def check_format(stage, number):
    tap.like(
        lambda: ''.join(
            sql('SELECT data_format FROM members WHERE is_this', name)
            for name in MEMBERS
        ),
        r'\A(%d\n){3}\Z' % number,
        f'after {stage}, all members have format {number}',
    )


def check_applications():
    for each in applications:
        each.process.stdin.close()
    for each in applications:
        each.process.wait(120 * claviger.SLOW)
        puts, stored = each.changes('put'), each.stored()
        # the manual announces this result of the one compaction
        tap.equal(
            (each.problems(), each.lines()[-1]),
            ([f'{each.user}: compacted'], 'end'),
            f'{each.user} has had no failed put, and has kept its watch, its leases and its lock',
        )
        tap.is_empty(
            set(puts) - set(stored),
            f'each of its {len(puts)} acknowledged puts was applied exactly once',
        )
        tap.ok(
            each.changes('event') == stored,
            f'its watch has delivered each of {len(stored)} events once, and in order',
            set(each.changes('event')) ^ set(stored),
        )
    admin.check(
        'the members have the same keys, and no alarm',
        f'''{VARIABLES}etcdctl endpoint hashkv --rev {revision()} | cut -d, -f2 | uniq -c
        etcdctl alarm list''',
        r'\A *3 +\d+\n\Z',
    )


def check_audit(since):
    """Only this release has run since that time."""
    report = operate(
        COLLECT_AUDIT.replace('/billing/', '/prod/shop/b/').replace(
            '2027-01-01', since + ' --only changes'
        )
    )
    tap.like(
        report,
        r'(?s)\nkeycloak:ann .*\nchanges: 1 user\n',
        'clav_audit reads the logs of both releases, and says who has changed a prefix',
    )
    results = set()
    for name in MEMBERS:
        # audit.3.gz, audit.2.gz, audit.1, audit
        files = sorted(
            glob.glob(f'{ADMIN_FILES}/root/audit/{name}/*'),
            key=lambda file: -int(
                (file + '.0').split('/audit.')[1].split('.')[0]
            ),
        )
        status, output = claviger.run(
            claviger.TOP + '/contrib/audit_log/check-audit', *files
        )
        lines = subprocess.check_output(['zcat', '-f', *files]).splitlines()
        events = [json.loads(line) for line in lines]
        tap.ok(
            status == 0 and len(files) > 3 and events[0]['seq'] == 1,
            f'the {len(events)} events of {name} form one hash chain',
            output,
        )
        results |= {
            (event['user'], operation['key'], event['revision'])
            for event in events
            if event.get('outcome') == 'applied' and event['rpc'] == 'KV/Put'
            for operation in event['operations']
        }
    for each in applications:
        tap.is_empty(
            {(each.user, *put) for put in each.changes('put')} - results,
            f'the audit has the key and revision of each put of {each.user}',
        )


def check_restore(stage, snapshot, revisions, number, bumps):
    """The snapshot has one of these revisions, and this format.  bumps is the
    number of restores so far, including this one."""
    output = operate(
        f'SNAPSHOT={snapshot}\n{COPY_SNAPSHOT}'
        + RESTORE.replace('1000000000', f'{bumps}000000000')
    )
    wait_healthy()
    operate(SNAPSHOT_LOOP)
    last = int(re.search(r'restored revision (\d+)', output)[1]) % 10**9
    tap.ok(last in revisions, f'{stage}: the revision is that of the time')
    for each in applications:
        wanted = [put for put in each.changes('event') if put[1] <= last]
        tap.ok(
            wanted and each.stored() == wanted,
            f'{stage}: {each.user} has its first {len(wanted)} keys, and no others',
        )
    check_format(stage, number)
    check_access(
        stage, RESTORED | (FINALIZED if number == releases.NEWEST else {})
    )


def recover(file, target):
    """From the first snapshot of kv2, which is older than all applications."""
    operate(
        'SNAPSHOT=$(ls backups/*.snap | head -n 1)\n'
        + RECOVER.replace(
            '--target-revision $REVISION', '--target-time ' + target
        ).replace('recovered.snap', file)
    )
    return file


def downgrade_after_finalizing(revisions):
    operate(SET_BACKUPS_ASIDE)
    install(OLD)
    if FROM_TARBALL:
        operate(REMOVE_NEW_UNITS)
    stage = 'the downgrade after finalizing'
    check_restore(stage, 'unfinalized.snap', revisions, releases.OLD, 4)
    for name in MEMBERS:
        check_host(stage, name, OLD)
    # a snapshot's name has the second, and systemd limits the rate of starts
    members['kv1'].check(
        'the old release writes its archive, and its snapshots expire as usual',
        '''for day in $(seq 8); do sleep 1; systemctl reset-failed; systemctl start claviger-snapshot; done
        systemctl stop claviger; cd /var/backups/claviger
        ls *.snap | wc -l; ls archive/*.archive''',
        r'\A7\n',
    )


def record_hosts():
    """What each release installs, and what each member's settings are."""
    operate(f'cd /deb; HOSTS=kv4\n{INSTALL_HERE}{INSTALL_LOOP}')
    release_files[NEW] = spare.must(RELEASE_FILES)
    release_files[OLD] = members['kv1'].must(RELEASE_FILES)
    for name in MEMBERS:
        settings[name] = members[name].must(SETTINGS)


problem = goclient.build()
if not tap.ok(not problem, 'the Go client program builds', problem):
    tap.done()
with production.hosts(install=False) as (admin, *systems, spare):
    members = dict(zip(MEMBERS, systems))
    release_files, settings = {}, {}
    issuers = {name: people.Issuer(name) for name in ISSUERS}
    set_up(issuers)
    admin.join_network()
    tokens = issue_tokens(issuers)
    applications = start_applications()
    check_stage('at first', [OLD] * 3)
    record_hosts()

    _, in_old_snapshot = moment(lambda: fetch_snapshot('old.snap'))
    roll('the upgrade', NEW)
    prepare_downgrade()
    roll('the downgrade', OLD)
    roll('the second upgrade', NEW)
    _, in_unfinalized = moment(lambda: fetch_snapshot('unfinalized.snap'))
    before, revisions_before = moment(now)
    finalize()
    check_stage('after finalizing', [NEW] * 3, FINALIZED)
    after, revisions_after = moment(now)
    check_applications()
    check_audit(before)

    # a clean stop completes the archive
    operate(
        'ssh kv2 systemctl stop claviger; mkdir -m 700 backups; ssh kv2 tar -C /var/backups/claviger -c . | tar -C backups -x'
    )
    check_restore(
        f'restoring a snapshot of {OLD}',
        'old.snap',
        in_old_snapshot,
        releases.OLD,
        1,
    )
    check_restore(
        'recovering to a time before finalizing',
        recover('before.snap', before),
        revisions_before,
        releases.OLD,
        2,
    )
    check_restore(
        'recovering to a time after finalizing',
        recover('after.snap', after),
        revisions_after,
        releases.NEWEST,
        3,
    )
    downgrade_after_finalizing(in_unfinalized)
tap.done()
