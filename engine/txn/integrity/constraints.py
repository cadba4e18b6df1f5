"""PRIMARY KEY, UNIQUE and EXCLUDE checks, and the errors for violations and conflicts.

Three checks preserve constraint integrity (R1) under any interleaving:

- At the end of a statement, against the transaction's view (`seen_clash`).
- At a local commit or a prepare, against the newest rows and other commits' reservations.
- For replicated tables, on every node, against the state at the transaction's log position.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, Final, NoReturn

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import exclusions
from exdbsql.schema.errors import ConflictError, Error, IntegrityError
from exdbsql.schema.model.objects.table import PADDING_RULE, IndexColumn
from exdbsql.schema.model.text.canonical import called_function
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.sqlstate import CHECK_VIOLATION, EXCLUSION_VIOLATION, UNIQUE_VIOLATION
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.text_types import value_in_message

_MANY: Final = 8
"""So many rows are looked at together first."""

_MANY_WRITES: Final = 64
"""Up to this number of writes to a table, `may_collide` leaves the test to its caller."""


def key_text(store: StoredTable, key: Key) -> str:
    """A key as conflicts name it: ``(id)=(7)``. Programs read it, so its values do not follow the session's formats."""
    if store.primary is None:
        return f"row {key}"
    return index_value_text(store.primary, key, show=str)


def index_value_text(
    index: Index, value: Any, row: Row | None = None, show: Callable[[Any], str] = value_in_message
) -> str:
    """A value of an index as messages show it: ``(a, b)=(1, 2)``."""
    parts = (value,) if index.width == 1 else value
    if index.is_computed:
        parts = [_shown(index, part, one, row) for part, one in zip(index.definition, parts, strict=True)]
    return f"({', '.join(map(_part_text, index.definition))})=({', '.join(map(show, parts))})"


def _shown(index: Index, part: IndexColumn, value: Any, row: Row | None) -> Any:
    """A sort key does not give back its text, so only the row can supply it."""
    table = index.store.definition
    if row is not None and part.key_rule is not None and part.expression is None:
        return row[table.column_index(part.name)]
    inputs = referenced_columns(part.expression) if part.expression else ()
    rules = {part.key_rule, *(one.key_rule for one in table.columns if one.name in inputs)}
    return value if rules <= {None, PADDING_RULE} else "..."


def _part_text(part: IndexColumn) -> str:
    """A part of an index as messages show it; only the call of a function stands without parentheses."""
    if part.expression is None:
        return part.name
    return part.expression if called_function(part.expression) else f"({part.expression})"


def unique_violation(store: StoredTable, index: Index, value: Any, row: Row | None = None) -> IntegrityError:
    """Two rows would share `value` in `index`. `row` is the new one."""
    return IntegrityError(
        f'duplicate key value violates unique constraint "{index.name}"',
        sqlstate=UNIQUE_VIOLATION,
        detail=f"Key {index_value_text(index, value, row)} already exists.",
        table=store.name,
        constraint=index.name,
    )


def exclusion_violation(index: Index, value: Any, other: Any) -> IntegrityError:
    """A row with `value` would conflict with a row that has `other`."""
    return IntegrityError(
        f'conflicting key value violates exclusion constraint "{index.name}"',
        sqlstate=EXCLUSION_VIOLATION,
        detail=f"Key {index_value_text(index, value)} conflicts with existing key {index_value_text(index, other)}.",
        table=index.store.name,
        constraint=index.name,
    )


def violation(index: Index, value: Any, other: Any, row: Row | None = None) -> IntegrityError:
    """The error of a unique index or an exclusion constraint, for a new value and the one that excludes it."""
    if isinstance(index, ExclusionIndex):
        return exclusion_violation(index, value, other)
    return unique_violation(index.store, index, value, row)


def was_looked_for(violation: IntegrityError, arbiters: Iterable[tuple[str, tuple[str, ...]]]) -> bool:
    """Whether an ON CONFLICT has looked for the unique value, as `Transaction.arbiters` says."""
    return violation.sqlstate in (UNIQUE_VIOLATION, EXCLUSION_VIOLATION) and any(
        table == violation.table and (not names or violation.constraint in names) for table, names in arbiters
    )


