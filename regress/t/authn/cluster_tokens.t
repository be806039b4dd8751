#!/usr/bin/python3
# check-long: no asan
"""Tokens are valid on every member, and ended ones on none: through restarts,
snapshots and different clocks."""
import os
import subprocess
import time
import urllib.request

import claviger
from claviger import ROOT_PASSWORD, Cluster, authpb
from claviger.auth import access
from claviger.auth.access import (
    BAD_LOGIN,
    BAD_TOKEN,
    fingerprint,
    outcome,
    reads,
    set_clocks,
)
from claviger.server.catchup import forget_log

TAP = claviger.Tap()
VALID, VOID = [None] * 3, [BAD_TOKEN] * 3
TTL = 3


def log_in(member):
    return member.login('root', ROOT_PASSWORD)


def check_idle_time(cluster):
    """The tokens of the last member have a short life."""
    short = cluster[2]
    for _ in range(10):
        last, longest = time.monotonic(), 0
        used, idle = log_in(short), log_in(short)
        end = time.monotonic() + TTL + 1
        while last < end:
            begun = time.monotonic()
            reads([short], used)
            longest, last = max(longest, time.monotonic() - last), begun
            time.sleep(0.2)
        outcomes = reads(cluster, used)
        # Was it in use, or did the machine let it lie for too long?
        if max(longest, time.monotonic() - last) < 1:
            break
    TAP.equal(
        outcomes,
        VALID,
        'a token that is in use at one member stays valid at the others',
    )
    TAP.equal(
        reads(cluster, idle), VOID, 'an idle token expires at every member'
    )
    # Its time of issue lies in the future of the others, so only the removal
    # keeps it from coming back.
    cluster.wait(
        lambda: b'op="LoginsExpired"'
        in urllib.request.urlopen(cluster[0].url + '/metrics').read(),
        'its removal',
    )
    return idle


def check_snapshot(cluster):
    leader, away = cluster.leader(), cluster.followers()[0]
    revoked = log_in(leader)
    TAP.equal(
        reads(cluster, revoked), VALID, 'a token is valid at every member'
    )
    away.stop()
    access.revoke_token(leader, revoked)
    leader.call('Auth/RoleAdd', name='r')
    leader.call(
        'Auth/RoleGrantPermission', name='r', perm=authpb.Permission(key=b'k')
    )
    token, granted = log_in(leader), leader.login('eve', 'good')
    TAP.ok(
        bytes.fromhex(fingerprint(token)) not in leader.snapshot(token),
        'a snapshot does not contain simple tokens',
    )
    forget_log(cluster.running())
    cluster.start()
    cluster.wait_applied()
    TAP.ok(
        'fetched a snapshot' in away.log_text(),
        'a member catches up through a snapshot',
        away.log_text(),
    )
    TAP.equal(
        reads(cluster, token),
        VALID,
        'a token issued while a member was down is valid after it installs a snapshot',
    )
    TAP.equal(
        reads(cluster, granted),
        VALID,
        'a token with roles from a module is valid after a member installs a snapshot',
    )
    TAP.equal(
        reads(cluster, revoked),
        VOID,
        'a token revoked while a member was down is rejected after it installs a snapshot',
    )
    cluster.stop()
    cluster.start()
    TAP.equal(
        reads(cluster, token) + reads(cluster, revoked),
        VALID + VOID,
        'tokens and revocations survive a restart of the whole cluster',
    )
    return token


def check_downtime(cluster, token):
    """The time without any member counts as idle."""
    cluster.stop()
    for member in cluster:
        member.set_clock(3600)
    cluster.start()
    TAP.equal(
        reads(cluster, token),
        VOID,
        'a token expires while the whole cluster is down',
    )


