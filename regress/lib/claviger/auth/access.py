"""For tests of logins and permissions in a cluster: members with a console, a
clock of their own, and apply on hold."""

import concurrent.futures
import contextlib
import email.utils
import hashlib
import json
import os
import re
import struct
import time
import urllib.request

import grpc

import claviger
from claviger.client import console, rpc, watch
from claviger.faults import injection
from claviger.server import cluster

BAD_TOKEN = 'invalid auth token'
BAD_LOGIN = 'authentication failed, invalid user ID or password'
DENIED = 'permission denied'
NO_USER = 'user name is empty'
NO_LEADER = 'no leader'
HOLD = ('apply-before-batch', 'hold')
# For the first call on a new channel: gRPC connects again if its first attempt
# fails.
PATIENT = dict(wait_for_ready=True, timeout=60 * claviger.SLOW)


class Member(cluster.Member):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.console_path = os.path.join(self.dir, '.s.PGSQL.5432')
        self.args += ['--listen-console=unix://' + self.console_path]
        self.points = injection.Points([HOLD])
        self.env.update(self.points.env())

    def set_clock(self, seconds):
        """The first call comes before the start."""
        path = os.path.join(self.dir, 'clock')
        with open(path, 'r+b' if os.path.exists(path) else 'wb') as file:
            file.write(struct.pack('=q', seconds))
        self.env.update(LD_PRELOAD=claviger.CLOCKJUMP, CLOCKJUMP_CONTROL=path)

    def has_clock(self, seconds):
        """Is the time that the member goes by so far ahead, give or take two
        seconds?"""
        before = time.time()
        with urllib.request.urlopen(
            self.url + '/version', timeout=60 * claviger.SLOW
        ) as response:
            shown = email.utils.parsedate_to_datetime(
                response.headers['Date']
            ).timestamp()
        return before - 3 <= shown - seconds <= time.time() + 2

    def wait_clock(self, seconds):
        self.cluster.wait(
            lambda: self.has_clock(seconds), 'the clock of ' + self.name
        )

    def console(self, user='root', password=cluster.ROOT_PASSWORD):
        return console.Client(self, user, password, self.console_path)

    def ask(self, statement, **login):
        """The rows, or the text of the error."""
        client = self.console(**login)
        try:
            return client.ask(statement)
        except console.Refused as refused:
            return str(refused)
        finally:
            client.close()

    def clavsql(self, *arguments, user='root', password=cluster.ROOT_PASSWORD):
        """(exit status, output)"""
        return claviger.run(
            os.path.join(claviger.BINDIR, 'clavsql'),
            '-h',
            self.dir,
            '-p',
            '5432',
            '-U',
            user,
            *arguments,
            env=dict(os.environ, CLAVIGER_PASSWORD=password),
        )

    def revoke(self, token):
        self.console().ask("REVOKE TOKEN '%s'" % fingerprint(token))

    def watch(self, token, key='k'):
        stream = watch.Stream(claviger.Client(self, token=token or None))
        stream.send(create_request=rpc.pb.WatchCreateRequest(key=key.encode()))
        claviger.wait_until(
            lambda: stream.is_over.is_set() or not stream.answers.empty(), 60
        )
        if stream.error:
            raise stream.error
        reason = stream.get().cancel_reason
        if reason:
            stream.close()
            raise Refusal(reason)
        return stream

    def snapshot(self, token):
        return b''.join(self._snapshot_answers(token))

    def _snapshot_answers(self, token):
        stub = claviger.Client(self).channel.unary_stream(
            '/etcdserverpb.Maintenance/Snapshot'
        )
        return list(
            stub(b'', metadata=[('token', token)] if token else [], **PATIENT)
        )

    def save(self, token):
        """Write a snapshot into the member's directory, and return its path."""
        path = os.path.join(self.dir, 'saved.db')
        with open(path, 'wb') as file:
            for answer in self._snapshot_answers(token):
                file.write(rpc.pb.SnapshotResponse.FromString(answer).blob)
        return path

    def restore(self, path):
        """Fill the empty directory from a snapshot."""
        status, output = claviger.run(
            os.path.join(claviger.BINDIR, 'clav_restore'),
            path,
            '-D',
            self.data,
            '--name',
            self.name,
            '--initial-advertise-peer-urls',
            self.peer_url,
            '--initial-cluster',
            self.cluster.initial_cluster(),
        )
        if status != 0:
            raise RuntimeError(output)
        return self

    def keep_alive(self, token, lease):
        stub = claviger.Client(self).channel.stream_stream(
            '/etcdserverpb.Lease/LeaseKeepAlive'
        )
        (answer,) = stub(
            iter([rpc.pb.LeaseKeepAliveRequest(ID=lease).SerializeToString()]),
            metadata=[('token', token)] if token else [],
            **PATIENT,
        )
        if rpc.pb.LeaseKeepAliveResponse.FromString(answer).TTL <= 0:
            raise Refusal('no such lease')

    @contextlib.contextmanager
    def lagging(self):
        """The member applies nothing until the block calls ask(requests), which
        returns their outcomes by name."""
        self.get('k')
        held = self.points.arm(*HOLD)

        def ask(requests):
            observer = next(
                member
                for member in self.cluster.running()
                if member is not self
            ).console()
            with (
                contextlib.closing(observer),
                concurrent.futures.ThreadPoolExecutor(len(requests)) as pool,
            ):
                futures = {
                    name: pool.submit(outcome, request)
                    for name, request in requests.items()
                }

                def have_arrived():
                    """Is each request either answered or waiting in the server?"""
                    nanswered = sum(
                        future.done() for future in futures.values()
                    )
                    rows = observer.ask(
                        "SELECT streams FROM sessions WHERE member = '%s' AND wait <> 'client'"
                        % self
                    )
                    return nanswered + sum(
                        max(int(streams), 1) for streams, in rows
                    ) >= len(requests)

                self.cluster.wait(have_arrived, 'the requests')
                self.points.disarm(held)
            return {name: future.result() for name, future in futures.items()}

        try:
            yield ask
        finally:
            self.points.disarm(held)


