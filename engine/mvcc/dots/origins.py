"""The *origin* of a dot: a node, its incarnation, and whether a user or an exchange has made the change."""

from typing import Final

from exdbsql.schema.distribution.dot_set import Dot

NODE_BITS: Final = 16
_RESOLUTION_MARK: Final = 0x7F << 56
"""The sign bit stays clear, because Dask clients read origins as int64.

A stored origin of users' changes may have these bits by chance. That can only cause a needless conflict.
"""
WRITER_BITS: Final = 1 << 62 | (1 << NODE_BITS) - 1
"""Selects the node and the highest bit of the mark. A stored origin with that bit counts as its node's resolutions."""


def origin_of(node_id: int, incarnation: int) -> int:
    """The origin of users' changes. It lacks the highest bit of the mark."""
    return (incarnation << NODE_BITS | node_id) % (1 << 62)


def resolution_origin(origin: int) -> int:
    """The origin under which the same incarnation numbers the winners of conflicts."""
    return origin | _RESOLUTION_MARK


def is_resolution(dot: Dot) -> bool:
    """Whether an exchange has made this dot, and not a user's change."""
    return dot[0] & _RESOLUTION_MARK == _RESOLUTION_MARK


def is_written_on(node_id: int, dot: Dot) -> bool:
    """Whether a user of this node has made the change."""
    return node_of(dot[0]) == node_id and not is_resolution(dot)


def node_of(origin: int) -> int:
    """The node id of an origin."""
    return origin & ((1 << NODE_BITS) - 1)
