"""Makes the dots of local changes in a table that merges parts of rows.

Such a dot carries a *row state*: the totals of the counters (:mod:`.pn_counters`), the times of the columns
(:mod:`.column_times`), or both. A new state builds on the former one, and depends on what the change has altered.

An *edit mask* tells that. Bit 0 stands for an insert or a delete, and bit n for the n-th column. A change of a counter
sets no bit.

A dot from before the table had counters is *adopted* when it is used: it gets the bases of its row. No node
rewrites its dots for the ALTER TABLE, and a version that was written just before it needs no special care.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache, partial
from io import BytesIO
from typing import Any, Final, NamedTuple

import msgpack

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes, Stamp
from exdbsql.engine.mvcc.dots.pn_counters import Amounts, Counters, PnCounter, Total, is_plain
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.codec import is_identical

type Groups = Sequence[frozenset[int]]
"""For each column, the positions of the columns that its change stamps."""

_WHOLE_ROW: Final = 1
_PLAIN: Final = frozenset({int, str, bytes, bool})
"""Equal values of these types are stored alike."""


class Edit(NamedTuple):
    """What a new state needs of the former row. `amounts` are its counters, if its dot may have to be adopted."""

    mask: int
    amounts: Amounts | None = None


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


class Edits:
    """Finds, packs and unpacks the edits of a table."""

    def __init__(self, table: Table) -> None:
        self._counters = Counters(table) if table.counters else None
        self._has_amounts = 2 << len(table.columns)  # This bit follows those of the mask.
        self._width = (len(table.columns) + 1) // 8 + 1

    def of(self, dot: Dot | None, former: Row | None, row: Row | None) -> Edit:
        """Return the edit of a change. `dot` is that of the former row, if it is known."""
        if (counters := self._counters) is None:
            return Edit(_edit_mask(former, row))
        mask = _edit_mask(counters.without_values(former), counters.without_values(row))
        return Edit(mask, counters.amounts_of(former) if former and (dot is None or is_plain(dot)) else None)

    def packed(self, edit: Edit) -> bytes:
        """Encode an edit."""
        if edit.amounts is None:
            return edit.mask.to_bytes(self._width)
        return (edit.mask | self._has_amounts).to_bytes(self._width) + bytes(msgpack.packb(edit.amounts))

    def unpacked(self, packed: bytes) -> Iterator[Edit]:
        """Yield the edits of concatenated results of `packed`."""
        reader = msgpack.Unpacker(BytesIO(packed), use_list=False)
        while head := reader.read_bytes(self._width):
            mask = int.from_bytes(head)
            yield Edit(mask ^ self._has_amounts, reader.unpack()) if mask & self._has_amounts else Edit(mask)


def _stamped_by(column_ids: Sequence[int], groups: Groups, mask: int) -> set[int]:
    return {column_ids[at] for bit, group in enumerate(groups, 1) if mask >> bit & 1 for at in group}


class RowStates:
    """The rules of one definition of a table. Without the policy "newest_column", `groups` is None."""

    def __init__(self, table: Table, column_ids: Iterable[int], groups: Groups | None) -> None:
        self.table, self.column_ids, self.groups = table, tuple(column_ids), groups
        self.counters = Counters(table) if table.counters else None
        self.edits = Edits(table)
        self._stamped_by = lru_cache(maxsize=64)(partial(_stamped_by, self.column_ids, groups or ()))

    def adopted(self, dot: Dot, row: Row | None) -> Dot:
        """Return the dot of a version with a PN-counter, if the table has counters."""
        if (counters := self.counters) is None or not is_plain(dot):
            return dot
        return self._with_bases(counters, dot, counters.amounts_of(row) if row else counters.zeros)

    def _with_bases(self, counters: Counters, dot: Dot, amounts: Amounts) -> Dot:
        """The insert or delete counts as the edit, because all versions of a row agree on it."""
        times = ColumnTimes.of(dot)
        totals = counters.bases(amounts, (time for time, _ in self.counter_stamps(times)))
        version, origin = times.base
        totals[origin, version] = Total(version, counters.zeros, 0, 0, counters.zeros)
        return dot[0], dot[1], PnCounter(totals, (version, (origin, version)), times=times.to_bytes()).to_bytes()

    def counter_stamps(self, times: ColumnTimes) -> list[Stamp]:
        """Return the stamps of the counters, in the order of the parameter."""
        positions = self.counters.positions if self.counters else ()
        return [times.changed.get(self.column_ids[at], times.base) for at in positions]

    def next_dot(
        self, origin: int, counter: int, former: Dot | None, row: Row | None, edit: Edit, provenance: int
    ) -> Dot:
        """Return the dot of a local change. It may be called again after that dot was stored.

        `provenance` is that of its `DotRun`. It is odd if the node may have evicted a row with this key.
        """
        counters, mask = self.counters, edit.mask
        if counters is not None and former is not None and is_plain(former):
            if edit.amounts is None:  # Without a former row, the change replaces the base.
                counters = None
            else:
                former = self._with_bases(counters, former, edit.amounts)
        if self.groups is None:
            return counters.next_dot(origin, counter, former, row, bool(mask)) if counters else (origin, counter)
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
        if counters is None:
            return times.in_dot((origin, counter))
        made = PnCounter.of(counters.next_dot(origin, counter, former, row, times.newest == stamp))
        return origin, counter, made._replace(times=times.to_bytes()).to_bytes()
