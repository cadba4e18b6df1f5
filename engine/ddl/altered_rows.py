"""Converts and validates the rows of a table for one action of a transaction's DDL, outside the commit lock.

The result is an :class:`~exdbsql.engine.txn.altering.altered_table.AlteredTable`. The transaction's earlier writes move
to its private table.

A commit identifies rows by key, and converts committed rows independently of each other. A volatile default or USING
expression is evaluated once, and its results travel as computed values. If it changes keys or meets the transaction's
own writes, the transaction writes every row itself and the commit empties the table first. So does a change of the key of
a table with own writes, and any change of values in a *large* table, whose computed values would not fit in memory.
"""

from collections.abc import Callable, Collection, Iterable
from functools import partial
from operator import is_not, itemgetter
from typing import TYPE_CHECKING

from exdbsql.engine.ddl.alterations import (
    first_values,
    kept_sources,
    regenerated_columns,
    row_change,
    type_changes,
    validating,
)
from exdbsql.engine.ddl.definition_changes import (
    checked_indexes,
    needs_rebuild,
    only_renames,
    promised_by,
    refuse_by_rows,
    row_dependent_change,
    without_late_kinds,
)
from exdbsql.engine.ddl.inherited_indexes import inherited_indexes
from exdbsql.engine.ddl.new_columns import (
    adding_value,
    computes_values,
    refuse_computed_values,
    rows_without_values,
    using_catalog,
    volatile_column,
    without_value,
)
from exdbsql.engine.ddl.online_builds import FEW_ROWS, finish_conversion
from exdbsql.engine.ddl.own_writes import move_writes, rewrite_rows
from exdbsql.engine.ddl.partition_checks import bound_check, refuse_narrowing
from exdbsql.engine.ddl.progress import in_slices
from exdbsql.engine.ddl.widening import becomes_numeric, only_widens
from exdbsql.engine.mvcc.base.derived_rows import Rows, derived, omitting
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.index_inputs import is_functional, read_positions
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.sizes import bytes_in_memory
from exdbsql.engine.txn.altering.altered_table import AlteredTable
from exdbsql.engine.txn.altering.rebuilds import (
    RowChange,
    build_index,
    key_definition,
    rebuilt,
    rekeyed,
    same_key,
    share_history,
    verify_rows,
)
from exdbsql.engine.txn.altering.row_mapping import RowMapping, Source
from exdbsql.engine.txn.deferral import deferrable_constraints
from exdbsql.schema.changes.composite_changes import drops_attributes
from exdbsql.schema.changes.relabelling import key_relabelling, loses_fields
from exdbsql.schema.errors import DataError, DdlNotSupportedError, IntegrityError
from exdbsql.schema.memory.gc_untracking import untrack_each, untrack_nested
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import REPLICATED, Check, ForeignKey, IndexDef, Table, TableKind
from exdbsql.schema.model.statements.ddl_statements import (
    AlterTable,
    AlterType,
    CreateIndex,
    DdlStatement,
    NamespaceStatement,
)
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.wider_types import includes, relaxes_limit
from exdbsql.schema.versioning.overrides import active_overrides, overridable

if TYPE_CHECKING:
    from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
    from exdbsql.engine.txn.transaction import Transaction


class _NewValueError(Exception):
    """A conversion has changed a value of a large table."""


