#!/usr/bin/python3
# build: asan
# access checks
"""RESTORE and UNDO REVISION: random histories against a model, permissions,
limits and protocols."""
import random
import struct

import claviger
from claviger import Cluster
from claviger.client import console, web
from claviger.server.etcd import Etcd
from claviger.storage import archives
from claviger.storage.restores import delete, lose, refusal, state

TAP = claviger.Tap()
KEYS = [
    b'/m/%s/%s' % (folder, name)
    for folder in (b'a', b'b')
    for name in (b'', b'1', b'1\0', b'2', b'3', b'4', b'\xff')
]


def bytes_of(text):
    return bytes.fromhex(text[2:]) if text.startswith('\\x') else text.encode()


class History:
    """Random changes under /m/.  The model uses only etcd's Range."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.leases = []
        self.granted = {}  # the revision at the latest grant of each lease ID
        self.first = self.revision = kv.put(b'/n', b'v').header.revision
        self.versions = {}
        self.written = {}  # the keys that each revision has changed

    def catch_up(self):
        for self.revision in range(
            self.revision + 1, kv.range(b'/n').header.revision + 1
        ):
            found = kv.range(b'/m/', range_end=b'/m0', revision=self.revision)
            versions = {item.key: item.mod_revision for item in found.kvs}
            self.written[self.revision] = {
                key
                for key in KEYS
                if versions.get(key) != self.versions.get(key)
            }
            self.versions = versions

    def change(self):
        choose, dice = self.random.choice, self.random.random()
        if dice < 0.1 and self.written:
            delete(kv, choose([b'/m/', b'/m/a/']))
        elif dice < 0.2 and self.leases:
            kv.call('Lease/LeaseRevoke', ID=self.leases.pop(0))
        elif dice < 0.3 and self.written:
            unused = [
                lease for lease in self.granted if lease not in self.leases
            ]
            self.leases.append(
                kv.call(
                    'Lease/LeaseGrant',
                    ID=choose(unused[-1:] * 2 + [0]),
                    TTL=9000,
                ).ID
            )
            self.granted[self.leases[-1]] = self.revision
        else:
            kv.call(
                'KV/Txn',
                success=[
                    (
                        {'request_delete_range': {'key': key}}
                        if i == 3
                        else {
                            'request_put': {
                                'key': key,
                                'value': choose([b'', b'x', b'y', b'\0\xff']),
                                'lease': choose([0, 0] + self.leases),
                            }
                        }
                    )
                    for i, key in enumerate(
                        self.random.sample(KEYS, self.random.randint(1, 4))
                    )
                ],
            )
        self.catch_up()

    def choose_statement(self):
        """The text, its keys, the revision to return to, and the last revision
        that it may overwrite."""
        n = self.random.randint(
            max(self.first + 1, self.revision - 8), self.revision
        )
        if self.random.random() < 0.4:
            return 'UNDO REVISION %d' % n, self.written[n], n - 1, n
        words, keys = self.random.choice(
            [
                ("PREFIX '/m/'", KEYS),
                ("PREFIX '/m/b/'", KEYS[7:]),
                ("KEY '/m/a/1'", KEYS[1:2]),
                ("RANGE '/m/a/2' TO '/m/b/2'", KEYS[3:10]),
                ("FROM KEY '/m/a/4'", KEYS[5:]),
                ('ALL KEYS', KEYS),
            ]
        )
        text = 'RESTORE %s TO REVISION %d' % (words, n)
        if self.random.random() < 0.7:
            return text, keys, n, self.revision
        last = self.random.randint(n, self.revision)
        return text + ' IF REVISION %d' % last, keys, n, last

    def check_statement(self, problems):
        """Returns the pairs of action and reason that have occurred."""
        text, keys, target, last = self.choose_statement()
        old, want, plan = state(kv, b'/m/', target), state(kv, b'/m/'), {}
        for key in [key for key in keys if old.get(key) != want.get(key)]:
            if any(
                key in self.written[n]
                for n in range(last + 1, self.revision + 1)
            ):
                plan[key] = ('skip', 'changed later')
            elif key not in old:
                plan[key] = ('delete', None)
                del want[key]
            elif old[key][1] not in [0] + self.leases:
                plan[key] = ('skip', 'lease is gone')
            elif self.granted.get(old[key][1], 0) > target:
                plan[key] = ('skip', 'lease ID may have been reused')
            else:
                plan[key] = ('update' if key in want else 'create', None)
                want[key] = old[key]
        counts = [
            [action for action, _ in plan.values()].count(name)
            for name in ('create', 'update', 'delete', 'skip')
        ]
        ntransactions = (sum(counts[:3]) + 3) // 4
        row = [str(n) for n in counts + [ntransactions]] + [
            str(self.revision + ntransactions) if ntransactions else None
        ]
        totals = '%d created, %d updated, %d deleted, %d skipped' % tuple(
            counts
        ) + ', in %d transactions' % ntransactions * (ntransactions > 1)
        summary = [None, 'total', totals, str(last), None]
        *listed, last_row = root.ask('EXPLAIN VERBOSE ' + text)
        got = (
            {
                bytes_of(key): (action, reason)
                for key, action, reason, _, _ in listed
            },
            last_row,
            root.ask(text),
            state(kv, b'/m/'),
            root.ask(text)[0][4],
        )
        if got != (plan, summary, [row], want, '0'):
            problems.append(
                '%s: %r instead of %r' % (text, got, (plan, summary, row, want))
            )
        self.catch_up()
        return plan.values()


def test_model():
    history, problems, seen = History(1), [], set()
    for _ in range(120):
        for _ in range(3):
            history.change()
        seen.update(history.check_statement(problems))
    TAP.is_empty(
        problems,
        'RESTORE, UNDO and their dry runs match the model, and a second run writes nothing',
    )
    TAP.equal(
        len(seen),
        6,
        'the random statements cover every action and every reason to skip a key',
    )


def test_long_lists():
    def plan(explain):
        *listed, total = root.ask(
            "%s RESTORE PREFIX '/long/' TO REVISION %d" % (explain, revision)
        )
        return [row[:2] for row in listed], total[2]

    created = [['/long/%d/%d' % divmod(n, 10), 'create'] for n in range(11)]
    revision = [
        kv.put(key.encode(), b'v').header.revision for key, _ in created
    ][-1]
    kv.put(b'/long/new', b'v')
    delete(kv, b'/long/0/')
    deleted = [['/long/new', 'delete']]
    TAP.equal(
        plan('EXPLAIN'),
        (
            created[:10] + deleted,
            '10 created, 0 updated, 1 deleted, 0 skipped, in 3 transactions',
        ),
        'a dry run lists ten keys for each action',
    )
    delete(kv, b'/long/1/')
    totals = '11 created, 0 updated, 1 deleted, 0 skipped, in 3 transactions'
    TAP.equal(
        plan('EXPLAIN'),
        (created[:10] + deleted, totals + '; EXPLAIN VERBOSE lists all keys'),
        'a dry run counts the keys that it omits, and says how to see them',
    )
    TAP.equal(
        plan('EXPLAIN VERBOSE'),
        (created + deleted, totals),
        'EXPLAIN VERBOSE lists all keys',
    )
    TAP.equal(
        [
            root.error(text)
            for text in (
                'VERBOSE UNDO REVISION 2',
                'EXPLAIN VERBOSE AUTH DISABLE',
                'SELECT 1 AS verbose',
            )
        ],
        ['42601', '42601', None],
        'VERBOSE is a keyword only between EXPLAIN and a restore',
    )


def test_targets():
    kv.put(b'/t/k', b'good')
    at = root.value("SELECT at FROM keys WHERE key = '/t/k'")
    claviger.wait_until(
        lambda: kv.put(b'/clock', b'v').header.revision
        and root.value("SELECT at FROM keys WHERE key = '/clock'") != at
    )
    bad = kv.put(b'/t/k', b'bad').header.revision
    root.ask("RESTORE '/t/k' TO TIME '%s'" % at)
    TAP.equal(
        state(kv, b'/t/'),
        {b'/t/k': (b'good', 0)},
        'RESTORE TO TIME includes the changes made at exactly that time',
    )
    TAP.equal(
        root.ask('EXPLAIN UNDO REVISION 1')[:-1],
        [],
        'EXPLAIN UNDO REVISION 1 lists no changes',
    )
    error = refusal(
        lambda: root.ask(
            "RESTORE '/t/k' TO TIME '%s2001-01-01 01:00+01:00'" % (' ' * 2000)
        )
    )
    TAP.like(
        error.code + error.hint,
        '72000.*first write',
        'RESTORE rejects a time before the first write, with a hint',
    )
    TAP.equal(
        [
            root.error("RESTORE '/t/k' TO TIME '%s'" % time)
            for time in ('now', '2999-01-01')
        ],
        [None, '22008'],
        "RESTORE accepts the time 'now' and rejects a time in the future",
    )
    root.ask("RESTORE '/t/' TO TIME 'now'")
    TAP.like(
        root.notices[-1],
        'use PREFIX',
        'a RESTORE that matches no key suggests PREFIX',
    )
    root.ask('COMPACT TO %d' % bad)
    for text, code in [
        ('TO REVISION 0', '22003'),
        ('TO REVISION 99999', '22003'),
        ("TO TIME 'soon'", '22007'),
        ('TO TIME 5', '0A000'),
        ("TO TIME '%s'" % at, '72000'),
        ('TO REVISION %d' % (bad - 1), '72000'),
        ('TO REVISION %d' % bad, None),
    ]:
        TAP.equal(
            root.error("RESTORE PREFIX '/t/' " + text),
            code,
            'RESTORE %s %s'
            % (text, 'fails with SQLSTATE ' + code if code else 'succeeds'),
        )
    TAP.equal(
        root.error('UNDO REVISION %d' % bad),
        '72000',
        'UNDO REVISION fails if the preceding revision has been compacted',
    )
    TAP.equal(
        root.error("APPLY PERMISSIONS 'UNDO REVISION 5'"),
        '42601',
        'APPLY PERMISSIONS rejects an UNDO statement',
    )


def test_etcd_history():
    """Imported revisions have no time.  And in etcd, a deletion without an end
    may overlap a put."""
    source = Cluster(1, kind=Etcd)
    source.start()
    source[0].put('k', 'old')
    source[0].call(
        'KV/Txn',
        success=[
            {'request_delete_range': {'key': b'k', 'range_end': b'\0'}},
            {'request_put': {'key': b'k'}},
        ],
    )
    imported = claviger.Server(claviger.CHEAP_LOGINS, console=True)
    claviger.tool('clav_restore', archives.save(source[0]), '-D', imported.data)
    source.kill9()
    session = console.Client(imported.start(), path=imported.socket_path)
    TAP.equal(
        session.error("RESTORE 'k' TO TIME 'yesterday'"),
        '72000',
        'RESTORE TO TIME is refused for imported revisions, which have no time',
    )
    TAP.equal(
        session.ask("UNDO REVISION 3; GET 'k'"),
        [['0', '1', '0', '0', '1', '4'], ['k', 'old']],
        'UNDO restores a key that one etcd revision has both deleted and written',
    )
    imported.stop()


def test_sizes():
    kv.put(b'/big/' + b'k' * 40000, b'v')
    root.notices.clear()
    TAP.equal(
        root.ask('UNDO REVISION %d' % lose(kv, b'/big/', 4, b'v' * 30000))[0][
            :5
        ],
        ['4', '0', '0', '1', '2'],
        'UNDO splits its writes into batches that fit in max_request_bytes',
    )
    TAP.like(
        '\n'.join(root.notices),
        r"needs 2 transactions.*\n.*skipped '/big/k+'\.\.\.: too large",
        'UNDO warns about several transactions and about a key that is too large',
    )


def test_sessions():
    undo = 'UNDO REVISION %d' % lose(kv, b'/s/', 6)
    root.ask('BEGIN READ ONLY')
    TAP.equal(
        (len(root.ask('EXPLAIN ' + undo)[:-1]), root.error(undo)),
        (6, '25006'),
        'a read-only transaction allows EXPLAIN UNDO but not UNDO',
    )
    root.ask('ROLLBACK')
    page = web.Client(WEB_PORT)
    page.login('root')
    TAP.equal(
        web.refusal(lambda: page.post('/sql', sql=undo, read_only=True)),
        (200, '25006'),
        'a read-only request of the web console cannot run UNDO',
    )
    TAP.equal(page.rows(undo)[0][0], '6', 'UNDO works through POST /sql')

    undo = 'UNDO REVISION %d' % delete(kv, b'/s/')
    bind = lambda name, text: [
        (b'P', b'\0%s\0\0\0' % text.encode()),
        (b'B', name + b'\0\0' + 6 * b'\0'),
    ]
    fetch = lambda name, n: (b'E', name + b'\0' + struct.pack('!I', n))
    root.ask('BEGIN; SAVEPOINT a')
    rows = root.extended(
        *bind(b'p', 'EXPLAIN ' + undo),
        fetch(b'p', 2),
        fetch(b'p', 1),
        *bind(b'q', undo),
        fetch(b'q', 1),
    )
    TAP.equal(
        [row[0] for row in rows],
        ['/s/00', '/s/01', '/s/02', '6'],
        'a dry run can be suspended while another portal runs',
    )
    TAP.like(
        root.notices[-1],
        'ROLLBACK does not undo',
        'UNDO in a transaction block warns that ROLLBACK does not revert it',
    )
    TAP.equal(
        root.error('ROLLBACK TO a'),
        '0A000',
        'ROLLBACK TO a savepoint fails after an UNDO',
    )
    root.ask('ROLLBACK')


def test_permissions(mode):
    alice = console.Client(server, 'alice')
    kv.put(b'/app/rw/open', b'v')
    kv.put(b'/app/rw/hidden', b'v')
    by_policy = delete(kv, b'/app/')
    by_role = lose(kv, b'/hidden/', 2)
    for text in (
        'UNDO REVISION %d' % by_policy,
        'UNDO REVISION %d' % by_role,
        "RESTORE PREFIX '/app/' TO REVISION %d" % (by_policy - 1),
        "RESTORE PREFIX '/empty/' TO REVISION %d" % by_role,
    ):
        denials = alice.ask('TABLE denials')
        errors = [
            refusal(lambda: alice.ask(words + text))
            for words in ('', 'EXPLAIN ')
        ]
        TAP.ok(
            alice.ask('TABLE denials') != denials,
            '%s: the table denials records the refusal of %s' % (mode, text),
        )
        TAP.equal(
            [error.code for error in errors],
            ['42501'] * 2,
            '%s: a user without READ on all keys cannot run or explain %s'
            % (mode, text),
        )
        TAP.unlike(
            repr(
                [(str(e), e.detail, e.hint) for e in errors]
                + alice.notices
                + alice.ask('TABLE denials; TABLE usage')
            ),
            'hidden',
            'a denied RESTORE or UNDO reveals no unreadable key',
        )

    kv.put(b'/team/z', b'v')
    for i in range(6):
        kv.put(b'/team/rw/%d' % i, b'v')
    revision = delete(kv, b'/team/')
    TAP.equal(
        len(alice.ask('EXPLAIN UNDO REVISION %d' % revision)[:-1]),
        7,
        'EXPLAIN UNDO requires only READ',
    )
    TAP.like(
        '\n'.join(alice.notices),
        'would fail',
        'EXPLAIN UNDO warns a user without WRITE that the statement would fail',
    )
    TAP.like(
        alice.ask('EXPLAIN UNDO REVISION %d' % revision)[-1][2],
        'WRITE would be denied',
        'the summary row of EXPLAIN UNDO says that WRITE would be denied',
    )
    error = refusal(lambda: alice.ask('UNDO REVISION %d' % revision))
    TAP.equal(
        (error.code, error.hint, state(kv, b'/team/')),
        ('42501', "The statement requires WRITE on '/team/z'.", {}),
        'UNDO writes nothing if the user lacks WRITE on the last key',
    )
    alice.ask("RESTORE PREFIX '/team/rw/' TO REVISION %d" % (revision - 1))
    TAP.equal(
        root.ask("SELECT username, value FROM keys WHERE key LIKE '/team/%'"),
        [['alice', 'v']] * 6,
        'restored keys are attributed to the user who ran RESTORE',
    )


def test_audit():
    for words in [
        ('alice', 'Txn', '"RESTORE"'),
        ('alice', '"UNDO REVISION"', '/team/z', 'denied'),
        ('"EXPLAIN"', '"revision '),
        ('"RESTORE"', '"target":"2001-01-01 00:00:00'),
    ]:
        TAP.ok(
            claviger.wait_until(
                lambda: any(
                    all(word in line for word in words)
                    for line in open(server.dir + '/audit')
                )
            ),
            'the audit log contains an event with ' + ', '.join(words),
        )


WEB_PORT = claviger.free_port()
server = claviger.Server(
    claviger.CHEAP_LOGINS
    + [
        '--max-txn-ops=4',
        '--max-request-bytes=65536',
        '--listen-web=http://127.0.0.1:%d' % WEB_PORT,
    ],
    console=True,
)
with open(server.dir + '/rules', 'w') as file:
    file.write('deny read key /app/rw/hidden for user alice\n')
server.args += [
    '--modules=abac file={0}/rules; audit_log file={0}/audit sync=off'.format(
        server.dir
    )
]
console.set_up(server.start())
root = console.Client(server)
root.ask(
    """CREATE ROLE app; GRANT ALL ON PREFIX '/app/' TO app; GRANT WRITE ON PREFIX '/hidden/' TO app;
            GRANT READ ON PREFIX '/team/' TO app; GRANT ALL ON PREFIX '/team/rw/' TO app;
            CREATE USER alice PASSWORD 'alice' IN ROLE app, clav_console"""
)
kv = claviger.Client(server, token=claviger.token_of(server, 'root', 'root'))
test_model()
test_long_lists()
test_targets()
test_etcd_history()
test_sizes()
test_sessions()
test_permissions('enforcing')
test_audit()
root.ask('AUTH ENABLE PERMISSIVE')
test_permissions('permissive')
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
