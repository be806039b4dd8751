"""What one server without faults would answer.

The store is divided into cells.  A cell is a key, a user and a role of one
name.  The user may use the key while the user has the role and the role has the
permission.  No request touches two cells, so the history is linearizable if the
history of each cell is.

Every value and every password is used once.  So the password of a login also
tells until when its token is valid.
"""

import collections
import dataclasses

# outcomes
OK = 'ok'
MISMATCH = 'mismatch'  # the comparison of a swap failed
DENIED = 'denied'
BAD_TOKEN = 'bad token'
BAD_PASSWORD = 'bad password'
NOT_GRANTED = 'not granted'  # there was nothing to revoke
UNKNOWN = 'unknown'
NOT_SENT = 'not sent'  # the client had no connection

WRITES = ('put', 'swap')
KEY_KINDS = ('read',) + WRITES
PERMISSION_CHANGES = {
    'grant role': ('has_role', True),
    'revoke role': ('has_role', False),
    'grant key': ('has_key', True),
    'revoke key': ('has_key', False),
}
ADMIN_KINDS = ('set password', *PERMISSION_CHANGES)

# version: the number of writes to the key
State = collections.namedtuple(
    'State', 'value version has_role has_key password'
)
INITIAL = State('', 0, True, True, 'first')


@dataclasses.dataclass(eq=False)
class Operation:
    cell: str
    kind: str
    member: str = ''
    begin: float = 0
    end: float = 0
    # tried, set, or that of the token; None if root uses the key
    password: str = None
    value: str = None  # to write
    expected: str = None  # by a swap
    outcome: str = OK
    saw: tuple = None  # (value, version) of the key before the operation
    revision: int = None  # in the header of the answer
    error: str = None

    def __str__(self):
        details = [
            '%s=%s' % (name, getattr(self, name))
            for name in (
                'password',
                'value',
                'expected',
                'saw',
                'revision',
                'error',
            )
            if getattr(self, name)
        ]
        return '%8.4f %8.4f %s %s %s: %s  %s' % (
            self.begin,
            self.end,
            self.member,
            self.cell,
            self.kind,
            self.outcome,
            ' '.join(details),
        )


def only_observes(op):
    return op.kind in ('read', 'login') or op.outcome not in (OK, UNKNOWN)


def step(state, op):
    """The state after the operation, or None if its outcome is impossible in
    this state."""
    if op.kind in KEY_KINDS:
        return _use_key(state, op)
    if op.kind in PERMISSION_CHANGES:
        return _change_permission(state, op)
    if op.kind == 'login':
        return (
            state
            if op.outcome
            == (OK if op.password == state.password else BAD_PASSWORD)
            else None
        )
    return None if only_observes(op) else state._replace(password=op.password)


def _change_permission(state, op):
    permission, is_grant = PERMISSION_CHANGES[op.kind]
    due = OK if is_grant or getattr(state, permission) else NOT_GRANTED
    return (
        state._replace(**{permission: is_grant})
        if op.outcome in (due, UNKNOWN)
        else None
    )


def _due_outcome(state, op):
    if op.password is not None and op.password != state.password:
        return BAD_TOKEN
    if op.password is not None and not (state.has_role and state.has_key):
        return DENIED
    if op.kind == 'swap' and (state.version == 0 or op.expected != state.value):
        return MISMATCH
    return OK


def _use_key(state, op):
    due = _due_outcome(state, op)
    if op.outcome not in (due, UNKNOWN) or op.saw not in (
        None,
        (state.value, state.version),
    ):
        return None
    if due == OK and op.kind in WRITES:
        return state._replace(value=op.value, version=state.version + 1)
    return state