@lazy_dataclass(frozen=True)
class Action:
    """One action on one table, or several changes of type.

    Attributes:
        statement: the action.
        before, made: the dictionaries around it.
        old, new: the table in each of them.
        is_shared: other transactions know the table.
        rows_differ: other nodes have other rows, so no row may decide the outcome.
        base: the dictionary of the committed tables.
        proven_keys: the foreign keys of `new` that hold for the committed rows of all nodes.
        narrowed_by: the partition, at or above the table, whose constraint the action narrows. It changes nothing else.
        is_detached: the table leaves a partition tree. A new store keeps out the rows that older plans route to it.
    """

    statement: DdlStatement
    before: Dictionary
    old: Table
    made: Dictionary
    new: Table
    is_shared: bool
    rows_differ: bool
    base: Dictionary
    proven_keys: tuple[ForeignKey, ...] = ()
    narrowed_by: Table | None = None
    is_detached: bool = False

    def row_change(self, transaction: object = None) -> RowChange:
        """The compiled function that converts and validates a row. Unchanged rows still satisfy the earlier checks."""
        new = self.new
        if self.narrowed_by is not None:
            return bound_check(self.before, self.made, new, self.narrowed_by)
        if isinstance(self.statement, AlterTable) and not self.retyped_columns and new.columns == self.old.columns:
            earlier = set(self.old.checks)
            new = replace(new, checks=tuple(check for check in new.checks if check not in earlier))
        return row_change(self.statement, self.before, self.old, self.made, new, transaction)

    @property
    def retyped_columns(self) -> set[str]:
        """The columns whose values ALTER COLUMN TYPE or SET EXPRESSION computes."""
        if not isinstance(self.statement, AlterTable) or self.statement.name != self.old.name:
            return set()
        changes = type_changes(self.statement)
        retyped = {one.name for one in changes if one.using or one.type != self.old.column(one.name).type}
        retyped |= regenerated_columns(self.statement)
        rekeyed = {
            one.name for one in changes if self.new.column(one.name).key_rule != self.old.column(one.name).key_rule
        }
        return retyped - self.widened_columns | rekeyed

    @property
    def columns_losing_fields(self) -> set[str]:
        """The columns whose composite values lose fields. The origin computes them, because mappings go by position."""
        kept = (one for one in self.new.columns if self.old.has_column(one.name))
        return {one.name for one in kept if loses_fields(self.old.column(one.name).type, one.type)}

    @property
    def alters_types(self) -> bool:
        """Whether the action is ALTER TYPE, or drops a field by CASCADE. Any expression may then have a new result."""
        return isinstance(self.statement, AlterType) or bool(self.columns_losing_fields)

    @property
    def widened_columns(self) -> set[str]:
        """The columns that get another type and keep their values.

        Rows that the origin can read are validated if the new type has other operators.
        """
        old, new = self.old, self.new
        is_own = isinstance(self.statement, AlterTable) and self.statement.name == old.name
        changes = type_changes(self.statement) if is_own else []
        test = includes if self.rows_differ else relaxes_limit
        found = {one.name for one in changes if only_widens(one, old.column(one.name), new.column(one.name), test)}
        return found | self.new_scales.keys()

    @property
    def new_scales(self) -> dict[str, int]:
        """If rows differ, the integer columns that each node converts to numeric, with their scales."""
        is_own = isinstance(self.statement, AlterTable) and self.statement.name == self.old.name
        changes = type_changes(self.statement) if is_own and self.rows_differ else []
        names = (one.name for one in changes if becomes_numeric(one, self.old, self.new))
        return {name: self.new.column(name).type.scale or 0 for name in names}

    @property
    def widened_old(self) -> Table:
        """`old` with the new types of `widened_columns`."""
        if not (widened := self.widened_columns):
            return self.old
        columns = (self.new.column(one.name) if one.name in widened else one for one in self.old.columns)
        return replace(self.old, columns=tuple(columns))

    @property
    def constant_checks(self) -> tuple[Check, ...]:
        """If rows differ, the checks that read only added columns. One evaluation decides them for all nodes."""
        added = set(self.new.column_names[len(self.old.columns) :])
        checks = self.new.checks if added and self.rows_differ else ()
        reads = {one: set(referenced_columns(one.expression)) for one in checks if "*" not in one.expression}
        return tuple(one for one, names in reads.items() if names and names <= added)

    @property
    def proven_old(self) -> Table:
        """If rows differ, `old` with those changes of the action that no existing row can violate."""
        old, new = self.old, self.new
        checks = *old.checks, *self.constant_checks, *(check for check in new.checks if not check.is_valid)
        keys = (old if any(key.is_valid for key in _new_foreign_keys(self)) else new).foreign_keys
        return replace(self.widened_old, foreign_keys=keys, checks=checks)

    @property
    def indexes(self) -> tuple[Collection[IndexDef], Collection[IndexDef]]:
        """The table's indexes before and after the action."""
        return self.before.indexes_of(self.old.name), self.made.indexes_of(self.new.name)

    @property
    def is_late(self) -> bool:
        """Whether the rows of other nodes may break the new definition. Only late constraints are accepted then."""
        return (
            self.rows_differ
            and isinstance(self.statement, AlterTable | CreateIndex)
            and not only_renames(self.statement)
            and row_dependent_change(self.proven_old, self.new, *self.indexes) is not None
        )

    @property
    def kept_deferrables(self) -> dict[str, str]:
        """Maps the old names of deferrable constraints to their new ones. No action both drops and adds any."""
        old = [key.name for key in deferrable_constraints(self.before, self.old)]
        new = [key.name for key in deferrable_constraints(self.made, self.new)]
        renamed = zip((one for one in old if one not in new), (one for one in new if one not in old), strict=False)
        return {one: one for one in old if one in new} | dict(renamed)

    @property
    def changes_bounds(self) -> bool:
        """Whether a row that was routed to the table before the action may no longer belong there."""
        return self.narrowed_by is not None or self.is_detached

    @property
    def needs_rewrite(self) -> bool:
        """Whether the stored table must be replaced. Index expressions are bound to the types and schemas they name."""
        return (
            self.changes_bounds
            or needs_rebuild(self.old, self.new)
            or (
                isinstance(self.statement, AlterType | NamespaceStatement)
                and not all(index.is_plain for index in self.made.indexes_of(self.new.name))
            )
        )


