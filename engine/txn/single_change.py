"""A lightweight transaction whose only action so far is to change one row by key.

The statement's fast path (:mod:`exdbsql.engine.query.codegen.write_fast_path`) registers a snapshot and records the
change. If COMMIT follows and the table is unchanged, :mod:`exdbsql.engine.txn.single_row` commits the row. For a
replicated table in a cluster, the row is prepared for the log instead.

Any other use reads an unset attribute. `__getattr__` then converts the object into a full `Transaction` with the same
snapshot and change.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.single_row import Committer
from exdbsql.engine.txn.transaction import REPEATABLE_READ, Transaction
from exdbsql.schema.model.dictionary import Dictionary

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore


Change = tuple[Dictionary, Committer, "TableStore", Key, Row | None, Row | None]
"""The dictionary that the statement was planned for, what commits such a change, table, key, row as the snapshot sees it, row to be or None."""


_OF_ANY_TRANSACTION: Final = ("by_table", *(name for name in Transaction.__slots__ if name != "single"))


class SingleChange(Transaction):
    """A transaction with one change, held in `single`. It is created without `__init__` to save that cost."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        """An attribute of the transaction that this stands for: become that."""
        if name not in _OF_ANY_TRANSACTION:
            raise AttributeError(name)
        self.become_general()
        return getattr(self, name)

    @property
    def has_writes(self) -> bool:
        """Always true. Other threads read this, so it must not trigger the conversion."""
        return True

    def become_general(self) -> None:
        """Convert to a full `Transaction`, preferably while no statement can be cancelled."""
        change: Change = self.single
        _, _, store, key, _, after = change
        general = Transaction(self._database, False, REPEATABLE_READ)
        general.snapshot, general.position = self.snapshot, self.position
        general.keep_change(store, key, after)
        for name in ("given_values", "is_open"):
            with suppress(AttributeError):  # neither may have a value yet
                setattr(general, name, object.__getattribute__(self, name))
        try:
            self._become(general)
        except BaseException:  # an interrupt: half of both would lose the change, or the snapshot
            self._become(general)
            raise

    def _become(self, general: Transaction) -> None:
        for attribute in _OF_ANY_TRANSACTION:
            setattr(self, attribute, getattr(general, attribute))
        self.__class__ = Transaction  # type: ignore[assignment]  # of the same layout

    def commit(self) -> None:
        """Commit through the single-row fast path if possible."""
        database = self._database
        dictionary, commit, store, key, before, after = self.single
        with database.commit_lock:
            stays = database.dictionary is dictionary and store.changed_at <= self.snapshot
            done = commit(key, before, after, self) if stays else None
        if done is None:
            super().commit()
            return
        self.is_open = False
        if database.unpruned or database.prune_wanted:
            database.prune()
