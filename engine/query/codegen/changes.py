"""Generates code for INSERT, UPDATE and DELETE.

All rows are computed before the first is written, so a statement never sees its own changes. Each new row is checked
against NOT NULL and CHECK before it is written. The table's own code checks unique and foreign keys
(:mod:`exdbsql.engine.txn.table_code`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from exdbsql.engine.query.codegen.fast_path_eligibility import is_column, is_harmless
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.part_order import parts_in_order
from exdbsql.engine.query.codegen.routine_calls import use_statement_reads
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import (
    CteScan,
    Plan,
    PointAccess,
    Scan,
    Values,
    output_columns,
    provided_rels,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.statements import (
    BoundStatement,
    Change,
    CheckedRow,
    Delete,
    Insert,
    Merge,
    MergeWhen,
    OnConflict,
    Returning,
    Update,
    as_tuple,
)
from exdbsql.engine.txn.lock_needs import key_columns
from exdbsql.engine.txn.table_code import free_columns
from exdbsql.schema.base.lock_modes import FOR_UPDATE, NO_KEY_UPDATE, PROBE


def is_by_key(source: Plan) -> bool:
    """Whether a plan gives one row at most, by its key."""
    return isinstance(source, Scan) and isinstance(source.access, PointAccess)


def assigned_columns(new_row: Sequence[Expr], old_rel: int) -> frozenset[int]:
    """The positions at which a new row may differ from the row of relation `old_rel`."""
    return frozenset(at for at, value in enumerate(new_row) if not is_column(value, old_rel, at))


def is_one_row(source: Plan) -> bool:
    """Whether a plan is a VALUES list of one row."""
    return isinstance(source, Values) and len(source.rows) == 1


def reads_tables(clauses: object) -> bool:
    """Whether parts of a change read a table, directly or through a common table."""
    return any(isinstance(node, (Scan, CteScan)) for node in walk(as_tuple(clauses)))


class ChangeCompiler:
    """Compiles one statement that changes a table."""

    def __init__(self, module: Module, rows: RowsCompiler) -> None:
        self.module = module
        self.rows = rows
        self.frame = module.root
        self.writes: list[str] = []
        self.is_only_change = False
        self._bound = BoundStatement("")

    def compile(self, bound: BoundStatement) -> str:
        """Add the statement's lines and return the source of its result.

        All parts of the statement are evaluated before anything is written.
        """
        self._bound = bound
        self.is_only_change = len(bound.changes) == 1
        only = None if bound.tables else bound.change
        if only is not None and reads_tables(only.returning):
            only = None  # RETURNING must read the tables before the write.
        if isinstance(only, Insert) and is_one_row(only.source):
            return self._insert_row(only)
        if isinstance(only, (Update, Delete)) and is_by_key(only.source):
            return self._change_row(only)
        if any(isinstance(change, Insert) and reads_tables(change.conflict) for change in bound.changes):
            use_statement_reads(self.module, bound)  # ON CONFLICT runs between the writes.
        result = self._parts(self._change) if only is None else self._change(only)
        self.frame.lines += self.writes
        self.frame.add("txn.end_statement()")
        return result

    def _parts(self, emit: Callable[[Change], str]) -> str:
        """Compile the common tables and the main statement, and return the variable of the result."""
        result = ""
        for number, part in parts_in_order(self._bound):
            if number is None:
                code = self.rows.rows(part, self.frame) if isinstance(part, Plan) else emit(part)
                result = code if code.isidentifier() else self.frame.assign("result", code)
            elif isinstance(part, Plan):
                self.rows.define_common_table(number, part)
            else:
                first = len(self.writes)
                self.module.common_tables[number] = self.frame.assign(f"cte_{number}", emit(part))
                if result and isinstance(part, (Update, Delete)):
                    # Released programs may insert a key that an unread part frees. PostgreSQL raises 23505.
                    self.writes = self.writes[first:] + self.writes[:first]
        return result

    # A statement that changes at most one row cannot see its own changes, so it needs no intermediate lists.

    def _insert_row(self, change: Insert) -> str:
        assert isinstance(change.source, Values)
        values, table, conflict = change.source.rows[0], change.row.table, change.conflict
        store = self.module.store(table.name)
        self._fold_only_for_subqueries((values, *(conflict and conflict.new_row or ())))
        lines = self._new_row(change.row, values, self.frame)
        insert = [f"txn.insert({store}, row)", "txn.end_statement()"]
        if conflict is None:
            lines += insert
        else:
            old, excluded, key = self.module.name("old"), self.module.name("excluded"), self.module.name("key")
            arbiters = self.module.bind("arbiters", tuple(k.name for k in conflict.arbiters))
            if conflict.arbiters == (table.primary_key,):
                lines += [f"{key} = {self._key_of(change.row)}", f"{old} = {self._get(table.name, key)}"]
                insert = [f"note_arbiters(txn, {store}, {arbiters})", *self._write(change.row, key, "None", "row")]
            else:
                lines.append(f"{key}, {old} = find_conflict(txn, {store}, {arbiters}, row) or (None, None)")
            skip = f"return {'[]' if change.returning else 0}"
            body = Frame(self.module, [f"{excluded} = row"], {conflict.old_rel: old, conflict.excluded_rel: excluded})
            body.add(f"lock_conflicting(txn, {store}, {key}, {self._conflict_mode(change.row, conflict)})")
            if conflict.condition is not None:
                body.add(f"if not ({self.rows.streams.expressions(body).true(conflict.condition)}):")
                body.add(f"    {skip}")
            update = [skip]
            if conflict.new_row is not None:
                update = self._replace_row(change.row, key, conflict.old_rel, conflict.new_row, body)
            lines += [f"if {old} is None:", *indented(insert), "else:", *indented(body.lines + update)]
            if change.returning is not None and change.returning.marks_updates:
                lines.append(f"row = (*row, 0 if {old} is None else 1)")
        self.frame.lines += lines
        return self._row_result(change, "row")

    def _change_row(self, change: Update | Delete) -> str:
        scan = change.source
        assert isinstance(scan, Scan) and isinstance(scan.access, PointAccess)
        self._fold_only_for_subqueries((scan.filters, change.new_row if isinstance(change, Update) else ()))
        self.module.scanned[scan.rel] = scan.table
        found = self._get(scan.table, self._key(scan.access.key))
        old = self.rows.streams.variable(scan.rel, scan.alias, self.frame)
        compiler = self.rows.streams.expressions(self.frame)
        unmatched = " or ".join([f"{old} is None", *(f"not ({compiler.true(test)})" for test in scan.filters)])
        lines = [f"{old} = {found}", f"if {unmatched}:", f"    return {'[]' if change.returning else 0}"]
        if isinstance(change, Update):
            lines += self._replace_row(change.row, self._key(change.key), scan.rel, change.new_row, self.frame)
        else:
            lines += self._write(change.row, self._key(change.key), old, "None")
        self.frame.lines += lines
        return self._row_result(change, "row" if isinstance(change, Update) else old)

    def _fold_only_for_subqueries(self, expressions: object) -> None:
        self.module.folds = any(isinstance(part, Plan) for part in walk(expressions))

    def _new_row(
        self, row: CheckedRow, values: Sequence[Expr], frame: Frame, assigned: frozenset[int] | None = None
    ) -> list[str]:
        """Lines that compute and test the row called ``row``."""
        lines = [f"row = {self.rows.new_row(values, frame)}"]
        if row.generated:
            lines.append(f"row = {self.completed(row)}")
        return lines + self.row_tests(row, [value.nullable for value in values], assigned)

    def _replace_row(self, row: CheckedRow, key: str, old_rel: int, values: Sequence[Expr], frame: Frame) -> list[str]:
        assigned = self._assigned(row, values, old_rel)
        lines = self._new_row(row, values, frame, assigned)
        if assigned.isdisjoint(row.table.key_positions):
            return [*lines, *self._write(row, key, frame.env[old_rel], "row", assigned)]
        return [*lines, f"txn.update({self.module.store(row.table.name)}, {key}, row)", "txn.end_statement()"]

    def _key_of(self, row: CheckedRow) -> str:
        primary = self.module.database.table(row.table.name).primary
        assert primary is not None
        if primary.order.may_be_nan:
            return f"{self.module.bind('key_of', primary.value_of)}(row)"
        return ", ".join(f"row[{at}]" for at in primary.positions)

    def _get(self, table: str, key: str) -> str:
        return f"txn.get({self.module.store(table)}, {key})"

    def _write(
        self, row: CheckedRow, key: str, old: str, new: str, assigned: frozenset[int] | None = None
    ) -> list[str]:
        store = self.module.store(row.table.name)
        if self._is_free(row, assigned):
            return [f"txn.end_with_row({store}, {key}, {new})"]
        return [
            f"write = txn._database.code[{store}].write",
            f"write(txn, {store}, {key}, {old}, {new})",
            "txn.end_statement()",
        ]

    def _is_free(self, row: CheckedRow, assigned: frozenset[int] | None) -> bool:
        """Whether an update assigns no column of a unique or foreign key."""
        store = self.module.database.table(row.table.name)
        return bool(assigned and not row.table.is_temporary and assigned <= free_columns(store))

    def _row_result(self, change: Change, row: str) -> str:
        if change.returning is None:
            return "1"
        frame = Frame(self.module, self.frame.lines, {**self.frame.env, change.row.row_rel: row})
        return f"[{self.rows.tuple_of(change.returning.exprs, frame)}]"

    @staticmethod
    def _assigned(row: CheckedRow, values: Sequence[Expr], old_rel: int) -> frozenset[int]:
        return assigned_columns(values, old_rel).union(at for at, _ in row.generated)

    # Any number of rows

    def _change(self, change: Change) -> str:
        if isinstance(change, Insert):
            return self._insert(change)
        if isinstance(change, Update):
            return self._update(change)
        if isinstance(change, Merge):
            return self._merge(change)
        return self._delete(change)

    def _insert(self, change: Insert) -> str:
        store = self.module.store(change.row.table.name)
        rows = self.frame.assign("source", self.rows.on_demand(change.source, self.frame))
        nullable = [c.nullable for c in output_columns(change.source)]
        if change.row.generated:
            rows = self.frame.assign("complete_rows", f"({self.completed(change.row)} for row in {rows})")
        rows = self.frame.assign("new_rows", f"{store}.sharing.many({rows})")
        self._test_rows(change.row, rows, nullable)
        if change.conflict is not None:
            rows = self._write_with_conflicts(change, change.conflict, rows, store)
        else:
            self.writes.append(f"txn.insert_many({store}, {rows})")
        return self._result(change.row, change.returning, rows)

    def _update(self, change: Update) -> str:
        store = self.module.store(change.row.table.name)
        clauses = self.rows.streams.stream(change.source, self.frame)
        new_row = self.rows.new_row(change.new_row, self.frame)
        others = self._others(change.row, change.returning)
        if others:
            return self._update_with_others(change, store, clauses, new_row, others)
        key, joined = self._key(change.key), self.rows.streams.joined(clauses)
        if change.may_repeat:
            changes = f"dict(first_of_each([({key}, {new_row}) {joined}]))"
        else:
            changes = f"{{{key}: {new_row} {joined}}}"
        changes = self.frame.assign("changes", changes)
        if change.row.generated:
            complete = f"{{key: {self.completed(change.row)} for key, row in {changes}.items()}}"
            changes = self.frame.assign("complete_changes", complete)
        nullable = [e.nullable for e in change.new_row]
        # What is asked of the changes is taken from them here: they are the transaction's own once it has got them.
        count = self.frame.assign("changed", f"len({changes})")
        rows = f"{changes}.values()"
        if change.returning:
            rows = self.frame.assign("new_rows", f"list({rows})")
        assigned = self._assigned(change.row, change.new_row, change.target_rel)
        self._test_rows(change.row, rows, nullable, assigned)
        # Another part of the statement may have changed any column of these rows.
        known = self.module.bind("assigned", assigned) if self.is_only_change else "None"
        owned = changes if self.is_only_change else f"dict({changes})"  # `_on_trial` may write them first.
        self.writes.append(f"txn.update_many({store}, {owned}, {known})")
        return self._result(change.row, change.returning, rows) if change.returning else count

    def _others(self, row: CheckedRow, returning: Returning | None) -> dict[int, str]:
        """Variables of the other relations that RETURNING uses."""
        if returning is None:
            return {}
        rels = sorted(used_rels(returning.exprs) - {row.row_rel})
        return {rel: self.frame.env[rel] for rel in rels}

    def _update_with_others(
        self, change: Update, store: str, clauses: list[str], new_row: str, others: dict[int, str]
    ) -> str:
        item = f"({', '.join([new_row, *others.values()])})"
        pairs = f"[({self._key(change.key)}, {item}) {self.rows.streams.joined(clauses)}]"
        changes = self.frame.assign("changes", f"first_of_each({pairs})")
        if change.row.generated:
            complete = f"[(key, ({self.completed(change.row)}, *rest)) for key, (row, *rest) in {changes}]"
            changes = self.frame.assign("complete_changes", complete)
        rows = self.frame.assign("new_rows", f"[item[0] for _, item in {changes}]")
        self._test_rows(change.row, rows, [e.nullable for e in change.new_row])
        self.writes.append(f"for key, item in {changes}:")
        self.writes.append(f"    txn.update({store}, key, item[0])")
        return self._result_with_others(change.row, change.returning, changes, others)

    def _result_with_others(
        self, row: CheckedRow, returning: Returning | None, changes: str, others: dict[int, str]
    ) -> str:
        assert returning is not None
        frame = Frame(self.module, self.frame.lines, {row.row_rel: "row", **others})
        variables = ", ".join(["row", *others.values()])
        return f"[{self.rows.tuple_of(returning.exprs, frame)} for _, ({variables}) in {changes}]"

    def _delete(self, change: Delete) -> str:
        store = self.module.store(change.row.table.name)
        clauses = self.rows.streams.stream(change.source, self.frame)
        target = self.frame.env[change.target_rel]
        others = self._others(change.row, change.returning)
        if others:
            item = f"({', '.join([target, *others.values()])})"
            pairs = f"[({self._key(change.key)}, {item}) {self.rows.streams.joined(clauses)}]"
            changes = self.frame.assign("changes", f"first_of_each({pairs})")
            self.writes += [f"for key, _ in {changes}:", f"    txn.delete({store}, key)"]
            return self._result_with_others(change.row, change.returning, changes, others)
        key, joined = self._key(change.key), self.rows.streams.joined(clauses)
        if change.returning is None:
            keys = f"[{key} {joined}]"
            keys = self.frame.assign("keys", f"list(dict.fromkeys({keys}))" if change.may_repeat else keys)
            self.writes.append(f"txn.delete_many({store}, {keys})")
            return f"len({keys})"
        pairs = f"[({key}, {target}) {joined}]"
        changes = self.frame.assign("changes", f"first_of_each({pairs})" if change.may_repeat else pairs)
        self.writes.append(f"txn.delete_many({store}, [key for key, _ in {changes}])")
        return self._result(
            change.row, change.returning, self.frame.assign("old_rows", f"[row for _, row in {changes}]")
        )

    def _key(self, key: Sequence[Expr]) -> str:
        compiler = self.rows.streams.expressions(self.frame)
        codes = [compiler.value(k) for k in key]
        return codes[0] if len(codes) == 1 else f"({', '.join(codes)})"

    def _result(self, row: CheckedRow, returning: Returning | None, rows: str) -> str:
        if returning is None:
            return f"len({rows})"
        frame = Frame(self.module, self.frame.lines, {row.row_rel: "row"})
        return f"[{self.rows.tuple_of(returning.exprs, frame)} for row in {rows}]"

    # MERGE

    def _merge(self, change: Merge) -> str:
        """Each row of the join becomes an action, or none; then the new rows are tested, then written."""
        store, actions = self.module.store(change.row.table.name), self._merge_actions(change)
        if change.row.generated:
            complete = f"None if row is None else {self.completed(change.row)}"
            self.frame.add(f"{actions} = [(kind, key, {complete}) for kind, key, row in {actions}]")
        rows = self.frame.assign("new_rows", f"[action[2] for action in {actions} if action[2] is not None]")
        self._test_rows(change.row, rows, [True] * len(change.row.table.columns))
        self.writes.append(f"apply_merge(txn, {store}, {actions})")
        return f"len({actions})"

    def _merge_actions(self, change: Merge) -> str:
        """The variable of the actions, each a kind, a key and a row."""
        clauses = self.rows.streams.stream(change.source, self.frame)
        variables = [self.frame.env[rel] for rel in sorted(provided_rels(change.source))]
        body = Frame(self.module, [], dict(self.frame.env))
        key = self._key(change.key)
        matched = self.rows.streams.expressions(self.frame).value(change.key[0])
        for is_matched in (True, False):
            body.add(f"if {matched} is {'not ' if is_matched else ''}None:")
            for when in change.whens:
                if when.matched is is_matched:
                    self._when(when, key, body)
            body.add("    return None")
        function = self.module.name("merge_action")
        self.frame.define(function, variables, body, "None")
        found = f"{function}({', '.join(variables)})"
        actions = self.frame.assign("actions", f"[{found} {self.rows.streams.joined(clauses)}]")
        self.frame.add(f"{actions} = merge_actions({actions})")
        return actions

    def _when(self, when: MergeWhen, key: str, body: Frame) -> None:
        compiler = self.rows.streams.expressions(body)
        row = self.rows.new_row(when.row, body) if when.row else "None"
        value = "None" if when.action == "nothing" else f"({self.module.constant(when.action)}, {key}, {row})"
        if when.condition is None:
            body.add(f"    return {value}")
        else:
            body.add(f"    if {compiler.true(when.condition)}:")
            body.add(f"        return {value}")

    def completed(self, row: CheckedRow) -> str:
        """Source of the row called ``row`` with its generated columns computed."""
        compiler = self.rows.streams.expressions(Frame(self.module, self.frame.lines, {row.row_rel: "row"}))
        parts = [f"row[{at}]" for at in range(len(row.table.columns))]
        for at, value in row.generated:
            parts[at] = compiler.value(value)
        return f"({', '.join(parts)},)"

    # constraints

    def _tested_columns(self, row: CheckedRow, nullable: Sequence[bool]) -> list[int]:
        must = set(row.table.key_positions)
        computed = {i for i, value in row.generated if value.nullable}
        return [
            i for i, c in enumerate(row.table.columns) if (c.not_null or i in must) and (nullable[i] or i in computed)
        ]

    def _test_rows(
        self, row: CheckedRow, rows: str, nullable: Sequence[bool], assigned: frozenset[int] | None = None
    ) -> None:
        tests = self.row_tests(row, nullable, assigned)
        if tests:
            self.frame.add(f"for row in {rows}:")
            self.frame.lines += ["    " + line for line in tests]

    def row_tests(self, row: CheckedRow, nullable: Sequence[bool], assigned: frozenset[int] | None = None) -> list[str]:
        """Lines that test the row called ``row``. A validated CHECK that reads no `assigned` column still holds."""
        lines = []
        validated = {check.name for check in row.table.checks if check.is_valid}
        table = self.module.constant(row.table.name)
        for i in self._tested_columns(row, nullable):
            lines.append(f"if row[{i}] is None:")
            lines.append(f"    null_violation({table}, {self.module.constant(row.table.columns[i].name)})")
        compiler = self.rows.streams.expressions(Frame(self.module, self.frame.lines, {row.row_rel: "row"}))
        for name, check in row.checks:
            read = (part.index for part in walk(check) if isinstance(part, Column))
            if assigned is not None and name in validated and is_harmless(check) and assigned.isdisjoint(read):
                continue
            lines.append(f"if {compiler.false(check)}:")
            lines.append(f"    check_violation({table}, {self.module.constant(name)}, row)")
        return lines

    # ON CONFLICT

    def _conflict_mode(self, row: CheckedRow, conflict: OnConflict) -> int:
        """The lock on the existing row."""
        if conflict.new_row is None:
            return PROBE
        keys = key_columns(self.module.database.table(row.table.name))
        return NO_KEY_UPDATE if self._assigned(row, conflict.new_row, conflict.old_rel).isdisjoint(keys) else FOR_UPDATE

    def _write_with_conflicts(self, change: Insert, conflict: OnConflict, rows: str, store: str) -> str:
        arbiters = self.module.bind("arbiters", tuple(k.name for k in conflict.arbiters))
        if conflict.new_row is None:
            call = f"insert_or_skip(txn, {store}, {arbiters}, {rows})"
            return self._on_trial(change, call, f"txn.insert_many({store}, {{0}})")
        old, new = self.module.name("old"), self.module.name("excluded")
        env = {conflict.old_rel: old, conflict.excluded_rel: new}
        body = Frame(self.module, [], env)
        compiler = self.rows.streams.expressions(body)
        if conflict.condition is not None:
            body.add(f"if not ({compiler.true(conflict.condition)}):")
            body.add("    return None")
        body.lines += self._new_row(change.row, conflict.new_row, body)
        name = self.module.name("merged")
        self.frame.define(name, [old, new], body, "row")
        call = (
            f"insert_or_update(txn, {store}, {arbiters}, {rows}, {name}, {self._conflict_mode(change.row, conflict)})"
        )
        actions = self._on_trial(change, call, f"apply_merge(txn, {store}, {{0}})")
        if change.returning is None:
            return actions
        row = "(*row, 0 if key is None else 1)" if change.returning.marks_updates else "row"
        return self.frame.assign("written_rows", f"[{row} for _, key, row in {actions}]")

    def _on_trial(self, change: Insert, call: str, repetition: str) -> str:
        """Emit `call`, which writes row by row to find the conflicts, and return the variable of its result.

        The call must see what earlier parts of the statement write, and no other reader may see any write. If the
        statement uses the table elsewhere, the writes are therefore undone, and `repetition` makes them at its end.
        """
        if not _is_used_elsewhere(change, self._bound):
            return self.frame.assign("written", call)
        self.frame.lines += self.writes
        result = self.frame.assign("written", call)
        self.frame.add("txn.abort_statement()")
        self.writes.append(repetition.format(result))
        return result


def _is_used_elsewhere(change: Insert, bound: BoundStatement) -> bool:
    """Whether a statement has another change, or may read the table of `change` after its conflicts are found."""
    if len(bound.changes) > 1:
        return True
    if change is bound.change and not reads_tables(change.returning):
        return False
    later = change.returning, bound.query, bound.tables
    return any(isinstance(node, Scan) and node.table == change.row.table.name for node in walk(as_tuple(later)))
