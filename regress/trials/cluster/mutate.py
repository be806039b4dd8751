"""Puts one wrong answer into the history of a trial, to show that the checker
finds it.

Each function takes the operations and the changes of one cell.  It yields
(operations, changes) for every place where the altered answer is certainly
wrong, whatever ran at the same time.
"""

from dataclasses import replace

from model import (
    BAD_PASSWORD,
    BAD_TOKEN,
    DENIED,
    INITIAL,
    NOT_SENT,
    OK,
    PERMISSION_CHANGES,
    UNKNOWN,
    WRITES,
)


def _find(operations, kinds, outcome):
    return [
        op for op in operations if op.kind in kinds and op.outcome == outcome
    ]


def _alter(operations, victim, **fields):
    return [replace(op, **fields) if op is victim else op for op in operations]


def _last_before(operations, kinds, op):
    """The latest operation of these kinds that was acknowledged before op
    began, or None."""
    return max(
        (o for o in _find(operations, kinds, OK) if o.end < op.begin),
        key=lambda o: o.end,
        default=None,
    )


def _certain_permission(operations, permission, op):
    """Whether the permission was granted all the time while op ran; None if
    that is uncertain."""
    kinds = [
        kind
        for kind in PERMISSION_CHANGES
        if PERMISSION_CHANGES[kind][0] == permission
    ]
    last = _last_before(operations, kinds, op)
    rivals = [
        o
        for o in operations
        if o.kind in kinds and o.outcome != NOT_SENT and o.begin <= op.end
    ]
    if last is None or any(
        o.kind != last.kind and (o.end >= last.begin or o.outcome == UNKNOWN)
        for o in rivals
    ):
        return None
    return PERMISSION_CHANGES[last.kind][1]


def stale_read(operations, changes):
    for read in _find(operations, ['read'], OK):
        write = _last_before(operations, WRITES, read)
        if write:
            yield _alter(operations, read, saw=write.saw), changes


def _renumber(operations, changes, write, by, value):
    """As if the write had left this value, and a version that differs by so
    much."""
    version = write.saw[1] + 1

    def altered(op):
        if op.saw is None or op.saw[1] < version:
            return op
        return replace(
            op,
            saw=(value if op.saw[1] == version else op.saw[0], op.saw[1] + by),
        )

    return (
        list(map(altered, operations)),
        [
            c._replace(version=c.version + by) if c.version >= version else c
            for c in changes
        ],
    )


def lost_write(operations, changes):
    """The write is acknowledged, but leaves no trace."""
    for write in _find(operations, WRITES, OK):
        yield _renumber(
            operations,
            [c for c in changes if c.value != write.value],
            write,
            -1,
            write.saw[0],
        )


def write_applied_twice(operations, changes):
    for write in _find(operations, WRITES, OK):
        yield _renumber(operations, changes, write, 1, write.value)


def success_after_revocation(operations, changes):
    """The read gets no value, so that only the permission can be wrong."""
    for read in _find(operations, ['read'], DENIED):
        if False in (
            _certain_permission(operations, permission, read)
            for permission in ('has_role', 'has_key')
        ):
            yield _alter(operations, read, outcome=OK), changes


def refusal_after_grant(operations, changes):
    for read in _find(operations, ['read'], OK):
        if read.password and all(
            _certain_permission(operations, permission, read)
            for permission in ('has_role', 'has_key')
        ):
            yield _alter(operations, read, outcome=DENIED, saw=None), changes


def success_with_old_password(operations, changes):
    """A login with it, or a read with its token."""
    set_at = {
        op.password: op.end for op in _find(operations, ['set password'], OK)
    }
    set_at[INITIAL.password] = 0
    for op in _find(operations, ['login'], BAD_PASSWORD) + _find(
        operations, ['read'], BAD_TOKEN
    ):
        last = _last_before(operations, ['set password'], op)
        if last and set_at.get(op.password, last.end) < last.begin:
            yield _alter(operations, op, outcome=OK), changes


MUTATIONS = (
    stale_read,
    lost_write,
    write_applied_twice,
    success_after_revocation,
    refusal_after_grant,
    success_with_old_password,
)


def mutants(mutation, operations, changes):
    for cell in sorted({op.cell for op in operations}):
        yield from mutation(
            [op for op in operations if op.cell == cell],
            [c for c in changes if c.cell == cell],
        )
