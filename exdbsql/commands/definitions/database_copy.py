"""Fills the database that CREATE DATABASE ... TEMPLATE has defined, in the statement's transaction.

The rows come from one snapshot, so other sessions can go on using the template. No trigger fires, and no policy applies.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from exdbsql.backup.left_out_rows import rows_of
from exdbsql.commands.context import CommandSession
from exdbsql.engine.mvcc.base.row_sizes import rows_size_function
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.pending_rows import PendingRows, sized_batches
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.engine.txn.system.large_objects import LargeObjects
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.references import waive_orphans
from exdbsql.engine.txn.writes.rows import check_keys, insert_rows
from exdbsql.schema.errors import ClusterError, NotSupportedError, OperationalError
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_name
from exdbsql.schema.model.changed_objects import changed_sequences, changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import relations_of
from exdbsql.schema.model.entries.parts import changed_entries, parts_of, value_of
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.schema_objects import PARTS
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.objects.text_search import SEARCH_TYPES
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.model.withheld_tables import require_rows
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.types.sql_types import SqlType


def refuse_incomplete_copy(session: CommandSession, template: str, name: str) -> None:
    """Raise 55000 if another member may have node-local rows of the template that this node lacks."""
    tables = [
        one
        for one in session.permanent_dictionary.tables.values()
        if one.kind is not TableKind.REPLICATED and split_name(one.name)[0] == template
    ]
    if not tables or session.dictionary.has_database(name):  # A script may expect 42P04 for the second case.
        return
    try:
        if not (nodes := session.database.backups.members_with_other_rows(tables)):
            return
        problem, detail = f"would lack {rows_of(nodes)}", None
        remedy = "GATHER the DISTRIBUTED rows in the template, and delete its LOCAL rows on the other nodes."
    except ClusterError as error:
        problem, detail = "may lack LOCAL and DISTRIBUTED rows of other nodes", error.message
        remedy = "Run the statement on a voter while all members are connected."
    raise OperationalError(
        f"the copy of the template {problem}",
        sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
        detail=detail,
        hint=f"{remedy} To copy only this node's rows, load the script of exdbsql dump --one-node into a new database.",
    )


def copy_contents(txn: Transaction, before: Dictionary, template: str, name: str) -> None:
    """Copy the rows, the positions of sequences and the large objects. `before` lacks the new database."""

    def original(copy: str) -> str:
        return stored_name(template, *split_name(copy)[1:])

    copies = [txn.table(new.name) for _, new in changed_tables(before, txn.below) if new and new.partition_key is None]
    entries = changed_entries(parts_of(before), parts_of(txn.below))
    oids = {
        old: new
        for part, key, *_ in entries
        if part in ("tables", "views", "sequences", "indexes", "types", "routines", "schemas", *PARTS.values())
        for old, new in zip(_oids(before, part, original(key)), _oids(txn.below, part, key), strict=True)
    }
    for store in copies:
        require_rows(before, [before.tables[original(store.name)]])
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


def _oids(known: Dictionary, part: str, key: str) -> Iterator[int]:
    """The OIDs of an entry that a value of a type such as ``regclass`` can have."""
    oid_of, value = known.oid_of, value_of(known, part, key)
    yield from map(oid_of.relation, relations_of(part, key, value))
    match part:
        case "tables" | "views":
            yield from oid_of.row_types(key)
        case "types":
            yield from oid_of.user_types(key)
        case "routines":
            yield from map(oid_of.routine, value)
        case "schemas":
            yield oid_of.schema(split_name(key)[0], bare_name(key))
    yield from (oid_of.named(kind, key) for kind, own in PARTS.items() if own == part)


def _has_oids(kind: SqlType) -> bool:
    return any(one.is_oid_alias or one.name in SEARCH_TYPES for one in kind.scalar_types)


def _mapped(oids: Mapping[int, int], kind: SqlType, value: Any) -> Any:
    """The value in the copy. A record also gets the copy's type, which names the copies of its domains."""
    if value is None or not (_has_oids(kind) or (kind.element or kind).attributes is not None):
        return value
    if kind.element is not None:
        return value.map(partial(_mapped, oids, kind.element))
    if kind.attributes is not None:
        fields = (_mapped(oids, own, one) for (_, own), one in zip(kind.attributes, value, strict=True))
        return kind.coerce(value.shape(*fields))
    return oids.get(value, value) if kind.is_oid_alias else value.stored(oids.get(value.oid, value.oid))


def _row_mapper(txn: Transaction, table: Table, oids: Mapping[int, int]) -> Callable[[Row], Row]:
    """The function that makes a row name the copies. A changed row must pass the checks that read such values.

    A generated column cannot be computed again, because no session of the copy could print its objects' names.
    """
    known, names = txn.below, {one.name for one in table.columns if _has_oids(one.type)}
    whole, code = expanded(table), compiler()
    checks = [
        one
        for one in whole.checks
        if one.is_valid and names & {*referenced_columns(one.expression)}
        if code.check_is_immutable(known, whole, one) and not code.check_is_volatile(known, whole, one)
    ]
    accept = code.accepted_function(table, txn.definitions, checks) if checks else tuple
    watched = [
        (table.column_index(name), one.name)
        for one in table.columns
        if one.generated
        for name in names & {one.name, *referenced_columns(one.generated)}
    ]
    is_in_bounds = admits(known, table.name)

    def copy(row: Row) -> Row:
        made = tuple([_mapped(oids, one.type, value) for one, value in zip(table.columns, row, strict=True)])
        for at, column in watched:
            if made[at] != row[at]:
                message = f'copying the generated column "{column}" of table "{bare_name(table.name)}" is not supported'
                raise NotSupportedError(
                    message, detail="Its value or one of its inputs names an object that the copy renumbers."
                )
        accept(made)
        if not is_in_bounds(made):
            constraints.partition_violation(table.name)
        return made

    return copy


def _copy_rows(txn: Transaction, source: StoredTable, target: StoredTable, oids: Mapping[int, int]) -> None:
    """`oids` maps the objects of the template to their copies."""
    if not txn.can_read(source):
        raise constraints.altered_table_conflict(source.name)
    table = target.definition
    pending = PendingRows(txn._database, table)
    copy = _row_mapper(txn, table, oids) if any(_has_oids(one.type) for one in table.columns) else None
    for batch, size in _batches(txn, source):
        pending.add(list(map(copy, batch)) if copy else batch, size)
    if pending.is_spilled:
        spill_table(txn, target)
    for rows, _ in pending.batches():
        check_keys(txn, target, insert_rows(txn, target, rows))
