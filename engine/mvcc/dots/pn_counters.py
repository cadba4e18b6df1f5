"""The totals behind the counter columns of a row (R10 i in docs/internals/consensus.md).

A *PN-counter* is stored and shipped as the third field of the row's dot. It has one total for each *run*, a series of
changes that one origin has made while it kept the row. The dot of the first change names the run.

1. Only the origin changes a total. Of two copies, the one with the later version counts.
2. A node continues a run only while it keeps the row. A row that returns may carry an outdated total.
3. A delete clears the totals that it has seen. A counter is the sum of its totals, less their cleared amounts.
4. An *edit* is an insert, a delete, or a change of another column. A PN-counter names the edit that made the row.
5. NULL counts as 0. A hidden counter, the *mark*, is positive if it was written. The column is NULL while its sum is 0.
6. ALTER TABLE leaves the dots *plain*, without totals. The value of such a version is the counter's *base*, a total
   whose version is the column's stamp. Every node derives the same base (:mod:`.row_states`), so it counts once.
"""

import re
from collections.abc import Iterable, Mapping
from decimal import Decimal
from functools import reduce
from typing import Any, Final, NamedTuple

import msgpack

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.errors import DataError, ProtocolError
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.sqlstate import NUMERIC_VALUE_OUT_OF_RANGE
from exdbsql.schema.threads.decimal_context import EXACT
from exdbsql.schema.types.codec import is_identical

type Run = tuple[int, int]
type Amounts = tuple[str, ...]
"""One number for each counter, and then for each mark. They are text, because a total can exceed its column's type."""

NO_RUN: Final = 0, 0
BASE_ORIGIN: Final = (1 << 63) - 1
"""With the position of a counter in the parameter, it names the run of a base. No user's change has this origin."""
TIMES_TAG: Final = 1
"""The first byte of packed column times. That of a packed PN-counter is above 127."""
_TIMES_PREFIX: Final = bytes([TIMES_TAG])
_AMOUNT: Final = re.compile(r"-?[0-9]{1,140000}(\.[0-9]{1,20000})?")


def is_plain(dot: Dot) -> bool:
    """Whether a dot has no PN-counter."""
    return len(dot) == 2 or type(dot[2]) is not bytes or dot[2][:1] == _TIMES_PREFIX


class Total(NamedTuple):
    """The changes of one run. The greater of the last three fields wins, independently of the first two.

    Attributes:
        version: the counter of the run's last dot.
        overrides: how often the winner of a conflict has replaced `cleared`.
        cleared_at: the version that `cleared` was derived from.
    """

    version: int
    amounts: Amounts
    overrides: int
    cleared_at: int
    cleared: Amounts

    def joined(self, other: Total) -> Total:
        """Return the total that includes both copies."""
        return Total._make(max(self[:2], other[:2]) + max(self[2:], other[2:]))

    def deleted(self) -> Total:
        """Return the total after a delete. It must win against this one."""
        if self.cleared == self.amounts:
            return self
        return Total(*self[:2], self.overrides + (self.cleared_at >= self.version), *self[:2])

    def counting_as(self, kept: Total | None) -> Total:
        """Return a total that wins against this one, and adds as much to the counters as `kept`."""
        cleared = self.amounts if kept is None else _minus(self.amounts, _minus(kept.amounts, kept.cleared))
        if cleared == self.amounts:  # An override would beat another node's clearing of a later version.
            return self.deleted()
        return self if cleared == self.cleared else Total(*self[:2], self.overrides + 1, self.version, cleared)