def altered_by(
    action: Action, transaction: Transaction, previous: AlteredTable, with_sequences: Callable[[], PrivateCatalog]
) -> AlteredTable:
    """The table after one more action. `with_sequences` returns a catalog with the sequences that the action creates.

    Raises:
        IntegrityError, DataError: a row that the transaction sees does not fit.
        DdlNotSupportedError: the outcome would depend on rows that only one node has.
    """
    _refuse_for_node_local(action)
    overlay = transaction.by_table.get(previous.store)
    own = {} if overlay is None else overlay.writes
    has_new_keys, needs_rewrite = not same_key(action.widened_old, action.new), action.needs_rewrite
    checked = checked_indexes(action.made, action.new)
    added = [] if only_renames(action.statement) else [*checked - checked_indexes(action.before, action.old)]
    altered = replace(
        previous,
        source=previous.rows,
        is_rewritten=previous.is_rewritten or needs_rewrite,
        has_new_keys=previous.has_new_keys or has_new_keys,
    )
    volatile = volatile_column(action.statement, action.made, action.new)
    computes = computes_values(action.statement, action.before, action.old)
    is_volatile = volatile is not None or computes
    # Spilled writes find no key whose label has another position.
    hides_keys = not isinstance(own, dict) and key_relabelling(previous.origin.definition, action.new) is not None
    if is_volatile and not (own or altered.has_new_keys) and _may_send_values(action, transaction, previous):
        altered.is_rewritten, change = True, None
        _compute_once(action, transaction, previous, altered, with_sequences())
    elif is_volatile or (own and altered.has_new_keys and (needs_rewrite or added)) or hides_keys:
        write_all_rows(action, transaction, previous, altered, own)
        return altered
    else:
        try:
            change = _convert(action, transaction, previous, altered, own) if needs_rewrite else None
        except _NewValueError:
            write_all_rows(action, transaction, previous, altered, own)
            return altered
    lent = _make_private_table(action, previous, altered, checked if own else ())
    added = [index for index in added if index.name not in lent]
    if action.is_shared and not (own or altered.is_rewritten):
        _build_for_commit(action, transaction, altered.origin, added, lent)
        return altered
    verified = {*added, *(_reading_computed(action, checked) if altered.changes != previous.changes else ())}
    if own and altered.unbuilt is not None:
        altered.filled()
    elif verified or has_new_keys or own or not action.is_shared:
        _verify_indexes(action, transaction, altered, own, verified, has_new_keys=has_new_keys)
        if own or not action.is_shared:
            altered.fill(own)
    if own:
        unchecked = _still_deferred(action, transaction, altered) | _unaffected_indexes(action)
        move_writes(transaction, previous.store, altered.store, change, unchecked)
    return altered


