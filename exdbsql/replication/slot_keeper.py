"""Submits the commands for replication slots, drops abandoned temporary slots, and invalidates those without history.

A node does that for its own slots, and the leader for those of the cluster.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.system.commands import SLOT
from exdbsql.engine.txn.system.slots import Slot, all_slots, follow_slots
from exdbsql.schema.errors import ClusterError, Error
from exdbsql.schema.threads.supervisor import Task

if TYPE_CHECKING:
    from exdbsql.replication.replicator import Replication

log = logging.getLogger("exdbsql.engine")

OFFLINE_S: Final = 30.0
"""The leader drops the temporary slots of a node that has been offline for so long."""
_POLL_S: Final = 0.5
_MEMBERS_S: Final = 5.0


class SlotKeeper:
    """Maintains the slots for one node. Its thread runs only while there are slots.

    Attributes:
        live: the tokens of the temporary slots of this process's sessions.
        flush: waits until the commands of a standalone database are on disk.
    """

    def __init__(
        self,
        engine: Engine,
        replication: Replication | None,
        submit: Callable[..., None],
        can_submit: Callable[[], bool],
    ) -> None:
        self.live: set[bytes] = set()
        self.flush: Callable[[], object] = bool
        self._engine, self._replication, self._submit, self.can_submit = engine, replication, submit, can_submit
        self._offline_since: dict[int, float] = {}
        self.task = Task("replication-slots", self._poll, engine.supervisor)
        with engine.commit_lock:
            engine.is_site = replication is not None and replication.hub_only
            follow_slots(engine)

    @property
    def cluster(self) -> str:
        """`Slot.cluster` for this database."""
        return str(0 if self._replication is None else self._replication.node.status().cluster)

    def submit(self, *command: Any) -> None:
        """Apply a command on all nodes."""
        self._submit(SLOT, list(command))
        self.flush()
        self.task.start(_POLL_S)

    def change(self, action: str, slot: Slot) -> None:
        """Submit "confirm", "lose" or "drop"."""
        self.submit(action, slot.token, slot.confirmed)

    def await_members(self) -> None:
        """Wait briefly until the healthy members know a new slot, because only then do their transactions collect events."""
        if self._replication is not None:
            with suppress(ClusterError):
                self._replication.node.wait_applied_everywhere(_MEMBERS_S, self._replication.node.status().awaited)

    def status(self, slot: Slot) -> str | None:
        """``wal_status``. "unreserved" means that only other nodes may have the history. None: this one keeps none."""
        if slot.is_lost or slot.cluster != self.cluster:
            return "lost"
        if not slot.is_kept_by(self._engine):
            return None
        return "reserved" if self._gap(slot) is None else "lost" if slot.run else "unreserved"

    def _gap(self, slot: Slot) -> int | None:
        return slot.reader(self._engine, slot.confirmed).first_gap()

    def _poll(self) -> float | None:
        slots, own, now = all_slots(self._engine), self._engine.node_id, monotonic()
        with suppress(Error):  # The next poll tries again.
            cluster = None if self._replication is None else self._replication.node.status()
            leads = cluster is not None and cluster.leader == own
            offline = {one.node for one in slots} - cluster.awaited - {own} if cluster and leads else ()
            self._offline_since = {one: self._offline_since.get(one, now) for one in offline}
            for slot in slots if self.can_submit() else ():
                has_ended = (slot.node == own or cluster is None) and slot.token not in self.live
                if slot.is_temporary and (has_ended or now - self._offline_since.get(slot.node, now) > OFFLINE_S):
                    self.change("drop", slot)
                elif not slot.is_lost and (self.status(slot) == "lost" or (leads and self._is_nowhere(slot))):
                    log.warning('invalidating replication slot "%s", because its history is gone', slot.name)
                    self.change("lose", slot)
        return _POLL_S if slots else None

    def _is_nowhere(self, slot: Slot) -> bool:
        if self._replication is None or slot.run or (gap := self._gap(slot)) is None:
            return False
        return self._replication.history_copies.is_lost(gap) and self._gap(slot) == gap
