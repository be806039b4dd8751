#!/usr/bin/python3
"""A compromised backend forges, replays and hoards session authorizations
(regress/lib/evil/records.c).

Each attack starts from a record that has just worked, so none fails merely
because its request is malformed.
"""
import os
import re

import claviger
from claviger import Cluster, tool, wait_until
from claviger.auth import access
from claviger.client.rawgrpc import Call, Connection

TAP = claviger.Tap()
SESSIONAUTH_BYTES = 88
IDENTITY_MODULE, KIND_IS_QUALIFIED = 4, 0x10
RULES = 'local all password\nhost +barred all reject\n%shost root,alice all password\nhost all,+clav_auditor all naughty\n'

# the results of a write, a service, and a request for the key of a value
ACCEPTED = ['ERR_NONE'] * 3
STALE = ['ERR_SESSIONAUTH_STALE'] * 3
FORGED = ['ERR_INTERNAL', 'ERR_PERMISSION_DENIED', 'ERR_NO_VALUE_KEY']
WITHDRAWN = ['ERR_INVALID_AUTH_TOKEN'] + FORGED[1:]


def reload_rules(member, rule=''):
    """Returns when the reload has made an earlier record stale."""
    witness = Backend(member)
    record = witness.working_record(member.cluster.token)
    with open(os.path.join(member.data, 'claviger_hba.conf'), 'w') as file:
        file.write(RULES % rule)
    member.ask('RELOAD')
    assert wait_until(lambda: witness.use(record) == STALE)
    witness.working_record(member.cluster.token)
    witness.close()


class Backend(Connection):
    def __init__(self, member):
        super().__init__(member.port, timeout=60)
        self.member = member

    def obey(self, letter, argument=b''):
        position = os.path.getsize(self.member.log)
        Call(self, 'KV/Range', key=b'obey:' + letter + argument).wait_end()
        return self.member.cluster.wait(
            lambda: re.search('obeyed:(.*);', self.member.log_since(position)),
            'the attacker',
        )[1].split()

    def _record(self, letter, argument):
        (result,) = self.obey(letter, argument)
        return None if result.startswith('ERR_') else bytes.fromhex(result)

    def working_record(self, token):
        def attempt():
            record = self._record(b'T', token.encode())
            return record and self.use(record) == ACCEPTED and record

        return self.member.cluster.wait(attempt, 'a record that works')

    def renew(self, record):
        return self._record(b'R', record)

    def use(self, record):
        """[] if the identity is malformed"""
        return self.obey(b'U', record)

    def slot(self):
        return self.obey(b'D')[0]

    def epoch_of_new_value(self):
        self.member.put('a', 'new')
        return int(self.obey(b'D')[1])


def start(*args):
    cluster = Cluster(
        1,
        ['--first-request-timeout=0', '--max-connections=12'] + list(args),
        console=True,
        program=os.path.join(claviger.BUILDDIR, 'evil', 'records'),
    ).start()
    cluster[0].console().ask(
        """CREATE ROLE r; GRANT READWRITE ON KEY 'a' TO r; CREATE ROLE barred;
        CREATE USER alice PASSWORD 'alice' IN ROLE r; GRANT clav_auditor TO alice"""
    )
    cluster.enable_auth()
    return cluster[0]


def test_forgery(member):
    backend = Backend(member)
    record = backend.working_record(member.login('alice', 'alice'))
    altered = [
        record[:i] + bytes([record[i] ^ 2]) + record[i + 1 :]
        for i in range(len(record))
    ]
    root = backend.working_record(member.cluster.token)
    altered.append(record[:SESSIONAUTH_BYTES] + root[SESSIONAUTH_BYTES:])
    results = {
        forged: result for forged in altered if (result := backend.use(forged))
    }
    TAP.ok(
        len(results) > SESSIONAUTH_BYTES + len('alice'),
        'most altered session authorizations are well-formed enough to be checked',
    )
    TAP.equal(
        [result for result in results.values() if result != FORGED],
        [],
        'no altered session authorization is accepted',
    )
    TAP.equal(
        [forged for forged in results if backend.renew(forged)],
        [],
        'no altered session authorization is renewed',
    )
    TAP.equal(
        backend.use(backend.renew(record)),
        ACCEPTED,
        'an unaltered session authorization is renewed and accepted',
    )

    proper, bare, nested, *cut = backend.obey(b'F', record)
    TAP.equal(
        [proper, bare],
        ['ERR_NONE', 'ERR_INTERNAL'],
        "a session authorization does not cover the backend's next submission",
    )
    TAP.equal(nested, 'ERR_UNIMPLEMENTED', 'a nested submission is refused')
    TAP.equal(
        set(cut),
        {'ERR_UNIMPLEMENTED', 'ERR_INTERNAL'},
        'a truncated submission is refused',
    )
    backend.close()


