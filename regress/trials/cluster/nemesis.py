"""The faults of a trial.

A fault is a generator of (trial, victim, rng).  It does its harm, yields for as
long as the fault is to last, and undoes what can be undone.  The trial starts
dead members again.  Several faults run at one time, so a fault must expect a
victim that is dead or stopped already.
"""

import contextlib
import itertools
import os
import signal
import subprocess
import threading

import grpc

import claviger
from claviger import ROOT_PASSWORD
from claviger.faults import hosts

FAULTS = {}
# During any other single fault a majority of the members must go on writing.
MAY_STOP_ALL = ('cut_links',)
# These need a healthy cluster, so they are the first fault of their round.
CHANGE_MEMBERS = ('replace', 'relieve')
BALLAST_BYTES = 32768
BALLAST_WRITES = 150


def fault(function):
    FAULTS[function.__name__] = contextlib.contextmanager(function)
    return function


@contextlib.contextmanager
def repeating(action, pause_seconds):
    """Run the action again and again beside the trial.  Its requests may fail."""
    is_over = threading.Event()

    def repeat():
        while not is_over.is_set():
            claviger.error_of(action)
            is_over.wait(pause_seconds)

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    yield
    is_over.set()
    thread.join()


def _write_ballast(members, rng):
    """Write enough for several checkpoints and segments, unless the members
    cannot write."""
    nfailed = 0
    for number in range(BALLAST_WRITES):
        member = members[nfailed % len(members)]
        if claviger.error_of(
            lambda: member.put(
                'ballast%d' % number, rng.randbytes(BALLAST_BYTES), timeout=1
            )
        ):
            nfailed += 1
        if nfailed > len(members) + 2:
            return


def _signal_worker(member, signo):
    if member.process is None:
        return
    for process in claviger.processes(member):
        if process.comm == claviger.RAFT_WORKER:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, signo)


def _both_ways(some, others):
    return [*itertools.product(some, others), *itertools.product(others, some)]


# ---- processes ----


@fault
def kill(trial, victim, rng):
    trial.kill(victim)
    yield


@fault
def kill_all(trial, victim, rng):
    for member in trial.cluster:
        trial.kill(member)
    trial.revive()
    yield


@fault
def kill_worker(trial, victim, rng):
    """The postmaster restarts only a worker that has been ready.  Otherwise the
    server's startup fails."""
    if victim.is_running() and victim.state() != 'ready':
        trial.may_exit.add(victim)
    _signal_worker(victim, signal.SIGKILL)
    yield


@fault
def terminate(trial, victim, rng):
    """An orderly stop, cut short if it lasts longer than the fault."""
    if victim.is_running():
        trial.may_exit.add(victim)
        victim.process.terminate()
    yield
    trial.kill(victim)


@fault
def pause(trial, victim, rng):
    if victim.is_running():
        victim.pause()
    yield
    if victim.is_paused and victim.process:
        victim.resume()


@fault
def pause_worker(trial, victim, rng):
    """The backends go on with a state that grows old."""
    _signal_worker(victim, signal.SIGSTOP)
    yield
    _signal_worker(victim, signal.SIGCONT)


# ---- the network ----


