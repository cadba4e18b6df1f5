"""Generates the short form of a statement that inserts a few rows, or changes a few through an index.

The function binds the parameters, computes the rows, proves their constraints and only then writes them. It returns
what the general form returns. If a proof fails or an index range is long, it returns None with no effect on rows. It
cannot be cancelled, so only brief expressions are accepted.

It has only the steps that the session and the database need:

    bind -> compute -> prove -> [count memory] -> [LOCKS] -> [LOGS] -> buffer, or COMMITS

With COMMITS, the function is ``short(plan, parameters, session_values)``. It reads the newest rows under the commit
lock and publishes the change, so it needs no snapshot. Otherwise its last argument is the transaction.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.overlay import Overlay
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
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import Aggregate, Plan, PointAccess, Project, Scan, SeekAccess, Values, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Delete, Insert, OnConflict, Update
from exdbsql.engine.txn.row_proof import RowProof
from exdbsql.engine.txn.state import EngineState
from exdbsql.schema.base.lock_modes import REPLACED
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.table import REPLICATED

WriteFastPath = Callable[[Binding, Any, Any], Any]

COMMITS: Final = 1
"""A step: commit the change to an in-memory database without a cluster."""
LOCKS: Final = 2
"""A step: take waiting row locks."""
LOGS: Final = 4
"""A step: add the statement to the log of a READ COMMITTED transaction."""

_MOST_ROWS: Final = 16


def compile_write(
    bound: BoundStatement, signature: Signature, catalog: Catalog, database: Catalog, steps: int
) -> WriteFastPath | None:
    """Generate the short form, if the statement has one. `catalog` has the current definitions of `database`."""
    change = bound.change
    if bound.tables or not isinstance(change, (Insert, Update, Delete)) or not isinstance(database, EngineState):
        return None
    if bound.has_triggers or (change.returning is not None and change.returning.marks_updates):
        return None
    table = change.row.table
    if table.kind is not REPLICATED or not all(key.is_valid for key in table.foreign_keys):
        return None
    if steps & LOCKS and catalog.table(table.name).deferrable_keys:
        return None
    try:
        function = _Compiler(Module(catalog), change, signature, database, steps).function()
    except (NotShort, RecursionError, OperationalError):  # or the statement is nested too deeply
        return None
    return with_shortest_reals(function, [column.type for column in bound.columns])


def _run_drawing(short: WriteFastPath, locks: bool, plan: Binding, parameters: Any, txn: Any) -> Any:
    locker = txn.given_values.locker
    if locker.ordered is None:
        return short(plan, parameters, txn)
    return locker.run_drawing(short, locks, plan, parameters, txn)


class _Compiler(ChangeCompiler):
    """Compiles one function. It shares the computation of rows, NOT NULL and CHECK with the general form."""

    def __init__(
        self,
        module: Module,
        change: Insert | Update | Delete,
        signature: Signature,
        database: EngineState,
        steps: int,
    ) -> None:
        super().__init__(module, RowsCompiler(module))
        self.change = change
        self.steps = steps
        self.in_transaction = not steps & COMMITS
        self.is_limited = database.memory_limit is not None
        self.in_context = self.has_reads = self.has_uuid = False
        self.rows.streams.scans = BriefScanCompiler(module, self.rows.streams)
        self.store = module.database.table(change.row.table.name)
        self.table = module.store(self.store.name)
        self.database = module.bind("database", database)
        self.brief = BriefExpressions(module, in_utc=signature.style.zone is None)
        self.signature = signature
        self.is_standalone = database.sequence_log is None
        self.proof = RowProof(
            self.store, database.links, module.bind, "return None", self.in_transaction, bool(steps & LOCKS)
        )
        self.cascaded: dict[TableStore, str] = {}
        self.before_unchanged: list[str] = []
        self.unchanged = "return []" if change.returning else "return 0"

    def function(self) -> WriteFastPath:
        change, module = self.change, self.module
        self._require_brief(change.row.checks, change.row.generated, change.returning and change.returning.exprs)
        lines = self._insertion(change) if isinstance(change, Insert) else self._change_by_key(change)
        if lines:
            writes, count, buffering = "{key: row}", "1", self._buffering()
            result = self._row_result(change, "old" if isinstance(change, Delete) else "row")
        elif self.store.exclusions and not isinstance(change, Delete):
            raise NotShort  # the rows would have to be compared with each other
        else:
            lines = self._insertions(change) if isinstance(change, Insert) else self._changes(change)
            lines = ["writes = {}", *lines, "if not writes:", f"    {self.unchanged}"]
            writes = "dict.fromkeys(writes)" if isinstance(change, Delete) else "writes"
            count, buffering = "len(writes)", [f"txn.end_with_rows({self.table}, {writes})"]
            result = self._result(change.row, change.returning, "writes.values()")
        if self.has_uuid and (self.steps == LOGS or (self._draws_in_cluster and self.proof.locks)):
            raise NotShort  # only the general form repeats these values in a replay, or after a trial run
        if change.returning:  # it may fail, so it precedes the write
            lines.append(f"result = {result}")
        for child, deleted in self.cascaded.items():
            buffering += [f"if {deleted}:", f"    txn.end_with_rows({module.bind('child', child)}, {deleted})"]
            lines += (
                nested_loops([f"for child in {deleted}"], self.proof.need(child, "child", REPLACED))
                if self.proof.locks
                else []
            )
        lines = ["needs = []"] * self.proof.locks + module.root.lines + lines
        if self.has_reads:
            lines = with_reads(lines, module, self.proof.give_up, in_transaction=self.in_transaction)
        if self.brief.drawn:
            lines = ["session = txn.given_values"] * self.in_transaction + ["drawn = ()"] * self.has_reads + lines
        outcome = "result" if change.returning else count
        lines += self._counting(count == "1") + self._locking() + self._logging(outcome)
        lines = ["own = txn.by_table", *lines, *buffering] if self.in_transaction else self._committing(lines, writes)
        body = [*self._clocks(), *lines, f"return {outcome}"]
        last = "txn" if self.in_transaction else "session"
        function = self.signature.define(module, self.steps, last, body, in_context=self.in_context or module.numeric)
        return partial(_run_drawing, function, self.proof.locks) if self._draws_in_cluster else function

    @property
    def _draws_in_cluster(self) -> bool:
        """Whether a client's statement may ask the leader for sequence values. A routine's caller arranges that."""
        return bool(self.brief.drawn) and not (self.is_standalone or self.signature.is_nested)

    def _counting(self, is_one: bool) -> list[str]:
        """Lines that give up near the memory limit, where the general form counts exactly."""
        if not self.is_limited or isinstance(self.change, Delete):
            return []
        size = f"{self.table}.size_of(row)" if is_one else f"sum(map({self.table}.size_of, writes.values()))"
        lines = [f"size = {'txn.bytes_bound = txn.bytes_bound + ' * self.in_transaction}{size}"]
        return lines + self.proof.unless(f"{self.database}.memory_used + size > {self.database}.memory_ceiling")

    def _locking(self) -> list[str]:
        """Lines that take the locks in ``needs``. They give up if the rows have changed, or if a commit had to wait."""
        if not self.proof.locks:
            return []
        if not self.in_transaction:
            return self.proof.unless("not session.locker.take(needs)")
        incoming = self.proof.links.incoming.get(self.store, ()) if isinstance(self.change, Delete) else ()
        children = "".join(f"{self.module.bind('child', reference.child)}, " for reference in incoming)
        refused = f"not txn.given_values.locker.lock(txn, needs, ({children}))"
        return self.proof.unless(refused if self._draws_in_cluster else f"needs and {refused}")  # a trial must end here

    def _logging(self, outcome: str) -> list[str]:
        """Lines that add an entry to the log; see :mod:`exdbsql.session.transactions.read_committed`."""
        if not self.steps & LOGS:
            return []
        values, drawn = "".join(f"{name}, " for name in self.signature.variables), self._drawn()
        kept = "result.copy()" if outcome == "result" else outcome
        entry = f"txn.log.append((plan, {'plan.literals + ' * bool(self.signature.literals)}({values}), {kept}, txn.deferral, ({drawn})))"
        return [entry] if self.proof.locks else [*self.proof.unless(f"{self.database}.head[0] != txn.snapshot"), entry]

    def _drawn(self) -> str:
        """Source of the pairs of a sequence id and a value that the statement has taken."""
        pairs = "".join(f"({sequence.id}, {variable}), " for variable, sequence, _ in self.brief.drawn)
        return "*drawn, " if pairs and self.has_reads else pairs

    def _require_brief(self, *parts: Any) -> None:
        if not (is_brief(parts, is_nested=self.signature.is_nested) and reads_few_rows(parts)):
            raise NotShort
        self.has_reads |= any(isinstance(part, Plan) for part in walk(parts))
        self.has_uuid |= any(isinstance(part, Call) and part.template == "uuid4()" for part in walk(parts))
        self.in_context |= reads_context(parts) or any(isinstance(part, Aggregate) for part in walk(parts))

    def _clocks(self) -> list[str]:
        now = f"{self.module.bind('now', datetime.now)}({self.module.bind('UTC', UTC)})"
        if not self.in_transaction:
            return [" = ".join([*sorted(self.module.clocks), now])] if self.module.clocks else []
        sources = {"transaction_start": "txn.now()", "statement_start": "txn.statement_timestamp()"}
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
        elif (index := self.store.indexes[scan.access.index]).unique and not index.is_functional:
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
        values = self.brief.rewritten(values, may_draw=True)
        self._require_brief(values)
        return values

    def _drawing(self) -> list[str]:
        """Lines that call nextval. If a later proof fails, the general form reuses the values."""
        lines = self.brief.drawing(self.database, in_cluster=not self.is_standalone)
        if self.brief.drawn:
            if self.has_reads:  # the lines may run any number of times
                lines += [f"drawn += (({sequence.id}, {variable}),)" for variable, sequence, _ in self.brief.drawn]
            method = "repeat" if self.is_standalone else "draw_again"
            self.proof = replace(self.proof, give_up=f"return session.{method}({self._drawn()})")
        return lines

    def _new_key(self) -> list[str]:
        if self.store.primary is None:
            return [*self.proof.unless_rebuilt(self.store), f"key = next({self.database}.row_ids.unused)"]
        return [*self._find(self._key_of(self.change.row)), *self.proof.unless("old is not None")]

    def _upsert(self, conflict: OnConflict) -> list[str]:
        store, names = self.store, tuple(key.name for key in conflict.arbiters)
        if any(not names or index.name in names for index in store.exclusions):
            raise NotShort  # the general form looks for excluding rows, and tells the commit that it has
        primary = store.definition.primary_key
        by_primary = primary is not None and (not names or primary.name in names)
        others = [index for index in store.unique_indexes if not names or index.name in names]
        if others and self.in_transaction:
            search = f"find_conflict(txn, {self.table}, {self.module.bind('arbiters', names)}, row)"
            lines = [*self.proof.unless_rebuilt(self.store), f"key, old = {search} or (None, None)"]
        else:
            lines = self._find(self._key_of(self.change.row)) if by_primary else ["old = None"]
            for index in others:
                lines += ["if old is None:", *indented(self.proof.if_comparable(index, self._seek(index)))]
        insert = [*([] if by_primary and not others else self._new_key()), *self.proof.of_insert()]
        if self.proof.locks:
            need = self.proof.need(store, "key", self._conflict_mode(self.change.row, conflict))
            self.before_unchanged = need + self._locking()
        update = [*self.before_unchanged, self.unchanged]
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
        return [f"if not ({passes}):", *indented([*self.before_unchanged, self.unchanged])] if tests else []

    def _deleted_from(self, child: TableStore) -> str:
        if child not in self.cascaded:
            self.cascaded[child] = self.frame.assign("cascaded", "{}")
        return self.cascaded[child]

    def _find(self, key: str) -> list[str]:
        return [f"key = {key}", *self.proof.read(self.store, "key", "old")]

    def _seek(self, index: Index) -> list[str]:
        """Lines that assign ``key`` and ``old`` for ``value`` in a unique index."""
        name = self.module.bind("index", index)
        if not self.in_transaction:
            return [f"(key,) = {self.table}.lookup({name}, (value,))[:1] or [None]", f"old = {self.table}.newest(key)"]
        return [
            *self.proof.unless_rebuilt(self.store),
            f"found = txn.seek_items({name}, value)",
            *self.proof.unless("len(found) > 1"),  # the constraint may be deferred
            "key, old = found[0] if found else (None, None)",
        ]

    # These methods add the write.

    def _buffering(self) -> list[str]:
        table = self.table
        return [
            "if txn.has_savepoints:",
            f"    txn._end_with_proven({table}, key, row)",
            f"elif {table} not in own:",
            f"    overlay = own[{table}] = {self.module.bind('Overlay', Overlay)}({table})",
            "    overlay.writes[key] = row",
            f"elif (overlay := own[{table}]).indexed:",
            "    overlay.put(key, row)",
            "else:",
            "    overlay.writes[key] = row",
        ]

    def _committing(self, lines: list[str], writes: str) -> list[str]:
        if any(store.costly_indexes for store in (self.store, *self.cascaded)):
            raise NotShort  # their keys must be computed outside the commit lock
        database, changes = self.database, f"[({self.table}, {writes})]"
        for child, deleted in self.cascaded.items():
            changes += f" + ([({self.module.bind('child', child)}, {deleted})] if {deleted} else [])"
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
