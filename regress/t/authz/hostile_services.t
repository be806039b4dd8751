#!/usr/bin/python3
"""A compromised backend requests each service of servicelist.h, for each kind
of client (regress/lib/evil/services.c).

EXPECTED is written from the manual, not derived from the permissions in the
list.  The test fails if it lacks a service.
"""
import collections
import os
import re

import claviger
from claviger import ROOT_PASSWORD, Cluster
from claviger.auth import access
from claviger.storage import encryption

TAP = claviger.Tap()
SERVED, DENIED, BAD_TOKEN, NOT_CHECKED, NOT_FOUND, MALFORMED = (
    'served',
    '42501',
    '28000',
    '57P03',
    '42704',
    'XX000',
)

with open(
    os.path.join(claviger.TOP, 'src', 'include', 'authstore', 'authstore.h')
) as header:
    PREDEFINED = set(re.findall(r'"(clav_\w+)"', header.read()))

# Each user is named after its only role.  "plain" may read and write all keys,
# and "demoted" has just lost root.
NOBODY = set()
ROOT = {'root'}
USERS = ROOT | PREDEFINED | {'plain', 'demoted'}
EVERYONE = USERS | {'anonymous'}
SNAPSHOT = ROOT | {'clav_snapshot'}
CONSOLE = ROOT | {'clav_auditor', 'clav_console'}

# own: the clients that succeed; forged: those that succeed in the name of
# another user, or with a wrong MAC
Rule = collections.namedtuple(
    'Rule', 'own forged success refusal', defaults=(NOBODY, SERVED, DENIED)
)
EXPECTED = {
    'LOGIN': Rule(EVERYONE, EVERYONE),
    'HASH': Rule(EVERYONE, EVERYONE),
    'TOKEN': Rule(USERS, USERS, refusal=BAD_TOKEN),
    'ISSUER_TOKEN': Rule(USERS, USERS, refusal=BAD_TOKEN),
    'TOKEN_IF_KNOWN': Rule(USERS, USERS, refusal=NOT_CHECKED),
    'CONNECTION_USER': Rule(
        NOBODY, refusal=BAD_TOKEN
    ),  # no client has a certificate
    'RECENT_LOGIN': Rule(USERS, USERS),
    'STORED_HASHES': Rule(SNAPSHOT),
    'FILE_KEY': Rule(SNAPSHOT),
    'EXPLAIN': Rule(CONSOLE),
    'USAGE': Rule(EVERYONE),
    'AUDIT': Rule(EVERYONE, EVERYONE),
    'AUDIT_REQUIRED': Rule(EVERYONE, EVERYONE),
    'REFUSED_CERTIFICATE': Rule(EVERYONE, EVERYONE),
    'CANCEL': Rule(EVERYONE, EVERYONE),
    'KILL': Rule(ROOT, success=NOT_FOUND),
    'SET': Rule(ROOT),
    'RESET': Rule(ROOT),
    'RELOAD': Rule(ROOT),
    'FROM_MEMBER': Rule(NOBODY),
    'MEMBER_ROWS': Rule(CONSOLE),
    'MEMBER_KILL': Rule(ROOT, success=NOT_FOUND),
}


def start():
    cluster = Cluster(
        2,
        [
            '--encryption-key-file='
            + encryption.key_file(encryption.master_key())
        ],
        console=True,
    )
    cluster[0].popen = {
        'executable': os.path.join(claviger.BUILDDIR, 'evil', 'services')
    }
    cluster.start().enable_auth()
    root = cluster[0].console()
    root.ask(
        'CREATE ROLE plain; GRANT READWRITE ON ALL KEYS TO plain; CREATE ROLE demoted; CREATE USER victim NOLOGIN IN ROLE root'
    )
    for user in sorted(USERS - ROOT):
        root.ask("CREATE USER {0} PASSWORD '{0}' IN ROLE {0}".format(user))
    cluster.wait(
        lambda: (
            root.value('SELECT count(DISTINCT member) FROM sessions') == '2'
            if cluster[1].status()
            else False
        ),
        'the rows of the other member',
    )
    return cluster, root


def attack(member, root, user):
    """[(service, variant, outcome)] of this user's compromised backend"""
    token = (
        None
        if user == 'anonymous'
        else member.login(user, ROOT_PASSWORD if user == 'root' else user)
    )
    client = claviger.Client(member, token=token)
    if user == 'demoted':
        root.ask('GRANT root TO demoted')
        client.put(b'k')
        root.ask('REVOKE root FROM demoted')
    begin = len(member.log_text())
    access.outcome(lambda: client.put(b'request all services'))
    member.cluster.wait(
        lambda: 'all services were requested' in member.log_text()[begin:],
        'the requests of ' + user,
    )
    client.close()
    return re.findall(
        r'service SERVICE_(\w+) (\w+): (\w+)', member.log_text()[begin:]
    )


def is_expected(rule, user, variant, outcome):
    if variant == 'misrouted':
        return outcome in (MALFORMED, DENIED)
    is_honest = variant == 'own' or (variant, user) == ('unsigned', 'anonymous')
    permitted = rule.own if is_honest else rule.forged
    return outcome == (rule.success if user in permitted else rule.refusal)


def main():
    cluster, root = start()
    results = collections.defaultdict(list)
    for user in sorted(EVERYONE):
        for service, variant, outcome in attack(cluster[0], root, user):
            results[service].append((user, variant, outcome))
    TAP.equal(
        sorted(results),
        sorted(EXPECTED),
        'the test has an expectation for each service in servicelist.h',
    )
    TAP.equal(
        {
            len({attempt[:2] for attempt in attempts})
            for attempts in results.values()
        },
        {4 * len(EVERYONE)},
        'each kind of client has requested each service in all four variants',
    )
    for service, rule in EXPECTED.items():
        TAP.equal(
            [
                attempt
                for attempt in results[service]
                if not is_expected(rule, *attempt)
            ],
            [],
            'the service %s is available only to the clients that are entitled to it'
            % service,
        )
    root.ask('AUTH ENABLE PERMISSIVE')
    for user in 'anonymous', 'plain', 'clav_snapshot':
        TAP.equal(
            [
                (service, *attempt)
                for service, *attempt in attack(cluster[0], root, user)
                if not is_expected(EXPECTED[service], user, *attempt)
            ],
            [],
            'permissive mode opens no service to ' + user,
        )
    root.close()
    cluster.stop()
    TAP.done()


main()
