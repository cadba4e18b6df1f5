"""Table statistics for the optimizer: row counts, distinct values and selectivity.

Statistics are computed during planning, so ANALYZE is not needed. Row counts are exact. An index counts the entries that
its conditions select, and its distinct values. All other figures come from a sample, on which the filters are run.

Sizes, counts and truths are recorded as `questions`, by which `variants` chooses among a statement's plans.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Hashable, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from functools import partial
from itertools import compress, islice
from math import ceil, prod
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_index import COMPANION, InvertedIndex
from exdbsql.engine.partitions.tree import PartitionTree
from exdbsql.engine.query import questions
from exdbsql.engine.query.binder.index_matching import BoundIndex, Matcher, bound_index
from exdbsql.engine.query.codegen.operands import compile_filters, is_known_early, listed_values, reads_session
from exdbsql.engine.query.histograms import SAMPLE_ROWS, Histograms, histograms_of
from exdbsql.engine.query.ir.call_costs import is_costly
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr, InArray, InList, Param, ParamList
from exdbsql.engine.query.ir.leakproof import is_leakproof
from exdbsql.engine.query.ir.plan import (
    Access,
    Join,
    Plan,
    PointAccess,
    RangeAccess,
    Scan,
    SeekAccess,
    UnionAccess,
    holds_plan,
    used_rels,
    walk,
)
from exdbsql.engine.query.partition_statistics import PartitionStatistics, TreeSize
from exdbsql.engine.query.questions import (
    COUNT_CLASSES,
    EXACT,
    FINE_CLASSES,
    SIZE_CLASSES,
    SMALL_TABLE,
    UNANSWERED,
    Ask,
    Execution,
    Question,
)
from exdbsql.engine.query.rules.access import access_paths
from exdbsql.engine.query.rules.indexes.index_searches import SEARCH_SHARE, is_searchable
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.txn.altering.rebuilds import unique_definitions
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.values import date_style

_SMALL_TABLE: Final = 32
_FEW_ROWS: Final = 1000
_SHARE_OF_NARROW_RANGE: Final = 0.02
_SHARE_OF_WIDE_RANGE: Final = 0.2
_COUNTED_BRANCHES: Final = 8
_LONG_SCAN: Final = 4000
_TYPICAL_MAGNITUDE: Final = 10
_DEFAULT_SHARE: Final = 1 / 3
"""What a filter is taken to leave where nothing can be known."""


@lazy_dataclass()
class DatabaseStatistics:
    """The :class:`~exdbsql.engine.query.rules.common.Statistics` of a database, for planning one statement.

    Attributes:
        execution: the one that is planned. Without it, the plan is right for all values.
        pinnable: see `Matcher`.
        asked: the questions so far, each with its answer.
        has_choice: whether a rule has asked about values, even if the table was too small for an answer.
    """

    database: Catalog
    context: StatementContext | None = None
    execution: Execution | None = None
    pinnable: Container[int] | None = None
    asked: dict[Hashable, tuple[Question, Any]] = field(default_factory=dict)
    has_choice: bool = False
    _is_matching: bool = False
    _sampled: list[tuple[Scan, tuple[Expr, ...]]] = field(default_factory=list)
    _literal_values: Sequence[Any] | None = None
    estimated_rows: dict[int, tuple[Plan, float]] = field(default_factory=dict)
    estimated_costs: dict[int, tuple[Plan, Any]] = field(default_factory=dict)
    join_searches: dict[int, tuple[Plan, Any]] = field(default_factory=dict)
    matches: dict[tuple[object, ...], Any] = field(default_factory=dict)
    _partitioned: dict[str, PartitionStatistics | None] = field(default_factory=dict)
    _samples: dict[str, list[Any]] = field(default_factory=dict)
    _indexes: dict[str, list[IndexDef]] = field(default_factory=dict)
    _distinct: dict[tuple[str, tuple[int, ...]], float] = field(default_factory=dict)
    _shares: dict[tuple[str, tuple[Expr, ...]], float] = field(default_factory=dict)

    def table(self, name: str) -> Table:
        """The definition of a table."""
        return found.table if (found := self._partitions(name)) else self.database.dictionary.tables[name]

    def _partitions(self, name: str) -> PartitionStatistics | None:
        if name not in self._partitioned:
            is_partitioned = self.database.dictionary.tables[name].partition_key is not None
            self._partitioned[name] = PartitionStatistics(self.database, name) if is_partitioned else None
        return self._partitioned[name]

    def tree(self, name: str) -> PartitionTree | None:
        """See `Statistics.tree`."""
        return found.tree if (found := self._partitions(name)) else None

    def partition_key(self, name: str) -> tuple[IndexDef, BoundIndex]:
        """See `Statistics.partition_key`."""
        found = self._partitions(name)
        assert found is not None
        return found.key

    def further_indexed(self, name: str) -> list[str]:
        """See `Statistics.further_indexed`."""
        return found.further_indexed() if (found := self._partitions(name)) else []

    def _is_usable(self, name: str, index: Index) -> bool:
        return found.has_index(index.name) if (found := self._partitions(name)) else index.is_usable

    def row_count(self, name: str) -> int:
        """How many rows a table has now."""
        return self._size(name)[0]

    def is_on_disk(self, name: str) -> bool:
        """Whether a table is on disk now. That is a part of the question of `row_count`."""
        return self._size(name)[1] if name in self.asked else (self.tree(name) or self.database.tables[name]).is_on_disk

    def _size(self, name: str) -> tuple[int, bool]:
        if name not in self.asked:
            ask = TreeSize(tree) if (tree := self.tree(name)) else questions.table_size(self.database.tables[name])
            self.asked[name] = Question(ask, SIZE_CLASSES), ask(*self.execution or (None, {}, ()))
        return questions.rows_and_place(self.asked[name][1])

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
        if self._finds_one_row(table, access):
            return 1
        if isinstance(access, UnionAccess):
            counts = [self.count(table, branch) for branch in access.branches[:_COUNTED_BRANCHES]]
            return None if None in counts else sum(filter(None, counts)) * len(access.branches) // len(counts)
        self.has_choice = True
        if self.tree(table):  # Each execution would count in many leaves.
            return None
        is_small = self.row_count(table) < SMALL_TABLE
        if (is_small and not self._has_large_table()) or (span := questions.as_range(access)) is None:
            return None
        store, span = self.database.tables[table], replace(span, reverse=False) if span.reverse else span
        index = store.primary if span.index is None else store.indexes[span.index]
        assert index is not None
        compiled = partial(questions.entry_count, index, span)
        typical, classes = partial(_typical_count, index, span), FINE_CLASSES if is_small else COUNT_CLASSES
        if self._is_concealed(table):
            if index.is_functional:
                return typical() if is_known_early(questions.operands(span)) else None
            compiled = partial(questions.sampled_entry_count, index, span, typical())
        return self._estimate((table, span, is_small), questions.operands(span), compiled, typical, classes)

    def looked_up(self, scan: Scan, column: Column) -> Expr | None:
        """See `Statistics.looked_up`."""
        known = tuple(one for one in (*scan.ensured, *scan.filters) if is_known_early(one, scan.rel))
        if (
            not known
            or self.tree(scan.table)
            or self._is_concealed(scan.table)
            or column.index >= len(self.table(scan.table).columns)
        ):
            return None
        store = self.database.tables[scan.table]
        for path in access_paths.paths(replace(scan, filters=known, access=None, ensured=()), self):
            if path.is_unique and isinstance(access := path.access, (PointAccess, SeekAccess)):
                index = store.indexes[access.index] if isinstance(access, SeekAccess) else store.primary
                assert index is not None
                template = f"look_up({', '.join(f'{{{at}}}' for at in range(len(access.key)))})"
                names = (("look_up", questions.ColumnLookup(index, column.index)),)
                return Call(column.type, True, "look_up", template, access.key, names=names)
        return None

    def _is_concealed(self, table: str) -> bool:
        """Whether a table may have hidden rows. Only :mod:`.histograms` may then tell about given values."""
        if self.context is None or not self.context.concealed:
            return False
        above = self.database.dictionary.tables[table].partition_of
        return table in self.context.concealed or (above is not None and self._is_concealed(above.parent))

    def _has_large_table(self) -> bool:
        return self.context is not None and any(self.row_count(name) >= SMALL_TABLE for name in self.context.tables)

    def magnitude(self, expr: Expr) -> int | None:
        """See `Statistics.magnitude`."""
        if isinstance(expr, Const) and type(expr.value) is int:
            return expr.value
        if isinstance(expr, InList):  # Lists of very different lengths do not share a statement.
            return _typical_length(expr)
        compiled = partial(questions.magnitude, expr)
        return self._estimate(("magnitude", expr), listed_values(expr), compiled, lambda: _TYPICAL_MAGNITUDE)

    def _estimate(
        self,
        key: Hashable,
        operands: Any,
        compiled: Callable[[Catalog], Ask],
        typical: Callable[[], int],
        classes: tuple[int, ...] = COUNT_CLASSES,
    ) -> int | None:
        """Ask for a number. Unknown parameters get a typical answer, so the plan also serves typical executions."""
        if not is_known_early(operands):
            return None
        if (found := self.asked.get(key)) is None:
            question, answer = Question(compiled(self.database), classes, reads_session(operands)), None
            with suppress(*UNANSWERED):
                if self._are_known(operands):
                    answer = question.ask(*self.execution or (None, {}, self._values()))
                else:
                    answer = typical()
            found = self.asked[key] = question, answer
            self.has_choice = True
        number: int | None = found[1]
        return number

    def _are_known(self, exprs: Any) -> bool:
        """Whether expressions can be evaluated now. The first plan has neither parameters nor a session."""
        known = 0 if self.context is None else len(self.context.literals)
        return self.execution is not None or not any(
            (type(part) is Param and part.slot >= known)
            or (type(part) is ParamList and part.nullable)
            or (type(part) is Call and "txn" in part.template)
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
        table = dictionary.tables[name]
        for key in (one for one in table.uniques if not table.has_key_rule(one.columns)):
            found.append(IndexDef(key.name, name, table.key_parts(key), unique=not key.deferrable))
        if partitions := self._partitions(name):
            return [index for index in found if partitions.has_index(index.name)] + partitions.leaf_indexes()
        return found

    def computed_indexes(self, name: str) -> list[tuple[IndexDef, BoundIndex]]:
        """The partial indexes of a table and those over expressions, bound once for each index that is made."""
        dictionary, store = self.database.dictionary, self.database.tables[name]
        found: list[tuple[IndexDef, BoundIndex]] = []
        if not any(isinstance(index, ComputedIndex) for index in store.indexes.values()):
            return found
        for definition in (*unique_definitions(dictionary.tables[name]), *dictionary.indexes_of(name)):
            index = store.indexes.get(definition.name)
            if isinstance(index, ComputedIndex) and self._is_usable(name, index) and not index.is_inverted:
                found.append((definition, self._bound(name, index, definition)))
        return found

    def inverted_indexes(self, name: str) -> list[tuple[IndexDef, BoundIndex, Sequence[OperatorClass]]]:
        """The inverted indexes of a table, with the operator class of each key part."""
        dictionary, found = self.database.dictionary, []
        for index in self.database.tables[name].indexes.values():
            is_searched = isinstance(index, ExclusionIndex) and index.comparison.overlaps or index.is_inverted
            if (
                is_searched
                and self._is_usable(name, index)
                and index.name.removesuffix(COMPANION) in dictionary.indexes
            ):
                assert isinstance(index, InvertedIndex | ExclusionIndex)
                definition = IndexDef(index.name, name, index.definition, where=index.where)
                found.append((definition, self._bound(name, index, definition), index.classes))
        return found

    def _bound(self, name: str, index: ComputedIndex, definition: IndexDef) -> BoundIndex:
        """The expressions of an index. In another time zone than UTC, the same text in a query may mean other values."""
        dictionary, is_default = self.database.dictionary, date_style.current.get() == date_style.DEFAULT
        if is_default not in index.bound:
            index.bound[is_default] = bound_index(dictionary.tables[name], definition, dictionary)
        found: BoundIndex = index.bound[is_default]
        return found

    def serves(self, name: str, index: str, parts: Container[int]) -> bool:
        """Whether conditions on these key parts suffice for a search in one of the `inverted_indexes`."""
        found = self.database.tables[name].indexes[index]
        return not isinstance(found, ExclusionIndex) or found.serves(parts)

    def entries(self, name: str, index: str) -> float:
        """Estimate the distinct keys of an index. The estimate for a small table allows for growth."""
        if partitions := self._partitions(name):
            return max(float(partitions.entries(index)), 1.0 if self.row_count(name) >= _FEW_ROWS else _FEW_ROWS / 10)
        store = self.database.tables[name]
        found = store.distinct(store.indexes[index], store.indexes[index].width) or 0
        return max(float(found), 1.0 if store.count() >= _FEW_ROWS else _FEW_ROWS / 10)

    def matcher(self, rel: int) -> Matcher:
        """A matcher between the statement's expressions over a relation and index expressions."""
        return Matcher(self.context, rel, self.truth, self.pinnable)

    def distinct(self, name: str, position: int) -> float:
        """Estimate the distinct values of a column."""
        return self._distinct_values(name, (position,))

    def _distinct_values(self, name: str, positions: tuple[int, ...]) -> float:
        if (found := self._distinct.get((name, positions))) is None:
            found = self._distinct[name, positions] = max(1.0, self._count_distinct(name, positions))
        return found

    def _count_distinct(self, name: str, positions: tuple[int, ...]) -> float:
        store, width = self.database.tables[name], len(positions)
        lacks_rows = self.tree(name) or self._bulk_writes(name)
        for index in () if lacks_rows else filter(None, (store.primary, *store.indexes.values())):
            begins_so = index.finds_all and tuple(sorted(index.positions[:width])) == positions
            if begins_so and (found := store.distinct(index, width)) is not None:
                return found
        if not (sample := self._sample(name)):
            return 1.0
        # The estimator Duj1 of Haas and Stokes, which PostgreSQL also uses.
        counts, size = list(Counter(map(itemgetter(*positions), sample)).values()), len(sample)
        return size * len(counts) / (size - counts.count(1) * (1 - size / max(size, self.row_count(name))))

    def distinct_together(self, name: str, positions: Sequence[int]) -> float:
        """Estimate the distinct value combinations of several columns, allowing for growth of a small table."""
        rows, wanted = self.row_count(name), sorted(positions)
        if sorted(self.table(name).key_positions) == wanted:
            return max(1.0, rows, _FEW_ROWS)
        return max(self._distinct_values(name, tuple(wanted)), 1.0 if rows >= _FEW_ROWS else _FEW_ROWS / 10)

    def share_of_range(self, scan: Scan, conditions: tuple[Expr, ...]) -> float:
        """The selectivity of bounds or a LIKE pattern on one column."""
        can_be_tried = all(self._is_testable(condition, scan) for condition in conditions)
        if can_be_tried and len(self._sample(scan.table)) >= _SMALL_TABLE:
            return self.share(replace(scan, filters=conditions))
        is_narrow = len(conditions) > 1 or not isinstance(conditions[0], Compare)
        return _SHARE_OF_NARROW_RANGE if is_narrow else _SHARE_OF_WIDE_RANGE

    def share(self, scan: Scan) -> float:
        """The selectivity of a scan's filters."""
        if not scan.filters:
            return 1.0
        if self._is_matching:  # The matcher asks about conditions that it cannot count.
            return self._estimate_share(scan, scan.filters)
        key = (scan.table, scan.filters)
        found = self._shares.get(key)
        if found is None:
            counted, rest = self._counted_share(scan)
            found = self._shares[key] = counted * self._estimate_share(scan, rest)
        return found

    def _counted_share(self, scan: Scan) -> tuple[float, Sequence[Expr]]:
        """The selectivity of the filters that indexes can count, and the other filters."""
        own = tuple(one for one in scan.filters if used_rels(one) == {scan.rel} and not holds_plan(one))
        if not own or not self._has_large_table():
            return 1.0, scan.filters
        self._is_matching = True
        try:
            paths = access_paths.paths(replace(scan, filters=own, access=None, ensured=()), self)
        finally:
            self._is_matching = False
        counts = [(1, path) for path in paths if self._finds_one_row(scan.table, path.access)] or [
            (count, path) for path in paths if (count := self.count(scan.table, path.access)) is not None
        ]
        share, covered = 1.0, set[Expr]()
        for count, path in sorted(counts, key=lambda pair: (pair[0], -len(pair[1].used))):
            if (used := path.used | path.ensured) and covered.isdisjoint(used):
                share *= min(1.0, max(1, count) / max(1, self.row_count(scan.table)))
                covered |= used
        return share, [one for one in scan.filters if one not in covered]

    def _finds_one_row(self, table: str, access: Access) -> bool:
        indexes = self.database.tables[table].indexes
        if isinstance(access, SeekAccess) and access.index in indexes and indexes[access.index].unique:
            return not any(isinstance(part, Const) and part.value is None for part in access.key)
        return isinstance(access, PointAccess)

    def _estimate_share(self, scan: Scan, filters: Sequence[Expr]) -> float:
        share, testable = 1.0, []
        if not self._is_concealed(scan.table):
            self._sampled.append((scan, tuple(filters)))
        for condition in filters:
            equal = _equal_column(condition, scan.rel)
            if equal is not None and self._has_index(scan.table, equal):
                share /= self.distinct(scan.table, equal)
            elif is_searchable(scan, condition, self):
                share *= self._share_of_search(scan, condition)
            elif self._is_testable(condition, scan):
                testable.append(condition)
            elif equal is not None:
                share /= self.distinct(scan.table, equal)
            elif (
                isinstance(condition, (InList, InArray))
                and isinstance(condition.arg, Column)
                and condition.arg.rel == scan.rel
            ):
                count = self.magnitude(condition) or _TYPICAL_MAGNITUDE
                share *= min(1.0, count / self.distinct(scan.table, condition.arg.index))
            else:
                share *= _DEFAULT_SHARE
        return share * self._tested(scan, testable)

    def _share_of_search(self, scan: Scan, condition: Expr) -> float:
        size = len(self._sample(scan.table))
        if size < _SMALL_TABLE or not self._is_testable(condition, scan):
            return SEARCH_SHARE
        share = self._tested(scan, [condition])
        return share if share * size > 1.5 and share != _DEFAULT_SHARE else SEARCH_SHARE

    def _has_index(self, name: str, position: int) -> bool:
        store = self.database.tables[name]
        return store.definition.key_positions == (position,) or any(
            i.positions == (position,) for i in store.indexes.values()
        )

    def _is_testable(self, condition: Expr, scan: Scan) -> bool:
        """Whether the sample can tell: the condition speaks of this table alone, and of values that are known."""
        if self._is_concealed(scan.table) and not is_leakproof(condition, scan.rel):
            return False
        return is_known_early(condition, scan.rel) and self._are_known(condition)

    def ask_samples(self, parts: Any) -> None:
        """Repeat the test of each sampled filter in each execution, if a join's plan scans a large table anyway."""
        if not self._sampled or Join not in map(type, walk(parts)):
            return
        scanned = [part.table for part in walk(parts) if type(part) is Scan and part.access is None]
        if sum(map(self.row_count, scanned)) < _LONG_SCAN:
            return
        for scan, filters in self._sampled:
            tests = tuple(one for one in filters if is_known_early(one, scan.rel) and not is_costly((one,)))
            if (key := ("sample", tests)) not in self.asked and not {Param, ParamList}.isdisjoint(
                map(type, walk(tests))
            ):
                ask, answer = questions.sample_count(scan, tests, self.database), None
                if self._are_known(tests):
                    with suppress(*UNANSWERED):
                        answer = ask(*self.execution or (None, {}, self._values()))
                self.asked[key] = Question(ask, FINE_CLASSES, True), answer

    def _tested(self, scan: Scan, conditions: list[Expr]) -> float:
        """The share of the sample that passes."""
        if not conditions:
            return 1.0
        sample = self._histograms(scan.table).mixed if self._is_concealed(scan.table) else self._sample(scan.table)
        if len(sample) < _SMALL_TABLE:
            return float(_DEFAULT_SHARE ** len(conditions))
        try:
            passing = compile_filters(self.database, scan.rel, conditions)(
                self.execution and self.execution.txn, self._values(), sample
            )
        except UNANSWERED:
            return float(_DEFAULT_SHARE ** len(conditions))
        return max(0.5, passing) / len(sample)

    def _values(self) -> Sequence[Any]:
        """The parameter tuple of the execution, or else the literals of the text."""
        if self.execution is not None:
            return self.execution.values
        if self._literal_values is None:
            self._literal_values = () if self.context is None else self.context.literal_values()
        return self._literal_values

    def _histograms(self, name: str) -> Histograms:
        if (found := self._partitions(name)) is None:
            return histograms_of(self.database.tables[name])
        return histograms_of(self.database.tables[name], [leaf.store for leaf in found.tree.leaves], found.sample)

    def _sample(self, name: str) -> list[Any]:
        if self._is_concealed(name):
            return self._histograms(name).rows
        found = self._samples.get(name)
        if found is None:
            found = self._samples[name] = (self._partitions(name) or self.database.tables[name]).sample(SAMPLE_ROWS)
            if writes := self._bulk_writes(name):
                some = next(iter(batches_of(writes)))
                found += filter(None, islice(some.values(), 0, None, len(some) // SAMPLE_ROWS | 1))
        return found

    def _bulk_writes(self, name: str) -> Mapping[Any, Any]:
        """The transaction's writes to a table, if they outnumber the committed rows."""
        store = self.database.tables[name]
        overlay = self.execution.buffers.get(store) if self.execution else None
        return overlay.writes if overlay is not None and len(overlay.writes) > store.count() else {}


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
    if (access.low and access.high) or (access.alternatives and not (access.low or access.high)):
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
