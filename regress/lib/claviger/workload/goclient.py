"""The program in regress/t/clients/go, which uses etcd's Go client.

Its modules come from the Go module proxy, into the build directory.  GO names
another go than that on PATH.  GO_CLIENT names a program that is already built,
for example with another release of the client.
"""

import collections
import concurrent.futures
import fcntl
import itertools
import json
import os
import subprocess
import threading
import time

import claviger

SOURCE = os.path.join(claviger.TOP, 'regress', 't', 'clients', 'go')
WORK = os.path.join(claviger.BUILDDIR, 'go')
PROGRAM = os.environ.get('GO_CLIENT') or os.path.join(WORK, 'client')


def build(source=SOURCE, program=PROGRAM):
    """Builds the program; returns what is wrong, or ''."""
    if program == os.environ.get('GO_CLIENT'):
        return ''
    go = os.environ.get('GO') or 'go'
    # modcacherw: so that the build directory can be removed
    env = dict(
        os.environ,
        GOPATH=os.path.join(WORK, 'path'),
        GOCACHE=os.path.join(WORK, 'cache'),
        GOTOOLCHAIN='auto',
        GOFLAGS='-modcacherw -buildvcs=false',
    )
    os.makedirs(WORK, exist_ok=True)
    try:
        print(
            '# '
            + subprocess.run(
                [go, 'version'],
                capture_output=True,
                text=True,
                env=env,
                cwd=source,
            ).stdout.strip()
        )
        with open(os.path.join(WORK, 'lock'), 'w') as lock:
            # another test may build it at the same time
            fcntl.flock(lock, fcntl.LOCK_EX)
            # without optimization the compiler needs a fifth less time
            done = subprocess.run(
                [
                    go,
                    'build',
                    '-gcflags=all=-N -l -dwarf=false',
                    '-gcflags=std=',
                    '-o',
                    program,
                    '.',
                ],
                capture_output=True,
                text=True,
                env=env,
                cwd=source,
                timeout=600,
            )
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    with open(os.path.join(source, 'go.mod')) as file:
        print(
            '# '
            + next(
                line.strip()
                for line in file
                if 'go.etcd.io/etcd/client/v3' in line
            ),
            flush=True,
        )
    return '' if done.returncode == 0 else done.stdout + done.stderr


class RootClient:
    """One clientv3.Client of root.  It logs in at the first put, and ends with
    this process."""

    def __init__(self, password, **env):
        self._program = subprocess.Popen(
            [PROGRAM],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            bufsize=1,
            env=dict(
                os.environ, CHECKS='writer', ROOT_PASSWORD=password, **env
            ),
        )
        self._results = {}
        self._sending = threading.Lock()
        threading.Thread(target=self._read, daemon=True).start()

    def put(self, endpoints, key, value, seconds):
        """A putResult of writer.go as a dict.  Any thread may call; values must
        differ."""
        result = self._results[value] = concurrent.futures.Future()
        with self._sending:
            print(
                json.dumps(
                    dict(
                        Endpoints=endpoints,
                        Key=key,
                        Value=value,
                        Seconds=seconds,
                    )
                ),
                file=self._program.stdin,
            )
        return result.result(seconds + 60 * claviger.SLOW)

    def _read(self):
        for result in map(json.loads, self._program.stdout):
            self._results.pop(result['Value']).set_result(result)


