#!/usr/bin/python3
# check-long: run --members 3
# check-long: run --members 5
"""Checks the promises about leases under kills, pauses and partitions from a
seed; prints TAP.  See README.

Clients of every member renew leases at random intervals, some of them too late,
and ask for their remaining time.  An administrator grants leases, and revokes
some of them or the permission for their keys.  All times come from one clock,
and each rule compares the beginning of one call with the end of another.  A
slow machine can therefore hide a violation, but cannot produce one.
"""
import argparse
import collections
import contextlib
import itertools
import math
import os
import random
import threading
import time

import grpc

import claviger
from claviger import Cluster

ARGS = [
    '--heartbeat-interval=50',
    '--election-timeout=500',
    '--lease-checkpoint-interval=1000',
]
HOLDS = ('apply-before-batch', 'logthread-before-append')
TTLS = (2, 5, 8)
CALL_SECONDS = 1
CLIENTS_PER_MEMBER = 2
PAUSE_SECONDS = 0.1

# A response.  A lease that no longer exists has the TTL -1.
Call = collections.namedtuple('Call', 'member begin end ttl')


class Lease:
    """A lease with one key, and its history."""

    def __init__(self, number, grant):
        self.id, self.key, self.ttl = number, b'%d' % number, grant.ttl
        self.renewals = [grant]  # those that were acknowledged
        self.readings = []  # of TimeToLive, and keepalives that found no lease
        self.revoked_from = math.inf  # when LeaseRevoke was called
        # when the revocation of the lease or the permission was acknowledged
        self.withdrawn_at = math.inf
        self.due = 0


# ---- the promises: each function yields the violations ----


def lasts_its_ttl(trial):
    """a lease lasts its TTL from an acknowledged keepalive"""
    for lease in list(trial.leases):
        for renewal, reading in itertools.product(
            lease.renewals, lease.readings
        ):
            # an id is not used again, so a lease that is gone also contradicts
            # a later renewal
            applies = reading.end < lease.revoked_from and (
                reading.ttl < 0 or renewal.end < reading.begin
            )
            # TimeToLive rounds down, and the server counts whole milliseconds
            if (
                applies
                and reading.end + reading.ttl + 1.002
                < renewal.begin + lease.ttl
            ):
                yield lease.id, renewal, reading


def needs_a_majority(trial):
    """a member that is cut off acknowledges no keepalive"""
    for lease in list(trial.leases):
        for renewal, (member, begin, end) in itertools.product(
            lease.renewals, trial.isolations
        ):
            if (
                renewal.member is member
                and begin < renewal.begin
                and renewal.end < end
            ):
                yield lease.id, renewal


def obeys_revocations(trial):
    """the revocation of a lease or a permission takes effect at once"""
    return (
        (lease.id, lease.withdrawn_at, renewal)
        for lease in list(trial.leases)
        for renewal in list(lease.renewals)
        if renewal.begin > lease.withdrawn_at
    )


PROMISES = (lasts_its_ttl, needs_a_majority, obeys_revocations)


# ---- the faults: each function does its harm and returns the cure ----


def kill(trial, victims):
    for member in victims:
        member.kill9()
    return trial.cluster.start


def stop(trial, victims):
    for member in victims:
        member.stop()
    return trial.cluster.start


def pause(trial, victims):
    for member in victims:
        member.pause()
    return lambda: [member.resume() for member in victims]


def isolate(trial, victims):
    for member in victims:
        trial.cluster.isolate(member)
    begin = time.monotonic()

    def heal():
        trial.isolations += [
            (member, begin, time.monotonic()) for member in victims
        ]
        trial.cluster.heal()

    return heal


def hold(point, victims):
    paths = [os.path.join(member.dir, point) for member in victims]
    for path in paths:
        open(path, 'w').close()
    return lambda: [os.remove(path) for path in paths]


def hang_apply(trial, victims):
    return hold(HOLDS[0], victims)


