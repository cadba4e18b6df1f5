"""The writes of a statement with triggers.

They bypass `Transaction.end_statement`, whose referential actions fire no triggers. A row with a new key takes it at
once if it is free, because the triggers of later rows must see that row.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_key_actions import Move
from exdbsql.schema.errors import OperationalError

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

    __slots__ = ("_moves", "_start", "_unchecked", "txn", "unproven")

    def __init__(self, txn: "Transaction") -> None:
        self.txn = txn
        self.unproven: set[TableStore] = set()
        self._start = len(txn._undo)
        self._unchecked: dict[Key, None] = {}
        self._moves: list[Move] = []

    def one(self, store: TableStore, key: Key, old: Row | None, new: Row | None) -> Key:
        """Insert, replace or delete a row. Return its key afterwards."""
        txn = self.txn
        if new is None:
            txn.delete(store, key)
        elif old is None:
            key = txn.insert(store, new)
        else:
            txn.update(store, key, new)
            if txn._moves:
                key = txn._moves[0][2]
        self._written(store, (key,))
        return key

    def insert(self, store: TableStore, rows: Sequence[Row]) -> Sequence[Key]:
        """Insert rows, and return their keys."""
        txn = self.txn
        start = len(txn._undo)
        txn.insert_many(store, rows)
        keys = [key for _, written, _ in txn._undo[start:] for key in written]
        self._written(store, keys)
        return keys

    def update(self, store: TableStore, keys: Sequence[Key], rows: Sequence[Row]) -> Sequence[Key]:
        """Replace rows, and return their new keys."""
        self.txn.update_many(store, dict(zip(keys, rows, strict=True)))
        if self.txn._moves:
            moved = {old: new for _, old, new, _ in self.txn._moves}
            keys = [moved.get(key, key) for key in keys]
        self._written(store, keys)
        return keys

    def delete(self, store: TableStore, keys: Sequence[Key]) -> None:
        """Delete rows."""
        self.txn.delete_many(store, keys)
        self._written(store, ())

    def _written(self, store: TableStore, keys: Sequence[Key]) -> None:
        txn = self.txn
        if txn._moves:
            moves, txn._moves = txn._moves, None
            for move in moves:
                if txn.get(store, move[2]) is None:
                    txn.put(store, move[2], move[3])
                else:  # a later row may give up this key
                    self._moves.append(move)
        if txn._checks_wanted:
            txn._checks_wanted = False
            self.unproven.add(store)
            if store.checked_indexes:
                self._unchecked.update(dict.fromkeys(keys))
        if txn._database.memory_limit is not None:
            txn._check_memory()
        txn._statement_start = len(txn._undo)

    def check_unique(self, store: TableStore) -> None:
        """End a series of writes to one table. Raises IntegrityError 23505 if duplicates remain."""
        txn = self.txn
        if self._moves:
            txn._moves, self._moves = self._moves, []
            txn.place_moved_rows()
            txn.placed_moves = ()
            self._written(store, ())
        if self._unchecked:
            overlay, unchecked, self._unchecked = txn.by_table[store], self._unchecked, {}
            keys = [key for key in unchecked if key in overlay.writes]
            constraints.check_statement(overlay, keys, txn.snapshot, txn.deferral.deferred_of(store))

    def undo(self) -> None:
        """Undo the statement and its triggers."""
        self.txn._statement_start = self._start
        self.txn.abort_statement()
