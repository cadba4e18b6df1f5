"""The messages between a node's lock client and the lock server. Each is a tuple that starts with its kind."""

from typing import Final

from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.modes import CONFLICTS
from exdbsql.cluster.locks.table import LockRequest

LOCK_LEVEL: Final = 1
"""The feature level from which a node understands these messages. They need no activation in the log."""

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
"""From the server: a session number, a request number, the outcome and the commit index."""
LOST: Final = 7
"""From the server: a reclaimed lock that another session has acquired."""


def to_wire(request: LockRequest) -> Message:
    """Encode a request without its node id."""
    options = (request.mode, request.waits, request.for_session, request.lease_s)
    return (request.owner[1], request.space, tuple(request.keys), *options)


def from_wire(node_id: int, fields: Message) -> LockRequest:
    """Decode a request of a node. Malformed fields raise TypeError or ValueError."""
    session, space, keys, mode, waits, for_session, lease_s = fields
    if mode not in CONFLICTS:
        raise ValueError(f"unknown lock mode {mode!r}")
    owner = (node_id, int(session))
    return LockRequest(owner, tuple(space), set(keys), int(mode), bool(waits), bool(for_session), float(lease_s))
