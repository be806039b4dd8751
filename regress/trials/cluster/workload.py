"""The clients of a trial, and the history that they write down.

Each member has three clients.  One is patient, to show that the server ends
every request.  The others give up early, so that a member that is cut off or
stopped gets new requests all the time.  After a change a client often asks
another member about the same cell, because a member that lags would be wrong
just then.

Further clients put through etcd's Go client, which has all endpoints, short
deadlines, and its own rules for repeating a call.

claviger.Writer is unsuitable, because the checker needs the begin, the end and
the result of every read and change.
"""

import itertools
import random
import re
import threading
import time

import grpc

import claviger
from claviger import ROOT_PASSWORD, pb
from claviger.workload import goclient

import model
from judge import Change
from model import Operation

CLIENTS_PER_MEMBER = 3
PATIENT_SECONDS = 60
HASTY_SECONDS = (0.1, 0.5, 2)
GO_CLIENTS = 6
GO_SECONDS = (0.05, 0.1, 0.4)
GO_MEMBER = 'clientv3'  # as Operation.member: the library chooses
ACTIVE_CELLS = 4
# An unknown grant may take effect at any later time, so each one can excuse a
# wrong answer.
MAX_UNKNOWN_ADMIN_OPERATIONS = 3
PREFIX, PREFIX_END = 'cell', 'celm'
READWRITE = 2

WEIGHTS = {
    'read': 30,
    'put': 20,
    'swap': 15,
    'login': 8,
    'set password': 2,
    'grant role': 6,
    'revoke role': 2,
    'grant key': 6,
    'revoke key': 2,
}

OUTCOMES = (
    ('permission denied', model.DENIED),
    ('invalid auth token', model.BAD_TOKEN),
    ('authentication failed', model.BAD_PASSWORD),
    ('is not granted', model.NOT_GRANTED),
    ('failed to connect to all addresses', model.NOT_SENT),
)


class Cell:
    """What the clients know together of a cell; see model.py."""

    def __init__(self, number):
        self.name = '%s%d' % (PREFIX, number)
        self.key = self.name.encode()
        self.value = ''
        self.passwords = [model.INITIAL.password]
        self.logins = []  # (password, token)
        self.nunknown = 0


def _key_request(cell, op, is_serializable):
    if op.kind == 'read':
        return 'KV/Range', dict(key=cell.key, serializable=is_serializable)
    put = dict(key=cell.key, value=op.value.encode(), prev_kv=True)
    if op.kind == 'put':
        return 'KV/Put', put
    read = dict(request_range=dict(key=cell.key))
    return 'KV/Txn', dict(
        compare=[
            dict(
                key=cell.key,
                target=pb.Compare.VALUE,
                value=op.expected.encode(),
            )
        ],
        success=[read, dict(request_put=put)],
        failure=[read],
    )


def _auth_request(cell, kind, password=None):
    return {
        'login': ('Auth/Authenticate', dict(name=cell.name, password=password)),
        'set password': (
            'Auth/UserChangePassword',
            dict(name=cell.name, password=password),
        ),
        'grant role': (
            'Auth/UserGrantRole',
            dict(user=cell.name, role=cell.name),
        ),
        'revoke role': (
            'Auth/UserRevokeRole',
            dict(name=cell.name, role=cell.name),
        ),
        'grant key': (
            'Auth/RoleGrantPermission',
            dict(name=cell.name, perm=dict(permType=READWRITE, key=cell.key)),
        ),
        'revoke key': (
            'Auth/RoleRevokePermission',
            dict(role=cell.name, key=cell.key),
        ),
    }[kind]


def _note_key_answer(cell, op, answer):
    if op.kind == 'swap':
        found = answer.responses[0].response_range.kvs
        op.outcome = model.OK if answer.succeeded else model.MISMATCH
    else:
        found = answer.kvs if op.kind == 'read' else [answer.prev_kv]
    op.saw = (found[0].value.decode(), found[0].version) if found else ('', 0)
    op.revision = answer.header.revision
    cell.value = op.saw[0] if model.only_observes(op) else op.value


def _recent(rng, items):
    """Mostly the last item."""
    return items[-1] if rng.random() < 0.75 else rng.choice(items[-4:])


