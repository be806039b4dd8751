#!/usr/bin/python3
# check-long: alone
"""A cluster runs from the arm64 tarball, in an emulated machine with Debian's
kernel for pages of 16 kB.

Emulation on x86-64 cannot reveal mistakes in the ordering of memory accesses.
"""
import glob
import re
import subprocess

import claviger
from claviger.deployment import document, tarball

TAP = claviger.Tap()
# everything takes about twenty times as long as usual
SETUP = '''export ETCDCTL_CACERT=$PWD/c/admin/ca.crt
export ETCDCTL_ENDPOINTS=https://localhost:2379,https://localhost:2389,https://localhost:2399
export CLAVIGER_HEARTBEAT_INTERVAL=1000 CLAVIGER_ELECTION_TIMEOUT=10000 CLAVIGER_WORKER_STALL_TIMEOUT=300s
export CLAVIGER_MODULE_TIMEOUT=60s CLAVIGER_HANDSHAKE_TIMEOUT=120s CLAVIGER_MEMORY_LIMIT=512MiB
# etcdctl 3.4 reads these options from the environment too late
etcdctl() { command etcdctl --dial-timeout=300s --command-timeout=300s "$@"; }
root() { etcdctl --cert c/admin/root.crt --key c/admin/root.key "$@"; }
sql() { clavsql -D data/$1 -U root -c "$2"; }
start() { for m; do clav_ctl start -C c/$m -l $m.log -t 600 >/dev/null || return; done; }
stop() { for m; do clav_ctl stop -C c/$m -t 600 >/dev/null || return; done; }
healthy() { for _ in 1 2 3 4 5; do root endpoint health >/dev/null 2>&1 && return; sleep 10; done; false; }
'''
SCENARIO = r'''```console
$ uname -m; grep -m 1 KernelPageSize /proc/self/smaps
aarch64
KernelPageSize: ... 16 kB
$ clav_ctl init -C c -D data --cluster m1=localhost,m2=localhost,m3=localhost --auth --passwords --encrypt c >/dev/null
$ start m1 m2 m3 && healthy
$ sql m1 "CREATE ROLE app; GRANT READWRITE ON PREFIX '/app/' TO app; CREATE USER alice PASSWORD 'secret' IN ROLE app" >/dev/null
$ etcdctl --user alice:secret put /app/a before
OK
$ etcdctl --user alice:secret put /other x
Error: etcdserver: permission denied
$ etcdctl --user alice:wrong get /app/a
Error: etcdserver: authentication failed, invalid user ID or password
$ sql m2 "SELECT name, sandbox FROM modules ORDER BY name"
... audit_log  | on, ... auth_delay | on...
$ grep -l "raft worker's sandbox is on" m?.log | wc -l
3
$ for n in 1 2 3 4 5; do head -c 700000 /dev/urandom | base64 >value$n; root put /large/$n <value$n; done | uniq -c
      5 OK
$ ETCDCTL_ENDPOINTS=https://localhost:2379 root snapshot save s.snap >/dev/null
$ leader=$(sql m1 "SELECT name FROM members WHERE is_leader" | grep -o 'm[123]'); pid=$(cat data/$leader/claviger.lock)
$ kill -9 -$pid
$ for _ in 1 2 3 4 5; do etcdctl --user alice:secret put /app/a after 2>/dev/null && break; done
OK
$ start $leader && healthy && sql $leader "GET '/app/a'"
... /app/a | after...
$ stop m1 m2 m3 && cat c/m?/audit | grep '"user":"alice"' | grep -c '/other'
1
$ clav_check -C c/m1 >/dev/null
$ for m in m1 m2 m3; do clav_restore s.snap -C c/$m --replace >/dev/null 2>restore.log || cat restore.log; done
$ start m1 m2 m3 && healthy
$ etcdctl --user alice:secret get /app/a
/app/a
before
$ root get /large/5 --print-value-only | grep . | cmp - value5
$ stop m1 m2 m3 && ! grep -E 'PANIC|FATAL|terminated by signal|Bad system call' m?.log
```'''


class Machine(tarball.Root):
    def __init__(self):
        super().__init__('arm64')
        self.preamble += SETUP
        libraries = tarball.debian_files('trixie', 'arm64', 'libc6')
        tarball.sh(
            f'''cd {self.dir}/usr/lib64; ln -s . aarch64-linux-gnu
            for library in ld-linux-aarch64.so.1 libc.so.6 libm.so.6 libresolv.so.2; do
                cp -L {libraries}/usr/lib/aarch64-linux-gnu/$library .
            done'''
        )

    def around(self):
        return (
            'mount -t devtmpfs dev /dev; ln -s /proc/self/fd /dev/fd; stty -onlcr; echo BEGIN',
            'echo LOGS; tail -n 300 /home/user/m?.log; poweroff -f',
        )

    def boot(self):
        (kernel,) = glob.glob(
            tarball.debian_files(
                'trixie', 'arm64', r'linux-image-[0-9].*-arm64-16k'
            )
            + '/boot/vmlinuz-*'
        )
        tarball.sh(
            f'cd {self.dir}; find . | busybox cpio -o -H newc >{self.dir}.cpio 2>/dev/null'
        )
        done = subprocess.run(
            [
                'qemu-system-aarch64',
                '-M',
                'virt',
                '-cpu',
                'max,pauth-impdef=on,sve=off',
                '-smp',
                '2',
                '-m',
                '4G',
                '-nographic',
                '-nic',
                'none',
                '-no-reboot',
                '-kernel',
                kernel,
                '-initrd',
                self.dir + '.cpio',
                '-append',
                'loglevel=0 panic=-1',
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            errors='replace',
            timeout=3600,
        )
        done.stdout, _, logs = done.stdout.partition('BEGIN\n')[2].partition(
            'LOGS\n'
        )
        print(re.sub('(?m)^', '# ', logs))
        return done


# etcdctl's log, and the notice of a stop that takes more than a moment
IGNORED = (
    r'(?m)^(\{"level":|clav_ctl: waiting for the server to verify ).*\n| +$'
)
Machine().check_examples(TAP, document.examples(SCENARIO), IGNORED)
TAP.done()
