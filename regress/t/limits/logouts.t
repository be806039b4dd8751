#!/usr/bin/python3
"""Logouts cost other users neither value keys nor memory."""
import hashlib
import os

import claviger
from claviger import Cluster, write
from claviger.auth.access import BAD_TOKEN, reads
from claviger.client import web

TAP = claviger.Tap()
FULL = (200, '54000')
BOB = [os.urandom(16).hex() for _ in range(257)]
# each of these tokens has a user of its own, with a name of 1000 bytes
NEW_USERS = [os.urandom(16).hex() for _ in range(1500)]


def log_out(member, tokens):
    """Yields None or the error for each token."""
    client = web.Client(member.web_port)
    for client.token in tokens:
        yield client.refusal('LOGOUT')
    client.close()


def test_opaque_tokens(member):
    TAP.equal(
        list(log_out(member, BOB)),
        [None] * len(BOB),
        'a user can log out hundreds of opaque tokens',
    )
    member.restart()
    TAP.equal(
        [reads([member], token) for token in (BOB[0], BOB[-1])],
        [[BAD_TOKEN]] * 2,
        'the first and the last logout survive a restart',
    )


def key_requests_after(member, event):
    """How many keys does a reader need for a value that is written after the
    event?"""
    member.put('k', 'before')
    member.get('k')
    before = claviger.metric(member, 'claviger_value_key_requests_total')
    event()
    member.put('k', 'after')
    member.get('k')
    return claviger.metric(member, 'claviger_value_key_requests_total') - before


def test_epochs(member):
    token = member.login('ann', 'ann')
    TAP.equal(
        (
            key_requests_after(member, lambda: list(log_out(member, [token]))),
            reads([member], token),
        ),
        (0, [BAD_TOKEN]),
        'LOGOUT revokes its token, but other readers need no new value key',
    )
    revoke = "REVOKE TOKEN SECRET '%s'" % member.login('ann', 'ann')
    TAP.equal(
        key_requests_after(member, lambda: member.ask(revoke)),
        1,
        'REVOKE TOKEN retires the value keys',
    )


def test_names_without_end(member):
    TAP.ok(
        FULL in log_out(member, NEW_USERS),
        'logouts of ever new names of a module stop at a share of the memory',
    )
    TAP.like(
        member.log_text(),
        'logged-out tokens have used up their share',
        'the log names the limit on the memory of logouts',
    )
    member.put('k', 'later')
    TAP.equal(
        list(log_out(member, [member.login('ann', 'ann')])),
        [None],
        'a stored user can log out when that share is used up',
    )
    member.args.remove('--shared-memory-size=8MB')
    TAP.equal(
        list(log_out(member.restart(), NEW_USERS[-1:])),
        [None],
        'with more memory, a new name can log out again',
    )


def main():
    owners = [(token, 'bob') for token in BOB] + [
        (token, token.ljust(1000, 'x')) for token in NEW_USERS
    ]
    tokens = write(
        'tokens',
        ''.join(
            '%s:%s:clav_console\n'
            % (hashlib.sha256(token.encode()).hexdigest(), name)
            for token, name in owners
        ),
    )
    hba = write(
        'hba',
        'host root,ann all password\nhost all,+clav_console all auth_file file=%s tokens=%s\nlocal all password\n'
        % (write('users', ''), tokens),
    )
    cluster = Cluster(
        1,
        console=True,
        web=True,
        args=['--hba-file=' + hba, '--shared-memory-size=8MB'],
    ).start()
    cluster.enable_auth()
    cluster[0].add_user('ann', 'clav_console')
    for test in test_opaque_tokens, test_epochs, test_names_without_end:
        test(cluster[0])
    TAP.done()


main()