def _unaffected_indexes(action: Action) -> set[str]:
    """The plain unique indexes whose values an action keeps. Earlier statements have checked the own rows."""
    kept = checked_indexes(action.made, action.new)
    if not only_renames(action.statement):
        kept &= checked_indexes(action.before, action.old)
    return {index.name for index in kept.difference(_reading_computed(action, kept)) if index.is_plain}


def _still_deferred(action: Action, transaction: Transaction, altered: AlteredTable) -> frozenset[str]:
    """The indexes that own rows may violate until the commit. An action checks those that it adds or converts."""
    deferred = transaction.deferral.deferred_of(altered.store).intersection(action.kept_deferrables.values())
    if deferred and (retyped := set(action.new.column_positions(sorted(action.retyped_columns)))):
        indexes = checked_indexes(action.made, action.new)
        deferred -= {index.name for index in indexes if retyped.intersection(read_positions(action.new, index))}
    return deferred


def _make_private_table(
    action: Action, previous: AlteredTable, altered: AlteredTable, checking_writes: Collection[IndexDef]
) -> set[str]:
    """Set `altered.store`, and return the names of the indexes that borrow their entries.

    A borrowed table includes the rows that the transaction has overwritten. These need not fit a new index among
    `checking_writes`, so such an index needs a copy of the table.
    """
    origin = altered.origin
    keeps_rows = action.is_shared and not (altered.is_emptied or altered.has_new_keys) and origin.count() > 0
    if keeps_rows and (projection := altered.mapping.projection(origin.definition)) is not None:
        lent = inherited_indexes(origin, action.base, action.new, action.made, altered.mapping)
        if lent is not None and all(lent[index.name] for index in checking_writes):
            altered.borrow(action.new, action.made, projection, lent)
            return set(filter(lent.get, lent))
    altered.store = rebuilt(previous.store, action.new, action.made, {}, 0)
    if action.rows_differ and not altered.has_new_keys:  # also if the key is widened
        share_history(previous.store, altered.store)
    return set()


def _new_foreign_keys(action: Action) -> tuple[ForeignKey, ...]:
    """The added foreign keys that an existing row may violate. An added column without a default is NULL."""
    old, new = action.old, expanded(action.new)
    return tuple(
        key
        for key in new.foreign_keys
        if key not in action.proven_keys
        and (key.columns, key.parent_columns, key.is_valid)
        not in [(one.columns, one.parent_columns, one.is_valid) for one in old.foreign_keys if one.name == key.name]
        and any(old.has_column(name) or new.column(name).default is not None for name in key.columns)
    )


def _refuse_new_unique_values(action: Action) -> None:
    """An expression can have another result for a wider type, so the rebuild of its constraint could fail on one node."""
    old, new = action.old, action.new
    names = [one for one in action.widened_columns if not relaxes_limit(new.column(one).type, old.column(one).type)]
    for index in action.made.indexes_of(new.name) if names else ():
        read = {name for text, _ in index_expressions(index) for name in referenced_columns(text)}
        reads_column = not read.isdisjoint(names) or isinstance(read_positions(new, index), range)
        if (index.unique or index.exclusion) and is_functional(new, index) and reads_column:
            raise DdlNotSupportedError(
                f"another type on {new.kind.value} table {new.name} cannot be made in a cluster: "
                f"existing rows could violate index {index.name} on some nodes only"
            )


def _refuse_by_rows(action: Action) -> None:
    """Only a DISTRIBUTED table with a quarantine takes late constraints."""
    old, new, (before, after) = action.proven_old, action.new, action.indexes
    if new.kind is TableKind.DISTRIBUTED and action.is_late:
        refuse_by_rows(old, without_late_kinds(new), before, ())
        if new.on_error != "quarantine":
            hint = f"Give the table a quarantine first: ALTER TABLE {new.name} SET (on_error = 'quarantine')."
            refuse_by_rows(old, new, before, after, hint)
    else:
        refuse_by_rows(old, new, before, after)


