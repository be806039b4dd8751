"""Debian's Patroni with PostgreSQL, for tests.

PostgreSQL does not run as root: then all of it runs as the user postgres.
Everything is on loopback, in DIR, which the test removes.
"""

import contextlib
import glob
import json
import os
import pwd
import signal
import subprocess
import tempfile
import time
import urllib.request

import claviger

BIN = max(glob.glob('/usr/lib/postgresql/*/bin'), default='')
USER = (
    pwd.getpwnam('postgres') if os.getuid() == 0 else pwd.getpwuid(os.getuid())
)
# more than the least that Patroni allows: on a busy machine, too, a leader is
# to lose its key when it is gone and not before
TTL, LOOP_WAIT, RETRY_TIMEOUT = 30, 2, 10
DIR = tempfile.mkdtemp(prefix='claviger-patroni-')
os.chmod(DIR, 0o755)


def own(path):
    if os.getuid() == 0:
        os.chown(path, USER.pw_uid, USER.pw_gid)
    return path


class Member:
    """One Patroni and its PostgreSQL.  `store` is the section etcd3 of its
    configuration."""

    def __init__(self, name, store, loop_wait=LOOP_WAIT):
        self.name = name
        self.dir = own_directory(os.path.join(DIR, name))
        self.rest, self.port = claviger.free_port(), claviger.free_port()
        self.config = os.path.join(self.dir, 'patroni.json')
        self.log = os.path.join(self.dir, 'patroni.log')
        with open(self.config, 'w') as file:
            json.dump(self.settings(store, loop_wait), file)  # JSON is YAML
        own(self.config)
        os.chmod(self.config, 0o600)
        self.process = None

    def settings(self, store, loop_wait):
        logins = {
            role: {'username': role, 'password': 'secret'}
            for role in ('superuser', 'replication', 'rewind')
        }
        logins['superuser']['username'] = 'postgres'
        return {
            'scope': 'demo',
            'namespace': '/service/',
            'name': self.name,
            'restapi': {
                'listen': '127.0.0.1:%d' % self.rest,
                'connect_address': '127.0.0.1:%d' % self.rest,
            },
            'etcd3': store,
            'bootstrap': {
                'dcs': {
                    'ttl': TTL,
                    'loop_wait': loop_wait,
                    'retry_timeout': RETRY_TIMEOUT,
                    'maximum_lag_on_failover': 1048576,
                    'postgresql': {'use_pg_rewind': True},
                },
                'initdb': [
                    {'encoding': 'UTF8'},
                    {'locale': 'C'},
                    {'auth-host': 'md5'},
                    {'auth-local': 'trust'},
                    'data-checksums',
                ],
            },
            'postgresql': {
                'listen': '127.0.0.1:%d' % self.port,
                'connect_address': '127.0.0.1:%d' % self.port,
                'data_dir': os.path.join(self.dir, 'data'),
                'bin_dir': BIN,
                'pgpass': os.path.join(self.dir, 'pgpass'),
                'authentication': logins,
                'pg_hba': [
                    'local all all trust',
                    'host replication replication 127.0.0.1/32 md5',
                    'host all all 127.0.0.1/32 md5',
                ],
                'parameters': {
                    'unix_socket_directories': self.dir,
                    'fsync': 'off',
                    'shared_buffers': '16MB',
                    'max_connections': 20,
                    'max_worker_processes': 2,
                    # a killed PostgreSQL would otherwise leave its
                    # segments in /dev/shm
                    'dynamic_shared_memory_type': 'mmap',
                },
            },
        }

    def start(self):
        with open(self.log, 'ab') as log:
            self.process = subprocess.Popen(
                as_user(['patroni', self.config]),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.dir,
                start_new_session=True,
            )

    def stop(self):
        """Through the pid of Patroni itself: runuser would kill its child two
        seconds after a signal."""
        with open(
            '/proc/{0}/task/{0}/children'.format(self.process.pid)
        ) as file:
            os.kill(
                int(file.read()) if os.getuid() == 0 else self.process.pid,
                signal.SIGTERM,
            )
        self.process.wait(120 * claviger.SLOW)
        self.process = None

    def role(self):
        """primary, replica, or what is missing."""
        try:
            with urllib.request.urlopen(
                'http://127.0.0.1:%d/patroni' % self.rest, timeout=30
            ) as answer:
                said = json.load(answer)
        except urllib.error.HTTPError as error:
            said = json.loads(error.read() or b'{}')
        except OSError as error:
            return str(error)
        if said.get('state') != 'running':
            return said.get('state')
        return (
            'primary'
            if said.get('role') in ('master', 'primary')
            else said.get('role')
        )

    def sql(self, text):
        done = subprocess.run(
            [
                'psql',
                '-XAtq',
                '-h',
                '127.0.0.1',
                '-p',
                str(self.port),
                '-U',
                'postgres',
                '-c',
                text,
                'postgres',
            ],
            capture_output=True,
            text=True,
            timeout=120 * claviger.SLOW,
            env=dict(os.environ, PGPASSWORD='secret'),
        )
        return (
            done.stdout.strip() if done.returncode == 0 else done.stderr.strip()
        )

    def postmaster(self):
        try:
            with open(os.path.join(self.dir, 'data', 'postmaster.pid')) as file:
                return int(file.readline())
        except (OSError, ValueError):
            return None

    def kill(self):
        """As if its machine were gone: Patroni and PostgreSQL at once."""
        pids = [self.process.pid] if self.process else []
        if self.process:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            self.process = None
        postmaster = self.postmaster()
        if postmaster:
            children = '/proc/%d/task/%d/children' % (postmaster, postmaster)
            try:
                with open(children) as file:
                    pids += [int(pid) for pid in file.read().split()]
            except OSError:
                pass
            for pid in [postmaster] + pids[1:]:
                try:
                    os.kill(pid, signal.SIGKILL)
                except ProcessLookupError:
                    pass
            self._remove_segment()

    def _remove_segment(self):
        """The System V segment of a killed PostgreSQL would stay until the
        machine restarts.  Line 7 of postmaster.pid has its key and its id."""
        with (
            contextlib.suppress(OSError, IndexError),
            open(os.path.join(self.dir, 'data', 'postmaster.pid')) as file,
        ):
            segment = file.readlines()[6].split()[1]
            subprocess.run(['ipcrm', '-m', segment], capture_output=True)

    def log_text(self):
        with open(self.log, errors='replace') as file:
            return file.read()

    def log_end(self):
        return self.log_text()[-3000:]


def own_directory(path):
    os.mkdir(path, 0o700)
    return own(path)


def as_user(command):
    return (
        ['runuser', '-u', 'postgres', '--'] + command
        if os.getuid() == 0
        else command
    )


def wait_for(condition, seconds):
    """Seconds that it took, or None."""
    begin = time.time()
    while time.time() - begin < seconds * claviger.SLOW:
        if condition():
            return time.time() - begin
        time.sleep(0.2)
    return None


def patronictl(member, *arguments):
    done = subprocess.run(
        as_user(['patronictl', '-c', member.config, *arguments]),
        capture_output=True,
        text=True,
        timeout=300 * claviger.SLOW,
        cwd=member.dir,
    )
    return done.returncode, done.stdout + done.stderr
