"""A Watch stream for tests: requests are sent when they are made, answers wait
in a queue."""

import os
import queue
import threading

import grpc

from claviger.client.rpc import Client, pb
from claviger.harness.environment import SLOW


class Stream:
    def __init__(self, client):
        self.requests = queue.Queue()
        self.answers = queue.Queue()
        self.error = None
        self.is_over = threading.Event()
        self.call = client.stub('Watch/Watch')(
            iter(self.requests.get, None), metadata=client.metadata()
        )
        self.thread = threading.Thread(target=self._read, daemon=True)
        self.thread.start()

    def _read(self):
        try:
            for answer in self.call:
                self.answers.put(answer)
        except grpc.RpcError as error:
            self.error = error
        self.is_over.set()

    def send(self, **fields):
        self.requests.put(pb.WatchRequest(**fields))

    def half_close(self):
        self.requests.put(None)

    def get(self, seconds=20):
        """The next answer, or None."""
        try:
            return self.answers.get(timeout=seconds * SLOW)
        except queue.Empty:
            return None

    def create(self, **fields):
        """The answer to a create; the stream must be quiet otherwise."""
        self.send(create_request=pb.WatchCreateRequest(**fields))
        return self.get()

    def ended(self, seconds=20):
        """(code, text) with which the stream has ended, or None."""
        if not self.is_over.wait(seconds * SLOW):
            return None
        return (
            (self.error.code(), self.error.details())
            if self.error
            else ('OK', '')
        )

    def close(self):
        self.call.cancel()
        self.requests.put(None)
        self.thread.join(5)


class Watcher:
    """Somebody with a certificate, by the CN in its file's name, who watches
    the key a."""

    def __init__(self, server, directory, cn):
        path = lambda name: os.path.join(directory, name)
        self.client = Client(
            server, path('ca.crt'), path(cn + '.crt'), path(cn + '.key')
        )
        self.is_over = threading.Event()
        self.answers = self.client.stub('Watch/Watch')(
            self._ask(), timeout=120 * SLOW
        )
        self.is_created = next(self.answers).created

    def _ask(self):
        yield pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b'a'))
        # the client's half stays open as long as the call
        self.is_over.wait(120 * SLOW)

    def put(self, value):
        self.client.put('a', value)

    def next_value(self):
        return next(self.answers).events[0].kv.value

    def end(self):
        """How the watch ends; whatever it is told before counts for nothing."""
        try:
            while True:
                next(self.answers)
        except grpc.RpcError as error:
            return error.code()
        finally:
            self.is_over.set()