def unique_conflict(violation: IntegrityError) -> ConflictError:
    """A unique or excluded value was free when the transaction looked, and another one took it meanwhile."""
    value = "a conflicting value" if violation.sqlstate == EXCLUSION_VIOLATION else "the same unique value"
    return ConflictError(
        f"another transaction added a row with {value} to table {violation.table} first",
        detail=violation.detail,
        hint="Run the transaction again.",
        table=violation.table,
    )


def partition_violation(table: str) -> NoReturn:
    """Raise 23514 for a row outside the bounds of a partition."""
    raise IntegrityError(
        f'new row for relation "{table}" violates partition constraint', sqlstate=CHECK_VIOLATION, table=table
    )


def write_conflict(store: StoredTable, key: Key, winner: int | None) -> ConflictError:
    """Another transaction changed `key` first."""
    return _row_conflict(store, key, winner, " first")


def read_conflict(store: StoredTable, key: Key, winner: int | None) -> ConflictError:
    """Another transaction changed what a SERIALIZABLE one has read."""
    return _row_conflict(store, key, winner, ", which affects data that this transaction has read")


def many_changes_conflict(name: str) -> ConflictError:
    """Others changed too many rows of a table to compare them with the reads of a SERIALIZABLE transaction."""
    return ConflictError(
        f"other transactions changed many rows of table {name}, which this transaction has read",
        hint="Run the transaction again.",
        table=name,
    )


def _row_conflict(store: StoredTable, key: Key, winner: int | None, ending: str) -> ConflictError:
    named = key_text(store, key)
    by = "" if winner is None else f" of node {winner}"
    return ConflictError(
        f"another transaction{by} changed {named} of table {store.name}{ending}",
        hint="Run the transaction again.",
        table=store.name,
        key=named,
        winner=winner,
    )


def pending_conflict(store: StoredTable, named: str) -> ConflictError:
    """A prepared commit, whose outcome is not known yet, holds a key or value."""
    return ConflictError(
        f"{named} of table {store.name} is being changed by a commit whose outcome is not known yet",
        hint="Run the transaction again.",
        table=store.name,
        key=named,
    )


def missing_table_conflict(name: str) -> ConflictError:
    """The table was dropped or changed while a transaction had writes to it."""
    return ConflictError(
        f"table {name} was dropped or changed by another transaction", hint="Run the transaction again.", table=name
    )


def altered_table_conflict(name: str) -> ConflictError:
    """The table was rebuilt after a transaction's snapshot, whose rows it does not have."""
    return ConflictError(
        f"table {name} was altered by another transaction after this transaction's snapshot",
        hint="Run the transaction again.",
        table=name,
    )


def held_back_conflict(name: str) -> ConflictError:
    """A READ COMMITTED statement would miss a commit, because its transaction cannot take a new snapshot."""
    return ConflictError(
        f"could not serialize access to table {name} after concurrent changes of a table that this transaction has altered",
        hint="Run the transaction again, or commit the DDL first.",
        table=name,
    )


def changed_source_conflict(name: str, *, takes_locks: bool = False) -> ConflictError:
    """A table changed after a transaction read it, and the transaction empties, rewrites or drops it."""
    remedy = "begin it with LOCK TABLE" if takes_locks else "use SET row_locks = wait"
    return ConflictError(
        f"another transaction changed table {name}, which this transaction has read and then altered, emptied or dropped",
        hint=f"Run the transaction again, or {remedy}.",
        table=name,
    )


def replaced_state_conflict() -> ConflictError:
    """The node took over the cluster's state while the transaction ran."""
    return ConflictError(
        "this node was synchronised with the cluster while the transaction ran", hint="Run the transaction again."
    )


def check_index(
    overlay: Overlay, index: Index, snapshot: int, error: Callable[[Index, Any, Any], IntegrityError] = violation
) -> None:
    """Check all own rows of a table against an index other than the primary key.

    Raises:
        IntegrityError: the result of `error`, if another row that the transaction sees has the value.
        DataError: the expression of the index fails for a row.
    """
    for rows in batches_of(overlay.writes):
        values = {key: index.verify(row) for key, row in yielding(rows.items()) if row is not None}
        if (clash := seen_clash(overlay, index, values, snapshot)) is not None:
            raise error(index, *clash)


