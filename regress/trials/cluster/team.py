"""A client whose requests depend on the data format, for upgrade.py.

The user of a team writes keys with leases under a storage limit, while root
changes the limit, the usage record and the record of an external user.  No
model predicts the results.  Instead, the corruption check notices if two
members decide differently.
"""

import collections
import random
import re
import threading

import grpc

import claviger
from claviger.client.console import Refused

# Format 9 charges for a long name, and one with a colon may be qualified.
USER = 'team:' + 'u' * 40
PREFIX = '/team/'
LIMITS = (1000, 3000, 9000)
PAUSE_SECONDS = 0.02

STATEMENTS = (
    *("ALTER PREFIX '%s' LIMIT %d" % (PREFIX, limit) for limit in LIMITS),
    'DISCARD USAGE',
    'ALTER USER "sso:bob" NOLOGIN FORCE',
    'ALTER USER "sso:bob" LOGIN',
    'CREATE USER "sso:bob"',
    'DROP USER "sso:bob"',
    'GRANT team TO "sso:bob" UNTIL \'2 seconds\'',
    'ALTER ROLE team RATE LIMIT 100000',  # needs format 9
)
WEIGHTS = {
    'put': 20,
    'delete': 3,
    'grant': 2,
    'renew': 4,
    'revoke': 1,
    'login': 1,
    'statement': 4,
}
# A statement may fail for any other reason, because they come in any order.
# The previous release does not know RATE LIMIT.
SYNTAX_ERROR = re.compile('42601(?!.*"RATE")')
# A grant or a revocation that times out is UNKNOWN (doc/applications/api.md).
EXPECTED_OUTCOME = re.compile(
    'ok|UNAVAILABLE|DEADLINE_EXCEEDED|UNKNOWN etcdserver: request timed out'
    '|.*(lease not found|storage limit)'
)


def ask(member, statement):
    """Like Server.ask(), for a member that may be down."""
    try:
        return member.ask(statement)
    except (OSError, Refused) as error:
        return str(error)


class Team:
    """Runs during a with block, once authentication is enabled."""

    def __init__(self, cluster, seed):
        self.cluster = cluster
        # by (kind of request, 'ok' or the error)
        self.outcomes = collections.Counter()
        self._rng = random.Random('%s team' % seed)
        self._lease = 0
        self._token = None
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        leader = self.cluster.leader()
        leader.console().ask(
            "CREATE ROLE team; GRANT READWRITE ON PREFIX '%s' TO team; %s"
            % (PREFIX, STATEMENTS[0])
        )
        self._token = leader.add_user(USER, 'team')
        self._thread.start()
        return self

    def __exit__(self, *exception):
        self._is_over.set()
        self._thread.join()

    def problems(self):
        """Unexpected errors, and what the client should have seen but did not."""
        wanted = [(kind, 'ok') for kind in WEIGHTS]
        wanted.append(('put', 'RESOURCE_EXHAUSTED ' + claviger.BYTE_LIMIT))
        return [
            'never: %s: %s' % pair for pair in wanted if not self.outcomes[pair]
        ] + [
            '%s: %s' % (kind, outcome)
            for kind, outcome in self.outcomes
            if (
                SYNTAX_ERROR.match(outcome)
                if kind == 'statement'
                else not EXPECTED_OUTCOME.match(outcome)
            )
        ]

    # ---- Thread: team ----

    def _run(self):
        while not self._is_over.wait(PAUSE_SECONDS):
            (kind,) = self._rng.choices(list(WEIGHTS), WEIGHTS.values())
            member = self._rng.choice(list(self.cluster.members))
            if member.is_paused:
                continue
            try:
                outcome = self._request(member, kind) or 'ok'
            except grpc.RpcError as error:
                outcome = '%s %s' % (error.code().name, error.details())
                if 'lease not found' in outcome:
                    self._lease = 0
            self.outcomes[kind, outcome] += 1

    def _request(self, member, kind):
        """Returns the error of a statement.  Other requests raise theirs."""
        rng, options = self._rng, dict(token=self._token, timeout=0.5)
        key = PREFIX + 'k' * rng.randrange(20)
        if kind == 'put':
            lease = rng.choice((0, self._lease))
            member.put(key, bytes(rng.randrange(200)), lease=lease, **options)
        elif kind == 'delete':
            member.delete(key, **options)
        elif kind == 'grant':
            self._lease = member.grant_lease(2, **options)
        elif kind == 'renew':
            list(member.keep_alive([self._lease], **options))
        elif kind == 'revoke':
            member.revoke_lease(self._lease, **options)
        elif kind == 'login':
            self._token = member.login(USER, USER, options['timeout'])
        else:
            return ask(member, rng.choice(STATEMENTS))
