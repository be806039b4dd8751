#!/usr/bin/python3
# check-long: alone
"""The packages of `make deb` in a clean Debian, from installation to purge.

Needs root, apt's mirror and cgroup2.  The system runs its own systemd (see
boot), because the scripts of the packages do most of their work only there.
"""
import glob
import os
import pathlib
import tempfile

from claviger import TOP
from claviger.deployment.systems import booted, host, repack, tap

work = pathlib.Path(tempfile.mkdtemp())
PACKAGES = 'claviger claviger-tools claviger-contrib claviger-dev'
READ_KEY = 'etcdctl --user root:secret get k'
BLUE = 'etcdctl --endpoints unix:///run/claviger-blue/socket'


def install(root):
    """Install in a chroot, and put the same packages with a higher version in
    /new."""
    host.must(
        f'''. src/tools/packages.sh
        bootstrap_debian {root} --include=systemd,dbus,logrotate,gcc,make,libssl-dev,python3 \
            --customize-hook='copy-in dist/deb /' \
            --customize-hook='chroot "$1" sh -c "apt-get install -qy --no-install-recommends /deb/*.deb"'
        echo 127.0.0.1 localhost >{root}/etc/hosts'''
    )
    host.must(
        repack(
            ' '.join(
                f'dist/deb/{package}_*.deb' for package in PACKAGES.split()
            ),
            root / 'new',
        )
    )
    tap.equal(
        [
            p
            for p in glob.glob('**', root_dir='doc', recursive=True)
            if not (root / 'usr/share/doc/claviger' / p).exists()
        ],
        [],
        'all of doc/ is packaged',
    )


def test_server(s):
    s.soon('systemd is up', 'systemctl is-active multi-user.target')
    s.check(
        'each program runs, and has a man page and completions',
        '''cd /usr/bin
        for p in clav*; do
            $p --version
            ls ../share/{man/man1/$p.1.gz,bash-completion/completions/$p,zsh/vendor-completions/_$p}
        done''',
    )
    s.check(
        'systemd accepts the units',
        'systemd-analyze verify --man=no /lib/systemd/system/claviger*',
        r'\A\Z',
    )
    s.check(
        'nothing starts by itself',
        'ls -A /var/lib/claviger; find /etc/systemd -name "clav*"',
        r'\A\Z',
    )
    s.check(
        'the server starts without privileges',
        '''
        echo CLAVIGER_LOG_OUTPUTS=stderr,/var/log/claviger/server.log >>/etc/default/claviger
        # without this controller the unit has no CPU cgroup, and the default lowers no priority
        grep -qw cpu /sys/fs/cgroup/cgroup.controllers || echo CLAVIGER_BACKEND_NICE=15 >>/etc/default/claviger
        systemctl enable --now claviger
        etcdctl put k precious; etcdctl user add backup:sesame; etcdctl user grant-role backup clav_snapshot
        etcdctl user add root:secret; etcdctl auth enable
        cat /proc/$(systemctl show -P MainPID claviger)/status''',
        r'Uid:\t[1-9].*CapBnd:\t0+\n.*Seccomp:\t2',
    )
    s.check(
        'the unit has a share of the processors, and lets backends lower their priority',
        'systemctl show -p CPUWeight -p SystemCallFilter claviger',
        r'CPUWeight=100\n.* setpriority ',
    )
    s.check(
        'and the lessor has lowered its priority',
        '''
        grep -hs '(clav lessor)' /proc/[0-9]*/stat | sed 's/.*) //' | cut -d ' ' -f 17''',
        r'\A1[5-9]\s*\Z',
    )
    print('#', s.must('systemd-analyze security claviger | tail -n 1').strip())
    s.check(
        'a reload with a mistake fails, and the server goes on',
        f'''
        echo 'nonsense = 1;' >/var/lib/claviger/claviger.conf
        systemctl reload claviger && exit 1
        rm /var/lib/claviger/claviger.conf; systemctl reload claviger; {READ_KEY}''',
        'precious',
    )
    s.must('systemctl kill --kill-whom=main -s KILL claviger')
    s.soon(
        'a killed server returns',
        f'[ $(systemctl show -P NRestarts claviger) = 1 ]; {READ_KEY}',
    )
    s.check(
        'an instance without settings does not start',
        '! systemctl start claviger@typo && ! ls /var/lib/*typo',
    )
    s.check(
        'an instance has its own keys',
        f'''
        printf 'CLAVIGER_%s\\n' LISTEN_CLIENT_URLS=http://localhost:2479,unix:///run/claviger-blue/socket \
            LOG_OUTPUTS=/var/log/claviger-blue/server.log >/etc/default/claviger-blue
        systemctl enable --now claviger@blue; {BLUE} put k azure; {READ_KEY}''',
        'precious',
    )
    s.check(
        'an instance runs the directory of clav_ctl init --tls',
        '''
        d=/var/lib/claviger-tls
        install -d -o claviger -g claviger -m 700 $d; runuser -u claviger -- clav_ctl init -D $d --tls
        echo CLAVIGER_LISTEN_CLIENT_URLS=https://localhost:2579 >/etc/default/claviger-tls
        printf 'ETCDCTL_%s\\n' ENDPOINTS=https://localhost:2579 CACERT=$d/tls/ca.crt CERT=$d/tls/root.crt \
            KEY=$d/tls/root.key >/etc/claviger/snapshot-tls.env
        systemctl start claviger@tls; systemctl start claviger-snapshot@tls; systemctl stop claviger@tls''',
    )


