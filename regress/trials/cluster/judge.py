"""Judges the history of a trial.  Each check returns a list of complaints.

Beside the operations of the clients there are the changes: all writes to the
cells, as a watch has reported them.
"""

import collections
import dataclasses

import linear
import model
from model import NOT_SENT, OK, UNKNOWN, WRITES

# time: when the watch reported it
Change = collections.namedtuple('Change', 'cell value version revision time')

CONTEXT_OPERATIONS = 12


def _settle(operations, changes):
    """The operations that say something, with as few unknown outcomes as
    possible.

    Each unknown outcome may double the work of the search.  The changes tell
    which of these writes took effect.  Wrong changes can only cause a
    complaint: an order that explains the settled history also explains the
    original one.
    """
    latest, written = {}, {}
    for change in changes:
        written[change.value] = dict(
            outcome=OK, end=change.time, saw=latest.get(change.cell, ('', 0))
        )
        latest[change.cell] = (change.value, change.version)
    for op in operations:
        if op.outcome not in (UNKNOWN, NOT_SENT):
            yield op
        elif op.outcome == UNKNOWN and op.kind in model.ADMIN_KINDS:
            yield dataclasses.replace(op, end=linear.NEVER)
        elif op.outcome == UNKNOWN and op.value in written:
            yield dataclasses.replace(op, **written[op.value])


def _explain(violation, operations):
    op = violation.operation
    earlier = sorted(
        (
            o
            for o in operations
            if o.begin <= op.end and not model.only_observes(o)
        ),
        key=lambda o: o.end,
    )
    return '\n'.join(
        map(
            str,
            [
                'no order explains',
                op,
                'possible states:',
                *sorted(violation.states),
                'latest changes:',
                *earlier[-CONTEXT_OPERATIONS:],
            ],
        )
    )


def linearizable(operations, changes):
    cells = collections.defaultdict(list)
    for op in _settle(operations, changes):
        cells[op.cell].append(op)
    complaints = []
    for history in cells.values():
        violation = linear.check(
            history, model.INITIAL, model.step, model.only_observes
        )
        if violation:
            complaints.append(_explain(violation, history))
    return complaints


def written_once(operations, changes):
    """An acknowledged write took effect once, a refused one never, any other
    once at most."""
    revisions = collections.defaultdict(list)
    for change in changes:
        revisions[change.value].append(change.revision)
    complaints = []
    for op in operations:
        if op.kind in WRITES:
            found = revisions.pop(op.value, [])
            if found != {OK: [op.revision], UNKNOWN: found[:1]}.get(
                op.outcome, []
            ):
                complaints.append(
                    'took effect at the revisions %s: %s' % (found, op)
                )
    return complaints + [
        'no client wrote %s at %s' % item for item in revisions.items()
    ]


def revisions_rise(operations):
    """Across all cells, no answer has a lower revision than one that came
    before its request."""
    answered = [op for op in operations if op.revision]
    ends = collections.deque(sorted(answered, key=lambda op: op.end))
    newest, complaints = None, []
    for op in sorted(answered, key=lambda op: op.begin):
        while ends[0].end < op.begin:
            ended = ends.popleft()
            if newest is None or ended.revision > newest.revision:
                newest = ended
        if newest and op.revision < newest.revision + (
            not model.only_observes(op)
        ):
            complaints.append('%s\nfollows\n%s' % (op, newest))
    return complaints
