"""Atomic commit of transactions that contain DDL.

The statements are re-executed against the definitions current at the commit or its log position. The rows are validated
against the resulting tables. Nothing is published until all checks have passed.

Rows identify tables by id, and new ids are reproducible only from the same starting dictionary. Concurrent DDL
therefore aborts a transaction that also wrote rows. A DDL-only transaction commits if its statements are still valid.

A transaction may have copied the rows of a table that it alters or drops. Such a table counts as scanned, so a
concurrent write to it aborts the transaction (`Transaction.replaced_tables`).
"""

import contextlib
import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from exdbsql.engine.ddl.definitions import (
    SchemaChange,
    finish_definitions,
    install_schema_change,
    prepare_schema_change,
)
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import StoreDots, new_dots
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import commits, constraints
from exdbsql.engine.txn.catalogs import PrivateCatalog
from exdbsql.engine.txn.certification import CertificationHistory, certify, resolve
from exdbsql.engine.txn.commits import Changes, DefinitionChange, PreparedCommit
from exdbsql.engine.txn.foreign_key_checks import links_to_recheck
from exdbsql.engine.txn.foreign_keys import NO_LINKS, ForeignKeyGraph, foreign_key_graph
from exdbsql.engine.txn.read_set import ReadSet, TableReads
from exdbsql.engine.txn.rebuilds import rebuilt, same_key
from exdbsql.engine.txn.serializable import SerializableTransaction, check_pending, check_reads, local_part
from exdbsql.engine.txn.serialized_read_set import SerializedReads, certify_reads, serialize_reads
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.write_set import WriteSet, write_set_of
from exdbsql.schema.base.coercion_rules import old_rules
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.model.ddl_statements import DdlStatement
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState


def fingerprint(dictionary: Dictionary) -> str:
    """Return a value that is equal for dictionaries on which DDL has identical results, including ids."""
    ids = sorted([(table.id, table.name) for table in dictionary.tables.values()])
    ids += sorted([(sequence.id, sequence.name) for sequence in dictionary.sequences.values()])
    return hashlib.sha256(repr((dictionary.digest(), dictionary.next_table_id, ids)).encode()).hexdigest()


def commit_with_ddl(database: "EngineState", transaction: Transaction, catalog: PrivateCatalog) -> None:
    """Commit without the log; called under no lock.

    Raises:
        ConflictError: another transaction changed the same rows or definitions first.
        IntegrityError, ProgrammingError: what others committed meanwhile does not fit.
    """
    changes = commits.changes_of(transaction)
    with database.commit_lock:
        schema_change = _checked(database, transaction, catalog, changes, transaction)
        placed = _placed(changes, schema_change)
        dots = new_dots(database.origin, placed)
        schema_change.moved_sequences = catalog.moved_sequences
        texts = [step.text for step in catalog.steps]
        redo, version = database.redo, -1
        is_written = redo is None
        try:
            is_written = is_written or redo.definitions(texts, catalog.moved_sequences, placed, dots)  # type: ignore[union-attr]
            install_schema_change(database, schema_change)
            version = database.head[0]
            database.publish(placed, database.head[1], dots, is_written=True)
        except BaseException:
            if is_written:
                _finish(database, schema_change, placed, dots, version)
            raise


def _finish(
    database: "EngineState", schema_change: SchemaChange, placed: Changes, dots: list[StoreDots], version: int
) -> None:
    """An interrupt came between what belongs together; `version` is that of the definitions, or -1 where they are
    not in force.
    """
    finish_definitions(database, schema_change)
    while version in (-1, database.head[0]):
        version = database.head[0]
        with contextlib.suppress(KeyboardInterrupt, SystemExit):  # further ones only start this again
            database.publish(placed, database.head[1], dots, is_written=True)


def prepare_with_ddl(
    database: "EngineState",
    transaction: Transaction,
    catalog: PrivateCatalog,
    announce: Callable[[PreparedCommit], None] | None,
) -> PreparedCommit:
    """The first of two steps of a commit through the log; as ``Database.prepare_commit``, under no lock."""
    changes = commits.changes_of(transaction)
    replicated, local = commits.split_by_kind(changes)
    reads = public_reads(catalog, transaction.reads) if isinstance(transaction, SerializableTransaction) else {}
    base = fingerprint(catalog.base) if changes or catalog.moved_sequences else ""
    prepared = PreparedCommit(
        write_set_of(
            replicated, transaction.position, serialize_reads(commits.with_replaced_tables(reads, transaction))
        ),
        local,
        local_part(reads) or None,
        definitions=DefinitionChange(
            base, tuple(step.text for step in catalog.steps), catalog.moved_sequences, catalog.dictionary
        ),
    )
    if announce is not None:
        announce(prepared)
    with database.commit_lock:
        if transaction.snapshot < database.state_replaced_at:
            raise constraints.replaced_state_conflict()
        _checked(database, transaction, catalog, changes, prepared)
        prepared.reserved_in = commits.reserve(local, prepared, catalog.links)
        if prepared.local_reads:
            database.pending_reads[prepared] = prepared.local_reads
    return prepared


