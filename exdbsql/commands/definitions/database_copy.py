"""Fills the database that CREATE DATABASE ... TEMPLATE has defined, in the statement's transaction.

The rows come from one snapshot, so other sessions can go on using the template. No trigger fires, and no policy applies.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from exdbsql.engine.mvcc.base.row_sizes import rows_size_function
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.pending_rows import PendingRows, sized_batches
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.engine.txn.system.large_objects import LargeObjects
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.references import waive_orphans
from exdbsql.engine.txn.writes.rows import check_keys, insert_rows
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_name
from exdbsql.schema.model.changed_objects import changed_sequences, changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import relations_of
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.array import Array


def copy_contents(txn: Transaction, before: Dictionary, template: str, name: str) -> None:
    """Copy the rows, the positions of sequences and the large objects. `before` lacks the new database."""

    def original(copy: str) -> str:
        return stored_name(template, *split_name(copy)[1:])

    copies = [txn.table(new.name) for _, new in changed_tables(before, txn.below) if new and new.partition_key is None]
    entries = changed_entries(parts_of(before), parts_of(txn.below))
    relations = (one for part, key, _, new in entries if new is not None for one in relations_of(part, key, new))
    oids = {before.oid_of.relation(original(one)): txn.below.oid_of.relation(one) for one in relations}
    for store in copies:
        _copy_rows(txn, txn.table(original(store.name)), store, oids)
    for store in filter(txn.links.outgoing.get, copies):
        for rows, _ in _batches(txn, store):
            waive_orphans(txn, store, rows)
    for _, sequence in changed_sequences(before, txn.below):
        if sequence is not None:
            txn.sequences.continue_from(before.sequences[original(sequence.name)], sequence)
    source, target = (LargeObjects(txn, txn.below.oid_of.database_key(one)) for one in (template, name))
    for one in source:
        target.copy(source, one)
    txn.end_statement()


def _batches(txn: Transaction, store: StoredTable) -> Iterator[tuple[list[Row], int]]:
    return sized_batches(txn.scan_in_batches(store), rows_size_function(store.definition))


def _may_name_copies(dictionary: Dictionary, table: str, kind: SqlType) -> bool:
    """Whether a type has the OIDs of objects that a user can make. Roles and built-in search objects keep theirs."""
    parts: dict[str, Iterable[str]] = {
        "regconfig": dictionary.search_configurations,
        "regdictionary": dictionary.search_dictionaries,
    }
    names = (name for one in kind.scalar_types for name in parts.get(one.name, ()))
    has_oids = any(one.is_oid_alias and one.name != "regrole" for one in kind.scalar_types)
    return has_oids or any(split_name(name)[0] == split_name(table)[0] for name in names)


def _with_oids(value: Any, oids: Mapping[int, int]) -> Any:
    return value.map(lambda one: oids.get(one, one)) if isinstance(value, Array) else oids.get(value, value)


def _copy_rows(txn: Transaction, source: StoredTable, target: StoredTable, oids: Mapping[int, int]) -> None:
    """`oids` maps the relations of the template to their copies."""
    if not txn.can_read(source):
        raise constraints.altered_table_conflict(source.name)
    table = target.definition
    pending = PendingRows(txn._database, table)
    # A mapped value could leave its partition, break a check, or differ from the input of a generated column.
    may_map = not (table.partition_of or table.checks or any(one.generated for one in table.columns))
    kinds = (one.type.element or one.type for one in table.columns)
    mapped = {at for at, kind in enumerate(kinds) if may_map and kind == SqlType("regclass")}
    for batch, size in _batches(txn, source):
        copies = (tuple(_with_oids(one, oids) if at in mapped else one for at, one in enumerate(row)) for row in batch)
        pending.add(list(copies) if mapped else batch, size)
    for at, column in enumerate(table.columns if pending else ()):
        # The objects of the copy have other OIDs.
        if at not in mapped and _may_name_copies(txn.below, table.name, column.type):
            raise NotSupportedError(
                f'cannot copy column "{column.name}" of table "{bare_name(table.name)}", which has type {column.type}',
                hint="Copy the database with a dump.",
            )
    if pending.is_spilled:
        spill_table(txn, target)
    for rows, _ in pending.batches():
        check_keys(txn, target, insert_rows(txn, target, rows))