class PnCounter(NamedTuple):
    """The state of one row or tombstone.

    Attributes:
        edit: the version and the run of the edit.
        rulings: the number of resolved conflicts. It orders two PN-counters that have seen each other's edit.
        open_run: the run that this node may continue. A receiver ignores it.
        times: under the policy "newest_column", the packed times of the other columns (:mod:`.column_times`).
    """

    totals: Mapping[Run, Total]
    edit: tuple[int, Run] = 0, NO_RUN
    rulings: int = 0
    open_run: Run = NO_RUN
    times: bytes = b""

    @staticmethod
    def of(dot: Dot | None) -> PnCounter:
        """Return the PN-counter of a stored dot. That of a plain one is empty."""
        if dot is None or is_plain(dot):
            return PnCounter({})
        totals, *rest = msgpack.unpackb(dot[-1], use_list=False)
        return PnCounter({run: Total(*total) for run, total in totals}, *rest)

    def to_bytes(self) -> bytes:
        """Return the third field of a dot. It is longer than a provenance, and its first byte is below 255."""
        return bytes(msgpack.packb([list(self.totals.items()), *self[1 : None if self.times else -1]]))

    def has_seen_edit(self, other: PnCounter) -> bool:
        """Whether this PN-counter includes the edit of another."""
        version, run = other.edit
        return version <= (self.totals[run].version if run in self.totals else 0)

    def value(self, number: int) -> Decimal:
        """Return the value of a counter, by its position in the parameter."""
        totals = self.totals.values()
        return EXACT.subtract(_sum(one.amounts[number] for one in totals), _sum(one.cleared[number] for one in totals))

    def deleted(self) -> PnCounter:
        """Return the PN-counter with all totals cleared."""
        return self._replace(totals={run: total.deleted() for run, total in self.totals.items()})