class Load:
    """Each writer counts in a key of its own, with one put at a time.
    claviger.Writer is unsuitable, because the retries and the failover of
    etcd's Go client are under test.

    The keys are k0, k1 and so on, after `prefix`.  A writer waits for `pause`
    seconds between its puts.
    """

    def __init__(self, endpoints, password, writers, prefix='', pause=0, **env):
        self.client = RootClient(password, **env)
        self.keys = ['%sk%d' % (prefix, i) for i in range(writers)]
        self.pause = pause
        self.endpoints = endpoints
        self.results = [[] for _ in range(writers)]
        self.is_over = False
        self.threads = [
            threading.Thread(target=self.write, args=(i,), daemon=True)
            for i in range(writers)
        ]
        for thread in self.threads:
            thread.start()

    def write(self, i):
        for n in itertools.takewhile(
            lambda _: not self.is_over, itertools.count()
        ):
            self.results[i].append(
                self.client.put(
                    self.endpoints,
                    self.keys[i],
                    '%d/%d' % (i, n),
                    30 * claviger.SLOW,
                )
            )
            time.sleep(self.pause)

    def failures_during(self, step):
        """The failed puts from the beginning of the step until each writer has
        made 20 more."""
        before = [len(results) for results in self.results]
        step()
        after = [len(results) + 20 for results in self.results]
        assert claviger.wait_until(
            lambda: all(
                len(results) >= n for results, n in zip(self.results, after)
            ),
            60,
        )
        return [
            result
            for results, n in zip(self.results, before)
            for result in results[n:]
            if result['Code'] != 0
        ]

    def end(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()

    def lost_or_repeated(self, get):
        """The problems in the results; get(key) returns the key's value as
        text."""
        return [
            problem
            for key, results in zip(self.keys, self.results)
            for problem in _lost_or_repeated(results, get(key))
        ]


class Traffic:
    """One clientv3.Client that puts new keys below a prefix, reads, watches,
    renews a lease and logs in.

    .rounds grows by a roundResult of traffic.go about twice a second.  Times
    are those of time.time().
    """

    def __init__(self, urls, user, password, prefix, **env):
        self._program = subprocess.Popen(
            [PROGRAM],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=dict(
                os.environ,
                CHECKS='traffic',
                URL=','.join(urls),
                CLIENT_USER=user,
                CLIENT_PASSWORD=password,
                PREFIX=prefix,
                CLAVIGER_SLOW=str(claviger.SLOW),
                **env,
            ),
        )
        self.rounds = []
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self):
        for line in self._program.stdout:
            self.rounds.append(json.loads(line))

    def end(self):
        self._program.stdin.close()
        self._reader.join()
        self._program.wait()

    def between(self, start, end):
        """The finished rounds that began in this period."""
        return [
            each for each in list(self.rounds) if start <= each['Began'] < end
        ]

    def calls(self, start=0, end=float('inf')):
        return [
            call for each in self.between(start, end) for call in each['Calls']
        ]

    def succeeds(self, start, nrounds):
        """Have all calls succeeded in the latest rounds, of which there are so
        many since `start`?"""
        rounds = self.between(start, float('inf'))[-nrounds:]
        return len(rounds) == nrounds and not any(
            call['Error'] for each in rounds for call in each['Calls']
        )

    def outage(self, start, end):
        """The seconds from the first to the last round with a failure."""
        times = [
            each['Began']
            for each in self.between(start, end)
            if any(call['Error'] for call in each['Calls'])
        ]
        return times[-1] - times[0] if times else 0

    def summary(self, start, end):
        """The share of each kind of call that failed, and the errors, for
        people."""
        calls = self.calls(start, end)
        totals = collections.Counter(call['Kind'] for call in calls)
        failures = collections.Counter(
            (call['Kind'], call['Error'][-90:])
            for call in calls
            if call['Error']
        )
        return '%d of %d calls failed within %.1f s' % (
            sum(failures.values()),
            len(calls),
            self.outage(start, end),
        ) + ''.join(
            '\n    %3.0f%% of %s: %s' % (100 * n / totals[kind], kind, error)
            for (kind, error), n in sorted(failures.items())
        )


def _lost_or_repeated(results, last_value):
    """A put must find the last acknowledged value, or that of a later put whose
    outcome is unknown."""
    possible, version, problems = {''}, 0, []
    for result in results:
        if result['Code'] != 0:
            possible.add(result['Value'])
            continue
        if result['PrevValue'] not in possible or not version <= result[
            'PrevVersion'
        ] < version + len(possible):
            problems.append(str(result))
        possible, version = {result['Value']}, result['PrevVersion'] + 1
    return problems + ['the last value is ' + last_value] * (
        last_value not in possible
    )