def _refuse_for_node_local(action: Action) -> None:
    statement, old, new = action.statement, action.old, action.new
    if action.rows_differ and action.narrowed_by is not None:
        raise refuse_narrowing(new)
    if action.rows_differ and not isinstance(statement, AlterType) and not only_renames(statement):
        _refuse_by_rows(action)
        _refuse_new_unique_values(action)
    if action.rows_differ and drops_attributes(statement):
        raise DdlNotSupportedError(
            f"DROP ATTRIBUTE of a type in {new.kind.value} table {new.name} is not supported in a cluster"
        )
    is_node_local = new.kind is not REPLICATED and not new.is_temporary
    if is_node_local and isinstance(statement, AlterType) and not same_key(old, new):
        raise DdlNotSupportedError(
            f"renaming an enum label or adding an attribute used in the key of {new.kind.value} table {new.name} "
            "is not supported"
        )


@overridable
def write_all_rows(
    action: Action,
    transaction: Transaction,
    previous: AlteredTable,
    altered: AlteredTable,
    own: Writes,
) -> None:
    """Make all rows that the transaction sees its own writes to an empty table."""
    if action.rows_differ:
        raise refuse_computed_values(action.new)
    store = altered.store = rebuilt(previous.store, action.new, action.made, {}, 0)
    altered.source, altered.changes = {}, ()
    altered.is_rewritten = altered.is_validated = altered.is_emptied = True
    altered.mapping = RowMapping.unchanged(action.new)
    altered.fill(())
    volatile = volatile_column(action.statement, action.made, action.new)
    change = action.row_change(transaction) if volatile is None else without_value(action.old, volatile)
    is_large, deferred = _is_large(transaction, previous), _still_deferred(action, transaction, altered)
    rewrite_rows(
        transaction, previous, own, store, change, same_key(action.widened_old, action.new), is_large, deferred
    )


def _is_large(transaction: Transaction, table: AlteredTable) -> bool:
    """Whether the converted rows of a table must not be kept in memory."""
    if not (origin := table.origin).is_on_disk or isinstance(table.rows(), dict):
        return False
    return max(bytes_in_memory(origin), origin.storage.stored_bytes()) > transaction._database.placement.spill_bytes


def _may_send_values(action: Action, transaction: Transaction, table: AlteredTable) -> bool:
    """Whether the results of a volatile expression can travel as computed values, which need unchanged keys."""
    key = action.old.primary_key
    keeps_keys = key is None or action.retyped_columns.isdisjoint(key.columns)
    may_send = keeps_keys and action.is_shared and not (action.rows_differ or table.is_emptied)
    return may_send and not _is_large(transaction, table)


def _compute_once(
    action: Action, transaction: Transaction, previous: AlteredTable, altered: AlteredTable, catalog: PrivateCatalog
) -> None:
    """Extend `altered` by a volatile conversion. It is not repeated for rows that others change, so these conflict."""
    name, position = action.old.name, volatile_column(action.statement, action.made, action.new)

    def refuse(row: Row) -> Row:
        raise rows_without_values(name)

    step = _extend_mapping(action, transaction, previous, altered)
    with using_catalog(transaction, catalog, action.new):
        if position is None:
            _evaluate(transaction, altered, step, action.row_change(transaction), previous.rows())
        else:
            with_value = adding_value(transaction, catalog, action.new, position)
            _evaluate(transaction, altered, step, lambda row: with_value((*row, None)), previous.rows())
    altered.changes += (refuse,)


def _extend_mapping(
    action: Action, transaction: Transaction, previous: AlteredTable, altered: AlteredTable
) -> RowMapping:
    """Give `altered` the mapping of all actions so far, and return that of the last one."""
    step = RowMapping(_sources(action, transaction))
    altered.mapping = previous.mapping.then(step, action.new)
    return step


def _evaluate(
    transaction: Transaction, altered: AlteredTable, step: RowMapping, change: RowChange, former: Rows
) -> None:
    """Convert and validate the committed rows now. A computed column loses its position if one of its values changes."""
    rows: dict[Key, Row] = {}
    altered.keep(rows)
    unchanged = step.recomputed
    for some in in_slices(transaction, f"checking table {altered.store.name}", former.items(), len(former)):
        before = dict(some)
        after = list(map(change, before.values()))
        for at, position in list(unchanged.items()):
            if any(map(is_not, map(itemgetter(at), after), map(itemgetter(position), before.values()))):
                del unchanged[at]
        untrack_nested(after)  # a million new UUID or jsonb values would cause long collections
        untrack_each(after)
        rows.update(zip(before, after, strict=True))
    changed, sources = step.recomputed.keys() - unchanged.keys(), enumerate(altered.mapping.sources)
    altered.mapping = RowMapping(tuple(Source(is_computed=True) if at in changed else one for at, one in sources))
    altered.is_validated = True


