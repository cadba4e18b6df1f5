"""Generates code for scans: the loop over an access path and its residual filters."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.indexing.term_search import Matches, StreamedMatches
from exdbsql.engine.query.codegen.column_scan import scanned_columns
from exdbsql.engine.query.codegen.index_ranges import index_range
from exdbsql.engine.query.codegen.index_reads import Demand, IndexReads, key_of
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.partition_scans import PartitionScan, getter
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import (
    HashAccess,
    PartitionedAccess,
    Plan,
    PointAccess,
    RangeAccess,
    Scan,
    SearchAccess,
    SeekAccess,
    leading_scan,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import (
    gives_the_same,
    needs_guard,
)
from exdbsql.engine.query.runtime.scans import count_in_index, filtered, filtered_by_key, scan_lazily
from exdbsql.engine.query.runtime.spilling.hash_file import hash_table
from exdbsql.engine.txn.reading.table_scan import is_large

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.streams import StreamCompiler

_EXACT_RESULTS = (Matches, StreamedMatches)


class ScanCompiler:
    """Compiles the scans of one module."""

    def __init__(self, module: Module, streams: StreamCompiler) -> None:
        self.module = module
        self.streams = streams
        self._demand: tuple[Scan | None, Demand] = (None, Demand())

    def ignore_order(self, stream: Plan) -> None:
        """Declare that the stream that is compiled next is read completely, and that its order does not matter."""
        self._demand = leading_scan(stream), Demand(any_order=True)

    def expect_change(self, stream: Plan) -> None:
        """Declare that the stream that is compiled next is the source of an UPDATE or DELETE."""
        self._demand = leading_scan(stream), Demand(is_changed=True)

    def expect_first(self, stream: Plan, count: str) -> None:
        """Declare that about `count` rows of the stream that is compiled next are read."""
        self._demand = leading_scan(stream), Demand(count)

    def push_limit(self, stream: Plan, limit: str) -> bool:
        """Like `expect_first`. Return whether the stream ends after `limit` rows, as an unfiltered index read does."""
        access = stream.access if isinstance(stream, Scan) and not (stream.filters or stream.keyed) else None
        is_exact = isinstance(access, SeekAccess) or (
            isinstance(access, RangeAccess) and not (access.lists or access.alternatives)
        )
        self._demand = leading_scan(stream), Demand(limit, is_exact)
        return is_exact

    def checked_count(self, value: str, clause: str) -> str:
        """Source of the validated value of a LIMIT or OFFSET."""
        return f"limit_count({value}, {self.module.constant(clause)})"

    def _take_demand(self, plan: Scan) -> Demand:
        (scan, demand), self._demand = self._demand, (None, Demand())
        return demand if scan is plan else Demand()

    def clauses(self, plan: Scan, frame: Frame) -> list[str]:
        """The clauses of a scan."""
        self.module.scanned[plan.rel] = plan.table
        access, demand = plan.access, self._take_demand(plan)
        filters: Sequence[Expr] = plan.filters
        if self.module.is_partitioned(plan.table):
            return self._partitioned(plan, frame, demand)
        if demand.is_changed and (found := self._filtered(plan, frame)):
            filters = ()
        elif isinstance(access, HashAccess):
            return self._by_hash(plan, access, self._one_pass(plan), frame)
        elif plan.keyed:
            return self._keyed(plan, frame, demand)
        elif isinstance(access, PointAccess):
            return self._by_key(plan, access, frame)
        elif isinstance(access, SearchAccess):
            return self._searched(plan, access, self._found(plan, frame, demand, items=False), frame)
        elif access is not None:
            found = self._found(plan, frame, demand, items=False)
        elif demand.count and frame.lines is self.module.root.lines and self._may_use_lists():
            found = f"{self.module.bind('scan_lazily', scan_lazily)}(txn, {self.module.store(plan.table)})"
        else:
            found, filters = self._rows_and_filters(plan)
        loop = [f"for {self.streams.variable(plan.rel, plan.alias, frame)} in {found}"]
        return loop + self.streams.conditions(filters, frame)

    def _partitioned(self, plan: Scan, frame: Frame, demand: Demand) -> list[str]:
        if isinstance(access := plan.access, PointAccess):
            return self._by_key(plan, access, frame)
        assert isinstance(access, PartitionedAccess)
        place = Frame(self.module, self.module.root.lines) if isinstance(access.common, HashAccess) else frame
        rows = self.streams.iterable(PartitionScan(plan, self.streams.expressions(place), demand).rows(), access, place)
        if isinstance(access.common, HashAccess):
            return self._by_hash(plan, access.common, rows, frame)
        loop = [f"for {self.streams.variable(plan.rel, plan.alias, frame)} in {rows}"]
        return loop + self.streams.conditions(plan.filters, frame)

    def count(self, plan: Plan, frame: Frame) -> str | None:
        """Return the variable that has the number of rows of a stream, or None if no index can count them."""
        if not isinstance(plan, Scan) or plan.filters or self.module.reader != "txn":
            return None
        if isinstance(plan.access, PartitionedAccess) and plan.access.common is None:
            return frame.assign("count", PartitionScan(plan, self.streams.expressions(frame), Demand()).count())
        found = index_range(plan, self.module, self.streams.expressions(frame).value, "txn.by_table")
        if found is None:
            return None
        rows = self._found(plan, frame, Demand(any_order=True), items=False)
        where = f"{self.module.bind('index', found.index)}, {found.prefix}, {found.start}, {found.stop}"
        call = f"{self.module.bind('count_in_index', count_in_index)}(txn, {where})"
        count = frame.assign("count", f"None if {' or '.join(found.unusual)} else {call}" if found.unusual else call)
        length = f"sum(1 for _ in {rows})" if self.module.reads_disk else f"len(list({rows}))"
        frame.lines += [f"if {count} is None:", f"    {count} = {length}"]
        return count

    def _filtered(self, plan: Scan, frame: Frame) -> str:
        """The variable of an iterator over the rows that pass the filters, or "" if the loop must test them."""
        if not self._may_use_lists() or not _has_simple_filters(plan) or plan in self.module.pipelined:
            return ""
        by_key = self._filtered_by_key(plan, frame)
        if plan.access is not None and not by_key:
            return ""
        inner = Frame(self.module, frame.lines)
        row = self.streams.variable(plan.rel, plan.alias, inner)
        element, target = (f"{row} + (key,)", f"key, {row}") if plan.keyed else (row, row)
        loop = self.streams.joined([f"for {target} in rows", *self.streams.conditions(plan.filters, inner)])
        select = f"lambda rows: [{element} {loop}]"
        if plan.access is None:
            rows = f"{self.module.bind('filtered', filtered)}(txn, {self.module.store(plan.table)}, {select}, {plan.keyed})"
        else:
            rows = f"({select})({self._found(plan, frame, Demand(), items=False)})"
        return frame.assign(f"rows_{plan.alias}", f"{by_key} or {rows}" if by_key else rows)

    def _filtered_by_key(self, plan: Scan, frame: Frame) -> str:
        """The call that tests filters on the primary index, or "" if they need more than its one integer column."""
        table, access = self.module.database.table(plan.table).definition, plan.access
        read = tuple({part.index for part in walk(plan.filters) if isinstance(part, Column)})
        if len(read) != 1 or read != table.key_positions or not table.columns[read[0]].type.is_integer:
            return ""
        bounds, unusual = "None, None", []
        if access is not None:
            found = index_range(plan, self.module, self.streams.expressions(frame).value, "txn.by_table")
            if found is None or not found.index.is_primary or found.is_wider:
                return ""
            bounds, unusual = f"{found.start}, {found.stop}", found.unusual
        inner = Frame(self.module, frame.lines, {plan.rel: "key"}, {(plan.rel, read[0]): "key"})
        loop = self.streams.joined(["for key in keys", *self.streams.conditions(plan.filters, inner)])
        select = f"lambda keys: [key {loop}]"
        call = f"{self.module.bind('filtered_by_key', filtered_by_key)}(txn, {self.module.store(plan.table)}, {select}, {bounds})"
        return f"not ({' or '.join(unusual)}) and {call}" if unusual else call

    def _rows_and_filters(self, plan: Scan) -> tuple[str, Sequence[Expr]]:
        """The rows of a whole table, and the filters still to be tried on each.

        Where some filters depend on a relation outside, which has the scan done again for each of its rows, the others are tried once.
        """
        rows = self._one_pass(plan)
        outer = [f for f in plan.filters if used_rels(f) - {plan.rel}]
        local = tuple(f for f in plan.filters if f not in outer)
        if not outer or not local or needs_guard(local) or self.module.follows_settings(local):
            return rows, plan.filters
        key = ("filtered", plan.rel, local)
        if key not in self.module.hoisted:
            inner = Frame(self.module, self.module.root.lines, {})
            name = self.streams.variable(plan.rel, plan.alias, inner)
            clauses = [f"for {name} in {rows}", *self.streams.conditions(local, inner)]
            rows = self.streams.stored(plan, f"{name} {self.streams.joined(clauses)}")
            made = self.module.root.assign(f"some_{plan.alias}", rows)
            self.module.hoisted[key] = self.streams.unlisted(made)
        return self.module.hoisted[key], outer

    def _may_use_lists(self) -> bool:
        """Whether scans may use the functions of `runtime.scans`, which suit a transaction's tables in memory."""
        return self.module.reader == "txn" and not self.module.reads_disk

    def may_use_batches(self, table: str) -> bool:
        """Whether scans of a table get the code that reads it in batches."""
        return self.module.reader == "txn" and is_large(self.module.database.table(table))

    def _one_pass(self, plan: Scan) -> str:
        """Source of the iterable of a loop over a whole table. It is a bare variable only if it is a list."""
        if (module := self.module).reads_disk:
            columns = scanned_columns(plan, self.streams.expressions(module.root))
            call = f"{module.reader}.scan_in_batches({module.store(plan.table)}, {columns}, {plan.keyed})"
            return f"iter({module.root.assign(f'rows_{plan.alias}', call)})"
        if plan.keyed:
            keyed = f"[row + (key,) for key, row in {module.reader}.items({module.store(plan.table)})]"
            return module.hoist(("keyed rows", plan.table), f"rows_{plan.table}", lambda: keyed)
        if not self.may_use_batches(plan.table):
            return self.all_rows(plan.table)
        rows = self.module.root.assign(f"rows_{plan.alias}", f"txn.scan_in_batches({self.module.store(plan.table)})")
        return f"iter({rows})"

    def all_rows(self, table: str) -> str:
        """The variable of a table's rows, a list that may be shared, made before the loops."""
        module = self.module
        return module.hoist(("rows", table), f"rows_{table}", lambda: f"{module.reader}.scan({module.store(table)})")

    def _searched(self, plan: Scan, access: SearchAccess, rows: str, frame: Frame) -> list[str]:
        """The clauses over the result of a search. An exact result needs only the filters that the search ignores."""
        found, is_exact = self.module.name("found"), self.module.name("is_exact")
        loops = [
            f"for {found} in ({rows},)",
            f"for {is_exact} in (type({found}) in {self.module.bind('exact', _EXACT_RESULTS)},)",
            f"for {self.streams.variable(plan.rel, plan.alias, frame)} in {found}",
        ]
        true = self.streams.expressions(frame).true
        return loops + [
            f"if {is_exact} or ({true(one)})" if one in access.implied else f"if {true(one)}" for one in plan.filters
        ]

    def _by_key(self, plan: Scan, access: PointAccess, frame: Frame) -> list[str]:
        compiler = self.streams.expressions(frame)
        key = self.streams.iterable(key_of(access.key, compiler), access.key, frame)
        name = self.streams.variable(plan.rel, plan.alias, frame)
        if (module := self.module).is_partitioned(plan.table):
            row = f"{getter(module, plan)}({module.reader}, {key})"
        else:
            row = f"{module.reader}.get({module.store(plan.table)}, {key})"
        loop = [f"for {name} in ({row},)", f"if {name} is not None"]
        return loop + self.streams.conditions(plan.filters, frame)

    def _keyed(self, plan: Scan, frame: Frame, demand: Demand) -> list[str]:
        """Rows with their hidden keys behind them."""
        if plan.access is None and demand.count and self._may_use_lists() and frame is self.module.root:
            select = "lambda items: [row + (key,) for key, row in items]"
            rows = f"{self.module.bind('filtered', filtered)}(txn, {self.module.store(plan.table)}, {select}, True)"
        elif plan.access is None:
            rows = self._one_pass(plan)
        elif (
            demand.count or self.module.reads_disk or (isinstance(plan.access, RangeAccess) and plan.access.is_ordered)
        ):
            rows = f"(row + (key,) for key, row in {self._found(plan, frame, Demand(), items=True)})"
        else:
            rows = f"[row + (key,) for key, row in {self._found(plan, frame, Demand(), items=True)}]"
            if not used_rels(plan.access):
                rows = frame.assign(f"rows_{plan.alias}", rows)
        loop = [f"for {self.streams.variable(plan.rel, plan.alias, frame)} in {rows}"]
        return loop + self.streams.conditions(plan.filters, frame)

    def _found(self, plan: Scan, frame: Frame, demand: Demand, *, items: bool) -> str:
        """The iterable of the rows that an index finds, or of their items."""
        columns = self.module.used_columns.get(plan.rel)
        reads = IndexReads(self.module, self.streams.expressions(frame), plan.table, demand, items, columns)
        rows = self.streams.iterable(reads.source(plan.access), plan.access, frame)
        return f"yielding({rows})" if self.module.reads_disk and not isinstance(plan.access, SearchAccess) else rows

    # hash tables

    def _by_hash(self, plan: Scan, access: HashAccess, rows: str, frame: Frame) -> list[str]:
        inner = Frame(self.module, [], {})
        name = self.streams.variable(plan.rel, plan.alias, inner)
        local = [f for f in plan.filters if used_rels(f) <= {plan.rel} and not needs_guard(f)]
        local = [f for f in local if not self.module.follows_settings(f)]
        if plan.is_barrier:
            local = list(takewhile(local.__contains__, plan.filters))
        outer = [f for f in plan.filters if f not in local]
        table = self.module.name(f"hash_{plan.alias}")
        loop = [f"for {name} in {rows}", *self.streams.conditions(local, inner)]
        key = ", ".join(f"{name}[{i}]" for i in access.columns)
        if self.module.spills:
            pairs = f"((({key}), {name}) {self.streams.joined(loop)})"
            made = self.streams.rows.spilling.call(hash_table, pairs, len(access.columns), False)
            self.module.root.add(f"{table} = {made}")
        else:
            self.streams.fill(table, loop, key if len(access.columns) == 1 else f"({key})", name, self.module.root)
        compiler = self.streams.expressions(frame)
        wanted = self.streams.iterable(key_of(access.key, compiler), access.key, frame)
        frame.env[plan.rel] = name
        tests = [f"if {name}[{i}] is not None" for i, k in zip(access.columns, access.key, strict=True) if k.nullable]
        return [
            f"for {name} in {table}.get({wanted}, EMPTY)",
            *tests,
            *self.streams.conditions(outer, frame),
        ]


def _has_simple_filters(plan: Scan) -> bool:
    """Whether the filters depend only on the stored row and may be evaluated twice."""
    if plan.keyed and any(isinstance(part, Column) and part.index == plan.width - 1 for part in walk(plan.filters)):
        return False
    has_subquery = any(isinstance(part, Plan) for part in walk(plan.filters))
    return not has_subquery and used_rels(plan.filters) == {plan.rel} and gives_the_same(plan.filters)