def test_modules(s):
    s.check(
        'the example builds with claviger-dev',
        '''cp -r /usr/share/doc/claviger-dev/examples /root/example
        make -C /root/example MODULE_MK=/usr/lib/claviger/module.mk install''',
    )
    s.check(
        'modules start under the hardening',
        '''cd /var/lib/claviger
        echo welcome >/etc/claviger/guests
        perl -e 'print "ann:", crypt("welcome", q($6$saltsalt$)), ":guest\\n"' >/etc/claviger/users
        chown claviger /etc/claviger/{guests,users}; chmod 600 /etc/claviger/{guests,users}
        printf '%s required pam_permit.so\\n' auth account >/etc/pam.d/claviger
        printf 'host %s\\n' 'root,backup all password' 'pam all auth_pam role=guest' \
            'ann all auth_file file=/etc/claviger/users' 'web all auth_http url=http://127.0.0.1:1/' \
            'dir all auth_ldap uri=ldap://127.0.0.1:1 prefix="uid=" suffix=",dc=x"' \
            'all all example password_file=/etc/claviger/guests' >claviger_hba.conf
        echo 'modules = "audit_log file=/var/log/claviger/audit; auth_delay; password_policy";' >claviger.conf
        systemctl reload claviger
        export ETCDCTL_USER=root:secret; etcdctl role add guest; etcdctl role grant-permission guest read k''',
    )
    for user in ('guest-1', 'pam', 'ann'):
        s.check(
            'a module lets in ' + user,
            f'etcdctl --user {user}:welcome get k',
            'precious',
        )


def test_logrotate(s):
    s.check('logrotate runs', 'logrotate -f /etc/logrotate.conf', r'\A\Z')
    s.soon(
        'the servers and the audit write to new files',
        READ_KEY
        + '; for f in /var/log/claviger{/server.log,/audit,-blue/server.log}{,.1}; do test -s $f; done',
    )


