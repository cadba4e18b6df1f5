"""The writes of a statement with triggers.

They bypass `Transaction.end_statement`, whose referential actions fire no triggers. A row with a new key takes it at
once if it is free, because the triggers of later rows must see that row.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.keys import same
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_key_actions import Move
from exdbsql.schema.base.isolation_levels import SERIALIZABLE
from exdbsql.schema.errors import IntegrityError, OperationalError

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


def already_modified(verb: str) -> OperationalError:
    """The error for a row that a trigger has changed before its statement did."""
    return OperationalError(
        f"tuple to be {verb} was already modified by an operation triggered by the current command",
        sqlstate="27000",
        hint="Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
    )


class Writes:
    """Writes rows for one statement.

    Attributes:
        unproven: the tables whose foreign keys the statement must check.
    """

    __slots__ = ("_moves", "_start", "txn", "unproven")

    def __init__(self, txn: "Transaction") -> None:
        self.txn = txn
        self.unproven: set[TableStore] = set()
        self._start = txn.undo_length
        self._moves: list[Move] = []

    def one(self, store: TableStore, key: Key, old: Row | None, new: Row | None) -> Key:
        """Insert, replace or delete a row. Return its key afterwards."""
        txn = self.txn
        if old is None:
            assert new is not None
            return txn.insert(store, new)
        if new is None or store.key_of is None or (new_key := store.key_of(new)) is key or same(new_key, key):
            txn._database.code[store].write(txn, store, key, old, new)
            return key
        txn.put(store, key, None)
        if txn.get(store, new_key) is None:
            txn.put(store, new_key, new)
        else:  # a later row may give up this key
            self._moves.append((store, key, new_key, new))
        return new_key

    def insert(self, store: TableStore, rows: Sequence[Row]) -> Sequence[Key]:
        """Insert rows, and return their keys."""
        start = self.txn.undo_length
        self.txn.insert_many(store, rows)
        return list(self.txn.written_since(start)[store])

    def update(self, store: TableStore, keys: Sequence[Key], rows: Sequence[Row]) -> Sequence[Key]:
        """Replace rows, and return their new keys."""
        self.txn.update_many(store, dict(zip(keys, rows, strict=True)))
        if self.txn._moves:
            self._moves, self.txn._moves = self.txn._moves, None
            moved = {old: new for _, old, new, _ in self._moves}
            return [moved.get(key, key) for key in keys]
        return keys

    def end_change(self, store: TableStore) -> None:
        """End a series of writes to one table. Check unique keys (23505) and the memory limit (53200)."""
        txn = self.txn
        if self._moves:
            txn._moves, self._moves = self._moves, []
            txn.place_moved_rows()
            txn.placed_moves = ()
        if txn._checks_wanted:
            txn._checks_wanted = False
            self.unproven.add(store)
            if store.checked_indexes:
                self._check_unique(store)
        if txn.counts_memory:
            txn._check_memory()
        txn._statement_start = txn.undo_length

    def _check_unique(self, store: TableStore) -> None:
        txn = self.txn
        keys = list(txn.written_since(txn._statement_start)[store])
        try:
            constraints.check_statement(txn.by_table[store], keys, txn.snapshot, txn.deferral.deferred_of(store))
        except IntegrityError:
            if txn.isolation == SERIALIZABLE:
                txn.count(store)  # a value that was found taken is something read
            raise

    def undo(self) -> None:
        """Undo the statement and its triggers."""
        self.txn._statement_start = self._start
        self.txn.abort_statement()