def hang_disk(trial, victims):
    return hold(HOLDS[1], victims)


FAULTS = list(
    itertools.product(
        (kill, stop, pause, isolate, hang_apply, hang_disk),
        ('leader', 'follower', 'all'),
    )
)

# a bug that an injection point plants in the server: the fault that exposes it,
# and the promise that it breaks
PLANTED = {
    'lease-keep-recorded': ((kill, 'leader'), lasts_its_ttl),
    'lease-skip-round': ((isolate, 'leader'), needs_a_majority),
    'lease-skip-authorization': ((hang_apply, 'follower'), obeys_revocations),
}


class Trial:
    def __init__(self, seed, nmembers=3, bug=None):
        self.rng = random.Random(seed)
        self.leases, self.isolations, self.victims = [], [], []
        self.ids = itertools.count(1)
        self.is_over = threading.Event()
        self.cluster = cluster = Cluster(nmembers, ARGS, links=True)
        for member in cluster:
            points = [
                '%s?%s/%s=hold' % (point, member.dir, point) for point in HOLDS
            ]
            member.env['CLAVIGER_INJECT'] = ','.join(
                points + ([bug + '=error:1'] if bug else [])
            )
        cluster.start().enable_auth()
        cluster[0].call('Auth/RoleAdd', name='holder')
        cluster[0].call('Auth/UserAdd', name='holder', password='secret')
        cluster[0].call('Auth/UserGrantRole', user='holder', role='holder')
        self.token = cluster[0].login('holder', 'secret')
        steps = [(self._administer, None)] + [
            (self._renew, member) for member in cluster
        ] * CLIENTS_PER_MEMBER
        self.threads = [
            threading.Thread(
                target=self._repeat,
                args=(*step, random.Random(self.rng.random())),
                daemon=True,
            )
            for step in steps
        ]
        for thread in self.threads:
            thread.start()

    def _repeat(self, step, member, rng):
        while not self.is_over.wait(PAUSE_SECONDS):
            with contextlib.suppress(grpc.RpcError):
                step(
                    member
                    or rng.choice(
                        self.cluster.others(*self.victims) or self.cluster
                    ),
                    rng,
                )

    def _administer(self, member, rng):
        begin = time.monotonic()
        grant = member.call(
            'Lease/LeaseGrant',
            timeout=CALL_SECONDS,
            ID=next(self.ids),
            TTL=rng.choice(TTLS),
        )
        lease = Lease(
            grant.ID, Call(member, begin, time.monotonic(), grant.TTL)
        )
        member.call(
            'Auth/RoleGrantPermission',
            timeout=CALL_SECONDS,
            name='holder',
            perm={'permType': 'WRITE', 'key': lease.key},
        )
        member.put(lease.key, '', lease=lease.id, timeout=CALL_SECONDS)
        self.leases.append(lease)
        lease, choice = rng.choice(self.leases[-20:]), rng.random()
        if choice < 0.2:
            lease.revoked_from = min(lease.revoked_from, time.monotonic())
            member.call('Lease/LeaseRevoke', timeout=CALL_SECONDS, ID=lease.id)
        elif choice < 0.4:
            member.call(
                'Auth/RoleRevokePermission',
                timeout=CALL_SECONDS,
                role='holder',
                key=lease.key,
            )
        else:
            return
        lease.withdrawn_at, lease.due = (
            min(lease.withdrawn_at, time.monotonic()),
            0,
        )

    def _renew(self, member, rng):
        """Renew the leases that are due on one stream, and read the time of
        some others."""
        begin, recent = time.monotonic(), self.leases[-100:]
        due = [lease for lease in recent if lease.due < begin] + recent[-1:]
        rng.shuffle(due)
        for lease in due:
            # every member gets the chance to accept a lease that has just been
            # withdrawn
            if not begin - 0.3 < lease.withdrawn_at < begin:
                lease.due = begin + rng.uniform(0, 1.2 * lease.ttl)
        for lease, ttl in zip(
            due,
            member.keep_alive(
                [lease.id for lease in due], CALL_SECONDS, self.token
            ),
        ):
            (lease.renewals if ttl > 0 else lease.readings).append(
                Call(member, begin, time.monotonic(), ttl or -1)
            )
        # a read would keep the client of a lagging member waiting
        for lease in (
            rng.sample(recent, min(len(recent), 2))
            if member not in self.victims
            else ()
        ):
            begin = time.monotonic()
            ttl = member.call(
                'Lease/LeaseTimeToLive', timeout=CALL_SECONDS, ID=lease.id
            ).TTL
            lease.readings.append(Call(member, begin, time.monotonic(), ttl))

    def _await_progress(self):
        first = len(self.leases)
        self.cluster.wait(
            lambda: sum(
                len(lease.renewals) > 1 for lease in self.leases[first:]
            )
            >= 6,
            'renewals of new leases',
        )
        assert all(
            thread.is_alive() for thread in self.threads
        ), 'a client has failed'

    def round(self, fault, whom, seconds):
        """Let the clients work, and then inflict a fault for so many seconds."""
        self._await_progress()
        leader = self.cluster.leader()
        self.victims = {
            'leader': [leader],
            'follower': [self.rng.choice(self.cluster.others(leader))],
            'all': list(self.cluster),
        }[whom]
        print(
            '# %.3f: %s %s for %.1f s'
            % (time.monotonic(), fault.__name__, whom, seconds),
            flush=True,
        )
        cure = fault(self, self.victims)
        self.is_over.wait(seconds)
        cure()
        self.victims = []

    def finish(self):
        self._await_progress()
        self.is_over.set()
        for thread in self.threads:
            thread.join()


