"""Puts in the background, and the check that none of them is lost."""

import collections
import http.client
import itertools
import threading
import time

import grpc

from claviger.harness.waiting import wait_until
from claviger.server.server import Server

# keeps a thread from spinning while its server is down
_RECONNECT_SECONDS = 0.01


class Writer:
    """Threads that put new keys, from now until end() or the end of a with
    block.

        with Writer(cluster) as writer:
            assert writer.wait(20)
            cluster.leader().kill9()
            assert writer.wait(20)
        TAP.equal(writer.missing(cluster.leader()), [], 'no write is lost')

    `servers` is a Server, a Cluster or a list.  Each thread has one put in
    progress at a time, and sends its puts to the servers in turn.  A put that
    fails is recorded and not repeated.  The options:

    prefix=BYTES        the keys are PREFIX + 'thread/number'
    key=BYTES           overwrite this key instead; missing() does not apply
    value=BYTES         the value of every put
    pause=SECONDS       the time between two puts of a thread
    timeout=SECONDS     the time limit of a put
    client=CLASS        give each thread its own connections, of the class
                        Client or JsonClient.  By default, the threads use
                        Server.call(), which logs in to a cluster as root.
    token=TOKEN         the token of the puts
    stop_on_error=True  a thread stops at its first error

    The results, which a test can read at any time:

    .acknowledged       (key, revision) of each put that has succeeded
    .server_of          {key: the server that has acknowledged it}
    .counts             the number of acknowledged puts of each thread
    .errors             (code, text) of each put that has failed
    .slowest            the duration of the slowest put, in seconds
    """

    def __init__(
        self,
        servers,
        threads=1,
        *,
        prefix=b'w/',
        key=None,
        value=b'x',
        pause=0,
        timeout=60,
        client=None,
        token=None,
        stop_on_error=False,
    ):
        self.acknowledged, self.server_of, self.errors = [], {}, []
        self.counts = [0] * threads
        self._servers = (
            [servers] if isinstance(servers, Server) else list(servers)
        )
        self._prefix, self._key, self._value = prefix, key, value
        self._pause, self._timeout = pause, timeout
        self._client, self._token = client, token
        self._stop_on_error = stop_on_error
        self._slowest = [0.0] * threads
        self._exception = None
        self._is_over = threading.Event()
        self._threads = [
            threading.Thread(target=self._run, args=[number], daemon=True)
            for number in range(threads)
        ]
        for thread in self._threads:
            thread.start()

    def __repr__(self):
        """A failed check of the writer shows this."""
        errors = collections.Counter(text for _, text in list(self.errors))
        return '<Writer: %d acknowledged, errors %r>' % (
            len(self.acknowledged),
            dict(errors),
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end()

    @property
    def slowest(self):
        return max(self._slowest)

    def wait(self, n, seconds=60):
        """Wait for n more acknowledgements.  Returns False if the time runs out
        or all threads stop first."""
        goal = len(self.acknowledged) + n
        wait_until(
            lambda: len(self.acknowledged) >= goal
            or not any(thread.is_alive() for thread in self._threads),
            seconds,
        )
        return len(self.acknowledged) >= goal

    def end(self):
        """Wait for the puts in progress, and return .acknowledged.  If a thread
        has died of an exception, it is raised here."""
        self._is_over.set()
        for thread in self._threads:
            thread.join()
        if self._exception:
            raise self._exception
        return self.acknowledged

    def missing(self, client):
        """The acknowledged puts that this Server or Client does not find at
        their revisions."""
        assert self._key is None, 'each put has overwritten the one before'
        return missing_of(client, list(self.acknowledged), self._prefix)[0]

    def _run(self, number):
        clients = {}
        try:
            if self._client:
                for server in self._servers:
                    clients[server] = self._client(server, token=self._token)
            self._write(number, clients)
        except Exception as exception:
            self._exception = exception
        finally:
            for client in clients.values():
                client.close()

    def _write(self, number, clients):
        for n in itertools.count():
            server = self._servers[(number + n) % len(self._servers)]
            key = self._key or b'%s%d/%d' % (self._prefix, number, n)
            began = time.monotonic()
            error = self._put(server, clients.get(server), key)
            self._slowest[number] = max(
                self._slowest[number], time.monotonic() - began
            )
            pause = self._pause
            if error is None:
                self.counts[number] += 1
            else:
                self.errors.append(error)
                if self._stop_on_error:
                    return
                if error[0] == grpc.StatusCode.UNAVAILABLE:
                    pause = max(pause, _RECONNECT_SECONDS)
            if self._is_over.wait(pause):
                return

    def _put(self, server, client, key):
        """Returns None, or (code, text) of the error."""
        try:
            if client:
                response = client.put(key, self._value, timeout=self._timeout)
            else:
                response = server.put(
                    key, self._value, timeout=self._timeout, token=self._token
                )
        except grpc.RpcError as error:
            return error.code(), error.details()
        except (OSError, http.client.HTTPException) as error:
            # a JsonClient, which connects again after close()
            if client:
                client.close()
            return grpc.StatusCode.UNAVAILABLE, repr(error)
        self.server_of[key] = server
        self.acknowledged.append((key, response.header.revision))
        return None


def missing_of(client, acknowledged, prefix=b'w/'):
    """Compare a list of (key, revision) with the keys below the prefix.

    Returns the pairs that are not stored, the gaps between the revisions of
    the stored keys, and {key: revision} of the stored keys.
    """
    end = prefix[:-1] + bytes([prefix[-1] + 1])
    found = {
        kv.key: kv.mod_revision
        for kv in client.range(prefix, range_end=end, keys_only=True).kvs
    }
    missing = [pair for pair in acknowledged if found.get(pair[0]) != pair[1]]
    known = set(found.values())
    gaps = sorted(set(range(min(known), max(known))) - known) if known else []
    return missing, gaps, found