def seen_clash(overlay: Overlay, index: Index, values: dict[Key, Any], snapshot: int) -> tuple[Any, Any] | None:
    """The first of the values of own rows that another visible row excludes, with the value of that row."""
    if not index.unique:
        return (
            exclusions.statement_clash(index, overlay, values, snapshot) if isinstance(index, ExclusionIndex) else None
        )
    are_new = not overlay.store.may_contain(index, values.values(), snapshot)
    if are_new and len({*values.values()}) == len(overlay.writes):
        return None
    if (
        are_new
        and type(overlay.writes) is SpilledWrites
        and not overlay.writes.entries(index).repeats_any(values.values())
    ):
        return None
    for key, value in values.items():
        if preempted:
            give_way()
        may_clash = not index.is_null(value) and (not are_new or len(overlay.own_keys(index, value, 2)) > 1)
        if may_clash and _seen_elsewhere(overlay, index, value, key, snapshot):
            return value, value
    return None


def _are_new(index: Index, values: list[Any]) -> bool:
    """Whether values of own rows are distinct, and no committed row has one of them."""
    if index.is_computed:
        values = list(filter(index.holds, values))
    return len(set(values)) == len(values) and not index.store.may_contain(index, values)


def _are_kept(store: StoredTable, index: Index, keys: Collection[Key], values: list[Any]) -> bool:
    """Whether the committed rows of these keys have the same values: then nothing changes in the index."""
    former = store.get_many(keys)
    return all(former) and list(map(index.value_of, former)) == values


def _seen_elsewhere(overlay: Overlay, index: Index, value: Any, key: Key, snapshot: int) -> bool:
    store = overlay.store
    own = [other for other in overlay.own_keys(index, value) if other != key]
    if exclusions.had_value(index, key, value):
        return not all(exclusions.had_value(index, other, value) for other in own)
    return bool(own) or any(other not in overlay.writes for other in store.lookup(index, (value,), snapshot))


def newest_violation(
    store: StoredTable,
    writes: Mapping[Key, Row | None],
    indexes: Iterable[Index] | None = None,
    part: Mapping[Key, Row | None] | None = None,
) -> Error | None:
    """The first unique constraint that `writes` would break among the newest rows, or what the expression of an index
    raises.

    The primary key is not asked. `indexes` limits the check to some of the table's, and `part` to a batch of spilled
    writes.
    """
    try:
        for index in store.checked_indexes if indexes is None else indexes:
            violation = index_violation(store, index, writes, part)
            if violation is not None:
                return violation
    except DiskError:
        raise
    except Error as error:
        return error
    return None


def index_violation(
    store: StoredTable, index: Index, writes: Mapping[Key, Row | None], part: Mapping[Key, Row | None] | None = None
) -> IntegrityError | None:
    """Like `newest_violation` for one index, but the error of an expression is raised."""
    if part is None and type(writes) is SpilledWrites:
        if writes.is_prevalidated(index.name):
            return None
        if (batch := writes.rejected.pop(index.name, None)) and (error := index_violation(store, index, writes, batch)):
            return error
    if isinstance(index, ExclusionIndex):
        if type(writes) is SpilledWrites:
            clash = exclusions.spilled_clash(index, writes, writes if part is None else part)
        else:
            clash = exclusions.newest_clash(index, writes)
        return None if clash is None else exclusion_violation(index, *clash)
    if type(writes) is SpilledWrites:
        return _spilled_violation(store, index, writes, part)
    if len(writes) >= _MANY and all(writes.values()):
        values = list(map(index.verify, writes.values()))  # type: ignore[arg-type]  # no None among them
        if not index.unique or _are_kept(store, index, writes, values) or _are_new(index, values):
            return None
    claimed: dict[Any, Key] = {}
    for key, row in writes.items():
        if preempted:
            give_way()
        if row is not None:
            value = index.verify(row)
            if not index.unique or index.is_null(value):
                continue
            if value in claimed or any(other not in writes for other in store.lookup(index, (value,))):
                is_old = all(exclusions.had_value(index, one, value) for one in (key, claimed.get(value, key)))
                if not is_old:
                    return unique_violation(store, index, value, row)
            claimed[value] = key
    return None


