"""Fences the commits of transactions that have lost their locks (R16).

An *epoch* is one connection of a node to a lock server. A commit names the epoch in which its transaction began to
lock. Before a leader gives away the locks of a node, it appends a REVOKE entry, which ends all earlier epochs of that
node. A later commit of an ended epoch aborts on every node, and does not reach the state machine.
"""

from struct import Struct
from typing import Final

from exdbsql.schema.errors import ConflictError

Epoch = tuple[int, int]
"""The leader's term and a serial number. A later connection of a node has a higher epoch."""

NO_EPOCH: Final[Epoch] = (0, 0)
"""Precedes all epochs."""

EPOCH: Final = Struct(">QQ")
"""The data of a REVOKE entry: the first epoch that it does not end."""

_MARK: Final = b"\xc1L"
"""Begins a command with an epoch. No command of a state machine begins so; msgpack never uses the first byte."""

_HEAD_BYTES: Final = len(_MARK) + EPOCH.size


def with_epoch(epoch: Epoch, command: bytes) -> bytes:
    """The entry data of a command that commits only while `epoch` lasts."""
    return _MARK + EPOCH.pack(*epoch) + command


def split_epoch(data: bytes) -> tuple[Epoch | None, bytes]:
    """Return the epoch of a COMMAND entry, if it has one, and the command for the state machine."""
    if not data.startswith(_MARK) or len(data) < _HEAD_BYTES:
        return None, data
    return EPOCH.unpack_from(data, len(_MARK)), data[_HEAD_BYTES:]


def locks_lost() -> ConflictError:
    """The error of a transaction whose epoch has ended."""
    return ConflictError(
        "could not commit because the transaction has lost its locks",
        detail="Its node was out of contact with the leader, so other transactions may have held these locks.",
        hint="Run the transaction again.",
    )
