"""Local work on replicated tables while a node is detached from its cluster.

A detached node commits locally and keeps the original row of each changed key, so it knows what attaching would lose.
If there are such changes, attaching either fails and lists them, or saves them to a file and undoes them.

LOCAL and DISTRIBUTED rows survive. Replaying the log from its start recreates their tables, and :class:`KeptTables`
holds the rows until then.

DDL is refused while detached, because table numbers must be equal on all nodes.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.definition_changes import checked_indexes
from exdbsql.engine.ddl.node_local_rows import another_origin, is_recorded, successors
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dots, covers, merged
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.commits import PreparedCommit, changes_of, reserve
from exdbsql.engine.txn.doubtful_rows import DoubtfulRows
from exdbsql.engine.txn.rebuilds import RowChange, takes_writes
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.discarded_rows import report_doubtful, write_script
from exdbsql.replication.local_changes import LocalChange, list_of, script_of
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.locks import new_lock
from exdbsql.schema.errors import ClusterError, DdlNotSupportedError, OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table, TableKind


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
                        before.setdefault(key, store.newest(key))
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
                saved = write_script(discard_to, "local changes", script_of(changes, self._engine.dictionary))
                self._undo(changes)
            self._is_over = True
            self._engine.return_to_cluster()
            return saved

    def _changes(self) -> list[LocalChange]:
        return [
            LocalChange(store, key, row, store.newest(key))
            for store, before in self._before.items()
            for key, row in before.items()
            if row != store.newest(key) and not store.dropped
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


@dataclass(slots=True, eq=False)
class _SetAside:
    """The node-local tables of one log position, each with the in-doubt commits that write to it."""

    position: int
    definitions: Dictionary
    tables: dict[TableStore, set[PreparedCommit]] = field(default_factory=dict)


class KeptTables:
    """Holds LOCAL and DISTRIBUTED rows while a replay of the log recreates and alters their tables.

    The rows are restored when the log reaches the position at which they were set aside, before any newer entry is
    applied, and at the latest when the node is synchronised. Changes made meanwhile use a new origin, because other
    nodes know the previous counters (R10, version-vector merge).

    Attributes:
        save_folder: receives the rows that have no exact conversion. If None, they are only reported.
    """

    def __init__(self, engine: Engine) -> None:
        self.save_folder: Path | None = None
        self._engine = engine
        self._kept: list[_SetAside] = []  # the newest first; there are several if a replay starts again
        engine.on_doubtful_rows = self._report

    def __bool__(self) -> bool:
        return bool(self._kept)

    def set_aside(self) -> None:
        """Take the rows out of their tables before an earlier state of the log is restored."""
        engine = self._engine
        engine.exchange.drop_kept()  # without the rows that they build on, they would leave a gap (R10)
        with engine.commit_lock:
            aside = _SetAside(engine.head[1], engine.dictionary)
            for store in engine.tables.values():
                if store.kind is not TableKind.REPLICATED and (store.count() or store.distributed or store.reserved):
                    self._take(store, aside)
            if aside.tables:
                self._kept.insert(0, aside)
        engine.prune()

    def _take(self, store: TableStore, aside: _SetAside) -> None:
        engine = self._engine
        kept = TableStore(store.definition, engine.head[0], sized=store.size_of is not None)
        kept.load(store.rows_at())
        if kept.primary is not None:
            kept.primary.rebuild()
        kept.distributed = store.distributed
        engine.origin = another_origin(store, engine.origin)
        if store.distributed is not None:
            store.distributed = Dots()
        engine.publish([(store, dict.fromkeys(store.rows_at()))], engine.head[1], ())
        aside.tables[kept] = {one for one in store.reserved.key_holders() if isinstance(one, PreparedCommit)}
        for prepared in aside.tables[kept]:
            prepared.move(store, kept, None)

    def after_snapshot(self) -> None:
        """Restore the rows that a snapshot has overtaken, and those that the rest of the replay will not alter."""
        engine = self._engine
        for aside in list(self._kept):
            if engine.head[1] > aside.position:
                self._convert(aside)
            elif is_recorded(engine.dictionary, aside.definitions):
                self._restore_unchanged(aside)

    def bring_back(self, upcoming: int) -> None:
        """Restore the rows that were set aside before the entry `upcoming`, which is applied next."""
        for aside in list(self._kept):
            if upcoming > aside.position:
                self._restore_unchanged(aside)

    def convert_all(self) -> None:
        """After synchronising, convert the remaining rows to the current definitions.

        Raises:
            OperationalError: rows can be neither converted nor saved. They stay here.
        """
        for aside in list(self._kept):
            self._convert(aside)

    def save(self) -> None:
        """Save a copy of the waiting rows, because the node leaves before its replay has ended."""
        for aside in self._kept:
            self._report(aside.definitions, [DoubtfulRows(store, "waiting") for store in aside.tables if store.count()])

    def _restore_unchanged(self, aside: _SetAside) -> None:
        """Restore the tables that have their definitions and layouts again, as have the tables that they reference."""
        waiting = {old.name for old in aside.tables if not self._is_unchanged(old.definition, aside.definitions)}
        todo = list(waiting)
        for name in todo:
            children = {child.name for child, _ in aside.definitions.referencing(name)} - waiting
            waiting |= children
            todo += children
        for old in [one for one in aside.tables if one.name not in waiting]:
            self._move(old, self._engine.tables[old.name])
            self._move_commits(aside.tables.pop(old), old, self._engine.tables[old.name], None)
        if not aside.tables:
            self._kept.remove(aside)

    def _is_unchanged(self, table: Table, before: Dictionary) -> bool:
        now = self._engine.dictionary
        return (
            now.tables.get(table.name) == table
            and now.layouts.of(table).revisions == before.layouts.of(table).revisions
            and checked_indexes(now, table) <= checked_indexes(before, table)
        )

    def _convert(self, aside: _SetAside) -> None:
        engine = self._engine
        found, doubtful = successors(aside.tables, aside.definitions, engine.dictionary, engine.head[0])
        self._report(aside.definitions, doubtful)
        for table_id, (old, converted, match) in found.items():
            self._move(converted, engine.tables_by_id[table_id])
            if takes_writes(old, converted):
                self._move_commits(aside.tables.pop(old), old, engine.tables_by_id[table_id], match.change)
        for old in aside.tables:
            old.dropped = True
        self._kept.remove(aside)

    def _report(self, definitions: Dictionary, doubtful: list[DoubtfulRows]) -> None:
        report_doubtful(self.save_folder, definitions, doubtful)

    def _move_commits(
        self, commits: Iterable[PreparedCommit], old: TableStore, store: TableStore, change: RowChange | None
    ) -> None:
        """Point in-doubt writes at the restored table, and reserve their keys there so that they follow later DDL."""
        engine = self._engine
        with engine.commit_lock:
            for prepared in (one for one in commits if one.is_open):
                prepared.move(old, store, change)
                moved = [one for one in prepared.local_changes if one[0] is store]
                prepared.reserved_in += reserve(moved, prepared, engine.links)

    def _move(self, old: TableStore, store: TableStore) -> None:
        """Rows that were written meanwhile stay, unless an exchange has brought a version that `old` has replaced."""
        engine = self._engine
        with engine.commit_lock:
            rows: dict[Key, Row | None]
            if store.distributed is None or old.distributed is None:
                rows, dots = {key: row for key, row in old.rows_at().items() if store.newest(key) is None}, []
            else:
                known = old.distributed.vector
                newer = {key for key, dot in store.distributed.items() if not covers(known, dot)}
                rows = {key: old.newest(key) for key in (*old.rows_at(), *store.rows_at()) if key not in newer}
                keyed = [(key, dot) for key, dot in old.distributed.items() if key not in newer]
                dots = [(store, sorted(keyed, key=lambda one: one[1]))]
            engine.publish([(store, rows)], engine.head[1], dots)
            if store.distributed is not None and old.distributed is not None:
                store.distributed.vector = merged(store.distributed.vector, old.distributed.vector)
                store.distributed.floor = merged(store.distributed.floor, old.distributed.floor)
        engine.prune()