class Counters:
    """The counter columns of a table. NaN and the infinities have no sum, so they are treated like other columns."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self.positions = list(map(table.column_index, table.counters))
        nullable = [at for at in self.positions if not table.columns[at].not_null]
        self._marks = {at: number for number, at in enumerate(nullable, len(self.positions))}
        self.zeros: Amounts = ("0",) * (len(self.positions) + len(nullable))

    def amounts_of(self, row: Row) -> Amounts:
        """Return the amounts that add up to the counters of a row."""
        return _minus(self.zeros, self._decreases(PnCounter({}), row))

    def _decreases(self, pn_counter: PnCounter, row: Row) -> list[str | Decimal]:
        """Return what a change to `row` subtracts. A mark changes only if it must, or concurrent ones could flip it."""
        found: list[str | Decimal] = list(self.zeros)
        for number, at in enumerate(self.positions):
            if _is_finite(value := row[at]):
                found[number] = EXACT.subtract(pn_counter.value(number), 0 if value is None else value)
                if at in self._marks and ((mark := pn_counter.value(self._marks[at])) > 0) != (value is None):
                    found[self._marks[at]] = EXACT.subtract(mark, int(value is None))
        return found

    def bases(self, amounts: Amounts, versions: Iterable[int]) -> dict[Run, Total]:
        """Return the totals of rule 6. Each counter has its own, because the columns of a row merge singly."""
        totals = {}
        for number, (at, version) in enumerate(zip(self.positions, versions, strict=True)):
            own = tuple(one if place in (number, self._marks.get(at)) else "0" for place, one in enumerate(amounts))
            totals[BASE_ORIGIN, number] = Total(version, own, 0, 0, self.zeros)
        return totals

    def without_values(self, row: Row | None) -> Row | None:
        """Return the part of a row that only edits change."""
        return row and tuple(None if at in self.positions and _is_finite(one) else one for at, one in enumerate(row))

    def like(self, row: Row, other: Row) -> Row:
        """Return a row with the counters of another, where both are finite."""
        values = list(row)
        for at in self.positions:
            if _is_finite(row[at]) and _is_finite(other[at]):
                values[at] = other[at]
        return tuple(values)

    def is_edit(self, former: Row | None, row: Row | None) -> bool:
        """Whether a change affects more than the counters."""
        return not is_identical(self.without_values(former), self.without_values(row))

    def next_dot(self, origin: int, counter: int, former: Dot | None, row: Row | None, is_edit: bool) -> Dot:
        """Return the dot of a local change. It may be called again after that dot was stored."""
        pn_counter = PnCounter.of(former)
        run = (
            pn_counter.open_run
            if pn_counter.open_run[0] == origin and pn_counter.open_run in pn_counter.totals
            else (origin, counter)
        )
        total = pn_counter.totals.get(run, Total(0, self.zeros, 0, 0, self.zeros))
        decreases = self._decreases(pn_counter, row) if row else self.zeros
        totals = {**pn_counter.totals, run: Total(counter, _minus(total.amounts, decreases), *total[2:])}
        edit, times = ((counter, run), b"") if is_edit else (pn_counter.edit, pn_counter.times)
        made = PnCounter(totals, edit, pn_counter.rulings, run, times)
        return origin, counter, (made if row else made.deleted()).to_bytes()

    def with_values(self, row: Row, pn_counter: PnCounter) -> Row:
        """Return a row with the counters of a PN-counter. Raises DataError 22003."""
        values = list(row)
        for number, at in enumerate(self.positions if pn_counter.totals else ()):
            if _is_finite(row[at]):
                column, value = self._table.columns[at], pn_counter.value(number)
                if (limits := column.type.integer_range) and not limits[0] <= value <= limits[1]:
                    message = f'counter "{column.name}" of table {self._table.name} is out of range for {column.type}'
                    raise DataError(message, sqlstate=NUMERIC_VALUE_OUT_OF_RANGE)
                if not value and at in self._marks and pn_counter.value(self._marks[at]) > 0:
                    values[at] = None
                else:
                    values[at] = column.type.coerce(int(value) if limits else row[at] if row[at] == value else value)
        return tuple(values)

    def dropped(self, row: Row, former: PnCounter, pn_counter: PnCounter) -> Row | None:
        """Return `row` with the amounts that were cleared between two PN-counters of one edit, if there are any."""
        values = list(row)
        for number, at in enumerate(self.positions if former.edit == pn_counter.edit else ()):
            after, before = (
                _sum(total.cleared[number] for total in one.totals.values()) for one in (pn_counter, former)
            )
            values[at] = EXACT.subtract(after, before)
        return tuple(values) if any(values[at] for at in self.positions) else None

    def received(self, dot: Dot) -> PnCounter:
        """Return the PN-counter of a dot from another node. Raises ProtocolError."""
        try:
            pn_counter = PnCounter.of(dot)
            version, (origin, first) = pn_counter.edit
            numbers, amounts = [version, origin, first, pn_counter.rulings], list[Amounts]()
            for (origin, first), total in pn_counter.totals.items():
                numbers += origin, first, total.version, total.overrides, total.cleared_at
                amounts += total.amounts, total.cleared
            if (
                all(type(one) is int and 0 <= one < 1 << 63 for one in numbers)
                and all(
                    type(one) is tuple for one in (pn_counter.edit, pn_counter.edit[1], *pn_counter.totals, *amounts)
                )
                and all(len(one) == len(self.zeros) and all(map(_AMOUNT.fullmatch, one)) for one in amounts)
                and all(first < len(self.positions) for origin, first in pn_counter.totals if origin == BASE_ORIGIN)
                and pn_counter.has_seen_edit(pn_counter)
                and type(pn_counter.times) is bytes
            ):
                return pn_counter._replace(open_run=NO_RUN)
        except TypeError, ValueError:
            pass
        raise ProtocolError(f"received malformed totals for the counters of table {self._table.name}")


def _is_finite(value: Any) -> bool:
    return not isinstance(value, Decimal) or value.is_finite()


def _sum(amounts: Iterable[str]) -> Decimal:
    return reduce(EXACT.add, map(Decimal, amounts), Decimal(0))


def _minus(amounts: Amounts, others: Iterable[str | Decimal]) -> Amounts:
    return tuple(f"{EXACT.subtract(Decimal(a), Decimal(b)):f}" for a, b in zip(amounts, others, strict=True))
