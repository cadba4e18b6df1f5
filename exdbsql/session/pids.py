"""Gives each session a ``pid`` that is unique in its cluster and identifies its node.

The nodes below 1,000 have a million each, so the millions of a pid are the node's ID. The 31 bits leave 17,000 for each
of the other nodes. A standalone database counts as node 0.
"""

import itertools
import secrets
from typing import Final

from exdbsql.schema.errors import OperationalError

_LOW_NODES: Final = 1000
_LOW_SIZE: Final = 1_000_000
_HIGH_SIZE: Final = 17_000
_HIGH_START: Final = _LOW_NODES * _LOW_SIZE


def node_of(pid: int) -> int:
    """The ID of the node that assigns a pid. That node need not exist."""
    return pid // _LOW_SIZE if pid < _HIGH_START else _LOW_NODES + (pid - _HIGH_START) // _HIGH_SIZE


class Pids[T]:
    """The pids of one node. They begin at a random number, so a restarted node is unlikely to repeat recent ones.

    Attributes:
        sessions: the open sessions by pid.
    """

    def __init__(self, node_id: int) -> None:
        if node_id < _LOW_NODES:
            start, size = node_id * _LOW_SIZE, _LOW_SIZE
        else:
            start, size = _HIGH_START + (node_id - _LOW_NODES) * _HIGH_SIZE, _HIGH_SIZE
        self.sessions: dict[int, T] = {}
        self._range = range(start + 1, start + size)
        self._numbers = itertools.count(secrets.randbelow(size // 2))

    def next_free(self) -> int:
        """The next pid that no session has. Any thread may call it."""
        for _ in self._range:
            if (pid := self._range[next(self._numbers) % len(self._range)]) not in self.sessions:
                return pid
        raise OperationalError(f"the node has too many sessions: the limit is {len(self._range)}", sqlstate="53300")
