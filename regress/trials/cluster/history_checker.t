#!/usr/bin/python3
"""The checker of regress/trials/cluster: against trying all orders, on
histories written by hand, and on a read that a real member answers from an old
state.  cluster/fault_trial.t alters real histories for it."""
import dataclasses
import itertools
import random

import claviger
from claviger import Cluster

import judge
import linear
import model
from judge import Change
from model import DENIED, NOT_SENT, OK, UNKNOWN, Operation
from workload import Workload

TAP = claviger.Tap()
EMPTY = ('', 0)


def op(kind, begin, end, outcome=OK, **fields):
    return Operation('c', kind, begin=begin, end=end, outcome=outcome, **fields)


def has_order(operations, state):
    """The definition of linearizability, without any cleverness."""
    first_end = min((o.end for o in operations), default=linear.NEVER)
    return first_end == linear.NEVER or any(
        has_order(operations - {o}, model.step(state, o))
        for o in operations
        if o.begin <= first_end and model.step(state, o) is not None
    )


def random_history(rng):
    """A correct sequence whose operations are then moved in time, some of them
    too far."""
    state, history = model.INITIAL, []
    for number in range(8):
        begin = number - rng.uniform(0, 5)
        request = op(
            rng.choice(('read', 'put', 'swap', 'grant role', 'revoke role')),
            begin,
            begin + rng.uniform(0, 2),
            password='first',
            value='v%d' % number,
            expected='v%d' % rng.randrange(4),
            saw=state[:2],
        )
        answers = (
            dataclasses.replace(request, outcome=o)
            for o in (OK, DENIED, model.MISMATCH, model.NOT_GRANTED)
        )
        answer = next(a for a in answers if model.step(state, a))
        state = model.step(state, answer)
        is_lost = rng.random() < 0.2
        history.append(
            dataclasses.replace(
                answer, outcome=UNKNOWN, end=linear.NEVER, saw=None
            )
            if is_lost
            else answer
        )
    return history


def test_against_all_orders():
    histories = map(random_history, itertools.repeat(random.Random(1), 1000))
    results = {
        (
            has_order(set(h), model.INITIAL),
            not linear.check(h, model.INITIAL, model.step, model.only_observes),
        )
        for h in histories
    }
    TAP.equal(
        results,
        {(True, True), (False, False)},
        'the linearizability checker agrees with a brute-force search',
    )


def test_unknown_outcomes():
    revoke = op('revoke role', 1, 2, UNKNOWN)
    read = lambda begin, outcome: op(
        'read', begin, begin + 1, outcome, password='first'
    )
    TAP.ok(
        not judge.linearizable([revoke, read(3, OK), read(5, DENIED)], []),
        'the checker accepts an unanswered revocation that takes effect late',
    )
    TAP.ok(
        judge.linearizable([revoke, read(3, DENIED), read(5, OK)], []),
        'the checker rejects a permitted read after a revocation has taken effect',
    )

    put = op('put', 1, 2, UNKNOWN, value='a')
    once = [Change('c', 'a', 1, 2, 9)]
    old_then_new = [
        put,
        op('read', 3, 4, saw=EMPTY),
        op('read', 5, 6, saw=('a', 1)),
    ]
    TAP.ok(
        not judge.linearizable(old_then_new, once)
        + judge.written_once([put], once),
        'the checker accepts an unanswered write that takes effect late',
    )
    TAP.ok(
        not judge.linearizable(old_then_new[:2], [])
        + judge.written_once([put], []),
        'the checker accepts an unanswered write that never takes effect',
    )
    TAP.ok(
        judge.written_once([put], once + [Change('c', 'a', 2, 3, 9)]),
        'the checker rejects an unanswered write that takes effect twice',
    )
    TAP.ok(
        judge.linearizable(
            [
                op('revoke key', 0, 0.5),
                dataclasses.replace(put, password='first'),
            ],
            once,
        ),
        'the checker rejects an unanswered write that takes effect without permission',
    )
    for outcome in (DENIED, NOT_SENT):
        TAP.ok(
            judge.written_once([op('put', 1, 2, outcome, value='a')], once),
            'the checker rejects a write that takes effect despite the outcome %s'
            % outcome,
        )
    TAP.ok(
        judge.revisions_rise(
            [op('put', 1, 2, revision=5), op('read', 3, 4, revision=4)]
        ),
        'the checker detects a revision that decreases',
    )


def test_real_stale_read():
    cluster = Cluster(3, links=True).start()
    workload = Workload(cluster, seed=1, rate=1)
    workload.create_cells(1)
    cell, lagging = workload.cells[0], cluster.followers()[0]
    workload.is_serializable = True
    cluster.isolate(lagging)
    workload.as_root(lagging, cell, 'read')
    workload.as_root(cluster.leader(cluster.others(lagging)), cell, 'put')
    TAP.equal(
        judge.linearizable(workload.operations, []),
        [],
        'the checker accepts a history in which the majority writes during a partition',
    )
    stale = workload.as_root(lagging, cell, 'read')
    TAP.ok(
        str(stale) in ''.join(judge.linearizable(workload.operations, [])),
        'the checker detects a stale serializable read from an isolated member',
    )


test_against_all_orders()
test_unknown_outcomes()
test_real_stale_read()
TAP.done()