def test_snapshots(s):
    read_metrics = 'runuser -u nobody -- cat /var/lib/prometheus/node-exporter/claviger-snapshot'
    s.must('mkdir -p /var/lib/prometheus/node-exporter')
    s.check(
        'no snapshot without a login', '! systemctl start claviger-snapshot'
    )
    s.check(
        'node_exporter can read that no backup has succeeded',
        read_metrics + '.prom',
        r'\} 0\n',
    )
    s.check(
        'an instance must name its server',
        '''touch /etc/claviger/snapshot-blue.env
        ! systemctl start claviger-snapshot@blue && [ ! -e /var/backups/claviger/blue ]''',
    )
    s.must(
        '''printf '%s\\n' ETCDCTL_USER=backup ETCDCTL_PASSWORD=sesame 'SNAPSHOT_OPTIONS=--keep 1 --reserve 0' \
            >>/etc/claviger/snapshot.env
        echo ETCDCTL_ENDPOINTS=unix:///run/claviger-blue/socket >/etc/claviger/snapshot-blue.env
        for d in /run/systemd/system/claviger-snapshot{,@}.timer.d; do
            mkdir $d; printf '%s\\n' [Timer] OnActiveSec=1 AccuracySec=1 RandomizedDelaySec=0 >$d/soon.conf
        done
        systemctl enable --now claviger-snapshot.timer claviger-snapshot@blue.timer'''
    )
    s.soon(
        'the timers take snapshots', 'ls /var/backups/claviger{,/blue}/*.snap'
    )
    s.soon(
        'node_exporter can read the time of each backup',
        f"[ $({read_metrics}{{,-blue}}.prom | grep -c '}} [1-9]') = 2 ]",
    )
    s.must('rm -r /run/systemd/system/claviger*.d; systemctl daemon-reload')
    s.check(
        'the password is hidden',
        '''{ journalctl; systemctl show claviger-snapshot; } | grep sesame && exit 1
        stat -c %U:%a /etc/claviger/snapshot.env''',
        'root:600',
    )
    s.check(
        'a full disk costs no snapshot',
        '''d=/var/backups/claviger
        mount -t tmpfs -o size=1m tmpfs $d; trap "umount $d" EXIT
        systemctl reset-failed; systemctl start claviger-snapshot
        cat /dev/zero >$d/filler || before=$(ls -A $d)
        systemctl start claviger-snapshot && exit 1
        [ "$(ls -A $d)" = "$before" ]; clav_dump --summary $d/*.snap
        rm $d/filler; systemctl start claviger-snapshot''',
    )
    s.check(
        'the snapshot timers start those that trim the archives',
        'systemctl is-active claviger-archive-trim{,@blue}.timer',
        r'\Aactive\nactive\n\Z',
    )
    s.check(
        'an archive that fills a volume of the operator is trimmed',
        '''d=/srv/backups
        mount --mkdir -t tmpfs -o size=8m,uid=claviger,mode=700 tmpfs $d; install -d -o claviger -m 700 $d/archive
        mkdir /run/systemd/system/claviger{,-snapshot}@flood.service.d
        printf '%s\\n' [Service] ReadWritePaths=$d | tee /run/systemd/system/claviger{,-snapshot}@flood.service.d/paths.conf
        printf 'CLAVIGER_%s\\n' LISTEN_CLIENT_URLS=http://localhost:2679 ARCHIVE_DIRECTORY=$d/archive ARCHIVE_TIMEOUT=10 \\
            >/etc/default/claviger-flood
        export ETCDCTL_ENDPOINTS=http://localhost:2679
        printf '%s\\n' ETCDCTL_ENDPOINTS=$ETCDCTL_ENDPOINTS SNAPSHOT_DIR=$d 'SNAPSHOT_OPTIONS=--reserve 1' >/etc/claviger/snapshot-flood.env
        systemctl daemon-reload; systemctl start claviger@flood; systemctl start claviger-snapshot@flood
        until [ $(df -k --output=avail $d | tail -n 1) -lt 800 ]; do
            printf '\\nput k v\\n\\nput k %0100000d\\n\\n' 0 | etcdctl txn >/dev/null
        done
        systemctl start claviger-archive-trim@flood; systemctl stop claviger@flood
        ls $d/*[0-9].snap $d/*.extra.snap; [ $(df -k --output=avail $d | tail -n 1) -gt 4000 ]
        umount $d; rm -r /run/systemd/system/claviger*.d /etc/default/claviger-flood /etc/claviger/snapshot-flood.env''',
    )
    s.check(
        'the job fails until its upload command succeeds',
        '''d=/var/backups/claviger; systemctl reset-failed
        echo "SNAPSHOT_UPLOAD_COMMAND='cp \\"\\$1\\" $d/copies/'" >>/etc/claviger/snapshot.env
        systemctl start claviger-snapshot && exit 1
        install -d -o claviger $d/copies; systemctl start claviger-snapshot; cmp $d/*.snap $d/copies/*.snap''',
    )
    s.check(
        'a snapshot is restored as doc/administration/backup.md says',
        f'''
        etcdctl --user root:secret put k spoilt
        systemctl stop claviger
        runuser -u claviger -- clav_restore /var/backups/claviger/*.snap --data-dir /var/lib/claviger --replace
        systemctl start claviger; {READ_KEY}''',
        'precious',
    )


