"""Applies uncommitted DDL to a transaction's private catalog. This is the only place that executes a statement.

The catalog holds the new dictionary and a private table for each one created or altered
(:mod:`exdbsql.engine.ddl.altered_rows`). Each statement produces a new immutable catalog, so a rollback only restores an
earlier one. The commit logs the difference from the starting catalog (:mod:`exdbsql.engine.ddl.resolution`).

With waiting locks, :mod:`exdbsql.engine.ddl.rebase` follows the DDL that others commit meanwhile.
"""

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

from exdbsql.engine.ddl.alterations import check_expressions, check_now, single_steps, type_changes
from exdbsql.engine.ddl.altered_rows import Action, altered_by
from exdbsql.engine.ddl.definition_changes import is_same_table, only_renames, only_validates
from exdbsql.engine.ddl.new_columns import computes_values, fill, volatile_column, with_key_last
from exdbsql.engine.ddl.progress import in_slices
from exdbsql.engine.ddl.referenced_partitions import check_unreferenced, shrunk_references
from exdbsql.engine.disk.binding import require_rocksdb
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.altered_table import AlteredTable
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.deferral import deferrable_constraints
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_keys import Reference, relinked
from exdbsql.engine.txn.sequences import UNUSED, restarted_by
from exdbsql.engine.txn.writes.references import check_parents
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.changed_objects import changed_sequences, changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.late_constraints import is_in_marked_tree, with_late_constraints
from exdbsql.schema.model.objects.table import REPLICATED, ForeignKey, Table
from exdbsql.schema.model.partitioning.partition_changes import detached_leaves, narrowed_leaves
from exdbsql.schema.model.statements.ddl_statements import AlterTable, AlterType, DdlStatement
from exdbsql.schema.sqlstate import INVALID_COLUMN_DEFINITION
from exdbsql.schema.structures.copies import replace

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

Changed = list[tuple[Table | None, Table | None]]


def execute_privately(
    transaction: Transaction, catalog: PrivateCatalog, step: DdlStatement, *, in_cluster: bool = False
) -> PrivateCatalog:
    """The catalog after one more statement; rows that the transaction has written move to the tables it makes.

    Raises:
        ProgrammingError: the statement does not fit the dictionary.
        IntegrityError, DataError: rows that the transaction sees do not fit the new definitions.
        DdlNotSupportedError: `in_cluster`, and the outcome depends on rows that other nodes do not have.
    """
    after = catalog
    for statement, made in single_steps(catalog.dictionary, with_key_last(step, catalog.dictionary)):
        before = after.dictionary
        _refuse_using_for_generated(statement, before)
        check_expressions(before, made)
        after = _with_sequences(after, with_tables(transaction, after, statement, made, in_cluster), statement)
        if isinstance(statement, AlterTable) and (table := made.tables.get(statement.name)) is not None:
            position = volatile_column(statement, made, table)
            if position is not None and after.store_of(table) in transaction.by_table:
                earlier = deferrable_constraints(before, before.tables[table.name])
                deferred = {key.name for key in earlier if transaction.deferral.is_deferred(key)}
                fill(transaction, after, after.store_of(table), position, deferred)
    return catalog if after is catalog else replace(after, steps=(*after.steps, step))


def _refuse_using_for_generated(statement: DdlStatement, before: Dictionary) -> None:
    if not isinstance(statement, AlterTable) or (table := before.tables.get(statement.name)) is None:
        return
    for action in type_changes(statement):
        if action.using and table.column(action.name).generated is not None:
            raise ProgrammingError(
                "cannot specify USING when altering type of generated column",
                sqlstate=INVALID_COLUMN_DEFINITION,
                detail=f'Column "{action.name}" is a generated column.',
            )


def _changed_by(statement: DdlStatement, before: Dictionary, made: Dictionary) -> Changed:
    """The tables whose definitions, indexes or rows an action changes."""
    changed = changed_tables(before, made)
    table = before.tables.get(statement.name) if isinstance(statement, AlterTable) else None
    if table is not None and computes_values(statement, before, table) and all(old != table for old, _ in changed):
        return [*changed, (table, made.tables[table.name])]
    return changed


