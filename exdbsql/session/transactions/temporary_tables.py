"""Tracks a session's temporary tables (:mod:`exdbsql.engine.ddl.temporary`) across transactions.

A transaction starts with the session's tables. A commit replaces them with the transaction's tables. They are dropped
when the session ends.
"""

from collections.abc import Callable, Iterable

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.temporary import execute_temporary, is_empty, names_to_drop, rows_to_forget
from exdbsql.engine.mvcc.tables.table import StoredTable, footprint_of
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.references import check_all
from exdbsql.schema.model.statements.ddl_statements import DropTable


class TemporaryTables:
    """The temporary tables of one session.

    Attributes:
        catalog: their definitions and rows; None where there are none.
    """

    __slots__ = ("_engine", "catalog")

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.catalog: PrivateCatalog | None = None

    def changed_by(self, transaction: Transaction) -> bool:
        """Whether a transaction has created, altered or dropped a temporary table."""
        return transaction.temporary is not self.catalog

    def commit(self, transaction: Transaction, commit: Callable[[Transaction], None]) -> None:
        """Commit by calling `commit`, and adopt the transaction's temporary tables.

        Raises:
            IntegrityError: a deferred foreign key.
            NotSupportedError: ON COMMIT DELETE ROWS of a table that another one refers to.
            Error: what `commit` raises; the tables are then as they were.
        """
        _before_commit(transaction)
        before, after = self.catalog, transaction.temporary
        copied = _sizes(_beside(after, before))
        if after is not before:
            changes: Changes = [(overlay.store, overlay.writes) for overlay in transaction.overlays]
            self._engine.memory.check_rewrite(_beside(before, after), _beside(after, before), changes)
        has_ddl = transaction.catalog is not None
        commit(transaction)
        self.catalog = None if after is None or is_empty(after) else after
        self._release(_beside(before, after), copied)
        if has_ddl and self.catalog is not None:
            self.catalog = self.catalog.over(self._engine)  # Only committed objects have IDs that texts can follow.

    def forget(self) -> None:
        """Drop all temporary tables, at the end of the session or for DISCARD TEMP."""
        catalog, self.catalog = self.catalog, None
        if catalog is not None:
            self._release(list(catalog.tables.values()), 0)

    def _release(self, stores: list[StoredTable], growth: int) -> None:
        engine = self._engine
        with engine.commit_lock:
            for store in stores:
                store.make_obsolete()
                engine.pruner.unpruned.pop(store, None)
                growth -= _sizes([store])
            engine.memory.used += growth
        engine.hooks.on_discarded(footprint_of(stores), stores)


def _before_commit(transaction: Transaction) -> None:
    temporary = transaction.temporary
    if temporary is None:
        return
    references = [one for found in temporary.links.outgoing.values() for one in found]
    check_all(transaction, [one for one in references if transaction.deferral.is_deferred(one.key)])
    for store in rows_to_forget(temporary):
        transaction.by_table.pop(store, None)
    names = names_to_drop(temporary)
    if names:
        statement = DropTable(names, cascade=True)
        transaction.temporary = execute_temporary(transaction, temporary, statement)


def _beside(some: PrivateCatalog | None, others: PrivateCatalog | None) -> list[StoredTable]:
    """The tables of `some` that `others` lacks."""
    there = set() if others is None else set(others.tables.values())
    return [] if some is None else [store for store in some.tables.values() if store not in there]


def _sizes(stores: Iterable[StoredTable]) -> int:
    """Rough bytes of committed rows, where they are counted."""
    return sum(store.size for store in stores)
