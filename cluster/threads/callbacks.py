"""Runs application callbacks and rejects blocking calls made from them.

A callback blocks the listener thread, so a call that waits for the node would deadlock. The check costs each statement
one test of a list that is almost always empty.
"""

import logging
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from threading import get_ident
from typing import Final

from exdbsql.cluster.information import NodeInfo
from exdbsql.schema.errors import ClusterError

log = logging.getLogger("exdbsql.cluster")

SLOW_CALLBACK_S: Final = 0.1
"""A callback that takes longer, in s, is worth a warning."""

HELD_UP_S: Final = 1.0
"""A node whose callback takes longer, in s, says so when it is asked how it is: it cannot do anything else, perhaps for ever."""

inside: Final[list[int]] = []
"""The threads of this process that are inside of a callback."""

_running: Final[dict[int, tuple[str, float]]] = {}
"""What they are inside of, and since when."""


@contextmanager
def calling(callback: str) -> Iterator[None]:
    """Mark the named callback as running, and log it if it is slow."""
    begun, own = time.monotonic(), get_ident()
    _running[own] = callback, begun
    inside.append(own)
    try:
        yield
    finally:
        inside.remove(own)
        del _running[own]
    took = time.monotonic() - begun
    if took > SLOW_CALLBACK_S:
        log.warning("%s took %.1f s and blocked this node's listener", callback, took)


def decide(callback: Callable[[list[int]], object], ids: Iterable[int]) -> bool:
    """What ``quorumCallback`` says: whether these other nodes are a quorum with this one."""
    with calling("quorumCallback"):
        try:
            return bool(callback(sorted(ids)))
        except BaseException:  # also what would end the node: it would leave those behind for whom it was asked
            log.exception("quorumCallback raised an exception, which counts as False")
            return False


def notify(callback: Callable[[int, NodeInfo], object], code: int, node: NodeInfo) -> None:
    """Tell ``notifyCallback`` that a node has come (0) or gone (1)."""
    with calling("notifyCallback"):
        try:
            callback(code, node)
        except Exception:
            log.exception("notifyCallback raised")


def holds_up(thread: int | None) -> str:
    """The callback that holds this thread up, in words; "" where none does."""
    running = None if thread is None else _running.get(thread)
    took = 0.0 if running is None else time.monotonic() - running[1]
    return "" if running is None or took < HELD_UP_S else f"{running[0]} to return, which has run for {took:.0f} s"


def refuse(call: str) -> None:
    """Raise ClusterError if the caller is inside of a callback; `call` names what it wanted."""
    if get_ident() in inside:
        raise refusal(call)


def refusal(call: str) -> ClusterError:
    """The error of a call from within a callback."""
    return ClusterError(
        f"{call} was called from a cluster callback",
        hint="A callback runs in the listener; it may call info() and active_nodes() only.",
    )