def check_rescue(cluster):
    member = cluster.followers()[0]
    member.stop()
    subprocess.run(
        [claviger.program('clav_ctl'), 'rescue', '-D', member.data],
        input=b'rescued\n',
        check=True,
        capture_output=True,
    )
    member.start()
    cluster.wait(
        lambda: 'root has a new password' in member.log_text(), 'the rescue'
    )
    TAP.equal(
        [outcome(lambda: m.login('root', 'rescued')) for m in cluster],
        VALID,
        "clav_ctl rescue at a follower changes root's password at every member",
    )
    cluster.token = member.login('root', 'rescued')
    TAP.equal(
        len({m.call('Maintenance/Hash').hash for m in cluster}),
        1,
        'all members have the same hash after a rescue',
    )


def check_simple():
    rules = claviger.path('rules')
    with open(rules, 'w') as file:
        file.write(
            'local all password\nhost root all password\nhost all all naughty\n'
        )
    cluster = Cluster(
        3,
        [
            '--snapshot-catchup-entries=0',
            '--strict-reconfig-check=false',
            '--hba-file=' + rules,
        ],
        console=True,
        points=[claviger.HOLD],
    )
    cluster[2].args += ['--auth-token-ttl=%d' % TTL]
    for member, seconds in zip(cluster, (0, -86400, 86400)):
        member.set_clock(seconds)
    cluster.start().enable_auth()
    idle = check_idle_time(cluster)
    for member in cluster:
        member.set_clock(0)
    cluster[2].args.remove('--auth-token-ttl=%d' % TTL)
    cluster.stop()
    cluster.start()
    token = check_snapshot(cluster)
    TAP.equal(
        reads(cluster, idle),
        VOID,
        'an expired token stays invalid after a restart with a longer TTL',
    )
    check_downtime(cluster, token)
    check_rescue(cluster)
    TAP.equal(
        reads([cluster.add().start()], cluster.token),
        [None],
        'a new member accepts existing tokens',
    )
    cluster.kill9()


def check_jwt():
    cluster = Cluster(2, console=True, points=[claviger.HOLD])
    key = os.path.join(cluster[0].dir, 'key')
    with open(os.open(key, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as file:
        file.write('k' * 32)
    for member, (memory, iterations) in zip(cluster, ((64, 3), (128, 1))):
        member.set_clock(0)
        member.args += [
            '--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=' + key,
            '--argon2-memory=%d' % memory,
            '--argon2-iterations=%d' % iterations,
        ]
    cluster.start().enable_auth()
    leader, slow = cluster.leader(), cluster.followers()[0]
    old = leader.add_user('alice')
    with access.lagging(slow) as ask:
        leader.call('Auth/UserChangePassword', name='alice', password='new')
        new = leader.login('alice', 'new')
        TAP.equal(
            ask(
                {
                    'new': lambda: slow.put('k', '', token=new),
                    'old': lambda: slow.put('k', '', token=old),
                    'login': lambda: slow.login('alice', 'alice'),
                }
            ),
            {'new': None, 'old': BAD_TOKEN, 'login': BAD_LOGIN},
            'a follower that has not applied a password change accepts only the new JWT',
        )

    def rehashes_after_logins():
        for member in cluster:
            log_in(member)
            member.put('k', '')
        cluster.wait_applied()
        status, log = claviger.tool(
            'clav_logdump', leader.data, '--kind', 'user-rehash'
        )
        assert status == 0, log
        return log.count('user-rehash')

    before = rehashes_after_logins()
    TAP.equal(
        rehashes_after_logins(),
        before,
        'members with different hash costs do not keep rehashing a password',
    )

    set_clocks([slow], 1800)
    TAP.equal(
        reads([slow], log_in(leader)) + reads([leader], log_in(slow)),
        [None] * 2,
        'JWTs work between members whose clocks differ by less than the TTL',
    )
    set_clocks([slow], 7200)
    TAP.equal(
        reads([slow], leader.add_user('bob')),
        [BAD_TOKEN],
        "a member whose clock is ahead by more than the TTL rejects other members' JWTs",
    )
    TAP.equal(
        reads(cluster, log_in(slow)),
        [None] * 2,
        'a JWT from the member whose clock is ahead works at every member',
    )
    cluster.kill9()


check_jwt()
check_simple()
TAP.done()
