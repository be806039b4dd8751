#!/usr/bin/python3
"""One member of three, leader or follower, has a clock that is a day ahead or
behind.  Nothing expires early or late."""
import json
import os
import time

import claviger
from claviger import Cluster, write
from claviger.auth import jwts
from claviger.auth.access import (
    BAD_TOKEN,
    DENIED,
    reads,
    reset_clocks,
    set_clocks,
    writes,
)
from claviger.auth.certs import openssl

TAP = claviger.Tap()
DAY, HOUR = 86400, 3600
SETUP = """
    CREATE ROLE temporary; GRANT READWRITE ON PREFIX 'k' TO temporary;
    CREATE USER ann PASSWORD 'ann'; CREATE USER bob PASSWORD 'bob'; CREATE USER eve PASSWORD 'eve'"""


def hours_left(until):
    return round((float(until) - time.time()) / HOUR)


def loses_role(member, user):
    return claviger.wait_until(
        lambda: not member.call('Auth/UserGet', name=user).roles, step=0.05
    )


def foreign_token(cluster, seconds):
    """A token for bob from an issuer whose clock is so many seconds ahead."""
    now = int(time.time()) + seconds
    claims = {
        'sub': 'bob',
        'aud': 'kv',
        'iat': now,
        'nbf': now,
        'exp': now + HOUR,
    }
    return jwts.sign_rs256(cluster[0].dir + '/issuer.key', claims, kid='1')


def trust_issuer(cluster):
    key = cluster[0].dir + '/issuer.key'
    openssl('genrsa', '-out', key, '2048')
    modulus = bytes.fromhex(
        openssl('rsa', '-in', key, '-noout', '-modulus').decode().split('=')[1]
    )
    jwks = write(
        'jwks',
        json.dumps(
            {
                'keys': [
                    {
                        'kty': 'RSA',
                        'kid': '1',
                        'e': 'AQAB',
                        'n': jwts.url64(modulus),
                    }
                ]
            }
        ),
    )
    hba = write(
        'hba',
        'local all password\nhost all all auth_jwt audience=kv jwks_file=%s\nhost all all password\n'
        % jwks,
    )
    for member in cluster:
        member.args.append('--hba-file=' + hba)


def test_fault(cluster, wrong, seconds, who):
    right = cluster.others(wrong)[0]
    right.console().ask("GRANT temporary TO ann UNTIL '1 hour'")
    ann = right.login('ann', 'ann')
    wrong.set_clock(seconds)

    right.console().ask("GRANT temporary TO eve UNTIL '1 second'")
    TAP.ok(loses_role(right, 'eve'), 'an expired role is revoked while ' + who)
    TAP.equal(
        writes(cluster, ann),
        [None] * 3,
        'a temporary role and a JWT remain valid at every member while ' + who,
    )
    claims = json.loads(jwts.unb64(wrong.login('ann', 'ann').split('.')[1]))
    wrong.console().ask("GRANT temporary TO bob UNTIL '1 hour'")
    ends = right.ask(
        "SELECT extract(epoch FROM valid_until) FROM memberships WHERE username = 'bob'"
    )
    TAP.equal(
        [hours_left(claims['exp'])] + [hours_left(end) for end, in ends],
        [3, 1],
        'the member issues JWTs and grants roles for the right time while '
        + who,
    )
    reset_clocks(cluster)


def test_expiry(cluster):
    slow, others = cluster.leader(), cluster.followers()
    slow.console().ask("GRANT temporary TO ann UNTIL '1 hour'")
    ann = slow.login('ann', 'ann')
    set_clocks(others, 2 * HOUR)
    loses_role(others[0], 'ann')
    TAP.equal(
        writes(cluster, ann),
        [DENIED] * 3,
        'a role expires at every member by the clocks of the majority',
    )
    TAP.equal(
        writes(cluster, foreign_token(cluster, 2 * HOUR)),
        [DENIED] * 3,
        "every member's module checks another issuer's JWT by the clocks of the majority",
    )
    set_clocks(others, 4 * HOUR)
    TAP.ok(
        claviger.wait_until(
            lambda: reads(cluster, ann) == [BAD_TOKEN] * 3, step=0.05
        ),
        'a JWT expires at every member by the clocks of the majority',
    )
    set_clocks(cluster, 0)


def test_restarts(cluster):
    wrong = cluster.followers()[0]
    wrong.console().ask("GRANT temporary TO ann UNTIL '1 hour'")
    ann = wrong.login('ann', 'ann')
    wrong.stop()
    wrong.set_clock(DAY)
    TAP.equal(
        writes([wrong.start()], ann),
        [None],
        'a member that starts with a wrong clock accepts a valid JWT at once',
    )
    cluster.move_leader(wrong)
    down, right = cluster.others(wrong)
    down.kill9()
    right.console().ask("GRANT temporary TO eve UNTIL '1 second'")
    loses_role(right, 'eve')
    TAP.equal(
        writes([wrong, right], ann),
        [None] * 2,
        'a leader with a wrong clock expires nothing early while another member is down',
    )


def main():
    cluster = Cluster(3, console=True)
    key = os.path.join(cluster[0].dir, 'key')
    with open(os.open(key, os.O_WRONLY | os.O_CREAT, 0o600), 'w') as file:
        file.write('k' * 32)
    for member in cluster:
        member.args += [
            '--auth-token=jwt,sign-method=HS256,ttl=3h,priv-key=' + key
        ]
    trust_issuer(cluster)
    set_clocks(cluster, 0)
    cluster.start().enable_auth()
    cluster[0].console().ask(SETUP)
    for seconds, how in (DAY, 'ahead'), (-DAY, 'behind'):
        test_fault(
            cluster, cluster.leader(), seconds, "the leader's clock is " + how
        )
        test_fault(
            cluster,
            cluster.followers()[0],
            seconds,
            "a follower's clock is " + how,
        )
    test_expiry(cluster)
    test_restarts(cluster)
    cluster.kill9()
    TAP.done()


main()
