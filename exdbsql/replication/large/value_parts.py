"""Keeps the values that DDL has computed for existing rows, until the entry of that DDL uses them (R15).

The values precede the entry as *parts*, under the token of its preparation (:mod:`.preparations`). A part changes no
table, and a missing part aborts the entry on every node. The commands are msgpack lists:

- ``["part", token, bytes]`` adds a part.
- ``["drop parts", token]`` discards the parts of a failed commit.

The parts of a crashed origin are dropped with the first part of its next incarnation, after `KEPT_POSITIONS` entries,
or oldest first when all parts exceed `KEPT_BYTES`.

Releases up to 0.5.0 also sent rows in these parts (:mod:`exdbsql.engine.upgrade.early_commits`).
"""

import itertools
import secrets
from collections import OrderedDict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from exdbsql.cluster.state_machine import Part
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError, ProtocolError
from exdbsql.schema.types import codec

KEPT_POSITIONS: Final = 100_000
KEPT_BYTES: Final = 256 * 1024 * 1024
SENT_BYTES: Final = KEPT_BYTES // 2
"""The limit for one commit, whose parts would otherwise push each other out. Its entry carries the rest."""

PART: Final = "part"
DROP: Final = "drop parts"

_NODE_BYTES: Final = 4
_PREFIX_BYTES: Final = 8


def new_token_prefix(node_id: int) -> bytes:
    """Return a new prefix for tokens: the node id and a random number."""
    return node_id.to_bytes(_NODE_BYTES, "big") + secrets.token_bytes(_PREFIX_BYTES - _NODE_BYTES)


@dataclass(slots=True)
class _Kept:
    position: int
    data: list[bytes]


class Parts:
    """The applied parts by token. They belong to the replicated state (R2, deterministic certification).

    Attributes:
        position: of the last part that was added.
    """

    def __init__(self) -> None:
        self.position = 0
        self._kept: OrderedDict[bytes, _Kept] = OrderedDict()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._kept)

    def add(self, position: int, token: bytes, data: bytes) -> Part:
        """Store a part."""
        kept = self._kept.get(token)
        if kept is None:
            self._drop_earlier_incarnations(token)
            kept = self._kept[token] = _Kept(position, [])
        kept.position = position
        kept.data.append(data)
        self._bytes += len(data)
        self.position = position
        self._kept.move_to_end(token)
        while self._kept:
            oldest, first = next(iter(self._kept.items()))
            if first.position >= position - KEPT_POSITIONS and self._bytes <= KEPT_BYTES:
                break
            self.drop(oldest)
        return Part()

    def _drop_earlier_incarnations(self, token: bytes) -> None:
        """Drop the parts that the token's node sent before its last restart. No commit can use them."""
        node, prefix = token[:_NODE_BYTES], token[:_PREFIX_BYTES]
        for former in [one for one in self._kept if one.startswith(node) and not one.startswith(prefix)]:
            self.drop(former)

    def drop(self, token: bytes) -> Part:
        """Forget the parts of a transaction."""
        kept = self._kept.pop(token, None)
        if kept is not None:
            self._bytes -= sum(map(len, kept.data))
        return Part()

    def take(self, token: bytes, count: int) -> list[bytes] | Error:
        """Remove and return a commit's parts. If any are missing, return the error that aborts it."""
        data = self.get(token, count)
        self.drop(token)
        return data

    def get(self, token: bytes, count: int) -> list[bytes] | Error:
        """Like `take`, but keep the parts. Any thread may call."""
        kept = self._kept.get(token)
        if kept is None or len(kept.data) != count:
            return OperationalError(
                "rows that were sent ahead of this commit were discarded",
                sqlstate=states.SERIALIZATION_FAILURE,
                hint="run the transaction again",
                retryable=True,
            )
        return kept.data

    def position_of(self, token: bytes) -> int:
        """Return the log position of a commit's last part, or 0. Any thread may call."""
        return 0 if (kept := self._kept.get(token)) is None else kept.position

    def chunks(self) -> Iterator[bytes]:
        """Return snapshot chunks, preceded by their count. Later changes do not affect them."""
        rows = [[token, kept.position, data] for token, kept in self._kept.items() for data in kept.data]
        return itertools.chain([codec.pack([PART, len(rows)])], map(codec.pack, rows))

    @classmethod
    def from_chunks(cls, chunks: Iterator[bytes]) -> Parts:
        """Read the result of `chunks` from the beginning of a snapshot. Raises ProtocolError."""
        made = cls()
        try:
            kind, count = codec.unpack(next(chunks))
            if kind != PART:
                raise ValueError("unexpected first chunk")
            for _ in range(count):
                token, position, data = codec.unpack(next(chunks))
                kept = made._kept.setdefault(token, _Kept(position, []))
                kept.data.append(data)
                made._bytes += len(data)
                made.position = max(made.position, position)
        except (ValueError, TypeError, StopIteration) as problem:
            raise ProtocolError(f"invalid snapshot: {problem}") from problem
        return made