def test_replay(member):
    token = member.login('alice', 'alice')
    first, other = Backend(member), Backend(member)
    record = first.working_record(token)
    other.working_record(token)
    TAP.equal(
        (other.use(record), other.renew(record)),
        (FORGED, None),
        "another connection's session authorization can be neither used nor renewed",
    )
    first.close()
    other.close()

    by_slot = {}
    while (slot := (backend := Backend(member)).slot()) not in by_slot:
        by_slot[slot] = backend.working_record(token)
        backend.close()
    backend.working_record(token)
    TAP.equal(
        (backend.use(by_slot[slot]), backend.renew(by_slot[slot])),
        (FORGED, None),
        "the session authorization of a slot's previous owner can be neither used nor renewed",
    )
    backend.close()


def test_withdrawal(member):
    backend = Backend(member)
    record = backend.working_record(member.login('alice', 'alice'))
    reload_rules(member)
    TAP.equal(
        [backend.use(record), backend.use(backend.renew(record))],
        [STALE, ACCEPTED],
        'after a reload, a session authorization is stale until it is renewed',
    )
    for cause, expected, withdraw, restore in (
        (
            'an HBA rule',
            STALE,
            lambda: reload_rules(member, 'host alice all reject\n'),
            lambda: reload_rules(member),
        ),
        (
            'a role that a rule rejects',
            STALE,
            lambda: member.ask('GRANT barred TO alice'),
            lambda: member.ask('REVOKE barred FROM alice'),
        ),
        (
            'REVOKE TOKEN',
            WITHDRAWN,
            lambda: access.revoke_token(member, token),
            None,
        ),
        (
            'a new password',
            WITHDRAWN,
            lambda: member.ask("ALTER USER alice PASSWORD 'alice'"),
            None,
        ),
    ):
        token = member.login('alice', 'alice')
        record = backend.working_record(token)
        epoch = backend.epoch_of_new_value()
        withdraw()
        TAP.equal(
            (backend.use(record), backend.renew(record)),
            (expected, None),
            'a session authorization can be neither used nor renewed after '
            + cause,
        )
        TAP.ok(
            backend.epoch_of_new_value() > epoch,
            'values written after a revocation are encrypted with the keys of a new epoch',
        )
        if restore:
            restore()
    backend.close()


def test_modules(member):
    """The backend never asks for the recheck, and nothing else happens that
    would begin an epoch."""
    backend = Backend(member)
    for user, cause in (
        ('rechecked', "a module's recheck"),
        ('expiring', "the end of a module's grant"),
    ):
        epoch = backend.epoch_of_new_value()
        backend.working_record(member.cluster.token)
        TAP.equal(
            backend.epoch_of_new_value(),
            epoch,
            'a session authorization without a deadline does not start a new key epoch',
        )
        record = backend.working_record('naughty-token-of-' + user)
        TAP.ok(
            wait_until(lambda: backend.epoch_of_new_value() > epoch),
            'a new key epoch starts even if a backend ignores %s' % cause,
        )
        TAP.ok(
            wait_until(lambda: backend.use(record) == STALE),
            "a session authorization becomes stale at its module's deadline",
        )
        TAP.equal(
            backend.renew(record),
            None,
            "a session authorization past its module's deadline is not renewed without the token",
        )
    record = backend.working_record('naughty-token-of-auditor')
    reload_rules(member)
    renewed = backend.renew(record)
    TAP.equal(
        (backend.use(renewed), renewed[8 : SESSIONAUTH_BYTES - 16]),
        (ACCEPTED, record[8 : SESSIONAUTH_BYTES - 16]),
        "a renewal after an unrelated reload keeps the module's decision and its deadline",
    )
    TAP.equal(
        backend.renew(record.replace(b'auditor', b'mallory', 1)),
        None,
        "a module's session authorization is not renewed for another user name",
    )
    reload_rules(member, 'host nobody all reject\n')
    TAP.equal(
        backend.renew(renewed),
        None,
        "a module's session authorization is not renewed after the HBA rules change",
    )
    backend.close()


def test_qualified_flag(member):
    """The flag would give a module's user the roles of the stored namesake."""
    backend = Backend(member)
    record = backend.working_record('naughty-token-of-auditor')
    assert record[SESSIONAUTH_BYTES] & 0x1F == IDENTITY_MODULE, record
    kind = record[SESSIONAUTH_BYTES] | KIND_IS_QUALIFIED
    forged = (
        record[:SESSIONAUTH_BYTES]
        + bytes([kind])
        + record[SESSIONAUTH_BYTES + 1 :]
    )
    member.console().ask('CREATE USER auditor IN ROLE root')
    TAP.equal(
        [backend.use(forged), backend.renew(forged)],
        [FORGED, None],
        'a backend cannot mark a name as qualified',
    )
    member.console().ask('DROP USER auditor')
    backend.close()