def _confirm_values(
    transaction: Transaction, altered: AlteredTable, step: RowMapping, change: RowChange, former: Rows
) -> None:
    """Like `_evaluate`, for a large table. It raises _NewValueError unless all values stay, as from integer to bigint."""
    kept = step.recomputed.items()
    if any(source.is_computed and source.position is None for source in altered.mapping.sources):
        raise _NewValueError  # No stored column has the values, also if an earlier action added or converted them.

    def check(row: Row) -> Row:
        new = change(row)
        for at, position in kept:
            if new[at] is not row[position]:
                raise _NewValueError
        return new

    _validate(transaction, altered, check, former)
    altered.source = derived(former, lambda some: dict(zip(some, map(change, some.values()), strict=True)))


def _validate(transaction: Transaction, altered: AlteredTable, check: RowChange, rows: Rows) -> None:
    """Like `_evaluate`, without keeping the results."""
    for some in in_slices(transaction, f"checking table {altered.store.name}", rows.values(), len(rows)):
        for row in some:
            check(row)
    altered.is_validated = True


def _convert(
    action: Action, transaction: Transaction, previous: AlteredTable, altered: AlteredTable, own: Collection[Key]
) -> RowChange | None:
    """Extend `altered` by the conversion of the rows, and return its function."""
    old, new = action.old, action.new
    step = _extend_mapping(action, transaction, previous, altered)
    change: RowChange | None
    if step.has_computed:
        change = _checked_change(action, transaction, step)
        evaluate = _confirm_values if _is_large(transaction, previous) else _evaluate
        evaluate(transaction, altered, step, change, omitting(previous.rows(), own))
    else:
        change = step.row_change(old, new)
        altered.source = lambda: derived(previous.rows(), partial(step.convert, old=old, new=new))
        if action.is_late:
            check = _late_check(action, change)
        elif not action.rows_differ and _may_reject_rows(action, step):
            check = _checked_change(action, transaction, step)
        else:
            check = None
        if check is not None:
            _validate(transaction, altered, change := check, omitting(previous.rows(), own))
    if change is not None:
        altered.changes += (change,)
    return change


def _checked_change(action: Action, transaction: Transaction, step: RowMapping) -> RowChange:
    """The function that converts and validates a row. It does not repeat a default that `step` has as a constant."""
    added = action.new.columns[len(action.old.columns) :]
    if not added or added[0].generated is not None:
        return action.row_change()
    if step.has_computed:  # the default has failed, and must fail alike for the first row
        return action.row_change(transaction)
    change = step.row_change(action.old, action.new)
    assert change is not None, "a column is added"
    return validating(action.statement, action.old, action.made, action.new, change)


def _late_check(action: Action, change: RowChange | None) -> RowChange | None:
    """Like `_checked_change`, for the new NOT NULL and CHECK constraints alone. Rows may break the earlier ones."""
    old, new = action.old, action.new
    required = {one.name for one in new.columns if one.not_null} - {one.name for one in old.columns if one.not_null}
    checks = tuple(one for one in new.checks if one.is_valid and one not in old.checks)
    if not (required or checks):
        return None
    columns = tuple(replace(one, not_null=one.name in required) for one in new.columns)
    added = replace(new, columns=columns, checks=checks)
    return validating(action.statement, old, action.made, added, change or (lambda row: row))


def _sources(action: Action, transaction: Transaction) -> tuple[Source, ...]:
    """Where the values of the new columns come from, in terms of the row before this action."""
    old, new, scales = action.old, action.new, action.new_scales
    computed = action.retyped_columns | action.columns_losing_fields
    if action.alters_types and not action.rows_differ:
        computed |= {column.name for column in new.columns if column.generated is not None}
    kept = (
        Source(source.position, labels={}, scale=scales[name])
        if name in scales
        else Source(source.position, is_computed=True)
        if name in computed
        else source
        for name, source in zip(new.column_names, kept_sources(action.statement, old, new), strict=False)
    )
    added = _added_sources(action, transaction) if len(new.columns) > len(old.columns) else {}
    return *kept, *added.values()


