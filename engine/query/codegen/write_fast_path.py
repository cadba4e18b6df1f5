"""Generates one function for a statement that inserts a few rows, or changes a few through an index.

    write(plan, parameters, session_values)    commits the rows
    buffer(plan, parameters, transaction)      adds the rows to a transaction that `is_plain`

Both bind the parameters, compute the rows, prove their constraints and only then write them. They return what the
general form returns. If a proof fails or an index range is long, they return None with no effect.

`write` reads the newest rows under the commit lock, so it needs no snapshot, buffer or conflict check. Neither function
can be cancelled, so only brief expressions are accepted.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.query.codegen.brief_expressions import BriefExpressions, reads_context
from exdbsql.engine.query.codegen.brief_reads import BriefScanCompiler, reads_few_rows, with_reads
from exdbsql.engine.query.codegen.changes import ChangeCompiler, is_one_row
from exdbsql.engine.query.codegen.fast_path_eligibility import is_brief
from exdbsql.engine.query.codegen.inline_binding import Binding, Signature
from exdbsql.engine.query.codegen.module import MOST_LOOPS, Frame, Module, indented, nested_loops
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.codegen.short_scans import NotShort
from exdbsql.engine.query.functions.reals import with_shortest_reals
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Aggregate, Plan, PointAccess, Project, Scan, SeekAccess, Values, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Delete, Insert, OnConflict, Update
from exdbsql.engine.txn.overlay import Overlay
from exdbsql.engine.txn.row_proof import RowProof
from exdbsql.engine.txn.state import EngineState
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.table import REPLICATED

WriteFastPath = Callable[[Binding, Any, Any], Any]

_MOST_ROWS: Final = 16


def compile_write(
    bound: BoundStatement, signature: Signature, catalog: Catalog, database: Catalog, in_transaction: bool
) -> WriteFastPath | None:
    """Generate `buffer` or `write`, if the statement has them. `catalog` has the current definitions of `database`."""
    change = bound.change
    if bound.tables or not isinstance(change, (Insert, Update, Delete)) or not isinstance(database, EngineState):
        return None
    table = change.row.table
    if table.kind is not REPLICATED or not all(key.is_valid for key in table.foreign_keys):
        return None
    try:
        function = _Compiler(Module(catalog), change, signature, database, in_transaction).function()
    except (NotShort, RecursionError, OperationalError):  # or the statement is nested too deeply
        return None
    return with_shortest_reals(function, [column.type for column in bound.columns])


class _Compiler(ChangeCompiler):
    """Compiles one function. It shares the computation of rows, NOT NULL and CHECK with the general form."""

    def __init__(
        self,
        module: Module,
        change: Insert | Update | Delete,
        signature: Signature,
        database: EngineState,
        in_transaction: bool,
    ) -> None:
        super().__init__(module, RowsCompiler(module))
        self.change = change
        self.in_transaction = in_transaction
        self.in_context = self.has_reads = False
        self.rows.streams.scans = BriefScanCompiler(module, self.rows.streams)
        self.store = module.database.table(change.row.table.name)
        self.table = module.store(self.store.name)
        self.database = module.bind("database", database)
        self.brief = BriefExpressions(module, in_utc=signature.style.zone is None)
        self.signature = signature
        self.may_draw = database.sequence_log is None  # otherwise nextval may wait for the cluster
        self.proof = RowProof(self.store, database.links, module.bind, "return None", in_transaction)
        self.cascaded: dict[str, str] = {}
        self.unchanged = "return []" if change.returning else "return 0"

    def function(self) -> WriteFastPath:
        change, module = self.change, self.module
        self._require_brief(change.row.checks, change.row.generated, change.returning and change.returning.exprs)
        lines = self._insertion(change) if isinstance(change, Insert) else self._change_by_key(change)
        if lines:
            writes, count, buffering = "{key: row}", "1", self._buffering()
            result = self._row_result(change, "old" if isinstance(change, Delete) else "row")
        else:
            lines = self._insertions(change) if isinstance(change, Insert) else self._changes(change)
            lines = ["writes = {}", *lines, "if not writes:", f"    {self.unchanged}"]
            writes = "dict.fromkeys(writes)" if isinstance(change, Delete) else "writes"
            count, buffering = "len(writes)", [f"txn.end_with_rows({self.table}, {writes})"]
            result = self._result(change.row, change.returning, "writes.values()")
        if change.returning:  # it may fail, so it precedes the write
            lines.append(f"result = {result}")
        for child, deleted in self.cascaded.items():
            buffering += [f"if {deleted}:", f"    txn.end_with_rows({child}, {deleted})"]
        lines = module.root.lines + lines
        if self.has_reads:
            lines = with_reads(lines, module, self.proof.give_up, in_transaction=self.in_transaction)
        if self.brief.drawn:
            lines = ["session = txn.given_values"] * self.in_transaction + ["drawn = ()"] * self.has_reads + lines
        lines = ["own = txn.by_table", *lines, *buffering] if self.in_transaction else self._committing(lines, writes)
        body = [*self._clocks(), *lines, f"return {'result' if change.returning else count}"]
        name, last = ("buffer", "txn") if self.in_transaction else ("write", "session")
        return self.signature.define(module, name, last, body, in_context=self.in_context or module.numeric)

    def _require_brief(self, *parts: Any) -> None:
        if not (is_brief(parts) and reads_few_rows(parts)):
            raise NotShort
        self.has_reads |= any(isinstance(part, Plan) for part in walk(parts))
        self.in_context |= reads_context(parts) or any(isinstance(part, Aggregate) for part in walk(parts))

    def _clocks(self) -> list[str]:
        now = f"{self.module.bind('now', datetime.now)}({self.module.bind('UTC', UTC)})"
        sources = {"transaction_start": "txn.now()" if self.in_transaction else now, "statement_start": now}
        return [f"{clock} = {source}" for clock, source in sources.items() if clock in self.module.clocks]

    # Several rows: the lines put checked rows into ``writes``. For a DELETE, these are the old rows.

    def _insertions(self, change: Insert) -> list[str]:
        source = change.source
        if change.conflict is not None:
            raise NotShort
        if isinstance(source, Project):
            values, clauses = self._inserted(source.exprs), self._stream(source.child)
            lines, body = [], [*self._drawing(), *self._new_row(change.row, values, self.frame)]
        elif isinstance(source, Values) and 1 < len(source.rows) <= _MOST_ROWS and not change.row.generated:
            rows = list(map(self._inserted, source.rows))
            clauses = [f"for row in ({', '.join(self.rows.tuple_of(values, self.frame) for values in rows)})"]
            nullable = [any(value.nullable for value in column) for column in zip(*rows, strict=True)]
            lines, body = self._drawing(), self.row_tests(change.row, nullable)
        else:
            raise NotShort
        body += [*self._new_key(), *self.proof.unless("key in writes"), *self.proof.of_insert()]
        return lines + nested_loops(clauses, [*body, *self._distinct(self.store.unique_indexes), "writes[key] = row"])

    def _changes(self, change: Update | Delete) -> list[str]:
        if not isinstance(change.source, Scan):
            raise NotShort
        clauses = self._stream(change.source)
        body = [f"old = {self.frame.env[change.target_rel]}", f"key = {self._key(change.key)}"]
        if isinstance(change, Delete):
            return nested_loops(clauses, [*body, *self.proof.of_delete("old", self._deleted_from), "writes[key] = old"])
        assigned = self._assigned(change.row, change.new_row, change.target_rel)
        changed = [one for one in self.store.unique_indexes if one.is_computed or assigned & set(one.positions)]
        body += self._replacement(change.new_row, change.target_rel, self.frame)
        return nested_loops(clauses, [*body, *self._distinct(changed), "writes[key] = row"])

    def _stream(self, source: Plan) -> list[str]:
        self._require_brief(source)
        clauses = self.rows.streams.stream(source, self.frame)
        if len(clauses) > MOST_LOOPS:
            raise NotShort
        return clauses

    def _distinct(self, indexes: Sequence[Index]) -> list[str]:
        """Lines that compare the unique values of ``row`` with those of the statement's earlier rows."""
        lines = []
        for index in indexes:
            claimed = self.frame.assign("claimed", "{}")
            lines += self.proof.if_comparable(index, self.proof.unless(f"{claimed}.setdefault(value, key) != key"))
        return lines

    # One row: the lines assign and check ``key`` and ``row``, which is None for a DELETE. The first two methods return
    # no lines for a statement that may change several rows.

    def _insertion(self, change: Insert) -> list[str]:
        if not (isinstance(change.source, Values) and is_one_row(change.source)):
            return []
        values, conflict = self._inserted(change.source.rows[0]), change.conflict
        self.has_reads |= any(
            isinstance(part, Plan) for part in walk(conflict and (conflict.new_row, conflict.condition))
        )
        lines = [*self._drawing(), *self._new_row(change.row, values, self.frame)]
        return lines + (self._new_key() + self.proof.of_insert() if conflict is None else self._upsert(conflict))

    def _change_by_key(self, change: Update | Delete) -> list[str]:
        scan = change.source
        if not isinstance(scan, Scan) or scan.keyed or not isinstance(scan.access, (PointAccess, SeekAccess)):
            return []
        self._require_brief(scan.access.key)
        if isinstance(scan.access, PointAccess):
            lines = self._find(self._key(scan.access.key))
        elif (index := self.store.indexes[scan.access.index]).unique:
            has_null = "value is None" if index.width == 1 else "None in value"
            lines = [f"value = {self._key(scan.access.key)}", *self.proof.unless(has_null), *self._seek(index)]
        else:
            return []
        self.module.scanned[scan.rel], self.frame.env[scan.rel] = scan.table, "old"
        lines += ["if old is None:", f"    {self.unchanged}", *self._filtering(scan.filters, self.frame)]
        lines.append(f"key = {self._key(change.key)}")  # an equal parameter may be of another type
        if isinstance(change, Update):
            return lines + self._replacement(change.new_row, scan.rel, self.frame)
        return [*lines, "row = None", *self.proof.of_delete("old", self._deleted_from)]

    def _inserted(self, values: tuple[Expr, ...]) -> tuple[Expr, ...]:
        values = self.brief.rewritten(values, may_draw=self.may_draw)
        self._require_brief(values)
        return values

    def _drawing(self) -> list[str]:
        """Lines that call nextval. If a later proof fails, the general form reuses the values."""
        lines = self.brief.drawing(self.database)
        if drawn := "".join(f"({sequence.id}, {variable}), " for variable, sequence, _ in self.brief.drawn):
            if self.has_reads:  # the lines may run any number of times
                lines.append(f"drawn += ({drawn})")
            self.proof = replace(self.proof, give_up=f"return session.repeat({'*drawn' if self.has_reads else drawn})")
        return lines

    def _new_key(self) -> list[str]:
        if self.store.primary is None:
            return [*self._unless_rebuilt(), f"key = next({self.database}.row_ids.unused)"]
        return [*self._find(self._key_of(self.change.row)), *self.proof.unless("old is not None")]

    def _upsert(self, conflict: OnConflict) -> list[str]:
        store, names = self.store, tuple(key.name for key in conflict.arbiters)
        primary = store.definition.primary_key
        by_primary = primary is not None and (not names or primary.name in names)
        others = [index for index in store.unique_indexes if not names or index.name in names]
        if others and self.in_transaction:
            search = f"find_conflict(txn, {self.table}, {self.module.bind('arbiters', names)}, row)"
            lines = [*self._unless_rebuilt(), f"key, old = {search} or (None, None)"]
        else:
            lines = self._find(self._key_of(self.change.row)) if by_primary else ["old = None"]
            for index in others:
                lines += ["if old is None:", *indented(self.proof.if_comparable(index, self._seek(index)))]
        insert = [*([] if by_primary and not others else self._new_key()), *self.proof.of_insert()]
        update = [self.unchanged]
        if conflict.new_row is not None:
            body = Frame(self.module, ["excluded = row"], {conflict.old_rel: "old", conflict.excluded_rel: "excluded"})
            update = self._filtering([] if conflict.condition is None else [conflict.condition], body)
            update += self._replacement(conflict.new_row, conflict.old_rel, body)
            update = body.lines + update
        return [*lines, "if old is None:", *indented(insert or ["pass"]), "else:", *indented(update)]

    def _replacement(self, values: Sequence[Expr], old_rel: int, frame: Frame) -> list[str]:
        row, values = self.change.row, self.brief.rewritten(tuple(values))
        self._require_brief(values)
        assigned = self._assigned(row, values, old_rel)
        if not assigned.isdisjoint(row.table.key_positions):
            raise NotShort
        return self._new_row(row, values, frame, assigned) + self.proof.of_update("old", assigned)

    def _filtering(self, tests: Sequence[Expr], frame: Frame) -> list[str]:
        self._require_brief(*tests)
        passes = " and ".join(f"({self.rows.streams.expressions(frame).true(test)})" for test in tests)
        return [f"if not ({passes}):", f"    {self.unchanged}"] if tests else []

    def _deleted_from(self, child: TableStore) -> str:
        table = self.module.bind("child", child)
        if table not in self.cascaded:
            self.cascaded[table] = self.frame.assign("cascaded", "{}")
        return self.cascaded[table]

    def _find(self, key: str) -> list[str]:
        return [f"key = {key}", *self.proof.read(self.store, "key", "old")]

    def _seek(self, index: Index) -> list[str]:
        """Lines that assign ``key`` and ``old`` for ``value`` in a unique index."""
        name = self.module.bind("index", index)
        if not self.in_transaction:
            return [f"key = {name}.buckets.get(value)", f"old = {self.table}.rows.get(key)"]
        return [
            *self._unless_rebuilt(),
            f"found = txn.seek_items({name}, value)",
            *self.proof.unless("len(found) > 1"),  # the constraint may be deferred
            "key, old = found[0] if found else (None, None)",
        ]

    def _unless_rebuilt(self) -> list[str]:
        return self.proof.unless(f"{self.table}.rebuilt_at > txn.snapshot") if self.in_transaction else []

    # These methods add the write.

    def _buffering(self) -> list[str]:
        table = self.table
        return [
            "if txn.has_savepoints:",
            f"    txn.end_with_row({table}, key, row)",
            f"elif {table} not in own:",
            f"    overlay = own[{table}] = {self.module.bind('Overlay', Overlay)}({table})",
            "    overlay.writes[key] = row",
            f"elif (overlay := own[{table}]).indexed:",
            "    overlay.put(key, row)",
            "else:",
            "    overlay.writes[key] = row",
        ]

    def _committing(self, lines: list[str], writes: str) -> list[str]:
        database, changes = self.database, f"[({self.table}, {writes})]"
        for child, deleted in self.cascaded.items():
            changes += f" + ([({child}, {deleted})] if {deleted} else [])"
        return [
            "try:",
            f"    with {database}.commit_lock:",
            f"        if {database}.dictionary is not plan.dictionary:",
            "            return None",
            *indented(lines, 2),
            f"        {database}.publish({changes}, {database}.head[1], ())",
            "finally:",
            f"    if {database}.prune_wanted:",
            f"        {database}.prune()",
        ]
