"""Decides whether a history is linearizable.

A history is linearizable if each operation can be given one moment between its
begin and its end, so that the model, run in that order, gives the answers that
the clients got.

The search goes through the history in the order of time and keeps all worlds
that are still possible.  A world is a state of the model and the set of running
operations that have had their moment.  When an operation ends, the worlds in
which it cannot have had its moment are dropped.  An operation with an unknown
outcome never ends, so it may take effect at any later time, or not at all.
(Lowe, "Testing for linearizability", 2017, calls this just-in-time
linearization.)
"""

import collections
import math

NEVER = math.inf

# the first operation that no order explains, and the states that were possible
# before its end
Violation = collections.namedtuple('Violation', 'operation states')


def check(operations, initial, step, only_observes):
    """Returns a Violation or None.

    An operation has .begin and .end.  step(state, operation) is the next state,
    or None if the operation cannot get its answer in this state.
    only_observes(operation) says that it changes no state at all.
    """
    events = [(op.begin, False, i) for i, op in enumerate(operations)]
    events += [
        (op.end, True, i) for i, op in enumerate(operations) if op.end != NEVER
    ]
    search = _Search(initial, step)
    for _, is_end, i in sorted(events):
        operation = operations[i]
        if not is_end:
            (
                search.observers
                if only_observes(operation)
                else search.changers
            ).add(operation)
        elif not search.end(operation):
            return Violation(operation, {state for state, _ in search.worlds})
    return None


class _Search:
    def __init__(self, initial, step):
        self.step = step
        self.worlds = {(initial, frozenset())}
        self.observers = set()  # running operations of both kinds
        self.changers = set()

    def end(self, operation):
        """Keep the worlds in which the operation has had its moment.  False if
        there is none."""
        seen = {self._observe(*world) for world in self.worlds}
        pending = list(seen)
        kept = set()
        while pending:
            state, done = pending.pop()
            if operation in done:
                kept.add((state, done - {operation}))
                continue
            new = set(self._successors(state, done)) - seen
            seen |= new
            pending += new
        if not kept:
            return False
        self.worlds = kept
        self.observers.discard(operation)
        self.changers.discard(operation)
        return True

    def _successors(self, state, done):
        for operation in self.changers - done:
            following = self.step(state, operation)
            if following is not None:
                yield self._observe(following, done | {operation})

    def _observe(self, state, done):
        """An observer takes the first moment that fits.  That excludes no order
        of the others."""
        return state, done | {
            op
            for op in self.observers - done
            if self.step(state, op) is not None
        }
