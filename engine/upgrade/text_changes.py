"""Executes logged DDL statements against the committed tables, as nodes below feature level 2 do.

The outcome must stay that of the version that wrote the log, on every node and in every replay.
"""

from collections.abc import Iterable
from dataclasses import field, replace

from exdbsql.engine.ddl.alterations import check_expressions, first_values, row_change, single_steps
from exdbsql.engine.ddl.definition_changes import (
    is_same_table,
    needs_rebuild,
    only_renames,
    only_validates,
    refuse_by_rows,
)
from exdbsql.engine.ddl.definitions import SchemaChange, complete_installation
from exdbsql.engine.ddl.new_columns import computes_values, refuse_computed_values, rows_without_values, volatile_column
from exdbsql.engine.ddl.stores import indexes_for, new_store
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import rebuilt, same_key
from exdbsql.engine.txn.integrity.foreign_key_checks import Written, validate_rows
from exdbsql.engine.txn.sequences import restarted_by
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.errors import DdlNotSupportedError
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.layouts import NO_LAYOUTS
from exdbsql.schema.model.objects.table import REPLICATED, Table, TableKind
from exdbsql.schema.model.statements.ddl_statements import AlterTable, AlterType, DdlStatement, NamespaceStatement
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.threads.recursion import too_complex


@in_own_context
def prepare_statements(
    database: EngineState, statements: Iterable[DdlStatement], written: Written, *, in_log: bool
) -> SchemaChange:
    """Prepare DDL statements against the current definitions, atomically.

    Args:
        database: nothing of it is changed.
        statements: in order.
        written: the rows that the same commit changes, by table id. A changed table is rebuilt without them.
        in_log: refuse what could end differently on different nodes (R2).

    Raises:
        ProgrammingError: a statement does not fit the dictionary.
        IntegrityError: existing rows do not fit the new definitions.
        DdlNotSupportedError: `in_log`, and the outcome depends on rows that other nodes do not have.
    """
    run = _Run(database, SchemaChange(database.dictionary, database.tables_by_id, []), written, in_log)
    # If a later statement completed an installation, the tables of the earlier ones would have outdated versions.
    if len(statements := list(statements)) > 1:
        complete_installation(database)
    try:
        for statement in statements:
            for step, made in single_steps(run.change.made, statement):
                run.step(step, made)
    except RecursionError:
        raise too_complex() from None
    if run.touched and run.change.made.layouts.since is not None:  # text has no row mappings for them to follow
        run.change.made = replace(run.change.made, layouts=NO_LAYOUTS)
    run.change.touched = sorted(run.touched)
    run.change.link(database)
    run.check_references()
    return run.change


@lazy_dataclass()
class _Run:
    """The statements of one entry. `validated` has the retained tables whose foreign keys must be checked."""

    database: EngineState
    change: SchemaChange
    written: Written
    in_log: bool
    touched: set[int] = field(default_factory=set)
    validated: set[StoredTable] = field(default_factory=set)

    def step(self, statement: DdlStatement, made: Dictionary) -> None:
        before, stores = self.change.made, self.change.stores
        if self.in_log:  # A standalone database logged only the statements that it had accepted.
            check_expressions(before, made)
        ids = {table.id for pair in changed_tables(before, made) for table in pair if table is not None}
        if isinstance(statement, AlterTable) and statement.name in before.tables:
            ids.add(before.tables[statement.name].id)
        self.touched |= ids
        if any(stores[one].kind is TableKind.DISTRIBUTED for one in ids if one in stores):
            complete_installation(self.database)
        tables = {table.name: table for table in map(made.table_by_id, ids) if table is not None}
        for _, table in sorted(tables.items()):  # in the same order on every node
            old = before.table_by_id(table.id)
            if old is None:
                store = self.change.put(table.id, new_store(self.database, table))
                self.change.indexes[store] = indexes_for(store, table, made)
            else:
                self._alter(statement, old, made, table)
        self.change.stores = self.change.stores.without(ids - {table.id for table in tables.values()})
        self.change.made = made
        self.change.sequences.update({one: (at, True) for one, at in restarted_by(statement, made).items()})

    def _alter(self, statement: DdlStatement, old: Table, made: Dictionary, table: Table) -> None:
        database, before, store = self.database, self.change.made, self.change.stores[table.id]
        old_indexes, indexes = before.indexes_of(old.name), made.indexes_of(table.name)
        own_values = computes_values(statement, before, old)
        if is_same_table(old, table) and indexes == old_indexes and not own_values:
            return
        rows_differ = self.in_log and table.kind is not REPLICATED and table.id in database.tables_by_id
        if rows_differ and not isinstance(statement, AlterType) and not only_renames(statement):
            refuse_by_rows(old, table, old_indexes, indexes)
            if len(table.columns) > len(old.columns):
                first_values(before, old, made, table)
        if table.kind is not REPLICATED and isinstance(statement, AlterType) and not same_key(old, table):
            raise DdlNotSupportedError(
                f"renaming an enum label used in the key of {table.kind.value} table {table.name} is not supported"
            )
        has_functions = isinstance(statement, AlterType | NamespaceStatement) and not all(i.is_plain for i in indexes)
        is_changed, is_written = needs_rebuild(old, table) or has_functions, table.id in self.written
        may_fail = self.in_log and not rows_differ
        if not is_written and store is database.tables_by_id.get(table.id) and only_validates(statement):
            check = row_change(statement, before, old, made, table)
            for row in store.rows_at().values():
                check(row)
            self.validated.add(store)
        elif is_written or is_changed or own_values:
            self.change.indexes.pop(store, None)
            change = row_change(statement, before, old, made, table) if is_changed else None
            rows = store.rows_at(writes=dict.fromkeys(self.written.get(table.id, ()) if same_key(old, table) else ()))
            if (rows or rows_differ) and (
                own_values or volatile_column(statement, made, table, or_stable=True) is not None
            ):
                raise refuse_computed_values(table) if rows_differ else rows_without_values(table.name)
            anew = rebuilt(store, table, made, rows, database.head[0] + 1, change, may_fail=may_fail)
            self.change.put(table.id, anew)
            self.change.rebuilt_tables[store] = anew, change
        else:
            known = self.change.indexes.get(store)
            self.change.indexes[store] = indexes_for(store, table, made, known, may_fail=may_fail)

    def check_references(self) -> None:
        """The rows of rebuilt and validated tables must fulfil their foreign keys."""
        for child in sorted({*self.change.added, *self.validated}, key=lambda store: store.name):
            for reference in self.change.links.outgoing.get(child, ()):
                violation = validate_rows(reference, self.written) if reference.key.is_valid else None
                if violation is not None:
                    raise violation
