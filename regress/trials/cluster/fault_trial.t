#!/usr/bin/python3
"""A short trial of three members (regress/trials/cluster/README), and altered
copies of its history for the checker."""

import trial

trial.main(
    '--seed 1 --together 1 --longest 1.5 --rate 150 --mutants 5 '
    '--faults kill kill_worker pause partition deafen slow_disk move_leader fall_behind replace'.split()
)
