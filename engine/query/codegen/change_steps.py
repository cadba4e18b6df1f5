"""Decides which steps the changes of a statement need, and whether rows may take a step together."""

from collections.abc import Sequence

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.codegen.harmless import is_column
from exdbsql.engine.query.codegen.sequence_calls import uses_sequences
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import CteScan, Derived, ParamRows, Plan, PointAccess, Project, Scan, Values, walk
from exdbsql.engine.query.ir.statements import (
    GIVEN_COLUMNS,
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
from exdbsql.engine.query.ir.volatility import called_routines, evaluated_parts, uses_system_tables
from exdbsql.engine.txn.lock_needs import key_columns
from exdbsql.engine.txn.writes.conflicts import FEW_ROWS, arbiter_indexes
from exdbsql.schema.isolation.lock_modes import PROBE, REPLACED, UPDATED
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import keys_to_rows


def has_one_row(source: Plan) -> bool:
    """Whether a plan is one row of VALUES, or finds a row by its primary key."""
    if isinstance(source, Values):
        return len(source.rows) == 1
    return isinstance(source, Scan) and isinstance(source.access, PointAccess)


def given_rows(source: Plan) -> int | None:
    """The approximate number of rows of a VALUES list, or None for another plan."""
    if isinstance(source, Project) and isinstance(source.child, ParamRows):
        return source.child.count
    if isinstance(source, Project) and isinstance(source.child, Derived) and source.child.alias == GIVEN_COLUMNS:
        source = source.child.plan
    return len(source.rows) if isinstance(source, Values) else None


def assigned_columns(row: CheckedRow, values: Sequence[Expr], old_rel: int) -> frozenset[int]:
    """The positions at which a new row may differ from the row of relation `old_rel`."""
    assigned = frozenset(at for at, value in enumerate(values) if not is_column(value, old_rel, at))
    return assigned.union(at for at, _ in row.generated)


def conflict_mode(conflict: OnConflict, store: StoredTable) -> int:
    """The lock of ON CONFLICT on an existing row. A key from ``excluded`` usually stays, or else its check locks it."""
    if (values := conflict.new_row) is None:
        return PROBE
    rels = conflict.old_rel, conflict.excluded_rel
    keys = (at for at in key_columns(store) if store.definition.columns[at].generated is None)
    return UPDATED if all(any(is_column(values[at], rel, at) for rel in rels) for at in keys) else REPLACED


def calls_volatile(value: object) -> bool:
    """Whether plans or expressions call a volatile routine, or a function on system tables."""
    return uses_system_tables(value) or any(routine.volatility == "volatile" for routine in called_routines(value))


def reads_tables(clauses: object) -> bool:
    """Whether parts of a change read a table, directly or through a common table."""
    return any(isinstance(node, (Scan, CteScan)) for node in walk(as_tuple(clauses)))


def has_before_triggers(change: Change, event: str = "") -> bool:
    """Whether a change has BEFORE or INSTEAD OF triggers, for one of its events or for any."""
    firing = change.row.firing
    if firing is None:
        return False
    return firing.precedes_in_leaves or any(
        one.timing != "AFTER" and not {*one.events}.isdisjoint((event,) if event else firing.events)
        for one, _ in firing.own.triggers
    )


def is_observed(bound: BoundStatement, catalog: Catalog) -> bool:
    """Whether a routine or another part can see or change rows in between. Each row is then written before the next."""
    if bound.uses_system_tables or may_change_a_row_twice(bound) or any(map(has_before_triggers, bound.changes)):
        return True
    if bound.is_batch:  # COPY must know the line at which a routine fails.
        return bound.has_triggers or any(called_routines(evaluated_parts(bound)))
    if not catalog.dictionary.routines:
        return False
    # Any routine may call a volatile one. That matters once a row is written, or was read in order to be replaced.
    if only_inserts(bound):
        exposed = as_tuple(tuple((change.returning, change.row) for change in bound.changes))
    else:
        firings = (change.row.firing for change in bound.changes)
        exposed = evaluated_parts(bound), tuple(when for one in firings if one for _, when in one.own.triggers)
    return calls_volatile(evaluated_parts(bound)) or any(called_routines(exposed))


def reads_after_writes(bound: BoundStatement) -> bool:
    """Whether a statement that is not observed may read a table after its first write."""
    match bound.change:
        case _ if bound.change is None or len(bound.changes) > 1 or reads_tables(bound.change.row):
            return True
        case change if change.row.table.partition_key is not None and reads_tables((change.row, as_tuple(change)[2:])):
            return True
        case Insert(conflict=conflict, returning=returning, source=source) if conflict is not None:
            later = as_tuple((conflict, returning))  # With sequence calls in these, the source is read row by row.
            return reads_tables(later) or (uses_sequences(later) and reads_tables((source,)))
        case Insert(source=source, returning=returning) if given_rows(source) is None:
            return reads_tables((returning,))
        case Merge(whens=whens, returning=returning):
            return reads_tables((whens, returning))
    return False


def has_batches(bound: BoundStatement, change: Change, *, is_observed: bool) -> bool:
    """Whether a change may have more rows than fit into memory."""
    if has_one_row(change.source):
        return False
    if bound.is_batch:  # Otherwise COPY runs the statement once for each batch.
        return only_inserts(bound) and (is_observed or references_itself(change.row.table))
    return given_rows(change.source) is None


def only_inserts(bound: BoundStatement) -> bool:
    """Whether no later row of a statement can free a key."""
    return all(isinstance(change, Insert) and change.conflict is None for change in bound.changes)


def references_itself(table: Table) -> bool:
    """Whether a row may reference one that its statement inserts later."""
    if table.partition_key is not None:  # Its leaves may have further keys.
        return True
    return any(key.parent == table.name or table.partition_of for key in table.foreign_keys)


def queues_events(change: Change, catalog: Catalog) -> bool:
    """Whether a change needs a `Statement`, for triggers, referential actions, new primary keys or orphans."""
    table = change.row.table
    if change.row.firing is not None or isinstance(change, Merge) or table.partition_key is not None:
        return True
    if isinstance(change, Delete):
        return any(keys_to_rows(catalog.dictionary, table.name))
    if not (assigned := _updated_columns(change)):
        return False
    return _changes_identity(table, assigned, catalog) or not all(key.is_valid for key in table.foreign_keys)


def _changes_identity(table: Table, assigned: frozenset[int], catalog: Catalog) -> bool:
    """Whether one of the columns is part of the primary key, or is referenced."""
    referenced = [name for _, key in keys_to_rows(catalog.dictionary, table.name) for name in key.parent_columns]
    return not assigned.isdisjoint((*table.key_positions, *table.column_positions(tuple(referenced))))


def may_reorder(change: Change, catalog: Catalog) -> bool:
    """Whether a MERGE or an upsert may write its updated rows before the new rows that precede them."""
    table = change.row.table
    if change.row.firing is not None or change.row.is_view or 0 < (given_rows(change.source) or 0) <= FEW_ROWS:
        return False
    if isinstance(change, Merge):
        sets = (
            assigned_columns(change.row, one.row, change.target_rel) for one in change.whens if one.action == "update"
        )
        keeps_order = table.partition_key is None or not {"INSERT", "DELETE"} <= {*events_of(change)}
        return keeps_order and not any(_changes_identity(table, one, catalog) for one in sets)
    if not isinstance(change, Insert) or (conflict := change.conflict) is None:
        return False
    indexes = arbiter_indexes(catalog.table(table.name), tuple(key.name for key in conflict.arbiters))
    if not all(index.unique for index in indexes) or (table.partition_key and not conflict.arbiters):
        return False
    if (values := conflict.new_row) is None:
        return True
    if len(indexes) != 1 or indexes[0].is_computed:
        return False
    positions = indexes[0].positions
    assigned = _updated_columns(change) - {at for at in positions if is_column(values[at], conflict.excluded_rel, at)}
    return assigned.isdisjoint(positions) and not _changes_identity(table, assigned, catalog)


def final_checks(change: Change, catalog: Catalog, *, only_updates: bool = False) -> list[str]:
    """The functions that check the keys of a change that queues no events, or only those of its updated rows."""
    if not isinstance(change, (Insert, Update)):
        return []
    table, indexes = change.row.table, catalog.table(change.row.table.name).checked_indexes
    inserts = isinstance(change, Insert) and not only_updates
    written = frozenset(range(len(table.columns))) if inserts else _updated_columns(change)
    has_values = any(index.is_computed or not written.isdisjoint(index.positions) for index in indexes)
    has_references = any(not written.isdisjoint(table.column_positions(key.columns)) for key in table.foreign_keys)
    return ["check_keys"] * has_values + ["check_references"] * has_references


def _updated_columns(change: Insert | Update) -> frozenset[int]:
    if isinstance(change, Update):
        return assigned_columns(change.row, change.new_row, change.target_rel)
    if (conflict := change.conflict) is None or conflict.new_row is None:
        return frozenset()
    return assigned_columns(change.row, conflict.new_row, conflict.old_rel)


def may_change_a_row_twice(bound: BoundStatement) -> bool:
    """Whether two parts update or delete in one table. The later one must skip the rows that the earlier one changed."""
    changed = (change.row.table for change in bound.changes if events_of(change) != ("INSERT",))
    tables = [None if table.partition_key or table.partition_of else table.name for table in changed]  # may be one tree
    return len(set(tables)) < len(tables)
