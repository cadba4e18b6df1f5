"""Submits a node's commands for the system tables, and aborts the transaction IDs that nobody will commit (R18)."""

from __future__ import annotations

import secrets
from contextlib import suppress
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.system import commands, update_counts
from exdbsql.engine.txn.system.last_commits import LastCommits
from exdbsql.engine.txn.system.transaction_ids import Assignment, SiteIds, current_ids, lost_id
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.slot_keeper import SlotKeeper
from exdbsql.schema.errors import ClusterError, Error
from exdbsql.schema.model.objects.system_tables import ASSIGNED_IDS, SLOTS, UPDATE_COUNTS
from exdbsql.schema.threads.supervisor import Task
from exdbsql.schema.types.codec import pack

if TYPE_CHECKING:
    from exdbsql.replication.replicator import Replication

OFFLINE_S: Final = 1.0
"""The leader aborts the IDs of a node that has been offline or lost for so long."""
FIRST_SWEEP: Final = 10_000
"""The update counts are swept when they exceed this number, and then whenever they have doubled."""
_POLL_S: Final = 0.05


class SystemKeeper:
    """Maintains the system tables for one node. Its thread runs only while IDs are in use or a sweep is due.

    Attributes:
        live: the tokens of this process's open transactions. A session removes its token without a lock.
    """

    def __init__(self, engine: Engine, replication: Replication | None) -> None:
        self.live: set[bytes] = set()
        self._engine, self._replication = engine, replication
        self._offline_since: dict[int, float] = {}
        self._sweep_above = FIRST_SWEEP
        self._site_ids = SiteIds(engine.node_id)
        self._task = Task("system-tables", self._poll, engine.supervisor)
        self.last_commits = LastCommits(engine)
        self.slots = SlotKeeper(engine, replication, self._submit, self._can_submit)
        if replication is not None:
            replication.log.watch_ids = self._watch_ids
        self._watch_ids()

    @property
    def is_detached(self) -> bool:
        """A detached node leaves the system tables alone, because it could not attach with their changes."""
        return self._replication is not None and self._replication.is_detached

    def _can_submit(self) -> bool:
        replication = self._replication
        if replication is not None and replication.confined:
            return False
        return replication is None or replication.can_commit()

    def _submit(self, *command: Any) -> None:
        if self._replication is None:
            with self._engine.commit_lock:
                commands.apply_command(self._engine, command, self._engine.node_id)
        elif isinstance(outcome := self._replication.ask(pack(command)), Error):
            raise outcome

    # Transaction IDs

    @property
    def _is_site(self) -> bool:
        return self._replication is not None and self._replication.hub_only

    @property
    def gives_site_ids(self) -> bool:
        """Whether this is a confined or an offline site."""
        return self._is_site and not self._can_submit()

    def assign(self) -> Assignment:
        """Return a new ID. The caller removes its token from `live` when the transaction has ended."""
        if not self.gives_site_ids:
            try:
                return self._assign_in_log()
            except ClusterError:  # A site may notice only now that its link is down.
                if not self._is_site:
                    raise
        return self._site_ids.assign()

    def _assign_in_log(self) -> Assignment:
        if self.is_detached:
            raise ClusterError("a detached node cannot assign transaction IDs")
        token = secrets.token_bytes(8)
        try:
            self.live.add(token)
            self._submit(commands.ASSIGN, token)
            self._wake()
            for one in current_ids(self._engine).running.values():
                if one.token == token:
                    return one
            raise lost_id()
        except BaseException:
            self.live.discard(token)
            raise

    def abort_abandoned(self) -> None:
        """Abort the IDs of this node's ended transactions, and on the leader those of offline nodes."""
        if self._can_submit():
            running = current_ids(self._engine).running.values()
            lost, own = self._lost_nodes({one.node for one in running}), self._engine.node_id
            if ids := [
                one.id for one in running if one.node in lost or (one.node == own and one.token not in self.live)
            ]:
                self._submit(commands.ABORT, ids)

    def _lost_nodes(self, nodes: set[int]) -> set[int]:
        others = nodes - {self._engine.node_id}
        if self._replication is None:  # The database may come from the backup of a cluster.
            return others
        node, now = self._replication.node, monotonic()
        status = node.status()
        offline = others - status.awaited if status.leader == node.node_id else ()
        since = self._offline_since = {one: self._offline_since.get(one, now) for one in offline}
        return {one for one, time in since.items() if now - time >= OFFLINE_S}

    # Update counts

    def begin_counts(self, store: StoredTable) -> None:
        """Count the updates of a table from now on. A query must not fail if the node cannot commit that."""
        if self._can_submit():
            with suppress(Error):
                self._submit(commands.COUNT, store.definition.id)

    def write_counts(self, transaction: Transaction) -> None:
        """See :func:`update_counts.write_counts`."""
        if not self.is_detached:
            update_counts.write_counts(transaction)
            if self._count_rows() > self._sweep_above:
                self._wake()

    def _count_rows(self) -> int:
        return self._engine.tables_by_id[UPDATE_COUNTS.id].count()

    def _sweep(self) -> None:
        for keys in update_counts.stale_counts(self._engine):
            if self._task.stopped.is_set():
                return
            if keys:
                self._submit(commands.SWEEP, keys)
            self.abort_abandoned()
        self._sweep_above = max(FIRST_SWEEP, 2 * self._count_rows())

    # The thread

    def _watch_ids(self) -> None:
        if self._engine.tables_by_id[ASSIGNED_IDS.id].count():
            self._wake()
        if self._engine.tables_by_id[SLOTS.id].count():
            self.slots.task.start(OFFLINE_S)

    def _wake(self) -> None:
        self._task.start(_POLL_S)

    def _poll(self) -> float | None:
        with suppress(Error):  # The next poll tries again.
            self.abort_abandoned()
            if self._count_rows() > self._sweep_above and self._can_submit():
                self._sweep()
            if not current_ids(self._engine).running:
                return None
        return _POLL_S

    def close(self) -> None:
        """Stop the thread. The node must have left its cluster, so that no command waits."""
        self._task.stop()
        self.slots.task.stop()