def _added_sources(action: Action, transaction: Transaction) -> dict[str, Source]:
    """A default is evaluated once. If that fails, the column counts as computed, so the first row reports the error."""
    added = [column for column in action.new.columns if not action.old.has_column(column.name)]
    is_volatile = volatile_column(action.statement, action.made, action.new) is not None
    if not is_volatile and all(column.generated is None for column in added):
        # `_late_check` tests the default only if this node has a row.
        new, checks = (without_late_kinds(action.new), ()) if action.is_late else (action.new, action.constant_checks)
        try:
            values = first_values(action.before, action.old, action.made, new, transaction, checks)
        except DataError, IntegrityError:
            if action.rows_differ:
                raise
        else:
            return {column.name: Source(constant=value) for column, value in zip(added, values, strict=True)}
    return {column.name: Source(is_computed=True) for column in added}


def _may_reject_rows(action: Action, step: RowMapping) -> bool:
    """Whether a row may violate a NOT NULL, CHECK or partition constraint after the action."""
    if action.narrowed_by is not None:
        return True
    if only_renames(action.statement):
        return False
    old, new = expanded(action.old), expanded(action.new)
    has_new_labels = any(source.labels is not None for source in step.sources)
    known = set() if has_new_labels else promised_by(check for check in old.checks if check.is_valid)
    return not promised_by(check for check in new.checks if check.is_valid) <= known or any(
        column.not_null and source.position is not None and not old.columns[source.position].not_null
        for column, source in zip(new.columns, step.sources, strict=True)
    )


def _reading_computed(action: Action, indexes: Iterable[IndexDef]) -> list[IndexDef]:
    """The existing indexes whose values an action may change. An added column is in none of them."""
    retyped = action.retyped_columns
    if not retyped:
        return list(indexes) if action.alters_types else []
    has_generated = any(column.generated is not None for column in action.new.columns)
    return [
        index
        for index in indexes
        if has_generated or not index.is_plain or any(column.name in retyped for column in index.columns)
    ]


def _build_for_commit(
    action: Action, transaction: Transaction, origin: StoredTable, checked: list[IndexDef], lent: set[str]
) -> None:
    """Build new indexes on the committed table, where the commit finds them. Those in `checked` may raise errors."""
    wanted = set(checked)
    if origin.count() > FEW_ROWS and active_overrides() is None and not only_renames(action.statement):
        wanted |= set(action.made.indexes_of(action.new.name)) - set(action.before.indexes_of(action.old.name))
    wanted = {index for index in wanted if index.name not in lent}
    for index in sorted(wanted, key=lambda index: index.name) if origin.count() else ():
        finish_conversion(transaction._database, origin)
        build_index(origin, index, action.made, may_fail=_must_fit(action, index), builder=transaction.online_builder())


def _must_fit(action: Action, index: IndexDef) -> bool:
    """Whether a row of this node that does not fit a new or converted index fails the action."""
    return not action.rows_differ or (index.unique and action.is_late)


def _verify_indexes(
    action: Action,
    transaction: Transaction,
    altered: AlteredTable,
    own: Collection[Key],
    verified: Collection[IndexDef],
    *,
    has_new_keys: bool,
) -> None:
    """Raise the error of a duplicate key, a duplicate value or a failing expression. The other indexes are not built."""
    table, rows, indexes = action.new, altered.rows(), sorted(verified, key=lambda index: index.name)
    if (key := table.primary_key) is not None and (has_new_keys or action.retyped_columns.intersection(key.columns)):
        if isinstance(rows, dict):
            rekeyed(altered.origin, altered.store, rows, None)
        else:
            indexes.insert(0, key_definition(table, key))
    if rows and indexes:
        builds, may_fail = transaction.own_builds(), any(_must_fit(action, index) for index in indexes)
        verify_rows(table, omitting(rows, own), indexes, action.made, builds, may_fail=may_fail)
