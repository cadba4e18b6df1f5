"""Generates the autocommit form of a statement that changes at most one row.

    write(database, values, call) -> 0, 1 or None

The function reads the newest row under the commit lock, so it needs no snapshot, buffer or conflict check. It shares its
row code with the general form, and uses the table's commit checks and `publish`. It returns None, with no effect, if
the checks prove nothing. Code under the lock cannot be cancelled, so only brief expressions are accepted.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.query.codegen.changes import ChangeCompiler, assigned_columns, is_by_key, is_one_row
from exdbsql.engine.query.codegen.fast_path_eligibility import is_brief
from exdbsql.engine.query.codegen.function import clock_lines, parameter_lines
from exdbsql.engine.query.codegen.module import Module, indented
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.statements import BoundStatement, Change, CheckedRow, Delete, Insert, Update
from exdbsql.engine.txn.table_code import is_unconstrained
from exdbsql.schema.model.table import REPLICATED

WriteFastPath = Callable[[Any, tuple[Any, ...], Callable[..., Any]], int | None]


def compile_write(bound: BoundStatement, catalog: Catalog) -> WriteFastPath | None:
    """Generate the function, if the statement has one. Its argument `call` supplies the session's context variables."""
    if bound.tables or bound.change is None or not _is_eligible(bound.change):
        return None
    module = Module(catalog)
    result = _Compiler(module, RowsCompiler(module)).compile(bound)
    locked = ["if database.dictionary is not dictionary:", "    return None", *module.root.lines]
    body = [
        *parameter_lines(module.slots),
        *clock_lines(module),
        "try:",
        "    with database.commit_lock:",
        *indented(locked, 2),
        "finally:",
        "    if database.prune_wanted:",
        "        database.prune()",
        f"return {result}",
    ]
    if module.numeric or any("without_zone(" in line for line in locked):
        body = ["if call is not None:", "    return call(write, database, p, None)", *body]
    lines = ["def write(database, p, call):", *indented(body)]
    return module.function("write", lines, txn=None, dictionary=catalog.dictionary)


def _is_eligible(change: Change) -> bool:
    table = change.row.table
    if table.kind is not REPLICATED or not table.key_positions or change.returning or change.row.generated:
        return False
    parts: list[Any] = [change.source, change.row.checks]
    assigned: frozenset[int] = frozenset()
    if isinstance(change, Insert) and is_one_row(change.source):
        if (conflict := change.conflict) is not None:
            if conflict.arbiters != (table.primary_key,):
                return False
            parts += [conflict.new_row, conflict.condition]
            assigned = assigned_columns(conflict.new_row or (), conflict.old_rel)
    elif isinstance(change, Update) and is_by_key(change.source):
        parts.append(change.new_row)
        assigned = assigned_columns(change.new_row, change.target_rel)
    elif not (isinstance(change, Delete) and is_by_key(change.source)):
        return False
    return assigned.isdisjoint(table.key_positions) and is_brief(tuple(parts))


class _Compiler(ChangeCompiler):
    """Replaces the transaction's reads and writes with those of the newest rows."""

    def _get(self, table: str, key: str) -> str:
        return f"{self.module.store(table)}.rows.get({key})"

    def _add(self, row: CheckedRow) -> list[str]:
        taken = f"key in {self.module.store(row.table.name)}.rows"
        return [
            f"key = {self._key_of(row)}",
            f"if {taken}:",
            "    return None",
            *self._write(row, "key", "None", "row"),
        ]

    def _write(
        self, row: CheckedRow, key: str, old: str, new: str, assigned: frozenset[int] | None = None
    ) -> list[str]:
        store = self.module.store(row.table.name)
        lines = [f"writes = {{{key}: {new}}}"]
        if not (
            is_unconstrained(self.module.database.table(row.table.name))
            if old == "None"
            else self._is_free(row, assigned)
        ):
            lines += [f"holds = database.code[{store}].holds", "if not holds(writes, {}):", "    return None"]
        return [*lines, f"database.publish([({store}, writes)], database.head[1], ())"]
