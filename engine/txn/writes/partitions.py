"""Takes the steps of a change in the leaves of a partitioned table.

Callers pass and receive rows in the column order of the table that they name. As in PostgreSQL:

1. Row triggers and constraints are those of the leaf. Statement triggers and transition tables are those of the table.
2. An updated row that no longer fits its leaf *moves*. After its BEFORE UPDATE triggers it is deleted and inserted,
   with the row triggers of these events. For transition tables and foreign keys to the table, it is still an update.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.partitions.tree import Leaf, PartitionTree, tree_of
from exdbsql.engine.txn.certifying.moved_rows import committed_key
from exdbsql.engine.txn.integrity.constraints import partition_violation
from exdbsql.engine.txn.row_locks import Recheck, lock_and_follow, rechecked
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.triggers.relations import NO_TRIGGERS, EventTriggers
from exdbsql.engine.txn.writes.conflicts import find_conflict, lock_proposed
from exdbsql.engine.txn.writes.rows import Changed
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.isolation.lock_modes import ROW_EXCLUSIVE_LOCK
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.objects.triggers import Event
from exdbsql.schema.model.published import require_identity
from exdbsql.schema.threads.preemption import yielding

if TYPE_CHECKING:
    from exdbsql.engine.txn.writes.statement import Statement


LeafKey = tuple[int, Key]
"""The number of a leaf, and the key of a row in it."""

Arbiters = Sequence[tuple[str, ...]]
"""The arbiters of ON CONFLICT under their names in each leaf."""


class Routing(NamedTuple):
    """What is fixed about one change of a partitioned table.

    Attributes:
        admits: the table's own partition constraint, or None for a root.
        columns: those that SET names.
        is_observed: whether routines can see or change rows in between.
        is_buffered: whether the writes may wait for `PartitionWriter.flush`.
        keeps_leaf: whether every updated row is known to fit its leaf.
        may_move: False for ON CONFLICT.
        is_captured_merge: a MERGE beside transition tables, where PostgreSQL counts a move as DELETE and INSERT.
    """

    table: str
    tree: PartitionTree
    admits: Callable[[Row], bool] | None
    columns: tuple[str, ...]
    is_observed: bool
    is_buffered: bool = False
    keeps_leaf: bool = False
    may_move: bool = True
    is_captured_merge: bool = False


def routing_of(catalog: Catalog, table: Table, columns: tuple[str, ...], *, is_observed: bool) -> Routing:
    """The routing of a change that writes each row at once."""
    constraint = None if table.partition_of is None else admits(catalog.dictionary, table.name)
    return Routing(table.name, tree_of(catalog, table.name), constraint, columns, is_observed)


class PartitionWriter:
    """One run of a change. A row takes a ``before_`` method, which may skip it, then `accepted`, and then its write.

    The methods take the `triggers` of the named table.

    Attributes:
        leaf: that of the current row.
    """

    leaf: Leaf
    _moved_from: Leaf | None = None

    def __init__(self, statement: Statement, routing: Routing) -> None:
        self._statement, self._txn, self._routing = statement, statement.txn, routing
        self._checks: dict[int, Callable[..., Row]] = {}
        self._may_publish = bool(self._txn.dictionary.publications)
        self._locked: set[Leaf] = set()
        self._inserted: dict[int, list[Row]] = {}
        self._changed: dict[tuple[int, Event], tuple[Changed, Changed]] = {}

    # Routing and BEFORE triggers

    def _route(self, row: Row) -> Leaf:
        if (leaf := self._routing.tree.route(row)) not in self._locked:
            self._locked.add(leaf)
            if (lock := self._txn.given_values.lock_table) is not None:
                lock(leaf.store, ROW_EXCLUSIVE_LOCK, leaf.path)
                self._txn.check_tables((leaf.table.name,))
        return leaf

    def before_insert(self, row: Row) -> Row | None:
        """Choose the leaf of a new row."""
        routing = self._routing
        if routing.admits is not None and not routing.admits(row):
            partition_violation(routing.table)
        self.leaf = self._route(row)
        if not routing.is_observed:
            return row
        new = self._before_row("INSERT", None, None, row)
        if new is not None and new is not row and not self._fits(new):
            self._refuse_new_partition()
        return new

    def before_update(self, triggers: EventTriggers, key: LeafKey, old: Row, row: Row) -> Row | None:
        """Choose the leaf of an updated row. A row that moves is deleted now."""
        self.leaf = source = self._routing.tree.leaves[key[0]]
        self._moved_from = None
        if self._may_publish:
            require_identity(self._txn.dictionary, source.table.name, "update")
        new = self._before_row("UPDATE", key[1], old, row) if self._routing.is_observed else row
        if new is None or self._routing.keeps_leaf or self._fits(new):
            return new
        if not self._routing.may_move:
            raise NotSupportedError(
                "invalid ON UPDATE specification",
                detail="The result tuple would appear in a different partition than the original tuple.",
            )
        if self._routing.is_captured_merge:
            raise NotSupportedError(
                "MERGE cannot move a row to another partition if a trigger has transition tables", hint="Use UPDATE."
            )
        if self.before_delete(key, old) is None:
            return None
        self._change(triggers, "DELETE", key[1], old, None)
        if (origin := committed_key(self._txn.replace_origins(source.store, {key[1]: None})[0])) is not None:
            self._txn.note_departure(source.store, origin)
        self._moved_from = source
        return self.before_insert(new)

    def before_delete(self, key: LeafKey, old: Row) -> Row | None:
        """Set `leaf` to that of a row, and fire its BEFORE DELETE triggers."""
        self.leaf = self._routing.tree.leaves[key[0]]
        return self._before_row("DELETE", key[1], old, None) if self._routing.is_observed else old

    def _before_row(self, event: Event, key: Key, old: Row | None, new: Row | None) -> Row | None:
        leaf = self.leaf
        row = self._statement.before_row(
            self._triggers(event), leaf.store, key, old and self._stored(key, old), new and _in_leaf(leaf, new)
        )
        return row and in_root(leaf, row)

    def _triggers(self, event: Event) -> EventTriggers:
        return self._statement.triggers_of_leaf(self.leaf.store, event, self._routing.columns)

    def _fits(self, row: Row) -> bool:
        routing = self._routing
        return routing.tree.find(row) is self.leaf and (routing.admits is None or routing.admits(row))

    def _refuse_new_partition(self) -> NoReturn:
        table = self.leaf.table
        assert table.partition_of is not None
        inherited = {one.name for one in self._txn.dictionary.triggers.get(table.partition_of.parent, ())}
        if any(one.call.trigger.name in inherited for one in self._triggers("INSERT").before_row):
            raise NotSupportedError(
                "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported"
            )
        partition_violation(table.name)

    def _stored(self, key: Key, old: Row) -> Row:
        """A scan copies rows, but `Statement` recognizes an unchanged row by its identity."""
        old = _in_leaf(self.leaf, old)
        current = self._txn.get(self.leaf.store, key)
        return current if current is not None and current == old else old

    # Checks and writes

    def accepted(self, row: Row, old: Row | None = None) -> Row:
        """Compute the generated columns of the leaf, and test its NOT NULL and CHECK constraints."""
        leaf, txn = self.leaf, self._txn
        if (check := self._checks.get(leaf.number)) is None:
            check = self._checks[leaf.number] = txn.row_rules(leaf.store).accepted
        if leaf.from_root is None:
            return check(row, txn, old)
        return in_root(leaf, check(leaf.from_root(row), txn, old and leaf.from_root(old)))

    def insert(self, triggers: EventTriggers, row: Row) -> Sequence[LeafKey]:
        """Write a new row. Return its key, unless it is buffered."""
        leaf = self.leaf
        if self._routing.is_buffered:
            self._inserted.setdefault(leaf.number, []).append(_in_leaf(leaf, row))
            return ()
        self._statement.capture(triggers, None, row)
        (key,) = self._statement.insert(self._triggers("INSERT"), leaf.store, (_in_leaf(leaf, row),))
        return ((leaf.number, key),)

    def update(self, triggers: EventTriggers, key: LeafKey, old: Row, row: Row) -> None:
        """Replace a row, or complete its move."""
        if (source := self._moved_from) is None:
            self._change(triggers, "UPDATE", key[1], old, row)
        else:
            self.insert(triggers, row)
            self._pass_on_move(source, key[1], row)
        if not self._routing.is_buffered and self._txn.links.incoming.get(self.leaf.store):
            # Actions run leaf by leaf, so they could confuse the children of two rows that share a key for a moment.
            self._statement.check_keys()

    def _pass_on_move(self, source: Leaf, key: Key, row: Row) -> None:
        """Let the foreign keys to the named table and to its ancestors see an update."""
        for reference in self._txn.links.incoming.get(source.store, ()):
            if reference.tree is not None:
                referenced = reference.key.parent
                if referenced != self._routing.table and self._routing.table not in reference.tree.partitions:
                    raise NotSupportedError(
                        "cannot move tuple across partitions when a non-root ancestor of the source partition is "
                        "directly referenced in a foreign key",
                        detail=f'A foreign key points to "{referenced}", but not to "{self._routing.table}".',
                    )
                self._statement.note_move(source.store, key, _in_leaf(source, row))

    def delete(self, triggers: EventTriggers, key: LeafKey, old: Row) -> None:
        """Delete a row."""
        if self._may_publish:
            require_identity(self._txn.dictionary, self.leaf.table.name, "delete")
        self._change(triggers, "DELETE", key[1], old, None)

    def _change(self, triggers: EventTriggers, event: Event, key: Key, old: Row, row: Row | None) -> None:
        leaf, statement = self.leaf, self._statement
        new = row and _in_leaf(leaf, row)
        if self._routing.is_buffered:
            writes, olds = self._changed.setdefault((leaf.number, event), ({}, {}))
            writes[key], olds[key] = new, _in_leaf(leaf, old)
            return
        statement.capture(triggers, old, row)
        if self._routing.is_observed:
            statement.write_row(self._triggers(event), leaf.store, key, self._stored(key, old), new)
        else:
            statement.change(self._triggers(event), leaf.store, {key: new}, {key: _in_leaf(leaf, old)})

    def flush(self) -> Iterator[LeafKey]:
        """Write the buffered rows, and return the keys of the new ones. A moved row may take a key that another one frees."""
        statement, leaves = self._statement, self._routing.tree.leaves
        for (number, event), (writes, olds) in self._changed.items():
            statement.change(NO_TRIGGERS[event], leaves[number].store, writes, olds)
        new = {
            at: statement.insert(NO_TRIGGERS["INSERT"], leaves[at].store, rows) for at, rows in self._inserted.items()
        }
        self._inserted, self._changed = {}, {}
        return ((number, key) for number, keys in new.items() for key in keys)

    # ON CONFLICT; see :mod:`.conflicts`

    def lock_proposed(self, arbiters: Arbiters, rows: Sequence[Row], mode: int) -> Iterator[Row]:
        """Yield each row once its locks are held. Consecutive rows of one leaf share a request."""
        for leaf, group in groupby(yielding(rows), self._route):
            proposed = [_in_leaf(leaf, row) for row in group]
            for row in lock_proposed(self._txn, leaf.store, arbiters[leaf.number], proposed, mode):
                yield in_root(leaf, row)

    def find_conflict(self, arbiters: Arbiters, row: Row) -> tuple[LeafKey, Row | None]:
        """Set `leaf` to that of a proposed row, and return the conflicting row with its key."""
        self.leaf = leaf = self._route(row)
        key, old = find_conflict(self._txn, leaf.store, arbiters[leaf.number], _in_leaf(leaf, row))
        return (leaf.number, key), old and in_root(leaf, old)

    def find_conflicts(self, arbiters: Arbiters, rows: Sequence[Row]) -> Iterator[tuple[LeafKey, Row | None]]:
        """Call `find_conflict` for each row in its turn."""
        return (self.find_conflict(arbiters, row) for row in rows)

    def key_after(self, key: LeafKey, row: Row) -> LeafKey:
        """The key of a row that was updated within its leaf."""
        key_of = self.leaf.store.key_of
        return key if key_of is None else (key[0], key_of(_in_leaf(self.leaf, row)))


def lock_in_leaves[T](
    txn: Transaction,
    tree: PartitionTree,
    items: list[T],
    keys: Sequence[LeafKey | None],
    mode: int,
    snapshot: int,
    recheck: Recheck,
) -> list[T]:
    """Like `row_locks.lock_found`, for a partitioned table."""
    by_leaf: dict[int, list[Key]] = {}
    for number, key in filter(None, yielding(keys)):
        by_leaf.setdefault(number, []).append(key)
    newest: dict[LeafKey | None, tuple[LeafKey, Row | None]] = {}
    for number, found in by_leaf.items():
        leaf = tree.leaves[number]
        for old, (key, row) in lock_and_follow(txn, leaf.store, found, mode, snapshot).items():
            newest[number, old] = (number, key), row and in_root(leaf, row)
    return rechecked(items, keys, newest, recheck) if newest else items


def in_root(leaf: Leaf, row: Row) -> Row:
    """A row of a leaf in the column order of the named table."""
    return row if leaf.to_root is None else leaf.to_root(row)


def _in_leaf(leaf: Leaf, row: Row) -> Row:
    return row if leaf.from_root is None else leaf.from_root(row)
