"""Generates code for a statement that may fire triggers.

The code computes the rows of each change, and gives them to a `TriggeredStatement`, which writes them.
"""

from __future__ import annotations

from exdbsql.engine.query.codegen.changes import ChangeCompiler, is_by_key, is_one_row, reads_tables
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.routine_calls import use_statement_reads
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.codegen.sequence_calls import uses_sequences
from exdbsql.engine.query.codegen.trigger_conditions import compile_triggers
from exdbsql.engine.query.ir.expressions import Call
from exdbsql.engine.query.ir.plan import Plan, Values, walk
from exdbsql.engine.query.ir.statements import (
    BoundStatement,
    Change,
    CheckedRow,
    Delete,
    Insert,
    Merge,
    OnConflict,
    Update,
    as_tuple,
    events_of,
)
from exdbsql.engine.query.ir.volatility import called_routines
from exdbsql.engine.txn.triggers.parts import open_statement
from exdbsql.engine.txn.triggers.relations import RelationTriggers
from exdbsql.engine.txn.triggers.statement import Target


class TriggeredChangeCompiler(ChangeCompiler):
    """Compiles one statement. Its changes run one after the other."""

    def __init__(self, module: Module, rows: RowsCompiler) -> None:
        super().__init__(module, rows)
        self.statement = module.name("statement")
        self._targets: dict[int, str] = {}

    def compile(self, bound: BoundStatement) -> str:
        """Add the statement's lines and return the source of its result."""
        self._bound, module, frame = bound, self.module, self.frame
        self._targets = {id(change): module.bind("target", self._target(change)) for change in bound.changes}
        for change in bound.changes:
            if isinstance(change, Insert) and _computes_singly(change, change.source):
                module.pipelined.stream(change.source)
        if _reads_after_writes(bound):
            use_statement_reads(module, bound)
        if module.reader != "txn":
            frame.add(f"{self.statement}.reads = {module.reader}")
        if bound.change is not None:
            frame.add(f"{self.statement}.begin({self._targets[id(bound.change)]})")
        result = self._parts(self._run)
        frame.add(f"{self.statement}.finish()")
        frame.lines[:] = [f"with {self._opening()} as {self.statement}:", *indented(frame.lines)]
        return result

    def _opening(self) -> str:
        changes, bind = self._bound.changes, self.module.bind
        reached = [one for change in changes if change.row.firing for one in change.row.firing.reached]
        relations = {one.table.name: compile_triggers(one, self.module.database) for one in reached}
        names = tuple(change.row.table.name for change in changes)
        arguments = f"txn, p, {bind('triggers', relations)}, {bind('names', names)}"
        return f"{bind('open_statement', open_statement)}({arguments})"

    def _target(self, change: Change) -> Target:
        table, firing, database = change.row.table, change.row.firing, self.module.database
        store = None if change.row.is_view else database.table(table.name)
        if firing is None:
            return Target(RelationTriggers(table), store, events_of(change))
        return Target(compile_triggers(firing.own, database), store, firing.events, firing.columns)

    def _run(self, change: Change) -> str:
        """Emit one change, and return the variable of its result."""
        target = self._targets[id(change)]
        if change is not self._bound.change:
            self.frame.add(f"{self.statement}.begin({target})")
        if isinstance(change, Merge):
            call = f"{self.statement}.merge({target}, {self._merge_actions(change)}, {self._accept(change.row)})"
            result = self.frame.assign("count", call)
        else:
            result = self._insert_rows(change, target) if isinstance(change, Insert) else self._found(change, target)
        self.frame.add(f"{self.statement}.end({target})")
        return result

    def _accept(self, row: CheckedRow) -> str:
        """Define the function that completes and tests a row. A trigger may have changed any column."""
        lines = [f"row = {self.completed(row)}"] if row.generated else []
        lines += self.row_tests(row, [True] * len(row.table.columns))
        if not lines:
            return "None"
        name = self.module.name("accept")
        self.frame.define(name, ["row"], Frame(self.module, lines), "row")
        return name

    def _insert_rows(self, change: Insert, target: str) -> str:
        is_lazy = _computes_singly(change, change.source)
        rows = self.frame.assign(
            "new_rows", (self._on_demand if is_lazy else self.rows.rows)(change.source, self.frame)
        )
        accept = self._accept(change.row)
        if change.conflict is None or change.row.is_view:
            call = f"{self.statement}.insert({target}, {'[row]' if is_lazy else rows}, {accept})"
            done = self.frame.assign("written", _written(change, f"{call}[0] for row in {rows}") if is_lazy else call)
        else:
            call = f"{self.statement}.upsert({target}, {rows}, {accept}, {self._conflict_functions(change.row, change.conflict)})"
            marks = change.returning is not None and change.returning.marks_updates
            row = "(*row, int(key))" if marks else "row"
            done = self.frame.assign("written", _written(change, f"{row} for row, key in {call}"))
        return self._returned(change, done, f"for row in {done}", {})

    def _on_demand(self, source: Plan, frame: Frame) -> str:
        """Source of an iterator that computes a row only after the previous one is written."""
        if isinstance(source, Values):
            return self.rows.iterators.each_value(source, frame)
        return self.rows.iterators.iterator(source, frame)

    def _conflict_functions(self, row: CheckedRow, conflict: OnConflict) -> str:
        """The last two arguments of `TriggeredStatement.upsert`."""
        arbiters = self.module.bind("arbiters", tuple(key.name for key in conflict.arbiters))
        store, mode = self.module.store(row.table.name), self._conflict_mode(row, conflict)
        find = f"lambda row, key: locked_conflict(txn, {store}, {arbiters}, row, key, {mode})"
        if conflict.new_row is None:
            return f"{find}, None"
        old, new, name = self.module.name("old"), self.module.name("excluded"), self.module.name("merged")
        body = Frame(self.module, [], {conflict.old_rel: old, conflict.excluded_rel: new})
        if conflict.condition is not None:
            body.add(f"if not ({self.rows.streams.expressions(body).true(conflict.condition)}):")
            body.add("    return None")
        self.frame.define(name, [old, new], body, self.rows.new_row(conflict.new_row, body))
        return f"{find}, {name}"

    def _found(self, change: Update | Delete, target: str) -> str:
        """UPDATE or DELETE. An item has the key, the new row, and the other rows that RETURNING uses."""
        frame, is_view = self.frame, change.row.is_view
        clauses = self.rows.streams.stream(change.source, frame)
        others = self._others(change.row, change.returning)
        key = self.rows.tuple_of(change.key, frame) if is_view else self._key(change.key)
        new = self.rows.new_row(change.new_row, frame) if isinstance(change, Update) else "None"
        found = f"({', '.join([key, new, *others.values()])}) {self.rows.streams.joined(clauses)}"
        is_lazy = isinstance(change, Update) and _computes_singly(change, change.new_row)
        items = frame.assign("items", f"({found})" if is_lazy else f"[{found}]")
        if change.may_repeat and not is_view:
            frame.add(f"{items} = first_items({items})" if is_lazy else f"{items} = list(first_items({items}))")
        item = ", ".join(["_", "_", *others.values()])
        if is_lazy:
            call = f"{self.statement}.update({target}, [item], {self._accept(change.row)})[0]"
            element = call if change.returning is None else f"({call}, item)"
            done = frame.assign("written", _written(change, f"{element} for item in {items}"))
            return self._returned(change, done, f"for row, ({item}) in {done}", others)
        if isinstance(change, Update):
            done = frame.assign("written", f"{self.statement}.update({target}, {items}, {self._accept(change.row)})")
        else:
            done = frame.assign("deleted", f"{self.statement}.delete({target}, {items})")
        loop = f"for row, ({item}) in zip({done}, {items})"
        return self._returned(change, done, loop, others)

    def _returned(self, change: Change, done: str, loop: str, others: dict[int, str]) -> str:
        if change.returning is None:
            return self.frame.assign("count", f"len({done}) - {done}.count(None)")
        frame = Frame(self.module, self.frame.lines, {change.row.row_rel: "row", **others})
        return frame.assign(
            "result", f"[{self.rows.tuple_of(change.returning.exprs, frame)} {loop} if row is not None]"
        )


