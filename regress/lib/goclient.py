"""The program in regress/clients/go, which uses etcd's Go client.

Its modules come from the Go module proxy, into the build directory.  GO names another go than
Debian's.
"""
import concurrent.futures
import fcntl
import json
import os
import shutil
import subprocess
import threading

import claviger

SOURCE = os.path.join(claviger.TOP, 'regress', 'clients', 'go')
WORK = os.path.join(claviger.BUILDDIR, 'go')
PROGRAM = os.path.join(WORK, 'client')


def build():
    """Builds the program; returns what is wrong, or ''."""
    # Debian's go brings a compiled standard library; later releases compile it first
    go = os.environ.get('GO') or shutil.which('/usr/lib/go-1.19/bin/go') or 'go'
    # modcacherw: so that the build directory can be removed
    env = dict(os.environ, GOPATH=os.path.join(WORK, 'path'), GOCACHE=os.path.join(WORK, 'cache'), GOTOOLCHAIN='local',
               GOFLAGS='-modcacherw -buildvcs=false')
    os.makedirs(WORK, exist_ok=True)
    try:
        print('# ' + subprocess.run([go, 'version'], capture_output=True, text=True, env=env).stdout.strip())
        with open(os.path.join(WORK, 'lock'), 'w') as lock:
            # another test may build it at the same time
            fcntl.flock(lock, fcntl.LOCK_EX)
            # without optimization the compiler needs a fifth less time
            done = subprocess.run([go, 'build', '-gcflags=all=-N -l -dwarf=false', '-gcflags=std=', '-o', PROGRAM, '.'],
                                  capture_output=True, text=True, env=env, cwd=SOURCE, timeout=600)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    with open(os.path.join(SOURCE, 'go.mod')) as file:
        print('# ' + next(line.strip() for line in file if 'go.etcd.io/etcd/client/v3' in line), flush=True)
    return '' if done.returncode == 0 else done.stdout + done.stderr


class Writer:
    """One clientv3.Client of root.  It logs in at the first put, and ends with this process."""

    def __init__(self, password):
        self._program = subprocess.Popen([PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1,
                                         env=dict(os.environ, CHECKS='writer', ROOT_PASSWORD=password))
        self._results = {}
        self._sending = threading.Lock()
        threading.Thread(target=self._read, daemon=True).start()

    def put(self, endpoints, key, value, seconds):
        """A putResult of writer.go as a dict.  Any thread may call; values must differ."""
        result = self._results[value] = concurrent.futures.Future()
        with self._sending:
            print(json.dumps(dict(Endpoints=endpoints, Key=key, Value=value, Seconds=seconds)), file=self._program.stdin)
        return result.result(seconds + 60 * claviger.SLOW)

    def _read(self):
        for result in map(json.loads, self._program.stdout):
            self._results.pop(result['Value']).set_result(result)