def check_promises(tap, seed, nmembers, faults, longest):
    trial = Trial(seed, nmembers)
    for fault in faults:
        trial.round(*fault, trial.rng.uniform(0.5, longest))
    trial.finish()
    leader = trial.cluster.leader()
    tap.ok(
        claviger.wait_until(
            lambda: not leader.call('Lease/LeaseLeases').leases, 60, step=0.2
        ),
        'all leases expire when the keepalives stop',
    )
    trial.cluster.kill9()
    for promise in PROMISES:
        tap.equal(list(promise(trial))[:5], [], promise.__doc__)
    counts = [
        sum(map(count, trial.leases))
        for count in (
            lambda lease: len(lease.renewals) - 1,
            lambda lease: len(lease.readings),
            lambda lease: lease.withdrawn_at < math.inf,
        )
    ]
    tap.ok(
        all(counts),
        'the history has %d renewals, %d readings and %d revocations'
        % tuple(counts),
    )
    tap.equal(
        [
            line
            for member in trial.cluster
            for line in member.log_since(0).splitlines()
            if 'PANIC' in line or 'signal 6' in line or 'signal 11' in line
        ],
        [],
        'no process crashes',
    )


def check_planted(tap, seed, bug):
    fault, promise = PLANTED[bug]
    trial = Trial(seed, bug=bug)

    def is_noticed():
        trial.round(*fault, 1)
        return any(promise(trial))

    tap.ok(
        any(is_noticed() for _ in range(30)),
        'the checker notices the planted bug ' + bug,
    )
    trial.finish()
    trial.cluster.kill9()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--seed', type=int, default=claviger.SEED)
    parser.add_argument('--members', type=int, default=3)
    parser.add_argument(
        '--passes', type=int, default=1, help='through all faults'
    )
    options = parser.parse_args()
    tap, faults = claviger.Tap(), FAULTS * options.passes
    random.Random(options.seed).shuffle(faults)
    check_promises(tap, options.seed, options.members, faults, longest=5)
    for bug in PLANTED:
        check_planted(tap, options.seed, bug)
    tap.done()


if __name__ == '__main__':
    main()