def _spilled_violation(
    store: StoredTable, index: Index, writes: SpilledWrites, part: Mapping[Key, Row | None] | None
) -> IntegrityError | None:
    may_repeat = index.unique and not writes.entries(index).is_distinct
    may_repeat = may_repeat and (part is not None or writes.entries(index).has_repeats())
    if not (may_repeat or store.count() or index.is_computed):
        return None
    for batch in writes.batches() if part is None else (part,):
        values = {key: index.verify(row) for key, row in yielding(batch.items()) if row is not None}
        values = {key: value for key, value in values.items() if index.unique and not index.is_null(value)}
        # The replaced rows may be much wider than the new ones, so they are read one at a time.
        if all((old := store.newest(key)) and index.value_of(old) == value for key, value in values.items()):
            continue
        if (may_repeat and writes.entries(index).repeats_any(values.values())) or store.may_contain(
            index, values.values()
        ):
            for key, value in values.items():
                own = {key, *writes.keys_with(index, value, 2)} if may_repeat else {key}
                clashes = len(own) > 1 or any(other not in writes for other in store.lookup(index, (value,)))
                if clashes and not all(exclusions.had_value(index, one, value) for one in own):
                    return unique_violation(store, index, value)
    return None


def check_still_unique(overlay: Overlay, deferred: Collection[str]) -> None:
    """Raise ConflictError if a commit has taken one of the unique values that a transaction has written."""
    quick = [index for index in overlay.store.checked_indexes if not index.is_costly]  # The commit checks the others.
    broken = newest_violation(overlay.store, overlay.writes, quick)
    if isinstance(broken, IntegrityError) and broken.constraint not in deferred:
        raise unique_conflict(broken)


def may_collide(overlay: Overlay, snapshot: int) -> bool:
    """A quick test of many writes against few commits, without which a long loop would take quadratic time."""
    store = overlay.store
    if store.costly_indexes or len(overlay.writes) <= max(_MANY_WRITES, store.version_count()):
        return True
    changed = store.changed_keys(snapshot)
    rows = [*filter(None, map(store.newest, changed))]
    values = ((index, index.value_of(row)) for index in store.unique_indexes for row in rows)
    return (
        not overlay.writes.keys().isdisjoint(changed)
        or any(not index.is_null(value) and overlay.own_keys(index, value, 1) for index, value in values)
        or any(any(overlay.own_conflicts(index, index.value_of(row))) for index in store.exclusions for row in rows)
    )


def claimed_values(store: StoredTable, rows: Collection[Row]) -> list[tuple[str, Any]]:
    """The unique and excluding values, with the names of their indexes, that `rows` claim."""
    return [
        (index.name, value)
        for index in (*store.unique_indexes, *store.exclusions)
        for value in map(index.value_of, rows)
        if not index.is_null(value)
    ]


def _near_reservations(store: StoredTable, writes: SpilledWrites) -> Iterator[Mapping[Key, Row | None]]:
    """Yield the writes that have a key or a unique value which is reserved in memory."""
    yield from (writes.held([key]) for key in store.reserved.keys)
    for name, value in store.reserved.values:
        yield from (writes.held(writes.keys_with(one, value, 1)) for one in store.unique_indexes if one.name == name)


def check_reservations(store: StoredTable, writes: Mapping[Key, Row | None], holder: object) -> None:
    """Raise ConflictError if `writes` touch what another prepared commit has reserved."""
    reserved = store.reserved
    if not reserved:
        return
    if type(writes) is SpilledWrites:
        is_fewer = len(reserved.keys) < len(writes) and not (reserved.spilled or store.exclusions)
        for batch in _near_reservations(store, writes) if is_fewer else writes.batches():
            check_reservations(store, batch, holder)
        return
    for key in writes:
        if reserved.key_taken(key, holder):
            raise pending_conflict(store, key_text(store, key))
    rows = [row for row in writes.values() if row is not None]
    for name, value in claimed_values(store, rows):
        if store.indexes[name].unique and reserved.value_taken(name, value, holder):
            raise pending_conflict(store, index_value_text(store.indexes[name], value))
    for index in store.exclusions:
        if (value := exclusions.reserved_conflict(index, map(index.value_of, rows), holder)) is not OUTSIDE:
            raise pending_conflict(store, index_value_text(index, value))
