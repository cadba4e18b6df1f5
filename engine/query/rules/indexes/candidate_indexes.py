"""Describes the indexes that a scan can use as ordered key expressions over its relation.

A partial index is a candidate only if the scan's filters imply its predicate. Other rules therefore need not know how
an index was defined.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from exdbsql.engine.query.binder.index_matching import BoundIndex
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import Scan
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.model.objects.table import IndexDef, Table

_FEW_ROWS: Final = 1000
_SHARE_OF_PARTIAL_INDEX: Final = 0.05


@immutable
class KeyPart:
    """One part of an index key, with its NULL position in a forward scan.

    `matches` compares an expression with a part that is not a column.
    """

    expr: Expr
    descending: bool
    nulls_first: bool
    matches: Callable[[Expr], bool] | None = None

    def is_same(self, expr: Expr) -> bool:
        """Whether an expression is this part."""
        if self.matches is not None:
            return self.matches(expr)
        if isinstance(expr, Column) and isinstance(self.expr, Column):
            return (expr.rel, expr.index) == (self.expr.rel, self.expr.index)
        return expr == self.expr


@immutable
class Candidate:
    """An index that a scan can use. `name` is None for the primary key.

    Attributes:
        unique: whether keys without NULLs are unique.
        predicate: the scan's filters that all indexed rows satisfy.
        restrictions: the number of conditions in the WHERE clause of a partial index.
        entries: the estimated number of distinct keys, if column statistics cannot supply it.
    """

    name: str | None
    keys: tuple[KeyPart, ...]
    unique: bool
    predicate: tuple[Expr, ...] = ()
    restrictions: int = 0
    entries: float | None = None

    @property
    def is_partial(self) -> bool:
        """Whether the index lacks rows."""
        return self.restrictions > 0

    @property
    def positions(self) -> tuple[int, ...]:
        """The positions of the columns among its parts."""
        return tuple(k.expr.index for k in self.keys if isinstance(k.expr, Column))


def candidate_indexes(scan: Scan, statistics: Statistics, filters: Iterable[Expr]) -> Iterator[Candidate]:
    """The indexes that may serve a scan with these filters, the primary key first."""
    table = statistics.table(scan.table)
    if table.key_positions:
        if (primary := ("primary", scan.rel, scan.table)) not in statistics.matches:
            parts = tuple([KeyPart(_column(table, scan.rel, i), False, False) for i in table.key_positions])
            statistics.matches[primary] = Candidate(None, parts, True)
        yield statistics.matches[primary]
    if (key := (scan.rel, scan.table)) not in statistics.matches:
        statistics.matches[key] = [_plain(index, table, scan.rel) for index in statistics.indexes(scan.table)]
    yield from statistics.matches[key]
    for index, bound in statistics.computed_indexes(scan.table):
        found = computed_candidate(index, bound, scan, tuple(filters), statistics)
        if found is not None:
            yield found


def distinct_values(candidate: Candidate, width: int, scan: Scan, statistics: Statistics) -> float:
    """About how many different values the first `width` parts of a key have together."""
    if candidate.entries is None:
        return statistics.distinct_together(scan.table, candidate.positions[:width])
    return float(candidate.entries ** (width / len(candidate.keys)))


def share_held(candidate: Candidate, scan: Scan, statistics: Statistics) -> float:
    """The share of the table's rows that an index has; one that is partial has been made because these are few."""
    if not candidate.is_partial:
        return 1.0
    size = statistics.row_count(scan.table)
    if not candidate.predicate or size < _FEW_ROWS:
        keys = (candidate.entries or 0) / size if size >= _FEW_ROWS else 0.0
        return max(_SHARE_OF_PARTIAL_INDEX, keys)
    return statistics.share(replace(scan, filters=candidate.predicate))


def computed_candidate(
    index: IndexDef, bound: BoundIndex, scan: Scan, filters: tuple[Expr, ...], statistics: Statistics
) -> Candidate | None:
    """A partial index, or one over expressions; None where the filters do not imply its condition."""
    matcher = statistics.matcher(scan.rel)
    context = bound.contexts[-1]
    implied = all([matcher.implies(filters, wanted, context) for wanted in bound.where])  # noqa: C419  # each may pin
    matcher.pin(matched=implied)
    if not implied:
        return None
    predicate = [one for one in filters if any(matcher.is_ensured(one, known, context) for known in bound.where)]
    matcher.pin(matched=True)
    parts, entries = _key_parts(index, bound, scan, statistics), statistics.entries(scan.table, index.name)
    restrictions = 0 if index.where is None else max(1, len(bound.where))
    return Candidate(index.name, parts, bound.unique, tuple(predicate), restrictions, entries)


def partition_key(scan: Scan, statistics: Statistics) -> tuple[KeyPart, ...]:
    """The key parts of all levels of a partitioned table."""
    return _key_parts(*statistics.partition_key(scan.table), scan, statistics)


def _key_parts(index: IndexDef, bound: BoundIndex, scan: Scan, statistics: Statistics) -> tuple[KeyPart, ...]:
    table = statistics.table(scan.table)
    parts = []
    for column, part, own, within in zip(
        index.columns, bound.over(scan.rel), bound.parts, bound.contexts[:-1], strict=True
    ):
        nulls_first = column.descending is not column.nulls_swapped
        if part is None:
            expr: Expr = _column(table, scan.rel, table.column_index(column.name))
            parts.append(KeyPart(expr, column.descending, nulls_first))
        else:
            matches = partial(_matches, statistics, scan.rel, own, within)
            parts.append(KeyPart(part, column.descending, nulls_first, matches))
    return tuple(parts)


def _matches(statistics: Statistics, rel: int, part: Expr | None, context: StatementContext | None, expr: Expr) -> bool:
    matcher = statistics.matcher(rel)
    found = matcher.same(expr, part, context)
    matcher.pin(matched=found)
    return found


def _plain(index: IndexDef, table: Table, rel: int) -> Candidate:
    parts = tuple(
        KeyPart(_column(table, rel, table.column_index(c.name)), c.descending, c.descending is not c.nulls_swapped)
        for c in index.columns
    )
    return Candidate(index.name, parts, index.unique and not table.has_late_constraints)


def _column(table: Table, rel: int, position: int) -> Column:
    definition = table.columns[position]
    return Column(definition.type, table.may_be_null(definition), rel, position, definition.name)