@fault
def partition(trial, victim, rng):
    """The victim is in a minority."""
    minority = [victim] + rng.sample(
        trial.cluster.others(victim), rng.randrange(len(trial.cluster) // 2)
    )
    with hosts.dropped(_both_ways(minority, trial.cluster.others(*minority))):
        yield
        if rng.random() < 0.5:
            victim.host.break_peer_connections()


@fault
def mute(trial, victim, rng):
    with hosts.dropped(
        [(victim, other) for other in trial.cluster.others(victim)],
        rng.random() < 0.7,
    ):
        yield


@fault
def deafen(trial, victim, rng):
    with hosts.dropped(
        [(other, victim) for other in trial.cluster.others(victim)],
        rng.random() < 0.7,
    ):
        yield


@fault
def cut_links(trial, victim, rng):
    """Any links, so that majorities may overlap, or none is left."""
    links = list(itertools.permutations(trial.cluster, 2))
    with hosts.dropped(
        rng.sample(links, rng.randint(1, len(links) * 2 // 3)),
        rng.random() < 0.5,
    ):
        yield


@fault
def break_connections(trial, victim, rng):
    with repeating(victim.host.break_peer_connections, rng.choice((0.1, 0.5))):
        yield


# ---- disks and clocks ----


@fault
def full_disk(trial, victim, rng):
    trial.may_exit.add(victim)
    trial.had_full_disk.add(victim)
    with victim.host.full_disk():
        _write_ballast(trial.cluster.others(victim), rng)
        yield


@fault
def slow_disk(trial, victim, rng):
    def stall():
        with victim.host.hanging_disk():
            threading.Event().wait(rng.uniform(0.02, 0.4))

    with repeating(stall, 0.012):
        yield


@fault
def hanging_disk(trial, victim, rng):
    with victim.host.hanging_disk():
        yield


@fault
def clock_jump(trial, victim, rng):
    victim.host.set_clock(
        rng.choice((-1, 1)) * rng.choice((2, 3600, 86400, 100 * 86400))
    )
    yield
    victim.host.set_clock(0)


# ---- the cluster ----


@fault
def flood(trial, victim, rng):
    """So many requests that the queues between the members fill."""
    load = rng.choice(
        (
            '-o mixed -r 30 -s 64',
            '-o put -v 4000 -s 32',
            '-o put -v 300000 -s 2',
            '-o keepalive -s 16',
        )
    )
    bench = subprocess.Popen(
        [
            claviger.program('clav_bench'),
            '-e',
            victim.url,
            '-u',
            'root:' + ROOT_PASSWORD,
            '-c',
            '3',
            '-k',
            '20',
            '-t',
            '1.5',
            *load.split(),
        ],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    yield
    bench.kill()
    bench.wait()


@fault
def defragment(trial, victim, rng):
    def rewrite():
        # only runs with compacted rows are moved
        claviger.error_of(
            lambda: victim.call(
                'KV/Compact',
                timeout=1,
                revision=trial.workload.watched_revision(),
            )
        )
        victim.call('Maintenance/Defragment', timeout=1)

    with repeating(rewrite, 0.5):
        yield


@fault
def move_leader(trial, victim, rng):
    def move():
        leader = trial.likely_leader()
        leader.call(
            'Maintenance/MoveLeader',
            timeout=1,
            targetID=rng.choice(trial.cluster.others(leader)).id,
        )

    with repeating(move, rng.choice((0.05, 0.5))):
        yield


@fault
def fall_behind(trial, victim, rng):
    """The victim needs a snapshot.  The other faults of the round may hit while
    it fetches one."""
    with FAULTS[rng.choice(('kill', 'partition'))](trial, victim, rng):
        _write_ballast(trial.cluster.others(victim), rng)
    trial.revive()
    yield


@fault
def replace(trial, victim, rng):
    """Remove, then add.  The other faults of the round hit while the new member
    joins."""
    via = rng.choice(trial.cluster.others(victim))
    if rng.random() < 0.5:
        trial.kill(victim)
    _remove_member(trial, via, victim)
    _add_member(trial, via)
    yield


@fault
def relieve(trial, victim, rng):
    """Add, then remove.  The other faults of the round hit while the victim is
    being removed."""
    via = rng.choice(trial.cluster.others(victim))
    _add_member(trial, via).wait_ready()
    trial.may_exit.add(victim)
    asked = rng.choice(trial.cluster)
    removal = threading.Timer(
        rng.choice((0, 0.05, 0.2, 0.7)),
        claviger.error_of,
        [lambda: asked.call('Cluster/MemberRemove', timeout=2, ID=victim.id)],
    )
    removal.start()
    yield
    removal.join()
    trial.revive()
    _remove_member(trial, via, victim)


def _add_member(trial, via):
    new = trial.cluster.new_member()
    new.initial_state = 'existing'
    _change_members(
        trial,
        lambda: via.call('Cluster/MemberAdd', peerURLs=[new.peer_url]),
        'already exists',
    )
    (new.id,) = (
        m.ID
        for m in via.call('Cluster/MemberList').members
        if new.peer_url in m.peerURLs
    )
    trial.cluster.members.append(new)
    # A member gives up if it cannot fetch its first state.
    trial.may_exit.add(new)
    return new.launch()


def _remove_member(trial, via, victim):
    trial.cluster.members.remove(victim)
    _change_members(
        trial,
        lambda: via.call('Cluster/MemberRemove', ID=victim.id),
        'member not found',
    )
    trial.cluster.wait(
        lambda: not victim.is_running(), 'the end of the removed %s' % victim
    )
    victim.wipe()


def _change_members(trial, change, text_if_done):
    """An attempt with an unknown outcome may have worked; then the next one is
    refused with this text."""

    def attempt():
        trial.revive()
        try:
            return change()
        except grpc.RpcError as error:
            return text_if_done in error.details()

    trial.cluster.wait(attempt, 'a change of the members')
