#!/usr/bin/python3
"""A short run of the checker for leases (regress/trials/cluster/leases.py), and
one bug that it must notice."""

import claviger

import leases

TAP = claviger.Tap()
leases.check_promises(
    TAP,
    seed=1,
    nmembers=3,
    longest=2,
    faults=[
        (leases.hang_apply, 'follower'),
        (leases.isolate, 'leader'),
        (leases.kill, 'leader'),
        (leases.pause, 'leader'),
        (leases.stop, 'leader'),
    ],
)
leases.check_planted(TAP, 1, 'lease-skip-round')
TAP.done()