class Workload:
    def __init__(self, cluster, seed, rate):
        self.cluster = cluster
        self.seed = seed
        self.pause_seconds = len(cluster) * CLIENTS_PER_MEMBER / rate
        # True makes reads stale, which the checker must find
        self.is_serializable = False
        self.operations = []
        self.changes = []
        self.cells = []
        self.first_active = 0
        self._began = time.monotonic()
        self._numbers = itertools.count(1)
        self._connections = {}
        self._clients = []
        self._is_over = threading.Event()

    def now(self):
        return time.monotonic() - self._began

    def create_cells(self, count):
        leader = self.cluster.leader()
        self.cells = [Cell(number) for number in range(count)]
        for cell in self.cells:
            leader.call(
                'Auth/UserAdd', name=cell.name, password=model.INITIAL.password
            )
            leader.call('Auth/RoleAdd', name=cell.name)
            for method, fields in (
                _auth_request(cell, 'grant role'),
                _auth_request(cell, 'grant key'),
            ):
                leader.call(method, **fields)

    def start(self):
        threading.Thread(target=self._watch, daemon=True).start()
        writer = goclient.RootClient(ROOT_PASSWORD)
        self._put_by_go(writer, self.cells[0], PATIENT_SECONDS)
        self._clients = [
            threading.Thread(target=self._client, args=[number], daemon=True)
            for number in range(len(self.cluster) * CLIENTS_PER_MEMBER)
        ]
        self._clients += [
            threading.Thread(
                target=self._go_client, args=[writer, number], daemon=True
            )
            for number in range(GO_CLIENTS)
        ]
        for client in self._clients:
            client.start()

    def finish(self):
        """End the clients, read every cell at every member, and wait until the
        watch has seen it all."""
        self._is_over.set()
        for client in self._clients:
            client.join()
        values = {
            self.as_root(member, cell, 'read').saw[0]
            for member in self.cluster
            for cell in self.cells
        }
        self.cluster.wait(
            lambda: values <= {'', *(change.value for change in self.changes)},
            'the watch',
        )

    def watched_revision(self):
        return self.changes[-1].revision if self.changes else 0

    def as_root(self, member, cell, kind):
        """Repeat a request until it succeeds; returns that operation."""

        def attempt():
            op = self._new_operation(cell, kind)
            self._carry_out(
                (member, 0), cell, op, self.cluster.token, PATIENT_SECONDS
            )
            return op if op.outcome == model.OK else None

        return self.cluster.wait(attempt, 'a %s at %s' % (kind, member))

    # ---- Thread: one for each client ----

    def _client(self, number):
        rng = random.Random('%s client %d' % (self.seed, number))
        position, channel = divmod(number, CLIENTS_PER_MEMBER)
        while not self._is_over.wait(rng.expovariate(1 / self.pause_seconds)):
            members = list(self.cluster.members)
            cell = self.cells[self.first_active + rng.randrange(ACTIVE_CELLS)]
            (kind,) = rng.choices(list(WEIGHTS), WEIGHTS.values())
            seconds = rng.choice(HASTY_SECONDS) if channel else PATIENT_SECONDS
            op = self._ask(
                rng,
                (members[position % len(members)], channel),
                cell,
                kind,
                seconds,
            )
            if (
                op.outcome == model.OK
                and op.kind != 'read'
                and rng.random() < 0.3
            ):
                kind = (
                    'login'
                    if op.kind == 'set password'
                    else rng.choice(model.KEY_KINDS)
                )
                self._ask(
                    rng,
                    (rng.choice(members), channel),
                    cell,
                    kind,
                    HASTY_SECONDS[0],
                )
            elif op.outcome == model.BAD_TOKEN:
                self._ask(
                    rng,
                    (members[position % len(members)], channel),
                    cell,
                    'login',
                    seconds,
                )
            elif op.outcome == model.NOT_SENT:
                time.sleep(0.1)

    def _go_client(self, writer, number):
        rng = random.Random('%s Go client %d' % (self.seed, number))
        while not self._is_over.wait(
            rng.expovariate(1 / (2 * self.pause_seconds))
        ):
            self._put_by_go(
                writer,
                self.cells[self.first_active + rng.randrange(ACTIVE_CELLS)],
                rng.choice(GO_SECONDS),
            )

    def _put_by_go(self, writer, cell, seconds):
        op = self._new_operation(cell, 'put')
        op.member, op.begin = GO_MEMBER, self.now()
        result = writer.put(
            [member.url for member in list(self.cluster.members)],
            cell.name,
            op.value,
            seconds,
        )
        op.end = self.now()
        if result['Code'] == 0:
            op.saw, op.revision, cell.value = (
                (result['PrevValue'], result['PrevVersion']),
                result['Revision'],
                op.value,
            )
        else:
            code = next(
                code
                for code in grpc.StatusCode
                if code.value[0] == result['Code']
            )
            op.outcome, op.error = model.UNKNOWN, '%s %s' % (
                code.name,
                re.sub(r'\d+', 'N', result['Error']),
            )
        self.operations.append(op)

    def _new_operation(self, cell, kind):
        return Operation(
            cell.name,
            kind,
            value='v%d' % next(self._numbers) if kind in model.WRITES else None,
            expected=cell.value if kind == 'swap' else None,
        )

    def _ask(self, rng, way, cell, kind, seconds):
        # Permissions are changed only on a connection that has just worked, to
        # keep unknown outcomes few.
        if kind in model.ADMIN_KINDS and (
            cell.nunknown >= MAX_UNKNOWN_ADMIN_OPERATIONS
            or not getattr(self._connections.get(way), 'has_answered', False)
        ):
            kind = 'read'
        op, token = self._new_operation(cell, kind), self.cluster.token
        if kind == 'login':
            op.password, token = _recent(rng, cell.passwords), None
        elif kind == 'set password':
            op.password = 'p%d' % next(self._numbers)
        elif kind in model.KEY_KINDS and cell.logins and rng.random() < 0.8:
            op.password, token = _recent(rng, cell.logins)
        self._carry_out(
            way,
            cell,
            op,
            token,
            PATIENT_SECONDS if kind in model.ADMIN_KINDS else seconds,
        )
        if kind == 'set password' and op.outcome in (model.OK, model.UNKNOWN):
            cell.passwords.append(op.password)
        if kind in model.ADMIN_KINDS and op.outcome == model.UNKNOWN:
            cell.nunknown += 1
        return op

    def _carry_out(self, way, cell, op, token, seconds):
        """way is (member, number of the connection)."""
        client = self._connections.get(way) or self._connections.setdefault(
            way, claviger.Client(way[0])
        )
        method, fields = (
            _key_request(cell, op, self.is_serializable)
            if op.kind in model.KEY_KINDS
            else _auth_request(cell, op.kind, op.password)
        )
        op.member, op.begin = way[0].name, self.now()
        try:
            answer = client.with_token(token).call(
                method, timeout=seconds, **fields
            )
        except grpc.RpcError as error:
            op.end = self.now()
            self._note_error(way, op, error)
        else:
            op.end = self.now()
            if op.kind in model.KEY_KINDS:
                _note_key_answer(cell, op, answer)
            elif op.kind == 'login':
                cell.logins.append((op.password, answer.token))
        client.has_answered = op.outcome != model.UNKNOWN
        self.operations.append(op)

    def _note_error(self, way, op, error):
        op.outcome = next(
            (outcome for text, outcome in OUTCOMES if text in error.details()),
            model.UNKNOWN,
        )
        if op.outcome == model.UNKNOWN:
            op.error = '%s %s' % (
                error.code().name,
                re.sub(r'\d+', 'N', error.details()),
            )
        elif op.outcome == model.NOT_SENT:
            # The channel would wait for seconds before it dials again.
            self._connections.pop(way, None)

    # ---- Thread: watch ----

    def _watch(self):
        """One watch of all cells, which goes on at another member every few
        seconds."""
        rng = random.Random('%s watch' % self.seed)
        while True:
            member = rng.choice(list(self.cluster.members))
            client = claviger.Client(member)
            is_over = threading.Event()
            claviger.error_of(lambda: self._watch_at(client, is_over))
            is_over.set()
            client.close()
            time.sleep(0.1)

    def _watch_at(self, client, is_over):
        def requests():
            yield pb.WatchRequest(
                create_request=dict(
                    key=PREFIX.encode(),
                    range_end=PREFIX_END.encode(),
                    start_revision=self.watched_revision() + 1,
                )
            )
            is_over.wait()

        stub = client.stub('Watch/Watch')
        for answer in stub(
            requests(),
            timeout=3 * claviger.SLOW,
            metadata=[('token', self.cluster.token)],
        ):
            for kv in (event.kv for event in answer.events):
                self.changes.append(
                    Change(
                        kv.key.decode(),
                        kv.value.decode(),
                        kv.version,
                        kv.mod_revision,
                        self.now(),
                    )
                )