def prepare_with_ddl_again(
    database: "EngineState", texts: Sequence[str], written: Mapping[int, Mapping[Key, Row | None]]
) -> PreparedCommit | None:
    """Restore the reservations of `prepare_with_ddl` after a restart. The caller holds the commit lock.

    Certification decides whether the rows fit, so the statements are not run on them. Empty placeholder tables receive
    the transaction's writes.

    Args:
        database: where the outcome is still to come.
        texts: the statements.
        written: by the id of a table, what the transaction has changed of node-local tables.

    Returns:
        None if the statements do not fit the dictionary: it is another one since, and the commit is aborted.
    """
    made = database.dictionary
    try:
        for statement in parse_ddl("\n;\n".join(texts), made.types):
            made = made.with_ddl(statement)
    except Error:
        return None
    if any(made.table_by_id(table_id) is None for table_id in written):
        return None
    tables = {name: _without_rows(database, made, table) for name, table in made.tables.items()}
    by_id = {store.definition.id: store for store in tables.values()}
    local: Changes = [(by_id[table_id], writes) for table_id, writes in written.items()]
    prepared = PreparedCommit(WriteSet(0, ()), local, definitions=DefinitionChange("", tuple(texts), {}, made))
    prepared.reserved_in = commits.reserve(local, prepared, foreign_key_graph(made, tables))
    return prepared


def _without_rows(database: "EngineState", made: Dictionary, table: Table) -> TableStore:
    """A table of the dictionary `made`: the database's own where it is the same."""
    store = database.tables_by_id.get(table.id)
    if store is None:
        store = TableStore(table, 0)
    elif store.definition == table and database.dictionary.indexes_of(store.name) == made.indexes_of(table.name):
        return store
    return rebuilt(store, table, made, {}, 0)


def _checked(
    database: "EngineState", transaction: Transaction, catalog: PrivateCatalog, changes: Changes, holder: object
) -> SchemaChange:
    """What the commit would put into force, once all checks against the newest state are passed."""
    if (changes or catalog.moved_sequences) and database.dictionary is not catalog.base:
        raise definitions_conflict()
    commits.check_replaced_tables(transaction)
    statements = [step.statement for step in catalog.steps]
    written = {store.definition.id: writes for store, writes in changes}
    schema_change = prepare_schema_change(database, statements, written=written, in_log=database.in_cluster)
    for store, writes in changes:
        _check_origin(store, writes, catalog, transaction.snapshot)
        if store.reserved.keys:
            constraints.check_reservations(store, writes, holder)
    placed = _placed(changes, schema_change)
    for store, writes in placed:
        violation = constraints.newest_violation(store, writes)
        if violation is not None:
            raise violation
    links = links_to_recheck(
        schema_change.links,
        database.tables_by_id,
        lambda store: store.changed_at > transaction.snapshot or bool(store.reserved),
    )
    commits.check_references(links, placed, None, holder)
    database.check_rewrite(database.tables.values(), schema_change.stores.values(), changes)
    if isinstance(transaction, SerializableTransaction):
        transaction.reads = public_reads(catalog, transaction.reads)
        check_reads(database, transaction)
        check_pending(database.pending_reads.values(), changes, local_part(transaction.reads), holder)
    return schema_change


def _install(database: "EngineState", schema_change: SchemaChange, sequences: Mapping[int, int]) -> None:
    schema_change.moved_sequences = sequences
    install_schema_change(database, schema_change)


def _check_origin(store: TableStore, writes: Mapping[object, object], catalog: PrivateCatalog, snapshot: int) -> None:
    """First committer wins, on the table of the database that the transaction's own one was made from."""
    origin = catalog.copied.get(store, store)
    if origin.dropped or origin.renamed_at > snapshot:
        raise constraints.missing_table_conflict(origin.name)
    if origin.changed_at <= snapshot:
        return
    if same_key(origin.definition, store.definition):
        commits.check_first_committer(origin, writes, snapshot)  # type: ignore[arg-type]  # only the keys are read
    else:
        raise constraints.missing_table_conflict(origin.name)


