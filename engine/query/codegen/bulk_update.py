"""Generates the function that computes the new rows of a bulk UPDATE by key.

    changes_of(literals, rows of parameters, find) -> {key: new row}, or None

`find` returns the visible row, or None, for each of a list of keys. A batch equals separate statements only if no key
repeats and no intermediate state is observed. The updated columns must therefore not belong to a unique index, a
computed index or a foreign key. None selects the general path, which also reports errors.

The transaction receives the rows as one batch.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.query.codegen.changes import ChangeCompiler, assigned_columns, is_by_key
from exdbsql.engine.query.codegen.fast_path_eligibility import is_harmless, only_known
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.read_fast_path import guard_of
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import PointAccess, Scan
from exdbsql.engine.query.ir.statements import Update
from exdbsql.engine.query.semantics.context import ASSIGN, Slot
from exdbsql.engine.query.semantics.parameters import adapted, converter
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.syntax.parse import Placeholders

Find = Callable[[list[Key]], list[Row | None]]
ChangesOf = Callable[[tuple[Any, ...], Sequence[Any], Find], dict[Key, Row] | None]

WORTH_IT = 8
"""Fewer rows are sooner changed one by one than by a function that has to be made first."""


@dataclass(frozen=True, slots=True)
class BulkUpdate:
    """An UPDATE of a row by its key, for many rows of parameters.

    Attributes:
        changes_of: makes the new rows.
        store: the table.
        assigned: the positions of the columns that it sets.
    """

    changes_of: ChangesOf
    store: TableStore
    assigned: frozenset[int]

    def run(self, transaction: Transaction, literals: tuple[Any, ...], parameters: Sequence[Any]) -> int | None:
        """Update the rows as one statement and return their count.

        None means that nothing was changed and the general path is required.

        Raises:
            OperationalError: as for any write of a transaction.
        """
        if len(parameters) < WORTH_IT:
            return None
        store = self.store
        try:
            changes = self.changes_of(literals, parameters, lambda keys: transaction.get_each(store, keys))
        except Exception:  # noqa: BLE001  # a value that does not fit, a CHECK: the general path says which
            return None
        if changes is None:
            return None
        count = len(changes)
        try:
            transaction.update_many(store, changes, self.assigned)
            transaction.end_statement()
        except BaseException:
            transaction.abort_statement()
            raise
        return count


def compile_bulk_update(
    change: Update, placeholders: Placeholders, slots: Sequence[Slot], literals: int, catalog: Catalog
) -> BulkUpdate | None:
    """The fast path for an UPDATE by key; None where there is none. The arguments are those of `compile_bulk_insert`."""
    if placeholders.style == "named" or not placeholders.count:
        return None
    scan = change.source
    if not isinstance(scan, Scan) or not is_by_key(scan) or not _is_plain(change, scan, catalog):
        return None
    changes_of = _Writer(change, scan, slots, literals, catalog).compiled()
    assigned = assigned_columns(change.new_row, change.target_rel)
    return None if changes_of is None else BulkUpdate(changes_of, catalog.table(change.row.table.name), assigned)


def _is_plain(change: Update, scan: Scan, catalog: Catalog) -> bool:
    """Whether it does the same for all rows of parameters at once as for one after the other."""
    table = change.row.table
    if not all(map(only_known, (change, change.row, scan, *table.columns))) or not only_known(table, "foreign_keys"):
        return False
    checks = tuple(check for _, check in change.row.checks)
    if not is_harmless((scan.filters, scan.access, change.key, change.new_row, checks)):
        return False
    set_columns = assigned_columns(change.new_row, change.target_rel)
    if not set_columns.isdisjoint(table.key_positions):
        return False
    for index in catalog.table(table.name).checked_indexes:
        if index.is_computed or not set_columns.isdisjoint(index.positions):
            return False
    return _columns_of_foreign_keys(table.name, catalog.dictionary).isdisjoint(
        table.columns[i].name for i in set_columns
    )


def _columns_of_foreign_keys(name: str, dictionary: Dictionary) -> frozenset[str]:
    """The columns of a table that refer to others, or are referred to."""
    found = [column for key in dictionary.tables[name].foreign_keys for column in key.columns]
    found += [column for _, key in dictionary.referencing(name) for column in key.parent_columns]
    return frozenset(found)


class _Writer:
    def __init__(self, change: Update, scan: Scan, slots: Sequence[Slot], literals: int, catalog: Catalog) -> None:
        self.change = change
        self.scan = scan
        self.slots = slots
        self.literals = literals
        self.module = Module(catalog)
        self.rows = RowsCompiler(self.module)
        self.frame = Frame(self.module)
        self.frame.env[scan.rel] = "old"
        self.compiler = self.rows.streams.expressions(self.frame)
        self.target = ", ".join(f"p{i}" for i in range(literals, len(slots))) + ","

    def compiled(self) -> ChangesOf | None:
        """The function."""
        guards = self._guards()
        access = self.scan.access
        assert isinstance(access, PointAccess)
        tests = "".join(f" and {self.compiler.true(f)}" for f in self.scan.filters)
        new = f"{self._key_of(self.change.key)}: {self.rows.tuple_of(self.change.new_row, self.frame)}"
        nullable = [e.nullable for e in self.change.new_row]
        assigned = assigned_columns(self.change.new_row, self.change.target_rel)
        checks = ChangeCompiler(self.module, self.rows).row_tests(self.change.row, nullable, assigned)
        if guards is None or self.module.numeric or self.module.clocks or self.module.root.lines:
            return None
        lines = ["def changes_of(literals, rows, find):"]
        lines += ["    if not set(map(type, rows)) <= {tuple, list}:", "        return None"]
        if self.literals:
            lines.append(f"    {', '.join(f'p{i}' for i in range(self.literals))}, = literals")
        lines += indented(guards)
        lines += [
            f"    keys = [{self._key_of(access.key)} for {self.target} in rows]",
            f"    changes = {{{new} for ({self.target}), old in zip(rows, find(keys)) if old is not None{tests}}}",
            "    if len(changes) != len(keys) and len(set(keys)) != len(keys):",
            "        return None",
        ]
        if checks:
            lines += ["    for row in changes.values():", *indented(checks, 2)]
        lines += ["    return changes"]
        return self.module.function("changes_of", lines)

    def _key_of(self, exprs: Sequence[Expr]) -> str:
        codes = [self.compiler.value(e) for e in exprs]
        return codes[0] if len(codes) == 1 else f"({', '.join(codes)})"

    def _guards(self) -> list[str] | None:
        """Lines that see to it that the parameters have the right classes; None where that cannot be said."""
        must, may, converted = [], [], []
        for number in range(self.literals, len(self.slots)):
            slot, variable = self.slots[number], f"p{number}"
            guard, convert = guard_of(slot, variable), converter(slot)
            converted.append(variable)
            if guard == "":
                continue
            if slot.mode == ASSIGN and convert is not None:
                call = f"{self.module.bind(f'convert_{variable}', convert)}({adapted(variable)})"
                converted[-1] = f"{variable} if {guard} else {call}" if guard else call
                may.append(f"({variable} is None or {guard})" if guard else f"{variable} is None")
            elif guard is None:
                return None
            else:
                must.append(guard)
        lines = []
        if must:
            lines += [f"for {self.target} in rows:", f"    if not ({' and '.join(must)}):", "        return None"]
        if may:
            lines += [f"for {self.target} in rows:", f"    if not ({' and '.join(may)}):"]
            lines += [f"        rows = [({', '.join(converted)},) for {self.target} in rows]", "        break"]
        return lines
