"""Bounds the size of the certification history, from feature level 3 (R3).

1. Applied entries have a *weight*, which estimates the memory of their keys. Consecutive entries form *periods*.
2. When the periods weigh more than `KEPT_BYTES`, the oldest is dropped and the *horizon* moves to its end. Of the entries
   up to the horizon, the summary knows only which tables they changed.
3. The keys of a staged commit (R17) never enter the history. The summary has their range.
4. Any key in such a table or range counts as changed, except one that has no row while nothing was deleted. An
   entry with DDL has no such exception.
5. A range of new keys does not cover a key that had a row at the snapshot.

A summary can thus add conflicts, and never hides one. Weights come from the log and are part of snapshots, so all nodes
have the same horizon. The constants are part of the protocol.
"""

from collections.abc import Iterable
from dataclasses import astuple, field
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.key_encoding import encode_key

KEPT_BYTES: Final = 32 << 20
PERIOD_BYTES: Final = 1 << 20
KEPT_PERIODS: Final = 4
"""The newest periods stay whatever they weigh, so one large entry does not abort the commits in flight."""

TABLE_BYTES: Final = 250
KEY_BYTES: Final = 130
"""The weights of each table and key of an entry. The size of its command is added, which covers long keys."""

KEPT_RANGES: Final = 1000
BOUND_BYTES: Final = 128


class KeyRange(NamedTuple):
    """The keys whose encodings begin with `low`, `high` or bytes between them. The default range is empty.

    `are_new` says that none of the changed keys had a row before.
    """

    low: bytes = b"\xff"
    high: bytes = b""
    are_new: bool = True

    def covers(self, key: Key) -> bool:
        """Whether a key lies in the range."""
        return self.low <= encode_key(key)[:BOUND_BYTES] <= self.high

    def overlaps(self, other: KeyRange) -> bool:
        """Whether a key can lie in both ranges."""
        return max(self.low, other.low) <= min(self.high, other.high)

    def including(self, keys: Iterable[Key], are_new: bool) -> KeyRange:
        """Return the range that also covers `keys`."""
        encoded = list(map(encode_key, keys))
        return KeyRange(min([self.low, *encoded])[:BOUND_BYTES], max([self.high, *encoded])[:BOUND_BYTES], are_new)


ALL_KEYS: Final = KeyRange(b"", b"\xff", are_new=False)


@lazy_dataclass()
class HistorySummary:
    """What certification knows of changes whose keys it does not keep. It belongs to the replicated state.

    Attributes:
        weight: of the open period.
        horizon: the history has no keys of the entries up to this position.
        closed_at: the end of the last period. A staged commit ends one.
        began_at: the end of the first period. Deletions before it may be unrecorded.
        defined_at: the position of the last entry with DDL.
        periods: the end and the weight of each kept period.
        ranges: the position, table id and keys of each staged change after the horizon.
        changed_at: by table id, the position of the last change whose keys are unknown.
        deleted_at: by table id, the position of the last deletion or rewrite.
    """

    weight: int = 0
    horizon: int = 0
    closed_at: int = 0
    began_at: int = 0
    defined_at: int = 0
    periods: list[tuple[int, int]] = field(default_factory=list)
    ranges: list[tuple[int, int, KeyRange]] = field(default_factory=list)
    changed_at: dict[int, int] = field(default_factory=dict)
    deleted_at: dict[int, int] = field(default_factory=dict)

    def close_period(self, position: int, oldest: int) -> None:
        """End the open period at `position`, and move the horizon. No verdict needs the positions before `oldest`."""
        self.periods.append((position, min(self.weight, KEPT_BYTES // KEPT_PERIODS)))
        self.weight, self.closed_at, self.began_at = 0, position, self.began_at or position
        while sum(weight for _, weight in self.periods) > KEPT_BYTES:
            self.horizon = max(self.horizon, self.periods.pop(0)[0])
        if len(self.ranges) > KEPT_RANGES:
            self.horizon = max(self.horizon, self.ranges[-KEPT_RANGES - 1][0])
        self.ranges = [one for one in self.ranges if one[0] > self.horizon]
        self.changed_at = {table: at for table, at in self.changed_at.items() if at >= oldest}
        self.deleted_at = {table: at for table, at in self.deleted_at.items() if at >= oldest}

    def add_range(self, position: int, table_id: int, keys: KeyRange, has_deletions: bool) -> None:
        """Record a staged change of a table."""
        self.ranges.append((position, table_id, keys))
        self.changed_at[table_id] = self.closed_at = position
        self.weight = max(self.weight, PERIOD_BYTES)
        if has_deletions:
            self.deleted_at[table_id] = position

    def may_have_deleted(self, table_id: int, position: int) -> bool:
        """Whether an entry above `position` may have deleted rows of a table, or rewritten it."""
        return self.deleted_at.get(table_id, 0) > position or position < min(self.began_at, self.horizon)

    def to_wire(self) -> list[Any]:
        """Encode a copy for the codec."""
        *simple, ranges, changed_at, deleted_at = astuple(self)
        return [
            *simple,
            [[at, table, *keys] for at, table, keys in ranges],
            [*changed_at.items()],
            [*deleted_at.items()],
        ]

    @staticmethod
    def from_wire(packed: Any) -> HistorySummary:
        """Decode the result of `to_wire`. Invalid input raises TypeError or ValueError."""
        weight, horizon, closed_at, began_at, defined_at, periods, ranges, changed_at, deleted_at = packed
        return HistorySummary(
            int(weight),
            int(horizon),
            int(closed_at),
            int(began_at),
            int(defined_at),
            _pairs(periods),
            [(int(at), int(table), KeyRange(b"" + low, b"" + high, bool(new))) for at, table, low, high, new in ranges],
            dict(_pairs(changed_at)),
            dict(_pairs(deleted_at)),
        )


def _pairs(packed: Any) -> list[tuple[int, int]]:
    return [(int(first), int(second)) for first, second in packed]
