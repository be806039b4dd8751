#!/usr/bin/python3
"""A short trial of three members (regress/cluster/README), and altered copies of its history for the checker."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'cluster'))
import trial

trial.main('--seed 1 --together 1 --longest 1.5 --rate 150 --mutants 5 '
           '--faults kill kill_worker pause partition deafen slow_disk move_leader fall_behind replace'.split())
