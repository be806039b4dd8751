#!/usr/bin/python3
"""A year of operation of the cluster in doc/production.md, in two hours.  See
README.

SCALE multiplies the number of days.  An argument sets the length of a day in
seconds (default 20).
"""
import collections
import csv
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import time

import claviger
from claviger.deployment.production import (
    INIT,
    NAMES,
    NEW_MASTER_KEY,
    RENEW,
    SNAPSHOTS,
    START,
    VARIABLES,
    WORK,
    hosts,
)
from claviger.deployment.systems import tap
from claviger.faults.cgroup import MIB, Cgroup
from claviger.workload import goclient

import series

# The checks compare the last two quarters of each series, some of which begin
# on the second day.  Eight days also include one round of the weekly tasks.
DAYS = max(8, claviger.scaled(365))
DAY_SECONDS = float(sys.argv[1]) if sys.argv[1:] else 20
MEMORY_MIB = 464
MEMBERS = NAMES[1:4]
RESULTS = pathlib.Path(claviger.BUILDDIR, 'soak')
# A host cannot see the limit that is imposed on it from outside.
OPTIONS = f' --passwords --web -- --memory-limit={MEMORY_MIB}MiB --auto-compaction-retention=1m\n'
CLIENTS = '/srv/claviger/admin/clients/'
# Even numbers have a password, and odd ones a certificate.  The first half keep
# their connections all year.
RESIDENTS = 200
# A connection's ring for replies takes memory as it fills.  At the residents'
# pace, its 1088 entries would outlast the run.
FIRST_READS = 1200
OPERATORS = 3
# The budget leaves about 100 kB for each reload to its margin
# (doc/administration/capacity.md).  The residents date from 50 reloads.
RELOAD_KB = 100 * 50 // RESIDENTS
# the part of the charge that is for socket buffers, which the residents do not
# fill
SOCKET_KB = 256
PROCESS_KINDS = {
    claviger.RAFT_WORKER: 'raft_worker',
    'clav authentica': 'authenticator',
    'clav backend': 'backends',
}
VOLUMES = {
    'data': '/var/lib/claviger',
    'backups': '/var/backups/claviger',
    'logs': '/var/log/claviger',
}
CHARGED = 'claviger_backend_memory_bytes'
INCIDENTS = (
    'claviger_backend_crashes_total',
    'claviger_connections_evicted_total',
    'claviger_connections_refused_total',
)
# An operator logs in to the web console, runs a statement and logs out.  The
# token must then be invalid.
WEB_SESSION = '''web() { curl -sS --cacert $ETCDCTL_CACERT -H "Origin: https://$host:2377" -H "Authorization: Bearer $token" \\
        --json "$2" https://$host:2377/$1; }
    token=$(web login '{"user":"'$user'","password":"'$user'"}' | sed -n 's/.*"token":"\\([^"]*\\).*/\\1/p')
    for sql in "$query" LOGOUT; do web sql '{"sql":"'"$sql"'"}' | tail -n 1 | grep -v '"error"'; done
    web sql '{"sql":"SELECT 1"}' | grep '"error"' '''
QUERIES = [
    'SELECT count(*) FROM %s' % table
    for table in 'sessions watches usage denials effective_permissions permission_history leases tokens history'.split()
]