def _written(change: Change, comprehension: str) -> str:
    """Source of the written rows. RETURNING reads each before the next one is written."""
    return f"[{comprehension}]" if change.returning is None else f"({comprehension})"


def clauses_take_turns(change: Change) -> bool:
    """Whether RETURNING or ON CONFLICT could notice that later rows are already computed or written."""
    if not isinstance(change, (Insert, Update)) or is_one_row(change.source) or is_by_key(change.source):
        return False
    values = change.conflict if isinstance(change, Insert) else change.new_row
    clauses = as_tuple((change.source, values, change.returning))
    if any(routine.volatility == "volatile" for routine in called_routines(clauses[1:])):
        return True
    return sum(map(uses_sequences, clauses)) > 1 or (change.row.firing is not None and uses_sequences(clauses[2]))


def _computes_singly(change: Insert | Update, values: object) -> bool:
    """Whether a new row may be computed only after the previous one is written.

    A volatile routine may read the earlier rows, and a row trigger may call ``currval`` or use the same sequence.
    """
    if clauses_take_turns(change) or any(routine.volatility == "volatile" for routine in called_routines(values)):
        return True
    triggers = () if change.row.firing is None else change.row.firing.own.triggers
    event = "INSERT" if isinstance(change, Insert) else "UPDATE"
    return any(one.for_each_row and one.timing != "AFTER" and event in one.events for one, _ in triggers) and any(
        isinstance(part, Call) and part.name == "nextval" for part in walk(values)
    )


def _reads_after_writes(bound: BoundStatement) -> bool:
    """Whether the statement or a trigger may write before the last table is read."""
    change = bound.change
    if change is None or len(bound.changes) > 1 or change.row.firing is None:
        return True
    if isinstance(change, (Insert, Update)) and _computes_singly(change, as_tuple(change)):
        return True
    later = change.returning, change.conflict if isinstance(change, Insert) else None
    firing = change.row.firing
    return reads_tables(later) or any(
        one.timing == "BEFORE" and not one.for_each_row and not set(one.events).isdisjoint(firing.events)
        for one, _ in firing.own.triggers
    )
