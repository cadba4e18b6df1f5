"""Holds in-doubt transactions and node-local rows until the node rejoins.

- A durable node writes a transaction's node-local changes to disk before proposing its replicated changes. After a
  crash in between, the cluster decides the outcome. Both become visible atomically, whether the commit arrives as a log
  entry or in a snapshot (:mod:`exdbsql.replication.durability.node_local_writes`).
- Rows wait in :class:`~exdbsql.replication.detached.detachment.KeptTables` while a log replay recreates their tables.

A node is ready once it applies the start of its new incarnation. Transactions of the previous incarnation that have not
arrived by then are aborted (R4, exactly-once application). Recovery ends in that step, before readiness is reported.
"""

from collections.abc import Iterator

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.replication.detached.detachment import KeptTables
from exdbsql.replication.durability.node_storage import NodeStorage


class InDoubtRecovery:
    """The in-doubt transactions and retained rows of one node.

    Args:
        engine: the database.
        kept: rows that wait for their tables.
        prepared: pending commits by token. Those of earlier incarnations are added to it.
        storage: the storage of a durable node, or None.
    """

    def __init__(
        self, engine: Engine, kept: KeptTables, prepared: dict[bytes, PreparedCommit], storage: NodeStorage | None
    ) -> None:
        self._engine = engine
        self._kept = kept
        self._prepared = prepared
        self._storage = storage
        self._commits: set[bytes] = set()

    def end(self) -> None:
        """Finish recovery once the node is synchronised. Cheap if nothing is pending."""
        if self._kept:
            self._kept.convert_all()
        while self._commits:
            token = self._commits.pop()
            prepared = self._prepared.pop(token, None)
            if prepared is not None and prepared.is_open:
                self._engine.abort_prepared(prepared)
                if self._storage is not None:
                    self._storage.drop_prepared(token)

    # ---- what the disk tells when the node starts, and has to know: `node_recovery.Joined` ----

    @property
    def keeps_rows(self) -> bool:
        """Whether node-local rows are waiting for their tables."""
        return bool(self._kept)

    def save_kept_rows(self) -> None:
        """Save those rows to a script."""
        self._kept.save()

    def expect(self, token: bytes, prepared: PreparedCommit) -> None:
        """Register an in-doubt commit of an earlier incarnation."""
        self._prepared[token] = prepared
        self._commits.add(token)

    def drop(self, token: bytes) -> None:
        """Discard an aborted commit."""
        self._commits.discard(token)
        prepared = self._prepared.pop(token, None)
        if prepared is not None:
            self._engine.abort_prepared(prepared)

    def with_local_writes(self) -> Iterator[tuple[bytes, PreparedCommit]]:
        """Return the pending commits with node-local writes or stored reads, by token."""
        for token, prepared in copy_of(self._prepared).items():
            if prepared.is_open and prepared.needs_record:
                yield token, prepared