class Applications:
    """The program regress/t/clients/go/soak.go, on the administrator's system."""

    def __init__(self):
        shutil.copy(goclient.PROGRAM, WORK + '/admin/root/client')
        self.process = subprocess.Popen(
            admin.enter
            + [
                'bash',
                '-c',
                VARIABLES
                + '''
            CHECKS=soak URL=$ETCDCTL_ENDPOINTS CA=$ETCDCTL_CACERT CERT=$ETCDCTL_CERT KEY=$ETCDCTL_KEY exec /root/client''',
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            bufsize=1,
        )
        self.microseconds = collections.defaultdict(list)
        self.totals = collections.Counter()
        self.failures = []

    def send(self, **command):
        print(json.dumps(command), file=self.process.stdin)
        report = json.loads(self.process.stdout.readline())
        for kind, times in report['Microseconds'].items():
            self.microseconds[kind] += times
            self.totals[kind] += len(times)
        for failure in report['Failures'] or []:
            self.failures.append(failure)
            print('# ' + failure, flush=True)

    def start(self, n, password, reads=0):
        """Start or restart a resident.  Those with odd numbers ignore the
        password."""
        self.send(
            User=f'app{n}',
            Prefix=f'/app{n}/',
            Password='' if n % 2 else password,
            Certificate=f'{CLIENTS}app{n}',
            Reads=reads,
        )

    def latencies(self):
        """The columns of a sample for the calls since the previous one."""
        self.send()
        times, self.microseconds = self.microseconds, collections.defaultdict(
            list
        )
        return {
            f'{kind}_p{percent}_ms': sorted(times[kind])[
                len(times[kind]) * percent // 100
            ]
            / 1000
            for kind in series.CALLS
            if times[kind]
            for percent in (50, 99)
        }


def operate(what, script, system=None):
    """One of the administrator's tasks.  A failure is recorded, and the year
    goes on."""
    done = (system or admin).run('set -o pipefail\n' + VARIABLES + script)
    tasks[what] += 1
    if done.returncode != 0:
        failed_tasks.append(what)
        print(
            '# %s failed:\n# %s'
            % (what, done.stdout[-1000:].replace('\n', '\n# ')),
            flush=True,
        )


def sql(what, statements):
    """Runs the statements as root, at each member in turn."""
    operate(
        what,
        f"clavsql -D /var/lib/claviger <<'END'\n{statements}\nEND",
        members[MEMBERS[tasks[what] % 3]],
    )


def add_users():
    admin.must(
        f'for n in $(seq 1 2 {RESIDENTS}); do clav_ctl issue -C /srv/claviger app$n; done'
    )
    sql(
        'new users',
        ''.join(
            f"CREATE ROLE app{n}; GRANT READWRITE ON PREFIX '/app{n}/' TO app{n};"
            f"CREATE USER app{n} {'' if n % 2 else 'PASSWORD %r' % 'first'} IN ROLE app{n};"
            for n in range(RESIDENTS)
        )
        + ''.join(
            f"CREATE USER operator{n} PASSWORD 'operator{n}' IN ROLE root;"
            for n in range(OPERATORS)
        ),
    )


def fill_permission_history():
    """The history is limited to 2 MiB, which the year's changes alone would
    take most of the run to reach."""
    changes = "GRANT READ ON KEY '{0}' TO app0; REVOKE READ ON KEY '{0}' FROM app0;".format(
        'k' * 100
    )
    operate(
        'earlier changes',
        f'''for n in $(seq 7000); do echo "{changes}"; done | clavsql -D /var/lib/claviger >/dev/null
        clavsql -D /var/lib/claviger -At -c 'SELECT count(*) < 14000 FROM permission_history' | grep -x '[t1]' ''',
        members[MEMBERS[0]],
    )


def rotate_credentials(day):
    """One password and one certificate, as in doc/access/credentials.md."""
    n = RESIDENTS // 2 + 2 * day % (RESIDENTS // 2)
    member, previous = MEMBERS[day % 3], passwords[n]
    passwords[n] = f'day{day}'
    sql(
        'new password',
        f"ALTER USER app{n} PASSWORD '{passwords[n]}' RETAIN CURRENT PASSWORD;",
    )
    applications.start(n, passwords[n])
    sql('discarded password', f'ALTER USER app{n} DISCARD OLD PASSWORD;')
    curl = f'curl -sS --cacert $ETCDCTL_CACERT https://{member}:2379/v3/'
    operate(
        'login with the old password',
        f'''{curl}auth/authenticate -d '{{"name":"app{n}","password":"{previous}"}}' | grep 'authentication failed' ''',
    )

    operate(
        'new certificate',
        f'for x in crt key; do cp {CLIENTS}app{n + 1}.$x /root/old.$x; done; clav_ctl issue -C /srv/claviger --force app{n + 1}',
    )
    applications.start(n + 1, '')
    read = f'''{curl}kv/range --cert /root/old.crt --key /root/old.key -f -d '{{"key":"{claviger.b64(f'/app{n + 1}/k')}"}}'\n'''
    operate(
        'revocation',
        f'{read}ssh {member} clav_ctl revoke -C /etc/claviger /dev/stdin </root/old.crt\n! {read}',
    )


def daily_tasks(day):
    rotate_credentials(day)
    for member in members.values():
        operate('reload', 'systemctl reload claviger', member)
    turn, name = day // 3, MEMBERS[day % 3]
    operate('snapshot', 'systemctl start claviger-snapshot', members[name])
    operate(
        'web session',
        f"host={name} user=operator{turn % OPERATORS} query='{QUERIES[turn % len(QUERIES)]}'\n{WEB_SESSION}",
    )
    sql(
        'temporary role',
        f"GRANT app0 TO app{1 + day % (RESIDENTS - 1)} UNTIL '30 seconds'; SUGGEST ROLE FOR USER app{day % RESIDENTS};",
    )
    operate('health check', 'etcdctl endpoint health')


def weekly_tasks(week):
    operate(
        'new leader',
        f"""etcdctl move-leader $(etcdctl member list | awk -F', ' '$3 == "{MEMBERS[week % 3]}" {{ print $1 }}')""",
    )
    for member in members.values():
        operate(
            'log rotation',
            'logrotate -f /etc/logrotate.d/claviger-contrib',
            member,
        )


def monthly_tasks():
    operate('renewal', RENEW)
    operate('new master key', NEW_MASTER_KEY)
    # every backend then verifies its client again
    operate(
        'new second CA',
        '''
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -noenc -keyout /dev/null -subj /CN=partner |
            cat $ETCDCTL_CACERT - >/root/trusted.crt
        for host in $HOSTS; do
            ssh $host 'cd /etc/claviger/tls; cat >new.crt; chmod 644 new.crt; mv new.crt ca.crt; systemctl reload claviger' </root/trusted.crt
        done''',
    )


def service_file(member, name):
    """The words of a file in the server's cgroup."""
    return (
        pathlib.Path(
            f'/proc/{member.pid}/root/sys/fs/cgroup/system.slice/claviger.service',
            name,
        )
        .read_text()
        .split()
    )


def processes(member):
    """(pid, kind, MiB of private memory, descriptors) of each of the server's
    processes."""
    found = []
    for pid in service_file(member, 'cgroup.procs'):
        path = pathlib.Path('/proc', pid)
        try:
            kilobytes = int(
                (path / 'smaps_rollup')
                .read_text()
                .split('Pss_Anon:')[1]
                .split()[0]
            )
            found.append(
                (
                    pid,
                    PROCESS_KINDS.get(
                        (path / 'comm').read_text().strip(), 'others'
                    ),
                    kilobytes / 1024,
                    len(os.listdir(path / 'fd')),
                )
            )
        except (OSError, IndexError):
            pass  # it has just ended
    return found


def metrics(name):
    lines = admin.must(f'curl -sS http://{name}:2381/metrics').splitlines()
    return {
        metric: float(value)
        for metric, value in (
            line.rsplit(' ', 1) for line in lines if line and line[0] != '#'
        )
    }


def shared_mib(pid, name):
    """The pages of the process's shared mappings with this name, whichever
    process has touched them."""
    with open(f'/proc/{pid}/maps') as maps:
        files = [
            os.stat(f'/proc/{pid}/map_files/{line.split()[0]}')
            for line in maps
            if name in line
        ]
    return (
        sum({file.st_ino: file.st_blocks for file in files}.values())
        * 512
        / MIB
    )


def increases(owner, **counters):
    """How far the counters have risen since the owner's previous sample;
    nothing for its first."""
    previous, last_counters[owner] = last_counters.get(owner, {}), counters
    return {
        column: round(counters[column] - value, 2)
        for column, value in previous.items()
    }


def measure_machine():
    """The columns that show whether the machine itself has become slower, as a
    virtual one can."""
    user, nice, system, _, _, irq, softirq, steal = (
        int(ticks) / os.sysconf('SC_CLK_TCK')
        for ticks in pathlib.Path('/proc/stat').read_text().split()[1:9]
    )
    began = time.thread_time()
    hashlib.pbkdf2_hmac('sha256', b'', b'', 20000)
    return dict(
        increases(
            'machine',
            machine_busy_seconds=user + nice + system + irq + softirq,
            machine_stolen_seconds=steal,
        ),
        reference_sha256_ms=round((time.thread_time() - began) * 1000, 2),
    )


def measure(name):
    """The columns of a sample that concern one member."""
    row = collections.Counter()
    for pid, kind, mib, descriptors in processes(members[name]):
        row.update(
            {
                kind + '_mib': mib,
                (
                    'backend_descriptors'
                    if kind == 'backends'
                    else 'descriptors'
                ): descriptors,
            }
        )
        if kind == 'raft_worker':
            row['store_file_mib'], row['control_mib'] = shared_mib(
                pid, 'memfd:claviger-store'
            ), shared_mib(pid, '/dev/zero')
    row['private_mib'], row['shared_mib'], row['kernel_mib'] = memory[
        name
    ].usage()
    sizes = (
        members[name]
        .run('du -sk %s 2>/dev/null' % ' '.join(VOLUMES.values()))
        .stdout.split()[::2]
    )
    row.update(
        {
            volume + '_mib': int(size) / 1024
            for volume, size in zip(VOLUMES, sizes)
        }
    )
    values = metrics(name)
    row['store_mib'], row['charged_mib'] = (
        values['etcd_mvcc_db_total_size_in_use_in_bytes'] / MIB,
        values[CHARGED] / MIB,
    )
    row.update(
        increases(
            name,
            cpu_seconds=int(service_file(members[name], 'cpu.stat')[1]) / 1e6,
            major_faults=memory[name].major_faults(),
        )
    )
    return {column: round(value, 2) for column, value in row.items()}


def pids(of_backends):
    return {
        pid
        for member in members.values()
        for pid, kind, _, _ in processes(member)
        if (kind == 'backends') == of_backends
    }


def run_year(output):
    began = time.monotonic()
    writer = csv.DictWriter(output, series.COLUMNS)
    writer.writeheader()
    for day in range(DAYS):
        daily_tasks(day)
        if day % 7 == 6:
            weekly_tasks(day // 7)
        if day % 30 == 29:
            monthly_tasks()
        time.sleep(max(0, began + (day + 1) * DAY_SECONDS - time.monotonic()))
        common = dict(
            applications.latencies(),
            **measure_machine(),
            day=day + 1,
            seconds=round(time.monotonic() - began),
        )
        writer.writerows(
            dict(measure(name), member=name, **common) for name in MEMBERS
        )
        output.flush()


def disconnect():
    """Ends the applications, and compares the memory that this frees with what
    the servers have charged for them."""

    def used_and_charged_mib():
        return (
            sum(sum(group.usage()) for group in memory.values()),
            sum(metrics(name)[CHARGED] for name in MEMBERS) / MIB,
        )

    # of several samples, the one that is least likely to include a password
    # hash
    before = min(used_and_charged_mib() for _ in range(5))
    applications.process.stdin.close()
    applications.process.wait()
    claviger.wait_until(lambda: not pids(True), step=1)
    used_kb, charged_kb = (
        (a - b) * 1024 / len(MEMBERS) / RESIDENTS
        for a, b in zip(before, used_and_charged_mib())
    )
    tap.ok(
        used_kb <= charged_kb - SOCKET_KB + RELOAD_KB,
        'a connection has used %d kB, and was charged %d kB'
        % (used_kb, charged_kb),
    )


def check_logs():
    for name, member in members.items():
        journal = member.must('journalctl -u claviger -o cat')
        (RESULTS / (name + '.log')).write_text(journal)
        tap.unlike(
            journal, r'\b(FATAL|PANIC)\b', name + ' has logged no fatal error'
        )


problem = goclient.build()
if not tap.ok(not problem, 'the Go client program builds', problem):
    tap.done()
RESULTS.mkdir(parents=True, exist_ok=True)
memory = {name: Cgroup(MEMORY_MIB) for name in MEMBERS}
tasks, failed_tasks, passwords = (
    collections.Counter(),
    [],
    ['first'] * RESIDENTS,
)
last_counters = {}
with (
    hosts(memory, on_cloud_volumes=MEMBERS) as systems,
    open(RESULTS / 'soak.csv', 'w') as samples,
):
    admin, members = systems[0], dict(zip(MEMBERS, systems[1:]))
    admin.must(VARIABLES + INIT.rstrip() + OPTIONS + START + SNAPSHOTS)
    for system in members.values():
        # the packaged rule keeps the audit log for a year, so its size would
        # never level off in one
        system.must(
            "sed -i 's/rotate 366/rotate 4/' /etc/logrotate.d/claviger-contrib"
        )
    add_users()
    fill_permission_history()
    applications = Applications()
    for number in range(RESIDENTS):
        applications.start(
            number, passwords[number], FIRST_READS * (number < RESIDENTS // 2)
        )
    applications.send(Visitors=True)
    first_backends, first_others = pids(True), pids(False)
    run_year(samples)
    tap.equal(
        pids(False),
        first_others,
        'no permanent process of the servers has been restarted',
    )
    lasting = len(first_backends & pids(True))
    # half of the residents, and the client that adds the visitors
    tap.ok(
        lasting >= len(MEMBERS) * (RESIDENTS // 2 + 1),
        '%d connections have lasted all year' % lasting,
    )
    tap.equal(
        [metrics(name)[metric] for name in MEMBERS for metric in INCIDENTS],
        [0] * 9,
        'no backend has crashed, and no connection was evicted or refused',
    )
    disconnect()
    check_logs()
    admin.check(
        'the members have the same keys',
        VARIABLES
        + '''
        revision=$(etcdctl put last x -w fields | sed -n 's/"Revision" : //p')
        for host in $HOSTS; do ETCDCTL_ENDPOINTS=https://$host:2379 etcdctl get --prefix '' --rev $revision | sha256sum; done | uniq -c
        etcdctl alarm list''',
        r'\A *3 \w+ +-\n\Z',
    )
print('# calls: %s\n# tasks: %s' % (dict(applications.totals), dict(tasks)))
tap.is_empty(
    applications.failures[:20],
    'none of %d calls of the applications has failed'
    % sum(applications.totals.values()),
)
tap.is_empty(
    failed_tasks[:20],
    "none of the administrator's %d tasks has failed" % sum(tasks.values()),
)
tap.equal(
    [group.kills() for group in memory.values()],
    [0] * 3,
    'the kernel has killed no process for lack of memory',
)
series.plot(RESULTS / 'soak.csv', RESULTS / 'soak.png')
for title, growth in series.growth(RESULTS / 'soak.csv'):
    tap.ok(growth.is_level, '%s levels off: %s' % (title, growth))
tap.done()