def with_tables(
    transaction: Transaction, catalog: PrivateCatalog, statement: DdlStatement, made: Dictionary, in_cluster: bool
) -> PrivateCatalog:
    """The catalog with the dictionary that one step has made, and with the tables for it."""
    before = catalog.dictionary
    changed = _changed_by(statement, before, made)
    keeps_rows = isinstance(statement, AlterType)  # A renamed label only changes the text of a bound.
    narrowed, detached = ({}, set()) if keeps_rows else (narrowed_leaves(before, made), detached_leaves(before, made))
    for table_id in sorted({*narrowed, *detached} - {new.id for _, new in changed if new is not None}):
        changed.append((before.table_by_id(table_id), made.table_by_id(table_id)))
    if not changed:
        return replace(catalog, dictionary=made)
    own, altered, actions = dict(catalog.own), dict(catalog.altered), []
    for old, new in changed:
        if new is not None and new.storage == "disk" and (old is None or old.storage != "disk"):
            require_rocksdb("storage = disk")
        if old is not None and new is not None:
            is_shared = old.id in catalog.shared
            rows_differ = in_cluster and is_shared and new.kind is not REPLICATED
            proven = _proven_keys(catalog, new) if rows_differ else ()
            facts = is_shared, rows_differ, catalog.base, proven, narrowed.get(new.id), new.id in detached
            actions.append(Action(statement, before, old, made, new, *facts))
        elif new is not None:
            own[new.id] = rebuilt(new_table(new, 0, sized=transaction.counts_memory), new, made, {}, 0)
        elif old is not None:
            own.pop(old.id, None)
            altered.pop(old.id, None)
    if (marked := with_late_constraints(made, _tables_to_mark(made, changed, actions))) is not made:
        return with_tables(transaction, catalog, statement, marked, in_cluster)
    for action in actions:
        transaction.deferral = transaction.deferral.after_change(action.old, action.new)
        if names := action.kept_deferrables:
            transaction.deferral = transaction.deferral.renamed(names)
        if (table := _after_action(transaction, catalog, action)) is not None:
            own[action.new.id] = table.store
            if action.is_shared:
                altered[action.new.id] = table
    after = replace(catalog, dictionary=made, own=own, altered=altered, reshaped=_reshaped(catalog, statement, changed))
    replaced = [(None if old is None else catalog.store_of(old), new) for old, new in changed]
    after = replace(after, graph=relinked(catalog.graph, made, replaced, after.store_of))
    for action in actions:
        _check_new_references(transaction, after, action)
    for reference, former, lost in shrunk_references(catalog.graph, after.graph):
        check_unreferenced(reference, former, lost, _referencing_rows(transaction, after, reference))
    return after


def _tables_to_mark(made: Dictionary, changed: Changed, actions: list[Action]) -> list[Table]:
    """The later steps of one statement start from a dictionary that lacks the marks of the earlier ones."""
    late = [one.new for one in actions if one.new.on_error == "quarantine" and one.is_late]
    return late + [
        new for old, new in changed if new and (old and old.has_late_constraints or is_in_marked_tree(made, new))
    ]


def _after_action(transaction: Transaction, catalog: PrivateCatalog, action: Action) -> AlteredTable | None:
    """The table after an action, or None if the transaction goes on using the committed table."""
    old, new, store = action.old, action.new, catalog.store_of(action.old)
    if (
        store.is_committed
        and not action.changes_bounds
        and is_same_table(old, new)
        and action.before.indexes_of(old.name) == action.made.indexes_of(new.name)
        and not computes_values(action.statement, action.before, old)
    ):
        return None
    if not transaction.can_read(store):
        raise constraints.altered_table_conflict(store.name)
    transaction.note_alteration(catalog.origin_of(store))
    if store.is_committed and only_validates(action.statement) and not action.rows_differ:
        # Other transactions check their rows against a NOT VALID constraint, so they may go on writing.
        check = action.row_change()
        seen = partial(_rows_of, transaction, store, None)
        for rows in in_slices(transaction, f"checking table {store.name}", seen(), store.count()):
            for row in rows:
                check(row)
        check_now(action.statement, old, action.made, new, seen, transaction)
        return None
    previous = catalog.altered.get(old.id) or AlteredTable.unaltered(store, transaction.snapshot)
    with_sequences = partial(_with_sequences, catalog, replace(catalog, dictionary=action.made), action.statement)
    altered = altered_by(action, transaction, previous, with_sequences)
    seen = partial(_rows_of, transaction, altered.store, altered)
    check_now(action.statement, old, action.made, new, seen, transaction)
    return altered


def _proven_keys(catalog: PrivateCatalog, table: Table) -> tuple[ForeignKey, ...]:
    """The foreign keys of `table` that hold for all committed rows. `catalog` precedes the action that made `table`.

    The node-local rows of all nodes satisfy an added key without a check in two cases:

    - The transaction has dropped the same key, as Django does around a change of type. It has held on all nodes
      meanwhile.
    - The transaction has added its columns without a default, as Alembic does.
    """
    base, child = catalog.base.table_by_id(table.id), catalog.dictionary.table_by_id(table.id)
    if base is None or child is None:
        return ()
    committed = {
        (key.columns, catalog.base.tables[key.parent].id, key.parent_columns, key.match_full)
        for key in base.foreign_keys
        if key.is_valid
    }
    sources = catalog.altered[table.id].mapping.sources if table.id in catalog.altered else ()
    only_nulls = {child.columns[at].name for at, source in enumerate(sources) if source.is_null}

    def is_proven(key: ForeignKey) -> bool:
        if (parent := catalog.dictionary.tables.get(key.parent)) is None:
            return False
        if only_nulls.issuperset(key.columns):
            return True
        columns = _committed_names(catalog, child, key.columns)
        return (columns, parent.id, _committed_names(catalog, parent, key.parent_columns), key.match_full) in committed

    return tuple(filter(is_proven, table.foreign_keys))


