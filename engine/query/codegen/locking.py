"""Generates the locking clauses of queries, and the traces that `runtime.row_locks` needs for a recheck."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from exdbsql.engine.partitions.tree import tree_of
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.recheck import recheck
from exdbsql.engine.query.ir.expressions import Call, Expr, null
from exdbsql.engine.query.ir.plan import (
    CteScan,
    Cut,
    Derived,
    Limit,
    Plan,
    Project,
    Recursive,
    RowLock,
    Scan,
    Sort,
    With,
    output_columns,
    provided_rels,
    rewrite,
    walk,
)
from exdbsql.engine.query.ir.volatility import called_routines, gives_the_same, is_volatile, may_move
from exdbsql.engine.query.runtime.row_locks import LockedTable, QueryLocks, SkippingLocks, best_first, recomputed

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.rows import RowsCompiler

_WITHOUT_EFFECTS: Final = frozenset(
    {"clock_timestamp", "current_database", "current_user", "pg_backend_pid", "session_user"}
)
"""Functions of the clock or the session that may be called for a row before its turn."""


class LockCompiler:
    """Compiles the locking clauses of one module."""

    def __init__(self, module: Module, rows: RowsCompiler) -> None:
        self.module = module
        self.rows = rows
        self._traced: dict[int, dict[int, Plan]] = {}
        """For the nodes between a lock and its tables, by identity: their inputs that can change, by relation."""

    def is_traced(self, plan: Plan) -> bool:
        """Whether the rows of a node end with a trace."""
        return id(plan) in self._traced

    def locked_rows(self, plan: Limit, offset: str, stop: str, frame: Frame) -> str:
        """Source of the rows of a Limit with locks: an iterator if it is pipelined, or else a sequence."""
        module = self.module
        tables = [self._table(plan, one) for one in plan.locks]
        stop = frame.assign("stop", stop)
        kind = SkippingLocks if plan.locks[0].skips and _may_read_ahead(plan.child) else QueryLocks
        locks = f"{module.bind(kind.__name__, kind)}(txn, {module.reader}, {module.bind('locked', tables)})"
        if kind is SkippingLocks:
            locks = frame.assign("locks", locks)
        source = self._candidates(plan, tables, stop, f"{locks}.spare" if kind is SkippingLocks else "0", frame)
        if plan is module.pipelined.fetched:
            wanted = f"min(txn.statement_start.demand + ({offset} or 0), {stop} or {2**62}) - count"
        else:
            wanted = "1" if plan in module.pipelined else f"{stop} and {stop} - count"
        rows = f"islice({locks}.rows({source}, {len(output_columns(plan))}, lambda count: {wanted}), {offset}, {stop})"
        if plan in module.pipelined:
            return rows
        return self.rows.spilling.buffered(rows) if self.rows.spilling.applies(plan) else f"list({rows})"

    def _table(self, plan: Limit, lock: RowLock) -> LockedTable:
        catalog = self.module.database
        leaves = tree_of(catalog, lock.table).leaves if self.module.is_partitioned(lock.table) else ()
        return LockedTable(lock, catalog.table(lock.table), self._path(plan, lock.rel), leaves)

    def _candidates(self, plan: Limit, tables: list[LockedTable], stop: str, spare: str, frame: Frame) -> str:
        """Source of the rows to lock. More than `stop` are read if some are skipped or fail their recheck."""
        module, child = self.module, plan.child
        if isinstance(child, Project):
            if plan.limit is not None:
                self.rows.streams.scans.expect_first(child.child, stop)
            return self.rows.generator(child, frame)
        is_flat = all(len(table.path) == 1 for table in tables)
        if not (isinstance(child, Sort) and plan.limit is not None and is_flat and gives_the_same(child)):
            return self.rows.iterators.iterator(child, frame)
        name, count, body = module.name("first"), module.name("count"), frame.child(list(frame.env))
        frame.define(name, [count], body, self.rows.top_rows(child, count, body))
        spare = "0" if child.presorted else spare  # That sort computes only the rows that it selects.
        return f"{module.bind('best_first', best_first)}({name}, {stop}, {module.bind('locked', tables)}[0], {spare})"

    def _path(self, limit: Limit, rel: int) -> tuple[int, ...]:
        """Trace the nodes between a lock and the scan of a relation, and return `LockedTable.path`."""
        plan, path = limit.child, []
        while not isinstance(plan, Scan):
            inputs = self._traced.setdefault(id(plan), {})
            if isinstance(plan, Project):
                rels = sorted(provided_rels(plan.child))
                source = next(one for one in _relations(plan.child) if one.rel in rels and _reads(one, rel))
                inputs[source.rel] = source
                path.append(rels.index(source.rel))
                plan = source.plan if isinstance(source, Derived) else source
            else:
                assert isinstance(plan, (With, Sort, Cut, Limit))
                plan = plan.body if isinstance(plan, With) else plan.child
        return tuple(path)

    def traced_row(self, plan: Project, frame: Frame) -> str:
        """Source of an output row with its trace. The projection's input is already compiled."""
        module, streams = self.module, self.rows.streams
        name, inputs, body = module.name("recheck"), streams.pattern(plan.child, frame), frame.child(list(frame.env))
        for rel, source in self._traced[id(plan)].items():
            row = frame.env[rel]
            if isinstance(source, Scan):
                body.add(f"{row} = newer.get({rel}, {row})")
            else:
                body.add(f"{row} = {module.bind('recomputed', recomputed)}({row}, newer)")
                body.lines += [f"if {row} is None:", "    return None"]
        test = recheck(streams, plan.child, body, {rel: f"{rel} in newer" for rel in self._traced[id(plan)]})
        outputs = "".join(f"{streams.expressions(frame).value(expr)}, " for expr in plan.exprs)
        traced = f"({outputs}({inputs}, {name}),)"
        frame.define(name, ["newer", inputs], body, f"{traced} if {test} else None")
        return traced


def _may_read_ahead(plan: Plan) -> bool:
    """Whether rows can be computed before their turn. An error in a common table would end it for its other readers."""
    has_common_table = any(isinstance(node, (CteScan, Recursive)) for node in walk(plan))
    rest = rewrite(plan, _without_harmless_call)
    return may_move(rest) and not (has_common_table or is_volatile(rest) or any(called_routines(rest)))


def _without_harmless_call(expr: Expr) -> Expr | None:
    if isinstance(expr, Call) and expr.name in _WITHOUT_EFFECTS:
        return null() if expr.routine is None and not expr.template.startswith("own_") else None
    return None


def _relations(plan: Plan) -> list[Scan | Derived]:
    return [node for node in walk(plan) if isinstance(node, (Scan, Derived))]


def _reads(plan: Plan, rel: int) -> bool:
    return any(one.rel == rel for one in _relations(plan))