def test_upgrade(s):
    pids = 'systemctl show -P MainPID claviger claviger@blue'
    settings = 'cat /etc/default/claviger* /etc/claviger/*; ls -l /etc/claviger; find /etc/systemd -name "clav*" | sort'
    pids_before, settings_before = s.must(pids).split(), s.must(settings)
    # as in a release without this timer
    s.must('systemctl stop claviger-archive-trim.timer')
    s.check('upgrade', 'apt-get install -qy /new/*.deb', '4 upgraded')
    tap.equal(
        set(s.must(pids).split()) & {'0', *pids_before},
        set(),
        'running servers are restarted',
    )
    s.check(
        'a stopped server stays stopped', '! systemctl is-active claviger@tls'
    )
    s.check('the timer goes on', 'systemctl is-active claviger-snapshot.timer')
    s.check(
        'the upgrade starts the timer that trims the archive',
        'systemctl is-active claviger-archive-trim.timer',
    )
    tap.equal(s.must(settings), settings_before, 'settings survive')
    s.check(
        'keys and authentication survive',
        f'{READ_KEY}; {BLUE} get k; ! etcdctl get k',
        'precious.*azure',
    )


def test_removal(s):
    s.check(
        'removal keeps the settings',
        f'''rm /usr/lib/claviger/example.so; apt-get remove -qy {PACKAGES}
        grep sesame /etc/claviger/snapshot.env''',
    )
    s.check(
        'and stops all units',
        'systemctl list-units --no-legend --state=active -t service,timer "clav*"',
        r'\A\Z',
    )
    s.check('logrotate still runs', 'logrotate -f /etc/logrotate.conf', r'\A\Z')
    s.check(
        'a purge names what it keeps',
        'apt-get purge -qy claviger claviger-contrib',
        'keeping /var/lib/claviger;.*keeping /var/lib/claviger-blue;.*keeping /var/backups/claviger;',
    )
    s.check(
        'and leaves no file of the packages',
        'find /usr /etc/systemd /etc/logrotate.d /var/lib/prometheus -name "clav*" -o -name "_clav*"; [ ! -e /etc/claviger/snapshot.env ]',
        r'\A\Z',
    )
    s.check(
        'a new installation finds the keys',
        f'''dpkg -i /new/*.deb
        systemctl is-active claviger && exit 1
        sed -i /example/d /var/lib/claviger/claviger_hba.conf; systemctl start claviger; {READ_KEY}''',
        'precious',
    )


os.chdir(TOP)
host.check(
    'lintian has no errors or warnings',
    'lintian --allow-root --fail-on error,warning dist/deb/*.changes',
)
install(work / 'debian')
with booted(work / 'debian', 'systemd', '/lib/systemd/systemd') as (
    system,
    _,
    _,
):
    for test in (
        test_server,
        test_modules,
        test_logrotate,
        test_snapshots,
        test_upgrade,
        test_removal,
    ):
        test(system)
tap.done()
