"""Generates the code of every INSERT, UPDATE, DELETE and MERGE.

    UPDATE, DELETE, MERGE:  find -> lock -> recheck -> compute -> BEFORE -> check -> write -> AFTER
    INSERT:                 compute -> BEFORE -> check -> write -> lock the keys -> AFTER

A step that is off emits nothing (:mod:`.change_steps`). The rows are written together after their loop, unless a later
row can depend on an earlier one. The steps from *write* on are calls into :mod:`exdbsql.engine.txn.writes`.

The steps from *compute* to *write* run for one batch of rows at a time. Between batches, what must wait for the end of
the statement can move to disk (:mod:`exdbsql.engine.query.runtime.changes`). A small change has one batch.
"""

from collections.abc import Sequence

from exdbsql.engine.query.codegen import change_steps as steps
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.row_checks import domain_checks, partition_check, row_checks, write_checks
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.codegen.sequence_calls import uses_sequences
from exdbsql.engine.query.codegen.target_rows import TargetRows
from exdbsql.engine.query.codegen.trigger_conditions import compile_triggers
from exdbsql.engine.query.codegen.yield_points import YIELD_LINE
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Plan, Values, holds_plan, output_columns
from exdbsql.engine.query.ir.setting_dependence import reads_settings
from exdbsql.engine.query.ir.statements import (
    BoundStatement,
    Change,
    Delete,
    Insert,
    Merge,
    OnConflict,
    Update,
    as_tuple,
    events_of,
)
from exdbsql.engine.query.ir.volatility import called_routines, differs_per_row, evaluated_parts, is_volatile
from exdbsql.engine.txn.large import pending_rows
from exdbsql.engine.txn.triggers.relations import NO_TRIGGERS
from exdbsql.engine.txn.writes.conflicts import arbiter_indexes
from exdbsql.engine.txn.writes.statement import Target
from exdbsql.schema.model.published import require_identity


class StatementState:
    """What the changes of one statement share while they are compiled.

    Attributes:
        is_observed: see :func:`.change_steps.is_observed`.
        has_state: whether the function has a `Statement` in its variable ``statement``.
    """

    def __init__(self, module: Module, rows: RowsCompiler, bound: BoundStatement) -> None:
        self.module, self.rows, self.bound = module, rows, bound
        changes = bound.changes
        self.is_observed = steps.is_observed(bound, module.database)
        self.has_state = self.is_observed or len(changes) > 1 or steps.queues_events(changes[0], module.database)
        if steps.only_inserts(bound) and steps.has_batches(bound, changes[0], is_observed=self.is_observed):
            self.has_state |= steps.references_itself(changes[0].row.table)

    def calls_volatile(self, parts: object) -> bool:
        """Whether parts of the statement call a volatile routine. Only those of an observed statement can."""
        return self.is_observed and steps.calls_volatile(parts)


