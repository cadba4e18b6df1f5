"""Table statistics for the optimizer: row counts, distinct values and selectivity.

Statistics are computed during planning, so ANALYZE is not needed. Row counts are exact. An index supplies the number of
distinct values of its column. All other figures come from a sample, on which the compiled filters are run. `replanning`
handles tables that change in size.

The sample is spread evenly over a cached scan if there is one. Otherwise it comes from both ends of the table. Rows are
in insertion order, so a range over an increasing column is then estimated at about one half.

Parameter values are unknown during planning, and literals are those of the first text of a shape. A plan therefore
suits most values, but not all.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import compress
from math import ceil, prod
from typing import Any, Final

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.computed_index import ComputedIndex
from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.inverted_index import COMPANION, InvertedIndex
from exdbsql.engine.mvcc.operator_classes import OperatorClass
from exdbsql.engine.query import questions
from exdbsql.engine.query.binder.index_matching import BoundIndex, Matcher, bound_index
from exdbsql.engine.query.codegen.filter_function import Unpredictable, compile_filters
from exdbsql.engine.query.codegen.operands import is_known_early, listed_values, reads_session
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr, InList, Param, ParamList
from exdbsql.engine.query.ir.plan import Access, Plan, PointAccess, RangeAccess, Scan, used_rels, walk
from exdbsql.engine.query.questions import (
    COUNT_CLASSES,
    EXACT,
    SIZE_CLASSES,
    SMALL_TABLE,
    UNANSWERED,
    Ask,
    Execution,
    Question,
)
from exdbsql.engine.query.rules.index_searches import SEARCH_SHARE, is_searchable
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.errors import Error
from exdbsql.schema.model.table import IndexColumn, IndexDef, Table

SAMPLE_ROWS: Final = 200
_SMALL_TABLE: Final = 32
_FEW_ROWS: Final = 1000
_SHARE_OF_NARROW_RANGE: Final = 0.02
_SHARE_OF_WIDE_RANGE: Final = 0.2
_TYPICAL_MAGNITUDE: Final = 10
_DEFAULT_SHARE: Final = 1 / 3
"""What a filter is taken to leave where nothing can be known."""


@dataclass(slots=True)
class DatabaseStatistics:
    """The :class:`~exdbsql.engine.query.rules.common.Statistics` of a database, for planning one statement.

    Attributes:
        execution: the one that is planned. Without it, the plan is right for all values.
        asked: the questions so far, each with its answer.
        has_choice: whether a rule has asked about values, even if the table was too small for an answer.
    """

    database: Catalog
    context: StatementContext | None = None
    execution: Execution | None = None
    asked: dict[Hashable, tuple[Question, Any]] = field(default_factory=dict)
    has_choice: bool = False
    _literal_values: Sequence[Any] | None = None
    estimated_rows: dict[int, tuple[Plan, float]] = field(default_factory=dict)
    _samples: dict[str, list[Any]] = field(default_factory=dict)
    _indexes: dict[str, list[IndexDef]] = field(default_factory=dict)
    _distinct: dict[tuple[str, int], float] = field(default_factory=dict)
    _shares: dict[tuple[str, tuple[Expr, ...]], float] = field(default_factory=dict)

    def table(self, name: str) -> Table:
        """The definition of a table."""
        return self.database.dictionary.tables[name]

    def row_count(self, name: str) -> int:
        """How many rows a table has now."""
        if name not in self.asked:
            ask = questions.table_size(self.database.tables[name])
            self.asked[name] = Question(ask, SIZE_CLASSES), ask(*self.execution or (None, {}, ()))
        count: int = self.asked[name][1]
        return count

    def truth(self, condition: Expr) -> bool | None:
        """See `Statistics.truth`. A setting can change while the statement runs, so it is not read."""
        if isinstance(condition, Const):
            return bool(condition.value)
        if not is_known_early(condition) or reads_session(condition):
            return None
        if (key := ("truth", condition)) not in self.asked:
            ask, answer = questions.truth(condition, self.database), None
            has_values = any(isinstance(part, (Param, ParamList, Call)) for part in walk(condition))
            if self.execution or not has_values:
                with suppress(*UNANSWERED):
                    answer = ask(*self.execution or (None, {}, ()))
            if answer is not None and not has_values:
                return bool(answer)
            reads_settings = any(isinstance(part, Call) and part.template != "{0}" for part in walk(condition))
            self.asked[key], self.has_choice = (Question(ask, EXACT, reads_settings), answer), True
        found: bool | None = self.asked[key][1]
        return found

    def count(self, table: str, access: Access) -> int | None:
        """See `Statistics.count`."""
        if isinstance(access, PointAccess):
            return 1
        self.has_choice = True
        if self.row_count(table) < SMALL_TABLE or (span := questions.as_range(access)) is None:
            return None
        store, span = self.database.tables[table], replace(span, reverse=False) if span.reverse else span
        index = store.primary if span.index is None else store.indexes[span.index]
        assert index is not None
        compiled = partial(questions.entry_count, index, span)
        return self._estimate((table, span), questions.operands(span), compiled, partial(_typical_count, index, span))

    def magnitude(self, expr: Expr) -> int | None:
        """See `Statistics.magnitude`."""
        if isinstance(expr, Const) and type(expr.value) is int:
            return expr.value
        if isinstance(expr, InList):  # Lists of very different lengths do not share a statement.
            return _typical_length(expr)
        compiled = partial(questions.magnitude, expr)
        return self._estimate(("magnitude", expr), listed_values(expr), compiled, lambda: _TYPICAL_MAGNITUDE)

    def _estimate(
        self, key: Hashable, operands: Any, compiled: Callable[[Catalog], Ask], typical: Callable[[], int]
    ) -> int | None:
        """Ask for a number. Unknown parameters get a typical answer, so the plan also serves typical executions."""
        if not is_known_early(operands):
            return None
        if (found := self.asked.get(key)) is None:
            question, answer = Question(compiled(self.database), COUNT_CLASSES, reads_session(operands)), None
            with suppress(*UNANSWERED):
                if self.execution or (self._are_known(operands) and not question.reads_session):
                    answer = question.ask(*self.execution or (None, {}, self._values()))
                else:
                    answer = typical()
            found = self.asked[key] = question, answer
            self.has_choice = True
        number: int | None = found[1]
        return number

    def _are_known(self, exprs: Any) -> bool:
        """Whether `_values` has all that some expressions need."""
        known = 0 if self.context is None else len(self.context.literals)
        return self.execution is not None or not any(
            (type(part) is Param and part.slot >= known) or (type(part) is ParamList and part.nullable)
            for part in walk(exprs)
        )

    def indexes(self, name: str) -> list[IndexDef]:
        """A table's indexes, including unique constraints and excluding the primary key."""
        if (found := self._indexes.get(name)) is None:
            found = self._indexes[name] = self._plain_indexes(name)
        return found

    def _plain_indexes(self, name: str) -> list[IndexDef]:
        dictionary = self.database.dictionary
        inverted = {index.name for index in self.database.tables[name].indexes.values() if index.is_inverted}
        found = [index for index in dictionary.indexes_of(name) if index.is_plain and index.name not in inverted]
        for key in dictionary.tables[name].uniques:
            columns = tuple(IndexColumn(c) for c in key.columns)
            found.append(IndexDef(key.name, name, columns, unique=not key.deferrable))
        return found

    def computed_indexes(self, name: str) -> list[tuple[IndexDef, BoundIndex]]:
        """The partial indexes of a table and those over expressions, bound once for each index that is made."""
        dictionary, store = self.database.dictionary, self.database.tables[name]
        found: list[tuple[IndexDef, BoundIndex]] = []
        if not any(isinstance(index, ComputedIndex) for index in store.indexes.values()):
            return found
        for definition in dictionary.indexes_of(name):
            index = store.indexes.get(definition.name)
            if isinstance(index, ComputedIndex) and index.is_usable and not index.is_inverted:
                if index.bound is None:
                    index.bound = bound_index(dictionary.tables[name], definition, dictionary)
                found.append((definition, index.bound))
        return found

    def inverted_indexes(self, name: str) -> list[tuple[IndexDef, BoundIndex, Sequence[OperatorClass]]]:
        """The inverted indexes of a table, with the operator class of each key part."""
        dictionary, found = self.database.dictionary, []
        for index in self.database.tables[name].indexes.values():
            is_searched = isinstance(index, ExclusionIndex) and index.comparison.overlaps or index.is_inverted
            if is_searched and index.is_usable and index.name.removesuffix(COMPANION) in dictionary.indexes:
                assert isinstance(index, InvertedIndex | ExclusionIndex)
                definition = IndexDef(index.name, name, index.definition, where=index.where)
                if index.bound is None:
                    index.bound = bound_index(dictionary.tables[name], definition, dictionary)
                found.append((definition, index.bound, index.classes))
        return found

    def serves(self, name: str, index: str, parts: Container[int]) -> bool:
        """Whether conditions on these key parts suffice for a search in one of the `inverted_indexes`."""
        found = self.database.tables[name].indexes[index]
        return not isinstance(found, ExclusionIndex) or found.serves(parts)

    def entries(self, name: str, index: str) -> float:
        """Estimate the distinct keys of an index. The estimate for a small table allows for growth."""
        store = self.database.tables[name]
        found = store.distinct(store.indexes[index], store.indexes[index].width) or 0
        return max(float(found), 1.0 if store.count() >= _FEW_ROWS else _FEW_ROWS / 10)

    def matcher(self, rel: int) -> Matcher:
        """A matcher between the statement's expressions over a relation and index expressions."""
        return Matcher(self.context, rel)

    def distinct(self, name: str, position: int) -> float:
        """Estimate the distinct values of a column."""
        found = self._distinct.get((name, position))
        if found is None:
            found = self._distinct[name, position] = max(1.0, self._count_distinct(name, position))
        return found

    def _count_distinct(self, name: str, position: int) -> float:
        store = self.database.tables[name]
        for index in filter(None, (store.primary, *store.indexes.values())):
            if index.positions[:1] == (position,) and (found := store.distinct(index, 1)) is not None:
                return found
        sample = self._sample(name)
        values = {row[position] for row in sample}
        if len(values) * 2 < len(sample):
            return len(values)  # it has shown what it has
        return store.count() * len(values) / max(1, len(sample))

    def distinct_together(self, name: str, positions: Sequence[int]) -> float:
        """Estimate the distinct value combinations of several columns, allowing for growth of a small table."""
        store = self.database.tables[name]
        wanted = sorted(positions)
        if sorted(store.definition.key_positions) == wanted:
            return max(1.0, store.count(), _FEW_ROWS)
        exact = [store.distinct(i, i.width) for i in store.indexes.values() if sorted(i.positions) == wanted]
        found = next(filter(None, exact), None) or max(self.distinct(name, i) for i in positions)
        return max(float(found), 1.0 if store.count() >= _FEW_ROWS else _FEW_ROWS / 10)

    def share_of_range(self, scan: Scan, conditions: tuple[Expr, ...]) -> float:
        """The selectivity of bounds or a LIKE pattern on one column."""
        can_be_tried = all(self._is_testable(condition, scan.rel) for condition in conditions)
        if can_be_tried and len(self._sample(scan.table)) >= _SMALL_TABLE:
            return self.share(replace(scan, filters=conditions))
        is_narrow = len(conditions) > 1 or not isinstance(conditions[0], Compare)
        return _SHARE_OF_NARROW_RANGE if is_narrow else _SHARE_OF_WIDE_RANGE

    def known_value(self, expr: Expr) -> Any:
        """The value of a constant or of a literal in the statement's first text, or None if unknown."""
        if isinstance(expr, Call) and expr.name == "cast" and len(expr.args) == 1:
            return self.known_value(expr.args[0])
        if isinstance(expr, Const):
            return expr.value
        known = 0 if self.context is None else len(self.context.literals)
        if isinstance(expr, Param) and expr.slot < known:
            try:
                return self._values()[expr.slot]
            except Error:
                return None
        return None

    def share(self, scan: Scan) -> float:
        """The selectivity of a scan's filters."""
        if not scan.filters:
            return 1.0
        key = (scan.table, scan.filters)
        found = self._shares.get(key)
        if found is None:
            found = self._shares[key] = self._estimate_share(scan)
        return found

    def _estimate_share(self, scan: Scan) -> float:
        share, testable = 1.0, []
        for condition in scan.filters:
            equal = _equal_column(condition, scan.rel)
            if equal is not None and self._has_index(scan.table, equal):
                share /= self.distinct(scan.table, equal)
            elif is_searchable(scan, condition, self):
                share *= self._share_of_search(scan, condition)
            elif self._is_testable(condition, scan.rel):
                testable.append(condition)
            elif equal is not None:
                share /= self.distinct(scan.table, equal)
            elif isinstance(condition, InList) and isinstance(condition.arg, Column):
                count = sum(item.count if isinstance(item, ParamList) else 1 for item in condition.items)
                share *= min(1.0, count / self.distinct(scan.table, condition.arg.index))
            else:
                share *= _DEFAULT_SHARE
        return share * self._tested(scan, testable)

    def _share_of_search(self, scan: Scan, condition: Expr) -> float:
        size = len(self._sample(scan.table))
        if size < _SMALL_TABLE or not self._is_testable(condition, scan.rel):
            return SEARCH_SHARE
        share = self._tested(scan, [condition])
        return share if share * size > 1.5 and share != _DEFAULT_SHARE else SEARCH_SHARE

    def _has_index(self, name: str, position: int) -> bool:
        store = self.database.tables[name]
        return store.definition.key_positions == (position,) or any(
            i.positions == (position,) for i in store.indexes.values()
        )

    def _is_testable(self, condition: Expr, rel: int) -> bool:
        """Whether the sample can tell: the condition speaks of this table alone, and of values that are known."""
        known = 0 if self.context is None else len(self.context.literals)
        if not used_rels(condition) <= {rel}:
            return False
        if any(isinstance(item, ParamList) and item.nullable for item in walk(condition)):  # It has parameters.
            return False
        if any(isinstance(item, Call) and item.name == "ctid" for item in walk(condition)):  # Samples have no keys.
            return False
        return all(
            isinstance(item, Expr) and not (isinstance(item, Param) and item.slot >= known) for item in walk(condition)
        )

    def _tested(self, scan: Scan, conditions: list[Expr]) -> float:
        """The share of the sample that passes."""
        if not conditions:
            return 1.0
        sample = self._sample(scan.table)
        if len(sample) < _SMALL_TABLE:
            return float(_DEFAULT_SHARE ** len(conditions))
        try:
            passing = compile_filters(self.database, scan.rel, conditions)(sample, self._values())
        except (Unpredictable, Error, ArithmeticError, TypeError, ValueError):
            return float(_DEFAULT_SHARE ** len(conditions))
        return max(0.5, passing) / len(sample)

    def _values(self) -> Sequence[Any]:
        """The parameter tuple of the execution, or else the literals of the text."""
        if self.execution is not None:
            return self.execution.values
        if self._literal_values is None:
            self._literal_values = () if self.context is None else self.context.literal_values()
        return self._literal_values

    def _sample(self, name: str) -> list[Any]:
        found = self._samples.get(name)
        if found is None:
            found = self._samples[name] = self.database.tables[name].sample(SAMPLE_ROWS)
        return found


def _typical_length(listed: Expr) -> int:
    if isinstance(listed, InList):
        return sum(item.count if isinstance(item, ParamList) else 1 for item in listed.items)
    return _TYPICAL_MAGNITUDE


def _typical_count(index: Index, access: RangeAccess) -> int:
    store = index.store
    rows = everything = float(store.estimate_range(index, None, None) if index.where else store.count())
    if access.prefix:
        rows /= store.distinct(index, len(access.prefix)) or 1
        rows *= prod(map(_typical_length, compress(access.prefix, access.lists)))
    if access.pattern or (access.low and access.high):
        rows *= _SHARE_OF_NARROW_RANGE
    elif access.low or access.high:
        rows *= _SHARE_OF_WIDE_RANGE
    return ceil(min(rows, everything))


def _equal_column(condition: Expr, rel: int) -> int | None:
    """The column of `rel` that a condition says is equal to something."""
    if isinstance(condition, Compare) and condition.op == "==":
        for side, other in ((condition.left, condition.right), (condition.right, condition.left)):
            if isinstance(side, Column) and side.rel == rel and rel not in used_rels(other):
                return side.index
    return None
