"""Local work on replicated tables while a node is detached from its cluster.

A detached node commits locally and keeps the original row of each changed key, so it knows what attaching would lose.
If there are such changes, attaching either fails and lists them, or saves them to a file and undoes them.

LOCAL and DISTRIBUTED rows survive. Replaying the log from its start recreates their tables, and :class:`KeptTables`
holds the rows until then.

DDL is refused while detached, because table numbers must be equal on all nodes.
"""

import logging
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.node_local_rows import another_origin, followed, former_table
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dots, merged
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.discarded_rows import save_rows, write_script
from exdbsql.replication.local_changes import LocalChange, list_of, script_of
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.locks import new_lock
from exdbsql.schema.errors import ClusterError, DdlNotSupportedError, OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import TableKind

log = logging.getLogger("exdbsql.cluster")


def refuse_ddl() -> DdlNotSupportedError:
    """The error of DDL on a detached node."""
    return DdlNotSupportedError(
        "the dictionary cannot be changed while the node is detached: all nodes must agree on it",
        hint="attach first",
    )


class Detachment:
    """One period of detached operation. Thread-safe."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._before: dict[TableStore, dict[Key, Row | None]] = {}
        self._lock = new_lock()
        self._is_over = False
        engine.leave_cluster()

    def commit(self, transaction: Transaction) -> None:
        """Commit locally; errors as ``Transaction.commit``."""
        with self._lock:
            if self._is_over:
                transaction.rollback()
                raise OperationalError(
                    "the node attached to its cluster during the transaction",
                    sqlstate=states.SERIALIZATION_FAILURE,
                    retryable=True,
                )
            if transaction.catalog is not None:
                transaction.rollback()
                raise refuse_ddl()
            for store, writes in changes_of(transaction):
                if store.kind is TableKind.REPLICATED:
                    before = self._before.setdefault(store, {})
                    for key in writes:
                        before.setdefault(key, store.rows.get(key))
            transaction.commit()

    def end(self, *, discard_to: Path | None) -> Path | None:
        """The node is about to attach.

        Args:
            discard_to: folder for the file that takes local changes; None: refuse where there are any.

        Returns:
            The file, where there were local changes. They are undone.

        Raises:
            ClusterError: there are local changes, and they may not be discarded; lists them.
            OperationalError: the file cannot be written; nothing has changed.
        """
        with self._lock:
            changes = self._changes()
            if changes and discard_to is None:
                raise ClusterError(
                    f"attaching would lose {len(changes)} local changes to replicated tables",
                    sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
                    detail=list_of(changes),
                    hint="Undo the changes, or save them to a file and discard them with ALTER CLUSTER ATTACH "
                    'DISCARD LOCAL CHANGES (in Python, attach(on_local_changes="discard")).',
                )
            saved = None
            if changes and discard_to is not None:
                saved = write_script(discard_to, "local changes", script_of(changes))
                self._undo(changes)
            self._is_over = True
            self._engine.return_to_cluster()
            return saved

    def _changes(self) -> list[LocalChange]:
        return [
            LocalChange(store, key, row, store.rows.get(key))
            for store, before in self._before.items()
            for key, row in before.items()
            if row != store.rows.get(key) and not store.dropped
        ]

    def _undo(self, changes: Iterable[LocalChange]) -> None:
        """What is replicated is again as the log left it (R2, deterministic certification)."""
        by_store: dict[TableStore, dict[Key, Row | None]] = {}
        for change in changes:
            by_store.setdefault(change.store, {})[change.key] = change.before
        engine = self._engine
        with engine.commit_lock:
            engine.publish(list(by_store.items()), engine.head[1])
            engine.state_replaced_at = engine.head[0]
        engine.prune()


class KeptTables:
    """Holds LOCAL and DISTRIBUTED rows while a replay of the log recreates and alters their tables.

    The rows are restored when the log reaches the position at which they were set aside, before any newer entry is
    applied, and at the latest when the node is synchronised. Changes made meanwhile use a new origin, because other
    nodes know the previous counters (R10, version-vector merge).

    Attributes:
        save_folder: receives rows that cannot be restored. If None, they are lost.
    """

    def __init__(self, engine: Engine) -> None:
        self.save_folder: Path | None = None
        self._engine = engine
        self._kept: dict[str, TableStore] = {}
        self._position = 0
        self._definitions = engine.dictionary

    def __bool__(self) -> bool:
        return bool(self._kept)

    def own_tables(self) -> list[TableStore]:
        """Return the current node-local tables."""
        return [store for store in self._engine.tables.values() if store.kind is not TableKind.REPLICATED]

    def set_aside(self) -> None:
        """Take the rows out of their tables before the log's initial state is restored."""
        engine = self._engine
        engine.exchange.drop_kept()  # they build on the rows that go: taken alone, they would leave a gap (R10, version-vector merge)
        with engine.commit_lock:
            self._position, self._definitions = engine.head[1], engine.dictionary
            for store in self.own_tables():
                if not store.rows and store.distributed is None:
                    continue
                kept = TableStore(store.definition, engine.head[0], sized=store.size_of is not None)
                kept.load(dict(store.rows))
                kept.distributed = store.distributed
                engine.origin = another_origin(store, engine.origin)
                if store.distributed is not None:
                    store.distributed = Dots()
                engine.publish([(store, dict.fromkeys(store.rows))], engine.head[1], ())
                self._kept.setdefault(store.name, kept)
        engine.prune()

    def keep(self, stores: Iterable[TableStore], definitions: Dictionary) -> None:
        """Retain those of the given tables that no longer exist."""
        if not self._kept:
            self._definitions = definitions
        tables = self._engine.tables
        for store in stores:
            there = tables[store.name].rows if store.name in tables else {}
            if store.dropped and store.rows.keys() - there.keys():
                self._kept[store.name] = store

    def bring_back(self, upcoming: int | None = None, *, is_beginning: bool = False) -> None:
        """Restore rows to recreated tables with the same name and shape.

        Args:
            upcoming: the entry that is applied next.
            is_beginning: all of the log is still to come. A table with another number is then another one, which the
                log drops.
        """
        if upcoming is not None and upcoming <= self._position:
            return
        while any(self._bring_back(name, is_beginning) for name in list(self._kept)):
            pass

    def _bring_back(self, name: str, is_beginning: bool) -> bool:
        """Whether the table is there again; rows come behind those that they refer to."""
        old, store = self._kept[name], self._engine.tables.get(name)
        if store is None or replace(store.definition, id=old.definition.id) != old.definition:
            return False
        if store.definition.id != old.definition.id if is_beginning else not self._is_former(old, store):
            return False
        if any(key.parent != name and key.parent in self._kept for key in old.definition.foreign_keys):
            return False
        del self._kept[name]
        self._move(old, store)
        return True

    def forget(self) -> None:
        """After synchronising, convert the rows to their tables' current definitions and forget dropped tables.

        Raises:
            OperationalError: rows can be neither converted nor saved; nothing has changed.
        """
        engine = self._engine
        moves, lost = [], []
        for name, old in self._kept.items():
            store = engine.tables.get(name)
            if store is None or store.kind is not old.kind:
                continue
            found = None
            if self._is_former(old, store):
                found = followed(old, self._definitions, store.definition, engine.dictionary, engine.head[0])
            if found is not None:
                moves.append((found[0], store))
            elif old.rows:
                lost.append(old)
        if lost:
            self._save(lost)
        for source, store in moves:
            self._move(source, store)
        self._kept.clear()

    def _is_former(self, old: TableStore, store: TableStore) -> bool:
        former = former_table(self._definitions, store.definition, self._engine.dictionary)
        return former is not None and former.name == old.name

    def _save(self, stores: Sequence[TableStore]) -> None:
        where = "lost"
        if self.save_folder is not None:
            where = f"saved in {save_rows(self.save_folder, stores, 'LOCAL and DISTRIBUTED tables')}"
        for store in stores:
            log.warning(
                "table %s was altered or recreated while this node was away, and its rows cannot be "
                "converted: %d %s rows are %s",
                store.name,
                len(store.rows),
                store.kind.value,
                where,
            )

    def _move(self, old: TableStore, store: TableStore) -> None:
        """Rows that were written meanwhile stay."""
        engine = self._engine
        with engine.commit_lock:
            there = store.rows if store.distributed is None else {**store.rows, **store.distributed.by_key}
            rows = {key: row for key, row in old.rows.items() if key not in there}
            dots = []
            if old.distributed is not None:
                keyed = [(key, dot) for key, dot in old.distributed.by_key.items() if key not in there]
                dots = [(store, sorted(keyed, key=lambda one: one[1]))]
            engine.publish([(store, rows)], engine.head[1], dots)
            if store.distributed is not None and old.distributed is not None:
                store.distributed.vector = merged(store.distributed.vector, old.distributed.vector)
                store.distributed.floor = merged(store.distributed.floor, old.distributed.floor)
        engine.prune()
