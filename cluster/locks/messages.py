"""The messages between a node's lock client and the lock server. Each is a tuple that starts with its kind."""

from collections.abc import Iterable
from typing import Final

from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.table import LockRequest, Owner, Space
from exdbsql.schema.isolation.lock_modes import CONFLICTS, REPLACED

RECLAIM: Final = 1
"""The client's first message: the locks that its sessions hold, and its applied position."""
ACQUIRE: Final = 2
"""A request number and a request."""
UNLOCK: Final = 3
"""A request to undo, whether it was granted or still waits, and the applied position."""
RELEASE: Final = 4
"""A session number, whether the session has ended, and the applied position."""
GUARDED: Final = 5
"""From the server: all guarded spaces and keys. It is also the server's first message."""
OUTCOME: Final = 6
"""From the server: a session number, a request number, the outcome and the commit index. The granted keys follow if the
request has `most`. If it has `on_blocked`, the outcome WAITING may precede the final one."""
LOST: Final = 7
"""From the server: a reclaimed lock that another session may have held meanwhile, if the log does not say so."""
ACQUIRE_ALL: Final = 8
"""A request number and several requests of one session."""
CONTESTED: Final = 9
"""From the server: a serial number, all tables with strong locks, and the position to apply before others are free."""
REPORT: Final = 10
"""The serial number of the loan that ends, the locks that the node has granted itself, and the applied position. It
answers CONTESTED and RECALL. With the serial number 0, it only reports locks."""
DRAW: Final = 11
"""A session number, a request number, a sequence id, a number of values, an empty list, and row spaces in which to lock
the values. The locks are granted only if all are free. With 0 values, it asks for the sequence's position."""
GIVE_BACK: Final = 12
"""A session number, a request number, a sequence id, the number of unused values, and the ticket of their draw."""
DRAWN: Final = 13
"""The answer to both: the session number, the request number, the result, and the commit index if locks were granted."""
RELEASE_AFTER: Final = 14
"""A session number, and the incarnation and number of the proposal that ends its transaction if it commits."""
RECLAIM_COMMITTING: Final = 15
"""Locks of commits under way, which are granted without a check. A server may have released them after RELEASE_AFTER."""
LEND: Final = 17
"""From the server: a serial number, a space, a mode, and the position to apply before the loan is used."""
RECALL: Final = 18
"""From the server: the serial number of a loan."""

_BASIC_FIELDS: Final = 7

_NEW_ROWS: Final = -REPLACED
"""The mode of a request with `is_new`."""


def to_wire(request: LockRequest) -> Message:
    """Encode a request without its node id."""
    mode = _NEW_ROWS if request.is_new else request.mode
    keys = request.order if request.most or len(request.order) == len(request.keys) else request.keys
    fields = (request.owner[1], request.space, tuple(keys), mode, request.waits, request.for_session, request.lease_s)
    if request.most or request.on_blocked or request.refuses_loans:
        return (*fields, request.most, request.after, request.on_blocked is not None, request.refuses_loans)
    return fields


def value_locks(owner: Owner, spaces: Iterable[Space], values: range) -> list[LockRequest]:
    """The locks of new rows whose keys are drawn values."""
    return [LockRequest(owner, space, values, REPLACED) for space in spaces]


def from_wire(node_id: int, fields: Message) -> LockRequest:
    """Decode a request of a node. Malformed fields raise TypeError or ValueError."""
    if len(fields) > _BASIC_FIELDS:
        request = from_wire(node_id, fields[:_BASIC_FIELDS])
        most, after, is_timed, refuses_loans = fields[_BASIC_FIELDS:]
        if most < 0 or (most and request.waits):
            raise ValueError(f"invalid number of free keys {most!r}")
        request.most, request.after, request.refuses_loans = int(most), int(after), bool(refuses_loans)
        request.on_blocked = bool if is_timed else None  # The server replaces the function.
        return request
    session, space, keys, mode, waits, for_session, lease_s = fields
    if is_new := mode == _NEW_ROWS:
        mode = REPLACED
    elif mode not in CONFLICTS:
        raise ValueError(f"unknown lock mode {mode!r}")
    owner = (node_id, int(session))
    request = LockRequest(owner, tuple(space), tuple(keys), int(mode), bool(waits), bool(for_session), float(lease_s))
    request.is_new = is_new
    return request
