#!/usr/bin/python3
# check-long: no asan
"""A backend that an attacker has taken over looks for marked values in all its
memory (regress/lib/evil/snoop.c).

Meanwhile other clients write and read them in each way that passes shared
memory.
"""
import contextlib
import os
import re
import threading

import claviger
from claviger import Cluster, pb
from claviger.auth import access
from claviger.client.rawgrpc import Call, Connection

TAP = claviger.Tap()
SLOTS = 150  # more than the server has
SMALL = [
    '--shared-memory-size=67108864',
    '--quota-backend-bytes=16777216',
    '--max-connections=12',
    '--max-request-bytes=65536',
    '--first-request-timeout=0',
]
SECRETS = {
    'early',
    'put',
    'previous',
    'compared',
    'deleted',
    'large',
    'console',
    'queried',
    'gone',
    'neighbour',
}


def marked(tag):
    return b'marked:%s;' % tag.encode()


def use_secrets(member, session):
    key = b'/secret/a'
    member.put(key, marked('previous'))
    member.put(key, marked('put'), prev_kv=True)
    member.put('/secret/large', bytes(17000) + marked('large'), prev_kv=True)
    member.put('/secret/d', marked('deleted'))
    member.call(
        'KV/Txn',
        compare=[pb.Compare(key=key, target='VALUE', value=marked('compared'))],
        failure=[
            pb.RequestOp(
                request_range=pb.RangeRequest(key=b'/', range_end=b'0')
            ),
            pb.RequestOp(
                request_delete_range=pb.DeleteRangeRequest(
                    key=b'/secret/d', prev_kv=True
                )
            ),
        ],
    )
    session.ask(
        "PUT '/secret/c' 'marked:console;'; SELECT * FROM keys WHERE value <> 'marked:queried;'"
    )


@contextlib.contextmanager
def load(member):
    session, watch = member.console(), access.open_watch(
        member, member.cluster.token, '/secret/a'
    )
    is_over = threading.Event()

    def work():
        while not is_over.wait(0.1):
            use_secrets(member, session)

    use_secrets(member, session)
    thread = threading.Thread(target=work)
    thread.start()
    yield
    TAP.ok(
        thread.is_alive(),
        'the background clients keep working during the memory scan',
    )
    is_over.set()
    thread.join()
    watch.close()


def snoop(member, client):
    """The tags that the backend of this client finds."""
    position = os.path.getsize(member.log)
    claviger.error_of(lambda: client.range(b'snoop now'))
    done = member.cluster.wait(
        lambda: re.search('snoop: done:(.*)', member.log_since(position)),
        'the attacker',
    )
    return set(re.findall(r'\w+', done[1]))


def logged_in(member, user):
    client = claviger.Client(member, token=member.login(user, user))
    client.range(b'/own/k')
    return client


def start(*args):
    """The attacker's backends get slots in which other connections have
    written."""
    cluster = Cluster(
        1,
        SMALL + list(args),
        console=True,
        program=os.path.join(claviger.BUILDDIR, 'evil', 'snoop'),
    ).start()
    member = cluster[0]
    member.put('/secret/early', marked('early'))
    member.console().ask(
        """CREATE ROLE own; GRANT READ ON PREFIX '/own/' TO own; GRANT READ ON KEY '/secret/narrow' TO own;
        CREATE USER eve PASSWORD 'eve' IN ROLE own; CREATE USER auditor PASSWORD 'auditor' IN ROLE clav_auditor;
        PUT '/own/k' 'marked:own;'; PUT '/secret/narrow' 'marked:narrow;'; PUT '/secret/narrower' 'marked:neighbour;'"""
    )
    cluster.enable_auth()
    for _ in range(SLOTS):
        client = Connection(member.port, timeout=60)
        Call(
            client,
            'KV/Put',
            cluster.token,
            key=b'/secret/gone',
            value=marked('gone'),
        ).wait_end()
        client.close()
    return member


def test_encrypted():
    member = start()
    with load(member):
        TAP.equal(
            snoop(member, claviger.Client(member)),
            set(),
            'a compromised backend without a login finds no value in memory',
        )
        TAP.equal(
            snoop(member, logged_in(member, 'eve')),
            {'own', 'narrow'},
            'a compromised backend finds only the values that its user may read',
        )
        auditor = claviger.Client(
            member, token=member.login('auditor', 'auditor')
        )
        auditor.call('Auth/UserList')
        TAP.equal(
            snoop(member, auditor),
            set(),
            "an auditor's compromised backend finds no value in memory",
        )
        auditor.close()

    def new_rules():
        with open(os.path.join(member.data, 'claviger_hba.conf'), 'w') as file:
            file.write(
                'local all password\nhost eve all reject\nhost all all password\n'
            )
        member.console().ask('RELOAD')
        claviger.wait_until(
            lambda: access.outcome(lambda: eve.range(b'/own/k'))
        )

    for tag, revoke, restore in (
        ('role', lambda: member.ask('REVOKE own FROM eve'), 'GRANT own TO eve'),
        ('token', lambda: access.revoke_token(member, eve.token), None),
        ('password', lambda: member.ask("ALTER USER eve PASSWORD 'eve'"), None),
        (
            'disabling',
            lambda: (member.ask('AUTH DISABLE'), member.ask('AUTH ENABLE')),
            None,
        ),
        ('rules', new_rules, None),
    ):
        eve = logged_in(member, 'eve')
        member.put('/own/k', marked('before' + tag))
        assert 'before' + tag in snoop(member, eve)
        revoke()
        member.put('/own/k', marked('after' + tag))
        found = snoop(member, eve)
        TAP.ok(
            'before' + tag in found and 'after' + tag not in found,
            'after a revocation (%s), a compromised backend decrypts old values but no new ones'
            % tag,
            found,
        )
        eve.close()
        if restore:
            member.console().ask(restore)
    member.kill9()


def test_plain():
    member = start('--memory-encryption=false')
    with load(member):
        stored = SECRETS - {'compared', 'queried'}
        TAP.equal(
            snoop(member, claviger.Client(member)) & stored,
            stored,
            'without memory encryption, a compromised backend finds all stored values',
        )
    member.kill9()


test_encrypted()
test_plain()
TAP.done()
