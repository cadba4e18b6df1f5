"""Applies uncommitted DDL to a transaction's private catalog.

The catalog holds the new dictionary and a private table for each one created or altered. An altered table is copied
from the snapshot, and the transaction's earlier writes are converted and applied to the copy.

Each statement produces a new immutable catalog, so a rollback only restores an earlier one.

At commit, the statements are re-executed against the current definitions (:mod:`exdbsql.engine.ddl.definitions`), and
rows go to the tables with the same ids. If rows were written, the starting dictionary must be unchanged, or an id could
refer to a different table. With waiting locks, :mod:`exdbsql.engine.ddl.rebase` follows concurrent DDL instead.

A commit identifies rows by key. A transaction that changes the key of a table with its own writes therefore rewrites
the table: it writes every row, and the commit first empties the committed table.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from exdbsql.engine.ddl.alterations import check_expressions, check_now, row_change, single_steps
from exdbsql.engine.ddl.definition_changes import is_same_table, needs_rebuild, only_validates, recomputed_table
from exdbsql.engine.ddl.new_columns import (
    computes_values,
    fill,
    volatile_column,
    with_key_last,
    without_value,
)
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.catalogs import (
    PrivateCatalog,
    Step,
)
from exdbsql.engine.txn.foreign_key_actions import check_parents
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, foreign_key_graph
from exdbsql.engine.txn.overlay import Overlay
from exdbsql.engine.txn.rebuilds import RowChange, rebuilt, rekeyed, same_key
from exdbsql.engine.txn.sequences import UNUSED, restarted_by
from exdbsql.schema.base.identifiers import quote_name
from exdbsql.schema.model.ddl_statements import AlterTable, DdlStatement, TruncateRewritten
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


def execute_privately(transaction: "Transaction", catalog: PrivateCatalog, step: Step) -> PrivateCatalog:
    """The catalog after one more statement; rows that the transaction has written move to the tables it makes.

    Raises:
        ProgrammingError: the statement does not fit the dictionary.
        IntegrityError: rows that the transaction sees do not fit the new definitions.
    """
    after = catalog
    for statement, made in single_steps(catalog.dictionary, with_key_last(step.statement, catalog.dictionary)):
        after = _single_step(transaction, after, statement, made)
        for table in made.tables.values() if isinstance(statement, AlterTable) else ():
            store = after.tables[table.name]
            if store in transaction.by_table and store.changed_at == 0 and store not in catalog.tables.values():
                position = volatile_column(statement, made, table)
                if position is not None:
                    fill(transaction, after, store, position)
    return catalog if after is catalog else replace(after, steps=(*after.steps, step))


def _single_step(
    transaction: "Transaction", catalog: PrivateCatalog, statement: DdlStatement, made: Dictionary
) -> PrivateCatalog:
    before = catalog.dictionary
    check_expressions(before, made)
    stores = {store.definition.id: store for store in catalog.tables.values()}
    tables: dict[str, TableStore] = {}
    copied, steps = dict(catalog.copied), catalog.steps
    old_tables = {table.id: table for table in before.tables.values()}
    old_indexes, new_indexes = before.indexes_by_table(), made.indexes_by_table()
    for name, table in made.tables.items():
        store = stores.get(table.id)
        indexes = new_indexes[name]
        if store is None:
            tables[name] = TableStore(table, 0, sized=transaction.counts_memory)
        elif (
            (old_tables[table.id] == table or (store.changed_at > 0 and is_same_table(old_tables[table.id], table)))
            and indexes == old_indexes.get(store.definition.name, [])
            and not computes_values(statement, before, store.definition)
        ):
            tables[name] = store
        elif store.changed_at > 0 and only_validates(statement):  # others may write to the table meanwhile
            tables[name] = store
            check = row_change(statement, before, store.definition, made, table)
            for row in transaction.rows(store):
                check(row)
            check_now(store.definition, made, table, partial(transaction.rows, store), transaction)
        else:
            private, is_rewritten = _copy(transaction, store, statement, before, made, table)
            tables[name] = private
            if is_rewritten and (original := catalog.base.table_by_id(table.id)) is not None:
                steps = _with_rewrite(steps, original)
            if store in copied or store.changed_at > 0:
                copied[private] = copied.get(store, store)
            check_now(store.definition, made, table, partial(transaction.rows, private), transaction)
    links = foreign_key_graph(made, tables)
    _check_new_references(transaction, links, catalog, recomputed_table(statement))
    catalog.sequence_values.follow_options(before, made)
    restarted = restarted_by(statement, made)
    for sequence_id, upcoming in restarted.items():
        catalog.sequence_values.set(sequence_id, upcoming, UNUSED)
    known = {sequence.id for sequence in before.sequences.values()}
    made_here = {sequence.id for sequence in made.sequences.values()} - known
    own = catalog.own_sequences | made_here | restarted.keys()
    reshaped = _reshaped(catalog, statement, made)
    return replace(
        catalog,
        dictionary=made,
        tables=tables,
        steps=steps,
        copied=copied,
        reshaped=reshaped,
        links=links,
        own_sequences=own,
    )


def _reshaped(catalog: PrivateCatalog, statement: DdlStatement, made: Dictionary) -> dict[TableStore, bool]:
    """`PrivateCatalog.reshaped` after one more step."""
    reshaped, tables = dict(catalog.reshaped), {table.id: table for table in made.tables.values()}
    for store in catalog.tables.values():
        origin, old = catalog.copied.get(store, store), store.definition
        new = tables.get(old.id)
        if not origin.changed_at:
            continue
        if new is None or new.name != old.name or computes_values(statement, catalog.dictionary, old):
            reshaped[origin] = True
        elif (columns := [(c.name, c.type) for c in new.columns]) != (
            former := [(c.name, c.type) for c in old.columns]
        ):
            reshaped[origin] = reshaped.get(origin, False) or columns[: len(former)] != former
    return reshaped


def _copy(
    transaction: "Transaction",
    store: TableStore,
    statement: DdlStatement,
    before: Dictionary,
    made: Dictionary,
    table: Table,
) -> tuple[TableStore, bool]:
    """The table of the new definition with the rows that the transaction sees, and whether it has rewritten them."""
    old = store.definition
    transaction.check_tables([old.name])
    rows = store.rows_at(transaction.snapshot)
    overlay = transaction.by_table.get(store)
    own = {} if overlay is None else overlay.writes
    added = volatile_column(statement, made, table) if rows or own else None
    if added is not None:
        private = rebuilt(store, table, made, {}, 0)
        move_writes(transaction, private, {**rows, **own}, without_value(old, table, added))
        return private, False
    computes, has_new_keys = bool(rows or own) and computes_values(statement, before, old), not same_key(old, table)
    if computes or (own and has_new_keys):
        private, seen = rebuilt(store, table, made, {}, 0), {**rows, **own}
        computed = row_change(statement, before, old, made, table, transaction if computes else None)
        writes = rekeyed(store, private, {key: row for key, row in seen.items() if row is not None}, computed)
        deleted = {} if has_new_keys else dict.fromkeys(seen)
        move_writes(transaction, private, {**deleted, **writes}, None)
        return private, has_new_keys
    change = row_change(statement, before, old, made, table) if needs_rebuild(old, table) else None
    others = {key: row for key, row in rows.items() if key not in own} if own else rows
    private = rebuilt(store, table, made, others, 0, change)
    if own:
        move_writes(transaction, private, own, change)
    return private, False


def _with_rewrite(steps: tuple[Step, ...], original: Table) -> tuple[Step, ...]:
    """The steps, preceded by one that empties the committed table."""
    first = Step(TruncateRewritten(original.name), f"TRUNCATE REWRITTEN TABLE {quote_name(original.name)}")
    return steps if first in steps else (first, *steps)


def _check_new_references(
    transaction: "Transaction", links: ForeignKeyGraph, catalog: PrivateCatalog, recomputed: str | None
) -> None:
    """Rows that the transaction sees must fulfil new foreign keys, and those from or to the table `recomputed`."""
    known = {table.id: set(table.foreign_keys) for table in catalog.dictionary.tables.values()}
    for child, references in links.outgoing.items():
        for reference in references:
            is_new = reference.key not in known.get(child.definition.id, set())
            if reference.key.is_valid and (is_new or recomputed in (child.name, reference.parent.name)):
                check_parents(transaction, reference, transaction.rows(child))


def move_writes(
    transaction: "Transaction",
    private: TableStore,
    own: Mapping[Key, Row | None],
    change: RowChange | None,
) -> None:
    """Write to the copy what the transaction had written to the table.

    The copy holds the rows that were not written to. So it never breaks a constraint that the writes had made room for.
    """
    moved = transaction.by_table[private] = Overlay(private)
    for key, row in own.items():
        moved.put(key, row if row is None or change is None else change(row))
    constraints.check_statement(moved, list(moved.writes), transaction.snapshot)
