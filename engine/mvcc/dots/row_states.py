"""Makes the dots of local changes in a table that merges parts of rows.

Such a dot carries a *row state*: the totals of the counters (:mod:`.pn_counters`), the times of the columns
(:mod:`.column_times`), or both. A new state builds on the former one, and depends on what the change has altered.

An *edit mask* tells that. Bit 0 stands for an insert or a delete, and bit n for the n-th column. A change of a counter
sets no bit.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache, partial
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.pn_counters import Counters, PnCounter
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.codec import is_identical

type Groups = Sequence[frozenset[int]]
"""For each column, the positions of the columns that its change stamps."""

_WHOLE_ROW: Final = 1
_PLAIN: Final = frozenset({int, str, bytes, bool})
"""Equal values of these types are stored alike."""


def differ(left: Any, right: Any) -> bool:
    """Whether two values of one column are stored differently."""
    if left is right:
        return False
    return bool(left != right) or not (type(left) in _PLAIN or is_identical((left,), (right,)))


def _edit_mask(former: Row | None, row: Row | None) -> int:
    if former is None or row is None:
        return _WHOLE_ROW * (former is not row)
    mask, bit = 0, 1
    for old, new in zip(former, row, strict=True):
        bit <<= 1
        if old is not new and (old != new or differ(old, new)):
            mask |= bit
    return mask


def edit_masks(table: Table) -> Callable[[Row | None, Row | None], int]:
    """Return the function from a former row and a new one to their edit mask."""
    if not table.counters:
        return _edit_mask
    without_values = Counters(table).without_values
    return lambda former, row: _edit_mask(without_values(former), without_values(row))


def mask_bytes(table: Table) -> int:
    """The size of a packed edit mask."""
    return len(table.columns) // 8 + 1


def _stamped_by(column_ids: Sequence[int], groups: Groups, mask: int) -> set[int]:
    return {column_ids[at] for bit, group in enumerate(groups, 1) if mask >> bit & 1 for at in group}


class RowStates:
    """The rules of one definition of a table. Without the policy "newest_column", `groups` is None."""

    def __init__(self, table: Table, column_ids: Iterable[int], groups: Groups | None) -> None:
        self.table, self.column_ids, self.groups = table, tuple(column_ids), groups
        self.counters = Counters(table) if table.counters else None
        self.edit_mask = edit_masks(table)
        self._stamped_by = lru_cache(maxsize=64)(partial(_stamped_by, self.column_ids, groups or ()))

    def next_dot(
        self, origin: int, counter: int, former: Dot | None, row: Row | None, mask: int, provenance: int
    ) -> Dot:
        """Return the dot of a local change. It may be called again after that dot was stored.

        `provenance` is that of its `DotRun`. It is odd if the node may have evicted a row with this key.
        """
        if self.groups is None:
            assert self.counters is not None
            return self.counters.next_dot(origin, counter, former, row, bool(mask))
        if former is not None and former[1] == counter and former[0] == origin:
            return former
        stamp = counter, origin
        if former is None:
            times = ColumnTimes(stamp, counter - 1 if provenance % 2 else 0)
        elif mask & _WHOLE_ROW:
            earlier = ColumnTimes.of(former)
            times = ColumnTimes(stamp, earlier.reinserted if row is None else counter - 1).remembering(earlier.history)
        else:
            base, reinserted, changed, replaced = ColumnTimes.of(former)
            changed = dict(changed)
            for column_id in self._stamped_by(mask):
                if (old := changed.get(column_id)) and old[1] != origin:
                    replaced += (old,)
                changed[column_id] = stamp
            times = ColumnTimes(base, reinserted, changed)
            if replaced:
                times = times.remembering(replaced)
        if self.counters is None:
            return times.in_dot((origin, counter))
        made = PnCounter.of(self.counters.next_dot(origin, counter, former, row, times.newest == stamp))
        return origin, counter, made._replace(times=times.to_bytes()).to_bytes()
