"""The machines of doc/production.md in a second, without the packages and
systemd that production.py needs.

The test's own namespaces are the administration machine.  Each host has a
network and small volumes of its own, and scripts stand in for ssh and
systemctl.  So the chapter's steps 2 to 5 run as printed, with the programs of
this build.
"""

import os
import pathlib
import subprocess

import claviger
from claviger.deployment import document, production
from claviger.harness import privileges

HOSTS = production.NAMES[1:4]
VOLUMES_MIB = {
    '/var/lib/claviger': 1024,
    '/var/backups/claviger': 64,
    '/var/log/claviger': 64,
    '/etc/claviger': 1,
}
SERVER_LOG = '/var/log/claviger/journal'
SYNC_MICROSECONDS = 5000


class Machines(document.Shell):
    """A shell on the administration machine.  Runs the test again in new
    namespaces, or skips it."""

    def __init__(self, tap, hosts=HOSTS):
        if not privileges.may_mount(tap, 'the whole test'):
            tap.done()
        document.use_own_network(tap, own_mounts=True)
        super().__init__()
        del self.env['CLAVIGER_LISTEN_CONSOLE']
        # overlays keep all changes away from the real machine
        self.run(
            f'''mkdir layers bin; mount -t tmpfs layers layers
            for dir in /etc /srv /var/lib /var/log /var/backups; do
                mkdir -p layers$dir/{{upper,work}}
                mount -t overlay -o lowerdir=$dir,upperdir=layers$dir/upper,workdir=layers$dir/work overlay $dir
            done
            umount -l layers
            mkdir -p /srv/claviger {' '.join(VOLUMES_MIB)}; mount -t tmpfs -o mode=700 admin /srv/claviger
            sed -i /^claviger:/d /etc/passwd /etc/group
            echo claviger:x:0:0::/: >>/etc/passwd; echo claviger:x:0: >>/etc/group
            for n in 1 2 3 4; do echo 10.0.0.1$n kv$n; done >/etc/hosts; echo 127.0.0.1 localhost >>/etc/hosts'''
        )
        self.pids = {name: self._add_host(name) for name in hosts}
        production.connect([os.getpid(), *self.pids.values()])
        self._add_program(
            'ssh',
            f'pid=$(cat {self.dir}/$1.pid); shift; exec nsenter -m -n -t $pid bash -c "$*"',
        )
        self._add_program(
            'systemctl',
            f'''set -a; . /etc/default/claviger
            case $* in
                *.timer) ;;
                'start claviger-snapshot') env $(grep ^ETCDCTL /etc/claviger/snapshot.env) clav_backup /var/backups/claviger;;
                'reload claviger' | 'stop claviger') clav_ctl $1;;
                *) {os.path.abspath(claviger.BUILDDIR)}/bench/b_slowsync {SYNC_MICROSECONDS} claviger >{SERVER_LOG} 2>&1 &
            esac''',
        )
        self.env['PATH'] = self.path('bin') + ':' + self.env['PATH']
        self.preamble = production.VARIABLES

    def _add_host(self, name):
        """Returns the ID of a process that keeps the host's namespaces alive."""
        mounts = ''.join(
            f'mount -t tmpfs -o size={mib}m,mode=700 {name} {path}; '
            for path, mib in VOLUMES_MIB.items()
        )
        process = subprocess.Popen(
            [
                'unshare',
                '-m',
                '-n',
                'sh',
                '-ec',
                f'{mounts}ip link set lo up; echo $$ | tee {name}.pid; exec sleep inf',
            ],
            cwd=self.dir,
            stdout=subprocess.PIPE,
        )
        return int(process.stdout.readline())

    def _add_program(self, name, script):
        self.run(
            f'cat >bin/{name}; chmod +x bin/{name}', f'#!/bin/sh\n{script}\n'
        )

    def start(self, options, settings):
        """Steps 2 and 3.  A process can have only one seccomp filter with
        notifications, which is that of b_slowsync."""
        self.run(
            f'{production.INIT.rstrip()} {options} -- --module-sandbox=false {settings}'
        )
        done = self.attempt(
            'unset ETCDCTL_COMMAND_TIMEOUT ETCDCTL_DIAL_TIMEOUT\n'
            + production.START
        )
        assert done.returncode == 0, done.stdout + self.logs()

    def file(self, host, path):
        return pathlib.Path(f'/proc/{self.pids[host]}/root{path}')

    def logs(self):
        return ''.join(
            self.file(host, SERVER_LOG).read_text(errors='replace')
            for host in HOSTS
        )