def _committed_names(catalog: PrivateCatalog, table: Table, names: tuple[str, ...]) -> tuple[str, ...] | None:
    """The names that columns have in the committed table, or None if one has other values."""
    if not all(map(table.has_column, names)):
        return None
    if (altered := catalog.altered.get(table.id)) is None:
        return names
    sources = [altered.mapping.sources[at] for at in table.column_positions(names)]
    former = altered.origin.definition.column_names
    found = tuple(former[one.position] for one in sources if one.position is not None and not one.is_computed)
    return found if len(found) == len(names) else None


def _rows_of(transaction: Transaction, store: StoredTable, altered: AlteredTable | None) -> Iterable[Row]:
    """The rows that the transaction sees. A table that is not filled has no writes."""
    return transaction.scan_in_batches(store) if altered is None or altered.is_filled else altered.rows().values()


def _check_new_references(transaction: Transaction, catalog: PrivateCatalog, action: Action) -> None:
    """Rows that the transaction sees must fulfil new foreign keys, and those from or to a column with new values."""
    if only_renames(action.statement):
        return
    store, columns = catalog.store_of(action.new), action.retyped_columns
    for reference in catalog.graph.outgoing.get(store, ()):
        key = reference.key
        if key.is_valid and (key not in action.old.foreign_keys or columns.intersection(key.columns)):
            if _has_only_nulls(catalog, reference):
                own = transaction.by_table[store].writes if store in transaction.by_table else {}
                _check_rows(transaction, catalog, reference, filter(None, own.values()), len(own))
                continue
            _check_reference(transaction, catalog, reference)
            if action.new.id in catalog.altered and not action.rows_differ:  # R2: no node-local row decides.
                catalog.altered[action.new.id].has_new_references = True
    for reference in catalog.graph.incoming.get(store, ()) if columns else ():
        if reference.key.is_valid and columns.intersection(reference.key.parent_columns):
            _check_reference(transaction, catalog, reference)


def _has_only_nulls(catalog: PrivateCatalog, reference: Reference) -> bool:
    """Whether the referencing columns are new, and NULL in every committed row."""
    altered = catalog.altered.get(reference.child.definition.id)
    return altered is not None and all(altered.mapping.sources[at].is_null for at in reference.child_positions)


def _referencing_rows(transaction: Transaction, catalog: PrivateCatalog, reference: Reference) -> Iterable[Row]:
    child = reference.child
    if not transaction.can_read(child):
        raise constraints.altered_table_conflict(child.name)
    return _rows_of(transaction, child, catalog.altered.get(child.definition.id))


def _check_reference(transaction: Transaction, catalog: PrivateCatalog, reference: Reference) -> None:
    rows = _referencing_rows(transaction, catalog, reference)
    _check_rows(transaction, catalog, reference, rows, catalog.origin_of(reference.child).count())


def _check_rows(
    transaction: Transaction, catalog: PrivateCatalog, reference: Reference, rows: Iterable[Row], count: int
) -> None:
    for some in in_slices(transaction, f"checking constraint {reference.key.name}", rows, count):
        for store in reference.parent_stores:
            catalog.filled(store.definition.id)
        check_parents(transaction, reference, some)


def _with_sequences(before: PrivateCatalog, after: PrivateCatalog, statement: DdlStatement) -> PrivateCatalog:
    changed = changed_sequences(before.dictionary, after.dictionary)
    restarted = restarted_by(statement, after.dictionary)
    if not changed and not restarted:
        return after
    after.sequence_values.follow_options(before.dictionary, after.dictionary)
    for sequence_id, upcoming in restarted.items():
        after.sequence_values.set(sequence_id, upcoming, UNUSED)
    created = {new.id for old, new in changed if old is None and new is not None}
    own = after.own_sequences | created | restarted.keys()
    return replace(after, own_sequences=own, restarted={**after.restarted, **restarted})


def _reshaped(catalog: PrivateCatalog, statement: DdlStatement, changed: Changed) -> dict[StoredTable, bool]:
    """`PrivateCatalog.reshaped` after one more action."""
    reshaped = dict(catalog.reshaped)
    for old, new in changed:
        if old is None or (origin := catalog.shared.get(old.id)) is None:
            continue
        if new is None or new.name != old.name or computes_values(statement, catalog.dictionary, old):
            reshaped[origin] = True
        elif (columns := [(c.name, c.type) for c in new.columns]) != (
            former := [(c.name, c.type) for c in old.columns]
        ):
            reshaped[origin] = reshaped.get(origin, False) or columns[: len(former)] != former
    return reshaped