def test_leases(member):
    """The raft worker checks a lease with many keys in another place."""
    for lease, nkeys in (1, 1100), (2, 1), (3, 0):
        member.grant_lease(ID=lease)
        keys = [b'~%d/%d' % (lease, n) for n in range(nkeys)]
        for at in range(0, nkeys, 100):
            puts = [
                claviger.op_put(k, lease=lease) for k in keys[at : at + 100]
            ]
            member.call('KV/Txn', success=puts)
    backend = Backend(member)
    results = backend.obey(
        b'L', backend.working_record(member.login('alice', 'alice'))
    )
    TAP.equal(
        results[:4],
        ['ERR_PERMISSION_DENIED'] * 4,
        "a backend can neither renew nor revoke a lease with other users' keys, however many",
    )
    TAP.equal(
        (
            results[4:],
            member.ask('SELECT id, owner FROM leases WHERE id IN (3, 4)'),
        ),
        (['ERR_NONE'] * 3, [['4', None]]),
        'as the manual says, a backend can renew and revoke a lease without keys, and grant one without an owner',
    )
    backend.close()


def test_ledger(member):
    """The results are the account, whether it has a slot, the granted bytes,
    and whether the backend can change them."""
    absurd = [str(n).encode() for n in (2**64 - 1, 2**63, 2**46)]
    backend = Backend(member)
    TAP.equal(
        [backend.obey(b'M', size) for size in absurd],
        [['127.0.0.1', '0', '0', '0']] * 3,
        'a backend that poses as root gets no account, no slot and no absurd amount of memory',
    )
    backend.working_record(member.login('alice', 'alice'))
    TAP.equal(
        backend.obey(b'M', b'1000000'),
        ['alice', '1', '1000000', '0'],
        'a backend that poses as root is charged to the user whom the authenticator has accepted',
    )
    TAP.equal(
        [backend.obey(b'M', size) for size in absurd],
        [['alice', '1', '1000000', '0']] * 3,
        "a user's backend gains no memory by claiming to hold an absurd amount",
    )
    position = os.path.getsize(member.log)
    member.put('large', 'x' * 1400000)
    TAP.equal(
        (len(member.get('large')), 'closing' in member.log_since(position)),
        (1400000, False),
        'an absurd request for memory neither blocks nor closes other connections',
    )
    backend.close()


def test_permissive(member):
    member.ask('AUTH ENABLE PERMISSIVE')
    backend = Backend(member)
    record = backend.working_record(member.login('alice', 'alice'))
    TAP.equal(
        [backend.obey(b'A'), backend.obey(b'A', record)],
        [['ERR_USER_EMPTY'] * 5, ['ERR_PERMISSION_DENIED'] * 5],
        "permissive mode refuses a backend's forged administrative requests",
    )
    kinds = tool('clav_logdump', '-D', member.data, '--stats')[1]
    TAP.equal(
        re.findall(
            'alarm|quota.reached|auth.disable|auth.permissive',
            kinds.replace('-', ' ').replace('_', ' '),
        ),
        ['auth permissive'],
        'no forged administrative request reaches the Raft log',
    )
    backend.close()


def test_removed_key():
    path = claviger.path('key')

    def write_key(letter):
        with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as file:
            file.write(letter * 32)

    write_key('a')
    member = start('--auth-token=jwt,sign-method=HS256,priv-key=' + path)
    backend = Backend(member)
    record = backend.working_record(member.login('alice', 'alice'))
    reload_rules(member)
    record = backend.renew(record)
    TAP.equal(
        backend.use(record),
        ACCEPTED,
        'the session authorization of a JWT is renewed while its key is kept',
    )
    write_key('b')
    member.ask('RELOAD')
    TAP.ok(
        wait_until(lambda: backend.renew(record) is None),
        'the session authorization of a JWT is not renewed after its key is removed',
    )
    TAP.equal(
        backend.use(record),
        STALE,
        'the session authorization of a JWT is stale after its key is removed',
    )
    member.kill9()


def main():
    member = start('--quota-backend-bytes=50MB')
    test_forgery(member)
    test_replay(member)
    test_withdrawal(member)
    test_modules(member)
    test_qualified_flag(member)
    test_leases(member)
    test_ledger(member)
    test_permissive(member)
    member.kill9()
    test_removed_key()
    TAP.done()


main()