def _placed(changes: Changes, schema_change: SchemaChange) -> Changes:
    """The changes, in the tables that are there after the schema change, which excludes temporary tables."""
    return [
        (schema_change.stores.get(store.definition.id, store), writes)
        for store, writes in changes
        if store.definition.is_temporary or store.definition.id in schema_change.stores
    ]


def keeps_references_to_writes(transaction: Transaction, catalog: PrivateCatalog) -> bool:
    """Whether an altered table references a written one. Feature level 1 validates it without the written rows."""
    written = {store for store, _ in commits.changes_of(transaction)}
    return any(
        child in catalog.copied and reference.parent in written
        for child, references in catalog.links.outgoing.items()
        for reference in references
    )


def definitions_conflict() -> ConflictError:
    """Another transaction has changed definitions meanwhile."""
    return ConflictError("another transaction changed the definitions first", hint="Run the transaction again.")


def public_reads(catalog: PrivateCatalog, reads: ReadSet) -> ReadSet:
    """Map reads to the shared tables. Reading a private copy counts as scanning its original."""
    public: ReadSet = {}
    for store, read in reads.items():
        origin = catalog.copied.get(store)
        if origin is not None:
            whole = public[origin] = TableReads()
            whole.read_all()
        elif store.changed_at > 0 and store not in public:
            public[store] = read
    return public


@dataclass(slots=True)
class _PreparedTables:
    """What certification looks at: the tables as they would be."""

    tables_by_id: dict[int, TableStore]
    certification: CertificationHistory
    links: ForeignKeyGraph


def apply_with_ddl(
    database: "EngineState",
    position: int,
    origin_node: int,
    base: str,
    statements: Iterable[DdlStatement],
    sequences: Mapping[int, int],
    write_set: WriteSet,
    prepared: PreparedCommit | None,
) -> Error | None:
    """Certify and apply an entry of definitions and rows; called under the commit lock (R2).

    Returns:
        None if it committed; else the error, the same on every node.
    """
    outcome, schema_change = _outcome(database, position, base, statements, write_set)
    changes: Changes = []
    if outcome is None:
        assert schema_change is not None
        _install(database, schema_change, sequences)
        changes = resolve(database, write_set)
        database.certification.remember(position, origin_node, changes)
        if prepared is not None and prepared.is_open:
            changes = changes + _placed(prepared.local_changes, schema_change)
    if prepared is not None:
        database.close_prepared(prepared)
    with old_rules(False):  # indexes hold current values, whichever rules the statements have
        database.publish(changes, position)
    return outcome


def _outcome(
    database: "EngineState", position: int, base: str, statements: Iterable[DdlStatement], write_set: WriteSet
) -> tuple[Error | None, SchemaChange | None]:
    if base and fingerprint(database.dictionary) != base:
        return definitions_conflict(), None
    conflict = _certify_read_set(database, write_set.read_set, write_set.snapshot_position)
    if conflict is not None:
        return conflict, None
    try:
        written = {table.table_id: table.rows for table in write_set.tables}
        schema_change = prepare_schema_change(database, statements, written=written, in_log=True)
    except Error as error:
        return error, None
    rows = WriteSet(write_set.snapshot_position, write_set.tables)
    # The first command of a log meets the state that its origin checked it against, so its foreign keys are not checked
    # again. Seed rows rely on this: they may be older than a NOT VALID foreign key.
    links = schema_change.links if database.applied_position else NO_LINKS
    links = links_to_recheck(
        links,
        database.tables_by_id,
        lambda store: any(changed_at > rows.snapshot_position for changed_at, _ in store.touched.values()),
    )
    prepared_tables = _PreparedTables(schema_change.stores, database.certification, links)
    with old_rules(False):
        return certify(prepared_tables, position, rows), schema_change


def _certify_read_set(
    database: "EngineState", read_set: Sequence[SerializedReads], snapshot_position: int
) -> ConflictError | None:
    """What was read, against the tables before the statements: as these were it was read."""
    for table_reads in read_set:
        conflict = certify_reads(table_reads, database.tables_by_id, database.certification, snapshot_position)
        if conflict is not None:
            return conflict
    return None
