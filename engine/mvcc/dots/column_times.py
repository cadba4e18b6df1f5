"""The time of each column of a row, under ``on_conflict = 'newest_column'`` (R10 l in docs/internals/consensus.md).

A *stamp* is the counter and the origin of a change. The counter is a hybrid logical clock, so stamps extend causality.
The times are the third field of the row's dot, or a field of its PN-counter. A dot without them is the stamp of all
columns. That holds for a new row, and for a version from before the table had the policy.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache, partial
from struct import Struct
from typing import Final, NamedTuple

from exdbsql.engine.mvcc.dots.origins import WRITER_BITS
from exdbsql.engine.mvcc.dots.pn_counters import TIMES_TAG, Counters, PnCounter, is_plain
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.objects.table import Table

type Stamp = tuple[int, int]

KEPT: Final = (1 << 32) - 1
"""Takes the place of a column ID for the stamp with which a row has overruled a delete."""

MAX_REPLACED: Final = 4
"""A row remembers the replaced changes of so many writers."""

_REPLACED: Final = KEPT - 1
"""Takes the place of a column ID in the encoding of `ColumnTimes.replaced`."""
_HEAD: Final = Struct(">BQQQ")
_COLUMN: Final = Struct(">IQQ")
_UNCHANGED: Final[Mapping[int, Stamp]] = {}


class ColumnTimes(NamedTuple):
    """The times of one row or tombstone.

    Attributes:
        base: the stamp of the insert, or of the delete.
        reinserted: the time just before the last insert that has followed a delete or an eviction, or 0. A version
            with an earlier base is dead. A base of this very time is unverified (distributed/column_merge.py).
        changed: by column ID, the stamps that are later than `base`.
        replaced: the last change that the row has had of a writer (`WRITER_BITS`), unless a present stamp tells it.
            These decide no winner. They prove that an older value was superseded, and so is no loser.
    """

    base: Stamp
    reinserted: int = 0
    changed: Mapping[int, Stamp] = _UNCHANGED
    replaced: tuple[Stamp, ...] = ()

    @staticmethod
    def of(dot: Dot) -> ColumnTimes:
        """Return the times of a stored dot, or of a received one that has been checked."""
        if len(dot) == 2 or type(packed := dot[2]) is not bytes:
            return _times(((dot[1], dot[0]), 0, _UNCHANGED, ()))
        if packed[0] != TIMES_TAG:
            pn_counter = PnCounter.of(dot)
            if not (packed := pn_counter.times):
                return ColumnTimes((pn_counter.edit[0], pn_counter.edit[1][0]))
        return _unpacked(packed)

    def to_bytes(self) -> bytes:
        """Encode the times. The result is longer than a provenance."""
        (time, origin), reinserted, changed, replaced = self
        packed = _HEAD.pack(TIMES_TAG, time, origin, reinserted)
        for one in sorted(changed):
            time, origin = changed[one]
            packed += _COLUMN.pack(one, time, origin)
        for time, writer in replaced:
            packed += _COLUMN.pack(_REPLACED, time, writer)
        return packed

    def in_dot(self, dot: Dot) -> Dot:
        """Return a dot of a table without counters with these times."""
        is_implied = not (self.changed or self.reinserted or self.replaced) and self.base == (dot[1], dot[0])
        return dot[:2] if is_implied else (dot[0], dot[1], self.to_bytes())

    def includes(self, other: ColumnTimes) -> bool:
        """Whether these are the times of the same insert, and no column is older than in the others."""
        base, reinserted, changed, _ = self
        if base != other.base or reinserted < other.reinserted:
            return False
        for one, stamp in other.changed.items():  # noqa: SIM110  A generator would double the time.
            if stamp > changed.get(one, base):
                return False
        return True

    @property
    def newest(self) -> Stamp:
        """The stamp of the last change."""
        return max(self.base, *self.changed.values()) if self.changed else self.base

    @property
    def stamps(self) -> list[Stamp]:
        """All stamps."""
        return [self.base, *self.changed.values()]

    @property
    def history(self) -> list[Stamp]:
        """The verified stamps and the replaced ones. The row has had these changes, and their writers' earlier ones."""
        base, reinserted, changed, replaced = self
        stamps = [*changed.values(), base]
        if min(stamps)[0] <= reinserted:
            stamps = [stamp for stamp in stamps if stamp[0] > reinserted]
        return [*stamps, *replaced] if replaced else stamps

    def has_had(self, stamp: Stamp) -> bool:
        """Whether the row has certainly had a change."""
        if stamp == self.base:
            return True
        writer = stamp[1] & WRITER_BITS
        return any(time >= stamp[0] and origin & WRITER_BITS == writer for time, origin in self.history)

    def remembering(self, history: Iterable[Stamp]) -> ColumnTimes:
        """Return the times whose `replaced` has what `history` adds to the present stamps."""
        base, reinserted, changed, replaced = self
        latest = {origin & WRITER_BITS: time for time, origin in sorted(history)}
        for time, origin in (base, *changed.values()):
            if time > reinserted and latest.get(origin & WRITER_BITS, time + 1) <= time:
                del latest[origin & WRITER_BITS]
        if not (latest or replaced):
            return self
        return _times(
            (base, reinserted, changed, tuple(sorted(zip(latest.values(), latest, strict=True))[-MAX_REPLACED:]))
        )


_times: Final = partial(tuple.__new__, ColumnTimes)
"""Takes half the time of the constructor."""


@lru_cache(maxsize=4)
def _unpacked(packed: bytes) -> ColumnTimes:
    """A merge reads the times of the two versions of a row several times. A larger cache makes each miss slower."""
    _, time, origin, reinserted = _HEAD.unpack_from(packed)
    changed, replaced = {}, []
    for one, at, by in _COLUMN.iter_unpack(packed[_HEAD.size :]):
        if one == _REPLACED:
            replaced.append((at, by))
        else:
            changed[one] = at, by
    return _times(((time, origin), reinserted, changed, tuple(replaced)))


def check_times(table: Table, third_fields: Iterable[object]) -> None:
    """Raise ProtocolError unless the column times of received dots can be read. They may stem from an earlier policy."""
    fields = [one for one in third_fields if type(one) is bytes]
    if fields and table.counters:
        received = Counters(table).received
        fields = [times for one in fields if (times := one if is_plain((0, 0, one)) else received((0, 0, one)).times)]
    for size, tag in {(len(one), one[:1]) for one in fields}:
        if size < _HEAD.size or tag[0] != TIMES_TAG or (size - _HEAD.size) % _COLUMN.size:
            raise ProtocolError(f"received counter totals or malformed column times for table {table.name}")