class ChangeCompiler:
    """Compiles one change to a loop. Its variables ``key``, ``old`` and ``row`` describe the current row."""

    def __init__(self, statement: StatementState, change: Change) -> None:
        module, firing = statement.module, change.row.firing
        self.statement, self.change = statement, change
        self.module, self.rows, self.frame = module, statement.rows, module.root
        self.store = "None" if change.row.is_view else module.store(change.row.table.name)
        self.result = module.name("result")
        self.leaf, self.new_key = "None", f"{self.store}.key_of(row)" if change.row.table.primary_key else "key"
        self.target = firing and module.bind(
            "target", Target(compile_triggers(firing.own, module.database), firing.events, firing.columns)
        )
        self.triggers: dict[str, str] = {
            event: module.bind("no_triggers", NO_TRIGGERS[event]) for event in events_of(change)
        }
        self.checks = [] if statement.has_state else steps.final_checks(change, module.database)
        self.has_one_row = steps.has_one_row(change.source)
        self.has_batches = steps.has_batches(statement.bound, change, is_observed=statement.is_observed)
        depends_on_earlier = isinstance(change, Merge) or (isinstance(change, Insert) and change.conflict is not None)
        self.writes_singly = statement.is_observed or self.has_one_row or statement.bound.setting_changes == "expected"
        self.on_demand = not self.has_one_row and self._must_take_turns()
        self.is_buffered = not (self.writes_singly or self.on_demand) and steps.may_reorder(change, module.database)
        self.writes_singly |= depends_on_earlier
        if self.on_demand:
            module.pipelined.on_demand(change.source)
        if self.has_one_row and not statement.bound.tables:
            module.folds = holds_plan(as_tuple(change)[2:]) or holds_plan(getattr(change.source, "filters", ()))

    def _must_take_turns(self) -> bool:
        """Whether the source must not compute a row before the previous one has taken all its steps."""
        change, bound = self.change, self.statement.bound
        queries = tuple(part for _, part in bound.tables if isinstance(part, Plan))
        if bound.setting_changes == "expected":
            reader = evaluated_parts(bound) if isinstance(change, Insert) else change.source
            if reads_settings(reader) or differs_per_row(change.source):
                return True
        if isinstance(change, Insert):
            if self.statement.is_observed:
                return bound.is_batch or is_volatile((change.source, queries))
            return uses_sequences(as_tuple((change.conflict, change.returning)))
        conditions = tuple(when.condition for when in change.whens) if isinstance(change, Merge) else ()
        search = change.source, queries, conditions
        return self.statement.calls_volatile(search) and differs_per_row(search)

    def begin(self) -> None:
        """Emit the check of the replica identity, and the BEFORE STATEMENT triggers."""
        module, table = self.module, self.change.row.table
        if module.database.dictionary.publications and table.partition_key is None:
            for event in (one.lower() for one in self.triggers if one != "INSERT"):
                check = module.bind("require_identity", require_identity)
                self.frame.add(f"{check}(txn.dictionary, {module.constant(table.name)}, {module.constant(event)})")
        if self.target:
            self.frame.add(f"statement.begin({self.target})")
            for event in self.triggers:
                selected = f"statement.select({self.target}, {self.module.constant(event)})"
                self.triggers[event] = self.frame.assign(f"on_{event.lower()}", selected)

    def run(self) -> str:
        """Emit the other steps. Return the variable of the rows of RETURNING, or of the row count."""
        change = self.change
        if isinstance(change, Insert):
            lines = self._insert(change)
        else:
            volatile = self.statement.calls_volatile(as_tuple(change))
            found = TargetRows(self.rows.streams, change, on_demand=self.on_demand, is_volatile=volatile)
            lines = self._merge(change, found) if isinstance(change, Merge) else self._update_or_delete(change, found)
        self.frame.lines += [
            f"{self.result} = {'[]' if change.returning else 0}",
            *["changed = {}"] * bool(self.checks),
            *["held_insert, held_update, held_delete = [], ({}, {}), ({}, {})"] * self.is_buffered,
            *lines,
        ]
        if self.target:
            self.frame.add(f"statement.end({self.target})")
        return self.result

    def _flushing(self) -> list[str]:
        """Write the rows that `_storing` has buffered."""
        lines = []
        for event in ("DELETE", "UPDATE") if self.is_buffered else ():
            if event in self.triggers:
                held = f"held_{event.lower()}"
                writing = self._changing(event, f"{held}[0]", f"{held}[1]")
                lines += [f"if {held}[0]:", f"    {writing}", f"    {held} = {{}}, {{}}"]
        if self.is_buffered and "INSERT" in self.triggers:
            inserting = indented([*self._inserting("held_insert"), "held_insert = []"])
            lines += ["keys = ()", "if held_insert:", *inserting]
        return lines

    def _batches(self, head: str, body: list[str], *, has_seen: bool = False, writing: Sequence[str] = ()) -> list[str]:
        """Run `body` for each batch of the loop `head`. Then run `writing` for all ``writes``, and check the keys."""
        checks = [f"{check}(txn, {self.store}, changed)" for check in self.checks]
        before = ["seen = set()"] * has_seen
        body = body if self.is_buffered and isinstance(self.change, Insert) else body + self._flushing()
        if not self.has_batches:
            return [*before, *body, *writing, *checks]
        state, after = self.statement, list[str]()
        if steps.only_inserts(state.bound):  # The rows of a batch are still in memory.
            body += ["statement.check_keys()"] if state.has_state else checks + ["changed = {}"] * bool(checks)
            checks = []
        events = ["statement.spill()"] * state.has_state
        spilling = ["seen = bounded_keys(txn, seen)"] * has_seen + events
        if writing or checks:
            held = f"{'writes' if writing else '{}'}, changed"
            before.append("aside = None")
            spilling.append(f"aside = put_aside(txn, aside, {held})")
            after.append(f"rest = (({held}),)")
            for lines in filter(None, (writing and [*writing, *(f"if aside: {one}" for one in events)], checks)):
                after += ["for writes, changed in taken_back(aside, rest) if aside else rest:", *indented([*lines])]
        if self.change.returning and (self.module.spills or self.change is state.bound.change):
            before.append("returned = None")
            spilling.append(f"returned = spill_result(txn, returned, {self.result})")
            after.append(f"if returned: {self.result} = spill_result(txn, returned, {self.result})")
        test = "if type(found) is not list:" if writing else "if txn.has_spilled:"
        return [*before, head, *indented(body + [test, *indented(spilling)] * bool(spilling)), *after]

    def _target_batches(self, variable: str) -> str:
        is_short = f"type({variable}) is list and len({variable}) <= {pending_rows.ONE_BATCH}"
        return f"for {variable} in ({variable},) if {is_short} else target_batches(txn, {self.store}, {variable}):"

    def _loop(self, head: str, body: list[str]) -> list[str]:
        return [head, *indented(body if self.has_one_row else [YIELD_LINE, *body])] if body else []

    # The kinds of changes

    def _insert(self, change: Insert) -> list[str]:
        source, nullable = self._source(change), [one.nullable for one in output_columns(change.source)]
        body, has_seen = self._accepting("INSERT", nullable), False
        if change.conflict is not None and not change.row.is_view:
            has_seen = change.conflict.new_row is not None and not (self.has_one_row or self.statement.bound.is_batch)
            body = self._upsert(change.conflict, body, may_repeat=has_seen)
        elif self.writes_singly:
            body = self._loop("for row in rows:", body + self._writing_row("INSERT"))
        else:
            body = self._collecting(body + self._testing("view", "INSERT") + self._returning("INSERT"))
            body += [*self._counting("rows"), *self._inserting("rows")]
        reads = self.writes_singly or steps.reads_tables((change.source,)) or any(called_routines(change.source))
        head = f"for rows in source_batches(txn, {self.store}, rows, {reads}):"
        head = self._target_batches("rows") if self.on_demand or change.row.is_view else head
        return [f"rows = {source}", *self._batches(head, body, has_seen=has_seen)]

    def _source(self, change: Insert) -> str:
        source, frame = change.source, self.frame
        if isinstance(source, Values) and self.has_one_row:
            return f"({self.rows.new_row(source.rows[0], frame)},)"
        if self.on_demand:
            return self.rows.iterators.iterator(source, frame)
        if self.has_batches:
            rows = self.rows.on_demand(source, frame)
            return f"all_found(txn, None, iter({rows}))" if change.row.is_view else rows
        if change.row.is_view or self.statement.bound.is_batch:
            return self.rows.rows(source, frame)
        return f"{self.store}.sharing.many({self.rows.on_demand(source, frame)})"

    def _collecting(self, body: list[str]) -> list[str]:
        """A loop after which ``rows`` is the list of the complete rows."""
        if self.on_demand or self.change.row.generated or self.change.row.table.partition_key:
            return ["proposed, rows = rows, []", *self._loop("for row in proposed:", [*body, "rows.append(row)"])]
        return self._loop("for row in rows:", body)

    def _upsert(self, conflict: OnConflict, accepting: list[str], *, may_repeat: bool) -> list[str]:
        mode, inserting = (
            steps.conflict_mode(conflict, self.module.database.table(self.change.row.table.name)),
            self._writing_row("INSERT"),
        )
        updating = self._updating_conflict(conflict)
        if may_repeat:
            inserting += [] if self.is_buffered else ["seen.update(keys)"]
            updating = ["if key in seen:", "    conflicts_twice()", *updating, f"seen.add({self.new_key})"]
        body = [
            f"key, old = {self._searching('find_conflict', conflict, 'row')}",
            "if old is None:",
            *indented(inserting),
        ]
        body += ["else:", *indented(updating)] if updating else []
        lines = []
        if (
            self.on_demand
            or steps.has_before_triggers(self.change, "INSERT")
            or self.statement.calls_volatile((self.change.row.checks, as_tuple(self.change.row)))
        ):
            locking = self._searching("lock_proposed", conflict, f"(row,), {mode}")
            body = [*accepting, "if txn.takes_locks:", f"    (row,) = {locking}", *body]
        else:
            lines += self._collecting(accepting)
            lines += [
                "if txn.takes_locks:",
                "    rows = " + self._searching("lock_proposed", conflict, f"rows, {mode}"),
            ]
        if not self.is_buffered:
            return lines + self._loop("for row in rows:", body)
        store = self.module.database.table(self.change.row.table.name)
        indexes = self.module.bind("indexes", arbiter_indexes(store, tuple(key.name for key in conflict.arbiters)))
        body = self._loop(
            f"for row, (key, old) in zip(rows, {self._searching('find_conflicts', conflict, 'rows')}):", body[1:]
        )
        body += self._flushing() + ["seen.update(keys)"] * may_repeat
        return [*lines, f"for rows in independent_rows({indexes}, rows):", *indented(body)]

    def _searching(self, function: str, conflict: OnConflict, arguments: str) -> str:
        arbiters = self.module.bind("arbiters", tuple(key.name for key in conflict.arbiters))
        return f"{function}(txn, {self.store}, {arbiters}, {arguments})"

    def _updating_conflict(self, conflict: OnConflict) -> list[str]:
        if conflict.new_row is None:
            return []
        body = Frame(self.module, ["excluded = row"], {conflict.old_rel: "old", conflict.excluded_rel: "excluded"})
        if conflict.condition is not None:
            test = self.rows.streams.expressions(body).true(conflict.condition)
            body.lines += [f"if not ({test}):", "    continue"]
        body.lines += self._testing("conflict", "UPDATE")
        lines = self._computing("UPDATE", conflict.new_row, conflict.old_rel, body)
        return body.lines + lines + self._writing_row("UPDATE")

    def _update_or_delete(self, change: Update | Delete, found: TargetRows) -> list[str]:
        (event,), keeps_old = events_of(change), self.statement.has_state or bool(self.checks)
        head, body = self._target_batches("found"), [f"key = {found.key}"]
        if keeps_old or (change.returning and event == "DELETE"):
            body.append(f"old = {found.old}")
        values = change.new_row if isinstance(change, Update) else ()
        computing = self._computing(event, values, change.target_rel, self.frame)
        has_seen = change.may_repeat and not change.row.is_view
        if has_seen:  # As in PostgreSQL, SET is computed for every joined row.
            body += [computing.pop(0)] if values else []
            computing = ["if key in seen:", "    continue", *computing, "seen.add(key)"]
        body += computing
        if self.writes_singly:
            return self._batches(head, self._loop(found.loop, body + self._writing_row(event)), has_seen=has_seen)
        body += self._testing("view", event)
        body += [*self._returning(event), f"writes[key] = {_new(event)}", *["changed[key] = old"] * keeps_old]
        start = "writes = {}" if self.checks else "writes, changed = {}, {}"
        body = self._loop(found.loop, body)
        writing = [*self._counting("writes"), self._changing(event, "writes", "changed")]
        if self.module.reader == "txn" and steps.reads_tables((values, change.returning)):  # They must see no write.
            return [start, *self._batches(head, body, has_seen=has_seen, writing=writing)]
        return self._batches(head, [start, *body, *writing], has_seen=has_seen)

    def _merge(self, change: Merge, found: TargetRows) -> list[str]:
        body: list[str] = []
        for number, when in enumerate(change.whens):
            if (event := when.action.upper()) != "NOTHING":
                lines = self._computing(event, when.row, change.target_rel, self.frame) + self._writing_row(event)
                if when.has_target:
                    target = f"key, old = {found.key}, {found.old}"
                    lines = self._testing("merge", event) + lines
                    once = ["if key in seen:", "    merges_twice()", *lines, "seen.add(key)"]
                    lines = [target, *(lines if change.row.is_view else once)]
                body += [f"if action == {number}:", *indented(lines)]
        return self._batches(self._target_batches("found"), self._loop(found.loop, body or ["pass"]), has_seen=True)

    # The steps of a row

    def _computing(self, event: str, values: Sequence[Expr], old_rel: int, frame: Frame) -> list[str]:
        if event == "DELETE":
            return self._accepting(event, ())
        assigned = steps.assigned_columns(self.change.row, values, old_rel) if event == "UPDATE" else None
        row = self.rows.new_row(values, frame)
        return [f"row = {row}", *self._accepting(event, [value.nullable for value in values], assigned)]

    def _accepting(self, event: str, nullable: Sequence[bool], assigned: frozenset[int] | None = None) -> list[str]:
        """The BEFORE triggers, which may skip the row or change any of its columns, and then its checks."""
        lines, has_triggers = [], steps.has_before_triggers(self.change, event)
        if event != "DELETE" and (has_triggers or self.change.row.is_view):
            lines = domain_checks(self.rows.streams, self.change.row, nullable, assigned, event)
        if (call := self._before_row(event, has_triggers=has_triggers)) is not None:
            lines += [f"row = {call}"]
            if has_triggers and is_volatile(as_tuple(self.change)):  # A trigger may have left locks in the queue.
                lines += ["if txn.takes_locks:", "    txn.locker.before_volatile()"]
            lines += ["if row is None:", "    continue"]
        if event == "DELETE" or self.change.row.is_view:
            return lines
        if has_triggers:
            nullable, assigned = (), None
        return lines + self._row_checks(event, nullable, assigned)

    def _before_row(self, event: str, *, has_triggers: bool) -> str | None:
        if not (has_triggers or (self.statement.is_observed and event != "INSERT")):
            return None
        row = "None, None, row" if event == "INSERT" else f"key, old, {_new(event)}"
        return f"statement.before_row({self.triggers[event]}, {self.store}, {row})"

    def _row_checks(self, event: str, nullable: Sequence[bool], assigned: frozenset[int] | None) -> list[str]:
        checks = row_checks(self.rows.streams, self.change.row, nullable, assigned, event)
        bounds = partition_check(self.module, self.change.row.table)
        return checks + bounds if event == "INSERT" else bounds + checks

    def _testing(self, kind: str, event: str) -> list[str]:
        return write_checks(self.rows.streams, self.change.row, kind, event)

    def _writing_row(self, event: str) -> list[str]:
        """A routine in RETURNING must see the written row, and a subquery that reads the transaction must not."""
        is_observed, result = self.statement.is_observed, self._returning(event) or [f"{self.result} += 1"]
        result = self._testing("view", event) + result
        if self.change.row.is_view:
            return result
        lines = self._storing(event) + ["statement.check_keys()"] * (is_observed and [*self.triggers] == ["INSERT"])
        return lines + result if is_observed else result + lines

    def _storing(self, event: str) -> list[str]:
        if event == "INSERT":
            return ["held_insert.append(row)"] if self.is_buffered else self._inserting("(row,)")
        if self.statement.is_observed:
            return [f"statement.write_row({self.triggers[event]}, {self.store}, key, old, {_new(event)})"]
        lines = [self._changing(event, f"{{key: {_new(event)}}}", "{key: old}")]
        if self.is_buffered:  # A deletion must not free the key of an earlier new row.
            lines = ["if held_insert:", *indented(self._flushing())] * (event == "DELETE")
            lines.append(f"held_{event.lower()}[0][key], held_{event.lower()}[1][key] = {_new(event)}, old")
        if self.checks and steps.final_checks(self.change, self.module.database, only_updates=True):
            lines.append("changed.setdefault(key, old)")
        return lines

    def _inserting(self, rows: str) -> list[str]:
        if self.statement.has_state:
            return [f"keys = statement.insert({self.triggers['INSERT']}, {self.store}, {rows})"]
        lines = [f"keys = insert_rows(txn, {self.store}, {rows})"]
        return lines + ["changed |= keys" if self.writes_singly else "changed = keys"] * bool(self.checks)

    def _changing(self, event: str, writes: str, olds: str) -> str:
        if self.statement.has_state:
            return f"statement.change({self.triggers[event]}, {self.store}, {writes}, {olds})"
        return f"txn.write({self.store}, {writes})"

    def _returning(self, event: str) -> list[str]:
        if (returning := self.change.returning) is None:
            return []
        row, lines = "old" if event == "DELETE" else "row", []
        if returning.is_marked:
            row, lines = (
                "marked",
                [f"marked = (*{row}, {int(event == 'UPDATE')}, {self.module.constant(event)}, {self.leaf})"],
            )
        frame = Frame(self.module, self.frame.lines, {**self.frame.env, self.change.row.row_rel: row})
        return [*lines, f"{self.result}.append({self.rows.tuple_of(returning.exprs, frame)})"]

    def _counting(self, batch: str) -> list[str]:
        return [] if self.change.returning else [f"{self.result} += len({batch})"]


def _new(event: str) -> str:
    return "None" if event == "DELETE" else "row"