class Refusal(Exception):
    pass


def set_clocks(members, seconds):
    """Set the clocks of a majority.  Each member follows its own clock only
    when it has read the others'."""
    for member in members:
        member.set_clock(seconds)
    for member in members:
        if member.is_running():
            member.wait_clock(seconds)


def clock_offsets(member):
    """By how many seconds each clock that the member has read is ahead of its
    own."""
    text = claviger.page(member, '/metrics')[1]
    return [
        float(offset)
        for offset in re.findall(
            r'^claviger_peer_clock_offset_seconds\S* (\S+)$', text, re.M
        )
    ]


def reset_clocks(members):
    """Correct the clocks of a whole running cluster, and wait until each member
    has read all the others again.

    Until then, an old reading and the next clock that is set could form a wrong
    majority.
    """

    def agrees(member):
        offsets = clock_offsets(member)
        return len(offsets) == len(members) - 1 and all(
            abs(offset) < 1 for offset in offsets
        )

    set_clocks(members, 0)
    members.wait(
        lambda: all(map(agrees, members)), 'new readings of the clocks'
    )


def replace_from_snapshot(members):
    """Kill a cluster without authentication, and start one member from its
    snapshot.  Returns (member, snapshot file)."""
    path = members[0].save(None)
    members.kill9()
    return cluster.Cluster(1, kind=Member)[0].restore(path).start(), path


def fingerprint(token):
    return hashlib.sha256(token.split('.')[0].encode()).hexdigest()


def outcome(request):
    """None, or the text of the error without its prefixes."""
    try:
        request()
        return None
    except grpc.RpcError as error:
        text = error.details()
    except (console.Refused, Refusal) as error:
        text = str(error).splitlines()[0]
    return text.rsplit(': ', 1)[-1].strip()


def reads(members, token, **more):
    return [
        outcome(lambda: member.get('k', token=token, **more))
        for member in members
    ]


def writes(members, token, key='k'):
    return [
        outcome(lambda: member.put(key, 'v', token=token)) for member in members
    ]


def told(stream):
    """The value of a watch's next event, or the reason for its end without
    prefixes."""
    claviger.wait_until(
        lambda: stream.is_over.is_set() or not stream.answers.empty()
    )
    if stream.answers.empty():
        return stream.error and stream.error.details().rsplit(': ', 1)[-1]
    answer = stream.get()
    if answer.canceled:
        return answer.cancel_reason.rsplit(': ', 1)[-1]
    return answer.events[0].kv.value.decode() if answer.events else told(stream)


def audit_events(path, **members):
    """The events with these members in a file of the module audit_log, as soon
    as there is one."""

    def find():
        with open(path) as file:
            events = [json.loads(line) for line in file if line.endswith('\n')]
        return [event for event in events if members.items() <= event.items()]

    return claviger.wait_until(find)
